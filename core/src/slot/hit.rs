//! The Hit that a slot serves: its phase, its requests and replies, and its end. Part of the slot's state machine.
//!
//! Requests run one at a time, in order. None runs twice, because the stream accepts each byte only once (rule S1).
//!
//! The phases of a Hit, and the data that only one phase has:
//!
//! | phase | data | ends when |
//! |---|---|---|
//! | `Idle` | the handler for the next request | a request arrives: `Running`; the Hit is over: `Ending`, or `Ended` without a handler |
//! | `Running` | the request, perhaps of a client that has left | the handler ends it: `Idle`; the Hit is over: `Ending` |
//! | `Ending` | why the Hit is over, and the request, if one still runs | the handler has ended: `Ended` |
//! | `Ended` | why the Hit is over | |
//!
//! All phases share the fields of [`Hit`]: the lease and its answer, the client and the holder with their clocks, the
//! numbers of the newest request and reply, and whether the Hit was offered or lent. The requests and replies that wait
//! are dropped when the Hit is over.

mod client;
mod invariants;
mod messages;
mod slow_caller;

use std::time::Duration;

use bytes::Bytes;

use self::client::Client;
use self::slow_caller::Overdue;
use super::Action;
use crate::protocol::limits::{NOTE_BYTES_MAX, WINDOW_BYTES};
use crate::protocol::message::{
    CallerInfo, Channel, ClosedReason, Direction, Grant, Open, Opened, ProgramExit, Progress, Source, State, Terms,
    WorkState,
};
use crate::protocol::mutation::{Bug, is_planted};
use crate::protocol::stream::{Piece, Receiver, Sender, next_data};
use crate::protocol::{HitKey, Message, Moment, Peer, Status, status};
use crate::state::Step;

/// The end of a reply: the request's status, and a human-readable note, which is empty after a success.
pub type Reply = (Status, String);

/// The end of a request, of a handler, or of both.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct End {
    /// The end of the reply; `None` if no request ran, or its reply is lost.
    pub reply: Option<Reply>,
    /// The handler of the Hit's next request.
    pub next: NextHandler,
}

impl End {
    /// The end of a request whose handler served only that one request.
    pub const fn replied(reply: Reply) -> Self {
        Self {
            reply: Some(reply),
            next: NextHandler::New,
        }
    }
}

/// Which handler serves the next request of a Hit.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum NextHandler {
    /// A new handler.
    #[default]
    New,
    /// The same handler, because it serves the whole Hit.
    Same,
    /// No handler, because the one that served the whole Hit ended for this reason. The Hit ends as well once the
    /// client has all replies.
    Nothing(String),
    /// No handler, because the one that served the whole Hit ended normally. The Hit ends as it does with `Nothing`.
    Done,
    /// No handler, because none could take the last request. That request never ran, and the Hit ends for this reason.
    NotBegun(String),
}

impl NextHandler {
    /// A human-readable note on why the handler of the whole Hit ended, if it has.
    pub fn note_of_end(&self) -> Option<&str> {
        match self {
            Self::Nothing(why) => Some(why),
            Self::Done => Some(""),
            Self::New | Self::Same | Self::NotBegun(_) => None,
        }
    }
}

/// Where a Hit continues after its connection was lent to the server.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Resume {
    /// The last request that the server has answered.
    pub answered: u64,
    /// The next request, if the server has begun it.
    pub running: Option<Running>,
    /// When this request began, or else when the last one ended.
    pub since: Moment,
    /// When the caller sent its first request, if the server has not begun it.
    pub asked_at: Option<Moment>,
}

/// How far the running request has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RequestProgress {
    /// The request's number.
    pub seq: u64,
    /// When it started.
    pub started_at: Moment,
    /// The size of the request so far.
    pub bytes_in: u64,
    /// The size of its reply so far.
    pub bytes_out: u64,
}

