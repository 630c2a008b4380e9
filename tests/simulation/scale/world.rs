//! The simulated issuer and its broker, through which every message of a broadcast passes. Each is a single thread that
//! handles messages, does whatever is due, and then waits. Handling a message takes time, during which other messages
//! queue up.

mod broker_loop;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use zhit::os::clock;
use zhit_core::broadcast::answers::Broadcasts;
use zhit_core::broadcast::coordinator::{Config, Coordinator, Phase};
use zhit_core::broadcast::member::VerdictCounts;
use zhit_core::broadcast::{Targets, coordinator};
use zhit_core::broker::Machine;
use zhit_core::protocol::ids::BroadcastId;
use zhit_core::protocol::limits::MESSAGES_PER_TURN_MAX;
use zhit_core::protocol::mesh::Relay;
use zhit_core::protocol::{Message, Moment, Peer};

use super::cost::{
    Delivery, INTERVAL, LOCAL_HOP, NETWORK_HOP, PATIENCE, RECEIVE, SEND, Tally, Totals, is_of_mesh, wire_bytes,
};
use super::host::{Host, OtherHosts};
use super::members::{
    broker, greeting, host_name, member, news_interval, peer, register_all, worker_of, worker_peer, worker_replies,
};

/// The simulation aborts a broadcast after this much simulated time.
const SIMULATED_TIME_MAX: Duration = Duration::from_secs(120);

/// The simulation aborts a broadcast after this much real time.
const REAL_TIME_MAX: Duration = Duration::from_secs(300);

/// The number of the issuer's connection. Other hosts' brokers use their host's index.
const ISSUER: u64 = 1 << 24;

/// The body of the request and of each reply.
const BODY: &[u8] = b"uptime";

/// The result of a simulated broadcast.
#[derive(Debug, Default)]
pub(crate) struct Outcome {
    pub(crate) counts: VerdictCounts,
    /// Whether the simulation hit `REAL_TIME_MAX`, in which case the other numbers are not reproducible.
    pub(crate) is_cut_off: bool,
    pub(crate) closed_after: Duration,
    pub(crate) pinned_after: Duration,
    pub(crate) hops: u32,
    pub(crate) sum: Totals,
    pub(crate) issuer: Tally,
    pub(crate) broker: Tally,
    pub(crate) other_broker: Tally,
    pub(crate) worker: Tally,
    /// The messages between the issuer's broker and other brokers that are unrelated to the broadcast.
    pub(crate) mesh: Tally,
    /// The number of workers that are still holding their answer, because the issuer has not confirmed it.
    pub(crate) unthanked: usize,
    /// The longest queue of messages at the issuer, and the longest queue of local messages at its broker.
    pub(crate) longest_lines: (usize, usize),
}

pub(crate) struct World {
    /// The host from which the broker read most recently.
    last_read_host: usize,
    hosts: Vec<Host>,
    others: OtherHosts,
    began: Moment,
    coordinator: Coordinator,
    inbox: VecDeque<Delivery>,
    /// When the issuer's loop turns next.
    issuer_at: Moment,
    /// When the issuer finishes handling its latest messages.
    issuer_busy_until: Moment,
    broker: Machine,
    broker_at: Moment,
    /// When the broker finishes handling its latest messages.
    broker_busy_until: Moment,
    next_heartbeats_at: Moment,
    workers: u32,
    local_workers: BTreeMap<u32, Broadcasts>,
    /// Messages to the broker from processes on the same host, ordered by arrival time and sequence number.
    local: BTreeMap<(Moment, u64), (Peer, Delivery)>,
    posted: u64,
    /// Hosts with nothing to send yet, ordered by the earliest time at which they might.
    waiting: BTreeSet<(Moment, usize)>,
    waits_until: Vec<Option<Moment>>,
    /// Hosts with messages for the broker. The broker's loop reads them in this order.
    ready: BTreeSet<usize>,
    pinned_at: Option<Moment>,
    outcome: Outcome,
}

impl World {
    pub(crate) fn new(hosts: usize, workers: u32) -> Self {
        let began = Moment::from_micros(1_000_000_000_000);
        let config = Config {
            id: BroadcastId([9; 16]),
            hosts: (0..hosts).map(host_name).collect(),
            targets: Targets::default(),
            body: Bytes::from_static(BODY),
            patience: PATIENCE,
            interval: INTERVAL,
            ..Config::default()
        };
        let mut world = Self {
            last_read_host: 0,
            hosts: (0..hosts)
                .map(|host| Host::new((began + news_interval(hosts)).before(last_news_before(host, hosts))))
                .collect(),
            others: OtherHosts::new(began, hosts, workers),
            began,
            coordinator: Coordinator::new(began, config),
            inbox: VecDeque::new(),
            issuer_at: began,
            issuer_busy_until: began,
            broker: broker(began, 0, workers),
            broker_at: began,
            broker_busy_until: began,
            next_heartbeats_at: began,
            workers,
            local_workers: (1..=workers)
                .map(|worker| (worker, Broadcasts::new(member(worker), INTERVAL, false)))
                .collect(),
            local: BTreeMap::new(),
            posted: 0,
            waiting: BTreeSet::new(),
            waits_until: vec![None; hosts],
            ready: BTreeSet::new(),
            pinned_at: None,
            outcome: Outcome::default(),
        };
        world.connect_brokers();
        world
    }

