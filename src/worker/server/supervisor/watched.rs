//! The states of a server, as the supervisor sees them.
//!
//! ```text
//!                  ┌──► Loading ──┐
//!                  │              ▼
//! with --preload:  AwaitingTemplate ◄──► AwaitingCopy
//!                                             │
//!                                             ▼
//! without it:                              Starting ──► Running
//! ```
//!
//! A bare template is optional, so its server may also go from `AwaitingTemplate` or `Loading` to `Starting`.

use std::sync::Arc;
use std::time::Duration;

use zhit_core::fleet::TemplateId;
use zhit_core::protocol::Moment;
use zhit_core::protocol::time::earliest;

use super::accept_test::AcceptTest;
use super::channel::Loading;
use super::process::SupervisedProcess;
use super::template::ForkRequest;
use super::traceback_pipe::TracebackPipe;
use crate::layout::{Server, ServerAddress};
use crate::net::{Interest, Poll};
use crate::os::clock;
use crate::worker::server::shared::endpoint::Endpoint;
use crate::worker::server::shared::{Launch, ServerEvent};

/// How often to check whether the group of a stopped wrapper has ended, if the kernel cannot report it.
const GROUP_EVERY: Duration = Duration::from_millis(10);

pub(super) enum WatchedServer {
    /// A server that runs elsewhere.
    Address {
        server: Arc<Server>,
        accept_test: Option<AcceptTest>,
    },
    /// The server's socket exists, but no template is ready to fork it yet. The accept test is paused until the server
    /// has a process.
    AwaitingTemplate(AcceptTest),
    /// Its process is loading the code, and will become a template.
    Loading(Box<LoadingTemplate>),
    /// A template is forking its process.
    AwaitingCopy(Box<OrderedCopy>),
    /// Its process exists, and its first accept test is under way.
    Starting(Box<ListeningProcess>, AcceptTest),
    /// Its first accept test is over. It is tested again if it closes a connection without a reply.
    Running(Box<ListeningProcess>, Option<AcceptTest>),
}

/// A server process and the socket from which it accepts connections.
pub(super) struct ListeningProcess {
    pub(super) process: SupervisedProcess,
    pub(super) endpoint: Arc<Endpoint>,
}

pub(super) struct LoadingTemplate {
    pub(super) launch: Launch,
    pub(super) process: SupervisedProcess,
    pub(super) loading: Loading,
    /// This accept test succeeds only if the program starts serving instead of becoming a template.
    pub(super) accept_test: AcceptTest,
}

impl LoadingTemplate {
    /// Lets the process carry on as an ordinary server, which it has chosen over becoming a bare template.
    pub(super) fn into_server(self, events: &mut Vec<ServerEvent>) -> WatchedServer {
        events.push(ServerEvent::TemplateDeclined(self.launch.id));
        let (process, endpoint) = (self.process, self.launch.endpoint);
        WatchedServer::Starting(Box::new(ListeningProcess { process, endpoint }), self.accept_test)
    }
}

pub(super) struct OrderedCopy {
    pub(super) launch: Launch,
    pub(super) template: TemplateId,
    pub(super) order: ForkRequest,
    pub(super) accept_test: AcceptTest,
}

impl WatchedServer {
    pub(super) fn process(&self) -> Option<&SupervisedProcess> {
        match self {
            Self::Loading(template) => Some(&template.process),
            Self::Starting(listening, _) | Self::Running(listening, _) => Some(&listening.process),
            Self::Address { .. } | Self::AwaitingTemplate(_) | Self::AwaitingCopy(_) => None,
        }
    }

    pub(super) fn process_mut(&mut self) -> Option<&mut SupervisedProcess> {
        match self {
            Self::Loading(template) => Some(&mut template.process),
            Self::Starting(listening, _) | Self::Running(listening, _) => Some(&mut listening.process),
            Self::Address { .. } | Self::AwaitingTemplate(_) | Self::AwaitingCopy(_) => None,
        }
    }

    /// The accept test, if there is one and it is not paused.
    pub(super) fn active_test(&self) -> Option<&AcceptTest> {
        match self {
            Self::Address { accept_test, .. } | Self::Running(_, accept_test) => accept_test.as_ref(),
            Self::Loading(template) => Some(&template.accept_test),
            Self::Starting(_, accept_test) => Some(accept_test),
            Self::AwaitingTemplate(_) | Self::AwaitingCopy(_) => None,
        }
    }

    /// Abandons the order for a copy, if there is one.
    pub(super) fn without_order(self) -> Self {
        match self {
            Self::AwaitingCopy(copy) => Self::AwaitingTemplate(copy.accept_test),
            other => other,
        }
    }

    /// Keeps the address of a host name fresh, and discards a late answer to a broadcast.
    pub(super) fn maintain_connections(&self) {
        match self {
            Self::Address { server, .. } => {
                if let Some(ServerAddress::Tcp(name)) = server.address() {
                    // This begins a lookup if the last one is old. The next connection reports any error.
                    let _ = name.addresses();
                }
            }
            Self::Starting(listening, _) | Self::Running(listening, _) => listening.endpoint.discard_late_answer(),
            Self::AwaitingTemplate(_) | Self::Loading(_) | Self::AwaitingCopy(_) => {}
        }
    }

    pub(super) fn wait_for<'a>(&'a self, poll: &mut Poll<'a>) {
        if let Some(process) = self.process() {
            poll.fd(&process.leader, Interest::READ.when(!process.lingers));
            if let Some(member) = &process.last_member {
                poll.fd(member, Interest::READ);
            }
            process.output.output_pipe.add_to(poll, true);
            if let Some(pipe) = &process.traceback_pipe {
                pipe.wait_for(poll);
            }
        }
        if let Some(connection) = self.active_test().and_then(AcceptTest::awaited) {
            poll.fd(connection, Interest::READ);
        }
        let channel = match self {
            Self::Loading(template) => template.loading.channel.as_ref(),
            Self::AwaitingCopy(copy) => Some(&copy.order.link),
            _ => None,
        };
        if let Some(channel) = channel {
            poll.fd(channel, Interest::READ);
        }
    }

    pub(super) fn next_deadline(&self) -> Option<Moment> {
        let polls_group = self
            .process()
            .is_some_and(|one| one.lingers && one.last_member.is_none());
        let group_check = polls_group.then(|| clock::now() + GROUP_EVERY);
        let pipe = self.process().and_then(|process| process.traceback_pipe.as_ref());
        let checks = earliest(group_check, pipe.and_then(TracebackPipe::next_deadline));
        earliest(self.active_test().map(AcceptTest::next_deadline), checks)
    }
}
