//! Time that the broker's state machine needs for a message and for a whole Hit, with few and many slots.

use std::time::Duration;

use criterion::{BatchSize, Criterion, criterion_group, criterion_main};
use zhit_core::broker::{Action, Config, Machine};
use zhit_core::protocol::head::{Command, Head};
use zhit_core::protocol::mesh::LayoutDigest;
use zhit_core::protocol::message::{AckPoint, Direction, Open, Packet, Register, Search, Terms};
use zhit_core::protocol::{Attach, Attempt, DirId, HitKey, Incarnation, Message, Moment, Peer, SlotId, Term, WorkerId};

const INTERVAL: Duration = Duration::from_secs(1);
const SLOTS_OF_WORKER: u32 = 1000;

fn peer(kind: u8, number: u32) -> Peer {
    let [a, b, c, d] = number.to_be_bytes();
    Peer::from_routing_id(&[kind, a, b, c, d]).expect("five bytes")
}

/// The peer of a slot. The numbers count the slots of all workers.
fn slot(number: u32) -> Peer {
    peer(b's', number)
}

fn register(worker: u32, number: u32, slots: u32) -> Message {
    Message::Register(Register {
        slot: SlotId {
            worker: WorkerId(worker),
            number,
        },
        incarnation: Incarnation(1),
        pid: worker,
        pool: "default".to_owned(),
        slots,
        term: Term(2),
        ..Register::default()
    })
}

fn open(key: HitKey) -> Message {
    Message::Open(Open {
        hit: key,
        attach: Attach(1),
        attempt: Attempt(1),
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
            ttl_ms: 15_000,
            pool: "default".to_owned(),
            ..Terms::default()
        },
        search: Search {
            queue: true,
            ..Search::default()
        },
        ..Open::default()
    })
}

/// A broker that has served for a while, with this many idle slots. Each worker also registers its control thread, as
/// number 0.
fn broker(slots: u32) -> (Machine, Moment) {
    let started_at = Moment::from_micros(1_000_000);
    let config = Config {
        host: "alpha".to_owned(),
        pid: 1,
        term: Term(2),
        dir: DirId([1; 16]),
        interval: INTERVAL,
        liveness: 3,
        patience: INTERVAL * 5,
        started_by_worker: false,
    };
    let mut machine = Machine::new(started_at, config);
    machine.set_other_hosts(started_at, LayoutDigest::default(), []);
    let now = started_at + INTERVAL * 10;
    let mut out = Vec::new();
    machine.on_tick(now, &mut out);
    for number in 0..slots {
        let (worker, place) = (1 + number / SLOTS_OF_WORKER, number % SLOTS_OF_WORKER);
        if place == 0 {
            machine.on_message(now, peer(b'w', worker), register(worker, 0, SLOTS_OF_WORKER), &mut out);
        }
        machine.on_message(
            now,
            slot(number),
            register(worker, place + 1, SLOTS_OF_WORKER),
            &mut out,
        );
    }
    machine.on_tick(now, &mut out);
    (machine, now)
}

fn head(command: Command, to_slot: bool, key: HitKey) -> Head {
    Head {
        command,
        direction: if to_slot {
            Direction::ToSlot
        } else {
            Direction::ToClient
        },
        hit: key,
        attach: Attach(1),
        attempt: Attempt(1),
    }
}

/// Leases a slot for this Hit, and sends the slot's answer to the client. Returns the slot.
fn lease(machine: &mut Machine, now: Moment, key: HitKey) -> Peer {
    let mut out = Vec::new();
    machine.on_message(now, peer(b'c', 1), open(key), &mut out);
    let leased = out.iter().find_map(|action| match action {
        Action::Send(to, Message::Open(_)) => Some(*to),
        _ => None,
    });
    let slot = leased.expect("an idle slot");
    let to = machine.route(now, slot, head(Command::Opened, false, key), &mut out);
    assert_eq!(to, Some(peer(b'c', 1)), "the client gets the slot's answer");
    slot
}

fn release(machine: &mut Machine, now: Moment, key: HitKey, slot: Peer) {
    let mut out = Vec::new();
    machine.route(now, peer(b'c', 1), head(Command::Close, true, key), &mut out);
    machine.route(now, slot, head(Command::Closed, false, key), &mut out);
}

fn forwarding(criterion: &mut Criterion) {
    for (slots, many) in [(10, "10"), (10_000, "10,000")] {
        let (mut machine, now) = broker(slots);
        let key = HitKey::from_bytes([1; 16]);
        let served_by = lease(&mut machine, now, key);
        let (there, back) = (head(Command::Data, true, key), head(Command::Data, false, key));
        let mut out = Vec::new();
        criterion.bench_function(&format!("request and reply forwarded, {many} slots"), |bench| {
            bench.iter(|| {
                let to = machine.route(now, peer(b'c', 1), there, &mut out);
                (to, machine.route(now, served_by, back, &mut out))
            });
        });
        assert!(out.is_empty(), "the broker must only forward: {out:?}");
        // The broker's loop does this in each turn, usually before anything is due.
        criterion.bench_function(&format!("a tick before its time, {many} slots"), |bench| {
            bench.iter(|| machine.on_tick(now, &mut out));
        });
    }
}

fn leasing(criterion: &mut Criterion) {
    for (slots, many) in [(10, "10"), (10_000, "10,000")] {
        let (mut machine, now) = broker(slots);
        let mut number = 0_u128;
        criterion.bench_function(&format!("open, lease, release, {many} slots"), |bench| {
            bench.iter_batched(
                || {
                    number += 1;
                    HitKey::from_bytes(number.to_be_bytes())
                },
                |key| {
                    let slot = lease(&mut machine, now, key);
                    release(&mut machine, now, key, slot);
                },
                BatchSize::SmallInput,
            );
        });
    }
}

criterion_group!(benches, forwarding, leasing);
criterion_main!(benches);
