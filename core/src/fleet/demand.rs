//! Lets positions sleep and wake (`--min-processes`). A sleeping position has no server that takes Hits, and starts
//! none. Pure.
//!
//! | a position | when |
//! |---|---|
//! | wakes | the broker orders it for a waiting Hit; the fleet is below its minimum; a new version finds all positions asleep |
//! | falls asleep | it has had no Hit for `--shrink-after`, and the minimum of other positions works |
//! | stops trying to start | another position falls asleep; or it has failed for [`FAILING_MAX`], and the minimum of others works |
//!
//! Two situations suspend these rules. While a position is failing to start, no other wakes, because it would probably
//! fail too. While old servers run beside a new version on trial, no position wakes; and if that version cannot start
//! or has failed a Hit, none falls asleep either, because any later start would run the new program.
//!
//! If the old version has a template, its positions sleep and wake as usual. The server on trial then falls asleep last
//! and wakes first, so that it gets its Hit even in a quiet pool. The same holds for a kept program, except that its
//! servers stay awake once the new version has failed.

use std::time::Duration;

use super::trial::OldVersion;
use super::{Action, Fleet, Position, ServerId, Trial, VersionStatus};
use crate::protocol::Moment;
use crate::protocol::message::Demand;

/// A position that cannot start stops trying after this time, or after `--shrink-after` if that is longer. It wakes
/// again on demand.
pub(super) const FAILING_MAX: Duration = Duration::from_secs(60);

/// The minimum time between checks for idle positions, unless a deadline requires one sooner.
const LOOK_PAUSE_MIN: Duration = Duration::from_millis(10);

/// How far and when a fleet shrinks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Shrinking {
    /// The number of positions that stay awake.
    pub minimum: u32,
    /// A position falls asleep after this time without a Hit.
    pub after: Duration,
}

/// What the broker has ordered.
///
/// `wakes` is the highest total that an order has named, whether or not the fleet could follow it. The broker subtracts
/// it from its own total to learn how many orders are still on their way. If an order that could not be followed were
/// not counted, the broker would keep waiting for that server, and order no other.
#[derive(Debug, Default)]
pub(super) struct DemandState {
    /// Number of wakes that brokers have ordered.
    wakes: u32,
}

impl Fleet {
    /// How many positions stay awake.
    pub(super) fn minimum(&self) -> usize {
        let all = self.positions.len();
        let shrinking = self.policy().shrinking;
        shrinking.map_or(all, |shrinking| all.min(shrinking.minimum as usize))
    }

    fn count(&self, fits: impl Fn(&Position) -> bool) -> usize {
        self.positions.iter().filter(|position| fits(position)).count()
    }

    /// Ensures that at least one position starts a new version, so that a broken one is noticed immediately.
    pub(super) fn wake_for_version(&mut self, now: Moment) {
        let shrinks = self.policy().shrinking.is_some();
        for position in self
            .positions
            .iter_mut()
            .filter(|position| shrinks && position.is_unused())
        {
            position.wakefulness.on_found_unused();
        }
        let missing = (self.minimum().max(1)).saturating_sub(self.count(|position| !position.is_asleep()));
        let sleepers = self.positions.iter_mut().filter(|position| position.is_asleep());
        sleepers
            .take(missing)
            .for_each(|position| position.wakefulness.on_woken(now));
        if shrinks {
            self.idle_check.on_servers_starting(now);
        } else {
            self.idle_check.on_shrinking_ended();
        }
    }

    /// Called just before a server is marked as working. If it is the first server of a new version and the pool is
    /// asleep, it takes the next Hit without resting first. Otherwise that Hit would wake the old version.
    pub(super) fn offer_to_sleeping_pool(&mut self, id: ServerId) {
        let is_first = self.has_fallback(id) && self.canary.is_starting(id) && !self.rollout.latest().has_worked;
        if is_first && self.positions.iter().all(Position::is_asleep) {
            self.canary.wakefulness.on_canary_ready_alone();
        }
    }

    /// Whether a sleeping position may start a server now.
    fn may_wake(&self) -> bool {
        let has_old_version = self
            .rollout
            .trial()
            .is_some_and(|trial| trial.old() == OldVersion::Servers);
        self.rollout.wants_servers() && !has_old_version && !self.positions.iter().any(Position::is_failing)
    }

    /// Wakes the first sleeping position. Returns whether it could.
    fn wake(&mut self, now: Moment, out: &mut Vec<Action>) -> bool {
        let may_wake = self.may_wake();
        let canary = self
            .rollout
            .fallback()
            .and(Some((&mut self.canary, self.rollout.latest())));
        let version = self.rollout.fallback().unwrap_or(self.rollout.latest());
        let mut all = canary
            .into_iter()
            .chain(self.positions.iter_mut().map(|position| (position, version)));
        let Some((position, version)) = all.find(|(position, _)| may_wake && position.is_asleep()) else {
            return false;
        };
        position.wakefulness.on_woken(now);
        position.renew(now, version, out);
        self.idle_check.on_servers_starting(now);
        true
    }

