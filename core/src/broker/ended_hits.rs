//! Hits that may no longer be given a slot. The broker remembers each one for as long as a repeated OPEN may arrive
//! (rule O4).

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use crate::protocol::limits::{ENDED_KEYS_MAX, SEQ_UNKNOWN, records_kept_for};
use crate::protocol::message::{Closed, ClosedReason, LastHit, Message, Open, ProgramExit};
use crate::protocol::mutation::{Bug, is_planted};
use crate::protocol::{Attach, Attempt, HitKey, Moment};

/// The maximum number of Hits for which the broker remembers why a handler or operator ended them. Each note can take 4
/// KiB.
const CAUSES_MAX: usize = 1024;

/// The maximum number of Hits for which the broker remembers how their programs ended. A client that missed its CLOSED
/// asks again within seconds.
const EXITS_MAX: usize = 4096;

/// Why a Hit may no longer be given a slot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    /// The client withdrew this attempt. A later attempt may get a slot.
    Withdrawn(Attempt),
    /// A slot served the Hit, which has now ended.
    Ended(End),
}

/// How a Hit ended, and which requests ran.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct End {
    reason: ClosedReason,
    /// The reason that the slot gave, which is reported only to the client that had the lease. Later clients only learn
    /// that there is no such Hit.
    own_reason: Option<ClosedReason>,
    /// The numbers of the last request started and the last request answered, or `SEQ_UNKNOWN`.
    started: u64,
    answered: u64,
    /// The client that sent these requests, or [`Attach::UNKNOWN`].
    pub(super) attach: Attach,
}

impl End {
    /// The end of a Hit that ran no requests.
    pub(super) const fn without_requests(reason: ClosedReason) -> Self {
        Self {
            started: 0,
            answered: 0,
            ..Self::with_unknown_requests(reason)
        }
    }

    /// A copy of this record, attributed to the client with this attach number.
    pub(super) const fn of(self, attach: Attach) -> Self {
        Self { attach, ..self }
    }

    pub(super) const fn has_run_nothing(self) -> bool {
        self.started == 0
    }

    /// Whether this OPEN may be given a slot although the Hit has ended. That is the case if its client knows that
    /// nothing ran and starts over with a higher attach number (rule O3).
    pub(super) fn admits(self, open: &Open) -> bool {
        open.may_start_hit() && self.attach != Attach::UNKNOWN && open.attach > self.attach
    }

    /// The end of a Hit for which it is unknown which requests ran.
    pub(super) const fn with_unknown_requests(reason: ClosedReason) -> Self {
        Self {
            reason,
            own_reason: None,
            started: SEQ_UNKNOWN,
            answered: SEQ_UNKNOWN,
            attach: Attach::UNKNOWN,
        }
    }

    /// The end of a Hit whose slot, or whose worker's state file, reported which requests ran.
    pub(super) const fn with_requests(reason: ClosedReason, last: &LastHit) -> Self {
        Self {
            reason,
            own_reason: None,
            started: last.started,
            answered: last.answered,
            attach: last.attach,
        }
    }

    /// The end that a slot reported when it closed its lease with this message (rule N3).
    pub(super) const fn of_lease(closed: &Closed) -> Self {
        Self {
            reason: ClosedReason::Done,
            own_reason: Some(closed.reason),
            started: closed.started,
            answered: closed.answered,
            attach: closed.attach,
        }
    }

    /// A copy of this record for answering ATTACH, where a match with the last client's attach number would be a
    /// coincidence.
    pub(super) const fn for_any_client(self) -> Self {
        Self {
            own_reason: None,
            ..self
        }
    }

    /// Whether this report supersedes an earlier one, because it concerns a later client of the Hit or is more precise.
    /// A late report from the first slot must not hide what the next slot ran (rule O3).
    fn replaces(self, known: Self) -> bool {
        self.attach > known.attach || (self.attach == known.attach && known.started == SEQ_UNKNOWN)
    }

    /// Builds CLOSED for a client. If the request numbers belong to another client, they are reported as unknown (rules
    /// O3 and O8).
    pub(super) fn closed(self, hit: HitKey, attach: Attach, note: &str) -> Message {
        // With `Done`, a note can only come from a slot, and says who ended the Hit.
        let note = if self.reason == ClosedReason::Done { "" } else { note };
        Message::Closed(self.closed_with(hit, attach, note))
    }

    fn closed_with(self, hit: HitKey, attach: Attach, note: &str) -> Closed {
        let end = if attach == self.attach {
            self
        } else {
            Self::with_unknown_requests(self.reason)
        };
        Closed {
            hit,
            attach,
            reason: end.own_reason.unwrap_or(end.reason),
            started: end.started,
            answered: end.answered,
            note: note.to_owned(),
            exit: None,
        }
    }
}

/// All ended Hits. If there are too many, the oldest are forgotten early.
#[derive(Clone, Debug, Default)]
pub(super) struct EndedHits {
    outcomes: BTreeMap<HitKey, (Outcome, Moment)>,
    /// The key, when the Hit ended, and until when the broker remembers it.
    order: VecDeque<(HitKey, Moment, Moment)>,
    /// Some Hits that ended before this time were forgotten too early.
    forgotten_until: Moment,
    /// No Hit expires before this time.
    all_kept_until: Moment,
    /// The latest Hits that a handler or operator ended, with the end and the note that the slot reported.
    causes: VecDeque<(HitKey, End, String)>,
    /// The latest Hits whose slots reported a program's exit, each with the attach number of its last client.
    exits: VecDeque<(HitKey, Attach, ProgramExit)>,
}

