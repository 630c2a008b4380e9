//! The registered workers and their slots. A new Hit goes to the least busy worker of its pool. Every operation that an
//! OPEN needs takes logarithmic time, because one broker serves thousands of slots.

mod demand;
mod failing;
mod invariants;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::RangeInclusive;
use std::time::Duration;

pub(super) use self::demand::Reserve;
pub(super) use self::failing::Among;
use crate::protocol::ids::Side;
use crate::protocol::message::{LayoutState, PongWorker, Processes, Readiness, Register, ServerState, Work};
use crate::protocol::mutation::{Bug, is_planted};
use crate::protocol::time::milliseconds;
use crate::protocol::{HitKey, Incarnation, Moment, Peer, SlotId, WorkerInstance};

#[cfg(test)]
thread_local! {
    /// How often this thread has modified a worker. A test checks that this stays low.
    static CHANGES: std::cell::Cell<usize> = const { std::cell::Cell::new(0) };
}

/// A slot of a worker, numbered from 1. Number 0 is the worker's control thread.
pub(super) type SlotKey = (WorkerInstance, u32);

/// Whether this key names a worker's control thread, which serves no Hits.
pub(super) const fn is_control((instance, number): SlotKey) -> bool {
    SlotId::new(instance.worker, number).is_control()
}

/// All slots of a worker.
pub(super) const fn slots_of(worker: WorkerInstance) -> RangeInclusive<SlotKey> {
    (worker, 0)..=(worker, u32::MAX)
}

/// The sort key that decides which worker gets the next Hit. Workers are compared first by whether they cannot start
/// their program, then by their share of busy slots (in units of 1/65,536), and finally by when they last received a
/// Hit, so that equally busy workers take turns. Workers whose servers could sleep come last, in a fixed order.
type Load = (bool, u32, Moment);

/// The slots that clients can wait for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct SlotOccupancy {
    pub(super) slots: u32,
    /// How many of them serve a Hit.
    pub(super) busy: u32,
}

/// The slots of a pool, as reported to other hosts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct AdvertisedSlots {
    pub(super) slots: u32,
    /// How many of them a new client could get.
    pub(super) idle: u32,
}

/// One worker's share of the counters of the same names in [`Pool`]: 0 or 1 each.
#[derive(Clone, Copy, Debug)]
struct PoolShares {
    staying: u32,
    able: u32,
    without_program: u32,
    failing: u32,
}

/// One of a worker's threads, according to its state file.
#[derive(Clone, Copy, Debug)]
pub struct ThreadActivity {
    /// When the thread's event loop last ran.
    pub turned_at: Moment,
    /// Whether the slot's handler is hung. Always false for the control thread.
    pub has_hung_handler: bool,
}

impl ThreadActivity {
    /// A thread whose loop last ran at this time, and that has no hung handler.
    pub const fn at(turned_at: Moment) -> Self {
        Self {
            turned_at,
            has_hung_handler: false,
        }
    }
}

/// A pool on this host.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Pool {
    /// The number of workers that are [not about to exit](RegisteredWorker::stays).
    staying: u32,
    /// Number of workers that [can serve](RegisteredWorker::is_able).
    able: u32,
    /// The number of workers that are not about to exit but cannot start their program.
    without_program: u32,
    /// Number of workers that can serve, but [step back](RegisteredWorker::is_failing).
    failing: u32,
    slots: u32,
    /// Number of slots that serve a Hit.
    busy: u32,
    /// The workers with idle slots, least busy first. Silent workers are left out until their next sign of life.
    idle: BTreeSet<(Load, WorkerInstance)>,
    /// The workers whose server has failed, or whose program cannot start.
    failed: BTreeSet<WorkerInstance>,
    /// The workers whose servers may sleep.
    on_demand: BTreeSet<WorkerInstance>,
}

