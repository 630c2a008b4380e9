//! Counts a worker's failed requests and crashed Hits.
//!
//! | event | failures in a row | crashed Hits |
//! |---|---|---|
//! | a request succeeds | start over | |
//! | a request fails | one more | |
//! | the program crashes, or exits with 126 or 127 | one more | one more, but only one per Hit |
//! | zhit cannot start the program, or refuses the request | one more | |
//! | a Hit shows that the program runs | | start over |
//! | a reload | start over | start over |

use crate::protocol::message::Failures;
use crate::protocol::{Moment, Status};

/// This many failed requests in a row deserve a note, and this many crashed Hits make a worker step back. Fewer happen
/// with bad input alone.
pub const IN_A_ROW: u64 = 5;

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

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Results {
    streak: Option<Streak>,
    crashed_hits: u64,
    /// How the last crash ended its request. `None` if the reply was lost.
    last_crash: Option<Status>,
}

impl Results {
    pub(super) fn on_requests(&mut self, now: Moment, count: u64, result: RequestResult) {
        match result {
            RequestResult::Succeeded => self.streak = None,
            RequestResult::Failed(status) => self.add_failures(now, count, status),
            RequestResult::Crashed { status, is_repeat } => {
                self.add_failures(now, count, status);
                self.crashed_hits += u64::from(!is_repeat);
                self.last_crash = status;
            }
            RequestResult::NotRun(status) => self.add_failures(now, count, Some(status)),
        }
    }

    pub(super) const fn on_program_runs(&mut self) {
        self.crashed_hits = 0;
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

    pub(super) const fn keeps_crashing(&self) -> bool {
        self.crashed_hits >= IN_A_ROW
    }

    /// The exit code, if the program keeps crashing and last did so with 126 or 127.
    pub(super) const fn cannot_run_code(&self) -> Option<u8> {
        match self.last_crash {
            Some(status) if self.keeps_crashing() => status.cannot_run_code(),
            _ => None,
        }
    }

    pub(super) fn failures(&self, now: Moment) -> Option<Failures> {
        self.streak.map(|streak| Failures {
            count: streak.count,
            first_ago_ms: now.since(streak.first_at).as_millis() as u64,
            last_ago_ms: now.since(streak.last_at).as_millis() as u64,
            last_status: streak.last_status.map(Status::to_wire),
        })
    }
}
