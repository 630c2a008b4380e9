//! Handles OPEN, WITHDRAW and DECLINED. Looks up each Hit's key so that the Hit is leased a slot only once (rules O1,
//! O4 to O6, and E1).

use super::{Leasing, ttl_of};
use crate::broker::ended_hits::{End, Outcome};
use crate::broker::lease::Lease;
use crate::broker::queue::PendingOpen;
use crate::broker::registry::SlotKey;
use crate::broker::{Action, Shared};
use crate::protocol::ids::Side;
use crate::protocol::limits::{ENDED_KEYS_MAX, TTL};
use crate::protocol::message::{
    ClosedReason, DeclineReason, Declined, Grant, Message, Open, OpenKind, Records, RefusalReason, Withdraw,
};
use crate::protocol::mutation::{Bug, is_planted};
use crate::protocol::time::milliseconds;
use crate::protocol::{Attach, Attempt, HitKey, Moment, Peer};
use crate::state::LeaseRecord;

impl Leasing {
    pub(in crate::broker) fn on_open(&mut self, shared: &mut Shared, from: Peer, mut open: Open) {
        let hit = open.hit;
        let now = shared.now;
        if open.kind() == OpenKind::UnansweredRepeat && self.pool_of(&shared.registry, hit).is_some() {
            // Rule N6: no slot has answered this client. It set `resume` only to guard against a broker that does not
            // know the Hit.
            open.allow_start();
        }
        if !is_planted(Bug::LeasesWithoutLookup) {
            // Rule O1: look up the key before leasing a slot.
            if self.leases.get(hit).is_some() {
                return self.repeat_open(shared, from, open);
            }
            if let Some(queued) = self.queue.get(hit) {
                if open.attempt >= queued.open.attempt {
                    self.queue.refresh(PendingOpen::new(now, from, &open));
                    self.on_queued(shared, hit);
                }
                return;
            }
            match self.ended_hits.get(hit) {
                Some(Outcome::Withdrawn(attempt)) if open.attempt <= attempt => return,
                Some(Outcome::Ended(end)) if !end.admits(&open) => {
                    return shared.send(from, self.ended_hits.closed(end, hit, open.attach));
                }
                _ => {}
            }
        }
        // Rule O5: the client's first OPEN went to an earlier runtime directory, or was sent before a reboot. This
        // broker has no records of Hits from that time.
        let is_from_other_dir = open.is_from_other_dir(shared.config.dir) && !is_planted(Bug::RepeatsOpenForever);
        let is_unconfirmed =
            self.recovery.may_be_served(now, hit) || (is_from_other_dir && self.recovery.is_starting(now));
        if open.kind() != OpenKind::First && is_unconfirmed && !is_planted(Bug::IgnoresPredecessor) {
            // The Hit may belong to a slot that has not registered yet.
            return self.recovery.postpone(PendingOpen::new(now, from, &open));
        }
        if !open.may_start_hit() || is_from_other_dir || self.may_have_run(now, open.first_sent_at(now)) {
            // Rule O4: the Hit may have run.
            let unknown = End::with_unknown_requests(ClosedReason::Unknown);
            return shared.send(from, unknown.closed(hit, open.attach, ""));
        }
        if self.is_stopping {
            return shared.refuse_with(from, &open, RefusalReason::Leaving, Some(self.records(now)));
        }
        if open.is_repeat && !is_planted(Bug::LeasesForRepeat) {
            return self.withdraw_repeat(shared, from, &open);
        }
        self.lease_or_enqueue(shared, from, open);
    }

    /// Answers the repeat of an OPEN that this broker does not hold (rule E1). The message may be much older than its
    /// `age_ms` says, so only the client can tell whether the records reach back to its first OPEN.
    fn withdraw_repeat(&mut self, shared: &mut Shared, from: Peer, open: &Open) {
        let has_ended = matches!(self.ended_hits.get(open.hit), Some(Outcome::Ended(_)));
        if !has_ended && !is_planted(Bug::MovesOnTooEarly) {
            // The first OPEN may still arrive.
            let withdrawn = Outcome::Withdrawn(open.attempt);
            self.ended_hits
                .insert(shared.now, ttl_of(shared, open), open.hit, withdrawn);
        }
        shared.refuse_with(from, open, RefusalReason::Withdrawn, Some(self.records(shared.now)));
    }

