//! A connection to a server (`--server`, `--connect`) as the handler of a whole Hit. The server serves each connection
//! on one thread.
//!
//! Between requests, the server must keep the connection open and silent. A request cannot be killed alone. So if the
//! server does not reply, read on, or close the connection of an ended Hit within the grace, it counts as hung, and the
//! connection is given up.

mod lent;

use std::fmt::Display;
use std::os::fd::OwnedFd;
use std::time::Duration;

use bytes::{Buf, Bytes};
use humantime::format_duration;
use rustix::io::Errno;
use zhit_core::frame;
use zhit_core::frame::{Decoder, Frame};
use zhit_core::protocol::limits::CALLER_BYTES_MAX;
use zhit_core::protocol::message::{Channel, Progress, WorkState};
use zhit_core::protocol::time::earliest;
use zhit_core::protocol::{Moment, SlotId, SocketFraming, Status};
use zhit_core::slot::{End, Next, Reply};

use super::Connecting;
use crate::net::{Interest, Poll};
use crate::os::clock;
use crate::sockets::Stream;
use crate::sockets::handover::HANDED_BACK_BYTES_MAX;
use crate::worker::handler::{Done, Instance, RequestContext, TURN_BYTES_MAX};
use crate::worker::server::crashes::with_report;
use crate::worker::server::lend::{Loan, Returned, Terms};
use crate::worker::server::{Claim, REFUSAL_BYTES};

/// Most frames, or pieces of frames, that one turn reads. So a busy server does not delay the slot's loop (rule A1).
const READS_MAX: u32 = 64;

/// If a server ends before it gets anything of a Hit, the Hit waits this long for another server. Some need a minute to start.
const SERVER_MAX: Duration = Duration::from_secs(60);

/// A socket takes fewer bytes than this for a server that reads none. So if it has taken more, the server has got a part of the request.
const UNREAD_BYTES_MAX: usize = 256 * 1024;

/// The kernel passes a frame of this size as a whole, and servers must not run an incomplete request (docs/sockets.md). So if a server
/// dies with unread bytes of it, no part of the request ran.
const WHOLE_BYTES_MAX: usize = 16 * 1024;

/// How long to wait until the worker knows how a server has ended, and the pause between two attempts.
const SEARCH_MAX: Duration = Duration::from_secs(10);
const SEARCH_PAUSE: Duration = Duration::from_millis(20);

/// The shortest pause between two checks whether a debugger still holds the server.
const HELD_PAUSE: Duration = Duration::from_millis(500);

/// A connection to a server.
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
pub struct Connection {
    stream: Stream,
    framing: SocketFraming,
    decoder: Decoder,
    /// Received bytes that the decoder has not read yet.
    input: Bytes,
    /// How many more frames or pieces this turn may read.
    reads_left: u32,
    claim: Claim,
    /// The frame before the first request, which says what the connection is for.
    options: Option<Bytes>,
    /// Number of requests that the server has got.
    requests_sent: u64,
    /// Whether the server has sent anything, or has borrowed the client's connection.
    has_replied: bool,
    /// Whether the worker knows that the server replies.
    has_reported: bool,
    /// Whether the server has never taken the connection.
    was_refused: bool,
    /// All that was written before the server has sent anything. If the server never gets it, another one does. `None`: the server has
    /// got a part of it.
    sent: Option<Vec<Bytes>>,
    /// When to look for another server, or how this one has ended, and until when.
    search: Option<(Moment, Moment)>,
    /// Whether no server of this worker can serve the Hit now.
    is_stranded: bool,
    phase: Phase,
    /// Whether the server has got the next request from the client itself, or a part of it.
    has_next: bool,
    /// Bytes of the request that the socket has not taken yet.
    unwritten_bytes: u64,
    grace: Duration,
    /// Number of replies that the server still owes to requests that passed their deadline.
    late_replies: u32,
    /// When the server began the first of these requests.
    late_since: Moment,
    /// Whether a debugger has delayed the end of the current request.
    is_overdue: bool,
    /// When the server counts as hung, unless it replies, reads on, or closes the connection of an ended Hit.
    give_up_at: Option<Moment>,
}

