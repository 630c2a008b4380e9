//! Derives a plan from a seed: the workers, the clients and their requests, and the time of each fault. Switching off a
//! rule does not change the plan.

use std::time::Duration;

use support::rng::Rng;
use zhit_core::protocol::Moment;
use zhit_core::protocol::limits::records_kept_for;
use zhit_core::protocol::route::Routing;

use super::slow_links::Wire;

/// The maximum delay of a message. It must be shorter than the time for which a broker remembers a key, which is at
/// least twice the silence limit of 3 s.
const LATE_MAX_MS: u64 = 4500;

/// The broker's patience, after which it reports a slot as hung.
pub(crate) const PATIENCE: Duration = Duration::from_secs(5);

/// How the network misbehaves until the faults end.
#[derive(Clone, Debug, Default)]
pub(crate) struct Network {
    /// The percentages of messages that are lost, duplicated and delayed.
    pub(crate) loss: f64,
    pub(crate) repeat: f64,
    pub(crate) late: f64,
    /// The maximum delay of a message.
    pub(crate) late_max: Duration,
    /// Whether the messages of a connection keep their order.
    pub(crate) in_order: bool,
    /// The slow link between clients and their slots, if there is one.
    pub(crate) wire: Option<Wire>,
}

/// A process or thread that has its own connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Node {
    Broker,
    Control(usize),
    Slot(usize),
    Client(usize),
}

#[derive(Clone, Debug)]
pub(crate) struct WorkerPlan {
    pub(crate) id: u32,
    pub(crate) pool: usize,
    pub(crate) slots: u32,
    pub(crate) starts_at: Moment,
    pub(crate) dies_at: Option<Moment>,
    pub(crate) drains_at: Option<Moment>,
    pub(crate) grace: Duration,
    /// The period during which the worker's server is broken, so that its slots decline new Hits.
    pub(crate) server_fails: Option<(Moment, Moment)>,
}

#[derive(Clone, Debug)]
pub(crate) struct ClientPlan {
    /// The number of the Hit.
    pub(crate) hit: usize,
    /// The client takes over a Hit that another one has opened.
    pub(crate) attaches: bool,
    /// The client exits without closing the Hit, so another client can take it over.
    pub(crate) detaches: bool,
    /// The client uses a listener, which passes its connection to the slot.
    pub(crate) is_caller: bool,
    pub(crate) pool: usize,
    pub(crate) starts_at: Moment,
    pub(crate) wait: Duration,
    pub(crate) ttl: Duration,
    pub(crate) timeout: Option<Duration>,
    /// The length of each request, in bytes.
    pub(crate) requests: Vec<u64>,
    /// The maximum size of one write, and the pause after it.
    pub(crate) chunk_max: u64,
    pub(crate) chunk_pause: Duration,
    /// Pause between two requests.
    pub(crate) request_pause: Duration,
    /// The maximum size of one read, and the pause after it. With `None`, the client reads replies immediately.
    pub(crate) slow_reads: Option<(u64, Duration)>,
    pub(crate) crashes_at: Option<Moment>,
    pub(crate) abandons_at: Option<Moment>,
    pub(crate) routing: Routing,
}

/// A period during which a client's direct connection stays open but loses all messages.
#[derive(Clone, Copy, Debug)]
pub(crate) struct DirectOutage {
    pub(crate) client: usize,
    /// The direction that fails, or `None` for both.
    pub(crate) to_slot: Option<bool>,
    pub(crate) from: Moment,
    /// With `None`, the outage never ends, even after the other faults have.
    pub(crate) until: Option<Moment>,
}

/// A period during which all messages to and from a process are lost.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Cut {
    pub(crate) node: Node,
    pub(crate) from: Moment,
    pub(crate) until: Moment,
}

/// A period during which a client's messages are delayed.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Stall {
    pub(crate) client: usize,
    pub(crate) from: Moment,
    pub(crate) until: Moment,
    pub(crate) delay: Duration,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Process {
    Broker,
    Worker(usize),
    Client(usize),
}

