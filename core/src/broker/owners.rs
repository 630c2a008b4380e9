//! Counts each guest's Hits. Every OPEN from a guest needs this number, so it is kept up to date as Hits start and end.

use std::collections::BTreeMap;

/// Number of Hits for each guest. Hits without an owner are not counted.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct HitsPerOwner(BTreeMap<String, usize>);

impl HitsPerOwner {
    pub(super) fn add(&mut self, owner: &str) {
        if owner.is_empty() {
            return;
        }
        match self.0.get_mut(owner) {
            Some(count) => *count += 1,
            None => _ = self.0.insert(owner.to_owned(), 1),
        }
    }

    pub(super) fn remove(&mut self, owner: &str) {
        if let Some(count) = self.0.get_mut(owner) {
            *count -= 1;
            if *count == 0 {
                self.0.remove(owner);
            }
        }
    }

    pub(super) fn count(&self, owner: &str) -> usize {
        self.0.get(owner).copied().unwrap_or(0)
    }
}
