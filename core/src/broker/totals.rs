//! Per-pool counters for events that workers cannot observe: clients turned away, waits in the queue, and Hits lost
//! when their worker died.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use crate::protocol::limits::POOLS_COUNTED_MAX;
use crate::protocol::message::PoolTotals;

#[derive(Clone, Default)]
pub(super) struct Totals(BTreeMap<String, PoolTotals>);

/// The exhaustive search in the tests tells a host's states apart by their debug output. No decision depends on the
/// totals, so they are omitted.
impl fmt::Debug for Totals {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Totals").finish_non_exhaustive()
    }
}

impl Totals {
    /// Counts a client that did not get a slot. Set `is_served` if the pool has slots on this host.
    pub(super) fn add_turned_away(&mut self, pool: &str, is_served: bool) {
        self.of(pool, is_served).turned_away += 1;
    }

    /// Records how long a client was queued before it got a slot.
    pub(super) fn add_wait(&mut self, pool: &str, waited: Duration) {
        self.of(pool, true).add_wait(waited);
    }

    /// Adds the waits of callers that were queued in a listener before they got a slot.
    pub(super) fn add_waits(&mut self, more: &PoolTotals) {
        let totals = self.of(&more.pool, true);
        totals.micros = totals.micros.saturating_add(more.micros);
        totals.waits.resize(totals.waits.len().max(more.waits.len()), 0);
        for (count, more) in totals.waits.iter_mut().zip(&more.waits) {
            *count = count.saturating_add(*more);
        }
    }

    /// Counts a Hit that was lost with its worker.
    pub(super) fn add_lost(&mut self, pool: &str) {
        self.of(pool, true).lost += 1;
    }

    /// Marks a pool as dead when its last worker dies, and clears the mark when a worker registers.
    pub(super) fn set_dead(&mut self, pool: &str, is_dead: bool) {
        if is_dead || self.0.contains_key(pool) {
            let totals = self.of(pool, true);
            totals.is_dead = is_dead && totals.pool == pool;
        }
    }

    /// Names a pool whose last worker has died.
    pub(super) fn trouble(&self) -> Option<String> {
        let pool = &self.iter().find(|totals| totals.is_dead)?.pool;
        Some(format!(
            "the last worker of pool {pool} has died; check its log and restart it"
        ))
    }

    /// The totals, sorted by pool.
    pub(super) fn iter(&self) -> impl Iterator<Item = &PoolTotals> {
        self.0.values()
    }

    /// A pool's totals, or the combined entry for all pools beyond the limit. Clients can invent names, so pools
    /// without slots may use only half of the entries.
    fn of(&mut self, pool: &str, is_served: bool) -> &mut PoolTotals {
        let places = if is_served {
            POOLS_COUNTED_MAX - 1
        } else {
            POOLS_COUNTED_MAX / 2
        };
        let has_place = self.0.len() < places || self.0.contains_key(pool);
        let pool = if has_place { pool } else { "" };
        self.0.entry(pool.to_owned()).or_insert_with(|| PoolTotals {
            pool: pool.to_owned(),
            ..PoolTotals::default()
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invented_pools_leave_room_for_real_ones_and_no_client_is_missed() {
        let mut totals = Totals::default();
        for is_served in [false, true] {
            for number in 0..1000 {
                totals.add_turned_away(&format!("{is_served}{number}"), is_served);
            }
        }
        totals.add_turned_away("false0", false);
        let count = |pool: &str| totals.iter().find(|one| one.pool == pool).map(|one| one.turned_away);
        assert_eq!(["false0", "true0", "false999"].map(count), [Some(2), Some(1), None]);
        assert!(totals.iter().count() <= POOLS_COUNTED_MAX);
        assert_eq!(totals.iter().map(|one| one.turned_away).sum::<u64>(), 2001);
    }
}
