//! Tests whether a reused program still starts after a reload, which means that it answers its start-up mark and `--init`.
//!
//! Any new program can pass the test, including one that was started for a Hit. Only the *candidate* can fail it. An idle slot starts the
//! candidate after its old programs have exited, so they cannot be holding a lock or a licence that the candidate needs.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tracing::{error, info};
use zhit_core::protocol::Moment;
use zhit_core::protocol::message::Outcome;

use crate::layout::{Ends, Handler};

/// How long to wait for an idle slot. Short Hits end within this time, and long ones must not hold up a rollout.
const IDLE_SLOT_WAIT: Duration = Duration::from_millis(500);

/// Whether a slot can start the candidate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Availability {
    /// It is serving a Hit or running `--reset`.
    Busy,
    /// It is idle, but an old program has yet to exit.
    Clearing,
    /// It is idle, and its old programs have exited.
    Cleared,
    /// It has never run a program. Other slots are preferred, because there the candidate replaces a program instead of adding one.
    Unused,
}

#[derive(Debug)]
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

/// One reload's test, shared by the control thread and the slots.
#[derive(Debug)]
pub(super) struct StartTest {
    state: Mutex<State>,
    seek_until: Moment,
}

impl StartTest {
    /// Whether this handler is a reused program that shows when its start-up has succeeded.
    pub(super) fn applies_to(handler: &Handler) -> bool {
        let Handler::Coprocess { framing, lifecycle, .. } = handler else {
            return false;
        };
        let has_mark = matches!(framing, Ends::Marked(marks) if marks.has_mark());
        lifecycle.reuse.is_some() && (has_mark || lifecycle.init.is_some())
    }

    pub(super) fn new(now: Moment) -> Arc<Self> {
        Arc::new(Self {
            state: Mutex::new(State::SeekingSlot(BTreeMap::new())),
            seek_until: now + IDLE_SLOT_WAIT,
        })
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn needs_slot(&self) -> bool {
        matches!(*self.lock(), State::SeekingSlot(_) | State::Assigned(_))
    }

    /// Records a slot's availability. Returns the candidate's reporter if this slot must start it now.
    pub(super) fn on_slot(self: &Arc<Self>, slot: u32, availability: Availability) -> Option<StartReporter> {
        let mut state = self.lock();
        match &mut *state {
            State::SeekingSlot(_) if availability == Availability::Cleared => {}
            State::SeekingSlot(slots) => {
                slots.insert(slot, availability);
                return None;
            }
            State::Assigned(assigned) if *assigned == slot => {
                if availability != Availability::Unused {
                    *state = State::SeekingSlot(BTreeMap::new());
                    return None;
                }
            }
            _ => return None,
        }
        *state = State::Starting;
        Some(StartReporter {
            test: Arc::clone(self),
            is_candidate: true,
        })
    }

    /// The reporter for a program other than the candidate.
    pub(super) fn reporter(self: &Arc<Self>) -> StartReporter {
        StartReporter {
            test: Arc::clone(self),
            is_candidate: false,
        }
    }

    /// Falls back to an unused slot, or skips the test, once all `running_slots` have reported and none is about to start the candidate.
    pub(super) fn turn(&self, now: Moment, running_slots: usize) {
        let mut state = self.lock();
        let State::SeekingSlot(slots) = &*state else { return };
        let first = |wanted| slots.iter().find(|(_, availability)| **availability == wanted);
        let is_worth_waiting = first(Availability::Busy).is_some() && now < self.seek_until;
        if slots.len() < running_slots || first(Availability::Clearing).is_some() || is_worth_waiting {
            return;
        }
        *state = match first(Availability::Unused) {
            Some((slot, _)) => State::Assigned(*slot),
            None => State::Skipped("no slot was idle"),
        };
    }

    pub(super) fn skip_for_shortage(&self) {
        *self.lock() = State::Skipped("the host lacks the resources to start it");
    }

    /// The outcome for `zhit reload`, with its cause.
    pub(super) fn outcome(&self) -> (Outcome, String) {
        match &*self.lock() {
            State::SeekingSlot(_) => (Outcome::Pending, "its old programs are still running".to_owned()),
            State::Assigned(_) | State::Starting => (Outcome::Pending, "its new program is starting".to_owned()),
            State::Passed | State::Skipped(_) => (Outcome::Done, String::new()),
            State::Failed(cause) => (Outcome::Refused, cause.clone()),
        }
    }

    /// Says that the test was skipped, if it was.
    pub(super) fn note(&self) -> Option<String> {
        match *self.lock() {
            State::Skipped(why) => Some(format!("the program was not tested, because {why}")),
            _ => None,
        }
    }
}

/// Reports how one program's start-up ended. If the candidate's reporter is dropped first, the test counts as skipped.
#[derive(Debug)]
pub(super) struct StartReporter {
    test: Arc<StartTest>,
    is_candidate: bool,
}

impl StartReporter {
    pub(super) const fn is_candidate(&self) -> bool {
        self.is_candidate
    }

    pub(super) fn pass(self) {
        let before = std::mem::replace(&mut *self.test.lock(), State::Passed);
        if !matches!(before, State::Passed) {
            info!("the reloaded program has started");
        }
    }

    pub(super) fn fail(self, cause: &str) {
        let mut state = self.test.lock();
        if self.is_candidate && matches!(*state, State::Starting) {
            // The cause comes last, because a long note is truncated.
            let cause = format!("the old programs are gone, and the new one failed: {cause}");
            error!("{cause}");
            *state = State::Failed(cause);
        }
    }
}

impl Drop for StartReporter {
    fn drop(&mut self) {
        let mut state = self.test.lock();
        if self.is_candidate && matches!(*state, State::Starting) {
            *state = State::Skipped("it was stopped while starting");
        }
    }
}
