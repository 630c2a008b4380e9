//! Simulates Hits between clients, slots and brokers, with a fake network and clock. The seed determines which faults
//! occur. Once the faults end, everything must finish.
//!
//! The clients, slots and brokers are zhit's real state machines.

mod actions;
mod callers;
mod credit;
mod direct;
mod handler;
mod hosts;
mod invariants;
mod network;
mod nodes;
mod plan;
mod scenarios;
mod slow_links;
pub(crate) mod trace;
mod world;

use plan::Plan;
use world::World;

use crate::seeds::{BrokenPromise, Simulator, Summary};

const SIMULATOR: Simulator = Simulator { run };

fn run(seed: u64, is_traced: bool) -> Result<Summary, BrokenPromise> {
    let plan = Plan::new(seed);
    if is_traced {
        println!("{plan:#?}");
    }
    World::new(plan, is_traced).run()
}

#[test]
fn every_seed_keeps_the_promises() {
    SIMULATOR.run_seeds(2000);
}

#[test]
fn a_seed_replays_identically() {
    SIMULATOR.check_determinism(40);
}

/// Proves that the simulator can fail: with any one of these rules switched off, some seed must notice.
#[cfg(debug_assertions)]
mod mutations {
    use zhit_core::protocol::mutation::Rule;

    use super::SIMULATOR;

    macro_rules! noticed {
        ($($name:ident: $rule:ident),+ $(,)?) => { $(
            #[test(wide("mutations"))]
            fn $name() {
                SIMULATOR.check_that_seeds_notice(Rule::$rule);
            }
        )+ };
    }

    noticed! {
        ignored_credit_is_noticed: Credit,
        missing_s1_is_noticed: S1,
        missing_s2_is_noticed: S2,
        missing_o1_is_noticed: O1,
        missing_o2_is_noticed: O2,
        missing_o3_is_noticed: O3,
        missing_o4_is_noticed: O4,
        missing_o5_is_noticed: O5,
        missing_o6_is_noticed: O6,
        missing_o7_is_noticed: O7,
        a_starving_client_is_noticed: Starving,
        missing_o8_is_noticed: O8,
        missing_a2_is_noticed: A2,
        missing_a3_is_noticed: A3,
        missing_r1_is_noticed: R1,
        a_lost_end_is_noticed: LostEnd,
        a_double_lease_is_noticed: DoubleLease,
    }
}
