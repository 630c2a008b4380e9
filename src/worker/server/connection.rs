//! A connection to a server (`--server`, `--connect`) as the handler of a whole Hit. The server serves each connection
//! on one thread.
//!
//! Between requests, the server must keep the connection open and silent. A request cannot be killed alone. So if the
//! server does not reply, read on, or close the connection of an ended Hit within the grace, it counts as hung, and the
//! connection is given up. A process that belongs to its Hit has until shortly after the deadline instead.
//!
//! This file has the requests and their deadlines. `line.rs` has the bytes, and `first_request.rs` knows whether the Hit can still move.

mod first_request;
mod line;

use std::time::Duration;

use bytes::Bytes;
use humantime::format_duration;
use zhit_core::frame::{self, Frame};
use zhit_core::protocol::limits::CALLER_BYTES_MAX;
use zhit_core::protocol::message::{Channel, Progress, WorkState};
use zhit_core::protocol::time::earliest;
use zhit_core::protocol::{Moment, SlotId, SocketFraming, Status};
use zhit_core::slot::{End, Next, Reply, Resume};

use self::first_request::FirstRequest;
use self::line::Line;
use super::calls::{Call, during};
use super::claim::{Claim, Connecting};
use super::crashes::with_report;
use super::lend::Memory;
use crate::net::{Interest, Poll};
use crate::os::clock;
use crate::sockets::Stream;
use crate::sockets::handover::HANDED_BACK_BYTES_MAX;
use crate::sockets::record::REST_WITHIN;
use crate::worker::handler::{RequestContext, RunningHandler, TURN_BYTES_MAX, TurnResult};

/// The shortest pause between two checks whether a debugger still holds the server.
const HELD_PAUSE: Duration = Duration::from_millis(500);

/// A connection to a server.
pub struct Connection {
    pub(super) line: Line,
    phase: Phase,
    /// Number of requests that the server has got.
    requests_sent: u64,
    /// The last label that the server has got; `None`: it has got no frame yet.
    pub(super) label: Option<String>,
    pub(super) grace: Duration,
    late: Option<Late>,
    /// Whether a debugger has delayed the end of the current request.
    is_overdue: bool,
    /// When the server counts as hung, unless it replies, reads on, or closes the connection of an ended Hit.
    give_up_at: Option<Moment>,
    /// Bytes of the request that the socket has not taken yet.
    unwritten_bytes: u64,
    /// Whether the page has left during a loan. Then the server closes the line without a reply.
    pub(super) has_page_left: bool,
    /// Whether the worker exits at once. Then the server had no time to end the Hit.
    is_cut_off: bool,
    /// So many bytes of each request are recorded.
    recorded_bytes: u64,
}

/// The phases of a connection.
enum Phase {
    /// Waits for a request.
    Idle,
    /// The server has begun the next request during a loan, and has all of it, or a part.
    Resumed { is_complete: bool },
    /// The server has a request, and replies.
    Replying(Request),
    /// The request has this result, and the server reads the rest of it.
    ReadingRest(Reply),
    /// The Hit is over.
    Retiring,
    /// The server has ended a loan and its Hit in order.
    Finished,
}

/// The request that the server serves.
#[derive(Default)]
struct Request {
    /// The frames before the request, until they are sent. See [`Connection::introduce`].
    options: Option<Bytes>,
    timeout: Option<Duration>,
    timeout_at: Option<Moment>,
    is_complete: bool,
    /// Whether a part of the reply has arrived.
    has_reply_begun: bool,
    progress: Option<Progress>,
    cancel: Cancel,
    /// How many more bytes of it the record takes.
    record_room: u64,
    /// After the server's end: until when the rest of it may arrive, for the record.
    rest_until: Option<Moment>,
}

impl Request {
    /// The server has ended. Returns whether the client should still send the rest, because only a whole request can be replayed.
    fn awaits_rest(&mut self, now: Moment) -> bool {
        if self.is_complete || self.cancel != Cancel::No || self.record_room == 0 {
            return false;
        }
        self.rest_until = earliest(self.rest_until.or(Some(now + REST_WITHIN)), self.timeout_at.take());
        self.rest_until > Some(now)
    }
}

