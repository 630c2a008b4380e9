//! Records how far the latest version has replaced the older ones. `versions.rs` acts on it. Pure.

use super::interfaces::{Comparison, Difference, Interface, Interfaces};
use super::suspects::Suspects;
use super::trial::{Gate, OldVersion, Trial};
use super::{Event, Policy, ServerId};
use crate::protocol::Moment;
use crate::protocol::mutation::{Bug, is_planted};

/// The code and the settings of one reload or edit.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Version {
    /// Counts from 1.
    pub(super) number: u64,
    pub(super) policy: Policy,
    /// Whether any of its servers has accepted connections.
    pub(super) has_worked: bool,
    /// Whether the worker keeps its [program](super::programs) open.
    pub(super) has_program: bool,
}

/// What happens if the latest version does not start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum StartAttempts {
    /// The fleet keeps retrying.
    #[default]
    Unlimited,
    /// The fleet gives up.
    One,
    /// The only attempt failed, and the fleet gave up.
    GivenUp,
}

/// The latest version, its trial, and the positions that run it.
///
/// A server counts as one of the latest version if its id is at least the one recorded for its position. Each version
/// begins by forgetting all ids. While there is a fallback, there is also a trial, and only the canary has an id. The
/// fleet relies on this to decide whose events count in the trial, and the verdict to decide whose failures to report.
/// If an id survived a second reload, a late success on a server of the first would pass the second's trial, and a
/// version that has never served a Hit would replace every working server.
#[derive(Debug, Default)]
pub(super) struct Rollout {
    latest: Version,
    fallback: Option<Version>,
    candidate: Option<ServerId>,
    renewed: Vec<Option<ServerId>>,
    turn: Option<(usize, ServerId)>,
    trial: Option<Trial>,
    interfaces: Interfaces,
    suspects: Suspects,
    last_error: Option<String>,
    attempts: StartAttempts,
    is_failing: bool,
}

impl Rollout {
    pub(super) const fn latest(&self) -> Version {
        self.latest
    }

    /// The old version, while its template or its program keeps serving during a trial.
    pub(super) const fn fallback(&self) -> Option<Version> {
        self.fallback
    }

    /// The canary's first server of the latest version.
    pub(super) const fn candidate(&self) -> Option<ServerId> {
        self.candidate
    }

    /// Each position's first server of the latest version, or `None` if it has not been renewed yet. Empty if no server
    /// is wanted.
    pub(super) fn renewed(&self) -> &[Option<ServerId>] {
        &self.renewed
    }

    /// Whether a version has begun, and the fleet has not drained, left or given up since.
    pub(super) const fn wants_servers(&self) -> bool {
        !self.renewed.is_empty()
    }

    /// The position that was most recently allowed to upgrade, and its first server on that version.
    pub(super) const fn turn(&self) -> Option<(usize, ServerId)> {
        self.turn
    }

    /// `None` once a Hit has succeeded on the latest version, or if that version needs no trial.
    pub(super) const fn trial(&self) -> Option<Trial> {
        self.trial
    }

    pub(super) const fn interfaces(&self) -> &Interfaces {
        &self.interfaces
    }

    /// Empty unless there is a trial.
    pub(super) const fn suspects(&self) -> &Suspects {
        &self.suspects
    }

    /// Whether a Hit that succeeds on the latest version ends its trial.
    pub(super) fn may_pass(&self) -> bool {
        let is_barred = |trial: Trial| trial.old() != OldVersion::Gone && self.interfaces.gate() != Gate::Open;
        !self.trial.is_some_and(is_barred) && (self.suspects.is_empty() || is_planted(Bug::PassesOnOtherMethod))
    }

    /// The error with which the latest version has last failed a Hit of its trial.
    pub(super) fn last_error(&self) -> Option<&str> {
        self.last_error.as_deref()
    }

    pub(super) const fn attempts(&self) -> StartAttempts {
        self.attempts
    }

    /// Whether a refused version was the only one left, and no Hit has succeeded since. A reload does not clear this,
    /// because its version may be just as broken. A success on an older server clears it only until the next verdict.
    pub(super) const fn is_failing(&self) -> bool {
        self.is_failing
    }

