//! The requests of one command: `open`, the call, `next` for a generator, and `close`.
//!
//! Each request depends on the previous reply. After a failed `open`, a call would create an instance without arguments. An early `close`
//! would hide an exception from `__exit__`, and both that and `"last":true` would rule out generators.

use std::mem::{replace, take};
use std::path::PathBuf;

use bytes::Bytes;
use zhit_core::protocol::Status;

use super::arguments::{Arguments, Request};
use super::json::Json;
use super::printing::{Arrival, Printing, Stream};
use super::reader::{Message, Reader};
use super::values::{Decoder, kind_of};
use crate::term::Format;

/// Batches double from one item up to this count, so the first items appear early and long generators need few round trips.
const BATCH_ITEMS_MAX: u64 = 1024;

/// The value of `--into`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Download {
    /// `-`.
    Stdout,
    /// A file, device or pipe.
    File(PathBuf),
}

/// What `--call` or `--methods` asks for.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Call {
    /// The arguments of `--new`.
    pub constructor: Option<Arguments>,
    /// `None` lists the methods.
    pub method: Option<String>,
    /// The method's arguments.
    pub arguments: Arguments,
    /// The handle to call instead of the instance.
    pub object: Option<u64>,
    /// Where pieces go. Without it, the call does not accept them.
    pub download: Option<Download>,
    /// Whether an empty download is an error (`--no-empty`).
    pub refuses_empty: bool,
    /// Whether to close the instance afterwards.
    pub closes: bool,
}

/// What the client does next.
#[derive(Debug, PartialEq, Eq)]
pub enum Step {
    /// Send this request.
    Send(Request),
    /// Send this request, which is the last.
    Close(Request),
    /// Send no further request.
    Finish,
    /// Send nothing more, not even the end of a stream, which a method that is still running would mistake for the whole input.
    GiveUp,
}

/// The reply that is due.
#[derive(Debug)]
enum Phase {
    Open { request: Request, then: Box<Self> },
    List,
    Call,
    Next { generator: u64, batch: Option<u64> },
    Close,
    Over,
}

/// Turns replies into output and further requests. An error says why a reply is invalid, and ends the conversation.
#[derive(Debug)]
pub struct Conversation {
    phase: Phase,
    reader: Reader,
    printing: Printing,
    closes: bool,
    has_raised: bool,
}

impl Conversation {
    /// Returns the conversation and its first step.
    pub fn start(call: Call, format: Format) -> (Self, Step) {
        let (mut phase, mut keys) = match call.method {
            Some(method) => (Phase::Call, vec![("method", Json::text(method))]),
            None => (Phase::List, action("list")),
        };
        keys.extend(call.object.map(|number| ("object", Json::number(number))));
        if call.download.is_some() {
            keys.push(("accept", Json::Array(vec![Json::text("pieces")])));
        }
        let mut first = call.arguments.into_request(keys);
        if let Some(arguments) = call.constructor {
            let request = replace(&mut first, arguments.into_request(action("open")));
            let then = Box::new(phase);
            phase = Phase::Open { request, then };
        }
        let conversation = Self {
            phase,
            reader: Reader::default(),
            printing: Printing::new(format, call.download.as_ref()),
            closes: call.closes,
            has_raised: false,
        };
        (conversation, Step::Send(first))
    }

    /// Reads the next bytes of a reply.
    pub fn on_bytes(&mut self, mut bytes: Bytes) -> Result<(), String> {
        while let Some(piece) = self.reader.next_piece(&mut bytes)? {
            if !matches!(self.phase, Phase::Call) {
                return Err("it has pieces, but does not answer a call".to_owned());
            }
            self.printing.piece(piece)?;
        }
        Ok(())
    }

    /// Handles the end of a reply.
    pub fn on_end(&mut self, status: Status) -> Result<Step, String> {
        let phase = replace(&mut self.phase, Phase::Over);
        if !status.is_ok() {
            self.printing.failure(&status.to_string());
            return Ok(Step::GiveUp);
        }
        let Message { line, buffers } = take(&mut self.reader).finish()?;
        let decoder = &mut Decoder::new(buffers);
        if let Some(error) = line.get("error") {
            let raised = self.printing.exception(error, decoder)?;
            self.has_raised = true;
            return Ok(self.close(Some(raised)));
        }
        let value = line.get("value").unwrap_or(&Json::Null);
        match phase {
            Phase::Open { request, then } => {
                self.phase = *then;
                return Ok(Step::Send(request));
            }
            Phase::List => self.printing.signatures(value, decoder)?,
            Phase::Call if kind_of(value) == Some(b"generator") => {
                let generator = value.get("v").and_then(Json::as_number);
                let generator = generator.ok_or("its generator has no number")?;
                return Ok(self.next(generator, value.is_set("batch").then_some(1)));
            }
            Phase::Call => self.printing.result(value, decoder)?,
            Phase::Next { batch: None, .. } if line.is_set("done") => self.printing.generator_result(value, decoder)?,
            Phase::Next { generator, batch } => {
                let items = match batch {
                    Some(_) => value.as_array().ok_or("its batch is not an array")?,
                    None => std::slice::from_ref(value),
                };
                for item in items {
                    self.printing.item(item, decoder)?;
                }
                if !line.is_set("done") {
                    return Ok(self.next(generator, batch.map(|count| BATCH_ITEMS_MAX.min(count * 2))));
                }
            }
            Phase::Close | Phase::Over => {}
        }
        Ok(self.close(None))
    }

    fn next(&mut self, generator: u64, batch: Option<u64>) -> Step {
        self.phase = Phase::Next { generator, batch };
        let mut keys = action("next");
        keys.push(("object", Json::number(generator)));
        keys.extend(batch.map(|count| ("batch", Json::number(count))));
        Step::Send(Arguments::default().into_request(keys))
    }

    /// Closes the instance, if that is still this client's job.
    fn close(&mut self, raised: Option<Json>) -> Step {
        if !take(&mut self.closes) {
            return Step::Finish;
        }
        self.phase = Phase::Close;
        let mut keys = action("close");
        keys.extend(raised.map(|error| ("raised", error)));
        Step::Close(Arguments::default().into_request(keys))
    }

    /// Takes the output so far.
    pub fn take_output(&mut self) -> Vec<(Stream, Bytes)> {
        take(&mut self.printing.output)
    }

    /// Reports why the conversation cannot continue.
    pub(super) fn on_failure(&mut self, why: &str) {
        self.printing.failure(why);
    }

    pub(super) const fn arrival(&self) -> Arrival {
        self.printing.arrival
    }

    pub(super) const fn has_raised(&self) -> bool {
        self.has_raised
    }

    pub(super) const fn is_over(&self) -> bool {
        matches!(self.phase, Phase::Over)
    }
}

fn action(name: &str) -> Vec<(&'static str, Json)> {
    vec![("do", Json::text(name))]
}
