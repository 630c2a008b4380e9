//! Finds anchors and aliases with the scanner inside `serde_yaml`, so that both always agree on what is one. The
//! scanner has only a C-style interface, which is why it is here with the other unsafe code.

use std::mem::MaybeUninit;
use std::ops::Range;

/// The tokens that decide what an alias means.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TokenKind {
    /// `&name`.
    Anchor,
    /// `*name`.
    Alias,
    /// `---` or `...`.
    DocumentMarker,
}

#[derive(Clone, Debug)]
pub(crate) struct Token {
    pub(crate) kind: TokenKind,
    /// Its place in the text, including the `&` or `*`.
    pub(crate) bytes: Range<usize>,
    /// Counted from 1, like the column.
    pub(crate) line: usize,
    pub(crate) column: usize,
}

/// Returns the tokens up to the end of the text, or up to its first syntax error.
pub(crate) fn scan(text: &str) -> Vec<Token> {
    let mut tokens = Vec::new();
    let mut parser = MaybeUninit::<unsafe_libyaml::yaml_parser_t>::uninit();
    let parser = parser.as_mut_ptr();
    // SAFETY: The parser is initialised first, never moves, and is deleted while `text` is still borrowed. A token is
    // read only after a successful scan has filled it in, and is deleted once.
    unsafe {
        if unsafe_libyaml::yaml_parser_initialize(parser).fail {
            return tokens;
        }
        unsafe_libyaml::yaml_parser_set_encoding(parser, unsafe_libyaml::YAML_UTF8_ENCODING);
        unsafe_libyaml::yaml_parser_set_input_string(parser, text.as_ptr(), text.len() as u64);
        let mut token = MaybeUninit::<unsafe_libyaml::yaml_token_t>::uninit();
        let mut is_at_end = false;
        while !is_at_end && unsafe_libyaml::yaml_parser_scan(parser, token.as_mut_ptr()).ok {
            let scanned = token.assume_init_ref();
            is_at_end = scanned.type_ == unsafe_libyaml::YAML_STREAM_END_TOKEN;
            tokens.extend(convert(scanned));
            unsafe_libyaml::yaml_token_delete(token.as_mut_ptr());
        }
        unsafe_libyaml::yaml_parser_delete(parser);
    }
    tokens
}

fn convert(token: &unsafe_libyaml::yaml_token_t) -> Option<Token> {
    let kind = match token.type_ {
        unsafe_libyaml::YAML_ANCHOR_TOKEN => TokenKind::Anchor,
        unsafe_libyaml::YAML_ALIAS_TOKEN => TokenKind::Alias,
        unsafe_libyaml::YAML_DOCUMENT_START_TOKEN | unsafe_libyaml::YAML_DOCUMENT_END_TOKEN => {
            TokenKind::DocumentMarker
        }
        _ => return None,
    };
    Some(Token {
        kind,
        bytes: token.start_mark.index as usize..token.end_mark.index as usize,
        line: token.start_mark.line as usize + 1,
        column: token.start_mark.column as usize + 1,
    })
}
