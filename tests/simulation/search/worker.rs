//! A worker with one real slot and a real state file in memory. Its handler only takes time.

use std::time::Duration;

use bytes::Bytes;
use zhit::runtime::state::{WorkerFile, WorkerInfo};
use zhit_core::protocol::limits::{INTERVAL, LIVENESS};
use zhit_core::protocol::message::{Channel, LastHit, Register};
use zhit_core::protocol::time::earliest;
use zhit_core::protocol::{HitKey, Incarnation, Message, Moment, SlotId, Status, WorkerId};
use zhit_core::slot::turn::{Task, Work};
use zhit_core::slot::{Action, End, NextHandler, Slot};
use zhit_core::state::{Step, WorkerState};

use super::client::{SUBJECT, is_subjects};
use super::network::{Event, Node};
use super::scenario::SHORT_WORK;
use super::world::{Transition, World, ms};
use super::{broker, judge, web};
use crate::slot_thread::{HandlerCondition, SlotThread};

pub(super) const POOL: &str = "default";

pub(super) const GRACE: Duration = ms(10_000);
const WORKER_STARTS_IN: Duration = ms(300);
pub(super) const SERVER_STARTS_IN: Duration = ms(500);

#[derive(Default)]
pub(super) struct Server {
    /// Set until the worker notices the death.
    pub(super) has_died: bool,
    /// When its replacement will be ready.
    starting_until: Option<Moment>,
}

impl Server {
    /// Returns whether the server had died, and starts another one if so.
    fn notice_death(&mut self, now: Moment) -> bool {
        if self.has_died {
            self.starting_until = Some(now + SERVER_STARTS_IN);
        }
        std::mem::take(&mut self.has_died)
    }
}

pub(super) struct Worker {
    pub(super) host: usize,
    /// The control thread's heartbeat.
    pub(super) me: Register,
    pub(super) is_alive: bool,
    /// `None` once it has been deleted.
    pub(super) file: Option<WorkerFile>,
    pub(super) slot: Slot,
    pub(super) server: Server,
    /// When the running request ends.
    pub(super) busy_until: Option<Moment>,
    pub(super) next_tick: Option<Moment>,
    /// Unused in the scenarios with a listener, which have their own.
    thread: SlotThread,
    /// The Hit that the file names.
    recorded: Option<HitKey>,
}

impl Worker {
    pub(super) fn is_at_rest(&self) -> bool {
        !self.is_alive || (self.slot.serving().is_none() && self.thread.slot_loop.is_idle())
    }

    pub(super) fn state(&self) -> Option<WorkerState> {
        let mut state = self.file.as_ref()?.state(self.me.member())?;
        state.alive = self.is_alive;
        Some(state)
    }

    /// What the state file says about this Hit.
    pub(super) fn record_of(&self, hit: HitKey) -> Option<LastHit> {
        if self.recorded != Some(hit) {
            return None;
        }
        self.state()?.slots.pop()?.last
    }

    fn next_work(&mut self, now: Moment) -> Option<Work> {
        self.server.starting_until.take_if(|until| *until <= now);
        self.thread.io.handler = match self.server.starting_until {
            Some(_) => HandlerCondition::ServerIsDown,
            None => HandlerCondition::Works,
        };
        self.thread.next_work(now, &mut self.slot)
    }

    fn turn_handler(&mut self, now: Moment) {
        if self.busy_until.take_if(|until| *until <= now).is_none() {
            return;
        }
        let hit = self.slot.hit().expect("a handler has a Hit");
        let end = if self.server.notice_death(now) {
            let next = NextHandler::Nothing("the server crashed".to_owned());
            End { reply: None, next }
        } else {
            hit.on_output(Channel::Body, Bytes::from_static(b"ok"));
            End::replied((Status::Ok, String::new()))
        };
        hit.on_end(now, end, &mut self.thread.slot_loop.actions);
        self.thread.slot_loop.on_handler_moved(0);
    }

    /// Makes the running request end in the handler's next turn.
    fn interrupt(&mut self, now: Moment) {
        if self.busy_until.is_some() {
            self.busy_until = Some(now);
            self.next_tick = Some(now);
        }
    }
}

pub(super) const fn index_of(worker: WorkerId) -> usize {
    worker.0 as usize - 1
}

pub(super) fn start(world: &mut World, host: usize) {
    let index = world.workers.len();
    let id = WorkerId(index as u32 + 1);
    let me = Register {
        slot: SlotId::new(id, 0),
        incarnation: Incarnation(1),
        pool: POOL.to_owned(),
        slots: 1,
        ..Register::default()
    };
    let slot_register = Register {
        slot: SlotId::new(id, 1),
        ..me.clone()
    };
    let mut slot = Slot::new(slot_register, INTERVAL, LIVENESS);
    slot.set_endpoints(vec!["ipc://slot".to_owned(), "tcp://slot".to_owned()]);
    let info = WorkerInfo {
        slots: 1,
        pool: POOL.to_owned(),
        votes: true,
    };
    world.workers.push(Worker {
        host,
        file: Some(WorkerFile::in_memory(me.incarnation, &info)),
        me,
        is_alive: true,
        slot,
        server: Server::default(),
        busy_until: None,
        next_tick: Some(world.net.now),
        thread: SlotThread::default(),
        recorded: None,
    });
    if world.has_listener() {
        web::slot::start(world, index);
    }
    world
        .net
        .schedule(Duration::ZERO, Node::Control(index), Event::Heartbeat);
}

/// Ends a worker's process. Its broker notices, and a supervisor starts another one.
pub(super) fn exit(world: &mut World, index: usize) {
    vanish(world, index);
    broker::notice_exit(world, index);
    let host = world.workers[index].host;
    world
        .net
        .schedule(WORKER_STARTS_IN, Node::Supervisor, Event::StartWorker { host });
}

