//! Imitates `src/worker/slot/thread.rs`. Its call stack is a list of tasks, so it can die or sleep between any two.

use std::collections::VecDeque;
use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

use zhit_core::dialogue::RequestSource;
use zhit_core::protocol::limits::{INTERVAL, LAST_GRACE};
use zhit_core::protocol::message::{Channel, ClosedReason, Open, Released};
use zhit_core::protocol::route::{Route, handover_endpoint};
use zhit_core::protocol::time::earliest;
use zhit_core::protocol::{Message, Moment, Peer, Status};
use zhit_core::slot::admission::{Admission, LeaseDecision};
use zhit_core::slot::connection::{CallerConnection, TakeBack};
use zhit_core::slot::{Action, End, NextHandler, Slot};
use zhit_core::state::Step;

use super::caller::{Answer, Connection};
use super::caller_io::{CallerIo, Handler, Handover};
use super::setup::Flaw;
use super::{LISTENER, judge, next_key, server, wake};
use crate::search::client::is_subjects;
use crate::search::network::{Event, Node};
use crate::search::worker::{self, GRACE};
use crate::search::world::{Transition, World};

pub(super) enum Task {
    Stage(Stage),
    Perform(Action),
    Receive(Message),
    FromCaller(Message),
    Admit(Open),
    Take(Handover),
    Mark(Connection),
    /// Removes the request, of which the slot has a copy, from the connection.
    Read(Connection),
    Begin(Option<Duration>),
    Lend(Connection),
    HandBack(Handover),
    Dismiss(Connection, Answer),
    Pass(Transition),
}

/// A part of the thread's loop.
#[derive(Clone, Copy)]
pub(super) enum Stage {
    Poll,
    Connect,
    Loan(Option<TakeBack<'static>>),
    Caller,
    Release,
    Handler,
    Flush,
    MoveIfStranded,
    Tick,
    WithdrawOffer,
    OpenerEnded,
    TellListener,
    Drain,
    Exit,
    Abandon,
}

const TURN: [Stage; 9] = [
    Stage::Poll,
    Stage::Loan(None),
    Stage::Caller,
    Stage::Handler,
    Stage::Flush,
    Stage::MoveIfStranded,
    Stage::Caller,
    Stage::Tick,
    Stage::TellListener,
];

#[derive(Default)]
pub(super) struct SlotThread {
    pub(super) io: CallerIo,
    pub(super) inbox: Vec<Handover>,
    pub(super) turned_at: Moment,
    inbox_number: u32,
    connection: CallerConnection<CallerIo>,
    admission: Admission,
    tasks: VecDeque<Task>,
    watches_opener: bool,
    /// Set if the request had gone when the slot tried to read it.
    has_missed_request: bool,
}

impl SlotThread {
    pub(super) fn is_at_rest(&self) -> bool {
        let has_caller = !self.inbox.is_empty() || !self.connection.is_none();
        !has_caller && self.tasks.is_empty() && self.io.server.borrow().threads.is_empty()
    }

    pub(super) fn endpoints(&self) -> Vec<String> {
        vec![handover_endpoint(Path::new(&format!("/inbox-{}", self.inbox_number)))]
    }

    fn then(&mut self, stage: Stage) {
        self.io.tasks.push(Task::Stage(stage));
    }

    fn take_connections(&mut self) {
        for handover in std::mem::take(&mut self.inbox) {
            self.io.tasks.push(Task::Take(handover));
            self.then(Stage::Connect);
        }
    }

    fn renew_inbox(&mut self, slot: &mut Slot) {
        self.take_connections();
        self.inbox_number += 1;
        slot.set_endpoints(self.endpoints());
    }

    fn withdraw_offer(&mut self, slot: &mut Slot) {
        if slot.has_offered() {
            self.renew_inbox(slot);
            self.then(Stage::WithdrawOffer);
        }
    }

    fn on_message(&mut self, slot: &mut Slot, message: Message) {
        if let Message::Open(open) = message {
            if Admission::displaces_offer(&open) {
                self.withdraw_offer(slot);
            }
            return self.io.tasks.push(Task::Admit(open));
        }
        if matches!(&message, Message::Close(close) if slot.open_hit(close.hit).is_some()) {
            self.then(Stage::Loan(Some(TakeBack::WithoutNote)));
            self.then(Stage::Flush);
            if self.connection.loan().is_some() {
                self.then(Stage::Caller);
            }
        }
        self.io.tasks.push(Task::Receive(message));
    }

