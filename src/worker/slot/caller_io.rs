//! Moves a caller's connection between the listener, the slot and the server, as directed by
//! [`CallerConnection`](zhit_core::slot::connection::CallerConnection) and the slot's [loop](zhit_core::slot::turn).

use std::ops::ControlFlow;
use std::os::fd::{AsFd as _, BorrowedFd, OwnedFd};
use std::sync::Arc;

use nix::sys::socket::{getsockopt, sockopt::PeerCredentials};
use zhit_core::Exit;
use zhit_core::frame::Over;
use zhit_core::lender::LoanEnd;
use zhit_core::protocol::message::CallerInfo;
use zhit_core::protocol::{HitKey, Message, Moment, SocketFraming};
use zhit_core::slot::admission::WorkerCondition;
use zhit_core::slot::connection::{Io, Reserved, TakeBack};
use zhit_core::slot::turn::LoopIo;
use zhit_core::slot::{Hit, Resume, Slot};

use super::direct::DirectSockets;
use super::leaving::LeavingClients;
use super::listener_link::ListenerLink;
use super::runner::HandlerRunner;
use super::served::ServedCaller;
use crate::os::clock;
use crate::sockets::LeavingConnection;
use crate::sockets::handover::{self, Handover};
use crate::worker::journal::HitClient;
use crate::worker::server::Loan;
use crate::worker::server::loan::{Answered, Returned};
use crate::worker::shared::{ShutdownOrder, WorkerShared};

/// The places other than the slot's thread where a caller's connection can be.
pub(super) struct CallerIo {
    pub(super) worker: Arc<WorkerShared>,
    /// Passes the connection on to the server.
    pub(super) runner: HandlerRunner,
    /// Returns the connection to the listener.
    pub(super) listener: ListenerLink,
    /// Callers whose Hits have ended.
    pub(super) leaving: LeavingClients,
    /// Includes the inbox, where the connection arrives.
    pub(super) direct: DirectSockets,
}

impl CallerIo {
    /// Ends the loan of a finished Hit, and closes the caller's connection.
    pub(super) fn drop_loan(&mut self, loan: <Self as Io>::Loan) {
        let (mut returned, server) = loan.0.take_back(clock::now());
        self.runner.after_loan(server);
        self.note_answered(std::mem::take(&mut returned.answered));
        self.close((returned, loan.1));
    }

    fn note_answered(&mut self, answered: Answered) {
        if let Some(journal) = &mut self.runner.journal {
            journal.on_answered(clock::now(), answered);
        }
    }

    /// Hands back a connection from which nothing was read. Returns whether the listener received it, in which case
    /// another slot logs the Hit.
    fn hand_back_unread(&mut self, connection: BorrowedFd<'_>, hit: HitKey) -> bool {
        let is_back = self.listener.hand_back(connection, hit, &[]);
        if is_back
            && let Some(journal) = &mut self.runner.journal
            && journal.hit() == hit.id()
        {
            journal.on_moved();
        }
        is_back
    }
}

impl Io for CallerIo {
    type Connection = (OwnedFd, Handover);
    type Served = ServedCaller;
    type Loan = (Loan, Handover);
    type Returned = (Returned, Handover);

    fn describe((_, handover): &Self::Connection) -> (HitKey, &CallerInfo) {
        (handover.hit, &handover.caller)
    }

    fn reserve_server(&mut self, needs_program: bool) -> Reserved {
        self.runner.reserve(needs_program)
    }

    fn gives_verdict(&self) -> bool {
        self.runner.reports_exit()
    }

    fn lend(&mut self, hit: &Hit, (connection, handover): Self::Connection) -> Result<Self::Loan, Self::Connection> {
        if handover.framing == SocketFraming::Raw {
            return Err((connection, handover));
        }
        match self
            .runner
            .lend(hit, connection, handover.idle_max, handover.first_request_within())
        {
            Ok(loan) => Ok((loan, handover)),
            Err(connection) => Err((connection, handover)),
        }
    }

    fn serve(&mut self, hit: &Hit, (connection, handover): Self::Connection) -> ServedCaller {
        let mut served = ServedCaller::new(clock::now(), connection, &handover, self.worker.fixed.timing, hit);
        served.caller.limit_uploads(self.runner.limit(hit.timeout()));
        served
    }

