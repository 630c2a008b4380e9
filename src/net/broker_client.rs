//! A connection to the broker of this or another host. That broker also forwards messages to the remaining hosts.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::os::fd::BorrowedFd;
use std::path::Path;
use std::time::Duration;

use tracing::debug;
use zhit_core::protocol::limits::{BROKER_ABSENCE_MAX, CONNECT_TIMEOUT};
use zhit_core::protocol::mesh::Relay;
use zhit_core::protocol::message::{Disconnect, ListHosts, Ping, Pong, RefusalReason};
use zhit_core::protocol::{Message, Moment};
use zhit_core::unreachable::{Refusal, UnreachableCause};

use crate::net::cluster_check::ClusterCheck;
use crate::net::link::Link;
use crate::net::refusals::Refusals;
use crate::net::search::Search;
use crate::net::{
    Dealer, Interest, Key, NetError, OtherBrokers, Poll, Ready, Remote, Sent, Unresolved, dial, endpoint_address,
    endpoint_path, loss,
};
use crate::os::clock;
use crate::runtime::{Identity, RuntimeDir, RuntimePath, expects_broker, has_workers};

/// Interval between checks for a change of this host's name.
const NAME_CHECK_PAUSE: Duration = Duration::from_millis(500);

/// Interval between checks of a handshake, because a poll reports neither its progress nor its failure.
pub const HANDSHAKE_CHECK_PAUSE: Duration = Duration::from_millis(10);

/// The maximum number of unreachable hosts that one message explains.
pub const HOSTS_EXPLAINED_MAX: usize = 3;

/// A host, and a message from its broker, or the reason why the host cannot be reached.
pub type HostMessage = (String, Result<Message, String>);

/// How far the conversation with a broker has come.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Contact {
    None,
    Asked,
    Answered,
}

/// The connection to a broker.
pub struct BrokerClient {
    own_host: String,
    /// The runtime directory of this host. It may not exist yet.
    runtime_dir: RuntimePath,
    others: OtherBrokers,
    /// A connection to another host counts as broken after this much silence.
    silence_max: Duration,
    /// The remote host that this client is connected to, or `None` for the local broker.
    other_host: Option<String>,
    link: Link,
    is_connected: bool,
    contact: Contact,
    /// When sending started to fail for lack of a connection.
    unreachable_since: Option<Moment>,
    /// Why hosts have refused the connection or a message, and what to do about it.
    refusals: Refusals,
    /// When to next check whether this host was renamed; `None` if the user chose the name.
    check_name_at: Option<Moment>,
    /// The first answer to [`ListHosts`]: the host of the broker that answered, and the other hosts in its layout.
    hosts_of_broker: Option<(String, Vec<String>)>,
    /// For each broker that answered PING, the other hosts that it reported as drained.
    drained: BTreeMap<String, Vec<String>>,
    cluster: ClusterCheck,
    search: Search,
}

impl BrokerClient {
    /// Connects to the broker of this host, `own_host`. `others` are the brokers of other hosts. A connection to
    /// another host counts as broken after `silence_max` of silence.
    ///
    /// # Errors
    /// [`NetError`] if no file descriptors are left, or the path of the runtime directory is too long.
    pub fn new(
        dealer: Dealer,
        runtime_dir: &RuntimePath,
        own_host: &str,
        others: &OtherBrokers,
        silence_max: Duration,
    ) -> Result<Self, NetError> {
        let mut client = Self {
            own_host: own_host.to_owned(),
            runtime_dir: runtime_dir.clone(),
            others: others.clone(),
            silence_max,
            other_host: None,
            link: Link::new(dealer),
            is_connected: false,
            contact: Contact::None,
            unreachable_since: None,
            refusals: Refusals::default(),
            check_name_at: None,
            hosts_of_broker: None,
            drained: BTreeMap::new(),
            cluster: ClusterCheck::new(runtime_dir.cluster()),
            search: Search::new(own_host),
        };
        client.connect_to_host(None)?;
        Ok(client)
    }

