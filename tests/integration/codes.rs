//! Exit codes, and the errors that explain them.

use std::fs;

use rustix::process::Signal;
use support::host::{Host, Start};

#[test]
fn a_failed_handler_gives_exit_code_1() {
    let host = Host::new();
    let failing = host
        .client(&["--local", "--handler", "echo some; exit 3", "--no-fail-fast", "a", "b"])
        .run();
    failing
        .code(1)
        .wrote("some\nsome\n")
        .says("request 1")
        .says("exit 3")
        .says("request 2");
    let killed = host.client(&["--local", "--handler", "kill -9 $$", "a"]).run();
    killed.code(1).wrote("").says("killed by SIGKILL (signal 9)");
    let missing = host
        .client(&["--local", "--handler", "nonsense-that-is-not-there", "a"])
        .run();
    missing.code(1).says("not found").says("exit 127");
}

#[test]
fn wrong_arguments_give_exit_code_2_and_a_hint() {
    let host = Host::new();
    let wrong = |arguments: &[&str], hint: &str| {
        host.zhit(arguments).run().code(2).wrote("").says(hint);
    };
    wrong(
        &["client", "--timeout", "5", "x"],
        "\"5\" has no unit: write 5s, 250ms or 2m",
    );
    wrong(&["client", "--wait", "soon", "x"], "write 5s, 250ms or 2m");
    wrong(&["client", "--wiat", "5s", "x"], "--wait");
    wrong(&["client", "--builtin", "echo", "x"], "--local");
    wrong(&["client", "--local", "--builtin", "cat", "x"], "echo");
    wrong(&["client", "--lines", "x"], "--lines");
    wrong(&["client", "--pool", "no:pool", "x"], "invalid name");
    wrong(&["worker", "--slots", "0"], "--slots");
    wrong(&["worker", "--builtin", "echo", "--", "cat"], "--builtin");
    wrong(&["ask"], "ask");
    wrong(&[], "Usage");
    assert!(!host.runtime_base().exists(), "a wrong command line creates no files");
}

/// `--hold` uses the same exit codes as env(1) and shells.
#[test]
fn a_missing_command_gives_exit_code_127_and_a_file_that_is_not_executable_126() {
    let host = Host::serving(1, &[]);
    let plain = host.room().join("plain");
    fs::write(&plain, "echo started\n").expect("a file that is not executable");
    let plain = plain.to_str().expect("a path");
    let missing = host.room().join("missing");
    let missing = missing.to_str().expect("a path");
    for (command, code) in [(plain, 126), (missing, 127)] {
        let held = host.client(&["--hold", "--", command]).run().exited(code).wrote("");
        held.says(&format!("cannot start {command}: "));
        host.wait_for_slots(1);
    }
    host.stop();
}

#[test]
fn a_client_does_not_read_its_request_from_a_terminal() {
    let host = Host::new();
    // `script` runs its command in a terminal.
    let command = format!("{} client --local", env!("CARGO_BIN_EXE_zhit"));
    let ended = Start::new("script", &["-qec", &command, "/dev/null"])
        .stdin("")
        .run()
        .code(2);
    assert!(ended.text().contains("REQUEST"), "{}", ended.text());
    drop(host);
}

#[test]
fn help_and_version_go_to_stdout() {
    let host = Host::new();
    for arguments in [
        &["--help"][..],
        &["client", "--help"],
        &["help", "worker"],
        &["--version"],
    ] {
        let ended = host.zhit(arguments).run().code(0).quiet();
        assert!(ended.text().contains("zhit"), "{arguments:?}: {}", ended.text());
    }
}

#[test]
fn help_prints_the_keys_of_the_layout() {
    let text = Host::new().zhit(&["help", "layout"]).run().code(0).quiet().text();
    assert!(text.starts_with("NAME\n"), "{text}");
    assert!(text.contains("\n  cluster: NAME\n      Name of the cluster."), "{text}");
}

#[test]
fn a_second_broker_exits_and_names_the_first() {
    let mut host = Host::serving(1, &[]);
    let pid = host.broker().pid();
    let second = host.zhit(&["broker"]).run().code(2);
    second.says(&format!("pid {pid}"));
    host.client(&["x"]).run().code(0).wrote("World\n");
    host.stop();
}

#[test]
fn a_client_ends_silently_if_the_reader_of_its_output_exits() {
    let host = Host::serving(1, &["--builtin", "echo"]);
    // As in `zhit client x | head -c0`, the client dies of SIGPIPE like any other program.
    host.client(&["x"]).close_stdout().run().died_by(Signal::PIPE).quiet();
    host.wait_for_slots(1);
    let endless = host
        .client(&["--lines"])
        .stdin("x\n".repeat(100_000))
        .close_stdout()
        .run();
    endless.died_by(Signal::PIPE).quiet();
    host.wait_for_slots(1);
    host.stop();
}
