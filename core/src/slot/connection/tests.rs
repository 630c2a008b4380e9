use std::time::Duration;

use std::sync::LazyLock;

use super::*;
use crate::lender::{Cause, Phase};
use crate::protocol::message::{ClosedReason, Grant, Open, Register, Terms};
use crate::protocol::{Attach, Message, Term};
use crate::slot::{CurrentHit, RequestProgress, Running};
use crate::state::Step;

const KEY: HitKey = HitKey::from_bytes([1; 16]);
const NOW: Moment = Moment::ZERO;
const FINISHED: LoanEnd = LoanEnd {
    cause: Cause::Finished,
    phase: Phase::Over,
};
const NOT_BEGUN: LoanEnd = LoanEnd {
    cause: Cause::LineEnded,
    phase: Phase::Lent,
};
const GIVEN_BACK: LoanEnd = LoanEnd {
    cause: Cause::GivenBack,
    phase: Phase::Given,
};

/// Answers as the test dictates, and records what happens to the connection.
struct Script {
    reserved: Reserved,
    takes_loans: bool,
    loan_end: Option<(LoanEnd, Resume)>,
    has_listener: bool,
    done: Vec<&'static str>,
}

impl Io for Script {
    type Connection = HitKey;
    type Served = ();
    type Loan = ();
    type Returned = ();

    fn describe(key: &HitKey) -> (HitKey, &CallerInfo) {
        static CALLER: LazyLock<CallerInfo> = LazyLock::new(|| CallerInfo {
            label: "/label".to_owned(),
            ..CallerInfo::default()
        });
        (*key, &CALLER)
    }

    fn reserve_server(&mut self, _: bool) -> Reserved {
        self.reserved
    }

    fn lend(&mut self, _: &Hit, key: HitKey) -> Result<(), HitKey> {
        self.takes_loans.then(|| self.done.push("lend")).ok_or(key)
    }

    fn serve(&mut self, _: &Hit, _: HitKey) {
        self.done.push("serve");
    }

    fn turn_loan(&mut self, _: &Hit, (): (), take_back: Option<TakeBack<'_>>) -> ControlFlow<(LoanEnd, Resume, ())> {
        match self.loan_end.or(take_back.map(|_| (GIVEN_BACK, Resume::default()))) {
            Some((end, resume)) => ControlFlow::Break((end, resume, ())),
            None => ControlFlow::Continue(()),
        }
    }

    fn close(&mut self, (): ()) {
        self.done.push("close");
    }

    fn serve_after_loan(&mut self, _: &Hit, (): ()) {
        self.done.push("serve");
    }

    fn turn_away(&mut self, _: HitKey) {
        self.done.push("turn away");
    }

    fn hand_back(&mut self, (): &()) -> bool {
        self.done.extend(self.has_listener.then_some("hand back"));
        self.has_listener
    }

    fn give_up_search(&mut self, served: Option<&()>) -> bool {
        served.is_none_or(|served| self.hand_back(served))
    }
}

/// A slot that is leased to a listener.
struct Bench {
    connection: CallerConnection<Script>,
    slot: Slot,
    io: Script,
    out: Vec<Action>,
}

impl Bench {
    fn new(reserved: Reserved, takes_loans: bool) -> Self {
        let mut slot = Slot::new(Register::default(), Duration::from_secs(1), 3);
        let lease = Open {
            hit: KEY,
            attach: Attach(1),
            terms: Terms {
                is_socket_caller: true,
                ..Terms::default()
            },
            grant: Grant {
                term: Term(1),
                ..Grant::default()
            },
            ..Open::default()
        };
        for message in [crate::slot::tests::registered(1), Message::Open(lease)] {
            slot.on_message(NOW, message, &mut Vec::new());
        }
        let io = Script {
            reserved,
            takes_loans,
            loan_end: None,
            has_listener: true,
            done: Vec::new(),
        };
        Self {
            connection: CallerConnection::None,
            slot,
            io,
            out: Vec::new(),
        }
    }

    /// The server has the connection.
    fn lent() -> Self {
        let mut bench = Self::new(Reserved::Server, true);
        assert_eq!(bench.arrive(KEY), ["lend"]);
        bench
    }

