//! Finds the end of an interactive program's reply (`--reply-end`), however its output is chunked. Pure.

use bytes::{Buf as _, Bytes};
use memchr::memchr_iter;
use zhit_core::protocol::limits::CHUNK_BYTES_MAX;

use super::framing::Decoded;
use crate::layout::Marks;

/// The smallest mark. A mark has 15 digits: digits need no quotes in any language, and this many survive a conversion
/// to a double.
const MARK_MIN: u64 = 10_u64.pow(14);

/// Longest `{status}`: a sign and the digits of a 32-bit number.
const STATUS_BYTES_MAX: usize = 11;

/// Why some output does not begin with the end of a reply.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Miss {
    Differs,
    /// It may match once more output has arrived.
    TooShort,
}

/// Scans the output for one request.
pub(super) struct Scanner {
    /// The end marker up to its `{status}`, and the part after that, which is `None` if the marker has no status.
    head: String,
    tail: Option<String>,
    is_whole_line: bool,
    pub(super) has_end_command: bool,
    /// If one of these texts precedes a match, the program is merely echoing the end command.
    echoes: Vec<Vec<u8>>,
    /// The last bytes that were passed on; enough to recognise an echo, or an end marker in the middle of a line.
    passed: Vec<u8>,
    /// Output that may be the start of the end marker.
    pub(super) held: Bytes,
}

impl Scanner {
    /// Appends the end command to `input`, with a mark made from `random`, and returns the scanner for the program's
    /// answer.
    pub(super) fn ask(marks: &Marks, random: u64, input: &mut Vec<u8>) -> Self {
        let mark = (MARK_MIN + random % (9 * MARK_MIN)).to_string();
        let mut parts = marks
            .reply_end
            .split(Marks::STATUS)
            .map(|part| part.replace(Marks::MARK, &mark));
        let mut scanner = Self {
            head: parts.next().unwrap_or_default(),
            tail: parts.next(),
            is_whole_line: !marks.has_mark(),
            has_end_command: marks.request_end.is_some(),
            echoes: Vec::new(),
            passed: Vec::new(),
            held: Bytes::new(),
        };
        if let Some(command) = &marks.request_end {
            let command = command.replace(Marks::MARK, &mark) + "\n";
            input.extend_from_slice(command.as_bytes());
            let lines = command
                .split_inclusive('\n')
                .map(|line| line.as_bytes().trim_ascii_start());
            let echoes = lines.filter_map(|line| Some(line[..scanner.find(line)?].to_vec()));
            scanner.echoes = echoes.filter(|echo| !echo.is_empty()).collect();
        }
        scanner
    }

    /// Reads from `input`, at most to the end of the reply. `None` if it needs more input.
    pub(super) fn next(&mut self, input: &mut Bytes) -> Option<Decoded> {
        if input.is_empty() {
            return None;
        }
        if !self.held.is_empty() {
            *input = [&std::mem::take(&mut self.held)[..], &input[..]].concat().into();
        }
        let length = self.find(input).unwrap_or(input.len()).min(CHUNK_BYTES_MAX);
        if length > 0 {
            let kept = self.echoes.iter().map(Vec::len).fold(self.end_bytes_max(), usize::max);
            self.passed
                .extend_from_slice(&input[length.saturating_sub(kept)..length]);
            self.passed.drain(..self.passed.len().saturating_sub(kept));
            return Some(Decoded::Body(input.split_to(length)));
        }
        let Ok((rest, status)) = self.parse_end(input) else {
            self.held = std::mem::take(input);
            return None;
        };
        input.advance(input.len() - rest.len());
        Some(Decoded::End(status))
    }

    /// The greatest length of the end marker and its line ending.
    fn end_bytes_max(&self) -> usize {
        let rest = self.tail.as_ref().map_or(0, |tail| STATUS_BYTES_MAX + tail.len());
        self.head.len() + rest + "\r\n".len()
    }

    /// Whether the output so far ends with a fixed marker that did not count, because other text precedes it on its
    /// line.
    pub(super) fn has_end_in_mid_line(&self) -> bool {
        let is_end = |at: usize| matches!(self.parse_end(&self.passed[at..]), Ok(([], _)));
        self.is_whole_line && !self.head.is_empty() && (0..self.passed.len()).any(is_end)
    }

    /// The first position at which the end marker begins, or may begin.
    fn find(&self, output: &[u8]) -> Option<usize> {
        let fits = |at: &usize| self.parse_end(&output[*at..]) != Err(Miss::Differs);
        if self.is_whole_line {
            let first = matches!(self.passed.last(), None | Some(b'\n')).then_some(0);
            let others = memchr_iter(b'\n', output).map(|at| at + 1);
            return first
                .into_iter()
                .chain(others)
                .filter(|at| *at < output.len())
                .find(fits);
        }
        let follows = |at: usize, text: &[u8]| {
            let before = self.passed.iter().chain(&output[..at]);
            before.rev().take(text.len()).eq(text.iter().rev())
        };
        memchr_iter(*self.head.as_bytes().first()?, output)
            .find(|at| fits(at) && !self.echoes.iter().any(|echo| follows(*at, echo)))
    }

    /// Parses the end marker at the start of `output`. Returns the output after it, and the status.
    fn parse_end<'a>(&self, output: &'a [u8]) -> Result<(&'a [u8], i64), Miss> {
        let newline = |rest: &'a [u8]| skip(rest.trim_prefix(b"\r"), "\n");
        let rest = skip(output, &self.head)?;
        let Some(tail) = &self.tail else {
            return Ok((newline(rest)?, 0));
        };
        // The tail may begin with a digit, so try each length.
        for length in 1 + usize::from(rest.starts_with(b"-"))..=STATUS_BYTES_MAX {
            let (digits, rest) = rest.split_at_checked(length).ok_or(Miss::TooShort)?;
            let status = str::from_utf8(digits).ok().and_then(|digits| digits.parse().ok());
            let status = status.ok_or(Miss::Differs)?;
            match skip(rest, tail).and_then(newline) {
                Err(Miss::Differs) => {}
                rest => return Ok((rest?, status)),
            }
        }
        Err(Miss::Differs)
    }
}

/// Strips the required prefix `text` from the output.
fn skip<'a>(output: &'a [u8], text: &str) -> Result<&'a [u8], Miss> {
    match output.strip_prefix(text.as_bytes()) {
        Some(rest) => Ok(rest),
        None if text.as_bytes().starts_with(output) => Err(Miss::TooShort),
        None => Err(Miss::Differs),
    }
}
