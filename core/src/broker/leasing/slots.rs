//! Works out what happened to Hits from slot registrations, state files and worker exits.

use std::ops::RangeInclusive;
use std::time::Duration;

use super::Leasing;
use crate::broker::Shared;
use crate::broker::ended_hits::{End, Outcome};
use crate::broker::lease::Lease;
use crate::broker::queue::PendingOpen;
use crate::broker::recovery::EarlierState;
use crate::broker::registry::{SlotKey, slots_of};
use crate::protocol::limits::TTL;
use crate::protocol::message::{Closed, ClosedReason, LastHit};
use crate::protocol::mutation::{Bug, is_planted};
use crate::protocol::{Attach, HitKey, Moment, WorkerInstance};
use crate::state::WorkerState;

/// The reason that clients are given when a worker has left or died.
const fn reason_for_end(has_left: bool) -> ClosedReason {
    if has_left {
        ClosedReason::WorkerLeft
    } else {
        ClosedReason::WorkerDied
    }
}

impl Leasing {
    /// Handles a slot's REGISTER, which names the slot's newest Hit. The message may be stale, so if it contradicts the
    /// broker's records, the broker asks the slot.
    pub(in crate::broker) fn on_registered(&mut self, shared: &mut Shared, slot: SlotKey, last: Option<&LastHit>) {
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
            (None, Some(hit)) => self.free_slot_of(shared, slot, hit),
            (None, None) => self.free_slot(shared, slot, 0),
        }
        self.resolve_slot(shared, slot, last);
    }

    /// If a slot has confirmed that it is serving the Hit, asks the slot whether that is still true.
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
        if let Some(lease) = self.leases.get(hit)
            && (lease.is_answered() || lease.is_in_use())
        {
            // Another slot is serving the Hit. This message is stale, or its slot accepted a lease that had moved on.
            return;
        }
        if self.recovery.is_superseded(slot, last) {
            // The slot is waiting in vain, and will report the end itself. The client must not resume the Hit there.
            return shared.registry.occupy(slot, hit);
        }
        let old = self.leases.remove(hit);
        if let Some(old) = &old {
            self.free_slot_of(shared, old.slot(), hit);
        }
        let ttl = Duration::from_millis(last.ttl_ms.into()).max(TTL);
        let ttl = ttl.max(shared.config.silence_max());
        let mut lease = Lease::reported(shared.now, slot, ttl, last, old);
        // A client may already be queued with this Hit's key. If that client named another pool, its permission for
        // this pool was never checked, so it must not get the Hit.
        let pool = shared.registry.worker(slot.0).map(|worker| worker.pool.clone());
        let is_for_pool = |pending: &PendingOpen| pool.as_ref() == Some(&pending.open.terms.pool);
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
    pub(in crate::broker) fn recover(&mut self, now: Moment, earlier: &EarlierState<'_>) {
        self.ended_hits.forget_until(earlier.known_since);
        for lease in self.recovery.begin(now, earlier) {
            let end = Outcome::Ended(End::with_unknown_requests(ClosedReason::Done));
            self.ended_hits.insert(lease.at, lease.ttl.max(TTL), lease.key, end);
        }
    }

    /// Finds out what happened to the Hits that may belong to this slot, and answers their clients. `last` is the
    /// slot's newest Hit, from REGISTER or from the state file of a dead worker.
    fn resolve_slot(&mut self, shared: &mut Shared, slot: SlotKey, last: Option<&LastHit>) {
        if let Some(last) = last
            && let Some(reason) = last.over
        {
            self.record_end(shared.now, slot, last, reason);
        }
        for (hit, lease) in self.recovery.resolve(slot..=slot) {
            match last.filter(|last| last.key == hit) {
                // The client resumes the Hit in this slot.
                Some(last) if last.over.is_none() => continue,
                Some(_) if !is_planted(Bug::RevokesServedLease) => {}
                _ if lease.was_served => {
                    let end = End::with_unknown_requests(ClosedReason::Done);
                    self.ended_hits.insert_end(shared.now, lease.ttl, hit, end);
                }
                // Rule E4: the slot's last lease never arrived there, so the Hit may be given another slot.
                _ => Self::revoke(shared, hit),
            }
            self.answer_postponed(shared, hit);
        }
    }

    /// Remembers how a slot's newest Hit ended. Only the slot that has the lease can prove that nothing ran, because
    /// the Hit may have moved on from any other (rule E3).
    fn record_end(&mut self, now: Moment, slot: SlotKey, last: &LastHit, reason: ClosedReason) {
        let hit = last.key;
        let ttl = Duration::from_millis(last.ttl_ms.into()).max(TTL);
        let is_proof = match self.leases.get(hit) {
            Some(lease) if lease.slot() == slot => true,
            Some(_) => return,
            // A state file still shows a start if the server then turned out to be dead, so even such a Hit can move.
            None if self.recovery.is_leased_elsewhere(slot, hit) && !is_planted(Bug::BelievesAnySlot) => return,
            None => last.started > 0 || self.recovery.holds_lease(slot, hit) || is_planted(Bug::BelievesAnySlot),
        };
        if is_proof {
            self.ended_hits
                .insert_end(now, ttl, hit, End::with_requests(reason, last));
            self.ended_hits.insert_cause(Closed {
                hit,
                attach: last.attach,
                reason,
                started: last.started,
                answered: last.answered,
                note: last.cause.clone(),
                exit: None,
            });
            return;
        }
        let has_moved = self.queue.get(hit).is_some()
            || self.recovery.slot_of(hit).is_some_and(|other| other != slot)
            || self.recovery.is_superseded(slot, last);
        if !has_moved {
            // Either the slot offered this Hit itself, or the broker no longer has its lease.
            let end = End::with_unknown_requests(reason).of(last.attach);
            self.ended_hits.insert_end(now, ttl, hit, end);
        }
    }

    /// Handles the OPEN that was waiting for the broker to learn what happened to this Hit.
    fn answer_postponed(&mut self, shared: &mut Shared, hit: HitKey) {
        if let Some(pending) = self.recovery.take_postponed(hit) {
            let (client, open) = pending.into_open(shared.now);
            self.on_open(shared, client, open);
        }
    }

    /// Ends the Hits that may belong to a dead worker. It is unknown which of their requests ran.
    pub(super) fn end_unconfirmed(&mut self, shared: &mut Shared, worker: WorkerInstance) {
        for (hit, lease) in self.recovery.resolve(slots_of(worker)) {
            let end = End::with_unknown_requests(ClosedReason::WorkerDied);
            self.ended_hits.insert_end(shared.now, lease.ttl, hit, end);
            self.answer_postponed(shared, hit);
        }
    }

    /// Handles a worker's end once its last handler process has exited, and notifies the clients of its Hits. `state`
    /// is the worker's state file.
    pub(in crate::broker) fn on_worker_ended(
        &mut self,
        shared: &mut Shared,
        member: WorkerInstance,
        has_left: bool,
        state: Option<&WorkerState>,
    ) {
        for (number, slot) in (1..).zip(state.iter().flat_map(|state| &state.slots)) {
            // A Hit that was still running ended when its worker did.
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
        // The state file does not mention these Hits.
        self.end_unconfirmed(shared, member);
        self.end_leases(shared, slots_of(member), has_left, state);
    }

    /// Handles a slot that left while its worker keeps running.
    pub(in crate::broker) fn on_slot_left(&mut self, shared: &mut Shared, slot: SlotKey) {
        if self.leases.has_unanswered(slot..=slot) {
            // An OPEN is on its way to the slot, which will decline it.
            return shared.registry.set_draining(slot);
        }
        shared.registry.remove_slot(slot);
        self.end_leases(shared, slot..=slot, true, None);
    }

    /// Whether a slot of this worker has not answered an OPEN yet, or has not said what happened to a lease of an
    /// earlier broker.
    pub(in crate::broker) fn awaits(&self, worker: WorkerInstance) -> bool {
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
            "the worker exited before the Hit ended"
        } else {
            "its process ended unexpectedly"
        };
        for (hit, lease) in self.leases.remove_slots(slots) {
            // Only the state file shows whether an unanswered OPEN has reached the slot.
            let outcome = if state.is_some() {
                self.ended_hits.get(hit)
            } else {
                None
            };
            let mut end = match outcome {
                // A lower attach number is from an earlier lease of the same Hit.
                Some(Outcome::Ended(end)) if end.attach == Attach::UNKNOWN || end.attach >= lease.attach() => end,
                _ if !lease.may_run() || (state.is_some() && !lease.was_served()) => {
                    End::without_requests(reason_for_end(has_left))
                }
                _ => End::with_unknown_requests(reason_for_end(has_left)),
            };
            if end.has_run_nothing() && !lease.was_served() && !is_planted(Bug::LosesUnstartedHit) {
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
}
