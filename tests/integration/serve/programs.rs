//! `zhit serve` with an ordinary program: run once per request, interactive, or with framing on its pipes.

use std::fs;
use std::path::Path;

use rustix::process::Signal;
use support::host::{Host, NEVER, Process, Start, eventually};
use support::site::{Client, Reply, text};

/// The flags for a shell that reports each request's exit code.
const SHELL: [&str; 6] = [
    "--request-end",
    "echo {mark} $?",
    "--reply-end",
    "{mark} {status}",
    "--",
    "sh",
];

fn command(host: &Host, words: &[&str]) -> Start {
    let socket = host.room().join("app.sock");
    let flags = ["serve", "--listen", socket.to_str().unwrap(), "--wait", NEVER];
    host.zhit(&[&flags, words].concat()).env("ZHIT_LOG", "")
}

fn serve(host: &Host, words: &[&str]) -> Process {
    let mut serve = command(host, words).start();
    serve.wait_for_stderr("ready on");
    serve
}

fn serve_shell(host: &Host, flags: &[&str]) -> Process {
    serve(host, &[flags, &SHELL].concat())
}

fn connect(host: &Host) -> Client {
    Client::connect(&host.room().join("app.sock"))
}

fn pid_of_shell(caller: &mut Client) -> String {
    text(caller.ask(b"printf $$"))
}

#[track_caller]
fn failure(reply: Reply) -> (u32, String) {
    match reply {
        Reply::Failed(code, text) => (code, text),
        other => panic!("expected a failed request, got {other:?}"),
    }
}

#[test]
fn each_slot_has_its_own_program_and_a_failure_has_its_status_and_stderr() {
    let host = Host::new();
    let serve = serve_shell(&host, &["--slots", "2"]);
    let (mut first, mut second) = (connect(&host), connect(&host));
    assert_eq!(text(first.ask(b"x=1")), "");
    assert_eq!(text(second.ask(b"x=2")), "");
    let (code, reason) = failure(first.ask(b"echo no such photo >&2; (exit 3)"));
    assert_eq!(code, 3);
    assert!(reason.ends_with("no such photo"), "{reason}");
    assert_eq!(text(first.ask(b"printf $x")), "1");
    assert_eq!(text(second.ask(b"printf $x")), "2");
    drop((first, second));
    assert_eq!(text(connect(&host).ask(b"printf ${x-new}")), "new");
    serve.end_by(Signal::TERM).code(0).says("with up to 2 programs");
    host.stop();
}

#[test]
fn callers_use_socket_frames_whatever_the_framing_of_the_pipes() {
    let host = Host::new();
    for (framing, request) in [("lines", "a b"), ("netstring", "a\nb"), ("u32", "a\0\nb")] {
        let serve = serve(&host, &["--framing", framing, "--warm", "1", "--", "cat"]);
        assert_eq!(text(connect(&host).ask(request.as_bytes())), request);
        serve.end_by(Signal::TERM).code(0);
    }
    host.stop();
}

#[test]
fn per_request_runs_a_new_program_for_each_request() {
    let host = Host::new();
    let serve = serve(&host, &["--per-request", "--slots", "2", "--", "sh"]);
    let (mut first, mut second) = (connect(&host), connect(&host));
    assert_eq!(text(first.ask(b"x=1; printf $x")), "1");
    assert_eq!(text(second.ask(b"printf other")), "other");
    let (code, reason) = failure(first.ask(b"echo not a PDF >&2; exit 3"));
    assert_eq!(code, 3);
    assert!(reason.ends_with("not a PDF"), "{reason}");
    assert_eq!(text(first.ask(b"printf ${x-new}")), "new");
    drop((first, second));
    serve.end_by(Signal::TERM).code(0);
    host.stop();
}

#[test]
fn a_pool_with_an_ordinary_program_needs_no_flag() {
    let host = Host::new();
    let layout = host.room().join("layout.yaml");
    fs::write(&layout, "cluster: default\npools:\n  sort: {handler: [sort]}\n").unwrap();
    let pool = ["--layout", layout.to_str().unwrap(), "--pool", "sort"];
    for flags in [&[][..], &["--per-request"]] {
        let serve = serve(&host, &[&pool, flags].concat());
        assert_eq!(text(connect(&host).ask(b"b\na\n")), "a\nb\n");
        serve.end_by(Signal::TERM).code(0);
    }
    host.stop();
}

#[test]
fn a_filter_that_was_started_as_a_server_gets_a_hint() {
    let host = Host::new();
    command(&host, &["--", "sort"]).run().code(2).says("use --per-request");
    host.stop();
}

#[test]
fn stderr_can_fail_a_request() {
    let host = Host::new();
    let serve = serve_shell(&host, &["--fail-on-stderr"]);
    let (code, reason) = failure(connect(&host).ask(b"echo bad syntax >&2"));
    assert_eq!(code, 1);
    assert!(reason.ends_with("bad syntax"), "{reason}");
    serve.end_by(Signal::TERM).code(0);
    host.stop();
}

#[test]
fn a_missing_program_ends_the_command() {
    let host = Host::new();
    let ended = command(&host, &["--framing", "lines", "--", "./missing"]).run();
    let log = ended.code(2).says("./missing").stderr;
    assert!(!log.contains("ready on"), "{log}");
    assert!(!host.room().join("app.sock").exists());
    host.stop();
}

