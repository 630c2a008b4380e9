//! Runs the command of `client --hold` or `listen` alongside zhit.

mod descendants;
mod pipelines;
mod pipes;
mod program;
mod selection;

use std::ffi::OsString;
use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::process::ExitStatusExt as _;
use std::process::{self, Child, ExitStatus};

use nix::unistd::{self, getpgid, getpgrp};
use rustix::process::{Pid, Signal, kill_process};
use zhit_core::Exit;

use self::descendants::Descendants;
use crate::os::signals::Stop;
use crate::os::{exec, signals, spawn, watch_child};
use crate::term::exit::{ExitError, Failure};

/// Exit codes for a missing command, and for a command that cannot be started. Shells and env(1) use the same.
const NOT_FOUND: u8 = 127;
const NOT_STARTED: u8 = 126;

/// Exit code if the kernel does not report one.
const LOST_EXIT: u8 = 255;

/// How firmly a command has been asked to exit.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Stage {
    Running,
    /// It got SIGINT, which it may survive.
    Interrupted,
    Terminated,
    Killed,
}

/// A running command. Its descriptor becomes readable when it ends.
pub(crate) struct Command {
    child: Child,
    /// Becomes readable when the command ends.
    end: OwnedFd,
    /// The strongest signal sent so far.
    last_stage: Stage,
    /// Set from [`end`](Self::end) until they have been stopped, too.
    descendants: Option<Box<Descendants>>,
}

impl Command {
    /// Starts the command in the foreground of this terminal, with additional `variables`. Until it exits, keyboard
    /// signals such as Ctrl-C are left to the command.
    ///
    /// # Errors
    /// An [`ExitError`] with the exit code that a shell uses in this case.
    pub(crate) fn start(words: &[OsString], variables: &[(&str, String)], stop: &Stop) -> Result<Self, Failure> {
        stop.share_terminal(true);
        Self::spawn(words, variables).map_err(|error| {
            let program = words.first().map_or_default(|word| word.to_string_lossy());
            let is_missing = error.kind() == io::ErrorKind::NotFound;
            let exit = Exit::Command(if is_missing { NOT_FOUND } else { NOT_STARTED });
            ExitError::with(exit, format!("cannot start {program}: {error}"))
        })
    }

    fn spawn(words: &[OsString], variables: &[(&str, String)]) -> io::Result<Self> {
        let (program, arguments) = words
            .split_first()
            .ok_or_else(|| io::Error::other("the command is empty"))?;
        let mut command = process::Command::new(program);
        command
            .args(arguments)
            .envs(variables.iter().map(|(name, value)| (name, value)));
        spawn::end_with_this_thread(&mut command);
        exec::refuse_foreign_binary(&mut command)?;
        let mut child = signals::unblocked(|| command.spawn())?;
        match watch_child(Pid::from_child(&child)) {
            Ok(end) => Ok(Self {
                child,
                end,
                last_stage: Stage::Running,
                descendants: None,
            }),
            Err(error) => {
                // Without a descriptor, this client would not notice when the command exits.
                let _ = child.kill();
                let _ = child.wait();
                Err(error)
            }
        }
    }

    /// Asks the command to exit. [`turn`](Self::turn) later stops the programs that it leaves running.
    pub(crate) fn end(&mut self) {
        if self.last_stage < Stage::Terminated && matches!(self.child.try_wait(), Ok(None)) {
            self.descendants = Some(Box::new(Descendants::of(self.child.id())));
        }
        self.signal_once(Stage::Terminated, Signal::TERM);
    }

    /// Sends SIGHUP to the command, which makes many programs reload their configuration.
    pub(crate) fn hang_up(&mut self) {
        self.signal(Signal::HUP);
    }

    /// Forwards this process's signals to the command. The second signal kills it. Returns the exit code when the
    /// command has ended.
    pub(crate) fn turn(&mut self, stop: &Stop) -> Option<Exit> {
        let stage = stop.stage();
        match (stage, stop.signal()) {
            (0, _) => {}
            (1, number) if number == Signal::INT.as_raw() => self.signal_once(Stage::Interrupted, Signal::INT),
            (1, number) => self.signal_once(
                Stage::Terminated,
                Signal::from_named_raw(number).unwrap_or(Signal::TERM),
            ),
            (_, _) => self.signal_once(Stage::Killed, Signal::KILL),
        }
        let exit = self.child.try_wait().ok().flatten().map(exit_of);
        let is_killed = self.last_stage == Stage::Killed;
        let is_over = exit.is_some() || is_killed;
        if let Some(descendants) = self.descendants.take_if(|descendants| is_over || descendants.turn()) {
            descendants.stop(|| is_killed || stop.stage() > stage);
        }
        // A command in another process group, such as timeout(1), does not receive keyboard signals itself. We use nix
        // here because, in a container, the group may have no id in this namespace, and rustix does not handle that
        // case.
        let pid = unistd::Pid::from_raw(self.child.id().cast_signed());
        let gets_typed_signals = getpgid(Some(pid)) == Ok(getpgrp());
        stop.share_terminal(exit.is_none() && gets_typed_signals);
        exit
    }

    /// Sends a signal, unless one has already been sent for this stage or a later one.
    fn signal_once(&mut self, stage: Stage, signal: Signal) {
        if self.last_stage < stage {
            self.last_stage = stage;
            self.signal(signal);
        }
    }

    fn signal(&mut self, signal: Signal) {
        // Once the command has been reaped, its pid may belong to another process.
        if let Ok(None) = self.child.try_wait() {
            let _ = kill_process(Pid::from_child(&self.child), signal);
        }
    }
}

impl AsFd for Command {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.end.as_fd()
    }
}

fn exit_of(status: ExitStatus) -> Exit {
    match (status.code(), status.signal()) {
        (Some(0), _) => Exit::Success,
        (Some(code), _) => Exit::Command(u8::try_from(code).unwrap_or(LOST_EXIT)),
        (None, Some(signal)) => Exit::of_signal(signal),
        (None, None) => Exit::Command(LOST_EXIT),
    }
}
