//! Recorded Hits (`--record`), and `zhit client --replay`.

use std::fs;
use std::io::Write as _;
use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;

use rustix::process::{Pid, Signal, kill_process};
use support::host::{Host, eventually};
use support::site::server;
use zhit_core::frame::head_of_body;

/// Starts a host that records its Hits with `flag`, and returns it with the directory of the recordings.
fn host(flag: &str) -> (Host, PathBuf) {
    let mut host = Host::new();
    let records = host.room().join("records");
    let dir = records.to_str().expect("a path");
    host.start_worker(&["--pool", "web", flag, dir, "--server", "--", server()]);
    host.wait_for_slots(1);
    (host, records)
}

fn files(records: &PathBuf) -> Vec<PathBuf> {
    let entries = fs::read_dir(records).expect("a directory");
    entries.map(|entry| entry.expect("a file").path()).collect()
}

/// Sends `requests` in one Hit, and returns the path of its recording.
fn record(host: &Host, records: &PathBuf, requests: &[&str], code: i32) -> String {
    let before = files(records);
    host.client(&[&["--pool", "web"], requests].concat()).run().code(code);
    // Run another Hit, which proves that the first has ended.
    host.client(&["--pool", "web", "t"]).run().code(0);
    // The recording is written one request at a time, so wait for the last. Search for its whole frame, because the
    // text alone could match part of another number.
    let sent = requests.iter().take_while(|word| !word.starts_with("--"));
    let last = sent.last().expect("a request");
    let last = [&head_of_body(last.len(), true)[..], last.as_bytes()].concat();
    let is_new = |path: &PathBuf| {
        let text = fs::read(path).unwrap_or_default();
        !before.contains(path) && text.windows(last.len()).any(|part| part == last)
    };
    let path = eventually("a record", || files(records).into_iter().find(is_new));
    path.into_os_string().into_string().expect("a path")
}

#[test(wide("CPU time"))]
fn a_replayed_hit_is_compared_with_its_record() {
    let (host, records) = host("--record");
    let same = record(&host, &records, &["b3000000", "f", "b5", "--no-fail-fast"], 1);
    let mode = |path: &str| fs::metadata(path).expect("a file").permissions().mode() & 0o777;
    assert_eq!(mode(&same), 0o600);
    let replayed = host.client(&["--pool", "web", "--replay", &same]).run().code(0);
    assert!(
        replayed
            .stderr
            .contains("replayed 3 requests: all replies are as recorded")
    );
    // The restarted server has a different pid, so the reply to `i` differs.
    let different = record(&host, &records, &["b4", "i"], 0);
    let pid = host.client(&["--pool", "web", "i"]).run().code(0).text();
    let pid = pid.trim().parse().ok().and_then(Pid::from_raw).expect("a pid");
    kill_process(pid, Signal::KILL).expect("a running server");
    let replayed = host.client(&["--pool", "web", "--replay", &different]).run().code(1);
    assert!(
        replayed.stderr.contains("request 2: the reply differs at byte"),
        "{}",
        replayed.stderr
    );
    assert!(
        replayed.stderr.ends_with("replayed 2 requests: 1 reply differs\n"),
        "{}",
        replayed.stderr
    );
    // Replaying a Hit that crashed the server reproduces the crash.
    let crash = record(&host, &records, &["b6", "x"], 6);
    let replayed = host.client(&["--pool", "web", "--replay", &crash]).run().code(6);
    assert_eq!(replayed.text(), "......\n");
    host.stop();
}

#[test(wide("real time"))]
fn a_replay_succeeds_after_the_server_is_fixed() {
    let (mut host, records) = host("--record");
    host.start_worker(&["--pool", "repaired", "--", "cat"]);
    let crash = record(&host, &records, &["xcrash"], 6);
    let hang = record(&host, &records, &["chang", "--timeout", "200ms"], 124);
    for file in [&crash, &hang] {
        let replayed = host.client(&["--pool", "repaired", "--replay", file]).run().code(0);
        replayed.says("the server no longer crashes or hangs");
    }
    let same = ["--pool", "web", "--timeout", "200ms", "--replay", &hang];
    host.client(&same).run().code(1).says("the server still hangs");
    host.stop();
}

#[test(wide("real time"))]
fn an_incomplete_request_is_not_replayed() {
    let (host, records) = host("--record-failed");
    let mut client = host
        .client(&["--pool", "web", "--timeout", "200ms"])
        .hold_stdin()
        .start();
    let stdin = client.stdin.as_mut().expect("a pipe");
    stdin.write_all(b"delete from orders").expect("a running client");
    client.wait().code(124);
    let record = eventually("a record", || files(&records).pop());
    let file = record.to_str().expect("a path");
    eventually("the request", || {
        fs::read(file).is_ok_and(|text| text.ends_with(b"passed")).then_some(())
    });
    let error = host.client(&["--pool", "web", "--replay", file]).run().code(2);
    error.says("request 1 is incomplete");
    host.stop();
}

#[test]
fn record_failed_keeps_only_failed_hits() {
    let (host, records) = host("--record-failed");
    host.client(&["--pool", "web", "b1", "b2"]).run().code(0);
    record(&host, &records, &["f"], 1);
    eventually("one record", || (files(&records).len() == 1).then_some(()));
    host.stop();
}

#[test(wide("CPU time"))]
fn a_hit_whose_end_hangs_counts_as_failed() {
    let mut host = Host::new();
    let records = host.room().join("records");
    let dir = records.to_str().expect("a path");
    host.start_worker(&["--record-failed", dir, "--grace", "200ms", "--server", "--", server()]);
    host.wait_for_slots(1);
    host.client(&["H"]).run().code(0);
    // The slot decides whether to keep the first recording before it starts the second.
    host.client(&["f"]).run().code(1);
    eventually("two records", || (files(&records).len() == 2).then_some(()));
    host.stop();
}

#[test(wide("CPU time"))]
fn callers_are_served_even_if_recordings_cannot_be_written() {
    let (mut host, records) = host("--record");
    fs::remove_dir(&records).expect("an empty directory");
    fs::write(&records, "").expect("a file");
    for _ in 0..3 {
        assert_eq!(host.client(&["--pool", "web", "b2"]).run().code(0).text(), "..\n");
    }
    host.worker().wait_for_stderr("cannot record a Hit in");
    host.stop();
}

#[test]
fn files_that_cannot_be_replayed_are_refused() {
    let host = Host::new();
    let file = host.room().join("file");
    fs::write(&file, "#!/bin/sh\n").expect("a file");
    let file = file.to_str().expect("a path");
    host.client(&["--replay", file])
        .run()
        .code(2)
        .says("--replay needs --pool NAME");
    let error = host.client(&["--pool", "web", "--replay", file]).run().code(2);
    assert!(
        error
            .stderr
            .contains("it does not begin like a file of zhit worker --record"),
        "{}",
        error.stderr
    );
    let error = host.client(&["--pool", "web", "--replay", "/nowhere"]).run().code(2);
    assert!(
        error.stderr.contains("cannot replay /nowhere: No such file"),
        "{}",
        error.stderr
    );
}
