//! The simulator of Hits on several hosts (rules O3, O6 and N1 to N7). Connections break, hold messages back, or deliver them after
//! their client has moved on. Processes stall, round trips take up to 400 ms, and operators repeat their orders.
//!
//! Brokers, slots and sessions are the program's own state machines.

mod client;
mod host;
mod judge;
mod network;
mod operator;
mod plan;
mod world;

use plan::Plan;

use crate::support::seeds::Simulator;

const FAULTS: Simulator = Simulator {
    run: |seed, is_traced| world::run(Plan::with_faults(seed), is_traced),
};

const UNPLUGGED: Simulator = Simulator {
    run: |seed, is_traced| world::run(Plan::with_unplugged_host(seed), is_traced),
};

#[test]
fn every_seed_keeps_its_hits_if_nothing_dies() {
    FAULTS.run_seeds(1000);
}

#[test]
fn pages_leave_an_unplugged_host() {
    UNPLUGGED.run_seeds(300);
}

#[test]
fn a_seed_replays_identically() {
    FAULTS.check_determinism(10);
}

#[test]
#[cfg(debug_assertions)]
fn each_missing_rule_is_noticed() {
    use zhit_core::protocol::mutation::Rule;

    UNPLUGGED.check_that_seeds_notice(Rule::O3);
    for rule in [Rule::N1, Rule::N2, Rule::N3, Rule::N4, Rule::N5, Rule::N6, Rule::N7] {
        FAULTS.check_that_seeds_notice(rule);
    }
}
