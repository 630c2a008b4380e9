//! The kinds of handler that a slot's Hit can have, or wait for.

use std::time::Duration;

use zhit_core::protocol::Moment;

use crate::worker::handler::{Coprocess, RunningHandler};
use crate::worker::server::{Connecting, ServerConnection};

/// The handler of a Hit.
#[derive(Default)]
pub(super) enum HitHandler {
    /// The next request will start one, or a `Loan` holds the connection to the server.
    #[default]
    None,
    /// The slot is connecting to a server.
    Connecting(Connecting),
    /// A connection to a server, for the whole Hit.
    Server(Box<ServerConnection>),
    /// A program or a builtin, for one request.
    Single(Box<dyn RunningHandler>),
    /// A program for the whole Hit.
    Coprocess(Box<Coprocess>),
    /// A request waits until the kept program has answered `--reset`, has finished starting, or has been replaced.
    AwaitingProgram(WaitingRequest),
}

/// A request that has started, but has no handler yet.
#[derive(Clone, Copy)]
pub(super) struct WaitingRequest {
    pub(super) seq: u64,
    pub(super) timeout: Option<Duration>,
    pub(super) timeout_at: Option<Moment>,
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
}
