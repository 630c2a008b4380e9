//! The faults that each rule exists for. Every placement of them must pass, and one must fail without the rule.

use zhit_core::protocol::head::Command;
use zhit_core::protocol::mutation::{Bug, plant};

use super::expect_no_failure;
use super::explore::Search;
use super::judge::{ENDS, IN_TIME, KEY_HOLDS, NEVER_RAN, NO_NEEDLESS_LOSS, NOT_EARLY, NOT_REVOKED, ONCE, ONE_SLOT};
use super::plan::Fault::{
    KillBroker, KillBrokerAndDelayWorker, KillServer, KillWorker, LateMessages, Outage, PauseBroker, PauseClient,
    PauseClientBeforeTick, PauseMachine, PauseWorker, ReuseAddress, WrapLog,
};
use super::plan::Plan;
use super::plan::Span::{Long, Short};
use super::scenario::{
    DEADLINES, GUEST, LISTED, LONG, LONG_DIRECT, PINNED, PLAIN, QUEUED, RELAYED, REMOTE, SESSION, SPEAKS_FIRST, WEB,
    WEB_OFFER, WEB_STRANDED,
};
use super::world::{Detail, Transition, World};

fn needs(bug: Bug, promise: &str, search: &Search) {
    expect_no_failure(search);
    plant(Some(bug));
    let result = search.run();
    plant(None);
    let failure = result.expect_err("the search does not notice the bug");
    assert_eq!(failure.broken.invariant, promise, "{}", failure.plan);
}

#[test(wide("mutations"))]
fn a_client_that_sleeps_in_the_queue_does_not_confuse_two_leases() {
    needs(
        Bug::LeasesForRepeat,
        ONCE,
        &Search::of_sequence(QUEUED, &[PauseClient(Long)]),
    );
}

#[test(wide("mutations"))]
fn a_declined_hit_does_not_move_while_its_slot_may_accept_a_reminder() {
    let search = Search::of_sequence(WEB_STRANDED, &[KillBroker, PauseBroker(Short)]);
    needs(Bug::MovesBeforeReminder, ONE_SLOT, &search);
}

#[test(wide("mutations"))]
fn the_withdrawal_of_a_forgotten_hit_proves_nothing() {
    let search = Search::of_sequence(DEADLINES, &[KillBroker, PauseClientBeforeTick(Long)]);
    needs(Bug::BelievesLateRefusal, NEVER_RAN, &search);
}

#[test(wide("mutations"))]
fn a_client_stops_waiting_for_its_only_host_if_that_was_replaced() {
    for bug in [Bug::StrangerRefuses, Bug::StrangerGivesHope] {
        needs(bug, ENDS, &Search::of_sequence(PINNED, &[ReuseAddress]));
    }
}

#[test(wide("mutations"))]
fn a_dead_slot_does_not_speak_for_a_hit_that_has_moved() {
    let search = Search::of_sequence(LONG, &[KillWorker, KillBrokerAndDelayWorker]);
    needs(Bug::BelievesAnySlot, ONCE, &search.aimed_at(&[Transition::SLOT_LEASED]));
}

#[test(wide("mutations"))]
fn a_slot_whose_server_was_dead_does_not_end_the_hit_in_its_next_slot() {
    let search = Search::of_sequence(LONG_DIRECT, &[KillServer, KillWorker, KillBrokerAndDelayWorker]);
    let aims = [
        Transition::SLOT_LEASED,
        Transition::Reads("broker", Command::Closed),
        Transition::Reads("slot", Command::Data),
    ];
    needs(Bug::BelievesAnySlot, NOT_EARLY, &search.aimed_at(&aims));
}

#[test(wide("mutations"))]
fn recovery_does_not_revoke_a_hit_that_ran() {
    needs(
        Bug::RevokesServedLease,
        NOT_REVOKED,
        &Search::of_sequence(DEADLINES, &[KillServer, KillBroker]),
    );
}

#[test(wide("mutations"))]
fn a_client_with_a_deadline_and_all_its_replies_does_not_wait_for_a_paused_worker() {
    let search = Search::of_sequence(DEADLINES, &[PauseWorker(Short), PauseBroker(Short), PauseWorker(Long)]);
    let aims = [
        Transition::Reads("broker", Command::Opened),
        Transition::Reads("slot", Command::Data),
    ];
    needs(Bug::WaitsWhenDone, IN_TIME, &search.aimed_at(&aims));
}

