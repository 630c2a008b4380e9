//! The steps in the manual for replacing a key, and for adding, replacing and retiring a host.

use std::fs;
use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::thread;

use rustix::process::Signal;
use rustls::StreamOwned;
use support::cluster::{Cluster, addresses, broker_log};
use support::host::{Process, eventually};
use support::site::{Client, Reply, text};

use super::copies::{HEAD, Machine};
use super::{LONG, start_in_room};
use crate::sockets::tls::Tls;

const POOLS: &str =
    "pools: {default: {handler: [sh, -c, 'printf $ZHIT_HOST'], slots: 8}, far: {handler: [cat], slots: 8}}\n";

pub(super) fn listen(machine: &Machine, arguments: &str) -> Process {
    let mut listener = start_in_room(&machine.host, &format!("listen --wait {LONG} {arguments}"));
    listener.wait_for_stderr("is a Hit");
    listener
}

fn connect(machine: &Machine, socket: &str) -> Client {
    Client::connect(&machine.host.room().join(socket))
}

/// Sends `x` to an echo, and returns whether it came back. Otherwise the listener has ended the Hit.
pub(super) fn is_echoed_over_tls(tls: &Tls, address: &str) -> bool {
    let mut stream = StreamOwned::new(tls.client(), TcpStream::connect(address).unwrap());
    stream.write_all(b"E\0\0\0\x01x").unwrap();
    let mut frame = [0; 6];
    stream.read_exact(&mut frame).unwrap();
    matches!(&frame, b"D\0\0\0\x01x" | b"E\0\0\0\x01x")
}

/// Callers that keep opening Hits, each of which must succeed.
#[derive(Default)]
struct Load {
    served: [AtomicU32; 4],
    is_over: AtomicBool,
}

/// Ends the load even if the test fails.
struct Running<'a>(&'a Load);

impl Drop for Running<'_> {
    fn drop(&mut self) {
        self.0.is_over.store(true, Ordering::Relaxed);
    }
}

impl Running<'_> {
    /// Waits until each caller has had Hits that began after this call.
    fn wait_for_hits(&self, what: &str) {
        for served in &self.0.served {
            let before = served.load(Ordering::Relaxed);
            eventually(what, || (served.load(Ordering::Relaxed) >= before + 3).then_some(()));
        }
    }
}

