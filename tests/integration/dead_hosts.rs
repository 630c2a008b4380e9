//! Commands reach the live hosts no matter how many others are down, and do not report stale errors.

use std::fs;
use std::io::ErrorKind;
use std::net::{TcpListener, TcpStream};
use std::path::PathBuf;
use std::time::Duration;

use rustix::process::Signal;
use support::cluster::{Cluster, addresses, layout};
use support::host::{Host, eventually};

/// Enough hosts that waiting half a second for each would make any of the commands time out.
const DEAD_HOSTS: usize = 199;

/// A layout with many hosts, of which only the last has a worker.
struct MostlyDead {
    layout: PathBuf,
    addresses: Vec<String>,
    living: Host,
    laptop: Host,
}

impl MostlyDead {
    fn new() -> Self {
        let names: Vec<String> = (0..=DEAD_HOSTS).map(|number| format!("node{number:03}")).collect();
        let names: Vec<&str> = names.iter().map(String::as_str).collect();
        let addresses = addresses(&names);
        let file = tempfile::tempdir().unwrap().keep().join("layout.yaml");
        fs::write(&file, layout(&names, &addresses)).unwrap();
        let mut living = Host::of_cluster(names[DEAD_HOSTS], &file, None);
        living.start_worker(&["--on-broadcast", "echo done", "--", "cat"]);
        living.wait_for_slots(1);
        Self {
            addresses,
            living,
            laptop: Host::of_cluster("laptop", &file, None),
            layout: file,
        }
    }

    #[track_caller]
    fn assert_is_found(&self) {
        self.laptop.client(&["--wait", "20s", "hello"]).run().code(0);
        let answers = self.laptop.zhit(&["broadcast", "--to", "node0*,node199", "x"]);
        assert!(answers.run().code(3).text().contains("node199/w1: done"));
        let table = self.laptop.zhit(&["ping"]).run().code(3).text();
        let is_ok = |line: &str| line.starts_with("node199") && line.ends_with("ok");
        assert!(table.lines().any(is_ok), "{table}");
        assert!(table.contains(&format!("(address {})", self.addresses[0])), "{table}");
    }
}

/// Opens a port whose accept queue is full, so that the kernel drops new connection attempts.
fn dropping_port(address: &str) -> (TcpListener, TcpStream) {
    let port = TcpListener::bind(address).unwrap();
    rustix::net::listen(&port, 0).unwrap();
    let queued = TcpStream::connect(address).unwrap();
    (port, queued)
}

#[test(wide("real time"))]
fn commands_find_one_live_host_among_many_that_refuse_connections() {
    let site = MostlyDead::new();
    site.assert_is_found();
    site.living.stop();
}

#[test(wide("real time"))]
fn commands_find_one_live_host_among_many_that_drop_packets() {
    let site = MostlyDead::new();
    let mut ports = Vec::new();
    // Stop the live broker meanwhile, so that its own connections do not fill the accept queues first.
    site.living.while_stopped(|| {
        let dead = &site.addresses[..DEAD_HOSTS];
        ports.extend(dead.iter().map(|address| dropping_port(address)));
    });
    let address = site.addresses[0].parse().unwrap();
    let attempt = TcpStream::connect_timeout(&address, Duration::from_millis(50));
    assert_eq!(attempt.unwrap_err().kind(), ErrorKind::TimedOut);
    site.assert_is_found();
    site.living.stop();
}

#[test(wide("real time"))]
fn commands_find_one_live_host_among_many_that_are_frozen() {
    let site = MostlyDead::new();
    let bind = |address| TcpListener::bind(address).unwrap();
    let _ports: Vec<TcpListener> = site.addresses[..DEAD_HOSTS].iter().map(bind).collect();
    site.assert_is_found();
    site.living.stop();
}

