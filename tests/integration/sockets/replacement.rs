//! How a listener exits, and how the next process takes over its socket.

use std::fs;
use std::os::unix::net::UnixDatagram;
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};
use support::host::{Host, Process, eventually};
use support::site::{Client, SocketHost, listen, server, text};

/// Connects a client that will send its request later. If `is_silent`, it does not even send its options, so an exiting
/// listener waits only one second for it.
fn connect_early(path: &Path, is_silent: bool) -> Client {
    let mut client = Client::connect(path);
    if !is_silent {
        client.choose("label=early");
    }
    client
}

/// The notification socket of a fake service manager.
struct Manager(UnixDatagram);

impl Manager {
    /// Starts a listener on `socket` in the host's test directory, and waits until it is ready.
    fn start(host: &Host, options: &[&str]) -> (Self, Process) {
        let address = host.room().join("manager");
        let manager = UnixDatagram::bind(&address).expect("a socket");
        manager
            .set_read_timeout(Some(Duration::from_millis(50)))
            .expect("a limit");
        let path = host.room().join("socket");
        let listen = ["listen", path.to_str().expect("a path")];
        let listener = host.zhit(&[&listen, options].concat());
        let listener = listener.env("NOTIFY_SOCKET", &address).start();
        let manager = Self(manager);
        assert_eq!(manager.next(), "READY=1\n");
        (manager, listener)
    }

    fn next(&self) -> String {
        eventually("a message to the service manager", || {
            let mut message = [0; 64];
            let length = self.0.recv(&mut message).ok()?;
            Some(String::from_utf8_lossy(&message[..length]).into_owned())
        })
    }

    /// Waits until another process has taken over, and returns its pid.
    fn next_process(&self) -> Pid {
        let message = self.next();
        let pid = message
            .strip_prefix("MAINPID=")
            .and_then(|rest| rest.trim().parse().ok());
        pid.and_then(Pid::from_raw).expect("the number of a process")
    }
}

#[test(wide("CPU time"))]
fn the_next_process_takes_over_the_socket_while_hits_continue() {
    take_over(false);
}

#[test(wide("real time"))]
fn a_silent_client_outlives_a_takeover() {
    take_over(true);
}

fn take_over(is_silent: bool) {
    let host = Host::serving(3, &["--server", "--", server()]);
    let path = host.room().join("socket");
    let (manager, mut first) = Manager::start(&host, &["--limit", "3"]);
    let mut before = Client::connect(&path);
    assert!(text(before.ask(b"t")).ends_with("request 1"));
    let mut silent = connect_early(&path, is_silent);
    first.signal(Signal::HUP);
    let second = manager.next_process();
    let mut after = Client::connect(&path);
    assert!(text(after.ask(b"t")).ends_with("request 1"));
    assert!(text(before.ask(b"t")).ends_with("request 2"));
    assert!(text(silent.ask(b"t")).ends_with("request 1"));
    // The old and new process have reached `--limit` between them, so a fourth client has to wait.
    let mut fourth = Client::connect(&path);
    fourth.send(b"t");
    drop((before, silent));
    assert!(text(fourth.reply()).ends_with("request 1"));
    eventually("the end of the first process", || (!first.is_running()).then_some(()));

    kill_process(second, Signal::HUP).expect("a process");
    let third = manager.next_process();
    assert!(text(after.ask(b"t")).ends_with("request 2"));
    drop((after, fourth));
    assert!(text(Client::connect(&path).ask(b"t")).ends_with("request 1"));
    kill_process(third, Signal::TERM).expect("a process");
    assert_eq!(manager.next(), "STOPPING=1\n");
    first.wait().code(0);
    assert!(!path.exists(), "the last process removes the socket");
    host.stop();
}

#[test]
fn sighup_recreates_a_deleted_socket() {
    create_socket_again(false);
}

#[test(wide("real time"))]
fn a_silent_client_outlives_its_deleted_socket() {
    create_socket_again(true);
}

