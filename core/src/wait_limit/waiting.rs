//! Counts the callers that wait for one pool, and keeps what the brokers have told them.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;

use super::{Caller, Standing};
use crate::protocol::Moment;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum QueueId {
    Postponed,
    Broker(Option<String>),
}

impl QueueId {
    fn of(standing: &Standing) -> Option<Self> {
        match standing {
            Standing::Postponed => Some(Self::Postponed),
            Standing::InBacklog => Some(Self::Broker(None)),
            Standing::Asking { .. } => None,
            Standing::Queued { host, .. } => Some(Self::Broker(host.clone())),
        }
    }
}

/// This listener's share of a queue. It exists only while it has callers.
#[derive(Debug)]
struct Queue {
    callers: usize,
    since: Moment,
}

/// What a broker said when it last queued a caller.
#[derive(Clone, Copy, Debug)]
pub(super) struct Answer {
    /// The slots of its host, or `None` if it knows of none or may not know them all.
    pub(super) slots: Option<usize>,
    /// How many slots of its host have no Hit, for example because their servers are restarting or frozen.
    pub(super) unleased: usize,
    pub(super) wakes_servers: bool,
}

/// The callers of one pool that have no slot.
#[derive(Debug)]
pub(super) struct Waiting<K> {
    callers: usize,
    admitted: usize,
    /// How many admitted callers are asking. They have probably got a slot, but return to a queue if it declines.
    under_way: usize,
    /// The callers that are in a queue but have not been admitted.
    undecided: BTreeSet<K>,
    /// The callers that ask this host and have not been admitted. Its broker has leased a slot to each one that asked
    /// before a queued caller.
    asking_here: BTreeSet<K>,
    queues: BTreeMap<QueueId, Queue>,
    /// An answer counts only while its queue has callers. It arrives before its caller is counted there.
    answers: BTreeMap<QueueId, Answer>,
    /// Whether a slot has owed an answer for longer than a working one needs.
    pub(super) has_frozen_slot: bool,
}

impl<K> Default for Waiting<K> {
    fn default() -> Self {
        Self {
            callers: 0,
            admitted: 0,
            under_way: 0,
            undecided: BTreeSet::new(),
            asking_here: BTreeSet::new(),
            queues: BTreeMap::new(),
            answers: BTreeMap::new(),
            has_frozen_slot: false,
        }
    }
}

impl<K: Copy + Ord> Waiting<K> {
    pub(super) const fn len(&self) -> usize {
        self.callers
    }

    pub(super) const fn admitted(&self) -> usize {
        self.admitted
    }

    pub(super) const fn admitted_in_queues(&self) -> usize {
        self.admitted - self.under_way
    }

    pub(super) fn is_anybody_asking(&self) -> bool {
        self.callers > self.admitted_in_queues() + self.undecided.len()
    }

    pub(super) fn first_undecided(&self) -> Option<K> {
        self.undecided.first().copied()
    }

    /// Since when the oldest queue has had callers.
    pub(super) fn since(&self) -> Option<Moment> {
        self.queues.values().map(|queue| queue.since).min()
    }

    /// The unleased slots of the hosts where callers are queued.
    pub(super) fn unleased(&self) -> usize {
        let unleased = self.current_answers().map(|answer| answer.unleased);
        unleased.fold(0, usize::saturating_add)
    }

    /// By how many this listener's callers at this host's slots exceed the slots that count as leased. Those callers
    /// are the `passed` ones, and the ones before `id` whose slot has not answered.
    pub(super) fn overbooked(&self, id: K, passed: usize) -> usize {
        let here = QueueId::Broker(None);
        if !self.queues.contains_key(&here) {
            return 0;
        }
        let answer = self.answers.get(&here);
        let leased = answer.and_then(|answer| Some(answer.slots? - answer.unleased));
        leased.map_or(0, |leased| {
            (passed + self.asking_here.range(..id).count()).saturating_sub(leased)
        })
    }

    /// Whether one of these hosts is waking servers.
    pub(super) fn wakes_servers(&self) -> bool {
        self.current_answers().any(|answer| answer.wakes_servers)
    }

    fn current_answers(&self) -> impl Iterator<Item = &Answer> {
        self.queues.keys().filter_map(|id| self.answers.get(id))
    }

    pub(super) fn on_answer(&mut self, host: Option<String>, answer: Answer) {
        self.answers.insert(QueueId::Broker(host), answer);
    }

    /// A caller has got a slot on this host. That may have been one of the unleased slots, and the host's next answer
    /// can take an interval, during which callers in other queues would count the slot twice.
    pub(super) fn on_leased(&mut self, host: Option<&str>) {
        if let Some(answer) = self.answers.get_mut(&QueueId::Broker(host.map(str::to_owned))) {
            answer.unleased = answer.unleased.saturating_sub(1);
        }
    }

