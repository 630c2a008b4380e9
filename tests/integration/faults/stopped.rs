//! Processes that are stopped with SIGSTOP and resumed later.

use rustix::process::Signal;
use support::cluster::short_patience;
use support::host::{AMPLE, Host, signal};

use super::{SECOND, WAITS_FOR_GO};

/// A short patience, for tests in which the handler is stopped or slow but all zhit processes keep responding.
const SHORT_PATIENCE: [&str; 6] = short_patience("500ms");

#[test(wide("CPU time"))]
fn a_client_warns_about_a_silent_worker_and_waits() {
    let mut host = Host::new();
    host.start_broker(&[]);
    host.start_worker(&["--", "sh", "-c", WAITS_FOR_GO]);
    host.wait_for_slots(1);
    let mut client = host.client(&["--patience", AMPLE, "x"]).start();
    host.wait_for_file("started");
    // The slot's first message to the client goes through the broker ahead of its answer to this ping, so it has been
    // sent by the time the ping returns.
    host.zhit(&["ping", "alpha/w1/1"]).run().code(0);
    host.worker().signal(Signal::STOP);
    client.wait_for_stderr("alpha/w1/1 has been silent for");
    host.make_file("go");
    assert!(client.is_running(), "the client still waits");
    host.worker().signal(Signal::CONT);
    client.wait().code(0).wrote("x\n");
    host.stop();
}

#[test]
fn a_client_warns_about_a_stopped_handler_and_waits() {
    let host = Host::with_script(1, &SHORT_PATIENCE, WAITS_FOR_GO);
    let mut client = host.client(&[&SHORT_PATIENCE[..], &["x"]].concat()).start();
    let handler = host.wait_for_file("started");
    signal(handler.parse().expect("a pid"), Signal::STOP);
    client.wait_for_stderr("the handler on alpha/w1/1 was stopped");
    // Rule A2 (b): a slot counts as hung if a signal has stopped its handler.
    host.wait_for("the hung slot", |pong| {
        pong.workers.iter().any(|worker| worker.hung == 1)
    });
    let shown = host.zhit(&["ping"]).run().code(3);
    assert!(shown.text().contains("1 slot hung"), "{}", shown.text());
    host.make_file("go");
    assert!(client.is_running(), "the client still waits");
    signal(handler.parse().expect("a pid"), Signal::CONT);
    client.wait().code(0).wrote("x\n");
    host.wait_for("no hung slot", |pong| {
        pong.workers.iter().all(|worker| worker.hung == 0)
    });
    host.zhit(&["ping"]).run().code(0);
    host.stop();
}

#[test(wide("long waits"))]
fn ping_shows_a_stopped_idle_worker_as_silent_and_its_slots_as_not_idle() {
    let mut host = Host::new();
    // Keep the default timing. With a short interval, every brief stall of the broker would restart its silence timer
    // (rule A3).
    host.start_broker(&[]);
    host.start_worker(&["--slots", "2", "--builtin", "echo"]);
    host.wait_for_slots(2);
    host.worker().signal(Signal::STOP);
    host.wait_for("its silence", |pong| pong.workers.iter().all(|worker| worker.silent));
    let shown = host.zhit(&["ping"]).run().code(3).text();
    assert!(shown.contains("alpha/w1: silent: no heartbeat for "), "{shown}");
    assert!(shown.contains("if a signal has stopped it: kill -CONT "), "{shown}");
    assert!(
        shown.contains("\n1 worker, 2 slots: 0 idle, 0 busy, 2 silent; 0 waiting\n"),
        "{shown}"
    );
    host.worker().signal(Signal::CONT);
    host.wait_for("its heartbeats", |pong| {
        pong.workers.iter().all(|worker| !worker.silent)
    });
    host.zhit(&["ping"]).run().code(0);
    host.stop();
}

#[test(wide("CPU time"))]
fn a_stopped_worker_is_shown_as_hung_and_gets_no_hit() {
    // Keep the default timing. With a short interval, every brief stall of the broker would restart its silence timer
    // (rule A3).
    let mut host = Host::new();
    host.start_broker(&[]);
    host.start_worker(&["--slots", "2", "--", "sh", "-c", WAITS_FOR_GO]);
    host.wait_for_slots(2);
    let first = host.client(&["x"]).start();
    host.wait_for_file("started");
    host.worker().signal(Signal::STOP);
    host.wait_for("the hung slot", |pong| {
        pong.workers.iter().any(|worker| worker.hung == 1)
    });
    let shown = host.zhit(&["ping"]).run().code(3);
    assert!(shown.text().contains("hung"), "{}", shown.text());
    // The worker's other slot is idle, but the broker does not lease it while the worker is stopped.
    let second = host.client(&["--wait", AMPLE, "x"]).run().code(5);
    second.says("1 of 2 are leased");
    host.make_file("go");
    host.worker().signal(Signal::CONT);
    first.wait().code(0).wrote("x\n");
    host.wait_for_slots(2);
    host.wait_for("its heartbeats", |pong| {
        pong.workers.iter().all(|worker| !worker.silent)
    });
    host.zhit(&["ping"]).run().code(0);
    host.stop();
}

/// A handler may compute for longer than the patience, without any output.
#[test(wide("real time"))]
fn a_slow_handler_is_not_hung() {
    let host = Host::with_script(1, &SHORT_PATIENCE, WAITS_FOR_GO);
    let client = host.client(&[&SHORT_PATIENCE[..], &["x"]].concat()).start();
    host.wait_for_file("started");
    let started_at = zhit::os::clock::now();
    host.wait_for("more than the patience without a hung slot", |pong| {
        assert!(pong.workers.iter().all(|worker| worker.hung == 0), "{pong:?}");
        zhit::os::clock::now().since(started_at) > 2 * SECOND
    });
    host.make_file("go");
    client.wait().code(0).strictly_quiet().wrote("x\n");
    host.stop();
}

#[test]
fn a_stopped_client_continues() {
    let host = Host::with_script(1, &[], WAITS_FOR_GO);
    let mut client = host.client(&["x"]).start();
    host.wait_for_file("started");
    client.signal(Signal::STOP);
    host.make_file("go");
    host.wait_for_handlers_to_end_except(client.pid());
    client.signal(Signal::CONT);
    client.wait().code(0).quiet().wrote("x\n");
    host.stop();
}

#[test]
fn a_briefly_stopped_broker_continues() {
    // The high `--liveness` keeps the worker from suspecting that the broker hangs.
    let mut host = Host::with_script(1, &["--liveness", "100"], WAITS_FOR_GO);
    let client = host.client(&["x"]).start();
    host.wait_for_file("started");
    host.broker().signal(Signal::STOP);
    host.make_file("go");
    host.wait_for_handlers_to_end_except(client.pid());
    host.broker().signal(Signal::CONT);
    client.wait().code(0).wrote("x\n");
    host.wait_for_slots(1);
    host.stop();
}