    fn turn_loan(
        &mut self,
        _: &Hit,
        (loan, handover): Self::Loan,
        take_back: Option<TakeBack<'_>>,
    ) -> ControlFlow<(LoanEnd, Resume, Self::Returned), Self::Loan> {
        let (mut returned, server) = match (loan.turn(clock::now()), take_back) {
            (ControlFlow::Break(end), _) => end,
            (ControlFlow::Continue((loan, answered)), None) => {
                self.note_answered(answered);
                return ControlFlow::Continue((loan, handover));
            }
            (ControlFlow::Continue((loan, answered)), Some(_)) => {
                self.note_answered(answered);
                loan.take_back(clock::now())
            }
        };
        self.runner.after_loan(server);
        self.note_answered(std::mem::take(&mut returned.answered));
        if let (Some(lost), Some(TakeBack::Because(why))) = (&mut returned.why_lost, take_back) {
            why.clone_into(lost);
        }
        ControlFlow::Break((returned.end, returned.resume, (returned, handover)))
    }

    fn close(&mut self, (_, handover): Self::Returned) {
        self.listener.add_end(handover.hit, None);
    }

    fn serve_after_loan(&mut self, hit: &Hit, (returned, handover): Self::Returned) -> ServedCaller {
        let mut served = ServedCaller::after_loan(clock::now(), returned, &handover, self.worker.fixed.timing, hit);
        served.caller.limit_uploads(self.runner.limit(hit.timeout()));
        served
    }

    fn turn_away(&mut self, (connection, handover): Self::Connection) {
        if self.hand_back_unread(connection.as_fd(), handover.hit) {
            return;
        }
        handover::set_begun(&connection, true);
        let over = Over::new(
            Exit::Lost,
            "the Hit was lost: it ended before the connection reached its slot; nothing ran",
        );
        self.leaving.keep(LeavingConnection::refused(
            clock::now(),
            connection,
            handover.framing,
            Some(&over),
        ));
    }

    fn hand_back(&mut self, served: &ServedCaller) -> bool {
        !served.has_begun() && self.hand_back_unread(served.caller.as_fd(), served.session.key())
    }

    fn give_up_search(&mut self, served: Option<&ServedCaller>) -> bool {
        let Some(handler) = self.runner.server() else {
            return false;
        };
        match served {
            None => handler.give_up_search(|_| true),
            Some(served) => {
                let hand_back = |read: &[u8]| {
                    self.listener
                        .hand_back(served.caller.as_fd(), served.session.key(), read)
                };
                served.is_all_taken() && handler.give_up_search(hand_back)
            }
        }
    }
}

impl LoopIo for CallerIo {
    fn now(&self) -> Moment {
        clock::now()
    }

    fn is_draining(&self) -> bool {
        self.worker.has_order(ShutdownOrder::Drain)
    }

    fn is_grace_over(&self) -> bool {
        self.worker.has_order(ShutdownOrder::Abandon)
    }

    fn worker_condition(&self, now: Moment) -> WorkerCondition {
        if self.worker.host_drain.is_drained() {
            WorkerCondition::Drained
        } else if self.worker.may_offer(now) {
            WorkerCondition::Healthy
        } else {
            WorkerCondition::Failing
        }
    }

    fn take_connection(&mut self) -> Option<Self::Connection> {
        self.direct.take_connection()
    }

    fn is_inbox_stuck(&self) -> bool {
        self.direct.is_inbox_stuck()
    }

    fn close_inbox(&mut self) {
        self.direct.close_inbox();
    }

    fn renew_inbox(&mut self, slot: &mut Slot) {
        self.direct.renew_inbox();
        slot.set_endpoints(self.direct.endpoints());
    }

    fn turn_caller(&mut self, served: &mut ServedCaller) -> (Vec<Message>, bool) {
        let messages = served.turn(clock::now());
        (messages, served.caller.is_over())
    }

    fn has_begun(served: &ServedCaller) -> bool {
        served.has_begun()
    }

    fn begin_with_part(served: &mut ServedCaller) -> bool {
        served.begin_with_part()
    }

    fn release(&mut self, mut served: ServedCaller) {
        // The caller knows that the Hit is over, so mark it as begun to keep the connection from going to another slot.
        served.begin();
        match (served.journal.take(), &mut self.runner.journal) {
            (Some(journal), _) => journal.end(served.caller.reason()),
            (None, Some(journal)) => journal.on_caller_end(served.caller.reason()),
            (None, None) => {}
        }
        self.listener.add_end(served.session.key(), served.closed);
        self.leaving.keep(served.caller.leave(clock::now()));
    }
}

/// The process and user at the other end of a caller's connection. The pid is 0 if the process runs in another
/// container.
pub(super) fn client_of(connection: BorrowedFd<'_>) -> HitClient {
    let peer = getsockopt(&connection, PeerCredentials);
    peer.map_or_else(
        |_| HitClient::default(),
        |peer| HitClient {
            pid: peer.pid().cast_unsigned(),
            uid: Some(peer.uid()),
        },
    )
}
