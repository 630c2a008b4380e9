//! Other hosts: their addresses and keys.

use std::fmt;
use std::net::SocketAddr;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use zhit_core::key::PublicKey;

use crate::net::names::{ADDRESSES, NEAREST, Unresolved};

/// The address of another host.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Deserialize, Serialize)]
pub enum Address {
    /// An IP address and a port.
    Ip(SocketAddr),
    /// A host name and a port.
    Name {
        /// The host name.
        host: String,
        /// The port.
        port: u16,
    },
}

/// Another host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Remote {
    /// Where its broker listens.
    pub address: Address,
    /// The public keys that the host may use. There are two during a key rotation. If there are none, the connection is
    /// not encrypted.
    pub keys: Vec<PublicKey>,
}

impl Address {
    /// All addresses with the port, the preferred one first. Never waits, but starts a lookup if necessary.
    ///
    /// # Errors
    /// Why the addresses are unknown.
    pub fn addresses(&self) -> Result<Vec<SocketAddr>, Unresolved> {
        match self {
            Self::Ip(address) => Ok(vec![*address]),
            Self::Name { .. } => ADDRESSES.get(&self.to_string()),
        }
    }

    /// Like [`addresses`](Self::addresses), but waits up to `timeout` for the first lookup.
    pub fn addresses_within(&self, timeout: Duration) -> Result<Vec<SocketAddr>, Unresolved> {
        match self {
            Self::Ip(_) => self.addresses(),
            Self::Name { .. } => ADDRESSES.get_within(&self.to_string(), timeout),
        }
    }

    /// The address to connect to: if a name has several, the first one that answers. Never waits, and returns `None`
    /// until the address is known.
    pub(super) fn preferred_address(&self) -> Option<SocketAddr> {
        match self {
            Self::Ip(address) => Some(*address),
            Self::Name { .. } => NEAREST.get(&self.to_string()).ok(),
        }
    }

    /// Why [`preferred_address`](Self::preferred_address) has found no address for the name so far. This starts no
    /// lookup.
    pub(super) fn unresolved(&self) -> Option<Unresolved> {
        let name = self.to_string();
        if matches!(self, Self::Ip(_)) || ADDRESSES.has_found(&name) {
            return None;
        }
        Some(
            NEAREST
                .last_error(&name)
                .map_or(Unresolved::Pending, Unresolved::Failed),
        )
    }

    /// The port.
    pub const fn port(&self) -> u16 {
        match self {
            Self::Ip(address) => address.port(),
            Self::Name { port, .. } => *port,
        }
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Ip(address) => address.fmt(f),
            Self::Name { host, port } => write!(f, "{host}:{port}"),
        }
    }
}

impl From<SocketAddr> for Address {
    fn from(address: SocketAddr) -> Self {
        Self::Ip(address)
    }
}
