//! Programs that run once for each request: their output, errors and deadlines, large bodies, and programs that
//! misbehave.

use std::io::Write as _;
use std::path::Path;
use std::time::Duration;

use support::host::{AMPLE, Host, Process, eventually};
use xxhash_rust::xxh3::Xxh3;

const SECOND: Duration = Duration::from_secs(1);

/// The peak memory that a process may use while a large body flows in one direction.
const PEAK_KIB_MAX: u64 = 12 * 1024;

/// The peak memory while a body flows in both directions: a small multiple of the two 4 MiB windows.
const TWO_WAY_PEAK_KIB_MAX: u64 = 24 * 1024;

#[test(alone, wide("floods"))]
fn two_hundred_clients_on_four_slots_never_start_a_fifth_handler() {
    // Each handler holds one of four locks until it exits, so a fifth would find them all taken. The first three wait
    // until the fourth has started.
    let script = "for lock in 1 2 3 4; do
                      exec 9>> $ROOM/lock.$lock
                      if flock -n 9; then until [ -e $ROOM/lock.4 ]; do sleep 0.01; done; exec sort; fi
                  done
                  echo fifth >> $ROOM/too-many; exit 9";
    let host = Host::with_script(4, &[], script);
    let clients: Vec<_> = (0..200)
        .map(|number| {
            let body = format!("pear {number}\napple {number}\nfig {number}\n");
            (number, host.client(&["--wait", "60s"]).stdin(body).start())
        })
        .collect();
    for (number, client) in clients {
        let sorted = format!("apple {number}\nfig {number}\npear {number}\n");
        client.wait().code(0).quiet().wrote(&sorted);
    }
    assert!(
        !host.room().join("too-many").exists(),
        "five handlers ran at the same time"
    );
    host.stop();
}

#[test]
fn exit_status_and_earlier_output_reach_the_client() {
    let host = Host::with_script(1, &[], "echo some; echo why >&2; exit 3");
    let ended = host.patient_client(&["x"]).run().code(1).wrote("some\n");
    ended.says("why\n").says("request 1: sh: exit 3");
    host.stop();
}

#[test]
fn a_handler_may_close_its_output_and_continue() {
    let host = Host::with_script(
        1,
        &[],
        "echo all; exec 1>&- 2>&-; cat > $ROOM/took; echo done > $ROOM/done",
    );
    let body = vec![b'x'; 1024 * 1024];
    host.patient_client(&[])
        .stdin(body)
        .run()
        .code(0)
        .quiet()
        .wrote("all\n");
    host.wait_for_file("done");
    assert_eq!(
        std::fs::metadata(host.room().join("took")).expect("a file").len(),
        1024 * 1024
    );
    host.stop();
}

#[test]
fn a_handler_may_answer_without_reading_its_request() {
    let host = Host::with_script(1, &[], "echo unread");
    let body = vec![b'x'; 16 * 1024 * 1024];
    host.patient_client(&[])
        .stdin(body)
        .run()
        .code(0)
        .quiet()
        .wrote("unread\n");
    // This also works if the client's stdin is never closed.
    let mut endless = host.patient_client(&[]).hold_stdin().start();
    let stdin = endless.stdin.as_mut().expect("stdin is a pipe");
    stdin.write_all(b"x").expect("the client reads");
    endless.wait().code(0).quiet().wrote("unread\n");
    host.client(&["a", "b"]).run().code(0).wrote("unread\nunread\n");
    host.stop();
}

#[test]
fn a_deadline_ends_a_handler_that_neither_reads_nor_answers() {
    let host = Host::with_script(1, &[], "exec sleep 100");
    let client = host.client(&["--timeout", "500ms"]).stdin(vec![b'x'; 16 * 1024 * 1024]);
    client.run().code(124).wrote("").says("deadline of 500ms passed");
    host.wait_for_handlers_to_end();
    host.stop();
}

#[test(wide("floods"))]
fn a_reply_of_a_hundred_megabytes_needs_little_memory() {
    let host = Host::with_script(1, &[], "head -c 100000000 /dev/zero");
    let ended = host.client(&["x"]).run().code(0).quiet();
    // The client adds a newline, because the request was an argument.
    assert_eq!(ended.stdout.len(), 100_000_001);
    assert!(ended.stdout[..100_000_000].iter().all(|byte| *byte == 0));
    assert!(
        host.peak_kib() <= PEAK_KIB_MAX,
        "broker or worker held {} KiB",
        host.peak_kib()
    );
    host.stop();
}

