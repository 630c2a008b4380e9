//! Series of releases that change their interface or crash in one method. `matrix.rs` varies the options instead.

use super::positions::OWN;
use super::world::{Programs, Release, World};
use super::*;
use crate::fleet::HitEvent::{End, Retested, Successes, Tick};
use crate::protocol::message::InterfaceCheck::{self, Breaks, NoNewList, NoOldList, Passed, Unreadable};

const SHORT_GRACE: Policy = Policy {
    grace: Duration::from_secs(3),
    ..OWN
};

impl World {
    /// Two native servers run this release.
    fn serving(release: Release) -> Self {
        let mut world = Self::new(0, 2);
        world.programs = Some(Programs::default());
        world.reload(release, SHORT_GRACE);
        world.run(1000);
        world
    }

    /// Sends ten requests a second.
    fn load_for(&mut self, milliseconds: u64) {
        for _ in 0..milliseconds / 100 {
            self.request(1);
            self.run(100);
        }
    }
}

/// A release's methods, one letter each; whether it is reloaded with `--allow-breaking`; and the result.
type Step = (&'static str, bool, InterfaceCheck);

/// Each series follows a release with the methods `a` and `b`. An empty list is missing, and `?` is unreadable.
const SERIES: &[&[Step]] = &[
    &[("ab", false, Passed), ("abc", false, Passed)],
    // A refused release leaves no trace, and repeating the reload does not admit it.
    &[("ax", false, Breaks), ("ax", false, Breaks), ("abc", false, Passed)],
    &[("ax", false, Breaks), ("ax", true, Passed), ("ax", false, Passed)],
    &[("ax", true, Passed), ("ay", false, Breaks)],
    &[("ab", true, Passed), ("ax", false, Breaks)],
    // Rollbacks, even after a reload that changed nothing, or to an equivalent list.
    &[("abc", false, Passed), ("ab", false, Passed), ("abc", false, Passed)],
    &[("ax", true, Passed), ("ax", false, Passed), ("ba", false, Passed)],
    &[("abc", false, Passed), ("x", false, Breaks), ("ab", false, Passed)],
    // These are not rollbacks.
    &[("abc", false, Passed), ("abd", false, Breaks), ("a", false, Breaks)],
    &[("abc", false, Passed), ("abcd", false, Passed), ("ab", false, Breaks)],
    &[("", false, NoNewList), ("x", false, NoOldList), ("y", false, Breaks)],
    &[("?", false, Unreadable), ("x", false, Unreadable)],
];

fn check_series() {
    for series in SERIES {
        let mut world = World::serving(Release::Lists("ab"));
        for (index, step @ &(list, is_allowed, expected)) in series.iter().enumerate() {
            world.reload(Release::Lists(list), SHORT_GRACE);
            if is_allowed {
                world.fleet.allow_breaking();
            }
            world.load_for(4000);
            let outcome = if expected == Breaks {
                Outcome::Refused
            } else {
                Outcome::Done
            };
            let found = (world.fleet.interface_check(), world.fleet.renewal());
            assert_eq!(found, (expected, outcome), "{step:?} in {series:?}");
            let has_served = world.seen.answers.contains(&(index + 1));
            assert_eq!(has_served, expected != Breaks, "{step:?} in {series:?}");
            assert_eq!((world.processes.len(), world.waiting.len()), (2, 0));
        }
    }
}

#[test]
fn only_a_release_that_breaks_callers_without_permission_is_refused() {
    for bug in [
        Bug::AdmitsBreakingChanges,
        Bug::HitBeforeComparison,
        Bug::RefusesRollback,
        Bug::ComparesWithRefusedVersion,
        Bug::PermissionOutlivesRelease,
    ] {
        assert_notices(bug, check_series);
    }
}

#[test]
fn the_permission_does_not_cover_another_file_that_is_installed_during_the_trial() {
    let mut world = World::serving(Release::Lists("ab"));
    world.reload(Release::Lists("ax"), SHORT_GRACE);
    world.fleet.allow_breaking();
    world.run(3000);
    world.install(Release::Lists("y"));
    world.crash_newest_server();
    world.load_for(4000);
    assert_eq!(world.fleet.breaking_changes(), ["a is gone", "b is gone"]);
    assert!(world.seen.answers.iter().all(|release| *release == 0));
}

#[test]
fn a_file_that_begins_its_trial_without_a_reload_is_compared_too() {
    let mut world = World::serving(Release::Lists("ab"));
    world.install(Release::Lists("ax"));
    world.crash_server();
    world.load_for(4000);
    let expected = "the new release would break callers, so it is refused; the old server stays in use";
    assert_eq!(world.fleet.trouble().as_deref(), Some(expected));
}

#[test]
fn a_refused_release_serves_once_no_old_server_is_left_and_remains_a_trouble() {
    assert_notices(Bug::RefusesOnlyVersion, || {
        let mut world = World::new(0, 1);
        for list in ["ab", "ax"] {
            world.reload(Release::Lists(list), SHORT_GRACE);
            world.load_for(3000);
        }
        assert_eq!(world.fleet.renewal(), Outcome::Refused);
        world.crash_server();
        world.run(1000);
        assert!(!world.fleet.is_failing());
        world.load_for(1000);
        assert_eq!(
            (world.fleet.renewal(), world.seen.answers.last()),
            (Outcome::Done, Some(&1))
        );
        let expected = "the new release breaks callers, but serves because no old server is left";
        assert_eq!(world.fleet.trouble().as_deref(), Some(expected));
    });
}

#[test]
fn only_the_first_start_of_a_release_and_those_on_trial_list_their_methods() {
    for has_keeper in [false, true] {
        let mut world = World::new(0, 1);
        let max_hits = Some(1);
        world.reload(
            Release::Good,
            Policy {
                max_hits,
                has_keeper,
                ..OWN
            },
        );
        world.load_for(2000);
        assert!(world.seen.answers.len() > 10);
        assert_eq!(world.seen.lists, u32::from(!has_keeper));
    }
}

#[test]
fn a_release_that_crashes_in_one_method_is_refused_although_the_others_return() {
    for bug in [Bug::PassesOnOtherMethod, Bug::InconclusiveHitKeepsPace] {
        assert_notices(bug, || {
            let mut world = World::serving(Release::Good);
            world.reload(Release::CrashesInOne, SHORT_GRACE);
            world.load_for(4800);
            let expected = "the new server has lost 2 Hits, so it gets one Hit at a time; the old server stays in use; \
                            words crashed or hung, and must return before the trial passes";
            assert_eq!(world.fleet.trouble().as_deref(), Some(expected));
            world.load_for(5000);
            assert_eq!((world.fleet.renewal(), world.seen.lost), (Outcome::Refused, 3));
            assert_eq!(world.fleet.awaited_method(), None);
        });
    }
}

#[test]
fn a_method_that_returns_and_then_crashes_in_the_same_hit_gets_its_release_refused() {
    assert_notices(Bug::LostHitClearsMethod, || {
        let mut world = World::serving(Release::Good);
        world.reload(Release::Crashes(2), SHORT_GRACE);
        world.load_for(15_000);
        assert_eq!((world.fleet.renewal(), world.seen.lost), (Outcome::Refused, 3));
    });
}

#[test]
fn bad_uploads_do_not_refuse_a_release_whose_method_returns_in_between() {
    assert_notices(Bug::LossOutlivesReturn, || {
        let mut world = World::serving(Release::Good);
        world.reload(Release::MeetsBadUploads, SHORT_GRACE);
        world.load_for(30_000);
        assert_eq!((world.fleet.renewal(), world.seen.lost), (Outcome::Done, 4));
    });
}

#[test]
fn a_long_hit_passes_as_soon_as_the_method_has_returned_but_not_before() {
    assert_notices(Bug::StopsBeforeRetest, || {
        let mut world = World::serving(Release::Good);
        world.reload(Release::CrashesInOne, SHORT_GRACE);
        world.load_for(2000);
        world.run(3000);
        let id = world.fleet.vacant(None).unwrap();
        let (mut proof, mut retest) = (world.fleet.proof_for(id), world.fleet.retest_for(id));
        assert!(!retest.on_returned("size") && !proof.on(at(0), Successes(100)) && !proof.on(at(9000), Tick));
        assert_eq!(proof.next_deadline(), None);
        assert!(
            { proof }.on(at(9000), End),
            "an inconclusive Hit must still be reported"
        );
        assert!(retest.on_returned("words") && !proof.on(at(9000), Retested) && proof.on(at(9000), Successes(1)));
        assert_eq!(retest.take_returned(), ["words"]);
    });
}
