//! A client that asks several hosts.

use std::assert_matches;
use std::time::Duration;

use bytes::Bytes;

use crate::protocol::limits::records_kept_for;
use crate::protocol::message::{
    AckPoint, Closed, ClosedReason, Hint, Message, Open, Opened, Placement, Records, RefusalReason,
};
use crate::protocol::mutation::{Bug, assert_broken_by};
use crate::protocol::route::Route;
use crate::protocol::{Attach, Attempt, DirId, Moment, SlotId, WorkerId};
use crate::session::tests::{Bench, INTERVAL, TTL, config, key};
use crate::session::{Config, Hosts, NoSlot, Outcome, Session};

fn bench() -> Bench {
    let hosts = Hosts {
        here: "alpha".to_owned(),
        others: vec!["beta".to_owned(), "gamma".to_owned()],
        may_join: false,
        only: None,
    };
    Bench::new(|now| Session::open(now, key(), Config { hosts, ..config() }))
}

pub(super) fn refused(attempt: u32, reason: RefusalReason, hints: &[(&str, u32)]) -> Message {
    let hint = |(host, idle): &(&str, u32)| Hint {
        host: (*host).to_owned(),
        idle: *idle,
    };
    Message::Placement(Placement {
        hit: key(),
        attempt: Attempt(attempt),
        refusal: Some(reason),
        hints: hints.iter().map(hint).collect(),
        ..Placement::default()
    })
}

/// A refusal from a broker that has looked up the Hit.
fn withdrawn(attempt: u32, records: Records) -> Message {
    Message::Placement(Placement {
        hit: key(),
        attempt: Attempt(attempt),
        refusal: Some(RefusalReason::Withdrawn),
        records: Some(records),
        ..Placement::default()
    })
}

/// The last OPEN that the client has sent.
pub(super) fn open(bench: &mut Bench) -> Open {
    let sent = std::mem::take(&mut bench.out);
    let opens = sent.into_iter().filter_map(|(_, message)| match message {
        Message::Open(open) => Some(open),
        _ => None,
    });
    opens.last().expect("an OPEN")
}

/// The bytes that the client sends once a slot has answered.
fn body_after_opened(bench: &mut Bench) -> Bytes {
    bench.receive(Message::Opened(bench.opened()));
    match bench.out.pop() {
        Some((_, Message::Data(data))) => data.packet.body,
        other => panic!("expected DATA, but found {other:?}"),
    }
}

/// All hosts are full for a long time.
#[test]
fn without_wait_a_client_asks_all_hosts_again_and_again() {
    let hosts = Hosts {
        here: "alpha".to_owned(),
        others: vec!["beta".to_owned()],
        may_join: false,
        only: None,
    };
    let wait = None;
    let mut bench = Bench::new(|now| {
        Session::open(
            now,
            key(),
            Config {
                wait,
                hosts,
                ..config()
            },
        )
    });
    for _ in 0..1000 {
        let attempt = bench.hit.numbers.attempt().0;
        bench.receive(refused(attempt, RefusalReason::QueueFull, &[("beta", 0)]));
        bench.pass(INTERVAL / 4);
        assert!(bench.hit.wait_reason().is_some(), "{:?}", bench.hit.outcome());
    }
}

/// Rule O6: only a refusal sends the client to another host. That host gets the first request after OPENED (rule
/// E6).
#[test]
fn a_refused_client_sends_its_request_to_an_idle_host() {
    let mut bench = bench();
    let first = open(&mut bench);
    assert!(!first.search.queue && bench.hit.host().is_none());
    assert_eq!((first.attempt, first.packet.body.len()), (Attempt(1), 4));
    // A refusal of an unknown attempt does not count.
    bench.receive(refused(7, RefusalReason::Busy, &[("beta", 1)]));
    assert_eq!(bench.hit.host(), None);
    bench.step(Duration::from_millis(100));
    bench.receive(refused(1, RefusalReason::Busy, &[("beta", 1)]));
    assert_eq!(bench.hit.host(), Some("beta"));
    let second = open(&mut bench);
    assert!(!second.search.queue && !second.resume);
    assert_eq!(
        (second.attempt, second.age_ms, second.dir),
        (Attempt(2), 0, DirId::default())
    );
    assert!(second.packet.body.is_empty());
    // A repeated refusal from alpha does not count.
    bench.receive(refused(1, RefusalReason::Busy, &[("gamma", 1)]));
    assert_eq!(bench.hit.host(), Some("beta"));
    assert_eq!(body_after_opened(&mut bench), first.packet.body);
}

