//! `--call` and `--methods`: calls a served library in the format of docs/calls.md. Only this file, `destination` and
//! `replacement` do any I/O.

mod arguments;
mod arrays;
mod conversation;
mod destination;
mod integers;
mod json;
mod printing;
mod reader;
mod replacement;
#[cfg(test)]
mod tests;
mod values;

use std::mem::take;

use zhit_core::Exit;
use zhit_core::protocol::Moment;
use zhit_core::protocol::message::Channel;
use zhit_core::protocol::stream::Piece;
use zhit_core::session::Session;

pub use self::arguments::{Arguments, Request};
pub use self::conversation::{Call, Conversation, Download, Step};
use self::destination::Destination;
use self::printing::Arrival;
pub use self::printing::Stream;
use super::input::Source;
use super::output::Sink;
use super::printer::Printer;
use crate::os::signals::Stop;
use crate::term::exit::{Ended, Failure};
use crate::term::{Format, Output, note, print};

/// Connects a [`Conversation`] to the client's input and output.
pub(super) struct Caller {
    conversation: Conversation,
    /// What to send next, until the source has taken it.
    step: Option<Step>,
    file: Option<Destination>,
    refuses_empty: bool,
}

impl Caller {
    /// Opens the file of `--into`, so that the method does not run if its result cannot be stored.
    pub(super) fn new(call: Call, format: Format, stop: &Stop) -> Result<Self, Failure> {
        let file = match &call.download {
            Some(Download::File(path)) => Some(Destination::open(path, stop)?),
            Some(Download::Stdout) | None => None,
        };
        let refuses_empty = call.refuses_empty;
        let (conversation, first) = Conversation::start(call, format);
        Ok(Self {
            conversation,
            step: Some(first),
            file,
            refuses_empty,
        })
    }

    pub(super) fn send(&mut self, source: &mut Source, session: &mut Session) {
        match self.step.take() {
            None => {}
            Some(Step::Send(request)) => source.push_parts(request.parts, request.has_stream),
            Some(Step::Close(request)) => {
                source.push_parts(request.parts, false);
                source.finish();
            }
            Some(Step::Finish) => source.finish(),
            Some(Step::GiveUp) => session.complete(),
        }
    }

    /// Handles a part of a reply. `printer` reports the handler's stderr and failed requests, as it does for plain requests.
    pub(super) fn on_piece(
        &mut self,
        now: Moment,
        mut piece: Piece,
        session: &Session,
        printer: &mut Printer,
        sink: &mut Sink,
    ) -> Result<(), Failure> {
        let read = self
            .read(&mut piece)
            .map_err(|why| format!("cannot read the reply: {why}"));
        if let Err(why) = &read {
            self.conversation.on_failure(why);
        }
        for (stream, bytes) in self.conversation.take_output() {
            match (stream, &self.file) {
                (Stream::Download, Some(file)) => sink.write_file(file.writer(), bytes),
                (Stream::Download | Stream::Stdout, _) => sink.write(Output::Stdout, bytes),
                (Stream::Stderr, _) => printer.on_stderr(&bytes, sink),
            }
        }
        let fix = "if this pool serves no methods, use a plain zhit client, without --call or --methods";
        read.map_err(|why| Ended::with(Exit::HandlerFailed, format!("{why}; {fix}")))?;
        printer.on_piece(now, piece, session, sink);
        Ok(())
    }

    /// Moves the body of a piece to the conversation.
    fn read(&mut self, piece: &mut Piece) -> Result<(), String> {
        if piece.channel == Channel::Body {
            self.conversation.on_bytes(take(&mut piece.bytes))?;
        }
        if let Some(status) = piece.end {
            self.step = Some(self.conversation.on_end(status)?);
        }
        Ok(())
    }

    /// Returns the exit code, and puts the file in place if the call succeeded. `exit` is the outcome of the Hit and its requests.
    pub(super) fn finish(&mut self, exit: Exit) -> Result<Exit, Failure> {
        if !self.conversation.is_over() {
            self.conversation.on_failure("no reply");
            for (_, line) in self.conversation.take_output() {
                print(&mut Output::Stdout, line)?;
            }
        }
        if exit != Exit::Success {
            return Ok(exit);
        }
        if self.conversation.has_raised() {
            // This is the program's failure, so --exit-status keeps the code.
            return Ok(Exit::Command(Exit::HandlerFailed.code()));
        }
        if !self.conversation.is_over() {
            return Err(Ended::with(Exit::Lost, "cannot finish the call: its Hit has ended"));
        }
        self.keep_download()?;
        Ok(Exit::Success)
    }

    fn keep_download(&mut self) -> Result<(), Failure> {
        let refuse = |why: &str| Err(Ended::with(Exit::HandlerFailed, why));
        let arrival = self.conversation.arrival();
        if arrival == Arrival::OtherValues {
            return refuse(
                "cannot use --into: the method ran, but neither streamed nor returned bytes; redirect stdout instead",
            );
        }
        if self.refuses_empty && arrival != Arrival::Bytes {
            return refuse(
                "cannot store the result: the method ran, but produced no bytes; to accept that, omit --no-empty",
            );
        }
        let Some(file) = self.file.take() else { return Ok(()) };
        let emptied = file.path_with_content().filter(|_| arrival == Arrival::Nothing);
        file.keep()?;
        if let Some(path) = emptied {
            note(&format_args!(
                "client: emptied {}, because the method produced no bytes; to fail and keep the file instead, add --no-empty",
                path.display()
            ));
        }
        Ok(())
    }
}
