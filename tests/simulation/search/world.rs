//! Runs one plan: passes events to the processes, counts the Hit's transitions, and strikes at the planned ones.

use std::fmt;
use std::time::Duration;

use zhit_core::protocol::head::Command;
use zhit_core::protocol::limits::{INTERVAL, TTL};
use zhit_core::protocol::{HitKey, Message, Moment};

use super::broker::{self, HOST_NAMES, Host};
use super::client::{self, Client, HIT, SUBJECT};
use super::excuses::Excuses;
use super::faults;
use super::judge::{self, Judge};
use super::network::{Delivery, Event, Network, Node, START};
use super::plan::{Plan, Strike};
use super::scenario::Scenario;
use super::situation::Situation;
use super::web::{self, LISTENER, Web};
use super::worker::{self, Worker};
use crate::hits::trace::message_text;
use crate::seeds::{BrokenPromise, require};

/// Everything must have ended this long after the last fault.
const FINISH_WITHIN: Duration = Duration::from_secs(200);

/// Ends a run in which processes exchange messages without a pause.
const STEPS_MAX: u32 = 200_000;

pub(super) const fn ms(count: u64) -> Duration {
    Duration::from_millis(count)
}

/// A moment at which a fault can strike.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Transition {
    /// This role has built a message, but has not sent it.
    Sends(&'static str, Command),
    /// The client has built the repeat of an OPEN, but has not sent it.
    Repeats,
    /// This role is about to read a message.
    Reads(&'static str, Command),
    /// A process has just changed its state or written a record, and has done nothing else since.
    Did(&'static str),
}

impl Transition {
    pub(super) const TTL_PASSED: Self = Self::Did("another ttl has passed");
    pub(super) const PREVIOUS_FAULT: Self = Self::Did("the previous fault");
    pub(super) const SLOT_LEASED: Self = Self::Did("the slot has recorded its lease");
    pub(super) const SLOT_STARTED: Self = Self::Did("the slot has recorded a start");
}

impl fmt::Display for Transition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Sends(role, command) => write!(f, "before the {role} sends {command:?}"),
            Self::Repeats => f.write_str("before the client repeats Open"),
            Self::Reads(role, command) => write!(f, "before the {role} reads {command:?}"),
            Self::Did(what) => write!(f, "after {what}"),
        }
    }
}

/// What a run must produce.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Detail {
    Verdict,
    /// Also the situation at each transition after the last fault.
    Situations,
    /// Also a printed trace.
    Trace,
}

/// A run that has kept all promises.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Run {
    /// Those after the last fault, if the [`Detail`] asks for them.
    pub(super) situations: Vec<Situation>,
    pub(super) excuses: Excuses,
}

pub(super) struct World {
    pub(super) scenario: Scenario,
    pub(super) net: Network,
    pub(super) hosts: Vec<Host>,
    pub(super) workers: Vec<Worker>,
    pub(super) clients: Vec<Client>,
    pub(super) web: Web,
    /// The worker of the Hit's latest lease.
    pub(super) leased_worker: Option<usize>,
    pub(super) judge: Judge,
    detail: Detail,
    /// The faults that are still to come, the next one last.
    strikes: Vec<Strike>,
    struck_at: Moment,
    /// The messages that have counted as transitions since a process last changed its state.
    counted: Vec<Transition>,
    situations: Vec<Situation>,
}

impl World {
    pub(super) fn run(plan: &Plan, detail: Detail) -> Result<Run, BrokenPromise> {
        let mut world = Self::new(plan, detail);
        let mut steps = 0;
        while !world.is_at_rest() {
            steps += 1;
            let is_in_time = world.net.now.since(world.struck_at) <= FINISH_WITHIN && steps <= STEPS_MAX;
            require(is_in_time, judge::ENDS, || {
                format!("the client's outcome is {:?}", world.subject().session.outcome())
            })?;
            world.step();
            if world.has_listener() {
                web::after_step(&mut world);
            }
            world.judge.take_verdict()?;
        }
        for host in &world.hosts {
            host.machine.as_ref().unwrap().check_invariants();
        }
        let excuses = if world.has_listener() {
            web::judge::check_answer(&world)?
        } else {
            judge::check_outcomes(&world)?
        };
        let situations = world.situations;
        Ok(Run { situations, excuses })
    }

