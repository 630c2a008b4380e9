//! A caller gets the same results whichever route its requests take (see "The routes of a request" in
//! src/walkthrough.md).

use std::assert_matches;
use std::cell::Cell;

use rustix::process::Signal;
use serde_json::Value;
use support::cluster::addresses;
use support::host::{AMPLE, Host, NEVER, eventually, wait_until_asleep};
use support::site::{Client, Reply, SocketHost, server, text};
use zhit_core::protocol::limits::FAILURE_TEXT_BYTES_MAX;

/// Calls `check` once per route, with a site and a function that connects to it. For the route through the listener,
/// callers open sessions with this `ttl`, because the listener relays those.
fn on_each_route(ttl: &str, listener: &[&str], check: impl Fn(&mut SocketHost, &dyn Fn(&SocketHost) -> Client)) {
    for (route, is_recorded, is_session) in [("lent", false, false), ("slot", true, false), ("listener", false, true)] {
        eprintln!("route: {route}");
        let mut host = Host::new();
        let records = host.room().join("records");
        let record = ["--record", records.to_str().expect("a path")];
        let record = if is_recorded { &record[..] } else { &[] };
        host.start_worker(&[record, &["--slots", "1", "--grace", "30s", "--server", "--", server()]].concat());
        host.wait_for_slots(1);
        let mut site = SocketHost::of(host, listener);
        let session = Cell::new(None);
        let connect = |site: &SocketHost| {
            let mut caller = site.connect();
            if is_session {
                caller.choose(&format!("ttl={ttl}"));
                session.set(Some(caller.key()));
            }
            caller
        };
        check(&mut site, &connect);
        if let Some(key) = session.take().filter(|_| ttl == NEVER) {
            site.host.client(&["--close", &key]).run().code(0);
        }
        site.host.wait_for_slots(1);
        site.stop();
    }
}

#[test(wide("CPU time"))]
fn a_cancel_directly_after_a_large_request_keeps_the_hit() {
    on_each_route(NEVER, &[], |site, connect| {
        let mut caller = connect(site);
        for request in [1, 3, 5] {
            caller.send(&[b"c".as_slice(), &vec![b'.'; 1_000_000]].concat());
            caller.cancel(request);
            assert_matches!(caller.reply(), Reply::Failed(..));
            assert!(text(caller.ask(b"t")).ends_with(&format!("request {}", request + 1)));
        }
    });
}

#[test(wide("CPU time"))]
fn a_failure_has_its_code_and_text() {
    on_each_route(NEVER, &[], |site, connect| {
        let mut caller = connect(site);
        for (code, length, expected) in [
            (7, 3005, (7, "x".repeat(3005))),
            (0x8000_4005_u32, 3, (0x8000_4005, "xxx".to_owned())),
            (u32::MAX, 9000, (u32::MAX, "x".repeat(FAILURE_TEXT_BYTES_MAX))),
            (0, 0, (1, "the request has failed".to_owned())),
        ] {
            let reply = caller.ask(format!("F{code} {length}").as_bytes());
            assert_eq!(reply, Reply::Failed(expected.0, expected.1));
        }
    });
}

#[test(wide("real time"))]
fn a_caller_that_does_not_read_its_reply_loses_its_slot_after_the_idle_time() {
    on_each_route("1s", &["--idle", "1s", "--wait", "1m"], |site, connect| {
        let mut stuck = connect(site);
        stuck.send(b"b50000000");
        assert!(text(connect(site).ask(b"t")).ends_with("request 1"));
    });
}

#[test(wide("real time"))]
fn an_idle_session_is_told_that_it_is_kept() {
    let site = SocketHost::of(Host::serving(1, &["--builtin", "whoami"]), &["--idle", "1s"]);
    let mut first = site.connect();
    first.choose("ttl=1m");
    let key = first.key();
    let over = first.over();
    assert!(
        over.text.contains("its session is kept") && !over.text.contains("Hit is over"),
        "{over:?}"
    );
    let mut next = site.connect();
    next.choose(&format!("hit={key}\nttl=1s"));
    assert_eq!(next.key(), key);
    assert!(text(next.ask(b"x")).ends_with("request 1"));
    drop((first, next));
    site.stop();
}

#[test(wide("real time"))]
fn resuming_a_session_applies_the_callers_ttl() {
    let site = SocketHost::of(Host::serving(2, &["--builtin", "whoami"]), &["--wait", NEVER]);
    let page = |options: &str| {
        let mut caller = site.connect();
        caller.choose(options);
        let key = caller.key();
        text(caller.ask(b"x"));
        key
    };
    let extended = page(&format!("ttl={AMPLE}"));
    page(&format!("hit={extended}\nttl={NEVER}"));
    let shortened = page(&format!("ttl={NEVER}"));
    page(&format!("hit={shortened}\nttl={AMPLE}"));
    // With its first ttl, the other session would have ended before this one.
    site.host
        .wait_for("an idle slot", |pong| pong.workers.iter().any(|worker| worker.busy < 2));
    let mut last = site.connect();
    last.choose(&format!("hit={extended}"));
    assert!(text(last.ask(b"x")).ends_with("request 3"));
    drop(last);
    site.host.wait_for_slots(2);
    site.stop();
}

