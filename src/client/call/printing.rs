//! Queues the output of a call: its results, exceptions and pieces.

use bytes::Bytes;
use zhit_core::text::{one_line, shortened};

use super::Download;
use super::chunks::{Chunks, Token};
use super::document::Value;
use super::json::{Json, separate, write_text};
use super::reader::{Buffers, Message};
use super::results::{Results, Role};
use super::values::Decoder;
use crate::client::wire::without_module;
use crate::term::Format;

/// Where output goes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stream {
    /// Values.
    Stdout,
    /// Exceptions and warnings.
    Stderr,
    /// The destination of `--into`.
    Download,
}

#[derive(Debug)]
enum Queued {
    Bytes(Stream, Bytes),
    /// A valid message, and the state of the results before it.
    Message(Results, Role, Message),
}

#[derive(Debug)]
pub(super) struct Printing {
    pub(super) results: Results,
    queue: Vec<Queued>,
    /// The spellings to suggest after a `TypeError`, such as `sides:=6`.
    pub(super) as_json: Vec<String>,
}

impl Printing {
    pub(super) fn new(format: Format, download: Option<&Download>) -> Self {
        Self {
            results: Results::new(format, download),
            queue: Vec::new(),
            as_json: Vec::new(),
        }
    }

    /// Converts the queue, and passes the output to `print` as it goes.
    pub(super) fn print(&mut self, print: &mut dyn FnMut(Stream, Bytes)) {
        let mut chunks = Chunks::new(print);
        for queued in self.queue.drain(..) {
            match queued {
                Queued::Bytes(stream, bytes) => chunks.add(Token::Bytes(stream, bytes)),
                Queued::Message(mut results, role, message) => {
                    let written = results.write(role, &message, &mut |token| chunks.add(token));
                    debug_assert_eq!(written, Ok(()), "the message was checked");
                }
            }
        }
        chunks.flush();
    }

    pub(super) fn piece(&mut self, bytes: Bytes) -> Result<(), String> {
        self.results.on_piece(&bytes)?;
        self.queue.push(Queued::Bytes(Stream::Download, bytes));
        Ok(())
    }

    pub(super) fn text(&mut self, text: Bytes) {
        self.queue.push(Queued::Bytes(Stream::Stdout, text));
    }

    /// Checks the whole message before queuing it, so that an invalid one prints nothing.
    pub(super) fn message(&mut self, role: Role, message: Message) -> Result<(), String> {
        let before = self.results;
        self.results.write(role, &message, &mut |_| {})?;
        self.queue.push(Queued::Message(before, role, message));
        Ok(())
    }

    /// Prints an exception, and returns it in the form that `close` passes to `__exit__`.
    pub(super) fn exception(&mut self, error: Value<'_>, buffers: &Buffers) -> Result<Json, String> {
        let no_output = &mut |_: Token<'_>| {};
        let decoder = &mut Decoder::new(buffers, no_output);
        let (mut classes, mut nearest) = (vec![b'['], None);
        for class in error
            .get("classes")
            .and_then(Value::items)
            .ok_or("its error has no classes")?
        {
            let class = decoder.text(Some(class))?;
            separate(&mut classes);
            write_text(&class, &mut classes);
            nearest.get_or_insert(class);
        }
        classes.push(b']');
        // Python omits BaseException from the list.
        let class = nearest.as_deref().map_or(&b"BaseException"[..], without_module);
        let message = decoder.text(error.get("message"))?;
        let traceback = decoder.text(error.get("traceback"))?;
        let colon: &[u8] = if message.is_empty() { b"" } else { b": " };
        let start = [class, colon].concat();
        self.queue.push(Queued::Bytes(
            Stream::Stderr,
            [b"zhit: client: ", &start[..]].concat().into(),
        ));
        self.end_stderr_line(message.clone());
        // A traceback without frames only repeats the summary.
        if !traceback.is_empty() && traceback.trim_ascii_end().strip_prefix(&start[..]) != Some(&message[..]) {
            self.end_stderr_line(traceback.clone());
        }
        if class == b"TypeError" && !self.as_json.is_empty() {
            let words = shortened(&one_line(&self.as_json.join(" ")));
            self.end_stderr_line(format!("zhit: client: = passes text; for a number or boolean, write {words}").into());
        }
        let mut fields = vec![
            ("class", Json::text(class)),
            ("classes", Json::Written(classes.into())),
            ("message", Json::Text(message.clone())),
            ("traceback", Json::Text(traceback)),
        ];
        self.error(Json::object(fields.clone()));
        fields.extend([
            ("args", Json::Array(vec![Json::Text(message)])),
            ("attributes", Json::object([])),
        ]);
        Ok(Json::object(fields))
    }

    fn end_stderr_line(&mut self, text: Bytes) {
        let has_newline = text.ends_with(b"\n");
        self.queue.push(Queued::Bytes(Stream::Stderr, text));
        if !has_newline {
            self.queue.push(Queued::Bytes(Stream::Stderr, "\n".into()));
        }
    }

    /// Reports a failure other than an exception.
    pub(super) fn failure(&mut self, message: &str) {
        self.error(Json::object([("message", Json::text(message))]));
    }

    fn error(&mut self, error: Json) {
        if self.results.format == Some(Format::Json) {
            self.queue
                .push(Queued::Bytes(Stream::Stdout, Json::object([("error", error)]).line()));
        }
    }
}
