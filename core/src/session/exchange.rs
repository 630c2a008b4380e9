//! The requests and replies of a client, and the methods for its reader and writer.

use std::time::Duration;

use bytes::Bytes;

use super::Session;
use crate::protocol::calls::Calls;
use crate::protocol::limits::WINDOW_BYTES;
use crate::protocol::message::{Channel, Left, Opened, Packet};
use crate::protocol::stream::{BufferedData, Piece, Receiver, Sender};
use crate::protocol::{Moment, Status};

/// Only this file assigns the fields. `requests` and `replies` are state machines of their own, which the files that
/// handle events drive directly.
#[derive(Debug)]
pub(super) struct Exchange {
    /// Number of this client's first request. Earlier ones belong to other clients.
    pub(super) first_seq: u64,
    /// What became of earlier clients' requests (rule O8), until `take_earlier_requests` returns it.
    left: Option<Left>,
    pub(super) requests: Sender,
    pub(super) replies: Receiver,
    /// The request that a server began during a loan, or 0. It is running even though this client has sent none of its
    /// bytes.
    pub(super) resumed: u64,
    /// Set once there will be no more requests.
    pub(super) is_complete: bool,
    /// The number of the request to cancel (0 for none), and when to send the next CLOSE for it.
    pub(super) cancelled: (u64, Moment),
    /// The number of the last request that was stopped rather than just cancelled.
    pub(super) stopped: u64,
    /// The request after whose failure no other runs (rule S6).
    failed: Option<u64>,
    /// The outcome of earlier clients' calls, according to the slot (rule H7).
    earlier_calls: Option<Calls>,
    /// The outcome of this client's call.
    pub(super) call_report: Option<Calls>,
}

impl Exchange {
    /// The first request has the number `first_seq`. The client may send `credit` bytes, and buffers `replies_max`
    /// bytes of replies.
    pub(super) fn new(first_seq: u64, credit: u64, replies_max: u64) -> Self {
        Self {
            first_seq,
            left: None,
            requests: Sender::new(first_seq, credit),
            replies: Receiver::new(first_seq, replies_max, false),
            resumed: 0,
            is_complete: false,
            cancelled: (0, Moment::ZERO),
            stopped: 0,
            failed: None,
            earlier_calls: None,
            call_report: None,
        }
    }

    /// Continues the requests of the Hit's first client at `next_seq`, because the server answered the earlier ones.
    pub(super) fn continuing_at(next_seq: u64, credit: u64, replies_max: u64) -> Self {
        Self {
            first_seq: 1,
            ..Self::new(next_seq, credit, replies_max)
        }
    }

    /// Starts at the request number that the slot has assigned to a client that takes over a Hit.
    pub(super) fn on_attached(&mut self, now: Moment, opened: &Opened, replies_max: u64) {
        *self = Self {
            left: Some(opened.left),
            earlier_calls: opened.calls,
            is_complete: self.is_complete,
            ..Self::new(opened.first_seq, opened.ack.limit, replies_max)
        };
        // This acknowledgement is the only way for the slot to learn this client's credit.
        self.replies.ack_within(now, Duration::ZERO);
    }

    /// Notes what the slot says about the calls while another client still has the Hit.
    pub(super) const fn on_occupied(&mut self, calls: Option<Calls>) {
        self.earlier_calls = calls;
    }

    /// Ends the requests if `packet`, which the stream has already received, completes the reply to a failed one.
    pub(super) fn stop_at_failure(&mut self, packet: &Packet) {
        let ends = packet.segments.iter().filter_map(|segment| segment.end);
        // The stream has dropped whatever follows a gap.
        let mut received = (packet.seq..self.replies.next().0).zip(ends);
        if let Some((seq, _)) = received.find(|(_, status)| !status.is_ok()) {
            self.failed.get_or_insert(seq);
            self.is_complete = true;
        }
    }

    /// Makes a cancellation due at once, because the old route may have lost it.
    pub(super) const fn on_new_route(&mut self, now: Moment) {
        self.cancelled.1 = now;
    }

    /// Schedules the next CLOSE for the cancelled request.
    pub(super) fn on_cancel_sent(&mut self, now: Moment, interval: Duration) {
        self.cancelled.1 = now + interval;
    }
}

impl Session {
    /// Takes the state of earlier clients' requests, along with the number of this client's first request. Later calls
    /// return `None`.
    pub fn take_earlier_requests(&mut self) -> Option<(Left, u64)> {
        self.exchange.left.take().map(|left| (left, self.exchange.first_seq))
    }

    /// The outcome of the calls of the Hit's earlier clients (rule H7). While one of them still has the Hit, it counts
    /// as failed. `None` until the slot has answered, or if it serves no methods.
    pub const fn earlier_calls(&self) -> Option<Calls> {
        self.exchange.earlier_calls
    }

    /// Sets what the slot learns about this client's call. If a request is unanswered by then, the call has failed.
    pub const fn report_call(&mut self, report: Calls) {
        self.exchange.call_report = Some(report);
    }

    /// How many bytes of the current request can be written now. `None` means that nothing can be written and no new
    /// request can begin.
    pub fn room(&self) -> Option<usize> {
        if self.exchange.is_complete || self.outcome().is_some() || self.must_await_first_reply() {
            None
        } else {
            self.exchange.requests.room()
        }
    }

