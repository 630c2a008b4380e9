//! The issuer's end of a stream.

use super::SHARE_BYTES_MAX;
use crate::protocol::limits::STREAM_LINE_BYTES_MAX;
use crate::protocol::message::{Channel, Part, Pull};
use crate::protocol::mutation::{Bug, is_planted};

/// The channel order used by every pair in this module.
const CHANNELS: [Channel; 2] = [Channel::Body, Channel::Stderr];

/// Whole lines of stdout and of stderr. Either may be empty, and only the last line of a channel can lack its newline.
pub(in crate::broadcast) type Lines = [(Channel, Vec<u8>); 2];

#[derive(Clone, Debug, Default)]
pub(in crate::broadcast) struct Receiver {
    parts: u32,
    received: [u64; 2],
    open_lines: [Vec<u8>; 2],
}

impl Receiver {
    /// The next pull, with `room` set to 0.
    pub(in crate::broadcast) fn pull(&self) -> Pull {
        Pull {
            number: self.parts,
            received: self.received.map(|bytes| bytes as u32),
            room: 0,
        }
    }

    pub(in crate::broadcast) const fn stdout_bytes(&self) -> u64 {
        self.received[0]
    }

    /// Returns the lines that this part completes, or `None` if the part is a duplicate or invalid.
    pub(in crate::broadcast) fn on_part(&mut self, part: Part, body: &[u8]) -> Option<Lines> {
        let both: [&[u8]; 2] = body.split_at_checked(part.stdout_bytes as usize)?.into();
        let is_too_large = both.iter().any(|bytes| bytes.len() > SHARE_BYTES_MAX);
        if is_too_large || (part.number != self.parts && !is_planted(Bug::AcceptsRepeatedPart)) {
            return None;
        }
        self.parts = self.parts.wrapping_add(1);
        Some([0, 1].map(|at| {
            self.received[at] += both[at].len() as u64;
            (CHANNELS[at], complete_lines(&mut self.open_lines[at], both[at]))
        }))
    }

    /// Returns the remaining output. `reply` is empty unless the worker or its broker cannot stream.
    pub(in crate::broadcast) fn finish(&mut self, reply: &[u8]) -> Lines {
        let rest = reply.get(self.received[0] as usize..).unwrap_or_default();
        self.received[0] += rest.len() as u64;
        self.open_lines[0].extend_from_slice(rest);
        [0, 1].map(|at| (CHANNELS[at], std::mem::take(&mut self.open_lines[at])))
    }
}

/// Appends `bytes` to the unfinished line `open`, then removes and returns the complete lines. An overlong line is
/// split.
fn complete_lines(open: &mut Vec<u8>, bytes: &[u8]) -> Vec<u8> {
    let is_newline = |byte: &u8| *byte == b'\n';
    let start = open.len();
    let first_length = start + bytes.iter().position(is_newline).unwrap_or(bytes.len());
    let mut whole = bytes.iter().rposition(is_newline).map_or(0, |at| start + at + 1);
    open.extend_from_slice(bytes);
    if first_length > STREAM_LINE_BYTES_MAX {
        // Do not split a UTF-8 character. It has up to three continuation bytes, each starting with the bits 10.
        let mut places = (0..=3).map(|back| STREAM_LINE_BYTES_MAX - back);
        let split = places
            .find(|at| open[*at] >> 6 != 0b10)
            .unwrap_or(STREAM_LINE_BYTES_MAX);
        open.insert(split, b'\n');
        whole = whole.max(split) + 1;
    }
    if whole == 0 {
        return Vec::new();
    }
    let rest = open.split_off(whole);
    std::mem::replace(open, rest)
}