    fn arrive(&mut self, key: HitKey) -> Vec<&'static str> {
        self.connection
            .on_connection(NOW, key, &mut self.slot, &mut self.io, &mut self.out);
        self.connect()
    }

    fn connect(&mut self) -> Vec<&'static str> {
        self.connection
            .connect(NOW, &mut self.slot, &mut self.io, &mut self.out);
        self.done()
    }

    fn end_loan(&mut self, end: LoanEnd, resume: Resume) -> Vec<&'static str> {
        self.io.loan_end = Some((end, resume));
        self.connection
            .turn_loan(NOW, None, &mut self.slot, &mut self.io, &mut self.out);
        self.done()
    }

    /// What has happened to the connection, and then to the Hit.
    fn done(&mut self) -> Vec<&'static str> {
        self.slot.flush(NOW, &mut self.out);
        let of_hit = self.out.drain(..).filter_map(|action| match action {
            Action::Start { .. } => Some("start"),
            Action::Record(Step::Ended(ClosedReason::Done)) => Some("done"),
            Action::Record(Step::Ended(_)) => Some("lost"),
            _ => None,
        });
        self.io.done.drain(..).chain(of_hit).collect()
    }
}

#[test]
fn a_connection_waits_until_the_slot_has_a_server() {
    let mut bench = Bench::new(Reserved::Later, false);
    assert!(bench.arrive(KEY).is_empty() && matches!(bench.connection, CallerConnection::Connecting(_)));
    bench.io.reserved = Reserved::Server;
    assert_eq!(bench.connect(), ["serve"]);
    assert_eq!(bench.slot.hit().unwrap().lease().caller.label, "/label");
}

#[test]
fn without_a_server_the_connection_returns_and_the_hit_ends() {
    assert_eq!(Bench::new(Reserved::No, true).arrive(KEY), ["turn away", "lost"]);
}

#[test]
fn a_connection_of_another_hit_or_a_second_one_is_turned_away() {
    assert_eq!(
        Bench::new(Reserved::Server, true).arrive(HitKey::from_bytes([2; 16])),
        ["turn away"]
    );
    let mut bench = Bench::lent();
    assert_eq!(bench.arrive(KEY), ["turn away"]);
    assert!(bench.connection.loan().is_some());
}

#[test]
fn a_connection_whose_hit_ends_while_it_waits_is_turned_away() {
    let mut bench = Bench::new(Reserved::Later, true);
    bench.arrive(KEY);
    bench.slot.abandon(NOW, &mut Vec::new());
    assert_eq!(bench.connect(), ["turn away"]);
}

#[test]
fn a_finished_loan_ends_the_hit() {
    let mut bench = Bench::lent();
    assert_eq!(bench.end_loan(FINISHED, Resume::default()), ["close", "done"]);
    assert!(bench.connection.is_none());
}

#[test]
fn a_caller_whose_server_dies_before_its_first_request_gets_another_slot() {
    let done = Bench::lent().end_loan(NOT_BEGUN, Resume::default());
    assert_eq!(done, ["serve", "hand back", "lost"]);
}

#[test]
fn without_its_listener_such_a_caller_waits_for_a_server_here() {
    let mut bench = Bench::lent();
    bench.io.has_listener = false;
    assert_eq!(bench.end_loan(NOT_BEGUN, Resume::default()), ["serve"]);
    assert!(!bench.connection.move_if_stranded(&mut bench.slot, &mut bench.io) && bench.connection.served().is_some());
}

#[test]
fn a_request_of_the_loan_goes_on_without_another_byte() {
    let mut bench = Bench::lent();
    let running = Some(Running {
        is_complete: false,
        bytes: [7, 2],
    });
    let resume = Resume {
        answered: 3,
        running,
        ..Resume::default()
    };
    assert_eq!(bench.end_loan(GIVEN_BACK, resume), ["serve", "start"]);
    let expected = RequestProgress {
        seq: 4,
        started_at: NOW,
        bytes_in: 7,
        bytes_out: 2,
    };
    assert_eq!(bench.slot.hit().unwrap().running(), Some(expected));
}

#[test]
fn an_exiting_worker_hands_back_a_caller_that_has_not_begun() {
    let mut bench = Bench::lent();
    bench
        .connection
        .on_worker_exit(NOW, &mut bench.slot, &mut bench.io, &mut bench.out);
    assert_eq!(bench.done(), ["serve", "hand back"]);
}

#[test]
fn a_caller_outlives_its_listener_once_the_slot_has_its_connection() {
    for (mut bench, is_over) in [(Bench::lent(), false), (Bench::new(Reserved::Server, true), true)] {
        bench.connection.on_opener_ended(&mut bench.slot, &mut bench.out);
        assert_eq!(bench.slot.serving(), Some(CurrentHit { key: KEY, is_over }));
    }
}
