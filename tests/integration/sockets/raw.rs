//! `--framing raw`, which forwards any protocol, including the end of file in each direction.

use std::fs;
use std::io::{Read as _, Write as _};
use std::os::unix::net::{UnixListener, UnixStream};
use std::sync::mpsc::{Receiver, channel};
use std::thread;
use std::time::Duration;

use support::cluster::Cluster;
use support::host::{AMPLE, Host, eventually};
use support::site::{SocketHost, listen};

/// Starts a server that greets each client, reads `wanted` bytes or until end of file, and says goodbye.
///
/// Returns the socket's path and a channel with the text that each client sent. Clients that send nothing are skipped,
/// because a starting worker also connects to check that the server is running.
fn greet(host: &Host, wanted: u64) -> (String, Receiver<String>) {
    let path = host.room().join("server");
    let listener = UnixListener::bind(&path).expect("a socket");
    let (read, received) = channel();
    thread::spawn(move || {
        for client in listener.incoming() {
            let mut client = client.expect("a client");
            let mut text = String::new();
            // These calls fail if the client has disconnected.
            let _ = client.write_all(b"hello\n");
            let _ = (&client).take(wanted).read_to_string(&mut text);
            let _ = client.write_all(b"bye\n");
            if !text.is_empty() && read.send(text).is_err() {
                return;
            }
        }
    });
    (path.to_str().expect("a path").to_owned(), received)
}

fn connect(host: &Host) -> UnixStream {
    UnixStream::connect(host.room().join("socket")).expect("the listener")
}

fn read(client: &mut UnixStream, length: usize) -> String {
    let mut bytes = vec![0; length];
    client.read_exact(&mut bytes).expect("bytes of the server");
    String::from_utf8(bytes).expect("a text")
}

fn read_all(client: &mut UnixStream) -> String {
    let mut rest = String::new();
    client.read_to_string(&mut rest).expect("the rest");
    rest
}

#[test(wide("real time"))]
fn a_server_that_speaks_first_closes_its_connection_cleanly() {
    let host = Host::new();
    let (server, received) = greet(&host, 5);
    let mut host = host;
    host.start_broker(&[]);
    host.start_worker(&["--framing", "raw", "--connect", &server]);
    host.wait_for_slots(1);
    let site = SocketHost::of(host, &["--framing", "raw", "--server-speaks-first"]);
    let mut client = connect(&site.host);
    assert_eq!(read(&mut client, 6), "hello\n");
    client.write_all(b"quit\n").expect("the listener");
    // The client does not close its side.
    assert_eq!(read_all(&mut client), "bye\n");
    assert_eq!(received.recv().expect("a client"), "quit\n");
    site.host.wait_for_slots(1);
    // The last bytes of a client that disconnects immediately still reach the server.
    let mut hasty = connect(&site.host);
    assert_eq!(read(&mut hasty, 6), "hello\n");
    hasty.write_all(b"qui").expect("the listener");
    drop(hasty);
    assert_eq!(received.recv().expect("a client"), "qui");
    connect(&site.host).write_all(b"log").expect("the listener");
    assert_eq!(received.recv().expect("a client"), "log");
    site.host.wait_for_slots(1);
    let SocketHost { mut host, listener } = site;
    let worker = host.take_worker().end_by(rustix::process::Signal::TERM).code(0);
    let listener = listener.end_by(rustix::process::Signal::TERM).code(0);
    for log in [worker.stderr, listener.stderr] {
        assert!(!log.contains("lost") && !log.contains("WARN"), "{log}");
    }
    host.stop();
}

