//! The rules between the fields of a Hit, for tests.

use super::{Hit, Phase, Request};
use crate::protocol::message::WorkState;

impl Hit {
    pub(in crate::slot) fn check_invariants(&self) {
        let (started, answered) = (self.started, self.answered);
        self.client.check_invariants();
        assert!(answered <= started, "Hit::answered is {answered} of {started}");
        if !self.lease.terms.is_socket_caller {
            assert!(
                !self.awaits_connection,
                "Hit::awaits_connection is set, but no listener opened {}",
                self.key().id()
            );
            // Rule O7: the broker knows every Hit that did not begin as an offer to a listener.
            assert_eq!(self.unknown_to_broker_until, None, "Hit::unknown_to_broker_until");
        }
        if self.is_over() {
            assert!(
                !self.has_unread() && !self.replies.has_unsent(),
                "Hit::phase is over, but the streams of {} hold data",
                self.key().id()
            );
        }
        if let Some(request) = self.phase.request() {
            self.check_request(request);
        }
    }

    fn check_request(&self, request: &Request) {
        let seq = self.started;
        assert!(self.answered < seq, "Hit::started is {seq}, which has been answered");
        let is_ending = matches!(self.phase, Phase::Ending(..));
        // Rule O8: a client must get the replies to its own requests, and to no others.
        let has_no_reader = is_ending || seq < self.opened.first_seq;
        assert_eq!(request.left_input.is_some(), has_no_reader, "Request::left_input");
        if is_ending || request.may_kill {
            // This state is the only record that the handler has been told to stop.
            assert_eq!(request.report.state, WorkState::Ending, "Request::report");
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::corruption::{Corruption, assert_noticed};
    use crate::protocol::Moment;
    use crate::protocol::message::{Channel, ClosedReason};
    use crate::protocol::stream::Receiver;
    use crate::slot::hit::Overdue;
    use crate::slot::tests::running_slot;

    fn running_hit() -> Hit {
        *running_slot().hit.unwrap()
    }

    fn request(hit: &mut Hit) -> &mut Request {
        hit.phase.request_mut().unwrap()
    }

    fn end(hit: &mut Hit) {
        hit.end(ClosedReason::Done, String::new(), &mut Vec::new());
    }

    #[test]
    fn corruption_is_noticed() {
        let corruptions: &[Corruption<Hit>] = &[
            ("Client::", |hit| hit.client.overdue = Some(Overdue::HandlerRuns)),
            ("Hit::answered", |hit| hit.answered = 2),
            ("Hit::awaits_connection", |hit| hit.awaits_connection = true),
            ("Hit::unknown_to_broker_until", |hit| {
                hit.unknown_to_broker_until = Some(Moment::ZERO);
            }),
            ("Hit::phase", Hit::finish),
            ("Hit::phase", |hit| {
                hit.next_input();
                hit.on_output(Channel::Body, Bytes::from_static(b"reply"));
                hit.finish();
            }),
            ("Hit::started", |hit| hit.answered = 1),
            ("Request::left_input", |hit| hit.opened.first_seq = 2),
            ("Request::left_input", |hit| {
                request(hit).left_input = Some(Receiver::default());
            }),
            ("Request::left_input", |hit| {
                end(hit);
                request(hit).left_input = None;
            }),
            ("Request::report", |hit| request(hit).may_kill = true),
            ("Request::report", |hit| {
                end(hit);
                request(hit).report.state = WorkState::Running;
            }),
        ];
        assert_noticed(running_hit, Hit::check_invariants, corruptions);
    }
}
