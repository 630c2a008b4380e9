//! Measures how long a server has not answered.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use zhit_core::protocol::Moment;

/// How long a server process has been silent although it had requests. All its Hits share this.
#[derive(Debug, Default)]
pub(super) struct Silence {
    /// When it got the first request after its last output, in microseconds; 0: it has got none.
    since: AtomicU64,
    /// When it got its last request.
    last_request: AtomicU64,
}

impl Silence {
    /// The server gets a request. If the one before is older than `grace`, its client has given up, and its age proves nothing.
    pub(super) fn on_request(&self, now: Moment, grace: Duration) {
        let last = Moment::from_micros(self.last_request.swap(now.as_micros(), Ordering::Relaxed));
        if now.since(last) > grace || self.since.load(Ordering::Relaxed) == 0 {
            self.since.store(now.as_micros(), Ordering::Relaxed);
        }
    }

    /// The server has sent something at this time.
    pub(super) fn on_output(&self, at: Moment) {
        let (since, order) = (&self.since, Ordering::Relaxed);
        // This fails if the server has been silent since a later request.
        let _ = since.fetch_update(order, order, |since| (since <= at.as_micros()).then_some(0));
    }

    /// Whether the server has sent nothing to any Hit for this long, although it had requests, and no debugger held it.
    pub(super) fn is_for(&self, now: Moment, span: Duration, held_at: Option<Moment>) -> bool {
        let since = self.since.load(Ordering::Relaxed);
        let begins_at = Moment::from_micros(since).max(held_at.unwrap_or_default());
        since > 0 && now.since(begins_at) >= span
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A client that disconnects, or a crash, leaves a request without an answer.
    #[test]
    fn an_old_request_without_an_answer_proves_no_hang() {
        const GRACE: Duration = Duration::from_secs(10);
        let (silence, start) = (Silence::default(), Moment::from_micros(1));
        silence.on_request(start, GRACE);
        let after_pause = start + GRACE * 6;
        silence.on_request(after_pause, GRACE);
        assert!(!silence.is_for(after_pause + GRACE / 2, GRACE, None));
        // Pages go on, and none is answered.
        silence.on_request(after_pause + GRACE / 2, GRACE);
        assert!(silence.is_for(after_pause + GRACE, GRACE, None));
        silence.on_output(after_pause + GRACE);
        silence.on_request(after_pause + GRACE, GRACE);
        assert!(!silence.is_for(after_pause + GRACE, GRACE, None));
    }

    #[test]
    fn the_silence_of_a_server_begins_anew_after_a_debugger() {
        const GRACE: Duration = Duration::from_secs(10);
        let (silence, start) = (Silence::default(), Moment::from_micros(1));
        silence.on_request(start, GRACE);
        let held_at = start + GRACE * 12;
        assert!(!silence.is_for(held_at + GRACE / 2, GRACE, Some(held_at)));
        assert!(silence.is_for(held_at + GRACE, GRACE, Some(held_at)));
    }
}