/// The client asks all hosts in turns, until its time is over.
#[test]
fn the_host_that_serves_the_pool_gives_the_reason() {
    let mut bench = bench();
    bench.receive(refused(1, RefusalReason::NoWorker, &[("beta", 1)]));
    assert!(bench.hit.wait_reason().is_some_and(NoSlot::is_without_worker));
    bench.receive(refused(2, RefusalReason::Limit, &[]));
    let limit = NoSlot::Refused(RefusalReason::Limit);
    assert_eq!(bench.hit.wait_reason(), Some(&limit));
    for _ in 0..4 {
        bench.pass(INTERVAL / 4);
        let attempt = bench.hit.numbers.attempt().0;
        bench.receive(refused(attempt, RefusalReason::NoWorker, &[("beta", 1)]));
        assert_eq!(bench.hit.wait_reason(), Some(&limit));
    }
}

#[test]
fn if_all_hosts_are_full_a_client_queues_at_its_own() {
    let mut bench = bench();
    bench.receive(refused(1, RefusalReason::Busy, &[("gamma", 1), ("beta", 0)]));
    assert_eq!(bench.hit.host(), Some("gamma"));
    bench.receive(refused(2, RefusalReason::Busy, &[]));
    assert_eq!(bench.hit.host(), None);
    let queued = open(&mut bench);
    assert!(queued.search.queue);
    assert_eq!(queued.attempt, Attempt(3));
    bench.pass(INTERVAL * 6);
    assert_eq!(
        bench.hit.outcome(),
        None,
        "a slot may be leased, so the client withdraws first"
    );
    bench.receive(withdrawn(bench.hit.numbers.attempt().0, Records::Whole));
    assert_eq!(
        bench.hit.outcome(),
        Some(&Outcome::NoSlot(NoSlot::Refused(RefusalReason::Busy)))
    );
}

/// If a message could not be sent, no host has the Hit. After a request was sent, the client stays with that host.
#[test]
fn a_client_leaves_a_host_without_a_broker_only_if_it_has_sent_nothing() {
    let mut bench = bench();
    let lost = |bench: &mut Bench| {
        for (route, message) in std::mem::take(&mut bench.out) {
            bench.hit.on_no_route(bench.now, route, &message, &mut bench.out);
        }
    };
    lost(&mut bench);
    assert_eq!(bench.hit.host(), None, "the broker may be replaced soon");
    bench.hit.on_unreachable(bench.now, &mut bench.out);
    let host = bench.hit.host().map(str::to_owned);
    assert!(host.is_some());
    assert_eq!(open(&mut bench).attempt, Attempt(1));
    assert_eq!(body_after_opened(&mut bench).len(), 4);
    // This host may run the request, so the client asks no other one.
    for _ in 0..30 {
        bench.step(INTERVAL / 10);
        lost(&mut bench);
        bench.hit.on_unreachable(bench.now, &mut bench.out);
        assert_eq!(bench.hit.host(), host.as_deref());
    }
}

/// Rule O6: a listener asks for a slot before it reads the request. So nothing can run on an unplugged host.
#[test]
fn a_client_that_has_sent_no_request_leaves_a_silent_host() {
    for is_noticed in [true, false] {
        let hosts = Hosts {
            here: "alpha".to_owned(),
            others: vec!["beta".to_owned(), "gamma".to_owned()],
            may_join: false,
            only: None,
        };
        let now = Moment::from_micros(1_000_000);
        let (hit, out) = (Session::open(now, key(), Config { hosts, ..config() }), Vec::new());
        let mut bench = Bench { hit, now, out };
        bench.step(Duration::ZERO);
        let hints = [("beta", 1), ("gamma", 1)];
        bench.receive(refused(1, RefusalReason::Busy, &hints));
        let unplugged = bench.hit.host().map(str::to_owned);
        assert!(unplugged.is_some());
        bench.step(INTERVAL / 2);
        if is_noticed {
            bench.hit.on_unreachable(bench.now, &mut bench.out);
        } else {
            bench.pass(INTERVAL);
        }
        assert_eq!(bench.hit.host(), None, "its own host has newer hints");
        let (left, messages) = bench.hit.take_farewell().expect("the OPEN is withdrawn");
        assert_eq!(left, unplugged);
        assert_matches!(messages, [Message::Withdraw(_), Message::Close(_)]);
        let attempt = open(&mut bench).attempt.0;
        bench.receive(refused(attempt, RefusalReason::Busy, &hints));
        assert!(bench.hit.host().is_some() && bench.hit.host() != unplugged.as_deref());
        bench.receive(Message::Opened(bench.opened()));
        assert!(bench.hit.is_open());
    }
}

