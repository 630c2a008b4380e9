//! The broker's sockets: a ROUTER for this host, a ROUTER for connections from other hosts, and a DEALER for each other
//! host.

use std::fmt;
use std::net::SocketAddr;
use std::time::Duration;

use tracing::{info, warn};
use zhit_core::broker::period_factor;
use zhit_core::key::PublicKey;
use zhit_core::protocol::Moment;
use zhit_core::protocol::head::Encoded;
use zhit_core::protocol::ids::{Peer, Side};
use zhit_core::protocol::limits::MESSAGES_PER_TURN_MAX;

use super::connections::Connections;
use crate::layout::Layout;
use crate::net::{Address, Context, Incoming, Interest, Key, NetError, Poll, Ready, Received, Remote, Router, Sent};
use crate::runtime::RuntimeDir;

/// Pause before another attempt to listen at an address. The socket of an earlier broker closes within milliseconds.
const BIND_RETRY_PAUSE: Duration = Duration::from_millis(200);

/// Pause between two lookups of this host's own name. Its address may change.
const NAME_CHECK_PAUSE: Duration = Duration::from_secs(10);

/// A failure to listen is logged once, after this many attempts.
const TRIES_BEFORE_WARNING: u32 = 5;

/// The maximum number of unread messages on a connection to another host. Further messages are dropped, so that a peer
/// that never reads cannot exhaust memory. A Hit notices the gap and resends its data, and other senders repeat their
/// questions.
pub(super) const UNREAD_MESSAGES_MAX: i32 = 1000;

/// The sender of a message.
pub(super) enum MessageSource {
    /// A process of this host.
    Local(Peer),
    /// A process of this host whose user is only a member of the services' group.
    GroupUser(Peer),
    /// A connection from another host, and its key if the cluster uses keys.
    Public(Peer, Option<PublicKey>),
    /// The broker of another host, on the connection that this broker made.
    Host(String),
}

impl fmt::Display for MessageSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Local(peer) | Self::GroupUser(peer) | Self::Public(peer, _) => write!(f, "{peer:?}"),
            Self::Host(host) => write!(f, "host {host}"),
        }
    }
}

/// Listens for the processes of this host.
fn listen(local: &mut Router, dir: &RuntimeDir) -> Result<(), NetError> {
    local.bind(&dir.broker_socket())?;
    match dir.place().group_socket() {
        Some((path, group)) => local.bind_for_group(&path, group),
        None => Ok(()),
    }
}

/// The socket for connections from other hosts.
struct Listener {
    router: Router,
    /// The address and the keys of this host.
    remote: Remote,
    /// A connection that is silent for this long counts as broken.
    silence_max: Duration,
    /// Where the socket listens.
    addresses: Vec<SocketAddr>,
    /// When to recheck the listening addresses; `None` if they cannot change.
    check_at: Option<Moment>,
    tries: u32,
    /// Why other hosts cannot connect to some or all of the addresses.
    trouble: Option<String>,
}

impl Listener {
    fn new(router: Router, remote: Remote, silence_max: Duration) -> Self {
        Self {
            router,
            remote,
            silence_max,
            addresses: Vec::new(),
            check_at: Some(Moment::ZERO),
            tries: 0,
            trouble: None,
        }
    }

