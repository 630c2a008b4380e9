//! Does the I/O for a real `SlotLoop`, like `src/worker/slot/thread.rs`. It can die or sleep between any two steps.

use std::time::Duration;

use zhit_core::dialogue::RequestSource;
use zhit_core::protocol::limits::{INTERVAL, LAST_GRACE};
use zhit_core::protocol::message::{Channel, ClosedReason};
use zhit_core::protocol::route::Route;
use zhit_core::protocol::time::earliest;
use zhit_core::protocol::{Message, Moment, Status};
use zhit_core::slot::turn::{SlotLoop, Task, Work};
use zhit_core::slot::{Action, NextHandler, Slot};
use zhit_core::state::Step;

use super::caller_io::{Call, CallerIo, Handler};
use super::setup::Flaw;
use super::{LISTENER, judge, next_key, server, wake};
use crate::search::client::is_subjects;
use crate::search::network::{Event, Node};
use crate::search::worker::{self, GRACE};
use crate::search::world::{Transition, World};

#[derive(Default)]
pub(super) struct SlotThread {
    pub(super) io: CallerIo,
    pub(super) turned_at: Moment,
    slot_loop: SlotLoop<CallerIo>,
    watches_opener: bool,
    has_abandoned: bool,
}

impl SlotThread {
    pub(super) fn is_at_rest(&self) -> bool {
        let has_caller = !self.io.inbox.is_empty() || !self.slot_loop.connection.is_none();
        !has_caller && self.is_idle() && self.io.server.borrow().threads.is_empty()
    }

    fn is_idle(&self) -> bool {
        self.slot_loop.is_idle() && self.io.calls.is_empty()
    }

    /// A slot leaves its inbox alone while it has a caller.
    fn is_inbox_ready(&self) -> bool {
        self.slot_loop.connection.is_none() && !self.io.inbox.is_empty()
    }

