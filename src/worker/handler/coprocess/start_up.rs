//! Follows a co-process's start-up, which ends when it has answered its first mark and `--init`.
//!
//! A reused program may need longer to start than a request may wait. If the request's deadline killed it, steady
//! traffic would kill each replacement too. So such a request fails alone, and the program is *spared*: it keeps
//! starting for a later Hit.

use std::time::Duration;

use humantime::format_duration;
use zhit_core::protocol::{Moment, Status};

use super::hidden::{Failure, Purpose};
use super::{Coprocess, History, Phase};

/// How long a reused program may keep starting once no request is waiting for it. A JVM or a large model needs a minute
/// on a busy host.
const UNATTENDED_START_MAX: Duration = Duration::from_secs(120);

impl Coprocess {
    /// Whether the program has yet to answer its first mark or `--init`.
    pub fn is_starting(&self) -> bool {
        self.hidden.is_starting()
    }

    /// Whether the last request has ended its Hit, and left the program starting.
    pub const fn is_spared(&self) -> bool {
        matches!(self.phase, Phase::Reusable)
    }

    /// Whether a request with this deadline could outlast the limit for a reused program's start. It must then leave
    /// the program alone until the start has ended, so that it gets a new program if this one is stuck.
    pub fn may_fail_before(&self, timeout_at: Option<Moment>) -> bool {
        let is_earlier = |limit_at| timeout_at.is_none_or(|timeout_at| limit_at < timeout_at);
        self.was_spared && self.is_starting() && self.start_limit_at.is_some_and(is_earlier)
    }

    /// Fails the waiting request without stopping the program, if that is reused and still starting. Returns whether it
    /// did.
    pub(super) fn spare(&mut self, why: Status) -> bool {
        let has_waiting_request = matches!(self.phase, Phase::Replying(..)) && self.is_starting();
        let is_alive = self.process.is_running() && !self.process.is_stopping();
        if !has_waiting_request || !is_alive || self.lifecycle.reuse.is_none() {
            return false;
        }
        let outcome =
            "the request did not run, because the program is still starting; it keeps starting for a later Hit";
        self.process.timeout_at = None;
        // The program has seen no request, so nothing that happened in this Hit can have harmed it.
        self.history = History::default();
        self.was_spared = true;
        self.phase = Phase::Sparing(self.interrupted_reply(why, outcome));
        true
    }

    /// Keeps a co-process that has received no request. Its idle time counts from the end of its start-up.
    pub fn keep_unused(&mut self, now: Moment) {
        self.phase = Phase::Reusable;
        if !self.is_starting() {
            self.on_started(now);
        } else if self.start_reporter.is_none() {
            self.limit_start(now);
        }
    }

    /// Begins the limit for the start-up. The one that a reload tests has none until a Hit waits for it, because
    /// `zhit reload --wait` decides how long to wait.
    pub fn limit_start(&mut self, now: Moment) {
        self.start_limit_at.get_or_insert(now + UNATTENDED_START_MAX);
    }

    /// Fails a start-up that has taken too long while the program was kept.
    pub(super) fn enforce_start_limit(&mut self, now: Moment) -> Option<Failure> {
        let is_overdue = self.start_limit_at.is_some_and(|at| at <= now);
        if !matches!(self.phase, Phase::Reusable) || !self.is_starting() || !is_overdue {
            return None;
        }
        let limit = format_duration(UNATTENDED_START_MAX);
        let cause = format!("did not finish starting within {limit}");
        self.hidden.fail(&self.process.name, cause.into(), true)
    }

    /// Begins a reused program's idle time. Call this when its start-up has ended.
    pub(super) fn on_started(&mut self, now: Moment) {
        if let (Phase::Reusable, Some(reuse)) = (&self.phase, &self.lifecycle.reuse) {
            self.history.begin_idle(now, reuse);
        }
    }

    /// Tells the reload's test how the start-up ended, once it has. Guests can read the result, so it quotes no output.
    pub(super) fn report_start(&mut self, failure: Option<&Failure>) {
        if !self.hidden.is_empty() {
            return;
        }
        let Some(reporter) = self.start_reporter.take() else {
            return;
        };
        match (failure, &self.phase) {
            (Some(failure), _) if failure.purpose == Purpose::Init => {
                reporter.fail(&format!("during --init, {}; see the worker's log", failure.summary));
            }
            (Some(failure), _) => reporter.fail(&format!("{}; see the worker's log", failure.summary)),
            (None, Phase::Dying(..)) => reporter.fail(&format!("{} wrote output without a request", self.process.name)),
            // zhit cut the start-up short, which says nothing about the program.
            (None, phase) if self.process.is_stopping() || matches!(phase, Phase::Retiring { .. }) => {}
            (None, _) => reporter.pass(),
        }
    }
}
