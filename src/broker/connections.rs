//! The connections that this broker makes to the brokers of other hosts.
//!
//! The state machine decides which hosts to try: a GREET opens a connection, and [`hang_up`](Connections::hang_up)
//! closes it. To avoid delaying local Hits, these sockets have their own I/O thread, and each turn of the loop opens or
//! closes only a few.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use tracing::warn;
use zhit_core::broker::period_factor;
use zhit_core::protocol::Moment;
use zhit_core::protocol::head::Encoded;
use zhit_core::protocol::limits::{DIALLED_HOSTS_MAX, HOST_MESSAGES_PER_TURN_MAX, MESSAGES_PER_TURN_MAX};
use zhit_core::unreachable::UnreachableCause;

use super::sockets::{MessageSource, UNREAD_MESSAGES_MAX};
use crate::net::{Context, Dealer, Interest, Key, NetError, Poll, Ready, Received, Remote, Sent};

/// The maximum number of pauses between two checks for news from other hosts. Four pauses make one interval.
const NEWS_PAUSES_MAX: u32 = 4;

/// The maximum number of connection attempts, and of sockets closed, in one turn of the loop. They take about a
/// millisecond.
const ATTEMPTS_PER_TURN_MAX: usize = 32;

/// The connection to another host.
struct Connection {
    dealer: Dealer,
    /// The deadline for the answer that this broker is expecting.
    reply_until: Moment,
    /// Whether the last poll found messages here.
    is_ready: bool,
    /// Set when the first message is sent, and cleared when the connection turns out to be broken.
    is_established: bool,
}

impl Connection {
    fn send(&mut self, frames: Encoded, reply_until: Moment) -> Result<(), NetError> {
        // Without a connection, the message is lost. The broker repeats GREET, and other senders repeat their
        // questions.
        if self.dealer.send(frames)? == Sent::Done {
            self.is_established = true;
            self.reply_until = self.reply_until.max(reply_until);
        }
        Ok(())
    }
}

pub(super) struct Connections {
    /// The context of the broker's other sockets, which holds the broker's key.
    main_context: Context,
    /// The context of these sockets. Not needed if there are no other hosts.
    context: Option<Context>,
    silence_max: Duration,
    remotes: BTreeMap<String, Remote>,
    open: BTreeMap<String, Connection>,
    /// The hosts in `greetings`, in order of arrival.
    attempts: VecDeque<String>,
    /// The latest GREET for each unconnected host, and how long its answer may take.
    greetings: BTreeMap<String, (Encoded, Duration)>,
    closing: Vec<Connection>,
    /// Set after a failure to open a socket has been logged, and cleared by the next success.
    has_warned: bool,
    /// When to next read the connections that are not polled. Their messages can wait, and polling every socket is
    /// slow.
    check_news_at: Moment,
    last_read_host: String,
}

impl Connections {
    /// A connection counts as broken after `silence_max` without traffic, or longer if there are many hosts.
    pub(super) fn new(context: &Context, silence_max: Duration) -> Self {
        Self {
            main_context: context.clone(),
            context: None,
            silence_max,
            remotes: BTreeMap::new(),
            open: BTreeMap::new(),
            attempts: VecDeque::new(),
            greetings: BTreeMap::new(),
            closing: Vec::new(),
            has_warned: false,
            check_news_at: Moment::ZERO,
            last_read_host: String::new(),
        }
    }

    /// Sets the other hosts. Keeps the connections to hosts whose address and keys are unchanged.
    pub(super) fn set_remotes(&mut self, mut remotes: BTreeMap<String, Remote>) {
        // A broker that started without a key cannot connect to a host that requires one.
        let has_key = self.main_context.public_key().is_some();
        remotes.retain(|_, remote| has_key || remote.keys.is_empty());
        let before = std::mem::replace(&mut self.remotes, remotes);
        let is_changed = |host: &&String| before.get(*host) != self.remotes.get(*host);
        let changed: Vec<String> = self.open.keys().filter(is_changed).cloned().collect();
        for host in &changed {
            self.hang_up(host);
        }
        // The next GREET opens any further connections.
        let new = self.remotes.keys().filter(|host| !before.contains_key(*host)).cloned();
        let first: Vec<String> = changed.into_iter().chain(new).take(DIALLED_HOSTS_MAX).collect();
        for host in first {
            self.open(&host);
        }
    }

    /// Opens a socket for a host that has none. If that fails, the next GREET tries again.
    fn open(&mut self, host: &str) {
        if self.open.contains_key(host) {
            return;
        }
        let Some(remote) = self.remotes.get(host).cloned() else {
            return;
        };
        match self.connect(&remote) {
            Ok(dealer) => {
                let connection = Connection {
                    dealer,
                    reply_until: Moment::ZERO,
                    is_ready: false,
                    is_established: false,
                };
                self.open.insert(host.to_owned(), connection);
                self.has_warned = false;
            }
            Err(error) if !self.has_warned => {
                warn!("cannot connect to host {host}: {error}; retrying");
                self.has_warned = true;
            }
            Err(_) => {}
        }
    }