    /// Updates the addresses to listen on, if a check is due. If that fails, the broker still serves its own host.
    fn update(&mut self, now: Moment) {
        if self.check_at.is_none_or(|at| now < at) {
            return;
        }
        if self.addresses.iter().any(|address| address.ip().is_unspecified()) {
            // The socket listens on all addresses, so a new address changes nothing.
            self.check_at = None;
            return;
        }
        let before = self.addresses.clone();
        let trouble = match self.remote.places() {
            Ok(places) => self
                .listen_at(&places.addresses)
                .err()
                .map(|error| error.to_string())
                .or(places.trouble),
            Err(why) => Some(why),
        };
        if self.addresses != before && !self.addresses.is_empty() {
            self.log_addresses();
        }
        self.tries = if trouble.is_some() {
            self.tries.saturating_add(1)
        } else {
            0
        };
        self.check_at = match (&trouble, &self.remote.address) {
            (Some(_), _) => Some(now + BIND_RETRY_PAUSE),
            (None, Address::Name { .. }) => Some(now + NAME_CHECK_PAUSE),
            (None, Address::Ip(_)) => None,
        };
        let is_local = self.addresses.iter().all(|address| address.ip().is_loopback());
        let (short, long) = if is_local {
            ("local only", "this broker serves only its own host, and tries again")
        } else {
            ("partly reachable", "some hosts may be unable to connect; retrying")
        };
        if let Some(why) = &trouble
            && self.tries == TRIES_BEFORE_WARNING
        {
            warn!("{why}; {long}");
        }
        self.trouble = trouble.map(|why| format!("{short}: {why}; retrying"));
    }

    /// Listens on exactly these addresses. A failure on one does not affect the others.
    fn listen_at(&mut self, wanted: &[SocketAddr]) -> Result<(), NetError> {
        let Self { router, addresses, .. } = self;
        addresses.retain(|address| {
            let stays = wanted.contains(address);
            if !stays {
                router.unbind_from(*address);
            }
            stays
        });
        let mut result = Ok(());
        for address in wanted {
            if !addresses.contains(address) {
                match router.bind_to(*address, &self.remote.keys, self.silence_max) {
                    Ok(()) => addresses.push(*address),
                    Err(error) => result = Err(error),
                }
            }
        }
        result
    }

    fn log_addresses(&self) {
        let Remote { address, keys } = &self.remote;
        let texts: Vec<String> = self.addresses.iter().map(SocketAddr::to_string).collect();
        let places = match &texts[..] {
            [one] if *one == address.to_string() => one.clone(),
            all => format!("{} ({address} in the layout)", all.join(" and ")),
        };
        info!("listening for other hosts at {places}");
        if keys.is_empty() {
            warn!(
                "anyone who can connect to {address} can run commands as the workers' user, because the layout has \
                insecure: true; to prevent this, give each host a key (zhit keygen)"
            );
        }
    }
}

/// Identifies the broker's sockets in the result of a poll.
pub(super) struct PollKeys {
    /// The socket that other hosts connect to.
    public: Option<Key>,
    /// The connection to each other host. A connection is polled only while an answer is expected.
    others: Vec<Option<Key>>,
}

/// All sockets of a broker.
pub(super) struct Sockets {
    context: Context,
    silence_max: Duration,
    local: Router,
    public: Option<Listener>,
    public_ready: bool,
    pub(super) others: Connections,
}

impl Sockets {
    /// Listens in `dir` for this host's processes. A connection to another host counts as broken after `silence_max`
    /// without traffic, or longer if there are many hosts.
    pub(super) fn new(context: &Context, dir: &RuntimeDir, silence_max: Duration) -> Result<Self, NetError> {
        let mut local = Router::new(context)?;
        listen(&mut local, dir)?;
        Ok(Self {
            context: context.clone(),
            silence_max,
            local,
            public: None,
            public_ready: false,
            others: Connections::new(context, silence_max),
        })
    }

    /// Prevents further local clients from connecting.
    pub(super) fn hide(&self) {
        self.local.hide();
    }

    /// Listens in `dir` again if a socket was removed, and opens the socket for the services' group if the group has
    /// just gained access to the directory. Existing connections are kept.
    pub(super) fn restore(&mut self, dir: &RuntimeDir) -> Result<(), NetError> {
        if !self.local.is_still_bound() {
            warn!("{} was removed; listening there again", dir.broker_socket().display());
            self.local.unbind();
            listen(&mut self.local, dir)?;
        } else if let Some((path, group)) = dir.place().group_socket()
            && !self.local.is_bound_at(&path)
            && let Err(error) = self.local.bind_for_group(&path, group)
        {
            warn!("the services' group cannot connect: {error}");
        }
        Ok(())
    }

