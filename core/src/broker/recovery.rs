//! Recovers the leases of earlier brokers when a new broker starts (rules L16 to L20).

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::time::Duration;

use super::lease::hits_of_slots;
use super::queue::PendingOpen;
use super::registry::SlotKey;
use crate::protocol::limits::{TTL, WAITING_PER_BROKER_MAX};
use crate::protocol::message::LastHit;
use crate::protocol::{Attach, HitId, HitKey, Moment, SlotId};
use crate::state::{LeaseRecord, WorkerState};

/// The content of the state files when a new broker starts.
#[derive(Clone, Copy, Debug)]
pub struct EarlierState<'a> {
    /// The latest leases of earlier brokers, in order.
    pub leases: &'a [LeaseRecord],
    /// The time from which `leases` is complete.
    pub known_since: Moment,
    /// The content of the workers' state files.
    pub workers: &'a [WorkerState],
    /// Whether every live worker has a readable state file.
    pub complete: bool,
}

/// Hits that may belong to a slot that has not registered yet. Each Hit waits only for that slot (rule L19).
#[derive(Clone, Debug, Default)]
pub(super) struct Recovery {
    unconfirmed: BTreeMap<HitKey, Unconfirmed>,
    /// The same Hits, sorted by slot.
    by_slot: BTreeSet<(SlotKey, HitKey)>,
    /// The slots whose newest Hit ran nothing there and has since been leased another slot (rule O3), each with the
    /// Hit's key and its attach number at the time.
    superseded: BTreeMap<SlotKey, (HitKey, Attach)>,
    /// OPENs for unconfirmed Hits. The broker answers them when it knows what happened to the Hit.
    postponed: BTreeMap<HitKey, PendingOpen>,
    /// Whether every live worker has a readable state file.
    is_complete: bool,
    started_at: Moment,
    /// Workers without a state file may still register until this moment.
    starting_until: Moment,
}

#[derive(Clone, Copy, Debug)]
struct Unconfirmed {
    slot: SlotKey,
    /// True if the worker's state file says that the slot is serving the Hit. False if an earlier broker leased the
    /// slot, but the OPEN may not have arrived.
    was_served: bool,
}

impl Recovery {
    /// Creates the recovery state for a new broker. Workers have `silence_max` to register.
    pub(super) fn new(now: Moment, silence_max: Duration) -> Self {
        Self {
            started_at: now,
            starting_until: now + silence_max,
            ..Self::default()
        }
    }

    /// Restarts the registration period if this broker's loop stalled during it (rule A3).
    pub(super) fn restart_clock(&mut self, ticked_at: Moment, now: Moment, silence_max: Duration) {
        if self.is_starting(ticked_at) {
            self.starting_until = now + silence_max;
        }
    }

