//! The connections to brokers that all Hits of a listener share: one for each host.

use std::collections::BTreeSet;
use std::fmt::Display;
use std::path::PathBuf;

use tracing::warn;
use zhit_core::host_watch::HostWatch;
use zhit_core::protocol::message::{AckPoint, BacklogReport, Close, CloseReason, KeepAlive, TurnedAway};
use zhit_core::protocol::{Attach, Attempt, HitKey, Message, Moment};
use zhit_core::relay::hosts_in_turn;
use zhit_core::session::{Hosts, Outbox, Session};

use super::options::ListenOptions;
use crate::driver::{Brokers, Driver};
use crate::net::broker_client::BrokerClient;
use crate::net::{Context, Dealer, KeyPair, NetError, OtherBrokers, Sent};
use crate::os::random_key;
use crate::runtime::{RuntimeDir, expects_broker, other_brokers};

pub(super) struct SharedBrokers<'a> {
    options: &'a ListenOptions,
    dir: &'a RuntimeDir,
    /// Holds the key for new connections, which a reload can replace.
    context: Context,
    others: OtherBrokers,
    /// Whether `others` is newer than the options.
    is_reloaded: bool,
    pub(super) clients: Vec<BrokerClient>,
    /// Tracks other hosts, but only while this machine has no broker to do so.
    pub(super) watch: HostWatch,
    /// The remote host whose broker counts the callers waiting in this process.
    counting_host: Option<String>,
    /// The hosts among `clients` whose broker has been connected. `None` is this host.
    met: BTreeSet<Option<String>>,
    has_logged_others: bool,
    /// Set once the local broker has answered, or another one has opened a Hit.
    has_found_cluster: bool,
    /// A random number that identifies this listener to brokers and slots. It is 0 if none could be generated, which
    /// disables the backlog.
    pub(super) number: u64,
}

impl Brokers for SharedBrokers<'_> {
    fn of(&mut self, host: Option<&str>) -> Result<&mut BrokerClient, NetError> {
        let known = self.clients.iter().position(|broker| broker.other_host() == host);
        let at = match known {
            Some(at) => at,
            None => self.add()?,
        };
        let broker = &mut self.clients[at];
        // The first attempt fails if the host's runtime directory does not exist yet.
        broker.connect_to_host(host)?;
        Ok(broker)
    }

    fn listed(&mut self) -> impl Iterator<Item = &String> {
        self.others.update(self.dir.place());
        self.others.keys()
    }
}

impl<'a> SharedBrokers<'a> {
    /// Connects to the broker of this host.
    pub(super) fn new(options: &'a ListenOptions, dir: &'a RuntimeDir, context: &'a Context) -> Result<Self, NetError> {
        let mut brokers = Self {
            options,
            dir,
            context: context.clone(),
            others: options.others.clone(),
            is_reloaded: false,
            clients: Vec::new(),
            watch: HostWatch::new(options.timing.interval),
            counting_host: None,
            met: BTreeSet::new(),
            has_logged_others: false,
            has_found_cluster: false,
            number: getrandom::u64().unwrap_or(0),
        };
        brokers.of(None)?;
        Ok(brokers)
    }

    /// Updates the hosts that a new Hit can use.
    pub(super) fn update(&mut self, hosts: &mut Hosts) {
        if self.others.may_change() || self.is_reloaded {
            self.others.update(self.dir.place());
            hosts.may_join = self.others.may_change();
            hosts.others = hosts_in_turn(&hosts.here, &self.others).cloned().collect();
        }
    }

    /// Adopts the hosts of a new layout. If a host's address or key changed, its Hits continue over a new connection.
    pub(super) fn set_others(&mut self, others: OtherBrokers) {
        self.clients.retain(|broker| {
            let both = broker
                .other_host()
                .and_then(|host| broker.others().get(host).zip(others.get(host)));
            both.is_none_or(|(old, new)| old == new)
        });
        self.others = others;
        self.is_reloaded = true;
    }

