//! The slot's own sockets, which clients use instead of the broker ("The direct route" in core/src/slot/README.md).

use std::net::SocketAddr;
use std::ops::RangeInclusive;
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use std::time::Duration;

use tracing::{debug, warn};
use zhit_core::protocol::limits::{DIRECT_PORTS_TRIED_MAX, SOCKET_PATH_BYTES_MAX};
use zhit_core::protocol::route::handover_endpoint;
use zhit_core::protocol::{Message, Moment, Peer, SlotId, Timing};

use crate::layout::SLOTS_MAX;
use crate::net::link::decode;
use crate::net::{DROPPED_PER_CALL_MAX, NetError, Remote, Router, Sent, endpoint, endpoint_at};
use crate::os::clock;
use crate::sockets::handover::{Handover, Inbox};
use crate::worker::shared::WorkerShared;

/// The maximum number of messages that a client may leave unread on a direct connection: 32 MB if all of them are full.
const UNREAD_MESSAGES_MAX: i32 = 4096;

/// The pause between two searches for a port. A lease waits for each search, and the range may stay full.
const PORT_RETRY: Duration = Duration::from_secs(5);

/// The slot's port for clients on other hosts.
#[derive(Clone, Copy)]
enum Port {
    Wanted { search_at: Moment, has_warned: bool },
    Bound,
}

/// Why a search found no port.
enum NoPort {
    /// The host's addresses are unknown. The broker logs the reason.
    NoAddress,
    AllTaken,
}

/// The two sockets: one for messages, and one for connections that listeners pass to the slot.
pub(super) struct DirectSockets {
    slot: SlotId,
    path: PathBuf,
    /// The first socket, and its addresses; `None` until the first lease.
    router: Option<(Router, Vec<String>)>,
    /// Also `None` until the first lease, or if the socket could not be created.
    inbox: Option<Inbox>,
    /// The extension of the second socket's path. It differs for every new socket, even across worker restarts, so a
    /// listener that has not noticed that the previous socket closed receives an error and asks for another slot.
    extension: u64,
    port: Port,
}

impl DirectSockets {
    /// Prepares a slot's sockets, which will be created at `path` and next to it.
    pub(super) const fn new(slot: SlotId, path: PathBuf, extension: u64) -> Self {
        Self {
            slot,
            path,
            router: None,
            inbox: None,
            extension,
            port: Port::Wanted {
                search_at: Moment::ZERO,
                has_warned: false,
            },
        }
    }

    /// Creates any missing sockets. Returns whether one was missing.
    pub(super) fn listen(&mut self, worker: &WorkerShared) -> bool {
        let lacks_inbox = self.inbox.is_none();
        if self.router.is_none() {
            let slot = self.slot;
            let warn = |error: &NetError| warn!(%slot, %error, "cannot listen for clients; they reach this slot through the broker");
            self.router = self.bind(worker).inspect_err(warn).ok();
        }
        if lacks_inbox {
            self.renew_inbox();
        }
        self.open_port(worker) || lacks_inbox
    }

    /// Listens on the path.
    fn bind(&self, worker: &WorkerShared) -> Result<(Router, Vec<String>), NetError> {
        let mut router = Router::new(&worker.context)?;
        // If a client leaves more unread, the slot drops the rest, and the client resumes the Hit through the broker.
        router.drop_unread(UNREAD_MESSAGES_MAX)?;
        router.bind(&self.path)?;
        Ok((router, vec![endpoint(&self.path)?]))
    }

    /// Searches for a port, if the host has a range and a search is due. Returns whether the slot has a new port.
    fn open_port(&mut self, worker: &WorkerShared) -> bool {
        let (
            Port::Wanted {
                search_at,
                mut has_warned,
            },
            Some((remote, ports)),
            Some((router, addresses)),
        ) = (self.port, &worker.fixed.direct, &mut self.router)
        else {
            return false;
        };
        if clock::now() < search_at {
            return false;
        }
        match bind_port(self.slot, remote, ports, worker.fixed.timing, router) {
            Ok(address) => {
                addresses.push(endpoint_at(address));
                self.port = Port::Bound;
                return true;
            }
            Err(NoPort::AllTaken) if !has_warned => {
                let (slot, from, to) = (self.slot, ports.start(), ports.end());
                warn!(%slot, "no free port in {from}-{to}; clients on other hosts reach this slot only through its broker");
                has_warned = true;
            }
            Err(_) => {}
        }
        let search_at = clock::now() + PORT_RETRY;
        self.port = Port::Wanted { search_at, has_warned };
        false
    }

    /// The addresses to announce in OPENED.
    pub(super) fn endpoints(&self) -> Vec<String> {
        let inbox = self.inbox.iter().map(|inbox| handover_endpoint(inbox.path()));
        self.router
            .iter()
            .flat_map(|(_, addresses)| addresses)
            .cloned()
            .chain(inbox)
            .collect()
    }

    /// The socket for messages.
    pub(super) fn router(&self) -> Option<&Router> {
        self.router.as_ref().map(|(router, _)| router)
    }

    /// Sends a message. Returns false if the client has disconnected or is not reading.
    pub(super) fn send(&mut self, peer: Peer, message: &Message) -> Result<bool, NetError> {
        let Some((router, _)) = &mut self.router else {
            return Ok(false);
        };
        Ok(router.send(peer, message.encode())? == Sent::Done)
    }

