//! Recovers the Hits of killed workers. Such a worker cannot log them, so the next worker in its pool reads them from
//! its state file.

use zhit_core::protocol::limits::SEQ_UNKNOWN;
use zhit_core::protocol::{Moment, SlotId, WorkerInstance};

use super::line::{Client, Event};
use crate::os::Life;
use crate::runtime::state::{HitStage, ServedHit, WorkerFile};
use crate::runtime::{RuntimeDir, RuntimeError, Workers, life_of_worker};

/// Calls `add` for each Hit that a worker of this pool was serving when it died.
pub(super) fn find(dir: &RuntimeDir, pool: &str, add: &impl Fn(Moment, Client, Event)) -> Result<(), RuntimeError> {
    let is_dead = |member: &WorkerInstance| match life_of_worker(dir, *member) {
        Life::Ended => true,
        Life::Runs => false,
        // The worker's directory is gone, but its process may be visible here.
        Life::Unknown(_) => WorkerFile::read(dir, *member).is_some_and(|state| !state.alive),
    };
    let mut dead = Workers::with_file(dir)?.into_iter().filter(is_dead);
    dead.try_for_each(|member| find_hits_of(dir, member, pool, add))
}

fn find_hits_of(
    dir: &RuntimeDir,
    member: WorkerInstance,
    pool: &str,
    add: &impl Fn(Moment, Client, Event),
) -> Result<(), RuntimeError> {
    let Some(file) = WorkerFile::open(dir, member)? else {
        return Ok(());
    };
    let state = file.state(member).filter(|state| state.pool == pool && !state.left);
    if state.is_none() || !file.may_log_hits() {
        return Ok(());
    }
    for (number, hit) in file.served() {
        let ServedHit { request, stage, .. } = hit;
        // If the client's connection was lent to the server, the request number is unknown.
        let is_known = stage == HitStage::Runs && request != SEQ_UNKNOWN;
        let client = Client {
            slot: SlotId::new(member.worker, number),
            hit: hit.hit,
            label: hit.label,
            trace: hit.trace,
            pid: hit.client,
            ..Client::default()
        };
        let why = format!("worker {} has died", member.worker);
        // The worker's loop last ran at most a quarter of a second before the worker died.
        let event = Event::Lost(if is_known { request } else { 0 }, why);
        add(file.turned_at(), client, event);
    }
    Ok(())
}