    /// Records a reason why some hosts cannot be contacted at all.
    #[must_use]
    pub fn with_refusal(mut self, refusal: Option<String>) -> Self {
        self.refusals.messages.extend(refusal);
        self
    }

    /// Makes the client keep using this host if the host is renamed. Do not call this if the user chose the name.
    pub const fn follow_host(&mut self) {
        self.check_name_at = Some(Moment::ZERO);
    }

    /// If no worker uses the current runtime directory, switches to the one that this machine's processes are using.
    fn check_name(&mut self) -> Result<(), NetError> {
        let now = clock::now();
        if self.other_host.is_some() || self.check_name_at.is_none_or(|at| now < at) {
            return Ok(());
        }
        self.check_name_at = Some(now + NAME_CHECK_PAUSE);
        let is_left = || !self.link.has_route() || !has_workers(&self.runtime_dir).unwrap_or(true);
        if let Some(Identity { dir, .. }) = Identity::recorded(&self.runtime_dir)
            && self.runtime_dir.host() != dir
            && is_left()
        {
            self.runtime_dir = self.runtime_dir.with_host(&dir)?;
            self.link = Link::new(Dealer::new(self.link.dealer.context())?);
            self.is_connected = false;
            self.unreachable_since = None;
        }
        Ok(())
    }

    /// The runtime directory of this host. It may not exist.
    pub const fn home(&self) -> &RuntimePath {
        &self.runtime_dir
    }

    /// Whether this host has no runtime directory yet. If so, call [`connect_to_host`](Self::connect_to_host) again
    /// soon.
    pub const fn lacks_directory(&self) -> bool {
        self.other_host.is_none() && !self.is_connected
    }

    /// Returns an explanation for each host to which large packets are being lost. Call this when a message goes
    /// unanswered.
    pub fn losses(&self) -> Vec<String> {
        let stuck = loss::stuck_addresses();
        let others = self.others.iter();
        let losing = others.filter(|(_, remote)| loss::loses_large_packets(&stuck, &remote.address));
        losing.map(|(host, _)| loss::explain(host)).collect()
    }

    /// Opens a new connection to the connected host to diagnose its silence; `None` if the connected broker is the
    /// local one.
    pub fn explain_silence(&self) -> Option<String> {
        let host = self.other_host.as_ref()?;
        let address = &self.others.get(host)?.address;
        Some(match dial::check(address) {
            Err(error) => format!("{host} accepts no new connections ({error})"),
            Ok(_) if loss::loses_large_packets(&loss::stuck_addresses(), address) => loss::explain(host),
            // A broker silently drops the messages of a key that was revoked while it was connected.
            Ok(_) if self.link.dealer.context().public_key().is_some() => format!(
                "{host} accepts new connections, so it has revoked your key, the slot is hung, the connection has yet to recover from \
                 an outage, or large packets from {host} are being dropped"
            ),
            Ok(_) => format!(
                "{host} accepts new connections, so the slot is hung, the connection has yet to recover from an outage, or large \
                 packets from {host} are being dropped"
            ),
        })
    }

    /// The brokers of other hosts.
    pub fn others(&self) -> &BTreeMap<String, Remote> {
        &self.others
    }

    /// Like [`others`](Self::others), but first checks for hosts that have joined or left.
    pub fn current_others(&mut self) -> &BTreeMap<String, Remote> {
        self.others.update(&self.runtime_dir);
        &self.others
    }

    /// The remote host that this client is connected to, or `None` for the local broker.
    pub fn other_host(&self) -> Option<&str> {
        self.other_host.as_deref()
    }

    /// Why hosts have refused this process so far, and what to do about it.
    pub fn refusals(&mut self) -> &BTreeSet<String> {
        self.note_refusal();
        &self.refusals.messages
    }

    /// Advice for the user if the other host does not know this process's key.
    pub fn explain_unknown_key(&mut self) -> Option<String> {
        let refusal = self
            .link
            .dealer
            .refusal()
            .filter(|refusal| *refusal == Refusal::UnknownKey)?;
        Some(refusal.explain(self.other_host()?, self.link.dealer.context().public_key()))
    }

