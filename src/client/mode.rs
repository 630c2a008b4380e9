//! The modes of `zhit client`. A mode supplies the requests, interprets the replies and chooses the exit code.

use std::cell::OnceCell;
use std::ffi::OsString;

use zhit_core::Exit;
use zhit_core::protocol::calls::Calls;
use zhit_core::protocol::message::{EndHit, Message};
use zhit_core::protocol::stream::Piece;
use zhit_core::protocol::{Moment, Status};
use zhit_core::session::Session;

use super::call::CallMode;
use super::input::Source;
use super::output::Sink;
use super::printer::Printer;
use super::replay::Replay;
use super::report::{explain_end, explain_end_after};
use super::{HitUse, Input};
use crate::driver::Driver;
use crate::net::broker_client::BrokerClient;
use crate::os::command::Command;
use crate::os::signals::Stop;
use crate::term::exit::{ExitError, Failure};
use crate::term::{self, Format, Output, Screen, print};

pub(super) enum Mode {
    /// Sends the requests from the arguments or stdin, if there are any, and prints the replies.
    Requests(Printer),
    /// Sends recorded requests, and compares the replies with the recorded ones.
    Replay(Box<Replay>, Printer),
    /// Calls a method, or lists the methods.
    Call(Box<CallMode>, Printer),
    /// Opens a Hit for other clients, and prints its name.
    Open,
    /// Ends a Hit that other clients have used.
    Close,
    /// Keeps a Hit open while a command runs.
    Hold(Hold),
    /// Leaves the Hit without sending a request, for this reason.
    Refused(String),
}

/// The command of `--hold`.
pub(super) enum Hold {
    /// The command's words, until the Hit is open.
    Waiting(Vec<OsString>),
    Running {
        command: Command,
        /// Set once the client has reported that the Hit ended first. An exit code in it replaces the command's.
        reported_end: OnceCell<Option<Exit>>,
    },
    /// The command has ended with `exit`, and the client is ending the Hit. The first `signals` were for the command.
    Released { exit: Exit, signals: u8 },
}

impl Mode {
    pub(super) fn new(hit_use: &HitUse, input: Input, format: Format, stop: &Stop) -> Result<Self, Failure> {
        let is_exact = input == Input::Stdin;
        let printer = || Printer::new(format, is_exact, Screen::stderr().is_terminal());
        Ok(match (hit_use, input) {
            (HitUse::Open, _) => Self::Open,
            (HitUse::Close(_), _) => Self::Close,
            (HitUse::Hold(words), _) => Self::Hold(Hold::Waiting(words.clone())),
            (_, Input::Replay(record)) => Self::Replay(Box::new(Replay::new(record)), printer()),
            (_, Input::Arguments(_) | Input::Lines | Input::Stdin) => Self::Requests(printer()),
            (_, Input::Call(call)) => {
                let printer = Printer::new(Format::Text, true, Screen::stderr().is_terminal());
                Self::Call(Box::new(CallMode::new(*call, format, stop)?), printer)
            }
        })
    }

    /// Writes as many requests as fit into the session. Returns the number of bytes written.
    pub(super) fn send(&mut self, now: Moment, source: &mut Source, session: &mut Session) -> u64 {
        if let Self::Replay(replay, _) = self
            && let Some((request, is_last)) = replay.next_request()
        {
            source.push(request, is_last);
        }
        if let Self::Call(call_mode, _) = self {
            call_mode.send(source, session);
        }
        let from = session.seq();
        let written = source.pump(now, session);
        if let Some(printer) = self.printer() {
            (from..=session.written()).for_each(|seq| printer.on_request(now, seq));
        }
        written
    }

