//! Receives the frame `I`, in which a new server lists its methods on the connection of its accept test.

use std::os::fd::OwnedFd;

use rustix::io::Errno;
use rustix::net::RecvFlags;
use tracing::warn;
use zhit_core::fleet::Interface;
use zhit_core::text::human::size;

/// The variable that asks a process for the frame.
pub(super) const INTERFACE_VARIABLE: &str = "ZHIT_INTERFACE";

const TYPE: u8 = b'I';
const HEAD_BYTES: usize = 5;

/// The longest list, which has room for about 20,000 methods. The server may be untrusted.
const LIST_BYTES_MAX: usize = 4 << 20;

/// As much of the frame as has arrived.
#[derive(Debug, Default)]
pub(super) struct Handover(Vec<u8>);

impl Handover {
    pub(super) const fn new() -> Self {
        Self(Vec::new())
    }

    /// Whether input that begins with this byte belongs to the frame.
    pub(super) fn expects(&self, next: u8) -> bool {
        (next == TYPE || !self.0.is_empty()) && self.missing().is_some_and(|bytes| bytes > 0)
    }

    /// How many bytes the head or the payload still lacks; `None` if the list is too long.
    fn missing(&self) -> Option<usize> {
        let Some(([_, length @ ..], payload)) = self.0.split_first_chunk::<HEAD_BYTES>() else {
            return Some(HEAD_BYTES - self.0.len());
        };
        let length = u32::from_be_bytes(*length) as usize;
        (length <= LIST_BYTES_MAX).then(|| length - payload.len())
    }

    /// Reads without waiting, up to the end of the frame.
    pub(super) fn read(&mut self, connection: &OwnedFd) {
        let mut piece = [0; 16 << 10];
        while let Some(missing @ 1..) = self.missing() {
            let room = missing.min(piece.len());
            match rustix::net::recv(connection, &mut piece[..room], RecvFlags::DONTWAIT) {
                Ok((length @ 1.., _)) => self.0.extend(&piece[..length]),
                Err(Errno::INTR) => {}
                _ => return,
            }
        }
    }

    /// The list, if all of it has arrived.
    pub(super) fn finish(self) -> Option<Interface> {
        let missing = self.missing();
        if missing.is_none() {
            let limit = size(LIST_BYTES_MAX as u64);
            warn!("cannot compare the server's interface: its list of methods exceeds {limit}");
        }
        (missing == Some(0)).then(|| self.0[HEAD_BYTES..].into())
    }
}
