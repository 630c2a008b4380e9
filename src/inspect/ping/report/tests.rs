//! The exact text and JSON of a series of pings.

use zhit_core::protocol::WorkerId;
use zhit_core::protocol::message::{Crash, ServerHistory, ServerProcess};

use super::*;

const RTT: Duration = Duration::from_micros(183);

fn worker(id: u32, pool: &str, pid: u32, slots: u32, busy: u32) -> PongWorker {
    PongWorker {
        worker: WorkerId(id),
        pid,
        pool: pool.into(),
        slots,
        busy,
        silent_ms: 412,
        ..PongWorker::default()
    }
}

fn pong(workers: Vec<PongWorker>) -> Pong {
    Pong {
        host: "alpha".into(),
        pid: 812,
        term: Term(1_795_843_200),
        uptime_ms: 123_456,
        version: "0.1.0".into(),
        workers_total: workers.len() as u32,
        workers,
        ..Pong::default()
    }
}

fn answered(report: &mut Report, seq: u32, pong: &Pong, rtt: Duration) -> String {
    report.answer(seq, &Answer::Pong(Box::new(pong.clone()), rtt))
}

fn lost(report: &mut Report, seq: u32, waited: Duration) -> String {
    report.answer(seq, &Answer::Silent(waited))
}

fn text() -> Report {
    Report::new(
        Format::Text,
        Screen::PLAIN,
        "alpha",
        Some("start a worker: zhit worker"),
    )
}

fn json() -> Report {
    Report::new(
        Format::Json,
        Screen::PLAIN,
        "alpha",
        Some("start a worker: zhit worker"),
    )
}

#[test]
fn a_single_ping_shows_the_broker_the_workers_and_the_number_of_slots() {
    let wanted = "\
alpha  broker pid 812  term 1795843200  up 2m 3s  zhit 0.1.0  rtt 0.183 ms
POOL     SLOTS  IDLE  BUSY  STATE  LAST CRASH
default      4     3     1  ok     -

WORKER  POOL     PID  SLOTS  IDLE  BUSY  HEARTBEAT
w1      default  815      4     3     1   0.4s ago
1 worker, 4 slots: 3 idle, 1 busy; 0 waiting
";
    let mut report = text();
    assert_eq!(
        answered(&mut report, 1, &pong(vec![worker(1, "default", 815, 4, 1)]), RTT),
        wanted
    );
    assert_eq!(report.summary(Duration::from_millis(1), &[], &[]), "");
    assert!(!report.is_incomplete());
}

#[test]
fn draining_silent_and_unlisted_workers_are_shown() {
    let draining = PongWorker {
        draining: true,
        ..worker(2, "cad", 20_815, 16, 3)
    };
    let silent = PongWorker {
        silent: true,
        silent_ms: 4000,
        ..worker(3, "cad", 0, 1, 0)
    };
    let mut pong = pong(vec![worker(1, "default", 815, 4, 1), draining, silent]);
    pong.queued = 2;
    pong.workers_total = 5;
    let wanted = "\
alpha  broker pid 812  term 1795843200  up 2m 3s  zhit 0.1.0  rtt 0.183 ms
pool cad, alpha/w3: silent: no heartbeat for 4.0s, so it gets no new Hits
POOL     SLOTS  IDLE  BUSY  STATE   LAST CRASH
cad         17     0     3  silent  -
default      4     3     1  ok      -

WORKER  POOL       PID  SLOTS  IDLE  BUSY  HEARTBEAT  STATE
w1      default    815      4     3     1   0.4s ago  ok
w2      cad      20815     16     0     3   0.4s ago  draining
w3      cad          -      1     0     0   4.0s ago  silent
and 2 more workers
5 workers, 21 slots: 3 idle, 4 busy, 13 draining, 1 silent; 2 waiting
";
    let mut report = text();
    assert_eq!(answered(&mut report, 1, &pong, RTT), wanted);
    assert!(report.is_incomplete(), "a worker is silent");
}

