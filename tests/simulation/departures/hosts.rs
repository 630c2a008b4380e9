//! A host with a broker and one worker. As in a container, the broker exits together with the worker.

use std::time::Duration;

use zhit_core::broker::{Action, Config, EarlierState, Machine};
use zhit_core::health::{Crash, Health, HitResults};
use zhit_core::protocol::limits::{INTERVAL, LIVENESS, PATIENCE};
use zhit_core::protocol::message::{DeclineReason, Drain, Register, ServerState};
use zhit_core::protocol::time::{earliest, milliseconds};
use zhit_core::protocol::{DirId, Incarnation, Message, Moment, SlotId, Status, Term, WorkerId};
use zhit_core::slot::turn::{Task, Work};
use zhit_core::slot::{self, End, Slot};
use zhit_core::state::Step;

use super::failing::GRACE;
use super::world::{HOSTS, POOL, Party, START, World, number_of};
use crate::slot_thread::{HandlerCondition, SlotThread};

/// How long an idle worker takes to exit, which is the time for a few messages.
const EXIT_TAKES: Duration = Duration::from_millis(12);

/// How long a lease takes to travel from the broker to its slot, plus a margin.
pub(super) const LEASE_TAKES: Duration = Duration::from_millis(6);

/// How a host stops serving.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Departure {
    Exits,
    Vanishes,
    IsDrained,
    /// The program disappears, which only a slot that receives a lease notices immediately.
    LosesProgram,
    /// Its worker reports that only a failing version is left.
    Fails,
}

struct SlotNode {
    slot: Slot,
    thread: SlotThread,
    works_until: Option<Moment>,
    results: HitResults,
    idle_since: Option<Moment>,
}

pub(super) struct Host {
    number: usize,
    /// `None` once the host is gone.
    broker: Option<Machine>,
    slots: Vec<SlotNode>,
    heartbeat: Register,
    heartbeat_at: Moment,
    needed_at: Moment,
    departure: Option<(Departure, Moment)>,
    health: Health,
}

impl Host {
    pub(super) fn new(number: usize, slots: u32) -> Self {
        let config = Config {
            host: HOSTS[number].to_owned(),
            pid: 1,
            term: Term(1),
            dir: DirId([7; 16]),
            interval: INTERVAL,
            liveness: LIVENESS,
            patience: PATIENCE,
            started_by_worker: true,
        };
        let nothing = EarlierState {
            leases: &[],
            known_since: Moment::ZERO,
            workers: &[],
            complete: true,
        };
        let mut broker = Machine::new(START, config);
        broker.recover(START, &nothing, &mut Vec::new());
        let others = HOSTS.into_iter().filter(|host| *host != HOSTS[number]);
        broker.set_other_hosts(START, [1; 16], others.map(str::to_owned));
        let registration = |number| Register {
            slot: SlotId::new(WorkerId(1), number),
            incarnation: Incarnation(1),
            pid: 2,
            pool: POOL.to_owned(),
            slots,
            ..Register::default()
        };
        let node = |number| SlotNode {
            slot: Slot::new(registration(number), INTERVAL, LIVENESS),
            thread: SlotThread::default(),
            works_until: None,
            results: HitResults::default(),
            idle_since: None,
        };
        Self {
            number,
            broker: Some(broker),
            slots: (1..=slots).map(node).collect(),
            heartbeat: registration(0),
            heartbeat_at: START,
            needed_at: START,
            departure: None,
            health: Health::new(GRACE),
        }
    }

    pub(super) const fn steps_back(&self) -> bool {
        self.health.setback().is_some()
    }

    pub(super) const fn is_gone(&self) -> bool {
        self.broker.is_none()
    }

    /// When the longest-idle slot became idle, provided that the host is still serving normally.
    pub(super) fn idle_since(&self) -> Option<Moment> {
        self.unused_since().filter(|_| self.departure.is_none())
    }

    /// When the longest-idle slot became idle, whatever the state of the host.
    pub(super) fn unused_since(&self) -> Option<Moment> {
        self.slots.iter().filter_map(|node| node.idle_since).min()
    }

    /// Whether the broker already knew that the worker is failing when it sent the leases that are arriving now.
    pub(super) fn is_failing(&self, now: Moment) -> bool {
        matches!(self.departure, Some((Departure::Fails, at)) if now.since(at) > LEASE_TAKES)
    }

    pub(super) fn end(&mut self, world: &mut World, departure: Departure) {
        if self.departure.is_some() {
            return;
        }
        self.departure = Some((departure, world.now));
        match departure {
            Departure::Exits => {}
            Departure::Vanishes => {
                self.broker = None;
                world.vanished.insert(self.number);
            }
            Departure::IsDrained => {
                return self.with_broker(world, |broker, now, out| {
                    broker.set_drain(now, Some(Drain::default()), out);
                });
            }
            Departure::LosesProgram => return self.heartbeat.server = ServerState::NoProgram,
            Departure::Fails => {
                self.heartbeat.processes.test_hit_pause_ms = Some(GRACE.as_millis() as u32);
                return self.heartbeat_at = world.now;
            }
        }
        self.heartbeat.draining = true;
        self.heartbeat_at = world.now;
    }

