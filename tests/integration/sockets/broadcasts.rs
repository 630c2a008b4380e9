//! Broadcasts that the servers themselves answer (`--broadcast-to-server`).

use rustix::process::Signal;
use support::cluster::short_patience;
use support::host::{Ended, Host, eventually};
use support::site::{Client, SocketHost, server, text};

/// Flags that make a worker notice a hung server quickly.
fn impatient() -> Vec<&'static str> {
    [&short_patience("300ms")[..], &["--broadcast-to-server"]].concat()
}

fn broadcast(host: &Host, request: &str) -> Ended {
    host.zhit(&["broadcast", request]).run()
}

/// Broadcasts `request`, and returns the answers without the worker's name.
fn answers(host: &Host, request: &str) -> Vec<String> {
    let lines = broadcast(host, request).code(0).text();
    let answer = |line: &str| {
        line.strip_prefix("alpha/w1: ")
            .expect("the name of the worker")
            .to_owned()
    };
    lines.lines().map(answer).collect()
}

#[test(wide("CPU time"))]
fn all_server_processes_answer_while_all_slots_are_busy() {
    let mut site = SocketHost::new(2, &["--broadcast-to-server"], &[]);
    let [mut one, mut other] = [(); 2].map(|()| site.connect());
    let old = text(one.ask(b"i"));
    let threads = [&mut one, &mut other].map(|client| text(client.ask(b"t")));
    let thread = |reply: &str| reply.split(" request ").next().map(str::to_owned);
    let answered = answers(&site.host, "t");
    assert!(
        threads.iter().all(|of_hit| thread(of_hit) != thread(&answered[0])),
        "{threads:?} {answered:?}"
    );
    site.host.worker().signal(Signal::HUP);
    let both = eventually("the new server", || {
        Some(answers(&site.host, "i")).filter(|all| all.len() == 2)
    });
    assert_eq!(both[0], old);
    drop((one, other));
    eventually("the end of the old server", || {
        // The old server is only retired once the new one has served a Hit.
        text(site.connect().ask(b"i"));
        (answers(&site.host, "i") == both[1..]).then_some(())
    });
    site.stop();
}

#[test(wide("real time"))]
fn a_broadcast_names_servers_that_fail_or_hang_and_replaces_none() {
    let mut site = SocketHost::with_short_grace(1, &impatient(), &[]);
    let mut client = site.connect();
    let pid = text(client.ask(b"i"));
    let fails = |request, code, why: &str| {
        broadcast(&site.host, request)
            .code(code)
            .says(&format!("alpha/w1 {why}\n"));
    };
    fails("f", 1, "failed: failed with code 70000: as you asked");
    assert_eq!(text(client.ask(b"Cf")), "1", "unknown is not 0");
    let closed = format!("failed: refused: the server (pid {pid}) closed the connection before it had replied");
    fails("z", 1, &closed);
    let long = broadcast(&site.host, "b2000000").code(1);
    long.wrote("").says("longer than 1048576 bytes");
    let hangs = format!("hung: the server (pid {pid}) has not answered for 300ms");
    // The request `c` runs until the worker gives up and cancels it.
    fails("c", 3, &hangs);
    let json = site
        .host
        .zhit(&["broadcast", "--format=jsonl", "c"])
        .run()
        .code(3)
        .text();
    let worker: serde_json::Value = serde_json::from_str(&json).expect("JSON");
    let servers = worker["failed_servers"].as_array().expect("a list");
    assert_eq!((servers.len(), &servers[0]["verdict"]), (1, &"hung".into()));
    assert_eq!(servers[0]["pid"].to_string(), pid);
    assert_eq!(answers(&site.host, "i"), [pid.as_str()]);
    fails("h", 3, &hangs);
    broadcast(&site.host, "i")
        .code(3)
        .says("has not ended the last broadcast");
    assert_eq!(text(client.ask(b"i")), pid);
    drop(client);
    assert_eq!(text(site.connect().ask(b"i")), pid, "the server is still in use");
    let printed = site.host.take_worker().end_by(Signal::TERM).code(0).stderr;
    assert!(!printed.contains("counts as hung"), "{printed}");
    site.stop();
}

