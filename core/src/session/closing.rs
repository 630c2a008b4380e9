//! How a client ends a Hit and waits for the slot's answer. Most clients send CLOSE once and exit, because if the
//! message is lost, their Hit expires after a short ttl anyway. Two kinds must wait:
//!
//! - `zhit client --close` (rule H2), because a Hit created with `--open` would occupy its slot for minutes.
//! - A client whose program ends with the Hit (rule H6), because the program may only then save its work.

use std::time::Duration;

use super::phase::Phase;
use super::send_timer::SendEvent;
use super::{Leave, Lost, Outbox, Outcome, Session};
use crate::protocol::Moment;
use crate::protocol::message::{
    CloseReason, ClosedReason, ExitVerdict, KeepAlive, Message, ProgramExit, WorkState, Working,
};
use crate::protocol::mutation::{Bug, is_planted};
use crate::protocol::route::Route;

impl Session {
    /// Ends the Hit of a holder whose command has finished. If the program ends with the Hit, the
    /// [`outcome`](Self::outcome) follows once it has.
    pub fn release(&mut self, now: Moment, out: &mut Outbox) {
        if self.is_holder() && self.expects_exit() {
            self.begin_closing(now, out);
        } else if !self.is_closing() {
            self.abandon(out);
        }
    }

    /// Whether this client attaches to the Hit only to close it.
    pub(super) fn only_closes(&self) -> bool {
        let has_requests = self.written() >= self.exchange.first_seq;
        self.continues_numbering() && self.config.leave == Leave::Close && !has_requests
    }

    /// Whether the client has told the slot to end the Hit, and waits for the answer.
    pub const fn is_closing(&self) -> bool {
        matches!(self.phase, Phase::Closing { .. })
    }

    /// Whether the slot has announced that it will report its program's exit.
    pub fn gives_verdict(&self) -> bool {
        self.opened.as_ref().is_some_and(|opened| opened.reports_exit)
    }

    /// Like [`complete`](Self::complete), but ends even a lasting Hit, and waits for its program's exit.
    pub const fn complete_with_verdict(&mut self) {
        self.config.leave = Leave::Close;
        self.config.awaits_exit = true;
        self.complete();
    }

    /// Whether the program finished its work, or else what went wrong. This is known if the client waited for the
    /// exit, or if the program ended the Hit by exiting.
    pub fn verdict(&self) -> Option<Result<(), &str>> {
        let exit = self.program_exit.as_ref()?;
        let has_all_replies_of_hit = self.is_opener() && self.config.leave == Leave::Close;
        Some(match exit.verdict {
            ExitVerdict::Clean => Ok(()),
            ExitVerdict::FailedInRequest if has_all_replies_of_hit => Ok(()),
            ExitVerdict::Failed | ExitVerdict::FailedInRequest => Err(&exit.note),
        })
    }

    /// Whether the slot will report its program's exit, and the user wants to know it.
    fn expects_exit(&self) -> bool {
        self.gives_verdict() && self.config.awaits_exit && !is_planted(Bug::LeavesBeforeExit)
    }

    /// Whether the client has finished, and only the program's exit decides its outcome.
    pub(super) fn awaits_exit(&self) -> bool {
        // Without a request, no program has started.
        let ends_hit = self.config.leave == Leave::Close && self.is_finished() && self.written() > 0;
        self.expects_exit() && (self.is_closing() || ends_hit)
    }

    pub(super) fn begin_closing(&mut self, now: Moment, out: &mut Outbox) {
        self.phase = Phase::Closing {
            is_direct: self.is_direct(),
        };
        self.silence.on_new_question(now);
        self.on_send_event(now, SendEvent::PhaseBegan);
        self.repeat_close(now, out);
    }

    /// Sends CLOSE if it is due, or gives up.
    pub(super) fn repeat_close(&mut self, now: Moment, out: &mut Outbox) {
        let patience = self.closing_patience();
        if self.silence.length(now) >= patience {
            return self.lose(Lost::Silence(patience));
        }
        if !self.send_timer.is_due(now) {
            return;
        }
        self.on_send_event(now, SendEvent::EndSent);
        let (_, close) = self.close(CloseReason::Done);
        // CLOSE itself gets no answer while the handler is still exiting, or if the Hit has already ended.
        let (hit, attach, ack) = (self.key, self.numbers.attach(), self.exchange.replies.ack());
        let messages = [close, Message::KeepAlive(KeepAlive { hit, attach, ack })];
        // The direct route works without a broker, but only the broker answers once the slot has moved on.
        if let Phase::Closing { is_direct: true } = self.phase {
            out.extend(messages.clone().map(|message| (Route::Direct, message)));
        }
        out.extend(messages.map(|message| (Route::Broker, message)));
    }

    /// How long the slot and the broker may both be silent. As with WITHDRAW, a new broker always has time to answer.
    fn closing_patience(&self) -> Duration {
        let shortest = self.config.silence_max() * 2;
        // `--close` runs in cleanup traps, and a client with a deadline must not wait long for a silent worker.
        if self.only_closes() || self.config.timeout.is_some() {
            shortest
        } else {
            shortest.max(self.config.silence_before_loss())
        }
    }

    /// Handles the slot's answer to a closing client's KEEPALIVE.
    pub(super) fn on_working_while_closing(&mut self, working: Working) {
        if self.expects_exit() {
            if let Some(exit) = working.exit {
                self.on_program_exit(exit);
            }
        } else if matches!(working.state, WorkState::Ending | WorkState::Killing) {
            self.end(Outcome::Done);
        }
    }

    /// Ends the Hit of a client that [awaits the exit](Self::awaits_exit).
    pub(super) fn on_program_exit(&mut self, exit: ProgramExit) {
        self.program_exit = Some(exit);
        self.end(match self.verdict() {
            Some(Err(note)) => Outcome::ProgramFailed(note.to_owned()),
            _ => Outcome::Done,
        });
    }

    /// The outcome for a client that is closing its Hit, or is about to, and can no longer use it.
    pub(super) fn outcome_of_close(&self, why: &Lost) -> Outcome {
        let reason = match why {
            Lost::Closed(reason, _) => Some(*reason),
            _ => None,
        };
        if self.awaits_exit() && !is_planted(Bug::AssumesCleanExit) {
            Outcome::Lost(Lost::ExitUnknown(reason))
        } else if reason.is_some_and(|reason| reason != ClosedReason::Superseded) {
            Outcome::Done
        } else {
            Outcome::Lost(Lost::CloseUnconfirmed)
        }
    }
}
