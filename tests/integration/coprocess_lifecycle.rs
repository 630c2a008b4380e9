//! The lifecycle of a co-process: `--reuse`, `--reset`, `--init`, `--interrupt` and `--exit-wait`, with a shell as the
//! program.

use std::fs;
use std::io::{Read as _, Write as _};
use std::os::unix::net::UnixStream;
use std::path::Path;

use rustix::process::Signal;
use support::host::{Host, eventually};
use zhit_core::frame;

const WITH_STATUS: [&str; 4] = ["--request-end", "echo {mark} $?", "--reply-end", "{mark} {status}"];

/// A request that creates the file `began`, then runs until the test creates the file `go`.
const UNTIL_GO: &str = "echo >$ROOM/began; until [ -e $ROOM/go ]; do sleep 0.02; done";

/// Starts a host with one slot whose program is a shell. Every start of the shell appends a line to the file `starts`.
fn shell(flags: &[&str]) -> Host {
    Host::with_script(1, &[&WITH_STATUS, flags].concat(), "echo >>$ROOM/starts; exec sh")
}

/// Runs a Hit with one request, checks that it succeeds with nothing on stderr, and returns the reply.
#[track_caller]
fn ask(host: &Host, request: &str) -> String {
    let ended = host.patient_client(&[request]).run().code(0).quiet();
    ended.text().trim_end().to_owned()
}

#[track_caller]
fn pid(host: &Host) -> String {
    ask(host, "echo $$")
}

#[track_caller]
fn wait_for_end(pid: &str) {
    eventually("the end of the program", || {
        (!Path::new("/proc").join(pid).exists()).then_some(())
    });
}

#[test]
fn later_hits_share_the_program_even_after_a_failed_request() {
    let host = shell(&["--reuse"]);
    assert_eq!(
        ask(&host, "x=3; echo kept >$ZHIT_DIR/file; echo ${ZHIT_HIT_ID-none}"),
        "none"
    );
    host.patient_client(&["(exit 7)"]).run().code(1);
    assert_eq!(ask(&host, "echo $x; cat $ZHIT_DIR/file"), "3\nkept");
    host.stop();
}

#[test]
fn a_pipe_framing_works_with_init_reset_and_reuse() {
    let flags = [
        "--framing",
        "lines",
        "--init",
        "init",
        "--reset",
        "reset",
        "--reuse-without-marks",
    ];
    let host = Host::with_script(1, &flags, "while read -r line; do all=$all/$line; echo $all; done");
    assert_eq!(ask(&host, "a"), "/init/a");
    assert_eq!(ask(&host, "b"), "/init/a/reset/b");
    host.stop();
}

#[test(wide("CPU time"))]
fn output_between_hits_reaches_no_client_and_ends_the_program() {
    let mut host = shell(&["--reuse"]);
    for (number, stream) in [(1, "stdout"), (2, "stderr"), (3, "file descriptor 3")] {
        let job = format!("(until [ -e $ROOM/go{number} ]; do sleep 0.02; done; printf late >&{number}) & echo $$");
        let old = ask(&host, &job);
        host.make_file(&format!("go{number}"));
        host.worker().wait_for_stderr(&format!("to {stream} without a request"));
        wait_for_end(&old);
        assert_eq!(ask(&host, "echo clean"), "clean");
    }
    host.stop();
}

#[test]
fn the_log_names_descriptor_3_if_a_reused_program_writes_an_invalid_line_there() {
    let mut host = shell(&["--reuse"]);
    ask(&host, &format!("({UNTIL_GO}; echo late >&3) &"));
    host.make_file("go");
    host.worker().wait_for_stderr("cannot reuse sh");
    let log = host.take_worker().end_by(Signal::TERM).code(0).stderr;
    assert!(log.contains("it wrote to file descriptor 3 without a request"), "{log}");
    host.stop();
}

