//! Output for programs (`--format json`): one object per line. `man/source/json/` documents the keys.

use std::time::Duration;

use serde::Serialize;
use zhit_core::text::Choice;

/// How results are printed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum Format {
    /// Human-readable text.
    #[default]
    Text,
    /// JSON objects, one per line.
    Json,
}

impl Choice for Format {
    const ALL: &'static [(Self, &'static str, &'static str)] = &[(Self::Text, "text", ""), (Self::Json, "json", "")];
}

/// A value as JSON, with a newline at the end.
///
/// # Panics
/// If the value has a map whose keys are not text.
pub fn line<T: Serialize + ?Sized>(value: &T) -> String {
    let mut text = serde_json::to_string(value).expect("all keys are text");
    text.push('\n');
    text
}

/// The value for a key that is `null` when there is no text.
pub const fn null_if_empty(text: &str) -> Option<&str> {
    if text.is_empty() { None } else { Some(text) }
}

/// The value for a key that ends in `_hex`.
pub fn hex(bytes: &[u8]) -> String {
    let digit = |number: u8| char::from(b"0123456789abcdef"[usize::from(number)]);
    let digits = bytes.iter().flat_map(|byte| [digit(byte >> 4), digit(byte & 15)]);
    digits.collect()
}

/// Milliseconds for a key that ends in `_ms`, exact to the microsecond.
pub fn millis(span: Duration) -> f64 {
    span.as_micros() as f64 / 1e3
}
