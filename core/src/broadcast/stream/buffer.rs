//! The output of one channel that the issuer has not confirmed yet.

use bytes::{Buf as _, BytesMut};

#[derive(Debug, Default)]
pub(super) struct Buffer {
    unread: BytesMut,
    /// How many bytes the issuer has confirmed, modulo 2³² as in a pull.
    confirmed: u32,
    /// How many bytes the command has written, stored or not.
    pub(super) written: u64,
    /// How many of the written bytes were dropped.
    pub(super) dropped: u64,
    /// Whether the end of the last write was dropped.
    pub(super) is_in_gap: bool,
    /// Set if the start of the current line was dropped. The rest would look like a complete line, so it is dropped
    /// too.
    is_in_dropped_line: bool,
    /// Whether the stored output ends in the middle of a line, even if that output has already been confirmed.
    has_open_line: bool,
}

impl Buffer {
    pub(super) fn unread(&self) -> &[u8] {
        &self.unread
    }

    /// The offset after the last stored byte, modulo 2³².
    pub(super) fn end_offset(&self) -> u32 {
        self.confirmed.wrapping_add(self.unread.len() as u32)
    }

    /// Stores at most `room` bytes and drops the rest. Returns whether this starts a gap.
    pub(super) fn write(&mut self, bytes: &[u8], room: usize) -> bool {
        let was_in_gap = self.is_in_gap;
        let mut rest = bytes;
        if self.is_in_dropped_line
            && let Some(newline) = rest.iter().position(|byte| *byte == b'\n')
        {
            rest = &rest[newline + 1..];
        }
        let stored = &rest[..rest.len().min(room)];
        if was_in_gap && !stored.is_empty() {
            self.end_line();
        }
        self.store(stored);
        self.written += bytes.len() as u64;
        self.dropped += (bytes.len() - stored.len()) as u64;
        let overflows = stored.len() < rest.len();
        let continues_gap = was_in_gap && stored.is_empty();
        self.is_in_gap = overflows || continues_gap;
        self.is_in_dropped_line = overflows && !bytes.ends_with(b"\n");
        overflows && !continues_gap
    }

    /// Appends a line from zhit itself, even if the buffer is full.
    pub(super) fn add_note(&mut self, note: &str) {
        self.end_line();
        self.store(format!("zhit: {note}\n").as_bytes());
    }

    fn end_line(&mut self) {
        if self.has_open_line {
            self.store(b"\n");
        }
    }

    fn store(&mut self, bytes: &[u8]) {
        if let Some(last) = bytes.last() {
            self.has_open_line = *last != b'\n';
            self.unread.extend_from_slice(bytes);
        }
    }

    /// Frees the bytes before this offset. An offset outside the stored bytes is ignored.
    pub(super) fn confirm(&mut self, received: u32) {
        let length = received.wrapping_sub(self.confirmed) as usize;
        if length <= self.unread.len() {
            self.unread.advance(length);
            self.confirmed = received;
        }
    }
}
