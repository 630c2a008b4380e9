//! The simulated network: Unix sockets on each host, and TCP connections between hosts.
//!
//! In some seeds, messages on Unix sockets are lost, duplicated and reordered. TCP connections preserve the order, and
//! hold their messages while the network is cut. When a connection breaks, the messages in flight are either lost or
//! arrive late and out of order.

use std::collections::BTreeMap;
use std::time::Duration;

use support::rng::Rng;
use zhit_core::protocol::{Message, Moment, Peer};

use super::in_flight::{Flow, UnixSockets};
use super::world::{INTERVAL, LIVENESS};

/// A TCP connection breaks after this time without contact.
const SILENCE_MAX: Duration = Duration::from_millis(INTERVAL.as_millis() as u64 * LIVENESS as u64);

/// Identifies the issuer as the connecting end of a TCP connection. Brokers use their host's index instead.
pub(crate) const ISSUER: usize = 99;

/// The two ends of a TCP connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct HostPair {
    /// The host whose broker connects, or [`ISSUER`].
    pub(crate) caller: usize,
    /// The host whose broker accepts the connection.
    pub(crate) server: usize,
}

/// A message that has arrived, with its receiver.
pub(crate) enum Arrived {
    /// To a broker through its Unix socket: host, connection and message.
    Local(usize, u64, Message),
    /// From a broker through its Unix socket: host, connection and message.
    Member(usize, u64, Message),
    /// To a broker at its public address: host, connection and message.
    Public(usize, u64, Message),
    /// From a broker to a process that connected to its public address: caller, the broker's host and message.
    Called(usize, usize, Message),
}

/// The state of a host's broker.
#[derive(Clone, Copy, Default)]
pub(crate) struct HostStatus {
    /// The term of the broker. `None` if no broker runs.
    pub(crate) term: Option<u64>,
    /// When the broker's process was stopped, if it still is.
    pub(crate) stopped_since: Option<Moment>,
}

/// A TCP connection that is open or trying to connect.
struct Wire {
    rng: Rng,
    /// The number by which the called broker knows the connection, or `None` while it is closed.
    number: Option<u64>,
    /// The terms of the calling and the called broker.
    terms: (u64, u64),
    connect_at: Moment,
    to_server: Flow,
    to_caller: Flow,
}

#[derive(Clone, Copy)]
struct Cut {
    since: Moment,
    until: Moment,
}

pub(crate) struct Network {
    now: Moment,
    slowest_ms: u64,
    unix_sockets: UnixSockets,
    statuses: Vec<HostStatus>,
    wires: BTreeMap<HostPair, Wire>,
    connections: u64,
    /// The cuts between hosts, each in one direction.
    cuts: BTreeMap<(usize, usize), Cut>,
    /// Delayed messages from broken connections. Each carries its receiver's term, and is lost if that broker has died.
    late_messages: Vec<(Moment, u64, Arrived)>,
}

pub(crate) fn peer(number: u64) -> Peer {
    Peer::from_routing_id(&number.to_be_bytes()).expect("eight bytes")
}

pub(crate) fn number(peer: Peer) -> u64 {
    u64::from_be_bytes(peer.routing_id().try_into().expect("eight bytes"))
}

/// Returns the host of a caller.
const fn host_of(caller: usize) -> usize {
    if caller == ISSUER { 0 } else { caller }
}

impl Network {
    pub(crate) fn new(seed: u64, now: Moment, hosts: usize) -> Self {
        let mut rng = Rng::of([seed, 1, 0]);
        let mut network = Self {
            slowest_ms: rng.pick(&[(2, 2), (1, 30), (1, 80)]),
            unix_sockets: UnixSockets::new(rng),
            now,
            statuses: vec![HostStatus::default(); hosts],
            wires: BTreeMap::new(),
            connections: 0,
            cuts: BTreeMap::new(),
            late_messages: Vec::new(),
        };
        for (caller, server) in (0..hosts).flat_map(|a| (0..hosts).map(move |b| (a, b))) {
            if caller != server {
                network.open(seed, caller, server);
            }
        }
        network
    }