/// A period during which a process is stopped.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Freeze {
    pub(crate) process: Process,
    pub(crate) from: Moment,
    pub(crate) until: Moment,
}

/// The plan of a seed.
#[derive(Clone, Debug, Default)]
pub(crate) struct Plan {
    pub(crate) seed: u64,
    pub(crate) network: Network,
    /// When the faults end.
    pub(crate) heals_at: Moment,
    pub(crate) workers: Vec<WorkerPlan>,
    pub(crate) clients: Vec<ClientPlan>,
    pub(crate) cuts: Vec<Cut>,
    pub(crate) stalls: Vec<Stall>,
    pub(crate) freezes: Vec<Freeze>,
    /// Connections that break. The process connects again, with a new address.
    pub(crate) reconnects: Vec<(Moment, Node)>,
    /// When each broker dies, and how much later the next one starts.
    pub(crate) broker_deaths: Vec<(Moment, Duration)>,
    /// How many times a broker dies just after leasing a slot.
    pub(crate) lease_kills: u32,
    /// The longest that a socket takes to connect to a new broker.
    pub(crate) reconnects_within: Duration,
    /// Whether the whole host is suspended once.
    pub(crate) suspends_host: bool,
    /// Faults of direct connections: when they break, when they lose messages, and which clients can never make one.
    pub(crate) direct_breaks: Vec<(Moment, usize)>,
    pub(crate) direct_outages: Vec<DirectOutage>,
    pub(crate) cannot_connect: Vec<usize>,
}

/// The kind of requests that a seed has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Bodies {
    Small,
    Mixed,
    /// Thousands of empty requests.
    Flood,
    /// Requests of several MiB each.
    Big,
    /// One small request that fits in OPEN.
    OneShot,
}

fn random_moment(rng: &mut Rng, from_ms: u64, until_ms: u64) -> Moment {
    Moment::ZERO + rng.millis(from_ms..until_ms)
}

/// Faults that exercise a rule only if they hit a running request, which rarely happens by chance. Each of them
/// therefore gets one seed in twenty, in which requests run almost continuously.
const BUSY_FAULTS: [fn(&mut Plan, &mut Rng); 7] = [
    Plan::cut_off_a_client,
    Plan::suspend_host,
    Plan::cut_off_workers,
    Plan::kill_workers,
    Plan::kill_brokers_after_leases,
    Plan::end_workers_at_leases,
    Plan::send_callers,
];

impl Plan {
    pub(crate) fn new(seed: u64) -> Self {
        let mut rng = Rng::of([seed, 1, 1]);
        let bodies = rng.pick(&[
            (45, Bodies::Small),
            (25, Bodies::Mixed),
            (10, Bodies::Flood),
            (5, Bodies::Big),
            (15, Bodies::OneShot),
        ]);
        let heals_at = random_moment(&mut rng, 3000, 12_000);
        let pools = rng.within(1..3) as usize;
        let workers = plan_workers(&mut rng, pools);
        let mut clients = plan_clients(&mut rng, bodies, pools);
        let slots: u32 = workers.iter().map(|worker| worker.slots).sum();
        let mut network = plan_network(&mut rng);
        let broker_deaths = plan_broker_deaths(&mut rng, &mut network);
        let (mut cuts, stalls) = plan_takeovers(&mut rng, &mut clients);
        if !broker_deaths.is_empty() {
            cuts.clear();
        }
        let mut reconnects = Vec::new();
        let client_nodes = (0..clients.len()).map(Node::Client);
        for node in client_nodes.chain((0..slots as usize).map(Node::Slot)) {
            let (from, length) = (random_moment(&mut rng, 0, 8000), rng.millis(200..6000));
            if broker_deaths.is_empty() && rng.chance(10.0) {
                let until = from + length;
                cuts.push(Cut { node, from, until });
            }
            if rng.chance(8.0) {
                reconnects.push((random_moment(&mut rng, 100, 8000), node));
            }
        }
        let freezes = plan_freezes(&mut rng, workers.len(), clients.len(), heals_at);
        let mut plan = Self {
            seed,
            network,
            heals_at,
            workers,
            clients,
            cuts,
            stalls,
            freezes,
            reconnects,
            broker_deaths,
            ..Self::default()
        };
        // These faults use separate generators, so that they do not change the rest of the plan.
        let mut rng = Rng::of([seed, 4, 4]);
        plan.add_broker_deaths(&mut rng);
        plan.plan_detaching(&mut Rng::of([seed, 5, 5]));
        plan.plan_direct_routes(&mut Rng::of([seed, 6, 6]));
        if let Some(fault) = BUSY_FAULTS.get((seed % 20) as usize) {
            plan.keep_clients_busy(&mut rng);
            fault(&mut plan, &mut rng);
            return plan;
        }
        match rng.within(0..100) {
            0..4 => plan.cut_off_a_client(&mut rng),
            4..8 => plan.suspend_host(&mut rng),
            8..12 => plan.cut_off_workers(&mut rng),
            _ => {}
        }
        plan
    }

