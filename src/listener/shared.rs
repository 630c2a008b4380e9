//! The state that all clients of a listener share.

use std::collections::VecDeque;
use std::os::fd::{AsFd, OwnedFd};

use rustix::event::epoll::{self, EventFlags};
use rustix::io::Errno;
use zhit_core::Exit;
use zhit_core::frame::Over;
use zhit_core::protocol::Moment;
use zhit_core::protocol::message::Process;

use super::brokers::SharedBrokers;
use super::connection::Connection;
use super::hits::{Hits, Token, log_failure};
use super::offers::Offers;
use super::readers::Readers;
use super::sessions::Sessions;
use super::workers::WatchedWorkers;
use crate::listener::ListenOptions;
use crate::sockets::Leaving;
use crate::term::exit::Failure;

/// Everything that the clients of a listener share.
pub(super) struct Shared<'a> {
    pub(super) options: &'a ListenOptions,
    /// This process. A Hit ends with it, unless its connection was passed to the slot.
    pub(super) process: Option<Process>,
    pub(super) brokers: SharedBrokers<'a>,
    /// Whether slots of this host can answer this process directly.
    pub(super) hears_slots: bool,
    pub(super) epoll: OwnedFd,
    pub(super) hits: Hits,
    pub(super) offers: Offers,
    pub(super) readers: Readers,
    pub(super) sessions: Sessions,
    pub(super) workers: WatchedWorkers,
    /// How many Hits of the previous process count towards `--limit`.
    pub(super) earlier_hits: usize,
    /// Clients that have to wait because of `--limit`, the first one first.
    pub(super) postponed: VecDeque<Token>,
    /// Whether a slot may answer within microseconds.
    pub(super) expects_answer: bool,
    /// When a client last went to a slot that had offered itself.
    pub(super) passed_at: Moment,
    /// When clients that have sent nothing are disconnected, because the listener exits.
    pub(super) first_byte_until: Option<Moment>,
}

impl Shared<'_> {
    /// Whether another Hit would exceed `--limit`.
    pub(super) fn is_full(&self) -> bool {
        let hits = self.hits.len().saturating_add(self.earlier_hits);
        self.options.limit.is_some_and(|most| hits >= most as usize)
    }

    /// Reports events of this descriptor under the number of its connection.
    pub(super) fn watch(&self, fd: impl AsFd, token: Token) -> Result<(), Failure> {
        let data = epoll::EventData::new_u64(token);
        Ok(epoll::add(&self.epoll, fd, data, EventFlags::IN).map_err(cannot_watch)?)
    }

    /// Tells a client why it gets no Hit. The log names the client by the label.
    pub(super) fn refuse(&self, now: Moment, fd: OwnedFd, label: &str, exit: Exit, why: &str) -> Option<Connection> {
        log_failure(now, None, label, why);
        self.end(now, fd, Some(&Over::new(exit, why)))
    }

    /// Tells a client how its Hit has ended before it was connected to a slot.
    pub(super) fn end(&self, now: Moment, fd: OwnedFd, over: Option<&Over>) -> Option<Connection> {
        Connection::finish(now, Leaving::refused(now, fd, self.options.framing, over))
    }
}

pub(super) fn cannot_watch(errno: Errno) -> String {
    format!("cannot watch connections: {errno}; raise the limit of open files (ulimit -n)")
}
