//! Runs real sessions, and imitates `src/driver.rs`.

use std::time::Duration;

use bytes::Bytes;
use zhit_core::protocol::limits::{BROKER_ABSENCE_MAX, WAIT};
use zhit_core::protocol::route::Route;
use zhit_core::protocol::{HitKey, Message, Moment};
use zhit_core::session::{Config, Hosts, Leave, Outbox, Session};

use super::broker::HOST_NAMES;
use super::judge;
use super::network::{Event, Node};
use super::scenario::{Cluster, SLOW_UPLOAD, Scenario, Writes};
use super::worker::{self, POOL};
use super::world::{Transition, World, ms};

/// Faults are aimed at this client, but the requests of all clients are judged.
pub(super) const SUBJECT: usize = 0;

/// That client's Hit.
pub(super) const HIT: HitKey = key(SUBJECT);

const fn key(client: usize) -> HitKey {
    let mut bytes = [client as u8 + 1; 16];
    // The trace shows the last two bytes as the Hit's number.
    bytes[14] = 0;
    bytes[15] = client as u8;
    HitKey::from_bytes(bytes)
}

/// The key of a further Hit of the subject, which only a listener needs.
pub(super) const fn subjects_key(number: u8) -> HitKey {
    let mut bytes = *HIT.as_bytes();
    bytes[14] = number;
    HitKey::from_bytes(bytes)
}

pub(super) const fn is_subjects(hit: HitKey) -> bool {
    hit.as_bytes()[0] == HIT.as_bytes()[0]
}

/// The key of a session.
#[derive(Clone, Copy)]
pub(super) struct Key {
    /// The host that it names.
    pub(super) host: usize,
    sent_at: Moment,
}

pub(super) struct Client {
    pub(super) session: Session,
    /// How long its first request runs.
    pub(super) work: Duration,
    /// For each of its requests that has run, the worker.
    pub(super) runs: Vec<usize>,
    pub(super) has_exited: bool,
    pub(super) next_tick: Option<Moment>,
    pub(super) starts_at: Moment,
    written: u8,
    /// The messages that are built, but not sent yet.
    pub(super) outbox: Outbox,
    /// The host that the client has dialled.
    host: Option<usize>,
    lacks_broker_since: Option<Moment>,
    /// For how long its machine's clock has stood still.
    clock_lag: Duration,
    /// Set once a session's caller has its key.
    pub(super) key: Option<Key>,
}

impl Client {
    pub(super) fn subject(starts_at: Moment, scenario: &Scenario) -> Self {
        let mut config = config(scenario);
        if scenario.cluster == Cluster::Pinned {
            config.hosts.only = Some(HOST_NAMES[0].to_owned());
        }
        if scenario.writes == Writes::AfterKey {
            config.leave = Leave::Keep;
        }
        config.server_speaks_first = scenario.writes == Writes::AfterReply;
        Self::new(starts_at, SUBJECT, config, scenario.work)
    }

    /// A client that only occupies a slot of this host.
    pub(super) fn bystander(starts_at: Moment, index: usize, scenario: &Scenario, host: usize, work: Duration) -> Self {
        let mut config = config(scenario);
        config.hosts.only = Some(HOST_NAMES[host].to_owned());
        config.wait = Some(WAIT);
        Self::new(starts_at, index, config, work)
    }

    fn new(starts_at: Moment, index: usize, config: Config, work: Duration) -> Self {
        Self {
            session: Session::open(starts_at, key(index), config),
            work,
            runs: Vec::new(),
            has_exited: false,
            next_tick: Some(starts_at),
            starts_at,
            written: 0,
            outbox: Outbox::new(),
            host: None,
            lacks_broker_since: None,
            clock_lag: Duration::ZERO,
            key: None,
        }
    }

    /// What the client's clock shows at this moment.
    fn clock(&self, now: Moment) -> Moment {
        now.before(self.clock_lag)
    }

