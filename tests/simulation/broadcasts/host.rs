//! A simulated host, with its workers and its successive brokers. Each broker receives the same calls as in
//! `src/broker/run.rs`.

use std::collections::BTreeMap;
use std::time::Duration;

use support::rng::Rng;
use zhit_core::broker::{Action, Config, EarlierState, Machine, ThreadActivity};
use zhit_core::protocol::ids::{DirId, Peer, Side, WorkerId, WorkerInstance};
use zhit_core::protocol::{Message, Moment, Term};
use zhit_core::state::WorkerState;

use super::checker::Checker;
use super::network::{Arrived, HostPair, HostStatus, Network, number, peer};
use super::worker::Worker;
use super::world::{Clock, INTERVAL, LIVENESS, NAMES, PATIENCE, index_of};

/// How stale the broker's knowledge of its workers may be when it answers ASK or CHECK, as in `src/broker/run.rs`.
const CHECK_AGAIN_AFTER: Duration = Duration::from_millis(20);

/// How long the broker takes to notice that a worker has ended, as in `src/broker/run.rs`. The delay lets it read the
/// worker's last messages first.
const DEATH_DELAY: Duration = Duration::from_millis(10);

/// The parts of the world that a broker's loop needs.
pub(crate) struct BrokerContext<'a> {
    pub(crate) clock: Clock,
    pub(crate) net: &'a mut Network,
    pub(crate) checker: &'a mut Checker,
    /// The number of hosts.
    pub(crate) hosts: usize,
}

#[derive(Default)]
pub(crate) struct Host {
    pub(crate) place: usize,
    pub(crate) machine: Option<Machine>,
    pub(crate) term: u64,
    /// When the next broker starts, if ever.
    pub(crate) back_at: Option<Moment>,
    pub(crate) paused_until: Moment,
    paused_since: Option<Moment>,
    /// Whether the whole process is stopped. Otherwise only its loop hangs.
    pub(crate) is_process_stopped: bool,
    pub(crate) workers: BTreeMap<WorkerId, Worker>,
    /// The workers that have died or exited.
    pub(crate) ended_workers: Vec<Worker>,
    local: Vec<(u64, Message)>,
    remote: Vec<Arrived>,
    deaths: Vec<(Moment, WorkerInstance)>,
    checked_at: Moment,
}

impl Host {
    pub(crate) fn new(place: usize, back_at: Moment) -> Self {
        Self {
            place,
            back_at: Some(back_at),
            ..Self::default()
        }
    }

