//! Finds the blocks in a PEM file, as people produce it.
//!
//! Other readers skip whatever they don't recognise. Here that could be a revocation list, so anything that looks like
//! data must belong to a block.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use memchr::memmem;
use zhit_core::text::{decode, end_of};

pub(super) const CERTIFICATE: &str = "CERTIFICATE";
pub(super) const REVOCATION_LIST: &str = "X509 CRL";

const DASHES: &str = "-----";
const BEGIN: &str = "-----BEGIN ";
const END: &str = "-----END ";

/// The start of a whole PEM file in base64, as in a secret of Kubernetes.
const ENCODED_BEGIN: &str = "LS0tLS1CRUdJTi";

/// A word of this many base64 characters counts as data. A full line of a block has 64.
const DATA_LENGTH: usize = 60;

/// Two dashes, if they were decoded as UTF-16 although they are ASCII or have the other byte order.
const MISREAD_DASHES: [&str; 2] = ["\u{2d2d}\u{2d2d}", "\u{2d00}\u{2d00}"];

/// The tag and length of a date in DER, and the number of digits that follow.
const DER_DATES: [(&[u8], usize); 2] = [(b"\x17\x0d", 12), (b"\x18\x0f", 14)];

const CONVERT_DER: &str =
    "convert a revocation list with openssl crl -inform DER, or a certificate with openssl x509 -inform DER";
const CONVERT_TEXT: &str = "convert each part to UTF-8 with iconv before you join them";

/// The reason why a file is unusable, and the repair.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Flaw {
    pub(super) line: usize,
    pub(super) text: String,
}

/// The text between a BEGIN marker and its END.
#[derive(Debug)]
pub(super) struct Block {
    pub(super) label: String,
    line: usize,
    body: String,
}

impl Block {
    pub(super) fn der(&self) -> Result<Vec<u8>, Flaw> {
        let letters: String = self.body.chars().filter(|&c| !is_blank(c)).collect();
        let damaged = |_| self.flaw("this block is damaged; copy it again");
        STANDARD.decode(letters).map_err(damaged)
    }

    pub(super) fn flaw(&self, text: impl Into<String>) -> Flaw {
        Flaw {
            line: self.line,
            text: text.into(),
        }
    }
}

/// The blocks of a file, in order.
pub(super) fn blocks(bytes: &[u8]) -> Result<Vec<Block>, Flaw> {
    let text = text_of(bytes)?;
    let mut blocks = Vec::new();
    let mut rest = text.as_str();
    let mut line = 1;
    loop {
        let begin = find_begin(rest);
        let (between, block) = rest.split_at(begin.unwrap_or(rest.len()));
        check_comments(between, line)?;
        if begin.is_none() {
            return Ok(blocks);
        }
        line += between.matches('\n').count();
        let flaw = |text: &str| Flaw {
            line,
            text: text.to_owned(),
        };
        let incomplete = || flaw("this block has no END line that matches its BEGIN line; copy it again");
        let (label, after) = block[BEGIN.len()..].split_once(DASHES).ok_or_else(incomplete)?;
        let (body, after) = after
            .split_once(&format!("{END}{label}{DASHES}"))
            .ok_or_else(incomplete)?;
        if body.contains(BEGIN) {
            return Err(incomplete());
        }
        // A list only keeps certificates out, but the text before a certificate may be meant to switch it off.
        if label == CERTIFICATE && !ends_with_blank_line(between) {
            return Err(flaw(
                "there is text before BEGIN; start a new line there, or delete the block",
            ));
        }
        blocks.push(Block {
            label: label.to_owned(),
            line,
            body: body.to_owned(),
        });
        line += body.matches('\n').count();
        rest = after;
    }
}

