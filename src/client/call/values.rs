//! Writes the values of a reply as plain JSON, without markers. `man/source/notes/client.txt` lists the forms.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use zhit_core::text::quoted;

use super::arrays::Numbers;
use super::integers;
use super::json::{Json, check_text, separate, write_key, write_text};
use crate::client::wire::{DEPTH, FRACTION_BITS};

/// An integer with more hexadecimal digits stays hexadecimal, because the conversion takes quadratic time.
const CONVERTED_DIGITS_MAX: usize = 32_768;

const SECONDS_PER_DAY: i128 = 86_400;
const MICROS_PER_SECOND: i128 = 1_000_000;

/// The type of a marker, or `None` for any other value.
pub(super) fn kind_of(value: &Json) -> Option<&[u8]> {
    value.get("$").map(|kind| kind.as_text().unwrap_or_default())
}

pub(super) fn is_bytes(value: &Json) -> bool {
    matches!(kind_of(value), Some(b"bytes" | b"bytearray"))
}

pub(super) fn is_text(value: &Json) -> bool {
    value.as_text().is_some() || kind_of(value) == Some(b"str")
}

/// Decodes the values of one message.
pub(super) struct Decoder {
    /// Each buffer can be taken only once, so a small reply cannot multiply its size.
    buffers: Vec<Option<Bytes>>,
}

impl Decoder {
    pub(super) fn new(buffers: Vec<Bytes>) -> Self {
        let buffers = buffers.into_iter().map(Some).collect();
        Self { buffers }
    }

    /// Takes the buffer to which a marker refers.
    pub(super) fn buffer(&mut self, marker: &Json) -> Result<Bytes, String> {
        let index = marker.get("v").and_then(Json::as_number::<usize>);
        let buffer = index.and_then(|index| self.buffers.get_mut(index)?.take());
        buffer.ok_or_else(|| "a marker's buffer is missing or shared".to_owned())
    }

    pub(super) fn text(&mut self, value: &Json) -> Result<Bytes, String> {
        match value {
            Json::Text(text) => Ok(text.clone()),
            _ if is_text(value) => {
                let text = self.buffer(value)?;
                check_text(&text)?;
                Ok(text)
            }
            _ => Err("a required text is missing".to_owned()),
        }
    }

    /// Writes a value that lies inside `depth` others.
    pub(super) fn write(&mut self, value: &Json, depth: usize, out: &mut Vec<u8>) -> Result<(), String> {
        if depth > DEPTH {
            return Err(format!("a value is nested more than {DEPTH} levels deep (DEPTH)"));
        }
        match (kind_of(value), value) {
            (Some(kind), _) => self.marker(kind, value, depth, out)?,
            (None, Json::Array(items)) => self.items(items, depth, out)?,
            (None, Json::Object(fields)) => self.fields(fields, depth, out)?,
            (None, scalar) => scalar.write(out),
        }
        Ok(())
    }

    fn items(&mut self, items: &[Json], depth: usize, out: &mut Vec<u8>) -> Result<(), String> {
        out.push(b'[');
        for item in items {
            separate(out);
            self.write(item, depth + 1, out)?;
        }
        out.push(b']');
        Ok(())
    }

    fn fields(&mut self, fields: &[(Bytes, Json)], depth: usize, out: &mut Vec<u8>) -> Result<(), String> {
        out.push(b'{');
        for (key, value) in fields {
            write_key(key, out);
            self.write(value, depth + 1, out)?;
        }
        out.push(b'}');
        Ok(())
    }

