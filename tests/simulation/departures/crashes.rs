//! Scenarios with crashing programs (rule Q6). Each worker decides from its own results whether to step back, so that
//! it gets fewer Hits.

use std::time::Duration;

use support::rng::Rng;
use zhit_core::health::IN_A_ROW;
use zhit_core::protocol::Moment;

use super::callers::Listener;
use super::failing::{GRACE, HOLD_MAX};
use super::hosts::Host;
use super::world::{HOSTS, START, World, deliver};
use crate::seeds::{BrokenPromise, Summary, Verdict, require};

pub(super) const FEW_FAILURES: &str =
    "Q6: beside healthy workers, a broken one fails only its first Hits and a few test Hits";
const RECOVERS: &str = "Q6: a worker gets its Hits back once its requests succeed";
const KEEPS_SERVING: &str = "Q6: a caller that crashes every worker cannot take the pool out of service";

const STEP: Duration = Duration::from_millis(10);
const SLOTS: u32 = 4;

/// The shapes that a seed's Hits can have, as pairs of how many requests a Hit sends and which of them crashes.
const SHAPES: [(u64, u64); 4] = [(1, 1), (3, 1), (3, 2), (3, 3)];

/// How long the cause of the crashes lasts.
const TROUBLE: Duration = Duration::from_secs(40);

/// Four hosts, a listener outside the cluster, and one on the first host.
struct Cluster {
    world: World,
    hosts: Vec<Host>,
    listeners: [Listener; 2],
    is_traced: bool,
}

impl Cluster {
    fn new(seed: u64, rng: Rng, users: [u64; 2], is_traced: bool) -> Self {
        // Skip the seed's lowest bit, which already selects the callers.
        let (requests, fatal) = SHAPES[(seed / 2) as usize % SHAPES.len()];
        Self {
            world: World {
                now: START,
                rng,
                later_requests: requests - 1,
                harmless_requests: fatal - 1,
                ..World::default()
            },
            hosts: (0..HOSTS.len()).map(|host| Host::new(host, SLOTS)).collect(),
            listeners: [0, 1].map(|number| Listener::new(number, users[number])),
            is_traced,
        }
    }

    /// Runs until `is_done` returns true, or for at most `span`. Returns the final value of `is_done`.
    fn run(&mut self, span: Duration, is_done: impl Fn(&[Host]) -> bool) -> Result<bool, BrokenPromise> {
        let until = self.world.now + span;
        while self.world.now < until && !is_done(&self.hosts) {
            self.world.now += STEP;
            deliver(&mut self.world, &mut self.hosts, &mut self.listeners, self.is_traced);
            for host in &mut self.hosts {
                host.turn(&mut self.world);
            }
            for listener in &mut self.listeners {
                listener.turn(&mut self.world)?;
            }
            self.check_waits(self.world.now)?;
        }
        Ok(is_done(&self.hosts))
    }

    /// Checks that no caller waits longer than `HOLD_MAX`, since these scenarios always have more slots than callers.
    fn check_waits(&self, now: Moment) -> Verdict {
        let oldest = self.listeners.iter().flat_map(Listener::waiting).min();
        let is_prompt = oldest.is_none_or(|(came_at, _)| now.since(came_at) <= HOLD_MAX);
        require(is_prompt, KEEPS_SERVING, || {
            format!("{oldest:?} still waits at {now:?}")
        })
    }

    fn summary(&self) -> Summary {
        let tally = [
            ("requests", self.world.runs.len() as u64),
            ("crashes", self.world.crashed),
        ];
        Summary {
            tally: tally.map(|(name, count)| (name.to_owned(), count)).into(),
            hash: self.world.crashed,
        }
    }
}

/// The first host's program cannot run. Odd seeds model a quiet pool, whose only caller pauses for longer than the
/// failing worker's first back-off.
pub(super) fn run_broken_host(seed: u64, is_traced: bool) -> Result<Summary, BrokenPromise> {
    let mut rng = Rng::of([seed, 10, 11]);
    let is_quiet = seed % 2 == 1;
    let users = if is_quiet {
        [0, 1]
    } else {
        [rng.within(0..3), rng.within(1..4)]
    };
    let mut cluster = Cluster::new(seed, rng, users, is_traced);
    if is_quiet {
        cluster.listeners[1].pause = 1600..2000;
    }
    cluster.world.broken = Some(0);
    cluster.run(TROUBLE, |_| false)?;
    let test_hits = u64::from((TROUBLE.as_millis() / GRACE.as_millis()).ilog2()) + 1;
    let under_way: u64 = users.iter().sum();
    let crashed = cluster.world.crashed;
    let expected = IN_A_ROW..=IN_A_ROW + under_way + test_hits;
    require(expected.contains(&crashed), FEW_FAILURES, || {
        format!("{crashed} failures")
    })?;
    cluster.world.broken = None;
    let has_recovered = cluster.run(TROUBLE * 2, |hosts| !hosts[0].steps_back())?;
    require(has_recovered, RECOVERS, String::new)?;
    Ok(cluster.summary())
}

/// One caller keeps sending a request that crashes every worker. Odd seeds add an occasional ordinary caller.
pub(super) fn run_poisonous_caller(seed: u64, is_traced: bool) -> Result<Summary, BrokenPromise> {
    let has_ordinary_caller = seed % 2 == 1;
    let mut cluster = Cluster::new(
        seed,
        Rng::of([seed, 12, 13]),
        [1, has_ordinary_caller.into()],
        is_traced,
    );
    cluster.listeners[0].is_poisonous = true;
    cluster.listeners[1].pause = 2000..9000;
    let have_all_stepped_back = cluster.run(TROUBLE, |hosts| hosts.iter().all(Host::steps_back))?;
    require(have_all_stepped_back, "the caller reaches every worker", String::new)?;
    cluster.run(TROUBLE / 4, |_| false)?;
    cluster.listeners[0].is_poisonous = false;
    let have_recovered = cluster.run(TROUBLE * 2, |hosts| !hosts.iter().any(Host::steps_back))?;
    require(have_recovered, RECOVERS, String::new)?;
    Ok(cluster.summary())
}
