//! Finds out which of many hosts have a running broker, without waiting for any of them.
//!
//! A broker greets every new connection. The kernel accepts connections even for a frozen broker, so only the greeting
//! counts.

use std::os::fd::OwnedFd;

use rustix::io::Errno;
use rustix::process::{Resource, getrlimit};
use zhit_core::protocol::Moment;
use zhit_core::protocol::limits::CONNECT_TIMEOUT;
use zhit_core::unreachable::UnreachableCause;

use super::{Address, dial};

/// The maximum number of hosts that are tried at a time. Each may need a thread for its name lookup.
const ATTEMPTS_MAX: usize = 128;

/// How many addresses of a host are tried. IPv6 and IPv4 take turns, so this covers both.
const ADDRESSES_PER_HOST: usize = 2;

/// Connection attempts may use at most one in this many of the process's file descriptors.
const DESCRIPTOR_SHARE: usize = 4;

/// The size of libzmq's greeting. Reading all that has arrived lets the connection close without a reset.
const GREETING_BYTES_MAX: usize = 64;

struct ConnectionAttempt {
    host: String,
    address: Address,
    /// The connections in progress; `None` during the name lookup.
    sockets: Option<Vec<OwnedFd>>,
    /// The end of the current step.
    until: Moment,
}

impl ConnectionAttempt {
    /// Returns `Ok` once the host's broker greets, or the cause once the attempt has failed.
    fn turn(&mut self, now: Moment) -> Option<Result<(), UnreachableCause>> {
        if self.sockets.is_none() {
            let addresses = match self.address.addresses() {
                Ok(addresses) => addresses,
                Err(_) if now < self.until => return None,
                Err(unresolved) => return Some(Err(unresolved.into())),
            };
            let addresses = dial::in_turn(&addresses).into_iter().take(ADDRESSES_PER_HOST);
            self.sockets = Some(addresses.filter_map(|address| dial::begin(address).ok()).collect());
            // The connection takes one round trip, and the greeting another.
            self.until = now + 2 * CONNECT_TIMEOUT;
        }
        let sockets = self.sockets.as_mut()?;
        for socket in std::mem::take(sockets) {
            match has_greeted(&socket) {
                Some(true) => return Some(Ok(())),
                Some(false) => {}
                None => sockets.push(socket),
            }
        }
        if !sockets.is_empty() && now < self.until {
            None
        } else if sockets.iter().any(|socket| rustix::net::getpeername(socket).is_ok()) {
            Some(Err(UnreachableCause::Silent))
        } else {
            Some(Err(UnreachableCause::NoConnection(None)))
        }
    }
}

/// Whether the other side has sent anything; `None` while it still may.
fn has_greeted(socket: &OwnedFd) -> Option<bool> {
    match rustix::io::read(socket, &mut [0; GREETING_BYTES_MAX]) {
        Err(Errno::AGAIN | Errno::INTR) => None,
        result => Some(result.is_ok_and(|count| count > 0)),
    }
}

/// The running connection attempts. Dropping one closes its connections.
#[derive(Default)]
pub(super) struct ConnectionAttempts(Vec<ConnectionAttempt>);

impl ConnectionAttempts {
    /// How many more connection attempts may begin now.
    pub(super) fn room(&self) -> usize {
        // The soft limit counts, because commands that only send requests do not raise it.
        let allowed = getrlimit(Resource::Nofile)
            .current
            .and_then(|limit| usize::try_from(limit).ok());
        let affordable = allowed.unwrap_or(usize::MAX) / DESCRIPTOR_SHARE / ADDRESSES_PER_HOST;
        ATTEMPTS_MAX.min(affordable).saturating_sub(self.0.len())
    }

    pub(super) fn begin(&mut self, now: Moment, host: String, address: Address) {
        self.0.push(ConnectionAttempt {
            host,
            address,
            sockets: None,
            until: now + CONNECT_TIMEOUT,
        });
    }

    /// Returns the hosts whose connection attempts have finished, each with its result.
    pub(super) fn turn(&mut self, now: Moment) -> Vec<(String, Result<(), UnreachableCause>)> {
        let mut results = Vec::new();
        for mut attempt in std::mem::take(&mut self.0) {
            match attempt.turn(now) {
                Some(result) => results.push((attempt.host, result)),
                None => self.0.push(attempt),
            }
        }
        results
    }
}

#[cfg(test)]
mod tests {
    use rustix::process::{Rlimit, setrlimit};

    use super::*;

    #[test]
    fn attempts_fit_into_the_soft_limit_on_descriptors() {
        let lowered = Rlimit {
            current: Some(64),
            ..getrlimit(Resource::Nofile)
        };
        setrlimit(Resource::Nofile, lowered).unwrap();
        assert_eq!(ConnectionAttempts::default().room(), 8);
    }
}
