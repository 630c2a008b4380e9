use std::assert_matches;

use super::*;
use crate::broker::lease::OWNER_READS;
use crate::broker::registry::AdvertisedSlots;
use crate::broker::testing::{INTERVAL, config, peer};
use crate::broker::{Action, BrokerCounts, EarlierState, Machine, testing};
use crate::key::PublicKey;
use crate::permissions::{AccessRole, Principal};
use crate::protocol::head::{Command, Head};
use crate::protocol::limits::{ENDED_KEYS_MAX, records_kept_for};
use crate::protocol::message::{
    self, AckPoint, DeclineReason, Declined, Direction, Disconnect, LastHit, Packet, Register, Released, Search, Terms,
    Withdraw,
};
use crate::protocol::tables::{Table, cell};
use crate::protocol::{Attach, Attempt, Incarnation, SlotId, Term, WorkerId};
use crate::state::{LeaseRecord, SlotState, WorkerState};

mod causes;
mod declines;
mod healthy_waits;
mod reconnections;
mod waiting;
mod waking;

const TTL: Duration = Duration::from_secs(10);
const WORKER: WorkerInstance = WorkerInstance::new(WorkerId(1), Incarnation(1));

fn key(number: u8) -> HitKey {
    HitKey::from_bytes([number; 16])
}

/// A broker with its own clock. Stores the messages that it sends and forwards.
struct Bench {
    machine: Machine,
    now: Moment,
    out: Vec<Action>,
    forwarded: Vec<(Peer, Command)>,
}

impl Bench {
    /// A broker that has been running for longer than the silence limit.
    fn new() -> Self {
        let mut bench = Self::starting();
        bench.advance(INTERVAL * 4);
        bench
    }

    fn starting() -> Self {
        let now = Moment::from_micros(1_000_000);
        Self {
            machine: Machine::new(now, config("alpha", 10)),
            now,
            out: Vec::new(),
            forwarded: Vec::new(),
        }
    }

    fn receive(&mut self, from: &str, message: Message) {
        self.machine.on_message(self.now, peer(from), message, &mut self.out);
    }

    fn open(&mut self, from: &str, open: Open) {
        self.receive(from, Message::Open(open));
    }

    /// Delivers a message of an open Hit.
    fn route(&mut self, from: &str, command: Command, attach: u32) {
        let to_slot = !matches!(from, "slot" | "slot'" | "idle" | "stranger" | "worker2");
        let head = Head {
            command,
            direction: if to_slot {
                Direction::ToSlot
            } else {
                Direction::ToClient
            },
            hit: key(1),
            attach: Attach(attach),
            attempt: Attempt(0),
        };
        let to = self.machine.route(self.now, peer(from), head, &mut self.out);
        self.forwarded.extend(to.map(|to| (to, command)));
    }

    fn register(&mut self, from: &str, number: u32, hit: Option<HitKey>) {
        self.receive(from, Message::Register(register(number, hit)));
    }

    /// Registers a slot that names this Hit as its newest one.
    fn register_with(&mut self, from: &str, last: LastHit) {
        let last = Some(last);
        self.receive(
            from,
            Message::Register(Register {
                last,
                ..register(1, None)
            }),
        );
    }

    /// Reports that a worker died and left this state file.
    fn end_worker(&mut self, dead: &WorkerState) {
        self.machine
            .on_worker_died(self.now, dead.member, Some(dead), &mut self.out);
    }

    /// Adds a guest or host to the layout. Returns its key.
    fn admit(&mut self, name: &str, role: AccessRole, hits_max: Option<u32>) -> PublicKey {
        let mut bytes = [7; 32];
        bytes[..name.len()].copy_from_slice(name.as_bytes());
        let key = PublicKey::from_bytes(&bytes).expect("32 bytes");
        let principal = Principal {
            name: name.to_owned(),
            role,
            is_shared: false,
            pools: vec!["default".to_owned()],
            hits_max,
        };
        self.machine.set_access([(key, principal)].into(), &mut self.out);
        key
    }

    /// Delivers an OPEN from another host. Its sender has this key.
    fn receive_open(&mut self, from: &str, key: PublicKey, open: Open) {
        let from = peer(from).public();
        self.machine
            .on_public_message(self.now, from, Some(key), Message::Open(open), &mut self.out);
    }

    /// Registers idle slots, one after another. Returns the Hits that get them.
    fn hits_for_slots(&mut self, slots: u32) -> Vec<HitKey> {
        self.out.clear();
        for number in 1..=slots {
            self.register(&format!("slot{number}"), number, None);
        }
        let leases = self.out.iter().filter_map(|action| match action {
            Action::Send(_, Message::Open(open)) => Some(open.hit),
            _ => None,
        });
        leases.collect()
    }

    fn advance(&mut self, span: Duration) {
        let until = self.now + span;
        while self.now < until {
            self.now = until.min(self.now + INTERVAL / 4);
            self.machine.on_tick(self.now, &mut self.out);
        }
    }

    /// Advances the clock, while the worker sends heartbeats.
    fn advance_with_heartbeats(&mut self, span: Duration) {
        let until = self.now + span;
        while self.now < until {
            self.receive("control", Message::Register(register(0, None)));
            self.advance(INTERVAL.min(until.since(self.now)));
        }
    }

    /// Returns the messages about Hit 1 since the last call, with their receivers.
    fn sent(&mut self) -> Vec<String> {
        let name = |to: Peer| String::from_utf8_lossy(to.routing_id()).into_owned();
        let mut sent: Vec<String> = Vec::new();
        for (to, command) in std::mem::take(&mut self.forwarded) {
            sent.push(format!("{} to {}", format!("{command:?}").to_uppercase(), name(to)));
        }
        for action in std::mem::take(&mut self.out) {
            match action {
                Action::Send(_, Message::Registered(_))
                | Action::Watch(..)
                | Action::Unwatch(_)
                | Action::Record(_)
                | Action::SendToHost(..)
                | Action::HangUp(_)
                | Action::StoreDrain(..)
                | Action::Reload(_)
                | Action::Log(..) => {}
                Action::Send(_, message) if !matches!(message.head().hit, hit if hit == key(1) || hit.is_none()) => {}
                Action::Send(to, message) => {
                    let command = format!("{:?}", message.head().command).to_uppercase();
                    let more = match message {
                        Message::Open(open) if open.resume => " (resume)".to_owned(),
                        Message::Closed(closed) => format!(" ({:?})", closed.reason),
                        Message::Placement(placement) => match (placement.refusal, placement.ahead) {
                            (Some(reason), _) => format!(" ({reason:?})"),
                            (None, Some(_)) => " (queued)".to_owned(),
                            (None, None) => String::new(),
                        },
                        _ => String::new(),
                    };
                    sent.push(format!("{command}{more} to {}", name(to)));
                }
            }
        }
        sent
    }

    /// The state of Hit 1 in the broker.
    fn state(&self) -> &'static str {
        let leasing = &self.machine.leasing;
        match (leasing.leases.get(key(1)), leasing.ended_hits.get(key(1))) {
            (Some(lease), _) if lease.is_answered() => "Leased",
            (Some(lease), _) if lease.was_served() => "Rechecking",
            (Some(_), _) => "Asked",
            (None, _) if leasing.queue.get(key(1)).is_some() => "Waiting",
            (None, Some(Outcome::Ended(_))) => "Ended",
            (None, Some(Outcome::Withdrawn(_))) => "Withdrawn",
            (None, None) => "Unknown",
        }
    }
}

fn register(number: u32, hit: Option<HitKey>) -> Register {
    let last = hit.map(|hit| last_hit(hit, None));
    let register = testing::register(1, number);
    Register { last, ..register }
}