/// Whether a request is cancelled.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Cancel {
    #[default]
    No,
    /// The server learns it after the end of the request.
    Due,
    Sent,
}

/// The replies that the server still owes to requests that passed their deadline.
#[derive(Clone, Copy)]
pub struct Late {
    /// How many; at least 1.
    pub replies: u32,
    /// When the server began the first of these requests.
    pub since: Moment,
}

impl Connection {
    /// The handler of a Hit that has connected to its server. So many bytes of each request are recorded.
    pub fn of(connecting: Connecting, grace: Duration, recorded_bytes: u64) -> Self {
        let (stream, claim) = connecting.into_parts();
        let mut connection = Self::new(stream, claim.server.framing, claim, grace);
        connection.recorded_bytes = recorded_bytes;
        connection
    }

    /// A new connection, over which nothing was sent.
    pub fn new(stream: Stream, framing: SocketFraming, claim: Claim, grace: Duration) -> Self {
        Self {
            line: Line::new(stream, framing, claim),
            phase: Phase::Idle,
            requests_sent: 0,
            label: None,
            grace,
            late: None,
            is_overdue: false,
            give_up_at: None,
            unwritten_bytes: 0,
            has_page_left: false,
            is_cut_off: false,
            recorded_bytes: 0,
        }
    }

    /// The late replies, if there are any.
    pub const fn late(&self) -> Option<Late> {
        self.late
    }

    /// The call of the last request, and whether the server has ended or has closed the connection during it.
    pub fn last_call(&self) -> (Call, bool) {
        (self.line.call(self.requests_sent), self.line.claim.has_lost.get())
    }

    /// The method that the server runs; empty: none, or unknown.
    pub fn method(&self) -> String {
        self.line.method()
    }

    /// The process and thread that serve this slot, if the server tells which is whose.
    pub fn thread_of(&self, slot: SlotId) -> Option<(u32, u32)> {
        self.line.claim.thread_of(slot)
    }

    /// Cancels the request as soon as the server has all of it. Without its end, the server would have to end the Hit.
    pub fn cancel_after_end(&mut self, now: Moment) {
        match &mut self.phase {
            Phase::Replying(request) if !request.is_complete && request.cancel == Cancel::No => {
                request.cancel = Cancel::Due;
                self.give_up_at.get_or_insert(now + self.grace);
            }
            _ => self.cancel_now(now),
        }
    }

    /// Cancels the request, because its client has left or has given it up.
    pub fn cancel_now(&mut self, now: Moment) {
        let allowed = match &self.phase {
            Phase::Replying(request) => self.time_to_end(request, now),
            _ => self.grace,
        };
        self.stop(now, Status::Cancelled, allowed);
    }

    /// How long the server may go on with a request that is cancelled now.
    fn time_to_end(&self, request: &Request, now: Moment) -> Duration {
        match (self.line.claim.kill_after, request.timeout) {
            (Some(kill_after), Some(_)) => request.timeout_at.map_or(Duration::ZERO, |at| at.since(now)) + kill_after,
            _ => self.grace,
        }
    }

    /// Gives the connection up at the next turn, and does not blame the server.
    pub fn cut_off(&mut self, now: Moment) {
        self.is_cut_off = true;
        self.stop(now, Status::Cancelled, Duration::ZERO);
    }

    /// The server's process and its start, if the Hit has moved to it since the last call.
    pub fn take_move(&mut self) -> Option<(u32, u64)> {
        std::mem::take(&mut self.line.has_moved).then(|| self.line.claim.process())
    }

    /// Whether [`cancel_after_end`](Self::cancel_after_end) still waits for the end of the request.
    pub fn is_cancel_due(&self) -> bool {
        matches!(&self.phase, Phase::Replying(request) if request.cancel == Cancel::Due)
    }

