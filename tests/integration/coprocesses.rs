//! Co-processes (`--framing`), where one process serves all requests of a Hit.

use std::io::Write as _;

use support::host::{AMPLE, Host, eventually};

/// A script that answers each line with the line itself, its line number and the script's pid.
const COUNTER: &str = "n=0; while read -r line; do n=$((n+1)); echo \"$line $n $$\"; done";

fn host_with_framing(slots: u32, options: &[&str], framing: &str, script: &str) -> Host {
    let framing = ["--framing", framing];
    Host::with_script(slots, &[options, &framing].concat(), script)
}

/// Splits a reply from [`COUNTER`] into line, number and pid.
fn words(line: &str) -> (&str, &str, &str) {
    let mut words = line.split(' ');
    let mut next = || words.next().unwrap_or_default();
    (next(), next(), next())
}

/// Resident memory of a process, in KiB.
fn resident_kib(pid: u32) -> u64 {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).expect("the process runs");
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"));
    let number = line.and_then(|line| line.split_whitespace().next()?.parse().ok());
    number.expect("a number of KiB")
}

/// If the worker held on to the memory, handlers would start more slowly, because fork copies the page tables.
#[test(wide("floods"))]
fn a_worker_frees_its_memory_after_large_bodies() {
    const BODY_BYTES: usize = 20_000_000;
    // The heap deliberately keeps this much for the next body (`LONG_LIFE_TRIM_BYTES`).
    const SPARE_KIB: u64 = 8 * 1024;
    const RESIDENT_KIB_MAX: u64 = 32 * 1024 + SPARE_KIB;
    let mut host = Host::new();
    let layout = host.room().join("layout.yaml");
    let text = "cluster: default\npools: {default: {handler: cat, framing: netstring, limits: {frame_max: 32MiB}}}\n";
    std::fs::write(&layout, text).expect("a layout");
    let worker = host
        .zhit(&["worker", "--slots", "1"])
        .env("ZHIT_LAYOUT", layout)
        .start();
    let pid = host.add_worker(worker).pid();
    host.wait_for_slots(1);
    for _ in 0..4 {
        let ended = host
            .client(&["--wait", "20s"])
            .stdin(vec![b'x'; BODY_BYTES])
            .run()
            .code(0);
        assert_eq!(ended.text().len(), BODY_BYTES);
    }
    // The client may exit before the worker has dropped the last reply.
    eventually("the worker to free the bodies", || {
        (resident_kib(pid) <= RESIDENT_KIB_MAX).then_some(())
    });
    host.stop();
}

#[test(alone, wide("floods"))]
fn two_hundred_hits_on_four_slots_each_have_their_own_process() {
    let host = host_with_framing(4, &[], "lines", COUNTER);
    let start = |number: u32| {
        let requests = ["a", "b", "c"].map(|word| format!("{word}{number}"));
        let arguments: Vec<&str> = ["--wait", "60s"]
            .into_iter()
            .chain(requests.iter().map(String::as_str))
            .collect();
        (requests.clone(), host.client(&arguments).start())
    };
    let clients: Vec<_> = (0..200).map(start).collect();
    let mut pids = Vec::new();
    for (requests, client) in clients {
        let ended = client.wait().code(0).quiet();
        let text = ended.text();
        let replies: Vec<_> = text.lines().map(words).collect();
        let expected = requests
            .iter()
            .zip(["1", "2", "3"])
            .map(|(request, n)| (request.as_str(), n));
        assert!(replies.iter().map(|(line, n, _)| (*line, *n)).eq(expected), "{text}");
        assert!(
            replies.iter().all(|(.., pid)| *pid == replies[0].2),
            "one process for each Hit: {text}"
        );
        pids.push(replies[0].2.to_owned());
    }
    pids.sort();
    pids.dedup();
    assert_eq!(pids.len(), 200, "no two Hits had the same process");
    host.wait_for_handlers_to_end();
    host.stop();
}

#[test(wide("CPU time"))]
fn netstring_and_u32_carry_any_bytes_and_lines_refuse_a_newline() {
    let lines = host_with_framing(1, &[], "lines", COUNTER);
    let refused = lines.client(&[]).stdin("a\nb").run().code(1).wrote("");
    refused
        .says("contains a newline")
        .says("client --lines")
        .says("netstring")
        .says("u32");
    let ended = lines
        .client(&["--no-fail-fast", "one", "two\nthree", "four"])
        .run()
        .code(1);
    assert!(ended.text().contains("four 2 "), "the Hit goes on: {}", ended.text());
    lines.stop();
    // `cat` returns each frame unchanged, so it works with both framings.
    for framing in ["netstring", "u32"] {
        let host = Host::serving(1, &["--framing", framing, "--", "cat"]);
        let body: Vec<u8> = (0..300_000_u32).flat_map(u32::to_le_bytes).take(1_000_000).collect();
        let ended = host.client(&[]).stdin(body.clone()).run().code(0).quiet();
        assert!(ended.stdout == body, "{} bytes came back", ended.stdout.len());
        host.client(&["", "a\nb,c", ""])
            .run()
            .code(0)
            .quiet()
            .wrote("\na\nb,c\n\n");
        host.client(&[])
            .stdin(vec![0; 1_100_000])
            .run()
            .code(1)
            .says("longer than 1048576 bytes");
        host.stop();
    }
}

