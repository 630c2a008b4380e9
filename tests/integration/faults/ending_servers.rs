//! How brokers and workers handle SIGINT and SIGTERM. After the first signal, running requests may finish within the
//! grace period. A second signal aborts them.

use std::time::Duration;

use rustix::process::Signal;
use support::host::{AMPLE, Host, NEVER, eventually};
use zhit::os::clock;
use zhit_core::protocol::limits::GRACE;

use super::{END_SIGNALS, IGNORES_SIGTERM, WAITS_FOR_GO};

/// Starts a host whose grace period outlasts any test. A broker or worker that exits therefore did not wait for it to
/// expire.
fn with_endless_grace(worker: &[&str]) -> Host {
    let mut host = Host::new();
    host.start_broker(&["--grace", NEVER]);
    host.start_worker(&[&["--grace", NEVER], worker].concat());
    host.wait_for_slots(1);
    host
}

#[test]
fn idle_workers_and_brokers_end_at_once() {
    for (signal, _) in END_SIGNALS {
        let mut host = with_endless_grace(&["--", "cat"]);
        host.client(&["x"]).run().code(0);
        host.take_worker().end_by(signal).code(0);
        host.wait_for_slots(0);
        host.take_broker().end_by(signal).code(0);
        host.assert_nothing_left();
    }
}

#[test(wide("long waits"))]
fn workers_and_brokers_exit_even_if_their_log_is_not_read() {
    for (signal, _) in END_SIGNALS {
        let host = Host::new();
        let broker = host.zhit(&["broker", "--grace", NEVER]).fill_stderr().start();
        host.wait_for("the broker", |_| true);
        let worker = host.zhit(&["worker", "--grace", NEVER]).fill_stderr().start();
        host.wait_for_slots(1);
        host.client(&["x"]).run().code(0).wrote("World\n");
        worker.end_by(signal).code(0);
        broker.end_by(signal).code(0);
        host.assert_nothing_left();
    }
}

#[test(wide("long waits"))]
fn a_worker_does_not_wait_for_the_broker_that_it_started() {
    for (signal, _) in END_SIGNALS {
        let mut host = Host::new();
        host.start_worker(&["--grace", NEVER])
            .wait_for_stderr("started a broker");
        host.wait_for_slots(1);
        host.take_worker().end_by(signal).code(0);
        // The broker exits by itself once no worker or client needs it.
        host.wait_for_elected_broker_to_exit();
        host.assert_nothing_left();
    }
}

#[test]
fn a_worker_without_a_broker_ends_at_once() {
    for (signal, _) in END_SIGNALS {
        let mut host = Host::serving(2, &["--grace", NEVER]);
        // The slots can register with the broker before their worker does, so wait for the worker too.
        host.worker().wait_for_stderr("serves pool");
        host.take_broker().end_by(Signal::KILL);
        host.worker().wait_for_stderr("the broker has exited");
        host.take_worker().end_by(signal).code(0);
    }
}

#[test(wide("real time"))]
fn a_worker_lets_running_requests_finish() {
    for (signal, _) in END_SIGNALS {
        let mut host = Host::with_script(1, &["--grace", NEVER], WAITS_FOR_GO);
        let client = host.client(&["x"]).start();
        host.wait_for_file("started");
        host.worker().signal(signal);
        host.worker().wait_for_stderr("exiting");
        host.client(&["--wait", AMPLE, "late"]).run().code(5);
        host.make_file("go");
        client.wait().code(0).wrote("x\n");
        host.take_worker().wait().code(0);
        host.stop();
    }
}

#[test(wide("CPU time"))]
fn a_worker_ends_requests_that_exceed_the_grace() {
    end_worker_during_request(Duration::MAX);
}

#[test(wide("real time"))]
fn a_short_grace_ends_requests_sooner_than_the_default() {
    end_worker_during_request(GRACE);
}

