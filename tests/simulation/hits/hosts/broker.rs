//! The broker of a host.

use std::collections::BTreeMap;

use zhit_core::broker::{Action, Config, EarlierState, Machine};
use zhit_core::protocol::head::Command;
use zhit_core::protocol::ids::Side;
use zhit_core::protocol::limits::{INTERVAL, LIVENESS, PATIENCE};
use zhit_core::protocol::message::{CloseReason, ClosedReason};
use zhit_core::protocol::{Attach, DirId, Message, Moment, Term};
use zhit_core::state::{LeaseRecord, WorkerState};

use super::books::Books;
use super::network::{End, Line, Network, Process, line_of};
use super::plan::{HOSTS, host_number};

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

    /// Kills the broker and starts its successor.
    pub(super) fn replace(&mut self, network: &mut Network) {
        network.note(Process::Broker(self.host), "broker dies");
        network.on_broker_died(self.host);
        let term = Term(self.machine.config().term.0 + 1);
        *self = Self::new(network, self.host, term, std::mem::take(&mut self.leases));
    }

    pub(super) fn on_worker_died(&mut self, network: &mut Network, state: &WorkerState) {
        let mut out = Vec::new();
        self.machine.on_process_ended(state.member);
        self.machine
            .on_worker_died(network.now, state.member, Some(state), &mut out);
        self.perform(network, out);
    }

    /// Whether no Hit holds a slot or is waiting for one.
    pub(super) fn is_idle(&self) -> bool {
        let counts = self.machine.counts();
        counts.leased == 0 && counts.queued == 0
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
            self.machine.on_public_message(now, from, None, message, &mut out);
        }
        for action in &out {
            if let Action::Send(_, Message::Close(close)) = action
                && (close.attach, close.reason) == (Attach::ANY, CloseReason::Abandoned)
            {
                books.closed.insert(close.hit);
            }
        }
        self.perform(network, out);
    }

    /// Handles a message from another broker, on the connection that this broker opened.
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
            self.machine.check_invariants();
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
                    network.send(*line, End::Callee, message);
                }
                Action::Record(lease) => self.leases.push(lease),
                _ => {}
            }
        }
    }
}
