//! Explores every ordering of events on a small host, which has two workers with one slot each and two clients that may
//! repeat OPEN. Brokers and workers can die between any two steps, and no Hit may start twice (rules L16 to L19).
//!
//! The search uses zhit's real broker, slots and state files. Simulated time stands still.
#![cfg(debug_assertions)]

use std::cell::Cell;
use std::collections::{HashSet, VecDeque};
use std::fmt::{self, Debug, Formatter, Write};
use std::ops::{Deref, DerefMut};
use std::rc::Rc;

use xxhash_rust::xxh3::xxh3_64;
use zhit::runtime::state::WorkerFile;
use zhit_core::broker::{Action, Config, EarlierState, Machine, ThreadActivity};
use zhit_core::protocol::ids::WorkerInstance;
use zhit_core::protocol::limits::{INTERVAL, LIVENESS, WINDOW_BYTES};
use zhit_core::protocol::message::{AckPoint, Channel, Close, CloseReason, Open, Packet, Register, Segment, Terms};
use zhit_core::protocol::mutation::{Bug, plant};
use zhit_core::protocol::{
    Attach, Attempt, DirId, HitKey, Incarnation, Message, Moment, Peer, SlotId, Status, Term, WorkerId,
};
use zhit_core::slot;
use zhit_core::slot::{CurrentHit, End, Hit, Slot};
use zhit_core::state::{LeaseRecord, Step, WorkerState};

const NOW: Moment = Moment::from_micros(1_000_000_000);
const HITS: [HitKey; 2] = [HitKey::from_bytes([1; 16]), HitKey::from_bytes([2; 16])];

/// How many times each client sends OPEN.
const OPENS: [u32; 2] = [2, 1];

/// The search fails beyond this many states, because it would take too long.
const STATES_MAX: usize = 400_000;

/// The search reports progress after this many states, so that a busy machine cannot fail it.
const STATES_PER_PROGRESS: usize = 10_000;

/// A broker, and the actions that it still has to carry out.
#[derive(Clone, Debug)]
struct Broker {
    machine: Machine,
    todo: VecDeque<Action>,
    /// Workers whose processes the broker watches.
    watched: Vec<WorkerInstance>,
}

/// A worker's state file in memory.
#[derive(Clone)]
struct SharedFile {
    file: WorkerFile,
    hash: u64,
}

impl SharedFile {
    fn new(file: WorkerFile) -> Self {
        let words = file.words();
        let bytes: Vec<u8> = (0..words.count())
            .flat_map(|word| words.load(word).to_ne_bytes())
            .collect();
        let hash = xxh3_64(&bytes);
        Self { file, hash }
    }

    /// Records a step of the slot in a copy of the file, because clones share the original.
    fn record(&mut self, step: Step) {
        let words = self.file.words();
        let copy = (0..words.count()).map(|word| words.load(word)).collect();
        let file = WorkerFile::parse(copy).expect("cannot read the worker's file");
        file.slot(1).write(step);
        *self = Self::new(file);
    }
}

impl Debug for SharedFile {
    fn fmt(&self, formatter: &mut Formatter<'_>) -> fmt::Result {
        self.hash.fmt(formatter)
    }
}

/// A copy-on-write part of the world. Each version of it is hashed only once.
#[derive(Clone)]
struct Part<T> {
    value: Rc<T>,
    hash: Cell<Option<u64>>,
}

impl<T> Part<T> {
    fn new(value: T) -> Self {
        let (value, hash) = (Rc::new(value), Cell::new(None));
        Self { value, hash }
    }
}

impl<T> Deref for Part<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.value
    }
}

impl<T: Clone> DerefMut for Part<T> {
    fn deref_mut(&mut self) -> &mut T {
        self.hash.set(None);
        Rc::make_mut(&mut self.value)
    }
}

impl<T: Debug> Debug for Part<T> {
    fn fmt(&self, formatter: &mut Formatter<'_>) -> fmt::Result {
        let hash = self.hash.get().unwrap_or_else(|| hash_of(&self.value));
        self.hash.set(Some(hash));
        hash.fmt(formatter)
    }
}

/// Returns a hash that identifies a state.
fn hash_of(state: &impl Debug) -> u64 {
    // Collecting the text first is faster than hashing its many short pieces.
    let mut text = String::with_capacity(1000);
    write!(text, "{state:?}").expect("a string takes any text");
    xxh3_64(text.as_bytes())
}

