//! The choices that a seed makes in advance. Individual faults are drawn later, as messages are sent, so that they
//! strike at the moments that matter.

use std::time::Duration;

use support::rng::Rng;
use zhit_core::protocol::limits::TTL;
use zhit_core::protocol::route::Routing;
use zhit_core::protocol::{HitKey, Moment};

use super::books::Request;

pub(super) const HOSTS: [&str; 4] = ["alpha", "beta", "gamma", "delta"];
pub(super) const POOL: &str = "default";
pub(super) const START: Moment = Moment::from_micros(100_000_000);

/// By this time, all slots have registered and the brokers know each other.
pub(super) const READY: Moment = Moment::from_micros(103_500_000);

/// The ttl of `--open`, which exceeds a script's longest pause plus any brief faults.
pub(super) const TTL_OF_OPEN: Duration = Duration::from_secs(40);

/// How soon a run must finish after the faults end. This suffices even if every client leaves a slot waiting for the
/// whole ttl.
const FINISH_WITHIN: Duration = Duration::from_secs(150);

/// The same limit for runs with scripts, which may all take turns at one slot and leave it waiting for the whole ttl.
const SCRIPTS_FINISH_WITHIN: Duration = Duration::from_secs(400);

pub(super) fn host_number(name: &str) -> usize {
    HOSTS.iter().position(|host| *host == name).expect("a known host")
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Trouble {
    /// Faults are short enough that a client is always back within its ttl.
    Brief,
    /// Stalls and outages can outlast the ttl.
    Long,
    /// Like `Long`, but brokers also die.
    Deaths,
    /// The worker of the first host is stopped for longer than the ttl. Nothing else fails.
    StoppedWorker,
    /// This host vanishes at this time. Nothing else fails.
    Unplugged(usize, Moment),
}

/// How a client uses its Hit. Except for `Own`, each variant is a flag of `zhit client`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Usage {
    #[default]
    Own,
    Open,
    Hold,
    Hit,
    Close,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Signal {
    Interrupt,
    Kill,
}

/// A command of a script that shares a Hit.
#[derive(Clone, Debug)]
pub(super) struct Command {
    /// Whether it starts without waiting for the earlier commands to exit.
    pub(super) overlaps: bool,
    /// How long the script sleeps before this command.
    pub(super) pause: Duration,
    /// The script fills in the Hit and the start time.
    pub(super) client: ClientPlan,
}

#[derive(Clone, Debug, Default)]
pub(super) struct ClientPlan {
    pub(super) key: HitKey,
    pub(super) usage: Usage,
    pub(super) routing: Routing,
    /// With `--open` and `--hold`, the commands that use the Hit.
    pub(super) commands: Vec<Command>,
    /// A signal, and how long after its start the client gets it.
    pub(super) signal: Option<(Signal, Duration)>,
    /// The client's own host, or `None` if its machine has no broker.
    pub(super) home: Option<usize>,
    /// The host named by `--on`.
    pub(super) only: Option<usize>,
    /// Whether the client behaves like a listener, which stays connected to all hosts and writes nothing until it has a
    /// slot.
    pub(super) is_caller: bool,
    pub(super) starts_at: Moment,
    /// When each request is written, relative to the client's start.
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
    /// The round-trip time between two machines.
    pub(super) round_trip: Duration,
    pub(super) work_max: Duration,
    /// The percentage chance per message that its connection fails, and that its receiver stalls.
    pub(super) connection_faults: f64,
    pub(super) stalls: f64,
    /// The extra chance of a fault for CLOSE. It is most clients' last message, so nothing later makes up for losing
    /// it.
    pub(super) close_faults: f64,
    /// The chance in percent that a handler crashes instead of answering, which ends its Hit.
    pub(super) crashes: f64,
    /// If set, one program serves each Hit, and takes up to this long to save its work afterwards.
    pub(super) exit_max: Option<Duration>,
    pub(super) do_workers_die: bool,
    /// From this time on, a firewall permanently drops all direct-route traffic between machines.
    pub(super) firewall_at: Option<Moment>,
    /// No fault lasts beyond this time.
    pub(super) heals_at: Moment,
    /// How soon after `heals_at` all processes must be idle.
    pub(super) finish_within: Duration,
}

fn key(rng: &mut Rng) -> HitKey {
    HitKey::from_bytes((u128::from(rng.next()) << 64 | u128::from(rng.next())).to_be_bytes())
}

/// Whether the handler fails this request of this Hit. Choices like this one come from the random key, so that they
/// shift no seed.
pub(super) fn fails(key: HitKey, request: Request) -> bool {
    (usize::from(key.as_bytes()[1]) + request.client + request.index).is_multiple_of(5)
}

impl ClientPlan {
    pub(super) fn fails_fast(&self) -> bool {
        !self.is_caller && !self.makes_call() && !self.key.as_bytes()[3].is_multiple_of(3)
    }

    /// Whether its requests are those of one `--call`, to an instance with an `__exit__`.
    pub(super) fn makes_call(&self) -> bool {
        self.usage == Usage::Hit && self.key.as_bytes()[4].is_multiple_of(2)
    }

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
            is_caller: rng.chance(25.0),
            starts_at: READY + rng.millis(0..3000),
            requests,
            wait: match rng.within(0..8) {
                _ if is_stopped => None,
                0 => Some(rng.millis(250..5000)),
                _ => Some(Duration::from_secs(120)),
            },
            timeout: (is_stopped && rng.chance(50.0)).then(|| rng.millis(2000..8000)),
            is_closed: !is_stopped && rng.chance(10.0),
            routing: Routing::Broker,
            ..Self::default()
        }
    }

    /// A client with this usage, which may take any route and may get a signal.
    fn with_usage(rng: &mut Rng, all: &Plan, usage: Usage) -> Self {
        let mut plan = Self::new(rng, all.slots.len() as u64, all.trouble);
        plan.usage = usage;
        plan.is_caller &= usage == Usage::Own;
        plan.routing = match rng.within(0..6) {
            _ if usage == Usage::Hold => Routing::Broker,
            0 => Routing::Broker,
            1 if all.firewall_at.is_none() => Routing::Direct,
            _ => Routing::Auto,
        };
        if plan.wait.is_some_and(|wait| wait > TTL) {
            plan.wait = Some(SCRIPTS_FINISH_WITHIN);
        }
        if matches!(usage, Usage::Own | Usage::Hit) {
            // These requests wait in the slot while an earlier one runs.
            let queued = vec![Duration::ZERO; rng.within(0..3) as usize];
            plan.requests.extend(queued);
        } else {
            plan.requests.clear();
        }
        plan.is_closed &= usage == Usage::Own;
        if !plan.is_caller && rng.chance(15.0) {
            let signal = rng.pick(&[(1, Signal::Interrupt), (1, Signal::Kill)]);
            plan.signal = Some((signal, rng.millis(0..6000)));
        }
        if matches!(usage, Usage::Open | Usage::Hold) {
            plan.commands = Command::script(rng, all, usage);
        }
        plan
    }
}

