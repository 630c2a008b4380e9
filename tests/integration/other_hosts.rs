//! Clients that use slots on another host, either through that host's broker or directly over TCP.

use std::collections::BTreeSet;
use std::io::Write as _;

use rustix::process::{Pid, Signal, kill_process};
use support::cluster::Cluster;
use support::host::{AMPLE, Host, Process, eventually};

const NAMES: [&str; 3] = ["alpha", "beta", "gamma"];

/// Starts three hosts with one worker each, and waits until their brokers are connected.
fn serving(slots: u32, worker: &[&str]) -> Cluster {
    let mut cluster = Cluster::new(&NAMES);
    let count = slots.to_string();
    for host in &mut cluster.hosts {
        host.start_worker(&[&["--grace", "0s", "--slots", &count], worker].concat());
    }
    cluster.hosts.iter().for_each(|host| host.wait_for_slots(slots));
    cluster.wait_until_connected();
    cluster
}

fn open(host: &Host) -> String {
    // Use a long interval, because a client without a request tries another host if its own does not answer within one
    // interval.
    let opened = host.client(&["--open", "--interval", "2s"]).run().code(0);
    opened.text().trim_end().to_owned()
}

fn close(host: &Host, key: &str) {
    host.client(&["--close", key]).run().code(0);
}

fn host_of(key: &str) -> &str {
    key.split('/').next().unwrap_or_default()
}

/// Rule O6: a client prefers its own host, then any host with idle slots. It only joins a queue if all hosts are full.
#[test(wide("CPU time"))]
fn clients_of_a_full_host_use_idle_slots_of_other_hosts() {
    let cluster = serving(2, &["--builtin", "whoami"]);
    let alpha = &cluster.hosts[0];
    let mut keys: Vec<String> = (0..2).map(|_| open(alpha)).collect();
    assert!(
        keys.iter().all(|key| host_of(key) == "alpha"),
        "the client's own host first: {keys:?}"
    );
    // The clients run one at a time, so each picks a slot that is still idle.
    for _ in 0..4 {
        keys.push(open(alpha));
    }
    let count = |name: &str| keys.iter().filter(|key| host_of(key) == name).count();
    assert_eq!(NAMES.map(count), [2, 2, 2], "{keys:?}");
    let slots: BTreeSet<String> = keys
        .iter()
        .map(|key| {
            let reply = alpha.client(&["--hit", key, "who"]).run().code(0).text();
            reply.split(" thread").next().unwrap_or_default().to_owned()
        })
        .collect();
    assert_eq!(slots.len(), 6, "each Hit has its own slot: {slots:?}");
    let full = alpha.client(&["--wait", AMPLE, "x"]).run().code(5).wrote("");
    full.says(
        "no slot of pool default became free within --wait: 2 of 2 on this host are leased, with 0 clients ahead in the queue",
    );
    // This client waits in alpha's queue, and gets the slot that becomes free there.
    let waiting = alpha.client(&["--wait", "20s", "mine"]).start();
    alpha.wait_for("a client in the queue", |pong| pong.queued == 1);
    close(alpha, &keys[0]);
    assert!(waiting.wait().code(0).text().starts_with("alpha/w1/"));
    keys[1..].iter().for_each(|key| close(alpha, key));
    cluster.stop();
}

/// The handler fails if another handler is running on the same slot, which would mean that the slot was leased twice.
#[test(alone, wide("floods"))]
fn many_clients_of_all_hosts_share_all_slots() {
    let script = "mkdir $ROOM/${ZHIT_SLOT#*/} || exit 1; cat; rmdir $ROOM/${ZHIT_SLOT#*/}";
    let cluster = serving(2, &["--", "sh", "-c", script]);
    let clients: Vec<(String, Process)> = (0..60)
        .map(|number| {
            let host = &cluster.hosts[number % 3];
            let text = format!("client {number}");
            let started = host.client(&["--wait", "30s", &text]).start();
            (text, started)
        })
        .collect();
    for (text, client) in clients {
        client.wait().code(0).wrote(&format!("{text}\n"));
    }
    cluster.stop();
}

#[test(wide("real time"))]
fn a_client_without_a_broker_uses_another_host() {
    let mut cluster = Cluster::new(&NAMES);
    cluster.hosts[1].start_worker(&["--grace", "0s", "--builtin", "whoami"]);
    cluster.hosts[1].wait_for_slots(1);
    // Only beta has a broker. The client runs on gamma.
    let replies = cluster.hosts[2].client(&["a", "b"]).run().code(0).text();
    assert_eq!(replies.matches("beta/w1/1 thread").count(), 2, "{replies}");
    cluster.hosts[1].take_worker().end_by(Signal::TERM).code(0);
    cluster.hosts[1].wait_for_elected_broker_to_exit();
    let ended = cluster.hosts[2].client(&["--wait", "2s", "x"]).run().code(4).wrote("");
    ended
        .says("neither on this host at ")
        .says("nor on another host of the layout");
    cluster.stop();
}

#[test]
fn a_client_waits_in_the_queue_of_a_host_that_serves_its_pool() {
    let mut cluster = Cluster::new(&NAMES);
    cluster.hosts[0].start_worker(&["--grace", "0s", "--pool", "other", "--builtin", "hello"]);
    cluster.hosts[1].start_worker(&["--grace", "0s", "--builtin", "whoami"]);
    cluster.hosts[2].start_worker(&["--grace", "0s", "--pool", "third", "--builtin", "hello"]);
    cluster.hosts.iter().for_each(|host| host.wait_for_slots(1));
    cluster.wait_until_connected();
    let key = open(&cluster.hosts[0]);
    assert_eq!(host_of(&key), "beta");
    let waiting = cluster.hosts[0].client(&["--wait", "20s", "x"]).start();
    cluster.hosts[1].wait_for("a client in beta's queue", |pong| pong.queued == 1);
    close(&cluster.hosts[2], &key);
    assert!(waiting.wait().code(0).text().starts_with("beta/w1/1 "));
    cluster.stop();
}

