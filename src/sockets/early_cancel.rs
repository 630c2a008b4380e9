//! Finds a first request that its client cancelled while it was waiting for a slot. Such a request must never start.
//!
//! The listener reads nothing from a waiting client, so the request and its `C` frame are still in the socket. A
//! request that does not fit into the socket hides its `C`, so its client has to close the connection instead.

use std::os::fd::AsFd;

use bytes::Bytes;
use rustix::net::{RecvFlags, recv};
use zhit_core::frame::end_of_cancelled_request;
use zhit_core::protocol::SocketFraming;

/// Whether the client has cancelled its first request. `read` holds the bytes that have already left the socket.
pub fn is_cancelled(connection: impl AsFd, read: &[u8], framing: SocketFraming) -> bool {
    framing == SocketFraming::Zhit && end_of_cancelled_request(&received(connection, read, RecvFlags::PEEK)).is_some()
}

/// Drops the first request if it [is cancelled](is_cancelled), and returns whether it was. `read` then holds the bytes
/// that followed the cancellation.
pub fn skip(connection: impl AsFd, read: &mut Bytes, framing: SocketFraming) -> bool {
    if !is_cancelled(&connection, read, framing) {
        return false;
    }
    *read = received(connection, read, RecvFlags::empty()).into();
    let end = end_of_cancelled_request(read);
    *read = read.slice(end.unwrap_or(0)..);
    end.is_some()
}

/// Returns `read`, followed by everything that is waiting in the socket.
fn received(connection: impl AsFd, read: &[u8], flags: RecvFlags) -> Vec<u8> {
    let mut bytes = read.to_vec();
    let unread = rustix::io::ioctl_fionread(&connection).unwrap_or(0) as usize;
    if unread > 0 {
        bytes.resize(read.len() + unread, 0);
        let count = recv(connection, &mut bytes[read.len()..], flags | RecvFlags::DONTWAIT);
        bytes.truncate(read.len() + count.map_or(0, |(count, _)| count));
    }
    bytes
}
