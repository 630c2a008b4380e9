//! `zhit worker --server` and `--connect`: deadlines, hung servers, replacements and idle connections.

use std::assert_matches;
use std::collections::BTreeSet;
use std::fs;
use std::io::{Read as _, Write as _};
use std::net::TcpListener;

use rustix::process::{Pid, Signal, kill_process};
use support::host::{AMPLE, Host, NEVER, eventually};
use support::site::{Client, Reply, SocketHost, server, text};
use zhit_core::protocol::message::ServerState;

#[test(wide("CPU time"))]
fn a_hung_server_is_replaced_but_may_finish_its_other_hits() {
    let mut site = SocketHost::with_short_grace(3, &[], &[]);
    let mut other = site.connect();
    let before = text(other.ask(b"i"));
    // Hang two calls, because a single one could just be slow.
    let mut stuck = [site.connect(), site.connect()];
    for caller in &mut stuck {
        caller.send(b"h");
    }
    eventually("two calls that hang", || {
        let hits = site.host.zhit(&["ping", "--hits"]).run().text();
        (hits.matches("runs").count() == 2).then_some(())
    });
    drop(stuck);
    site.host.worker().wait_for_stderr("counts as hung");
    assert_eq!(text(other.ask(b"i")), before, "the other Hit stays on its server");
    let now = text(site.connect().ask(b"i"));
    assert_ne!(now, before, "a new server gets new Hits");
    drop(other);
    site.host
        .worker()
        .wait_for_stderr(&format!("the server (pid {before}) has ended"));
    site.stop();
}

/// Profilers and interval timers send such signals to a server.
#[test]
fn a_signal_for_the_server_starts_no_thread() {
    let site = SocketHost::new(1, &[], &[]);
    let mut client = site.connect();
    let pid: i32 = text(client.ask(b"i")).parse().expect("a pid");
    let threads = || fs::read_dir(format!("/proc/{pid}/task")).expect("a process").count();
    // Wait until the server has started its spare thread for the next Hit, which happens shortly after this Hit begins.
    let before = eventually("the next thread", || Some(threads()).filter(|count| *count == 3));
    for _ in 0..20 {
        kill_process(Pid::from_raw(pid).expect("a pid"), Signal::USR1).expect("a running server");
        client.ask(b"i");
    }
    assert_eq!(threads(), before);
    drop(client);
    site.stop();
}

#[test(wide("real time"))]
fn a_deadline_ends_a_call_and_a_hung_call_ends_its_hit() {
    let site = SocketHost::with_short_grace(1, &[], &["--timeout", AMPLE]);
    let mut client = site.connect();
    assert!(text(client.ask(b"t")).ends_with("request 1"));
    // At the deadline zhit cancels the request, and the server stops working on it.
    let late = Reply::Failed(124, format!("the deadline of {AMPLE} passed"));
    assert_eq!(client.ask(b"c"), late);
    assert!(text(client.ask(b"t")).ends_with("request 3"));
    // This call ignores the cancel.
    assert_eq!(client.ask(b"h"), late);
    let over = client.over();
    assert_eq!((over.code, over.answered), (6, 4), "{over:?}");
    assert!(text(site.connect().ask(b"t")).ends_with("request 1"));
    site.stop();
}

#[test(wide("real time"))]
fn a_client_learns_of_its_deadline_without_waiting_for_the_servers_grace_period() {
    let worker = ["--grace", NEVER, "--server", "--", server()];
    let mut site = SocketHost::of(Host::serving(1, &worker), &["--timeout", AMPLE]);
    let late = Reply::Failed(124, format!("the deadline of {AMPLE} passed"));
    assert_eq!(site.connect().ask(b"h"), late);
    // Use SIGKILL, because after SIGTERM the worker would wait out the server's long grace period.
    site.host.take_worker().end_by(Signal::KILL);
    site.host.wait_for_handlers_to_end_except(site.listener.pid());
    site.stop();
}

