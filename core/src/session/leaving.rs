//! How a client gives up a host or a slot before anything has run, and asks for another (rules O3, O6 and N1).

use super::host_selector::Next;
use super::opens::{FirstRequest, Step};
use super::phase::{Asking, Phase};
use super::{Farewell, Session};
use crate::protocol::Moment;
use crate::protocol::message::CloseReason;

impl Session {
    /// Takes the messages that withdraw the client's OPEN from a host it has left. If they do not arrive, a slot on
    /// that host may wait for the client until the ttl expires.
    pub const fn take_farewell(&mut self) -> Option<Farewell> {
        self.farewell.take()
    }

    /// Whether the client is waiting for a slot on another host before it sends its request (rule E6). It leaves that
    /// host only if the connection breaks.
    pub(super) fn withholds_request(&self) -> bool {
        self.sent().is_some_and(|sent| sent.request == FirstRequest::Withheld)
    }

    /// Moves on to another host because this one does not answer, or no longer serves the pool. The client stays if
    /// there is no other host, or if this one may be running a request (rule O6).
    pub(super) fn leave_host(&mut self, now: Moment) {
        if !self.selector.has_others() || !self.may_start_over() || self.ledger().maybe > 0 {
            return;
        }
        let had_prospect = self.phase.asking().is_none_or(Asking::has_prospect);
        let next = if self.is_open() || self.sent().is_some() {
            let messages = [self.withdrawal().1, self.close(CloseReason::Abandoned).1];
            self.farewell = Some((self.host().map(str::to_owned), messages));
            self.numbers.on_host_left();
            self.selector.on_lost(self.key)
        } else {
            self.selector.on_unreachable(self.key)
        };
        self.start_again(now, next);
        if had_prospect && let Phase::Asking(asking) = &mut self.phase {
            asking.wait.on_host_lost();
        }
    }

    /// The Hit ended before it began, so the client asks for another slot (rule O3). A higher attach number
    /// distinguishes the new slot from the old one.
    pub(super) fn start_over(&mut self, now: Moment) {
        let next = match &mut self.phase {
            Phase::Asking(asking) if asking.opens.step() == Step::Withdrawing => return self.end_without_slot(),
            // The broker has not found a slot.
            Phase::Asking(asking) => {
                asking.wait.on_slot_ended(now);
                self.selector.on_lost(self.key)
            }
            _ => {
                self.selector.restart();
                if self.numbers.slots_ended() == 0 {
                    Next::Ask
                } else {
                    Next::Pause
                }
            }
        };
        self.silent_worker.on_slot_news();
        self.numbers.on_slot_ended();
        self.start_again(now, next);
    }
}
