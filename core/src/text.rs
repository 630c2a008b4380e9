//! Cleans up text that people type or save. Layouts, keys, options and environment variables pass through here.
//!
//! Editors and spreadsheets add a byte order mark, white space or quotes around a value. These are harmless and are
//! removed. Inside a value, lookalike and invisible characters are errors, and [`misleading`] identifies them.

pub mod choice;
pub mod escape;
pub mod human;

use std::fmt;

pub use self::choice::Choice;
pub use self::escape::{Escaper, one_line};

/// The hint for a program that exited without any output, after a request without a final newline.
pub const NEWLINE_HINT: &str = "the program printed nothing; if it uses read, which needs a final newline that this request lacks, \
                                start it with zhit's --add-newline";

/// Ends the message about a failure in a sandbox.
pub const SANDBOX_HINT: &str =
    "it runs in a sandbox; to list what this refuses: strace -fZ zhit … 2>&1 | grep -E 'EACCES|EPERM'";

/// The maximum number of characters of an invalid value that a message quotes.
const QUOTED_CHARS_MAX: usize = 60;

/// Prefix of a secret key, before the `1`. `net/keys.rs` encodes and decodes keys.
pub const SECRET_PREFIX: &str = "zhit-secret-";

/// The length of a key after the `1`, which encodes 32 bytes and a checksum.
pub const KEY_CHARS: usize = 58;

/// The length of the shortest key fragment that messages redact. A shorter one does not help anyone guess the rest.
const KEY_PART_CHARS_MIN: usize = 20;

/// The characters used to encode a key (BIP 173).
const KEY_ALPHABET: &str = "qpzry9x8gf2tvdw0s3jn54khce6mua7l";

/// Pairs of quotes that people put around a value.
const QUOTES: [(char, char); 6] = [
    ('"', '"'),
    ('\'', '\''),
    ('\u{201c}', '\u{201d}'),
    ('\u{201e}', '\u{201c}'),
    ('\u{2018}', '\u{2019}'),
    ('\u{ab}', '\u{bb}'),
];

/// What a character is mistaken for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MistakenFor {
    /// A plain space.
    Space,
    /// Nothing: the character is invisible.
    Nothing,
    /// A plain quote.
    Quote,
    /// A plain hyphen.
    Hyphen,
    /// A plain letter, digit or sign.
    Plain,
}

/// Characters that are easily mistaken for others, each with its name.
const MISLEADING: [(char, &str, MistakenFor); 17] = [
    ('\u{a0}', "a no-break space", MistakenFor::Space),
    ('\u{2007}', "a figure space", MistakenFor::Space),
    ('\u{202f}', "a narrow no-break space", MistakenFor::Space),
    ('\u{3000}', "a wide space", MistakenFor::Space),
    ('\u{ad}', "an invisible hyphen", MistakenFor::Nothing),
    ('\u{200b}', "an invisible space", MistakenFor::Nothing),
    ('\u{200c}', "an invisible character", MistakenFor::Nothing),
    ('\u{200d}', "an invisible character", MistakenFor::Nothing),
    ('\u{200e}', "an invisible character", MistakenFor::Nothing),
    ('\u{200f}', "an invisible character", MistakenFor::Nothing),
    ('\u{2060}', "an invisible character", MistakenFor::Nothing),
    ('\u{feff}', "an invisible byte order mark", MistakenFor::Nothing),
    ('\u{2018}', "a curved quote", MistakenFor::Quote),
    ('\u{2019}', "a curved quote", MistakenFor::Quote),
    ('\u{201c}', "a curved quote", MistakenFor::Quote),
    ('\u{201d}', "a curved quote", MistakenFor::Quote),
    ('\u{201e}', "a curved quote", MistakenFor::Quote),
];

/// Dashes that word processors type instead of hyphens.
const DASHES: [(char, &str, MistakenFor); 6] = [
    ('\u{2010}', "a typographic hyphen", MistakenFor::Hyphen),
    ('\u{2011}', "a no-break hyphen", MistakenFor::Hyphen),
    ('\u{2012}', "a long dash", MistakenFor::Hyphen),
    ('\u{2013}', "a long dash", MistakenFor::Hyphen),
    ('\u{2014}', "a long dash", MistakenFor::Hyphen),
    ('\u{2212}', "a minus sign", MistakenFor::Hyphen),
];