    /// If the Hit needs another server, and this worker has none, calls `pass` with all that the client has sent. Returns whether `pass`
    /// has succeeded. Then the next turn ends the Hit as not begun.
    pub fn give_up_search(&mut self, pass: impl FnOnce(&[u8]) -> bool) -> bool {
        let Phase::Replying(request) = &self.phase else {
            return false;
        };
        let (first, is_zhit) = (&mut self.line.first, self.line.framing == SocketFraming::Zhit);
        // The client may still be sending the rest of a frame.
        if !first.is_stranded() || request.cancel != Cancel::No || (is_zhit && !request.is_complete) {
            return false;
        }
        let is_options = |bytes: &Bytes| is_zhit && matches!(bytes.first(), Some(&(frame::OPTIONS | frame::LABEL)));
        let own = usize::from(first.sent().first().is_some_and(is_options));
        let has_passed = pass(&first.sent()[own..].concat());
        if has_passed {
            first.end_search();
        }
        has_passed
    }

    /// The line, if it carries plain bytes in the middle of a request, and none of them wait here.
    pub fn quiet_stream(&self) -> Option<&Stream> {
        let Phase::Replying(request) = &self.phase else {
            return None;
        };
        let is_raw = self.line.framing == SocketFraming::Raw && !request.is_complete && request.cancel == Cancel::No;
        (is_raw && request.has_reply_begun && self.line.is_quiet()).then_some(&self.line.stream)
    }

    /// See [`Stream::on_polled`].
    pub fn on_polled(&mut self, has_input: Option<bool>) {
        self.line.stream.on_polled(has_input);
    }

    /// The relay has forwarded bytes until now. `output_at`: when some of them came from the server. It could not send `unsent` to the
    /// server.
    pub fn on_relayed(&mut self, output_at: Option<Moment>, unsent: Bytes) {
        if let Some(at) = output_at {
            self.line.on_output(at);
        }
        self.line.stream.write(unsent);
    }

    /// Whether the server could get a loan over this connection.
    pub fn takes_loan(&self) -> bool {
        let line = &self.line;
        line.claim.memory().is_some_and(Memory::is_used)
            && line.framing == SocketFraming::Zhit
            && self.requests_sent == 0
            && !line.has_replied()
            && !line.stream.has_written()
    }

    /// A loan has ended, which the server `has_taken` or not. `resume`: where the Hit goes on; `None`: the server has ended it in order.
    pub(super) fn after_loan(&mut self, has_taken: bool, resume: Option<&Resume>) {
        if has_taken {
            self.line.on_taken();
        }
        self.requests_sent = resume.map_or(0, |resume| resume.answered);
        self.phase = match resume.map(|resume| resume.running) {
            None => Phase::Finished,
            Some(None) => Phase::Idle,
            Some(Some(running)) => Phase::Resumed {
                is_complete: running.is_complete,
            },
        };
    }

    /// The frames before a request. Before the first one, they say what the connection is for. In a session, each page has its own label.
    fn introduce(&mut self, context: &RequestContext<'_>) -> Option<Bytes> {
        if !matches!(self.phase, Phase::Idle) || self.line.framing != SocketFraming::Zhit {
            return None;
        }
        let is_first = self.requests_sent == 0;
        if let Some(id) = context.broadcast {
            return is_first.then(|| frame::options(&format!("broadcast={id}")));
        }
        // A server that runs elsewhere may be a listener, which refuses options that it does not know.
        let has_options = is_first && self.line.claim.is_of_process();
        let options = has_options.then(|| frame::options_of_hit(context.slot, context.label));
        // After a loan, the server has its options already. It ignores these, which are for the next server if the Hit moves.
        let known = self.label.as_deref();
        let is_new = known.map_or(!has_options && !context.label.is_empty(), |known| {
            known != context.label
        });
        if is_new || known.is_none() {
            self.label = Some(context.label.to_owned());
        }
        match (options, is_new.then(|| frame::label(context.label))) {
            (Some(options), Some(label)) => Some([options, label].concat().into()),
            (options, label) => options.or(label),
        }
    }

