//! The broker and the worker of a host.

use std::collections::BTreeMap;

use zhit_core::broker::{Action, Config, EarlierState, Machine};
use zhit_core::protocol::head::Command;
use zhit_core::protocol::ids::Side;
use zhit_core::protocol::limits::{INTERVAL, LIVENESS, PATIENCE};
use zhit_core::protocol::message::{CloseReason, ClosedReason, Register};
use zhit_core::protocol::{Attach, DirId, Incarnation, Message, Moment, SlotId, Status, Term, WorkerId};
use zhit_core::slot::{self, Slot};
use zhit_core::state::LeaseRecord;

use super::judge::Books;
use super::network::{End, Line, Network, Process, line_of};
use super::plan::{HOSTS, POOL, START, host_number};

pub(super) struct Broker {
    host: usize,
    machine: Machine,
    /// Its connections to the other brokers.
    lines: BTreeMap<usize, Line>,
    /// Its state file.
    leases: Vec<LeaseRecord>,
}

impl Broker {
    pub(super) fn new(network: &mut Network, host: usize, term: Term, leases: Vec<LeaseRecord>) -> Self {
        let config = Config {
            host: HOSTS[host].to_owned(),
            pid: 1,
            term,
            dir: DirId([7; 16]),
            interval: INTERVAL,
            liveness: LIVENESS,
            patience: PATIENCE,
            started_by_worker: false,
        };
        // The workers have no state files, so a later broker waits for them to register.
        let earlier = EarlierState {
            leases: &leases,
            known_since: Moment::ZERO,
            workers: &[],
            complete: term == Term(1),
        };
        let mut machine = Machine::new(network.now, config);
        machine.recover(network.now, &earlier, &mut Vec::new());
        let others = (0..network.plan.slots.len()).filter(|other| *other != host);
        machine.set_other_hosts(
            network.now,
            [1; 16],
            others.clone().map(|other| HOSTS[other].to_owned()),
        );
        let lines = others
            .map(|other| (other, network.connect(Process::Broker(host), other, false)))
            .collect();
        Self {
            host,
            machine,
            lines,
            leases,
        }
    }

    /// The broker dies, and the next one starts.
    pub(super) fn replace(&mut self, network: &mut Network) {
        network.note(Process::Broker(self.host), "broker dies");
        network.on_broker_died(self.host);
        let term = Term(self.machine.config().term.0 + 1);
        *self = Self::new(network, self.host, term, std::mem::take(&mut self.leases));
    }

    /// Whether no Hit has a slot, or waits for one.
    pub(super) fn is_idle(&self) -> bool {
        matches!(self.machine.counts(), (_, 0, 0, _))
    }

    pub(super) fn on_message(&mut self, network: &mut Network, books: &mut Books, line: Line, message: Message) {
        let (now, from, head, mut out) = (network.now, network.peer(line), message.head(), Vec::new());
        if let Message::Closed(closed) = &message {
            self.machine.on_closed(from, closed.clone());
            if closed.reason == ClosedReason::ClientSilent {
                books.on_expired(now, self.host, head.hit, head.attach);
            }
        } else if head.command == Command::Open && now > network.plan.heals_at {
            books.asked.entry((self.host, head.hit)).or_insert((head.attach, now));
        }
        if head.command.is_routed() {
            if let Some(to) = self.machine.route(now, from, head, &mut out)
                && !network.send(line_of(to), End::Caller, message)
                && head.command == Command::Opened
            {
                network.note(Process::Broker(self.host), "OPENED is undelivered");
                self.machine.on_opened_undelivered(now, to, head.hit, &mut out);
            }
        } else if from.side() == Side::Local {
            self.machine.on_message(now, from, message, &mut out);
        } else {
            self.machine.on_public_message(now, (from, None), message, &mut out);
        }
        for action in &out {
            if let Action::Send(_, Message::Close(close)) = action
                && (close.attach, close.reason) == (Attach(0), CloseReason::Abandoned)
            {
                books.closed.insert(close.hit);
            }
        }
        self.perform(network, out);
    }

    /// Handles a message of another broker, on the connection that this one has made.
    pub(super) fn on_answer(&mut self, network: &mut Network, line: Line, message: Message) {
        let mut out = Vec::new();
        self.machine
            .on_host_message(network.now, HOSTS[network.host(line)], message, &mut out);
        self.perform(network, out);
    }