    /// The last known reason why this client could not reach `host` itself; `None` if the host was never tried, or has
    /// answered since.
    pub fn unreachable_cause(&mut self, host: &str) -> Option<UnreachableCause> {
        if self.other_host() == Some(host) {
            self.note_cause();
        }
        self.search.causes.get(host).cloned()
    }

    /// Explains the first few hosts that this client has tried and could not reach.
    pub fn explain_unreachable_hosts(&mut self) -> Vec<String> {
        self.note_cause();
        let mut texts = Vec::new();
        for (host, cause) in self.search.causes.iter().take(HOSTS_EXPLAINED_MAX) {
            if let Some(remote) = self.others.get(host) {
                texts.push(cause.explain(host, &remote.address));
            }
        }
        texts
    }

    /// Whether the first lookup of this host's name is still running.
    pub fn is_resolving(&self, host: &str) -> bool {
        let Some(remote) = self.others.get(host) else {
            return false;
        };
        remote.address.preferred_address().is_none()
            && !matches!(remote.address.unresolved(), Some(Unresolved::Failed(_)))
    }

    fn note_cause(&mut self) {
        let Some(host) = &self.other_host else { return };
        if self.contact == Contact::Answered && self.link.dealer.has_route() {
            return;
        }
        if let Some(cause) = self.link.dealer.unreachable_cause() {
            self.search.causes.insert(host.clone(), cause);
        }
    }

    /// Records or retracts the other host's refusal. This also reads the events of the connection's monitor, which pile
    /// up while the host is down, so a process that keeps an unused connection must call it from time to time.
    pub fn note_refusal(&mut self) {
        let Some(host) = &self.other_host else { return };
        let dealer = &mut self.link.dealer;
        let key = dealer.context().public_key();
        if let Some(refusal) = dealer.refusal() {
            self.refusals.add_handshake(host, refusal, key);
        } else if self.refusals.has_aborted(host) && (dealer.has_route() || dealer.finds_nobody()) {
            self.refusals.forget_aborted(host, key);
        }
    }

    /// Connects to the broker of `host`, or of this host for `None`. Unread messages from the previous broker are lost.
    /// Call this repeatedly, because the runtime directory may not exist at first.
    pub fn connect_to_host(&mut self, host: Option<&str>) -> Result<(), NetError> {
        if self.other_host.as_deref() != host {
            self.note_refusal();
            self.note_cause();
            if self.is_connected {
                self.link = Link::new(Dealer::new(self.link.dealer.context())?);
            }
            self.other_host = host.map(str::to_owned);
            self.is_connected = false;
            self.contact = Contact::None;
            self.search.on_dial();
            self.unreachable_since = None;
        }
        self.check_name()?;
        if self.is_connected {
            if !self.link.has_route() {
                self.note_refusal();
            }
            return Ok(());
        }
        match &self.other_host {
            None => match self.runtime_dir.socket_for_group_user() {
                Some(socket) => self.connect_to_socket(&socket)?,
                // A client does not create the runtime directory.
                None if RuntimeDir::open_existing(&self.runtime_dir)?.is_none() => return Ok(()),
                None => self.connect_to_socket(&self.runtime_dir.broker_socket())?,
            },
            // Dialling hundreds of dead hosts in a row would use up the file descriptors, because sockets close in the
            // background.
            Some(host) if self.search.is_known_down(host) => return Ok(()),
            Some(host) => {
                if !self.others.contains_key(host) {
                    self.others.update(&self.runtime_dir);
                }
                let Some(remote) = self.others.get(host) else {
                    return Ok(());
                };
                debug!("connecting to the broker of {host} at {}", remote.address);
                self.link.dealer.connect_to(remote, self.silence_max)?;
            }
        }
        self.is_connected = true;
        Ok(())
    }