    pub(super) fn stop_clock_for(&mut self, span: Duration) {
        self.clock_lag += span;
        self.next_tick = self.next_tick.map(|due| due + span);
    }

    pub(super) fn is_under_way(&self, now: Moment) -> bool {
        self.starts_at <= now && !self.has_exited
    }

    /// The host that a fault strikes.
    pub(super) fn target_host(&self) -> usize {
        self.host.unwrap_or(0)
    }

    fn slot(&self) -> Option<Node> {
        let (_, slot) = self.session.slot()?;
        Some(Node::Slot(worker::index_of(slot.worker)))
    }

    /// Gives a session's caller its key as soon as there is a slot.
    fn send_key(&mut self, now: Moment) {
        if self.session.config.leave == Leave::Keep && self.session.is_open() && self.key.is_none() {
            self.session.on_key_sent();
            self.key = Some(Key {
                host: self.target_host(),
                sent_at: now,
            });
        }
    }

    /// Reads the replies, and writes the next request when the last one is answered.
    fn exchange(&mut self, now: Moment, index: usize, scenario: &Scenario) {
        let session = &mut self.session;
        while let Some(piece) = session.next_reply() {
            session.consumed(piece.bytes.len() as u64, piece.end.is_some());
        }
        if session.config.server_speaks_first {
            return self.await_greeting(now);
        }
        let is_due = match scenario.writes {
            Writes::WithOpen => true,
            Writes::AfterKey if index == SUBJECT => self.key.is_some_and(|key| now.since(key.sent_at) >= SLOW_UPLOAD),
            Writes::AfterOpened | Writes::AfterKey | Writes::AfterReply => session.is_open(),
        };
        if is_due && session.room().is_some() && !session.is_outstanding() {
            self.written += 1;
            session.write(now, Bytes::from(vec![index as u8, self.written]), true);
            if self.written == scenario.requests {
                session.complete();
            }
        }
    }

    /// Sends no byte, and ends the request once the server has spoken.
    fn await_greeting(&mut self, now: Moment) {
        let session = &mut self.session;
        if session.is_answered_early() && session.room().is_some() {
            session.write(now, Bytes::new(), true);
            session.complete();
        } else if session.is_open() && self.written == 0 {
            // A listener does this when it begins to relay. The acknowledgement makes the slot start the server.
            session.raise_reply_credit(now);
            self.written = 1;
        }
    }
}

pub(super) fn config(scenario: &Scenario) -> Config {
    let hosts = if scenario.is_remote() {
        Hosts {
            here: "web".to_owned(),
            others: HOST_NAMES.map(str::to_owned).to_vec(),
            may_join: scenario.cluster != Cluster::Listed,
            only: None,
        }
    } else {
        Hosts {
            here: HOST_NAMES[0].to_owned(),
            ..Hosts::default()
        }
    };
    Config {
        pool: POOL.to_owned(),
        wait: scenario.wait,
        timeout: scenario.timeout,
        routing: scenario.routing,
        hosts,
        ..Config::default()
    }
}

/// The address of a host, if it has a broker. `None` names the client's own machine.
fn address_of(scenario: &Scenario, name: Option<&str>) -> Option<usize> {
    match name {
        Some(name) => HOST_NAMES.iter().position(|known| *known == name),
        None if scenario.is_remote() => None,
        None => Some(0),
    }
}

