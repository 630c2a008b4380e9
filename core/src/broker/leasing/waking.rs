//! Wakes sleeping servers for the clients in the queue (`--min-processes`).
//!
//! A worker receives leases only for servers that are awake. Other clients stay in the queue and take the first slot
//! that becomes free. The broker orders as many wakes as this queue needs. Only if that is not enough may other hosts
//! offer their sleeping servers, with ROOM.

use std::time::Duration;

use super::Leasing;
use crate::broker::Shared;
use crate::protocol::message::{Message, Registered};

/// If a pool has a running server, the next client must wait this long before another server is woken. A client that
/// sends requests back to back often asks before the broker learns that its last Hit has ended.
pub(super) const WAKE_AFTER: Duration = Duration::from_millis(20);

impl Leasing {
    /// How many clients in the queue may get a slot here.
    fn waiting_for(&self, shared: &Shared, pool: &str) -> u32 {
        if shared.is_drained(pool) {
            u32::from(
                self.queue
                    .first_with(pool, |pending| !shared.excludes(&pending.open))
                    .is_some(),
            )
        } else {
            self.queue.len_of(pool)
        }
    }

    /// Wakes servers until enough slots are on the way for all queued clients.
    pub(in crate::broker) fn wake(&mut self, shared: &mut Shared, pool: &str) {
        let Some(reserve) = shared.reserve(pool) else { return };
        let mut missing = self.waiting_for(shared, pool).saturating_sub(reserve.coming);
        if missing == 0 || reserve.wakeable == 0 {
            return;
        }
        let waited = self.queue.next_has_waited(shared.now, pool).unwrap_or_default();
        if reserve.has_server && waited < WAKE_AFTER {
            let at = shared.now + WAKE_AFTER.saturating_sub(waited);
            self.wake_at.insert(pool.to_owned(), at);
            return;
        }
        while missing > 0
            && let Some(order) = shared
                .registry
                .order_wake(shared.now, pool, shared.config.silence_max())
        {
            missing = missing.saturating_sub(order.slots);
            let registered = Registered {
                wakes: Some(order.wakes),
                ..shared.registered(shared.registry.is_private(pool))
            };
            shared.send(order.control, Message::Registered(registered));
        }
    }

    /// Whether this host's sleeping servers are enough for this pool's queue, in which case other hosts should not wake
    /// theirs.
    pub(super) fn wakes_enough(&self, shared: &Shared, pool: &str) -> bool {
        if shared.is_drained(pool) || shared.registry.is_failing(pool) {
            return false;
        }
        let reserve = shared.reserve(pool);
        reserve.is_some_and(|reserve| reserve.coming.saturating_add(reserve.wakeable) >= self.queue.len_of(pool))
    }
}
