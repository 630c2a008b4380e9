//! Leases slots to Hits, from OPEN to the end of the Hit.
//!
//! The broker looks for a Hit in these places, in this order:
//!
//! | place | the Hit |
//! |---|---|
//! | [`lease`](super::lease) | has a slot: it is `Asked`, `Leased` or `Rechecking` |
//! | [`queue`](super::queue) | waits for a slot |
//! | [`ended_hits`](super::ended_hits) | gets no slot any more: it has `Ended`, or the client has `Withdrawn` its OPEN |
//! | [`recovery`](super::recovery) | may belong to a slot that has not registered yet |
//!
//! `opening.rs` leases slots, `waiting.rs` decides who is next, `routing.rs` forwards the messages of open Hits, and
//! `slots.rs` learns from slots and workers. `waking.rs` wakes sleeping servers, and `healthy_waits.rs` ends the wait
//! for a healthy worker.

mod healthy_waits;
mod invariants;
mod opening;
mod routing;
mod slots;
mod waiting;
mod waking;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::Shared;
use super::end_orders::EndOrders;
use super::ended_hits::{End, EndedHits, Outcome};
use super::lease::{Lease, Leases};
use super::members::Members;
use super::permits::Permits;
use super::queue::{PendingOpen, Queue};
use super::recovery::Recovery;
use super::registry::{Registry, SlotKey};
use super::wants::Wants;
use crate::protocol::message::{
    ClosedReason, EndHit, EndResult, Ending, Message, Open, Records, RefusalReason, Waiting,
};
use crate::protocol::{HitKey, Moment, Peer, SlotId, WorkerInstance};

#[derive(Clone, Debug, Default)]
pub(super) struct Leasing {
    leases: Leases,
    queue: Queue,
    ended_hits: EndedHits,
    end_orders: EndOrders,
    recovery: Recovery,
    permits: Permits,
    /// Ended Hits that the broker has not confirmed yet, with their pools, keyed by the slot's connection.
    unconfirmed_ends: BTreeMap<Peer, (String, HitKey)>,
    wants: Wants,
    /// When each pool's queue will have waited long enough to wake a server.
    wake_at: BTreeMap<String, Moment>,
    /// For each pool, when to check whether its queued clients may take the slots of failing workers (rule Q6).
    healthy_wait_check_at: BTreeMap<String, Moment>,
    is_stopping: bool,
}

/// A Hit's ttl, which is never shorter than the silence limit.
fn ttl_of(shared: &Shared, open: &Open) -> Duration {
    Duration::from_millis(open.terms.ttl_ms.into()).max(shared.config.silence_max())
}

impl Leasing {
    /// The leases of a new broker. Workers have `silence_max` to register.
    pub(super) fn new(now: Moment, silence_max: Duration) -> Self {
        Self {
            recovery: Recovery::new(now, silence_max),
            ..Self::default()
        }
    }

    /// Whether there may be unregistered workers that have no state file.
    pub(super) fn may_miss_workers(&self, now: Moment) -> bool {
        self.recovery.may_miss_workers(now)
    }

    pub(super) const fn is_stopping(&self) -> bool {
        self.is_stopping
    }

    /// Whether all slots with a Hit have registered, or have had time to.
    pub(super) fn knows_all_hits(&self, now: Moment) -> bool {
        self.recovery.knows_all_hits(now)
    }

    /// The slots that serve a Hit. Some may not have registered yet.
    pub(super) fn busy_slots(&self, registry: &Registry) -> impl Iterator<Item = SlotId> {
        registry.busy_slots().chain(self.recovery.busy_slots())
    }

    /// The number of Hits that have a slot.
    pub(super) fn leased_count(&self) -> usize {
        self.leases.len()
    }

    /// The number of Hits in the queue.
    pub(super) fn queued_count(&self) -> usize {
        self.queue.len()
    }

