//! Hits only go to servers that accept connections, and servers are replaced without downtime.

use std::collections::BTreeSet;
use std::fs;
use std::io::Read as _;
use std::net::{Shutdown, TcpListener};
use std::os::unix::fs::symlink;
use std::os::unix::net::UnixListener;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use rustix::process::{Pid, Signal, kill_process};
use support::cluster::{short_patience, short_silence};
use support::host::{AMPLE, Host, eventually, stop_process};
use support::site::{Client, Reply, SocketHost, server, text};
use zhit_core::protocol::message::ServerState;

#[track_caller]
fn wait_for_servers(host: &Host, count: usize, state: ServerState) {
    host.wait_for(&format!("{count} servers in state {state:?}"), |pong| {
        pong.workers.iter().filter(|worker| worker.server == state).count() == count
    });
}

/// Answers one request on a connection.
fn answer(mut connection: impl std::io::Read + std::io::Write) {
    if connection.read_exact(&mut [0; 6]).is_ok() {
        connection.write_all(b"E\0\0\0\x02ok").expect("a reader");
    }
}

#[test(wide("CPU time"))]
fn callers_avoid_workers_whose_server_does_not_work() {
    let mut host = Host::serving(2, &["--server", "--", server()]);
    host.start_worker(&["--pool", "default", "--slots", "2", "--server", "--", "false"]);
    host.start_worker(&["--pool", "default", "--slots", "2", "--connect", "/nowhere/socket"]);
    wait_for_servers(&host, 2, ServerState::Failed);
    let site = SocketHost::of(host, &[]);
    for _ in 0..20 {
        assert!(text(site.connect().ask(b"t")).ends_with("request 1"));
    }
    let ping = site.host.zhit(&["ping"]).run().code(3).text();
    assert!(ping.contains("exited soon after its start (exit 1)"), "{ping}");
    assert!(
        ping.contains("cannot connect to the server at /nowhere/socket"),
        "{ping}"
    );
    site.stop();
}

#[test(wide("real time"))]
fn a_slow_server_is_reported_and_not_killed() {
    let mut host = Host::new();
    let script = r#"until [ -e "$ROOM/go" ]; do sleep 0.05; done; exec "$0""#;
    let timing = short_patience("300ms");
    host.start_worker(&[&timing, &["--server", "--", "sh", "-c", script, server()][..]].concat());
    host.worker().wait_for_stderr("has taken no connection for 300ms");
    host.wait_for("a heartbeat with the problem", |pong| {
        pong.workers
            .iter()
            .any(|worker| worker.slots == 1 && !worker.trouble.is_empty())
    });
    host.zhit(&["ping"]).run().code(3);
    let error = host.client(&["--wait", "100ms", "t"]).run().code(5).stderr;
    assert!(error.contains("0 of 1 are leased, and 1 cannot serve yet"), "{error}");
    host.make_file("go");
    host.client(&["t"]).run().code(0);
    let log = host.take_worker().end_by(Signal::TERM).code(0).stderr;
    assert_eq!(log.matches("started (pid").count(), 1, "{log}");
    host.stop();
}

fn stop_server(pid: &str) -> Pid {
    let process = Pid::from_raw(pid.parse().expect("a number")).expect("a pid");
    stop_process(process);
    process
}

