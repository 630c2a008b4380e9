//! Refuses the callers that wait on a service manager's socket for a process that has failed to start.
//!
//! The manager keeps the socket open and starts the service again, so nothing else would ever answer them. Each waiting
//! caller blocks a process of its web server, which soon has none left even for requests that do not use zhit.

use std::os::fd::OwnedFd;
use std::time::Duration;

use rustix::io::{Errno, ioctl_fionbio};
use rustix::net::{RecvFlags, SocketFlags, accept_with, getsockname, recv};
use zhit_core::frame::{Busy, Over};
use zhit_core::protocol::{Moment, SocketFraming};

use super::LeavingConnection;
use super::listen::is_from_predecessor;
use crate::net::{Interest, Poll};
use crate::os::{clock, spawn};
use crate::runtime::{forget_failed_starts, record_failed_start};

/// Callers keep waiting until starts have failed for this long, which is the default `--wait` of `zhit serve`. Many
/// causes pass sooner, such as a database that is still starting.
const FAILING_MAX: Duration = Duration::from_secs(10);

/// The pass ends after this time, even if callers keep arriving, because it delays the next start.
const PASS_MAX: Duration = Duration::from_secs(1);

/// How many connections may stay open until their callers have spoken or left. Any others are closed at once, which
/// keeps the pass within the usual limit of 1,024 open files.
const OPEN_MAX: usize = 512;

/// Callers may be guests, so the cause stays in the log.
const REASON: &str = "the service behind this socket cannot start; see its log for the reason; nothing ran";

/// Whether the callers of a socket understand an `X` frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Callers {
    /// They send zhit's frames, without TLS.
    Framed,
    /// They speak another protocol, in which the frame would be garbage.
    Foreign,
    /// The flags or the layout are invalid, so only a caller's first bytes can tell.
    Unknown,
}

impl Callers {
    /// Judges by the start of a connection. A first frame is `H`, `D` or `E`, followed by a length whose first byte is
    /// almost always 0. That rules out text such as "HEAD /" or "EHLO".
    const fn of_first_bytes(bytes: &[u8]) -> Self {
        match bytes {
            [b'H' | b'D' | b'E', 0..=8, ..] => Self::Framed,
            _ => Self::Foreign,
        }
    }
}

/// A connection that is being refused.
enum Refusal {
    /// Its protocol is not known yet.
    Silent(OwnedFd),
    Told(LeavingConnection),
}

impl Refusal {
    /// Makes progress without blocking. Returns `None` once the connection is closed.
    fn turn(self, now: Moment, callers: Callers) -> Option<Self> {
        let mut leaving = match self {
            Self::Told(leaving) => leaving,
            Self::Silent(connection) => match protocol_of(&connection, callers) {
                Callers::Unknown => return Some(Self::Silent(connection)),
                Callers::Foreign => return None,
                Callers::Framed => {
                    let over = Over::busy(Busy::Other, REASON);
                    LeavingConnection::refused(now, connection, SocketFraming::Zhit, Some(&over))
                }
            },
        };
        (!leaving.turn(now)).then_some(Self::Told(leaving))
    }
}

fn protocol_of(connection: &OwnedFd, callers: Callers) -> Callers {
    if callers != Callers::Unknown {
        return callers;
    }
    let mut bytes = [0; 2];
    match recv(connection, &mut bytes, RecvFlags::PEEK | RecvFlags::DONTWAIT) {
        Ok((count, _)) => Callers::of_first_bytes(&bytes[..count]),
        Err(Errno::AGAIN) => Callers::Unknown,
        Err(_) => Callers::Foreign,
    }
}

/// Records this failure, and returns whether the socket's callers may have waited for [`FAILING_MAX`]. If that cannot
/// be recorded, the next start is unlikely to work either.
fn has_failed_for_long(socket: &OwnedFd, started_at: Moment) -> bool {
    let now = clock::now();
    record_failed_start(&address_of(socket), now).is_none_or(|series| series + now.since(started_at) >= FAILING_MAX)
}

/// Call this just before reporting readiness, so that a later failure counts as the first.
pub fn forget_failures() {
    spawn::visit_sockets_unless_ready(|inherited| forget_failed_starts(&address_of(&inherited.socket)));
}

fn address_of(socket: &OwnedFd) -> String {
    format!("{:?}", getsockname(socket))
}

/// Closes the connections that wait on the service manager's sockets, and returns their number. Does nothing if the
/// next start may well serve them, because this process has been ready or the failures are recent. Nor does it if this
/// process was to replace another, which still serves them.
pub fn refuse_queued(callers: Callers, started_at: Moment) -> u64 {
    let sockets = spawn::sockets_unless_ready();
    let sockets = sockets.iter().filter(|socket| !is_from_predecessor(socket));
    let sockets = sockets.filter(|inherited| has_failed_for_long(&inherited.socket, started_at));
    let until = clock::now() + PASS_MAX;
    let mut open = Vec::new();
    let mut count = 0;
    for inherited in sockets.filter(|inherited| ioctl_fionbio(&inherited.socket, true).is_ok()) {
        while clock::now() < until {
            let connection = match accept_with(&inherited.socket, SocketFlags::CLOEXEC | SocketFlags::NONBLOCK) {
                Ok(connection) => connection,
                Err(Errno::INTR | Errno::CONNABORTED) => continue,
                Err(Errno::MFILE) if !open.is_empty() => {
                    open.clear();
                    continue;
                }
                Err(_) => break,
            };
            count += 1;
            open.extend(Refusal::Silent(connection).turn(clock::now(), callers));
            open.truncate(OPEN_MAX);
        }
    }
    while !open.is_empty() && clock::now() < until && wait(&open, until) {
        let refusals = open.into_iter();
        open = refusals
            .filter_map(|refusal| refusal.turn(clock::now(), callers))
            .collect();
    }
    count
}

/// Waits for an event on any connection. Returns false if that is impossible.
fn wait(open: &[Refusal], until: Moment) -> bool {
    let mut poll = Poll::new();
    for refusal in open {
        match refusal {
            Refusal::Silent(connection) => poll.connection(connection, Interest::READ),
            Refusal::Told(leaving) => poll.connection(leaving, leaving.interest()),
        };
    }
    poll.wait(Some(until.since(clock::now()))).is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn other_protocols_are_not_mistaken_for_frames() {
        for bytes in [
            &b"HEAD /"[..],
            b"DELETE /",
            b"EHLO",
            b"E\r\n",
            b"\x16\x03\x01",
            b"\0\0\0\x08",
            b"",
        ] {
            assert_eq!(Callers::of_first_bytes(bytes), Callers::Foreign, "{bytes:?}");
        }
        for bytes in [b"H\0\0\0\x07", b"E\0\0\0\0", b"D\x01\0\0\0"] {
            assert_eq!(Callers::of_first_bytes(bytes), Callers::Framed, "{bytes:?}");
        }
    }
}
