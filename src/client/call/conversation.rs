//! The requests of one command: `open`, the call, `next` for a generator, and `close`.
//!
//! Each request depends on the previous reply. After a failed `open`, a call would create an instance without
//! arguments. An early `close` would hide an exception from `__exit__`, and both that and `"last":true` would rule out
//! generators.

use std::mem::{replace, take};
use std::path::PathBuf;

use bytes::Bytes;
use zhit_core::protocol::calls::{Calls, Instance};
use zhit_core::protocol::{Moment, Status};

use super::arguments::{Arguments, Request};
use super::batch::Batch;
use super::document::Value;
use super::json::Json;
use super::listing::Listing;
use super::printing::{Printing, Stream};
use super::reader::{Message, Reader};
use super::results::{Empty, Role};
use super::values::marker_of;
use crate::term::Format;

/// A message of this size is converted within milliseconds, and its output is small enough to queue.
const QUICK_BYTES_MAX: usize = 64 * 1024;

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
    /// Replaces the list of methods.
    pub listing: Option<Listing>,
    /// The method's arguments.
    pub arguments: Arguments,
    /// The handle to call instead of the instance.
    pub object: Option<u64>,
    /// Where pieces go. Without it, the call does not accept them.
    pub download: Option<Download>,
    /// When the download may be empty.
    pub empty: Empty,
    /// Whether to close the instance afterwards.
    pub closes: bool,
}

impl Call {
    /// Whether this only lists the methods, and so cannot spoil a shared Hit's instance.
    pub const fn only_lists(&self) -> bool {
        self.method.is_none() && self.constructor.is_none() && !self.closes
    }
}

/// What the client does next.
#[derive(Debug, PartialEq, Eq)]
pub enum Step {
    /// Send this request.
    Send(Request),
    /// Send this request, which is the last. Then report this to the slot of a shared Hit.
    Close(Request, Calls),
    /// Like `Close`, but this request lets `__exit__` commit, so the result must be stored first.
    Commit(Request, Calls),
    /// Send no further request, and report this.
    Finish(Calls),
    /// Send nothing more, not even the end of a stream, which a method that is still running would mistake for the
    /// whole input.
    GiveUp,
}

impl Step {
    /// Whether `__exit__` may commit because of this step, at once or at the end of `--hold`.
    pub(super) const fn may_commit(&self) -> bool {
        match self {
            Self::Commit(..) => true,
            Self::Finish(report) => report.may_roll_back() && !report.has_failed,
            Self::Send(_) | Self::Close(..) | Self::GiveUp => false,
        }
    }
}

/// The reply that is due.
#[derive(Debug)]
enum Phase {
    Open { request: Request, then: Box<Self> },
    List(Option<Listing>),
    Call,
    Next { generator: u64, batch: Option<Batch> },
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
    /// What the replies have revealed about the instance.
    instance: Instance,
    empty: Empty,
    /// Why a valid listing gave no source code or comparison.
    unwritten: Option<String>,
    breaks_callers: bool,
}

impl Conversation {
    /// Returns the conversation and its first step.
    pub fn start(call: Call, format: Format) -> (Self, Step) {
        let (mut phase, mut keys) = match call.method {
            Some(method) => (Phase::Call, vec![("method", Json::text(method))]),
            None => (Phase::List(call.listing), action("list")),
        };
        keys.extend(call.object.map(|number| ("object", Json::number(number))));
        if matches!(phase, Phase::Call) {
            keys.push(("ask_exit", Json::Written(Bytes::from_static(b"true"))));
        }
        if call.download.is_some() {
            keys.push(("accept", Json::Array(vec![Json::text("pieces")])));
        } else if matches!(phase, Phase::List(_)) {
            let mut accepted = vec![Json::text("types")];
            if format == Format::Json || matches!(phase, Phase::List(Some(_))) {
                accepted.push(Json::text("docs"));
            }
            keys.push(("accept", Json::Array(accepted)));
        }
        let mut printing = Printing::new(format, call.download.as_ref());
        for arguments in call.constructor.iter().chain([&call.arguments]) {
            printing.as_json.extend_from_slice(&arguments.as_json);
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
            printing,
            closes: call.closes,
            has_raised: false,
            instance: Instance::Absent,
            empty: call.empty,
            unwritten: None,
            breaks_callers: false,
        };
        (conversation, Step::Send(first))
    }

