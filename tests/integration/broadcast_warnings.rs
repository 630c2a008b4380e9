//! Warnings from `zhit broadcast` about problems that do not affect its exit code.

use rustix::process::Signal;
use support::host::{Host, signal, wait_until_asleep};

#[test]
fn the_stderr_of_a_command_that_succeeds_is_shown() {
    let host = Host::serving(1, &["--on-broadcast", "echo done; printf 'disk\\nfull\\033' >&2"]);
    let ask = |flags: &[&str]| {
        let ended = host.zhit(&[&["broadcast", "x"], flags].concat()).run().code(0);
        ended.says("alpha/w1: disk\nalpha/w1: full\\x1b\nexpected 1 = 1 ok")
    };
    ask(&[]).wrote("alpha/w1: done\n");
    ask(&["--fold"]);
    let json = ask(&["--format", "jsonl"]).text();
    assert!(json.contains(r#""warning":"disk\nfull\u001b""#), "{json}");
    host.stop();
}

#[test]
fn a_worker_without_a_command_fails_unless_the_request_is_a_roll_call() {
    let host = Host::serving(1, &[]);
    let reload = host.zhit(&["broadcast", "--no-strict", "reload"]).run().code(0);
    reload
        .says("alpha/w1: sent statistics instead of running the request")
        .says("1 worker had no command, and did not run the request\nexpected 1 = 1 ok");
    let strict = host.zhit(&["broadcast", "--json", "reload"]).run().code(1);
    let json = strict.says("expected 1 = 0 ok + 1 failed").text();
    assert!(json.contains(r#""without_command":1"#), "{json}");
    host.zhit(&["broadcast", ""]).run().code(0);
    let stats = host.zhit(&["broadcast", "--format", "jsonl"]).stdin("stats\n");
    let json = stats.run().code(0).text();
    assert!(json.contains(r#""warning":null"#), "{json}");
    host.stop();
}

#[test]
fn a_daemon_that_the_clean_up_kills_is_named_unless_it_is_kept_or_has_ended() {
    let host = Host::serving(1, &["--on-broadcast", "sh"]);
    let run = |script: &str| host.zhit(&["broadcast", script]).run();
    let daemon = "setsid --fork sh -c 'echo $$ >$ROOM/pid; exec sleep 3600' >/dev/null 2>&1 3>&-
        until [ -s $ROOM/pid ]; do sleep 0.01; done; mv $ROOM/pid $ROOM/started; echo up";
    let advice = "which the command left running; to keep a daemon, start it with ZHIT_KEEP=1 setsid --fork\n";
    run(daemon).code(0).says("alpha/w1: zhit killed ").says(advice);
    run(&format!("{daemon}; echo no >&2; exit 3"))
        .code(1)
        .says("exit 3: no; zhit killed ");
    for script in ["true & wait; echo up".to_owned(), format!("ZHIT_KEEP=1 {daemon}")] {
        let ended = run(&script).code(0);
        assert!(ended.stderr.starts_with("expected 1 = 1 ok"), "{}", ended.stderr);
    }
    signal(host.wait_for_file("started").trim().parse().unwrap(), Signal::KILL);
    host.stop();
}

#[test]
fn a_running_pool_need_not_be_in_the_layout() {
    let host = Host::serving(1, &["--pool", "ann", "--builtin", "hello"]);
    let ask = |pool| {
        let start = host.zhit(&["--layout", "-", "broadcast", "--pool", pool, "stats"]);
        start
            .stdin("cluster: default\npools: {callers: {handler: [cat]}}\n")
            .run()
    };
    ask("ann").code(0).says("expected 1 = 1 ok");
    ask("anne").code(2).says("the layout has no pool anne");
    host.stop();
}

#[test]
fn a_signal_interrupts_the_wait_for_stdin() {
    let host = Host::new();
    let reading = host.zhit(&["broadcast"]).hold_stdin().start();
    wait_until_asleep(&[reading.pid()]);
    reading.end_by(Signal::TERM).died_by(Signal::TERM).quiet();
}
