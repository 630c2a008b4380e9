//! Decides how long a crashed or hung server stays stopped for its snapshot, and how it then dies.
//!
//! To the rest of the worker, such a process looks like one that is writing its core file: none of its threads runs,
//! and it has not exited. So the successor of a crashed process never meets its locks or ports. Once a reading has
//! begun, the fleet's orders to end the process are ignored, so every stage has a deadline.

use std::time::Duration;

use crate::protocol::Moment;

/// How long a crashed process may take to stop, and later to die. Both need only a moment on a CPU.
const STEP_MAX: Duration = Duration::from_secs(5);

/// How long a process stays stopped at most; `ZHIT_HELD_SECONDS_` in `zhit.h`. A snapshot takes milliseconds.
const READING_MAX: Duration = Duration::from_secs(15);

/// How long a hung process has after SIGABRT to print its stack or begin its core file, as it does without a reading.
const ABORTED_FOR: Duration = Duration::from_millis(100);

/// The signal with which a process has crashed, and the kernel's id for the thread that got it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FatalSignal {
    /// The signal's number.
    pub number: i32,
    /// The thread that crashed.
    pub thread_id: u32,
}

/// What the supervisor can observe about a process. Some answers cost system calls, so each stage asks only for those
/// that it needs.
pub trait Facts {
    /// The crash that the process has announced.
    fn crash(&self) -> Option<FatalSignal>;
    /// Whether a signal has stopped all its threads.
    fn is_stopped(&self) -> bool;
    /// Whether its snapshot is finished, or has failed.
    fn is_read(&self) -> bool;
    /// Whether its core file would replace one that another report still needs.
    fn would_replace_core_file(&self) -> bool;
    /// Whether the supervisor has decided to abort it as hung.
    fn is_aborted(&self) -> bool;
    /// Whether the kernel is writing its core file.
    fn is_dumping_core(&self) -> bool;
}

/// What the supervisor must do with the process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// Stop it, begin its snapshot, and call [`StackReading::on_snapshot_begun`].
    BeginReading,
    /// The reading is over. Let the process die of this signal, or with `None`, of SIGABRT.
    LetDie(Option<FatalSignal>),
    /// Send SIGKILL to its group.
    Kill,
}

/// How far the reading of one process's stacks has come.
#[derive(Clone, Copy, Debug, Default)]
pub struct StackReading(Stage);

/// Each stage ends at the given time, if not sooner.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Stage {
    #[default]
    NotBegun,
    /// The process has announced its crash, and is about to stop.
    Stopping(Moment),
    /// The worker is taking the snapshot.
    Reading(Moment),
    /// The process is running again, in order to die.
    Dying(Moment),
    Killed,
}

impl StackReading {
    /// Whether this machine will end the process, so that nothing else may.
    pub const fn has_begun(self) -> bool {
        !matches!(self.0, Stage::NotBegun)
    }

    /// Whether the process survived the signal that should have ended it, and got SIGKILL.
    pub const fn has_killed(self) -> bool {
        matches!(self.0, Stage::Killed)
    }

    /// When to call [`observe`](Self::observe) again if nothing happens.
    pub const fn next_deadline(self) -> Option<Moment> {
        match self.0 {
            Stage::Stopping(until) | Stage::Reading(until) | Stage::Dying(until) => Some(until),
            Stage::NotBegun | Stage::Killed => None,
        }
    }

    /// Advances the reading of a process that has not exited.
    #[must_use]
    pub fn observe(&mut self, now: Moment, process: &impl Facts) -> Option<Action> {
        if !self.has_begun() && process.crash().is_some() {
            self.0 = Stage::Stopping(now + STEP_MAX);
        }
        match self.0 {
            Stage::Stopping(until) if now >= until || process.is_stopped() => Some(Action::BeginReading),
            Stage::Reading(until) if now >= until || (process.is_read() && !process.would_replace_core_file()) => {
                Some(self.let_die(now, process))
            }
            Stage::Dying(until) if now >= until && process.is_dumping_core() => {
                self.0 = Stage::Dying(now + STEP_MAX);
                None
            }
            Stage::Dying(until) if now >= until => {
                self.0 = Stage::Killed;
                Some(Action::Kill)
            }
            _ => None,
        }
    }

    /// The worker has begun the snapshot of a crashed process, or of a hung one that the supervisor is about to abort.
    pub fn on_snapshot_begun(&mut self, now: Moment) {
        self.0 = Stage::Reading(now + READING_MAX);
    }

    /// Lets the process die of its own signal, or of SIGABRT if it hangs.
    fn let_die(&mut self, now: Moment, process: &impl Facts) -> Action {
        let crash = process.crash().filter(|_| !process.is_aborted());
        self.0 = Stage::Dying(now + if crash.is_some() { STEP_MAX } else { ABORTED_FOR });
        Action::LetDie(crash)
    }
}

