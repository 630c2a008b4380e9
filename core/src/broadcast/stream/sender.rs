//! The worker's end of a stream.

use std::time::Duration;

use bytes::Bytes;

use super::SHARE_BYTES_MAX;
use super::buffer::Buffer;
use crate::protocol::Moment;
use crate::protocol::limits::{BROADCAST_BYTES_MAX, STREAM_READER_ABSENCE_MAX, STREAM_UNREAD_BYTES_MAX};
use crate::protocol::message::{Channel, Part, Pull};
use crate::protocol::mutation::{Bug, is_planted};

/// A command that was told to stop may buffer this many times the usual amount, so that it can drain its pipe and exit
/// without a reader.
const STOPPING_FACTOR: usize = 3;

/// Limits that decide when a command's output blocks, and for how long. The simulator uses smaller values.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// The command blocks when this much of its stdout is unconfirmed.
    pub unread_stdout_bytes: usize,
    /// The reader is considered gone after this long without a pull.
    pub reader_absence: Duration,
}

impl Limits {
    /// The limits that real workers use.
    pub const DEFAULT: Self = Self {
        unread_stdout_bytes: STREAM_UNREAD_BYTES_MAX,
        reader_absence: STREAM_READER_ABSENCE_MAX,
    };
}

/// The output that answers one pull.
#[derive(Debug)]
pub(in crate::broadcast) struct OutgoingPart {
    pub(in crate::broadcast) header: Part,
    /// The bytes from stdout, followed by those from stderr.
    pub(in crate::broadcast) body: Bytes,
}

#[derive(Debug)]
pub(in crate::broadcast) struct Sender {
    stdout: Buffer,
    stderr: Buffer,
    pull: Pull,
    pulled_at: Moment,
    is_served: bool,
    is_stopping: bool,
    /// `None` if the issuer accepts only [`BROADCAST_BYTES_MAX`] per channel in total, because its pipe was closed.
    limits: Option<Limits>,
}

impl Sender {
    pub(in crate::broadcast) fn new(now: Moment, pull: Pull, limits: Option<Limits>) -> Self {
        Self {
            stdout: Buffer::default(),
            stderr: Buffer::default(),
            pull,
            pulled_at: now,
            is_served: false,
            is_stopping: false,
            limits,
        }
    }

    /// How many bytes to read from the command now (rule B9), or `None` if the reply size limit applies instead.
    pub(in crate::broadcast) fn room(&self, now: Moment) -> Option<usize> {
        let is_gone = now.since(self.pulled_at) >= self.limits?.reader_absence;
        if (is_gone && !is_planted(Bug::EndlessBlock)) || is_planted(Bug::NoBackpressure) {
            return Some(usize::MAX);
        }
        Some(self.stdout_room())
    }

    fn stdout_room(&self) -> usize {
        let Some(limits) = self.limits else {
            return room_in_reply(&self.stdout);
        };
        let factor = if self.is_stopping { STOPPING_FACTOR } else { 1 };
        (limits.unread_stdout_bytes * factor).saturating_sub(self.stdout.unread().len())
    }

    fn stderr_room(&self) -> usize {
        let unread = self.stderr.unread().len();
        if self.limits.is_none() {
            room_in_reply(&self.stderr)
        } else if self.stderr.is_in_gap && unread > STREAM_UNREAD_BYTES_MAX / 2 {
            // Keep dropping until the buffer is half empty. Otherwise a slow reader would get a note about dropped
            // output with every part.
            0
        } else {
            STREAM_UNREAD_BYTES_MAX.saturating_sub(unread)
        }
    }

    pub(in crate::broadcast) const fn on_stop(&mut self) {
        self.is_stopping = true;
    }

    pub(in crate::broadcast) const fn limit_like_a_reply(&mut self) {
        self.limits = None;
    }

