//! Signals programs that are connected by pipes, so that no reader takes a part of its input for the whole.
//!
//! Two things must hold. A reader sees its signal before an end of input, or a loader would commit what it has. And a
//! writer that handles the signal keeps its reader until it exits, or SIGPIPE would end its clean-up. No order of
//! signals achieves both, so this process keeps each reader's input open meanwhile.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use zhit_core::protocol::Moment;

use super::pipes::{OpenInputs, pipe_at};
use super::program::Program;
use crate::os::{Stat, clock};

/// How long a reader's input stays open after its signal, so that a handler gets to run first.
const READER_REACTS_WITHIN: Duration = Duration::from_secs(1);

/// How long a reader may take for the last lines of a writer that has cleaned up.
const READER_CATCHES_UP_WITHIN: Duration = Duration::from_secs(1);

/// How long a program that handles SIGTERM keeps a reader of its data. That reader may overlap the Hit's next holder.
const CLEAN_UP_MIN: Duration = Duration::from_secs(1);

/// A program on its way out.
struct Stage {
    program: Program,
    /// The programs whose output reaches this one, directly or along a chain.
    writers: Vec<Program>,
    /// When the last writer that handles SIGTERM was first seen to have exited.
    writers_ended_at: Option<Moment>,
    signalled_at: Option<Moment>,
}

impl Stage {
    /// Whether it may wait for a long clean-up. One that gets a writer's stderr, as after `2>&1 | tee`, keeps a log and
    /// loads no data. One in another process group would have run on anyway, if it had no pipe.
    fn may_run_on(&self) -> bool {
        let reads = |reader: &Program, writer: &Program| reader.input.is_some() && reader.input == writer.error_output;
        let gets_errors = |writer: &Program| {
            reads(&self.program, writer)
                || (writer.merges_outputs && self.writers.iter().any(|filter| reads(filter, writer)))
        };
        self.writers.iter().any(gets_errors) || !self.program.is_in_our_group
    }
}

/// The programs to stop. One without pipes counts as a pipeline of its own.
#[derive(Default)]
pub(super) struct Pipelines {
    /// Parents come before their children.
    stages: Vec<Stage>,
    inputs: OpenInputs,
}

impl Pipelines {
    /// Replaces the programs, and keeps their inputs open. An input that is already open is not closed in between.
    pub(super) fn replace(&mut self, programs: &[Program]) {
        self.stages.clear();
        for program in programs {
            self.add(program.clone(), writers_of(program, programs));
        }
        self.close_inputs();
    }

    fn add(&mut self, program: Program, writers: Vec<Program>) {
        // The writer of our own stdin is not among those that we stop.
        let own_input = pipe_at(std::process::id(), 0);
        if let Some(input) = &program.input
            && program.input != own_input
        {
            self.inputs.add(program.pid, input);
        }
        self.stages.push(Stage {
            program,
            writers,
            writers_ended_at: None,
            signalled_at: None,
        });
    }

    /// Closes each input whose readers have exited, or have had their time to react.
    fn close_inputs(&mut self) {
        let now = clock::now();
        let needs_input = |stage: &&Stage| {
            stage.program.input.is_some()
                && stage.signalled_at.is_none_or(|at| now < at + READER_REACTS_WITHIN)
                && stage.program.is_running()
        };
        let readers = self.stages.iter().filter(needs_input);
        let needed = readers.filter_map(|stage| stage.program.input.as_ref()).collect();
        self.inputs.keep_only(&needed);
    }

    /// Signals all programs, and returns once all inputs are closed. Unless `is_hurried`, a reader waits for its
    /// writers for [`CLEAN_UP_MIN`], and [some](Stage::may_run_on) also until `stop_at`. It may start more programs
    /// meanwhile, which `chosen_below` lists.
    pub(super) fn stop(
        mut self,
        stop_at: Moment,
        is_hurried: impl Fn() -> bool,
        mut chosen_below: impl FnMut(u32) -> Vec<Program>,
    ) {
        let data_ends_at = clock::now() + CLEAN_UP_MIN;
        let mut is_first_round = true;
        loop {
            let (now, is_hurried) = (clock::now(), is_hurried());
            // A new stage is appended, and so has its turn in the same round.
            let mut index = 0;
            while let Some(stage) = self.stages.get(index) {
                let is_late = is_hurried || (now >= data_ends_at && (now >= stop_at || !self.waits_long(stage)));
                if stage.signalled_at.is_none() && (is_late || self.is_ready(index)) {
                    if !is_first_round {
                        self.add_new(chosen_below(self.stages[index].program.pid));
                    }
                    self.stages[index].program.terminate();
                    self.stages[index].signalled_at = Some(clock::now());
                }
                index += 1;
            }
            self.close_inputs();
            if self.inputs.is_empty() && self.stages.iter().all(|stage| stage.signalled_at.is_some()) {
                return;
            }
            is_first_round = false;
            clock::pause();
        }
    }