/// A worker with one slot.
#[derive(Clone, Debug)]
struct Worker {
    slot: Slot,
    file: SharedFile,
    alive: bool,
    /// The term of the broker to which the worker is connected.
    connected_to: Term,
    /// Messages from brokers, each with its sender's term. They still arrive if the sender has died.
    inbox: VecDeque<(Term, Message)>,
    /// Messages on their way to the current broker.
    outbox: VecDeque<Message>,
}

#[derive(Clone, Debug)]
struct World {
    term: Term,
    broker: Option<Part<Broker>>,
    /// The leases in the broker's state file.
    leases: Vec<LeaseRecord>,
    workers: [Part<Worker>; 2],
    opens_sent: [u32; 2],
    /// How many times each Hit was started.
    starts: [u32; 2],
    broker_deaths: u32,
    worker_deaths: u32,
}

fn peer(name: &str) -> Peer {
    Peer::from_routing_id(name.as_bytes()).expect("a short name")
}

impl Worker {
    fn new(number: u32) -> Self {
        let me = Register {
            slot: SlotId {
                worker: WorkerId(number),
                number: 1,
            },
            incarnation: Incarnation(u64::from(number)),
            pid: number,
            start_ticks: 0,
            pool: "default".to_owned(),
            slots: 1,
            votes: true,
            ..Register::default()
        };
        Self {
            file: SharedFile::new(support::state_files::file(me.incarnation, 1)),
            slot: Slot::new(me, INTERVAL, LIVENESS),
            alive: true,
            connected_to: Term(0),
            inbox: VecDeque::new(),
            outbox: VecDeque::new(),
        }
    }

    fn member(&self) -> WorkerInstance {
        let id = self.slot.id().worker;
        WorkerInstance::new(id, Incarnation(u64::from(id.0)))
    }

    fn state(&self) -> WorkerState {
        WorkerState {
            pid: self.slot.id().worker.0,
            alive: self.alive,
            ..self
                .file
                .file
                .state(self.member())
                .expect("cannot read the worker's file")
        }
    }

    /// Returns the REGISTER that the worker's control thread sends.
    fn register(&self, term: Term) -> Message {
        let WorkerInstance { worker, incarnation } = self.member();
        Message::Register(Register {
            slot: SlotId { worker, number: 0 },
            incarnation,
            pid: worker.0,
            pool: "default".to_owned(),
            slots: 1,
            votes: true,
            term,
            ..Register::default()
        })
    }
}

impl World {
    fn new(broker_deaths: u32, worker_deaths: u32) -> Self {
        let mut world = Self {
            term: Term(0),
            broker: None,
            leases: Vec::new(),
            workers: [1, 2].map(|number| Part::new(Worker::new(number))),
            opens_sent: [0; 2],
            starts: [0; 2],
            broker_deaths,
            worker_deaths,
        };
        world.start_broker();
        // Begin with both slots registered.
        for index in 0..2 {
            world.connect(index);
            while let Some((_, message)) = world.workers[index].inbox.pop_front() {
                world.with_slot(index, |slot, out| slot.on_message(NOW, message, out));
            }
        }
        world
    }

    /// Starts the next broker, which reads the state files.
    fn start_broker(&mut self) {
        self.term = Term(self.term.0 + 1);
        let config = Config {
            host: "alpha".to_owned(),
            pid: 1,
            term: self.term,
            dir: DirId([7; 16]),
            interval: INTERVAL,
            liveness: LIVENESS,
            patience: INTERVAL * 5,
            started_by_worker: true,
        };
        let workers: Vec<_> = self.workers.iter().map(|worker| worker.state()).collect();
        let found = EarlierState {
            leases: &self.leases,
            known_since: Moment::ZERO,
            workers: &workers,
            complete: true,
        };
        let (mut machine, mut out) = (Machine::new(NOW, config), Vec::new());
        machine.recover(NOW, &found, &mut out);
        self.broker = Some(Part::new(Broker {
            machine,
            todo: out.into(),
            watched: Vec::new(),
        }));
        self.perform_harmless_actions();
    }

    fn with_broker(&mut self, act: impl FnOnce(&mut Machine, &mut Vec<Action>)) {
        if let Some(broker) = &mut self.broker {
            let mut out = Vec::new();
            act(&mut broker.machine, &mut out);
            broker.machine.check_invariants();
            broker.todo.extend(out);
        }
        self.perform_harmless_actions();
    }

