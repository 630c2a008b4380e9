use std::assert_matches;

use super::super::Outcome;
use super::super::phase::Phase;
use super::super::tests::{Bench, INTERVAL, TTL};
use super::*;
use crate::protocol::Message;
use crate::protocol::limits::{DIRECT_AFTER, LAST_BYTES_WITHIN};
use crate::protocol::message::{AckPoint, Closed, ClosedReason, Released, WorkState, Working};

/// The sent messages with their routes.
fn sent(bench: &mut Bench) -> Vec<String> {
    let sent = std::mem::take(&mut bench.out).into_iter();
    sent.map(|(route, message)| format!("{:?} {route:?}", message.head().command).to_uppercase())
        .collect()
}

/// OPENED with endpoints.
fn opened(bench: &Bench) -> Message {
    Message::Opened(crate::protocol::message::Opened {
        endpoints: vec!["tcp://10.0.0.1:7430".to_owned(), "ipc:///run/members/w1.1".to_owned()],
        ..bench.opened()
    })
}

fn working(bench: &Bench) -> Working {
    let (seq, offset) = if bench.hit.is_outstanding() { (2, 0) } else { (1, 0) };
    Working {
        hit: bench.hit.key(),
        attach: bench.hit.numbers.attach(),
        ack: AckPoint {
            seq,
            offset,
            limit: 1 << 20,
        },
        state: WorkState::Idle,
        seq: 0,
        progress: None,
        too_slow: None,
        exit: None,
    }
}

fn receive_direct(bench: &mut Bench, message: Message) {
    bench.hit.on_message(bench.now, Route::Direct, message, &mut bench.out);
}

fn bench_with(routing: Routing) -> Bench {
    let config = super::super::tests::config();
    Bench::new(|now| {
        Session::open(
            now,
            super::super::tests::key(),
            super::super::Config { routing, ..config },
        )
    })
}

/// A client on the direct route.
fn direct_client() -> Bench {
    let mut bench = bench_with(Routing::Auto);
    bench.receive(opened(&bench));
    bench.step(DIRECT_AFTER);
    bench.hit.on_direct_route(bench.now);
    bench.hit.flush(bench.now, &mut bench.out);
    let answer = opened(&bench);
    receive_direct(&mut bench, answer);
    assert!(bench.hit.is_direct());
    bench.out.clear();
    bench
}

#[test]
fn the_direct_route_is_used_only_after_an_answer_of_the_slot() {
    let mut bench = bench_with(Routing::Auto);
    assert_eq!(sent(&mut bench), ["OPEN BROKER"]);
    bench.receive(opened(&bench));
    assert_eq!(bench.hit.direct_endpoint(), None, "the Hit may end soon");
    bench.step(DIRECT_AFTER);
    assert_eq!(bench.hit.direct_endpoint(), Some("ipc:///run/members/w1.1"));
    bench.out.clear();
    bench.step(DIRECT_AFTER);
    assert_eq!(sent(&mut bench), [""; 0], "there is no direct connection yet");
    bench.hit.on_direct_route(bench.now);
    bench.write();
    bench.hit.flush(bench.now, &mut bench.out);
    assert_eq!(sent(&mut bench), ["DATA BROKER", "OPEN DIRECT"]);
    let answer = opened(&bench);
    receive_direct(&mut bench, answer);
    assert!(bench.hit.is_direct());
}

#[test]
fn bytes_on_the_old_route_arrive_before_more_are_sent_directly() {
    let mut bench = bench_with(Routing::Auto);
    bench.receive(opened(&bench));
    bench.step(DIRECT_AFTER);
    bench.hit.on_direct_route(bench.now);
    bench.hit.flush(bench.now, &mut bench.out);
    bench.out.clear();
    let answer = opened(&bench);
    receive_direct(&mut bench, answer);
    bench.write();
    bench.hit.flush(bench.now, &mut bench.out);
    assert_eq!(sent(&mut bench), [""; 0]);
    // The slot has received the first request.
    let acknowledged = Message::Working(working(&bench));
    bench.receive(acknowledged);
    assert_eq!(sent(&mut bench), ["DATA DIRECT"]);
}

#[test]
fn a_single_short_request_makes_no_direct_connection() {
    let mut bench = bench_with(Routing::Auto);
    bench.hit.complete();
    bench.receive(opened(&bench));
    bench.step(INTERVAL / 2);
    assert_eq!(bench.hit.direct_endpoint(), None);
    bench.step(INTERVAL / 2);
    assert!(
        bench.hit.direct_endpoint().is_some(),
        "the broker may die during a long request"
    );
}

