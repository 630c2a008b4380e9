//! The options of a listener, as plain types.

use std::ffi::OsString;
use std::time::Duration;

use zhit_core::permissions::{Access, Principal};
use zhit_core::protocol::{SocketFraming, Timing};
use zhit_core::session::Config;

use crate::layout::{Listen, PlaceInCluster, ServerAddress};
use crate::net::OtherBrokers;

/// How a listener relates to the cluster, which decides how it learns of a new layout.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope {
    /// It runs on a host, whose broker passes on each reload.
    Host,
    /// It runs on a machine that is no host, such as a guest's. `zhit reload --all` does not reach that machine, so the
    /// listener takes its hosts from the layout file too.
    Outside,
    /// It belongs to a private pool, so the layout provides only its guests.
    Private,
}

/// The settings that a listener adopts without a reload when its layout file changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Following {
    /// It only logs the change.
    Nothing,
    /// It adopts the guests and, [outside the cluster](Scope::Outside), the hosts.
    Layout,
    /// Outside the cluster, it also rereads its key. This is not the default, because hosts refuse a new key until they
    /// reload.
    LayoutAndKey,
}

/// The options of `zhit listen`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListenOptions {
    /// Host, cluster and layout.
    pub place: PlaceInCluster,
    /// How the listener relates to the cluster.
    pub scope: Scope,
    /// The settings that the listener adopts by itself when its layout file changes.
    pub following: Following,
    /// Interval, liveness and patience.
    pub timing: Timing,
    /// Settings of the Hits. Clients of the socket can change some of them.
    pub hit: Config,
    /// Path of the socket, or the address of a TCP port.
    pub address: ServerAddress,
    /// The flags, merged with the pool's keys. The values for Hits are final only in `hit`, and a reload can change
    /// `max_waiting`, so only the start reads it here.
    pub settings: Listen,
    /// The TCP clients and their permissions. `None` admits anyone with a valid certificate.
    pub guests: Option<Vec<Principal>>,
    /// The public keys that the layout lists under `hosts` and `access`.
    pub listed_keys: Access,
    /// The command to run while the socket exists, or empty for none.
    pub command: Vec<OsString>,
    /// Framing of the connections.
    pub framing: SocketFraming,
    /// The only pool that clients can use, or `None` to let them choose.
    pub pool: Option<String>,
    /// How long connected clients have to finish after SIGTERM.
    pub grace: Duration,
    /// The slots of the worker in this process, or 0. They count for `max_waiting` even while their server is down.
    pub own_slots: u32,
    /// The maximum number of clients to accept, which leaves file descriptors for a worker in this process. Others
    /// queue in the socket.
    pub clients_max: usize,
    /// Addresses of the brokers of other hosts, by host.
    pub others: OtherBrokers,
}

impl ListenOptions {
    /// These options with the guests of `other`, and with the cluster and the file that those come from.
    #[must_use]
    pub fn with_guests_of(&self, other: Self) -> Self {
        let mut options = self.clone();
        options.guests = other.guests;
        options.place.cluster = other.place.cluster;
        options.place.layout = other.place.layout;
        options
    }

    /// The options as layout keys, which is the form in which `zhit check` examines them.
    pub(super) fn keys(&self) -> Listen {
        Listen {
            address: Some(self.address.clone()),
            wait: self.hit.wait,
            timeout: self.hit.timeout,
            ttl: Some(self.hit.ttl),
            ..self.settings.clone()
        }
    }
}
