//! Describes this host for `zhit ping`, `zhit top` and `zhit metrics`.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use super::Shared;
use super::leasing::Leasing;
use super::members::Members;
use super::mesh::Mesh;
use super::operations::{self, Operations};
use crate::protocol::limits::{
    BUSY_LISTED_MAX, PONG_HOSTS_MAX, PONG_METHODS_MAX, PONG_WORKERS_MAX, POOLS_COUNTED_MAX, POOLS_LISTED_MAX,
    WAITING_LISTED_MAX,
};
use crate::protocol::message::{HostState, Pong, PoolQueue, Roster, Usage};
use crate::protocol::{Peer, SlotId};

/// A read-only view of the broker for one peer.
pub(super) struct Report<'a> {
    /// Private pools are left out unless this peer is on the same host.
    pub(super) asker: Peer,
    /// Why other hosts cannot reach this broker, if they cannot.
    pub(super) trouble: Option<&'a str>,
    pub(super) shared: &'a Shared,
    pub(super) members: &'a Members,
    pub(super) leasing: &'a Leasing,
    pub(super) mesh: &'a Mesh,
    pub(super) operations: &'a Operations,
}

impl Report<'_> {
    /// The broker, its workers and its queues.
    pub(super) fn pong(&self, nonce: u64) -> Pong {
        let (mut workers_total, mut workers) = self.members.describe(self.shared, PONG_WORKERS_MAX);
        let hidden = workers.extract_if(.., |worker| self.shared.registry.hides(&worker.pool, self.asker));
        workers_total -= hidden.count();
        let busy = self.shared.backlogs.busy_slots();
        let backlogs = self.shared.backlogs.lengths();
        let mut methods_left = PONG_METHODS_MAX;
        for worker in &mut workers {
            if let Some(work) = &mut worker.work {
                work.methods.truncate(methods_left);
                methods_left -= work.methods.len();
            }
            let its = busy.range(SlotId::new(worker.worker, 0)..=SlotId::new(worker.worker, worker.slots));
            worker.busy = worker.busy.max(its.count() as u32);
        }
        let pools = self.shared.totals.iter();
        let pools = pools.filter(|totals| !self.shared.registry.hides(&totals.pool, self.asker));
        let config = &self.shared.config;
        let trouble = self.trouble.map(str::to_owned).or_else(|| self.mesh.trouble());
        Pong {
            nonce,
            host: config.host.clone(),
            pid: config.pid,
            has_broadcasts: self.members.broadcasts.list(self.shared, self.asker).next().is_some(),
            term: config.term,
            uptime_ms: self.shared.now.since(self.shared.started_at).as_millis() as u64,
            version: env!("CARGO_PKG_VERSION").to_owned(),
            trouble: trouble
                .or_else(|| self.shared.totals.trouble())
                .or_else(|| self.leasing.trouble(self.shared))
                .unwrap_or_default(),
            queued: backlogs.fold(self.leasing.queued_count() as u32, |sum, queue| {
                sum.saturating_add(queue.waiting)
            }),
            workers_total: workers_total as u32,
            workers,
            pools: pools.cloned().collect(),
            queues: self.queues(POOLS_COUNTED_MAX),
            hosts: Vec::new(),
            state: Some(Box::new(self.host_state())),
        }
    }

    fn host_state(&self) -> HostState {
        HostState {
            drain: self.shared.drain.clone(),
            is_quiet: operations::is_quiet(self.shared, self.members),
            drained_hosts: self.mesh.drained_hosts().take(PONG_HOSTS_MAX).cloned().collect(),
            layout: self.mesh.layout(),
            remarks: self.operations.remarks(self.shared),
            has_refused: self.operations.has_refused(self.shared),
            listeners: self.operations.listeners.describe(self.asker),
            unreachable_hosts: Some(self.mesh.count_unreachable(self.shared) as u32),
        }
    }

    /// The other hosts in the layout.
    pub(super) fn hosts(&self) -> Pong {
        Pong {
            host: self.shared.config.host.clone(),
            state: Some(Box::new(self.host_state())),
            ..Pong::host_list(self.mesh.hosts().take(PONG_HOSTS_MAX).cloned().collect())
        }
    }

    /// The number of clients waiting here or in listeners, for up to `max` pools that the asker may see. Clients can
    /// invent names, so pools with workers come first.
    fn queues(&self, max: usize) -> Vec<PoolQueue> {
        let Shared { registry, backlogs, .. } = self.shared;
        let mut lengths = BTreeMap::<(bool, String), u32>::new();
        for queue in self.leasing.queue().lengths().chain(backlogs.lengths().cloned()) {
            let length = lengths.entry((!registry.stays(&queue.pool), queue.pool)).or_default();
            *length = length.saturating_add(queue.waiting);
        }
        let queues = lengths
            .into_iter()
            .map(|((_, pool), waiting)| PoolQueue { pool, waiting });
        queues
            .filter(|queue| !registry.hides(&queue.pool, self.asker))
            .take(max)
            .collect()
    }

    /// Who is using this host's slots.
    pub(super) fn usage(&self, nonce: u64) -> Usage {
        let Shared {
            now,
            registry,
            backlogs,
            ..
        } = self.shared;
        let mut busy = backlogs.busy_slots();
        busy.extend(self.leasing.busy_slots(registry));
        busy.retain(|slot| !registry.hides_slot(*slot, self.asker));
        let mut waiting = self.leasing.queue().longest(*now, WAITING_LISTED_MAX);
        waiting.extend(backlogs.longest(*now));
        waiting.retain(|client| !registry.hides(&client.pool, self.asker));
        waiting.sort_by_key(|client| Reverse(client.waited_ms));
        waiting.truncate(WAITING_LISTED_MAX);
        Usage {
            nonce,
            busy: busy.into_iter().take(BUSY_LISTED_MAX).collect(),
            waiting,
            queues: self.queues(POOLS_LISTED_MAX),
        }
    }

    /// The broadcasts that are running or queued.
    pub(super) fn broadcasts(&self) -> Roster {
        Roster::broadcast_list(self.members.broadcasts.list(self.shared, self.asker).collect())
    }
}