/// A request that a server began during a loan.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Running {
    /// Whether the server has received the whole request.
    pub is_complete: bool,
    /// Bytes of the request, and of its reply so far.
    pub bytes: [u64; 2],
}

/// Why a Hit ended, with a human-readable note. The note is empty if the client closed the Hit or exited.
pub(super) type HitEnding = (ClosedReason, String);

/// The phases of a Hit. An ended Hit is kept until all processes of its handlers have exited.
#[derive(Clone, Debug)]
enum Phase {
    /// No request is running. This handler will serve the next one.
    Idle(NextHandler),
    /// The handler is running a request.
    Running(Request),
    /// The Hit is over. The running request, if any, must end first, and then the handler itself.
    Ending(HitEnding, Option<Request>),
    /// The Hit is over, and its handler has ended.
    Ended(HitEnding),
}

/// A request that has started.
#[derive(Clone, Debug)]
struct Request {
    started_at: Moment,
    /// State, progress and sizes, for WORKING and `zhit ping`.
    report: State,
    /// The rest of the input, after the client has left (rule O8) or the Hit has ended. From then on, the reply is
    /// dropped.
    left_input: Option<Receiver>,
    /// Whether the client has asked for the server to be killed unless the request ends soon.
    may_kill: bool,
    /// Whether the program exited without output, possibly because the request lacked a final newline.
    may_have_been_missed: bool,
}

impl Request {
    /// Ends the request. Only the first call has an effect.
    fn stop(&mut self, out: &mut Vec<Action>) {
        if self.report.state != WorkState::Ending {
            self.report.state = WorkState::Ending;
            out.push(Action::Stop);
        }
    }

    /// Like `stop`, but also [allows a kill](Hit::may_kill). The request may already have been cancelled.
    fn kill(&mut self, out: &mut Vec<Action>) {
        if !std::mem::replace(&mut self.may_kill, true) {
            self.report.state = WorkState::Ending;
            out.push(Action::Stop);
        }
    }
}

impl Phase {
    /// The request that the handler is currently running.
    const fn request(&self) -> Option<&Request> {
        match self {
            Self::Running(request) | Self::Ending(_, Some(request)) => Some(request),
            _ => None,
        }
    }

    fn request_mut(&mut self) -> Option<&mut Request> {
        match self {
            Self::Running(request) | Self::Ending(_, Some(request)) => Some(request),
            _ => None,
        }
    }

    /// Moves the phase out, so that the caller can build the next one from it.
    fn take(&mut self) -> Self {
        std::mem::replace(self, Self::Idle(NextHandler::New))
    }
}

/// What a slot keeps of the OPEN that began a Hit. Later clients change the timeout, `fails_fast` and the caller.
#[derive(Clone, Debug)]
pub struct Lease {
    /// How to serve the Hit.
    pub terms: Terms,
    /// Whom the Hit is for.
    pub caller: CallerInfo,
    /// Where the client that opened it runs.
    pub source: Source,
    /// What the broker said about it.
    pub grant: Grant,
}

/// The Hit. The slot's thread reports events of the handler and of the client's process here, and then calls
/// [`Slot::flush`](super::Slot::flush).
#[derive(Clone, Debug)]
pub struct Hit {
    phase: Phase,
    lease: Lease,
    /// The fields of OPENED: key, attach number and newest attempt of the client, ttl, and the requests that the
    /// previous client left behind.
    opened: Opened,
    began_at: Moment,
    /// When the last request ended, or the Hit began.
    idle_since: Moment,
    /// When the holder (`--hold`) last sent a message. `None` if the slot watches the holder's process instead, because
    /// a stopped holder is silent but alive.
    holder_heard_at: Option<Moment>,
    client: Client,
    requests: Receiver,
    replies: Sender,
    /// The numbers of the latest started request and the latest answered request, or 0 for none.
    started: u64,
    answered: u64,
    /// When the next request arrived, if it had to wait during a loan.
    asked_at: Option<Moment>,
    /// Whether a listener will pass the client's connection to this slot, or proxy it. Until then, a reply would go to
    /// the wrong process.
    pub(super) awaits_connection: bool,
    /// When the slot must report a Hit that it offered itself (rule O7) to the broker. `None` once the broker knows the
    /// Hit.
    pub(super) unknown_to_broker_until: Option<Moment>,
    /// When [`check_for_pause`](Self::check_for_pause) was last called.
    checked_at: Moment,
    /// Whether killed processes of its handlers are still running. The slot serves no other Hit until they have exited.
    has_remains: bool,
    /// How the program ended that served the whole Hit. Clients learn this only in the phase `Ended`.
    program_exit: ProgramExit,
}

