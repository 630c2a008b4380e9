//! Splits an untrusted reply into its pieces and its message. Memory grows with the bytes that arrive, never with a
//! declared size.

use std::mem::take;

use bytes::Bytes;

use super::document::{Document, Value};
use crate::client::wire::{BUFFERS, LINE_BYTES, MESSAGE_BYTES, line_of};

/// A complete reply, without its pieces.
#[derive(Debug)]
pub(super) struct Message {
    pub(super) line: Document,
    pub(super) buffers: Buffers,
}

#[derive(Debug)]
pub(super) struct Buffers {
    bytes: Bytes,
    /// The offset of each buffer, and the end of the last. [`MESSAGE_BYTES`] fits into 32 bits.
    bounds: Vec<u32>,
}

impl Buffers {
    pub(super) const fn count(&self) -> usize {
        self.bounds.len() - 1
    }

    pub(super) fn get(&self, index: usize) -> Bytes {
        self.bytes
            .slice(self.bounds[index] as usize..self.bounds[index + 1] as usize)
    }
}

/// The part of a reply that comes next.
#[derive(Debug)]
pub(super) enum Reader {
    Line(Vec<u8>),
    Piece {
        missing: usize,
    },
    Buffers {
        line: Document,
        bounds: Vec<u32>,
        total: usize,
        bytes: Vec<u8>,
    },
}

impl Default for Reader {
    fn default() -> Self {
        Self::Line(Vec::new())
    }
}

impl Reader {
    /// The bytes of the message so far.
    pub(super) const fn size(&self) -> usize {
        match self {
            Self::Line(line) => line.len(),
            Self::Piece { .. } => 0,
            Self::Buffers { line, bytes, .. } => line.size() + bytes.len(),
        }
    }

    /// How many bytes of buffers must still follow a complete line.
    pub(super) const fn missing_buffer_bytes(&self) -> usize {
        match self {
            Self::Buffers { total, bytes, .. } => *total - bytes.len(),
            Self::Line(_) | Self::Piece { .. } => 0,
        }
    }

    /// Whether `input` completes a line, which must then be parsed.
    pub(super) fn parses(&self, input: &[u8]) -> bool {
        matches!(self, Self::Line(_)) && line_of(input).ends_with(b"\n")
    }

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
                    append(line, &part, LINE_BYTES + 1)?;
                    if is_whole {
                        let line = Document::parse(take(line).into()).map_err(|invalid| invalid.to_string())?;
                        *self = Self::after(line)?;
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
                Self::Buffers { total, bytes, .. } => {
                    if bytes.len() + input.len() > *total {
                        return Err("it continues after its message".to_owned());
                    }
                    append(bytes, &take(input), *total)?;
                }
            }
        }
        Ok(None)
    }

    fn after(line: Document) -> Result<Self, String> {
        let root = line.root();
        if root.get("value").is_none() && root.get("error").is_none() {
            let size = root.get("piece").ok_or("it has neither a value nor an error")?;
            let missing = size.number().ok_or("a piece has an invalid size")?;
            return Ok(Self::Piece { missing });
        }
        let invalid = "its buffers have invalid sizes";
        let sizes = root
            .get("buffers")
            .map(|sizes| sizes.items().ok_or(invalid))
            .transpose()?;
        let (mut bounds, mut total) = (vec![0], 0_usize);
        for size in sizes.into_iter().flatten().map(Value::number) {
            if bounds.len() > BUFFERS {
                return Err(format!("it has more than {BUFFERS} buffers (BUFFERS)"));
            }
            total = total.saturating_add(size.ok_or(invalid)?);
            if total > MESSAGE_BYTES {
                return Err(format!("its buffers exceed {MESSAGE_BYTES} bytes (MESSAGE_BYTES)"));
            }
            bounds.push(total as u32);
        }
        Ok(Self::Buffers {
            line,
            bounds,
            total,
            bytes: Vec::new(),
        })
    }

    /// Returns the message, once the reply has ended.
    pub(super) fn finish(self) -> Result<Message, String> {
        match self {
            Self::Buffers {
                line,
                bounds,
                total,
                bytes,
            } if bytes.len() == total => {
                let buffers = Buffers {
                    bytes: bytes.into(),
                    bounds,
                };
                Ok(Message { line, buffers })
            }
            _ => Err("it ends without a complete message".to_owned()),
        }
    }
}

/// Appends to a vector that will have at most `length_max` bytes. Under a memory limit, it fails instead of aborting.
fn append(bytes: &mut Vec<u8>, more: &[u8], length_max: usize) -> Result<(), String> {
    if bytes.spare_capacity_mut().len() < more.len() {
        let growth = bytes.len().max(more.len()).min(length_max - bytes.len());
        bytes
            .try_reserve_exact(growth)
            .map_err(|_| "it does not fit into the client's memory")?;
    }
    bytes.extend_from_slice(more);
    Ok(())
}
