//! Checks that a text is JSON, without building a tree. `serde_json` would reject lone surrogates and huge numbers.

use std::collections::BTreeMap;
use std::fmt;

use super::json::check_text;
use crate::client::wire::LINE_DEPTH;

/// The end of an array or object is remembered if finding it again would mean reading this many bytes. So the time to
/// read a value does not grow with its depth, and the index needs a fraction of the text's memory.
const INDEXED_BYTES_MIN: usize = 128;

/// Maps the offset of a large array or object to the offset after it.
pub(super) type Ends = BTreeMap<usize, usize>;

/// Why a text is not JSON.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Invalid {
    Encoding,
    Depth,
    Syntax { at: usize },
}

impl fmt::Display for Invalid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Encoding => f.write_str("its text is not UTF-8"),
            Self::Depth => write!(f, "it has more than {LINE_DEPTH} levels of brackets (LINE_DEPTH)"),
            Self::Syntax { at } => write!(f, "invalid JSON at byte {}", at + 1),
        }
    }
}

pub(super) fn check(source: &[u8]) -> Result<Ends, Invalid> {
    check_text(source).map_err(|_| Invalid::Encoding)?;
    let mut checker = Checker {
        source,
        at: 0,
        ends: Ends::new(),
        indexed_bytes: 0,
    };
    checker.value(0)?;
    checker.skip_space();
    if checker.at < source.len() {
        return Err(checker.invalid());
    }
    Ok(checker.ends)
}

pub(super) const fn is_space(byte: u8) -> bool {
    matches!(byte, b' ' | b'\t' | b'\r' | b'\n')
}

/// Returns the UTF-16 unit and the length of the escape sequence at the start of `text`, if there is a valid one.
pub(super) fn escape(text: &[u8]) -> Option<(u16, usize)> {
    Some(match text.strip_prefix(b"\\")? {
        [byte @ (b'"' | b'\\' | b'/'), ..] => (u16::from(*byte), 2),
        [b'b', ..] => (0x08, 2),
        [b't', ..] => (0x09, 2),
        [b'n', ..] => (0x0a, 2),
        [b'f', ..] => (0x0c, 2),
        [b'r', ..] => (0x0d, 2),
        [b'u', rest @ ..] => {
            let mut digits = rest.get(..4)?.iter().map(|digit| char::from(*digit).to_digit(16));
            (digits.try_fold(0, |unit, digit| Some(unit * 16 + digit? as u16))?, 6)
        }
        _ => return None,
    })
}

struct Checker<'a> {
    source: &'a [u8],
    at: usize,
    ends: Ends,
    /// How many of the bytes so far lie inside an entry of `ends`.
    indexed_bytes: usize,
}

impl Checker<'_> {
    const fn invalid(&self) -> Invalid {
        Invalid::Syntax { at: self.at }
    }

    const fn next_byte(&self) -> Option<u8> {
        if self.at < self.source.len() {
            Some(self.source[self.at])
        } else {
            None
        }
    }

    const fn eat(&mut self, byte: u8) -> bool {
        let is_next = matches!(self.next_byte(), Some(next) if next == byte);
        self.at += is_next as usize;
        is_next
    }

    fn skip(&mut self, fits: impl Fn(u8) -> bool) {
        while let Some(byte) = self.next_byte()
            && fits(byte)
        {
            self.at += 1;
        }
    }

    fn skip_space(&mut self) {
        self.skip(is_space);
    }

    fn require(&mut self, byte: u8) -> Result<(), Invalid> {
        self.skip_space();
        if self.eat(byte) { Ok(()) } else { Err(self.invalid()) }
    }

    fn value(&mut self, depth: usize) -> Result<(), Invalid> {
        self.skip_space();
        match self.next_byte() {
            Some(b'[' | b'{') if depth == LINE_DEPTH => Err(Invalid::Depth),
            Some(b'[') => self.list(b']', |checker| checker.value(depth + 1)),
            Some(b'{') => self.list(b'}', |checker| checker.field(depth + 1)),
            Some(b'"') => self.text(),
            Some(b'-' | b'0'..=b'9') => self.number(),
            _ => {
                let is_next = |word: &&str| self.source[self.at..].starts_with(word.as_bytes());
                let word = ["null", "true", "false"].into_iter().find(is_next);
                self.at += word.ok_or(self.invalid())?.len();
                Ok(())
            }
        }
    }

    /// Reads from an opening bracket to `end`.
    fn list(&mut self, end: u8, item: impl Fn(&mut Self) -> Result<(), Invalid>) -> Result<(), Invalid> {
        let (start, indexed_before) = (self.at, self.indexed_bytes);
        self.at += 1;
        self.skip_space();
        let mut is_first = true;
        while !self.eat(end) {
            if !is_first {
                self.require(b',')?;
            }
            is_first = false;
            item(self)?;
            self.skip_space();
        }
        let unindexed = self.at - start - (self.indexed_bytes - indexed_before);
        if unindexed >= INDEXED_BYTES_MIN {
            self.ends.insert(start, self.at);
            self.indexed_bytes += unindexed;
        }
        Ok(())
    }

    fn field(&mut self, depth: usize) -> Result<(), Invalid> {
        self.text()?;
        self.require(b':')?;
        self.value(depth)
    }

    fn number(&mut self) -> Result<(), Invalid> {
        self.eat(b'-');
        if !self.eat(b'0') {
            self.digits()?;
        }
        if self.eat(b'.') {
            self.digits()?;
        }
        if self.eat(b'e') || self.eat(b'E') {
            let _ = self.eat(b'+') || self.eat(b'-');
            self.digits()?;
        }
        Ok(())
    }

    fn digits(&mut self) -> Result<(), Invalid> {
        let start = self.at;
        self.skip(|byte| byte.is_ascii_digit());
        if self.at > start { Ok(()) } else { Err(self.invalid()) }
    }

    fn text(&mut self) -> Result<(), Invalid> {
        self.require(b'"')?;
        loop {
            self.skip(|byte| !matches!(byte, b'"' | b'\\' | ..b' '));
            if self.eat(b'"') {
                return Ok(());
            }
            let (_, length) = escape(&self.source[self.at..]).ok_or(self.invalid())?;
            self.at += length;
        }
    }
}
