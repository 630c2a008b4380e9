//! Decides who gets the next slot (rules Q1 and Q2): a client in the queue, a caller in a listener's backlog, or a
//! client on another host.

use std::time::Duration;

use super::{Leasing, ttl_of};
use crate::broker::Shared;
use crate::broker::ended_hits::Outcome;
use crate::broker::other_hosts::WaitingClients;
use crate::broker::queue::PendingOpen;
use crate::broker::registry::{Among, SlotKey, SlotOccupancy};
use crate::broker::stepping_back::WaitForHealthy;
use crate::protocol::ids::Side;
use crate::protocol::limits::{LEADS_PER_INTERVAL, WAITING_PER_BROKER_MAX};
use crate::protocol::mesh::{PoolNews, Room, Want};
use crate::protocol::message::{Hint, Message, Open, Placement, Records, RefusalReason, Released};
use crate::protocol::mutation::{Bug, is_planted};
use crate::protocol::time::{earliest, milliseconds};
use crate::protocol::{HitKey, Moment, Peer, WorkerInstance};

impl Leasing {
    /// Handles the OPEN of a Hit that has no slot, and is not in the queue.
    pub(super) fn lease_or_enqueue(&mut self, shared: &mut Shared, from: Peer, mut open: Open) {
        if open.search.spreads && !open.search.queue && shared.prefers_other_host(&open) {
            self.bar_earlier_attempts(shared, &open);
            return shared.refuse(from, &open, RefusalReason::Busy);
        }
        self.wants.on_client(&open.terms.pool);
        if !is_planted(Bug::HoldsBesideOthers) {
            self.permits.recall(shared, &open.terms.pool, open.source.listener);
        }
        if let Some(slot) = self.take_for_new_client(shared, &open) {
            return self.lease(shared, slot, PendingOpen::new(shared.now, from, &open), open);
        }
        if let Some(reason) = self.reason_not_to_queue(shared, &open) {
            self.bar_earlier_attempts(shared, &open);
            return shared.refuse(from, &open, reason);
        }
        open.search.queue = true;
        self.queue.enqueue(PendingOpen::new(shared.now, from, &open), false);
        self.on_queued(shared, open.hit);
    }

    /// Takes an idle slot for a client that is not in the queue. During a recall there is none, because the callers in
    /// a listener's backlog came first.
    fn take_for_new_client(&self, shared: &mut Shared, open: &Open) -> Option<SlotKey> {
        if is_planted(Bug::DoubleLease) {
            shared.registry.any_slot(&open.terms.pool)
        } else if self.permits.is_recalled(&open.terms.pool) || shared.excludes(open) {
            None
        } else {
            shared.take_for(open)
        }
    }

    /// Why a client without a slot is refused, or `None` if it joins the queue.
    fn reason_not_to_queue(&self, shared: &Shared, open: &Open) -> Option<RefusalReason> {
        if self.queue.len() >= WAITING_PER_BROKER_MAX {
            Some(RefusalReason::QueueFull)
        } else if Self::must_move_on(shared, open) {
            Some(RefusalReason::NoWorker)
        } else if open.search.queue || self.keeps_redirected_client(shared, open) {
            None
        } else if shared.count_for(open).slots == 0 {
            Some(RefusalReason::NoWorker)
        } else {
            Some(RefusalReason::Busy)
        }
    }

    /// Whether this client can use other hosts, and the pool's workers here leave their clients to those hosts.
    fn must_move_on(shared: &Shared, open: &Open) -> bool {
        let has_workers = shared.registry.count(&open.terms.pool).slots > 0 || shared.excludes(open);
        open.search.moves && has_workers && shared.leaves_to_others(&open.terms.pool)
    }

    /// Whether a client that another broker sent here joins the queue without having asked to. Such a client is willing
    /// to wait for a sleeping server, whereas other clients first look for a host with a running one.
    fn keeps_redirected_client(&self, shared: &Shared, open: &Open) -> bool {
        if !open.search.was_queued || shared.excludes(open) {
            return false;
        }
        let can_wake_server = shared
            .reserve(&open.terms.pool)
            .is_some_and(|reserve| reserve.wakeable > 0);
        can_wake_server || self.lags(shared, &open.terms.pool, open.caller.waited_ms)
    }

    /// Whether a client that has waited this long in another host's queue has waited much longer than the next client
    /// here.
    fn lags(&self, shared: &Shared, pool: &str, waited_ms: u32) -> bool {
        let next = self.queue.next_has_waited(shared.now, pool);
        let lead = shared.config.interval / LEADS_PER_INTERVAL;
        next.is_some_and(|next| Duration::from_millis(waited_ms.into()) > next + lead)
    }

