//! A connection to a server (`--server`, `--connect`) as the handler of a whole Hit. The server serves each connection
//! on one thread.
//!
//! It combines a [`Dialogue`], which makes the decisions, with a [`SocketLine`], which moves the bytes.

use std::time::Duration;

use bytes::Bytes;
use zhit_core::dialogue::{Dialogue, LateReplies, Line as _, RequestSource};
use zhit_core::fleet::HitEvent;
use zhit_core::frame;
use zhit_core::protocol::limits::KILL_AFTER;
use zhit_core::protocol::message::{Channel, Progress, WorkState};
use zhit_core::protocol::time::earliest;
use zhit_core::protocol::{Moment, SlotId, SocketFraming, Status};

use super::claim::{Claim, Connecting};
use super::line::SocketLine;
use crate::net::{Interest, Poll};
use crate::os::clock;
use crate::sockets::Stream;
use crate::sockets::handover::HANDED_BACK_BYTES_MAX;
use crate::worker::handler::{RequestContext, RunningHandler, TURN_BYTES_MAX, TurnResult};
use crate::worker::process::calls::Call;
use crate::worker::process::memory::LoanMemory;

/// A connection to a server.
pub struct ServerConnection {
    pub(crate) dialogue: Dialogue,
    pub(crate) line: SocketLine,
    /// Bytes of the request that the socket has not taken yet.
    unwritten_bytes: u64,
}

impl ServerConnection {
    /// The handler for a Hit that has connected to its server. Up to `recorded_bytes` of each request are recorded.
    pub fn of(connecting: Connecting, grace: Duration, recorded_bytes: u64) -> Self {
        let (stream, claim) = connecting.into_parts();
        let framing = claim.server.framing;
        let mut connection = Self::new(stream, framing, claim, grace);
        connection.dialogue = Dialogue::new(framing, grace, recorded_bytes);
        connection
    }

    /// Wraps a connection over which nothing has been sent yet.
    pub fn new(stream: Stream, framing: SocketFraming, claim: Claim, grace: Duration) -> Self {
        Self {
            dialogue: Dialogue::new(framing, grace, 0),
            line: SocketLine::new(stream, framing, claim),
            unwritten_bytes: 0,
        }
    }

    /// The late replies, if there are any.
    pub const fn late(&self) -> Option<LateReplies> {
        self.dialogue.late()
    }

    /// Records that this Hit reports the server's crash. Returns whether another Hit has already done so.
    pub fn count_crash(&self) -> bool {
        self.line.claim.count_crash()
    }

    /// See [`Claim::has_died`].
    pub fn has_died(&self) -> bool {
        self.line.claim.has_died()
    }

    /// Judges the Hit before the server frees its state, because a crash or a hang at that point harms no caller.
    fn judge_if_closing(&self) {
        if self.dialogue.is_closing() {
            self.line.claim.judge(HitEvent::End);
        }
    }

    /// The method call of the last request, and whether the server exited or closed the connection during that call.
    pub fn last_call(&self) -> (Call, bool) {
        (
            self.line.call(self.dialogue.requests_sent()),
            self.line.claim.has_lost.get(),
        )
    }

    /// The method that the server is running; empty if none or unknown.
    pub fn method(&self) -> String {
        self.line.method()
    }

    /// The process and thread that serve this slot, if the server identifies its threads.
    pub fn thread_of(&self, slot: SlotId) -> Option<(u32, u32)> {
        self.line.claim.thread_of(slot)
    }

    /// See [`Dialogue::cancel_after_end`].
    pub fn cancel_after_end(&mut self, now: Moment) {
        self.note_cancel();
        self.dialogue.cancel_after_end(now, &mut self.line);
    }

    /// See [`Dialogue::cancel_now`].
    pub fn cancel_now(&mut self, now: Moment) {
        self.note_cancel();
        self.dialogue.cancel_now(now, &mut self.line);
    }

