//! Starts servers and templates.

use std::io;
use std::sync::Arc;

use tracing::info;
use zhit_core::protocol::SocketFraming;

use super::accept_test::AcceptTest;
use super::accept_tester::AcceptTester;
use super::process::{ServerResources, StartError, SupervisedProcess};
use super::programs::ProgramSource;
use super::watched::{ListeningProcess, LoadingTemplate, WatchedServer};
use crate::layout::{Handler, ServerSource};
use crate::os::{MappedWords, clock};
use crate::runtime::state::WorkerFile;
use crate::worker::handler;
use crate::worker::process::memory::LoanMemory;
use crate::worker::server::shared::{Context, Launch, Origin, ServerEvent, Servers};

pub(super) struct Launcher {
    servers: Arc<Servers>,
    /// Lists the servers' process groups, so that the broker can kill them if this worker dies.
    file: WorkerFile,
}

impl Launcher {
    pub(super) const fn new(servers: Arc<Servers>, file: WorkerFile) -> Self {
        Self { servers, file }
    }

    pub(super) fn context(&self) -> &Context {
        self.servers.context()
    }

    /// Creates the socket of a server and starts its process. A server that needs a template waits for it instead.
    pub(super) fn start(
        &self,
        launch: &Launch,
        source: ProgramSource,
        accept_tester: &AcceptTester,
        events: &mut Vec<ServerEvent>,
    ) -> Result<WatchedServer, StartError> {
        let now = clock::now();
        let connection = launch.endpoint.listen(now).map_err(|error| socket_error(&error))?;
        let accept_test = accept_tester.first_test(now, connection, launch);
        if self.context().preload(&launch.server.server_settings()).is_some() {
            return Ok(WatchedServer::AwaitingTemplate(accept_test));
        }
        self.run(launch, source, accept_test, events)
    }

    /// Starts the process of a server whose socket exists.
    pub(super) fn run(
        &self,
        launch: &Launch,
        source: ProgramSource,
        accept_test: AcceptTest,
        events: &mut Vec<ServerEvent>,
    ) -> Result<WatchedServer, StartError> {
        let process = SupervisedProcess::start(self.context(), program_of(launch), source, self.resources(launch)?)?;
        Ok(begin_starting(launch, process, accept_test, Origin::Program, events))
    }

    /// Starts a template as the process of a server.
    pub(super) fn load(
        &self,
        launch: Launch,
        mut accept_test: AcceptTest,
        events: &mut Vec<ServerEvent>,
    ) -> Result<WatchedServer, StartError> {
        let context = self.context();
        let is_bare = context.offers_bare_template(&launch.server.server_settings());
        let resources = ServerResources {
            group_record: self.file.server_group(launch.id),
            ..self.resources(&launch)?
        };
        let (mut process, loading) =
            SupervisedProcess::start_template(context, program_of(&launch), resources, is_bare)?;
        announce(&launch, &mut process, &mut accept_test, Origin::Template, events);
        Ok(WatchedServer::Loading(Box::new(LoadingTemplate {
            launch,
            process,
            loading,
            accept_test,
        })))
    }

    /// Prepares what the next process of a server inherits.
    pub(super) fn resources(&self, launch: &Launch) -> Result<ServerResources, String> {
        let listener = launch.endpoint.inherit().map_err(|error| socket_error(&error))?;
        let server_settings = launch.server.server_settings();
        let has_frames = launch.server.framing == SocketFraming::Zhit;
        // If the memory cannot be created, requests pass through the worker instead.
        let memory = if has_frames {
            LoanMemory::new(self.context().slots).ok()
        } else {
            None
        };
        Ok(ServerResources {
            kept: None,
            listener,
            path: launch.endpoint.path().to_owned(),
            memory,
            has_frames,
            needs_interface: has_frames && launch.needs_interface,
            group_record: self.group_record(launch),
            number: launch.number,
            slots: launch.slots,
            has_plain_output: server_settings.has_plain_output,
            has_output_in_errors: server_settings.has_output_in_errors,
            has_live_stacks: server_settings.has_live_stacks(),
            max_memory: server_settings.max_memory,
            kill_memory: server_settings.kill_memory,
        })
    }

    /// Where the state file records the group of a server's next process.
    pub(super) fn group_record(&self, launch: &Launch) -> MappedWords {
        // The file has only a few records for servers, so positions after the first use their slot's record for a warm
        // program, which a worker with servers does not need.
        if launch.number > 1
            && let Some(record) = self.file.slot(launch.number).group_ahead()
        {
            return record;
        }
        self.file.server_group(launch.id)
    }
}

pub(super) fn program_of(launch: &Launch) -> &Handler {
    match &launch.server.source {
        ServerSource::Started { program, .. } => program,
        ServerSource::Connected(_) => unreachable!("an address has no endpoint, so it is never launched"),
    }
}

/// The state of a server whose process has just been created.
pub(super) fn begin_starting(
    launch: &Launch,
    mut process: SupervisedProcess,
    mut accept_test: AcceptTest,
    origin: Origin,
    events: &mut Vec<ServerEvent>,
) -> WatchedServer {
    announce(launch, &mut process, &mut accept_test, origin, events);
    let endpoint = Arc::clone(&launch.endpoint);
    WatchedServer::Starting(Box::new(ListeningProcess { process, endpoint }), accept_test)
}

fn announce(
    launch: &Launch,
    process: &mut SupervisedProcess,
    accept_test: &mut AcceptTest,
    origin: Origin,
    events: &mut Vec<ServerEvent>,
) {
    let kind = if origin == Origin::Template {
        "template"
    } else {
        "server"
    };
    let name = handler::name_of(program_of(launch));
    info!("{kind} {name} started (pid {})", process.info.pid);
    let earlier_lines = process.start_lines.unwrap_or(0);
    process.start_lines = launch.is_only_attempt.then_some(earlier_lines);
    accept_test.on_process_started(clock::now());
    events.push(ServerEvent::Started(launch.id, Arc::clone(&process.info), origin));
}

fn socket_error(error: &io::Error) -> String {
    format!("cannot create the server's socket: {error}")
}