/// The phases of a connection.
enum Phase {
    /// Waits for a request.
    Idle,
    /// The server serves the client's own connection.
    Lent(Box<Loan>),
    /// The server has a request, and replies.
    Replying(Request),
    /// The request has this result, and the server reads the rest of it.
    ReadingRest(Reply),
    /// The Hit is over.
    Retiring,
    /// The server has ended a loan and its Hit in order. The connection can serve another Hit.
    Finished,
}

/// The request that the server serves.
#[derive(Default)]
struct Request {
    timeout: Option<Duration>,
    timeout_at: Option<Moment>,
    is_complete: bool,
    /// Whether a part of the reply has arrived.
    has_reply_begun: bool,
    progress: Option<Progress>,
    is_stopped: bool,
}

impl Connection {
    /// The handler of a Hit that has connected to its server.
    pub fn of(connecting: Connecting, grace: Duration) -> Self {
        let (stream, claim) = connecting.into_parts();
        Self::new(stream, claim.server.framing, claim, grace)
    }

    /// A new connection, over which nothing was sent.
    pub fn new(stream: Stream, framing: SocketFraming, claim: Claim, grace: Duration) -> Self {
        Self {
            stream,
            framing,
            decoder: Decoder::default(),
            input: Bytes::new(),
            reads_left: READS_MAX,
            claim,
            options: None,
            requests_sent: 0,
            has_replied: false,
            has_reported: false,
            was_refused: false,
            sent: Some(Vec::new()),
            search: None,
            is_stranded: false,
            phase: Phase::Idle,
            has_next: false,
            unwritten_bytes: 0,
            grace,
            late_replies: 0,
            late_since: Moment::ZERO,
            is_overdue: false,
            give_up_at: None,
        }
    }

    /// Like [`next`](Self::next), but skips late replies to requests that passed their deadline.
    fn next_current(&mut self, room: usize) -> Result<Option<Frame>, String> {
        while self.late_replies > 0 {
            match self.next(CALLER_BYTES_MAX)? {
                None => return Ok(None),
                Some(Frame::Body { last: true, .. } | Frame::Failed { .. }) => {
                    self.late_replies -= 1;
                    self.late_since = clock::now();
                    self.on_obligation_met();
                }
                Some(_) => {}
            }
        }
        self.next(room)
    }

    /// The next frame, or a piece of one with at most `room` bytes. `None` if nothing has arrived, there is no room, or
    /// this turn has read enough.
    fn next(&mut self, room: usize) -> Result<Option<Frame>, String> {
        while room > 0 && self.reads_left > 0 {
            self.reads_left -= 1;
            if self.input.is_empty() {
                // A refusal must arrive in one piece.
                let room = if self.has_replied {
                    room
                } else {
                    room.max(REFUSAL_BYTES)
                };
                match self.stream.read(room) {
                    Some(bytes) if !self.has_replied && self.claim.is_refusal(&bytes) => {
                        self.was_refused = true;
                        continue;
                    }
                    Some(bytes) => self.input = bytes,
                    None => return Ok(None),
                }
                self.has_replied = true;
                self.sent = None;
                self.report_output(clock::now());
            }
            // Late and first replies are read with more room than the current one, so `input` can be longer than `room`.
            let count = room.min(self.input.len());
            if self.framing == SocketFraming::Raw {
                let bytes = self.input.split_to(count);
                return Ok(Some(Frame::Body { bytes, last: false }));
            }
            let mut piece = self.input.slice(..count);
            let found = self.decoder.next(&mut piece);
            self.input.advance(count - piece.len());
            match found {
                Ok(None) => {}
                Ok(found) => return Ok(found),
                Err(error) => {
                    return Err(self.reason(format_args!("sent an invalid frame (see docs/sockets.md): {error}")));
                }
            }
        }
        Ok(None)
    }