    fn with_broker(&mut self, world: &mut World, event: impl FnOnce(&mut Machine, Moment, &mut Vec<Action>)) {
        let Some(broker) = &mut self.broker else { return };
        let mut out = Vec::new();
        event(broker, world.now, &mut out);
        for action in out {
            match action {
                Action::Send(to, message) => world.from_brokers.push((self.number, Party::of(to), message)),
                Action::SendToHost(host, message) => {
                    world
                        .to_brokers
                        .push((number_of(&host), Party::Broker(self.number), message));
                }
                _ => {}
            }
        }
    }

    pub(super) fn on_message(&mut self, world: &mut World, from: Party, message: Message) {
        let is_local = matches!((from, self.number), (Party::Thread(_), _) | (Party::Listener(1), 0));
        let peer = if is_local { from.peer() } else { from.peer().public() };
        self.with_broker(world, |broker, now, out| {
            if message.head().command.is_routed() {
                let to = broker.route(now, peer, message.head(), out);
                out.extend(to.map(|to| Action::Send(to, message)));
            } else if is_local {
                broker.on_message(now, peer, message, out);
            } else {
                broker.on_public_message(now, peer, None, message, out);
            }
        });
    }

    /// Handles a message from another broker, on the connection that this broker opened.
    pub(super) fn on_answer(&mut self, world: &mut World, from: usize, message: Message) {
        self.with_broker(world, |broker, now, out| {
            broker.on_host_message(now, HOSTS[from], message, out);
        });
    }

    pub(super) fn on_slot_message(&mut self, number: usize, message: Message) {
        if let Some(index) = number.checked_sub(1) {
            self.slots[index].thread.slot_loop.on_message(None, message);
        }
    }

    pub(super) fn turn(&mut self, world: &mut World) {
        if self.is_gone() {
            return;
        }
        let now = world.now;
        self.with_broker(world, Machine::on_tick);
        if self.heartbeat_at <= now {
            self.with_broker(world, |broker, _, _| broker.check_invariants());
            self.heartbeat_at = now + INTERVAL;
            world
                .to_brokers
                .push((self.number, Party::Thread(0), Message::Register(self.heartbeat.clone())));
        }
        for index in 0..self.slots.len() {
            self.turn_slot(world, index);
        }
        let pause_ms = self.health.test_hit_pause().map(milliseconds);
        if self.departure.is_none() && pause_ms != self.heartbeat.processes.test_hit_pause_ms {
            self.heartbeat.processes.test_hit_pause_ms = pause_ms;
            self.heartbeat_at = now;
        }
        if !self.heartbeat.draining || self.slots.iter().any(|node| node.idle_since.is_none()) {
            self.needed_at = now;
        } else if now.since(self.needed_at) > EXIT_TAKES {
            self.broker = None;
        }
    }

    fn turn_slot(&mut self, world: &mut World, index: usize) {
        let (now, host, node) = (world.now, self.number, &mut self.slots[index]);
        let is_out = self
            .departure
            .is_some_and(|(how, at)| how != Departure::Fails && now.since(at) > LEASE_TAKES);
        let mut report = |event| _ = self.health.on(now, event);
        node.thread.io.is_draining = self.heartbeat.draining;
        node.thread.io.handler = match self.heartbeat.server {
            ServerState::NoProgram => HandlerCondition::ProgramIsMissing,
            _ => HandlerCondition::Works,
        };
        let is_due = earliest(node.slot.next_deadline(), node.works_until).is_some_and(|at| at <= now);
        let has_messages = !node.thread.slot_loop.is_idle();
        if is_due || has_messages || self.heartbeat.draining {
            node.thread.slot_loop.queue_turn();
        }
        while let Some(work) = node.thread.next_work(now, &mut node.slot) {
            match work {
                Work::Action(slot::Action::Send(message)) => {
                    if matches!(&message, Message::Declined(one) if one.reason == DeclineReason::NoProgram) {
                        self.heartbeat_at = now;
                    }
                    world.to_brokers.push((host, Party::Thread(index + 1), message));
                }
                Work::Action(slot::Action::Start { seq, .. }) => {
                    let key = node.slot.serving().expect("a request has a Hit").key;
                    *world.runs.entry((key, seq)).or_default() += 1;
                    let takes = if world.crashes(host, key, seq) { 1..10 } else { 50..400 };
                    node.works_until = Some(now + world.rng.millis(takes));
                }
                Work::Action(slot::Action::Record(Step::Leased { key, .. })) => {
                    world.leased.push(host);
                    world.misplaced = world.misplaced.or(is_out.then_some((host, key)));
                }
                Work::Action(slot::Action::Record(Step::Ended(_))) => {
                    std::mem::take(&mut node.results).on_end(&mut report);
                }
                Work::Task(Task::TurnHandler) if node.works_until.take_if(|until| *until <= now).is_some() => {
                    let hit = node.slot.hit().expect("a handler has a Hit");
                    let seq = hit.running().expect("a handler has a request").seq;
                    let crashes = world.crashes(host, hit.key(), seq);
                    let status = if crashes { Status::Exit(127) } else { Status::Ok };
                    world.crashed += u64::from(crashes);
                    node.results
                        .on_request_end(Some(status), crashes.then_some(Crash::New), &mut report);
                    hit.next_input();
                    hit.on_end(
                        now,
                        End::replied((status, String::new())),
                        &mut node.thread.slot_loop.actions,
                    );
                }
                _ => {}
            }
        }
        node.idle_since = node.slot.serving().is_none().then(|| node.idle_since.unwrap_or(now));
    }
}
