//! `zhit ping --hops`, which measures each leg of a request's path.

use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use support::host::{AMPLE, Ended, Host, Process, Start, eventually};

/// More rounds than a test could ever finish, so the command runs until something interrupts it.
const MANY: [&str; 4] = ["--count", "1000000", "--format", "json"];

fn hops(host: &Host, arguments: &[&str]) -> Start {
    host.zhit(&[&["ping", "--hops"], arguments].concat())
}

fn object(ended: &Ended) -> Value {
    let text = ended.text();
    assert_eq!(text.lines().count(), 1, "one object: {text}");
    serde_json::from_str(&text).expect("JSON")
}

/// Finds the row for the hop `name` in the JSON report.
#[track_caller]
fn hop<'a>(object: &'a Value, name: &str) -> &'a Value {
    let rows = object["hops"].as_array().expect("hops");
    rows.iter().find(|row| row["hop"] == name).expect(name)
}

/// Checks that the hop `name` was measured `count` times and that its percentiles are in ascending order.
#[track_caller]
fn assert_measured(object: &Value, name: &str, count: u64) {
    let row = hop(object, name);
    assert_eq!((&row["count"], &row["lost"]), (&count.into(), &0.into()), "{row}");
    let figures = ["min_us", "p50_us", "p90_us", "p99_us", "max_us"].map(|one| row[one].as_i64().expect(one));
    assert!(figures.is_sorted(), "{row}");
}

/// Starts a measurement that sends requests, and waits for the handler to create the file `ran` on the first one.
#[track_caller]
fn start_measuring(host: &Host, arguments: &[&str]) -> Process {
    let process = hops(host, &[&MANY[..], &["--request", "x"], arguments].concat()).start();
    host.wait_for_file("ran");
    process
}

/// A host whose handler creates the file `ran`.
#[track_caller]
fn host_with_notes() -> Host {
    Host::with_script(1, &[], "echo > $ROOM/ran; cat")
}

#[test]
fn every_hop_is_measured_and_the_slot_is_free_again() {
    let host = Host::serving(1, &["--builtin", "echo"]);
    let ended = hops(&host, &["--count", "20", "--format", "json"])
        .run()
        .code(0)
        .quiet();
    let all = object(&ended);
    for name in ["client-broker", "client-slot"] {
        assert_measured(&all, name, 20);
    }
    let rows = all["hops"].as_array().expect("hops");
    assert_eq!(rows.len(), 2, "without --request, no handler is measured: {all}");
    assert_eq!((&all["slot"], &all["rounds"]), (&"alpha/w1/1".into(), &20.into()));
    assert_eq!(
        (&all["broker"]["pid"].is_number(), &all["ended"]),
        (&true, &Value::Null)
    );
    host.wait_for_slots(1);
    let text = hops(&host, &["--count", "2"]).run().code(0).quiet().text();
    assert!(
        text.starts_with("HOP ") && text.contains("\nalpha/w1/1  pool default  broker pid "),
        "{text}"
    );
    host.stop();
}

#[test]
fn requests_run_once_for_each_round_and_route_and_only_with_the_flag() {
    let host = Host::with_script(1, &[], "echo ran >> $ROOM/runs; cat");
    hops(&host, &["--count", "3"]).run().code(0);
    let runs = || std::fs::read_to_string(host.room().join("runs")).unwrap_or_default();
    assert_eq!(runs(), "");
    // This request is larger than a Hit's initial flow control credit.
    let long = "x".repeat(100_000);
    let asked = hops(&host, &["--count", "3", "--request", &long, "--format", "json"]);
    let all = object(&asked.run().code(0).quiet());
    assert_eq!(runs(), "ran\n".repeat(6));
    assert_measured(&all, "handler", 3);
    assert_measured(&all, "direct", 3);
    host.stop();
}

#[test(wide("real time"))]
fn the_hop_to_a_handler_takes_longer_than_the_hop_to_its_slot() {
    let host = host_with_notes();
    let long = "x".repeat(100_000);
    let asked = hops(&host, &["--count", "3", "--request", &long, "--format", "json"]);
    let all = object(&asked.run().code(0).quiet());
    let least = |name| hop(&all, name)["min_us"].as_i64();
    assert!(
        least("handler") > least("client-slot"),
        "a program takes longer than an empty answer: {all}"
    );
    host.stop();
}

#[test]
fn failed_requests_are_counted_and_the_first_error_is_shown() {
    let host = Host::with_script(1, &[], "exit 3");
    let ended = hops(&host, &["--count", "2", "--request", ""]).run().code(1);
    ended.says("4 of 4 requests failed, the first with: exit 3");
    host.stop();
}