    /// The next frame, or a piece of one. Skips late replies to requests that passed their deadline.
    fn next_current(&mut self, room: usize) -> Result<Option<Frame>, String> {
        while let Some(Late { replies, .. }) = self.late {
            match self.line.next(CALLER_BYTES_MAX)? {
                None => return Ok(None),
                Some(Frame::Body { last: true, .. } | Frame::Failed { .. }) => {
                    let (replies, since) = (replies - 1, clock::now());
                    self.late = (replies > 0).then_some(Late { replies, since });
                    if !matches!(self.phase, Phase::Retiring) {
                        // The server gets the full grace for its next obligation.
                        self.give_up_at = None;
                    } else if self.line.claim.kill_after.is_some() {
                        self.give_up_at = Some(since + self.grace);
                    }
                }
                Some(_) => {}
            }
        }
        self.line.next(room)
    }

    /// Whether to read from the server between requests. With `raw`, output between requests belongs to the next reply.
    fn is_watched(&self) -> bool {
        match self.phase {
            Phase::Idle => self.line.framing == SocketFraming::Zhit,
            Phase::Retiring => true,
            Phase::Resumed { .. } | Phase::Replying(_) | Phase::ReadingRest(_) | Phase::Finished => false,
        }
    }

    /// The new end of a time of this `span` which is over, if a debugger has held the server meanwhile. The time stands still
    /// until the debugger lets the server go on, and then begins anew.
    fn delay(&mut self, now: Moment, span: Duration) -> Option<Moment> {
        let at = self.line.claim.held_at(now)? + span.max(HELD_PAUSE);
        self.is_overdue |= at > now;
        (at > now).then_some(at)
    }

    /// Gives the connection up if the server has not met its obligations within the grace. Further requests do not
    /// extend the grace. Returns the reason.
    fn give_up_if_due(&mut self, now: Moment) -> Option<String> {
        if self.late.is_some() {
            self.give_up_at.get_or_insert(now + self.grace);
        }
        self.give_up_at.filter(|at| *at <= now)?;
        if self.is_cut_off {
            return Some("the worker has exited at once".to_owned());
        }
        if !self.line.claim.is_being_read()
            && let Some(later) = self.delay(now, self.grace)
        {
            self.give_up_at = Some(later);
            return None;
        }
        let (report, grace) = (
            self.line.claim.report_hung(now, self.grace),
            format_duration(self.grace),
        );
        if self.line.claim.kill_after.is_some() {
            return Some(self.line.describe("has not ended this Hit in time, so zhit kills it"));
        }
        let text = self
            .line
            .describe(format_args!("has not ended this Hit for {grace}: it counts as hung"));
        Some(with_report(text, report.as_deref()))
    }

    /// A turn between two requests. Returns a reason if the connection can no longer be used.
    fn turn_idle(&mut self, now: Moment) -> Option<String> {
        if !self.is_watched() {
            return None;
        }
        let is_retired = matches!(self.phase, Phase::Retiring);
        loop {
            match self.next_current(CALLER_BYTES_MAX) {
                Ok(Some(Frame::Body { .. } | Frame::Failed { .. })) if !is_retired => {
                    return Some(
                        self.line
                            .describe("replied without a request, so its replies cannot be trusted"),
                    );
                }
                // After the Hit, output does not matter.
                Ok(Some(_)) => {}
                Ok(None) => break,
                Err(why) => return Some(why),
            }
        }
        let is_closed = self.line.stream.has_ended() || self.line.stream.is_broken();
        match (is_closed, is_retired) {
            // The server has crashed while it freed the Hit's state. The record must say so.
            (true, true) if self.recorded_bytes > 0 && self.line.claim.has_ended() => self.line.describe_loss(now, ""),
            // After the Hit, this is in order, and needs no reason.
            (true, true) => Some(String::new()),
            // Before the first request, the Hit has lost nothing: the request goes to another server.
            (true, false) if self.has_begun() => self.line.describe_loss(now, ""),
            _ => self.give_up_if_due(now),
        }
    }

