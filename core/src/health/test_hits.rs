//! The pause between the test Hits of a worker that steps back (rule Q6).

use std::time::Duration;

use crate::protocol::Moment;
use crate::protocol::mutation::{Bug, is_planted};

/// The shortest pause between two test Hits. Doubling a `grace` of zero would get nowhere.
const TEST_HIT_PAUSE_MIN: Duration = Duration::from_secs(1);

/// The longest pause between two test Hits, which bounds how long a repaired worker stays unused.
pub const TEST_HIT_PAUSE_MAX: Duration = Duration::from_secs(300);

#[derive(Clone, Copy, Debug)]
struct Pause {
    length: Duration,
    set_at: Moment,
}

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct TestHits {
    first_pause: Duration,
    /// `None` unless the worker steps back.
    pause: Option<Pause>,
}

impl TestHits {
    pub(super) fn new(grace: Duration) -> Self {
        Self {
            first_pause: grace.clamp(TEST_HIT_PAUSE_MIN, TEST_HIT_PAUSE_MAX),
            pause: None,
        }
    }

    /// Begins or ends the test Hits.
    pub(super) fn follow(&mut self, now: Moment, steps_back: bool) {
        let first = Pause {
            length: self.first_pause,
            set_at: now,
        };
        self.pause = steps_back.then_some(self.pause.unwrap_or(first));
    }

    /// Doubles the pause after a failed test Hit. The worker also gets Hits for which no healthy slot is free, and a
    /// burst of those must not count as many test Hits. Half a pause suffices as the distance, because a test Hit may
    /// fail faster than the Hit before it.
    pub(super) fn on_failure(&mut self, now: Moment) {
        if let Some(pause) = &mut self.pause
            && now.since(pause.set_at) >= pause.length / 2
            && !is_planted(Bug::SteadyTestHits)
        {
            pause.length = (pause.length * 2).min(TEST_HIT_PAUSE_MAX);
            pause.set_at = now;
        }
    }

    pub(super) fn pause(&self) -> Option<Duration> {
        self.pause.map(|pause| pause.length)
    }
}
