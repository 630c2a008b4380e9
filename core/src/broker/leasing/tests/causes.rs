//! A client that missed its slot's CLOSED still learns why the handler ended the Hit.

use super::*;
use crate::protocol::limits::SEQ_UNKNOWN;
use crate::protocol::message::Closed;

const CAUSE: &str = "the deadline of 1s passed before the request was complete";

fn closed() -> Closed {
    Closed {
        hit: key(1),
        attach: Attach(1),
        reason: ClosedReason::HandlerEnded,
        started: 3,
        answered: 2,
        note: CAUSE.to_owned(),
        exit: None,
    }
}

fn leased() -> Bench {
    let mut bench = Bench::new();
    bench.register("slot", 1, None);
    bench.open("client", open(1, 1));
    bench.route("slot", Command::Opened, 1);
    bench
}

impl Bench {
    /// The answers to each message with which a client can ask about Hit 1.
    fn answers(&mut self, attach: u32) -> Vec<Closed> {
        self.out.clear();
        self.route("client", Command::KeepAlive, attach);
        self.route("client", Command::Attach, attach);
        let resume = Open {
            resume: true,
            attach: Attach(attach),
            ..open(1, 2)
        };
        self.open("client", resume);
        let answers = self.out.drain(..).filter_map(|action| match action {
            Action::Send(_, Message::Closed(closed)) => Some(closed),
            _ => None,
        });
        answers.collect()
    }
}

#[test]
fn the_cause_of_closed_outlasts_a_register_without_it() {
    for registers in [[false, false], [true, false], [false, true]] {
        let mut bench = leased();
        let register = |bench: &mut Bench, is_due: bool| {
            if is_due {
                bench.register_with("slot", last_hit(key(1), Some(ClosedReason::HandlerEnded)));
            }
        };
        register(&mut bench, registers[0]);
        bench.machine.on_closed(peer("slot"), closed());
        bench.route("slot", Command::Closed, 1);
        register(&mut bench, registers[1]);
        assert_eq!(bench.answers(1), vec![closed(); 3], "{registers:?}");
        let for_next_client = Closed {
            attach: Attach(2),
            started: SEQ_UNKNOWN,
            answered: SEQ_UNKNOWN,
            ..closed()
        };
        assert_eq!(bench.answers(2), vec![for_next_client; 3], "{registers:?}");
    }
}

#[test]
fn a_new_broker_learns_the_cause_from_register() {
    let mut bench = Bench::new();
    let last = LastHit {
        cause: CAUSE.to_owned(),
        ..last_hit(key(1), Some(ClosedReason::HandlerEnded))
    };
    bench.register_with("slot", last);
    assert_eq!(bench.answers(1), vec![closed(); 3]);
}

#[test]
fn only_a_worker_can_name_a_cause() {
    let mut bench = leased();
    bench.machine.on_closed(peer("client"), closed());
    bench.route("slot", Command::Closed, 1);
    assert_eq!(bench.answers(1)[0].note, "");
}
