//! Places a few faults at the transitions of one Hit, and runs the Hit again for each placement. See
//! `search/README.md`.

mod broker;
mod client;
mod excuses;
mod explore;
mod faults;
mod judge;
mod leniency;
#[cfg(debug_assertions)]
mod mutations;
mod network;
mod plan;
mod scenario;
mod situation;
mod web;
mod worker;
mod world;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};

use explore::{Coverage, Search};
use plan::Plan;
use world::{Detail, World};

/// With up to this many faults, the search runs all plans.
const COMPLETE_DEPTH: usize = 2;

/// A scenario may have this many plans with one number of faults. More would make the wide tier too slow.
const COMPLETE_RUNS_MAX: usize = 50_000;

/// The size of each scenario's sample with more faults. It keeps the release tier at about a quarter of an hour.
const SAMPLED_RUNS: usize = 32_000;

/// Runs a plan with a trace, and panics if it breaks a promise.
fn replay(plan: &Plan) {
    // Keeps the other thread's lines out of the trace.
    let _stdout = std::io::stdout().lock();
    if let Err(broken) = World::run(plan, Detail::Trace) {
        panic!(
            "\"{plan}\" breaks \"{}\": {}\nto replay it: ZHIT_SIM_PLAN='{plan}' cargo test --test simulation search::one_fault",
            broken.invariant, broken.detail
        );
    }
}

fn expect_no_failure(search: &Search) -> Coverage {
    search.run().unwrap_or_else(|failure| {
        let plan = failure.shrink().plan;
        replay(&plan);
        panic!("\"{plan}\" failed, but not when it was repeated: the search is not deterministic")
    })
}

/// Searches all scenarios on two threads, or only the one that `ZHIT_SIM_SCENARIO` names.
fn search_all(depth: usize) -> BTreeMap<&'static str, Coverage> {
    let chosen = std::env::var("ZHIT_SIM_SCENARIO").ok();
    let mut scenarios = scenario::ALL.to_vec();
    scenarios.retain(|scenario| chosen.as_ref().is_none_or(|name| name == scenario.name));
    assert!(!scenarios.is_empty(), "cannot read ZHIT_SIM_SCENARIO: no such scenario");
    let next = AtomicUsize::new(0);
    let work = || {
        let mut searched = BTreeMap::new();
        while let Some(&scenario) = scenarios.get(next.fetch_add(1, Ordering::Relaxed)) {
            let coverage = expect_no_failure(&Search::of_all_faults(scenario, depth));
            println!(
                "{}: {:?} runs, {:?} left out",
                scenario.name, coverage.runs, coverage.left_out
            );
            let fits = coverage.runs.iter().all(|runs| *runs <= COMPLETE_RUNS_MAX);
            assert!(fits, "the scenario {} has outgrown the bound", scenario.name);
            searched.insert(scenario.name, coverage);
        }
        searched
    };
    std::thread::scope(|scope| {
        let other = scope.spawn(work);
        let mut searched = work();
        searched.extend(other.join().expect("the other thread has failed"));
        searched
    })
}

#[test]
fn a_remote_hit_keeps_its_promises_after_any_fault() {
    let coverage = expect_no_failure(&Search::of_all_faults(scenario::REMOTE, 1));
    leniency::check(&BTreeMap::from([(scenario::REMOTE.name, coverage)]));
}

#[test(wide("many runs"))]
fn one_fault_breaks_no_promise() {
    if let Ok(text) = std::env::var("ZHIT_SIM_PLAN") {
        let plan = text
            .parse()
            .unwrap_or_else(|why| panic!("cannot read ZHIT_SIM_PLAN: {why}"));
        return replay(&plan);
    }
    leniency::check(&search_all(1));
}

/// The client wakes up after its wait, and has lost two slots, so it pauses before it would ask again.
#[test]
fn a_wait_ends_even_if_the_client_does_not_ask_again() {
    let plan = "deadlines KillServer@2 PauseClient(Long)@14";
    replay(&plan.parse().unwrap());
}

#[test]
fn a_client_that_is_resuming_waits_a_whole_ttl_after_a_repeated_opened() {
    let plan = "long PauseBroker(Short)@19 PauseWorker(Long)@5 KillBroker@4";
    replay(&plan.parse().unwrap());
}

/// One host has lost its worker, and the other has vanished when the client turns to it for a last attempt.
#[test]
fn a_client_may_give_up_after_a_last_attempt_at_a_host_that_is_gone() {
    let plan = "remote KillWorker@4 PauseBroker(Short)@5 ReuseAddress@6";
    replay(&plan.parse().unwrap());
}

/// One host is gone and says so at once. The other is out of reach for the rest of the client's 5 s.
#[test]
fn a_refusal_does_not_restart_the_wait_for_a_first_broker() {
    let plan = "speaks-first ReuseAddress@0 PauseBroker(Short)@4 Outage(Short)@2";
    replay(&plan.parse().unwrap());
}

/// The new broker finds no record of the Hit, and the worker starts its request when it wakes up.
#[test]
fn a_request_may_start_after_its_hit_was_reported_lost() {
    let plan = "plain PauseWorker(Long)@2 WrapLog@6 KillBroker@20";
    replay(&plan.parse().unwrap());
}

#[test(wide("many runs"))]
fn two_faults_break_no_promise() {
    search_all(2);
}

#[test(release("many runs"))]
fn a_sample_of_three_faults_breaks_no_promise() {
    search_all(3);
}
