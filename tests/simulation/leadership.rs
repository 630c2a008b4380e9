//! The simulator of brokers and of the workers that start and kill them, on one host with a simulated clock. A seed
//! decides which faults happen. Then the faults end, and a broker must serve.
//!
//! The workers use the program's own state machines. The simulator replaces locks, state files and processes.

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
#[test]
fn a_missing_rule_is_noticed() {
    use zhit_core::protocol::mutation::Rule;
    for rule in [Rule::L12, Rule::L13, Rule::L14, Rule::A3] {
        SIMULATOR.check_that_seeds_notice(rule);
    }
}
