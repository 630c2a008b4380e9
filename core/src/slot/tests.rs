use bytes::Bytes;

use super::*;
use crate::protocol::ids::ReturnPath;
use crate::protocol::limits::{CHUNK_BYTES_MAX, NOTE_BYTES_MAX, WINDOW_BYTES};
use crate::protocol::message::{
    AckPoint, CallerInfo, Channel, Close, CloseReason, Data, Direction, Disconnect, Grant, KeepAlive, Packet, Ping,
    Reattach, Registered, Segment, Terms, Withdraw, WorkState,
};
use crate::protocol::tables::{Table, cell};
use crate::protocol::{Attempt, DirId, Incarnation, Status, Term, TraceId, WorkerId};

mod admission;
mod direct;
mod offers;
mod reattach;

const INTERVAL: Duration = Duration::from_secs(1);
const TTL: Duration = Duration::from_secs(15);

fn key(number: u8) -> HitKey {
    HitKey::from_bytes([number; 16])
}

/// A slot, the time, and the actions that the slot has returned since the last [`done`](Self::done).
struct Bench {
    slot: Slot,
    now: Moment,
    out: Vec<Action>,
}

impl Bench {
    fn new() -> Self {
        let me = Register {
            slot: SlotId {
                worker: WorkerId(1),
                number: 1,
            },
            incarnation: Incarnation(1),
            pid: 10,
            start_ticks: 1,
            pool: "default".to_owned(),
            slots: 1,
            votes: true,
            ..Register::default()
        };
        let mut bench = Self {
            slot: Slot::new(me, INTERVAL, 3),
            now: Moment::from_micros(1_000_000),
            out: Vec::new(),
        };
        bench.slot.flush(bench.now, &mut bench.out);
        bench
    }

    fn registered() -> Self {
        let mut bench = Self::new();
        bench.receive(registered(2));
        bench.out.clear();
        bench
    }

    /// Serves Hit 1, which has no request yet.
    fn serving() -> Self {
        let mut bench = Self::registered();
        bench.receive(Message::Open(lease(1)));
        bench
    }

    /// Runs the first request of Hit 1, which has not arrived completely.
    fn running() -> Self {
        let mut bench = Self::serving();
        bench.ask(1, b"first", false);
        bench
    }

    fn receive(&mut self, message: Message) {
        self.slot.on_message(self.now, message, &mut self.out);
    }

    fn flush(&mut self) {
        self.slot.flush(self.now, &mut self.out);
    }

    /// A listener passes the client's connection.
    fn pass_client(&mut self) {
        let hit = self.slot.on_client_came(self.now, key(1), false, &mut self.out);
        hit.expect("a Hit").on_client_passed(&CallerInfo::default());
        self.slot.check_invariants();
    }

    /// The client sends the next bytes of its request.
    fn ask(&mut self, attach: u32, bytes: &'static [u8], end: bool) {
        let AckPoint { seq, offset, .. } = self.ack_point();
        self.receive(data(attach, seq, offset, bytes, end));
    }

    /// The next bytes that the slot needs, with its credit.
    fn ack_point(&self) -> AckPoint {
        let mut slot = self.slot.clone();
        match slot.hit().expect("it serves a Hit").opened(Attempt(1)) {
            Message::Opened(opened) => opened.ack,
            _ => unreachable!(),
        }
    }

    fn hit(&mut self) -> &mut Hit {
        self.slot.hit().expect("it serves a Hit")
    }

    /// The handler has ended its request, if it ran one.
    fn ended(&mut self, status: Status) {
        self.replied(Some((status, String::new())), NextHandler::New);
    }

    fn replied(&mut self, reply: Option<Reply>, next: NextHandler) {
        if let Some(hit) = self.slot.hit() {
            hit.on_end(self.now, End { reply, next }, &mut self.out);
        }
        self.slot.check_invariants();
    }

    /// The process that opened the Hit has ended.
    fn process_ended(&mut self) {
        if let Some(hit) = self.slot.hit() {
            hit.on_process_ended(&mut self.out);
        }
        self.flush();
    }

    fn pass(&mut self, span: Duration) {
        let until = self.now + span;
        while self.now < until {
            self.now = until.min(self.now + INTERVAL / 4);
            self.slot.on_tick(self.now, &mut self.out);
        }
    }

