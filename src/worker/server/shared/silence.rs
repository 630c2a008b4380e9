//! Measures how long a server has been silent. One slow call proves nothing, so the clock starts only when a second Hit sends a request.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use zhit_core::protocol::Moment;

/// How long a server process has been silent despite pending requests. All its Hits share this.
#[derive(Clone, Debug, Default)]
pub(crate) struct Silence(Arc<Mutex<Unanswered>>);

/// The requests since the last output of a server.
#[derive(Debug, Default)]
struct Unanswered {
    /// Number of Hits so far.
    askers: u64,
    /// The Hit that sent the first request, and when.
    first: Option<(u64, Moment)>,
    /// When a different Hit sent a request.
    since: Option<Moment>,
    last_request_at: Moment,
}

impl Silence {
    /// Creates the handle for a new Hit.
    pub(crate) fn asker(&self) -> Asker {
        let mut state = self.lock();
        state.askers += 1;
        Asker {
            silence: self.clone(),
            number: state.askers,
        }
    }

    fn lock(&self) -> MutexGuard<'_, Unanswered> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A Hit's handle on its server's [`Silence`].
#[derive(Debug, Default)]
pub(crate) struct Asker {
    silence: Silence,
    number: u64,
}

impl Asker {
    /// Records a request to the server. If the previous request is older than `grace`, its client has given up, so that request is no
    /// evidence of a hang.
    pub(crate) fn on_request(&self, now: Moment, grace: Duration) {
        let mut state = self.silence.lock();
        let is_after_pause = now.since(std::mem::replace(&mut state.last_request_at, now)) > grace;
        let (first, _) = *state.first.get_or_insert((self.number, now));
        if is_after_pause {
            state.since = None;
        }
        if first != self.number {
            state.since.get_or_insert(now);
        }
    }

    /// The server sent output at this time. If a request was sent after that, the server may still count as silent.
    pub(crate) fn on_output(&self, at: Moment) {
        let mut state = self.silence.lock();
        state.first.take_if(|(_, asked_at)| *asked_at <= at);
        if state.first.is_none() {
            state.since = None;
        }
    }

    /// Whether the server has sent nothing for `span`, although several Hits had requests and no debugger held it.
    pub(crate) fn is_for(&self, now: Moment, span: Duration, held_at: Option<Moment>) -> bool {
        let since = self.silence.lock().since;
        since.is_some_and(|since| now.since(since.max(held_at.unwrap_or_default())) >= span)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GRACE: Duration = Duration::from_secs(10);
    const START: Moment = Moment::from_micros(1);

    fn two_hits() -> [Asker; 2] {
        let silence = Silence::default();
        [silence.asker(), silence.asker()]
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
