use std::assert_matches;
use std::mem::take;

use bytes::Bytes;

use super::*;
use crate::protocol::message::{
    AckPoint, Channel, Closed, ClosedReason, Data, Direction, Disconnect, Left, Occupied, Opened, Packet, Ping,
    Placement, Records, RefusalReason, Released, Segment, Withdraw,
};
use crate::protocol::stream::Receiver;
use crate::protocol::tables::{Table, cell};
use crate::protocol::{Attach, Attempt, DirId, Status, Term, WorkerId};

pub(super) const INTERVAL: Duration = Duration::from_secs(1);
const WAIT: Duration = Duration::from_secs(5);
pub(super) const TTL: Duration = Duration::from_secs(15);
const TIMEOUT: Duration = Duration::from_secs(60);
const CLIENT: u64 = 77;

pub(super) fn key() -> HitKey {
    HitKey::from_bytes([7; 16])
}

pub(super) fn config() -> Config {
    Config {
        pool: "default".to_owned(),
        wait: Some(WAIT),
        ttl: TTL,
        timeout: Some(TIMEOUT),
        interval: INTERVAL,
        liveness: 3,
        leave: Leave::Close,
        routing: Routing::Auto,
        ..Config::default()
    }
}

/// A client, the current time, and the messages that it has sent.
pub(super) struct Bench {
    pub(super) hit: Session,
    pub(super) now: Moment,
    pub(super) out: Outbox,
}

impl Bench {
    pub(super) fn new(hit: impl FnOnce(Moment) -> Session) -> Self {
        let now = Moment::from_micros(1_000_000);
        let (hit, out) = (hit(now), Vec::new());
        let mut bench = Self { hit, now, out };
        bench.write();
        bench.hit.flush(now, &mut bench.out);
        bench
    }

    fn opening() -> Self {
        Self::new(|now| Session::open(now, key(), config()))
    }

    fn attaching() -> Self {
        Self::new(|now| Session::attach(now, key(), CLIENT, config()))
    }

    pub(super) fn write(&mut self) {
        if self.hit.room().is_some_and(|room| room >= 4) {
            self.hit.write(self.now, Bytes::from_static(b"ask!"), true);
        }
    }

    pub(super) fn receive(&mut self, message: Message) {
        self.hit.on_message(self.now, Route::Broker, message, &mut self.out);
        self.hit.check_invariants();
    }

    /// Lets time pass, with four ticks per interval.
    pub(super) fn pass(&mut self, span: Duration) {
        let until = self.now + span;
        while self.now < until {
            self.now = until.min(self.now + INTERVAL / 4);
            self.hit.on_tick(self.now, &mut self.out);
            self.hit.check_invariants();
        }
    }

    /// Lets time pass, with one tick.
    pub(super) fn step(&mut self, span: Duration) {
        self.now += span;
        self.hit.on_tick(self.now, &mut self.out);
        self.hit.check_invariants();
    }

    /// A slot serves the Hit and answers the only request.
    fn answer(&mut self) {
        self.hit.complete();
        self.receive(Message::Opened(self.opened()));
        self.receive(Message::Data(self.data()));
    }

    /// Reads the replies.
    fn read(&mut self) {
        while let Some(piece) = self.hit.next_reply() {
            self.hit.consumed(piece.bytes.len() as u64, piece.end.is_some());
        }
        self.hit.flush(self.now, &mut self.out);
    }

    pub(super) fn opened(&self) -> Opened {
        Opened {
            reports_exit: false,
            has_holder: false,
            fails_fast: None,
            calls: None,
            hit: key(),
            attach: self.hit.numbers.attach(),
            attempt: self.hit.numbers.attempt(),
            client: self.hit.numbers.client(),
            term: Term(1),
            dir: DirId([1; 16]),
            host: "alpha".to_owned(),
            slot: SlotId {
                worker: WorkerId(1),
                number: 1,
            },
            takes_late: None,
            first_seq: if self.hit.numbers.client() == 0 { 1 } else { 5 },
            ack: AckPoint {
                seq: if self.hit.numbers.client() == 0 { 1 } else { 5 },
                offset: 0,
                limit: WINDOW_BYTES,
            },
            ttl_ms: 15_000,
            left: Left::default(),
            endpoints: Vec::new(),
            offer: None,
            pool: None,
        }
    }

    pub(super) fn data(&self) -> Data {
        let (seq, offset) = self.hit.exchange.replies.next();
        Data {
            hit: key(),
            attach: self.hit.numbers.attach(),
            direction: Direction::ToClient,
            packet: Packet {
                ack: self.ack(),
                seq,
                offset,
                segments: vec![Segment {
                    channel: Channel::Body,
                    length: 3,
                    end: Some(Status::Ok),
                }],
                body: Bytes::from_static(b"yes"),
            },
            gap: false,
        }
    }

    /// An acknowledgement without new bytes.
    pub(super) fn ack(&self) -> AckPoint {
        AckPoint {
            seq: if self.hit.numbers.client() == 0 { 1 } else { 5 },
            offset: 0,
            limit: WINDOW_BYTES,
        }
    }

    fn occupied(&self, current: u32) -> Message {
        Message::Occupied(Occupied {
            hit: key(),
            attach: self.hit.numbers.attach(),
            client: self.hit.numbers.client(),
            current: Attach(current),
            calls: None,
        })
    }