    fn done(&mut self) -> Vec<String> {
        self.slot.check_invariants();
        let actions = std::mem::take(&mut self.out).into_iter();
        let done = actions.map(|action| match action {
            Action::Send(Message::Declined(declined)) => format!("DECLINED ({:?})", declined.reason),
            Action::Send(Message::Closed(closed)) => format!("CLOSED ({:?})", closed.reason),
            Action::SendDirect(_, message) => format!("{:?}", message.head().command).to_uppercase() + " direct",
            Action::Send(message) => format!("{:?}", message.head().command).to_uppercase(),
            Action::Record(Step::Leased { .. }) => "*record lease*".to_owned(),
            Action::Record(Step::Ended(_)) => "*record end*".to_owned(),
            Action::Record(_) => "*record*".to_owned(),
            Action::TurnAway => "*turn away*".to_owned(),
            Action::Start { .. } => "*start*".to_owned(),
            Action::Stop => "*stop*".to_owned(),
            Action::Expire => "*expire*".to_owned(),
            Action::Watch(_) => "*watch*".to_owned(),
            Action::SendToProcess(_, message) => format!("*tell {:?}*", message.head().command),
            Action::Retire => "*retire*".to_owned(),
        });
        done.collect()
    }

    fn state(&self) -> &'static str {
        let probe = Probe {
            nonce: 0,
            slot: self.slot.id(),
            path: ReturnPath::default(),
        };
        match self.slot.serving() {
            _ if self.slot.has_left() => "gone",
            None if self.slot.registration.is_draining() => "Leaving",
            None => "Idle",
            Some(hit) if hit.is_over => "Ending",
            Some(_) if self.slot.state(self.now, probe).state == WorkState::Idle => "Open",
            Some(_) => "Running",
        }
    }
}

/// A slot that runs the first request of Hit 1. The handler has not read its input yet.
pub(super) fn running_slot() -> Slot {
    Bench::running().slot
}

pub(super) fn registered(term: u64) -> Message {
    Message::Registered(Registered {
        gave_up: Vec::new(),
        is_drained: false,
        wakes: None,
        term: Term(term),
        dir: DirId([1; 16]),
        host: "alpha".to_owned(),
        interval_ms: 1000,
        liveness: 3,
        heard: Term(term),
    })
}

fn lease(hit: u8) -> Open {
    Open {
        hit: key(hit),
        attach: Attach(1),
        attempt: Attempt(1),
        packet: Packet::of_ack(client_ack(1)),
        terms: Terms {
            ttl_ms: TTL.as_millis() as u32,
            ..Terms::default()
        },
        grant: Grant {
            term: Term(2),
            ..Grant::default()
        },
        ..Open::default()
    }
}

/// The client has received nothing of this reply.
fn client_ack(seq: u64) -> AckPoint {
    AckPoint {
        seq,
        offset: 0,
        limit: WINDOW_BYTES,
    }
}

fn data(attach: u32, seq: u64, offset: u64, bytes: &'static [u8], end: bool) -> Message {
    let segment = Segment {
        channel: Channel::Body,
        length: bytes.len() as u32,
        end: end.then_some(Status::Ok),
    };
    Message::Data(Data {
        hit: key(1),
        attach: Attach(attach),
        direction: Direction::ToSlot,
        packet: Packet {
            ack: client_ack(1),
            seq,
            offset,
            segments: vec![segment],
            body: Bytes::from_static(bytes),
        },
        gap: false,
    })
}

fn ack(attach: u32, ack: AckPoint) -> Message {
    Message::Data(Data {
        hit: key(1),
        attach: Attach(attach),
        direction: Direction::ToSlot,
        packet: Packet::of_ack(ack),
        gap: false,
    })
}

fn close(attach: u32, reason: CloseReason) -> Message {
    Message::Close(Close {
        hit: key(1),
        attach: Attach(attach),
        reason,
        ack: client_ack(1),
        note: String::new(),
        calls: None,
        expires_request: false,
        is_revocation: false,
    })
}

fn attach(number: u32, client: u64) -> Message {
    Message::Attach(Reattach {
        attempt: Attempt(1),
        hit: key(1),
        attach: Attach(number),
        client,
        timeout_ms: 0,
        label: None,
        trace: TraceId::NONE,
        is_listener: false,
        fails_fast: false,
        makes_call: false,
        ttl_ms: None,
    })
}

const STATES: [&str; 6] = ["Unknown", "Idle", "Open", "Running", "Ending", "Leaving"];

