//! Combines everything that is known about a worker into what it tells the broker.

use std::time::Duration;

use super::{Health, StartTest};
use crate::protocol::Moment;
use crate::protocol::message::{Outcome, ServerState, Setback};

/// The state of a worker's servers. The default describes a worker that needs none.
#[derive(Clone, Debug, Default)]
pub struct ServerCondition {
    /// Whether one of them works.
    pub state: ServerState,
    /// Describes a problem, or is empty.
    pub trouble: String,
    /// The pause between two test Hits, if only a refused version is left.
    pub test_hit_pause: Option<Duration>,
    /// The progress of the latest version, and a description of its problem.
    pub renewal: (Outcome, String),
}

/// The facts that belong to the current handler, and so are replaced by a reload.
#[derive(Clone, Debug, Default)]
pub struct Surroundings {
    /// The servers.
    pub servers: ServerCondition,
    /// The test of the reloaded program, if it has one.
    pub start_test: Option<StartTest>,
    /// Why the worker keeps its old handler although the layout names a new one.
    pub held_back: Option<String>,
}

/// Whether a worker can serve.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Report {
    /// Whether its slots should get Hits at all.
    pub server: ServerState,
    /// The most important problem, or empty if there is none.
    pub trouble: String,
    /// Why the worker steps back, unless the reason is a refused version.
    pub setback: Option<Setback>,
    /// Set while the worker steps back for any reason.
    pub test_hit_pause: Option<Duration>,
    /// Whether the handler of the last reload works.
    pub reload: ReloadReport,
}

/// What `zhit reload` learns about the new handler.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReloadReport {
    /// The verdict so far.
    pub outcome: Outcome,
    /// The reason for an outcome other than `Done`.
    pub cause: String,
    /// Whether the handler has passed its test or trial, or needed none.
    pub has_passed: bool,
    /// What the operator should know besides the outcome.
    pub notes: Vec<String>,
}

impl Health {
    /// The answer to "can this worker serve?".
    pub fn report(&self, now: Moment, surroundings: &Surroundings) -> Report {
        let Surroundings { servers, held_back, .. } = surroundings;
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
            test_hit_pause: self.test_hit_pause().or(servers.test_hit_pause),
            reload: self.reload_report(surroundings),
        }
    }

    fn reload_report(&self, surroundings: &Surroundings) -> ReloadReport {
        let test = surroundings.start_test.as_ref();
        let renewal = test.map_or_else(|| surroundings.servers.renewal.clone(), StartTest::outcome);
        let has_passed = renewal.0 == Outcome::Done;
        // A test decides alone. Another start may have failed only because an old program had not exited yet.
        let fault = self.program.file_problem().or(self.program.start_failure());
        let fault = fault.filter(|_| has_passed && test.is_none());
        let refusal = surroundings.held_back.as_deref().or(fault);
        let (outcome, cause) = refusal.map_or(renewal, |cause| (Outcome::Refused, cause.to_owned()));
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
