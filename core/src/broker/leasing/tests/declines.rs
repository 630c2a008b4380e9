//! Rule E5: a slot declines a lease, and could then accept the broker's reminder of it.

use super::*;

fn decline(bench: &mut Bench, reminders: Option<u32>) {
    let declined = Declined {
        hit: key(1),
        attempt: Attempt(1),
        reason: DeclineReason::Draining,
        serving: None,
        reminders,
    };
    bench.receive("slot", Message::Declined(declined));
}

/// Waits until the broker has reminded the slot of its lease.
fn reminded() -> Bench {
    let mut bench = in_state("Asked");
    for _ in 0..40 {
        bench.advance_with_heartbeats(INTERVAL / 4);
        if bench.sent() == ["OPEN to slot"] {
            return bench;
        }
    }
    panic!("the broker sends no reminder");
}

#[test]
fn a_hit_moves_only_once_the_last_reminder_is_declined() {
    let mut bench = reminded();
    decline(&mut bench, Some(0));
    assert_eq!(bench.sent(), [""; 0]);
    decline(&mut bench, Some(1));
    assert_eq!(bench.sent(), ["OPEN to idle"]);
}

#[test]
fn a_slot_that_has_declined_cannot_take_back_a_lease_that_is_in_use() {
    let uses: [Event; 2] = [
        |bench| bench.route("client", Command::Data, 1),
        |bench| {
            bench.route("idle", Command::Opened, 1);
            bench.register("idle", 2, None);
            assert_eq!(bench.state(), "Rechecking");
        },
    ];
    for use_lease in uses {
        let mut bench = reminded();
        decline(&mut bench, None);
        assert_eq!(bench.sent(), ["OPEN to idle"]);
        use_lease(&mut bench);
        bench.register("slot", 1, Some(key(1)));
        bench.sent();
        bench.route("client", Command::Data, 1);
        assert_eq!(bench.sent(), ["DATA to idle"]);
    }
}
