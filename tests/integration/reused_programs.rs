//! Long-running handler programs: slow starts, choosing among several slots, and how their errors are reported.

use std::fs::{self, File};
use std::os::unix::fs::OpenOptionsExt as _;

use rustix::process::Signal;
use support::host::{AMPLE, Host, NEVER, eventually};
use support::site::{Client, SocketHost, text};

const WITH_MARK: [&str; 2] = ["--request-end", "echo {mark}"];

/// Reuses a program that has a mark but no status.
const REUSE: [&str; 2] = ["--reset", ""];

const UNTIL_GO: &str = "until [ -e $ROOM/go ]; do sleep 0.01; done";

fn shells(slots: u32, flags: &[&str]) -> Host {
    Host::with_script(slots, &[&WITH_MARK, flags].concat(), "exec sh")
}

#[track_caller]
fn ask(host: &Host, request: &str) -> String {
    host.patient_client(&[request]).run().code(0).text()
}

fn ask_on_socket(mut caller: Client, request: &str) -> String {
    caller.send(request.as_bytes());
    text(caller.reply())
}

/// Stops the host, and returns its worker's log.
fn log_of(mut host: Host) -> String {
    let log = host.take_worker().end_by(Signal::TERM).code(0).stderr;
    host.stop();
    log
}

#[test(wide("CPU time"))]
fn a_deadline_ends_its_hit_but_spares_a_reused_program_that_is_starting() {
    for flags in [&REUSE[..], &["--reuse", "--warm", "1", "--max-hits", "1"]] {
        let script = format!("echo $$ >>$ROOM/starts; {UNTIL_GO}; exec sh");
        let host = Host::with_script(1, &[&WITH_MARK, flags].concat(), &script);
        eventually("a request that waits for the start", || {
            let ended = host
                .client(&["--timeout", "200ms", "echo >$ROOM/ran", "echo >$ROOM/ran"])
                .run();
            ended
                .stderr
                .contains("did not run, because the program is still starting")
                .then_some(())
        });
        let starts = host.wait_for_file("starts");
        host.make_file("go");
        assert_eq!(ask(&host, "echo $$").trim(), starts.lines().next().unwrap());
        assert!(!host.room().join("ran").exists());
        host.stop();
    }
}

#[test]
fn hits_avoid_a_slot_whose_program_is_stuck_starting_while_another_is_free() {
    let script = format!("if [ ! -e $ROOM/began ]; then echo >$ROOM/began; {UNTIL_GO}; fi; exec sh");
    let host = Host::with_script(2, &[WITH_MARK, REUSE].concat(), &script);
    let client = host.patient_client(&["x"]).start();
    host.wait_for_file("began");
    client.end_by(Signal::KILL);
    host.wait_for_slots(2);
    let next = host.patient_client(&["--timeout", AMPLE, "echo served"]);
    next.run().code(0).wrote("served\n");
    host.make_file("go");
    host.stop();
}

#[test(wide("CPU time"))]
fn hits_prefer_the_slot_with_a_program_only_if_programs_are_reused() {
    for (flags, slots) in [(&REUSE[..], 1), (&[], 3)] {
        let host = shells(3, flags);
        let mut used = [(); 3]
            .map(|()| {
                host.wait_for_slots(3);
                ask(&host, "echo $ZHIT_SLOT")
            })
            .to_vec();
        used.dedup();
        assert_eq!(used.len(), slots, "{used:?}");
        host.stop();
    }
}

#[test]
fn no_caller_waits_for_a_reset_while_another_slot_is_free() {
    let site = SocketHost::of(
        shells(
            3,
            &["--grace", NEVER, "--reset", &format!("echo >$ROOM/reset$$; {UNTIL_GO}")],
        ),
        &[],
    );
    for _ in 0..3 {
        let pid = ask_on_socket(site.connect(), "echo $$");
        site.host.wait_for_file(&format!("reset{}", pid.trim()));
    }
    let waiting = site.connect();
    site.host.make_file("go");
    assert_eq!(ask_on_socket(waiting, "echo served"), "served\n");
    site.stop();
}

