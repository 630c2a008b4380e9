//! A libzmq socket that remembers its events between two polls.

use std::cell::Cell;
use std::ops::Deref;
use std::os::fd::BorrowedFd;

use zmq::{PollEvents, Socket};

/// Asking libzmq for the events of a socket costs a system call, and most sockets of a loop are unused in most turns. The events
/// change only if the socket is used, or if its [signal](Self::signal) becomes readable.
pub(super) struct Polled {
    socket: Socket,
    /// `None`: they may have changed.
    events: Cell<Option<PollEvents>>,
}

impl Polled {
    pub(super) const fn new(socket: Socket) -> Self {
        let events = Cell::new(None);
        Self { socket, events }
    }

    /// The descriptor that becomes readable when the events may have changed. Then call [`ask`](Self::ask).
    pub(super) fn signal(&self) -> zmq::Result<BorrowedFd<'_>> {
        zmq_ext::signal_of(&self.socket)
    }

    /// The events, unless the signal is readable.
    pub(super) fn events(&self) -> zmq::Result<PollEvents> {
        self.events.get().map_or_else(|| self.ask(), Ok)
    }

    /// Asks libzmq for the events. This clears the signal.
    pub(super) fn ask(&self) -> zmq::Result<PollEvents> {
        let events = self.socket.get_events();
        self.events.set(events.ok());
        events
    }
}

impl Deref for Polled {
    type Target = Socket;

    /// Any use of the socket can change its events, and clear its signal.
    fn deref(&self) -> &Socket {
        self.events.set(None);
        &self.socket
    }
}
