//! Finds out which of many hosts accept connections, without waiting for any of them.

use std::os::fd::OwnedFd;
use std::time::Duration;

use rustix::net::sockopt::socket_error;
use zhit_core::protocol::Moment;
use zhit_core::protocol::limits::CONNECT_TIMEOUT;

use super::{Address, Interest, NetError, Poll, dial};
use crate::os::descriptors_max;

/// The maximum number of hosts that are probed at a time. Each may need a thread for its name lookup.
const PROBES_MAX: usize = 128;

/// How many addresses of a host are probed. IPv6 and IPv4 take turns, so this covers both.
const ADDRESSES_PER_HOST: usize = 2;

/// Probes may use at most one in this many of the process's file descriptors.
const DESCRIPTOR_SHARE: usize = 4;

struct Probe {
    host: String,
    address: Address,
    /// The connections in progress; `None` during the name lookup.
    sockets: Option<Vec<OwnedFd>>,
    /// The end of the current step.
    until: Moment,
}

impl Probe {
    /// Returns whether the host accepts connections, once that is known.
    fn turn(&mut self, now: Moment) -> Result<Option<bool>, NetError> {
        if self.sockets.is_none()
            && let Ok(addresses) = self.address.addresses()
        {
            let addresses = dial::in_turn(&addresses).into_iter().take(ADDRESSES_PER_HOST);
            self.sockets = Some(addresses.filter_map(|address| dial::begin(address).ok()).collect());
            self.until = now + CONNECT_TIMEOUT;
        }
        if let Some(sockets) = &mut self.sockets {
            for socket in std::mem::take(sockets) {
                match has_connected(&socket)? {
                    Some(true) => return Ok(Some(true)),
                    Some(false) => {}
                    None => sockets.push(socket),
                }
            }
        }
        let has_failed = self.sockets.as_ref().is_some_and(Vec::is_empty) || now >= self.until;
        Ok(has_failed.then_some(false))
    }
}

/// Whether a connection succeeded; `None` while it is in progress.
fn has_connected(socket: &OwnedFd) -> Result<Option<bool>, NetError> {
    let mut poll = Poll::new();
    let key = poll.fd(socket, Interest::WRITE);
    let ready = poll.wait(Some(Duration::ZERO))?;
    let has_ended = ready.writable(key) || ready.failed(key);
    Ok(has_ended.then(|| socket_error(socket) == Ok(Ok(()))))
}

/// The running probes. Dropping one closes its connections.
#[derive(Default)]
pub(super) struct Probes(Vec<Probe>);

impl Probes {
    /// How many more probes may begin now.
    pub(super) fn room(&self) -> usize {
        let affordable = descriptors_max() / DESCRIPTOR_SHARE / ADDRESSES_PER_HOST;
        PROBES_MAX.min(affordable).saturating_sub(self.0.len())
    }

    pub(super) fn begin(&mut self, now: Moment, host: String, address: Address) {
        self.0.push(Probe {
            host,
            address,
            sockets: None,
            until: now + CONNECT_TIMEOUT,
        });
    }

    /// Returns the hosts whose probes have finished, and whether each accepts connections.
    pub(super) fn turn(&mut self, now: Moment) -> Result<Vec<(String, bool)>, NetError> {
        let mut results = Vec::new();
        for mut probe in std::mem::take(&mut self.0) {
            match probe.turn(now)? {
                Some(accepts) => results.push((probe.host, accepts)),
                None => self.0.push(probe),
            }
        }
        Ok(results)
    }
}
