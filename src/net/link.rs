//! A DEALER that sends and receives decoded messages, and remembers whether it is connected.

use std::fmt::Display;
use std::os::fd::BorrowedFd;
use std::path::Path;

use zhit_core::protocol::Message;

use super::{Context, DROPPED_PER_CALL_MAX, Dealer, Interest, Key, NetError, Poll, Ready, Received, Sent};
use crate::os::{clock, flood};

/// A connection to a broker or a slot.
pub struct Link {
    pub(super) dealer: Dealer,
    /// Whether the socket was connected at the last check.
    has_route: bool,
}

impl Link {
    /// Creates a link that is assumed to be unconnected.
    pub const fn new(dealer: Dealer) -> Self {
        let has_route = false;
        Self { dealer, has_route }
    }

    /// Connects to the ROUTER at `path`, or waits in the background until there is one.
    pub fn to(context: &Context, path: &Path) -> Result<Self, NetError> {
        let mut dealer = Dealer::new(context)?;
        dealer.connect(path)?;
        Ok(Self::new(dealer))
    }

    /// Disconnects from the ROUTER at `path`, which frees a file descriptor there. [`reconnect`](Self::reconnect)
    /// connects again.
    pub fn disconnect(&mut self, path: &Path) -> Result<(), NetError> {
        self.has_route = false;
        self.dealer.disconnect(path)
    }

    /// Connects after [`disconnect`](Self::disconnect).
    pub fn reconnect(&mut self, path: &Path) -> Result<(), NetError> {
        self.dealer.connect(path)
    }

    /// Sends a message without waiting.
    ///
    /// # Errors
    /// [`NetError::Zmq`]. If nothing is connected, the result is [`Sent::NoRoute`], not an error.
    pub fn send(&mut self, message: &Message) -> Result<Sent, NetError> {
        let sent = self.dealer.send(message.encode())?;
        self.has_route &= sent == Sent::Done;
        Ok(sent)
    }

    /// Returns the next message. Returns `None` if there is none, or after dropping [`DROPPED_PER_CALL_MAX`] invalid
    /// messages in one call. The next poll reports any messages that remain.
    pub fn recv(&mut self) -> Result<Option<Message>, NetError> {
        for _ in 0..DROPPED_PER_CALL_MAX {
            let Some(received) = self.dealer.recv()? else { break };
            if let Some(message) = decode(received, "a connection to a broker or slot") {
                return Ok(Some(message));
            }
        }
        Ok(None)
    }

    /// Returns a descriptor that becomes readable when the socket's state changes. Any use of the connection can clear
    /// it, so call [`watch`](Self::watch) before waiting on it.
    pub fn signal(&self) -> Result<BorrowedFd<'_>, NetError> {
        Ok(self.dealer.zmq.signal()?)
    }

    /// Adds the link to a poll, which returns when there is something to read. If `wanted` is set, it also returns when
    /// the link connects.
    pub fn watch<'a>(&'a self, poll: &mut Poll<'a>, wanted: bool) -> Key {
        let interest = Interest::READ | Interest::WRITE.when(wanted && !self.has_route);
        poll.socket(&self.dealer, interest)
    }

    /// Whether the poll reported a new connection.
    pub fn has_connected(&mut self, ready: &Ready, key: Key) -> bool {
        let has_connected = !self.has_route && ready.writable(key);
        self.has_route |= has_connected;
        has_connected
    }

    /// Whether the link was connected at the last check.
    pub const fn has_route(&self) -> bool {
        self.has_route
    }

    /// Checks for a new connection. Does not notice a lost one.
    pub fn check_connected(&mut self) -> bool {
        self.has_route = self.has_route || self.dealer.has_route();
        self.has_route
    }

    /// Checks for a lost connection. Does not notice a new one.
    pub fn check_disconnected(&mut self) -> bool {
        self.has_route = self.has_route && self.dealer.has_route();
        !self.has_route
    }
}

/// Decodes a message. Invalid ones are logged and dropped, because any process that can reach the socket can send them.
/// `at` names the receiver in the log.
pub fn decode(received: Received, at: impl Display) -> Option<Message> {
    let decoded = match received {
        Received::Encoded(frames) => Message::decode(&frames.header, frames.body).map_err(|error| error.to_string()),
        malformed @ Received::Malformed { .. } => Err(format!("{malformed:?}")),
    };
    decoded
        .inspect_err(|why| flood::warn_dropped(clock::now(), at, why))
        .ok()
}

#[cfg(test)]
mod tests {
    use zhit_core::protocol::head::Encoded;
    use zhit_core::protocol::message::Ping;

    use super::*;
    use crate::net::Router;
    use crate::net::tests::wait_for;

    #[test]
    fn a_flood_of_invalid_messages_is_read_a_few_at_a_time() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("broker");
        let context = Context::new().unwrap();
        let mut router = Router::new(&context).unwrap();
        router.bind(&path).unwrap();
        let mut link = Link::to(&context, &path).unwrap();
        wait_for(&link.dealer, Interest::WRITE);
        let ping = Message::Ping(Ping { nonce: 1 });
        assert_eq!(link.send(&ping).unwrap(), Sent::Done);
        wait_for(&router, Interest::READ);
        let (peer, _) = router.recv().unwrap().unwrap();
        let garbage = Encoded {
            header: "garbage".into(),
            body: None,
        };
        for _ in 0..DROPPED_PER_CALL_MAX * 3 {
            assert_eq!(router.send(peer.unwrap(), garbage.clone()).unwrap(), Sent::Done);
        }
        assert_eq!(router.send(peer.unwrap(), ping.encode()).unwrap(), Sent::Done);
        let calls = std::iter::repeat_with(|| {
            wait_for(&link.dealer, Interest::READ);
            link.recv().unwrap()
        });
        assert!(calls.take_while(Option::is_none).count() >= 3);
    }
}