fn create_socket_again(is_silent: bool) {
    let host = Host::serving(1, &["--builtin", "whoami"]);
    let path = host.room().join("socket");
    let (manager, mut first) = Manager::start(&host, &[]);
    // This client connects before the socket is deleted.
    let mut early = connect_early(&path, is_silent);
    fs::remove_file(&path).expect("a socket");
    first.signal(Signal::HUP);
    let second = manager.next_process();
    assert!(text(early.ask(b"x")).ends_with("request 1"));
    drop(early);
    assert!(text(Client::connect(&path).ask(b"x")).ends_with("request 1"));
    kill_process(second, Signal::TERM).expect("a process");
    first.wait().code(0);
    assert!(!path.exists());
    host.stop();
}

/// Installs `content` as the host's `zhit` binary.
fn install(host: &mut Host, content: &[u8]) {
    let program = host.room().join("zhit");
    let new = host.write_program("zhit.new", "755", content);
    fs::rename(&new, &program).expect("a program");
    host.install(program.to_str().expect("a path"));
}

#[test(wide("CPU time"))]
fn the_current_process_keeps_serving_if_the_next_one_fails_to_start() {
    let mut host = Host::serving(1, &["--builtin", "whoami"]);
    let path = host.room().join("socket");
    let zhit = fs::read(env!("CARGO_BIN_EXE_zhit")).expect("zhit");
    install(&mut host, &zhit);
    let (manager, mut listener) = Manager::start(&host, &[]);
    install(&mut host, b"#!/bin/sh\necho 'this version is broken' >&2\nexit 3\n");
    listener.signal(Signal::HUP);
    listener.wait_for_stderr("cannot start the next process: it exited before it was ready");
    listener.wait_for_stderr("this version is broken");
    assert!(text(Client::connect(&path).ask(b"x")).ends_with("request 1"));
    install(&mut host, &zhit);
    listener.signal(Signal::HUP);
    let next = manager.next_process();
    assert!(text(Client::connect(&path).ask(b"x")).ends_with("request 1"));
    kill_process(next, Signal::TERM).expect("a process");
    listener.wait().code(0);
    host.install(env!("CARGO_BIN_EXE_zhit"));
    host.stop();
}

/// The new process listens but cannot report that it is ready, because the script redirects the stdin that it would
/// report on.
#[test(wide("CPU time"))]
fn a_next_process_that_exits_too_early_leaves_the_socket_to_the_current_one() {
    let mut host = Host::serving(1, &["--builtin", "whoami"]);
    let path = host.room().join("socket");
    let zhit = env!("CARGO_BIN_EXE_zhit");
    install(&mut host, &fs::read(zhit).expect("zhit"));
    let mut listener = listen(&host, "socket", &[]);
    let script = format!(
        "#!/bin/sh\necho $$ >$ROOM/next\nexec 4<&0 </dev/null\nln -s . $ROOM/here\nexec {zhit} listen $ROOM/here/socket\n"
    );
    install(&mut host, script.as_bytes());
    host.install(zhit);
    listener.signal(Signal::HUP);
    listener.wait_for_stderr("/here/socket; each connection is a Hit");
    let next = host.wait_for_file("next").trim().parse().ok().and_then(Pid::from_raw);
    kill_process(next.expect("the number of a process"), Signal::TERM).expect("a process");
    listener.wait_for_stderr("it exited before it was ready");
    assert!(text(Client::connect(&path).ask(b"x")).ends_with("request 1"));
    listener.end_by(Signal::TERM).code(0);
    assert!(!path.exists());
    host.stop();
}

#[test]
fn a_listener_forwards_sighup_to_its_command() {
    let host = Host::serving(1, &["--builtin", "whoami"]);
    let path = host.room().join("socket");
    let script = r#"trap 'echo again >"$ROOM/hup"' HUP; trap 'kill $!; exit 7' TERM; sleep 1000 & echo >"$ROOM/up"; while :; do wait; done"#;
    let (_, mut listener) = Manager::start(&host, &["--", "sh", "-c", script]);
    host.wait_for_file("up");
    for _ in 0..2 {
        listener.signal(Signal::HUP);
        assert_eq!(host.wait_for_file("hup"), "again");
        fs::remove_file(host.room().join("hup")).expect("a file");
    }
    assert!(text(Client::connect(&path).ask(b"x")).ends_with("request 1"));
    listener.end_by(Signal::TERM).code(7);
    host.stop();
}

