//! The Hits of workers that were killed. Such a worker cannot log them, so the next worker of its pool reads them from its state file.

use zhit_core::protocol::limits::SEQ_UNKNOWN;
use zhit_core::protocol::{Member, Moment, SlotId};

use super::line::{Client, Event};
use crate::os::Life;
use crate::runtime::state::{HitStage, ServedHit, WorkerFile};
use crate::runtime::{RuntimeDir, RuntimeError, Workers, life_of_worker};

/// Calls `add` for each Hit that a worker of this pool served when it died. `own`: the calling worker.
pub(super) fn find(
    dir: &RuntimeDir,
    own: Member,
    pool: &str,
    add: &impl Fn(Moment, Client, Event),
) -> Result<(), RuntimeError> {
    let is_dead = |member: &Member| {
        if member.worker == own.worker {
            // The caller has its number now.
            *member != own
        } else {
            life_of_worker(dir, *member) == Life::Ended
        }
    };
    let mut dead = Workers::with_file(dir)?.into_iter().filter(is_dead);
    dead.try_for_each(|member| find_hits_of(dir, member, pool, add))
}

fn find_hits_of(
    dir: &RuntimeDir,
    member: Member,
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
        // If the server had the client's connection, the number is unknown.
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
        // Its loop has turned a quarter of a second before its end, or later.
        let event = Event::Lost(if is_known { request } else { 0 }, why);
        add(file.turned_at(), client, event);
    }
    Ok(())
}
