//! Common mistakes in a first script: `read` without a newline, a worker without a program, and misplaced quotes.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;

use rustix::process::Signal;
use support::host::{Host, NEVER};
use zhit_core::text::NEWLINE_HINT;

const LOOP: &str = r#"while read -r name; do echo "hello $name"; done"#;

/// Runs a zhit command in a terminal and returns its output.
fn on_terminal(host: &Host, words: &str) -> String {
    let command = format!("{} {words}", env!("CARGO_BIN_EXE_zhit"));
    let script = host.run_program("script", &["-qec", &command, "/dev/null"]);
    script.stdin("").run().code(0).text()
}

#[test]
fn a_terminal_gets_errors_wrapped_between_words() {
    let host = Host::new();
    // One error from zhit, one from clap, and one with a tip.
    for words in [
        "keygen -y --key a-key-that-does-not-exist",
        "ping --layout a-layout-that-does-not-exist.yaml",
        "client --timeuot 1s x",
    ] {
        let command = format!("{} {words}", env!("CARGO_BIN_EXE_zhit"));
        let piped = host.run_program("sh", &["-c", &command]).run().stderr;
        let narrow = format!("stty cols 44 rows 24; NO_COLOR=1 {command}");
        let script = host.run_program("script", &["-qec", &narrow, "/dev/null"]);
        let shown = script.stdin("").run().text();
        let is_too_long =
            |line: &str| line.chars().count() > 44 && line.trim().contains(' ') && !line.starts_with("Usage");
        assert!(piped.lines().any(is_too_long), "{piped}");
        assert!(!shown.lines().any(is_too_long), "{shown}");
        assert!(shown.split_whitespace().eq(piped.split_whitespace()), "{shown}");
    }
    host.stop();
}

#[test]
fn add_newline_lets_read_see_requests_and_broadcasts() {
    let host = Host::serving(1, &["--add-newline", "--on-broadcast", LOOP, "--", "sh", "-c", LOOP]);
    let lines = host.client(&["--lines"]).stdin("ann\nbob").run();
    lines.code(0).wrote("hello ann\nhello bob\n");
    let broadcast = host.zhit(&["broadcast", "all"]).run();
    broadcast.code(0).wrote("alpha/w1: hello all\n");
    host.stop();
}

#[test(wide("CPU time"))]
fn fail_on_stderr_fails_a_program_that_only_warns() {
    let flags = ["--fail-on-stderr", "--on-broadcast", "echo remark >&2", "--", "sh"];
    let host = Host::serving(1, &flags);
    let warning = "echo half; echo cut off >&2";
    for route in [&[][..], &["--local", "--handler", "sh", "--fail-on-stderr"]] {
        let ask = |request| host.client(&[route, &["--exit-status", request]].concat()).run();
        ask(warning).code(1).says("cut off").says("sh wrote to stderr");
        ask("echo whole").code(0).wrote("whole\n");
        ask("echo bad >&2; exit 7").code(7);
    }
    host.zhit(&["broadcast", "all"]).run().code(0);
    host.client(&["--local", "--handler", "sh", warning]).run().code(0);
    let remote = host.client(&["--fail-on-stderr", "x"]).run();
    remote.code(2).says("give them to its workers");
    host.stop();
}

#[test]
fn a_binary_for_another_system_is_not_run_as_a_script() {
    let host = Host::serving(1, &["--builtin", "echo"]);
    let install = |name: &str, bytes: &[u8]| {
        let path = host.room().join(name);
        fs::write(&path, bytes).unwrap();
        fs::set_permissions(&path, fs::Permissions::from_mode(0o755)).unwrap();
        path.display().to_string()
    };
    let with_archive = install("script", b"echo unpacked; exit\n\0\0");
    host.client(&["--hold", "--", &with_archive])
        .run()
        .code(0)
        .wrote("unpacked\n");
    for (name, start) in [("mac", &b"\xcf\xfa\xed\xfe\x0c\0"[..]), ("windows", b"MZ\x90\0")] {
        let binary = install(name, &[start, b"\necho ran\n"].concat());
        host.client(&["--hold", "--", &binary])
            .run()
            .code(126)
            .wrote("")
            .says("cannot start");
        let served = host.zhit(&["serve", "--listen", &format!("{binary}.sock"), "--", &binary]);
        served.run().code(2).says("another processor or operating system");
    }
    host.stop();
}