#[test]
fn a_hung_worker_is_shown_with_the_reason_and_makes_the_series_incomplete() {
    let stopped = PongWorker {
        hung: 2,
        loop_stopped_ms: 6200,
        ..worker(1, "default", 815, 4, 2)
    };
    let one_slot = PongWorker {
        hung: 1,
        ..worker(2, "default", 816, 4, 2)
    };
    let mut report = text();
    let shown = answered(&mut report, 1, &pong(vec![stopped, one_slot]), RTT);
    assert!(
        shown.contains("alpha/w1: hung: its loop has stopped for 6.2s; if a signal has stopped it: kill -CONT 815\n"),
        "{shown}"
    );
    assert!(
        shown.contains("alpha/w2: 1 slot hung: the thread or handler is stopped or making no progress\n"),
        "{shown}"
    );
    assert!(report.is_incomplete());
    answered(&mut report, 2, &pong(vec![worker(1, "default", 815, 4, 2)]), RTT);
    assert!(!report.is_incomplete(), "the last answer reports no problem");
}

#[test]
fn a_worker_whose_server_does_not_work_is_shown_with_the_reason() {
    let starting = PongWorker {
        server: ServerState::Starting,
        ..worker(1, "default", 815, 4, 0)
    };
    let mut report = text();
    let shown = answered(&mut report, 1, &pong(vec![starting.clone()]), RTT);
    assert!(shown.contains("     0     0   0.4s ago  starting\n"), "{shown}");
    assert!(!report.is_incomplete(), "a start is no problem");
    let failed = PongWorker {
        server: ServerState::Failed,
        trouble: "cannot start the server".into(),
        ..starting
    };
    let replacement = PongWorker {
        trouble: "the old server stays in use".into(),
        ..worker(2, "default", 816, 4, 1)
    };
    for (worker, idle, state) in [
        (failed, 0, "cannot start the server"),
        (replacement, 3, "the old server stays in use"),
    ] {
        let mut report = text();
        let shown = answered(&mut report, 1, &pong(vec![worker]), RTT);
        assert!(shown.contains(&format!(": {state}\n")), "{shown}");
        assert!(shown.contains(&format!("4 slots: {idle} idle")), "{shown}");
        assert!(report.is_incomplete());
    }
}

fn with_processes(mut worker: PongWorker, all: impl IntoIterator<Item = (u32, ProcessState)>) -> PongWorker {
    let all = (900..).zip(all).map(|(pid, (number, state))| ServerProcess {
        number,
        pid,
        state,
        busy: 1,
        ..ServerProcess::default()
    });
    worker.processes.list = all.collect();
    worker
}

#[test]
fn a_narrow_terminal_shows_reasons_the_last_crash_and_old_servers() {
    let broken = |id, ago_ms, how: &str| {
        let mut worker = worker(id, "cad", 815, 1, 0);
        worker.server = ServerState::Failed;
        worker.trouble = "the server exited soon after its start (exit 127); read the worker's log".into();
        let (how, report) = (how.to_owned(), format!("/crashes/{id}"));
        worker.processes.history = Some(Box::new(ServerHistory {
            last: Some(Crash { ago_ms, how, report }),
            ..ServerHistory::default()
        }));
        worker
    };
    let mut full = with_processes(
        worker(3, "app", 817, 2, 2),
        [(1, ProcessState::Finishing), (1, ProcessState::Serving)],
    );
    full.processes.list[0].release = 1;
    full.processes.list[1].release = 2;
    let pong = pong(vec![broken(1, 90_000, "hang"), broken(2, 62_000, "SIGSEGV"), full]);
    let mut report = Report::new(Format::Text, Screen::terminal(80, false), "alpha", None);
    let wanted = " ms
pool cad, alpha/w1, alpha/w2: the server exited soon after its start (exit 127);
  read the worker's log
pool app, alpha/w3: an old server still runs: pid 900 with 1 Hit
POOL  SLOTS  IDLE  BUSY  STATE   LAST CRASH
cad       2     0     0  broken  SIGSEGV 1m 2s ago
app       2     0     2  full    -
crash report of cad: /crashes/2

WORKER ";
    let shown = answered(&mut report, 1, &pong, RTT);
    assert!(shown.contains(wanted) && !shown.contains("SERVER"), "{shown}");
}

