use super::*;

const NOW: Moment = Moment::from_micros(60_000_000);
const POOL: &str = "web";

fn queued(load: Load) -> Standing {
    Standing::Queued {
        host: None,
        load,
        may_move: false,
    }
}

fn queued_in_cluster(host: &str, load: Load) -> Standing {
    Standing::Queued {
        host: Some(host.to_owned()),
        load,
        may_move: true,
    }
}

/// Carries out the refusals that are due, and returns their callers.
fn refused(limit: &mut WaitLimit<u8>, now: Moment) -> Vec<u8> {
    let refuse = || match limit.next(now)? {
        Decision::Refuse(caller) => {
            limit.remove(caller);
            Some(caller)
        }
        Decision::Recall(pool) => panic!("recalled {pool}"),
    };
    std::iter::from_fn(refuse).collect()
}

/// Lets callers arrive with this standing. Returns those that are refused immediately.
fn arrive(limit: &mut WaitLimit<u8>, callers: impl IntoIterator<Item = u8>, standing: &Standing) -> Vec<u8> {
    for caller in callers {
        limit.set(NOW, caller, POOL, standing.clone());
    }
    refused(limit, NOW)
}

#[test]
fn the_first_callers_of_each_pool_wait_and_a_place_is_freed_by_leaving() {
    let mut limit = WaitLimit::new(2);
    assert_eq!(arrive(&mut limit, 1..=4, &Standing::Asking), []);
    assert_eq!(arrive(&mut limit, (1..=4).rev(), &queued(Load::Full)), [3, 4]);
    limit.set(NOW, 5, "other", queued(Load::Full));
    limit.remove(1);
    assert_eq!(arrive(&mut limit, 6..=7, &queued(Load::Full)), [7]);
    for caller in [2, 5, 6] {
        limit.remove(caller);
    }
    assert!(limit.callers.is_empty() && limit.pools.is_empty());
}

#[test]
fn callers_that_came_before_the_pool_was_full_keep_waiting_and_count() {
    for load in [Load::NoSlots, Load::Partial] {
        let mut limit = WaitLimit::new(2);
        assert_eq!(arrive(&mut limit, 1..=5, &queued(load)), []);
        assert_eq!(arrive(&mut limit, [6], &queued(Load::Full)), [6]);
        assert_eq!(arrive(&mut limit, 1..=5, &queued(Load::Full)), []);
    }
}

#[test]
fn a_pool_stays_full_while_it_replaces_a_server_but_not_without_workers() {
    let mut limit = WaitLimit::new(1);
    assert_eq!(arrive(&mut limit, [1], &queued(Load::Full)), []);
    assert_eq!(arrive(&mut limit, [2], &queued(Load::Partial)), [2]);
    assert_eq!(arrive(&mut limit, [3], &queued(Load::NoSlots)), []);
}

#[test]
fn a_pool_is_not_full_before_the_expected_slots_have_registered() {
    let loads = [(0, 0), (3, 3), (4, 3), (4, 4)].map(|(slots, busy)| Load::of(slots, busy, 4));
    assert_eq!(loads, [Load::NoSlots, Load::Partial, Load::Partial, Load::Full]);
}

#[test]
fn a_new_broker_refuses_nobody_until_its_workers_have_registered() {
    let (mut limit, within) = (WaitLimit::new(1), Duration::from_secs(1));
    assert_eq!(arrive(&mut limit, [1], &queued(Load::Full)), []);
    limit.on_broker_replaced(NOW, None, within);
    assert_eq!(arrive(&mut limit, 2..=3, &queued(Load::Full)), []);
    limit.set(NOW + within, 4, POOL, queued(Load::Full));
    assert_eq!(refused(&mut limit, NOW + within), [4]);
}

#[test]
fn a_backlog_beyond_the_limit_is_recalled_and_its_earlier_callers_stay() {
    let mut limit = WaitLimit::new(2);
    assert_eq!(arrive(&mut limit, [1], &queued(Load::Full)), []);
    assert_eq!(arrive(&mut limit, [2], &Standing::InBacklog), []);
    limit.set(NOW, 3, POOL, Standing::InBacklog);
    assert_eq!(limit.next(NOW), Some(Decision::Recall(POOL.to_owned())));
    assert_eq!(arrive(&mut limit, 2..=3, &Standing::Asking), []);
    assert_eq!(arrive(&mut limit, 2..=3, &queued(Load::Full)), [3]);
}

#[test]
fn a_caller_whose_lease_may_be_declined_keeps_its_place_until_it_has_the_slot() {
    for is_declined in [false, true] {
        let mut limit = WaitLimit::new(1);
        assert_eq!(arrive(&mut limit, [1], &Standing::InBacklog), []);
        assert_eq!(arrive(&mut limit, [1], &Standing::Asking), []);
        assert_eq!(arrive(&mut limit, [2], &queued(Load::Full)), []);
        if is_declined {
            assert_eq!(arrive(&mut limit, [1], &queued(Load::Full)), [2]);
        } else {
            limit.remove(1);
            assert_eq!(refused(&mut limit, NOW + ROOM_WITHIN), []);
        }
    }
}

#[test]
fn other_hosts_get_time_to_offer_slots_and_all_queues_count_together() {
    let mut limit = WaitLimit::new(2);
    assert_eq!(arrive(&mut limit, 1..=4, &queued_in_cluster("alpha", Load::Full)), []);
    assert_eq!(limit.next_deadline(), Some(NOW + ROOM_WITHIN));
    // The first caller now waits for a server to wake, so the third one takes its place.
    assert_eq!(arrive(&mut limit, [1], &queued_in_cluster("beta", Load::Partial)), []);
    let later = NOW + ROOM_WITHIN;
    assert_eq!(refused(&mut limit, later), [4]);
    limit.set(later, 5, POOL, queued_in_cluster("gamma", Load::Full));
    assert_eq!((refused(&mut limit, later), limit.next_deadline()), (vec![5], None));
}

#[test]
fn postponed_callers_count_unless_the_pool_is_starting() {
    let mut limit = WaitLimit::new(2);
    assert_eq!(arrive(&mut limit, [1], &queued(Load::Full)), []);
    assert_eq!(arrive(&mut limit, 2..=3, &Standing::Postponed), [3]);
    for standing in [Standing::Asking, queued(Load::Partial)] {
        let mut limit = WaitLimit::new(2);
        assert_eq!(arrive(&mut limit, [1], &standing), []);
        assert_eq!(arrive(&mut limit, 2..=9, &Standing::Postponed), []);
    }
}