#[test]
fn a_client_with_a_short_wait_has_time_for_the_next_host() {
    let config = Config {
        wait: Some(INTERVAL),
        hosts: bench().hit.config.hosts,
        ..config()
    };
    let now = Moment::from_micros(1_000_000);
    let (hit, out) = (Session::open(now, key(), config), Vec::new());
    let mut bench = Bench { hit, now, out };
    bench.step(Duration::ZERO);
    bench.receive(refused(1, RefusalReason::NoWorker, &[("beta", 1)]));
    assert_eq!(bench.hit.host(), Some("beta"));
    assert_eq!(bench.hit.next_deadline(), Some(bench.now + INTERVAL / 2));
    bench.pass(INTERVAL / 2);
    assert_eq!((bench.hit.host(), bench.hit.outcome()), (None, None));
}

#[test]
fn a_refused_client_that_then_reaches_no_broker_reports_no_slot() {
    let mut bench = bench();
    bench.out.clear();
    bench.receive(refused(1, RefusalReason::NoWorker, &[("beta", 1)]));
    let until = bench.now + INTERVAL * 6;
    while bench.now < until && bench.hit.outcome().is_none() {
        for (route, message) in std::mem::take(&mut bench.out) {
            bench.hit.on_no_route(bench.now, route, &message, &mut bench.out);
            bench.hit.on_unreachable(bench.now, &mut bench.out);
        }
        bench.step(Duration::from_millis(20));
    }
    assert_eq!(
        bench.hit.outcome(),
        Some(&Outcome::NoSlot(NoSlot::Refused(RefusalReason::NoWorker)))
    );
}

#[test]
fn a_queued_client_moves_to_a_host_with_an_idle_slot() {
    let mut bench = bench();
    bench.receive(refused(1, RefusalReason::Busy, &[]));
    let unread = open(&mut bench);
    assert!(unread.search.queue && unread.search.moves);
    bench.receive(Message::Placement(Placement {
        hit: key(),
        attempt: unread.attempt,
        ahead: Some(0),
        slots: 1,
        busy: 1,
        ..Placement::default()
    }));
    bench.pass(INTERVAL);
    bench.receive(refused(unread.attempt.0, RefusalReason::Busy, &[("gamma", 1)]));
    assert_eq!(bench.hit.host(), Some("gamma"));
    let next = open(&mut bench);
    assert!(!next.search.queue);
    assert_eq!(
        body_after_opened(&mut bench).len(),
        4,
        "the first request again, because no host has it"
    );
}

#[test]
fn after_a_pause_a_client_asks_its_own_host_first() {
    let mut bench = bench();
    bench.receive(refused(1, RefusalReason::Busy, &[]));
    bench.receive(refused(2, RefusalReason::QueueFull, &[]));
    bench.out.clear();
    bench.step(INTERVAL / 4);
    assert_eq!(bench.hit.host(), None);
    assert_eq!(open(&mut bench).attempt, Attempt(3));
}

/// An OPEN that could not be sent does not count as an attempt.
#[test]
fn attempts_never_fall() {
    let mut bench = bench();
    bench.receive(refused(1, RefusalReason::Busy, &[("beta", 1)]));
    let unsent = Message::Open(open(&mut bench));
    bench.hit.on_no_route(bench.now, Route::Broker, &unsent, &mut bench.out);
    bench.hit.on_route(bench.now);
    bench.step(Duration::ZERO);
    assert_eq!(open(&mut bench).attempt, Attempt(2));
}

