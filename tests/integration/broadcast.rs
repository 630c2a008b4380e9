//! Broadcasts on one host. If a worker does not answer, `zhit broadcast` reports which one and why.

mod accounting;
mod long_commands;
mod unattended;

use std::fs;

use rustix::process::{Pid, Signal, kill_process};
use support::cluster::{LONG_SILENCE, short_silence};
use support::host::{AMPLE, Host, NEVER, Process, Start, eventually, signal};

/// A short silence limit, for tests that wait for a worker to be reported as hung.
const SHORT_SILENCE: [&str; 4] = short_silence("1s");

/// Starts a worker that runs `script` for a broadcast.
fn worker(host: &Host, timing: &[&str], script: &str) -> Process {
    let all = [&["worker"], timing, &["--grace", "0s", "--on-broadcast", script]].concat();
    host.zhit(&all).start()
}

/// Starts `count` workers one at a time, so that they are named in order: w1, w2 and so on.
fn workers(host: &Host, count: u32, script: &str) -> Vec<Process> {
    workers_with(host, &LONG_SILENCE, count, script)
}

fn workers_with(host: &Host, timing: &[&str], count: u32, script: &str) -> Vec<Process> {
    let start = |number| {
        let worker = worker(host, timing, script);
        host.wait_for_slots(number);
        worker
    };
    (1..=count).map(start).collect()
}

fn broadcast(host: &Host, arguments: &[&str]) -> Start {
    broadcast_with(host, &LONG_SILENCE, arguments)
}

fn broadcast_with(host: &Host, timing: &[&str], arguments: &[&str]) -> Start {
    host.zhit(&[&["broadcast"], timing, arguments].concat())
}

/// Builds a broadcast that never gives up on a worker: it ends only when every result is certain.
fn patient_broadcast(host: &Host, arguments: &[&str]) -> Start {
    broadcast(host, &[&["--patience", NEVER], arguments].concat())
}

fn end(workers: Vec<Process>) {
    for worker in workers {
        worker.end_by(Signal::TERM).code(0);
    }
}

#[test(wide("CPU time"))]
fn a_broadcast_ends_when_the_last_worker_has_answered() {
    let host = Host::new();
    let all = workers(&host, 10, "tr a-z A-Z");
    let ended = patient_broadcast(&host, &["hello"]).run().code(0);
    let mut lines: Vec<String> = ended.text().lines().map(str::to_owned).collect();
    lines.sort_by_key(String::len);
    assert_eq!(lines.len(), 10);
    assert_eq!(
        (lines[0].len(), lines[9].as_str()),
        ("alpha/w1: HELLO".len(), "alpha/w10: HELLO")
    );
    ended.says("expected 10 = 10 ok in ");
    let folded = broadcast(&host, &["--fold"]).stdin("x").run().code(0);
    folded.wrote("alpha/w[1-10] (10)\n  X\n");
    let some = broadcast(&host, &["--to", "alpha/w[2-3,10]", "x"]).run().code(0);
    some.says("expected 3 = 3 ok");
    end(all);
    host.stop();
}

#[test]
fn an_exiting_worker_refuses_new_broadcasts() {
    let host = Host::new();
    let script = "cat >> $ROOM/ran; echo >> $ROOM/ran; until [ -e $ROOM/go ]; do sleep 0.01; done";
    let mut worker = host.zhit(&["worker", "--on-broadcast", script]).start();
    host.wait_for_slots(1);
    let first = broadcast(&host, &["first"]).start();
    assert_eq!(host.wait_for_file("ran"), "first");
    worker.signal(Signal::TERM);
    worker.wait_for_stderr("exiting; running Hits have");
    let second = broadcast(&host, &["second"]).run().code(1);
    second.says("the worker is exiting, and did not run this broadcast");
    host.make_file("go");
    first.wait().code(0);
    worker.wait().code(0);
    assert_eq!(host.wait_for_file("ran"), "first");
    host.stop();
}

#[test]
fn workers_without_a_program_answer_with_statistics() {
    let host = Host::serving(2, &["--builtin", "echo"]);
    host.client(&["a"]).run().code(0);
    let stats = eventually("a Hit in the statistics", || {
        let text = host
            .zhit(&["broadcast", "stats", "--format", "jsonl"])
            .run()
            .code(0)
            .text();
        let one: serde_json::Value = serde_json::from_str(&text).expect("JSON");
        let stats: serde_json::Value = serde_json::from_str(one["reply"].as_str()?).expect("JSON");
        (stats["hits"] == 1).then_some(stats)
    });
    assert_eq!((&stats["slots"], &stats["busy"]), (&2.into(), &0.into()));
    assert!(stats["rss_kib"].as_u64() > Some(1000));
    host.stop();
}

