//! Decides which version each position runs. Each reload or edit begins a version. Pure.
//!
//! | the new version comes from | it begins in | meanwhile, the old version |
//! |---|---|---|
//! | a reload, and the old version has a template | the canary of the first position | is the *fallback*: all positions keep running it |
//! | any other reload, or one with `--stop-first` | the first position | has only its running servers: a start would load the new files |
//! | an edit ([`Fleet::restart`]) | all positions, without a trial | gets no more Hits |
//!
//! When a version passes its trial in the canary, the canary and the first position swap places. In both kinds of
//! reload, the other positions then follow one by one. If the fallback loses its template, the trial continues as in
//! the second row.

use super::position::ScopedTrial;
use super::trial::{OldVersion, Trial};
use super::{Action, Fleet, Policy, Position, ServerId};
use crate::protocol::Moment;

/// The code and the settings of one reload or edit.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Version {
    /// Counts from 1.
    pub(super) number: u64,
    pub(super) policy: Policy,
    /// Whether any of its servers has accepted connections.
    pub(super) has_worked: bool,
}

/// What happens if the latest version does not start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum StartAttempts {
    /// The fleet keeps retrying.
    Unlimited,
    /// The fleet gives up.
    One,
    /// The only attempt failed, and the fleet gave up.
    GivenUp,
}

impl Fleet {
    /// Replaces the servers, because their program or address may have changed.
    pub fn renew(&mut self, now: Moment, policy: Policy, out: &mut Vec<Action>) {
        let has_predecessor = self.positions.iter().any(|position| position.has_served_since(0));
        self.fallback = if has_predecessor {
            self.next_fallback(policy)
        } else {
            None
        };
        self.complete_fallback(now, out);
        let old = if self.fallback.is_some() {
            OldVersion::Template
        } else {
            OldVersion::Servers
        };
        self.trial = has_predecessor.then(|| Trial::after(self.trial, old));
        self.begin_version(now, policy, StartAttempts::Unlimited, out);
        self.renewed = vec![None; self.positions.len()];
        if let Some(fallback) = self.fallback {
            self.positions
                .iter_mut()
                .for_each(|position| position.set_version(fallback));
            self.canary.wakefulness.on_canary_needed();
            self.candidate = Some(self.canary.renew(now, self.latest, out));
            self.wake_minimum(now, out);
            self.demand_state.look_at = Some(now);
        } else {
            self.wake_for_version(now);
        }
        self.go_on_renewing(now, out);
    }

    /// Replaces all servers without a trial. The old ones get no Hit from now on, and the new ones start at `start_at`.
    /// If one of them fails before it has worked, the fleet [gives up](Self::has_given_up).
    pub fn restart(&mut self, now: Moment, policy: Policy, start_at: Moment, out: &mut Vec<Action>) {
        self.fallback = None;
        self.trial = None;
        self.is_failing = false;
        self.begin_version(now, policy, StartAttempts::One, out);
        self.wake_for_version(now);
        let restart = |position: &mut Position| Some(position.restart(now, self.latest, start_at, out));
        self.renewed = self.positions.iter_mut().map(restart).collect();
    }

    fn begin_version(&mut self, now: Moment, policy: Policy, attempts: StartAttempts, out: &mut Vec<Action>) {
        self.latest = Version {
            number: self.latest.number + 1,
            policy,
            has_worked: false,
        };
        self.templates.wanted = Some(self.latest.number);
        self.turn = None;
        self.candidate = None;
        self.attempts = attempts;
        self.canary.leave(now, out);
    }

    /// The version whose template can serve during the trial of a version with this policy.
    fn next_fallback(&self, policy: Policy) -> Option<Version> {
        let is_sound = self
            .trial
            .is_none_or(|trial| trial.old == OldVersion::Gone && trial.is_spotless());
        let is_in_use = self.latest.has_worked && !self.renewed.is_empty();
        let mut version = self.fallback.or((is_sound && is_in_use).then_some(self.latest))?;
        // One sleep policy applies to the whole fleet.
        version.policy.shrinking = policy.shrinking;
        let has_template = self.templates.usable(version.number).is_some();
        (has_template && !policy.stops_first).then_some(version)
    }

    /// If the latest version becomes the fallback, renews the positions that still await their turn. Otherwise they
    /// would run an even older version until another one passes its trial.
    fn complete_fallback(&mut self, now: Moment, out: &mut Vec<Action>) {
        let Some(fallback) = self.fallback.filter(|fallback| fallback.number == self.latest.number) else {
            return;
        };
        for (position, first) in self.positions.iter_mut().zip(&self.renewed) {
            if first.is_none() {
                position.renew(now, fallback, out);
            }
        }
    }

