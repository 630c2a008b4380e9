//! What a worker reports about its requests: the totals, and one line per request in the access log.

use std::assert_matches;
use std::collections::BTreeSet;
use std::fs;
use std::os::unix::net::UnixListener;
use std::path::{Path, PathBuf};

use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use support::host::{AMPLE, Host, Start, eventually};
use support::manual::json_objects;
use support::site::{Reply, SocketHost, compile, server, text};
use zhit::cli;
use zhit_core::protocol::limits::REQUEST_MICROS;
use zhit_core::protocol::message::Work;

/// Starts a host whose worker writes an access log, and returns it with the log's path.
fn with_log(worker: &[&str]) -> (Host, PathBuf) {
    let mut host = Host::new();
    let log = host.room().join("access.log");
    host.start_broker(&[]);
    host.start_worker(&[&["--access-log", &log.to_string_lossy()], worker].concat());
    host.wait_for_slots(1);
    (host, log)
}

/// Waits until the log's lines satisfy `holds`, and returns them. Also checks that the man page documents all their
/// keys.
#[track_caller]
fn lines(log: &Path, holds: impl Fn(&[Value]) -> bool) -> Vec<Value> {
    let lines = eventually("the lines of the access log", || {
        let text = fs::read_to_string(log).ok()?;
        let lines: Vec<Value> = text
            .lines()
            .map(|line| serde_json::from_str(line).expect("JSON"))
            .collect();
        holds(&lines).then_some(lines)
    });
    let documented = json_objects("worker").flat_map(|(_, text)| cli::pairs(text));
    let documented: BTreeSet<_> = documented.flat_map(|(keys, _)| keys.split(", ")).collect();
    for key in lines.iter().filter_map(Value::as_object).flat_map(|line| line.keys()) {
        assert!(documented.contains(&**key), "{key}");
    }
    lines
}

/// Waits until the only worker has finished `hits` Hits, and returns its totals.
fn work_after(host: &Host, hits: u64) -> Work {
    eventually("the totals", || {
        let work = host.pong_now()?.workers.first()?.work.clone()?;
        (work.hits == hits).then_some(work)
    })
}

#[test(wide("CPU time"))]
fn totals_outlive_the_broker() {
    let mut host = Host::serving(
        2,
        &["--", "sh", "-c", "read text; echo \"$text\"; test \"$text\" != no"],
    );
    host.client(&["--no-fail-fast", "yes", "no", "yes"]).run().code(1);
    let work = work_after(&host, 1);
    assert_eq!((work.requests, work.failed), (3, 1));
    assert_eq!((work.bytes_in, work.bytes_out), (8, 11));
    assert_eq!(work.times.iter().sum::<u64>(), 3);
    assert!(work.micros > 0);
    host.take_broker().end_by(Signal::KILL);
    assert_eq!(work_after(&host, 1), work);
    host.stop();
}

/// The `--open` command has already exited when another command uses its Hit.
#[test(wide("real time"))]
fn the_access_log_does_not_attribute_a_later_clients_request_to_the_first_client() {
    let (host, log) = with_log(&["--builtin", "echo"]);
    let name = host.client(&["--open"]).run().code(0).text();
    host.client(&["--hit", name.trim_end(), "hello"]).run().code(0);
    let line = &lines(&log, |lines| lines.len() == 1)[0];
    assert_eq!(
        (&line["bytes_in"], ["user", "program", "pid"].map(|key| line.get(key))),
        (&5.into(), [None; 3])
    );
    host.stop();
}

/// The server answers the first requests directly, on the lent connection. Then the client sends two at once, which
/// makes the server give the connection back, so the rest go through the worker.
#[test(wide("CPU time"))]
fn each_request_counts_once_on_either_route() {
    let site = SocketHost::new(1, &[], &[]);
    let mut client = site.connect();
    for _ in 0..100 {
        assert_eq!(text(client.ask(b"12345")), "5 bytes");
    }
    assert_matches!(client.ask(b"f"), Reply::Failed(..));
    client.write_raw(b"E\0\0\0\x012E\0\0\0\x012");
    assert_eq!([client.reply(), client.reply()].map(text), ["1 bytes", "1 bytes"]);
    assert_matches!(client.ask(b"f"), Reply::Failed(..));
    drop(client);
    let work = work_after(&site.host, 1);
    assert_eq!((work.requests, work.failed), (104, 2));
    assert_eq!((work.bytes_in, work.bytes_out), (504, 102 * 7), "only replies count");
    assert_eq!(work.times.iter().sum::<u64>(), 104);
    site.stop();
}

