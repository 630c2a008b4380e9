//! Finds out whether new servers work, and whether running ones still accept their connections.

use std::ops::ControlFlow;
use std::os::fd::OwnedFd;
use std::sync::Arc;

use zhit_core::diagnosis::Symptom;
use zhit_core::fleet::{Interface, ServerId};
use zhit_core::protocol::{Moment, SocketFraming};

use super::accept_test::{AcceptTest, Finding, Ready};
use super::process::SupervisedProcess;
use super::watched::{ListeningProcess, LoadingTemplate, WatchedServer};
use crate::layout::{Server, ServerAddress};
use crate::os::{Debugged, clock};
use crate::worker::crashes::Ending;
use crate::worker::process::debugger::LOOK_EVERY;
use crate::worker::server::shared::endpoint::Endpoint;
use crate::worker::server::shared::{Context, Launch, ServerEvent};

#[derive(Default)]
pub(super) struct AcceptTester {
    /// Whether the last server that passed an accept test announced its readiness itself. If so, the next one probably
    /// will.
    expects_ready: bool,
}

/// The server that an accept test is talking to.
enum Target<'a> {
    Address(Option<&'a ServerAddress>),
    Process(&'a mut SupervisedProcess, &'a Endpoint),
}

enum Progress {
    Continues(AcceptTest),
    Works {
        connection: Option<OwnedFd>,
        has_announced_ready: bool,
        interface: Option<Interface>,
    },
    Failed,
}

impl AcceptTester {
    /// The accept test for a new process, which will accept `connection`.
    pub(super) fn first_test(&self, now: Moment, connection: OwnedFd, launch: &Launch) -> AcceptTest {
        let has_frames = launch.server.framing == SocketFraming::Zhit;
        let mut accept_test = AcceptTest::of_process(now, connection, has_frames);
        if launch.is_trusted {
            accept_test = accept_test.without_hold_time();
        }
        if has_frames {
            let ready = if launch.is_trusted && self.expects_ready {
                Ready::Expected
            } else {
                Ready::Possible
            };
            accept_test = accept_test.with_ready(ready);
        }
        accept_test
    }

    /// Continues the accept test of a server, and returns the server's next state. `None` means that its process has
    /// been dropped.
    pub(super) fn advance(
        &mut self,
        now: Moment,
        context: &Context,
        id: ServerId,
        watched: WatchedServer,
        events: &mut Vec<ServerEvent>,
    ) -> Option<WatchedServer> {
        let next = match watched {
            WatchedServer::Address {
                server,
                accept_test: Some(accept_test),
            } => {
                let progress = check(now, context, id, accept_test, Target::Address(server.address()), events);
                let accept_test = self.report(id, progress, None, events);
                WatchedServer::Address { server, accept_test }
            }
            WatchedServer::Starting(mut listening, accept_test) => {
                let progress = check(now, context, id, accept_test, listening.target(), events);
                match self.report(id, progress, Some(&mut listening.process), events) {
                    Some(accept_test) => WatchedServer::Starting(listening, accept_test),
                    None => WatchedServer::Running(listening, None),
                }
            }
            WatchedServer::Running(mut listening, Some(accept_test)) => {
                let progress = check(now, context, id, accept_test, listening.target(), events);
                let accept_test = self.report(id, progress, Some(&mut listening.process), events);
                WatchedServer::Running(listening, accept_test)
            }
            // A library that does not know of bare templates serves without declining.
            WatchedServer::Loading(template) if template.loading.is_bare && !template.launch.endpoint.has_waiting() => {
                template.into_server(events)
            }
            WatchedServer::Loading(template) => return advance_loading(now, context, *template, events),
            untested => untested,
        };
        Some(next)
    }

    /// Reports a server that works. Returns the accept test if it is not over.
    fn report(
        &mut self,
        id: ServerId,
        progress: Progress,
        mut process: Option<&mut SupervisedProcess>,
        events: &mut Vec<ServerEvent>,
    ) -> Option<AcceptTest> {
        match progress {
            Progress::Continues(accept_test) => return Some(accept_test),
            Progress::Works {
                connection,
                has_announced_ready,
                interface,
            } => {
                self.expects_ready = has_announced_ready;
                if let Some(process) = &mut process
                    && let Some(source) = process.source.take()
                    && !source.on_works(id, &process.info, events)
                {
                    return None;
                }
                let bytes = process.map_or(0, SupervisedProcess::on_accept_test_passed);
                events.push(ServerEvent::Listed(id, interface));
                events.push(ServerEvent::Works { id, connection, bytes });
            }
            Progress::Failed => {}
        }
        None
    }
}

impl ListeningProcess {
    fn target(&mut self) -> Target<'_> {
        Target::Process(&mut self.process, &self.endpoint)
    }
}

