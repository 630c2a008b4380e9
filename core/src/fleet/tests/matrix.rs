//! Reloads every kind of release under steady load, with every combination of options. The fleet does not know about
//! sandboxes, so only `tests/features/reloads/test_rollouts.py` varies those.

use super::positions::OWN;
use super::world::{Programs, REQUESTS, Release, World};
use super::*;

/// In milliseconds: the time between requests, a client's wait before it gives up, a trial, and its repair.
const PACE: u64 = 200;
const WAIT: u64 = 3000;
const TRIAL: u64 = 8000;
const REPAIR: u64 = 5000;

/// A release that has renamed a method.
const BREAKS: Release = Release::Lists("ax");

#[derive(Clone, Copy, Debug)]
struct Cell {
    policy: Policy,
    processes: u32,
    is_asleep: bool,
    is_native: bool,
    release: Release,
}

impl Cell {
    fn all() -> Vec<Self> {
        use Release::{CannotStart, Crashes, CrashesInOne, Good, Lists, Poisoned, SetupFails, Slow};
        fn vary<T: Copy>(cells: &mut Vec<Cell>, values: &[T], set: fn(&mut Cell, T)) {
            for mut cell in std::mem::take(cells) {
                for value in values {
                    set(&mut cell, *value);
                    cells.push(cell);
                }
            }
        }
        let shrinking = Some(Shrinking {
            minimum: 0,
            after: Duration::from_secs(2),
        });
        let mut cells = vec![Self {
            policy: Policy {
                grace: Duration::from_secs(3),
                ..OWN
            },
            processes: 1,
            is_asleep: false,
            is_native: false,
            release: Good,
        }];
        vary(
            &mut cells,
            &[(None, false), (None, true), (Some(PRELOAD), false)],
            |cell, kind| {
                (cell.policy.preload, cell.is_native) = kind;
            },
        );
        vary(&mut cells, &[None, Some(1), Some(4)], |cell, hits| {
            cell.policy.max_hits = hits;
        });
        vary(&mut cells, &[false, true], |cell, stops| {
            cell.policy.stops_first = stops;
        });
        vary(&mut cells, &[1, 3], |cell, processes| cell.processes = processes);
        vary(
            &mut cells,
            &[(None, false), (shrinking, false), (shrinking, true)],
            |cell, sleep| {
                (cell.policy.shrinking, cell.is_asleep) = sleep;
            },
        );
        vary(
            &mut cells,
            &[
                Good,
                Slow,
                CannotStart,
                SetupFails,
                Crashes(1),
                Crashes(2),
                Crashes(REQUESTS),
                Poisoned,
                CrashesInOne,
                Lists("abc"),
                BREAKS,
            ],
            |cell, release| cell.release = release,
        );
        cells
    }

    const fn has_kept_program(self) -> bool {
        self.is_native && !self.is_asleep && !self.policy.stops_first
    }

    /// The table in src/worker/README.md lists the other cells.
    fn is_safe(self) -> bool {
        let Policy {
            preload,
            stops_first,
            max_hits,
            shrinking,
            ..
        } = self.policy;
        let running = shrinking.map_or(self.processes, |_| u32::from(!self.is_asleep));
        match self.release {
            Release::Good | Release::Poisoned | Release::MeetsBadUploads => true,
            Release::Lists(_) if self.release != BREAKS => true,
            _ if (preload.is_some() && !stops_first) || self.has_kept_program() => true,
            _ if running <= u32::from(stops_first) => false,
            Release::CannotStart | Release::SetupFails => max_hits != Some(1),
            Release::Slow | Release::Crashes(_) | Release::CrashesInOne | Release::Throws | Release::Lists(_) => {
                max_hits.is_none()
            }
        }
    }
}

/// What happened during a rollout.
#[derive(Default)]
struct Report {
    unserved: usize,
    unserved_on_trial: usize,
    was_refused: bool,
    has_promised_old_server: bool,
}

/// Sends requests for this time, and checks after each one that the messages are true. `old`: the old release.
fn watch(world: &mut World, milliseconds: u64, old: usize) -> Report {
    let (mut report, mut old_is_gone_at) = (Report::default(), None);
    for _ in 0..milliseconds / PACE {
        world.request(1);
        world.run(PACE);
        let late = world.waiting.partition_point(|since| since + WAIT < world.now);
        report.unserved += world.waiting.drain(..late).count();
        let World { fleet, seen, .. } = world;
        report.unserved_on_trial += if fleet.has_trial() { late } else { 0 };
        seen.troubles.retain(|id| fleet.is_unresolved(*id));
        let troubles = seen.troubles.iter().map(|id| fleet.with_consequences(*id, ""));
        let text: String = troubles.chain(fleet.trouble()).collect();
        report.was_refused |= fleet.renewal() == Outcome::Refused;
        report.has_promised_old_server |= text.contains("stays in use");
        assert!(
            fleet.renewal() == Outcome::Refused || !(text.contains("refused") || text.contains("retry")),
            "{text}"
        );
        assert!(
            fleet.renewal() != Outcome::Refused || !text.is_empty(),
            "ping hides a refusal"
        );
        if text.contains("no old server is left") || fleet.renewal() == Outcome::Done {
            old_is_gone_at.get_or_insert(seen.answers.len());
        }
        assert!(fleet.policy().max_hits != Some(1) || world.processes.values().all(|one| one.begun <= 1));
    }
    assert!(
        old_is_gone_at.is_none_or(|at| !world.seen.answers[at..].contains(&old)),
        "the old release is back"
    );
    report
}

