//! The names that servers report.

use zhit_core::protocol::limits::METHOD_BYTES_MAX;
use zhit_core::text::one_line;

/// The room for a method's name in the shared memory.
pub(super) const METHOD_WORDS: usize = 16;

/// Converts a name from a server into text that is safe to display.
pub(crate) fn name(bytes: &[u8]) -> String {
    let mut name = one_line(&String::from_utf8_lossy(bytes)).into_owned();
    name.truncate(name.floor_char_boundary(METHOD_BYTES_MAX));
    name
}
