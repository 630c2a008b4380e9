//! The direct route from a client to its slot, which bypasses the broker. If it fails, the client falls back to the
//! broker and resumes at the same byte.

use std::assert_matches;
use std::fs;
use std::io::Write as _;
use std::path::PathBuf;
use std::sync::mpsc;
use std::thread;
use std::time::Duration;

use rustix::process::Signal;
use support::cluster::{LONG_SILENCE, short_silence};
use support::host::{AMPLE, Ended, Host, NEVER, Process, eventually};
use support::relay::Relay;
use support::site::{SocketHost, text};
use xxhash_rust::xxh3::xxh3_64;
use zhit::net::{Context, Dealer, Interest, Poll, Received, Sent, endpoint_path};
use zhit::os::{Stat, clock};
use zhit::runtime::Workers;
use zhit::runtime::state::WorkerFile;
use zhit_core::protocol::head::Encoded;
use zhit_core::protocol::limits::{FIRST_CREDIT_BYTES, WINDOW_BYTES};
use zhit_core::protocol::message::{
    AckPoint, Channel, Close, CloseReason, Data, Direction, Disconnect, Grant, KeepAlive, Open, Opened, Packet, Ping,
    Released, Search, Segment, Terms,
};
use zhit_core::protocol::{Attach, Attempt, HitKey, Message, Status, Term, mesh};

/// How long to wait for a broker or slot to answer. Generous enough for a busy machine.
const ANSWER_WAIT: Duration = Duration::from_secs(20);

/// Many times the size of the flow control window.
const BODY_BYTES: usize = 64 * 1024 * 1024;

/// How much of the body is transferred before the test breaks the route.
const SOME_BYTES: u64 = 6 * 1024 * 1024;

fn echo_host() -> Host {
    Host::serving(1, &["--builtin", "echo"])
}

fn slot_socket(host: &Host) -> PathBuf {
    host.runtime_dir().join("members/w1.1")
}

/// Puts a relay in front of the slot's socket. Runs one Hit first, because the slot creates the socket on its first
/// lease.
fn start_relay(host: &Host) -> Relay {
    host.client(&["x"]).run().code(0).wrote("x\n");
    host.wait_for_slots(1);
    Relay::in_front_of(&slot_socket(host))
}

fn body() -> Vec<u8> {
    let mut state = 7_u64;
    let words = std::iter::repeat_with(|| {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        state.to_le_bytes()
    });
    words.take(BODY_BYTES / 8).collect::<Vec<_>>().into_flattened()
}

/// A line this long outweighs all other traffic of a round trip, so the relay's byte counters show whether it took the
/// direct route.
const LONG_LINE: usize = 2000;

/// Starts a client and sends lines until both requests and replies take the direct route. Returns the client and the
/// number of bytes that it has written to stdout.
fn client_on_direct_route(host: &Host, relay: &Relay) -> (Process, usize) {
    client_on_direct_route_with(host, relay, &[])
}

/// Like `client_on_direct_route`, with extra flags for the client.
fn client_on_direct_route_with(host: &Host, relay: &Relay, flags: &[&str]) -> (Process, usize) {
    let mut client = host.client(&[&["--lines"], flags].concat()).hold_stdin().start();
    let mut output_bytes = 0;
    let mut round = |client: &mut Process| {
        let line = "x".repeat(LONG_LINE - 1) + "\n";
        let stdin = client.stdin.as_mut().expect("stdin is a pipe");
        stdin.write_all(line.as_bytes()).expect("a line");
        output_bytes += LONG_LINE;
        client.wait_for_stdout(output_bytes);
    };
    round(&mut client);
    eventually("requests and replies on the direct route", || {
        let before = relay.forwarded_bytes();
        round(&mut client);
        let after = relay.forwarded_bytes();
        let long = LONG_LINE as u64;
        (after.0 - before.0 >= long && after.1 - before.1 >= long).then_some(())
    });
    (client, output_bytes)
}

fn numbers(from: usize, to: usize) -> String {
    (from..to).fold(String::new(), |all, number| format!("{all}{number:05}\n"))
}

