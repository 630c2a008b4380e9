//! Turns the parts of a result into chunks of output, so that a large result is never in memory as a whole.

use std::mem::take;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;

use super::arrays::Array;
use super::document::Value;
use super::json::write_escaped;
use super::printing::Stream;
use super::{floats, integers};

/// A chunk is passed on at the end of a line once it has this size. Each line is then written at once, so that several
/// clients can append to one file.
const CHUNK_BYTES: usize = 8 * 1024;

/// A longer line is passed on in parts.
const LINE_BYTES_MAX: usize = 4 * 1024 * 1024;

/// Bytes up to this size are copied into a chunk, so that many short items or pieces need few writes.
const JOINED_BYTES_MAX: usize = 8 * 1024;

/// How much of a long text or buffer is converted at once. Base64 needs a multiple of 3.
const STEP_BYTES: usize = 3 * 4096;

/// An integer with more hexadecimal digits stays hexadecimal, because the conversion takes quadratic time.
const CONVERTED_DIGITS_MAX: usize = 32_768;

/// A valid part of the output. All but `Bytes` go to stdout.
pub(super) enum Token<'a> {
    Literal(&'a str),
    /// Null, a bool, a number or a string of the reply.
    Scalar(Value<'a>),
    /// The content of a string.
    Text(&'a [u8]),
    Base64(&'a [u8]),
    /// Hexadecimal digits, with an optional minus sign.
    Integer(&'a [u8]),
    Array(&'a Array),
    Bytes(Stream, Bytes),
}

pub(super) struct Chunks<'a> {
    stream: Stream,
    chunk: Vec<u8>,
    print: &'a mut dyn FnMut(Stream, Bytes),
}

impl<'a> Chunks<'a> {
    pub(super) fn new(print: &'a mut dyn FnMut(Stream, Bytes)) -> Self {
        Self {
            stream: Stream::Stdout,
            chunk: Vec::new(),
            print,
        }
    }

    pub(super) fn add(&mut self, token: Token<'_>) {
        match token {
            Token::Literal(text) => self.write(text.as_bytes()),
            Token::Scalar(value) => match value.text() {
                Some(text) => self.text(&text),
                None => self.write(
                    floats::shortest(value.written)
                        .as_ref()
                        .map_or(value.written, String::as_bytes),
                ),
            },
            Token::Text(text) => self.text(text),
            Token::Base64(bytes) => {
                self.write(b"\"");
                for part in bytes.chunks(STEP_BYTES) {
                    self.write(STANDARD.encode(part).as_bytes());
                }
                self.write(b"\"");
            }
            Token::Integer(hex) => self.integer(hex),
            Token::Array(array) => array.write(self),
            Token::Bytes(stream, bytes) if bytes.len() <= JOINED_BYTES_MAX => {
                self.room_in(stream).extend_from_slice(&bytes);
            }
            Token::Bytes(stream, bytes) => {
                self.flush();
                (self.print)(stream, bytes);
            }
        }
    }

    /// The chunk for stdout, to which the caller may add a few bytes.
    pub(super) fn room(&mut self) -> &mut Vec<u8> {
        self.room_in(Stream::Stdout)
    }

    fn room_in(&mut self, stream: Stream) -> &mut Vec<u8> {
        let is_full = self.chunk.len() >= CHUNK_BYTES && (stream != Stream::Stdout || self.chunk.ends_with(b"\n"));
        if self.stream != stream || is_full || self.chunk.len() >= LINE_BYTES_MAX {
            self.flush();
            self.stream = stream;
        }
        &mut self.chunk
    }

    pub(super) fn flush(&mut self) {
        if !self.chunk.is_empty() {
            (self.print)(self.stream, take(&mut self.chunk).into());
        }
    }

    fn write(&mut self, bytes: &[u8]) {
        for part in bytes.chunks(STEP_BYTES) {
            self.room().extend_from_slice(part);
        }
    }

    fn text(&mut self, mut text: &[u8]) {
        self.write(b"\"");
        while !text.is_empty() {
            // Stop between two characters, because a lone surrogate is escaped as a whole.
            let is_continuation = |byte: &&u8| *byte & 0xc0 == 0x80;
            let end = STEP_BYTES.min(text.len());
            let (part, rest) = text.split_at(end + text[end..].iter().take_while(is_continuation).count());
            write_escaped(part, self.room());
            text = rest;
        }
        self.write(b"\"");
    }

    fn integer(&mut self, hex: &[u8]) {
        let (sign, digits) = hex.strip_prefix(b"-").map_or(("", hex), |digits| ("-", digits));
        if digits.len() <= CONVERTED_DIGITS_MAX
            && let Some(decimal) = integers::convert::<16, 10>(hex)
        {
            return self.write(decimal.as_bytes());
        }
        for part in [b"\"", sign.as_bytes(), b"0x", digits, b"\""] {
            self.write(part);
        }
    }
}
