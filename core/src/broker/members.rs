//! The workers of this host: which have registered, which may still register, and how the others ended.
//!
//! For broadcasts, this lists the workers to ask (ROLL), and reports on workers that have not answered (CHECK).

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use super::broadcasts::Broadcasts;
use super::leasing::Leasing;
use super::registry::SlotKey;
use super::{Action, Shared};
use crate::protocol::Moment;
use crate::protocol::ids::{BroadcastId, Peer, Term, WorkerInstance};
use crate::protocol::limits::{BROADCASTS_IN_STATE_FILE, FATES_MAX, MEMBERS_LISTED_MAX, REGISTERED_MAX};
use crate::protocol::message::{
    Check, Condition, Disconnect, Fate, ListedWorker, Message, PongWorker, Ran, Reentry, Register, Registered, Roll,
    Roster,
};
use crate::protocol::mutation::{Bug, is_planted};
use crate::protocol::time::milliseconds;
use crate::state::{RanBroadcast, WorkerState};

#[derive(Clone, Debug, Default)]
pub(super) struct Members {
    ended: BTreeMap<WorkerInstance, EndedWorker>,
    ended_order: VecDeque<WorkerInstance>,
    /// Workers that were alive when this broker started and have not registered yet, as described by their state files.
    expected: BTreeMap<WorkerInstance, PongWorker>,
    /// Workers whose processes have exited, but whose state files have not been read yet. They do not count as hung.
    ending: BTreeSet<WorkerInstance>,
    /// When workers became able to reach this broker: at its start, or after its loop last stalled (rule A3).
    listening_since: Moment,
    /// The highest term that any slot has reported.
    highest_term: Term,
    /// The maximum number of slot connections. Each needs a file descriptor, and some must be left for clients.
    slots_max: usize,
    /// Slots that were refused because the limit was reached.
    refused: BTreeSet<SlotKey>,
    /// Workers whose processes have registered anew.
    reentries: BTreeMap<WorkerInstance, Reentry>,
    pub(super) broadcasts: Broadcasts,
}

/// A worker that has died or left.
#[derive(Clone, Debug)]
struct EndedWorker {
    fate: Fate,
    at: Moment,
    /// The broadcasts that the worker ran according to its state file, or `None` if there is no such file.
    broadcasts: Option<Vec<RanBroadcast>>,
}

impl EndedWorker {
    /// Whether the worker has run this broadcast.
    fn ran(&self, id: BroadcastId) -> Ran {
        let Some(all) = &self.broadcasts else {
            return Ran::Unknown;
        };
        match all.iter().find(|one| one.id == id) {
            Some(one) if one.over => Ran::Over,
            Some(_) => Ran::Begun,
            // The file holds only the latest broadcasts. If it is full, earlier ones are missing.
            None if all.len() + 1 < BROADCASTS_IN_STATE_FILE => Ran::NotBegun,
            None => Ran::Unknown,
        }
    }
}

impl Members {
    pub(super) fn new(now: Moment) -> Self {
        Self {
            listening_since: now,
            slots_max: REGISTERED_MAX,
            ..Self::default()
        }
    }

    /// Limits the number of registered slots. Every worker may still register at least one.
    pub(super) fn limit_slots(&mut self, slots_max: usize) {
        self.slots_max = slots_max.min(REGISTERED_MAX);
    }

    /// The number of slots that were refused because the limit was reached.
    pub(super) fn refused(&self) -> usize {
        self.refused.len()
    }

    /// Measures every worker's silence from now, because this broker's loop was stalled (rule A3).
    pub(super) const fn restart_clock(&mut self, now: Moment) {
        self.listening_since = now;
    }

    /// Adds a live worker that has not registered yet.
    fn expect(&mut self, state: &WorkerState) {
        let worker = PongWorker {
            worker: state.member.worker,
            pid: state.pid,
            pool: state.pool.clone(),
            slots: state.slots.len() as u32,
            busy: state.slots.iter().filter(|slot| slot.serves()).count() as u32,
            expected: true,
            ..PongWorker::default()
        };
        self.expected.insert(state.member, worker);
    }

    /// Whether this worker is probably alive but has not registered yet.
    pub(super) fn expects(&self, member: WorkerInstance) -> bool {
        self.expected.contains_key(&member)
    }