/// The client's key may use the pool only on alpha.
#[test]
fn a_host_that_forbids_the_pool_is_not_asked_again() {
    let hosts = Hosts {
        here: "alpha".to_owned(),
        others: vec!["beta".to_owned()],
        may_join: false,
        only: None,
    };
    let mut bench = Bench::new(|now| Session::open(now, key(), Config { hosts, ..config() }));
    bench.receive(refused(1, RefusalReason::Busy, &[("beta", 1)]));
    assert_eq!(bench.hit.host(), Some("beta"));
    bench.receive(refused(2, RefusalReason::Forbidden, &[("alpha", 1)]));
    assert_eq!(bench.hit.host(), None, "the client's own host may have a slot by now");
    assert!(open(&mut bench).search.queue);
    assert!(bench.hit.wait_reason().is_some());
}

#[test]
fn a_waiting_client_asks_a_host_that_is_listed_later() {
    let hosts = Hosts {
        here: "alpha".to_owned(),
        may_join: true,
        ..Hosts::default()
    };
    let mut bench = Bench::new(|now| Session::open(now, key(), Config { hosts, ..config() }));
    let listed = ["beta".to_owned()];
    // The broker of alpha may have the OPEN.
    bench.hit.on_hosts(&listed);
    assert!(!bench.hit.selector.has_others());
    bench.receive(refused(1, RefusalReason::NoWorker, &[]));
    bench.hit.on_hosts(&listed);
    bench.hit.on_unreachable(bench.now, &mut bench.out);
    assert_eq!(bench.hit.host(), Some("beta"));
    let asked = open(&mut bench);
    assert_eq!((asked.search.wanted_host.as_str(), asked.search.queue), ("beta", false));
}

/// All hosts are overloaded. The caller leaves one, and returns before that host has read the farewell.
#[test]
fn a_caller_that_returns_to_a_slow_host_survives_its_own_farewell() {
    let (mut now, mut out) = (Moment::from_micros(1), Vec::new());
    let mut caller = Session::open(
        now,
        key(),
        Config {
            wait: Some(INTERVAL * 100),
            ..bench().hit.config
        },
    );
    // More often than slots may end under a client.
    for turn in 0..41 {
        caller.on_tick(now, &mut out);
        assert!(turn > 2 || caller.host().is_some() == (turn == 1));
        now += INTERVAL;
    }
    let (now, current) = (now.before(INTERVAL), caller.numbers.attach());
    assert!(current > Attach(20));
    let closed = |attach, reason| {
        Message::Closed(Closed {
            hit: key(),
            attach,
            reason,
            started: 0,
            answered: 0,
            note: String::new(),
            exit: None,
        })
    };
    for attach in [Attach(1), current] {
        let opened = bench().opened();
        let ack = AckPoint {
            seq: 1,
            offset: 0,
            ..opened.ack
        };
        let opened = Opened {
            attach,
            attempt: caller.numbers.attempt(),
            ack,
            ..opened
        };
        caller.on_message(now, Route::Broker, Message::Opened(opened), &mut out);
        caller.on_message(now, Route::Broker, closed(Attach(1), ClosedReason::Done), &mut out);
        assert_eq!((caller.outcome(), caller.is_open()), (None, attach == current));
    }
    caller.on_message(now, Route::Broker, closed(current, ClosedReason::WorkerLeft), &mut out);
    assert_eq!((caller.outcome(), caller.numbers.attach().0), (None, current.0 + 1));
}

/// Rule N4, for a broker that does not bar the first OPEN itself.
#[test]
fn a_client_withdraws_its_request_before_it_follows_the_refusal_of_a_repetition() {
    let mut bench = bench();
    bench.pass(INTERVAL);
    assert_eq!(open(&mut bench).attempt, Attempt(2));
    bench.receive(refused(2, RefusalReason::Busy, &[("beta", 1)]));
    assert!(matches!(bench.out[..], [(_, Message::Withdraw(_))]) && bench.hit.host().is_none());
    bench.receive(withdrawn(2, Records::ReachBack(u32::MAX)));
    assert_eq!(bench.hit.host(), Some("beta"));
}