    /// Removes all faults, and makes each client send requests slowly for several seconds, so that a handler is almost
    /// always running.
    fn keep_clients_busy(&mut self, rng: &mut Rng) {
        let network = Network {
            loss: 0.0,
            repeat: 0.0,
            late: 0.0,
            ..self.network
        };
        let workers = self.workers.iter().map(|worker| WorkerPlan {
            pool: 0,
            starts_at: Moment::ZERO,
            dies_at: None,
            drains_at: None,
            ..worker.clone()
        });
        let clients = 0..rng.within(2..8) as usize;
        let clients = clients.map(|hit| ClientPlan {
            wait: Duration::from_secs(60),
            timeout: None,
            requests: vec![1000; rng.within(3..8) as usize],
            chunk_max: 100,
            chunk_pause: rng.millis(20..150),
            crashes_at: None,
            abandons_at: None,
            routing: rng.pick(&[(2, Routing::Broker), (1, Routing::Auto)]),
            ..plan_client(rng, Bodies::Small, hit, 1)
        });
        let clients = clients.collect();
        *self = Self {
            seed: self.seed,
            network,
            heals_at: random_moment(rng, 9000, 12_000),
            workers: workers.collect(),
            clients,
            ..Self::default()
        };
    }

    /// Makes some clients exit without closing their Hits, so that later clients can take them over.
    fn plan_detaching(&mut self, rng: &mut Rng) {
        for client in &mut self.clients {
            client.detaches = rng.chance(30.0);
        }
    }

    /// Makes most clients connect directly to their slots, and plans faults for those connections.
    fn plan_direct_routes(&mut self, rng: &mut Rng) {
        if rng.chance(35.0) {
            return;
        }
        for index in 0..self.clients.len() {
            if rng.chance(80.0) {
                self.clients[index].routing = Routing::Auto;
            }
            if rng.chance(10.0) {
                self.cannot_connect.push(index);
            }
            for _ in 0..rng.within(0..3) {
                self.direct_breaks.push((random_moment(rng, 10, 8000), index));
            }
            if rng.chance(30.0) {
                let from = random_moment(rng, 10, 7000);
                self.direct_outages.push(DirectOutage {
                    client: index,
                    to_slot: rng.pick(&[(2, None), (1, Some(true)), (1, Some(false))]),
                    from,
                    until: rng.chance(60.0).then(|| from + rng.millis(10..9000)),
                });
            }
        }
        for client in &mut self.clients {
            if client.routing == Routing::Auto && rng.chance(15.0) {
                client.routing = Routing::Direct;
            }
        }
    }

    /// Whether the direct connection of a client has faults.
    pub(crate) fn has_direct_faults(&self, client: usize) -> bool {
        let breaks = self.direct_breaks.iter().any(|(_, index)| *index == client);
        breaks
            || self.cannot_connect.contains(&client)
            || self.direct_outages.iter().any(|outage| outage.client == client)
    }