#[test]
fn a_broadcast_reports_how_a_server_has_ended() {
    let site = SocketHost::new(1, &["--broadcast-to-server"], &[]);
    let pid = text(site.connect().ask(b"i"));
    let died = format!("alpha/w1 failed: exit 3: the server (pid {pid}) has ended (exit 3)");
    broadcast(&site.host, "x").code(1).says(&died);
    // A Hit waits for the next server, but a broadcast does not.
    let next = text(site.connect().ask(b"i"));
    assert_ne!(next, pid);
    assert_eq!(answers(&site.host, "i"), [next]);
    site.stop();
}

/// A new server may take a minute to start, or may never accept a connection.
#[test(wide("real time"))]
fn a_broadcast_does_not_wait_for_a_new_server_while_the_old_one_serves() {
    let mut host = Host::new();
    let script = format!(
        "mkdir {}/first && exec {}; exec sleep 1000",
        host.room().display(),
        server()
    );
    host.start_worker(
        &[
            &impatient()[..],
            &["--grace", "1s", "--server", "--", "sh", "-c", &script],
        ]
        .concat(),
    );
    host.client(&["i"]).run().code(0);
    host.worker().signal(Signal::HUP);
    host.worker()
        .wait_for_stderr("the server has taken no connection for 300ms");
    broadcast(&host, "i").code(3).says("has taken no connection for 300ms");
    host.stop();
}

/// The broadcast stays in the server's accept queue. The worker must not mistake that for a hung server that has
/// stopped accepting Hits.
#[test(wide("real time"))]
fn a_server_without_a_thread_for_broadcasts_is_not_replaced() {
    let mut host = Host::new();
    let worker = [
        &["worker"],
        &impatient()[..],
        &["--grace", "1s", "--server", "--", server()],
    ]
    .concat();
    let worker = host.zhit(&worker).env("ALONE", "1").start();
    host.add_worker(worker);
    host.wait_for_slots(1);
    let mut site = SocketHost::of(host, &[]);
    let mut client = site.connect();
    let pid = text(client.ask(b"i"));
    for _ in 0..3 {
        broadcast(&site.host, "i").code(3).says("alpha/w1 hung: the server");
    }
    assert_eq!(text(client.ask(b"i")), pid);
    drop(client);
    assert_eq!(text(site.connect().ask(b"i")), pid);
    assert_eq!(answers(&site.host, "i"), [pid]);
    let log = site.host.take_worker().end_by(Signal::TERM).code(0).stderr;
    assert!(!log.contains("counts as hung"), "{log}");
    site.stop();
}

#[test]
fn a_server_may_broadcast_while_serving_a_caller_but_not_a_broadcast() {
    let mut host = Host::new();
    for slots in 1..=2 {
        host.start_worker(&["--broadcast-to-server", "--server", "--", server()]);
        host.wait_for_slots(slots);
    }
    let site = SocketHost::of(host, &[]);
    let report = text(Client::connect(&site.path()).ask(b"Am"));
    for part in ["alpha/w1: ", "alpha/w2: ", "expected 2 = 2 ok in "] {
        assert!(report.contains(part), "{report}");
    }
    broadcast(&site.host, "Am")
        .code(1)
        .says("alpha/w1 failed: exit 2: a function that answers broadcasts cannot start one");
    site.stop();
}

#[test]
fn only_a_server_that_the_worker_starts_answers_broadcasts() {
    let host = Host::new();
    let refused = "--broadcast-to-server works only with a server that the worker starts";
    for handler in [&["--", "sort"][..], &["--framing", "raw", "--server", "--", "sort"]] {
        let all = [&["worker", "--broadcast-to-server"], handler].concat();
        host.zhit(&all).run().code(2).says(refused);
    }
    host.stop();
}
