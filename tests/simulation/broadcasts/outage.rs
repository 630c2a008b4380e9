//! Measures the outages of a connection.

use std::time::Duration;

use zhit_core::protocol::Moment;

#[derive(Clone, Copy, Debug)]
pub(crate) struct OutageSpans {
    /// An outage ends once the connection has worked for this long.
    pub(crate) repaired_after: Duration,
    /// An outage counts as long once it has lasted this long.
    pub(crate) long_after: Duration,
}

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Outage {
    /// When the outage began. `None` while the connection works.
    began: Option<Moment>,
    /// When the connection was last seen failing.
    failed_at: Moment,
    /// The last moment at which an outage counted as long.
    long_at: Option<Moment>,
}

impl Outage {
    /// Records whether the connection works now.
    pub(crate) fn update(&mut self, now: Moment, is_working: bool, spans: OutageSpans) {
        if !is_working {
            self.began.get_or_insert(now);
            self.failed_at = now;
        } else if now.since(self.failed_at) > spans.repaired_after {
            self.began = None;
        }
        if self.began.is_some_and(|began| now.since(began) >= spans.long_after) {
            self.long_at = Some(now);
        }
    }

    /// Forgets the current outage, because the process that observes it was itself stopped and must start timing again
    /// (rule A3).
    pub(crate) const fn restart(&mut self) {
        self.began = None;
    }

    /// Whether there was a long outage within this time.
    pub(crate) fn was_long(&self, now: Moment, within: Duration) -> bool {
        self.long_at.is_some_and(|at| now.since(at) <= within)
    }
}