    /// Carries out the broker's actions up to the next one that records a lease or sends OPEN to a slot. Only for those
    /// does it matter whether the broker dies before or after.
    fn perform_harmless_actions(&mut self) {
        let matters = |action: &mut Action| matches!(action, Action::Record(_) | Action::Send(_, Message::Open(_)));
        while let Some(action) = self
            .broker
            .as_mut()
            .and_then(|broker| broker.todo.pop_front_if(|action| !matters(action)))
        {
            self.perform(action);
        }
    }

    fn perform(&mut self, action: Action) {
        match action {
            Action::Record(lease) => self.leases.push(lease),
            Action::StoreDrain(..) | Action::Reload(_) => unreachable!("this simulation has no operator"),
            Action::Send(to, message) => {
                let worker = self
                    .workers
                    .iter_mut()
                    .find(|worker| peer(&worker.slot.id().to_string()) == to);
                let matters = match &message {
                    Message::Open(_) => true,
                    Message::Registered(registered) => registered.heard != registered.term,
                    _ => false,
                };
                if let Some(worker) = worker.filter(|worker| worker.alive) {
                    if matters {
                        worker.inbox.push_back((self.term, message));
                    } else {
                        worker.slot.on_message(NOW, message, &mut Vec::new());
                    }
                }
            }
            Action::Watch(member, _) => self.broker.iter_mut().for_each(|broker| broker.watched.push(member)),
            Action::Unwatch(member) => {
                self.broker
                    .iter_mut()
                    .for_each(|broker| broker.watched.retain(|watched| *watched != member));
            }
            Action::SendToHost(..) | Action::HangUp(_) | Action::Log(..) => {}
        }
    }

    fn send_open(&mut self, hit: usize) {
        self.opens_sent[hit] += 1;
        let attempt = self.opens_sent[hit];
        let body = "go".into();
        let segments = vec![Segment {
            channel: Channel::Body,
            length: 2,
            end: Some(Status::Ok),
        }];
        let open = Open {
            hit: HITS[hit],
            attach: Attach(1),
            attempt: Attempt(attempt),
            age_ms: attempt - 1,
            packet: Packet {
                ack: AckPoint {
                    limit: WINDOW_BYTES,
                    ..AckPoint::default()
                },
                seq: 1,
                offset: 0,
                segments,
                body,
            },
            terms: Terms {
                ttl_ms: 15_000,
                pool: "default".to_owned(),
                ..Terms::default()
            },
            ..Open::default()
        };
        self.with_broker(|machine, out| {
            machine.on_message(NOW, peer(&format!("client {hit}")), Message::Open(open), out);
        });
    }

    /// Delivers the first message of a worker to the broker.
    fn deliver_to_broker(&mut self, index: usize) {
        let Some(message) = self.workers[index].outbox.pop_front() else {
            return;
        };
        let from = peer(&self.workers[index].slot.id().to_string());
        let (member, head) = (self.workers[index].member(), message.head());
        self.with_broker(|machine, out| {
            if head.command.is_routed() {
                machine.route(NOW, from, head, out);
            } else {
                machine.on_message(NOW, from, message, out);
            }
            machine.on_loop_turns(member, vec![ThreadActivity::at(NOW); 2]);
        });
    }

    fn with_slot(&mut self, index: usize, act: impl FnOnce(&mut Slot, &mut Vec<slot::Action>)) {
        let (worker, mut out, mut must_deliver_now) = (&mut self.workers[index], Vec::new(), false);
        act(&mut worker.slot, &mut out);
        worker.slot.check_invariants();
        worker.slot.flush(NOW, &mut out);
        while !out.is_empty() {
            for action in std::mem::take(&mut out) {
                match action {
                    slot::Action::Record(step) => worker.file.record(step),
                    slot::Action::Start { .. } => {
                        let hit = worker.slot.serving().map(|hit| hit.key);
                        (0..2)
                            .filter(|at| Some(HITS[*at]) == hit)
                            .for_each(|at| self.starts[at] += 1);
                    }
                    slot::Action::Send(message) if self.broker.is_some() && worker.connected_to == self.term => {
                        must_deliver_now |= !matches!(message, Message::Closed(_) | Message::Declined(_));
                        worker.outbox.push_back(message);
                    }
                    slot::Action::Send(_) => worker.slot.on_no_route(NOW),
                    _ => {}
                }
            }
            worker.slot.hit().and_then(Hit::next_input);
            worker.slot.flush(NOW, &mut out);
            worker.slot.check_invariants();
        }
        // Only the order of these messages matters, not their timing. Delivering them immediately reduces the number of
        // states.
        if must_deliver_now && self.broker.as_ref().is_some_and(|broker| broker.todo.is_empty()) {
            while !self.workers[index].outbox.is_empty()
                && self.broker.as_ref().is_some_and(|broker| broker.todo.is_empty())
            {
                self.deliver_to_broker(index);
            }
        }
    }