    pub(crate) fn name(&self) -> &'static str {
        NAMES[self.place]
    }

    pub(crate) fn status(&self) -> HostStatus {
        HostStatus {
            term: self.machine.as_ref().map(|_| self.term),
            stopped_since: self.paused_since.filter(|_| self.is_process_stopped),
        }
    }

    /// Whether the broker is running and not hung.
    pub(crate) fn serves(&self) -> bool {
        self.machine.is_some() && self.paused_since.is_none()
    }

    /// Returns all workers, including ended ones.
    pub(crate) fn all_workers(&self) -> impl Iterator<Item = &Worker> {
        self.workers.values().chain(&self.ended_workers)
    }

    pub(crate) fn receive(&mut self, arrived: Arrived) {
        match arrived {
            Arrived::Local(_, from, message) => self.local.push((from, message)),
            Arrived::Member(_, to, message) => {
                if let Some(worker) = self.workers.get_mut(&WorkerId(to as u32)) {
                    worker.inbox.push(message);
                }
            }
            Arrived::Public(..) | Arrived::Called(..) => self.remote.push(arrived),
        }
    }

    /// Runs one turn of the broker's loop.
    pub(crate) fn turn(&mut self, rng: &mut Rng, context: &mut BrokerContext<'_>) {
        let now = context.clock.now;
        if self.machine.is_none() && self.back_at.is_some_and(|at| at <= now) {
            self.start_broker(rng, context);
        }
        if now < self.paused_until {
            self.paused_since.get_or_insert(now);
            return;
        }
        if let Some(since) = self.paused_since.take() {
            context.checker.broker_resumed(now, self.place, now.since(since));
        }
        for (from, message) in std::mem::take(&mut self.local) {
            self.on_local(from, message, context);
        }
        for arrived in std::mem::take(&mut self.remote) {
            self.on_remote(arrived, context);
        }
        let dead = self.deaths.extract_if(.., |(at, _)| *at <= now);
        for (_, member) in dead.collect::<Vec<_>>() {
            self.worker_died(member, context);
        }
        if now.since(self.checked_at) >= INTERVAL / 2 {
            self.check_workers(now);
        }
        self.with_broker(context, |machine, out| machine.on_tick(now, out));
    }

    fn start_broker(&mut self, rng: &mut Rng, context: &mut BrokerContext<'_>) {
        let now = context.clock.now;
        self.term += rng.within(1..4);
        context
            .clock
            .trace(|| format!("{}: a broker starts, term {}", self.name(), self.term));
        context.checker.broker_started(now, self.place);
        let config = Config {
            host: self.name().to_owned(),
            pid: 1,
            term: Term(self.term),
            dir: DirId([self.place as u8; 16]),
            interval: INTERVAL,
            liveness: LIVENESS,
            patience: PATIENCE,
            started_by_worker: true,
        };
        self.machine = Some(Machine::new(now, config));
        let workers: Vec<_> = self.all_workers().map(Worker::state).collect();
        let found = EarlierState {
            leases: &[],
            known_since: Moment::ZERO,
            workers: &workers,
            complete: true,
        };
        self.with_broker(context, |machine, out| machine.recover(now, &found, out));
        if let Some(machine) = &mut self.machine
            && context.hosts > 1
        {
            let others = (0..context.hosts).filter(|other| *other != self.place);
            machine.set_other_hosts(now, [1; 16], others.map(|other| NAMES[other].to_owned()));
        }
    }

    /// Kills the broker. The next one starts at `back_at`.
    pub(crate) fn kill(&mut self, clock: Clock, back_at: Option<Moment>) {
        if self.machine.take().is_none() {
            return;
        }
        clock.trace(|| {
            let back = back_at.map_or("for good".to_owned(), |at| format!("for {:?}", at.since(clock.now)));
            format!("{}: the broker dies, {back}", self.name())
        });
        (self.back_at, self.paused_until, self.paused_since) = (back_at, Moment::ZERO, None);
        self.local.clear();
        self.remote.clear();
        self.deaths.clear();
        for worker in self.workers.values_mut() {
            worker.known = None;
        }
    }

    /// Ends a worker's process, which the broker notices a little later.
    pub(crate) fn end_worker(&mut self, clock: Clock, id: WorkerId) {
        if let Some(mut worker) = self.workers.remove(&id) {
            clock.trace(|| format!("{} ends", worker.name()));
            worker.alive = false;
            self.deaths.push((clock.now + DEATH_DELAY, worker.member));
            self.ended_workers.push(worker);
        }
    }

    fn with_broker(&mut self, context: &mut BrokerContext<'_>, what: impl FnOnce(&mut Machine, &mut Vec<Action>)) {
        let mut out = Vec::new();
        if let Some(machine) = &mut self.machine {
            what(machine, &mut out);
        }
        self.perform(out, context);
    }

    fn check_workers(&mut self, now: Moment) {
        self.checked_at = now;
        let Some(machine) = &mut self.machine else { return };
        machine.check_invariants();
        for member in machine.workers().collect::<Vec<_>>() {
            let seen = self.workers.get(&member.worker);
            if let Some(worker) = seen.filter(|worker| worker.member == member) {
                machine.on_loop_turns(member, vec![ThreadActivity::at(worker.turned_at)]);
            }
        }
    }

    fn worker_died(&mut self, member: WorkerInstance, context: &mut BrokerContext<'_>) {
        let now = context.clock.now;
        // The process is dead, even if another process holds its lock a moment longer.
        let state = self
            .all_workers()
            .find(|one| one.member == member)
            .map(|one| WorkerState {
                alive: false,
                ..one.state()
            });
        self.with_broker(context, |machine, out| {
            machine.on_worker_died(now, member, state.as_ref(), out);
        });
    }

    fn on_local(&mut self, from: u64, message: Message, context: &mut BrokerContext<'_>) {
        let now = context.clock.now;
        let is_from_issuer = matches!(
            message,
            Message::Ask(_) | Message::PullOutput(_) | Message::Confirm(_) | Message::Cancel(_) | Message::Check(_)
        );
        if is_from_issuer && now.since(self.checked_at) >= CHECK_AGAIN_AFTER {
            // The issuer will judge the workers by this answer, so refresh their state first.
            self.check_workers(now);
        }
        self.with_broker(context, |machine, out| {
            machine.on_message(now, peer(from), message, out);
        });
    }

    fn on_remote(&mut self, arrived: Arrived, context: &mut BrokerContext<'_>) {
        let now = context.clock.now;
        match arrived {
            Arrived::Public(_, from, message) => {
                self.with_broker(context, |machine, out| {
                    machine.on_public_message(now, peer(from).public(), None, message, out);
                });
            }
            Arrived::Called(_, host, message) => {
                let between = HostPair {
                    caller: self.place,
                    server: host,
                };
                context.checker.on_broker_message(now, between, &message);
                self.with_broker(context, |machine, out| {
                    machine.on_host_message(now, NAMES[host], message, out);
                });
            }
            Arrived::Local(..) | Arrived::Member(..) => {}
        }
    }

    fn perform(&mut self, actions: Vec<Action>, context: &mut BrokerContext<'_>) {
        for action in actions {
            match action {
                Action::Send(to, message) => self.send(to, message, context),
                Action::SendToHost(host, message) => {
                    let host = index_of(&host).expect("there is no host of this name");
                    context.net.call(self.place, host, message);
                }
                Action::Log(host, notice) => {
                    let host = index_of(&host).expect("there is no host of this name");
                    let clock = context.clock;
                    clock.trace(|| format!("{}: {} {notice:?}", self.name(), NAMES[host]));
                    let between = HostPair {
                        caller: self.place,
                        server: host,
                    };
                    context.checker.check_notice(clock.now, context.net, between, &notice);
                }
                // The worker's process ended before its REGISTER arrived.
                Action::Watch(member, _) if self.ended_workers.iter().any(|one| one.member == member) => {
                    self.worker_died(member, context);
                }
                _ => {}
            }
        }
    }

    fn send(&self, to: Peer, message: Message, context: &mut BrokerContext<'_>) {
        if let Message::Relay(relayed) = &message {
            context.checker.check_relayed(self.place, relayed);
        }
        let Some(machine) = &self.machine else { return };
        let Some((to, message)) = machine.wrap_for_relay(to, message) else {
            return;
        };
        if to.side() == Side::Local {
            let (host, to) = (self.place, number(to));
            context
                .net
                .send_local(host, || Arrived::Member(host, to, message.clone()));
        } else {
            context.net.answer(self.place, number(to), message);
        }
    }
}