#[test(wide("mutations"))]
fn a_client_whose_clock_stood_still_does_not_run_its_request_again() {
    needs(
        Bug::RequestInFirstOpen,
        ONCE,
        &Search::of_sequence(REMOTE, &[PauseMachine]),
    );
}

#[test(wide("mutations"))]
fn an_address_that_is_reused_unnoticed_gets_no_second_run() {
    needs(
        Bug::RequestInFirstOpen,
        ONCE,
        &Search::of_sequence(LISTED, &[ReuseAddress]),
    );
}

#[test(wide("mutations"))]
fn an_open_that_outlasts_every_record_runs_nothing() {
    // The first slot would remember the Hit, and decline it.
    let search = Search::of_sequence(PINNED, &[LateMessages(Long), KillWorker]);
    needs(Bug::RequestInFirstOpen, ONCE, &search);
}

#[test(wide("mutations"))]
fn the_slot_of_such_an_open_does_not_speak_for_the_one_that_ran_the_request() {
    let search = Search::of_sequence(GUEST, &[LateMessages(Long), PauseMachine, KillWorker]);
    let aims = [Transition::Reads("broker", Command::Open), Transition::SLOT_STARTED];
    needs(Bug::KeepsAttachOnRefusal, NEVER_RAN, &search.aimed_at(&aims));
}

#[test(wide("mutations"))]
fn a_session_stays_on_the_host_of_its_key() {
    needs(
        Bug::MovesLastingHit,
        KEY_HOLDS,
        &Search::of_sequence(SESSION, &[Outage(Short)]),
    );
}

#[test]
fn a_server_that_speaks_first_does_not_run_again_after_its_worker_has_died() {
    let search = Search::of_sequence(SPEAKS_FIRST, &[KillWorker]);
    needs(Bug::EmptyRequestUnsent, ONCE, &search);
}

#[test]
fn a_server_that_speaks_first_does_not_run_for_a_client_that_has_missed_opened() {
    let search = Search::of_sequence(SPEAKS_FIRST, &[Outage(Short)]);
    needs(Bug::EmptyRequestStartsEarly, ONCE, &search);
}

#[test]
fn a_request_starts_only_once_its_connection_is_marked() {
    for scenario in [WEB, WEB_OFFER] {
        needs(
            Bug::StartsBeforeMark,
            ONCE,
            &Search::of_sequence(scenario, &[KillWorker]),
        );
    }
}

// Reporting a loss is always safe, so the following tests guard against too much caution.

#[test(wide("mutations"))]
fn a_short_outage_ends_no_wait() {
    for scenario in [REMOTE, RELAYED] {
        needs(
            Bug::GivesUpAfterLostHost,
            NO_NEEDLESS_LOSS,
            &Search::of_sequence(scenario, &[Outage(Short)]),
        );
    }
}

#[test(wide("mutations"))]
fn a_client_that_starts_over_after_a_short_outage_has_time_to_ask() {
    let search = Search::of_sequence(PINNED, &[Outage(Short)]);
    needs(Bug::StartOverKeepsClock, NO_NEEDLESS_LOSS, &search);
}

#[test(wide("mutations"))]
fn a_hit_that_has_not_begun_survives_its_worker() {
    needs(
        Bug::LosesUnstartedHit,
        NO_NEEDLESS_LOSS,
        &Search::of_sequence(PLAIN, &[KillWorker]),
    );
}

#[test(wide("mutations"))]
fn a_dead_slot_proves_that_nothing_ran_however_old_its_lease_is() {
    let search = Search::of_sequence(PLAIN, &[PauseWorker(Long), KillWorker, KillBroker]);
    let aims = [
        Transition::SLOT_LEASED,
        Transition::TTL_PASSED,
        Transition::PREVIOUS_FAULT,
    ];
    needs(Bug::OldLeaseIgnored, NO_NEEDLESS_LOSS, &search.aimed_at(&aims));
}

#[test(wide("mutations"))]
fn a_failure_shrinks_to_the_faults_that_it_needs_and_replays_from_its_text() {
    plant(Some(Bug::LeasesForRepeat));
    let search = Search::of_sequence(QUEUED, &[WrapLog, PauseClient(Long)]);
    let failure = search.run().unwrap_err();
    assert_eq!(failure.plan.strikes.len(), 2);
    let failure = failure.shrink();
    assert_eq!(failure.plan.faults(), [PauseClient(Long)]);
    let plan: Plan = failure.plan.to_string().parse().unwrap();
    assert_eq!(World::run(&plan, Detail::Verdict), Err(failure.broken));
}
