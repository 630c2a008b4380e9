//! All hosts other than the issuer's.
//!
//! These hosts are identical, and brokers keep no state about a broadcast. A single state machine can therefore stand
//! in for all their brokers, with only the host names in its messages replaced.
//!
//! Messages wait in a host's inbox until the test needs the replies, and are then processed with their original
//! timestamps. To save memory, a worker's state machine exists only from ASK until the issuer confirms its answer.

use std::collections::{BTreeMap, VecDeque};

use zhit_core::broadcast::answers::Broadcasts;
use zhit_core::broker;
use zhit_core::broker::Machine;
use zhit_core::protocol::mesh::Relay;
use zhit_core::protocol::{Message, Moment, Peer};

use super::cost::{
    Delivery, INTERVAL, LOCAL_HOP, NETWORK_HOP, RECEIVE, SEND, Tally, Totals, is_of_mesh, kind, wire_bytes,
};
use super::members::{
    broker, greeting, host_name, member, news_interval, peer, register_all, worker_of, worker_peer, worker_replies,
};

/// The single broker that stands in for all the other hosts' brokers.
pub(crate) struct OtherHosts {
    broker: Machine,
    /// The connection to the issuer's broker.
    caller: Peer,
    news: Message,
    hosts: usize,
    workers: u32,
    /// The index of the one host that is measured, followed by the tallies of its broker and its first worker.
    pub(crate) counted_host: usize,
    pub(crate) broker_tally: Tally,
    pub(crate) worker_tally: Tally,
}

/// The state of one host.
#[derive(Default)]
pub(crate) struct Host {
    /// Messages to this host that have not been processed yet.
    inbox: VecDeque<Delivery>,
    /// Replies from this host that have not been fetched yet.
    outbox: VecDeque<Delivery>,
    free_at: Moment,
    news_at: Moment,
    busy_workers: BTreeMap<u32, Broadcasts>,
}

impl Host {
    pub(crate) fn new(news_at: Moment) -> Self {
        Self {
            news_at,
            ..Self::default()
        }
    }

    pub(crate) fn receive(&mut self, delivery: Delivery) {
        self.inbox.push_back(delivery);
    }

    /// Returns how many workers are still holding an answer, because the issuer has not confirmed it.
    pub(crate) fn unthanked(&self) -> usize {
        self.busy_workers.len()
    }

    /// Returns the earliest time at which this host can send something.
    pub(crate) fn next_at(&self) -> Moment {
        let first = self.outbox.front().map(|delivery| delivery.at);
        let next = self.inbox.front().map(|delivery| delivery.at + NETWORK_HOP);
        first.or(next).map_or(self.news_at, |at| at.min(self.news_at))
    }
}

impl OtherHosts {
    pub(crate) fn new(now: Moment, hosts: usize, workers: u32) -> Self {
        let mut broker = broker(now, 1, workers);
        broker.set_other_hosts(now, greeting(1, hosts).layout, [host_name(0)]);
        let caller = peer(1).public();
        let mut out = Vec::new();
        broker.on_public_message(now, caller, None, Message::Greet(greeting(0, hosts)), &mut out);
        let news = out.into_iter().find_map(|action| match action {
            broker::Action::Send(_, message @ Message::News(_)) => Some(message),
            _ => None,
        });
        Self {
            broker,
            caller,
            news: news.expect("the broker has not answered GREET with NEWS"),
            hosts,
            workers,
            counted_host: 1,
            broker_tally: Tally::default(),
            worker_tally: Tally::default(),
        }
    }

    /// Processes all remaining messages to a host whose replies are no longer needed.
    pub(crate) fn process_inbox(&mut self, place: usize, host: &mut Host, sum: &mut Totals) {
        while let Some(delivery) = host.inbox.pop_front() {
            self.process(place, host, delivery, sum);
        }
    }

    /// Returns the host's next message, if it is due by `until`.
    pub(crate) fn next_message(
        &mut self,
        place: usize,
        host: &mut Host,
        until: Moment,
        sum: &mut Totals,
    ) -> Option<Delivery> {
        if host.news_at <= until {
            let (at, hops, message) = (host.news_at, 1, self.news.clone());
            host.news_at = at + news_interval(self.hosts);
            return Some(Delivery { at, hops, message });
        }
        while host.outbox.front().is_none() && host.inbox.front().is_some_and(|delivery| delivery.at <= until) {
            let delivery = host.inbox.pop_front().expect("the inbox is empty");
            self.process(place, host, delivery, sum);
        }
        let is_there = host.outbox.front().is_some_and(|delivery| delivery.at <= until);
        is_there.then(|| host.outbox.pop_front()).flatten()
    }

