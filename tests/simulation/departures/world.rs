//! Runs one seed: its plan, the clock, the network and the checks. Time advances in steps, and every message takes one
//! step to arrive.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use support::rng::{Rng, mix};
use zhit_core::protocol::limits::{INTERVAL, LIVENESS};
use zhit_core::protocol::{HitKey, Message, Moment, Peer};

use super::callers::Listener;
use super::failing::Judge;
use super::hosts::{Departure, Host};
use crate::seeds::{BrokenPromise, Summary, require};

pub(super) const NO_DELAY: &str = "Q3: a host that has gone delays no page";
pub(super) const NO_HIT: &str = "Q4, Q5: a host that is drained or lacks its program gets no Hit";
pub(super) const HOSTS: [&str; 4] = ["alpha", "beta", "gamma", "delta"];
pub(super) const POOL: &str = "default";
pub(super) const START: Moment = Moment::from_micros(100_000_000);
const STEP: Duration = Duration::from_millis(2);

/// How long a caller may wait while a slot is idle: enough to ask each host twice, but shorter than any of the
/// protocol's timers.
pub(super) const DELAY_MAX: Duration = STEP.saturating_mul(40);

/// The other end of a broker's connection.
#[derive(Clone, Copy, Debug)]
pub(super) enum Party {
    Broker(usize),
    /// A slot of the broker's host, or the control thread, which has number 0.
    Thread(usize),
    /// Listener 0 has no broker, and listener 1 is on the first host.
    Listener(usize),
}

impl Party {
    pub(super) fn peer(self) -> Peer {
        let id = match self {
            Self::Broker(number) => [0, number as u8],
            Self::Thread(number) => [1, number as u8],
            Self::Listener(number) => [2, number as u8],
        };
        Peer::from_routing_id(&id).expect("a short id")
    }

    pub(super) fn of(peer: Peer) -> Self {
        let id = peer.routing_id();
        [Self::Broker, Self::Thread, Self::Listener][usize::from(id[0])](id[1].into())
    }
}

/// What all processes share.
#[derive(Default)]
pub(super) struct World {
    pub(super) now: Moment,
    pub(super) rng: Rng,
    /// Messages in flight, each with the host of the broker that receives or sent it.
    pub(super) to_brokers: Vec<(usize, Party, Message)>,
    pub(super) from_brokers: Vec<(usize, Party, Message)>,
    /// How many times each request has started.
    pub(super) runs: BTreeMap<(HitKey, u64), u32>,
    pub(super) vanished: BTreeSet<usize>,
    /// A Hit that began on a host that should not get any.
    pub(super) misplaced: Option<(usize, HitKey)>,
    /// The host of each lease that a slot has accepted in this step.
    pub(super) leased: Vec<usize>,
    /// How many requests follow the first one in each Hit.
    pub(super) later_requests: u64,
    /// How many requests of a Hit succeed before the one that crashes, if any does.
    pub(super) harmless_requests: u64,
    /// The host whose program crashes in every Hit.
    pub(super) broken: Option<usize>,
    /// The Hits whose requests crash every program.
    pub(super) poisonous: BTreeSet<HitKey>,
    /// The number of requests that have crashed.
    pub(super) crashed: u64,
}

impl World {
    pub(super) fn crashes(&self, host: usize, hit: HitKey, seq: u64) -> bool {
        seq == self.harmless_requests + 1 && (self.broken == Some(host) || self.poisonous.contains(&hit))
    }
}

pub(super) fn number_of(host: &str) -> usize {
    HOSTS
        .iter()
        .position(|name| *name == host)
        .expect("a host of the layout")
}

pub(super) fn run(seed: u64, is_traced: bool) -> Result<Summary, BrokenPromise> {
    let departure = if seed.is_multiple_of(3) {
        Departure::Vanishes
    } else {
        Departure::Exits
    };
    run_with(seed, departure, is_traced)
}

pub(super) fn run_maintenance(seed: u64, is_traced: bool) -> Result<Summary, BrokenPromise> {
    let departure = if seed % 4 < 2 {
        Departure::IsDrained
    } else {
        Departure::LosesProgram
    };
    run_with(seed, departure, is_traced)
}

pub(super) fn run_failing(seed: u64, is_traced: bool) -> Result<Summary, BrokenPromise> {
    run_with(seed, Departure::Fails, is_traced)
}

