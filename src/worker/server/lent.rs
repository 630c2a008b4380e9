//! A page's connection while it is lent, together with the line to the server's thread. The loan holds the line, so no request can pass
//! the worker meanwhile.

use std::ops::ControlFlow;
use std::os::fd::OwnedFd;

use zhit_core::frame::Frame;
use zhit_core::lender::{AfterLoan, Cause};
use zhit_core::protocol::Moment;
use zhit_core::protocol::limits::CALLER_BYTES_MAX;
use zhit_core::protocol::message::WorkState;
use zhit_core::protocol::time::earliest;

use super::calls::during;
use super::connection::Connection;
use super::lend::{Answered, EndedLoan, Loan, Terms};
use crate::net::{Interest, Poll};
use crate::worker::handler::RunningHandler as _;

/// A loan, and the connection of its slot to the server.
pub struct Lent {
    /// The page's side.
    pub loan: Loan,
    connection: Box<Connection>,
}

impl Lent {
    /// Lends a page's connection to the server. Returns both connections if the server takes no loans.
    pub fn offer(
        now: Moment,
        mut connection: Box<Connection>,
        page: OwnedFd,
        terms: Terms<'_>,
    ) -> Result<Self, (Box<Connection>, OwnedFd)> {
        let line = &connection.line;
        let offered = match line.claim.memory().filter(|_| connection.takes_loan()) {
            Some(memory) => Loan::offer(now, &line.stream, memory, page, terms),
            None => Err(page),
        };
        match offered {
            Ok(loan) => {
                connection.label = Some(terms.label.to_owned());
                Ok(Self { loan, connection })
            }
            Err(page) => Err((connection, page)),
        }
    }

    /// Looks at the loan, and ends it if necessary. If it goes on, also returns the requests that the server has answered since the last
    /// look.
    pub fn turn(self, now: Moment) -> ControlFlow<(EndedLoan, Box<Connection>), (Self, Answered)> {
        let Self { loan, mut connection } = self;
        let line = &mut connection.line;
        line.begin_turn();
        let given_back = std::iter::from_fn(|| line.next(CALLER_BYTES_MAX).ok()?).find_map(|frame| match frame {
            Frame::GivenBack(unread) => Some(unread),
            _ => None,
        });
        let turned = match given_back {
            Some(unread) => ControlFlow::Break(loan.take(now, unread)),
            None => loan.turn(now, line.stream.has_ended(), &line.claim),
        };
        let mut loan = match turned {
            ControlFlow::Continue(loan) => loan,
            ControlFlow::Break(ended) => return ControlFlow::Break(end(ended, connection)),
        };
        if let Some(at) = loan.take_output() {
            line.on_output(at);
        }
        if loan.is_running() {
            line.claim.report_request(now, connection.grace);
        }
        let mut answered = loan.read_answered(now);
        if answered.requests > answered.failed {
            line.on_success();
        }
        add_methods(&mut answered, &connection);
        ControlFlow::Continue((Self { loan, connection }, answered))
    }

    /// Ends the loan at once, because the worker needs the Hit.
    pub fn recall(self, now: Moment) -> (EndedLoan, Box<Connection>) {
        end(self.loan.recall(now), self.connection)
    }

    /// The connection to the server.
    pub fn connection(&self) -> &Connection {
        &self.connection
    }

    /// Whether the server runs, or a debugger holds it during a request. Asks the kernel.
    pub fn state(&self) -> WorkState {
        if self.loan.is_running() && self.connection.line.claim.is_held(false) {
            WorkState::Held
        } else {
            WorkState::Running
        }
    }

    /// When the next turn is due without an event.
    pub fn next_deadline(&self) -> Option<Moment> {
        earliest(Some(self.loan.next_look()), self.connection.line.next_deadline())
    }

    /// Adds the events that need a turn to `poll`.
    pub fn wait_for<'a>(&'a self, poll: &mut Poll<'a>) {
        self.connection.wait_for(0, poll);
        if let Some(page) = self.loan.watched() {
            poll.connection(page, Interest::NONE);
        }
    }
}

fn add_methods(answered: &mut Answered, connection: &Connection) {
    for request in &mut answered.lines {
        request.call = connection.line.call(request.seq);
    }
    if let Some(memory) = connection.line.claim.memory() {
        answered.methods = memory.calls.take_totals();
    }
}

/// Prepares the connection to the server for the rest of the Hit.
fn end(mut ended: EndedLoan, mut connection: Box<Connection>) -> (EndedLoan, Box<Connection>) {
    connection.after_loan(ended.is_taken, Some(&ended.resume).filter(|_| !ended.is_finished));
    connection.has_page_left = ended.next == AfterLoan::Done;
    let line = &mut connection.line;
    if !ended.is_taken && ended.cause == Some(Cause::LineEnded) {
        // The server may close all its connections.
        line.claim.report_lost();
    }
    if let Some(at) = ended.output_at {
        line.on_output(at);
    }
    if ended.answered.requests > ended.answered.failed {
        line.on_success();
    }
    if ended.is_taken && ended.cause == Some(Cause::LineEnded) {
        line.claim.report_lost_request();
    }
    let why_lost = match (ended.next, ended.cause) {
        (_, Some(Cause::Damage)) => Some("has damaged the memory that it shares with the worker"),
        (AfterLoan::Lost, Some(Cause::Late)) => Some("did not go on with the Hit before its deadline"),
        (AfterLoan::Lost, Some(Cause::Recall)) => Some("has used the connection until the worker ended the Hit"),
        _ => None,
    };
    ended.why_lost = why_lost.map(|why| during(&line.method(), line.describe(why)));
    add_methods(&mut ended.answered, &connection);
    (ended, connection)
}