    /// Handles the total number of wakes that the broker has ordered since the worker started. A repeated order changes
    /// nothing. If an order cannot be followed, the broker finds out from the next [`demand`](Self::demand).
    pub fn on_wakes(&mut self, now: Moment, wakes: u32, out: &mut Vec<Action>) {
        let new = wakes.saturating_sub(self.demand_state.wakes);
        self.demand_state.wakes += new;
        for _ in 0..new {
            if !self.wake(now, out) {
                break;
            }
        }
    }

    /// Wakes a position for a Hit whose server disappeared before the Hit began. No broker would order this, because
    /// the Hit is waiting in its slot rather than in a queue.
    pub fn wake_if_all_sleep(&mut self, now: Moment, out: &mut Vec<Action>) {
        if self.positions.iter().all(Position::is_asleep) {
            self.wake(now, out);
        }
    }

    pub(super) fn wake_minimum(&mut self, now: Moment, out: &mut Vec<Action>) {
        while self.count(|position| !position.is_asleep()) < self.minimum() && self.wake(now, out) {}
    }

    /// Keeps the minimum number of positions awake, and puts idle ones to sleep, starting with the last.
    pub(super) fn follow_demand(&mut self, now: Moment, out: &mut Vec<Action>) {
        let after = match self.policy().shrinking {
            Some(shrinking) if self.rollout.wants_servers() => shrinking.after,
            _ => return self.idle_check.on_shrinking_ended(),
        };
        self.wake_minimum(now, out);
        let keeps_old_servers = match self.rollout.trial() {
            Some(trial) if trial.needs_old_servers() => true,
            Some(trial) => trial.old().may_be_irreplaceable() && self.version_status() == VersionStatus::CannotStart,
            None => false,
        };
        if !keeps_old_servers {
            self.shrink(now, out);
        }
        if self.idle_check.due_at().is_some_and(|at| at <= now) {
            let next = self.next_idle_check(now, after.max(LOOK_PAUSE_MIN));
            self.idle_check.on_checked(next);
        }
    }

    /// When the next position may be ready to sleep, or `None` if all are asleep. A position that has stayed awake past
    /// its time is checked again after `pause`.
    fn next_idle_check(&self, now: Moment, pause: Duration) -> Option<Moment> {
        let all = self.positions.iter().chain(self.active_canary());
        let awake = all.filter(|position| !position.is_asleep());
        let checks = awake.map(|position| {
            let awake_until = position.wakefulness.awake_until();
            if awake_until > now { awake_until } else { now + pause }
        });
        checks.min()
    }

    fn shrink(&mut self, now: Moment, out: &mut Vec<Action>) {
        let minimum = self.minimum();
        let mut working = self.count(|position| position.current().is_some());
        let mut has_shrunk = false;
        for position in self.positions.iter_mut().rev() {
            if working > minimum && position.wakefulness.awake_until() <= now && position.is_idle() {
                position.sleep(now, out);
                working -= 1;
                has_shrunk = true;
            }
        }
        for position in self
            .positions
            .iter_mut()
            .filter(|one| one.is_failing() && one.is_unclaimed())
        {
            // If no server works, the pool is broken, and must not look like a sleeping one.
            let gives_up_at = position.wakefulness.awake_until() + FAILING_MAX;
            if has_shrunk || (working >= minimum.max(1) && gives_up_at <= now) {
                position.sleep(now, out);
            }
        }
        let is_quiet =
            self.positions.iter().all(Position::is_asleep) && self.rollout.trial().is_some_and(Trial::is_spotless);
        if is_quiet && self.canary.wakefulness.awake_until() <= now && self.canary.is_idle() {
            self.canary.sleep(now, out);
        }
    }

    /// The counts that the broker uses to decide on wakes, or `None` if the fleet never shrinks.
    pub fn demand(&self) -> Option<Demand> {
        let minimum = self.policy().shrinking?.minimum;
        let asleep = self.count(Position::is_asleep) as u32;
        let all = self.positions.iter().chain(self.active_canary());
        // A server on trial takes a single Hit.
        let of_canary = self.canary.open_hits() + self.canary.places().min(1);
        Some(Demand {
            processes: self.positions.len() as u32,
            running: self.count(Position::runs) as u32,
            waking: all
                .filter(|position| position.wakefulness.is_waking() && !position.is_failing())
                .count() as u32,
            asleep,
            wakeable: if self.may_wake() { asleep } else { 0 },
            minimum,
            share: self.policy().slots,
            places: self.positions.iter().map(Position::hits_without_waking).sum::<u32>() + of_canary,
            wakes: self.demand_state.wakes,
        })
    }
}
