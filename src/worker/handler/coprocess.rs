//! A co-process: one process that serves all requests of a Hit, one at a time (`--framing`, `--request-end`), or of
//! several Hits (`--reuse`).
//!
//! It receives only complete requests, so no partial request is left in the pipe (rule S4). Replies are forwarded as
//! they arrive. A request ends with the reply's frame, with `fail` on file descriptor 3, or when the process exits. A
//! co-process that writes to stdout between requests is killed, because its next output could be mistaken for a reply.
//! An interactive program's requests end only at their mark, even after `fail`.
//!
//! | module | job |
//! |---|---|
//! | this file | the phases, the start, and the order of the steps in a turn |
//! | `request` | writes a client's request and reads its reply |
//! | `hidden` | zhit's own requests: the first mark, `--init`, `--reset`, and the mark after an interrupt |
//! | `printed` | remembers the output of those requests for errors and the log |
//! | `start_up` | limits the start-up, and spares a program that is still starting |
//! | `ending` | interrupts and stops the process, and reports the end of a request |
//! | `evidence`, `verdict` | judge how the process ended |
//! | `remarks` | holds zhit's hints and warnings until the reply has room for them |
//! | `unused` | watches a process that has no Hit |
//! | `history` | decides whether a process may serve another Hit. Pure |

mod ending;
mod evidence;
mod hidden;
mod history;
mod printed;
mod remarks;
mod request;
mod start_up;
mod unused;
mod verdict;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use zhit_core::protocol::message::{Channel, ProgramExit};
use zhit_core::protocol::time::earliest;
use zhit_core::protocol::{HitKey, Moment, Status};
use zhit_core::slot::Reply;

use self::evidence::Evidence;
use self::hidden::{HiddenRequests, Purpose};
use self::history::History;
pub use self::history::{Reason, SlotFacts};
use self::remarks::Remarks;
use super::process::HandlerProcess;
use super::running::{RequestContext, RunningHandler, TurnResult};
use super::sent::SentRequest;
use crate::layout::{Ends, Handler, Lifecycle};
use crate::net::Poll;
use crate::os::start_ticks;
use crate::worker::ProgramDir;
use crate::worker::start_test::StartReporter;

/// How long to wait before closing a warm co-process's stdin after its Hit. An exiting interpreter uses the CPU for
/// tens of milliseconds, just when the client that received the last reply needs it too.
const CLOSE_AFTER: Duration = Duration::from_millis(3);

/// The exit code of a request whose co-process broke its framing (`EX_PROTOCOL` in sysexits.h).
const BROKEN_FRAMING: u8 = 76;

/// A co-process.
pub struct Coprocess {
    process: HandlerProcess,
    /// Start time in clock ticks since boot; 0 if unknown.
    pub started_at: u64,
    framing: Ends,
    lifecycle: Arc<Lifecycle>,
    frame_max: usize,
    close_after: Duration,
    phase: Phase,
    /// A client's request is written only after these have been answered.
    hidden: HiddenRequests,
    history: History,
    /// Whether the process has written to stderr since it received its last request.
    has_stderr: bool,
    evidence: Evidence,
    /// Set once the process has ended.
    verdict: Option<ProgramExit>,
    /// Hints and warnings for the client that are waiting for room.
    remarks: Remarks,
    /// Bytes of the request that were taken since the last turn.
    taken: u64,
    /// When to give up on the start-up, unless a request is waiting for it then. It is set when the program is first
    /// left without one.
    start_limit_at: Option<Moment>,
    /// Whether a request has given up while the program was starting.
    was_spared: bool,
    /// The last line on stdout, in quotes, if the program exited before its first mark.
    last_words: Option<String>,
    /// Whether the program exited before its first mark, so that no request can be to blame.
    has_exited_at_start: bool,
    /// Set after a reload, until the start-up has ended.
    pub(in crate::worker) start_reporter: Option<StartReporter>,
}

enum Phase {
    /// Waiting for a request.
    Idle,
    /// Waiting for another Hit.
    Reusable,
    /// A request is arriving. It is written to the co-process once it is complete.
    Receiving(PendingRequest),
    /// The request is complete, and its reply is due.
    Replying(SentRequest, Option<Interruption>),
    /// The request's result is known, but the co-process is still reading the rest of the request. It is killed if it
    /// reads nothing by the given time.
    ReadingRest(Reply, Moment),
    /// The request ends its Hit with this reply, and the program keeps starting.
    Sparing(Reply),
    /// The process is no longer needed.
    Retiring {
        /// When to close its stdin.
        close_at: Option<Moment>,
        /// When to send SIGTERM if it is still running.
        stop_at: Moment,
    },
    /// The process is being killed for the given reason. If a request is running, it then receives the given reply.
    Dying(String, Option<Reply>),
    /// The process is being killed because `--init` failed.
    NotStarted {
        cause: String,
        /// The cause without the program's output, for `zhit ping`.
        summary: String,
        has_request: bool,
    },
}

impl Phase {
    /// Whether no client is waiting for the process, so that its output and its exit are part of no reply.
    const fn lacks_request(&self) -> bool {
        matches!(self, Self::Idle | Self::Reusable | Self::Retiring { .. })
    }
}

