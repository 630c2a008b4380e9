//! Tracks who holds a caller's connection, and what happens to it if the server dies. A caller is a client of a
//! listener on this host.
//!
//! The listener has the connection until it passes it to the slot. From then on:
//!
//! | [`CallerConnection`] | the connection is with | if the server dies or does not work | then |
//! |---|---|---|---|
//! | `Connecting` | the slot, which reads nothing yet | the slot hands it back | the listener finds another slot |
//! | `Lent`, the first request has not begun | the server's thread, which has read nothing | the slot hands it back | the same |
//! | `Lent`, later | the server's thread, which reads and writes it | the slot takes it: `Served` | `X` says which requests may have run |
//! | `Served`, no server has received a byte | the slot's thread | another server of the worker gets the Hit | without one, the slot hands the connection back, with the bytes that it has read |
//! | `Served`, later | the slot's thread, which passes requests and replies on | the Hit ends | `X` says which requests may have run |
//! | `None` | the listener again, or the slot's clients that still read their last replies | nothing | |
//!
//! The slot always hands a connection back *before* it ends the Hit, because the listener forgets a Hit that has ended.
//! If the listener has exited or does not read, the caller gets `X`, or waits here for a server, for up to a minute. It
//! also waits here if it has sent more than one request, or more than 192 KiB. If the whole worker dies, the listener
//! decides, using its own copy of the connection ([`passed_connection`](crate::passed_connection)).
//!
//! Connections are lent only to servers that use `zhit.h` or server.py, and never for `raw` or recorded Hits.
//!
//! This type decides, and an [`Io`] moves the connection. [`lender`](crate::lender) decides when a loan ends.

use std::ops::ControlFlow;

use super::hit::{End, Hit, NextHandler, Resume};
use super::{Action, Slot};
use crate::lender::LoanEnd;
use crate::protocol::message::CallerInfo;
use crate::protocol::{HitKey, Moment};

/// Why a loan must end now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TakeBack<'a> {
    /// Something else is ending the Hit. If the caller loses the Hit as a result, the caller receives this text.
    Because(&'a str),
    /// Another client takes the Hit over, or closes it without a note.
    WithoutNote,
}

/// The connection of the slot's caller.
#[derive(Default)]
pub enum CallerConnection<I: Io> {
    /// The slot has no caller's connection. It may be serving a client that sends messages.
    #[default]
    None,
    /// The connection has arrived, and waits until the slot has connected to a server.
    Connecting(I::Connection),
    /// The slot's thread reads and writes the connection.
    Served(I::Served),
    /// The server's thread reads and writes the connection.
    Lent(I::Loan),
}

/// Whether a Hit has what it needs to begin.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reserved {
    /// The slot has connected to a server.
    Server,
    /// The handler is not a server, and starts with the first request.
    NotNeeded,
    /// The connection to the server is not established yet.
    Later,
    /// No server works.
    No,
    /// The handler is a program that cannot start, and another worker may be able to serve.
    NoProgram,
}

/// The operations that a slot can perform on a caller's connection.
pub trait Io {
    /// A connection that a listener has passed.
    type Connection;
    /// A connection that the slot's thread serves.
    type Served;
    /// A lent connection.
    type Loan;
    /// A connection after its loan.
    type Returned;

    /// The Hit of a connection, and its client.
    fn describe(connection: &Self::Connection) -> (HitKey, &CallerInfo);

    /// Connects to a server, if the Hit needs one and has none. Returns [`Reserved::NoProgram`] only if the Hit
    /// `needs_program`.
    fn reserve_server(&mut self, needs_program: bool) -> Reserved;

    /// Whether the handler that was just reserved is a program whose exit the slot reports (rule H6).
    fn gives_verdict(&self) -> bool {
        false
    }

    /// Lends the connection to the server. Gives it back if the server does not accept loans.
    fn lend(&mut self, hit: &Hit, connection: Self::Connection) -> Result<Self::Loan, Self::Connection>;

    /// Begins to serve the connection on the slot's thread.
    fn serve(&mut self, hit: &Hit, connection: Self::Connection) -> Self::Served;

    /// Checks a loan, and ends it if necessary.
    fn turn_loan(
        &mut self,
        hit: &Hit,
        loan: Self::Loan,
        take_back: Option<TakeBack<'_>>,
    ) -> ControlFlow<(LoanEnd, Resume, Self::Returned), Self::Loan>;

    /// Closes the connection of a finished Hit that needs no `X` frame.
    fn close(&mut self, returned: Self::Returned);

    /// Starts serving the connection on the slot's thread, from where the server stopped.
    fn serve_after_loan(&mut self, hit: &Hit, returned: Self::Returned) -> Self::Served;

    /// Hands a connection back to its listener. If that fails, tells the caller that nothing ran.
    fn turn_away(&mut self, connection: Self::Connection);

    /// Hands a connection back to its listener, if its first request has not begun. Returns whether the listener has
    /// it.
    fn hand_back(&mut self, served: &Self::Served) -> bool;

    /// Abandons the search for another server if no server has received any of the Hit and none is currently working.
    /// If there is a connection, it must first be returned to its listener, along with the bytes that the slot has
    /// read. Returns whether the handler will now end the Hit as not begun.
    fn give_up_search(&mut self, served: Option<&Self::Served>) -> bool;
}

impl<I: Io> CallerConnection<I> {
    /// Handles a connection that a listener has passed. Perform the actions, and then call [`connect`](Self::connect).
    pub fn on_connection(
        &mut self,
        now: Moment,
        connection: I::Connection,
        slot: &mut Slot,
        io: &mut I,
        out: &mut Vec<Action>,
    ) {
        let (key, client) = I::describe(&connection);
        if self.is_none() && slot.on_client_came(now, key, client.waited_ms > 0, out).is_some() {
            *self = Self::Connecting(connection);
        } else {
            io.turn_away(connection);
        }
    }