    /// How far back this broker would know of a lease for a Hit that it does not hold.
    fn records(&self, now: Moment) -> Records {
        let complete_since = self.ended_hits.forgotten_until().max(self.recovery.complete_since());
        Records::ReachBack(milliseconds(now.since(complete_since)))
    }

    /// Whether an unknown Hit may have run, because the broker's records do not reach back to its first OPEN (rule
    /// L20).
    fn may_have_run(&self, now: Moment, first_open_at: Moment) -> bool {
        let forgotten_until = self.ended_hits.forgotten_until();
        let is_forgotten = first_open_at < now && forgotten_until > Moment::ZERO && first_open_at <= forgotten_until;
        (is_forgotten || first_open_at < self.recovery.complete_since()) && !is_planted(Bug::IgnoresPredecessor)
    }

    /// Call this when dropping an OPEN without leasing a slot. Unless it is the original, that one may still be in
    /// flight with the request, on a connection that the client has abandoned. This keeps the original from getting a
    /// slot (rule N4).
    pub(in crate::broker) fn bar_earlier_attempts(&mut self, shared: &Shared, open: &Open) {
        // Refused clients must not evict the records of Hits that really ended.
        if open.is_original() || self.ended_hits.len() >= ENDED_KEYS_MAX / 2 || is_planted(Bug::MovesOnTooEarly) {
            return;
        }
        let is_news = |known| matches!(known, Outcome::Withdrawn(attempt) if attempt < open.attempt);
        if self.ended_hits.get(open.hit).is_none_or(is_news) {
            let earlier = Outcome::Withdrawn(Attempt(open.attempt.0.saturating_sub(1)));
            self.ended_hits
                .insert(shared.now, ttl_of(shared, open), open.hit, earlier);
        }
    }

    /// Leases a slot. `pending` is a copy of `open` without its data, which preserves the client's place in the queue
    /// in case the slot declines.
    pub(super) fn lease(&mut self, shared: &mut Shared, slot: SlotKey, pending: PendingOpen, open: Open) {
        let hit = open.hit;
        let at = shared.now;
        let ttl = ttl_of(shared, &open);
        self.ended_hits.remove(hit);
        self.recovery.on_leased(hit);
        shared.registry.occupy(slot, hit);
        self.leases.insert(hit, Lease::new(at, slot, ttl, pending));
        let record = Action::Record(LeaseRecord {
            key: hit,
            slot: Some(slot),
            at,
            ttl,
        });
        if is_planted(Bug::RecordsAfterSending) {
            self.forward_open(shared, open);
            shared.actions.push(record);
        } else {
            shared.actions.push(record);
            self.forward_open(shared, open);
        }
    }

    /// Records that a slot has not accepted a lease. Otherwise the slot's next lease would look like the end of this
    /// Hit.
    pub(super) fn revoke(shared: &mut Shared, hit: HitKey) {
        shared.actions.push(Action::Record(LeaseRecord {
            key: hit,
            slot: None,
            at: shared.now,
            ttl: TTL,
        }));
    }

    /// Forwards a newer OPEN of a Hit to its slot, which answers with the state of the Hit.
    pub(super) fn repeat_open(&mut self, shared: &mut Shared, from: Peer, mut open: Open) {
        let hit = open.hit;
        let attempt = open.attempt;
        let Some(lease) = self.leases.get_mut(hit) else { return };
        if lease.supersedes(&open) {
            let superseded = End::with_unknown_requests(ClosedReason::Superseded);
            return shared.send(from, superseded.closed(hit, open.attach, ""));
        }
        // Rule O1: answer only the newest attempt, and only once.
        if attempt <= lease.attempt() {
            return;
        }
        let placement = Message::Placement(shared.leased_placement(lease.slot(), hit, attempt));
        if let Some(earlier) = lease.given_up_by(&open) {
            // Rule N2: the client has given up this lease, but the messages that said so may have been lost.
            lease.set_successor(PendingOpen::new(shared.now, from, &open));
            shared.abandon(lease.slot(), hit, earlier, String::new());
            shared.send(from, placement);
            // The client now waits for its old slot, which may be frozen. If it came for a slot that ROOM promised,
            // that slot must go to another client (rule Q1).
            self.wants.on_client(&open.terms.pool);
            return self.serve_queue(shared, &open.terms.pool);
        }
        if lease.was_served() {
            open.forbid_start();
        }
        lease.repeat_open(shared.now, PendingOpen::new(shared.now, from, &open));
        self.forward_open(shared, open);
        shared.send(from, placement);
    }