    /// The number of ended Hits that the broker remembers.
    pub(super) fn ended_count(&self) -> usize {
        self.ended_hits.len()
    }

    /// Describes a pool that has waiting clients but no worker. Returns `None` if every pool with waiting clients has,
    /// or may have, a worker.
    pub(super) fn trouble(&self, shared: &Shared) -> Option<String> {
        if self.may_miss_workers(shared.now) {
            return None;
        }
        let is_unserved = |pool: &String| {
            let is_known_here = shared.registry.pools(shared.now, Duration::MAX).contains_key(pool);
            !is_known_here && !shared.other_hosts.serve(pool)
        };
        let pool = self.queue.pools().into_iter().find(is_unserved)?;
        Some(format!(
            "clients are waiting for pool {pool}, which has no worker; start one: zhit worker --pool {pool}"
        ))
    }

    /// The leased and queued Hits that have an owner, each with the owner's name.
    pub(super) fn owners(&self) -> impl Iterator<Item = (HitKey, &str)> {
        let queued = self.queue.iter().map(|pending| &pending.open);
        let queued = queued.map(|open| (open.hit, open.grant.owner.as_str()));
        let leased = self.leases.iter().map(|(hit, lease)| (hit, lease.owner()));
        queued.chain(leased).filter(|(_, owner)| !owner.is_empty())
    }

    /// The owner of a leased or queued Hit. The name is empty if the client had no key.
    pub(super) fn owner_of(&self, hit: HitKey) -> Option<&str> {
        let queued = || self.queue.get(hit).map(|pending| pending.open.grant.owner.as_str());
        self.leases.get(hit).map(Lease::owner).or_else(queued)
    }

    /// The OPEN of a queued Hit.
    pub(super) fn queued(&self, hit: HitKey) -> Option<&PendingOpen> {
        self.queue.get(hit)
    }

    /// The number of a guest's leased and queued Hits.
    pub(super) fn count_of(&self, owner: &str) -> usize {
        self.leases.count_of(owner) + self.queue.count_of(owner)
    }

    /// The pool of a leased or queued Hit.
    pub(super) fn pool_of<'a>(&'a self, registry: &'a Registry, hit: HitKey) -> Option<&'a str> {
        match self.leases.get(hit) {
            Some(lease) => registry.worker(lease.slot().0).map(|worker| worker.pool.as_str()),
            None => self.queue.get(hit).map(|pending| pending.open.terms.pool.as_str()),
        }
    }

    /// Restarts the clocks because the broker's loop has been stalled since `ticked_at` (rule A3).
    pub(super) fn restart_clocks(&mut self, shared: &Shared, ticked_at: Moment) {
        self.queue.restart_clocks(shared.now);
        self.ended_hits.keep_all_until(shared.now + shared.config.silence_max());
        self.recovery
            .restart_clock(ticked_at, shared.now, shared.config.silence_max());
    }

    /// Runs the tasks that are due every interval.
    pub(super) fn tick(&mut self, shared: &mut Shared, members: &Members) {
        let now = shared.now;
        let interval = shared.config.interval;
        if !self.recovery.is_starting(now) {
            // Workers without a state file have had time to register, so any that are still missing are dead.
            let registry = &shared.registry;
            let is_missing = |worker: &WorkerInstance| registry.worker(*worker).is_none() && !members.expects(*worker);
            let unconfirmed = self.recovery.slots().map(|(worker, _)| worker);
            for worker in unconfirmed.filter(is_missing).collect::<BTreeSet<_>>() {
                self.end_unconfirmed(shared, worker);
            }
        }
        self.ended_hits.expire(now);
        for pending in self.queue.expire(now, shared.config.silence_max()) {
            self.bar_earlier_attempts(shared, &pending.open);
        }
        self.recovery.expire(now);
        // OPEN, OPENED or CLOSED may have been lost, so ask the slots again.
        let leases = self.leases.iter();
        let due = leases.filter(|(_, lease)| lease.needs_recheck(now, interval));
        for hit in due.map(|(hit, _)| hit).collect::<Vec<_>>() {
            self.recheck(shared, hit);
        }
        self.tick_waiting(shared);
    }

