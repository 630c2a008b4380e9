//! Stores the listeners' reports about their waiting callers. These reports never affect leasing.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::protocol::limits::BACKLOGS_MAX;
use crate::protocol::message::{BacklogReport, PoolQueue, Waiting};
use crate::protocol::time::milliseconds;
use crate::protocol::{Moment, SlotId};

#[derive(Clone, Debug, Default)]
pub(super) struct Backlogs {
    /// The last report of each listener, and when it arrived.
    reports: BTreeMap<u64, (Moment, BacklogReport)>,
    changes: u64,
}

impl Backlogs {
    pub(super) fn set(&mut self, now: Moment, report: BacklogReport) {
        let listener = report.listener;
        self.changes += 1;
        self.reports.remove(&listener);
        if !report.usage.queues.is_empty() && self.reports.len() < BACKLOGS_MAX {
            self.reports.insert(listener, (now, report));
        }
    }

    /// Stores a report from a listener on another machine, keeping only its queue lengths. Such listeners may use at
    /// most half of the entries.
    pub(super) fn set_remote(&mut self, now: Moment, report: BacklogReport) {
        if self.reports.len() < BACKLOGS_MAX / 2 || self.reports.contains_key(&report.listener) {
            let mut numbers = BacklogReport {
                listener: report.listener,
                ..BacklogReport::default()
            };
            numbers.usage.queues = report.usage.queues;
            self.set(now, numbers);
        }
    }

    /// Forgets listeners that have been silent for `silence_max`.
    pub(super) fn expire(&mut self, now: Moment, silence_max: Duration) {
        self.reports.retain(|_, (at, _)| now.since(*at) < silence_max);
    }

    /// A counter that increases whenever a report arrives.
    pub(super) const fn changes(&self) -> u64 {
        self.changes
    }

    pub(super) fn full_pools(&self) -> impl Iterator<Item = &String> {
        self.reports.values().flat_map(|(_, report)| &report.full)
    }

    pub(super) fn lengths(&self) -> impl Iterator<Item = &PoolQueue> {
        self.reports.values().flat_map(|(_, report)| &report.usage.queues)
    }

    /// The callers that have waited longest in each listener.
    pub(super) fn longest(&self, now: Moment) -> impl Iterator<Item = Waiting> {
        self.reports.values().flat_map(move |(at, report)| {
            report.usage.waiting.iter().map(move |caller| Waiting {
                waited_ms: caller.waited_ms.saturating_add(milliseconds(now.since(*at))),
                ..caller.clone()
            })
        })
    }

    /// The slots that are serving these listeners. The broker has no lease for such a slot if its Hits are short.
    pub(super) fn busy_slots(&self) -> BTreeSet<SlotId> {
        let busy = self.reports.values().flat_map(|(_, report)| &report.usage.busy);
        busy.copied().collect()
    }
}
