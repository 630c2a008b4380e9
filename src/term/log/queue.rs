//! The lines that wait for the reader of stderr. Pure.

use std::collections::VecDeque;
use std::io::{BufRead, Read};

/// The maximum number of queued bytes: enough for a burst of 50,000 lines of 600 bytes. Further lines are dropped and
/// counted in a note.
const WAITING_BYTES_MAX: usize = 32 * 1024 * 1024;

/// How much memory the queue keeps allocated after a burst.
const KEPT_BYTES: usize = 16 * 1024;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Author {
    Zhit,
    /// A server's text is passed on unchanged, and may end in mid-line.
    Server,
}

pub(super) struct Queue {
    text: VecDeque<u8>,
    /// Number of lines that were dropped since the last note.
    dropped: u64,
    /// Whether the most recent text ended without a newline.
    pub(super) is_within_line: bool,
    pub(super) marks_own_lines: bool,
}

impl Queue {
    pub(super) const fn new() -> Self {
        Self {
            text: VecDeque::new(),
            dropped: 0,
            is_within_line: false,
            marks_own_lines: false,
        }
    }

    pub(super) fn bytes(&self) -> usize {
        self.text.len()
    }

    /// Adds a line, or drops it.
    pub(super) fn push(&mut self, author: Author, line: &[u8]) {
        if self.dropped > 0 || self.bytes() + line.len() > WAITING_BYTES_MAX {
            self.dropped += 1;
        } else {
            self.append(author, line);
        }
    }

    /// Removes as many whole lines as fit into `bytes_max`, or else one longer line. The result is empty if nothing is
    /// queued.
    pub(super) fn take(&mut self, bytes_max: usize) -> Vec<u8> {
        // If lines were accepted again immediately, a flood would produce a note every few lines.
        if self.dropped > 0 && self.bytes() <= WAITING_BYTES_MAX / 2 {
            let dropped = std::mem::take(&mut self.dropped);
            let note = format!("({dropped} lines are missing: the reader of this log was too slow)\n");
            self.append(Author::Zhit, note.as_bytes());
        }
        // These reads cannot fail. They search and copy in blocks, so the writer stays faster than the servers.
        let mut lines = Vec::new();
        let _ = self.text.read_until(b'\n', &mut lines);
        let room = bytes_max.saturating_sub(lines.len());
        let further = if self.bytes() <= room {
            self.bytes()
        } else {
            let last = self.text.range(..room).rposition(|byte| *byte == b'\n');
            last.map_or(0, |last| last + 1)
        };
        let _ = Read::take(&mut self.text, further as u64).read_to_end(&mut lines);
        if self.text.is_empty() {
            self.text.shrink_to(KEPT_BYTES);
        }
        lines
    }

    fn append(&mut self, author: Author, line: &[u8]) {
        if author == Author::Zhit && self.is_within_line {
            self.text.push_back(b'\n');
        }
        if author == Author::Zhit && self.marks_own_lines {
            self.text.extend(b"zhit: ");
        }
        self.text.extend(line);
        self.is_within_line = !line.ends_with(b"\n");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_stay_in_one_piece() {
        let mut queue = Queue::new();
        queue.push(Author::Server, b"a\nb\nc\nlonger\nd");
        let pieces = [(); 5].map(|()| String::from_utf8(queue.take(5)).unwrap());
        assert_eq!(pieces, ["a\nb\n", "c\n", "longer\n", "d", ""]);
    }

    #[test]
    fn an_own_line_begins_a_line() {
        let mut queue = Queue::new();
        queue.marks_own_lines = true;
        queue.push(Author::Server, b"\r50%");
        queue.push(Author::Zhit, b"crashed\n");
        assert_eq!(queue.take(100), b"\r50%\nzhit: crashed\n");
    }

    #[test]
    fn a_note_counts_dropped_lines_without_a_further_line() {
        let mut queue = Queue::new();
        queue.push(Author::Server, b"first\n");
        queue.push(Author::Server, &vec![b'x'; WAITING_BYTES_MAX]);
        queue.push(Author::Server, b"third\n");
        let expected = b"first\n(2 lines are missing: the reader of this log was too slow)\n";
        assert_eq!(queue.take(100), expected);
        queue.push(Author::Server, b"fourth\n");
        assert_eq!(queue.take(100), b"fourth\n");
    }
}
