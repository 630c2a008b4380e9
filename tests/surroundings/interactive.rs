//! Runs each interactive program with the flags that the table in `docs/shell.md` gives for it.

use harness::Test;
use serde_json::Value;

use crate::documents::bash;
use crate::postgres::Server;
use crate::support::host::{Host, eventually};
use crate::{named, test};

const MANUAL: &str = include_str!("../../docs/shell.md");

/// A program; requests with an empty reply, with an error, with several lines that need the first request, and without an end; the lines.
type Case = (&'static str, [&'static str; 4], &'static str);

const CASES: [Case; 9] = [
    (
        "sqlite3",
        [
            "create table t as select 1 union select 2",
            "select * from u;",
            "select * from t",
            "select 'open",
        ],
        "1\n2\n",
    ),
    (
        "psql",
        [
            "create temp table t as values (1), (2)",
            "select * from u;",
            "select * from t",
            "select pg_sleep(3)",
        ],
        "1\n2\n",
    ),
    ("bc", ["x = 2", "1 / 0", "1; x", "/* open"], "1\n2\n"),
    ("bash", ["x=2", "false", "seq $x", "cat"], "1\n2\n"),
    (
        "python3",
        ["x = 2", "1 / 0", "for i in 1, x:\n    print(i)", "\"\"\"open"],
        "1\n2\n",
    ),
    (
        "tclsh",
        ["set x 2", "nothing", "puts 1; puts $x", "puts {open"],
        "1\n2\n",
    ),
    (
        "gnuplot",
        ["x = 2", "nothing", "print 1; print x", "pause 1000"],
        "1\n2\n",
    ),
    (
        "gdb",
        ["set $x = 2", "nothing", "p 1\np $x", "if 1"],
        "$1 = 1\n$2 = 2\n",
    ),
    (
        "exiftool",
        [
            "-Artist\n/bin/sh",
            "/none",
            "-s3\n-FileName\n-Directory\n/bin/sh",
            "-if\nsleep 1000\n/bin/sh",
        ],
        "sh\n/bin\n",
    ),
];

pub(crate) fn trials() -> Vec<Test> {
    let programs = CASES.map(|case| {
        let needs: Vec<&str> = (case.0 == "psql")
            .then_some("postgres")
            .into_iter()
            .chain([case.0])
            .collect();
        named(format!("interactive::{}", case.0), &needs, move || {
            works_as_the_table_says(case);
        })
    });
    let others = [
        test(&["gnuplot"], a_png_arrives_unchanged),
        test(&["sqlite3"], an_echo_does_not_end_the_reply),
        test(&["bash"], a_backslash_or_a_trace_does_not_capture_the_mark),
        test(&["bc"], a_long_line_does_not_split_the_mark),
        test(&["gdb"], an_empty_line_does_not_repeat_the_end_command),
    ];
    programs.into_iter().chain(others).collect()
}

/// A host whose worker runs this program of the table.
fn serving(program: &str, variables: &str) -> Host {
    let start = format!("| {program} | `");
    let row = MANUAL
        .lines()
        .find_map(|line| line.strip_prefix(&start)?.strip_suffix("` |"));
    let line = format!(
        "cd \"$ROOM\"; {variables} exec zhit worker --grace 100ms --fail-on-stderr {}",
        row.expect("a row")
    );
    let mut host = Host::new();
    let worker = host.run_program("bash", &["-c", &line]).start();
    host.add_worker(worker);
    host.wait_for_slots(1);
    host
}

fn works_as_the_table_says((program, [empty, error, long, endless], lines): Case) {
    let room = tempfile::tempdir().expect("a directory");
    let database = (program == "psql").then(|| Server::start(room.path()));
    let host = serving(
        program,
        &format!(
            "DEBUGINFOD_URLS= PGUSER=zhit PGDATABASE=postgres PGHOST='{}'",
            room.path().display()
        ),
    );
    if database.is_some() {
        eventually("the database", || {
            (host.client(&["select 1"]).run().code == 0).then_some(())
        });
    }
    let ended = host.patient_client(&["--json", "--", empty, error, long]).run().code(1);
    let replies: Vec<Value> = ended
        .text()
        .lines()
        .map(|line| serde_json::from_str(line).expect("JSON"))
        .collect();
    let results: Vec<_> = replies
        .iter()
        .map(|reply| (reply["status"] == "ok", reply["body"].as_str()))
        .collect();
    assert_eq!(
        results,
        [(true, Some("")), (false, Some("")), (true, Some(lines))],
        "{}",
        ended.stderr
    );
    host.client(&["--timeout", "1s", "--", endless]).run().code(124);
    host.stop();
}

fn a_png_arrives_unchanged() {
    let host = serving("gnuplot", "");
    let script = "echo 'set term png; plot sin(x)' >plot; gnuplot plot >wanted; zhit client <plot | cmp - wanted && head -c 4 wanted";
    assert_eq!(bash(&host, script).code(0).stdout, b"\x89PNG");
    host.stop();
}

fn a_backslash_or_a_trace_does_not_capture_the_mark() {
    let host = serving("bash", "");
    host.patient_client(&["echo a \\"]).run().code(0).wrote("a\n");
    let requests = ["exec 2>&1; set -x", "set +x", "echo b"];
    let text = host.patient_client(&requests).run().code(0).text();
    assert!(text.ends_with("\n+ set +x\nb\n"), "{text}");
    host.stop();
}

fn a_long_line_does_not_split_the_mark() {
    let host = serving("bc", "");
    let wanted = format!("1{}\n", "0".repeat(60));
    host.patient_client(&["print 10^60"]).run().code(0).wrote(&wanted);
    host.stop();
}

fn an_echo_does_not_end_the_reply() {
    let host = serving("sqlite3", "");
    let text = host
        .patient_client(&[".echo on", "select 6 * 7", ".echo off", "select 1"])
        .run()
        .code(0)
        .text();
    assert!(text.contains("\n42\n") && text.ends_with("\n1\n"), "{text}");
    host.stop();
}

fn an_empty_line_does_not_repeat_the_end_command() {
    let host = serving("gdb", "DEBUGINFOD_URLS=");
    let text = host.patient_client(&["p 1", ""]).run().code(0).text();
    assert_eq!(text, "$1 = 1\n$2 = 1\n");
    host.stop();
}
