//! A lease: the slot of a Hit, the clients that use the Hit, and what the slot has answered.

mod invariants;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::time::Duration;

use super::ended_hits::End;
use super::owners::HitsPerOwner;
use super::queue::PendingOpen;
use super::registry::SlotKey;
use crate::protocol::head::{Command, Head};
use crate::protocol::message::{Closed, Declined, LastHit, Open, Terms};
use crate::protocol::mutation::{Bug, is_planted};
use crate::protocol::time::milliseconds;
use crate::protocol::{Attach, Attempt, HitId, HitKey, Moment, Peer};

#[cfg(test)]
thread_local! {
    /// How often this thread has read a lease's owner. A test checks that this stays low.
    pub(super) static OWNER_READS: std::cell::Cell<usize> = const { std::cell::Cell::new(0) };
}

/// The slot's latest answer.
#[derive(Clone, Debug)]
enum State {
    /// The broker forwarded this OPEN, and the slot has not answered yet.
    Asked(Box<PendingOpen>),
    /// The slot is serving the Hit.
    Leased,
    /// The slot was serving the Hit, and the broker has asked whether it still is.
    Rechecking,
}

#[derive(Clone, Debug)]
pub(super) struct Lease {
    slot: SlotKey,
    state: State,
    /// The client that uses the Hit, and its attach number.
    client: Option<(Attach, Peer)>,
    /// A client that asked to use the Hit and is waiting for an answer.
    candidate: Option<(Attach, Peer)>,
    /// The holder (`--hold`). Its messages carry [`Attach::HOLDER`].
    holder: Option<Peer>,
    /// The newest attempt that was forwarded to the slot.
    attempt: Attempt,
    /// When the broker last forwarded or repeated OPEN.
    open_sent_at: Moment,
    ttl: Duration,
    /// The owner of the key that opened the Hit; empty without a key.
    owner: String,
    /// Set while the Hit is still unused: the last message to the client was the first OPENED, the OPEN carried no
    /// request, and this connection is the only evidence that the client is alive.
    is_new: bool,
    /// The listener to which the slot will offer itself after this Hit, or 0 for none.
    listener: u64,
    tenure: Tenure,
}

/// The state that distinguishes a lease from earlier and later leases of the same Hit (rules N2, N3, N7 and E5).
#[derive(Clone, Debug, Default)]
struct Tenure {
    /// The attach number under which the slot is serving the Hit, or has been asked to serve it.
    attach: Attach,
    /// Whether another client has replaced the one that opened the Hit.
    is_taken_over: bool,
    /// Set to the attach number of an unreachable client once the broker has told the slot to end the Hit.
    abandoned: Option<Attach>,
    /// The OPEN of a client that gave up this lease and then returned. The OPEN is held until the lease ends.
    successor: Option<Box<PendingOpen>>,
    /// How the lease ended, as reported by the slot.
    end: Option<End>,
    /// How many times the broker has repeated the unanswered OPEN.
    reminders: u32,
    /// Set once the broker has forwarded DATA to the slot or OPENED from it, or if the slot reported a request.
    is_in_use: bool,
}

impl Lease {
    /// A new lease. The caller forwards this OPEN to the slot.
    pub(super) fn new(now: Moment, slot: SlotKey, ttl: Duration, pending: PendingOpen) -> Self {
        Self {
            slot,
            client: Some((pending.open.attach, pending.client)),
            candidate: None,
            holder: None,
            attempt: pending.open.attempt,
            open_sent_at: now,
            ttl,
            owner: pending.open.grant.owner.clone(),
            is_new: false,
            listener: pending.open.source.listener,
            tenure: Tenure {
                attach: pending.open.attach,
                ..Tenure::default()
            },
            state: State::Asked(Box::new(pending)),
        }
    }

    /// A lease that a slot reported. `old` is an unanswered lease of the same Hit to another slot.
    pub(super) fn reported(now: Moment, slot: SlotKey, ttl: Duration, last: &LastHit, old: Option<Self>) -> Self {
        Self {
            slot,
            state: State::Leased,
            client: old.as_ref().and_then(|old| old.client),
            candidate: old.as_ref().and_then(|old| old.candidate),
            holder: None,
            attempt: old.map_or(Attempt(0), |old| old.attempt),
            open_sent_at: now,
            ttl,
            owner: last.owner.clone(),
            is_new: false,
            listener: last.listener,
            tenure: Tenure {
                attach: last.attach,
                is_in_use: last.started > 0,
                ..Tenure::default()
            },
        }
    }

