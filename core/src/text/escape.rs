//! Escapes control characters in texts from handlers and other hosts, so that they cannot change the terminal. Files
//! and pipes get the bytes unchanged.
//!
//! This covers control characters other than newline and tab (`\x1b`, `\r`), characters that reorder text (`\u{202e}`),
//! and bytes that are not UTF-8 (`\xff`).

use std::borrow::Cow;
use std::fmt::Write;

/// Escapes a stream that arrives in pieces. A piece may end inside a character.
#[derive(Clone, Debug, Default)]
pub struct Escaper {
    is_terminal: bool,
    /// The first bytes of a character whose end has not arrived.
    rest: Vec<u8>,
}

impl Escaper {
    /// Creates an escaper. Unless `is_terminal` is set, it returns all bytes unchanged.
    pub const fn new(is_terminal: bool) -> Self {
        let rest = Vec::new();
        Self { is_terminal, rest }
    }

    /// Escapes the next bytes.
    pub fn feed<'a>(&mut self, bytes: &'a [u8]) -> Cow<'a, [u8]> {
        if !self.is_terminal {
            return Cow::Borrowed(bytes);
        }
        if self.rest.is_empty() && bytes.iter().all(|b| matches!(b, b'\n' | b'\t' | b' '..=b'~')) {
            return Cow::Borrowed(bytes);
        }
        let mut all = std::mem::take(&mut self.rest);
        all.extend_from_slice(bytes);
        let whole = all.len() - unfinished(&all);
        let (now, later) = all.split_at(whole);
        self.rest = later.to_vec();
        Cow::Owned(escape(now, keeps_lines).into_bytes())
    }

    /// Escapes an incomplete character at the end of the stream.
    pub fn finish(&mut self) -> Vec<u8> {
        escape(&std::mem::take(&mut self.rest), keeps_lines).into_bytes()
    }
}

/// Escapes a text that must stay on one line, such as a cell of a table. Newlines and tabs are escaped, too.
pub fn one_line(text: &str) -> Cow<'_, str> {
    if text.chars().any(is_unsafe) {
        Cow::Owned(escape(text.as_bytes(), |_| false))
    } else {
        Cow::Borrowed(text)
    }
}

fn keeps_lines(c: char) -> bool {
    matches!(c, '\n' | '\t')
}

fn is_unsafe(c: char) -> bool {
    let reorders = matches!(c, '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
    c.is_control() || reorders || matches!(c, '\u{2028}' | '\u{2029}')
}

fn escape(bytes: &[u8], keep: impl Fn(char) -> bool) -> String {
    let mut out = String::with_capacity(bytes.len() + 16);
    for chunk in bytes.utf8_chunks() {
        for c in chunk.valid().chars() {
            match c {
                c if keep(c) || !is_unsafe(c) => out.push(c),
                '\n' => out.push_str("\\n"),
                '\t' => out.push_str("\\t"),
                '\r' => out.push_str("\\r"),
                c if u32::from(c) < 0x80 => push_hex(&mut out, u32::from(c) as u8),
                c => out.extend(c.escape_unicode()),
            }
        }
        chunk.invalid().iter().for_each(|byte| push_hex(&mut out, *byte));
    }
    out
}

fn push_hex(out: &mut String, byte: u8) {
    // Writing to a String cannot fail.
    let _ = write!(out, "\\x{byte:02x}");
}

/// Length of an incomplete UTF-8 character at the end of `bytes`.
fn unfinished(bytes: &[u8]) -> usize {
    let last = bytes.utf8_chunks().last().map_or(&[][..], |chunk| chunk.invalid());
    let is_cut = std::str::from_utf8(last).is_err_and(|bad| bad.error_len().is_none());
    if is_cut { last.len() } else { 0 }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    fn on_terminal(pieces: &[&[u8]]) -> String {
        let mut escaper = Escaper::new(true);
        let mut out: Vec<u8> = pieces
            .iter()
            .flat_map(|piece| escaper.feed(piece).into_owned())
            .collect();
        out.extend(escaper.finish());
        String::from_utf8(out).expect("escaped text is UTF-8")
    }

    #[test]
    fn files_and_pipes_get_all_bytes_unchanged() {
        let mut escaper = Escaper::new(false);
        let all: Vec<u8> = (0..=255).collect();
        assert_eq!(escaper.feed(&all).as_ref(), &all[..]);
        assert_eq!(escaper.finish(), b"");
    }

    #[test]
    fn control_characters_are_escaped() {
        assert_eq!(
            on_terminal(&[b"\x1b]0;title\x07 a\tb\nc\r\x7f"]),
            "\\x1b]0;title\\x07 a\tb\nc\\r\\x7f"
        );
        assert_eq!(
            on_terminal(&["\u{9b}31m \u{202e}abc".as_bytes()]),
            "\\u{9b}31m \\u{202e}abc"
        );
        assert_eq!(on_terminal(&[b"\x9b31m\xff"]), "\\x9b31m\\xff");
    }

    #[test]
    fn printable_text_does_not_change() {
        let text = "Grüße, 世界 🙂\n";
        assert_eq!(on_terminal(&[text.as_bytes()]), text);
        assert_matches!(Escaper::new(true).feed(b"plain\n"), Cow::Borrowed(_));
    }

    #[test]
    fn a_character_can_arrive_in_pieces() {
        let text = "ä世🙂\u{9b}z".as_bytes();
        for cut in 0..=text.len() {
            let (a, b) = text.split_at(cut);
            assert_eq!(on_terminal(&[a, b]), "ä世🙂\\u{9b}z", "cut at {cut}");
        }
        let single: Vec<&[u8]> = text.chunks(1).collect();
        assert_eq!(on_terminal(&single), "ä世🙂\\u{9b}z");
    }

    #[test]
    fn an_incomplete_character_is_escaped() {
        assert_eq!(on_terminal(&[b"a\xf0\x9f", b"\x99"]), "a\\xf0\\x9f\\x99");
        assert_eq!(on_terminal(&[b"a\xf0\x9f", b"x"]), "a\\xf0\\x9fx");
    }

    #[test]
    fn newlines_are_escaped_in_texts_of_one_line() {
        assert_eq!(one_line("a\nb\tc\x1b"), "a\\nb\\tc\\x1b");
        assert_matches!(one_line("w1"), Cow::Borrowed("w1"));
    }
}