    /// The server has sent something at this time.
    fn report_output(&mut self, at: Moment) {
        let is_first = !std::mem::replace(&mut self.has_reported, true);
        self.claim.report_output(at, is_first);
    }

    /// A sentence about the server, for people: its name, and what it has done.
    fn reason(&self, done: impl Display) -> String {
        format!("{} {done}", self.claim.name())
    }

    /// Whether to read from the server between requests. With `raw`, output between requests belongs to the next reply.
    fn is_watched(&self) -> bool {
        match self.phase {
            Phase::Idle => self.framing == SocketFraming::Zhit,
            Phase::Retiring | Phase::Lent(_) => true,
            Phase::Replying(_) | Phase::ReadingRest(_) | Phase::Finished => false,
        }
    }

    /// The server has met an obligation, so it gets the full grace for the next one.
    fn on_obligation_met(&mut self) {
        if !matches!(self.phase, Phase::Retiring) {
            self.give_up_at = None;
        }
    }

    /// The new end of a time of this `span` which is over, if a debugger has held the server meanwhile. The time stands still
    /// until the debugger lets the server go on, and then begins anew.
    fn delay(&mut self, now: Moment, span: Duration) -> Option<Moment> {
        let at = self.claim.held_at(now)? + span.max(HELD_PAUSE);
        self.is_overdue |= at > now;
        (at > now).then_some(at)
    }

