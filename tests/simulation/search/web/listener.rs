//! A listener with one caller at a time and a real `PassedConnection`. Imitates `caller_phase.rs`, `passed.rs` and
//! `clients.rs` in `src/listener/`. It keeps its session in the subject's `Client`.

use std::collections::VecDeque;
use std::hash::{DefaultHasher, Hash};
use std::rc::Rc;
use std::time::Duration;

use zhit_core::passed_connection::{
    Action, ConnectionView, Event as PassedEvent, PassedConnection, SlotRecord, may_overtake,
};
use zhit_core::protocol::limits::{INTERVAL, OFFER_MAX};
use zhit_core::protocol::message::{AckPoint, KeepAlive, Opened, ProcessIdentity};
use zhit_core::protocol::route::Route;
use zhit_core::protocol::time::earliest;
use zhit_core::protocol::{Attach, HitKey, Message, Moment, SocketFraming, Timing};
use zhit_core::session::{Config, Session};

use super::caller::{Answer, Caller, Connection, EARLIER_REQUEST, Request, SUBJECTS_REQUEST};
use super::caller_io::Handover;
use super::setup::Flaw;
use super::{LISTENER, judge, next_key, wake};
use crate::search::client::{self, SUBJECT};
use crate::search::network::{Event, Node};
use crate::search::worker::index_of;
use crate::search::world::{Transition, World, ms};

/// A caller that moves may wait for at least this long.
const WAIT_MIN: Duration = ms(250);

#[derive(Default)]
enum Phase {
    #[default]
    Idle,
    Waiting {
        connection: Connection,
        read: Option<Request>,
    },
    /// The listener has chosen a slot, but has not passed the connection yet.
    Passing {
        connection: Connection,
        opened: Opened,
        chosen_at: Moment,
    },
    Passed {
        machine: PassedConnection,
        copy: Option<Connection>,
    },
    Relaying(Caller),
}

#[derive(Default)]
pub(in crate::search) struct Listener {
    pub(in crate::search) is_dead: bool,
    /// The caller's latest Hit.
    pub(in crate::search) hit: Option<HitKey>,
    /// The unread messages from slots.
    pub(super) answers: VecDeque<Message>,
    handed_back: Option<Handover>,
    phase: Phase,
    offer: Option<Opened>,
    offered_at: Moment,
    waits_since: Moment,
    waited: Duration,
    ticked_at: Moment,
}

impl Listener {
    pub(super) const fn is_idle(&self) -> bool {
        matches!(self.phase, Phase::Idle)
    }

    pub(super) fn hand_back(&mut self, handover: Handover) {
        if !self.is_dead {
            self.handed_back = Some(handover);
        }
    }

    pub(super) fn summarize(&self, hasher: &mut DefaultHasher) {
        self.is_dead.hash(hasher);
        std::mem::discriminant(&self.phase).hash(hasher);
    }
}

pub(in crate::search) fn kill(world: &mut World) {
    let listener = &mut world.web.listener;
    world.web.evidence.has_lost_holder |= !matches!(listener.phase, Phase::Passed { .. } | Phase::Idle);
    listener.is_dead = true;
    listener.phase = Phase::Idle;
    listener.handed_back = None;
    world.clients[SUBJECT].next_tick = None;
    world.clients[SUBJECT].outbox.clear();
    world.net.disconnect(LISTENER);
    for index in 0..world.workers.len() {
        wake(world, Node::Slot(index));
    }
}

pub(in crate::search) fn on_event(world: &mut World, event: Event) {
    let now = world.net.now;
    let next_turn = match event {
        Event::Tick => None,
        Event::Wake => Some(now + ms(1)),
        _ => Some(now),
    };
    match event {
        Event::CallerArrives => accept(world),
        Event::Message(delivery) => on_message(world, delivery.message),
        Event::Connected => world.clients[SUBJECT].session.on_route(now),
        Event::Tick => turn(world),
        _ => {}
    }
    if world.is_running(LISTENER) {
        pass_connection(world);
        client::send_outbox(world, SUBJECT);
    }
    let listener = &world.web.listener;
    let client = &mut world.clients[SUBJECT];
    let tick_at = Some(listener.ticked_at + INTERVAL);
    client.next_tick = match listener.phase {
        Phase::Idle => None,
        Phase::Passing { .. } | Phase::Passed { .. } => next_turn.or(tick_at),
        Phase::Waiting { .. } | Phase::Relaying(_) => next_turn.or(earliest(tick_at, client.session.next_deadline())),
    };
}

