//! Both ends of a worker's streamed output (rule B8). The worker stores the output, and the issuer pulls one part at a time, so a slow
//! reader neither blocks the command nor fills a broker. Pure.

use bytes::Bytes;

use crate::protocol::limits::BROADCAST_BYTES_MAX;
use crate::protocol::message::{Channel, Part, Pull};
use crate::protocol::mutation::{Rule, is_off};

/// Bytes of one channel that all workers together may have in flight. Brokers forward this much within milliseconds.
const WINDOW_BYTES: usize = 512 * 1024;

/// Limits of one worker's share. Smaller parts would be mostly header, and larger ones would hold up other messages.
const SHARE_BYTES_MIN: usize = 512;
const SHARE_BYTES_MAX: usize = 64 * 1024;

/// The channels, in the order of all pairs in this module.
const CHANNELS: [Channel; 2] = [Channel::Body, Channel::Stderr];

/// The room of a pull while this many workers run.
pub(super) fn share(workers: usize) -> u32 {
    (WINDOW_BYTES / workers.max(1)).clamp(SHARE_BYTES_MIN, SHARE_BYTES_MAX) as u32
}

/// The worker's end.
#[derive(Debug, Default)]
pub(super) struct Sender {
    written: [Vec<u8>; 2],
    pull: Pull,
    is_served: bool,
}

impl Sender {
    /// Stores output, up to the limit of its channel.
    pub(super) fn write(&mut self, channel: Channel, bytes: &[u8]) {
        let is_stderr = channel == Channel::Stderr;
        let written = &mut self.written[usize::from(is_stderr)];
        let Some(room) = BROADCAST_BYTES_MAX.checked_sub(written.len()) else {
            return;
        };
        written.extend_from_slice(&bytes[..bytes.len().min(room)]);
        if is_stderr && bytes.len() > room {
            written.extend((!written.ends_with(b"\n")).then_some(b'\n'));
            written.extend(
                format!("zhit: stderr is longer than {BROADCAST_BYTES_MAX} bytes; the rest is dropped\n").bytes(),
            );
        }
    }

    /// Stores whatever the whole reply adds. Servers and the builtin statistics write nothing earlier.
    pub(super) fn finish(&mut self, reply: &[u8]) {
        self.write(Channel::Body, reply.get(self.written[0].len()..).unwrap_or_default());
    }

    /// Whether the issuer has all output so far.
    pub(super) fn is_delivered(&self) -> bool {
        self.unread().iter().all(|bytes| bytes.is_empty()) || is_off(Rule::EarlyAnswer)
    }

    fn unread(&self) -> [&[u8]; 2] {
        [0, 1].map(|at| {
            self.written[at]
                .get(self.pull.received[at] as usize..)
                .unwrap_or_default()
        })
    }

    /// Returns the part to send now. A pull that was served gets an empty one, since the first may only be slow. If that was lost, the
    /// issuer accepts the empty part, and pulls the same bytes again.
    pub(super) fn on_pull(&mut self, pull: Pull) -> Option<(Part, Bytes)> {
        if pull.number == self.pull.number && self.is_served {
            return Some((
                Part {
                    number: pull.number,
                    stdout_bytes: 0,
                },
                Bytes::new(),
            ));
        }
        if pull.number >= self.pull.number {
            (self.pull, self.is_served) = (pull, false);
        }
        self.next_part()
    }

    /// Returns new output, if a pull waits for it.
    pub(super) fn next_part(&mut self) -> Option<(Part, Bytes)> {
        let room = (self.pull.room as usize).min(SHARE_BYTES_MAX);
        let both = self.unread().map(|bytes| fitting(bytes, room));
        if self.is_served || both.iter().all(|bytes| bytes.is_empty()) {
            return None;
        }
        let (number, stdout_bytes, body) = (self.pull.number, both[0].len() as u32, both.concat());
        self.is_served = true;
        Some((Part { number, stdout_bytes }, body.into()))
    }
}

/// The start of `bytes` that fits into `room`. It ends with a whole line if possible, because the issuer may never pull the rest.
fn fitting(bytes: &[u8], room: usize) -> &[u8] {
    if bytes.len() <= room {
        return bytes;
    }
    let newline = bytes[..room].iter().rposition(|byte| *byte == b'\n');
    &bytes[..newline.map_or(room, |at| at + 1)]
}

/// Whole lines of stdout and of stderr. Either may be empty, and only the last line of a channel can lack its newline.
pub(super) type Lines = [(Channel, Vec<u8>); 2];

/// The issuer's end.
#[derive(Clone, Debug, Default)]
pub(super) struct Receiver {
    /// The next pull, without its room.
    pub(super) pull: Pull,
    open_lines: [Vec<u8>; 2],
}

impl Receiver {
    /// Returns the lines that this part completes; `None`: the part is repeated or invalid.
    pub(super) fn on_part(&mut self, part: Part, body: &[u8]) -> Option<Lines> {
        let both: [&[u8]; 2] = body.split_at_checked(part.stdout_bytes as usize)?.into();
        let is_flood = self
            .pull
            .received
            .iter()
            .any(|bytes| *bytes as usize > BROADCAST_BYTES_MAX + SHARE_BYTES_MAX);
        if is_flood || (part.number != self.pull.number && !is_off(Rule::B8)) {
            return None;
        }
        self.pull.number = self.pull.number.wrapping_add(1);
        Some([0, 1].map(|at| {
            let (bytes, open) = (both[at], &mut self.open_lines[at]);
            self.pull.received[at] += bytes.len() as u32;
            open.extend_from_slice(bytes);
            let tail = bytes.iter().rev().position(|byte| *byte == b'\n');
            let whole = tail.map_or(0, |tail| open.len() - tail);
            (CHANNELS[at], open.drain(..whole).collect())
        }))
    }

    /// Returns all that is left. `reply` is empty unless the worker or its broker cannot stream.
    pub(super) fn finish(&mut self, reply: &[u8]) -> Lines {
        let rest = reply.get(self.pull.received[0] as usize..).unwrap_or_default();
        self.pull.received[0] += rest.len() as u32;
        self.open_lines[0].extend_from_slice(rest);
        [0, 1].map(|at| (CHANNELS[at], std::mem::take(&mut self.open_lines[at])))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_part_splits_only_a_line_that_is_longer_than_its_room() {
        for (room, expected) in [(2, "on"), (6, "one\n"), (7, "one\ntwo")] {
            let mut sender = Sender::default();
            sender.write(Channel::Body, b"one\ntwo");
            let (_, body) = sender
                .on_pull(Pull {
                    room,
                    ..Pull::default()
                })
                .unwrap();
            assert_eq!(body, expected);
        }
    }
}
