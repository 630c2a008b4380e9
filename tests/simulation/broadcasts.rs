//! Simulates broadcasts and the connections between brokers. One to four hosts share a network that loses, duplicates
//! and delays messages. Brokers and workers die, hang, exit or start late, and connections get cut.
//!
//! The brokers, the workers and the issuer are zhit's real state machines.

mod batches;
mod checker;
mod faults;
mod host;
mod in_flight;
mod issuer;
mod memory;
mod network;
mod outage;
mod pipe;
mod turns;
mod user;
mod views;
mod worker;
mod world;

use world::World;

use crate::seeds::{Simulator, Summary};

const SIMULATOR: Simulator = Simulator {
    run: |seed, is_traced| {
        World::new(seed, is_traced).run();
        Ok(Summary::default())
    },
};

#[test]
fn every_seed_keeps_the_promises() {
    SIMULATOR.run_seeds(1500);
}

#[cfg(debug_assertions)]
#[test(wide("mutations"))]
fn a_missing_rule_is_noticed() {
    use zhit_core::protocol::mutation::Rule;
    for rule in [
        Rule::B1,
        Rule::B2,
        Rule::ForgottenStatus,
        Rule::UntoldDrop,
        Rule::CrowdedOut,
        Rule::B4,
        Rule::CountedTwice,
        Rule::A3,
        Rule::B6,
        Rule::B7,
        Rule::UncancelledHung,
        Rule::B8,
        Rule::EarlyAnswer,
        Rule::B9,
        Rule::EndlessBlock,
        Rule::SilentGap,
        Rule::B10,
        Rule::B11,
        Rule::B12,
        Rule::B13,
        Rule::RelayGivesUp,
        Rule::B14,
        Rule::AsksAfterPause,
    ] {
        SIMULATOR.check_that_seeds_notice(rule);
    }
}