#[cfg(test)]
mod tests {
    use super::Action::{BeginReading, Kill, LetDie};
    use super::Stage::{Dying, Killed, NotBegun, Reading, Stopping};
    use super::*;
    use Fact::{Aborted, Crashed, Dumping, Read, Replaces, Stopped};

    const SEGV: FatalSignal = FatalSignal {
        number: 11,
        thread_id: 7,
    };

    /// The time of every step, in milliseconds.
    const NOW: u64 = 1000;

    #[derive(Debug, PartialEq)]
    enum Fact {
        Crashed,
        Stopped,
        Read,
        Replaces,
        Aborted,
        Dumping,
    }

    impl Facts for &[Fact] {
        fn crash(&self) -> Option<FatalSignal> {
            self.contains(&Crashed).then_some(SEGV)
        }
        fn is_stopped(&self) -> bool {
            self.contains(&Stopped)
        }
        fn is_read(&self) -> bool {
            self.contains(&Read)
        }
        fn would_replace_core_file(&self) -> bool {
            self.contains(&Replaces)
        }
        fn is_aborted(&self) -> bool {
            self.contains(&Aborted)
        }
        fn is_dumping_core(&self) -> bool {
            self.contains(&Dumping)
        }
    }

    /// The moment that lies this many milliseconds after the step.
    fn after(millis: u64) -> Moment {
        Moment::ZERO + Duration::from_millis(NOW + millis)
    }

    #[test]
    fn each_stage_ends_with_its_event_or_at_its_deadline() {
        let (due, later) = (after(0), after(1));
        #[rustfmt::skip]
        let table: &[(Stage, &[Fact], Option<Action>, Stage)] = &[
            (NotBegun,        &[],                          None,                     NotBegun),
            (NotBegun,        &[Stopped, Aborted],          None,                     NotBegun),
            (NotBegun,        &[Crashed],                   None,                     Stopping(after(5000))),
            (NotBegun,        &[Crashed, Stopped],          Some(BeginReading),       Stopping(after(5000))),
            (Stopping(later), &[Crashed],                   None,                     Stopping(later)),
            (Stopping(later), &[Crashed, Stopped],          Some(BeginReading),       Stopping(later)),
            (Stopping(due),   &[Crashed],                   Some(BeginReading),       Stopping(due)),
            (Reading(later),  &[Crashed, Stopped],          None,                     Reading(later)),
            (Reading(later),  &[Crashed, Read],             Some(LetDie(Some(SEGV))), Dying(after(5000))),
            (Reading(later),  &[Crashed, Read, Replaces],   None,                     Reading(later)),
            (Reading(due),    &[Crashed, Read, Replaces],   Some(LetDie(Some(SEGV))), Dying(after(5000))),
            (Reading(due),    &[Crashed],                   Some(LetDie(Some(SEGV))), Dying(after(5000))),
            (Reading(later),  &[Aborted],                   None,                     Reading(later)),
            (Reading(later),  &[Aborted, Read],             Some(LetDie(None)),       Dying(after(100))),
            (Reading(later),  &[Aborted, Crashed, Read],    Some(LetDie(None)),       Dying(after(100))),
            (Reading(due),    &[Aborted],                   Some(LetDie(None)),       Dying(after(100))),
            // A faulty server can erase its announcement.
            (Reading(later),  &[Read],                      Some(LetDie(None)),       Dying(after(100))),
            (Dying(later),    &[Crashed, Stopped, Read],    None,                     Dying(later)),
            (Dying(later),    &[Crashed, Dumping],          None,                     Dying(later)),
            (Dying(due),      &[Crashed, Dumping],          None,                     Dying(after(5000))),
            (Dying(due),      &[Crashed],                   Some(Kill),               Killed),
            (Killed,          &[Crashed, Stopped, Read],    None,                     Killed),
        ];
        for &(stage, facts, action, next) in table {
            let mut reading = StackReading(stage);
            let result = reading.observe(after(0), &facts);
            assert_eq!((result, reading.0), (action, next), "{stage:?} with {facts:?}");
        }
    }

    #[test]
    fn the_snapshot_of_a_crashed_or_hung_process_has_a_deadline() {
        for stage in [Stopping(after(1)), NotBegun] {
            let mut reading = StackReading(stage);
            reading.on_snapshot_begun(after(0));
            assert_eq!(reading.0, Reading(after(15_000)), "{stage:?}");
        }
    }

    #[test]
    fn a_reading_that_has_begun_has_a_deadline_until_it_kills() {
        let until = after(1);
        for (stage, has_begun, deadline, has_killed) in [
            (NotBegun, false, None, false),
            (Stopping(until), true, Some(until), false),
            (Reading(until), true, Some(until), false),
            (Dying(until), true, Some(until), false),
            (Killed, true, None, true),
        ] {
            let reading = StackReading(stage);
            let answers = (reading.has_begun(), reading.next_deadline(), reading.has_killed());
            assert_eq!(answers, (has_begun, deadline, has_killed), "{stage:?}");
        }
    }
}