    /// Whether the server may have begun the Hit.
    fn has_begun(&self) -> bool {
        self.requests_sent > 0 || self.line.has_replied()
    }

    /// A turn while the server has a request. Returns the end of the request, if it has ended.
    fn turn_request(
        &mut self,
        request: &mut Request,
        now: Moment,
        room: usize,
        result: &mut TurnResult,
    ) -> Option<End> {
        if request.cancel == Cancel::Due && request.is_complete {
            self.cancel(request, now);
        }
        if request.cancel == Cancel::No && request.timeout_at.is_some_and(|at| at <= now) {
            request.timeout_at = self.delay(now, request.timeout.unwrap_or_default());
            if request.timeout_at.is_none() {
                return Some(self.pass_deadline(request, now));
            }
        }
        let end = self.read(request, room, result);
        let end = end.or_else(|| self.line.has_ended().then(|| self.on_closed(request, now)).flatten());
        end.or_else(|| self.give_up_if_due(now).map(lost))
    }

    /// Reads the reply. Returns the end of the request, if it has ended.
    fn read(&mut self, request: &mut Request, room: usize, result: &mut TurnResult) -> Option<End> {
        let mut left = room.min(TURN_BYTES_MAX);
        loop {
            match self.next_current(left) {
                Ok(None) => return None,
                Ok(Some(Frame::Body { bytes, last })) => {
                    left -= bytes.len();
                    if !bytes.is_empty() {
                        request.has_reply_begun = true;
                        result.output.push((Channel::Body, bytes));
                    }
                    if last {
                        self.line.on_success();
                        return Some(replied((Status::Ok, String::new()), Next::Same));
                    }
                }
                Ok(Some(Frame::Failed { code, text })) => {
                    return Some(replied(Status::of_failure(code, &text), Next::Same));
                }
                Ok(Some(Frame::Progress(progress))) => request.progress = Some(progress),
                Ok(Some(Frame::Over(over))) => {
                    return Some(lost(
                        self.line.describe(format_args!("has ended the Hit: {}", over.text)),
                    ));
                }
                Ok(Some(_)) => {}
                Err(why) => return Some(lost(why)),
            }
        }
    }

    /// The server has closed the line during a request. Returns the end of the request, unless the Hit waits for another server.
    fn on_closed(&mut self, request: &mut Request, now: Moment) -> Option<End> {
        let line = &mut self.line;
        if line.has_run_nothing() {
            if request.cancel != Cancel::Sent && line.find_other_server(now, request.is_complete) {
                return None;
            }
            let next = Next::NotBegun(line.describe("has ended before it got the request"));
            return Some(End { reply: None, next });
        }
        if line.framing == SocketFraming::Raw && (request.has_reply_begun || !line.stream.is_broken()) {
            // The Hit ends in order, so there is no reason to report.
            return Some(replied((Status::Ok, String::new()), Next::Nothing(String::new())));
        }
        let is_cut = request.cancel == Cancel::Sent && !request.is_complete;
        if (is_cut || self.has_page_left) && !line.claim.has_ended() {
            // The server has ended the Hit as it must.
            return Some(lost("a client has disconnected in the middle of a request".to_owned()));
        }
        line.claim.report_lost_request();
        let how = line
            .stream
            .error()
            .map_or_else(String::new, |error| format!(" ({error})"));
        let why = line.describe_loss(now, &format!(" before it had replied{how}"))?;
        if line.framing == SocketFraming::Zhit && request.awaits_rest(now) {
            return None;
        }
        if !line.has_replied() {
            line.claim.report_lost();
        }
        Some(lost(why))
    }

