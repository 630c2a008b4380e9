//! The two routes from a client to its slot: through the broker, or by a direct connection.
//!
//! Both carry the same stream. To switch routes, the client resumes the Hit on the other one, at the byte where it
//! stopped. Only bytes on the most recently resumed route count (rule R1).

use std::path::Path;

use crate::text::Choice;

/// Scheme of the sockets at which a slot accepts connections that listeners pass to it.
const HANDOVER: &str = "unix://";

/// The endpoint of such a socket.
pub fn handover_endpoint(path: &Path) -> String {
    format!("{HANDOVER}{}", path.display())
}

/// The path in such an endpoint; `None` for other endpoints.
pub fn handover_path(endpoint: &str) -> Option<&Path> {
    endpoint.strip_prefix(HANDOVER).map(Path::new)
}

/// The route of a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Default)]
pub enum Route {
    /// Through the broker.
    #[default]
    Broker,
    /// Directly to the slot.
    Direct,
}

/// The routes that a client may use (`--route`).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum Routing {
    /// Start through the broker, then use the direct route for as long as the slot answers on it.
    #[default]
    Auto,
    /// Requests only travel directly.
    Direct,
    /// Everything travels through the broker.
    Broker,
}

impl Choice for Routing {
    const ALL: &'static [(Self, &'static str, &'static str)] = &[
        (
            Self::Auto,
            "auto",
            "first through the broker, then directly to the slot",
        ),
        (
            Self::Direct,
            "direct",
            "only directly to the slot; fails if that takes longer than --wait",
        ),
        (Self::Broker, "broker", "always through the broker"),
    ];
}

/// The format of the bytes on a plain socket. `docs/sockets.md` describes both.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum SocketFraming {
    /// Requests and replies in frames.
    #[default]
    Zhit,
    /// The bytes of requests and replies, without frames.
    Raw,
}
