//! A listener on a machine without a broker, whose callers use other hosts.

use std::fs;

use rustix::process::Signal;
use support::cluster::Cluster;
use support::host::{Host, eventually, signal, wait_until_asleep};
use support::site::{Client, SocketHost, text};

const HOSTS: [&str; 3] = ["alpha", "beta", "web"];

/// Starts two hosts with one slot each, and a listener on a third machine.
fn start(listener: &[&str]) -> (Cluster, SocketHost) {
    start_in(Cluster::new(&HOSTS), listener)
}

fn start_in(mut cluster: Cluster, listener: &[&str]) -> (Cluster, SocketHost) {
    let web = cluster.hosts.pop().expect("a host");
    for host in &mut cluster.hosts {
        host.start_worker(&["--slots", "1", "--builtin", "whoami"]);
        host.wait_for_slots(1);
    }
    cluster.wait_until_connected();
    let site = SocketHost::of(web, &[&["--wait", "1h"], listener].concat());
    (cluster, site)
}

fn served_caller(site: &SocketHost) -> Client {
    let mut caller = site.connect();
    text(caller.ask(b"x"));
    caller
}

/// Rule Q3: a host whose workers have exited delays no caller. The listener's interval is so long that a caller sent to
/// the stopped broker would be stuck there.
#[test(wide("CPU time"))]
fn no_caller_asks_a_host_whose_worker_has_ended() {
    // Keep the default timing. The listener contacts each broker only once, and a broker forgets a listener after
    // twenty intervals, as set in the layout.
    let cluster = Cluster::new(&HOSTS).with_default_timing();
    let (mut cluster, site) = start_in(cluster, &["--interval", "1h", "--patience", "1h"]);
    drop([served_caller(&site), served_caller(&site)]);
    let beta = &mut cluster.hosts[1];
    let broker = beta.elected_broker().expect("a broker");
    // This worker keeps the broker from exiting.
    beta.start_worker(&["--pool", "other", "--slots", "1", "--builtin", "whoami"]);
    beta.wait_for("both workers", |pong| pong.workers.len() == 2);
    beta.take_first_worker().end_by(Signal::TERM);
    beta.wait_for("one worker", |pong| pong.workers.len() == 1);
    // Wait for the broker to tell the listener, which happens over a different connection.
    wait_until_asleep(&[broker, site.listener.pid()]);
    beta.worker().signal(Signal::STOP);
    signal(broker, Signal::STOP);
    for _ in 0..20 {
        assert!(text(site.connect().ask(b"x")).starts_with("alpha/"));
    }
    signal(broker, Signal::CONT);
    beta.worker().signal(Signal::CONT);
    site.stop();
    cluster.stop();
}

/// Of the nine callers, two get slots, three wait at the brokers, and four wait in the listener.
#[test(wide("CPU time"))]
fn the_load_counts_each_caller_once_wherever_it_waits() {
    let (cluster, site) = start(&["--limit", "5"]);
    let load_of = |host: &Host| {
        let metrics = host.zhit(&["ping", "--format", "prometheus"]).run().text();
        let value = metrics
            .lines()
            .find_map(|line| line.strip_prefix("zhit_load{pool=\"default\"} "));
        value?.parse::<usize>().ok()
    };
    let wait_for_load = |callers| {
        eventually("the load", || {
            cluster
                .hosts
                .iter()
                .map(load_of)
                .sum::<Option<usize>>()
                .filter(|load| *load == callers)
        });
    };
    let mut callers = Vec::new();
    for _ in 0..9 {
        let mut caller = site.connect();
        caller.send(b"x");
        callers.push(caller);
        wait_for_load(callers.len());
    }
    drop(callers);
    wait_for_load(0);
    site.stop();
    cluster.stop();
}

#[test]
fn an_idle_listener_says_that_a_host_refuses_its_key() {
    let mut cluster = Cluster::with_keys(&["alpha", "web"]);
    let web = cluster.hosts.pop().expect("a host");
    let layout = fs::read_to_string(&cluster.layout).unwrap();
    fs::write(&cluster.layout, layout.replace("  web: {", "# web: {")).unwrap();
    cluster.hosts[0].start_broker(&[]);
    fs::write(&cluster.layout, layout).unwrap();
    let mut site = SocketHost::of(web, &[]);
    site.listener.wait_for_stderr("alpha does not know your key");
    site.stop();
    cluster.stop();
}
