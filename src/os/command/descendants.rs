//! Stops the programs that a command has started. A shell that receives SIGTERM exits without them.

use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use rustix::process::Signal;
use zhit_core::protocol::Moment;

use crate::os::family::{group_of, outlives_handler, started_by};
use crate::os::status::Status;
use crate::os::{clock, is_running, signal_process, start_ticks};

/// How long a command has to stop its programs itself. Signalling them at once would break a trap that still needs one,
/// such as the `tee` that writes its log. The wait needs a limit, because a shell runs no trap until its foreground
/// program has exited.
const COMMAND_STOPS_WITHIN: Duration = Duration::from_secs(10);

/// How long a program that logs the command's output has to write the last lines. It normally ends with its input.
const LOGGER_ENDS_WITHIN: Duration = Duration::from_secs(1);

/// The processes that were doing a command's work when it was asked to exit.
pub(super) struct Descendants {
    /// Their pids and start times.
    listed: BTreeSet<(u32, u64)>,
    /// The command's stdout and stderr, as `/proc` names them.
    outputs: Vec<PathBuf>,
    /// If so, all its descendants inherit that, and ignoring SIGHUP says nothing about them.
    command_ignores_hangup: bool,
    /// If so, it may forward the signal to its programs.
    command_handles_term: bool,
    stop_at: Moment,
}

impl Descendants {
    /// Call this before signalling the command. Once it has exited, nothing shows whose children they were.
    pub(super) fn of(command: u32) -> Self {
        let mut descendants = Self {
            listed: BTreeSet::new(),
            outputs: [1, 2].into_iter().filter_map(|fd| pipe_at(command, fd)).collect(),
            command_ignores_hangup: ignores_hangup(command),
            command_handles_term: handles_term(command),
            stop_at: clock::now() + COMMAND_STOPS_WITHIN,
        };
        descendants.listed = descendants.below(command).collect();
        descendants
    }

    /// Whether the command has had its time.
    pub(super) fn is_due(&self) -> bool {
        clock::now() >= self.stop_at
    }

    /// Gives the rest of the command's time to programs that may be handling a SIGTERM that it has forwarded. A second
    /// one would interrupt their clean-up. A signal ends the wait, because the next one would end this process.
    pub(super) fn wait_for_clean_ups(&self, is_signalled: impl Fn() -> bool) {
        let may_clean_up =
            |(pid, started): &(u32, u64)| is_running(*pid, *started) && handles_term(*pid) && !self.is_spared(*pid);
        while self.command_handles_term && !self.is_due() && !is_signalled() && self.listed.iter().any(may_clean_up) {
            clock::pause();
        }
    }

    /// Sends SIGTERM to those that still run, and to the processes that they have started since.
    pub(super) fn stop(self) {
        // Check again, because a process may have been about to start a daemon when it was listed.
        let still_works = |(pid, started): &(u32, u64)| is_running(*pid, *started) && !self.is_spared(*pid);
        let mut all: BTreeSet<_> = self.listed.iter().copied().filter(still_works).collect();
        let new: Vec<_> = all.iter().flat_map(|(pid, _)| self.below(*pid)).collect();
        all.extend(new);
        // Parents come first. A script would go on with its next step if its program ended before it did.
        let mut all = Vec::from_iter(all);
        all.sort_by_key(|(pid, started)| (*started, *pid));
        let loggers = self.loggers_among(&all);
        let (loggers, others): (Vec<_>, Vec<_>) = all.into_iter().partition(|(pid, _)| loggers.contains(pid));
        terminate(&others);
        let until = clock::now() + LOGGER_ENDS_WITHIN;
        while clock::now() < until && loggers.iter().any(|(pid, started)| is_running(*pid, *started)) {
            clock::pause();
        }
        terminate(&loggers);
    }

    /// The processes that read the command's output, as after `exec > >(tee log)`, and their descendants.
    fn loggers_among(&self, all: &[(u32, u64)]) -> BTreeSet<u32> {
        let reads_output = |pid: &u32| pipe_at(*pid, 0).is_some_and(|input| self.outputs.contains(&input));
        let readers = all.iter().map(|(pid, _)| *pid).filter(reads_output);
        readers
            .flat_map(|pid| started_by(pid).into_iter().chain([pid]))
            .collect()
    }

    fn below(&self, ancestor: u32) -> impl Iterator<Item = (u32, u64)> {
        let pids = started_by(ancestor).into_iter().filter(|pid| !self.is_spared(*pid));
        pids.filter_map(|pid| Some((pid, start_ticks(pid)?)))
    }

    /// Whether the process is meant to outlive the command: it has left this process group, has `ZHIT_KEEP`, or runs
    /// under nohup(1).
    fn is_spared(&self, pid: u32) -> bool {
        group_of(pid) != group_of(std::process::id())
            || outlives_handler(pid)
            || (!self.command_ignores_hangup && ignores_hangup(pid))
    }
}

fn terminate(processes: &[(u32, u64)]) {
    for (pid, started) in processes {
        signal_process(*pid, *started, Signal::TERM);
    }
}

/// The name of the pipe at this descriptor of a process; `None` for any other kind of file.
fn pipe_at(pid: u32, fd: u8) -> Option<PathBuf> {
    let target = fs::read_link(format!("/proc/{pid}/fd/{fd}")).ok()?;
    target.to_str()?.starts_with("pipe:").then_some(target)
}

fn ignores_hangup(pid: u32) -> bool {
    Status::of(pid).is_some_and(|status| status.has_signal("SigIgn", Signal::HUP))
}

fn handles_term(pid: u32) -> bool {
    Status::of(pid).is_some_and(|status| status.has_signal("SigCgt", Signal::TERM))
}