impl Hit {
    /// The Hit that this lease opens. `opened` holds the fields of the answer.
    pub(super) fn new(now: Moment, open: Open, opened: Opened, out: &mut Vec<Action>) -> Self {
        let packet = open.packet;
        let lease = Lease {
            terms: open.terms,
            caller: open.caller,
            source: open.source,
            grant: open.grant,
        };
        let mut hit = Self {
            phase: Phase::Idle(NextHandler::New),
            began_at: now,
            idle_since: now,
            holder_heard_at: Some(now),
            client: Client::new(now, lease.terms.is_socket_caller),
            requests: Receiver::new(1, WINDOW_BYTES, true),
            replies: Sender::new(1, packet.ack.limit),
            started: 0,
            answered: 0,
            asked_at: None,
            awaits_connection: lease.terms.is_socket_caller,
            unknown_to_broker_until: None,
            checked_at: now,
            has_remains: false,
            program_exit: ProgramExit::default(),
            lease,
            opened,
        };
        out.push(Action::Record(Step::Leased {
            key: hit.key(),
            ttl: hit.ttl(),
            attach: hit.opened.attach,
        }));
        let result = hit.requests.on_packet(now, &packet);
        hit.end_on_violation(result, out);
        hit
    }

    /// The Hit's key.
    pub const fn key(&self) -> HitKey {
        self.opened.hit
    }

    /// The answer that the client received when the Hit was opened.
    pub const fn as_opened(&self) -> &Opened {
        &self.opened
    }

    /// The terms and the caller of the Hit.
    pub const fn lease(&self) -> &Lease {
        &self.lease
    }

    /// The display name of the host, guest or TCP client that opened the Hit, or empty for a local process. If several
    /// hosts share a key, the owner is that key's entry in the layout. The host and the owner take precedence, because
    /// brokers vouch for them.
    pub fn origin(&self) -> &str {
        let lease = &self.lease;
        [&lease.source.host, &lease.grant.owner]
            .into_iter()
            .find(|name| !name.is_empty())
            .unwrap_or(&lease.caller.origin)
    }

    /// How long the client may be silent before the Hit ends.
    fn ttl(&self) -> Duration {
        Duration::from_millis(self.opened.ttl_ms.into())
    }

    /// Whether the Hit is over. Its handler may still run.
    pub const fn is_over(&self) -> bool {
        matches!(self.phase, Phase::Ending(..) | Phase::Ended(_))
    }

    /// Why the Hit ended, or `None` if it is not over or its handler is still running.
    pub(super) const fn why_ended(&self) -> Option<&HitEnding> {
        match &self.phase {
            Phase::Ended(over) => Some(over),
            _ => None,
        }
    }

    /// Whether the Hit is over and its handlers have ended with all their processes.
    pub(super) const fn is_gone(&self) -> bool {
        self.why_ended().is_some() && !self.has_remains
    }

    /// Records whether processes of ended handlers are still running.
    pub const fn set_remains(&mut self, has_remains: bool) {
        self.has_remains = has_remains;
    }

    /// Whether the handler is running a request.
    pub const fn is_running(&self) -> bool {
        self.phase.request().is_some()
    }

    /// Whether the handler is running a request for a client that is still attached. If so, the whole request will
    /// arrive, even after a cancellation.
    pub fn is_running_for_client(&self) -> bool {
        matches!(&self.phase, Phase::Running(request) if request.left_input.is_none())
    }

