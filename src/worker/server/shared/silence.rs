//! Measures how long a server has been silent. One slow call proves nothing, so the clock starts only when a second Hit
//! sends a request. A Hit is left out while the server waits for its caller.

use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use zhit_core::protocol::Moment;

use crate::sync;

/// The maximum number of unanswered Hits to remember. Two are enough evidence; the others stand in for Hits whose
/// callers turn out to be slow.
const UNANSWERED_MAX: usize = 64;

/// How long a server process has been silent despite pending requests. All its Hits share this.
#[derive(Clone, Debug, Default)]
pub(crate) struct Silence(Arc<Mutex<Unanswered>>);

/// The requests since the last output of a server.
#[derive(Debug, Default)]
struct Unanswered {
    /// Number of Hits so far.
    handles: u64,
    /// The Hits that are waiting for the server or have given up on it, and when each began to wait. The oldest comes
    /// first.
    hits: Vec<(u64, Moment)>,
    last_request_at: Moment,
}

impl Silence {
    /// Creates the handle for a new Hit.
    pub(crate) fn handle(&self) -> SilenceHandle {
        let mut state = self.lock();
        state.handles += 1;
        SilenceHandle {
            silence: self.clone(),
            number: state.handles,
        }
    }

    fn lock(&self) -> MutexGuard<'_, Unanswered> {
        sync::lock(&self.0)
    }
}

/// A Hit's handle on its server's [`Silence`].
#[derive(Debug, Default)]
pub(crate) struct SilenceHandle {
    silence: Silence,
    number: u64,
}

impl SilenceHandle {
    /// Records a request to the server. If the previous request is older than `grace`, its client has given up, so that
    /// request is no evidence of a hang.
    pub(crate) fn on_request(&self, now: Moment, grace: Duration) {
        let mut state = self.silence.lock();
        let is_after_pause = now.since(std::mem::replace(&mut state.last_request_at, now)) > grace;
        if is_after_pause {
            state.hits.truncate(1);
        }
        let is_known = state.hits.iter().any(|(number, _)| *number == self.number);
        if !is_known && state.hits.len() < UNANSWERED_MAX {
            state.hits.push((self.number, now));
        }
    }

    /// The server is waiting for this Hit's caller, so the request is no evidence of a hang until it is recorded again.
    pub(crate) fn withdraw(&self) {
        self.silence.lock().hits.retain(|(number, _)| *number != self.number);
    }

    /// The server sent output at this time. If a request was sent after that, the server may still count as silent.
    pub(crate) fn on_output(&self, at: Moment) {
        let mut state = self.silence.lock();
        if state.hits.first().is_some_and(|(_, asked_at)| *asked_at <= at) {
            state.hits.clear();
        }
    }

    /// Whether the server has sent nothing for `span`, although several Hits had requests and no debugger held it.
    pub(crate) fn is_for(&self, now: Moment, span: Duration, held_at: Option<Moment>) -> bool {
        let since = self.silence.lock().hits.get(1).map(|(_, asked_at)| *asked_at);
        since.is_some_and(|since| now.since(since.max(held_at.unwrap_or_default())) >= span)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GRACE: Duration = Duration::from_secs(10);
    const START: Moment = Moment::from_micros(1);

    fn two_hits() -> [SilenceHandle; 2] {
        let silence = Silence::default();
        [silence.handle(), silence.handle()]
    }

    #[test]
    fn one_slow_call_proves_no_hang() {
        let [slow, other] = two_hits();
        slow.on_request(START, GRACE);
        slow.on_request(START + GRACE, GRACE);
        assert!(!slow.is_for(START + GRACE * 2, GRACE, None));
        other.on_request(START + GRACE * 2, GRACE);
        assert!(!slow.is_for(START + GRACE * 2, GRACE, None));
        assert!(slow.is_for(START + GRACE * 3, GRACE, None));
    }

    #[test]
    fn a_slow_caller_neither_proves_nor_hides_a_hang() {
        let silence = Silence::default();
        let hits = [silence.handle(), silence.handle(), silence.handle()];
        for hit in &hits {
            hit.on_request(START, GRACE);
        }
        hits[0].withdraw();
        assert!(hits[2].is_for(START + GRACE, GRACE, None));
        hits[1].withdraw();
        assert!(!hits[2].is_for(START + GRACE, GRACE, None));
        // The server's time counts from the end of the upload.
        hits[1].on_request(START + GRACE, GRACE);
        assert!(!hits[2].is_for(START + GRACE, GRACE, None));
        assert!(hits[2].is_for(START + GRACE * 2, GRACE, None));
    }

    /// A client that disconnects, or a crash, leaves a request without an answer.
    #[test]
    fn an_old_request_without_an_answer_proves_no_hang() {
        let [first, second] = two_hits();
        first.on_request(START, GRACE);
        second.on_request(START, GRACE);
        let after_pause = START + GRACE * 6;
        second.on_request(after_pause, GRACE);
        assert!(!second.is_for(after_pause + GRACE / 2, GRACE, None));
        // Callers keep coming, and none is answered.
        first.on_request(after_pause + GRACE / 2, GRACE);
        assert!(second.is_for(after_pause + GRACE, GRACE, None));
        second.on_output(after_pause + GRACE);
        second.on_request(after_pause + GRACE, GRACE);
        assert!(!second.is_for(after_pause + GRACE * 2, GRACE, None));
    }

    #[test]
    fn the_silence_of_a_server_begins_anew_after_a_debugger() {
        let [first, second] = two_hits();
        first.on_request(START, GRACE);
        second.on_request(START, GRACE);
        let held_at = START + GRACE * 12;
        assert!(!first.is_for(held_at + GRACE / 2, GRACE, Some(held_at)));
        assert!(first.is_for(held_at + GRACE, GRACE, Some(held_at)));
    }
}