fn deregister(number: u32) -> Message {
    Message::Register(Register {
        leaves: true,
        ..register(number, None)
    })
}

/// The newest Hit of a slot: two requests were answered, and the third has started.
fn last_hit(hit: HitKey, over: Option<ClosedReason>) -> LastHit {
    LastHit {
        key: hit,
        attach: Attach(1),
        ttl_ms: TTL.as_millis() as u32,
        started: 3,
        answered: 2,
        over,
        owner: String::new(),
        listener: 0,
        cause: String::new(),
    }
}

fn open(hit: u8, attempt: u32) -> Open {
    Open {
        hit: key(hit),
        attach: Attach(1),
        attempt: Attempt(attempt),
        age_ms: (attempt - 1) * 1000,
        packet: Packet {
            ack: AckPoint {
                seq: 1,
                offset: 0,
                limit: 1000,
            },
            seq: 1,
            ..Packet::default()
        },
        terms: Terms {
            ttl_ms: TTL.as_millis() as u32,
            pool: "default".to_owned(),
            ..Terms::default()
        },
        search: Search {
            queue: true,
            ..Search::default()
        },
        ..Open::default()
    }
}

fn declined(attempt: u32, reason: DeclineReason, serving: Option<HitKey>) -> Message {
    Message::Declined(Declined {
        hit: key(1),
        attempt: Attempt(attempt),
        reason,
        serving,
        reminders: None,
    })
}

fn withdraw(attempt: u32) -> Message {
    let (hit, attempt) = (key(1), Attempt(attempt));
    Message::Withdraw(Withdraw {
        hit,
        attempt,
        ..Withdraw::default()
    })
}

const STATES: [&str; 9] = [
    "Unknown, exiting",
    "Unknown, starting",
    "Unknown",
    "Waiting",
    "Asked",
    "Leased",
    "Rechecking",
    "Ended",
    "Withdrawn",
];

/// A broker in which Hit 1 has this state. `slot` serves it, or did so. `idle` is idle, except in the state Waiting.
fn in_state(state: &str) -> Bench {
    let mut bench = if state == "Unknown, starting" {
        Bench::starting()
    } else {
        Bench::new()
    };
    let control = register(0, None);
    bench.receive("control", Message::Register(control));
    bench.register("slot", 1, None);
    match state {
        "Waiting" => {
            bench.open("filler", open(9, 1));
            bench.open("client", open(1, 1));
        }
        "Withdrawn" => bench.receive("client", withdraw(1)),
        "Asked" | "Leased" | "Rechecking" | "Ended" => bench.open("client", open(1, 1)),
        _ => {}
    }
    if matches!(state, "Leased" | "Rechecking" | "Ended") {
        bench.route("slot", Command::Opened, 1);
    }
    match state {
        "Unknown, exiting" => bench.machine.stop_leasing(&mut bench.out),
        "Rechecking" => bench.register("slot", 1, None),
        "Ended" => bench.route("slot", Command::Closed, 1),
        _ => {}
    }
    if state == "Waiting" {
        bench.register("idle", 2, Some(key(8)));
    } else {
        bench.register("idle", 2, None);
    }
    assert!(state.starts_with(bench.state()), "{state}: {}", bench.state());
    bench.out.clear();
    bench.forwarded.clear();
    bench
}

type Event = fn(&mut Bench);

fn client_events() -> Vec<(&'static str, Event)> {
    vec![
        ("OPEN, the first one", |b| b.open("client", open(1, 1))),
        ("OPEN, no slot idle", |b| {
            occupy_idle_slots(b);
            b.open("client", open(1, 1));
        }),
        ("OPEN without waiting, no slot idle", |b| {
            occupy_idle_slots(b);
            let queue = false;
            b.open("client", open(1, 1).with(|open| open.search.queue = queue));
        }),
        ("OPEN without waiting, no worker in the pool", |b| {
            let (queue, pool) = (false, "nobody".to_owned());
            b.open(
                "client",
                open(1, 1).with(|open| {
                    open.search.queue = queue;
                    open.terms.pool = pool;
                }),
            );
        }),
        ("OPEN, the next attempt", |b| b.open("client", open(1, 2))),
        ("OPEN, to resume", |b| {
            let (resume, age_ms) = (true, 0);
            b.open(
                "client",
                Open {
                    resume,
                    age_ms,
                    ..open(1, 2)
                },
            );
        }),
        ("OPEN, an older attachment", |b| {
            if let Some(lease) = b.machine.leasing.leases.get_mut(key(1)) {
                lease.set_client(Attach(2), peer("other"));
            }
            b.open("client", open(1, 2));
        }),
        ("WITHDRAW", |b| b.receive("client", withdraw(1))),
        ("WITHDRAW, an older attempt", |b| b.receive("client", withdraw(0))),
        ("ATTACH", |b| b.route("other", Command::Attach, 2)),
        ("KEEPALIVE", |b| b.route("client", Command::KeepAlive, 1)),
        ("KEEPALIVE of an older attachment", |b| {
            if let Some(lease) = b.machine.leasing.leases.get_mut(key(1)) {
                lease.set_client(Attach(2), peer("other"));
            }
            b.route("client", Command::KeepAlive, 1);
        }),
        ("KEEPALIVE of the holder", |b| {
            b.route("client", Command::KeepAlive, 0);
        }),
        ("DATA to the slot", |b| b.route("client", Command::Data, 1)),
        ("CLOSE", |b| b.route("client", Command::Close, 1)),
        ("a message that clients never send", |b| {
            b.receive("client", Message::Released(Released { hit: key(1) }));
        }),
    ]
}

/// Leases all idle slots to other Hits.
fn occupy_idle_slots(bench: &mut Bench) {
    for number in 20..24 {
        bench.open(
            "filler",
            open(number, 1).with(|open| {
                open.search.queue = false;
                open.search.moves = false;
            }),
        );
    }
    bench.out.clear();
}

fn slot_events() -> Vec<(&'static str, Event)> {
    vec![
        ("OPENED", |b| b.route("slot", Command::Opened, 1)),
        ("DATA or WORKING to the client", |b| {
            b.route("slot", Command::Working, 1);
        }),
        ("OPENED from another slot", |b| b.route("idle", Command::Opened, 1)),
        ("OPENED from an unregistered slot", |b| {
            b.route("stranger", Command::Opened, 1);
        }),
        ("CLOSED", |b| b.route("slot", Command::Closed, 1)),
        ("DECLINED (busy)", |b| {
            b.receive("slot", declined(1, DeclineReason::Busy, Some(key(7))));
        }),
        ("DECLINED (draining)", |b| {
            b.receive("slot", declined(1, DeclineReason::Draining, None));
        }),
        ("DECLINED (ended)", |b| {
            b.receive("slot", declined(1, DeclineReason::Ended, None));
        }),
        ("DECLINED, an older attempt", |b| {
            b.receive("slot", declined(0, DeclineReason::Busy, Some(key(7))));
        }),
        ("DECLINED by another slot", |b| {
            b.receive("idle", declined(1, DeclineReason::Busy, Some(key(7))));
        }),
        ("REGISTER, serving it", |b| b.register("slot", 1, Some(key(1)))),
        ("REGISTER, serving nothing", |b| b.register("slot", 1, None)),
        ("REGISTER, serving another Hit", |b| b.register("slot", 1, Some(key(7)))),
        ("REGISTER on a new connection, serving it", |b| {
            b.register("slot'", 1, Some(key(1)));
        }),
        ("REGISTER on a new connection, serving nothing", |b| {
            b.register("slot'", 1, None);
        }),
        ("REGISTER of another slot, serving it", |b| {
            b.register("third", 3, Some(key(1)));
        }),
        ("REGISTER, the slot leaves", |b| {
            b.receive("slot", deregister(1));
        }),
        ("REGISTER, the worker leaves", |b| {
            b.receive("control", deregister(0));
        }),
        ("the worker's process ends", |b| {
            b.machine.on_worker_died(b.now, WORKER, None, &mut b.out);
        }),
        ("another slot becomes idle", |b| b.register("third", 3, None)),
    ]
}

