//! `--call` and `--methods`: calls a served library in the format of docs/calls.md. Only this file, `destination` and
//! `replacement` do any I/O, and only `converter` starts a thread.

mod arguments;
mod arrays;
mod batch;
mod chunks;
mod codegen;
mod conversation;
mod converter;
mod data;
mod destination;
mod document;
pub mod everywhere;
mod floats;
mod integers;
mod json;
mod printing;
mod reader;
mod replacement;
mod results;
mod signatures;
mod syntax;
#[cfg(test)]
mod tests;
mod values;

use std::mem::take;

use bytes::Bytes;
use zhit_core::Exit;
use zhit_core::protocol::Moment;
use zhit_core::protocol::calls::{Calls, Instance};
use zhit_core::protocol::message::Channel;
use zhit_core::protocol::stream::Piece;
use zhit_core::session::Session;

pub use self::arguments::{Arguments, Request};
pub use self::codegen::Codegen;
pub use self::conversation::{Call, Conversation, Download, Step};
use self::converter::{Converter, Event};
use self::destination::Destination;
pub use self::printing::Stream;
pub use self::results::Empty;
use super::input::Source;
use super::output::Sink;
use super::printer::Printer;
use crate::os::Waker;
use crate::os::signals::Stop;
use crate::term::exit::{ExitError, Failure};
use crate::term::{Format, Output, print};

/// Connects a [`Conversation`] to the client's input and output.
pub(super) struct CallMode {
    converter: Converter,
    /// The part of a reply that is being converted, without its body.
    piece: Option<Piece>,
    /// What to send next, until the source has taken it.
    step: Option<Step>,
    file: Option<Destination>,
    /// Whether writing the file can still fail.
    is_writing: bool,
    /// What the replies that are already printed have revealed.
    instance: Instance,
}

impl CallMode {
    /// Opens the file of `--into`, so that the method does not run if its result cannot be stored.
    pub(super) fn new(call: Call, format: Format, stop: &Stop) -> Result<Self, Failure> {
        let file = match &call.download {
            Some(Download::File(path)) => Some(Destination::open(path, stop)?),
            Some(Download::Stdout) | None => None,
        };
        let (conversation, first) = Conversation::start(call, format);
        Ok(Self {
            converter: Converter::new(conversation),
            piece: None,
            step: Some(first),
            file,
            is_writing: false,
            instance: Instance::Absent,
        })
    }

    /// Closes the instance that other clients have used.
    pub(super) fn of_close() -> Self {
        let (conversation, step) = Conversation::of_close();
        Self {
            converter: Converter::new(conversation),
            piece: None,
            step: Some(step),
            file: None,
            is_writing: false,
            instance: Instance::Absent,
        }
    }

    pub(super) fn send(&mut self, source: &mut Source, session: &mut Session) {
        if self.is_writing && matches!(self.step, Some(Step::Finish(_) | Step::Commit(..))) {
            // A full disk fails the call too, so the report or the commit must wait.
            return;
        }
        match self.step.take() {
            None => {}
            Some(Step::Send(request)) => {
                if self.instance != Instance::Absent {
                    // This counts if the client leaves in the middle of a generator, as before `| head`.
                    session.report_call(Calls {
                        instance: self.instance,
                        has_failed: true,
                    });
                }
                source.push_parts(request.parts, request.has_stream);
            }
            Some(Step::Close(request, report) | Step::Commit(request, report)) => {
                session.report_call(report);
                source.push_parts(request.parts, false);
                source.finish();
            }
            Some(Step::Finish(report)) => {
                session.report_call(report);
                source.finish();
            }
            Some(Step::GiveUp) => session.complete(),
        }
    }

    /// Starts on a part of a reply. [`print`](Self::print) continues.
    pub(super) fn on_piece(&mut self, now: Moment, mut piece: Piece, waker: &Waker) -> Result<(), Failure> {
        let body = if piece.channel == Channel::Body {
            take(&mut piece.bytes)
        } else {
            Bytes::new()
        };
        let started = self.converter.start(now, body, piece.end, waker);
        started.map_err(|error| format!("cannot start a thread to convert the reply: {error}"))?;
        self.piece = Some(piece);
        Ok(())
    }

    /// Whether the last part of a reply still has output to come. The next part must wait for it.
    pub(super) const fn is_busy(&self) -> bool {
        self.piece.is_some()
    }

    /// Prints as much as is ready and fits into the sink. `printer` reports the handler's stderr and failed requests,
    /// as it does for plain requests.
    pub(super) fn print(
        &mut self,
        now: Moment,
        session: &Session,
        printer: &mut Printer,
        sink: &mut Sink,
    ) -> Result<(), Failure> {
        while self.is_busy()
            && sink.has_room()
            && let Some(event) = self.converter.next_event()
        {
            match event {
                Event::Step(step) => self.step = Some(step),
                Event::Output(stream, bytes) => match (stream, &self.file) {
                    (Stream::Download, Some(file)) => sink.write_file(file.writer(), bytes),
                    (Stream::Download | Stream::Stdout, _) => sink.write(Output::Stdout, bytes),
                    (Stream::Stderr, _) => printer.on_stderr(&bytes, sink),
                },
                Event::Done(read) => {
                    let fix = "if this pool serves no methods, use a plain zhit client, without --call or --methods";
                    read.map_err(|why| ExitError::with(Exit::HandlerFailed, format!("{why}; {fix}")))?;
                    self.instance = self.converter.conversation().instance();
                    if self.step.as_ref().is_some_and(Step::may_commit)
                        && let Some(file) = self.file.as_ref().and_then(Destination::temporary)
                    {
                        sink.sync_file(file);
                    }
                    if let Some(piece) = self.piece.take() {
                        printer.on_piece(now, piece, session, sink);
                    }
                }
            }
        }
        self.is_writing = self.file.is_some() && (self.is_busy() || !sink.is_idle());
        Ok(())
    }

    /// Returns the exit code, and puts the file in place if the call succeeded. `exit` is the outcome of the Hit and
    /// its requests.
    pub(super) fn finish(&mut self, exit: Exit) -> Result<Exit, Failure> {
        if !self.converter.conversation().is_over() {
            self.converter.conversation().on_failure("no reply");
            let mut line = Vec::new();
            self.converter
                .conversation()
                .print(&mut |_, bytes| line.extend_from_slice(&bytes));
            print(&mut Output::Stdout, line)?;
        }
        if exit != Exit::Success {
            return Ok(exit);
        }
        if self.converter.conversation().has_raised() {
            // This is the program's failure, so --exit-status keeps the code.
            return Ok(Exit::Command(Exit::HandlerFailed.code()));
        }
        if !self.converter.conversation().is_over() {
            return Err(ExitError::with(Exit::Lost, "cannot finish the call: its Hit has ended"));
        }
        self.keep_download()?;
        Ok(Exit::Success)
    }

    fn keep_download(&mut self) -> Result<(), Failure> {
        if let Some(why) = self.converter.conversation().refusal() {
            return Err(ExitError::with(Exit::HandlerFailed, why));
        }
        self.file.take().map_or(Ok(()), Destination::keep)
    }
}
