//! Ends the wait of queued clients for a healthy worker (rule Q6). `stepping_back.rs` decides who must wait.

use std::time::Duration;

use super::Leasing;
use crate::broker::Shared;
use crate::broker::queue::PendingOpen;
use crate::protocol::HitKey;
use crate::protocol::limits::{INTERVAL, SETTLE_WITHIN};
use crate::protocol::mutation::{Bug, is_planted};

/// How many times per interval the broker checks for expired waits. A longer interval than the default does not slow
/// the checks down, because they must fit into [`SETTLE_WITHIN`].
const CHECKS_PER_INTERVAL: u32 = 16;
const _: () = assert!(INTERVAL.as_millis() / (CHECKS_PER_INTERVAL as u128) < SETTLE_WITHIN.as_millis() / 2);

/// A wait of fewer intervals is *short*: it may end before ROOM names a failing slot, which takes the wait for a
/// healthy worker, the time until the next WANT, and the answer.
const SHORT_WAIT_INTERVALS: u32 = 3;

/// Keeps the choice of a failing host independent of other choices that derive from the same key.
const FAILING_HOST_TURN: usize = 1001;

impl Leasing {
    pub(super) fn check_healthy_waits_soon(&mut self, shared: &Shared, pool: String) {
        let at = shared.now + shared.config.interval.min(INTERVAL) / CHECKS_PER_INTERVAL;
        self.healthy_wait_check_at.entry(pool).or_insert(at);
    }

    /// Runs the checks that are due. A failing slot on this host is preferred to one on another.
    pub(super) fn check_healthy_waits(&mut self, shared: &mut Shared) {
        let due = self.healthy_wait_check_at.extract_if(.., |_, at| *at <= shared.now);
        for (pool, _) in due.collect::<Vec<_>>() {
            self.serve_queue(shared, &pool);
            self.send_urgent(shared, &pool);
        }
    }

    /// Sends the clients whose short wait is about to end to hosts whose workers all step back. NEWS does not say
    /// whether such a host has an idle slot. If it has none, the client returns without time to spare, and stays.
    fn send_urgent(&mut self, shared: &mut Shared, pool: &str) {
        let hosts: Vec<String> = shared.other_hosts.failing(pool).cloned().collect();
        if hosts.is_empty() || shared.has_healthy_sleeper(pool) || is_planted(Bug::UnsentUrgent) {
            return;
        }
        let short: Duration = shared.config.interval * SHORT_WAIT_INTERVALS;
        let is_due = |pending: &&PendingOpen| {
            let is_first_time = pending.had_time || is_planted(Bug::SentAgain);
            // WANT reports this time, and a guest's starts over with each OPEN. So for a guest, every wait is short.
            let is_short = pending.waited(shared.now) < short;
            pending.open.search.moves && pending.is_urgent(shared.now) && is_short && is_first_time
        };
        let due = self.queue.of_pool(pool).filter(is_due);
        let due: Vec<HitKey> = due.map(|pending| pending.open.hit).collect();
        for hit in due {
            let chosen = hit.choose(FAILING_HOST_TURN, hosts.len() as u64);
            if let Some(host) = hosts.get(chosen as usize)
                && let Some(pending) = self.queue.dequeue_key(pool, hit)
            {
                self.redirect(shared, &pending, host, 1);
            }
        }
    }
}
