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

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::time::Duration;

use super::ended_hits::{End, EndedHits, Outcome};
use super::lease::{Lease, Leases};
use super::members::Members;
use super::queue::{PendingOpen, Queue};
use super::recovery::{EarlierState, Recovery};
use super::registry::{Registry, SlotKey, slots_of};
use super::{Action, Shared};
use crate::protocol::frame::{Command, Head};
use crate::protocol::ids::Side;
use crate::protocol::limits::{ENDED_KEYS_MAX, TTL, WAITING_PER_BROKER_MAX};
use crate::protocol::message::{
    self, ClosedReason, DeclineReason, Declined, EndHit, EndResult, Ending, LastHit, Message, Open, Placement,
    RefusalReason, Waiting, Withdraw,
};
use crate::protocol::mutation::{Rule, is_off};
use crate::protocol::time::milliseconds;
use crate::protocol::{Attach, Attempt, DirId, HitKey, Member, Moment, Peer, SlotId};
use crate::state::{LeaseRecord, WorkerState};

#[derive(Clone, Debug, Default)]
pub(super) struct Leasing {
    leases: Leases,
    queue: Queue,
    ended_hits: EndedHits,
    recovery: Recovery,
    is_stopping: bool,
}

/// The ttl of a Hit, at least the silence limit.
fn ttl_of(shared: &Shared, open: &Open) -> Duration {
    Duration::from_millis(open.ttl_ms.into()).max(shared.config.silence_max())
}

/// Tells a client that the slot of its Hit answers this attempt.
fn leased_placement(hit: HitKey, attempt: Attempt) -> Message {
    Message::Placement(Placement {
        hit,
        attempt,
        ..Placement::default()
    })
}

/// The reason that clients get if a worker has left or died.
const fn reason_for_end(has_left: bool) -> ClosedReason {
    if has_left {
        ClosedReason::WorkerLeft
    } else {
        ClosedReason::WorkerDied
    }
}

impl Leasing {
    /// The leases of a new broker. Workers have `silence_max` to register.
    pub(super) fn new(now: Moment, silence_max: Duration) -> Self {
        Self {
            recovery: Recovery::new(now, silence_max),
            ..Self::default()
        }
    }

    /// Whether there may be workers that have neither registered nor a state file.
    pub(super) fn may_miss_workers(&self, now: Moment) -> bool {
        self.recovery.may_miss_workers(now)
    }

    pub(super) const fn is_stopping(&self) -> bool {
        self.is_stopping
    }

    /// Whether all slots with a Hit have registered, or had the time to.
    pub(super) fn knows_all_hits(&self, now: Moment) -> bool {
        self.recovery.knows_all_hits(now)
    }

    /// The slots that serve a Hit. Some may not have registered yet.
    pub(super) fn busy_slots(&self, registry: &Registry) -> impl Iterator<Item = SlotId> {
        registry.busy_slots().chain(self.recovery.busy_slots())
    }

    /// Number of Hits that have a slot, that wait, and that have ended.
    pub(super) fn counts(&self) -> (usize, usize, usize) {
        (self.leases.len(), self.queue.len(), self.ended_hits.len())
    }

    /// Which pool has waiting clients, but no worker; `None`: each has one, or may have one.
    pub(super) fn trouble(&self, shared: &Shared) -> Option<String> {
        let is_unserved = |pool: &String| {
            let is_known_here = shared.registry.pools(shared.now, Duration::MAX).contains_key(pool);
            !is_known_here && shared.offers.hints(pool).is_empty()
        };
        let pools = self.queue.pools().into_iter();
        let pool = pools.filter(|_| !self.may_miss_workers(shared.now)).find(is_unserved)?;
        Some(format!(
            "clients wait for pool {pool}, which has no worker; start one: zhit worker --pool {pool}"
        ))
    }

    /// The Hits that have a slot or wait for one, and have an owner, with its name.
    pub(super) fn owners(&self) -> impl Iterator<Item = (HitKey, &str)> {
        let queued = self.queue.iter().map(|pending| &pending.open);
        let queued = queued.map(|open| (open.hit, open.owner.as_str()));
        let leased = self.leases.iter().map(|(hit, lease)| (hit, lease.owner()));
        queued.chain(leased).filter(|(_, owner)| !owner.is_empty())
    }