    fn connect_to_socket(&mut self, socket: &Path) -> Result<(), NetError> {
        debug!("connecting to {}", socket.display());
        self.link.dealer.connect(socket)
    }

    /// Makes [`connect_to_next_host`](Self::connect_to_next_host) try these hosts first, because the user named them.
    pub fn prefer(&mut self, hosts: impl IntoIterator<Item = String>) {
        self.search.choice.prefer(hosts);
    }

    /// Says that any living host will do. Until a broker answers, [`is_down`](Self::is_down) may then try all hosts.
    pub const fn search_any_host(&mut self) {
        self.search.begin();
    }

    /// Makes [`connect_to_next_host`](Self::connect_to_next_host) try all other hosts, even those that failed earlier.
    pub fn begin_round(&mut self) {
        self.search.choice.begin_round();
    }

    /// Connects to the broker of the next untried host that may be up, wrapping around to the local one after the last.
    /// Returns `false` if there are no other hosts.
    pub fn connect_to_next_host(&mut self) -> Result<bool, NetError> {
        self.search.begin();
        if self.link.dealer.refusal().is_some() {
            self.search.choice.stop_preferring();
        }
        if let Some(host) = self.other_host.clone()
            && let Some(cause) = self.unreachable_cause(&host)
        {
            debug!("cannot reach {host}: {cause}");
        }
        let current = self.other_host.as_deref();
        let next = self.search.choice.next(clock::now(), current, &self.others).cloned();
        self.connect_to_host(next.as_deref())?;
        Ok(!self.others.is_empty())
    }

    /// Whether the dialled host is down, and a search has found one that is up. Call this regularly while waiting for
    /// the connection.
    pub fn is_down(&mut self) -> bool {
        let Some(host) = &self.other_host else { return false };
        !self.link.dealer.has_route()
            && self
                .search
                .should_skip(host, self.link.dealer.is_accepted(), &self.others)
    }

    /// Sends a message to the connected broker without waiting.
    ///
    /// # Errors
    /// [`NetError::Zmq`]. Without a connection, the result is [`Sent::NoRoute`], not an error.
    pub fn send_to_broker(&mut self, message: &Message) -> Result<Sent, NetError> {
        let named = self.cluster.with_name(message, self.other_host.is_some());
        let sent = self.link.send(named.as_ref().unwrap_or(message))?;
        match sent {
            Sent::Done => {
                self.contact = self.contact.max(Contact::Asked);
                self.unreachable_since = None;
            }
            Sent::NoRoute => _ = self.unreachable_since.get_or_insert_with(clock::now),
        }
        Ok(sent)
    }

    /// Whether the connection has been down for so long that a client should switch to another host. A dead broker is
    /// usually replaced within milliseconds, unless no process on this host can start one.
    pub fn is_unreachable(&mut self) -> bool {
        let Some(since) = self.unreachable_since else {
            return false;
        };
        let absent = clock::now().since(since);
        match self.other_host {
            Some(_) if self.contact == Contact::None => absent >= CONNECT_TIMEOUT && !self.is_promising(),
            // If the check fails, assume that a broker may still start.
            None if !expects_broker(&self.runtime_dir).unwrap_or(true) => true,
            _ => absent >= BROKER_ABSENCE_MAX,
        }
    }

    /// Whether the other host is worth waiting for beyond [`CONNECT_TIMEOUT`], because it is distant rather than dead.
    pub fn is_promising(&mut self) -> bool {
        self.link.dealer.is_promising()
    }

    /// Waits up to `longest` until a remote broker has read all messages. Call this before the process exits: when more
    /// data arrives on a closed TCP connection, the kernel discards any bytes that it has not sent yet.
    pub fn wait_until_read(&mut self, longest: Duration) -> Result<(), NetError> {
        let nonce = getrandom::u64().unwrap_or(0);
        let Some(host) = self.other_host.clone() else {
            return Ok(());
        };
        if self.send_to_host(&host, &Message::Ping(Ping { nonce }))? == Sent::NoRoute {
            return Ok(());
        }
        let until = clock::now() + longest;
        while let Some((_, message)) = self.wait_for_any_host(until)? {
            if matches!(message, Ok(Message::Pong(pong)) if pong.nonce == nonce) {
                break;
            }
        }
        Ok(())
    }

