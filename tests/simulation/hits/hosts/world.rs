//! Runs a plan until all processes are idle.

use std::collections::BTreeMap;
use std::time::Duration;

use support::rng::mix;
use zhit_core::protocol::Term;

use super::books::Books;
use super::broker::Broker;
use super::client::Client;
use super::judge::Case;
use super::network::{Delivery, End, Network, Process};
use super::operator::Operator;
use super::plan::{Plan, READY, Trouble};
use super::script::Script;
use super::worker::Worker;
use crate::seeds::{BrokenPromise, Summary, require};

/// The time between two ticks of all processes.
const TICK: Duration = Duration::from_millis(20);

/// With [`Trouble::Deaths`], the percentage chance that a broker or worker dies as a message arrives.
const DEATHS: f64 = 1.5;

struct World {
    network: Network,
    books: Books,
    brokers: Vec<Broker>,
    workers: Vec<Worker>,
    /// The clients of the plan, followed by the commands that scripts have started.
    clients: Vec<Client>,
    scripts: Vec<Script>,
    /// The operators, keyed by the index of the client whose Hit they close.
    operators: BTreeMap<usize, Operator>,
}

pub(super) fn run(plan: Plan, is_traced: bool) -> Result<Summary, BrokenPromise> {
    if is_traced {
        println!("{plan:#?}");
    }
    let (heals_at, mut hash) = (plan.heals_at, plan.seed);
    let mut world = World::new(Network::new(plan, is_traced));
    while world.network.now <= heals_at || !world.is_idle() {
        let until = world.network.now + TICK;
        while let Some(next) = world.network.receive(until) {
            hash = mix(hash ^ world.network.now.as_micros() ^ u64::from(next.message.command().number()));
            world.deliver(next);
        }
        world.tick();
        require(
            until < heals_at + world.network.plan.finish_within,
            "everything finishes after the faults end",
            || {
                format!(
                    "{:?}",
                    world
                        .clients
                        .iter()
                        .map(|client| client.session.outcome())
                        .collect::<Vec<_>>()
                )
            },
        )?;
    }
    for (index, client) in world.clients.iter().enumerate() {
        let case = Case::new(&world.network.plan, &world.books, &world.clients, index);
        let result = case.judge(world.operators.get(&index))?;
        let usage = client.plan.usage;
        world
            .network
            .note(Process::Client(index), &format!("result of {usage:?}: {result}"));
    }
    Ok(Summary {
        tally: world.network.tally,
        hash,
    })
}

impl World {
    fn new(mut network: Network) -> Self {
        let hosts = 0..network.plan.slots.len();
        let plans = network.plan.clients.clone().into_iter().enumerate();
        Self {
            books: Books::default(),
            brokers: hosts
                .clone()
                .map(|host| Broker::new(&mut network, host, Term(1), Vec::new()))
                .collect(),
            workers: hosts.map(|host| Worker::new(&mut network, host, 1)).collect(),
            clients: plans
                .clone()
                .map(|(index, plan)| Client::new(&network.plan, index, plan))
                .collect(),
            scripts: plans.map(|(index, plan)| Script::new(index, plan.commands)).collect(),
            operators: BTreeMap::new(),
            network,
        }
    }

    fn is_idle(&self) -> bool {
        self.clients.iter().all(|client| client.ended_at.is_some())
            && self.scripts.iter().all(Script::is_over)
            && self.operators.values().all(|operator| operator.result.is_some())
            && self.workers.iter().all(Worker::is_idle)
            && self.brokers.iter().all(Broker::is_idle)
    }

    fn deliver(&mut self, Delivery { line, to, message }: Delivery) {
        let Self { network, books, .. } = self;
        match network.process(line, to) {
            Process::Broker(host)
                if network.plan.trouble == Trouble::Deaths && network.draw_fault(DEATHS).is_some() =>
            {
                self.brokers[host].replace(network);
            }
            Process::Broker(host) if to == End::Caller => self.brokers[host].on_answer(network, line, message),
            Process::Broker(host) => self.brokers[host].on_message(network, books, line, message),
            Process::Worker(host)
                if network.plan.do_workers_die
                    && network.is_running(Process::Broker(host))
                    && network.draw_fault(DEATHS).is_some() =>
            {
                let state = self.workers[host].replace(network, host);
                self.brokers[host].on_worker_died(network, &state);
            }
            Process::Worker(host) => self.workers[host].on_message(network, books, line, message),
            Process::Client(index) => self.clients[index].on_message(network, books, line, message),
            Process::Operator(index) => self
                .operators
                .get_mut(&index)
                .expect("it has connected")
                .on_message(&message),
        }
    }

    fn tick(&mut self) {
        let Self { network, books, .. } = self;
        if network.plan.trouble == Trouble::StoppedWorker && network.now == READY + TICK * 25 {
            network.stall(Process::Worker(0), network.plan.heals_at);
        }
        for (host, (broker, worker)) in self.brokers.iter_mut().zip(&mut self.workers).enumerate() {
            if network.is_running(Process::Broker(host)) {
                broker.tick(network);
            }
            if network.is_running(Process::Worker(host)) {
                worker.tick(network, books);
            }
        }
        for (index, client) in self.clients.iter_mut().enumerate() {
            if network.is_running(Process::Client(index)) {
                client.tick(network, books);
            }
            if client.plan.is_closed
                && client.session.is_open()
                && let Some(host) = client.host()
            {
                self.operators
                    .entry(index)
                    .or_insert_with(|| Operator::new(network, index, host, client.plan.key));
            }
        }
        for script in &mut self.scripts {
            script.tick(network, &mut self.clients);
        }
        for (index, operator) in &mut self.operators {
            if network.is_running(Process::Operator(*index)) {
                operator.tick(network);
            }
        }
    }
}
