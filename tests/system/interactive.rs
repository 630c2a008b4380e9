//! Runs each interactive program with the flags that the table in `docs/programs.md` gives for it.

use harness::Test;
use serde_json::Value;
use support::host::{AMPLE, Host, NEVER, eventually};

use crate::documents::bash;
use crate::postgres::Server;
use crate::{name_of, named, test};

const MANUAL: &str = include_str!("../../docs/programs.md");

/// A program, four requests, and the expected reply to the third request. The first request has an empty reply, the
/// second fails, the third prints several lines using what the first one defined, and the fourth never finishes.
type Case = (&'static str, [&'static str; 4], &'static str);

const CASES: [Case; 10] = [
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
    ("R", ["x <- 2", "nothing", "1; x", "Sys.sleep(1000)"], "[1] 1\n[1] 2\n"),
    (
        "gnuplot",
        ["x = 2", "nothing", "print 1; print x", "pause 1000"],
        "1\n2\n",
    ),
    (
        "gdb",
        ["set $x = 2", "nothing", "echo 1\\n\nprintf \"%d\\n\", $x", "if 1"],
        "1\n2\n",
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

/// The programs that exit at their first error, so that the database rolls back.
const DATABASES: [&str; 2] = ["sqlite3", "psql"];

/// Programs whose recipe tells a warning from an error, each with a request that only warns.
const WARNINGS: [(&str, &str); 5] = [
    ("psql", "drop table if exists nothing"),
    ("bash", "echo careful >&2"),
    ("python3", "import warnings; warnings.warn('careful')"),
    ("R", "warning('careful')"),
    ("gnuplot", "show grid"),
];

/// A program, the tool that it needs, and the requests of one Hit, each with text that its reply must contain.
type Session = (&'static str, &'static str, &'static [(&'static str, &'static str)]);

/// The programs that report errors in their replies or keep no variables.
const SESSIONS: [Session; 8] = [
    (
        "z3",
        "z3",
        &[
            ("(declare-const x Int) (assert (= (* 2 x) 42)) (check-sat)", "sat"),
            ("(assert y)", "(error"),
            ("(eval x)", "21"),
        ],
    ),
    (
        "Ghostscript",
        "gs",
        &[("/x 21 def x =", "21"), ("nothing", "/undefined"), ("x 2 mul =", "42")],
    ),
    (
        "Node",
        "node",
        &[("let x = 21; x", "21"), ("nothing", "ReferenceError"), ("x * 2", "42")],
    ),
    (
        "jshell",
        "jshell",
        &[
            ("int x = 21", ""),
            ("int f() {\n  return 2 * x;\n}", ""),
            ("System.out.println(f())", "42"),
        ],
    ),
    (
        "PlantUML",
        "plantuml",
        &[
            ("@startuml\nAnn -> Bob\n@enduml", ">Ann<"),
            ("@startuml\nalt ok\nCy -> Dee\nEND\n@enduml", "</svg>"),
        ],
    ),
    ("hunspell", "hunspell", &[("^helo", "hello"), ("^world", "*")]),
    (
        "Stockfish",
        "/usr/games/stockfish",
        &[
            ("position startpos moves f2f3 e7e5 g2g4\ngo depth 12", "bestmove d8h4"),
            ("d", "Fen: rnbqkbnr/pppp1ppp"),
        ],
    ),
    (
        "git cat-file",
        "git",
        &[("HEAD", "\n\nfirst\n"), ("HEAD:none", "HEAD:none missing")],
    ),
];

/// Programs that survive `--interrupt`, each with three requests: one sets a variable, one never finishes, and one
/// prints 42.
const INTERRUPTS: [(&str, [&str; 3]); 4] = [
    ("python3", ["x = 42", "while True: pass", "x"]),
    ("gdb", ["set $x = 42", "while 1\nset $y = 1\nend", "output $x"]),
    (
        "z3",
        [
            "(define-const x Int 42) (declare-const a Int) (declare-const b Int) (declare-const c Int)",
            "(assert (= (+ (* a a a) (* b b b) (* c c c)) 114)) (check-sat)",
            "(simplify x)",
        ],
    ),
    ("bash", ["x=42", "sleep 1000", "echo $x"]),
];

/// These programs take a long time to install, and the other programs cover the same flags.
const LARGE_PROGRAMS: [&str; 3] = ["R", "plantuml", "/usr/games/stockfish"];

fn in_tier_of(program: &str, test: Test) -> Test {
    if LARGE_PROGRAMS.contains(&program) {
        test.release("large programs")
    } else {
        test
    }
}

pub(crate) fn trials() -> Vec<Test> {
    let programs = CASES.map(|case| {
        let needs: Vec<&str> = (case.0 == "psql")
            .then_some("postgres")
            .into_iter()
            .chain([case.0])
            .collect();
        let test = named(format!("interactive::{}", case.0), &needs, move || {
            works_as_the_table_says(case);
        });
        in_tier_of(case.0, test)
    });
    let sessions = SESSIONS.map(|session| {
        let name = format!("interactive::{}", name_of(session.0));
        let test = named(name, &[session.1], move || answers_each_request(session));
        in_tier_of(session.1, test)
    });
    let interrupts = INTERRUPTS.map(|(program, [first, endless, last])| {
        let name = format!("interactive::{program}_survives_an_interrupt");
        let test = named(name, &[program], move || {
            survives_an_interrupt(program, first, endless, last);
        });
        in_tier_of(program, test)
    });
    let others = [
        test(&["exiftool"], exiftool_reports_a_missing_file_by_its_status),
        test(&["node"], a_multiline_function_adds_no_prompts_to_the_reply),
        test(&["postgres", "psql"], an_open_transaction_does_not_reach_the_next_hit),
        test(&["sqlite3"], a_failed_statement_stops_the_rest_of_its_request),
        test(&["gnuplot"], a_png_arrives_unchanged),
        test(&["sqlite3"], an_echo_does_not_end_the_reply),
        test(&["bash"], a_backslash_or_a_trace_does_not_capture_the_mark),
        test(&["bc"], a_long_line_does_not_split_the_mark),
        test(&["gdb"], an_empty_line_does_not_repeat_the_end_command),
    ];
    programs
        .into_iter()
        .chain(sessions)
        .chain(interrupts)
        .chain(others)
        .collect()
}

/// Starts a host whose worker runs this program with the flags from the manual's table.
fn serving(program: &str, variables: &str) -> Host {
    serving_with(program, variables, "")
}

/// Like [`serving`], with other flags. `prefix` may contain shell commands as well as variables.
fn serving_with(program: &str, prefix: &str, flags: &str) -> Host {
    let start = format!("| {program} | `");
    let row = MANUAL
        .lines()
        .find_map(|line| line.strip_prefix(&start)?.strip_suffix("` |"));
    let line = format!(
        "cd \"$ROOM\"; {prefix} exec zhit worker {flags} {}",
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
    let key = host.patient_client(&["--open"]).run().code(0).text();
    let ask = |request: &str| host.client(&["--hit", key.trim(), "--", request]).run();
    assert_eq!(ask(empty).code(0).text().trim(), "");
    if let Some((_, request)) = WARNINGS.iter().find(|(name, _)| *name == program) {
        assert_ne!(ask(request).code(0).stderr, "");
    }
    ask(long).code(0).wrote(lines);
    assert_eq!(ask(error).code(1).text().trim(), "");
    if DATABASES.contains(&program) {
        ask(long).code(6);
    } else {
        ask(long).code(0).wrote(lines);
        host.client(&["--close", key.trim()]).run().code(0);
    }
    host.client(&["--timeout", "1s", "--", endless]).run().code(124);
    host.stop();
}

fn answers_each_request((program, tool, exchanges): Session) {
    let repository = "git init -q; git -c user.name=a -c user.email=a@example.com commit -q --allow-empty -m first;";
    let host = serving(program, if tool == "git" { repository } else { "" });
    let mut arguments = vec!["--json"];
    arguments.extend(exchanges.iter().map(|(request, _)| request));
    let text = host.patient_client(&arguments).run().code(0).text();
    assert_eq!(text.lines().count(), exchanges.len(), "{text}");
    for (line, (request, part)) in text.lines().zip(exchanges) {
        let reply: Value = serde_json::from_str(line).expect("JSON");
        assert!(
            reply["body"].as_str().expect("text").contains(part),
            "{request}: {line}"
        );
    }
    host.stop();
}

fn survives_an_interrupt(program: &str, first: &str, endless: &str, last: &str) {
    let init = if program == "bash" { "--init 'trap : INT'" } else { "" };
    let host = serving_with(
        program,
        "DEBUGINFOD_URLS=",
        &format!("--interrupt --grace {NEVER} {init}"),
    );
    let key = host.client(&["--open"]).run().code(0).text();
    let key = key.trim();
    host.client(&["--hit", key, first]).run().code(0);
    host.client(&["--hit", key, "--timeout", AMPLE, endless])
        .run()
        .code(124);
    host.client(&["--hit", key, last]).run().code(0).wrote("42\n");
    host.client(&["--close", key]).run().code(0);
    host.stop();
}

fn exiftool_reports_a_missing_file_by_its_status() {
    let host = serving_with("exiftool", "", "");
    host.patient_client(&["missing.jpg"]).run().code(1).says("exit 1");
    host.stop();
}

fn a_multiline_function_adds_no_prompts_to_the_reply() {
    let host = serving("Node", "");
    let request = "function answer() {\n  return 42\n}\nanswer()";
    host.patient_client(&[request]).run().code(0).wrote("42\n");
    host.stop();
}

fn an_open_transaction_does_not_reach_the_next_hit() {
    let room = tempfile::tempdir().expect("a directory");
    let _database = Server::start(room.path());
    let variables = format!("PGUSER=zhit PGDATABASE=postgres PGHOST='{}'", room.path().display());
    let mut host = serving_with("psql, reused", &variables, "");
    eventually("the database", || {
        (host.client(&["create table basket (item text)"]).run().code == 0).then_some(())
    });
    let ask = |request: &str| host.patient_client(&[request]).run().code(0).text();
    let session = ask("select pg_backend_pid()");
    assert_eq!(
        ask("begin; insert into basket values ('pear'); select pg_backend_pid()"),
        session
    );
    assert_eq!(ask("select count(*) from basket"), "0\n");
    for (count, mistake) in (1..).zip(["select (1", "\\set AUTOCOMMIT off"]) {
        host.patient_client(&[mistake]).run();
        ask("insert into basket values ('tea')");
        assert_eq!(ask("\\connect\nselect count(*) from basket"), format!("{count}\n"));
    }
    host.worker().wait_for_stderr("cannot run inside a transaction block");
    host.stop();
}

fn a_failed_statement_stops_the_rest_of_its_request() {
    let host = serving("sqlite3", "");
    let ask = |request: &str| host.patient_client(&[request]).run();
    ask("create table t (n check (n > 0))").code(0);
    ask("begin;\ninsert into t values (0);\ninsert into t values (1);\ncommit;").code(1);
    ask("select count(*) from t").code(0).wrote("0\n");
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
