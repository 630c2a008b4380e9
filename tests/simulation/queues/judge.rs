//! Compares the run with an ideal queue. The judge sees only when clients arrive, and when slots begin, decline and end
//! Hits.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use zhit_core::protocol::Moment;

use super::plan::{DELAY_US, KNOWN_WITHIN, Plan};
use crate::seeds::{Verdict, require};

pub(super) const NOT_IDLE: &str = "Q1: no slot stays idle while a client waits";
pub(super) const IN_ORDER: &str = "Q2: the clients of a host get slots in their order";
pub(super) const TURNS: &str = "Q2: hosts take turns";

/// How many message delays both rules tolerate, in addition to one round trip per slot.
const DELAYS: u64 = 12;

/// A client's arrival time and index.
pub(super) type Ticket = (Moment, usize);

/// A client that has been overtaken, and must therefore get a slot soon.
struct Debt {
    due_at: Moment,
    host: usize,
    client: Ticket,
    promise: &'static str,
    overtaker: Ticket,
}

pub(super) struct Judge {
    /// Events that are closer together than this count as simultaneous.
    bound: Duration,
    has_one_queue: bool,
    /// When a worker starts late or thaws. Until the queue's broker learns of that worker, new clients can take its
    /// slots ahead of those in the queue.
    surprise_at: Option<Moment>,
    /// The clients of each host that have no slot.
    waiting: [BTreeSet<Ticket>; 2],
    /// The slots that could serve a client, and since when.
    idle: BTreeMap<usize, Moment>,
    /// For each host, how many slots have gone to the other host since its own last turn.
    missed_turns: [u32; 2],
    debts: VecDeque<Debt>,
    /// When each client last found that its slot was already taken.
    missed_at: BTreeMap<Ticket, Moment>,
    /// The clients that wait in the other host's queue although their own host has slots. They take turns with that
    /// host's clients.
    invited: BTreeSet<Ticket>,
}

impl Judge {
    pub(super) fn new(plan: &Plan) -> Self {
        let slots: u64 = plan.workers.iter().map(|worker| u64::from(worker.slots)).sum();
        Self {
            bound: Duration::from_micros(DELAY_US.end * (DELAYS + 2 * slots)),
            has_one_queue: plan.has_one_queue(),
            surprise_at: plan.surprise_at(),
            waiting: Default::default(),
            idle: BTreeMap::new(),
            missed_turns: [0; 2],
            debts: VecDeque::new(),
            missed_at: BTreeMap::new(),
            invited: BTreeSet::new(),
        }
    }

    pub(super) fn on_client_came(&mut self, host: usize, client: Ticket) {
        self.waiting[host].insert(client);
    }

    /// Records that a client got a slot, where it stays even if the slot is frozen. Returns false if this was already
    /// recorded.
    pub(super) fn on_served(&mut self, now: Moment, host: usize, client: Ticket) -> bool {
        if !self.waiting[host].remove(&client) {
            return false;
        }
        if self
            .surprise_at
            .is_some_and(|at| (at..at + KNOWN_WITHIN).contains(&now))
        {
            self.missed_turns = [0; 2];
            return true;
        }
        let (bound, other) = (self.bound, 1 - host);
        let mut owe = |host, earlier: &Ticket, promise| {
            self.debts.push_back(Debt {
                due_at: now + bound,
                host,
                client: *earlier,
                promise,
                overtaker: client,
            });
        };
        let earlier = self.waiting[host].range(..(client.0.before(bound), 0));
        for earlier in earlier.filter(|earlier| !self.invited.contains(earlier)) {
            owe(host, earlier, IN_ORDER);
        }
        self.missed_turns[host] = 0;
        let first = self.waiting[other].first();
        let shares_queue = |first: &&Ticket| self.has_one_queue || self.invited.contains(first);
        if let Some(first) = first
            .filter(shares_queue)
            .filter(|(since, _)| now.since(*since) > bound)
        {
            self.missed_turns[other] += 1;
            // Two leases can arrive in the wrong order.
            if self.missed_turns[other] > 2 {
                owe(other, first, TURNS);
            }
        }
        true
    }

    /// Allows this client to have overtaken others. Call this only for the exceptions that rule Q2 names.
    pub(super) fn excuse(&mut self, overtaker: Ticket) {
        self.debts.retain(|debt| debt.overtaker != overtaker);
    }

    /// Records that the slot chosen for this client has meanwhile taken another client. Later clients may overtake this
    /// one only if they are already on their way to other slots.
    pub(super) fn on_slot_missed(&mut self, now: Moment, client: Ticket) {
        self.missed_at.insert(client, now);
        self.invited.remove(&client);
    }

    /// Records that the other host has queued this client.
    pub(super) fn on_queued_elsewhere(&mut self, now: Moment, client: Ticket) {
        if !self.has_one_queue && self.invited.insert(client) {
            self.missed_at.insert(client, now);
        }
    }

    /// Records since when a slot has been idle. `None` means that it is busy or frozen.
    pub(super) fn set_idle(&mut self, slot: usize, since: Option<Moment>) {
        match since {
            Some(since) => _ = self.idle.entry(slot).or_insert(since),
            None => _ = self.idle.remove(&slot),
        }
    }

    /// Records that a slot got a client. If the brokers need not have noticed that slot yet, this client was meant for
    /// another idle one, which may now stay unnoticed instead.
    pub(super) fn on_slot_taken(&mut self, now: Moment, slot: usize) {
        let known_at = self.idle.remove(&slot).filter(|known_at| *known_at > now);
        if let Some((known_at, longest_idle)) = known_at.zip(self.idle.values_mut().min()) {
            *longest_idle = known_at.max(*longest_idle);
        }
    }

    /// Checks the period between the previous event and `now`.
    pub(super) fn check(&mut self, now: Moment) -> Verdict {
        while let Some(debt) = self.debts.pop_front_if(|debt| debt.due_at < now) {
            let missed_at = self.missed_at.get(&debt.client);
            let was_away = missed_at.is_some_and(|at| debt.due_at.since(*at) <= self.bound * 2);
            require(
                was_away || !self.waiting[debt.host].contains(&debt.client),
                debt.promise,
                || {
                    let Debt { client, overtaker, .. } = debt;
                    format!("{client:?} still waits at {now:?}, although {overtaker:?} has a slot")
                },
            )?;
        }
        let client = self.waiting.iter().filter_map(BTreeSet::first).min();
        let slot = self.idle.iter().min_by_key(|(_, since)| **since);
        let Some((client, (slot, since))) = client.zip(slot) else {
            return Ok(());
        };
        require(now.since(client.0.max(*since)) <= self.bound, NOT_IDLE, || {
            format!("{client:?} still waits at {now:?}, and slot {slot} is idle since {since:?}")
        })
    }
}
