//! A slot's real loop, with simulated I/O that never fails, blocks or lends a connection. Each simulator adds its own
//! network and handlers.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::ops::ControlFlow;

use zhit_core::lender::LoanEnd;
use zhit_core::protocol::message::CallerInfo;
use zhit_core::protocol::{HitKey, Message, Moment};
use zhit_core::slot::admission::{Resources, WorkerCondition};
use zhit_core::slot::connection::{Io, Reserved, TakeBack};
use zhit_core::slot::turn::{LoopIo, SlotLoop, Work};
use zhit_core::slot::{Action, Hit, Resume, Slot};
use zhit_core::state::Step;

#[derive(Default)]
pub(crate) struct SlotThread {
    pub(crate) slot_loop: SlotLoop<SlotIo>,
    pub(crate) io: SlotIo,
}

impl SlotThread {
    /// Runs the loop until it has work for the simulator, or is idle.
    pub(crate) fn next_work(&mut self, now: Moment, slot: &mut Slot) -> Option<Work> {
        self.io.now = now;
        let mut work = None;
        while work.is_none() && !self.slot_loop.is_idle() {
            work = self.slot_loop.step(slot, &mut self.io);
        }
        if !matches!(work, Some(Work::Task(_))) {
            slot.check_invariants();
        }
        if let Some(Work::Action(Action::Record(Step::Ended(_)))) = work {
            self.slot_loop.connection.release_if(|_| true);
        }
        work
    }

    /// Makes an offer if one is due, and returns its message for the listener.
    pub(crate) fn offer(&mut self, slot: &mut Slot, has_room: bool, key: impl FnOnce() -> HitKey) -> Option<Message> {
        let mut offer = None;
        let send = |message| offer.replace(message).is_none();
        self.slot_loop
            .admission
            .offer(self.io.now, slot, has_room, || Some(key()), send);
        offer.inspect(|offer| self.io.offered = Some(offer.head().hit))
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum HandlerCondition {
    #[default]
    Works,
    ServerIsDown,
    ProgramIsMissing,
}

/// A connection that a listener has passed.
pub(crate) struct Passed {
    pub(crate) client: usize,
    pub(crate) hit: HitKey,
    pub(crate) caller: CallerInfo,
}

#[derive(Default)]
pub(crate) struct SlotIo {
    now: Moment,
    pub(crate) handler: HandlerCondition,
    pub(crate) is_draining: bool,
    pub(crate) is_grace_over: bool,
    /// The Hit for which the inbox accepts a connection without a lease.
    pub(crate) offered: Option<HitKey>,
    pub(crate) inbox: VecDeque<Passed>,
    pub(crate) turned_away: Vec<Passed>,
    /// Whether the latest connection took an offer. After a lease, the slot is already connected to a server.
    needs_server: bool,
}

impl Resources for SlotIo {
    fn has_room(&self) -> bool {
        true
    }

    fn can_serve(&self) -> bool {
        self.handler != HandlerCondition::ServerIsDown
    }

    fn reserve(&mut self, needs_program: bool) -> Reserved {
        match self.handler {
            HandlerCondition::ServerIsDown => Reserved::No,
            HandlerCondition::ProgramIsMissing if needs_program => Reserved::NoProgram,
            HandlerCondition::Works | HandlerCondition::ProgramIsMissing => Reserved::NotNeeded,
        }
    }

    fn cancel_reservation(&mut self) {}

    fn failure(&self) -> Option<String> {
        None
    }
}

impl Io for SlotIo {
    type Connection = Passed;
    type Served = Passed;
    type Loan = Infallible;
    type Returned = Infallible;

    fn describe(passed: &Passed) -> (HitKey, &CallerInfo) {
        (passed.hit, &passed.caller)
    }

    fn reserve_server(&mut self, needs_program: bool) -> Reserved {
        if self.needs_server {
            self.reserve(needs_program)
        } else {
            Reserved::NotNeeded
        }
    }

    fn lend(&mut self, _: &Hit, passed: Passed) -> Result<Infallible, Passed> {
        Err(passed)
    }

    fn serve(&mut self, _: &Hit, passed: Passed) -> Passed {
        passed
    }

    fn turn_loan(
        &mut self,
        _: &Hit,
        loan: Infallible,
        _: Option<TakeBack<'_>>,
    ) -> ControlFlow<(LoanEnd, Resume, Infallible), Infallible> {
        match loan {}
    }

    fn close(&mut self, ended: Infallible) {
        match ended {}
    }

    fn serve_after_loan(&mut self, _: &Hit, ended: Infallible) -> Passed {
        match ended {}
    }

    fn turn_away(&mut self, passed: Passed) {
        self.turned_away.push(passed);
    }

    fn hand_back(&mut self, _: &Passed) -> bool {
        false
    }

    fn give_up_search(&mut self, _: Option<&Passed>) -> bool {
        false
    }
}

impl LoopIo for SlotIo {
    fn now(&self) -> Moment {
        self.now
    }

    fn is_draining(&self) -> bool {
        self.is_draining
    }

    fn is_grace_over(&self) -> bool {
        self.is_grace_over
    }

    fn worker_condition(&self, _: Moment) -> WorkerCondition {
        WorkerCondition::Healthy
    }

    fn take_connection(&mut self) -> Option<Passed> {
        let passed = self.inbox.pop_front()?;
        self.needs_server = self.offered.take_if(|offered| *offered == passed.hit).is_some();
        Some(passed)
    }

    fn is_inbox_stuck(&self) -> bool {
        false
    }

    fn close_inbox(&mut self) {}

    fn renew_inbox(&mut self, _: &mut Slot) {
        self.offered = None;
    }

    /// The simulator runs the caller's session, and reports its messages as events.
    fn turn_caller(&mut self, _: &mut Passed) -> (Vec<Message>, bool) {
        (Vec::new(), false)
    }

    fn has_begun(_: &Passed) -> bool {
        true
    }

    fn begin_with_part(_: &mut Passed) -> bool {
        false
    }

    fn release(&mut self, _: Passed) {}
}