/// As with SSH, the client speaks right away, so its first bytes reach the slot together with the connection.
#[test(wide("real time"))]
fn a_client_need_not_wait_for_a_server_that_speaks_first() {
    let mut host = Host::new();
    let (server, received) = greet(&host, 5);
    host.start_broker(&[]);
    host.start_worker(&["--framing", "raw", "--connect", &server]);
    host.wait_for_slots(1);
    let mut site = SocketHost::of(host, &["--framing", "raw", "--server-speaks-first"]);
    site.listener.signal(rustix::process::Signal::STOP);
    let mut client = connect(&site.host);
    client.write_all(b"qu").expect("the listener");
    site.listener.signal(rustix::process::Signal::CONT);
    assert_eq!(read(&mut client, 6), "hello\n");
    client.write_all(b"it\n").expect("the listener");
    assert_eq!(read_all(&mut client), "bye\n");
    assert_eq!(received.recv().expect("a client"), "quit\n");
    site.host.wait_for_slots(1);
    site.stop();
}

#[test]
fn a_program_that_speaks_first_does_not_run_again_if_its_worker_dies() {
    let mut cluster = Cluster::new(&["alpha", "beta"]);
    let runs = cluster.hosts[1].room().join("runs");
    // Only the first run blocks.
    let script = r#"[ -e "$0" ] && { echo again; exit; }; : >"$0"; exec cat"#;
    let path = runs.to_str().expect("a path");
    let worker = ["--pool", "web", "--", "sh", "-c", script, path];
    cluster.hosts[0].start_worker(&["--pool", "other", "--builtin", "hello"]);
    cluster.hosts[1].start_worker(&worker);
    cluster.hosts[1].wait_for_slots(1);
    cluster.wait_until_connected();
    let options = ["--pool", "web", "--framing", "raw", "--server-speaks-first"];
    let listener = listen(&cluster.hosts[0], "socket", &options);
    let mut client = connect(&cluster.hosts[0]);
    eventually("the program runs", || runs.exists().then_some(()));
    let first = cluster.hosts[1].take_worker();
    cluster.hosts[1].start_worker(&worker).wait_for_stderr("serves pool");
    first.end_by(rustix::process::Signal::KILL);
    assert_eq!(read_all(&mut client), "");
    listener.end_by(rustix::process::Signal::TERM).code(0);
    cluster.stop();
}

#[test]
fn a_server_on_another_host_speaks_first() {
    let mut cluster = Cluster::new(&["alpha", "beta"]);
    let (server, received) = greet(&cluster.hosts[1], u64::MAX);
    cluster.hosts[0].start_worker(&["--pool", "other", "--builtin", "hello"]);
    cluster.hosts[1].start_worker(&["--pool", "web", "--framing", "raw", "--connect", &server]);
    cluster.hosts[1].wait_for_slots(1);
    cluster.wait_until_connected();
    let options = ["--pool", "web", "--framing", "raw", "--server-speaks-first"];
    let listener = listen(&cluster.hosts[0], "socket", &options);
    let mut client = connect(&cluster.hosts[0]);
    assert_eq!(read(&mut client, 6), "hello\n");
    client.write_all(b"a").expect("the listener");
    client.shutdown(std::net::Shutdown::Write).expect("the listener");
    assert_eq!(read_all(&mut client), "bye\n");
    let mut hasty = connect(&cluster.hosts[0]);
    assert_eq!(read(&mut hasty, 6), "hello\n");
    hasty.write_all(b"b").expect("the listener");
    drop(hasty);
    assert_eq!([(); 2].map(|()| received.recv().expect("a client")), ["a", "b"]);
    cluster.hosts[1].wait_for_slots(1);
    let log = listener.end_by(rustix::process::Signal::TERM).code(0).stderr;
    assert!(!log.contains("lost"), "{log}");
    cluster.stop();
}

/// Sends short messages, and waits for each to be echoed. Returns the number of bytes sent.
fn talk(client: &mut UnixStream) -> usize {
    let texts = (0..100).map(|round| format!("message {round}\n"));
    let lengths = texts.map(|text| {
        client.write_all(text.as_bytes()).expect("the listener");
        assert_eq!(read(client, text.len()), text);
        text.len()
    });
    lengths.sum()
}

/// After a number of messages, the worker's relay thread takes over forwarding. It leaves large bodies and the end of
/// the connection to the slot.
#[test(wide("slow repetitions"))]
fn a_busy_connection_loses_no_byte() {
    alternate_messages_and_bodies(3, 600_000);
}

