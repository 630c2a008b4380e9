use super::*;
use crate::corruption::{Corruption, assert_noticed};

const NOW: Moment = Moment::from_micros(60_000_000);
const POOL: &str = "web";
const ASKING: Standing = Standing::Asking { is_here: true };

/// A broker's queue, and what the broker answers.
struct Queue {
    host: Option<&'static str>,
    placement: Placement,
}

/// The queue of the only host.
fn here(slots: u32, busy: u32) -> Queue {
    let placement = Placement {
        ahead: Some(0),
        slots,
        busy,
        wakes_servers: Some(false),
        ..Placement::default()
    };
    Queue { host: None, placement }
}

/// The queue of one of several hosts.
fn on(host: &'static str, slots: u32, busy: u32) -> Queue {
    Queue {
        host: Some(host),
        ..here(slots, busy)
    }
}

impl Queue {
    fn waking(mut self, wakes_servers: bool) -> Self {
        self.placement.wakes_servers = Some(wakes_servers);
        self
    }
}

/// The limit of a listener whose pool has started.
fn limit_of(max: u32) -> WaitLimit<u8> {
    let mut limit = WaitLimit::new(Some(max), 0);
    limit.on_started(POOL);
    limit
}

/// Carries out the refusals that are due, and returns their callers.
fn refused(limit: &mut WaitLimit<u8>, now: Moment) -> Vec<u8> {
    limit.check_invariants();
    let refuse = || match limit.next(now)? {
        Decision::Refuse(caller) => {
            limit.remove(caller);
            Some(caller)
        }
        Decision::Recall(pool) => panic!("recalled {pool}"),
    };
    let callers = std::iter::from_fn(refuse).collect();
    limit.check_invariants();
    callers
}

/// Gives callers this standing. Returns those that are refused immediately.
fn arrive(limit: &mut WaitLimit<u8>, callers: impl IntoIterator<Item = u8>, standing: &Standing) -> Vec<u8> {
    for caller in callers {
        limit.set(NOW, caller, POOL, standing.clone());
    }
    refused(limit, NOW)
}

/// Lets callers ask a broker, which queues them. Returns those that are refused immediately.
fn join(limit: &mut WaitLimit<u8>, callers: impl IntoIterator<Item = u8>, queue: &Queue) -> Vec<u8> {
    for caller in callers {
        if !limit.callers.contains_key(&caller) {
            limit.set(NOW, caller, POOL, ASKING);
        }
        limit.on_placement(NOW, caller, queue.host, &queue.placement);
        let standing = Standing::Queued {
            host: queue.host.map(str::to_owned),
            may_move: queue.host.is_some(),
        };
        limit.set(NOW, caller, POOL, standing);
    }
    refused(limit, NOW)
}

#[test]
fn the_first_callers_of_each_pool_wait_and_a_place_is_freed_by_leaving() {
    let mut limit = limit_of(2);
    assert_eq!(arrive(&mut limit, 1..=4, &ASKING), []);
    assert_eq!(join(&mut limit, (1..=4).rev(), &here(1, 1)), [3, 4]);
    limit.set(NOW, 5, "other", Standing::InBacklog);
    limit.on_served(1, POOL, Service::Passed);
    assert_eq!(join(&mut limit, 6..=7, &here(1, 1)), [7]);
    for caller in [1, 2, 5, 6] {
        limit.remove(caller);
    }
    assert!(limit.callers.is_empty() && limit.pools.is_empty());
    assert_eq!((limit.served.passed_to(POOL), limit.served.take(1)), (0, false));
}

#[test]
fn one_more_caller_waits_for_each_unleased_slot() {
    for (own_slots, queue, waiting) in [
        (0, here(3, 2), 3),
        (0, here(3, 0), 5),
        (0, here(0, 0), 2),
        (3, here(0, 0), 5),
        (3, here(2, 2), 3),
        (3, on("beta", 0, 0), 2),
    ] {
        let mut limit = WaitLimit::new(Some(2), own_slots);
        limit.on_started(POOL);
        join(&mut limit, 1..=9, &queue);
        refused(&mut limit, NOW + ROOM_WITHIN);
        assert_eq!(limit.callers.len(), waiting, "{own_slots}, {:?}", queue.placement);
    }
}

