//! How `zhit client --close` ends a Hit (rule H2). Other clients send CLOSE once and exit, because if the message is
//! lost, their Hit expires after a short ttl anyway. A Hit created with `--open` would occupy its slot for minutes.

use super::phase::Phase;
use super::send_timer::SendEvent;
use super::{Leave, Lost, Outbox, Outcome, Session};
use crate::protocol::Moment;
use crate::protocol::message::{CloseReason, ClosedReason, KeepAlive, Message};
use crate::protocol::route::Route;

impl Session {
    /// Whether this client attaches to the Hit only to close it.
    pub(super) fn only_closes(&self) -> bool {
        let has_requests = self.written() >= self.exchange.first_seq;
        self.continues_numbering() && self.config.leave == Leave::Close && !has_requests
    }

    pub(super) const fn is_closing(&self) -> bool {
        matches!(self.phase, Phase::Closing)
    }

    pub(super) fn begin_closing(&mut self, now: Moment, out: &mut Outbox) {
        self.phase = Phase::Closing;
        self.silence.on_new_question(now);
        self.on_send_event(now, SendEvent::PhaseBegan);
        self.repeat_close(now, out);
    }

    /// Sends CLOSE if it is due, or gives up. Like WITHDRAW, it waits long enough for a new broker to answer.
    pub(super) fn repeat_close(&mut self, now: Moment, out: &mut Outbox) {
        if self.silence.length(now) >= self.config.silence_max() * 2 {
            self.end(Outcome::Lost(Lost::CloseUnconfirmed));
        } else if self.send_timer.is_due(now) {
            self.on_send_event(now, SendEvent::EndSent);
            out.push(self.close(CloseReason::Done));
            // CLOSE itself gets no answer while the handler is still exiting, or if the Hit has already ended.
            let (hit, attach, ack) = (self.key, self.numbers.attach(), self.exchange.replies.ack());
            out.push((Route::Broker, Message::KeepAlive(KeepAlive { hit, attach, ack })));
        }
    }
}

/// The outcome for a closing client that can no longer use the Hit.
pub(super) fn outcome(why: &Lost) -> Outcome {
    match why {
        Lost::Closed(reason, _) if *reason != ClosedReason::Superseded => Outcome::Done,
        _ => Outcome::Lost(Lost::CloseUnconfirmed),
    }
}
