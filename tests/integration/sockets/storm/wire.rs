//! A caller's connection over any transport. Unlike the client in other tests, it can stop at any byte, and it returns
//! errors instead of panicking.

use std::io::{ErrorKind, Read, Write};
use std::net::TcpStream;
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::time::Duration;

use bytes::Bytes;
use rustls::StreamOwned;
use support::host::eventually;
use support::rng::Rng;
use zhit_core::frame::{Decoder, Frame};

use super::plan::Transport;
use crate::sockets::tls::Tls;

/// The timeout for reads and writes. Longer than a caller waits for a slot.
const SILENCE_MAX: Duration = Duration::from_secs(40);
const READ_BYTES: usize = 64 * 1024;

/// The listeners' addresses.
pub(super) struct Addresses {
    pub(super) sockets: [PathBuf; 2],
    pub(super) tcp: String,
    pub(super) encrypted: String,
    pub(super) tls: Tls,
}

impl Addresses {
    /// Connects to a listener, retrying while it is down.
    pub(super) fn connect(&self, transport: Transport, rng: &mut Rng) -> Wire {
        let stream: Box<dyn Stream> = match transport {
            Transport::Unix => {
                let path = &self.sockets[usize::from(rng.chance(50.0))];
                let stream = eventually("a connection", || UnixStream::connect(path).ok());
                stream
                    .set_read_timeout(Some(SILENCE_MAX))
                    .and(stream.set_write_timeout(Some(SILENCE_MAX)))
                    .expect("cannot set the timeouts");
                Box::new(stream)
            }
            Transport::Tcp => Box::new(connect_to(&self.tcp)),
            Transport::Tls => Box::new(StreamOwned::new(self.tls.client(), connect_to(&self.encrypted))),
        };
        Wire {
            stream,
            decoder: Decoder::default(),
            input: Bytes::new(),
            bytes_left: usize::MAX,
        }
    }

    /// Disconnects during the first TLS handshake message, or right after it.
    pub(super) fn cut_handshake(&self, rng: &mut Rng) {
        let mut hello = Vec::new();
        self.tls
            .client()
            .write_tls(&mut hello)
            .expect("cannot begin a handshake");
        hello.truncate(rng.within(0..2 * hello.len() as u64) as usize);
        // The listener may have been killed.
        let _ = connect_to(&self.encrypted).write_all(&hello);
    }
}

fn connect_to(address: &str) -> TcpStream {
    let stream = eventually("a connection", || TcpStream::connect(address).ok());
    stream
        .set_read_timeout(Some(SILENCE_MAX))
        .and(stream.set_write_timeout(Some(SILENCE_MAX)))
        .and(stream.set_nodelay(true))
        .expect("cannot set the options of a socket");
    stream
}

trait Stream: Read + Write {}

impl<T: Read + Write> Stream for T {}

pub(super) struct Wire {
    stream: Box<dyn Stream>,
    decoder: Decoder,
    input: Bytes,
    /// The number of bytes that the caller will still read before it stops.
    bytes_left: usize,
}

impl Wire {
    /// Ignores write errors, because the next read reports the cause.
    pub(super) fn write(&mut self, bytes: &[u8]) {
        let _ = self.stream.write_all(bytes).and_then(|()| self.stream.flush());
    }

    pub(super) const fn stop_after(&mut self, bytes: usize) {
        self.bytes_left = bytes;
    }

    pub(super) const fn has_stopped(&self) -> bool {
        self.bytes_left == 0
    }

    /// Reads a frame, or a piece of a body. Returns `None` if the connection has ended, or if the caller has stopped
    /// reading.
    pub(super) fn next(&mut self) -> Result<Option<Frame>, String> {
        loop {
            let frame = self.decoder.next(&mut self.input);
            let frame = frame.map_err(|error| format!("invalid frame: {error}"))?;
            if frame.is_some() || self.has_stopped() {
                return Ok(frame);
            }
            let mut bytes = vec![0; READ_BYTES.min(self.bytes_left)];
            match self.stream.read(&mut bytes) {
                Ok(0) => return Ok(None),
                Ok(count) => {
                    bytes.truncate(count);
                    self.input = bytes.into();
                    self.bytes_left -= count;
                }
                Err(error) => match error.kind() {
                    ErrorKind::Interrupted => {}
                    ErrorKind::ConnectionReset | ErrorKind::BrokenPipe | ErrorKind::UnexpectedEof => return Ok(None),
                    ErrorKind::WouldBlock => return Err(format!("the page got nothing for {SILENCE_MAX:?}")),
                    _ => return Err(format!("cannot read: {error}")),
                },
            }
        }
    }
}