    /// Ends the request at its deadline. The client learns it at once. If the server replies later, that reply is
    /// dropped.
    fn pass_deadline(&mut self, request: &mut Request, now: Moment) -> End {
        let timeout = request.timeout.unwrap_or_default();
        let note = format!("the deadline of {} passed", format_duration(timeout));
        let note = during(&self.method(), note);
        self.line.claim.report_late(now, self.grace);
        // The server cannot reply to a request that is not written completely.
        request.is_complete &= self.line.stream.unwritten() == 0;
        self.cancel(request, now);
        let next = if request.is_complete {
            let since = now.before(timeout);
            self.late.get_or_insert(Late { replies: 0, since }).replies += 1;
            Next::Same
        } else {
            Next::Nothing(format!("{note} before the request was complete"))
        };
        replied((Status::Deadline, note), next)
    }

    /// Ends the request with this reply as soon as the server has read all that was sent of it.
    fn finish(&mut self, now: Moment, reply: Reply) -> Option<End> {
        if self.line.stream.unwritten() == 0 {
            self.give_up_at = self.give_up_at.filter(|_| self.late.is_some());
            return Some(replied(reply, Next::Same));
        }
        self.give_up_at.get_or_insert(now + self.grace);
        let Some(why) = self.give_up_if_due(now) else {
            self.phase = Phase::ReadingRest(reply);
            return None;
        };
        Some(replied(reply, Next::Nothing(why)))
    }

    fn cancel(&mut self, request: &mut Request, now: Moment) {
        if std::mem::replace(&mut request.cancel, Cancel::Sent) == Cancel::Sent {
            return;
        }
        let allowed = self.time_to_end(request, now);
        self.give_up_at.get_or_insert(now + allowed);
        if request.is_complete && self.line.framing == SocketFraming::Zhit {
            // If the server dies with unread bytes, these may be the last ones.
            self.line.first = FirstRequest::Taken;
            self.line.stream.write(frame::cancel(self.requests_sent));
        } else {
            // The request gets no end frame, so the server notices that it is incomplete.
            self.line.stream.close_output();
        }
        self.line.stream.flush();
    }
}

/// The end of a request with this reply.
fn replied(reply: Reply, next: Next) -> End {
    End {
        reply: Some(reply),
        next,
    }
}

/// The end of the Hit for this reason, without a reply.
fn lost(why: String) -> End {
    End {
        reply: None,
        next: Next::Nothing(why),
    }
}

impl RunningHandler for Connection {
    fn begin(&mut self, context: &RequestContext<'_>, began_at: Moment) {
        self.phase = Phase::Replying(Request {
            options: self.introduce(context),
            timeout: context.timeout,
            timeout_at: context.timeout.map(|timeout| began_at + timeout),
            is_complete: matches!(self.phase, Phase::Resumed { is_complete: true }),
            record_room: self.recorded_bytes,
            ..Request::default()
        });
        if context.broadcast.is_some() {
            // It is for this server alone, so no other one gets it instead.
            self.line.first = FirstRequest::Taken;
        }
        self.requests_sent += 1;
        self.line.claim.report_request(clock::now(), self.grace);
        self.is_overdue = false;
    }

    fn wants_input(&self) -> bool {
        // Without a server, the rest of a long request waits with the client.
        let has_room = self.line.stream.is_quiet() || self.line.first.sent_bytes() <= HANDED_BACK_BYTES_MAX;
        let is_incomplete = matches!(&self.phase, Phase::Replying(request) if !request.is_complete);
        is_incomplete && self.line.stream.unwritten() == 0 && has_room
    }

    fn feed(&mut self, bytes: Bytes, end: bool) {
        let Phase::Replying(request) = &mut self.phase else {
            return;
        };
        request.is_complete = end;
        request.record_room = request.record_room.saturating_sub(bytes.len() as u64);
        // Without a server, one turn can take several pieces.
        self.unwritten_bytes += bytes.len() as u64;
        if self.line.framing == SocketFraming::Zhit {
            // Together with the request, because a server that has got nothing has not begun the Hit.
            if let Some(options) = request.options.take() {
                self.line.write(options);
            }
            self.line.write(frame::head_of_body(bytes.len(), end));
        }
        self.line.write(bytes);
        if end && self.line.framing == SocketFraming::Raw {
            self.line.stream.close_output();
        }
    }