fn accept(world: &mut World) {
    let now = world.net.now;
    let is_subject = world.subject().is_under_way(now);
    let connection = Connection::default();
    connection
        .unread
        .set(Some(if is_subject { SUBJECTS_REQUEST } else { EARLIER_REQUEST }));
    world.web.caller = Some(Rc::clone(&connection));
    world.web.answer = None;
    world.web.evidence = judge::Evidence::default();
    let listener = &mut world.web.listener;
    assert!(listener.is_idle(), "the earlier caller is still there");
    listener.waits_since = now;
    listener.waited = Duration::ZERO;
    match listener.offer.take() {
        Some(opened) if now.since(listener.offered_at) < OFFER_MAX => choose_slot(world, connection, opened),
        _ => wait_for_slot(world, connection, None),
    }
}

fn wait_for_slot(world: &mut World, connection: Connection, read: Option<Request>) {
    let now = world.net.now;
    let listener = &mut world.web.listener;
    let config = Config {
        wait: world.scenario.wait.map(|wait| wait.max(listener.waited + WAIT_MIN)),
        process: Some(ProcessIdentity {
            pid: 1,
            namespace: 1,
            start_ticks: 1,
        }),
        is_listener: true,
        listener: u64::from(read.is_none()),
        counts_from_one: true,
        ..client::config(&world.scenario)
    };
    let mut session = Session::open(now, next_key(&mut world.web.key_count), config);
    session.add_earlier_wait(now, listener.waited);
    listener.waits_since = now.before(listener.waited);
    listener.hit = Some(session.key());
    listener.phase = Phase::Waiting { connection, read };
    world.clients[SUBJECT].session = session;
}

fn choose_slot(world: &mut World, connection: Connection, opened: Opened) {
    let chosen_at = world.net.now;
    world.leased_worker = Some(index_of(opened.slot.worker));
    world.clients[SUBJECT].outbox.clear();
    world.web.listener.hit = Some(opened.hit);
    world.web.listener.phase = Phase::Passing {
        connection,
        opened,
        chosen_at,
    };
    world.pass(Transition::Did("the listener has chosen a slot"));
}

/// Passes the connection if a slot has been chosen. That fails if the slot has died or replaced its inbox.
fn pass_connection(world: &mut World) {
    let listener = &mut world.web.listener;
    let Phase::Passing {
        connection,
        opened,
        chosen_at,
    } = &listener.phase
    else {
        return;
    };
    let connection = Rc::clone(connection);
    let is_offer = opened.offer.is_some();
    let index = index_of(opened.slot.worker);
    let thread = &mut world.web.threads[index];
    if !world.workers[index].is_alive || opened.endpoints != thread.io.endpoints() {
        if is_offer {
            return wait_for_slot(world, connection, None);
        }
        return relay(world, connection, None);
    }
    let worker = Some(world.workers[index].me.member());
    let timeout = world.scenario.timeout;
    let machine = PassedConnection::new(
        *chosen_at,
        opened,
        worker,
        SocketFraming::Zhit,
        timeout,
        &Timing::default(),
    );
    let copy = Some(Rc::clone(&connection));
    thread.io.inbox.push_back(Handover {
        hit: opened.hit,
        connection,
        read: None,
    });
    listener.waited = chosen_at.since(listener.waits_since);
    listener.phase = Phase::Passed { machine, copy };
    wake(world, Node::Slot(index));
    world.pass(if is_offer {
        Transition::PASSED_BY_OFFER
    } else {
        Transition::PASSED_BY_LEASE
    });
}

fn relay(world: &mut World, connection: Connection, read: Option<Request>) {
    let request = read.or_else(|| connection.unread.take());
    world.web.listener.phase = Phase::Relaying(Caller::new(world.net.now, connection, request));
    world.web.evidence.was_relayed = true;
    wake(world, LISTENER);
    world.pass(Transition::RELAYING);
}

fn on_message(world: &mut World, message: Message) {
    if matches!(&message, Message::Closed(closed) if may_overtake(closed)) {
        move_caller(world);
    }
    let listener = &mut world.web.listener;
    let client = &mut world.clients[SUBJECT];
    match message {
        Message::Opened(opened) if opened.offer.is_some() => {
            listener.offer = Some(opened);
            listener.offered_at = world.net.now;
        }
        Message::Recall(_) => _ = world.send(LISTENER, Node::Broker(0), message),
        _ if listener.hit != Some(message.head().hit) => {}
        _ if matches!(listener.phase, Phase::Waiting { .. } | Phase::Relaying(_)) => {
            world.judge.on_client_read(world.net.now, &message, false);
            client
                .session
                .on_message(world.net.now, Route::Broker, message, &mut client.outbox);
        }
        Message::Closed(closed) => on_passed_event(world, PassedEvent::BrokerClosed(&closed), None),
        Message::Released(_) => on_passed_event(world, PassedEvent::SlotEnded, None),
        _ => {}
    }
}

