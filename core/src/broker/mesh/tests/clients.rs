//! Tests of clients that use a broker of another host.

use std::assert_matches;

use super::super::*;
use super::tests::{Bench, add_worker};
use crate::broker::Machine;
use crate::broker::testing::{INTERVAL, config, peer, receive};
use crate::protocol::message::{
    AckPoint, Data, Direction, KeepAlive, Open, Packet, ProcessIdentity, Records, RefusalReason, Source, Terms,
    Withdraw,
};
use crate::protocol::mutation::{Bug, assert_broken_by};
use crate::protocol::{Attach, Attempt, HitKey};

pub(super) fn open() -> Open {
    Open {
        hit: HitKey::from_bytes([9; 16]),
        attach: Attach(1),
        attempt: Attempt(1),
        terms: Terms {
            ttl_ms: 15_000,
            pool: "default".to_owned(),
            ..Terms::default()
        },
        source: Source {
            process: Some(ProcessIdentity {
                pid: 7,
                namespace: 1,
                start_ticks: 8,
            }),
            ..Source::default()
        },
        ..Open::default()
    }
}

/// The broker forwards messages between this client and its slot, as it does for local clients.
#[test]
fn a_client_from_another_host_is_served() {
    let client = peer("client").public();
    let now = Moment::from_micros(1_000_000);
    let machine = &mut Machine::new(now, config("beta", 10));
    let out = receive(machine, now, client, Message::Open(open()));
    assert_matches!(&out[..], [Action::Send(to, Message::Placement(placement))]
            if *to == client && placement.refusal == Some(RefusalReason::NoWorker));
    add_worker(machine, now, 1);
    let mut out = receive(machine, now, client, Message::Open(open()));
    let lease = out.iter().find_map(|action| match action {
        Action::Send(to, Message::Open(lease)) if *to == peer("slot1") => Some(lease.clone()),
        _ => None,
    });
    assert_eq!(lease.expect("a lease").source.process, None, "it is on another host");
    let hit = HitKey::from_bytes([9; 16]);
    let keep_alive = Message::KeepAlive(KeepAlive {
        hit,
        attach: Attach(1),
        ack: AckPoint::default(),
    });
    assert_eq!(
        machine.route(now, client, keep_alive.head(), &mut out),
        Some(peer("slot1"))
    );
    let ack = Message::Data(Data {
        hit,
        attach: Attach(1),
        direction: Direction::ToClient,
        packet: Packet::default(),
        gap: false,
    });
    assert_eq!(machine.route(now, peer("slot1"), ack.head(), &mut out), Some(client));
    // Only slots may send messages to clients.
    out.clear();
    assert_eq!(machine.route(now, client, ack.head(), &mut out), None);
    assert_eq!(
        out,
        [Action::Send(client, Message::Disconnect(Disconnect::NotRegistered))]
    );
}

/// Only clients that would use another host are sent there. The others keep their places.
#[test]
fn a_client_in_the_queue_is_sent_to_an_idle_slot_of_another_host() {
    let mut bench = Bench::new();
    bench.advance(INTERVAL);
    let open_hit = |number: u8, moves: bool| {
        Message::Open(open().with(|open| {
            open.hit = HitKey::from_bytes([number; 16]);
            open.search.queue = true;
            open.search.moves = moves;
        }))
    };
    let now = bench.now;
    for (number, moves) in [(1, false), (2, true), (3, false)] {
        receive(&mut bench.machines[0], now, peer("client"), open_hit(number, moves));
    }
    add_worker(&mut bench.machines[1], now, 1);
    bench.sent.clear();
    bench.advance(INTERVAL);
    let full = bench.sent.iter().filter_map(|(at, _, message)| match message {
        Message::Placement(full) if *at == 0 => Some(full),
        _ => None,
    });
    let full: Vec<_> = full.collect();
    assert_eq!(full.len(), 1, "one slot, one client");
    assert_eq!(full[0].hit, HitKey::from_bytes([2; 16]));
    assert_eq!((full[0].hints[0].host.as_str(), full[0].hints[0].idle), ("beta", 1));
    assert_eq!(bench.machines[0].counts().queued, 2, "the other clients still wait");
    // The client has repeated its OPEN before the refusal arrived. It now goes to the other host.
    receive(&mut bench.machines[0], bench.now, peer("client"), open_hit(2, true));
    assert_eq!(
        bench.machines[0].counts().queued,
        2,
        "the client must not be queued again"
    );
}

/// Even if all slots of the other host are busy, the client should wait there.
#[test]
fn a_client_that_waits_on_a_host_without_workers_learns_which_host_has_some() {
    let mut bench = Bench::new();
    bench.advance(INTERVAL * 4);
    let request = open().with(|open| {
        open.search.queue = true;
        open.search.moves = true;
    });
    let now = bench.now;
    receive(&mut bench.machines[0], now, peer("client"), Message::Open(request));
    add_worker(&mut bench.machines[1], now, 1);
    let other = Open {
        hit: HitKey::from_bytes([8; 16]),
        ..open()
    };
    receive(&mut bench.machines[1], now, peer("other"), Message::Open(other));
    bench.sent.clear();
    bench.advance(INTERVAL);
    let full = bench.sent.iter().find_map(|(at, _, message)| match message {
        Message::Placement(full) if *at == 0 => Some(full),
        _ => None,
    });
    let full = full.expect("a refusal");
    assert_eq!(full.refusal, Some(RefusalReason::NoWorker));
    assert_eq!((full.hints[0].host.as_str(), full.hints[0].idle), ("beta", 0));
}

/// After a host is gone, another host with the same key can take over its address.
#[test]
fn a_client_that_wants_the_earlier_host_of_this_address_is_refused() {
    let (client, now) = (peer("client").public(), Moment::from_micros(1_000_000));
    let machine = &mut Machine::new(now, config("web-1", 10));
    add_worker(machine, now, 1);
    let mut refusal = |wanted_host: &str| {
        let wanted_host = wanted_host.to_owned();
        let out = receive(
            machine,
            now,
            client,
            Message::Open(open().with(|open| open.search.wanted_host = wanted_host)),
        );
        out.iter().find_map(|action| match action {
            Action::Send(to, Message::Placement(placement)) if *to == client => placement.refusal,
            _ => None,
        })
    };
    assert_eq!(refusal("web-0"), Some(RefusalReason::Leaving));
    assert_eq!(refusal("web-1"), None);
}

/// Rule E2. This broker's records say nothing about what ran on the earlier host.
#[test]
fn a_withdrawal_for_the_earlier_host_of_this_address_gets_no_proof() {
    assert_broken_by(Bug::StrangerConfirms, || {
        let (client, mut now) = (peer("client").public(), Moment::from_micros(1_000_000));
        let machine = &mut Machine::new(now, config("web-1", 10));
        // A broker that has just started confirms no WITHDRAW.
        for _ in 0..4 {
            now += INTERVAL;
            machine.on_tick(now, &mut Vec::new());
        }
        let withdraw = Withdraw {
            hit: open().hit,
            attempt: Attempt(1),
            needs_proof: true,
            wanted_host: "web-0".to_owned(),
        };
        let out = receive(machine, now, client, Message::Withdraw(withdraw));
        let records = out.iter().find_map(|action| match action {
            Action::Send(to, Message::Placement(placement)) if *to == client => placement.records,
            _ => None,
        });
        records.expect("the broker answers") == Records::OfOtherHost
    });
}