fn own_events() -> Vec<(&'static str, Event)> {
    vec![
        ("an interval passes", |b| b.advance_with_heartbeats(INTERVAL)),
        ("liveness intervals pass", |b| b.advance_with_heartbeats(INTERVAL * 4)),
        ("the records expire", |b| {
            b.advance_with_heartbeats(records_kept_for(TTL) + INTERVAL);
        }),
        ("the broker must exit", |b| b.machine.stop_leasing(&mut b.out)),
    ]
}

#[test]
fn every_cell_of_the_table_is_true() {
    let mut table = Table::new("broker", &STATES);
    let events = client_events().into_iter().chain(slot_events()).chain(own_events());
    for (name, event) in events {
        let cells = STATES.map(|state| {
            let mut bench = in_state(state);
            let before = (bench.state(), format!("{:?}", bench.machine));
            event(&mut bench);
            let after = bench.state();
            let change = (after != before.0).then(|| format!("→ {after}"));
            let is_same = format!("{:?}", bench.machine) == before.1;
            cell(change, bench.sent(), is_same)
        });
        table.row(name, &cells);
    }
    table.check();
}

#[test]
fn a_slot_with_a_new_connection_keeps_its_lease() {
    let mut bench = in_state("Asked");
    bench.register("slot'", 1, None);
    bench.advance_with_heartbeats(INTERVAL * 2);
    assert!(bench.sent().contains(&"OPEN to slot'".to_owned()));
    bench.route("slot'", Command::Closed, 1);
    assert_eq!(bench.machine.counts().leased, 0, "the slot is idle again");
}

#[test]
fn a_late_register_does_not_end_a_hit() {
    let mut bench = in_state("Leased");
    bench.register("slot", 1, None);
    bench.open("late", open(2, 1));
    bench.open("later", open(3, 1));
    assert_eq!(bench.machine.shared.registry.hit_of((WORKER, 1)), Some(key(1)));
    bench.route("slot", Command::Opened, 1);
    assert_eq!(bench.state(), "Leased");
}

/// A late REGISTER may name a Hit that has ended. Found by a seed of the simulator.
#[test]
fn the_broker_asks_each_slot_about_its_hit_once_a_ttl() {
    let mut bench = Bench::new();
    bench.register("slot", 1, Some(key(1)));
    // OPENED and KEEPALIVE for this Hit arrive just as late.
    bench.route("slot", Command::Opened, 1);
    bench.route("client", Command::KeepAlive, 1);
    bench.sent();
    bench.advance_with_heartbeats(TTL);
    assert_eq!(bench.sent(), Vec::<String>::new());
    bench.advance_with_heartbeats(TTL);
    assert!(bench.sent().contains(&"OPEN (resume) to slot".to_owned()));
    bench.receive("slot", declined(0, DeclineReason::Unknown, None));
    assert_eq!(bench.machine.counts().leased, 0, "the slot is free again");
}

#[test]
fn a_third_client_gets_the_answer_occupied() {
    let mut bench = in_state("Leased");
    bench.route("second", Command::Attach, 2);
    bench.route("slot", Command::Opened, 2);
    assert_eq!(bench.forwarded.pop(), Some((peer("second"), Command::Opened)));
    // A third client does not know the attach number, and asks with the same one. Only it gets the answer.
    bench.route("third", Command::Attach, 2);
    bench.route("slot", Command::Occupied, 2);
    assert_eq!(bench.forwarded.pop(), Some((peer("third"), Command::Occupied)));
    bench.route("slot", Command::Data, 2);
    assert_eq!(bench.forwarded.pop(), Some((peer("second"), Command::Data)));
    bench.route("third", Command::Attach, 1);
    bench.route("slot", Command::Occupied, 1);
    assert_eq!(bench.forwarded.pop(), Some((peer("third"), Command::Occupied)));
}

#[test]
fn a_late_withdraw_does_not_replace_a_newer_one() {
    let mut bench = Bench::new();
    bench.register("slot", 1, None);
    for attempt in [3, 1] {
        bench.receive("client", withdraw(attempt));
    }
    bench.open("client", open(1, 3));
    assert_eq!(bench.state(), "Withdrawn");
}

/// Clients keep their waiting time when they repeat OPEN at the next broker.
#[test]
fn the_client_that_has_waited_longest_gets_the_next_slot() {
    let mut bench = Bench::new();
    for (number, waited_ms) in [(1, 0), (2, 9000), (3, 500), (4, 500)] {
        let open = open(1, 1).with(|open| {
            open.hit = key(number);
            open.search.queue = true;
            open.caller.waited_ms = waited_ms;
        });
        bench.open("client", open);
    }
    assert_eq!(bench.hits_for_slots(4), [2, 3, 4, 1].map(key));
}

#[test]
fn the_slot_that_was_idle_longest_is_leased_first_and_the_queue_is_served_in_order() {
    let mut bench = Bench::new();
    bench.register("slot", 1, None);
    bench.register("idle", 2, None);
    for hit in 1..=4 {
        bench.open(&format!("c{hit}"), open(hit, 1));
    }
    let slot_of = |bench: &Bench, hit| bench.machine.leasing.leases.get(key(hit)).map(Lease::slot);
    assert_eq!(slot_of(&bench, 1), Some((WORKER, 1)));
    assert_eq!(slot_of(&bench, 2), Some((WORKER, 2)));
    bench.route("slot", Command::Closed, 1);
    assert_eq!((slot_of(&bench, 3), slot_of(&bench, 4)), (Some((WORKER, 1)), None));
}

#[test]
fn a_silent_worker_gets_no_hit() {
    let mut bench = Bench::new();
    bench.register("slot", 1, None);
    bench.advance(INTERVAL * 3);
    bench.open("client", open(1, 1));
    assert_eq!(bench.state(), "Waiting");
}

/// Another pool may have workers, but every caller still fails.
#[test]
fn ping_names_a_pool_that_clients_wait_for_and_that_has_no_worker() {
    let mut bench = Bench::new();
    let trouble = |bench: &mut Bench| {
        bench.out.clear();
        bench.receive("ping", Message::Ping(message::Ping { nonce: 1 }));
        match bench.out.pop() {
            Some(Action::Send(_, Message::Pong(pong))) => pong.trouble,
            other => panic!("{other:?}"),
        }
    };
    bench.register("slot", 1, None);
    assert_eq!(trouble(&mut bench), "");
    let pool = "pages".to_owned();
    bench.open("client", open(1, 1).with(|open| open.terms.pool = pool));
    assert_eq!(
        trouble(&mut bench),
        "clients are waiting for pool pages, which has no worker; start one: zhit worker --pool pages"
    );
    // These clients wait for a busy slot.
    bench.open("client", open(2, 1));
    bench.open("client", open(3, 1));
    bench.receive("client", withdraw(1));
    assert_eq!(trouble(&mut bench), "");
}

#[test]
fn a_new_broker_that_exits_does_not_answer_about_unknown_hits() {
    let mut bench = Bench::starting();
    bench.machine.stop_leasing(&mut bench.out);
    bench.open("client", open(1, 2));
    assert_eq!(bench.sent(), Vec::<String>::new());
    bench.open("client", open(2, 1));
    assert_matches!(bench.out[..], [Action::Send(_, Message::Placement(_))]);
}