#[test]
fn after_a_lost_direct_connection_the_hit_resumes_through_the_broker() {
    let mut bench = direct_client();
    // The first request went through the broker, and later bytes wait until it has arrived.
    bench.receive(Message::Working(working(&bench)));
    bench.write();
    bench.hit.flush(bench.now, &mut bench.out);
    assert_eq!(sent(&mut bench), ["DATA DIRECT"]);
    bench.hit.on_direct_lost(bench.now);
    bench.hit.flush(bench.now, &mut bench.out);
    assert_eq!(sent(&mut bench), ["OPEN BROKER"]);
    bench.receive(opened(&bench));
    assert_eq!(
        sent(&mut bench),
        ["DATA BROKER"],
        "bytes without an acknowledgement are sent again"
    );
    assert_eq!(
        bench.hit.direct_endpoint(),
        None,
        "the client pauses before the next direct connection"
    );
    bench.step(INTERVAL * 3);
    assert!(
        bench.hit.direct_endpoint().is_some(),
        "after the pause it connects again"
    );
}

#[test]
fn an_idle_client_notices_a_silent_direct_route() {
    let mut bench = direct_client();
    let data = bench.data();
    receive_direct(&mut bench, Message::Data(data));
    assert!(!bench.hit.is_outstanding());
    bench.out.clear();
    bench.pass(INTERVAL * 6);
    let sent = sent(&mut bench);
    let resumed = sent.iter().position(|what| what == "OPEN BROKER");
    assert_eq!(sent[..2], ["DATA DIRECT", "KEEPALIVE DIRECT"]);
    assert!(resumed.is_some(), "{sent:?}");
    assert!(INTERVAL * 6 < TTL, "the slot would end the Hit much later");
}

#[test]
fn a_silent_broker_does_not_matter_while_the_slot_answers() {
    let mut bench = direct_client();
    bench.write();
    bench.hit.flush(bench.now, &mut bench.out);
    for _ in 0..40 {
        bench.step(INTERVAL / 2);
        let answer = Message::Working(working(&bench));
        receive_direct(&mut bench, answer);
    }
    assert!(sent(&mut bench).iter().all(|what| what.ends_with("DIRECT")));
    assert_matches!(&bench.hit.phase, Phase::Open(hit) if !hit.is_resuming());
}

#[test]
fn the_end_of_a_hit_does_not_overtake_its_last_bytes() {
    let closed = |reason| {
        Message::Closed(Closed {
            hit: super::super::tests::key(),
            attach: crate::protocol::Attach(1),
            reason,
            started: 2,
            answered: 1,
            note: String::new(),
            exit: None,
        })
    };
    let mut bench = direct_client();
    bench.receive(closed(ClosedReason::WorkerLeft));
    assert_eq!(
        bench.hit.outcome(),
        None,
        "the slot's last bytes may arrive later than the broker's CLOSED"
    );
    receive_direct(&mut bench, closed(ClosedReason::WorkerLeft));
    assert_matches!(bench.hit.outcome(), Some(Outcome::Lost(Lost::Closed(..))));
    // The slot may exit before the client has read this.
    for lost in [true, false] {
        let mut bench = direct_client();
        bench.receive(closed(ClosedReason::WorkerLeft));
        assert_eq!(bench.hit.next_deadline(), Some(bench.now + LAST_BYTES_WITHIN));
        if lost {
            bench.hit.on_direct_lost(bench.now);
            bench.hit.flush(bench.now, &mut bench.out);
        } else {
            bench.step(LAST_BYTES_WITHIN);
        }
        assert_matches!(bench.hit.outcome(), Some(Outcome::Lost(Lost::Closed(..))));
        assert_eq!(bench.sent(), [""; 0], "a Hit that has ended is not resumed");
    }
    let mut bench = direct_client();
    bench.receive(closed(ClosedReason::WorkerDied));
    assert_matches!(
        bench.hit.outcome(),
        Some(Outcome::Lost(Lost::Closed(..))),
        "a dead worker sends nothing more"
    );
}

#[test]
fn a_client_that_gives_up_tells_its_slot_on_both_routes() {
    let mut bench = direct_client();
    bench.hit.abandon(&mut bench.out);
    assert_eq!(sent(&mut bench), ["CLOSE BROKER", "CLOSE DIRECT"]);
}