    fn turn(&mut self, now: Moment, room: usize, result: &mut TurnResult) {
        self.line.begin_turn();
        result.end = match std::mem::replace(&mut self.phase, Phase::Idle) {
            Phase::Replying(mut request) => match self.turn_request(&mut request, now, room, result) {
                None => {
                    self.phase = Phase::Replying(request);
                    None
                }
                Some(End {
                    reply: Some(reply),
                    next: Next::Same,
                }) => {
                    if !request.is_complete {
                        // The server replied early, so the rest of the request is not sent. This frame ends it.
                        self.line.stream.write(frame::head_of_body(0, true));
                        self.line.stream.flush();
                    }
                    self.finish(now, reply)
                }
                lost => lost,
            },
            Phase::ReadingRest(reply) => self.finish(now, reply),
            phase => {
                self.phase = phase;
                self.turn_idle(now).map(lost)
            }
        };
        if let Some(End {
            reply: None,
            next: Next::Nothing(why),
        }) = &mut result.end
            && !why.is_empty()
        {
            *why = during(&self.method(), std::mem::take(why));
        }
        let unwritten = if result.end.is_some() {
            0
        } else {
            self.line.stream.unwritten() as u64
        };
        let unwritten_bytes = self.unwritten_bytes.min(unwritten);
        result.taken += std::mem::replace(&mut self.unwritten_bytes, unwritten_bytes) - unwritten_bytes;
    }

    fn retire(&mut self, now: Moment) {
        self.phase = Phase::Retiring;
        self.line.stream.close_output();
        self.line.stream.flush();
        self.give_up_at.get_or_insert(now + self.grace);
    }

    fn stop(&mut self, now: Moment, _why: Status, grace: Duration) {
        match std::mem::replace(&mut self.phase, Phase::Idle) {
            Phase::Replying(mut request) => {
                self.cancel(&mut request, now);
                self.phase = Phase::Replying(request);
            }
            Phase::ReadingRest(reply) => self.phase = Phase::ReadingRest(reply),
            Phase::Idle | Phase::Resumed { .. } | Phase::Retiring | Phase::Finished => self.retire(now),
        }
        self.give_up_at = earliest(self.give_up_at, Some(now + grace));
    }

    fn next_deadline(&self) -> Option<Moment> {
        let timeout_at = match &self.phase {
            Phase::Replying(request) if request.cancel == Cancel::No => request.timeout_at,
            _ => None,
        };
        earliest(self.line.next_deadline(), earliest(timeout_at, self.give_up_at))
    }

    fn wait_for<'a>(&'a self, room: usize, poll: &mut Poll<'a>) {
        let listens = match self.phase {
            Phase::Replying(_) => room > 0 || self.late.is_some(),
            _ => self.is_watched(),
        };
        let stream = &self.line.stream;
        let reads = Interest::READ.when(listens && !stream.has_ended());
        poll.fd(stream, reads | Interest::WRITE.when(stream.unwritten() > 0));
    }

    fn pid(&self) -> Option<u32> {
        Some(self.line.claim.process().0).filter(|pid| *pid > 0)
    }

    fn state(&self) -> WorkState {
        match &self.phase {
            Phase::Replying(request) if request.cancel != Cancel::No => WorkState::Ending,
            Phase::Replying(_) if self.line.claim.is_held(self.is_overdue) => WorkState::Held,
            _ => WorkState::Running,
        }
    }

    fn progress(&self) -> Option<&Progress> {
        match &self.phase {
            Phase::Replying(request) => request.progress.as_ref(),
            _ => None,
        }
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        let is_ended = self.line.stream.has_ended() || matches!(self.phase, Phase::Finished);
        if self.has_begun() && !is_ended && !self.is_cut_off {
            let until = self.give_up_at.unwrap_or_else(|| clock::now() + self.grace);
            self.line.claim.keep_place(self.line.stream.share(), until);
        }
    }
}