    /// The next message. `None` if there is none now, or after [`DROPPED_PER_CALL_MAX`] invalid messages in a row; the
    /// next poll finds the rest.
    pub(super) fn recv(&mut self) -> Result<Option<(Peer, Message)>, NetError> {
        let Some((router, _)) = &mut self.router else {
            return Ok(None);
        };
        for _ in 0..DROPPED_PER_CALL_MAX {
            let Some((peer, received)) = router.recv()? else {
                break;
            };
            if let (Some(peer), Some(message)) = (peer, decode(received, self.slot)) {
                return Ok(Some((peer, message)));
            }
        }
        Ok(None)
    }

    /// The socket for connections.
    pub(super) const fn inbox(&self) -> Option<&Inbox> {
        self.inbox.as_ref()
    }

    /// The next connection that a listener has passed.
    pub(super) fn take_connection(&mut self) -> Option<(OwnedFd, Handover)> {
        self.inbox.as_mut()?.take()
    }

    /// Whether a connection is waiting for a free file descriptor.
    pub(super) fn is_inbox_stuck(&self) -> bool {
        self.inbox.as_ref().is_some_and(Inbox::is_stuck)
    }

    /// Makes further handovers from listeners fail. Connections that already arrived can still be taken.
    pub(super) fn close_inbox(&self) {
        self.inbox.iter().for_each(Inbox::close);
    }

    /// Replaces the socket for connections with one at a new path.
    pub(super) fn renew_inbox(&mut self) {
        if self.router.is_none() {
            return;
        }
        self.extension = self.extension.wrapping_add(1);
        self.inbox = None;
        let path = inbox_path(&self.path, self.extension);
        let slot = self.slot;
        self.inbox = Inbox::new(path)
            .inspect_err(|error| warn!(%slot, %error, "cannot take over connections; listeners relay them instead"))
            .ok();
    }
}

/// Adds as many of the extension's last digits as a socket's path has room for. With only four, one worker in 65,536
/// would get the path of its predecessor.
fn inbox_path(socket: &Path, extension: u64) -> PathBuf {
    let digits = format!("{extension:016x}");
    let room = SOCKET_PATH_BYTES_MAX.saturating_sub(socket.as_os_str().len() + ".".len());
    socket.with_added_extension(&digits[digits.len() - room.clamp(4, digits.len())..])
}

/// Listens on a free port in the host's range. All slots on the host share the range, and each starts searching at a
/// different port. Returns the address for OPENED; clients combine its port with the broker's IP address.
fn bind_port(
    slot: SlotId,
    remote: &Remote,
    ports: &RangeInclusive<u16>,
    timing: Timing,
    router: &mut Router,
) -> Result<SocketAddr, NoPort> {
    let Timing { interval, liveness, .. } = timing;
    let places = remote.places().map_err(|_| NoPort::NoAddress)?.addresses;
    let shown = remote.address.addresses().ok().and_then(|all| all.first().copied());
    let count = usize::from(ports.end() - ports.start()) + 1;
    let first = (slot.worker.0 as usize)
        .wrapping_mul(SLOTS_MAX as usize)
        .wrapping_add(slot.number as usize - 1)
        % count;
    let in_turn = ports.clone().cycle().skip(first);
    for port in in_turn.take(count.min(DIRECT_PORTS_TRIED_MAX)) {
        let mut is_bound = false;
        for place in &places {
            let address = SocketAddr::new(place.ip(), port);
            // A client's connection counts as broken once it has been silent for `liveness` intervals.
            match router.bind_to(address, &remote.keys, interval * liveness) {
                Ok(()) => is_bound = true,
                Err(error) => debug!(%slot, %address, %error, "cannot listen on this port"),
            }
        }
        if is_bound {
            let shown = shown.or(places.first().copied()).ok_or(NoPort::NoAddress)?;
            return Ok(SocketAddr::new(shown.ip(), port));
        }
    }
    Err(NoPort::AllTaken)
}

#[cfg(test)]
mod tests {
    use zhit_core::protocol::WorkerId;
    use zhit_core::protocol::head::Encoded;
    use zhit_core::protocol::message::Ping;

    use super::*;
    use crate::net::tests::wait_for;
    use crate::net::{Context, Dealer, Interest};

    /// Otherwise garbage at the slot's port would stop its Hit (rule A1).
    #[test]
    fn a_flood_of_invalid_messages_is_read_a_few_at_a_time() {
        let (dir, context) = (tempfile::tempdir().unwrap(), Context::new().unwrap());
        let mut listener = DirectSockets::new(SlotId::new(WorkerId(1), 1), dir.path().join("slot"), 0);
        let mut router = Router::new(&context).unwrap();
        router.bind(&listener.path).unwrap();
        listener.router = Some((router, Vec::new()));
        let mut dealer = Dealer::new(&context).unwrap();
        dealer.connect(&listener.path).unwrap();
        wait_for(&dealer, Interest::WRITE);
        let garbage = Encoded {
            header: "garbage".into(),
            body: None,
        };
        let flood = std::iter::repeat_n(garbage, DROPPED_PER_CALL_MAX * 3);
        for frames in flood.chain([Message::Ping(Ping { nonce: 1 }).encode()]) {
            assert_eq!(dealer.send(frames).unwrap(), Sent::Done);
        }
        let calls = std::iter::repeat_with(|| {
            wait_for(listener.router().unwrap(), Interest::READ);
            listener.recv().unwrap()
        });
        assert!(calls.take_while(Option::is_none).count() >= 3);
    }

    #[test]
    fn an_inbox_has_the_longest_name_that_fits() {
        let extension = |room: usize| {
            let socket = "w".repeat(SOCKET_PATH_BYTES_MAX - room);
            inbox_path(socket.as_ref(), 0x1234_5678_9abc)
                .extension()
                .unwrap()
                .to_owned()
        };
        assert_eq!([50, 7, 5].map(extension), ["0000123456789abc", "789abc", "9abc"]);
    }
}