/// The caller should not wait for the same worker's next server, which may take a minute to start.
#[test(wide("CPU time"))]
fn a_caller_that_a_dead_server_never_accepted_moves_to_another_worker() {
    // With `--record`, requests go through the slot, which has already read the first one when the server dies.
    for records in [false, true] {
        let mut host = Host::new();
        let script = r#"[ -e "$ROOM/broken" ] && exec sleep 1000; exec "$0""#;
        let room = host.room();
        let record = ["--record", room.to_str().expect("a path")];
        let record = if records { &record[..] } else { &[] };
        let server_flags = ["--grace", "1s", "--server", "--", "sh", "-c", script, server()];
        host.start_worker(&[record, &server_flags].concat());
        wait_for_servers(&host, 1, ServerState::Working);
        let site = SocketHost::of(host, &["--wait", "20s"]);
        let before = pid(&site);
        site.host.wait_for_slots(1);
        let process = stop_server(&before);
        site.host.make_file("broken");
        let mut waiting = site.connect();
        waiting.send(b"i");
        site.host
            .wait_for("the page to have a slot", |pong| pong.workers[0].busy == 1);
        let SocketHost { mut host, listener } = site;
        host.start_worker(&["--pool", "default", "--server", "--", server()]);
        wait_for_servers(&host, 2, ServerState::Working);
        kill_process(process, Signal::KILL).expect("a stopped server");
        assert_ne!(text(waiting.reply()), before);
        assert_ne!(text(waiting.ask(b"i")), before);
        drop(waiting);
        SocketHost { host, listener }.stop();
    }
}

/// With `--record`, requests go through the worker, which is stopped and so cannot enforce the deadline.
#[test(wide("real time"))]
fn a_caller_of_a_stopped_worker_ends_at_its_deadline() {
    let quick = short_silence("300ms");
    let mut host = Host::new();
    let room = host.room();
    let record = ["--record", room.to_str().expect("a path")];
    host.start_broker(&quick);
    host.start_worker(&[&quick[..], &record, &["--server", "--", server()]].concat());
    wait_for_servers(&host, 1, ServerState::Working);
    let mut site = SocketHost::of(host, &[&quick[..], &["--timeout", AMPLE]].concat());
    let mut caller = site.connect();
    assert!(text(caller.ask(b"t")).ends_with("request 1"));
    site.host.worker().signal(Signal::STOP);
    caller.send(b"t");
    assert_eq!(caller.reply(), Reply::End);
    site.listener.wait_for_stderr("worker alpha/w1 does not run");
    site.host.worker().signal(Signal::CONT);
    site.host.wait_for_slots(1);
    assert!(text(site.connect().ask(b"t")).ends_with("request 1"));
    site.stop();
}

/// Hits that the old server has already accepted continue when it resumes. The rest go to the new server.
#[test(wide("real time"))]
fn a_server_that_takes_no_more_connections_is_replaced() {
    let mut site = SocketHost::new(4, &short_patience("300ms"), &[]);
    let mut taken = site.connect();
    let before = text(taken.ask(b"i"));
    let process = stop_server(&before);
    taken.send(b"i");
    // These callers occupy all remaining slots.
    let mut waiting = [(); 3].map(|()| site.connect());
    for client in &mut waiting {
        client.send(b"i");
    }
    site.host
        .worker()
        .wait_for_stderr("it has taken no connection for 300ms");
    for client in &mut waiting {
        assert_ne!(text(client.reply()), before);
    }
    drop(waiting);
    kill_process(process, Signal::CONT).expect("a stopped server");
    assert_eq!(text(taken.reply()), before);
    drop(taken);
    site.host
        .worker()
        .wait_for_stderr(&format!("the server (pid {before}) has ended"));
    site.stop();
}

#[test(wide("real time"))]
fn an_address_that_closes_connections_at_once_gets_no_hits() {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = listener.local_addr().expect("a port").to_string();
    let works = Arc::new(AtomicBool::new(false));
    let is_working = Arc::clone(&works);
    std::thread::spawn(move || {
        for connection in listener.incoming().flatten() {
            if is_working.load(Ordering::Acquire) {
                std::thread::spawn(move || answer(connection));
            } else {
                // Closing would not be enough, because a process that another test has just forked may hold a copy of
                // the descriptor.
                let _ = connection.shutdown(Shutdown::Both);
            }
        }
    });
    let mut host = Host::new();
    host.start_worker(&["--connect", &address]);
    host.worker().wait_for_stderr("closes each connection at once");
    wait_for_servers(&host, 1, ServerState::Failed);
    works.store(true, Ordering::Release);
    wait_for_servers(&host, 1, ServerState::Working);
    assert_eq!(host.client(&["x"]).run().code(0).text(), "ok\n");
    host.stop();
}