    /// Connects all brokers, before the broadcast starts.
    fn connect_brokers(&mut self) {
        let now = self.began;
        let hosts = self.hosts.len();
        let others = 1..hosts;
        self.broker
            .set_other_hosts(now, greeting(0, hosts).layout, others.clone().map(host_name));
        for other in others {
            let mut out = Vec::new();
            let greet = Message::Greet(greeting(other, hosts));
            self.broker
                .on_public_message(now, peer(other as u64).public(), None, greet, &mut out);
            let greeted = Message::Greet(greeting(other, hosts));
            let greeted_at = now.before(last_news_before(other, hosts));
            self.broker
                .on_host_message(greeted_at, &host_name(other), greeted, &mut out);
            self.schedule_check(other);
        }
    }

    /// Runs the broadcast until all of its messages have arrived.
    pub(crate) fn run(mut self) -> Outcome {
        let real_start = clock::now();
        while self.coordinator.phase() != Phase::Closed {
            let took = self.issuer_at.min(self.broker_at).since(self.began);
            self.outcome.is_cut_off = clock::now().since(real_start) >= REAL_TIME_MAX;
            if took >= SIMULATED_TIME_MAX || self.outcome.is_cut_off {
                self.coordinator.end(self.issuer_at, &mut Vec::new());
            } else if self.broker_at <= self.issuer_at {
                self.turn_broker();
            } else {
                self.turn_issuer();
            }
        }
        self.outcome.closed_after = self.issuer_busy_until.since(self.began);
        let mut out = Vec::new();
        self.coordinator.confirm_answers(&mut out);
        self.perform_issuer_actions(out, 0);
        if self.coordinator.counts().outstanding == 0 {
            self.process_remaining_messages();
        }
        let pinned_at = self.pinned_at.unwrap_or(self.issuer_at);
        Outcome {
            counts: self.coordinator.counts(),
            pinned_after: pinned_at.since(self.began),
            other_broker: self.others.broker_tally,
            worker: self.others.worker_tally,
            ..self.outcome
        }
    }

    /// Processes the messages that the issuer sent just before it finished.
    fn process_remaining_messages(&mut self) {
        while !self.local.is_empty() {
            self.turn_broker();
        }
        for (place, host) in self.hosts.iter_mut().enumerate() {
            self.others.process_inbox(place, host, &mut self.outcome.sum);
            self.outcome.unthanked += host.unthanked();
            // Free the memory, because a million workers with one answer each would need a gigabyte.
            *host = Host::default();
        }
    }

    fn turn_issuer(&mut self) {
        let start = self.issuer_at;
        self.issuer_busy_until = start;
        self.outcome.longest_lines.0 = self.outcome.longest_lines.0.max(self.inbox.len());
        for _ in 0..MESSAGES_PER_TURN_MAX {
            let Some(delivery) = self.inbox.pop_front_if(|delivery| delivery.at <= start) else {
                break;
            };
            self.issuer_busy_until += RECEIVE;
            self.outcome.issuer.take(wire_bytes(&delivery.message));
            self.on_message(delivery);
        }
        let mut out = Vec::new();
        self.coordinator.on_tick(self.issuer_busy_until, &mut out);
        self.perform_issuer_actions(out, 0);
        if self.pinned_at.is_none() && self.coordinator.phase() != Phase::Listing {
            self.pinned_at = Some(self.issuer_busy_until);
        }
        let due = self
            .coordinator
            .next_deadline()
            .min(self.issuer_busy_until + INTERVAL / 4);
        let next = self.inbox.front().map_or(due, |delivery| due.min(delivery.at));
        self.issuer_at = next.max(self.issuer_busy_until).max(start + Duration::from_micros(1));
    }

    fn on_message(&mut self, delivery: Delivery) {
        let (now, mut out) = (self.issuer_busy_until, Vec::new());
        match delivery.message {
            Message::Relay(relayed) => {
                let host = place(&relayed.host);
                match relayed.within {
                    Some(frames) => {
                        let message =
                            Message::decode(&frames.header, frames.body).expect("cannot decode a message inside RELAY");
                        self.coordinator.on_message(now, host, message, &mut out);
                    }
                    None => self.coordinator.on_host_unreachable(now, host, relayed.note, &mut out),
                }
            }
            message => self.coordinator.on_message(now, 0, message, &mut out),
        }
        self.perform_issuer_actions(out, delivery.hops);
    }

    fn perform_issuer_actions(&mut self, out: Vec<coordinator::Action>, hops: u32) {
        for action in out {
            let coordinator::Action::Send(host, message) = action else {
                self.outcome.hops = self.outcome.hops.max(hops);
                continue;
            };
            let message = if host == 0 {
                message
            } else {
                Message::Relay(Relay::to(&host_name(host), &message))
            };
            self.issuer_busy_until += SEND;
            let bytes = self.outcome.sum.count_hop(&message);
            self.outcome.issuer.send(bytes);
            let (at, hops) = (self.issuer_busy_until + LOCAL_HOP, hops + 1);
            self.send_to_broker(peer(ISSUER), Delivery { at, hops, message });
        }
    }

    /// Sends a message to the issuer's broker from a process of the same host.
    fn send_to_broker(&mut self, from: Peer, delivery: Delivery) {
        self.broker_at = self.broker_at.min(delivery.at).max(self.broker_busy_until);
        self.posted += 1;
        self.local.insert((delivery.at, self.posted), (from, delivery));
    }
}

/// Returns how long before the broadcast a host sent its last NEWS. The hosts are spread evenly over the news interval.
fn last_news_before(host: usize, hosts: usize) -> Duration {
    news_interval(hosts) * host as u32 / hosts as u32
}

/// Returns the index of a host.
fn place(host_name: &str) -> usize {
    host_name[1..].parse().expect("an invalid host name")
}