    /// A server that has already missed a deadline is to blame for a hang, even if the caller cancels afterwards.
    fn note_cancel(&self) {
        if (self.dialogue.is_replying() || self.dialogue.is_resumed()) && self.late().is_none() {
            self.line.claim.on_cancel();
        }
    }

    /// See [`Dialogue::kill_unless_ended`].
    pub fn kill_unless_ended(&mut self, now: Moment) {
        let by = now + self.line.claim.kill_after.unwrap_or(KILL_AFTER);
        self.dialogue.kill_unless_ended(by, &self.line);
    }

    /// See [`Dialogue::expire`].
    pub fn expire(&mut self, now: Moment) {
        self.dialogue.expire(now, &mut self.line);
    }

    /// See [`Dialogue::cut_off`].
    pub fn cut_off(&mut self, now: Moment) {
        self.dialogue.cut_off(now, &mut self.line);
    }

    /// See [`Dialogue::is_cancel_due`].
    pub fn is_cancel_due(&self) -> bool {
        self.dialogue.is_cancel_due()
    }

    /// Records who is holding up the request. Call this after each turn, with the `room` that the caller has left for
    /// the reply.
    pub fn follow_caller(&self, room: usize) {
        let claim = &self.line.claim;
        match self.dialogue.awaits_caller(room, &self.line) {
            Some(true) => claim.set_awaits_caller(true),
            Some(false) if claim.awaits_caller() => claim.report_request(clock::now(), self.dialogue.grace()),
            Some(false) | None => {}
        }
    }

    /// If the Hit has moved to another server since the last call, returns that server's pid and start time.
    pub fn take_move(&mut self) -> Option<(u32, u64)> {
        std::mem::take(&mut self.line.has_moved).then(|| self.line.claim.process())
    }

    /// If the Hit needs another server and this worker has none, calls `pass` with everything that the client has sent.
    /// Returns whether `pass` succeeded, in which case the next turn ends the Hit as not begun.
    pub fn give_up_search(&mut self, pass: impl FnOnce(&[u8]) -> bool) -> bool {
        let first = &mut self.line.first;
        if !first.is_stranded() || !self.dialogue.can_move() {
            return false;
        }
        let is_zhit = self.line.framing == SocketFraming::Zhit;
        let is_options = |bytes: &Bytes| is_zhit && matches!(bytes.first(), Some(&(frame::OPTIONS | frame::LABEL)));
        let own = usize::from(first.sent().first().is_some_and(is_options));
        let has_passed = pass(&first.sent()[own..].concat());
        if has_passed {
            first.end_search();
        }
        has_passed
    }

    /// The line, if it is streaming raw bytes in the middle of a request and none are buffered here.
    pub fn quiet_stream(&self) -> Option<&Stream> {
        (self.dialogue.is_streaming() && self.line.is_quiet()).then_some(&self.line.stream)
    }

    /// See [`Stream::on_polled`].
    pub fn on_polled(&mut self, has_input: Option<bool>) {
        self.line.stream.on_polled(has_input);
    }

    /// The pump has stopped forwarding bytes. `output_at` is when it forwarded output from the server, if it did, and
    /// `unsent` holds the bytes that it could not send to the server.
    pub fn on_pumped(&mut self, output_at: Option<Moment>, unsent: Bytes) {
        if let Some(at) = output_at {
            self.line.on_output(at);
        }
        self.line.stream.write(unsent);
    }

    /// Whether the server uses `zhit.h`.
    pub fn is_native(&self) -> bool {
        self.line.claim.memory().is_some_and(LoanMemory::is_native)
    }

    /// Whether the server can take a loan over this connection. A sandboxed server never does, because it could falsely
    /// tell its caller that a request did not run.
    pub fn takes_loan(&self) -> bool {
        let line = &self.line;
        line.claim.memory().is_some_and(LoanMemory::is_used)
            && !line.claim.is_sandboxed()
            && line.framing == SocketFraming::Zhit
            && !self.dialogue.has_begun(line)
            && !line.stream.has_written()
    }
}

