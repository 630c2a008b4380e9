//! The brokers whose clients are waiting for a pool on this host. Each idle slot is immediately promised to one of
//! them, with ROOM (rule Q1).
//!
//! A promise reserves nothing. It only keeps the broker from naming the slot twice while a client is on its way.
//!
//! A full host has no idle slots. If the clients of another host *lag* far behind its own, it invites them into its
//! queue instead, one at a time, where the hosts take turns (rule Q2).

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use super::Shared;
use super::registry::Among;
use crate::protocol::limits::{PROMISES_PER_INTERVAL, WANTING_HOSTS_MAX};
use crate::protocol::mesh::{Room, Want};
use crate::protocol::message::Message;
use crate::protocol::mutation::{Bug, is_planted};
use crate::protocol::{Moment, Peer};

/// The maximum number of sleeping servers' slots that are promised at a time. Workers report their own counts, and each
/// promise takes memory.
const PROMISED_SLEEPERS_MAX: usize = 1024;

/// The connection of a broker, and when the entry expires.
type Entry = (Peer, Moment);

#[derive(Clone, Debug, Default)]
struct Wanted {
    /// The brokers in the order of their turns, starting with the next one.
    brokers: VecDeque<Entry>,
    /// One entry per promised slot, oldest first.
    promises: VecDeque<Entry>,
    /// The brokers whose clients were lagging at their last WANT. The first one receives the next invitation.
    lagging: VecDeque<Peer>,
    /// The brokers that are waking their own servers, and so are not promised sleeping ones.
    waking: BTreeSet<Peer>,
    /// The last broker whose clients have waited long enough for the slots of failing workers (rule Q6).
    overdue: Option<Peer>,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Wants(BTreeMap<String, Wanted>);

impl Wants {
    /// Whether another host's clients are waiting for this pool.
    pub(super) fn has(&self, pool: &str) -> bool {
        self.0.get(pool).is_some_and(|wanted| !wanted.brokers.is_empty())
    }

    /// Handles WANT for a pool on this host. Set `lags` if the sender's clients are lagging.
    pub(super) fn set(&mut self, shared: &Shared, from: Peer, want: &Want, lags: bool) {
        let Wanted {
            brokers,
            promises,
            lagging,
            waking,
            overdue,
        } = self.0.entry(want.pool.clone()).or_default();
        overdue.take_if(|broker| *broker == from);
        // Do not invite a client away from a healthy server that is waking up for it.
        if want.waits
            && !want.wakes_enough
            && !shared
                .wait_for_healthy(&want.pool)
                .outlasts(Duration::from_millis(want.waited_ms.into()))
        {
            *overdue = Some(from);
        }
        lagging.retain(|broker| *broker != from);
        if lags && lagging.len() < WANTING_HOSTS_MAX {
            lagging.push_front(from);
        }
        // The other broker repeats WANT each interval.
        let until = shared.now + shared.config.interval * 3 / 2;
        if !want.waits {
            brokers.retain(|(broker, _)| *broker != from);
            promises.retain(|(broker, _)| *broker != from);
        } else if let Some(known) = brokers.iter_mut().find(|(broker, _)| *broker == from) {
            known.1 = until;
        } else if brokers.len() < WANTING_HOSTS_MAX {
            brokers.push_back((from, until));
        }
        if want.wakes_enough {
            waking.insert(from);
        }
        let is_known = |one: &Peer| brokers.iter().any(|(broker, _)| broker == one);
        waking.retain(|one| is_known(one) && (*one != from || want.wakes_enough));
    }

    /// Consumes a promise when a client asks for this pool. Either this is the expected client, or it takes the slot
    /// that was promised.
    pub(super) fn on_client(&mut self, pool: &str) {
        if let Some(wanted) = self.0.get_mut(pool) {
            wanted.promises.pop_front();
        }
    }

