//! The facts that the screen shows, from the answers of brokers and slots. Pure.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use zhit_core::protocol::message::{Pong, Waiting};

use super::rates::{Rates, Recent};
use super::requests::Request;
use crate::inspect::query::cluster::{Unasked, pool_of};
use crate::inspect::query::hosts::{OFF, drained_by, short_problem};
use crate::inspect::query::inquiry::{Answer, Inquiry, Question};
use crate::inspect::query::troubles::{self, PoolState};
use crate::term::{Cell, Paint};

/// Requests are shown only after running this long. Shorter ones would flicker in and out with each refresh.
const SHOWN_AFTER: Duration = Duration::from_secs(1);

/// The slots, waiting clients and requests of one pool on one host, or the sum over several.
#[derive(Clone, Debug, Default)]
pub(super) struct Load {
    pub(super) state: PoolState,
    pub(super) waiting: u32,
    /// `None` if unknown.
    pub(super) recent: Option<Recent>,
    /// The clients that got no slot, per second.
    pub(super) refused: f64,
}

/// A host.
#[derive(Clone, Debug, Default)]
pub(super) struct Host {
    pub(super) pools: BTreeMap<String, Load>,
    /// The number of waiting clients. Their pools may be unknown.
    pub(super) queued: u32,
    /// `None` if the host is healthy.
    pub(super) problem: Option<Cell>,
    /// Whether the host's broker has answered. If not, only `problem` is known.
    pub(super) is_reached: bool,
}

/// Everything that the screen displays.
#[derive(Clone, Debug, Default)]
pub(super) struct Facts {
    /// The cluster's name, plus the pool's name if only one pool is shown.
    pub(super) title: String,
    /// Full descriptions of the problems, worst first.
    pub(super) troubles: Vec<Cell>,
    pub(super) hosts: BTreeMap<String, Host>,
    /// The number of additional hosts in the cluster that this command cannot query.
    pub(super) unasked_hosts: usize,
    /// Requests that have run for at least a second, and idle Hits in pools with waiting clients. The longest come
    /// first.
    pub(super) requests: Vec<Request>,
    /// The clients that have waited longest, with the hosts where they wait.
    pub(super) waiting: Vec<(String, Waiting)>,
    /// Why requests and waiting clients are unknown, if they are.
    pub(super) refusal: Option<String>,
}

impl Load {
    pub(super) fn add(&mut self, other: &Self) {
        self.state.add(&other.state);
        self.waiting += other.waiting;
        self.refused += other.refused;
        if let Some(recent) = &other.recent {
            self.recent = Some(self.recent.take().unwrap_or_default().add(recent));
        }
    }
}

impl Facts {
    /// Describes the cluster from its brokers' answers, restricted to `pool` if given.
    pub(super) fn new(
        cluster: &str,
        pool: Option<&str>,
        answers: &Inquiry,
        rates: &Rates,
        requests: Vec<Request>,
    ) -> Self {
        let is_wanted = |name: &str| pool.is_none_or(|pool| pool == name);
        let mut pongs = Vec::new();
        let title = match pool {
            Some(pool) => format!("{cluster}, pool {pool}"),
            None => cluster.to_owned(),
        };
        let mut facts = Self {
            title,
            requests,
            ..Self::default()
        };
        for ((name, question), answer) in answers.answers() {
            let host = facts.hosts.entry(name.clone()).or_default();
            match (question, answer) {
                (Question::Broker, Answer::Pong(pong, _)) => {
                    let mut pong = (**pong).clone();
                    pong.workers.retain(|worker| is_wanted(&worker.pool));
                    pong.pools.retain(|totals| is_wanted(&totals.pool));
                    if let Some(state) = &mut pong.state {
                        state.listeners.retain(|listener| is_wanted(&listener.pool));
                    }
                    host.describe(&pong, rates);
                    pongs.push(pong);
                }
                (Question::Broker, Answer::Off) => host.problem = Some(Cell::painted(OFF, Paint::Warn)),
                (Question::Broker, answer) => {
                    host.problem = Some(Cell::painted(answers.not_reached(name, answer), Paint::Bad));
                }
                (_, Answer::Usage(usage)) => {
                    for queue in usage.queues.iter().filter(|queue| is_wanted(&queue.pool)) {
                        host.pools.entry(queue.pool.clone()).or_default().waiting += queue.waiting;
                    }
                    for client in usage.waiting.iter().filter(|client| is_wanted(&client.pool)) {
                        facts.waiting.push((name.clone(), client.clone()));
                    }
                }
                _ => {}
            }
        }
        facts.troubles = troubles_of(&pongs);
        if pool.is_some() {
            for host in facts.hosts.values_mut() {
                host.queued = host.pools.values().map(|load| load.waiting).sum();
            }
        }
        facts.waiting.sort_by_key(|(_, client)| Reverse(client.waited_ms));
        for request in &mut facts.requests {
            let pool = pool_of(answers, &request.host, request.slot.worker);
            request.pool = pool.unwrap_or_default().to_owned();
        }
        facts.requests.retain(|request| is_wanted(&request.pool));
        facts.keep_notable_requests();
        facts
    }

    /// Keeps only slow requests, and idle Hits that occupy a slot while other clients wait for their pool.
    fn keep_notable_requests(&mut self) {
        let mut pools_with_queue = BTreeSet::new();
        for host in self.hosts.values() {
            for (pool, load) in &host.pools {
                if load.waiting > 0 {
                    pools_with_queue.insert(pool);
                }
            }
        }
        self.requests.retain(|request| {
            if request.is_idle() {
                pools_with_queue.contains(&request.pool)
            } else {
                request.took >= SHOWN_AFTER
            }
        });
    }

    /// Adds the note about unqueried hosts above all other problems, because it affects every figure on the screen.
    pub(super) fn add_unasked(&mut self, unasked: Unasked) {
        self.unasked_hosts = unasked.count;
        self.troubles.insert(0, Cell::painted(unasked.text, Paint::Warn));
    }
}

/// The problems of workers and listeners, and then those that brokers report.
fn troubles_of(pongs: &[Pong]) -> Vec<Cell> {
    let mut lines = troubles::lines(pongs);
    let brokers = pongs.iter().filter(|pong| !pong.trouble.is_empty());
    let brokers = brokers.map(|pong| Cell::painted(format!("{}: {}", pong.host, pong.trouble), Paint::Warn));
    let at = lines.partition_point(|line| line.paint() == Paint::Bad);
    lines.splice(at..at, brokers);
    lines
}

impl Host {
    fn describe(&mut self, pong: &Pong, rates: &Rates) {
        self.is_reached = true;
        self.queued = pong.queued;
        self.problem = short_problem(pong);
        if self.problem.is_none() && drained_by(pong).is_some() {
            self.problem = Some(Cell::painted("drained", Paint::Warn));
        }
        for (pool, state) in troubles::dead_pools(pong) {
            self.pools.entry(pool.to_owned()).or_default().state = state;
        }
        for worker in &pong.workers {
            self.pools.entry(worker.pool.clone()).or_default().add(&Load {
                state: PoolState::of(worker),
                recent: rates.of(&pong.host, worker),
                ..Load::default()
            });
        }
        // The entry without a name combines the pools that the broker no longer tells apart.
        for totals in pong.pools.iter().filter(|totals| !totals.pool.is_empty()) {
            if let Some(refused) = rates.refused(pong, &totals.pool) {
                self.pools.entry(totals.pool.clone()).or_default().refused = refused;
            }
        }
    }
}
