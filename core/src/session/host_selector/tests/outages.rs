//! A client whose other host is slow, unreachable for a while, or gone.

use std::path::Path;
use std::time::Duration;

use super::other_hosts::{open, refused};
use crate::protocol::limits::WAIT;
use crate::protocol::message::{Closed, ClosedReason, Message, Placement, RefusalReason};
use crate::protocol::mutation::{Bug, plant};
use crate::protocol::{Attach, Moment};
use crate::session::tests::{Bench, INTERVAL, TTL, config, key};
use crate::session::{Config, Hosts, Leave, Lost, Outcome, Session, describe};

fn unlimited() -> Config {
    let hosts = Hosts {
        here: "alpha".to_owned(),
        others: vec!["beta".to_owned()],
        ..Hosts::default()
    };
    Config {
        hosts,
        wait: None,
        ..config()
    }
}

/// A client whose own broker has sent it to beta.
fn asking_beta(config: Config) -> Bench {
    let mut bench = Bench::new(|now| Session::open(now, key(), config));
    bench.receive(refused(1, RefusalReason::NoWorker, &[("beta", 1)]));
    assert_eq!(bench.hit.host(), Some("beta"));
    bench
}

fn queue(bench: &mut Bench, slots: u32) {
    bench.receive(Message::Placement(Placement {
        hit: key(),
        attempt: bench.hit.numbers.attempt(),
        ahead: Some(0),
        slots,
        busy: slots,
        ..Placement::default()
    }));
}

/// Cuts the client off from beta until it gives up, and returns how long that took. Its own broker has no worker, or is
/// unreachable too.
fn endure(bench: &mut Bench, has_own_broker: bool) -> Duration {
    let began_at = bench.now;
    while bench.hit.outcome().is_none() {
        assert!(bench.now.since(began_at) < TTL * 2, "the client never gives up");
        for (route, message) in std::mem::take(&mut bench.out) {
            if has_own_broker && bench.hit.host().is_none() {
                bench.receive(refused(message.head().attempt.0, RefusalReason::NoWorker, &[]));
            } else {
                bench.hit.on_no_route(bench.now, route, &message, &mut bench.out);
                bench.hit.on_unreachable(bench.now, &mut bench.out);
            }
        }
        bench.step(INTERVAL / 20);
    }
    bench.now.since(began_at)
}

fn last_words(bench: &Bench) -> String {
    let ending = describe::ending(&bench.hit, Path::new("broker.sock"), &"start one", "zhit");
    ending.unwrap().1
}

/// Rule E6.
#[test]
fn a_client_waits_for_a_slow_host_before_it_sends_its_request() {
    let is_served = || {
        let mut bench = asking_beta(unlimited());
        assert!(open(&mut bench).packet.body.is_empty());
        let opened = bench.opened();
        bench.pass(INTERVAL * 3);
        bench.receive(Message::Opened(opened));
        let is_request = |message: &Message| matches!(message, Message::Data(data) if data.packet.body.len() == 4);
        bench.out.iter().any(|(_, message)| is_request(message))
    };
    assert!(is_served());
    if cfg!(debug_assertions) {
        plant(Some(Bug::LeavesSlowHost));
        assert!(!is_served());
        plant(None);
    }
}

/// Rule E6. Withholding the request must not cost the client its slot.
#[test]
fn a_short_wait_still_takes_the_slot_that_a_slow_host_has_leased() {
    let wait = Some(INTERVAL / 4);
    let mut bench = asking_beta(Config { wait, ..unlimited() });
    let opened = bench.opened();
    bench.pass(INTERVAL * 3);
    bench.receive(Message::Opened(opened));
    assert!(bench.hit.is_open());
}

/// Rule E6.
#[test]
fn the_round_trip_before_a_withheld_request_does_not_count_towards_its_deadline() {
    let timeout = INTERVAL * 2;
    let round_trip = INTERVAL * 3 / 2;
    let mut bench = asking_beta(Config {
        timeout: Some(timeout),
        ..unlimited()
    });
    bench.pass(round_trip);
    bench.receive(Message::Opened(bench.opened()));
    bench.pass(timeout + round_trip);
    assert_eq!(bench.hit.outcome(), None, "a punctual reply arrives only now");
    bench.pass(INTERVAL);
    assert_eq!(bench.hit.outcome(), Some(&Outcome::Deadline));
}