    fn new(plan: &Plan, detail: Detail) -> Self {
        let scenario = plan.scenario;
        let mut world = Self {
            scenario,
            net: Network::new(),
            hosts: Vec::new(),
            workers: Vec::new(),
            clients: vec![Client::subject(START + ms(100), &scenario)],
            web: Web::default(),
            leased_worker: None,
            judge: Judge::default(),
            detail,
            strikes: plan.strikes.iter().rev().copied().collect(),
            struck_at: START,
            counted: Vec::new(),
            situations: Vec::new(),
        };
        if let Some(setup) = scenario.web {
            web::start(&mut world, setup);
        }
        let host_count = if scenario.is_remote() { 2 } else { 1 };
        for (host, name) in HOST_NAMES[..host_count].iter().enumerate() {
            world.hosts.push(Host::named(name));
            broker::boot(&mut world, host, Duration::ZERO);
            if let Some(work) = scenario.busy_for {
                world.add_other_hits(START + ms(50), host, work);
            }
        }
        world.net.schedule(TTL + INTERVAL, Node::Supervisor, Event::TtlPassed);
        world
    }

    /// Adds one Hit for each slot of a host.
    pub(super) fn add_other_hits(&mut self, starts_at: Moment, host: usize, work: Duration) {
        for _ in 0..self.scenario.workers_per_host() {
            let client = Client::bystander(starts_at, self.clients.len(), &self.scenario, host, work);
            self.clients.push(client);
        }
    }

    /// The client at which the faults are aimed.
    pub(super) fn subject(&self) -> &Client {
        &self.clients[SUBJECT]
    }

    pub(super) const fn has_listener(&self) -> bool {
        self.scenario.web.is_some()
    }

    /// The subject's latest Hit.
    pub(super) fn hit(&self) -> HitKey {
        self.web.listener.hit.unwrap_or(HIT)
    }

    pub(super) fn note(&self, text: fmt::Arguments<'_>) {
        if self.detail == Detail::Trace {
            println!("{:9.4} {text}", self.net.now.since(START).as_secs_f64());
        }
    }

    fn is_at_rest(&self) -> bool {
        self.clients.iter().all(|client| client.has_exited)
            && self.workers.iter().all(Worker::is_at_rest)
            && self.web.is_at_rest()
            && self.hosts.iter().all(Host::is_at_rest)
            && self.net.in_flight().all(|(_, message)| message.head().hit.is_none())
    }

    pub(super) fn is_alive(&self, node: Node) -> bool {
        match node {
            Node::Broker(host) => self.hosts[host].machine.is_some(),
            Node::Slot(index) | Node::Control(index) => self.workers[index].is_alive,
            LISTENER if self.web.listener.is_dead => false,
            Node::Client(index) => !self.clients[index].has_exited,
            // A server outlives its worker for a moment, and has no threads afterwards.
            Node::Server(_) | Node::Supervisor => true,
        }
    }

    pub(super) fn is_running(&self, node: Node) -> bool {
        self.is_alive(node) && !self.net.is_paused(node)
    }

    pub(super) fn connect(&mut self, from: Node, to: Node) -> Option<usize> {
        if self.is_alive(to) {
            self.net.connect(from, to)
        } else {
            None
        }
    }

    /// Returns false if there is no connection.
    pub(super) fn send(&mut self, from: Node, to: Node, message: Message) -> bool {
        match self.connect(from, to) {
            Some(connection) => self.net.send_on(connection, from, message),
            None => false,
        }
    }

