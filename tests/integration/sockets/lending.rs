//! A worker lends its callers' connections to the server, so that requests and replies bypass the worker.

use std::fs;

use rustix::process::{Pid, Signal, kill_process};
use support::host::{Host, eventually};
use support::site::{Reply, SocketHost, compile, server, text};

/// The worker is stopped, so it cannot be forwarding anything.
#[test]
fn a_server_answers_without_its_worker() {
    let mut site = SocketHost::new(1, &[], &[]);
    let mut client = site.connect();
    assert!(text(client.ask(b"t")).ends_with("request 1"));
    site.host.worker().signal(Signal::STOP);
    // Keep the reply small enough for the socket buffer. If the server had to wait for the client, it would give the
    // connection back.
    let mut body = vec![7; 60_000];
    body[0] = b'e';
    assert!(client.ask(&body) == Reply::Answer(body));
    assert_eq!(client.ask(b"f"), Reply::Failed(70_000, "as you asked".to_owned()));
    assert_eq!(text(client.ask(b"n")), "3 requests, 1 failed");
    site.host.worker().signal(Signal::CONT);
    assert!(text(client.ask(b"t")).ends_with("request 5"));
    drop(client);
    site.stop();
}

/// The second request arrives together with the first, and the third is cancelled. Only the worker can handle these
/// cases.
#[test]
fn a_hit_continues_when_its_server_gives_the_connection_back() {
    let site = SocketHost::new(1, &[], &[]);
    let mut client = site.connect();
    client.write_raw(b"E\0\0\0\x01tE\0\0\0\x01t");
    for request in ["request 1", "request 2"] {
        assert!(text(client.reply()).ends_with(request));
    }
    client.write_raw(b"E\0\0\0\x01cC\0\0\0\x08\0\0\0\0\0\0\0\x03");
    assert_eq!(client.reply(), Reply::Failed(1, "cancelled".to_owned()));
    assert!(text(client.ask(b"t")).ends_with("request 4"));
    drop(client);
    site.stop();
}

#[test]
fn a_server_that_damages_the_shared_memory_loses_only_that_hit() {
    let site = SocketHost::new(2, &[], &[]);
    let mut other = site.connect();
    assert!(text(other.ask(b"t")).ends_with("request 1"));
    let mut client = site.connect();
    assert!(text(client.ask(b"t")).ends_with("request 1"));
    client.send(b"w");
    let over = client.over();
    // The worker reports the number of replies that it saw when it last read the shared memory, which may be out of
    // date.
    assert!(
        (over.code, over.maybe) == (6, u64::MAX) && over.answered <= 1,
        "{over:?}"
    );
    assert!(text(other.ask(b"t")).ends_with("request 2"));
    drop((client, other));
    site.host.wait_for_slots(2);
    site.stop();
}

/// The `Z` frame makes the server give the connection back in the middle of a request, because only the worker
/// understands every frame type.
#[test]
fn a_returned_request_keeps_all_its_bytes() {
    let site = SocketHost::new(1, &[], &[]);
    let mut client = site.connect();
    assert!(text(client.ask(b"t")).ends_with("request 1"));
    client.write_raw(b"D\0\0\0\x04eabcZ\0\0\0\0E\0\0\0\x03def");
    assert_eq!(text(client.reply()), "eabcdef");
    client.write_raw(b"D\0\0\0\x04eabcZ\0\0\0\0E\0\0\0\0");
    assert_eq!(text(client.reply()), "eabc");
    drop(client);
    site.stop();
}

/// Each request either looks like the start of a frame or is shorter than a frame's header.
#[test]
fn a_server_with_frames_serves_raw_clients() {
    let site = SocketHost::new(1, &[], &["--framing", "raw"]);
    for (request, reply) in [("Europe/Berlin", "13 bytes"), ("DELETE", "6 bytes"), ("2", "1 bytes")] {
        let mut client = site.connect();
        client.write_raw(request.as_bytes());
        assert_eq!(String::from_utf8_lossy(&client.finish_raw()), reply);
    }
    site.stop();
}

/// In the second round, the server's library is also slow to start.
#[test(wide("real time"))]
fn a_client_that_stops_in_the_middle_of_a_request_loses_its_hit() {
    for is_closed in [false, true] {
        let site = SocketHost::new(1, &[], &["--idle", "300ms"]);
        if is_closed {
            site.host.make_file("closed");
        }
        let mut client = site.connect();
        client.write_raw(b"E\0\0\0\x09par");
        let over = client.over();
        assert_eq!((over.code, over.answered), (124, 0), "{over:?}");
        let _ = fs::remove_file(site.host.room().join("closed"));
        site.host.wait_for_slots(1);
        site.stop();
    }
}

#[test]
fn a_slot_serves_no_other_hit_while_a_lost_one_still_runs() {
    let host = Host::serving(1, &["--server", "--", server()]);
    let site = SocketHost::of(host, &[]);
    let mut client = site.connect();
    client.send(format!("w{}", site.host.room().join("go").display()).as_bytes());
    assert_eq!(client.over().maybe, u64::MAX);
    let mut other = site.connect();
    other.send(b"m");
    site.host.wait_for("a client in the queue", |pong| pong.queued == 1);
    site.host.make_file("go");
    assert_eq!(text(other.reply()), "1", "connections at the same time");
    drop((client, other));
    site.stop();
}

#[test]
fn a_request_counts_as_running_even_if_its_stopped_server_has_not_read_it() {
    let site = SocketHost::new(1, &[], &[]);
    let mut client = site.connect();
    let pid = text(client.ask(b"i"))
        .parse()
        .ok()
        .and_then(Pid::from_raw)
        .expect("a process id");
    kill_process(pid, Signal::STOP).expect("a running server");
    eventually("a stopped server", || {
        let status = fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
        status.contains("State:\tT").then_some(())
    });
    client.send(b"t");
    eventually("the request", || {
        let ping = site.host.zhit(&["ping", "alpha/w1/1"]).run().code(0).text();
        ping.contains("  runs  ").then_some(())
    });
    kill_process(pid, Signal::CONT).expect("a stopped server");
    assert!(text(client.reply()).ends_with("request 2"));
    drop(client);
    site.stop();
}

#[test]
fn the_worker_lends_nothing_to_machines_without_64_bit_atomics() {
    let flags = ["-U__GCC_ATOMIC_LLONG_LOCK_FREE", "-D__GCC_ATOMIC_LLONG_LOCK_FREE=1"];
    let program = compile("cc", "tests/support/site/server.c", &flags);
    let site = SocketHost::of(Host::serving(1, &["--server", "--", &program]), &[]);
    let mut client = site.connect();
    assert!(text(client.ask(b"t")).ends_with("request 1"));
    assert_eq!(text(client.ask(b"n")), "", "there is no shared memory");
    drop(client);
    site.stop();
}

#[test]
fn a_hit_without_a_request_outlives_its_server() {
    let mut site = SocketHost::new(1, &[], &[]);
    let old = text(site.connect().ask(b"i"));
    let mut client = site.connect();
    client.write_raw(b"H\0\0\0\x07label=x");
    site.host
        .wait_for("the Hit", |pong| pong.workers.iter().any(|worker| worker.busy == 1));
    let pid = old.parse().ok().and_then(Pid::from_raw).expect("a process id");
    kill_process(pid, Signal::KILL).expect("a running server");
    site.host.worker().wait_for_stderr("has ended (signal 9)");
    assert_ne!(text(client.ask(b"i")), old, "the next server answers");
    drop(client);
    site.stop();
}