    pub(super) fn sent(&mut self) -> Vec<String> {
        let sent = take(&mut self.out).into_iter();
        sent.map(|(_, message)| format!("{:?}", message.head().command).to_uppercase())
            .collect()
    }

    fn phase(&self) -> String {
        match self.hit.outcome() {
            Some(Outcome::Lost(Lost::Closed(..))) => "Ended (closed)".to_owned(),
            Some(Outcome::Lost(Lost::Violation(_))) => "Ended (violation)".to_owned(),
            Some(Outcome::Lost(Lost::Silence(_))) => "Ended (silence)".to_owned(),
            Some(Outcome::Lost(Lost::Unconfirmed)) => "Ended (unconfirmed)".to_owned(),
            Some(Outcome::NoSlot(_)) => "Ended (no slot)".to_owned(),
            Some(outcome) => format!("Ended ({})", format!("{outcome:?}").to_lowercase()),
            None => {
                let phase = match &self.hit.phase {
                    Phase::Asking(_) if self.hit.numbers.client() != 0 => "Attaching".to_owned(),
                    Phase::Asking(asking) => format!("{:?}", asking.opens.step()),
                    Phase::Open(hit) if hit.is_resuming() => "Resuming".to_owned(),
                    phase => format!("{phase:?}"),
                };
                phase.split([' ', '(']).next().unwrap_or_default().to_owned()
            }
        }
    }
}

const STATES: [&str; 9] = [
    "Opening",
    "Waiting",
    "Withdrawing",
    "Open",
    "Resuming",
    "Attaching",
    "Attached, Resuming",
    "Holder",
    "Ended",
];

/// A client in this state. It has written a request, if the state allows it.
fn in_state(state: &str) -> Bench {
    let mut bench = match state {
        "Attaching" | "Attached, Resuming" => Bench::attaching(),
        "Holder" => Bench::new(|now| {
            let leave = Leave::Hold;
            Session::open(now, key(), Config { leave, ..config() })
        }),
        _ => Bench::opening(),
    };
    match state {
        "Waiting" => bench.receive(queued(1)),
        "Withdrawing" => bench.pass(WAIT),
        "Open" => bench.receive(Message::Opened(bench.opened())),
        "Resuming" | "Attached, Resuming" => {
            bench.receive(Message::Opened(bench.opened()));
            bench.write();
            bench.pass(INTERVAL * 4);
        }
        "Holder" => {
            bench.answer();
            bench.read();
        }
        "Ended" => bench.hit.abandon(&mut bench.out),
        _ => {}
    }
    let phase = state.rsplit(", ").next().unwrap_or(state);
    assert!(bench.phase().starts_with(phase), "{state}: {}", bench.phase());
    bench.out.clear();
    bench
}

fn queued(attempt: u32) -> Message {
    queued_for(attempt, 4)
}

/// PLACEMENT for a client in the queue of a pool with this many slots.
fn queued_for(attempt: u32, slots: u32) -> Message {
    Message::Placement(Placement {
        hit: key(),
        attempt: Attempt(attempt),
        ahead: Some(2),
        slots,
        busy: slots,
        ..Placement::default()
    })
}

fn leaving(attempt: u32) -> Message {
    refused(attempt, RefusalReason::Leaving)
}

/// The refusal of a broker that has lost no records. If it confirms WITHDRAW, it had the Hit in its queue.
fn refused(attempt: u32, reason: RefusalReason) -> Message {
    let records = match reason {
        RefusalReason::Withdrawn => Records::Whole,
        _ => Records::ReachBack(u32::MAX),
    };
    Message::Placement(Placement {
        hit: key(),
        attempt: Attempt(attempt),
        refusal: Some(reason),
        records: Some(records),
        ..Placement::default()
    })
}

fn closed(attach: u32) -> Message {
    Message::Closed(Closed {
        hit: key(),
        attach: Attach(attach),
        reason: ClosedReason::WorkerDied,
        started: u64::MAX,
        answered: u64::MAX,
        note: String::new(),
        exit: None,
    })
}

type Event = fn(&mut Bench);