    fn start_request(&mut self, slot: &mut Slot, timeout: Option<Duration>) {
        let asker = RequestSource::Hit(slot.id(), "");
        let hit = slot.hit().unwrap();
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
                .calls
                .push_back(Call::Pass(Transition::Did("the slot has begun the dialogue")));
        }
    }

    fn turn_handler(&mut self, slot: &mut Slot) {
        let (Some(hit), Some(Handler { dialogue, line }), None) =
            (slot.hit(), &mut self.io.handler, self.slot_loop.connection.loan())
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
        hit.on_end(self.io.now, end, &mut self.slot_loop.actions);
        self.slot_loop.on_handler_moved(0);
    }

    fn next_deadline(&self, slot: &Slot) -> Option<Moment> {
        let mut due = earliest(slot.next_deadline(), self.is_inbox_ready().then_some(self.io.now));
        if slot.has_offered() || slot.serving().is_some() || !self.is_at_rest() {
            due = earliest(due, Some(self.io.now + INTERVAL / 4));
        }
        if let Some(served) = self.slot_loop.connection.served() {
            due = earliest(due, served.session.next_deadline());
        }
        if let Some(loan) = self.slot_loop.connection.loan() {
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
    world.workers[index].slot.set_endpoints(thread.io.endpoints());
    world.web.threads.push(thread);
}

/// Closes all descriptors of a dead worker.
pub(in crate::search) fn on_worker_ended(world: &mut World, index: usize) {
    judge::on_worker_lost(world, index);
    let thread = &mut world.web.threads[index];
    thread.slot_loop = SlotLoop::default();
    thread.io.inbox.clear();
    thread.io.calls.clear();
    thread.io.handler = None;
    server::on_worker_ended(world, index);
}

pub(in crate::search) fn on_event(world: &mut World, index: usize, event: Event) {
    // A thread that has slept first finishes its turn.
    work(world, index);
    if !world.is_running(Node::Slot(index)) {
        return world.net.schedule_first(Duration::ZERO, Node::Slot(index), event);
    }
    let worker = &mut world.workers[index];
    let thread = &mut world.web.threads[index];
    if world.web.listener.is_dead && std::mem::take(&mut thread.watches_opener) {
        thread.slot_loop.on_opener_ended();
    }
    match event {
        Event::Message(delivery) => thread.slot_loop.on_message(None, delivery.message),
        Event::Connected => worker.slot.register_again(world.net.now),
        Event::Sigterm => {
            worker.me.draining = true;
            thread.io.is_draining = true;
            world.net.schedule(GRACE, Node::Slot(index), Event::GraceOver);
        }
        Event::GraceOver => thread.io.is_grace_over = true,
        _ => {}
    }
    if thread.is_inbox_ready() {
        thread.slot_loop.on_inbox_ready();
    }
    thread.slot_loop.queue_turn();
    work(world, index);
    if world.is_running(Node::Slot(index)) {
        let worker = &mut world.workers[index];
        worker.next_tick = world.web.threads[index].next_deadline(&worker.slot);
        if worker.slot.has_left() {
            worker::leave(world, index);
        }
    }
}

fn work(world: &mut World, index: usize) {
    while world.is_running(Node::Slot(index)) && !world.web.threads[index].is_idle() {
        let slot = &mut world.workers[index].slot;
        let thread = &mut world.web.threads[index];
        thread.io.now = world.net.now;
        thread.io.has_listener = !world.web.listener.is_dead;
        if let Some(call) = thread.io.calls.pop_front() {
            make_call(world, index, call);
        } else {
            match thread.slot_loop.step(slot, &mut thread.io) {
                Some(Work::Action(action)) => perform(world, index, action),
                Some(Work::Task(task)) => do_task(world, index, task),
                None => {}
            }
        }
        world.workers[index].slot.check_invariants();
        if std::mem::take(&mut world.web.threads[index].io.server.borrow_mut().has_news) {
            wake(world, Node::Server(index));
        }
    }
}

fn make_call(world: &mut World, index: usize, call: Call) {
    let thread = &mut world.web.threads[index];
    match call {
        Call::Mark(connection) => {
            connection.is_marked.set(thread.io.setup.flaw != Some(Flaw::NeverMarks));
            judge::on_slot_began(world, index);
            world.pass(Transition::SLOT_MARKED);
        }
        Call::Read(connection) => {
            if connection.unread.take().is_none() {
                thread.slot_loop.on_request_missed();
            }
            world.pass(Transition::SLOT_READ);
        }
        Call::RecordLoan => worker::perform(world, index, Action::Record(Step::Lent)),
        Call::Lend(connection) => {
            let line = &thread.io.handler.as_ref().unwrap().line;
            line.thread.borrow_mut().on_lent(connection);
            wake(world, Node::Server(index));
            world.pass(Transition::LENT);
        }
        Call::HandBack(handover) => {
            world.web.listener.hand_back(handover);
            judge::on_handed_back(world);
            wake(world, LISTENER);
            world.pass(Transition::HANDED_BACK);
        }
        Call::Dismiss(connection, answer) => {
            connection.tell(answer);
            world.pass(Transition::Did("the slot has dismissed the caller"));
        }
        Call::Pass(transition) => _ = world.pass(transition),
    }
}

fn do_task(world: &mut World, index: usize, task: Task) {
    let thread = &mut world.web.threads[index];
    match task {
        Task::BeginTurn => thread.turned_at = world.net.now,
        Task::AdoptCaller => thread.watches_opener = false,
        Task::BeginRequest => {
            if let Some(served) = thread.slot_loop.connection.served_mut() {
                thread.io.mark_and_read(served);
            }
        }
        Task::TurnHandler => thread.turn_handler(&mut world.workers[index].slot),
        Task::AbandonHandler => {
            if let Some(Handler { dialogue, line }) = &mut thread.io.handler {
                dialogue.stop(world.net.now, LAST_GRACE, line);
            }
            // The end of the grace period excuses only a request that had begun by then.
            if !std::mem::replace(&mut thread.has_abandoned, true) {
                judge::on_worker_lost(world, index);
            }
        }
        Task::TellListener => tell_listener(world, index),
        _ => {}
    }
}

/// Reports the ends of Hits, and makes an offer if one is due.
fn tell_listener(world: &mut World, index: usize) {
    let web = &mut world.web;
    let thread = &mut web.threads[index];
    let mut messages = std::mem::take(&mut thread.io.untold);
    thread.slot_loop.admission.offer(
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
            if let Some(served) = thread.slot_loop.connection.served_mut() {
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
        Action::Start { timeout, .. } => thread.start_request(slot, timeout),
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
            assert!(
                thread.slot_loop.connection.loan().is_none(),
                "a Hit has ended during its loan"
            );
            if let Some(Handler { dialogue, line }) = &mut thread.io.handler {
                dialogue.retire(now, line);
            }
        }
        Action::Watch(_) if !thread.io.has_listener => thread.slot_loop.on_opener_ended(),
        Action::Watch(_) => {
            thread.watches_opener = true;
            slot.hit().unwrap().on_process_watched();
        }
        Action::Record(step) => {
            let is_relayed =
                thread.slot_loop.connection.is_none() && slot.hit().is_some_and(|hit| is_subjects(hit.key()));
            match step {
                Step::Started(1) if is_relayed => judge::on_slot_began(world, index),
                Step::Ended(_) => {
                    thread.io.handler = None;
                    thread.watches_opener = false;
                }
                _ => {}
            }
            worker::perform(world, index, action);
        }
        Action::Send(_) | Action::TurnAway => worker::perform(world, index, action),
    }
}
