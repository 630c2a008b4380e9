//! Simulates Hits across several hosts (rules O3, O6, O8, R1, S6, N1 to N7 and H1 to H8). Connections break, hold
//! messages back, or deliver them after their client has moved on. Processes stall, round trips take up to 400 ms, and
//! operators repeat their commands. Clients use either route, and scripts share Hits through `--open`, `--hit`,
//! `--close` and `--hold`.
//!
//! The brokers, slots and sessions are zhit's real state machines.

mod account;
mod books;
mod broker;
mod client;
mod judge;
mod network;
mod operator;
mod plan;
mod script;
mod worker;
mod world;

use plan::Plan;

use crate::seeds::Simulator;

const FAULTS: Simulator = Simulator {
    run: |seed, is_traced| world::run(Plan::with_faults(seed), is_traced),
};

const EVERY_USAGE: Simulator = Simulator {
    run: |seed, is_traced| world::run(Plan::with_every_usage(seed), is_traced),
};

const PROGRAMS: Simulator = Simulator {
    run: |seed, is_traced| world::run(Plan::with_programs(seed), is_traced),
};

const UNPLUGGED: Simulator = Simulator {
    run: |seed, is_traced| world::run(Plan::with_unplugged_host(seed), is_traced),
};

#[test]
fn every_seed_keeps_its_hits_if_nothing_dies() {
    FAULTS.run_seeds(1000);
}

#[test]
fn every_way_to_use_a_hit_reports_truthfully_what_ran() {
    EVERY_USAGE.run_seeds(1000);
}

#[test]
fn a_client_succeeds_only_after_its_program_has_saved_its_work() {
    PROGRAMS.run_seeds(500);
}

#[test]
fn callers_leave_an_unplugged_host() {
    UNPLUGGED.run_seeds(300);
}

#[test]
fn a_seed_replays_identically() {
    FAULTS.check_determinism(10);
    EVERY_USAGE.check_determinism(10);
}

#[test(wide("mutations"))]
#[cfg(debug_assertions)]
fn each_missing_rule_is_noticed() {
    use zhit_core::protocol::mutation::Bug;

    UNPLUGGED.check_that_seeds_notice(Bug::LosesUnstartedHit);
    EVERY_USAGE.check_that_seeds_notice(Bug::ForgetsStartedRequests);
    for bug in [
        Bug::KeepsAttachOnLeaving,
        Bug::RevivesAbandonedLease,
        Bug::RepeatsEndHit,
        Bug::UntoldSilence,
        Bug::ForwardsStaleOpened,
    ] {
        FAULTS.check_that_seeds_notice(bug);
    }
}

#[test(wide("mutations"))]
#[cfg(debug_assertions)]
fn each_missing_rule_of_shared_hits_and_routes_is_noticed() {
    use zhit_core::protocol::mutation::Bug;

    for bug in [
        Bug::EndsOnDetach,
        Bug::UnconfirmedClose,
        Bug::OutlivesHolder,
        Bug::IdleHold,
        Bug::TakesOverBusyHit,
        Bug::IgnoresEarlierRequests,
        Bug::AcceptsOldAttach,
        Bug::StaysOnDeadRoute,
        Bug::TrustsUnreportedCall,
        Bug::AppliesDefaultTtl,
        Bug::RunsAfterFailure,
    ] {
        EVERY_USAGE.check_that_seeds_notice(bug);
    }
}

#[test(wide("mutations"))]
#[cfg(debug_assertions)]
fn each_missing_rule_of_exiting_programs_is_noticed() {
    use zhit_core::protocol::mutation::Bug;

    for bug in [
        Bug::LeavesBeforeExit,
        Bug::AssumesCleanExit,
        Bug::ReportsExitEarly,
        Bug::ForgetsExit,
    ] {
        PROGRAMS.check_that_seeds_notice(bug);
    }
}
