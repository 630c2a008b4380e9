//! Stops or kills real processes at exact points in the protocol. No request may run twice, every loss must be
//! reported, and a new broker must take over.
//!
//! The points are defined in `src/os/fault.rs`. The `ZHIT_FAULT` environment variable selects one for a process.

use std::fs;
use std::time::Duration;

use rustix::process::Signal;
use support::cluster::{LONG_SILENCE, short_silence};
use support::host::{Host, Process, Start, eventually, try_signal};
use support::site::{Client, Reply, listen, text};

use zhit::os::{Stat, clock};

/// A handler that appends the request's sequence number to the file `notes`, then echoes the request.
const LOGS_REQUEST: &str = "echo $ZHIT_SEQ >> $ROOM/notes; cat";

/// A short silence limit, for tests that wait for the workers to vote out a stopped broker.
const SHORT_SILENCE: [&str; 4] = short_silence("500ms");

fn is_stopped(pid: u32) -> bool {
    Stat::of(pid).is_some_and(|stat| stat.state == 'T')
}

/// Starts a process that stops or dies, depending on `fault`, when it reaches `point`. The fault fires only once per
/// host, in the first process to get there.
fn start_with_fault(host: &Host, start: Start, point: &str, fault: &str) -> Process {
    start
        .env("ZHIT_FAULT", format!("{point}={fault}"))
        .env("ZHIT_FAULT_ONCE", host.room().join("fault"))
        .start()
}

/// Starts a host with two workers. The first is only there to start brokers. The second, which is returned too, serves
/// requests and stops or dies at `point`.
fn host_with_faulty_worker(point: &str, fault: &str) -> (Host, Process) {
    let mut host = Host::new();
    host.start_worker(&[&LONG_SILENCE[..], &["--pool", "others", "--builtin", "hello"]].concat());
    host.wait_for_slots(1);
    let arguments = [&["worker"], &LONG_SILENCE[..], &["--", "sh", "-c", LOGS_REQUEST]].concat();
    let worker = start_with_fault(&host, host.zhit(&arguments), point, fault);
    host.wait_for_slots(2);
    (host, worker)
}

fn logged_requests(host: &Host) -> Vec<String> {
    let notes = fs::read_to_string(host.room().join("notes")).unwrap_or_default();
    notes.lines().map(str::to_owned).collect()
}

/// The worker dies after the slot has received the request, but before any of it has reached the handler.
#[test]
fn a_caller_whose_worker_dies_before_its_request_begins_gets_another_slot() {
    let (mut host, worker) = host_with_faulty_worker("Started", "kill");
    let listener = listen(&host, "socket", &[]);
    let mut client = Client::connect(&host.room().join("socket"));
    client.send(b"page");
    worker.wait().died_by(Signal::KILL);
    host.start_worker(&["--", "sh", "-c", LOGS_REQUEST]);
    assert_eq!(text(client.reply()), "page");
    assert_eq!(logged_requests(&host), ["1"]);
    drop(client);
    listener.end_by(Signal::TERM).code(0);
    host.stop();
}

/// The slot must mark the connection before it consumes a byte. Otherwise the listener would move the caller, and the
/// next slot would run the rest of the request as if it were all of it.
#[test]
fn a_caller_whose_worker_dies_after_consuming_its_first_bytes_gets_no_other_slot() {
    let (mut host, worker) = host_with_faulty_worker("Consumed", "stop");
    let listener = listen(&host, "socket", &[]);
    let mut client = Client::connect(&host.room().join("socket"));
    assert!(client.write_raw(b"D\0\0\0\x06do not"));
    eventually("a slot that is stopped at the point", || {
        is_stopped(worker.pid()).then_some(())
    });
    client.send(b" delete");
    let next = host.start_worker(&["--", "sh", "-c", LOGS_REQUEST]);
    next.wait_for_stderr("serves pool");
    worker.end_by(Signal::KILL);
    assert_eq!(client.reply(), Reply::End);
    assert_eq!(logged_requests(&host), [""; 0]);
    drop(client);
    listener.end_by(Signal::TERM).code(0);
    host.stop();
}

