//! The counts behind a listener's limits: active Hits, and reply bytes that callers of finished Hits have not read yet.
//! This module also logs failed Hits.

use std::collections::{BTreeMap, HashMap};

use tracing::warn;
use zhit_core::protocol::{HitKey, Moment, WorkerId};
use zhit_core::text::one_line;

use super::table::Id;
use crate::os::flood;

/// The key of a client's Hit, and the worker to which its connection was passed.
pub(super) type Hit = (HitKey, Option<WorkerId>);

#[derive(Debug, Default)]
pub(super) struct Hits {
    clients: HashMap<HitKey, Id>,
    /// How many connections were passed to each worker.
    loads: HashMap<WorkerId, usize>,
    /// The number of Hits still running in this listener's previous process.
    pub(super) earlier: usize,
    /// Set when a Hit ends, so that postponed clients are retried.
    pub(super) has_ended: bool,
}

impl Hits {
    /// The number of Hits that count towards `--limit`.
    pub(super) fn total(&self) -> usize {
        self.clients.len().saturating_add(self.earlier)
    }

    pub(super) fn client_of(&self, key: HitKey) -> Option<Id> {
        self.clients.get(&key).copied()
    }

    /// How many connections of this listener a worker serves.
    pub(super) fn load_of(&self, worker: WorkerId) -> usize {
        self.loads.get(&worker).copied().unwrap_or(0)
    }

    /// How many connections all workers serve.
    pub(super) fn passed(&self) -> usize {
        self.loads.values().sum()
    }

    /// Updates the counts after a turn changed a client's Hit.
    pub(super) fn change(&mut self, id: Id, before: Option<Hit>, after: Option<Hit>) {
        if let Some((key, worker)) = before {
            self.clients.remove(&key);
            if let Some(load) = worker.and_then(|worker| self.loads.get_mut(&worker)) {
                *load -= 1;
            }
            self.has_ended |= after.is_none();
        }
        if let Some((key, worker)) = after {
            self.clients.insert(key, id);
            if let Some(worker) = worker {
                *self.loads.entry(worker).or_default() += 1;
            }
        }
    }
}

/// Logs why a client was refused a slot or lost it. These lines are rate-limited, and the log reports how many were
/// omitted.
pub(super) fn log_failure(now: Moment, hit: Option<HitKey>, label: &str, why: &str) {
    if !flood::may_log_client(now) {
        return;
    }
    let client = if label.is_empty() {
        "a client".into()
    } else {
        one_line(label)
    };
    if let Some(key) = hit {
        warn!(hit = %key.id(), "{client}: {why}");
    } else {
        warn!("{client}: {why}");
    }
}

/// New Hits wait while the listener holds this many unread bytes. Each client can leave up to 4 MiB unread.
const UNREAD_BYTES_MAX: usize = 256 << 20;

/// The clients that have not read all of their last replies.
#[derive(Debug, Default)]
pub(super) struct Readers {
    unread: BTreeMap<Id, usize>,
    total: usize,
    has_freed: bool,
}

impl Readers {
    /// Records how many bytes the listener holds for a client.
    pub(super) fn set(&mut self, id: Id, bytes: usize) {
        let was_full = self.is_full();
        self.total = self.total + bytes - self.unread.remove(&id).unwrap_or(0);
        if bytes > 0 {
            self.unread.insert(id, bytes);
        }
        self.has_freed |= was_full && !self.is_full();
    }

    /// Whether new Hits must wait.
    pub(super) const fn is_full(&self) -> bool {
        self.total >= UNREAD_BYTES_MAX
    }

    /// Whether room has become available since the last call.
    pub(super) const fn take_freed(&mut self) -> bool {
        std::mem::replace(&mut self.has_freed, false)
    }

    pub(super) fn ids(&self) -> impl Iterator<Item = Id> {
        self.unread.keys().copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_hits_wait_until_a_client_has_read_on() {
        let mut readers = Readers::default();
        readers.set(Id(1), UNREAD_BYTES_MAX - 10);
        readers.set(Id(2), 10);
        assert!(readers.is_full() && !readers.take_freed());
        readers.set(Id(2), 0);
        assert!(!readers.is_full() && readers.take_freed());
        assert_eq!(readers.ids().collect::<Vec<_>>(), [Id(1)]);
    }
}