fn check(cell: Cell) {
    let mut world = World::new(0, cell.processes);
    world.programs = cell.is_native.then(Programs::default);
    world.reload(Release::Good, cell.policy);
    world.run(if cell.is_asleep { 5000 } else { 1000 });
    assert_eq!(world.processes.is_empty(), cell.is_asleep);
    world.reload(cell.release, cell.policy);
    let loads = match cell.release {
        Release::Slow => cell.processes,
        Release::CrashesInOne => 2,
        _ => 1,
    };
    let report = watch(&mut world, TRIAL * u64::from(loads), 0);
    // A refusal that comes before `--max-hits` has retired the last old server saves that server.
    let is_in_time = cell.release == BREAKS && cell.policy.max_hits > Some(1) && !world.seen.answers.contains(&1);
    let is_safe = cell.is_safe() || is_in_time;
    let (is_bad, lost) = match cell.release {
        // Without an old server, a release that breaks callers serves.
        BREAKS => (is_safe, 0),
        Release::Good | Release::Slow | Release::Lists(_) => (false, 0),
        Release::Poisoned => (false, 1),
        Release::CannotStart | Release::SetupFails => (true, 0),
        Release::Crashes(_) | Release::CrashesInOne => (true, 3),
        Release::Throws | Release::MeetsBadUploads => unreachable!("other tests have these"),
    };
    // Once a slow release has passed, `--max-hits` makes callers wait for its starts, unless it is preloaded.
    let is_slow_anyway = cell.release == Release::Slow && cell.has_kept_program() && cell.policy.max_hits.is_some();
    let unserved = if is_slow_anyway {
        report.unserved_on_trial
    } else {
        report.unserved
    };
    let failed = (world.seen.lost, unserved);
    if cell.release == BREAKS {
        assert_eq!(failed, (0, 0), "a refusal must not cause an outage");
        assert_eq!(world.seen.answers.contains(&1), !is_safe);
        assert!(world.fleet.trouble().is_some_and(|text| text.contains("callers")));
    } else {
        assert_eq!(failed == (lost, 0), is_safe, "lost and unserved: {failed:?}");
    }
    assert!(is_safe || !report.has_promised_old_server);
    // A release that breaks callers is refused until `--max-hits` has retired the last old server.
    assert!(report.was_refused == is_bad || (cell.release == BREAKS && cell.policy.max_hits.is_some()));
    assert_eq!(
        world.fleet.is_failing(),
        matches!(cell.release, Release::Crashes(_)) && !is_safe
    );
    if is_bad {
        assert_eq!(
            (world.fleet.renewal(), report.has_promised_old_server),
            (Outcome::Refused, is_safe)
        );
        assert!(!world.seen.answers.contains(&1) || cell.release == Release::CrashesInOne);
    } else {
        assert_eq!(
            (world.fleet.renewal(), world.seen.answers.last()),
            (Outcome::Done, Some(&1))
        );
    }

    world.waiting.clear();
    world.seen.troubles.clear();
    world.reload(Release::Good, cell.policy);
    let report = watch(&mut world, REPAIR, usize::from(!is_bad));
    assert_eq!((report.unserved, report.was_refused), (0, false), "the repair");
    assert_eq!(
        (world.fleet.renewal(), world.seen.answers.last()),
        (Outcome::Done, Some(&2))
    );
    assert_eq!((world.fleet.trouble(), world.fleet.is_failing()), (None, false));
    assert!(world.processes.values().all(|process| process.release == 2));
    assert!(world.templates.values().copied().eq(cell.policy.preload.map(|_| 2)));
}

#[test]
fn only_the_documented_cells_are_unsafe_and_a_good_release_repairs_all() {
    let mut failed = Cell::all();
    failed.retain(|cell| std::panic::catch_unwind(|| check(*cell)).is_err());
    assert!(failed.is_empty(), "{failed:?}");
}

#[cfg(debug_assertions)]
#[test]
fn the_matrix_notices_if_the_first_success_passes_a_trial() {
    use crate::protocol::mutation::{Bug, plant};

    plant(Some(Bug::FirstSuccessPasses));
    let is_noticed = [1, 2, REQUESTS].map(|request| {
        let cell = Cell {
            release: Release::Crashes(request),
            ..Cell::all()[0]
        };
        std::panic::catch_unwind(|| check(cell)).is_err()
    });
    plant(None);
    assert_eq!(is_noticed, [false, true, true]);
}
