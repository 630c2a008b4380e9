//! Checks which Hits go to workers that have only a failing version left (rule Q6).

use std::time::Duration;

use zhit_core::protocol::Moment;
use zhit_core::protocol::limits::INTERVAL;

use super::hosts::{Host, LEASE_TAKES};
use super::world::{DELAY_MAX, HOSTS, World};
use crate::seeds::{Verdict, require};

pub(super) const STEPS_BACK: &str = "Q6: beside a free healthy slot, a failing worker gets one Hit per grace period";
pub(super) const STAYS_IN_USE: &str = "Q6: a failing worker serves the pages that find no healthy slot";
const GETS_A_CHANCE: &str = "Q6: a failing worker gets a chance to recover";

pub(super) const GRACE: Duration = Duration::from_millis(1500);

/// How long a caller may wait while a failing slot is idle: the longest that the broker holds it back to look for a
/// healthy slot, plus the time until the next WANT.
pub(super) const HOLD_MAX: Duration = INTERVAL.saturating_mul(2).saturating_add(DELAY_MAX);

/// When each host last got a Hit.
#[derive(Default)]
pub(super) struct Judge([Moment; HOSTS.len()]);

impl Judge {
    /// Checks one step. `waiting_since` is the arrival time of the caller that has waited longest for a slot.
    pub(super) fn turn(&mut self, world: &World, hosts: &[Host], waiting_since: Option<Moment>) -> Verdict {
        let now = world.now;
        let free_since = hosts.iter().filter_map(Host::idle_since).min();
        let has_free_slot = free_since.is_some_and(|since| now.since(since) > DELAY_MAX);
        for &host in &world.leased {
            let pause = now.since(std::mem::replace(&mut self.0[host], now));
            let is_early = hosts[host].is_failing(now) && pause + LEASE_TAKES < GRACE;
            require(!(is_early && has_free_slot), STEPS_BACK, || {
                format!("{} at {now:?}, after {pause:?}; free since {free_since:?}", HOSTS[host])
            })?;
        }
        for host in hosts.iter().filter(|host| host.is_failing(now)) {
            let since = waiting_since
                .zip(host.unused_since())
                .map(|(caller, slot)| caller.max(slot));
            require(
                since.is_none_or(|since| now.since(since) <= HOLD_MAX),
                STAYS_IN_USE,
                || format!("from {since:?} to {now:?}"),
            )?;
        }
        Ok(())
    }

    /// Checks that the failing first host got a Hit recently. It should have, because its local callers try it first
    /// and one arrives every interval.
    pub(super) fn check_chance(&self, now: Moment) -> Verdict {
        require(now.since(self.0[0]) <= GRACE + INTERVAL, GETS_A_CHANCE, || {
            format!("no Hit since {:?}", self.0[0])
        })
    }
}
