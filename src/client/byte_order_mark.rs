//! Removes a UTF-8 byte order mark from the input of `--lines`, and recognises those of UTF-16. Pure.
//!
//! Lines need not be text, so nothing but a mark at the very start counts.

use bytes::Bytes;

const UTF_8: &[u8] = b"\xef\xbb\xbf";

/// Little-endian and big-endian.
const UTF_16: [&[u8]; 2] = [b"\xff\xfe", b"\xfe\xff"];

/// The input begins with a mark of UTF-16, so a byte 10 need not be the end of a line.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "cannot split stdin into lines: it begins with the byte order mark of UTF-16; send binary data without --lines, or \
     convert the text: iconv -f UTF-16 -t UTF-8"
)]
pub(super) struct IsUtf16;

/// Receives the input in blocks of any size.
#[derive(Debug)]
pub(super) enum MarkFilter {
    /// These first bytes may still turn out to be a mark.
    AtStart(Vec<u8>),
    Passing,
}

impl MarkFilter {
    pub(super) const fn new() -> Self {
        Self::AtStart(Vec::new())
    }

    /// Returns the bytes that are now known to belong to the lines. An empty block is the end of the input.
    pub(super) fn on_read(&mut self, block: Bytes) -> Result<Bytes, IsUtf16> {
        let Self::AtStart(start) = self else {
            return Ok(block);
        };
        start.extend_from_slice(&block);
        if UTF_16.iter().any(|mark| start.starts_with(mark)) {
            return Err(IsUtf16);
        }
        let may_become = |mark: &[u8]| mark.len() > start.len() && mark.starts_with(start);
        if !block.is_empty() && (may_become(UTF_8) || UTF_16.into_iter().any(may_become)) {
            return Ok(Bytes::new());
        }
        let rest = Bytes::copy_from_slice(start.trim_prefix(UTF_8));
        *self = Self::Passing;
        Ok(rest)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn filtered(input: &[u8], block_bytes: usize) -> Result<Vec<u8>, IsUtf16> {
        let mut filter = MarkFilter::new();
        let blocks = input.chunks(block_bytes).chain([&b""[..]]);
        let passed = blocks.map(|block| filter.on_read(Bytes::copy_from_slice(block)));
        Ok(passed.collect::<Result<Vec<_>, _>>()?.concat())
    }

    #[test]
    fn only_a_whole_mark_at_the_start_counts_however_the_input_is_cut() {
        let unchanged: [&[u8]; 7] = [
            b"",
            b"\xff",
            b"\xef\xbb",
            b"\xef\xbb\n",
            b"a\0b\0",
            b"a\r\n",
            b"a\n\xff\xfe",
        ];
        for block_bytes in 1..8 {
            for input in unchanged {
                assert_eq!(filtered(input, block_bytes).as_deref(), Ok(input));
                assert_eq!(filtered(&[UTF_8, input].concat(), block_bytes).as_deref(), Ok(input));
            }
            assert_eq!(filtered(&UTF_8.repeat(2), block_bytes).as_deref(), Ok(UTF_8));
            assert_eq!(filtered(b"\xff\xfea\0", block_bytes), Err(IsUtf16));
            assert_eq!(filtered(b"\xfe\xff", block_bytes), Err(IsUtf16));
        }
    }

    #[test]
    fn a_short_line_is_not_held_back() {
        assert_eq!(MarkFilter::new().on_read("\n".into()), Ok("\n".into()));
    }
}
