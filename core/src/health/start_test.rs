//! Tests whether a reused program still starts after a reload, which means that it answers its start-up mark and
//! `--init`.
//!
//! Any new program can pass the test, including one that was started for a Hit. Only the *candidate* can fail it. An
//! idle slot starts the candidate after its old programs have exited, so they cannot be holding a lock or a licence
//! that the candidate needs.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::protocol::Moment;
use crate::protocol::message::Outcome;

/// How long to wait for an idle slot. Short Hits end within this time, and long ones must not hold up a rollout.
const IDLE_SLOT_WAIT: Duration = Duration::from_millis(500);

/// Whether a slot can start the candidate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Availability {
    /// It is serving a Hit or running `--reset`.
    Busy,
    /// It is idle, but an old program has yet to exit.
    Clearing,
    /// It is idle, and its old programs have exited.
    Cleared,
    /// It has never run a program. Other slots are preferred, because there the candidate replaces a program instead of
    /// adding one.
    Unused,
}

#[derive(Clone, Debug)]
enum State {
    /// Contains the latest report of each slot, by its number.
    SeekingSlot(BTreeMap<u32, Availability>),
    /// This unused slot may start the candidate.
    Assigned(u32),
    Starting,
    Passed,
    Failed(String),
    Skipped(&'static str),
}

/// One reload's test.
#[derive(Clone, Debug)]
pub struct StartTest {
    state: State,
    seek_until: Moment,
}

impl StartTest {
    /// Begins to look for a slot.
    pub fn new(now: Moment) -> Self {
        Self {
            state: State::SeekingSlot(BTreeMap::new()),
            seek_until: now + IDLE_SLOT_WAIT,
        }
    }

    /// Whether the candidate has yet to be started.
    pub const fn needs_slot(&self) -> bool {
        matches!(self.state, State::SeekingSlot(_) | State::Assigned(_))
    }

    /// Records a slot's availability. Returns whether this slot must start the candidate now.
    pub fn on_slot(&mut self, slot: u32, availability: Availability) -> bool {
        let is_chosen = match &mut self.state {
            State::SeekingSlot(slots) => {
                slots.insert(slot, availability);
                availability == Availability::Cleared
            }
            State::Assigned(assigned) if *assigned == slot => {
                self.state = State::SeekingSlot(BTreeMap::new());
                availability == Availability::Unused
            }
            _ => false,
        };
        if is_chosen {
            self.state = State::Starting;
        }
        is_chosen
    }

    /// Falls back to an unused slot, or skips the test, once all `running_slots` have reported and none is about to
    /// start the candidate.
    pub fn on_tick(&mut self, now: Moment, running_slots: usize) {
        let State::SeekingSlot(slots) = &self.state else { return };
        let first = |wanted| slots.iter().find(|(_, availability)| **availability == wanted);
        let is_worth_waiting = first(Availability::Busy).is_some() && now < self.seek_until;
        if slots.len() < running_slots || first(Availability::Clearing).is_some() || is_worth_waiting {
            return;
        }
        self.state = match first(Availability::Unused) {
            Some((slot, _)) => State::Assigned(*slot),
            None => State::Skipped("no slot was idle"),
        };
    }

    /// Skips the test, because a start that lacks resources says nothing about the program.
    pub fn on_shortage(&mut self) {
        self.state = State::Skipped("the host lacks the resources to start it");
    }

    /// Any new program has finished its start-up. Returns whether it is the first.
    pub fn on_started(&mut self) -> bool {
        !matches!(std::mem::replace(&mut self.state, State::Passed), State::Passed)
    }

    /// The candidate's start-up has failed. Returns the reason for the refusal, unless the test is already over.
    pub fn on_candidate_failed(&mut self, cause: &str) -> Option<String> {
        let State::Starting = self.state else { return None };
        // The cause comes last, because a long note is truncated.
        let cause = format!("the old programs are gone, and the new one failed: {cause}");
        self.state = State::Failed(cause.clone());
        Some(cause)
    }

