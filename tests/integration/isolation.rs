//! Tests of the test harness. Each test starts a copy of itself in a child process. The copy acts out a scenario, such
//! as failing or hanging, and the parent checks how the harness handled it.

use std::path::Path;
use std::{env, fs};

use support::host::{Host, Start, eventually};

/// The environment variable that tells a test that it is running as the child process.
const EXAMINED: &str = "EXAMINED";

/// Builds the command that runs `test` from this file in a child process. The shell code in `shell` runs first.
fn examine(shell: &str, test: &str) -> Start {
    let script = format!("{shell}; exec \"$0\" isolation::{test}");
    let program = env::current_exe().expect("this program");
    Start::new("sh", &["-c", &script]).arg(program).env(EXAMINED, "1")
}

/// Extracts the folder with a failed test's logs from the harness's output.
fn evidence(output: &str) -> &Path {
    let folder = output.lines().find_map(|line| line.strip_prefix("its logs are in "));
    Path::new(folder.unwrap_or_else(|| panic!("no evidence: {output}")))
}

#[test]
fn a_failed_test_keeps_its_logs_and_names_the_command_that_repeats_it() {
    const NAME: &str = "a_failed_test_keeps_its_logs_and_names_the_command_that_repeats_it";
    if env::var_os(EXAMINED).is_some() {
        let mut host = Host::serving(1, &["--pool", "doomed", "--builtin", "hello"]);
        host.worker().wait_for_stderr("serves pool doomed");
        fs::write(host.room().join("note"), "a file of the host").expect("a file");
        panic!("the seed was 4711");
    }
    let output = examine("export ZHIT_STORM_SEED=4711", NAME).run().code(101).text();
    let command = format!("ZHIT_STORM_SEED='4711' cargo test --test integration -- --exact isolation::{NAME}\n");
    assert!(output.contains(&command), "{output}");
    let folder = evidence(&output);
    let failures = Path::new(env!("CARGO_TARGET_TMPDIR")).with_file_name("test-failures");
    assert_eq!(folder.parent(), failures.canonicalize().ok().as_deref());
    for (files, text) in [
        ("report.txt", "the seed was 4711"),
        ("*.log", "serves pool doomed"),
        ("note", "a file of the host"),
    ] {
        Start::new("grep", &["-r", "--include", files, text])
            .arg(folder)
            .run()
            .code(0);
    }
    fs::remove_dir_all(folder).expect("cannot remove the evidence");
}

#[test(wide("real time"))]
fn a_test_that_hangs_is_named_described_and_ended() {
    const NAME: &str = "a_test_that_hangs_is_named_described_and_ended";
    if env::var_os(EXAMINED).is_some() {
        let _host = harness::without_time_limit(|| Host::serving(3, &["--pool", "stuck", "--builtin", "hello"]));
        loop {
            std::thread::park();
        }
    }
    let output = examine("export ZHIT_TEST_SECONDS=3", NAME).run().code(101).text();
    fs::remove_dir_all(evidence(&output)).expect("cannot remove the evidence");
    let limit = format!("the test wide::isolation::{NAME} has made no progress for 3 s");
    for expected in [&limit, "serves pool stuck", "1 worker, 3 slots: 3 idle"] {
        assert!(output.contains(expected), "{expected}: {output}");
    }
    let worker = output.lines().find(|line| line.contains("zhit worker --slots 3"));
    let pid = worker.and_then(|line| line.split(' ').next()).expect("the worker");
    eventually("the end of the worker", || {
        let command = fs::read(format!("/proc/{pid}/cmdline"));
        command.unwrap_or_default().is_empty().then_some(())
    });
}

#[test]
fn a_test_inherits_no_settings_and_no_ignored_signals() {
    if env::var_os(EXAMINED).is_some() {
        // Only SIGPIPE (signal 13) may be ignored, because the Rust runtime ignores it.
        let status = fs::read_to_string("/proc/self/status").expect("the status");
        let ignored = status.lines().find_map(|line| line.strip_prefix("SigIgn:\t"));
        let ignored = ignored.and_then(|mask| u64::from_str_radix(mask, 16).ok());
        assert_eq!(ignored.map(|mask| mask & 0x7fff_ffff), Some(1 << 12), "{status}");
        let host = Host::serving(1, &[]);
        host.client(&["x"]).run().code(0).wrote("World\n");
        return host.stop();
    }
    let host = Host::new();
    fs::create_dir(host.room().join("zhit")).expect("a directory");
    fs::write(host.room().join("zhit/layout.yaml"), "- invalid").expect("a layout");
    host.client(&["x"])
        .env("ZHIT_ETC", host.room())
        .run()
        .code(2)
        .says("room/zhit/layout.yaml");
    let shell = "trap '' INT TERM HUP; export ZHIT_HIT=x ZHIT_LAYOUT=/missing ZHIT_ETC=$0";
    let test = examine(
        &shell.replace("$0", &host.room().display().to_string()),
        "a_test_inherits_no_settings_and_no_ignored_signals",
    );
    assert!(test.run().code(0).text().contains("1 passed"));
}
