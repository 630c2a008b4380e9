//! The output of `zhit client`: the unmodified reply when stdin is the request, one line per argument or input line, or
//! JSON objects.

use std::ffi::OsStr;
use std::fmt::Write as _;
use std::os::unix::ffi::OsStrExt as _;

use serde_json::Value;
use support::host::Host;

#[test]
fn stdin_is_one_request_and_its_reply_is_exact() {
    let host = Host::serving(2, &["--builtin", "echo"]);
    let every_byte: Vec<u8> = (0..=255).collect();
    for body in [&b""[..], b"x", b"x\n", b"\n\n", b"a\r\nb\0", &every_byte] {
        let ended = host.client(&[]).stdin(body).run().code(0).quiet();
        assert_eq!(ended.stdout, body);
    }
    host.stop();
}

#[test]
fn replies_to_arguments_end_with_one_newline() {
    let host = Host::serving(2, &["--builtin", "echo"]);
    host.client(&["a", "b\n", "", "c\n\n", "d\ne"])
        .run()
        .code(0)
        .quiet()
        .wrote("a\nb\n\nc\n\nd\ne\n");
    let odd = host
        .client(&[])
        .arg(OsStr::from_bytes(b"\xff\xfe"))
        .arg("ü")
        .run()
        .code(0)
        .quiet();
    assert_eq!(odd.stdout, b"\xff\xfe\n\xc3\xbc\n");
    let long = "x".repeat(100_000);
    host.client(&[&long, "y"])
        .run()
        .code(0)
        .quiet()
        .wrote(&format!("{long}\ny\n"));
    host.client(&["--", "--version"]).run().code(0).wrote("--version\n");
    host.stop();
}

/// Node and some CI runners give their child processes a non-blocking pipe as stdout.
#[test]
fn a_non_blocking_stdout_gets_every_byte() {
    const BYTES: usize = 30_000_000;
    let host = Host::new();
    let arguments = ["--local", "--builtin", "source", "30000000"];
    let mut client = host.client(&arguments).nonblocking_stdout().start();
    client.wait_for_stdout(BYTES);
    client.wait().code(0).quiet();
}

/// If a standard stream is closed, a new socket could reuse its file descriptor and receive the client's output.
#[test]
fn sockets_do_not_replace_closed_standard_streams() {
    let host = Host::serving(1, &[]);
    for (closed, wrote) in [("<&-", "World\n"), (">&-", ""), ("<&- >&- 2>&-", "")] {
        let script = format!("exec \"$0\" client x {closed}");
        let shell = host.run_program("sh", &["-c", &script, env!("CARGO_BIN_EXE_zhit")]);
        shell.run().code(0).quiet().wrote(wrote);
    }
    host.stop();
}

#[test]
fn each_line_is_a_request() {
    let host = Host::serving(2, &["--builtin", "echo"]);
    for (lines, replies) in [
        ("", ""),
        ("a", "a\n"),
        ("a\n", "a\n"),
        ("a\n\nb\n", "a\n\nb\n"),
        ("\n", "\n"),
        ("a\r\nb", "a\r\nb\n"),
    ] {
        host.client(&["--lines"])
            .stdin(lines)
            .run()
            .code(0)
            .quiet()
            .wrote(replies);
    }
    host.stop();
}

#[test(wide("floods"))]
fn a_hundred_thousand_lines_come_back_in_order() {
    let host = Host::serving(1, &["--builtin", "echo"]);
    let lines = (1..=100_000).fold(String::new(), |mut lines, number| {
        let _ = writeln!(lines, "{number}");
        lines
    });
    let ended = host.client(&["--lines"]).stdin(lines.clone()).run().code(0).quiet();
    assert!(
        ended.stdout == lines.as_bytes(),
        "{} of {} bytes",
        ended.stdout.len(),
        lines.len()
    );
    host.stop();
}

#[test]
fn a_line_is_answered_before_the_next_one_arrives() {
    use std::io::Write as _;
    let host = Host::serving(1, &["--builtin", "echo"]);
    let mut client = host.client(&["--lines"]).hold_stdin().start();
    for (line, seen) in [("one\n", 4), ("two\n", 8)] {
        client
            .stdin
            .as_mut()
            .expect("stdin is a pipe")
            .write_all(line.as_bytes())
            .expect("the client reads");
        client.wait_for_stdout(seen);
    }
    client.stdin = None;
    client.wait().code(0).quiet().wrote("one\ntwo\n");
    host.stop();
}

