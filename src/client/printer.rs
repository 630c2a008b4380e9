//! Formats the replies of `zhit client`: as exact bytes, as lines, or as JSON objects.

use std::borrow::Cow;
use std::collections::HashMap;
use std::mem::take;

use bytes::{BufMut as _, Bytes, BytesMut};
use zhit_core::Exit;
use zhit_core::protocol::message::Channel;
use zhit_core::protocol::stream::Piece;
use zhit_core::protocol::{Moment, Status};
use zhit_core::session::Session;
use zhit_core::text::{Escaper, NEWLINE_HINT, one_line};

use super::json_reply::{self, Head};
use super::output::Sink;
use crate::term::{Format, Output, json};

/// Pieces up to this size are collected, so that many short replies need few writes.
const GATHER_BYTES_MAX: usize = 8 * 1024;

/// Explains a deadline if the command has no `--timeout`.
const DEFAULT_DEADLINE: &str = "this command set no --timeout, so the deadline comes from zhit serve --timeout, or from \
                                client.timeout or limits.timeout in the layout; pass --timeout to override all but the last";

/// Explains a deadline that came sooner than `--timeout`.
const LIMITED_DEADLINE: &str = "--timeout cannot exceed the pool's limits.timeout in the layout";

/// How the end of a reply is marked.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
enum Style {
    /// Not marked: stdout receives exactly the bytes of the replies.
    #[default]
    Exact,
    /// Each reply ends with a newline, which is added if missing.
    Lines,
    /// Each reply is a JSON object on its own line.
    Json,
}

/// Turns parts of replies into output.
#[derive(Debug, Default)]
pub(super) struct Printer {
    style: Style,
    stderr: Escaper,
    /// A successful request gets the hint about newlines only on a terminal.
    stderr_is_terminal: bool,
    /// The hint appears once per command.
    has_hinted: bool,
    gathered: BytesMut,
    /// The earliest time at which `--timeout` can end a request, or `None` without that flag.
    pub(super) own_deadline_from: Option<Moment>,
    /// The last byte of the current reply.
    last: Option<u8>,
    bytes: u64,
    note: Vec<u8>,
    body: BytesMut,
    /// When each unanswered request was written.
    request_sent_at: HashMap<u64, Moment>,
    /// The exit code for the worst reply so far.
    pub(super) exit: Exit,
    pub(super) first_failure: Option<Status>,
}

impl Printer {
    pub(super) fn new(format: Format, exact: bool, stderr_is_terminal: bool) -> Self {
        let style = match format {
            Format::Json => Style::Json,
            Format::Text if exact => Style::Exact,
            Format::Text => Style::Lines,
        };
        Self {
            style,
            stderr: Escaper::new(stderr_is_terminal),
            stderr_is_terminal,
            ..Self::default()
        }
    }

    /// Records when a request was written. Only JSON needs the time.
    pub(super) fn on_request(&mut self, now: Moment, seq: u64) {
        if self.style == Style::Json {
            self.request_sent_at.entry(seq).or_insert(now);
        }
    }

    /// Adds a part of a reply.
    pub(super) fn on_piece(&mut self, now: Moment, piece: Piece, session: &Session, sink: &mut Sink) {
        match piece.channel {
            Channel::Body => self.on_body(piece.bytes, sink),
            Channel::Stderr => self.on_stderr(&piece.bytes, sink),
            Channel::Note => self.note.extend_from_slice(&piece.bytes),
        }
        if let Some(status) = piece.end {
            let mut note = String::from_utf8_lossy(&take(&mut self.note)).into_owned();
            self.end_reply(now, piece.seq, status, &note, session, sink);
            if status == Status::Deadline && !note.is_empty() {
                match self.own_deadline_from {
                    None => note.extend(["; ", DEFAULT_DEADLINE]),
                    Some(earliest) if now < earliest => note.extend(["; ", LIMITED_DEADLINE]),
                    Some(_) => {}
                }
            }
            let may_have_missed_request = piece.channel == Channel::Note;
            self.explain(piece.seq, status, note, may_have_missed_request, sink);
            if self.gathered.len() > GATHER_BYTES_MAX {
                self.flush(sink);
            }
        }
    }