    /// The owner of a Hit that has a slot or waits for one; empty if its client had no key.
    pub(super) fn owner_of(&self, hit: HitKey) -> Option<&str> {
        let queued = || self.queue.get(hit).map(|pending| pending.open.owner.as_str());
        self.leases.get(hit).map(Lease::owner).or_else(queued)
    }

    /// Number of a guest's Hits that have a slot or wait for one.
    pub(super) fn count_of(&self, owner: &str) -> usize {
        self.leases.count_of(owner) + self.queue.count_of(owner)
    }

    /// The pool of a Hit that has a slot or waits for one.
    pub(super) fn pool_of<'a>(&'a self, registry: &'a Registry, hit: HitKey) -> Option<&'a str> {
        match self.leases.get(hit) {
            Some(lease) => registry.worker(lease.slot().0).map(|worker| worker.pool.as_str()),
            None => self.queue.get(hit).map(|pending| pending.open.pool.as_str()),
        }
    }

    /// Restarts the clocks, because the broker's loop had stopped since `ticked_at` (rule A3).
    pub(super) fn restart_clocks(&mut self, shared: &Shared, ticked_at: Moment) {
        self.queue.restart_clocks(shared.now);
        self.recovery
            .restart_clock(ticked_at, shared.now, shared.config.silence_max());
    }

    /// Does what is due once an interval.
    pub(super) fn tick(&mut self, shared: &mut Shared, members: &Members) {
        let (now, interval) = (shared.now, shared.config.interval);
        if !self.recovery.is_starting(now) {
            // Workers without a state file have had the time to register. If one has not, it is dead.
            let registry = &shared.registry;
            let is_missing = |worker: &Member| registry.worker(*worker).is_none() && !members.expects(*worker);
            let unconfirmed = self.recovery.slots().map(|(worker, _)| worker);
            for worker in unconfirmed.filter(is_missing).collect::<BTreeSet<_>>() {
                self.end_unconfirmed(shared, worker);
            }
        }
        self.ended_hits.expire(now);
        self.queue.expire(now, shared.config.silence_max());
        self.recovery.expire(now);
        // OPEN, OPENED or CLOSED may have been lost, so ask the slots again.
        let leases = self.leases.iter();
        let due = leases.filter(|(_, lease)| lease.needs_recheck(now, interval));
        for hit in due.map(|(hit, _)| hit).collect::<Vec<_>>() {
            self.recheck(shared, hit);
        }
        for pool in self.queue.pools() {
            self.serve_queue(shared, &pool);
        }
    }

    /// Leases no more slots, and refuses the clients in the queue.
    pub(super) fn stop(&mut self, shared: &mut Shared) {
        self.is_stopping = true;
        for pending in self.queue.drain() {
            shared.refuse(pending.client, &pending.open, RefusalReason::Leaving);
        }
    }

    pub(super) fn on_open(&mut self, shared: &mut Shared, from: Peer, open: Open) {
        let (hit, now) = (open.hit, shared.now);
        if !is_off(Rule::O1) {
            // Rule O1: look up the key before leasing a slot.
            if self.leases.get(hit).is_some() {
                return self.repeat_open(shared, from, open);
            }
            if let Some(queued) = self.queue.get(hit) {
                if open.attempt >= queued.open.attempt {
                    self.queue.refresh(PendingOpen::new(now, from, &open));
                    self.report_position(shared, hit);
                }
                return;
            }
            match self.ended_hits.get(hit) {
                Some(Outcome::Withdrawn(attempt)) if open.attempt <= attempt => return,
                Some(Outcome::Ended(end)) if !end.admits(&open) => {
                    return shared.send(from, end.closed(hit, open.attach, ""));
                }
                _ => {}
            }
        }
        // Rule O5: the client's first OPEN went to an earlier runtime directory, or was sent before a reboot. This
        // broker has no records of Hits from that time.
        let is_from_other_dir = open.dir != DirId::default() && open.dir != shared.config.dir && !is_off(Rule::O5);
        let is_repeated = open.resume || open.age_ms > 0;
        let is_unconfirmed =
            self.recovery.may_be_served(now, hit) || (is_from_other_dir && self.recovery.is_starting(now));
        if is_repeated && is_unconfirmed && !is_off(Rule::O4) {
            // The Hit may belong to a slot that has not registered yet.
            return self.recovery.postpone(PendingOpen::new(now, from, &open));
        }
        let first_open_at = now.before(Duration::from_millis(open.age_ms.into()));
        if open.resume || is_from_other_dir || self.may_have_run(now, first_open_at) {
            // Rule O4: the Hit may have run.
            let unknown = End::with_unknown_requests(ClosedReason::Unknown);
            return shared.send(from, unknown.closed(hit, open.attach, ""));
        }
        if self.is_stopping {
            return shared.refuse(from, &open, RefusalReason::Leaving);
        }
        self.lease_or_enqueue(shared, from, open);
    }