/// A registered worker.
#[derive(Clone, Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
pub(super) struct RegisteredWorker {
    pub(super) pool: String,
    pub(super) last_message_at: Moment,
    pub(super) is_draining: bool,
    /// Whether the worker votes on killing a hung broker, and starts a replacement.
    pub(super) votes: bool,
    /// The state of its server, and a description of any problem.
    server: (ServerState, String),
    /// What its slots have done, according to its last heartbeat.
    work: Option<Work>,
    processes: Processes,
    /// `None` until its control thread has registered.
    pub(super) layout: Option<Box<LayoutState>>,
    /// Whether all of the worker's slots are idle and know that the host is drained.
    is_quiet: bool,
    pid: u32,
    /// When each thread's event loop last ran, and whether its handler is hung. The control thread comes first. Empty
    /// if the worker's state file cannot be read.
    loops: Vec<ThreadActivity>,
    /// Stalls are only measured from this moment, because this broker's own loop may have been stalled before it (rule
    /// A3).
    watched_since: Moment,
    threads: BTreeMap<u32, Thread>,
    /// Number of slots that serve a Hit.
    busy: u32,
    /// The idle slots, in the order in which they became idle. Entries for slots that are busy again are skipped.
    idle: VecDeque<u32>,
    /// Whether a slot has ever reported a reused program.
    reuses_programs: bool,
    leased_at: Moment,
    /// The worker's entry in [`Pool::idle`].
    listed: Option<Load>,
    /// How many times brokers have told this worker to wake a server.
    wakes: u32,
}

/// A slot, or the control thread, which serves no Hits.
#[derive(Clone, Debug)]
struct Thread {
    peer: Peer,
    hit: Option<HitKey>,
    is_draining: bool,
    /// Whether the slot is in [`RegisteredWorker::idle`].
    is_in_idle_list: bool,
    readiness: Readiness,
}

/// The registered workers. Two live workers can have the same number if their files were deleted.
#[derive(Clone, Debug, Default)]
pub(super) struct Registry {
    workers: BTreeMap<WorkerInstance, RegisteredWorker>,
    /// The slot of each connection. Sorted, because `tests/simulation/all_orders.rs` compares machines as text.
    peers: BTreeMap<Peer, SlotKey>,
    pools: BTreeMap<String, Pool>,
    /// The workers that serve only this host, with their pools.
    private: BTreeMap<WorkerInstance, String>,
    /// Counts the changes of [`pools`](Self::pools).
    changes: u64,
    /// The pools for which the [outline](Pool::outline) has changed.
    turned: BTreeSet<String>,
}

impl Pool {
    /// Whether the pool's workers remain registered but fail every request.
    const fn lacks_program(&self) -> bool {
        self.able == 0 && self.without_program > 0
    }

    /// The facts that other hosts must learn immediately.
    const fn outline(&self) -> [bool; 3] {
        [self.staying > 0, self.lacks_program(), self.is_failing()]
    }
}

impl RegisteredWorker {
    /// The connection of its control thread.
    pub(super) fn control(&self) -> Option<Peer> {
        self.threads.get(&0).map(|control| control.peer)
    }

    fn peers(&self) -> impl Iterator<Item = Peer> {
        self.threads.values().map(|thread| thread.peer)
    }

    fn slots(&self) -> impl Iterator<Item = (u32, &Thread)> {
        self.threads.range(1..).map(|(number, slot)| (*number, slot))
    }

    fn slots_count(&self) -> u32 {
        self.threads.len() as u32 - u32::from(self.threads.contains_key(&0))
    }

    /// How long this thread's loop or the control thread's loop has been stalled, whichever is longer. Zero if unknown.
    pub(super) fn loop_stopped_for(&self, now: Moment, number: u32) -> Duration {
        let turned_at = |number: u32| self.loops.get(number as usize).map_or(now, |thread| thread.turned_at);
        now.since(turned_at(0).min(turned_at(number)).max(self.watched_since))
    }

    /// Whether it has slots, and is not about to exit.
    fn stays(&self) -> bool {
        !self.is_draining && self.slots_count() > 0
    }

