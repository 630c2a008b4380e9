//! Simulates one host's brokers and the workers that start and kill them. The seed determines which faults occur. Once
//! the faults end, a broker must be serving.
//!
//! The workers run zhit's real state machines, while the clock, locks, state files and processes are simulated.

mod scenarios;
mod world;

use crate::seeds::Simulator;

const SIMULATOR: Simulator = Simulator { run: world::run };

#[test]
fn every_seed_keeps_the_promises() {
    SIMULATOR.run_seeds(5000);
}

#[test]
fn a_seed_replays_identically() {
    SIMULATOR.check_determinism(100);
}

#[cfg(debug_assertions)]
#[test(wide("mutations"))]
fn a_missing_rule_is_noticed() {
    use zhit_core::protocol::mutation::Bug;
    for bug in [
        Bug::KeepsStaleVote,
        Bug::IgnoresNonVoters,
        Bug::KillsWithoutRecheck,
        Bug::BlamesOthersForPause,
    ] {
        SIMULATOR.check_that_seeds_notice(bug);
    }
}
