//! Waits for servers to close the connections of finished Hits, which occupy a place until then.

use std::os::fd::OwnedFd;
use std::sync::Weak;

use zhit_core::protocol::Moment;

use crate::os::clock;
use crate::worker::server::shared::{News, dial};

/// The shared state owns these connections, and drops one once it no longer matters.
#[derive(Default)]
pub(super) struct UnendedConnections(Vec<(Weak<OwnedFd>, Option<Moment>)>);

impl UnendedConnections {
    /// `until` is the deadline for closing the connection, if there is one.
    pub(super) fn add(&mut self, connection: Weak<OwnedFd>, until: Option<Moment>, news: &mut Vec<News>) {
        if is_still_awaited(clock::now(), &connection, until, news) {
            self.0.push((connection, until));
        }
    }

    pub(super) fn observe(&mut self, now: Moment, news: &mut Vec<News>) {
        self.0
            .retain(|(connection, until)| is_still_awaited(now, connection, *until, news));
    }
}

/// Discards the server's output, so that it does not block, and reports a connection that is closed or overdue.
fn is_still_awaited(now: Moment, connection: &Weak<OwnedFd>, until: Option<Moment>, news: &mut Vec<News>) -> bool {
    let Some(connection) = connection.upgrade() else {
        return false;
    };
    dial::discard(&connection);
    if dial::is_closed(&connection) {
        news.push(News::ConnectionClosed(connection));
        return false;
    }
    if until.is_some_and(|until| until <= now) {
        news.push(News::ConnectionOverdue(connection));
        return false;
    }
    true
}