/// Rule A3: no slot could register while the broker was stopped, so it knows no more than when it started.
#[test]
fn a_new_broker_that_was_stopped_waits_for_slots_again() {
    let mut bench = Bench::starting();
    bench.now += INTERVAL * 20;
    bench.route("client", Command::KeepAlive, 1);
    assert_eq!(
        bench.sent(),
        Vec::<String>::new(),
        "an unregistered slot may have the Hit"
    );
    bench.advance(INTERVAL * 2);
    bench.route("client", Command::KeepAlive, 1);
    assert_eq!(bench.sent(), Vec::<String>::new());
    bench.advance(INTERVAL * 2);
    bench.route("client", Command::KeepAlive, 1);
    assert_eq!(bench.sent(), ["CLOSED (Unknown) to client"]);
}

/// The state file of worker 1. Its slot 1 has this newest Hit.
fn worker_state(alive: bool, last: Option<LastHit>) -> WorkerState {
    WorkerState {
        member: WORKER,
        pid: 10,
        start_ticks: 1,
        alive,
        pool: "default".to_owned(),
        slots: vec![SlotState { last, group: None }],
        ..WorkerState::default()
    }
}

/// A lease of an earlier broker. `after_ms` orders the leases.
fn lease_record(hit: u8, number: u32, after_ms: u64) -> LeaseRecord {
    LeaseRecord {
        key: key(hit),
        slot: Some((WORKER, number)),
        at: Moment::from_micros((500 + after_ms) * 1000),
        ttl: TTL,
    }
}

/// A new broker that has read these leases and state files.
fn successor(leases: &[LeaseRecord], workers: &[WorkerState]) -> Bench {
    successor_since(Moment::ZERO, leases, workers, true)
}

fn successor_since(known_since: Moment, leases: &[LeaseRecord], workers: &[WorkerState], complete: bool) -> Bench {
    let mut bench = Bench::starting();
    let found = EarlierState {
        leases,
        known_since,
        workers,
        complete,
    };
    bench.machine.recover(bench.now, &found, &mut bench.out);
    bench.out.clear();
    bench
}

/// The content of CLOSED, if the client of this Hit repeats its OPEN.
fn closed_of(bench: &mut Bench, hit: u8) -> Option<(ClosedReason, u64, u64)> {
    bench.open("client", open(hit, 2));
    let closed = std::mem::take(&mut bench.out)
        .into_iter()
        .find_map(|action| match action {
            Action::Send(_, Message::Closed(closed)) => Some(closed),
            _ => None,
        });
    closed.map(|closed| (closed.reason, closed.started, closed.answered))
}

#[test]
fn a_client_waits_for_the_slot_of_its_hit_and_resumes_there() {
    let served = worker_state(true, Some(last_hit(key(1), None)));
    for mut bench in [
        Bench::starting(),
        successor(&[], &[served]),
        successor(&[lease_record(1, 1, 0)], &[worker_state(true, None)]),
    ] {
        bench.open("client", open(1, 2));
        assert_eq!(
            bench.sent(),
            [] as [&str; 0],
            "rule L19: the broker neither leases a slot nor answers"
        );
        bench.receive("control", Message::Register(register(0, None)));
        bench.register("slot", 1, Some(key(1)));
        assert_eq!(bench.sent(), ["OPEN (resume) to slot", "PLACEMENT to client"]);
        bench.route("slot", Command::Opened, 1);
        assert_eq!(bench.sent(), ["OPENED to client"]);
    }
}

/// Rule L18: until the slot knows this broker's term, it may accept a lease of the earlier broker.
#[test]
fn a_slot_that_obeys_another_broker_gets_no_lease() {
    let mut bench = successor(&[lease_record(1, 1, 0)], &[worker_state(true, None)]);
    bench.open("client", open(1, 2));
    let old = Register {
        term: Term(1),
        ..register(1, None)
    };
    bench.receive("slot", Message::Register(old));
    bench.open("other", open(2, 1));
    let leases = |bench: &Bench| {
        bench
            .out
            .iter()
            .filter(|action| matches!(action, Action::Record(lease) if lease.slot.is_some()))
            .count()
    };
    assert_eq!(leases(&bench), 0);
    bench.register("slot", 1, None);
    assert_eq!(leases(&bench), 1);
}

#[test]
fn a_hit_whose_lease_never_arrived_is_leased_again() {
    let mut bench = successor(
        &[lease_record(2, 1, 0), lease_record(1, 1, 1)],
        &[worker_state(true, None)],
    );
    bench.open("client", open(1, 2));
    assert_eq!(bench.sent(), [] as [&str; 0]);
    bench.register_with("slot", last_hit(key(2), Some(ClosedReason::Done)));
    assert_eq!(
        bench.sent(),
        ["OPEN to slot"],
        "the slot has served only the Hit before"
    );
    assert_eq!(closed_of(&mut bench, 2), Some((ClosedReason::Done, 3, 2)));
}

/// The slot has ended before it could reach the new broker.
#[test]
fn a_hit_whose_lease_never_arrived_outlives_a_worker_that_leaves() {
    let mut bench = successor(&[lease_record(1, 1, 0)], &[worker_state(true, None)]);
    bench.open("client", open(1, 2));
    bench.receive("control", Message::Register(register(0, None)));
    bench.receive("control", deregister(0));
    bench.end_worker(&worker_state(false, None));
    assert_eq!(bench.state(), "Waiting");
}

#[test]
fn a_hit_whose_slot_was_leased_again_has_ended() {
    let mut bench = successor(
        &[lease_record(1, 1, 0), lease_record(2, 1, 1)],
        &[worker_state(true, None)],
    );
    assert_eq!(closed_of(&mut bench, 1), Some((ClosedReason::Done, u64::MAX, u64::MAX)));
    // If the slot has declined the Hit, and another slot got it, the client waits for that slot.
    let mut bench = successor(
        &[lease_record(1, 1, 0), lease_record(1, 2, 1), lease_record(2, 1, 2)],
        &[worker_state(true, None)],
    );
    assert_eq!(closed_of(&mut bench, 1), None);
}

/// Two brokers die, one after the other. No slot has ever had the Hit, so its client must not learn that it has ended.
#[test]
fn a_hit_with_a_revoked_lease_does_not_count_as_ended() {
    let mut bench = successor(&[lease_record(1, 1, 0)], &[worker_state(true, None)]);
    bench.register("slot", 1, None);
    bench.open("other", open(2, 1));
    let records = bench.out.iter().filter_map(|action| match action {
        Action::Record(lease) => Some(*lease),
        _ => None,
    });
    let leases: Vec<LeaseRecord> = [lease_record(1, 1, 0)].into_iter().chain(records).collect();
    assert_eq!(
        leases.len(),
        3,
        "a lease, its revocation, and the next lease: {leases:?}"
    );
    assert_eq!(closed_of(&mut successor(&leases, &[worker_state(true, None)]), 1), None);
}

/// Rule O8: the numbers belong to the last client of the Hit. Found by a seed of the simulator.
#[test]
fn an_earlier_client_does_not_get_the_request_numbers_of_its_successor() {
    let mut bench = in_state("Leased");
    bench.route("second", Command::Attach, 2);
    bench.route("slot", Command::Opened, 2);
    let newest = LastHit {
        attach: Attach(2),
        ..last_hit(key(1), None)
    };
    let dead = worker_state(false, Some(newest));
    bench.end_worker(&dead);
    let numbers = bench.out.iter().find_map(|action| match action {
        Action::Send(to, Message::Closed(closed)) if *to == peer("second") => Some((closed.started, closed.answered)),
        _ => None,
    });
    assert_eq!(numbers, Some((3, 2)));
    bench.out.clear();
    assert_eq!(
        closed_of(&mut bench, 1),
        Some((ClosedReason::WorkerDied, u64::MAX, u64::MAX))
    );
}