/// During a single broadcast, different workers answer, fail, hang, die and leave. The report says what happened to
/// each, and its totals add up.
#[test]
fn a_broadcast_names_the_result_of_each_worker_with_evidence() {
    let host = Host::new();
    let script = "echo $$ > $ROOM/$ZHIT_WORKER; case $ZHIT_WORKER in
        w2) echo no disk >&2; exit 3;;
        w3|w4) exec sleep 1000;;
        w6) until [ -e $ROOM/go ]; do sleep 0.01; done; echo late;;
        *) echo fine;;
    esac";
    let mut all = workers_with(&host, &[], 6, script);
    all[4].signal(Signal::STOP);
    let mut command = broadcast_with(&host, &[], &["x"]).start();
    for file in ["w2", "w3", "w4", "w6"] {
        host.wait_for_file(file);
    }
    let late = worker(&host, &[], script);
    host.wait_for("the late worker", |pong| pong.workers.len() == 7);
    all.remove(2).end_by(Signal::KILL);
    // This worker has no grace period, so on SIGTERM it stops its handler and exits right away.
    all.remove(2).end_by(Signal::TERM).code(0);
    let pid = eventually("the handler's pid", || fs::read_to_string(host.room().join("w4")).ok());
    assert!(
        !fs::exists(format!("/proc/{}", pid.trim())).expect("/proc"),
        "the handler still runs"
    );
    command.wait_for_stderr("alpha/w5 hung: ");
    // The broadcast keeps waiting for w6, which is slow but not hung.
    host.make_file("go");
    let ended = command.wait().code(3).says("alpha/w2 failed: exit 3: no disk\n");
    let ended = ended
        .says("alpha/w3 dead: its process died")
        .says("alpha/w4 left: it exited")
        .says("joined too late to be asked: alpha/w7")
        .says("expected 6 = 2 ok + 1 failed + 1 hung + 1 dead + 1 left in ");
    let mut lines: Vec<String> = ended.text().lines().map(str::to_owned).collect();
    lines.sort();
    assert_eq!(lines, ["alpha/w1: fine", "alpha/w6: late"]);
    for worker in &mut all {
        worker.signal(Signal::CONT);
    }
    end(all);
    end(vec![late]);
    host.stop();
}

/// Rules B1, B2: after the broker dies, the command asks the same workers through the new broker, and no worker runs
/// the broadcast twice.
#[test(wide("CPU time"))]
fn a_broadcast_survives_its_broker() {
    let host = Host::new();
    let script = "echo ran >> $ROOM/$ZHIT_WORKER; until [ -e $ROOM/go ]; do sleep 0.01; done; echo done";
    let all = workers(&host, 4, script);
    let command = broadcast(&host, &["x"]).start();
    for number in 1..=4 {
        host.wait_for_file(&format!("w{number}"));
    }
    for round in 0..2 {
        let pid = host.elected_broker().expect("a broker");
        let killed = i32::try_from(pid).ok().and_then(Pid::from_raw).expect("a pid");
        kill_process(killed, Signal::KILL).expect("the broker runs");
        eventually(&format!("the next broker, round {round}"), || {
            host.elected_broker().filter(|next| *next != pid)
        });
    }
    host.make_file("go");
    command.wait().code(0).says("expected 4 = 4 ok");
    for number in 1..=4 {
        let ran = fs::read_to_string(host.room().join(format!("w{number}"))).expect("the notes of the worker");
        assert_eq!(ran, "ran\n", "w{number}");
    }
    end(all);
    host.stop();
}

