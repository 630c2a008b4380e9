//! Reports the results of one Hit's requests to the worker's health.

use zhit_core::health::{Crash, HitResults, RequestResult};
use zhit_core::protocol::{Moment, Status};

use crate::worker::health::SharedHealth;
use crate::worker::server::loan::Answered;

#[derive(Debug, Default)]
pub(super) struct Results(HitResults);

impl Results {
    /// Reports a request that a handler has finished. `status` is `None` if the reply was lost.
    pub(super) fn on_end(&mut self, health: &SharedHealth, now: Moment, status: Option<Status>, crash: Option<Crash>) {
        self.0.on_request_end(status, crash, |event| health.on(now, event));
    }

    /// Reports the requests that a server answered over a lent connection. Only the latest ones have a known order.
    pub(super) fn on_answered(&mut self, health: &SharedHealth, now: Moment, answered: &Answered) {
        let report = |event| health.on(now, event);
        let mut last_failures = answered.failed;
        if answered.failed < answered.requests {
            last_failures = answered.lines.iter().rev().take_while(|line| line.code != 0).count() as u64;
            let earlier = answered.requests.saturating_sub(last_failures);
            self.0.on_requests(earlier, RequestResult::Succeeded, report);
        }
        if last_failures > 0 {
            let status = answered.lines.last().map(|line| Status::of_code(line.code));
            self.0.on_requests(last_failures, RequestResult::Failed(status), report);
        }
    }

    /// See [`HitResults::on_idle_crash`].
    pub(super) const fn on_idle_crash(&mut self) {
        self.0.on_idle_crash();
    }

    /// Call this once the Hit's files are removed.
    pub(super) fn on_hit_end(&self, health: &SharedHealth, now: Moment) {
        self.0.on_end(|event| health.on(now, event));
        if self.0.has_failed() {
            health.check_space();
        }
    }
}