#[test(wide("real time"))]
fn a_worker_finds_its_server_when_the_socket_appears_or_is_replaced() {
    let mut host = Host::new();
    let path = host.room().join("server");
    host.start_worker(&["--connect", path.to_str().expect("a path")]);
    wait_for_servers(&host, 1, ServerState::Failed);
    let error = host.client(&["--wait", AMPLE, "x"]).run().code(5).stderr;
    assert!(error.contains("can serve: cannot connect to the server at"), "{error}");
    assert!(error.ends_with("start it, or correct its address\n"), "{error}");
    for _ in 0..2 {
        let _ = fs::remove_file(&path);
        let listener = UnixListener::bind(&path).expect("a socket");
        let server = std::thread::spawn(move || answer(listener.accept().expect("a connection").0));
        assert_eq!(host.client(&["--wait", "20s", "x"]).run().code(0).text(), "ok\n");
        server.join().expect("the server has answered");
    }
    host.stop();
}

/// Returns the pid of the server that gets new Hits.
fn pid(site: &SocketHost) -> String {
    text(site.connect().ask(b"i"))
}

#[track_caller]
fn wait_for_new_server(site: &SocketHost, before: &str) -> String {
    eventually("a new server", || Some(pid(site)).filter(|now| now != before))
}

fn program(host: &Host, target: &str) {
    let path = host.room().join("server");
    let _ = fs::remove_file(&path);
    symlink(target, path).expect("a link");
}

#[test(wide("CPU time"))]
fn the_old_server_stays_in_use_until_a_new_version_works() {
    let host = Host::new();
    program(&host, server());
    let command = host.room().join("server");
    let mut host = host;
    host.start_worker(&["--server", "--", command.to_str().expect("a path")]);
    let mut site = SocketHost::of(host, &[]);
    let before = pid(&site);
    program(&site.host, "/bin/false");
    site.host.worker().signal(Signal::HUP);
    site.host.worker().wait_for_stderr("the old server stays in use");
    assert_eq!(pid(&site), before);
    site.host.wait_for("the problem", |pong| {
        pong.workers.iter().any(|worker| !worker.trouble.is_empty())
    });
    site.host.wait_for_slots(1);
    let ping = site.host.zhit(&["ping"]).run().code(3).text();
    assert!(
        ping.contains("1 slot: 1 idle") && ping.contains("stays in use"),
        "{ping}"
    );
    // The worker retries without another reload.
    program(&site.host, server());
    wait_for_new_server(&site, &before);
    site.host
        .worker()
        .wait_for_stderr(&format!("the server (pid {before}) has ended"));
    site.host.wait_for("no problem", |pong| {
        pong.workers.iter().all(|worker| worker.trouble.is_empty())
    });
    site.host.zhit(&["ping"]).run().code(0);
    site.stop();
}

/// With `LOCK`, the server locks a file and exits if it is already locked.
#[test(wide("CPU time"))]
fn a_server_that_cannot_run_twice_is_stopped_first() {
    for flags in [&[][..], &["--stop-first"]] {
        let mut host = Host::new();
        let arguments = [&["worker", "--server"], flags, &["--", server()]].concat();
        let worker = host.zhit(&arguments).env("LOCK", host.room().join("lock")).start();
        host.add_worker(worker);
        let mut site = SocketHost::of(host, &[]);
        let before = pid(&site);
        site.host.worker().signal(Signal::HUP);
        if flags.is_empty() {
            site.host.worker().wait_for_stderr("use --stop-first");
            assert_eq!(pid(&site), before);
        } else {
            wait_for_new_server(&site, &before);
        }
        site.stop();
    }
}

