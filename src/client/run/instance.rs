//! How `--hold` ends the instance that its command has called (rule H7).
//!
//! A second client in this process attaches to the Hit, learns from the slot and the tally how the calls went, and
//! sends `close` if all succeeded. The holder keeps turning meanwhile, because the Hit would end without its
//! heartbeats.

use std::io;

use zhit_core::Exit;
use zhit_core::protocol::calls::{Calls, Instance, InstanceEnd};
use zhit_core::session::Session;

use super::Client;
use crate::client::call::CallMode;
use crate::client::input::Source;
use crate::client::mode::Mode;
use crate::client::printer::Printer;
use crate::client::tally::Tally;
use crate::client::{ClientOptions, HitUse, Input, report};
use crate::net::Context;
use crate::os::Waker;
use crate::os::signals::Stop;
use crate::runtime::RuntimePath;
use crate::term::exit::Failure;
use crate::term::{Format, Screen, note};

/// What the holder needs to start the second client.
pub(super) struct Surroundings {
    /// The holder's own options.
    pub(super) options: ClientOptions,
    pub(super) context: Context,
    pub(super) home: RuntimePath,
}

fn serves_methods(session: &Session) -> bool {
    session.last_opened().is_some_and(|opened| opened.calls.is_some())
}

/// Call this before the holder's command starts.
pub(super) fn start_tally(session: &Session) -> Option<Tally> {
    let tally = serves_methods(session).then(|| Tally::new(session.key()))?;
    let warn = |error: &io::Error| {
        note(&format_args!(
            "client: cannot watch the command's calls: {error}; one that fails before it is sent will not prevent the commit"
        ));
    };
    tally.inspect_err(warn).ok()
}

impl Client {
    /// Call this once the holder's command has exited with 0. Returns the holder's exit code.
    pub(super) fn end_instance(&mut self, stop: &Stop, waker: &Waker) -> Result<Exit, Failure> {
        let session = &self.driver.session;
        let (true, Some(name), Some(around)) = (serves_methods(session), session.name(), self.surroundings.take())
        else {
            return Ok(Exit::Success);
        };
        let mut options = around.options;
        options.hit_use = HitUse::Use(name);
        options.hit.wait = Some(options.hit.ttl);
        // The command may have handled a signal and still succeeded, so only a further one interrupts the close.
        let (earlier_stage, no_stop) = (stop.stage(), Stop::default());
        let mut closer = Self::new(options, &around.context, &around.home, waker, &no_stop)?;
        // A source for calls sends nothing, and keeps the session open, until its mode has a request.
        closer.source = Source::new(&mut Input::Call(Box::default()), false);
        let mut is_closing = false;
        let exit = loop {
            self.turn()?;
            closer.turn()?;
            if stop.stage() > earlier_stage {
                break Exit::of_signal(stop.signal());
            }
            if is_closing {
                if let Some(exit) = closer.ended(&no_stop, waker)? {
                    break exit;
                }
            } else if let Some(end) = closer.instance_end(self.tally.as_mut()) {
                match end {
                    Ok(InstanceEnd::Close) => {
                        let printer = Printer::new(Format::Text, true, Screen::stderr().is_terminal());
                        closer.mode = Mode::Call(Box::new(CallMode::of_close()), printer);
                        is_closing = true;
                        continue;
                    }
                    Ok(InstanceEnd::Nothing) => break Exit::Success,
                    Ok(InstanceEnd::RollBack) => {
                        report::print_error(&ROLLED_BACK);
                        break Exit::Command(Exit::HandlerFailed.code());
                    }
                    Err(NoAnswer) => {
                        report::print_error(&UNCONFIRMED);
                        break Exit::Lost;
                    }
                }
            }
            closer.wait(waker)?;
        };
        closer.driver.abandon(&mut closer.broker)?;
        Ok(exit)
    }

    /// What the attaching client must do, or `None` while it has to wait for the slot or for another client.
    fn instance_end(&self, tally: Option<&mut Tally>) -> Option<Result<InstanceEnd, NoAnswer>> {
        let session = &self.driver.session;
        let has_ended = session.outcome().is_some();
        match session.earlier_calls() {
            Some(mut calls) if session.is_open() => {
                // A class without `__exit__` is closed either way, and the holder must learn whether that fails.
                calls.has_failed |= calls.may_roll_back() && tally.is_some_and(|tally| !tally.allows_commit());
                Some(Ok(calls.end()))
            }
            // Another client still has the Hit, but there is no instance to close.
            Some(calls) if matches!(calls.instance, Instance::Absent | Instance::Closed) => {
                Some(Ok(InstanceEnd::Nothing))
            }
            Some(calls) if has_ended => Some(Ok(calls.and(Calls::unreported(false)).end())),
            None if has_ended || session.is_open() => Some(Err(NoAnswer)),
            _ => None,
        }
    }
}

/// The slot has not said how the calls went.
struct NoAnswer;

const ROLLED_BACK: &str = "cannot close the instance normally: a call failed or did not finish, so its __exit__, if it has one, gets Lost \
                           and may roll back; fix that call, or wait for it, and run the whole --hold again";

const UNCONFIRMED: &str = "cannot close the instance: the Hit was lost as the command ended, so its __exit__, if it has one, may \
                           roll back; check the result of the command's calls";
