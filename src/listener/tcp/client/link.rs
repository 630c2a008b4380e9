//! The TCP connection itself, with or without TLS.

use std::net::IpAddr;
use std::os::fd::AsFd;
use std::time::Duration;

use bytes::Bytes;
use rustix::net::sockopt;

use crate::listener::tcp::tls::Encryption;
use crate::net::Interest;
use crate::sockets::Stream;

/// The connection of an admitted client. If the client keeps it, it moves from one Hit's bridge to the next.
pub(super) struct Link {
    pub(super) stream: Stream,
    pub(super) tls: Option<Box<Encryption>>,
    pub(super) from: IpAddr,
}

impl Link {
    /// Queues bytes for the client.
    pub(super) fn write(&mut self, plain: Bytes) {
        let bytes = match &mut self.tls {
            Some(tls) => tls.encrypt(&plain),
            None => plain,
        };
        self.stream.write(bytes);
    }

    /// Returns the plaintext of bytes from the client, and queues whatever TLS has to answer.
    pub(super) fn decrypt(&mut self, bytes: Bytes) -> Result<Bytes, rustls::Error> {
        let Some(tls) = &mut self.tls else { return Ok(bytes) };
        let plain = tls.decrypt(&bytes);
        self.stream.write(tls.encrypt(&[]));
        plain
    }
}

pub(super) fn writes(stream: &Stream) -> Interest {
    Interest::WRITE.when(stream.unwritten() > 0)
}

/// Sets whether the client sees a reset instead of EOF when this process closes the connection or exits. Without the
/// reset, a `raw` client would mistake a partial reply for a complete one.
pub(super) fn reset_at_close(connection: impl AsFd, resets: bool) {
    // This cannot fail: the descriptor is a socket.
    let _ = sockopt::set_socket_linger(connection, resets.then_some(Duration::ZERO));
}
