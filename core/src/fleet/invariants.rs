//! Checks the rules that connect the parts of a fleet, for tests.

use super::{Fleet, Position};

impl Fleet {
    /// Panics if the fleet is in a state that no order of events may lead to.
    pub(crate) fn check_invariants(&self) {
        self.all().for_each(Position::check_invariants);
        self.templates.check_invariants(self.rollout.latest().number);
        self.rollout.check_invariants();
        self.check_renewals();
        self.check_fallback();
        let may_shrink = self.policy().shrinking.is_some() && self.rollout.wants_servers();
        let is_watched = self.idle_check.due_at().is_some() || self.positions.iter().all(Position::is_asleep);
        ensure(
            !may_shrink || is_watched,
            "a position is awake, but no idle check is due",
            self,
        );
    }

    fn check_renewals(&self) {
        let renewed = self.rollout.renewed();
        if renewed.is_empty() {
            let is_wanted = self.all().any(|position| position.wakefulness.is_wanted());
            return ensure(!is_wanted, "a dismissed fleet wants a server", self);
        }
        ensure(
            renewed.len() == self.positions.len(),
            "a position lacks its entry",
            self,
        );
        let has_turn = self
            .rollout
            .turn()
            .is_none_or(|(index, first)| renewed[index] == Some(first));
        ensure(has_turn, "a position has the turn without being renewed", self);
        for server in self.summaries() {
            let is_latest = server.version == self.rollout.latest().number;
            let is_renewed = self.renewed_as(server.id).is_some();
            // A canary whose fallback was lost may still be finishing Hits of the latest version.
            let is_left_over = is_latest && self.canary.owns(server.id) && self.rollout.candidate().is_none();
            ensure(
                is_latest == is_renewed || is_left_over,
                "a server's id and version disagree",
                self,
            );
        }
    }

    fn check_fallback(&self) {
        let Some(fallback) = self.rollout.fallback() else {
            let is_wanted = self.canary.wakefulness.is_wanted();
            return ensure(!is_wanted, "the canary is wanted without a fallback", self);
        };
        let has_template = self.templates.usable(fallback.number).is_some();
        ensure(
            has_template || fallback.has_program,
            "the fallback has no template or program",
            self,
        );
        let is_apart = self.rollout.renewed().iter().all(Option::is_none);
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
            ("a dismissed fleet wants", |fleet| fleet.rollout.on_drain()),
            ("lacks its entry", |fleet| _ = fleet.positions.pop()),
            ("has the turn", |fleet| fleet.rollout.on_turn_taken(1, 3)),
            ("id and version disagree", |fleet| {
                fleet.rollout.on_position_renewed(1, 3);
            }),
            ("the canary is wanted", |fleet| {
                let old = fleet.positions[1].summaries().next().unwrap().version;
                let version = crate::fleet::Version {
                    number: old,
                    ..fleet.rollout.latest()
                };
                fleet.canary.renew(at(10), version, &mut Vec::new());
            }),
            ("no idle check is due", |fleet| fleet.idle_check.on_shrinking_ended()),
        ];
        assert_noticed(half_renewed, Fleet::check_invariants, corruptions);
    }

    #[test]
    fn corruption_of_a_fallback_is_noticed() {
        let corruptions: &[Corruption<Fleet>] = &[
            ("has no template", |fleet| {
                fleet.templates = crate::fleet::Templates::default();
            }),
            ("has left the fallback", |fleet| fleet.rollout.on_position_renewed(0, 9)),
        ];
        assert_noticed(beside_fallback, Fleet::check_invariants, corruptions);
    }
}
