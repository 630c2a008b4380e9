//! Connections to a server. The test itself is the server.

use std::assert_matches;
use std::io::{Read as _, Write as _};
use std::os::unix::net::UnixStream;

use zhit_core::frame;
use zhit_core::frame::head_of_body;
use zhit_core::protocol::SocketFraming;
use zhit_core::protocol::message::Progress;

use super::*;
use crate::layout::ServerAddress;
use crate::sockets::Stream;
use crate::worker::server::{Claim, ServerConnection};

const TIMEOUT: Duration = Duration::from_secs(1);
const GRACE: Duration = Duration::from_secs(4);

fn replies(bodies: &[&[u8]]) -> Vec<u8> {
    let frames = bodies
        .iter()
        .map(|body| [&head_of_body(body.len(), true), *body].concat());
    frames.collect::<Vec<_>>().concat()
}

fn connected() -> (ServerConnection, UnixStream) {
    let (ours, server) = UnixStream::pair().unwrap();
    ours.set_nonblocking(true).unwrap();
    let claim = Claim::elsewhere(ServerAddress::Path("/run/server".into()));
    let connection = ServerConnection::new(Stream::new(ours.into()), SocketFraming::Zhit, claim, GRACE);
    (connection, server)
}

fn ask(connection: &mut ServerConnection, now: Moment, body: Bytes) {
    begin(connection, now);
    connection.feed(body, true);
}

fn begin(connection: &mut ServerConnection, now: Moment) {
    let room = TestDir::new();
    let scratch = Arc::new(Scratch::in_dir(&room.0, SLOT, &HIT));
    let limits = Limits {
        timeout: Some(TIMEOUT),
        ..NO_LIMITS
    };
    connection.begin(&context(&scratch, &limits), now);
}

fn turn(connection: &mut ServerConnection, now: Moment, room: usize) -> TurnResult {
    let mut done = TurnResult::default();
    connection.turn(now, room, &mut done);
    done
}

fn replied(status: Status) -> End {
    End {
        reply: Some((status, String::new())),
        next: NextHandler::Same,
    }
}

/// The late reply to a request that passed its deadline arrives together with the next reply, for which there is little
/// room.
#[test]
fn a_reply_behind_a_late_one_respects_the_room() {
    let (mut connection, mut server) = connected();
    let mut now = now();
    ask(&mut connection, now, "a".into());
    now += TIMEOUT;
    let late = turn(&mut connection, now, ROOM).end.expect("the end at the deadline");
    assert_eq!(late.reply.map(|(status, _)| status), Some(Status::Deadline));
    assert_eq!(late.next, NextHandler::Same);
    ask(&mut connection, now, "b".into());
    let reply = [b'x'; 3000];
    server.write_all(&replies(&[b"late", &reply])).unwrap();
    let done = turn(&mut connection, now, 0);
    assert!(
        done.output.is_empty() && done.end.is_none(),
        "there is no room: {done:?}"
    );
    assert!(
        connection.next_deadline().is_some_and(|at| at <= now + TIMEOUT),
        "the server owes no reply"
    );
    let (mut taken, mut end) = (Vec::new(), None);
    while end.is_none() {
        let done = turn(&mut connection, now, 100);
        let given: Vec<u8> = done.output.iter().flat_map(|(_, bytes)| bytes).copied().collect();
        assert!(
            (1..=100).contains(&given.len()),
            "{} bytes for a room of 100",
            given.len()
        );
        taken.extend(given);
        end = done.end;
    }
    assert!(taken == reply, "{} bytes", taken.len());
}

/// Otherwise the client would never get back the credit for some of them, and could only send the rest in tiny pieces.
#[test]
fn all_pieces_for_the_next_server_count_as_taken() {
    let (mut connection, server) = connected();
    drop(server);
    let now = now();
    begin(&mut connection, now);
    assert_eq!(
        turn(&mut connection, now, ROOM).end,
        None,
        "it waits for another server"
    );
    for piece in ["one", "two", "three"] {
        assert!(connection.wants_input(), "{piece}");
        connection.feed(piece.into(), false);
    }
    assert_eq!(turn(&mut connection, now, ROOM).taken, 11);
}

/// Otherwise the rest of the request would precede the next one.
#[test]
fn after_an_early_reply_the_server_must_read_the_rest_of_the_request() {
    const BYTES: usize = 5_000_000;
    let (mut connection, mut server) = connected();
    let now = now();
    ask(&mut connection, now, vec![7; BYTES].into());
    server.write_all(&replies(&[b"early"])).unwrap();
    let done = turn(&mut connection, now, ROOM);
    assert_eq!(done.output, [(Channel::Body, "early".into())]);
    assert!(done.taken < BYTES as u64 && done.end.is_none(), "{} taken", done.taken);
    let (mut taken, mut end) = (done.taken, None);
    let mut left = BYTES + frame::HEAD_BYTES;
    let mut buffer = vec![0; BYTES];
    while end.is_none() {
        left -= server.read(&mut buffer).unwrap();
        let done = turn(&mut connection, now, ROOM);
        (taken, end) = (taken + done.taken, done.end);
    }
    assert_eq!((taken, end), (BYTES as u64, Some(replied(Status::Ok))));
    server.read_exact(&mut buffer[..left]).unwrap();
    // If the server stops reading, the connection is abandoned, and the client still receives the reply.
    ask(&mut connection, now, vec![7; BYTES].into());
    server.write_all(&replies(&[b"early"])).unwrap();
    // The first turn may read nothing, because the socket was empty at the last read.
    (0..2).for_each(|_| assert_eq!(turn(&mut connection, now, ROOM).end, None));
    let end = turn(&mut connection, now + GRACE, ROOM)
        .end
        .expect("the end after the grace");
    assert_eq!(end.reply, Some((Status::Ok, String::new())));
    assert_matches!(end.next, NextHandler::Nothing(why) if why.contains("hung"));
}

#[test]
fn one_turn_reads_only_a_few_frames() {
    const FRAMES: usize = 1000;
    let (mut connection, mut server) = connected();
    let now = now();
    ask(&mut connection, now, "a".into());
    let progress = |done| {
        frame::progress(&Progress {
            done,
            total: FRAMES as u64,
            note: String::new(),
        })
    };
    let frames: Vec<u8> = (1..=FRAMES as u64).flat_map(progress).collect();
    server.write_all(&frames).unwrap();
    let received = |connection: &ServerConnection| connection.progress().map_or(0, |progress| progress.done);
    let mut turns = 0;
    while received(&connection) < FRAMES as u64 {
        assert_eq!(turn(&mut connection, now, ROOM).end, None);
        let is_due = connection.next_deadline() == Some(Moment::ZERO);
        assert!(
            is_due || received(&connection) == FRAMES as u64,
            "the next turn is due at once"
        );
        turns += 1;
    }
    assert!(turns > 10, "{turns} turns");
}