#[test]
fn a_first_start_refuses_nobody_and_ends_with_a_slot_or_a_full_pool() {
    let mut limit = WaitLimit::new(Some(2), 0);
    assert_eq!(join(&mut limit, 1..=4, &here(0, 0)), []);
    assert_eq!(join(&mut limit, 5..=8, &here(1, 0)), []);
    assert_eq!(arrive(&mut limit, [9], &Standing::Postponed), []);
    limit.on_served(1, POOL, Service::Passed);
    assert_eq!(join(&mut limit, 2..=10, &here(0, 0)), [10]);

    let mut limit = WaitLimit::new(Some(2), 0);
    assert_eq!(join(&mut limit, 1..=3, &here(1, 1)), [3]);
}

#[test]
fn a_limit_that_a_reload_sets_knows_that_the_pool_has_started() {
    let mut limit = WaitLimit::new(None, 0);
    assert_eq!(join(&mut limit, 1..=3, &here(1, 1)), []);
    limit.on_served(1, POOL, Service::Passed);
    limit.on_reloaded(Some(1));
    assert_eq!(join(&mut limit, 4..=5, &here(0, 0)), [5]);
}

#[test]
fn nobody_is_refused_while_any_host_with_a_caller_wakes_servers() {
    let mut limit = limit_of(1);
    assert_eq!(join(&mut limit, 1..=4, &on("beta", 2, 1).waking(true)), []);
    join(&mut limit, [5], &on("alpha", 1, 1));
    assert_eq!(refused(&mut limit, NOW + ROOM_WITHIN), []);
    join(&mut limit, 1..=6, &on("beta", 2, 2));
    assert_eq!(refused(&mut limit, NOW + ROOM_WITHIN), [6]);
}

#[test]
fn a_caller_that_its_slot_hands_back_is_judged_unless_it_has_waited_before() {
    let mut limit = limit_of(1);
    assert_eq!(join(&mut limit, [1], &here(2, 2)), []);
    assert_eq!(arrive(&mut limit, [2], &ASKING), []);
    limit.on_served(1, POOL, Service::Passed);
    limit.on_served(2, POOL, Service::Passed);
    assert_eq!(join(&mut limit, [3], &here(2, 2)), []);
    assert_eq!(join(&mut limit, 1..=2, &here(0, 0)), [2]);
}

#[test]
fn a_new_broker_has_an_interval_before_its_callers_are_judged() {
    let (mut limit, within) = (WaitLimit::new(Some(1), 4), Duration::from_secs(1));
    assert_eq!(join(&mut limit, [1], &here(4, 4)), []);
    limit.on_broker_replaced(NOW, None, within);
    assert_eq!(join(&mut limit, 2..=4, &here(0, 0)), []);
    assert_eq!(limit.next_deadline(), Some(NOW + within));
    limit.on_served(1, POOL, Service::Passed);
    assert_eq!(refused(&mut limit, NOW + within), [3, 4]);
}

#[test]
fn a_backlog_beyond_the_limit_is_recalled_and_its_earlier_callers_stay() {
    let mut limit = limit_of(2);
    assert_eq!(join(&mut limit, [1], &here(1, 1)), []);
    assert_eq!(arrive(&mut limit, [2], &Standing::InBacklog), []);
    limit.set(NOW, 3, POOL, Standing::InBacklog);
    assert_eq!(limit.next(NOW), Some(Decision::Recall(POOL.to_owned())));
    assert_eq!(arrive(&mut limit, 2..=3, &ASKING), []);
    assert_eq!(join(&mut limit, 2..=3, &here(1, 1)), [3]);
}

#[test]
fn a_caller_whose_lease_may_be_declined_keeps_its_place_until_it_has_the_slot() {
    for is_declined in [false, true] {
        let mut limit = limit_of(1);
        assert_eq!(arrive(&mut limit, [1], &Standing::InBacklog), []);
        assert_eq!(arrive(&mut limit, [1], &ASKING), []);
        assert_eq!(join(&mut limit, [2], &here(1, 1)), []);
        if is_declined {
            assert_eq!(join(&mut limit, [1], &here(1, 1)), [2]);
        } else {
            limit.on_served(1, POOL, Service::Passed);
            assert_eq!(refused(&mut limit, NOW + ROOM_WITHIN), []);
        }
    }
}

