//! The brokers of other hosts: whether they are reachable, which slots they have, and messages to forward to them.
//!
//! Each broker connects to every other one, and sends GREET and queries on its outgoing connections. The other broker
//! answers on the same connection, and sends NEWS: soon after a change, and otherwise at a rate that falls with the
//! number of hosts. If NEWS is overdue, the broker sends GREET. If that also goes unanswered, the host counts as
//! unreachable, and the broker tells it so over the host's own connection, if there is one.

mod backoff;
mod callers;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use backoff::Backoff;
use callers::InboundPeers;

use super::clusters::Clusters;
use super::{Action, Config, Shared};
use crate::protocol::head::MessageError;
use crate::protocol::ids::{Incarnation, Peer, ReturnPath, Side, Term};
use crate::protocol::limits::{DIALLED_HOSTS_MAX, MESH_NEWS_PER_INTERVAL, POOLS_LISTED_MAX};
use crate::protocol::mesh::{Greeting, LayoutDigest, News, PoolNews, Relay};
use crate::protocol::message::{Disconnect, Message, ServerState};
use crate::protocol::time::{Moment, earliest, milliseconds};
use crate::text::human::span;
use crate::unreachable::UnreachableCause;

/// A broker repeats GREET after this many NEWS periods. The recipient keeps sending NEWS for twice as long.
const NEWS_PER_GREETING: u32 = 10;

/// How many times per interval a new host is greeted until it answers.
const GREETINGS_PER_INTERVAL: u32 = 4;

/// For how many silence limits a host must keep reporting that it cannot connect to this one before the broker warns.
/// If this host was only suspended for a while, the other one reconnects sooner.
const SILENCES_BEFORE_WARNING: u32 = 2;

/// The maximum number of unreachable hosts whose refusal the broker investigates, because each takes two sockets.
const REFUSALS_MAX: usize = 16;

/// The maximum number of hosts named in the description of a problem.
const HOSTS_SHOWN_MAX: usize = 5;

/// An event concerning another host or a listener, for the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Notice {
    /// The host is reachable. This is the term of its broker.
    Joined(Term),
    /// The host has a new broker with this term.
    Replaced(Term),
    /// The host counts as unreachable, because its broker has been silent for this long.
    Expired(Duration),
    /// The host has a different layout.
    OtherLayout,
    /// The sender belongs to another cluster. The notice carries a description of the sender instead of a host name.
    OtherCluster {
        /// The cluster of this broker.
        own: String,
        /// The cluster in the sender's layout.
        other: String,
    },
    /// The host refuses this broker, for this reason.
    Refuses(String),
    /// This broker can connect to the host, but the host cannot connect to this one.
    CannotConnect,
    /// The host forwarded a message that cannot be decoded.
    Dropped(MessageError),
    /// The listener with this pid has stopped responding. The notice carries its address instead of a host name.
    ListenerStopped(u32),
}

impl Notice {
    /// Logs that a message from this peer was dropped.
    pub(super) fn dropped(from: Peer, error: MessageError) -> Action {
        Action::Log(format!("{from:?}"), Self::Dropped(error))
    }
}

/// The number of intervals between two messages to each of `others` hosts, chosen to keep the total per interval
/// constant.
pub fn period_factor(others: usize) -> u32 {
    let others = u32::try_from(others).unwrap_or(u32::MAX);
    others.div_ceil(MESH_NEWS_PER_INTERVAL).max(1)
}

/// State of the connection to another host.
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
#[derive(Clone, Debug, Default)]
struct Link {
    greeting: Option<Greeting>,
    /// When the last message arrived; before the first one, when this broker began to wait for it.
    last_message_at: Moment,
    /// When to send the next GREET.
    greet_at: Moment,
    /// Until this moment, a host that is down is greeted frequently and is not parked.
    turn_ends_at: Moment,
    is_up: bool,
    /// When the first unanswered GREET was sent.
    unanswered_since: Option<Moment>,
    /// Set once the host's different layout has been logged.
    has_other_layout: bool,
    /// What the last check found while the host was down.
    cause: Option<UnreachableCause>,
    /// Why the host refuses this broker.
    refusal: Option<String>,
    /// The refusal from the previous turn of connection attempts, which has already been logged.
    earlier_refusal: Option<String>,
    /// Set if a different host answers at this host's address: its name, and when it last answered.
    answers_as: Option<(String, Moment)>,
    /// The host's incoming connection to this broker.
    inbound: Option<Peer>,
    /// Whether the host has been told that this broker cannot connect to it.
    has_told: bool,
    /// When the host started reporting that it cannot connect to this one.
    cannot_connect_since: Option<Moment>,
    /// When its last GREET arrived.
    greeted_at: Moment,
    /// Set once that failure has been logged.
    cannot_connect: bool,
    /// Whether the host was drained at its last NEWS. This is kept if the host becomes unreachable.
    is_drained: bool,
}

