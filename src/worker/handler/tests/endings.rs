//! The ends of requests: exit, deadline, stop, kill and drop, and the processes and files that remain.

use super::*;

/// A shell has set its traps by then, unless the machine is busy.
const TIMEOUT: Duration = Duration::from_millis(500);

#[test]
fn after_the_exit_the_output_waits_for_room() {
    let mut bench = Bench::shell("head -c 60000 /dev/zero; head -c 50000 /dev/zero >&2");
    let pid = bench.running.pid().unwrap();
    bench.room = 0;
    let mut fed = 0;
    bench.round(&mut fed);
    let zombie = || {
        std::fs::read_to_string(format!("/proc/{pid}/stat"))
            .unwrap()
            .contains(") Z ")
    };
    eventually("the process exits", zombie);
    for _ in 0..3 {
        assert!(bench.round(&mut fed));
        assert_eq!(bench.running.next_deadline(), None);
        let mut poll = Poll::new();
        bench.running.wait_for(0, &mut poll);
        assert!(!poll.check_ready().unwrap(), "output without room is not an event");
    }
    bench.room = 7_000;
    let bench = bench.run();
    assert_eq!(
        (bench.reply.len(), bench.stderr.len(), bench.status()),
        (60_000, 50_000, Status::Ok)
    );
}

#[test]
fn a_daemon_that_holds_the_pipes_is_killed_soon() {
    run_with_silent_daemon(LIMIT);
}

#[test(wide("real time"))]
fn a_silent_daemon_delays_the_end_by_less_than_two_seconds() {
    run_with_silent_daemon(Duration::from_secs(2));
}

fn run_with_silent_daemon(limit: Duration) {
    let bench = Bench::shell("sleep 1000 & echo $!").run();
    assert_eq!(bench.status(), Status::Ok);
    assert!(bench.elapsed() < limit, "{:?}", bench.elapsed());
    let daemon: u32 = bench.text().trim().parse().unwrap();
    eventually("the daemon is killed", || {
        std::fs::read_to_string(format!("/proc/{daemon}/stat")).map_or(true, |stat| stat.contains(") Z "))
    });
}

#[test]
fn a_kept_daemon_that_keeps_writing_delays_the_end_only_briefly() {
    run_with_writing_daemon(LIMIT);
}

#[test(wide("real time"))]
fn a_kept_writing_daemon_delays_the_end_by_less_than_four_seconds() {
    run_with_writing_daemon(Duration::from_secs(4));
}

fn run_with_writing_daemon(limit: Duration) {
    let bench = Bench::shell("ZHIT_KEEP=1 yes & echo hi").run();
    assert_eq!(bench.status(), Status::Ok);
    assert!(bench.elapsed() < limit, "{:?}", bench.elapsed());
}

#[test]
fn a_handler_may_close_its_output_and_run_on() {
    let bench = Bench::shell("echo hi; exec >&- 2>&-; sleep 0.2; exit 5").run();
    assert_eq!((bench.text(), bench.status()), ("hi\n", Status::Exit(5)));
    assert!(bench.elapsed() >= Duration::from_millis(200), "{:?}", bench.elapsed());
}

#[test]
fn the_note_on_a_missing_command_says_what_to_do() {
    let bench = Bench::words(&["zhit-no-such-command", "x"]).run();
    assert_eq!(bench.status(), Status::NotStarted);
    let advice =
        "cannot start \"zhit-no-such-command\" on alpha: no such command on PATH; give its path or install it there";
    assert_eq!(bench.note(), advice);
    let bench = Bench::words(&["/nowhere/x"]).with_body(bulk(1_000_000)).run();
    assert!(bench.note().contains("no such file"), "{}", bench.note());
    let bench = Bench::words(&["/etc/passwd"]).run();
    assert!(bench.note().contains("chmod +x"), "{}", bench.note());
    assert_eq!(Bench::words(&[]).run().status(), Status::NotStarted);
    let bench = Bench::shell("zhit-no-such-command").run();
    assert_eq!(bench.status(), Status::Exit(127));
}

#[test]
fn the_note_on_a_missing_scratch_directory_names_it() {
    let room = TestDir::new();
    let scratch = Arc::new(Scratch::in_dir(&room.0.join("file"), SLOT, &HIT));
    std::fs::write(room.0.join("file"), "").unwrap();
    let (pool, host, grace) = ("default", "alpha", Duration::ZERO);
    let context = RequestContext {
        health: None,
        kill_memory: None,
        broadcast: None,
        hit: Some(HIT),
        seq: 1,
        pool,
        host,
        slot: SLOT,
        scratch: &scratch,
        sandbox: None,
        grace,
        timeout: None,
        adds_newline: false,
        fails_on_stderr: false,
        group_record: None,
        label: "",
    };
    let mut done = TurnResult::default();
    start(&words_handler(&["cat"]), &ProgramDir::inherited(), &context, now()).turn(now(), ROOM, &mut done);
    let (status, note) = done.end.and_then(|end| end.reply).expect("an end");
    assert!(status == Status::NotStarted && note.contains("scratch"), "{note}");
}

#[test(wide("real time"))]
fn a_handler_gets_sigterm_at_its_deadline() {
    let limits = Limits {
        timeout: Some(TIMEOUT),
        ..NO_LIMITS
    };
    let script = "trap 'echo bye; exit 0' TERM; while :; do sleep 0.02; done";
    let bench = Bench::start(&shell_handler(script), &limits).run();
    assert_eq!((bench.text(), bench.status()), ("bye\n", Status::Deadline));
    assert!(
        bench.note().ends_with(": deadline of 500ms passed; stopped"),
        "{}",
        bench.note()
    );
}

