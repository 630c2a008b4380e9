//! Tests of state files. Some writers die after a number of stores.

use std::assert_matches;
use std::collections::BTreeSet;
use std::time::Duration;

use zhit_core::protocol::ids::{Attach, BroadcastId, HitKey, Incarnation, Term, WorkerId, WorkerInstance};
use zhit_core::protocol::limits::{BROADCASTS_IN_STATE_FILE, LEASES_KEPT, SERVERS_IN_STATE_FILE, WARM_MAX};
use zhit_core::protocol::message::ClosedReason;
use zhit_core::state::{LeaseRecord, RanBroadcast, SlotState, Step, WorkerState};

use super::*;
use crate::os::mapped::STORES_LEFT;
use crate::runtime::tests::opened;
use crate::runtime::{HostLock, Presence, Role, Workers};

const MEMBER: WorkerInstance = WorkerInstance::new(WorkerId(1), Incarnation(7));

fn worker_info() -> WorkerInfo {
    WorkerInfo {
        slots: 2,
        pool: "render-farm.7".to_owned(),
        votes: true,
    }
}

/// The file of a worker that dies after this many stores.
fn mortal(stores: usize) -> WorkerFile {
    STORES_LEFT.set(usize::MAX);
    let file = WorkerFile::in_memory(MEMBER.incarnation, &worker_info());
    STORES_LEFT.set(stores);
    file
}

fn state_of(file: &WorkerFile) -> WorkerState {
    file.state(MEMBER).expect("a worker's file")
}

fn key(number: u8) -> HitKey {
    HitKey::from_bytes([number; 16])
}

fn leased(number: u8) -> Step {
    Step::Leased {
        key: key(number),
        ttl: Duration::from_secs(15),
        attach: Attach(1),
    }
}

#[test]
fn the_record_of_a_hit_has_all_its_steps() {
    let file = mortal(usize::MAX);
    let slot = file.slot(2);
    assert_eq!(state_of(&file).slots, [SlotState::default(), SlotState::default()]);
    slot.write(leased(9));
    slot.write(Step::Started(1));
    slot.set_group(1234, 99);
    let read = state_of(&file).slots[1].clone();
    let last = read.last.unwrap();
    assert_eq!((last.key, last.started, last.answered, last.over), (key(9), 1, 0, None));
    assert_eq!(
        (last.ttl_ms, last.attach, read.group),
        (15_000, Attach(1), Some((1234, 99)))
    );
    slot.write(Step::Answered(1));
    slot.write(Step::Attached(Attach(2)));
    slot.write(Step::Ended(ClosedReason::ClientSilent));
    let read = state_of(&file).slots[1].clone();
    let last = read.last.unwrap();
    assert_eq!(
        (last.answered, last.attach, last.over),
        (1, Attach(2), Some(ClosedReason::ClientSilent))
    );
    assert_eq!((read.group, state_of(&file).pool), (None, "render-farm.7".to_owned()));
    assert_eq!(
        state_of(&file).slots[0],
        SlotState::default(),
        "the record of another slot"
    );
}

/// Rule L9. If the worker dies before a lease is complete, the Hit has not begun.
#[test]
fn a_worker_that_dies_between_two_stores_leaves_a_true_record() {
    let steps = [
        leased(1),
        Step::Started(1),
        Step::Answered(1),
        Step::Ended(ClosedReason::Done),
        leased(2),
        Step::Started(1),
        Step::Ended(ClosedReason::WorkerLeft),
        leased(3),
    ];
    let all = mortal(usize::MAX);
    let slot = all.slot(1);
    // The number of stores after which each step is complete.
    let whole: Vec<usize> = steps
        .iter()
        .map(|step| {
            slot.write(*step);
            usize::MAX - STORES_LEFT.get()
        })
        .collect();
    let stored = usize::MAX - STORES_LEFT.get();
    for stores in 0..=stored {
        let file = mortal(stores);
        let slot = file.slot(1);
        for step in steps {
            slot.write(step);
        }
        let done = whole.iter().filter(|whole| **whole <= stores).count();
        let last = state_of(&file).slots[0].last.clone();
        let Some(last) = last else {
            assert_matches!(done, 0 | 4 | 7, "none is known after {stores} stores");
            continue;
        };
        let number = (1..=3).find(|number| last.key == key(*number)).expect("one of them");
        let (leased_at, ended_at) = [(0, 3), (4, 6), (7, 8)][usize::from(number) - 1];
        assert!(
            done > leased_at && (last.over.is_some() || done <= ended_at),
            "{last:?} after {stores} stores"
        );
        assert_eq!(
            last.started > 0,
            number < 3 && done > leased_at + 1,
            "{last:?} after {stores} stores"
        );
    }
}