    /// Whether it cannot start its program (rule Q4).
    pub(super) fn lacks_program(&self) -> bool {
        self.server.0 == ServerState::NoProgram && !is_planted(Bug::UsesWorkerWithoutProgram)
    }

    /// Whether it [stays](Self::stays) and can serve Hits, either now or once its server has started.
    fn is_able(&self) -> bool {
        self.stays() && !self.lacks_program() && self.server.0 != ServerState::Failed
    }

    /// Its contribution to [`Pool::staying`], [`Pool::able`], [`Pool::without_program`] and [`Pool::failing`].
    fn shares(&self) -> PoolShares {
        let stays = self.stays();
        let is_able = self.is_able();
        PoolShares {
            staying: u32::from(stays),
            able: u32::from(is_able),
            without_program: u32::from(stays && self.lacks_program()),
            failing: u32::from(is_able && self.is_failing()),
        }
    }

    /// Whether the worker's slots accept leases. They do so even if the program cannot start, and then fail each
    /// request.
    const fn takes_leases(&self) -> bool {
        matches!(self.server.0, ServerState::Working | ServerState::NoProgram)
    }

    /// Whether its server has failed or its program cannot start, so that no client should wait for it.
    fn has_failed(&self) -> bool {
        (self.server.0 == ServerState::Failed || self.lacks_program()) && self.busy == 0
    }

    /// Whether the worker's last Hit on a drained host has ended.
    pub(super) fn is_quiet(&self) -> bool {
        self.busy == 0 && self.control().is_some() && self.is_quiet
    }

    /// Whether a slot is eligible for a Hit. The caller must also check [`is_responsive`](Self::is_responsive).
    const fn may_serve(&self, slot: &Thread) -> bool {
        slot.hit.is_none() && !slot.is_draining && !self.is_draining
    }

    /// Whether the slot would start a Hit immediately: the worker's server works, the worker is sending heartbeats, and
    /// neither the slot's loop nor the control thread's is stalled.
    pub(super) fn is_responsive(&self, now: Moment, number: u32, silence_max: Duration) -> bool {
        self.takes_leases()
            && now.since(self.last_message_at) < silence_max
            && self.loop_stopped_for(now, number) < silence_max
    }

    /// Whether the worker has stopped sending heartbeats.
    pub(super) fn is_silent(&self, now: Moment, silence_max: Duration) -> bool {
        now.since(self.last_message_at) >= silence_max
    }

    /// Whether a busy slot is hung (rule A2), meaning that an event loop has been stalled for the patience or that the
    /// handler is hung. A long computation does not stall the slot's loop, because the handler is a separate process.
    fn is_hung(&self, now: Moment, number: u32, patience: Duration) -> bool {
        if is_planted(Bug::BusyCountsAsHung) {
            return now.since(self.last_message_at) >= patience;
        }
        let activity = self.loops.get(number as usize);
        let has_hung_handler = activity.is_some_and(|thread| thread.has_hung_handler);
        has_hung_handler || self.loop_stopped_for(now, number) >= patience
    }

    /// The number of this worker's slots that clients can wait for, and how many of those are busy.
    fn counts(&self) -> SlotOccupancy {
        if self.has_failed() {
            SlotOccupancy::default()
        } else {
            SlotOccupancy {
                slots: self.slots_count(),
                busy: self.busy,
            }
        }
    }

    fn load(&self) -> Load {
        if self.is_above_minimum() {
            return (false, u32::MAX, Moment::ZERO);
        }
        let share = u64::from(self.busy) * 65_536 / u64::from(self.slots_count().max(1));
        (self.lacks_program(), share as u32, self.leased_at)
    }