#[test]
fn an_unread_reply_blocks_its_handler_instead_of_filling_memory() {
    let host = Host::with_script(1, &[], "echo started > $ROOM/started; exec head -c 100000000 /dev/zero");
    let mut client = host.patient_client(&["x"]).leave_stdout_unread().start();
    host.wait_for_file("started");
    // The broker, worker and client all keep running in the meantime.
    host.wait_for("a leased slot", |pong| {
        pong.workers.iter().any(|worker| worker.busy == 1)
    });
    assert!(client.is_running());
    assert!(
        client.peak_kib() <= PEAK_KIB_MAX,
        "the client held {} KiB",
        client.peak_kib()
    );
    client.end_by(rustix::process::Signal::TERM).code(143);
    host.wait_for_slots(1);
    host.wait_for_handlers_to_end();
    host.stop();
}

#[test]
fn a_daemon_that_keeps_the_pipes_open_does_not_delay_the_reply() {
    // One daemon stays in the handler's process group and the other leaves it.
    let script = "sleep 1000 & setsid sleep 1000 & echo answer; exit 0";
    let host = Host::with_script(1, &[], script);
    host.patient_client(&["a", "b"])
        .run()
        .code(0)
        .quiet()
        .wrote("answer\nanswer\n");
    host.wait_for_handlers_to_end();
    host.stop();
}

#[test]
fn a_missing_command_is_named() {
    let host = Host::serving(1, &["--", "zhit-no-such-command"]);
    let ended = host.patient_client(&["a", "b"]).run().code(1).wrote("");
    ended
        .says("zhit-no-such-command")
        .says("no such command on PATH")
        .says("request 2");
    host.stop();
    let host = Host::serving(1, &["--", "/no/such/path"]);
    host.client(&["a"])
        .run()
        .code(1)
        .says("/no/such/path")
        .says("check the path");
    host.stop();
}

#[test]
fn a_deadline_ends_the_handler_and_gives_exit_code_124() {
    let host = Host::serving(1, &["--", "sleep", "100"]);
    let ended = host.client(&["--timeout", "1s", "x"]).run().code(124).wrote("");
    assert!(ended.took >= SECOND, "{:?}", ended.took);
    ended.says("deadline of 1s passed");
    host.wait_for_handlers_to_end();
    host.wait_for_slots(1);
    host.stop();
}

#[test(wide("real time"))]
fn each_request_has_its_own_deadline() {
    let host = Host::with_script(1, &[], "[ $ZHIT_SEQ != 2 ] || exec sleep 100; cat");
    let ended = host
        .client(&["--no-fail-fast", "--timeout", AMPLE, "a", "b", "c"])
        .run()
        .code(124);
    ended.wrote("a\nc\n").says("request 2");
    host.stop();
}

#[test(wide("real time"))]
fn a_handler_that_ignores_sigterm_is_killed_after_the_grace() {
    let script = "trap '' TERM; echo started > $ROOM/started; while :; do sleep 0.05; done";
    let host = Host::with_script(1, &["--grace", "500ms"], script);
    let ended = host.client(&["--timeout", AMPLE, "x"]).run().code(124).wrote("");
    ended.says("asked to stop, killed 500ms later");
    host.wait_for_handlers_to_end();
    host.wait_for_slots(1);
    host.stop();
}

#[test(wide("CPU time"))]
fn a_handlers_stderr_is_forwarded_to_the_clients_stderr() {
    let host = Host::with_script(1, &[], "echo one; echo two >&2; printf 'three' >&2; cat");
    let ended = host.client(&["x"]).run().code(0).wrote("one\nx\n");
    assert_eq!(ended.stderr_without_slow_notes(), "two\nthree");
    let loud = Host::with_script(1, &[], "head -c 3000000 /dev/zero >&2; echo quiet");
    let ended = loud.client(&["x"]).run().code(0).wrote("quiet\n");
    assert_eq!(ended.stderr.len(), 3_000_000);
    host.stop();
    loud.stop();
}

#[test]
fn stderr_arrives_while_the_handler_runs() {
    let host = Host::with_script(1, &[], "echo working >&2; until [ -e $ROOM/go ]; do sleep 0.01; done");
    let mut client = host.client(&["x"]).start();
    client.wait_for_stderr("working\n");
    host.make_file("go");
    client.wait().code(0);
    host.stop();
}