    /// Whether an unknown Hit may have run, because the broker's records do not reach back to its first OPEN (rule
    /// L20).
    fn may_have_run(&self, now: Moment, first_open_at: Moment) -> bool {
        let forgotten_until = self.ended_hits.forgotten_until();
        let is_forgotten = first_open_at < now && forgotten_until > Moment::ZERO && first_open_at <= forgotten_until;
        (is_forgotten || self.recovery.may_have_missed_open(first_open_at)) && !is_off(Rule::O4)
    }

    fn lease_or_enqueue(&mut self, shared: &mut Shared, from: Peer, open: Open) {
        if open.spreads && !open.queue && shared.prefers_other_host(&open) {
            return shared.refuse(from, &open, RefusalReason::Busy);
        }
        let slot = if is_off(Rule::DoubleLease) {
            shared.registry.any_slot(&open.pool)
        } else {
            shared.take_idle(&open.pool)
        };
        if let Some(slot) = slot {
            return self.lease(shared, slot, from, open);
        }
        let reason = if self.queue.len() >= WAITING_PER_BROKER_MAX {
            RefusalReason::QueueFull
        } else if open.queue {
            self.queue.enqueue(PendingOpen::new(shared.now, from, &open), false);
            return self.report_position(shared, open.hit);
        } else if shared.registry.count(&open.pool).0 == 0 {
            RefusalReason::NoWorker
        } else {
            RefusalReason::Busy
        };
        shared.refuse(from, &open, reason);
    }

    fn lease(&mut self, shared: &mut Shared, slot: SlotKey, client: Peer, open: Open) {
        let (hit, at, ttl) = (open.hit, shared.now, ttl_of(shared, &open));
        self.ended_hits.remove(hit);
        shared.registry.occupy(slot, hit);
        let pending = PendingOpen::new(at, client, &open);
        self.leases.insert(hit, Lease::new(at, slot, ttl, pending));
        let record = Action::Record(LeaseRecord {
            key: hit,
            slot: Some(slot),
            at,
            ttl,
        });
        if is_off(Rule::L16) {
            self.forward_open(shared, open);
            shared.actions.push(record);
        } else {
            shared.actions.push(record);
            self.forward_open(shared, open);
        }
    }

    /// Records that a slot has not accepted a lease. Otherwise the slot's next lease would look like the end of this
    /// Hit.
    fn revoke(shared: &mut Shared, hit: HitKey) {
        shared.actions.push(Action::Record(LeaseRecord {
            key: hit,
            slot: None,
            at: shared.now,
            ttl: TTL,
        }));
    }

    /// Forwards a newer OPEN of a Hit to its slot, which answers with the state of the Hit.
    fn repeat_open(&mut self, shared: &mut Shared, from: Peer, mut open: Open) {
        let (hit, attempt) = (open.hit, open.attempt);
        let Some(lease) = self.leases.get_mut(hit) else { return };
        if open.attach < lease.attach() {
            let superseded = End::with_unknown_requests(ClosedReason::Superseded);
            return shared.send(from, superseded.closed(hit, open.attach, ""));
        }
        // Rule O1: answer only the newest attempt, and only once.
        if attempt <= lease.attempt() {
            return;
        }
        // If the slot may have served the Hit, the Hit must not start anew.
        open.resume |= lease.was_served();
        lease.repeat_open(shared.now, PendingOpen::new(shared.now, from, &open));
        self.forward_open(shared, open);
        shared.send(from, leased_placement(hit, attempt));
    }

    /// Forwards an OPEN to the slot of its Hit.
    fn forward_open(&self, shared: &mut Shared, open: Open) {
        let Some(lease) = self.leases.get(open.hit) else {
            return;
        };
        if let Some(slot) = shared.registry.peer_of(lease.slot()) {
            let (term, owner) = (shared.config.term, lease.owner().to_owned());
            shared.send(slot, Message::Open(Open { term, owner, ..open }));
        }
    }