/// An earlier refusal would kill the pipeline's other commands with SIGPIPE.
#[test(wide("CPU time"))]
fn a_request_that_is_too_long_is_read_to_its_end() {
    let host = Host::with_script(1, &["--framing=lines"], "cat");
    let script = "head -c 30000000 /dev/zero | tee $ROOM/copy | zhit client --wait 2m; echo $? $(wc -c <$ROOM/copy)";
    let ended = host.run_program("sh", &["-c", script]).run();
    ended.wrote("1 30000000\n").says("longer than 1048576 bytes");
    host.stop();
}

#[test]
fn unrequested_output_ends_the_hit_and_is_part_of_the_error() {
    let host = host_with_framing(
        1,
        &[],
        "lines",
        "while read -r line; do echo yes; until [ -e $ROOM/go ]; do sleep 0.01; done; echo more; done",
    );
    let mut client = host.client(&["--lines"]).hold_stdin().start();
    let stdin = client.stdin.as_mut().expect("stdin is a pipe");
    stdin.write_all(b"a\n").expect("the client reads");
    client.wait_for_line("yes\n");
    host.make_file("go");
    let ended = client.wait().code(6).wrote("yes\n");
    ended
        .says("wrote \"more\" without a request")
        .says("request 1 was answered");
    host.wait_for_handlers_to_end();
    // Output before the first request is reported in the same way.
    let early = host_with_framing(1, &["--warm", "0"], "lines", "echo ready; exec sleep 1000");
    early
        .client(&["a"])
        .run()
        .code(1)
        .wrote("")
        .says("wrote \"ready\" without a request");
    early.stop();
    host.stop();
}

#[test]
fn an_invalid_frame_fails_its_request_and_ends_the_hit() {
    let host = host_with_framing(1, &[], "netstring", "head -c 2 >/dev/null; echo hello; sleep 1000");
    let ended = host
        .patient_client(&["--no-fail-fast", "a", "b"])
        .run()
        .code(6)
        .wrote("");
    ended.says("such as 5:hello,").says("request 2 and later never ran");
    host.wait_for_handlers_to_end();
    host.stop();
}

#[test]
fn a_failed_request_does_not_end_the_hit() {
    let script = "while read -r line; do [ $line = bad ] && echo 'fail 7 no such thing' >&3 || echo $line $$; done";
    let host = host_with_framing(1, &[], "lines", script);
    let ended = host.client(&["--no-fail-fast", "a", "bad", "b"]).run().code(1);
    let text = ended.text();
    let replies: Vec<_> = text.lines().map(|line| line.split(' ').collect::<Vec<_>>()).collect();
    assert_eq!(replies.len(), 2, "{text}");
    assert_eq!(replies[0][1], replies[1][1], "one process: {text}");
    ended.says("request 2: no such thing");
    host.stop();
}

#[test(wide("CPU time"))]
fn a_process_that_exits_during_a_request_fails_it_and_ends_the_hit() {
    let host = host_with_framing(
        1,
        &[],
        "lines",
        "read -r line; echo $line; read -r line; echo why >&2; exit 3",
    );
    let ended = host.client(&["--no-fail-fast", "a", "b", "c"]).run().code(6);
    ended
        .says("why\n")
        .says("sh: exit 3")
        .says("requests 1 to 2 were answered")
        .says("request 3 and later never ran");
    host.stop();
    // After its last reply, the process may exit.
    let once = host_with_framing(1, &[], "lines", "read -r line; echo $line");
    once.client(&["a"]).run().code(0).quiet().wrote("a\n");
    once.client(&["a"]).run().code(0).quiet().wrote("a\n");
    // If the slot notices the exit before it sends the second request, the Hit ends. Otherwise that request fails.
    let ended = once.client(&["a", "b"]).run().says("sh").says("ended");
    assert!(ended.code == 6 || ended.code == 1, "{}", ended.code);
    once.stop();
}

#[test(wide("real time"))]
fn a_deadline_ends_the_process_and_its_hit() {
    let script = "while read -r line; do [ $line = slow ] && sleep 1000; echo $line; done";
    let host = host_with_framing(1, &["--grace", "100ms", "--exit-wait", AMPLE], "lines", script);
    let ended = host.client(&["--timeout", AMPLE, "a", "slow", "b"]).run();
    let ended = ended.says("request 2").says(&format!("deadline of {AMPLE} passed"));
    assert!(ended.code == 6 || ended.code == 124, "{}", ended.code);
    host.wait_for_handlers_to_end();
    host.client(&["a"]).run().code(0).wrote("a\n");
    host.stop();
}