pub(super) fn vanish(world: &mut World, index: usize) {
    judge::on_handler_lost(world, index);
    world.workers[index].is_alive = false;
    world.workers[index].next_tick = None;
    world.net.disconnect(Node::Slot(index));
    world.net.disconnect(Node::Control(index));
    if world.has_listener() {
        web::slot::on_worker_ended(world, index);
    }
}

pub(super) fn kill_server(world: &mut World, index: usize) {
    judge::on_handler_lost(world, index);
    world.workers[index].server.has_died = true;
    world.workers[index].interrupt(world.net.now);
}

pub(super) fn on_control_event(world: &mut World, index: usize, event: &Event) {
    let me = Node::Control(index);
    match event {
        Event::Heartbeat => world.net.schedule(INTERVAL, me, Event::Heartbeat),
        Event::Connected => {}
        _ => return,
    }
    let worker = &world.workers[index];
    world.send(me, Node::Broker(worker.host), Message::Register(worker.me.clone()));
}

pub(super) fn on_slot_event(world: &mut World, index: usize, event: Event) {
    let me = Node::Slot(index);
    // A thread that has slept first finishes its turn.
    work(world, index);
    if !world.is_running(me) {
        return world.net.schedule_first(Duration::ZERO, me, event);
    }
    let worker = &mut world.workers[index];
    match event {
        Event::Message(delivery) => {
            let peer = matches!(delivery.from, Node::Client(_)).then(|| delivery.peer());
            worker.thread.slot_loop.on_message(peer, delivery.message);
        }
        Event::Connected => worker.slot.register_again(world.net.now),
        Event::Sigterm => {
            worker.me.draining = true;
            worker.thread.io.is_draining = true;
            world.net.schedule(GRACE, me, Event::GraceOver);
        }
        Event::GraceOver => {
            worker.thread.io.is_grace_over = true;
            judge::on_handler_lost(world, index);
        }
        _ => {}
    }
    world.workers[index].thread.slot_loop.queue_turn();
    work(world, index);
    if world.is_running(me) {
        let worker = &mut world.workers[index];
        let handler_due = earliest(worker.busy_until, worker.server.starting_until);
        worker.next_tick = earliest(worker.slot.next_deadline(), handler_due);
        if worker.slot.has_left() {
            leave(world, index);
        }
    }
}

/// Runs the slot's loop until it is idle, or the worker is killed or paused.
fn work(world: &mut World, index: usize) {
    while world.is_running(Node::Slot(index))
        && let Some(work) = world.workers[index].next_work(world.net.now)
    {
        match work {
            Work::Action(action) => perform(world, index, action),
            Work::Task(Task::TurnHandler) => world.workers[index].turn_handler(world.net.now),
            Work::Task(_) => {}
        }
    }
}

pub(super) fn perform(world: &mut World, index: usize, action: Action) {
    let me = Node::Slot(index);
    let now = world.net.now;
    match action {
        Action::Send(message) => {
            let is_sent = world.send(me, Node::Broker(world.workers[index].host), message);
            if !is_sent {
                world.workers[index].slot.on_no_route(now);
            }
        }
        Action::SendDirect(peer, message) => {
            if !world.net.reply(me, peer, message)
                && let Some(hit) = world.workers[index].slot.hit()
            {
                hit.on_direct_disconnected(peer);
            }
        }
        Action::Start { .. } => start_request(world, index),
        Action::Stop => world.workers[index].interrupt(now),
        Action::Record(step) => record(world, index, step),
        _ => {}
    }
}

pub(super) fn leave(world: &mut World, index: usize) {
    let worker = &world.workers[index];
    worker.file.as_ref().unwrap().leave();
    let goodbye = Register {
        leaves: true,
        ..worker.me.clone()
    };
    world.send(
        Node::Control(index),
        Node::Broker(worker.host),
        Message::Register(goodbye),
    );
    exit(world, index);
}

fn start_request(world: &mut World, index: usize) {
    let now = world.net.now;
    let worker = &mut world.workers[index];
    let hit = worker.slot.hit().expect("a request has a Hit");
    if hit.client_can_start_over() && worker.server.notice_death(now) {
        let next = NextHandler::NotBegun("no server works".to_owned());
        return hit.on_end(now, End { reply: None, next }, &mut worker.thread.slot_loop.actions);
    }
    let (client, request) = if hit.lease().terms.server_speaks_first {
        (SUBJECT, 1)
    } else {
        let body = hit.next_input().expect("a request has input").bytes;
        (usize::from(body[0]), body[1])
    };
    let work = if request == 1 {
        world.clients[client].work
    } else {
        SHORT_WORK
    };
    worker.busy_until = Some(now + work);
    judge::on_run(world, client, request, index);
}

fn record(world: &mut World, index: usize, step: Step) {
    let worker = &mut world.workers[index];
    worker.file.as_ref().unwrap().slot(1).write(step);
    let transition = match step {
        Step::Leased { key, .. } => {
            worker.recorded = Some(key);
            Transition::SLOT_LEASED
        }
        Step::Started(_) => Transition::SLOT_STARTED,
        Step::Answered(_) => Transition::Did("the slot has recorded a reply"),
        Step::Ended(_) => Transition::Did("the slot has recorded the end"),
        Step::Attached(_) | Step::Lent | Step::NotLent => Transition::Did("the slot has recorded who has the Hit"),
    };
    if worker.recorded.is_some_and(is_subjects) {
        if let Step::Leased { key, attach, .. } = step {
            judge::on_leased(world, index, key, attach);
        }
        world.pass(transition);
    }
}
