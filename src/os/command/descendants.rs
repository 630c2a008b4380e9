//! Stops the programs that a command has started. A shell that receives SIGTERM exits without them.
//!
//! `selection` decides which ones, and `pipelines` in which order. This file sets the pace.
//!
//! The mechanism is frozen. It can only guess what a script wants, and each further rule has broken a script that
//! worked. Describe a surprise in `README.md` in this folder instead: the exact way is a trap or a systemd scope.

use std::time::Duration;

use zhit_core::protocol::Moment;

use super::pipelines::Pipelines;
use super::program::{Program, handles_term, is_in_our_group};
use super::selection::Selection;
use crate::os::clock;
use crate::os::family::started_by;

/// How long a command has to stop its programs itself. Signalling them at once would break a trap that still needs one,
/// such as the `tee` that writes its log. The wait needs a limit, because a shell runs no trap until its foreground
/// program has exited.
const COMMAND_STOPS_WITHIN: Duration = Duration::from_secs(10);

/// How long a command without a handler may take to die of SIGTERM. One that lives on ignores or awaits the signal.
const COMMAND_DIES_WITHIN: Duration = Duration::from_secs(1);

/// How long a program that logs the command's output has to write the last lines. It normally ends with its input.
const LOGGER_ENDS_WITHIN: Duration = Duration::from_secs(1);

/// The processes that were doing a command's work when it was asked to exit.
pub(super) struct Descendants {
    selection: Selection,
    /// Those that read the command's output. They are not in `pipelines`, because they should see its end.
    loggers: Vec<Program>,
    others: Vec<Program>,
    pipelines: Pipelines,
    /// If so, it may forward the signal to its programs.
    command_handles_term: bool,
    /// From then on, a command that still runs has survived the signal. `None` once that is known.
    survives_at: Option<Moment>,
    stop_at: Moment,
}

impl Descendants {
    /// Call this before signalling the command. Once it has exited, nothing shows whose children they were, and its
    /// death may already have ended a reader's input.
    pub(super) fn of(command: u32) -> Self {
        let mut descendants = Self {
            selection: Selection::of(command),
            loggers: Vec::new(),
            others: Vec::new(),
            pipelines: Pipelines::default(),
            command_handles_term: handles_term(command),
            survives_at: Some(clock::now() + COMMAND_DIES_WITHIN),
            stop_at: clock::now() + COMMAND_STOPS_WITHIN,
        };
        descendants.choose(started_by(command));
        if descendants.command_handles_term {
            descendants.on_command_survived();
        }
        descendants
    }

    /// Call this while the command is still running. Returns whether it has had its time.
    pub(super) fn turn(&mut self) -> bool {
        let now = clock::now();
        if self.survives_at.is_some_and(|at| now >= at) {
            self.on_command_survived();
        }
        now >= self.stop_at
    }

    /// The signal has cut no pipe short, so the command's pipelines are its own business until [`stop`](Self::stop).
    /// It may be waiting for one to finish, or close one on purpose, and an input that we kept open would prevent both.
    fn on_command_survived(&mut self) {
        self.survives_at = None;
        self.pipelines = Pipelines::default();
        self.selection.forget_cut_pipes();
    }

    /// Sends SIGTERM to those that still run, and to the processes that they have started since. Once `is_hurried`, it
    /// waits for no clean-up, because the next signal would end this process.
    pub(super) fn stop(mut self, is_hurried: impl Fn() -> bool) {
        while self.command_handles_term && !self.turn() && !is_hurried() && self.may_be_cleaning_up() {
            clock::pause();
        }
        // Choose again, because a process may have been about to start a daemon when it was listed.
        let running = self.running();
        let still_working = self.selection.choose(running).into_iter().map(|program| program.pid);
        self.choose(still_working.flat_map(|pid| started_by(pid).into_iter().chain([pid])));

        let chosen_below = |pid| self.selection.choose(started_by(pid));
        self.pipelines.stop(self.stop_at, is_hurried, chosen_below);

        let until = clock::now() + LOGGER_ENDS_WITHIN;
        while clock::now() < until && self.loggers.iter().any(Program::is_running) {
            clock::pause();
        }
        self.loggers.iter().for_each(Program::terminate);
    }

    fn choose(&mut self, pids: impl IntoIterator<Item = u32>) {
        let chosen = self.selection.choose(pids);
        let loggers = self.selection.loggers_among(&chosen);
        (self.loggers, self.others) = chosen.into_iter().partition(|program| loggers.contains(&program.pid));
        self.pipelines.replace(&self.others);
    }

    fn running(&self) -> Vec<u32> {
        let running = self
            .loggers
            .iter()
            .chain(&self.others)
            .filter(|program| program.is_running());
        running.map(|program| program.pid).collect()
    }

    /// Whether a program may be handling a SIGTERM that the command has forwarded. A second one would interrupt it.
    fn may_be_cleaning_up(&self) -> bool {
        let may_clean_up = |pid: u32| handles_term(pid) && is_in_our_group(pid) && !self.selection.is_daemon(pid);
        self.running().into_iter().any(may_clean_up)
    }
}
