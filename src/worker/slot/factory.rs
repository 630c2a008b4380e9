//! Provides a slot's handlers: a new process, a builtin, a program kept from an earlier Hit (`--reuse`), or one that
//! was started in advance (`--warm`).

use std::sync::Arc;
use std::time::Duration;

use zhit_core::health::{Availability, StartTest};
use zhit_core::protocol::message::Readiness;
use zhit_core::protocol::time::earliest;
use zhit_core::protocol::{Moment, SlotId};

use super::reused_program::ReusedProgram;
use super::warm_programs::WarmPrograms;
use crate::layout::Handler;
use crate::net::Poll;
use crate::os::clock;
use crate::worker::generation::Generation;
use crate::worker::handler::{self, Coprocess, Reason, RequestContext, RunningHandler};
use crate::worker::shared::{ShutdownOrder, WorkerShared};
use crate::worker::start_test::{Candidate, StartReporter};

/// The result of asking for a handler.
pub(super) enum Provided {
    /// A handler for one request.
    Single(Box<dyn RunningHandler>),
    /// A handler for the whole Hit.
    Coprocess(Box<Coprocess>),
    /// The reused program is still running `--reset` or a start that may be stuck, or it is being replaced. Ask again
    /// once that has finished.
    Later,
}

/// A slot's part in replacing a reused program. The old one may hold a lock, so the two never run together.
enum Replacement {
    /// The slot was chosen for a reload's test, and waits for its old programs to exit.
    Clearing(Candidate, StartReporter),
    /// The slot waits for the verdict on the candidate that it has started.
    Testing(Candidate),
    /// The slot waits for a program to exit that was refused or has lost a file.
    Exiting,
}

/// Starts handlers, and owns the programs that have no Hit.
pub(super) struct HandlerFactory {
    worker: Arc<WorkerShared>,
    slot: SlotId,
    reused: ReusedProgram,
    warm: WarmPrograms,
    replacement: Option<Replacement>,
}

impl HandlerFactory {
    pub(super) fn new(worker: &Arc<WorkerShared>, slot: SlotId) -> Self {
        Self {
            worker: Arc::clone(worker),
            slot,
            reused: ReusedProgram::new(Arc::clone(worker), slot),
            warm: WarmPrograms::new(Arc::clone(worker), slot),
            replacement: None,
        }
    }

    /// Provides a handler for a Hit that has none. A handler that cannot be started fails its request with the reason.
    pub(super) fn provide(
        &mut self,
        options: &Arc<Generation>,
        context: &RequestContext<'_>,
        timeout_at: Option<Moment>,
    ) -> Provided {
        let now = clock::now();
        let provided = match &options.handler {
            // The slot connected before it accepted the Hit, and that connection serves the whole Hit.
            Handler::Server(_) => Err("the connection to the server has ended".to_owned()),
            Handler::Coprocess { .. } => self.provide_coprocess(now, options, context, timeout_at),
            handler => {
                let context = RequestContext {
                    fails_on_stderr: options.fails_on_stderr,
                    ..context.clone()
                };
                Ok(Provided::Single(handler::start(handler, &options.dir, &context, now)))
            }
        };
        provided.unwrap_or_else(|cause| Provided::Single(handler::not_started(cause)))
    }

    fn provide_coprocess(
        &mut self,
        now: Moment,
        options: &Arc<Generation>,
        context: &RequestContext<'_>,
        timeout_at: Option<Moment>,
    ) -> Result<Provided, String> {
        self.reused.turn(now);
        if self.replacement.is_none() && self.reused.retire_if_file_is_lost(now) {
            self.replacement = Some(Replacement::Exiting);
        }
        if options.handler.reuse().is_some() && self.makes_wait(timeout_at) {
            return Ok(Provided::Later);
        }
        let spare = self.reused.take(options).or_else(|| self.warm.take(now, options));
        let program = match spare {
            Some(spare) => spare,
            // The program may outlive this Hit, so it must not receive anything that belongs to the Hit.
            None if options.handler.reuse().is_some() => self.warm.start(now, options)?,
            None => {
                let program = Coprocess::start(&options.handler, &options.dir, context, now)?;
                return Ok(Provided::Coprocess(Box::new(program)));
            }
        };
        // Rule O2: record the handler before it gets any input.
        let file = self.worker.presence.file().slot(self.slot.number);
        file.set_group(program.pid().unwrap_or(0), program.started_at);
        Ok(Provided::Coprocess(Box::new(program)))
    }

    /// Keeps the program of a finished Hit, or returns it if it must exit with that Hit.
    pub(super) fn keep(&mut self, program: Box<Coprocess>, options: &Arc<Generation>) -> Result<(), Box<Coprocess>> {
        self.reused.keep(clock::now(), program, options)
    }

    /// Keeps a program whose request has failed while it was still starting.
    pub(super) fn keep_spared(&mut self, program: Coprocess, options: &Arc<Generation>) {
        self.reused.keep_new(clock::now(), program, options);
    }

    /// What the next Hit would find.
    pub(super) fn readiness(&self) -> Readiness {
        if self.reused.is_resetting() {
            Readiness::Resetting
        } else if self.reused.is_starting() || self.is_replacing() {
            Readiness::Starting
        } else if self.reused.has_program() || self.warm.has_reusable_program() {
            Readiness::Ready
        } else {
            Readiness::Usual
        }
    }

