//! Decides how the values of a reply are printed, and which belong to the download.

use bytes::Bytes;
use zhit_core::text::one_line;

use super::Download;
use super::chunks::Token;
use super::document::{Kind, Value};
use super::printing::Stream;
use super::reader::Message;
use super::signatures::Types;
use super::values::{Decoder, is_bytes, is_text};
use crate::term::Format;

/// What has arrived for `--into`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Arrival {
    Unwanted,
    Nothing,
    EmptyPieces,
    Bytes,
    OtherValues,
}

/// When `--into` accepts a download without bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Empty {
    /// `--no-empty`.
    Never,
    /// If the method sent an empty piece, or returned empty bytes.
    #[default]
    IfSent,
    /// `--allow-empty`: even if it sent nothing.
    Always,
}

impl Arrival {
    /// Says why the download must not be stored.
    pub(super) const fn refusal(self, empty: Empty) -> Option<&'static str> {
        match (self, empty) {
            (Self::OtherValues, _) => Some(
                "cannot use --into: the method ran, but neither streamed nor returned bytes; redirect stdout instead",
            ),
            (Self::Nothing | Self::EmptyPieces, Empty::Never) => {
                Some("cannot store the result: the method ran, but produced no bytes; to accept that, omit --no-empty")
            }
            (Self::Nothing, Empty::IfSent) => Some(
                "cannot store the result: the method ran, but neither streamed nor returned bytes; \
                 if that means an empty file, add --allow-empty",
            ),
            (Self::Nothing, Empty::Always) | (Self::Unwanted | Self::EmptyPieces | Self::Bytes, _) => None,
        }
    }
}

/// What the value of a reply is.
#[derive(Clone, Copy, Debug)]
pub(super) enum Role {
    Signatures,
    /// What a method returned.
    Result,
    /// One item of a generator.
    Item,
    /// An array of items.
    Batch,
    /// What a generator returned.
    GeneratorResult,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Results {
    /// `None` if stdout belongs to the download.
    pub(super) format: Option<Format>,
    pub(super) arrival: Arrival,
}

impl Results {
    pub(super) fn new(format: Format, download: Option<&Download>) -> Self {
        Self {
            format: (download != Some(&Download::Stdout)).then_some(format),
            arrival: match download {
                Some(_) => Arrival::Nothing,
                None => Arrival::Unwanted,
            },
        }
    }

    pub(super) fn on_piece(&mut self, bytes: &[u8]) -> Result<(), String> {
        if self.arrival == Arrival::Unwanted {
            return Err("it has pieces, which only --into accepts".to_owned());
        }
        let has_bytes = self.arrival == Arrival::Bytes || !bytes.is_empty();
        self.arrival = if has_bytes {
            Arrival::Bytes
        } else {
            Arrival::EmptyPieces
        };
        Ok(())
    }

    /// Passes the output for a message to `out`, up to its first invalid value.
    pub(super) fn write(
        &mut self,
        role: Role,
        message: &Message,
        out: &mut dyn FnMut(Token<'_>),
    ) -> Result<(), String> {
        let decoder = &mut Decoder::new(&message.buffers, out);
        let line = message.line.root();
        let value = line.get("value").ok_or("it has no value")?;
        match role {
            Role::Signatures => self.signatures(value, line, decoder),
            Role::Result => self.result(value, decoder),
            Role::Item => self.item(value, decoder),
            Role::Batch => self.batch(value, decoder),
            Role::GeneratorResult if self.format == Some(Format::Json) && value.kind() != Kind::Null => {
                self.value("value", value, decoder)
            }
            // As text, it would look like another item.
            Role::GeneratorResult => Ok(()),
        }
    }

    fn result(&mut self, value: Value<'_>, decoder: &mut Decoder<'_>) -> Result<(), String> {
        if self.arrival == Arrival::Nothing {
            if is_bytes(value) {
                return self.download(value, decoder);
            }
            // A method that streams an empty file without a piece may report success or a count of 0. Any other result,
            // such as false or -1, must not empty the file, even with `--allow-empty`.
            if !matches!(value.written, b"null" | b"true" | b"0") {
                self.arrival = Arrival::OtherValues;
            }
        }
        self.value("value", value, decoder)
    }

    fn batch(&mut self, batch: Value<'_>, decoder: &mut Decoder<'_>) -> Result<(), String> {
        for item in batch.items().ok_or("its batch is not an array")? {
            self.item(item, decoder)?;
        }
        // Only a generator without items has an empty first batch, which stands for its empty piece.
        if self.arrival == Arrival::Nothing {
            self.arrival = Arrival::EmptyPieces;
        }
        Ok(())
    }

    /// Only Python turns items into pieces by itself.
    fn item(&mut self, item: Value<'_>, decoder: &mut Decoder<'_>) -> Result<(), String> {
        if self.arrival != Arrival::Unwanted && is_bytes(item) {
            return self.download(item, decoder);
        }
        if self.arrival == Arrival::Nothing {
            self.arrival = Arrival::OtherValues;
        }
        self.value("item", item, decoder)
    }

    fn download(&mut self, marker: Value<'_>, decoder: &mut Decoder<'_>) -> Result<(), String> {
        let bytes = decoder.buffer(marker)?;
        self.on_piece(&bytes)?;
        decoder.put(Token::Bytes(Stream::Download, bytes));
        Ok(())
    }

    fn signatures(self, list: Value<'_>, line: Value<'_>, decoder: &mut Decoder<'_>) -> Result<(), String> {
        let signatures = list.items().ok_or("it does not list any methods")?;
        if self.format == Some(Format::Json) {
            decoder.put(Token::Literal("{\"value\":"));
            decoder.write(list, 0)?;
            if let Some(types) = line.get("types") {
                decoder.put(Token::Literal(",\"types\":"));
                decoder.write(types, 0)?;
            }
            decoder.put(Token::Literal("}\n"));
            return Ok(());
        }
        let mut types = Types::of(line);
        for signature in signatures {
            let bare = decoder.text(Some(signature))?;
            let bare = String::from_utf8_lossy(&bare);
            let annotated = types.add_to(&bare);
            put_line(
                one_line(annotated.as_deref().unwrap_or(&bare)).into_owned().into(),
                decoder,
            );
        }
        Ok(())
    }

    fn value(self, key: &str, value: Value<'_>, decoder: &mut Decoder<'_>) -> Result<(), String> {
        match self.format {
            Some(Format::Json) => {
                for part in ["{\"", key, "\":"] {
                    decoder.put(Token::Literal(part));
                }
                decoder.write(value, 0)?;
                decoder.put(Token::Literal("}\n"));
            }
            Some(Format::Text) if is_bytes(value) => {
                let bytes = decoder.buffer(value)?;
                decoder.put(Token::Bytes(Stream::Stdout, bytes));
            }
            Some(Format::Text) if is_text(value) => put_line(decoder.text(Some(value))?, decoder),
            Some(Format::Text) if value.kind() != Kind::Null => {
                decoder.write(value, 0)?;
                decoder.put(Token::Literal("\n"));
            }
            Some(Format::Text) | None => {}
        }
        Ok(())
    }
}

fn put_line(text: Bytes, decoder: &mut Decoder<'_>) {
    let has_newline = text.ends_with(b"\n");
    decoder.put(Token::Bytes(Stream::Stdout, text));
    if !has_newline {
        decoder.put(Token::Literal("\n"));
    }
}