    /// The candidate can no longer report anything.
    pub fn on_candidate_gone(&mut self) {
        if let State::Starting = self.state {
            self.state = State::Skipped("it was stopped while starting");
        }
    }

    /// The outcome for `zhit reload`, with its cause.
    pub fn outcome(&self) -> (Outcome, String) {
        match &self.state {
            State::SeekingSlot(_) => (Outcome::Pending, "its old programs are still running".to_owned()),
            State::Assigned(_) | State::Starting => (Outcome::Pending, "its new program is starting".to_owned()),
            State::Passed | State::Skipped(_) => (Outcome::Done, String::new()),
            State::Failed(cause) => (Outcome::Refused, cause.clone()),
        }
    }

    /// Says that the test was skipped, if it was.
    pub(super) fn note(&self) -> Option<String> {
        match self.state {
            State::Skipped(why) => Some(format!("the program was not tested, because {why}")),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Availability::{Busy, Cleared, Clearing, Unused};
    use super::*;

    const START: Moment = Moment::from_micros(1_000_000);

    /// A test whose slots have reported this, after a tick at `now`.
    fn after(slots: &[Availability], now: Moment) -> StartTest {
        let mut test = StartTest::new(START);
        for (slot, availability) in (1..).zip(slots) {
            assert!(!test.on_slot(slot, *availability));
        }
        test.on_tick(now, slots.len());
        test
    }

    fn starting() -> StartTest {
        let mut test = StartTest::new(START);
        assert!(test.on_slot(1, Cleared));
        test
    }

    #[test]
    fn only_one_slot_starts_the_candidate() {
        let mut test = starting();
        assert!(!test.on_slot(2, Cleared) && !test.needs_slot());
        assert_eq!(test.outcome().0, Outcome::Pending);
    }

    #[test]
    fn an_unused_slot_is_chosen_only_if_no_better_one_will_be_free_soon() {
        let late = START + IDLE_SLOT_WAIT;
        for (other, now, is_chosen) in [
            (Unused, START, true),
            (Busy, START, false),
            (Busy, late, true),
            (Clearing, late, false),
        ] {
            assert_eq!(after(&[Unused, other], now).on_slot(1, Unused), is_chosen, "{other:?}");
        }
        let mut test = StartTest::new(START);
        test.on_slot(1, Unused);
        test.on_tick(late, 2);
        assert!(!test.on_slot(1, Unused), "the second slot has not reported");
    }

    #[test]
    fn the_search_starts_over_if_the_chosen_slot_gets_a_hit() {
        let mut test = after(&[Unused, Unused], START);
        assert!(!test.on_slot(2, Unused) && !test.on_slot(1, Busy));
        assert!(test.on_slot(2, Cleared));
    }

    #[test]
    fn a_skipped_test_is_done_and_says_why() {
        let (mut stopped, mut lacking) = (starting(), starting());
        stopped.on_candidate_gone();
        lacking.on_shortage();
        for (test, why) in [
            (after(&[Busy], START + IDLE_SLOT_WAIT), "no slot was idle"),
            (stopped, "it was stopped while starting"),
            (lacking, "the host lacks the resources to start it"),
        ] {
            assert_eq!(test.outcome().0, Outcome::Done);
            assert!(test.note().unwrap().ends_with(why));
        }
    }

    #[test]
    fn any_start_overrules_the_failure_of_the_candidate() {
        let mut test = starting();
        let cause = test.on_candidate_failed("exit 3").unwrap();
        test.on_candidate_gone();
        assert_eq!(test.outcome(), (Outcome::Refused, cause));
        assert_eq!([test.on_started(), test.on_started()], [true, false]);
        assert_eq!(test.on_candidate_failed("exit 3"), None);
        assert_eq!((test.outcome().0, test.note()), (Outcome::Done, None));
    }
}