    /// Whether someone sees the running request's stderr even if it succeeds. A socket has no frame for that.
    pub fn shows_stderr(&self) -> bool {
        self.is_running_for_client() && !self.client.is_listener
    }

    /// Whether the client asked to stop the running request. If so, the server is killed unless the request ends within
    /// `--kill-after`.
    pub fn may_kill(&self) -> bool {
        self.phase.request().is_some_and(|request| request.may_kill)
    }

    /// The running request, if there is one.
    pub fn running(&self) -> Option<RequestProgress> {
        let Request { started_at, report, .. } = self.phase.request()?;
        Some(RequestProgress {
            seq: self.started,
            started_at: *started_at,
            bytes_in: report.bytes_in,
            bytes_out: report.bytes_out,
        })
    }

    // Methods for requests and handler events.

    /// Starts the oldest waiting request unless another is running.
    pub(super) fn start_next(&mut self, now: Moment, out: &mut Vec<Action>) {
        if !matches!(self.phase, Phase::Idle(NextHandler::New | NextHandler::Same)) {
            return;
        }
        // The handler may have answered a request before it had read all of it. Drop the rest, and after a failure
        // whatever the client has sent ahead (rule S6).
        let is_stopped = self.is_stopped_by_failure() && !is_planted(Bug::RunsAfterFailure);
        while let Some(piece) = self.requests.take_if(|piece| is_stopped || piece.seq <= self.started) {
            self.requests.consumed(piece.bytes.len() as u64, piece.end.is_some());
        }
        if self.replies.room().is_none_or(|room| room < NOTE_BYTES_MAX) {
            // Do not start the request until there is enough credit to send the end of its reply.
            return;
        }
        let next = self.requests.peek().map(|piece| piece.seq);
        let starts_empty = self.lease.terms.server_speaks_first && self.started == 0 && !self.awaits_connection;
        let Some(seq) = next.or_else(|| starts_empty.then_some(self.opened.first_seq)) else {
            return;
        };
        let started_at = self.asked_at.take().unwrap_or(now);
        self.start(seq, started_at, 0, 0, out);
    }

    /// Starts a request, given the number of bytes already transferred in each direction.
    fn start(&mut self, seq: u64, started_at: Moment, bytes_in: u64, bytes_out: u64, out: &mut Vec<Action>) {
        self.started = seq;
        self.client.overdue = None;
        self.phase = Phase::Running(Request {
            started_at,
            may_kill: false,
            may_have_been_missed: false,
            report: State {
                state: WorkState::Running,
                bytes_in,
                bytes_out,
                ..State::default()
            },
            left_input: None,
        });
        if !is_planted(Bug::RecordsAfterHandler) {
            // Rule O2: record the request before its handler starts.
            out.push(Action::Record(Step::Started(seq)));
        }
        let timeout = self.timeout();
        out.push(Action::Start { seq, timeout });
    }

    /// Whether [`next_input`](Self::next_input) would return something.
    pub fn has_input(&self) -> bool {
        let Phase::Running(request) = &self.phase else {
            return false;
        };
        let requests = request.left_input.as_ref().unwrap_or(&self.requests);
        requests.peek().is_some_and(|piece| piece.seq == self.started)
    }

    /// Whether any request bytes are buffered here.
    pub fn has_unread(&self) -> bool {
        self.requests.peek().is_some()
    }

    /// The next bytes for the running handler, if some have arrived.
    pub fn next_input(&mut self) -> Option<Piece> {
        let Phase::Running(request) = &mut self.phase else {
            return None;
        };
        let requests = request.left_input.as_mut().unwrap_or(&mut self.requests);
        let piece = requests.take_if(|piece| piece.seq == self.started)?;
        requests.consumed(0, piece.end.is_some());
        Some(piece)
    }

