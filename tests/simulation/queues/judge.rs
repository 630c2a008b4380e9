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
pub(super) const ONLY_FULL: &str = "Q7: only a full pool turns a caller away";

/// How many message delays both rules tolerate, in addition to one round trip per slot.
const DELAYS: u64 = 12;

/// How many slots in a row a host can get while the other one waits: the last of one round, and the first of the next.
const TURNS_IN_A_ROW_MAX: u32 = 2;

/// Leases that reach their slots within this time of each other may have left the broker in either order.
const LEASE_DELAY_MAX: Duration = Duration::from_micros(DELAY_US.end);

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
    pub(super) bound: Duration,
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
    /// When each host last got a slot.
    served_at: [Moment; 2],
    /// The waiting clients whose lease a slot has declined.
    declined: BTreeSet<Ticket>,
    /// When each waiting client last joined the other host's queue.
    invited_at: BTreeMap<Ticket, Moment>,
    debts: VecDeque<Debt>,
    /// When each client last found that its slot was already taken.
    missed_at: BTreeMap<Ticket, Moment>,
    /// The clients that wait in the other host's queue although their own host has slots. They take turns with that
    /// host's clients.
    invited: BTreeSet<Ticket>,
    /// When callers were turned away. A slot that was idle then must already have had a lease on its way.
    refusals: VecDeque<Moment>,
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
            served_at: [Moment::ZERO; 2],
            declined: BTreeSet::new(),
            invited_at: BTreeMap::new(),
            debts: VecDeque::new(),
            missed_at: BTreeMap::new(),
            invited: BTreeSet::new(),
            refusals: VecDeque::new(),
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
        self.check_order(now, host, client);
        self.count_turn(now, host, client);
        true
    }

    /// Records that a client has stopped waiting without a slot.
    pub(super) fn on_turned_away(&mut self, now: Moment, host: usize, client: Ticket) {
        self.refusals.push_back(now);
        self.waiting[host].remove(&client);
    }

    /// The clients of this host that have no slot.
    pub(super) fn waiting(&self, host: usize) -> impl Iterator<Item = Ticket> {
        self.waiting[host].iter().copied()
    }

    /// Adds a debt for each client of the same host that this one has overtaken.
    fn check_order(&mut self, now: Moment, host: usize, client: Ticket) {
        let invited_at = self.invited_at.remove(&client);
        for earlier in self.waiting[host].range(..(client.0.before(self.bound), 0)) {
            // Order holds only within a queue. Even so, the other host's invitation must have gone to the earlier
            // client, unless that one was away.
            let missed_invitation = match (invited_at, self.missed_at.get(earlier)) {
                (Some(invited_at), Some(missed_at)) => {
                    invited_at.since(*missed_at).max(missed_at.since(invited_at)) <= self.bound
                }
                _ => false,
            };
            if !self.invited.contains(earlier) && !missed_invitation {
                self.debts.push_back(Debt {
                    due_at: now + self.bound,
                    host,
                    client: *earlier,
                    promise: IN_ORDER,
                    overtaker: client,
                });
            }
        }
    }

    /// Counts this client's slot as its host's turn, and adds a debt if the other host has missed too many.
    fn count_turn(&mut self, now: Moment, host: usize, client: Ticket) {
        let other = 1 - host;
        self.missed_turns[host] = 0;
        self.served_at[host] = now;
        self.debts.retain(|debt| debt.host != host || debt.promise != TURNS);
        // A declined client keeps the turn that it already had.
        if self.declined.remove(&client) || now.since(self.served_at[other]) <= LEASE_DELAY_MAX {
            return;
        }
        let Some(&first) = self.waiting[other].first() else {
            return;
        };
        let shares_queue = self.has_one_queue || self.invited.contains(&first);
        if !shares_queue || now.since(first.0) <= self.bound {
            return;
        }
        self.missed_turns[other] += 1;
        if self.missed_turns[other] > TURNS_IN_A_ROW_MAX {
            self.debts.push_back(Debt {
                due_at: now + self.bound,
                host: other,
                client: first,
                promise: TURNS,
                overtaker: client,
            });
        }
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

    /// Records that a slot has declined this client's lease.
    pub(super) fn on_declined(&mut self, now: Moment, client: Ticket) {
        self.declined.insert(client);
        self.on_slot_missed(now, client);
    }

    /// Records that the other host has queued this client.
    pub(super) fn on_queued_elsewhere(&mut self, now: Moment, client: Ticket) {
        if !self.has_one_queue && self.invited.insert(client) {
            self.invited_at.insert(client, now);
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
        while let Some(at) = self.refusals.pop_front_if(|at| *at + self.bound < now) {
            let unused = self.idle.iter().find(|(_, since)| at.since(**since) > self.bound);
            require(unused.is_none(), ONLY_FULL, || {
                format!("a caller was turned away at {at:?}, beside the idle slot {unused:?}")
            })?;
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