/// Decodes a file that is text throughout, in one encoding.
fn text_of(bytes: &[u8]) -> Result<String, Flaw> {
    let has_der = has_der(bytes);
    let flaw = |line| Flaw {
        line,
        text: if has_der {
            format!("this is DER, not text; {CONVERT_DER}")
        } else {
            format!("the encoding changes here; {CONVERT_TEXT}. If this part was DER, {CONVERT_DER}")
        },
    };
    let text = decode(bytes.to_vec()).map_err(|at| flaw(at.line))?;
    let misread = MISREAD_DASHES.iter().filter_map(|dashes| text.find(dashes));
    // DER within UTF-16 can decode without an error, and then turns into letters of other scripts.
    let der = text.find(|c: char| !c.is_ascii()).filter(|_| has_der);
    match misread.chain(text.find(|c| c < '\t')).chain(der).min() {
        Some(at) => Err(flaw(end_of(&text[..at]).line)),
        None => Ok(text),
    }
}

/// Every certificate and every revocation list has a date.
fn has_der(bytes: &[u8]) -> bool {
    DER_DATES.iter().any(|&(head, digits)| {
        let mut dates = memmem::find_iter(bytes, head).filter_map(|at| bytes[at + head.len()..].get(..digits));
        dates.any(|date| date.iter().all(u8::is_ascii_digit))
    })
}

/// The position of the first marker that begins a block. A comment may mention a marker too.
fn find_begin(text: &str) -> Option<usize> {
    text.match_indices(BEGIN).map(|(at, _)| at).find(|&at| {
        let after = text[at + BEGIN.len()..]
            .split_once(DASHES)
            .map_or("", |(_, after)| after);
        ends_with_blank_line(&text[..at]) || starts_with_data(after.trim_start_matches(is_blank))
    })
}

/// Checks that the text between two blocks, which starts in this line, holds no remains of another one. A block whose
/// lines all start with `#` was switched off on purpose.
fn check_comments(text: &str, first_line: usize) -> Result<(), Flaw> {
    let is_remains = |line: &str| {
        let line = line.trim_start_matches(is_blank);
        // The DER of a certificate or list begins with these letters.
        let mut starts = line.match_indices("MI").map(|(at, _)| &line[at..]);
        let has_marker = line.starts_with(END) || line.starts_with("-----BEG") || line.contains(ENCODED_BEGIN);
        !line.starts_with('#') && (has_marker || starts.any(starts_with_data))
    };
    match text.lines().position(is_remains) {
        None => Ok(()),
        Some(index) => Err(Flaw {
            line: first_line + index,
            text: format!(
                "this belongs to no complete block; copy the block again, starting with a line such as {BEGIN}{REVOCATION_LIST}{DASHES}"
            ),
        }),
    }
}

fn starts_with_data(text: &str) -> bool {
    let start = text.as_bytes().get(..DATA_LENGTH);
    start.is_some_and(|start| start.iter().all(|c| c.is_ascii_alphanumeric() || b"+/".contains(c)))
}

fn ends_with_blank_line(text: &str) -> bool {
    let mut line = text.chars().rev().take_while(|c| !['\n', '\r'].contains(c));
    line.all(is_blank)
}

/// Each part of a joined file may bring its own byte order mark.
const fn is_blank(c: char) -> bool {
    c.is_whitespace() || c == '\u{feff}'
}

#[cfg(test)]
mod tests {
    use super::*;

    /// It starts like real DER, and has a date.
    fn der(last: u8) -> Vec<u8> {
        [b"\x30\x82\x01\x00\x17\x0d270108120000Z", &[0x41; 80][..], &[last]].concat()
    }

    fn block(label: &str, last: u8) -> String {
        let letters = STANDARD.encode(der(last));
        let (first, second) = letters.split_at(64);
        format!("{BEGIN}{label}{DASHES}\n{first}\n{second}\n{END}{label}{DASHES}\n")
    }

    fn utf16(text: &str, unit: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(unit).collect()
    }

    fn prefixed(prefix: &str, text: &str) -> String {
        text.split_inclusive('\n').flat_map(|line| [prefix, line]).collect()
    }

