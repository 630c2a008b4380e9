//! Whether a worker without a server can start its program (rule Q4).
//!
//! Most problems are visible in the program file, so slots check it before accepting a Hit, and the control thread
//! checks it every interval. Others, such as a missing dynamic loader, show up only when a start fails.

use std::time::Duration;

use super::Change;
use crate::protocol::Moment;

/// How long other workers are preferred after a start failed for a reason that is not visible in the file.
pub(super) const TRY_AGAIN_AFTER: Duration = Duration::from_secs(10);

#[derive(Clone, Debug)]
struct FailedStart {
    cause: String,
    retry_at: Moment,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Program {
    /// Why the file could not be started when it was last checked.
    file_problem: Option<String>,
    /// The last start, if it failed although the file looked fine.
    failed_start: Option<FailedStart>,
}

impl Program {
    pub(super) fn on_file_checked(&mut self, problem: Option<String>) -> Option<Change> {
        if problem == self.file_problem {
            return None;
        }
        self.file_problem.clone_from(&problem);
        self.failed_start = None;
        Some(problem.map_or(Change::FileUsable, Change::FileUnusable))
    }

    pub(super) fn on_start_failed(&mut self, now: Moment, cause: String) -> Change {
        let retry_at = now + TRY_AGAIN_AFTER;
        self.failed_start = Some(FailedStart { cause, retry_at });
        Change::Detail
    }

    pub(super) fn forget_failure(&mut self) -> Option<Change> {
        self.failed_start.take().map(|_| Change::Detail)
    }

    pub(super) fn can_start(&self, now: Moment) -> bool {
        self.file_problem.is_none() && self.failed_start.as_ref().is_none_or(|start| start.retry_at <= now)
    }

    pub(super) fn file_problem(&self) -> Option<&str> {
        self.file_problem.as_deref()
    }

    /// Why the last start failed. This is reported until a start succeeds, even once Hits arrive again.
    pub(super) fn start_failure(&self) -> Option<&str> {
        self.failed_start.as_ref().map(|start| start.cause.as_str())
    }
}
