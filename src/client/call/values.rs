//! Checks the values of a reply, and passes them on as plain JSON without markers.
//! `man/source/notes/client.txt` lists the forms.

use bytes::Bytes;
use zhit_core::text::quoted;

use super::arrays::{Array, ItemType};
use super::chunks::Token;
use super::document::{Kind, Value};
use super::json::check_text;
use super::reader::Buffers;
use crate::client::wire::{DEPTH, FRACTION_BITS};

const SECONDS_PER_DAY: i128 = 86_400;
const MICROS_PER_SECOND: i128 = 1_000_000;

/// The type of a marker, or `None` for any other value.
pub(super) fn marker_of(value: Value<'_>) -> Option<Bytes> {
    value.get("$").map(|kind| kind.text().unwrap_or_default())
}

pub(super) fn is_bytes(value: Value<'_>) -> bool {
    matches!(marker_of(value).as_deref(), Some(b"bytes" | b"bytearray"))
}

pub(super) fn is_text(value: Value<'_>) -> bool {
    value.kind() == Kind::Text || marker_of(value).as_deref() == Some(b"str")
}

/// Decodes the values of one message.
pub(super) struct Decoder<'a> {
    buffers: &'a Buffers,
    /// Each buffer can be taken only once, so a small reply cannot multiply its size.
    is_taken: Vec<bool>,
    out: &'a mut dyn FnMut(Token<'_>),
}

impl<'a> Decoder<'a> {
    pub(super) fn new(buffers: &'a Buffers, out: &'a mut dyn FnMut(Token<'_>)) -> Self {
        let is_taken = vec![false; buffers.count()];
        Self { buffers, is_taken, out }
    }

    pub(super) fn put(&mut self, token: Token<'_>) {
        (self.out)(token);
    }

    /// Takes the buffer to which a marker refers.
    pub(super) fn buffer(&mut self, marker: Value<'_>) -> Result<Bytes, String> {
        let index = marker.get("v").and_then(Value::number::<usize>);
        let index = index.filter(|index| self.is_taken.get(*index) == Some(&false));
        let index = index.ok_or("a marker's buffer is missing or shared")?;
        self.is_taken[index] = true;
        Ok(self.buffers.get(index))
    }

    pub(super) fn text(&mut self, value: Option<Value<'_>>) -> Result<Bytes, String> {
        let value = value
            .filter(|value| is_text(*value))
            .ok_or("a required text is missing")?;
        if let Some(text) = value.text() {
            return Ok(text);
        }
        let text = self.buffer(value)?;
        check_text(&text)?;
        Ok(text)
    }

    /// Writes a value that lies inside `depth` others.
    pub(super) fn write(&mut self, value: Value<'_>, depth: usize) -> Result<(), String> {
        if depth > DEPTH {
            return Err(format!("a value is nested more than {DEPTH} levels deep (DEPTH)"));
        }
        match value.kind() {
            Kind::Array => self.items(value.items().into_iter().flatten(), depth),
            Kind::Object => match marker_of(value) {
                Some(kind) => self.marker(&kind, value, depth),
                None => self.fields(value.fields().into_iter().flatten(), depth),
            },
            Kind::Null | Kind::Bool | Kind::Number | Kind::Text => {
                self.put(Token::Scalar(value));
                Ok(())
            }
        }
    }

    /// Writes entries with commas between them.
    fn list<T>(
        &mut self,
        open: &str,
        close: &str,
        entries: impl Iterator<Item = T>,
        write: impl Fn(&mut Self, T) -> Result<(), String>,
    ) -> Result<(), String> {
        self.put(Token::Literal(open));
        for (index, entry) in entries.enumerate() {
            if index > 0 {
                self.put(Token::Literal(","));
            }
            write(self, entry)?;
        }
        self.put(Token::Literal(close));
        Ok(())
    }

    fn items<'v>(&mut self, items: impl Iterator<Item = Value<'v>>, depth: usize) -> Result<(), String> {
        self.list("[", "]", items, |decoder, item| decoder.write(item, depth + 1))
    }

