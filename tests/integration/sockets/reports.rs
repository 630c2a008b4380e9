//! Reports about servers that crash or hang. Tests of their stack traces need gdb, so they are in `tests/system`.

use std::assert_matches;
use std::fs;

use support::host::{AMPLE, Host, eventually};
use support::reports::{report_in, site, stop, wait_for_text};
use support::site::{Reply, SocketHost, server, text};

#[test]
fn a_server_can_forbid_its_core_file() {
    let site = site("1", "ulimit -c 0;");
    let lost = site.host.client(&["--label", "/order/7", "k"]).run().code(6);
    // With a debugger, the stacks come from the process.
    let report = report_in(&lost.stderr);
    let text = eventually("the end of the report", || {
        let text = fs::read_to_string(&report).ok();
        text.filter(|text| text.contains("Stacks are missing: ") || text.contains("The thread that crashed:"))
    });
    assert!(text.contains(": /order/7\n"), "{text}");
    let files = fs::read_dir(site.host.room()).expect("a directory");
    let names: Vec<_> = files.map(|file| file.expect("a file").file_name()).collect();
    let has_core = names.iter().any(|name| name.to_string_lossy().contains("core"));
    assert!(!has_core, "{names:?}");
    stop(site);
}

#[test(wide("real time"))]
fn a_crash_after_the_last_request_is_traced_to_its_caller() {
    let mut site = site("1", "");
    let pid = text(site.connect().ask(b"i"));
    let mut caller = site.connect();
    caller.ask(b"K");
    drop(caller);
    let ended = format!("the server (pid {pid}) has ended (signal 6): SIGABRT; see the report");
    site.host.worker().wait_for_stderr(&ended);
    let report = site.host.runtime_dir().join(format!("crashes/w1-{pid}.zhit.txt"));
    // The list of Hits ends with an empty line.
    let report = wait_for_text(&report, "\n\n");
    // Match only part of the line, because its wording depends on a race: if the worker notices the exit first, the
    // slot still has the Hit.
    assert!(report.contains(" after request 1 of Hit"), "{report}");
    stop(site);
}

/// A thread that hangs in one request does not receive the later ones, so the report must name the earlier request.
#[test(wide("real time"))]
fn a_hung_request_is_named_even_if_the_caller_has_sent_later_ones() {
    let host = Host::serving(1, &["--grace", "5s", "--server", "--", server()]);
    let site = SocketHost::of(host, &["--timeout", AMPLE]);
    let mut caller = site.connect();
    assert!(text(caller.ask(b"t")).ends_with("request 1"));
    assert_matches!(caller.ask(b"h"), Reply::Failed(124, _));
    assert_matches!(caller.ask(b"t"), Reply::Failed(124, _));
    let slot = eventually("the hung request", || {
        let ended = site.host.zhit(&["ping", "--format", "json", "alpha/w1/1"]).run();
        Some(ended.text()).filter(|text| text.contains(r#""state":"runs""#))
    });
    assert!(slot.contains(r#""seq":2,"#), "{slot}");
    let over = caller.over();
    let report = wait_for_text(&report_in(&over.text), "hangs\n");
    assert!(report.contains("Slot w1/1 runs request 2 of Hit"), "{report}");
    assert!(!report.contains("crashed here"), "{report}");
    eventually("two deadlines and a hang", || {
        let worker = site.host.pong_now()?.workers.pop()?;
        let history = worker.processes.history?;
        ((worker.work?.deadlines, history.hangs, history.crashes) == (2, 1, 0)).then_some(())
    });
    stop(site);
}

/// The report about a killed process is written after its slot has moved on to the next Hit.
#[test(wide("real time"))]
fn a_hung_hit_is_named_even_if_its_slot_has_started_the_next() {
    let script = r#"ulimit -S -c 0; exec "$0""#;
    let host = Host::serving(1, &["--processes", "1", "--server", "--", "sh", "-c", script, server()]);
    let pid = host.client(&["i"]).run().code(0).text();
    let hung = host.client(&["--label", "/hung", "--timeout", "2s", "h"]).start();
    eventually("the hung request", || {
        let hits = host.zhit(&["ping", "--hits"]).run().text();
        hits.contains("/hung").then_some(())
    });
    let next = host.client(&["--label", "/next", "--wait", "1m", "i"]).start();
    hung.wait().code(124);
    next.wait().code(0);
    let report = host.runtime_dir().join(format!("crashes/w1-{}.zhit.txt", pid.trim()));
    let report = wait_for_text(&report, "\n\n");
    let hits: Vec<_> = report.lines().filter(|line| line.starts_with("Slot ")).collect();
    assert_matches!(hits[..], [hit] if hit.starts_with("Slot w1/1 runs request 1 ") && hit.ends_with(": /hung"),
        "{report}");
    host.stop();
}

/// The output may contain a stack trace, for example from `AddressSanitizer`.
#[test]
fn the_report_about_a_server_that_exits_has_its_last_output() {
    let site = site("1", "");
    let mut caller = site.connect();
    caller.ask(b"lof the licence");
    caller.send(b"x");
    let over = caller.over();
    assert!(over.text.contains("has ended (exit 3)"), "{over:?}");
    let report = wait_for_text(&report_in(&over.text), "There are no stacks");
    assert!(report.contains("Slot w1/1 runs request 2 of Hit"), "{report}");
    assert!(report.contains("\nline of the licence\n"), "{report}");
    stop(site);
}

#[test(wide("CPU time"))]
fn a_hang_after_the_last_request_is_traced_to_its_caller() {
    let mut site = site("1", "");
    let mut caller = site.connect();
    let pid = text(caller.ask(b"i"));
    caller.ask(b"H");
    drop(caller);
    site.host.worker().wait_for_stderr("see the report");
    let report = site.host.runtime_dir().join(format!("crashes/w1-{pid}.zhit.txt"));
    wait_for_text(&report, "Slot w1/1 ends after request 2 of Hit");
    stop(site);
}

/// This can happen when the disk is full.
#[test]
fn the_log_has_the_start_of_a_report_that_cannot_be_written() {
    let mut site = site("1", "");
    let mut caller = site.connect();
    let pid = text(caller.ask(b"i"));
    let report = format!("crashes/w1-{pid}.zhit.txt");
    fs::create_dir_all(site.host.runtime_dir().join(&report)).expect("a directory");
    caller.send(b"k");
    site.host.worker().wait_for_stderr(&format!("{report}: Is a directory"));
    site.host.worker().wait_for_stderr("Slot w1/1 runs request 2 of Hit");
    stop(site);
}

#[test]
fn the_command_in_a_report_is_quoted_for_the_shell() {
    let mut host = Host::new();
    let records = host.room().join("my $records");
    let records = records.to_str().expect("a path");
    let script = r#"ulimit -S -c 0; exec "$0""#;
    host.start_worker(&[
        "--record-failed",
        records,
        "--server",
        "--",
        "sh",
        "-c",
        script,
        server(),
    ]);
    host.wait_for_slots(1);
    let lost = host.client(&["k"]).run().code(6);
    wait_for_text(&report_in(&lost.stderr), &format!("--replay '{records}/w1."));
    host.stop();
}

#[test]
fn the_output_of_a_server_cannot_forge_a_line_of_the_log() {
    let script = r#"printf 'a\rb\0c\342\200\256d\n'; exec "$0""#;
    let mut host = Host::serving(1, &["--server", "--", "sh", "-c", script, server()]);
    host.worker().wait_for_stderr(r": a\rb\x00c\u{202e}d");
    host.stop();
}