    /// The live workers that have not registered yet. Some may be private.
    pub(super) fn expected(&self) -> impl Iterator<Item = &PongWorker> {
        self.expected.values()
    }

    /// The highest term that any slot has reported.
    pub(super) const fn highest_term(&self) -> Term {
        self.highest_term
    }

    /// Adds a worker of an earlier broker, according to its state file.
    pub(super) fn recover(&mut self, shared: &mut Shared, leasing: &mut Leasing, state: &WorkerState) {
        // If the worker left, its process may still be alive and registered as another worker.
        if !state.alive || state.left {
            return self.on_ended(shared, leasing, state.member, state.left, Some(state));
        }
        self.expect(state);
        // If the worker has died in the meantime, watching its process fails, and the broker notices the death.
        let process = (state.pid, state.start_ticks);
        shared.actions.push(Action::Watch(state.member, process));
    }

    /// Handles REGISTER, by which a worker or slot registers, sends a heartbeat, or leaves.
    pub(super) fn on_register(&mut self, shared: &mut Shared, leasing: &mut Leasing, from: Peer, register: &Register) {
        if register.leaves {
            self.on_leave(shared, leasing, register);
            shared.send(from, Message::Disconnect(Disconnect::NotRegistered));
        } else if let Some(refusal) = self.refusal(shared, leasing, from, register) {
            if refusal == Disconnect::TooMany {
                self.refused.insert(slot_key(register));
            }
            shared.send(from, Message::Disconnect(refusal));
        } else if register.slot.is_control() {
            self.register_control(shared, leasing, from, register);
        } else {
            self.register_slot(shared, leasing, from, register);
        }
    }

    fn on_leave(&mut self, shared: &mut Shared, leasing: &mut Leasing, register: &Register) {
        let id = register.member();
        if !register.slot.is_control() {
            leasing.on_slot_left(shared, slot_key(register));
        } else if leasing.awaits(id) {
            // A slot's answer is in flight or was lost. The state file will show what happened once the process exits.
            shared.registry.drain(id);
        } else {
            self.on_ended(shared, leasing, id, true, None);
        }
    }

    /// Returns the reason to refuse a REGISTER, or `None` to accept it.
    fn refusal(&self, shared: &Shared, leasing: &Leasing, from: Peer, register: &Register) -> Option<Disconnect> {
        let known = shared.registry.key_of(from);
        let is_heartbeat = register.slot.is_control() && known.is_some();
        if leasing.is_stopping() && !is_heartbeat {
            return Some(Disconnect::Leaving);
        }
        if known.is_none() && shared.registry.len() >= self.limit_for(register) {
            return Some(Disconnect::TooMany);
        }
        if let Some(known) = known
            && known != slot_key(register)
        {
            return Some(Disconnect::Unexpected);
        }
        if let Some(ended) = self.ended.get(&register.member())
            && ended.fate == Fate::Left
        {
            // The worker has already left, so this message is stale. If the worker were registered again, it might
            // never be removed, because its process can keep running as another worker.
            return Some(Disconnect::Leaving);
        }
        None
    }

    /// The number of registered connections at which this sender is refused.
    fn limit_for(&self, register: &Register) -> usize {
        // Every worker needs its control thread and one slot. A slot with a Hit must register, or the Hit is lost.
        let is_essential = register.slot.number <= 1;
        let has_hit = register.last.as_ref().is_some_and(|last| last.over.is_none());
        if is_essential || has_hit {
            REGISTERED_MAX
        } else {
            self.slots_max
        }
    }

    /// Registers a worker's control thread, or handles its heartbeat.
    fn register_control(&mut self, shared: &mut Shared, leasing: &mut Leasing, from: Peer, register: &Register) {
        let id = register.member();
        let mut answer = answer_to(shared, leasing, register);
        answer.wakes = Some(shared.registry.wakes(id));
        if shared.registry.key_of(from).is_none() {
            // If the control thread has a new connection, the slots may need new ones too. Sending term 0 makes them
            // register again.
            answer.heard = Term(0);
        }
        shared.send(from, Message::Registered(answer));
        let was_responsive = shared.is_responsive(id);
        self.add_to_registry(shared, from, register);
        if !was_responsive && shared.is_responsive(id) {
            // The worker is running again, or its server is accepting connections again.
            leasing.on_capacity(shared, &register.pool, 0);
        } else {
            leasing.serve_queue(shared, &register.pool);
        }
        leasing.wake(shared, &register.pool);
    }

