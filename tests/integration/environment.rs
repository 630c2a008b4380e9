//! Handlers and servers inherit the worker's environment variables and resource limits.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;

use support::host::{AMPLE, Host, eventually};

#[test]
fn handlers_get_the_original_open_file_limit() {
    let mut host = Host::new();
    let script = "ulimit -Sn 300; exec \"$0\" worker -- sh -c 'ulimit -Sn; ulimit -Hn'";
    let worker = host
        .run_program("sh", &["-c", script, env!("CARGO_BIN_EXE_zhit")])
        .start();
    host.add_worker(worker);
    let limits = host.patient_client(&["x"]).run().code(0).quiet().text();
    let (soft, hard) = limits.split_once('\n').expect("two lines");
    assert_eq!(soft, "300");
    assert_ne!(hard.trim(), "300", "the test needs a higher hard limit");
    host.stop();
}

#[test]
fn servers_get_all_variables_and_listen_pid() {
    let mut host = Host::new();
    let copy = host.room().join("environ");
    let copy = copy.to_str().expect("a path");
    // This "server" copies its environment to a file and exits. It cannot be a shell script, because a shell would drop
    // `app.mode`.
    let server = ["worker", "--server", "--", "cp", "/proc/self/environ", copy];
    let worker = host.zhit(&server).env("app.mode", "live").start();
    host.add_worker(worker);
    eventually("the variables of the server", || {
        let text = fs::read_to_string(copy).ok()?;
        let has = |wanted: &str| text.split('\0').any(|variable| variable.starts_with(wanted));
        ["app.mode=live", "LISTEN_PID=", "LISTEN_FDS=1", "ZHIT_POOL="]
            .into_iter()
            .all(has)
            .then_some(())
    });
    host.stop();
}

#[test]
fn handlers_get_the_key_file_only_if_they_can_read_it() {
    let mut host = Host::new();
    let key = host.room().join("key");
    let key_text = key.to_str().expect("a path");
    host.zhit(&["keygen", "--key", key_text]).run().code(0);
    let worker = ["worker", "--", "sh", "-c", "echo ${ZHIT_KEY-none}"];
    let worker = host.zhit(&worker).env("ZHIT_KEY", key_text).start();
    host.add_worker(worker);
    let answer = |expected: &str| {
        host.patient_client(&["x"])
            .run()
            .code(0)
            .wrote(&format!("{expected}\n"))
    };
    answer(key_text);
    fs::remove_file(&key).expect("the key exists");
    answer("none");
    host.stop();
}

#[test(wide("real time"))]
fn suggested_commands_are_quoted_and_keep_the_cluster() {
    let host = Host::new();
    let key = host.room().join("my $key");
    let out = || host.zhit(&["keygen", "--out"]).arg(&key).run();
    out().code(0);
    out().code(2).says(&format!("keygen -y --key '{}'", key.display()));
    fs::set_permissions(&key, fs::Permissions::from_mode(0o644)).expect("a mode");
    let shown = host.zhit(&["keygen", "-y", "--key"]).arg(&key).run();
    shown.code(2).says(&format!("chmod o= '{}'", key.display()));
    let mut broker = host.zhit(&["broker", "--cluster", "test"]).start();
    broker.wait_for_stderr("serves");
    let ping = host.zhit(&["ping", "--cluster", "test", "--wait-ready", AMPLE]).run();
    ping.says("zhit --cluster test worker");
    broker.end_by(rustix::process::Signal::TERM).code(0);
}