    /// Connects a worker to the current broker, and registers it.
    fn connect(&mut self, index: usize) {
        self.workers[index].connected_to = self.term;
        let register = self.workers[index].register(self.term);
        let control = peer(&format!("control {index}"));
        self.with_broker(|machine, out| machine.on_message(NOW, control, register, out));
        self.with_slot(index, |slot, _| slot.register_again(NOW));
    }

    fn answer_and_close(&mut self, index: usize, hit: HitKey) {
        let close = Close {
            hit,
            attach: Attach(1),
            reason: CloseReason::Done,
            ack: AckPoint::default(),
            note: String::new(),
            calls: None,
            expires_request: false,
            is_revocation: false,
        };
        self.with_slot(index, |slot, out| {
            let end = End::replied((Status::Ok, String::new()));
            slot.hit().expect("the slot serves no Hit").on_end(NOW, end, out);
        });
        self.with_slot(index, |slot, out| slot.on_message(NOW, Message::Close(close), out));
    }

    /// Returns the state that follows each possible next event, with a description of the event if `described` is set.
    fn next_states(&self, described: bool) -> Vec<(String, Self)> {
        let mut all = Vec::new();
        let mut may = |what: fmt::Arguments, act: &dyn Fn(&mut Self)| {
            let mut next = self.clone();
            act(&mut next);
            all.push((if described { what.to_string() } else { String::new() }, next));
        };
        let is_busy = self.broker.as_ref().is_some_and(|broker| !broker.todo.is_empty());
        match &self.broker {
            None => may(format_args!("broker {} starts", self.term.0 + 1), &Self::start_broker),
            Some(broker) => {
                if let Some(action) = broker.todo.front() {
                    may(format_args!("the broker carries out {action:?}"), &|world| {
                        world.broker.iter_mut().for_each(|broker| drop(broker.todo.pop_front()));
                        world.perform(action.clone());
                        world.perform_harmless_actions();
                    });
                }
                if self.broker_deaths > 0 {
                    may(format_args!("the broker dies"), &|world| {
                        (world.broker, world.broker_deaths) = (None, world.broker_deaths - 1);
                        world.workers.iter_mut().for_each(|worker| worker.outbox.clear());
                    });
                }
            }
        }
        // A client sends at most one OPEN to each broker. The `hits` simulator covers repetitions.
        let may_ask =
            |hit: &usize| self.opens_sent[*hit] < OPENS[*hit] && u64::from(self.opens_sent[*hit]) < self.term.0;
        for hit in (0..2).filter(|hit| may_ask(hit) && self.broker.is_some() && !is_busy) {
            may(format_args!("client {hit} sends OPEN"), &|world| world.send_open(hit));
        }
        for (index, worker) in self.workers.iter().enumerate() {
            if let Some(message) = worker.outbox.front().filter(|_| !is_busy) {
                may(
                    format_args!("the broker receives {message:?} from worker {index}"),
                    &|world| {
                        world.deliver_to_broker(index);
                    },
                );
            }
            if !worker.alive {
                let watches = |broker: &Part<Broker>| broker.watched.contains(&worker.member());
                if worker.outbox.is_empty() && !is_busy && self.broker.as_ref().is_some_and(watches) {
                    may(
                        format_args!("the broker notices that worker {index} is dead"),
                        &|world| {
                            let (member, state) = (worker.member(), worker.state());
                            world.with_broker(|machine, out| machine.on_worker_died(NOW, member, Some(&state), out));
                        },
                    );
                }
                continue;
            }
            if self.broker.is_some() && worker.connected_to != self.term && !is_busy {
                may(format_args!("worker {index} connects to the broker"), &|world| {
                    world.connect(index);
                });
            }
            // Messages from one broker arrive in order, but those from different brokers may overtake each other.
            for (at, (term, message)) in worker.inbox.iter().enumerate() {
                if worker.inbox.iter().position(|(other, _)| other == term) == Some(at) {
                    may(
                        format_args!("worker {index} receives {message:?} from broker {term}"),
                        &|world| {
                            world.workers[index].inbox.remove(at);
                            world.with_slot(index, |slot, out| slot.on_message(NOW, message.clone(), out));
                        },
                    );
                }
            }
            if let Some(CurrentHit { key: hit, .. }) = worker.slot.serving() {
                may(
                    format_args!("worker {index} answers, and its client closes the Hit"),
                    &|world| world.answer_and_close(index, hit),
                );
            }
            if self.worker_deaths > 0 {
                may(format_args!("worker {index} dies"), &|world| {
                    world.worker_deaths -= 1;
                    world.workers[index].alive = false;
                    world.workers[index].inbox.clear();
                });
            }
        }
        all
    }
}

