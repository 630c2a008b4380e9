//! The rules between the fields of a registration, for tests.

use super::{Registration, Stage};

impl Registration {
    pub(in crate::slot) fn check_invariants(&self) {
        let id = self.me.slot;
        if self.register_at.is_none() {
            // Nothing else would make the slot send REGISTER.
            assert!(
                self.broker.is_some(),
                "Registration::register_at is unset, but {id:?} has no broker"
            );
            assert_eq!(self.reported, self.me.readiness, "Registration::reported of {id:?}");
        }
        assert!(
            self.broker.is_some() || !matches!(self.stage, Stage::Deregistering(_)),
            "Registration::stage of {id:?} awaits a broker that it never had"
        );
    }

    /// A slot gets Hits only from a broker, and deregisters only after its last one.
    pub(in crate::slot) const fn may_have_hit(&self) -> bool {
        self.broker.is_some() && matches!(self.stage, Stage::Serving | Stage::Draining)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::corruption::{Corruption, assert_noticed};
    use crate::protocol::Moment;
    use crate::protocol::message::Readiness;
    use crate::slot::tests::running_slot;

    #[test]
    fn corruption_is_noticed() {
        let corruptions: &[Corruption<Registration>] = &[
            ("Registration::register_at", |it| it.broker = None),
            ("Registration::reported", |it| it.reported = Readiness::Ready),
            ("Registration::stage", |it| {
                it.broker = None;
                it.register_at = Some(Moment::ZERO);
                it.stage = Stage::Deregistering(Moment::ZERO);
            }),
        ];
        assert_noticed(
            || running_slot().registration,
            Registration::check_invariants,
            corruptions,
        );
    }
}