#[expect(clippy::too_many_lines, reason = "a list: one entry an event")]
fn events() -> Vec<(&'static str, Event)> {
    vec![
        ("OPENED", |b| b.receive(Message::Opened(b.opened()))),
        ("OPENED of an unknown attempt", |b| {
            let attempt = Attempt(99);
            b.receive(Message::Opened(Opened { attempt, ..b.opened() }));
        }),
        ("OPENED to another client", |b| {
            b.receive(Message::Opened(Opened {
                client: 5,
                ..b.opened()
            }));
        }),
        ("DATA", |b| b.receive(Message::Data(b.data()))),
        ("DATA behind missing bytes", |b| {
            let mut data = b.data();
            data.packet.seq += 1;
            b.receive(Message::Data(data));
        }),
        ("DATA beyond the credit", |b| {
            let (seq, _) = b.hit.exchange.replies.next();
            b.hit.exchange.replies = Receiver::new(seq, 10, false);
            b.receive(Message::Data(b.data()));
        }),
        ("DATA of another attachment, or to the slot", |b| {
            let attach = Attach(b.hit.numbers.attach().0 + 1);
            b.receive(Message::Data(Data { attach, ..b.data() }));
            let direction = Direction::ToSlot;
            b.receive(Message::Data(Data { direction, ..b.data() }));
        }),
        ("DATA without bytes", |b| {
            b.receive(Message::Data(ack(b.hit.numbers.attach(), b.ack())));
        }),
        ("DATA that acknowledges unsent bytes", |b| {
            b.receive(Message::Data(ack(
                b.hit.numbers.attach(),
                AckPoint { seq: 50, ..b.ack() },
            )));
        }),
        ("WORKING", |b| {
            b.receive(Message::Working(Working {
                hit: key(),
                attach: b.hit.numbers.attach(),
                ack: b.ack(),
                state: WorkState::Running,
                seq: 1,
                progress: None,
                too_slow: None,
                exit: None,
            }));
        }),
        ("CLOSED", |b| b.receive(closed(b.hit.numbers.attach().0))),
        ("CLOSED to a higher attach number", |b| {
            b.receive(closed(b.hit.numbers.attach().0 + 1));
        }),
        ("OCCUPIED, higher", |b| {
            b.receive(b.occupied(b.hit.numbers.attach().0 + 1));
        }),
        ("OCCUPIED, lower", |b| {
            b.receive(b.occupied(b.hit.numbers.attach().0.saturating_sub(1)));
        }),
        ("PLACEMENT, queued", |b| b.receive(queued(b.hit.numbers.attempt().0))),
        ("PLACEMENT, queued, older attempt", |b| {
            b.receive(queued(b.hit.numbers.attempt().0.wrapping_sub(1)));
        }),
        ("PLACEMENT, refused", |b| b.receive(leaving(b.hit.numbers.attempt().0))),
        ("PLACEMENT, refused, older attempt", |b| {
            b.receive(leaving(b.hit.numbers.attempt().0.wrapping_sub(1)));
        }),
        ("PLACEMENT, withdrawn", |b| {
            b.receive(refused(b.hit.numbers.attempt().0, RefusalReason::Withdrawn));
        }),
        ("PLACEMENT, leased", |b| {
            b.receive(Message::Placement(Placement {
                hit: key(),
                attempt: b.hit.numbers.attempt(),
                ..Placement::default()
            }));
        }),
        ("anything of another Hit", |b| {
            let hit = HitKey::from_bytes([9; 16]);
            b.receive(Message::Opened(Opened { hit, ..b.opened() }));
            b.receive(Message::Data(Data { hit, ..b.data() }));
        }),
        ("any other command", |b| {
            b.receive(Message::Released(Released { hit: key() }));
            b.receive(Message::Disconnect(Disconnect::Unexpected));
            b.receive(Message::Ping(Ping { nonce: 1 }));
        }),
        ("a request is written", |b| {
            b.write();
            b.hit.flush(b.now, &mut b.out);
        }),
        ("the user stops the client", |b| b.hit.abandon(&mut b.out)),
        ("no connection to a broker", |b| {
            let attempt = b.hit.numbers.attempt();
            let withdraw = Message::Withdraw(Withdraw {
                hit: key(),
                attempt,
                ..Withdraw::default()
            });
            b.hit.on_no_route(b.now, Route::Broker, &withdraw, &mut b.out);
        }),
        ("a new connection to a broker", |b| {
            b.hit.on_route(b.now);
            b.hit.flush(b.now, &mut b.out);
        }),
        ("silence for an interval", |b| b.pass(INTERVAL)),
        ("silence for 3 intervals", |b| b.pass(INTERVAL * 3)),
        ("silence for 6 intervals", |b| b.pass(INTERVAL * 6)),
        ("silence for the ttl and 3 intervals", |b| {
            b.pass(TTL + INTERVAL * 3);
        }),
        ("the deadline of the request passes", |b| {
            for _ in 0..65 {
                // A broker answers each message.
                if matches!(b.phase().as_str(), "Waiting" | "Resuming") {
                    b.hit.silence.on_broker_answered(b.now);
                }
                b.pass(INTERVAL);
            }
        }),
    ]
}

fn ack(attach: Attach, ack: AckPoint) -> Data {
    Data {
        hit: key(),
        attach,
        direction: Direction::ToClient,
        packet: Packet::of_ack(ack),
        gap: false,
    }
}

#[test]
fn a_held_caller_joins_the_queue_with_its_first_open() {
    let hosts = Hosts {
        here: "alpha".to_owned(),
        others: vec!["beta".to_owned()],
        ..Hosts::default()
    };
    let config = Config {
        hosts,
        ..Config::default()
    };
    let (mut session, mut out) = (
        Session::open(Moment::ZERO, HitKey::from_bytes([1; 16]), config),
        Outbox::new(),
    );
    session.on_backlog();
    session.flush(Moment::ZERO, &mut out);
    assert_matches!(&out[..], [(_, Message::Open(open))] if open.search.queue && open.search.was_queued);
}

#[test]
fn a_caller_asks_the_broker_even_if_its_listener_is_late() {
    let wait = Duration::from_secs(2);
    let config = Config {
        wait: Some(wait),
        ..Config::default()
    };
    let mut session = Session::open(Moment::ZERO, HitKey::from_bytes([1; 16]), config);
    let (late, mut out) = (Moment::ZERO + 2 * wait, Outbox::new());
    session.on_backlog();
    session.on_tick(late, &mut out);
    assert_matches!(&out[..], [(_, Message::Open(_))]);
    assert_eq!(session.outcome(), None);
    assert!(session.next_deadline().is_some_and(|at| at <= late), "its wait is over");
}