#[test]
fn damaged_files_are_refused_and_longer_ones_are_readable() {
    let file = mortal(usize::MAX);
    let numbers = |file: &WorkerFile| {
        (0..file.words().count())
            .map(|word| file.words().load(word))
            .collect::<Vec<_>>()
    };
    let now = numbers(&file);
    for (index, value) in [
        (0, 1),
        (1, 3),
        (1, u64::MAX),
        (2, 0),
        (2, u64::MAX),
        (3, 3),
        (3, u64::MAX),
    ] {
        let mut spoilt = now.clone();
        spoilt[index] = value;
        assert!(
            WorkerFile::parse(spoilt.into_iter().collect()).is_none(),
            "{index} {value}"
        );
    }
    // The next release adds a number to the header and to each record.
    file.slot(2).write(leased(9));
    let now = numbers(&file);
    let (header, record) = (now[1] as usize, now[2] as usize);
    let mut next = now[..header].to_vec();
    next.push(4711);
    now[header..]
        .chunks(record)
        .for_each(|slot| next.extend(slot.iter().copied().chain([4711])));
    (next[1], next[2]) = (header as u64 + 1, record as u64 + 1);
    let next = WorkerFile::parse(next.into_iter().collect()).expect("a worker's file");
    assert_eq!(state_of(&next), state_of(&file));
}

/// Rule O9: the broker kills these processes if their worker dies.
#[test]
fn the_file_names_the_process_groups_of_servers_and_spare_processes() {
    let file = mortal(usize::MAX);
    let servers = SERVERS_IN_STATE_FILE as u64;
    for number in 1..=servers + 1 {
        file.server_group(number).store(0, number);
    }
    let known = |file: &WorkerFile| state_of(file).groups.into_iter().map(|(group, _)| u64::from(group));
    let known_servers: BTreeSet<_> = known(&file).collect();
    assert!(known_servers.len() as u64 == servers && known_servers.contains(&(servers + 1)));
    let slot = file.slot(2);
    // There is one more place than spare processes, for the process that serves a Hit.
    for number in 0..=WARM_MAX {
        slot.group_ahead().expect("a place").store(0, 1000 + u64::from(number));
    }
    assert!(slot.group_ahead().is_none());
    assert_eq!(
        known(&file).filter(|group| *group >= 1000).count(),
        WARM_MAX as usize + 1
    );
    assert_eq!(state_of(&file).slots, [SlotState::default(), SlotState::default()]);
}

/// Rule B2: if a worker has died, its file says what it has run.
#[test]
fn the_file_names_the_last_broadcasts() {
    let file = mortal(usize::MAX);
    let id = |number: u8| BroadcastId([number; 16]);
    let most = BROADCASTS_IN_STATE_FILE as u8 - 1;
    for number in 1..=100 {
        file.begin_broadcast(id(number));
        let ran = state_of(&file).broadcasts;
        assert_eq!(ran.len(), usize::from(number.min(most)));
        assert_eq!(ran[0].id, id((number + 1).saturating_sub(most).max(1)));
        assert!(ran.iter().rev().skip(1).all(|one| one.over));
        assert_eq!(
            ran.last(),
            Some(&RanBroadcast {
                id: id(number),
                over: false
            })
        );
        file.end_broadcast();
        assert_eq!(
            state_of(&file).broadcasts.last(),
            Some(&RanBroadcast {
                id: id(number),
                over: true
            })
        );
    }
    // A worker that dies at any moment leaves no broadcast in its file that it had not started.
    for stores in 0..20 {
        let file = mortal(stores);
        for number in 1..=3 {
            file.begin_broadcast(id(number));
            file.end_broadcast();
        }
        let ran = state_of(&file).broadcasts;
        assert!(
            ran.iter().map(|one| one.id).eq((1..=3).map(id).take(ran.len())),
            "{stores}: {ran:?}"
        );
    }
}