#[test(wide("real time"))]
fn after_sigterm_a_listener_serves_the_clients_that_wait() {
    serve_after_sigterm(false);
}

#[test(wide("real time"))]
fn a_silent_client_may_still_ask_after_sigterm() {
    serve_after_sigterm(true);
}

fn serve_after_sigterm(is_silent: bool) {
    let mut site = SocketHost::new(1, &[], &[]);
    let mut first = site.connect();
    assert!(text(first.ask(b"t")).ends_with("request 1"));
    let mut waiting = site.connect();
    waiting.send(b"t");
    site.host.wait_for("a client in the queue", |pong| pong.queued == 1);
    let mut silent = connect_early(&site.path(), is_silent);
    // The listener handles this client after the others, so its error proves that they have all been accepted.
    let mut wrong = site.connect();
    wrong.write_raw(b"H\0\0\0\x01?");
    assert_eq!(wrong.over().code, 2);
    site.listener.signal(Signal::TERM);
    site.listener.wait_for_stderr("may finish");
    assert!(!site.path().exists());
    silent.send(b"t");
    drop(first);
    assert!(text(waiting.reply()).ends_with("request 1"));
    drop(waiting);
    assert!(text(silent.reply()).ends_with("request 1"));
    drop(silent);
    site.listener.wait().code(0);
    site.host.stop();
}

/// A listener may exit right after it has passed a connection to a slot.
#[test(wide("slow repetitions"))]
fn no_client_is_lost_while_listeners_are_restarted() {
    const RESTARTS: u32 = 25;
    const CLIENTS_EACH: u32 = 20;
    let host = Host::serving(4, &["--server", "--", server()]);
    let (path, served, is_over) = (host.room().join("socket"), AtomicU32::new(0), AtomicBool::new(false));
    let ask = || {
        while !is_over.load(Ordering::Relaxed) {
            assert!(text(Client::connect(&path).ask(b"t")).ends_with("request 1"));
            served.fetch_add(1, Ordering::Relaxed);
        }
    };
    std::thread::scope(|scope| {
        let mut clients: Vec<_> = (0..6).map(|_| scope.spawn(ask)).collect();
        for restart in 1..=RESTARTS {
            let listener = listen(&host, "socket", &[]);
            eventually("clients", || {
                (served.load(Ordering::Relaxed) >= restart * CLIENTS_EACH).then_some(())
            });
            if restart == RESTARTS {
                is_over.store(true, Ordering::Relaxed);
                // Join the clients before stopping the last listener, because some may still be about to connect.
                for client in clients.drain(..) {
                    client.join().expect("no client is lost");
                }
                eventually("idle slots", || {
                    let pong = host.pong_now()?;
                    pong.workers.iter().all(|worker| worker.busy == 0).then_some(())
                });
            }
            listener.end_by(Signal::TERM).code(0);
        }
    });
    host.stop();
}

#[test]
fn the_next_process_refuses_an_address_that_differs_from_the_inherited_socket() {
    let host = Host::serving(1, &["--server", "--", server()]);
    let layout = host.room().join("moved.yaml");
    let write = |name: &str| {
        let address = host.room().join(name);
        let text = format!(
            "cluster: default\npools:\n  default:\n    handler: {{builtin: echo}}\n    listen:\n      address: {}\n",
            address.display()
        );
        fs::write(&layout, text).expect("a layout");
    };
    write("old");
    let listen = [
        "listen",
        "--pool",
        "default",
        "--layout",
        layout.to_str().expect("a path"),
    ];
    let mut listener = host.zhit(&listen).start();
    listener.wait_for_stderr("is a Hit");
    write("new");
    listener.signal(Signal::HUP);
    listener.wait_for_stderr("/new: the running listener has another address");
    listener.wait_for_stderr("this one keeps serving");
    assert!(text(Client::connect(&host.room().join("old")).ask(b"t")).ends_with("request 1"));
    listener.end_by(Signal::TERM).code(0);
    assert!(!host.room().join("old").exists() && !host.room().join("new").exists());
    host.stop();
}