#[test(wide("real time"))]
fn misleading_settings_get_one_warning_at_start_up_and_in_a_check() {
    for (keys, warning) in [
        (
            "framing: u32, reset: false",
            Some("(reset in the layout) is not a switch"),
        ),
        ("framing: u32, init: No", Some("(init in the layout) is not a switch")),
        (
            "framing: u32, reuse: false, reset: clear",
            Some("reuse: false has no effect"),
        ),
        ("framing: u32, reset: clear", None),
        ("framing: lines, reuse: false", None),
        ("framing: lines, reuse: true, max_hits: 1", None),
        ("framing: lines, reuse: true, reuse_without_marks: true", None),
        ("request_end: '{mark}', reset: '', fail_on_stderr: true", None),
        (
            "request_end: '{mark}', reuse: true, max_hits: 1, fail_on_stderr: false",
            None,
        ),
        (
            "request_end: '{mark} 0', reply_end: '{mark} {status}', reuse: true",
            None,
        ),
    ] {
        let mut host = Host::new();
        let file = host.room().join("layout.yaml").display().to_string();
        fs::write(
            &file,
            format!("cluster: default\npools:\n  default: {{handler: [cat], {keys}}}\n"),
        )
        .unwrap();
        let check = host.zhit(&["check", &file]).run().code(0).stderr;
        host.start_broker(&[]);
        host.start_worker(&["--layout", &file]);
        host.wait_for_slots(1);
        host.zhit(&["reload", "--layout-only"]).run().code(0);
        let log = log_of(host);
        if let Some(warning) = warning {
            assert!(check.contains("layout.yaml:3:") && check.contains(warning), "{check}");
            assert_eq!(log.matches(warning).count(), 1, "{log}");
        } else {
            assert!(
                check.is_empty() && !log.contains("in the layout)") && !log.contains("reuse"),
                "{check}{log}"
            );
        }
    }
}

/// Writes a layout whose pool `default` has these keys, and returns its path.
fn write_layout(host: &Host, keys: &str) -> String {
    let file = host.room().join("layout.yaml");
    fs::write(&file, format!("cluster: default\npools:\n  default: {{{keys}}}\n")).unwrap();
    file.display().to_string()
}

#[test]
fn workers_refuse_unsafe_reuse_although_its_layout_opens() {
    let host = Host::new();
    for (keys, fix) in [
        ("framing: lines, reuse: true", "--reuse-without-marks"),
        ("reply_end: EOS, reset: clear, max_hits: 2", "--reuse-without-marks"),
        ("request_end: '{mark}', reuse: true", "--reset ''"),
        (
            "request_end: '{mark}', reuse: true, reuse_without_marks: true",
            "--reset ''",
        ),
    ] {
        let file = write_layout(&host, &format!("handler: [cat], {keys}"));
        host.zhit(&["check", &file])
            .run()
            .code(3)
            .says("layout.yaml:3:")
            .says(fix);
        host.zhit(&["check", "--no-strict", &file]).run().code(0).says(fix);
        for command in [&["worker"][..], &["serve", "--pool", "default", "--listen", "app.sock"]] {
            let line = [command, &["--layout", &file]].concat();
            host.zhit(&line).run().code(2).says("cannot reuse").says(fix);
        }
    }
}

#[test]
fn a_reload_refuses_unsafe_reuse_and_a_flag_permits_it_beside_the_layout() {
    const PIDS: &str = "handler: 'while read -r line; do echo $$; done', framing: lines";
    let mut host = Host::new();
    let file = write_layout(&host, PIDS);
    host.start_broker(&[]);
    host.start_worker(&["--layout", &file]);
    host.wait_for_slots(1);
    write_layout(&host, &format!("{PIDS}, reuse: true"));
    host.zhit(&["reload"]).run().code(3);
    assert_ne!(ask(&host, "a"), ask(&host, "b"));
    host.take_worker().end_by(Signal::TERM).code(0).says("cannot reuse");

    host.start_worker(&["--layout", &file, "--reuse-without-marks"]);
    assert_eq!(ask(&host, "a"), ask(&host, "b"));
    host.stop();
}