#[test]
fn replies_arrive_while_the_broker_is_stopped() {
    // The long interval keeps the worker from replacing the stopped broker during the test.
    let mut host = Host::serving(1, &["--interval", "5s", "--builtin", "echo"]);
    let relay = start_relay(&host);
    let (mut client, output_bytes) = client_on_direct_route(&host, &relay);
    host.broker().signal(Signal::STOP);
    let stdin = client.stdin.as_mut().expect("stdin is a pipe");
    stdin.write_all(numbers(0, 1000).as_bytes()).expect("lines");
    client.wait_for_stdout(output_bytes + 6000);
    let pid = host.broker().pid();
    let stat = Stat::of(pid).expect("the broker runs");
    assert_eq!(stat.state, 'T', "the broker is still stopped");
    drop(client.stdin.take());
    let ended = client.wait().code(0).quiet();
    assert!(ended.text().ends_with(&numbers(0, 1000)));
    host.broker().signal(Signal::CONT);
    host.wait_for_slots(1);
    drop(relay);
    host.stop();
}

#[test]
fn killing_the_broker_does_not_disturb_the_direct_route() {
    let mut host = echo_host();
    let relay = start_relay(&host);
    let (mut client, output_bytes) = client_on_direct_route(&host, &relay);
    let stdin = client.stdin.as_mut().expect("stdin is a pipe");
    stdin.write_all(numbers(0, 500).as_bytes()).expect("lines");
    host.take_broker().end_by(Signal::KILL);
    let before = relay.forwarded_bytes();
    stdin.write_all(numbers(500, 1000).as_bytes()).expect("lines");
    client.wait_for_stdout(output_bytes + 6000);
    let after = relay.forwarded_bytes();
    let passed = (after.0 - before.0, after.1 - before.1);
    assert!(
        passed.0 >= 3000 && passed.1 >= 3000,
        "of 3,000 bytes each way {passed:?} went by the direct route"
    );
    drop(client.stdin.take());
    let ended = client.wait().code(0).quiet();
    assert!(ended.text().ends_with(&numbers(0, 1000)));
    // The next broker learns that the Hit is over.
    host.wait_for_slots(1);
    host.client(&["y"]).run().code(0).wrote("y\n");
    drop(relay);
    host.stop();
}

/// The client's socket reconnects automatically, but the slot ignores the new connection until the client resumes its
/// Hit.
#[test]
fn a_client_resumes_its_hit_after_its_socket_has_reconnected() {
    let host = echo_host();
    let relay = start_relay(&host);
    let (mut client, output_bytes) = client_on_direct_route_with(&host, &relay, &["--ttl", NEVER]);
    relay.close_connections();
    eventually("another connection", || (relay.connections() == 2).then_some(()));
    let stdin = client.stdin.as_mut().expect("stdin is a pipe");
    stdin.write_all(b"x\n").expect("a line");
    client.wait_for_stdout(output_bytes + 2);
    client.stdin = None;
    client.wait().code(0);
    drop(relay);
    host.stop();
}

#[test(wide("real time"))]
fn a_client_returns_to_a_repaired_direct_route() {
    let host = echo_host();
    let relay = start_relay(&host);
    let (mut client, mut output_bytes) = client_on_direct_route(&host, &relay);
    let client_pid = client.pid();
    let processor_ms = || Stat::of(client_pid).map_or(0, |stat| stat.user_ms + stat.system_ms);
    let (began, used_before) = (clock::now(), processor_ms());
    relay.close_connections();
    let before = relay.forwarded_bytes();
    let long = LONG_LINE as u64;
    eventually("the return to the direct route", || {
        let line = "x".repeat(LONG_LINE - 1) + "\n";
        client
            .stdin
            .as_mut()
            .expect("stdin is a pipe")
            .write_all(line.as_bytes())
            .expect("a line");
        output_bytes += LONG_LINE;
        client.wait_for_stdout(output_bytes);
        let after = relay.forwarded_bytes();
        (after.0 - before.0 >= long && after.1 - before.1 >= long).then_some(())
    });
    assert_eq!(relay.connections(), 2);
    // Check that the client slept between attempts. Busy polling would have used most of a CPU.
    let (took, used) = (clock::now().since(began).as_millis(), processor_ms() - used_before);
    assert!(u128::from(used) < took / 4, "{used} ms of processor time in {took} ms");
    drop(client.stdin.take());
    client.wait().code(0).quiet();
    drop(relay);
    host.stop();
}