/// The new broker finds the Hit in the worker's state file and waits for the slot.
#[test(wide("CPU time"))]
fn a_hit_survives_a_broker_that_dies_while_its_slot_is_stopped() {
    for point in ["Leased", "Started", "Answered"] {
        let (host, mut worker) = host_with_faulty_worker(point, "stop");
        let client = host.client(&["--wait", "1m", "a", "b"]).start();
        eventually("a slot that is stopped at the point", || {
            is_stopped(worker.pid()).then_some(())
        });
        let broker = host.elected_broker().expect("no broker runs");
        try_signal(broker, Signal::KILL);
        eventually("the next broker", || {
            host.elected_broker().filter(|next| *next != broker)
        });
        worker.signal(Signal::CONT);
        client.wait().code(0).wrote("a\nb\n");
        assert_eq!(logged_requests(&host), ["1", "2"], "{point}");
        worker.end_by(Signal::TERM).code(0);
        host.stop();
    }
}

/// The broker reads the worker's state file, and the client reports which requests have run.
#[test]
fn a_client_learns_which_requests_a_dead_worker_ran() {
    // The client may print the handler's output, because it is streamed. The request still counts as unanswered,
    // because the end of the reply never arrives.
    for (point, message, logged, output_max) in [
        ("Started", "request 1 ran without a complete answer", &[][..], ""),
        ("Answered", "request 1 ran without a complete answer", &["1"], "a"),
    ] {
        let (host, worker) = host_with_faulty_worker(point, "kill");
        let client = host.client(&["--wait", "1m", "a", "b", "c"]).start();
        assert_eq!(worker.wait().code, 137);
        let ended = client.wait().code(6).says("no request was answered").says(message);
        assert!(output_max.starts_with(&*ended.text()), "{point}: {}", ended.text());
        assert_eq!(logged_requests(&host), logged, "{point}");
        host.stop();
    }
}

/// The worker's state file tells the broker that nothing ran, so it is safe to move the Hit.
#[test]
fn a_hit_that_has_not_begun_goes_to_the_next_worker() {
    let (mut host, worker) = host_with_faulty_worker("Leased", "kill");
    let client = host.client(&["--wait", "1m", "a", "b", "c"]).start();
    assert_eq!(worker.wait().code, 137);
    host.start_worker(&[&LONG_SILENCE[..], &["--", "sh", "-c", LOGS_REQUEST]].concat());
    client.wait().code(0).wrote("a\nb\nc\n");
    assert_eq!(logged_requests(&host), ["1", "2", "3"]);
    host.stop();
}

/// The next broker reads the state file of the dead worker.
#[test(wide("real time"))]
fn a_client_learns_what_ran_if_worker_and_broker_die_together() {
    for point in ["Started", "Answered"] {
        let (host, mut worker) = host_with_faulty_worker(point, "stop");
        let client = host.client(&["--wait", "1m", "a", "b"]).start();
        eventually("a slot that is stopped at the point", || {
            is_stopped(worker.pid()).then_some(())
        });
        let broker = host.elected_broker().expect("no broker runs");
        try_signal(broker, Signal::STOP);
        worker.signal(Signal::KILL);
        try_signal(broker, Signal::KILL);
        client.wait().code(6).says("request 1 ran without a complete answer");
        host.stop();
    }
}

/// Workers recognise a stopped broker by its lock, even if it has not written its state file yet. They replace a dead
/// broker at once.
#[test(wide("real time"))]
fn a_broker_that_stops_or_dies_after_taking_the_lock_is_replaced() {
    for fault in ["stop", "kill"] {
        let mut host = Host::new();
        let workers: Vec<_> = (0..3)
            .map(|_| {
                start_with_fault(
                    &host,
                    host.zhit(&[&["worker"], &SHORT_SILENCE[..]].concat()),
                    "Locked",
                    fault,
                )
            })
            .collect();
        host.wait_for_slots(3);
        host.client(&["x"]).run().code(0).wrote("World\n");
        for worker in workers {
            worker.end_by(Signal::TERM).code(0);
        }
        host.start_broker(&[]);
        host.stop();
    }
}

