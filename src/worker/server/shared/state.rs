//! The state behind the lock. The fleet is private to this file, so every change to it passes through
//! [`State::change_fleet`].

use std::collections::{BTreeMap, BTreeSet};
use std::os::fd::OwnedFd;
use std::sync::Arc;

use tracing::{error, info, warn};
use zhit_core::fleet::{Action, Event, Fleet, ServerId, TemplateId};
use zhit_core::protocol::Moment;
use zhit_core::protocol::message::Demand;

use super::attempt::Attempt;
use super::context::Context;
use super::diagnosis::Trouble;
use super::entry::Entry;
use super::history::History;
use super::program::KeptProgram;
use super::readiness::Readiness;
use super::task::Task;
use crate::layout::Server;
use crate::os::{clock, flood};
use crate::term::log::FOREGROUND;

pub(super) struct State {
    pub(super) context: Arc<Context>,
    /// The time of the current change.
    pub(super) now: Moment,
    fleet: Fleet,
    /// The server for new Hits, according to the latest options; `None` if the handler is not a server.
    pub(super) wanted: Option<Arc<Server>>,
    /// The servers that have been started at least once.
    pub(super) entries: BTreeMap<ServerId, Entry>,
    /// The settings with which each template was loaded.
    pub(super) templates: BTreeMap<TemplateId, Arc<Server>>,
    /// The kept program of the latest version and of the fallback, by their numbers.
    pub(super) programs: BTreeMap<u64, Arc<KeptProgram>>,
    /// Connections of finished Hits that the server at an address has not closed yet. Each occupies a place, even if
    /// the fleet has given that address a new id since.
    pub(super) stuck: Vec<StuckHit>,
    /// The warning that even a new server exceeds `--max-memory`, if it does.
    pub(super) oversize: Option<String>,
    /// At most one for each position, in the order of the positions.
    pub(super) troubles: Vec<Trouble>,
    pub(super) attempt: Attempt,
    pub(super) history: History,
    given_advice: BTreeSet<Advice>,
    /// Waiting for the supervisor's next report.
    tasks: Vec<Task>,
    effects: Effects,
}

/// What remains to be done once the lock is released.
#[derive(Default)]
pub(super) struct Effects {
    pub(super) log: Vec<LogLine>,
    pub(super) must_wake: bool,
}

pub(super) enum LogLine {
    Info(String),
    /// For the user who watches `zhit serve` in a terminal.
    Foreground(String),
    Warning(String),
    /// A warning that every Hit can cause, so it is rate-limited.
    Repeated(String),
    Error(String),
}

impl LogLine {
    pub(super) fn write(self) {
        match self {
            Self::Info(text) => info!("{text}"),
            Self::Foreground(text) => info!(target: FOREGROUND, "{text}"),
            Self::Repeated(_) if !flood::may_log_line(clock::now()) => {}
            Self::Warning(text) | Self::Repeated(text) => warn!("{text}"),
            Self::Error(text) => error!("{text}"),
        }
    }
}

/// The warnings that a worker logs only once.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Advice {
    SlowWake,
    OneHitEach,
}

/// The parts of the state that the control thread waits for or passes on to the broker. The thread must be woken when
/// any of them changes.
#[derive(PartialEq, Eq)]
struct ControlSummary {
    readiness: Readiness,
    next_deadline: Option<Moment>,
    is_failing: bool,
    has_failed: bool,
    is_empty: bool,
}

/// A Hit that is over, but that the server at an address is still running.
pub(super) struct StuckHit {
    pub(super) connection: Arc<OwnedFd>,
    /// When its grace period ends.
    pub(super) until: Moment,
}

impl State {
    pub(super) fn new(context: Arc<Context>) -> Self {
        Self {
            fleet: Fleet::new(context.processes),
            context,
            now: Moment::ZERO,
            wanted: None,
            entries: BTreeMap::new(),
            templates: BTreeMap::new(),
            programs: BTreeMap::new(),
            stuck: Vec::new(),
            oversize: None,
            troubles: Vec::new(),
            attempt: Attempt::default(),
            history: History::default(),
            given_advice: BTreeSet::new(),
            tasks: Vec::new(),
            effects: Effects::default(),
        }
    }

    /// Runs `change` at the time `now`.
    pub(super) fn apply<T>(&mut self, now: Moment, change: impl FnOnce(&mut Self) -> T) -> (T, Effects) {
        self.now = now;
        let before = self.control_summary();
        let result = change(self);
        if !self.tasks.is_empty() || self.control_summary() != before {
            self.wake();
        }
        (result, std::mem::take(&mut self.effects))
    }

    fn control_summary(&self) -> ControlSummary {
        ControlSummary {
            readiness: self.readiness(),
            next_deadline: self.fleet.next_deadline(),
            is_failing: self.fleet.is_failing(),
            has_failed: self.attempt.failure.is_some(),
            is_empty: self.fleet.is_empty(),
        }
    }

    pub(super) const fn fleet(&self) -> &Fleet {
        &self.fleet
    }

    /// Changes the fleet, and queues a task for each resulting action.
    pub(super) fn change_fleet<T>(&mut self, change: impl FnOnce(&mut Fleet, Moment, &mut Vec<Action>) -> T) -> T {
        let earlier_trouble = self.version_trouble();
        let had_trial = self.fleet.has_trial();
        let mut actions = Vec::new();
        let result = change(&mut self.fleet, self.now, &mut actions);
        if had_trial && self.fleet.is_proven() {
            self.log(LogLine::Foreground("the new server has passed its trial".to_owned()));
        }
        self.troubles.retain(|trouble| self.fleet.is_unresolved(trouble.id));
        self.programs.retain(|version, _| self.fleet.keeps_program(*version));
        let trouble = self.version_trouble();
        if trouble != earlier_trouble {
            self.effects.log.extend(trouble.map(LogLine::Warning));
        }
        for action in actions {
            self.queue_action(action);
            // The rest of the control thread's loop must see the result, too, even if the supervisor itself caused the
            // action.
            self.wake();
        }
        result
    }

    /// Tells the fleet what happened to a server. Returns false if the fleet already knew.
    pub(super) fn on_event(&mut self, id: ServerId, event: Event) -> bool {
        self.change_fleet(|fleet, now, actions| fleet.on(now, id, event, actions))
    }

    /// The tasks that the supervisor has not collected yet.
    pub(super) const fn tasks(&mut self) -> &mut Vec<Task> {
        &mut self.tasks
    }

    #[cfg(test)]
    pub(super) const fn waiting_tasks(&self) -> usize {
        self.tasks.len()
    }

    pub(super) const fn wake(&mut self) {
        self.effects.must_wake = true;
    }

    pub(super) fn log(&mut self, line: LogLine) {
        self.effects.log.push(line);
    }

    pub(super) fn advise_once(&mut self, advice: Advice, text: String) {
        if self.given_advice.insert(advice) {
            self.log(LogLine::Warning(text));
        }
    }

    /// How many processes have not been confirmed to work yet.
    pub(super) fn unstarted(&self) -> u32 {
        if self.wanted.is_some() {
            self.fleet.unstarted()
        } else {
            0
        }
    }

    /// `None` if servers never sleep, or if Hits must reach a slot to be told why no server can start.
    pub(super) fn demand(&self) -> Option<Demand> {
        if self.wanted.is_none() || self.attempt.failure.is_some() {
            return None;
        }
        self.fleet.demand()
    }
}