#[test]
fn every_cell_of_the_table_is_true() {
    let mut table = Table::new("client", &STATES);
    for (name, event) in events() {
        let cells = STATES.map(|state| {
            let mut bench = in_state(state);
            let before = (bench.phase(), format!("{:?}", bench.hit));
            event(&mut bench);
            bench.hit.check_invariants();
            let phase = bench.phase();
            let change = (phase != before.0).then(|| format!("→ {phase}"));
            let is_same = format!("{:?}", bench.hit) == before.1;
            cell(change, bench.sent(), is_same)
        });
        table.row(name, &cells);
    }
    table.check();
}

/// A client that has taken over a Hit and written a request.
fn attached() -> Bench {
    let mut bench = Bench::attaching();
    bench.receive(Message::Opened(bench.opened()));
    bench.write();
    bench.hit.flush(bench.now, &mut bench.out);
    bench.out.clear();
    bench
}

#[test]
fn an_attaching_client_ignores_messages_to_another_client_with_its_number() {
    let mut bench = Bench::attaching();
    let mut data = bench.data();
    data.packet.ack.seq = 40;
    bench.receive(Message::Data(data));
    assert_eq!(bench.phase(), "Attaching");
    assert!(bench.hit.next_reply().is_none());
}

#[test]
fn a_superseded_client_ends_with_that_reason() {
    let mut bench = attached();
    bench.pass(INTERVAL * 4);
    assert_eq!(bench.phase(), "Resuming");
    bench.receive(bench.occupied(3));
    let Some(Outcome::Lost(Lost::Closed(reason, _))) = bench.hit.outcome() else {
        panic!("{}", bench.phase())
    };
    assert_eq!(*reason, ClosedReason::Superseded);
}

#[test]
fn an_attaching_client_never_withdraws() {
    let mut bench = Bench::attaching();
    while bench.hit.outcome().is_none() {
        bench.receive(bench.occupied(1));
        bench.pass(INTERVAL);
    }
    assert_matches!(bench.hit.outcome(), Some(Outcome::NoSlot(_)));
    assert!(!bench.sent().contains(&"WITHDRAW".to_owned()));
}

#[test]
fn the_slot_chooses_the_first_request_number_after_an_attach() {
    let mut bench = attached();
    assert_eq!(bench.hit.seq(), 6);
    assert_eq!((bench.hit.ledger().answered, bench.hit.ledger().maybe), (4, 5));
    bench.receive(Message::Data(bench.data()));
    assert_eq!(bench.hit.ledger().answered, 5);
}

#[test]
fn a_client_that_ticks_only_at_its_deadlines_notices_a_silent_slot() {
    let mut bench = in_state("Open");
    while bench.hit.outcome().is_none() {
        bench.now = bench.hit.next_deadline().expect("it waits for something");
        bench.hit.on_tick(bench.now, &mut bench.out);
    }
    assert_eq!(bench.phase(), "Ended (silence)");
    assert!(bench.now.since(Moment::from_micros(1_000_000)) < TTL + INTERVAL * 4);
}

#[test]
fn a_client_that_was_stopped_asks_before_it_gives_up() {
    let mut bench = in_state("Resuming");
    bench.now += TTL * 2;
    bench.hit.on_tick(bench.now, &mut bench.out);
    assert_eq!(bench.phase(), "Resuming");
    assert_eq!(bench.sent(), ["OPEN"]);
}

#[test]
fn a_client_reports_no_slot_only_after_a_confirmed_withdraw() {
    let mut bench = Bench::opening();
    bench.pass(WAIT + INTERVAL);
    assert_eq!((bench.phase().as_str(), bench.hit.outcome()), ("Withdrawing", None));
    // A slot was leased, in spite of the WITHDRAW.
    bench.receive(Message::Opened(bench.opened()));
    assert_eq!(bench.phase(), "Open");
    bench.receive(refused(bench.hit.numbers.attempt().0, RefusalReason::Withdrawn));
    assert_eq!(bench.phase(), "Open");
}

/// A client without `--wait`.
fn without_wait() -> Bench {
    Bench::new(|now| Session::open(now, key(), Config { wait: None, ..config() }))
}

#[test]
fn without_wait_a_client_queues_as_long_as_the_pool_has_slots() {
    let mut bench = without_wait();
    for _ in 0..3600 {
        bench.receive(queued(bench.hit.numbers.attempt().0));
        bench.pass(INTERVAL);
    }
    assert_eq!(bench.phase(), "Waiting");
    let open = bench.out.iter().rev().find_map(|(_, message)| match message {
        Message::Open(open) => Some(open.caller.waited_ms),
        _ => None,
    });
    assert!(open.is_some_and(|waited| waited >= 3_598_000), "{open:?}");
    // The broker may hang. The workers replace it, and the next one may need time to answer.
    bench.pass(TTL.saturating_sub(INTERVAL * 2));
    assert_eq!(bench.phase(), "Opening");
    // The last worker exits.
    for _ in 0..WAIT.as_secs() {
        bench.receive(queued_for(bench.hit.numbers.attempt().0, 0));
        bench.pass(INTERVAL);
    }
    assert_eq!(bench.phase(), "Withdrawing");
}

