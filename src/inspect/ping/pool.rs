//! Reduces a broker's answer to the pool that `zhit ping --pool` shows. Pure.

use zhit_core::protocol::message::Pong;

/// Removes the workers, listeners and waiting clients of all other pools. What the broker says about its host stays.
pub(super) fn keep_only(pool: &str, pong: &mut Pong) {
    let listed = pong.workers.len();
    pong.workers.retain(|worker| worker.pool == pool);
    let removed = listed - pong.workers.len();
    pong.workers_total = pong.workers_total.saturating_sub(removed as u32);
    pong.pools.retain(|totals| totals.pool == pool);
    pong.queues.retain(|queue| queue.pool == pool);
    pong.queued = pong.queues.first().map_or(0, |queue| queue.waiting);
    if let Some(state) = &mut pong.state {
        state.listeners.retain(|listener| listener.pool == pool);
    }
}