    /// Sends a message to the broker of `host` without waiting. If another broker is connected, it forwards the
    /// message.
    pub fn send_to_host(&mut self, host: &str, message: &Message) -> Result<Sent, NetError> {
        // A broker accepts MANAGE only over a direct connection, where it can see the sender's key.
        if (self.other_host.is_none() && host == self.own_host) || matches!(message, Message::Manage(_)) {
            return self.send_to_broker(message);
        }
        self.send_to_broker(&Message::Relay(Relay::to(host, message)))
    }

    /// Sends a question to the connected broker without waiting. The broker of another host wraps its answer in RELAY.
    pub fn ask_broker(&mut self, question: &Message) -> Result<Sent, NetError> {
        let host = self.other_host.as_ref().unwrap_or(&self.own_host).clone();
        self.send_to_host(&host, question)
    }

    /// Asks the connected broker for the hosts in its layout, unless they are already known. Call this before other
    /// questions: a broker answers in order, so [`recv_from_any_host`](Self::recv_from_any_host) receives the hosts
    /// first.
    pub fn ask_for_hosts(&mut self) -> Result<Sent, NetError> {
        if self.hosts_of_broker.is_some() {
            return Ok(Sent::Done);
        }
        self.ask_broker(&Message::ListHosts(ListHosts))
    }

    /// Makes the next [`ask_for_hosts`](Self::ask_for_hosts) ask again, because the broker's layout may have changed.
    pub fn forget_hosts(&mut self) {
        self.hosts_of_broker = None;
    }

    /// The answer to [`ask_for_hosts`](Self::ask_for_hosts): the host of the broker that answered, and the other hosts
    /// that it listed.
    pub fn hosts_of_broker(&self) -> Option<(&str, &[String])> {
        let (broker, hosts) = self.hosts_of_broker.as_ref()?;
        Some((broker, hosts))
    }

    /// The hosts that the brokers reported as drained in their latest answers.
    pub fn drained_hosts(&self) -> BTreeSet<&String> {
        self.drained.values().flatten().collect()
    }

    /// Returns a warning if a broker of another cluster has answered, once for each cluster.
    pub fn take_cluster_warning(&mut self) -> Option<String> {
        self.cluster.take_warning()
    }

    /// Explains which other cluster this client has reached, if any.
    pub fn other_cluster(&self) -> Option<&str> {
        self.cluster.latest()
    }

    /// Returns the next message for a Hit from the connected broker, if there is one.
    ///
    /// # Errors
    /// [`NetError::OtherCluster`] precedes each answer to OPEN from a broker of another cluster. Abandon the Hits on
    /// that host before you read on, or they would send their requests.
    pub fn recv_from_broker(&mut self) -> Result<Option<Message>, NetError> {
        let message = self.recv()?;
        match &message {
            Some(message) if self.cluster.take_greeting(message) => {
                let why = self.cluster.latest().unwrap_or_default();
                Err(NetError::OtherCluster(why.to_owned()))
            }
            _ => Ok(message),
        }
    }

    fn recv(&mut self) -> Result<Option<Message>, NetError> {
        let message = self.link.recv()?;
        if message.is_some() {
            self.search.end();
            self.contact = Contact::Answered;
            if let Some(host) = &self.other_host {
                self.search.causes.remove(host);
            }
        }
        if let Some(Message::Placement(placement)) = &message
            && placement.refusal == Some(RefusalReason::Leaving)
        {
            // A different host may now have the address that we connected to.
            self.link.dealer.dial()?;
        }
        Ok(message)
    }

