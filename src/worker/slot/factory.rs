//! Provides the handlers of a slot: a new process, a builtin, a program that an earlier Hit has left (`--reuse`), or one that was started
//! in advance (`--warm`).

use std::sync::Arc;
use std::time::Duration;

use zhit_core::protocol::time::earliest;
use zhit_core::protocol::{Moment, SlotId};

use super::kept_program::KeptProgram;
use super::warm_programs::WarmPrograms;
use crate::layout::Handler;
use crate::net::Poll;
use crate::os::clock;
use crate::worker::handler::{self, Coprocess, RequestContext, RunningHandler};
use crate::worker::options::WorkerOptions;
use crate::worker::shared::Worker;

/// The answer to a Hit that needs a handler.
pub(super) enum Provided {
    /// A handler for one request.
    Single(Box<dyn RunningHandler>),
    /// A handler for the whole Hit.
    Coprocess(Box<Coprocess>),
    /// The kept program is still running `--reset`. Ask again when that has ended.
    Later,
}

/// Starts handlers, and owns the programs that have no Hit.
pub(super) struct HandlerFactory {
    worker: Arc<Worker>,
    slot: SlotId,
    kept: KeptProgram,
    warm: WarmPrograms,
}

impl HandlerFactory {
    pub(super) fn new(worker: &Arc<Worker>, slot: SlotId) -> Self {
        Self {
            worker: Arc::clone(worker),
            slot,
            kept: KeptProgram::new(Arc::clone(worker), slot),
            warm: WarmPrograms::new(Arc::clone(worker), slot),
        }
    }

    /// The handler for a Hit that has none. If it cannot be started, it fails its request with the reason.
    pub(super) fn provide(&mut self, options: &Arc<WorkerOptions>, context: &RequestContext<'_>) -> Provided {
        let now = clock::now();
        let provided = match &options.handler {
            // The slot has connected before it accepted the Hit, and the connection serves the whole Hit.
            Handler::Server(_) => Err("the connection to the server has ended".to_owned()),
            Handler::Coprocess { .. } => self.provide_coprocess(now, options, context),
            handler => Ok(Provided::Single(handler::start(handler, context, now))),
        };
        provided.unwrap_or_else(|cause| Provided::Single(handler::not_started(cause)))
    }

    fn provide_coprocess(
        &mut self,
        now: Moment,
        options: &Arc<WorkerOptions>,
        context: &RequestContext<'_>,
    ) -> Result<Provided, String> {
        self.kept.turn(now);
        if self.kept.is_resetting() {
            return Ok(Provided::Later);
        }
        let spare = self.kept.take(options).or_else(|| self.warm.take(now, options));
        let program = match spare {
            Some(spare) => spare,
            // It may outlive this Hit, so it must get nothing that belongs to the Hit.
            None if options.handler.reuse().is_some() => self.warm.start(now, options)?,
            None => {
                let program = Coprocess::start(&options.handler, context, now)?;
                return Ok(Provided::Coprocess(Box::new(program)));
            }
        };
        // Rule O2: record the handler before it gets any input.
        let file = self.worker.presence.file().slot(self.slot.number);
        file.set_group(program.pid().unwrap_or(0), program.started_at);
        Ok(Provided::Coprocess(Box::new(program)))
    }

    /// Takes the program of a Hit that is over, or returns it if it must end with that Hit.
    pub(super) fn keep(&mut self, program: Box<Coprocess>, options: &Arc<WorkerOptions>) -> Result<(), Box<Coprocess>> {
        self.kept.keep(clock::now(), program, options)
    }

    /// Whether a Hit would have to wait for `--reset`.
    pub(super) fn is_resetting(&self) -> bool {
        self.kept.is_resetting()
    }

    /// Whether programs that have served Hits are still exiting.
    pub(super) fn has_exiting_programs(&self) -> bool {
        self.kept.has_exiting_programs()
    }

    /// Lets the programs without a Hit work.
    pub(super) fn turn(&mut self, now: Moment) {
        self.kept.turn(now);
        self.warm.turn(now);
    }

    /// Starts a missing warm program. `expects_return`: the current Hit's program will be kept, and so counts as one.
    pub(super) fn keep_warm(&mut self, expects_return: bool) {
        let reused = usize::from(expects_return || self.kept.has_program());
        self.warm.replenish(reused);
    }

    /// Ends all programs without a Hit, because the worker's grace is over.
    pub(super) fn abandon(&mut self, now: Moment, grace: Duration) {
        self.warm.clear();
        self.kept.abandon(now, grace);
    }

    pub(super) fn wait_for<'a>(&'a self, poll: &mut Poll<'a>) {
        for program in self.kept.programs().chain(self.warm.initializing()) {
            program.wait_for(usize::MAX, poll);
        }
    }

    /// When the next turn is due. No warm program starts while a request `is_running`.
    pub(super) fn next_deadline(&self, is_running: bool) -> Option<Moment> {
        let programs = self.kept.programs().chain(self.warm.initializing());
        let turn_at = programs.filter_map(RunningHandler::next_deadline).min();
        let check_at = if is_running { None } else { self.warm.check_at() };
        earliest(turn_at, check_at)
    }
}