    /// Kills more brokers soon after the first one, and just after they lease a slot.
    fn add_broker_deaths(&mut self, rng: &mut Rng) {
        let Some((first, _)) = self.broker_deaths.first().copied() else {
            return;
        };
        self.reconnects_within = rng.millis(1..800);
        let mut at = first;
        for _ in 0..rng.within(0..5) {
            at += rng.millis(5..1500);
            self.broker_deaths.push((at, rng.micros(100..300_000)));
        }
        self.lease_kills = rng.within(0..4) as u32;
    }

    /// Cuts off a client after its first message, until all processes have forgotten its Hit (rule O5).
    fn cut_off_a_client(&mut self, rng: &mut Rng) {
        let index = rng.within(0..self.clients.len() as u64) as usize;
        let client = &mut self.clients[index];
        (client.ttl, client.wait) = (rng.millis(4000..5000), Duration::from_secs(60));
        let from = client.starts_at + Duration::from_micros(10);
        let until = from + client.ttl + records_kept_for(client.ttl) + rng.millis(1500..6000);
        self.heals_at = self.heals_at.max(until);
        let node = Node::Client(index);
        self.cuts.push(Cut { node, from, until });
    }

    /// Cuts off all workers for longer than the patience, while they continue to work (rule A2).
    fn cut_off_workers(&mut self, rng: &mut Rng) {
        if !self.broker_deaths.is_empty() {
            return;
        }
        let from = random_moment(rng, 500, 5000);
        let until = from + PATIENCE + rng.millis(1000..4000);
        self.heals_at = self.heals_at.max(until);
        let slots: u32 = self.workers.iter().map(|worker| worker.slots).sum();
        let controls = (0..self.workers.len()).map(Node::Control);
        let all = controls.chain((0..slots as usize).map(Node::Slot));
        self.cuts.extend(all.map(|node| Cut { node, from, until }));
    }

    /// Kills workers while requests run. Their state files show which requests have started (rule O2).
    fn kill_workers(&mut self, rng: &mut Rng) {
        for worker in &mut self.workers {
            worker.dies_at = Some(random_moment(rng, 1000, 8000));
        }
    }

    /// Makes workers exit or die, or their servers fail, just as clients ask for slots (rule O3). The first worker
    /// keeps serving.
    fn end_workers_at_leases(&mut self, rng: &mut Rng) {
        self.network.in_order = true;
        self.workers.truncate(1);
        let stays = self.workers[0].clone();
        let mut clients = Vec::new();
        for id in 2..5 {
            let at = random_moment(rng, 500, 4000);
            let mut worker = WorkerPlan { id, ..stays.clone() };
            match rng.within(0..3) {
                0 => worker.dies_at = Some(at),
                1 => worker.drains_at = Some(at),
                _ => worker.server_fails = Some((at, at + rng.millis(10..2000))),
            }
            self.workers.push(worker);
            let template = &self.clients[0];
            for _ in 0..rng.within(2..8) {
                clients.push(ClientPlan {
                    hit: clients.len(),
                    // Start the client around the time of the fault, allowing for messages that take up to 800 µs.
                    starts_at: at.before(Duration::from_millis(1)) + rng.micros(0..1500),
                    requests: vec![100; rng.within(1..3) as usize],
                    chunk_max: u64::MAX,
                    ..template.clone()
                });
            }
        }
        self.clients = clients;
    }

    /// Sends a stream of callers through the listener, while other clients compete for the same few slots (rule O7).
    fn send_callers(&mut self, rng: &mut Rng) {
        self.network.in_order = true;
        self.workers.truncate(1);
        self.workers[0].slots = rng.within(1..5) as u32;
        let template = self.clients[0].clone();
        let (mut clients, mut at) = (Vec::new(), random_moment(rng, 500, 1000));
        for _ in 0..rng.within(10..40) {
            // Some clients arrive together, and others after the slots have made their offers.
            let longest = rng.pick(&[(2, 1), (3, 5000), (2, 400_000)]);
            at += rng.micros(0..longest);
            clients.push(ClientPlan {
                hit: clients.len(),
                starts_at: at,
                requests: vec![100; rng.within(1..3) as usize],
                chunk_max: u64::MAX,
                chunk_pause: Duration::ZERO,
                request_pause: Duration::ZERO,
                slow_reads: None,
                is_caller: rng.chance(70.0),
                routing: Routing::Broker,
                ..template.clone()
            });
        }
        self.clients = clients;
        match rng.within(0..4) {
            0 => self.kill_workers(rng),
            1 => self.kill_brokers_after_leases(rng),
            _ => {}
        }
    }