    pub(super) const fn slot(&self) -> SlotKey {
        self.slot
    }

    /// Whether the slot may have started a request. Until the slot answers, only its worker's state file shows whether
    /// it received the OPEN.
    pub(super) fn may_run(&self) -> bool {
        match &self.state {
            State::Asked(pending) => pending.may_run,
            State::Leased | State::Rechecking => true,
        }
    }

    pub(super) const fn listener(&self) -> u64 {
        self.listener
    }

    /// The OPEN that the slot has not accepted yet.
    pub(super) fn unanswered(&self) -> Option<&Open> {
        match &self.state {
            State::Asked(pending) => Some(&pending.open),
            State::Leased | State::Rechecking => None,
        }
    }

    /// Returns the OPEN that the slot has not accepted, or the OPEN that is waiting for this lease to end. Returns
    /// `None` if the slot served the Hit.
    pub(super) fn into_unanswered(self) -> Option<PendingOpen> {
        match self.state {
            State::Asked(pending) => Some(*self.tenure.successor.unwrap_or(pending)),
            State::Leased | State::Rechecking => None,
        }
    }

    /// Whether this OPEN comes from a client or attach number that has since been replaced.
    pub(super) fn supersedes(&self, open: &Open) -> bool {
        open.attach < self.attach() || (self.tenure.is_taken_over && open.may_start_hit())
    }

    /// If this OPEN shows that its client has given up the lease, returns the attach number under which the client held
    /// the lease (rule N2).
    pub(super) fn given_up_by(&self, open: &Open) -> Option<Attach> {
        let attach = self.tenure.attach;
        (open.may_start_hit()
            && attach != Attach::UNKNOWN
            && attach < open.attach
            && !is_planted(Bug::RevivesAbandonedLease))
        .then_some(attach)
    }

    /// Keeps the newest OPEN of a client that has given up this lease.
    pub(super) fn set_successor(&mut self, pending: PendingOpen) {
        if let State::Asked(given_up) = &mut self.state {
            given_up.is_withdrawn = true;
        }
        let successor = &mut self.tenure.successor;
        if successor
            .as_ref()
            .is_none_or(|known| known.open.attempt < pending.open.attempt)
        {
            *successor = Some(Box::new(pending));
        }
    }

    pub(super) fn into_successor(self) -> Option<PendingOpen> {
        self.tenure.successor.map(|pending| *pending)
    }

    /// Whether the slot's OPENED or CLOSED with this attach number is about an earlier lease or client (rule N2).
    pub(super) fn is_earlier(&self, attach: Attach) -> bool {
        (Attach::FIRST..self.tenure.attach).contains(&attach) && !is_planted(Bug::RevivesAbandonedLease)
    }

    /// Whether the slot should not serve this attach number, because its client or the broker has given it up (rules N2
    /// and N7).
    pub(super) fn is_given_up(&self, attach: Attach) -> bool {
        (self.is_earlier(attach) && !self.was_served()) || self.tenure.abandoned == Some(attach)
    }

    /// Records what the slot's CLOSED says about the requests (rule N3).
    pub(super) fn on_closed(&mut self, closed: &Closed) {
        if closed.attach != Attach::HOLDER
            && !self.is_earlier(closed.attach)
            && !is_planted(Bug::ForgetsStartedRequests)
        {
            self.tenure.end = Some(End::of_lease(closed));
        }
    }

    pub(super) const fn reported_end(&self) -> Option<End> {
        self.tenure.end
    }

    /// Whether the last answer was that the slot serves the Hit.
    pub(super) const fn is_answered(&self) -> bool {
        matches!(self.state, State::Leased)
    }

    /// Whether the slot may have served the Hit. If so, the Hit is never moved to another slot or restarted.
    pub(super) const fn was_served(&self) -> bool {
        !matches!(self.state, State::Asked(_))
    }

    /// Whether the client may have sent a request to this slot, which must then keep the lease (rule E5).
    pub(super) const fn is_in_use(&self) -> bool {
        self.tenure.is_in_use
    }

    pub(super) const fn reminders(&self) -> u32 {
        self.tenure.reminders
    }

    /// Whether the slot may still accept a reminder that the broker sent after the declined OPEN (rule E5).
    pub(super) fn may_accept_after(&self, declined: &Declined) -> bool {
        match declined.reminders {
            Some(answered) => answered != self.tenure.reminders && !is_planted(Bug::MovesBeforeReminder),
            // The slot is leaving, so it accepts no reminder either.
            None => false,
        }
    }

    pub(super) const fn attempt(&self) -> Attempt {
        self.attempt
    }

