//! Decides which version each position runs. Each reload or edit begins a version. Pure.
//!
//! | the new version comes from | it begins in | meanwhile, the old version |
//! |---|---|---|
//! | a reload, and the old version has a template or a [kept program](super::programs) | the canary of the first position | is the *fallback*: all positions keep running it |
//! | any other reload, or one with `--stop-first` | the first position | has only its running servers: a start would load the new files |
//! | an edit ([`Fleet::restart`]) | all positions, without a trial | gets no more Hits |
//!
//! When a version passes its trial in the canary, the canary and the first position swap places. In both kinds of
//! reload, the other positions then follow one by one. If the fallback loses its template or program, the trial
//! continues as in the second row.

use super::position::ScopedTrial;
use super::rollout::{StartAttempts, Version};
use super::trial::OldVersion;
use super::{Action, Fleet, Policy, Position, ServerId};
use crate::protocol::Moment;

impl Fleet {
    /// Replaces the servers, because their program or address may have changed.
    pub fn renew(&mut self, now: Moment, policy: Policy, out: &mut Vec<Action>) {
        let has_predecessor = self.positions.iter().any(|position| position.has_served_since(0));
        let fallback = if has_predecessor {
            self.next_fallback(policy)
        } else {
            None
        };
        self.complete_fallback(now, fallback, out);
        self.rollout
            .on_reload(policy, self.positions.len(), has_predecessor, fallback);
        self.begin_version(now, out);
        if let Some(fallback) = fallback {
            self.positions
                .iter_mut()
                .for_each(|position| position.set_version(fallback));
            self.canary.wakefulness.on_canary_needed();
            let first = self.canary.renew(now, self.rollout.latest(), out);
            self.rollout.on_canary_renewed(first);
            self.wake_minimum(now, out);
            self.idle_check.on_servers_starting(now);
        } else {
            self.wake_for_version(now);
        }
        self.go_on_renewing(now, out);
    }

    /// Replaces all servers without a trial. The old ones get no Hit from now on, and the new ones start at `start_at`.
    /// If one of them fails before it has worked, the fleet [gives up](Self::has_given_up).
    pub fn restart(&mut self, now: Moment, policy: Policy, start_at: Moment, out: &mut Vec<Action>) {
        self.rollout.on_edit(policy, self.positions.len());
        self.begin_version(now, out);
        self.wake_for_version(now);
        for (index, position) in self.positions.iter_mut().enumerate() {
            let first = position.restart(now, self.rollout.latest(), start_at, out);
            self.rollout.on_position_renewed(index, first);
        }
    }

    fn begin_version(&mut self, now: Moment, out: &mut Vec<Action>) {
        self.templates.on_version_begun(self.rollout.latest().number);
        self.canary.leave(now, out);
    }

    /// The version whose template or program can serve during the trial of a version with this policy.
    fn next_fallback(&self, policy: Policy) -> Option<Version> {
        let is_sound = self
            .rollout
            .trial()
            .is_none_or(|trial| trial.old() == OldVersion::Gone && trial.is_spotless());
        let is_in_use = self.rollout.latest().has_worked && self.rollout.wants_servers();
        let mut version = self
            .rollout
            .fallback()
            .or((is_sound && is_in_use).then_some(self.rollout.latest()))?;
        // One sleep policy applies to the whole fleet.
        version.policy.shrinking = policy.shrinking;
        let can_start = version.has_program || self.templates.with_release(version.number).is_some();
        (can_start && !policy.stops_first).then_some(version)
    }

    /// If the latest version becomes the fallback, renews the positions that still await their turn. Otherwise they
    /// would run an even older version until another one passes its trial.
    fn complete_fallback(&mut self, now: Moment, fallback: Option<Version>, out: &mut Vec<Action>) {
        let Some(fallback) = fallback.filter(|fallback| fallback.number == self.rollout.latest().number) else {
            return;
        };
        for (position, first) in self.positions.iter_mut().zip(self.rollout.renewed()) {
            if first.is_none() {
                position.renew(now, fallback, out);
            }
        }
    }

    /// Ends the trial, because a Hit succeeded on the latest version.
    pub(super) fn pass_trial(&mut self, now: Moment, out: &mut Vec<Action>) {
        let was_in_canary = self.rollout.fallback().is_some();
        self.rollout.on_trial_passed();
        if was_in_canary {
            std::mem::swap(&mut self.positions[0], &mut self.canary);
            self.canary.leave(now, out);
        }
    }

