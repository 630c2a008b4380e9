//! Servers under a real debugger.

use std::fs;

use harness::Test;
use serde_json::Value;
use support::host::{AMPLE, Host, eventually};
use support::site::{SocketHost, server, text};

use crate::test;

pub(crate) fn trials() -> Vec<Test> {
    // Attaching needs root: ordinary users may trace only their own children (/proc/sys/kernel/yama/ptrace_scope).
    vec![
        test(
            &["gdb", "root"],
            a_caller_keeps_its_server_while_the_server_is_at_a_breakpoint,
        ),
        test(&["gdb", "root"], a_broadcast_names_a_server_that_a_debugger_holds),
        test(&["gdb"], a_server_started_by_gdb_shows_where_it_hangs),
    ]
}

/// Covers both a Hit on its own thread and, with `ALONE`, a Hit on the main thread.
fn a_server_started_by_gdb_shows_where_it_hangs() {
    for variable in ["", "ALONE=1"] {
        let gdb = format!("exec env DEBUGINFOD_URLS= {variable} gdb -nx -batch -ex run -ex backtrace \"$0\"");
        let worker = [
            "--grace",
            "1s",
            "--processes",
            "1",
            "--server",
            "--",
            "sh",
            "-c",
            &gdb,
            server(),
        ];
        let mut site = SocketHost::of(Host::serving(1, &worker), &[]);
        let mut caller = site.connect();
        caller.send(b"h");
        site.host.worker().wait_for_stderr(": hangs");
        drop(caller);
        site.host.worker().wait_for_stderr(" in call (");
        site.host
            .worker()
            .wait_for_stderr("was killed, because it did not end its Hit in time");
        assert!(text(site.connect().ask(b"t")).ends_with("request 1"));
        site.stop();
    }
}

/// The server stays at the breakpoint for longer than the caller's deadline, if any, plus the grace period.
fn a_caller_keeps_its_server_while_the_server_is_at_a_breakpoint() {
    for listener in [&["--timeout", AMPLE][..], &[]] {
        stop_at_a_breakpoint(listener);
    }
}

fn stop_at_a_breakpoint(listener: &[&str]) {
    let mut site = SocketHost::with_short_grace(4, &[], listener);
    let pid = text(site.connect().ask(b"i"));
    let wait = format!(
        "shell until [ -e {}/go ]; do sleep 0.05; done",
        site.host.room().display()
    );
    let commands = ["break own_pid", "shell echo attached >&2", "continue", &wait, "detach"];
    let commands = commands.iter().flat_map(|command| ["-ex", *command]);
    let arguments: Vec<&str> = ["-nx", "-batch", "-p", &pid].into_iter().chain(commands).collect();
    let mut gdb = site.host.run_program("gdb", &arguments).start();
    gdb.wait_for_stderr("attached");
    eventually("a server that goes on", || {
        let status = fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
        (!status.contains("State:\tt")).then_some(())
    });
    // The server calls `own_pid` for this request.
    let mut caller = site.connect();
    caller.send(b"i");
    assert_eq!(caller.progress(), (0, 0, "held by a debugger".to_owned()));
    assert_ne!(text(site.connect().ask(b"i")), pid, "a new Hit gets another server");
    eventually(
        "a request that is older than its deadline and the grace together",
        || {
            let hits = site.host.zhit(&["ping", "--hits", "--format", "json"]).run().text();
            let is_old = |line| serde_json::from_str::<Value>(line).expect("JSON")["elapsed_ms"].as_u64() > Some(3_000);
            hits.lines().any(is_old).then_some(())
        },
    );
    site.host.make_file("go");
    assert_eq!(text(caller.reply()), pid);
    gdb.wait().code(0);
    drop(caller);
    site.host
        .worker()
        .wait_for_stderr(&format!("the server (pid {pid}) has ended"));
    site.stop();
}

fn a_broadcast_names_a_server_that_a_debugger_holds() {
    let worker = ["--broadcast-to-server", "--patience", "1s"];
    let site = SocketHost::new(1, &worker, &[]);
    let pid = text(site.connect().ask(b"i"));
    let wait = format!(
        "shell echo attached >&2; until [ -e {}/go ]; do sleep 0.05; done",
        site.host.room().display()
    );
    let mut gdb = site
        .host
        .run_program("gdb", &["-nx", "-batch", "-p", &pid, "-ex", &wait])
        .start();
    gdb.wait_for_stderr("attached");
    let broadcast = || site.host.zhit(&["broadcast", "i"]).run();
    let held =
        format!("alpha/w1 held: the server (pid {pid}) is held by a debugger\nthe command may still run on alpha/w1");
    broadcast().code(3).says(&held).says("\nexpected 1 = 0 ok + 1 held in ");
    site.host.make_file("go");
    gdb.wait().code(0);
    eventually("the server's answer", || {
        broadcast().text().contains(&pid).then_some(())
    });
    site.stop();
}