    pub(super) const fn ttl(&self) -> Duration {
        self.ttl
    }

    pub(super) fn owner(&self) -> &str {
        #[cfg(test)]
        OWNER_READS.set(OWNER_READS.get() + 1);
        &self.owner
    }

    /// The attach number of the client, or [`Attach::NONE`].
    pub(super) fn attach(&self) -> Attach {
        self.client.map_or(Attach::NONE, |(attach, _)| attach)
    }

    /// Sets the client that uses the Hit.
    pub(super) const fn set_client(&mut self, attach: Attach, client: Peer) {
        self.client = Some((attach, client));
    }

    /// Stores a newer attempt, which the slot must answer.
    pub(super) fn repeat_open(&mut self, now: Moment, mut pending: PendingOpen) {
        self.attempt = pending.open.attempt;
        self.client = Some((pending.open.attach, pending.client));
        self.open_sent_at = now;
        // The broker must remember the key for two of the client's ttls (rule O4), but a slot may have reported a
        // shorter ttl.
        self.ttl = self.ttl.max(Duration::from_millis(pending.open.terms.ttl_ms.into()));
        if let State::Asked(before) = &mut self.state {
            pending.may_run |= before.may_run;
            **before = pending;
        }
    }

    /// Records that a client wants to withdraw its OPEN. The withdrawal only takes effect if the slot declines the
    /// OPEN.
    pub(super) fn withdraw(&mut self, client: Peer, attempt: Attempt) {
        if attempt < self.attempt {
            // This message is stale, and its connection may have closed.
            return;
        }
        if let State::Asked(pending) = &mut self.state {
            pending.is_withdrawn = true;
        }
        self.tenure.successor.take_if(|pending| pending.open.attempt <= attempt);
        self.attempt = attempt;
        if self.attach() <= Attach::FIRST {
            self.client = Some((Attach::FIRST, client));
        }
    }

    /// Whether to ask the slot again. An unanswered OPEN is repeated after `span`. A slot that is serving the Hit is
    /// asked once per ttl, because CLOSED may have been lost.
    pub(super) fn needs_recheck(&self, now: Moment, span: Duration) -> bool {
        now.since(self.open_sent_at) >= if self.is_answered() { self.ttl } else { span }
    }

    /// Returns the OPEN to send now: a repeat if the original is unanswered, or else one that asks whether the slot is
    /// still serving the Hit.
    pub(super) fn recheck(&mut self, now: Moment) -> Open {
        self.open_sent_at = now;
        if let State::Asked(pending) = &mut self.state {
            pending.open.attempt = self.attempt;
            self.tenure.reminders = self.tenure.reminders.wrapping_add(1);
            return pending.open.clone();
        }
        self.state = State::Rechecking;
        // Omit the attach number, so that the slot does not treat this as a sign of life from the client.
        Open {
            attempt: self.attempt,
            resume: true,
            terms: Terms {
                ttl_ms: milliseconds(self.ttl),
                ..Terms::default()
            },
            ..Open::default()
        }
    }

    /// Handles a client's message for the slot, and returns whether to forward it. KEEPALIVE from an earlier client is
    /// not forwarded; the slot itself drops such a client's other messages (rule O8).
    pub(super) fn route_to_slot(&mut self, from: Peer, head: Head) -> bool {
        if head.command == Command::Close {
            // The slot may never have received the caller's connection, in which case it makes no offer.
            self.listener = 0;
        }
        if head.command == Command::Data {
            self.tenure.is_in_use = true;
        }
        match self.client {
            _ if head.attach == Attach::HOLDER => self.holder = Some(from),
            _ if head.command == Command::Attach => self.candidate = Some((head.attach, from)),
            None => self.client = Some((head.attach, from)),
            // The client may have a new connection.
            Some((attach, _)) if attach == head.attach => self.client = Some((attach, from)),
            Some((attach, _)) if attach < head.attach => self.candidate = Some((head.attach, from)),
            Some(_) => return head.command != Command::KeepAlive,
        }
        true
    }

