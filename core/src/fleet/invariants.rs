//! Checks the rules that connect the parts of a fleet, for tests.

use super::trial::OldVersion;
use super::versions::StartAttempts;
use super::{Fleet, Position};

impl Fleet {
    /// Panics if the fleet is in a state that no order of events may lead to.
    pub(crate) fn check_invariants(&self) {
        self.all().for_each(Position::check_invariants);
        self.templates.check_invariants(self.latest.number);
        self.check_renewals();
        self.check_fallback();
        let may_shrink = self.policy().shrinking.is_some() && !self.renewed.is_empty();
        let is_watched = self.demand_state.look_at.is_some() || self.positions.iter().all(Position::is_asleep);
        ensure(
            !may_shrink || is_watched,
            "a position is awake, but no idle check is due",
            self,
        );
    }

    fn check_renewals(&self) {
        let renewed = &self.renewed;
        if renewed.is_empty() {
            let is_wanted = self.all().any(|position| position.wakefulness.is_wanted());
            return ensure(!is_wanted, "a dismissed fleet wants a server", self);
        }
        ensure(
            renewed.len() == self.positions.len(),
            "a position lacks its entry",
            self,
        );
        ensure(!self.has_given_up(), "a fleet that gave up still renews", self);
        let has_one_attempt = self.attempts == StartAttempts::One;
        ensure(!has_one_attempt || self.trial.is_none(), "an edit is on trial", self);
        let has_turn = self.turn.is_none_or(|(index, first)| renewed[index] == Some(first));
        ensure(has_turn, "a position has the turn without being renewed", self);
        for server in self.summaries() {
            let is_latest = server.version == self.latest.number;
            let is_renewed = self.renewed_as(server.id).is_some();
            // A canary whose fallback was lost may still be finishing Hits of the latest version.
            let is_left_over = is_latest && self.canary.owns(server.id) && self.candidate.is_none();
            ensure(
                is_latest == is_renewed || is_left_over,
                "a server's id and version disagree",
                self,
            );
        }
    }

    fn check_fallback(&self) {
        let Some(fallback) = self.fallback else {
            let is_wanted = self.canary.wakefulness.is_wanted();
            return ensure(!is_wanted, "the canary is wanted without a fallback", self);
        };
        let is_tried = self.trial.is_some_and(|trial| trial.old == OldVersion::Template);
        ensure(is_tried, "the trial does not know of the fallback", self);
        let has_template = self.templates.usable(fallback.number).is_some();
        ensure(has_template, "the fallback has no template", self);
        let is_apart = self.renewed.iter().all(Option::is_none);
        ensure(is_apart, "a position has left the fallback", self);
    }
}

/// Panics with the `fault` and the whole `state`, unless the rule holds.
#[track_caller]
pub(super) fn ensure(holds: bool, fault: &str, state: &dyn std::fmt::Debug) {
    assert!(holds, "{fault}: {state:#?}");
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::corruption::{Corruption, assert_noticed};
    use crate::fleet::tests::{at, beside_fallback, half_renewed};

    #[test]
    fn corruption_of_a_rollout_is_noticed() {
        let corruptions: &[Corruption<Fleet>] = &[
            ("a dismissed fleet wants", |fleet| fleet.renewed.clear()),
            ("lacks its entry", |fleet| _ = fleet.positions.pop()),
            ("gave up still renews", |fleet| fleet.attempts = StartAttempts::GivenUp),
            ("an edit is on trial", |fleet| fleet.attempts = StartAttempts::One),
            ("has the turn", |fleet| fleet.turn = Some((1, 3))),
            ("id and version disagree", |fleet| fleet.renewed[1] = Some(3)),
            ("the canary is wanted", |fleet| {
                let old = fleet.positions[1].summaries().next().unwrap().version;
                let version = crate::fleet::Version {
                    number: old,
                    ..fleet.latest
                };
                fleet.canary.renew(at(10), version, &mut Vec::new());
            }),
            ("no idle check is due", |fleet| {
                fleet.demand_state = crate::fleet::DemandState::default();
            }),
        ];
        assert_noticed(half_renewed, Fleet::check_invariants, corruptions);
    }

    #[test]
    fn corruption_of_a_fallback_is_noticed() {
        let corruptions: &[Corruption<Fleet>] = &[
            ("does not know of the fallback", |fleet| fleet.trial = None),
            ("has no template", |fleet| {
                fleet.templates = crate::fleet::Templates::default();
            }),
            ("has left the fallback", |fleet| fleet.renewed[0] = Some(9)),
        ];
        assert_noticed(beside_fallback, Fleet::check_invariants, corruptions);
    }
}
