use std::assert_matches;

use super::*;
use crate::protocol::message::{KeepAlive, Opened, Ping, Released};
use crate::session::{Config, Session};

const FIRST: &[u8] = b"\0peer1";

fn peer(id: &[u8]) -> Peer {
    Peer::from_routing_id(id).unwrap()
}

fn keep_alive(hit: u8, attach: u32) -> Message {
    Message::KeepAlive(KeepAlive {
        hit: key(hit),
        attach: Attach(attach),
        ack: client_ack(1),
    })
}

/// The client resumes the Hit on the direct route.
fn resume(hit: u8, attempt: u32) -> Message {
    Message::Open(Open {
        hit: key(hit),
        attach: Attach(1),
        attempt: Attempt(attempt),
        resume: true,
        packet: Packet {
            ack: client_ack(1),
            ..Packet::default()
        },
        ..Open::default()
    })
}

impl Bench {
    fn receive_direct(&mut self, message: &Message) {
        self.slot.on_direct(self.now, peer(FIRST), message, &mut self.out);
    }

    /// Runs a request. The client uses the direct route.
    fn direct() -> Self {
        let mut bench = Self::running();
        bench.done();
        bench.receive_direct(&resume(1, 2));
        assert_eq!(bench.done(), ["OPENED direct"]);
        bench
    }

    fn answer(&mut self, bytes: &'static [u8]) {
        self.hit().on_output(Channel::Body, Bytes::from_static(bytes));
        self.flush();
    }
}

#[test]
fn opened_names_the_slots_own_socket() {
    let mut bench = Bench::registered();
    bench.slot.set_endpoints(vec!["ipc:///run/members/w1.1".to_owned()]);
    bench.receive(Message::Open(lease(1)));
    let named = bench.out.iter().find_map(|action| match action {
        Action::Send(Message::Opened(Opened { endpoints, .. })) => Some(endpoints.clone()),
        _ => None,
    });
    assert_eq!(named.unwrap(), ["ipc:///run/members/w1.1"]);
}

#[test]
fn a_message_without_the_current_key_and_attach_number_has_no_effect() {
    let mut bench = Bench::running();
    bench.done();
    let before = format!("{:?}", bench.slot);
    for message in [
        keep_alive(2, 1),
        resume(2, 2),
        keep_alive(1, 2),
        keep_alive(1, 0),
        data(2, 1, 5, b"more", true),
        close(2, CloseReason::Abandoned),
        close(0, CloseReason::Done),
        ack(7, client_ack(1)),
        attach(2, 7),
        Message::Open(lease(2)),
        Message::Released(Released { hit: key(1) }),
        registered(9),
        Message::Disconnect(Disconnect::NotRegistered),
        Message::Ping(Ping { nonce: 1 }),
    ] {
        bench.receive_direct(&message);
    }
    assert_eq!(bench.done(), [""; 0]);
    assert_eq!(format!("{:?}", bench.slot), before);
    let mut idle = Bench::registered();
    idle.receive_direct(&keep_alive(1, 1));
    assert_eq!(idle.done(), [""; 0]);
}

#[test]
fn a_client_resumes_its_hit_on_the_direct_route_at_the_same_byte() {
    let mut bench = Bench::running();
    bench.answer(b"some");
    bench.done();
    bench.receive_direct(&resume(1, 2));
    assert_eq!(
        bench.done(),
        ["OPENED direct", "DATA direct"],
        "again, from the byte that it needs"
    );
    bench.receive(data(1, 1, 5, b" more", false));
    bench.receive(Message::Open(lease(1)));
    bench.receive(keep_alive(1, 1));
    assert_eq!(
        bench.done(),
        ["OPENED"],
        "late messages through the broker have no effect"
    );
    bench.receive_direct(&data(1, 1, 5, b" more and all", true));
    bench.ended(Status::Ok);
    bench.flush();
    assert_eq!(bench.done(), ["*record*", "DATA direct"]);
}

/// The client's socket has reconnected without its knowledge. Without an answer, the client resumes the Hit.
#[test]
fn a_keepalive_on_another_connection_gets_no_answer() {
    let mut bench = Bench::direct();
    let other = peer(b"\0other");
    bench
        .slot
        .on_direct(bench.now, other, &keep_alive(1, 1), &mut bench.out);
    bench.slot.on_direct(bench.now, other, &resume(1, 1), &mut bench.out);
    assert_eq!(bench.done(), [""; 0]);
    bench.slot.on_direct(bench.now, other, &resume(1, 3), &mut bench.out);
    assert_eq!(bench.done(), ["OPENED direct"]);
}