#[test(wide("slow repetitions"))]
fn replacing_servers_under_load_loses_no_hit() {
    const SERVERS: usize = 5;
    let mut site = SocketHost::new(4, &["--max-hits", "20"], &[]);
    let path = site.path();
    let ask_all_servers = || {
        let mut pids = BTreeSet::new();
        while pids.len() < SERVERS {
            let mut client = Client::connect(&path);
            let pid = text(client.ask(b"i"));
            assert_eq!(text(client.ask(b"i")), pid, "one server serves the whole Hit");
            pids.insert(pid);
        }
    };
    std::thread::scope(|scope| {
        let clients: Vec<_> = (0..4).map(|_| scope.spawn(ask_all_servers)).collect();
        for _ in 0..3 {
            site.host.worker().signal(Signal::HUP);
            site.host.worker().wait_for_stderr("read again");
        }
        for client in clients {
            client.join().expect("no Hit is lost");
        }
    });
    site.stop();
}

#[test]
fn a_workers_log_has_the_output_of_its_server() {
    let mut site = SocketHost::new(1, &[], &[]);
    assert_eq!(site.connect().ask(b"lhello"), Reply::Answer(Vec::new()));
    site.host.worker().wait_for_stderr(": line hello\n");
    site.stop();
}

/// Otherwise a library's author could not tell why a Hit was lost.
#[test]
fn a_crash_is_logged_even_at_the_log_level_warn() {
    let mut host = Host::new();
    let arguments = ["worker", "--server", "--", server()];
    let worker = host
        .run_program(env!("CARGO_BIN_EXE_zhit"), &arguments)
        .env("ZHIT_LOG", "warn");
    let worker = worker.start();
    host.add_worker(worker);
    host.wait_for_slots(1);
    host.client(&["lhello", "x"]).run().code(6);
    host.worker().wait_for_stderr(": line hello\n");
    host.worker().wait_for_stderr("has ended (exit 3); see the report");
    host.worker().wait_for_stderr("the Hit has ended: ");
    host.stop();
}

/// The name lets a debugger show which thread serves which caller.
#[test]
fn the_thread_of_a_hit_has_the_name_of_its_slot() {
    let site = SocketHost::new(1, &[], &[]);
    let mut client = site.connect();
    let reply = text(client.ask(b"t"));
    let thread = reply.split(' ').nth(1).expect("the number of the thread");
    let name = fs::read_to_string(format!("/proc/{thread}/comm")).expect("the thread runs");
    assert_eq!(name, "w1/1\n");
    drop(client);
    site.stop();
}

#[test(wide("real time"))]
fn a_worker_can_connect_to_a_running_server() {
    let started = SocketHost::new(2, &["--framing", "raw"], &["--framing", "raw"]);
    // The second host uses the first host's listener as its server.
    let path = started.path();
    let worker = ["--connect", path.to_str().expect("a path")];
    let site = SocketHost::of(Host::serving(1, &worker), &[]);
    assert!(text(site.connect().ask(b"t")).ends_with("request 1"));
    started.stop();
    let over = site.connect().ask(b"t");
    assert_matches!(&over, Reply::Over(over) if over.code == 5 && over.text.contains("cannot connect to the server at"));
    site.stop();
}

#[test(wide("real time"))]
fn an_idle_hit_ends_and_a_silent_connection_has_no_slot() {
    let site = SocketHost::new(1, &[], &["--idle", AMPLE]);
    let _silent = site.connect();
    let mut client = site.connect();
    assert!(text(client.ask(b"t")).ends_with("request 1"));
    let over = client.over();
    assert_eq!((over.code, over.answered, over.maybe), (124, 1, 1), "{over:?}");
    site.host.wait_for_slots(1);
    site.stop();
}

#[test]
fn progress_reaches_the_client() {
    let site = SocketHost::new(1, &["--interval", "50ms", "--liveness", "80"], &[]);
    let mut client = site.connect();
    client.send(b"p");
    assert_eq!(client.progress(), (3, 10, "half".to_owned()));
    client.cancel(1);
    assert_eq!(client.reply(), Reply::Failed(1, "cancelled".to_owned()));
    drop(client);
    site.stop();
}

