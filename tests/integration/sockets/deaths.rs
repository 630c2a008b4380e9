//! A server, worker, broker, listener or client dies. Hits that do not depend on it continue, and the other clients
//! learn what ran.

use std::assert_matches;
use std::{fs, thread};

use rustix::process::{Pid, Signal, kill_process};
use support::host::{Host, NEVER, eventually, signal, stop_process};
use support::site::{Client, Reply, SocketHost, compile, listen, server, text};
use zhit::os::clock;
use zhit::runtime::Workers;
use zhit::runtime::state::WorkerFile;

/// Opens `count` Hits and completes one request on each.
fn open(site: &SocketHost, count: usize) -> Vec<Client> {
    let mut clients: Vec<Client> = (0..count).map(|_| site.connect()).collect();
    for client in &mut clients {
        assert!(text(client.ask(b"t")).ends_with("request 1"));
    }
    clients
}

#[test(wide("CPU time"))]
fn the_clients_of_a_dead_server_learn_what_ran() {
    let site = SocketHost::new(8, &[], &[]);
    let mut clients = open(&site, 8);
    let mut last = clients.pop().expect("eight clients");
    for client in clients.iter_mut().skip(4) {
        client.send(b"p");
        client.progress();
    }
    last.send(b"x");
    for (number, client) in clients.iter_mut().enumerate() {
        let over = client.over();
        let maybe = if number < 4 { 1 } else { 2 };
        assert_eq!((over.code, over.answered, over.maybe), (6, 1, maybe), "{over:?}");
        assert!(over.text.contains("the server"), "{over:?}");
        assert_eq!(client.reply(), Reply::End);
    }
    assert_eq!(last.over().maybe, 2);
    // A new server has started, and all slots are free.
    assert_eq!(open(&site, 8).len(), 8);
    site.stop();
}

/// Connects a caller whose request the server never reads, because the library is blocked in its initialisation.
/// Returns the caller and the server's pid.
fn with_library_that_starts(site: &SocketHost) -> (Client, Pid) {
    let pid = text(site.connect().ask(b"i")).parse().expect("a pid");
    site.host.wait_for_slots(1);
    site.host.make_file("closed");
    let mut client = site.connect();
    client.send(b"t");
    eventually("the request", || {
        let ping = site.host.zhit(&["ping", "alpha/w1/1"]).run().code(0).text();
        ping.contains("  runs  ").then_some(())
    });
    (client, Pid::from_raw(pid).expect("a pid"))
}

fn finish_start(site: &SocketHost) {
    fs::remove_file(site.host.room().join("closed")).expect("the file");
}

#[test]
fn a_request_that_a_dead_server_has_not_read_runs_on_the_next_one() {
    let site = SocketHost::new(1, &[], &[]);
    let (mut client, server) = with_library_that_starts(&site);
    kill_process(server, Signal::KILL).expect("a running server");
    finish_start(&site);
    assert!(text(client.reply()).ends_with("request 1"));
    drop(client);
    site.stop();
}

/// Unread bytes prove that nothing ran only if the request is one short frame. A server can act on the start of any
/// other request before it crashes.
#[test(wide("CPU time"))]
fn a_request_that_a_dead_server_has_partly_read_runs_again_only_if_it_is_one_short_frame() {
    let program = compile("cc", "tests/integration/sockets/partial.c", &[]);
    let site = SocketHost::of(Host::serving(1, &["--server", "--", &program]), &[]);
    let notes = site.host.room().join("notes");
    let crash_after = |start: &[u8], rest: &[u8]| {
        site.host.wait_for_slots(1);
        fs::write(&notes, "").expect("an empty file");
        let mut client = site.connect();
        assert!(client.write_raw(start));
        site.host.wait_for_file("notes");
        client.write_raw(rest);
        let reply = client.reply();
        (reply, fs::read_to_string(&notes).expect("the notes").lines().count())
    };
    let (reply, starts) = crash_after(b"E\0\0\0\x02ab", b"");
    assert_eq!((text(reply).as_str(), starts), ("ok", 2));
    let (reply, starts) = crash_after(b"D\0\0\0\x01a", b"E\0\0\0\x01b");
    let is_lost = matches!(&reply, Reply::Over(over) if (over.code, over.answered, over.maybe) == (6, 0, 1));
    assert!(is_lost && starts == 1, "{reply:?} after {starts} starts");
    site.stop();
}

