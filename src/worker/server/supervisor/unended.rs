//! Waits for servers to close the connections of finished Hits, which occupy a place until then.

use std::os::fd::OwnedFd;
use std::sync::{Arc, Weak};

use zhit_core::protocol::Moment;

use crate::net::{Interest, Poll};
use crate::os::clock;
use crate::worker::server::shared::{ServerEvent, dial};

/// The shared state owns these connections, and drops one once it no longer matters. They are held here only from one
/// turn to the next.
#[derive(Default)]
pub(super) struct UnendedConnections(Vec<(Arc<OwnedFd>, Option<Moment>)>);

impl UnendedConnections {
    /// `until` is the deadline for closing the connection, if there is one.
    pub(super) fn add(&mut self, connection: &Weak<OwnedFd>, until: Option<Moment>, events: &mut Vec<ServerEvent>) {
        self.keep_if_awaited(clock::now(), connection, until, events);
    }

    pub(super) fn observe(&mut self, now: Moment, events: &mut Vec<ServerEvent>) {
        for (held, until) in std::mem::take(&mut self.0) {
            let connection = Arc::downgrade(&held);
            drop(held);
            self.keep_if_awaited(now, &connection, until, events);
        }
    }

    /// A server that has a deadline must not spend it waiting for its output to be discarded. Without a deadline, the
    /// output could keep this thread busy for ever.
    pub(super) fn wait_for<'a>(&'a self, poll: &mut Poll<'a>) {
        for (connection, until) in &self.0 {
            poll.connection(connection, Interest::READ.when(until.is_some()));
        }
    }

    /// Discards the server's output, so that it does not block, and reports a connection that is closed or overdue.
    fn keep_if_awaited(
        &mut self,
        now: Moment,
        connection: &Weak<OwnedFd>,
        until: Option<Moment>,
        events: &mut Vec<ServerEvent>,
    ) {
        let Some(connection) = connection.upgrade() else { return };
        dial::discard(&connection);
        if dial::is_closed(&connection) {
            events.push(ServerEvent::ConnectionClosed(connection));
        } else if until.is_some_and(|until| until <= now) {
            events.push(ServerEvent::ConnectionOverdue(connection));
        } else {
            self.0.push((connection, until));
        }
    }
}
