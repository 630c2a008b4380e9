//! Moves a connection for the real `SlotLoop` and `CallerConnection`, and watches loans with the real `Lender`.
//! Imitates `caller_io.rs` and `served.rs` in `src/worker/slot/`, and `src/worker/server/hit/loan.rs`.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::ops::ControlFlow;
use std::path::Path;
use std::rc::Rc;

use zhit_core::dialogue::{Dialogue, Line};
use zhit_core::lender::{Activity, BegunRequest, Cause, Lender, LoanEnd, Phase, View};
use zhit_core::protocol::message::{CallerInfo, Released};
use zhit_core::protocol::route::{Routing, handover_endpoint};
use zhit_core::protocol::{HitKey, Message, Moment, SocketFraming, TraceId};
use zhit_core::session::{Config, Outbox, Session};
use zhit_core::slot::admission::{Resources, WorkerCondition};
use zhit_core::slot::connection::{Io, Reserved, TakeBack};
use zhit_core::slot::turn::LoopIo;
use zhit_core::slot::{Hit, Resume, Running, Slot};

use super::caller::{Answer, Caller, Connection, REQUEST_WITHIN, Request};
use super::line::ServerLine;
use super::server::Server;
use super::setup::{Flaw, Setup};
use crate::search::worker::GRACE;
use crate::search::world::Transition;

/// A system call that other processes can see. It is made after the step that asked for it, so that faults can strike
/// between any two.
pub(super) enum Call {
    Mark(Connection),
    /// Removes the request, of which the slot has a copy, from the connection.
    Read(Connection),
    RecordLoan,
    Lend(Connection),
    HandBack(Handover),
    Dismiss(Connection, Answer),
    Pass(Transition),
}

/// A connection on its way to or from a slot.
pub(super) struct Handover {
    pub(super) hit: HitKey,
    pub(super) connection: Connection,
    /// What the slot has read before it hands the connection back.
    pub(super) read: Option<Request>,
}

pub(super) struct Served {
    pub(super) caller: Caller,
    pub(super) session: Session,
    pub(super) outbox: Outbox,
    pub(super) has_begun: bool,
    pub(super) closed: Option<Message>,
}

pub(super) struct Loan {
    handover: Handover,
    pub(super) lender: Lender,
}

pub(super) struct Returned {
    handover: Handover,
    end: LoanEnd,
    running: Option<Running>,
}

pub(super) struct Handler {
    pub(super) dialogue: Dialogue,
    pub(super) line: ServerLine,
}

#[derive(Default)]
pub(super) struct CallerIo {
    pub(super) now: Moment,
    pub(super) setup: Setup,
    pub(super) has_listener: bool,
    pub(super) server: Rc<RefCell<Server>>,
    pub(super) handler: Option<Handler>,
    pub(super) is_draining: bool,
    pub(super) is_grace_over: bool,
    pub(super) inbox: VecDeque<Handover>,
    inbox_number: u32,
    pub(super) calls: VecDeque<Call>,
    /// The ends of Hits that the listener has not been told yet.
    pub(super) untold: Vec<Message>,
}

impl CallerIo {
    pub(super) fn endpoints(&self) -> Vec<String> {
        vec![handover_endpoint(Path::new(&format!("/inbox-{}", self.inbox_number)))]
    }

    pub(super) fn mark_and_read(&mut self, served: &mut Served) {
        if !std::mem::replace(&mut served.has_begun, true) {
            let connection = &served.caller.connection;
            let mut calls = [Call::Mark(Rc::clone(connection)), Call::Read(Rc::clone(connection))];
            if self.setup.flaw == Some(Flaw::MarksAfterReading) {
                calls.reverse();
            }
            self.calls.extend(calls);
        }
    }

    fn send_back(&mut self, served: &Served, read: Option<Request>) {
        self.calls.push_back(Call::HandBack(Handover {
            hit: served.session.key(),
            connection: Rc::clone(&served.caller.connection),
            read,
        }));
    }
}

