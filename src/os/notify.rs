//! Tells systemd when this process is ready, and when it begins to exit (`Type=notify`). The protocol is
//! `sd_notify(3)`: one datagram to the socket in `$NOTIFY_SOCKET`.

pub mod watchdog;

use std::ffi::{OsStr, OsString};
use std::io;
use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tracing::warn;

use crate::sync;

/// Path of the service manager's socket.
const VARIABLE: &str = "NOTIFY_SOCKET";

/// Whether the last message was READY.
static READY: AtomicBool = AtomicBool::new(false);

/// Set between [`postpone`] and [`resume`]; then says whether [`ready`] was called meanwhile.
static POSTPONED: Mutex<Option<bool>> = Mutex::new(None);

/// Holds back the report of [`ready`], for a process that has a second condition.
pub fn postpone() {
    *sync::lock(&POSTPONED) = Some(false);
}

/// While the report is held back, asks the service manager to wait at least this long from now, even if that exceeds
/// `TimeoutStartSec`. A longer timeout stays in force.
pub fn extend_start(time: Duration) {
    if sync::lock(&POSTPONED).is_some() {
        notify(format!("EXTEND_TIMEOUT_USEC={}\n", time.as_micros()).as_bytes());
    }
}

/// The second condition holds: sends the report that was held back, if any. Repeated calls do nothing.
pub fn resume() {
    let postponed = sync::lock(&POSTPONED).take();
    if postponed == Some(true) {
        ready();
    }
}

/// Reports that this process is ready to serve. Repeated calls send nothing.
pub fn ready() {
    if let Some(is_due) = &mut *sync::lock(&POSTPONED) {
        *is_due = true;
        return;
    }
    super::role_thread::report_ready();
    super::spawn::on_ready();
    if !READY.swap(true, Ordering::AcqRel) {
        notify(b"READY=1\n");
    }
}

/// Reports that another process has taken over the service. After that this process reports nothing, because the
/// service manager accepts messages only from the service's main process.
pub fn continued_by(pid: u32) {
    watchdog::hand_over();
    if READY.swap(false, Ordering::AcqRel) {
        notify(format!("MAINPID={pid}\n").as_bytes());
    }
}

/// Records that the service manager already regards this process as ready, because its predecessor reported that.
pub fn continues() {
    super::spawn::on_ready();
    READY.store(true, Ordering::Release);
}

/// Reports that this process is finishing its work and will exit.
pub fn stopping() {
    if READY.swap(false, Ordering::AcqRel) {
        notify(b"STOPPING=1\n");
    }
}

/// Sends these lines to the service manager, if there is one.
pub fn notify(state: &[u8]) {
    let Some(socket) = socket() else {
        return;
    };
    // If the message is lost, the service manager waits until its own timeout, but this process keeps running.
    if let Err(error) = send(&socket, state) {
        warn!(%error, "cannot notify the service manager");
    }
}

fn socket() -> Option<OsString> {
    std::env::var_os(VARIABLE).filter(|socket| !socket.is_empty())
}

fn send(socket: &OsStr, state: &[u8]) -> io::Result<()> {
    let address = match socket.as_bytes() {
        [b'@', name @ ..] => SocketAddr::from_abstract_name(name)?,
        _ => SocketAddr::from_pathname(socket)?,
    };
    let ours = UnixDatagram::unbound()?;
    // If the service manager does not read, the send must fail instead of blocking.
    ours.set_nonblocking(true)?;
    ours.send_to_addr(state, &address).map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_reach_both_kinds_of_sockets() {
        let room = tempfile::tempdir().unwrap();
        let path = room.path().join("notify");
        let by_path = UnixDatagram::bind(&path).unwrap();
        let name = format!("zhit-notify-{}", std::process::id());
        let address = SocketAddr::from_abstract_name(&name).unwrap();
        let by_name = UnixDatagram::bind_addr(&address).unwrap();
        for (socket, named) in [
            (by_path, path.clone().into_os_string()),
            (by_name, format!("@{name}").into()),
        ] {
            send(&named, b"READY=1\n").unwrap();
            let mut received = [0; 32];
            let length = socket.recv(&mut received).unwrap();
            assert_eq!(&received[..length], b"READY=1\n");
        }
        assert!(send(room.path().join("none").as_os_str(), b"READY=1\n").is_err());
    }
}