#[test(wide("CPU time"))]
fn hits_on_other_hosts_can_be_held_used_and_closed() {
    let cluster = serving(1, &["--builtin", "whoami"]);
    let [alpha, beta, gamma] = [0, 1, 2].map(|at| &cluster.hosts[at]);
    let own = open(alpha);
    // Alpha is full, so this holder's Hit goes to beta or gamma.
    let zhit = env!("CARGO_BIN_EXE_zhit");
    let script = format!("echo $ZHIT_HIT; {zhit} client a; {zhit} client b");
    let held = alpha.client(&["--hold", "--", "sh", "-c", &script]).run().code(0);
    let text = held.text();
    let (name, replies) = text.split_once('\n').unwrap_or_default();
    assert_ne!(host_of(name), "alpha");
    assert_eq!(
        replies.matches(&format!("{}/w1/1 thread", host_of(name))).count(),
        2,
        "{replies}"
    );
    assert!(replies.ends_with("request 2\n"), "one Hit: {replies}");
    gamma.wait_for_slots(1);
    beta.wait_for_slots(1);
    let reply = gamma.client(&["--hit", &own, "x"]).run().code(0).text();
    assert!(reply.starts_with("alpha/w1/1 thread"), "{reply}");
    close(gamma, &own);
    alpha.wait_for_slots(1);
    cluster.stop();
}

/// The Hit is on beta, whose worker cannot watch the holder's process on alpha.
#[test(wide("real time"))]
fn a_hit_with_its_holder_on_another_host_survives_a_hung_broker() {
    let mut cluster = Cluster::new(&NAMES[..2]).with_short_silence();
    cluster.hosts[1].start_worker(&["--grace", "0s", "--builtin", "whoami"]);
    cluster.hosts[1].wait_for_slots(1);
    let (alpha, beta) = (&cluster.hosts[0], &cluster.hosts[1]);
    let ask = format!("{} client --route broker x", env!("CARGO_BIN_EXE_zhit"));
    let script = format!("{ask} && echo up > $ROOM/up; until [ -e $ROOM/go ]; do sleep 0.01; done; {ask}");
    let held = alpha.client(&["--hold", "--", "sh", "-c", &script]).start();
    alpha.wait_for_file("up");
    let broker = beta.elected_broker().expect("an elected broker");
    let pid = i32::try_from(broker).ok().and_then(Pid::from_raw).expect("a pid");
    kill_process(pid, Signal::STOP).expect("the broker runs");
    beta.wait_for("the next broker", |pong| pong.pid != broker && !pong.workers.is_empty());
    alpha.make_file("go");
    let replies = held.wait().code(0).strictly_quiet().text();
    assert!(replies.ends_with("request 2\n"), "one Hit: {replies}");
    beta.wait_for_slots(1);
    cluster.stop();
}

fn lines(from: usize, to: usize) -> String {
    (from..to).fold(String::new(), |all, number| format!("{all}{number:05}\n"))
}

/// Occupies alpha's only slot, then starts a client on alpha and sends its first line. Returns the key of the occupying
/// Hit, the client, and the index of the host that serves it.
fn client_on_other_host(cluster: &Cluster, route: &str) -> (String, Process, usize) {
    let own = open(&cluster.hosts[0]);
    // The client waits in alpha's queue until alpha learns that the other hosts have idle slots.
    let mut client = cluster.hosts[0]
        .client(&["--lines", "--route", route])
        .hold_stdin()
        .start();
    client
        .stdin
        .as_mut()
        .expect("stdin is a pipe")
        .write_all(b"first\n")
        .expect("a line");
    client.wait_for_stdout(6);
    let busy = |host: &&Host| {
        host.pong_now()
            .is_some_and(|pong| pong.workers.iter().any(|worker| worker.busy == 1))
    };
    let at = eventually("the host that serves the client", || {
        (1..3).find(|at| busy(&&cluster.hosts[*at]))
    });
    (own, client, at)
}

/// Kills the broker of the host that is serving a client. On the direct route the client does not need that broker. On
/// the broker route, it resumes its Hit through the new broker.
fn client_survives_death_of_other_broker(route: &str) {
    let cluster = serving(1, &["--builtin", "echo"]);
    let (own, mut client, at) = client_on_other_host(&cluster, route);
    let write = |client: &mut Process, text: &str| {
        let stdin = client.stdin.as_mut().expect("stdin is a pipe");
        stdin.write_all(text.as_bytes()).expect("lines");
    };
    write(&mut client, &lines(0, 500));
    let broker = cluster.hosts[at].elected_broker().expect("an elected broker");
    let broker = i32::try_from(broker).ok().and_then(Pid::from_raw).expect("a pid");
    kill_process(broker, Signal::KILL).expect("the broker runs");
    write(&mut client, &lines(500, 1000));
    client.wait_for_stdout(6 + 6000);
    drop(client.stdin.take());
    let ended = client.wait().code(0).quiet();
    assert_eq!(ended.text(), format!("first\n{}", lines(0, 1000)));
    cluster.hosts[at].wait_for_slots(1);
    close(&cluster.hosts[0], &own);
    cluster.stop();
}

#[test(wide("CPU time"))]
fn a_client_on_the_direct_route_survives_the_other_hosts_broker() {
    client_survives_death_of_other_broker("direct");
}

#[test(wide("CPU time"))]
fn a_client_on_the_broker_route_survives_the_other_hosts_broker() {
    client_survives_death_of_other_broker("broker");
}
