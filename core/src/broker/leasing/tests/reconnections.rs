//! Rule N2, and the broker's half of rule N4. In the simulator, the client's half would hide a bug here.

use std::assert_matches;

use super::*;
use crate::protocol::mutation::{Bug, assert_broken_by};

/// Rule N4.
#[test]
fn the_first_open_gets_no_slot_after_its_repetition_was_refused_or_has_expired() {
    for queue in [false, true] {
        assert_broken_by(Bug::MovesOnTooEarly, || {
            let mut bench = Bench::new();
            bench.open(
                "client",
                open(1, 2).with(|open| {
                    open.search.queue = queue;
                    open.age_ms = 1;
                }),
            );
            for _ in 0..4 {
                bench.advance(INTERVAL);
            }
            bench.register("slot", 1, None);
            bench.open("other", open(1, 1));
            let is_barred = bench.machine.hits() == 0;
            bench.open("client", open(1, 3));
            assert_eq!(bench.machine.hits(), 1);
            is_barred
        });
    }
}

/// Rule N4. The first OPEN arrived in time, but the broker reads it only after its pause.
#[test]
fn a_paused_broker_reads_a_late_open_before_it_forgets_the_withdrawal() {
    assert_broken_by(Bug::ForgetsInPause, || {
        let mut bench = Bench::new();
        bench.register("slot", 1, None);
        let repeat = Open {
            is_repeat: true,
            ..open(1, 2)
        };
        bench.open("client", repeat);
        assert_eq!(bench.sent(), ["PLACEMENT (Withdrawn) to client"]);
        bench.now += records_kept_for(TTL) * 2;
        bench.machine.on_tick(bench.now, &mut bench.out);
        bench.open("other", open(1, 1));
        bench.machine.hits() == 0
    });
}

/// Rule N2.
#[test]
fn a_client_that_returns_without_a_farewell_gets_a_new_lease() {
    let mut bench = Bench::new();
    bench.register("slot", 1, None);
    bench.open("other", open(1, 1));
    bench.route("slot", Command::Opened, 1);
    bench.out.clear();
    bench.open(
        "client",
        Open {
            attach: Attach(2),
            ..open(1, 2)
        },
    );
    assert_matches!(&bench.out[0], Action::Send(_, Message::Close(close)) if close.attach == Attach(1));
    for _ in 0..2 {
        bench.route("slot", Command::Closed, 1);
    }
    bench.route("slot", Command::Opened, 2);
    assert_eq!(bench.forwarded.last(), Some(&(peer("client"), Command::Opened)));
}

/// Rules N4 and E1.
#[test]
fn the_first_open_gets_no_slot_after_its_client_asked_anew_and_fell_silent() {
    let mut bench = Bench::new();
    bench.open(
        "client",
        Open {
            attach: Attach(2),
            age_ms: 0,
            ..open(1, 3)
        },
    );
    for _ in 0..4 {
        bench.advance(INTERVAL);
    }
    bench.register("slot", 1, None);
    bench.open("other", open(1, 1));
    assert_eq!(bench.machine.hits(), 0);
}
