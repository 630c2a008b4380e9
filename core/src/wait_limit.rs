//! Decides which of a listener's callers may wait for a full pool (`--max-waiting`, rule Q7).
//!
//! The listener reports each caller's [`Standing`] whenever it changes, and carries out the [`Decision`]s. A caller is
//! judged once, when it first has to wait. If it is *admitted*, nothing here ends its wait.
//!
//! Only a broker knows whether a pool is full, so no caller is refused on the strength of the backlog alone: if the
//! backlog grows beyond the limit, its callers ask the broker. That also puts the refused caller in the access log.
//!
//! A queue counts as full from the first answer that says so until its last caller has left. A pool whose servers are
//! replaced often has an unleased slot much of the time, and would otherwise admit a share of all callers forever.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::protocol::Moment;
use crate::protocol::mutation::{Rule, is_off};
use crate::session::Session;

/// How long other hosts get to offer their idle or sleeping slots with ROOM, before a full queue counts as a full pool.
/// They do not answer if they have none.
pub const ROOM_WITHIN: Duration = Duration::from_millis(100);

/// What a broker said about its host's slots when it queued a caller.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Load {
    /// No worker can serve.
    NoSlots,
    /// Some slots are not leased, for example because their servers are starting or asleep.
    Partial,
    /// All slots are leased.
    Full,
}

impl Load {
    /// The load if `busy` of the registered `slots` are leased, and at least `expected` slots will register.
    const fn of(slots: u32, busy: u32, expected: u32) -> Self {
        if slots == 0 {
            Self::NoSlots
        } else if busy < slots || slots < expected {
            Self::Partial
        } else {
            Self::Full
        }
    }
}

/// Where a caller without a slot is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Standing {
    /// The listener's `--limit` holds it back.
    Postponed,
    /// It is in the listener's backlog, which extends the queue of this host's broker.
    InBacklog,
    /// It is in no queue, and waits for a broker's answer.
    Asking,
    /// It is in a broker's queue.
    Queued {
        /// The broker's host, or `None` for this one.
        host: Option<String>,
        /// The broker's last answer.
        load: Load,
        /// Whether other hosts serve the pool, too.
        may_move: bool,
    },
}

/// What the listener must do.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Decision<K> {
    /// Make the callers in this pool's backlog ask the broker.
    Recall(String),
    /// Withdraw this caller from any broker's queue, and then refuse it.
    Refuse(K),
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum QueueId {
    Postponed,
    Broker(Option<String>),
}

impl Standing {
    /// The standing of a caller that asks brokers for a slot, or `None` if it has stopped waiting. `own_slots` is the
    /// number of slots that this host is known to have once they have all registered.
    pub fn of(session: &Session, own_slots: u32) -> Option<Self> {
        let Some((slots, busy)) = session.queued_behind() else {
            return session.wait_reason().map(|_| Self::Asking);
        };
        let host = session.host().map(str::to_owned);
        let expected = if host.is_none() { own_slots } else { 0 };
        Some(Self::Queued {
            host,
            load: Load::of(slots, busy, expected),
            may_move: session.may_move(),
        })
    }

    fn queue(&self) -> Option<QueueId> {
        match self {
            Self::Postponed => Some(QueueId::Postponed),
            Self::InBacklog => Some(QueueId::Broker(None)),
            Self::Asking => None,
            Self::Queued { host, .. } => Some(QueueId::Broker(host.clone())),
        }
    }
}

#[derive(Debug)]
struct Caller {
    pool: String,
    standing: Standing,
    is_admitted: bool,
}

/// This listener's share of a queue. It exists only while it has callers.
#[derive(Debug, Default)]
struct Queue {
    callers: usize,
    admitted: usize,
    full_since: Option<Moment>,
}

/// The callers of one pool. It exists only while it has any.
#[derive(Debug)]
struct Pool<K> {
    callers: usize,
    /// How many admitted callers are asking. They have probably got a slot, but return to a queue if it declines.
    under_way: usize,
    queues: BTreeMap<QueueId, Queue>,
    /// The callers that are in a queue but have not been admitted.
    undecided: BTreeSet<K>,
}

impl<K> Pool<K> {
    /// How many admitted callers wait because the pool is full.
    fn waiting(&self) -> usize {
        let full = self.queues.values().filter(|queue| queue.full_since.is_some());
        full.map(|queue| queue.admitted).sum()
    }