    fn read(bytes: &[u8]) -> Result<Vec<(String, Vec<u8>)>, Flaw> {
        let all = blocks(bytes)?.into_iter();
        all.map(|block| Ok((block.label.clone(), block.der()?))).collect()
    }

    #[test]
    fn a_file_as_people_produce_it_has_the_blocks_of_a_clean_one() {
        let (ca, list) = (block(CERTIFICATE, 1), block(REVOCATION_LIST, 2));
        let clean = format!("{ca}{list}");
        let texts = [
            clean.replace('\n', "\r\n"),
            clean.replace('\n', "\r"),
            clean.replace('\n', " "),
            clean.replace('\n', "  \n\n"),
            prefixed("    ", &clean),
            prefixed("\t\u{a0}", &clean),
            format!("\u{feff}{ca}\u{feff}{list}\u{1a}"),
            format!("{}{}", ca.trim(), list.trim()),
            format!("{}Certificate Revocation List (CRL):\n{list}", ca.trim()),
            format!("{ca}# no newline{list}"),
            format!(
                "Zürich, 中文 ----- {}\nEach starts with {BEGIN}X509 CRL-----\n{clean}",
                "ab".repeat(32)
            ),
            format!("{}{clean}", prefixed("# ", &block(CERTIFICATE, 3))),
        ];
        let marked = format!("\u{feff}# 中文中文中文\n{clean}");
        let wide = [u16::to_le_bytes, u16::to_be_bytes].map(|unit| utf16(&marked, unit));
        let expected = [(CERTIFICATE.to_owned(), der(1)), (REVOCATION_LIST.to_owned(), der(2))];
        for bytes in texts.map(String::into_bytes).iter().chain(&wide) {
            assert_eq!(read(bytes).as_deref(), Ok(&expected[..]), "{}", bytes.escape_ascii());
        }
    }

    #[test]
    fn a_part_that_cannot_be_read_is_named_with_its_line() {
        let (ca, list) = (block(CERTIFICATE, 1), block(REVOCATION_LIST, 2));
        let wide = |text: &str| utf16(text, u16::to_le_bytes);
        let wide_ca = wide(&format!("\u{feff}{ca}"));
        let narrow = |part: &[u8]| [ca.as_bytes(), part].concat();
        let without = |line| {
            let kept = list.split_inclusive('\n').enumerate().filter(|(at, _)| *at != line);
            narrow(kept.map(|(_, line)| line).collect::<String>().as_bytes())
        };
        for (bytes, cause) in [
            (narrow(&der(2)), "is DER"),
            ([&wide_ca[..], &der(2)].concat(), "is DER"),
            (narrow(&wide(&list)), "encoding changes"),
            (narrow(&wide(&format!("\u{feff}{list}"))), "encoding changes"),
            ([&wide_ca, list.as_bytes()].concat(), "encoding changes"),
            (
                [&wide_ca[..], &utf16(&list, u16::to_be_bytes)].concat(),
                "encoding changes",
            ),
            (narrow(STANDARD.encode(der(2)).as_bytes()), "no complete block"),
            (narrow(STANDARD.encode(&list).as_bytes()), "no complete block"),
            (narrow(b"-----BEG"), "no complete block"),
            (without(0), "no complete block"),
            (without(3), "no END line"),
            ([&without(3), list.as_bytes()].concat(), "no END line"),
            (narrow(list.replace("QUFB", "QU*B").as_bytes()), "damaged"),
            (narrow(format!("# {ca}").as_bytes()), "text before BEGIN"),
        ] {
            let flaw = read(&bytes).expect_err(&bytes.escape_ascii().to_string());
            assert!(
                flaw.line == 5 && flaw.text.contains(cause),
                "{flaw:?}: {}",
                bytes.escape_ascii()
            );
        }
        for damaged in [prefixed("> ", &list), list.replace(DASHES, "—–")] {
            assert_eq!(read(&narrow(damaged.as_bytes())).map_err(|flaw| flaw.line), Err(6));
        }
    }
}