/// beta gets a new key. Its listeners use the pool `far` on alpha, and the guest's listener uses beta's pool.
#[test(wide("real time"))]
fn replacing_a_key_needs_no_signal_for_listeners_and_loses_no_hit() {
    let [mut alpha, mut beta, web] = ["alpha", "beta", "web"].map(Machine::new);
    let at = addresses(&["alpha", "beta", "tls"]);
    let first = format!(
        "{HEAD}{}{}access: {{web: {{key: {}, pools: [default, far]}}}}\n{POOLS}",
        alpha.entry("alpha", &at[0]),
        beta.entry("beta", &at[1]),
        web.key
    );
    for machine in [&alpha, &beta, &web] {
        machine.receive(&first);
    }
    alpha.host.start_worker(&["--pool", "far"]);
    beta.host.start_worker(&[]);
    alpha.sh(&format!("zhit ping --wait-ready {LONG} --workers 2")).code(0);
    let tls = Tls::new(&beta.host.room()).unwrap();
    let mut of_guest = listen(&web, "web.sock --pool default");
    let others = [
        listen(&beta, "far.sock --pool far"),
        listen(&beta, &format!("{} --pool far {}", at[2], tls.listener_flags.join(" "))),
        // The only slot of this server will be taken, so that its callers need alpha.
        start_in_room(
            &beta.host,
            &format!("serve --listen serve.sock --pool far --wait {LONG} --slots 1 --per-request -- cat"),
        ),
    ];
    beta.sh(&format!(
        "zhit client --pool far --on beta --wait {LONG} --ttl {LONG} --open >key"
    ))
    .code(0);
    let mut long_hit = connect(&beta, "far.sock");
    let sockets = [
        web.host.room().join("web.sock"),
        beta.host.room().join("far.sock"),
        beta.host.room().join("serve.sock"),
    ];
    let load = Load::default();
    thread::scope(|scope| {
        let running = Running(&load);
        for (index, served) in load.served.iter().enumerate() {
            let (load, sockets, tls, at) = (&load, &sockets, &tls, &at);
            scope.spawn(move || {
                while !load.is_over.load(Ordering::Relaxed) {
                    match sockets.get(index) {
                        Some(socket) => assert_ne!(text(Client::connect(socket).ask(b"x")), ""),
                        None => assert!(is_echoed_over_tls(tls, &at[2])),
                    }
                    served.fetch_add(1, Ordering::Relaxed);
                }
            });
        }
        let mut keep_going = |what: &str| {
            running.wait_for_hits(what);
            // After enough requests, this Hit has a direct connection to its slot.
            (0..20).for_each(|_| assert_eq!(text(long_hit.ask(b"x")), "x", "{what}"));
        };
        let reload = |alpha: &Machine, flag: &str| {
            alpha
                .sh(&format!("zhit reload --all --layout-only --wait {LONG} {flag}"))
                .code(0)
        };
        keep_going("Hits with the old key");

        let new = beta.sh("zhit keygen --out new").code(0).text().trim_end().to_owned();
        let both = first.replace(&beta.key, &format!("[{new}, {}]", beta.key));
        for machine in [&alpha, &beta, &web] {
            machine.receive(&both);
        }
        reload(&alpha, "");
        of_guest.wait_for_stderr("new address or keys for beta");
        keep_going("Hits while both keys are listed");

        fs::rename(beta.host.room().join("new"), beta.key_file()).unwrap();
        beta.sh("zhit broker --stop").code(0);
        let restarts = reload(&alpha, "--no-strict").text();
        assert_eq!(restarts.matches("needs a restart").count(), 2, "{restarts}");
        assert!(
            restarts
                .lines()
                .all(|line| !line.contains("listener") || line.ends_with("done"))
        );
        keep_going("Hits with the new broker");

        beta.host.start_worker(&[]);
        beta.host.wait_for("the new worker", |pong| pong.workers.len() == 3);
        beta.host.take_first_worker().end_by(Signal::TERM).code(0);
        let last = first.replace(&beta.key, &new);
        for machine in [&alpha, &beta, &web] {
            machine.receive(&last);
        }
        // The worker of `zhit serve` still needs its restart.
        reload(&alpha, "--no-strict");
        eventually("the guest's second change", || {
            (of_guest.times_said("keys for beta") == 2).then_some(())
        });
        keep_going("Hits with only the new key");
    });
    drop(long_hit);
    beta.sh("zhit client --close $(cat key)").code(0);
    for listener in others.into_iter().chain([of_guest]) {
        listener.end_by(Signal::TERM).code(0);
    }
    for machine in [alpha, beta, web] {
        machine.host.stop();
    }
}

#[test(wide("real time"))]
fn only_a_guests_listener_with_the_flag_follows_a_new_key_and_it_loses_no_hit() {
    let [mut alpha, web] = ["alpha", "web"].map(Machine::new);
    let host = alpha.entry("alpha", &addresses(&["alpha"])[0]);
    let layout = |keys: &str| format!("{HEAD}{host}access: {{web: {{key: {keys}, pools: [default]}}}}\n{POOLS}");
    alpha.receive(&layout(&web.key));
    web.receive(&layout(&web.key));
    alpha.host.start_worker(&[]);
    alpha.host.wait_for_slots(8);
    let mut follower = listen(&web, "web.sock --follow-layout");
    let mut plain = listen(&web, "plain.sock");
    let (socket, load) = (web.host.room().join("web.sock"), Load::default());
    let mut long_hit = Client::connect(&socket);
    thread::scope(|scope| {
        let running = Running(&load);
        for served in &load.served {
            let (load, socket) = (&load, &socket);
            scope.spawn(move || {
                while !load.is_over.load(Ordering::Relaxed) {
                    assert_eq!(text(Client::connect(socket).ask(b"x")), "alpha");
                    served.fetch_add(1, Ordering::Relaxed);
                }
            });
        }
        let mut keep_going = |what: &str| {
            running.wait_for_hits(what);
            (0..20).for_each(|_| assert_eq!(text(long_hit.ask(b"x")), "alpha", "{what}"));
        };
        let reload = |keys: &str| {
            alpha.receive(&layout(keys));
            alpha
                .sh(&format!("zhit reload --all --layout-only --wait {LONG}"))
                .code(0);
        };
        let keygen = |file: &str| {
            web.sh(&format!("zhit keygen --out {file}"))
                .code(0)
                .text()
                .trim_end()
                .to_owned()
        };
        keep_going("Hits with the old key");

        let (new, spare) = (keygen("new"), keygen("spare"));
        let both = format!("[{new}, {}]", web.key);
        reload(&both);
        fs::rename(web.host.room().join("new"), web.key_file()).unwrap();
        // The spare key of alpha gives both listeners a change to log.
        web.receive(&layout(&both).replace(&alpha.key, &format!("[{}, {spare}]", alpha.key)));
        follower.wait_for_stderr(&format!("key is now {new}"));
        plain.wait_for_stderr("follows its layout file: new address or keys for alpha\n");
        keep_going("Hits while both keys are listed");

        reload(&new);
        keep_going("Hits with only the new key");
    });
    drop(long_hit);
    for listener in [follower, plain] {
        listener.end_by(Signal::TERM).code(0);
    }
    alpha.host.stop();
}

