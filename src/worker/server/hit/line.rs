//! A Hit's line: the socket between its slot and its server. It carries bytes and frames, and knows nothing about
//! deadlines.
//!
//! If the server exits before receiving anything, the line connects to another one.

use std::fmt::Display;
use std::path::PathBuf;
use std::time::Duration;

use bytes::{Buf as _, Bytes};
use rustix::io::Errno;
use zhit_core::dialogue::first_request::{FirstRequest, Retry, RetryDecision};
use zhit_core::dialogue::{DialogueEvent, Line};
use zhit_core::fleet::HitEvent;
use zhit_core::frame::{self, Decoder, Frame};
use zhit_core::protocol::time::earliest;
use zhit_core::protocol::{Moment, SocketFraming};

use super::claim::Claim;
use super::loan::Answered;
use crate::os::clock;
use crate::sockets::Stream;
use crate::worker::process::calls::framed::FramedCalls;
use crate::worker::process::calls::{self, CALLS_KEPT, Call, CallKind};
use crate::worker::server::shared::socket::REFUSAL_BYTES;

/// The maximum number of frames or fragments to read per turn, so that a busy server does not delay the slot's loop
/// (rule A1).
const READS_MAX: u32 = 64;

/// How long to wait for the worker to learn how a server ended.
const END_KNOWN_WITHIN: Duration = Duration::from_secs(10);

/// What has been received from the server so far.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum ReceivedSoFar {
    Nothing,
    /// The worker's refusal: the server never accepted the line.
    Refusal,
    /// The server has accepted a loan or reported a method name.
    Taken,
    /// The server has sent output, and this has been reported.
    Output,
}

/// The [`Line`] over a real socket.
pub(crate) struct SocketLine {
    pub(crate) stream: Stream,
    pub(crate) framing: SocketFraming,
    /// Declared after `stream`, because the socket must close before the claim is dropped.
    pub(crate) claim: Claim,
    pub(crate) first: FirstRequest,
    decoder: Decoder,
    /// Received bytes that the decoder has not read yet.
    input: Bytes,
    /// How many more frames or pieces this turn may read.
    reads_left: u32,
    received: ReceivedSoFar,
    /// The number of replies completed on this line or during its loan.
    replies: u64,
    /// The last request for which the server sent a method name in a frame, and what its frames said.
    named: (u64, FramedCalls),
    /// When to ask again how the server ended.
    inquiry: Option<Retry>,
    /// Set when the line moves to another server, and cleared once the slot has recorded the move.
    pub(crate) has_moved: bool,
}

impl SocketLine {
    pub(crate) fn new(stream: Stream, framing: SocketFraming, claim: Claim) -> Self {
        Self {
            stream,
            framing,
            claim,
            first: FirstRequest::Buffered(Vec::new()),
            decoder: Decoder::default(),
            input: Bytes::new(),
            reads_left: READS_MAX,
            received: ReceivedSoFar::Nothing,
            replies: 0,
            named: Default::default(),
            inquiry: None,
            has_moved: false,
        }
    }

    /// Begins a turn of the slot's loop.
    pub(crate) fn begin_turn(&mut self) {
        self.reads_left = READS_MAX;
        self.stream.flush();
    }

    /// Ends a turn of the slot's loop. Once the line has ended, only the end of the Hit can decide a trial.
    pub(crate) fn end_turn(&self) {
        if self.claim.proof_deadline().is_some() && !self.stream.has_ended() {
            self.claim.tick_proof();
        }
    }

    fn note_names(&mut self, frame: &Frame) {
        match frame {
            Frame::Method(name) => {
                if self.named.0 != self.replies + 1 {
                    self.named = (self.replies + 1, FramedCalls::default());
                }
                self.named.1.on_named(clock::now(), calls::name(name));
            }
            Frame::Raised(name) => self.named.1.on_raised(calls::name(name)),
            Frame::Body { last: true, .. } | Frame::Failed { .. } => {
                self.replies += 1;
                self.claim.on_reply_ended();
                self.claim.calls().inspect(|calls| calls.on_reply(self.replies));
            }
            _ => {}
        }
    }

    /// The method call of this request, as reported by the server in frames or in the shared memory.
    pub(crate) fn call(&self, request: u64) -> Call {
        if self.named.0 == request {
            return self.named.1.call(request <= self.replies);
        }
        self.claim.calls().map_or_default(|calls| calls.of_request(request))
    }

    /// The call that is running, or that was running when the server exited.
    pub(crate) fn running_call(&self) -> Call {
        if self.named.0 > self.replies {
            return self.named.1.call(false);
        }
        self.claim.calls().map_or_default(|calls| calls.running_call())
    }

