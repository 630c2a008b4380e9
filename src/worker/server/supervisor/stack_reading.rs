//! Keeps a crashed or hung process stopped for its snapshot, and then ends it, as
//! [`zhit_core::stack_reading`] decides.

use std::io;
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::net::UnixStream;

use rustix::process::Signal;
use signal_hook::SigId;
use signal_hook::consts::SIGCHLD;
use signal_hook::low_level::{pipe, unregister};
use zhit_core::protocol::Moment;
use zhit_core::stack_reading::{Action, Facts, FatalSignal};

use super::process::SupervisedProcess;
use crate::os::{is_dumping_core, signal_other_threads};
use crate::worker::crashes::{CrashReports, Ending, Program};
use crate::worker::handler::GroupLeader;
use crate::worker::process::info::ProcessInfo;

/// The parts of a supervised process that answer the machine's questions.
struct Observed<'a> {
    leader: &'a GroupLeader,
    info: &'a ProcessInfo,
    program: &'a Program,
    ending: Ending,
    reports: &'a CrashReports,
}

impl Facts for Observed<'_> {
    fn crash(&self) -> Option<FatalSignal> {
        self.info.crash().map(|crash| FatalSignal {
            number: crash.signal,
            thread_id: crash.thread_id,
        })
    }

    fn is_stopped(&self) -> bool {
        self.leader.stopping_signal().is_some()
    }

    fn is_read(&self) -> bool {
        self.info.snapshot().is_some()
    }

    fn would_replace_core_file(&self) -> bool {
        self.reports.would_replace_core_file(self.info, self.program)
    }

    fn is_aborted(&self) -> bool {
        self.ending == Ending::Aborted
    }

    fn is_dumping_core(&self) -> bool {
        is_dumping_core(self.info.pid)
    }
}

/// Advances the reading of a process that has not exited.
pub(super) fn observe(process: &mut SupervisedProcess, reports: &CrashReports, now: Moment) {
    let observed = Observed {
        leader: &process.leader,
        info: &process.info,
        program: &process.program,
        ending: process.ending,
        reports,
    };
    match process.stack_reading.observe(now, &observed) {
        Some(Action::BeginReading) => begin(process, reports, now),
        Some(Action::LetDie(crash)) => let_die(process, crash, reports),
        Some(Action::Kill) => process.leader.signal(Signal::KILL),
        None => {}
    }
}

/// Stops a crashed or hung process, and begins its snapshot.
pub(super) fn begin(process: &mut SupervisedProcess, reports: &CrashReports, now: Moment) {
    process.program.update(process.info.pid);
    process.info.debugger.ignore();
    process.leader.signal_leader(Signal::STOP);
    reports.begin_snapshot(&process.info, &mut process.program);
    process.stack_reading.on_snapshot_begun(now);
}

fn let_die(process: &mut SupervisedProcess, crash: Option<FatalSignal>, reports: &CrashReports) {
    let has_core_file = reports.settle_core_file(&process.info, &mut process.program);
    let Some(crash) = crash else {
        return process.leader.abort();
    };
    // The handler of `zhit.h` parks each thread that gets the signal, so that no other Hit goes on in a corrupted
    // process. But a core file should show where the threads were, and Python would die before its traceback.
    if !has_core_file && process.info.python_crash.get().is_none() {
        signal_other_threads(process.info.pid, crash.thread_id, crash.number);
    }
    process.release_traceback();
    process.leader.signal_leader(Signal::CONT);
}

/// Becomes readable when a child stops, which its pidfd does not show.
pub(super) struct Stops(UnixStream, SigId);

impl Stops {
    pub(super) fn new() -> io::Result<Self> {
        let (ours, theirs) = UnixStream::pair()?;
        ours.set_nonblocking(true)?;
        Ok(Self(ours, pipe::register(SIGCHLD, theirs)?))
    }

    /// Call this before looking at the processes, so that no stop is missed.
    pub(super) fn drain(&self) {
        let _ = rustix::io::read(&self.0, &mut [0; 256]);
    }
}

impl AsFd for Stops {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.0.as_fd()
    }
}

impl Drop for Stops {
    fn drop(&mut self) {
        unregister(self.1);
    }
}