#[test]
fn a_caller_that_leaves_in_a_request_is_not_blamed_on_the_server() {
    let mut site = SocketHost::new(1, &[], &[]);
    let mut caller = site.connect();
    caller.choose("ttl=1m");
    caller.key();
    // Send enough to fill the server's buffer, so that it starts echoing.
    assert!(caller.write_raw(&[&b"D\0\x01\x20\0"[..], &vec![b'e'; 0x12000]].concat()));
    assert!(caller.next().is_some(), "the server has begun the request");
    drop(caller);
    let worker = site.host.worker();
    worker.wait_for_stderr("the Hit has ended: a client disconnected in the middle of a request");
    site.host.wait_for_slots(1);
    site.stop();
}

#[test(wide("real time"))]
fn a_caller_without_a_request_has_its_deadline_at_a_stopped_worker() {
    let mut site = SocketHost::of(Host::serving(1, &["--builtin", "echo"]), &["--patience", "1s"]);
    let mut caller = site.connect();
    caller.choose("timeout=1s");
    site.host.wait_for("a busy slot", |pong| pong.workers[0].busy == 1);
    wait_until_asleep(&[site.listener.pid(), site.host.broker().pid(), site.host.worker().pid()]);
    site.host.worker().signal(Signal::STOP);
    let Reply::Over(over) = caller.ask(b"x") else {
        panic!("no end")
    };
    assert_eq!((over.code, over.answered), (124, 0), "{over:?}");
    site.host.worker().signal(Signal::CONT);
    site.host.wait_for_slots(1);
    site.stop();
}

#[test]
fn the_access_log_names_a_tcp_client_and_not_its_listener() {
    let mut host = Host::new();
    let log = host.room().join("access");
    host.start_worker(&[
        "--slots",
        "1",
        "--builtin",
        "echo",
        "--access-log",
        log.to_str().expect("a path"),
    ]);
    host.wait_for_slots(1);
    let address = addresses(&["listener"]).remove(0);
    let mut listener = host.zhit(&["listen", &address, "--insecure"]).start();
    listener.wait_for_stderr("is a Hit");
    // Three routes: the first caller gets a lease, the second takes an offer, and the listener relays the third.
    for (count, options) in [(1, "label=/orders"), (2, "label=/orders"), (3, "label=/orders\nttl=1h")] {
        let mut caller = Client::connect_to(&address);
        caller.choose(options);
        let session = options.contains("ttl").then(|| caller.key());
        assert_eq!(text(caller.ask(b"x")), "x");
        drop(caller);
        if let Some(key) = session {
            host.client(&["--close", &key]).run().code(0);
        }
        let line: Value = eventually("a line", || {
            let lines = std::fs::read_to_string(&log).ok()?;
            serde_json::from_str(lines.lines().nth(count - 1)?).ok()
        });
        assert_eq!(
            (&line["label"], &line["user"]),
            (&"/orders".into(), &"127.0.0.1".into()),
            "{line}"
        );
        assert!(line["pid"].is_null() && line["program"].is_null(), "{line}");
        host.wait_for_slots(1);
    }
    listener.end_by(Signal::TERM).code(0);
    host.stop();
}

#[test]
fn a_caller_that_leaves_in_a_request_has_one_line_in_the_access_log() {
    let mut host = Host::new();
    let log = host.room().join("access");
    let worker = [
        "--slots",
        "1",
        "--access-log",
        log.to_str().expect("a path"),
        "--server",
        "--",
        server(),
    ];
    host.start_worker(&worker);
    host.wait_for_slots(1);
    let site = SocketHost::of(host, &["--wait", "1m"]);
    let mut caller = site.connect();
    assert!(caller.write_raw(&[&b"D\0\x01\x20\0"[..], &vec![b'e'; 0x12000]].concat()));
    assert!(caller.next().is_some(), "the server has begun the request");
    drop(caller);
    text(site.connect().ask(b"t"));
    let lines = eventually("the line of the next page", || {
        std::fs::read_to_string(&log)
            .ok()
            .filter(|lines| lines.contains("\"ok\""))
    });
    assert!(lines.lines().count() == 2 && !lines.contains("the server"), "{lines}");
    site.stop();
}

#[test(wide("real time"))]
fn an_idle_caller_learns_that_its_worker_was_asked_to_end() {
    let mut site = SocketHost::with_short_grace(1, &[], &[]);
    let mut caller = site.connect();
    text(caller.ask(b"t"));
    site.host.take_worker().end_by(Signal::TERM).code(0);
    let over = caller.over();
    assert!(over.text.contains("its worker was asked to end"), "{over:?}");
    site.stop();
}

#[test(wide("real time"))]
fn each_request_reports_its_progress_even_if_it_is_unchanged() {
    on_each_route(NEVER, &[], |site, connect| {
        let mut caller = connect(site);
        for request in 1..=2 {
            caller.send(b"p");
            assert_eq!(caller.progress(), (3, 10, "half".to_owned()));
            caller.cancel(request);
            assert_matches!(caller.reply(), Reply::Failed(..));
        }
    });
}

#[test(wide("CPU time"))]
fn the_last_caller_ends_its_session_even_if_it_disconnects_immediately() {
    let site = SocketHost::new(1, &[], &[]);
    let address = addresses(&["listener"]).remove(0);
    let mut listener = site.host.zhit(&["listen", &address, "--insecure"]).start();
    listener.wait_for_stderr("is a Hit");
    for is_tcp in [false, true].repeat(5) {
        let connect = || {
            if is_tcp {
                Client::connect_to(&address)
            } else {
                site.connect()
            }
        };
        let mut first = connect();
        first.choose("ttl=1h");
        let key = first.key();
        text(first.ask(b"t"));
        drop(first);
        connect().choose(&format!("hit={key}"));
        site.host.wait_for_slots(1);
    }
    listener.end_by(Signal::TERM).code(0);
    site.stop();
}