#[test(wide("CPU time"))]
fn a_client_learns_that_its_worker_died_even_if_the_new_broker_does_not_know_the_client() {
    let mut host = echo_host();
    let relay = start_relay(&host);
    // With this long interval the client never times out. Only the closed connection can prompt it to ask the broker.
    let (client, _) = client_on_direct_route_with(&host, &relay, &["--interval", "1m", "--patience", NEVER]);
    host.take_broker().end_by(Signal::KILL);
    host.wait_for("the Hit at the next broker", |pong| {
        pong.workers.iter().any(|worker| worker.busy == 1)
    });
    host.take_first_worker().end_by(Signal::KILL);
    client.wait().code(6).says("its worker died");
    drop(relay);
    host.stop();
}

/// Echoes a large body through the slot, calls `fails` to break the direct route midway, and checks that the whole body
/// comes back.
fn large_body_survives(fails: impl FnOnce(&Relay)) {
    large_body_survives_with(&LONG_SILENCE, fails);
}

/// Like `large_body_survives`, with extra flags for the client. With `--hit`, another client opens the Hit first.
fn large_body_survives_with(flags: &[&str], fails: impl FnOnce(&Relay)) {
    let host = echo_host();
    let relay = start_relay(&host);
    let opened = flags
        .contains(&"--hit")
        .then(|| host.client(&["--open"]).run().code(0).text());
    let name: Vec<&str> = opened.iter().map(|name| name.trim()).collect();
    let body = body();
    let digest = xxh3_64(&body);
    let arguments = [flags, &name[..]].concat();
    let mut client = host.client(&arguments).hold_stdin().digest_stdout().start();
    let mut stdin = client.stdin.take().expect("stdin is a pipe");
    // Hold back the second half, so that the transfer cannot finish before the route fails.
    let (failed, failure) = mpsc::channel();
    let writer = thread::spawn(move || {
        let (first, second) = body.split_at(BODY_BYTES / 2);
        stdin.write_all(first)?;
        failure.recv().expect("the test goes on");
        stdin.write_all(second)
    });
    eventually("a part of the body on the direct route", || {
        let (to_slot, to_client) = relay.forwarded_bytes();
        (to_slot > SOME_BYTES && to_client > SOME_BYTES).then_some(())
    });
    fails(&relay);
    let (to_slot, _) = relay.forwarded_bytes();
    assert!(
        to_slot < BODY_BYTES as u64,
        "the route must fail before the end of the body"
    );
    failed.send(()).expect("the client reads");
    let (digested, ended) = finish(client);
    ended.code(0).quiet();
    writer.join().expect("no panic").expect("the client reads");
    assert_eq!(digested, (BODY_BYTES, digest));
    if let [name] = name[..] {
        host.client(&["--close", name]).run().code(0);
    }
    host.wait_for_slots(1);
    drop(relay);
    host.stop();
}

/// Waits for a client to write the whole body and exit. Returns the length and digest of its output, and how it ended.
fn finish(mut client: Process) -> ((usize, u64), Ended) {
    eventually("the client's end", || (!client.is_running()).then_some(()));
    client.wait_for_stdout(BODY_BYTES);
    let digest = client.digest();
    ((BODY_BYTES, digest), client.wait())
}

#[test(wide("CPU time"))]
fn a_body_continues_through_the_broker_if_its_connection_breaks() {
    large_body_survives(Relay::close_and_refuse);
}

#[test(wide("slow repetitions"))]
fn a_body_in_a_shared_hit_continues_through_the_broker() {
    large_body_survives_with(&[&LONG_SILENCE[..], &["--hit"]].concat(), Relay::close_and_refuse);
}

#[test(wide("real time"))]
fn a_body_continues_through_the_broker_if_its_connection_is_silent() {
    large_body_survives_with(&short_silence("5s"), Relay::discard_all);
}

#[test(wide("real time"))]
fn a_slow_connection_carries_a_body_once() {
    let host = echo_host();
    let relay = start_relay(&host);
    relay.slow_down(2_000_000);
    let body = &body()[..4_000_000];
    let ended = host
        .client(&["--route", "direct"])
        .stdin(body)
        .run()
        .code(0)
        .strictly_quiet();
    assert!(ended.stdout == body, "{} bytes", ended.stdout.len());
    let (to_slot, to_client) = relay.forwarded_bytes();
    let most = body.len() as u64 * 103 / 100;
    assert!(to_slot < most && to_client < most, "{to_slot} and {to_client} bytes");
    drop(relay);
    host.stop();
}