#[test]
fn handlers_get_variables_and_a_directory_that_lives_as_long_as_the_hit() {
    let script = "echo $ZHIT_SEQ $ZHIT_POOL $ZHIT_SLOT $ZHIT_HOST $ZHIT_HIT_ID $ZHIT_DIR; cd $ZHIT_DIR; ls; mkdir -p a/b; \
                  echo x > a/b/$ZHIT_SEQ; ls a/b | tr '\\n' ' '; cat";
    let host = Host::with_script(1, &["--pool", "tools"], script);
    let mut client = host.client(&["--pool", "tools", "--lines"]).hold_stdin().start();
    let mut stdin = client.stdin.take().expect("stdin is a pipe");
    stdin.write_all(b"first\nsecond\n").expect("the client reads");
    let directory = host.runtime_dir().join("scratch");
    let first_in = |path: &Path| Some(std::fs::read_dir(path).ok()?.flatten().next()?.path());
    let made = eventually("the scratch directory", || first_in(&first_in(&directory)?));
    client.wait_for_stdout(200);
    assert!(made.is_dir(), "the directory exists as long as the Hit");
    drop(stdin);
    let text = client.wait().code(0).quiet().text();
    let lines: Vec<_> = text.lines().collect();
    let words: Vec<Vec<_>> = lines.iter().map(|line| line.split(' ').collect()).collect();
    assert_eq!(words[0][..4], ["1", "tools", "w1/1", "alpha"], "{text}");
    assert_eq!(words[0][4].len(), 16, "the Hit's id, not its key: {text}");
    assert_eq!(words[0][5], made.display().to_string(), "{text}");
    assert_eq!(lines[1], "1 first");
    assert_eq!((words[2][0], &words[2][1..]), ("2", &words[0][1..]), "{text}");
    assert_eq!(
        lines[3..],
        ["a", "1 2 second"],
        "the second request finds what the first one left"
    );
    host.wait_for_slots(1);
    assert!(!made.exists(), "the end of the Hit removes the directory");
    host.stop();
}

#[test(wide("CPU time"))]
fn a_handler_may_write_before_it_reads() {
    // The handler writes 8 MiB before it reads, then copies its input.
    let host = Host::with_script(1, &[], "head -c 8388608 /dev/zero; cat");
    let body = vec![b'x'; 8 * 1024 * 1024];
    let ended = host.client(&[]).stdin(body).run().code(0).quiet();
    assert_eq!(ended.stdout.len(), 16 * 1024 * 1024);
    assert!(ended.stdout[8 * 1024 * 1024..].iter().all(|byte| *byte == b'x'));
    host.stop();
}

#[test(wide("CPU time"))]
fn a_large_body_needs_little_memory() {
    const PIECES: u64 = 64 * 16;
    let mut host = Host::serving(1, &["--", "cat"]);
    let mut client: Process = host.client(&[]).hold_stdin().digest_stdout().start();
    let mut stdin = client.stdin.take().expect("stdin is a pipe");
    let mut sent = Xxh3::new();
    let mut state = 0x9e37_79b9_7f4a_7c15_u64;
    for _ in 0..PIECES {
        let piece: Vec<u8> = std::iter::repeat_with(|| next_random(&mut state).to_le_bytes())
            .take(8192)
            .collect::<Vec<_>>()
            .into_flattened();
        sent.update(&piece);
        stdin.write_all(&piece).expect("the client reads");
    }
    // Keep stdin open, so that the client is still running and its peak memory can be read after the whole body has
    // passed.
    client.wait_for_stdout(usize::try_from(PIECES).expect("a small number") * 65_536);
    let peaks = [client.peak_kib(), host.broker().peak_kib(), host.worker().peak_kib()];
    assert!(
        peaks.iter().all(|peak| *peak <= TWO_WAY_PEAK_KIB_MAX),
        "client, broker, worker: {peaks:?} KiB"
    );
    drop(stdin);
    let received = client.digest();
    client.wait().code(0).quiet();
    assert_eq!(received, sent.digest());
    host.stop();
}

/// Xorshift. Quality does not matter, as long as the body does not repeat itself.
fn next_random(state: &mut u64) -> u64 {
    *state ^= *state << 13;
    *state ^= *state >> 7;
    *state ^= *state << 17;
    *state
}