    /// A reload begins a version. It needs a trial if any server has served before it. `fallback` is the version whose
    /// template or program can serve meanwhile.
    pub(super) fn on_reload(
        &mut self,
        policy: Policy,
        positions: usize,
        has_predecessor: bool,
        fallback: Option<Version>,
    ) {
        let old = match fallback {
            Some(version) if version.has_program => OldVersion::Program,
            Some(_) => OldVersion::Template,
            None => OldVersion::Servers,
        };
        self.end_version();
        self.fallback = fallback;
        self.trial = has_predecessor.then(|| Trial::after(self.trial, old));
        self.attempts = StartAttempts::Unlimited;
        self.begin_version(policy, positions);
    }

    /// An edit begins a version, which has no trial and only one attempt to start.
    pub(super) fn on_edit(&mut self, policy: Policy, positions: usize) {
        self.end_version();
        self.fallback = None;
        self.trial = None;
        self.attempts = StartAttempts::One;
        self.is_failing = false;
        self.begin_version(policy, positions);
    }

    fn end_version(&mut self) {
        let has_served = self.trial.is_none_or(|trial| trial.old() == OldVersion::Gone);
        self.interfaces.on_next_version(has_served);
        self.suspects = Suspects::default();
    }

    fn begin_version(&mut self, policy: Policy, positions: usize) {
        self.latest = Version {
            number: self.latest.number + 1,
            policy,
            has_worked: false,
            has_program: false,
        };
        self.last_error = None;
        self.candidate = None;
        self.renewed = vec![None; positions];
        self.turn = None;
    }

    /// A reload with a fallback has given the canary its first server.
    pub(super) const fn on_canary_renewed(&mut self, first: ServerId) {
        self.candidate = Some(first);
    }

    /// A position has switched to the latest version: after an edit, or without a fallback when its turn had come or it
    /// had no settled server to lose.
    pub(super) fn on_position_renewed(&mut self, index: usize, first: ServerId) {
        self.renewed[index] = Some(first);
    }

    /// The position that has just switched had a settled server. The next such position waits until this one serves.
    pub(super) const fn on_turn_taken(&mut self, index: usize, first: ServerId) {
        self.turn = Some((index, first));
    }

    /// A server of the latest version has begun to accept connections.
    pub(super) const fn on_latest_works(&mut self) {
        self.latest.has_worked = true;
    }

    /// The worker has opened the program of the latest version.
    pub(super) const fn on_program_kept(&mut self) {
        self.latest.has_program = true;
    }

    /// The program of the latest version is of no more use, or its pool is asleep.
    pub(super) const fn on_program_released(&mut self) {
        self.latest.has_program = false;
    }

    /// The reload that began the latest version had `--allow-breaking`.
    pub(super) const fn on_breaking_allowed(&mut self) {
        self.interfaces.allow_breaking();
    }

    /// A server of the latest version has handed over this list.
    pub(super) fn on_listed(&mut self, list: Option<Interface>) -> Option<Comparison> {
        let comparison = self
            .interfaces
            .on_listed(self.latest.number, list, self.trial.is_some());
        self.update_gate();
        comparison
    }

    /// Returns false if the result is outdated.
    pub(super) fn on_compared(&mut self, comparison: &Comparison, difference: &Difference) -> bool {
        let is_current = self.interfaces.on_compared(self.latest.number, comparison, difference);
        self.update_gate();
        is_current
    }

    fn update_gate(&mut self) {
        if let Some(trial) = &mut self.trial {
            trial.set_gate(self.interfaces.gate());
        }
    }

    /// A server of the latest version has crashed or hung in this method.
    pub(super) fn on_latest_fault(&mut self, id: ServerId, method: String) {
        if self.trial.is_some_and(|trial| !trial.excuses(id)) {
            self.suspects.on_fault(id, method);
        }
    }

    /// These methods have returned on a server of the latest version.
    pub(super) fn on_latest_returned(&mut self, methods: &[String]) {
        if let Some(trial) = &mut self.trial {
            for method in methods {
                trial.forgive(self.suspects.on_returned(method));
            }
        }
    }

    /// A Hit on the latest version is ending with this error.
    pub(super) fn on_latest_error(&mut self, error: String) {
        if self.trial.is_some_and(Trial::is_counting) {
            self.last_error = Some(error);
        }
    }