#[test]
fn a_hit_handler_may_broadcast_but_a_broadcast_handler_may_not() {
    let host = Host::new();
    let program = env!("CARGO_BIN_EXE_zhit");
    let again = format!("{program} broadcast x 2>&1; echo $?");
    let mut all = workers(&host, 1, &again);
    let ended = broadcast(&host, &["x"]).run().code(0).text();
    assert!(
        ended.contains("cannot start a broadcast") && ended.contains("alpha/w1: 2\n"),
        "{ended}"
    );
    let by_hit = [
        "worker",
        "--pool",
        "asks",
        "--",
        program,
        "broadcast",
        "--to",
        "alpha/w2",
        "--pool",
        "asks",
    ];
    let mut serving = host.zhit(&by_hit).start();
    host.wait_for_slots(2);
    host.client(&["--pool", "asks", "stats"])
        .run()
        .code(0)
        .says("expected 1 = 1 ok");
    serving.signal(Signal::TERM);
    serving.wait().code(0);
    all.remove(0).end_by(Signal::TERM).code(0);
    host.stop();
}

#[test(wide("CPU time"))]
fn an_interrupted_broadcast_names_the_workers_that_have_not_answered() {
    let host = Host::new();
    let all = workers(
        &host,
        3,
        "[ $ZHIT_WORKER = w2 ] || exec echo fine; echo $$ > $ROOM/w2; exec sleep 1000",
    );
    let mut command = patient_broadcast(&host, &["x"]).start();
    host.wait_for_file("w2");
    command.wait_for_stdout("alpha/w1: fine\nalpha/w3: fine\n".len());
    let ended = command.end_by(Signal::INT).died_by(Signal::INT);
    ended.says("outstanding: alpha/w2\n").says("+ 1 outstanding in ");
    let timed = patient_broadcast(&host, &["--timeout", AMPLE, "x"]).run();
    // w2 and the issuer have the same deadline, so w2 is outstanding or has failed, depending on who notices it first.
    timed
        .code(124)
        .says("waiting behind another broadcast on alpha/w2")
        .says("expected 3 = 2 ok + 1 ");
    end(all);
    host.stop();
}

#[test(wide("CPU time"))]
fn a_rolling_broadcast_stops_after_failures_and_logs_each_job() {
    let host = Host::new();
    let all = workers(&host, 5, "echo x >> $ROOM/ran; [ $ZHIT_WORKER != w2 ]");
    let log = host.room().join("log");
    let log = log.to_str().expect("a path");
    let arguments = ["--batch", "1", "--stop-after", "1", "--joblog", log, "reload"];
    let ended = broadcast(&host, &arguments).run().code(1);
    ended.says("expected 5 = 1 ok + 1 failed + 3 skipped");
    assert_eq!(
        fs::read_to_string(host.room().join("ran")).expect("the notes of the workers"),
        "x\nx\n"
    );
    let log = fs::read_to_string(log).expect("the log");
    assert_eq!(log.lines().count(), 6, "{log}");
    assert!(
        log.starts_with("Seq\tHost\tStarttime\tJobRuntime\tSend\tReceive\tExitval\tSignal\tCommand\n"),
        "{log}"
    );
    broadcast(&host, &["-S", "--to", "alpha/w2", "reload"]).run().code(1);
    // If the job log cannot be written, the command asks no worker.
    let before = fs::read_to_string(host.room().join("ran")).expect("the notes of the workers");
    let nowhere = host.room().join("none/log");
    let arguments = ["--joblog", nowhere.to_str().expect("a path"), "reload"];
    broadcast(&host, &arguments)
        .run()
        .code(2)
        .wrote("")
        .says("cannot write the job log");
    assert_eq!(
        fs::read_to_string(host.room().join("ran")).expect("the notes of the workers"),
        before
    );
    end(all);
    host.stop();
}

/// This happens in `zhit broadcast --joblog log x | head -1`. Every output format is tested, because each first writes
/// to stdout at a different time.
#[test(wide("CPU time"))]
fn the_job_log_is_complete_even_if_stdout_is_closed() {
    let host = Host::new();
    let script = "echo $ZHIT_WORKER; [ $ZHIT_WORKER != w2 ] || exit 3; [ $ZHIT_WORKER != w3 ] || sleep 0.3";
    let all = workers(&host, 4, script);
    let log = host.room().join("log");
    let joblog = ["--joblog", log.to_str().expect("a path"), "x"];
    let formats = [
        &["--batch", "1"][..],
        &["--fold"],
        &["--format", "json"],
        &["--format", "jsonl"],
    ];
    for format in formats {
        let arguments = [format, &joblog].concat();
        let ended = patient_broadcast(&host, &arguments).close_stdout().run();
        ended.died_by(Signal::PIPE).says("expected 4 = 3 ok + 1 failed in ");
        let log = fs::read_to_string(&log).expect("the log");
        let exits = log.lines().skip(1).map(|line| {
            let fields: Vec<&str> = line.split('\t').collect();
            (fields[1].to_owned(), fields[6].to_owned())
        });
        let mut exits: Vec<_> = exits.collect();
        exits.sort();
        let expected = [("w1", "0"), ("w2", "3"), ("w3", "0"), ("w4", "0")];
        let expected = expected.map(|(worker, exit)| (format!("alpha/{worker}"), exit.to_owned()));
        assert_eq!(exits, expected, "{format:?}");
    }
    end(all);
    host.stop();
}