fn end_worker_during_request(limit: Duration) {
    for (signal, _) in END_SIGNALS {
        let mut host = Host::with_script(1, &["--grace", "500ms"], WAITS_FOR_GO);
        let client = host.client(&["a", "b"]).start();
        host.wait_for_file("started");
        host.take_worker().end_by(signal).code(0).sooner_than(limit);
        let lost = client.wait().code(6).wrote("");
        lost.says("its worker was asked to end")
            .says("request 1 ran without a complete answer")
            .says("request 2 and later never ran");
        host.stop();
    }
}

/// The handler already had the whole grace period to finish, so SIGKILL follows SIGTERM after a shorter wait.
#[test(wide("real time"))]
fn a_handler_that_ignores_sigterm_gets_no_second_grace() {
    let mut host = Host::with_script(1, &["--grace", "5s"], IGNORES_SIGTERM);
    let client = host.client(&["x"]).start();
    host.wait_for_file("started");
    let mut worker = host.take_worker();
    let signalled_at = clock::now();
    worker.signal(Signal::TERM);
    worker.wait_for_stderr("the grace period has expired");
    let grace_ended_at = clock::now();
    worker.wait().code(0);
    let (grace, rest) = (grace_ended_at.since(signalled_at), clock::now().since(grace_ended_at));
    assert!(rest < grace, "{rest:?} after a grace of {grace:?}");
    client
        .wait()
        .code(6)
        .says("its worker was asked to end")
        .says("request 1 ran without a complete answer");
    host.stop();
}

#[test(wide("CPU time"))]
fn a_worker_exits_even_if_its_client_does_not_read() {
    end_worker_with_unread_reply(Duration::MAX);
}

#[test(wide("real time"))]
fn a_client_that_does_not_read_does_not_extend_the_grace() {
    end_worker_with_unread_reply(GRACE);
}

fn end_worker_with_unread_reply(limit: Duration) {
    for (signal, _) in END_SIGNALS {
        let mut host = Host::with_script(1, &["--grace", "500ms"], "echo $$ > $ROOM/started; cat /dev/zero");
        let client = host.client(&["x"]).leave_stdout_unread().start();
        host.wait_for_file("started");
        host.take_worker().end_by(signal).code(0).sooner_than(limit);
        client.end_by(signal);
        host.stop();
    }
}

#[test(wide("real time"))]
fn a_broker_ends_at_once_and_its_hits_continue_with_the_next() {
    for (signal, _) in END_SIGNALS {
        let mut host = with_endless_grace(&["--", "sh", "-c", WAITS_FOR_GO]);
        let client = host.client(&["x"]).start();
        host.wait_for_file("started");
        host.take_broker().end_by(signal).code(0);
        host.wait_for("the Hit at the next broker", |pong| {
            pong.workers.iter().any(|worker| worker.busy == 1)
        });
        host.make_file("go");
        client.wait().code(0).wrote("x\n").quiet();
        host.stop();
    }
}

#[test(wide("CPU time"))]
fn a_second_signal_ends_a_worker_and_its_handlers_at_once() {
    for (signal, code) in END_SIGNALS {
        // The pipeline puts several processes in the handler's process group.
        let script = "trap '' TERM; echo $$ > $ROOM/started; sleep 1000 | cat";
        let mut host = Host::with_script(1, &["--grace", NEVER], script);
        let client = host.client(&["x"]).start();
        host.wait_for_file("started");
        host.worker().signal(signal);
        host.worker().wait_for_stderr("to finish");
        // zhit treats signals in quick succession as one, because timeout(1) sends two. So keep signalling until one
        // counts as the second.
        let mut worker = host.take_worker();
        eventually("its end", || {
            worker.signal(signal);
            (!worker.is_running()).then_some(())
        });
        let ended = worker.wait();
        assert!([0, code].contains(&ended.code), "{}", ended.code);
        client.wait().code(6).says("its worker was asked to end");
        host.stop();
    }
}
