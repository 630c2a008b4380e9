//! A server process.

use std::io;
use std::os::fd::{AsRawFd as _, OwnedFd};
use std::path::PathBuf;
use std::process::Command;
use std::sync::Arc;

use rustix::process::Signal;
use zhit_core::protocol::Moment;

use super::channel::{Channel, Loading};
use super::output::ServerOutput;
use super::probe::READY_VARIABLE;
use crate::layout::Handler;
use crate::os::spawn::{LENDING_VARIABLE, Outfit, TEMPLATE_VARIABLE};
use crate::os::{WatchedProcess, Words, family, start_dir};
use crate::sandbox::{Cell, Home, Role};
use crate::worker::crashes::{Ending, Program};
use crate::worker::handler::{self, Exit, Leader};
use crate::worker::server::hit::loan::Memory;
use crate::worker::server::shared::info::ProcessInfo;
use crate::worker::server::shared::registry::{Context, Registry};

pub(crate) struct Process {
    pub(crate) leader: Leader,
    pub(crate) output: ServerOutput,
    /// Number of lines that it has written during its only attempt to start; `None`: that is over, or it has more attempts.
    pub(crate) start_lines: Option<usize>,
    /// For the report if it crashes.
    pub(crate) program: Program,
    pub(crate) ending: Ending,
    /// Its resident memory at the last measurement.
    pub(crate) memory_bytes: u64,
    pub(crate) info: Arc<ProcessInfo>,
    /// Whether it has exited in order to stop, and processes of its group still do so.
    pub(crate) lingers: bool,
    /// One of these processes, whose end is the next event.
    pub(crate) last_member: Option<WatchedProcess>,
    /// Since when a debugger has held it while Hits wait for it.
    pub(crate) held_since: Option<Moment>,
    /// Set if it will be a template, and no server.
    pub(crate) loading: Option<Loading>,
    /// The private directory of its template, which must stay even if the template dies.
    pub(crate) template_home: Option<Arc<Home>>,
}

/// What a new process gets.
pub(crate) struct Equipment {
    /// The socket from which it accepts connections, and its path.
    pub(crate) listener: OwnedFd,
    pub(crate) path: PathBuf,
    /// The memory for [lending](crate::worker::server::hit::loan), and its file.
    pub(crate) memory: Option<(Memory, OwnedFd)>,
    /// Whether it speaks the protocol of zhit, so it may say that it works.
    pub(crate) has_frames: bool,
    /// Where it writes its group (rule O2).
    pub(crate) group_record: Words,
    /// The number of its position, and its slots.
    pub(crate) number: u32,
    pub(crate) slots: u32,
    /// Whether it must be a template.
    pub(crate) is_template: bool,
    /// Whether its output stays unchanged.
    pub(crate) has_plain_output: bool,
    pub(crate) max_memory: Option<u64>,
    pub(crate) kill_memory: Option<u64>,
}

/// Why a process cannot start.
pub(crate) struct StartError {
    /// For people.
    pub(crate) why: String,
    /// Whether another process still writes the program.
    pub(crate) is_being_written: bool,
}

impl From<String> for StartError {
    fn from(why: String) -> Self {
        Self {
            why,
            is_being_written: false,
        }
    }
}

/// The command of a server with its variables, and its sandbox.
pub(crate) fn command_of(
    context: &Context,
    program: &Handler,
    equipment: &Equipment,
    role: Role<'_>,
) -> Result<(Command, Option<Cell>), String> {
    let mut command = handler::command_of(program)?;
    let dir = start_dir();
    if !dir.is_dir() {
        return Err(format!(
            "cannot start the server in {}: there is no such directory; create it, or start the worker elsewhere",
            dir.display()
        ));
    }
    command.current_dir(dir);
    let cell = context
        .sandbox
        .as_ref()
        .map(|sandbox| sandbox.enclose_server(&mut command, role))
        .transpose()?;
    let memory_limit = equipment.max_memory.into_iter().chain(equipment.kill_memory).min();
    command
        .env("ZHIT_PROCESS", equipment.number.to_string())
        .env("ZHIT_SLOTS", equipment.slots.to_string())
        .env("ZHIT_MEMORY_LIMIT", memory_limit.unwrap_or(0).to_string())
        .env("ZHIT_SERVER_SOCKET", &equipment.path);
    if context
        .foreground
        .as_ref()
        .is_some_and(|foreground| foreground.files.is_some())
    {
        // Python would take its cache for current after a second edit within a second that keeps the size.
        command.env("PYTHONDONTWRITEBYTECODE", "1");
    }
    if equipment.has_frames {
        command.env(READY_VARIABLE, "1");
    } else {
        command.env_remove(READY_VARIABLE);
    }
    if let Some((_, file)) = &equipment.memory {
        command.env(LENDING_VARIABLE, file.as_raw_fd().to_string());
    }
    command
        .env("LISTEN_FDS", "1")
        .env("ZHIT_POOL", &context.pool)
        .env("ZHIT_HOST", &context.host)
        .env_remove(TEMPLATE_VARIABLE)
        .env_remove("NOTIFY_SOCKET")
        .env_remove("LISTEN_FDNAMES");
    Ok((command, cell))
}