    /// Takes the slot that has been idle longest, unless [another is readier](Self::put_readiest_first). Returns `None`
    /// if no slot would start a Hit immediately. Slots with a stalled loop move to the end of the list.
    fn take_idle(&mut self, now: Moment, silence_max: Duration) -> Option<u32> {
        if self.reuses_programs {
            self.put_readiest_first(now, silence_max);
        }
        let is_silent = self.is_silent(now, silence_max);
        for _ in 0..if is_silent { 0 } else { self.idle.len() } {
            let number = self.idle.pop_front()?;
            let may_serve = self.threads.get(&number).is_some_and(|slot| self.may_serve(slot));
            if may_serve && !self.is_responsive(now, number, silence_max) {
                self.idle.push_back(number);
                continue;
            }
            if let Some(slot) = self.threads.get_mut(&number) {
                slot.is_in_idle_list = false;
            }
            if may_serve {
                self.leased_at = now;
                return Some(number);
            }
        }
        None
    }

    /// How many slots [`take_idle`](Self::take_idle) would take.
    fn count_idle(&self, now: Moment, silence_max: Duration) -> usize {
        let may_serve = |number: &&u32| self.threads.get(number).is_some_and(|slot| self.may_serve(slot));
        let free = self.idle.iter().filter(may_serve);
        free.filter(|number| self.is_responsive(now, **number, silence_max))
            .take(self.room())
            .count()
    }

    /// The number of busy slots that are hung.
    fn count_hung(&self, now: Moment, patience: Duration) -> u32 {
        let busy = self.slots().filter(|(_, slot)| slot.hit.is_some());
        busy.filter(|(number, _)| self.is_hung(now, *number, patience)).count() as u32
    }

    /// Moves the best slot for a new Hit to the front of the idle list.
    ///
    /// That is the ready slot that became idle last, so that a quiet pool lets its other programs expire. A slot
    /// without a program comes before one whose program is still starting, because that start may be stuck. A slot that
    /// is resetting comes last. Visiting every slot costs far less than a program's start.
    fn put_readiest_first(&mut self, now: Moment, silence_max: Duration) {
        let has = |readiness: Readiness, number: u32| {
            let slot = self.threads.get(&number);
            slot.is_some_and(|slot| slot.readiness == readiness && self.may_serve(slot))
                && self.is_responsive(now, number, silence_max)
        };
        let ready = self.idle.iter().rposition(|number| has(Readiness::Ready, *number));
        let first = |readiness| self.idle.iter().position(|number| has(readiness, *number));
        let best = ready
            .or_else(|| first(Readiness::Usual))
            .or_else(|| first(Readiness::Starting));
        if let Some(number) = best.and_then(|position| self.idle.remove(position)) {
            self.idle.push_front(number);
        }
    }
}

impl Registry {
    /// A counter that increases whenever the result of [`pools`](Self::pools) may have changed.
    pub(super) const fn changes(&self) -> u64 {
        self.changes
    }

    /// Whether this pool has a worker that is not about to exit.
    pub(super) fn stays(&self, pool: &str) -> bool {
        self.pools.get(pool).is_some_and(|pool| pool.staying > 0)
    }

    /// Whether this pool has a worker that can serve and is not about to exit.
    pub(super) fn is_able(&self, pool: &str) -> bool {
        self.pools.get(pool).is_some_and(|pool| pool.able > 0)
    }

    /// Whether no worker in this pool can serve, and at least one of them cannot start its program.
    pub(super) fn lacks_program(&self, pool: &str) -> bool {
        self.pools.get(pool).is_some_and(Pool::lacks_program)
    }

    /// Records that one of this worker's slots cannot start its program. The next heartbeat will carry the reason.
    pub(super) fn set_without_program(&mut self, id: WorkerInstance) {
        self.changes += 1;
        self.change(id, |worker| worker.server.0 = ServerState::NoProgram);
    }

    /// The pools that other hosts may use.
    pub(super) fn public_pools(&self) -> Vec<String> {
        let pools = self.pools.keys().filter(|pool| !self.is_private(pool));
        pools.cloned().collect()
    }

    /// The workers of the pools that other hosts may use.
    pub(super) fn public_workers(&self) -> impl Iterator<Item = (WorkerInstance, &RegisteredWorker)> {
        self.workers().filter(|(id, _)| !self.private.contains_key(id))
    }