    /// Gives the connection up if the server has not met its obligations within the grace. Further requests do not
    /// extend the grace. Returns the reason.
    fn give_up_if_due(&mut self, now: Moment) -> Option<String> {
        if self.late_replies > 0 {
            self.give_up_at.get_or_insert(now + self.grace);
        }
        let at = self.give_up_at.filter(|at| *at <= now)?;
        self.give_up_at = self.delay(now, self.grace);
        if self.give_up_at.is_some() {
            return None;
        }
        self.give_up_at = Some(at);
        let report = self.claim.report_hung(now, self.grace);
        let grace = format_duration(self.grace);
        let text = self.reason(format_args!("has not ended this Hit for {grace}: it counts as hung"));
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
                    return Some(self.reason("replied without a request, so its replies cannot be trusted"));
                }
                // After the Hit, output does not matter.
                Ok(Some(_)) => {}
                Ok(None) => break,
                Err(why) => return Some(why),
            }
        }
        // Before the first request, the Hit has lost nothing: the request goes to another server.
        let is_unused = self.requests_sent == 0 && !self.has_replied && !is_retired;
        if (self.stream.has_ended() || self.stream.is_broken()) && !is_unused {
            // After the Hit, this is in order, and needs no reason.
            return if is_retired {
                Some(String::new())
            } else {
                self.describe_loss(now, "")
            };
        }
        self.give_up_if_due(now)
    }

    /// A turn while the server has a request. Returns the end of the request, if it has ended.
    fn turn_request(&mut self, request: &mut Request, now: Moment, room: usize, done: &mut Done) -> Option<End> {
        if !request.is_stopped && request.timeout_at.is_some_and(|at| at <= now) {
            request.timeout_at = self.delay(now, request.timeout.unwrap_or_default());
            if request.timeout_at.is_none() {
                return Some(self.pass_deadline(request, now));
            }
        }
        let end = self.read(request, now, room, done);
        end.or_else(|| self.give_up_if_due(now).map(lost))
    }

    /// Reads the reply. Returns the end of the request, if it has ended.
    fn read(&mut self, request: &mut Request, now: Moment, room: usize, done: &mut Done) -> Option<End> {
        let mut left = room.min(TURN_BYTES_MAX);
        loop {
            match self.next_current(left) {
                Ok(None) => break,
                Ok(Some(Frame::Body { bytes, last })) => {
                    left -= bytes.len();
                    if !bytes.is_empty() {
                        request.has_reply_begun = true;
                        done.output.push((Channel::Body, bytes));
                    }
                    if last {
                        return Some(replied(Status::Ok, String::new(), Next::Same));
                    }
                }
                Ok(Some(Frame::Failed { code, text })) => {
                    return Some(replied(Status::of_code(code), text, Next::Same));
                }
                Ok(Some(Frame::Progress(progress))) => request.progress = Some(progress),
                Ok(Some(Frame::Over(over))) => {
                    return Some(lost(self.reason(format_args!("has ended the Hit: {}", over.text))));
                }
                Ok(Some(_)) => {}
                Err(why) => return Some(lost(why)),
            }
        }
        // The server may have closed the connection after its reply. Read that first.
        if !self.stream.has_ended() || !self.input.is_empty() {
            return None;
        }
        if !self.has_replied && (self.was_refused || !self.stream.has_written() || self.is_unread()) {
            if self.begin_again(now, request) {
                return None;
            }
            let why = self.reason("has ended before it got the request");
            return Some(End {
                reply: None,
                next: Next::NotBegun(why),
            });
        }
        if self.framing == SocketFraming::Raw && (request.has_reply_begun || !self.stream.is_broken()) {
            // The Hit ends in order, so there is no reason to report.
            return Some(replied(Status::Ok, String::new(), Next::Nothing(String::new())));
        }
        let error = self.stream.error();
        let how = error.map_or_else(String::new, |error| format!(" ({error})"));
        let why = self.describe_loss(now, &format!(" before it had replied{how}"))?;
        if !self.has_replied {
            self.claim.report_lost();
        }
        Some(lost(why))
    }

    /// Describes that the server has closed the connection. `None`: it is just ending, and the worker will soon know how.
    fn describe_loss(&mut self, now: Moment, when: &str) -> Option<String> {
        let (_, until) = *self.search.get_or_insert((now, now + SEARCH_MAX));
        self.search = Some((now + SEARCH_PAUSE, until));
        let text = self.claim.describe_loss(when);
        text.or_else(|| (now >= until).then(|| self.reason("is ending")))
    }

    /// Whether the server has died before it read the first request. If a process ends with unread bytes in a Unix socket, the kernel
    /// reports it to the other end.
    fn is_unread(&self) -> bool {
        let is_reset = self.stream.error() == Some(Errno::CONNRESET) && self.framing == SocketFraming::Zhit;
        let sent = self.sent.as_ref().filter(|_| is_reset).map(|sent| sent.concat());
        let is_whole = |sent: &Vec<u8>| sent.len() <= WHOLE_BYTES_MAX && frame::is_one_request(sent);
        sent.as_ref().is_some_and(is_whole) && self.claim.has_ended()
    }

    /// Gives the Hit to another server, because this one has never got anything of it. Returns whether to go on, with
    /// that server or without one yet.
    fn begin_again(&mut self, now: Moment, request: &Request) -> bool {
        let Some(sent) = self.sent.as_ref().filter(|_| !request.is_stopped) else {
            return false;
        };
        let (at, until) = *self.search.get_or_insert((now, now + SERVER_MAX));
        if now < at {
            return true;
        }
        self.search = Some((now + SEARCH_PAUSE, until));
        // First, the client's connection may return to its listener.
        let was_stranded = std::mem::replace(&mut self.is_stranded, true);
        if was_stranded && (now >= until || self.claim.is_last()) {
            return false;
        }
        // The server may close all its connections.
        self.claim.report_lost();
        let Some((stream, claim)) = self.claim.connect_again(self.framing) else {
            return true;
        };
        self.is_stranded = false;
        // The connection closes before its claim ends.
        self.stream = stream;
        self.claim = claim;
        self.was_refused = false;
        for bytes in sent {
            self.stream.write(bytes.clone());
        }
        if request.is_complete && self.framing == SocketFraming::Raw {
            self.stream.close_output();
        }
        self.stream.flush();
        true
    }

    /// How many bytes another server would get.
    fn sent_bytes(&self) -> usize {
        self.sent.iter().flatten().map(Bytes::len).sum()
    }

    /// Writes a part of a request.
    fn write(&mut self, bytes: Bytes) {
        if self.sent_bytes() > UNREAD_BYTES_MAX {
            self.sent = None;
        }
        if let Some(sent) = &mut self.sent {
            sent.push(bytes.clone());
        }
        // If the server has closed the connection before the first request, it must not get a part of it.
        if self.has_replied || !self.stream.has_ended() {
            self.stream.write(bytes);
        }
    }

    /// Ends the request at its deadline. The client learns it at once. If the server replies later, that reply is
    /// dropped.
    fn pass_deadline(&mut self, request: &mut Request, now: Moment) -> End {
        let limit = format_duration(request.timeout.unwrap_or_default());
        let note = format!("the deadline of {limit} passed");
        self.claim.report_late(now, self.grace);
        // The server cannot reply to a request that is not written completely.
        request.is_complete &= self.stream.unwritten() == 0;
        self.cancel(request, now);
        if request.is_complete {
            if self.late_replies == 0 {
                self.late_since = now.before(request.timeout.unwrap_or_default());
            }
            self.late_replies += 1;
            return replied(Status::Deadline, note, Next::Same);
        }
        let why = format!("{note} before the request was complete");
        replied(Status::Deadline, note, Next::Nothing(why))
    }

    /// Ends the request with this reply as soon as the server has read all that was sent of it.
    fn finish(&mut self, now: Moment, reply: Reply) -> Option<End> {
        let next = if self.stream.unwritten() == 0 {
            if self.late_replies == 0 {
                self.give_up_at = None;
            }
            Next::Same
        } else {
            self.give_up_at.get_or_insert(now + self.grace);
            let Some(why) = self.give_up_if_due(now) else {
                self.phase = Phase::ReadingRest(reply);
                return None;
            };
            Next::Nothing(why)
        };
        let reply = Some(reply);
        Some(End { reply, next })
    }

    fn cancel(&mut self, request: &mut Request, now: Moment) {
        if std::mem::replace(&mut request.is_stopped, true) {
            return;
        }
        self.give_up_at.get_or_insert(now + self.grace);
        if request.is_complete && self.framing == SocketFraming::Zhit {
            // If the server dies with unread bytes, these may be the last ones.
            self.sent = None;
            self.stream.write(frame::cancel(self.requests_sent));
        } else {
            // The request gets no end frame, so the server notices that it is incomplete.
            self.stream.close_output();
        }
        self.stream.flush();
    }
}

