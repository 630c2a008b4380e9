//! Remembers what the limit needs to know about the callers that have a slot.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

#[derive(Debug)]
pub(super) struct Served<K> {
    /// The callers that were admitted. They stay admitted if their slot hands them back.
    admitted: BTreeSet<K>,
    /// The pool of each caller whose connection a slot has.
    passed: BTreeMap<K, String>,
    /// How many of these each pool has.
    counts: BTreeMap<String, usize>,
}

impl<K: Copy + Ord> Served<K> {
    pub(super) const fn new() -> Self {
        Self {
            admitted: BTreeSet::new(),
            passed: BTreeMap::new(),
            counts: BTreeMap::new(),
        }
    }

    /// Records a caller, and the pool that its connection was `passed_to`. Repeating this changes nothing.
    pub(super) fn add(&mut self, id: K, passed_to: Option<&str>, is_admitted: bool) {
        self.admitted.extend(is_admitted.then_some(id));
        if let Some(pool) = passed_to
            && let Entry::Vacant(entry) = self.passed.entry(id)
        {
            entry.insert(pool.to_owned());
            *self.counts.entry(pool.to_owned()).or_default() += 1;
        }
    }

    /// Forgets a caller. Returns whether it was admitted.
    pub(super) fn take(&mut self, id: K) -> bool {
        if let Some(count) = self.passed.remove(&id).and_then(|pool| self.counts.get_mut(&pool)) {
            *count -= 1;
            self.counts.retain(|_, count| *count > 0);
        }
        self.admitted.remove(&id)
    }

    /// How many connections the slots of this pool have.
    pub(super) fn passed_to(&self, pool: &str) -> usize {
        self.counts.get(pool).copied().unwrap_or(0)
    }

    pub(super) fn contains(&self, id: K) -> bool {
        self.admitted.contains(&id) || self.passed.contains_key(&id)
    }

    pub(super) fn check_invariants(&self) {
        let mut counts = BTreeMap::new();
        for pool in self.passed.values() {
            *counts.entry(pool.clone()).or_default() += 1;
        }
        assert_eq!(self.counts, counts, "the passed callers are miscounted");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::corruption::{Corruption, assert_noticed};

    #[test]
    fn corruption_is_noticed() {
        let with_caller = || {
            let mut served = Served::new();
            served.add(1, Some("web"), false);
            served
        };
        let corruptions: &[Corruption<Served<u8>>] = &[("miscounted", |served| served.passed.clear())];
        assert_noticed(with_caller, Served::check_invariants, corruptions);
    }
}