    fn marker(&mut self, kind: &[u8], marker: &Json, depth: usize, out: &mut Vec<u8>) -> Result<(), String> {
        let invalid = || {
            format!(
                "the marker {} is unknown or invalid",
                quoted(&String::from_utf8_lossy(kind))
            )
        };
        let content = marker.get("v").ok_or_else(invalid)?;
        match (kind, content) {
            (b"bytes" | b"bytearray", _) => write_base64(&self.buffer(marker)?, out),
            (b"str", _) => write_text(&self.text(marker)?, out),
            (b"int", Json::Text(hex)) => out.extend(integer(hex).ok_or_else(invalid)?.bytes()),
            (b"float", Json::Text(name)) if matches!(&name[..], b"nan" | b"inf" | b"-inf") => content.write(out),
            (b"decimal" | b"uuid" | b"date" | b"time" | b"datetime" | b"path" | b"enum", Json::Text(_))
            | (b"enum" | b"handle" | b"generator", Json::Number(_)) => content.write(out),
            (b"fraction", Json::Array(parts)) if parts.len() == 2 && parts.iter().all(exceeds_fraction_bits) => {
                return Err(format!("a fraction has more than {FRACTION_BITS} bits (FRACTION_BITS)"));
            }
            (b"complex" | b"fraction", Json::Array(parts)) if parts.len() == 2 => self.items(parts, depth, out)?,
            (b"tuple" | b"set" | b"frozenset", Json::Array(items)) => self.items(items, depth, out)?,
            (b"dataclass" | b"namedtuple", Json::Object(fields)) => self.fields(fields, depth, out)?,
            (b"dict", Json::Array(pairs)) => {
                let pairs: Option<Vec<_>> = pairs.iter().map(|pair| pair.as_array()?.try_into().ok()).collect();
                self.dict(&pairs.ok_or_else(invalid)?, depth, out)?;
            }
            (b"timedelta", Json::Array(parts)) => out.extend(seconds(parts).ok_or_else(invalid)?.bytes()),
            (b"ndarray" | b"npscalar", _) => {
                let (dtype, shape) = marker.get("dtype").zip(marker.get("shape")).ok_or_else(invalid)?;
                let data = self.buffer(marker)?;
                if let Some(numbers) = dtype.as_text().and_then(Numbers::of) {
                    return numbers.write(shape, &data, out);
                }
                out.push(b'{');
                for (key, value) in [(b"dtype", dtype), (b"shape", shape)] {
                    write_key(key, out);
                    self.write(value, depth + 1, out)?;
                }
                write_key(b"data", out);
                write_base64(&data, out);
                out.push(b'}');
            }
            _ => return Err(invalid()),
        }
        Ok(())
    }

    /// Writes an object if all keys are text. Otherwise it writes pairs, because the keys 1 and "1" would collide.
    fn dict(&mut self, pairs: &[&[Json; 2]], depth: usize, out: &mut Vec<u8>) -> Result<(), String> {
        if pairs.iter().all(|[key, _]| is_text(key)) {
            out.push(b'{');
            for [key, value] in pairs {
                write_key(&self.text(key)?, out);
                self.write(value, depth + 1, out)?;
            }
            out.push(b'}');
        } else {
            out.push(b'[');
            for pair in pairs {
                separate(out);
                self.items(*pair, depth, out)?;
            }
            out.push(b']');
        }
        Ok(())
    }
}

fn write_base64(bytes: &[u8], out: &mut Vec<u8>) {
    out.push(b'"');
    out.extend_from_slice(STANDARD.encode(bytes).as_bytes());
    out.push(b'"');
}

fn integer(hex: &[u8]) -> Option<String> {
    let (sign, digits) = hex.strip_prefix(b"-").map_or(("", hex), |digits| ("-", digits));
    if digits.len() <= CONVERTED_DIGITS_MAX {
        return integers::convert::<16, 10>(hex);
    }
    let is_valid = digits.iter().all(u8::is_ascii_hexdigit);
    is_valid.then(|| format!("\"{sign}0x{}\"", String::from_utf8_lossy(digits)))
}

fn exceeds_fraction_bits(part: &Json) -> bool {
    let hex = part.get("v").and_then(Json::as_text).unwrap_or_default();
    hex.strip_prefix(b"-").unwrap_or(hex).len() * 4 > FRACTION_BITS
}

/// The exact length of a `timedelta`.
fn seconds(parts: &[Json]) -> Option<String> {
    let [days, seconds, micros] = parts else { return None };
    let number = |part: &Json| part.as_number::<i64>().map(i128::from);
    let total = (number(days)? * SECONDS_PER_DAY + number(seconds)?) * MICROS_PER_SECOND + number(micros)?;
    let sign = if total < 0 { "-" } else { "" };
    let text = format!(
        "{sign}{}.{:06}",
        total.abs() / MICROS_PER_SECOND,
        total.abs() % MICROS_PER_SECOND
    );
    Some(text.trim_end_matches('0').trim_end_matches('.').to_owned())
}
