//! With `--min-processes`, idle servers go to sleep (exit) and are woken (restarted) when callers need them.

use std::path::Path;

use rustix::process::Signal;
use support::cluster::Cluster;
use support::host::{Host, NEVER, eventually};
use support::site::{Client, SocketHost, listen, server, text};
use zhit_core::protocol::message::{Demand, Pong};

/// Worker flags that put idle servers to sleep quickly. A starting server fails if the file `full` exists, and blocks
/// while `slow` exists.
fn flags(processes: &'static str, minimum: &'static str) -> Vec<&'static str> {
    let script = "[ -e $ROOM/full ] && exit 7; while [ -e $ROOM/slow ]; do sleep 0.01; done; exec \"$0\"";
    let shrinking = [
        "--processes",
        processes,
        "--min-processes",
        minimum,
        "--shrink-after",
        "50ms",
    ];
    let server = [
        "--grace",
        NEVER,
        "--broadcast-to-server",
        "--server",
        "--",
        "sh",
        "-c",
        script,
        server(),
    ];
    [&shrinking[..], &server].concat()
}

fn sum(pong: &Pong, value: fn(&Demand) -> u32) -> u32 {
    let all = pong
        .workers
        .iter()
        .filter_map(|worker| worker.processes.demand.as_deref());
    all.map(value).sum()
}

/// Waits until `asleep` servers are asleep and their processes have exited.
fn wait_for_sleep(host: &Host, asleep: u32) {
    host.wait_for("sleeping servers", |pong| {
        let processes: usize = pong.workers.iter().map(|worker| worker.processes.list.len()).sum();
        sum(pong, |demand| demand.asleep) == asleep && processes == sum(pong, |demand| demand.running) as usize
    });
}

fn pong(host: &Host) -> Pong {
    eventually("an answer of the broker", || host.pong_now())
}

fn starts(host: &Host) -> u64 {
    let pong = pong(host);
    let histories = pong
        .workers
        .iter()
        .filter_map(|worker| worker.processes.history.as_ref());
    histories.map(|history| history.starts).sum()
}

/// Asks which process is serving `client`, and returns the client with that pid.
fn caller(mut client: Client) -> (Client, String) {
    let pid = text(client.ask(b"i"));
    (client, pid)
}

#[test]
fn a_server_wakes_for_a_caller_and_exits_after_it() {
    let mut host = Host::new();
    host.start_worker(&flags("1", "0"));
    wait_for_sleep(&host, 1);
    let site = SocketHost::of(host, &["--wait", NEVER]);
    let (open, pid) = caller(site.connect());
    wait_for_sleep(&site.host, 0);
    drop(open);
    wait_for_sleep(&site.host, 1);
    assert!(!Path::new("/proc").join(pid).exists());
    site.stop();
}

#[test(wide("real time"))]
fn one_caller_wakes_one_server_of_three_workers_and_a_broadcast_wakes_none() {
    let mut host = Host::new();
    (0..3).for_each(|_| _ = host.start_worker(&flags("2", "0")));
    wait_for_sleep(&host, 6);
    let site = SocketHost::of(host, &[]);
    let ping = site.host.zhit(&["ping"]).run().code(0).text();
    assert!(ping.contains("SERVERS") && ping.contains(" 0/6  ok "), "{ping}");
    let broadcast = site.host.zhit(&["broadcast", "N"]).run().code(0);
    broadcast.says("6 servers asleep, and not asked\nexpected 3 = 3 ok");
    let metrics = site.host.zhit(&["ping", "--format", "prometheus"]).run().code(0).text();
    assert!(
        metrics.contains("zhit_servers_asleep{pool=\"default\",worker=\"w1\"} 2"),
        "{metrics}"
    );
    assert_eq!(starts(&site.host), 3);
    let (open, pid) = caller(site.connect());
    wait_for_sleep(&site.host, 5);
    drop(open);
    wait_for_sleep(&site.host, 6);
    assert_eq!((starts(&site.host), Path::new("/proc").join(pid).exists()), (4, false));
    site.host.zhit(&["reload"]).run().code(0);
    site.host
        .wait_for("a start on each worker", |_| starts(&site.host) == 7);
    site.stop();
}

#[test(wide("real time"))]
fn a_caller_takes_the_first_free_server_while_another_is_waking_or_fails_to_wake() {
    let mut host = Host::new();
    host.start_worker(&flags("3", "1"));
    host.zhit(&["ping", "--wait-ready", "30s"]).run().code(0);
    let site = SocketHost::of(host, &[]);
    let (mut open, pid) = caller(site.connect());
    for obstacle in ["slow", "full"] {
        site.host.make_file(obstacle);
        let mut next = site.connect();
        next.send(b"i");
        site.host.wait_for("a wake", |pong| match obstacle {
            "slow" => sum(pong, |demand| demand.waking) == 1,
            _ => pong.workers[0].trouble.contains("exited soon after its start (exit 7)"),
        });
        drop(open);
        assert_eq!(text(next.reply()), pid);
        open = next;
        assert_eq!(sum(&pong(&site.host), |demand| demand.asleep), 1);
        std::fs::remove_file(site.host.room().join(obstacle)).unwrap();
        wait_for_sleep(&site.host, 2);
    }
    site.host.zhit(&["ping"]).run().code(0);
    drop(open);
    site.stop();
}

#[test(wide("CPU time"))]
fn a_client_that_gives_up_learns_that_the_server_is_still_waking() {
    let mut host = Host::new();
    host.start_worker(&flags("1", "0"));
    wait_for_sleep(&host, 1);
    host.make_file("slow");
    eventually("an answer within the wait", || {
        let ended = host.client(&["--wait", "200ms", "i"]).run();
        ended
            .stderr
            .contains("no server of pool default has woken within --wait")
            .then_some(())
    });
    std::fs::remove_file(host.room().join("slow")).unwrap();
    host.stop();
}

#[test(wide("real time"))]
fn another_host_wakes_a_server_only_if_this_one_is_full() {
    let mut cluster = Cluster::new(&["alpha", "beta", "gamma"]).with_default_timing();
    for host in &mut cluster.hosts {
        host.start_worker(&flags("1", "0"));
    }
    cluster.wait_until_connected();
    let all_sleep = || cluster.hosts.iter().for_each(|host| wait_for_sleep(host, 1));
    all_sleep();
    let listener = listen(&cluster.hosts[0], "socket", &[]);
    for (callers, all_starts) in [(1, 4), (2, 6), (3, 9)] {
        let connect = || Client::connect(&cluster.hosts[0].room().join("socket"));
        drop((0..callers).map(|_| caller(connect())).collect::<Vec<_>>());
        all_sleep();
        assert_eq!(
            cluster.hosts.iter().map(starts).sum::<u64>(),
            all_starts,
            "{callers} pages"
        );
    }
    listener.end_by(Signal::TERM).code(0);
    cluster.stop();
}

#[test]
fn options_that_contradict_each_other_are_refused() {
    let host = Host::new();
    let worker = |flag, value| {
        host.zhit(&["worker", flag, value, "--server", "--", "cat"])
            .run()
            .code(2)
    };
    worker("--min-processes", "2").says("cannot keep 2 processes");
    worker("--shrink-after", "1s").says("add --min-processes");
}