    fn register_slot(&mut self, shared: &mut Shared, leasing: &mut Leasing, from: Peer, register: &Register) {
        let answer = answer_to(shared, leasing, register);
        shared.send(from, Message::Registered(answer));
        if register.term != shared.config.term && !is_planted(Bug::UsesUnconfirmedSlot) {
            // Rule L18: the slot may still accept a lease from another broker. The answer tells it this broker's term,
            // and it then registers again. If the slot knows a higher term, this broker must exit (rule L10).
            self.highest_term = self.highest_term.max(register.term);
            return;
        }
        self.add_to_registry(shared, from, register);
        leasing.on_registered(shared, slot_key(register), register.last.as_ref());
        leasing.wake(shared, &register.pool);
    }

    /// Records an accepted REGISTER, and starts to watch the worker's process if the worker is new.
    fn add_to_registry(&mut self, shared: &mut Shared, from: Peer, register: &Register) {
        let id = register.member();
        self.refused.remove(&slot_key(register));
        if let Some(reentry) = register.reentry {
            self.reentries.insert(id, reentry);
        }
        // An earlier worker with the same number stays registered, because it may still be alive.
        if shared.registry.register(shared.now, from, register) {
            self.expected.remove(&id);
            shared.totals.set_dead(&register.pool, false);
            let process = (register.pid, register.start_ticks);
            shared.actions.push(Action::Watch(id, process));
        }
    }

    /// Handles the exit of a worker's process. Its slots receive no new Hits. Returns its connections.
    pub(super) fn on_process_ended(&mut self, shared: &mut Shared, id: WorkerInstance) -> BTreeSet<Peer> {
        self.ending.insert(id);
        shared.registry.drain(id)
    }

    /// Handles a worker's end once its last handler process has exited. `state` is its state file.
    pub(super) fn on_died(
        &mut self,
        shared: &mut Shared,
        leasing: &mut Leasing,
        id: WorkerInstance,
        state: Option<&WorkerState>,
    ) {
        self.ending.remove(&id);
        let has_left = state.is_some_and(|state| state.left);
        self.on_ended(shared, leasing, id, has_left, state);
    }

    /// Removes a worker that died or left. For a worker that left, this is called again when its process exits.
    fn on_ended(
        &mut self,
        shared: &mut Shared,
        leasing: &mut Leasing,
        id: WorkerInstance,
        has_left: bool,
        state: Option<&WorkerState>,
    ) {
        self.expected.remove(&id);
        self.reentries.remove(&id);
        self.broadcasts.forget(id);
        self.refused.retain(|(worker, _)| *worker != id);
        let ended = self.ended.entry(id).or_insert_with(|| {
            self.ended_order.push_back(id);
            EndedWorker {
                fate: Fate::Died,
                at: shared.now,
                broadcasts: None,
            }
        });
        if has_left {
            ended.fate = Fate::Left;
        }
        if let Some(state) = state {
            ended.broadcasts = Some(state.broadcasts.clone());
        }
        if self.ended_order.len() > FATES_MAX
            && let Some(oldest) = self.ended_order.pop_front()
        {
            self.ended.remove(&oldest);
        }
        // A private pool belongs to its command, and ends with it.
        let pool = shared.registry.worker(id).map(|worker| worker.pool.clone());
        let pool = pool.filter(|pool| !has_left && !shared.registry.is_private(pool));
        if shared.registry.remove_worker(id) {
            shared.actions.push(Action::Unwatch(id));
        }
        if let Some(pool) = pool.filter(|pool| shared.registry.workers().all(|(_, worker)| worker.pool != *pool)) {
            shared.totals.set_dead(&pool, true);
        }
        leasing.on_worker_ended(shared, id, has_left, state);
    }

