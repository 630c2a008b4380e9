//! The requests that have failed since a worker's last success. Pure.

use std::fmt;
use std::time::Duration;

use zhit_core::protocol::Status;
use zhit_core::protocol::message::PongWorker;
use zhit_core::text::human::span;

/// Failed requests in a row.
pub(crate) struct FailureStreak {
    pub(crate) count: u64,
    pub(crate) first_ago: Duration,
    pub(crate) last_ago: Duration,
    /// Such as `exit 1`, `deadline` or `no reply`.
    pub(crate) last_status: String,
}

impl FailureStreak {
    pub(crate) fn of(worker: &PongWorker) -> Option<Self> {
        let failures = worker.work.as_ref()?.failures?;
        let until_now = |ms: u64| Duration::from_millis(ms.saturating_add(worker.silent_ms.into()));
        let status = failures.last_status.map(Status::from_wire);
        Some(Self {
            count: failures.count,
            first_ago: until_now(failures.first_ago_ms),
            last_ago: until_now(failures.last_ago_ms),
            last_status: status.map_or_else(|| "no reply".to_owned(), |status| status.to_string()),
        })
    }
}

impl fmt::Display for FailureStreak {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "its last {} requests failed, the first {} ago and the latest {} ago ({})",
            self.count,
            span(self.first_ago),
            span(self.last_ago),
            self.last_status
        )
    }
}
