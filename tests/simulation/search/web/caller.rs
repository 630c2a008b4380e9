//! A caller's connection with its one request, and an imitation of `src/sockets/caller.rs`, which serves it.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use zhit_core::protocol::{Moment, Status};
use zhit_core::session::{Outbox, Outcome, Session};

/// How long a connection without a request is served.
pub(super) const REQUEST_WITHIN: Duration = Duration::from_secs(10);

/// The client's index and the request's number.
pub(super) type Request = [u8; 2];

/// The request of the caller before the subject, which is not judged.
pub(super) const EARLIER_REQUEST: Request = [0, 0];
pub(super) const SUBJECTS_REQUEST: Request = [0, 1];

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Answer {
    Reply,
    Busy,
    /// The Hit was lost before its request began.
    NothingRan,
    /// The caller is blamed for sending no request.
    NoRequest,
    /// The Hit was lost, the deadline passed, or the connection just closed.
    MayHaveRun,
}

impl Answer {
    pub(super) fn of_failed(session: &Session) -> Self {
        match session.outcome() {
            Some(Outcome::NoSlot(_) | Outcome::NoBroker) => Self::Busy,
            _ if session.ledger_for_user().maybe == 0 => Self::NothingRan,
            _ => Self::MayHaveRun,
        }
    }
}

/// A descriptor. The caller sees the end of its connection when all others have been dropped.
pub(super) type Connection = Rc<Socket>;

#[derive(Default)]
pub(super) struct Socket {
    pub(super) unread: Cell<Option<Request>>,
    pub(super) is_marked: Cell<bool>,
    pub(super) answer: Cell<Option<Answer>>,
    pub(super) has_left: Cell<bool>,
}

impl Socket {
    /// The caller believes the first answer.
    pub(super) fn tell(&self, answer: Answer) {
        self.answer.set(self.answer.get().or(Some(answer)));
    }
}

/// Connects a caller to a session, in a slot or in a listener.
pub(super) struct Caller {
    pub(super) connection: Connection,
    /// The request, until the session takes it.
    pub(super) input: Option<Request>,
    pub(super) idle_at: Option<Moment>,
    /// What to tell the caller, once its Hit is over.
    pub(super) end: Option<Answer>,
}

impl Caller {
    pub(super) fn new(now: Moment, connection: Connection, input: Option<Request>) -> Self {
        Self {
            connection,
            input,
            idle_at: input.is_none().then_some(now + REQUEST_WITHIN),
            end: None,
        }
    }

    pub(super) fn turn(&mut self, now: Moment, session: &mut Session, out: &mut Outbox) {
        if self.end.is_some() {
            return;
        }
        if self.connection.has_left.get() || self.idle_at.is_some_and(|at| at <= now) {
            self.end = Some(Answer::NoRequest);
            return session.abandon(out);
        }
        if session.room().is_some()
            && let Some(request) = self.input.take()
        {
            session.write(now, Bytes::copy_from_slice(&request), true);
        }
        session.flush(now, out);
        while let Some(piece) = session.next_reply() {
            session.consumed(piece.bytes.len() as u64, piece.end.is_some());
            match piece.end {
                Some(Status::Ok) => self.connection.tell(Answer::Reply),
                Some(_) => self.connection.tell(Answer::MayHaveRun),
                None => {}
            }
        }
        session.on_tick(now, out);
        session.check_invariants();
        if session.outcome().is_some() {
            self.end = Some(Answer::of_failed(session));
        }
    }
}