#[test(wide("CPU time"))]
fn a_server_and_its_worker_put_a_duration_in_the_same_histogram_bucket() {
    let program = compile("cc", "tests/integration/times.c", &[]);
    for (step, most) in REQUEST_MICROS.into_iter().enumerate() {
        let words = [most.to_string(), (most + 1).to_string()];
        let steps = Start::new(&program, &[&words[0], &words[1]]).run();
        steps.code(0).wrote(&format!("{step}\n{}\n", step + 1));
    }
}

#[test]
fn the_access_log_has_a_line_for_each_request() {
    let script = "read text; echo \"$text\"; echo one >&2; echo two >&2; test \"$text\" != no";
    let (mut host, log) = with_log(&["--", "sh", "-c", script]);
    host.client(&["--label", "/a \"b\"", "yes", "no"]).run().code(1);
    let all = lines(&log, |lines| lines.len() == 2);
    let [yes, no] = &all[..] else { unreachable!() };
    assert_eq!(
        (&yes["seq"], &yes["status"], &yes["bytes_in"], &yes["bytes_out"]),
        (&1.into(), &"ok".into(), &3.into(), &12.into())
    );
    assert_eq!(
        (&yes["slot"], &yes["pool"], &yes["program"]),
        (&"alpha/w1/1".into(), &"default".into(), &"zhit".into())
    );
    assert_eq!(
        (&yes["label"], &yes["hit"], yes.get("stderr")),
        (&"/a \"b\"".into(), &no["hit"], None)
    );
    assert!(
        yes["user"].is_string() && yes["pid"].is_u64() && yes["work_ms"].as_f64() > Some(0.0),
        "{yes}"
    );
    assert_eq!((&no["status"], &no["stderr"]), (&"exit 1".into(), &"one\ntwo".into()));
    host.worker()
        .wait_for_stderr("request 2 has failed: sh: exit 1: one\\ntwo");

    // Rotate the log the way logrotate does.
    let old = log.with_extension("1");
    fs::rename(&log, &old).expect("cannot rename the log");
    host.client(&["again"]).run().code(0);
    assert_eq!(lines(&log, |lines| lines.len() == 1)[0]["bytes_in"], 5);
    assert_eq!(lines(&old, |_| true).len(), 2);
    host.stop();
}

#[test(wide("CPU time"))]
fn the_access_log_includes_requests_that_bypass_the_worker() {
    let (host, log) = with_log(&["--server", "--", server()]);
    let site = SocketHost::of(host, &[]);
    let mut client = site.connect();
    assert_matches!(client.ask(b"f"), Reply::Failed(..));
    let first = &lines(&log, |lines| lines.len() == 1)[0];
    assert_eq!(
        (&first["seq"], &first["status"], &first["bytes_in"]),
        (&1.into(), &"failed with code 70000".into(), &1.into())
    );
    for _ in 0..200 {
        assert_eq!(text(client.ask(b"12345")), "5 bytes");
    }
    let counted = |lines: &[Value]| {
        let missing = lines.iter().filter_map(|line| line["missing"].as_u64()).sum::<u64>();
        missing + lines.iter().filter(|line| line["seq"].is_u64()).count() as u64
    };
    lines(&log, |lines| counted(lines) == 201);

    // The server dies during a request.
    let pid = text(client.ask(b"i"))
        .parse()
        .ok()
        .and_then(Pid::from_raw)
        .expect("a process id");
    client.send(b"c");
    eventually("the request", || {
        let ping = site.host.zhit(&["ping", "alpha/w1/1"]).run().code(0).text();
        ping.contains("  runs  ").then_some(())
    });
    kill_process(pid, Signal::KILL).expect("a running server");
    assert_eq!(client.over().maybe, 203);
    let all = lines(&log, |lines| lines.iter().any(|line| line["status"] == "lost"));
    let lost = all.last().expect("a line");
    assert_eq!((&lost["seq"], counted(&all)), (&203.into(), 203));
    assert!(
        lost["server_since"].is_string() && lost["server_since"] == first["server_since"],
        "{lost}"
    );
    drop(client);
    site.stop();
}

