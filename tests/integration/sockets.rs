//! Plain sockets (docs/sockets.md): client and server are ordinary programs, and each connection is a Hit.

mod abandoned_requests;
mod announcements;
mod broadcasts;
mod c_client;
mod codes;
mod cuts;
mod deaths;
mod failures;
mod frames;
mod full_pools;
mod hangs;
mod kept;
mod lending;
mod listener;
mod listener_counts;
mod max_waiting;
mod memory;
mod min_processes;
mod offers;
mod preload;
mod processes;
mod raw;
mod ready;
mod reasons_for_lost;
mod records;
mod replacement;
mod reports;
mod routes;
mod sandbox;
mod servers;
mod sessions;
mod slow_callers;
mod storm;
mod stuck_calls;
mod supervision;
mod tcp;
pub(crate) mod tls;
mod trials;
mod under_load;
mod verdicts;
mod without_broker;

use std::fs;

use support::cluster::Cluster;
use support::host::{Host, assert_sleeping};
use support::site::{Client, Reply, SocketHost, listen, server, text};

#[test]
fn each_connection_is_a_hit_on_one_thread() {
    let site = SocketHost::new(2, &[], &[]);
    let (mut one, mut other) = (site.connect(), site.connect());
    let threads: Vec<(String, String)> = (1..=3)
        .map(|count| {
            let [one, other] = [&mut one, &mut other].map(|client| text(client.ask(b"t")));
            let thread = |reply: String| {
                let (thread, request) = reply.split_once(" request ").expect("thread and request");
                assert_eq!(request, count.to_string());
                thread.to_owned()
            };
            (thread(one), thread(other))
        })
        .collect();
    assert!(threads.iter().all(|both| *both == threads[0]), "{threads:?}");
    assert_ne!(threads[0].0, threads[0].1);
    drop((one, other));
    site.host.wait_for_slots(2);
    site.stop();
}

#[test(alone, wide("slow repetitions"))]
fn two_hundred_callers_share_sixteen_slots() {
    let site = SocketHost::new(16, &[], &[]);
    let path = site.path();
    let callers: Vec<_> = (0..200)
        .map(|_| {
            let path = path.clone();
            std::thread::spawn(move || {
                let mut caller = Client::connect(&path);
                let replies: Vec<String> = (0..5).map(|_| text(caller.ask(b"t"))).collect();
                let thread = replies[0].split(" request ").next().map(str::to_owned);
                let expected: Vec<String> = (1..=5)
                    .map(|count| format!("{} request {count}", thread.as_deref().unwrap_or_default()))
                    .collect();
                assert_eq!(replies, expected, "one thread serves the whole page");
            })
        })
        .collect();
    for caller in callers {
        caller.join().expect("a page");
    }
    let most: u32 = text(site.connect().ask(b"m")).parse().expect("a number");
    assert!((2..=16).contains(&most), "{most} connections at a time");
    site.stop();
}

#[test(wide("CPU time"))]
fn large_bodies_need_little_memory() {
    const BYTES: usize = 20_000_000;
    let mut site = SocketHost::new(4, &[], &[]);
    let path = site.path();
    let clients: Vec<_> = (0..4_u8)
        .map(|number| {
            let path = path.clone();
            std::thread::spawn(move || {
                let mut body: Vec<u8> = (0..BYTES).map(|at| (at as u8).wrapping_mul(number + 3)).collect();
                body[0] = b'e';
                let Reply::Answer(echo) = Client::connect(&path).ask(&body) else {
                    panic!("an answer");
                };
                assert!(echo == body, "every byte comes back");
            })
        })
        .collect();
    for client in clients {
        client.join().expect("a client");
    }
    assert_eq!(text(site.connect().ask(&vec![b'_'; 3_000_000])), "3000000 bytes");
    let peaks = [site.listener.peak_kib(), site.host.peak_kib()];
    assert!(peaks.iter().all(|peak| *peak < 12 * 1024), "{peaks:?} KiB");
    assert!(site.listener.is_running());
    site.stop();
}