/// A slot in this state. If it serves a Hit, that is Hit 1. Hit 8 has ended before.
fn in_state(state: &str) -> Bench {
    let mut bench = Bench::new();
    if state != "Unknown" {
        bench = Bench::registered();
        bench.slot.ended_hits.push_back((key(8), Attach(1)));
    }
    if matches!(state, "Open" | "Running" | "Ending") {
        bench.receive(Message::Open(lease(1)));
    }
    if matches!(state, "Running" | "Ending") {
        bench.ask(1, b"first", false);
    }
    match state {
        "Ending" => bench.receive(close(1, CloseReason::Abandoned)),
        "Leaving" => bench.slot.drain(bench.now, &mut bench.out),
        _ => {}
    }
    assert!(
        matches!(state, "Unknown") || bench.state() == state,
        "{state}: {}",
        bench.state()
    );
    // The slot has just had a message from the client, and has answered it.
    bench.pass(INTERVAL / 4);
    bench.out.clear();
    bench
}

/// The slot still connects to its server.
#[test]
fn a_client_that_gives_up_before_the_slot_has_accepted_its_hit_leaves_no_hit() {
    let by_broker = close(0, CloseReason::Abandoned);
    for (message, is_ended) in [
        (close(1, CloseReason::Abandoned), true),
        (by_broker, true),
        (close(2, CloseReason::Abandoned), false),
        (close(1, CloseReason::CancelRequest), false),
    ] {
        let mut bench = Bench::registered();
        let (mut waiting, Message::Close(close)) = (Some(lease(1)), message) else {
            unreachable!()
        };
        bench
            .slot
            .close_waiting(bench.now, &mut waiting, &close, &mut bench.out);
        assert_eq!(waiting.is_none(), is_ended, "{close:?}");
        let expected: &[&str] = if is_ended { &["CLOSED (Done)"] } else { &[] };
        assert_eq!(bench.done(), expected);
        // The broker may repeat the lease before it gets CLOSED.
        bench.receive(Message::Open(lease(1)));
        assert_eq!(bench.done().contains(&"DECLINED (Ended)".to_owned()), is_ended);
    }
}

type Event = fn(&mut Bench);

fn events() -> Vec<(&'static str, Event)> {
    let mut all = broker_events();
    all.extend(client_events());
    all.extend(own_events());
    all
}

fn broker_events() -> Vec<(&'static str, Event)> {
    vec![
        ("REGISTERED", |b| b.receive(registered(3))),
        ("REGISTERED, older term", |b| b.receive(registered(1))),
        ("DISCONNECT (not registered)", |b| {
            b.receive(Message::Disconnect(Disconnect::NotRegistered));
        }),
        ("DISCONNECT (another reason)", |b| {
            b.receive(Message::Disconnect(Disconnect::Leaving));
        }),
        ("OPEN of Hit 1", |b| b.receive(Message::Open(lease(1)))),
        ("OPEN of Hit 1, resume", |b| {
            b.receive(Message::Open(Open {
                resume: true,
                ..lease(1)
            }));
        }),
        ("OPEN of another Hit", |b| b.receive(Message::Open(lease(2)))),
        ("OPEN of a Hit that has ended here", |b| {
            b.receive(Message::Open(lease(8)));
        }),
        ("OPEN of another Hit, older term", |b| {
            let term = Term(1);
            b.receive(Message::Open(lease(2).with(|open| open.grant.term = term)));
        }),
        ("OPEN of Hit 1, its bytes beyond the credit", |b| {
            let mut lease = lease(1);
            let Message::Data(data) = data(1, 1, 0, too_much(), false) else {
                return;
            };
            lease.packet = data.packet;
            b.receive(Message::Open(lease));
        }),
        ("RELEASED", |b| {
            b.receive(Message::Released(Released { hit: key(8) }));
        }),
        ("any other command", |b| {
            b.receive(Message::Withdraw(Withdraw {
                hit: key(1),
                attempt: Attempt(1),
                ..Withdraw::default()
            }));
            b.receive(Message::Ping(Ping { nonce: 1 }));
        }),
    ]
}

/// More bytes than any credit. No valid frame is that long, but the slot must handle it.
fn too_much() -> &'static [u8] {
    static BYTES: [u8; WINDOW_BYTES as usize + CHUNK_BYTES_MAX] = [0; WINDOW_BYTES as usize + CHUNK_BYTES_MAX];
    &BYTES
}