#[test]
fn only_servers_of_an_earlier_release_count_as_old_or_as_a_second_release() {
    use ProcessState::{Finishing, OnTrial, Serving};
    let shown = |all: [(u32, ProcessState); 2]| {
        let mut worker = with_processes(worker(1, "app", 817, 2, 2), all.map(|(_, state)| (1, state)));
        for (process, (release, _)) in worker.processes.list.iter_mut().zip(all) {
            process.release = release;
        }
        let lines = troubles::lines([&pong(vec![worker])]);
        let texts: Vec<&str> = lines.iter().map(Cell::text).collect();
        texts.concat().replace("pool app, alpha/w1: ", "")
    };
    // 0 is what a missing number decodes to.
    for release in [0, 2] {
        assert_eq!(shown([(release, Serving), (release, Serving)]), "");
        assert_eq!(
            shown([(release, Finishing), (release, Serving)]),
            "a replaced server still runs: pid 900 with 1 Hit"
        );
    }
    assert_eq!(
        shown([(3, Serving), (1, Serving)]),
        "2 releases are serving: the newest in pid 900; older code in pid 901"
    );
    assert!(!shown([(1, Serving), (2, OnTrial)]).contains("releases"));
}

#[test]
fn a_process_that_cannot_start_is_listed_first_and_its_slots_are_not_idle() {
    let state = |number| {
        if number < 10 {
            ProcessState::Serving
        } else {
            ProcessState::Waiting
        }
    };
    let mut worker = with_processes(
        worker(1, "cad", 815, 20, 3),
        (1..=10).map(|number| (number, state(number))),
    );
    assert_eq!(idle_slots(&worker), 17, "an ordinary restart");
    worker.processes.unstarted = 1;
    let shown = answered(&mut text(), 1, &pong(vec![worker]), RTT);
    for part in [
        "STATE\nw1 #10 ",
        "\nand 2 more; ",
        "20 slots: 15 idle, 3 busy, 2 without a server;",
    ] {
        assert!(shown.contains(part), "{part}: {shown}");
    }
}

#[test]
fn without_workers_the_text_says_how_to_start_one() {
    let wanted = "\
alpha  broker pid 812  term 1795843200  up 2m 3s  zhit 0.1.0  rtt 0.183 ms
no workers; 0 waiting; start a worker: zhit worker
";
    assert_eq!(answered(&mut text(), 1, &pong(vec![]), RTT), wanted);
}

#[test]
fn a_series_has_a_line_for_each_ping_and_ends_with_statistics() {
    let mut report = text();
    let mut pong = pong(vec![worker(1, "default", 815, 4, 1)]);
    answered(&mut report, 1, &pong, RTT);
    assert_eq!(
        answered(&mut report, 2, &pong, Duration::from_micros(1210)),
        "alpha  seq 2  rtt 1.21 ms  1 worker, 4 slots: 3 idle, 1 busy; 0 waiting\n"
    );
    assert_eq!(
        lost(&mut report, 3, Duration::from_secs(5)),
        "alpha  seq 3  no answer within 5.0s\n"
    );
    pong.pid = 900;
    let full = answered(&mut report, 4, &pong, RTT);
    assert!(
        full.starts_with("alpha  broker pid 900  "),
        "a new broker is shown in full: {full}"
    );
    assert_eq!(
        report.summary(Duration::from_millis(8200), &[], &[]),
        "4 sent, 3 answered, 25% lost in 8.2s; rtt min 0.183 avg 0.525 max 1.21 p99 1.21 ms\n"
    );
    assert!(report.is_incomplete());
    assert!(
        report
            .summary(Duration::from_micros(10_661), &[], &[])
            .contains("25% lost in 10.7 ms; ")
    );
}

