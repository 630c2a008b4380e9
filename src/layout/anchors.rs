//! Gives repeated anchors unique names.
//!
//! In YAML, `*base` means the nearest `&base` above it. But `serde_yaml` numbers an anchor by counting the distinct
//! names so far, so a second `&base` shares its number with the next anchor, whose value then replaces its own.

#[cfg(test)]
mod tests;

use std::collections::{HashMap, HashSet};

use crate::os::libyaml::{self, Token, TokenKind};

/// A text that `serde_yaml` would misread, rewritten so that it does not.
#[derive(Debug)]
pub(super) struct Renamed {
    pub(super) text: String,
    /// In the order of the text.
    pub(super) suffixes: Vec<Suffix>,
}

/// Characters that were appended to a name.
#[derive(Clone, Copy, Debug)]
pub(super) struct Suffix {
    line: usize,
    /// The column after the name in the original text.
    column: usize,
    length: usize,
}

/// Translates a column of the rewritten text into the column that the user sees.
pub(super) fn original_column(suffixes: &[Suffix], line: usize, mut column: usize) -> usize {
    let first = suffixes.partition_point(|suffix| suffix.line < line);
    for suffix in &suffixes[first..] {
        if suffix.line > line || suffix.column >= column {
            break;
        }
        column -= suffix.length.min(column - suffix.column);
    }
    column
}

/// Returns `None` if `serde_yaml` reads the text correctly as it is.
pub(super) fn rename_repeated(text: &str) -> Option<Renamed> {
    if !may_use_repeated_anchor(text) {
        return None;
    }
    let tokens = libyaml::scan(text);
    if !would_be_misread(text, &tokens) {
        return None;
    }
    let mut renamed = Renamed {
        text: String::with_capacity(text.len()),
        suffixes: Vec::new(),
    };
    let taken: HashSet<&str> = tokens.iter().map(|token| name_of(text, token)).collect();
    // The suffix of each name's latest anchor, which is empty for the first.
    let mut latest: HashMap<&str, String> = HashMap::new();
    let mut number = 0_usize;
    let mut copied = 0;
    for token in &tokens {
        let name = name_of(text, token);
        match token.kind {
            TokenKind::DocumentMarker => latest = HashMap::new(),
            TokenKind::Anchor if latest.contains_key(name) => {
                number += 1;
                while taken.contains(format!("{name}-{number}").as_str()) {
                    number += 1;
                }
                latest.insert(name, format!("-{number}"));
            }
            TokenKind::Anchor => _ = latest.insert(name, String::new()),
            TokenKind::Alias => {}
        }
        if let Some(suffix) = latest.get(name) {
            renamed.text.push_str(&text[copied..token.bytes.end]);
            renamed.text.push_str(suffix);
            copied = token.bytes.end;
            renamed.suffixes.push(Suffix {
                line: token.position.line,
                column: token.position.column + token.bytes.len(),
                length: suffix.len(),
            });
        }
    }
    renamed.text.push_str(&text[copied..]);
    Some(renamed)
}

fn name_of<'a>(text: &'a str, token: &Token) -> &'a str {
    &text[token.bytes.start + 1..token.bytes.end]
}

/// Whether an alias names a repeated anchor that is not the last anchor in its document.
fn would_be_misread(text: &str, tokens: &[Token]) -> bool {
    for document in tokens.split(|token| token.kind == TokenKind::DocumentMarker) {
        let last_anchor = document.iter().rposition(|token| token.kind == TokenKind::Anchor);
        let mut is_overwritten: HashMap<&str, bool> = HashMap::new();
        for (index, token) in document.iter().enumerate() {
            let name = name_of(text, token);
            if token.kind == TokenKind::Anchor {
                let is_repeated = is_overwritten.contains_key(name);
                is_overwritten.insert(name, is_repeated && Some(index) != last_anchor);
            } else if is_overwritten.get(name) == Some(&true) {
                return true;
            }
        }
    }
    false
}

/// Whether some `*name` follows two `&name`, even in a comment or command. This spares most layouts the scanner.
fn may_use_repeated_anchor(text: &str) -> bool {
    let mut anchors: HashMap<&str, usize> = HashMap::new();
    for index in memchr::memchr2_iter(b'&', b'*', text.as_bytes()) {
        let (sign, rest) = text[index..].split_at(1);
        let end = rest.find(|c: char| !c.is_ascii_alphanumeric() && c != '_' && c != '-');
        let name = &rest[..end.unwrap_or(rest.len())];
        if name.is_empty() {
            continue;
        }
        if sign == "&" {
            *anchors.entry(name).or_default() += 1;
        } else if anchors.get(name).is_some_and(|count| *count > 1) {
            return true;
        }
    }
    false
}