fn client_events() -> Vec<(&'static str, Event)> {
    vec![
        ("DATA", |b| b.receive(data(1, 1, 0, b"first request", true))),
        ("DATA, a gap before it", |b| b.receive(data(1, 9, 9, b"x", true))),
        ("DATA beyond the credit", |b| {
            b.receive(data(1, 1, 0, too_much(), true));
        }),
        ("DATA of another attachment", |b| {
            b.receive(data(0, 1, 0, b"old", true));
        }),
        ("DATA without bytes", |b| b.receive(ack(1, client_ack(1)))),
        ("DATA that acknowledges what was not sent", |b| {
            b.receive(ack(1, client_ack(50)));
        }),
        ("DATA without bytes, of another attachment", |b| {
            b.receive(ack(2, client_ack(50)));
        }),
        ("KEEPALIVE", |b| {
            b.receive(Message::KeepAlive(KeepAlive {
                hit: key(1),
                attach: Attach(1),
                ack: client_ack(1),
            }));
        }),
        ("KEEPALIVE of another attachment", |b| {
            b.receive(Message::KeepAlive(KeepAlive {
                hit: key(1),
                attach: Attach(2),
                ack: client_ack(1),
            }));
        }),
        ("CLOSE (done or abandoned)", |b| b.receive(close(1, CloseReason::Done))),
        ("CLOSE (detached)", |b| b.receive(close(1, CloseReason::Detached))),
        ("CLOSE of another attachment", |b| {
            b.receive(close(2, CloseReason::Done));
        }),
        ("ATTACH, higher, the client is active", |b| b.receive(attach(2, 77))),
        ("ATTACH, higher, the client is silent", |b| {
            b.pass(INTERVAL * 3);
            b.out.clear();
            b.receive(attach(2, 77));
        }),
        ("ATTACH, not higher", |b| {
            b.pass(INTERVAL * 3);
            b.out.clear();
            b.receive(attach(1, 77));
        }),
        ("ATTACH of the attached client", |b| b.receive(attach(1, 0))),
        ("ATTACH to another Hit", |b| {
            b.receive(Message::Attach(Reattach {
                attempt: Attempt(1),
                hit: key(5),
                attach: Attach(2),
                client: 77,
                timeout_ms: 0,
                label: None,
                trace: TraceId::NONE,
                is_listener: false,
                fails_fast: false,
                makes_call: false,
                ttl_ms: None,
            }));
        }),
    ]
}

fn own_events() -> Vec<(&'static str, Event)> {
    vec![
        ("the handler gives output", |b| {
            if let Some(hit) = b.slot.hit().filter(|hit| hit.output_room() >= 3) {
                hit.on_output(Channel::Body, Bytes::from_static(b"out"));
            }
            b.flush();
        }),
        ("the handler has ended", |b| {
            b.ended(Status::Ok);
            b.flush();
        }),
        ("the worker exits", |b| b.slot.drain(b.now, &mut b.out)),
        ("the worker's grace is over", |b| b.slot.abandon(b.now, &mut b.out)),
        ("no route to a broker", |b| b.slot.on_no_route(b.now)),
        ("silence for an interval", |b| b.pass(INTERVAL)),
        ("silence for the ttl", |b| b.pass(TTL)),
    ]
}

#[test]
fn every_cell_of_the_table_is_true() {
    let mut table = Table::new("slot", &STATES);
    for (name, event) in events() {
        let cells = STATES.map(|state| {
            let mut bench = in_state(state);
            let before = (bench.state(), format!("{:?}", bench.slot));
            event(&mut bench);
            let after = bench.state();
            let change = (after != before.0).then(|| format!("→ {after}"));
            let is_same = format!("{:?}", bench.slot) == before.1;
            cell(change, bench.done(), is_same)
        });
        table.row(name, &cells);
    }
    table.check();
}

#[test]
fn a_slot_that_ticks_only_at_its_deadlines_notices_a_silent_client() {
    let mut bench = Bench::serving();
    for _ in 0..50 {
        if bench.state() == "Idle" {
            break;
        }
        bench.now = bench.slot.next_deadline().expect("a Hit has a deadline");
        bench.slot.on_tick(bench.now, &mut bench.out);
    }
    assert_eq!(bench.state(), "Idle");
}

#[test]
fn a_slot_that_was_stopped_does_not_end_its_hit() {
    let mut bench = Bench::serving();
    bench.now += TTL + INTERVAL * 2;
    bench.slot.on_tick(bench.now, &mut bench.out);
    assert_eq!(bench.state(), "Open");
    bench.pass(TTL);
    assert_eq!(bench.state(), "Idle");
}

#[test]
fn a_pause_extends_the_ttl_by_its_length_and_leaves_time_for_a_heartbeat() {
    for (silent, left) in [(INTERVAL * 5, INTERVAL * 10), (INTERVAL * 14, INTERVAL * 3)] {
        let mut bench = Bench::serving();
        bench.pass(silent);
        bench.now += INTERVAL * 4;
        bench.slot.on_tick(bench.now, &mut bench.out);
        bench.pass(left.saturating_sub(INTERVAL / 4));
        assert_eq!(bench.state(), "Open");
        bench.pass(INTERVAL / 4);
        assert_eq!(bench.state(), "Idle");
    }
}

