//! Shares a reload's [`StartTest`] between the control thread and the slots.

use std::sync::{Arc, Mutex};

use zhit_core::health::{Availability, StartTest};
use zhit_core::protocol::Moment;

use super::generation::Generation;
use crate::layout::{Ends, Handler};
use crate::os::Waker;
use crate::sync;

/// A generation that gets no Hits until its program has passed the test.
#[derive(Clone)]
pub(super) struct Candidate {
    pub(super) generation: Arc<Generation>,
    pub(super) test: Arc<SharedStartTest>,
}

#[derive(Debug)]
pub(super) struct SharedStartTest {
    test: Mutex<StartTest>,
    /// Wakes the control thread, which acts on the verdict.
    waker: Waker,
}

impl SharedStartTest {
    /// Whether this handler is a reused program that shows when its start-up has succeeded.
    pub(super) fn applies_to(handler: &Handler) -> bool {
        let Handler::Coprocess { framing, lifecycle, .. } = handler else {
            return false;
        };
        let has_mark = matches!(framing, Ends::Marked(marks) if marks.has_mark());
        lifecycle.reuse.is_some() && (has_mark || lifecycle.init.is_some())
    }

    pub(super) fn new(now: Moment, waker: Waker) -> Arc<Self> {
        let test = Mutex::new(StartTest::new(now));
        Arc::new(Self { test, waker })
    }

    /// Changes the test, and wakes the control thread if that had an effect.
    pub(super) fn update<T>(&self, change: impl FnOnce(&mut StartTest) -> T) -> T {
        let mut test = sync::lock(&self.test);
        let before = test.clone();
        let result = change(&mut test);
        if *test != before {
            self.waker.wake();
        }
        result
    }

    /// Records a slot's availability. Returns the candidate's reporter if this slot must run the test.
    pub(super) fn on_slot(self: &Arc<Self>, slot: u32, availability: Availability) -> Option<StartReporter> {
        let is_chosen = self.update(|test| test.on_slot(slot, availability));
        is_chosen.then(|| StartReporter(Arc::clone(self)))
    }
}

/// Reports how the candidate's start-up ended. If it is dropped first, the test counts as skipped.
#[derive(Debug)]
pub(super) struct StartReporter(Arc<SharedStartTest>);

impl StartReporter {
    pub(super) fn pass(self) {
        self.0.update(StartTest::on_started);
    }

    pub(super) fn fail(self, cause: &str) {
        self.0.update(|test| test.on_failed(cause));
    }
}

impl Drop for StartReporter {
    fn drop(&mut self) {
        self.0.update(StartTest::on_candidate_gone);
    }
}
