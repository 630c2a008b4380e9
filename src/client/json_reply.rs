//! A reply as `zhit client --format json` prints it. `man/source/json/client.txt` documents the keys.
//!
//! The object is written in three parts, so that a large body can be encoded while it is written. Its JSON can be six
//! times as long, and building that would exhaust memory and delay the client's heartbeats.

use std::io::{self, Write};

use serde::Serialize;

use crate::term::json;

/// The largest body. The client holds all of it, because only its end shows whether it is text.
pub(super) const BODY_BYTES_MAX: u64 = 64 << 20;

/// The status of a request that succeeded, but whose reply exceeds [`BODY_BYTES_MAX`].
pub(super) const TOO_LARGE: &str = "too large";

/// The number of bytes that are converted to hexadecimal digits at a time.
const HEX_STEP_BYTES: usize = 4096;

/// The keys that precede the body.
#[derive(Debug, Serialize)]
pub(super) struct Head {
    pub(super) seq: u64,
    pub(super) status: String,
    pub(super) bytes: u64,
    pub(super) elapsed_ms: f64,
    pub(super) slot: String,
}

impl Head {
    /// Returns the object without its closing brace.
    pub(super) fn start(&self) -> String {
        let mut text = json::line(self);
        text.truncate(text.len() - "}\n".len());
        text
    }
}

/// Writes the key `body`, or `body_hex` if the body is not text.
pub(super) fn write_body(body: &[u8], out: &mut impl Write) -> io::Result<()> {
    if let Ok(text) = str::from_utf8(body) {
        out.write_all(b",\"body\":")?;
        return Ok(serde_json::to_writer(out, text)?);
    }
    out.write_all(b",\"body_hex\":\"")?;
    for part in body.chunks(HEX_STEP_BYTES) {
        out.write_all(json::hex(part).as_bytes())?;
    }
    out.write_all(b"\"")
}

/// Returns the rest of the object's line.
pub(super) fn end(note: &str) -> String {
    if note.is_empty() {
        "}\n".to_owned()
    } else {
        format!(",\"note\":{}}}\n", json::line(note).trim_end())
    }
}

/// Explains why a reply of this size is missing from its object.
pub(super) fn too_large(bytes: u64) -> String {
    format!(
        "cannot print the reply as JSON: the request ran, but its {bytes} bytes exceed {} MiB; \
         omit --json (--format json) to receive replies of any size",
        BODY_BYTES_MAX >> 20
    )
}