    /// The server sent output at this time, either here or directly to the caller.
    pub(crate) fn on_output(&mut self, at: Moment) {
        self.claim.report_output(at, self.received < ReceivedSoFar::Output);
        self.received = ReceivedSoFar::Output;
        self.first = FirstRequest::Taken;
        if self.framing == SocketFraming::Raw {
            self.claim.judge(HitEvent::RawOutput);
        }
    }

    /// The server has answered these requests during a loan.
    pub(crate) fn on_answered(&mut self, answered: &Answered) {
        let successes = answered.requests - answered.failed;
        if successes > 0 && self.received < ReceivedSoFar::Output {
            self.on_output(clock::now());
        }
        let has_reports = || self.claim.calls().is_some_and(|calls| calls.has_reports());
        if !(self.claim.is_on_trial() && has_reports()) {
            return self.claim.judge(HitEvent::Successes(successes));
        }
        // Only the most recent calls are known. The others may have raised errors, so they aren't successes.
        for age in (0..answered.requests.min(CALLS_KEPT as u64)).rev() {
            let request = answered.last - age;
            let has_failed = answered.lines.iter().any(|line| line.seq == request && line.code != 0);
            self.claim.judge_call(&self.call(request), has_failed);
        }
    }

    /// The loan is over, and the line continues after this many replies.
    pub(crate) const fn on_loan_ended(&mut self, replies: u64) {
        self.replies = replies;
    }

    /// Judges the reply that has just ended on this line.
    fn judge_reply(&self, has_failed: bool) {
        let call = self.claim.is_on_trial().then(|| self.call(self.replies));
        match call.filter(|call| call.kind != CallKind::Unreported) {
            Some(call) => self.claim.judge_call(&call, has_failed),
            None => self.claim.judge(HitEvent::Successes((!has_failed).into())),
        }
    }

    /// The server has accepted a loan or a request, so the Hit can no longer move to another server.
    pub(crate) fn on_taken(&mut self) {
        self.received = self.received.max(ReceivedSoFar::Taken);
        self.first = FirstRequest::Taken;
    }

    /// Whether both directions are open and no bytes are buffered here.
    pub(crate) const fn is_quiet(&self) -> bool {
        self.input.is_empty() && self.reads_left > 0 && self.stream.is_quiet()
    }

    /// When the next turn is due if no event arrives.
    pub(crate) fn next_deadline(&self) -> Option<Moment> {
        let retry_at = self.inquiry.map(|inquiry| inquiry.at).or(self.first.search_at());
        let has_more = (self.reads_left == 0).then_some(Moment::ZERO);
        if self.stream.has_ended() {
            earliest(has_more, retry_at)
        } else {
            earliest(has_more, self.claim.proof_deadline())
        }
    }
}

impl Line for SocketLine {
    fn write(&mut self, bytes: Bytes) {
        self.first.on_sent(&bytes);
        // If the server closed the line before the first request, do not send it any part of that request.
        if self.has_replied() || !self.stream.has_ended() {
            self.stream.write(bytes);
        }
    }

    fn next(&mut self, room: usize) -> Result<Option<Frame>, String> {
        while room > 0 && self.reads_left > 0 {
            self.reads_left -= 1;
            if self.input.is_empty() {
                // A refusal must arrive in one piece.
                let room = if self.has_replied() {
                    room
                } else {
                    room.max(REFUSAL_BYTES)
                };
                match self.stream.read(room) {
                    Some(bytes) if !self.has_replied() && self.claim.is_refusal(&bytes) => {
                        self.received = ReceivedSoFar::Refusal;
                        continue;
                    }
                    Some(bytes) => self.input = bytes,
                    None => return Ok(None),
                }
                let is_at_frame = self.framing == SocketFraming::Zhit && self.decoder.is_between_frames();
                if is_at_frame && frame::are_methods(&self.input) {
                    // A server still reports method names while its library hangs, so this does not count as a sign of
                    // life.
                    self.on_taken();
                } else {
                    self.on_output(clock::now());
                }
            }
            // Reads of a late reply or of the first reply may exceed the current `room`, so `input` can be longer than
            // that.
            let count = room.min(self.input.len());
            if self.framing == SocketFraming::Raw {
                let bytes = self.input.split_to(count);
                return Ok(Some(Frame::Body { bytes, last: false }));
            }
            let mut piece = self.input.slice(..count);
            let found = self.decoder.next(&mut piece);
            self.input.advance(count - piece.len());
            let invalid = |error| self.describe(format_args!("sent an invalid frame (see docs/sockets.md): {error}"));
            if let Some(frame) = found.map_err(invalid)? {
                self.note_names(&frame);
                return Ok(Some(frame));
            }
        }
        Ok(None)
    }