    /// Whether a script holds back its later requests. They could outgrow the copy with which the Hit starts over (rule
    /// O3), and if the Hit were lost at its start, the user could not rule out that they ran.
    fn must_await_first_reply(&self) -> bool {
        self.config.fails_fast && self.may_start_over() && self.is_outstanding() && !self.is_mid_request()
    }

    /// With [`fails_fast`](super::Config::fails_fast), the request that has failed. The later ones never run, even if
    /// they were written.
    pub const fn failed_request(&self) -> Option<u64> {
        self.exchange.failed
    }

    /// Number of the current request, or of the next one.
    pub const fn seq(&self) -> u64 {
        self.exchange.requests.seq()
    }

    /// Raises the credit for replies to what a connection between hosts needs.
    pub fn raise_reply_credit(&mut self, now: Moment) {
        self.exchange.replies.raise_window(now, WINDOW_BYTES);
    }

    /// Writes up to [`room`](Self::room) bytes of the current request. Set `end` if they complete the request. Call
    /// [`flush`](Self::flush) afterwards to send them.
    pub fn write(&mut self, now: Moment, bytes: Bytes, end: bool) {
        if !self.is_outstanding()
            && let Some(hit) = self.phase.open_hit_mut()
        {
            hit.on_request_began(now);
            self.send_timer.on_request_began(now, &self.config);
        }
        let end = end.then_some(Status::Ok);
        self.exchange.requests.write(Channel::Body, bytes, end);
    }

    /// Continues a request that the server began during a loan. Only the remainder is written here, unless the server
    /// already `has_all` of it.
    pub fn resume_request(&mut self, now: Moment, has_all: bool) {
        self.exchange.resumed = self.seq();
        if has_all {
            self.write(now, Bytes::new(), true);
        }
    }

    /// Writes as much as possible and removes it from `bytes`. Set `last` if `bytes` completes the request. Returns
    /// whether everything was written.
    pub fn write_part(&mut self, now: Moment, bytes: &mut Bytes, last: bool) -> bool {
        let Some(room) = self.room() else { return false };
        let part = bytes.split_to(bytes.len().min(room));
        let is_whole = bytes.is_empty();
        if !part.is_empty() || (last && is_whole) {
            self.write(now, part, last && is_whole);
        }
        is_whole
    }

    /// Whether the current request has been started but not yet finished.
    pub const fn is_mid_request(&self) -> bool {
        // If the server speaks first, the first request starts before its first byte.
        let starts_empty = self.config.server_speaks_first && self.seq() == self.exchange.first_seq;
        starts_empty || self.seq() == self.exchange.resumed || self.exchange.requests.is_mid_message()
    }

    /// Whether the whole reply to the current request arrived before the request was fully written.
    pub fn is_answered_early(&self) -> bool {
        self.is_mid_request() && self.exchange.replies.next().0 > self.seq()
    }

    /// Whether there are no more requests.
    pub const fn is_complete(&self) -> bool {
        self.exchange.is_complete
    }

    /// Declares that there will be no more requests.
    pub const fn complete(&mut self) {
        self.exchange.is_complete = true;
    }

    /// Takes the next piece of a reply. When it has been delivered, call [`consumed`](Self::consumed) to renew the
    /// credit.
    pub fn next_reply(&mut self) -> Option<Piece> {
        self.exchange.replies.take()
    }

    /// Reports that the reader consumed this many bytes of a reply. Set `ended` if it also reached the end of the
    /// reply.
    pub fn consumed(&mut self, bytes: u64, ended: bool) {
        self.exchange.replies.consumed(bytes, ended);
    }

    /// Whether a request has no complete reply yet.
    pub fn is_outstanding(&self) -> bool {
        self.answered() < self.written()
    }

    /// The last request that was begun here and that the slot may run.
    pub fn written(&self) -> u64 {
        let begun = self.seq() - u64::from(!self.is_mid_request());
        self.exchange.failed.map_or(begun, |failed| failed.min(begun))
    }

    /// The last request with a complete reply, or 0.
    pub fn answered(&self) -> u64 {
        self.written().min(self.exchange.replies.next().0 - 1)
    }

    /// Whether the client has sent its last request and received all replies, even if it has not read them yet.
    pub(super) fn is_finished(&self) -> bool {
        self.is_complete() && !self.is_outstanding()
    }

    /// Cancels this request as soon as it is fully written and is the oldest unanswered one. The slot still answers it,
    /// and the Hit continues.
    pub const fn cancel(&mut self, request: u64) {
        self.exchange.cancelled = (request, Moment::ZERO);
    }

    /// Like [`cancel`](Self::cancel), but the slot kills the server unless the request ends soon. The request may be
    /// incomplete.
    pub const fn stop_request(&mut self, request: u64) {
        if self.exchange.stopped != request {
            self.cancel(request);
            self.exchange.stopped = request;
        }
    }

    /// The buffered data: the pieces and bytes of unread replies, and the unacknowledged request bytes.
    pub fn buffered(&self) -> BufferedData {
        BufferedData {
            unread: self.exchange.replies.unread(),
            unacknowledged_bytes: self.exchange.requests.kept_bytes(),
        }
    }
}