#[test]
fn without_wait_a_client_gives_up_soon_if_there_is_no_worker() {
    let mut bench = without_wait();
    for _ in 0..WAIT.as_secs() {
        assert_matches!(bench.phase().as_str(), "Opening" | "Waiting");
        bench.receive(queued_for(bench.hit.numbers.attempt().0, 0));
        bench.pass(INTERVAL);
    }
    assert_eq!(bench.phase(), "Withdrawing");
}

#[test]
fn complete_replies_count_even_if_the_hit_is_lost() {
    let mut bench = in_state("Open");
    bench.hit.complete();
    bench.receive(Message::Data(bench.data()));
    bench.receive(closed(1));
    assert_eq!(bench.hit.outcome(), Some(&Outcome::Done));
    assert!(bench.hit.next_reply().is_some());
}

#[test]
fn the_ledger_has_the_requests_that_may_have_run() {
    let mut bench = in_state("Open");
    bench.write();
    bench.hit.flush(bench.now, &mut bench.out);
    bench.receive(Message::Data(bench.data()));
    let ledger = bench.hit.ledger();
    assert_eq!((ledger.answered, ledger.maybe, ledger.exact), (1, 2, false));
    let Message::Closed(closed) = closed(1) else {
        unreachable!()
    };
    bench.receive(Message::Closed(Closed {
        started: 1,
        answered: 1,
        ..closed
    }));
    let ledger = bench.hit.ledger();
    assert_eq!((ledger.answered, ledger.maybe, ledger.exact), (1, 1, true));
}

/// Only this client's own requests end (rule O8).
#[test]
fn a_client_that_gives_up_does_not_end_the_hit_of_others() {
    for gives_up in [true, false] {
        let leave = Leave::Detach;
        let mut bench = Bench::new(|now| Session::attach(now, key(), CLIENT, Config { leave, ..config() }));
        bench.receive(Message::Opened(bench.opened()));
        bench.write();
        bench.hit.flush(bench.now, &mut bench.out);
        bench.out.clear();
        if gives_up {
            bench.hit.abandon(&mut bench.out);
        } else {
            // The slot answers, but does not end the request at its deadline.
            while bench.hit.outcome().is_none() {
                bench.pass(INTERVAL);
                bench.receive(Message::Data(ack(bench.hit.numbers.attach(), bench.ack())));
            }
        }
        let reasons = bench.out.iter().filter_map(|(_, message)| match message {
            Message::Close(close) => Some(close.reason),
            _ => None,
        });
        assert_eq!(reasons.collect::<Vec<_>>(), [CloseReason::Detached]);
    }
}

#[test]
fn a_client_that_gives_up_ends_the_hit_that_it_has_opened() {
    let leave = Leave::Detach;
    let mut bench = Bench::new(|now| Session::open(now, key(), Config { leave, ..config() }));
    bench.hit.abandon(&mut bench.out);
    assert_matches!(bench.out.last(), Some((_, Message::Close(close))) if close.reason == CloseReason::Abandoned,
        "{:?}",
        bench.out);
}

#[test]
fn an_attached_client_uses_the_ttl_of_the_hit() {
    let mut bench = Bench::attaching();
    let (ttl_ms, answered, started) = (1500, 3, 4);
    let stopped = true;
    bench.receive(Message::Opened(Opened {
        ttl_ms,
        left: Left {
            started,
            answered,
            stopped,
        },
        ..bench.opened()
    }));
    assert_eq!(
        bench
            .hit
            .take_earlier_requests()
            .map(|(left, first)| (left.started, first)),
        Some((4, 5))
    );
    assert_eq!(bench.hit.take_earlier_requests(), None, "this is returned only once");
    bench.out.clear();
    bench.pass(Duration::from_millis(3000));
    let alive = bench.sent().iter().filter(|sent| *sent == "KEEPALIVE").count();
    assert!(alive >= 5, "each third of 1.5 s: {alive}");
}

/// A client whose ttl is shorter than an interval.
fn with_short_ttl() -> Bench {
    let ttl = INTERVAL / 2;
    Bench::new(|now| Session::open(now, key(), Config { ttl, ..config() }))
}

#[test]
fn a_short_ttl_does_not_matter_in_the_queue() {
    let mut bench = with_short_ttl();
    while bench.now < Moment::from_micros(1_000_000) + WAIT {
        assert!(bench.hit.wait_reason().is_some(), "{}", bench.phase());
        bench.receive(queued(bench.hit.numbers.attempt().0));
        bench.pass(INTERVAL);
    }
    bench.receive(refused(bench.hit.numbers.attempt().0, RefusalReason::Withdrawn));
    assert_eq!(bench.phase(), "Ended (no slot)");
}

#[test]
fn a_broker_has_time_to_answer_even_if_the_ttl_is_short() {
    let mut bench = with_short_ttl();
    bench.pass(INTERVAL * 2);
    bench.receive(Message::Opened(bench.opened()));
    assert_eq!(bench.phase(), "Open");
    // The slot is silent for a while, but the broker answers.
    for _ in 0..40 {
        bench.pass(INTERVAL / 4);
        assert!(bench.hit.is_open(), "{}", bench.phase());
        if bench.phase() == "Resuming" {
            bench.receive(Message::Placement(Placement {
                hit: key(),
                attempt: bench.hit.numbers.attempt(),
                ..Placement::default()
            }));
        }
    }
}