    fn turn_caller(&mut self) {
        let Some(served) = self.connection.served_mut() else {
            return;
        };
        served.caller.turn(self.io.now, &mut served.session, &mut served.outbox);
        if let Some(answer) = served.caller.end {
            let connection = &served.caller.connection;
            if !served.has_begun {
                self.io.tasks.push(Task::Mark(Rc::clone(connection)));
            }
            self.io.tasks.push(Task::Dismiss(Rc::clone(connection), answer));
        }
        let is_silent = served.outbox.is_empty();
        for (_, message) in served.outbox.drain(..) {
            self.io.tasks.push(Task::FromCaller(message));
        }
        if served.caller.end.is_some() {
            self.mark_and_read();
            self.then(Stage::Release);
        } else if !is_silent {
            self.then(Stage::Caller);
        }
    }

    fn mark_and_read(&mut self) {
        if let Some(served) = self.connection.served_mut()
            && !std::mem::replace(&mut served.has_begun, true)
        {
            let connection = &served.caller.connection;
            let mut tasks = [Task::Mark(Rc::clone(connection)), Task::Read(Rc::clone(connection))];
            if self.io.setup.flaw == Some(Flaw::MarksAfterReading) {
                tasks.reverse();
            }
            self.io.tasks.extend(tasks);
        }
    }

    fn release(&mut self) {
        let served = self.connection.release_if(|_| true).unwrap();
        let hit = served.session.key();
        self.has_missed_request = false;
        self.io
            .untold
            .push(served.closed.unwrap_or(Message::Released(Released { hit })));
    }

    fn begin(&mut self, slot: &mut Slot, timeout: Option<Duration>, out: &mut Vec<Action>) {
        let asker = RequestSource::Hit(slot.id(), "");
        let Some(hit) = slot.hit() else { return };
        if std::mem::take(&mut self.has_missed_request) {
            let next = NextHandler::Nothing("another process has read the request".to_owned());
            return hit.on_end(self.io.now, End { reply: None, next }, out);
        }
        let began_at = hit.running().unwrap().started_at;
        let Handler { dialogue, line } = self.io.handler.as_mut().unwrap();
        dialogue.begin(began_at, asker, timeout, line);
        while dialogue.is_mid_request()
            && let Some(piece) = hit.next_input()
        {
            hit.on_taken(piece.bytes.len() as u64);
            dialogue.feed(piece.bytes, piece.end.is_some(), line);
        }
        if is_subjects(hit.key()) {
            self.io
                .tasks
                .push(Task::Pass(Transition::Did("the slot has begun the dialogue")));
        }
    }

    fn turn_handler(&mut self, slot: &mut Slot, out: &mut Vec<Action>) {
        let (Some(hit), Some(Handler { dialogue, line }), None) =
            (slot.hit(), &mut self.io.handler, self.connection.loan())
        else {
            return;
        };
        if dialogue.late().is_none() {
            hit.on_handler_stopped(GRACE);
        }
        let room = hit.output_room();
        let Some(mut end) = dialogue.turn(self.io.now, room, line, |bytes| hit.on_output(Channel::Body, bytes)) else {
            return;
        };
        if end.next != NextHandler::Same {
            end.reply.take_if(|(status, _)| *status == Status::Deadline);
            self.io.handler = None;
        }
        hit.on_end(self.io.now, end, out);
        self.tasks.push_front(Task::Stage(Stage::Handler));
    }