    /// The number of registered and expected workers, and descriptions of up to `max` of them for PONG.
    pub(super) fn describe(&self, shared: &Shared, max: usize) -> (usize, Vec<PongWorker>) {
        let now = shared.now;
        let registry = &shared.registry;
        let silence_max = shared.config.silence_max();
        let patience = shared.config.patience;
        let silence = now.since(self.listening_since);
        let expected = self.expected.values().map(|worker| PongWorker {
            hung: if silence >= patience { worker.slots } else { 0 },
            silent_ms: milliseconds(silence),
            silent: silence >= silence_max,
            ..worker.clone()
        });
        let mut all = registry.describe(now, silence_max, patience, max);
        all.extend(expected.take(max - all.len()));
        all.sort_by_key(|worker| worker.worker);
        for worker in &mut all {
            worker.is_drained = shared.is_drained(&worker.pool);
        }
        (registry.workers().count() + self.expected.len(), all)
    }

    /// Answers ROLL with the list of workers. During the first interval, expected workers may still be registering. In
    /// that case no answer is sent, and the issuer repeats ROLL (rule B1).
    pub(super) fn on_roll(&self, shared: &mut Shared, from: Peer, roll: &Roll) {
        if !self.expected.is_empty() && shared.now.since(self.listening_since) < shared.config.interval {
            return;
        }
        let registered = shared.registry.workers();
        let registered = registered.map(|(member, worker)| (member, &worker.pool, worker.is_draining));
        let expected = self.expected.iter();
        let expected = expected.map(|(member, worker)| (*member, &worker.pool, false));
        let is_wanted = |pool: &String| roll.pool.as_ref().is_none_or(|wanted| wanted == pool);
        let all = registered.chain(expected);
        let all = all.filter(|(_, pool, _)| is_wanted(pool) && !shared.registry.hides(pool, from));
        let listed = |(member, pool, draining): (WorkerInstance, &String, bool)| ListedWorker {
            member,
            pool: pool.clone(),
            draining,
            is_private: shared.registry.is_private(pool),
            reentry: self.reentries.get(&member).copied(),
        };
        let mut members: Vec<ListedWorker> = all.map(listed).collect();
        members.sort_by_key(|one| one.member);
        let total = members.len() as u32;
        members.truncate(MEMBERS_LISTED_MAX);
        let roster = Roster {
            id: roll.id,
            total,
            members,
            unfinished: Vec::new(),
        };
        shared.send(from, Message::Roster(roster));
    }

    /// Answers CHECK with the condition of each worker that has not answered a broadcast.
    pub(super) fn on_check(&self, shared: &mut Shared, from: Peer, check: &Check) {
        for member in &check.members {
            if let Some(condition) = self.condition(shared, *member, check.id) {
                shared.send(from, Message::Condition(condition));
            }
        }
    }

    /// A worker's condition, or `None` if it is not known yet, in which case the issuer repeats CHECK.
    fn condition(&self, shared: &Shared, member: WorkerInstance, id: BroadcastId) -> Option<Condition> {
        let now = shared.now;
        let silence = now.since(self.listening_since);
        let (silent, stopped, fate, ran) = if self.ending.contains(&member) {
            return None;
        } else if let Some(worker) = shared.registry.worker(member) {
            (
                now.since(worker.last_message_at),
                worker.loop_stopped_for(now, 0),
                None,
                Ran::Unknown,
            )
        } else if self.expects(member) {
            // The worker has not registered, but this broker watches its process and so knows that it is alive.
            (silence, Duration::ZERO, None, Ran::Unknown)
        } else if let Some(ended) = self.ended.get(&member) {
            (now.since(ended.at), Duration::ZERO, Some(ended.fate), ended.ran(id))
        } else if silence < shared.config.silence_max() {
            return None;
        } else {
            (Duration::ZERO, Duration::ZERO, Some(Fate::Unknown), Ran::Unknown)
        };
        Some(Condition {
            id,
            member,
            silent_ms: milliseconds(silent),
            loop_stopped_ms: milliseconds(stopped),
            fate,
            ran,
        })
    }
}

/// The slot or control thread that sent this REGISTER.
const fn slot_key(register: &Register) -> SlotKey {
    (register.member(), register.slot.number)
}

/// Builds the answer to an accepted REGISTER.
fn answer_to(shared: &Shared, leasing: &mut Leasing, register: &Register) -> Registered {
    let gave_up = if register.has_access_log {
        leasing.take_gave_up(shared.now, &register.pool)
    } else {
        Vec::new()
    };
    Registered {
        heard: register.term,
        gave_up,
        ..shared.registered(register.is_private)
    }
}

#[cfg(test)]
mod tests;