impl Loan {
    /// Returns why the loan ends, if it does.
    fn look(&mut self, now: Moment, line: &mut ServerLine) -> Option<Cause> {
        let is_finished = line.next(usize::MAX).unwrap().is_some();
        let thread = line.thread.borrow();
        assert!(self.lender.is_possible(thread.word));
        if is_finished {
            self.lender.follow(now, thread.word, thread.times);
            return Some(Cause::Finished);
        }
        let has_unread = self.handover.connection.unread.get().is_some();
        let view = View {
            word: thread.word,
            times: thread.times,
            moved: Activity { input: 1, output: 0 },
            has_line_ended: thread.has_ended(),
            has_client_left: self.handover.connection.has_left.get(),
            has_unread,
            needs_worker: false,
            is_incomplete: thread.word.phase == Phase::Lent && !has_unread,
        };
        self.lender.look(now, &view)
    }
}

impl Resources for CallerIo {
    fn has_room(&self) -> bool {
        true
    }

    fn can_serve(&self) -> bool {
        self.server.borrow().seems_ready(self.now)
    }

    fn reserve(&mut self, _needs_program: bool) -> Reserved {
        if self.handler.is_none() {
            let Some(line) = ServerLine::connect(self.now, &self.server, self.setup.flaw) else {
                return Reserved::No;
            };
            let dialogue = Dialogue::new(SocketFraming::Zhit, GRACE, 0);
            self.handler = Some(Handler { dialogue, line });
        }
        Reserved::Server
    }

    fn cancel_reservation(&mut self) {}

    fn failure(&self) -> Option<String> {
        None
    }
}

impl Io for CallerIo {
    type Connection = Handover;
    type Served = Served;
    type Loan = Loan;
    type Returned = Returned;

    fn describe(handover: &Handover) -> (HitKey, &CallerInfo) {
        static ANONYMOUS: CallerInfo = CallerInfo {
            label: String::new(),
            trace: TraceId::NONE,
            origin: String::new(),
            waited_ms: 0,
        };
        (handover.hit, &ANONYMOUS)
    }

    fn reserve_server(&mut self, needs_program: bool) -> Reserved {
        self.reserve(needs_program)
    }

    fn lend(&mut self, hit: &Hit, handover: Handover) -> Result<Loan, Handover> {
        if !self.setup.lends {
            return Err(handover);
        }
        let Handler { dialogue, line } = self.handler.as_mut().unwrap();
        dialogue.on_loan("");
        let mut lender = Lender::new(self.now, line.thread.borrow().word, hit.timeout(), None);
        lender.expect_request_within(REQUEST_WITHIN);
        if handover.connection.unread.get().is_some() {
            lender.on_first_request(1);
        }
        self.calls.push_back(Call::RecordLoan);
        self.calls.push_back(Call::Lend(Rc::clone(&handover.connection)));
        Ok(Loan { handover, lender })
    }

    fn serve(&mut self, hit: &Hit, handover: Handover) -> Served {
        let config = Config {
            routing: Routing::Direct,
            ..Config::default()
        };
        let copy = handover.connection.unread.get();
        Served {
            caller: Caller::new(self.now, handover.connection, copy),
            session: Session::in_slot_thread(self.now, hit.as_opened(), config),
            outbox: Outbox::new(),
            has_begun: false,
            closed: None,
        }
    }

    fn turn_loan(
        &mut self,
        _hit: &Hit,
        mut loan: Loan,
        take_back: Option<TakeBack<'_>>,
    ) -> ControlFlow<(LoanEnd, Resume, Returned), Loan> {
        let Handler { dialogue, line } = self.handler.as_mut().unwrap();
        let cause = match loan.look(self.now, line) {
            Some(cause) => cause,
            None if take_back.is_some() => Cause::Needed,
            None => return ControlFlow::Continue(loan),
        };
        let phase = line.thread.borrow().word.phase;
        let end = LoanEnd { cause, phase };
        line.thread.borrow_mut().word.phase = end.next_phase();
        self.server.borrow_mut().has_news |= end.must_wake_thread();
        let Loan { handover, lender } = loan;
        let running = lender.requests().begun.map(|begun| Running {
            is_complete: begun == BegunRequest::Whole,
            bytes: [0, 0],
        });
        let resume = Resume {
            answered: lender.requests().answered,
            running,
            since: lender.since(),
            asked_at: lender.asked_at(),
        };
        dialogue.after_loan(end, &resume);
        if end.was_taken() {
            line.on_taken();
        }
        if end.is_unbegun() {
            self.server.borrow_mut().notice_death();
        } else if !end.is_finished() {
            self.calls.push_back(Call::Pass(Transition::TAKEN_BACK));
        }
        ControlFlow::Break((end, resume, Returned { handover, end, running }))
    }

