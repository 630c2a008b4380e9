//! Reads and writes JSON without changing it. `serde_json` would round large integers, sort keys and reject lone surrogates.

use std::io::Write as _;
use std::str::FromStr;

use bytes::Bytes;

use crate::client::wire::LINE_DEPTH;

/// A JSON value. Its texts are UTF-8 in which a lone surrogate takes three bytes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Json {
    Null,
    Bool(bool),
    /// The number as it was written.
    Number(Bytes),
    Text(Bytes),
    Array(Vec<Self>),
    Object(Vec<(Bytes, Self)>),
}

impl Json {
    pub(super) fn parse(source: &Bytes) -> Result<Self, String> {
        check_text(source)?;
        let mut parser = Parser { source, at: 0 };
        let value = parser.value(0)?;
        parser.skip_space();
        if parser.at < source.len() {
            return Err(parser.invalid());
        }
        Ok(value)
    }

    pub(super) fn text(text: impl AsRef<[u8]>) -> Self {
        Self::Text(Bytes::copy_from_slice(text.as_ref()))
    }

    pub(super) fn number(number: u64) -> Self {
        Self::Number(number.to_string().into())
    }

    pub(super) fn object(fields: impl IntoIterator<Item = (&'static str, Self)>) -> Self {
        Self::Object(fields.into_iter().map(|(key, value)| (key.into(), value)).collect())
    }

    /// The value of an object's key. As in Python, the last duplicate wins.
    pub(super) fn get(&self, key: &str) -> Option<&Self> {
        let Self::Object(fields) = self else { return None };
        fields.iter().rfind(|(name, _)| name == key).map(|(_, value)| value)
    }

    pub(super) fn is_set(&self, key: &str) -> bool {
        self.get(key) == Some(&Self::Bool(true))
    }

    pub(super) fn as_text(&self) -> Option<&[u8]> {
        let Self::Text(text) = self else { return None };
        Some(text)
    }

    pub(super) fn as_array(&self) -> Option<&[Self]> {
        let Self::Array(items) = self else { return None };
        Some(items)
    }

    pub(super) fn as_number<T: FromStr>(&self) -> Option<T> {
        let Self::Number(digits) = self else { return None };
        str::from_utf8(digits).ok()?.parse().ok()
    }

    /// The value on one line, with a line feed.
    pub(super) fn line(&self) -> Bytes {
        let mut out = Vec::new();
        self.write(&mut out);
        out.push(b'\n');
        out.into()
    }

    pub(super) fn write(&self, out: &mut Vec<u8>) {
        match self {
            Self::Null => out.extend(b"null"),
            Self::Bool(true) => out.extend(b"true"),
            Self::Bool(false) => out.extend(b"false"),
            Self::Number(digits) => out.extend_from_slice(digits),
            Self::Text(text) => write_text(text, out),
            Self::Array(items) => {
                out.push(b'[');
                for item in items {
                    separate(out);
                    item.write(out);
                }
                out.push(b']');
            }
            Self::Object(fields) => {
                out.push(b'{');
                for (key, value) in fields {
                    write_key(key, out);
                    value.write(out);
                }
                out.push(b'}');
            }
        }
    }
}

/// Writes a comma, unless an array or object has just begun.
pub(super) fn separate(out: &mut Vec<u8>) {
    if !matches!(out.last(), Some(b'[' | b'{')) {
        out.push(b',');
    }
}

pub(super) fn write_key(key: &[u8], out: &mut Vec<u8>) {
    separate(out);
    write_text(key, out);
    out.push(b':');
}

/// Writes a string. Lone surrogates are escaped, so the result is valid UTF-8.
pub(super) fn write_text(mut text: &[u8], out: &mut Vec<u8>) {
    out.push(b'"');
    while let [byte, rest @ ..] = text {
        if let Some((unit, rest)) = split_surrogate(text) {
            let _ = write!(out, "\\u{unit:04x}");
            text = rest;
            continue;
        }
        match byte {
            b'"' | b'\\' => out.extend([b'\\', *byte]),
            b'\n' => out.extend(b"\\n"),
            b'\r' => out.extend(b"\\r"),
            b'\t' => out.extend(b"\\t"),
            ..b' ' => out.extend(format!("\\u{byte:04x}").bytes()),
            _ => out.push(*byte),
        }
        text = rest;
    }
    out.push(b'"');
}

/// Accepts UTF-8 with lone surrogates.
pub(super) fn check_text(mut text: &[u8]) -> Result<(), String> {
    while let Err(error) = str::from_utf8(text) {
        (_, text) = split_surrogate(&text[error.valid_up_to()..]).ok_or("its text is not UTF-8")?;
    }
    Ok(())
}

fn split_surrogate(text: &[u8]) -> Option<(u16, &[u8])> {
    let [0xed, high @ 0xa0..=0xbf, low @ 0x80..=0xbf, rest @ ..] = text else {
        return None;
    };
    Some((0xd000 | u16::from(high & 0x3f) << 6 | u16::from(low & 0x3f), rest))
}

fn encode_surrogate(unit: u16) -> [u8; 3] {
    [0xed, 0x80 | (unit >> 6 & 0x3f) as u8, 0x80 | (unit & 0x3f) as u8]
}

struct Parser<'a> {
    source: &'a Bytes,
    at: usize,
}

