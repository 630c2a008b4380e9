//! Holds a slot's program between two Hits (`--reuse`), and lets it exit when it can serve no further Hit.

use std::sync::Arc;
use std::time::Duration;

use tracing::{debug, warn};
use zhit_core::health::Event;
use zhit_core::protocol::{Moment, SlotId, Status};

use crate::os::clock;
use crate::os::flood::may_log_line;
use crate::worker::generation::Generation;
use crate::worker::handler::{Coprocess, Reason, RunningHandler as _, SlotFacts};
use crate::worker::options::EXITING_PROGRAMS_MAX;
use crate::worker::shared::{ShutdownOrder, WorkerShared};

/// The reused program, if there is one, and its predecessors that are still exiting.
pub(super) struct ReusedProgram {
    worker: Arc<WorkerShared>,
    slot: SlotId,
    /// The program, and the options that it was started with.
    current: Option<(Coprocess, Arc<Generation>)>,
    exiting: Vec<Coprocess>,
}

impl ReusedProgram {
    pub(super) const fn new(worker: Arc<WorkerShared>, slot: SlotId) -> Self {
        Self {
            worker,
            slot,
            current: None,
            exiting: Vec::new(),
        }
    }

    /// Keeps the program of a finished Hit, or returns it if it must exit with that Hit.
    pub(super) fn keep(
        &mut self,
        now: Moment,
        mut program: Box<Coprocess>,
        options: &Arc<Generation>,
    ) -> Result<(), Box<Coprocess>> {
        if let Err(reason) = program.keep(now, self.slot_facts(options)) {
            self.log(&program, &reason);
            return Err(program);
        }
        self.current = Some((*program, Arc::clone(options)));
        Ok(())
    }

    /// Keeps a program that has served no Hit yet.
    pub(super) fn keep_new(&mut self, now: Moment, mut program: Coprocess, options: &Arc<Generation>) {
        program.keep_unused(now);
        self.current = Some((program, Arc::clone(options)));
    }

    /// The program for a Hit with these options. Call [`turn`](Self::turn) first, to see its latest output.
    pub(super) fn take(&mut self, options: &Arc<Generation>) -> Option<Coprocess> {
        let (program, _) = self.current.take_if(|(_, own)| Arc::ptr_eq(own, options))?;
        Some(program)
    }

    /// Lets the program exit, because its sandbox denies it a file that was replaced. Returns whether that is the case.
    pub(super) fn retire_if_file_is_lost(&mut self, now: Moment) -> bool {
        let is_lost = self
            .current
            .as_ref()
            .is_some_and(|(program, _)| program.has_lost_file());
        if is_lost {
            self.retire(now, &Reason::LostFile);
        }
        is_lost
    }

    /// Lets the program exit, if there is one.
    pub(super) fn retire(&mut self, now: Moment, reason: &Reason) {
        if let Some((program, _)) = self.current.take() {
            self.log(&program, reason);
            self.exiting.push(program);
            self.turn(now);
        }
    }

    /// The options with which the program was started.
    pub(super) fn options(&self) -> Option<&Arc<Generation>> {
        self.current.as_ref().map(|(_, options)| options)
    }

    /// See [`Coprocess::limit_start`].
    pub(super) fn limit_start(&mut self, now: Moment) {
        if let Some((program, _)) = self.current.as_mut().filter(|(program, _)| program.is_starting()) {
            program.limit_start(now);
        }
    }

    /// Reads and discards the programs' output, and retires the reused program if necessary.
    pub(super) fn turn(&mut self, now: Moment) {
        if let Some((mut program, options)) = self.current.take() {
            let slot_facts = self.slot_facts(&options);
            match program.check_reusable(now, slot_facts) {
                None => self.current = Some((program, options)),
                Some(reason) => {
                    if let Some(cause) = program.start_failure()
                        && self.worker.is_current(&options)
                    {
                        self.worker.health.on(now, Event::StartFailed(cause.to_owned()));
                    }
                    self.log(&program, &reason);
                    self.exiting.push(program);
                }
            }
        }
        for program in &mut self.exiting {
            program.turn_unused(now);
            // Let a running `--reset` finish cleaning up after the last Hit. That takes at most --grace.
            if !program.is_resetting() {
                program.retire(now);
            }
        }
        self.exiting.retain(|program| !program.has_ended());
    }

    /// Stops all programs, and sends SIGKILL to any that are still running after `grace`.
    pub(super) fn abandon(&mut self, now: Moment, grace: Duration) {
        self.turn(now);
        for program in &mut self.exiting {
            program.stop(now, Status::Cancelled, grace);
        }
    }

    pub(super) const fn has_program(&self) -> bool {
        self.current.is_some()
    }

    pub(super) fn is_starting(&self) -> bool {
        self.current.as_ref().is_some_and(|(program, _)| program.is_starting())
    }

    /// Whether a request with this deadline must wait before it takes the program.
    pub(super) fn makes_wait(&self, timeout_at: Option<Moment>) -> bool {
        let makes_wait = |program: &Coprocess| program.is_resetting() || program.may_fail_before(timeout_at);
        self.current.as_ref().is_some_and(|(program, _)| makes_wait(program))
    }

    pub(super) fn is_resetting(&self) -> bool {
        self.current.as_ref().is_some_and(|(program, _)| program.is_resetting())
    }

    pub(super) const fn has_exiting_programs(&self) -> bool {
        !self.exiting.is_empty()
    }

    pub(super) fn programs(&self) -> impl Iterator<Item = &Coprocess> {
        self.current.iter().map(|(program, _)| program).chain(&self.exiting)
    }

    fn slot_facts(&self, options: &Arc<Generation>) -> SlotFacts {
        SlotFacts {
            is_exiting: self.worker.has_order(ShutdownOrder::Drain),
            // After SIGHUP, even the same command may be a new version.
            is_outdated: self.worker.is_outdated(options),
            is_crowded: self.exiting.len() >= EXITING_PROGRAMS_MAX,
        }
    }

    fn log(&self, program: &Coprocess, reason: &Reason) {
        let slot = self.slot;
        let name = program.name();
        // A failed `--init` is logged when it happens.
        if reason.is_surprising() && program.start_failure().is_none() {
            if may_log_line(clock::now()) {
                warn!(%slot, "cannot reuse {name}: {reason}");
            }
        } else if *reason != Reason::NotReused {
            debug!(%slot, "not reusing {name}: {reason}");
        }
    }
}
