//! Broadcasts that are streamed, cancelled, or too late to start.

use rustix::process::Signal;
use support::host::{Host, eventually, signal};

use super::{end, patient_broadcast, workers};

/// A broadcast handler that runs the request as a shell script.
const SHELL: &str = r#"cd $ROOM; eval "$(cat)""#;

const HANG: &str = "echo $ZHIT_BROADCAST >id; exec sleep 1000";

#[test(wide("CPU time"))]
fn a_hanging_broadcast_is_visible_and_can_be_cancelled() {
    let host = Host::new();
    let all = workers(&host, 1, SHELL);
    let first = patient_broadcast(&host, &[HANG]).start();
    let id = host.wait_for_file("id");
    let mut second = patient_broadcast(&host, &["echo next"]).start();
    second.wait_for_stderr("waiting behind another broadcast on alpha/w1");
    first
        .end_by(Signal::INT)
        .says("may still run on alpha/w1")
        .says(&format!("broadcast --cancel {id}\n"));
    let ping = eventually("the broadcast in zhit ping", || {
        Some(host.zhit(&["ping"]).run().text()).filter(|text| text.contains(&id))
    });
    assert!(
        ping.contains("runs on alpha/w1") && ping.contains("waits behind another on alpha/w1"),
        "{ping}"
    );
    patient_broadcast(&host, &["--cancel", &id])
        .run()
        .code(0)
        .wrote("alpha/w1: stopped\n");
    second.wait().code(0).wrote("alpha/w1: next\n");
    host.wait_for("no broadcasts", |pong| !pong.has_broadcasts);
    end(all);
    host.stop();
}

#[test]
fn a_later_batch_does_not_run_a_cancelled_broadcast() {
    let host = Host::new();
    let all = workers(&host, 2, SHELL);
    let first = patient_broadcast(&host, &["--batch", "1", HANG]).start();
    patient_broadcast(&host, &["--cancel", &host.wait_for_file("id")])
        .run()
        .code(0);
    first.wait().code(1).says("expected 2 = 0 ok + 1 failed + 1 skipped");
    end(all);
    host.stop();
}

#[test(wide("real time"))]
fn a_stopped_worker_does_not_start_a_command_after_its_deadline() {
    let host = Host::new();
    let mut all = workers(&host, 2, SHELL);
    all[1].signal(Signal::STOP);
    patient_broadcast(&host, &["--timeout", "1s", "touch $ZHIT_WORKER"])
        .run()
        .code(124)
        .says("may still run on alpha/w2");
    // The worker's deadline is slightly later than the sender's, because the request took time to reach the broker.
    // Wait for it to pass by letting a second broadcast time out.
    patient_broadcast(&host, &["--timeout", "1s", "true"]).run().code(124);
    all[1].signal(Signal::CONT);
    patient_broadcast(&host, &["test -e w1 -a ! -e w2"]).run().code(0);
    end(all);
    host.stop();
}

#[test]
fn a_stream_survives_its_broker_and_ctrl_c_cancels_it() {
    let host = Host::new();
    let all = workers(&host, 1, SHELL);
    let script =
        r"printf 'one\ntw'; until [ -e go ]; do sleep 0.01; done; printf 'o\nthr'; echo oops >&2; exec sleep 1000";
    let mut stream = patient_broadcast(&host, &["--stream", script]).start();
    stream.wait_for_stdout("alpha/w1: one\n".len());
    signal(host.elected_broker().expect("a broker"), Signal::KILL);
    host.make_file("go");
    stream.wait_for_stderr("alpha/w1: oops\n");
    let ended = stream
        .end_by(Signal::INT)
        .died_by(Signal::INT)
        .says("alpha/w1 failed: cancelled");
    assert_eq!(ended.stderr.matches("oops").count(), 1);
    ended.wrote("alpha/w1: one\nalpha/w1: two\nalpha/w1: thr\n");
    end(all);
    host.stop();
}

#[test(wide("CPU time"))]
fn only_a_stream_may_be_longer_than_a_reply() {
    let host = Host::new();
    let all = workers(&host, 1, SHELL);
    let script = "seq 300000; until [ -e go ]; do sleep 0.01; done; seq 300001 600000";
    patient_broadcast(&host, &[script])
        .run()
        .code(1)
        .says("the command was stopped; use --stream");
    let mut stream = patient_broadcast(&host, &["--stream", script]).start();
    stream.wait_for_stdout(4_000_000);
    signal(host.elected_broker().expect("a broker"), Signal::KILL);
    host.make_file("go");
    let expected: String = (1..=600_000)
        .flat_map(|n| ["alpha/w1: ".to_owned(), format!("{n}\n")])
        .collect();
    assert!(stream.wait().code(0).text() == expected, "the output differs");
    end(all);
    host.stop();
}

#[test(wide("real time"))]
fn a_command_finishes_while_its_reader_is_stopped_and_the_gap_is_reported() {
    let host = Host::new();
    let all = workers(&host, 1, SHELL);
    let script = "echo >began; until [ -e go ]; do sleep 0.01; done; seq 1000000; echo >finished";
    let mut stream = patient_broadcast(&host, &["--stream", script]).start();
    host.wait_for_file("began");
    stream.signal(Signal::STOP);
    host.make_file("go");
    host.wait_for_file("finished");
    stream.signal(Signal::CONT);
    stream
        .wait()
        .code(1)
        .says("the command succeeded, but")
        .says("bytes of stdout were dropped");
    end(all);
    host.stop();
}