    pub(super) fn on_withdraw(&mut self, shared: &mut Shared, from: Peer, withdraw: &Withdraw) {
        let Withdraw { hit, attempt, .. } = *withdraw;
        if let Some(lease) = self.leases.get_mut(hit) {
            lease.withdraw(from, attempt);
            self.recheck(shared, hit);
            return shared.send(from, leased_placement(hit, attempt));
        }
        let newest = match self.ended_hits.get(hit) {
            Some(Outcome::Ended(end)) => return shared.send(from, end.closed(hit, Attach(1), "")),
            Some(Outcome::Withdrawn(before)) => before.max(attempt),
            None => attempt,
        };
        let silence_max = shared.config.silence_max();
        // Rule O6: if the Hit may belong to an unregistered slot, or its key may have been forgotten, the Hit may run.
        // Then do not confirm.
        let forgot_lately = shared.now.since(self.ended_hits.forgotten_until()) < silence_max;
        let may_run = forgot_lately || self.recovery.may_be_served(shared.now, hit);
        let queued = self.queue.get(hit);
        if queued.map_or(may_run, |pending| pending.open.attempt > attempt) {
            return;
        }
        // Clients of other hosts must not fill this memory with unknown keys. Otherwise the ends of real Hits would be
        // forgotten.
        let is_unknown = queued.is_none() && self.ended_hits.get(hit).is_none() && from.side() != Side::Local;
        if is_unknown && self.ended_hits.len() >= ENDED_KEYS_MAX / 2 {
            return;
        }
        // An OPEN of this attempt may still arrive, and must get no slot.
        let pending = self.queue.give_up(shared.now, hit);
        let ttl = pending.map_or(silence_max, |pending| ttl_of(shared, &pending.open));
        self.ended_hits.insert(shared.now, ttl, hit, Outcome::Withdrawn(newest));
        let open = Open {
            hit,
            attempt,
            ..Open::default()
        };
        shared.refuse(from, &open, RefusalReason::Withdrawn);
    }

    /// Asks a slot again whether it serves a Hit.
    fn recheck(&mut self, shared: &mut Shared, hit: HitKey) {
        let pool = self.pool_of(&shared.registry, hit).unwrap_or_default().to_owned();
        if let Some(lease) = self.leases.get_mut(hit) {
            let open = lease.recheck(shared.now);
            self.forward_open(shared, Open { hit, pool, ..open });
        }
    }

    pub(super) fn on_declined(&mut self, shared: &mut Shared, from: Peer, declined: &Declined) {
        let hit = declined.hit;
        let Some(lease) = self.leases.get(hit) else { return };
        let slot = lease.slot();
        if shared.registry.key_of(from) != Some(slot) || lease.attempt() != declined.attempt {
            return;
        }
        let reason = match declined.reason {
            _ if lease.was_served() => Some(ClosedReason::Unknown),
            DeclineReason::Ended | DeclineReason::Unknown => Some(ClosedReason::Done),
            _ => None,
        };
        if let Some(reason) = reason {
            for (attach, client) in lease.clients() {
                shared.send(client, End::with_unknown_requests(reason).closed(hit, attach, ""));
            }
            return self.end_lease(shared, hit, reason, declined.serving);
        }
        let Some(pending) = self.leases.remove(hit).and_then(Lease::into_unanswered) else {
            return;
        };
        match declined.serving {
            Some(other) => shared.registry.occupy(slot, other),
            // It registers again if it can serve later.
            None => shared.registry.set_draining(slot),
        }
        self.lease_again(shared, pending);
    }

    /// Finds another slot for a Hit that has never begun (rule O3). Its client is the next one in the queue.
    fn lease_again(&mut self, shared: &mut Shared, pending: PendingOpen) {
        let (hit, pool, queue) = (pending.open.hit, pending.open.pool.clone(), pending.open.queue);
        Self::revoke(shared, hit);
        self.ended_hits.remove(hit);
        if pending.is_withdrawn {
            // The client's CLOSE has gone to the first slot, so the next one would wait for the ttl.
            return self.redirect(shared, &pending, RefusalReason::Withdrawn);
        }
        if self.is_stopping {
            return self.redirect(shared, &pending, RefusalReason::Leaving);
        }
        self.queue.enqueue(pending, true);
        self.serve_queue(shared, &pool);
        if queue {
            self.report_position(shared, hit);
        } else if let Some(pending) = self.queue.remove(hit) {
            self.redirect(shared, &pending, RefusalReason::Busy);
        }
    }

