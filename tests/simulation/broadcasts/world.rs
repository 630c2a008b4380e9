//! The simulated world of a seed: some hosts with brokers and workers, the network between them, and one broadcast to
//! all workers.

use std::time::Duration;

use bytes::Bytes;
use support::rng::Rng;
use zhit_core::broadcast::coordinator::Config;
use zhit_core::broadcast::target::Glob;
use zhit_core::broadcast::{Batch, Targets};
use zhit_core::protocol::ids::{BroadcastId, Incarnation, ReturnPath, WorkerId, WorkerInstance};
use zhit_core::protocol::message::Cancel;
use zhit_core::protocol::{Message, Moment};

use super::batches::check_failures;
use super::checker::Checker;
use super::faults::Faults;
use super::host::{BrokerContext, Host};
use super::issuer::{Issuer, IssuerContext};
use super::network::{Arrived, Network};
use super::worker::Worker;

pub(crate) const INTERVAL: Duration = Duration::from_millis(200);
pub(crate) const LIVENESS: u32 = 3;
pub(crate) const PATIENCE: Duration = Duration::from_secs(2);
pub(crate) const STEP: Duration = Duration::from_millis(5);

/// The names of the hosts. The issuer runs on the first one, and tries the others in this order.
pub(crate) const NAMES: [&str; 4] = ["alpha", "beta", "delta", "gamma"];

/// Returns the index of a host.
pub(crate) fn index_of(name: &str) -> Option<usize> {
    NAMES.iter().position(|one| *one == name)
}

/// The maximum duration of the period with faults.
const FAULTS_END: Duration = Duration::from_secs(12);

/// Once the faults end, a broadcast must finish within this time, plus the patience and the handlers' running time.
const CLOSE_TIME_MAX: Duration = Duration::from_secs(3);

/// Steps between two checks of the hints that brokers give to clients.
const HINTS_EVERY: u64 = 10;

/// The simulated time, and whether to print the events.
#[derive(Clone, Copy)]
pub(crate) struct Clock {
    pub(crate) now: Moment,
    began: Moment,
    is_traced: bool,
}

pub(crate) struct World {
    pub(crate) clock: Clock,
    pub(crate) rng: Rng,
    pub(crate) hosts: Vec<Host>,
    pub(crate) net: Network,
    pub(crate) issuer: Issuer,
    pub(crate) checker: Checker,
    pub(crate) faults: Faults,
    longest_job_ms: u64,
    is_batched: bool,
    steps: u64,
}

impl Clock {
    pub(crate) fn trace(&self, text: impl FnOnce() -> String) {
        if self.is_traced {
            println!("{:>9.3}  {}", self.now.since(self.began).as_secs_f64(), text());
        }
    }
}

fn config(rng: &mut Rng, hosts: usize) -> Config {
    Config {
        id: BroadcastId([9; 16]),
        hosts: NAMES.iter().take(hosts).map(|name| (*name).to_owned()).collect(),
        targets: Targets::default(),
        body: Bytes::from_static(b"do it"),
        patience: PATIENCE,
        interval: INTERVAL,
        batch: rng.chance(30.0).then(|| Batch::Members(rng.within(1..5) as u32)),
        stop_after: rng.chance(20.0).then_some(1),
        ..Config::default()
    }
}

/// Turns the broadcast into a slow rolling restart, in which a host can be away and back before its turn.
fn make_rolling(rng: &mut Rng, config: &mut Config) {
    config.batch = Some(Batch::Members(rng.pick(&[(2, 1), (1, 2)])));
    config.batch_wait = rng.millis(300..2500);
    config.stop_after = rng.pick(&[(2, None), (2, Some(1)), (1, Some(2)), (1, Some(4))]);
    config.patience = PATIENCE * rng.pick(&[(1, 1), (1, 3)]);
    if rng.chance(50.0) {
        // This order separates the workers of each host.
        config.targets.globs = Glob::parse_list("*/w2,*").expect("invalid patterns");
        config.is_in_order = true;
    }
}

impl World {
    pub(crate) fn new(seed: u64, is_traced: bool) -> Self {
        let mut rng = Rng::new(seed);
        let now = Moment::from_micros(1_000_000_000);
        let clock = Clock {
            now,
            began: now,
            is_traced,
        };
        let hosts = rng.pick(&[(4, 1), (3, 2), (3, 3), (2, 4)]);
        let mut config = config(&mut rng, hosts);
        let mut rolling_rng = Rng::of([seed, 1, 4]);
        let is_rolling = hosts > 1 && rolling_rng.chance(20.0);
        if is_rolling {
            make_rolling(&mut rolling_rng, &mut config);
        }
        let net = Network::new(seed, now, hosts);
        let is_batched = config.batch.is_some();
        let longest_job_ms = if is_batched {
            1500
        } else {
            rng.pick(&[(2, 1500), (1, 6000)])
        };
        let mut world = Self {
            clock,
            hosts: Vec::new(),
            checker: Checker::new(clock, hosts, net.is_lossy(), config.patience),
            net,
            issuer: Issuer::new(now, seed, config),
            faults: Faults {
                percent: rng.pick(&[(1, 0.5), (3, 1.2), (1, 4.0)]),
                end: now + FAULTS_END,
                may_lose_broker: true,
                outage_at: is_rolling.then(|| now + rolling_rng.millis(300..4000)),
            },
            longest_job_ms,
            is_batched,
            steps: 0,
            rng,
        };
        for place in 0..hosts {
            let late_ms = world.rng.pick(&[(8, 1), (1, 1000), (1, 5000)]);
            let back_at = now + world.rng.millis(0..late_ms);
            world.hosts.push(Host::new(place, back_at));
            let most = if hosts == 1 { 7 } else { 5 };
            let fewest = u64::from(hosts == 1);
            for number in 1..=world.rng.within(fewest..most) as u32 {
                world.add_worker(place, WorkerId(number));
            }
        }
        world
    }