    /// Handles the loss of the fallback's template or program, after which only its running servers are left.
    pub(super) fn end_fallback(&mut self, now: Moment, out: &mut Vec<Action>) {
        self.rollout.on_fallback_lost();
        self.canary.leave(now, out);
        self.wake_for_version(now);
        self.renew_positions(now, out);
        for (position, first) in self.positions.iter_mut().zip(self.rollout.renewed()) {
            let starts_new_version = first.is_some() && !position.is_asleep();
            position.record.on_trial_moved(&self.canary.record, starts_new_version);
        }
        self.go_on_renewing(now, out);
    }

    /// If this server runs the latest version, returns the first server of that version in its position.
    pub(super) fn renewed_as(&self, id: ServerId) -> Option<ServerId> {
        let first = *self.rollout.renewed().get(self.index_of(id))?;
        let first = if self.canary.owns(id) {
            self.rollout.candidate()
        } else {
            first
        };
        first.filter(|first| id >= *first)
    }

    /// The canary, which is in use only while there is a fallback version.
    pub(super) fn active_canary(&self) -> Option<&Position> {
        self.rollout.fallback().is_some().then_some(&self.canary)
    }

    /// The positions that start servers of the latest version.
    pub(super) fn renewed_positions(&self) -> impl Iterator<Item = &Position> {
        let all = self.positions.iter().zip(self.rollout.renewed());
        let renewed = all.filter_map(|(position, first)| first.and(Some(position)));
        renewed.chain(self.active_canary())
    }

    /// The positions in which a server of an older version gets the Hits.
    pub(super) fn old_positions(&self) -> impl Iterator<Item = &Position> {
        let all = self.positions.iter().zip(self.rollout.renewed());
        all.filter_map(|(position, first)| {
            position
                .serves_before(first.unwrap_or(ServerId::MAX))
                .then_some(position)
        })
    }

    /// Whether this server is on trial while the fallback keeps serving, so that no Hit depends on the server.
    pub fn has_fallback(&self, id: ServerId) -> bool {
        self.rollout.fallback().is_some() && self.canary.owns(id)
    }

    /// Makes the fleet keep retrying if a server is accepting Hits, or was doing so before it fell asleep. Returns
    /// whether that was the case.
    pub fn keep_trying(&mut self) -> bool {
        let is_serving = self.current().is_some() || (self.policy().shrinking.is_some() && self.is_renewed());
        if is_serving {
            self.rollout.on_told_to_keep_trying();
        }
        is_serving
    }

    /// Whether the fleet gives up if this server fails now.
    pub fn is_only_attempt(&self, id: ServerId) -> bool {
        let is_unproven = |first| !self.position(id).has_served_since(first);
        self.rollout.attempts() == StartAttempts::One && self.renewed_as(id).is_some_and(is_unproven)
    }

    /// Whether a server of the last [`restart`](Self::restart) failed without ever working. If so, none starts until
    /// the next restart.
    pub fn has_given_up(&self) -> bool {
        self.rollout.attempts() == StartAttempts::GivenUp
    }

    /// Whether all servers of the latest version have worked.
    pub fn is_renewed(&self) -> bool {
        let mut all = self.positions.iter().zip(self.rollout.renewed());
        self.rollout.wants_servers()
            && all.all(|(position, first)| first.is_some_and(|first| position.has_served_since(first)))
    }

    /// Renews the positions whose turn has come, and updates their view of the trial.
    pub(super) fn go_on_renewing(&mut self, now: Moment, out: &mut Vec<Action>) {
        if !self.rollout.wants_servers() {
            return;
        }
        if self.rollout.fallback().is_none() {
            self.renew_positions(now, out);
        }
        self.judge();
        let trial = self.rollout.trial().filter(|trial| trial.old() != OldVersion::Gone);
        self.canary
            .follow_trial(now, ScopedTrial::new(self.rollout.candidate(), trial), out);
        for (position, first) in self.positions.iter_mut().zip(self.rollout.renewed()) {
            position.follow_trial(now, ScopedTrial::new(*first, trial), out);
        }
    }

    /// Renews the next position once the previous one is serving. A position that is starting a process anyway switches
    /// immediately.
    fn renew_positions(&mut self, now: Moment, out: &mut Vec<Action>) {
        for index in 0..self.rollout.renewed().len() {
            if self.rollout.renewed()[index].is_some() {
                continue;
            }
            let is_starting = !self.positions[index].is_settled();
            let has_turn = self
                .rollout
                .turn()
                .is_none_or(|(last, id)| self.positions[last].has_served_since(id));
            if is_starting || has_turn {
                let id = self.positions[index].renew(now, self.rollout.latest(), out);
                self.rollout.on_position_renewed(index, id);
                if !is_starting {
                    self.rollout.on_turn_taken(index, id);
                }
            }
        }
    }
}