#[test]
fn a_series_without_answers_shows_no_round_trip_times() {
    let mut report = text();
    lost(&mut report, 1, Duration::from_secs(1));
    lost(&mut report, 2, Duration::from_secs(1));
    assert_eq!(
        report.summary(Duration::from_secs(2), &[], &[]),
        "2 sent, 0 answered, 100% lost in 2.0s\n"
    );
}

#[test]
fn control_characters_in_answers_do_not_reach_the_terminal() {
    let mut pong = pong(vec![worker(1, "a\x1b[2J\n", 815, 1, 5)]);
    pong.host = "h\x1b]0;x\x07".into();
    pong.version = "\u{202e}1".into();
    let shown = answered(&mut text(), 1, &pong, RTT);
    assert!(!shown.contains(['\x1b', '\x07', '\u{202e}']), "{shown:?}");
    assert_eq!(shown.lines().count(), 7);
}

/// Checks that `line` is a single line, and has the same JSON object as `wanted`.
#[track_caller]
fn assert_same(line: &str, wanted: &str) {
    assert!(line.ends_with('\n') && line.lines().count() == 1, "{line}");
    let object = |text| -> serde_json::Value { serde_json::from_str(text).unwrap() };
    assert_eq!(object(line), object(wanted));
}

#[test]
fn json_has_one_object_in_each_line() {
    let mut report = json();
    let wanted = concat!(
        r#"{"kind":"probe","seq":1,"host":"alpha","answered":true,"drained":false,"drained_by":null,"layout":null,"rtt_ms":0.183,"#,
        r#""broker":{"pid":812,"term":1795843200,"uptime_ms":123456,"version":"0.1.0","trouble":null},"#,
        r#""queued":0,"workers_total":1,"slots":{"slots":4,"idle":3,"busy":1,"draining":0,"silent":0,"without_server":0,"drained":0},"#,
        r#""listeners":[],"pools":[{"pool":"default","slots":4,"idle":3,"busy":1,"waiting":0,"state":"ok"}],"#,
        r#""workers":[{"worker":"w1","pool":"default","pid":815,"slots":4,"idle":3,"busy":1,"silent_ms":412,"#,
        r#""draining":false,"hung":0,"still_ms":0,"silent":false,"server":"working","trouble":null,"sandbox":false,"processes":[],"#,
        r#""last_crash":null,"last_crash_ago_ms":null,"last_crash_report":null,"memory_kills":0,"peak_memory":null,"#,
        r#""failures_in_a_row":0,"failing_for_ms":null,"last_failure":null,"steps_back":null,"#,
        r#""refused_template_pid":null,"refused_template_memory_bytes":null}]}"#,
        "\n"
    );
    assert_same(
        &answered(&mut report, 1, &pong(vec![worker(1, "default", 815, 4, 1)]), RTT),
        wanted,
    );
    assert_same(
        &lost(&mut report, 2, Duration::from_secs(1)),
        "{\"kind\":\"probe\",\"seq\":2,\"host\":\"alpha\",\"answered\":false,\"drained\":false,\"waited_ms\":1000.0,\
         \"evidence\":\"no answer within 1.0s\"}\n",
    );
    assert_same(
        &report.summary(Duration::from_micros(1_000_500), &[], &[]),
        concat!(
            r#"{"kind":"summary","rollout":[],"broadcasts":[],"sent":2,"answered":1,"lost":1,"elapsed_ms":1000.5,"#,
            r#""rtt_ms":{"min":0.183,"avg":0.183,"max":0.183,"p99":0.183}}"#,
            "\n"
        ),
    );
    assert!(json().summary(Duration::ZERO, &[], &[]).contains("\"rtt_ms\":null"));
}