    /// Takes a pool that has appeared or disappeared, or has lost or regained its program or its last healthy worker.
    /// Each is returned once.
    pub(super) fn take_turned(&mut self) -> Option<String> {
        self.turned.pop_first()
    }

    /// Number of connections.
    pub(super) fn len(&self) -> usize {
        self.peers.len()
    }

    pub(super) fn worker(&self, id: WorkerInstance) -> Option<&RegisteredWorker> {
        self.workers.get(&id)
    }

    pub(super) fn workers(&self) -> impl Iterator<Item = (WorkerInstance, &RegisteredWorker)> {
        self.workers.iter().map(|(id, worker)| (*id, worker))
    }

    /// Whether only processes of this host may use this pool.
    pub(super) fn is_private(&self, pool: &str) -> bool {
        self.private.values().any(|private| private == pool)
    }

    /// Whether this pool is hidden from this peer, which may then neither use it nor learn that it exists.
    pub(super) fn hides(&self, pool: &str, from: Peer) -> bool {
        from.side() != Side::Local && self.is_private(pool)
    }

    /// Whether this slot belongs to a pool that is [hidden](Self::hides) from this peer.
    pub(super) fn hides_slot(&self, slot: SlotId, from: Peer) -> bool {
        from.side() != Side::Local && self.private.keys().any(|id| id.worker == slot.worker)
    }

    /// The slot, or control thread, with this connection.
    pub(super) fn key_of(&self, peer: Peer) -> Option<SlotKey> {
        self.peers.get(&peer).copied()
    }

    fn slot(&self, (worker, number): SlotKey) -> Option<&Thread> {
        self.workers.get(&worker)?.threads.get(&number)
    }

    pub(super) fn peer_of(&self, slot: SlotKey) -> Option<Peer> {
        self.slot(slot).map(|slot| slot.peer)
    }

    pub(super) fn hit_of(&self, slot: SlotKey) -> Option<HitKey> {
        self.slot(slot)?.hit
    }

    /// The connections of all slots and control threads.
    pub(super) fn peers(&self) -> impl Iterator<Item = Peer> {
        self.workers.values().flat_map(RegisteredWorker::peers)
    }

    /// The connections of all slots with this name. There are several if two workers have the same number.
    pub(super) fn peers_named(&self, id: SlotId) -> impl Iterator<Item = Peer> {
        let [first, last] = [0, u64::MAX].map(|incarnation| WorkerInstance::new(id.worker, Incarnation(incarnation)));
        let slots = self.workers.range(first..=last).flat_map(|(_, worker)| worker.slots());
        let named = slots.filter(move |(number, _)| *number == id.number);
        named.map(|(_, slot)| slot.peer)
    }

    /// Changes a worker, and updates its pool. Only this function may change the slots of a worker.
    fn change<T>(&mut self, id: WorkerInstance, change: impl FnOnce(&mut RegisteredWorker) -> T) -> Option<T> {
        #[cfg(test)]
        CHANGES.set(CHANGES.get() + 1);
        let worker = self.workers.get_mut(&id)?;
        let old_counts = worker.counts();
        let old_shares = worker.shares();
        let result = change(worker);
        if !self.pools.contains_key(&worker.pool) {
            self.pools.insert(worker.pool.clone(), Pool::default());
        }
        let pool = self.pools.get_mut(&worker.pool)?;
        let outline = pool.outline();
        let shares = worker.shares();
        pool.staying = pool.staying + shares.staying - old_shares.staying;
        pool.able = pool.able + shares.able - old_shares.able;
        pool.without_program = pool.without_program + shares.without_program - old_shares.without_program;
        pool.failing = pool.failing + shares.failing - old_shares.failing;
        if outline != pool.outline() {
            self.turned.insert(worker.pool.clone());
        }
        let counts = worker.counts();
        pool.slots = pool.slots + counts.slots - old_counts.slots;
        pool.busy = pool.busy + counts.busy - old_counts.busy;
        self.changes += u64::from(counts != old_counts);
        if worker.demand().is_some() {
            pool.on_demand.insert(id);
        } else if !pool.on_demand.is_empty() {
            pool.on_demand.remove(&id);
        }
        if worker.has_failed() {
            pool.failed.insert(id);
        } else {
            pool.failed.remove(&id);
        }
        let is_listed = worker.takes_leases() && !worker.is_draining && !worker.idle.is_empty() && worker.room() > 0;
        let load = is_listed.then(|| worker.load());
        let before = std::mem::replace(&mut worker.listed, load);
        if before != load {
            if let Some(before) = before {
                pool.idle.remove(&(before, id));
            }
            pool.idle.extend(load.map(|load| (load, id)));
        }
        Some(result)
    }