    /// Lends a waiting connection to its server, or serves it here. Returns whether this call did either.
    pub fn connect(&mut self, now: Moment, slot: &mut Slot, io: &mut I, out: &mut Vec<Action>) -> bool {
        let connection = match std::mem::take(self) {
            Self::Connecting(connection) => connection,
            other => {
                *self = other;
                return false;
            }
        };
        let (key, client) = I::describe(&connection);
        let Some(hit) = slot.open_hit(key) else {
            io.turn_away(connection);
            return false;
        };
        match io.reserve_server(hit.lease().grant.needs_program) {
            Reserved::Server => hit.on_handler_ready(),
            Reserved::NotNeeded => {}
            Reserved::Later => {
                *self = Self::Connecting(connection);
                return false;
            }
            Reserved::No | Reserved::NoProgram => {
                io.turn_away(connection);
                end_unbegun(now, hit, out);
                return false;
            }
        }
        hit.set_reports_exit(io.gives_verdict());
        hit.on_client_passed(client);
        *self = match io.lend(hit, connection) {
            Ok(loan) => Self::Lent(loan),
            Err(connection) => Self::Served(io.serve(hit, connection)),
        };
        true
    }

    /// Checks the loan, if there is one. Returns whether the loan has ended.
    pub fn turn_loan(
        &mut self,
        now: Moment,
        take_back: Option<TakeBack<'_>>,
        slot: &mut Slot,
        io: &mut I,
        out: &mut Vec<Action>,
    ) -> bool {
        let Some(hit) = slot.hit() else { return false };
        let Some(loan) = self.take_loan() else { return false };
        // The connection itself shows whether the caller is alive.
        hit.restart_clocks(now);
        let (end, resume, returned) = match io.turn_loan(hit, loan, take_back) {
            ControlFlow::Break(end) => end,
            ControlFlow::Continue(loan) => {
                *self = Self::Lent(loan);
                return false;
            }
        };
        hit.resume(resume, out);
        if end.is_finished() {
            hit.finish();
            io.close(returned);
            return true;
        }
        *self = Self::Served(io.serve_after_loan(hit, returned));
        if end.is_unbegun() && self.hand_back(io) {
            end_unbegun(now, hit, out);
        }
        true
    }

    /// Prepares to end the Hit, because the exiting worker's grace period is over. A caller whose first request has not
    /// begun gets another slot.
    pub fn on_worker_exit(&mut self, now: Moment, slot: &mut Slot, io: &mut I, out: &mut Vec<Action>) {
        let why = "its worker was asked to end (the worker was stopped before the Hit could finish)";
        self.turn_loan(now, Some(TakeBack::Because(why)), slot, io, out);
        self.hand_back(io);
    }

    /// Lets the Hit move to another slot if it lost its server before it began (rule O3). Returns whether it moves.
    pub fn move_if_stranded(&mut self, slot: &mut Slot, io: &mut I) -> bool {
        let Some(hit) = slot.hit() else { return false };
        let moves = match self {
            Self::None => hit.client_can_start_over() && io.give_up_search(None),
            // The caller may have sent its next request already.
            Self::Served(served) => !hit.has_unread() && io.give_up_search(Some(served)),
            Self::Connecting(_) | Self::Lent(_) => false,
        };
        if moves {
            *self = Self::None;
        }
        moves
    }

    /// Handles the exit of the process that opened the Hit. This ends the Hit, unless the process was a listener that
    /// already passed the connection.
    pub fn on_opener_ended(&self, slot: &mut Slot, out: &mut Vec<Action>) {
        if self.is_none()
            && let Some(hit) = slot.hit()
        {
            hit.on_process_ended(out);
        }
    }

    /// Takes the served connection if its Hit `is_over` for the caller. The slot can serve others while the caller
    /// reads its last reply.
    pub fn release_if(&mut self, is_over: impl FnOnce(&I::Served) -> bool) -> Option<I::Served> {
        match std::mem::take(self) {
            Self::Served(served) => {
                if is_over(&served) {
                    return Some(served);
                }
                *self = Self::Served(served);
            }
            other => *self = other,
        }
        None
    }

    /// Takes the loan, if there is one. Only a Hit that has ended without [taking the connection back](Self::turn_loan)
    /// needs this.
    pub fn take_loan(&mut self) -> Option<I::Loan> {
        match std::mem::take(self) {
            Self::Lent(loan) => return Some(loan),
            other => *self = other,
        }
        None
    }

    fn hand_back(&mut self, io: &mut I) -> bool {
        self.release_if(|served| io.hand_back(served)).is_some()
    }

    /// Whether the slot has no caller's connection.
    pub const fn is_none(&self) -> bool {
        matches!(self, Self::None)
    }

    /// The connection, if the slot's thread serves it.
    pub const fn served(&self) -> Option<&I::Served> {
        match self {
            Self::Served(served) => Some(served),
            _ => None,
        }
    }

    /// Mutable access to the served connection.
    pub const fn served_mut(&mut self) -> Option<&mut I::Served> {
        match self {
            Self::Served(served) => Some(served),
            _ => None,
        }
    }

    /// The loan, if there is one.
    pub const fn loan(&self) -> Option<&I::Loan> {
        match self {
            Self::Lent(loan) => Some(loan),
            _ => None,
        }
    }
}

/// Ends a Hit whose caller was handed back to its listener.
fn end_unbegun(now: Moment, hit: &mut Hit, out: &mut Vec<Action>) {
    let next = NextHandler::NotBegun("no working server is available".to_owned());
    hit.on_end(now, End { reply: None, next }, out);
}

#[cfg(test)]
mod tests;