/// If an exiting broker is stopped before it releases its lock, the workers kill it. If it dies there, they replace it
/// immediately.
#[test(wide("real time"))]
fn a_broker_that_stops_or_dies_before_releasing_the_lock_is_replaced() {
    for fault in ["stop", "kill"] {
        let mut host = Host::new();
        let first = start_with_fault(
            &host,
            host.zhit(&[&["broker"], &SHORT_SILENCE[..]].concat()),
            "Unlinked",
            fault,
        );
        host.wait_for("the broker", |_| true);
        for _ in 0..2 {
            host.start_worker(&SHORT_SILENCE);
        }
        host.wait_for_slots(2);
        assert_eq!(first.end_by(Signal::TERM).code, 137, "{fault}");
        host.wait_for_slots(2);
        host.client(&["x"]).run().code(0).wrote("World\n");
        host.stop();
    }
}

/// The second broker is stopped before it writes the state file, which therefore still describes the first.
#[test]
fn a_takeover_also_ends_a_second_broker_that_stops_at_its_start() {
    let mut host = Host::new();
    host.start_broker(&[]);
    let mut first = host.take_broker();
    first.signal(Signal::STOP);
    let mut takeover = host.zhit(&["broker", "--takeover"]).start();
    takeover.wait_for_stderr("ending the current broker");
    takeover.signal(Signal::STOP);
    first.end_by(Signal::KILL);
    let mut second = start_with_fault(&host, host.zhit(&["broker"]), "Locked", "stop");
    eventually("a broker that is stopped at its start", || {
        is_stopped(second.pid()).then_some(())
    });
    takeover.signal(Signal::CONT);
    takeover.wait_for_stderr(&format!(
        "ending the current broker: pid {}, just starting",
        second.pid()
    ));
    second.signal(Signal::CONT);
    second.wait().code(0);
    takeover.wait_for_stderr("serves (pid");
    takeover.end_by(Signal::TERM).code(0);
    host.stop();
}

/// While a broker is starting, its state file is missing or describes its predecessor. A manually started broker must
/// wait for the new file, because it may replace an elected broker but not another manually started one.
#[test]
fn a_broker_waits_to_learn_how_a_starting_broker_was_started() {
    let [by_hand, elected]: [&[&str]; 2] = [&["broker"], &["broker", "--elected"]];
    for (earlier, starting) in [(None, elected), (Some(by_hand), elected), (Some(elected), by_hand)] {
        let host = Host::new();
        if let Some(earlier) = earlier {
            let broker = host.zhit(earlier).start();
            host.broker_state();
            broker.end_by(Signal::KILL);
        }
        let mut first = start_with_fault(&host, host.zhit(starting), "Locked", "stop");
        eventually("a broker that is stopped at its start", || {
            is_stopped(first.pid()).then_some(())
        });
        let mut second = host.zhit(&["broker"]).env("ZHIT_LOG", "debug").start();
        second.wait_for_stderr(&format!("waiting for another broker: pid {}", first.pid()));
        first.signal(Signal::CONT);
        if starting == elected {
            second.wait_for_stderr("serves (pid");
            first.wait().code(0);
            second.end_by(Signal::TERM).code(0);
        } else {
            let refused = second.wait().code(2);
            refused.says(&format!("already has one (pid {}, term", first.pid()));
            first.end_by(Signal::TERM).code(0);
        }
        host.stop();
    }
}

/// Rule L14: a worker checks again just before the kill, and spares a broker that has started serving in the meantime.
#[test(wide("real time"))]
fn a_slow_broker_that_starts_to_serve_is_not_killed() {
    let host = Host::new();
    let mut broker = start_with_fault(
        &host,
        host.zhit(&[&["broker"], &SHORT_SILENCE[..]].concat()),
        "Locked",
        "stop",
    );
    eventually("a broker that is stopped at its start", || {
        is_stopped(broker.pid()).then_some(())
    });
    fs::remove_file(host.room().join("fault")).expect("cannot remove the mark of the broker's fault");
    let mut worker = start_with_fault(
        &host,
        host.zhit(&[&["worker"], &SHORT_SILENCE[..]].concat()),
        "Killing",
        "stop",
    );
    eventually("a worker that is stopped before the kill", || {
        is_stopped(worker.pid()).then_some(())
    });
    broker.signal(Signal::CONT);
    broker.wait_for_stderr("serves (pid");
    worker.signal(Signal::CONT);
    host.wait_for_slots(1);
    worker.end_by(Signal::TERM).code(0);
    broker.end_by(Signal::TERM).code(0);
    host.stop();
}