    /// When other hosts and leased slots have had time to answer, provided that a queue stays full.
    fn settled_at(&self) -> Option<Moment> {
        let since = self.queues.values().filter_map(|queue| queue.full_since).min()?;
        Some(since + ROOM_WITHIN)
    }

    /// Whether each caller that `--limit` has let through has a slot, or waits in a full queue.
    fn is_limit_in_use(&self) -> bool {
        let is_counted = |(id, queue): &(&QueueId, &Queue)| **id == QueueId::Postponed || queue.full_since.is_some();
        let counted = self.queues.iter().filter(is_counted).map(|(_, queue)| queue.callers);
        counted.sum::<usize>() == self.callers
    }
}

/// Where each of a listener's callers waits, and which have been admitted. `K` must sort callers in order of arrival.
#[derive(Debug)]
pub struct WaitLimit<K> {
    max: u32,
    callers: BTreeMap<K, Caller>,
    pools: BTreeMap<String, Pool<K>>,
    /// The hosts with a new broker, and until when its workers may still be registering.
    recovering: BTreeMap<Option<String>, Moment>,
}

impl<K: Copy + Ord> WaitLimit<K> {
    /// Lets at most `max` callers wait for each pool.
    pub const fn new(max: u32) -> Self {
        Self {
            max,
            callers: BTreeMap::new(),
            pools: BTreeMap::new(),
            recovering: BTreeMap::new(),
        }
    }

    /// The limit.
    pub const fn max(&self) -> u32 {
        self.max
    }

    /// Records where a caller of this pool is now.
    pub fn set(&mut self, now: Moment, id: K, pool: &str, standing: Standing) {
        let before = self.callers.get(&id);
        if before.is_some_and(|before| before.standing == standing) {
            return;
        }
        let caller = Caller {
            pool: pool.to_owned(),
            standing,
            is_admitted: before.is_some_and(|before| before.is_admitted),
        };
        self.replace(id, Some(caller));
        self.judge_queue(now, id);
    }

    /// Forgets a caller that has got a slot or stopped waiting.
    pub fn remove(&mut self, id: K) {
        self.replace(id, None);
    }

    /// Lets a caller wait whatever the limit, for example because it has already had a slot.
    pub fn admit(&mut self, id: K) {
        let Some(caller) = self.callers.get_mut(&id).filter(|caller| !caller.is_admitted) else {
            return;
        };
        caller.is_admitted = true;
        let Some(pool) = self.pools.get_mut(&caller.pool) else {
            return;
        };
        pool.undecided.remove(&id);
        match caller.standing.queue().and_then(|queue| pool.queues.get_mut(&queue)) {
            Some(queue) => queue.admitted += 1,
            None => pool.under_way += 1,
        }
    }

    /// Records that this host has a new broker. For `within`, that broker may know only some of the slots, so its
    /// queue does not count as full.
    pub fn on_broker_replaced(&mut self, now: Moment, host: Option<&str>, within: Duration) {
        let host = host.map(str::to_owned);
        let id = QueueId::Broker(host.clone());
        for queue in self.pools.values_mut().filter_map(|pool| pool.queues.get_mut(&id)) {
            queue.full_since = None;
        }
        self.recovering.retain(|_, until| now < *until);
        self.recovering.insert(host, now + within);
    }

    /// Admits the callers that may wait, and returns the next decision about one that may not. Carry it out and report
    /// the new standings before the next call.
    pub fn next(&mut self, now: Moment) -> Option<Decision<K>> {
        loop {
            let firsts = self.pools.values().filter_map(|pool| pool.undecided.first());
            match firsts.copied().find_map(|id| Some((id, self.judge(now, id)?)))? {
                (id, Verdict::Admit) => self.admit(id),
                (id, Verdict::Refuse) => return Some(Decision::Refuse(id)),
                (id, Verdict::AskBroker) => return Some(Decision::Recall(self.callers.get(&id)?.pool.clone())),
            }
        }
    }

    /// When to call [`next`](Self::next) if no event occurs before then.
    pub fn next_deadline(&self) -> Option<Moment> {
        let undecided = self.pools.values().filter(|pool| !pool.undecided.is_empty());
        undecided.filter_map(Pool::settled_at).min()
    }