    /// Applies a layout's hosts and keys. `me` is this host. Keeps the connections to hosts whose address and keys are
    /// unchanged.
    pub(super) fn set_layout(&mut self, me: &str, layout: &Layout) -> Result<(), NetError> {
        self.context.admit_only(layout.principals().into_keys().collect());
        let mut hosts = layout.remotes();
        let silence_max = self.silence_max * period_factor(hosts.len().saturating_sub(1));
        let here = hosts.get(me);
        if let (Some(public), Some(here), Some(key)) = (&mut self.public, here, self.context.public_key())
            && public.remote.keys.contains(&key)
            && here.keys.contains(&key)
        {
            // The socket uses only its own key. Closing it for another would cut the connection of the running reload.
            public.remote.keys.clone_from(&here.keys);
        }
        if here != self.public.as_ref().map(|public| &public.remote) {
            // This closes the old socket, and the other hosts reconnect.
            self.public = None;
            if let Some(remote) = here.cloned() {
                let mut router = Router::new(&self.context)?;
                router.drop_unread(UNREAD_MESSAGES_MAX)?;
                self.public = Some(Listener::new(router, remote, silence_max));
            }
        }
        hosts.remove(me);
        self.others.set_remotes(hosts);
        Ok(())
    }

    /// Sends a message. If the receiver has disconnected, the message is lost. That is safe: a slot notices a silent
    /// client, the broker notices a worker's exit, and other hosts repeat their questions.
    pub(super) fn send(&mut self, to: Peer, frames: Encoded) -> Result<Sent, NetError> {
        let router = match to.side() {
            Side::Local => Some(&mut self.local),
            _ => self.public.as_mut().map(|public| &mut public.router),
        };
        router.map_or(Ok(Sent::NoRoute), |router| router.send(to, frames))
    }

    /// Returns the next message from this host.
    pub(super) fn receive(&mut self) -> Result<Option<Incoming>, NetError> {
        self.local.recv_with_identity()
    }

    /// Returns the messages from other hosts that the last poll found. The next poll picks up any that remain.
    pub(super) fn receive_from_others(&mut self, now: Moment) -> Result<Vec<(MessageSource, Encoded)>, NetError> {
        let mut all = Vec::new();
        if let Some(public) = &mut self.public {
            public.update(now);
            for _ in 0..if self.public_ready { MESSAGES_PER_TURN_MAX } else { 0 } {
                let Some(Incoming {
                    peer, key, received, ..
                }) = public.router.recv_with_identity()?
                else {
                    break;
                };
                if let (Some(peer), Received::Encoded(frames)) = (peer, received) {
                    all.push((MessageSource::Public(peer.public(), key), frames));
                }
            }
        }
        self.others.receive(&mut all)?;
        Ok(all)
    }

    /// Adds the sockets to a poll.
    pub(super) fn poll<'a>(&'a self, now: Moment, poll: &mut Poll<'a>) -> PollKeys {
        poll.socket(&self.local, Interest::READ);
        let public = self.public.as_ref();
        let public = public.map(|public| poll.socket(&public.router, Interest::READ));
        let others = self.others.poll(now, poll);
        PollKeys { public, others }
    }

    /// Records the poll's results, and returns the hosts whose connections broke. `pause` is how long news from other
    /// hosts may stay unread in a small cluster.
    pub(super) fn on_polled(&mut self, now: Moment, ready: &Ready, keys: PollKeys, pause: Duration) -> Vec<String> {
        self.public_ready = keys.public.is_some_and(|key| ready.readable(key));
        self.others.on_polled(now, ready, keys.others, pause)
    }

    /// Why other hosts cannot reach this one. `None` if they can, or if the layout gives this host no address.
    pub(super) fn trouble(&self) -> Option<&str> {
        self.public.as_ref()?.trouble.as_deref()
    }

    /// When to continue with queued attempts or recheck the listening addresses, if either is needed.
    pub(super) fn next_deadline(&self) -> Option<Moment> {
        if self.others.has_work() {
            return Some(Moment::ZERO);
        }
        self.public.as_ref()?.check_at
    }
}