    /// Adopts this machine's key, and returns whether it is new. If so, Hits on other hosts continue over new
    /// connections, because those hosts will soon ignore the old key.
    pub(super) fn set_key(&mut self, pair: KeyPair) -> bool {
        if self.context.public_key() == Some(pair.public()) {
            return false;
        }
        self.context = self.context.clone().with_key(Some(pair));
        // A host that has left the layout cannot be dialled again, and may still have Hits.
        let is_listed = |host: &str| self.others.contains_key(host);
        self.clients
            .retain(|broker| !broker.other_host().is_some_and(is_listed));
        true
    }

    /// Chooses the hosts to watch. Call this once per interval.
    pub(super) fn choose_watched(&mut self) {
        self.others.update(self.dir.place());
        let is_at_home = |broker: &BrokerClient| broker.other_host().is_none() && broker.dealer().has_route();
        let watches = !self.others.is_empty()
            && !self.clients.iter().any(is_at_home)
            && !expects_broker(self.dir.place()).unwrap_or(true);
        if watches {
            self.watch.set_hosts(self.others.keys().cloned());
        } else {
            self.watch.set_hosts(std::iter::empty());
        }
    }

    /// Queries the watched hosts that are due, and records which ones are not connected.
    pub(super) fn ask_watched(&mut self, now: Moment) {
        for (host, question) in self.watch.on_tick(now) {
            if let Ok(broker) = self.of(Some(&host))
                && broker.send_to_broker(&question).is_ok_and(|sent| sent == Sent::NoRoute)
                && let Some(advice) = broker.explain_unknown_key()
                && self.watch.on_refused(now, &host)
            {
                warn!("{advice}");
            }
        }
        let unconnected = self.clients.iter().filter(|broker| !broker.has_route());
        for host in unconnected.filter_map(BrokerClient::other_host) {
            self.watch.on_no_route(now, host);
        }
    }

    /// Closes the sockets of hosts that are neither listed nor connected, unless a Hit is still running on that host.
    pub(super) fn forget_gone(&mut self, mut has_hit: impl FnMut(&str) -> bool) {
        self.clients.retain(|broker| {
            let host = broker.other_host();
            host.is_none_or(|host| self.others.contains_key(host) || broker.dealer().has_route() || has_hit(host))
        });
        self.clients.iter_mut().for_each(BrokerClient::note_refusal);
        let clients = &self.clients;
        self.met
            .retain(|host| clients.iter().any(|broker| broker.other_host() == host.as_deref()));
    }

    /// Records a new connection to the broker of `host`. Returns whether there was an earlier one.
    pub(super) fn on_connected(&mut self, host: Option<&str>) -> bool {
        if !self.has_found_cluster
            && host.is_some()
            && let Ok(broker) = self.of(host)
        {
            // Unlike WATCH, this question names our cluster, so a wrong layout shows before the first caller arrives.
            let _ = broker.ask_for_hosts();
        }
        !self.met.insert(host.map(str::to_owned))
    }

    /// Records a message from the broker of `host`.
    pub(super) const fn on_message(&mut self, host: Option<&str>, message: &Message) {
        self.has_found_cluster |= host.is_none() || matches!(message, Message::Opened(_));
    }

    /// Whether the listener is known to work, so that one host of another cluster must not end it.
    pub(super) const fn has_found_cluster(&self) -> bool {
        self.has_found_cluster
    }

    /// Whether any broker is connected.
    pub(super) fn has_any(&self) -> bool {
        self.clients.iter().any(|broker| broker.dealer().has_route())
    }

    /// Whether this is the name of another host.
    pub(super) fn knows(&self, host: &str) -> bool {
        self.others.contains_key(host)
    }

    /// The path of the local broker's socket.
    pub(super) fn home_socket(&self) -> PathBuf {
        self.dir.broker_socket()
    }

    /// Called when a client could not reach a broker. If brokers with other settings are running on this machine, logs
    /// how to use them. Only the first call does this, because the search has to read the list of all sockets.
    pub(super) fn log_others(&mut self) {
        if !std::mem::replace(&mut self.has_logged_others, true)
            && let Some(advice) = other_brokers(self.dir.place())
        {
            warn!("{advice}");
        }
    }

