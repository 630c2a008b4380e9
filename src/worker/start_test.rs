//! Shares a reload's [`StartTest`] between the control thread and the slots, and logs its result.

use std::sync::{Arc, Mutex, MutexGuard};

use tracing::{error, info};
use zhit_core::health::{Availability, StartTest};
use zhit_core::protocol::Moment;

use crate::layout::{Ends, Handler};
use crate::sync;

#[derive(Debug)]
pub(super) struct SharedStartTest(Mutex<StartTest>);

impl SharedStartTest {
    /// Whether this handler is a reused program that shows when its start-up has succeeded.
    pub(super) fn applies_to(handler: &Handler) -> bool {
        let Handler::Coprocess { framing, lifecycle, .. } = handler else {
            return false;
        };
        let has_mark = matches!(framing, Ends::Marked(marks) if marks.has_mark());
        lifecycle.reuse.is_some() && (has_mark || lifecycle.init.is_some())
    }

    pub(super) fn new(now: Moment) -> Arc<Self> {
        Arc::new(Self(Mutex::new(StartTest::new(now))))
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, StartTest> {
        sync::lock(&self.0)
    }

    /// Records a slot's availability. Returns the candidate's reporter if this slot must start it now.
    pub(super) fn on_slot(self: &Arc<Self>, slot: u32, availability: Availability) -> Option<StartReporter> {
        let is_chosen = self.lock().on_slot(slot, availability);
        is_chosen.then(|| StartReporter {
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
}

/// Reports how one program's start-up ended. If the candidate's reporter is dropped first, the test counts as skipped.
#[derive(Debug)]
pub(super) struct StartReporter {
    test: Arc<SharedStartTest>,
    is_candidate: bool,
}

impl StartReporter {
    pub(super) const fn is_candidate(&self) -> bool {
        self.is_candidate
    }

    pub(super) fn pass(self) {
        if self.test.lock().on_started() {
            info!("the reloaded program has started");
        }
    }

    pub(super) fn fail(self, cause: &str) {
        if self.is_candidate
            && let Some(refusal) = self.test.lock().on_candidate_failed(cause)
        {
            error!("{refusal}");
        }
    }
}

impl Drop for StartReporter {
    fn drop(&mut self) {
        if self.is_candidate {
            self.test.lock().on_candidate_gone();
        }
    }
}