/// Visits and counts all reachable states. If a Hit starts twice, also returns the events that led to it.
fn search(start: &World) -> (usize, Option<Vec<String>>) {
    let mut seen = HashSet::from([hash_of(start)]);
    // For each state: the index of its predecessor, and which of the predecessor's events led to it.
    let mut steps = vec![(0, 0)];
    let mut todo = vec![(0, start.clone())];
    while let Some((from, world)) = todo.pop() {
        for (event, (_, next)) in world.next_states(false).into_iter().enumerate() {
            let is_broken = next.starts.iter().any(|times| *times > 1);
            if !seen.insert(hash_of(&next)) {
                continue;
            }
            steps.push((from, event));
            if steps.len() % STATES_PER_PROGRESS == 0 {
                harness::note_progress();
            }
            if is_broken {
                return (seen.len(), Some(describe(start, &steps)));
            }
            todo.push((steps.len() - 1, next));
        }
        assert!(
            seen.len() < STATES_MAX,
            "cannot finish the search: there are more than {STATES_MAX} states"
        );
    }
    (seen.len(), None)
}

/// Describes the events that led to the last state.
fn describe(start: &World, steps: &[(usize, usize)]) -> Vec<String> {
    let mut events = Vec::new();
    let mut at = steps.len() - 1;
    while at > 0 {
        events.push(steps[at].1);
        at = steps[at].0;
    }
    let mut world = start.clone();
    let texts = events.into_iter().rev().map(|event| {
        let (what, next) = world.next_states(true).swap_remove(event);
        world = next;
        what
    });
    texts.collect()
}

/// The second client, which multiplies the states, stays away. The search still finds a bug.
#[test]
fn the_hit_of_a_lone_client_starts_once_although_its_broker_dies() {
    let mut start = World::new(1, 0);
    start.opens_sent[1] = OPENS[1];
    assert_eq!(search(&start).1, None);
    plant(Some(Bug::RecordsAfterSending));
    assert!(search(&start).1.is_some());
}

#[test(wide("exhaustive searches"))]
fn no_hit_starts_twice_in_a_small_search() {
    assert_no_hit_starts_twice(&World::new(1, 0));
}

#[test(alone, release("larger searches"))]
fn no_hit_starts_twice() {
    assert_no_hit_starts_twice(&World::new(1, 1));
}

fn assert_no_hit_starts_twice(start: &World) {
    let (states, twice) = search(start);
    assert_eq!(twice, None);
    println!("{states} states");
    assert!(states > 10_000, "the search has visited only {states} states");
}

/// Proves that the search can fail: with any one of these bugs, it finds a Hit that starts twice.
#[test(wide("mutations"))]
fn the_search_notices_a_missing_rule() {
    for bug in [
        Bug::RecordsAfterSending,
        Bug::AcceptsStaleTerm,
        Bug::UsesUnconfirmedSlot,
    ] {
        plant(Some(bug));
        let (states, twice) = search(&World::new(1, 0));
        plant(None);
        let twice = twice.unwrap_or_else(|| {
            panic!("the search does not notice the bug {bug:?}: no Hit starts twice in {states} states")
        });
        println!("{bug:?}: after {states} states\n  {}", twice.join("\n  "));
    }
}