    /// Finds another slot for a Hit that never started (rule O3). Its client keeps its place in the queue.
    pub(super) fn lease_again(&mut self, shared: &mut Shared, pending: PendingOpen) {
        let hit = pending.open.hit;
        let pool = pending.open.terms.pool.clone();
        let queue = pending.open.search.queue;
        Self::revoke(shared, hit);
        self.ended_hits.remove(hit);
        if pending.is_withdrawn {
            // The client sent its CLOSE to the first slot, so another slot would wait for this client until the ttl
            // expired.
            return self.refuse(shared, &pending, RefusalReason::Withdrawn);
        }
        if self.is_stopping {
            return self.refuse(shared, &pending, RefusalReason::Leaving);
        }
        self.permits.recall(shared, &pool, pending.open.source.listener);
        self.queue.enqueue(pending, true);
        self.serve_queue(shared, &pool);
        self.send_away(shared, &pool);
        if queue {
            self.on_queued(shared, hit);
        } else if let Some(pending) = self.queue.remove(hit) {
            self.refuse(shared, &pending, RefusalReason::Busy);
        }
    }

    /// If this client is queued, sends it its position and asks other hosts for a slot.
    pub(super) fn on_queued(&mut self, shared: &mut Shared, hit: HitKey) {
        self.queue.mark_as_queued(hit);
        let on_demand = self.queue.get(hit).map(|pending| &pending.open.terms.pool);
        if let Some(pool) = on_demand.filter(|pool| shared.reserve(pool).is_some()).cloned() {
            self.wake(shared, &pool);
        }
        let Some(pending) = self.queue.get(hit) else { return };
        let pool = &pending.open.terms.pool;
        let listener = pending.open.source.listener;
        let reserve = shared.reserve(pool).unwrap_or_default();
        let SlotOccupancy { slots, busy } = shared.count_for(&pending.open);
        let may_keep_backlog = slots > 0 && self.only_offers_serve(shared, pool, listener);
        let placement = Placement {
            hit,
            attempt: pending.open.attempt,
            ahead: Some(self.queue.ahead(pending)),
            slots,
            busy,
            trouble: if slots == 0 {
                shared.trouble_for(&pending.open)
            } else if busy < slots {
                shared.describe_broken(pool)
            } else {
                String::new()
            },
            has_permit: may_keep_backlog && self.permits.grant(shared.now, pool, listener, pending.client),
            is_waking: !reserve.has_server && reserve.coming > 0,
            wakes_servers: Some(slots > 0 && (reserve.is_waking || reserve.wakeable > 0)),
            ..Placement::default()
        };
        shared.send(pending.client, Message::Placement(placement));
        if pending.open.search.moves {
            let waiting = WaitingClients {
                waited: pending.waited(shared.now),
                wakes_enough: self.wakes_enough(shared, pool),
            };
            shared.other_hosts.want(shared.now, pool, waiting, &mut shared.actions);
        }
        if shared.may_wait_for_healthy(pool) {
            self.check_healthy_waits_soon(shared, pool.clone());
        }
    }

    /// Whether offers alone can serve this listener's callers, so that it may keep them in a backlog. That rules out
    /// competing clients, slots on other hosts or in failing workers, which make no offers, and sleeping servers, which
    /// backlogged callers would not wake.
    fn only_offers_serve(&self, shared: &Shared, pool: &str, listener: u64) -> bool {
        let is_alone = listener != 0 && self.queue.has_only(pool, listener) && !self.wants.has(pool);
        let has_sleeper = shared.reserve(pool).is_some_and(|reserve| reserve.has_sleeper);
        is_alone && !has_sleeper && !shared.registry.has_failing(pool) && !shared.other_hosts.serve(pool)
    }

    /// Handles a slot of this pool becoming idle. If the slot is not leased, it offers itself to `listener`, unless
    /// that is 0.
    pub(in crate::broker) fn on_capacity(&mut self, shared: &mut Shared, pool: &str, listener: u64) {
        if !is_planted(Bug::HoldsBesideRoom) {
            self.permits.recall(shared, pool, listener);
        }
        self.serve_queue(shared, pool);
    }

    /// Leases the idle slots of a pool to the clients in its queue, and promises the rest to other hosts.
    pub(in crate::broker) fn serve_queue(&mut self, shared: &mut Shared, pool: &str) {
        if self.permits.is_recalled(pool) {
            return;
        }
        while let Some((slot, queued)) = self.take_next(shared, pool) {
            self.lease_to_queued(shared, slot, &queued);
            if queued.client.side() != Side::Local && self.queue.has(pool) {
                self.wants.invite(shared, pool);
            }
        }
        if self.queue.has(pool) && shared.may_wait_for_healthy(pool) {
            self.check_healthy_waits_soon(shared, pool.to_owned());
        }
        self.confirm_delayed_ends(shared, pool);
        if !self.is_stopping {
            self.wants.promise(shared, pool);
        }
    }