/// A process that should become a template must not accept connections.
fn advance_loading(
    now: Moment,
    context: &Context,
    template: LoadingTemplate,
    events: &mut Vec<ServerEvent>,
) -> Option<WatchedServer> {
    let LoadingTemplate {
        launch,
        mut process,
        loading,
        accept_test,
    } = template;
    let target = Target::Process(&mut process, &launch.endpoint);
    match check(now, context, launch.id, accept_test, target, events) {
        Progress::Continues(accept_test) => Some(WatchedServer::Loading(Box::new(LoadingTemplate {
            launch,
            process,
            loading,
            accept_test,
        }))),
        Progress::Works { .. } => {
            events.push(ServerEvent::NoTemplate(launch.id));
            None
        }
        // The process is exiting or will be stopped, and stays watched until then.
        Progress::Failed => {
            let endpoint = launch.endpoint;
            Some(WatchedServer::Running(
                Box::new(ListeningProcess { process, endpoint }),
                None,
            ))
        }
    }
}

/// Continues an accept test, and reports any symptom that it finds.
fn check(
    now: Moment,
    context: &Context,
    id: ServerId,
    accept_test: AcceptTest,
    target: Target<'_>,
    events: &mut Vec<ServerEvent>,
) -> Progress {
    let (checked, process) = match target {
        Target::Address(address) => (accept_test.check(now, address, false, context.wait_max()), None),
        Target::Process(process, endpoint) => {
            let checked = accept_test.check(now, None, endpoint.has_waiting(), context.wait_max());
            (checked, Some(process))
        }
    };
    let finding = match checked {
        ControlFlow::Continue(accept_test) => {
            let (waited, must_close) = accept_test.waits_for(now);
            // Look for a debugger only once the patience has run out, because the check takes milliseconds and most
            // servers start before then.
            let is_held = waited >= context.timing.patience
                && process.is_some_and(|process| process.info.debugger.look(now) == Debugged::Held);
            let symptom = Symptom::AcceptTestWaits {
                waited,
                must_close,
                is_held,
            };
            events.push(ServerEvent::Symptom(id, symptom));
            return Progress::Continues(accept_test);
        }
        ControlFlow::Break(finding) => finding,
    };
    // A Hit must never get a process that is already too large. The next turn reports its exit.
    if process.as_ref().is_some_and(|process| process.is_over_memory_limit()) {
        return Progress::Failed;
    }
    let symptom = match finding {
        Finding::Works {
            connection,
            has_announced_ready,
            interface,
        } => {
            return Progress::Works {
                connection,
                has_announced_ready,
                interface,
            };
        }
        Finding::Closes => Symptom::Closes,
        Finding::Unreachable(error) => Symptom::Unreachable(error.to_string()),
    };
    // If the process is ending, its exit is the better explanation, and the next turn reports it.
    let is_ending = process.is_some_and(|process| process.ending != Ending::No || process.leader.exit().is_some());
    if !is_ending {
        events.push(ServerEvent::Symptom(id, symptom));
    }
    Progress::Failed
}

/// Begins to test a server that runs elsewhere.
pub(super) fn begin_at_address(server: Arc<Server>, has_hung: bool) -> WatchedServer {
    // Some servers ban hosts that connect and send nothing, so the accept test normally leaves its connection open for
    // a Hit.
    let must_close = has_hung && server.framing == SocketFraming::Zhit;
    let accept_test = Some(AcceptTest::of_address(clock::now(), must_close));
    WatchedServer::Address { server, accept_test }
}

/// Tests a server that used to work.
pub(super) fn recheck(watched: &mut WatchedServer) {
    let now = clock::now();
    match watched {
        WatchedServer::Address { accept_test, .. } => *accept_test = Some(AcceptTest::of_address(now, false)),
        WatchedServer::Running(listening, accept_test) => {
            if let Ok(Some((connection, _))) = listening.endpoint.connect() {
                *accept_test = Some(AcceptTest::of_process(now, connection, false));
            }
        }
        _ => {}
    }
}

/// Detects a process that is not accepting the connections of Hits.
pub(super) fn check_backlog(now: Moment, context: &Context, watched: &mut WatchedServer) -> Option<Symptom> {
    let (listening, is_starting) = match watched {
        WatchedServer::Starting(listening, _) => (listening, true),
        WatchedServer::Running(listening, _) => (listening, false),
        _ => return None,
    };
    let waited = listening.endpoint.waiting_for(now, is_starting);
    let SupervisedProcess { info, held_since, .. } = &mut listening.process;
    if waited >= LOOK_EVERY && info.debugger.look(now) == Debugged::Held {
        let since = *held_since.get_or_insert(now);
        return Some(Symptom::Held {
            held_for: now.since(since),
            is_tool: info.debugger.is_tool(),
        });
    }
    *held_since = None;
    // This avoids the check for a debugger below, which takes milliseconds.
    if waited < context.timing.patience {
        return None;
    }
    Some(Symptom::HitsWait {
        waited,
        held_ago: info.debugger.held_at(now).map(|at| now.since(at)),
    })
}