#[test]
fn other_hosts_get_time_to_offer_slots_and_all_queues_count_together() {
    let mut limit = limit_of(2);
    assert_eq!(join(&mut limit, 1..=4, &on("alpha", 1, 1)), []);
    assert_eq!(limit.next_deadline(), Some(NOW + ROOM_WITHIN));
    // The first caller now waits for a slot that restarts, so the third one takes its place.
    assert_eq!(join(&mut limit, [1], &on("beta", 1, 0)), []);
    assert_eq!(refused(&mut limit, NOW + ROOM_WITHIN), [4]);
    join(&mut limit, [5], &on("gamma", 0, 0));
    assert_eq!(refused(&mut limit, NOW + ROOM_WITHIN), [5]);
    assert_eq!(limit.next_deadline(), None);
}

#[test]
fn a_slot_that_a_caller_has_got_since_the_answer_is_not_unleased() {
    let mut limit = limit_of(1);
    assert_eq!(join(&mut limit, 1..=2, &on("beta", 1, 0)), []);
    limit.on_served(1, POOL, Service::Proxied(Some("beta")));
    join(&mut limit, [3], &on("alpha", 1, 1));
    assert_eq!(refused(&mut limit, NOW + ROOM_WITHIN), [3]);
}

#[test]
fn postponed_callers_count_but_wait_for_the_answer_to_an_earlier_one() {
    let mut limit = limit_of(2);
    assert_eq!(join(&mut limit, [1], &here(2, 1)), []);
    assert_eq!(arrive(&mut limit, 2..=4, &Standing::Postponed), [4]);
    for (wakes, expected) in [(true, vec![]), (false, vec![4, 5])] {
        let mut limit = limit_of(2);
        assert_eq!(arrive(&mut limit, [1], &ASKING), []);
        assert_eq!(arrive(&mut limit, 2..=5, &Standing::Postponed), []);
        assert_eq!(join(&mut limit, [1], &here(1, 0).waking(wakes)), expected);
    }
}

#[test]
fn a_slot_whose_offer_was_taken_counts_once_even_if_the_broker_has_not_heard_of_that() {
    for (is_leased_again, has_ended) in [(false, false), (true, false), (true, true)] {
        let mut limit = limit_of(2);
        limit.on_served(1, POOL, Service::Passed);
        let first = if is_leased_again { ASKING } else { Standing::InBacklog };
        assert_eq!(arrive(&mut limit, [2], &first), []);
        assert_eq!(join(&mut limit, 3..=4, &here(1, is_leased_again.into())), []);
        if has_ended {
            limit.remove(1);
        }
        let expected = if has_ended { vec![] } else { vec![4] };
        assert_eq!(refused(&mut limit, NOW + ROOM_WITHIN), expected);
    }
}

#[test]
fn only_the_first_callers_beside_a_frozen_slot_are_held_before_they_are_refused() {
    let later = NOW + ROOM_WITHIN;
    let refused_on_arrival = |limit: &mut WaitLimit<u8>, caller, queue: &Queue| {
        let (host, may_move) = (None, false);
        limit.set(later, caller, POOL, ASKING);
        limit.on_placement(later, caller, None, &queue.placement);
        limit.set(later, caller, POOL, Standing::Queued { host, may_move });
        refused(limit, later)
    };
    // The frozen slot's offer was taken, and the broker either counts it as unleased or has leased it to caller 2.
    for (second, busy) in [(Standing::InBacklog, 0), (ASKING, 1)] {
        let mut limit = limit_of(1);
        limit.on_served(1, POOL, Service::Passed);
        assert_eq!(arrive(&mut limit, [2], &Standing::InBacklog), []);
        assert_eq!(arrive(&mut limit, [2], &second), []);
        assert_eq!(join(&mut limit, [3], &here(1, busy)), []);
        assert_eq!(refused(&mut limit, later), [3]);
        assert_eq!(refused_on_arrival(&mut limit, 4, &here(1, busy)), [4]);
        // Once the slot has answered, the next delay gets its time again.
        assert_eq!(join(&mut limit, [2], &here(1, 1)), []);
        assert_eq!(refused_on_arrival(&mut limit, 5, &here(1, 1)), [5]);
        assert_eq!(refused_on_arrival(&mut limit, 6, &here(1, 0)), []);
    }
}