#[test]
fn a_busy_connection_gets_a_relay() {
    alternate_messages_and_bodies(1, 30_000);
}

fn alternate_messages_and_bodies(rounds: u32, lines: u32) {
    let mut host = Host::new();
    let path = host.room().join("server");
    let server = UnixListener::bind(&path).expect("a socket");
    thread::spawn(move || {
        for client in server.incoming() {
            let client = client.expect("a client");
            thread::spawn(move || std::io::copy(&mut &client, &mut &client));
        }
    });
    host.start_broker(&[]);
    host.start_worker(&["--framing", "raw", "--connect", path.to_str().expect("a path")]);
    host.wait_for_slots(1);
    let pid = host.worker().pid();
    let site = SocketHost::of(host, &["--framing", "raw"]);
    let mut client = connect(&site.host);
    let mut sent = 0;
    eventually("a relay", || {
        sent += talk(&mut client);
        let threads = fs::read_dir(format!("/proc/{pid}/task")).expect("a worker");
        let mut names = threads.filter_map(|thread| fs::read_to_string(thread.ok()?.path().join("comm")).ok());
        names.any(|name| name == "relay\n").then_some(())
    });
    let body: Vec<String> = (0..lines).map(|number| format!("{number}\n")).collect();
    let body = body.concat();
    for _ in 0..rounds {
        sent += talk(&mut client);
        let ping = site.host.zhit(&["ping", "--format", "json", "alpha/w1/1"]);
        let (ping, counts) = (
            ping.run().code(0).text(),
            format!("\"bytes_in\":{sent},\"bytes_out\":{sent},"),
        );
        assert!(ping.contains(&counts), "{counts} {ping}");
        let mut writer = client.try_clone().expect("a copy");
        thread::scope(|scope| {
            scope.spawn(|| writer.write_all(body.as_bytes()).expect("the listener"));
            assert!(read(&mut client, body.len()) == body);
        });
        sent += body.len();
    }
    talk(&mut client);
    client.write_all(b"the last words").expect("the listener");
    client.shutdown(std::net::Shutdown::Write).expect("the listener");
    assert_eq!(read_all(&mut client), "the last words");
    site.host.wait_for_slots(1);
    site.stop();
}

/// The slot handles short and long replies differently, so test one kind after the other.
#[test(wide("CPU time"))]
fn each_reply_arrives_whole_and_is_logged_once() {
    const SIZES: [usize; 6] = [1, 4096, 4097, 100_000, 3_000_000, 7];
    let mut host = Host::new();
    let [path, log] = ["server", "log"].map(|name| host.room().join(name).to_str().expect("a path").to_owned());
    let server = UnixListener::bind(&path).expect("a socket");
    let reply = |size: usize| (0..size).map(|at| (at % 251) as u8).collect::<Vec<u8>>();
    thread::spawn(move || {
        for client in server.incoming() {
            let (mut client, mut size) = (client.expect("a client"), [0; 8]);
            if client.read_exact(&mut size).is_ok() {
                client
                    .write_all(&reply(usize::from_be_bytes(size)))
                    .expect("the worker");
            }
        }
    });
    host.start_broker(&[]);
    host.start_worker(&["--access-log", &log, "--framing", "raw", "--connect", &path]);
    host.wait_for_slots(1);
    let site = SocketHost::of(host, &["--framing", "raw"]);
    for size in SIZES {
        let mut client = connect(&site.host);
        client.write_all(&size.to_be_bytes()).expect("the listener");
        let mut got = Vec::new();
        client.read_to_end(&mut got).expect("a reply");
        assert!(got == reply(size), "{} of {size} bytes", got.len());
    }
    let lines = eventually("a line for each request", || {
        let text = fs::read_to_string(&log).ok()?;
        let lines = text.lines().map(|line| serde_json::from_str(line).ok());
        lines
            .collect::<Option<Vec<serde_json::Value>>>()
            .filter(|lines| lines.len() >= SIZES.len())
    });
    let logged: Vec<_> = lines
        .iter()
        .map(|line| (line["bytes_in"].as_u64(), line["bytes_out"].as_u64()))
        .collect();
    assert_eq!(logged, SIZES.map(|size| (Some(8), Some(size as u64))), "{lines:#?}");
    site.stop();
}