    fn close(&mut self, returned: Returned) {
        let hit = returned.handover.hit;
        self.untold.push(Message::Released(Released { hit }));
    }

    fn serve_after_loan(&mut self, hit: &Hit, returned: Returned) -> Served {
        let Returned { handover, end, running } = returned;
        let mut served = self.serve(hit, handover);
        if let Some(running) = running {
            served.session.resume_request(self.now, running.is_complete);
        }
        if end.was_taken() || !end.goes_on() {
            served.has_begun = true;
            served.caller.input = None;
            served.caller.idle_at = None;
            self.calls.push_back(Call::Mark(Rc::clone(&served.caller.connection)));
        }
        if end.why_lost().is_some() {
            served.session.flush(self.now, &mut served.outbox);
            served.session.abandon(&mut served.outbox);
            served.caller.end = Some(Answer::of_failed(&served.session));
        }
        served
    }

    fn turn_away(&mut self, handover: Handover) {
        if self.has_listener {
            self.calls.push_back(Call::HandBack(handover));
        } else {
            self.calls.push_back(Call::Mark(Rc::clone(&handover.connection)));
            self.calls
                .push_back(Call::Dismiss(handover.connection, Answer::NothingRan));
        }
    }

    fn hand_back(&mut self, served: &Served) -> bool {
        let goes_back = !served.has_begun && self.has_listener;
        if goes_back {
            self.send_back(served, None);
        }
        goes_back
    }

    fn give_up_search(&mut self, served: Option<&Served>) -> bool {
        let Some(Handler { dialogue, line }) = &mut self.handler else {
            return false;
        };
        if !line.first.is_stranded() || !dialogue.can_move() {
            return false;
        }
        if let Some(served) = served {
            let under_way = served.session.buffered().unacknowledged_bytes;
            if under_way > 0 || !self.has_listener {
                return false;
            }
        }
        line.first.end_search();
        let read = line.first.sent().concat().last_chunk().copied();
        if let Some(served) = served {
            self.send_back(served, read);
        }
        true
    }
}

impl LoopIo for CallerIo {
    fn now(&self) -> Moment {
        self.now
    }

    fn is_draining(&self) -> bool {
        self.is_draining
    }

    fn is_grace_over(&self) -> bool {
        self.is_grace_over
    }

    fn take_connection(&mut self) -> Option<Handover> {
        self.inbox.pop_front()
    }

    fn close_inbox(&mut self) {
        self.inbox_number += 1;
    }

    fn renew_inbox(&mut self, slot: &mut Slot) {
        slot.set_endpoints(self.endpoints());
    }

    fn turn_caller(&mut self, served: &mut Served) -> (Vec<Message>, bool) {
        served.caller.turn(self.now, &mut served.session, &mut served.outbox);
        if let Some(answer) = served.caller.end {
            let connection = &served.caller.connection;
            if !served.has_begun {
                self.calls.push_back(Call::Mark(Rc::clone(connection)));
            }
            self.calls.push_back(Call::Dismiss(Rc::clone(connection), answer));
        }
        let messages = served.outbox.drain(..).map(|(_, message)| message).collect();
        (messages, served.caller.end.is_some())
    }

    fn has_begun(served: &Served) -> bool {
        served.has_begun
    }

    fn release(&mut self, mut served: Served) {
        self.mark_and_read(&mut served);
        let hit = served.session.key();
        self.untold
            .push(served.closed.unwrap_or(Message::Released(Released { hit })));
    }

    fn worker_condition(&self, _now: Moment) -> WorkerCondition {
        WorkerCondition::Healthy
    }

    fn is_inbox_stuck(&self) -> bool {
        false
    }

    fn begin_with_part(_served: &mut Served) -> bool {
        false
    }
}
