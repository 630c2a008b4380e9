//! `--call` and `--methods`: calls a served library in the format of docs/calls.md. Only this file, `destination` and
//! `replacement` do any I/O, and only `converter` starts a thread.

mod arguments;
mod arrays;
mod batch;
mod chunks;
mod conversation;
mod converter;
mod data;
mod destination;
mod document;
pub mod everywhere;
mod floats;
mod integers;
mod json;
mod listing;
mod printing;
mod reader;
mod replacement;
mod results;
mod signatures;
mod syntax;
#[cfg(test)]
mod tests;
mod values;

use std::mem::{replace, take};

use bytes::Bytes;
use zhit_core::Exit;
use zhit_core::protocol::Moment;
use zhit_core::protocol::calls::{Calls, Instance};
use zhit_core::protocol::message::Channel;
use zhit_core::protocol::stream::Piece;
use zhit_core::session::Session;

pub use self::arguments::{Arguments, Request};
pub use self::conversation::{Call, Conversation, Download, Step};
use self::converter::{Converter, Event};
use self::destination::Destination;
pub use self::listing::Listing;
pub use self::printing::Stream;
pub use self::results::Empty;
use super::input::Source;
use super::output::Sink;
use super::printer::Printer;
use super::tally::{self, Question};
use crate::net::Poll;
use crate::os::Waker;
use crate::os::signals::Stop;
use crate::term::exit::{ExitError, Failure};
use crate::term::progress::feeds_pipeline;
use crate::term::{Format, Output, print};

const ROLLED_BACK: &str = "cannot commit with --last: another call under this --hold failed or did not finish, so __exit__ gets \
                           Lost and may roll back; fix that call, and run the whole --hold again";

const BREAKS_CALLERS: &str =
    "this release can break the callers of the old one; make it compatible, or update them first";

/// How far a command has come.
enum Stage {
    AwaitsTurn,
    Calls,
    /// It wants to commit, and has asked the holder.
    Asks(Question),
    /// It has left the instance open, because it must not commit.
    RollsBack,
}

/// Connects a [`Conversation`] to the client's input and output.
pub(super) struct CallMode {
    converter: Converter,
    /// The part of a reply that is being converted, without its body.
    piece: Option<Piece>,
    /// What to send next, until the source has taken it.
    step: Option<Step>,
    file: Option<Destination>,
    /// Whether a commit waits until the result is written. It does not wait for a pipe on stdout, whose reader may
    /// leave early, or need the Hit for a call of its own.
    awaits_output: bool,
    /// Whether writing that result can still fail.
    is_writing: bool,
    /// What the replies that are already printed have revealed.
    instance: Instance,
    stage: Stage,
    /// See [`Call::only_lists`].
    only_lists: bool,
}

impl CallMode {
    /// Opens the file of `--into`, so that the method does not run if its result cannot be stored.
    pub(super) fn new(call: Call, format: Format, stop: &Stop) -> Result<Self, Failure> {
        let file = match &call.download {
            Some(Download::File(path)) => Some(Destination::open(path, stop)?),
            Some(Download::Stdout) | None => None,
        };
        let only_lists = call.only_lists();
        let (conversation, first) = Conversation::start(call, format);
        Ok(Self {
            converter: Converter::new(conversation),
            piece: None,
            step: Some(first),
            awaits_output: file.is_some() || !feeds_pipeline(),
            file,
            stage: Stage::AwaitsTurn,
            only_lists,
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
            awaits_output: false,
            file: None,
            stage: Stage::Calls,
            only_lists: false,
            is_writing: false,
            instance: Instance::Absent,
        }
    }

    pub(super) fn send(&mut self, source: &mut Source, session: &mut Session) {
        if matches!(self.stage, Stage::AwaitsTurn) && session.is_open() {
            tally::on_turn();
            self.stage = Stage::Calls;
        }
        self.take_step(source, session);
        if self.only_lists {
            session.report_call(Calls::default());
        }
    }

    fn take_step(&mut self, source: &mut Source, session: &mut Session) {
        if self.is_writing && matches!(self.step, Some(Step::Finish(_) | Step::Commit(..))) {
            // A full disk fails the call too, so the report or the commit must wait.
            return;
        }
        match self.may_take_step(session) {
            None => return,
            Some(true) => {}
            Some(false) => {
                // The holder finds the instance open, and so it fails too.
                self.step = Some(Step::Finish(Calls::unreported(true)));
                self.stage = Stage::RollsBack;
            }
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

    /// Rule H7: under `--hold`, `--last` commits only if no call has failed. Returns `None` until that is known.
    fn may_take_step(&mut self, session: &Session) -> Option<bool> {
        let earlier = session.earlier_calls().unwrap_or_default();
        let commits = match &self.step {
            Some(Step::Commit(..)) => true,
            // A listing does not reveal an `__exit__`.
            Some(Step::Close(_, report)) => !report.has_failed && earlier.may_roll_back(),
            _ => false,
        };
        if !commits {
            return Some(true);
        }
        if earlier.has_failed && session.last_opened().is_some_and(|opened| opened.has_holder) {
            return Some(false);
        }
        let question = match replace(&mut self.stage, Stage::Calls) {
            Stage::Asks(question) => question,
            _ => Question::ask(),
        };
        let answer = question.take_answer();
        if answer.is_none() {
            self.stage = Stage::Asks(question);
        }
        answer
    }

    /// Makes the holder's answer end the wait.
    pub(super) fn watch(&self, poll: &mut Poll<'_>) {
        if let Stage::Asks(question) = &self.stage {
            question.watch(poll);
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
        self.is_writing = self.awaits_output && (self.is_busy() || !sink.is_idle());
        Ok(())
    }

    /// Returns the exit code, and puts the file in place if the call succeeded. `exit` is the outcome of the Hit and
    /// its requests.
    pub(super) fn finish(&mut self, exit: Exit) -> Result<Exit, Failure> {
        let rolls_back = matches!(self.stage, Stage::RollsBack);
        if !self.converter.conversation().is_over() {
            let why = if rolls_back { ROLLED_BACK } else { "no reply" };
            self.converter.conversation().on_failure(why);
            let mut line = Vec::new();
            self.converter
                .conversation()
                .print(&mut |_, bytes| line.extend_from_slice(&bytes));
            print(&mut Output::Stdout, line)?;
        }
        if exit != Exit::Success {
            return Ok(exit);
        }
        if rolls_back {
            return Err(ExitError::with(Exit::HandlerFailed, ROLLED_BACK));
        }
        if self.converter.conversation().has_raised() {
            // This is the program's failure, so --exit-status keeps the code.
            return Ok(Exit::Command(Exit::HandlerFailed.code()));
        }
        if !self.converter.conversation().is_over() {
            return Err(ExitError::with(Exit::Lost, "cannot finish the call: its Hit has ended"));
        }
        self.keep_download()?;
        if self.converter.conversation().breaks_callers() {
            return Err(ExitError::with(Exit::Incomplete, BREAKS_CALLERS));
        }
        Ok(Exit::Success)
    }

    fn keep_download(&mut self) -> Result<(), Failure> {
        if let Some(why) = self.converter.conversation().refusal() {
            return Err(ExitError::with(Exit::HandlerFailed, why));
        }
        self.file.take().map_or(Ok(()), Destination::keep)
    }
}