    /// Stores output, and drops what does not fit.
    pub(in crate::broadcast) fn write(&mut self, channel: Channel, bytes: &[u8]) {
        if channel == Channel::Stderr {
            if self.stderr.write(bytes, self.stderr_room()) {
                let note = match self.limits {
                    Some(_) => format!(
                        "more than {STREAM_UNREAD_BYTES_MAX} bytes of stderr were waiting to be read, so some were dropped here"
                    ),
                    None => format!("stderr is longer than {BROADCAST_BYTES_MAX} bytes; the rest is dropped"),
                };
                self.stderr.add_note(&note);
            }
        } else if self.stdout.write(bytes, self.stdout_room())
            && let Some(limits) = self.limits
        {
            let seconds = limits.reader_absence.as_secs();
            let note = format!("stdout has a gap, because the reader was gone for {seconds} seconds");
            self.stderr.add_note(&note);
        }
    }

    /// Stores the part of the final reply that was not streamed yet. Servers and the builtin statistics produce no
    /// earlier output.
    pub(in crate::broadcast) fn finish(&mut self, reply: &[u8]) {
        if let Some(rest) = reply.get(self.stdout.written as usize..) {
            self.write(Channel::Body, rest);
        }
    }

    /// Describes any stdout that was dropped because the reader was gone.
    pub(in crate::broadcast) fn loss(&self) -> Option<String> {
        let seconds = self.limits?.reader_absence.as_secs();
        let dropped = self.stdout.dropped;
        if dropped == 0 || is_planted(Bug::SilentGap) {
            return None;
        }
        Some(format!(
            "{dropped} bytes of stdout were dropped, because the reader was gone for {seconds} seconds"
        ))
    }

    /// Whether the issuer has confirmed all output so far.
    pub(in crate::broadcast) fn is_delivered(&self) -> bool {
        (self.stdout.unread().is_empty() && self.stderr.unread().is_empty()) || is_planted(Bug::EarlyAnswer)
    }

    /// The value of [`Pull::received`] that confirms all output so far.
    pub(in crate::broadcast) fn end_offsets(&self) -> [u32; 2] {
        [self.stdout.end_offset(), self.stderr.end_offset()]
    }

    /// Returns the part to send now. A pull that was already served receives an empty part, since the original may just
    /// be slow. If the original was lost, the issuer accepts the empty part and pulls the same bytes again.
    pub(in crate::broadcast) fn on_pull(&mut self, now: Moment, pull: Pull) -> Option<OutgoingPart> {
        self.pulled_at = now;
        if pull.number == self.pull.number && self.is_served {
            let header = Part {
                number: pull.number,
                stdout_bytes: 0,
            };
            return Some(OutgoingPart {
                header,
                body: Bytes::new(),
            });
        }
        // The numbers wrap around, like the offsets.
        let is_outdated = pull.number.wrapping_sub(self.pull.number) > u32::MAX / 2;
        if !is_outdated {
            self.pull = pull;
            self.is_served = false;
            self.stdout.confirm(pull.received[0]);
            self.stderr.confirm(pull.received[1]);
        }
        self.next_part()
    }

    /// Returns new output if a pull is waiting for it.
    pub(in crate::broadcast) fn next_part(&mut self) -> Option<OutgoingPart> {
        if self.is_served {
            return None;
        }
        let room = (self.pull.room as usize).min(SHARE_BYTES_MAX);
        let stdout = fitting(self.stdout.unread(), room);
        let stderr = fitting(self.stderr.unread(), room);
        if stdout.is_empty() && stderr.is_empty() {
            return None;
        }
        self.is_served = true;
        let header = Part {
            number: self.pull.number,
            stdout_bytes: stdout.len() as u32,
        };
        Some(OutgoingPart {
            header,
            body: [stdout, stderr].concat().into(),
        })
    }
}

/// How many more bytes fit within the reply size limit.
const fn room_in_reply(buffer: &Buffer) -> usize {
    (BROADCAST_BYTES_MAX as u64).saturating_sub(buffer.written) as usize
}

/// The prefix of `bytes` that fits in `room`. It ends at a line boundary if possible, because the issuer may never pull
/// the rest.
fn fitting(bytes: &[u8], room: usize) -> &[u8] {
    if bytes.len() <= room {
        return bytes;
    }
    let newline = bytes[..room].iter().rposition(|byte| *byte == b'\n');
    &bytes[..newline.map_or(room, |at| at + 1)]
}
