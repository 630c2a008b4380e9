//! Reads JSON values straight from their text. A tree would need twenty times the memory of a list of small numbers.

use std::iter::from_fn;
use std::str::FromStr;

use bytes::Bytes;

use super::syntax::{self, Ends, Invalid, escape, is_space};

/// A text that is known to be JSON.
#[derive(Debug)]
pub(super) struct Document {
    source: Bytes,
    ends: Ends,
}

impl Document {
    pub(super) fn parse(source: Bytes) -> Result<Self, Invalid> {
        let ends = syntax::check(&source)?;
        Ok(Self { source, ends })
    }

    pub(super) const fn size(&self) -> usize {
        self.source.len()
    }

    pub(super) fn root(&self) -> Value<'_> {
        self.value_at(self.next_token(0))
    }

    /// Skips white space, commas and colons.
    fn next_token(&self, mut at: usize) -> usize {
        let source = &self.source[..];
        while is_space(source[at]) || matches!(source[at], b',' | b':') {
            at += 1;
        }
        at
    }

    fn value_at(&self, start: usize) -> Value<'_> {
        let source = &self.source[..];
        let (mut at, mut open) = (start, 0_usize);
        loop {
            match source[at] {
                b'"' => at = end_of_text(source, at),
                b'[' | b'{' => {
                    if let Some(end) = self.ends.get(&at) {
                        at = *end;
                    } else {
                        (at, open) = (at + 1, open + 1);
                    }
                }
                b']' | b'}' => (at, open) = (at + 1, open - 1),
                _ if open > 0 => at += 1,
                _ => {
                    while at < source.len() && !is_space(source[at]) && !matches!(source[at], b',' | b']' | b'}') {
                        at += 1;
                    }
                }
            }
            if open == 0 {
                return Value {
                    document: self,
                    start,
                    written: &source[start..at],
                };
            }
        }
    }
}

fn end_of_text(source: &[u8], start: usize) -> usize {
    let mut at = start + 1;
    while source[at] != b'"' {
        at += if source[at] == b'\\' { 2 } else { 1 };
    }
    at + 1
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Null,
    Bool,
    Number,
    Text,
    Array,
    Object,
}

/// A part of a document.
#[derive(Clone, Copy, Debug)]
pub(super) struct Value<'a> {
    document: &'a Document,
    start: usize,
    /// The value exactly as it was written.
    pub(super) written: &'a [u8],
}

impl<'a> Value<'a> {
    pub(super) const fn kind(self) -> Kind {
        match self.written[0] {
            b'n' => Kind::Null,
            b't' | b'f' => Kind::Bool,
            b'"' => Kind::Text,
            b'[' => Kind::Array,
            b'{' => Kind::Object,
            _ => Kind::Number,
        }
    }

    /// The items of an array, or the keys and values of an object in turn.
    fn children(self) -> impl Iterator<Item = Self> + Clone + use<'a> {
        let mut at = self.start + 1;
        let closing_bracket = self.start + self.written.len() - 1;
        from_fn(move || {
            let start = self.document.next_token(at);
            let child = (start < closing_bracket).then(|| self.document.value_at(start))?;
            at = start + child.written.len();
            Some(child)
        })
    }

    pub(super) fn items(self) -> Option<impl Iterator<Item = Self> + Clone + use<'a>> {
        (self.kind() == Kind::Array).then(|| self.children())
    }

    /// The items of an array that has exactly `N`.
    pub(super) fn tuple<const N: usize>(self) -> Option<[Self; N]> {
        self.items()?.take(N + 1).collect::<Vec<_>>().try_into().ok()
    }

    pub(super) fn fields(self) -> Option<impl Iterator<Item = [Self; 2]> + use<'a>> {
        let mut children = (self.kind() == Kind::Object).then(|| self.children())?;
        Some(from_fn(move || Some([children.next()?, children.next()?])))
    }

    /// The value of an object's key. As in Python, the last duplicate wins.
    pub(super) fn get(self, key: &str) -> Option<Self> {
        let matching = self.fields()?.filter(|[name, _]| name.is_text(key));
        matching.last().map(|[_, value]| value)
    }

    pub(super) fn is_set(self, key: &str) -> bool {
        self.get(key).is_some_and(|value| value.written == b"true")
    }

    fn is_text(self, wanted: &str) -> bool {
        match self.written {
            [b'"', plain @ .., b'"'] if !plain.contains(&b'\\') => plain == wanted.as_bytes(),
            _ => self.text().is_some_and(|text| text == wanted),
        }
    }

    /// The content of a string, as UTF-8 in which a lone surrogate takes three bytes.
    pub(super) fn text(self) -> Option<Bytes> {
        let [b'"', content @ .., b'"'] = self.written else {
            return None;
        };
        Some(if content.contains(&b'\\') {
            unescape(content).into()
        } else {
            self.document.source.slice_ref(content)
        })
    }

    pub(super) fn number<T: FromStr>(self) -> Option<T> {
        let digits = (self.kind() == Kind::Number).then_some(self.written)?;
        str::from_utf8(digits).ok()?.parse().ok()
    }
}

fn unescape(mut content: &[u8]) -> Vec<u8> {
    let mut text = Vec::with_capacity(content.len());
    while !content.is_empty() {
        let (plain, rest) = content.split_at(memchr::memchr(b'\\', content).unwrap_or(content.len()));
        text.extend_from_slice(plain);
        content = rest;
        let units = from_fn(|| {
            let (unit, length) = escape(content)?;
            content = &content[length..];
            Some(unit)
        });
        for decoded in char::decode_utf16(units) {
            match decoded {
                Ok(c) => text.extend(c.encode_utf8(&mut [0; 4]).bytes()),
                Err(error) => text.extend(encode_surrogate(error.unpaired_surrogate())),
            }
        }
    }
    text
}

const fn encode_surrogate(unit: u16) -> [u8; 3] {
    [0xed, 0x80 | (unit >> 6 & 0x3f) as u8, 0x80 | (unit & 0x3f) as u8]
}
