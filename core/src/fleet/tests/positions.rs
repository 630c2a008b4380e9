//! Fleets with several positions. With two of them, the first has the even ids from 2, and the second the odd ids
//! from 3.

use super::*;

pub(super) const OWN: Policy = Policy {
    slots: 1,
    belongs_to_hit: true,
    ..POLICY
};

/// Both processes have been working since 0 ms.
pub(super) fn two(policy: Policy) -> Bench {
    let mut bench = Bench {
        fleet: Fleet::new(2),
        out: Vec::new(),
    };
    bench.renews(0, policy);
    assert_eq!(bench.tick(0), [Action::Start(2), Action::Start(3)]);
    bench.works(0, 2);
    assert_eq!(bench.fleet.unstarted(), 1);
    bench.works(0, 3);
    assert_eq!(bench.fleet.unstarted(), 0);
    bench
}

#[test]
fn hits_go_to_the_least_busy_process_that_has_a_place() {
    let mut bench = two(Policy { slots: 2, ..POLICY });
    let claims = [1; 5].map(|now| bench.claim(now));
    assert_eq!(claims, [Some(2), Some(3), Some(2), Some(3), None]);
    bench.releases(2, 3);
    assert_eq!(bench.claim(3), Some(3));
}

#[test]
fn a_process_that_has_announced_its_crash_gets_no_hit_and_no_successor_until_it_exits() {
    let mut bench = two(Policy { slots: 2, ..POLICY });
    let crashed = |bench: &mut Bench| bench.fleet.on(Moment::ZERO, 2, Event::Crashed, &mut bench.out);
    assert_eq!([crashed(&mut bench), crashed(&mut bench)], [true, false]);
    assert_eq!((bench.tick(5000), bench.fleet.places()), (vec![], 2));
    assert_eq!([5000; 3].map(|now| bench.claim(now)), [Some(3), Some(3), None]);
    bench.fails(5001, 2);
    assert_eq!(bench.tick(5001), [Action::Start(2)]);
    bench.works(5002, 2);
    assert_eq!((bench.claim(5002), bench.fleet.places()), (Some(2), 4));
}

#[test]
fn a_hit_that_has_lost_its_process_can_use_the_next_one_in_the_same_place() {
    let mut bench = two(OWN);
    assert_eq!([1, 1].map(|now| bench.claim(now)), [Some(2), Some(3)]);
    bench.fails(5000, 3);
    bench.tick(5000);
    bench.works(5001, 3);
    assert_eq!([None, Some(3)].map(|left| bench.fleet.vacant(left)), [None, Some(3)]);
}

#[test]
fn a_reload_replaces_one_process_after_the_other_and_has_one_trial() {
    let mut bench = two(OWN);
    bench.renews(10, OWN);
    assert_eq!(bench.tick(10), [Action::Start(4)]);
    bench.works(20, 4);
    assert_eq!(bench.tick(1020), []);
    assert_eq!(bench.claim(1021), Some(4));
    assert_eq!(bench.replies(1022, 4), [Action::Stop(2)]);
    assert_eq!(bench.tick(1022), [Action::Start(5)]);
    assert_eq!(bench.works(1030, 5), [Action::Stop(3)]);
}

#[test]
fn a_failed_reply_neither_proves_nor_blames_a_new_version() {
    let mut bench = two(OWN);
    bench.renews(10, OWN);
    bench.tick(10);
    bench.works(20, 4);
    bench.tick(1020);
    assert_eq!(bench.claim(1021), Some(4));
    assert_eq!(bench.does(|fleet, out| fleet.on(at(1022), 4, Event::Replied, out)), []);
    assert_eq!((bench.releases(1023, 4), bench.tick(1023)), (vec![], vec![]));
    assert_eq!([1024, 1024].map(|now| bench.claim(now)), [Some(2), Some(3)]);
    assert_eq!(bench.tick(11_021), []);
    assert_eq!(bench.claim(11_022), Some(4), "it gets another trial");
}

#[test]
fn a_crash_in_a_request_causes_no_pause_whoever_notices_it_first() {
    let mut bench = two(OWN);
    for round in 0..6 {
        let now = round * 2 + 1;
        assert_eq!(bench.claim(now), Some(2));
        if round % 2 == 0 {
            bench.is_news(now, 2, Event::LostRequest);
        }
        assert!(!bench.is_news(now, 2, Event::Failed), "no trouble");
        if round % 2 == 1 {
            bench.is_news(now, 2, Event::LostRequest);
        }
        bench.releases(now, 2);
        assert_eq!(bench.tick(now), [Action::Start(2)]);
        bench.works(now, 2);
    }
}

