//! What a worker tells the broker about its health, and the facts from outside that go into it.

use std::time::Duration;

use super::StartTest;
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
pub struct HandlerFacts {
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
    /// The exit code, 126 or 127, if that is why the worker steps back.
    pub cannot_run_code: Option<u8>,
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