impl EndedHits {
    pub(super) fn get(&self, key: HitKey) -> Option<Outcome> {
        self.outcomes.get(&key).map(|(outcome, _)| *outcome)
    }

    /// Remembers a Hit that ended at `at` (rule O4).
    pub(super) fn insert(&mut self, at: Moment, ttl: Duration, key: HitKey, outcome: Outcome) {
        let until = at + records_kept_for(ttl);
        self.outcomes.insert(key, (outcome, until));
        self.order.push_back((key, at, until));
        if self.order.len() > ENDED_KEYS_MAX {
            let (_, oldest_at, oldest_until) = self.order[0];
            if oldest_until > at {
                self.forget_until(oldest_at);
            }
            self.forget_oldest();
        }
    }

    /// Records how a Hit ended, unless a better record already exists.
    pub(super) fn insert_end(&mut self, at: Moment, ttl: Duration, key: HitKey, end: End) {
        let is_news = |outcome| matches!(outcome, Outcome::Ended(known) if end.replaces(known));
        if self.get(key).is_none_or(is_news) {
            self.insert(at, ttl, key, Outcome::Ended(end));
        }
    }

    /// Remembers a slot's CLOSED if it says why the handler ended the Hit or who closed it. The client may miss the
    /// message, or attach later.
    pub(super) fn insert_cause(&mut self, closed: Closed) {
        let has_cause = matches!(closed.reason, ClosedReason::HandlerEnded | ClosedReason::Done);
        if !has_cause || closed.note.is_empty() || closed.attach == Attach::HOLDER {
            return;
        }
        let end = End {
            reason: closed.reason,
            ..End::of_lease(&closed)
        };
        self.causes
            .retain(|(hit, known, _)| (*hit, known.attach) != (closed.hit, end.attach));
        if self.causes.len() == CAUSES_MAX {
            self.causes.pop_front();
        }
        self.causes.push_back((closed.hit, end, closed.note));
    }

    /// Remembers how the program ended, if the CLOSED of the leased slot says so. Its client may miss that message
    /// (rule H6).
    pub(super) fn insert_exit(&mut self, closed: &Closed) {
        let Some(exit) = &closed.exit else { return };
        if closed.attach == Attach::HOLDER || is_planted(Bug::ForgetsExit) {
            return;
        }
        if self.exits.len() == EXITS_MAX {
            self.exits.pop_front();
        }
        self.exits.push_back((closed.hit, closed.attach, exit.clone()));
    }

    /// How the program of a Hit ended, for its last client or its holder.
    fn exit(&self, end: End, hit: HitKey, attach: Attach) -> Option<ProgramExit> {
        if attach != end.attach && attach != Attach::HOLDER {
            return None;
        }
        let mut exits = self.exits.iter().rev();
        let (.., exit) = exits.find(|(key, last, _)| (*key, *last) == (hit, end.attach))?;
        Some(exit.clone())
    }

    /// Builds CLOSED for a client of a Hit that ended this way, including the cause and the program's exit if they are
    /// known.
    pub(super) fn closed(&self, end: End, hit: HitKey, attach: Attach) -> Message {
        let mut causes = self.causes.iter();
        let cause = causes.find(|(key, known, _)| (*key, known.attach) == (hit, end.attach));
        let (end, note) = cause.map_or((end, ""), |(_, end, note)| (*end, note));
        Message::Closed(Closed {
            exit: self.exit(end, hit, attach),
            ..end.closed_with(hit, attach, note)
        })
    }

    /// Records that Hits that ended before `until` may have been forgotten.
    pub(super) fn forget_until(&mut self, until: Moment) {
        self.forgotten_until = self.forgotten_until.max(until);
    }

    pub(super) const fn forgotten_until(&self) -> Moment {
        self.forgotten_until
    }

    pub(super) fn remove(&mut self, key: HitKey) {
        self.outcomes.remove(&key);
    }

    fn forget_oldest(&mut self) {
        let Some((key, _, until)) = self.order.pop_front() else {
            return;
        };
        // If the key was inserted again, the stored outcome belongs to the later entry and must be kept.
        if self.outcomes.get(&key).is_some_and(|(_, latest)| *latest == until) {
            self.outcomes.remove(&key);
        }
    }

    /// Suspends expiry after a pause of the broker, until it has read the OPENs that arrived meanwhile (rule N4).
    pub(super) const fn keep_all_until(&mut self, until: Moment) {
        self.all_kept_until = until;
    }

    /// Forgets expired Hits. Entries are in insertion order, so a Hit behind one with a longer ttl is forgotten a
    /// little late.
    pub(super) fn expire(&mut self, now: Moment) {
        if now < self.all_kept_until && !is_planted(Bug::ForgetsInPause) {
            return;
        }
        while self.order.front().is_some_and(|(.., until)| *until <= now) {
            self.forget_oldest();
        }
    }

    pub(super) fn len(&self) -> usize {
        self.order.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Clients rely on this time (rule E2).
    #[test]
    fn a_hit_with_a_short_ttl_is_remembered_for_thirty_seconds() {
        let mut hits = EndedHits::default();
        let key = HitKey::default();
        let end = End::with_unknown_requests(ClosedReason::Done);
        hits.insert_end(Moment::ZERO, Duration::from_secs(1), key, end);
        hits.expire(Moment::ZERO + Duration::from_secs(29));
        assert_eq!(hits.get(key), Some(Outcome::Ended(end)));
        hits.expire(Moment::ZERO + Duration::from_secs(30));
        assert_eq!(hits.get(key), None);
    }
}
