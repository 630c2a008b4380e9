//! Runs the real broker's machine, and imitates what `src/broker/` does with sockets, processes and files.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use zhit_core::broker::{Action, Config, EarlierState, Machine};
use zhit_core::key::PublicKey;
use zhit_core::permissions::{AccessRole, Principal};
use zhit_core::protocol::head::Command;
use zhit_core::protocol::limits::{INTERVAL, LIVENESS, PATIENCE, TTL};
use zhit_core::protocol::{DirId, Message, Moment, Term};
use zhit_core::state::{LeaseRecord, WorkerState};

use super::client::is_subjects;
use super::network::{Delivery, Event, Node};
use super::world::{Transition, World, ms};
use super::{judge, web, worker};

/// The names in the layout, by address.
pub(super) const HOST_NAMES: [&str; 2] = ["alpha", "beta"];

/// How long a broker needs to read a dead worker's last messages and kill its handlers.
const CLEARING_TAKES: Duration = ms(12);

const GUEST_KEY: [u8; 32] = [7; 32];

fn guest() -> Principal {
    Principal {
        name: "web".to_owned(),
        role: AccessRole::Client,
        is_shared: false,
        pools: vec![worker::POOL.to_owned()],
        hits_max: Some(1),
    }
}

#[derive(Default)]
pub(super) struct Host {
    pub(super) name: &'static str,
    pub(super) boots: u8,
    pub(super) term: Term,
    /// The leases in the brokers' state file, which is complete from `known_since` on.
    pub(super) log: Vec<LeaseRecord>,
    pub(super) known_since: Moment,
    pub(super) machine: Option<Machine>,
    pub(super) next_tick: Option<Moment>,
    /// What the broker has decided, but not done yet.
    actions: VecDeque<Action>,
    watched: BTreeSet<usize>,
    /// When the cleanup first saw each dead worker's file.
    found_dead_at: BTreeMap<usize, Moment>,
}

impl Host {
    pub(super) fn named(name: &'static str) -> Self {
        Self {
            name,
            ..Self::default()
        }
    }

    pub(super) fn is_at_rest(&self) -> bool {
        let Some(machine) = &self.machine else { return false };
        let counts = machine.counts();
        counts.leased + counts.queued == 0 && self.actions.is_empty()
    }

    pub(super) fn forget_leases_before(&mut self, moment: Moment) {
        self.log.retain(|lease| lease.at >= moment);
        self.known_since = self.known_since.max(moment);
    }
}

pub(super) fn workers_with_file(world: &World, host: usize) -> Vec<usize> {
    let all = 0..world.workers.len();
    all.filter(|&index| world.workers[index].host == host && world.workers[index].file.is_some())
        .collect()
}

/// Starts a host with an empty runtime directory.
pub(super) fn boot(world: &mut World, host: usize, after: Duration) {
    world.hosts[host].boots += 1;
    world.hosts[host].log.clear();
    if after.is_zero() {
        start(world, host);
    } else {
        world.net.schedule(after, Node::Supervisor, Event::StartBroker { host });
    }
    for _ in 0..world.scenario.workers_per_host() {
        world.net.schedule(after, Node::Supervisor, Event::StartWorker { host });
    }
}

pub(super) fn start(world: &mut World, index: usize) {
    let now = world.net.now;
    let mut workers = read_earlier_workers(world, index);
    let host = &mut world.hosts[index];
    host.term.0 += 1;
    let term = host.term;
    if term.0.is_multiple_of(2) {
        // A directory has no order.
        workers.reverse();
    }
    let config = Config {
        host: host.name.to_owned(),
        pid: 1,
        term,
        dir: DirId([host.boots; 16]),
        interval: INTERVAL,
        liveness: LIVENESS,
        patience: PATIENCE,
        started_by_worker: false,
    };
    let machine = host.machine.insert(Machine::new(now, config));
    if world.scenario.is_remote() {
        machine.set_other_hosts(now, [1; 16], [HOST_NAMES[1 - index].to_owned()]);
    }
    let mut out = Vec::new();
    if world.scenario.has_guest {
        machine.set_access([(PublicKey::from(GUEST_KEY), guest())].into(), &mut out);
    }
    let earlier = EarlierState {
        leases: &host.log,
        known_since: host.known_since,
        workers: &workers,
        complete: true,
    };
    machine.recover(now, &earlier, &mut out);
    // The first broker is old, and has just pruned. This keeps the files of dead workers for as long as possible.
    let prune_after = if term == Term(1) { TTL } else { INTERVAL };
    world
        .net
        .schedule(prune_after, Node::Broker(index), Event::Prune { term });
    world.note(format_args!("broker {index} starts"));
    perform(world, index, out);
}

