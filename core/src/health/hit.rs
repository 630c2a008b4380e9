//! Judges one Hit by the results of its requests.
//!
//! A single result does not show that the program runs, because a Hit often begins with a request that does little,
//! such as a constructor. The Hit must end without a crash, or get five results in a row. The latter keeps a batch with
//! a few bad files from counting as crashed.

use super::{Event, IN_A_ROW, RequestResult};
use crate::protocol::Status;
use crate::protocol::mutation::{Bug, is_planted};

/// A crash that ended a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Crash {
    /// No Hit has reported it yet.
    New,
    /// Another Hit of the same server has already reported it.
    Counted,
}

/// Turns the results of one Hit into events for the worker's [`Health`](super::Health), and passes them to `report`.
#[derive(Clone, Copy, Debug, Default)]
pub struct HitResults {
    has_failed: bool,
    /// Whether the program has crashed since the Hit began or last showed that the program runs.
    has_crashed: bool,
    /// The number of results since then, or since the last crash.
    survived: u64,
}

impl HitResults {
    /// A handler has finished a request. `status` is `None` if the reply was lost.
    pub fn on_request_end(&mut self, status: Option<Status>, crash: Option<Crash>, report: impl FnMut(Event)) {
        let result = match status {
            Some(Status::Cancelled) => return,
            Some(Status::Ok) => RequestResult::Succeeded,
            Some(status @ (Status::NotStarted | Status::Refused)) => RequestResult::NotRun(status),
            _ if crash.is_some() => RequestResult::Crashed {
                status,
                is_repeat: self.has_crashed || crash == Some(Crash::Counted),
            },
            _ => RequestResult::Failed(status),
        };
        self.on_requests(1, result, report);
    }

    /// `count` requests in a row had this result.
    pub fn on_requests(&mut self, count: u64, result: RequestResult, mut report: impl FnMut(Event)) {
        self.has_failed = result != RequestResult::Succeeded;
        report(Event::Requests(count, result));
        match result {
            RequestResult::Crashed { .. } => (self.has_crashed, self.survived) = (true, 0),
            RequestResult::NotRun(_) => {}
            RequestResult::Succeeded | RequestResult::Failed(_) => self.survived = self.survived.saturating_add(count),
        }
        let needed = if is_planted(Bug::AnyResultResets) { 1 } else { IN_A_ROW };
        if self.survived >= needed {
            (self.has_crashed, self.survived) = (false, 0);
            report(Event::ProgramRuns);
        }
    }

    /// The program died between two requests, perhaps because of another Hit. This Hit then shows nothing either way.
    pub const fn on_idle_crash(&mut self) {
        self.survived = 0;
    }

    /// The Hit is over.
    pub fn on_end(&self, report: impl FnOnce(Event)) {
        if self.survived > 0 && !self.has_crashed {
            report(Event::ProgramRuns);
        }
    }

    /// Whether the last request has failed, which a full disk might explain.
    pub const fn has_failed(&self) -> bool {
        self.has_failed
    }
}
