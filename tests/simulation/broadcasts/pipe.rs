//! A simulated command's stdout. Checks that the worker makes the command block only when it should (rule B9).

use std::time::Duration;

use zhit_core::broadcast::stream::Limits;
use zhit_core::protocol::Moment;
use zhit_core::protocol::message::Pull;

/// These limits are so small that commands often block, and readers often count as gone.
pub(crate) const LIMITS: Limits = Limits {
    unread_stdout_bytes: 48,
    reader_absence: Duration::from_secs(1),
};

#[derive(Default)]
pub(crate) struct Pipe {
    /// The command blocks until the worker has read this.
    pub(crate) unread: Vec<u8>,
    /// How many bytes the worker has read, and how many of them the issuer has confirmed.
    read: usize,
    confirmed: usize,
    pulled_at: Moment,
    /// Whether the worker has read more than it can buffer.
    pub(crate) has_overflowed: bool,
}

impl Pipe {
    pub(crate) fn on_pull(&mut self, now: Moment, pull: Pull) {
        self.pulled_at = now;
        self.confirmed = self.confirmed.max(pull.received[0] as usize);
    }

    /// Returns the bytes that a worker reads when its buffer has `room` bytes left.
    pub(crate) fn read(&mut self, now: Moment, room: Option<usize>, is_cancelled: bool) -> Vec<u8> {
        let length = self.unread.len().min(room.unwrap_or(usize::MAX));
        let bytes: Vec<u8> = self.unread.drain(..length).collect();
        self.read += length;
        if room.is_none() {
            return bytes;
        }
        let behind = self.read.saturating_sub(self.confirmed);
        let is_gone = now.since(self.pulled_at) >= LIMITS.reader_absence;
        if is_gone {
            assert!(self.unread.is_empty(), "B9: a command blocks without a reader");
            self.has_overflowed |= behind > LIMITS.unread_stdout_bytes;
        } else if !self.has_overflowed && !is_cancelled {
            assert!(behind <= LIMITS.unread_stdout_bytes, "B9: a command outruns its reader");
            assert!(
                self.unread.is_empty() || behind == LIMITS.unread_stdout_bytes,
                "B9: a command blocks although its reader keeps up"
            );
        }
        bytes
    }
}