/// There is no reason to keep waiting, because nothing would receive the results.
#[test]
fn without_a_job_log_a_broadcast_ends_when_stdout_is_closed() {
    let host = Host::new();
    let all = workers(&host, 2, "[ $ZHIT_WORKER = w1 ] || exec sleep 1000; echo fine");
    let ended = patient_broadcast(&host, &["x"]).close_stdout().run();
    ended.died_by(Signal::PIPE).quiet();
    end(all);
    host.stop();
}

#[test(wide("real time"))]
fn impossible_broadcasts_fail_with_the_reason() {
    let host = Host::new();
    let without_broker = host.zhit(&["broadcast", "--patience", "1s", "x"]).run().code(4);
    without_broker.says("no broker reached");
    let all = workers(&host, 1, "head -c 2000000 /dev/zero");
    patient_broadcast(&host, &["x"])
        .run()
        .code(1)
        .wrote("")
        .says("longer than 1048576 bytes")
        .says("zhit client");
    patient_broadcast(&host, &["--pool", "none", "x"])
        .run()
        .code(3)
        .says("no worker matches");
    patient_broadcast(&host, &["--pool", "none", "--allow-none", "x"])
        .run()
        .code(0);
    patient_broadcast(&host, &["--to", "beta/*", "x"])
        .run()
        .code(2)
        .says("there is no host beta");
    patient_broadcast(&host, &["--to", "@gpu", "x"])
        .run()
        .code(2)
        .says("tag gpu");
    let long = vec![b'x'; 1 << 21];
    patient_broadcast(&host, &[])
        .stdin(long)
        .run()
        .code(2)
        .says("longer than 1048576 bytes");
    end(all);
    host.stop();
}

/// Rule B1: a new broker also lists workers that hang, or have not registered with it yet.
#[test(wide("real time"))]
fn a_new_broker_lists_all_workers_of_its_predecessor() {
    let host = Host::new();
    let mut all = workers_with(&host, &SHORT_SILENCE, 6, "cat");
    for _ in 0..3 {
        signal(host.elected_broker().expect("a broker"), Signal::KILL);
        let ended = broadcast(&host, &["x"]).run().code(0);
        ended.says("expected 6 = 6 ok in ");
    }
    all[0].signal(Signal::STOP);
    let broker = host.elected_broker().expect("a broker");
    signal(broker, Signal::KILL);
    eventually("the next broker", || {
        host.elected_broker().filter(|next| *next != broker)
    });
    let ended = broadcast_with(&host, &SHORT_SILENCE, &["x"]).run().code(3);
    ended.says("alpha/w1 hung: ").says("expected 6 = 5 ok + 1 hung in ");
    let seen = host.zhit(&["ping"]).run().code(3).text();
    assert!(seen.contains("\n6 workers, 6 slots: "), "{seen}");
    all[0].signal(Signal::CONT);
    broadcast(&host, &["x"]).run().code(0).says("expected 6 = 6 ok");
    host.zhit(&["ping"]).run().code(0);
    end(all);
    host.stop();
}

/// Rules B2, O9: the broker learns from a killed worker's state file whether the broadcast had started, and kills the
/// handlers that the worker left behind.
#[test(wide("CPU time"))]
fn a_broadcast_reports_whether_a_killed_worker_had_begun() {
    let host = Host::new();
    let mut all = workers(
        &host,
        2,
        "echo x >$ROOM/$ZHIT_WORKER; [ $ZHIT_WORKER = w2 ] || sleep 1000 | sleep 1000",
    );
    let command = patient_broadcast(&host, &["x"]).start();
    host.wait_for_file("w1");
    host.wait_for_file("w2");
    let first = all.remove(0);
    signal(first.pid(), Signal::KILL);
    let ended = command.wait().code(3);
    ended
        .says("alpha/w1 dead: its process died ")
        .says(" ago; it had started the request\n")
        .says("expected 2 = 1 ok + 1 dead in ");
    assert_eq!(first.wait().code, 137);
    let is_left = || host.commands().iter().any(|command| command.starts_with("sleep 1000"));
    eventually("the end of its handler", || (!is_left()).then_some(()));
    end(all);
    host.stop();
}