#[test]
fn repeated_pauses_do_not_keep_an_abandoned_hit_alive() {
    let mut bench = Bench::serving();
    bench.pass(INTERVAL * 14);
    for _ in 0..2 {
        assert_eq!(bench.state(), "Open");
        bench.now += INTERVAL * 4;
        bench.slot.on_tick(bench.now, &mut bench.out);
        bench.pass(INTERVAL * 2);
    }
    assert_eq!(bench.state(), "Idle");
}

/// Rule A3. The slot wakes up less than an interval after the client's ttl, which must still count as a pause.
#[test]
fn a_slot_that_was_stopped_for_almost_the_ttl_does_not_end_its_hit() {
    let mut bench = Bench::serving();
    bench.now += TTL + INTERVAL / 2;
    bench.slot.on_tick(bench.now, &mut bench.out);
    assert_eq!(bench.state(), "Open");
}

#[test]
fn only_a_users_order_expires_a_request_even_one_that_has_outlived_its_client() {
    for has_client_left in [false, true] {
        for expires_request in [false, true] {
            let mut bench = Bench::running();
            if has_client_left {
                bench.receive(close(1, CloseReason::Abandoned));
            }
            let mut order = close(0, CloseReason::Abandoned);
            if let Message::Close(close) = &mut order {
                close.expires_request = expires_request;
            }
            bench.receive(order);
            assert_eq!(bench.done().contains(&"*expire*".to_owned()), expires_request);
        }
    }
}

/// Rule H9.
#[test]
fn a_revocation_ends_a_session_unless_another_client_has_followed() {
    for (has_successor, revoked, is_over) in [(false, 1, true), (true, 1, false), (true, 2, true)] {
        let mut bench = Bench::serving();
        bench.receive(close(1, CloseReason::Detached));
        if has_successor {
            bench.receive(attach(2, 7));
            bench.receive(close(2, CloseReason::Detached));
        }
        let mut order = close(revoked, CloseReason::Abandoned);
        bench.receive(order.clone());
        assert_eq!(bench.state(), "Open", "a late CLOSE of a client that has left");
        if let Message::Close(close) = &mut order {
            close.is_revocation = true;
        }
        bench.receive(order);
        assert_eq!(bench.state() != "Open", is_over, "{has_successor} {revoked}");
    }
}

#[test]
fn the_end_of_the_grace_does_not_change_a_hit_that_is_ending() {
    let mut bench = Bench::running();
    bench.receive(close(1, CloseReason::Abandoned));
    bench.slot.abandon(bench.now, &mut bench.out);
    assert_eq!(bench.state(), "Ending");
    bench.done();
    bench.ended(Status::Cancelled);
    bench.flush();
    assert_eq!(bench.done(), ["*record end*", "CLOSED (Done)"]);
}

fn gone(why: &str) -> NextHandler {
    NextHandler::Nothing(why.to_owned())
}

#[test]
fn a_hit_ends_before_its_own_handler() {
    let mut bench = Bench::running();
    bench.replied(Some((Status::Ok, String::new())), NextHandler::Same);
    bench.ask(1, b" request", true);
    bench.ask(1, b"second", false);
    bench.done();
    bench.receive(close(1, CloseReason::Done));
    assert_eq!(bench.done(), ["*stop*"], "first with its request");
    bench.replied(Some((Status::Cancelled, String::new())), NextHandler::Same);
    bench.flush();
    assert_eq!(bench.done(), ["*retire*"], "then with the Hit");
    bench.replied(None, gone("it ended"));
    bench.flush();
    assert_eq!(bench.done(), ["*record end*", "CLOSED (Done)"]);
}

#[test]
fn a_handler_that_exits_ends_its_hit_after_the_last_reply() {
    let mut bench = Bench::running();
    bench.ask(1, b" request", true);
    bench.ask(1, b"second", true);
    bench.done();
    bench.replied(Some((Status::Ok, String::new())), gone("exit 0"));
    bench.flush();
    assert_eq!(bench.done(), ["*record*", "DATA"], "the second request never starts");
    bench.receive(ack(1, client_ack(2)));
    assert_eq!(bench.done(), ["*record end*", "CLOSED (HandlerEnded)"]);
    // Without a reply, the Hit ends immediately.
    let mut bench = Bench::running();
    bench.done();
    bench.replied(None, gone("it hung up"));
    bench.flush();
    assert_eq!(bench.done(), ["*record end*", "CLOSED (HandlerEnded)"]);
}

