use super::*;
use crate::broker::testing::{INTERVAL, config, peer, receive};
use crate::broker::{Action, EarlierState, Machine, testing};
use crate::protocol::message::{Check, LastHit, Message, Ping, Register};
use crate::protocol::{Attach, HitKey, Incarnation, WorkerId};

const STARTED_AT: Moment = Moment::from_micros(1_000_000_000);
const ID: BroadcastId = BroadcastId([3; 16]);

fn member(number: u32) -> WorkerInstance {
    WorkerInstance::new(WorkerId(number), Incarnation(u64::from(number) + 100))
}

fn state(number: u32, alive: bool, broadcasts: &[(u8, bool)]) -> WorkerState {
    let ran = |(id, over): &(u8, bool)| RanBroadcast {
        id: BroadcastId([*id; 16]),
        over: *over,
    };
    WorkerState {
        member: member(number),
        pid: 40 + number,
        start_ticks: 1,
        alive,
        pool: if number == 3 { "other" } else { "default" }.to_owned(),
        broadcasts: broadcasts.iter().map(ran).collect(),
        ..WorkerState::default()
    }
}

/// A new broker that has read these state files.
fn successor(workers: &[WorkerState], complete: bool) -> Machine {
    let mut machine = Machine::new(STARTED_AT, config("alpha", 10));
    let found = EarlierState {
        leases: &[],
        known_since: Moment::ZERO,
        workers,
        complete,
    };
    machine.recover(STARTED_AT, &found, &mut Vec::new());
    machine
}

fn register(machine: &mut Machine, now: Moment, number: u32) {
    let register = Register {
        incarnation: member(number).incarnation,
        ..testing::register(number, 0)
    };
    receive(machine, now, peer("control"), Message::Register(register));
}

/// The workers that the broker lists, or `None` if it does not answer.
fn roster(machine: &mut Machine, now: Moment) -> Option<Vec<WorkerInstance>> {
    let pool = Some("default".to_owned());
    let out = receive(machine, now, peer("issuer"), Message::Roll(Roll { id: ID, pool }));
    out.into_iter().find_map(|action| match action {
        Action::Send(_, Message::Roster(roster)) => Some(roster.members.iter().map(|one| one.member).collect()),
        _ => None,
    })
}

fn ping(machine: &mut Machine, now: Moment) -> Vec<(WorkerId, u32)> {
    let out = receive(machine, now, peer("issuer"), Message::Ping(Ping { nonce: 1 }));
    let [Action::Send(_, Message::Pong(pong))] = &out[..] else {
        panic!("{out:?}");
    };
    assert_eq!(pong.workers_total as usize, pong.workers.len());
    pong.workers
        .iter()
        .map(|worker| (worker.worker, worker.silent_ms))
        .collect()
}

/// Its process has registered again, as another worker.
#[test]
fn a_worker_that_has_left_is_not_expected_even_if_its_process_lives() {
    for left in [false, true] {
        let worker = WorkerState {
            left,
            ..state(1, true, &[])
        };
        assert_eq!(successor(&[worker], true).members.expects(member(1)), !left);
    }
}

/// Rule B1: a new broker knows living workers from their state files, and lists them.
#[test]
fn a_roster_includes_workers_that_have_not_registered_yet() {
    let workers = [
        state(1, true, &[]),
        state(2, true, &[]),
        state(3, true, &[]),
        state(4, false, &[]),
    ];
    let mut machine = successor(&workers, true);
    // In the first interval, these workers may still register. Until then, they cannot be asked.
    assert_eq!(roster(&mut machine, STARTED_AT + INTERVAL / 2), None);
    register(&mut machine, STARTED_AT + INTERVAL / 2, 1);
    for quarter in 3..=12 {
        machine.on_tick(STARTED_AT + INTERVAL / 4 * quarter, &mut Vec::new());
    }
    let now = STARTED_AT + INTERVAL * 3;
    assert_eq!(roster(&mut machine, now), Some(vec![member(1), member(2)]));
    let seen = ping(&mut machine, now);
    assert_eq!(seen, [(WorkerId(1), 2500), (WorkerId(2), 3000), (WorkerId(3), 3000)]);
    // The second worker dies.
    machine.on_worker_died(now, member(2), None, &mut Vec::new());
    assert_eq!(roster(&mut machine, now), Some(vec![member(1)]));
    assert_eq!(ping(&mut machine, now).len(), 2);
}