    fn process(&mut self, place: usize, host: &mut Host, delivery: Delivery, sum: &mut Totals) {
        let broker_name = host_name(1);
        let message = match delivery.message {
            Message::Relay(relay) => Message::Relay(Relay {
                host: broker_name,
                ..relay
            }),
            message => message,
        };
        if place == self.counted_host && !is_of_mesh(&message) {
            self.broker_tally.take(wire_bytes(&message));
        }
        let now = delivery.at.max(host.free_at) + RECEIVE;
        self.broker.on_tick(now, &mut Vec::new());
        if kind(&message) == "CHECK" {
            register_all(&mut self.broker, now, self.workers);
        }
        let mut out = Vec::new();
        self.broker.on_public_message(now, self.caller, None, message, &mut out);
        host.free_at = now;
        let replies = self.perform(place, host, out, delivery.hops, sum);
        // The broker receives its workers' replies in chronological order.
        let mut replies: VecDeque<_> = replies.into();
        replies.make_contiguous().sort_by_key(|(delivery, _)| delivery.at);
        for (delivery, worker) in replies {
            if place == self.counted_host {
                self.broker_tally.take(wire_bytes(&delivery.message));
            }
            let now = delivery.at.max(host.free_at) + RECEIVE;
            host.free_at = now;
            let mut out = Vec::new();
            self.broker
                .on_message(now, worker_peer(worker), delivery.message, &mut out);
            let more = self.perform(place, host, out, delivery.hops, sum);
            assert!(more.is_empty(), "an ANSWER has caused a message to a worker");
        }
    }

    /// Sends the broker's messages. Returns the replies of its workers.
    fn perform(
        &mut self,
        place: usize,
        host: &mut Host,
        out: Vec<broker::Action>,
        hops: u32,
        sum: &mut Totals,
    ) -> Vec<(Delivery, u32)> {
        let mut replies = Vec::new();
        for action in out {
            let broker::Action::Send(to, message) = action else {
                continue;
            };
            host.free_at += SEND;
            let Some(worker) = worker_of(to) else {
                self.answer(place, host, to, message, hops + 1, sum);
                continue;
            };
            let bytes = sum.count_hop(&message);
            if place == self.counted_host {
                self.broker_tally.send(bytes);
            }
            replies.extend(self.send_to_worker(place, host, worker, message, bytes, hops + 1, sum));
        }
        replies
    }

    fn answer(&mut self, place: usize, host: &mut Host, to: Peer, message: Message, hops: u32, sum: &mut Totals) {
        let Some((_, message)) = self.broker.wrap_for_relay(to, message) else {
            return;
        };
        let message = match message {
            Message::Relay(relayed) => Message::Relay(Relay {
                host: host_name(place),
                ..relayed
            }),
            Message::Greet(_) => Message::Greet(greeting(place, self.hosts)),
            message => message,
        };
        if !is_of_mesh(&message) {
            let bytes = sum.count_hop(&message);
            if place == self.counted_host {
                self.broker_tally.send(bytes);
            }
        }
        let at = host.free_at + NETWORK_HOP;
        host.outbox.push_back(Delivery { at, hops, message });
    }

    fn send_to_worker(
        &mut self,
        place: usize,
        host: &mut Host,
        number: u32,
        message: Message,
        bytes: u64,
        hops: u32,
        sum: &mut Totals,
    ) -> Vec<(Delivery, u32)> {
        let ends = matches!(&message, Message::Confirm(_));
        let machine = host
            .busy_workers
            .entry(number)
            .or_insert_with(|| Broadcasts::new(member(number), INTERVAL, false));
        let replies = worker_replies(machine, host.free_at + LOCAL_HOP, message);
        if ends {
            host.busy_workers.remove(&number);
        }
        let is_counted = place == self.counted_host && number == 1;
        if is_counted {
            self.worker_tally.take(bytes);
        }
        let deliveries = replies.into_iter().map(|(at, message)| {
            let bytes = sum.count_hop(&message);
            if is_counted {
                self.worker_tally.send(bytes);
            }
            let (at, hops) = (at + LOCAL_HOP, hops + 1);
            (Delivery { at, hops, message }, number)
        });
        deliveries.collect()
    }
}
