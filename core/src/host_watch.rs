//! Which hosts serve which pools, for a listener on a machine without a broker (rule Q3). Pure.
//!
//! The listener polls each host itself, so that callers do not have to discover that a host is gone. A host counts as
//! serving from its first answer until it stops reporting the pool, loses its connection, or leaves a query unanswered
//! for an interval.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::broker::period_factor;
use crate::protocol::mesh::Relay;
use crate::protocol::message::Watch;
use crate::protocol::{Message, Moment};

/// How many times per interval the listener retries a host that it is not connected to.
const ATTEMPTS_PER_INTERVAL: u32 = 4;

/// The longest pause between queries to a host that refuses the listener's key. That host's broker logs every attempt.
const REFUSED_PAUSE_MAX: Duration = Duration::from_secs(300);

#[derive(Debug, Default)]
struct Host {
    /// The pools listed in the host's last answer.
    pools: BTreeSet<String>,
    ask_at: Moment,
    owes_since: Option<Moment>,
    is_silent: bool,
    /// Whether its broker counts callers that wait on other machines. It does not if there is no route to it, or if it
    /// answered through a relay.
    counts_callers: bool,
    /// The current pause, while the host refuses the key.
    refused_pause: Option<Duration>,
}

/// What each watched host last reported, and whether it is still answering.
#[derive(Debug)]
pub struct HostWatch {
    interval: Duration,
    hosts: BTreeMap<String, Host>,
    is_changed: bool,
}

impl HostWatch {
    /// Creates a watch with no hosts.
    pub const fn new(interval: Duration) -> Self {
        Self {
            interval,
            hosts: BTreeMap::new(),
            is_changed: false,
        }
    }

    /// Sets the hosts to watch. Hosts that were already watched keep their state.
    pub fn set_hosts(&mut self, names: impl IntoIterator<Item = String>) {
        let mut before = std::mem::take(&mut self.hosts);
        for name in names {
            let host = before.remove(&name).unwrap_or_default();
            self.hosts.insert(name, host);
        }
        self.is_changed |= !before.is_empty();
    }

    /// The hosts that answer and serve this pool.
    pub fn serving(&self, pool: &str) -> impl Iterator<Item = &String> {
        let hosts = self.hosts.iter();
        hosts
            .filter(move |(_, host)| !host.is_silent && host.pools.contains(pool))
            .map(|(name, _)| name)
    }

    /// The host that should count the callers waiting in the listener, preferably one that serves this pool.
    pub fn counting(&self, pool: &str) -> Option<&String> {
        let able = self
            .hosts
            .iter()
            .filter(|(_, host)| host.counts_callers && !host.is_silent);
        able.min_by_key(|(_, host)| !host.pools.contains(pool))
            .map(|(name, _)| name)
    }

    /// Whether the result of [`serving`](Self::serving) may have changed since the last call.
    pub fn take_change(&mut self) -> bool {
        std::mem::take(&mut self.is_changed)
    }

    /// Records that a caller is waiting for an answer from this host.
    pub fn on_asked(&mut self, now: Moment, name: &str) {
        if let Some(host) = self.hosts.get_mut(name) {
            host.owes_since.get_or_insert(now);
        }
    }

    /// Handles a new connection to this host. The host's broker does not know the listener on that connection yet.
    pub fn on_connected(&mut self, now: Moment, name: &str) {
        if let Some(host) = self.hosts.get_mut(name) {
            host.ask_at = now;
        }
    }

    /// Records that there is no connection to this host.
    pub fn on_no_route(&mut self, now: Moment, name: &str) {
        if let Some(host) = self.hosts.get_mut(name) {
            self.is_changed |= !std::mem::take(&mut host.pools).is_empty();
            host.counts_callers = false;
            if host.refused_pause.is_none() {
                host.ask_at = host.ask_at.min(now + self.interval / ATTEMPTS_PER_INTERVAL);
            }
        }
    }

    /// Records that a query was not sent because this host refuses the key. Returns whether the refusal is new.
    pub fn on_refused(&mut self, now: Moment, name: &str) -> bool {
        let Some(host) = self.hosts.get_mut(name) else {
            return false;
        };
        let pause = (host.refused_pause.unwrap_or(self.interval) * 2).min(REFUSED_PAUSE_MAX);
        host.ask_at = now + pause;
        host.refused_pause.replace(pause).is_none()
    }

    /// Call this for every message from a host's broker.
    pub fn on_message(&mut self, name: &str, message: &Message) {
        let Some(host) = self.hosts.get_mut(name) else { return };
        host.owes_since = None;
        host.refused_pause = None;
        self.is_changed |= std::mem::take(&mut host.is_silent);
        if let Some(pools) = pools_in(message) {
            self.is_changed |= pools != host.pools;
            host.pools = pools;
            host.counts_callers = matches!(message, Message::News(_));
        }
    }