/// The position up to which the client may send.
#[test]
fn a_request_that_has_reached_no_server_has_not_started() {
    for (next, started) in [
        (gone("it hung up"), 1),
        (NextHandler::NotBegun("it ended".to_owned()), 0),
    ] {
        let mut bench = Bench::running();
        bench.done();
        bench.replied(None, next);
        bench.flush();
        let closed = bench.out.iter().find_map(|action| match action {
            Action::Send(Message::Closed(closed)) => Some((closed.started, closed.answered)),
            _ => None,
        });
        assert_eq!(closed, Some((started, 0)));
    }
}

#[test]
fn a_slot_without_a_server_declines_and_stays_idle() {
    let mut bench = Bench::registered();
    assert!(bench.slot.would_accept(&lease(1)));
    bench
        .slot
        .decline(bench.now, &lease(1), DeclineReason::Draining, &mut bench.out);
    assert_eq!(
        (bench.done(), bench.state()),
        (vec!["DECLINED (Draining)".to_owned()], "Idle")
    );
    bench.receive(Message::Open(lease(1)));
    assert!(!bench.slot.would_accept(&lease(1)) && !bench.slot.would_accept(&lease(2)));
}

fn credit(bench: &Bench) -> u64 {
    bench.ack_point().limit
}

#[test]
fn the_client_gets_credit_back_for_input_that_the_handler_did_not_read() {
    let mut bench = Bench::running();
    let before = credit(&bench);
    let piece = bench.hit().next_input().expect("input");
    assert_eq!(&piece.bytes[..], b"first");
    // The handler ends, and its whole input is still in the pipe.
    bench.hit().on_taken(5);
    bench.ended(Status::Ok);
    bench.flush();
    assert_eq!(credit(&bench), before + 5);
}

#[test]
fn the_input_of_an_earlier_client_does_not_use_credit_of_the_next() {
    let mut bench = Bench::running();
    bench.ask(1, b", of which nothing was taken", true);
    bench.ask(1, b"second, which never starts", true);
    let window = credit(&Bench::serving());
    bench.pass(INTERVAL * 3);
    bench.receive(attach(2, 77));
    bench.ended(Status::Ok);
    bench.flush();
    bench.ask(2, b"third", true);
    while let Some(piece) = bench.hit().next_input() {
        assert_eq!((piece.seq, &piece.bytes[..]), (3, &b"third"[..]));
        bench.hit().on_taken(5);
    }
    bench.flush();
    assert_eq!(credit(&bench), window + 5 + 64);
}

#[test]
fn a_takeover_lets_complete_requests_finish_and_stops_incomplete_ones() {
    let mut whole = Bench::running();
    whole.ask(1, b" request", true);
    whole.pass(INTERVAL * 3);
    whole.done();
    whole.receive(attach(2, 77));
    assert_eq!(
        whole.done(),
        ["*record*", "OPENED"],
        "a complete request finishes (rule O8)"
    );
    assert!(whole.hit().next_input().is_some(), "the handler still gets its bytes");

    let mut begun = Bench::running();
    begun.pass(INTERVAL * 3);
    begun.done();
    begun.receive(attach(2, 77));
    assert_eq!(
        begun.done(),
        ["*record*", "*stop*", "OPENED"],
        "an incomplete one is stopped (rule O8)"
    );
}

#[test]
fn a_repeated_request_runs_once() {
    let mut bench = Bench::serving();
    bench.done();
    let request = || data(1, 1, 0, b"once", true);
    bench.receive(request());
    bench.receive(request());
    bench.ended(Status::Ok);
    bench.flush();
    bench.receive(request());
    assert_eq!(bench.done().iter().filter(|done| *done == "*start*").count(), 1);
    assert_eq!(bench.state(), "Open");
}

#[test]
fn a_long_note_is_cut_between_characters() {
    let mut bench = Bench::running();
    let long = format!("x{}", "ä".repeat(NOTE_BYTES_MAX));
    bench.replied(Some((Status::Exit(1), long.clone())), NextHandler::New);
    bench.flush();
    let note = bench.out.iter().find_map(|action| match action {
        Action::Send(Message::Data(data)) => Some(data.packet.body.clone()),
        _ => None,
    });
    assert_eq!(note.expect("a reply")[..], long.as_bytes()[..NOTE_BYTES_MAX - 1]);
}