    /// Ends the lease of a Hit. `serving`: the other Hit that the slot serves; `None`: the slot is idle.
    fn end_lease(&mut self, shared: &mut Shared, hit: HitKey, reason: ClosedReason, serving: Option<HitKey>) {
        let Some(lease) = self.leases.remove(hit) else { return };
        let end = End::with_unknown_requests(reason).of(lease.attach());
        self.ended_hits
            .insert(shared.now, lease.ttl(), hit, Outcome::Ended(end));
        match serving {
            Some(other) => shared.registry.occupy(lease.slot(), other),
            None => self.free_slot(shared, lease.slot(), hit),
        }
    }

    /// Marks the slot as idle if it served this Hit.
    fn free_slot(&mut self, shared: &mut Shared, slot: SlotKey, hit: HitKey) {
        if shared.registry.hit_of(slot) == Some(hit) {
            self.release(shared, slot);
        }
    }

    /// Marks a slot as idle, and leases it to the first client in the queue.
    fn release(&mut self, shared: &mut Shared, slot: SlotKey) {
        if let Some(pool) = shared.registry.release(slot) {
            self.serve_queue(shared, &pool);
        }
    }

    /// Leases the idle slots of a pool to the clients in its queue.
    pub(super) fn serve_queue(&mut self, shared: &mut Shared, pool: &str) {
        while self.queue.has(pool)
            && let Some(slot) = shared.take_idle(pool)
            && let Some(pending) = self.queue.dequeue(pool)
        {
            let waited = pending.waited(shared.now);
            shared.totals.add_wait(pool, waited);
            // The slot logs this time.
            let waited_ms = milliseconds(waited);
            self.lease(
                shared,
                slot,
                pending.client,
                Open {
                    waited_ms,
                    ..pending.open
                },
            );
        }
    }

    /// Sends waiting clients to another host that serves their pool and has `idle` idle slots: one client for each
    /// slot, the last in the queue first, because they lose the least if the slots are taken before they arrive. If no
    /// worker of this host serves the pool, all waiting clients must ask other hosts.
    pub(super) fn redirect_waiting(&mut self, shared: &mut Shared, pool: &str, idle: u32) {
        let is_served = shared.registry.count(pool).0 > 0 || self.recovery.may_miss_workers(shared.now);
        let (count, reason) = if is_served {
            (idle as usize, RefusalReason::Busy)
        } else {
            (usize::MAX, RefusalReason::NoWorker)
        };
        for pending in self.queue.take_last(pool, count) {
            self.redirect(shared, &pending, reason);
        }
    }

    /// Refuses a waiting client, so that it asks another host. It may have repeated its OPEN in the meantime, and that
    /// one must get no slot here (rule O6).
    fn redirect(&mut self, shared: &mut Shared, pending: &PendingOpen, reason: RefusalReason) {
        let (ttl, withdrawn) = (ttl_of(shared, &pending.open), Outcome::Withdrawn(pending.open.attempt));
        self.ended_hits.insert(shared.now, ttl, pending.open.hit, withdrawn);
        shared.refuse(pending.client, &pending.open, reason);
    }

    fn report_position(&self, shared: &mut Shared, hit: HitKey) {
        let Some(pending) = self.queue.get(hit) else { return };
        let (slots, busy) = shared.registry.count(&pending.open.pool);
        let placement = Placement {
            hit,
            attempt: pending.open.attempt,
            ahead: Some(self.queue.ahead(pending)),
            slots,
            busy,
            trouble: if slots == 0 {
                shared.registry.trouble_of(&pending.open.pool)
            } else {
                String::new()
            },
            ..Placement::default()
        };
        shared.send(pending.client, Message::Placement(placement));
    }

