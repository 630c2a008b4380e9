//! The libzmq context, which all sockets of a process share.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::sync::Arc;

use zhit_core::key::PublicKey;

use super::NetError;
use super::gate::Keyring;
use crate::net::keys::KeyPair;

/// The maximum number of sockets in a broker or worker. A worker has at most 1,024 slots with two sockets each; the
/// rest is headroom.
const SERVER_SOCKETS_MAX: u16 = 4096;

/// The maximum number of sockets in a client, including those that libzmq creates itself.
const CLIENT_SOCKETS_MAX: u16 = 64;

/// The initial reconnect delay of a broker or worker, in milliseconds. Each process picks a random value from this
/// range, so that a thousand slots do not connect to a new broker at the same moment.
const SERVER_RECONNECT_MS: RangeInclusive<u32> = 10..=30;

/// The initial reconnect delay of a client. A killed broker is replaced within a few milliseconds, and a user is
/// waiting.
const CLIENT_RECONNECT_MS: RangeInclusive<u32> = 3..=5;

/// A libzmq context with one I/O thread. Clones share it.
///
/// When the context and all its sockets are dropped, the last drop waits up to
/// [`LINGER`](zhit_core::protocol::limits::LINGER) for unsent messages.
#[derive(Clone)]
pub struct Context {
    pub(super) zmq: zmq::Context,
    pub(super) reconnect_ms: i32,
    /// `None`: connections to other hosts are not encrypted, and any host can connect.
    pub(super) keyring: Option<Keyring>,
    /// Each monitor holds a weak reference, so that they can be counted.
    pub(super) monitors: Arc<()>,
}

impl Context {
    /// A context for a broker or a worker.
    ///
    /// # Errors
    /// [`NetError::Zmq`] if no file descriptors or memory are left.
    pub fn new() -> Result<Self, NetError> {
        Self::of(SERVER_SOCKETS_MAX, SERVER_RECONNECT_MS)
    }

    /// A context for a client. Its socket table is small, because a large one would slow down short commands.
    pub fn small() -> Result<Self, NetError> {
        Self::of(CLIENT_SOCKETS_MAX, CLIENT_RECONNECT_MS)
    }

    fn of(sockets_max: u16, reconnect_ms: RangeInclusive<u32>) -> Result<Self, NetError> {
        let zmq = zmq_ext::context(sockets_max);
        // If libzmq could not create the context, this call returns the error.
        zmq.set_io_threads(1)?;
        // If no random number is available, the only cost is that processes reconnect at the same moment.
        let random = getrandom::u32().unwrap_or(0);
        let (min, max) = reconnect_ms.into_inner();
        let reconnect_ms = (min + random % (max - min + 1)).cast_signed();
        Ok(Self {
            zmq,
            reconnect_ms,
            keyring: None,
            monitors: Arc::default(),
        })
    }

    /// Adds a key, which identifies this process to other hosts.
    #[must_use]
    pub fn with_key(mut self, pair: Option<KeyPair>) -> Self {
        self.keyring = pair.map(Keyring::new);
        self
    }

    /// A context with the same key and its own I/O thread, for outgoing connections whose work must not delay other
    /// sockets.
    ///
    /// # Errors
    /// [`NetError::Zmq`] if no file descriptors or memory are left.
    pub fn with_own_thread(&self) -> Result<Self, NetError> {
        let mut context = Self::new()?;
        context.keyring.clone_from(&self.keyring);
        Ok(context)
    }

    /// The key that identifies this process to other hosts.
    pub fn public_key(&self) -> Option<PublicKey> {
        self.keyring.as_ref().map(|keyring| keyring.pair.public())
    }

    /// Restricts connections to these keys, and drops any further messages from other keys. Has no effect on a context
    /// without a key.
    pub fn admit_only(&self, keys: BTreeSet<PublicKey>) {
        if let Some(keyring) = &self.keyring {
            keyring.admit_only(keys);
        }
    }

    pub(super) fn socket(&self, kind: zmq::SocketType) -> Result<zmq::Socket, NetError> {
        Ok(self.zmq.socket(kind)?)
    }
}