    /// Stops leasing slots, and refuses the clients in the queue.
    pub(super) fn stop(&mut self, shared: &mut Shared) {
        self.is_stopping = true;
        for pending in self.queue.drain() {
            shared.refuse_with(
                pending.client,
                &pending.open,
                RefusalReason::Leaving,
                Some(Records::Whole),
            );
        }
    }

    /// Ends a Hit's lease. `serving` is the other Hit that the slot is serving, or `None` if the slot is idle.
    fn end_lease(&mut self, shared: &mut Shared, hit: HitKey, reason: ClosedReason, serving: Option<HitKey>) {
        let Some(lease) = self.leases.remove(hit) else { return };
        let end = lease
            .reported_end()
            .unwrap_or_else(|| End::with_unknown_requests(reason).of(lease.attach()));
        self.ended_hits
            .insert(shared.now, lease.ttl(), hit, Outcome::Ended(end));
        match serving {
            Some(other) => shared.registry.occupy(lease.slot(), other),
            None if shared.registry.hit_of(lease.slot()) == Some(hit) => {
                self.free_slot(shared, lease.slot(), lease.listener());
            }
            None => {}
        }
        if let Some(pending) = lease.into_successor() {
            let (client, open) = pending.into_open(shared.now);
            self.on_open(shared, client, open);
        }
    }

    /// Marks the slot as idle if it served this Hit.
    fn free_slot_of(&mut self, shared: &mut Shared, slot: SlotKey, hit: HitKey) {
        if shared.registry.hit_of(slot) == Some(hit) {
            self.free_slot(shared, slot, 0);
        }
    }

    /// Marks a slot as idle and looks for its next client. If there is none, the slot offers itself to `listener`,
    /// unless that is 0.
    fn free_slot(&mut self, shared: &mut Shared, slot: SlotKey, listener: u64) {
        if let Some(pool) = shared.registry.free_slot(slot) {
            self.on_capacity(shared, &pool, listener);
        }
    }

    /// Ends the Hit named in ENDHIT, if the sender is allowed to.
    pub(super) fn on_end_hit(&mut self, shared: &mut Shared, from: Peer, end: &EndHit) {
        let is_allowed = |lease: &Lease| end.owner.is_empty() || end.owner == lease.owner();
        let named = self.leases.named(end.hit).filter(|(_, lease)| is_allowed(lease));
        let named: Vec<(HitKey, SlotKey)> = named.map(|(hit, lease)| (hit, lease.slot())).collect();
        let result = self.end_orders.answer(end, || match named[..] {
            [] if self.recovery.may_be_named(shared.now, end.hit) => EndResult::Unregistered,
            [] => EndResult::Unknown,
            [(hit, slot)] => {
                shared.end_by_order(slot, hit, format!("{} closed it", end.by));
                EndResult::Ending
            }
            _ => EndResult::Ambiguous,
        });
        let EndHit { nonce, hit, .. } = *end;
        shared.send(from, Message::Ending(Ending { nonce, hit, result }));
    }

    /// The clients that are waiting for a slot.
    pub(super) const fn queue(&self) -> &Queue {
        &self.queue
    }

    /// Takes the clients that have given up waiting for this pool. Each is returned only once.
    pub(super) fn take_gave_up(&mut self, now: Moment, pool: &str) -> Vec<Waiting> {
        self.queue.take_gave_up(now, pool)
    }

    /// Removes a Hit from the queue. If the Hit already has a slot, returns that slot, which the caller must then tell
    /// to end the Hit.
    pub(super) fn cancel(&mut self, hit: HitKey) -> Option<SlotKey> {
        self.queue.remove(hit);
        self.leases.get(hit).map(Lease::slot)
    }
}

#[cfg(test)]
mod tests;
