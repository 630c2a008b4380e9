//! Stops jobs whose connections cannot carry an `S` frame, because a Python pool shuts down their write side after the
//! request.
//!
//! Such a client binds its connected socket to an abstract name with `NAME`, and sends the option `stop` over a second
//! connection. Then each [`Caller`](super::Caller) and loan of this process reads its peer's name. Only the owner of a
//! socket can name it.
//!
//! This works only in `zhit serve --kept`, whose listener and slots share a process. `python/zhit/_launch/watched.py`
//! is the client.

use std::os::fd::AsFd;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, OnceLock};

use rustix::net::{SocketAddrUnix, getpeername};

use crate::os::Waker;
use crate::sync;

const NAME: &[u8] = b"zhit-stop-";

/// The threads that must check their connections after a stop. Unset if this process does not accept such stops.
static WAKERS: OnceLock<Mutex<Vec<Waker>>> = OnceLock::new();

/// Number of stops so far.
static COUNT: AtomicU64 = AtomicU64::new(0);

/// Call this before the slots start.
pub fn enable() {
    WAKERS.get_or_init(Mutex::default);
}

/// Wakes this thread after each stop.
pub fn register(waker: &Waker) {
    if let Some(wakers) = WAKERS.get() {
        sync::lock(wakers).push(waker.clone());
    }
}

/// Announces that a client has named its socket. Returns false if this process does not accept such stops.
pub fn announce() -> bool {
    let Some(wakers) = WAKERS.get() else { return false };
    COUNT.fetch_add(1, Ordering::Release);
    sync::lock(wakers).iter().for_each(Waker::wake);
    true
}

/// Detects when a connection's client requests a stop by binding its socket to a name.
#[derive(Debug, Default)]
pub struct Watch {
    /// The number of stops at the last check.
    seen: u64,
    is_stopped: bool,
}

impl Watch {
    /// Whether the client has requested a stop. This queries the kernel only if a new stop was announced since the last
    /// check.
    pub fn is_stopped(&mut self, connection: impl AsFd) -> bool {
        let count = COUNT.load(Ordering::Acquire);
        if std::mem::replace(&mut self.seen, count) != count && !self.is_stopped {
            let peer = getpeername(connection).ok().flatten();
            let peer = peer.and_then(|peer| SocketAddrUnix::try_from(peer).ok());
            self.is_stopped = peer.is_some_and(|peer| peer.abstract_name().is_some_and(|name| name.starts_with(NAME)));
        }
        self.is_stopped
    }
}