#[test(wide("CPU time"))]
fn a_newline_is_added_only_on_request_and_only_if_it_is_missing() {
    let host = Host::new();
    // Larger than a client's initial flow control credit.
    let large = "x".repeat(9 << 20);
    for request in ["", "a", "a\n", "a\nb", &large] {
        let local = |flags: &[&str]| {
            let words = [&["client", "--local", "--handler", "cat"], flags].concat();
            host.zhit(&words).stdin(request).run().code(0).text()
        };
        assert!(local(&[]) == request, "{request:.9}");
        let expected = format!("{}\n", request.trim_end());
        assert!(local(&["--add-newline"]) == expected, "{request:.9}");
    }
    let without_program = host.zhit(&["worker", "--add-newline", "--builtin", "echo"]).run();
    without_program.code(2).says("cannot use --add-newline");
    let remote = host.client(&["--add-newline", "x"]).run();
    remote.code(2).says("give it to its workers");
}

#[test(wide("CPU time"))]
fn only_a_silent_failure_mentions_the_missing_newline() {
    let host = Host::serving(1, &["--on-broadcast", "sh", "--", "sh"]);
    for command in ["client", "broadcast"] {
        for (script, has_hint) in [
            ("exit 1", true),
            ("exit 1\n", false),
            ("echo why; exit 1", false),
            ("echo why >&2; exit 1", false),
            ("echo fail 1 why >&3", false),
            ("kill $$", false),
        ] {
            let stderr = host.zhit(&[command, script]).run().code(1).stderr;
            assert_eq!(stderr.contains(NEWLINE_HINT), has_hint, "{command} {script}: {stderr}");
        }
    }
    host.stop();
}

#[test]
fn the_hint_about_newlines_stays_out_of_json_and_the_access_log() {
    let mut host = Host::new();
    let log = host.room().join("log").display().to_string();
    host.start_broker(&[]);
    host.start_worker(&["--access-log", &log, "--", "sh"]);
    host.wait_for_slots(1);
    let json = host
        .client(&["--json", "exit 1"])
        .run()
        .code(1)
        .says(NEWLINE_HINT)
        .text();
    assert!(json.contains("exit 1") && !json.contains("newline"), "{json}");
    let log = host.wait_for_file("log");
    assert!(log.contains("exit 1") && !log.contains("newline"), "{log}");
    host.stop();
}

#[test(wide("CPU time"))]
fn a_silent_success_is_mentioned_once_and_only_on_a_terminal() {
    let mut host = Host::new();
    let log = host.room().join("log").display().to_string();
    host.start_broker(&[]);
    host.start_worker(&["--access-log", &log, "--on-broadcast", LOOP, "--", "sh", "-c", LOOP]);
    host.wait_for_slots(1);
    for words in ["client ann bob", "broadcast all"] {
        let shown = on_terminal(&host, words);
        assert_eq!(shown.matches("--add-newline").count(), 1, "{shown}");
    }
    assert_eq!(on_terminal(&host, "broadcast --quiet all"), "");
    let broadcast = host.zhit(&["broadcast", "all"]).run().code(0);
    assert!(
        broadcast.stderr.starts_with("expected 1 = 1 ok"),
        "{}",
        broadcast.stderr
    );
    let json = host.client(&["--json", "ann"]).run().code(0).quiet().text();
    assert!(!json.contains("note"), "{json}");
    let log = host.wait_for_file("log");
    assert!(!log.contains("note"), "{log}");
    host.stop();
}