#[test]
fn after_a_lost_connection_the_reply_continues_through_the_broker() {
    let mut bench = Bench::direct();
    bench.answer(b"some");
    bench.done();
    bench.hit().on_direct_disconnected(peer(b"\0other"));
    bench.flush();
    assert_eq!(bench.done(), [""; 0], "another client's connection does not matter");
    bench.hit().on_direct_disconnected(peer(FIRST));
    bench.flush();
    assert_eq!(bench.done(), ["DATA"], "again, through the broker");
}

#[test]
fn a_client_that_resumes_through_the_broker_gets_its_answer_there() {
    let mut bench = Bench::direct();
    bench.answer(b"some");
    bench.done();
    let resume = Open {
        attempt: Attempt(3),
        resume: true,
        ..lease(1)
    };
    bench.receive(Message::Open(resume));
    assert_eq!(bench.done(), ["OPENED", "DATA"]);
}

#[test]
fn closed_is_sent_on_both_routes_until_the_broker_confirms_it() {
    let mut bench = Bench::direct();
    bench.ended(Status::Ok);
    bench.flush();
    bench.done();
    bench.receive_direct(&close(1, CloseReason::Done));
    let closed = ["CLOSED direct", "CLOSED (Done)"];
    assert_eq!(bench.done()[1..], closed);
    bench.pass(INTERVAL);
    assert_eq!(bench.done(), closed);
    bench.receive(Message::Released(Released { hit: key(1) }));
    bench.pass(INTERVAL * 2);
    assert_eq!(bench.done(), [""; 0]);
}

#[test]
fn a_replaced_client_gets_closed() {
    let mut bench = Bench::direct();
    bench.pass(INTERVAL * 4);
    bench.receive(attach(2, 77));
    bench.done();
    bench.receive_direct(&keep_alive(1, 1));
    let answer = bench.out.pop().unwrap();
    assert_matches!(&answer, Action::SendDirect(_, Message::Closed(closed))
            if closed.reason == ClosedReason::Superseded && closed.attach == Attach(1));
    bench.receive_direct(&data(1, 1, 5, b"late", true));
    assert_eq!(bench.done(), [""; 0]);
}

/// A client that has started over has a higher attach number (rule O3).
#[test]
fn a_passed_client_is_served_after_it_has_started_over() {
    let mut bench = Bench::registered();
    bench.receive(Message::Open(Open {
        attach: Attach(2),
        ..lease(1)
    }));
    bench.pass_client();
    let mut client = Session::in_slot_thread(bench.now, bench.hit().as_opened(), Config::default());
    client.write(bench.now, Bytes::from_static(b"page"), true);
    let mut sent = Vec::new();
    client.flush(bench.now, &mut sent);
    for (_, message) in sent {
        bench
            .slot
            .on_direct(bench.now, Peer::SAME_THREAD, &message, &mut bench.out);
    }
    assert!(bench.done().contains(&"*start*".to_owned()));
}

/// Its deadline counts from there.
#[test]
fn a_request_that_has_waited_for_the_server_began_when_it_arrived() {
    let mut bench = Bench::serving();
    bench.pass_client();
    let arrived_at = bench.now;
    bench.pass(INTERVAL);
    let (now, asked_at) = (bench.now, Some(arrived_at));
    bench.hit().resume(
        Resume {
            asked_at,
            ..Resume::default()
        },
        &mut Vec::new(),
    );
    let request = data(1, 1, 0, b"page", true);
    bench.slot.on_direct(now, Peer::SAME_THREAD, &request, &mut bench.out);
    bench.flush();
    let expected = RequestProgress {
        seq: 1,
        started_at: arrived_at,
        bytes_in: 0,
        bytes_out: 0,
    };
    assert_eq!(bench.hit().running(), Some(expected));
}

/// If a server crashes, its report reads the record while the slot ends the loan.
#[test]
fn the_record_never_shows_an_answered_request_of_a_loan_as_running() {
    let mut bench = Bench::serving();
    bench.pass_client();
    let mut actions = Vec::new();
    bench.hit().resume(
        Resume {
            answered: 1,
            ..Resume::default()
        },
        &mut actions,
    );
    assert_eq!(actions, [Step::Answered(1), Step::Started(1)].map(Action::Record));
}

/// Otherwise the next OPEN of the client could reach the broker before the end of this lease.
#[test]
fn a_client_that_may_start_over_gets_closed_directly_after_the_broker_has_confirmed_it() {
    let mut bench = Bench::direct();
    bench.replied(None, NextHandler::NotBegun("it ended".to_owned()));
    bench.flush();
    assert_eq!(bench.done(), ["*record end*", "CLOSED (HandlerEnded)"]);
    bench.receive(Message::Released(Released { hit: key(1) }));
    assert_eq!(bench.done(), ["CLOSED direct"]);
}