/// The end of a request with this status.
fn replied(status: Status, note: String, next: Next) -> End {
    End {
        reply: Some((status, note)),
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

impl Instance for Connection {
    fn begin(&mut self, context: &RequestContext<'_>, began_at: Moment) {
        debug_assert!(self.lent_client().is_none(), "a request starts after the loan");
        if self.requests_sent == 0 && self.framing == SocketFraming::Zhit {
            // A server that runs elsewhere may be a listener, which refuses options that it does not know.
            let slot = self.claim.is_of_process().then(|| format!("slot={}", context.slot));
            let purpose = context.broadcast.map(|id| format!("broadcast={id}")).or(slot);
            self.options = purpose.map(|text| frame::options(&text));
        }
        if context.broadcast.is_some() {
            // It is for this server alone, so no other one gets it instead.
            self.sent = None;
        }
        self.requests_sent += 1;
        self.claim.report_request(clock::now(), self.grace);
        self.is_overdue = false;
        self.phase = Phase::Replying(Request {
            timeout: context.timeout,
            timeout_at: context.timeout.map(|timeout| began_at + timeout),
            has_reply_begun: self.framing == SocketFraming::Raw && self.has_next && self.has_replied,
            ..Request::default()
        });
    }

    fn wants_input(&self) -> bool {
        // Without a server, the rest of a long request waits with the client.
        let has_room = self.stream.is_quiet() || self.has_replied || self.sent_bytes() <= HANDED_BACK_BYTES_MAX;
        let is_incomplete = matches!(&self.phase, Phase::Replying(request) if !request.is_complete);
        is_incomplete && self.stream.unwritten() == 0 && has_room
    }

    fn feed(&mut self, mut bytes: Bytes, end: bool) {
        let Phase::Replying(request) = &mut self.phase else {
            return;
        };
        request.is_complete = end;
        // Without a server, one turn can take several pieces.
        self.unwritten_bytes += bytes.len() as u64;
        if std::mem::take(&mut self.has_next) {
            self.options = None;
            // The server has got the whole request from the client itself, or a part of it, for which one byte stands. The next
            // bytes may follow in the same piece.
            let has_all = bytes.try_get_u8().is_err();
            if has_all || (bytes.is_empty() && !end) {
                return;
            }
        }
        if self.framing == SocketFraming::Zhit {
            // Together with the request, because a server that has got nothing has not begun the Hit.
            if let Some(options) = self.options.take() {
                self.write(options);
            }
            self.write(frame::head_of_body(bytes.len(), end));
        }
        self.write(bytes);
        if end && self.framing == SocketFraming::Raw {
            self.stream.close_output();
        }
    }

    fn turn(&mut self, now: Moment, room: usize, done: &mut Done) {
        self.reads_left = READS_MAX;
        self.stream.flush();
        done.end = match std::mem::replace(&mut self.phase, Phase::Idle) {
            Phase::Replying(mut request) => match self.turn_request(&mut request, now, room, done) {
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
                        self.stream.write(frame::head_of_body(0, true));
                        self.stream.flush();
                    }
                    self.finish(now, reply)
                }
                lost => lost,
            },
            Phase::ReadingRest(reply) => self.finish(now, reply),
            Phase::Lent(loan) => {
                self.phase = self.turn_lent(*loan, now, done);
                None
            }
            phase => {
                self.phase = phase;
                self.turn_idle(now).map(lost)
            }
        };
        let unwritten = if done.end.is_some() {
            0
        } else {
            self.stream.unwritten() as u64
        };
        let unwritten_bytes = self.unwritten_bytes.min(unwritten);
        done.taken += std::mem::replace(&mut self.unwritten_bytes, unwritten_bytes) - unwritten_bytes;
    }

    fn retire(&mut self, now: Moment) {
        self.phase = Phase::Retiring;
        self.stream.close_output();
        self.stream.flush();
        self.give_up_at.get_or_insert(now + self.grace);
    }

    fn stop(&mut self, now: Moment, _why: Status, grace: Duration) {
        match std::mem::replace(&mut self.phase, Phase::Idle) {
            Phase::Replying(mut request) => {
                self.cancel(&mut request, now);
                self.phase = Phase::Replying(request);
            }
            Phase::ReadingRest(reply) => self.phase = Phase::ReadingRest(reply),
            Phase::Idle | Phase::Retiring | Phase::Finished | Phase::Lent(_) => self.retire(now),
        }
        self.give_up_at = earliest(self.give_up_at, Some(now + grace));
    }

    fn next_deadline(&self) -> Option<Moment> {
        let timeout_at = match &self.phase {
            _ if self.reads_left == 0 => Some(Moment::ZERO),
            Phase::Replying(request) if !request.is_stopped => request.timeout_at,
            Phase::Lent(loan) => Some(loan.next_look()),
            _ => None,
        };
        let search_at = self.search.map(|(at, _)| at).filter(|_| self.stream.has_ended());
        earliest(search_at, earliest(timeout_at, self.give_up_at))
    }

    fn wait_for<'a>(&'a self, room: usize, poll: &mut Poll<'a>) {
        let listens = match self.phase {
            Phase::Replying(_) => room > 0 || self.late_replies > 0,
            _ => self.is_watched(),
        };
        let reads = Interest::READ.when(listens && !self.stream.has_ended());
        poll.fd(&self.stream, reads | Interest::WRITE.when(self.stream.unwritten() > 0));
        match &self.phase {
            Phase::Lent(loan) => _ = loan.watched().map(|client| poll.connection(client, Interest::NONE)),
            _ => {}
        }
    }

    fn lend(&mut self, now: Moment, client: OwnedFd, terms: Terms) -> Result<(), OwnedFd> {
        let is_unused = self.requests_sent == 0 && !self.has_replied && !self.stream.has_written();
        match self.framing {
            // The server only understands clients with its own framing.
            framing if framing != terms.framing || !is_unused => Err(client),
            SocketFraming::Zhit => self.lend_to_server(now, client, terms),
            SocketFraming::Raw => Err(client),
        }
    }

    fn late(&self) -> Option<(u32, Moment)> {
        (self.late_replies > 0).then_some((self.late_replies, self.late_since))
    }

    fn loan(&self) -> Option<&Loan> {
        match &self.phase {
            Phase::Lent(loan) => Some(loan),
            _ => None,
        }
    }

    fn lent_client(&self) -> Option<&OwnedFd> {
        match &self.phase {
            Phase::Lent(loan) => Some(loan.client()),
            _ => None,
        }
    }

    fn give_back(&mut self, pass: &mut dyn FnMut(&[u8]) -> bool) -> bool {
        let is_zhit = self.framing == SocketFraming::Zhit;
        let Phase::Replying(request) = &self.phase else {
            return false;
        };
        let Some(sent) = self.sent.as_ref().filter(|_| self.is_stranded && !request.is_stopped) else {
            return false;
        };
        // The client may still be sending the rest of a frame.
        if is_zhit && !request.is_complete {
            return false;
        }
        let is_options = |first: &Bytes| is_zhit && first.first() == Some(&frame::OPTIONS);
        let own = usize::from(sent.first().is_some_and(is_options));
        let has_passed = pass(&sent[own..].concat());
        if has_passed {
            self.search = Some((Moment::ZERO, Moment::ZERO));
        }
        has_passed
    }

    fn recall(&mut self) -> Option<Returned> {
        match std::mem::replace(&mut self.phase, Phase::Idle) {
            Phase::Lent(loan) => Some(self.end_loan(loan.recall(clock::now()))),
            phase => {
                self.phase = phase;
                None
            }
        }
    }

    fn quiet_stream(&self) -> Option<&Stream> {
        let Phase::Replying(request) = &self.phase else {
            return None;
        };
        let is_raw = self.framing == SocketFraming::Raw && !request.is_complete && !request.is_stopped;
        let is_quiet =
            request.has_reply_begun && self.input.is_empty() && self.reads_left > 0 && self.stream.is_quiet();
        (is_raw && is_quiet).then_some(&self.stream)
    }

    fn on_relayed(&mut self, output_at: Option<Moment>, unsent: Bytes) {
        if let Some(at) = output_at {
            self.report_output(at);
        }
        self.stream.write(unsent);
    }

    fn pid(&self) -> Option<u32> {
        Some(self.claim.process().0).filter(|pid| *pid > 0)
    }

    fn thread_of(&self, slot: SlotId) -> Option<(u32, u32)> {
        self.claim.thread_of(slot)
    }

    fn state(&self) -> WorkState {
        match &self.phase {
            Phase::Replying(request) if request.is_stopped => WorkState::Ending,
            Phase::Replying(_) if self.claim.is_held(self.is_overdue) => WorkState::Held,
            Phase::Lent(loan) if loan.is_running() && self.claim.is_held(false) => WorkState::Held,
            _ => WorkState::Running,
        }
    }

    fn progress(&self) -> Option<&Progress> {
        match &self.phase {
            Phase::Replying(request) => request.progress.as_ref(),
            Phase::Lent(loan) => loan.progress(),
            _ => None,
        }
    }
}