/// All other hosts.
#[derive(Clone, Debug, Default)]
pub(super) struct Mesh {
    /// This broker's GREET. `None` until [`set_hosts`](Self::set_hosts) is called.
    own_greeting: Option<Greeting>,
    /// The hosts that are not parked.
    links: BTreeMap<String, Link>,
    backoff: Backoff,
    clusters: Clusters,
    inbound_peers: InboundPeers,
    news_at: Option<Moment>,
    /// The last NEWS of this broker, and when it was sent.
    last_news: Option<(Moment, News)>,
    /// The value of [`Registry::changes`](super::registry::Registry::changes) when the broker last compared its NEWS.
    seen_changes: u64,
}

impl Link {
    fn new(now: Moment) -> Self {
        Self {
            last_message_at: now,
            greet_at: now,
            ..Self::default()
        }
    }

    /// How often the host sends NEWS, according to its GREET. At least `interval`.
    fn news_period(&self, interval: Duration) -> Duration {
        let period_ms = self.greeting.as_ref().map_or(0, |greeting| greeting.interval_ms);
        Duration::from_millis(period_ms.into()).max(interval)
    }

    const fn record_message(&mut self, now: Moment) {
        self.last_message_at = now;
        self.unanswered_since = None;
    }

    /// Records that the host answered GREET or sent NEWS. Returns an event if it was unreachable before.
    fn mark_up(&mut self, now: Moment) -> Option<Notice> {
        self.record_message(now);
        self.answers_as = None;
        self.earlier_refusal = None;
        self.cause = None;
        let was_up = std::mem::replace(&mut self.is_up, true);
        (!was_up).then(|| Notice::Joined(self.term()))
    }

    fn term(&self) -> Term {
        self.greeting.as_ref().map_or(Term(0), |greeting| greeting.term)
    }

    /// Whether the host has been silent long enough to count as unreachable (rule B3).
    fn is_unreachable(&self, now: Moment, config: &Config) -> bool {
        !self.is_up && now.since(self.last_message_at) >= config.silence_max().max(config.patience)
    }

    /// Records whether the host's GREET says that it cannot connect to this one, and schedules the next GREET.
    fn on_greeting(&mut self, now: Moment, greeting: &Greeting, config: &Config) {
        self.greeted_at = now;
        self.greet_at = now + self.news_period(config.interval) * NEWS_PER_GREETING;
        if !greeting.cannot_connect {
            self.cannot_connect_since = None;
            return;
        }
        let since = *self.cannot_connect_since.get_or_insert(now);
        let confirm_at = since + config.silence_max() * SILENCES_BEFORE_WARNING;
        if now < confirm_at {
            self.greet_at = self.greet_at.min(confirm_at);
        }
    }

    /// Checks whether the other host is unable to connect to this one, and returns true if that is a new finding. A
    /// later GREET must confirm the first report, because the one that retracted it may have been lost.
    fn check_connection(&mut self, silence_max: Duration) -> bool {
        let cannot_connect = match self.cannot_connect_since {
            Some(since) => self.greeted_at.since(since) >= silence_max * SILENCES_BEFORE_WARNING,
            None => false,
        };
        let could_not = std::mem::replace(&mut self.cannot_connect, cannot_connect);
        cannot_connect && !could_not
    }

    /// Marks the host as unreachable if it has been silent for too long, and returns the length of the silence.
    fn expire(&mut self, now: Moment, config: &Config) -> Option<Duration> {
        let silent = now.since(self.last_message_at);
        let is_unanswered = self
            .unanswered_since
            .is_some_and(|at| now.since(at) >= config.silence_max());
        if !self.is_up || (!is_unanswered && silent < self.news_period(config.interval) * config.liveness) {
            return None;
        }
        self.is_up = false;
        self.unanswered_since = None;
        self.cannot_connect_since = None;
        Some(silent)
    }

