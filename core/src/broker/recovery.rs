//! Recovers the leases of earlier brokers when a new broker starts (rules L16 to L20, and E3).

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::time::Duration;

use super::lease::hits_of_slots;
use super::queue::PendingOpen;
use super::registry::SlotKey;
use crate::protocol::limits::{TTL, WAITING_PER_BROKER_MAX, records_kept_for};
use crate::protocol::message::LastHit;
use crate::protocol::mutation::{Bug, is_planted};
use crate::protocol::{Attach, HitId, HitKey, Moment, SlotId, WorkerInstance};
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
    /// The slots whose newest Hit ran nothing there and has since moved on (rule O3), each with the Hit's key and its
    /// attach number at the time.
    superseded: BTreeMap<SlotKey, (HitKey, Attach)>,
    /// OPENs for unconfirmed Hits. The broker answers them when it knows what happened to the Hit.
    postponed: BTreeMap<HitKey, PendingOpen>,
    /// Whether every live worker has a readable state file.
    is_complete: bool,
    started_at: Moment,
    /// Workers without a state file may still register until this moment.
    starting_until: Moment,
}

/// The lease of an earlier broker.
#[derive(Clone, Copy, Debug)]
pub(super) struct Unconfirmed {
    slot: SlotKey,
    pub(super) ttl: Duration,
    /// True if the worker's state file says that the slot is serving the Hit. False if an earlier broker leased the
    /// slot, but the OPEN may not have arrived.
    pub(super) was_served: bool,
    /// False if the slot has started nothing and the log does not name the Hit, which may thus have moved on.
    holds_lease: bool,
}

/// Whether a client may still repeat the OPEN of this lease (rule O4).
fn is_recent(now: Moment, lease: &LeaseRecord) -> bool {
    lease.at + records_kept_for(lease.ttl) > now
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
        // Only the last lease of each slot and of each Hit matters, however old it is.
        let mut last_of_slot = BTreeMap::new();
        let mut last_of_hit = BTreeMap::new();
        for lease in earlier.leases {
            if is_planted(Bug::OldLeaseIgnored) && !is_recent(now, lease) {
                continue;
            }
            last_of_hit.insert(lease.key, lease);
            if let Some(slot) = lease.slot {
                last_of_slot.insert(slot, lease.key);
            }
        }
        let with_file: BTreeSet<WorkerInstance> = earlier.workers.iter().map(|worker| worker.member).collect();
        for lease in last_of_hit.values() {
            // A revoked lease has no slot. The Hit then counts as new.
            if let Some(slot) = lease.slot
                && last_of_slot.get(&slot) == Some(&lease.key)
                && (is_recent(now, lease) || with_file.contains(&slot.0))
            {
                self.add(
                    lease.key,
                    Unconfirmed {
                        slot,
                        ttl: lease.ttl.max(TTL),
                        was_served: false,
                        holds_lease: true,
                    },
                );
            }
        }
        for worker in earlier.workers {
            for (number, state) in (1..).zip(&worker.slots) {
                if let Some(last) = &state.last {
                    self.read_slot(worker, number, last, last_of_hit.get(&last.key).copied());
                }
            }
        }
        // The slots of the other Hits were leased again later, so these Hits have ended.
        let leases = last_of_hit.into_values();
        leases
            .filter(|lease| lease.slot.is_some() && is_recent(now, lease) && self.slot_of(lease.key).is_none())
            .collect()
    }

    /// Compares a slot's newest Hit with the log's newest record for that Hit.
    fn read_slot(&mut self, worker: &WorkerState, number: u32, last: &LastHit, newest: Option<&LeaseRecord>) {
        let slot = (worker.member, number);
        let has_moved = last.started == 0 && newest.is_some_and(|lease| lease.slot != Some(slot));
        if has_moved && !is_planted(Bug::BelievesAnySlot) {
            self.superseded.insert(slot, (last.key, last.attach));
            return;
        }
        if !worker.alive || last.over.is_some() {
            return;
        }
        // Without a record in the log, two slots can name the same Hit. At most one of them has started a request.
        let holds_lease = last.started > 0 || newest.is_some();
        if holds_lease || self.slot_of(last.key).is_none() {
            let ttl = Duration::from_millis(last.ttl_ms.into()).max(TTL);
            self.add(
                last.key,
                Unconfirmed {
                    slot,
                    ttl,
                    was_served: true,
                    holds_lease,
                },
            );
        }
    }

    /// Whether an earlier broker moved this Hit away from this slot. The slot's report that nothing ran then says
    /// nothing about the Hit, which may have run on its next slot.
    pub(super) fn is_superseded(&self, slot: SlotKey, last: &LastHit) -> bool {
        last.started == 0 && self.superseded.get(&slot) == Some(&(last.key, last.attach))
    }

    /// The unregistered slot that this Hit may belong to.
    pub(super) fn slot_of(&self, hit: HitKey) -> Option<SlotKey> {
        self.unconfirmed.get(&hit).map(|unconfirmed| unconfirmed.slot)
    }

    /// Whether the records show that this unregistered slot has the Hit's latest lease.
    pub(super) fn holds_lease(&self, slot: SlotKey, hit: HitKey) -> bool {
        self.unconfirmed
            .get(&hit)
            .is_some_and(|lease| lease.slot == slot && lease.holds_lease)
    }

    /// Whether the records show that another unregistered slot has the Hit's latest lease.
    pub(super) fn is_leased_elsewhere(&self, slot: SlotKey, hit: HitKey) -> bool {
        self.unconfirmed
            .get(&hit)
            .is_some_and(|lease| lease.slot != slot && lease.holds_lease)
    }

    /// Records that a Hit has started over under this broker. Its earlier slot must not revoke the new lease (rule E4).
    pub(super) fn on_leased(&mut self, hit: HitKey) {
        self.remove(hit);
    }

    fn add(&mut self, hit: HitKey, lease: Unconfirmed) {
        self.remove(hit);
        self.unconfirmed.insert(hit, lease);
        self.by_slot.insert((lease.slot, hit));
    }

    fn remove(&mut self, hit: HitKey) -> Option<Unconfirmed> {
        let lease = self.unconfirmed.remove(&hit)?;
        self.by_slot.remove(&(lease.slot, hit));
        Some(lease)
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

    /// A Hit from before this time may have run in a worker whose state file the broker could not read.
    pub(super) const fn complete_since(&self) -> Moment {
        if self.is_complete {
            Moment::ZERO
        } else {
            self.started_at
        }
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

    /// Removes and returns the Hits of these slots, once it is known what happened to them.
    pub(super) fn resolve(&mut self, slots: RangeInclusive<SlotKey>) -> Vec<(HitKey, Unconfirmed)> {
        let hits = hits_of_slots(&self.by_slot, slots).into_iter();
        let resolved = hits.filter_map(|hit| Some((hit, self.remove(hit)?)));
        resolved.collect()
    }
}