impl Parser<'_> {
    fn invalid(&self) -> String {
        format!("invalid JSON at byte {}", self.at + 1)
    }

    fn eat(&mut self, word: &str) -> bool {
        let is_next = self.source[self.at..].starts_with(word.as_bytes());
        self.at += if is_next { word.len() } else { 0 };
        is_next
    }

    /// Returns whether it skipped anything.
    fn skip(&mut self, fits: impl Fn(&u8) -> bool) -> bool {
        let count = self.source[self.at..].iter().take_while(|byte| fits(byte)).count();
        self.at += count;
        count > 0
    }

    fn skip_space(&mut self) {
        self.skip(|byte| matches!(byte, b' ' | b'\t' | b'\r' | b'\n'));
    }

    fn require(&mut self, word: &str) -> Result<(), String> {
        self.skip_space();
        if self.eat(word) { Ok(()) } else { Err(self.invalid()) }
    }

    fn value(&mut self, depth: usize) -> Result<Json, String> {
        self.skip_space();
        match self.source.get(self.at) {
            Some(b'[' | b'{') if depth == LINE_DEPTH => {
                Err(format!("it has more than {LINE_DEPTH} levels of brackets (LINE_DEPTH)"))
            }
            Some(b'[') => self.list("]", |parser| parser.value(depth + 1)).map(Json::Array),
            Some(b'{') => self.list("}", |parser| parser.field(depth + 1)).map(Json::Object),
            Some(b'"') => self.text().map(Json::Text),
            Some(b'n') => self.require("null").map(|()| Json::Null),
            Some(b't') => self.require("true").map(|()| Json::Bool(true)),
            Some(b'f') => self.require("false").map(|()| Json::Bool(false)),
            _ => self.number(),
        }
    }

    /// Reads from an opening bracket to `end`.
    fn list<T>(&mut self, end: &str, item: impl Fn(&mut Self) -> Result<T, String>) -> Result<Vec<T>, String> {
        self.at += 1;
        let mut items = Vec::new();
        loop {
            self.skip_space();
            if self.eat(end) {
                items.shrink_to_fit();
                return Ok(items);
            }
            if !items.is_empty() {
                self.require(",")?;
            }
            items.push(item(self)?);
        }
    }

    fn field(&mut self, depth: usize) -> Result<(Bytes, Json), String> {
        let key = self.text()?;
        self.require(":")?;
        Ok((key, self.value(depth)?))
    }

    fn number(&mut self) -> Result<Json, String> {
        let start = self.at;
        self.eat("-");
        let mut is_valid = self.eat("0") || self.skip(u8::is_ascii_digit);
        if is_valid && self.eat(".") {
            is_valid = self.skip(u8::is_ascii_digit);
        }
        if is_valid && (self.eat("e") || self.eat("E")) {
            let _ = self.eat("+") || self.eat("-");
            is_valid = self.skip(u8::is_ascii_digit);
        }
        if !is_valid {
            return Err(self.invalid());
        }
        Ok(Json::Number(self.source.slice(start..self.at)))
    }

    fn text(&mut self) -> Result<Bytes, String> {
        self.require("\"")?;
        let mut text = Vec::new();
        loop {
            let start = self.at;
            self.skip(|byte| !matches!(byte, b'"' | b'\\' | ..b' '));
            let plain = self.source.slice(start..self.at);
            let has_ended = self.eat("\"");
            if has_ended && text.is_empty() {
                return Ok(plain);
            }
            text.extend_from_slice(&plain);
            if has_ended {
                return Ok(text.into());
            }
            let mut units = std::iter::from_fn(|| self.escape()).peekable();
            if units.peek().is_none() {
                return Err(self.invalid());
            }
            for decoded in char::decode_utf16(units) {
                match decoded {
                    Ok(c) => text.extend(c.encode_utf8(&mut [0; 4]).bytes()),
                    Err(error) => text.extend(encode_surrogate(error.unpaired_surrogate())),
                }
            }
        }
    }

    /// Reads an escape sequence, if a valid one follows, and returns its UTF-16 unit.
    fn escape(&mut self) -> Option<u16> {
        let (unit, length) = match self.source[self.at..].strip_prefix(b"\\")? {
            [byte @ (b'"' | b'\\' | b'/'), ..] => (u32::from(*byte), 2),
            [b'b', ..] => (0x08, 2),
            [b't', ..] => (0x09, 2),
            [b'n', ..] => (0x0a, 2),
            [b'f', ..] => (0x0c, 2),
            [b'r', ..] => (0x0d, 2),
            [b'u', rest @ ..] => {
                let mut digits = rest.get(..4)?.iter().map(|digit| char::from(*digit).to_digit(16));
                (digits.try_fold(0, |unit, digit| Some(unit * 16 + digit?))?, 6)
            }
            _ => return None,
        };
        self.at += length;
        Some(unit as u16)
    }
}
