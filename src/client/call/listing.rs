//! Turns the `types` of a reply to `list` into source code, or into the changes since an earlier release.

use bytes::Bytes;
use serde_json::{Value, json};
use zhit_codegen::{Change, Description, Language, Options, breaking_changes};
use zhit_core::text::{self, TextPosition};

use super::chunks::Chunks;
use super::reader::Message;
use super::values::Decoder;
use crate::term::Format;

/// What `--methods` prints instead of the signatures.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Listing {
    /// Source code. The options must have passed their check.
    Code(Language, Options),
    /// The changes that break the callers of this release.
    Changes(Box<Description>),
}

impl Listing {
    /// Reads the file of `--compare`. An error is the cause and its fix.
    pub fn since(file: Vec<u8>) -> Result<Self, String> {
        let wrong = |cause: &str| format!("{cause}; save the old release's list with zhit client --methods --json");
        let text = text::decode(file).map_err(|TextPosition { line, column }| {
            wrong(&format!(
                "it is neither UTF-8 nor UTF-16 at line {line}, column {column}"
            ))
        })?;
        if text.trim().is_empty() {
            return Err(wrong("the file is empty"));
        }
        let saved: Value = serde_json::from_str(&text).map_err(|error| wrong(&format!("it is not JSON: {error}")))?;
        // `jq .types` leaves out the signatures, which the comparison does not need.
        let types = match saved.get("types").or_else(|| saved.get("language").and(Some(&saved))) {
            Some(types) => types,
            None if saved.get("error").is_some() => return Err(wrong("it holds the error of a command that failed")),
            None => return Err(wrong("it lists no types")),
        };
        let old = Description::parse(types).map_err(|why| text::one_line(&why).into_owned())?;
        Ok(Self::Changes(Box::new(old)))
    }

    /// Returns the output, and whether it lists a breaking change. An error is a whole message for the user.
    pub(super) fn write(&self, message: &Message, format: Format) -> Result<(Bytes, bool), String> {
        let (text, breaks_callers) = match self {
            Self::Code(language, options) => {
                let description = description_in(message, "generate code")?;
                let code = match language {
                    Language::Java => zhit_codegen::java(&description, options)?,
                    Language::TypeScript => zhit_codegen::typescript(&description, options),
                };
                (code, false)
            }
            Self::Changes(old) => {
                let changes = breaking_changes(old, &description_in(message, "compare the interfaces")?);
                (printed(&changes, format), !changes.is_empty())
            }
        };
        Ok((Bytes::from(text), breaks_callers))
    }
}

fn printed(changes: &[Change], format: Format) -> String {
    match format {
        Format::Json => json!({"changes": changes}).to_string() + "\n",
        Format::Text => changes.iter().map(|change| change.to_string() + "\n").collect(),
    }
}

fn description_in(message: &Message, purpose: &str) -> Result<Description, String> {
    let types = message.line.root().get("types").ok_or_else(|| {
        format!(
            "cannot {purpose}: the server does not describe its types; \
             serve it with zhit_methods.h, zhit.hpp or python -m zhit.host"
        )
    })?;
    let invalid = |why: String| format!("cannot read the server's types: {why}");
    // Long texts and large integers arrive as markers.
    let mut json = Vec::new();
    let collect = &mut |_, bytes: Bytes| json.extend_from_slice(&bytes);
    let mut chunks = Chunks::new(collect);
    let written = Decoder::new(&message.buffers, &mut |token| chunks.add(token)).write(types, 0);
    written.map_err(invalid)?;
    chunks.flush();
    let types = serde_json::from_slice(&json).map_err(|error| invalid(error.to_string()))?;
    Description::parse(&types)
}