    /// Whether a request with this deadline would get [`Provided::Later`].
    pub(super) fn makes_wait(&self, timeout_at: Option<Moment>) -> bool {
        self.is_replacing() || self.reused.makes_wait(timeout_at)
    }

    /// Whether the slot is between two reused programs.
    pub(super) fn is_replacing(&self) -> bool {
        match self.replacement {
            None => false,
            Some(Replacement::Exiting) => self.has_exiting_programs(),
            // The control thread may have ended the test since the last turn.
            Some(_) => self.worker.candidate().is_some() || self.has_exiting_programs(),
        }
    }

    /// The options for a Hit that has no program yet, if it was leased while this slot tested them.
    pub(super) fn tested_options(&self, leased: &Arc<Generation>) -> Option<Arc<Generation>> {
        let is_newer = |own: &&Arc<Generation>| !Arc::ptr_eq(own, leased) && self.worker.is_current(own);
        leased
            .handler
            .reuse()
            .and(self.reused.options().filter(is_newer))
            .cloned()
    }

    /// Whether programs that have served Hits are still exiting.
    pub(super) fn has_exiting_programs(&self) -> bool {
        self.reused.has_exiting_programs()
    }

    /// Runs a turn for the programs that have no Hit.
    pub(super) fn turn(&mut self, now: Moment) {
        self.reused.turn(now);
        self.warm.turn(now);
    }

    /// Takes part in the test that follows a reload, and starts its candidate if this slot is chosen.
    pub(super) fn test_start(&mut self, has_hit: bool) {
        let candidate = self.worker.candidate();
        if candidate.is_none() && self.replacement.is_none() {
            return;
        }
        let now = clock::now();
        // A Hit that waits for a replacement has no program yet, so it can wait for another test too.
        let availability = self.availability(has_hit && !self.is_replacing());
        if let Some(candidate) = &candidate
            && let Some(reporter) = candidate.test.on_slot(self.slot.number, availability)
        {
            self.warm.clear();
            self.reused.retire(now, &Reason::Reloaded);
            self.replacement = Some(Replacement::Clearing(candidate.clone(), reporter));
        }
        let is_wanted = |own: &Candidate| candidate.as_ref().is_some_and(|one| Arc::ptr_eq(&one.test, &own.test));
        self.replacement = match self.replacement.take() {
            Some(Replacement::Clearing(own, reporter)) if is_wanted(&own) && !self.has_exiting_programs() => {
                self.start_candidate(now, &own, reporter);
                Some(Replacement::Testing(own))
            }
            Some(Replacement::Clearing(own, reporter)) if is_wanted(&own) => Some(Replacement::Clearing(own, reporter)),
            Some(Replacement::Testing(own)) if is_wanted(&own) => Some(Replacement::Testing(own)),
            Some(_) if self.has_exiting_programs() => Some(Replacement::Exiting),
            _ => None,
        };
        if has_hit && self.is_replacing() {
            self.reused.limit_start(now);
        }
    }

    fn start_candidate(&mut self, now: Moment, candidate: &Candidate, reporter: StartReporter) {
        let Candidate { generation, test } = candidate;
        test.update(StartTest::on_cleared);
        match self.warm.start(now, generation) {
            Ok(mut program) => {
                program.start_reporter = Some(reporter);
                self.reused.keep_new(now, program, generation);
            }
            Err(_) if self.worker.find_shortage(generation).is_some() => test.update(StartTest::on_shortage),
            Err(cause) => reporter.fail(&cause),
        }
    }

    fn availability(&self, has_hit: bool) -> Availability {
        if has_hit || self.worker.has_order(ShutdownOrder::Drain) {
            Availability::Busy
        } else if self.reused.programs().next().is_some() || !self.warm.is_empty() {
            Availability::Occupied
        } else {
            Availability::Empty
        }
    }

    /// Starts a warm program if one is missing. If `expects_return`, the current Hit's program will be kept and counts
    /// as a warm one.
    pub(super) fn keep_warm(&mut self, expects_return: bool) {
        let reused = usize::from(expects_return || self.reused.has_program() || self.is_replacing());
        self.warm.replenish(reused);
    }

    /// Stops all programs that have no Hit, because the worker's grace period has expired.
    pub(super) fn abandon(&mut self, now: Moment, grace: Duration) {
        self.warm.clear();
        self.reused.abandon(now, grace);
    }

    pub(super) fn wait_for<'a>(&'a self, poll: &mut Poll<'a>) {
        for program in self.reused.programs().chain(self.warm.initializing()) {
            program.wait_for(usize::MAX, poll);
        }
    }

    /// When the next turn is due. No warm program starts while a request `is_running`.
    pub(super) fn next_deadline(&self, is_running: bool) -> Option<Moment> {
        let programs = self.reused.programs().chain(self.warm.initializing());
        let turn_at = programs.filter_map(RunningHandler::next_deadline).min();
        let check_at = if is_running { None } else { self.warm.check_at() };
        earliest(turn_at, check_at)
    }
}