    pub(super) fn on_admitted(&mut self, id: K, standing: &Standing) {
        self.undecided.remove(&id);
        self.asking_here.remove(&id);
        self.admitted += 1;
        self.under_way += usize::from(matches!(standing, Standing::Asking { .. }));
    }

    /// A caller has arrived, or has a new standing. It is counted there first, so that a queue in which it stays keeps
    /// its age.
    pub(super) fn on_moved(&mut self, now: Moment, id: K, before: Option<&Caller>, after: &Caller) {
        let queue = QueueId::of(&after.standing);
        let is_undecided = queue.is_some() && !after.is_admitted;
        if let Some(queue) = queue {
            let new = Queue { callers: 0, since: now };
            self.queues.entry(queue).or_insert(new).callers += 1;
        }
        if let Some(before) = before {
            self.on_left(id, before);
        }
        self.callers += 1;
        self.undecided.extend(is_undecided.then_some(id));
        if after.is_admitted {
            self.on_admitted(id, &after.standing);
        } else if after.standing == (Standing::Asking { is_here: true }) {
            self.asking_here.insert(id);
        }
    }

    pub(super) fn on_left(&mut self, id: K, caller: &Caller) {
        self.callers -= 1;
        self.admitted -= usize::from(caller.is_admitted);
        self.undecided.remove(&id);
        self.asking_here.remove(&id);
        match QueueId::of(&caller.standing).and_then(|queue| self.queues.get_mut(&queue)) {
            Some(queue) => queue.callers -= 1,
            None => self.under_way -= usize::from(caller.is_admitted),
        }
        self.queues.retain(|_, queue| queue.callers > 0);
    }
}

impl<K: Copy + Ord + Debug> Waiting<K> {
    /// Asserts that the counters and sets describe exactly these callers.
    pub(super) fn check_invariants(&self, callers: &[(K, &Caller)]) {
        let those = |is_one: fn(&Caller) -> bool| -> BTreeSet<K> {
            let matching = callers.iter().filter(|(_, caller)| is_one(caller));
            matching.map(|(id, _)| *id).collect()
        };
        let admitted = those(|caller| caller.is_admitted);
        let in_queues = those(|caller| QueueId::of(&caller.standing).is_some());
        let asking_here = those(|caller| caller.standing == Standing::Asking { is_here: true });
        assert_eq!(self.callers, callers.len(), "the callers are miscounted");
        assert_eq!(self.admitted, admitted.len(), "the admitted callers are miscounted");
        assert_eq!(
            self.under_way,
            (&admitted - &in_queues).len(),
            "the callers under way are miscounted"
        );
        assert_eq!(self.undecided, &in_queues - &admitted, "other callers are undecided");
        assert_eq!(
            self.asking_here,
            &asking_here - &admitted,
            "other callers are asking here"
        );

        let mut lengths = BTreeMap::new();
        for queue in callers.iter().filter_map(|(_, caller)| QueueId::of(&caller.standing)) {
            *lengths.entry(queue).or_default() += 1;
        }
        let counted: BTreeMap<_, _> = self
            .queues
            .iter()
            .map(|(id, queue)| (id.clone(), queue.callers))
            .collect();
        assert_eq!(counted, lengths, "the queues are miscounted");
        for answer in self.answers.values() {
            let is_possible = answer.slots.is_none_or(|slots| answer.unleased <= slots);
            assert!(is_possible, "more slots are unleased than exist: {answer:?}");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::corruption::{Corruption, assert_noticed};

    fn caller() -> Caller {
        Caller {
            pool: "web".to_owned(),
            standing: Standing::InBacklog,
            since: Moment::ZERO,
            is_admitted: false,
        }
    }

    #[test]
    fn corruption_is_noticed() {
        let with_caller = || {
            let mut waiting = Waiting::default();
            waiting.on_moved(Moment::ZERO, 1, None, &caller());
            waiting
        };
        let corruptions: &[Corruption<Waiting<u8>>] = &[
            ("the callers are", |waiting| waiting.callers += 1),
            ("the admitted callers", |waiting| waiting.admitted += 1),
            ("under way", |waiting| waiting.under_way += 1),
            ("undecided", |waiting| waiting.undecided.clear()),
            ("asking here", |waiting| _ = waiting.asking_here.insert(1)),
            ("the queues", |waiting| waiting.queues.clear()),
            ("than exist", |waiting| {
                let answer = Answer {
                    slots: Some(1),
                    unleased: 2,
                    wakes_servers: false,
                };
                waiting.on_answer(None, answer);
            }),
        ];
        assert_noticed(
            with_caller,
            |waiting| waiting.check_invariants(&[(1, &caller())]),
            corruptions,
        );
    }
}