/// A request that has not been written to the co-process yet.
struct PendingRequest {
    seq: u64,
    /// The part that has arrived; `None` if it is too long.
    body: Option<Vec<u8>>,
    is_complete: bool,
    timeout_at: Option<Moment>,
}

/// Records that a request was interrupted with SIGINT.
#[derive(Clone, Copy)]
struct Interruption {
    /// The status that the request will end with, regardless of the program's reply.
    why: Status,
    /// When to stop the program if the reply has not ended.
    stop_at: Moment,
    /// Whether its caller has left, so that the program is stopped even if it recovers.
    is_final: bool,
}

impl Coprocess {
    /// Starts a co-process, or returns why it cannot be started. Call this on the slot's thread, because the kernel
    /// kills the process when that thread exits.
    pub fn start(
        handler: &Handler,
        dir: &ProgramDir,
        context: &RequestContext<'_>,
        now: Moment,
    ) -> Result<Self, String> {
        let Handler::Coprocess {
            framing,
            warm,
            frame_max,
            lifecycle,
            ..
        } = handler
        else {
            return Err("this handler is not a co-process".to_owned());
        };
        let mut hidden = HiddenRequests::default();
        if let Ends::Marked(marks) = framing
            && marks.has_mark()
        {
            hidden.push(Purpose::Greeting, SentRequest::mark_alone(marks)?, None);
        }
        if let Some(init) = &lifecycle.init {
            hidden.push(Purpose::Init, SentRequest::hidden(framing, init)?, None);
        }
        // A co-process serves many requests, so it starts without a request number or a deadline.
        let context = RequestContext {
            seq: 0,
            timeout: None,
            ..context.clone()
        };
        let mut process = HandlerProcess::start(handler, dir, &context, now)?;
        hidden.write(&mut process);
        // A process that is started for a Hit records its own start time. For others, read it now, while no client is
        // waiting.
        let started_at = match context.hit {
            None => process.pid().and_then(start_ticks),
            Some(_) => None,
        };
        Ok(Self {
            process,
            started_at: started_at.unwrap_or(0),
            framing: framing.clone(),
            lifecycle: Arc::clone(lifecycle),
            frame_max: *frame_max,
            close_after: if *warm > 0 { CLOSE_AFTER } else { Duration::ZERO },
            phase: Phase::Idle,
            hidden,
            history: History::default(),
            has_stderr: false,
            evidence: Evidence::default(),
            verdict: None,
            remarks: Remarks::default(),
            taken: 0,
            start_limit_at: None,
            was_spared: false,
            last_words: None,
            has_exited_at_start: false,
            start_reporter: None,
        })
    }

    /// Performs whatever is due in the current phase.
    fn turn_phase(&mut self, now: Moment) {
        match self.phase {
            Phase::Receiving(_) => self.frame_request(now),
            Phase::Replying(..) => self.enforce_interrupts(now),
            Phase::Retiring { .. } => self.enforce_exit_wait(now),
            _ => {}
        }
    }

    /// How many bytes to read from the process, given that the client can accept `room` bytes.
    fn readable(&self, room: usize) -> usize {
        if self.hidden.is_muted() {
            return usize::MAX;
        }
        room.saturating_sub(self.held().len())
    }

    /// Routes the process's output to whoever asked for it. Returns whether the process consumed any input.
    fn read_output(&mut self, now: Moment, room: usize, done: &mut TurnResult) -> bool {
        let is_muted = self.hidden.is_muted();
        // Before the first request, output cannot contain data from an earlier Hit.
        let is_between_requests =
            self.history.is_used() && self.hidden.is_empty() && matches!(self.phase, Phase::Idle | Phase::Reusable);
        let mut pumped = TurnResult::default();
        self.process.pump(now, self.readable(room), &mut pumped);
        // Check this before stderr, because zhit's own warning about an invalid control line looks like output from the
        // program.
        if self.process.take_control_activity() && is_between_requests {
            self.history.on_stray_output("file descriptor 3", b"");
        }
        for (channel, bytes) in pumped.output {
            if channel == Channel::Body {
                self.on_stdout(now, bytes, done);
                continue;
            }
            self.hidden.on_stderr(&bytes);
            if self.hidden.is_empty() && self.phase.lacks_request() {
                self.evidence.on_stderr(&bytes);
            }
            if is_between_requests {
                self.history.on_stray_output("stderr", &bytes);
            }
            if !is_muted {
                self.has_stderr = true;
                done.output.push((channel, bytes));
            }
        }
        pumped.taken > 0
    }
}

impl RunningHandler for Coprocess {
    fn begin(&mut self, context: &RequestContext<'_>, now: Moment) {
        self.process.reported.forget();
        self.process.timeout = context.timeout;
        self.process.hit = context.hit.map(HitKey::id);
        self.remarks = Remarks::default();
        match &mut self.phase {
            Phase::Dying(why, reply) => *reply = Some((Status::Exit(BROKEN_FRAMING), why.clone())),
            Phase::NotStarted { has_request, .. } => *has_request = true,
            _ => {
                self.phase = Phase::Receiving(PendingRequest {
                    seq: context.seq,
                    body: Some(Vec::new()),
                    is_complete: false,
                    timeout_at: context.timeout.map(|timeout| now + timeout),
                });
            }
        }
    }