    /// Adds a connection, and returns its index.
    fn add(&mut self) -> Result<usize, NetError> {
        let ListenOptions { place, timing, .. } = self.options;
        let dealer = Dealer::new(&self.context)?;
        let silence_max = timing.interval * timing.liveness;
        let mut broker = BrokerClient::new(dealer, self.dir.place(), &place.host, &self.others, silence_max)?;
        if !place.is_given {
            broker.follow_host();
        }
        self.clients.push(broker);
        Ok(self.clients.len() - 1)
    }

    /// Receives from the slot, calls `work`, and sends the session's pending messages.
    pub(super) fn turn(&mut self, driver: &mut Driver, work: impl FnOnce(&mut Session, &mut Outbox)) {
        let turn = || {
            driver.receive_from_slot()?;
            work(&mut driver.session, &mut driver.outbox);
            driver.turn(self)
        };
        if let Err(error) = turn() {
            self.give_up(driver, &error);
        }
    }

    /// Asks the broker of a host to report the end of a Hit. Returns whether the question was sent.
    pub(super) fn ask_about(&mut self, hit: HitKey, host: Option<&str>) -> bool {
        // With `Attach::NONE`, the broker does not treat this as a sign of life from a client.
        let question = Message::KeepAlive(KeepAlive {
            hit,
            attach: Attach::NONE,
            ack: AckPoint::default(),
        });
        let sent = self.of(host).and_then(|broker| broker.send_to_broker(&question));
        sent.is_ok_and(|sent| sent == Sent::Done)
    }

    /// Ends a session whose client with this number has been revoked, unless another one has followed (rule H9).
    pub(super) fn end_session(&mut self, hit: HitKey, attach: Attach, host: Option<&str>) {
        let close = Close {
            hit,
            attach,
            reason: CloseReason::Abandoned,
            ack: AckPoint::default(),
            note: "its last caller has been revoked".to_owned(),
            calls: None,
            expires_request: false,
            is_revocation: true,
        };
        self.tell_host(host, &Message::Close(close));
    }

    /// Reports that one of this listener's limits turned a client away. Only one broker is told, preferably the local
    /// one.
    pub(super) fn report_turned_away(&mut self, pool: &str) {
        let Ok(hit) = random_key() else { return };
        let message = Message::TurnedAway(TurnedAway {
            hit,
            attempt: Attempt::default(),
            pool: pool.to_owned(),
        });
        for broker in &mut self.clients {
            if broker.send_to_broker(&message).is_ok_and(|sent| sent == Sent::Done) {
                return;
            }
        }
    }

    /// Reports the callers waiting in this process to one broker: the local one, or else a watched one.
    pub(super) fn report_backlog(&mut self, report: BacklogReport) {
        let host = report
            .usage
            .queues
            .iter()
            .find_map(|queue| self.watch.counting(&queue.pool))
            .cloned();
        let before = std::mem::replace(&mut self.counting_host, host.clone());
        if before.is_some() && before != host {
            self.send_backlog(before.as_deref(), BacklogReport::default());
        }
        self.send_backlog(host.as_deref(), report);
    }

    fn send_backlog(&mut self, host: Option<&str>, report: BacklogReport) {
        let listener = self.number;
        self.tell_host(host, &Message::Backlog(BacklogReport { listener, ..report }));
    }

    /// Sends a message to the local broker. The message may be lost, which the broker tolerates.
    pub(super) fn tell(&mut self, message: &Message) {
        self.tell_host(None, message);
    }

    fn tell_host(&mut self, host: Option<&str>, message: &Message) {
        let _ = self.of(host).and_then(|broker| broker.send_to_broker(message));
    }

    /// Abandons a Hit because of an error in this process.
    pub(super) fn give_up(&mut self, driver: &mut Driver, why: &dyn Display) {
        warn!("cannot relay a Hit: {why}");
        self.abandon(driver);
    }

    /// Ends a Hit. If the message cannot be sent, the Hit expires after its ttl.
    pub(super) fn abandon(&mut self, driver: &mut Driver) {
        let _ = driver.abandon(self);
    }
}
