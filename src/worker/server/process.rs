//! A server process, and the directory in which it starts.

use std::fs::Metadata;
use std::io;
use std::os::fd::{AsRawFd as _, OwnedFd};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::{Arc, OnceLock};

use zhit_core::protocol::Moment;

use super::crashes::Program;
use super::debugger::Debugger;
use super::registry::Context;
use crate::layout::Handler;
use crate::os::Words;
use crate::os::spawn::LENDING_VARIABLE;
use crate::worker::handler::{self, Leader, Lines};

pub(super) struct Process {
    pub(super) leader: Leader,
    /// Its output.
    pub(super) lines: Lines,
    /// For the report if it crashes.
    pub(super) program: Program,
    /// Whether it was asked to exit.
    pub(super) is_stopping: bool,
    pub(super) debugger: Arc<Debugger>,
    /// Since when a debugger has held it while Hits wait for it.
    pub(super) held_since: Option<Moment>,
}

impl Process {
    /// Starts a server that accepts connections from `listener`, or returns the reason why that fails, for people. `memory`
    /// is the file for [lending](crate::worker::server::lend). The process writes its group to `group_record` (rule O2).
    pub(super) fn start(
        context: &Context,
        group_record: Words,
        program: &Handler,
        listener: OwnedFd,
        memory: Option<&OwnedFd>,
    ) -> Result<Self, String> {
        let mut command = handler::command_of(program)?;
        let dir = start_dir().unwrap_or(Path::new("."));
        if !dir.is_dir() {
            return Err(format!(
                "cannot start the server in {}: there is no such directory; create it, or start the worker elsewhere",
                dir.display()
            ));
        }
        command.current_dir(dir);
        if let Some(memory) = memory {
            command.env(LENDING_VARIABLE, memory.as_raw_fd().to_string());
        }
        Self::spawn(context, group_record, &mut command, listener)
            .map_err(|error| handler::start_error(command.get_program(), &context.host, &error))
    }

    fn spawn(context: &Context, group_record: Words, command: &mut Command, listener: OwnedFd) -> io::Result<Self> {
        let (lines, output) = Lines::new()?;
        command
            .env("LISTEN_FDS", "1")
            .env("ZHIT_POOL", &context.pool)
            .env("ZHIT_HOST", &context.host)
            .env_remove("NOTIFY_SOCKET")
            // Java's System.inheritedChannel() uses this descriptor.
            .stdin(Stdio::from(listener.try_clone()?))
            .stdout(output.try_clone()?)
            .stderr(output);
        let mut program = Program::of(command);
        let leader = Leader::start(command, listener, Some(group_record))?;
        program.update(leader.pid());
        Ok(Self {
            debugger: Arc::new(Debugger::new(leader.pid())),
            held_since: None,
            leader,
            lines,
            program,
            is_stopping: false,
        })
    }
}

/// The working directory of this worker by the name that its user gave it. If the name has a symbolic link to the latest
/// release, each server starts in the release to which the link leads then. `None`: the name is unknown.
fn start_dir() -> Option<&'static Path> {
    static DIR: OnceLock<Option<PathBuf>> = OnceLock::new();
    let find = || {
        let dir = PathBuf::from(std::env::var_os("PWD")?);
        let id = |found: Metadata| (found.dev(), found.ino());
        let is_here = id(dir.metadata().ok()?) == id(Path::new(".").metadata().ok()?);
        (dir.is_absolute() && is_here).then_some(dir)
    };
    DIR.get_or_init(find).as_deref()
}

/// Finds out the name of the working directory. Call this when the worker starts, because a link may lead elsewhere later.
pub(super) fn remember_dir() {
    start_dir();
}