/// CLOSED of a worker that has died. `started`: the last request that it has started.
fn died(attach: u32, started: u64) -> Message {
    let Message::Closed(closed) = closed(attach) else {
        unreachable!()
    };
    let answered = 0;
    Message::Closed(Closed {
        started,
        answered,
        ..closed
    })
}

/// Rule O3: the request was sent, but the slot has not started it.
#[test]
fn a_client_asks_for_another_slot_if_nothing_has_run() {
    let mut bench = in_state("Open");
    bench.now += WAIT * 10;
    bench.receive(died(1, 0));
    assert_eq!((bench.phase().as_str(), bench.hit.ledger().maybe), ("Opening", 0));
    let Some((_, Message::Open(open))) = bench.out.pop() else {
        panic!("no OPEN")
    };
    assert_eq!(
        (open.attach, open.resume, open.packet.body.len()),
        (Attach(2), false, 0)
    );
    // Late messages of the first slot do not count.
    bench.receive(Message::Data(ack(Attach(1), bench.ack())));
    bench.receive(Message::Opened(Opened {
        attach: Attach(1),
        ..bench.opened()
    }));
    assert_eq!(bench.phase(), "Opening");
    bench.receive(Message::Opened(bench.opened()));
    let sent = bench.out.iter().find_map(|(_, message)| match message {
        Message::Data(data) => Some(data.packet.body.clone()),
        _ => None,
    });
    assert_eq!(sent.as_deref(), Some(&b"ask!"[..]));
    bench.receive(died(1, 0));
    assert_eq!(bench.phase(), "Open");
    bench.receive(died(2, 1));
    assert_eq!(
        (bench.phase().as_str(), bench.hit.ledger().maybe),
        ("Ended (closed)", 1)
    );
}

/// Each slot accepts the Hit, and ends before it has begun.
#[test]
fn a_client_asks_for_another_slot_only_within_its_wait() {
    for wait in [Some(WAIT), None] {
        let mut bench = Bench::new(|now| Session::open(now, key(), Config { wait, ..config() }));
        let mut slots = 0;
        while bench.hit.outcome().is_none() && slots < 100 {
            if bench.sent().contains(&"OPEN".to_owned()) {
                bench.receive(Message::Opened(bench.opened()));
                bench.receive(died(bench.hit.numbers.attach().0, 0));
                slots += 1;
            }
            bench.step(INTERVAL / 4);
        }
        assert!(
            (10..30).contains(&slots),
            "{slots} slots in {:?}",
            bench.now.since(Moment::ZERO)
        );
        assert_eq!(bench.hit.ledger().maybe, 0);
    }
}

/// A coprocess or server that ends or breaks the protocol without a request would do so again.
#[test]
fn a_client_without_a_request_does_not_start_over_if_the_handler_ends_the_hit() {
    let mut bench = silent();
    bench.receive(Message::Opened(bench.opened()));
    let Message::Closed(closed) = died(1, 0) else {
        unreachable!()
    };
    let reason = ClosedReason::HandlerEnded;
    bench.receive(Message::Closed(Closed { reason, ..closed }));
    assert_eq!(bench.phase(), "Ended (closed)");
}

/// The first request has begun without a byte, and no server has taken it.
#[test]
fn a_client_of_a_server_that_speaks_first_starts_over_without_a_request() {
    let mut bench = silent();
    bench.receive(Message::Opened(bench.opened()));
    bench.hit.config.server_speaks_first = true;
    let Message::Closed(closed) = died(1, 0) else {
        unreachable!()
    };
    let reason = ClosedReason::HandlerEnded;
    bench.receive(Message::Closed(Closed { reason, ..closed }));
    assert_eq!(bench.phase(), "Opening");
}

#[test]
fn a_client_of_a_server_that_speaks_first_does_not_start_over_once_it_may_have_started() {
    for started in [1, crate::protocol::limits::SEQ_UNKNOWN] {
        let mut bench = silent();
        bench.hit.config.server_speaks_first = true;
        assert_eq!(bench.hit.ledger().maybe, 0);
        bench.receive(Message::Opened(bench.opened()));
        bench.receive(died(1, started));
        assert_matches!(bench.hit.outcome(), Some(Outcome::Lost(_)));
        assert_eq!(bench.hit.ledger().maybe, 1);
    }
}

/// A broker that was only slow may still lease a slot.
#[test]
fn a_client_closes_its_hit_if_no_broker_confirms_its_withdraw() {
    let mut bench = silent();
    bench.pass(WAIT + INTERVAL * 7);
    assert_matches!(bench.hit.outcome(), Some(Outcome::NoSlot(_)));
    assert_matches!(bench.out.pop(), Some((_, Message::Close(_))));
}

/// The slot still waits for its server.
#[test]
fn a_client_does_not_start_over_if_an_operator_has_ended_its_hit() {
    for (note, phase) in [("", "Opening"), ("root closed it", "Ended (closed)")] {
        let mut bench = Bench::opening();
        let Message::Closed(closed) = died(1, 0) else {
            unreachable!()
        };
        let (reason, note) = (ClosedReason::Done, note.to_owned());
        bench.receive(Message::Closed(Closed { reason, note, ..closed }));
        assert_eq!((bench.phase().as_str(), bench.hit.ledger().maybe), (phase, 0));
    }
}

