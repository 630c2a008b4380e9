mod other_hosts;
mod outages;

use std::collections::{BTreeMap, BTreeSet};

use super::{HostSelector, Hosts, Next};
use crate::protocol::HitKey;
use crate::protocol::message::{Hint, RefusalReason};

fn key(number: u8) -> HitKey {
    HitKey::from_bytes([number; 16])
}

fn hints(all: &[(&str, u32)]) -> Vec<Hint> {
    let hint = |(host, idle): &(&str, u32)| Hint {
        host: (*host).to_owned(),
        idle: *idle,
    };
    all.iter().map(hint).collect()
}

fn selector(others: &[&str]) -> HostSelector {
    let hosts = Hosts {
        here: "alpha".to_owned(),
        others: others.iter().map(|host| (*host).to_owned()).collect(),
        may_join: false,
        only: None,
    };
    HostSelector::new(hosts)
}

#[test]
fn a_client_joins_the_queue_of_a_single_host_at_once() {
    let selector = selector(&[]);
    assert!(selector.joins_queue && selector.other_host().is_none());
}

#[test]
fn a_client_asks_only_the_host_that_has_its_hit() {
    let hosts = Hosts {
        here: "alpha".to_owned(),
        others: vec!["beta".to_owned()],
        may_join: false,
        only: Some("gamma".to_owned()),
    };
    let selector = HostSelector::new(hosts);
    assert_eq!((selector.other_host(), selector.joins_queue), (Some("gamma"), true));
    assert!(!selector.has_others());
}

/// Rule O6: the client changes the host after a refusal, and joins a queue when all hosts have refused it.
#[test]
fn a_client_asks_idle_hosts_before_it_joins_its_own_queue() {
    let mut selector = selector(&["beta", "gamma"]);
    assert!(!selector.joins_queue);
    let two = hints(&[("gamma", 3), ("beta", 0)]);
    assert_eq!(selector.on_refused(RefusalReason::Busy, &two, key(1)), Some(Next::Ask));
    assert_eq!((selector.other_host(), selector.joins_queue), (Some("gamma"), false));
    // Another client took the slot.
    let now_beta = hints(&[("beta", 1)]);
    assert_eq!(
        selector.on_refused(RefusalReason::Busy, &now_beta, key(1)),
        Some(Next::Ask)
    );
    assert_eq!((selector.other_host(), selector.joins_queue), (Some("beta"), false));
    assert_eq!(selector.on_refused(RefusalReason::Busy, &[], key(1)), Some(Next::Ask));
    assert_eq!((selector.other_host(), selector.joins_queue), (None, true));
    // The queue is full, so the client starts again after a pause.
    assert_eq!(
        selector.on_refused(RefusalReason::QueueFull, &[], key(1)),
        Some(Next::Pause)
    );
    assert_eq!((selector.other_host(), selector.joins_queue), (None, false));
}

/// This applies even if the host has refused the client before.
#[test]
fn a_queued_client_moves_to_an_idle_host() {
    let mut selector = selector(&["beta"]);
    let beta = hints(&[("beta", 1)]);
    assert_eq!(selector.on_refused(RefusalReason::Busy, &beta, key(1)), Some(Next::Ask));
    assert_eq!(selector.on_refused(RefusalReason::Busy, &[], key(1)), Some(Next::Ask));
    assert_eq!((selector.other_host(), selector.joins_queue), (None, true));
    assert_eq!(selector.on_refused(RefusalReason::Busy, &beta, key(1)), Some(Next::Ask));
    assert_eq!((selector.other_host(), selector.joins_queue), (Some("beta"), false));
    assert_eq!(selector.on_refused(RefusalReason::Busy, &[], key(1)), Some(Next::Ask));
    assert_eq!(
        (selector.other_host(), selector.joins_queue),
        (None, true),
        "in the first queue again"
    );
}

#[test]
fn a_client_does_not_queue_where_the_pool_is_not_served() {
    let mut selector = selector(&["beta", "gamma"]);
    let busy = hints(&[("gamma", 0)]);
    assert_eq!(
        selector.on_refused(RefusalReason::NoWorker, &busy, key(1)),
        Some(Next::Ask)
    );
    assert_eq!((selector.other_host(), selector.joins_queue), (Some("gamma"), true));
}

#[test]
fn if_no_host_serves_the_pool_a_client_queues_at_its_own() {
    let mut selector = selector(&["beta"]);
    assert_eq!(
        selector.on_refused(RefusalReason::NoWorker, &[], key(1)),
        Some(Next::Ask)
    );
    assert_eq!((selector.other_host(), selector.joins_queue), (None, true));
}

