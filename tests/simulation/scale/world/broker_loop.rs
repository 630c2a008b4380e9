//! The loop of the issuer's broker. It handles messages in the same order and with the same limits as
//! `src/broker/run.rs`.

use std::time::Duration;

use zhit_core::broker;
use zhit_core::protocol::Moment;
use zhit_core::protocol::limits::{HOST_MESSAGES_PER_TURN_MAX, MESSAGES_PER_TURN_MAX};

use super::{
    Delivery, INTERVAL, LOCAL_HOP, NETWORK_HOP, RECEIVE, SEND, World, host_name, is_of_mesh, place, register_all,
    wire_bytes, worker_of, worker_peer, worker_replies,
};

impl World {
    pub(super) fn turn_broker(&mut self) {
        let start = self.broker_at;
        self.broker_busy_until = start;
        self.outcome.longest_lines.1 = self.outcome.longest_lines.1.max(self.local.len());
        self.take_local(start);
        self.take_from_others(start);
        if self.broker_busy_until >= self.next_heartbeats_at {
            self.next_heartbeats_at = self.broker_busy_until + INTERVAL / 2;
            register_all(&mut self.broker, self.broker_busy_until, self.workers);
        }
        let mut out = Vec::new();
        self.broker.on_tick(self.broker_busy_until, &mut out);
        self.perform_broker_actions(out, 0);
        let due = self.broker.next_deadline().min(self.broker_busy_until + INTERVAL / 4);
        let mut next = if self.ready.is_empty() { due } else { start };
        if let Some(((at, _), _)) = self.local.first_key_value() {
            next = next.min(*at);
        }
        if let Some((at, _)) = self.waiting.first() {
            next = next.min(*at);
        }
        self.broker_at = next.max(self.broker_busy_until).max(start + Duration::from_micros(1));
    }

    fn take_local(&mut self, start: Moment) {
        for _ in 0..MESSAGES_PER_TURN_MAX {
            let Some(first) = self.local.first_entry().filter(|first| first.key().0 <= start) else {
                return;
            };
            let (from, delivery) = first.remove();
            self.broker_busy_until += RECEIVE;
            self.outcome.broker.take(wire_bytes(&delivery.message));
            let mut out = Vec::new();
            self.broker
                .on_message(self.broker_busy_until, from, delivery.message, &mut out);
            self.perform_broker_actions(out, delivery.hops);
        }
    }

    /// Reads messages from the other hosts round-robin, starting after the host that was read last. The real broker's
    /// limits per host and per turn apply.
    fn take_from_others(&mut self, start: Moment) {
        while let Some((at, host)) = self.waiting.first().copied().filter(|(at, _)| *at <= start) {
            self.waiting.remove(&(at, host));
            self.waits_until[host] = None;
            self.ready.insert(host);
        }
        let first = self.last_read_host + 1;
        let turn = self.ready.range(first..).chain(self.ready.range(..first));
        let mut taken = 0;
        for host in turn.copied().collect::<Vec<_>>() {
            if taken >= MESSAGES_PER_TURN_MAX * 2 {
                return;
            }
            for _ in 0..HOST_MESSAGES_PER_TURN_MAX {
                let message = self
                    .others
                    .next_message(host, &mut self.hosts[host], start, &mut self.outcome.sum);
                let Some(delivery) = message else {
                    self.ready.remove(&host);
                    self.schedule_check(host);
                    break;
                };
                taken += 1;
                self.take_called(host, delivery);
            }
            self.last_read_host = host;
        }
    }

    fn take_called(&mut self, host: usize, delivery: Delivery) {
        self.broker_busy_until += RECEIVE;
        let tally = if is_of_mesh(&delivery.message) {
            &mut self.outcome.mesh
        } else {
            &mut self.outcome.broker
        };
        tally.take(wire_bytes(&delivery.message));
        let mut out = Vec::new();
        self.broker
            .on_host_message(self.broker_busy_until, &host_name(host), delivery.message, &mut out);
        self.perform_broker_actions(out, delivery.hops);
    }

    /// Notes when to check this host for messages again.
    pub(super) fn schedule_check(&mut self, host: usize) {
        if self.ready.contains(&host) {
            return;
        }
        let at = self.hosts[host].next_at();
        if let Some(before) = self.waits_until[host].replace(at) {
            self.waiting.remove(&(before, host));
        }
        self.waiting.insert((at, host));
    }

    fn perform_broker_actions(&mut self, out: Vec<broker::Action>, hops: u32) {
        for action in out {
            match action {
                broker::Action::Send(to, message) => {
                    let Some((to, message)) = self.broker.wrap_for_relay(to, message) else {
                        continue;
                    };
                    self.broker_busy_until += SEND;
                    if is_of_mesh(&message) {
                        self.outcome.mesh.send(wire_bytes(&message));
                        continue;
                    }
                    let bytes = self.outcome.sum.count_hop(&message);
                    self.outcome.broker.send(bytes);
                    let (at, hops) = (self.broker_busy_until + LOCAL_HOP, hops + 1);
                    match worker_of(to) {
                        Some(worker) => self.send_to_worker(worker, Delivery { at, hops, message }),
                        None => self.send_to_issuer(Delivery { at, hops, message }),
                    }
                }
                broker::Action::SendToHost(host, message) => {
                    self.broker_busy_until += SEND;
                    if is_of_mesh(&message) {
                        self.outcome.mesh.send(wire_bytes(&message));
                    } else {
                        let bytes = self.outcome.sum.count_hop(&message);
                        self.outcome.broker.send(bytes);
                    }
                    let (at, hops) = (self.broker_busy_until + NETWORK_HOP, hops + 1);
                    let host = place(&host);
                    self.hosts[host].receive(Delivery { at, hops, message });
                    self.schedule_check(host);
                }
                _ => {}
            }
        }
    }

    fn send_to_issuer(&mut self, delivery: Delivery) {
        self.issuer_at = self.issuer_at.min(delivery.at).max(self.issuer_busy_until);
        self.inbox.push_back(delivery);
    }

    /// Sends a message to a worker on the issuer's host, and its replies to the broker.
    fn send_to_worker(&mut self, number: u32, delivery: Delivery) {
        let Some(machine) = self.local_workers.get_mut(&number) else {
            return;
        };
        for (at, message) in worker_replies(machine, delivery.at, delivery.message) {
            self.outcome.sum.count_hop(&message);
            let (at, hops) = (at + LOCAL_HOP, delivery.hops + 1);
            self.send_to_broker(worker_peer(number), Delivery { at, hops, message });
        }
    }
}
