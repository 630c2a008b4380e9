//! The pools that a broker's answer describes, and advice about a pool that is missing. Pure.

use std::collections::{BTreeMap, BTreeSet};

use zhit_core::protocol::message::Pong;
use zhit_core::text::choice::nearest;

use super::troubles::{PoolState, dead_pools, listeners};

/// A pool on one host.
#[derive(Clone, Debug, Default)]
pub(crate) struct HostPool {
    pub(crate) state: PoolState,
    /// The clients that wait for the pool on this host.
    pub(crate) waiting: u32,
    has_worker: bool,
}

impl HostPool {
    /// Whether the host knows the pool only because clients are waiting for it.
    pub(crate) const fn has_only_callers(&self) -> bool {
        !self.has_worker && self.state.trouble.is_none()
    }
}

/// The pools that have a worker on this host, have lost their last one, or have waiting clients.
pub(crate) fn pools_of(pong: &Pong) -> BTreeMap<&str, HostPool> {
    let mut pools: BTreeMap<&str, HostPool> = BTreeMap::new();
    for (name, state) in dead_pools(pong) {
        pools.entry(name).or_default().state = state;
    }
    for worker in &pong.workers {
        let pool = pools.entry(&worker.pool).or_default();
        pool.state.add(&PoolState::of(worker));
        pool.has_worker = true;
    }
    for listener in listeners(pong).filter(|listener| listener.socket.is_failing()) {
        if let Some(pool) = pools.get_mut(listener.pool.as_str()) {
            pool.state.trouble.get_or_insert("trouble");
        }
    }
    for queue in &pong.queues {
        pools.entry(&queue.pool).or_default().waiting = queue.waiting;
    }
    pools
}

/// Adds the pools that have a worker on this host to `served`.
pub(crate) fn add_served(pong: &Pong, served: &mut BTreeSet<String>) {
    for worker in &pong.workers {
        if !served.contains(&worker.pool) {
            served.insert(worker.pool.clone());
        }
    }
}

/// The pool that the user probably meant, if `typed` is neither served nor in the layout.
pub(crate) fn correction<'a>(typed: &str, served: &'a BTreeSet<String>, of_layout: &'a [String]) -> Option<&'a str> {
    let known: Vec<&str> = served.iter().chain(of_layout).map(String::as_str).collect();
    nearest(typed, &known).filter(|pool| *pool != typed)
}