#[test]
fn a_hit_continues_after_a_request_fails_is_cancelled_or_is_answered_early() {
    let site = SocketHost::new(1, &[], &[]);
    let mut client = site.connect();
    assert_eq!(client.ask(b"f"), Reply::Failed(70_000, "as you asked".to_owned()));
    client.send(b"c");
    client.cancel(2);
    assert_eq!(client.reply(), Reply::Failed(1, "cancelled".to_owned()));
    // This cancel has no effect, because the reply is already complete.
    client.cancel(2);
    // The server answers after the first byte, so zhit does not need to send it the rest.
    let mut early = vec![b'.'; 5_000_000];
    early[0] = b'q';
    assert_eq!(text(client.ask(&early)), "early");
    assert!(text(client.ask(b"t")).ends_with(" request 4"));
    drop(client);
    site.stop();
}

/// Otherwise the client would mistake the first part of the reply for all of it.
#[test]
fn a_reply_that_is_cancelled_halfway_fails() {
    let site = SocketHost::new(1, &[], &[]);
    let mut client = site.connect();
    client.send(b"b50000000");
    client.next();
    client.cancel(1);
    let failed = Reply::Failed(125, "cancelled".to_owned());
    assert!(client.reply() == failed, "the cancelled reply counts as complete");
    assert!(text(client.ask(b"t")).ends_with(" request 2"));
    drop(client);
    site.stop();
}

#[test(wide("CPU time"))]
fn listeners_and_servers_work_with_other_handlers_and_clients() {
    // `zhit client` can use a server.
    let site = SocketHost::new(1, &["--pool", "web"], &["--pool", "web"]);
    let asked = site.host.client(&["--pool", "web", "t", "t"]).run().code(0).text();
    assert!(
        asked.lines().last().is_some_and(|line| line.ends_with("request 2")),
        "{asked}"
    );
    site.stop();
    // A listener can use a program that runs once per request.
    let site = SocketHost::of(
        Host::serving(1, &["--", "sh", "-c", "read n; echo no >&2; exit $n"]),
        &[],
    );
    assert_eq!(site.connect().ask(b"0\n"), Reply::Answer(Vec::new()));
    assert_eq!(
        site.connect().ask(b"3\n"),
        Reply::Failed(3, "sh: exit 3: no".to_owned())
    );
    site.stop();
    let site = SocketHost::of(Host::serving(1, &["--", "sort"]), &["--framing", "raw"]);
    let mut client = site.connect();
    client.write_raw(b"pear\napple\n");
    assert_eq!(client.finish_raw(), b"apple\npear\n");
    site.stop();
}

#[test]
fn raw_framing_passes_any_protocol() {
    let worker = ["--server", "--framing", "raw", "--", server()];
    let site = SocketHost::of(Host::serving(1, &worker), &["--framing", "raw"]);
    let mut client = site.connect();
    // The client and server still use frames here, but with `raw` the listener and worker forward them without parsing.
    assert!(text(client.ask(b"t")).ends_with("request 1"));
    assert!(text(client.ask(b"t")).ends_with("request 2"));
    assert_eq!(client.finish_raw(), b"");
    site.stop();
}

#[test(wide("CPU time"))]
fn a_listener_relays_hits_on_another_host() {
    let mut cluster = Cluster::new(&["alpha", "beta"]);
    cluster.hosts[0].start_worker(&["--pool", "other", "--builtin", "hello"]);
    let worker = ["--pool", "web", "--slots", "2", "--server", "--", server()];
    cluster.hosts[1].start_worker(&worker);
    cluster.hosts[1].wait_for_slots(2);
    cluster.wait_until_connected();
    let listener = listen(&cluster.hosts[0], "socket", &["--pool", "web"]);
    let path = cluster.hosts[0].room().join("socket");
    let mut client = Client::connect(&path);
    assert!(text(client.ask(b"t")).ends_with("request 1"));
    let mut body = vec![7; 3_000_000];
    body[0] = b'e';
    assert!(client.ask(&body) == Reply::Answer(body));
    assert_eq!(client.ask(b"f"), Reply::Failed(70_000, "as you asked".to_owned()));
    // Beta has two slots, so the third client waits.
    let mut second = Client::connect(&path);
    assert!(text(second.ask(b"t")).ends_with("request 1"));
    let mut third = Client::connect(&path);
    third.send(b"t");
    drop(client);
    assert!(text(third.reply()).ends_with("request 1"));
    drop((second, third));
    cluster.hosts[1].wait_for_slots(2);
    listener.end_by(rustix::process::Signal::TERM).code(0);
    cluster.stop();
}