    pub(super) fn tick(&mut self, network: &mut Network) {
        if self.machine.next_deadline() <= network.now {
            let mut out = Vec::new();
            self.machine.on_tick(network.now, &mut out);
            self.perform(network, out);
        }
    }

    fn perform(&mut self, network: &mut Network, actions: Vec<Action>) {
        for action in actions {
            match action {
                Action::Send(to, message) => {
                    if let Some((to, message)) = self.machine.wrap_for_relay(to, message) {
                        network.send(line_of(to), End::Caller, message);
                    }
                }
                Action::SendToHost(name, message) => {
                    let line = self.lines.get_mut(&host_number(&name)).expect("another host");
                    network.keep_up(line);
                    network.send(*line, End::Broker, message);
                }
                Action::Record(lease) => self.leases.push(lease),
                _ => {}
            }
        }
    }
}

struct Thread {
    slot: Slot,
    /// All its connections so far. The last one is current.
    lines: Vec<Line>,
    works_until: Option<Moment>,
}

pub(super) struct Worker {
    threads: Vec<Thread>,
    /// The connection of the control thread.
    line: Line,
    heartbeat: Register,
    heartbeat_at: Moment,
}

impl Worker {
    pub(super) fn new(network: &mut Network, host: usize) -> Self {
        let slots = network.plan.slots[host];
        let registration = |number| Register {
            slot: SlotId::new(WorkerId(1), number),
            incarnation: Incarnation(1),
            pid: 2,
            pool: POOL.to_owned(),
            slots,
            ..Register::default()
        };
        let mut connect = || network.connect(Process::Worker(host), host, true);
        let thread = |number| Thread {
            slot: Slot::new(registration(number), INTERVAL, LIVENESS),
            lines: vec![connect()],
            works_until: None,
        };
        Self {
            threads: (1..=slots).map(thread).collect(),
            line: connect(),
            heartbeat: registration(0),
            heartbeat_at: START,
        }
    }

    pub(super) fn is_idle(&self) -> bool {
        self.threads.iter().all(|thread| thread.slot.serving().is_none())
    }

    pub(super) fn on_message(&mut self, network: &mut Network, books: &mut Books, line: Line, message: Message) {
        if let Some(thread) = self.threads.iter_mut().find(|thread| thread.lines.contains(&line)) {
            let mut out = Vec::new();
            thread.slot.on_message(network.now, message, &mut out);
            thread.perform(network, books, out);
        }
    }

    pub(super) fn tick(&mut self, network: &mut Network, books: &mut Books) {
        let now = network.now;
        if self.heartbeat_at <= now && !self.threads.is_empty() {
            self.heartbeat_at = now + INTERVAL;
            network.keep_up(&mut self.line);
            network.send(self.line, End::Broker, Message::Register(self.heartbeat.clone()));
        }
        for thread in &mut self.threads {
            let (mut line, mut out) = (thread.line(), Vec::new());
            network.keep_up(&mut line);
            if line != thread.line() {
                thread.lines.push(line);
                thread.slot.register_again(now);
            }
            if thread.works_until.take_if(|until| *until <= now).is_some() {
                let hit = thread.slot.hit().expect("a handler has a Hit");
                hit.next_input();
                hit.on_end(now, slot::End::replied((Status::Ok, String::new())), &mut out);
            }
            thread.slot.on_tick(now, &mut out);
            thread.perform(network, books, out);
        }
    }
}

impl Thread {
    fn line(&self) -> Line {
        *self.lines.last().expect("a slot has a connection")
    }

    fn perform(&mut self, network: &mut Network, books: &mut Books, actions: Vec<slot::Action>) {
        for action in actions {
            match action {
                slot::Action::Send(message) => _ = network.send(self.line(), End::Broker, message),
                slot::Action::Start { seq, .. } => {
                    let (key, _) = self.slot.serving().expect("a request has a Hit");
                    books.started.entry(key).or_default().push(seq);
                    let work = network.rng.micros(0..network.plan.work_max.as_micros() as u64 + 1);
                    self.works_until = Some(network.now + work);
                }
                slot::Action::Stop => self.works_until = Some(network.now),
                _ => {}
            }
        }
    }
}
