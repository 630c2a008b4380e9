//! Fleets whose positions sleep. There are three positions, and the first one has the ids that are multiples of 3.

use super::positions::OWN;
use super::*;
use crate::fleet::demand::FAILING_MAX;

const fn shrinking(minimum: u32) -> Policy {
    let after = Duration::from_secs(5);
    Policy {
        shrinking: Some(Shrinking { minimum, after }),
        ..OWN
    }
}

impl Bench {
    /// The only server has id 3, and has been working since 0 ms.
    fn one_of_three(policy: Policy) -> Self {
        let mut bench = Self {
            fleet: Fleet::new(3),
            out: Vec::new(),
        };
        bench.renews(0, policy);
        assert_eq!((bench.tick(0), bench.fleet.unstarted()), (vec![Action::Start(3)], 1));
        bench.works(0, 3);
        assert!(bench.fleet.is_renewed());
        bench
    }

    /// Orders one wake. Returns the server that starts.
    fn wakes(&mut self, now: u64) -> Option<ServerId> {
        let wakes = self.fleet.demand().unwrap().wakes + 1;
        for _repeated in 0..2 {
            self.fleet.on_wakes(at(now), wakes, &mut self.out);
        }
        match self.tick(now)[..] {
            [Action::Start(id)] => Some(id),
            [] => None,
            ref actions => panic!("{actions:?}"),
        }
    }

    fn counts(&self) -> [u32; 3] {
        let demand = self.fleet.demand().unwrap();
        [demand.running, demand.waking, demand.wakeable]
    }
}

#[test]
fn a_server_ends_after_its_time_without_a_hit_and_an_order_wakes_one() {
    let mut bench = Bench::one_of_three(shrinking(0));
    bench.claim(1);
    assert_eq!(bench.tick(60_000), [], "a session keeps its server");
    bench.releases(60_000, 3);
    assert_eq!(bench.fleet.begin_broadcast(), [3]);
    bench.on(64_000, 3, Event::BroadcastEnded);
    assert_eq!(
        (bench.tick(64_999), bench.tick(65_000)),
        (vec![], vec![Action::Stop(3)])
    );
    assert_eq!(bench.fails(65_001, 3), [Action::Remove(3)]);
    assert_eq!((bench.counts(), bench.fleet.next_deadline()), ([0, 0, 3], None));
    assert_eq!((bench.wakes(70_000), bench.counts()), (Some(6), [0, 1, 2]));
    assert!(bench.fleet.is_renewed() && bench.fleet.may_serve());
}

#[test]
fn the_first_server_gets_all_hits_that_it_can_take() {
    let mut bench = Bench::one_of_three(Policy {
        slots: 2,
        ..shrinking(1)
    });
    let second = bench.wakes(1).unwrap();
    bench.works(2, second);
    assert_eq!([3; 3].map(|now| bench.claim(now)), [Some(3), Some(3), Some(second)]);
    for id in [3, 3, second] {
        bench.releases(4, id);
    }
    assert_eq!(bench.tick(5004), [Action::Stop(second)]);
    assert_eq!(bench.tick(999_999), [Action::Kill(second)], "the minimum stays");
}

#[test]
fn a_server_that_cannot_wake_is_tried_again_alone_until_nothing_needs_it() {
    let mut bench = Bench::one_of_three(shrinking(1));
    let second = bench.wakes(1).unwrap();
    bench.fails(2, second);
    assert_eq!((bench.counts(), bench.wakes(3)), ([1, 0, 0], None));
    assert_eq!(
        (bench.claim(4), bench.tick(102)),
        (Some(3), vec![Action::Start(second)])
    );
    bench.fails(103, second);
    assert_eq!(
        bench.tick(5001 + FAILING_MAX.as_millis() as u64),
        [Action::Remove(second)]
    );
    assert_eq!(bench.counts(), [1, 0, 2]);
}

#[test]
fn a_reload_of_a_sleeping_fleet_wakes_one_server() {
    let mut bench = Bench::one_of_three(shrinking(0));
    bench.tick(5000);
    bench.fails(5000, 3);
    bench.renews(6000, shrinking(0));
    assert_eq!(
        (bench.tick(6000), bench.fleet.renewal()),
        (vec![Action::Start(6)], Outcome::Pending)
    );
    bench.works(6001, 6);
    assert_eq!((bench.claim(6002), bench.fleet.renewal()), (Some(6), Outcome::OnTrial));
    bench.replies(6003, 6);
    assert_eq!((bench.tick(6003), bench.fleet.renewal()), (vec![], Outcome::Done));
}

#[test]
fn an_old_server_stays_awake_beside_a_version_that_has_lost_a_hit() {
    let mut bench = Bench::one_of_three(shrinking(0));
    bench.renews(10, shrinking(0));
    bench.tick(10);
    bench.works(20, 6);
    assert_eq!((bench.wakes(1020), bench.claim(1021)), (None, Some(6)));
    bench.on(1022, 6, Event::LostRequest);
    bench.releases(1022, 6);
    assert_eq!(bench.tick(999_999), []);
}

#[test]
fn all_servers_wake_without_the_minimum() {
    let mut bench = Bench::one_of_three(shrinking(0));
    bench.renews(1, OWN);
    assert_eq!((bench.tick(1).len(), bench.fleet.demand()), (3, None));
}

#[test]
fn a_reload_can_shorten_the_time_without_a_hit() {
    let mut bench = Bench::one_of_three(shrinking(0));
    let after = Duration::from_secs(1);
    let policy = Policy {
        shrinking: Some(Shrinking { minimum: 0, after }),
        ..OWN
    };
    bench.renews(1, policy);
    assert_eq!(bench.tick(1), [Action::Start(6)]);
    bench.works(2, 6);
    assert!(bench.tick(1002).contains(&Action::Stop(6)));
}

/// Otherwise the broker would wait for that server instead of ordering a wake.
#[test]
fn a_wake_that_was_cut_short_is_forgotten_by_the_next_version() {
    let mut bench = Bench::one_of_three(shrinking(0));
    assert_eq!(bench.wakes(1), Some(7));
    bench.does(|fleet, out| fleet.leave(at(2), out));
    bench.fails(3, 3);
    bench.fails(3, 7);
    bench.renews(10, shrinking(0));
    assert_eq!(bench.tick(10), [Action::Start(6)]);
    bench.works(11, 6);
    assert_eq!(bench.counts(), [1, 0, 2]);
}