/// Delivers the messages that were sent in the previous step.
pub(super) fn deliver(world: &mut World, hosts: &mut [Host], listeners: &mut [Listener], is_traced: bool) {
    let now = world.now;
    let (inbound, outbound) = (
        std::mem::take(&mut world.to_brokers),
        std::mem::take(&mut world.from_brokers),
    );
    for (host, from, message) in inbound {
        if is_traced {
            println!("{now:?} {from:?} to {}: {message:?}", HOSTS[host]);
        }
        hosts[host].on_message(world, from, message);
    }
    for (host, to, message) in outbound {
        if is_traced {
            println!("{now:?} {} to {to:?}: {message:?}", HOSTS[host]);
        }
        match to {
            Party::Broker(other) => hosts[other].on_answer(world, host, message),
            Party::Thread(number) => hosts[host].on_slot_message(number, message),
            Party::Listener(listener) => listeners[listener].on_message(world, host, message),
        }
    }
}

fn run_with(seed: u64, departure: Departure, is_traced: bool) -> Result<Summary, BrokenPromise> {
    let mut rng = Rng::of([seed, 8, 9]);
    let (slots, vanishes, has_local_callers) = (
        rng.within(1..5),
        departure == Departure::Vanishes,
        seed.is_multiple_of(2),
    );
    let first_at = START + rng.millis(4000..5000);
    let second_at = first_at + rng.millis(0..600) * u32::from(rng.chance(50.0));
    let mut ends = [None, None, rng.chance(50.0).then_some(second_at), Some(first_at)];
    let stays_up = matches!(
        departure,
        Departure::IsDrained | Departure::LosesProgram | Departure::Fails
    );
    if stays_up {
        // Include the first host, because it has callers of its own.
        ends.swap(0, 2);
    }
    // A listener without a broker polls the four hosts every second interval, and waits one more for the answer. A
    // broker waits for the silence limit, and its last caller for one more interval.
    let noticed_within = INTERVAL * if has_local_callers { LIVENESS + 1 } else { 3 };
    let judged_from = if vanishes { second_at + noticed_within } else { first_at };
    // Only under overload do callers wait longer than a broker may hold them back, so some seeds create one.
    let is_overloaded = departure == Departure::Fails && seed % 8 == 3;
    let users = if is_overloaded {
        slots * 30
    } else {
        rng.within(2..slots * 6)
    };
    let mut judge = Judge::default();
    let mut hosts: Vec<Host> = (0..HOSTS.len()).map(|host| Host::new(host, slots as u32)).collect();
    let mut listeners = [
        Listener::new(0, users),
        Listener::new(1, u64::from(has_local_callers) * (slots + 1)),
    ];
    let (mut world, mut hash) = (
        World {
            now: START,
            rng,
            ..World::default()
        },
        0,
    );
    while world.now < judged_from + INTERVAL * 3 {
        let now = world.now + STEP;
        world.now = now;
        world.leased.clear();
        hash = mix(hash ^ world.to_brokers.len() as u64);
        deliver(&mut world, &mut hosts, &mut listeners, is_traced);
        for (host, ends_at) in hosts.iter_mut().zip(ends) {
            if ends_at.is_some_and(|at| at <= now) {
                host.end(&mut world, departure);
            }
            host.turn(&mut world);
        }
        for listener in &mut listeners {
            listener.turn(&mut world)?;
        }
        let waiting = listeners.iter().flat_map(Listener::waiting).min();
        judge.turn(&world, &hosts, waiting.map(|(came_at, _)| came_at))?;
        if let Some(((came_at, caller), idle_since)) = waiting.zip(hosts.iter().filter_map(Host::idle_since).min()) {
            require(
                now.since(came_at.max(idle_since).max(judged_from)) <= DELAY_MAX,
                NO_DELAY,
                || {
                    format!(
                        "{caller:?} waits from {came_at:?} to {now:?}; a slot is idle since {idle_since:?}; hosts end at {ends:?}"
                    )
                },
            )?;
        }
    }
    if has_local_callers && hosts[0].is_failing(world.now) {
        judge.check_chance(world.now)?;
    }
    let twice = world.runs.iter().find(|(_, runs)| **runs > 1);
    require(twice.is_none(), "O6: no request runs twice", || format!("{twice:?}"))?;
    require(world.misplaced.is_none(), NO_HIT, || format!("{:?}", world.misplaced))?;
    require(
        stays_up || hosts[3].is_gone(),
        "a host that ends is gone soon",
        String::new,
    )?;
    let tally = [("pages".to_owned(), world.runs.len() as u64)].into_iter().collect();
    Ok(Summary { tally, hash })
}