    /// Forwards an OPEN to the slot of its Hit.
    fn forward_open(&self, shared: &mut Shared, mut open: Open) {
        let Some(lease) = self.leases.get(open.hit) else {
            return;
        };
        if let Some(slot) = shared.registry.peer_of(lease.slot()) {
            // A worker that is known to be unable to start its program is chosen only if no other worker can serve the
            // Hit.
            let worker = shared.registry.worker(lease.slot().0);
            open.grant = Grant {
                term: shared.config.term,
                owner: lease.owner().to_owned(),
                reminders: lease.reminders(),
                needs_program: worker.is_some_and(|worker| !worker.lacks_program())
                    && !is_planted(Bug::UsesWorkerWithoutProgram),
            };
            shared.send(slot, Message::Open(open));
        }
    }

    pub(in crate::broker) fn on_withdraw(&mut self, shared: &mut Shared, from: Peer, withdraw: &Withdraw) {
        let Withdraw { hit, attempt, .. } = *withdraw;
        if let Some(lease) = self.leases.get_mut(hit) {
            lease.withdraw(from, attempt);
            let placement = shared.leased_placement(lease.slot(), hit, attempt);
            self.recheck(shared, hit);
            return shared.send(from, Message::Placement(placement));
        }
        let newest = match self.ended_hits.get(hit) {
            // The client has started over since the Hit ended.
            Some(Outcome::Ended(_)) if self.queue.get(hit).is_some() => attempt,
            Some(Outcome::Ended(end)) => return shared.send(from, self.ended_hits.closed(end, hit, Attach::FIRST)),
            Some(Outcome::Withdrawn(before)) => before.max(attempt),
            None => attempt,
        };
        let silence_max = shared.config.silence_max();
        // Rule O6: do not confirm the withdrawal if the Hit may be running, either because it may belong to an
        // unregistered slot or because its key may have been forgotten.
        let forgot_lately = shared.now.since(self.ended_hits.forgotten_until()) < silence_max;
        let may_run = forgot_lately || self.recovery.may_be_served(shared.now, hit);
        let queued = self.queue.get(hit);
        if queued.map_or(may_run, |pending| pending.open.attempt > attempt) {
            return;
        }
        // Clients on other hosts must not fill this table with unknown keys, which would evict the records of Hits that
        // really ended.
        let is_unknown = queued.is_none() && self.ended_hits.get(hit).is_none() && from.side() != Side::Local;
        if is_unknown && self.ended_hits.len() >= ENDED_KEYS_MAX / 2 {
            return;
        }
        // An OPEN for this attempt may still arrive, and must not be given a slot.
        let pending = self.queue.give_up(shared.now, hit);
        let records = if pending.is_some() {
            Records::Whole
        } else {
            self.records(shared.now)
        };
        let ttl = pending.map_or(TTL.max(silence_max), |pending| ttl_of(shared, &pending.open));
        self.ended_hits.insert(shared.now, ttl, hit, Outcome::Withdrawn(newest));
        shared.confirm_withdrawal(from, withdraw, records);
    }

    /// Asks a slot again whether it serves a Hit.
    pub(super) fn recheck(&mut self, shared: &mut Shared, hit: HitKey) {
        let pool = self.pool_of(&shared.registry, hit).unwrap_or_default().to_owned();
        if let Some(lease) = self.leases.get_mut(hit) {
            let mut open = lease.recheck(shared.now);
            open.hit = hit;
            open.terms.pool = pool;
            self.forward_open(shared, open);
        }
    }

    pub(in crate::broker) fn on_declined(&mut self, shared: &mut Shared, from: Peer, declined: &Declined) {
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
        if lease.may_accept_after(declined) {
            return;
        }
        let Some(pending) = self.leases.remove(hit).and_then(Lease::into_unanswered) else {
            return;
        };
        match declined.serving {
            Some(other) => shared.registry.occupy(slot, other),
            None if declined.reason == DeclineReason::NoProgram => {
                shared.registry.set_without_program(slot.0);
                shared.registry.free_slot(slot);
            }
            // The slot will register again if it can serve later.
            None => shared.registry.set_draining(slot),
        }
        self.lease_again(shared, pending);
    }
}