    /// Kills brokers just after they lease a slot, so that clients repeat OPEN to the next broker (rule O4).
    fn kill_brokers_after_leases(&mut self, rng: &mut Rng) {
        self.broker_deaths
            .push((random_moment(rng, 200, 8000), rng.millis(5..700)));
        self.add_broker_deaths(rng);
        self.lease_kills += 3;
    }

    /// Suspends all processes at once, for longer than most ttls. This must not cause any Hit to be lost (rule A3).
    fn suspend_host(&mut self, rng: &mut Rng) {
        let from = random_moment(rng, 500, 7000);
        let until = from + rng.millis(3000..16_000);
        self.suspends_host = true;
        self.heals_at = self.heals_at.max(until + Duration::from_millis(100));
        let workers = (0..self.workers.len()).map(Process::Worker);
        let clients = (0..self.clients.len()).map(Process::Client);
        let all = workers.chain(clients).chain([Process::Broker]);
        self.freezes = all.map(|process| Freeze { process, from, until }).collect();
    }
}

impl Plan {
    /// Whether this client's Hit must survive, because the plan has no fault that would excuse losing it. A broker's
    /// death is never an excuse.
    pub(crate) fn must_keep_hit(&self, client: usize) -> bool {
        let stays = |worker: &WorkerPlan| worker.dies_at.is_none() && worker.drains_at.is_none();
        self.is_undisturbed(client) && self.workers.iter().all(stays)
    }

    /// Like `must_keep_hit`, but ignores workers that exit or die. A Hit that has not begun must survive those too.
    pub(crate) fn is_undisturbed(&self, client: usize) -> bool {
        let own = &self.clients[client];
        let network = &self.network;
        let is_network_good = [network.loss, network.repeat, network.late]
            .iter()
            .all(|percent| *percent <= 0.0);
        let concerns = |node| !matches!(node, Node::Client(index) if index != client);
        let cut = self.cuts.iter().any(|cut| concerns(cut.node));
        let stalled = self.stalls.iter().any(|stall| stall.client == client);
        let moved = |(_, node): &(_, Node)| concerns(*node);
        let frozen = |freeze: &Freeze| match freeze.process {
            Process::Client(index) => index == client,
            Process::Broker | Process::Worker(_) => true,
        };
        let is_running = self.suspends_host || !self.freezes.iter().any(frozen);
        let is_undisturbed = !cut && !stalled && !self.reconnects.iter().any(moved) && is_running;
        let is_only_client = self.clients.iter().filter(|other| other.hit == own.hit).count() == 1;
        let is_late = own.starts_at > self.heals_at;
        (is_network_good || is_late) && is_undisturbed && is_only_client
    }
}

fn plan_freezes(rng: &mut Rng, workers: usize, clients: usize, heals_at: Moment) -> Vec<Freeze> {
    let clients = (0..clients).map(|index| (4.0, Process::Client(index)));
    let workers = (0..workers).map(|index| (5.0, Process::Worker(index)));
    let mut freezes = Vec::new();
    for (percent, process) in clients.chain(workers).chain([(5.0, Process::Broker)]) {
        if rng.chance(percent) {
            let from = random_moment(rng, 100, 8000);
            let until = (from + rng.millis(100..12_000)).min(heals_at);
            freezes.push(Freeze { process, from, until });
        }
    }
    freezes
}

