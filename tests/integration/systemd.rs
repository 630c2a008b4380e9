//! The broker and worker as systemd services (`Type=notify`).

use std::os::unix::net::UnixDatagram;
use std::time::Duration;

use rustix::process::Signal;
use support::cluster::addresses;
use support::host::{Host, Process, eventually, signal};

/// Waits for the next message to the service manager.
fn next_message(manager: &UnixDatagram) -> String {
    eventually("a message to the service manager", || {
        let mut message = [0; 64];
        let length = manager.recv(&mut message).ok()?;
        Some(String::from_utf8_lossy(&message[..length]).into_owned())
    })
}

#[test]
fn broker_and_worker_notify_the_service_manager_when_they_serve_and_when_they_stop() {
    let host = Host::new();
    for command in [
        &["broker"][..],
        &["worker", "--", "sh", "-c", "echo ${NOTIFY_SOCKET:-none}"],
    ] {
        let socket = host.room().join(command[0]);
        let manager = UnixDatagram::bind(&socket).expect("a socket");
        manager
            .set_read_timeout(Some(Duration::from_millis(50)))
            .expect("a limit");
        let mut service = host.zhit(command).env("NOTIFY_SOCKET", &socket).start();
        assert_eq!(next_message(&manager), "READY=1\n", "{command:?}");
        if command[0] == "worker" {
            host.client(&["x"]).run().code(0).wrote("none\n");
        }
        service.signal(Signal::TERM);
        assert_eq!(next_message(&manager), "STOPPING=1\n", "{command:?}");
        service.wait().code(0);
    }
    host.stop();
}

/// The shell assignment with which systemd addresses the watchdog to a service.
const FEEDS: &str = "WATCHDOG_PID=$$";

/// Starts a service that has a watchdog. The service's shell expands `variables`.
fn start_with_watchdog(host: &Host, arguments: &str, variables: &str) -> (Process, UnixDatagram) {
    let socket = host.room().join("manager");
    let _ = std::fs::remove_file(&socket);
    let manager = UnixDatagram::bind(&socket).expect("a socket");
    manager.set_nonblocking(true).expect("a mode");
    let script = format!("cd \"$ROOM\" && {variables} exec \"$0\" {arguments}");
    let service = host.run_program("sh", &["-c", &script, env!("CARGO_BIN_EXE_zhit")]);
    let service = service.env("NOTIFY_SOCKET", &socket).env("WATCHDOG_USEC", "200000");
    (service.start(), manager)
}

/// Waits for a message with this beginning, and returns its rest.
fn wait_for_message(manager: &UnixDatagram, beginning: &str) -> String {
    eventually(beginning, || {
        Some(next_message(manager).strip_prefix(beginning)?.trim().to_owned())
    })
}

#[test]
fn each_service_feeds_the_watchdog_even_while_its_server_starts() {
    let host = Host::new();
    for arguments in [
        "broker",
        "worker",
        "listen a.sock",
        "listen a.sock -- sh -c 'trap \"exit 0\" TERM; while sleep 0.01; do :; done'",
        "serve --listen b.sock -- sleep 3600",
        &format!("metrics {}", addresses(&["metrics"])[0]),
    ] {
        let (service, manager) = start_with_watchdog(&host, arguments, FEEDS);
        // These messages span longer than a loop may be late.
        for _ in 0..5 {
            wait_for_message(&manager, "WATCHDOG=1");
        }
        service.end_by(Signal::TERM).code(0);
    }
    host.stop();
}

#[test]
fn the_successor_of_a_listener_takes_over_the_watchdog() {
    let host = Host::new();
    let (mut first, manager) = start_with_watchdog(&host, "listen a.sock", FEEDS);
    wait_for_message(&manager, "READY=1");
    first.signal(Signal::HUP);
    let successor: u32 = wait_for_message(&manager, "MAINPID=").parse().expect("a pid");
    eventually("the end of the first process", || (!first.is_running()).then_some(()));
    while manager.recv(&mut [0; 64]).is_ok() {}
    wait_for_message(&manager, "WATCHDOG=1");
    signal(successor, Signal::TERM);
    first.wait().code(0);
    host.stop();
}

#[test]
fn a_watchdog_of_another_process_or_of_a_wrapper_is_left_alone() {
    let host = Host::new();
    for variables in ["WATCHDOG_PID=1", "ZHIT_WATCHDOG=0 WATCHDOG_PID=$$"] {
        let (service, manager) = start_with_watchdog(&host, "broker", variables);
        assert_eq!(next_message(&manager), "READY=1\n");
        let threads = zhit::os::heritage::other_threads(service.pid());
        assert!(!threads.contains(&"watchdog".to_owned()), "{variables}: {threads:?}");
        service.end_by(Signal::TERM).code(0);
    }
    host.stop();
}