    /// Handles a slot's message for a client of its Hit. Returns the client's connection; `None`: drop the message.
    pub(super) fn route_to_client(&mut self, shared: &mut Shared, from: Peer, head: Head) -> Option<Peer> {
        let Some(slot) = shared.registry.key_of(from).filter(|(_, number)| *number > 0) else {
            shared.send(from, Message::Disconnect(message::Disconnect::NotRegistered));
            return None;
        };
        let lease = self.leases.get_mut(head.hit).filter(|lease| lease.slot() == slot);
        let is_leased = lease.is_some();
        let to = lease.and_then(|lease| lease.route_to_client(head));
        if head.command == Command::Opened && is_leased {
            shared.registry.occupy(slot, head.hit);
        } else if head.command == Command::Opened
            && matches!(self.ended_hits.get(head.hit), Some(Outcome::Withdrawn(_)))
        {
            // The slot has declined an OPEN, and has accepted its repetition. No client will come.
            shared.abandon(slot, head.hit, head.attach, String::new());
        }
        // A slot sends CLOSED to the holder first (attach number 0), and then to the attached client. The second one
        // ends the lease.
        if head.command == Command::Closed && head.attach != Attach(0) {
            if is_leased {
                self.end_lease(shared, head.hit, ClosedReason::Done, None);
            } else if self.ended_hits.get(head.hit).is_none() {
                // An earlier broker leased this Hit. If its client repeats OPEN, it must get no slot.
                let end = End::with_unknown_requests(ClosedReason::Done).of(head.attach);
                self.ended_hits.insert_end(shared.now, TTL, head.hit, end);
            }
            self.free_slot(shared, slot, head.hit);
            shared.send(from, Message::Released(message::Released { hit: head.hit }));
        }
        to
    }

    /// OPENED has not reached this client, because its connection has ended. If the client has died in the queue, the Hit
    /// ends at once. If it has a new connection, it learns that nothing ran, and asks again.
    pub(super) fn on_opened_undelivered(&self, shared: &mut Shared, client: Peer, hit: HitKey) {
        if let Some(lease) = self.leases.get(hit)
            && let Some(attach) = lease.is_unused_by(client)
        {
            shared.abandon(lease.slot(), hit, attach, String::new());
        }
    }

    /// Handles a client's message for the slot of its Hit. Returns the slot's connection; `None`: drop the message.
    pub(super) fn route_to_slot(&mut self, shared: &mut Shared, from: Peer, head: Head) -> Option<Peer> {
        let end = match self.leases.get_mut(head.hit) {
            Some(lease) => {
                if lease.route_to_slot(from, head) {
                    return shared.registry.peer_of(lease.slot());
                }
                End::with_unknown_requests(ClosedReason::Superseded)
            }
            None => match self.ended_hits.get(head.hit) {
                Some(Outcome::Ended(end)) => end,
                _ if self.queue.get(head.hit).is_some() || self.recovery.may_be_served(shared.now, head.hit) => {
                    return None;
                }
                None if self.recovery.is_starting(shared.now) => return None,
                _ => End::with_unknown_requests(ClosedReason::Unknown),
            },
        };
        // The sender of ATTACH or KEEPALIVE waits for an answer. The senders of other messages do not.
        if matches!(head.command, Command::Attach | Command::KeepAlive) {
            shared.send(from, end.closed(head.hit, head.attach, ""));
        }
        None
    }

    /// Handles REGISTER of a slot, which names the slot's newest Hit. The message may be old. So if it contradicts what
    /// the broker knows, the broker asks the slot.
    pub(super) fn on_registered(&mut self, shared: &mut Shared, slot: SlotKey, last: Option<&LastHit>) {
        let known = shared.registry.hit_of(slot);
        match (last.filter(|last| last.over.is_none()), known) {
            (Some(last), _) if self.leases.get(last.key).is_none_or(|lease| lease.slot() != slot) => {
                self.adopt_lease(shared, slot, last);
                let other = known.filter(|other| *other != last.key);
                self.recheck_answered(shared, other);
            }
            (Some(_), _) => {}
            // The OPEN of this Hit may not have reached the slot yet.
            (None, Some(hit)) if self.leases.get(hit).is_some() => self.recheck_answered(shared, Some(hit)),
            (None, Some(hit)) => self.free_slot(shared, slot, hit),
            (None, None) => self.release(shared, slot),
        }
        self.resolve_slot(shared, slot, last);
    }

    /// If a slot has confirmed that it serves the Hit, asks whether it still does.
    fn recheck_answered(&mut self, shared: &mut Shared, hit: Option<HitKey>) {
        if let Some(hit) = hit
            && self.leases.get(hit).is_some_and(Lease::is_answered)
        {
            self.recheck(shared, hit);
        }
    }