/// Rule O4: the ttl of the Hit itself counts, however long it is.
#[test]
fn a_hit_with_a_long_ttl_is_remembered_for_two_ttls() {
    let hour = Duration::from_secs(3600);
    let long = LastHit {
        ttl_ms: hour.as_millis() as u32,
        ..last_hit(key(1), None)
    };
    for alive in [true, false] {
        let lease = LeaseRecord {
            ttl: hour,
            ..lease_record(1, 1, 0)
        };
        let mut bench = successor(&[lease], &[worker_state(alive, Some(long.clone()))]);
        // If the worker is alive, its slot reports the Hit, which then ends.
        bench.receive("control", Message::Register(register(0, None)));
        if alive {
            bench.register_with("slot", long.clone());
        } else {
            bench.register("slot", 1, None);
        }
        bench.route("slot", Command::Closed, 1);
        bench.advance(hour + hour / 2);
        bench.sent();
        assert!(
            closed_of(&mut bench, 1).is_some(),
            "the Hit is forgotten too early, alive: {alive}"
        );
        bench.advance(hour);
        assert_eq!(bench.machine.counts().ended, 0, "the Hit is remembered too long");
    }
}

#[test]
fn the_broker_knows_until_when_it_has_forgotten_keys_early() {
    let mut memory = EndedHits::default();
    let end = Outcome::Ended(End::without_requests(ClosedReason::Done));
    let at = |seconds: u64| Moment::from_micros(seconds * 1_000_000);
    let number = |number: usize| HitKey::from_bytes((number as u128 + 1).to_be_bytes());
    memory.insert(at(1), TTL, number(0), end);
    for later in 1..=ENDED_KEYS_MAX {
        memory.insert(at(1000), TTL, number(later), end);
    }
    assert_eq!(
        memory.forgotten_until(),
        Moment::ZERO,
        "the time of the first key was over"
    );
    memory.insert(at(1001), TTL, number(ENDED_KEYS_MAX + 1), end);
    assert_eq!(memory.forgotten_until(), at(1000), "the second key was forgotten early");
    assert_eq!((memory.get(number(0)), memory.get(number(1))), (None, None));
}

#[test]
fn the_client_of_a_dead_worker_learns_which_requests_ran() {
    let dead = worker_state(false, Some(last_hit(key(1), None)));
    let died = Some((ClosedReason::WorkerDied, 3, 2));
    assert_eq!(
        closed_of(&mut successor(&[lease_record(1, 1, 0)], std::slice::from_ref(&dead)), 1),
        died
    );
    // A worker that dies after its file was read, and a worker without a file.
    for (state, expected) in [
        (Some(&dead), died),
        (None, Some((ClosedReason::WorkerDied, u64::MAX, u64::MAX))),
    ] {
        let mut bench = successor(&[lease_record(1, 1, 0)], &[worker_state(true, None)]);
        bench.machine.on_worker_died(bench.now, WORKER, state, &mut bench.out);
        assert_eq!(closed_of(&mut bench, 1), expected);
    }
    // A lease that never reached the dead worker.
    let mut bench = successor(
        &[lease_record(2, 1, 0), lease_record(1, 1, 1)],
        &[worker_state(false, Some(last_hit(key(2), None)))],
    );
    bench.register("idle", 2, None);
    bench.sent();
    bench.open("client", open(1, 2));
    assert_eq!(bench.sent(), ["OPEN to idle"]);
}

/// The worker's file was removed, and the worker does not register.
#[test]
fn a_worker_without_a_file_that_does_not_register_counts_as_dead() {
    let mut bench = successor(&[lease_record(1, 1, 0)], &[]);
    assert_eq!(closed_of(&mut bench, 1), None);
    bench.advance(INTERVAL * 4);
    bench.out.clear();
    assert_eq!(
        closed_of(&mut bench, 1),
        Some((ClosedReason::WorkerDied, u64::MAX, u64::MAX))
    );
}

#[test]
fn an_unknown_hit_is_leased_only_if_the_records_are_complete() {
    let idle = [worker_state(true, None)];
    let mut known = successor(&[], &idle);
    known.receive("control", Message::Register(register(0, None)));
    known.register("slot", 2, None);
    known.sent();
    known.open("client", open(1, 2));
    assert_eq!(known.sent(), ["OPEN to slot"], "rule L20: at once");

    let mut forgotten = successor_since(Moment::from_micros(500_000), &[], &idle, true);
    assert_eq!(
        closed_of(&mut forgotten, 7).map(|(reason, ..)| reason),
        Some(ClosedReason::Unknown)
    );

    let mut without = successor_since(Moment::ZERO, &[], &idle, false);
    assert_eq!(
        closed_of(&mut without, 7),
        None,
        "a worker whose file is damaged may still register"
    );
    without.advance(INTERVAL * 4);
    without.out.clear();
    // The client sent its first OPEN before this broker started.
    let old = Open {
        age_ms: 4_500,
        ..open(1, 3)
    };
    without.open("client", old);
    assert_eq!(without.sent(), ["CLOSED (Unknown) to client"]);
}

/// At the end of a held Hit, the slot sends CLOSED to the holder and to the client. Only the second one ends the lease.
#[test]
fn a_closed_message_to_the_holder_does_not_end_the_lease() {
    let mut bench = in_state("Leased");
    bench.route("client", Command::KeepAlive, 0);
    bench.route("second", Command::Attach, 2);
    bench.route("slot", Command::Opened, 2);
    bench.forwarded.clear();
    bench.out.clear();
    bench.route("slot", Command::Closed, 0);
    assert_eq!(bench.forwarded, [(peer("client"), Command::Closed)]);
    assert!(
        bench.out.is_empty(),
        "the broker itself must not send CLOSED: {:?}",
        bench.out
    );
    bench.route("slot", Command::Closed, 2);
    assert_eq!(bench.forwarded.last(), Some(&(peer("second"), Command::Closed)));
    assert_eq!(bench.machine.counts().leased, 0);
}

/// A worker with this number and one slot, which is idle.
fn add_worker(bench: &mut Bench, number: u32) {
    let register = Message::Register(testing::register(number, 1));
    bench.receive(&format!("worker{number}"), register);
}

/// A slot declines if its own offer has just been taken by a client.
#[test]
fn a_withdrawn_hit_gets_no_other_slot_if_its_slot_declines() {
    let mut bench = in_state("Asked");
    bench.receive("client", withdraw(1));
    bench.out.clear();
    bench.receive("slot", declined(1, DeclineReason::Busy, Some(key(8))));
    assert_eq!(bench.sent(), ["PLACEMENT (Withdrawn) to client"]);
    bench.route("slot", Command::Opened, 1);
    assert_eq!(bench.sent(), ["CLOSE to slot"], "it has accepted the repeated OPEN");
}

#[test]
fn a_hit_that_was_opened_again_after_its_withdrawal_gets_another_slot() {
    let mut bench = in_state("Asked");
    bench.receive("client", withdraw(1));
    bench.open("client", open(1, 2));
    bench.receive("client", withdraw(1));
    bench.out.clear();
    bench.receive("slot", declined(2, DeclineReason::Busy, Some(key(8))));
    assert_eq!(bench.sent(), ["OPEN to idle"]);
}

/// Rule O3: the OPEN was on its way when the worker left.
#[test]
fn a_hit_gets_another_slot_if_its_slot_leaves_before_it_has_answered() {
    let mut bench = in_state("Asked");
    bench.receive("slot", deregister(1));
    assert_eq!(bench.sent(), ["DISCONNECT to slot"]);
    bench.receive("slot", declined(1, DeclineReason::Draining, None));
    assert_eq!(bench.sent(), ["OPEN to idle"]);
}

