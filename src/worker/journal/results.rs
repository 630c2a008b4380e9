//! Reports the results of one Hit's requests to the worker's health.

use zhit_core::health::{Event, RequestResult};
use zhit_core::protocol::{Moment, Status};

use crate::worker::health::SharedHealth;
use crate::worker::server::loan::Answered;

/// A crash that ended a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::worker) enum Crash {
    New,
    /// Another Hit of the same server has already reported it.
    Counted,
}

/// What a Hit's earlier requests mean for its later ones.
#[derive(Debug, Default)]
pub(super) struct Results {
    has_failed: bool,
    has_just_crashed: bool,
}

impl Results {
    /// Reports a request that a handler has finished. `status` is `None` if the reply was lost.
    pub(super) fn on_end(&mut self, health: &SharedHealth, now: Moment, status: Option<Status>, crash: Option<Crash>) {
        let result = match status {
            Some(Status::Cancelled) => return,
            Some(Status::Ok) => RequestResult::Succeeded,
            Some(status @ (Status::NotStarted | Status::Refused)) => RequestResult::NotRun(status),
            _ if crash.is_some() => RequestResult::Crashed {
                status,
                is_repeat: self.has_just_crashed || crash == Some(Crash::Counted),
            },
            _ => RequestResult::Failed(status),
        };
        self.report(health, now, 1, result);
    }

    /// Reports the requests that a server answered over a lent connection. Only the latest ones have a known order.
    pub(super) fn on_answered(&mut self, health: &SharedHealth, now: Moment, answered: &Answered) {
        let mut last_failures = answered.failed;
        if answered.failed < answered.requests {
            self.report(health, now, 1, RequestResult::Succeeded);
            last_failures = answered.lines.iter().rev().take_while(|line| line.code != 0).count() as u64;
        }
        if last_failures > 0 {
            let status = answered.lines.last().map(|line| Status::of_code(line.code));
            self.report(health, now, last_failures, RequestResult::Failed(status));
        }
    }

    /// Call this once the Hit's files are removed.
    pub(super) fn on_hit_end(&self, health: &SharedHealth) {
        if self.has_failed {
            health.check_space();
        }
    }

    fn report(&mut self, health: &SharedHealth, now: Moment, count: u64, result: RequestResult) {
        self.has_failed = result != RequestResult::Succeeded;
        self.has_just_crashed = matches!(result, RequestResult::Crashed { .. });
        health.on(now, Event::Requests(count, result));
    }
}
