//! The limits and lines of the call format (docs/calls.md), for both `--call` and `--replay`. Pure.

/// The longest line of JSON.
pub(super) const LINE_BYTES: usize = 64 << 20;

/// The total size of a message's buffers.
pub(super) const MESSAGE_BYTES: usize = 2 << 30;

/// The number of buffers in a message.
pub(super) const BUFFERS: usize = 1_000_000;

/// Levels of nested values.
pub(super) const DEPTH: usize = 100;

/// Levels of brackets. A marker needs up to three for one level of values.
pub(super) const LINE_DEPTH: usize = 310;

/// The size of the shorter part of a fraction.
pub(super) const FRACTION_BITS: usize = 131_072;

/// The first line, with its line feed.
pub(super) fn line_of(message: &[u8]) -> &[u8] {
    memchr::memchr(b'\n', message).map_or(message, |end| &message[..=end])
}

/// Strips the module from a class name, turning `native:Doc` into `Doc`.
pub(super) fn without_module(class: &[u8]) -> &[u8] {
    class.rsplit(|byte| *byte == b':').next().unwrap_or_default()
}
