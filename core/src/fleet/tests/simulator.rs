//! Runs a fleet with sleeping positions through a storm. A seed chooses the policy, the load, the crashes, the reloads,
//! and how late orders arrive.

use super::trace::{Trace, run_seeds};
use super::world::{Programs, Release, World};
use super::*;

const SEEDS: u64 = 300;

/// The duration of the period with load and faults, and of the quiet period after it, in milliseconds.
const STORM: u64 = 12_000;
const QUIET: u64 = 120_000;

fn simulate(seed: u64) -> Trace {
    let positions = 1 + seed % 5;
    let mut world = World::new(seed, positions as u32);
    (world.has_faults, world.slowness) = (true, 10);
    world.trace = Some(Trace::EMPTY);
    world.programs = (seed % 2 == 1).then(Programs::default);
    let (minimum, slots) = (world.below(positions) as u32, 1 + world.below(2) as u32);
    let after = Duration::from_millis([1, 50, 2000][world.below(3) as usize]);
    let policy = Policy {
        slots,
        max_hits: [None, Some(1), Some(5)][world.below(3) as usize],
        stops_first: world.below(3) == 0,
        belongs_to_hit: slots == 1,
        shrinking: Some(Shrinking { minimum, after }),
        preload: [None, Some(PRELOAD), None, Some(BARE)][world.below(4) as usize],
        ..POLICY
    };
    world.reload(Release::Good, policy);
    while world.now < STORM {
        match world.below(16) {
            0 => {
                // A reload may also switch `--preload` on or off.
                let preloads = policy.preload.is_some() && world.below(6) > 0;
                let preload = if preloads { policy.preload } else { None };
                world.reload(Release::Good, Policy { preload, ..policy });
            }
            1 => world.crash_server(),
            2 => world.run(1500),
            3 => world.request(10),
            4 => world.crash_template(),
            5 if world.programs.is_some() => world.install(Release::Good),
            6 => world.programs.iter_mut().for_each(|programs| programs.library += 1),
            _ => world.request(1),
        }
        world.run(100);
    }
    world.has_faults = false;
    let end = world.now + QUIET;
    while world.now < end {
        world.run(20);
        // Idle time passes in larger steps.
        world.now += if world.waiting.is_empty() { 500 } else { 0 };
    }
    assert_eq!(world.waiting.len(), 0, "callers are still waiting");
    let demand = world.fleet.demand().unwrap();
    assert_eq!((demand.running, demand.asleep), (minimum, positions as u32 - minimum));
    // Only a version that no Hit has tried has a second server.
    let most = minimum as usize + usize::from(world.fleet.renewal() == Outcome::OnTrial) * minimum as usize;
    assert!(
        (minimum as usize..=most).contains(&world.processes.len()),
        "{:?}",
        world.processes
    );
    assert!(world.templates.len() <= 1 + usize::from(world.fleet.renewal() == Outcome::OnTrial));
    let before = world.ordered;
    world.request(1);
    world.run(2000);
    assert_eq!(
        (world.waiting.len(), world.ordered - before),
        (0, u32::from(minimum == 0)),
        "one Hit wakes one server"
    );
    world.trace.unwrap()
}

#[test]
fn each_caller_is_served_and_a_quiet_fleet_shrinks_to_its_minimum() {
    run_seeds("storm", SEEDS, simulate);
}

#[test]
fn a_fleet_takes_its_events_in_any_order() {
    run_seeds("jumble", SEEDS, jumble::simulate);
}

#[test]
fn a_seed_replays_identically() {
    for run in [simulate, jumble::simulate] {
        for seed in 0..5 {
            assert_eq!(run(seed), run(seed), "seed {seed}");
            assert_ne!(run(seed), run(seed + 15), "seed {seed}");
        }
    }
}
