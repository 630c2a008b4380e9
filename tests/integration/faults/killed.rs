//! Processes that are killed during a request.

use std::io::Write as _;

use rustix::process::{Pid, Signal, kill_process};
use support::cluster::LONG_SILENCE;
use support::host::Host;

use super::{HANGS_IN_THE_SECOND, SHORT_SILENCE, WAITS_FOR_GO};

#[test]
fn a_killed_handler_fails_only_its_request() {
    let host = Host::with_script(
        1,
        &[],
        "[ $ZHIT_SEQ = 2 ] || exec cat; echo $$ > $ROOM/pid; exec sleep 1000",
    );
    let client = host.patient_client(&["--no-fail-fast", "a", "b", "c"]).start();
    kill_pid(&host.wait_for_file("pid"));
    // The Hit continues with the next request.
    let ended = client.wait().code(1).wrote("a\nc\n");
    ended.says("request 2").says("killed by SIGKILL (signal 9)");
    host.stop();
}

#[test(wide("CPU time"))]
fn a_killed_worker_loses_its_running_request() {
    let mut host = Host::with_script(1, &[], HANGS_IN_THE_SECOND);
    let mut client = host.patient_client(&["a", "b", "c"]).start();
    client.wait_for_stdout(2);
    host.wait_for_file("hangs");
    let worker = host.take_worker().end_by(Signal::KILL);
    assert_eq!(worker.code, 137);
    let ended = client.wait().code(6).wrote("a\n");
    ended
        .says("its worker died")
        .says("request 1 was answered")
        // The broker knows this from the worker's state file (rule O2).
        .says("request 2 ran without a complete answer")
        .says("request 3 and later never ran");
    host.wait_for_handlers_to_end();
    host.wait_for_slots(0);
    // The next worker reuses the dead worker's number and removes its files.
    host.start_worker(&["--builtin", "whoami"]);
    host.wait_for_slots(1);
    let next = host.client(&["x"]).run().code(0);
    assert!(next.text().starts_with("alpha/w1/1 "), "{}", next.text());
    host.stop();
}

/// When a worker dies, the kernel kills only its direct children. The broker finds their descendants by process group
/// (rule O9).
#[test(wide("CPU time"))]
fn children_of_idle_handlers_end_with_a_killed_worker() {
    for options in [&["--server"][..], &["--warm", "2", "--framing", "lines"]] {
        let started = "sleep 1000 & echo $! >> $ROOM/started; wait";
        let worker = [options, &["--", "sh", "-c", started]].concat();
        let mut host = Host::serving(1, &worker);
        host.wait_for_file("started");
        host.take_worker().end_by(Signal::KILL);
        host.wait_for_handlers_to_end();
        host.stop();
    }
}

#[test]
fn a_killed_client_ends_its_hit() {
    let host = Host::with_script(1, &[], HANGS_IN_THE_SECOND);
    let mut client = host.patient_client(&["a", "b"]).start();
    client.wait_for_stdout(2);
    host.wait_for_file("hangs");
    // The second client is killed while it waits in the queue.
    let mut waiting = host.client(&["c"]).start();
    host.wait_for("a client in the queue", |pong| pong.queued == 1);
    waiting.signal(Signal::KILL);
    waiting.wait().code(137);
    client.end_by(Signal::KILL);
    // The ttl outlasts the test, so only the death of the client can have ended the Hit and freed the slot.
    host.wait_for_handlers_to_end();
    host.wait_for_slots(1);
    host.client(&["x"]).run().code(0).wrote("x\n");
    host.stop();
}

/// The broker dies before it can forward the client's CLOSE.
#[test]
fn a_client_that_ends_together_with_its_broker_frees_its_slot() {
    let mut host = Host::with_script(1, &[], WAITS_FOR_GO);
    let client = host.patient_client(&["--route", "broker", "x"]).start();
    host.wait_for_file("started");
    host.broker().signal(Signal::STOP);
    client.end_by(Signal::TERM).code(143);
    host.take_broker().end_by(Signal::KILL);
    host.start_broker(&[]);
    host.wait_for_handlers_to_end();
    host.wait_for_slots(1);
    host.stop();
}

#[test]
fn a_request_survives_a_killed_broker() {
    let mut host = Host::with_script(1, &[], WAITS_FOR_GO);
    let client = host.client(&["a", "b", "c"]).start();
    let handler = host.wait_for_file("started");
    host.take_broker().end_by(Signal::KILL);
    host.start_broker(&[]);
    host.wait_for("the Hit at the new broker", |pong| {
        pong.workers.iter().any(|worker| worker.busy == 1)
    });
    assert!(
        host.commands().len() >= 4,
        "broker, worker, client and the same handler: {:?}",
        host.commands()
    );
    assert!(std::fs::exists(format!("/proc/{handler}")).expect("/proc"));
    host.make_file("go");
    client.wait().code(0).wrote("a\nb\nc\n");
    host.wait_for_slots(1);
    host.stop();
}

#[test(wide("CPU time"))]
fn a_body_survives_killed_brokers() {
    const PIECE: usize = 1024 * 1024;
    let mut host = Host::serving(1, &["--", "cat"]);
    let mut client = host.client(&[]).hold_stdin().start();
    let mut stdin = client.stdin.take().expect("stdin is a pipe");
    let body: Vec<u8> = (0..16 * PIECE).map(|at| (at % 251) as u8).collect();
    for (number, piece) in body.chunks(PIECE).enumerate() {
        stdin.write_all(piece).expect("the client reads");
        if number % 4 == 2 {
            host.take_broker().end_by(Signal::KILL);
            host.start_broker(&[]);
        }
    }
    drop(stdin);
    let ended = client.wait().code(0);
    assert!(
        ended.stdout == body,
        "{} of {} bytes came back, or some differ",
        ended.stdout.len(),
        body.len()
    );
    host.wait_for_slots(1);
    host.stop();
}

#[test(wide("real time"))]
fn a_client_without_broker_and_worker_reports_what_ran() {
    let mut host = Host::with_script(1, &LONG_SILENCE, HANGS_IN_THE_SECOND);
    let arguments = [&SHORT_SILENCE[..], &["--ttl", "1s", "a", "b"]].concat();
    let mut client = host.client(&arguments).start();
    client.wait_for_stdout(2);
    host.wait_for_file("hangs");
    // Stop the worker first, so that it cannot start another broker.
    let mut worker = host.take_worker();
    worker.signal(Signal::STOP);
    host.take_broker().end_by(Signal::KILL);
    worker.end_by(Signal::KILL);
    let ended = client.wait().code(6).wrote("a\n").says("request 2");
    ended.says("no broker answered for 1 s");
    host.wait_for_handlers_to_end();
    // A new broker and worker can start in the same directory.
    host.start_broker(&[]);
    host.start_worker(&[]);
    host.wait_for_slots(1);
    host.client(&["x"]).run().code(0).wrote("World\n");
    host.stop();
}

fn kill_pid(text: &str) {
    let pid = text.parse().ok().and_then(Pid::from_raw).expect("a pid");
    kill_process(pid, Signal::KILL).expect("the handler runs");
}
