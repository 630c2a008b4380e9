//! Turns the `types` of a reply to `list` into source code.

use bytes::Bytes;
use zhit_codegen::{Description, Language, Options};

use super::chunks::Chunks;
use super::reader::Message;
use super::values::Decoder;

/// The source code that `--methods` writes instead of a list.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Codegen {
    /// The value of `--format`.
    pub language: Language,
    /// The names in the code, which must have passed their check.
    pub options: Options,
}

impl Codegen {
    /// An error is a whole message for the user.
    pub(super) fn write(&self, message: &Message) -> Result<Bytes, String> {
        let types = message.line.root().get("types").ok_or(
            "cannot generate code: the server does not describe its types; \
             serve it with zhit_methods.h, zhit.hpp or python -m zhit.host",
        )?;
        let invalid = |why: String| format!("cannot read the server's types: {why}");
        // Long texts and large integers arrive as markers.
        let mut json = Vec::new();
        let collect = &mut |_, bytes: Bytes| json.extend_from_slice(&bytes);
        let mut chunks = Chunks::new(collect);
        let written = Decoder::new(&message.buffers, &mut |token| chunks.add(token)).write(types, 0);
        written.map_err(invalid)?;
        chunks.flush();
        let types = serde_json::from_slice(&json).map_err(|error| invalid(error.to_string()))?;
        let description = Description::parse(&types)?;
        Ok(Bytes::from(match self.language {
            Language::Java => zhit_codegen::java(&description, &self.options)?,
            Language::TypeScript => zhit_codegen::typescript(&description, &self.options),
        }))
    }
}