#[test(wide("real time"))]
fn a_reload_lets_a_running_reset_finish() {
    let reset = format!("{UNTIL_GO}; echo >$ROOM/cleaned$$");
    let mut host = shell(&["--grace", "10m", "--exit-wait", "0", "--reset", &reset]);
    let old = pid(&host);
    host.wait_for_file("began");
    // The only slot must give up its program before it can test the new one.
    let waited = host.zhit(&["reload", "--wait", "2s"]).run().code(3);
    assert!(
        waited.text().contains("its old program is still running"),
        "{}",
        waited.text()
    );
    host.make_file("go");
    host.wait_for_file(&format!("cleaned{old}"));
    wait_for_end(&old);
    host.zhit(&["reload"]).run().code(0);
    assert_ne!(pid(&host), old);
    host.take_worker().end_by(Signal::TERM).code(0);
    host.stop();
}

#[test]
fn the_program_is_not_reused_if_a_client_leaves_during_a_request() {
    let host = shell(&["--reuse"]);
    let old = pid(&host);
    let client = host.patient_client(&[UNTIL_GO]).start();
    host.wait_for_file("began");
    client.end_by(Signal::KILL);
    assert_ne!(pid(&host), old);
    host.stop();
}

/// In a Hit created with `--open`, the request runs to completion even though its client has left.
#[test(wide("CPU time"))]
fn the_program_is_not_reused_if_a_client_leaves_an_open_hit_during_a_request() {
    let host = shell(&["--reuse"]);
    let old = pid(&host);
    let key = host.patient_client(&["--open"]).run().code(0).text();
    let in_hit = |request: &str| host.patient_client(&["--hit", key.trim(), request]);
    let client = in_hit(UNTIL_GO).start();
    host.wait_for_file("began");
    client.end_by(Signal::INT);
    let mut next = in_hit("echo $$").start();
    next.wait_for_stderr("the previous client has left");
    host.make_file("go");
    next.wait().code(0).wrote(&format!("{old}\n"));
    host.client(&["--close", key.trim()]).run().code(0);
    assert_ne!(pid(&host), old);
    host.stop();
}

#[test]
fn a_reset_delays_only_the_next_hit_and_is_hidden() {
    let reset = format!("echo out; echo err >&2; {UNTIL_GO}; x=");
    let host = shell(&["--grace", "10m", "--reset", &reset]);
    let first = ask(&host, "x=3; echo $$");
    host.wait_for_file("began");
    let late = host.client(&["--timeout", "100ms", "x=4"]).run();
    late.says("still running --reset");
    let next = host.patient_client(&["echo $$$x"]).start();
    host.make_file("go");
    next.wait().code(0).quiet().wrote(&format!("{first}\n"));
    host.stop();
}

#[test(wide("real time"))]
fn a_hit_gets_a_new_program_if_the_reset_fails() {
    for (reset, cause) in [
        ("sleep 0.1; false", "replied with status 1"),
        ("echo 'fail 3 no' >&3", "reported \"fail 3 no\""),
        ("sleep 0.1; exit 4", "ended (exit 4)"),
        ("sleep 1000", "did not answer within 2s"),
    ] {
        let mut host = shell(&["--grace", "2s", "--reset", reset]);
        assert_ne!(pid(&host), pid(&host), "{reset}");
        host.worker().wait_for_stderr(&format!("--reset failed: sh {cause}"));
        host.stop();
    }
}

#[test(wide("CPU time"))]
fn max_hits_max_memory_and_shrink_after_end_a_reused_program() {
    let host = shell(&["--reuse", "--max-hits", "2"]);
    let pids = [(); 4].map(|()| pid(&host));
    assert!(
        pids[0] == pids[1] && pids[1] != pids[2] && pids[2] == pids[3],
        "{pids:?}"
    );
    host.stop();

    let mut host = shell(&["--reuse", "--max-memory", "20MiB"]);
    let old = pid(&host);
    assert_eq!(ask(&host, "x=$(head -c 30000000 /dev/zero | tr '\\0' x); echo $$"), old);
    assert_ne!(pid(&host), old);
    host.worker().wait_for_stderr("more than --max-memory");
    host.stop();

    let host = shell(&["--reuse", "--shrink-after", "100ms"]);
    wait_for_end(&pid(&host));
    host.stop();
}