    fn next_deadline(&self, slot: &Slot) -> Option<Moment> {
        let mut due = slot.next_deadline();
        if slot.has_offered() || slot.serving().is_some() || !self.is_at_rest() {
            due = earliest(due, Some(self.io.now + INTERVAL / 4));
        }
        if let Some(served) = self.connection.served() {
            due = earliest(due, served.session.next_deadline());
        }
        if let Some(loan) = self.connection.loan() {
            due = earliest(due, Some(loan.lender.next_look()));
        } else if let Some(Handler { dialogue, line }) = &self.io.handler {
            let search_at = line.first.search_at().filter(|_| line.first.is_stranded());
            due = earliest(due, earliest(dialogue.next_deadline(), search_at));
        }
        due
    }
}

pub(in crate::search) fn start(world: &mut World, index: usize) {
    let mut thread = SlotThread::default();
    thread.io.setup = world.web.setup;
    world.workers[index].slot.set_endpoints(thread.endpoints());
    world.web.threads.push(thread);
}

/// Closes all descriptors of a dead worker.
pub(in crate::search) fn on_worker_ended(world: &mut World, index: usize) {
    judge::on_worker_lost(world, index);
    let thread = &mut world.web.threads[index];
    thread.connection = CallerConnection::None;
    thread.inbox.clear();
    thread.tasks.clear();
    thread.io.handler = None;
    server::on_worker_ended(world, index);
}

pub(in crate::search) fn on_event(world: &mut World, index: usize, event: Event) {
    // A thread that has slept first finishes its turn.
    run_tasks(world, index);
    if !world.is_running(Node::Slot(index)) {
        return world.net.schedule_first(Duration::ZERO, Node::Slot(index), event);
    }
    let worker = &mut world.workers[index];
    let thread = &mut world.web.threads[index];
    match event {
        Event::Message(delivery) => thread.on_message(&mut worker.slot, delivery.message),
        Event::Connected => worker.slot.register_again(world.net.now),
        Event::Sigterm => {
            worker.me.draining = true;
            thread.withdraw_offer(&mut worker.slot);
            thread.then(Stage::Drain);
            world.net.schedule(GRACE, Node::Slot(index), Event::GraceOver);
        }
        Event::GraceOver => thread
            .tasks
            .extend([Stage::Exit, Stage::Caller, Stage::Abandon].map(Task::Stage)),
        _ => {}
    }
    thread.tasks.extend(thread.io.tasks.drain(..));
    thread.tasks.extend(TURN.map(Task::Stage));
    run_tasks(world, index);
    if world.is_running(Node::Slot(index)) {
        let worker = &mut world.workers[index];
        worker.next_tick = world.web.threads[index].next_deadline(&worker.slot);
        if worker.slot.has_left() {
            worker::leave(world, index);
        }
    }
}

fn run_tasks(world: &mut World, index: usize) {
    while world.is_running(Node::Slot(index)) {
        let thread = &mut world.web.threads[index];
        let Some(task) = thread.tasks.pop_front() else { return };
        thread.io.now = world.net.now;
        thread.io.has_listener = !world.web.listener.is_dead;
        let mut out = Vec::new();
        run_task(world, index, task, &mut out);
        world.workers[index].slot.check_invariants();
        let thread = &mut world.web.threads[index];
        while let Some(action) = out.pop() {
            thread.tasks.push_front(Task::Perform(action));
        }
        while let Some(task) = thread.io.tasks.pop() {
            thread.tasks.push_front(task);
        }
        if std::mem::take(&mut thread.io.server.borrow_mut().has_news) {
            wake(world, Node::Server(index));
        }
    }
}

fn run_task(world: &mut World, index: usize, task: Task, out: &mut Vec<Action>) {
    let now = world.net.now;
    let slot = &mut world.workers[index].slot;
    let thread = &mut world.web.threads[index];
    match task {
        Task::Stage(stage) => run_stage(world, index, stage, out),
        Task::Perform(action) => perform(world, index, action),
        Task::Receive(message) => slot.on_message(now, message, out),
        Task::FromCaller(message) => slot.on_direct(now, Peer::SAME_THREAD, &message, out),
        Task::Admit(open) => {
            if thread.admission.on_open(now, open, slot, &mut thread.io, out) == LeaseDecision::AcceptedWithServer {
                slot.hit().unwrap().on_handler_ready();
            }
        }
        Task::Take(handover) => thread
            .connection
            .on_connection(now, handover, slot, &mut thread.io, out),
        Task::Mark(connection) => {
            connection.is_marked.set(thread.io.setup.flaw != Some(Flaw::NeverMarks));
            judge::on_slot_began(world, index);
            world.pass(Transition::SLOT_MARKED);
        }
        Task::Read(connection) => {
            thread.has_missed_request = connection.unread.take().is_none();
            world.pass(Transition::SLOT_READ);
        }
        Task::Begin(timeout) => thread.begin(slot, timeout, out),
        Task::Lend(connection) => {
            let line = &thread.io.handler.as_ref().unwrap().line;
            line.thread.borrow_mut().on_lent(connection);
            wake(world, Node::Server(index));
            world.pass(Transition::LENT);
        }
        Task::HandBack(handover) => {
            world.web.listener.hand_back(handover);
            judge::on_handed_back(world);
            wake(world, LISTENER);
            world.pass(Transition::HANDED_BACK);
        }
        Task::Dismiss(connection, answer) => {
            connection.tell(answer);
            world.pass(Transition::Did("the slot has dismissed the caller"));
        }
        Task::Pass(transition) => _ = world.pass(transition),
    }
}

fn run_stage(world: &mut World, index: usize, stage: Stage, out: &mut Vec<Action>) {
    let now = world.net.now;
    let slot = &mut world.workers[index].slot;
    let thread = &mut world.web.threads[index];
    match stage {
        Stage::Poll => {
            thread.turned_at = now;
            thread.admission.register_if_recovered(now, slot, &thread.io);
            thread.take_connections();
            if !thread.io.has_listener && std::mem::take(&mut thread.watches_opener) {
                thread.then(Stage::OpenerEnded);
            }
        }
        Stage::Connect => {
            if thread.connection.connect(now, slot, &mut thread.io, out) {
                thread.watches_opener = false;
                thread.admission.on_caller_connected();
            }
        }
        Stage::Loan(take_back) => _ = thread.connection.turn_loan(now, take_back, slot, &mut thread.io, out),
        Stage::Caller => thread.turn_caller(),
        Stage::Release => thread.release(),
        Stage::Handler => thread.turn_handler(slot, out),
        Stage::Flush => slot.flush(now, out),
        Stage::MoveIfStranded => {
            if thread.connection.move_if_stranded(slot, &mut thread.io) {
                thread.then(Stage::Handler);
            }
        }
        Stage::Tick => {
            slot.on_tick(now, out);
            if thread.admission.has_offer_expired(now, slot) {
                thread.withdraw_offer(slot);
            }
        }
        Stage::WithdrawOffer => slot.withdraw_offer(),
        Stage::OpenerEnded => thread.connection.on_opener_ended(slot, out),
        Stage::TellListener => tell_listener(world, index),
        Stage::Drain => slot.drain(now, out),
        Stage::Exit => thread.connection.on_worker_exit(now, slot, &mut thread.io, out),
        Stage::Abandon => {
            slot.abandon(now, out);
            if let Some(Handler { dialogue, line }) = &mut thread.io.handler {
                dialogue.stop(now, LAST_GRACE, line);
            }
            judge::on_worker_lost(world, index);
        }
    }
}

/// Reports the ends of Hits, and makes an offer if one is due.
fn tell_listener(world: &mut World, index: usize) {
    let web = &mut world.web;
    let thread = &mut web.threads[index];
    let mut messages = std::mem::take(&mut thread.io.untold);
    thread.admission.offer(
        world.net.now,
        &mut world.workers[index].slot,
        true,
        || Some(next_key(&mut web.key_count)),
        |offer| {
            messages.push(offer);
            true
        },
    );
    if !messages.is_empty() {
        web.listener.answers.extend(messages);
        wake(world, LISTENER);
    }
}

fn perform(world: &mut World, index: usize, action: Action) {
    let now = world.net.now;
    let slot = &mut world.workers[index].slot;
    let thread = &mut world.web.threads[index];
    match action {
        Action::SendDirect(_, message) => {
            if let Some(served) = thread.connection.served_mut() {
                if matches!(&message, Message::Closed(closed) if closed.reason != ClosedReason::Done) {
                    served.closed = Some(message.clone());
                }
                served
                    .session
                    .on_message(now, Route::Direct, message, &mut served.outbox);
            }
        }
        Action::SendToProcess(_, message) => {
            world.web.listener.answers.push_back(message);
            wake(world, LISTENER);
            world.pass(Transition::Did("the slot has answered the listener"));
        }
        Action::Start { timeout, .. } => {
            thread.mark_and_read();
            thread.io.tasks.push(Task::Begin(timeout));
        }
        Action::Stop => {
            if let Some(Handler { dialogue, line }) = &mut thread.io.handler {
                dialogue.cancel_now(now, line);
            }
        }
        Action::Expire => {
            if let Some(Handler { dialogue, line }) = &mut thread.io.handler {
                dialogue.expire(now, line);
            }
        }
        Action::Retire => {
            assert!(thread.connection.loan().is_none(), "a Hit has ended during its loan");
            if let Some(Handler { dialogue, line }) = &mut thread.io.handler {
                dialogue.retire(now, line);
            }
        }
        Action::Watch(_) => {
            thread.watches_opener = true;
            slot.hit().unwrap().on_process_watched();
        }
        Action::TurnAway => thread.renew_inbox(slot),
        Action::Record(step) => {
            let is_relayed = thread.connection.is_none() && slot.hit().is_some_and(|hit| is_subjects(hit.key()));
            match step {
                Step::Started(1) if is_relayed => judge::on_slot_began(world, index),
                Step::Ended(_) => {
                    thread.io.handler = None;
                    thread.watches_opener = false;
                }
                _ => {}
            }
            worker::perform_one(world, index, action);
        }
        Action::Send(_) => worker::perform_one(world, index, action),
    }
}