/// Rule N8. The client's own broker has no worker, but that says nothing about beta.
#[test]
fn a_client_that_was_sent_to_a_host_waits_a_ttl_for_its_first_answer() {
    let mut bench = asking_beta(unlimited());
    let silence = WAIT + INTERVAL;
    bench.pass(silence);
    assert_eq!(silence + endure(&mut bench, true), TTL);
}

/// Rule N8.
#[test]
fn a_lease_outdates_the_news_that_a_host_has_no_worker() {
    let mut bench = asking_beta(unlimited());
    queue(&mut bench, 0);
    bench.receive(Message::Placement(Placement {
        hit: key(),
        attempt: bench.hit.numbers.attempt(),
        ..Placement::default()
    }));
    assert_eq!(endure(&mut bench, true), TTL);
}

/// Rule E7.
#[test]
fn a_refused_repeat_raises_the_attach_number_unless_the_first_open_was_answered() {
    for (refused_attempts, attach) in [(&[3][..], 2), (&[2, 3], 1)] {
        let mut bench = asking_beta(unlimited());
        bench.pass(INTERVAL);
        assert!(open(&mut bench).is_repeat);
        for &attempt in refused_attempts {
            bench.receive(refused(attempt, RefusalReason::Limit, &[]));
        }
        bench.pass(INTERVAL / 4);
        assert_eq!(open(&mut bench).attach, Attach(attach), "{refused_attempts:?}");
    }
}

/// Rule N8.
#[test]
fn a_client_waits_a_ttl_for_a_lost_host_unless_that_had_no_worker() {
    for (slots, patience) in [(1, TTL), (0, WAIT)] {
        let mut bench = asking_beta(unlimited());
        queue(&mut bench, slots);
        assert_eq!(endure(&mut bench, true), patience, "{slots} slots");
    }
}

#[test]
fn a_client_that_reaches_no_broker_says_how_long_it_has_tried() {
    for (has_sent_open, seconds) in [(true, 15), (false, 5)] {
        let mut config = unlimited();
        config.hosts.here = "laptop".to_owned();
        let mut bench = Bench::new(|now| Session::open(now, key(), config));
        if has_sent_open {
            let (route, message) = bench.out.remove(0);
            bench.hit.on_no_route(bench.now, route, &message, &mut bench.out);
            bench.hit.on_unreachable(bench.now, &mut bench.out);
            bench.out.clear();
        }
        assert_eq!(endure(&mut bench, false), Duration::from_secs(seconds));
        let words = last_words(&bench);
        assert!(
            words.starts_with(&format!("no broker reached within {seconds}s")),
            "{words}"
        );
    }
}

/// Rule N9.
#[test]
fn a_session_asks_only_the_host_of_its_key_for_another_slot() {
    let config = Config {
        leave: Leave::Keep,
        ..unlimited()
    };
    let now = Moment::from_micros(1_000_000);
    let mut bench = Bench {
        hit: Session::open(now, key(), config),
        now,
        out: Vec::new(),
    };
    bench.step(Duration::ZERO);
    bench.receive(refused(1, RefusalReason::Busy, &[("beta", 1)]));
    bench.receive(Message::Opened(bench.opened()));
    bench.hit.on_key_sent();
    bench.receive(Message::Closed(Closed {
        hit: key(),
        attach: Attach::FIRST,
        reason: ClosedReason::WorkerLeft,
        started: 0,
        answered: 0,
        note: String::new(),
        exit: None,
    }));
    let again = open(&mut bench);
    assert_eq!(bench.hit.host(), Some("beta"));
    assert!(again.search.queue && !again.search.moves, "it waits there");
    assert!(!again.search.is_pinned, "a drained host would serve it");
    queue(&mut bench, 0);
    bench.pass(WAIT + INTERVAL * 2);
    assert!(last_words(&bench).starts_with("no worker serves pool default on beta;"));
}

#[test]
fn a_client_with_an_open_hit_takes_no_refusal_for_a_sign_of_life() {
    for reason in [RefusalReason::Forbidden, RefusalReason::Limit] {
        let mut bench = asking_beta(unlimited());
        bench.receive(Message::Opened(bench.opened()));
        for _ in 0..TTL.as_secs() {
            bench.receive(refused(bench.hit.numbers.attempt().0, reason, &[]));
            bench.pass(INTERVAL);
        }
        assert_eq!(bench.hit.outcome(), Some(&Outcome::Lost(Lost::Refused(reason))));
        assert!(last_words(&bench).contains(reason.describe()));
    }
}