    /// A Hit has begun on a server of the latest version.
    pub(super) fn on_latest_claimed(&mut self, now: Moment) {
        if let Some(trial) = &mut self.trial {
            trial.on_hit(now + self.latest.policy.grace);
        }
    }

    /// Something has happened to a server of the latest version. Only a trial takes note of it.
    pub(super) fn on_latest_event(&mut self, now: Moment, id: ServerId, event: Event, is_news: bool) {
        if let Some(trial) = &mut self.trial {
            let losses = trial.losses();
            trial.on(now, id, event, is_news);
            if trial.losses() > losses {
                self.suspects.on_loss(id);
            }
        }
    }

    /// A Hit has succeeded on a server of any version.
    pub(super) const fn on_hit_succeeded(&mut self) {
        self.is_failing = false;
    }

    /// A Hit has succeeded on the version on trial. If that was in the canary, the canary becomes the first position.
    pub(super) fn on_trial_passed(&mut self) {
        self.trial = None;
        self.suspects = Suspects::default();
        if let (Some(_), Some(first)) = (self.fallback.take(), self.candidate.take()) {
            self.on_position_renewed(0, first);
            self.on_turn_taken(0, first);
        }
    }

    /// The fallback's template has broken or exited, or its program is of no more use.
    pub(super) const fn on_fallback_lost(&mut self) {
        self.fallback = None;
        if let Some(trial) = &mut self.trial {
            trial.on_fallback_lost();
        }
    }

    /// The fleet has looked at its servers, as it does after every event of a trial. Records the conclusions that must
    /// persist after the condition that led to them has passed.
    pub(super) fn on_judged(&mut self, has_old_servers: bool, cannot_start: bool) {
        let Some(trial) = &mut self.trial else { return };
        if trial.old() == OldVersion::Servers && !has_old_servers {
            trial.on_old_servers_gone();
        }
        if cannot_start {
            trial.on_failed_start();
        }
        self.is_failing |= trial.old() == OldVersion::Gone && trial.is_refused() && !trial.has_served();
    }

    /// The worker has asked for further attempts, and a server takes Hits or did so before it fell asleep.
    pub(super) const fn on_told_to_keep_trying(&mut self) {
        self.attempts = StartAttempts::Unlimited;
    }

    /// A server with only one attempt has failed or hung before its position had served.
    pub(super) fn on_gave_up(&mut self) {
        self.attempts = StartAttempts::GivenUp;
        self.renewed.clear();
    }

    /// The worker has stopped accepting Hits.
    pub(super) fn on_drain(&mut self) {
        self.fallback = None;
        self.latest.has_program = false;
        self.renewed.clear();
    }

    /// The worker is exiting, or its handler is no longer a server.
    pub(super) fn on_leave(&mut self) {
        self.on_drain();
        self.interfaces = Interfaces::default();
        self.is_failing = false;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::corruption::{Corruption, assert_noticed};
    use crate::fleet::invariants::ensure;
    use crate::fleet::tests::beside_fallback;

    impl Rollout {
        pub(in crate::fleet) fn check_invariants(&self) {
            let has_given_up = self.attempts == StartAttempts::GivenUp;
            ensure(
                !has_given_up || !self.wants_servers(),
                "a fleet that gave up still renews",
                self,
            );
            let has_one_attempt = self.attempts == StartAttempts::One;
            ensure(!has_one_attempt || self.trial.is_none(), "an edit is on trial", self);
            let is_tried = self.trial.is_some_and(|trial| trial.old().is_fallback());
            ensure(
                self.fallback.is_none() || is_tried,
                "the trial does not know of the fallback",
                self,
            );
        }
    }

    #[test]
    fn corruption_is_noticed() {
        let corruptions: &[Corruption<Rollout>] = &[
            ("gave up still renews", |rollout| {
                rollout.attempts = StartAttempts::GivenUp;
            }),
            ("an edit is on trial", |rollout| rollout.attempts = StartAttempts::One),
            ("does not know of the fallback", |rollout| rollout.trial = None),
        ];
        assert_noticed(|| beside_fallback().rollout, Rollout::check_invariants, corruptions);
    }
}