/// Three clients stop in the middle of a request: one misses its deadline, one disconnects, and one shuts down writing.
#[test(wide("real time"))]
fn an_incomplete_request_never_runs() {
    let mut site = SocketHost::new(2, &[], &["--timeout", AMPLE]);
    let part = b"D\0\0\0\x06lwrong";
    let mut late = site.connect();
    late.write_raw(part);
    let over = late.over();
    let why = format!("the deadline of {AMPLE} passed before the request was complete");
    assert!(over.code == 6 && over.text.contains(&why), "{over:?}");
    let mut disconnected = site.connect();
    disconnected.write_raw(part);
    drop(disconnected);
    let mut half = site.connect();
    half.write_raw(part);
    half.finish_raw();
    site.host.wait_for_slots(2);
    site.connect().ask(b"lright");
    site.host.worker().wait_for_stderr(": line right\n");
    let log = site.host.take_worker().end_by(Signal::TERM).code(0).stderr;
    assert!(!log.contains("line wrong"), "{log}");
    site.stop();
}

#[test(wide("real time"))]
fn silent_connections_do_not_count_towards_the_limit() {
    let site = SocketHost::new(2, &[], &["--limit", "1", "--idle", AMPLE]);
    let _silent: Vec<Client> = (0..5).map(|_| site.connect()).collect();
    let mut first = site.connect();
    assert!(text(first.ask(b"t")).ends_with("request 1"));
    let mut second = site.connect();
    second.send(b"t");
    // The first Hit ends because it is idle, which lets the second client in.
    assert_eq!(first.over().code, 124);
    assert!(text(second.reply()).ends_with("request 1"));
    drop(second);
    site.stop();
}

#[test(wide("real time"))]
fn a_worker_can_connect_to_a_port_and_reports_a_missing_server() {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = listener.local_addr().expect("a port").to_string();
    let site = SocketHost::of(Host::serving(1, &["--connect", &address]), &[]);
    let server = std::thread::spawn(move || {
        let (mut connection, _) = listener.accept().expect("a connection");
        // Refuse further connections now, because the worker connects for the next Hit as soon as this one ends.
        // Closing the socket would not be enough: a process that another test has just forked holds a copy until it
        // execs.
        rustix::net::shutdown(&listener, rustix::net::Shutdown::Both).expect("an open port");
        connection.read_exact(&mut [0; 6]).expect("a request");
        connection.write_all(b"E\0\0\0\x02ok").expect("a reader");
    });
    assert_eq!(text(site.connect().ask(b"x")), "ok");
    server.join().expect("the server has answered");
    let error = match site.connect().ask(b"x") {
        Reply::Failed(127, why) => why,
        Reply::Over(over) => over.text,
        other => panic!("{other:?}"),
    };
    assert!(error.contains("refused"), "{error}");
    site.stop();
}

/// Tests the server both on its own socket, without zhit, and behind a worker.
#[test]
fn a_client_that_has_sent_its_last_request_gets_the_reply() {
    let site = SocketHost::new(1, &[], &[]);
    let direct = site.host.room().join("direct");
    let program = site
        .host
        .run_program(server(), &[direct.to_str().expect("a path")])
        .start();
    for path in [direct, site.path()] {
        let mut client = Client::connect(&path);
        client.send(b"a");
        client.shut_down_writing();
        assert_eq!(text(client.reply()), "not cancelled", "{}", path.display());
        assert_eq!(client.reply(), Reply::End);
    }
    program.end_by(Signal::TERM);
    site.stop();
}

/// The client sends one request after another, each with a short deadline.
#[test(wide("real time"))]
fn a_hung_server_is_detected_under_constant_requests() {
    let mut site = SocketHost::with_short_grace(1, &[], &["--timeout", "100ms"]);
    let mut client = site.connect();
    assert_matches!(client.ask(b"h"), Reply::Failed(124, _));
    let ended = (0..100).find_map(|_| match client.ask(b"t") {
        Reply::Over(over) => Some(over),
        _ => None,
    });
    assert_eq!(ended.expect("the end of the Hit").code, 6);
    site.host.worker().wait_for_stderr("counts as hung");
    // The broker may not have heard about the hung server yet, so an alarm is only a failure if it persists.
    eventually("the end of the alarm", || {
        let pong = site.host.pong_now()?;
        let worker = &pong.workers[0];
        let serves = worker.trouble.is_empty() && worker.server == ServerState::Working;
        (serves && site.host.zhit(&["ping"]).run().code == 0).then_some(())
    });
    site.stop();
}