#[test(wide("real time"))]
fn an_interrupt_overtakes_a_body_on_a_slow_connection() {
    const BYTES_PER_SECOND: u64 = 500_000;
    let script = "read -r line; [ \"$line\" = x ] && echo x && exit; exec 3<&0; trap 'echo > $ROOM/ended; exit' TERM; cat <&3 > /dev/null & wait";
    let host = Host::with_script(1, &[], script);
    let relay = start_relay(&host);
    relay.slow_down(BYTES_PER_SECOND);
    let mut client = host.client(&["--route", "direct"]).stdin(body()).start();
    eventually("a second's bytes", || {
        (relay.forwarded_bytes().0 > BYTES_PER_SECOND).then_some(())
    });
    let before = relay.forwarded_bytes().0;
    client.signal(Signal::INT);
    host.wait_for_file("ended");
    let after = relay.forwarded_bytes().0 - before;
    assert!(after < BYTES_PER_SECOND * 3 / 2, "{after} bytes went first");
    client.wait();
    drop(relay);
    host.stop();
}

#[test(wide("slow repetitions"))]
fn a_client_goes_through_the_broker_if_the_slots_socket_is_missing() {
    let host = echo_host();
    host.client(&["x"]).run().code(0);
    host.wait_for_slots(1);
    fs::remove_file(slot_socket(&host)).expect("its socket");
    let body = body();
    let digest = xxh3_64(&body);
    let client = host.client(&[]).stdin(body).digest_stdout().start();
    let (digested, ended) = finish(client);
    ended.code(0).quiet();
    assert_eq!(digested, (BODY_BYTES, digest));
    host.stop();
}

#[test(wide("real time"))]
fn the_route_flag_forces_a_route() {
    let host = echo_host();
    let relay = start_relay(&host);
    let lines = numbers(0, 1000);
    let by_broker = host
        .client(&["--route", "broker", "--lines"])
        .stdin(lines.clone())
        .run();
    by_broker.code(0).quiet().wrote(&lines);
    assert_eq!(relay.connections(), 0, "the client never connects to the slot");
    host.wait_for_slots(1);
    let direct = host
        .client(&["--route", "direct", "--lines"])
        .stdin(lines.clone())
        .run();
    direct.code(0).quiet().wrote(&lines);
    assert_eq!(relay.connections(), 1);
    let (to_slot, to_client) = relay.forwarded_bytes();
    assert!(to_slot > 6000 && to_client > 6000, "all lines took the direct route");
    host.wait_for_slots(1);
    relay.discard_all();
    let arguments = ["--route", "direct", "--wait", AMPLE, "x"];
    let refused = host.client(&arguments).run().code(6).wrote("");
    refused
        .says(&format!("its slot's own socket did not answer within --wait ({AMPLE})"))
        .says("request 1 and later never ran");
    host.wait_for_slots(1);
    drop(relay);
    host.stop();
}

// The tests below send individual protocol messages to the broker and to the slot's own socket.

fn connect(context: &Context, path: &std::path::Path) -> Dealer {
    let mut dealer = Dealer::new(context).expect("a socket");
    dealer.connect(path).expect("a path");
    let mut poll = Poll::new();
    let key = poll.socket(&dealer, Interest::WRITE);
    assert!(
        poll.wait(Some(ANSWER_WAIT)).expect("a result of poll").writable(key),
        "no connection"
    );
    dealer
}

fn send(dealer: &mut Dealer, message: &Message) {
    assert_eq!(dealer.send(message.encode()).expect("a socket"), Sent::Done);
}

fn receive(dealer: &mut Dealer) -> Message {
    let mut poll = Poll::new();
    poll.socket(&*dealer, Interest::READ);
    poll.wait(Some(ANSWER_WAIT)).expect("a result of poll");
    match dealer.recv().expect("a socket") {
        Some(Received::Encoded(frames)) => Message::decode(&frames.header, frames.body).expect("a message"),
        other => panic!("no answer: {other:?}"),
    }
}

fn open(key: HitKey) -> Message {
    Message::Open(Open {
        hit: key,
        attach: Attach(1),
        attempt: Attempt(1),
        packet: Packet {
            ack: first_ack(),
            seq: 1,
            ..Packet::default()
        },
        terms: Terms {
            ttl_ms: 15_000,
            pool: "default".to_owned(),
            ..Terms::default()
        },
        search: Search {
            queue: true,
            ..Search::default()
        },
        ..Open::default()
    })
}