fn turn(world: &mut World) {
    move_caller(world);
    while let Some(message) = world.web.listener.answers.pop_front() {
        on_message(world, message);
    }
    tick_if_due(world);
    let now = world.net.now;
    let client = &mut world.clients[SUBJECT];
    let session = &mut client.session;
    match &mut world.web.listener.phase {
        Phase::Waiting { connection, read } => {
            let connection = Rc::clone(connection);
            let read = *read;
            if !session.is_open() {
                session.on_tick(now, &mut client.outbox);
            }
            if session.outcome().is_some() {
                connection.tell(Answer::of_failed(session));
                world.web.listener.phase = Phase::Idle;
                world.pass(Transition::REFUSED);
            } else if session.handover().is_some() && read.is_none() {
                let opened = session.last_opened().unwrap().clone();
                choose_slot(world, connection, opened);
            } else if session.is_open() {
                relay(world, connection, read);
            }
        }
        Phase::Relaying(caller) => {
            caller.turn(now, session, &mut client.outbox);
            if let Some(answer) = caller.end {
                caller.connection.tell(answer);
                world.web.listener.phase = Phase::Idle;
            }
        }
        Phase::Idle | Phase::Passing { .. } | Phase::Passed { .. } => {}
    }
}

/// Takes a connection that was handed back, and notices a worker that has died with its server.
fn move_caller(world: &mut World) {
    if let Some(handover) = world.web.listener.handed_back.take()
        && world.web.listener.hit == Some(handover.hit)
    {
        on_passed_event(world, PassedEvent::HandedBack, Some(handover));
    }
    if let Phase::Passed { machine, .. } = &world.web.listener.phase
        && world.web.threads[index_of(machine.slot().worker)]
            .io
            .server
            .borrow()
            .is_gone
    {
        on_passed_event(world, PassedEvent::WorkerEnded { with_servers: true }, None);
    }
}

fn tick_if_due(world: &mut World) {
    let now = world.net.now;
    let elapsed = now.since(world.web.listener.ticked_at);
    if elapsed < INTERVAL {
        return;
    }
    world.web.listener.ticked_at = now;
    if let Phase::Passed { machine, .. } = &world.web.listener.phase {
        let records = if machine.needs_records(now) {
            slot_records(world)
        } else {
            Vec::new()
        };
        let event = machine.event_of_tick(now, &records, elapsed > INTERVAL * 2);
        on_passed_event(world, event, None);
    }
}

fn slot_records(world: &World) -> Vec<SlotRecord> {
    let mut records = Vec::new();
    for (worker, thread) in world.workers.iter().zip(&world.web.threads) {
        let Some(state) = worker.state() else { continue };
        let hit = state.slots[0].last.as_ref().filter(|hit| hit.over.is_none());
        records.push(SlotRecord {
            worker: state.member,
            number: 1,
            has_ended: !worker.is_alive,
            turned_at: thread.turned_at,
            serves: hit.map(|hit| (hit.key, hit.started)),
        });
    }
    records
}

fn look(copy: Option<&Connection>) -> ConnectionView {
    ConnectionView {
        has_begun: copy.is_none_or(|connection| connection.is_marked.get()),
        has_left: copy.is_some_and(|connection| connection.has_left.get()),
    }
}

fn on_passed_event(world: &mut World, event: PassedEvent<'_>, handed_back: Option<Handover>) {
    let Phase::Passed { machine, copy } = &mut world.web.listener.phase else {
        return;
    };
    let action = machine.on_event(world.net.now, event, || look(copy.as_ref()));
    let hit = machine.key();
    let copy = if machine.keeps_copy() {
        copy.clone()
    } else {
        copy.take()
    };
    let Some(action) = action else { return };
    if action == Action::Ask {
        let question = KeepAlive {
            hit,
            attach: Attach::NONE,
            ack: AckPoint::default(),
        };
        world.send(LISTENER, Node::Broker(0), Message::KeepAlive(question));
        return;
    }
    world.note(format_args!("the listener decides: {action:?}"));
    world.web.listener.phase = Phase::Idle;
    let (connection, read) = match (handed_back, copy) {
        (Some(handover), _) => (handover.connection, handover.read),
        (None, Some(connection)) => (connection, None),
        (None, None) => return,
    };
    match action {
        Action::Move if world.web.setup.flaw != Some(Flaw::NeverMoves) => {
            connection.is_marked.set(false);
            wait_for_slot(world, connection, read);
        }
        Action::TimeOut { .. } => {
            connection.unread.set(None);
            connection.tell(Answer::MayHaveRun);
        }
        _ => {}
    }
}