#[test]
fn a_reused_program_counts_as_a_warm_one_and_is_used_first() {
    let host = shell(&["--reuse", "--warm", "2"]);
    let starts = || fs::read(host.room().join("starts")).unwrap_or_default().len();
    eventually("two warm programs", || (starts() == 2).then_some(()));
    let first = pid(&host);
    for _ in 0..5 {
        assert_eq!(pid(&host), first);
    }
    assert_eq!(starts(), 2);
    host.stop();
}

#[test(wide("real time"))]
fn a_reload_and_a_shutdown_let_a_reused_program_finish() {
    let flags = [&WITH_STATUS[..], &["--reuse", "--exit-wait", "10m", "--grace", "10m"]].concat();
    let mut host = Host::with_script(1, &flags, "sh; sleep 1.2; echo >$ROOM/saved$$");
    let old = ask(&host, "echo $PPID");
    host.worker().signal(Signal::HUP);
    host.wait_for_file(&format!("saved{old}"));
    let new = ask(&host, "echo $PPID");
    host.take_worker().end_by(Signal::TERM).code(0);
    assert!(host.room().join(format!("saved{new}")).exists());
    host.stop();
}

#[test(wide("CPU time"))]
fn a_killed_worker_leaves_no_job_of_a_reused_program_behind() {
    let mut host = shell(&["--reuse"]);
    ask(&host, "sleep 1000 &");
    host.take_worker().end_by(Signal::KILL);
    host.wait_for_handlers_to_end();
}

#[test]
fn init_discards_a_banner_without_a_mark() {
    let host = Host::new();
    let flags = [
        "--local",
        "--handler",
        "echo banner; exec sh",
        "--request-end",
        "echo EOS",
        "--reply-end",
        "EOS",
    ];
    let init = [
        "--no-fail-on-stderr",
        "--init",
        "x=3; echo hidden; echo hidden >&2",
        "echo $x",
    ];
    let ended = host.patient_client(&[&flags[..], &init].concat()).run().code(0);
    assert!(!ended.stderr.contains("hidden"), "{}", ended.stderr);
    ended.wrote("3\n");
    let early = [
        "--local",
        "--handler",
        "echo banner; exec sleep 1000",
        "--reply-end",
        "EOS",
        "x",
    ];
    host.patient_client(&early)
        .run()
        .code(1)
        .says("banner, discard it with --init");
}

#[test]
fn a_failed_init_is_a_failed_start() {
    let host = shell(&["--init", "echo no library >&2; test -e $ROOM/go"]);
    let ended = host.patient_client(&["echo >$ROOM/ran"]).run().code(1);
    ended.says("--init failed: sh replied with status 1; its last output was \"no library\"");
    assert!(!host.room().join("ran").exists());
    host.make_file("go");
    assert_eq!(ask(&host, "echo works"), "works");
    host.stop();
}

/// The worker is started with SIGINT ignored, as it is by `zhit worker &` in a script.
#[test(wide("real time"))]
fn an_interrupt_fails_one_request_and_keeps_the_state_for_that_hit_only() {
    let mut host = Host::new();
    host.start_broker(&[]);
    let ignoring = [
        "-c",
        "trap '' INT; exec \"$0\" \"$@\"",
        env!("CARGO_BIN_EXE_zhit"),
        "worker",
    ];
    let flags = ["--interrupt", "--reuse", "--grace", "10m", "--init", "trap : INT"];
    let worker = host.run_program("sh", &[&ignoring[..], &WITH_STATUS, &flags, &["--", "sh"]].concat());
    host.add_worker(worker.start());
    host.wait_for_slots(1);
    let old = pid(&host);
    let ended = host
        .client(&["--no-fail-fast", "--timeout", "3s", "x=3; sleep 1000", "echo $x $$"])
        .run();
    assert!(ended.text().ends_with(&format!("3 {old}\n")), "{}", ended.text());
    ended.says("request 1: sh: deadline of 3s passed; interrupted");
    assert_ne!(pid(&host), old);
    host.stop();
}

