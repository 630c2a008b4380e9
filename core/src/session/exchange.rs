//! The requests and replies of a client, and the methods for its reader and writer.

use bytes::Bytes;

use super::Session;
use crate::protocol::limits::WINDOW_BYTES;
use crate::protocol::message::{Channel, Left};
use crate::protocol::stream::{Piece, Receiver, Sender};
use crate::protocol::{Moment, Status};

#[derive(Debug)]
pub(super) struct Exchange {
    /// Number of this client's first request. Earlier ones belong to other clients.
    pub(super) first_seq: u64,
    /// The requests of earlier clients (rule O8), until the caller has taken this.
    pub(super) left: Option<Left>,
    pub(super) requests: Sender,
    pub(super) replies: Receiver,
    /// The request that a server has begun during a loan; 0: none. It runs although this client has sent no byte of it.
    pub(super) resumed: u64,
    /// Whether there will be no more requests.
    pub(super) is_complete: bool,
    /// Number of the request to cancel; 0: none. And when to send the next CLOSE for it.
    pub(super) cancelled: (u64, Moment),
    /// Number of the last request that was not only cancelled, but stopped.
    pub(super) stopped: u64,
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
        }
    }
}

impl Session {
    /// The requests of earlier clients, and the number of this client's first request. Returns this only once.
    pub fn take_earlier_requests(&mut self) -> Option<(Left, u64)> {
        self.exchange.left.take().map(|left| (left, self.exchange.first_seq))
    }

    /// How many bytes of the current request can be written now; `None`: none, and no new request can begin.
    pub fn room(&self) -> Option<usize> {
        if self.exchange.is_complete || self.outcome().is_some() {
            None
        } else {
            self.exchange.requests.room()
        }
    }

    /// Number of the current request, or of the next one.
    pub const fn seq(&self) -> u64 {
        self.exchange.requests.seq()
    }

    /// Raises the credit for replies, as a connection between hosts needs it.
    pub fn raise_reply_credit(&mut self, now: Moment) {
        self.exchange.replies.raise_window(now, WINDOW_BYTES);
    }

    /// Writes bytes of the current request, at most [`room`](Self::room). `end`: the request ends with them. Then call
    /// [`flush`](Self::flush) to send them.
    pub fn write(&mut self, now: Moment, bytes: Bytes, end: bool) {
        if !self.is_outstanding()
            && let Some(hit) = self.phase.open_hit_mut()
        {
            (hit.oldest_request_at, hit.last_message_at) = (now, now);
            self.send_at = self.send_at.min(now + self.config.interval);
        }
        let end = end.then_some(Status::Ok);
        self.exchange.requests.write(Channel::Body, bytes, end);
    }

    /// The server has begun the next request during a loan. Only its rest is written here, unless the server `has_all` of it.
    pub fn resume_request(&mut self, now: Moment, has_all: bool) {
        self.exchange.resumed = self.seq();
        if has_all {
            self.write(now, Bytes::new(), true);
        }
    }

    /// Writes as many of these bytes as possible and removes them from `bytes`. `last`: the request ends with them.
    /// Returns whether all bytes are written.
    pub fn write_part(&mut self, now: Moment, bytes: &mut Bytes, last: bool) -> bool {
        let Some(room) = self.room() else { return false };
        let part = bytes.split_to(bytes.len().min(room));
        let is_whole = bytes.is_empty();
        if !part.is_empty() || (last && is_whole) {
            self.write(now, part, last && is_whole);
        }
        is_whole
    }

    /// Whether the current request has started, and has no end yet.
    pub const fn is_mid_request(&self) -> bool {
        // If the server speaks first, the first request starts before its first byte.
        let starts_empty = self.config.server_speaks_first && self.seq() == self.exchange.first_seq;
        starts_empty || self.seq() == self.exchange.resumed || self.exchange.requests.is_mid_message()
    }

    /// Whether the whole reply to the current request has arrived before the end of this request.
    pub fn is_answered_early(&self) -> bool {
        self.is_mid_request() && self.exchange.replies.next().0 > self.seq()
    }

    /// Whether there are no more requests.
    pub const fn is_complete(&self) -> bool {
        self.exchange.is_complete
    }

    /// There will be no more requests.
    pub const fn complete(&mut self) {
        self.exchange.is_complete = true;
    }

    /// Takes the next piece of a reply. When it has been delivered, call [`consumed`](Self::consumed) to renew the
    /// credit.
    pub fn next_reply(&mut self) -> Option<Piece> {
        self.exchange.replies.take()
    }

    /// The reader has taken these bytes of a reply. `ended`: also the end of the reply.
    pub fn consumed(&mut self, bytes: u64, ended: bool) {
        self.exchange.replies.consumed(bytes, ended);
    }

    /// Whether a request has no complete reply yet.
    pub fn is_outstanding(&self) -> bool {
        self.answered() < self.written()
    }

    /// The last request that has started.
    pub const fn written(&self) -> u64 {
        self.seq() - !self.is_mid_request() as u64
    }

    /// The last request with a complete reply; 0: none.
    pub fn answered(&self) -> u64 {
        self.written().min(self.exchange.replies.next().0 - 1)
    }

    /// Whether the client has sent its last request, and has all replies. It may not have read them.
    pub(super) fn is_finished(&self) -> bool {
        self.is_complete() && !self.is_outstanding()
    }

    /// Cancels this request as soon as it is complete, and the oldest one without a reply. The slot still answers it, and the
    /// Hit continues.
    pub const fn cancel(&mut self, request: u64) {
        self.exchange.cancelled = (request, Moment::ZERO);
    }

    /// Like [`cancel`](Self::cancel), and the slot kills the server unless the request ends soon. The request may be incomplete.
    pub const fn stop_request(&mut self, request: u64) {
        if self.exchange.stopped != request {
            self.cancel(request);
            self.exchange.stopped = request;
        }
    }

    /// The buffered data: pieces and bytes of replies that were not read, and bytes of requests without an
    /// acknowledgement.
    pub fn buffered(&self) -> (usize, u64, usize) {
        let (pieces, bytes) = self.exchange.replies.unread();
        (pieces, bytes, self.exchange.requests.kept_bytes())
    }
}
