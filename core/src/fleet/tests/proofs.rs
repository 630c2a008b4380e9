//! When a Hit passes a trial.

use super::world::{Release, World};
use super::*;
use crate::fleet::HitEvent::{Auxiliary, BlockingTick, End, Fault, MissedDeadline, Raised, RawOutput, Successes, Tick};

const SUCCESS: HitEvent = Successes(1);

/// The proofs of a Hit on the old server and of one on the new server, during a trial with this policy.
fn proofs(policy: Policy) -> [Proof; 2] {
    let mut world = World::new(0, 2);
    for _ in 0..2 {
        world.reload(Release::Good, policy);
        world.run(1000);
    }
    [1, 2].map(|version| {
        let server = world.fleet.summaries().find(|server| server.version == version);
        world.fleet.proof_for(server.unwrap().id)
    })
}

/// The times, in milliseconds, of the events with which the Hit passes.
fn passes(mut proof: Proof, events: &[(u64, HitEvent)]) -> Vec<u64> {
    let passing = events.iter().filter(|(now, event)| proof.on(at(*now), *event));
    passing.map(|(now, _)| *now).collect()
}

/// When a Hit passes if it gets only the ticks that it asks for.
fn passes_at(mut proof: Proof) -> Moment {
    loop {
        let now = proof.next_deadline().unwrap();
        if proof.on(now, Tick) {
            return now;
        }
    }
}

#[test]
fn a_hit_on_trial_passes_once_with_its_end_its_fifth_success_or_its_timer() {
    let [_, tried] = proofs(POLICY);
    let check =
        |events: &[(u64, HitEvent)], expected: &[u64]| assert_eq!(passes(tried, events), expected, "{events:?}");
    check(&[(0, SUCCESS), (1, End), (2, Fault), (3, End)], &[1]);
    check(&[(0, Successes(4)), (1, SUCCESS), (2, SUCCESS), (3, End)], &[1]);
    check(&[(0, SUCCESS), (4000, SUCCESS), (4999, Tick), (5000, Tick)], &[5000]);
    check(&[(0, RawOutput), (1, RawOutput)], &[0]);
    check(&[(0, Successes(0)), (9000, Tick), (9001, End)], &[]);
    check(&[(0, Successes(4)), (1, Fault), (9000, Tick), (9001, End)], &[]);
}

#[test]
fn an_error_voids_the_earlier_successes_and_only_a_method_that_returns_is_one() {
    let [_, tried] = proofs(POLICY);
    let check =
        |events: &[(u64, HitEvent)], expected: &[u64]| assert_eq!(passes(tried, events), expected, "{events:?}");
    check(
        &[
            (0, Successes(4)),
            (1, Raised),
            (2, Auxiliary),
            (9000, Tick),
            (9001, End),
        ],
        &[],
    );
    check(
        &[(0, Successes(4)), (1, Raised), (2, SUCCESS), (3, Auxiliary), (4, End)],
        &[4],
    );
    check(
        &[(0, SUCCESS), (1, Raised), (2000, SUCCESS), (5000, Tick), (7000, Tick)],
        &[7000],
    );
    check(&[(0, Auxiliary), (9000, Tick), (9001, End)], &[]);
}

#[test]
fn only_a_hit_with_nothing_but_auxiliary_requests_is_skipped() {
    let [_, tried] = proofs(POLICY);
    assert!(!tried.is_skipped());
    for other in [Auxiliary, Tick, SUCCESS, Raised, MissedDeadline, Fault] {
        let mut proof = tried;
        for event in [Auxiliary, other, Auxiliary, End] {
            proof.on(at(0), event);
        }
        assert_eq!(proof.is_skipped(), matches!(other, Auxiliary | Tick), "{other:?}");
    }
}

#[test]
fn a_missed_deadline_stops_the_timer_until_the_next_success() {
    let [_, mut tried] = proofs(POLICY);
    assert!(!tried.on(at(0), SUCCESS) && !tried.on(at(1), MissedDeadline));
    assert_eq!(tried.next_deadline(), None);
    let events = [(6000, Tick), (7000, SUCCESS), (11_999, Tick), (12_000, Tick)];
    assert_eq!(passes(tried, &events), [12_000]);
}

#[test]
fn a_server_that_is_not_on_trial_needs_one_success() {
    let [old, _] = proofs(POLICY);
    assert_eq!(passes(old, &[(0, SUCCESS), (1, SUCCESS), (2, End)]), [0]);
}

#[test]
fn the_timer_is_short_only_if_the_pool_cannot_grow_during_the_trial() {
    let on_demand = Some(Shrinking {
        minimum: 1,
        after: GRACE,
    });
    for (shrinking, preload, milliseconds) in [
        (None, None, 5000),
        (on_demand, None, 1000),
        (on_demand, Some(PRELOAD), 5000),
    ] {
        let [_, mut tried] = proofs(Policy {
            shrinking,
            preload,
            ..POLICY
        });
        assert!(!tried.on(at(0), SUCCESS));
        assert_eq!(passes_at(tried), at(milliseconds));
        assert!(!tried.on(at(1), Fault));
        assert_eq!(tried.next_deadline(), None);
    }
}

