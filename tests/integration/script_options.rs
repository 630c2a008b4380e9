//! The options for unattended scripts: `client --no-fail-fast`, `broadcast --quiet` and `--no-names`, and
//! `ping --pool`.

use std::fs;
use std::io::Write as _;

use rustix::process::Signal;
use support::cluster::Cluster;
use support::host::{Ended, Host, eventually};

/// Logs the first three bytes of each request, and fails without reading the rest if they are `bad`.
const LOGGER: &str = r#"word=$(head -c 3); echo "$word" >>"$ROOM/ran"; [ "$word" != bad ] || exit 9"#;

fn sh(host: &Host, script: &str) -> Ended {
    host.run_program("sh", &["-c", script]).run()
}

/// The requests that have run since the last call.
fn take_log(host: &Host) -> String {
    let file = host.room().join("ran");
    let log = fs::read_to_string(&file).unwrap();
    fs::remove_file(file).unwrap();
    log.trim_end().replace('\n', " ")
}

#[test(wide("CPU time"))]
fn nothing_runs_after_a_failure() {
    let host = Host::with_script(1, &[], LOGGER);
    for route in ["broker", "direct"] {
        let client = format!("zhit client --wait 2m --route {route}");
        sh(&host, &format!("{client} a bad c d")).code(1).says(
            "requests 3 to 4 never ran, because request 2 failed; to continue after a failure, pass --no-fail-fast\n",
        );
        assert_eq!(take_log(&host), "a bad");

        // The input never ends, and the failure arrives before its request is complete.
        let input = r"printf 'a\nbad'; head -c 9000000 /dev/zero; yes";
        sh(&host, &format!("({input}) | {client} --lines --exit-status"))
            .code(9)
            .says("stopped reading stdin, because request 2 failed");
        assert_eq!(take_log(&host), "a bad");

        sh(&host, &format!(r"printf 'a\nb\nc' | {client} --lines"))
            .code(0)
            .quiet();
        assert_eq!(take_log(&host), "a b c");

        let last = sh(&host, &format!("{client} a bad")).code(1);
        assert!(!last.stderr.contains("never ran"), "{}", last.stderr);
        assert_eq!(take_log(&host), "a bad");

        let commands = format!("{client} a bad c || {client} d");
        let held = sh(&host, &format!("zhit client --wait 2m --hold -- sh -c '{commands}'"));
        let held = held.code(0).says("request 3 never ran, because request 2 failed");
        assert!(!held.stderr.contains("previous client"), "{}", held.stderr);
        assert_eq!(take_log(&host), "a bad d");
    }
    host.patient_client(&["--no-fail-fast", "bad", "b"]).run().code(1);
    assert_eq!(take_log(&host), "bad b");
    host.stop();
}

#[test]
fn fail_fast_mentions_only_the_lines_that_it_has_seen() {
    let host = Host::with_script(1, &[], LOGGER);
    for (input, unsent) in [
        ("bad\n", "stopped reading stdin"),
        ("bad\nb\n", "stopped reading stdin, and request 2 never ran"),
        ("bad\nb\nc", "request 2 and later never ran"),
    ] {
        let mut client = host.patient_client(&["--lines"]).hold_stdin().start();
        client.stdin.as_mut().unwrap().write_all(input.as_bytes()).unwrap();
        let message = format!("zhit: client: {unsent}, because request 1 failed;");
        client.wait().code(1).says(&message);
    }
    host.stop();
}

#[test]
fn a_client_without_a_slot_leaves_stdin_unread_or_exits_with_6() {
    let host = Host::serving(1, &["--builtin", "echo"]);
    let then_rest = |flags: &str| {
        let script = format!("echo 1 | {{ zhit client --pool absent --wait 300ms {flags}; echo exit $?; cat; }}");
        sh(&host, &script).code(0)
    };
    for flags in ["", "--lines", "--call f @-"] {
        then_rest(flags).wrote("exit 5\n1\n");
    }
    then_rest("--call f :=@-")
        .wrote("exit 6\n")
        .says("nothing ran, but stdin is used up");
    sh(
        &host,
        "echo 1 | zhit client --pool ./absent.sock --wait 300ms --call f @/dev/fd/0",
    )
    .code(6)
    .says("stdin is used up");
    host.stop();
}