    /// Judges the first undecided caller of a pool. `None` means that it is too early.
    fn judge(&self, now: Moment, id: K) -> Option<Verdict> {
        let caller = self.callers.get(&id)?;
        let pool = self.pools.get(&caller.pool)?;
        let queue = pool.queues.get(&caller.standing.queue()?)?;
        let max = self.max as usize;
        let may_move = matches!(caller.standing, Standing::Queued { may_move: true, .. });
        let may_find_room = may_move && !is_off(Rule::RefusesBeforeRoom);
        match caller.standing {
            Standing::InBacklog if pool.callers <= max || is_off(Rule::UnlimitedBacklog) => Some(Verdict::Admit),
            Standing::InBacklog => Some(Verdict::AskBroker),
            _ if queue.full_since.is_none() || pool.waiting() + pool.under_way < max => Some(Verdict::Admit),
            // A message that is on its way may still make room for this caller.
            _ if may_find_room || pool.waiting() < max => (pool.settled_at()? <= now).then_some(Verdict::Refuse),
            _ => Some(Verdict::Refuse),
        }
    }

    /// Learns from a caller's new standing whether its queue is full. If it is not, admits the caller immediately,
    /// because the queue may be full by the next decision.
    fn judge_queue(&mut self, now: Moment, id: K) -> Option<()> {
        let caller = self.callers.get(&id)?;
        let pool = self.pools.get_mut(&caller.pool)?;
        let load = match &caller.standing {
            Standing::Asking | Standing::InBacklog => return None,
            Standing::Postponed if pool.is_limit_in_use() => Load::Full,
            Standing::Postponed => Load::Partial,
            Standing::Queued { .. } if is_off(Rule::RefusesWithoutSlots) => Load::Full,
            Standing::Queued { host, .. } if self.recovering.get(host).is_some_and(|until| now < *until) => {
                Load::NoSlots
            }
            Standing::Queued { load, .. } => *load,
        };
        let queue = pool.queues.get_mut(&caller.standing.queue()?)?;
        queue.full_since = match load {
            Load::NoSlots => None,
            Load::Partial => queue.full_since,
            Load::Full => queue.full_since.or(Some(now)),
        };
        queue.full_since.is_none().then(|| self.admit(id))
    }

    /// Replaces a caller's entry, and updates the counts. The new entry is counted first, so that a queue in which the
    /// caller stays keeps its state.
    fn replace(&mut self, id: K, after: Option<Caller>) {
        let before = self.callers.remove(&id);
        if let Some(pool) = before.as_ref().and_then(|before| self.pools.get_mut(&before.pool)) {
            pool.undecided.remove(&id);
        }
        if let Some(after) = after {
            self.count(id, &after);
            self.callers.insert(id, after);
        }
        if let Some(before) = before {
            self.uncount(&before);
        }
    }

    fn count(&mut self, id: K, caller: &Caller) {
        let pool = self.pools.entry(caller.pool.clone()).or_insert_with(|| Pool {
            callers: 0,
            under_way: 0,
            queues: BTreeMap::new(),
            undecided: BTreeSet::new(),
        });
        pool.callers += 1;
        if let Some(queue) = caller.standing.queue() {
            let queue = pool.queues.entry(queue).or_default();
            queue.callers += 1;
            queue.admitted += usize::from(caller.is_admitted);
            pool.undecided.extend((!caller.is_admitted).then_some(id));
        } else {
            pool.under_way += usize::from(caller.is_admitted);
        }
    }

    fn uncount(&mut self, caller: &Caller) {
        let Some(pool) = self.pools.get_mut(&caller.pool) else {
            return;
        };
        if let Some(queue) = caller.standing.queue().and_then(|queue| pool.queues.get_mut(&queue)) {
            queue.callers -= 1;
            queue.admitted -= usize::from(caller.is_admitted);
        } else {
            pool.under_way -= usize::from(caller.is_admitted);
        }
        pool.queues.retain(|_, queue| queue.callers > 0);
        pool.callers -= 1;
        if pool.callers == 0 {
            self.pools.remove(&caller.pool);
        }
    }
}

#[derive(Clone, Copy)]
enum Verdict {
    Admit,
    AskBroker,
    Refuse,
}

#[cfg(test)]
mod tests;