#[test]
fn unreachable_hosts_are_skipped() {
    let mut selector = selector(&["beta", "gamma"]);
    assert!(!selector.spreads());
    let hosts = [(); 2].map(|()| {
        assert_eq!(selector.on_unreachable(key(1)), Next::Ask);
        assert!(selector.spreads(), "the next host may name a better one");
        selector.other_host().map(str::to_owned).expect("another host")
    });
    assert_ne!(hosts[0], hosts[1]);
    // The client queues at the only host that answers.
    assert_eq!(selector.on_refused(RefusalReason::Busy, &[], key(1)), Some(Next::Ask));
    assert_eq!(
        (selector.other_host(), selector.joins_queue),
        (Some(hosts[1].as_str()), true)
    );
}

/// Otherwise all guests would use the first host.
#[test]
fn clients_without_a_broker_begin_at_different_hosts() {
    let first = |number| {
        let mut selector = selector(&["beta", "gamma", "delta"]);
        selector.on_unreachable(key(number));
        selector.other_host().map(str::to_owned)
    };
    assert_eq!((0..50).map(first).collect::<BTreeSet<_>>().len(), 3);
}

/// Its own host knows which hosts have idle slots now.
#[test]
fn a_client_that_has_lost_its_host_asks_its_own_again() {
    let mut selector = selector(&["beta", "gamma"]);
    let both = hints(&[("beta", 1), ("gamma", 1)]);
    selector.on_refused(RefusalReason::Busy, &both, key(1));
    let lost = selector.other_host().map(str::to_owned).expect("another host");
    assert_eq!(selector.on_lost(key(1)), Next::Ask);
    assert_eq!((selector.other_host(), selector.joins_queue), (None, false));
    // The news there may be old.
    assert_eq!(selector.on_refused(RefusalReason::Busy, &both, key(1)), Some(Next::Ask));
    assert!(selector.other_host().is_some_and(|host| host != lost));
}

#[test]
fn if_no_host_is_reachable_a_client_starts_again_at_its_own() {
    let mut selector = selector(&["beta"]);
    assert_eq!(selector.on_unreachable(key(1)), Next::Ask);
    assert_eq!(selector.other_host(), Some("beta"));
    assert_eq!(selector.on_unreachable(key(1)), Next::Pause);
    assert_eq!((selector.other_host(), selector.joins_queue), (None, false));
}

#[test]
fn after_an_unreachable_hint_the_next_one_is_asked() {
    let mut selector = selector(&["beta", "gamma"]);
    let both = hints(&[("beta", 1), ("gamma", 1)]);
    assert_eq!(selector.on_refused(RefusalReason::Busy, &both, key(1)), Some(Next::Ask));
    let first = selector.other_host().map(str::to_owned);
    assert_eq!(selector.on_unreachable(key(1)), Next::Ask);
    assert!(selector.other_host().is_some() && selector.other_host().map(str::to_owned) != first);
    assert_eq!(selector.on_unreachable(key(1)), Next::Ask);
    assert_eq!((selector.other_host(), selector.joins_queue), (None, true));
}

#[test]
fn a_client_does_not_queue_where_its_key_is_refused() {
    let mut selector = selector(&["beta"]);
    let busy = hints(&[("beta", 0)]);
    assert_eq!(
        selector.on_refused(RefusalReason::Forbidden, &busy, key(1)),
        Some(Next::Ask)
    );
    assert_eq!((selector.other_host(), selector.joins_queue), (Some("beta"), true));
    // If no host is left, there is nothing to wait for.
    assert_eq!(selector.on_refused(RefusalReason::Forbidden, &[], key(1)), None);
}

#[test]
fn unknown_hosts_in_hints_are_ignored() {
    let mut selector = selector(&["beta"]);
    let strange = hints(&[("omega", 9)]);
    assert_eq!(
        selector.on_refused(RefusalReason::Busy, &strange, key(1)),
        Some(Next::Ask)
    );
    assert_eq!((selector.other_host(), selector.joins_queue), (None, true));
}

/// Many clients with the same hints choose hosts in proportion to their idle slots.
#[test]
fn hosts_with_more_idle_slots_get_more_clients() {
    let mut count: BTreeMap<String, u32> = BTreeMap::new();
    for number in 0..=u8::MAX {
        let mut selector = selector(&["beta", "gamma"]);
        let mut bytes = [0; 16];
        bytes[15] = number;
        let hints = hints(&[("beta", 6), ("gamma", 2)]);
        selector.on_refused(RefusalReason::Busy, &hints, HitKey::from_bytes(bytes));
        *count
            .entry(selector.other_host().unwrap_or_default().to_owned())
            .or_default() += 1;
    }
    assert_eq!(count.values().sum::<u32>(), 256);
    let (beta, gamma) = (count["beta"], count["gamma"]);
    assert!(beta > gamma * 2 && gamma > 30, "{count:?}");
}
