//! The clock and the network. Messages between two processes stay in order, and none is lost.

use std::collections::BTreeMap;
use std::time::Duration;

use support::rng::{Rng, mix};
use zhit_core::broker::Machine;
use zhit_core::protocol::{HitKey, Message, Moment, Peer};

use super::agenda::{Agenda, Entry};
use super::clients::Client;
use super::judge::Judge;
use super::listeners::Listener;
use super::plan::{DELAY_US, END, LOAD_FROM, Plan, START};
use super::workers::SlotNode;
use super::{brokers, workers};
use crate::seeds::{BrokenPromise, Summary, Tally, Verdict};

/// A process or a thread.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Node {
    Broker(usize),
    /// The control thread of a worker.
    Worker(usize),
    Slot(usize),
    Listener(usize),
    /// A shell client's process. A caller has only timers here, because its listener exchanges messages for it.
    Client(usize),
}

impl Node {
    pub(super) const KINDS: usize = 5;

    /// Returns the node's kind, and its number among the nodes of that kind.
    pub(super) const fn kind_and_number(self) -> (u8, usize) {
        match self {
            Self::Broker(number) => (0, number),
            Self::Worker(number) => (1, number),
            Self::Slot(number) => (2, number),
            Self::Listener(number) => (3, number),
            Self::Client(number) => (4, number),
        }
    }

    /// Returns the address by which a broker knows this node.
    pub(super) fn peer(self) -> Peer {
        let (kind, number) = self.kind_and_number();
        Peer::from_routing_id(&[kind, (number >> 8) as u8, number as u8]).expect("a short id")
    }

    pub(super) fn of(peer: Peer) -> Self {
        let id = peer.routing_id();
        let kind = [Self::Broker, Self::Worker, Self::Slot, Self::Listener, Self::Client][usize::from(id[0])];
        kind(usize::from(u16::from_be_bytes([id[1], id[2]])))
    }
}

#[derive(Debug)]
pub(super) enum Event {
    Message(Node, Box<Message>),
    /// A message from another host's broker, on the connection that the receiver opened.
    Answer(usize, Box<Message>),
    Alarm,
}

pub(super) struct World {
    pub(super) plan: Plan,
    pub(super) now: Moment,
    pub(super) rng: Rng,
    pub(super) judge: Judge,
    pub(super) brokers: Vec<Machine>,
    pub(super) slots: Vec<SlotNode>,
    pub(super) listeners: Vec<Listener>,
    pub(super) clients: Vec<Client>,
    /// The client of each Hit.
    pub(super) hits: BTreeMap<HitKey, usize>,
    agenda: Agenda,
    tally: BTreeMap<&'static str, u64>,
    is_traced: bool,
}

impl World {
    pub(super) fn new(plan: Plan, is_traced: bool) -> Self {
        Self {
            now: START,
            rng: Rng::of([plan.seed, 6, 9]),
            judge: Judge::new(&plan),
            brokers: (0..plan.hosts).map(|host| brokers::start(host, plan.hosts)).collect(),
            slots: workers::slots(&plan),
            listeners: (0..Plan::LISTENERS).map(|_| Listener::new(&plan)).collect(),
            clients: Vec::new(),
            hits: BTreeMap::new(),
            agenda: Agenda::default(),
            tally: BTreeMap::new(),
            is_traced,
            plan,
        }
    }

    pub(super) fn run(mut self) -> Result<Summary, BrokenPromise> {
        (0..self.plan.hosts).for_each(|host| self.wake(Node::Broker(host), START));
        self.start_workers();
        for user in self.plan.users.clone() {
            let at = LOAD_FROM + self.rng.millis(0..200);
            self.plan_visit(user, at);
        }
        let mut hash = 0;
        while let Some(Entry {
            at,
            number,
            node,
            event,
        }) = self.agenda.pop()
            && at < END
        {
            self.judge.check(at)?;
            (self.now, hash) = (at, mix(hash ^ at.as_micros() ^ number));
            self.happen(node, event)?;
        }
        let tally = self.tally.into_iter().map(|(what, times)| (what.to_owned(), times));
        let tally = tally.collect::<Tally>();
        Ok(Summary { tally, hash })
    }

    fn happen(&mut self, node: Node, event: Event) -> Verdict {
        if let Some(thaws_at) = self.frozen_until(node) {
            self.on_frozen(node, &event);
            if matches!(event, Event::Alarm) {
                *self.agenda.alarm(node) = None;
                self.wake(node, thaws_at);
            } else {
                self.agenda.push(thaws_at, node, event);
            }
            return Ok(());
        }
        if matches!(event, Event::Alarm) {
            if *self.agenda.alarm(node) != Some(self.now) {
                return Ok(());
            }
            *self.agenda.alarm(node) = None;
        } else if self.is_traced {
            println!("{:?} {node:?}: {event:?}", self.now);
        }
        match node {
            Node::Broker(host) => self.turn_broker(host, event),
            Node::Worker(worker) => self.turn_worker(worker, &event),
            Node::Slot(slot) => self.turn_slot(slot, event),
            Node::Listener(listener) => return self.turn_listener(listener, event),
            Node::Client(client) => return self.turn_client(client, event),
        }
        Ok(())
    }

    /// Returns the arrival time of a message that is sent now.
    pub(super) fn arrival(&mut self, from: Node, to: Node) -> Moment {
        self.agenda.arrival(self.now, from, to, self.rng.micros(DELAY_US))
    }

    pub(super) fn post(&mut self, from: Node, to: Node, event: Event) {
        let at = self.arrival(from, to);
        self.agenda.push(at, to, event);
    }

    pub(super) fn send(&mut self, from: Node, to: Node, message: Message) {
        self.post(from, to, Event::Message(from, Box::new(message)));
    }

    /// Gives a node a turn at this time, unless it has an earlier one.
    pub(super) fn wake(&mut self, node: Node, at: Moment) {
        let at = at.max(self.now + Duration::from_micros(1));
        if self.agenda.alarm(node).is_none_or(|earlier| at < earlier) {
            *self.agenda.alarm(node) = Some(at);
            self.agenda.push(at, node, Event::Alarm);
        }
    }

    /// Counts and traces what has happened to a client.
    pub(super) fn note(&mut self, client: usize, what: &'static str) {
        *self.tally.entry(what).or_default() += 1;
        if self.is_traced {
            println!("{:?} client {client}: {what}", self.now);
        }
    }
}