    /// Measures every worker's silence from now (rule A3).
    pub(super) fn restart_clocks(&mut self, now: Moment) {
        for id in self.workers.keys().copied().collect::<Vec<_>>() {
            self.change(id, |worker| {
                worker.last_message_at = now;
                worker.watched_since = now;
            });
        }
    }

    /// Records when each of a worker's event loops last ran, and whether the corresponding handler is hung. The control
    /// thread comes first, followed by the slots.
    pub(super) fn set_loops(&mut self, id: WorkerInstance, loops: Vec<ThreadActivity>) {
        self.change(id, |worker| worker.loops = loops);
    }

    /// Registers a worker, one of its slots, or a new connection. Returns whether the worker is new.
    pub(super) fn register(&mut self, now: Moment, from: Peer, register: &Register) -> bool {
        let (id, number) = (register.member(), register.slot.number);
        let is_new = !self.workers.contains_key(&id);
        if is_new && register.is_private {
            self.private.insert(id, register.pool.clone());
        }
        self.workers.entry(id).or_insert_with(|| RegisteredWorker {
            pool: register.pool.clone(),
            pid: register.pid,
            watched_since: now,
            server: (register.server, String::new()),
            ..RegisteredWorker::default()
        });
        let before = self.change(id, |worker| {
            worker.last_message_at = now;
            let before = (worker.is_draining, worker.server.0, worker.room());
            if register.slot.is_control() {
                worker.server = (register.server, register.trouble.clone());
                worker.work = register.work.as_deref().cloned();
                worker.processes.clone_from(&register.processes);
                worker.wakes = worker.wakes.max(worker.demand().map_or(0, |demand| demand.wakes));
                worker.layout.clone_from(&register.layout);
                worker.is_quiet = register.is_quiet;
            }
            worker.is_draining |= register.draining;
            worker.votes |= register.votes;
            worker.reuses_programs |= register.readiness != Readiness::Usual;
            let thread = worker.threads.entry(number).or_insert(Thread {
                peer: from,
                hit: None,
                is_draining: false,
                is_in_idle_list: false,
                readiness: Readiness::Usual,
            });
            thread.is_draining = register.draining;
            thread.readiness = register.readiness;
            let peer = std::mem::replace(&mut thread.peer, from);
            (before != (worker.is_draining, worker.server.0, worker.room()), peer)
        });
        if let Some((is_changed, peer)) = before {
            self.changes += u64::from(is_new || is_changed);
            self.peers.remove(&peer);
        }
        self.peers.insert(from, (id, number));
        is_new
    }

    /// Stops giving the worker new Hits. Returns its connections.
    pub(super) fn drain(&mut self, id: WorkerInstance) -> BTreeSet<Peer> {
        self.changes += 1;
        let peers = self.change(id, |worker| {
            worker.is_draining = true;
            worker.peers().collect()
        });
        peers.unwrap_or_default()
    }