#[test]
fn the_slot_records_each_step_before_it_takes_it() {
    let mut bench = Bench::registered();
    bench.receive(Message::Open(lease(1)));
    assert_eq!(bench.done(), ["*record lease*", "OPENED"]);
    bench.ask(1, b"first", true);
    assert_eq!(bench.done(), ["*record*", "*start*"], "rule O2");
    bench.ended(Status::Ok);
    bench.flush();
    assert_eq!(bench.done(), ["*record*", "DATA"], "recorded first");
    bench.receive(close(1, CloseReason::Done));
    assert_eq!(bench.done(), ["*record end*", "CLOSED (Done)"]);
}

/// Rules L17 and L18: the slot reports the term that it obeys, and its newest Hit. Then it declines leases of earlier
/// brokers.
#[test]
fn a_slot_confirms_the_newest_broker_and_declines_leases_of_earlier_ones() {
    let mut bench = Bench::serving();
    bench.receive(close(1, CloseReason::Done));
    bench.out.clear();
    let Message::Registered(next) = registered(3) else {
        unreachable!()
    };
    bench.receive(Message::Registered(Registered { heard: Term(2), ..next }));
    let said = std::mem::take(&mut bench.out);
    let register = said.iter().find_map(|action| match action {
        Action::Send(Message::Register(register)) => Some(register),
        _ => None,
    });
    let register = register.expect("it registers again");
    let last = register.last.as_ref().expect("it had a Hit");
    assert_eq!(register.term, Term(3));
    assert_eq!((last.key, last.over), (key(1), Some(ClosedReason::Done)));
    bench.receive(registered(3));
    bench.receive(Message::Open(Open {
        hit: key(2),
        ..lease(1)
    }));
    assert_eq!(bench.done(), ["CLOSED (Done)", "DECLINED (StaleTerm)"]);
}

const OPENER: ProcessIdentity = ProcessIdentity {
    pid: 7,
    namespace: 1,
    start_ticks: 9,
};

/// A Hit of `zhit client --hold`, which lives as long as the holder's process.
fn held() -> Bench {
    let mut bench = Bench::registered();
    bench.receive(Message::Open(lease(1).with(|open| {
        open.terms.hold = true;
        open.source.process = Some(OPENER);
    })));
    let done = bench.done();
    assert!(done.contains(&"*watch*".to_owned()), "{done:?}");
    bench.receive(close(1, CloseReason::Detached));
    bench
}

fn holder_keepalive() -> Message {
    Message::KeepAlive(KeepAlive {
        hit: key(1),
        attach: Attach::HOLDER,
        ack: client_ack(1),
    })
}

#[test]
fn only_the_holder_keeps_a_held_hit_open() {
    let mut bench = held();
    for _ in 0..10 {
        bench.pass(TTL / 2);
        bench.receive(holder_keepalive());
    }
    assert_eq!(bench.state(), "Open", "the silence of its clients does not matter");
    assert!(
        bench.done().contains(&"WORKING".to_owned()),
        "the holder gets an answer"
    );
    bench.receive(attach(2, 77));
    for _ in 0..10 {
        bench.pass(TTL / 4);
        bench.receive(Message::KeepAlive(KeepAlive {
            hit: key(1),
            attach: Attach(2),
            ack: client_ack(1),
        }));
    }
    assert_eq!(bench.state(), "Idle", "messages of a client do not keep it open");
}

#[test]
fn a_held_hit_ends_with_its_holder_or_when_the_holder_closes_it() {
    let mut bench = held();
    bench.process_ended();
    assert_eq!(bench.state(), "Idle");
    let mut bench = held();
    bench.receive(attach(2, 77));
    bench.receive(close(0, CloseReason::Done));
    assert_eq!(bench.state(), "Idle", "also while a client is attached");
    // This Hit has no holder, so the message has no effect.
    let mut bench = Bench::serving();
    bench.receive(close(0, CloseReason::Done));
    assert_eq!(bench.state(), "Open");
}

/// The handler of a Hit that is over may use a long grace.
#[test]
fn a_slot_answers_client_and_holder_until_the_handler_has_ended() {
    let mut bench = held();
    bench.receive(attach(2, 77));
    bench.ask(2, b"first", false);
    bench.receive(close(0, CloseReason::Done));
    assert_eq!(bench.state(), "Ending");
    bench.done();
    bench.receive(holder_keepalive());
    bench.receive(attach(2, 77));
    let answers = bench.out.drain(..).map(|action| match action {
        Action::Send(Message::Working(working)) => (working.attach, working.state),
        other => panic!("{other:?}"),
    });
    let ending = WorkState::Ending;
    assert_eq!(
        answers.collect::<Vec<_>>(),
        [(Attach::HOLDER, ending), (Attach(2), ending)]
    );
}

