//! Writes a numeric `ndarray` as nested JSON arrays.

use std::io::{self, Write as _};

use bytes::Bytes;

use super::chunks::Chunks;
use super::document::Value;

/// numpy's own limit.
const DIMENSIONS_MAX: usize = 64;

#[derive(Clone, Copy)]
enum Kind {
    Bool,
    Signed,
    Unsigned,
    Float,
    Complex,
}

/// The type of an array's items.
#[derive(Clone, Copy)]
pub(super) struct ItemType {
    kind: Kind,
    size: usize,
    is_big_endian: bool,
}

impl ItemType {
    /// Parses a dtype such as `<f8`. `None`: JSON has no numbers for it.
    pub(super) fn of(dtype: &[u8]) -> Option<Self> {
        let [order @ (b'<' | b'>' | b'|'), kind, size @ ..] = dtype else {
            return None;
        };
        let size = str::from_utf8(size).ok()?.parse().ok()?;
        let kind = match (kind, size) {
            (b'b', 1) => Kind::Bool,
            (b'i', 1 | 2 | 4 | 8) => Kind::Signed,
            (b'u', 1 | 2 | 4 | 8) => Kind::Unsigned,
            (b'f', 2 | 4 | 8) => Kind::Float,
            (b'c', 8 | 16) => Kind::Complex,
            _ => return None,
        };
        let is_big_endian = *order == b'>';
        Some(Self {
            kind,
            size,
            is_big_endian,
        })
    }

    fn item(self, data: &[u8], out: &mut Vec<u8>) -> io::Result<()> {
        match self.kind {
            Kind::Bool => write!(out, "{}", self.bits(data) != 0),
            Kind::Unsigned => write!(out, "{}", self.bits(data)),
            Kind::Signed => {
                let unused = 64 - 8 * self.size;
                write!(out, "{}", (self.bits(data) << unused).cast_signed() >> unused)
            }
            Kind::Float => self.float(data, out),
            Kind::Complex => {
                let (real, imaginary) = data.split_at(self.size / 2);
                out.push(b'[');
                self.float(real, out)?;
                out.push(b',');
                self.float(imaginary, out)?;
                out.write_all(b"]")
            }
        }
    }

    fn bits(self, data: &[u8]) -> u64 {
        let append = |bits: u64, byte: &u8| bits << 8 | u64::from(*byte);
        if self.is_big_endian {
            data.iter().fold(0, append)
        } else {
            data.iter().rfold(0, append)
        }
    }

    fn float(self, data: &[u8], out: &mut Vec<u8>) -> io::Result<()> {
        let bits = self.bits(data);
        let number = match data.len() {
            2 => half_precision(bits as u16),
            4 => f32::from_bits(bits as u32).into(),
            _ => f64::from_bits(bits),
        };
        if number.is_finite() {
            write!(out, "{number:?}")
        } else {
            write!(out, "\"{}\"", number.to_string().to_lowercase())
        }
    }
}

/// An array whose shape matches its buffer.
pub(super) struct Array {
    item_type: ItemType,
    shape: Vec<usize>,
    data: Bytes,
}

impl Array {
    pub(super) fn new(item_type: ItemType, shape: Value<'_>, data: Bytes) -> Result<Self, String> {
        let counts = shape.items().map(|counts| counts.take(DIMENSIONS_MAX + 1));
        let shape: Option<Vec<usize>> = counts.and_then(|counts| counts.map(Value::number).collect());
        let shape = shape.filter(|shape| shape.len() <= DIMENSIONS_MAX);
        let shape =
            shape.filter(|shape| shape.iter().copied().fold(item_type.size, usize::saturating_mul) == data.len());
        let shape = shape.ok_or("an array's shape does not match its buffer")?;
        Ok(Self { item_type, shape, data })
    }

    pub(super) fn write(&self, out: &mut Chunks<'_>) {
        if self.data.is_empty() {
            // The shape may claim any number of empty rows.
            out.room().extend(b"[]");
        } else {
            self.rows(&self.shape, &self.data, out);
        }
    }

    fn rows(&self, shape: &[usize], data: &[u8], out: &mut Chunks<'_>) {
        let [count, inner @ ..] = shape else {
            // Writing to a vector cannot fail.
            let _ = self.item_type.item(data, out.room());
            return;
        };
        for (index, row) in data.chunks(data.len() / count).enumerate() {
            out.room().push(if index == 0 { b'[' } else { b',' });
            self.rows(inner, row, out);
        }
        out.room().push(b']');
    }
}

/// Decodes IEEE 754's binary16: a sign, five bits of exponent and ten bits of fraction.
fn half_precision(bits: u16) -> f64 {
    let magnitude = match (bits >> 10 & 0x1f, bits & 0x3ff) {
        (0, fraction) => f64::from(fraction) * 2f64.powi(-24),
        (0x1f, 0) => f64::INFINITY,
        (0x1f, _) => f64::NAN,
        (exponent, fraction) => f64::from(0x400 | fraction) * 2f64.powi(i32::from(exponent) - 25),
    };
    if bits >> 15 == 0 { magnitude } else { -magnitude }
}
