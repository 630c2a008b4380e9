//! The parts of the world that carry a web request: a caller's connection, its listener, and the slots and servers to
//! which the connection is passed. The listener takes the place of the subject's process.

mod caller;
mod caller_io;
pub(super) mod judge;
mod line;
pub(super) mod listener;
pub(super) mod server;
pub(super) mod setup;
pub(super) mod slot;
mod tests;

use std::hash::{DefaultHasher, Hash};
use std::rc::Rc;
use std::time::Duration;

use zhit_core::protocol::HitKey;
use zhit_core::protocol::head::Command;

use self::caller::{Answer, Connection};
use self::judge::Evidence;
use self::listener::Listener;
use self::setup::Setup;
use self::slot::SlotThread;
use super::client::{self, SUBJECT};
use super::network::{Event, LATENCY, Node};
use super::world::{Transition, World, ms};

pub(super) const LISTENER: Node = Node::Client(SUBJECT);

/// A caller that has its answer stays connected for long enough to be moved by mistake.
const CALLER_LEAVES_AFTER: Duration = ms(20);

/// Stays unused in the scenarios without a listener.
#[derive(Default)]
pub(super) struct Web {
    setup: Setup,
    pub(super) listener: Listener,
    /// One for each worker.
    threads: Vec<SlotThread>,
    /// The caller's own end, until it leaves.
    caller: Option<Connection>,
    /// What the latest caller has learnt.
    answer: Option<Answer>,
    evidence: Evidence,
    key_count: u8,
}

pub(super) fn start(world: &mut World, setup: Setup) {
    world.web.setup = setup;
    if setup.has_earlier_caller {
        world.net.schedule(ms(50), LISTENER, Event::CallerArrives);
    }
    let after = world.subject().starts_at.since(world.net.now);
    world.net.schedule(after, LISTENER, Event::CallerArrives);
}

/// Each move and each offer has a new key.
const fn next_key(count: &mut u8) -> HitKey {
    *count += 1;
    client::subjects_key(*count)
}

/// Gives a process a turn, because one of its descriptors is ready.
fn wake(world: &mut World, node: Node) {
    world.net.schedule(LATENCY, node, Event::Tick);
}

/// Lets the caller look at its connection. The subject has exited once the caller and the listener are both done.
pub(super) fn after_step(world: &mut World) {
    if let Some(connection) = &world.web.caller {
        if Rc::strong_count(connection) == 1 {
            connection.tell(Answer::MayHaveRun);
        }
        if let (None, Some(answer)) = (world.web.answer, connection.answer.get()) {
            world.web.answer = Some(answer);
            world.judge.ended_at = world.net.now;
            world.note(format_args!("the caller learns: {answer:?}"));
            world
                .net
                .schedule(CALLER_LEAVES_AFTER, Node::Supervisor, Event::CallerLeaves);
        }
    } else if world.net.now > world.subject().starts_at && world.web.listener.is_idle() {
        let client = &mut world.clients[SUBJECT];
        if client.outbox.is_empty() {
            client.has_exited = true;
            client.next_tick = None;
        }
    }
}

pub(super) fn on_caller_leaves(world: &mut World) {
    world.web.caller.take().unwrap().has_left.set(true);
    wake(world, LISTENER);
    for index in 0..world.workers.len() {
        wake(world, Node::Server(index));
        wake(world, Node::Slot(index));
    }
}

impl Web {
    /// Other scenarios cover the time before a server's planned crash, and the release of a finished Hit's slot.
    pub(super) const fn skips(&self, transition: Transition) -> bool {
        self.setup.has_crash
            || matches!(
                transition,
                Transition::Sends(_, Command::Released) | Transition::Reads(_, Command::Released)
            )
    }

    /// Whether no slot or server can still start a request.
    pub(super) fn is_at_rest(&self) -> bool {
        self.threads.iter().all(SlotThread::is_at_rest)
    }

    /// Adds the state of the connection to a situation.
    pub(super) fn summarize(&self, hasher: &mut DefaultHasher) {
        self.listener.summarize(hasher);
        self.answer.hash(hasher);
        if let Some(connection) = &self.caller {
            Rc::strong_count(connection).hash(hasher);
            connection.is_marked.get().hash(hasher);
            connection.unread.get().hash(hasher);
        }
    }
}