    /// Ends the trial, because a Hit succeeded on the latest version.
    pub(super) fn pass_trial(&mut self, now: Moment, out: &mut Vec<Action>) {
        self.trial = None;
        if let (Some(_), Some(first)) = (self.fallback.take(), self.candidate.take()) {
            std::mem::swap(&mut self.positions[0], &mut self.canary);
            self.renewed[0] = Some(first);
            self.turn = Some((0, first));
            self.canary.leave(now, out);
        }
    }

    /// Handles the loss of the fallback's template, after which only its running servers are left.
    pub(super) fn end_fallback(&mut self, now: Moment, out: &mut Vec<Action>) {
        self.fallback = None;
        if let Some(trial) = &mut self.trial {
            trial.old = OldVersion::Servers;
        }
        self.canary.leave(now, out);
        self.wake_for_version(now);
        self.renew_positions(now, out);
        for (position, first) in self.positions.iter_mut().zip(&self.renewed) {
            let starts_new_version = first.is_some() && !position.is_asleep();
            position.record.on_trial_moved(&self.canary.record, starts_new_version);
        }
        self.go_on_renewing(now, out);
    }

    /// If this server runs the latest version, returns the first server of that version in its position.
    pub(super) fn renewed_as(&self, id: ServerId) -> Option<ServerId> {
        let first = *self.renewed.get(self.index_of(id))?;
        let first = if self.canary.owns(id) { self.candidate } else { first };
        first.filter(|first| id >= *first)
    }

    /// The canary, which is in use only while there is a fallback version.
    pub(super) fn active_canary(&self) -> Option<&Position> {
        self.fallback.is_some().then_some(&self.canary)
    }

    /// The positions that start servers of the latest version.
    pub(super) fn renewed_positions(&self) -> impl Iterator<Item = &Position> {
        let all = self.positions.iter().zip(&self.renewed);
        let renewed = all.filter_map(|(position, first)| first.and(Some(position)));
        renewed.chain(self.active_canary())
    }

    /// The positions in which a server of an older version gets the Hits.
    pub(super) fn old_positions(&self) -> impl Iterator<Item = &Position> {
        let all = self.positions.iter().zip(&self.renewed);
        all.filter_map(|(position, first)| {
            position
                .serves_before(first.unwrap_or(ServerId::MAX))
                .then_some(position)
        })
    }

    /// Whether this server is on trial while the old template keeps serving, so that no Hit depends on the server.
    pub fn has_fallback(&self, id: ServerId) -> bool {
        self.fallback.is_some() && self.canary.owns(id)
    }

    /// Makes the fleet keep retrying if a server is accepting Hits, or was doing so before it fell asleep. Returns
    /// whether that was the case.
    pub fn keep_trying(&mut self) -> bool {
        let is_serving = self.current().is_some() || (self.latest.policy.shrinking.is_some() && self.is_renewed());
        if is_serving {
            self.attempts = StartAttempts::Unlimited;
        }
        is_serving
    }

    /// Whether the fleet gives up if this server fails now.
    pub fn is_only_attempt(&self, id: ServerId) -> bool {
        let is_unproven = |first| !self.position(id).has_served_since(first);
        self.attempts == StartAttempts::One && self.renewed_as(id).is_some_and(is_unproven)
    }

    /// Whether a server of the last [`restart`](Self::restart) failed without ever working. If so, none starts until
    /// the next restart.
    pub fn has_given_up(&self) -> bool {
        self.attempts == StartAttempts::GivenUp
    }

    /// Whether all servers of the latest version have worked.
    pub fn is_renewed(&self) -> bool {
        let mut all = self.positions.iter().zip(&self.renewed);
        !self.renewed.is_empty()
            && all.all(|(position, first)| first.is_some_and(|first| position.has_served_since(first)))
    }

    /// Renews the positions whose turn has come, and updates their view of the trial.
    pub(super) fn go_on_renewing(&mut self, now: Moment, out: &mut Vec<Action>) {
        if self.renewed.is_empty() {
            return;
        }
        if self.fallback.is_none() {
            self.renew_positions(now, out);
        }
        self.judge();
        let trial = self.trial.filter(|trial| trial.old != OldVersion::Gone);
        self.canary
            .follow_trial(now, ScopedTrial::new(self.candidate, trial), out);
        for (position, first) in self.positions.iter_mut().zip(&self.renewed) {
            position.follow_trial(now, ScopedTrial::new(*first, trial), out);
        }
    }

    /// Renews the next position once the previous one is serving. A position that is starting a process anyway switches
    /// immediately.
    fn renew_positions(&mut self, now: Moment, out: &mut Vec<Action>) {
        for (index, first) in self.renewed.iter_mut().enumerate().filter(|(_, first)| first.is_none()) {
            let is_starting = !self.positions[index].is_settled();
            let has_turn = self
                .turn
                .is_none_or(|(last, id)| self.positions[last].has_served_since(id));
            if is_starting || has_turn {
                let id = self.positions[index].renew(now, self.latest, out);
                *first = Some(id);
                if !is_starting {
                    self.turn = Some((index, id));
                }
            }
        }
    }
}