fn first_ack() -> AckPoint {
    AckPoint {
        seq: 1,
        offset: 0,
        limit: WINDOW_BYTES,
    }
}

fn request(key: HitKey, attach: u32) -> Message {
    Message::Data(Data {
        hit: key,
        attach: Attach(attach),
        direction: Direction::ToSlot,
        packet: Packet {
            ack: first_ack(),
            seq: 1,
            offset: 0,
            segments: vec![Segment {
                channel: Channel::Body,
                length: 5,
                end: Some(Status::Ok),
            }],
            body: "never".into(),
        },
        gap: false,
    })
}

fn keep_alive(key: HitKey, attach: u32) -> Message {
    Message::KeepAlive(KeepAlive {
        hit: key,
        attach: Attach(attach),
        ack: first_ack(),
    })
}

fn close(hit: HitKey, attach: u32) -> Message {
    Message::Close(Close {
        hit,
        attach: Attach(attach),
        reason: CloseReason::Abandoned,
        ack: first_ack(),
        note: String::new(),
        calls: None,
        expires_request: false,
        is_revocation: false,
    })
}

/// Another process closes the Hit while the slot has lent the caller's connection to the server.
#[test]
fn a_slot_keeps_serving_after_a_lent_hit_is_closed() {
    let site = SocketHost::new(1, &[], &[]);
    let mut client = site.connect();
    assert!(text(client.ask(b"t")).ends_with("request 1"));
    let dir = site.host.open_dir();
    let workers = Workers::with_file(&dir).expect("the runtime directory");
    let worker = WorkerFile::read(&dir, workers[0]).expect("a state file");
    let hit = worker.slots[0].last.clone().expect("a Hit");
    let context = Context::new().expect("a context");
    let mut direct = connect(&context, &slot_socket(&site.host));
    send(&mut direct, &close(hit.key, 1));
    assert_eq!(client.over().answered, 1);
    let mut next = site.connect();
    assert!(text(next.ask(b"t")).ends_with("request 1"));
    drop(next);
    site.stop();
}

/// Rule R2: on its own socket, a slot accepts only messages that carry its Hit's key and current attach number.
#[test]
fn a_slot_ignores_messages_without_its_key_and_attach_number() {
    let host = Host::with_script(1, &[], "echo ran >> $ROOM/ran; cat");
    let context = Context::new().expect("a context");
    let mut client = connect(&context, &host.runtime_dir().join("broker.sock"));
    let (key, other) = (HitKey::from_bytes([1; 16]), HitKey::from_bytes([2; 16]));
    send(&mut client, &open(key));
    let Message::Opened(Opened { endpoints, ack, .. }) = receive(&mut client) else {
        panic!("the answer to OPEN is OPENED")
    };
    assert!(ack.limit >= FIRST_CREDIT_BYTES);
    let path = endpoint_path(&endpoints[0]).expect("an ipc endpoint");
    assert_eq!(path, slot_socket(&host));
    let mode = fs::metadata(path.parent().expect("members"))
        .expect("members")
        .permissions();
    assert_eq!(std::os::unix::fs::PermissionsExt::mode(&mode) & 0o777, 0o700);

    let mut direct = connect(&context, path);
    let lease = Open {
        hit: other,
        attach: Attach(1),
        attempt: Attempt(1),
        terms: Terms {
            ttl_ms: 1,
            pool: "default".to_owned(),
            ..Terms::default()
        },
        grant: Grant {
            term: Term(u64::MAX),
            ..Grant::default()
        },
        ..Open::default()
    };
    for message in [
        keep_alive(other, 1),
        request(other, 1),
        close(other, 1),
        // The right key, with attach numbers that are too high or too low.
        request(key, 2),
        close(key, 2),
        keep_alive(key, 2),
        close(key, 0),
        keep_alive(key, 0),
        // Messages that only a broker may send, and OPEN, which must go through the broker.
        Message::Open(lease),
        Message::Released(Released { hit: key }),
        Message::Disconnect(Disconnect::NotRegistered),
        Message::Ping(Ping { nonce: 1 }),
        open(key),
        open(other),
    ] {
        send(&mut direct, &message);
    }
    // The slot handles messages in order. If its first answer is to this message, it ignored all the earlier ones.
    let Message::Open(first) = open(key) else {
        unreachable!()
    };
    let attempt = Attempt(2);
    send(
        &mut direct,
        &Message::Open(Open {
            resume: true,
            attempt,
            ..first
        }),
    );
    assert_matches!(receive(&mut direct), Message::Opened(opened) if opened.attempt == attempt);
    send(&mut direct, &keep_alive(key, 1));
    let Message::Working(working) = receive(&mut direct) else {
        panic!("the answer to KEEPALIVE is WORKING")
    };
    assert_eq!((working.hit, working.attach, working.seq), (key, Attach(1), 0));
    assert!(!host.room().join("ran").exists(), "nothing ran");
    send(&mut direct, &close(key, 1));
    let Message::Closed(closed) = receive(&mut direct) else {
        panic!("the answer to CLOSE is CLOSED, on the same route")
    };
    assert_eq!(closed.hit, key);
    host.wait_for_slots(1);
    host.stop();
}