#[test(wide("real time"))]
fn a_missing_broker_worker_or_slot_gives_the_same_errors_as_for_a_client() {
    let host = Host::new();
    let without_broker = hops(&host, &["--wait", "300ms"]).run().code(4).wrote("");
    without_broker.says("no broker reached");
    let mut host = Host::serving(1, &[]);
    let without_worker = hops(&host, &["--wait", AMPLE, "--pool", "none"])
        .run()
        .code(5)
        .wrote("");
    without_worker.says("no worker serves pool none on this host");
    host.start_worker(&[
        "--pool",
        "busy",
        "--",
        "sh",
        "-c",
        "echo > $ROOM/ran; until [ -e $ROOM/go ]; do sleep 0.01; done",
    ]);
    host.wait_for_slots(2);
    let client = host.client(&["--pool", "busy", "x"]).start();
    host.wait_for_file("ran");
    let without_slot = hops(&host, &["--wait", AMPLE, "--pool", "busy"])
        .run()
        .code(5)
        .wrote("");
    without_slot.says("1 of 1 are leased");
    host.make_file("go");
    client.wait().code(0);
    host.wait_for_slots(2);
    host.stop();
}

#[test]
fn a_killed_worker_ends_the_measurement_with_the_results_so_far() {
    let mut host = host_with_notes();
    let process = start_measuring(&host, &[]);
    host.take_worker().end_by(Signal::KILL);
    let ended = process.wait().code(6).says("the Hit was lost: its worker died");
    let all = object(&ended);
    let reason = all["ended"].as_str().expect("a reason");
    assert!(reason.starts_with("the Hit was lost: its worker died"), "{reason}");
    assert!(hop(&all, "client-slot")["count"].as_u64() > Some(0), "{all}");
}

#[test(wide("CPU time"))]
fn a_signal_ends_the_measurement_with_the_results_so_far() {
    for signal in [Signal::INT, Signal::TERM, Signal::HUP] {
        let host = host_with_notes();
        let ended = start_measuring(&host, &[]).end_by(signal).died_by(signal).quiet();
        let all = object(&ended);
        assert_eq!(all["ended"], "stopped by a signal");
        assert!(hop(&all, "client-slot")["count"].as_u64() > Some(0), "{all}");
        host.wait_for_slots(1);
        host.stop();
    }
}

#[test(wide("real time"))]
fn a_stopped_worker_is_named_and_ends_the_measurement() {
    let mut host = host_with_notes();
    let process = start_measuring(&host, &["--wait", "1s"]);
    host.worker().signal(Signal::STOP);
    let ended = process.wait().code(3);
    let ended = ended.says("no answer within 1.0s in round ").says(", 3 times in a row");
    let all = object(&ended);
    assert!(hop(&all, "client-slot")["lost"].as_u64() > Some(0), "{all}");
    host.worker().signal(Signal::CONT);
    // The worker now reads the CLOSE that arrived while it was stopped.
    host.wait_for_slots(1);
    host.stop();
}

#[test(wide("real time"))]
fn a_stopped_broker_is_named_and_the_slot_becomes_free() {
    // The long interval keeps the worker from replacing the stopped broker during the test.
    let mut host = Host::with_script(1, &["--interval", "5s"], "echo > $ROOM/ran; cat");
    let process = start_measuring(&host, &["--wait", "1s"]);
    host.broker().signal(Signal::STOP);
    let ended = process.wait().code(3);
    let all = object(&ended.says("client-broker: no answer within 1.0s in round "));
    assert!(hop(&all, "client-broker")["lost"].as_u64() > Some(0), "{all}");
    host.broker().signal(Signal::CONT);
    host.wait_for_slots(1);
    host.stop();
}

#[test]
fn the_measurement_continues_with_the_next_broker() {
    let mut host = Host::new();
    host.start_worker(&["--", "sh", "-c", "echo > $ROOM/ran; cat"]);
    host.wait_for_slots(1);
    // The command gives up after three unanswered rounds, and only resumes its Hit after the silence limit. So `--wait`
    // must make three rounds last longer than that limit.
    let process = start_measuring(&host, &["--wait", AMPLE]);
    let first = host.elected_broker().expect("a broker");
    let pid = i32::try_from(first).ok().and_then(Pid::from_raw).expect("a pid");
    kill_process(pid, Signal::KILL).expect("the broker runs");
    let next = eventually("the next broker", || {
        host.elected_broker().filter(|next| *next != first)
    });
    // Wait for two more requests.
    for _ in 0..2 {
        std::fs::remove_file(host.room().join("ran")).expect("the file");
        host.wait_for_file("ran");
    }
    let all = object(&process.end_by(Signal::INT).code(130));
    assert_eq!(all["broker"]["pid"], next, "{all}");
    host.wait_for_slots(1);
    host.stop();
}

#[test]
fn the_command_ends_silently_if_the_reader_of_its_output_exits() {
    let host = Host::serving(1, &[]);
    hops(&host, &["--count", "2"]).close_stdout().run().code(141).quiet();
    host.wait_for_slots(1);
    host.stop();
}
