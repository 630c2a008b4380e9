//! Decides when a worker starts a broker for its host (rules L3 to L5). Pure.

use std::time::Duration;

use crate::protocol::Moment;
use crate::protocol::limits::{BROKER_CHECK_PAUSE, START_FAILED_PAUSE_MAX, START_PAUSE, START_PAUSE_MAX, START_WITHIN};

/// State of the host's broker, from the lock file and the broker's state file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BrokerPhase {
    /// No process holds the broker role.
    Absent,
    /// A process holds the role, but is not serving yet.
    Starting,
    /// The broker is serving.
    Serving,
}

/// An action for the worker's loop.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// Try to lock a starter's byte, because there has been no broker for this many seconds. If the lock succeeds and
    /// there is still no broker, ask [`Starter::pause`] whether to wait. If no wait is needed, start a broker and call
    /// [`Starter::on_started`].
    Start(u64),
    /// Kill the broker that this worker started, because it did not take its role in time.
    Kill,
    /// Release the starter's byte.
    Release,
}

/// The current activity of this worker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Activity {
    /// It only watches.
    Watching,
    /// The worker has started a broker, which must assume its role by `overdue_at`.
    Starting { overdue_at: Moment },
    /// The last brokers exited soon after starting. The worker holds the starter's byte until this moment, so that no
    /// other worker starts a broker.
    Pausing { until: Moment },
}

/// Decides when one worker starts a broker.
#[derive(Debug)]
pub struct Starter {
    interval: Duration,
    activity: Activity,
    /// When this worker first found the broker missing.
    absent_since: Option<Moment>,
    /// When to check for a broker next.
    check_at: Moment,
    /// The delay between the next check and the one after it.
    check_pause: Duration,
    /// When this worker first saw the current broker.
    broker_since: Option<Moment>,
    /// The earliest time to start the next broker.
    start_at: Moment,
    /// The pause after the current broker exits. It grows for as long as brokers keep exiting early.
    pause: Duration,
}

impl Starter {
    /// Creates the starter for a worker that has just joined its host.
    pub const fn new(now: Moment, interval: Duration) -> Self {
        Self {
            interval,
            activity: Activity::Watching,
            absent_since: None,
            check_at: now,
            check_pause: BROKER_CHECK_PAUSE,
            broker_since: None,
            start_at: now,
            pause: Duration::ZERO,
        }
    }

    /// Schedules a check for a broker at this time, because a process has exited or may have exited by then.
    pub fn check_at(&mut self, at: Moment) {
        self.check_at = at;
        self.check_pause = BROKER_CHECK_PAUSE;
    }

    /// Handles the result of a check for a broker.
    pub fn on_check(&mut self, now: Moment, broker: BrokerPhase) -> Option<Action> {
        self.postpone_check(now);
        if broker != BrokerPhase::Absent {
            if broker == BrokerPhase::Serving {
                // This worker is woken anyway if the broker exits. The periodic check only catches a broker that lost
                // its role but is still running.
                self.check_at(now + self.interval);
            }
            self.absent_since = None;
            self.broker_since.get_or_insert(now);
            let before = std::mem::replace(&mut self.activity, Activity::Watching);
            return (before != Activity::Watching).then_some(Action::Release);
        }
        let since = *self.absent_since.get_or_insert(now);
        match self.activity {
            Activity::Watching => Some(Action::Start(now.since(since).as_secs())),
            Activity::Starting { overdue_at } if now < overdue_at => None,
            Activity::Starting { .. } => {
                self.on_start_failed(now);
                Some(Action::Kill)
            }
            Activity::Pausing { until } if now < until => {
                self.check_at(until);
                None
            }
            Activity::Pausing { .. } => {
                self.activity = Activity::Watching;
                self.check_at(now);
                Some(Action::Release)
            }
        }
    }

    /// Handles the broker's exit.
    pub fn on_broker_end(&mut self, now: Moment) {
        let Some(since) = self.broker_since.take() else { return };
        if now.since(since) >= START_PAUSE_MAX {
            self.pause = Duration::ZERO;
        }
        self.start_at = now + self.next_pause(START_PAUSE_MAX);
    }

    /// Call this after acquiring a starter's byte when there is no broker. Returns how long to hold the byte before
    /// starting a broker, or `None` to start one now.
    pub fn pause(&mut self, now: Moment) -> Option<Duration> {
        let until = self.start_at;
        if until <= now {
            return None;
        }
        self.activity = Activity::Pausing { until };
        self.check_at(until);
        Some(until.since(now))
    }

    /// Records an attempt to start a broker.
    pub fn on_started(&mut self, now: Moment, has_process: bool) {
        let overdue_at = now + START_WITHIN;
        self.activity = Activity::Starting { overdue_at };
        if !has_process {
            self.on_start_failed(now);
        }
    }