    pub(crate) fn add_worker(&mut self, host: usize, worker: WorkerId) {
        let member = WorkerInstance::new(worker, Incarnation(self.rng.next() | 1));
        let worker = Worker::new(self.clock.now, host, member, self.longest_job_ms);
        self.clock.trace(|| format!("{} starts", worker.name()));
        self.hosts[host].workers.insert(member.worker, worker);
    }

    fn step(&mut self) {
        self.maybe_cause_fault();
        let statuses = self.hosts.iter().map(Host::status).collect();
        for arrived in self.net.turn(self.clock.now, statuses) {
            self.deliver(arrived);
        }
        let mut context = BrokerContext {
            clock: self.clock,
            net: &mut self.net,
            checker: &mut self.checker,
            hosts: self.hosts.len(),
        };
        for host in &mut self.hosts {
            host.turn(&mut self.rng, &mut context);
        }
        self.maybe_cancel();
        self.turn_workers();
        let has_broker = self.hosts[0].machine.is_some();
        if !self.issuer.is_over() {
            self.issuer.turn(&mut IssuerContext {
                clock: self.clock,
                net: &mut self.net,
                checker: &mut self.checker,
                has_broker,
            });
        }
        self.checker.check_verdicts(&self.hosts);
        self.checker.update(self.clock, &self.hosts, &self.issuer, &self.net);
        if self.steps.is_multiple_of(HINTS_EVERY) {
            self.checker.check_hints(self.clock.now, &mut self.hosts);
        }
        self.steps += 1;
        self.clock.now += STEP;
    }

    /// Hands another user's `--cancel` to all workers.
    fn maybe_cancel(&mut self) {
        if self.issuer.user.cancel_at.take_if(|at| *at <= self.clock.now).is_some() {
            for worker in self.hosts.iter_mut().flat_map(|host| host.workers.values_mut()) {
                worker.inbox.push(Message::Cancel(Cancel {
                    id: self.issuer.coordinator.config().id,
                    members: vec![worker.member],
                    path: ReturnPath::default(),
                }));
            }
        }
    }

    fn deliver(&mut self, arrived: Arrived) {
        let Some(arrived) = self.issuer.receive(arrived) else {
            return;
        };
        let host = match &arrived {
            Arrived::Local(host, ..)
            | Arrived::Member(host, ..)
            | Arrived::Public(host, ..)
            | Arrived::Called(host, ..) => *host,
        };
        if let Some(host) = self.hosts.get_mut(host) {
            host.receive(arrived);
        }
    }

    fn turn_workers(&mut self) {
        let clock = self.clock;
        for host in &mut self.hosts {
            for worker in host.workers.values_mut() {
                worker.turn(clock.now, &mut self.rng, &mut self.net);
            }
            let left = host.workers.values().filter(|worker| worker.left);
            for id in left.map(|worker| worker.member.worker).collect::<Vec<_>>() {
                host.end_worker(clock, id);
            }
        }
    }

    /// Returns when the broadcast must have ended.
    fn must_end_at(&self) -> Moment {
        let jobs = if self.is_batched {
            self.issuer.coordinator.recipients().len().max(1) as u32
        } else {
            1
        };
        let job = Duration::from_millis(self.longest_job_ms) + INTERVAL * 2;
        let config = self.issuer.coordinator.config();
        let waits = config.batch_wait * (jobs - 1);
        self.faults.end + config.patience + CLOSE_TIME_MAX + job * jobs + waits
    }

    pub(crate) fn run(mut self) {
        while !self.issuer.is_over() {
            let late = self.clock.now.since(self.must_end_at());
            assert!(
                late.is_zero(),
                "the broadcast has not ended: {:?}",
                self.issuer.coordinator.counts()
            );
            self.step();
        }
        self.checker.check_end(&self.issuer);
        let issuer = &self.issuer;
        issuer.user.check(&issuer.coordinator, &self.hosts);
        check_failures(&issuer.coordinator, &issuer.listed, issuer.user.has_pressed_ctrl_c);
        self.clock.trace(|| "the broadcast has ended".to_owned());
        self.end_faults();
        // Let the workers that were stopped read their requests.
        self.step();
        let mesh_settled_by = self.clock.now + Checker::mesh_time_max();
        while !self.checker.is_mesh_settled(&self.hosts) {
            let in_time = self.clock.now < mesh_settled_by;
            assert!(
                in_time,
                "some brokers have a wrong view of others: {}",
                self.checker.describe_wrong_views(&self.hosts)
            );
            self.step();
        }
    }
}