    /// Prints untrusted text on stderr, after all earlier output.
    pub(super) fn on_stderr(&mut self, bytes: &Bytes, sink: &mut Sink) {
        self.flush(sink);
        let text = match self.stderr.feed(bytes) {
            Cow::Borrowed(_) => bytes.clone(),
            Cow::Owned(text) => text.into(),
        };
        sink.write(Output::Stderr, text);
    }

    fn on_body(&mut self, bytes: Bytes, sink: &mut Sink) {
        self.bytes += bytes.len() as u64;
        self.last = bytes.last().copied().or(self.last);
        if self.style == Style::Json {
            if self.bytes <= json_reply::BODY_BYTES_MAX {
                self.body.extend_from_slice(&bytes);
            } else {
                self.body = BytesMut::new();
            }
        } else if bytes.len() > GATHER_BYTES_MAX {
            self.flush(sink);
            sink.write(Output::Stdout, bytes);
        } else {
            self.gathered.extend_from_slice(&bytes);
        }
    }

    fn end_reply(&mut self, now: Moment, seq: u64, status: Status, note: &str, session: &Session, sink: &mut Sink) {
        match self.style {
            Style::Exact => {}
            Style::Lines if self.last == Some(b'\n') => {}
            // A failed request without output needs no line.
            Style::Lines if self.bytes == 0 && !status.is_ok() => {}
            Style::Lines => self.gathered.extend_from_slice(b"\n"),
            Style::Json => self.json(now, seq, status, note, session, sink),
        }
        if status == Status::Deadline {
            self.exit = Exit::Deadline;
        } else if !status.is_ok() && self.exit == Exit::Success {
            self.exit = Exit::HandlerFailed;
        }
        if !status.is_ok() {
            self.first_failure.get_or_insert(status);
        }
        self.last = None;
        self.bytes = 0;
        self.body.clear();
    }

    /// Says why a request failed, and mentions a missing newline if that may be why the program printed nothing.
    fn explain(&mut self, seq: u64, status: Status, note: String, may_have_missed_request: bool, sink: &mut Sink) {
        let hints = may_have_missed_request && !self.has_hinted && (self.stderr_is_terminal || !status.is_ok());
        self.has_hinted |= hints;
        if !status.is_ok() {
            let mut why = if note.is_empty() { status.to_string() } else { note };
            if hints {
                why.extend(["; ", NEWLINE_HINT]);
            }
            self.say(seq, &why, sink);
        } else if hints {
            self.say(seq, NEWLINE_HINT, sink);
        }
    }

    /// Prints a line about a request on stderr, after all earlier output.
    fn say(&mut self, seq: u64, what: &str, sink: &mut Sink) {
        self.flush(sink);
        let mut text = self.stderr.finish();
        text.extend_from_slice(format!("zhit: client: request {seq}: {}\n", one_line(what)).as_bytes());
        sink.write(Output::Stderr, text.into());
    }

    /// Prints the reply's object. A reply that does not fit into it fails the command.
    fn json(&mut self, now: Moment, seq: u64, status: Status, note: &str, session: &Session, sink: &mut Sink) {
        let refusal = (self.bytes > json_reply::BODY_BYTES_MAX).then(|| json_reply::too_large(self.bytes));
        let (status, note) = match &refusal {
            Some(why) if status.is_ok() => (json_reply::TOO_LARGE.to_owned(), &**why),
            _ => (status.to_string(), note),
        };
        let sent_at = self.request_sent_at.remove(&seq).unwrap_or(now);
        let head = Head {
            seq,
            status,
            bytes: self.bytes,
            elapsed_ms: json::millis(now.since(sent_at)),
            slot: session.slot_name(),
        };
        self.gathered.extend_from_slice(head.start().as_bytes());
        if self.body.len() > GATHER_BYTES_MAX {
            self.flush(sink);
            sink.write_json_body(take(&mut self.body).freeze());
        } else if refusal.is_none() {
            json_reply::write_body(&self.body, &mut (&mut self.gathered).writer()).expect("memory accepts every write");
        }
        self.gathered.extend_from_slice(json_reply::end(note).as_bytes());
        if let Some(why) = &refusal {
            self.say(seq, why, sink);
            if self.exit == Exit::Success {
                self.exit = Exit::HandlerFailed;
            }
        }
    }

    /// Writes the collected output.
    pub(super) fn flush(&mut self, sink: &mut Sink) {
        sink.write(Output::Stdout, self.gathered.split().freeze());
    }
}
