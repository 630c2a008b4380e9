//! How long clients wait for a broker, a worker and a slot.

use std::time::Duration;

use rustix::process::Signal;
use support::host::{AMPLE, Host, eventually, wait_until_asleep};
use zhit::os::clock;
use zhit_core::protocol::limits::WAIT;

#[test]
fn a_client_without_a_broker_exits_with_code_4() {
    ask_without_broker(Duration::MAX);
}

/// Runs alone, because the client scans all processes for its advice, which is slow while other tests are running.
#[test(alone, wide("real time"))]
fn a_short_wait_for_a_broker_ends_sooner_than_the_default() {
    ask_without_broker(WAIT);
}

fn ask_without_broker(limit: Duration) {
    let host = Host::new();
    let ended = host.client(&["--wait", "300ms", "x"]).run().code(4).wrote("");
    ended
        .says("no broker reached")
        .says("zhit worker -- CMD")
        .sooner_than(limit);
    host.client(&["--wait", "0s", "x"]).run().code(4).sooner_than(limit);
    assert!(!host.runtime_base().exists(), "a client creates no directory");
}

#[test(wide("real time"))]
fn a_client_of_a_pool_without_workers_exits_with_code_5() {
    ask_pool_without_workers(AMPLE, Duration::MAX);
}

#[test(wide("real time"))]
fn a_short_wait_for_a_worker_ends_sooner_than_the_default() {
    ask_pool_without_workers("300ms", WAIT);
}

fn ask_pool_without_workers(wait: &str, limit: Duration) {
    let host = Host::serving(1, &[]);
    let ended = host
        .client(&["--pool", "empty", "--wait", wait, "x"])
        .run()
        .code(5)
        .wrote("");
    ended
        .says("no worker serves pool")
        .says("zhit worker --pool")
        .says("there are: default")
        .sooner_than(limit);
    host.stop();
}

#[test(wide("CPU time"))]
fn a_client_of_a_full_pool_exits_with_code_5_and_counts_the_slots() {
    let host = Host::with_script(
        1,
        &[],
        "echo started > $ROOM/started; until [ -e $ROOM/go ]; do sleep 0.01; done",
    );
    let first = host.client(&["x"]).start();
    host.wait_for_file("started");
    let ended = host.client(&["--wait", AMPLE, "x"]).run().code(5).wrote("");
    ended.says("1 of 1 are leased").says("--wait");
    host.make_file("go");
    first.wait().code(0);
    host.stop();
}

#[test(wide("long waits"))]
fn by_default_a_client_waits_longer_for_a_slot_than_for_a_worker() {
    let host = Host::with_script(1, &[], "until [ -e $ROOM/go ]; do sleep 0.01; done; cat");
    let clients = ["a", "b"].map(|request| (request, host.client(&[request]).start()));
    host.wait_for("a client in the queue", |pong| pong.queued == 1);
    let started_at = clock::now();
    eventually("a wait that is too long for a worker", || {
        (clock::now().since(started_at) > WAIT + WAIT / 5).then_some(())
    });
    host.make_file("go");
    for (request, client) in clients {
        client.wait().code(0).quiet().wrote(&format!("{request}\n"));
    }
    host.stop();
}

#[test(wide("real time"))]
fn by_default_a_client_waits_5s_for_a_worker_or_broker() {
    let host = Host::serving(1, &["--pool", "resize", "--builtin", "hello"]);
    let empty_host = Host::new();
    let without_broker = empty_host.client(&["x"]).start();
    let ended = host.client(&["--pool", "rezise", "x"]).run().code(5).wrote("");
    ended
        .says("no worker serves pool rezise")
        .says("there are: resize; did you mean resize?");
    without_broker.wait().code(4).says("within 5s");
    host.stop();
}

#[test(wide("real time"))]
fn a_client_that_does_not_wait_still_gets_an_idle_slot() {
    let host = Host::serving(1, &[]);
    host.client(&["--wait", "0s", "x"]).run().code(0).wrote("World\n");
    host.stop();
}

/// On a busy machine, the broker may not get scheduled for a while.
#[test(wide("real time"))]
fn a_client_that_does_not_wait_gets_an_idle_slot_from_a_slow_broker() {
    // The high `--liveness` makes the worker and the client wait for the broker for longer than the test lasts.
    let mut host = Host::serving(1, &["--liveness", "100"]);
    host.broker().signal(Signal::STOP);
    let client = host.client(&["--liveness", "100", "--wait", "0s", "x"]).start();
    wait_until_asleep(&[client.pid()]);
    // Use a second client as a timer, so that the broker stays stopped for longer than a client's minimum wait.
    host.client(&["--wait", "500ms", "x"]).run().code(4);
    host.broker().signal(Signal::CONT);
    client.wait().code(0).quiet().wrote("World\n");
    host.stop();
}

#[test]
fn a_client_waits_until_broker_and_worker_have_started() {
    let mut host = Host::new();
    let client = host.client(&["--wait", "30s", "x"]).start();
    host.start_broker(&[]);
    host.wait_for("the client in the queue", |pong| pong.queued == 1);
    host.start_worker(&[]);
    client.wait().code(0).quiet().wrote("World\n");
    host.stop();
}

#[test]
fn a_worker_starts_the_broker_that_its_client_needs() {
    let mut host = Host::new();
    let client = host.client(&["--wait", "30s", "x"]).start();
    host.start_worker(&["--slots", "2"]).wait_for_stderr("started a broker");
    client.wait().code(0).quiet().wrote("World\n");
    host.wait_for_slots(2);
    host.stop();
}

/// The order even survives a broker restart, although the clients reconnect in any order.
#[test(wide("CPU time"))]
fn queued_clients_are_served_in_order() {
    let script = "read word; echo $word >> $ROOM/order; until [ -e $ROOM/go ]; do sleep 0.01; done";
    let mut host = Host::with_script(1, &[], script);
    let mut clients = Vec::new();
    for number in 0..4_u32 {
        clients.push(host.client(&["--wait", "30s", &format!("{number}\n")]).start());
        host.wait_for("one more client in the queue", |pong| {
            pong.queued == number && pong.workers.iter().any(|worker| worker.busy == 1)
        });
    }
    host.take_broker().end_by(Signal::KILL);
    host.start_broker(&[]);
    host.wait_for("all clients in the queue of the next broker", |pong| pong.queued == 3);
    host.make_file("go");
    for client in clients {
        client.wait().code(0);
    }
    assert_eq!(host.wait_for_file("order"), "0\n1\n2\n3");
    host.stop();
}
