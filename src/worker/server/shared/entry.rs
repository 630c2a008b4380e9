//! What a worker knows about one server, and its connections to it.

use std::io;
use std::os::fd::OwnedFd;
use std::sync::Arc;
use std::time::Duration;

use zhit_core::protocol::{HitId, Moment};

use super::dial;
use super::info::ProcessInfo;
use super::silence::Silence;
use super::socket::{Refusal, ServerSocket};
use crate::layout::{Server, ServerAddress};

/// A server that has been started, or an address.
pub(crate) struct Entry {
    pub(crate) server: Arc<Server>,
    /// The number in the name of its socket. Paths must stay short, so numbers are used again.
    pub(crate) name: usize,
    /// `None` for an address.
    pub(crate) socket: Option<ServerSocket>,
    /// Its newest process; `None` for an address.
    pub(crate) process: Option<Arc<ProcessInfo>>,
    /// Whether it has closed the connection of a Hit without a reply. It may not work any more.
    pub(crate) is_doubted: bool,
    /// Number of connections to the socket so far.
    pub(crate) connected: u64,
    /// The newest connection that has got a reply.
    pub(crate) answered: u64,
    pub(crate) silence: Silence,
    /// An unused connection to the address, and since when it is unused.
    pub(crate) spare: Option<(OwnedFd, Moment)>,
    /// Connections of Hits that are over, until when the process must close them, and the Hits.
    pub(crate) unended: Vec<(Arc<OwnedFd>, Moment, Option<HitId>)>,
    /// Since when connections wait, and the newest of them then.
    pub(crate) waiting_since: (Moment, u64),
    pub(crate) broadcast: Option<LastBroadcast>,
}

/// The connection of a server's last broadcast.
pub(crate) struct LastBroadcast {
    pub(crate) connection: OwnedFd,
    pub(crate) number: u64,
    /// Whether the broadcast has ended, with or without the answer.
    pub(crate) is_over: bool,
}

impl Entry {
    pub(crate) fn new(now: Moment, server: Arc<Server>, name: usize) -> Self {
        Self {
            server,
            name,
            socket: None,
            process: None,
            is_doubted: false,
            connected: 0,
            answered: 0,
            silence: Silence::default(),
            spare: None,
            unended: Vec::new(),
            waiting_since: (now, 0),
            broadcast: None,
        }
    }

    /// The id of its newest process; 0: it has none.
    pub(crate) fn pid(&self) -> u32 {
        self.process.as_ref().map_or(0, |process| process.pid)
    }

    /// The address, if the server is not a process of this worker.
    pub(crate) fn address(&self) -> Option<&ServerAddress> {
        self.server.address()
    }

    /// Connects to the process.
    pub(crate) fn connect(&mut self) -> io::Result<OwnedFd> {
        let socket = self.socket.as_ref().ok_or(io::ErrorKind::NotFound)?;
        let connection = socket.connect()?;
        self.connected += 1;
        Ok(connection)
    }

    /// Connects a broadcast to the process. Or says why the broadcast must wait. So a process that hangs does not collect broadcasts, each
    /// with a thread.
    pub(crate) fn connect_broadcast(&mut self) -> Result<OwnedFd, &'static str> {
        let takes_no_connection = "has taken no connection";
        if self.socket.as_ref().is_none_or(ServerSocket::has_waiting) {
            return Err(takes_no_connection);
        }
        if self
            .broadcast
            .as_ref()
            .is_some_and(|last| !dial::is_closed(&last.connection))
        {
            return Err("has not ended the last broadcast");
        }
        let connection = self.connect().map_err(|_| takes_no_connection)?;
        self.broadcast = Some(LastBroadcast {
            connection: connection.try_clone().map_err(|_| takes_no_connection)?,
            number: self.connected,
            is_over: false,
        });
        Ok(connection)
    }

    /// How long connections of Hits have waited while no newer one has got a reply. A server that `is_starting` may need longer.
    pub(crate) fn waiting_for(&mut self, now: Moment, is_starting: bool) -> Duration {
        let has_waiting = self.socket.as_ref().is_some_and(ServerSocket::has_waiting);
        // No other connection waited before the broadcast. So if none came after it, no Hit waits.
        let last = self.broadcast.as_ref();
        let only_broadcast = last.is_some_and(|last| last.number == self.connected);
        if is_starting || !has_waiting || only_broadcast || self.answered > self.waiting_since.1 {
            self.waiting_since = (now, self.connected);
        }
        now.since(self.waiting_since.0)
    }

    /// Ends the Hits whose connections the process has not taken.
    pub(crate) fn refuse_waiting(&mut self, refusal: &Refusal) {
        if let Some(socket) = self.socket.take() {
            socket.close(refusal);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::layout::Handler;

    /// Otherwise a server that has just started would count as hung at once.
    #[test]
    fn the_time_of_the_start_does_not_count_as_waiting() {
        const START: Duration = Duration::from_secs(30);
        let (dir, began_at) = (tempfile::tempdir().unwrap(), Moment::from_micros(1));
        let Handler::Server(server) = Handler::connected(ServerAddress::Path("unused".into())) else {
            unreachable!("a connected handler is a server");
        };
        let mut entry = Entry::new(began_at, Arc::new(server), 1);
        entry.socket = Some(ServerSocket::create(&dir.path().join("server")).unwrap());
        let works_at = began_at + START;
        assert_eq!(entry.waiting_for(works_at, true), Duration::ZERO);
        let _hit = entry.connect().unwrap();
        assert_eq!(entry.waiting_for(works_at, false), Duration::ZERO);
        assert_eq!(entry.waiting_for(works_at + START, false), START);
    }
}