#[test]
fn a_crash_before_the_first_request_causes_a_pause() {
    let mut bench = two(OWN);
    bench.claim(1);
    bench.fails(2, 2);
    assert_eq!((bench.tick(101), bench.tick(102)), (vec![], vec![Action::Start(2)]));
}

#[test]
fn an_overdue_process_is_aborted_alone_and_its_successor_starts_at_once() {
    let mut bench = two(OWN);
    bench.claim(1);
    assert_eq!(
        bench.does(|fleet, out| fleet.on(at(2), 2, Event::Overdue, out)),
        [Action::Abort(2)]
    );
    assert_eq!(bench.tick(2), [Action::Start(4)]);
    assert_eq!((bench.claim(3), bench.claim(3)), (Some(3), None));
    assert_eq!(bench.tick(102), [Action::Kill(2)]);
    bench.works(110, 4);
    assert_eq!(bench.claim(111), Some(4));
}

#[test]
fn a_process_that_belongs_to_its_hit_gets_exactly_max_hits() {
    let max_hits = Some(1);
    let mut bench = two(Policy { max_hits, ..OWN });
    assert_eq!(bench.claim(1), Some(2));
    assert_eq!(bench.tick(1), [Action::Start(4)], "while the Hit runs");
    assert_eq!(bench.releases(2, 2), [Action::Stop(2)]);
    assert_eq!((bench.claim(3), bench.claim(3)), (Some(3), None));
}

#[test]
fn a_process_that_is_too_large_from_its_start_is_not_replaced_again_and_again() {
    let mut bench = two(OWN);
    assert!(!bench.on(1, 2, Event::WornOut));
    bench.claim(2);
    assert!(bench.on(3, 2, Event::WornOut));
    assert_eq!(bench.tick(3), [Action::Start(4)]);
}

#[test]
fn the_last_hit_of_a_process_has_its_time_even_if_the_successor_waits_for_it() {
    let (max_hits, stops_first) = (Some(1), true);
    let mut bench = two(Policy {
        max_hits,
        stops_first,
        ..OWN
    });
    bench.claim(1);
    assert_eq!(bench.tick(99_999), []);
    assert_eq!(bench.releases(99_999, 2), [Action::Stop(2)]);
}

#[test]
fn a_position_that_cannot_start_does_not_hold_up_a_reload() {
    let mut bench = two(OWN);
    bench.fails(5, 2);
    bench.renews(10, OWN);
    assert_eq!(bench.tick(10), [Action::Start(4), Action::Start(5)]);
}

/// The next process of a crashed server would run the new program, too.
#[test]
fn no_position_serves_an_unproven_version_while_an_old_process_works() {
    for stops_first in [false, true] {
        let policy = Policy { stops_first, ..OWN };
        let mut bench = two(policy);
        bench.renews(5000, policy);
        bench.fails(5001, 2);
        bench.tick(5001);
        bench.works(5002, 4);
        bench.tick(6002);
        assert_eq!(bench.claim(6003), Some(4));
        bench.does(|fleet, out| fleet.on(at(6004), 4, Event::Replied, out));
        bench.releases(6005, 4);
        assert_eq!(bench.tick(6006), []);
        assert_eq!([6007, 6007].map(|now| bench.claim(now)), [Some(3), None]);
    }
}

#[test]
fn the_successor_of_a_slow_starter_is_ready_when_that_has_had_its_last_hit() {
    let max_hits = Some(16);
    let mut bench = Bench {
        fleet: Fleet::new(1),
        out: Vec::new(),
    };
    bench.renews(0, Policy { max_hits, ..OWN });
    bench.tick(0);
    bench.works(5000, 1);
    let (mut served, mut works_at) = (Vec::new(), None);
    for now in (5000..45_000).step_by(1000) {
        if let Some((_, id)) = works_at.take_if(|(at, _)| *at <= now) {
            bench.works(now, id);
        }
        let id = bench.claim(now).expect("a server");
        served.push(id);
        bench.releases(now, id);
        if let [Action::Start(next)] = bench.tick(now)[..] {
            works_at = Some((now + 5000, next));
        }
    }
    assert_eq!(served, [&[1; 16][..], &[2; 16], &[3; 8]].concat());
}

#[test]
fn processes_that_must_stop_first_retire_at_different_times() {
    let (max_hits, stops_first) = (Some(6), true);
    let mut bench = two(Policy {
        max_hits,
        stops_first,
        ..OWN
    });
    let mut stopped = Vec::new();
    for round in 1..=6 {
        for id in [bench.claim(round), bench.claim(round)].into_iter().flatten() {
            stopped.extend(bench.releases(round, id).into_iter().map(|action| (round, action)));
        }
    }
    assert_eq!(stopped, [(3, Action::Stop(2)), (6, Action::Stop(3))]);
}
