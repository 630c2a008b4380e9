//! Judges a worker by the results of its requests: how many have failed in a row, and whether it steps back (rule Q6). Pure.
//!
//! | event | failures in a row | stepping back |
//! |---|---|---|
//! | a request succeeds | start over | ends |
//! | a request fails | one more | ends, unless the disk is full |
//! | the program crashes, or exits with 126 or 127 | one more | begins with the fifth such Hit in a row |
//! | zhit cannot start the program, or refuses the request | one more | unchanged |
//! | a failed Hit leaves no free space | | begins |
//! | a reload | | ends, unless the disk is full |

use std::time::Duration;

use crate::protocol::message::{Failures, Setback};
use crate::protocol::mutation::{Rule, is_off};
use crate::protocol::{Moment, Status};

/// This many failed requests in a row deserve a note, and this many crashed Hits make a worker step back. Fewer happen with bad input alone.
pub const IN_A_ROW: u64 = 5;

/// The shortest pause between two probes. Doubling a `grace` of zero would get nowhere.
const PROBE_PAUSE_MIN: Duration = Duration::from_secs(1);

/// The longest pause between two probes, which bounds how long a repaired worker stays unused.
pub const PROBE_PAUSE_MAX: Duration = Duration::from_secs(300);

/// How a request ended. A request that its client cancelled has no result.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RequestResult {
    /// The request succeeded.
    Succeeded,
    /// The program ran, and the request failed with this status. `None` means that the reply was lost.
    Failed(Option<Status>),
    /// The program crashed or could not run.
    Crashed {
        /// `None` if the reply was lost.
        status: Option<Status>,
        /// Whether this Hit or this crash has already been counted. Each counts only once.
        is_repeat: bool,
    },
    /// The request never reached the program.
    NotRun(Status),
}

/// The requests that have failed since the last success.
#[derive(Clone, Copy, Debug)]
struct Streak {
    count: u64,
    first_at: Moment,
    last_at: Moment,
    last_status: Option<Status>,
}

/// The pause between the probing Hits of a worker that steps back.
#[derive(Clone, Copy, Debug)]
struct Probes {
    pause: Duration,
    /// When the pause was last set.
    since: Moment,
}

/// The recent results of one worker.
#[derive(Clone, Debug, Default)]
pub struct Health {
    grace: Duration,
    streak: Option<Streak>,
    crashed_hits: u64,
    is_out_of_space: bool,
    /// `None` unless the worker steps back.
    probes: Option<Probes>,
}

impl Health {
    /// A healthy worker. If it steps back, its first probe follows after `grace`.
    pub fn new(grace: Duration) -> Self {
        Self {
            grace,
            ..Self::default()
        }
    }

    /// Gives the new program a fresh start.
    pub fn on_reload(&mut self, now: Moment, grace: Duration) {
        self.grace = grace;
        self.crashed_hits = 0;
        self.probes = None;
        self.update_probes(now);
    }

    /// Records `count` requests in a row that had this result.
    pub fn on_requests(&mut self, now: Moment, count: u64, result: RequestResult) {
        match result {
            RequestResult::Succeeded => {
                self.streak = None;
                self.crashed_hits = 0;
                self.is_out_of_space = false;
            }
            RequestResult::Failed(status) => {
                self.add_failures(now, count, status);
                self.crashed_hits = 0;
            }
            RequestResult::Crashed { status, is_repeat } => {
                self.add_failures(now, count, status);
                self.crashed_hits += u64::from(!is_repeat);
            }
            RequestResult::NotRun(status) => self.add_failures(now, count, Some(status)),
        }
        self.lengthen_pause(now);
        self.update_probes(now);
    }

    /// Records whether zhit's directories are full. Check this after removing a failed Hit's files, and regularly while they are full.
    pub fn on_space(&mut self, now: Moment, is_full: bool) {
        self.is_out_of_space = is_full;
        self.update_probes(now);
    }

    fn add_failures(&mut self, now: Moment, count: u64, last_status: Option<Status>) {
        let (before, first_at) = self.streak.map_or((0, now), |streak| (streak.count, streak.first_at));
        self.streak = Some(Streak {
            count: before.saturating_add(count),
            first_at,
            last_at: now,
            last_status,
        });
    }