#[test(wide("real time"))]
fn a_hosts_listener_keeps_its_key_until_the_layout_lists_the_new_one_but_still_revokes_guests() {
    let [mut alpha, mut beta, web] = ["alpha", "beta", "web"].map(Machine::new);
    let at = addresses(&["alpha", "beta", "tls"]);
    let hosts = [alpha.entry("alpha", &at[0]), beta.entry("beta", &at[1])].concat();
    let without_guest = format!("{HEAD}{hosts}{POOLS}");
    let access = format!("access: {{web: {{key: {}, pools: [far]}}}}\n", web.key);
    alpha.receive(&without_guest);
    beta.receive(&format!("{without_guest}{access}"));
    alpha.host.start_worker(&["--pool", "far"]);
    beta.host.start_worker(&[]);
    alpha.sh(&format!("zhit ping --wait-ready {LONG} --workers 2")).code(0);
    let tls = Tls::new(&beta.host.room()).unwrap();
    let mut listeners = [
        listen(&beta, "far.sock --pool far"),
        listen(&beta, &format!("{} --pool far {}", at[2], tls.listener_flags.join(" "))),
    ];
    beta.host.wait_for("the listeners", |pong| {
        pong.state.as_ref().unwrap().listeners.len() == 2
    });
    assert!(is_echoed_over_tls(&tls, &at[2]));

    let new = beta.sh("zhit keygen --out new").code(0).text().trim_end().to_owned();
    fs::rename(beta.host.room().join("new"), beta.key_file()).unwrap();
    beta.receive(&without_guest);
    let reload = format!("zhit reload --all --layout-only --no-strict --json --wait {LONG}");
    for _ in 0..2 {
        let report = alpha.sh(&reload).text();
        assert_eq!(report.matches("keeps its old key").count(), 2, "{report}");
        assert_eq!(text(connect(&beta, "far.sock").ask(b"x")), "x");
        assert!(!is_echoed_over_tls(&tls, &at[2]));
    }

    let both = without_guest.replace(&beta.key, &format!("[{new}, {}]", beta.key));
    alpha.receive(&both);
    beta.receive(&both);
    let report = alpha.sh(&reload).code(0).text();
    assert!(!report.contains("keeps its old key"), "{report}");
    let log = broker_log(&beta.host);
    assert_eq!(log.matches("listening for other hosts").count(), 1, "{log}");
    listeners[0].wait_for_stderr(&format!("key is now {new}"));
    assert_eq!(text(connect(&beta, "far.sock").ask(b"x")), "x");
    for listener in listeners {
        listener.end_by(Signal::TERM).code(0);
    }
    alpha.host.stop();
    beta.host.stop();
}

/// The guest has a worker of its own, so its broker passes on a local reload.
#[test(wide("real time"))]
fn a_guests_listener_adopts_a_key_that_its_layout_does_not_list() {
    let [alpha, mut web] = ["alpha", "web"].map(Machine::new);
    let hosts = alpha.entry("alpha", &addresses(&["alpha"])[0]);
    web.receive(&format!("{HEAD}{hosts}{POOLS}"));
    web.host.start_worker(&[]);
    web.host.wait_for_slots(8);
    let mut listener = listen(&web, "web.sock");
    web.host.wait_for("the listener", |pong| {
        !pong.state.as_ref().unwrap().listeners.is_empty()
    });
    let new = web.sh("zhit keygen --out new").code(0).text().trim_end().to_owned();
    fs::rename(web.host.room().join("new"), web.key_file()).unwrap();
    web.sh(&format!("zhit reload --layout-only --no-strict --wait {LONG}"))
        .code(0);
    listener.wait_for_stderr(&format!("key is now {new}"));
    listener.end_by(Signal::TERM).code(0);
    web.host.stop();
}

