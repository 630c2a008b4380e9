//! Detects a handler that used to report progress but has reported none within the patience period (rule A2 c). Pure.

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
    /// Starts tracking a request that begins now.
    pub(super) const fn new(now: Moment, patience: Duration) -> Self {
        Self {
            last_progress: None,
            changed_at: now,
            patience,
        }
    }

    /// Returns the handler's state, which becomes `Stalled` if it stops reporting progress. Time during which the
    /// handler `is_waiting` for input or room does not count.
    pub(super) fn update(
        &mut self,
        now: Moment,
        state: WorkState,
        progress: Option<&Progress>,
        is_waiting: bool,
    ) -> WorkState {
        if is_waiting || progress != self.last_progress.as_ref() {
            self.last_progress = progress.cloned();
            self.changed_at = now;
        }
        let stalled = progress.is_some() && now.since(self.changed_at) >= self.patience;
        match state {
            WorkState::Running if stalled => WorkState::Stalled,
            state => state,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_handler_without_new_progress_is_stalled() {
        let at = |seconds: u64| Moment::from_micros(seconds * 1_000_000);
        let progress = |done| Progress {
            done,
            total: 10,
            note: String::new(),
        };
        let mut stall = Stall::new(at(100), Duration::from_secs(5));
        let mut update = |now, progress: Option<&Progress>, is_waiting| {
            stall.update(at(now), WorkState::Running, progress, is_waiting)
        };
        // A handler that never reports progress may compute as long as it needs.
        assert_eq!(update(200, None, false), WorkState::Running);
        assert_eq!(update(201, Some(&progress(1)), false), WorkState::Running);
        assert_eq!(update(205, Some(&progress(1)), false), WorkState::Running);
        assert_eq!(update(206, Some(&progress(1)), false), WorkState::Stalled);
        assert_eq!(update(207, Some(&progress(2)), false), WorkState::Running);
        assert_eq!(update(213, Some(&progress(2)), true), WorkState::Running);
        assert_eq!(update(217, Some(&progress(2)), false), WorkState::Running);
        assert_eq!(update(218, Some(&progress(2)), false), WorkState::Stalled);
        let state = stall.update(at(230), WorkState::Stopped, Some(&progress(2)), false);
        assert_eq!(state, WorkState::Stopped);
    }
}