    /// Starts to connect a caller to the broker of a host.
    pub(crate) fn open(&mut self, seed: u64, caller: usize, server: usize) {
        let wire = Wire {
            // Each connection has its own generator, so that it does not affect the others' random numbers.
            rng: Rng::of([seed, caller as u64 + 2, server as u64]),
            number: None,
            terms: (0, 0),
            connect_at: self.now,
            to_server: Flow::default(),
            to_caller: Flow::default(),
        };
        self.wires.insert(HostPair { caller, server }, wire);
    }

    pub(crate) fn close(&mut self, caller: usize) {
        self.wires.retain(|ends, _| ends.caller != caller);
    }

    /// Sends a message on the Unix socket of a host.
    pub(crate) fn send_local(&mut self, host: usize, make: impl Fn() -> Arrived) {
        if let Some(term) = self.statuses[host].term {
            self.unix_sockets.send(self.now, host, term, make);
        }
    }

    /// Whether Unix sockets lose messages.
    pub(crate) fn is_lossy(&self) -> bool {
        self.unix_sockets.loss > 0.0
    }

    /// Sends a message from a caller to a broker. Returns false if they are not connected.
    pub(crate) fn call(&mut self, caller: usize, server: usize, message: Message) -> bool {
        let slowest = self.slowest_ms;
        let Some(wire) = self.wires.get_mut(&HostPair { caller, server }) else {
            return false;
        };
        if wire.number.is_none() {
            return false;
        }
        let at = self.now + wire.rng.millis(0..slowest);
        wire.to_server.push(at, message);
        true
    }

    /// Sends a message from a broker to a caller.
    pub(crate) fn answer(&mut self, server: usize, number: u64, message: Message) {
        let slowest = self.slowest_ms;
        let theirs = |wire: &&mut Wire| wire.number == Some(number);
        let mut wires = self.wires.iter_mut().filter(|(ends, _)| ends.server == server);
        if let Some(wire) = wires.find_map(|(_, wire)| Some(wire).filter(theirs)) {
            let at = self.now + wire.rng.millis(0..slowest);
            wire.to_caller.push(at, message);
        }
    }

    /// Cuts the network in one direction until the given moment.
    pub(crate) fn cut(&mut self, from: usize, to: usize, until: Moment) {
        let since = self.now;
        let cut = self.cuts.entry((from, to)).or_insert(Cut { since, until });
        cut.until = cut.until.max(until);
    }

    pub(crate) fn heal(&mut self) {
        self.cuts.clear();
    }

    /// Whether the network between two hosts is cut in either direction.
    pub(crate) fn is_cut(&self, a: usize, b: usize) -> bool {
        self.cuts.contains_key(&(a, b)) || self.cuts.contains_key(&(b, a))
    }

    /// Whether messages pass between a caller and a broker in both directions.
    pub(crate) fn is_sound(&self, caller: usize, server: usize) -> bool {
        let wire = self.wires.get(&HostPair { caller, server });
        wire.is_some_and(|wire| wire.number.is_some()) && !self.is_cut(host_of(caller), server)
    }

    /// Whether a host would accept a caller's TCP connection. The kernel does so even for a broker that is stopped.
    pub(crate) fn accepts(&self, caller: usize, server: usize) -> bool {
        self.statuses[server].term.is_some() && !self.is_cut(host_of(caller), server)
    }

    /// Whether a caller is connected to a broker.
    pub(crate) fn is_connected(&self, caller: usize, server: usize) -> bool {
        self.wires
            .get(&HostPair { caller, server })
            .is_some_and(|wire| wire.number.is_some())
    }

    /// Advances the time, so that connections break or open. Returns the messages that have arrived.
    pub(crate) fn turn(&mut self, now: Moment, statuses: Vec<HostStatus>) -> Vec<Arrived> {
        (self.now, self.statuses) = (now, statuses);
        self.cuts.retain(|_, cut| cut.until > now);
        let mut wires = std::mem::take(&mut self.wires);
        let mut all = Vec::new();
        for (ends, wire) in &mut wires {
            if wire.number.is_none() {
                self.connect(*ends, wire);
            } else if self.is_broken(*ends, wire) {
                self.break_off(*ends, wire);
            }
            self.carry(*ends, wire, &mut all);
        }
        self.wires = wires;
        self.deliver_late_messages(&mut all);
        self.unix_sockets.deliver(now, &self.statuses, &mut all);
        all
    }

