//! Broker and worker as services of systemd (`Type=notify`).

use std::os::unix::net::UnixDatagram;
use std::time::Duration;

use rustix::process::Signal;
use support::host::{Host, eventually};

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
