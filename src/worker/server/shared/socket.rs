//! The Unix socket on which a server process listens. The worker creates it, and keeps it open.
//!
//! A connection that the process has not accepted therefore outlives it, and the next process accepts it instead. The
//! worker can also see whether connections are waiting.

use std::fs;
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixListener;
use std::path::Path;
use std::sync::Arc;

use nix::sys::socket::{getsockopt, sockopt::PeerCredentials};
use rustix::event::{PollFd, PollFlags, Timespec};
use rustix::fs::{OFlags, fcntl_getfl, fcntl_setfl};
use rustix::io::retry_on_intr;
use rustix::net::{SendFlags, Shutdown};
use rustix::process::getpid;

use super::dial;
use crate::layout::SLOTS_MAX;
use crate::os::signals;
use crate::runtime::PlacedFile;

const NOW: Timespec = Timespec { tv_sec: 0, tv_nsec: 0 };

/// Length of a `RefusalToken`.
pub const REFUSAL_BYTES: usize = 32;

/// Random bytes that the worker sends, with nothing else, over each connection that the server never accepted. They
/// tell the slot that its Hit has not begun.
pub(crate) type RefusalToken = [u8; REFUSAL_BYTES];

#[derive(Debug)]
pub(crate) struct ServerSocket {
    file: PlacedFile,
    listener: Arc<UnixListener>,
}

impl ServerSocket {
    /// Creates the socket, replacing any file that an earlier server left at this path.
    pub(crate) fn create(path: &Path) -> io::Result<Self> {
        match fs::remove_file(path) {
            // Otherwise a read-only disk would be reported as an address in use.
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _ => {}
        }
        let listener = UnixListener::bind(path)?;
        rustix::net::listen(&listener, SLOTS_MAX.cast_signed())?;
        let file = PlacedFile::new(path.to_owned(), &path.symlink_metadata()?);
        let listener = Arc::new(listener);
        Ok(Self { file, listener })
    }

    /// A descriptor for the server process.
    pub(crate) fn inherit(&self) -> io::Result<OwnedFd> {
        Ok(self.listener.try_clone()?.into())
    }

    /// Connects without waiting for the server.
    pub(crate) fn connect(&self) -> io::Result<OwnedFd> {
        dial::connect_to_path(self.file.path())
    }

    /// Whether a connection is waiting to be accepted.
    pub(crate) fn has_waiting(&self) -> bool {
        let mut fds = [PollFd::new(&self.listener, PollFlags::IN)];
        rustix::event::poll(&mut fds, Some(&NOW)).is_ok_and(|ready| ready > 0)
    }

    /// Closes the socket and all waiting connections.
    pub(crate) fn close(self, refusal: &RefusalToken) {
        self.file.remove();
        // Other processes may have inherited the socket. This fails only if it is not listening.
        let _ = rustix::net::shutdown(&self.listener, Shutdown::Read);
        self.refuse_waiting(refusal);
    }

    /// Closes all waiting connections, but leaves the socket usable: if accept(2) failed, the server might exit and
    /// lose its other Hits.
    pub(crate) fn refuse_waiting(&self, refusal: &RefusalToken) {
        if self.has_waiting() {
            refuse(&self.listener, refusal);
        }
    }

    /// Like `refuse_waiting`, but on a separate thread, because a compromised server can make accept(2) block. Closing
    /// the socket ends the thread.
    pub(crate) fn refuse_waiting_apart(&self, refusal: RefusalToken) {
        // Each such thread holds a reference.
        if self.has_waiting() && Arc::strong_count(&self.listener) == 1 {
            let listener = Arc::clone(&self.listener);
            let _ = signals::spawn("refuser", move || refuse(&listener, &refusal));
        }
    }
}

fn refuse(listener: &UnixListener, refusal: &RefusalToken) {
    // The server may accept the last connection before we do, so accept(2) must not block. The server shares this flag
    // with us.
    let Ok(flags) = fcntl_getfl(listener) else { return };
    if fcntl_setfl(listener, flags | OFlags::NONBLOCK).is_err() {
        return;
    }
    while let Ok(connection) = retry_on_intr(|| rustix::net::accept(listener)) {
        // Other processes of this user can connect, too.
        if getsockopt(&connection, PeerCredentials).is_ok_and(|peer| peer.pid() == getpid().as_raw_pid()) {
            // This fails if the Hit has ended.
            let _ = rustix::net::send(&connection, refusal, SendFlags::DONTWAIT | SendFlags::NOSIGNAL);
        }
    }
    let _ = fcntl_setfl(listener, flags);
}

#[cfg(test)]
mod tests {
    use rustix::net::RecvFlags;

    use super::*;

    #[test]
    fn only_connections_that_the_server_has_not_taken_are_refused() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("server");
        let socket = ServerSocket::create(&path).unwrap();
        let refusal = [7; REFUSAL_BYTES];
        let received = |connection: &OwnedFd| {
            let mut bytes = [0; REFUSAL_BYTES + 1];
            let (_, length) = rustix::net::recv(connection, &mut bytes, RecvFlags::DONTWAIT).ok()?;
            Some(bytes[..length].to_vec())
        };
        let connections: Vec<_> = (1..=3).map(|_| socket.connect().unwrap()).collect();
        let (server, _) = socket.listener.accept().unwrap();
        assert!(socket.has_waiting());
        socket.refuse_waiting(&refusal);
        let refused = Some(refusal.to_vec());
        let all: Vec<_> = connections.iter().map(received).collect();
        assert_eq!(all, [None, refused.clone(), refused.clone()]);
        // The server can still use the socket.
        let taken = socket.connect().unwrap();
        let (other, _) = socket.listener.accept().unwrap();
        let late = socket.connect().unwrap();
        socket.close(&refusal);
        assert_eq!([&taken, &late].map(received), [None, refused]);
        assert!(!path.exists());
        drop((server, other));
    }

    #[test]
    fn the_next_process_takes_the_connections_that_wait() {
        let dir = tempfile::tempdir().unwrap();
        let socket = ServerSocket::create(&dir.path().join("server")).unwrap();
        let first = UnixListener::from(socket.inherit().unwrap());
        let connection = socket.connect().unwrap();
        drop(first);
        assert!(socket.has_waiting() && dial::is_open(&connection));
        let next = UnixListener::from(socket.inherit().unwrap());
        next.accept().unwrap();
        assert!(!socket.has_waiting());
    }
}