/// During an upgrade, newer processes may send messages that this release does not know.
#[test]
fn messages_of_newer_releases_are_dropped_and_logged() {
    let mut host = echo_host();
    let context = Context::new().expect("a context");
    let mut client = connect(&context, &host.runtime_dir().join("broker.sock"));
    let key = HitKey::from_bytes([1; 16]);
    send(&mut client, &open(key));
    assert_matches!(receive(&mut client), Message::Opened(_));
    let with_command = |message: Message, command: u8| {
        let Encoded { header, body } = message.encode();
        let mut header = header.to_vec();
        header[3] = command;
        let header = header.into();
        Encoded { header, body }
    };
    let relay = |within| {
        let relay = mesh::Relay {
            within: Some(within),
            ..mesh::Relay::to("alpha", &Message::Ping(Ping { nonce: 1 }))
        };
        Message::Relay(relay).encode()
    };
    let ping = || Message::Ping(Ping { nonce: 1 });
    for frames in [
        // The first two are for the broker, the third is forwarded to the slot, and the last is wrapped in a RELAY.
        with_command(ping(), 0x4f),
        with_command(ping(), 0xff),
        with_command(keep_alive(key, 1), 0x3f),
        relay(with_command(ping(), 0x4e)),
    ] {
        assert_eq!(client.send(frames).expect("a socket"), Sent::Done);
    }
    send(&mut client, &ping());
    assert_matches!(
        receive(&mut client),
        Message::Pong(_),
        "the first answer belongs to the ping"
    );
    send(&mut client, &request(key, 1));
    assert_matches!(receive(&mut client), Message::Data(_));
    for command in ["0x4f", "0xff", "0x4e"] {
        host.broker().wait_for_stderr(&format!("unknown command {command}"));
    }
    host.worker().wait_for_stderr("unknown command 0x3f");
    send(&mut client, &close(key, 1));
    host.stop();
}

/// The broker forwards these messages after reading only their heads, so it is the slot that fails to decode them.
#[test(wide("floods"))]
fn a_flood_of_invalid_messages_gives_a_few_log_lines_and_a_count() {
    const FLOOD: usize = 20_000;
    let mut host = Host::serving(1, &["--builtin", "echo"]);
    let context = Context::new().expect("a context");
    let mut client = connect(&context, &host.runtime_dir().join("broker.sock"));
    let key = HitKey::from_bytes([1; 16]);
    send(&mut client, &open(key));
    assert_matches!(receive(&mut client), Message::Opened(_));
    let mut broken = request(key, 1).encode();
    broken.header = [&broken.header[..], b"more"].concat().into();
    for _ in 0..FLOOD {
        eventually("space in the queue", || {
            (client.send(broken.clone()).expect("a socket") == Sent::Done).then_some(())
        });
    }
    // The slot handles messages in order, so its answer proves that it has read the whole flood.
    send(&mut client, &request(key, 1));
    assert_matches!(receive(&mut client), Message::Data(_));
    host.worker().wait_for_stderr("similar log lines");
    let log = host.take_worker().end_by(Signal::TERM).code(0).stderr;
    let written = log.matches("dropped invalid data").count();
    let omitted = |line: &str| {
        let (before, _) = line.split_once(" similar log lines")?;
        before.rsplit(' ').next()?.parse::<usize>().ok()
    };
    assert!(written < FLOOD / 50, "{written} lines");
    assert_eq!(written + log.lines().filter_map(omitted).sum::<usize>(), FLOOD);
    host.stop();
}
