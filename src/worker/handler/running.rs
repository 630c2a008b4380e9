//! The interface between a slot and a running handler.
//!
//! The slot's loop calls [`turn`](RunningHandler::turn) after any other call, after an event registered by
//! [`wait_for`](RunningHandler::wait_for), when there is room for output again, and at
//! [`next_deadline`](RunningHandler::next_deadline). An unnecessary turn does nothing.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use zhit_core::protocol::ids::BroadcastId;
use zhit_core::protocol::limits::CHUNK_BYTES_MAX;
use zhit_core::protocol::message::{Channel, FailedServer, Progress, WorkState};
use zhit_core::protocol::{HitKey, Moment, SlotId, Status};
use zhit_core::slot::End;

use super::Remark;
use crate::net::Poll;
use crate::os::MappedWords;
use crate::sandbox::Sandbox;
use crate::worker::health::SharedHealth;
use crate::worker::scratch::Scratch;

/// The maximum output per turn, which keeps the slot's loop responsive (rule A1).
pub(in crate::worker) const TURN_BYTES_MAX: usize = 4 * CHUNK_BYTES_MAX;

/// The Hit or broadcast that a handler serves, where it runs, and its limits.
#[derive(Clone, Debug)]
pub struct RequestContext<'a> {
    /// The Hit; its id is `ZHIT_HIT_ID`. `None` for a broadcast, or if the handler is started before its Hit.
    pub hit: Option<HitKey>,
    /// The client's name for the Hit; empty if it gave none.
    pub label: &'a str,
    /// The request's number in the Hit, from 1 (`ZHIT_SEQ`); 0 if the handler does not serve a single request.
    pub seq: u64,
    /// The broadcast (`ZHIT_BROADCAST`).
    pub broadcast: Option<BroadcastId>,
    /// The worker's pool (`ZHIT_POOL`).
    pub pool: &'a str,
    /// The host's name (`ZHIT_HOST`).
    pub host: &'a str,
    /// The slot (`ZHIT_SLOT`, as `w3/2`).
    pub slot: SlotId,
    /// The scratch directory (`ZHIT_DIR`). Only processes create it.
    pub scratch: &'a Arc<Scratch>,
    /// The sandbox of a new process.
    pub sandbox: Option<&'a Arc<Sandbox>>,
    /// Notified of whether a new process could be started; `None` if the process is not the pool's program.
    pub health: Option<&'a SharedHealth>,
    /// Time from SIGTERM to SIGKILL.
    pub grace: Duration,
    /// How long after its start the handler is sent SIGTERM.
    pub timeout: Option<Duration>,
    /// A new process is killed if it allocates more than this many bytes.
    pub kill_memory: Option<u64>,
    /// Whether a process for a single request gets a final newline if the request lacks one.
    pub adds_newline: bool,
    /// Whether a process for a single request fails it by writing to stderr.
    pub fails_on_stderr: bool,
    /// Where a new process writes its process group (rule O2), so that the broker finds it if the worker dies.
    pub group_record: Option<MappedWords>,
}

/// The results of a turn.
#[derive(Debug, Default)]
pub struct TurnResult {
    /// How many bytes of the request the handler has read, including any that were discarded because it will never read
    /// them.
    pub taken: u64,
    /// The reply and standard error, in pieces of at most [`CHUNK_BYTES_MAX`] bytes.
    pub output: Vec<(Channel, Bytes)>,
    /// Hints and warnings from zhit for the client's stderr. They count against the same space limit as `output`, and
    /// are sent first so that they do not split a line.
    pub remarks: Vec<Remark>,
    /// Like `remarks`, but about how the program is used rather than why the request may fail, so it is never part of a
    /// failure's reason.
    pub advice: Vec<Remark>,
    /// Set if the request, the handler or both have ended.
    pub end: Option<End>,
}

impl TurnResult {
    /// How much of the room for output is used.
    pub fn output_bytes(&self) -> usize {
        let output: usize = self.output.iter().map(|(_, bytes)| bytes.len()).sum();
        output
            + self
                .remarks
                .iter()
                .chain(&self.advice)
                .map(Remark::line_bytes)
                .sum::<usize>()
    }
}