/// The slot reports the end on both routes, and repeats it.
#[test]
fn a_repeated_closed_of_the_first_slot_does_not_matter() {
    let mut bench = in_state("Open");
    bench.receive(died(1, 0));
    bench.receive(died(1, 0));
    assert_eq!(
        (bench.phase().as_str(), bench.hit.numbers.attach()),
        ("Opening", Attach(2))
    );
}

/// A new broker that does not know under which attach number a Hit has ended leases no slot for its key.
#[test]
fn a_client_leaves_a_broker_that_does_not_let_it_start_over() {
    for others in [vec![], vec!["beta".to_owned()]] {
        let hosts = Hosts {
            here: "alpha".to_owned(),
            others,
            may_join: false,
            only: None,
        };
        let mut bench = Bench::new(|now| Session::open(now, key(), Config { hosts, ..config() }));
        bench.receive(Message::Opened(bench.opened()));
        bench.receive(died(1, 0));
        assert_eq!((bench.phase().as_str(), bench.hit.host()), ("Opening", None));
        bench.receive(closed(2));
        if bench.hit.selector.has_others() {
            assert_eq!((bench.phase().as_str(), bench.hit.host()), ("Opening", Some("beta")));
        } else {
            for attach in 3..=start_over::SLOTS_ENDED_MAX + 1 {
                assert_eq!(bench.phase(), "Opening");
                bench.receive(closed(attach));
            }
            assert_eq!(bench.phase(), "Ended (closed)");
        }
        assert_eq!(bench.hit.ledger().maybe, 0);
    }
}

/// A client that has sent OPEN without a request.
fn silent() -> Bench {
    let now = Moment::from_micros(1_000_000);
    let mut bench = Bench {
        hit: Session::open(now, key(), config()),
        now,
        out: Vec::new(),
    };
    bench.step(Duration::ZERO);
    bench
}

/// The client knows that nothing can have run, even if the broker does not.
#[test]
fn a_client_without_a_request_is_never_lost_with_its_slot() {
    let mut bench = silent();
    bench.receive(Message::Opened(bench.opened()));
    assert_eq!(bench.phase(), "Open");
    bench.receive(closed(1));
    assert_eq!(bench.phase(), "Opening");
}

/// The broker drops the request when it puts the client into the queue.
#[test]
fn nothing_ran_if_the_client_only_waited_in_the_queue() {
    for is_stopped in [true, false] {
        let mut bench = in_state("Waiting");
        assert_eq!(bench.hit.ledger().maybe, 0);
        if is_stopped {
            bench.hit.abandon(&mut bench.out);
        } else {
            // The broker dies, and there is no other.
            bench.pass(WAIT + INTERVAL * 6);
            assert_eq!(bench.phase(), "Ended (no slot)");
        }
        assert_eq!(bench.hit.ledger().maybe, 0);
    }
}

#[test]
fn nothing_ran_if_the_broker_exits_without_a_successor() {
    let mut bench = in_state("Waiting");
    bench.receive(refused(1, RefusalReason::Leaving));
    while bench.hit.outcome().is_none() {
        for (route, message) in take(&mut bench.out) {
            bench.hit.on_no_route(bench.now, route, &message, &mut bench.out);
        }
        bench.step(INTERVAL / 4);
    }
    let why = NoSlot::Refused(RefusalReason::Leaving);
    assert_eq!(bench.hit.outcome(), Some(&Outcome::NoSlot(why)));
    assert!(bench.now <= Moment::from_micros(1_000_000) + WAIT);
}

#[test]
fn a_client_with_all_replies_needs_neither_slot_nor_broker() {
    for is_closed in [true, false] {
        let mut bench = Bench::opening();
        bench.answer();
        if is_closed {
            bench.receive(closed(1));
        }
        bench.out.clear();
        // Slot and broker are gone while the user reads the replies.
        for _ in 0..TTL.as_secs() * 3 {
            for (route, message) in take(&mut bench.out) {
                assert!(!is_closed, "{message:?}");
                bench.hit.on_no_route(bench.now, route, &message, &mut bench.out);
            }
            bench.pass(INTERVAL);
        }
        assert_eq!(
            (bench.phase().as_str(), bench.hit.next_deadline()),
            ("Ended (done)", None)
        );
        assert!(bench.hit.next_reply().is_some());
    }
}

/// The user may read for hours, and others need the slot.
#[test]
fn a_client_closes_its_hit_before_its_user_has_read_the_replies() {
    let mut bench = Bench::opening();
    bench.answer();
    assert_eq!(bench.phase(), "Ended (done)");
    assert_eq!(bench.sent().last().map(String::as_str), Some("CLOSE"));
    assert!(bench.hit.next_reply().is_some());
}

/// The slot needs this credit, even if the client's own data waits for an acknowledgement.
#[test]
fn replies_are_acknowledged_while_requests_wait_for_acknowledgements() {
    let mut bench = in_state("Open");
    while let Some(room) = bench.hit.room().filter(|room| *room > 0) {
        bench.hit.write(bench.now, vec![0_u8; room.min(100_000)].into(), false);
    }
    bench.hit.flush(bench.now, &mut bench.out);
    assert!(bench.hit.exchange.requests.has_unsent(), "enough is under way");
    bench.out.clear();
    bench.receive(Message::Data(bench.data()));
    bench.step(INTERVAL / 4);
    let acks = bench.out.iter().filter_map(|(_, message)| match message {
        Message::Data(data) => Some(data.packet.ack.seq),
        _ => None,
    });
    assert_eq!(acks.last(), Some(2));
}