/// The data must back up in the sockets rather than fill the worker's memory.
#[test(wide("real time"))]
fn a_client_waits_for_a_server_that_does_not_read() {
    let mut host = Host::new();
    let path = host.room().join("server");
    let _server = UnixListener::bind(&path).expect("a socket");
    host.start_broker(&[]);
    host.start_worker(&[
        "--grace",
        "1s",
        "--framing",
        "raw",
        "--connect",
        path.to_str().expect("a path"),
    ]);
    host.wait_for_slots(1);
    let site = SocketHost::of(host, &["--framing", "raw"]);
    let mut client = connect(&site.host);
    client
        .set_write_timeout(Some(Duration::from_millis(500)))
        .expect("a socket");
    let mut written = 0;
    let bytes = vec![0; 65536];
    while let Ok(count) = client.write(&bytes) {
        written += count;
        assert!(written < 2_000_000, "nobody has read them");
    }
    drop(client);
    site.host.wait_for_slots(1);
    site.stop();
}

#[test(wide("real time"))]
fn the_log_explains_why_a_server_that_speaks_first_is_silent() {
    let host = Host::new();
    let (server, received) = greet(&host, u64::MAX);
    let mut host = host;
    host.start_broker(&[]);
    host.start_worker(&["--framing", "raw", "--connect", &server]);
    host.wait_for_slots(1);
    let mut site = SocketHost::of(host, &["--framing", "raw"]);
    let mut client = connect(&site.host);
    site.listener
        .wait_for_stderr("start this listener with --server-speaks-first");
    site.host.wait_for_slots(1);
    client.write_all(b"x").expect("the listener");
    assert_eq!(read(&mut client, 6), "hello\n");
    drop(client);
    assert_eq!(received.recv().expect("a client"), "x");
    site.host.wait_for_slots(1);
    site.stop();
}

#[test(wide("real time"))]
fn idle_ends_a_hit_in_which_both_sides_are_silent() {
    let mut host = Host::new();
    let (server, _received) = greet(&host, u64::MAX);
    let log = host.room().join("log");
    let log_text = log.to_str().expect("a path");
    host.start_broker(&[]);
    host.start_worker(&["--access-log", log_text, "--framing", "raw", "--connect", &server]);
    host.wait_for_slots(1);
    let site = SocketHost::of(host, &["--framing", "raw", "--idle", AMPLE]);
    let mut client = connect(&site.host);
    client.write_all(b"x").expect("the listener");
    read_all(&mut client);
    eventually("the reason in the access log", || {
        let lines = fs::read_to_string(&log).ok()?;
        lines
            .contains(&format!("neither client nor server sent anything for {AMPLE}"))
            .then_some(())
    });
    site.host.wait_for_slots(1);
    site.stop();
}

/// The readers' Hits are already over, and the slot still buffers the end of each reply.
#[test(wide("CPU time"))]
fn slow_readers_get_their_whole_replies() {
    const BYTES: usize = 300_000;
    let script = format!("cat >/dev/null; head -c {BYTES} /dev/zero");
    let site = SocketHost::of(Host::with_script(1, &[], &script), &["--framing", "raw"]);
    let begin = |_| {
        let mut client = site.connect();
        client.write_raw(b"x");
        client.shut_down_writing();
        client
    };
    let clients: Vec<_> = (0..40).map(begin).collect();
    // There is only one slot, so all the other clients have been served once this one is.
    assert_eq!(begin(40).finish_raw().len(), BYTES);
    for client in clients {
        assert_eq!(client.finish_raw().len(), BYTES);
    }
    site.stop();
}
