//! Connects to servers without blocking.

use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::path::Path;
use std::time::Duration;

use rustix::event::{PollFd, PollFlags, Timespec};
use rustix::io::Errno;
use rustix::net::{AddressFamily, RecvFlags, SocketAddrUnix, SocketFlags, SocketType};

use crate::layout::ServerAddress;
use crate::net::dial::Unreachable;
use crate::net::{self, Unresolved};

const NONBLOCKING: SocketFlags = SocketFlags::NONBLOCK.union(SocketFlags::CLOEXEC);

/// How long to wait for a TCP connection or a name lookup. The kernel retries after a second.
pub(crate) const CONNECT_MAX: Duration = Duration::from_secs(2);

/// The maximum number of reads of an unwanted answer in one turn of a loop.
const DISCARDED_READS_MAX: u32 = 16;

/// The interval between keepalive probes to a silent host. The kernel sends nine by default.
const ASK_AFTER: Duration = Duration::from_secs(5);

const NOW: Timespec = Timespec { tv_sec: 0, tv_nsec: 0 };

const PEEK: RecvFlags = RecvFlags::PEEK.union(RecvFlags::DONTWAIT);

/// Begins to connect to an address, or returns `None` while its name is being resolved. Use [`is_established`] to learn
/// when the connection is ready.
///
/// If a name has several addresses, this waits up to `wait_max` for one of them to answer, so do not call it while
/// holding a lock.
pub(crate) fn connect(address: &ServerAddress, wait_max: Duration) -> io::Result<Option<OwnedFd>> {
    match address {
        ServerAddress::Path(path) => connect_to_path(path).map(Some),
        ServerAddress::Tcp(name) => match net::dial::connect(name, wait_max) {
            Ok(connection) => Ok(Some(connection)),
            Err(Unreachable::NoAddress(Unresolved::Pending)) => Ok(None),
            Err(error) => Err(io::Error::other(error.to_string())),
        },
    }
}

/// The error for a server that has not answered in time. `is_found` means that its address is known.
pub(crate) fn timed_out(is_found: bool) -> io::Error {
    io::Error::other(if is_found {
        "no answer"
    } else {
        "the name was not found"
    })
}

/// Connects to a Unix socket.
pub(crate) fn connect_to_path(path: &Path) -> io::Result<OwnedFd> {
    let socket = rustix::net::socket_with(AddressFamily::UNIX, SocketType::STREAM, NONBLOCKING, None)?;
    match rustix::net::connect(&socket, &SocketAddrUnix::new(path)?) {
        Err(Errno::AGAIN) => Err(io::Error::other("its listen backlog is full")),
        connected => Ok(connected.map(|()| socket)?),
    }
}

/// Whether a connection is established yet.
pub(crate) fn is_established(socket: &OwnedFd) -> io::Result<bool> {
    let mut fds = [PollFd::new(socket, PollFlags::OUT)];
    if rustix::event::poll(&mut fds, Some(&NOW))? == 0 {
        return Ok(false);
    }
    rustix::net::sockopt::socket_error(socket)??;
    Ok(true)
}

/// Whether the peer still has an established connection open. Consumes no input.
pub(crate) fn is_open(socket: impl AsFd) -> bool {
    is_silent(&socket) || rustix::net::recv(socket, &mut [0; 1], PEEK).is_ok_and(|(_, length)| length > 0)
}

/// Whether the other end has neither sent anything nor closed the connection.
pub(crate) fn is_silent(socket: impl AsFd) -> bool {
    let received = rustix::net::recv(socket, &mut [0; 1], PEEK);
    matches!(received, Err(Errno::AGAIN | Errno::INTR))
}

/// Enables keepalive, so that a TCP connection fails within a minute of its host dying.
pub(crate) fn notice_dead_host(socket: &OwnedFd) {
    use rustix::net::sockopt;
    // These fail for a Unix socket.
    let _ = sockopt::set_tcp_keepidle(socket, ASK_AFTER)
        .and_then(|()| sockopt::set_tcp_keepintvl(socket, ASK_AFTER))
        .and_then(|()| sockopt::set_socket_keepalive(socket, true));
}

/// Whether the peer has closed a Unix connection, or a TCP connection that this end has shut down. Pending input need
/// not be read first.
pub(crate) fn is_closed(socket: &OwnedFd) -> bool {
    let mut fds = [PollFd::new(socket, PollFlags::empty())];
    rustix::event::poll(&mut fds, Some(&NOW)).is_ok_and(|ready| ready > 0)
}

/// Discards pending input, with a limit on the number of reads so that the loop is not delayed.
pub(crate) fn discard(socket: &OwnedFd) {
    let mut bytes = vec![0; 64 * 1024];
    let mut read = || rustix::net::recv(socket, &mut bytes, RecvFlags::DONTWAIT);
    for _ in 0..DISCARDED_READS_MAX {
        if !read().is_ok_and(|(_, length)| length > 0) {
            return;
        }
    }
}
