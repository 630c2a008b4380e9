use super::*;
use crate::protocol::message::Released;

fn offers(bench: &mut Bench, hit: u8) -> bool {
    let opened = bench.slot.offer(|| Some(key(hit)));
    bench.slot.check_invariants();
    opened.is_some()
}

/// What happens to a slot, and the messages that follow.
type Case = (fn(&mut Bench), &'static [&'static str]);

#[test]
fn a_slot_offers_itself_only_after_the_broker_has_had_its_choice() {
    let mut bench = Bench::serving();
    assert!(!offers(&mut bench, 2), "it serves a Hit");
    bench.receive(close(1, CloseReason::Done));
    assert!(!offers(&mut bench, 2), "the broker has not confirmed the end");
    bench.receive(Message::Released(Released { hit: key(1) }));
    assert!(offers(&mut bench, 2));
    assert_eq!(bench.state(), "Idle");
    bench.out.clear();
    bench.receive(Message::Open(lease(3)));
    assert_eq!(bench.done(), ["*record lease*", "OPENED"], "the offer leaves no trace");
    assert_eq!(
        bench.slot.serving(),
        Some(CurrentHit {
            key: key(3),
            is_over: false
        })
    );
}

#[test]
fn the_broker_learns_of_a_long_hit_and_of_one_that_is_in_its_way() {
    let wait = |bench: &mut Bench| bench.pass(Duration::from_millis(20));
    let ask = |bench: &mut Bench| bench.receive(Message::Open(lease(3)));
    let cases: [Case; 3] = [
        (|_| {}, &[]),
        (wait, &["REGISTER"]),
        (ask, &["DECLINED (Busy)", "REGISTER"]),
    ];
    for (event, told) in cases {
        let mut bench = Bench::registered();
        assert!(offers(&mut bench, 1));
        bench.pass_client();
        assert_eq!(bench.done(), ["*record lease*"]);
        event(&mut bench);
        assert_eq!(bench.done(), told);
        let (now, end) = (bench.now, close(1, CloseReason::Done));
        bench.slot.on_direct(now, Peer::SAME_THREAD, &end, &mut bench.out);
        let closed: &[&str] = if told.is_empty() { &[] } else { &["CLOSED (Done)"] };
        assert_eq!(bench.done(), [&["*record end*", "CLOSED direct"], closed].concat());
        assert_eq!(
            offers(&mut bench, 2),
            told.is_empty(),
            "only after an unknown Hit does it offer itself at once"
        );
    }
}

#[test]
fn a_slot_does_not_wait_long_for_the_caller_of_a_stopped_listener() {
    for is_passed in [false, true] {
        let mut bench = Bench::registered();
        bench.receive(Message::Open(lease(1).with(|open| {
            open.terms.is_socket_caller = true;
            open.source.listener = 7;
        })));
        if is_passed {
            // Its server may still be starting.
            bench.slot.on_client_came(bench.now, key(1), false, &mut bench.out);
        }
        bench.pass(crate::protocol::limits::PASSED_WITHIN);
        assert_eq!(bench.done().contains(&"CLOSED (ClientSilent)".to_owned()), !is_passed);
    }
}
