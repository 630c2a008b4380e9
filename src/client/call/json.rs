//! Writes the JSON of requests and errors. `serde_json` would sort keys and reject lone surrogates.

use std::io::Write as _;

use bytes::Bytes;

/// A JSON value. Its texts are UTF-8 in which a lone surrogate takes three bytes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Json {
    /// A value that is already JSON.
    Written(Bytes),
    Text(Bytes),
    Array(Vec<Self>),
    Object(Vec<(Bytes, Self)>),
}

impl Json {
    pub(super) fn text(text: impl AsRef<[u8]>) -> Self {
        Self::Text(Bytes::copy_from_slice(text.as_ref()))
    }

    pub(super) fn number(number: u64) -> Self {
        Self::Written(number.to_string().into())
    }

    pub(super) fn object(fields: impl IntoIterator<Item = (&'static str, Self)>) -> Self {
        Self::Object(fields.into_iter().map(|(key, value)| (key.into(), value)).collect())
    }

    /// The text that this object has under `key`.
    pub(super) fn text_at(&self, key: &str) -> Option<&[u8]> {
        let Self::Object(fields) = self else { return None };
        match fields.iter().find(|(name, _)| name == key)? {
            (_, Self::Text(text)) => Some(text),
            _ => None,
        }
    }

    /// The value on one line, with a line feed.
    pub(super) fn line(&self) -> Bytes {
        let mut out = Vec::new();
        self.write(&mut out);
        out.push(b'\n');
        out.into()
    }

    pub(super) fn write(&self, out: &mut Vec<u8>) {
        match self {
            Self::Written(json) => out.extend_from_slice(json),
            Self::Text(text) => write_text(text, out),
            Self::Array(items) => {
                out.push(b'[');
                for item in items {
                    separate(out);
                    item.write(out);
                }
                out.push(b']');
            }
            Self::Object(fields) => {
                out.push(b'{');
                for (key, value) in fields {
                    separate(out);
                    write_text(key, out);
                    out.push(b':');
                    value.write(out);
                }
                out.push(b'}');
            }
        }
    }
}

/// Writes a comma, unless an array or object has just begun.
pub(super) fn separate(out: &mut Vec<u8>) {
    if !matches!(out.last(), Some(b'[' | b'{')) {
        out.push(b',');
    }
}

pub(super) fn write_text(text: &[u8], out: &mut Vec<u8>) {
    out.push(b'"');
    write_escaped(text, out);
    out.push(b'"');
}

/// Writes the content of a string. Lone surrogates are escaped, so the result is valid UTF-8.
pub(super) fn write_escaped(mut text: &[u8], out: &mut Vec<u8>) {
    while let [byte, rest @ ..] = text {
        if let Some((unit, rest)) = split_surrogate(text) {
            let _ = write!(out, "\\u{unit:04x}");
            text = rest;
            continue;
        }
        match byte {
            b'"' | b'\\' => out.extend([b'\\', *byte]),
            b'\n' => out.extend(b"\\n"),
            b'\r' => out.extend(b"\\r"),
            b'\t' => out.extend(b"\\t"),
            ..b' ' => out.extend(format!("\\u{byte:04x}").bytes()),
            _ => out.push(*byte),
        }
        text = rest;
    }
}

/// Accepts UTF-8 with lone surrogates.
pub(super) fn check_text(mut text: &[u8]) -> Result<(), String> {
    while let Err(error) = str::from_utf8(text) {
        (_, text) = split_surrogate(&text[error.valid_up_to()..]).ok_or("its text is not UTF-8")?;
    }
    Ok(())
}

fn split_surrogate(text: &[u8]) -> Option<(u16, &[u8])> {
    let [0xed, high @ 0xa0..=0xbf, low @ 0x80..=0xbf, rest @ ..] = text else {
        return None;
    };
    Some((0xd000 | u16::from(high & 0x3f) << 6 | u16::from(low & 0x3f), rest))
}