#[test]
fn only_the_default_pool_needs_no_handler() {
    let mut host = Host::new();
    let refused = host.zhit(&["worker", "--pool", "upper"]).run().code(2);
    refused.says("cannot serve pool upper: it has no handler");
    host.start_broker(&[]);
    for flags in [
        &["--pool", "upper", "--builtin", "hello"][..],
        &["--pool", "default"],
        &[],
    ] {
        host.start_worker(flags).wait_for_stderr("World");
    }
    host.wait_for_slots(3);
    host.stop();
}

#[test(wide("real time"))]
fn another_command_or_directory_joins_the_default_pool_only_if_it_is_named() {
    let mut host = Host::serving(1, &["--", "echo", "a"]);
    let room = host.room().display().to_string();
    let other_command = host.zhit(&["worker", "--", "echo", "b"]).run();
    let other_dir = host
        .run_program("env", &["-C", &room, "zhit", "worker", "--", "echo", "a"])
        .run();
    for refused in [other_command, other_dir] {
        let first = format!("cannot join pool default: worker w1 (pid {})", host.worker().pid());
        refused.code(2).says(&first).says("--pool default");
    }
    let layout = format!("{room}/layout.yaml");
    fs::write(&layout, "cluster: default\npools: {default: {handler: [echo, c]}}").unwrap();
    host.start_worker(&["--slots", "2", "--", "echo", "a"]);
    host.wait_for_slots(3);
    host.start_worker(&["--pool", "default", "--", "echo", "b"]);
    host.start_worker(&["--layout", &layout]);
    host.wait_for_slots(5);
    host.stop();
}

#[test]
fn another_command_may_take_over_the_default_pool_from_a_worker_that_is_exiting() {
    let script = "echo >$ROOM/began; until [ -e $ROOM/go ]; do sleep 0.01; done; echo old";
    let mut host = Host::with_script(1, &["--grace", NEVER], script);
    let client = host.patient_client(&["x"]).start();
    host.wait_for_file("began");
    let mut old = host.take_worker();
    old.signal(Signal::TERM);
    old.wait_for_stderr("exiting");
    host.start_worker(&["--", "echo", "new"]).wait_for_stderr("serves pool");
    host.patient_client(&["x"]).run().code(0).wrote("new\n");
    host.make_file("go");
    client.wait().code(0).wrote("old\n");
    old.wait().code(0);
    host.stop();
}

#[test]
fn a_missing_program_gets_a_hint_about_the_likely_cause() {
    let mut host = Host::new();
    host.start_broker(&[]);
    host.write_program("job.sh", "755", "#!/bin/sh\n");
    for (program, hint) in [
        ("sort -n", "remove the quotes"),
        ("./job.sh now", "remove the quotes"),
        ("job.sh", "write ./job.sh"),
        ("./my files/job.sh", "check the path"),
    ] {
        let room = host.room().display().to_string();
        let words = ["-C", &room, env!("CARGO_BIN_EXE_zhit"), "worker", "--", program];
        let mut worker = host.run_program("env", &words).start();
        worker.wait_for_stderr(hint);
    }
}

#[test]
fn a_layout_may_keep_anchors_under_extension_keys() {
    let mut host = Host::new();
    let layout = format!(
        "x-script: &script\n  add_newline: true\ncluster: default\nx-more: [1, {{a: b}}]\npools:\n  greet: {{<<: *script, handler: '{LOOP}'}}\n"
    );
    let file = host.room().join("layout.yaml").display().to_string();
    fs::write(&file, layout).unwrap();
    let without_pool = host.zhit(&["worker", "--layout", &file]).run();
    without_pool
        .code(2)
        .says("there are: greet; choose one with --pool NAME");
    host.start_broker(&[]);
    host.start_worker(&["--layout", &file, "--pool", "greet"]);
    host.wait_for_slots(1);
    host.client(&["--pool", "greet", "ann"])
        .run()
        .code(0)
        .wrote("hello ann\n");
    host.stop();
}
