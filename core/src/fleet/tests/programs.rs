//! Native servers, whose old program is the fallback. `matrix.rs` has the ordinary reloads.

use super::positions::OWN;
use super::world::{Programs, Release, World};
use super::*;

/// The first release works in this many processes.
fn serving(processes: u32, policy: Policy) -> World {
    let mut world = World::new(0, processes);
    world.programs = Some(Programs::default());
    world.reload(Release::Good, policy);
    world.run(2000);
    world
}

/// Sends a request every second, and returns the releases that answer.
fn answers(world: &mut World, requests: usize) -> Vec<usize> {
    for _ in 0..requests {
        world.request(1);
        world.run(1000);
    }
    std::mem::take(&mut world.seen.answers)
}

fn crash(world: &mut World) {
    world.crash_server();
    world.run(2000);
}

#[test]
fn a_crash_after_a_refusal_starts_the_old_program_and_no_new_trial() {
    assert_notices(Bug::FallbackStartsNewFile, || {
        for release in [Release::CannotStart, Release::SetupFails, Release::Crashes(2)] {
            let mut world = serving(1, OWN);
            world.reload(release, OWN);
            answers(&mut world, 30);
            for _ in 0..3 {
                crash(&mut world);
                assert_eq!(answers(&mut world, 2), [0, 0]);
                assert_eq!(
                    (world.fleet.renewal(), world.fleet.latest_version()),
                    (Outcome::Refused, 2)
                );
            }
        }
    });
}

#[test]
fn a_file_that_is_installed_without_a_reload_gets_a_trial_at_the_next_replacement() {
    let mut world = serving(3, OWN);
    world.install(Release::Crashes(1));
    assert_eq!((answers(&mut world, 2), world.fleet.latest_version()), (vec![0, 0], 1));
    crash(&mut world);
    assert_eq!(answers(&mut world, 30), [0; 27]);
    assert_eq!((world.fleet.renewal(), world.seen.lost), (Outcome::Refused, 3));

    world.install(Release::Good);
    crash(&mut world);
    assert_eq!(
        (answers(&mut world, 2), world.fleet.renewal()),
        (vec![2, 2], Outcome::Done)
    );
    assert!(world.processes.values().all(|process| process.release == 2));
    assert!(world.fleet.keeps_program(3) && !world.fleet.keeps_program(1));
}

#[test]
fn an_old_program_with_a_new_library_ends_the_fallback() {
    assert_notices(Bug::FallbackOutlivesLibraries, || {
        let mut world = serving(1, OWN);
        world.programs.as_mut().unwrap().library += 1;
        world.reload(Release::CannotStart, OWN);
        world.run(2000);
        crash(&mut world);
        assert_eq!(answers(&mut world, 2), [0; 0]);
        assert!(!world.fleet.keeps_program(1) && world.fleet.renewal() == Outcome::Refused);
    });
}

#[test]
fn max_hits_retires_no_old_server_after_a_refusal_because_its_library_may_have_changed() {
    let policy = Policy {
        max_hits: Some(3),
        ..OWN
    };
    let mut world = serving(1, policy);
    world.programs.as_mut().unwrap().library += 1;
    world.reload(Release::CannotStart, policy);
    world.run(2000);
    assert_eq!(answers(&mut world, 8), [0; 8]);
}

#[test]
fn a_sleeping_pool_and_one_that_stops_first_start_the_installed_file() {
    let shrinking = Some(Shrinking {
        minimum: 0,
        after: Duration::from_millis(500),
    });
    for policy in [
        Policy { shrinking, ..OWN },
        Policy {
            stops_first: true,
            ..OWN
        },
    ] {
        let mut world = serving(1, policy);
        world.install(Release::Good);
        crash(&mut world);
        assert_eq!((answers(&mut world, 1), world.fleet.latest_version()), (vec![1], 1));
    }
}

#[test]
fn a_release_that_throws_gets_one_hit_per_grace_and_is_never_refused() {
    for bug in [Bug::ErrorKeepsSuccesses, Bug::AuxiliaryRequestPasses] {
        assert_notices(bug, || {
            let mut world = serving(2, OWN);
            world.reload(Release::Throws, OWN);
            world.run(2000);
            assert_eq!((answers(&mut world, 45), world.seen.raised), (vec![0; 40], 5));
            assert_eq!(world.fleet.renewal(), Outcome::OnTrial);
            assert!(world.fleet.trouble().unwrap().contains("failed 5 Hits"));
        });
    }
}

#[test]
fn a_hit_that_calls_no_method_neither_passes_nor_delays_a_trial() {
    assert_notices(Bug::AuxiliaryRequestPasses, || {
        let mut world = serving(2, OWN);
        world.reload(Release::Good, OWN);
        world.run(2000);
        world.only_lists = true;
        assert_eq!(answers(&mut world, 3), [1; 3]);
        assert_eq!((world.fleet.renewal(), world.fleet.trouble()), (Outcome::OnTrial, None));
        world.only_lists = false;
        assert_eq!(
            (answers(&mut world, 1), world.fleet.renewal()),
            (vec![1], Outcome::Done)
        );
    });
}
