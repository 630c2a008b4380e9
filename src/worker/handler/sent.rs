//! A complete request to a co-process: its bytes for the pipe, the decoder of its reply, and its result.

use std::time::Duration;

use bytes::Bytes;
use zhit_core::protocol::{Moment, Status};
use zhit_core::slot::Reply;
use zhit_core::text::Choice as _;

use super::framing::{self, Decoded, Decoder};
use super::process::HandlerProcess;
use super::scanner::Scanner;
use crate::layout::{AnyFraming, Ends, Marks};
use crate::os::random_key;

/// How often to check whether a co-process is waiting for input instead of replying.
pub(super) const HINT_AFTER: Duration = Duration::from_secs(2);

enum Reader {
    Framed(Decoder),
    Marked(Scanner),
}

/// A request whose reply is due.
pub(super) struct SentRequest {
    seq: u64,
    /// The framed request, held here until the program is ready for it.
    unwritten: Option<Bytes>,
    frame_bytes: u64,
    reader: Reader,
    /// Whether a part of the reply has arrived.
    has_begun: bool,
    /// When to check whether the process is waiting for input.
    pub(super) hint_at: Option<Moment>,
}

impl SentRequest {
    /// Frames a request, or returns why it cannot be framed.
    pub(super) fn new(now: Moment, ends: &Ends, seq: u64, body: Vec<u8>) -> Result<Self, String> {
        Ok(Self {
            seq,
            hint_at: Some(now + HINT_AFTER),
            ..Self::framed(ends, body)?
        })
    }

    /// A request that comes from zhit rather than from a client.
    pub(super) fn hidden(ends: &Ends, text: &str) -> Result<Self, String> {
        Self::framed(ends, text.into())
    }

    /// The end command without a request.
    pub(super) fn mark_alone(marks: &Marks) -> Result<Self, String> {
        Self::marked(marks, Vec::new())
    }

    fn framed(ends: &Ends, mut body: Vec<u8>) -> Result<Self, String> {
        match ends {
            Ends::Framed(framing) => {
                let frame = framing::encode(*framing, body)?;
                Ok(Self::of(Reader::Framed(Decoder::new(*framing)), frame))
            }
            Ends::Marked(marks) => {
                if !body.ends_with(b"\n") {
                    body.push(b'\n');
                }
                Self::marked(marks, body)
            }
        }
    }

    fn marked(marks: &Marks, mut input: Vec<u8>) -> Result<Self, String> {
        let scanner = Scanner::ask(marks, random_key()?.number(), &mut input);
        Ok(Self::of(Reader::Marked(scanner), input.into()))
    }

    fn of(reader: Reader, frame: Bytes) -> Self {
        Self {
            seq: 0,
            frame_bytes: frame.len() as u64,
            unwritten: Some(frame),
            reader,
            has_begun: false,
            hint_at: None,
        }
    }

    /// Writes the request if the process is done with the previous one. Returns whether this call wrote it.
    pub(super) fn write(&mut self, process: &mut HandlerProcess) -> bool {
        if process.has_unread() || !process.stdin.wants_more() || process.is_stopping() {
            return false;
        }
        let Some(frame) = self.unwritten.take() else {
            return false;
        };
        process.stdin.send(frame);
        true
    }

    pub(super) const fn is_written(&self) -> bool {
        self.unwritten.is_none()
    }

    /// Whether the process has read any of the request. Until it has, its output cannot be the reply.
    pub(super) fn was_read_by(&self, process: &HandlerProcess) -> bool {
        let has_read = || process.stdin.unread().is_none_or(|unread| unread < self.frame_bytes);
        self.has_begun || (self.unwritten.is_none() && has_read())
    }

    /// The next part of the reply, or `None` if more output is needed. An error describes invalid output.
    pub(super) fn decode(&mut self, output: &mut Bytes) -> Result<Option<Decoded>, String> {
        let part = match &mut self.reader {
            Reader::Marked(scanner) => scanner.next(output),
            Reader::Framed(decoder) => decoder
                .next(output)
                .map_err(|what| format!("{what}; replies must be {}", AnyFraming::Pipes(decoder.framing).help()))?,
        };
        self.has_begun |= part.is_some();
        Ok(part)
    }

    /// Output that was read, but may turn out to be the end of the reply.
    pub(super) fn held(&self) -> &[u8] {
        match &self.reader {
            Reader::Marked(scanner) => &scanner.held,
            Reader::Framed(_) => &[],
        }
    }

    /// Explains that a fixed end marker needs its own line, if the process has just printed it after other text.
    pub(super) fn hint_at_mid_line_end(&self, process: &HandlerProcess) -> Option<String> {
        let Reader::Marked(scanner) = &self.reader else {
            return None;
        };
        scanner.has_end_in_mid_line().then(|| {
            format!(
                "{} printed --reply-end in the middle of a line, but without a {{mark}} it must be a whole line; make the program print \
                 a newline before it",
                process.name
            )
        })
    }

    /// Explains why the process may be waiting for more input instead of replying; `None` if it is not waiting.
    pub(super) fn hint(&self, process: &HandlerProcess) -> Option<String> {
        if let Some(hint) = self.hint_at_mid_line_end(process) {
            return Some(hint);
        }
        if !process.waits_for_input() {
            return None;
        }
        let name = &process.name;
        let seq = self.seq;
        let what = match &self.reader {
            Reader::Framed(_) if self.has_begun => return None,
            Reader::Framed(_) => format!(
                "read request {seq} but waits for more input instead of replying: each request needs a reply, unless the worker uses \
                 --request-end"
            ),
            Reader::Marked(scanner) if !scanner.has_end_command => format!(
                "read request {seq} but waits for more input instead of printing --reply-end: the request may be incomplete"
            ),
            Reader::Marked(_) => format!(
                "read request {seq} but waits for more input instead of finishing its reply: an open quote or a command that reads stdin, \
                 such as cat, may have swallowed the end command (--request-end)"
            ),
        };
        Some(format!(
            "{name} {what}; if {name} buffers its output, start it with stdbuf -oL"
        ))
    }
}

/// The result of a request whose reply ended with this `{status}`.
pub(super) fn reply_for(name: &str, status: i64) -> Reply {
    match u8::try_from(status).unwrap_or(u8::MAX) {
        0 => (Status::Ok, String::new()),
        code => (Status::Exit(code), format!("{name}: exit {status}")),
    }
}