    /// Returns a conversation that only closes the instance, and its step.
    pub(super) fn of_close() -> (Self, Step) {
        let call = Call {
            closes: true,
            ..Call::default()
        };
        let (mut conversation, _) = Self::start(call, Format::Text);
        let step = conversation.close(None);
        (conversation, step)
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
    pub fn on_end(&mut self, now: Moment, status: Status) -> Result<Step, String> {
        let phase = replace(&mut self.phase, Phase::Over);
        if !status.is_ok() {
            self.printing.failure(&status.to_string());
            return Ok(Step::GiveUp);
        }
        let message = take(&mut self.reader).finish()?;
        let line = message.line.root();
        if line.is_set("exit") {
            self.instance = Instance::ContextManager;
        } else if matches!(phase, Phase::Open { .. } | Phase::Call) && line.get("error").is_none() {
            self.instance = self.instance.max(Instance::Plain);
        }
        if let Some(error) = line.get("error") {
            let raised = self.printing.exception(error, &message.buffers)?;
            self.has_raised = true;
            return Ok(self.close(Some(raised)));
        }
        let is_done = line.is_set("done");
        match phase {
            Phase::Open { request, then } => {
                self.phase = *then;
                return Ok(Step::Send(request));
            }
            Phase::List(None) => self.printing.message(Role::Signatures, message)?,
            Phase::List(Some(listing)) => {
                match listing.write(&message, self.printing.results.format.unwrap_or(Format::Text)) {
                    Ok((text, breaks_callers)) => {
                        self.printing.text(text);
                        self.breaks_callers = breaks_callers;
                    }
                    Err(why) => self.unwritten = Some(why),
                }
            }
            Phase::Call => match generator_of(&message) {
                Some(marker) => {
                    let generator = marker.get("v").and_then(Value::number);
                    let generator = generator.ok_or("its generator has no number")?;
                    return Ok(self.next(generator, marker.is_set("batch").then_some(Batch::first(now))));
                }
                None => self.printing.message(Role::Result, message)?,
            },
            Phase::Next { batch: None, .. } if is_done => self.printing.message(Role::GeneratorResult, message)?,
            Phase::Next { generator, batch } => {
                let role = if batch.is_some() { Role::Batch } else { Role::Item };
                self.printing.message(role, message)?;
                if !is_done {
                    return Ok(self.next(generator, batch.map(|batch| batch.next(now))));
                }
            }
            Phase::Close | Phase::Over => {}
        }
        Ok(self.close(None))
    }

    fn next(&mut self, generator: u64, batch: Option<Batch>) -> Step {
        self.phase = Phase::Next { generator, batch };
        let mut keys = action("next");
        keys.push(("object", Json::number(generator)));
        keys.extend(batch.map(|batch| ("batch", Json::number(batch.items))));
        Step::Send(Arguments::default().into_request(keys))
    }

    /// Closes the instance, if that is still this client's job.
    fn close(&mut self, raised: Option<Json>) -> Step {
        let has_failed = self.has_raised || self.refusal().is_some();
        let report = |instance| Calls { instance, has_failed };
        if !take(&mut self.closes) {
            return Step::Finish(report(self.instance));
        }
        let commits = self.instance == Instance::ContextManager && !has_failed;
        self.phase = Phase::Close;
        self.instance = Instance::Closed;
        let mut keys = action("close");
        let raised = raised.or_else(|| self.refusal().map(as_exception));
        keys.extend(raised.map(|error| ("raised", error)));
        let step = if commits { Step::Commit } else { Step::Close };
        step(Arguments::default().into_request(keys), report(self.instance))
    }

    /// Passes the output so far to `print`, converting a large result as it goes.
    pub fn print(&mut self, print: &mut dyn FnMut(Stream, Bytes)) {
        self.printing.print(print);
    }

    /// Whether handling and printing the next bytes of a reply takes too little time to delay a heartbeat.
    pub(super) fn is_quick(&self, bytes: &[u8], is_last: bool) -> bool {
        if is_last {
            self.reader.size() + bytes.len() <= QUICK_BYTES_MAX
        } else {
            self.reader.size() <= QUICK_BYTES_MAX || !self.reader.parses(bytes)
        }
    }

    /// Reports why the conversation cannot continue.
    pub(super) fn on_failure(&mut self, why: &str) {
        self.printing.failure(why);
    }

    /// Says why the command fails although the server has answered, as when the download must not be stored.
    pub(super) fn refusal(&self) -> Option<&str> {
        let download = self.printing.results.arrival.refusal(self.empty);
        self.unwritten.as_deref().or(download)
    }

    pub(super) const fn instance(&self) -> Instance {
        self.instance
    }

    pub(super) const fn breaks_callers(&self) -> bool {
        self.breaks_callers
    }

    pub(super) const fn has_raised(&self) -> bool {
        self.has_raised
    }

    pub(super) const fn is_over(&self) -> bool {
        matches!(self.phase, Phase::Over)
    }
}

/// Tells `__exit__` why the command fails although its method has succeeded.
fn as_exception(why: &str) -> Json {
    Json::object([
        ("classes", Json::Array(vec![Json::text("builtins:RuntimeError")])),
        ("message", Json::text(why)),
        ("traceback", Json::text("")),
    ])
}

fn generator_of(message: &Message) -> Option<Value<'_>> {
    let value = message.line.root().get("value")?;
    (marker_of(value)? == "generator").then_some(value)
}

fn action(name: &str) -> Vec<(&'static str, Json)> {
    vec![("do", Json::text(name))]
}
