//! Decides whether a worker can serve (rules Q4 and Q6), and whether its last reload works. Pure.
//!
//! [`Health`] takes [`Event`]s from all of the worker's threads, and answers with one [`Report`].
//!
//! | module | knows | effect |
//! |---|---|---|
//! | `program` | whether the program can start | Hits go to any other worker |
//! | `shortages` | what the host lacks | the same if a start failed; otherwise the worker steps back |
//! | `hit` | what the requests of one Hit show | |
//! | `results` | how requests have ended | the worker steps back after five crashed Hits |
//! | `test_hits` | how often a worker that steps back gets a Hit | |
//! | `start_test` | whether a reused program starts after a reload | the reload is refused |
//! | `report` | how these combine with each other, and with the state of the servers | |

mod hit;
mod program;
mod report;
mod results;
mod shortages;
mod start_test;
mod test_hits;

use std::time::Duration;

pub use self::hit::{Crash, HitResults};
use self::program::Program;
pub use self::report::{HandlerFacts, ReloadReport, Report, ServerCondition};
use self::results::Results;
pub use self::results::{IN_A_ROW, RequestResult};
use self::shortages::Shortages;
pub use self::start_test::{Availability, StartTest};
pub use self::test_hits::TEST_HIT_PAUSE_MAX;
use self::test_hits::TestHits;
use crate::protocol::Moment;
use crate::protocol::message::{Failures, Outcome, ServerState, Setback};

/// Something that one of the worker's threads has observed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// The program's file was checked. Contains why it cannot be started, or `None` if it looks fine.
    FileChecked(Option<String>),
    /// A start succeeded, or the worker switched to another program. Either makes the last failed start irrelevant.
    FailureOutdated,
    /// A start failed because of the program itself.
    StartFailed(String),
    /// A start failed because the host lacks a resource.
    StartLacked(String),
    /// A resource check repeated the steps of a start. Contains the resource that is still lacking, if any.
    ResourcesChecked(Option<String>),
    /// zhit's directories were checked. Contains the one that is full, if any.
    SpaceChecked(Option<String>),
    /// This many requests in a row had this result.
    Requests(u64, RequestResult),
    /// A Hit has [shown](HitResults) that the program runs.
    ProgramRuns,
    /// A reload gives the new program a fresh start.
    Reloaded {
        /// The pause before the first test Hit, if the worker steps back.
        grace: Duration,
    },
}

/// The effect of an event. The broker must hear of each, and all but [`Detail`](Self::Detail) belong in the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// The program's file cannot be started, for this reason.
    FileUnusable(String),
    /// The program's file looks fine again.
    FileUsable,
    /// Starts fail for lack of this resource.
    ShortageBegan(String),
    /// The host has the resources for a start again.
    ShortageEnded,
    /// The worker steps back, because this directory is full.
    OutOfSpace(String),
    /// The worker steps back, because its program keeps crashing.
    KeepsCrashing,
    /// The worker no longer steps back.
    Recovered,
    /// Another part of the report has changed.
    Detail,
}

/// What a worker knows about its own ability to serve.
#[derive(Clone, Debug, Default)]
pub struct Health {
    program: Program,
    shortages: Shortages,
    results: Results,
    test_hits: TestHits,
}

impl Health {
    /// A healthy worker. If it steps back, its first test Hit follows after `grace`.
    pub fn new(grace: Duration) -> Self {
        Self {
            test_hits: TestHits::new(grace),
            ..Self::default()
        }
    }

    /// Handles an event, and returns its effect if it has one.
    pub fn on(&mut self, now: Moment, event: Event) -> Option<Change> {
        let (setback, pause) = (self.setback(), self.test_hit_pause());
        let code = self.results.cannot_run_code();
        match event {
            Event::FileChecked(problem) => return self.program.on_file_checked(problem),
            Event::FailureOutdated => return self.program.forget_failure(),
            Event::StartFailed(cause) => return Some(self.program.on_start_failed(now, cause)),
            Event::StartLacked(cause) => return self.shortages.on_start_lacked(cause),
            Event::ResourcesChecked(lacking) => return self.shortages.on_check(lacking),
            Event::SpaceChecked(full) => self.shortages.full_directory = full,
            Event::Requests(count, result) => self.on_requests(now, count, result),
            Event::ProgramRuns => self.results.on_program_runs(),
            Event::Reloaded { grace } => {
                self.results = Results::default();
                self.test_hits = TestHits::new(grace);
            }
        }
        self.test_hits.follow(now, self.setback().is_some());
        if self.setback() == setback {
            let has_changed = self.test_hit_pause() != pause || self.results.cannot_run_code() != code;
            return has_changed.then_some(Change::Detail);
        }
        Some(match &self.shortages.full_directory {
            Some(directory) => Change::OutOfSpace(directory.clone()),
            None if self.results.keeps_crashing() => Change::KeepsCrashing,
            None => Change::Recovered,
        })
    }