#[test]
fn the_layout_can_name_the_program_and_sighup_reads_it_again() {
    let host = Host::new();
    let layout = host.room().join("layout.yaml");
    let write_layout = |version: &str| {
        let pool = format!("{{handler: [env, VERSION={version}, sh], request_end: 'echo {{mark}}'}}");
        fs::write(&layout, format!("cluster: default\npools:\n  shell: {pool}\n")).unwrap();
    };
    let version = || text(connect(&host).ask(b"printf $VERSION"));
    write_layout("old");
    let mut serve = command(&host, &["--pool", "shell"]).env("ZHIT_LAYOUT", &layout).start();
    serve.wait_for_stderr("with 1 program (pool shell)");
    assert_eq!(version(), "old");
    write_layout("new");
    serve.signal(Signal::HUP);
    eventually("the new program", || (version() == "new").then_some(()));
    serve.end_by(Signal::TERM).code(0);
    host.stop();
}

#[test]
fn connections_share_a_reused_program_until_its_limit_and_it_ends_with_the_command() {
    let host = Host::new();
    let serve = serve_shell(&host, &["--reuse", "--max-hits", "3"]);
    let pids: Vec<String> = (0..4).map(|_| pid_of_shell(&mut connect(&host))).collect();
    assert_eq!([&pids[1], &pids[2]], [&pids[0], &pids[0]]);
    assert_ne!(pids[3], pids[0]);
    serve.end_by(Signal::TERM).code(0);
    assert!(!Path::new("/proc").join(&pids[3]).exists());
    host.stop();
}

#[test]
fn init_runs_once_and_reset_runs_between_connections() {
    let host = Host::new();
    let flags = [
        "--init",
        "echo banner; hits=0",
        "--reset",
        "echo bye; hits=$((hits + 1))",
    ];
    let serve = serve_shell(&host, &flags);
    for expected in ["0", "1", "2"] {
        assert_eq!(text(connect(&host).ask(b"printf $hits")), expected);
    }
    serve.end_by(Signal::TERM).code(0);
    host.stop();
}

#[test]
fn a_program_is_not_reused_if_its_caller_leaves_during_a_request() {
    let host = Host::new();
    let serve = serve_shell(&host, &["--reuse"]);
    let mut caller = connect(&host);
    let pid = pid_of_shell(&mut caller);
    caller.send(b"echo yes >$ROOM/running; sleep 1000");
    host.wait_for_file("running");
    drop(caller);
    assert_ne!(pid_of_shell(&mut connect(&host)), pid);
    serve.end_by(Signal::TERM).code(0);
    host.stop();
}

#[test]
fn a_cancel_interrupts_the_request_and_the_caller_keeps_its_program() {
    let host = Host::new();
    let serve = serve_shell(&host, &["--interrupt", "--init", "trap : INT", "--grace", NEVER]);
    let mut caller = connect(&host);
    let pid = pid_of_shell(&mut caller);
    caller.send(b"(echo yes >$ROOM/running; exec sleep 1000)");
    host.wait_for_file("running");
    caller.cancel(2);
    assert_eq!(failure(caller.reply()).0, 125);
    assert_eq!(pid_of_shell(&mut caller), pid);
    drop(caller);
    serve.end_by(Signal::TERM).code(0);
    host.stop();
}

#[test]
fn a_reused_program_can_save_its_state_when_the_command_ends() {
    let host = Host::new();
    let mut serve = serve_shell(&host, &["--reuse", "--exit-wait", NEVER, "--grace", NEVER]);
    let save = b"trap 'echo yes >$ROOM/saving; until [ -e $ROOM/go ]; do sleep 0.01; done; echo yes >$ROOM/saved' EXIT";
    assert_eq!(text(connect(&host).ask(save)), "");
    serve.signal(Signal::TERM);
    host.wait_for_file("saving");
    host.make_file("go");
    serve.wait().code(0);
    assert!(host.room().join("saved").exists());
    host.stop();
}

#[test(wide("real time"))]
fn a_caller_that_stalls_past_its_deadline_and_the_grace_loses_the_slot() {
    let host = Host::new();
    let serve = serve(&host, &["--per-request", "--slots", "1", "--grace", "1s", "--", "cat"]);
    let (mut stalled, mut next) = (connect(&host), connect(&host));
    stalled.choose("timeout=100ms");
    assert!(stalled.write_raw(b"D\0\0\0\x01x"));
    assert_eq!(failure(stalled.reply()).0, 124);
    let over = stalled.over();
    assert!(
        over.code == 124 && over.text.contains("the caller was too slow"),
        "{over:?}"
    );
    next.choose(&format!("timeout={NEVER}"));
    assert_eq!(text(next.ask(b"tea")), "tea");
    drop((stalled, next));
    serve.end_by(Signal::TERM).code(0);
}

#[test]
fn the_timeout_of_a_private_pool_is_the_default_for_zhit_client() {
    let host = Host::new();
    let serve = serve(&host, &["--per-request", "--timeout", "100ms", "--", "sh"]);
    let socket = host.room().join("app.sock");
    let client = |words: &[&str]| host.zhit(&[&["client", "--pool", socket.to_str().unwrap()], words].concat());
    client(&["exec sleep 600"])
        .run()
        .code(124)
        .says("deadline of 100ms passed");
    client(&["--timeout", NEVER, "sleep 0.3"]).run().code(0);
    serve.end_by(Signal::TERM).code(0);
}
