//! How a position changes to another version. `versions.rs` decides when. Pure.

use super::{Parting, Position, State, Step};
use crate::fleet::{Action, Event, Policy, ServerId, Trial, Version};
use crate::protocol::Moment;

/// A canary's ids start here, far above those of any other position.
const CANARY_IDS: ServerId = 1 << 63;

/// A trial, and the servers in one position to which it applies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::fleet) struct ScopedTrial {
    /// The trial applies to this server and all newer ones.
    pub(super) first: ServerId,
    pub(super) trial: Trial,
}

impl ScopedTrial {
    /// Returns `None` if the position has no server of the new version, or if there is no trial.
    pub(in crate::fleet) fn new(first: Option<ServerId>, trial: Option<Trial>) -> Option<Self> {
        Some(Self {
            first: first?,
            trial: trial?,
        })
    }
}

impl Position {
    /// Creates the canary: an additional position with index 0 in a fleet of `count` positions.
    pub(in crate::fleet) fn canary(count: u64) -> Self {
        Self::new(CANARY_IDS.next_multiple_of(count), count)
    }

    /// Whether this id belongs to one of the position's servers, including removed ones.
    pub const fn owns(&self, id: ServerId) -> bool {
        (id >= CANARY_IDS) == (self.newest >= CANARY_IDS) && id % self.stride == self.newest % self.stride
    }

    pub(in crate::fleet) const fn policy(&self) -> Policy {
        self.policy
    }

    /// Sets the version for future servers.
    pub(in crate::fleet) const fn set_version(&mut self, version: Version) {
        self.version = version.number;
        self.policy = version.policy;
    }

    /// Adds a server for new Hits, because the program or address may have changed, and returns its id. A sleeping
    /// position uses up the id without starting a server.
    pub(in crate::fleet) fn renew(&mut self, now: Moment, version: Version, out: &mut Vec<Action>) -> ServerId {
        self.set_version(version);
        self.wakefulness.on_renewed(now, self.policy.shrinking);
        self.record.on_renewed();
        self.scoped_trial = None;
        if self.is_asleep() {
            let id = self.issue_id();
            self.record.on_asleep(id);
            return id;
        }
        self.add(now, out);
        self.newest
    }

    /// Replaces all servers immediately with one that starts at `start_at` and needs no trial. Returns its id.
    pub(in crate::fleet) fn restart(
        &mut self,
        now: Moment,
        version: Version,
        start_at: Moment,
        out: &mut Vec<Action>,
    ) -> ServerId {
        self.replace_older(now, ServerId::MAX, out);
        let id = self.renew(now, version, out);
        self.servers.entry(id).and_modify(|server| server.on_restart(start_at));
        id
    }

    /// Whether a server older than this one receives all new Hits.
    pub(in crate::fleet) fn serves_before(&self, id: ServerId) -> bool {
        let mut older = self.servers.range(..id);
        older.any(|(_, server)| matches!(server.state, State::Serving { .. }))
    }

    /// Whether a server older than this one can take another Hit.
    pub(in crate::fleet) fn has_room_before(&self, id: ServerId) -> bool {
        let mut older = self.servers.range(..id);
        older.any(|(_, server)| server.takes_hits() && server.open + server.unended + self.stuck < self.policy.slots)
    }

    /// Whether this server or a newer one has taken over all new Hits or passed its trial.
    pub(in crate::fleet) fn has_served_since(&self, first: ServerId) -> bool {
        self.record.has_served_since(first)
    }

    /// Updates the state of the trial, and which servers it applies to.
    pub(in crate::fleet) fn follow_trial(&mut self, now: Moment, trial: Option<ScopedTrial>, out: &mut Vec<Action>) {
        // If an old server started again, it could run the new program, without a trial.
        let first = trial.map_or(0, |trial| trial.first);
        for id in self.ids(|id, state| id < first && matches!(state, State::Waiting { .. })) {
            self.step(now, id, Step::Replaced, out);
        }
        let before = std::mem::replace(&mut self.scoped_trial, trial);
        if before == trial {
            return;
        }
        let Some(ScopedTrial { first, .. }) = before else {
            return;
        };
        let has_passed = trial.is_none() && !self.record.has_doubt();
        for (_, server) in self.servers.range_mut(first..) {
            server.on_trial_changed(now, has_passed);
        }
    }

    /// Whether the newest server accepts connections but has yet to prove itself.
    pub(in crate::fleet) fn is_on_trial(&self) -> bool {
        let newest = self.servers.get(&self.newest).filter(|server| !server.is_spare);
        newest.is_some_and(|server| matches!(server.state, State::Resting { .. } | State::Trying))
    }

    /// The number of the version that this server runs.
    pub fn version_of(&self, id: ServerId) -> Option<u64> {
        Some(self.servers.get(&id)?.version)
    }

    /// The version of the template from which this server is forked.
    pub(in crate::fleet) fn copy_of(&self, id: ServerId) -> Option<u64> {
        let server = self.servers.get(&id)?;
        server.is_copy.then_some(server.version)
    }

    pub(in crate::fleet) fn has_copy_of(&self, version: u64) -> bool {
        self.servers
            .values()
            .any(|server| server.is_copy && server.version == version)
    }

    /// Replaces a server that cannot start, because the template or the program of its version is gone.
    pub(in crate::fleet) fn abandon(&mut self, now: Moment, id: ServerId, out: &mut Vec<Action>) {
        self.step(now, id, Step::Replaced, out);
        self.replace(now, id, Parting::Ordinary, out);
    }

    /// Whether this server has had a Hit since its last start.
    pub fn has_had_hit(&self, id: ServerId) -> bool {
        self.servers.get(&id).is_some_and(|server| server.begun > 0)
    }

    /// Call this before the event takes effect. A server that fails after beginning a Hit counts as having started.
    pub(super) fn note_obstacle(&mut self, now: Moment, id: ServerId, event: Event) {
        if id != self.newest {
            return;
        }
        let Some(server) = self.servers.get(&id) else {
            return;
        };
        match event {
            Event::Works => self.record.on_newest_works(),
            Event::Stalled => self.record.on_newest_stalled(),
            Event::Failed | Event::Hung if self.is_in_use(id) && server.begun == 0 && !server.is_steady(now) => {
                self.record.on_newest_failed_to_start();
            }
            _ => {}
        }
    }
}