#[test(wide("real time"))]
fn a_guests_listener_follows_the_hosts_that_are_added_replaced_and_retired_but_no_broken_file() {
    let [mut alpha, mut beta, mut next_beta, web] = ["alpha", "beta", "beta", "web"].map(Machine::new);
    let at = addresses(&["alpha", "beta", "next"]);
    let layout = |hosts: &[&str]| {
        format!(
            "{HEAD}{}access: {{web: {{key: {}, pools: [default]}}}}\n{POOLS}",
            hosts.concat(),
            web.key
        )
    };
    let entries = [
        alpha.entry("alpha", &at[0]),
        beta.entry("beta", &at[1]),
        next_beta.entry("beta", &at[2]),
    ];
    let start = |machine: &mut Machine| {
        machine.sh("zhit check").code(0).quiet();
        machine.host.start_worker(&[]);
        machine.host.wait_for_slots(8);
    };
    let reload = "zhit reload --all --layout-only --strict";
    for machine in [&alpha, &web] {
        machine.receive(&layout(&[&entries[0]]));
    }
    start(&mut alpha);
    let mut listener = listen(&web, "web.sock");
    let mut running = connect(&web, "web.sock");
    assert_eq!(text(running.ask(b"x")), "alpha");
    let is_served_by = |host: &str| {
        eventually(host, || {
            (text(connect(&web, "web.sock").ask(b"x")) == host).then_some(())
        });
    };

    let other_cluster = layout(&[&entries[1]]).replacen("default", "other", 1);
    for (file, cause) in [
        (Some("hosts: ["), "layout.yaml:"),
        (Some("cluster: default\n"), "it has no hosts"),
        (Some(other_cluster.as_str()), "it is for cluster other"),
        (None, "cannot read the layout"),
    ] {
        match file {
            Some(text) => web.receive(text),
            None => fs::remove_file(&web.layout).unwrap(),
        }
        listener.wait_for_stderr(cause);
        assert_eq!(text(connect(&web, "web.sock").ask(b"x")), "alpha");
    }

    for machine in [&alpha, &beta, &web] {
        machine.receive(&layout(&[&entries[0], &entries[1]]));
    }
    start(&mut beta);
    alpha.sh(reload).code(0).quiet();
    listener.wait_for_stderr("added beta");
    is_served_by("beta");

    alpha.sh("zhit drain beta --strict").code(0);
    beta.host.stop();
    let replaced = layout(&[&entries[0], &entries[2]]);
    for machine in [&alpha, &next_beta, &web] {
        machine.receive(&replaced);
    }
    start(&mut next_beta);
    alpha.sh(reload).code(0).quiet();
    listener.wait_for_stderr("new address or keys for beta");
    is_served_by("beta");
    assert_eq!(running.ask(b"x"), Reply::Answer(b"alpha".to_vec()));
    drop(running);

    next_beta.sh("zhit drain alpha --strict").code(0);
    alpha.host.stop();
    for machine in [&next_beta, &web] {
        machine.receive(&layout(&[&entries[2]]));
    }
    next_beta.sh(reload).code(0).quiet();
    listener.wait_for_stderr("removed alpha");
    is_served_by("beta");
    listener.end_by(Signal::TERM).code(0);
    next_beta.host.stop();
}

#[test(wide("real time"))]
fn a_guests_listener_that_does_not_follow_only_reports_a_staged_layout() {
    let [mut alpha, web] = ["alpha", "web"].map(Machine::new);
    let at = addresses(&["alpha", "next"]);
    let access = format!("access: {{web: {{key: {}, pools: [default]}}}}\n", web.key);
    let [now, staged] = [0, 1].map(|index| format!("{HEAD}{}{access}{POOLS}", alpha.entry("alpha", &at[index])));
    alpha.receive(&now);
    web.receive(&now);
    alpha.host.start_worker(&[]);
    alpha.host.wait_for_slots(8);
    let mut listener = listen(&web, "web.sock --no-follow-layout");
    assert_eq!(text(connect(&web, "web.sock").ask(b"x")), "alpha");
    web.receive(&staged);
    listener.wait_for_stderr("the layout file has changed (new address or keys for alpha)");
    assert_eq!(text(connect(&web, "web.sock").ask(b"x")), "alpha");
    listener.end_by(Signal::TERM).code(0);
    alpha.host.stop();
}