/// The files of the live workers, and of the dead ones that the log names. The cleanup reads the others later.
fn read_earlier_workers(world: &World, host: usize) -> Vec<WorkerState> {
    let mut states = Vec::new();
    for index in workers_with_file(world, host) {
        let worker = &world.workers[index];
        let mut state = worker.state().unwrap();
        let is_named = world.hosts[host]
            .log
            .iter()
            .any(|lease| lease.slot == Some((state.member, 1)));
        if state.alive || is_named {
            // Rule L21.
            state.alive |= world.scenario.has_servers || worker.busy_until.is_some();
            states.push(state);
        }
    }
    states
}

pub(super) fn exit(world: &mut World, index: usize) {
    let host = &mut world.hosts[index];
    host.machine = None;
    host.next_tick = None;
    host.actions.clear();
    host.watched.clear();
    host.found_dead_at.clear();
    world.net.end_pause(Node::Broker(index));
    world.net.disconnect(Node::Broker(index));
}

pub(super) fn on_event(world: &mut World, index: usize, event: Event) {
    let host = &mut world.hosts[index];
    let mut out = Vec::new();
    match event {
        Event::Message(delivery) => on_message(world, index, *delivery, &mut out),
        Event::Tick => host.machine.as_mut().unwrap().on_tick(world.net.now, &mut out),
        Event::WorkerCleared { term, worker } if term == host.term => report_death(world, worker, &mut out),
        Event::Prune { term } if term == host.term => {
            world
                .net
                .schedule(TTL + ms(1), Node::Broker(index), Event::Prune { term });
            prune(world, index, &mut out);
        }
        _ => {}
    }
    perform(world, index, out);
}

fn on_message(world: &mut World, host: usize, delivery: Delivery, out: &mut Vec<Action>) {
    let me = Node::Broker(host);
    let now = world.net.now;
    let machine = world.hosts[host].machine.as_mut().unwrap();
    let is_public = world.scenario.is_remote() && matches!(delivery.from, Node::Broker(_) | Node::Client(_));
    let peer = if is_public {
        delivery.peer().public()
    } else {
        delivery.peer()
    };
    let message = delivery.message;
    let head = message.head();
    if world.net.dialler(delivery.connection) == me {
        machine.on_host_message(now, HOST_NAMES[1 - host], message, out);
    } else if head.command.is_routed() {
        if let Message::Closed(closed) = &message {
            machine.on_closed(peer, closed.clone());
        }
        if let Some(to) = machine.route(now, peer, head, out) {
            out.insert(0, Action::Send(to, message));
        }
    } else if is_public {
        let is_guest = world.scenario.has_guest && matches!(delivery.from, Node::Client(_));
        machine.on_public_message(now, peer, is_guest.then(|| PublicKey::from(GUEST_KEY)), message, out);
    } else {
        machine.on_message(now, peer, message, out);
    }
}

