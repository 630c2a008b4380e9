//! Simulates hosts that stop serving (rules Q3 to Q6) while callers keep a cluster of four under load. In the basic
//! scenario, one or two hosts shut down cleanly or vanish. They remain in the layout, and messages to them are silently
//! lost. In other scenarios, hosts are drained, lose their program, have only a failing version left, or run programs
//! that crash.
//!
//! The brokers, slots, sessions and the listener's host watch are zhit's real state machines.

mod callers;
mod crashes;
mod failing;
mod hosts;
mod world;

use crate::seeds::Simulator;

const SIMULATOR: Simulator = Simulator { run: world::run };

#[test]
fn no_seed_delays_a_caller_for_a_host_that_has_gone() {
    SIMULATOR.run_seeds(48);
}

const MAINTENANCE: Simulator = Simulator {
    run: world::run_maintenance,
};

#[test]
fn no_seed_gives_a_caller_to_a_host_that_is_drained_or_lacks_its_program() {
    MAINTENANCE.run_seeds(48);
}

#[test]
fn no_seed_prefers_a_failing_worker_to_a_healthy_one() {
    Simulator {
        run: world::run_failing,
    }
    .run_seeds(48);
}

#[test]
fn a_worker_whose_program_cannot_run_fails_few_hits_even_in_a_quiet_pool() {
    Simulator {
        run: crashes::run_broken_host,
    }
    .run_seeds(16);
}

#[test]
fn a_caller_who_crashes_every_worker_delays_others_only_briefly() {
    Simulator {
        run: crashes::run_poisonous_caller,
    }
    .run_seeds(16);
}

#[test]
fn a_seed_replays_identically() {
    SIMULATOR.check_determinism(2);
}

#[cfg(debug_assertions)]
#[test(wide("mutations"))]
fn each_missing_rule_is_noticed() {
    use zhit_core::protocol::mutation::{Bug, plant};

    for bug in [Bug::UntoldEnd, Bug::UnwatchedHosts] {
        plant(Some(bug));
        let breaks = |seed| world::run(seed, false).is_err_and(|broken| broken.invariant == world::NO_DELAY);
        let is_noticed = (0..48).any(breaks);
        plant(None);
        assert!(is_noticed, "no seed notices {bug:?}");
    }
    for (bug, promise) in [
        (Bug::NeverStepsBack, failing::STEPS_BACK),
        (Bug::EndlessWaitForHealthy, failing::STAYS_IN_USE),
    ] {
        plant(Some(bug));
        let breaks = |seed| world::run_failing(seed, false).is_err_and(|broken| broken.invariant == promise);
        let is_noticed = (0..48).any(breaks);
        plant(None);
        assert!(is_noticed, "no seed notices {bug:?}");
    }
    for bug in [Bug::NeverStepsBack, Bug::SteadyTestHits] {
        plant(Some(bug));
        let result = crashes::run_broken_host(1, false);
        plant(None);
        let is_noticed = result.is_err_and(|broken| broken.invariant == crashes::FEW_FAILURES);
        assert!(is_noticed, "a quiet pool does not notice {bug:?}");
    }
    // These seeds have Hits with three requests, and crash at the first, second and third request respectively.
    for seed in [2, 4, 6] {
        plant(Some(Bug::AnyResultResets));
        let result = crashes::run_broken_host(seed, false);
        plant(None);
        let is_noticed = result.is_err_and(|broken| broken.invariant == crashes::FEW_FAILURES);
        assert!(
            is_noticed,
            "seed {seed} does not notice that any result resets the count"
        );
    }
    for bug in [Bug::UsesWorkerWithoutProgram, Bug::IgnoresDrain] {
        plant(Some(bug));
        let breaks = |seed| world::run_maintenance(seed, false).is_err_and(|broken| broken.invariant == world::NO_HIT);
        let is_noticed = (0..48).any(breaks);
        plant(None);
        assert!(is_noticed, "no seed notices {bug:?}");
    }
}
