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
    use zhit_core::protocol::mutation::Bug;
    for bug in [
        Bug::RosterReplacesList,
        Bug::RunsRepeatedAsk,
        Bug::ForgottenStatus,
        Bug::UntoldDrop,
        Bug::CrowdedOut,
        Bug::CountsEveryAnswer,
        Bug::CountedTwice,
        Bug::BlamesOthersForPause,
        Bug::StartsAfterDeadline,
        Bug::IgnoresEarlyCancel,
        Bug::UncancelledHung,
        Bug::AcceptsRepeatedPart,
        Bug::EarlyAnswer,
        Bug::NoBackpressure,
        Bug::EndlessBlock,
        Bug::SilentGap,
        Bug::UncheckedRelay,
        Bug::SkipsNoHost,
        Bug::NoBatchWait,
        Bug::GivesUpBeforeTurn,
        Bug::RelayGivesUp,
        Bug::StopAfterIgnoresOutage,
        Bug::AsksAfterPause,
    ] {
        SIMULATOR.check_that_seeds_notice(bug);
    }
}