#[test]
fn a_running_proof_passes_after_a_second_once_its_trial_blocks_the_pool() {
    let [_, mut tried] = proofs(POLICY);
    assert!(!tried.on(at(0), BlockingTick) && !tried.on(at(0), SUCCESS));
    assert_eq!(tried.next_deadline(), Some(at(1000)));
    assert_eq!(passes(tried, &[(999, BlockingTick), (1000, BlockingTick)]), [1000]);
    assert_eq!(
        passes(tried, &[(999, BlockingTick), (2000, Tick), (2100, BlockingTick)]),
        [2100]
    );
    for trouble in [MissedDeadline, Fault] {
        assert_eq!(passes(tried, &[(1, trouble), (2000, BlockingTick)]), [] as [u64; 0]);
    }
}

#[test]
fn a_trial_blocks_the_pool_only_while_no_old_server_has_room_and_none_can_be_forked() {
    for preload in [None, Some(PRELOAD)] {
        let policy = Policy {
            slots: 1,
            belongs_to_hit: true,
            max_hits: Some(3),
            preload,
            ..POLICY
        };
        let mut world = World::new(0, 3);
        for _ in 0..2 {
            world.reload(Release::Good, policy);
            world.run(3000);
        }
        let now = at(world.now);
        let fleet = &mut world.fleet;
        let out = &mut Vec::new();
        let tried = fleet.claim(now, None, out).unwrap();
        assert!(fleet.renewed_as(tried).is_some());
        let busy = fleet.claim(now, None, out).unwrap();
        // The third slot uses up the other two old servers.
        for _ in 0..6 {
            assert!(!fleet.is_blocked_by_trial());
            let retiring = fleet.claim(now, None, out).unwrap();
            fleet.on(now, retiring, Event::Released, out);
        }
        assert_eq!(fleet.is_blocked_by_trial(), preload.is_none());
        fleet.on(now, busy, Event::Released, out);
        assert!(!fleet.is_blocked_by_trial());
    }
}

/// A fleet whose new version is on trial, and has its first Hit.
fn on_trial(processes: u32, worker_slots: u32, stops_first: bool, wants_full_trial: bool) -> World {
    let slots = worker_slots.div_ceil(processes);
    let policy = Policy {
        slots,
        surplus: slots * processes - worker_slots,
        stops_first,
        wants_full_trial,
        belongs_to_hit: slots == 1,
        ..POLICY
    };
    let mut world = World::new(0, processes);
    for _ in 0..2 {
        world.reload(Release::Good, policy);
        world.run(3000);
    }
    let tried = world.fleet.claim(at(world.now), None, &mut Vec::new()).unwrap();
    assert!(world.fleet.renewed_as(tried).is_some());
    world
}

#[test]
fn a_trial_does_not_block_a_pool_whose_old_servers_are_merely_busy() {
    // The processes and slots, and whether the trial's Hit leaves a slot free in the process that was stopped first.
    let cases = [
        (2, 2, false),
        (2, 3, false),
        (2, 4, true),
        (2, 6, true),
        (3, 4, false),
        (3, 5, false),
        (3, 7, false),
    ];
    for (stops_first, wants_full_trial) in [(false, false), (true, false), (true, true)] {
        for (processes, worker_slots, has_spare_slot) in cases {
            let case = format!("{worker_slots} slots in {processes} processes, {stops_first}, {wants_full_trial}");
            let mut world = on_trial(processes, worker_slots, stops_first, wants_full_trial);
            let (now, fleet) = (at(world.now), &mut world.fleet);
            while fleet.vacant(None).is_some() {
                assert!(!fleet.is_blocked_by_trial(), "{case}");
                fleet.claim(now, None, &mut Vec::new());
            }
            let keeps_callers_waiting = stops_first && has_spare_slot;
            assert_eq!(
                fleet.is_blocked_by_trial(),
                keeps_callers_waiting && !wants_full_trial,
                "{case}"
            );
        }
    }
}

#[test]
fn a_retired_old_server_blocks_the_pool_only_while_the_worker_has_a_free_slot() {
    // Whether the pool stops first, its processes and slots, and whether a slot is left once the old servers are full.
    let cases = [
        (false, 2, 3, false),
        (false, 2, 4, true),
        (false, 3, 5, false),
        (false, 3, 6, true),
        (true, 3, 3, true),
        (true, 3, 5, true),
        (true, 4, 5, false),
    ];
    for case @ (stops_first, processes, worker_slots, has_free_slot) in cases {
        let mut world = on_trial(processes, worker_slots, stops_first, false);
        let (now, fleet, out) = (at(world.now), &mut world.fleet, &mut Vec::new());
        let last = fleet.summaries().last().unwrap().id;
        fleet.on(now, last, Event::Retired, out);
        while fleet.vacant(None).is_some() {
            assert!(!fleet.is_blocked_by_trial(), "{case:?}");
            fleet.claim(now, None, out);
        }
        assert_eq!(fleet.is_blocked_by_trial(), has_free_slot, "{case:?}");
    }
}
