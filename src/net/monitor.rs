//! Finds out why another host refuses a connection, from libzmq's events about the handshake.

use std::sync::atomic::{AtomicU64, Ordering};

use zhit_core::key::PublicKey;
use zmq::{DONTWAIT, Socket, SocketEvent};

use super::{Context, NetError};

/// Numbers the monitors of this process, because each needs its own endpoint.
static MONITORS: AtomicU64 = AtomicU64::new(0);

/// Why another host refuses the connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// The host does not know the key of this process.
    UnknownKey,
    /// The host has no key, or another one than in the layout.
    OtherKey,
    /// The host requires a key, but the layout has none for it.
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
                     and send SIGHUP to the broker there"
                )
            }
            Self::OtherKey => format!(
                "{host} answers, but not with the key in your layout; compare it with the output of zhit keygen -y on {host}. If \
                 they agree, the address leads to another host, or the layout on {host} has no keys"
            ),
            Self::WantsKey => {
                format!("{host} wants a key, and your layout has none for it; copy the layout from {host}")
            }
        }
    }
}

/// Receives the handshake events of a socket. Call [`zmq_ext::stop_monitor`] before you drop it.
pub(super) struct Monitor {
    events: Socket,
    refusal: Option<Refusal>,
}

impl Monitor {
    pub(super) fn new(context: &Context, socket: &Socket) -> Result<Self, NetError> {
        let endpoint = format!("inproc://monitor-{}", MONITORS.fetch_add(1, Ordering::Relaxed));
        let events = context.socket(zmq::PAIR)?;
        events.set_linger(0)?;
        // If this queue were full, libzmq would stop all connections. Each attempt to connect causes only one event.
        events.set_rcvhwm(0)?;
        let wanted = [
            SocketEvent::HANDSHAKE_SUCCEEDED,
            SocketEvent::HANDSHAKE_FAILED_AUTH,
            SocketEvent::HANDSHAKE_FAILED_NO_DETAIL,
            SocketEvent::HANDSHAKE_FAILED_PROTOCOL,
        ];
        socket.monitor(
            &endpoint,
            wanted.into_iter().fold(0, |all, event| all | i32::from(event as u16)),
        )?;
        events.connect(&endpoint)?;
        Ok(Self { events, refusal: None })
    }

    /// Why the last handshake failed; `None` if it succeeded.
    pub(super) fn refusal(&mut self) -> Option<Refusal> {
        // An event has two frames: a number of two bytes with a value, and the endpoint.
        while let Ok(frames) = self.events.recv_multipart(DONTWAIT) {
            let number = frames.first().and_then(|event| event.first_chunk::<2>());
            let event = number.map(|number| SocketEvent::from_raw(u16::from_ne_bytes(*number)));
            match event {
                Some(SocketEvent::HANDSHAKE_SUCCEEDED) => self.refusal = None,
                Some(SocketEvent::HANDSHAKE_FAILED_AUTH) => self.refusal = Some(Refusal::UnknownKey),
                // A host with another key cannot decrypt the greeting, and disconnects.
                Some(SocketEvent::HANDSHAKE_FAILED_NO_DETAIL | SocketEvent::HANDSHAKE_FAILED_PROTOCOL) => {
                    self.refusal = Some(Refusal::OtherKey);
                }
                _ => {}
            }
        }
        self.refusal
    }
}
