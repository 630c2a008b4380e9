//! Clients that connect over TCP, and Hits that outlive a connection.

use std::assert_matches;
use std::io::{ErrorKind, Read as _, Write as _};
use std::net::TcpStream;
use std::time::Duration;

use rustix::process::Signal;
use support::cluster::addresses;
use support::host::{Ended, Host, Process};
use support::site::{Client, Reply, server, text};

/// Starts a host with the test server, and a listener on a TCP port.
fn site(slots: u32, options: &[&str]) -> (Host, Process, String) {
    let host = Host::serving(slots, &["--server", "--", server()]);
    let address = addresses(&["listener"]).remove(0);
    let mut listener = host
        .zhit(&[&["listen", &address, "--insecure"], options].concat())
        .start();
    listener.wait_for_stderr("is a Hit");
    (host, listener, address)
}

fn stop(host: Host, listener: Process) {
    listener.end_by(Signal::TERM).code(0);
    host.stop();
}

#[test]
fn a_tcp_client_has_one_thread_and_bodies_of_any_size() {
    let (host, listener, address) = site(2, &[]);
    let mut client = Client::connect_to(&address);
    let first = text(client.ask(b"t"));
    assert_eq!(client.ask(b"b3000000"), Reply::Answer(vec![b'.'; 3_000_000]));
    let large = [b"e".to_vec(), vec![7; 3_000_000]].concat();
    assert_matches!(client.ask(&large), Reply::Answer(_));
    let last = text(client.ask(b"t"));
    let thread = |reply: &str| reply.split_once(" request ").map(|(thread, _)| thread.to_owned());
    assert_eq!(thread(&first), thread(&last));
    drop(client);
    host.wait_for_slots(2);
    stop(host, listener);
}

/// Over TCP, the listener cannot tell whether a client that has shut down writing is still reading.
#[test]
fn a_tcp_client_that_closes_its_connection_gives_up() {
    let (host, listener, address) = site(1, &[]);
    let mut client = Client::connect_to(&address);
    assert!(text(client.ask(b"t")).ends_with("request 1"));
    client.send(b"c");
    client.shut_down_writing();
    assert_eq!(client.reply(), Reply::End);
    let mut next = Client::connect_to(&address);
    assert!(text(next.ask(b"t")).ends_with("request 1"), "the slot is free again");
    drop(next);
    stop(host, listener);
}

#[test]
fn a_port_needs_tls_or_insecure_even_on_loopback() {
    let host = Host::new();
    let listen = |words: &[&str]| host.zhit(&[&["listen"], words].concat()).run().code(2);
    listen(&["0.0.0.0:7501"]).says("--tls-cert");
    listen(&["127.0.0.1:7501", "--", "true"]).says("--insecure");
    let serve = ["serve", "--listen", "127.0.0.1:7501", "--per-request", "--", "cat"];
    host.zhit(&serve).run().code(2).says("--insecure");
    listen(&["192.0.2.1:7501", "--insecure"]).says("does not have that address");
    listen(&["./a:1", "--insecure"]).says("path of a Unix socket");
    listen(&["127.0.0.1:7501", "--mode", "660"]).says("TCP port");
    listen(&["127.0.0.1:7501", "--tls-cert", "x"]).says("--tls-key");
    let missing = [
        "--tls-cert",
        "none.pem",
        "--tls-key",
        "none.key",
        "--tls-clients",
        "ca.pem",
    ];
    listen(&[&["127.0.0.1:7501"], &missing[..]].concat()).says("none.key");
}

#[test(wide("real time"))]
fn a_session_outlives_its_connections_and_can_be_continued_elsewhere() {
    continue_session_elsewhere();
}

#[test(wide("real time"))]
fn a_listener_exits_promptly_after_it_has_continued_a_session() {
    continue_session_elsewhere().sooner_than(Duration::from_secs(10));
}

/// Continues a session through a second listener, and returns how that listener exited.
fn continue_session_elsewhere() -> Ended {
    let (host, listener, address) = site(2, &["--wait", "5s"]);
    let other = addresses(&["other"]).remove(0);
    let mut second = host.zhit(&["listen", &other, "--insecure"]).start();
    second.wait_for_stderr("is a Hit");
    let begin = |address: &str, options: &str| {
        let mut client = Client::connect_to(address);
        client.choose(options);
        client
    };
    let mut client = begin(&address, "ttl=5m");
    client.send(b"t");
    let key = client.key();
    let thread = text(client.reply());
    drop(client);
    let options = format!("ttl=5m\nhit={key}");
    let mut client = begin(&other, &options);
    client.send(b"t");
    assert_eq!(client.key(), key);
    assert_eq!(text(client.reply()), thread.replace("request 1", "request 2"));
    for address in [&address, &other] {
        let over = match begin(address, &options).ask(b"t") {
            Reply::Over(over) => over,
            other => panic!("two clients share a Hit: {other:?}"),
        };
        assert_eq!((over.code, over.maybe), (5, 0), "{over:?}");
    }
    drop(client);
    let unknown = options.replacen("hit=alpha", "hit=nowhere", 1);
    assert_matches!(begin(&address, &unknown).ask(b"t"), Reply::Over(over) if over.text.contains("nowhere"));
    // Without `ttl`, the Hit ends with this connection.
    let last = format!("wait=5s\nhit={key}");
    let mut client = begin(&address, &last);
    assert_eq!(text(client.ask(b"t")), thread.replace("request 1", "request 3"));
    drop(client);
    host.wait_for_slots(2);
    assert_matches!(begin(&address, &last).ask(b"t"), Reply::Over(over) if over.code == 6);
    let ended = second.end_by(Signal::TERM).code(0);
    stop(host, listener);
    ended
}

#[test]
fn a_raw_client_gets_an_error_if_its_listener_dies() {
    let host = Host::with_script(1, &[], "echo part; cat");
    let address = addresses(&["listener"]).remove(0);
    let mut listener = host
        .zhit(&["listen", &address, "--insecure", "--framing", "raw"])
        .start();
    listener.wait_for_stderr("is a Hit");
    let mut client = TcpStream::connect(&address).expect("the listener");
    client.write_all(b"x").expect("the listener reads");
    client.read_exact(&mut [0; 6]).expect("a part of the reply");
    listener.end_by(Signal::KILL);
    let end = client.read_to_end(&mut Vec::new()).map_err(|error| error.kind());
    assert_eq!(end, Err(ErrorKind::ConnectionReset));
}

#[test(wide("CPU time"))]
fn clients_wait_if_the_listener_has_too_few_descriptors() {
    let host = Host::serving(2, &["--builtin", "whoami"]);
    let address = addresses(&["listener"]).remove(0);
    let script = format!("ulimit -n 128; exec zhit listen {address} --insecure");
    let mut listener = host.run_program("sh", &["-c", &script]).start();
    listener.wait_for_stderr("is a Hit");
    let clients: Vec<_> = (0..100).map(|_| Client::connect_to(&address)).collect();
    listener.wait_for_stderr("so further ones wait; raise the limit of open files");
    for mut client in clients {
        assert!(text(client.ask(b"x")).ends_with("request 1"));
    }
    stop(host, listener);
}
