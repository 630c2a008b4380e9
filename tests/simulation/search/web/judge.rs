//! Checks what the caller has learnt against what really ran. The common judge notices a request that runs twice.

use std::time::Duration;

use zhit_core::protocol::limits::{INTERVAL, TTL, WAIT};

use super::caller::{Answer, REQUEST_WITHIN};
use crate::search::judge::{NEVER_RAN, NO_NEEDLESS_LOSS};
use crate::search::plan::Fault;
use crate::search::world::World;
use crate::seeds::{Verdict, require};

#[derive(Default)]
pub(super) struct Evidence {
    /// The worker whose slot has marked the connection, or has recorded the start of a relayed request.
    begun_in_slot: Option<usize>,
    /// The worker whose server has read the request or taken the loan.
    begun_in_server: Option<usize>,
    /// Whether a process has ended while no other one could take over the request.
    pub(super) has_lost_holder: bool,
    may_need_move: bool,
    revoked_leases: u32,
    pub(super) was_relayed: bool,
}

pub(super) const fn on_slot_began(world: &mut World, worker: usize) {
    world.web.evidence.begun_in_slot = Some(worker);
}

pub(super) const fn on_server_began(world: &mut World, worker: usize) {
    world.web.evidence.begun_in_server = Some(worker);
}

pub(super) const fn on_handed_back(world: &mut World) {
    world.web.evidence.begun_in_slot = None;
    world.web.evidence.may_need_move = true;
}

pub(in crate::search) const fn on_revoked(world: &mut World) {
    world.web.evidence.revoked_leases += 1;
}

pub(super) fn on_server_lost(world: &mut World, worker: usize) {
    let evidence = &mut world.web.evidence;
    evidence.may_need_move = true;
    evidence.has_lost_holder |= evidence.begun_in_server == Some(worker);
}

/// Call this when a worker ends, or when its grace period does.
pub(super) fn on_worker_lost(world: &mut World, worker: usize) {
    on_server_lost(world, worker);
    let evidence = &mut world.web.evidence;
    evidence.has_lost_holder |= evidence.begun_in_slot == Some(worker);
}

/// For how long each kind of process may have been silent.
#[derive(Default)]
struct Pauses {
    listener: Duration,
    broker: Duration,
    worker: Duration,
    server: Duration,
}

impl Pauses {
    fn of(faults: &[Fault]) -> Self {
        let mut pauses = Self::default();
        for fault in faults {
            let (total, span) = match fault {
                Fault::PauseClient(span) | Fault::PauseClientBeforeTick(span) => (&mut pauses.listener, span),
                Fault::PauseBroker(span) => (&mut pauses.broker, span),
                Fault::PauseWorker(span) => (&mut pauses.worker, span),
                Fault::PauseServer(span) => (&mut pauses.server, span),
                _ => continue,
            };
            *total += span.duration() + INTERVAL;
        }
        pauses
    }
}

fn excuses_refusal(world: &World, pauses: &Pauses) -> bool {
    match world.scenario.wait {
        Some(wait) => world.scenario.busy_for > Some(wait) || pauses.listener + pauses.broker + pauses.worker > wait,
        // A caller waits only a few seconds for a pool that seems to have no worker.
        None => pauses.broker >= TTL || (pauses.broker + pauses.worker >= WAIT && world.judge.faults.len() > 1),
    }
}

fn excuses_loss(world: &World, pauses: &Pauses) -> bool {
    let evidence = &world.web.evidence;
    let cannot_move = world.web.listener.is_dead && evidence.may_need_move;
    // Only a relayed request depends on the listener and the broker.
    let separation = if evidence.was_relayed {
        pauses.listener + pauses.broker
    } else {
        Duration::ZERO
    };
    let taken = world.scenario.work + pauses.worker + pauses.server + separation;
    let is_late = world.scenario.timeout.is_some_and(|timeout| taken >= timeout);
    // The limit for an incomplete request also ends a loan whose server sleeps while it reads.
    let has_slept_in_read = world.web.setup.lends
        && evidence.begun_in_server.is_some()
        && world.subject().runs.is_empty()
        && pauses.server >= REQUEST_WITHIN;
    evidence.has_lost_holder
        || cannot_move
        || is_late
        || has_slept_in_read
        || (evidence.was_relayed && excuses_relay(world, pauses))
}

fn excuses_relay(world: &World, pauses: &Pauses) -> bool {
    let faults = &world.judge.faults;
    let has_new_broker = faults.contains(&Fault::KillBroker) || faults.contains(&Fault::KillBrokerAndDelayWorker);
    // Rule N6: a paused worker keeps a new broker from answering.
    let unregistered_for = if has_new_broker { pauses.worker } else { Duration::ZERO };
    let has_lost_records = has_new_broker && faults.contains(&Fault::OtherHits);
    // The slot has died after it answered the listener, but before it answered the broker (rule O3).
    let has_missed_move = world.web.evidence.revoked_leases > 0 && faults.len() > 1;
    has_lost_records || has_missed_move || pauses.listener + pauses.broker + unregistered_for >= TTL
}

/// Call this once nothing can start the request any more.
pub(in crate::search) fn check_answer(world: &World) -> Verdict {
    let answer = world.web.answer.unwrap();
    let has_run = !world.subject().runs.is_empty();
    let admits_run = matches!(answer, Answer::Reply | Answer::MayHaveRun);
    require(admits_run || !has_run, NEVER_RAN, || format!("{answer:?}"))?;
    let pauses = Pauses::of(&world.judge.faults);
    let is_explained = match answer {
        Answer::Reply => has_run,
        Answer::Busy => excuses_refusal(world, &pauses),
        // The slot has stopped waiting for a paused listener, and cannot hand the connection back to a dead one.
        Answer::NothingRan if world.web.listener.is_dead && !pauses.listener.is_zero() => true,
        Answer::NothingRan => excuses_refusal(world, &pauses) || excuses_loss(world, &pauses),
        Answer::MayHaveRun => excuses_loss(world, &pauses),
        Answer::NoRequest => false,
    };
    require(is_explained, NO_NEEDLESS_LOSS, || format!("{answer:?}"))
}