    /// Handles a part of a reply.
    pub(super) fn on_piece(
        &mut self,
        now: Moment,
        piece: Piece,
        session: &Session,
        sink: &mut Sink,
    ) -> Result<(), Failure> {
        match self {
            Self::Requests(printer) => printer.on_piece(now, piece, session, sink),
            Self::Replay(replay, printer) => {
                let is_printed = replay.is_recorded();
                let difference = replay.on_piece(&piece);
                if is_printed {
                    printer.on_piece(now, piece, session, sink);
                }
                if let Some(text) = difference {
                    sink.write(Output::Stderr, format!("zhit: client: {text}\n").into());
                }
            }
            Self::Call(call_mode, printer) => {
                call_mode.on_piece(now, piece, sink.waker())?;
                call_mode.print(now, session, printer, sink)?;
            }
            // These modes send no requests.
            Self::Open | Self::Close | Self::Hold(_) | Self::Refused(_) => {}
        }
        Ok(())
    }

    /// Whether the last part of a reply still has output to come, which [`resume`](Self::resume) prints.
    pub(super) fn is_busy(&self) -> bool {
        matches!(self, Self::Call(call_mode, _) if call_mode.is_busy())
    }

    pub(super) fn resume(&mut self, now: Moment, session: &Session, sink: &mut Sink) -> Result<(), Failure> {
        match self {
            Self::Call(call_mode, printer) => call_mode.print(now, session, printer, sink),
            _ => Ok(()),
        }
    }

    /// Passes buffered output to the sink.
    pub(super) fn flush(&mut self, sink: &mut Sink) {
        if let Some(printer) = self.printer() {
            printer.flush(sink);
        }
    }

    /// Prints the result once the session is over, and returns the exit code.
    pub(super) fn finish(&mut self, driver: &Driver, broker: &mut BrokerClient) -> Result<Exit, Failure> {
        match self {
            Self::Requests(printer) => Ok(explain_end_after(printer.exit, driver, broker)),
            Self::Replay(replay, _) => {
                if let Some(text) = replay.unanswered() {
                    term::note(&format_args!("client: {text}"));
                }
                Ok(explain_end(driver, broker).unwrap_or_else(|| {
                    let (result, exit) = replay.result();
                    term::note(&format_args!("client: {result}"));
                    exit
                }))
            }
            Self::Call(call_mode, printer) => call_mode.finish(explain_end(driver, broker).unwrap_or(printer.exit)),
            Self::Open => {
                let exit = explain_end(driver, broker).unwrap_or(Exit::Success);
                if exit == Exit::Success {
                    print_name(&driver.session, broker)?;
                }
                Ok(exit)
            }
            Self::Close => {
                let exit = explain_end(driver, broker).unwrap_or(Exit::Success);
                // Scripts run `--close` in traps, so it cannot tell whether they succeeded, and never commits.
                if exit == Exit::Success && driver.session.earlier_calls().is_some_and(Calls::may_roll_back) {
                    let why = "the Hit has ended, but its instance was still open, so its __exit__, if it has one, gets Lost \
                               and may roll back; to keep the work, give --last to the final call";
                    return Err(ExitError::with(Exit::HandlerFailed, why));
                }
                Ok(exit)
            }
            Self::Hold(_) => Ok(explain_end(driver, broker).unwrap_or(Exit::Success)),
            Self::Refused(why) => Err(ExitError::with(Exit::Usage, why.clone())),
        }
    }

    /// The status of the first request that failed.
    pub(super) fn first_failure(&mut self) -> Option<Status> {
        self.printer()?.first_failure
    }

    pub(super) const fn printer(&mut self) -> Option<&mut Printer> {
        match self {
            Self::Requests(printer) | Self::Replay(_, printer) | Self::Call(_, printer) => Some(printer),
            Self::Open | Self::Close | Self::Hold(_) | Self::Refused(_) => None,
        }
    }
}

/// Prints the name of the Hit, or ends the Hit if that fails.
fn print_name(session: &Session, broker: &mut BrokerClient) -> Result<(), Failure> {
    let name = session.name().map_or_else(String::new, |name| name.to_string());
    print(&mut Output::Stdout, format!("{name}\n")).inspect_err(|_| {
        // Without its key, nobody could use or close the Hit.
        let hit = session.key().id();
        let by = "its client".to_owned();
        let _ = broker.send_to_broker(&Message::EndHit(EndHit {
            hit,
            by,
            ..EndHit::default()
        }));
    })
}