impl RunningHandler for ServerConnection {
    fn begin(&mut self, context: &RequestContext<'_>, began_at: Moment) {
        let handle = match context.broadcast {
            Some(id) => RequestSource::Broadcast(id),
            None => RequestSource::Hit(context.slot, context.label),
        };
        let awaits_caller = self.dialogue.is_resumed() && self.line.claim.awaits_caller();
        self.dialogue.begin(began_at, handle, context.timeout, &mut self.line);
        if !awaits_caller {
            self.line.claim.report_request(clock::now(), self.dialogue.grace());
        }
    }

    fn wants_input(&self) -> bool {
        // Until there is a server, leave the rest of a long request with the client.
        let has_room = self.line.stream.is_quiet() || self.line.first.sent_bytes() <= HANDED_BACK_BYTES_MAX;
        self.dialogue.is_mid_request() && self.line.unwritten() == 0 && has_room
    }

    fn feed(&mut self, bytes: Bytes, end: bool) {
        let count = bytes.len() as u64;
        if self.dialogue.feed(bytes, end, &mut self.line) {
            // Without a server, one turn can take several pieces.
            self.unwritten_bytes += count;
        }
    }

    fn turn(&mut self, now: Moment, room: usize, result: &mut TurnResult) {
        self.line.begin_turn();
        let output = |bytes| result.output.push((Channel::Body, bytes));
        result.end = self
            .dialogue
            .turn(now, room.min(TURN_BYTES_MAX), &mut self.line, output);
        self.line.end_turn();
        self.judge_if_closing();
        let unwritten = if result.end.is_some() {
            0
        } else {
            self.line.stream.unwritten() as u64
        };
        let unwritten_bytes = self.unwritten_bytes.min(unwritten);
        result.taken += std::mem::replace(&mut self.unwritten_bytes, unwritten_bytes) - unwritten_bytes;
    }

    fn retire(&mut self, now: Moment) {
        // Judge first, because the server may crash as soon as it learns that the Hit is over.
        if self.late().is_none() {
            self.line.claim.judge(HitEvent::End);
        }
        self.dialogue.retire(now, &mut self.line);
    }

    fn stop(&mut self, now: Moment, _why: Status, grace: Duration) {
        self.dialogue.stop(now, grace, &mut self.line);
    }

    fn has_crashed(&self) -> bool {
        self.line.claim.has_crashed()
    }

    fn next_deadline(&self) -> Option<Moment> {
        earliest(self.line.next_deadline(), self.dialogue.next_deadline())
    }

    fn wait_for<'a>(&'a self, room: usize, poll: &mut Poll<'a>) {
        let stream = &self.line.stream;
        let reads = Interest::READ.when(self.dialogue.listens(room) && !stream.has_ended());
        poll.fd(stream, reads | Interest::WRITE.when(stream.unwritten() > 0));
    }

    fn pid(&self) -> Option<u32> {
        Some(self.line.claim.process().0).filter(|pid| *pid > 0)
    }

    fn state(&self) -> WorkState {
        if self.dialogue.is_cancelled() {
            WorkState::Ending
        } else if self.dialogue.is_replying() {
            self.line.claim.work_state(self.dialogue.is_overdue())
        } else {
            WorkState::Running
        }
    }

    fn progress(&self) -> Option<&Progress> {
        self.dialogue.progress()
    }
}

impl Drop for ServerConnection {
    fn drop(&mut self) {
        if self.late().is_some() && self.line.claim.has_ended() {
            // The request that missed its deadline may have crashed the server.
            self.line.claim.judge(HitEvent::Fault);
        }
        if let Some(until) = self.dialogue.busy_until(clock::now(), &self.line) {
            self.line.claim.keep_place(self.line.stream.share(), until);
        }
    }
}