#[test]
fn the_file_of_a_worker_stays_when_it_exits() {
    let (_base, dir) = opened();
    let worker = Presence::enter(&dir, &worker_info()).unwrap();
    let member = worker.member();
    worker.file().slot(1).write(leased(1));
    let view = WorkerFile::open(&dir, member).unwrap().unwrap();
    worker.file().record_turn(Moment::from_micros(5));
    worker.file().set_vote(99);
    worker.file().keep_incident("{}");
    worker.file().slot(2).record_turn(Moment::from_micros(6));
    worker.file().slot(2).set_hung(true);
    assert_eq!(
        (view.turned_at().as_micros(), view.vote(), view.is_voter()),
        (5, 99, true)
    );
    let slots: Vec<_> = view
        .slots()
        .map(|slot| (slot.turned_at.as_micros(), slot.has_hung_handler))
        .collect();
    assert_eq!(slots, [(0, false), (6, true)]);
    let totals = worker.file().tally();
    assert_eq!((totals.slots, totals.busy, totals.ended_hits), (2, 1, 0));
    let state = Workers::read(&dir, &BTreeSet::from([MEMBER])).unwrap().all.remove(0);
    assert!(state.alive && state.slots[0].serves() && state.incident == "{}");
    worker.file().leave();
    drop(worker);
    let state = WorkerFile::read(&dir, member).unwrap();
    assert!(state.left && !state.alive);
}

#[test]
fn the_next_broker_gets_the_term_and_the_latest_leases() {
    let (_base, dir) = opened();
    let role = HostLock::open(&dir).unwrap().try_take(Role::BROKER).unwrap().unwrap();
    let file = BrokerFile::take(&dir, &role).unwrap();
    let first = file.begin(true);
    let lease = |number: u64| LeaseRecord {
        key: HitKey::from_bytes(u128::from(number).to_be_bytes()),
        slot: Some((MEMBER, 3)),
        at: Moment::from_micros(u64::MAX / 2 + number),
        ttl: Duration::from_secs(15),
    };
    file.lease(&lease(1));
    let (leases, known_since) = file.leases();
    assert_eq!(leases, [lease(1)]);
    drop(file);

    let file = BrokerFile::take(&dir, &role).unwrap();
    assert_eq!(file.leases(), (vec![lease(1)], known_since));
    assert!(file.begin(false) > first, "the term grows");
    let higher = Term(1 << 40);
    file.raise_term(higher);
    assert_eq!(file.begin(false), Term(higher.0 + 1));
    (2..=LEASES_KEPT as u64 + 5).for_each(|number| file.lease(&lease(number)));
    let (leases, known_since) = file.leases();
    assert_eq!(leases.len(), LEASES_KEPT - 1);
    assert_eq!(
        (leases[0], known_since),
        (lease(7), lease(7).at),
        "older leases are unknown"
    );

    let view = BrokerFile::find(&dir).unwrap().unwrap();
    assert!(!view.state().serves && !view.state().elected);
    file.serve([7; 16]);
    file.record_turn(Moment::from_micros(9));
    let state = view.state();
    assert!(state.serves && state.layout == [7; 16] && state.pid == std::process::id());
    assert_eq!(view.turned_at(), Moment::from_micros(9));
}

#[test]
fn an_impossible_number_of_leases_is_harmless() {
    // Each number in the file has the highest value.
    let words = (0..LEASES_KEPT * 7).map(|_| u64::MAX).collect();
    let (leases, known_since) = BrokerFile::of(words).leases();
    assert_eq!((leases.len(), known_since.as_micros()), (LEASES_KEPT - 1, u64::MAX));
}

#[test]
fn each_term_is_higher_than_the_last_one() {
    let cases = [
        ((0, 50), 50),
        ((50, 50), 51),
        ((90, 50), 91),
        ((u64::MAX, 50), u64::MAX),
    ];
    for ((stored, unix), next) in cases {
        assert_eq!(next_term(Term(stored), unix), Term(next));
    }
}