    fn on_requests(&mut self, now: Moment, count: u64, result: RequestResult) {
        self.results.on_requests(now, count, result);
        if result == RequestResult::Succeeded {
            self.shortages.full_directory = None;
        }
        // After crashes, a reply does not count as a failed test Hit, because its Hit may still end well.
        let has_run = matches!(result, RequestResult::Succeeded | RequestResult::Failed(_));
        if !has_run || self.shortages.full_directory.is_some() {
            self.test_hits.on_failure(now);
        }
    }

    /// Whether a start is likely to succeed. If not, new Hits should go to other workers (rule Q4).
    pub fn can_start(&self, now: Moment) -> bool {
        self.program.can_start(now) && !self.needs_resource_check()
    }

    /// Whether a slot may offer itself to a listener. If not, the broker must choose the slots (rules Q4 and Q6).
    pub fn may_offer(&self, now: Moment, are_servers_failing: bool) -> bool {
        self.can_start(now) && self.setback().is_none() && !are_servers_failing
    }

    /// Whether the worker must keep checking for the resource that a start lacked.
    pub const fn needs_resource_check(&self) -> bool {
        self.shortages.of_start().is_some()
    }

    /// Whether the worker must keep checking its free space.
    pub const fn needs_space_check(&self) -> bool {
        self.shortages.full_directory.is_some()
    }

    /// Why the worker steps back, unless the reason is a refused version.
    pub const fn setback(&self) -> Option<Setback> {
        if self.shortages.full_directory.is_some() {
            Some(Setback::NoSpace)
        } else if self.results.keeps_crashing() {
            Some(Setback::CannotRun)
        } else {
            None
        }
    }

    /// How long the broker should wait between two Hits while healthy workers have room; `None` without a
    /// [setback](Self::setback).
    pub fn test_hit_pause(&self) -> Option<Duration> {
        self.test_hits.pause()
    }

    /// The failures since the last success, for a heartbeat.
    pub fn failures(&self, now: Moment) -> Option<Failures> {
        self.results.failures(now)
    }

    /// The answer to "can this worker serve?".
    pub fn report(&self, now: Moment, handler_facts: &HandlerFacts) -> Report {
        let HandlerFacts { servers, held_back, .. } = handler_facts;
        let problems = [
            self.program.file_problem(),
            self.shortages.of_start().map(String::as_str),
            self.program.start_failure(),
            held_back.as_deref(),
        ];
        let trouble = problems.into_iter().flatten().next().unwrap_or(&servers.trouble);
        Report {
            server: if self.can_start(now) {
                servers.state
            } else {
                ServerState::NoProgram
            },
            trouble: trouble.to_owned(),
            setback: self.setback(),
            cannot_run_code: self.results.cannot_run_code(),
            test_hit_pause: self.test_hit_pause().or(servers.test_hit_pause),
            reload: self.reload_report(handler_facts),
        }
    }

    fn reload_report(&self, handler_facts: &HandlerFacts) -> ReloadReport {
        let test = handler_facts.start_test.as_ref();
        let (start_outcome, start_cause) = match test {
            Some(test) => test.outcome(),
            None => handler_facts.servers.renewal.clone(),
        };
        let has_passed = start_outcome == Outcome::Done;
        let refusal = match handler_facts.held_back.as_deref() {
            Some(reason) => Some(reason),
            // A test decides alone. Another start may have failed only because an old program had not exited yet.
            None if has_passed && test.is_none() => self.program.file_problem().or(self.program.start_failure()),
            None => None,
        };
        let (outcome, cause) = match refusal {
            Some(refusal) => (Outcome::Refused, refusal.to_owned()),
            None => (start_outcome, start_cause),
        };
        let skipped = test.and_then(StartTest::note);
        let shortages = self.shortages.notes().map(str::to_owned);
        ReloadReport {
            outcome,
            cause,
            has_passed,
            notes: skipped.into_iter().chain(shortages).collect(),
        }
    }
}

#[cfg(test)]
mod tests;