    /// Detects silent hosts, and returns the queries that are due, each with its host.
    pub fn on_tick(&mut self, now: Moment) -> Vec<(String, Message)> {
        let period = self.interval * period_factor(self.hosts.len());
        let mut questions = Vec::new();
        for (name, host) in &mut self.hosts {
            if host.owes_since.is_some_and(|since| now.since(since) >= self.interval) {
                self.is_changed |= !std::mem::replace(&mut host.is_silent, true);
            }
            if host.ask_at <= now {
                host.ask_at = now + period;
                host.owes_since.get_or_insert(now);
                questions.push((name.clone(), Message::Relay(Relay::to(name, &Message::Watch(Watch)))));
            }
        }
        questions
    }

    /// When to call [`on_tick`](Self::on_tick) next.
    pub fn next_deadline(&self) -> Option<Moment> {
        let owing = self.hosts.values().filter(|host| !host.is_silent);
        let silent_at = owing.filter_map(|host| Some(host.owes_since? + self.interval));
        silent_at.chain(self.hosts.values().map(|host| host.ask_at)).min()
    }
}

/// The pools that a host serves, if this message answers [`Watch`].
fn pools_in(message: &Message) -> Option<BTreeSet<String>> {
    Some(match message {
        Message::News(news) => news.pools.iter().map(|one| one.pool.clone()).collect(),
        Message::Relay(relay) => match relay.message() {
            Some(Ok(Message::Pong(pong))) => {
                let staying = pong.workers.into_iter().filter(|worker| !worker.draining);
                staying.map(|worker| worker.pool).collect()
            }
            // Another host has taken over the address and cannot deliver the query.
            _ => BTreeSet::new(),
        },
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::Term;
    use crate::protocol::limits::INTERVAL;
    use crate::protocol::mesh::{News, PoolNews};
    use crate::protocol::message::{Pong, PongWorker};

    fn news(pools: &[&str]) -> Message {
        let pools = pools.iter().map(|pool| PoolNews {
            pool: (*pool).to_owned(),
            slots: 1,
            idle: 0,
            ..PoolNews::default()
        });
        Message::News(News {
            pools: pools.collect(),
            term: Term(1),
            workers: 1,
            is_drained: false,
        })
    }

    #[test]
    fn a_host_that_refuses_the_key_is_asked_more_and_more_rarely() {
        let (mut now, mut watch) = (Moment::ZERO, HostWatch::new(INTERVAL));
        watch.set_hosts(["alpha".to_owned()]);
        let mut asked = Vec::new();
        while asked.len() < 11 {
            now = watch.next_deadline().unwrap();
            for (host, _) in watch.on_tick(now) {
                assert_eq!(watch.on_refused(now, &host), asked.is_empty());
                asked.push(now.since(Moment::ZERO).as_secs());
            }
            watch.on_no_route(now, "alpha");
        }
        assert_eq!(asked, [0, 2, 6, 14, 30, 62, 126, 254, 510, 810, 1110]);
        watch.on_connected(now, "alpha");
        assert_eq!(watch.on_tick(now).len(), 1);
        watch.on_message("alpha", &news(&[]));
        assert!(watch.on_refused(now, "alpha"));
    }

    #[test]
    fn a_host_of_this_release_counts_the_callers_even_without_their_pool() {
        let mut watch = HostWatch::new(INTERVAL);
        watch.set_hosts(["alpha", "beta", "gamma"].map(str::to_owned));
        let pong = Pong {
            host: "alpha".to_owned(),
            ..Pong::default()
        };
        watch.on_message("alpha", &Message::Relay(Relay::to("alpha", &Message::Pong(pong))));
        watch.on_message("beta", &news(&[]));
        watch.on_message("gamma", &news(&["pages"]));
        for host in ["gamma", "beta"] {
            assert_eq!(watch.counting("pages").unwrap(), host);
            watch.on_no_route(Moment::ZERO, host);
        }
        assert_eq!(watch.counting("pages"), None);
    }

    #[test]
    fn a_host_behind_a_relay_counts_while_it_answers_and_has_a_worker_that_stays() {
        let answer = |watch: &mut HostWatch, draining| {
            let workers = vec![PongWorker {
                pool: "pages".to_owned(),
                draining,
                ..PongWorker::default()
            }];
            let pong = Pong {
                host: "alpha".to_owned(),
                workers,
                ..Pong::default()
            };
            watch.on_message("alpha", &Message::Relay(Relay::to("alpha", &Message::Pong(pong))));
        };
        let state = |watch: &mut HostWatch| (watch.take_change(), watch.serving("pages").count());
        let (now, watch) = (Moment::from_micros(1), &mut HostWatch::new(INTERVAL));
        watch.set_hosts(["alpha".to_owned()]);
        assert_eq!((watch.on_tick(now).len(), state(watch)), (1, (false, 0)));
        let endings: [&dyn Fn(&mut HostWatch); 4] = [
            &|watch| answer(watch, true),
            &|watch| watch.on_no_route(now, "alpha"),
            &|watch| {
                watch.on_asked(now, "alpha");
                watch.on_tick(now + INTERVAL);
            },
            &|watch| watch.set_hosts([]),
        ];
        for end in endings {
            answer(watch, false);
            assert_eq!((state(watch), watch.serving("other").count()), ((true, 1), 0));
            end(watch);
            assert_eq!(state(watch), (true, 0));
        }
    }
}