    /// Handles a broker that this worker could not spawn, or that did not take its role. The worker waits before trying
    /// again.
    pub fn on_start_failed(&mut self, now: Moment) {
        if let Activity::Starting { .. } = self.activity {
            self.start_at = now + self.next_pause(START_FAILED_PAUSE_MAX).max(START_PAUSE);
            self.activity = Activity::Pausing { until: self.start_at };
            self.check_at(now);
        }
    }

    /// Returns the pause before the next start, at most `max`, and doubles the following one. The first pause is zero,
    /// so a single death causes no delay.
    fn next_pause(&mut self, max: Duration) -> Duration {
        let pause = self.pause.min(max);
        self.pause = (pause * 2).clamp(START_PAUSE, max);
        pause
    }

    /// When to check for a broker and call [`on_check`](Self::on_check), at the latest.
    pub const fn next_deadline(&self) -> Moment {
        self.check_at
    }

    /// Schedules the next check. While there is no broker, checks are frequent at first, because a new one usually
    /// appears within milliseconds.
    fn postpone_check(&mut self, now: Moment) {
        self.check_at = now + self.check_pause;
        self.check_pause = (self.check_pause * 2).min(self.interval / 4).max(BROKER_CHECK_PAUSE);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const INTERVAL: Duration = Duration::from_secs(1);

    fn at(millis: u64) -> Moment {
        Moment::from_micros(millis * 1000)
    }

    fn check(starter: &mut Starter, now: Moment, broker: BrokerPhase) -> Vec<Action> {
        starter.on_check(now, broker).into_iter().collect()
    }

    #[test]
    fn a_starter_keeps_its_byte_until_the_new_broker_has_its_role() {
        let mut starter = Starter::new(at(0), INTERVAL);
        assert_eq!(starter.next_deadline(), at(0));
        assert_eq!(check(&mut starter, at(0), BrokerPhase::Absent), [Action::Start(0)]);
        starter.on_started(at(0), true);
        assert_eq!(check(&mut starter, at(5), BrokerPhase::Absent), []);
        assert_eq!(check(&mut starter, at(9), BrokerPhase::Starting), [Action::Release]);
        assert_eq!(check(&mut starter, at(12), BrokerPhase::Serving), []);
        assert_eq!(starter.next_deadline(), at(1012));
    }

    #[test]
    fn brokers_that_cannot_start_cost_six_processes_a_minute() {
        let (mut starter, mut now, mut started_at) = (Starter::new(at(0), INTERVAL), at(0), Vec::new());
        while now < at(180_000) {
            for action in check(&mut starter, now, BrokerPhase::Absent) {
                if let Action::Start(_) = action {
                    started_at.push(now);
                    starter.on_started(now, started_at.len().is_multiple_of(2));
                    starter.on_start_failed(now);
                }
            }
            now = starter.next_deadline().max(now + Duration::from_micros(1));
        }
        let last_minute = started_at.iter().filter(|started| **started >= at(120_000));
        assert!((5..=7).contains(&last_minute.count()), "{started_at:?}");
        let pauses = started_at.windows(2).map(|two| two[1].since(two[0]));
        assert!(pauses.is_sorted(), "{started_at:?}");
    }

    #[test]
    fn a_pausing_worker_keeps_its_byte_until_there_is_another_broker() {
        let mut starter = Starter::new(at(0), INTERVAL);
        for (died_at, pause) in [(10, None), (20, Some(15)), (60, Some(30))] {
            let (seen_at, died_at) = (at(died_at - 5), at(died_at));
            check(&mut starter, seen_at, BrokerPhase::Serving);
            starter.on_broker_end(died_at);
            assert_eq!(check(&mut starter, died_at, BrokerPhase::Absent), [Action::Start(0)]);
            assert_eq!(starter.pause(died_at), pause.map(Duration::from_millis));
        }
        assert_eq!(starter.next_deadline(), at(90));
        // A broker was started by hand.
        assert_eq!(check(&mut starter, at(70), BrokerPhase::Starting), [Action::Release]);
        let died_at = at(70) + START_PAUSE_MAX;
        starter.on_broker_end(died_at);
        assert_eq!(starter.pause(died_at), None, "it has served for long");
    }

    #[test]
    fn a_broker_that_never_takes_its_role_is_killed() {
        let mut starter = Starter::new(at(0), INTERVAL);
        assert_eq!(check(&mut starter, at(0), BrokerPhase::Absent), [Action::Start(0)]);
        starter.on_started(at(0), true);
        assert_eq!(check(&mut starter, at(4999), BrokerPhase::Absent), []);
        assert_eq!(check(&mut starter, at(5000), BrokerPhase::Absent), [Action::Kill]);
        assert_eq!(check(&mut starter, at(5001), BrokerPhase::Absent), []);
        assert_eq!(check(&mut starter, at(5015), BrokerPhase::Absent), [Action::Release]);
        assert_eq!(check(&mut starter, at(5015), BrokerPhase::Absent), [Action::Start(5)]);
    }
}
