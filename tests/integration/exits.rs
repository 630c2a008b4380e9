//! Work that goes on after the last reply or after a program's exit: what a program saves at the end of its input (rule
//! H6), and what its background processes still write.

use std::fs;

use rustix::process::Signal;
use support::host::{Ended, Host};

const LINES: [&str; 2] = ["--framing", "lines"];
const MARKED: [&str; 4] = ["--request-end", "echo {mark} $?", "--reply-end", "{mark} {status}"];

/// Creates the file `exiting`, then runs until the test creates the file `go`.
const UNTIL_GO: &str = "echo >$ROOM/exiting; until [ -e $ROOM/go ]; do sleep 0.02; done";

/// Sends a request in each way that ends a Hit: by itself on both routes, under `--hold`, and before `--close`.
fn in_every_way(host: &Host, request: &str) -> [Ended; 4] {
    let zhit = env!("CARGO_BIN_EXE_zhit");
    let run = |words: &[&str]| host.patient_client(words).run();
    let key = || {
        let key = run(&["--open"]).code(0).text().trim().to_owned();
        run(&["--hit", &key, request]).code(0);
        key
    };
    [
        run(&["--route", "broker", request]),
        run(&["--route", "direct", request]),
        run(&["--hold", "--", zhit, "client", request]),
        run(&["--close", &key()]),
    ]
}

#[test]
fn a_client_returns_only_when_its_program_has_saved() {
    let host = Host::with_script(1, &LINES, "cat; sleep 0.05; echo >>$ROOM/saved");
    for ended in in_every_way(&host, "x") {
        ended.code(0).quiet();
    }
    assert_eq!(fs::read(host.room().join("saved")).unwrap().len(), 4);
    host.stop();
}

#[test]
fn a_failed_save_fails_the_client_that_ends_the_hit() {
    let host = Host::with_script(1, &LINES, "cat; echo disk full >&2; exit 7");
    for ended in in_every_way(&host, "x") {
        let cause = "sh ended (exit 7) at the end of its input; its stderr: \"disk full\"; its requests ran";
        ended.code(1).says(cause);
    }
    let script = format!("{} client x; exit 9", env!("CARGO_BIN_EXE_zhit"));
    let held = host.patient_client(&["--hold", "--", "sh", "-c", &script]).run();
    held.code(9).says("disk full");
    host.stop();
}

#[test]
fn an_exit_code_is_no_news_after_a_failed_request() {
    let host = Host::with_script(1, &MARKED, "sh; exit 7");
    host.patient_client(&["true"]).run().code(1).says("exit 7");
    let script = format!("{} client false || :", env!("CARGO_BIN_EXE_zhit"));
    host.patient_client(&["--hold", "--", "sh", "-c", &script])
        .run()
        .code(0);
    host.stop();
}

#[test]
fn an_exit_code_counts_with_a_fixed_reply_end_unless_the_exit_wait_is_zero() {
    let host = Host::new();
    let fixed = ["--local", "--reply-end", "EOS", "--handler", "sh; exit 200", "echo EOS"];
    host.patient_client(&fixed).run().code(1).says("exit 200");
    let unawaited = [&["--exit-wait", "0"], &fixed[..]].concat();
    host.patient_client(&unawaited).run().code(0);
}

#[test]
fn a_crash_while_saving_fails_even_where_an_exit_code_would_not() {
    let host = Host::with_script(1, &MARKED, "sh; kill -KILL $$");
    let script = format!("{} client false || :", env!("CARGO_BIN_EXE_zhit"));
    host.patient_client(&["--hold", "--", "sh", "-c", &script])
        .run()
        .code(1)
        .says("their work may not be saved");
    host.stop();
}

#[test]
fn a_farewell_on_stdout_fails_only_with_framing_lines() {
    let host = Host::new();
    let run = |flags: &[&str], script| {
        let local = ["--local", "--handler", script, "true"];
        host.patient_client(&[flags, &local].concat()).run()
    };
    run(&LINES, "cat; echo bye")
        .code(1)
        .says("wrote \"bye\" after its last reply");
    run(&LINES, "cat; echo bye >&2").code(0);
    run(&MARKED, "sh; echo bye").code(0);
}

#[test]
fn a_program_that_dies_in_a_request_is_reported_once() {
    let host = Host::with_script(1, &MARKED, "exec sh");
    let ended = host.patient_client(&["exit 3"]).run().code(1);
    assert_eq!(ended.stderr.lines().count(), 1, "{}", ended.stderr);
    host.stop();
}

