//! Lets tests check the indexes and counters that the broker's parts maintain by hand.

use super::Machine;
use crate::protocol::mutation::is_any_planted;

impl Machine {
    /// Recomputes the indexes and counters of the registry, the leases and the queue. Only tests call this.
    ///
    /// It does nothing while a bug is planted, because a mutation test must fail on a broken promise.
    ///
    /// # Panics
    ///
    /// If a stored value differs from the recomputed one.
    pub fn check_invariants(&self) {
        if is_any_planted() {
            return;
        }
        self.shared.registry.check_invariants();
        self.leasing.check_invariants(&self.shared.registry);
    }

    /// Runs after every event in a unit test.
    #[cfg(test)]
    pub(super) fn check_invariants_if_small(&self) {
        /// Without a limit, the tests that fill the broker would take quadratic time.
        const ENTRIES_MAX: usize = 64;

        let counts = self.counts();
        if counts.registered + counts.leased + counts.queued <= ENTRIES_MAX {
            self.check_invariants();
        }
    }
}