/// Parses a client's output as one JSON object per line.
fn objects(text: &str) -> Vec<Value> {
    text.lines()
        .map(|line| serde_json::from_str(line).expect("a JSON object on each line"))
        .collect()
}

#[test]
fn json_does_not_count_the_time_between_requests() {
    use std::io::Write as _;
    let host = Host::with_script(1, &[], "[ $ZHIT_SEQ = 2 ] || sleep 0.3");
    let mut client = host.client(&["--lines", "--format", "json"]).hold_stdin().start();
    let mut ask = |seen: usize| {
        let request_sent_at = zhit::os::clock::now();
        let stdin = client.stdin.as_mut().expect("stdin is a pipe");
        stdin.write_all(b"x\n").expect("the client reads");
        client.wait_for_stdout(seen);
        zhit::os::clock::now().since(request_sent_at)
    };
    ask(1);
    let took = ask(150);
    client.stdin = None;
    let second = &objects(&client.wait().code(0).text())[1];
    let elapsed_ms = second["elapsed_ms"].as_f64().expect("a number");
    assert!(
        elapsed_ms <= took.as_secs_f64() * 1000.0,
        "reported {elapsed_ms} ms, but it took {took:?}"
    );
    host.stop();
}

#[test]
fn json_carries_large_replies_in_order() {
    let host = Host::with_script(
        1,
        &[],
        r#"yes "$(cat)" | head -c 1100000; [ $ZHIT_SEQ != 3 ] || exit 3"#,
    );
    let client = host.client(&["--json", "\"ä"]).arg(OsStr::from_bytes(b"\xf1"));
    let seen = objects(&client.arg("x").run().code(1).text());
    assert_eq!(seen.len(), 3);
    assert!(seen[0]["body"] == "\"ä\n".repeat(275_000));
    assert!(seen[1]["body_hex"] == "f10a".repeat(550_000));
    assert!(seen[2]["body"] == "x\n".repeat(550_000));
    assert!(seen[2]["note"].as_str().is_some_and(|note| note.contains("exit 3")));
    host.stop();
}

#[test(wide("CPU time"))]
fn json_fails_for_a_reply_above_64_mib() {
    const LIMIT: usize = 64 << 20;
    let host = Host::with_script(1, &[], "head -c $(cat) /dev/zero | tr '\\0' x");
    let whole = host.client(&["--json", &LIMIT.to_string()]).run().code(0).quiet();
    assert_eq!(objects(&whole.text())[0]["body"].as_str().map(str::len), Some(LIMIT));
    for (flags, code) in [(&[][..], 1), (&["--exit-status"], 255)] {
        let client = host.client(&[flags, &["--json", &(LIMIT + 1).to_string()]].concat());
        let object = &objects(&client.run().code(code).says("omit --json").text())[0];
        assert_eq!(object["status"], "too large");
        assert_eq!(object["bytes"], LIMIT + 1);
        assert_eq!((object.get("body"), object.get("body_hex")), (None, None));
    }
    host.stop();
}

#[test]
fn json_has_one_object_for_each_reply() {
    let script = "cat; [ $ZHIT_SEQ != 2 ] || exit 3";
    let host = Host::with_script(1, &[], script);
    let client = host
        .client(&["--no-fail-fast", "--format", "json", "a", "b", "c\n"])
        .arg(OsStr::from_bytes(b"\xff"));
    let ended = client.run().code(1);
    let seen = objects(&ended.text());
    assert_eq!(seen.len(), 4);
    for (number, (object, (status, bytes))) in
        (1..).zip(seen.iter().zip([("ok", 1), ("exit 3", 1), ("ok", 2), ("ok", 1)]))
    {
        assert_eq!(object["seq"], number);
        assert_eq!(object["status"], status);
        assert_eq!(object["bytes"], bytes);
        assert_eq!(object["slot"], "alpha/w1/1");
        assert!(
            object["elapsed_ms"].as_f64().is_some_and(|elapsed| elapsed > 0.0),
            "{object}"
        );
    }
    assert_eq!(seen[2]["body"], "c\n");
    assert_eq!(seen[3]["body_hex"], "ff");
    assert!(
        seen[1]["note"].as_str().is_some_and(|note| note.contains("exit 3")),
        "{}",
        seen[1]
    );
    let whole = host.client(&["--format", "json"]).stdin("x\n").run().code(0).quiet();
    assert_eq!(objects(&whole.text())[0]["body"], "x\n");
    host.stop();
}