/// One Hit occupies the only slot without sending a request, and a second client times out waiting for it.
#[test(wide("real time"))]
fn the_access_log_includes_clients_that_run_nothing() {
    let (host, log) = with_log(&["--builtin", "echo"]);
    let name = host.client(&["--open"]).run().code(0).text();
    host.client(&["--label", "/late", "--wait", AMPLE, "x"]).run().code(5);
    host.client(&["--close", name.trim_end()]).run().code(0);
    let all = lines(&log, |lines| lines.len() == 2);
    let (late, unused): (Vec<&Value>, _) = all.iter().partition(|line| line["label"] == "/late");
    assert_eq!((&late[0]["status"], late[0].get("hit")), (&"no slot".into(), None));
    // The wait can be shorter than `--wait`, because the broker only measures from when the request reaches it.
    assert!(late[0]["wait_ms"].as_f64() > Some(0.0), "{late:?}");
    assert_eq!((unused[0].get("status"), unused[0].get("seq")), (None, None));
    assert!(unused[0]["hit"].is_string(), "{unused:?}");
    host.stop();
}

/// A killed worker cannot log its lost Hits itself.
#[test(wide("CPU time"))]
fn the_next_worker_logs_the_hits_of_a_killed_one() {
    let script = [
        "--",
        "sh",
        "-c",
        "read text; echo > \"$ROOM/$text\"; [ $text = a ] || sleep 1000",
    ];
    let (mut host, log) = with_log(&script);
    let client = host.client(&["--label", "/orders", "a", "b"]).start();
    host.wait_for_file("b");
    lines(&log, |lines| lines.len() == 1);
    host.take_worker().end_by(Signal::KILL);
    client.wait().code(6);
    for _ in 0..2 {
        host.start_worker(&[&["--access-log", &log.to_string_lossy()], &script[..]].concat());
    }
    host.wait_for_slots(2);
    host.client(&["a"]).run().code(0);
    let all = lines(&log, |lines| lines.len() == 3);
    let lost: Vec<&Value> = all.iter().filter(|line| line["status"] == "lost").collect();
    assert_eq!(
        (lost.len(), &lost[0]["seq"], &lost[0]["label"], &lost[0]["slot"]),
        (1, &2.into(), &"/orders".into(), &"alpha/w1/1".into())
    );
    assert_eq!(lost[0]["hit"], all[0]["hit"]);
    host.stop();
}

/// A symlink to `/dev/full` simulates a full disk.
#[test(wide("real time"))]
fn a_full_disk_only_loses_log_lines_and_the_log_later_says_how_many() {
    let mut host = Host::new();
    let log = host.room().join("access.log");
    std::os::unix::fs::symlink("/dev/full", &log).expect("cannot create a link");
    host.start_broker(&[]);
    host.start_worker(&["--access-log", &log.to_string_lossy(), "--builtin", "echo"]);
    host.wait_for_slots(1);
    host.client(&["a", "b"]).run().code(0).wrote("a\nb\n");
    host.worker().wait_for_stderr("cannot write the access log");
    fs::remove_file(&log).expect("cannot remove the link");
    let all = lines(&log, |lines| !lines.is_empty());
    assert_eq!((all.len(), &all[0]["missing"]), (1, &2.into()));
    host.client(&["c"]).run().code(0);
    lines(&log, |lines| lines.len() == 2);
    host.stop();
}

/// In a systemd service, `/dev/stderr` is a socket. Unlike a pipe, which may get a reader later, a socket can never be
/// opened as a file.
#[test]
fn a_worker_refuses_a_socket_as_its_access_log() {
    let host = Host::new();
    let socket = host.room().join("log");
    let _listener = UnixListener::bind(&socket).expect("cannot create a socket");
    let worker = host.zhit(&["worker", "--access-log", &socket.to_string_lossy(), "--builtin", "echo"]);
    worker.run().code(2).says("cannot write the access log");
}

#[test]
fn requests_are_served_even_if_nothing_reads_the_access_log() {
    let mut host = Host::new();
    host.start_broker(&[]);
    let worker = host
        .zhit(&["worker", "--access-log", "-", "--builtin", "echo"])
        .close_stdout()
        .start();
    host.add_worker(worker).wait_for_stderr("serves pool");
    host.client(&["a"]).run().code(0).wrote("a\n");
    host.worker().wait_for_stderr("cannot write the access log");
    host.client(&["b"]).run().code(0).wrote("b\n");
    host.stop();
}
