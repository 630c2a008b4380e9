//! Templates that hang, die or sleep. `matrix.rs` has the ordinary reloads.

use super::positions::OWN;
use super::world::{Release, World};
use super::*;

const FRESH: Policy = Policy {
    preload: Some(PRELOAD),
    max_hits: Some(1),
    ..OWN
};

/// The first template received its first order at 0 ms.
fn ordered() -> (Bench, TemplateId) {
    let mut bench = Bench {
        fleet: Fleet::new(1),
        out: Vec::new(),
    };
    bench.renews(0, FRESH);
    assert_eq!(
        bench.tick(0),
        [Action::Start(1), Action::Template(TemplateAction::Load(1))]
    );
    let template = bench.fleet.on_loaded(at(0), 1, true, &mut bench.out);
    assert_eq!(bench.tick(0), [Action::Template(TemplateAction::Copy(template, 1))]);
    (bench, template)
}

fn reloaded(release: Release, policy: Policy) -> World {
    let mut world = World::new(0, 1);
    for release in [Release::Good, release] {
        world.reload(release, policy);
        world.run(5000);
    }
    world
}

/// Sends this many requests, and returns the releases that answer.
fn answers(world: &mut World, requests: usize) -> Vec<usize> {
    world.request(requests);
    world.run(5000);
    std::mem::take(&mut world.seen.answers)
}

#[test]
fn a_pause_of_the_worker_does_not_count_as_a_hung_template() {
    let (mut bench, template) = ordered();
    for now in (600_000..607_000).step_by(100) {
        assert_eq!(bench.tick(now), []);
    }
    assert_eq!(
        bench.tick(607_000),
        [Action::Template(TemplateAction::Inspect(template))]
    );
}

#[test]
fn a_template_that_has_never_forked_fails_its_server() {
    let (mut bench, template) = ordered();
    let loss = bench.fleet.on_template_broken(at(1), template, &mut bench.out);
    assert_eq!(loss.unwrap().failed, [1]);
    assert_eq!(bench.out, [Action::Template(TemplateAction::Kill(template))]);
    assert_eq!(bench.fleet.on_template_exited(at(2), template, &mut bench.out), None);
}

#[test]
fn servers_start_directly_if_a_bare_template_cannot_make_its_first_copy() {
    let policy = Policy {
        preload: Some(BARE),
        ..OWN
    };
    for fate in ["declines", "is unfit", "breaks", "exits"] {
        let mut bench = Bench {
            fleet: Fleet::new(2),
            out: Vec::new(),
        };
        bench.renews(0, policy);
        let [
            Action::Start(first),
            Action::Start(second),
            Action::Template(TemplateAction::Load(loader)),
        ] = bench.tick(0)[..]
        else {
            panic!("one of two servers must load the template");
        };
        let mut expected = vec![first, second];
        let (fleet, out) = (&mut bench.fleet, &mut Vec::new());
        if fate == "declines" {
            fleet.on_declined(loader);
            expected.retain(|id| *id != loader);
        } else {
            let template = fleet.on_loaded(at(0), loader, fate != "is unfit", out);
            let loss = match fate {
                "is unfit" => None,
                "breaks" => {
                    fleet.on_tick(at(0), out);
                    fleet.on_template_broken(at(0), template, out)
                }
                _ => fleet.on_template_exited(at(0), template, out),
            };
            assert!(
                loss.is_none_or(|loss| loss.was_bare && loss.failed.is_empty()),
                "{fate}"
            );
        }
        expected.sort_unstable();
        let bypass = |id| Action::Template(TemplateAction::Bypass(id));
        assert_eq!(
            bench.tick(1),
            expected.into_iter().map(bypass).collect::<Vec<_>>(),
            "{fate}"
        );
        assert_eq!(bench.tick(2), [], "{fate}");
    }
}

#[test]
fn a_reload_starts_a_new_bare_template_and_the_old_one_is_no_fallback() {
    let policy = Policy {
        preload: Some(BARE),
        ..FRESH
    };
    let mut world = reloaded(Release::SetupFails, policy);
    assert!(world.templates.values().eq(&[0, 1]));
    assert_eq!(world.fleet.refused_template(), None);
    assert_eq!(answers(&mut world, 3), [0], "only the running copy has the old release");
    assert!(world.templates.values().eq(&[1]));
}