#[test]
fn a_roster_is_delayed_only_while_workers_may_still_register() {
    let mut machine = successor(&[state(1, true, &[])], true);
    register(&mut machine, STARTED_AT, 1);
    assert_eq!(roster(&mut machine, STARTED_AT), Some(vec![member(1)]));
    assert_eq!(roster(&mut successor(&[], true), STARTED_AT), Some(vec![]));
    // The state file of a worker is missing, so the broker waits until it could have registered.
    let mut machine = successor(&[], false);
    let mut pass = |until| {
        for quarter in 1..=until * 4 {
            machine.on_tick(STARTED_AT + INTERVAL / 4 * quarter, &mut Vec::new());
        }
        roster(&mut machine, STARTED_AT + INTERVAL * until)
    };
    assert_eq!(pass(2), None);
    assert_eq!(pass(3), Some(vec![]));
}

/// Rule B2: the state file of a dead worker shows which broadcasts it ran.
#[test]
fn the_broker_reports_whether_a_dead_worker_ran_a_broadcast() {
    let many: Vec<(u8, bool)> = (100..163).map(|id| (id, true)).collect();
    let check = |machine: &mut Machine| {
        let members = vec![member(1)];
        let check = Message::Check(Check { id: ID, members });
        receive(machine, STARTED_AT, peer("issuer"), check)
    };
    for (broadcasts, ran) in [
        (&[(3, false)][..], Ran::Begun),
        (&[(3, true), (4, false)], Ran::Over),
        (&[(4, true)], Ran::NotBegun),
        (&many, Ran::Unknown),
    ] {
        for at_once in [true, false] {
            let mut machine = successor(&[state(1, !at_once, broadcasts)], true);
            if !at_once {
                register(&mut machine, STARTED_AT, 1);
                let dead = state(1, false, broadcasts);
                machine.on_process_ended(member(1));
                assert!(
                    check(&mut machine).is_empty(),
                    "the broker must read the state file before it answers"
                );
                machine.on_worker_died(STARTED_AT, member(1), Some(&dead), &mut Vec::new());
            }
            let out = check(&mut machine);
            let [Action::Send(_, Message::Condition(gone))] = &out[..] else {
                panic!("{out:?}");
            };
            assert_eq!((gone.fate, gone.ran), (Some(Fate::Died), ran));
        }
    }
}

/// Each worker keeps at least one slot, and a slot with a Hit always registers.
#[test]
fn a_limited_broker_refuses_slots_and_counts_them() {
    let mut machine = successor(&[], true);
    machine.limit_slots(3);
    let mut register = |worker: u32, number: u32, has_hit: bool, leaves: bool| {
        let hit = LastHit {
            listener: 0,
            key: HitKey::from_bytes([worker as u8; 16]),
            attach: Attach(1),
            ttl_ms: 15_000,
            started: 1,
            answered: 0,
            over: None,
            owner: String::new(),
            cause: String::new(),
        };
        let register = Register {
            incarnation: member(worker).incarnation,
            last: has_hit.then_some(hit),
            leaves,
            ..testing::register(worker, number)
        };
        let from = peer(&format!("{worker}/{number}"));
        let out = receive(&mut machine, STARTED_AT, from, Message::Register(register));
        let refused = Message::Disconnect(Disconnect::TooMany);
        let is_refused = out
            .iter()
            .any(|action| matches!(action, Action::Send(_, message) if *message == refused));
        (is_refused, machine.refused_slots())
    };
    for number in 0..3 {
        assert_eq!(register(1, number, false, false), (false, 0), "slot {number}");
    }
    assert_eq!(register(1, 3, false, false), (true, 1));
    assert_eq!(register(1, 3, false, false), (true, 1), "the same slot again");
    assert_eq!(register(2, 0, false, false), (false, 1), "a control thread");
    assert_eq!(register(2, 1, false, false), (false, 1), "the first slot of a worker");
    assert_eq!(register(2, 2, false, false), (true, 2));
    assert_eq!(register(2, 2, true, false), (false, 1), "a slot with a Hit");
    assert_eq!(register(1, 0, false, true), (false, 0), "its worker leaves");
}