    /// Handles the slot's message for a client. Returns the connection of that client.
    pub(super) fn route_to_client(&mut self, head: Head) -> Option<Peer> {
        if head.attach == Attach::HOLDER {
            return self.holder;
        }
        let named = |party: Option<(Attach, Peer)>| party.filter(|(attach, _)| *attach == head.attach);
        let (client, candidate) = (named(self.client), named(self.candidate));
        self.is_new = false;
        let to = match head.command {
            Command::Occupied => candidate,
            Command::Opened => {
                if let State::Asked(pending) = &self.state {
                    // A listener may already have passed the connection to the slot, which then watches both.
                    let is_watched = pending.open.terms.is_socket_caller && pending.open.source.process.is_some();
                    self.is_new = !pending.may_run && !is_watched;
                }
                self.state = State::Leased;
                self.tenure.attach = head.attach;
                self.tenure.is_in_use = true;
                if candidate.is_some() {
                    self.tenure.is_taken_over = true;
                    self.client = self.candidate.take();
                }
                candidate.or(client)
            }
            _ => client.or(candidate),
        };
        to.map(|(_, peer)| peer)
    }

    /// Handles a first OPENED that could not be delivered because this connection has closed. If the Hit has no other
    /// client, gives up the lease and returns the attach number that must be used to end the Hit.
    pub(super) fn abandon_if_unused(&mut self, client: Peer) -> Option<Attach> {
        let (attach, _) = self.client.filter(|(_, known)| *known == client && self.is_new)?;
        self.is_new = false;
        self.tenure.abandoned = (!is_planted(Bug::ForwardsStaleOpened)).then_some(attach);
        Some(attach)
    }

    /// All clients that must be notified when the Hit ends.
    pub(super) fn clients(&self) -> impl Iterator<Item = (Attach, Peer)> + use<> {
        let holder = self.holder.map(|holder| (Attach::HOLDER, holder));
        [self.client, self.candidate, holder].into_iter().flatten()
    }
}

/// All leases, indexed so that finding a slot's leases or counting a guest's needs no full scan.
#[derive(Clone, Debug, Default)]
pub(super) struct Leases {
    /// Sorted, so that the broker's actions are deterministic.
    all: BTreeMap<HitKey, Lease>,
    by_slot: BTreeSet<(SlotKey, HitKey)>,
    owners: HitsPerOwner,
}

impl Leases {
    pub(super) fn len(&self) -> usize {
        self.all.len()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (HitKey, &Lease)> {
        self.all.iter().map(|(hit, lease)| (*hit, lease))
    }

    pub(super) fn get(&self, hit: HitKey) -> Option<&Lease> {
        self.all.get(&hit)
    }

    /// The leases of all Hits with this public id. Usually, there is at most one.
    pub(super) fn named(&self, id: HitId) -> impl Iterator<Item = (HitKey, &Lease)> {
        self.all.range(id.keys()).map(|(hit, lease)| (*hit, lease))
    }

    /// The caller must not change the lease's slot or owner, because both are indexed.
    pub(super) fn get_mut(&mut self, hit: HitKey) -> Option<&mut Lease> {
        self.all.get_mut(&hit)
    }

    /// Adds a lease, replacing any earlier lease of the same Hit.
    pub(super) fn insert(&mut self, hit: HitKey, lease: Lease) {
        self.remove(hit);
        self.by_slot.insert((lease.slot, hit));
        self.owners.add(lease.owner());
        self.all.insert(hit, lease);
    }

    pub(super) fn remove(&mut self, hit: HitKey) -> Option<Lease> {
        let lease = self.all.remove(&hit)?;
        self.by_slot.remove(&(lease.slot, hit));
        self.owners.remove(lease.owner());
        Some(lease)
    }

    /// Removes the leases of these slots.
    pub(super) fn remove_slots(&mut self, slots: RangeInclusive<SlotKey>) -> Vec<(HitKey, Lease)> {
        let hits = hits_of_slots(&self.by_slot, slots);
        let leases = hits.into_iter().map(|hit| Some((hit, self.remove(hit)?)));
        leases.flatten().collect()
    }

    /// Whether one of these slots has not answered an OPEN yet.
    pub(super) fn has_unanswered(&self, slots: RangeInclusive<SlotKey>) -> bool {
        let hits = hits_of_slots(&self.by_slot, slots);
        hits.iter()
            .any(|hit| self.get(*hit).is_some_and(|lease| !lease.was_served()))
    }

    /// Number of leases of a guest.
    pub(super) fn count_of(&self, owner: &str) -> usize {
        self.owners.count(owner)
    }
}

/// The Hits of these slots.
pub(super) fn hits_of_slots(all: &BTreeSet<(SlotKey, HitKey)>, slots: RangeInclusive<SlotKey>) -> Vec<HitKey> {
    let [first, last] = [0, u8::MAX].map(|byte| HitKey::from_bytes([byte; 16]));
    let theirs = all.range((*slots.start(), first)..=(*slots.end(), last));
    theirs.map(|(_, hit)| *hit).collect()
}