    /// Writes an object. Each key must be text.
    fn fields<'v>(&mut self, fields: impl Iterator<Item = [Value<'v>; 2]>, depth: usize) -> Result<(), String> {
        self.list("{", "}", fields, |decoder, [key, value]| {
            decoder.write(key, depth)?;
            decoder.put(Token::Literal(":"));
            decoder.write(value, depth + 1)
        })
    }

    fn marker(&mut self, kind: &[u8], marker: Value<'_>, depth: usize) -> Result<(), String> {
        let invalid = || {
            format!(
                "the marker {} is unknown or invalid",
                quoted(&String::from_utf8_lossy(kind))
            )
        };
        let content = marker.get("v").ok_or_else(invalid)?;
        match (kind, content.kind()) {
            (b"bytes" | b"bytearray", _) => {
                let bytes = self.buffer(marker)?;
                self.put(Token::Base64(&bytes));
            }
            (b"str", _) => {
                let text = self.text(Some(marker))?;
                self.put(Token::Text(&text));
            }
            (b"int", _) => self.put(Token::Integer(
                &content.text().filter(|hex| is_hex(hex)).ok_or_else(invalid)?,
            )),
            (b"float", _) if matches!(content.text().as_deref(), Some(b"nan" | b"inf" | b"-inf")) => {
                self.put(Token::Scalar(content));
            }
            (b"decimal" | b"uuid" | b"date" | b"time" | b"datetime" | b"path" | b"enum", Kind::Text)
            | (b"enum" | b"handle" | b"generator", Kind::Number) => self.put(Token::Scalar(content)),
            (b"complex" | b"fraction", _) => {
                let parts = content.tuple::<2>().ok_or_else(invalid)?;
                if kind == b"fraction" && parts.into_iter().all(exceeds_fraction_bits) {
                    return Err(format!("a fraction has more than {FRACTION_BITS} bits (FRACTION_BITS)"));
                }
                self.items(parts.into_iter(), depth)?;
            }
            (b"tuple" | b"set" | b"frozenset", _) => self.items(content.items().ok_or_else(invalid)?, depth)?,
            (b"dataclass" | b"namedtuple", _) => self.fields(content.fields().ok_or_else(invalid)?, depth)?,
            (b"dict", _) => {
                let pairs = content.items().ok_or_else(invalid)?.map(Value::tuple::<2>);
                let has_text_keys = pairs
                    .clone()
                    .try_fold(true, |so_far, pair| Some(is_text(pair?[0]) && so_far));
                // Other keys need pairs, because 1 and "1" would collide in an object.
                if has_text_keys.ok_or_else(invalid)? {
                    self.fields(pairs.flatten(), depth)?;
                } else {
                    self.list("[", "]", pairs.flatten(), |decoder, pair| {
                        decoder.items(pair.into_iter(), depth)
                    })?;
                }
            }
            (b"timedelta", _) => self.put(Token::Literal(&seconds(content).ok_or_else(invalid)?)),
            (b"ndarray" | b"npscalar", _) => {
                let (dtype, shape) = marker.get("dtype").zip(marker.get("shape")).ok_or_else(invalid)?;
                let data = self.buffer(marker)?;
                self.array(dtype, shape, data, depth)?;
            }
            _ => return Err(invalid()),
        }
        Ok(())
    }

    fn array(&mut self, dtype: Value<'_>, shape: Value<'_>, data: Bytes, depth: usize) -> Result<(), String> {
        if let Some(numbers) = dtype.text().and_then(|dtype| ItemType::of(&dtype)) {
            self.put(Token::Array(&Array::new(numbers, shape, data)?));
            return Ok(());
        }
        self.put(Token::Literal(r#"{"dtype":"#));
        self.write(dtype, depth + 1)?;
        self.put(Token::Literal(r#","shape":"#));
        self.write(shape, depth + 1)?;
        self.put(Token::Literal(r#","data":"#));
        self.put(Token::Base64(&data));
        self.put(Token::Literal("}"));
        Ok(())
    }
}

fn is_hex(number: &[u8]) -> bool {
    let digits = number.trim_prefix(b"-");
    !digits.is_empty() && digits.iter().all(u8::is_ascii_hexdigit)
}

fn exceeds_fraction_bits(part: Value<'_>) -> bool {
    let hex = part.get("v").and_then(Value::text).unwrap_or_default();
    hex.trim_prefix(b"-").len() * 4 > FRACTION_BITS
}

/// The exact length of a `timedelta`.
fn seconds(parts: Value<'_>) -> Option<String> {
    let [days, seconds, micros] = parts.tuple::<3>()?.map(|part| part.number::<i64>().map(i128::from));
    let total = (days? * SECONDS_PER_DAY + seconds?) * MICROS_PER_SECOND + micros?;
    let sign = if total < 0 { "-" } else { "" };
    let text = format!(
        "{sign}{}.{:06}",
        total.abs() / MICROS_PER_SECOND,
        total.abs() % MICROS_PER_SECOND
    );
    Some(text.trim_end_matches('0').trim_end_matches('.').to_owned())
}