#[test]
fn a_close_without_a_direct_connection_goes_through_the_broker() {
    let mut bench = direct_client();
    bench.hit.abandon(&mut bench.out);
    let (route, close) = bench.out.pop().unwrap();
    assert_eq!(route, Route::Direct);
    bench.out.clear();
    bench.hit.on_no_route(bench.now, route, &close, &mut bench.out);
    assert_eq!(sent(&mut bench), ["CLOSE BROKER"]);
}

#[test]
fn the_direct_connection_accepts_only_messages_of_its_hit() {
    let mut bench = direct_client();
    bench.hit.on_direct_lost(bench.now);
    bench.out.clear();
    let strange = [
        opened(&bench),
        Message::Released(Released { hit: bench.hit.key() }),
        Message::Working(Working {
            attach: crate::protocol::Attach(9),
            ..working(&bench)
        }),
        Message::Working(Working {
            hit: crate::protocol::HitKey::from_bytes([9; 16]),
            ..working(&bench)
        }),
    ];
    for message in strange {
        receive_direct(&mut bench, message);
    }
    assert!(!bench.hit.is_direct());
}

#[test]
fn with_route_direct_no_request_goes_through_the_broker() {
    let mut bench = bench_with(Routing::Direct);
    let (_, open) = bench.out.pop().unwrap();
    let Message::Open(open) = open else { panic!("it opens") };
    assert_eq!(open.packet.segments, []);
    bench.receive(opened(&bench));
    assert_eq!(sent(&mut bench), [""; 0]);
    bench.hit.on_direct_route(bench.now);
    bench.hit.flush(bench.now, &mut bench.out);
    assert_eq!(sent(&mut bench), ["OPEN DIRECT"]);
    let answer = opened(&bench);
    receive_direct(&mut bench, answer);
    assert_eq!(sent(&mut bench), ["DATA DIRECT"]);
}

#[test]
fn with_route_direct_a_lost_connection_is_made_again() {
    let mut bench = bench_with(Routing::Direct);
    bench.receive(opened(&bench));
    bench.hit.on_direct_route(bench.now);
    bench.hit.flush(bench.now, &mut bench.out);
    let answer = opened(&bench);
    receive_direct(&mut bench, answer);
    bench.hit.on_direct_lost(bench.now);
    bench.out.clear();
    bench.hit.flush(bench.now, &mut bench.out);
    bench.receive(opened(&bench));
    assert_eq!(sent(&mut bench), ["OPEN BROKER"], "no request goes through the broker");
    bench.hit.on_direct_route(bench.now);
    bench.hit.flush(bench.now, &mut bench.out);
    let answer = opened(&bench);
    receive_direct(&mut bench, answer);
    assert_eq!(sent(&mut bench), ["OPEN DIRECT", "DATA DIRECT"]);
}

#[test]
fn an_unusable_endpoint_is_ignored() {
    let mut bench = bench_with(Routing::Auto);
    bench.receive(opened(&bench));
    bench.step(DIRECT_AFTER);
    bench.hit.on_direct_impossible(&mut bench.out);
    assert_eq!(bench.hit.direct_endpoint(), None);
    assert_eq!(bench.hit.outcome(), None);
    let mut forced = bench_with(Routing::Direct);
    forced.receive(opened(&forced));
    forced.hit.on_direct_impossible(&mut forced.out);
    assert_eq!(forced.hit.outcome(), Some(&Outcome::Lost(Lost::NoDirect(None))));
}

#[test]
fn with_route_direct_the_hit_ends_if_the_slot_cannot_be_reached() {
    let mut bench = bench_with(Routing::Direct);
    bench.out.clear();
    bench.receive(Message::Opened(bench.opened()));
    let lost = |why| Some(Outcome::Lost(Lost::NoDirect(why)));
    assert_eq!(bench.hit.outcome().cloned(), lost(None));
    assert_eq!(sent(&mut bench), ["CLOSE BROKER"]);

    let mut bench = bench_with(Routing::Direct);
    bench.receive(opened(&bench));
    let wait = bench.hit.config.wait.expect("one was given");
    bench.step(wait);
    assert_eq!(bench.hit.outcome().cloned(), lost(Some(wait)));
    assert_eq!(bench.hit.ledger().maybe, 0, "no request was sent");
}