/// Each of these Hits has its own connection to its slot, which only wakes the listener when data arrives.
#[test(wide("CPU time"))]
fn a_listener_sleeps_while_its_hits_on_another_host_are_idle() {
    let mut cluster = Cluster::new(&["alpha", "beta"]);
    cluster.hosts[0].start_worker(&["--pool", "other", "--builtin", "hello"]);
    let worker = ["--pool", "web", "--slots", "8", "--server", "--", server()];
    cluster.hosts[1].start_worker(&worker);
    cluster.hosts[1].wait_for_slots(8);
    cluster.wait_until_connected();
    let listener = listen(&cluster.hosts[0], "socket", &["--pool", "web"]);
    let path = cluster.hosts[0].room().join("socket");
    let mut clients: Vec<Client> = (0..8).map(|_| Client::connect(&path)).collect();
    for request in 1..=4 {
        for client in &mut clients {
            assert!(text(client.ask(b"t")).ends_with(&format!("request {request}")));
        }
        assert_sleeping(&[listener.pid()]);
    }
    drop(clients);
    cluster.hosts[1].wait_for_slots(8);
    assert_sleeping(&[listener.pid()]);
    listener.end_by(rustix::process::Signal::TERM).code(0);
    cluster.stop();
}

/// SIGTERM also ends the listener's command. That exit must not be treated like a second signal, which would abort the
/// Hits.
#[test(wide("CPU time"))]
fn a_listener_lets_hits_on_other_hosts_finish_after_sigterm() {
    let mut cluster = Cluster::new(&["alpha", "beta"]);
    cluster.hosts[0].start_worker(&["--pool", "other", "--builtin", "hello"]);
    cluster.hosts[1].start_worker(&["--pool", "web", "--server", "--", server()]);
    cluster.hosts[1].wait_for_slots(1);
    cluster.wait_until_connected();
    let path = cluster.hosts[0].room().join("socket");
    let socket = path.to_str().expect("a path");
    let command = ["listen", socket, "--pool", "web", "--", "sleep", "1000"];
    let mut listener = cluster.hosts[0].zhit(&command).start();
    let mut client = Client::connect(&path);
    assert!(text(client.ask(b"t")).ends_with("request 1"));
    client.send(b"c");
    listener.signal(rustix::process::Signal::TERM);
    listener.wait_for_stderr("may finish");
    client.cancel(2);
    assert_eq!(client.reply(), Reply::Failed(1, "cancelled".to_owned()));
    drop(client);
    listener.wait().died_by(rustix::process::Signal::TERM);
    cluster.stop();
}

/// Each Hit first tries the listener's own host, which has no broker, and then falls back to beta.
#[test(wide("CPU time"))]
fn a_listener_without_a_broker_uses_one_connection_to_another_host() {
    let mut cluster = Cluster::new(&["alpha", "beta"]);
    cluster.hosts[1].start_worker(&["--server", "--", server()]);
    cluster.hosts[1].wait_for_slots(1);
    let listener = listen(&cluster.hosts[0], "socket", &[]);
    let path = cluster.hosts[0].room().join("socket");
    let files = || fs::read_dir(format!("/proc/{}/fd", listener.pid())).map_or(0, Iterator::count);
    let ask = || {
        let mut client = Client::connect(&path);
        assert!(text(client.ask(b"t")).ends_with("request 1"));
    };
    ask();
    let after_one = files();
    (0..20).for_each(|_| ask());
    let after_all = files();
    // Allow a few extra descriptors, because the last Hits may not have ended yet.
    assert!(after_all <= after_one + 4, "{after_one} files, then {after_all}");
    listener.end_by(rustix::process::Signal::TERM).code(0);
    cluster.stop();
}
