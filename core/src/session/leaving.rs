//! How a client gives up a host or a slot before anything has run, and asks for another (rules O3, O6 and N1).

use super::host_selector::Next;
use super::opens::{FirstRequest, Step};
use super::phase::{Asking, Phase};
use super::{Farewell, Outbox, Session};
use crate::protocol::message::{AckPoint, Close, CloseReason, Message};
use crate::protocol::mutation::{Bug, is_planted};
use crate::protocol::route::Route;
use crate::protocol::{Attach, Moment};

/// The maximum number of earlier attach numbers for which a returning client repeats CLOSE. A client gives up about one
/// number per interval, and a slot that still serves an older one will soon reach the ttl.
const CLOSES_REPEATED_MAX: u32 = 8;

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

    /// Frees a slot that may still wait for this client under an earlier attach number, because the farewell was lost.
    /// Needed by: brokers up to 0.8.0, which lack rule N2.
    pub(super) fn repeat_farewells(&self, out: &mut Outbox) {
        // Each slot that ended has used up one attach number. The client gave up any further numbers itself, by leaving
        // a host (rule N1) or by asking anew (rule E1).
        let earlier_numbers = self.numbers.attach().0.saturating_sub(Attach::FIRST.0);
        let has_given_up_number = earlier_numbers > self.numbers.slots_ended();
        if !has_given_up_number || is_planted(Bug::RevivesAbandonedLease) {
            return;
        }
        let oldest = self.numbers.attach().0 - earlier_numbers.min(CLOSES_REPEATED_MAX);
        for attach in oldest..self.numbers.attach().0 {
            let close = Close {
                hit: self.key,
                attach: Attach(attach),
                reason: CloseReason::Abandoned,
                ack: AckPoint::default(),
                note: String::new(),
            };
            out.push((Route::Broker, Message::Close(close)));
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
