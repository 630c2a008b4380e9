//! Shows that the scenarios take the routes that they are named after, and that the judge notices broken rules.

use super::setup::Flaw;
use crate::search::expect_no_failure;
use crate::search::explore::Search;
use crate::search::judge::{NEVER_RAN, NO_NEEDLESS_LOSS, ONCE};
use crate::search::plan::Fault::{self, KillServer, KillWorker};
use crate::search::plan::Plan;
use crate::search::scenario::{Scenario, WEB, WEB_FULL, WEB_LATE, WEB_LENT, WEB_OFFER, WEB_RETURNED, WEB_STRANDED};
use crate::search::world::{Detail, Transition, World};

/// Expects these transitions, in this order, in the run without faults.
fn expect_route(scenario: Scenario, route: &[Transition]) {
    let situations = World::run(&Plan::without_faults(scenario), Detail::Situations)
        .unwrap()
        .situations;
    let mut rest = situations.iter();
    for step in route {
        let is_reached = rest.any(|situation| situation.transition == *step);
        assert!(is_reached, "{} has no transition {step}", scenario.name);
    }
}

fn expect_noticed(flaw: Flaw, promise: &str, mut scenario: Scenario, faults: &[Fault]) {
    expect_no_failure(&Search::of_sequence(scenario, faults));
    scenario.web.as_mut().unwrap().flaw = Some(flaw);
    let result = Search::of_sequence(scenario, faults).run();
    let failure = result.expect_err("the search does not notice the flaw");
    assert_eq!(failure.broken.invariant, promise, "{}", failure.plan);
}

#[test]
fn each_scenario_takes_its_route() {
    use Transition as T;
    expect_route(WEB, &[T::PASSED_BY_LEASE, T::SLOT_MARKED, T::SLOT_READ, T::SERVER_READ]);
    expect_route(WEB_OFFER, &[T::PASSED_BY_OFFER, T::SLOT_MARKED, T::SERVER_READ]);
    expect_route(
        WEB_LENT,
        &[
            T::PASSED_BY_OFFER,
            T::LENT,
            T::SERVER_MARKED,
            T::SERVER_READ,
            T::LOAN_OVER,
        ],
    );
    expect_route(WEB_LATE, &[T::PASSED_BY_LEASE, T::LENT, T::SERVER_READ, T::TAKEN_BACK]);
    expect_route(WEB_RETURNED, &[T::HANDED_BACK, T::PASSED_BY_LEASE, T::LOAN_OVER]);
    expect_route(WEB_STRANDED, &[T::HANDED_BACK, T::RELAYING, T::SERVER_READ]);
    expect_route(WEB_FULL, &[T::REFUSED]);
}

#[test]
fn a_connection_is_marked_before_it_is_read() {
    for scenario in [WEB, WEB_OFFER] {
        expect_noticed(Flaw::MarksAfterReading, NO_NEEDLESS_LOSS, scenario, &[KillWorker]);
    }
    // A running server outlives its worker for long enough to set a late mark.
    expect_noticed(
        Flaw::MarksAfterReading,
        NO_NEEDLESS_LOSS,
        WEB_LENT,
        &[KillServer, KillWorker],
    );
}

#[test]
fn a_server_marks_a_lent_connection() {
    expect_noticed(Flaw::NeverMarks, NEVER_RAN, WEB_LENT, &[KillWorker]);
}

#[test]
fn a_caller_whose_request_has_not_begun_survives_its_worker_and_its_server() {
    for scenario in [WEB, WEB_LENT] {
        expect_noticed(Flaw::NeverMoves, NO_NEEDLESS_LOSS, scenario, &[KillWorker]);
        expect_noticed(Flaw::NeverMoves, NO_NEEDLESS_LOSS, scenario, &[KillServer]);
    }
}

#[test]
fn a_request_that_a_server_has_read_goes_to_no_other() {
    expect_noticed(Flaw::AlwaysResends, ONCE, WEB, &[KillServer]);
}

/// The second slot dies before the listener has heard from it. Its end is news, and no repeat of the first slot's.
#[test]
fn a_caller_survives_two_workers_and_a_broker() {
    let plan = "web KillWorker@7 KillBroker@15 KillWorkerAndItsMessages@0";
    World::run(&plan.parse().unwrap(), Detail::Verdict).unwrap();
}