#[test]
fn a_cancel_interrupts_the_request_and_the_hit_continues() {
    let host = shell(&["--interrupt", "--grace", "10m", "--init", "trap 'x=interrupted' INT"]);
    let path = host.room().join("app.sock");
    let listener = host.zhit(&["listen"]).arg(&path).start();
    let mut caller = eventually("the listener's socket", || UnixStream::connect(&path).ok());
    let request = |text: &str| [&frame::head_of_body(text.len(), true), text.as_bytes()].concat();
    let endless = request("echo >$ROOM/began; until [ $x ]; do sleep 0.02; done");
    caller.write_all(&endless).unwrap();
    host.wait_for_file("began");
    caller.write_all(&frame::cancel(1)).unwrap();
    caller.write_all(&request("echo $x >$ROOM/state")).unwrap();
    assert_eq!(host.wait_for_file("state"), "interrupted");
    let mut announcement = [0; frame::HEAD_BYTES];
    caller.read_exact(&mut announcement).unwrap();
    assert_eq!(announcement, frame::verdict_due()[..]);
    let mut head = [0; frame::HEAD_BYTES + 4];
    caller.read_exact(&mut head).unwrap();
    assert_eq!(
        (head[0], head[frame::HEAD_BYTES + 3]),
        (frame::FAILED, 125),
        "the code of a cancel"
    );
    drop(caller);
    listener.end_by(Signal::TERM).code(0);
    host.stop();
}

#[test(wide("real time"))]
fn a_program_that_ignores_the_interrupt_is_stopped() {
    let host = shell(&["--interrupt", "--grace", "200ms", "--init", "trap '' INT"]);
    let ended = host.client(&["--timeout", "1s", "sleep 1000", "echo next"]).run();
    ended.wrote("").says("deadline of 1s passed");
    host.stop();
}

#[test]
fn a_program_whose_caller_has_left_gets_sigint_and_is_stopped_after_its_reply() {
    let host = shell(&["--interrupt", "--grace", "10m", "--init", "trap x=1 INT"]);
    let request = "echo $$ >$ROOM/began; until [ $x ]; do sleep 0.02; done; sleep 0.05; echo >$ROOM/cleaned";
    let client = host.patient_client(&[request]).start();
    let program = host.wait_for_file("began");
    client.end_by(Signal::KILL);
    wait_for_end(&program);
    assert!(host.room().join("cleaned").exists());
    host.stop();
}

#[test(wide("real time"))]
fn a_program_that_ignores_sigint_after_its_caller_has_left_gets_sigterm_after_the_grace() {
    let traps = "trap 'echo INT >>$ROOM/signals' INT; trap 'echo TERM >>$ROOM/signals; echo >$ROOM/ended; exit' TERM";
    let host = shell(&["--interrupt", "--grace", "2s", "--init", traps]);
    let client = host.patient_client(&[UNTIL_GO]).start();
    host.wait_for_file("began");
    client.end_by(Signal::KILL);
    host.wait_for_file("ended");
    assert_eq!(host.wait_for_file("signals"), "INT\nTERM");
    host.stop();
}

#[test]
fn several_lines_without_an_end_command_never_reach_the_program() {
    let host = Host::with_script(
        1,
        &["--reuse", "--reuse-without-marks", "--reply-end", "EOS"],
        "exec sh",
    );
    let pid = ask(&host, "echo $$; echo EOS\n");
    let refused = host.patient_client(&["echo >$ROOM/ran\necho EOS"]).run().code(1);
    refused
        .says("cannot send several lines")
        .says("--lines")
        .says("--request-end ''");
    assert_eq!(ask(&host, "echo $$; echo EOS"), pid);
    assert!(!host.room().join("ran").exists());
    host.stop();

    let host = Host::with_script(1, &["--request-end", "", "--reply-end", "EOS"], "exec sh");
    assert_eq!(ask(&host, "echo a\necho EOS"), "a");
    host.stop();
}