fn plan_network(rng: &mut Rng) -> Network {
    let (lossy, late) = rng.pick(&[
        (15, (false, false)),
        (35, (true, false)),
        (20, (false, true)),
        (30, (true, true)),
    ]);
    let tenths = |rng: &mut Rng, most: u64| rng.within(1..most * 10) as f64 / 10.0;
    Network {
        loss: if lossy { tenths(rng, 20) } else { 0.0 },
        repeat: if lossy { tenths(rng, 15) } else { 0.0 },
        late: if late { tenths(rng, 20) } else { 0.0 },
        late_max: rng.millis(50..LATE_MAX_MS),
        in_order: rng.chance(30.0),
        wire: None,
    }
}

/// Plans a broker's death. In such a seed, the network loses only the messages on their way to the dead broker. Other
/// tests cover lost and late messages after a broker's death.
fn plan_broker_deaths(rng: &mut Rng, network: &mut Network) -> Vec<(Moment, Duration)> {
    if !rng.chance(12.0) {
        return Vec::new();
    }
    (network.loss, network.repeat, network.late, network.in_order) = (0.0, 0.0, 0.0, true);
    vec![(random_moment(rng, 200, 8000), rng.millis(5..700))]
}

/// Plans faults for the moment when one client takes over another's Hit (rule O8). Either the first client's last
/// messages arrive late, or that client is cut off and returns after the takeover.
fn plan_takeovers(rng: &mut Rng, clients: &mut [ClientPlan]) -> (Vec<Cut>, Vec<Stall>) {
    let (mut cuts, mut stalls) = (Vec::new(), Vec::new());
    for index in 1..clients.len() {
        let (before, rest) = clients.split_at_mut(index);
        let next = &mut rest[0];
        let first = before.last_mut().filter(|first| next.attaches && !first.attaches);
        let Some(first) = first.filter(|_| rng.chance(70.0)) else {
            continue;
        };
        let trouble_at = first.starts_at + rng.millis(50..2500);
        next.starts_at = trouble_at + rng.millis(0..3500);
        // The first client must still have requests to send at that time.
        let request_pause = rng.millis(20..600);
        if first.requests.len() < 20 {
            first.request_pause = first.request_pause.max(request_pause);
        }
        if first.crashes_at.is_some() {
            let until = trouble_at + rng.millis(10..1500);
            stalls.push(Stall {
                client: index - 1,
                from: trouble_at,
                until: until + Duration::from_millis(1),
                delay: rng.millis(3200..LATE_MAX_MS),
            });
            first.crashes_at = Some(until);
            if rng.chance(30.0) {
                // The client closes the Hit before it exits, but this message arrives late.
                first.abandons_at = first.crashes_at.take();
            }
        } else {
            cuts.push(Cut {
                node: Node::Client(index - 1),
                from: trouble_at,
                until: trouble_at + rng.millis(3100..6500),
            });
        }
    }
    (cuts, stalls)
}

fn plan_workers(rng: &mut Rng, pools: usize) -> Vec<WorkerPlan> {
    let mut workers = Vec::new();
    for id in 1..=rng.within(1..4) as u32 {
        let starts_at = if rng.chance(80.0) {
            Moment::ZERO
        } else {
            random_moment(rng, 0, 5000)
        };
        let dies_at = rng.chance(12.0).then(|| random_moment(rng, 300, 9000));
        let first = WorkerPlan {
            id,
            pool: rng.within(0..pools as u64) as usize,
            slots: rng.within(1..4) as u32,
            starts_at,
            dies_at,
            drains_at: rng.chance(10.0).then(|| random_moment(rng, 300, 9000)),
            grace: rng.millis(100..6000),
            server_fails: None,
        };
        let again = dies_at.filter(|_| rng.chance(60.0));
        workers.push(first.clone());
        if let Some(died_at) = again {
            // After the worker's death its id is free, and a new process uses it.
            workers.push(WorkerPlan {
                starts_at: died_at.max(starts_at) + rng.millis(1..3000),
                dies_at: None,
                drains_at: None,
                ..first
            });
        }
    }
    workers
}