    /// Doubles the pause after a failed probe. The worker also gets Hits for which no healthy slot is free, and a burst of those must not
    /// count as many probes. Half a pause suffices as the distance, because a probe may fail faster than the Hit before it.
    fn lengthen_pause(&mut self, now: Moment) {
        if let Some(probes) = &mut self.probes
            && now.since(probes.since) >= probes.pause / 2
            && !is_off(Rule::SteadyProbes)
        {
            probes.pause = (probes.pause * 2).min(PROBE_PAUSE_MAX);
            probes.since = now;
        }
    }

    fn update_probes(&mut self, now: Moment) {
        if self.setback().is_none() {
            self.probes = None;
        } else if self.probes.is_none() {
            let pause = self.grace.clamp(PROBE_PAUSE_MIN, PROBE_PAUSE_MAX);
            self.probes = Some(Probes { pause, since: now });
        }
    }

    /// Why the worker steps back, if it does.
    pub const fn setback(&self) -> Option<Setback> {
        if self.is_out_of_space {
            Some(Setback::NoSpace)
        } else if self.crashed_hits >= IN_A_ROW {
            Some(Setback::CannotRun)
        } else {
            None
        }
    }

    /// How long the broker should wait between two Hits while healthy workers have room; `None` unless the worker steps back.
    pub fn probe_pause(&self) -> Option<Duration> {
        self.probes.map(|probes| probes.pause)
    }

    /// The failures since the last success, for a heartbeat.
    pub fn failures(&self, now: Moment) -> Option<Failures> {
        self.streak.map(|streak| Failures {
            count: streak.count,
            first_ago_ms: now.since(streak.first_at).as_millis() as u64,
            last_ago_ms: now.since(streak.last_at).as_millis() as u64,
            last_status: streak.last_status.map(Status::to_wire),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::RequestResult::{Crashed, Failed, NotRun, Succeeded};
    use super::*;

    const GRACE: Duration = Duration::from_secs(10);
    const CRASH: RequestResult = Crashed {
        status: Some(Status::Exit(127)),
        is_repeat: false,
    };

    const fn at(seconds: u64) -> Moment {
        Moment::from_micros(seconds * 1_000_000)
    }

    fn after(results: &[RequestResult]) -> Health {
        let mut health = Health::new(GRACE);
        for result in results {
            health.on_requests(at(100), 1, *result);
        }
        health
    }

    #[test]
    fn five_crashed_hits_count_unless_the_program_answers_in_between() {
        let repeat = Crashed {
            status: None,
            is_repeat: true,
        };
        for (between, steps_back) in [
            (Succeeded, false),
            (Failed(Some(Status::Exit(1))), false),
            (Failed(Some(Status::Deadline)), false),
            (NotRun(Status::Refused), true),
            (repeat, true),
        ] {
            assert_eq!(after(&[CRASH, CRASH, between, CRASH, CRASH]).setback(), None);
            let health = after(&[CRASH, CRASH, between, CRASH, CRASH, CRASH]);
            assert_eq!(health.setback().is_some(), steps_back, "{between:?}");
        }
    }

    #[test]
    fn only_probes_double_the_pause_and_a_reload_ends_it() {
        let mut health = after(&[CRASH; 50]);
        let mut now = at(100);
        for seconds in [10, 20, 40, 80, 160, 300, 300] {
            assert_eq!(health.probe_pause(), Some(Duration::from_secs(seconds)));
            now += Duration::from_secs(seconds);
            health.on_requests(now, 1, CRASH);
            health.on_requests(now, 1, CRASH);
        }
        health.on_reload(now, GRACE);
        assert_eq!((health.setback(), health.probe_pause()), (None, None));
    }

    #[test]
    fn a_full_disk_outlasts_failures_and_reloads() {
        let mut health = after(&[]);
        health.on_space(at(100), true);
        health.on_requests(at(101), 1, Failed(Some(Status::Exit(1))));
        health.on_reload(at(102), GRACE);
        assert_eq!(health.setback(), Some(Setback::NoSpace));
        let mut freed = health.clone();
        freed.on_space(at(103), false);
        health.on_requests(at(103), 1, Succeeded);
        assert_eq!([health.probe_pause(), freed.probe_pause()], [None; 2]);
    }

    #[test]
    fn failures_add_up_until_a_success() {
        let mut health = after(&[Failed(None), Succeeded, CRASH]);
        health.on_requests(at(103), 4, Failed(Some(Status::Exit(2))));
        let failures = Failures {
            count: 5,
            first_ago_ms: 4000,
            last_ago_ms: 1000,
            last_status: Some(2),
        };
        assert_eq!(health.failures(at(104)), Some(failures));
    }
}