/// Rule N4.
#[test]
fn a_refused_repetition_leaves_the_request_in_doubt_until_it_is_withdrawn() {
    assert_broken_by(Bug::MovesOnTooEarly, || {
        let mut bench = bench();
        bench.pass(INTERVAL);
        bench.out.clear();
        bench.receive(refused(2, RefusalReason::Limit, &[("beta", 1)]));
        bench.sent() == ["WITHDRAW"] && bench.hit.ledger().maybe == 1
    });
}

/// Rule N4. A broker that has just started confirms no WITHDRAW, so a needless one would hold the client up for
/// seconds.
#[test]
fn a_client_moves_on_at_once_if_its_first_open_was_refused_too() {
    let mut bench = bench();
    bench.pass(INTERVAL);
    for attempt in [1, 2] {
        assert_eq!(bench.hit.host(), None);
        bench.receive(refused(attempt, RefusalReason::Busy, &[("beta", 1)]));
    }
    assert_eq!(bench.hit.host(), Some("beta"));
}

/// Rule N6.
#[test]
fn a_client_waits_for_a_silent_worker_until_its_deadline_and_asks_for_no_second_slot() {
    for (timeout, ends_after) in [(1, 5), (40, 41)] {
        let config = Config {
            wait: None,
            timeout: Some(INTERVAL * timeout),
            ..bench().hit.config
        };
        let mut bench = Bench::new(|now| Session::open(now, key(), config));
        for waited in 0..ends_after {
            let Open { attempt, resume, .. } = open(&mut bench);
            assert_eq!(resume, INTERVAL * waited >= bench.hit.config.ttl);
            let silent_slot = Some(SlotId::new(WorkerId(3), 1));
            bench.receive(Message::Placement(Placement {
                hit: key(),
                attempt,
                silent_slot,
                ..Placement::default()
            }));
            bench.pass(INTERVAL);
        }
        assert_eq!(bench.hit.outcome(), Some(&Outcome::Deadline));
        assert_eq!(bench.hit.silent_worker().as_deref(), Some("alpha/w3"));
    }
}

/// Rule N6. Without a request in its OPEN, a client tries the other hosts every interval.
#[test]
fn a_client_without_a_request_stops_waiting_for_a_silent_worker() {
    for (only_closes, seconds, outcome) in [
        (false, 6, Outcome::Deadline),
        (true, 16, Outcome::NoSlot(NoSlot::Unknown)),
    ] {
        let mut bench = bench();
        let config = Config {
            wait: None,
            timeout: (!only_closes).then_some(INTERVAL),
            ..bench.hit.config.clone()
        };
        if only_closes {
            bench.hit = Session::attach(bench.now, key(), 77, config);
            bench.hit.complete();
        } else {
            bench.hit = Session::open(bench.now, key(), config);
        }
        for _ in 0..4 * seconds {
            bench.pass(INTERVAL / 4);
            let attempt = bench.hit.numbers.attempt();
            bench.receive(match bench.hit.host() {
                Some(_) => refused(attempt.0, RefusalReason::NoWorker, &[("alpha", 1)]),
                None => Message::Placement(Placement {
                    hit: key(),
                    attempt,
                    silent_slot: Some(SlotId::new(WorkerId(3), 1)),
                    ..Placement::default()
                }),
            });
            assert_eq!(bench.hit.silent_worker().as_deref(), Some("alpha/w3"));
        }
        assert_eq!(bench.hit.outcome(), Some(&outcome));
    }
}

/// Rule E2. A broker refuses a guest's key without looking up its Hit.
#[test]
fn a_forbidden_repetition_does_not_prove_that_the_request_never_ran() {
    let mut bench = bench();
    bench.pass(INTERVAL);
    assert!(open(&mut bench).is_repeat);
    bench.receive(refused(2, RefusalReason::Forbidden, &[("beta", 1)]));
    assert_matches!(&bench.out[..], [(_, Message::Withdraw(withdraw))] if withdraw.needs_proof);
    assert_eq!((bench.hit.host(), bench.hit.ledger().maybe), (None, 1));
}