/// Starts the pool `default` on alpha, and the pool `mail` on beta.
fn cluster() -> Cluster {
    let mut cluster = Cluster::new(&["alpha", "beta"]);
    for (host, pool) in cluster.hosts.iter_mut().zip(["default", "mail"]) {
        host.start_broker(&[]);
        host.start_worker(&["--pool", pool, "--on-broadcast", "sh", "--", "cat"]);
    }
    sh(&cluster.hosts[0], "zhit ping --wait-ready 2m --workers 2").code(0);
    cluster
}

#[test(wide("CPU time"))]
fn a_quiet_broadcast_reports_only_problems_and_names_are_optional() {
    let cluster = cluster();
    for mode in ["", "--stream"] {
        let broadcast = |words: &str| sh(&cluster.hosts[0], &format!("zhit broadcast {mode} {words}"));
        broadcast("-q 'echo a'").code(0).wrote("alpha/w1: a\n").strictly_quiet();
        broadcast("-N --all 'printf a'")
            .code(0)
            .wrote("a\na\n")
            .says("expected 2 = 2 ok");
        assert_eq!(broadcast("-qN 'echo low >&2'").code(0).stderr, "alpha/w1: low\n");
        broadcast("-qN 'exit 3'")
            .code(1)
            .says("alpha/w1 failed: exit 3")
            .says("expected 1 = 0 ok + 1 failed");
        broadcast("-q --to alpha,beta true").code(3).says("not asked: beta");
    }
    cluster.stop();
}

#[test(wide("CPU time"))]
fn ping_shows_one_pool_on_all_hosts() {
    let cluster = cluster();
    let ping = |flags: &str| sh(&cluster.hosts[0], &format!("zhit ping {flags}"));
    for (shown, hidden) in [("default", "mail"), ("mail", "default")] {
        let text = ping(&format!("--json --pool {shown}")).code(0).text();
        assert!(text.contains(shown) && !text.contains(hidden), "{text}");
    }
    ping("--pool typo").code(3).says("no worker serves pool typo");
    ping("--pool mail alpha")
        .code(3)
        .says("no worker serves pool mail on alpha");
    let after_waiting = ping("--json --pool default --wait-ready 2m").code(0).text();
    assert!(
        after_waiting.contains("default") && !after_waiting.contains("mail"),
        "{after_waiting}"
    );
    cluster.stop();
}

#[test]
fn the_socket_of_a_named_pool_leads_to_its_name() {
    let host = Host::new();
    let socket = host.room().join("dice.sock").display().to_string();
    let serve = host
        .zhit(&[
            "serve",
            "--pool",
            "dice",
            "--listen",
            &socket,
            "--per-request",
            "--",
            "cat",
        ])
        .start();
    sh(&host, "zhit ping --wait-ready 2m").code(0);
    eventually("the socket", || fs::metadata(&socket).ok());
    host.zhit(&["client", "--wait", "0s", "--pool", &socket, "x"])
        .run()
        .code(5)
        .says("use --pool dice\n");
    serve.end_by(Signal::TERM).code(0);
    host.stop();
}

#[test]
fn a_worker_warns_only_if_its_broker_dies() {
    for (signal, level) in [(Signal::TERM, "INFO"), (Signal::KILL, "WARN")] {
        let mut host = Host::serving(1, &[]);
        host.worker().wait_for_stderr("serves pool");
        host.take_broker().end_by(signal);
        host.worker().wait_for_stderr(&format!("{level} the broker has exited"));
        // A killed broker leaves its socket behind, and only its successor removes it.
        host.wait_for_slots(1);
        host.stop();
    }
}

#[test]
fn usage_errors_give_a_tip_and_point_to_the_short_help() {
    let host = Host::new();
    for (words, tip) in [
        ("stop", "SIGTERM"),
        ("broker stop", "run zhit broker --stop"),
        ("broker --port 7000", "address in the layout"),
        ("worker --timeout 5s", "limits.timeout"),
        ("worker --handler sort", "put the program after --"),
    ] {
        sh(&host, &format!("zhit {words}")).code(2).says(tip).says("try '-h'");
    }
}
