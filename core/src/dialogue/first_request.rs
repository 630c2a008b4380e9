//! Tracks whether a Hit can still move to another server. This is possible until a server has received any part of the
//! Hit (rule O3). Pure.

use std::time::Duration;

use bytes::Bytes;

use crate::frame;
use crate::protocol::Moment;

/// How long a Hit waits for another server if its own exits before receiving anything. Some servers need a minute to
/// start.
const SEARCH_MAX: Duration = Duration::from_secs(60);

/// The pause between two attempts.
const RETRY_PAUSE: Duration = Duration::from_millis(20);

/// A socket buffers fewer bytes than this if the server reads nothing. So if the socket accepted more, the server has
/// read part of the request.
const UNREAD_BYTES_MAX: usize = 256 * 1024;

/// The kernel delivers a frame of this size in one piece, and servers must not run an incomplete request
/// (docs/sockets.md). So if a server dies with some of the frame unread, no part of the request ran.
const WHOLE_BYTES_MAX: usize = 16 * 1024;

/// The time of the next attempt, and the deadline for giving up.
#[derive(Clone, Copy, Debug)]
pub struct Retry {
    /// When to try next.
    pub at: Moment,
    until: Moment,
}

impl Retry {
    /// The first attempt is due now.
    pub fn within(now: Moment, limit: Duration) -> Self {
        let until = now + limit;
        Self { at: now, until }
    }

    /// Records an attempt. Returns whether it is the last one.
    pub fn attempt(&mut self, now: Moment) -> bool {
        self.at = now + RETRY_PAUSE;
        now >= self.until
    }
}

/// The first request of a Hit.
#[derive(Debug)]
pub enum FirstRequest {
    /// The server may not have received anything yet. If it never does, these bytes go to another server.
    Buffered(Vec<Bytes>),
    /// The server exited without reading the request, so the Hit needs another one.
    Seeking {
        /// The bytes to send to the next server.
        sent: Vec<Bytes>,
        /// When to look for that server.
        retry: Retry,
        /// Set if the last attempt found no other server.
        is_stranded: bool,
    },
    /// A server may have received part of the request, or the request is meant for this server only.
    Taken,
}

/// What to do with a Hit whose server exited before receiving anything.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RetryDecision {
    /// Try to connect to another server, and call [`FirstRequest::on_found`] if that works.
    Connect,
    /// Ask again later.
    Wait,
    /// The Hit ends as not begun.
    GiveUp,
}

impl FirstRequest {
    /// The bytes that would be resent to another server.
    pub fn sent(&self) -> &[Bytes] {
        match self {
            Self::Buffered(sent) | Self::Seeking { sent, .. } => sent,
            Self::Taken => &[],
        }
    }

    /// The total size of those bytes.
    pub fn sent_bytes(&self) -> usize {
        self.sent().iter().map(Bytes::len).sum()
    }

    /// Records bytes that are sent to the server.
    pub fn on_sent(&mut self, bytes: &Bytes) {
        if self.sent_bytes() > UNREAD_BYTES_MAX {
            *self = Self::Taken;
        }
        if let Self::Buffered(sent) | Self::Seeking { sent, .. } = self {
            sent.push(bytes.clone());
        }
    }

    /// Whether any unread byte proves that the server ran no part of the request.
    pub fn is_indivisible(&self) -> bool {
        self.sent_bytes() <= WHOLE_BYTES_MAX && frame::is_one_request(&self.sent().concat())
    }

    /// Decides the next step after the server exited without receiving anything. `is_last` returns true if no other
    /// server will work.
    pub fn search(&mut self, now: Moment, is_last: impl FnOnce() -> bool) -> RetryDecision {
        if let Self::Buffered(sent) = self {
            let sent = std::mem::take(sent);
            let retry = Retry::within(now, SEARCH_MAX);
            *self = Self::Seeking {
                sent,
                retry,
                is_stranded: false,
            };
        }
        let Self::Seeking { retry, is_stranded, .. } = self else {
            return RetryDecision::GiveUp;
        };
        if now < retry.at {
            return RetryDecision::Wait;
        }
        let is_over = retry.attempt(now);
        // Always make one attempt first, because a stranded caller may still return to its listener.
        if std::mem::replace(is_stranded, true) && (is_over || is_last()) {
            RetryDecision::GiveUp
        } else {
            RetryDecision::Connect
        }
    }

    /// Records that the slot connected to another server.
    pub const fn on_found(&mut self) {
        if let Self::Seeking { is_stranded, .. } = self {
            *is_stranded = false;
        }
    }

    /// Whether no server of this worker can serve the Hit now.
    pub const fn is_stranded(&self) -> bool {
        matches!(self, Self::Seeking { is_stranded: true, .. })
    }

    /// Lets the next [`search`](Self::search) give up.
    pub fn end_search(&mut self) {
        if let Self::Seeking { retry, .. } = self {
            *retry = Retry::within(Moment::ZERO, Duration::ZERO);
        }
    }

    /// When to [`search`](Self::search) next.
    pub const fn search_at(&self) -> Option<Moment> {
        match self {
            Self::Seeking { retry, .. } => Some(retry.at),
            Self::Buffered(_) | Self::Taken => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn buffered(bytes: &[u8]) -> FirstRequest {
        let mut first = FirstRequest::Buffered(Vec::new());
        first.on_sent(&Bytes::copy_from_slice(bytes));
        first
    }

    #[test]
    fn a_stranded_hit_tries_with_pauses_until_its_time_is_over() {
        let (mut first, start) = (buffered(b"E\0\0\0\x01x"), Moment::ZERO);
        let times = [start, start, start + RETRY_PAUSE, start + SEARCH_MAX];
        let expected = [
            RetryDecision::Connect,
            RetryDecision::Wait,
            RetryDecision::Connect,
            RetryDecision::GiveUp,
        ];
        assert_eq!(times.map(|now| first.search(now, || false)), expected);
    }

    #[test]
    fn only_one_short_frame_is_indivisible() {
        assert!(buffered(b"E\0\0\0\x01x").is_indivisible());
        assert!(!buffered(b"D\0\0\0\x01xE\0\0\0\0").is_indivisible());
        assert!(!FirstRequest::Taken.is_indivisible());
    }

    #[test]
    fn a_server_has_read_a_part_of_more_bytes_than_a_socket_takes() {
        let mut first = buffered(&vec![0; UNREAD_BYTES_MAX + 1]);
        first.on_sent(&Bytes::new());
        assert_eq!(first.search(Moment::ZERO, || false), RetryDecision::GiveUp);
    }
}
