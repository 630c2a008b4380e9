//! Tests whether a reused program still starts after a reload, which means that it answers its start-up mark and
//! `--init`.
//!
//! One slot gives up its own programs, so that they cannot be holding a lock or a licence, and then starts the
//! *candidate*. The other slots keep serving with the old handler, which stays in use if the candidate fails.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::protocol::Moment;
use crate::protocol::message::Outcome;

/// How long to wait for an idle slot. Short Hits end within this time, and long ones must not hold up a rollout.
const IDLE_SLOT_WAIT: Duration = Duration::from_millis(500);

/// Whether a slot can start the candidate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Availability {
    /// It is serving a Hit.
    Busy,
    /// It is idle, and has a program to give up.
    Occupied,
    /// It is idle, and has no program. Other slots are preferred, because there the candidate replaces a program
    /// instead of adding one.
    Empty,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum State {
    /// Contains the latest report of each slot, by its number.
    SeekingSlot(BTreeMap<u32, Availability>),
    /// This empty slot may take the test.
    Assigned(u32),
    /// The chosen slot is waiting for its old programs to exit.
    Clearing,
    Starting,
    Passed,
    Failed(String),
    Skipped(&'static str),
}

/// One reload's test.
#[derive(Clone, Debug, PartialEq, Eq)]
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

    /// Records a slot's availability. Returns whether this slot must run the test.
    pub fn on_slot(&mut self, slot: u32, availability: Availability) -> bool {
        let is_chosen = match &mut self.state {
            State::SeekingSlot(slots) => {
                slots.insert(slot, availability);
                availability == Availability::Occupied
            }
            State::Assigned(assigned) if *assigned == slot => {
                self.state = State::SeekingSlot(BTreeMap::new());
                availability != Availability::Busy
            }
            _ => false,
        };
        if is_chosen {
            self.state = State::Clearing;
        }
        is_chosen
    }

    /// Falls back to an empty slot, or skips the test, once all `running_slots` have reported and no busy one is worth
    /// waiting for.
    pub fn on_tick(&mut self, now: Moment, running_slots: usize) {
        let State::SeekingSlot(slots) = &self.state else { return };
        let first = |wanted| slots.iter().find(|(_, availability)| **availability == wanted);
        let is_worth_waiting = first(Availability::Busy).is_some() && now < self.seek_until;
        if slots.len() < running_slots || is_worth_waiting {
            return;
        }
        self.state = match first(Availability::Empty) {
            Some((slot, _)) => State::Assigned(*slot),
            None => State::Skipped("no slot was idle"),
        };
    }

    /// The chosen slot has no old program left, and starts the candidate.
    pub fn on_cleared(&mut self) {
        self.state = State::Starting;
    }

    /// Skips the test, because a start that lacks resources says nothing about the program.
    pub fn on_shortage(&mut self) {
        self.state = State::Skipped("the host lacks the resources to start it");
    }

    /// The candidate has finished its start-up.
    pub fn on_started(&mut self) {
        self.state = State::Passed;
    }

    /// The candidate's start-up has failed.
    pub fn on_failed(&mut self, cause: &str) {
        // The cause comes last, because a long note is truncated.
        self.state = State::Failed(format!(
            "the old handler stays in use, because the new one failed: {cause}"
        ));
    }

    /// The candidate can no longer report anything.
    pub fn on_candidate_gone(&mut self) {
        if let State::Clearing | State::Starting = self.state {
            self.state = State::Skipped("it was stopped while starting");
        }
    }

    /// The outcome for `zhit reload`, with its cause.
    pub fn outcome(&self) -> (Outcome, String) {
        match &self.state {
            State::SeekingSlot(_) | State::Assigned(_) => {
                (Outcome::Pending, "it is waiting for an idle slot".to_owned())
            }
            State::Clearing => (Outcome::Pending, "its old program is still running".to_owned()),
            State::Starting => (Outcome::Pending, "its new program is starting".to_owned()),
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
    use super::Availability::{Busy, Empty, Occupied};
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
        assert!(test.on_slot(1, Occupied));
        test.on_cleared();
        test
    }

    #[test]
    fn only_one_slot_starts_the_candidate() {
        let mut test = starting();
        assert!(!test.on_slot(2, Occupied));
        assert_eq!(test.outcome().0, Outcome::Pending);
    }

    #[test]
    fn an_empty_slot_is_chosen_only_if_no_better_one_will_be_free_soon() {
        let late = START + IDLE_SLOT_WAIT;
        for (other, now, is_chosen) in [(Empty, START, true), (Busy, START, false), (Busy, late, true)] {
            assert_eq!(after(&[Empty, other], now).on_slot(1, Empty), is_chosen, "{other:?}");
        }
        let mut test = StartTest::new(START);
        test.on_slot(1, Empty);
        test.on_tick(late, 2);
        assert!(!test.on_slot(1, Empty), "the second slot has not reported");
    }

    #[test]
    fn the_search_starts_over_if_the_chosen_slot_gets_a_hit() {
        let mut test = after(&[Empty, Empty], START);
        assert!(!test.on_slot(2, Empty) && !test.on_slot(1, Busy));
        assert!(test.on_slot(2, Occupied));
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
    fn a_verdict_outlasts_the_candidate() {
        let (mut passed, mut failed) = (starting(), starting());
        passed.on_started();
        failed.on_failed("exit 3");
        for (mut test, outcome) in [(passed, Outcome::Done), (failed, Outcome::Refused)] {
            test.on_candidate_gone();
            assert_eq!((test.outcome().0, test.note()), (outcome, None));
        }
    }
}
