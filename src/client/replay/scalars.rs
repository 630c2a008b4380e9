//! Finds the strings and numbers in a line of JSON. Pure.
//!
//! A parser that builds values won't do: a replay must preserve all other bytes, and a line may contain lone
//! surrogates.

use std::ops::Range;

/// A string without its quotes, a number, or a literal such as `true`.
#[derive(Debug)]
pub(super) struct Scalar<'a> {
    /// The offset of the innermost enclosing object. 0 is the message itself.
    pub(super) object: usize,
    /// Its key in that object. Array items use the array's key.
    pub(super) key: &'a [u8],
    pub(super) value: &'a [u8],
    pub(super) range: Range<usize>,
}

/// The scalars of a line, in order. For invalid JSON, the result is unspecified.
pub(super) fn scalars(line: &[u8]) -> impl Iterator<Item = Scalar<'_>> {
    let mut at = 0;
    let mut objects = Vec::<(usize, &[u8])>::new();
    std::iter::from_fn(move || {
        loop {
            let start = at;
            let byte = *line.get(at)?;
            at += 1;
            let range = match byte {
                b'"' => {
                    while *line.get(at)? != b'"' {
                        at += 1 + usize::from(line[at] == b'\\');
                    }
                    at += 1;
                    start + 1..at - 1
                }
                _ if is_in_word(byte) => {
                    at += line[at..].iter().take_while(|byte| is_in_word(**byte)).count();
                    start..at
                }
                b'{' => {
                    objects.push((start, b""));
                    continue;
                }
                b'}' => {
                    objects.pop();
                    continue;
                }
                _ => continue,
            };
            let (object, key) = objects.last_mut()?;
            let value = &line[range.clone()];
            if !line[at..].trim_ascii_start().starts_with(b":") {
                return Some(Scalar {
                    object: *object,
                    key,
                    value,
                    range,
                });
            }
            *key = value;
        }
    })
}

const fn is_in_word(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'+' | b'.')
}

/// Returns `bytes` with the given ranges replaced. The ranges must be in order.
pub(super) fn replaced<'a>(bytes: &[u8], changes: impl Iterator<Item = (Range<usize>, &'a [u8])>) -> Vec<u8> {
    let mut result = Vec::with_capacity(bytes.len());
    let mut done = 0;
    for (range, new) in changes {
        result.extend_from_slice(&bytes[done..range.start]);
        result.extend_from_slice(new);
        done = range.end;
    }
    result.extend_from_slice(&bytes[done..]);
    result
}