    /// Returns whether to send GREET now, and schedules the next one. If NEWS is overdue, GREET is sent early.
    fn schedule_greeting(&mut self, now: Moment, config: &Config) -> bool {
        let interval = config.interval;
        let silent = now.since(self.last_message_at);
        let is_overdue =
            self.is_up && self.unanswered_since.is_none() && silent > self.news_period(interval) + interval / 2;
        if now < self.greet_at && !is_overdue {
            return false;
        }
        if self.is_up {
            self.unanswered_since.get_or_insert(now);
        }
        let is_new = !self.is_up && (silent < config.silence_max() || now < self.turn_ends_at);
        self.greet_at = now + interval / if is_new { GREETINGS_PER_INTERVAL } else { 1 };
        true
    }
}

impl Mesh {
    /// When the next GREET or NEWS is due.
    pub(super) fn next_deadline(&self) -> Option<Moment> {
        let greets = self.links.values().map(|link| link.greet_at).min();
        earliest(greets, self.news_at)
    }

    /// Measures every host's silence from now, because this broker's loop was stalled (rule A3).
    pub(super) fn restart_clocks(&mut self, now: Moment) {
        for link in self.links.values_mut() {
            link.record_message(now);
            if link.cannot_connect_since.is_some() {
                link.cannot_connect_since = Some(now);
            }
        }
    }

    /// Why some hosts cannot reach this one, or `None` if no such problem is known.
    pub(super) fn trouble(&self) -> Option<String> {
        let hosts = self.links.iter().filter(|(_, link)| link.cannot_connect);
        let hosts: Vec<&str> = hosts.map(|(host, _)| host.as_str()).take(HOSTS_SHOWN_MAX).collect();
        (!hosts.is_empty()).then(|| {
            format!(
                "not reached from {}: open this host's port in the firewall, or correct its address in the layout",
                hosts.join(", ")
            )
        })
    }

    fn link(&self, host: &str) -> Option<&Link> {
        self.links.get(host).or_else(|| self.backoff.parked().get(host))
    }

    /// The links of all hosts, including parked ones, in no particular order.
    fn all_links(&self) -> impl Iterator<Item = (&String, &Link)> {
        self.links.iter().chain(self.backoff.parked())
    }

    fn host_count(&self) -> usize {
        self.links.len() + self.backoff.parked().len()
    }

    pub(super) fn hosts(&self) -> impl Iterator<Item = &String> {
        let hosts: BTreeSet<&String> = self.all_links().map(|(host, _)| host).collect();
        hosts.into_iter()
    }

    /// The hosts that were drained at their last NEWS.
    pub(super) fn drained_hosts(&self) -> impl Iterator<Item = &String> {
        let drained = self.all_links().filter(|(_, link)| link.is_drained);
        let hosts: BTreeSet<&String> = drained.map(|(host, _)| host).collect();
        hosts.into_iter()
    }

    /// The number of hosts that count as unreachable. A drained host was probably switched off on purpose.
    pub(super) fn count_unreachable(&self, shared: &Shared) -> usize {
        let undrained = self.all_links().filter(|(_, link)| !link.is_drained);
        undrained
            .filter(|(_, link)| link.is_unreachable(shared.now, &shared.config))
            .count()
    }

    /// Hash of this broker's layout.
    pub(super) fn layout(&self) -> LayoutDigest {
        let greeting = self.own_greeting.as_ref();
        greeting.map_or_default(|greeting| greeting.layout)
    }

    pub(super) fn is_unreachable(&self, shared: &Shared, host: &str) -> bool {
        let link = self.link(host);
        link.is_none_or(|link| link.is_unreachable(shared.now, &shared.config))
    }

    /// How often this broker sends NEWS if nothing changes.
    fn news_period(&self, config: &Config) -> Duration {
        config.interval * period_factor(self.host_count())
    }