/// A running handler. It serves either one request, or all requests of a Hit in sequence. Between requests it must stay
/// alive and silent.
///
/// A request ends when the handler has replied and has read all its input. A handler that replies early may read the
/// rest within the grace period.
///
/// Dropping a handler kills its process group and reaps it.
pub trait RunningHandler: Send {
    /// Begins the Hit's next request, which may already have started during a loan. A handler that serves a single
    /// request begins it when it is started.
    fn begin(&mut self, _context: &RequestContext<'_>, _began_at: Moment) {}

    /// Whether [`feed`](Self::feed) may be called: the handler has no input left, and the request's end has not been
    /// fed.
    fn wants_input(&self) -> bool;

    /// Takes the next piece of the request. `end` marks the last piece.
    fn feed(&mut self, bytes: Bytes, end: bool);

    /// Does as much work as it can, producing at most `room` bytes of output and never more than 1 MiB. Between the end
    /// of one request and the start of the next, it can report only the handler's own end.
    fn turn(&mut self, now: Moment, room: usize, done: &mut TurnResult);

    /// Lets the next turn wait this long for output.
    fn linger(&mut self, _longest: Duration) {}

    /// Gives the handler time to exit. Called when the Hit is over and no request is running.
    fn retire(&mut self, _now: Moment) {}

    /// Cancels the running request for a client that keeps its Hit. Most handlers must be [stopped](Self::stop) to do
    /// so.
    fn cancel(&mut self, now: Moment, grace: Duration) {
        self.stop(now, Status::Cancelled, grace);
    }

    /// Ends the running request and the handler, because nobody will read the reply.
    fn on_caller_left(&mut self, now: Moment, grace: Duration) {
        self.stop(now, Status::Cancelled, grace);
    }

    /// Stops the handler by sending SIGTERM to its process group, and SIGKILL after the grace period. A later call can
    /// shorten that period. If it is zero, output for which there is no room is lost. A running request ends with the
    /// status `why` from the first call, whatever the handler replies afterwards.
    fn stop(&mut self, now: Moment, why: Status, grace: Duration);

    /// Tries again to kill the processes of a finished handler that the kernel refused to kill, and lists the survivors
    /// with the reasons. Returns `None` once all have exited.
    fn remains(&mut self) -> Option<String> {
        None
    }

    /// After a broadcast, returns the server processes that failed.
    fn failed_servers(&self) -> Vec<FailedServer> {
        Vec::new()
    }

    /// Whether the program may have missed the finished request: it exited without output, and the request lacked the
    /// final newline that the shell's `read` needs.
    fn may_have_missed_request(&self) -> bool {
        false
    }

    /// Whether the program crashed during the finished request, or exited with 126 or 127 because it cannot run. The
    /// exit code does not matter for a server, or for a co-process that has not sent its first mark. A process that
    /// zhit stopped or killed never counts.
    fn has_crashed(&self) -> bool {
        self.process().is_some_and(RunningHandler::has_crashed)
    }

    /// When the next turn is due if no event arrives.
    fn next_deadline(&self) -> Option<Moment>;

    /// The process of a co-process; the default methods below use it.
    fn process(&self) -> Option<&dyn RunningHandler> {
        None
    }

    /// Adds the handler's events to `poll`. Output is included only if there is room for it.
    fn wait_for<'a>(&'a self, room: usize, poll: &mut Poll<'a>) {
        if let Some(process) = self.process() {
            process.wait_for(room, poll);
        }
    }

    /// The handler's process id, if it has a process on this host.
    fn pid(&self) -> Option<u32> {
        self.process()?.pid()
    }

    /// Asks the kernel whether the handler is running, stopped by a signal (rule A2 b) or a debugger, or ending.
    fn state(&self) -> WorkState {
        self.process().map_or(WorkState::Running, RunningHandler::state)
    }

    /// If the handler is stopped because it wants the terminal, explains this.
    fn terminal_hint(&self) -> Option<String> {
        self.process()?.terminal_hint()
    }

    /// The latest progress that the handler reported for the request.
    fn progress(&self) -> Option<&Progress> {
        self.process()?.progress()
    }
}
