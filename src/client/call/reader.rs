//! Splits an untrusted reply into its pieces and its message. Memory grows with the bytes that arrive, never with a declared size.

use bytes::{Bytes, BytesMut};

use super::json::Json;
use crate::client::wire::{BUFFERS, LINE_BYTES, MESSAGE_BYTES, line_of};

/// A complete reply, without its pieces.
pub(super) struct Message {
    pub(super) line: Json,
    pub(super) buffers: Vec<Bytes>,
}

/// The part of a reply that comes next.
#[derive(Debug)]
pub(super) enum Reader {
    Line(BytesMut),
    Piece {
        missing: usize,
    },
    Buffers {
        line: Json,
        sizes: Vec<usize>,
        missing: usize,
        bytes: BytesMut,
    },
}

impl Default for Reader {
    fn default() -> Self {
        Self::Line(BytesMut::new())
    }
}

impl Reader {
    /// Consumes `input` up to the next bytes of a piece, and returns those. `None`: the input is used up.
    pub(super) fn next_piece(&mut self, input: &mut Bytes) -> Result<Option<Bytes>, String> {
        while !input.is_empty() {
            match self {
                Self::Line(line) => {
                    let part = input.split_to(line_of(input).len());
                    let is_whole = part.ends_with(b"\n");
                    if line.is_empty() && !matches!(part[0], b'{' | b' ' | b'\t') {
                        return Err("it does not begin with a JSON object".to_owned());
                    }
                    if line.len() + part.len() - usize::from(is_whole) > LINE_BYTES {
                        return Err(format!("it has more than {LINE_BYTES} bytes of JSON (LINE_BYTES)"));
                    }
                    line.extend_from_slice(&part);
                    if is_whole {
                        *self = Self::after(Json::parse(&line.split().freeze())?)?;
                    }
                }
                Self::Piece { missing } => {
                    let part = input.split_to(input.len().min(*missing));
                    *missing -= part.len();
                    if *missing == 0 {
                        *self = Self::default();
                    }
                    return Ok(Some(part));
                }
                Self::Buffers { missing, bytes, .. } => {
                    *missing = missing
                        .checked_sub(input.len())
                        .ok_or("it continues after its message")?;
                    bytes.extend_from_slice(&std::mem::take(input));
                }
            }
        }
        Ok(None)
    }

    fn after(line: Json) -> Result<Self, String> {
        if line.get("value").is_none() && line.get("error").is_none() {
            let size = line.get("piece").ok_or("it has neither a value nor an error")?;
            let missing = size.as_number().ok_or("a piece has an invalid size")?;
            return Ok(Self::Piece { missing });
        }
        let sizes = line.get("buffers").map_or(Some(&[][..]), Json::as_array);
        let sizes = sizes.and_then(|sizes| sizes.iter().map(Json::as_number).collect());
        let sizes: Vec<usize> = sizes.ok_or("its buffers have invalid sizes")?;
        if sizes.len() > BUFFERS {
            return Err(format!("it has more than {BUFFERS} buffers (BUFFERS)"));
        }
        let missing = sizes.iter().copied().fold(0, usize::saturating_add);
        if missing > MESSAGE_BYTES {
            return Err(format!("its buffers exceed {MESSAGE_BYTES} bytes (MESSAGE_BYTES)"));
        }
        let bytes = BytesMut::new();
        Ok(Self::Buffers {
            line,
            sizes,
            missing,
            bytes,
        })
    }

    /// Returns the message, once the reply has ended.
    pub(super) fn finish(self) -> Result<Message, String> {
        let Self::Buffers {
            line,
            sizes,
            missing: 0,
            mut bytes,
        } = self
        else {
            return Err("it ends without a complete message".to_owned());
        };
        let buffers = sizes.into_iter().map(|size| bytes.split_to(size).freeze()).collect();
        Ok(Message { line, buffers })
    }
}
