//! Closes a connection gracefully after its Hit is over.

use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::time::Duration;

use rustix::net::Shutdown;
use tracing::warn;
use zhit_core::frame::Over;
use zhit_core::protocol::limits::CHUNK_BYTES_MAX;
use zhit_core::protocol::{Moment, SocketFraming};

use super::caller::tell;
use super::stream::Stream;
use crate::net::Interest;

/// How long the client may take to close the connection after it has read everything.
const LINGER: Duration = Duration::from_secs(1);

/// If too many clients are still reading their last replies, any client that has read nothing for this long is
/// disconnected.
const STALLED_AFTER: Duration = Duration::from_secs(30);

/// The maximum number of reads per turn.
const READS_MAX: usize = 4;

/// A connection whose client may still be reading its last reply. Anything that the client sends is read and discarded,
/// because closing a connection with unread input would make the client lose the reply.
#[derive(Debug)]
pub struct LeavingConnection {
    stream: Stream,
    /// When the client last read something.
    moved_at: Moment,
}

impl LeavingConnection {
    /// Closes the connection of a client that has no slot. `over` is the reason to send, or `None` if the Hit finished
    /// normally.
    pub fn refused(now: Moment, connection: OwnedFd, framing: SocketFraming, over: Option<&Over>) -> Self {
        let mut stream = Stream::new(connection);
        if let Some(over) = over {
            tell(&mut stream, framing, over);
        }
        stream.close_output();
        Self::new(now, stream)
    }

    /// Takes over a stream whose last bytes have already been queued.
    pub fn new(now: Moment, mut stream: Stream) -> Self {
        stream.on_polled(None);
        Self { stream, moved_at: now }
    }

    /// Writes and reads as much as possible without blocking. Returns whether the connection can be closed.
    pub fn turn(&mut self, now: Moment) -> bool {
        let before = self.stream.unwritten();
        self.stream.flush();
        if self.stream.unwritten() < before {
            self.moved_at = now;
        }
        for _ in 0..READS_MAX {
            if self.stream.read(CHUNK_BYTES_MAX).is_none() {
                break;
            }
        }
        let is_told = self.stream.unwritten() == 0;
        let is_late = self.next_deadline().is_some_and(|at| at <= now);
        self.stream.is_broken() || (is_told && self.stream.has_ended()) || is_late
    }

    /// When to close the connection if the client has not closed it by then. This never cuts off a reply that is being
    /// read slowly.
    pub fn next_deadline(&self) -> Option<Moment> {
        (self.stream.unwritten() == 0).then_some(self.moved_at + LINGER)
    }

    /// Whether part of the reply is still waiting for the client to read it.
    pub const fn is_unread(&self) -> bool {
        self.stream.unwritten() > 0
    }

    /// How many bytes this process holds for the client.
    pub const fn unread_bytes(&self) -> usize {
        self.stream.unwritten()
    }

    /// Whether the client has stalled and may be disconnected to make room for others, losing the rest of its reply. A
    /// `raw` client cannot detect this loss.
    pub fn is_stalled(&self, now: Moment) -> bool {
        self.is_unread() && now.since(self.moved_at) >= STALLED_AFTER
    }

    /// Closes the connection of a [stalled](Self::is_stalled) client, and logs that.
    pub fn disconnect(self) {
        self.log_disconnection();
    }

    /// Logs that a [stalled](Self::is_stalled) client loses the rest of its reply.
    pub fn log_disconnection(&self) {
        let silence = STALLED_AFTER.as_secs();
        let missing = self.unread_bytes();
        warn!(
            "disconnected a client that has read nothing for {silence} s, to make room for others; it lost {missing} bytes of its reply"
        );
    }

    /// When the client last read something.
    pub const fn silent_since(&self) -> Moment {
        self.moved_at
    }

    /// The events to poll the connection for.
    pub fn interest(&self) -> Interest {
        Interest::READ.when(!self.stream.has_ended()) | Interest::WRITE.when(self.stream.unwritten() > 0)
    }
}

impl Drop for LeavingConnection {
    /// Shuts the connection down even if another process, such as the server that served it, still has a copy.
    fn drop(&mut self) {
        // This fails if the client has disconnected.
        let _ = rustix::net::shutdown(&self.stream, Shutdown::Both);
    }
}

impl AsFd for LeavingConnection {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.stream.as_fd()
    }
}

#[cfg(test)]
mod tests {
    use std::io::{ErrorKind, Read as _, Write as _};
    use std::os::unix::net::UnixStream;

    use super::*;

    #[test]
    fn a_client_notices_the_end_although_a_server_keeps_the_connection() {
        let (ours, mut client) = UnixStream::pair().expect("a pair");
        let copy = ours.try_clone().expect("a copy");
        drop(LeavingConnection::refused(
            Moment::ZERO,
            ours.into(),
            SocketFraming::Zhit,
            None,
        ));
        let error = client.write(b"request").expect_err("nobody reads");
        assert_eq!(error.kind(), ErrorKind::BrokenPipe);
        drop(copy);
    }

    #[test]
    fn a_reply_is_never_cut_off_however_slowly_it_is_read() {
        let (ours, mut client) = UnixStream::pair().expect("a pair");
        ours.set_nonblocking(true).expect("a socket");
        let mut stream = Stream::new(ours.into());
        stream.write(vec![7; 1_000_000].into());
        stream.close_output();
        let mut now = Moment::ZERO;
        let mut leaving = LeavingConnection::new(now, stream);
        let (mut read, mut bytes) = (0, vec![0; 100_000]);
        while read < 1_000_000 {
            now += Duration::from_secs(3600);
            assert!(!leaving.turn(now), "after {read} bytes");
            read += client.read(&mut bytes).expect("some of it");
        }
        assert!(leaving.turn(now + LINGER), "the client has read everything");
    }
}