impl Command {
    /// The commands that follow `--open`, or that `--hold` runs.
    fn script(rng: &mut Rng, all: &Plan, opener: Usage) -> Vec<Self> {
        let mut usages = vec![Usage::Hit; rng.within(1..4) as usize];
        if rng.chance(if opener == Usage::Open { 95.0 } else { 10.0 }) {
            usages.push(Usage::Close);
        }
        let has_background_jobs = rng.chance(35.0);
        let command = |usage| {
            let pause_max_ms = rng.pick(&[(2, 50), (1, 2000)]);
            Self {
                overlaps: has_background_jobs && rng.chance(70.0),
                pause: rng.millis(0..pause_max_ms),
                client: ClientPlan::with_usage(rng, all, usage),
            }
        };
        let mut commands: Vec<Self> = usages.into_iter().map(command).collect();
        if rng.chance(15.0) {
            // Let one pause exceed the ttl of `--hold`, but only one, because two could add up to the ttl of `--open`.
            let index = rng.within(0..commands.len() as u64) as usize;
            commands[index].pause = rng.millis(16_000..20_000);
        }
        commands[0].client.is_closed = all.trouble != Trouble::StoppedWorker && rng.chance(8.0);
        commands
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
            close_faults: 0.0,
            crashes: 0.0,
            exit_max: None,
            do_workers_die: false,
            firewall_at: None,
            heals_at: READY + Duration::from_secs(seconds),
            finish_within: FINISH_WITHIN,
        }
    }

    /// Like `with_faults`, but clients also use the direct route, share their Hits or receive signals, and handlers
    /// crash. In seeds where brokers die, workers die too.
    pub(super) fn with_every_usage(seed: u64) -> Self {
        let mut rng = Rng::of([seed, 8, 12]);
        let mut plan = Self::with_faults(seed);
        plan.finish_within = SCRIPTS_FINISH_WITHIN;
        plan.do_workers_die = plan.trouble == Trouble::Deaths;
        plan.close_faults = plan.connection_faults * 2.0;
        if rng.chance(50.0) {
            // With faster handlers, more scripts reach their last command before the faults end.
            plan.work_max /= 20;
        }
        plan.crashes = rng.pick(&[(3, 0.0), (1, 20.0)]);
        if rng.chance(15.0) {
            plan.firewall_at = Some(READY + rng.millis(0..6000));
        }
        let client = |_| {
            let usage = rng.pick(&[(1, Usage::Own), (1, Usage::Open), (1, Usage::Hold)]);
            ClientPlan::with_usage(&mut rng, &plan, usage)
        };
        plan.clients = (0..plan.clients.len() / 2).map(client).collect();
        plan
    }

    /// Like `with_every_usage`, but each Hit has a program that ends with it, and may fail to save its work.
    pub(super) fn with_programs(seed: u64) -> Self {
        let mut rng = Rng::of([seed, 8, 14]);
        // The longest time exceeds the silence after which a closing client gives up.
        let exit_max_ms = rng.pick(&[(3, 50), (3, 2000), (1, 20_000)]);
        Self {
            exit_max: Some(Duration::from_millis(exit_max_ms)),
            ..Self::with_every_usage(seed)
        }
    }

    /// Unplugs one host while callers arrive. They are all on the first host, which has no worker.
    pub(super) fn with_unplugged_host(seed: u64) -> Self {
        let mut rng = Rng::of([seed, 8, 8]);
        let at = READY + rng.millis(0..3000);
        let trouble = Trouble::Unplugged(rng.within(1..4) as usize, at);
        let caller = |_| ClientPlan {
            key: key(&mut rng),
            home: Some(0),
            is_caller: true,
            routing: Routing::Broker,
            starts_at: at.before(Duration::from_millis(500)) + rng.millis(0..5000),
            requests: vec![Duration::ZERO],
            wait: Some(Duration::from_secs(30)),
            ..ClientPlan::default()
        };
        Self {
            seed,
            trouble,
            slots: vec![0, 4, 4, 4],
            clients: (0..12).map(caller).collect(),
            round_trip: Duration::ZERO,
            work_max: Duration::ZERO,
            connection_faults: 0.0,
            stalls: 0.0,
            close_faults: 0.0,
            crashes: 0.0,
            exit_max: None,
            do_workers_die: false,
            firewall_at: None,
            heals_at: at,
            finish_within: FINISH_WITHIN,
        }
    }
}