    /// Divides a pool's unpromised idle slots among the brokers that want them. The slots of sleeping servers go to the
    /// first broker that cannot wake enough of its own, and those of failing workers to the overdue broker.
    pub(super) fn promise(&mut self, shared: &mut Shared, pool: &str) {
        if is_planted(Bug::UntoldRoom) {
            return;
        }
        let Some(Wanted {
            brokers,
            promises,
            waking,
            overdue,
            ..
        }) = self.0.get_mut(pool)
        else {
            return;
        };
        let now = shared.now;
        let config = &shared.config;
        let until = now + config.interval / PROMISES_PER_INTERVAL;
        brokers.retain(|(_, until)| now < *until);
        if shared.is_drained(pool) {
            return;
        }
        let count_idle = |among| shared.registry.count_idle(now, pool, among, config.silence_max());
        let idle = count_idle(Among::Healthy);
        let overdue =
            overdue.filter(|one| shared.registry.has_failing(pool) && brokers.iter().any(|(broker, _)| broker == one));
        let failing = if overdue.is_some() {
            count_idle(Among::All) - idle
        } else {
            0
        };
        let mut free = idle.saturating_sub(promises.len());
        let share = free.div_ceil(brokers.len().max(1));
        while free > 0
            && let Some((broker, _)) = brokers.front().copied()
        {
            let slots = share.min(free);
            free -= slots;
            brokers.rotate_left(1);
            promises.extend(std::iter::repeat_n((broker, until), slots));
            let pool = pool.to_owned();
            let slots = slots as u32;
            shared.send(broker, Message::Room(Room { pool, slots }));
        }
        let wakeable = shared.reserve(pool).map_or(0, |reserve| reserve.wakeable as usize);
        let may_wake =
            |broker: &Peer| !waking.contains(broker) && (overdue == Some(*broker) || !shared.registry.is_failing(pool));
        let waker = brokers.iter().map(|(broker, _)| *broker).find(may_wake);
        let mut offered = idle;
        for (broker, more) in [(waker, wakeable.min(PROMISED_SLEEPERS_MAX)), (overdue, failing)] {
            let Some(broker) = broker else { continue };
            offered += more;
            let slots = offered.saturating_sub(promises.len());
            if slots > 0 {
                promises.extend(std::iter::repeat_n((broker, until), slots));
                let pool = pool.to_owned();
                let slots = slots as u32;
                shared.send(broker, Message::Room(Room { pool, slots }));
            }
        }
    }

    /// Invites one client from a lagging host into this host's queue.
    pub(super) fn invite(&mut self, shared: &mut Shared, pool: &str) {
        let Some(Wanted { brokers, lagging, .. }) = self.0.get_mut(pool) else {
            return;
        };
        let still_wants = |next: &Peer| {
            brokers
                .iter()
                .any(|(broker, until)| broker == next && shared.now < *until)
        };
        if let Some(next) = std::iter::from_fn(|| lagging.pop_front()).find(still_wants) {
            lagging.push_back(next);
            shared.send(
                next,
                Message::Room(Room {
                    pool: pool.to_owned(),
                    slots: 1,
                }),
            );
        }
    }

    /// Drops the promises whose clients never arrived, and returns their pools.
    pub(super) fn expire_promises(&mut self, now: Moment) -> Vec<String> {
        let mut pools = Vec::new();
        for (pool, Wanted { promises, .. }) in &mut self.0 {
            let over = promises.partition_point(|(_, until)| *until <= now);
            promises.drain(..over);
            pools.extend((over > 0).then(|| pool.clone()));
        }
        pools
    }

    /// Forgets the pools that no broker has asked for lately.
    pub(super) fn expire(&mut self, now: Moment) {
        self.0
            .retain(|_, wanted| wanted.brokers.iter().any(|(_, until)| now < *until));
    }

    /// When the next promise expires.
    pub(super) fn next_deadline(&self) -> Option<Moment> {
        let oldest = self.0.values().filter_map(|wanted| wanted.promises.front());
        oldest.map(|(_, until)| *until).min()
    }
}