#[test(wide("real time"))]
fn a_program_or_a_writer_that_outlives_the_exit_wait_fails_the_client() {
    for (limit, script, cause) in [
        (
            "--grace",
            "cat; exec sleep 1000",
            "raise --exit-wait if it needs more than 500ms",
        ),
        ("--exit-wait", "cat; exec sleep 1000", "zhit stopped sh"),
        ("--exit-wait", "cat; tail -f /dev/null &", "zhit killed tail (pid"),
    ] {
        let mut host = Host::with_script(1, &["--framing", "lines", limit, "500ms"], script);
        host.patient_client(&["x"]).run().code(1).says(cause).wrote("x\n");
        host.worker().wait_for_stderr(cause);
        host.stop();
    }
}

#[test]
fn no_client_waits_with_an_exit_wait_of_zero_or_for_a_reused_program() {
    let script = format!("trap '' TERM; sh; {UNTIL_GO}; exit 7");
    for flags in [&["--exit-wait", "0"][..], &["--reuse", "--max-hits", "1"]] {
        let host = Host::with_script(1, &[&MARKED, flags, &["--grace", "10m"]].concat(), &script);
        host.patient_client(&["true"]).run().code(0).quiet();
        host.wait_for_file("exiting");
        host.make_file("go");
        host.stop();
    }
}

#[test]
fn a_worker_that_dies_before_its_program_has_exited_loses_the_hit() {
    let mut host = Host::with_script(
        1,
        &["--framing", "lines", "--grace", "10m"],
        &format!("cat; {UNTIL_GO}"),
    );
    let client = host.patient_client(&["x"]).start();
    host.wait_for_file("exiting");
    host.take_worker().end_by(Signal::KILL);
    let ended = client.wait().code(6).wrote("x\n");
    ended.says("at the end of the Hit: its worker died; request 1 was answered");
    host.wait_for_handlers_to_end();
}

#[test(wide("real time"))]
fn a_client_on_the_direct_route_learns_the_result_while_its_broker_is_stopped() {
    let mut host = Host::with_script(
        1,
        &["--framing", "lines", "--grace", "10m"],
        &format!("cat; {UNTIL_GO}; exit 7"),
    );
    let client = host.patient_client(&["--route", "direct", "x"]).start();
    host.wait_for_file("exiting");
    host.broker().signal(Signal::STOP);
    host.make_file("go");
    client.wait().code(1).says("exit 7");
    host.broker().signal(Signal::CONT);
}

/// The filter, a grandchild whose parent no longer holds the output, is silent for longer than a drain lasts.
#[test]
fn a_request_or_a_broadcast_waits_for_a_filter_that_outlives_the_script() {
    let script = "sleep 1000 & ( (sleep 0.2; echo late) & exec >&- 2>&-; wait) & echo early";
    let host = Host::with_script(1, &["--grace", "10m", "--on-broadcast", script], script);
    host.patient_client(&["x"]).run().code(0).wrote("early\nlate\n");
    let text = host.zhit(&["broadcast", "x"]).run().code(0).text();
    assert!(text.contains("late"), "{text}");
    host.stop();
}

#[test(wide("real time"))]
fn a_writer_is_killed_after_the_grace_or_at_the_deadline() {
    let host = Host::with_script(1, &["--grace", "300ms"], "tail -f /dev/null >/dev/null & echo done");
    let ended = host.patient_client(&["x"]).run().code(1).wrote("done\n");
    ended.says("zhit killed tail (pid").says(">/dev/null 2>&1");
    host.stop();
    let host = Host::with_script(1, &["--grace", "10m"], "tail -f /dev/null &");
    let ended = host.client(&["--timeout", "1s", "x"]).run().code(124);
    ended.says("zhit killed tail (pid");
    host.stop();
}

#[test]
fn a_request_does_not_wait_for_timers_silenced_processes_or_after_a_failure() {
    let host = Host::with_script(1, &["--grace", "10m"], "eval \"$(cat)\"");
    for (script, code) in [
        ("sleep 1000 & tail -f /dev/null >/dev/null 2>&1 &", 0),
        ("tail -f /dev/null & exit 3", 1),
    ] {
        host.patient_client(&[script]).run().code(code);
    }
    host.stop();
}