#[test(wide("CPU time"))]
fn the_end_of_a_hit_closes_the_stdin_of_its_process() {
    let host = host_with_framing(
        1,
        &[],
        "lines",
        "while read -r line; do echo $line; done; echo bye > $ROOM/bye",
    );
    host.client(&["a"]).run().code(0);
    assert_eq!(host.wait_for_file("bye"), "bye");
    // A process that ignores both end of file and SIGTERM is killed, which frees the slot for the next Hit.
    let deaf = host_with_framing(
        1,
        &["--grace", "100ms"],
        "lines",
        "trap '' TERM; while :; do read -r line && echo $line; done",
    );
    deaf.client(&["a"]).run().code(1).says("zhit stopped sh");
    deaf.client(&["--wait", "20s", "b"]).run().code(1).wrote("b\n");
    deaf.stop();
    host.stop();
}

#[test(wide("real time"))]
fn a_client_warns_about_buffering_if_its_handler_reads_but_does_not_answer() {
    let host = host_with_framing(1, &[], "lines", "exec cat > $ROOM/buffer");
    let client = host.client(&["a"]).start();
    let mut client = client;
    client.wait_for_stderr("stdbuf -oL");
    client.signal(rustix::process::Signal::INT);
    client.wait().code(130);
    host.wait_for_handlers_to_end();
    host.stop();
}

#[test]
fn each_spare_process_serves_one_hit() {
    let script = "echo $$ >> $ROOM/started; while read -r line; do echo $line $$; done";
    let host = host_with_framing(1, &["--warm", "2"], "lines", script);
    let started = || std::fs::read_to_string(host.room().join("started")).unwrap_or_default();
    eventually("two spare processes", || (started().lines().count() == 2).then_some(()));
    let first = host.client(&["a"]).run().code(0).text();
    let (_, pid, _) = words(first.trim());
    assert!(
        started().lines().take(2).any(|line| line == pid),
        "{first} of {}",
        started()
    );
    let second = host.client(&["a"]).run().code(0).text();
    assert_ne!(first, second, "another Hit, another process");
    eventually("new spare processes", || (started().lines().count() >= 4).then_some(()));
    host.stop();
}

/// The worker starts its first spare process before it has heard from a broker.
#[test]
fn the_first_spare_process_knows_its_host() {
    let script = "echo $ZHIT_HOST > $ROOM/host; exec cat";
    let host = host_with_framing(1, &["--warm", "1"], "lines", script);
    assert_eq!(host.wait_for_file("host"), support::host::HOST);
    host.stop();
}

#[test]
fn all_processes_of_a_killed_worker_end() {
    let mut host = host_with_framing(
        1,
        &["--warm", "1"],
        "lines",
        "sleep 1000 & while read -r line; do echo $line; sleep 1000; done",
    );
    let client = host.client(&["a", "b"]).start();
    host.wait_for("a busy slot", |pong| pong.workers.iter().any(|worker| worker.busy == 1));
    eventually("a handler and its child", || {
        let sleeps = host
            .commands()
            .iter()
            .filter(|command| command.starts_with("sleep"))
            .count();
        (sleeps >= 2).then_some(())
    });
    let mut worker = host.take_worker();
    worker.signal(rustix::process::Signal::KILL);
    client.wait().code(6);
    host.stop();
}

#[test]
fn surplus_lines_after_the_last_reply_fail_its_request() {
    let host = host_with_framing(1, &[], "lines", "while read -r line; do seq 3; done");
    let ended = host.patient_client(&["a"]).run().code(1).wrote("1\n");
    ended.says("wrote \"2\\n3\" after its reply").says("--request-end");
    host.stop();
}

#[test]
fn surplus_output_fails_a_request_unless_a_mark_proves_its_reply() {
    let host = Host::new();
    for (ends, program, status) in [
        (
            ["--reply-end", "EOS"],
            r"read -r a; printf 'a\nEOS\nmore'; cat",
            "exit 76",
        ),
        (
            ["--framing", "netstring"],
            "head -c 4 >/dev/null; printf 1:a,more; cat",
            "exit 76",
        ),
        (
            ["--request-end", "{mark}"],
            r"read -r m; echo $m; read -r a; read -r m; printf 'a\n%s\nmore' $m; cat",
            "ok",
        ),
    ] {
        let client = host.patient_client(&[&["--local", "--json", "--handler", program], &ends[..], &["x"]].concat());
        let text = client.run().says("wrote \"more\" after its reply").text();
        assert!(text.contains(&format!(r#""status":"{status}""#)), "{text}");
    }
}
