//! A listener's bookkeeping: it forgets every caller that has left, and leaves no slot busy on that caller's behalf.

use std::fs;
use std::net::Shutdown;
use std::os::unix::fs::FileExt as _;
use std::os::unix::net::UnixStream;

use rustix::process::Signal;
use support::cluster::{short_patience, short_silence};
use support::host::{AMPLE, Host, NEVER, assert_sleeping, eventually, signal, wait_until_asleep};
use support::site::{Client, Reply, SocketHost, text};
use zhit_core::protocol::limits::PASSED_WITHIN;

const WHOAMI: [&str; 2] = ["--builtin", "whoami"];

/// The stopped worker still holds a copy of the connection, so closing the listener's copy does not remove it from
/// epoll.
#[test(wide("real time"))]
fn a_listener_sleeps_after_it_has_ended_the_hit_of_a_stopped_worker() {
    let quick = short_silence("300ms");
    let listener = [&quick[..], &["--timeout", AMPLE, "--wait", AMPLE]].concat();
    let mut site = SocketHost::new(1, &quick, &listener);
    eventually("a page at the stopped worker", || {
        site.host.worker().signal(Signal::CONT);
        site.connect().ask(b"t");
        site.host.wait_for_slots(1);
        site.host.worker().signal(Signal::STOP);
        // Retry if the slot's offer had already expired, in which case the caller never got a slot.
        matches!(site.connect().ask(b"t"), Reply::Over(over) if over.code == 124).then_some(())
    });
    assert_sleeping(&[site.listener.pid()]);
    site.host.worker().signal(Signal::CONT);
    site.stop();
}

/// The slot stops waiting for a slow listener, but its Hit lingers until the server has closed the unused connection.
#[test(wide("real time"))]
fn a_caller_that_arrives_while_its_expired_hit_ends_gets_another_one() {
    let mut site = SocketHost::new(1, &["--grace", NEVER], &[]);
    let server = eventually("the server's pid", || {
        let pid = site.host.pong_now()?.workers.first()?.processes.list.first()?.pid;
        (pid != 0).then_some(pid)
    });
    site.host.worker().signal(Signal::STOP);
    let mut caller = site.connect();
    caller.send(b"t");
    site.host.wait_for("the lease", |pong| pong.workers[0].busy == 1);
    site.listener.signal(Signal::STOP);
    signal(server, Signal::STOP);
    site.host.worker().signal(Signal::CONT);
    eventually("the end of the slot's wait", || {
        let hits = site.host.zhit(&["ping", "--hits", "--json"]).run().text();
        let hit: serde_json::Value = serde_json::from_str(hits.lines().next()?).ok()?;
        (u128::from(hit["held_ms"].as_u64()?) > PASSED_WITHIN.as_millis()).then_some(())
    });
    site.listener.signal(Signal::CONT);
    wait_until_asleep(&[site.listener.pid(), site.host.worker().pid()]);
    signal(server, Signal::CONT);
    text(caller.reply());
    drop(caller);
    site.stop();
}

/// Keys are chosen by clients, so the listener must not use any part of a key to identify a caller.
#[test(wide("real time"))]
fn keys_that_end_in_zeros_are_treated_as_ordinary_unknown_hits() {
    // A newly started broker makes clients wait if it does not know their Hit. The long timings keep it doing so for
    // the whole test.
    let mut host = Host::new();
    host.start_broker(&["--interval", "1h", "--patience", "1h"]);
    host.wait_for("a broker", |_| true);
    let site = SocketHost::of(host, &[]);
    let ask = |digit: &str| {
        let mut caller = site.connect();
        caller.choose(&format!("wait=1h\nhit=alpha/{}{}", digit.repeat(16), "0".repeat(16)));
        caller.send(b"x");
        caller
    };
    let callers = ["1", "2"].map(ask);
    wait_until_asleep(&[site.listener.pid()]);
    drop(callers);
    assert_sleeping(&[site.listener.pid()]);
    site.stop();
}

/// The listener has nothing else to send to the broker, so it does not notice the replacement.
#[test(wide("real time"))]
fn a_dead_hit_does_not_count_for_the_limit_after_the_broker_was_replaced() {
    let (quick, mut host) = (short_patience("5s"), Host::new());
    host.start_broker(&quick);
    host.start_worker(&[&quick[..], &WHOAMI].concat());
    let mut site = SocketHost::of(host, &["--interval", "100ms", "--limit", "1"]);
    let mut caller = site.connect();
    text(caller.ask(b"x"));
    site.host.wait_for("an older broker", |pong| pong.uptime_ms > 2000);
    // Stop the worker, or it would start the next broker itself.
    site.host.worker().signal(Signal::STOP);
    site.host.take_broker().end_by(Signal::KILL);
    site.host.start_broker(&quick);
    site.host.wait_for("the next broker", |_| true);
    site.host.worker().signal(Signal::CONT);
    site.host
        .wait_for("the Hit", |pong| pong.workers.iter().any(|worker| worker.busy == 1));
    site.host.take_worker().end_by(Signal::KILL);
    drop(caller);
    site.host.start_worker(&[&quick[..], &WHOAMI].concat());
    assert!(text(site.connect().ask(b"x")).ends_with("request 1"));
    site.stop();
}