/// The rows of the table at `judge`.
#[test]
fn the_worked_example_is_right() {
    let [a, b, w, c] = [1, 2, 3, 4];
    let (admit, refuse, hold) = ([false, false], [true, false], [false, true]);
    for (w_is, has_b_left, busy, expected) in [
        (None, false, 2, admit),
        (Some(Standing::InBacklog), false, 2, refuse),
        (Some(Standing::InBacklog), true, 1, admit),
        (Some(Standing::InBacklog), false, 1, hold),
        (Some(ASKING), true, 2, hold),
    ] {
        let mut limit = limit_of(1);
        limit.on_served(a, POOL, Service::Passed);
        limit.on_served(b, POOL, Service::Passed);
        if let Some(standing) = &w_is {
            arrive(&mut limit, [w], &Standing::InBacklog);
            arrive(&mut limit, [w], standing);
        }
        if has_b_left {
            limit.remove(b);
        }
        let at_once = join(&mut limit, [c], &here(2, busy));
        let later = refused(&mut limit, NOW + ROOM_WITHIN);
        assert_eq!([at_once == [c], later == [c]], expected, "{w_is:?} {has_b_left} {busy}");
    }
}

#[test]
fn a_recall_does_not_restart_the_time_for_which_a_caller_is_held() {
    let mut limit = limit_of(1);
    assert_eq!(arrive(&mut limit, [1], &Standing::InBacklog), []);
    assert_eq!(arrive(&mut limit, [1], &ASKING), []);
    assert_eq!(join(&mut limit, [2], &here(1, 1)), []);
    let (recalled_at, queued) = (NOW + ROOM_WITHIN / 2, limit.callers[&2].standing.clone());
    limit.set(recalled_at, 2, POOL, ASKING);
    limit.set(recalled_at, 2, POOL, queued);
    assert_eq!(refused(&mut limit, recalled_at), []);
    assert_eq!(refused(&mut limit, NOW + ROOM_WITHIN), [2]);
}

#[test]
fn only_a_caller_that_asked_earlier_counts_as_having_a_lease() {
    for (asking, expected) in [(2, vec![3]), (4, vec![])] {
        let mut limit = limit_of(1);
        limit.on_served(1, POOL, Service::Passed);
        assert_eq!(arrive(&mut limit, [asking], &ASKING), []);
        assert_eq!(join(&mut limit, [3], &here(1, 1)), []);
        assert_eq!(refused(&mut limit, NOW + ROOM_WITHIN), expected);
    }
}

#[test]
fn a_caller_that_is_reported_as_served_twice_takes_one_slot() {
    let mut limit = limit_of(1);
    limit.on_served(1, POOL, Service::Passed);
    limit.on_served(1, POOL, Service::Passed);
    assert_eq!(join(&mut limit, [2], &here(1, 1)), []);
    assert_eq!(refused(&mut limit, NOW + ROOM_WITHIN), []);
}

#[test]
fn corruption_is_noticed() {
    let with_caller = || {
        let mut limit = limit_of(1);
        join(&mut limit, [1], &here(1, 1));
        limit
    };
    let corruptions: &[Corruption<WaitLimit<u8>>] = &[
        ("without a limit", |limit| limit.max = None),
        ("both waits and has a slot", |limit| limit.served.add(1, None, true)),
        ("the counted pools", |limit| limit.pools.clear()),
        ("the admitted callers", |limit| {
            limit.callers.get_mut(&1).unwrap().is_admitted = false;
        }),
    ];
    assert_noticed(with_caller, WaitLimit::check_invariants, corruptions);
}
