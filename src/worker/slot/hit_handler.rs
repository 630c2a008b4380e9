//! The kinds of handler that a slot's Hit can have, or wait for.

use std::sync::Arc;
use std::time::Duration;

use zhit_core::health::{Crash, Event};
use zhit_core::protocol::{Moment, Status};
use zhit_core::slot::{End, Hit};

use crate::worker::generation::Generation;
use crate::worker::handler::{Coprocess, RunningHandler};
use crate::worker::journal::HandlerAccount;
use crate::worker::server::{Connecting, ServerConnection};
use crate::worker::shared::WorkerShared;

/// The handler of a Hit.
#[derive(Default)]
pub(super) enum HitHandler {
    /// The next request will start one, or a `Loan` holds the connection to the server.
    #[default]
    None,
    /// The slot is connecting to a server.
    Connecting(Box<Connecting>),
    /// A connection to a server, for the whole Hit.
    Server(Box<ServerConnection>),
    /// A program or a builtin, for one request.
    Single(Box<dyn RunningHandler>),
    /// A program for the whole Hit.
    Coprocess(Box<Coprocess>),
    /// A request waits until the reused program has answered `--reset`, has finished starting, or has been replaced.
    AwaitingProgram(WaitingRequest),
}

/// A request that has started, but has no handler yet.
#[derive(Clone, Copy)]
pub(super) struct WaitingRequest {
    pub(super) seq: u64,
    pub(super) timeout: Option<Duration>,
    pub(super) timeout_at: Option<Moment>,
}

/// What a slot must still look after once it has finished with a handler.
pub(super) enum FinishedHandler {
    /// A program that may serve a later Hit.
    Spared(Box<Coprocess>),
    /// A handler whose processes may still be exiting.
    Ended(Box<dyn RunningHandler>),
}

impl HitHandler {
    pub(super) fn get(&self) -> Option<&dyn RunningHandler> {
        match self {
            Self::None | Self::Connecting(_) | Self::AwaitingProgram(_) => None,
            Self::Server(connection) => Some(&**connection),
            Self::Single(handler) => Some(&**handler),
            Self::Coprocess(program) => Some(&**program),
        }
    }

    pub(super) fn get_mut(&mut self) -> Option<&mut dyn RunningHandler> {
        match self {
            Self::None | Self::Connecting(_) | Self::AwaitingProgram(_) => None,
            Self::Server(connection) => Some(&mut **connection),
            Self::Single(handler) => Some(&mut **handler),
            Self::Coprocess(program) => Some(&mut **program),
        }
    }

    /// The handler, if it runs in this worker or as its child.
    pub(super) fn into_own(self) -> Option<Box<dyn RunningHandler>> {
        match self {
            Self::Single(handler) => Some(handler),
            Self::Coprocess(program) => Some(program),
            _ => None,
        }
    }

    pub(super) const fn server(&self) -> Option<&ServerConnection> {
        match self {
            Self::Server(connection) => Some(connection),
            _ => None,
        }
    }

    /// What the journal needs to know about the request that has just ended.
    pub(super) fn account(&self, hit: &Hit) -> HandlerAccount {
        match self {
            Self::Server(server) => account_of_server(server, hit),
            _ => HandlerAccount {
                crash: self
                    .get()
                    .is_some_and(RunningHandler::has_crashed)
                    .then_some(Crash::New),
                ..HandlerAccount::default()
            },
        }
    }

    /// Reports what the handler knows about its end, or that of its request. `options` are those of the Hit.
    pub(super) fn on_end(
        &mut self,
        now: Moment,
        hit: &mut Hit,
        end: &End,
        worker: &WorkerShared,
        options: &Arc<Generation>,
    ) {
        match self {
            Self::Server(_) => on_end_of_server(end, worker),
            Self::Coprocess(program) => {
                on_end_of_coprocess(program, hit);
                if let Some(cause) = program.start_failure()
                    && worker.is_current(options)
                {
                    worker.health.on(now, Event::StartFailed(cause.to_owned()));
                }
            }
            Self::None | Self::Connecting(_) | Self::Single(_) | Self::AwaitingProgram(_) => {}
        }
        if self.get().is_some_and(RunningHandler::may_have_missed_request) {
            hit.on_request_possibly_missed();
        }
    }

    /// Removes the handler, which will serve no further request of this Hit.
    pub(super) fn take_finished(&mut self) -> Option<FinishedHandler> {
        match std::mem::take(self) {
            Self::Coprocess(program) if program.is_spared() => Some(FinishedHandler::Spared(program)),
            handler => handler.into_own().map(FinishedHandler::Ended),
        }
    }
}

fn account_of_server(server: &ServerConnection, hit: &Hit) -> HandlerAccount {
    let (call, has_lost_call) = server.last_call();
    // An idle Hit counts no crash, so it must leave that to the Hits whose requests were lost.
    let crash = if !server.has_crashed() {
        None
    } else if hit.is_running() && server.count_crash() {
        Some(Crash::Counted)
    } else {
        Some(Crash::New)
    };
    HandlerAccount {
        call,
        has_lost_call,
        crash,
        has_died: server.has_died(),
    }
}

fn on_end_of_server(end: &End, worker: &WorkerShared) {
    if let (Some(sandbox), Some((Status::Exit(_) | Status::Failed(_), _))) = (&worker.sandbox, &end.reply) {
        sandbox.explain_in_log();
    }
}

fn on_end_of_coprocess(program: &mut Coprocess, hit: &mut Hit) {
    if let Some(exit) = program.program_exit() {
        hit.on_program_exit(exit);
    }
    if hit.is_running() && !hit.is_running_for_client() {
        program.on_client_left();
    }
}