    /// Records that the running handler read this many bytes. This gives the client new credit, unless another client
    /// sent them.
    pub fn on_taken(&mut self, bytes: u64) {
        let Some(request) = self.phase.request_mut() else {
            return;
        };
        request.report.bytes_in += bytes;
        if request.left_input.is_none() {
            self.requests.consumed(bytes, false);
        }
    }

    /// Whether a request is running and none of its input or reply is buffered here.
    pub fn is_quiet(&self) -> bool {
        self.is_running() && !self.has_input() && !self.replies.has_unsent()
    }

    /// Records how many bytes of the running request and of its reply the pump forwarded.
    pub fn on_pumped(&mut self, bytes_in: u64, bytes_out: u64) {
        if let Some(Request { report, .. }) = self.phase.request_mut() {
            report.bytes_in += bytes_in;
            report.bytes_out += bytes_out;
        }
    }

    /// How many bytes of output the handler may produce now.
    pub fn output_room(&self) -> usize {
        match &self.phase {
            // Reserve the remaining credit for the end of the reply.
            Phase::Running(request) if request.left_input.is_none() => {
                self.replies.room().unwrap_or(0).saturating_sub(NOTE_BYTES_MAX)
            }
            // The output is dropped. Accept all of it, so that the handler can end.
            _ => usize::MAX,
        }
    }

    /// Output of the handler, at most [`output_room`](Self::output_room) bytes.
    pub fn on_output(&mut self, channel: Channel, bytes: Bytes) {
        let Some(request) = self.phase.request_mut() else {
            return;
        };
        request.report.bytes_out += bytes.len() as u64;
        if request.left_input.is_none() {
            self.replies.write(channel, bytes, None);
        }
    }

    /// A hint or warning from zhit for the client's stderr. It needs [room](Self::output_room), but does not count as
    /// the handler's output.
    pub fn on_remark(&mut self, text: Bytes) {
        if self.is_running_for_client() {
            self.replies.write(Channel::Stderr, text, None);
        }
    }

    /// Records that the running request deserves the [hint about newlines](crate::text::NEWLINE_HINT).
    pub fn on_request_possibly_missed(&mut self) {
        if let Some(request) = self.phase.request_mut() {
            request.may_have_been_missed = true;
        }
    }

    /// Records the handler's state and progress (rule A2) for the next WORKING. The client is told immediately when a
    /// debugger pauses or resumes the handler, because it might otherwise give up on the request.
    pub fn on_handler_state(&mut self, state: WorkState, progress: Option<&Progress>, out: &mut Vec<Action>) {
        let Some(Request { report, .. }) = self.phase.request_mut() else {
            return;
        };
        report.progress = progress.cloned();
        if report.state != WorkState::Ending {
            let last = std::mem::replace(&mut report.state, state);
            if last.pauses_timers() != state.pauses_timers() {
                out.push(Action::send_by(self.client.route, self.working(self.opened.attach)));
            }
        }
    }

    /// Records that a handler for the whole Hit was started before the first request arrived.
    pub fn on_handler_ready(&mut self) {
        if let Phase::Idle(next) = &mut self.phase {
            *next = NextHandler::Same;
        }
    }

    /// Sets whether the slot will report the program's exit (rule H6). An offer cannot say that, because a reload may
    /// change the program before the caller comes.
    pub(super) const fn set_reports_exit(&mut self, reports_exit: bool) {
        self.opened.reports_exit = reports_exit;
    }

    /// Records how the program ended that served the whole Hit (rule H6). Call this before [`on_end`](Self::on_end).
    pub fn on_program_exit(&mut self, exit: ProgramExit) {
        self.program_exit = exit;
    }

