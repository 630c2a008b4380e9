//! Lets tests check the rules between the parts of a session.

use super::opens::Step;
use super::phase::{Asking, Phase};
use super::{Leave, Session};
use crate::protocol::Attach;
use crate::protocol::mutation::is_any_planted;

impl Session {
    /// Checks that the phase, the numbers and the slot's last OPENED agree. Only tests call this.
    ///
    /// It does nothing while a bug is planted, because a mutation test must fail on a broken promise.
    ///
    /// # Panics
    ///
    /// If they do not.
    pub fn check_invariants(&self) {
        if is_any_planted() || self.outcome().is_some() {
            return;
        }
        let numbers = &self.numbers;
        assert_eq!(
            numbers.attach() == Attach::HOLDER,
            self.is_holder() || (self.is_closing() && self.config.leave == Leave::Hold),
            "only a holder has its number: {numbers:?}"
        );
        assert_eq!(
            self.opened.is_none(),
            self.phase.asking().is_some(),
            "only an asking client lacks OPENED"
        );
        if let Some(asking) = self.phase.asking() {
            self.check_asking(asking);
        }
        if let (Phase::Open(hit), Some(opened)) = (&self.phase, &self.opened) {
            hit.check_invariants();
            assert!(
                opened.attach == numbers.attach() && opened.attempt <= numbers.attempt(),
                "the slot has answered another try than {numbers:?}"
            );
        }
    }

    fn check_asking(&self, asking: &Asking) {
        asking.opens.check_invariants();
        let step = asking.opens.step();
        assert!(
            self.is_opener() || step == Step::Opening,
            "a client that takes over a Hit is {step:?}"
        );
        let Some(sent) = asking.opens.sent() else { return };
        assert!(
            sent.first_attempt <= self.numbers.attempt(),
            "an attempt was never made: {sent:?}"
        );
        if sent.may_have_run() {
            let host = self.host();
            assert!(host.is_none(), "the request went to {host:?} with OPEN");
            assert_eq!(
                self.numbers.attach(),
                Attach::FIRST,
                "the number of an OPEN with a request"
            );
        }
    }
}

#[cfg(test)]
mod tests;
