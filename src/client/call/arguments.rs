//! Turns words such as `page:=3` into requests.

use std::ffi::{OsStr, OsString};
use std::io;
use std::os::unix::ffi::OsStrExt as _;
use std::path::Path;

use bytes::Bytes;
use zhit_core::text::quoted;

use super::integers;
use super::json::Json;
use crate::client::wire::{DEPTH, MESSAGE_BYTES};

/// Larger integers travel as markers.
const PLAIN_INTEGER_MAX: u64 = (1 << 53) - 1;

const FORMS: &str = "write name=TEXT, name:=JSON, name@FILE for bytes, or name@- to stream stdin; \
                     omit the name for a positional argument, as in =hello or :=6";

/// Reads a file of at most this many MiB.
type ReadFile<'a> = &'a dyn Fn(&Path, usize) -> io::Result<Vec<u8>>;

/// A message for the server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Request {
    /// The line, and then the buffers.
    pub(super) parts: Vec<Bytes>,
    /// Whether stdin follows the parts.
    pub(super) has_stream: bool,
}

/// The arguments of a method or constructor.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Arguments {
    positional: Vec<Json>,
    named: Vec<(Bytes, Json)>,
    buffers: Vec<Bytes>,
    /// Whether an argument is `@-`.
    pub has_stream: bool,
    /// Whether an argument is `@-` or `@/dev/stdin`.
    pub reads_stdin: bool,
}

impl Arguments {
    /// Parses the words of a command line.
    pub fn parse(words: &[OsString], read: ReadFile<'_>) -> Result<Self, String> {
        let mut arguments = Self::default();
        for word in words {
            let added = arguments.add(word.as_bytes(), read);
            added.map_err(|why| format!("cannot use the argument {}: {why}", quoted(&word.to_string_lossy())))?;
        }
        Ok(arguments)
    }

    fn add(&mut self, word: &[u8], read: ReadFile<'_>) -> Result<(), String> {
        let at = word.iter().position(|byte| matches!(byte, b'=' | b'@'));
        let at = at.ok_or_else(|| format!("it has no =, := or @; {FORMS}"))?;
        let name = str::from_utf8(&word[..at]).map_err(|_| "its name is not UTF-8")?;
        let content = &word[at + 1..];
        let (name, value) = if word[at] == b'@' {
            (name, self.file(content, read)?)
        } else if let Some(name) = name.strip_suffix(':') {
            let value = Json::parse(&Bytes::copy_from_slice(content));
            let value = value.map_err(|why| format!("{why}; put JSON in single quotes, or use = for text"))?;
            (name, as_data(value, 0)?)
        } else {
            let text = str::from_utf8(content).map_err(|_| "it is not UTF-8; pass bytes as name@FILE")?;
            (name, Json::text(text))
        };
        if name.is_empty() {
            self.positional.push(value);
        } else if self.named.iter().any(|(earlier, _)| earlier == name) {
            return Err("an earlier argument has the same name; pass a list as name:=[1,2]".to_owned());
        } else {
            self.named.push((name.to_owned().into(), value));
        }
        Ok(())
    }

    fn file(&mut self, path: &[u8], read: ReadFile<'_>) -> Result<Json, String> {
        if matches!(path, b"-" | b"/dev/stdin") && std::mem::replace(&mut self.reads_stdin, true) {
            return Err("only one argument can read stdin; pass the others as name@FILE".to_owned());
        }
        if path == b"-" {
            self.has_stream = true;
            return Ok(marker("stream", Json::number(0)));
        }
        let room = MESSAGE_BYTES - self.buffers.iter().map(Bytes::len).sum::<usize>();
        let bytes = read(Path::new(OsStr::from_bytes(path)), room >> 20).map_err(|error| match error.kind() {
            io::ErrorKind::FileTooLarge => {
                format!(
                    "a call's files are limited to {} GiB (MESSAGE_BYTES); stream this one with name@-",
                    MESSAGE_BYTES >> 30
                )
            }
            _ => format!("{error}; name a readable file after @, or use = for text"),
        })?;
        let index = self.buffers.len() as u64;
        self.buffers.push(bytes.into());
        Ok(marker("bytes", Json::number(index)))
    }

    /// A request with these keys and arguments.
    pub(super) fn into_request(self, mut keys: Vec<(&'static str, Json)>) -> Request {
        if !self.positional.is_empty() {
            keys.push(("args", Json::Array(self.positional)));
        }
        if !self.named.is_empty() {
            keys.push(("kwargs", dict(self.named)));
        }
        if !self.buffers.is_empty() {
            let sizes = self.buffers.iter().map(|buffer| Json::number(buffer.len() as u64));
            keys.push(("buffers", Json::Array(sizes.collect())));
        }
        Request {
            parts: [Json::object(keys).line()].into_iter().chain(self.buffers).collect(),
            has_stream: self.has_stream,
        }
    }
}

/// Encodes the user's JSON so that the server neither finds a marker in it nor rounds an integer.
fn as_data(value: Json, depth: usize) -> Result<Json, String> {
    let is_small = value
        .as_number::<i64>()
        .is_some_and(|number| number.unsigned_abs() <= PLAIN_INTEGER_MAX);
    Ok(match value {
        Json::Array(_) | Json::Object(_) if depth == DEPTH => {
            return Err(format!("it is nested more than {DEPTH} levels deep (DEPTH)"));
        }
        Json::Array(items) => {
            let items = items.into_iter().map(|item| as_data(item, depth + 1));
            Json::Array(items.collect::<Result<_, _>>()?)
        }
        Json::Object(fields) => {
            let fields = fields
                .into_iter()
                .map(|(key, item)| Ok((key, as_data(item, depth + 1)?)));
            dict(fields.collect::<Result<_, String>>()?)
        }
        Json::Number(digits) if !is_small => match integers::convert::<10, 16>(&digits) {
            Some(hex) => marker("int", Json::text(hex)),
            None => Json::Number(digits),
        },
        other => other,
    })
}

fn dict(fields: Vec<(Bytes, Json)>) -> Json {
    if fields.iter().all(|(key, _)| key != "$") {
        return Json::Object(fields);
    }
    let pairs = fields
        .into_iter()
        .map(|(key, value)| Json::Array(vec![Json::Text(key), value]));
    marker("dict", Json::Array(pairs.collect()))
}

fn marker(kind: &str, content: Json) -> Json {
    Json::object([("$", Json::text(kind)), ("v", content)])
}