    fn has_ended(&self) -> bool {
        self.stream.has_ended() && self.input.is_empty()
    }

    fn has_replied(&self) -> bool {
        self.received >= ReceivedSoFar::Taken
    }

    fn has_run_nothing(&self) -> bool {
        // If a process exits with unread bytes in a Unix socket, the kernel reports a reset to the other end.
        let is_reset = self.stream.error() == Some(Errno::CONNRESET) && self.framing == SocketFraming::Zhit;
        match self.received {
            // A sandboxed server could peek at a request, run it, and leave it unread.
            ReceivedSoFar::Nothing if self.claim.is_sandboxed() => !self.stream.has_written(),
            ReceivedSoFar::Nothing => {
                !self.stream.has_written() || (is_reset && self.first.is_indivisible() && self.claim.has_ended())
            }
            ReceivedSoFar::Refusal => true,
            ReceivedSoFar::Taken | ReceivedSoFar::Output => false,
        }
    }

    fn find_other_server(&mut self, now: Moment, is_complete: bool) -> bool {
        let search = self.first.search(now, || self.claim.is_last());
        if search != RetryDecision::Connect {
            return search == RetryDecision::Wait;
        }
        // Report the loss, because the server may be closing every connection that it accepts.
        self.claim.report_lost();
        if let Some((stream, claim)) = self.claim.connect_again(self.framing) {
            self.stream = stream;
            self.claim = claim;
            self.received = ReceivedSoFar::Nothing;
            self.has_moved = true;
            self.first.on_found();
            for bytes in self.first.sent() {
                self.stream.write(bytes.clone());
            }
            if is_complete && self.framing == SocketFraming::Raw {
                self.stream.close_output();
            }
            self.stream.flush();
        }
        true
    }

    fn method(&self) -> String {
        self.running_call().method
    }

    fn host(&self) -> &str {
        self.claim.host()
    }

    fn describe(&self, done: impl Display) -> String {
        format!("{} {done}", self.claim.name())
    }

    fn describe_loss(&mut self, now: Moment, when: &str) -> Option<String> {
        let is_last = self
            .inquiry
            .get_or_insert(Retry::within(now, END_KNOWN_WITHIN))
            .attempt(now);
        let text = self.claim.describe_loss(when);
        text.or_else(|| is_last.then(|| self.describe("is ending")))
    }

    fn write_now(&mut self, frame: Bytes) {
        self.stream.write(frame);
        self.stream.flush();
    }

    fn close_output(&mut self) {
        self.stream.close_output();
    }

    fn flush(&mut self) {
        self.stream.flush();
    }

    fn unwritten(&self) -> usize {
        self.stream.unwritten()
    }

    fn is_closed(&self) -> bool {
        self.stream.has_ended()
    }

    fn is_broken(&self) -> bool {
        self.stream.is_broken()
    }

    fn error(&self) -> Option<String> {
        self.stream.error().map(|error| error.to_string())
    }

    fn stay_with_server(&mut self) {
        self.first = FirstRequest::Taken;
    }

    fn is_own_process(&self) -> bool {
        self.claim.is_of_process()
    }

    fn has_process_ended(&self) -> bool {
        self.claim.has_ended()
    }

    fn kill_after(&self) -> Option<Duration> {
        self.claim.kill_after
    }

    fn held_at(&self, now: Moment) -> Option<Moment> {
        self.claim.held_at(now)
    }

    fn is_being_read(&self) -> bool {
        self.claim.is_being_read()
    }

    fn notify(&mut self, event: DialogueEvent) {
        match event {
            DialogueEvent::Succeeded => {
                if self.received < ReceivedSoFar::Output {
                    self.on_output(clock::now());
                }
                self.judge_reply(false);
            }
            DialogueEvent::Failed => {
                // Even in the middle of an upload, this failure is the server's own.
                self.claim.set_awaits_caller(false);
                self.judge_reply(true);
            }
            DialogueEvent::Late(at, grace) => self.claim.report_late(at, grace),
            DialogueEvent::LostRequest => self.claim.report_lost_request(self.running_call()),
            DialogueEvent::LostLine => self.claim.report_lost(),
            DialogueEvent::MustDie => self.claim.kill(),
        }
    }

    fn notify_hung(&mut self, now: Moment, grace: Duration) -> Option<PathBuf> {
        self.claim.report_hung(now, grace, self.running_call())
    }
}
