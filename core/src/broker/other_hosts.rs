//! The slots on other hosts: what each host's last NEWS said, and which hosts this broker has asked to report idle
//! slots immediately (rule Q1).

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::Action;
use crate::protocol::Moment;
use crate::protocol::limits::{HINTS_MAX, WANTED_HOSTS_MAX};
use crate::protocol::mesh::{News, PoolNews, Want};
use crate::protocol::message::{Hint, Message, ServerState};
use crate::protocol::time::milliseconds;

#[derive(Clone, Debug, Default)]
pub(super) struct OtherHosts {
    /// The last NEWS of each host.
    news: BTreeMap<String, News>,
    /// For each pool, the hosts that were sent WANT in this interval.
    wanted: BTreeMap<String, BTreeSet<String>>,
}

/// The clients that wait here, as WANT describes them to another host.
#[derive(Clone, Copy, Debug)]
pub(super) struct WaitingClients {
    /// How long the first client has waited.
    pub(super) waited: Duration,
    /// See [`Want::wakes_enough`].
    pub(super) wakes_enough: bool,
}

/// Builds WANT for this host. `waiting` is `None` if no client is waiting.
fn want_message(host: &str, pool: &str, waiting: Option<WaitingClients>) -> Action {
    let want = Want {
        pool: pool.to_owned(),
        waits: waiting.is_some(),
        waited_ms: waiting.map_or(0, |clients| milliseconds(clients.waited)),
        wakes_enough: waiting.is_some_and(|clients| clients.wakes_enough),
    };
    Action::SendToHost(host.to_owned(), Message::Want(want))
}

impl OtherHosts {
    pub(super) fn set_news(&mut self, host: &str, news: News) {
        self.news.insert(host.to_owned(), news);
    }

    pub(super) fn forget(&mut self, host: &str) {
        self.news.remove(host);
    }

    pub(super) fn retain(&mut self, is_listed: impl Fn(&str) -> bool) {
        self.news.retain(|host, _| is_listed(host));
    }

    /// The hosts that serve a pool, each with its NEWS and its slots of the pool.
    fn serving(&self, pool: &str) -> impl Iterator<Item = (&String, &News, &PoolNews)> {
        let serves = move |one: &&PoolNews| one.pool == pool && one.slots > 0;
        let hosts = self.news.iter();
        hosts.filter_map(move |(host, news)| Some((host, news, news.pools.iter().find(serves)?)))
    }

    /// Whether any other host serves this pool.
    pub(super) fn serve(&self, pool: &str) -> bool {
        self.serving(pool).next().is_some()
    }

    /// Whether another host serves this pool with workers whose [state](PoolNews::server) satisfies `fits`.
    pub(super) fn serve_with(&self, pool: &str, fits: impl Fn(ServerState) -> bool) -> bool {
        self.serving(pool).any(|(.., slots)| fits(slots.server))
    }

    /// Whether another host has a healthy worker of this pool.
    pub(super) fn have_healthy(&self, pool: &str) -> bool {
        let mut all = self.serving(pool).map(|(.., slots)| slots);
        all.any(|slots| slots.server == ServerState::Working && !slots.is_failing)
    }

    /// The other hosts on which all workers of this pool step back.
    pub(super) fn failing(&self, pool: &str) -> impl Iterator<Item = &String> {
        let failing = self.serving(pool).filter(|(.., slots)| slots.is_failing);
        failing.map(|(host, ..)| host)
    }

    /// Number of idle slots of a pool on all other hosts.
    pub(super) fn idle(&self, pool: &str) -> u64 {
        self.serving(pool).map(|(.., slots)| u64::from(slots.idle)).sum()
    }

    /// The hosts that serve a pool, in descending order of idle slots and then of total slots. The idle slots of a
    /// [wanted](Self::is_wanted) host do not count, because they belong to the clients in the queue.
    pub(super) fn hints(&self, pool: &str) -> Vec<Hint> {
        let idle = |host, slots: &PoolNews| if self.is_wanted(host, pool) { 0 } else { slots.idle };
        let serving = self
            .serving(pool)
            .map(|(host, _, slots)| (host, idle(host, slots), slots.slots));
        let mut serving: Vec<_> = serving.collect();
        serving.sort_by_key(|(_, idle, slots)| Reverse((*idle, *slots)));
        let hint = |(host, idle, _): (&String, u32, u32)| Hint {
            host: host.clone(),
            idle,
        };
        serving.into_iter().take(HINTS_MAX).map(hint).collect()
    }

    /// Whether this host has been asked to send ROOM for this pool.
    pub(super) fn is_wanted(&self, host: &str, pool: &str) -> bool {
        self.wanted.get(pool).is_some_and(|hosts| hosts.contains(host))
    }

    /// Sends WANT to the hosts that serve this pool, unless they already received it in this interval.
    pub(super) fn want(&mut self, now: Moment, pool: &str, waiting: WaitingClients, out: &mut Vec<Action>) {
        let places = WANTED_HOSTS_MAX - self.wanted.get(pool).map_or(0, BTreeSet::len);
        if places == 0 {
            return;
        }
        let new = self.serving(pool).filter(|(host, ..)| !self.is_wanted(host, pool));
        let new: Vec<&String> = new.map(|(host, ..)| host).collect();
        // The time serves as a random number, so that the choice of hosts differs between brokers and between
        // intervals.
        let Some(first) = (now.as_micros() as usize).checked_rem(new.len()) else {
            return;
        };
        let (before, from_first) = new.split_at(first);
        let chosen: Vec<String> = from_first.iter().chain(before).take(places).copied().cloned().collect();
        out.extend(chosen.iter().map(|host| want_message(host, pool, Some(waiting))));
        self.wanted.entry(pool.to_owned()).or_default().extend(chosen);
    }

    /// Tells a host that no more clients are waiting here, and remembers its `idle` surplus slots for the next clients.
    pub(super) fn stop_wanting(&mut self, host: &str, pool: &str, idle: u32, out: &mut Vec<Action>) {
        out.push(want_message(host, pool, None));
        if let Some(hosts) = self.wanted.get_mut(pool) {
            hosts.remove(host);
        }
        let pools = self.news.get_mut(host).into_iter().flat_map(|news| &mut news.pools);
        pools.filter(|one| one.pool == pool).for_each(|one| one.idle = idle);
    }

    /// Tells all hosts that no client is waiting here. Otherwise they would promise slots to a broker that may be gone.
    pub(super) fn cancel_wants(&mut self, pool: &str, out: &mut Vec<Action>) {
        self.wanted.remove(pool);
        let hosts = self.serving(pool);
        out.extend(hosts.map(|(host, ..)| want_message(host, pool, None)));
    }

    /// Makes every WANT due again. Call this once per interval.
    pub(super) fn forget_wants(&mut self) {
        self.wanted.clear();
    }
}