    /// Removes a worker. Returns whether it was registered.
    pub(super) fn remove_worker(&mut self, id: WorkerInstance) -> bool {
        let removed = self.change(id, |worker| {
            worker.idle.clear();
            worker.busy = 0;
            std::mem::take(&mut worker.threads)
        });
        let Some(threads) = removed else { return false };
        self.changes += 1;
        self.private.remove(&id);
        for thread in threads.values() {
            self.peers.remove(&thread.peer);
        }
        if let Some(worker) = self.workers.remove(&id)
            && let Some(pool) = self.pools.get_mut(&worker.pool)
        {
            pool.failed.remove(&id);
            pool.on_demand.remove(&id);
            if pool.slots == 0 && pool.idle.is_empty() && pool.failed.is_empty() {
                self.pools.remove(&worker.pool);
            }
        }
        true
    }

    pub(super) fn remove_slot(&mut self, slot: SlotKey) {
        self.set_hit(slot, None);
        let removed = self.change(slot.0, |worker| worker.threads.remove(&slot.1));
        if let Some(removed) = removed.flatten() {
            self.peers.remove(&removed.peer);
        }
    }

    /// Sets a slot's Hit, then applies `change` to the slot.
    fn set_hit_and<T>(
        &mut self,
        (id, number): SlotKey,
        hit: Option<HitKey>,
        change: impl FnOnce(&mut Thread, &mut VecDeque<u32>) -> T,
    ) -> Option<T> {
        let changed = self.change(id, |worker| {
            let slot = worker.threads.get_mut(&number)?;
            let before = std::mem::replace(&mut slot.hit, hit);
            worker.busy = worker.busy + u32::from(hit.is_some()) - u32::from(before.is_some());
            Some(change(slot, &mut worker.idle))
        });
        changed.flatten()
    }

    fn set_hit(&mut self, slot: SlotKey, hit: Option<HitKey>) {
        self.set_hit_and(slot, hit, |_, _| ());
    }

    pub(super) fn occupy(&mut self, slot: SlotKey, hit: HitKey) {
        self.set_hit(slot, Some(hit));
    }

    /// Stops giving the slot new Hits.
    pub(super) fn set_draining(&mut self, slot: SlotKey) {
        self.set_hit_and(slot, None, |slot, _| slot.is_draining = true);
    }

    /// Marks a slot as idle. Returns its pool.
    pub(super) fn free_slot(&mut self, key: SlotKey) -> Option<String> {
        self.set_hit_and(key, None, |slot, idle| {
            if !std::mem::replace(&mut slot.is_in_idle_list, true) {
                idle.push_back(key.1);
            }
        })?;
        Some(self.worker(key.0)?.pool.clone())
    }

    /// Takes an idle slot from the pool's least busy worker, skipping workers that would not start a Hit immediately. A
    /// worker that cannot start its program is chosen only if the pool [has no other](Self::lacks_program).
    pub(super) fn take_idle(
        &mut self,
        now: Moment,
        pool: &str,
        among: Among,
        silence_max: Duration,
    ) -> Option<SlotKey> {
        loop {
            let fits = |id: &WorkerInstance| {
                among == Among::All || self.worker(*id).is_some_and(|worker| worker.is_among(now, among))
            };
            let (load, id) = *self.pools.get(pool)?.idle.iter().find(|(_, id)| fits(id))?;
            if load.0 && !self.lacks_program(pool) {
                return None;
            }
            let taken = self.change(id, |worker| worker.take_idle(now, silence_max));
            if let Some(number) = taken.flatten() {
                return Some((id, number));
            }
            // The worker is listed again at its next sign of life.
            if let (Some(pool), Some(worker)) = (self.pools.get_mut(pool), self.workers.get_mut(&id)) {
                pool.idle.remove(&(worker.listed.take().unwrap_or(load), id));
            }
        }
    }

    /// How many slots [`take_idle`](Self::take_idle) would take, excluding those that cannot start their program.
    pub(super) fn count_idle(&self, now: Moment, pool: &str, among: Among, silence_max: Duration) -> usize {
        let listed = self.pools.get(pool).into_iter().flat_map(|pool| &pool.idle);
        let workers = listed.filter_map(|(_, id)| self.workers.get(id));
        let workers = workers.filter(|worker| !worker.lacks_program() && worker.is_among(now, among));
        workers.map(|worker| worker.count_idle(now, silence_max)).sum()
    }

