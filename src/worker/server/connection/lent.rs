//! A connection to a server that has borrowed the client's own connection.

use std::ops::ControlFlow;
use std::os::fd::OwnedFd;

use zhit_core::frame::Frame;
use zhit_core::lender::{Cause, Next};
use zhit_core::protocol::Moment;
use zhit_core::protocol::limits::CALLER_BYTES_MAX;

use super::{Connection, Phase};
use crate::os::clock;
use crate::worker::handler::TurnResult;
use crate::worker::server::lend::{Loan, Returned, Terms};

impl Connection {
    /// Lends the client's connection to the server, if the server takes loans. Otherwise returns it.
    pub(super) fn lend_to_server(&mut self, now: Moment, client: OwnedFd, terms: Terms) -> Result<(), OwnedFd> {
        match self.claim.memory().filter(|memory| memory.is_used()) {
            Some(memory) => {
                let loan = Loan::offer(now, &self.stream, memory, client, terms)?;
                self.phase = Phase::Lent(Box::new(loan));
                Ok(())
            }
            None => Err(client),
        }
    }

    /// A turn during a loan. Returns the next phase.
    pub(super) fn turn_lent(&mut self, loan: Loan, now: Moment, done: &mut TurnResult) -> Phase {
        let unread = loop {
            match self.next(CALLER_BYTES_MAX) {
                Ok(Some(Frame::Returned(unread))) => break Some(unread),
                Ok(Some(_)) => {}
                Ok(None) | Err(_) => break None,
            }
        };
        let returned = match unread {
            Some(unread) => loan.take(now, unread),
            None => match loan.turn(now, self.stream.has_ended(), &self.claim) {
                ControlFlow::Continue(mut loan) => {
                    if let Some(at) = loan.take_output() {
                        self.report_output(at);
                    }
                    done.answered = loan.read_answered(now);
                    if loan.is_running() {
                        self.claim.report_request(now, self.grace);
                    }
                    return Phase::Lent(Box::new(loan));
                }
                ControlFlow::Break(returned) => returned,
            },
        };
        let next = if returned.is_finished {
            Phase::Finished
        } else {
            Phase::Idle
        };
        done.returned = Some(self.end_loan(returned));
        next
    }

    /// The server goes on with the requests that come over this connection, or the Hit ends.
    pub(super) fn end_loan(&mut self, mut returned: Returned) -> Returned {
        if returned.is_taken {
            // The Hit belongs to this server.
            (self.has_replied, self.sent) = (true, None);
        } else if returned.cause == Some(Cause::LineEnded) {
            // The server may close all its connections.
            self.claim.report_lost();
        }
        if let Some(at) = returned.output_at {
            self.report_output(at);
        }
        self.requests_sent = returned.end.answered;
        let why_lost = match (returned.end.next, returned.cause) {
            (_, Some(Cause::Damage)) => Some("has damaged the memory that it shares with the worker"),
            (Next::Lost, Some(Cause::Late)) => Some("did not go on with the Hit before its deadline"),
            (Next::Lost, Some(Cause::Recall)) => Some("has used the connection until the worker ended the Hit"),
            _ => None,
        };
        returned.why_lost = why_lost.map(|why| self.reason(why));
        self.has_next = returned.end.begun.is_some();
        returned
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        if (self.has_replied || self.requests_sent > 0)
            && !self.stream.has_ended()
            && !matches!(self.phase, Phase::Finished)
        {
            let until = self.give_up_at.unwrap_or_else(|| clock::now() + self.grace);
            self.claim.keep_place(self.stream.share(), until);
        }
    }
}
