//! Clients that wait in a queue, are refused by another host, or print a reply after their slot and broker have exited.

use std::fs;
use std::time::Duration;

use rustix::process::Signal;
use support::cluster::Cluster;
use support::host::{Ended, Host, Process, eventually, wait_until_asleep};

const SECOND: Duration = Duration::from_secs(1);

const WAITS_FOR_GO: &str = "echo started > $ROOM/started; until [ -e $ROOM/go ]; do sleep 0.01; done; cat";

/// Checks that a queued client gives up once its `--wait 2s` has expired.
///
/// The upper bound is the time that three consecutive clients with `--wait 1s` take, so it stretches if the machine
/// stalls. A single client with `--wait 3s` would not do: after a long stall, it would expire together with `client`.
#[track_caller]
fn exits_after_two_seconds(mut client: Process) -> Ended {
    let empty_host = Host::new();
    for _ in 0..3 {
        let mut second = empty_host.client(&["--wait", "1s", "x"]).start();
        eventually("the end of a client", || {
            (!client.is_running() || !second.is_running()).then_some(())
        });
    }
    let is_late = client.is_running();
    let ended = client.wait();
    let took = ended.took;
    assert!(
        took >= 2 * SECOND,
        "the client gave up after {took:?}: {}",
        ended.stderr
    );
    assert!(!is_late, "the client gave up only after {took:?}");
    ended
}

#[test(wide("real time"))]
fn a_client_with_a_short_ttl_keeps_its_place_in_the_queue() {
    let host = Host::with_script(1, &[], WAITS_FOR_GO);
    let first = host.client(&["a"]).start();
    host.wait_for_file("started");
    let hasty = host.client(&["--ttl", "500ms", "--wait", "20s", "b"]).start();
    host.wait_for("a client in the queue", |pong| pong.queued == 1);
    // This client leaves the queue when its `--wait` expires, not when its shorter `--ttl` does.
    let last = host.client(&["--ttl", "500ms", "--wait", "2s", "c"]).start();
    host.wait_for("both clients in the queue", |pong| pong.queued == 2);
    exits_after_two_seconds(last).code(5).says("1 of 1 are leased");
    host.make_file("go");
    first.wait().code(0).wrote("a\n");
    hasty.wait().code(0).wrote("b\n").quiet();
    host.stop();
}

#[test(wide("real time"))]
fn a_queued_client_reports_that_nothing_ran_if_its_broker_exits() {
    let mut host = Host::new();
    host.start_broker(&[]);
    let mut client = host.client(&["--wait", "2s", "x"]).start();
    host.wait_for("the client in the queue", |pong| pong.queued == 1);
    // The client can only be sure that nothing ran if the broker has answered every OPEN. Let the client read the first
    // answer, then stop the client so that it sends no further OPEN while the broker exits.
    let broker = host.take_broker();
    wait_until_asleep(&[broker.pid(), client.pid()]);
    client.signal(Signal::STOP);
    broker.end_by(Signal::TERM).code(0);
    client.signal(Signal::CONT);
    let ended = exits_after_two_seconds(client).code(5).wrote("");
    ended.says("this host's broker has exited, and no other has replaced it");
    host.stop();
}

/// In `zhit client x | less`, the reply has arrived long before the user reads it.
#[test(alone, wide("real time"))]
fn a_client_prints_a_received_reply_after_its_slot_and_broker_have_exited() {
    let script = "echo started > $ROOM/started; head -c 3000000 /dev/zero";
    let mut host = Host::with_script(1, &["--grace", "0s"], script);
    let reads = "set -o pipefail; $0 client --ttl 1s x | { until [ -e $ROOM/read ]; do sleep 0.05; done; wc -c; }";
    let reader = host
        .run_program("bash", &["-c", reads, env!("CARGO_BIN_EXE_zhit")])
        .start();
    host.wait_for_file("started");
    host.wait_for_slots(1);
    host.take_worker().end_by(Signal::TERM).code(0);
    host.take_broker().end_by(Signal::TERM).code(0);
    // Leave the host without a broker for longer than the first client's `--ttl`.
    host.client(&["--wait", "3s", "y"]).run().code(4);
    host.make_file("read");
    reader.wait().code(0).wrote("3000001\n").quiet().within(5 * SECOND);
    host.stop();
}

/// Ann's client runs on alpha. On beta, her key only grants access to a different pool.
#[test]
fn a_client_that_another_host_refuses_waits_for_a_slot_on_its_own_host() {
    let mut cluster = Cluster::with_keys(&["alpha", "beta"]);
    let file = cluster.hosts[0].room().join("ann");
    let made = ["keygen", "--out", file.to_str().expect("a path")];
    let key = cluster.hosts[0].zhit(&made).run().code(0).text();
    let layout = fs::read_to_string(&cluster.layout).expect("the layout");
    let access = format!("access:\n  ann: {{key: {}, pools: [other]}}\n", key.trim_end());
    fs::write(&cluster.layout, layout + &access).expect("a layout");
    cluster.hosts[0].start_worker(&["--grace", "0s", "--", "sh", "-c", WAITS_FOR_GO]);
    cluster.hosts[1].start_worker(&["--grace", "0s"]);
    cluster.hosts.iter().for_each(|host| host.wait_for_slots(1));
    cluster.wait_until_connected();
    let alpha = &cluster.hosts[0];
    let first = alpha.client(&["a"]).start();
    alpha.wait_for_file("started");
    let ann = alpha.client(&["--wait", "20s", "b"]).env("ZHIT_KEY", &file).start();
    alpha.wait_for("ann's client in the queue", |pong| pong.queued == 1);
    alpha.make_file("go");
    first.wait().code(0).wrote("a\n");
    ann.wait().code(0).wrote("b\n").quiet();
    cluster.stop();
}
