//! Decides how the results and exceptions of a call are printed, and where.

use std::mem::take;

use bytes::{Bytes, BytesMut};
use zhit_core::text::one_line;

use super::Download;
use super::json::{Json, write_key};
use super::values::{Decoder, is_bytes, is_text};
use crate::client::wire::without_module;
use crate::term::Format;

/// Consecutive output is joined up to this size, so that many short items or pieces need few writes.
const JOINED_BYTES_MAX: usize = 8 * 1024;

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

/// What has arrived for `--into`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Arrival {
    Unwanted,
    Nothing,
    EmptyPieces,
    Bytes,
    OtherValues,
}

/// Collects the output of a call.
#[derive(Debug)]
pub(super) struct Printing {
    /// `None` if stdout belongs to the download.
    format: Option<Format>,
    pub(super) arrival: Arrival,
    pub(super) output: Vec<(Stream, Bytes)>,
}

impl Printing {
    pub(super) fn new(format: Format, download: Option<&Download>) -> Self {
        Self {
            format: (download != Some(&Download::Stdout)).then_some(format),
            arrival: download.map_or(Arrival::Unwanted, |_| Arrival::Nothing),
            output: Vec::new(),
        }
    }

    fn push(&mut self, stream: Stream, bytes: Bytes) {
        match self.output.last_mut() {
            Some((last, earlier)) if *last == stream && earlier.len() + bytes.len() <= JOINED_BYTES_MAX => {
                let mut joined = BytesMut::from(take(earlier));
                joined.extend_from_slice(&bytes);
                *earlier = joined.freeze();
            }
            _ => self.output.push((stream, bytes)),
        }
    }

    fn push_line(&mut self, stream: Stream, text: Bytes) {
        let has_newline = text.ends_with(b"\n");
        self.push(stream, text);
        if !has_newline {
            self.push(stream, "\n".into());
        }
    }

    pub(super) fn piece(&mut self, bytes: Bytes) -> Result<(), String> {
        if self.arrival == Arrival::Unwanted {
            return Err("it has pieces, which only --into accepts".to_owned());
        }
        let has_bytes = self.arrival == Arrival::Bytes || !bytes.is_empty();
        self.arrival = if has_bytes {
            Arrival::Bytes
        } else {
            Arrival::EmptyPieces
        };
        self.push(Stream::Download, bytes);
        Ok(())
    }

    /// Prints what a method returned.
    pub(super) fn result(&mut self, value: &Json, decoder: &mut Decoder) -> Result<(), String> {
        if self.arrival == Arrival::Nothing {
            if is_bytes(value) {
                return self.piece(decoder.buffer(value)?);
            }
            // A method that streams an empty file sends no piece, and may report success or a count of 0. Any other result, such as
            // false or -1, must not empty the file.
            let is_empty_stream = matches!(value, Json::Null | Json::Bool(true)) || value.as_number() == Some(0_u8);
            if !is_empty_stream {
                self.arrival = Arrival::OtherValues;
            }
        }
        self.value(b"value", value, decoder)
    }

    /// Prints an item of a generator. Only Python turns items into pieces by itself.
    pub(super) fn item(&mut self, item: &Json, decoder: &mut Decoder) -> Result<(), String> {
        if self.arrival != Arrival::Unwanted && is_bytes(item) {
            return self.piece(decoder.buffer(item)?);
        }
        if self.arrival == Arrival::Nothing {
            self.arrival = Arrival::OtherValues;
        }
        self.value(b"item", item, decoder)
    }

    /// Prints what a generator returned. As text, it would look like another item.
    pub(super) fn generator_result(&mut self, value: &Json, decoder: &mut Decoder) -> Result<(), String> {
        if self.format == Some(Format::Json) && *value != Json::Null {
            self.value(b"value", value, decoder)?;
        }
        Ok(())
    }

    pub(super) fn signatures(&mut self, list: &Json, decoder: &mut Decoder) -> Result<(), String> {
        let signatures = list.as_array().ok_or("it does not list any methods")?;
        if self.format == Some(Format::Json) {
            return self.value(b"value", list, decoder);
        }
        for signature in signatures {
            let line = one_line(&String::from_utf8_lossy(&decoder.text(signature)?)).into_owned();
            self.push_line(Stream::Stdout, line.into());
        }
        Ok(())
    }

    fn value(&mut self, key: &[u8], value: &Json, decoder: &mut Decoder) -> Result<(), String> {
        match self.format {
            Some(Format::Json) => {
                let mut line = vec![b'{'];
                write_key(key, &mut line);
                decoder.write(value, 0, &mut line)?;
                line.push(b'}');
                self.push_line(Stream::Stdout, line.into());
            }
            Some(Format::Text) if is_bytes(value) => self.push(Stream::Stdout, decoder.buffer(value)?),
            Some(Format::Text) if is_text(value) => self.push_line(Stream::Stdout, decoder.text(value)?),
            Some(Format::Text) if *value != Json::Null => {
                let mut line = Vec::new();
                decoder.write(value, 0, &mut line)?;
                self.push_line(Stream::Stdout, line.into());
            }
            Some(Format::Text) | None => {}
        }
        Ok(())
    }

    /// Prints an exception, and returns it in the form that `close` passes to `__exit__`.
    pub(super) fn exception(&mut self, error: &Json, decoder: &mut Decoder) -> Result<Json, String> {
        let field = |key| error.get(key).unwrap_or(&Json::Null);
        let classes = field("classes").as_array().ok_or("its error has no classes")?;
        let classes = classes.iter().map(|class| decoder.text(class).map(Json::Text));
        let classes = classes.collect::<Result<Vec<_>, _>>()?;
        // Python omits BaseException from the list.
        let class = classes
            .first()
            .and_then(Json::as_text)
            .map_or(&b"BaseException"[..], without_module);
        let message = decoder.text(field("message"))?;
        let traceback = decoder.text(field("traceback"))?;
        let colon: &[u8] = if message.is_empty() { b"" } else { b": " };
        let summary = [class, colon, &message].concat();
        self.push_line(Stream::Stderr, [b"zhit: client: ", &summary[..]].concat().into());
        // A traceback without frames only repeats the summary.
        if !traceback.is_empty() && traceback.trim_ascii_end() != summary {
            self.push_line(Stream::Stderr, traceback.clone());
        }
        let mut fields = vec![
            ("class", Json::text(class)),
            ("classes", Json::Array(classes)),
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

    /// Reports a failure other than an exception.
    pub(super) fn failure(&mut self, message: &str) {
        self.error(Json::object([("message", Json::text(message))]));
    }

    fn error(&mut self, error: Json) {
        if self.format == Some(Format::Json) {
            self.push(Stream::Stdout, Json::object([("error", error)]).line());
        }
    }
}