/// Rule E2.
#[test]
fn a_confirmed_withdrawal_counts_only_as_far_as_the_records_reach() {
    let kept = config().ttl * 2;
    let shorter = kept.saturating_sub(INTERVAL);
    let cases = [
        (shorter, None, 1),
        (kept, None, 1),
        (shorter, Some(Records::ReachBack(u32::MAX)), 0),
        (kept, Some(Records::ReachBack(u32::MAX)), 1),
        (shorter, Some(Records::ReachBack(1000)), 1),
        (shorter, Some(Records::OfOtherHost), 1),
        (kept * 100, Some(Records::Whole), 0),
    ];
    for (pause, records, may_have_run) in cases {
        let mut bench = bench();
        bench.now += pause;
        bench.hit.on_tick(bench.now, &mut bench.out);
        bench.receive(Message::Placement(Placement {
            hit: key(),
            attempt: Attempt(1),
            refusal: Some(RefusalReason::Withdrawn),
            records,
            ..Placement::default()
        }));
        assert_eq!(bench.hit.ledger().maybe, may_have_run, "{pause:?}, {records:?}");
        let has_no_slot = matches!(bench.hit.outcome(), Some(Outcome::NoSlot(_)));
        assert_eq!(has_no_slot, may_have_run == 0, "{pause:?}, {records:?}");
    }
}

/// Rule E2. Replacing a broker can take longer than two short ttls.
#[test]
fn a_short_ttl_does_not_shorten_the_records_of_a_broker() {
    let mut bench = bench();
    bench.hit.config.ttl = INTERVAL;
    bench.step(INTERVAL * 10);
    assert_eq!(bench.hit.ledger().maybe, 1);
    bench.receive(withdrawn(1, Records::ReachBack(u32::MAX)));
    assert_eq!(bench.hit.ledger().maybe, 0);
}

/// Rule E2. The broker has lost the records of the time when the request may have run.
#[test]
fn a_client_does_not_ask_anew_if_the_records_begin_after_its_first_open() {
    assert_broken_by(Bug::LostRecordsCount, || {
        let mut bench = bench();
        bench.pass(INTERVAL);
        bench.receive(withdrawn(2, Records::ReachBack(500)));
        bench.hit.ledger().maybe == 1 && open(&mut bench).is_repeat
    });
}

/// Rule E2. No records reach back to the first OPEN, but the broker has held the Hit all along.
#[test]
fn a_client_moves_on_if_its_broker_gives_up_the_lease_of_a_worker_that_was_silent_for_long() {
    assert_broken_by(Bug::HeldLeaseUnproven, || {
        let config = Config {
            wait: None,
            timeout: None,
            ..bench().hit.config
        };
        let mut bench = Bench::new(|now| Session::open(now, key(), config));
        let placement = |bench: &Bench| Placement {
            hit: key(),
            attempt: bench.hit.numbers.attempt(),
            ..Placement::default()
        };
        for _ in 0..records_kept_for(TTL).as_secs() {
            bench.receive(Message::Placement(Placement {
                silent_slot: Some(SlotId::new(WorkerId(3), 1)),
                ..placement(&bench)
            }));
            bench.pass(INTERVAL);
        }
        bench.receive(Message::Placement(Placement {
            refusal: Some(RefusalReason::Leaving),
            records: Some(Records::Whole),
            hints: vec![Hint {
                host: "beta".to_owned(),
                idle: 1,
            }],
            ..placement(&bench)
        }));
        bench.hit.host() == Some("beta")
    });
}

/// Rule E2. The broker has dropped the request of that very OPEN, so it need not describe its records.
#[test]
fn a_client_follows_the_refusal_of_its_first_open_however_late_it_reads_it() {
    assert_broken_by(Bug::FirstRefusalUnproven, || {
        let mut bench = bench();
        bench.hit.config.wait = None;
        bench.now += records_kept_for(TTL) * 2;
        bench.receive(refused(1, RefusalReason::Busy, &[("beta", 1)]));
        bench.hit.host() == Some("beta")
    });
}

/// Rule E1.
#[test]
fn a_client_on_a_slow_link_asks_anew_once_although_it_has_repeated_open_again() {
    let mut bench = bench();
    bench.pass(INTERVAL);
    bench.pass(INTERVAL);
    for attempt in [2, 3] {
        bench.receive(withdrawn(attempt, Records::ReachBack(u32::MAX)));
        assert_eq!(
            (bench.hit.numbers.attach(), bench.hit.numbers.attempt()),
            (Attach(2), Attempt(4))
        );
    }
    assert!(!open(&mut bench).is_repeat && bench.hit.host().is_none());
}
