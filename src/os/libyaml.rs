//! Reads YAML with the scanner and the parser inside `serde_yaml`, so that zhit always agrees with it about anchors and
//! positions. They have only a C-style interface, which is why they are here with the other unsafe code.

use std::ffi::CStr;
use std::mem::MaybeUninit;
use std::ops::Range;
use std::slice;

use zhit_core::text::TextPosition;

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
    pub(crate) position: TextPosition,
}

/// The start or the end of a value.
pub(crate) struct Event {
    pub(crate) kind: EventKind,
    /// The name that the value defines or, if it is an alias, refers to.
    pub(crate) anchor: Option<String>,
    pub(crate) position: TextPosition,
}

pub(crate) enum EventKind {
    Scalar(String),
    Alias,
    List,
    /// Its keys and values alternate.
    Mapping,
    /// The end of the innermost list or mapping.
    End,
}

/// Returns the tokens up to the end of the text, or up to its first syntax error.
pub(crate) fn scan(text: &str) -> Vec<Token> {
    let mut tokens = Vec::new();
    // SAFETY: A token is read only after a successful scan has filled it in, and is deleted once.
    repeat_with_parser(text, |parser| unsafe {
        let mut token = MaybeUninit::uninit();
        if unsafe_libyaml::yaml_parser_scan(parser, token.as_mut_ptr()).fail {
            return false;
        }
        let token = token.assume_init_mut();
        let is_last = token.type_ == unsafe_libyaml::YAML_STREAM_END_TOKEN;
        tokens.extend(convert_token(token));
        unsafe_libyaml::yaml_token_delete(token);
        !is_last
    });
    tokens
}

/// Returns the events of all documents up to the end of the text, or up to its first syntax error.
pub(crate) fn parse(text: &str) -> Vec<Event> {
    let mut events = Vec::new();
    // SAFETY: An event is read only after the parser has filled it in, and is deleted once, after its conversion.
    repeat_with_parser(text, |parser| unsafe {
        let mut event = MaybeUninit::uninit();
        if unsafe_libyaml::yaml_parser_parse(parser, event.as_mut_ptr()).fail {
            return false;
        }
        let event = event.assume_init_mut();
        let is_last = event.type_ == unsafe_libyaml::YAML_STREAM_END_EVENT;
        events.extend(convert_event(event));
        unsafe_libyaml::yaml_event_delete(event);
        !is_last
    });
    events
}

/// Calls `step` with a parser for this text, until it returns false.
fn repeat_with_parser(text: &str, mut step: impl FnMut(*mut unsafe_libyaml::yaml_parser_t) -> bool) {
    let mut parser = MaybeUninit::<unsafe_libyaml::yaml_parser_t>::uninit();
    let parser = parser.as_mut_ptr();
    // SAFETY: The parser is initialised first, never moves, and is deleted while `text` is still borrowed.
    unsafe {
        if unsafe_libyaml::yaml_parser_initialize(parser).ok {
            unsafe_libyaml::yaml_parser_set_encoding(parser, unsafe_libyaml::YAML_UTF8_ENCODING);
            unsafe_libyaml::yaml_parser_set_input_string(parser, text.as_ptr(), text.len() as u64);
            while step(parser) {}
            unsafe_libyaml::yaml_parser_delete(parser);
        }
    }
}

fn convert_token(token: &unsafe_libyaml::yaml_token_t) -> Option<Token> {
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
        position: position_of(token.start_mark),
    })
}

/// # Safety
/// The event must come from the parser, and must not have been deleted.
unsafe fn convert_event(event: &unsafe_libyaml::yaml_event_t) -> Option<Event> {
    // SAFETY: The type says which member of the union is set. A scalar's value points to `length` bytes, and an anchor
    // is either null or a C string.
    unsafe {
        let (kind, anchor) = match event.type_ {
            unsafe_libyaml::YAML_SCALAR_EVENT => {
                let scalar = event.data.scalar;
                let bytes = slice::from_raw_parts(scalar.value, scalar.length as usize);
                (
                    EventKind::Scalar(String::from_utf8_lossy(bytes).into_owned()),
                    scalar.anchor,
                )
            }
            unsafe_libyaml::YAML_ALIAS_EVENT => (EventKind::Alias, event.data.alias.anchor),
            unsafe_libyaml::YAML_SEQUENCE_START_EVENT => (EventKind::List, event.data.sequence_start.anchor),
            unsafe_libyaml::YAML_MAPPING_START_EVENT => (EventKind::Mapping, event.data.mapping_start.anchor),
            unsafe_libyaml::YAML_SEQUENCE_END_EVENT | unsafe_libyaml::YAML_MAPPING_END_EVENT => {
                (EventKind::End, std::ptr::null_mut())
            }
            _ => return None,
        };
        Some(Event {
            kind,
            anchor: (!anchor.is_null()).then(|| CStr::from_ptr(anchor.cast()).to_string_lossy().into_owned()),
            position: position_of(event.start_mark),
        })
    }
}

const fn position_of(mark: unsafe_libyaml::yaml_mark_t) -> TextPosition {
    TextPosition {
        line: mark.line as usize + 1,
        column: mark.column as usize + 1,
    }
}