    /// Sets the other hosts in the layout. Hosts that were already listed keep their state.
    pub(super) fn set_hosts(
        &mut self,
        shared: &mut Shared,
        layout: LayoutDigest,
        others: impl IntoIterator<Item = String>,
    ) {
        let now = shared.now;
        let config = &shared.config;
        // Other hosts read only these fields of a GREET. Send a new GREET immediately if they changed, but not every
        // time a host joins.
        let has_news = |own: &Greeting| (&own.host, own.layout) != (&config.host, layout);
        let has_news = self.own_greeting.as_ref().is_none_or(has_news);
        let mut others: BTreeSet<String> = others.into_iter().collect();
        shared.other_hosts.retain(|host| others.contains(host));
        self.backoff.retain(|host| others.contains(host));
        if has_news {
            self.backoff.restart_all(shared, &mut self.links);
        }
        others.retain(|host| !self.backoff.parked().contains_key(host));
        let mut before = std::mem::take(&mut self.links);
        let others = others.into_iter().map(|host| {
            let mut link = before.remove(&host).unwrap_or_else(|| Link::new(now));
            if has_news {
                link.greet_at = now;
                link.has_other_layout = false;
            }
            (host, link)
        });
        self.links = others.collect();
        if has_news || self.news_at.is_none() {
            self.news_at = Some(now);
        }
        self.own_greeting = Some(Greeting {
            host: config.host.clone(),
            term: config.term,
            incarnation: Incarnation(shared.started_at.as_micros()),
            layout,
            interval_ms: milliseconds(self.news_period(config)),
            liveness: config.liveness,
            cannot_connect: false,
            cluster: self.clusters.own.clone(),
        });
    }

    /// Records why hosts are down, and logs their refusals. `cause_of` returns a host's cause, if known.
    pub(super) fn check_causes(
        &mut self,
        mut cause_of: impl FnMut(&str) -> Option<UnreachableCause>,
        out: &mut Vec<Action>,
    ) {
        let mut unreachable = self.links.iter_mut().filter(|(_, link)| !link.is_up);
        for (host, link) in unreachable.by_ref().take(REFUSALS_MAX) {
            let other = link.answers_as.as_ref();
            let other = other.map(|(other, _)| {
                format!(
                    "its address leads to a host that calls itself {other}; correct the address, or set ZHIT_HOST there"
                )
            });
            link.cause = cause_of(host);
            let refusal = match link.cause {
                Some(UnreachableCause::Refused { refusal, own_key }) => Some(refusal.explain(host, own_key)),
                _ => other,
            };
            let is_logged = refusal == link.refusal || refusal == link.earlier_refusal;
            if !is_logged && let Some(why) = &refusal {
                out.push(Action::Log(host.clone(), Notice::Refuses(why.clone())));
            }
            link.refusal = refusal;
        }
        // An earlier finding about the other hosts can no longer be confirmed.
        for (_, link) in unreachable {
            link.cause = None;
            link.refusal = None;
        }
    }

    /// Handles GREET on an incoming connection. The sender receives NEWS from now on.
    pub(super) fn on_greet(&mut self, shared: &mut Shared, from: Peer, greeting: &Greeting) {
        let Some(mut own_greeting) = self.own_greeting.clone() else {
            return shared.send(from, Message::Disconnect(Disconnect::Unexpected));
        };
        let until = shared.now + self.news_period(&shared.config) * (NEWS_PER_GREETING * 2);
        let inbound = self.inbound_peers.record_message(shared.now, from);
        let is_new = inbound.news_until.replace(until).is_none();
        self.backoff.unpark(shared, &greeting.host, &mut self.links);
        if let Some(link) = self.links.get_mut(&greeting.host) {
            link.has_told = link.is_unreachable(shared.now, &shared.config);
            link.inbound = Some(from);
            own_greeting.cannot_connect = link.has_told;
        }
        shared.send(from, Message::Greet(own_greeting));
        if is_new {
            shared.send(from, Message::News(own_news(shared)));
        }
        self.compare_layout(shared, greeting);
        if let Some(link) = self.links.get_mut(&greeting.host)
            && (!link.is_up || greeting.term > link.term())
        {
            // The other broker is running, so it will answer GREET now.
            link.greet_at = shared.now;
            link.turn_ends_at = backoff::end_of_turn(shared, &greeting.host);
        }
    }