    /// Takes over the leases of earlier brokers. Returns the leases that have ended.
    pub(super) fn begin<'a>(&mut self, now: Moment, earlier: &EarlierState<'a>) -> Vec<&'a LeaseRecord> {
        self.is_complete = earlier.complete;
        let leases = earlier.leases.iter();
        let leases = leases.filter(|lease| lease.at + lease.ttl.max(TTL) * 2 > now);
        // Only the last lease of each slot and of each Hit matters.
        let slots = leases.clone().filter_map(|lease| Some((lease.slot?, lease.key)));
        let last_of_slot: BTreeMap<SlotKey, HitKey> = slots.collect();
        let last_of_hit: BTreeMap<HitKey, &LeaseRecord> = leases.map(|lease| (lease.key, lease)).collect();
        let mut ended = Vec::new();
        for lease in last_of_hit.values().copied() {
            // A revoked lease has no slot. The Hit then counts as new.
            let Some(slot) = lease.slot else { continue };
            if last_of_slot.get(&slot) == Some(&lease.key) {
                self.add(lease.key, slot, false);
            } else {
                // The slot was leased again later, so this Hit has ended.
                ended.push(lease);
            }
        }
        for worker in earlier.workers {
            for (number, state) in (1..).zip(&worker.slots) {
                let Some(last) = &state.last else { continue };
                let slot = (worker.member, number);
                let newest_slot = last_of_hit.get(&last.key).and_then(|lease| lease.slot);
                if last.started == 0 && newest_slot.is_some_and(|newest| newest != slot) {
                    self.superseded.insert(slot, (last.key, last.attach));
                } else if worker.alive && last.over.is_none() {
                    self.add(last.key, slot, true);
                }
            }
        }
        ended
    }

    /// Whether an earlier broker moved this Hit away from this slot. The slot's report that nothing ran then says
    /// nothing about the Hit, which may have run on its next slot.
    pub(super) fn is_superseded(&self, slot: SlotKey, last: &LastHit) -> bool {
        last.started == 0 && self.superseded.get(&slot) == Some(&(last.key, last.attach))
    }

    fn add(&mut self, hit: HitKey, slot: SlotKey, was_served: bool) {
        let before = self.unconfirmed.insert(hit, Unconfirmed { slot, was_served });
        if let Some(before) = before {
            self.by_slot.remove(&(before.slot, hit));
        }
        self.by_slot.insert((slot, hit));
    }

    /// Whether this broker started so recently that workers without a state file may still register.
    pub(super) fn is_starting(&self, now: Moment) -> bool {
        now < self.starting_until
    }

    /// Whether there may be unregistered workers that have no state file.
    pub(super) fn may_miss_workers(&self, now: Moment) -> bool {
        !self.is_complete && self.is_starting(now)
    }

    /// Whether the Hit may belong to a slot that has not registered yet.
    pub(super) fn may_be_served(&self, now: Moment, hit: HitKey) -> bool {
        self.unconfirmed.contains_key(&hit) || self.may_miss_workers(now)
    }

    /// Like [`may_be_served`](Self::may_be_served), but takes the Hit's public id.
    pub(super) fn may_be_named(&self, now: Moment, id: HitId) -> bool {
        self.unconfirmed.range(id.keys()).next().is_some() || self.may_miss_workers(now)
    }

    /// The slots that serve a Hit, according to the state files of their workers, and have not registered yet.
    pub(super) fn busy_slots(&self) -> impl Iterator<Item = SlotId> {
        let serving = self.unconfirmed.values().filter(|unconfirmed| unconfirmed.was_served);
        serving.map(|unconfirmed| SlotId::new(unconfirmed.slot.0.worker, unconfirmed.slot.1))
    }

    /// Whether all slots with a Hit have registered, or have had time to.
    pub(super) fn knows_all_hits(&self, now: Moment) -> bool {
        let serves = || self.unconfirmed.values().any(|unconfirmed| unconfirmed.was_served);
        !self.is_starting(now) || (self.is_complete && !serves())
    }

    /// Whether an unknown Hit may have run before this broker started. `first_open_at` is when its client first sent
    /// OPEN.
    pub(super) fn may_have_missed_open(&self, first_open_at: Moment) -> bool {
        first_open_at < self.started_at && !self.is_complete
    }

    /// Stores an OPEN until its Hit's slot has registered. The client keeps the place that it would have had in the
    /// queue.
    pub(super) fn postpone(&mut self, pending: PendingOpen) {
        if let Some(before) = self.postponed.get_mut(&pending.open.hit) {
            *before = pending.with_ticket_of(before);
        } else if self.postponed.len() < WAITING_PER_BROKER_MAX {
            self.postponed.insert(pending.open.hit, pending);
        }
    }

    /// Removes and returns the postponed OPEN of this Hit.
    pub(super) fn take_postponed(&mut self, hit: HitKey) -> Option<PendingOpen> {
        self.postponed.remove(&hit)
    }

    /// Drops the OPENs whose Hits are no longer waiting for a slot to register. Their clients will repeat them.
    pub(super) fn expire(&mut self, now: Moment) {
        let unconfirmed = &self.unconfirmed;
        let may_miss_workers = self.may_miss_workers(now);
        self.postponed
            .retain(|hit, _| may_miss_workers || unconfirmed.contains_key(hit));
    }

    /// The slots that these Hits may belong to.
    pub(super) fn slots(&self) -> impl Iterator<Item = SlotKey> {
        self.by_slot.iter().map(|(slot, _)| *slot)
    }

    /// Removes and returns the Hits of these slots, once it is known what happened to them. The flag is
    /// [`was_served`](Unconfirmed::was_served).
    pub(super) fn resolve(&mut self, slots: RangeInclusive<SlotKey>) -> Vec<(HitKey, bool)> {
        let hits = hits_of_slots(&self.by_slot, slots).into_iter();
        let resolved = hits.filter_map(|hit| {
            let unconfirmed = self.unconfirmed.remove(&hit)?;
            self.by_slot.remove(&(unconfirmed.slot, hit));
            Some((hit, unconfirmed.was_served))
        });
        resolved.collect()
    }
}