/// Rule O3: the state file shows that the slot never received the OPEN, or never started a request.
#[test]
fn a_hit_that_has_not_begun_gets_another_slot_if_its_worker_dies() {
    let mut bench = in_state("Asked");
    add_worker(&mut bench, 2);
    // The worker's last message is on its way, too.
    bench.receive("control", deregister(0));
    assert_eq!(bench.sent(), ["DISCONNECT to control"]);
    let dead = worker_state(false, Some(last_hit(key(8), Some(ClosedReason::Done))));
    bench.end_worker(&dead);
    assert_eq!(bench.sent(), ["OPEN to worker2"]);

    // The client already received OPENED, so it must ask again itself.
    let mut bench = in_state("Leased");
    add_worker(&mut bench, 2);
    let unstarted = LastHit {
        started: 0,
        answered: 0,
        ..last_hit(key(1), None)
    };
    let dead = worker_state(false, Some(unstarted));
    bench.end_worker(&dead);
    assert_eq!(bench.sent(), ["CLOSED (WorkerDied) to client"]);
    bench.open("client", open(1, 2));
    assert_eq!(bench.sent(), ["CLOSED (WorkerDied) to client"], "a late repetition");
    let attach = Attach(2);
    bench.open("client", Open { attach, ..open(1, 3) });
    assert_eq!(bench.sent(), ["OPEN to worker2"]);
    bench.route("worker2", Command::Opened, 2);
    bench.route("worker2", Command::Closed, 2);
    bench.sent();
    bench.open("client", Open { attach, ..open(1, 3) });
    assert_eq!(bench.sent(), ["CLOSED (Done) to client"], "the Hit may have run");
}

/// How CLOSED for the client of Hit 1 describes its requests.
fn started(bench: &mut Bench) -> Vec<u64> {
    let closed = bench.out.drain(..).filter_map(|action| match action {
        Action::Send(_, Message::Closed(closed)) if closed.hit == key(1) => Some(closed.started),
        _ => None,
    });
    closed.collect()
}

/// Rule O3: the client has another slot by the time the broker reads the first worker's file.
#[test]
fn a_late_report_of_the_first_slot_does_not_hide_what_the_next_one_ran() {
    let report = |attach, started, over| LastHit {
        attach: Attach(attach),
        started,
        answered: 0,
        ..last_hit(key(1), over)
    };
    let first = worker_state(false, Some(report(1, 0, Some(ClosedReason::WorkerLeft))));
    let second = WorkerState {
        member: WorkerInstance::new(WorkerId(2), Incarnation(1)),
        ..worker_state(false, Some(report(2, 1, None)))
    };
    for has_ended in [false, true] {
        let mut bench = in_state("Leased");
        add_worker(&mut bench, 2);
        bench.route("slot", Command::Closed, 1);
        bench.receive("control", deregister(0));
        let attach = Attach(2);
        bench.open("client", Open { attach, ..open(1, 2) });
        bench.route("worker2", Command::Opened, 2);
        assert!(bench.sent().contains(&"OPEN to worker2".to_owned()));
        if has_ended {
            bench.route("worker2", Command::Closed, 2);
        }
        for dead in [&first, &second] {
            bench.end_worker(dead);
        }
        if has_ended {
            bench.open("client", Open { attach, ..open(1, 3) });
        }
        assert_eq!(started(&mut bench), [1], "has ended: {has_ended}");
    }
}

/// New brokers for a Hit 1 that ran nothing on its first worker, which died, and then started over on [`WORKER`] with
/// attach number 2. Each has learnt of that death before the second slot registers, and has an idle slot.
fn successors_after_a_restart(leases: &[LeaseRecord], second: &LastHit) -> Vec<Bench> {
    let unused = LastHit {
        started: 0,
        answered: 0,
        ..last_hit(key(1), None)
    };
    let mut benches = Vec::new();
    // Rule L21: a dead worker counts as alive until the processes of its handlers are gone.
    for (has_handlers, is_read_first) in [(false, false), (false, true), (true, false), (true, true)] {
        let first = WorkerState {
            member: WorkerInstance::new(WorkerId(2), Incarnation(1)),
            ..worker_state(has_handlers, Some(unused.clone()))
        };
        let mut files = [worker_state(true, Some(second.clone())), first.clone()];
        if is_read_first {
            files.reverse();
        }
        let mut bench = successor(leases, &files);
        if has_handlers {
            bench.end_worker(&first);
        }
        add_worker(&mut bench, 3);
        bench.sent();
        benches.push(bench);
    }
    benches
}

/// Rules O3 and L19.
#[test]
fn a_new_broker_does_not_end_a_restarted_hit_because_its_first_worker_has_died() {
    let restarted = LastHit {
        attach: Attach(2),
        ..last_hit(key(1), None)
    };
    for mut bench in successors_after_a_restart(&[lease_record(1, 1, 0)], &restarted) {
        bench.route("client", Command::KeepAlive, 2);
        assert_eq!(bench.sent(), [] as [&str; 0], "the second slot has not registered yet");
        bench.receive("control", Message::Register(register(0, None)));
        bench.register_with("slot", restarted.clone());
        bench.sent();
        bench.route("client", Command::KeepAlive, 2);
        assert_eq!(bench.sent(), ["KEEPALIVE to slot"]);
    }
}

/// Rules O3 and O4: the Hit has ended on the second slot, but its client has received nothing and repeats its OPEN.
#[test]
fn a_new_broker_does_not_run_a_restarted_hit_again_because_its_first_worker_ran_nothing() {
    let attach = Attach(2);
    let ended = LastHit {
        attach,
        ..last_hit(key(1), Some(ClosedReason::HandlerEnded))
    };
    let leases = [lease_record(1, 1, 0), lease_record(2, 1, 1)];
    let slot_is_idle = (&leases[..1], ended, "CLOSED (HandlerEnded) to client");
    let slot_has_next_hit = (&leases[..], last_hit(key(2), None), "CLOSED (Done) to client");
    for (leases, last, answer) in [slot_is_idle, slot_has_next_hit] {
        for mut bench in successors_after_a_restart(leases, &last) {
            bench.open("client", Open { attach, ..open(1, 3) });
            bench.receive("control", Message::Register(register(0, None)));
            bench.register_with("slot", last.clone());
            assert_eq!(bench.sent(), [answer]);
        }
    }
}

/// The connection of a client ends with its process.
#[test]
fn a_client_that_died_in_the_queue_does_not_keep_its_slot() {
    for (has_request, is_closed) in [(false, true), (true, false)] {
        let mut bench = Bench::new();
        bench.register("slot", 1, None);
        let mut request = open(1, 1);
        if has_request {
            request.packet.segments = vec![message::Segment {
                channel: message::Channel::Body,
                length: 0,
                end: None,
            }];
        }
        bench.open("client", request);
        bench.route("slot", Command::Opened, 1);
        bench.sent();
        let lost = |bench: &mut Bench| {
            bench
                .machine
                .on_opened_undelivered(bench.now, peer("client"), key(1), &mut bench.out);
            bench.sent()
        };
        assert_eq!(!lost(&mut bench).is_empty(), is_closed);
        // For a running Hit, OPENED only answers the broker's query, and the client may be a listener that has exited.
        bench.route("slot", Command::Opened, 1);
        bench.sent();
        assert_eq!(lost(&mut bench), [] as [&str; 0]);
    }
}

#[test]
fn a_new_hit_goes_to_the_least_busy_worker() {
    let mut bench = Bench::new();
    for number in 1..=4 {
        bench.register(&format!("slot{number}"), number, None);
    }
    add_worker(&mut bench, 2);
    add_worker(&mut bench, 3);
    let mut workers = Vec::new();
    for hit in 1..=6 {
        bench.open("client", open(hit, 1));
        let lease = bench.machine.leasing.leases.get(key(hit)).expect("a lease");
        workers.push(lease.slot().0.worker.0);
    }
    let idle_first: BTreeSet<u32> = workers[..3].iter().copied().collect();
    assert_eq!((idle_first.len(), &workers[3..]), (3, &[1, 1, 1][..]), "{workers:?}");
}

