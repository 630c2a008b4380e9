use super::*;
use crate::corruption::{Corruption, assert_noticed};
use crate::protocol::message::{Message, Placement, RefusalReason};
use crate::protocol::{Attempt, Moment};
use crate::session::Hosts;
use crate::session::host_selector::HostSelector;
use crate::session::numbers::Numbers;
use crate::session::opens::{FirstRequest, Opens};
use crate::session::tests::{Bench, config, key};

/// A client whose first OPEN has taken its request to its own broker.
fn asking() -> Bench {
    Bench::new(|now| Session::open(now, key(), config()))
}

fn open() -> Bench {
    let mut bench = asking();
    bench.receive(Message::Opened(bench.opened()));
    bench
}

fn opens(bench: &mut Bench) -> &mut Opens {
    let Phase::Asking(asking) = &mut bench.hit.phase else {
        panic!("the client is not asking")
    };
    &mut asking.opens
}

fn check(bench: &Bench) {
    bench.hit.check_invariants();
}

#[test]
fn each_damage_to_an_asking_client_is_noticed() {
    let corruptions: [Corruption<Bench>; 8] = [
        ("only a holder", |bench| bench.hit.numbers.on_holding()),
        ("lacks OPENED", |bench| bench.hit.opened = Some(bench.opened())),
        ("the step without an OPEN", |bench| {
            *opens(bench) = Opens::default();
            opens(bench).on_wait_over();
        }),
        ("a deferred refusal", |bench| {
            *opens(bench) = Opens::default();
            opens(bench).on_refusal_deferred(&Placement::default());
        }),
        ("takes over a Hit", |bench| {
            opens(bench).on_wait_over();
            bench.hit.numbers = Numbers::of_successor(7);
        }),
        ("never made", |bench| {
            opens(bench).on_first_sent(Moment::ZERO, Attempt(9), FirstRequest::WithClient, false);
        }),
        ("the request went to", |bench| {
            bench.hit.selector = HostSelector::new(Hosts {
                only: Some("beta".to_owned()),
                ..Hosts::default()
            });
        }),
        ("the number of an OPEN", |bench| bench.hit.numbers.on_host_left()),
    ];
    assert_noticed(asking, check, &corruptions);
}

#[test]
fn each_damage_to_an_open_hit_is_noticed() {
    let corruptions: [Corruption<Bench>; 4] = [
        ("lacks OPENED", |bench| bench.hit.opened = None),
        ("another try", |bench| bench.hit.numbers.on_slot_ended()),
        ("another try", |bench| bench.hit.numbers.on_attempt_unsent()),
        ("a refusal outlives", |bench| {
            let hit = bench.hit.phase.open_hit_mut().unwrap();
            hit.on_route_lost();
            hit.on_placement(Some(RefusalReason::Limit));
            hit.on_resumed();
        }),
    ];
    assert_noticed(open, check, &corruptions);
}