    /// Leases a slot to a client that has just left the queue.
    fn lease_to_queued(&mut self, shared: &mut Shared, slot: SlotKey, queued: &PendingOpen) {
        let mut open = queued.open.clone();
        // The slot writes this waiting time to the log.
        open.caller.waited_ms = milliseconds(queued.waited(shared.now));
        let pending = PendingOpen::new(shared.now, queued.client, &open).with_ticket_of(queued);
        self.lease(shared, slot, pending, open);
    }

    /// Takes an idle slot of this pool, and the next client that may have it.
    fn take_next(&mut self, shared: &mut Shared, pool: &str) -> Option<(SlotKey, PendingOpen)> {
        if !self.queue.has(pool) {
            return None;
        }
        if !shared.is_drained(pool) && !shared.registry.lacks_program(pool) {
            let slot = shared.take_unrestricted(pool);
            if slot.is_some() || !shared.registry.has_failing(pool) {
                return Some((slot?, self.queue.dequeue(pool)?));
            }
        }
        let wait = shared.wait_for_healthy(pool);
        let fits = |next: &PendingOpen| !shared.excludes(&next.open) && !must_wait(&wait, shared.now, next);
        let hit = self.queue.first_with(pool, fits)?.open.hit;
        Some((shared.take_idle(pool, Among::All)?, self.queue.dequeue_key(pool, hit)?))
    }

    /// Sends RELEASED to a slot of this worker. The slot then offers itself unless it has a new lease, so during a
    /// recall the message is held until the leases are sent. Otherwise a new caller would jump the whole queue.
    pub(super) fn confirm_end(&mut self, shared: &mut Shared, worker: WorkerInstance, slot: Peer, hit: HitKey) {
        let pool = shared.registry.worker(worker).map(|worker| &worker.pool);
        match pool.filter(|pool| self.permits.is_recalled(pool)) {
            Some(pool) => _ = self.unconfirmed_ends.insert(slot, (pool.clone(), hit)),
            None => shared.send(slot, Message::Released(Released { hit })),
        }
    }

    /// Sends the RELEASED messages that [`confirm_end`](Self::confirm_end) delayed during a recall.
    fn confirm_delayed_ends(&mut self, shared: &mut Shared, pool: &str) {
        for (slot, (_, hit)) in self.unconfirmed_ends.extract_if(.., |_, (of, _)| of == pool) {
            shared.send(slot, Message::Released(Released { hit }));
        }
    }

    /// Handles a listener's answer to RECALL, which means that all its callers have asked for a slot.
    pub(in crate::broker) fn on_recalled(&mut self, shared: &mut Shared, from: Peer, pool: &str) {
        self.permits.on_answer(pool, from);
        self.serve_queue(shared, pool);
    }

    /// Handles WANT from another host's broker.
    pub(in crate::broker) fn on_want(&mut self, shared: &mut Shared, from: Peer, want: &Want) {
        let has_slots = shared.registry.count(&want.pool).slots > 0 && !shared.is_drained(&want.pool);
        if has_slots && !shared.registry.hides(&want.pool, from) {
            let lags = self.lags(shared, &want.pool, want.waited_ms);
            self.wants.set(shared, from, want, lags);
            if lags {
                self.wants.invite(shared, &want.pool);
            }
            self.on_capacity(shared, &want.pool, 0);
        }
    }

    /// Handles ROOM from another host's broker.
    pub(in crate::broker) fn on_room_of(&mut self, shared: &mut Shared, host: &str, room: &Room) {
        let idle = room.slots - self.send_to(shared, host, &room.pool, room.slots);
        if idle > 0 {
            shared
                .other_hosts
                .stop_wanting(host, &room.pool, idle, &mut shared.actions);
        }
    }

    /// Handles NEWS from another host that serves this pool.
    pub(in crate::broker) fn on_news(&mut self, shared: &mut Shared, host: &str, news: &PoolNews) {
        let pool = &news.pool;
        self.permits.recall(shared, pool, 0);
        self.send_away(shared, pool);
        self.want(shared, pool);
        if !shared.other_hosts.is_wanted(host, pool) {
            self.send_to(shared, host, pool, news.idle);
        }
    }