    /// Adds the lease of a Hit that a slot has reported.
    fn adopt_lease(&mut self, shared: &mut Shared, slot: SlotKey, last: &LastHit) {
        let hit = last.key;
        if self.leases.get(hit).is_some_and(Lease::is_answered) {
            // Another slot serves the Hit, so this message is old.
            return;
        }
        let old = self.leases.remove(hit);
        if let Some(old) = &old {
            self.free_slot(shared, old.slot(), hit);
        }
        let ttl = Duration::from_millis(last.ttl_ms.into()).max(TTL);
        let ttl = ttl.max(shared.config.silence_max());
        let mut lease = Lease::reported(shared.now, slot, ttl, last, old);
        // The client may already wait for the Hit. If it has named another pool, its permission for this pool was not
        // checked, so it must not get the Hit.
        let pool = shared.registry.worker(slot.0).map(|worker| worker.pool.clone());
        let is_for_pool = |pending: &PendingOpen| pool.as_ref() == Some(&pending.open.pool);
        if let Some(pending) = self.queue.remove(hit).filter(is_for_pool) {
            lease.set_client(pending.open.attach, pending.client);
        }
        if shared.registry.hit_of(slot).is_none() {
            shared.registry.occupy(slot, hit);
        }
        self.leases.insert(hit, lease);
        match self.recovery.take_postponed(hit).filter(is_for_pool) {
            Some(pending) => self.repeat_open(shared, pending.client, pending.open),
            None => self.recheck(shared, hit),
        }
    }

    /// Takes over the leases of earlier brokers.
    pub(super) fn recover(&mut self, now: Moment, earlier: &EarlierState<'_>) {
        self.ended_hits.forget_until(earlier.known_since);
        for lease in self.recovery.begin(now, earlier) {
            let end = Outcome::Ended(End::with_unknown_requests(ClosedReason::Done));
            self.ended_hits.insert(lease.at, lease.ttl.max(TTL), lease.key, end);
        }
    }

    /// Finds out what happened to the Hits that may belong to this slot, and answers their clients. `last` is the
    /// slot's newest Hit, from REGISTER or from the state file of a dead worker.
    fn resolve_slot(&mut self, shared: &mut Shared, slot: SlotKey, last: Option<&LastHit>) {
        // The client may have another slot by now (rule O3).
        let is_current = |last: &&LastHit| self.leases.get(last.key).is_none_or(|lease| lease.slot() == slot);
        if let Some(last) = last.filter(is_current)
            && let Some(reason) = last.over
        {
            let ttl = Duration::from_millis(last.ttl_ms.into()).max(TTL);
            self.ended_hits
                .insert_end(shared.now, ttl, last.key, End::with_requests(reason, last));
        }
        for (hit, was_served) in self.recovery.resolve(slot..=slot) {
            // If the slot still serves the Hit, the client resumes it there. A lease that is not the slot's newest Hit
            // has never arrived, so the Hit may get another slot.
            if last.is_none_or(|last| last.over.is_some() || last.key != hit) {
                let end = was_served.then(|| End::with_unknown_requests(ClosedReason::Done));
                if end.is_none() {
                    Self::revoke(shared, hit);
                }
                self.resolve_hit(shared, hit, end);
            }
        }
    }

    /// Stores how a Hit has ended; `None`: it has never started. Then handles its postponed OPEN.
    fn resolve_hit(&mut self, shared: &mut Shared, hit: HitKey, end: Option<End>) {
        if let Some(end) = end {
            self.ended_hits.insert_end(shared.now, TTL, hit, end);
        }
        if let Some(pending) = self.recovery.take_postponed(hit) {
            let (client, open) = pending.into_open(shared.now);
            self.on_open(shared, client, open);
        }
    }

    /// Ends the Hits that may belong to a dead worker. It is unknown which of their requests ran.
    fn end_unconfirmed(&mut self, shared: &mut Shared, worker: Member) {
        for (hit, _) in self.recovery.resolve(slots_of(worker)) {
            self.resolve_hit(shared, hit, Some(End::with_unknown_requests(ClosedReason::WorkerDied)));
        }
    }

    /// Handles the end of a worker, after the last process of its handlers has ended. Tells the clients of its Hits.
    /// `state` is the worker's state file.
    pub(super) fn on_worker_ended(
        &mut self,
        shared: &mut Shared,
        member: Member,
        has_left: bool,
        state: Option<&WorkerState>,
    ) {
        for (number, slot) in (1..).zip(state.iter().flat_map(|state| &state.slots)) {
            // A running Hit has ended with its worker.
            let last = slot.last.as_ref().map(|last| LastHit {
                over: last.over.or(Some(reason_for_end(has_left))),
                ..last.clone()
            });
            self.resolve_slot(shared, (member, number), last.as_ref());
        }
        if let Some(state) = state {
            let hits = state.slots.iter().filter_map(|slot| slot.last.as_ref());
            for _ in hits.filter(|last| last.over.is_none() && last.started > 0) {
                shared.totals.add_lost(&state.pool);
            }
        }
        // These Hits are not in the file.
        self.end_unconfirmed(shared, member);
        self.end_leases(shared, slots_of(member), has_left, state);
    }

