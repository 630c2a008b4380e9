//! Why another host cannot be reached. Every command, the listener and the broker take their wording from here.

use std::fmt::{self, Display};

use crate::key::PublicKey;

/// The last known reason why a host's broker does not answer. The variants follow the steps of a connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum UnreachableCause {
    /// The first lookup of the host's name was still running.
    LookupPending,
    /// The resolver reported this error, which says nothing about whether the name exists.
    LookupFailed(String),
    /// The resolver has no address for the name.
    UnknownName,
    /// Nothing accepted the connection. The system's error is usually unknown, because libzmq does not report it.
    NoConnection(Option<String>),
    /// The handshake failed.
    Refused {
        /// How it failed.
        refusal: Refusal,
        /// The key of this process.
        own_key: Option<PublicKey>,
    },
    /// The connection was accepted, which the kernel does even for a suspended broker.
    Silent,
}

impl UnreachableCause {
    /// A complete message with the host, the cause and the fix.
    pub fn explain(&self, host: &str, address: &dyn Display) -> String {
        let fix = match self {
            Self::Refused { refusal, own_key } => return refusal.explain(host, *own_key),
            Self::LookupPending | Self::LookupFailed(_) => "check the name server",
            Self::UnknownName => "correct the address in the layout",
            Self::NoConnection(_) => "start a worker there, open the port, or correct the address in the layout",
            Self::Silent => "check the broker there, and the address in the layout",
        };
        format!("cannot reach {host} at {address}: {self}; {fix}")
    }

    /// Adds the cause to a report that the host has not answered. A refusal is an answer, so it replaces that report.
    pub fn after(&self, silence: &str) -> String {
        match self {
            Self::Refused { .. } => self.to_string(),
            _ => format!("{silence}: {self}"),
        }
    }
}

/// A short phrase that follows the host's name.
impl Display for UnreachableCause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::LookupPending => f.write_str("the name server did not answer in time"),
            Self::LookupFailed(error) => write!(f, "the lookup of its name failed ({error})"),
            Self::UnknownName => f.write_str("its name does not resolve"),
            Self::NoConnection(None) => f.write_str("no connection"),
            Self::NoConnection(Some(error)) => f.write_str(error),
            Self::Refused { refusal, .. } => f.write_str(match refusal {
                Refusal::UnknownKey => "it does not know your key",
                Refusal::OtherKey => "it answers, but not with the key in your layout",
                Refusal::WantsKey => {
                    "it closed the connection: either a forwarded port has no broker behind it, or it wants a key, and your layout has none for it"
                }
            }),
            Self::Silent => f.write_str("it accepted the connection, but no broker answers"),
        }
    }
}

/// Why another host refuses the connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// The host does not know the key of this process.
    UnknownKey,
    /// The handshake was aborted. The host has no key or a different one, or a tunnel accepted the connection and found
    /// nothing behind it.
    OtherKey,
    /// The handshake was aborted, and the layout has no key for the host. The host may require one, or a forwarded port
    /// found nothing behind it; libzmq reports both alike.
    WantsKey,
}

impl Refusal {
    /// The reason, and what to do about it. `key` is the key of this process.
    pub fn explain(self, host: &str, key: Option<PublicKey>) -> String {
        let key = key.map_or_else(String::new, |key| format!(" {key}"));
        match self {
            Self::UnknownKey => {
                format!(
                    "{host} does not know your key{key}; add it to the layout on {host} (a guest's key under access, a host's under hosts), \
                     and run zhit reload --layout-only there"
                )
            }
            Self::OtherKey => format!(
                "{host} answers, but not with the key in your layout; compare it with the output of zhit keygen -y on {host}. If \
                 they match, the address leads to another host or to a tunnel with no broker behind it, or the layout on {host} has no keys"
            ),
            Self::WantsKey => {
                format!(
                    "{host} closed the connection: either its address is a forwarded port with no broker behind it, or {host} wants a key, \
                     and your layout has none for it; start a worker there, or copy the layout from {host}"
                )
            }
        }
    }
}
