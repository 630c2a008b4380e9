//! Clients that are still reading their last replies after their Hits ended.

use std::time::Duration;

use tracing::warn;
use zhit_core::protocol::Moment;

use crate::layout::Spelling;
use crate::net::Poll;
use crate::os::{clock, flood};
use crate::sockets::LeavingConnection;

/// The slot stops accepting Hits when this many clients have unread replies, or when it holds this many bytes for them.
const READERS_MAX: usize = 128;
const UNREAD_BYTES_MAX: usize = 8 << 20;

/// The maximum number of connections that stay open after everything was sent to their clients.
const FINISHED_MAX: usize = 16;

/// How long the slot ignores events from a client once everything has been sent to it. The next client usually wakes
/// the slot before then.
const QUIET_FOR: Duration = Duration::from_millis(5);

pub(super) struct LeavingClients {
    connections: Vec<LeavingConnection>,
    spelling: Spelling,
}

impl LeavingClients {
    pub(super) const fn new(spelling: Spelling) -> Self {
        Self {
            connections: Vec::new(),
            spelling,
        }
    }

    /// Keeps a connection until its client has read everything.
    pub(super) fn keep(&mut self, leaving: LeavingConnection) {
        let was_full = self.is_full();
        self.connections.push(leaving);
        if self.is_full() && !was_full && flood::may_log_line(clock::now()) {
            let readers = self.readers().count();
            warn!(
                "a slot takes no new Hits for now, because {readers} clients have not finished reading their replies"
            );
        }
        if self.connections.len() - self.readers().count() > FINISHED_MAX
            && let Some(oldest) = self.connections.iter().position(|leaving| !leaving.is_unread())
        {
            // The client can still read the data that is already in the socket.
            self.connections.remove(oldest);
        }
    }

    fn readers(&self) -> impl Iterator<Item = &LeavingConnection> {
        self.connections.iter().filter(|leaving| leaving.is_unread())
    }

    /// Whether there is no room for the client of another Hit.
    pub(super) fn is_full(&self) -> bool {
        let bytes: usize = self.readers().map(LeavingConnection::unread_bytes).sum();
        self.readers().count() >= READERS_MAX || bytes >= UNREAD_BYTES_MAX
    }

    /// Reads and writes as much as possible, and closes finished connections.
    pub(super) fn turn(&mut self, now: Moment) {
        self.connections.retain_mut(|leaving| !leaving.turn(now));
        while self.is_full()
            && let Some(stalled) = self.connections.iter().position(|leaving| leaving.is_stalled(now))
        {
            self.connections.remove(stalled).disconnect();
        }
    }

    pub(super) const fn is_empty(&self) -> bool {
        self.connections.is_empty()
    }

    pub(super) fn next_deadline(&self, now: Moment) -> Option<Moment> {
        let due = |leaving| quiet_until(leaving, now).or_else(|| leaving.next_deadline());
        self.connections.iter().filter_map(due).min()
    }

    pub(super) fn wait_for<'a>(&'a self, now: Moment, poll: &mut Poll<'a>) {
        for leaving in self
            .connections
            .iter()
            .filter(|leaving| quiet_until(leaving, now).is_none())
        {
            poll.fd(leaving, leaving.interest());
        }
    }
}

impl Drop for LeavingClients {
    fn drop(&mut self) {
        if let readers @ 1.. = self.readers().count() {
            let remedy = match self.spelling {
                Spelling::Flags => "; a longer --grace gives them more time",
                Spelling::Python => "",
            };
            warn!("the worker is exiting, so {readers} clients of a slot will lose the rest of their replies{remedy}");
        }
    }
}

/// The time until which this client must not wake the slot; `None` if it may do so now.
fn quiet_until(leaving: &LeavingConnection, now: Moment) -> Option<Moment> {
    let until = leaving.silent_since() + QUIET_FOR;
    let is_quiet = now < until && !leaving.is_unread();
    is_quiet.then_some(until)
}

#[cfg(test)]
mod tests {
    use std::io::Read as _;
    use std::os::unix::net::UnixStream;

    use super::*;
    use crate::sockets::Stream;

    /// Adds a client with a reply of this size.
    fn add(clients: &mut LeavingClients, bytes: usize) -> UnixStream {
        let (ours, client) = UnixStream::pair().unwrap();
        let mut stream = Stream::new(ours.into());
        stream.write(vec![7; bytes].into());
        stream.close_output();
        stream.flush();
        clients.keep(LeavingConnection::new(Moment::ZERO, stream));
        client
    }

    #[test]
    fn finished_clients_make_room_for_each_other_and_lose_nothing() {
        let mut clients = LeavingClients::new(Spelling::Flags);
        let _slow = add(&mut clients, UNREAD_BYTES_MAX / 2);
        let finished: Vec<_> = (0..FINISHED_MAX * 2).map(|_| add(&mut clients, 5)).collect();
        assert_eq!(
            (clients.readers().count(), clients.connections.len()),
            (1, 1 + FINISHED_MAX)
        );
        for mut client in finished {
            assert_eq!(client.read_to_end(&mut Vec::new()).unwrap(), 5);
        }
    }

    #[test]
    fn only_a_full_slot_disconnects_a_stalled_client() {
        let (mut clients, much_later) = (
            LeavingClients::new(Spelling::Flags),
            Moment::ZERO + Duration::from_secs(3600),
        );
        let _slow = [(); 2].map(|()| add(&mut clients, UNREAD_BYTES_MAX * 3 / 4));
        clients.turn(Moment::ZERO + Duration::from_secs(10));
        assert!(clients.is_full());
        clients.turn(much_later);
        assert_eq!((clients.is_full(), clients.readers().count()), (false, 1));
    }
}
