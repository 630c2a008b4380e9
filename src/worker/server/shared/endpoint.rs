//! The socket for one start of a server, and the connections that this worker has made to it.
//!
//! Slots connect without the lock of the shared state, so an endpoint has a lock of its own. That lock orders
//! connecting against closing: a connection either fails, reaches the process of this start, or is refused. It never
//! reaches a later process that reuses the path.

use std::io;
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use rustix::net::Shutdown;
use zhit_core::protocol::Moment;

use super::dial;
use super::socket::{RefusalToken, ServerSocket};
use crate::sync;

pub(crate) struct Endpoint {
    path: PathBuf,
    /// `None` before the supervisor creates the socket, and after it closes it.
    listening: Mutex<Option<Listening>>,
}

struct Listening {
    socket: ServerSocket,
    /// The number of connections so far.
    connected: u64,
    /// The number of the newest connection that has received a reply.
    answered: u64,
    /// Since when connections have been waiting, and the number of the newest one at that time.
    waiting_since: (Moment, u64),
    broadcast: Option<LastBroadcast>,
    /// The obstacle that last made a broadcast give up connecting, and when that happened.
    given_up_on: Option<(Obstacle, Moment)>,
}

/// What keeps a broadcast from connecting. It compares equal for as long as the server makes no progress with it.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Obstacle {
    /// The server has not closed the connection with this number.
    Broadcast(u64),
    /// Other connections are waiting to be accepted.
    Queue { since: Moment, answered: u64 },
}

/// Why a broadcast cannot connect yet.
#[derive(Debug)]
pub(crate) struct Blocked {
    /// Follows the server's name in a message.
    pub(crate) why: &'static str,
    /// Set if an earlier broadcast has waited in vain for the same obstacle, with this one queued behind it.
    pub(crate) is_stuck: bool,
}

const NOT_ACCEPTING: Blocked = Blocked {
    why: "has taken no connection",
    is_stuck: false,
};

/// The connection of the last broadcast.
struct LastBroadcast {
    connection: OwnedFd,
    number: u64,
    /// Set once the broadcast has ended, with or without an answer.
    is_over: bool,
}

impl Listening {
    fn connect(&mut self) -> io::Result<OwnedFd> {
        let connection = self.socket.connect()?;
        self.connected += 1;
        Ok(connection)
    }

    fn obstacle(&self) -> Option<Obstacle> {
        match &self.broadcast {
            Some(last) if !dial::is_closed(&last.connection) => Some(Obstacle::Broadcast(last.number)),
            _ => self.socket.has_waiting().then_some(Obstacle::Queue {
                since: self.waiting_since.0,
                answered: self.answered,
            }),
        }
    }
}

impl Endpoint {
    /// Does not create the socket yet.
    pub(super) const fn new(path: PathBuf) -> Self {
        Self {
            path,
            listening: Mutex::new(None),
        }
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    fn lock(&self) -> MutexGuard<'_, Option<Listening>> {
        sync::lock(&self.listening)
    }

    /// Creates the socket, and returns a first connection for the accept test.
    pub(crate) fn listen(&self, now: Moment) -> io::Result<OwnedFd> {
        let listening = Listening {
            socket: ServerSocket::create(&self.path)?,
            connected: 0,
            answered: 0,
            waiting_since: (now, 0),
            broadcast: None,
            given_up_on: None,
        };
        self.lock().insert(listening).connect()
    }

    /// A descriptor for the server process.
    pub(crate) fn inherit(&self) -> io::Result<OwnedFd> {
        match &*self.lock() {
            Some(listening) => listening.socket.inherit(),
            None => Err(io::ErrorKind::NotFound.into()),
        }
    }

    /// Returns a connection and its number, or `None` if the socket is closed because its server has ended.
    pub(crate) fn connect(&self) -> io::Result<Option<(OwnedFd, u64)>> {
        let Some(listening) = &mut *self.lock() else {
            return Ok(None);
        };
        let connection = listening.connect()?;
        Ok(Some((connection, listening.connected)))
    }

    /// The server has replied on the connection with this number.
    pub(crate) fn on_answered(&self, number: u64) {
        if let Some(listening) = &mut *self.lock() {
            listening.answered = listening.answered.max(number);
        }
    }

    /// Whether a connection is waiting for the server to accept it.
    pub(crate) fn has_waiting(&self) -> bool {
        let listening = self.lock();
        listening.as_ref().is_some_and(|one| one.socket.has_waiting())
    }

    /// How long Hits' connections have been waiting to be accepted, without the server replying on a newer connection.
    /// Time during which the server `is_starting` does not count.
    pub(crate) fn waiting_for(&self, now: Moment, is_starting: bool) -> Duration {
        let Some(listening) = &mut *self.lock() else {
            return Duration::ZERO;
        };
        // A broadcast connects only if nothing is waiting. So if it made the last connection, no Hit is waiting.
        let last = listening.broadcast.as_ref();
        let only_broadcast = last.is_some_and(|last| last.number == listening.connected);
        let has_answered = listening.answered > listening.waiting_since.1;
        if is_starting || only_broadcast || has_answered || !listening.socket.has_waiting() {
            listening.waiting_since = (now, listening.connected);
        }
        now.since(listening.waiting_since.0)
    }

