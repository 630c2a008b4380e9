//! `--request-end` and `--reply-end`, with a shell as the interactive program.

use rustix::process::Signal;
use support::host::{Host, Start};

const WITH_STATUS: [&str; 4] = ["--request-end", "echo {mark} $?", "--reply-end", "{mark} {status}"];

fn local(host: &Host, handler: &str, flags: &[&str], requests: &[&str]) -> Start {
    host.patient_client(&[&["--local", "--handler", handler], flags, requests].concat())
}

#[test]
fn replies_can_have_any_length_and_state_survives_failures() {
    let flags = [&WITH_STATUS[..], &["--fail-on-stderr", "--warm", "1"]].concat();
    let host = Host::with_script(1, &flags, "echo banner; exec sh");
    let requests = [
        "--no-fail-fast",
        "x=3",
        "(exit 7)",
        "echo oops >&2",
        "echo 'fail 9 no' >&3; echo rest",
        "seq $x\necho '{mark} 0'",
    ];
    let ended = host
        .patient_client(&requests)
        .run()
        .code(1)
        .wrote("\nrest\n1\n2\n3\n{mark} 0\n");
    assert_eq!(ended.stderr.matches("client: request").count(), 3, "{}", ended.stderr);
    ended
        .says("request 2: sh: exit 7")
        .says("oops\nzhit: client: request 3: sh wrote to stderr")
        .says("request 4: no");
    let binary = host
        .patient_client(&[])
        .stdin(r"printf '\0\3771'")
        .run()
        .code(0)
        .quiet();
    assert_eq!(binary.stdout, b"\0\xff1");
    host.stop();
}

#[test]
fn stderr_fails_a_request_by_default_unless_there_is_a_status() {
    let host = Host::new();
    let request = "echo oops >&2; echo EOS";
    for flags in [
        &["--request-end", "echo {mark}"][..],
        &["--reply-end", "EOS"],
        &["--reply-end", "EOS", "--init", request],
    ] {
        let failed = local(&host, "sh", flags, &[request])
            .run()
            .code(1)
            .says("sh wrote to stderr");
        failed.says("--no-fail-on-stderr (fail_on_stderr: false in the layout)");
        local(&host, "sh", flags, &["--no-fail-on-stderr", request])
            .run()
            .code(0);
    }
    local(&host, "sh", &WITH_STATUS, &[request]).run().code(0).says("oops");
}

#[test]
fn either_flag_about_stderr_overrides_the_layout() {
    for (key, flag, code) in [(true, "--no-fail-on-stderr", 0), (false, "--fail-on-stderr", 1)] {
        let mut host = Host::new();
        let file = host.room().join("layout.yaml").display().to_string();
        let pool = format!("{{handler: [sh], request_end: 'echo {{mark}}', fail_on_stderr: {key}}}");
        std::fs::write(&file, format!("cluster: default\npools: {{default: {pool}}}")).unwrap();
        host.start_broker(&[]);
        host.start_worker(&["--layout", &file, flag]);
        host.patient_client(&["echo oops >&2"]).run().code(code).says("oops");
        host.stop();
    }
}

#[test]
fn a_fixed_line_ends_a_reply_and_an_exit_loses_no_output() {
    let host = Host::new();
    let ended = local(
        &host,
        "sh",
        &["--reply-end", "EOS"],
        &["echo aEOS; echo EOS", "printf EO; exit"],
    )
    .run();
    ended.code(1).wrote("aEOS\nEO\n").says("before it had replied");
}

#[test]
fn a_prompt_after_the_mark_kills_the_program() {
    let host = Host::new();
    let ended = local(&host, "sh", &["--request-end", r"env printf '{mark}\n> '"], &["echo a"]).run();
    ended
        .code(1)
        .wrote("")
        .says("wrote \"> \" without a request")
        .says("prompt");
}

#[test]
fn settings_that_cannot_work_are_refused() {
    let host = Host::new();
    for (flags, cause) in [
        ("--request-end done", "never receives the {mark}"),
        ("--reply-end {mark}", "never receives the {mark}"),
        ("--request-end {mark}{status}", "only the program knows"),
        ("--reply-end EOS\n", "contains a newline"),
        ("--reply-end {status},{status}", "more than once"),
        ("--request-end {mark} --reply-end {status},{mark}", "mark first"),
        ("--reply-end EOS --framing lines", "cannot be used with"),
        ("--reply-end EOS --server", "without --server"),
        ("--fail-on-stderr --framing lines", "cannot use --fail-on-stderr"),
        ("--fail-on-stderr --server", "cannot use --fail-on-stderr"),
    ] {
        let line = format!("worker {flags} -- sh");
        host.zhit(&line.split(' ').collect::<Vec<_>>())
            .run()
            .code(2)
            .says(cause);
    }
}

#[test(wide("real time"))]
fn the_hint_explains_why_the_mark_is_missing() {
    let host = Host::new();
    let cases = [
        ("echo {mark}", "cat", "swallowed the end command"),
        ("echo {mark}", "echo 'open", "swallowed the end command"),
        (": {mark}", "pwd", "at start-up"),
    ];
    let clients =
        cases.map(|(end, request, hint)| (local(&host, "bash", &["--request-end", end], &[request]).start(), hint));
    for (mut client, hint) in clients {
        client.wait_for_stderr(hint);
        client.end_by(Signal::TERM);
    }
}