    /// Handles the end of a slot whose worker goes on.
    pub(super) fn on_slot_left(&mut self, shared: &mut Shared, slot: SlotKey) {
        if self.leases.has_unanswered(slot..=slot) {
            // An OPEN is on its way to the slot, which will decline it.
            return shared.registry.set_draining(slot);
        }
        shared.registry.remove_slot(slot);
        self.end_leases(shared, slot..=slot, true, None);
    }

    /// Whether a slot of this worker has not answered an OPEN yet, or has not said what happened to a lease of an earlier broker.
    pub(super) fn awaits(&self, worker: Member) -> bool {
        self.leases.has_unanswered(slots_of(worker)) || self.recovery.slots().any(|(of, _)| of == worker)
    }

    /// Ends the leases of slots that no longer exist. Hits that have not begun get another slot (rule O3).
    fn end_leases(
        &mut self,
        shared: &mut Shared,
        slots: RangeInclusive<SlotKey>,
        has_left: bool,
        state: Option<&WorkerState>,
    ) {
        let note = if has_left {
            "the worker exited before the end of the Hit"
        } else {
            "its process ended unexpectedly"
        };
        for (hit, lease) in self.leases.remove_slots(slots) {
            // Only the state file shows whether an unanswered OPEN has reached the slot.
            let mut end = match self.ended_hits.get(hit).filter(|_| state.is_some()) {
                // A lower attach number is from an earlier lease of the same Hit.
                Some(Outcome::Ended(end)) if end.attach == Attach(0) || end.attach >= lease.attach() => end,
                _ if !lease.may_run() || (state.is_some() && !lease.was_served()) => {
                    End::without_requests(reason_for_end(has_left))
                }
                _ => End::with_unknown_requests(reason_for_end(has_left)),
            };
            if end.has_run_nothing() && !lease.was_served() && !is_off(Rule::O3) {
                if let Some(pending) = lease.into_unanswered() {
                    self.lease_again(shared, pending);
                }
                continue;
            }
            end.attach = end.attach.max(lease.attach());
            self.ended_hits
                .insert(shared.now, lease.ttl(), hit, Outcome::Ended(end));
            for (attach, client) in lease.clients() {
                shared.send(client, end.closed(hit, attach, note));
            }
        }
    }

    /// Ends the Hit that ENDHIT names, if the sender may do that.
    pub(super) fn on_end_hit(&self, shared: &mut Shared, from: Peer, end: &EndHit) {
        let is_allowed = |lease: &Lease| end.owner.is_empty() || end.owner == lease.owner();
        let named = self.leases.named(end.hit).filter(|(_, lease)| is_allowed(lease));
        let named: Vec<(HitKey, SlotKey)> = named.map(|(hit, lease)| (hit, lease.slot())).collect();
        let result = match named[..] {
            [] if self.recovery.may_be_named(shared.now, end.hit) => EndResult::Unregistered,
            [] => EndResult::Unknown,
            [(hit, slot)] => {
                shared.abandon(slot, hit, Attach(0), format!("{} closed it", end.by));
                EndResult::Ending
            }
            _ => EndResult::Ambiguous,
        };
        let EndHit { nonce, hit, .. } = *end;
        shared.send(from, Message::Ending(Ending { nonce, hit, result }));
    }

    /// The clients that wait for a slot.
    pub(super) const fn queue(&self) -> &Queue {
        &self.queue
    }

    /// Clients that have stopped waiting for this pool. Each is returned once.
    pub(super) fn take_gone(&mut self, now: Moment, pool: &str) -> Vec<Waiting> {
        self.queue.take_gone(now, pool)
    }

    /// Removes a Hit from the queue. Returns its slot, if it has one: the caller must tell that slot to end the Hit.
    pub(super) fn cancel(&mut self, hit: HitKey) -> Option<SlotKey> {
        self.queue.remove(hit);
        self.leases.get(hit).map(Lease::slot)
    }
}

#[cfg(test)]
mod tests;
