//! Creates brokers, workers and their names.

use std::time::Duration;

use zhit_core::broadcast::answers;
use zhit_core::broadcast::answers::Broadcasts;
use zhit_core::broker;
use zhit_core::broker::{EarlierState, Machine};
use zhit_core::protocol::ids::{DirId, Incarnation, SlotId, WorkerId, WorkerInstance};
use zhit_core::protocol::limits::MESH_NEWS_PER_INTERVAL;
use zhit_core::protocol::mesh::Greeting;
use zhit_core::protocol::message::{Answer, Register};
use zhit_core::protocol::{Message, Moment, Peer, Status, Term};

use super::cost::{HANDLER, INTERVAL, PATIENCE, RECEIVE, SEND};

/// The term of every broker.
const TERM: Term = Term(1);

/// The first connection number that belongs to a worker.
const FIRST_WORKER: u64 = 1 << 32;

pub(crate) fn peer(number: u64) -> Peer {
    Peer::from_routing_id(&number.to_be_bytes()).expect("eight bytes")
}

/// Returns the connection of a worker.
pub(crate) fn worker_peer(worker: u32) -> Peer {
    peer(FIRST_WORKER + u64::from(worker))
}

/// Returns the worker on this connection, or `None` if another kind of process owns it.
pub(crate) fn worker_of(peer: Peer) -> Option<u32> {
    let number = u64::from_be_bytes(peer.routing_id().try_into().ok()?);
    number.checked_sub(FIRST_WORKER).map(|number| number as u32)
}

pub(crate) fn host_name(host: usize) -> String {
    format!("h{host:05}")
}

pub(crate) fn member(worker: u32) -> WorkerInstance {
    WorkerInstance::new(WorkerId(worker), Incarnation(u64::from(worker)))
}

/// Returns how often a broker sends NEWS in a cluster of this size.
pub(crate) fn news_interval(hosts: usize) -> Duration {
    INTERVAL * (hosts as u32 - 1).div_ceil(MESH_NEWS_PER_INTERVAL).max(1)
}

/// Returns the greeting of a broker in a cluster of this size.
pub(crate) fn greeting(host: usize, hosts: usize) -> Greeting {
    Greeting {
        host: host_name(host),
        term: TERM,
        incarnation: Incarnation(7),
        layout: [1; 16],
        interval_ms: news_interval(hosts).as_millis() as u32,
        liveness: 3,
        cannot_connect: false,
        cluster: String::new(),
    }
}

/// Creates a broker whose workers are all registered.
pub(crate) fn broker(now: Moment, host: usize, workers: u32) -> Machine {
    let config = broker::Config {
        host: host_name(host),
        pid: 1,
        term: TERM,
        dir: DirId([1; 16]),
        interval: INTERVAL,
        liveness: 3,
        patience: PATIENCE,
        started_by_worker: true,
    };
    let mut broker = Machine::new(now, config);
    // With an empty state file, the broker does not wait for an earlier broker's workers.
    let found = EarlierState {
        leases: &[],
        known_since: Moment::ZERO,
        workers: &[],
        complete: true,
    };
    broker.recover(now, &found, &mut Vec::new());
    for worker in 1..=workers {
        broker.on_message(now, worker_peer(worker), register(worker, 0), &mut Vec::new());
    }
    broker
}

fn register(worker: u32, number: u32) -> Message {
    Message::Register(Register {
        slot: SlotId {
            worker: WorkerId(worker),
            number,
        },
        incarnation: member(worker).incarnation,
        pid: 1,
        pool: "default".to_owned(),
        slots: 1,
        votes: true,
        start_ticks: 1,
        term: TERM,
        ..Register::default()
    })
}

/// Sends every worker's heartbeat to the broker. Heartbeats are not counted, because they never leave their host.
pub(crate) fn register_all(broker: &mut Machine, now: Moment, workers: u32) {
    for worker in 1..=workers {
        broker.on_message(now, worker_peer(worker), register(worker, 0), &mut Vec::new());
    }
}

/// Registers the slot of each worker.
pub(crate) fn register_slots(broker: &mut Machine, now: Moment, workers: u32) {
    for worker in 1..=workers {
        let from = peer(2 * FIRST_WORKER + u64::from(worker));
        broker.on_message(now, from, register(worker, 1), &mut Vec::new());
    }
}

/// Passes a message to a worker. Returns its replies with their times.
pub(crate) fn worker_replies(worker: &mut Broadcasts, at: Moment, message: Message) -> Vec<(Moment, Message)> {
    let now = at + RECEIVE;
    let mut out = Vec::new();
    if let Message::Ask(_) | Message::Confirm(_) = message {
        worker.on_message(now, message, &mut out);
        worker.on_tick(now, None, &mut out);
    }
    let mut replies = Vec::new();
    for action in out {
        match action {
            answers::Action::Send(answer) => replies.push((now + SEND, Message::Answer(answer))),
            answers::Action::Stop(_) => unreachable!("nobody cancels"),
            answers::Action::Run(job) => {
                let (now, mut out) = (now + SEND + HANDLER, Vec::new());
                let done = Answer {
                    id: job.id,
                    status: Some(Status::Ok),
                    body: job.body,
                    ..Answer::default()
                };
                worker.on_done(now, done, &mut out);
                replies.extend(out.into_iter().filter_map(|action| match action {
                    answers::Action::Send(answer) => Some((now + SEND, Message::Answer(answer))),
                    answers::Action::Run(_) | answers::Action::Stop(_) => None,
                }));
            }
        }
    }
    replies.sort_by_key(|(at, _)| *at);
    replies
}
