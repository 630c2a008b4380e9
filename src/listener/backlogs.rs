//! The [backlog](Backlog) of each pool that has waiting callers, and the report that lets the broker count them.

use std::collections::BTreeMap;
use std::time::Duration;

use zhit_core::backlog::{Backlog, SearchProgress, Turn};
use zhit_core::protocol::limits::{BUSY_LISTED_MAX, POOLS_COUNTED_MAX, POOLS_LISTED_MAX, WAITING_LISTED_MAX};
use zhit_core::protocol::message::{BacklogReport, PoolQueue, PoolTotals, Usage, Waiting};
use zhit_core::protocol::time::milliseconds;
use zhit_core::protocol::{Moment, SlotId};

use super::table::Id;

/// The shortest time between two reports.
const REPORT_PAUSE: Duration = Duration::from_millis(50);

/// The time at which a caller started waiting, and its id.
pub(super) type Ticket = (Moment, Id);

#[derive(Debug, Default)]
pub(super) struct Backlogs {
    pools: BTreeMap<String, Backlog<Ticket>>,
    /// How long backlogged callers waited for their offers since the last report.
    waits: BTreeMap<String, PoolTotals>,
    /// Whether the last report is out of date.
    pub(super) is_changed: bool,
    reported_at: Moment,
}

impl Backlogs {
    pub(super) fn of(&self, pool: &str) -> &Backlog<Ticket> {
        static EMPTY: Backlog<Ticket> = Backlog::new();
        self.pools.get(pool).unwrap_or(&EMPTY)
    }

    pub(super) fn set(&mut self, pool: String, ticket: Ticket, progress: SearchProgress) {
        let backlog = self.pools.entry(pool).or_default();
        let before = backlog.callers().len();
        backlog.set(ticket, progress);
        self.is_changed |= backlog.callers().len() != before;
    }

    /// Records the broker's permission to keep this pool's later callers in the backlog. The broker grants it when
    /// answering a caller.
    pub(super) fn on_permit(&mut self, now: Moment, pool: &str) {
        if let Some(backlog) = self.pools.get_mut(pool) {
            backlog.on_permit(now);
        }
    }

    /// Revokes that permission, so that all callers of this pool must ask the broker. `None` applies to every pool.
    pub(super) fn on_recall(&mut self, pool: Option<&str>) {
        let pools = self.pools.iter_mut();
        let recalled = pools.filter(|(name, _)| pool.is_none_or(|pool| pool == *name));
        recalled.for_each(|(_, backlog)| backlog.on_recall());
    }

    /// Records how long a backlogged caller waited before it took an offer.
    pub(super) fn add_wait(&mut self, pool: &str, waited: Duration) {
        if let Some(totals) = self.waits.get_mut(pool) {
            totals.add_wait(waited);
        } else if self.waits.len() < POOLS_COUNTED_MAX {
            let totals = self.waits.entry(pool.to_owned()).or_default();
            pool.clone_into(&mut totals.pool);
            totals.add_wait(waited);
        }
    }

    /// Finds a backlogged caller whose turn has come.
    pub(super) fn next(&self, now: Moment, has_offer: impl Fn(&str) -> bool) -> Option<(Id, Turn)> {
        let mut pools = self.pools.iter();
        let ((_, id), turn) = pools.find_map(|(pool, backlog)| backlog.next(now, has_offer(pool)))?;
        Some((id, turn))
    }

    /// Runs once per interval. `has_postponed` says whether a limit is holding up any callers.
    pub(super) fn on_tick(&mut self, now: Moment, has_postponed: bool) {
        self.pools.retain(|_, backlog| !backlog.is_idle(now));
        // Repeat the report, because the broker otherwise lets it expire.
        self.is_changed |= has_postponed || self.callers().next().is_some();
    }

    pub(super) fn callers(&self) -> impl Iterator<Item = Id> {
        self.pools.values().flat_map(Backlog::callers).map(|(_, id)| id)
    }

    /// If a report is due, returns it without its `usage`.
    pub(super) fn take_report(&mut self, now: Moment) -> Option<BacklogReport> {
        if now < self.report_at()? {
            return None;
        }
        self.is_changed = false;
        self.reported_at = now;
        let full = self.pools.iter().filter(|(_, backlog)| backlog.callers().len() > 0);
        Some(BacklogReport {
            full: full.map(|(pool, _)| pool.clone()).take(POOLS_COUNTED_MAX).collect(),
            waits: std::mem::take(&mut self.waits).into_values().collect(),
            ..BacklogReport::default()
        })
    }

    fn report_at(&self) -> Option<Moment> {
        self.is_changed.then(|| self.reported_at + REPORT_PAUSE)
    }

    pub(super) fn next_deadline(&self) -> Option<Moment> {
        let asks_at = self.pools.values().filter_map(Backlog::next_deadline);
        asks_at.chain(self.report_at()).min()
    }
}

/// A caller that is waiting for a new Hit.
pub(super) struct WaitingCaller<'a> {
    pub(super) pool: &'a str,
    pub(super) label: &'a str,
    pub(super) since: Moment,
}

/// Builds the usage report from the waiting callers and the busy slots.
pub(super) fn usage(now: Moment, mut callers: Vec<WaitingCaller<'_>>, busy: impl Iterator<Item = SlotId>) -> Usage {
    let mut lengths = BTreeMap::<&str, u32>::new();
    for caller in &callers {
        *lengths.entry(caller.pool).or_default() += 1;
    }
    callers.sort_by_key(|caller| caller.since);
    let describe = |caller: WaitingCaller<'_>| Waiting {
        pool: caller.pool.to_owned(),
        waited_ms: milliseconds(now.since(caller.since)),
        label: caller.label.to_owned(),
        ..Waiting::default()
    };
    let queue = |(pool, waiting): (&str, u32)| PoolQueue {
        pool: pool.to_owned(),
        waiting,
    };
    Usage {
        nonce: 0,
        busy: busy.take(BUSY_LISTED_MAX).collect(),
        waiting: callers.into_iter().take(WAITING_LISTED_MAX).map(describe).collect(),
        queues: lengths.into_iter().take(POOLS_LISTED_MAX).map(queue).collect(),
    }
}
