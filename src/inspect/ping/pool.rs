//! Reduces a broker's answer to the pool that `zhit ping --pool` shows, and explains if it has no worker. Pure.

use std::collections::BTreeSet;

use zhit_core::protocol::message::Pong;

use crate::inspect::PingOptions;
use crate::inspect::query::inquiry::Inquiry;
use crate::inspect::query::pools::correction;
use crate::term::shell;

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

/// The error for a pool that is not among the `served` ones. `others` holds the answers of the other hosts, if they
/// were asked.
pub(super) fn explain_missing(
    pool: &str,
    options: &PingOptions,
    served: &BTreeSet<String>,
    others: &Inquiry,
) -> String {
    let hosts = match &options.target {
        Some(target) => &target.host,
        None if options.others.is_empty() => "this host",
        None => "any host that answered",
    };
    let zhit = shell::zhit();
    let known = &options.layout_pools;
    let all_answered = others.answers().all(|(_, answer)| answer.silence_reason().is_none());
    // `zhit worker` refuses a pool that is missing from a layout with pools.
    let may_start = (known.is_empty() || known.iter().any(|name| name == pool)) && options.socket.is_none();
    // A name that looks like a typo may be right on a host that was not asked.
    let has_unasked = options.target.is_some() && !options.others.is_empty();
    let advice = match correction(pool, served, known) {
        Some(meant) if has_unasked => {
            format!("did you mean {meant}? If not, look on all hosts: {zhit} ping --pool {pool}")
        }
        Some(meant) => format!("did you mean {meant}?"),
        None if has_unasked => format!("to look on all hosts, run {zhit} ping --pool {pool}"),
        None if may_start && all_answered && !options.is_outside && !options.place.lacks_key => {
            format!("start a worker: {zhit} worker --pool {pool}; to see all pools, run {zhit} ping")
        }
        None => format!("to see all pools, run {zhit} ping"),
    };
    format!("no worker serves pool {pool} on {hosts}; {advice}")
}