/// The slot has already acknowledged the request, and its worker cannot start another server. Callers from other hosts
/// are handled by the same code.
#[test(wide("CPU time"))]
fn a_client_starts_over_if_its_server_dies_before_it_reads_the_request() {
    let once = r#"mkdir "$ROOM/once" && exec "$0""#;
    let mut host = Host::serving(1, &["--server", "--", "sh", "-c", once, server()]);
    let pid = host.client(&["i"]).run().code(0).text();
    host.wait_for_slots(1);
    host.make_file("closed");
    let client = host.client(&["--route", "direct", "--wait", NEVER, "r0"]).start();
    eventually("the request", || {
        let ping = host.zhit(&["ping", "alpha/w1/1"]).run().code(0).text();
        ping.contains("  runs  ").then_some(())
    });
    host.start_worker(&["--pool", "default", "--builtin", "echo"]);
    signal(pid.trim().parse().expect("a pid"), Signal::KILL);
    client.wait().code(0).wrote("r0\n");
    assert!(!host.room().join("notes").exists(), "the first server has run it, too");
    host.stop();
}

#[test(wide("slow repetitions"))]
fn a_caller_outlives_a_worker_whose_library_has_not_started() {
    // Wait without a limit, because the first worker may spend seconds reading its server's stacks before it exits.
    let mut site = SocketHost::new(1, &[], &["--wait", NEVER]);
    for signal in [Signal::KILL, Signal::TERM] {
        let (mut client, _) = with_library_that_starts(&site);
        site.host.take_worker().end_by(signal);
        finish_start(&site);
        site.host.start_worker(&["--grace", "1s", "--server", "--", server()]);
        assert!(text(client.reply()).ends_with("request 1"));
        drop(client);
        site.host.wait_for_slots(1);
    }
    site.stop();
}

