//! The supervisor's tasks. Each carries everything that is needed to perform it, so the supervisor never looks back
//! into the state.

use std::os::fd::OwnedFd;
use std::sync::{Arc, Weak};

use zhit_core::fleet::{Comparison, ServerId, TemplateId};
use zhit_core::protocol::Moment;

use super::diagnosis::Diagnosis;
use super::endpoint::Endpoint;
use super::program::KeptProgram;
use crate::layout::Server;

/// The supervisor performs these in order.
pub(crate) enum Task {
    /// Forget the output of earlier starts, because all servers are being replaced.
    BeginAttempt,
    /// Test the server at an address. If it `has_hung`, the accept test also checks that it closes connections again.
    Connect {
        id: ServerId,
        server: Arc<Server>,
        has_hung: bool,
    },
    /// Create the socket and start the process. With a template, `Load`, `Copy` or `Bypass` provides it later.
    Start(Launch),
    /// Begin to compare the interface of a new release with the old one.
    Compare(Comparison),
    /// Test a working server again, because it closed a Hit's connection without a reply.
    Recheck(ServerId),
    /// Refuse the connections that a running process has not accepted.
    MoveWaiting(Arc<Endpoint>),
    /// Discard the output on the connection of a finished Hit, and report when the server closes it or misses the
    /// deadline.
    AwaitClose {
        connection: Weak<OwnedFd>,
        until: Option<Moment>,
    },
    /// Begin the report about a hung process, then hand the diagnosis back.
    ReadStacks(Box<Diagnosis>),
    Stop(ServerId),
    Abort(ServerId),
    Kill(ServerId),
    /// The server has failed and will start again: close its socket.
    Refuse(ServerId, Option<Arc<Endpoint>>),
    /// The server has exited and will not restart: close its socket and forget it.
    Remove(ServerId, Option<Arc<Endpoint>>),
    /// Start a template as the process of this server.
    Load(Launch),
    /// The template that this server loaded now has an id.
    KeepTemplate(ServerId, TemplateId),
    /// Order a copy of the template for this server.
    Copy(TemplateId, Launch),
    /// Start the process of this server without a template.
    Bypass(Launch),
    /// A copy is overdue: report the template as broken, unless a debugger holds it.
    InspectTemplate(TemplateId),
    EndTemplate(TemplateId),
    KillTemplate(TemplateId),
}

/// Everything that the supervisor needs to give a server its process.
pub(crate) struct Launch {
    pub(crate) id: ServerId,
    pub(crate) server: Arc<Server>,
    pub(crate) endpoint: Arc<Endpoint>,
    /// The number of its position, from 1.
    pub(crate) number: u32,
    pub(crate) slots: u32,
    /// Whether the same program has just worked in this position, so that a shorter accept test is enough.
    pub(crate) is_trusted: bool,
    /// Whether the server must hand over the list of its methods.
    pub(crate) needs_interface: bool,
    /// Whether the fleet gives up if this start fails.
    pub(crate) is_only_attempt: bool,
    /// The number and the settings of the latest version, which is a newer one if this server belongs to the fallback.
    pub(crate) latest: (u64, Arc<Server>),
    /// `None` if the server starts whatever is installed.
    pub(crate) kept: Option<Kept>,
}

/// The kept program of a server's version.
pub(crate) struct Kept {
    pub(crate) program: Arc<KeptProgram>,
    /// See [`KeptVersion`](zhit_core::fleet::KeptVersion).
    pub(crate) is_fallback: bool,
}