#[test]
fn an_exiting_worker_waits_for_its_template_and_kills_a_slow_one() {
    let (mut bench, template) = ordered();
    bench.does(|fleet, out| fleet.leave(at(1), out));
    assert_eq!(bench.tick(1), [], "it still has a server");
    bench.fails(2, 1);
    assert_eq!(bench.tick(2), [Action::Template(TemplateAction::End(template))]);
    assert_eq!(bench.tick(2002), [Action::Template(TemplateAction::Kill(template))]);
    assert!(!bench.fleet.is_empty());
    bench.does(|fleet, out| fleet.on_template_exited(at(2003), template, out));
    assert!(bench.fleet.is_empty());
}

#[test]
fn an_old_template_that_dies_is_not_loaded_again() {
    let mut world = reloaded(Release::Crashes(2), FRESH);
    assert_eq!(answers(&mut world, 4), [0; 3]);
    world.crash_template();
    assert_eq!(answers(&mut world, 4), [0], "only the running copy is left");
    assert!(world.fleet.is_failing() && world.templates.values().eq(&[1]));
}

#[test]
fn a_refusal_outlasts_the_old_template() {
    let mut world = reloaded(Release::CannotStart, FRESH);
    world.crash_template();
    assert_eq!(world.fleet.renewal(), Outcome::Refused);
    assert!(world.seen.troubles.iter().any(|id| world.fleet.is_unresolved(*id)));
}

#[test]
fn the_old_template_outlasts_several_bad_releases() {
    let mut world = reloaded(Release::SetupFails, FRESH);
    for (release, preload) in [(Release::Slow, Some(PRELOAD)), (Release::CannotStart, None)] {
        world.reload(release, Policy { preload, ..FRESH });
        assert_eq!(answers(&mut world, 3), [0; 3]);
        assert!(world.templates.values().eq(&[0]));
    }
}

#[test]
fn an_accepted_release_reaches_all_positions_even_if_a_bad_one_follows_at_once() {
    let (mut world, policy) = (
        World::new(0, 4),
        Policy {
            max_hits: None,
            ..FRESH
        },
    );
    for _ in 0..2 {
        world.reload(Release::Good, policy);
        world.run(5000);
    }
    world.request(1);
    world.run(40);
    assert_eq!(std::mem::take(&mut world.seen.answers), [1]);
    world.reload(Release::CannotStart, policy);
    world.run(5000);
    assert_eq!(answers(&mut world, 4), [1; 4]);
    assert!(world.templates.values().eq(&[1]));
}

#[test]
fn a_broken_edit_has_no_fallback() {
    let mut world = reloaded(Release::CannotStart, FRESH);
    world
        .fleet
        .restart(at(world.now), FRESH, at(world.now), &mut Vec::new());
    assert_eq!(answers(&mut world, 1), [0; 0]);
    assert!(world.fleet.has_given_up());
}

#[test]
fn a_trial_sleeps_with_its_pool_and_gets_the_next_request() {
    let shrinking = Some(Shrinking {
        minimum: 0,
        after: Duration::from_secs(1),
    });
    for (release, expected) in [(Release::Good, vec![1, 1]), (Release::Crashes(2), vec![0])] {
        let mut world = reloaded(release, Policy { shrinking, ..FRESH });
        assert_eq!((world.processes.len(), world.fleet.renewal()), (0, Outcome::OnTrial));
        assert_eq!([answers(&mut world, 1), answers(&mut world, 1)].concat(), expected);
    }
}

#[test]
fn the_first_request_after_the_reload_of_a_sleeping_pool_gets_the_new_release() {
    let shrinking = Some(Shrinking {
        minimum: 0,
        after: Duration::from_secs(1),
    });
    let mut world = World::new(0, 1);
    for milliseconds in [5000, 400] {
        world.reload(Release::Good, Policy { shrinking, ..FRESH });
        world.run(milliseconds);
    }
    assert_eq!(world.fleet.renewal(), Outcome::OnTrial);
    assert_eq!(answers(&mut world, 1), [1]);
}