    /// The first timer of any process.
    fn next_tick(&self) -> Option<(Moment, Node)> {
        let brokers = (0..self.hosts.len()).map(|index| (self.hosts[index].next_tick, Node::Broker(index)));
        let slots = (0..self.workers.len()).map(|index| (self.workers[index].next_tick, Node::Slot(index)));
        let clients = (0..self.clients.len()).map(|index| (self.clients[index].next_tick, Node::Client(index)));
        let all = brokers.chain(slots).chain(clients);
        all.filter_map(|(due, node)| Some((due?.max(self.net.runs_from(node)), node)))
            .min()
    }

    fn step(&mut self) {
        let event_at = self.net.next_event_at();
        if let Some((due, node)) = self.next_tick()
            && due < event_at
        {
            self.net.now = due;
            return self.on_event(node, Event::Tick);
        }
        self.net.now = event_at;
        if let (node, Event::Message(delivery)) = self.net.peek()
            && self.concerns_hit(delivery)
            && self.pass(Transition::Reads(node.role(), delivery.message.command()))
        {
            // The fault may have dropped or postponed the message.
            return;
        }
        let (node, event) = self.net.pop();
        self.on_event(node, event);
    }

    fn concerns_hit(&self, delivery: &Delivery) -> bool {
        match &delivery.message {
            Message::Register(_) => Some(delivery.from) == self.leased_worker.map(Node::Slot),
            message => client::is_subjects(message.head().hit),
        }
    }

    fn on_event(&mut self, node: Node, event: Event) {
        if !self.is_alive(node) {
            return;
        }
        if let Event::Message(delivery) = &event
            && self.detail == Detail::Trace
            && self.concerns_hit(delivery)
        {
            self.note(format_args!(
                "{} -> {node}: {}",
                delivery.from,
                message_text(&delivery.message)
            ));
        }
        match (node, event) {
            (Node::Broker(host), event) => broker::on_event(self, host, event),
            (Node::Control(index), event) => worker::on_control_event(self, index, &event),
            (Node::Slot(index), event) if self.has_listener() => web::slot::on_event(self, index, event),
            (LISTENER, event) if self.has_listener() => web::listener::on_event(self, event),
            (Node::Server(index), event) => web::server::on_event(self, index, &event),
            (Node::Slot(index), event) => worker::on_slot_event(self, index, event),
            (Node::Client(index), event) => client::on_event(self, index, event),
            (Node::Supervisor, Event::StartBroker { host }) => {
                broker::start(self, host);
                self.pass(Transition::Did("a broker has started"));
            }
            (Node::Supervisor, Event::StartWorker { host }) => worker::start(self, host),
            (Node::Supervisor, Event::CallerLeaves) => web::on_caller_leaves(self),
            (Node::Supervisor, _) => {
                self.net.schedule(TTL + INTERVAL, node, Event::TtlPassed);
                self.pass(Transition::TTL_PASSED);
            }
        }
    }

    /// Passes a transition, and returns whether a fault has struck.
    pub(super) fn pass(&mut self, transition: Transition) -> bool {
        if !self.subject().is_under_way(self.net.now)
            || self.counted.contains(&transition)
            || (self.has_listener() && self.web.skips(transition))
        {
            return false;
        }
        match transition {
            Transition::Did(what) => {
                if self.has_listener() && transition != Transition::PREVIOUS_FAULT {
                    self.note(format_args!("{what}"));
                }
                self.counted.clear();
            }
            _ => self.counted.push(transition),
        }
        let Some(strike) = self.strikes.last_mut() else {
            if self.detail == Detail::Situations {
                self.situations.push(Situation::at(self, transition));
            }
            return false;
        };
        if strike.after > 0 {
            strike.after -= 1;
            return false;
        }
        let fault = strike.fault;
        self.strikes.pop();
        self.note(format_args!("*** {fault:?} {transition}"));
        self.struck_at = self.net.now;
        self.counted.clear();
        faults::strike(self, fault);
        // Two faults can strike at the same moment.
        self.pass(Transition::PREVIOUS_FAULT);
        true
    }
}