#[test]
fn an_empty_reset_sends_nothing_to_a_program_with_a_mark() {
    let script = "n=0; while read -r line; do case $line in echo*) $line;; *) n=$((n + 1)); echo $n;; esac; done";
    let host = Host::with_script(1, &[WITH_MARK, REUSE].concat(), script);
    assert_eq!([ask(&host, "a"), ask(&host, "b")], ["1\n", "2\n"]);
    host.stop();
}

#[test]
fn a_reset_that_writes_to_stderr_replaces_the_program() {
    let host = shells(1, &["--reset", "echo locked >&2"]);
    assert_ne!(ask(&host, "echo $$"), ask(&host, "echo $$"));
    host.stop();
}

#[test]
fn a_carriage_return_in_the_middle_of_a_line_prevents_reuse() {
    let host = Host::with_script(
        1,
        &["--framing", "lines", "--reuse", "--reuse-without-marks"],
        "while read -r line; do echo $$; done",
    );
    let first = ask(&host, "a\r");
    assert_eq!([ask(&host, "a\r\n"), ask(&host, "a\rb")], [first.as_str(); 2]);
    assert_ne!(ask(&host, "a"), first);
    host.stop();
}

#[test(wide("CPU time"))]
fn an_error_never_quotes_output_that_an_earlier_hit_may_have_caused() {
    for (framing, script) in [
        (
            ["--framing", "lines"],
            r"read -r a; echo ok; read -r b; printf 'ok\nsecret\n'; exec cat",
        ),
        (
            ["--framing", "netstring"],
            "head -c 4 >/dev/null; printf 2:ok,; head -c 4 >/dev/null; printf secret; exec cat",
        ),
    ] {
        let host = Host::with_script(
            1,
            &[&framing[..], &["--reuse", "--reuse-without-marks"]].concat(),
            script,
        );
        ask(&host, "a");
        let ended = host.patient_client(&["b", "c"]).run();
        assert!(!ended.stderr.contains("secret"), "{}", ended.stderr);
        ended.says("the worker's log");
        let log = log_of(host);
        assert!(
            log.contains(" wrote \"secret\"") || log.contains(" replied with "),
            "{log}"
        );
    }
}