    /// Handles the end of the running request or the handler's exit; either way, the handler reads no more of this
    /// request's input. The next request starts immediately, but the end of the reply waits for the next flush, so that
    /// many short replies can share a packet.
    pub fn on_end(&mut self, now: Moment, End { reply, next }: End, out: &mut Vec<Action>) {
        let next = match next {
            NextHandler::NotBegun(why) => {
                self.started = self.answered;
                NextHandler::Nothing(why)
            }
            next => next,
        };
        self.phase = match self.phase.take() {
            Phase::Running(request) => {
                if let Some(reply) = reply {
                    self.end_reply(now, &request, reply, out);
                }
                Phase::Idle(next)
            }
            Phase::Idle(_) => Phase::Idle(next),
            Phase::Ending(over, Some(_)) if next == NextHandler::Same => {
                out.push(Action::Retire);
                Phase::Ending(over, None)
            }
            Phase::Ending(over, _) | Phase::Ended(over) => Phase::Ended(over),
        };
        self.start_next(now, out);
    }

    /// Writes the end of the request's reply, unless the client has left.
    fn end_reply(&mut self, now: Moment, request: &Request, (status, note): Reply, out: &mut Vec<Action>) {
        if request.left_input.is_none() {
            // The client supplies the text of the hint (see `Channel::Note`), so that it stays out of JSON and
            // exceptions.
            let last_channel = if request.may_have_been_missed {
                Channel::Note
            } else {
                Channel::Body
            };
            self.replies.write(Channel::Note, status::note(&note).into(), None);
            self.replies.write(last_channel, Bytes::new(), Some(status));
            self.client.on_reply_ended(status);
        }
        self.idle_since = now;
        self.answered = self.started;
        if is_planted(Bug::RecordsAfterHandler) {
            // A test has switched the rule off, so the start is recorded too late.
            out.push(Action::Record(Step::Started(self.answered)));
        }
        // Record that the reply is complete before the client can know it.
        out.push(Action::Record(Step::Answered(self.answered)));
    }

    // Methods for ending the Hit.

    /// Ends the Hit, and its handler with it. If the Hit is already over, the first reason is kept.
    pub(super) fn end(&mut self, reason: ClosedReason, note: String, out: &mut Vec<Action>) {
        let over = (reason, note);
        self.requests = Receiver::default();
        self.replies = Sender::default();
        self.phase = match self.phase.take() {
            Phase::Running(mut request) => {
                request.stop(out);
                request.left_input = Some(Receiver::default());
                Phase::Ending(over, Some(request))
            }
            Phase::Idle(NextHandler::Same) => {
                out.push(Action::Retire);
                Phase::Ending(over, None)
            }
            Phase::Idle(_) => Phase::Ended(over),
            phase @ (Phase::Ending(..) | Phase::Ended(_)) => phase,
        };
    }

    /// Records that both the client and the handler ended the Hit normally while the connection was lent.
    pub fn finish(&mut self) {
        self.phase = match self.phase.take() {
            Phase::Ending(over, _) | Phase::Ended(over) => Phase::Ended(over),
            Phase::Idle(_) | Phase::Running(_) => Phase::Ended((ClosedReason::Done, String::new())),
        };
    }

    /// Sends packets and acknowledgements that are due. If the handler of the whole Hit has ended, ends the Hit when
    /// the client has all replies.
    pub(super) fn flush(&mut self, now: Moment, out: &mut Vec<Action>) {
        if self.is_over() {
            return;
        }
        self.start_next(now, out);
        // The client is on this thread and may be waiting for credit. A message costs nothing here, so acknowledge
        // immediately.
        if self.client.route == Some(Peer::SAME_THREAD) && self.requests.has_unsent_credit() {
            self.requests.ack_within(now, Duration::ZERO);
        }
        let Opened { hit, attach, .. } = self.opened;
        while let Some(data) = next_data(
            now,
            hit,
            attach,
            Direction::ToClient,
            &mut self.replies,
            &mut self.requests,
        ) {
            out.push(Action::send_by(self.client.route, Message::Data(data)));
        }
        if let Phase::Idle(next) = &self.phase
            && let Some(why) = next.note_of_end()
            && self.replies.is_all_acked()
        {
            let why = why.to_owned();
            self.end(ClosedReason::HandlerEnded, why, out);
        }
    }
}