#[test(wide("real time"))]
fn a_handler_that_ignores_sigterm_is_killed_after_the_grace() {
    let limits = Limits {
        timeout: Some(TIMEOUT),
        grace: Duration::from_millis(200),
    };
    let script = "trap '' TERM; sleep 60 & sleep 60";
    let bench = Bench::start(&shell_handler(script), &limits).run();
    assert_eq!(bench.status(), Status::Deadline);
    let note = bench.note();
    assert!(
        note.ends_with("deadline of 500ms passed; asked to stop, killed 200ms later"),
        "{note}"
    );
    let elapsed = bench.elapsed();
    assert!(
        (Duration::from_millis(680)..Duration::from_secs(3)).contains(&elapsed),
        "{elapsed:?}"
    );
}

#[test]
fn a_stopped_handler_is_reported_and_can_be_ended() {
    end_stopped_handler(LIMIT);
}

#[test(wide("real time"))]
fn a_stopped_handler_ends_without_waiting_for_the_grace() {
    end_stopped_handler(Duration::from_secs(5));
}

fn end_stopped_handler(limit: Duration) {
    let mut bench = Bench::shell("echo up; exec sleep 60");
    bench.until_reply(b"up\n");
    assert_eq!(bench.running.state(), WorkState::Running);
    let pid = Pid::from_raw(bench.running.pid().unwrap().cast_signed()).unwrap();
    rustix::process::kill_process(pid, Signal::STOP).unwrap();
    eventually("the handler is stopped", || bench.running.state() == WorkState::Stopped);
    bench.running.stop(now(), Status::Cancelled, NO_LIMITS.grace);
    assert_eq!(bench.running.state(), WorkState::Ending);
    let bench = bench.run();
    assert_eq!(bench.status(), Status::Cancelled);
    assert!(bench.note().ends_with(": cancelled"), "{}", bench.note());
    assert!(bench.elapsed() < limit);
}

#[test]
fn a_kill_ends_a_request_at_once_with_the_first_reason() {
    let mut bench = Bench::shell("trap '' TERM; echo up; while :; do sleep 1; done");
    bench.until_reply(b"up\n");
    bench.running.stop(now(), Status::Deadline, NO_LIMITS.grace);
    bench.running.stop(now(), Status::Cancelled, Duration::ZERO);
    let bench = bench.run();
    assert_eq!(bench.status(), Status::Deadline);
    let mut bench = Bench::words(&["sleep", "60"]);
    bench.running.stop(now(), Status::Cancelled, Duration::ZERO);
    assert_eq!(bench.run().status(), Status::Cancelled);
}

#[test]
fn a_kill_does_not_wait_for_room() {
    let mut bench = Bench::words(&["yes"]);
    let mut fed = 0;
    while bench.reply.is_empty() {
        bench.round(&mut fed);
    }
    bench.room = 0;
    bench.running.stop(now(), Status::Cancelled, Duration::ZERO);
    assert_eq!(bench.run().status(), Status::Cancelled);
}

#[test]
fn a_stop_ends_the_drain() {
    let mut bench = Bench::shell("head -c 60000 /dev/zero");
    let pid = bench.running.pid().unwrap();
    bench.room = 0;
    let mut fed = 0;
    eventually("the process exits", || {
        std::fs::read_to_string(format!("/proc/{pid}/stat"))
            .unwrap()
            .contains(") Z ")
    });
    assert!(bench.round(&mut fed));
    bench.running.stop(now(), Status::Cancelled, NO_LIMITS.grace);
    assert!(bench.running.next_deadline().is_some());
    assert_eq!(bench.run().status(), Status::Cancelled);
}

#[test]
fn dropping_a_handler_kills_and_reaps_its_group() {
    let mut bench = Bench::shell("sleep 60 & echo up; wait");
    bench.until_reply(b"up\n");
    let pid = bench.running.pid().unwrap();
    drop(bench);
    assert!(!exists(pid));
    eventually("the group has ended", || {
        rustix::process::test_kill_process_group(Pid::from_raw(pid.cast_signed()).unwrap()).is_err()
    });
}

#[test]
fn a_handler_dies_with_its_slots_thread() {
    let pid = std::thread::spawn(|| {
        let mut bench = Bench::shell("echo up; exec sleep 60");
        bench.until_reply(b"up\n");
        let pid = bench.running.pid().unwrap();
        // As if the thread had ended without dropping anything.
        std::mem::forget(bench.running);
        pid
    })
    .join()
    .unwrap();
    let id = WaitId::Pid(Pid::from_raw(pid.cast_signed()).unwrap());
    let ended = rustix::process::waitid(id, WaitIdOptions::EXITED).unwrap().unwrap();
    assert_eq!(ended.terminating_signal(), Some(Signal::KILL.as_raw()));
}

#[test]
fn requests_leave_neither_files_nor_zombies() {
    let held = || std::fs::read_dir("/proc/self/fd").unwrap().count();
    let specs = [
        "cat",
        "exit 3",
        "sleep 30 & echo hi",
        "kill -KILL $$",
        "exec <&-; sleep 0.01",
    ];
    let before = held();
    for round in 0..10 {
        for script in specs {
            Bench::shell(script).with_body(bulk(1000 * round)).run();
        }
        Bench::words(&["zhit-no-such-command"]).run();
        drop(Bench::words(&["sleep", "60"]));
        let mut bench = Bench::words(&["sleep", "60"]);
        bench.running.stop(now(), Status::Cancelled, Duration::ZERO);
        bench.run();
    }
    assert_eq!(held(), before);
    let children = rustix::process::waitid(WaitId::All, WaitIdOptions::EXITED | WaitIdOptions::NOHANG);
    assert_eq!(children.unwrap_err(), rustix::io::Errno::CHILD);
}
