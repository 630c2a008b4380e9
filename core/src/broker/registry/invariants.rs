//! Recomputes the registry's indexes and counters from its workers, for tests.

use super::{Pool, RegisteredWorker, Registry};
use crate::protocol::WorkerInstance;

impl Registry {
    pub(in crate::broker) fn check_invariants(&self) {
        let mut connections = 0;
        for (id, worker) in &self.workers {
            worker.check_invariants(*id);
            for (number, thread) in &worker.threads {
                assert_eq!(self.key_of(thread.peer), Some((*id, *number)), "Registry::peers");
                connections += 1;
            }
            if !self.pools.contains_key(&worker.pool) {
                self.check_pool(&worker.pool, &Pool::default());
            }
        }
        assert_eq!(self.peers.len(), connections, "Registry::peers");
        for (name, pool) in &self.pools {
            self.check_pool(name, pool);
        }
        for (id, pool) in &self.private {
            let registered_pool = self.workers.get(id).map(|worker| &worker.pool);
            assert_eq!(Some(pool), registered_pool, "Registry::private");
        }
    }

    fn check_pool(&self, name: &str, pool: &Pool) {
        let mut expected = Pool::default();
        for (id, worker) in &self.workers {
            if worker.pool != name {
                continue;
            }
            expected.staying += u32::from(worker.stays());
            expected.able += u32::from(worker.is_able());
            expected.without_program += u32::from(worker.stays() && worker.lacks_program());
            expected.failing += u32::from(worker.is_able() && worker.is_failing());
            if worker.has_failed() {
                expected.failed.insert(*id);
            } else {
                expected.slots += worker.slots_count();
                expected.busy += worker.busy;
            }
            if let Some(load) = worker.listed {
                expected.idle.insert((load, *id));
            }
            // A pool is dropped with its last slot, so it may have forgotten a worker that has no slots yet.
            if worker.demand().is_some() && (worker.slots_count() > 0 || pool.on_demand.contains(id)) {
                expected.on_demand.insert(*id);
            }
        }
        assert_eq!(*pool, expected, "Registry::pools, for {name}");
    }
}

impl RegisteredWorker {
    fn check_invariants(&self, id: WorkerInstance) {
        let mut busy = 0;
        for (number, slot) in self.slots() {
            busy += u32::from(slot.hit.is_some());
            // The reverse need not hold, because a slot that leaves and registers again can have a stale entry.
            if slot.is_in_idle_list {
                assert!(
                    self.idle.contains(&number),
                    "RegisteredWorker::idle of {id:?} lacks slot {number}"
                );
            }
        }
        assert_eq!(self.busy, busy, "RegisteredWorker::busy of {id:?}");
        // An unresponsive worker is unlisted until its next sign of life, even if it has idle slots.
        if let Some(load) = self.listed {
            assert_eq!(load, self.load(), "RegisteredWorker::listed of {id:?}");
            assert!(
                self.takes_leases() && !self.is_draining && !self.idle.is_empty() && self.room() > 0,
                "RegisteredWorker::listed is set, but {id:?} takes no Hit"
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::broker::testing::{peer, register};
    use crate::corruption::{Corruption, assert_noticed};
    use crate::protocol::{HitKey, Incarnation, Moment, WorkerId};

    const WORKER: WorkerInstance = WorkerInstance::new(WorkerId(1), Incarnation(1));

    fn half_busy() -> Registry {
        let mut registry = Registry::default();
        registry.register(Moment::ZERO, peer("busy"), &register(1, 1));
        registry.register(Moment::ZERO, peer("idle"), &register(1, 2));
        registry.occupy((WORKER, 1), HitKey::from_bytes([1; 16]));
        registry.free_slot((WORKER, 2));
        registry
    }

    fn pool(registry: &mut Registry) -> &mut Pool {
        registry.pools.get_mut("default").unwrap()
    }

    fn worker(registry: &mut Registry) -> &mut RegisteredWorker {
        registry.workers.get_mut(&WORKER).unwrap()
    }

    #[test]
    fn corruption_is_noticed() {
        let corruptions: &[Corruption<Registry>] = &[
            ("Registry::pools", |registry| pool(registry).staying += 1),
            ("Registry::pools", |registry| pool(registry).able += 1),
            ("Registry::pools", |registry| pool(registry).without_program += 1),
            ("Registry::pools", |registry| pool(registry).failing += 1),
            ("Registry::pools", |registry| pool(registry).slots += 1),
            ("Registry::pools", |registry| pool(registry).busy += 1),
            ("Registry::pools", |registry| pool(registry).idle.clear()),
            ("Registry::pools", |registry| _ = pool(registry).failed.insert(WORKER)),
            ("Registry::pools", |registry| {
                _ = pool(registry).on_demand.insert(WORKER);
            }),
            ("Registry::pools", |registry| registry.pools.clear()),
            ("Registry::peers", |registry| registry.peers.clear()),
            ("Registry::peers", |registry| {
                _ = registry.peers.insert(peer("old"), (WORKER, 1));
            }),
            ("Registry::private", |registry| {
                _ = registry.private.insert(WORKER, "other".to_owned());
            }),
            ("RegisteredWorker::busy", |registry| worker(registry).busy = 0),
            ("RegisteredWorker::idle", |registry| worker(registry).idle.clear()),
            ("RegisteredWorker::listed", |registry| {
                worker(registry).leased_at = Moment::from_micros(1);
            }),
            ("RegisteredWorker::listed", |registry| {
                worker(registry).is_draining = true;
            }),
        ];
        assert_noticed(half_busy, Registry::check_invariants, corruptions);
    }
}
