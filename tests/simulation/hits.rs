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

/// Proves that the simulator can fail: with any one of these bugs planted, some seed must notice.
#[cfg(debug_assertions)]
mod mutations {
    use zhit_core::protocol::mutation::Bug;

    use super::SIMULATOR;

    macro_rules! noticed {
        ($($name:ident: $bug:ident),+ $(,)?) => { $(
            #[test(wide("mutations"))]
            fn $name() {
                SIMULATOR.check_that_seeds_notice(Bug::$bug);
            }
        )+ };
    }

    noticed! {
        ignored_credit_is_noticed: IgnoresCredit,
        missing_s1_is_noticed: UnorderedStream,
        missing_s2_is_noticed: FreeEmptyRequests,
        missing_o1_is_noticed: LeasesWithoutLookup,
        missing_o2_is_noticed: RecordsAfterHandler,
        missing_o3_is_noticed: LosesUnstartedHit,
        missing_o4_is_noticed: IgnoresPredecessor,
        missing_o5_is_noticed: RepeatsOpenForever,
        missing_o6_is_noticed: UnconfirmedNoSlot,
        missing_o7_is_noticed: TakesHitAfterOffer,
        a_starving_client_is_noticed: Starving,
        missing_o8_is_noticed: AcceptsOldAttach,
        missing_a2_is_noticed: BusyCountsAsHung,
        missing_a3_is_noticed: BlamesOthersForPause,
        missing_r1_is_noticed: StaysOnDeadRoute,
        a_lost_end_is_noticed: LostEnd,
        a_double_lease_is_noticed: DoubleLease,
    }
}