#[test]
fn ctrl_c_cancels_a_stream_whose_output_is_not_read() {
    let host = Host::new();
    let all = workers(&host, 1, SHELL);
    let mut stream = patient_broadcast(&host, &["--stream", &format!("seq 100000; {HANG}")])
        .leave_stdout_unread()
        .start();
    host.wait_for_file("id");
    stream.signal(Signal::INT);
    patient_broadcast(&host, &["true"]).run().code(0);
    stream.end_by(Signal::TERM).died_by(Signal::INT);
    end(all);
    host.stop();
}

#[test]
fn a_stream_whose_reader_exits_says_how_to_cancel_it() {
    let host = Host::new();
    let all = workers(&host, 1, SHELL);
    let ended = patient_broadcast(&host, &["--stream", &format!("echo; {HANG}")])
        .close_stdout()
        .run();
    let id = host.wait_for_file("id");
    ended.says(&format!("broadcast --cancel {id}"));
    patient_broadcast(&host, &["--cancel", &id]).run().code(0);
    end(all);
    host.stop();
}

#[test(wide("CPU time"))]
fn an_endless_command_is_stopped_once_the_pipe_is_closed() {
    let host = Host::new();
    let all = workers(&host, 2, SHELL);
    let joblog = host.room().join("joblog").display().to_string();
    for arguments in [&["--stream", "yes"][..], &["--stream", "--joblog", &joblog, "yes"]] {
        patient_broadcast(&host, arguments).close_stdout().run();
        // Workers run one broadcast at a time, so this one finishes only if `yes` has ended on both.
        patient_broadcast(&host, &["true"]).run().code(0);
    }
    end(all);
    host.stop();
}

#[test(wide("CPU time"))]
fn no_worker_is_asked_if_too_few_match_or_the_flags_are_wrong() {
    let host = Host::new();
    let all = workers(&host, 2, SHELL);
    let run = |arguments: &[&str]| patient_broadcast(&host, arguments).run();
    run(&["--expect", "2", "--except", "*/w1", "touch ran"])
        .code(3)
        .says("--expect is 2, but zhit found 1 matching worker;");
    for flag in ["--fold", "--format=json", "--json"] {
        run(&["--stream", flag, "touch ran"])
            .code(2)
            .says("cannot use --stream");
    }
    run(&["--except", "alfa*", "touch ran"]).code(2).says("matches no host");
    run(&["--cancel", "12ab"]).code(2).says("32 hexadecimal digits");
    run(&["--expect", "2", "test ! -e ran"]).code(0);
    end(all);
    host.stop();
}

#[test(wide("real time"))]
fn a_verbose_command_can_clean_up_at_its_timeout_without_a_reader() {
    let host = Host::serving(1, &["--grace", "10s", "--on-broadcast", SHELL]);
    let script = "trap 'seq 50000; echo yes >cleaned; exit 1' TERM; seq 100000000 & wait";
    let issuer = patient_broadcast(&host, &["--stream", "--timeout", "3s", script])
        .leave_stdout_unread()
        .start();
    host.wait_for_file("cleaned");
    issuer.end_by(Signal::KILL);
    host.stop();
}

#[test(wide("real time"))]
fn an_exiting_worker_sends_sigterm_and_then_sigkill_and_the_next_batch_still_runs() {
    for after_cleanup in ["exit", "sleep 1000"] {
        let host = Host::new();
        let mut all = workers(&host, 2, SHELL);
        let script =
            format!("[ -e began ] && exit; trap 'echo >cleaned; {after_cleanup}' TERM; echo >began; sleep 1000 & wait");
        let issuer = patient_broadcast(&host, &["--batch", "1", &script]).start();
        host.wait_for_file("began");
        all.remove(0).end_by(Signal::TERM).code(0).says(": cancelled");
        assert!(host.room().join("cleaned").exists());
        issuer.wait().says("expected 2 = 1 ok + 1 left");
        end(all);
        host.stop();
    }
}

#[test]
fn a_worker_logs_how_a_broadcast_ended_but_not_its_request() {
    let host = Host::new();
    let worker = host
        .zhit(&["worker", "--on-broadcast", SHELL])
        .env("ZHIT_LOG", "debug")
        .start();
    host.wait_for_slots(1);
    for (name, code) in [("good", 0), ("bad", 1)] {
        let script = format!("echo $ZHIT_BROADCAST >{name}; echo hunter2 >&2; exit {code}");
        patient_broadcast(&host, &[&script]).run().code(code);
    }
    let log = worker.end_by(Signal::TERM).code(0).stderr;
    for (name, level, result, status) in [
        ("good", "DEBUG", "succeeded", ": ok"),
        ("bad", "WARN", "failed", ": exit 1"),
    ] {
        let id = host.wait_for_file(name);
        let start = format!("{level} broadcast {} from this host {result} after ", &id[..8]);
        let lines = log
            .lines()
            .filter(|line| line.contains(&start) && line.ends_with(status));
        assert_eq!(lines.count(), 1, "{log}");
    }
    assert!(!log.contains("hunter2"), "{log}");
    host.stop();
}