impl Process {
    /// Starts a server, or a template.
    pub(crate) fn start(context: &Context, program: &Handler, equipment: Equipment) -> Result<Self, StartError> {
        let role = if equipment.is_template {
            Role::Template
        } else {
            Role::Alone
        };
        let (mut command, cell) = command_of(context, program, &equipment, role)?;
        Self::spawn(context, &mut command, equipment, cell).map_err(|error| StartError {
            why: handler::start_error(command.get_program(), &context.host, &error),
            is_being_written: error.kind() == io::ErrorKind::ExecutableFileBusy,
        })
    }

    fn spawn(context: &Context, command: &mut Command, equipment: Equipment, cell: Option<Cell>) -> io::Result<Self> {
        let (listener, (memory, _file)) = (equipment.listener, equipment.memory.unzip());
        let (output, theirs) = ServerOutput::new(equipment.has_plain_output)?;
        let (channel, their_channel) = equipment.is_template.then(Channel::new).transpose()?.unzip();
        let number = their_channel.as_ref().map(OwnedFd::as_raw_fd);
        if let Some(number) = number {
            // No import may choose one port for all copies.
            command.env_remove("ZHIT_PROCESS").env_remove(LENDING_VARIABLE);
            command.env(TEMPLATE_VARIABLE, number.to_string());
        }
        // Java's System.inheritedChannel() uses descriptor 0.
        let mut outfit = Outfit::of([listener.try_clone()?, theirs.try_clone()?, theirs, listener]);
        outfit.group_record = Some(equipment.group_record);
        outfit.directory_fd = cell.as_ref().and_then(|cell| cell.home.fd());
        let program = Program::of(command);
        program.allow_reports(&mut outfit);
        let leader = Leader::start(command, outfit, cell)?;
        let mut process = Self::of(context, leader, output, program, memory, equipment.kill_memory)?;
        process.loading = number.map(|number| Loading { channel, number });
        Ok(process)
    }

    /// A process that has just started.
    pub(crate) fn of(
        context: &Context,
        leader: Leader,
        mut output: ServerOutput,
        mut program: Program,
        memory: Option<Memory>,
        kill_memory: Option<u64>,
    ) -> io::Result<Self> {
        program.sandbox = context.sandbox.clone().zip(leader.home().cloned());
        program.update(leader.pid());
        output.pid = leader.pid();
        let mut info = ProcessInfo::new(leader.pid(), memory);
        info.is_sandboxed = leader.home().is_some();
        info.guard = leader.guard(kill_memory)?;
        Ok(Self {
            info: Arc::new(info),
            lingers: false,
            last_member: None,
            held_since: None,
            start_lines: None,
            leader,
            output,
            program,
            ending: Ending::No,
            memory_bytes: 0,
            loading: None,
            template_home: None,
        })
    }

    /// Passes on its new output; if it `has_ended`, all of it.
    pub(crate) fn pass_on_output(&mut self, has_ended: bool, servers: &Registry) {
        self.output.pass_on(has_ended, |line| {
            let is_new = (self.start_lines).is_none_or(|index| servers.lock().attempt.is_new_line(index, line));
            self.start_lines = self.start_lines.map(|count| count + 1);
            self.program.on_line(line);
            is_new
        });
    }

    /// How it has ended; `None`: it runs, or [lingers](Self::lingers).
    pub(crate) fn exit(&mut self) -> Option<Exit> {
        let exit = self.leader.exit();
        if let Some(excess) = exit.and_then(|exit| exit.excess(self.info.guard.as_deref())) {
            self.ending = self.ending.then(Ending::TooLarge(excess));
        }
        let member = exit
            .filter(|_| self.ending == Ending::Asked)
            .and_then(|_| family::member_of(self.leader.pid()));
        self.lingers = member.is_some();
        self.last_member = member.and_then(|pid| WatchedProcess::open(pid).ok());
        let exit = exit.filter(|_| !self.lingers);
        if exit.is_some() && self.info.is_sandboxed {
            // No child may change the private directory while zhit looks for the core file there.
            self.leader.signal(Signal::KILL);
        }
        exit
    }
}
