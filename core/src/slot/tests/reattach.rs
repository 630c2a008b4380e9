use super::*;
use crate::protocol::message::{Left, Opened};

fn opened(bench: &mut Bench) -> Opened {
    let sent = std::mem::take(&mut bench.out)
        .into_iter()
        .find_map(|action| match action {
            Action::Send(Message::Opened(opened)) => Some(opened),
            _ => None,
        });
    sent.expect("OPENED")
}

/// Rule O8: after the client has left, only a complete request that is already running continues.
#[test]
fn when_a_client_leaves_only_its_complete_running_request_goes_on() {
    let mut bench = Bench::running();
    bench.ask(1, b" request", true);
    bench.ask(1, b"second", true);
    bench.ask(1, b"thi", false);
    bench.done();
    bench.receive(close(1, CloseReason::Detached));
    assert_eq!(bench.done(), [] as [&str; 0], "the first request goes on");
    assert_eq!(bench.hit().output_room(), usize::MAX, "its output is dropped");
    // These bytes were on their way when the client left.
    bench.receive(data(1, 4, 0, b"late", true));
    bench.ended(Status::Ok);
    bench.flush();
    assert_eq!(bench.done(), ["*record*"], "the second never starts");
    bench.receive(attach(2, 77));
    let next = opened(&mut bench);
    let left = Left {
        started: 1,
        answered: 0,
        stopped: false,
    };
    assert_eq!((next.first_seq, next.left), (4, left));
    assert_eq!(u128::from(next.ttl_ms), TTL.as_millis());

    let mut begun = Bench::running();
    begun.done();
    begun.receive(close(1, CloseReason::Detached));
    assert_eq!(begun.done(), ["*stop*"]);
    begun.ended(Status::Cancelled);
    begun.receive(attach(2, 77));
    let next = opened(&mut begun);
    assert!(next.left.stopped && next.first_seq == 2, "{next:?}");
}

#[test]
fn each_client_sets_the_deadline_of_its_own_requests() {
    let mut bench = Bench::serving();
    bench.receive(close(1, CloseReason::Detached));
    bench.receive(Message::Attach(Reattach {
        attempt: Attempt(1),
        hit: key(1),
        attach: Attach(2),
        client: 77,
        timeout_ms: 250,
        label: None,
        trace: TraceId::NONE,
        is_listener: false,
        fails_fast: false,
        makes_call: false,
        ttl_ms: None,
    }));
    bench.ask(2, b"x", true);
    let timeout = bench.out.iter().find_map(|action| match action {
        Action::Start { timeout, .. } => Some(*timeout),
        _ => None,
    });
    assert_eq!(timeout, Some(Some(Duration::from_millis(250))));
}

fn attach_with_ttl(number: u32, ttl_ms: Option<u32>) -> Message {
    let Message::Attach(reattach) = attach(number, number.into()) else {
        unreachable!()
    };
    Message::Attach(Reattach { ttl_ms, ..reattach })
}

/// Rule H8.
#[test]
fn a_ttl_that_a_client_names_lasts_until_another_names_one() {
    for (named, ttl) in [(60_000, 60), (5000, 5), (0, 1), (u32::MAX, 24 * 3600)] {
        let (mut bench, ttl) = (Bench::serving(), Duration::from_secs(ttl));
        bench.receive(close(1, CloseReason::Detached));
        for (number, named) in [(2, Some(named)), (3, None)] {
            bench.done();
            bench.receive(attach_with_ttl(number, named));
            assert_eq!(u128::from(opened(&mut bench).ttl_ms), ttl.as_millis());
            // This client finds the Hit in use.
            bench.receive(attach_with_ttl(9, Some(7000)));
            bench.receive(close(number, CloseReason::Detached));
        }
        let reported = bench.hit().report().ttl_ms;
        assert_eq!(u128::from(reported), ttl.max(TTL).as_millis(), "rule O4");
        if ttl <= Duration::from_secs(60) {
            bench.pass(ttl / 2);
            assert_eq!(bench.state(), "Open");
            bench.pass(ttl);
            assert_ne!(bench.state(), "Open");
        }
    }
}

#[test]
fn a_held_hit_keeps_its_ttl() {
    let mut bench = held();
    bench.done();
    bench.receive(attach_with_ttl(2, Some(5000)));
    let opened = opened(&mut bench);
    assert_eq!((u128::from(opened.ttl_ms), opened.has_holder), (TTL.as_millis(), true));
}

/// A stopped process is silent, but alive.
#[test]
fn a_silent_holder_keeps_its_hit_while_its_process_is_watched() {
    let mut bench = held();
    bench.hit().on_process_watched();
    bench.pass(TTL * 10);
    assert_eq!(bench.state(), "Open");
    bench.process_ended();
    assert_eq!(bench.state(), "Idle");
}

#[test]
fn holder_and_client_get_the_same_reason_for_the_end() {
    let mut bench = held();
    bench.receive(attach(2, 77));
    bench.out.clear();
    bench.pass(TTL);
    let closed = bench.out.iter().filter_map(|action| match action {
        Action::Send(Message::Closed(closed)) => Some((closed.attach, closed.reason)),
        _ => None,
    });
    let reason = ClosedReason::HolderGone;
    assert_eq!(
        closed.take(2).collect::<Vec<_>>(),
        [(Attach::HOLDER, reason), (Attach(2), reason)],
        "the lease ends with the client's message, so that one comes last"
    );
}