    fn term_of(&self, caller: usize) -> Option<u64> {
        if caller == ISSUER {
            return Some(0);
        }
        self.statuses[caller].term
    }

    fn stopped_since(&self, caller: usize) -> Option<Moment> {
        let status = self.statuses.get(caller)?;
        status.stopped_since
    }

    fn connect(&mut self, ends: HostPair, wire: &mut Wire) {
        let HostPair { caller, server } = ends;
        let stops = self.stopped_since(caller).or(self.stopped_since(server));
        let terms = self.term_of(caller).zip(self.term_of(server));
        let Some(terms) = terms.filter(|_| stops.is_none() && !self.is_cut(host_of(caller), server)) else {
            wire.connect_at = self.now + wire.rng.millis(1..150);
            return;
        };
        if self.now >= wire.connect_at {
            self.connections += 1;
            (wire.number, wire.terms) = (Some(self.connections), terms);
            (wire.to_server, wire.to_caller) = (Flow::default(), Flow::default());
        }
    }

    fn is_broken(&self, ends: HostPair, wire: &Wire) -> bool {
        let HostPair { caller, server } = ends;
        if self.term_of(caller).zip(self.term_of(server)) != Some(wire.terms) {
            return true;
        }
        let place = host_of(caller);
        let cuts = [(place, server), (server, place)].map(|ends| self.cuts.get(&ends).map(|cut| cut.since));
        let since = [self.stopped_since(caller), self.stopped_since(server)];
        let mut since = cuts.into_iter().chain(since).flatten();
        since.any(|since| self.now.since(since) >= SILENCE_MAX)
    }

    fn break_off(&mut self, ends: HostPair, wire: &mut Wire) {
        let HostPair { caller, server } = ends;
        let Some(number) = wire.number.take() else { return };
        wire.connect_at = self.now + wire.rng.millis(1..150);
        let (to_server, to_caller) = (std::mem::take(&mut wire.to_server), std::mem::take(&mut wire.to_caller));
        let to_server = to_server.queue.into_iter().map(|(_, message)| (true, message));
        let to_caller = to_caller.queue.into_iter().map(|(_, message)| (false, message));
        for (is_to_server, message) in to_server.chain(to_caller) {
            let copies = wire.rng.pick(&[(60, 0), (35, 1), (5, 2)]);
            for _ in 0..copies {
                let at = self.now + wire.rng.millis(0..400);
                let message = message.clone();
                self.late_messages.push(if is_to_server {
                    (at, wire.terms.1, Arrived::Public(server, number, message))
                } else {
                    (at, wire.terms.0, Arrived::Called(caller, server, message))
                });
            }
        }
    }

    fn carry(&self, ends: HostPair, wire: &mut Wire, all: &mut Vec<Arrived>) {
        let HostPair { caller, server } = ends;
        let Some(number) = wire.number else { return };
        let place = host_of(caller);
        if !self.cuts.contains_key(&(place, server)) {
            while let Some(message) = wire.to_server.pop(self.now) {
                all.push(Arrived::Public(server, number, message));
            }
        }
        if !self.cuts.contains_key(&(server, place)) {
            while let Some(message) = wire.to_caller.pop(self.now) {
                all.push(Arrived::Called(caller, server, message));
            }
        }
    }

    fn deliver_late_messages(&mut self, all: &mut Vec<Arrived>) {
        let now = self.now;
        for (_, term, arrived) in self
            .late_messages
            .extract_if(.., |(at, _, _)| *at <= now)
            .collect::<Vec<_>>()
        {
            let receiver = match &arrived {
                Arrived::Public(host, ..) | Arrived::Called(host, ..) => *host,
                Arrived::Local(..) | Arrived::Member(..) => continue,
            };
            if self.term_of(receiver) == Some(term) {
                all.push(arrived);
            }
        }
    }
}
