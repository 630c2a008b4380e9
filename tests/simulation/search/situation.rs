//! A coarse summary of what each process knows about the Hit. The search tries each fault only once per situation.

use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::time::Duration;

use zhit_core::protocol::limits::{INTERVAL, TTL};

use super::client::{SUBJECT, is_subjects};
use super::network::Node;
use super::world::{Transition, World};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Situation {
    pub(super) transition: Transition,
    summary: u64,
}

impl Situation {
    pub(super) fn at(world: &World, transition: Transition) -> Self {
        let mut hasher = DefaultHasher::new();
        add_client(world, &mut hasher);
        add_records(world, &mut hasher);
        add_network(world, &mut hasher);
        world.web.summarize(&mut hasher);
        Self {
            transition,
            summary: hasher.finish(),
        }
    }
}

fn add_client(world: &World, hasher: &mut DefaultHasher) {
    let client = world.subject();
    let session = &client.session;
    let has_moved = session.last_opened().map(|opened| opened.attach.0 > 1);
    has_moved.hash(hasher);
    session.wait_reason().map(std::mem::discriminant).hash(hasher);
    session.is_direct().hash(hasher);
    session.answered().hash(hasher);
    session.ledger().maybe.hash(hasher);
    client.runs.len().hash(hasher);
}

fn add_records(world: &World, hasher: &mut DefaultHasher) {
    let host = &world.hosts[world.subject().target_host()];
    host.name.hash(hasher);
    (host.term.0 > 1).hash(hasher);
    (host.boots > 1).hash(hasher);
    if let Some(lease) = host.log.iter().rfind(|lease| lease.key == world.hit()) {
        lease.slot.is_some().hash(hasher);
        (world.net.now.since(lease.at) > TTL * 2).hash(hasher);
    }
    let mut records = BTreeSet::new();
    for worker in &world.workers {
        if let Some(last) = worker.record_of(world.hit()) {
            records.insert([
                worker.is_alive,
                worker.me.draining,
                worker.server.has_died,
                last.started > 0,
                last.over.is_some(),
            ]);
        }
    }
    records.hash(hasher);
}

fn add_network(world: &World, hasher: &mut DefaultHasher) {
    let net = &world.net;
    let parties = [
        Node::Client(SUBJECT),
        Node::Broker(world.subject().target_host()),
        Node::Slot(world.leased_worker.unwrap_or(0)),
        Node::Server(world.leased_worker.unwrap_or(0)),
    ];
    for node in parties {
        magnitude(net.runs_from(node).since(net.now)).hash(hasher);
        magnitude(net.offline_for(node)).hash(hasher);
    }
    let mut readers = BTreeSet::new();
    for (to, message) in net.in_flight() {
        if is_subjects(message.head().hit) {
            readers.insert(to.role());
        }
    }
    readers.hash(hasher);
}

fn magnitude(span: Duration) -> u8 {
    u8::from(span > INTERVAL) + u8::from(span > TTL)
}
