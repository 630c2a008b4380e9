//! The listener logs every caller that got no slot or lost its Hit.

use std::assert_matches;
use std::path::Path;

use rustix::process::Signal;
use support::cluster::Cluster;
use support::host::{AMPLE, eventually};
use support::site::{Client, Reply, SocketHost, listen, server, text};

/// Connects a client with these options.
fn connect(path: &Path, options: &str) -> Client {
    let mut client = Client::connect(path);
    client.write_raw(b"H");
    client.write_raw(&u32::try_from(options.len()).expect("short options").to_be_bytes());
    client.write_raw(options.as_bytes());
    client
}

#[test(wide("real time"))]
fn the_log_names_clients_without_a_slot_and_lost_ones() {
    let mut site = SocketHost::new(1, &["--pool", "web"], &["--pool", "web"]);
    let mut first = connect(&site.path(), "label=/first");
    assert!(text(first.ask(b"t")).ends_with("request 1"));
    let mut second = connect(&site.path(), "label=/sec\nond");
    assert_matches!(second.ask(b"t"), Reply::Over(over) if over.code == 2,
        "a label has one line");
    let mut third = connect(&site.path(), &format!("wait={AMPLE}\nlabel=/third\u{7}"));
    assert_matches!(third.ask(b"t"), Reply::Over(over) if over.code == 5);
    site.listener
        .wait_for_stderr("/third\\x07: no slot of pool web became free within --wait");
    site.host.worker().signal(Signal::KILL);
    site.listener
        .wait_for_stderr("/first: the Hit was lost: its worker died");
    assert_eq!(first.reply(), Reply::End);
    site.host.take_worker().wait().died_by(Signal::KILL);
    site.stop();
}

#[test(wide("CPU time"))]
fn the_log_names_lost_clients_that_the_listener_relays() {
    let mut cluster = Cluster::new(&["alpha", "beta"]);
    cluster.hosts[0].start_worker(&["--pool", "other", "--builtin", "hello"]);
    cluster.hosts[1].start_worker(&["--pool", "web", "--server", "--", server()]);
    cluster.hosts[1].wait_for_slots(1);
    cluster.wait_until_connected();
    let mut listener = listen(&cluster.hosts[0], "socket", &["--pool", "web"]);
    let path = cluster.hosts[0].room().join("socket");
    let mut client = connect(&path, "label=/far");
    assert!(text(client.ask(b"t")).ends_with("request 1"));
    cluster.hosts[1].worker().signal(Signal::KILL);
    assert_eq!(client.over().code, 6);
    listener.wait_for_stderr("/far: the Hit was lost: its worker died");
    cluster.hosts[1].take_worker().wait().died_by(Signal::KILL);
    listener.end_by(Signal::TERM).code(0);
    cluster.stop();
}

#[test]
fn the_log_names_each_client_of_a_server_that_dies() {
    let mut site = SocketHost::new(3, &[], &["--timeout", "1m"]);
    let mut clients = ["/one", "/two", "/three"].map(|label| connect(&site.path(), &format!("label={label}")));
    for client in &mut clients {
        assert!(text(client.ask(b"t")).ends_with("request 1"));
    }
    // Stop the listener, so that the callers disconnect before it learns that their Hits were lost. This often happens
    // in practice.
    site.listener.signal(Signal::STOP);
    clients[0].send(b"x");
    for client in &mut clients {
        assert_eq!(client.over().code, 6);
    }
    drop(clients);
    site.listener.signal(Signal::CONT);
    for label in ["/one", "/two", "/three"] {
        site.listener
            .wait_for_stderr(&format!("{label}: the Hit was lost: the server (pid "));
    }
    site.host.wait_for_slots(3);
    site.stop();
}

#[test]
fn the_log_includes_the_text_of_a_failure_that_bypassed_the_worker() {
    let mut site = SocketHost::new(1, &[], &[]);
    let mut caller = site.connect();
    assert!(text(caller.ask(b"n")).contains("0 failed"), "the connection is lent");
    assert_matches!(caller.ask(b"f"), Reply::Failed(70000, _));
    site.host
        .worker()
        .wait_for_stderr("request 2 has failed: code 70000: as you asked");
    drop(caller);
    site.stop();
}

#[test]
fn one_crash_counts_once_however_many_hits_it_ends() {
    let site = SocketHost::new(8, &[], &[]);
    let mut bystanders = [(); 7].map(|()| site.connect());
    for bystander in &mut bystanders {
        // The reply is far too long to complete while nothing reads it, so the request stays in progress.
        bystander.send(b"r99999999999\n");
        eventually("the start of a reply", || bystander.has_input().then_some(()));
    }
    site.connect().ask(b"x");
    for bystander in bystanders {
        bystander.finish_raw();
    }
    site.host.wait_for("the failures", |pong| {
        let worker = &pong.workers[0];
        assert_eq!(worker.processes.setback, None);
        let failures = worker.work.as_ref().and_then(|work| work.failures.as_ref());
        failures.is_some_and(|failures| failures.count >= 5)
    });
    site.stop();
}