#[test(wide("real time"))]
fn an_overdue_mark_quotes_the_output_of_a_program_that_is_not_reading() {
    let host = Host::new();
    let program = "read -r mark; echo banner; echo not a mark; exec sleep 1000";
    let flags = ["--local", "--handler", program, "--request-end", "{mark}", "x"];
    let mut client = host.patient_client(&flags).start();
    client.wait_for_stderr("instead, its last output was \"not a mark\"");
    client.end_by(Signal::TERM);
}

#[test(wide("real time"))]
fn the_hint_about_a_slow_start_stays_out_of_the_access_log() {
    let mut host = Host::new();
    let log = host.room().join("log").display().to_string();
    let program = "read -r mark; until [ -e $ROOM/go ]; do sleep 0.01; done; $mark; exec sh";
    host.start_broker(&[]);
    host.start_worker(&[
        "--access-log",
        &log,
        "--request-end",
        "echo {mark}",
        "--",
        "sh",
        "-c",
        program,
    ]);
    host.wait_for_slots(1);
    let mut client = host.patient_client(&["echo trouble >&2; exit 3"]).start();
    client.wait_for_stderr("at start-up");
    host.make_file("go");
    client.wait();
    let log = host.wait_for_file("log");
    assert!(log.contains("trouble") && !log.contains("start-up"), "{log}");
    host.stop();
}

#[test]
fn a_program_that_is_stopped_while_it_starts_may_print_and_clean_up() {
    let mut host = Host::new();
    // The trap prints more than a pipe can hold, so the cleanup only finishes if the worker keeps reading.
    let program = "cd $ROOM; trap 'seq 300000; echo >cleaned; exit' TERM; echo >began; while :; do sleep 0.01; done";
    host.start_broker(&[]);
    host.start_worker(&[
        "--grace",
        "1m",
        "--request-end",
        "echo {mark}",
        "--",
        "sh",
        "-c",
        program,
    ]);
    host.wait_for_slots(1);
    let client = host.patient_client(&["true"]).start();
    host.wait_for_file("began");
    client.end_by(Signal::TERM);
    host.wait_for_file("cleaned");
    host.stop();
}

#[test]
fn an_end_command_may_use_the_programs_own_status_variable() {
    let host = Host::new();
    let ends = [
        "--request-end",
        "echo {mark} ${status}",
        "--reply-end",
        "{mark} {status}",
    ];
    let flags = ["--local", "--handler", "status=0 exec sh", "status=5"];
    host.patient_client(&[&ends[..], &flags].concat())
        .run()
        .code(1)
        .says("exit 5");
}

#[test]
fn settings_that_cannot_work_are_refused() {
    let host = Host::new();
    for (flags, cause) in [
        ("--reuse", "cannot use --reuse"),
        ("--server --init x", "cannot use --init"),
        ("--framing lines --reuse-without-marks", "it only permits --reuse"),
        ("--reply-end EOS --interrupt", "only a {mark}"),
        ("--framing lines --max-hits 2", "or with --reuse"),
        ("--framing lines --reset a\nb", "a single line"),
    ] {
        let line = format!("worker {flags} -- sh");
        host.zhit(&line.split(' ').collect::<Vec<_>>())
            .run()
            .code(2)
            .says(cause);
    }
}

#[test(wide("real time"))]
fn a_hint_does_not_count_as_the_programs_output() {
    let host = Host::with_script(1, &["--framing", "lines"], "exec cat >/dev/null");
    let mut client = host.patient_client(&["a"]).start();
    client.wait_for_stderr("stdbuf -oL");
    let report = host.zhit(&["ping", "--hits", "--json"]).run().code(0).text();
    let counts: Vec<&str> = report.split("\"bytes_out\":").skip(1).collect();
    assert!(
        !counts.is_empty() && counts.iter().all(|count| count.starts_with('0')),
        "{report}"
    );
    client.end_by(Signal::TERM);
    host.stop();
}