#[test(wide("CPU time"))]
fn a_caller_outlives_a_server_and_then_a_worker_whose_libraries_have_not_started() {
    let mut site = SocketHost::new(1, &[], &[]);
    let (mut client, server_pid) = with_library_that_starts(&site);
    kill_process(server_pid, Signal::KILL).expect("a running server");
    let old = format!("\"pid\":{},", server_pid.as_raw_pid());
    eventually("the request at the next server", || {
        let slot = describe_slot(&site);
        (slot.contains(r#""state":"runs""#) && !slot.contains(&old)).then_some(())
    });
    site.host.take_worker().end_by(Signal::KILL);
    finish_start(&site);
    site.host.start_worker(&["--server", "--", server()]);
    assert!(text(client.reply()).ends_with("request 1"));
    drop(client);
    site.stop();
}

/// Clients must not send a request before the previous reply (docs/sockets.md), but one that does must not hang
/// forever.
#[test]
fn requests_that_were_sent_together_run_on_the_next_server() {
    let site = SocketHost::new(1, &[], &[]);
    let (mut client, server) = with_library_that_starts(&site);
    client.send(b"t");
    eventually("the requests at the worker", || {
        describe_slot(&site).contains(r#""bytes_in":1,"#).then_some(())
    });
    kill_process(server, Signal::KILL).expect("a running server");
    finish_start(&site);
    for number in 1..=2 {
        assert!(text(client.reply()).ends_with(&format!("request {number}")));
    }
    drop(client);
    site.stop();
}

fn describe_slot(site: &SocketHost) -> String {
    let ping = site.host.zhit(&["ping", "--format", "json", "alpha/w1/1"]);
    ping.run().text()
}

/// These flags make requests go through the worker. The longer request does not fit in the buffer of the server's
/// socket.
#[test(wide("CPU time"))]
fn a_long_request_that_a_dead_server_never_read_runs_on_the_next_one() {
    let records = tempfile::tempdir().expect("a directory");
    let records = records.path().to_str().expect("a path");
    let raw = ["--framing", "raw"];
    for site in [
        SocketHost::new(1, &["--record", records], &[]),
        SocketHost::new(1, &raw, &raw),
    ] {
        for length in [100_000, 1_000_000] {
            lose_server_before(&site, &vec![b'_'; length]);
        }
        site.stop();
    }
}

fn lose_server_before(site: &SocketHost, request: &[u8]) {
    let pid = text(site.connect().ask(b"i")).parse().expect("a pid");
    let pid = Pid::from_raw(pid).expect("a pid");
    site.host.wait_for_slots(1);
    stop_process(pid);
    let mut client = site.connect();
    let reply = thread::scope(|scope| {
        let reply = scope.spawn(|| client.ask(request));
        eventually("the request", || {
            let slot = describe_slot(site);
            let (_, bytes) = slot.split_once("\"bytes_in\":")?;
            let digits = bytes.split(|digit: char| !digit.is_ascii_digit()).next()?;
            digits.parse().ok().filter(|bytes: &usize| *bytes >= 100_000)
        });
        kill_process(pid, Signal::KILL).expect("a stopped server");
        reply.join().expect("a reply")
    });
    assert_eq!(text(reply), format!("{} bytes", request.len()));
    drop(client);
    site.host.wait_for_slots(1);
}

/// The worker declares the server hung and tells the client.
#[test(wide("real time"))]
fn a_cancelled_request_does_not_wait_for_a_library_that_hangs_at_its_start() {
    let site = SocketHost::with_short_grace(1, &[], &[]);
    let (mut client, _) = with_library_that_starts(&site);
    client.cancel(1);
    let over = client.over();
    assert!(over.text.contains("counts as hung"), "{over:?}");
    finish_start(&site);
    drop(client);
    site.stop();
}

/// The server is stopped, so it never reads the connection that it is offered. Then every process on the host dies
/// except the listener.
#[test(wide("CPU time"))]
fn a_caller_whose_request_is_unread_outlives_its_host() {
    let mut site = SocketHost::new(1, &[], &[]);
    let pid = text(site.connect().ask(b"i")).parse().expect("a pid");
    site.host.wait_for_slots(1);
    stop_process(Pid::from_raw(pid).expect("a pid"));
    let mut client = site.connect();
    client.send(b"t");
    wait_until_passed(&site);
    site.host.take_broker().end_by(Signal::KILL);
    site.host.take_worker().end_by(Signal::KILL);
    site.host.start_worker(&["--server", "--", server()]);
    assert!(text(client.reply()).ends_with("request 1"));
    drop(client);
    site.stop();
}

/// These callers have sent only their options. `setpriv` keeps the kernel from signalling the server when its worker
/// dies, as happens to a server that runs as another user.
#[test(wide("CPU time"))]
fn a_caller_without_a_request_outlives_its_worker() {
    let unsignalled = ["--server", "--", "setpriv", "--pdeathsig", "clear", server()];
    for handler in [&unsignalled[..], &["--builtin", "hello"]] {
        let (mut site, client) = with_silent_caller(handler);
        site.host.take_worker().end_by(Signal::KILL);
        answer_on_next_worker(site, client, handler);
    }
}

#[test(wide("CPU time"))]
fn a_caller_without_a_request_outlives_its_workers_grace_period() {
    for handler in [&["--server", "--", server()][..], &["--builtin", "hello"]] {
        let (mut site, client) = with_silent_caller(&[&["--grace", "100ms"], handler].concat());
        site.host.take_worker().end_by(Signal::TERM).code(0);
        answer_on_next_worker(site, client, handler);
    }
}

/// Connects a caller that sends no request, and waits until its connection has been passed to the slot.
fn with_silent_caller(worker: &[&str]) -> (SocketHost, Client) {
    let site = SocketHost::of(Host::serving(1, worker), &[]);
    let mut client = site.connect();
    client.choose("label=silent");
    wait_until_passed(&site);
    (site, client)
}

fn answer_on_next_worker(mut site: SocketHost, mut client: Client, worker: &[&str]) {
    site.host.start_worker(worker);
    let reply = client.ask(b"t");
    assert_matches!(reply, Reply::Answer(_));
    drop(client);
    site.stop();
}

/// Waits until the slot has received a caller's connection and, if the server accepts loans, has offered it to the
/// server.
fn wait_until_passed(site: &SocketHost) {
    let dir = site.host.open_dir();
    let member = Workers::with_file(&dir).expect("the workers")[0];
    let file = WorkerFile::open(&dir, member).expect("a state file").expect("a worker");
    eventually("a slot with the connection", || {
        file.slot(1).served().filter(|hit| hit.client == std::process::id())
    });
    let recorded_at = clock::now();
    eventually("the slot's next turn", || {
        let turned_at = file.slots().next()?.turned_at;
        (turned_at > recorded_at).then_some(())
    });
}

/// This build of the server dies as soon as it reads new bytes from the caller's connection, so the first request only
/// succeeds if it is delivered along with the connection. That matters because on a busy machine, a thread often stalls
/// between its first read and the start of the request.
#[test]
fn the_first_request_reaches_the_server_together_with_the_connection() {
    let flags = ["-U_FORTIFY_SOURCE", "-Drecv=die_at_recv"];
    let program = compile("cc", "tests/support/site/server.c", &flags);
    let site = SocketHost::of(Host::serving(1, &["--server", "--", &program]), &[]);
    let mut client = site.connect();
    assert!(text(client.ask(b"t")).ends_with("request 1"));
    client.send(b"t");
    let over = client.over();
    assert_eq!((over.answered, over.maybe), (1, 1), "{over:?}");
    drop(client);
    site.stop();
}

/// With `IS_EMPTY`, the server finds that the request has already been read from the connection. If it went ahead, two
/// servers would run the same request.
#[test]
fn a_server_does_not_run_a_request_that_another_process_has_read() {
    let flags = ["-U_FORTIFY_SOURCE", "-Drecv=die_at_recv", "-DIS_EMPTY"];
    let program = compile("cc", "tests/support/site/server.c", &flags);
    let site = SocketHost::of(Host::serving(1, &["--server", "--", &program]), &[]);
    let mut client = site.connect();
    client.send(b"t");
    let over = client.over();
    assert_eq!((over.answered, over.maybe), (0, 1), "{over:?}");
    drop(client);
    site.stop();
}

#[test]
fn a_closed_connection_frees_its_slot_before_the_ttl() {
    let site = SocketHost::new(1, &[], &["--ttl", NEVER]);
    for _ in 0..5 {
        let mut client = site.connect();
        assert!(text(client.ask(b"t")).ends_with("request 1"));
    }
    site.host.wait_for_slots(1);
    site.stop();
}

#[test]
fn hits_outlive_the_listener_and_the_broker() {
    let mut site = SocketHost::new(4, &[], &[]);
    let mut clients = open(&site, 4);
    site.listener.end_by(Signal::KILL);
    site.host.take_broker().end_by(Signal::KILL);
    for client in &mut clients {
        assert!(text(client.ask(b"t")).ends_with("request 2"));
    }
    // The new listener replaces the stale socket file of the first.
    site.listener = listen(&site.host, "socket", &[]);
    drop(clients);
    site.host.wait_for_slots(4);
    assert_eq!(open(&site, 4).len(), 4);
    site.stop();
}

#[test]
fn connections_end_when_their_worker_dies() {
    let mut site = SocketHost::new(2, &[], &[]);
    let mut clients = open(&site, 2);
    site.host.take_worker().end_by(Signal::KILL);
    for client in &mut clients {
        assert_eq!(client.reply(), Reply::End);
    }
    site.host.wait_for_handlers_to_end_except(site.listener.pid());
    site.stop();
}

/// The second broker does not know which listener opened the Hit, so it cannot tell that listener when the Hit ends.
#[test(wide("CPU time"))]
fn a_hit_that_is_lost_after_a_broker_restart_no_longer_counts_towards_the_limit() {
    let mut site = SocketHost::new(1, &[], &["--limit", "1"]);
    let mut client = site.connect();
    assert!(text(client.ask(b"t")).ends_with("request 1"));
    site.host.take_broker().end_by(Signal::KILL);
    site.host.wait_for("the next broker to know the Hit", |pong| {
        pong.workers.iter().any(|worker| worker.busy == 1)
    });
    site.host.take_worker().end_by(Signal::KILL);
    assert_eq!(client.reply(), Reply::End);
    site.host.start_worker(&["--server", "--", server()]);
    let mut next = site.connect();
    assert!(text(next.ask(b"t")).ends_with("request 1"));
    drop(next);
    site.stop();
}

#[test(wide("real time"))]
fn an_exiting_worker_lets_its_hits_finish() {
    let mut site = SocketHost::with_short_grace(2, &[], &[]);
    let mut clients = open(&site, 2);
    let mut worker = site.host.take_worker();
    worker.signal(Signal::TERM);
    worker.wait_for_stderr("exiting");
    assert!(text(clients[0].ask(b"t")).ends_with("request 2"));
    drop(clients.remove(0));
    // The other Hit is still open when the grace period expires, so the worker ends it.
    let over = clients[0].over();
    assert_eq!((over.code, over.answered, over.maybe), (6, 1, 1), "{over:?}");
    worker.wait().code(0);
    site.stop();
}

#[test]
fn a_worker_exits_after_its_last_hit() {
    let mut site = SocketHost::new(1, &["--grace", NEVER], &[]);
    let mut clients = open(&site, 1);
    let mut worker = site.host.take_worker();
    worker.signal(Signal::TERM);
    worker.wait_for_stderr("exiting");
    assert!(text(clients[0].ask(b"t")).ends_with("request 2"));
    drop(clients);
    worker.wait().code(0);
    site.stop();
}

/// The new sockets have the same names as the old ones, and must not be removed when the old server exits.
#[test(wide("CPU time"))]
fn a_worker_whose_directory_is_removed_creates_new_sockets() {
    let mut host = Host::new();
    host.start_worker(&["--server", "--", server()]);
    host.wait_for_slots(1);
    host.client(&["t"]).run().code(0);
    host.while_stopped(|| fs::remove_dir_all(host.runtime_base()).expect("the directory"));
    host.worker().wait_for_stderr("are missing; registering anew");
    host.worker().wait_for_stderr("has ended");
    for _ in 0..3 {
        host.client(&["--wait", "20s", "t"]).run().code(0);
    }
    let listener = listen(&host, "socket", &[]);
    let mut client = Client::connect(&host.room().join("socket"));
    assert!(text(client.ask(b"t")).ends_with("request 1"));
    drop(client);
    let ended = listener.end_by(Signal::TERM).code(0);
    assert!(!ended.stderr.contains("cannot pass a connection"), "{}", ended.stderr);
    host.stop();
}
