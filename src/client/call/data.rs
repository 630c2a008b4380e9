//! Encodes the user's JSON so that the server neither finds a marker in it nor rounds an integer.

use bytes::Bytes;
use serde::de::IgnoredAny;

use super::document::{Document, Kind, Value};
use super::integers;
use super::json::{Json, separate, write_text};
use super::syntax::Invalid;
use crate::client::wire::DEPTH;

/// Larger integers travel as markers.
const PLAIN_INTEGER_MAX: u64 = (1 << 53) - 1;

/// Converting an integer takes quadratic time. Linux allows no longer word in a command line.
const INTEGER_DIGITS_MAX: usize = 128 * 1024;

/// Where the JSON was written.
#[derive(Clone, Copy)]
pub(super) enum Origin {
    Shell,
    File,
}

pub(super) fn encode(source: &Bytes, origin: Origin) -> Result<Json, String> {
    let document = Document::parse(source.clone()).map_err(|invalid| explain(source, invalid, origin))?;
    let mut out = Vec::new();
    write(document.root(), 0, &mut out)?;
    Ok(Json::Written(out.into()))
}

fn explain(source: &[u8], invalid: Invalid, origin: Origin) -> String {
    let cause = match (invalid, serde_json::from_slice::<IgnoredAny>(source)) {
        (Invalid::Syntax { .. }, Err(error)) => format!("invalid JSON: {error}"),
        _ => invalid.to_string(),
    };
    match (invalid, origin) {
        (Invalid::Syntax { .. }, Origin::Shell) => format!("{cause}; put the JSON in single quotes, or use = for text"),
        (Invalid::Encoding, Origin::File) => format!("{cause}; save the file as UTF-8"),
        _ => cause,
    }
}

fn write(value: Value<'_>, depth: usize, out: &mut Vec<u8>) -> Result<(), String> {
    if matches!(value.kind(), Kind::Array | Kind::Object) && depth == DEPTH {
        return Err(format!("it is nested more than {DEPTH} levels deep (DEPTH)"));
    }
    if let Some(items) = value.items() {
        write_array(items, depth, out)?;
    } else if let Some(fields) = value.fields() {
        if value.get("$").is_some() {
            out.extend(br#"{"$":"dict","v":["#);
            for pair in fields {
                separate(out);
                write_array(pair.into_iter(), depth, out)?;
            }
            out.extend(b"]}");
        } else {
            out.push(b'{');
            for [key, item] in fields {
                separate(out);
                write(key, depth, out)?;
                out.push(b':');
                write(item, depth + 1, out)?;
            }
            out.push(b'}');
        }
    } else if let Some(text) = value.text() {
        write_text(&text, out);
    } else if let Some(hex) = large_integer(value)? {
        marker("int", Json::text(hex)).write(out);
    } else {
        out.extend_from_slice(value.written);
    }
    Ok(())
}

fn write_array<'a>(items: impl Iterator<Item = Value<'a>>, depth: usize, out: &mut Vec<u8>) -> Result<(), String> {
    out.push(b'[');
    for item in items {
        separate(out);
        write(item, depth + 1, out)?;
    }
    out.push(b']');
    Ok(())
}

/// The hexadecimal digits of an integer that needs a marker.
fn large_integer(value: Value<'_>) -> Result<Option<String>, String> {
    let is_integer = value.written.iter().all(|byte| matches!(byte, b'-' | b'0'..=b'9'));
    if !is_integer
        || value
            .number::<i64>()
            .is_some_and(|number| number.unsigned_abs() <= PLAIN_INTEGER_MAX)
    {
        return Ok(None);
    }
    if value.written.len() > INTEGER_DIGITS_MAX {
        return Err(format!(
            "an integer has more than {INTEGER_DIGITS_MAX} digits; pass it as text"
        ));
    }
    Ok(integers::convert::<10, 16>(value.written))
}

pub(super) fn marker(kind: &str, content: Json) -> Json {
    Json::object([("$", Json::text(kind)), ("v", content)])
}