#[test]
fn the_stderr_of_init_and_reset_is_logged_on_one_line() {
    let host = shells(
        1,
        &[
            "--no-fail-on-stderr",
            "--init",
            r"printf 'one\n\033two' >&2",
            "--reset",
            "seq 9999 >&2",
        ],
    );
    assert_eq!(ask(&host, "echo $$"), ask(&host, "echo $$"));
    let log = log_of(host);
    assert!(
        log.contains(r#"wrote to stderr during --init: "one\n\u{1b}two""#),
        "{log}"
    );
    let reset = log.lines().find(|line| line.contains("during --reset")).expect(&log);
    assert!(reset.contains(r"9998\n9999") && reset.len() < 2000, "{reset}");
}

#[test]
fn the_stdout_of_a_program_that_exits_at_start_up_reaches_the_caller_and_the_log() {
    let host = Host::with_script(1, &WITH_MARK, "cat $ROOM/why; exit 1");
    fs::write(host.room().join("why"), "cannot start\nsmall heap\n").unwrap();
    let ended = host.patient_client(&["x"]).run().code(1);
    ended.says("exit 1; its last output was \"small heap\"");
    host.zhit(&["ping"]).run().code(0);
    let log = log_of(host);
    assert!(
        log.contains(r#"before its first mark; its stdout: "cannot start\nsmall heap""#),
        "{log}"
    );
}

#[test]
fn the_stderr_of_a_program_that_fails_to_start_is_logged_even_after_its_client_left() {
    let script = format!("echo >$ROOM/began; {UNTIL_GO}; cat $ROOM/why >&2; exit 7");
    let mut host = Host::with_script(1, &[WITH_MARK, REUSE].concat(), &script);
    fs::write(host.room().join("why"), "no licence").unwrap();
    let client = host.patient_client(&["x"]).start();
    host.wait_for_file("began");
    client.end_by(Signal::KILL);
    host.wait_for_slots(1);
    host.make_file("go");
    host.worker()
        .wait_for_stderr("wrote to stderr at start-up: \"no licence\"");
    host.stop();
}

#[test(wide("CPU time"))]
fn a_program_that_exits_before_its_first_mark_counts_as_crashed_whatever_its_code() {
    for script in ["exit 0", "exit 1"] {
        let host = Host::serving(
            1,
            &["--reset", "", "--request-end", "echo {mark}", "--", "sh", "-c", script],
        );
        for _ in 0..5 {
            host.patient_client(&["x"]).run().code(1);
        }
        host.wait_for("a setback", |pong| pong.workers[0].processes.setback.is_some());
        host.zhit(&["reload", "--wait", "2m"]).run().code(3);
        let worker = host.pong_now().expect("an answer").workers.remove(0);
        assert!(worker.processes.setback.is_some(), "a refused reload keeps the handler");
        assert_eq!(worker.work.unwrap().failures.map(|failures| failures.count), Some(5));
        host.stop();
    }
}

#[test]
fn ping_quotes_no_output_of_a_failed_init() {
    let host = shells(1, &["--reset", "", "--init", "echo secret; echo fail 3 secret >&3"]);
    host.patient_client(&["x"]).run().code(1).says("secret");
    host.wait_for("the note", |pong| {
        pong.workers[0].trouble.ends_with("the next request tries again")
    });
    host.zhit(&["reload"]).run().code(3);
    host.wait_for("the refusal", |pong| {
        let shown = format!("{pong:?}");
        assert!(!shown.contains("secret"), "{shown}");
        shown.contains("--init failed") && pong.state.as_ref().is_some_and(|state| state.has_refused)
    });
    assert!(log_of(host).contains("secret"));
}

#[test(wide("real time"))]
fn the_enlarged_pipes_of_a_program_shrink_while_it_is_idle_and_grow_again() {
    const USUAL_BYTES: usize = 64 * 1024;
    let host = shells(1, &REUSE);
    let pid = ask(&host, "echo $$");
    let size_of = |number: u32| {
        let path = format!("/proc/{}/fd/{number}", pid.trim());
        let pipe = File::options()
            .read(true)
            .custom_flags(rustix::fs::OFlags::NONBLOCK.bits().cast_signed())
            .open(path);
        rustix::pipe::fcntl_getpipe_size(pipe.unwrap()).unwrap()
    };
    for _ in 0..2 {
        let request = format!("head -c 900000 /dev/zero #{}", "x".repeat(900_000));
        eventually("wide pipes", || {
            host.patient_client(&[]).stdin(request.clone()).run().code(0);
            (size_of(0) > USUAL_BYTES && size_of(1) > USUAL_BYTES).then_some(())
        });
        eventually("narrow pipes", || {
            ([size_of(0), size_of(1)] == [USUAL_BYTES; 2]).then_some(())
        });
    }
    host.stop();
}

#[test(wide("real time"))]
fn a_fixed_reply_end_in_the_middle_of_a_line_gets_a_hint() {
    let host = Host::new();
    let program = "read -r request; printf '<svg/>'; echo END; exec sleep 1000";
    let mut client = host
        .patient_client(&["--local", "--reply-end", "END", "--handler", program, "x"])
        .start();
    client.wait_for_stderr("must be a whole line");
    client.end_by(Signal::TERM);
}
