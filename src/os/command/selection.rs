//! Decides which of a held command's descendants do its work, and which are meant to outlive it.

use std::collections::BTreeSet;

use super::pipes::{Pipe, is_named, outputs_of, pipe_at};
use super::program::{Program, ignores_hangup};
use crate::os::Stat;
use crate::os::family::{outlives_handler, started_by};

/// What the choice depends on. It is collected early, because an exited process no longer shows its pipes.
pub(super) struct Selection {
    /// If so, all its descendants inherit that, and ignoring SIGHUP says nothing about them.
    command_ignores_hangup: bool,
    /// The pipes that carry the command's own output, as opposed to data for a loader.
    command_outputs: BTreeSet<Pipe>,
    /// The other pipes that the command or a chosen process writes to. Stopping the writer cuts them short.
    cut: BTreeSet<Pipe>,
}

impl Selection {
    pub(super) fn of(command: u32) -> Self {
        // A shell redirects its own stdout while it runs a loop such as `for ...; done >rows`. A named pipe therefore
        // counts only if it receives stderr, as a log does.
        let stdout = pipe_at(command, 1).filter(|pipe| !is_named(pipe));
        let command_outputs = stdout.into_iter().chain(pipe_at(command, 2)).collect();
        Self {
            command_ignores_hangup: ignores_hangup(command),
            cut: &outputs_of(command) - &command_outputs,
            command_outputs,
        }
    }

    /// Chooses the processes to stop. Parents come first, because a script would go on with its next step if its
    /// program ended before it did.
    pub(super) fn choose(&mut self, pids: impl IntoIterator<Item = u32>) -> Vec<Program> {
        let pids: BTreeSet<_> = pids.into_iter().filter(|pid| !self.is_daemon(*pid)).collect();
        let mut others: Vec<_> = pids.into_iter().filter_map(Program::of).collect();
        let mut chosen = Vec::new();
        let mut uncut = self.command_outputs.clone();
        uncut.extend(others.iter().flat_map(pipes_closed_by));
        // A process in another group, as under timeout(1), normally escapes. But it must not mistake the end of its
        // writer for the end of its data, and the same then applies to its own readers.
        loop {
            let is_chosen = |program: &mut Program| program.is_in_our_group || program.reads_any_of(&self.cut);
            let next: Vec<_> = others.extract_if(.., is_chosen).collect();
            if next.is_empty() {
                break;
            }
            for program in &next {
                self.cut.extend(&program.outputs - &uncut);
            }
            chosen.extend(next);
        }
        chosen.sort_by_key(|program| (program.started, program.pid));
        chosen
    }

    /// For when their writers keep running for now. The next choice adds the pipes of those that have not finished.
    pub(super) fn forget_cut_pipes(&mut self) {
        self.cut.clear();
    }

    /// The processes that read the command's output, as after `exec > >(tee log)`, and their descendants.
    pub(super) fn loggers_among(&self, programs: &[Program]) -> BTreeSet<u32> {
        let readers = programs
            .iter()
            .filter(|program| program.reads_any_of(&self.command_outputs));
        readers
            .flat_map(|reader| started_by(reader.pid).into_iter().chain([reader.pid]))
            .collect()
    }

    /// Whether the process has left this session, has `ZHIT_KEEP`, or runs under nohup(1).
    pub(super) fn is_daemon(&self, pid: u32) -> bool {
        let session_of = |pid| Stat::of(pid).map(|stat| stat.session);
        session_of(pid) != session_of(std::process::id())
            || outlives_handler(pid)
            || (!self.command_ignores_hangup && ignores_hangup(pid))
    }
}

/// The pipes to a program's own children, if it handles SIGTERM. Its clean-up may close one and wait for the reader.
fn pipes_closed_by(program: &Program) -> BTreeSet<Pipe> {
    if !program.handles_term {
        return BTreeSet::new();
    }
    let children = started_by(program.pid).into_iter();
    let inputs = children.filter_map(|pid| pipe_at(pid, 0));
    inputs.filter(|input| program.outputs.contains(input)).collect()
}
