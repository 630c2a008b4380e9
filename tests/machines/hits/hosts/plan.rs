//! What a seed decides in advance. The single faults are drawn later, when a message is sent, so that they hit the moments that matter.

use std::time::Duration;

use zhit_core::protocol::{HitKey, Moment};

use crate::support::rng::Rng;

pub(super) const HOSTS: [&str; 4] = ["alpha", "beta", "gamma", "delta"];
pub(super) const POOL: &str = "default";
pub(super) const START: Moment = Moment::from_micros(100_000_000);

/// By then, all slots have registered, and the brokers know each other.
pub(super) const READY: Moment = Moment::from_micros(103_500_000);

pub(super) fn host_number(name: &str) -> usize {
    HOSTS.iter().position(|host| *host == name).expect("a known host")
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Trouble {
    /// All faults are over so soon that a client is back within its ttl.
    Brief,
    /// Stalls and outages can outlast the ttl.
    Long,
    /// The same, and brokers die.
    Deaths,
    /// The worker of the first host is stopped for longer than the ttl. Nothing else fails.
    StoppedWorker,
    /// This host vanishes at this time. Nothing else fails.
    Unplugged(usize, Moment),
}

#[derive(Clone, Debug, Default)]
pub(super) struct ClientPlan {
    pub(super) key: HitKey,
    /// `None`: its machine has no broker.
    pub(super) home: Option<usize>,
    /// `--on`
    pub(super) only: Option<usize>,
    /// Like a listener, it keeps its connections to all hosts, and writes nothing before it has a slot.
    pub(super) is_page: bool,
    pub(super) starts_at: Moment,
    /// How long after its start it writes each request.
    pub(super) requests: Vec<Duration>,
    pub(super) wait: Option<Duration>,
    pub(super) timeout: Option<Duration>,
    /// Whether an operator closes its Hit.
    pub(super) is_closed: bool,
}

#[derive(Clone, Debug)]
pub(super) struct Plan {
    pub(super) seed: u64,
    pub(super) trouble: Trouble,
    /// The number of slots on each host.
    pub(super) slots: Vec<u32>,
    pub(super) clients: Vec<ClientPlan>,
    /// Between two machines.
    pub(super) round_trip: Duration,
    pub(super) work_max: Duration,
    /// The chance in percent that a message meets a fault of its connection, and that its receiver stalls.
    pub(super) connection_faults: f64,
    pub(super) stalls: f64,
    /// No fault lasts beyond this time.
    pub(super) heals_at: Moment,
}

fn key(rng: &mut Rng) -> HitKey {
    HitKey::from_bytes((u128::from(rng.next()) << 64 | u128::from(rng.next())).to_be_bytes())
}

impl ClientPlan {
    fn new(rng: &mut Rng, hosts: u64, trouble: Trouble) -> Self {
        let mut requests = vec![rng.millis(0..2000) * u32::from(rng.chance(40.0))];
        if rng.chance(30.0) {
            requests.push(rng.millis(2000..5000));
        }
        let is_stopped = trouble == Trouble::StoppedWorker;
        Self {
            key: key(rng),
            home: rng.chance(60.0).then(|| rng.within(0..hosts) as usize),
            only: rng.chance(25.0).then(|| rng.within(0..hosts) as usize),
            is_page: rng.chance(25.0),
            starts_at: READY + rng.millis(0..3000),
            requests,
            wait: match rng.within(0..8) {
                _ if is_stopped => None,
                0 => Some(rng.millis(250..5000)),
                _ => Some(Duration::from_secs(120)),
            },
            timeout: (is_stopped && rng.chance(50.0)).then(|| rng.millis(2000..8000)),
            is_closed: !is_stopped && rng.chance(10.0),
        }
    }
}

impl Plan {
    pub(super) fn with_faults(seed: u64) -> Self {
        let mut rng = Rng::of([seed, 8, 10]);
        let (trouble, seconds) = rng.pick(&[
            (14, (Trouble::Brief, 8)),
            (3, (Trouble::Long, 24)),
            (2, (Trouble::Deaths, 24)),
            (1, (Trouble::StoppedWorker, 40)),
        ]);
        let hosts = rng.within(1..4);
        let faults = f64::from(trouble != Trouble::StoppedWorker);
        Self {
            seed,
            trouble,
            slots: (0..hosts).map(|_| rng.within(1..3) as u32).collect(),
            clients: (0..rng.within(2..8))
                .map(|_| ClientPlan::new(&mut rng, hosts, trouble))
                .collect(),
            round_trip: Duration::from_millis(rng.pick(&[(4, 0), (2, 25), (1, 180), (2, 400)])),
            work_max: rng.millis(1..2000),
            connection_faults: faults * rng.pick(&[(1, 0.0), (2, 5.0), (3, 25.0)]),
            stalls: faults * rng.pick(&[(2, 0.0), (2, 2.0), (1, 10.0)]),
            heals_at: READY + Duration::from_secs(seconds),
        }
    }

    /// The pages are on the first host, which has no worker.
    pub(super) fn with_unplugged_host(seed: u64) -> Self {
        let mut rng = Rng::of([seed, 8, 8]);
        let at = READY + rng.millis(0..3000);
        let trouble = Trouble::Unplugged(rng.within(1..4) as usize, at);
        let page = |_| ClientPlan {
            key: key(&mut rng),
            home: Some(0),
            is_page: true,
            starts_at: at.before(Duration::from_millis(500)) + rng.millis(0..5000),
            requests: vec![Duration::ZERO],
            wait: Some(Duration::from_secs(30)),
            ..ClientPlan::default()
        };
        Self {
            seed,
            trouble,
            slots: vec![0, 4, 4, 4],
            clients: (0..12).map(page).collect(),
            round_trip: Duration::ZERO,
            work_max: Duration::ZERO,
            connection_faults: 0.0,
            stalls: 0.0,
            heals_at: at,
        }
    }
}