/// A broadcast handler that appends its worker's name to the file `notes`, then echoes the request.
const LOGS_WORKER: &str = "echo $ZHIT_WORKER >> $ROOM/notes; cat";

fn logged_workers(host: &Host) -> Vec<String> {
    let mut lines = logged_requests(host);
    lines.sort();
    lines
}

/// Rules B1, B2: each worker runs the broadcast once, and all answers arrive.
#[test]
fn a_broadcast_survives_a_broker_that_dies_at_any_point() {
    for point in ["Roster", "Ask", "Running", "Answer"] {
        let mut host = Host::new();
        // This broker dies at `point`, and a worker starts its successor.
        let broker = start_with_fault(
            &host,
            host.zhit(&[&["broker"], &LONG_SILENCE[..]].concat()),
            point,
            "kill",
        );
        host.wait_for("the broker", |_| true);
        for number in 1..=3 {
            host.start_worker(&[&LONG_SILENCE[..], &["--on-broadcast", LOGS_WORKER]].concat());
            host.wait_for_slots(number);
        }
        let ended = host
            .zhit(&[&["broadcast", "--fold", "x"], &LONG_SILENCE[..]].concat())
            .run()
            .code(0);
        ended.says("expected 3 = 3 ok in ").wrote("alpha/w[1-3] (3)\n  x\n");
        assert_eq!(broker.wait().code, 137, "{point}");
        assert_eq!(logged_workers(&host), ["w1", "w2", "w3"], "{point}");
        host.stop();
    }
}

/// Rule B2: the worker dies either just before its handler starts or just after it ends. Its state file shows which.
#[test(wide("CPU time"))]
fn a_broadcast_reports_whether_a_dead_worker_ran_it() {
    for (point, message, logged) in [
        ("BroadcastBegun", "; it had started the request\n", &["w1"][..]),
        (
            "BroadcastOver",
            "; it had finished the request, but its answer is lost\n",
            &["w1", "w2"],
        ),
    ] {
        let mut host = Host::new();
        let arguments = [&LONG_SILENCE[..], &["--on-broadcast", LOGS_WORKER]].concat();
        host.start_worker(&arguments);
        host.wait_for_slots(1);
        let worker = start_with_fault(&host, host.zhit(&[&["worker"], &arguments[..]].concat()), point, "kill");
        host.wait_for_slots(2);
        // Send the request only to w2, the worker with the fault.
        let arguments = [&["broadcast", "--to", "alpha/w2", "x"], &LONG_SILENCE[..]].concat();
        let ended = host.zhit(&arguments).run().code(3);
        ended.says("expected 1 = 0 ok + 1 dead in ").says(message);
        assert_eq!(worker.wait().code, 137, "{point}");
        host.zhit(&["broadcast", "--to", "alpha/w1", "x"]).run().code(0);
        assert_eq!(logged_workers(&host), logged, "{point}");
        host.stop();
    }
}

/// Rule E2. A new runtime directory stands in for a pause that outlasts the broker's memory.
#[test(wide("real time"))]
fn a_client_that_slept_past_its_wait_does_not_deny_a_request_that_its_broker_has_no_record_of() {
    let mut host = Host::new();
    host.start_broker(&[]);
    let worker = host.zhit(&["worker", "--", "sh", "-c", "echo ran > $ROOM/ran"]);
    let worker = host.add_worker(worker.env("ZHIT_FAULT", "Leased=stop").start()).pid();
    host.wait_for_slots(1);
    let mut client = host.zhit(&["client", "--wait", "5s", "x"]).start();
    eventually("a slot that is stopped at the point", || {
        is_stopped(worker).then_some(())
    });
    let wait_ends_by = clock::now() + Duration::from_secs(5);
    client.signal(Signal::STOP);
    // The slot's answers die with the broker.
    host.broker().signal(Signal::STOP);
    host.worker().signal(Signal::CONT);
    host.wait_for_file("ran");
    host.take_worker().end_by(Signal::KILL);
    host.take_broker().end_by(Signal::KILL);
    fs::remove_dir_all(host.runtime_dir()).unwrap();
    host.start_broker(&[]);
    eventually("the end of the client's wait", || {
        (clock::now() > wait_ends_by).then_some(())
    });
    client.signal(Signal::CONT);
    client.wait().code(6).says("request 1 may have run");
    host.stop();
}
