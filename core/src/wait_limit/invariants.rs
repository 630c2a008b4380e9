//! Lets tests check that the limit's counters and sets agree with its callers.

use std::collections::BTreeMap;
use std::fmt::Debug;

use super::WaitLimit;

impl<K: Copy + Ord + Debug> WaitLimit<K> {
    /// Recounts everything from the callers' standings. Only tests call this.
    ///
    /// # Panics
    ///
    /// If the fields contradict each other.
    pub fn check_invariants(&self) {
        let count = self.callers.len();
        assert!(
            self.max.is_some() || count == 0,
            "{count} callers are tracked without a limit"
        );
        let mut by_pool = BTreeMap::<_, Vec<_>>::new();
        for (id, caller) in &self.callers {
            assert!(!self.served.contains(*id), "caller {id:?} both waits and has a slot");
            by_pool.entry(&caller.pool).or_default().push((*id, caller));
        }
        assert!(
            self.pools.keys().eq(by_pool.keys().copied()),
            "the counted pools are not those with callers: {:?}",
            self.pools.keys()
        );
        for (waiting, callers) in self.pools.values().zip(by_pool.values()) {
            waiting.check_invariants(callers);
        }
        self.served.check_invariants();
    }
}