    /// Returns the next message from any broker, if there is one. The connected broker forwards messages from the
    /// others.
    pub fn recv_from_any_host(&mut self) -> Result<Option<HostMessage>, NetError> {
        self.note_refusal();
        while let Some(message) = self.recv()? {
            if self.cluster.take_greeting(&message) {
                continue;
            }
            let host = self.other_host.as_ref().unwrap_or(&self.own_host);
            let (host, message) = match message {
                Message::Disconnect(Disconnect::Forbidden) => {
                    let text = format!(
                        "{host} does not allow your key to do that; set operator: true in its entry under access, in the layout on {host}"
                    );
                    self.refusals.messages.insert(text);
                    continue;
                }
                Message::Relay(relayed) => match relayed.message() {
                    Some(Ok(message)) => (relayed.host, message),
                    Some(Err(_)) => continue,
                    None => return Ok(Some((relayed.host, Err(relayed.note)))),
                },
                message => (host.clone(), message),
            };
            if let Message::Pong(Pong { state: Some(state), .. }) = &message {
                self.drained.insert(host.clone(), state.drained_hosts.clone());
            }
            match message {
                Message::Pong(pong) if pong.is_host_list() => {
                    self.hosts_of_broker.get_or_insert((host, pong.hosts));
                }
                message => return Ok(Some((host, Ok(message)))),
            }
        }
        Ok(None)
    }

    /// Like [`recv_from_any_host`](Self::recv_from_any_host), but waits for a message until `until`.
    pub fn wait_for_any_host(&mut self, until: Moment) -> Result<Option<HostMessage>, NetError> {
        loop {
            let message = self.recv_from_any_host()?;
            let left = until.since(clock::now());
            if message.is_some() || left.is_zero() {
                return Ok(message);
            }
            let mut poll = Poll::new();
            poll.socket(&self.link.dealer, Interest::READ);
            poll.wait(Some(left))?;
        }
    }

    /// The socket, for a poll.
    pub const fn dealer(&self) -> &Dealer {
        &self.link.dealer
    }

    /// Adds the connection to a poll, which returns when there is something to read or the broker connects.
    pub fn watch<'a>(&'a self, poll: &mut Poll<'a>) -> Key {
        self.link.watch(poll, true)
    }

    /// The connection's [signal](Link::signal).
    pub fn signal(&self) -> Result<BorrowedFd<'_>, NetError> {
        self.link.signal()
    }

    /// Whether the poll reported a new connection to the broker.
    pub fn has_connected(&mut self, ready: &Ready, key: Key) -> bool {
        self.link.has_connected(ready, key)
    }

    /// Whether the broker was connected at the last check.
    pub const fn has_route(&self) -> bool {
        self.link.has_route()
    }

    /// Connects to a slot on the same host as the connected broker. It never connects to any other host, because the
    /// client will send its Hit's key over this connection. Returns `None` if the endpoint is invalid.
    pub fn dial_slot(&self, endpoint: &str) -> Result<Option<Link>, NetError> {
        let mut dealer = Dealer::new(self.link.dealer.context())?;
        match &self.other_host {
            // Only the services' user can access the slots' sockets.
            None if self.runtime_dir.socket_for_group_user().is_some() => return Ok(None),
            None => {
                let members = self.runtime_dir.path().join("members");
                let Some(path) = endpoint_path(endpoint).filter(|path| path.parent() == Some(&members)) else {
                    return Ok(None);
                };
                dealer.connect(path)?;
            }
            Some(host) => {
                // A slot listens at the same IP address as its broker, so ignore the address in the endpoint.
                let (Some(slot), Some(broker), Some(remote)) = (
                    endpoint_address(endpoint),
                    self.link.dealer.address(),
                    self.others.get(host),
                ) else {
                    return Ok(None);
                };
                // All sockets of a host have the same key.
                let slot = Remote {
                    address: SocketAddr::new(broker.ip(), slot.port()).into(),
                    keys: remote.keys.clone(),
                };
                dealer.connect_to_slot(&slot, self.silence_max)?;
            }
        }
        Ok(Some(Link::new(dealer)))
    }
}