    /// Handles a broken connection to a host. In a large cluster, the host's NEWS may not be due for many minutes, and
    /// the socket would keep reconnecting until then, so send GREET now to find out whether the host is down.
    pub(super) fn on_connection_broken(&mut self, now: Moment, host: &str) {
        if self.host_count() > DIALLED_HOSTS_MAX
            && let Some(link) = self.links.get_mut(host)
        {
            link.greet_at = link.greet_at.min(now);
        }
    }

    pub(super) fn set_cluster(&mut self, cluster: &str) {
        cluster.clone_into(&mut self.clusters.own);
    }

    /// Logs a message from another cluster. If the sender is a command, also tells it which cluster it has reached; a
    /// broker learns that from the answer to its GREET.
    pub(super) fn compare_cluster(&mut self, shared: &mut Shared, from: Peer, message: &Message) {
        let cluster = match message {
            Message::Greet(greeting) => return self.compare_cluster_of_host(shared, greeting),
            Message::Open(open) => &open.search.cluster,
            Message::Manage(manage) => &manage.cluster,
            Message::Relay(relay) => &relay.cluster,
            _ => return,
        };
        if !self.clusters.is_other(cluster) {
            return;
        }
        self.clusters.log(shared, "a command from another machine", cluster);
        let sender = match message {
            Message::Relay(relay) if !relay.path.0.is_empty() => self.sender_behind(shared.now, from, &relay.path),
            _ => Some(from),
        };
        if let (Some(sender), Some(own_greeting)) = (sender, &self.own_greeting) {
            shared.send(sender, Message::Greet(own_greeting.clone()));
        }
    }

    fn compare_cluster_of_host(&mut self, shared: &mut Shared, greeting: &Greeting) {
        if self.clusters.is_other(&greeting.cluster) {
            self.clusters
                .log(shared, &format!("host {}", greeting.host), &greeting.cluster);
        }
    }

    /// Subscribes a listener on another machine to this host's pools.
    pub(super) fn on_watch(&mut self, shared: &mut Shared, from: Peer) {
        self.inbound_peers.record_message(shared.now, from).watches = true;
        shared.send(from, Message::News(news_for_listeners(shared)));
    }

    /// Tells brokers and listeners immediately that a pool has appeared or disappeared here, because the host may be
    /// gone in a moment (rule Q3).
    pub(super) fn announce(&mut self, shared: &mut Shared) {
        if self.news_at.is_some() {
            self.news_at = Some(shared.now);
        }
        let mut news = None;
        for listener in self.inbound_peers.watchers() {
            let news = news.get_or_insert_with(|| news_for_listeners(shared)).clone();
            shared.send(listener, Message::News(news));
        }
    }

    /// Returns the address of a process that sent a message through another broker, or `None` if the return path is
    /// invalid.
    pub(super) fn sender_behind(&mut self, now: Moment, inbound: Peer, path: &ReturnPath) -> Option<Peer> {
        Peer::behind(self.inbound_peers.record_message(now, inbound).number, path)
    }

    /// Returns the connection to use and the message to send, wrapped in RELAY if the recipient is behind another
    /// broker. Returns `None` if that broker is no longer connected.
    pub(super) fn wrap_for_relay(&self, config: &Config, to: Peer, message: Message) -> Option<(Peer, Message)> {
        let Side::Behind(number) = to.side() else {
            return Some((to, message));
        };
        let relayed = Relay {
            host: config.host.clone(),
            path: ReturnPath(to.routing_id().to_vec()),
            term: config.term,
            note: String::new(),
            cluster: String::new(),
            within: Some(message.encode()),
        };
        Some((self.inbound_peers.peer(number)?, Message::Relay(relayed)))
    }

    /// Forwards a message to another host's broker. If the host is unreachable, replies with the reason.
    pub(super) fn forward(&mut self, shared: &mut Shared, from: Peer, relay: Relay) {
        let now = shared.now;
        let config = &shared.config;
        let host = relay.host.clone();
        let here = &config.host;
        if let Some(link) = self.links.get_mut(&host)
            && !link.is_unreachable(now, config)
        {
            if link.is_up
                && link.unanswered_since.is_none()
                && now.since(link.last_message_at) > config.interval * 3 / 2
            {
                // The host's NEWS is overdue and this message needs an answer, so find out now whether the host is
                // reachable.
                link.greet_at = now;
            }
            let path = from.to_path();
            let relay = Message::Relay(Relay { path, ..relay });
            return shared.actions.push(Action::SendToHost(host, relay));
        }
        let note = match self.link(&host) {
            None => format!(
                "the layout on {here} has no address for {host}; add it under hosts, and run zhit reload --layout-only on {here}"
            ),
            Some(Link { refusal: Some(why), .. }) => why.clone(),
            Some(link) => {
                let silent = span(now.since(link.last_message_at));
                let silence = if link.greeting.is_some() {
                    format!("its broker has not answered {here} for {silent}")
                } else {
                    format!("its broker has never answered {here}, which has tried for {silent}")
                };
                match &link.cause {
                    Some(cause) => cause.after(&silence),
                    None => silence,
                }
            }
        };
        shared.send(from, undeliverable(host, ReturnPath::default(), note));
    }