    /// If only other hosts can serve this pool, sends the queued clients there.
    pub(in crate::broker) fn send_away(&mut self, shared: &mut Shared, pool: &str) {
        let has_failed = shared.registry.count(pool).slots == 0 && !shared.registry.lacks_program(pool);
        let is_elsewhere = shared.leaves_to_others(pool) || (has_failed && shared.other_hosts.serve(pool));
        if is_elsewhere && !self.recovery.may_miss_workers(shared.now) {
            while let Some(pending) = self.queue.dequeue_mover(pool) {
                self.refuse(shared, &pending, RefusalReason::NoWorker);
            }
        }
    }

    /// Asks other hosts for their idle slots, if a waiting client would use them.
    fn want(&self, shared: &mut Shared, pool: &str) {
        if let Some(first) = self.queue.first_mover(pool) {
            let waiting = WaitingClients {
                waited: first.waited(shared.now),
                wakes_enough: self.wakes_enough(shared, pool),
            };
            shared.other_hosts.want(shared.now, pool, waiting, &mut shared.actions);
        }
    }

    /// Sends the clients at the front of the queue to another host, one for each of that host's `idle` slots. Returns
    /// how many were sent.
    fn send_to(&mut self, shared: &mut Shared, host: &str, pool: &str, idle: u32) -> u32 {
        let mut count = 0;
        while count < idle
            && let Some(pending) = self.queue.dequeue_mover(pool)
        {
            count += 1;
            self.redirect(shared, &pending, host, idle);
        }
        count
    }

    /// Sends a client that has left the queue to another host.
    pub(super) fn redirect(&mut self, shared: &mut Shared, pending: &PendingOpen, host: &str, idle: u32) {
        self.withdraw(shared, pending);
        let host = host.to_owned();
        let placement = Placement {
            hit: pending.open.hit,
            attempt: pending.open.attempt,
            refusal: Some(RefusalReason::Busy),
            hints: vec![Hint { host, idle }],
            records: Some(Records::Whole),
            ..Placement::default()
        };
        shared.send(pending.client, Message::Placement(placement));
    }

    /// Refuses a client that has left the queue.
    fn refuse(&mut self, shared: &mut Shared, pending: &PendingOpen, reason: RefusalReason) {
        self.withdraw(shared, pending);
        shared.refuse_with(pending.client, &pending.open, reason, Some(Records::Whole));
    }

    /// Withdraws the OPEN of a client that is about to ask another host. If the client has repeated the OPEN in the
    /// meantime, the repeat must not be given a slot here (rule O6).
    fn withdraw(&mut self, shared: &Shared, pending: &PendingOpen) {
        let ttl = ttl_of(shared, &pending.open);
        let withdrawn = Outcome::Withdrawn(pending.open.attempt);
        self.ended_hits.insert(shared.now, ttl, pending.open.hit, withdrawn);
    }

    /// Runs the tasks that are due every interval.
    pub(super) fn tick_waiting(&mut self, shared: &mut Shared) {
        self.wants.expire(shared.now);
        shared.other_hosts.forget_wants();
        for pool in self.queue.pools() {
            self.serve_queue(shared, &pool);
            self.wake(shared, &pool);
            self.want(shared, &pool);
        }
    }

    /// Stops waiting for listeners that did not answer RECALL and for clients that did not arrive after ROOM. Also ends
    /// expired waits for a healthy worker, and wakes any servers that are due.
    pub(in crate::broker) fn end_waits(&mut self, shared: &mut Shared) {
        let mut pools = self.permits.expire(shared.now);
        pools.extend(self.wants.expire_promises(shared.now));
        for pool in pools {
            self.serve_queue(shared, &pool);
        }
        self.check_healthy_waits(shared);
        let due = self.wake_at.extract_if(.., |_, at| *at <= shared.now);
        for (pool, _) in due.collect::<Vec<_>>() {
            self.wake(shared, &pool);
        }
    }

    /// When to call [`end_waits`](Self::end_waits).
    pub(in crate::broker) fn next_deadline(&self) -> Option<Moment> {
        let wake_at = self
            .wake_at
            .values()
            .chain(self.healthy_wait_check_at.values())
            .min()
            .copied();
        earliest(
            earliest(self.permits.next_deadline(), self.wants.next_deadline()),
            wake_at,
        )
    }
}

/// Whether this client must keep waiting for a healthy worker instead of taking a failing worker's slot.
fn must_wait(wait: &WaitForHealthy, now: Moment, client: &PendingOpen) -> bool {
    let waited = if client.open.search.was_queued {
        client.queued_for(now)
    } else {
        Duration::ZERO
    };
    wait.applies_to(&client.open, waited, client.is_urgent(now))
}
