//! Rule D1: a socket caller cannot keep its slot by stalling after a missed deadline.
//!
//! The caller's listener keeps sending heartbeats while the caller stalls, so the ttl never expires. Instead, the
//! caller gets a limited time to end the failed request and to take the failure.

use std::time::Duration;

use super::Hit;
use crate::protocol::Moment;
use crate::protocol::limits::SLOW_CALLER_INTERVALS_MIN;
use crate::protocol::message::{ClosedReason, Stall};
use crate::protocol::mutation::{Bug, is_planted};
use crate::slot::Action;

/// The state of a caller whose latest request failed at its deadline, until the caller has dealt with that.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Overdue {
    /// The handler may still be working on the request.
    HandlerRuns,
    /// The failure may still be on its way to the listener. A slow route is not the caller's fault.
    Delivering { grace: Duration },
    /// The caller had this much time left at its listener's last message.
    Counting { left: Duration, heard_at: Moment },
    /// The caller's time is up. WORKING says so until the client leaves.
    TooSlow(Stall),
}

impl Hit {
    /// Records that the handler is not working on a request that has failed. A server may do so long after the failure
    /// was sent. From now on, the caller has `grace`.
    pub fn on_handler_stopped(&mut self, grace: Duration) {
        if self.client.overdue == Some(Overdue::HandlerRuns) {
            self.client.overdue = Some(Overdue::Delivering { grace });
        }
    }

    /// What the caller failed to do in time, once its time is up.
    pub(super) const fn too_slow(&self) -> Option<Stall> {
        match self.client.overdue {
            Some(Overdue::TooSlow(stall)) => Some(stall),
            _ => None,
        }
    }

    /// What the caller still has to do about its latest request.
    fn stall(&self) -> Option<Stall> {
        // A listener acknowledges a reply when it arrives, but renews the credit only when the caller reads it.
        let is_read = self.replies.is_all_read() || (is_planted(Bug::AckedIsRead) && self.replies.is_all_acked());
        if self.requests.next().0 <= self.answered {
            Some(Stall::Request)
        } else {
            (!is_read).then_some(Stall::Reply)
        }
    }

    /// Judges an overdue caller. Call this after each message of its listener, because only then does the slot know
    /// what the caller has done.
    pub(super) fn judge_caller(&mut self, now: Moment, interval: Duration, out: &mut Vec<Action>) {
        let Some(overdue) = self.client.overdue else { return };
        if self.is_over() || self.too_slow().is_some() || is_planted(Bug::EndlessStall) {
            return;
        }
        let Some(stall) = self.stall() else {
            self.client.overdue = None;
            return;
        };
        let left = match overdue {
            Overdue::Delivering { grace } if self.replies.is_all_acked() => {
                grace.max(interval * SLOW_CALLER_INTERVALS_MIN)
            }
            Overdue::Counting { left, heard_at } if is_planted(Bug::SilenceCounts) => {
                left.saturating_sub(now.since(heard_at))
            }
            // The listener reports every interval. A longer gap means that it, the route or this slot was stuck.
            Overdue::Counting { left, heard_at } => left.saturating_sub(now.since(heard_at).min(interval)),
            Overdue::HandlerRuns | Overdue::Delivering { .. } | Overdue::TooSlow(_) => return,
        };
        if left.is_zero() {
            self.dismiss_caller(stall, out);
        } else {
            self.client.overdue = Some(Overdue::Counting { left, heard_at: now });
        }
    }

    /// Makes the listener disconnect its caller. After an unread reply, the listener's CLOSE ends the Hit, unless the
    /// Hit lasts for other callers, which only the listener knows.
    fn dismiss_caller(&mut self, stall: Stall, out: &mut Vec<Action>) {
        self.client.overdue = Some(Overdue::TooSlow(stall));
        out.push(Action::send_by(self.client.route, self.working(self.opened.attach)));
        if stall == Stall::Request {
            self.end_for_client(out);
        }
    }

    /// Records that the caller was too slow if its unread reply still blocks the handler after the deadline. A program
    /// may stay blocked for its whole grace, and a listener that proxies the caller gives up before then.
    pub(super) fn note_blocked_reply(&mut self, now: Moment) {
        let Some(request) = self.running() else { return };
        let Some(timeout) = self.timeout() else { return };
        let is_late = now.since(request.started_at) >= timeout;
        if self.client.is_listener && is_late && self.output_room() == 0 {
            self.client.overdue = Some(Overdue::TooSlow(Stall::Reply));
        }
    }

    /// Ends the Hit without blaming its handler. The note is empty unless the caller was too slow.
    pub(super) fn end_for_client(&mut self, out: &mut Vec<Action>) {
        let note = self.too_slow().map_or("", Stall::describe);
        self.end(ClosedReason::Done, note.to_owned(), out);
    }
}
