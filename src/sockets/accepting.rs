//! Accepts the clients of a socket, until this process exits or the next one takes over the socket.

use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::time::Duration;

use tracing::warn;
use zhit_core::protocol::Moment;

use super::Listening;

/// The pause after accept(2) fails, usually for lack of file descriptors.
const RETRY_AFTER: Duration = Duration::from_millis(100);

/// A listening socket, and whether this process is still accepting clients on it.
pub struct Acceptor {
    /// `None` once this process has stopped accepting clients.
    socket: Option<Listening>,
    /// When to accept again after an error.
    accept_at: Moment,
    /// Set to accept only the clients that are already queued.
    is_closing: bool,
}

impl Acceptor {
    /// Accepts the clients of this socket.
    pub const fn new(socket: Listening) -> Self {
        Self {
            socket: Some(socket),
            accept_at: Moment::ZERO,
            is_closing: false,
        }
    }

    /// The socket, unless it is closed.
    pub const fn socket(&self) -> Option<&Listening> {
        self.socket.as_ref()
    }

    /// Accepts the next client, or returns `None` if there is none right now.
    pub fn accept(&mut self, now: Moment) -> Option<OwnedFd> {
        if now < self.accept_at {
            return None;
        }
        let socket = self.socket.as_ref()?;
        match socket.accept() {
            Ok(None) if self.is_closing => {
                self.socket = None;
                None
            }
            Ok(connection) => connection,
            Err(error) => {
                warn!("cannot accept a connection: {error}; trying again");
                self.accept_at = now + RETRY_AFTER;
                None
            }
        }
    }

    /// Switches to another socket. Clients queued at the old one are disconnected, so accept them first.
    pub fn change_socket(&mut self, socket: Listening) {
        self.socket = Some(socket);
    }

    /// Refuses new clients. Those already queued are still accepted.
    pub fn close(&mut self) {
        self.is_closing = true;
        if let Some(socket) = &mut self.socket {
            socket.refuse_new();
        }
    }

    /// Takes ownership of the socket from the previous process.
    pub const fn take_over(&mut self) {
        if let Some(socket) = &mut self.socket {
            socket.take_over();
        }
    }

    /// Leaves the socket and its queued clients to the next process, or to the previous one.
    pub fn hand_over(&mut self) {
        if let Some(socket) = self.socket.take() {
            socket.leave_to_other();
        }
    }

    /// Whether only the clients that are already queued will be accepted.
    pub const fn is_closing(&self) -> bool {
        self.is_closing
    }

    /// Whether this process has stopped accepting clients for good.
    pub const fn is_closed(&self) -> bool {
        self.socket.is_none()
    }

    /// The descriptor to poll for new clients. `None` if the socket is closed, or accepting is paused after an error.
    pub fn watched(&self, now: Moment) -> Option<BorrowedFd<'_>> {
        if now < self.accept_at {
            return None;
        }
        self.socket.as_ref().map(AsFd::as_fd)
    }
}