pub(super) fn on_event(world: &mut World, index: usize, event: Event) {
    let client = &mut world.clients[index];
    let now = client.clock(world.net.now);
    let was_queued = client.session.was_queued();
    let next_turn = match event {
        Event::Tick => None,
        // The answer to what the client sends now can arrive before it looks at the clock.
        Event::Wake => Some(now + ms(1)),
        // The driver reads all waiting messages before its next turn.
        _ => Some(now),
    };
    match event {
        Event::Message(delivery) => {
            let route = match delivery.from {
                Node::Slot(_) => Route::Direct,
                _ => Route::Broker,
            };
            if index == SUBJECT {
                let server_speaks_first = client.session.config.server_speaks_first;
                world
                    .judge
                    .on_client_read(world.net.now, &delivery.message, server_speaks_first);
            }
            client
                .session
                .on_message(now, route, delivery.message, &mut client.outbox);
        }
        Event::Connected => {
            client.session.on_route(now);
            if index == SUBJECT {
                world.pass(Transition::Did("the client has reconnected"));
            }
        }
        Event::Tick => turn(world, index),
        _ => {}
    }
    if index == SUBJECT && !was_queued && world.subject().session.was_queued() {
        world.pass(Transition::Did("the client has joined a queue"));
    }
    send_outbox(world, index);
    let client = &mut world.clients[index];
    let due = next_turn.or_else(|| client.session.next_deadline());
    client.next_tick = due.map(|due| due + client.clock_lag);
    if client.session.outcome().is_some() && client.outbox.is_empty() {
        client.has_exited = true;
        client.next_tick = None;
        world.net.disconnect(Node::Client(index));
        judge::on_exit(world, index);
    }
}

fn turn(world: &mut World, index: usize) {
    let client = &mut world.clients[index];
    let now = client.clock(world.net.now);
    client.send_key(now);
    client.exchange(now, index, &world.scenario);
    client.session.on_tick(now, &mut client.outbox);
    if client.session.direct_endpoint().is_some()
        && let Some(slot) = client.slot()
    {
        let is_connected = world.connect(Node::Client(index), slot).is_some();
        let session = &mut world.clients[index].session;
        if is_connected {
            session.on_direct_route(now);
        } else if session.is_direct() {
            session.on_direct_lost(now);
        }
    }
}

/// Sends one message after another, until the client is paused.
pub(super) fn send_outbox(world: &mut World, index: usize) {
    let me = Node::Client(index);
    while world.is_running(me) {
        world.clients[index].session.check_invariants();
        follow_host(world, index);
        let Some((_, message)) = world.clients[index].outbox.first() else {
            return;
        };
        let transition = match message {
            Message::Open(open) if open.is_repeat => Transition::Repeats,
            _ => Transition::Sends(me.role(), message.command()),
        };
        if index == SUBJECT && world.subject().host.is_some() && world.pass(transition) {
            continue;
        }
        let (route, message) = world.clients[index].outbox.remove(0);
        send(world, index, route, &message);
    }
}

/// Says farewell to a host that the session has left, and dials the next one.
fn follow_host(world: &mut World, index: usize) {
    let me = Node::Client(index);
    if let Some((name, messages)) = world.clients[index].session.take_farewell()
        && let Some(host) = address_of(&world.scenario, name.as_deref())
    {
        for message in messages {
            world.send(me, Node::Broker(host), message);
        }
    }
    let client = &mut world.clients[index];
    let host = address_of(&world.scenario, client.session.host());
    if client.host != host {
        client.host = host;
        client.lacks_broker_since = None;
        world.net.disconnect(me);
    }
}

fn send(world: &mut World, index: usize, route: Route, message: &Message) {
    let now = world.clients[index].clock(world.net.now);
    let to = match route {
        Route::Broker => world.clients[index].host.map(Node::Broker),
        Route::Direct => world.clients[index].slot(),
    };
    let is_sent = to.is_some_and(|to| world.send(Node::Client(index), to, message.clone()));
    if index == SUBJECT && to.is_some() {
        world.judge.on_client_sent(message, is_sent);
    }
    let client = &mut world.clients[index];
    if !is_sent {
        client.session.on_no_route(now, route, message, &mut client.outbox);
    }
    if route == Route::Direct {
        return;
    }
    if is_sent {
        client.lacks_broker_since = None;
        return;
    }
    let since = *client.lacks_broker_since.get_or_insert(now);
    if client.outbox.is_empty() && (to.is_none() || now.since(since) >= BROKER_ABSENCE_MAX) {
        client.session.on_unreachable(now, &mut client.outbox);
    }
}
