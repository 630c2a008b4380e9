//! Notices a handler that has reported progress before, but not within the patience (rule A2 c). Pure.

use std::time::Duration;

use zhit_core::protocol::Moment;
use zhit_core::protocol::message::{Progress, WorkState};

/// The last reported progress, and when it changed.
#[derive(Debug)]
pub(super) struct Stall {
    last_progress: Option<Progress>,
    changed_at: Moment,
    patience: Duration,
}

impl Stall {
    /// For a request that starts now.
    pub(super) const fn new(now: Moment, patience: Duration) -> Self {
        let (last_progress, changed_at) = (None, now);
        Self {
            last_progress,
            changed_at,
            patience,
        }
    }

    /// Returns the handler's state, which becomes `Stalled` if it reports no more progress. That does not count while
    /// the handler `is_waiting` for input or room.
    pub(super) fn update(
        &mut self,
        now: Moment,
        state: WorkState,
        progress: Option<&Progress>,
        is_waiting: bool,
    ) -> WorkState {
        if is_waiting || progress != self.last_progress.as_ref() {
            (self.last_progress, self.changed_at) = (progress.cloned(), now);
        }
        let stalled = progress.is_some() && now.since(self.changed_at) >= self.patience;
        match state {
            WorkState::Running if stalled => WorkState::Stalled,
            state => state,
        }
    }
}

#[cfg(test)]
mod tests;
