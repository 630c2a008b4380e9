//! Versions that get one attempt to start, and no trial.

use std::assert_matches;

use super::*;

impl Bench {
    /// A watched file has changed. The servers start 100 ms later.
    fn restarts(&mut self, now: u64) -> Vec<Action> {
        self.does(|fleet, out| fleet.restart(at(now), POLICY, at(now + 100), out))
    }
}

#[test]
fn after_a_restart_only_running_hits_have_the_old_server() {
    let mut bench = Bench::working(POLICY);
    assert_eq!(bench.claim(1), Some(1));
    assert_eq!(bench.restarts(10), []);
    assert_eq!((bench.claim(10), bench.tick(109)), (None, vec![]));
    assert_eq!(bench.tick(110), [Action::Start(2)]);
    assert!(!bench.fleet.is_renewed());
    bench.works(111, 2);
    assert!(bench.fleet.is_renewed());
    assert_eq!([111; 2].map(|now| bench.claim(now)), [Some(2); 2]);
    assert_eq!(bench.releases(112, 1), [Action::Stop(1)]);
}

#[test]
fn a_server_that_has_started_between_two_changes_gets_no_hit_and_its_end_is_no_failure() {
    let mut bench = Bench::working(POLICY);
    assert_eq!(bench.restarts(10), [Action::Stop(1)]);
    assert_eq!(bench.restarts(50), [Action::Remove(2)]);
    assert_eq!((bench.tick(149), bench.tick(150)), (vec![], vec![Action::Start(3)]));
    assert_eq!(bench.restarts(160), [Action::Stop(3)]);
    bench.works(161, 3);
    assert_eq!(bench.claim(161), None);
    assert_eq!(bench.fails(162, 3), [Action::Remove(3)]);
    assert_eq!(bench.tick(260), [Action::Start(4)]);
}

#[test]
fn a_version_that_does_not_start_waits_for_the_next_restart() {
    for fail in [Bench::fails, Bench::hangs] {
        let mut bench = Bench {
            fleet: Fleet::new(2),
            out: Vec::new(),
        };
        bench.restarts(0);
        assert_eq!(bench.tick(100), [Action::Start(2), Action::Start(3)]);
        assert!(fail(&mut bench, 101, 2).contains(&Action::Stop(3)));
        assert!(bench.fleet.has_given_up());
        bench.fails(102, 2);
        bench.fails(102, 3);
        assert!(bench.fleet.is_empty());
        assert_eq!(bench.fleet.next_deadline(), None);
        bench.restarts(200);
        assert!(!bench.fleet.has_given_up());
        assert_matches!(bench.tick(300)[..], [Action::Start(_), Action::Start(_)]);
    }
}

#[test]
fn a_version_that_has_worked_is_started_again_after_each_failure() {
    let mut bench = Bench::working(POLICY);
    bench.restarts(0);
    bench.fails(1, 1);
    bench.tick(100);
    bench.works(100, 2);
    for now in [10_000, 20_000] {
        bench.fails(now, 2);
        assert_eq!(bench.tick(now + 5000), [Action::Start(2)]);
    }
}