    /// Handles a message from another host's broker, on the connection that this broker made. After NEWS, returns the
    /// pools that the host serves.
    pub(super) fn on_host_message(&mut self, shared: &mut Shared, host: &str, message: Message) -> Vec<PoolNews> {
        if let Message::Greet(greeting) = &message {
            self.compare_cluster_of_host(shared, greeting);
        }
        let now = shared.now;
        let Some(link) = self.links.get_mut(host) else {
            return Vec::new();
        };
        let mut served = Vec::new();
        match message {
            // A GREET with a lower term is a stale message from the host's previous broker. However, a host that was
            // unreachable may have rebooted with its clock set back, and terms are initialised from the time.
            Message::Greet(greeting) if greeting.host == host && (greeting.term >= link.term() || !link.is_up) => {
                let (term, incarnation) = (greeting.term, greeting.incarnation);
                let before = link.greeting.replace(greeting.clone());
                link.on_greeting(now, &greeting, &shared.config);
                let joined = link.mark_up(now);
                let is_other = before.is_some_and(|before| (before.term, before.incarnation) != (term, incarnation));
                shared.log(host, if is_other { Some(Notice::Replaced(term)) } else { joined });
                self.compare_layout(shared, &greeting);
            }
            Message::Greet(greeting) if greeting.host != host => link.answers_as = Some((greeting.host, now)),
            // The host has a new broker, which has not sent its GREET yet.
            Message::News(news) if link.greeting.is_some() && news.term > link.term() => link.greet_at = now,
            Message::News(news) if link.greeting.is_some() && news.term == link.term() => {
                shared.log(host, link.mark_up(now));
                link.is_drained = news.is_drained;
                served = news.pools.iter().filter(|pool| pool.slots > 0).cloned().collect();
                shared.other_hosts.set_news(host, news);
            }
            Message::Relay(relayed)
                if relayed.host == host && (relayed.term == Term(0) || relayed.term >= link.term()) =>
            {
                link.record_message(now);
                let to = Peer::from_path(&relayed.path).filter(|peer| !matches!(peer.side(), Side::Behind(_)));
                if let Some(to) = to {
                    let path = ReturnPath::default();
                    shared.send(to, Message::Relay(Relay { path, ..relayed }));
                }
            }
            _ => {}
        }
        served
    }

    /// Logs once that another host has a different layout. Both brokers do this, so it appears in both hosts' logs.
    fn compare_layout(&mut self, shared: &mut Shared, other: &Greeting) {
        let has_other_layout = self.own_greeting.as_ref().is_some_and(|own| own.layout != other.layout);
        if let Some(link) = self.links.get_mut(&other.host) {
            let was_logged = std::mem::replace(&mut link.has_other_layout, has_other_layout);
            shared.log(
                &other.host,
                (has_other_layout && !was_logged).then_some(Notice::OtherLayout),
            );
        }
    }

    /// Sends GREET and NEWS when they are due, and finds hosts that have become unreachable.
    pub(super) fn tick(&mut self, shared: &mut Shared) {
        let Some(own_greeting) = &self.own_greeting else { return };
        for (host, link) in &mut self.links {
            link.answers_as
                .take_if(|(_, at)| shared.now.since(*at) >= shared.config.silence_max());
            if link.check_connection(shared.config.silence_max()) {
                shared.log(host, Some(Notice::CannotConnect));
            }
            if let Some(silent) = link.expire(shared.now, &shared.config) {
                shared.other_hosts.forget(host);
                shared.log(host, Some(Notice::Expired(silent)));
            }
            let cannot_connect = link.is_unreachable(shared.now, &shared.config);
            if let Some(inbound) = link.inbound
                && cannot_connect != link.has_told
            {
                link.has_told = cannot_connect;
                let greeting = Greeting {
                    cannot_connect,
                    ..own_greeting.clone()
                };
                shared.send(inbound, Message::Greet(greeting));
            }
        }
        self.backoff.rotate(shared, &mut self.links);
        for (host, link) in &mut self.links {
            if link.schedule_greeting(shared.now, &shared.config) {
                let greet = Message::Greet(own_greeting.clone());
                shared.actions.push(Action::SendToHost(host.clone(), greet));
            }
        }
        self.send_news(shared);
    }

