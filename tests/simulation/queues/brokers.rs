//! The loop of a broker.

use zhit_core::broker::{Action, Config, EarlierState, Machine};
use zhit_core::protocol::limits::{INTERVAL, LIVENESS, PATIENCE};
use zhit_core::protocol::{DirId, Moment, Term};

use super::plan::{HOSTS, START};
use super::world::{Event, Node, World};

pub(super) fn start(host: usize, hosts: usize) -> Machine {
    let config = Config {
        host: HOSTS[host].to_owned(),
        pid: 1,
        term: Term(1),
        dir: DirId([7; 16]),
        interval: INTERVAL,
        liveness: LIVENESS,
        patience: PATIENCE,
        started_by_worker: false,
    };
    let nothing = EarlierState {
        leases: &[],
        known_since: Moment::ZERO,
        workers: &[],
        complete: true,
    };
    let mut machine = Machine::new(START, config);
    machine.recover(START, &nothing, &mut Vec::new());
    if hosts > 1 {
        machine.set_other_hosts(START, [1; 16], [HOSTS[1 - host].to_owned()]);
    }
    machine
}

impl World {
    pub(super) fn turn_broker(&mut self, host: usize, event: Event) {
        let (now, me, mut out) = (self.now, Node::Broker(host), Vec::new());
        match event {
            Event::Message(from, message) => {
                let is_local = self.host_of(from) == host;
                let peer = if is_local { from.peer() } else { from.peer().public() };
                let (machine, head) = (&mut self.brokers[host], message.head());
                if head.command.is_routed() {
                    let to = machine.route(now, peer, head, &mut out);
                    out.extend(to.map(|to| Action::Send(to, *message)));
                } else if is_local {
                    machine.on_message(now, peer, *message, &mut out);
                } else {
                    machine.on_public_message(now, peer, None, *message, &mut out);
                }
            }
            Event::Answer(from, message) => self.brokers[host].on_host_message(now, HOSTS[from], *message, &mut out),
            Event::Alarm => {
                self.brokers[host].check_invariants();
                self.report_loop_turns(host);
            }
        }
        self.brokers[host].on_tick(now, &mut out);
        for action in out {
            match action {
                Action::SendToHost(_, message) => self.send(me, Node::Broker(1 - host), message),
                Action::Send(to, message) => match Node::of(to) {
                    to @ Node::Broker(_) => self.post(me, to, Event::Answer(host, Box::new(message))),
                    to => self.send(me, to, message),
                },
                _ => {}
            }
        }
        self.wake(me, self.brokers[host].next_deadline().min(now + INTERVAL / 4));
    }

    fn host_of(&self, node: Node) -> usize {
        match node {
            Node::Broker(host) => host,
            Node::Worker(worker) => self.plan.workers[worker].host,
            Node::Slot(slot) => self.plan.workers[self.slots[slot].worker].host,
            Node::Listener(listener) => listener / 2,
            Node::Client(client) => self.clients[client].user.host,
        }
    }
}