    fn connect(&mut self, remote: &Remote) -> Result<Dealer, NetError> {
        let context = match &self.context {
            Some(context) => context,
            None => self.context.insert(self.main_context.with_own_thread()?),
        };
        let mut dealer = Dealer::new(context)?;
        dealer.drop_unread(UNREAD_MESSAGES_MAX)?;
        if self.remotes.len() > DIALLED_HOSTS_MAX {
            dealer.reconnect_slowly()?;
        }
        dealer.connect_to(remote, self.silence_max * period_factor(self.remotes.len()))?;
        Ok(dealer)
    }

    /// Stops trying to reach a host, until the next GREET.
    pub(super) fn hang_up(&mut self, host: &str) {
        self.greetings.remove(host);
        self.closing.extend(self.open.remove(host));
    }

    /// Reconnects to another host, at the address that its name now resolves to.
    pub(super) fn reconnect(&mut self, host: &str) {
        if self.open.remove(host).is_some() {
            self.open(host);
        }
    }

    /// Sends a message if the host is connected. Its answer may arrive until `reply_until`.
    pub(super) fn send(&mut self, host: &str, frames: Encoded, reply_until: Moment) -> Result<(), NetError> {
        match self.open.get_mut(host) {
            Some(connection) => connection.send(frames, reply_until),
            None => Ok(()),
        }
    }

    /// Sends GREET, whose answer may take as long as `wait`. For an unconnected host, this only queues an attempt.
    pub(super) fn greet(&mut self, now: Moment, host: &str, frames: Encoded, wait: Duration) -> Result<(), NetError> {
        if self.open.get(host).is_some_and(|connection| connection.is_established) {
            return self.send(host, frames, now + wait);
        }
        if self.greetings.insert(host.to_owned(), (frames, wait)).is_none() {
            self.attempts.push_back(host.to_owned());
        }
        Ok(())
    }

    /// Makes the next few connection attempts, and closes a few sockets.
    pub(super) fn work(&mut self, now: Moment) -> Result<(), NetError> {
        let left = self.closing.len().saturating_sub(ATTEMPTS_PER_TURN_MAX);
        self.closing.truncate(left);
        for _ in 0..ATTEMPTS_PER_TURN_MAX {
            let Some(host) = self.attempts.pop_front() else { break };
            if let Some((frames, wait)) = self.greetings.remove(&host) {
                self.open(&host);
                self.send(&host, frames, now + wait)?;
            }
        }
        Ok(())
    }

    /// Whether [`work`](Self::work) has more to do.
    pub(super) fn has_work(&self) -> bool {
        !self.attempts.is_empty() || !self.closing.is_empty()
    }

    /// Appends messages found by the last poll. The next poll picks up any that remain.
    pub(super) fn receive(&mut self, all: &mut Vec<(MessageSource, Encoded)>) -> Result<(), NetError> {
        let ready = self.open.iter_mut().filter(|(_, connection)| connection.is_ready);
        let mut ready: Vec<(&String, &mut Connection)> = ready.collect();
        // Start after the host that was read last, so that all hosts get a fair share under load.
        let first = ready.partition_point(|(host, _)| **host <= self.last_read_host);
        ready.rotate_left(first);
        for (host, connection) in ready {
            if all.len() >= MESSAGES_PER_TURN_MAX * 2 {
                break;
            }
            for _ in 0..HOST_MESSAGES_PER_TURN_MAX {
                match connection.dealer.recv()? {
                    Some(Received::Encoded(frames)) => all.push((MessageSource::Host(host.clone()), frames)),
                    Some(_) => {}
                    None => break,
                }
            }
            self.last_read_host.clone_from(host);
        }
        Ok(())
    }

    /// Adds the connections that expect an answer to `poll`.
    pub(super) fn poll<'a>(&'a self, now: Moment, poll: &mut Poll<'a>) -> Vec<Option<Key>> {
        let keys = self.open.values().map(|connection| {
            let expects_reply = now < connection.reply_until;
            expects_reply.then(|| poll.socket(&connection.dealer, Interest::READ))
        });
        keys.collect()
    }

    /// Records the poll's results, and returns the hosts whose connections broke. `pause` is how long news from other
    /// hosts may stay unread in a small cluster.
    pub(super) fn on_polled(
        &mut self,
        now: Moment,
        ready: &Ready,
        keys: Vec<Option<Key>>,
        pause: Duration,
    ) -> Vec<String> {
        let checks_all = now >= self.check_news_at;
        if checks_all {
            // Each check makes system calls for every host, so larger clusters are checked less often.
            self.check_news_at = now + pause * period_factor(self.remotes.len()).min(NEWS_PAUSES_MAX);
        }
        let mut broken = Vec::new();
        for ((host, connection), key) in self.open.iter_mut().zip(keys) {
            let is_checked = checks_all && connection.is_established;
            connection.is_ready = key.map_or(is_checked, |key| ready.readable(key));
            if is_checked && !connection.dealer.has_route() {
                connection.is_established = false;
                broken.push(host.clone());
            }
        }
        broken
    }

    /// Why `host` has not answered, or `None` if the reason is not known yet.
    pub(super) fn unreachable_cause(&mut self, host: &str) -> Option<UnreachableCause> {
        self.open.get_mut(host)?.dealer.unreachable_cause()
    }
}
