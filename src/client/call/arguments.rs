//! Turns words such as `page:=3` into requests.

use std::collections::BTreeSet;
use std::ffi::{OsStr, OsString};
use std::io;
use std::os::unix::ffi::OsStrExt as _;
use std::path::Path;

use bytes::{Buf as _, Bytes};
use zhit_core::text::{one_line, quoted, without_secrets};

use super::data::{self, Origin, marker};
use super::json::Json;
use crate::client::wire::{LINE_BYTES, MESSAGE_BYTES};
use crate::term::shell::quote;

/// Some editors put this at the start of a file.
const BYTE_ORDER_MARK: &str = "\u{feff}";

/// Linux's `PATH_MAX`. A longer argument names no file.
const PATH_BYTES_MAX: usize = 4096;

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
    names: BTreeSet<String>,
    buffers: Vec<Bytes>,
    buffer_bytes: usize,
    /// The `:=` spelling of each text argument that looks like a number or a boolean.
    pub as_json: Vec<String>,
    /// Whether an argument is `@-`.
    pub has_stream: bool,
    /// Whether an argument reads the file `-` or `/dev/stdin`.
    pub reads_stdin: bool,
}

impl Arguments {
    /// Parses the words of a command line.
    pub fn parse(words: &[OsString], read: ReadFile<'_>) -> Result<Self, String> {
        let mut arguments = Self::default();
        for word in words {
            let added = arguments.add(word.as_bytes(), read);
            added.map_err(|why| format!("cannot use the argument {}: {why}", shown(&word.to_string_lossy())))?;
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
            match content.strip_prefix(b"@") {
                Some(path) => (name, self.json_file(path, read)?),
                None => (name, data::encode(&Bytes::copy_from_slice(content), Origin::Shell)?),
            }
        } else {
            let text = str::from_utf8(content).map_err(|_| "it is not UTF-8; pass bytes as name@FILE")?;
            if matches!(text, "true" | "false") || text.parse::<serde_json::Number>().is_ok() {
                self.as_json.push(format!("{name}:={text}"));
            }
            (name, Json::text(text))
        };
        if name.is_empty() {
            self.positional.push(value);
        } else if !self.names.insert(name.to_owned()) {
            return Err("an earlier argument has the same name; pass a list as name:=[1,2]".to_owned());
        } else {
            self.named.push((name.to_owned().into(), value));
        }
        Ok(())
    }

    /// Refuses a word such as `name=@FILE`, with which curl sends a file, if that file exists.
    pub fn check_text(word: &OsStr, is_file: impl Fn(&Path) -> bool) -> Result<(), String> {
        let parts = word.to_str().and_then(|word| word.split_once("=@"));
        let is_text = |name: &str| !name.contains(['=', '@']) && !name.ends_with(':');
        let Some((name, path)) = parts.filter(|(name, path)| is_text(name) && is_file(Path::new(path))) else {
            return Ok(());
        };
        let literal = quote(serde_json::Value::from(format!("@{path}")).to_string());
        let path = quote(path);
        let advice = format!(
            "{name}@{path} for its bytes, {name}=\"$(cat {path})\" for its text, {name}:=@{path} for its JSON, or \
             {name}:={literal} to pass this very text"
        );
        let word = quoted(&word.to_string_lossy());
        Err(format!(
            "cannot use the argument {word}: there is a file of that name; write {}",
            one_line(&advice)
        ))
    }

    fn note_stdin(&mut self, path: &[u8]) -> Result<(), String> {
        if matches!(path, b"-" | b"/dev/stdin" | b"/dev/fd/0" | b"/proc/self/fd/0")
            && std::mem::replace(&mut self.reads_stdin, true)
        {
            return Err("only one argument can read stdin; pass the others as name@FILE".to_owned());
        }
        Ok(())
    }

    fn json_file(&mut self, path: &[u8], read: ReadFile<'_>) -> Result<Json, String> {
        self.note_stdin(path)?;
        let path = OsStr::from_bytes(if path == b"-" { b"/dev/stdin" } else { path });
        let mut json = Bytes::from(
            read(Path::new(path), LINE_BYTES >> 20).map_err(|error| match error.kind() {
                io::ErrorKind::FileTooLarge => {
                    format!(
                        "a call's JSON is limited to {} MiB (LINE_BYTES); send the file as bytes with name@FILE",
                        LINE_BYTES >> 20
                    )
                }
                _ => format!("{error}; name a readable file after :=@"),
            })?,
        );
        if json.starts_with(BYTE_ORDER_MARK.as_bytes()) {
            json.advance(BYTE_ORDER_MARK.len());
        }
        data::encode(&json, Origin::File)
    }

    fn file(&mut self, path: &[u8], read: ReadFile<'_>) -> Result<Json, String> {
        self.note_stdin(path)?;
        if path == b"-" {
            self.has_stream = true;
            return Ok(marker("stream", Json::number(0)));
        }
        let room = MESSAGE_BYTES - self.buffer_bytes;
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
        self.buffer_bytes += bytes.len();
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

fn dict(fields: Vec<(Bytes, Json)>) -> Json {
    if fields.iter().all(|(key, _)| key != "$") {
        return Json::Object(fields);
    }
    let pairs = fields
        .into_iter()
        .map(|(key, value)| Json::Array(vec![Json::Text(key), value]));
    marker("dict", Json::Array(pairs.collect()))
}

/// Quotes an argument for an error. One that names a file is not shortened, because the name is at its end.
fn shown(word: &str) -> String {
    let before_path = word.split_once('@').map(|(start, _)| start);
    let names_file = before_path.is_some_and(|start| !start.trim_suffix(":=").contains('='));
    if names_file && word.len() <= PATH_BYTES_MAX {
        format!("{:?}", without_secrets(word))
    } else {
        quoted(word)
    }
}
