//! Keeps Hits away from failing workers while a healthy slot is free (rule Q6).
//!
//! NEWS is too old to prove that the other hosts are full, and it omits their sleeping servers. So the broker *holds* a client in the
//! queue, where WANT and ROOM find it a healthy slot. If none turns up, the client gets the failing one.
//!
//! A hold lasts an interval even if NEWS reports no idle slot, because with `--max-hits` a free slot is often between two servers.

use std::time::Duration;

use super::Shared;
use super::registry::{Among, SlotKey};
use crate::protocol::message::Open;
use crate::protocol::mutation::{Rule, is_off};

/// How many times per interval the broker checks for expired holds.
pub(super) const HOLD_CHECKS_PER_INTERVAL: u32 = 16;

/// Which clients may not use the slots of failing workers.
#[derive(Clone, Copy, Debug)]
pub(super) enum Hold {
    Nobody,
    /// Clients that can move to another host, until they have waited this long.
    Movers(Duration),
    /// All clients without `--on`, until they have waited this long, because a healthy server on this host is starting.
    ForStart(Duration),
    /// All clients without `--on`, because a healthy server on this host can wake.
    Everybody,
}

impl Hold {
    /// Whether a client that can move to another host is still held after waiting this long.
    pub(super) fn outlasts(self, waited: Duration) -> bool {
        match self {
            Self::Nobody => false,
            Self::Movers(limit) | Self::ForStart(limit) => waited < limit || is_off(Rule::EndlessHold),
            Self::Everybody => true,
        }
    }

    pub(super) fn applies_to(self, open: &Open, waited: Duration) -> bool {
        let waited = if open.was_queued { waited } else { Duration::ZERO };
        !open.is_pinned && (open.moves || !matches!(self, Self::Movers(_))) && self.outlasts(waited)
    }
}

impl Shared {
    pub(super) fn hold(&self, pool: &str) -> Hold {
        if !self.registry.has_failing(pool) {
            return Hold::Nobody;
        }
        if self
            .registry
            .has_healthy_sleeper(self.now, pool, self.config.silence_max())
        {
            return Hold::Everybody;
        }
        if self.registry.has_healthy_starter(pool) {
            Hold::ForStart(self.config.interval)
        } else if self.is_new() || self.other_hosts.have_healthy(pool) {
            Hold::Movers(self.config.interval)
        } else {
            Hold::Nobody
        }
    }

    /// Takes an idle slot that any client may use. A failing worker that is due its next probing Hit comes first, followed by
    /// healthy workers.
    pub(super) fn take_unrestricted(&mut self, pool: &str) -> Option<SlotKey> {
        if !self.registry.has_failing(pool) {
            return self.take_idle(pool, Among::All);
        }
        self.take_idle(pool, Among::Due)
            .or_else(|| self.take_idle(pool, Among::Healthy))
    }

    /// Takes an idle slot for a client that has just asked.
    pub(super) fn take_for(&mut self, open: &Open) -> Option<SlotKey> {
        if !open.is_pinned && self.registry.has_failing(&open.pool) {
            let slot = self.take_unrestricted(&open.pool);
            let waited = Duration::from_millis(open.waited_ms.into());
            if slot.is_some() || self.hold(&open.pool).applies_to(open, waited) {
                return slot;
            }
        }
        self.take_idle(&open.pool, Among::All)
    }
}
