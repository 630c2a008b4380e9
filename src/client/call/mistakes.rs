//! Names the mistake in an argument that is not JSON, and says what to write instead.

use zhit_core::text::{TextPosition, end_of, quoted};

use super::syntax::{Expected, Invalid};

const QUOTE_IT: &str = "put the JSON in single quotes, so that the shell passes it unchanged";

/// Where the JSON was written.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Origin {
    Shell,
    File,
}

/// Returns `PLACE: CAUSE; FIX`.
pub(super) fn explain(source: &[u8], invalid: Invalid, origin: Origin) -> String {
    let Invalid::Syntax { at, expected } = invalid else {
        return invalid.to_string();
    };
    let mistake = Mistake {
        source,
        at,
        expected,
        origin,
    };
    let advice = mistake.of_word().unwrap_or_else(|| mistake.of_punctuation());
    match origin {
        Origin::Shell => format!("{invalid}: {advice}"),
        Origin::File => {
            let TextPosition { line, column } = end_of(&String::from_utf8_lossy(&source[..at]));
            format!("invalid JSON at line {line}, column {column}: {advice}")
        }
    }
}

struct Mistake<'a> {
    source: &'a [u8],
    at: usize,
    expected: Expected,
    origin: Origin,
}

impl Mistake<'_> {
    /// Explains a word without quotes, or a number.
    fn of_word(&self) -> Option<String> {
        if self.expected == Expected::Character {
            return None;
        }
        let is_in_word = |byte: &&u8| byte.is_ascii_alphanumeric() || !byte.is_ascii() || b"+-._".contains(byte);
        let after = self.source[self.at..].iter().take_while(is_in_word).count();
        let start = self.at - self.source[..self.at].iter().rev().take_while(is_in_word).count();
        let word = String::from_utf8_lossy(&self.source[start..self.at + after]);
        // Without a bad character inside it, the word is valid or lacks a separator.
        let is_bad = match self.expected {
            Expected::Value | Expected::Key => after > 0,
            Expected::Digit => true,
            _ => after > 0 && start < self.at,
        };
        if !is_bad {
            return None;
        }
        let lower = word.to_ascii_lowercase();
        let or_text = if start == 0 && self.origin == Origin::Shell {
            ", or use = for text"
        } else {
            ""
        };
        let is_numeric = word
            .trim_start_matches(['+', '-', '.'])
            .starts_with(|c: char| c.is_ascii_digit());
        Some(match lower.trim_start_matches(['+', '-']) {
            _ if self.expected == Expected::Key => {
                format!("the key {} lacks double quotes; {}", quoted(&word), self.add_quotes())
            }
            name @ ("true" | "false" | "null") => format!("JSON has no {word}; write {name}"),
            "none" | "nil" | "undefined" => format!("JSON has no {word}; write null"),
            "nan" | "inf" | "infinity" => format!("JSON has no {word}; pass a finite number, null or text"),
            _ if is_numeric => format!(
                "{} is not a JSON number; write one like 7, -0.5 or 1e3{or_text}",
                quoted(&word)
            ),
            _ => format!(
                "the text {} lacks double quotes; {}{or_text}",
                quoted(&word),
                self.add_quotes()
            ),
        })
    }

    /// A shell removes every double quote, so if one has arrived, the JSON was already quoted.
    fn add_quotes(&self) -> String {
        if self.origin == Origin::Shell && !self.source.contains(&b'"') {
            format!("write them, and {QUOTE_IT}")
        } else {
            "add them".to_owned()
        }
    }

    fn of_punctuation(&self) -> String {
        let before = self.source[..self.at].trim_ascii_end().last();
        let text = match (self.expected, self.source.get(self.at)) {
            (_, None) if before.is_none() => "it is empty; write a value, such as null or \"\"",
            // The shell splits unquoted JSON at each space, which usually follows one of these.
            (_, None) if self.origin == Origin::Shell && matches!(before, Some(b',' | b':' | b'[' | b'{')) => {
                return format!("it ends too early; {QUOTE_IT}");
            }
            (Expected::Character, None) => "a string is not closed; add a double quote",
            (_, None) => "it ends too early; close each bracket",
            (Expected::Character, Some(b'\\')) => r"this backslash starts no escape sequence; write \\ for a backslash",
            (Expected::Character, _) => r"a string contains a control character; escape it, as in \n or \t",
            (Expected::Value | Expected::Key, Some(b']' | b'}')) if before == Some(&b',') => {
                "JSON allows no trailing comma; remove it"
            }
            (_, Some(b'/' | b'#')) if self.at > 0 || self.origin == Origin::File => {
                "JSON has no comments; remove them, or put text in double quotes"
            }
            (Expected::Value | Expected::Key, Some(b'\'')) => "JSON has no single quotes; put strings in double quotes",
            (Expected::Key, _) => "a key is missing; write one in double quotes",
            (Expected::Colon, _) => "a colon is missing; add one after the key",
            (Expected::Comma, _) => "a comma or the matching bracket is missing; add it",
            (Expected::End, _) => "more follows the value; put several values in [ ]",
            _ if self.at == 0 && self.origin == Origin::Shell => "no value starts with this character; use = for text",
            _ => "a value is missing; write one, such as null",
        };
        text.to_owned()
    }
}