    fn wants_input(&self) -> bool {
        matches!(&self.phase, Phase::Receiving(request) if !request.is_complete)
    }

    fn feed(&mut self, bytes: Bytes, end: bool) {
        let Phase::Receiving(request) = &mut self.phase else {
            return;
        };
        self.taken += bytes.len() as u64;
        request.is_complete = end;
        match &mut request.body {
            Some(body) if body.len() + bytes.len() <= self.frame_max => body.extend_from_slice(&bytes),
            too_long => *too_long = None,
        }
    }

    fn turn(&mut self, now: Moment, room: usize, done: &mut TurnResult) {
        done.taken += std::mem::take(&mut self.taken);
        self.turn_phase(now);
        if self.write_request() && room == 0 {
            return;
        }
        let has_room_for_held = room >= self.held().len();
        let has_taken_input = self.read_output(now, room, done);
        let was_starting = self.is_starting();
        let failure = self.hidden.turn(now, &mut self.process, self.lifecycle.on_stderr);
        let failure = failure.or_else(|| self.enforce_start_limit(now));
        if was_starting && !self.is_starting() {
            self.on_started(now);
        }
        self.report_start(failure.as_ref());
        if let Some(failure) = failure {
            self.on_hidden_failure(now, failure);
        }
        self.write_request();
        self.end_request_on_failure(now);
        self.await_rest_of_request(now, has_taken_input);
        self.hint_if_overdue(now);
        if self.process.exit().is_some() && has_room_for_held && !self.held().is_empty() {
            done.output.push((Channel::Body, Bytes::copy_from_slice(self.held())));
        }
        let unreserved_room = room.saturating_sub(self.held().len());
        self.remarks.pass_on(unreserved_room, done);
        done.end = self.end(now).inspect(|end| self.evidence.on_end(end));
    }

    fn linger(&mut self, longest: Duration) {
        if let Phase::Replying(..) = self.phase {
            self.process.linger = longest;
        }
    }

    fn wait_for<'a>(&'a self, room: usize, poll: &mut Poll<'a>) {
        self.process.wait_for(self.readable(room), poll);
    }

    fn retire(&mut self, now: Moment) {
        self.begin_exit_wait(now);
    }

    fn cancel(&mut self, now: Moment, grace: Duration) {
        self.history.note(Reason::Cancelled);
        if !self.interrupt(now, Status::Cancelled) {
            self.stop(now, Status::Cancelled, grace);
        }
    }

    fn on_caller_left(&mut self, now: Moment, grace: Duration) {
        self.history.note(Reason::Cancelled);
        if !self.interrupt_finally(now) {
            self.stop(now, Status::Cancelled, grace);
        }
    }

    fn stop(&mut self, now: Moment, why: Status, grace: Duration) {
        self.history.note(Reason::Cancelled);
        if self.spare(why) {
            return;
        }
        match &mut self.phase {
            Phase::Sparing(_) => return,
            // None of the request has reached the process.
            Phase::Receiving(_) => return self.reply(now, (why, String::new())),
            Phase::ReadingRest(_, until) => {
                *until = (now + grace).min(*until);
                return;
            }
            Phase::Idle | Phase::Reusable => {
                self.phase = Phase::Retiring {
                    close_at: None,
                    stop_at: now,
                }
            }
            Phase::Retiring { .. } | Phase::Replying(..) | Phase::Dying(..) | Phase::NotStarted { .. } => {}
        }
        self.process.stop(now, why, grace);
    }

    fn next_deadline(&self) -> Option<Moment> {
        let due = match &self.phase {
            Phase::ReadingRest(..) if self.has_read_rest() => (!self.process.has_unread()).then_some(Moment::ZERO),
            Phase::ReadingRest(_, until) => Some(*until),
            Phase::Sparing(_) => Some(Moment::ZERO),
            Phase::Receiving(request) => request.timeout_at,
            Phase::Replying(sent, None) => sent.hint_at,
            Phase::Replying(..) | Phase::Retiring { .. } if self.process.is_stopping() => None,
            Phase::Replying(_, Some(interruption)) => Some(interruption.stop_at),
            Phase::Retiring { close_at, stop_at } => earliest(*close_at, Some(*stop_at)),
            Phase::Reusable if self.is_resetting() => None,
            Phase::Reusable if self.is_starting() => self.start_limit_at,
            Phase::Reusable => self.history.idle_until(),
            Phase::Idle | Phase::Dying(..) | Phase::NotStarted { .. } => None,
        };
        earliest(earliest(self.process.next_deadline(), self.hidden.give_up_at()), due)
    }

    fn has_crashed(&self) -> bool {
        self.has_exited_at_start || self.process.has_crashed()
    }

    fn remains(&mut self) -> Option<String> {
        self.process.remains()
    }

    fn process(&self) -> Option<&dyn RunningHandler> {
        Some(&self.process)
    }
}