/// A character that is easily mistaken for another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Misleading {
    /// Its zero-based position in the text, in characters.
    pub index: usize,
    /// What it is mistaken for.
    pub mistaken_for: MistakenFor,
    character: char,
    name: &'static str,
}

impl Misleading {
    fn new(known: &[(char, &'static str, MistakenFor)], index: usize, character: char) -> Option<Self> {
        let (_, name, mistaken_for) = *known.iter().find(|(known, ..)| *known == character)?;
        Some(Self {
            index,
            mistaken_for,
            character,
            name,
        })
    }

    /// Advice for the user.
    pub const fn advice(&self) -> &'static str {
        match self.mistaken_for {
            MistakenFor::Space => "type a plain space",
            MistakenFor::Nothing => "delete it, or type the word again",
            MistakenFor::Quote => "type a plain quote",
            MistakenFor::Hyphen => "type a plain hyphen",
            MistakenFor::Plain => "type a plain one",
        }
    }
}

impl fmt::Display for Misleading {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} (U+{:04X})", self.name, u32::from(self.character))
    }
}

/// The first character in this text that is easily mistaken for another. Dashes are ignored.
pub fn misleading(text: &str) -> Option<Misleading> {
    all_misleading(text).next()
}

/// The first character in a name or number that is easily mistaken for a plain one, such as a Cyrillic letter. Paths
/// may contain such letters.
pub fn misleading_in_name(text: &str) -> Option<Misleading> {
    if text.contains('/') {
        return misleading(text);
    }
    let lookalike = |(index, character)| {
        let name = match character {
            '\u{370}'..='\u{52f}' => "a letter of another script",
            '\u{ff01}'..='\u{ff5e}' => "a wide character",
            _ => return None,
        };
        let mistaken_for = MistakenFor::Plain;
        Some(Misleading {
            index,
            mistaken_for,
            character,
            name,
        })
    };
    misleading(text).or_else(|| text.chars().enumerate().find_map(lookalike))
}

/// All characters in this text that are easily mistaken for others. Dashes are ignored.
pub fn all_misleading(text: &str) -> impl Iterator<Item = Misleading> {
    let mut before = ' ';
    text.chars().enumerate().filter_map(move |(index, character)| {
        let before = std::mem::replace(&mut before, character);
        // Allow these two invisible characters, because emoji and some scripts need them.
        if character.is_ascii() || (matches!(character, '\u{200c}' | '\u{200d}') && !before.is_ascii()) {
            return None;
        }
        Misleading::new(&MISLEADING, index, character)
    })
}

/// The first dash in this text that is easily mistaken for a hyphen. A dash after a space is assumed to be intentional.
pub fn misleading_dash(text: &str) -> Option<Misleading> {
    let mut before = 'a';
    text.chars().enumerate().find_map(|(index, character)| {
        let before = std::mem::replace(&mut before, character);
        if before == ' ' {
            return None;
        }
        Misleading::new(&DASHES, index, character)
    })
}

/// Whether this is a hyphen or one of its lookalikes.
pub fn is_dash(character: char) -> bool {
    character == '-' || DASHES.iter().any(|(dash, ..)| *dash == character)
}

/// Whether the text contains other scripts, accents or symbols, which suggests that it is meant for human readers.
pub fn has_other_scripts(text: &str) -> bool {
    let is_other = |c: char| !c.is_ascii() && !is_dash(c) && MISLEADING.iter().all(|(known, ..)| *known != c);
    text.chars().any(is_other)
}

/// A position in a text.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TextPosition {
    /// The line, from 1.
    pub line: usize,
    /// The column in characters, from 1.
    pub column: usize,
}