/// Performs one action after another, until the broker is killed or paused.
fn perform(world: &mut World, host: usize, actions: Vec<Action>) {
    let me = Node::Broker(host);
    world.hosts[host].actions.extend(actions);
    while world.is_running(me) {
        if let Some(Action::Send(_, message)) = world.hosts[host].actions.front()
            && is_subjects(message.head().hit)
            && world.pass(Transition::Sends(me.role(), message.command()))
        {
            continue;
        }
        let Some(action) = world.hosts[host].actions.pop_front() else {
            break;
        };
        perform_one(world, host, action);
    }
    let host = &mut world.hosts[host];
    host.next_tick = host.machine.as_ref().map(Machine::next_deadline);
}

fn perform_one(world: &mut World, index: usize, action: Action) {
    let me = Node::Broker(index);
    let host = &mut world.hosts[index];
    match action {
        Action::Send(to, message) => {
            let head = message.head();
            if !world.net.reply(me, to, message) && head.command == Command::Opened {
                let mut out = Vec::new();
                let machine = host.machine.as_mut().unwrap();
                machine.on_opened_undelivered(world.net.now, to, head.hit, &mut out);
                host.actions.extend(out);
            }
        }
        Action::SendToHost(_, message) => _ = world.send(me, Node::Broker(1 - index), message),
        Action::Record(lease) => {
            let previous = host.log.iter().rfind(|earlier| earlier.slot == lease.slot);
            let follows_subject = lease.slot.is_some() && previous.is_some_and(|earlier| is_subjects(earlier.key));
            host.log.push(lease);
            match lease.slot {
                _ if !is_subjects(lease.key) && follows_subject => judge::on_record_overwritten(world),
                _ if !is_subjects(lease.key) => {}
                Some((member, _)) => {
                    let worker = worker::index_of(member.worker);
                    world.leased_worker = Some(worker);
                    world.note(format_args!("{me} records a lease of slot {worker}"));
                    world.pass(Transition::Did("the broker has recorded a lease"));
                }
                None => {
                    world.note(format_args!("{me} revokes the lease"));
                    if world.has_listener() {
                        web::judge::on_revoked(world);
                    } else {
                        judge::on_revoked(world, index);
                    }
                    world.pass(Transition::Did("the broker has revoked a lease"));
                }
            }
        }
        Action::Watch(member, _) => {
            let worker = worker::index_of(member.worker);
            host.watched.insert(worker);
            notice_exit(world, worker);
        }
        Action::Unwatch(member) => _ = host.watched.remove(&worker::index_of(member.worker)),
        _ => {}
    }
}

/// Starts the cleanup if this worker is dead and its broker watches it.
pub(super) fn notice_exit(world: &mut World, worker: usize) {
    let host = world.workers[worker].host;
    if !world.workers[worker].is_alive && world.hosts[host].watched.remove(&worker) {
        let me = Node::Broker(host);
        let after = world.net.runs_from(me).since(world.net.now) + CLEARING_TAKES;
        let term = world.hosts[host].term;
        world.net.schedule(after, me, Event::WorkerCleared { term, worker });
    }
}

fn report_death(world: &mut World, index: usize, out: &mut Vec<Action>) {
    let worker = &world.workers[index];
    world.note(format_args!(
        "broker {} reads the file of dead worker {index}",
        worker.host
    ));
    let machine = world.hosts[worker.host].machine.as_mut().unwrap();
    machine.on_process_ended(worker.me.member());
    machine.on_worker_died(world.net.now, worker.me.member(), worker.state().as_ref(), out);
}

/// Reports each dead worker's file once, and deletes it after two ttls, like `src/broker/cleanup.rs`.
fn prune(world: &mut World, index: usize, out: &mut Vec<Action>) {
    let now = world.net.now;
    for worker in workers_with_file(world, index) {
        if world.workers[worker].is_alive {
            continue;
        }
        let host = &mut world.hosts[index];
        let found_at = *host.found_dead_at.entry(worker).or_insert(now);
        let is_registered = host
            .machine
            .as_ref()
            .unwrap()
            .is_registered(world.workers[worker].me.member());
        if now.since(found_at) > TTL * 2 {
            world.workers[worker].file = None;
        } else if found_at == now && !is_registered {
            report_death(world, worker, out);
        }
    }
}
