//! Finds out whether new servers work, and whether running ones still accept their connections.

use std::ops::ControlFlow;
use std::os::fd::OwnedFd;
use std::sync::Arc;

use zhit_core::diagnosis::Symptom;
use zhit_core::fleet::ServerId;
use zhit_core::protocol::{Moment, SocketFraming};

use super::accept_test::{AcceptTest, Finding};
use super::process::SupervisedProcess;
use super::watched::{ListeningProcess, LoadingTemplate, Watched};
use crate::layout::{Server, ServerAddress};
use crate::os::{Debugged, clock};
use crate::worker::crashes::Ending;
use crate::worker::server::shared::debugger::LOOK_EVERY;
use crate::worker::server::shared::endpoint::Endpoint;
use crate::worker::server::shared::{Context, Launch, News};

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
        has_said_so: bool,
    },
    Failed,
}

impl AcceptTester {
    /// The accept test for a new process, which will accept `connection`.
    pub(super) fn first_test(&self, now: Moment, connection: OwnedFd, launch: &Launch) -> AcceptTest {
        let has_frames = launch.server.framing == SocketFraming::Zhit;
        let mut accept_test = AcceptTest::of_process(now, connection, has_frames);
        if launch.is_trusted {
            accept_test = accept_test.trusting();
        }
        if has_frames {
            accept_test = accept_test.believing(launch.is_trusted && self.expects_ready);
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
        watched: Watched,
        news: &mut Vec<News>,
    ) -> Option<Watched> {
        let next = match watched {
            Watched::Address {
                server,
                accept_test: Some(accept_test),
            } => {
                let progress = check(now, context, id, accept_test, Target::Address(server.address()), news);
                let accept_test = self.report(id, progress, None, news);
                Watched::Address { server, accept_test }
            }
            Watched::Starting(mut listening, accept_test) => {
                let progress = check(now, context, id, accept_test, listening.target(), news);
                match self.report(id, progress, Some(&mut listening.process), news) {
                    Some(accept_test) => Watched::Starting(listening, accept_test),
                    None => Watched::Running(listening, None),
                }
            }
            Watched::Running(mut listening, Some(accept_test)) => {
                let progress = check(now, context, id, accept_test, listening.target(), news);
                let accept_test = self.report(id, progress, Some(&mut listening.process), news);
                Watched::Running(listening, accept_test)
            }
            Watched::Loading(template) => return advance_loading(now, context, *template, news),
            untested => untested,
        };
        Some(next)
    }

    /// Reports a server that works. Returns the accept test if it is not over.
    fn report(
        &mut self,
        id: ServerId,
        progress: Progress,
        process: Option<&mut SupervisedProcess>,
        news: &mut Vec<News>,
    ) -> Option<AcceptTest> {
        match progress {
            Progress::Continues(accept_test) => return Some(accept_test),
            Progress::Works {
                connection,
                has_said_so,
            } => {
                self.expects_ready = has_said_so;
                let bytes = process.map_or(0, SupervisedProcess::on_works);
                news.push(News::Works { id, connection, bytes });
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
fn advance_loading(now: Moment, context: &Context, template: LoadingTemplate, news: &mut Vec<News>) -> Option<Watched> {
    let LoadingTemplate {
        launch,
        mut process,
        loading,
        accept_test,
    } = template;
    let target = Target::Process(&mut process, &launch.endpoint);
    match check(now, context, launch.id, accept_test, target, news) {
        Progress::Continues(accept_test) => Some(Watched::Loading(Box::new(LoadingTemplate {
            launch,
            process,
            loading,
            accept_test,
        }))),
        Progress::Works { .. } => {
            news.push(News::NoTemplate(launch.id));
            None
        }
        // The process is exiting or will be stopped, and stays watched until then.
        Progress::Failed => {
            let endpoint = launch.endpoint;
            Some(Watched::Running(Box::new(ListeningProcess { process, endpoint }), None))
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
    news: &mut Vec<News>,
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
            news.push(News::Symptom(id, symptom));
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
            has_said_so,
        } => {
            return Progress::Works {
                connection,
                has_said_so,
            };
        }
        Finding::Closes => Symptom::Closes,
        Finding::Unreachable(error) => Symptom::Unreachable(error.to_string()),
    };
    // If the process is ending, its exit is the better explanation, and the next turn reports it.
    let is_ending = process.is_some_and(|process| process.ending != Ending::No || process.leader.exit().is_some());
    if !is_ending {
        news.push(News::Symptom(id, symptom));
    }
    Progress::Failed
}

/// Begins to test a server that runs elsewhere.
pub(super) fn begin_at_address(server: Arc<Server>, has_hung: bool) -> Watched {
    // Some servers ban hosts that connect and send nothing, so the accept test normally leaves its connection open for
    // a Hit.
    let must_close = has_hung && server.framing == SocketFraming::Zhit;
    let accept_test = Some(AcceptTest::of_address(clock::now(), must_close));
    Watched::Address { server, accept_test }
}

/// Tests a server that used to work.
pub(super) fn recheck(watched: &mut Watched) {
    let now = clock::now();
    match watched {
        Watched::Address { accept_test, .. } => *accept_test = Some(AcceptTest::of_address(now, false)),
        Watched::Running(listening, accept_test) => {
            if let Ok(Some((connection, _))) = listening.endpoint.connect() {
                *accept_test = Some(AcceptTest::of_process(now, connection, false));
            }
        }
        _ => {}
    }
}

/// Detects a process that is not accepting the connections of Hits.
pub(super) fn check_backlog(now: Moment, context: &Context, watched: &mut Watched) -> Option<Symptom> {
    let (listening, is_starting) = match watched {
        Watched::Starting(listening, _) => (listening, true),
        Watched::Running(listening, _) => (listening, false),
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