    /// Sends NEWS if it is due or something has changed. This runs on every turn of the loop, so it must return quickly
    /// when there is nothing to send, however many slots there are.
    fn send_news(&mut self, shared: &mut Shared) {
        let now = shared.now;
        let changes = shared.registry.changes() + shared.backlogs.changes();
        let is_due = self.news_at.is_none_or(|at| at <= now);
        let last = self.last_news.as_ref();
        let is_recent = last.is_some_and(|(at, _)| now.since(*at) < shared.config.interval);
        if !is_due && (is_recent || changes == self.seen_changes) {
            return;
        }
        self.seen_changes = changes;
        let news = own_news(shared);
        if !is_due && last.is_some_and(|(_, last)| *last == news) {
            return;
        }
        let period = self.news_period(&shared.config);
        self.news_at = Some(now + period);
        self.last_news = Some((now, news.clone()));
        self.inbound_peers
            .forget_silent(now.before(period * (NEWS_PER_GREETING * 2)));
        for reader in self.inbound_peers.readers(now) {
            shared.send(reader, Message::News(news.clone()));
        }
    }
}

/// The pools of this host, for NEWS.
fn own_news(shared: &Shared) -> News {
    let silence_max = shared.config.silence_max();
    let mut pools = shared.registry.pools(shared.now, silence_max);
    for pool in shared.backlogs.full_pools() {
        // Slots that are serving short Hits look idle to the broker, although they are not.
        pools.entry(pool.clone()).and_modify(|counts| counts.idle = 0);
    }
    let pools = pools
        .into_iter()
        .filter(|(pool, _)| !shared.registry.is_private(pool) && !shared.leaves_to_others(pool))
        .filter(|(pool, _)| !shared.is_drained(pool))
        .map(|(pool, counts)| PoolNews {
            server: state_of(shared, &pool),
            is_failing: shared.registry.is_failing(&pool),
            pool,
            slots: counts.slots,
            idle: counts.idle,
        });
    News {
        term: shared.config.term,
        workers: shared.registry.workers().count() as u32,
        pools: pools.take(POOLS_LISTED_MAX).collect(),
        is_drained: shared.drain.is_some(),
    }
}

/// The state of a pool's best worker.
fn state_of(shared: &Shared, pool: &str) -> ServerState {
    if shared.registry.is_able(pool) {
        ServerState::Working
    } else if shared.registry.lacks_program(pool) {
        ServerState::NoProgram
    } else {
        ServerState::Failed
    }
}

/// NEWS with only the pools that take new Hits.
fn news_for_listeners(shared: &Shared) -> News {
    let mut news = own_news(shared);
    news.pools.retain(|one| shared.registry.stays(&one.pool));
    news
}

/// Whether a broker answers this message if another host has relayed it.
pub(super) const fn is_question(message: &Message) -> bool {
    matches!(
        message,
        Message::Ping(_)
            | Message::Watch(_)
            | Message::ListHosts(_)
            | Message::Probe(_)
            | Message::ListUsage(_)
            | Message::EndHit(_)
            | Message::Roll(_)
            | Message::ListBroadcasts(_)
            | Message::Ask(_)
            | Message::PullOutput(_)
            | Message::Confirm(_)
            | Message::Cancel(_)
            | Message::Check(_)
    )
}

/// Builds the reply that says why a relayed message cannot be delivered.
pub(super) fn undeliverable(host: String, path: ReturnPath, note: String) -> Message {
    Message::Relay(Relay {
        host,
        path,
        term: Term(0),
        note,
        cluster: String::new(),
        within: None,
    })
}

#[cfg(test)]
mod tests;