    /// Connects a broadcast, or says why it must wait. This keeps a hung process from collecting broadcasts, each with
    /// its own thread.
    pub(crate) fn connect_broadcast(&self, received_at: Moment) -> Result<OwnedFd, Blocked> {
        let mut listening = self.lock();
        let listening = listening.as_mut().ok_or(NOT_ACCEPTING)?;
        if let Some(obstacle) = listening.obstacle() {
            let why = match obstacle {
                Obstacle::Broadcast(_) if !listening.socket.has_waiting() => "has not ended the last broadcast",
                _ => NOT_ACCEPTING.why,
            };
            let is_stuck = listening
                .given_up_on
                .is_some_and(|(earlier, at)| earlier == obstacle && received_at <= at);
            return Err(Blocked { why, is_stuck });
        }
        let connection = listening.connect().map_err(|_| NOT_ACCEPTING)?;
        listening.broadcast = Some(LastBroadcast {
            connection: connection.try_clone().map_err(|_| NOT_ACCEPTING)?,
            number: listening.connected,
            is_over: false,
        });
        Ok(connection)
    }

    /// A broadcast has stopped waiting to connect. Those queued behind it need not wait for the same obstacle.
    pub(crate) fn on_broadcast_gave_up(&self, now: Moment) {
        if let Some(listening) = &mut *self.lock() {
            listening.given_up_on = listening.obstacle().map(|obstacle| (obstacle, now));
        }
    }

    /// Tells the server that nothing more will arrive on the connection of the last broadcast.
    pub(crate) fn end_broadcast(&self) {
        if let Some(listening) = &mut *self.lock()
            && let Some(last) = &mut listening.broadcast
        {
            last.is_over = true;
            // This fails if the server has already closed it.
            let _ = rustix::net::shutdown(&last.connection, Shutdown::Write);
        }
    }

    /// Discards a late answer to the last broadcast. Without a reader, the server could block while it holds a lock
    /// that Hits need.
    pub(crate) fn discard_late_answer(&self) {
        if let Some(listening) = &*self.lock()
            && let Some(last) = &listening.broadcast
            && last.is_over
        {
            dial::discard(&last.connection);
        }
    }

    /// Refuses the connections that the server has not accepted, so that their Hits move to another server.
    pub(crate) fn refuse_waiting(&self, refusal: &RefusalToken, is_sandboxed: bool) {
        match &*self.lock() {
            Some(listening) if is_sandboxed => listening.socket.refuse_waiting_apart(*refusal),
            Some(listening) => listening.socket.refuse_waiting(refusal),
            None => {}
        }
    }

    /// Closes the socket, and refuses the connections that the server has not accepted.
    pub(crate) fn close(&self, refusal: &RefusalToken) {
        let listening = self.lock().take();
        if let Some(listening) = listening {
            listening.socket.close(refusal);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Otherwise a server that has just started would count as hung at once.
    #[test]
    fn the_time_of_the_start_does_not_count_as_waiting() {
        const START: Duration = Duration::from_secs(30);
        let dir = tempfile::tempdir().unwrap();
        let began_at = Moment::from_micros(1);
        let endpoint = Endpoint::new(dir.path().join("server"));
        let _accept_test = endpoint.listen(began_at).unwrap();
        let works_at = began_at + START;
        assert_eq!(endpoint.waiting_for(works_at, true), Duration::ZERO);
        let _hit = endpoint.connect().unwrap();
        assert_eq!(endpoint.waiting_for(works_at, false), Duration::ZERO);
        assert_eq!(endpoint.waiting_for(works_at + START, false), START);
    }

    #[test]
    fn a_server_counts_as_stuck_only_until_it_makes_progress() {
        let dir = tempfile::tempdir().unwrap();
        let endpoint = Endpoint::new(dir.path().join("server"));
        let _waiting = endpoint.listen(Moment::ZERO).unwrap();
        let accept = || rustix::net::accept(endpoint.inherit().unwrap()).unwrap();
        let is_stuck = || endpoint.connect_broadcast(Moment::ZERO).unwrap_err().is_stuck;
        assert!(!is_stuck());
        endpoint.on_broadcast_gave_up(Moment::ZERO);
        assert!(is_stuck());
        let later = endpoint.connect_broadcast(Moment::from_micros(1));
        assert!(!later.unwrap_err().is_stuck);
        endpoint.on_answered(1);
        assert!(!is_stuck());
        accept();
        for _ in 0..2 {
            let _broadcast = endpoint.connect_broadcast(Moment::ZERO).unwrap();
            let accepted = accept();
            assert!(!is_stuck());
            endpoint.on_broadcast_gave_up(Moment::ZERO);
            assert!(is_stuck());
            // Unlike closing, this also works while another test's child still has a copy of the descriptor.
            rustix::net::shutdown(&accepted, Shutdown::Both).unwrap();
        }
    }

    #[test]
    fn a_late_connection_does_not_reach_the_next_process_at_the_same_path() {
        let dir = tempfile::tempdir().unwrap();
        let old = Endpoint::new(dir.path().join("server"));
        let new = Endpoint::new(dir.path().join("server"));
        old.listen(Moment::ZERO).unwrap();
        old.close(&RefusalToken::default());
        new.listen(Moment::ZERO).unwrap();
        assert!(old.connect().unwrap().is_none());
        assert!(new.connect().unwrap().is_some());
    }
}