/// Decodes a file: UTF-8, or UTF-16 with a byte order mark, which Notepad calls Unicode.
///
/// # Errors
/// Line and column of the first byte that is neither.
pub fn decode(mut bytes: Vec<u8>) -> Result<String, TextPosition> {
    let of_utf16 = |bytes: &[u8], unit: fn([u8; 2]) -> u16| {
        let (units, _) = bytes.as_chunks();
        let units = units.iter().copied().map(unit);
        let mut text = String::with_capacity(bytes.len());
        for character in char::decode_utf16(units) {
            text.push(character.map_err(|_| end_of(&text))?);
        }
        Ok(text)
    };
    match bytes.as_slice() {
        [0xff, 0xfe, units @ ..] => return of_utf16(units, u16::from_le_bytes),
        [0xfe, 0xff, units @ ..] => return of_utf16(units, u16::from_be_bytes),
        [0xef, 0xbb, 0xbf, ..] => drop(bytes.drain(..3)),
        _ => {}
    }
    String::from_utf8(bytes).map_err(|error| {
        let valid = error.as_bytes().utf8_chunks().next().map_or("", |chunk| chunk.valid());
        end_of(valid)
    })
}

/// The position just after this text.
pub fn end_of(text: &str) -> TextPosition {
    let last = text.rsplit('\n').next().unwrap_or_default();
    TextPosition {
        line: text.matches('\n').count() + 1,
        column: last.chars().count() + 1,
    }
}

/// Strips the white space, invisible characters and quotes around a value.
pub fn value(text: &str) -> &str {
    let is_quote = |c: char| QUOTES.iter().any(|(open, close)| [*open, *close].contains(&c));
    let is_around = |c: char| c.is_whitespace() || (!is_quote(c) && MISLEADING.iter().any(|(known, ..)| *known == c));
    let text = text.trim_matches(is_around);
    let within = |(open, close): &(char, char)| text.strip_prefix(*open)?.strip_suffix(*close);
    QUOTES.iter().find_map(within).unwrap_or(text).trim_matches(is_around)
}

/// Formats an invalid value for a message: quoted, escaped, truncated, and with secret keys redacted.
pub fn quoted(text: &str) -> String {
    format!("{:?}", shortened(text))
}

/// Truncates an invalid value, and redacts any secret keys.
pub fn shortened(text: &str) -> String {
    // Only a key that starts before the cut can be shown, so there is no need to search the rest of a long text.
    let searched: String = text.chars().take(4 * QUOTED_CHARS_MAX).collect();
    let text = without_secrets(&searched);
    let mut start: String = text.chars().take(QUOTED_CHARS_MAX).collect();
    if start.len() < text.len() {
        start.push('…');
    }
    start
}

/// Redacts complete and partial secret keys in a message, leaving only their prefixes.
pub fn without_secrets(text: &str) -> String {
    let mut safe = String::with_capacity(text.len());
    let mut is_within = false;
    for part in text.split_inclusive(|c: char| !c.is_ascii_alphanumeric()) {
        let (word, end) = part.split_at(part.trim_end_matches(|c: char| !c.is_ascii_alphanumeric()).len());
        let start = safe
            .len()
            .checked_sub(SECRET_PREFIX.len())
            .and_then(|at| safe.get(at..));
        let is_behind_prefix = start.is_some_and(|start| start.eq_ignore_ascii_case(SECRET_PREFIX));
        // People also copy just the characters after the last hyphen, which is what a double click selects.
        let is_secret = is_within || is_key_data(word) || (is_behind_prefix && word.len() > 1);
        if !is_secret {
            safe.push_str(part);
            continue;
        }
        if !is_within {
            safe.push('…');
        }
        // An invisible character does not end the key.
        is_within = !end.is_empty() && !end.is_ascii();
        if !is_within {
            safe.push_str(end);
        }
    }
    safe
}