#[test(wide("CPU time"))]
fn a_new_server_starts_in_the_latest_release() {
    let mut host = Host::new();
    let room = host.room();
    for release in ["1", "2"] {
        fs::create_dir(room.join(release)).expect("a directory");
        symlink(server(), room.join(release).join("server")).expect("a link");
    }
    let release = |name: &str| {
        let _ = fs::remove_file(room.join("current"));
        symlink(name, room.join("current")).expect("a link");
    };
    release("1");
    let script = r#"cd "$ROOM/current" && export PWD && exec "$0" worker --server -- ./server"#;
    let worker = host
        .run_program("sh", &["-c", script, env!("CARGO_BIN_EXE_zhit")])
        .start();
    host.add_worker(worker);
    let mut site = SocketHost::of(host, &[]);
    let dir = |pid: &str| fs::read_link(Path::new("/proc").join(pid).join("cwd")).expect("a running process");
    let before = pid(&site);
    assert_eq!(dir(&before), room.join("1"));
    release("2");
    site.host.worker().signal(Signal::HUP);
    assert_eq!(dir(&wait_for_new_server(&site, &before)), room.join("2"));
    site.stop();
}

/// A Hit that reached the killed server may have run, so it is lost. All others move to another server.
#[test(wide("slow repetitions"))]
fn killing_servers_under_load_loses_only_running_hits() {
    const SERVERS: usize = 5;
    let site = SocketHost::new(4, &[], &[]);
    let path = site.path();
    let is_over = AtomicBool::new(false);
    let ask = || {
        while !is_over.load(Ordering::Acquire) {
            match Client::connect(&path).ask(b"i") {
                Reply::Answer(_) => {}
                Reply::Over(over) => assert_eq!((over.code, over.maybe), (6, 1), "{over:?}"),
                other => panic!("{other:?}"),
            }
        }
    };
    std::thread::scope(|scope| {
        let clients: Vec<_> = (0..3).map(|_| scope.spawn(ask)).collect();
        let mut killed = BTreeSet::new();
        while killed.len() < SERVERS {
            if let Reply::Answer(pid) = site.connect().ask(b"i") {
                let pid: i32 = String::from_utf8(pid).expect("a text").parse().expect("a number");
                // This fails if the server was already killed in the previous round.
                let _ = kill_process(Pid::from_raw(pid).expect("a pid"), Signal::KILL);
                killed.insert(pid);
            }
        }
        is_over.store(true, Ordering::Release);
        for client in clients {
            client.join().expect("no other Hit is lost");
        }
    });
    site.stop();
}

/// Any process on the machine can give a thread the name of a slot, so the name alone proves nothing.
#[test]
fn ping_names_no_thread_of_a_server_that_the_worker_has_not_started() {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = listener.local_addr().expect("a port").to_string();
    let serve = move || {
        for mut connection in listener.incoming().flatten() {
            answer(&mut connection);
            // Blocks until the Hit ends.
            let _ = connection.read(&mut [0; 1]);
        }
    };
    let server = std::thread::Builder::new().name("w1/1".to_owned());
    server.spawn(serve).expect("a thread");
    let site = SocketHost::of(Host::serving(1, &["--connect", &address]), &[]);
    let mut client = site.connect();
    assert_eq!(text(client.ask(b"x")), "ok");
    let ping = site.host.zhit(&["ping", "alpha/w1/1"]).run().code(0).text();
    assert!(!ping.contains("gdb -p"), "{ping}");
    drop(client);
    site.stop();
}

#[test(wide("real time"))]
fn with_connect_a_slot_stays_busy_while_its_abandoned_call_runs() {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = listener.local_addr().expect("a port").to_string();
    let host = Host::serving(1, &["--grace", "200ms", "--connect", &address]);
    let mut first = host.client(&["--timeout", "200ms", "x"]).start();
    let (running, _) = listener.accept().expect("a connection");
    first.wait_for_stderr("deadline");
    host.wait_for("a hung slot", |pong| {
        pong.workers[0].hung == 1 && pong.workers[0].trouble.contains("still runs calls")
    });
    host.client(&["--wait", "200ms", "x"]).run().code(5);
    running.shutdown(Shutdown::Both).expect("a connection");
    let second = host.patient_client(&["x"]).start();
    answer(listener.accept().expect("a connection").0);
    second.wait().code(0);
    first.wait();
    host.stop();
}