#[test]
fn a_listener_creates_its_sockets_in_the_runtime_directory_again() {
    let mut site = SocketHost::of(Host::serving(1, &WHOAMI), &["--limit", "1"]);
    text(site.connect().ask(b"x"));
    let members = site.host.runtime_dir().join("members");
    let sockets = ["", ".back"].map(|end| members.join(format!("c.{}{end}", site.listener.pid())));
    for socket in &sockets {
        fs::remove_file(socket).expect("a socket");
    }
    site.listener.wait_for_stderr("created them again");
    eventually("both sockets", || sockets.iter().all(|one| one.exists()).then_some(()));
    for _ in 0..3 {
        assert!(text(site.connect().ask(b"x")).ends_with("request 1"));
    }
    site.stop();
}

#[test]
fn a_session_ends_if_its_client_never_received_the_key() {
    let site = SocketHost::of(Host::serving(1, &WHOAMI), &[]);
    let busy = || site.host.wait_for("a busy slot", |pong| pong.workers[0].busy == 1);
    // First case: the listener cannot write the key, because `deaf` has shut down reading by the time it gets the slot.
    let mut first = site.connect();
    text(first.ask(b"x"));
    let connection = UnixStream::connect(site.path()).expect("the listener");
    connection.shutdown(Shutdown::Read).expect("a connection");
    let mut deaf = Client::on(connection);
    deaf.choose("ttl=1h");
    busy();
    drop(first);
    eventually("the end of the connection", || {
        (!deaf.write_raw(b"?\0\0\0\0")).then_some(())
    });
    site.host.wait_for_slots(1);
    // This client disconnects without reading the key.
    let mut hasty = site.connect();
    hasty.choose("ttl=1h");
    busy();
    drop(hasty);
    site.host.wait_for_slots(1);
    // This client reads the key, so its session is kept even though it sent no request.
    let mut opener = site.connect();
    opener.choose("ttl=1h");
    let key = opener.key();
    drop(opener);
    let mut next = site.connect();
    next.choose(&format!("hit={key}\nwait=1h"));
    assert!(text(next.ask(b"x")).ends_with("request 1"));
    drop(next);
    site.stop();
}

/// The writable memory of a child process.
fn snapshot(pid: u32) -> Vec<u8> {
    let memory = fs::File::open(format!("/proc/{pid}/mem")).expect("a child's memory");
    let maps = fs::read_to_string(format!("/proc/{pid}/maps")).expect("a child's mappings");
    let mut all = Vec::new();
    for (span, _) in maps.lines().filter_map(|line| line.split_once(" rw")) {
        let (low, high) = span.split_once('-').expect("a range");
        let [low, high] = [low, high].map(|hex| u64::from_str_radix(hex, 16).expect("an address"));
        let mut part = vec![0; (high - low) as usize];
        // The process may have freed this range meanwhile.
        if memory.read_exact_at(&mut part, low).is_ok() {
            all.append(&mut part);
        }
    }
    all
}

/// Otherwise each listener that is restored from this snapshot would give the same key to another caller.
#[test]
fn a_snapshot_of_a_listener_holds_no_key_of_a_later_session() {
    let site = SocketHost::of(Host::serving(1, &WHOAMI), &[]);
    text(site.connect().ask(b"x"));
    let before = snapshot(site.listener.pid());
    let mut caller = site.connect();
    caller.choose("ttl=1h");
    let name = caller.key();
    let key = u128::from_str_radix(name.rsplit('/').next().expect("a key"), 16).expect("a key");
    let forms = [key.to_be_bytes(), key.to_le_bytes()];
    // An allocation starts at a multiple of 16, and so does each key in a list.
    assert!(!before.as_chunks().0.iter().any(|part| forms.contains(part)));
    assert!(text(caller.ask(b"x")).ends_with("request 1"));
    drop(caller);
    site.stop();
}

/// A slot keeps no session for longer, so the caller would lose its state earlier than it expects.
#[test]
fn a_ttl_above_one_day_is_refused_and_the_advised_one_works() {
    let site = SocketHost::of(Host::serving(1, &WHOAMI), &[]);
    let mut caller = site.connect();
    caller.choose("ttl=86400001ms");
    // The listener may have closed the connection already.
    caller.write_raw(b"E\0\0\0\0");
    let over = caller.over();
    assert_eq!(over.code, 2, "{over:?}");
    let (_, advised) = over.text.split_once("longest session, write ").expect("advice");
    let mut caller = site.connect();
    caller.choose(&format!("ttl={advised}"));
    let key = caller.key();
    assert!(text(caller.ask(b"x")).ends_with("request 1"));
    drop(caller);
    site.host.client(&["--close", &key]).run().code(0);
    site.stop();
}