fn plan_clients(rng: &mut Rng, bodies: Bodies, pools: usize) -> Vec<ClientPlan> {
    let most = match bodies {
        Bodies::Small | Bodies::OneShot => 9,
        Bodies::Mixed => 6,
        Bodies::Flood => 3,
        Bodies::Big => 2,
    };
    let mut clients = Vec::new();
    for hit in 0..rng.within(1..most) as usize {
        let opener = plan_client(rng, bodies, hit, pools);
        let next_at = opener.crashes_at.unwrap_or_else(|| random_moment(rng, 0, 8000));
        let share = if opener.crashes_at.is_some() { 75.0 } else { 15.0 };
        let successors = if !rng.chance(share) {
            0
        } else if rng.chance(20.0) {
            2
        } else {
            1
        };
        clients.push(opener.clone());
        for _ in 0..successors {
            let mut next = plan_client(rng, bodies, hit, pools);
            (next.attaches, next.pool) = (true, opener.pool);
            next.starts_at = next_at + rng.millis(0..4000);
            next.wait = rng.millis(3000..9000);
            next.crashes_at = next.crashes_at.map(|_| next.starts_at + rng.millis(500..8000));
            clients.push(next);
        }
    }
    clients
}

fn plan_client(rng: &mut Rng, bodies: Bodies, hit: usize, pools: usize) -> ClientPlan {
    let starts_at = random_moment(rng, 0, 4000);
    let requests = plan_requests(rng, bodies);
    let total: u64 = requests.iter().sum();
    let wait = if rng.chance(40.0) {
        rng.millis(100..2000)
    } else {
        rng.millis(2000..8000)
    };
    let slow = rng.chance(30.0);
    // Even a slow client finishes writing and reading a body within a few seconds.
    let chunk_max = (total / rng.within(5..100)).max(1).max(total / 2000);
    let steps = total / chunk_max + requests.len() as u64 + 1;
    let chunk_pause = rng.micros(1..4_000_000 / steps);
    let slow_reads = rng.chance(40.0).then(|| {
        let chunk_max = if bodies == Bodies::Big {
            rng.within(100_000..2_000_000)
        } else {
            rng.within(100..100_000).max(total / 200)
        };
        (chunk_max, rng.micros(1..20_000))
    });
    ClientPlan {
        hit,
        attaches: false,
        detaches: false,
        is_caller: false,
        pool: rng.within(0..pools as u64) as usize,
        starts_at,
        wait,
        ttl: rng.millis(4000..15_000),
        timeout: rng.chance(10.0).then(|| rng.millis(200..5000)),
        chunk_max: if slow { chunk_max } else { u64::MAX },
        chunk_pause: if slow { chunk_pause } else { Duration::ZERO },
        request_pause: if requests.len() > 10 || rng.chance(60.0) {
            Duration::ZERO
        } else {
            rng.millis(1..7000) / (requests.len() as u32 + 1)
        },
        slow_reads,
        requests,
        crashes_at: rng.chance(15.0).then(|| starts_at + rng.millis(1..4000)),
        abandons_at: rng.chance(7.0).then(|| starts_at + rng.millis(1..4000)),
        routing: Routing::Broker,
    }
}

fn plan_requests(rng: &mut Rng, bodies: Bodies) -> Vec<u64> {
    let count = match bodies {
        Bodies::OneShot => 1,
        Bodies::Flood => rng.within(500..2500),
        Bodies::Big => rng.within(1..4),
        Bodies::Small => rng.within(0..12),
        Bodies::Mixed => rng.within(1..10),
    };
    let mut length = || match bodies {
        Bodies::OneShot | Bodies::Small => {
            rng.pick(&[(1, 0..1), (4, 1..200), (1, 200..20_000)].map(|(w, r)| (w, (r.start, r.end))))
        }
        Bodies::Flood => rng.pick(&[(15, (0, 1)), (1, (1, 40))]),
        Bodies::Big => (1_000_000, 7_000_000),
        Bodies::Mixed => rng.pick(&[(1, (0, 1)), (3, (1, 5000)), (4, (5000, 300_000))]),
    };
    let ranges: Vec<(u64, u64)> = (0..count).map(|_| length()).collect();
    ranges.into_iter().map(|(from, to)| rng.within(from..to)).collect()
}