    /// Any slot of the pool, idle or not. Only for simulations that switch off a rule.
    pub(super) fn any_slot(&self, pool: &str) -> Option<SlotKey> {
        let (id, worker) = self.workers().find(|(_, worker)| worker.pool == pool)?;
        Some((id, worker.slots().next()?.0))
    }

    /// The slots that serve a Hit.
    pub(super) fn busy_slots(&self) -> impl Iterator<Item = SlotId> {
        let busy = self.workers().filter(|(_, worker)| worker.busy > 0);
        busy.flat_map(|(id, worker)| {
            let serving = worker.slots().filter(|(_, slot)| slot.hit.is_some());
            serving.map(move |(number, _)| SlotId::new(id.worker, number))
        })
    }

    /// Number of slots in a pool, and how many of them serve a Hit. Workers whose server has failed do not count, so
    /// that clients do not wait for them.
    pub(super) fn count(&self, pool: &str) -> SlotOccupancy {
        let Some(&Pool { slots, busy, .. }) = self.pools.get(pool) else {
            return SlotOccupancy::default();
        };
        SlotOccupancy { slots, busy }
    }

    /// The problem reported by a worker in this pool whose server has failed, or an empty string if there is none.
    pub(super) fn trouble_of(&self, pool: &str) -> String {
        let failed = self.pools.get(pool).and_then(|pool| pool.failed.first());
        let worker = failed.and_then(|id| self.workers.get(id));
        worker.map_or_else(String::new, |worker| worker.server.1.clone())
    }

    /// For each pool, the number of slots, and how many of them a new client could get.
    pub(super) fn pools(&self, now: Moment, silence_max: Duration) -> BTreeMap<String, AdvertisedSlots> {
        let mut pools: BTreeMap<String, AdvertisedSlots> = BTreeMap::new();
        for worker in self.workers.values() {
            let is_used = !worker.lacks_program() || self.lacks_program(&worker.pool);
            let free = worker.slots().filter(|(_, slot)| is_used && worker.may_serve(slot));
            let idle = free.filter(|(number, _)| worker.is_responsive(now, *number, silence_max));
            let pool = pools.entry(worker.pool.clone()).or_default();
            pool.slots += worker.slots_count();
            pool.idle += idle.take(worker.advertised_max(now)).count() as u32;
        }
        pools
    }

    /// Describes up to `max` workers for PONG.
    pub(super) fn describe(
        &self,
        now: Moment,
        silence_max: Duration,
        patience: Duration,
        max: usize,
    ) -> Vec<PongWorker> {
        let describe = |(id, worker): (&WorkerInstance, &RegisteredWorker)| PongWorker {
            worker: id.worker,
            pid: worker.pid,
            pool: worker.pool.clone(),
            slots: worker.slots_count(),
            busy: worker.busy,
            hung: worker.count_hung(now, patience).saturating_add(worker.processes.stuck),
            silent_ms: milliseconds(now.since(worker.last_message_at)),
            loop_stopped_ms: milliseconds(worker.loop_stopped_for(now, 0)),
            draining: worker.is_draining,
            silent: worker.is_silent(now, silence_max),
            expected: false,
            server: worker.server.0,
            trouble: worker.server.1.clone(),
            work: worker.work.clone(),
            processes: worker.processes.clone(),
            is_drained: false,
            is_private: self.private.contains_key(id),
        };
        self.workers.iter().take(max).map(describe).collect()
    }

    /// The workers that have a Hit in a hung slot.
    pub(super) fn hung_workers(&self, now: Moment, patience: Duration) -> Vec<WorkerInstance> {
        let hung = self
            .workers()
            .filter(|(_, worker)| worker.count_hung(now, patience) > 0);
        hung.map(|(id, _)| id).collect()
    }
}

#[cfg(test)]
mod tests;