/// Whether a word looks like a fragment of a secret key without its prefix. A public key's prefix is part of the same
/// word.
fn is_key_data(word: &str) -> bool {
    let data = word.trim_prefix('1');
    // Every word of every log line comes here, and the length alone rules out nearly all of them.
    if !(KEY_PART_CHARS_MIN..=KEY_CHARS).contains(&data.len()) {
        return false;
    }
    let data = data.to_ascii_lowercase();
    data.chars().all(|c| KEY_ALPHABET.contains(c))
        // Rule out text that is not random: long words, numbers and runs of one character.
        && data.contains(|c: char| c.is_ascii_digit())
        && KEY_ALPHABET.chars().filter(|c| data.contains(*c)).count() > KEY_PART_CHARS_MIN / 3
        // Rule out trace and commit ids. Even among the shortest key fragments, only one in ten million is hexadecimal.
        && !data.chars().all(|c| c.is_ascii_hexdigit())
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECRET: &str = "zhit-secret-1y3amjdczwktuljz8u229vvn0mxtcpse5awgcsqyk6tsq62mu6jssme59wp";
    const PUBLIC: &str = "zhit1ch8m6wsqz794dxw67uhns34ne9f6lfhrzg5qdy90u36mj80h6grq4njjyd";

    #[test]
    fn files_of_windows_are_decoded() {
        let text = "cluster: kölle 🦀\r\n";
        let utf16 = |begin: [u8; 2], unit: fn(u16) -> [u8; 2]| {
            begin.into_iter().chain(text.encode_utf16().flat_map(unit)).collect()
        };
        let with_mark = format!("\u{feff}{text}").into_bytes();
        for bytes in [
            text.as_bytes().to_vec(),
            with_mark,
            utf16([0xff, 0xfe], u16::to_le_bytes),
            utf16([0xfe, 0xff], u16::to_be_bytes),
        ] {
            assert_eq!(decode(bytes).as_deref(), Ok(text));
        }
        assert_eq!(
            decode(b"a\nb\xc3\xb6\xff".to_vec()),
            Err(TextPosition { line: 2, column: 3 })
        );
        assert_eq!(
            decode(b"\xff\xfea\0\0\xd8".to_vec()),
            Err(TextPosition { line: 1, column: 2 })
        );
    }

    #[test]
    fn what_is_around_a_value_does_not_matter() {
        for text in [
            "5s",
            " 5s\r\n",
            "\"5s\"",
            "' 5s '",
            "\u{feff}5s",
            "\u{a0}“5s”\u{200b}",
            "„5s“",
        ] {
            assert_eq!(value(text), "5s", "{text:?}");
        }
        for text in ["", "\"", "\"5s", "5s'", "it's"] {
            assert_eq!(value(text), text);
        }
    }

    #[test]
    fn misleading_characters_are_named() {
        let dash = |text| misleading_dash(text).map(|found| (found.index, found.to_string()));
        assert_eq!(dash("apt\u{2013}get"), Some((3, "a long dash (U+2013)".to_owned())));
        assert_eq!(dash("/home/Office \u{2013} copy/a-b"), None);
        let found = misleading("ab\u{200b}c\u{a0}").expect("one");
        assert_eq!(
            (found.index, found.to_string().as_str()),
            (2, "an invisible space (U+200B)")
        );
        assert_eq!(misleading("a \"b\" ö"), None);
        for (text, name) in [
            ("сat", "a letter of another script (U+0441)"),
            ("４", "a wide character (U+FF14)"),
        ] {
            assert_eq!(
                misleading_in_name(text).map(|found| found.to_string()).as_deref(),
                Some(name)
            );
            assert_eq!(misleading(text), None, "commands can have it");
        }
        assert_eq!(misleading_in_name("büro"), None);
    }

    #[test]
    fn messages_have_no_secret_keys_and_no_long_values() {
        let data = &SECRET[SECRET_PREFIX.len()..];
        for secret in [
            SECRET.to_owned(),
            SECRET.to_uppercase(),
            SECRET[..30].to_owned(),
            format!("{}\u{200b}{}", &SECRET[..30], &SECRET[30..]),
            data.to_owned(),
            data[1..].to_owned(),
            data[data.len() / 2..].to_owned(),
        ] {
            let safe = without_secrets(&format!("cannot read {secret}: no such file; {PUBLIC} {SECRET}"));
            assert!(
                safe.ends_with(&format!("…: no such file; {PUBLIC} zhit-secret-…")),
                "{safe}"
            );
            assert!(!safe.contains(&secret[secret.len() - 8..]), "{safe}");
            assert!(!quoted(&secret).contains(&secret[secret.len() - 8..]));
        }
        for text in [
            "keys begin with zhit-secret-1…; zhit-secret-1 is no key",
            PUBLIC,
            "99999999999999999999s",
            "trace=4af92f3577e34da6a3ce929d0e0e4736 1AF92F3577E34DA6A3CE929D0E0E4736",
            "a…b c",
            "ö",
        ] {
            assert_eq!(without_secrets(text), text);
        }
        assert_eq!(quoted("a\n\u{a0}"), "\"a\\n\\u{a0}\"");
        assert_eq!(quoted(&"x".repeat(100_000)), format!("\"{}…\"", "x".repeat(60)));
    }
}
