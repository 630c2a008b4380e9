//! SIGINT and SIGTERM end a client immediately, whatever it is waiting for.

use std::io::Write as _;
use std::time::Duration;

use rustix::fs::{CWD, Mode, mkfifoat};
use rustix::process::{Pid, Signal, kill_process_group};
use support::host::{Host, Process, eventually, wait_until_asleep};
use zhit_core::protocol::limits::GRACE;

use super::{END_SIGNALS, WAITS_FOR_GO};

/// Checks that each signal ends the client, its handler and its Hit without waiting for a timeout.
#[track_caller]
fn signals_end(host: Host, start: impl Fn(&Host) -> Process) {
    for (signal, _) in END_SIGNALS {
        let client = start(&host);
        client.end_by(signal).died_by(signal);
        host.wait_for_handlers_to_end();
        host.wait_for_slots(1);
    }
    host.stop();
}

#[test]
fn a_client_without_a_broker_ends() {
    for (signal, _) in END_SIGNALS {
        let host = Host::new();
        let mut client = host.patient_client(&["x"]).start();
        eventually("a handler for SIGTERM", || handles_sigterm(&client).then_some(()));
        assert!(client.is_running());
        client.end_by(signal).died_by(signal).wrote("");
    }
}

#[test]
fn a_client_in_the_queue_ends() {
    let host = Host::serving(1, &[]);
    for (signal, _) in END_SIGNALS {
        let client = host.patient_client(&["--pool", "none", "x"]).start();
        host.wait_for("a client in the queue", |pong| pong.queued == 1);
        client.end_by(signal).died_by(signal);
        host.wait_for("an empty queue", |pong| pong.queued == 0);
    }
    host.stop();
}

#[test]
fn a_client_whose_stdin_is_silent_ends() {
    signals_end(Host::serving(1, &["--", "cat"]), |host| {
        let mut client = host.patient_client(&["--lines"]).hold_stdin().start();
        let stdin = client.stdin.as_mut().expect("stdin is a pipe");
        stdin.write_all(b"x\n").expect("the client reads");
        client.wait_for_stdout(2);
        client
    });
}

#[test]
fn a_client_whose_request_runs_ends() {
    signals_end(Host::with_script(1, &[], WAITS_FOR_GO), |host| {
        let client = host.patient_client(&["x"]).start();
        host.wait_for_file("started");
        std::fs::remove_file(host.room().join("started")).expect("the file was seen");
        client
    });
}

#[test]
fn a_client_whose_output_is_not_read_ends() {
    signals_end(
        Host::with_script(1, &[], "echo $$ > $ROOM/started; exec cat /dev/zero"),
        |host| {
            let client = host.patient_client(&["x"]).leave_stdout_unread().start();
            let pid = host.wait_for_file("started");
            std::fs::remove_file(host.room().join("started")).expect("the file was seen");
            // The handler never runs out of output, so all four processes sleep only once flow control has blocked the
            // reply.
            let pong = eventually("an answer of the broker", || host.pong_now());
            wait_until_asleep(&[client.pid(), pong.pid, pong.workers[0].pid, pid.parse().expect("a pid")]);
            client
        },
    );
}

#[test]
fn a_client_whose_request_is_not_read_ends() {
    signals_end(
        Host::with_script(1, &[], "echo $$ > $ROOM/started; exec sleep 1000"),
        |host| {
            let client = host.patient_client(&[]).stdin(vec![b'x'; 16 * 1024 * 1024]).start();
            host.wait_for_file("started");
            std::fs::remove_file(host.room().join("started")).expect("the file was seen");
            client
        },
    );
}

#[test]
fn a_local_client_ends_and_removes_its_files() {
    end_local_client(Duration::MAX);
}

#[test(wide("real time"))]
fn a_local_client_ends_without_waiting_for_the_grace() {
    end_local_client(GRACE);
}

fn end_local_client(limit: Duration) {
    for (signal, _) in END_SIGNALS {
        let host = Host::new();
        let client = host.client(&["--local", "--handler", WAITS_FOR_GO, "x"]);
        let temporary = host.room().join("tmp");
        std::fs::create_dir(&temporary).expect("a directory");
        let client = client.env("TMPDIR", &temporary).start();
        host.wait_for_file("started");
        client.end_by(signal).died_by(signal).sooner_than(limit);
        assert_eq!(std::fs::read_dir(&temporary).expect("a directory").count(), 0);
        host.assert_nothing_left();
    }
}

/// Whether the process has installed a SIGTERM handler.
fn handles_sigterm(process: &Process) -> bool {
    let status = std::fs::read_to_string(format!("/proc/{}/status", process.pid())).unwrap_or_default();
    let caught = status.lines().find_map(|line| line.strip_prefix("SigCgt:"));
    let caught = caught.and_then(|digits| u64::from_str_radix(digits.trim(), 16).ok());
    caught.is_some_and(|caught| caught >> 14 & 1 == 1)
}

/// The client reads its layout before it installs its signal handlers.
#[test]
fn a_client_that_reads_its_layout_ends() {
    for (signal, _) in END_SIGNALS {
        let host = Host::new();
        let layout = host.room().join("layout.yaml");
        mkfifoat(CWD, &layout, Mode::RUSR | Mode::WUSR).expect("a pipe");
        let path = layout.to_str().expect("a path in UTF-8");
        let client = host.client(&["--layout", path, "x"]).start();
        let silent = std::fs::File::options()
            .write(true)
            .open(&layout)
            .expect("the client reads the pipe");
        client.end_by(signal).died_by(signal);
        drop(silent);
    }
}

/// After Ctrl-C, a shell only breaks out of a loop if the command itself died of SIGINT.
#[test]
fn ctrl_c_breaks_out_of_a_shell_loop() {
    let host = Host::with_script(1, &[], "echo $$ > $ROOM/started; exec sleep 1000");
    for client in ["x", "--hold -- sh -c 'echo > $ROOM/started; exec sleep 1000'"] {
        let script = format!("for i in 1 2 3; do echo $i; $ZHIT client {client}; done; echo went on");
        let shell = host
            .run_program("setsid", &["bash", "-c", &script])
            .env("ZHIT", env!("CARGO_BIN_EXE_zhit"))
            .start();
        host.wait_for_file("started");
        std::fs::remove_file(host.room().join("started")).expect("the file was seen");
        // Signal the whole process group, like a terminal.
        let group = i32::try_from(shell.pid()).ok().and_then(Pid::from_raw);
        kill_process_group(group.expect("a pid"), Signal::INT).expect("the group runs");
        shell.wait().died_by(Signal::INT).wrote("1\n");
        host.wait_for_slots(1);
    }
    host.stop();
}