#[test]
fn a_client_that_was_stopped_in_the_queue_waits_on() {
    let mut bench = without_wait();
    bench.receive(queued(1));
    bench.out.clear();
    bench.step(TTL * 2);
    assert_eq!(
        (bench.phase().as_str(), bench.sent()),
        ("Waiting", vec!["OPEN".to_owned()])
    );
    // The same for a client that waits for the answer to its WITHDRAW.
    let mut bench = in_state("Withdrawing");
    bench.step(TTL * 2);
    assert_eq!(
        (bench.phase().as_str(), bench.sent()),
        ("Withdrawing", vec!["WITHDRAW".to_owned()])
    );
}

/// Meanwhile, a slot has waited for its first message for the ttl.
#[test]
fn a_client_that_was_stopped_while_it_got_a_slot_asks_for_another_one() {
    let mut bench = without_wait();
    bench.receive(queued(1));
    bench.now += TTL * 2;
    bench.receive(Message::Opened(bench.opened()));
    let Message::Closed(closed) = died(1, 0) else {
        unreachable!()
    };
    let reason = ClosedReason::ClientSilent;
    bench.receive(Message::Closed(Closed { reason, ..closed }));
    assert_eq!(
        (bench.phase().as_str(), bench.hit.numbers.attach()),
        ("Opening", Attach(2))
    );
}

/// Reports of the slot while it runs this request.
fn runs(bench: &mut Bench, seq: u64, intervals: u32) {
    for _ in 0..intervals {
        bench.receive(Message::Working(Working {
            hit: key(),
            attach: bench.hit.numbers.attach(),
            ack: bench.ack(),
            state: WorkState::Running,
            seq,
            progress: None,
            too_slow: None,
            exit: None,
        }));
        bench.pass(INTERVAL);
    }
}

#[test]
fn the_deadline_of_a_request_begins_after_the_requests_of_earlier_clients() {
    let mut bench = attached();
    runs(&mut bench, 4, 100);
    assert_eq!(bench.phase(), "Open");
    runs(&mut bench, 5, 59);
    assert_eq!(bench.phase(), "Open");
    runs(&mut bench, 5, 3);
    assert_eq!(bench.phase(), "Ended (deadline)");
}

#[test]
fn a_request_is_cancelled_until_it_is_answered() {
    let has_cancelled = |bench: &mut Bench| {
        bench.hit.flush(bench.now, &mut bench.out);
        bench.sent().contains(&"CLOSE".to_owned())
    };
    let mut bench = in_state("Resuming");
    bench.hit.cancel(1);
    assert!(!has_cancelled(&mut bench), "there is no connection");
    bench.receive(Message::Opened(bench.opened()));
    assert!(has_cancelled(&mut bench));
    assert!(!has_cancelled(&mut bench));
    bench.step(INTERVAL);
    assert!(has_cancelled(&mut bench), "the message may be lost");
    bench.receive(Message::Data(bench.data()));
    bench.step(INTERVAL);
    assert!(!has_cancelled(&mut bench), "the next request goes on");
}

/// The slot's last report may be half an interval older than the end of the hold.
#[test]
fn the_deadline_begins_anew_when_a_debugger_lets_the_handler_go_on() {
    let mut bench = in_state("Open");
    let mut report = |state, wait| {
        bench.step(wait);
        bench.receive(Message::Working(Working {
            hit: key(),
            attach: bench.hit.numbers.attach(),
            ack: bench.ack(),
            state,
            seq: 1,
            progress: None,
            too_slow: None,
            exit: None,
        }));
        bench.hit.request_deadline().map(|at| at.since(bench.now))
    };
    assert_eq!(report(WorkState::Held, TIMEOUT), None);
    let whole = Some(TIMEOUT + INTERVAL);
    assert_eq!(report(WorkState::Running, INTERVAL / 2), whole);
    assert_eq!(report(WorkState::Running, INTERVAL), Some(TIMEOUT));
}

/// The slot knows which request it gave to the handler, but not whether the handler had read it.
#[test]
fn a_request_may_have_run_if_its_handler_has_ended() {
    let loss_by = |reason| {
        describe::loss(&Closed {
            exit: None,
            reason,
            started: 1,
            answered: 0,
            hit: HitKey::default(),
            attach: Attach(1),
            note: String::new(),
        })
    };
    assert!(loss_by(ClosedReason::HandlerEnded).ends_with("request 1 may have run without a complete answer"));
    assert!(loss_by(ClosedReason::WorkerDied).ends_with("request 1 ran without a complete answer"));
}

#[test]
fn a_script_sends_requests_ahead_only_after_its_first_reply_has_begun() {
    let config = Config {
        fails_fast: true,
        ..config()
    };
    let mut bench = Bench::new(|now| Session::open(now, key(), config));
    assert_eq!(bench.hit.room(), None);
    bench.receive(Message::Opened(bench.opened()));
    assert_eq!(bench.hit.room(), None, "the Hit may still move to another slot");
    bench.receive(Message::Data(bench.data()));
    bench.write();
    assert!(bench.hit.is_outstanding() && bench.hit.room().is_some());
}