/// The client gets another slot, or learns immediately that there is none here.
#[test]
fn a_client_that_does_not_wait_is_not_queued_when_a_slot_declines() {
    for (slots, answer) in [(1, "PLACEMENT (Busy) to client"), (2, "OPEN to idle")] {
        let mut bench = Bench::new();
        bench.register("slot", 1, None);
        let without_waiting = open(1, 1).with(|open| open.search.queue = false);
        bench.open("client", without_waiting);
        if slots == 2 {
            bench.register("idle", 2, None);
        }
        bench.sent();
        bench.receive("slot", declined(1, DeclineReason::Busy, Some(key(9))));
        assert_eq!(bench.sent(), [answer]);
        assert_eq!(bench.machine.counts().queued, 0);
    }
}

/// Otherwise the broker would count slots that do not exist.
#[test]
fn a_connection_can_register_only_one_slot() {
    let mut bench = Bench::new();
    bench.register("slot", 1, None);
    bench.open("client", open(1, 1));
    let other = |incarnation| Register {
        incarnation: Incarnation(incarnation),
        ..testing::register(2, 1)
    };
    bench.out.clear();
    bench.receive("slot", Message::Register(other(1)));
    let refused = Action::Send(peer("slot"), Message::Disconnect(Disconnect::Unexpected));
    assert_eq!(bench.out, [refused]);
    bench.receive("slot'", Message::Register(other(2)));
    bench.route("slot", Command::Opened, 1);
    bench.receive("slot", deregister(1));
    let pools: Vec<_> = bench
        .machine
        .shared
        .registry
        .pools(bench.now, INTERVAL * 3)
        .into_values()
        .collect();
    assert_eq!(pools, [AdvertisedSlots { slots: 1, idle: 1 }]);
}

/// The files that reserve the number were removed.
#[test]
fn two_living_workers_with_the_same_number_are_distinguished() {
    let mut bench = Bench::new();
    bench.register("control", 0, None);
    bench.register("slot", 1, None);
    bench.open("client", open(1, 1));
    bench.route("slot", Command::Opened, 1);
    bench.out.clear();
    let another = Register {
        incarnation: Incarnation(2),
        pid: 11,
        ..register(1, None)
    };
    bench.receive("slot'", Message::Register(another));
    let concerns_the_first = |action: &Action| {
        matches!(action, Action::Unwatch(_)) || matches!(action, Action::Send(to, _) if *to == peer("client"))
    };
    assert!(!bench.out.iter().any(concerns_the_first), "{:?}", bench.out);
    assert_eq!((bench.machine.hits(), bench.machine.workers().count()), (1, 2));

    let second = WorkerInstance::new(WorkerId(1), Incarnation(2));
    bench.machine.on_worker_died(bench.now, second, None, &mut bench.out);
    assert!(
        bench
            .machine
            .workers()
            .eq([WorkerInstance::new(WorkerId(1), Incarnation(1))])
    );
    bench.forwarded.clear();
    bench.route("client", Command::Data, 1);
    assert_eq!(bench.forwarded, [(peer("slot"), Command::Data)]);
}

#[test]
fn a_slot_can_only_report_its_own_state() {
    let mut bench = successor(&[], &[worker_state(true, None)]);
    bench.register("slot", 1, None);
    bench.sent();
    for (number, expected) in [(1, &["STATE to client"][..]), (2, &[])] {
        bench.receive(
            "slot",
            Message::State(message::State {
                slot: SlotId::new(WORKER.worker, number),
                path: peer("client").to_path(),
                ..Default::default()
            }),
        );
        assert_eq!(bench.sent(), expected, "slot {number}");
    }
}

/// Otherwise it would be in two queues, and block the first one.
#[test]
fn a_waiting_client_cannot_change_its_pool() {
    let mut bench = Bench::new();
    bench.open("client", open(1, 1));
    let elsewhere = open(1, 2).with(|open| open.terms.pool = "other".to_owned());
    bench.open("client", elsewhere);
    bench.open("client'", open(2, 1));
    bench.register("slot", 1, None);
    bench.register("slot'", 2, None);
    let expected = BrokerCounts {
        registered: 2,
        leased: 2,
        queued: 0,
        ended: 0,
    };
    assert_eq!(bench.machine.counts(), expected, "both are served");
}

/// Without a client, the slot could not answer, and no client's silence would end the Hit.
#[test]
fn an_open_with_attach_number_0_is_refused() {
    let mut bench = Bench::new();
    bench.register("slot", 1, None);
    let without_client = Open {
        attach: Attach::NONE,
        ..open(1, 1)
    };
    bench.sent();
    bench.open("client", without_client);
    assert_eq!(
        (bench.sent(), bench.machine.hits()),
        (vec!["DISCONNECT to client".to_owned()], 0)
    );
}

/// The layout changed while no broker was running.
#[test]
fn a_reported_hit_ends_if_its_owner_has_lost_the_permission() {
    for (owner, ends) in [("web", false), ("eve", true), ("", false)] {
        let mut bench = Bench::new();
        bench.admit("web", AccessRole::Client, None);
        let found = LastHit {
            owner: owner.to_owned(),
            ..last_hit(key(1), None)
        };
        bench.sent();
        bench.register_with("slot", found);
        let sent = bench.sent();
        assert_eq!(sent.contains(&"CLOSE to slot".to_owned()), ends, "{owner:?}: {sent:?}");
    }
}

/// Otherwise the guest could get this number of Hits from each new broker.
#[test]
fn a_new_broker_keeps_the_limit_of_a_guests_hits() {
    let mut bench = successor(&[], &[worker_state(true, Some(last_hit(key(2), None)))]);
    let web_key = bench.admit("web", AccessRole::Client, Some(1));
    let ask = |bench: &mut Bench| {
        bench.receive_open("client", web_key, open(1, 1));
        bench.sent()
    };
    assert_eq!(
        ask(&mut bench),
        [] as [&str; 0],
        "the owner of the running Hit is unknown"
    );
    let found = LastHit {
        owner: "web".to_owned(),
        ..last_hit(key(2), None)
    };
    bench.register_with("slot", found);
    bench.sent();
    let sent = ask(&mut bench);
    assert!(sent.len() == 1 && sent[0].starts_with("PLACEMENT (Limit)"), "{sent:?}");
}

#[test]
fn a_guest_at_its_limit_learns_that_its_hit_has_ended_and_gets_no_slot_for_it() {
    // With an age, no slot has answered the client yet (rule N6).
    for age_ms in [0, 20_000] {
        let mut bench = Bench::new();
        let web_key = bench.admit("web", AccessRole::Client, Some(1));
        bench.register("slot", 1, None);
        bench.register("idle", 2, None);
        bench.receive_open("other", web_key, open(2, 1));
        bench.sent();
        let resume = Open {
            resume: true,
            age_ms,
            ..open(1, 2)
        };
        bench.receive_open("client", web_key, resume);
        let sent = bench.sent();
        assert!(sent.len() == 1 && sent[0].starts_with("CLOSED (Unknown)"), "{sent:?}");
        assert_eq!(bench.state(), "Unknown");
    }
}

