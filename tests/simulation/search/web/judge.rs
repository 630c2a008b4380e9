//! Checks what the caller has learnt against what really ran. The common judge notices a request that runs twice.

use std::time::Duration;

use zhit_core::protocol::limits::{FIRST_REQUEST_SILENCE_MAX, TTL};

use super::caller::Answer;
use crate::search::excuses::{Covers, Excuse, Excuses, Harm};
use crate::search::judge::{NEVER_RAN, NO_NEEDLESS_LOSS, excuses_for_refusal, is_worker_unaccounted, lacks_record};
use crate::search::world::World;
use crate::seeds::{BrokenPromise, require};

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

fn add_excuses_for_loss(world: &World, harm: &Harm, excuses: &mut Excuses) {
    // The slot has stopped waiting for a paused listener, and cannot hand the connection back to a dead one.
    let is_stranded = world.web.listener.is_dead && !harm.client_pauses.is_zero();
    excuses.add(Covers::NothingRan, [(Excuse::ListenerDied, is_stranded)]);
    let evidence = &world.web.evidence;
    let cannot_move = world.web.listener.is_dead && evidence.may_need_move;
    // Only a relayed request depends on the listener and the broker.
    let separation = if evidence.was_relayed {
        harm.client_pauses + harm.broker_silence
    } else {
        Duration::ZERO
    };
    let taken = world.scenario.work + harm.worker_pauses + harm.server_pauses + separation;
    let is_late = world.scenario.timeout.is_some_and(|timeout| taken >= timeout);
    // The limit for an incomplete request also ends a loan whose server sleeps while it reads.
    let has_slept_in_read = world.web.setup.lends
        && evidence.begun_in_server.is_some()
        && world.subject().runs.is_empty()
        && harm.server_pauses >= FIRST_REQUEST_SILENCE_MAX;
    let candidates = [
        (Excuse::HandlerDied, evidence.has_lost_holder),
        (Excuse::ListenerDied, cannot_move),
        (Excuse::Deadline, is_late),
        (Excuse::SlowRequest, has_slept_in_read),
    ];
    excuses.add(Covers::Loss, candidates);
    if !evidence.was_relayed {
        return;
    }
    // The slot has died after it answered the listener, but before it answered the broker (rule O3).
    let has_second_fault = harm.has_new_broker || harm.lost_workers > 1 || !(separation + harm.worker_pauses).is_zero();
    let has_missed_move = evidence.revoked_leases > 0 && harm.lost_workers > 0 && has_second_fault;
    let unreported = harm.broker_silence + harm.unregistered_for;
    let candidates = [
        (Excuse::RecordsOverwritten, lacks_record(world, harm)),
        (Excuse::TtlPassed, separation >= TTL),
        (
            Excuse::WorkerUnaccounted,
            is_worker_unaccounted(world, harm, unreported),
        ),
        (Excuse::MoveMissed, has_missed_move),
    ];
    excuses.add(Covers::Loss, candidates);
}

/// Call this once nothing can start the request any more.
pub(in crate::search) fn check_answer(world: &World) -> Result<Excuses, BrokenPromise> {
    let answer = world.web.answer.unwrap();
    let has_run = !world.subject().runs.is_empty();
    let admits_run = matches!(answer, Answer::Reply | Answer::MayHaveRun);
    require(admits_run || !has_run, NEVER_RAN, || format!("{answer:?}"))?;
    let mut excuses = excuses_for_refusal(world);
    add_excuses_for_loss(world, &Harm::of(&world.judge.faults), &mut excuses);
    let is_explained = match answer {
        Answer::Reply => has_run,
        Answer::Busy => excuses.cover(Covers::Refusal),
        Answer::NothingRan => excuses.cover(Covers::NothingRan),
        Answer::MayHaveRun => excuses.cover(Covers::Loss),
        Answer::NoRequest => false,
    };
    require(is_explained, NO_NEEDLESS_LOSS, || {
        format!("{answer:?}; has run: {has_run}")
    })?;
    Ok(excuses)
}