    fn add_new(&mut self, programs: Vec<Program>) {
        let known: BTreeSet<_> = self.stages.iter().map(|stage| stage.program.pid).collect();
        for program in programs.into_iter().filter(|program| !known.contains(&program.pid)) {
            self.add(program, Vec::new());
        }
    }

    /// Whether this stage [may run on](Stage::may_run_on), or belongs to a script that may.
    fn waits_long(&self, stage: &Stage) -> bool {
        let is_parent = |other: &&Stage| other.program.pid == stage.program.parent;
        stage.may_run_on() || self.stages.iter().find(is_parent).is_some_and(Stage::may_run_on)
    }

    fn is_ready(&mut self, index: usize) -> bool {
        let Stage { program, writers, .. } = &self.stages[index];
        if self.waits_for_parent(program) {
            return false;
        }
        if !writers.iter().any(|writer| writer.handles_term) || !program.is_running() {
            return true;
        }
        if writers.iter().any(|writer| writer.handles_term && writer.is_running()) {
            return false;
        }
        // Follow the data: once a filter is idle, its last lines have reached the next pipe.
        let has_caught_up = writers
            .iter()
            .rev()
            .chain([program])
            .all(|program| self.is_idle(program));
        let now = clock::now();
        let ended_at = *self.stages[index].writers_ended_at.get_or_insert(now);
        has_caught_up || now >= ended_at + READER_CATCHES_UP_WITHIN
    }

    /// A script that waits for its writer keeps its programs, too, unless they are what it waits for.
    fn waits_for_parent(&self, child: &Program) -> bool {
        self.stages.iter().any(|parent| {
            parent.program.pid == child.parent
                && parent.signalled_at.is_none()
                && !parent.writers.iter().any(|writer| writer.pid == child.pid)
        })
    }

    fn is_idle(&self, program: &Program) -> bool {
        let has_unread = || {
            program
                .input
                .as_ref()
                .is_some_and(|input| self.inputs.has_unread(input))
        };
        let is_asleep = || Stat::of(program.pid).is_none_or(|stat| stat.state == 'S');
        !program.is_running() || (!has_unread() && is_asleep())
    }
}

/// Those of `all` whose output reaches `reader`, nearest first.
fn writers_of(reader: &Program, all: &[Program]) -> Vec<Program> {
    let mut others: BTreeMap<_, _> = all.iter().map(|program| (program.pid, program)).collect();
    others.remove(&reader.pid);
    let mut chain = vec![reader];
    let mut index = 0;
    while let Some(&next) = chain.get(index) {
        others.retain(|_, other| {
            let is_writer = next.reads_any_of(&other.outputs);
            chain.extend(is_writer.then_some(*other));
            !is_writer
        });
        index += 1;
    }
    chain.into_iter().skip(1).cloned().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn program(pid: u32, input: Option<&str>, outputs: &[&str]) -> Program {
        Program {
            pid,
            started: 0,
            parent: 0,
            is_in_our_group: true,
            input: input.map(Into::into),
            outputs: outputs.iter().map(Into::into).collect(),
            error_output: None,
            merges_outputs: false,
            handles_term: false,
        }
    }

    #[test]
    fn writers_are_found_along_a_chain_and_around_a_cycle() {
        let all = [
            program(1, None, &["a"]),
            program(2, Some("a"), &["b"]),
            program(3, Some("b"), &["log"]),
            program(4, Some("c"), &["d"]),
            program(5, Some("d"), &["c", "d"]),
        ];
        let pids = |reader| {
            writers_of(reader, &all)
                .iter()
                .map(|writer| writer.pid)
                .collect::<Vec<_>>()
        };
        let expected: [&[u32]; 5] = [&[], &[1], &[2, 1], &[5], &[4]];
        assert_eq!(all.each_ref().map(pids), expected);
    }
}