#[test(wide("real time"))]
fn queued_clients_search_again_when_their_host_dies() {
    let site = MostlyDead::new();
    site.living.stop();
    let mut first = Host::of_cluster("node000", &site.layout, None);
    first.start_broker(&[]);
    let clients = [(); 3].map(|()| site.laptop.client(&["--wait", "20s", "hello"]).start());
    first.wait_for("the queue", |pong| pong.queued == 3);
    first.take_broker().end_by(Signal::KILL);
    let mut second = Host::of_cluster("node100", &site.layout, None);
    second.start_worker(&["--", "cat"]);
    for client in clients {
        client.wait().code(0);
    }
    second.stop();
}

#[test(wide("real time"))]
fn a_broadcast_reaches_named_hosts_through_the_only_one_that_knows_its_key() {
    let names = ["main", "web1", "web2", "web3", "web4", "web5", "web6", "web7"];
    let mut cluster = Cluster::with_keys(&names).with_default_timing();
    let laptop = Host::of_cluster("laptop", &cluster.layout, None);
    let key = laptop.zhit(&["keygen"]).run().code(0).text();
    let access = format!("access: {{laptop: {{key: {}, operator: true}}}}\n", key.trim());
    for (name, host) in names.iter().zip(&mut cluster.hosts).rev() {
        if *name == "main" {
            fs::write(&cluster.layout, fs::read_to_string(&cluster.layout).unwrap() + &access).unwrap();
        }
        host.start_worker(&["--on-broadcast", "echo done", "--", "cat"]);
        host.wait_for_slots(1);
    }
    cluster.wait_until_connected();
    laptop
        .zhit(&["broadcast", "--to", "web*", "x"])
        .run()
        .code(0)
        .says("7 ok");
    cluster.stop();
}

#[test]
fn a_command_for_a_live_host_connects_to_no_other_host() {
    let mut cluster = Cluster::new(&["alpha", "beta"]);
    cluster.hosts[1].start_worker(&["--on-broadcast", "echo done", "--", "cat"]);
    cluster.hosts[1].wait_for_slots(1);
    let text = fs::read_to_string(&cluster.layout).unwrap();
    let decoy = TcpListener::bind(&addresses(&["aaa"])[0]).unwrap();
    decoy.set_nonblocking(true).unwrap();
    let file = cluster.layout.with_extension("laptop");
    let entry = format!("hosts:\n  aaa: {}\n", decoy.local_addr().unwrap());
    fs::write(&file, text.replace("hosts:\n", &entry)).unwrap();
    let laptop = Host::of_cluster("laptop", &file, None);
    laptop.zhit(&["ping", "beta", "--wait", "1m"]).run().code(0);
    laptop.zhit(&["broadcast", "--to", "beta", "x"]).run().code(0);
    assert_eq!(decoy.accept().unwrap_err().kind(), ErrorKind::WouldBlock);
    cluster.stop();
}

#[test(wide("real time"))]
fn the_wrong_key_diagnosis_is_dropped_once_the_host_stops() {
    let mut cluster = Cluster::with_keys(&["alpha", "beta"]).with_short_silence();
    let other = Cluster::with_keys(&["beta"]);
    let key_of = |cluster: &Cluster| cluster.hosts.last().unwrap().zhit(&["keygen", "-y"]).run().text();
    let text = fs::read_to_string(&cluster.layout).unwrap();
    cluster.hosts[1].start_broker(&[]);
    fs::write(
        &cluster.layout,
        text.replace(key_of(&cluster).trim(), key_of(&other).trim()),
    )
    .unwrap();
    cluster.hosts[0].start_broker(&[]);
    let beta = cluster.hosts[1].take_broker();
    let says = |words: &str| {
        let table = cluster.hosts[0].zhit(&["ping"]).run().text();
        table.contains(words).then_some(table)
    };
    let table = eventually("the wrong key", || says("beta answers, but not with the key"));
    assert!(table.contains("  not reached\n  beta: not reached: "), "{table}");
    beta.end_by(Signal::TERM).code(0);
    eventually("a current diagnosis", || says("has never answered"));
    cluster.stop();
}
