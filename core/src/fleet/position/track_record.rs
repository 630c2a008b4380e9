//! What a position has learned from the successes and failures of its servers. Pure.

use std::time::Duration;

use crate::fleet::ServerId;

/// The pause before restarting after a failure. It doubles with each failure, up to the maximum.
const PAUSE_MIN: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(5);

/// Why a server has not started.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::fleet) enum Obstacle {
    /// It failed before its first Hit.
    Failure,
    /// See [`Event::Stalled`](crate::fleet::Event::Stalled).
    Stall,
}

/// Why a server that has neither exited nor hung needs a successor.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Parting {
    /// It is worn out, held or overdue, has a stuck Hit, has lost its template, has retired after a Hit, or gets its
    /// spare early.
    Ordinary,
    /// It retired without serving a Hit, so its successor may do the same.
    RetiredUnused,
}

/// How far a position trusts its next server, how long that server must wait for its start, and what is in its way.
///
/// Failures, doubt and the obstacle describe only the current attempt to run one version: a renewal or a sleep clears
/// all three. `served` never goes back, and in a sleeping position it is the newest id. The verdict on a reload relies
/// on the first rule, and a rollout on the second, because it renews a position only after the previous one has served.
/// If the obstacle of a broken version survived the next reload, `zhit reload` would call the repair refused before it
/// had even started. If sleep did not count as serving, a rollout would wait forever for a server that nothing starts.
#[derive(Debug, Default)]
pub(in crate::fleet) struct TrackRecord {
    /// The newest server that has taken over all new Hits or passed its trial.
    served: Option<ServerId>,
    /// Servers with this id or a higher one get one Hit at a time, until one of them replies.
    doubted: Option<ServerId>,
    /// The number of failures since a server last worked.
    failures: u32,
    /// Why the newest server has not started.
    obstacle: Option<Obstacle>,
}

impl TrackRecord {
    pub(super) const fn has_served(&self) -> bool {
        self.served.is_some()
    }

    pub(super) fn has_served_since(&self, first: ServerId) -> bool {
        self.served >= Some(first)
    }

    pub(super) const fn has_doubt(&self) -> bool {
        self.doubted.is_some()
    }

    /// Whether this server must reply once before it gets all Hits.
    pub(super) fn doubts(&self, id: ServerId) -> bool {
        self.doubted.is_some_and(|first| id >= first)
    }

    pub(super) const fn failures(&self) -> u32 {
        self.failures
    }

    pub(in crate::fleet) const fn obstacle(&self) -> Option<Obstacle> {
        self.obstacle
    }

    /// The pause before the next start.
    pub(super) fn pause(&self) -> Duration {
        match self.failures {
            0 => Duration::ZERO,
            failures => (PAUSE_MIN * 2_u32.pow((failures - 1).min(16))).min(PAUSE_MAX),
        }
    }

    /// The position was given a version to run, by a reload, an edit or a wake.
    pub(super) const fn on_renewed(&mut self) {
        self.doubted = None;
        self.failures = 0;
        self.obstacle = None;
    }

    /// The position has fallen asleep, or was renewed in its sleep and has used up the id `newest`.
    pub(super) const fn on_asleep(&mut self, newest: ServerId) {
        self.on_renewed();
        self.served = Some(newest);
    }

    /// This server has taken over all new Hits, or a Hit has succeeded on it. Outside a trial, any reply is a success.
    /// The failures still count, because the server may yet exit before it is steady.
    pub(super) fn on_proof(&mut self, id: ServerId) {
        self.served = self.served.max(Some(id));
        self.doubted.take_if(|first| id >= *first);
    }

    /// A server that was starting or in use has exited. `was_steady` means that it was serving, and had either done so
    /// for some time, sent several replies, or begun a request of the one Hit that it belongs to.
    pub(super) const fn on_failed(&mut self, was_steady: bool) {
        self.count_failure(was_steady);
    }

    /// The exit that was just counted turns out to be a request's fault. This applies only to a process that belongs to
    /// its Hit, and only without a trial or doubt.
    pub(super) const fn on_crash_excused(&mut self) {
        self.failures = 0;
    }

    /// A server in use has hung. `has_replied` covers the time since its last start.
    pub(super) const fn on_hung(&mut self, has_replied: bool) {
        self.count_failure(has_replied);
    }

    /// The server that hung was the newest of a wanted position, so its successors may hang too.
    pub(super) const fn on_newest_hung(&mut self, id: ServerId) {
        self.doubted = Some(id + 1);
    }

    /// A server in use has not replied for a whole grace period, in a wanted position without a trial or doubt.
    pub(super) const fn on_silent(&mut self, id: ServerId) {
        self.doubted = Some(id);
    }

    /// The newest server of a wanted position is about to get a successor.
    pub(super) fn on_successor_needed(&mut self, parting: Parting) {
        self.count_failure(parting == Parting::Ordinary);
    }

    /// The newest server accepts connections.
    pub(super) const fn on_newest_works(&mut self) {
        self.obstacle = None;
    }

    /// The newest server has been starting for too long.
    pub(super) const fn on_newest_stalled(&mut self) {
        self.obstacle = Some(Obstacle::Stall);
    }

    /// The newest server has exited or hung before it had a Hit, and before it was steady.
    pub(super) const fn on_newest_failed_to_start(&mut self) {
        self.obstacle = Some(Obstacle::Failure);
    }

    /// The old version has lost its template, so the trial has moved from the canary to the regular positions. Those
    /// that now start the new version inherit the canary's obstacle, so that the verdict stays as it is.
    pub(in crate::fleet) const fn on_trial_moved(&mut self, canary: &Self, starts_new_version: bool) {
        self.obstacle = if starts_new_version { canary.obstacle } else { None };
    }

    /// The end of a server that had worked begins the count again.
    const fn count_failure(&mut self, had_worked: bool) {
        self.failures = if had_worked { 0 } else { self.failures + 1 };
    }
}
