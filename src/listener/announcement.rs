//! The `G` frame, which tells a client that its Hit has a slot (docs/sockets.md).
//!
//! A client that streams its first request waits for this frame before it reads from its source. If the pool is busy,
//! the source is therefore untouched, and the caller can try again.

use std::os::fd::OwnedFd;

use rustix::net::{SendFlags, send};
use zhit_core::frame;

/// Whether a client is waiting for `G`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Announcement {
    /// The client did not ask for the frame, or received it at an earlier slot.
    #[default]
    NotDue,
    Due,
}

impl Announcement {
    /// Sends the frame if it is due.
    ///
    /// Call this only after passing the connection, because an offer may have been withdrawn. The frame cannot land
    /// inside a reply: the client has sent no request yet, so the slot can have written only a whole `X`.
    pub(super) fn send(self, connection: &OwnedFd) {
        if self == Self::Due {
            // The socket has room. If the caller has disconnected, its slot will notice.
            let _ = send(connection, &frame::granted(), SendFlags::DONTWAIT | SendFlags::NOSIGNAL);
        }
    }
}
