//! One process that a held command has started.

use std::collections::BTreeSet;

use rustix::process::Signal;

use super::pipes::{Pipe, outputs_of, pipe_at};
use crate::os::family::group_of;
use crate::os::status::Status;
use crate::os::{Stat, is_running, signal_process};

/// A process and its pipes, as they were when it was examined.
#[derive(Clone, Debug)]
pub(super) struct Program {
    pub(super) pid: u32,
    pub(super) started: u64,
    pub(super) parent: u32,
    pub(super) is_in_our_group: bool,
    /// Its stdin, if that is a pipe.
    pub(super) input: Option<Pipe>,
    pub(super) outputs: BTreeSet<Pipe>,
    /// Its stderr, if that is a pipe.
    pub(super) error_output: Option<Pipe>,
    /// Whether its stdout is that pipe, too.
    pub(super) merges_outputs: bool,
    pub(super) handles_term: bool,
}

impl Program {
    /// `None` if the process is gone.
    pub(super) fn of(pid: u32) -> Option<Self> {
        let stat = Stat::of(pid)?;
        let error_output = pipe_at(pid, 2);
        Some(Self {
            pid,
            started: stat.start_ticks,
            parent: stat.parent,
            is_in_our_group: is_in_our_group(pid),
            input: pipe_at(pid, 0),
            outputs: outputs_of(pid),
            merges_outputs: error_output.is_some() && error_output == pipe_at(pid, 1),
            error_output,
            handles_term: handles_term(pid),
        })
    }

    pub(super) fn is_running(&self) -> bool {
        is_running(self.pid, self.started)
    }

    pub(super) fn reads_any_of(&self, pipes: &BTreeSet<Pipe>) -> bool {
        self.input.as_ref().is_some_and(|input| pipes.contains(input))
    }

    pub(super) fn terminate(&self) {
        signal_process(self.pid, self.started, Signal::TERM);
    }
}

/// A process that has been reaped no longer has a group, so [`Program`] keeps the answer.
pub(super) fn is_in_our_group(pid: u32) -> bool {
    group_of(pid) == group_of(std::process::id())
}

pub(super) fn ignores_hangup(pid: u32) -> bool {
    Status::of(pid).is_some_and(|status| status.has_signal("SigIgn", Signal::HUP))
}

pub(super) fn handles_term(pid: u32) -> bool {
    Status::of(pid).is_some_and(|status| status.has_signal("SigCgt", Signal::TERM))
}