/// Rule A2: a broadcast that is queued behind a stopped handler also counts as hung. Otherwise the command would wait
/// forever.
#[test(wide("real time"))]
fn a_broadcast_behind_a_stopped_handler_counts_as_hung() {
    let host = Host::new();
    let script = r#"read x; [ "$x" != s ] || [ $ZHIT_WORKER = w2 ] || kill -STOP $$; echo fine"#;
    let all = workers_with(&host, &SHORT_SILENCE, 2, script);
    for request in ["s", "q"] {
        let ended = broadcast_with(&host, &SHORT_SILENCE, &[request]).run().code(3);
        ended.says("alpha/w1 hung: ").says("expected 2 = 1 ok + 1 hung in ");
    }
    end(all);
    host.stop();
}

/// The same broker keeps running and recreates the socket.
#[test]
fn a_broker_replaces_its_removed_socket() {
    let host = Host::new();
    let all = workers(&host, 2, "cat");
    let broker = host.elected_broker().expect("a broker");
    fs::remove_file(host.runtime_dir().join("broker.sock")).expect("a socket");
    broadcast(&host, &["x"]).run().code(0).says("expected 2 = 2 ok");
    host.client(&["--wait", NEVER, "x"]).run().code(0).wrote("World\n");
    assert_eq!(host.elected_broker(), Some(broker));
    end(all);
    host.stop();
}

/// Nested broadcasts are refused because they could trigger each other forever.
#[test(wide("CPU time"))]
fn the_error_of_a_nested_broadcast_names_the_reason() {
    let mut host = Host::new();
    let zhit = env!("CARGO_BIN_EXE_zhit");
    let all = workers(&host, 2, "echo fine");
    let asks = format!("{zhit} broadcast --fold x");
    host.start_worker(&["--pool", "askers", "--", "sh", "-c", &asks]);
    host.wait_for_slots(3);
    host.client(&["--pool", "askers", "--wait", NEVER, "x"])
        .run()
        .code(0)
        .wrote("alpha/w[1-2] (2)\n  fine\n");
    let again = format!("{zhit} broadcast x");
    let nested = worker_of_pool(&host, "nested", &again);
    host.wait_for_slots(4);
    broadcast(&host, &["--pool", "nested", "x"])
        .run()
        .code(1)
        .says("alpha/w4 failed: exit 2: ")
        .says("they could start each other forever");
    nested.end_by(Signal::TERM).code(0);
    end(all);
    host.stop();
}

fn worker_of_pool(host: &Host, pool: &str, script: &str) -> Process {
    let all = [
        &["worker"],
        &LONG_SILENCE[..],
        &[
            "--grace",
            "0s",
            "--pool",
            pool,
            "--builtin",
            "hello",
            "--on-broadcast",
            script,
        ],
    ]
    .concat();
    host.zhit(&all).start()
}

#[test]
fn json_has_the_exact_bytes_of_output_that_is_not_utf8() {
    let host = Host::serving(1, &["--on-broadcast", r"printf 'men\374\n\nmenü'"]);
    let objects = |flags: &[&str]| -> Vec<serde_json::Value> {
        let words = [&["broadcast", "--format", "jsonl", "x"], flags].concat();
        let text = host.zhit(&words).run().code(0).text();
        text.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
    };
    let member = &objects(&[])[0];
    assert_eq!(member.get("reply"), Some(&serde_json::Value::Null));
    assert_eq!(member["reply_hex"], "6d656efc0a0a6d656ec3bc");
    let streamed = objects(&["--stream"]);
    let lines = streamed.iter().filter(|object| object["kind"] == "line");
    let lines: Vec<_> = lines
        .map(|line| (line["text"].as_str(), line["text_hex"].as_str()))
        .collect();
    assert_eq!(
        lines,
        [(None, Some("6d656efc")), (Some(""), None), (Some("menü"), None)]
    );
    host.stop();
}
