//! Keeps Hits away from failing workers while a healthy slot is free, or may be soon (rule Q6).
//!
//! NEWS is too old to prove that the other hosts are full, and it omits their sleeping servers. So a client *waits for
//! a healthy worker* in the queue, where WANT and ROOM find it a healthy slot. If none turns up, the client gets the
//! failing one.
//!
//! That wait lasts an interval even if NEWS reports no idle slot, because with `--max-hits` a free slot is often
//! between two servers.

use std::time::Duration;

use super::Shared;
use super::registry::{Among, SlotKey};
use crate::protocol::message::Open;
use crate::protocol::mutation::{Bug, is_planted};

/// The most that a host's healthy workers can promise a client that finds none of their slots idle.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum HealthyCapacity {
    #[default]
    Absent,
    Busy,
    /// A worker is waiting for its next server.
    Starting,
    /// A server is waking, or can be woken.
    Asleep,
}

/// Which clients may not use the slots of failing workers. By default all may, and `--on` is always exempt.
///
/// | healthy workers | who waits | for |
/// |---|---|---|
/// | asleep on this host | all clients | as long as a server can wake |
/// | starting on this host | all clients | an interval |
/// | on another host | clients that can move | an interval |
/// | busy on this host | clients whose wait is heeded | an interval |
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct WaitForHealthy {
    interval: Duration,
    here: HealthyCapacity,
    is_healthy_elsewhere: bool,
    /// Whether a client's interval ends early if it has no more time to spare (`spare_ms`). Not beside a refused
    /// release, which is known to be at fault, whereas crashes may be due to bad input.
    heeds_waits: bool,
    /// Set beside a worker whose program exits with 126 or 127, or whose disk is full, if a healthy worker is known.
    /// The same clients wait, but never for less than the interval, because their requests would almost certainly fail.
    is_beside_broken: bool,
}

impl WaitForHealthy {
    /// Whether a client on another host must go on waiting after this long.
    pub(super) fn outlasts(self, waited: Duration) -> bool {
        self.lasts(true, waited)
    }

    /// `is_urgent` is set if the client's wait is about to end.
    pub(super) fn applies_to(self, open: &Open, waited: Duration, is_urgent: bool) -> bool {
        let may_end_early = self.here != HealthyCapacity::Asleep && !self.is_beside_broken;
        let settles = self.heeds_waits && is_urgent && may_end_early && !is_planted(Bug::WaitForHealthyOutlastsClient);
        !open.search.is_pinned && !settles && self.lasts(open.search.moves, waited)
    }

    fn lasts(self, moves: bool, waited: Duration) -> bool {
        let has_hope_here = match self.here {
            HealthyCapacity::Absent => false,
            HealthyCapacity::Busy => self.heeds_waits && !is_planted(Bug::FeedsFailing),
            HealthyCapacity::Starting => true,
            HealthyCapacity::Asleep => return true,
        };
        let has_hope = has_hope_here || (moves && self.is_healthy_elsewhere);
        has_hope && (waited < self.interval || is_planted(Bug::EndlessWaitForHealthy))
    }
}

impl Shared {
    pub(super) fn wait_for_healthy(&self, pool: &str) -> WaitForHealthy {
        if !self.registry.has_failing(pool) {
            return WaitForHealthy::default();
        }
        let here = if self.has_healthy_sleeper(pool) {
            HealthyCapacity::Asleep
        } else if self.registry.has_healthy_starter(pool) {
            HealthyCapacity::Starting
        } else if self.registry.is_failing(pool) {
            HealthyCapacity::Absent
        } else {
            HealthyCapacity::Busy
        };
        // A new broker only assumes a healthy worker elsewhere. That must not hide the real error from a short wait.
        let knows_healthy = here != HealthyCapacity::Absent || self.other_hosts.have_healthy(pool);
        WaitForHealthy {
            interval: self.config.interval,
            here,
            is_healthy_elsewhere: self.is_new() || self.other_hosts.have_healthy(pool),
            heeds_waits: !self.registry.has_refused(pool),
            is_beside_broken: knows_healthy && self.registry.broken_worker(pool).is_some(),
        }
    }

    /// Explains why a queued client does not get the slots of a broken worker. Empty if the pool has none.
    pub(super) fn describe_broken(&self, pool: &str) -> String {
        if !self.wait_for_healthy(pool).is_beside_broken {
            return String::new();
        }
        let Some(broken) = self.registry.broken_worker(pool) else {
            return String::new();
        };
        let cause = match broken.exit_code {
            Some(code) => format!("its program exits with code {code}"),
            None => "its disk is full".to_owned(),
        };
        format!(
            "worker {}/{} is avoided because {cause}; once that is fixed, run zhit reload, or wait longer (--wait 2s)",
            self.config.host, broken.id
        )
    }

    /// Whether a failing worker, on any host, may have a slot that this pool's queue does not get yet.
    pub(super) fn may_wait_for_healthy(&self, pool: &str) -> bool {
        self.registry.has_failing(pool) || self.other_hosts.failing(pool).next().is_some()
    }

    pub(super) fn has_healthy_sleeper(&self, pool: &str) -> bool {
        self.registry
            .has_healthy_sleeper(self.now, pool, self.config.silence_max())
    }

    /// Takes an idle slot that any client may use. A failing worker that is due its next test Hit comes first, followed
    /// by healthy workers.
    pub(super) fn take_unrestricted(&mut self, pool: &str) -> Option<SlotKey> {
        if !self.registry.has_failing(pool) {
            return self.take_idle(pool, Among::All);
        }
        self.take_idle(pool, Among::Due)
            .or_else(|| self.take_idle(pool, Among::Healthy))
    }

    /// Takes an idle slot for a client that has just asked.
    pub(super) fn take_for(&mut self, open: &Open) -> Option<SlotKey> {
        if !open.search.is_pinned && self.registry.has_failing(&open.terms.pool) {
            let slot = self.take_unrestricted(&open.terms.pool);
            let waited = Duration::from_millis(if open.search.was_queued {
                open.caller.waited_ms.into()
            } else {
                0
            });
            // However late it is, a client first tries the hosts that have idle slots.
            let is_urgent = open.search.spare_ms == Some(0) && (open.search.was_queued || open.search.queue);
            if slot.is_some()
                || self
                    .wait_for_healthy(&open.terms.pool)
                    .applies_to(open, waited, is_urgent)
            {
                return slot;
            }
        }
        self.take_idle(&open.terms.pool, Among::All)
    }
}