#[test]
fn a_reload_that_names_a_private_pool_revokes_the_guests_of_its_tls_listener() {
    let [alpha, web] = ["alpha", "web"].map(Machine::new);
    let at = addresses(&["alpha", "tls"]);
    let closed = format!("{HEAD}{}", alpha.entry("alpha", &at[0]));
    alpha.receive(&format!(
        "{closed}access: {{web: {{key: {}, operator: true}}}}\n",
        web.key
    ));
    let tls = Tls::new(&alpha.host.room()).unwrap();
    let flags = tls.listener_flags.join(" ");
    let mut serve = start_in_room(
        &alpha.host,
        &format!(
            "serve --listen {} {flags} --no-follow-layout --per-request -- cat",
            at[1]
        ),
    );
    serve.wait_for_stderr("ready on");
    alpha.host.wait_for("the listener", |pong| {
        !pong.state.as_ref().unwrap().listeners.is_empty()
    });
    alpha.receive(&closed);
    let skipped = alpha.sh("zhit reload --all --layout-only --json").code(3);
    assert!(skipped.text().contains(r#""old_keys":["alpha"]"#), "{skipped:?}");
    assert!(is_echoed_over_tls(&tls, &at[1]));
    let advice = skipped.stderr.split_once("to reload it, run ").unwrap().1;
    alpha.sh(advice.lines().next().unwrap()).code(0);
    assert!(!is_echoed_over_tls(&tls, &at[1]));
    serve.end_by(Signal::TERM).code(0);
    alpha.host.stop();
}

#[test]
fn check_fails_for_a_key_or_a_certificate_that_this_host_cannot_use() {
    let [alpha, other] = ["alpha", "other"].map(Machine::new);
    let directory = alpha.layout.parent().unwrap();
    let listen = "{address: '127.0.0.1:7000', tls_cert: tls-cert, tls_key: tls-key, tls_clients: tls-clients}";
    let entry = alpha.entry("alpha", "127.0.0.1:7420");
    let layout = format!("{HEAD}{entry}pools: {{web: {{handler: [cat], listen: {listen}}}}}\n");
    alpha.receive(&layout);
    alpha
        .sh("zhit check")
        .code(3)
        .says("listener of pool web cannot start")
        .says("tls-key");
    Tls::new(directory).unwrap();
    alpha.sh("zhit check").code(0).quiet();
    // The files are looked up where the new layout will be installed.
    fs::write(
        alpha.host.room().join("new.yaml"),
        layout.replace(&alpha.key, &other.key),
    )
    .unwrap();
    let ended = alpha
        .sh("zhit check new.yaml --no-strict")
        .code(0)
        .says(&format!("has the key {}", alpha.key));
    assert_eq!(ended.stderr.lines().count(), 1, "{ended:?}");
    let flag = format!("--key {}", other.key_file().display());
    alpha.sh(&format!("zhit check new.yaml {flag}")).code(0).quiet();

    Tls::new(&other.host.room()).unwrap();
    fs::copy(other.host.room().join("tls-key"), directory.join("tls-key")).unwrap();
    fs::remove_file(alpha.key_file()).unwrap();
    let ended = alpha.sh("zhit check").code(3);
    ended
        .says("the certificate is for another key")
        .says("cannot find the secret key of alpha");
    // A workstation needs none of these files.
    other.receive(&layout);
    other.sh("zhit check").code(0).quiet();
}

/// The kernel accepts connections for a frozen broker, and resets them when it dies.
#[test(wide("real time"))]
fn a_broker_that_dies_during_the_handshake_has_not_refused_access() {
    for has_keys in [false, true] {
        let names = ["alpha", "beta"];
        let mut cluster = if has_keys {
            Cluster::with_keys(&names)
        } else {
            Cluster::new(&names)
        };
        cluster.hosts[1].start_broker(&[]).signal(Signal::STOP);
        let mut client = cluster.hosts[0]
            .client(&["-v", "--on", "beta", "--wait", "2s", "x"])
            .start();
        client.wait_for_stderr("connecting to the broker of beta");
        // Linux writes addresses in hexadecimal, with the bytes reversed. 01 means "established".
        let layout = zhit::layout::parse("layout", &fs::read_to_string(&cluster.layout).unwrap(), None).unwrap();
        let SocketAddr::V4(address) = layout.remotes()["beta"].address.addresses().unwrap()[0] else {
            panic!("the tests use IPv4");
        };
        let peer = format!(
            "{:08X}:{:04X} 01",
            u32::from_ne_bytes(address.ip().octets()),
            address.port()
        );
        eventually("the handshake", || {
            (fs::read_to_string("/proc/net/tcp").unwrap().contains(&peer) || !client.is_running()).then_some(())
        });
        cluster.hosts[1].take_broker().end_by(Signal::KILL);
        client.wait().code(4);
    }
}
