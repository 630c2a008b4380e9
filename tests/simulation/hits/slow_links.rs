//! Sends large bodies between two hosts over a slow link, which has a fixed speed, buffer and delay, and loses nothing.
//! Each byte must cross the link only once, the link must stay busy, and no message may wait long.

use std::time::Duration;

use support::rng::Rng;
use zhit_core::protocol::Moment;
use zhit_core::protocol::limits::{UNDER_WAY, UNDER_WAY_BYTES_FIRST};
use zhit_core::protocol::route::Routing;

use super::plan::{ClientPlan, Network, Plan, WorkerPlan};
use super::world::World;
use crate::seeds::{BrokenPromise, Simulator, Summary, Verdict, require};

const SIMULATOR: Simulator = Simulator { run };

/// The slow link, which is shared by the direct route and the route through the broker.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Wire {
    pub(crate) bytes_per_second: u64,
    /// How many bytes the link accepts in one burst after being idle.
    pub(crate) burst_bytes: u64,
    pub(crate) delay: Duration,
}

/// One direction of the link.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Lane {
    free_at: Moment,
    pub(crate) bytes: u64,
    pub(crate) longest_wait: Duration,
}

impl Lane {
    /// Sends a message now, and returns when it arrives.
    pub(crate) fn pass(&mut self, now: Moment, wire: Wire, bytes: u64) -> Moment {
        let span = |bytes: u64| Duration::from_micros(bytes * 1_000_000 / wire.bytes_per_second);
        self.free_at = self.free_at.max(now.before(span(wire.burst_bytes))) + span(bytes);
        self.bytes += bytes;
        let left_at = self.free_at.max(now);
        self.longest_wait = self.longest_wait.max(left_at.since(now));
        left_at + wire.delay
    }
}

fn plan(seed: u64) -> Plan {
    let mut rng = Rng::of([seed, 7, 7]);
    let bytes_per_second = rng.pick(&[(1, 64_000), (2, 200_000), (2, 1_000_000), (1, 10_000_000)]);
    let wire = Wire {
        bytes_per_second,
        burst_bytes: rng.within(0..bytes_per_second / 4),
        delay: rng.millis(0..80),
    };
    let clients = rng.within(1..4);
    let routing = rng.pick(&[(2, Routing::Auto), (1, Routing::Broker), (1, Routing::Direct)]);
    let client = |hit: usize| ClientPlan {
        hit,
        attaches: false,
        detaches: false,
        is_caller: false,
        pool: 0,
        starts_at: Moment::ZERO + Duration::from_millis(1 + hit as u64),
        wait: Duration::from_secs(10),
        ttl: Duration::from_secs(15),
        timeout: None,
        requests: vec![(bytes_per_second * rng.within(4..12)).min(7_000_000)],
        chunk_max: u64::MAX,
        chunk_pause: Duration::ZERO,
        request_pause: Duration::ZERO,
        slow_reads: None,
        crashes_at: None,
        abandons_at: None,
        routing,
    };
    let clients: Vec<_> = (0..clients as usize).map(client).collect();
    Plan {
        seed,
        network: Network {
            loss: 0.0,
            repeat: 0.0,
            late: 0.0,
            late_max: Duration::ZERO,
            in_order: true,
            wire: Some(wire),
        },
        heals_at: Moment::ZERO + Duration::from_secs(1),
        workers: vec![WorkerPlan {
            id: 1,
            pool: 0,
            slots: clients.len() as u32,
            starts_at: Moment::ZERO,
            dies_at: None,
            drains_at: None,
            grace: Duration::from_secs(10),
            server_fails: None,
        }],
        clients,
        cuts: Vec::new(),
        stalls: Vec::new(),
        freezes: Vec::new(),
        reconnects: Vec::new(),
        broker_deaths: Vec::new(),
        lease_kills: 0,
        reconnects_within: Duration::ZERO,
        suspends_host: false,
        direct_breaks: Vec::new(),
        direct_outages: Vec::new(),
        cannot_connect: Vec::new(),
    }
}

fn run(seed: u64, is_traced: bool) -> Result<Summary, BrokenPromise> {
    let plan = plan(seed);
    if is_traced {
        println!("{plan:#?}");
    }
    let wire = plan.network.wire.expect("the plan has no slow link");
    let bodies: u64 = plan.clients.iter().flat_map(|client| &client.requests).sum();
    let clients = plan.clients.len() as u64;
    let mut world = World::new(plan, is_traced);
    let summary = world.run()?;
    let span = |bytes: u64| Duration::from_micros(bytes * 1_000_000 / wire.bytes_per_second);
    for lane in world.links.lanes {
        // Each body crosses the link once in each direction, because the handler echoes it.
        check_bytes_sent(lane.bytes, bodies, bodies / 33 + UNDER_WAY_BYTES_FIRST * clients)?;
        // Clients put this much in flight before they have measured the link and noticed that other clients share it.
        let first = span(2 * UNDER_WAY_BYTES_FIRST * clients);
        // The link's buffer absorbs a burst, which makes the link look faster than it is.
        let longest = UNDER_WAY * 2 * clients as u32 + first + span(wire.burst_bytes);
        require(
            lane.longest_wait <= longest,
            "S5: no message waits long behind others",
            || format!("{:?}, but at most {longest:?} are allowed", lane.longest_wait),
        )?;
    }
    let took = world
        .clients
        .iter()
        .map(|client| client.ended_at)
        .max()
        .unwrap_or_default()
        .since(Moment::ZERO);
    let ideal = span(2 * bodies);
    let longest = ideal.mul_f64(1.15) + wire.delay * 20 + Duration::from_millis(500);
    require(took <= longest, "S5: bodies are as fast as the link", || {
        format!("{took:?} instead of {ideal:?}")
    })?;
    Ok(summary)
}

fn check_bytes_sent(sent: u64, delivered: u64, more_max: u64) -> Verdict {
    require(
        sent <= delivered + more_max,
        "S5: bytes are repeated only if they were lost",
        || format!("{sent} bytes were sent for bodies of {delivered} bytes"),
    )
}

#[test]
fn every_seed_sends_bodies_once_and_at_the_speed_of_the_link() {
    SIMULATOR.run_seeds(200);
}

#[cfg(debug_assertions)]
#[test(wide("mutations"))]
fn missing_s5_is_noticed() {
    SIMULATOR.check_that_seeds_notice(zhit_core::protocol::mutation::Bug::UnpacedSender);
}