/// A killed client cannot send CLOSE, and a CLOSE without a broker is lost.
#[test]
fn a_hit_ends_with_the_process_that_opened_it() {
    let mut bench = Bench::running();
    bench.done();
    bench.hit().on_process_watched();
    bench.process_ended();
    assert_eq!(bench.done(), ["*stop*"], "the handler has its grace");
    // If the client is only silent, the Hit lasts for the ttl.
    let mut bench = Bench::serving();
    bench.hit().on_process_watched();
    bench.pass(TTL.saturating_sub(INTERVAL));
    assert_eq!(bench.state(), "Open");
    bench.pass(INTERVAL);
    assert_eq!(bench.state(), "Idle");
    // The client has left this Hit to others.
    let mut bench = Bench::serving();
    bench.receive(close(1, CloseReason::Detached));
    bench.process_ended();
    bench.receive(attach(2, 77));
    bench.process_ended();
    assert_eq!(bench.state(), "Open");
}

/// If the listener heard of the end first, it would forget the client whose connection it has passed.
#[test]
fn a_client_that_comes_too_late_returns_before_its_listener_hears_of_the_end() {
    for comes in [false, true] {
        let mut bench = Bench::registered();
        bench.receive(Message::Open(lease(1).with(|open| {
            open.terms.is_socket_caller = true;
            open.source.process = Some(OPENER);
        })));
        if comes {
            bench.pass_client();
        }
        bench.done();
        bench.slot.abandon(bench.now, &mut bench.out);
        let expected: &[_] = if comes {
            &["*record end*", "CLOSED direct", "CLOSED (WorkerLeft)"]
        } else {
            &["*record end*", "*turn away*", "CLOSED (WorkerLeft)"]
        };
        assert_eq!(bench.done(), expected);
    }
}

/// Otherwise the server's first bytes would go to the listener, which no longer has the client's connection.
#[test]
fn a_server_that_speaks_first_waits_for_the_connection_of_its_client() {
    for is_passed in [true, false] {
        let mut bench = Bench::registered();
        bench.receive(Message::Open(lease(1).with(|open| {
            open.terms.server_speaks_first = true;
            open.terms.is_socket_caller = is_passed;
            open.source.process = Some(ProcessIdentity {
                pid: 7,
                start_ticks: 1,
                namespace: 1,
            });
        })));
        let has_started = |bench: &Bench| {
            let starts = |action: &Action| matches!(action, Action::Start { seq: 1, .. });
            bench.out.iter().any(starts)
        };
        assert_eq!(has_started(&bench), !is_passed);
        bench.pass_client();
        bench.flush();
        assert!(has_started(&bench));
    }
}

/// The caller may have joined the broker's queue before the pool existed.
#[test]
fn only_a_public_slot_serves_a_client_that_needs_a_public_pool() {
    for is_private in [false, true] {
        let mut bench = Bench::registered();
        bench.slot.registration.me.is_private = is_private;
        bench.receive(Message::Open(lease(1).with(|open| open.terms.needs_public_pool = true)));
        assert_eq!(bench.slot.serving().is_some(), !is_private);
    }
}

/// The slot does not rely on its broker to keep them out.
#[test]
fn a_private_slot_ends_the_hits_of_other_hosts_and_guests_before_they_begin() {
    for (host, owner, is_served) in [("", "", true), ("beta", "", false), ("", "web", false)] {
        let mut bench = Bench::registered();
        bench.slot.registration.me.is_private = true;
        let open = lease(1).with(|open| {
            open.source.host = host.to_owned();
            open.grant.owner = owner.to_owned();
        });
        assert_eq!(bench.slot.would_accept(&open), is_served);
        bench.receive(Message::Open(open));
        let is_refusal = |action: &Action| matches!(action, Action::Send(Message::Closed(closed)) if closed.note.contains("only its own host"));
        assert_eq!(bench.out.iter().any(is_refusal), !is_served);
        assert_eq!(bench.slot.serving().is_some(), is_served);
    }
}

/// Needed by: 0.18.0, which also rejects an OPENED with null in these fields.
#[test]
fn opened_confirms_late_bytes_and_fails_fast() {
    for fails_fast in [false, true] {
        let mut bench = Bench::registered();
        bench.receive(Message::Open(lease(1).with(|open| open.terms.fails_fast = fails_fast)));
        let opened = bench.slot.hit().expect("a Hit").as_opened();
        assert_eq!((opened.takes_late, opened.fails_fast), (Some(true), Some(fails_fast)));
    }
}
