//! Simulates queueing: callers and shell clients keep one or two hosts under steady load, and a judge compares the
//! result with an ideal queue (rules Q1 and Q2). No messages are lost, so the judge allows only a few message delays. A
//! worker may start late or freeze, and beside a wait limit its server may also crash, break, be on trial or wake.
//!
//! The brokers, slots, sessions, backlogs and wait limits are zhit's real state machines.

mod agenda;
mod brokers;
mod clients;
mod judge;
mod listeners;
mod plan;
mod scenarios;
mod wait_limits;
mod workers;
mod world;

use plan::Plan;
use world::World;

use crate::seeds::{BrokenPromise, Simulator, Summary};

const SIMULATOR: Simulator = Simulator { run };

fn run(seed: u64, is_traced: bool) -> Result<Summary, BrokenPromise> {
    run_plan(Plan::new(seed), is_traced)
}

fn run_plan(plan: Plan, is_traced: bool) -> Result<Summary, BrokenPromise> {
    if is_traced {
        println!("{plan:#?}");
    }
    World::new(plan, is_traced).run()
}

#[test]
fn every_seed_keeps_slots_busy_and_clients_in_order() {
    SIMULATOR.run_seeds(60);
}

#[test]
fn a_seed_replays_identically() {
    SIMULATOR.check_determinism(4);
}

/// Proves that each check can fail: with one bug planted, some seed must break the promise that depends on it.
#[cfg(debug_assertions)]
mod mutations {
    use zhit_core::protocol::mutation::{Bug, plant};

    use super::judge::{IN_ORDER, NOT_IDLE, TURNS};
    use crate::seeds::{BrokenPromise, Summary};

    const SEEDS: u64 = 150;

    fn check(bug: Bug, promise: &str) {
        check_with(super::run, bug, promise);
    }

    pub(super) fn check_with(run: fn(u64, bool) -> Result<Summary, BrokenPromise>, bug: Bug, promise: &str) {
        plant(Some(bug));
        let breaks = |seed| run(seed, false).is_err_and(|broken| broken.invariant == promise);
        let is_noticed = (0..SEEDS).any(breaks);
        plant(None);
        assert!(is_noticed, "with {bug:?}, none of {SEEDS} seeds breaks {promise:?}");
    }

    #[test(wide("mutations"))]
    fn holding_callers_back_while_a_slot_is_idle_is_noticed() {
        check(Bug::HoldsBesideRoom, NOT_IDLE);
    }

    #[test(wide("mutations"))]
    fn an_idle_slot_of_another_host_is_noticed() {
        check(Bug::UntoldRoom, NOT_IDLE);
    }

    #[test(wide("mutations"))]
    fn holding_callers_back_while_other_clients_wait_is_noticed() {
        check(Bug::HoldsBesideOthers, IN_ORDER);
    }

    #[test(wide("mutations"))]
    fn a_starving_client_is_noticed() {
        check(Bug::Starving, IN_ORDER);
    }

    #[test(wide("mutations"))]
    fn a_host_that_misses_its_turns_is_noticed() {
        check(Bug::NoTurns, TURNS);
    }
}