/// A refused client tries other hosts, so a Hit that has a slot must end in another way.
#[test]
fn revoking_a_guest_refuses_only_its_waiting_clients() {
    let mut bench = Bench::new();
    let web_key = bench.admit("web", AccessRole::Client, None);
    bench.register("slot", 1, None);
    bench.receive_open("served", web_key, open(1, 1));
    bench.receive_open("waiting", web_key, open(2, 1));
    bench.open("local", open(3, 1));
    bench.sent();
    bench.admit("other", AccessRole::Client, None);
    let mut refusals = Vec::new();
    for action in &bench.out {
        if let Action::Send(to, Message::Placement(placement)) = action {
            refusals.push((*to, placement.hit, placement.refusal));
        }
    }
    assert_eq!(
        refusals,
        [(peer("waiting").public(), key(2), Some(RefusalReason::Forbidden))]
    );
}

#[test]
fn renaming_a_guest_does_not_refuse_its_waiting_clients() {
    let mut bench = Bench::new();
    let web_key = bench.admit("web", AccessRole::Client, None);
    bench.register("slot", 1, None);
    bench.open("local", open(2, 1));
    bench.receive_open("waiting", web_key, open(1, 1));
    bench.sent();
    let mut access = bench.machine.guests.access_mut().clone();
    access.get_mut(&web_key).unwrap().name = "shop".to_owned();
    bench.machine.set_access(access, &mut bench.out);
    let sent = bench.sent();
    assert!(sent.is_empty(), "{sent:?}");
}

/// The guest may only use the pool that it has named. The slot of the Hit had not registered yet.
#[test]
fn an_open_for_another_pool_does_not_get_a_reported_hit() {
    for (resume, age_ms) in [(true, 1000), (false, 0)] {
        let mut bench = successor(&[], &[worker_state(true, Some(last_hit(key(1), None)))]);
        let elsewhere = open(1, 2).with(|open| {
            open.terms.pool = "other".to_owned();
            open.resume = resume;
            open.age_ms = age_ms;
        });
        bench.open("client", elsewhere);
        bench.register("slot", 1, Some(key(1)));
        bench.sent();
        bench.route("slot", Command::Opened, 1);
        assert_eq!(
            bench.sent(),
            [] as [&str; 0],
            "the Hit has no client here, resume: {resume}"
        );
    }
}

/// A guest could claim any waiting time. Hosts are trusted.
#[test]
fn the_wait_of_a_guest_counts_from_its_first_open() {
    for (role, expected) in [
        (AccessRole::Client, [1, 2, 3]),
        (AccessRole::Operator, [1, 2, 3]),
        (AccessRole::Host, [2, 1, 3]),
    ] {
        let mut bench = Bench::new();
        let other = bench.admit("other", role, None);
        bench.open("client", open(1, 1));
        bench.advance(INTERVAL);
        let long = open(2, 1).with(|open| open.caller.waited_ms = 60_000);
        bench.receive_open("other", other, long.clone());
        bench.advance(INTERVAL);
        bench.open("client", open(3, 1));
        // The client repeats its OPEN, and keeps its place.
        let again = Open {
            attempt: Attempt(2),
            age_ms: 1000,
            ..long
        };
        bench.receive_open("other", other, again);
        assert_eq!(bench.hits_for_slots(3), expected.map(key), "{role}");
    }
}

/// All hosts that a name server lists can share one key.
#[test]
fn hosts_with_a_shared_key_take_turns() {
    let mut bench = Bench::new();
    let shared = bench.admit("zhit", AccessRole::Host, None);
    let owners = bench.machine.guests.access_mut().values_mut();
    owners.for_each(|owner| owner.is_shared = true);
    for (hit, host) in [(1, "zhit-0"), (2, "zhit-0"), (3, "zhit-0"), (4, "zhit-1"), (5, "")] {
        let host = host.to_owned();
        bench.receive_open(
            &format!("client{hit}"),
            shared,
            open(hit, 1).with(|open| open.source.host = host),
        );
    }
    let queue = bench.machine.leasing.queue();
    assert_eq!(queue.count_of("zhit"), 5);
    let waiting = queue.longest(bench.now, 9).into_iter();
    let origins: Vec<String> = waiting.map(|client| client.origin).collect();
    assert_eq!(origins, ["zhit-0", "zhit-0", "zhit-0", "zhit-1", "zhit"]);
    assert_eq!(bench.hits_for_slots(5), [1, 4, 5, 2, 3].map(key));
}

/// The work for each OPEN of a guest, and for each REGISTER, must not grow with the number of Hits.
#[test]
fn the_hits_of_a_guest_are_counted_without_reading_other_hits() {
    const HITS: u8 = 100;
    let mut bench = Bench::new();
    let web_key = bench.admit("web", AccessRole::Client, Some(u32::from(HITS) + 2));
    let ask = |bench: &mut Bench, hit| bench.receive_open(&format!("web{hit}"), web_key, open(hit, 1));
    for number in 1..=HITS {
        bench.register(&format!("slot{number}"), number.into(), None);
        ask(&mut bench, number);
    }
    assert_eq!(bench.machine.hits(), usize::from(HITS));
    OWNER_READS.set(0);
    ask(&mut bench, HITS + 1);
    let owner = "web".to_owned();
    let with_owner = LastHit {
        owner,
        ..last_hit(key(1), None)
    };
    bench.register_with("slot1", with_owner);
    assert!(
        OWNER_READS.get() < 10,
        "{} of {HITS} leases were read",
        OWNER_READS.get()
    );
    // The counts are right while Hits wait, and after they have ended.
    ask(&mut bench, HITS + 2);
    bench.out.clear();
    ask(&mut bench, HITS + 3);
    let refused = |bench: &mut Bench| {
        let sent = std::mem::take(&mut bench.out).into_iter();
        let refusals = sent.filter_map(|action| match action {
            Action::Send(_, Message::Placement(placement)) => placement.refusal,
            _ => None,
        });
        refusals.collect::<Vec<_>>()
    };
    assert_eq!(refused(&mut bench), [RefusalReason::Limit]);
    // A repeated OPEN does not count as another Hit.
    ask(&mut bench, HITS + 2);
    assert_eq!(refused(&mut bench), []);
    bench.register("slot", 1, Some(key(1)));
    bench.route("slot", Command::Closed, 1);
    ask(&mut bench, HITS + 3);
    assert_eq!(refused(&mut bench), [], "a Hit has ended, so another one is allowed");
}

/// The broker did not know yet whether the Hit runs.
#[test]
fn a_postponed_open_of_a_guest_keeps_its_place() {
    let mut bench = successor(&[lease_record(1, 1, 0)], &[worker_state(true, None)]);
    let web_key = bench.admit("web", AccessRole::Client, None);
    for attempt in 2..=3 {
        bench.receive_open("web", web_key, open(1, attempt));
        bench.advance(INTERVAL / 4);
        // One client sends OPEN before the guest repeats its OPEN, and another client after that.
        bench.open("client", open(attempt as u8, 1));
    }
    assert_eq!(
        bench.hits_for_slots(3),
        [2, 1, 3].map(key),
        "the first slot became idle before the Hit was resolved"
    );
}

#[test]
fn a_guest_reports_waiting_callers_only_for_its_pools() {
    use crate::protocol::message::{BacklogReport, PoolQueue};
    let mut report = BacklogReport {
        listener: 7,
        ..BacklogReport::default()
    };
    let queue = |pool: &str| PoolQueue {
        pool: pool.to_owned(),
        waiting: 3,
    };
    report.usage.queues = vec![queue("default"), queue("forbidden")];
    let message = Message::Backlog(report);
    let mut bench = Bench::new();
    let from = peer("web").public();
    let key = bench.admit("web", AccessRole::Client, None);
    bench
        .machine
        .on_public_message(bench.now, from, Some(key), message, &mut bench.out);
    let counted: Vec<_> = bench.machine.shared.backlogs.lengths().cloned().collect();
    assert_eq!(counted, [queue("default")]);
}
