//! Runs a plan until all processes are idle.

use std::collections::BTreeMap;
use std::time::Duration;

use zhit_core::protocol::Term;

use super::client::Client;
use super::host::{Broker, Worker};
use super::judge::Books;
use super::network::{Delivery, End, Network, Process};
use super::operator::Operator;
use super::plan::{Plan, READY, Trouble};
use crate::support::rng::mix;
use crate::support::seeds::{BrokenPromise, Summary, require};

/// Pause between two ticks of all processes.
const TICK: Duration = Duration::from_millis(20);

/// Enough for each client to leave a slot waiting for the ttl.
const FINISH_WITHIN: Duration = Duration::from_secs(150);

/// With [`Trouble::Deaths`], the chance in percent that a broker dies at a message.
const DEATHS: f64 = 1.5;

struct World {
    network: Network,
    books: Books,
    brokers: Vec<Broker>,
    workers: Vec<Worker>,
    clients: Vec<Client>,
    /// By the index of the client whose Hit they close.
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
            until < heals_at + FINISH_WITHIN,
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
        let result = world
            .books
            .judge(&world.network.plan, client, world.operators.get(&index))?;
        world.network.note(Process::Client(index), result);
    }
    Ok(Summary {
        tally: world.network.tally,
        hash,
    })
}

impl World {
    fn new(mut network: Network) -> Self {
        let hosts = 0..network.plan.slots.len();
        Self {
            books: Books::default(),
            brokers: hosts
                .clone()
                .map(|host| Broker::new(&mut network, host, Term(1), Vec::new()))
                .collect(),
            workers: hosts.map(|host| Worker::new(&mut network, host)).collect(),
            clients: (0..network.plan.clients.len())
                .map(|index| Client::new(&network.plan, index))
                .collect(),
            operators: BTreeMap::new(),
            network,
        }
    }

    fn is_idle(&self) -> bool {
        self.clients.iter().all(|client| client.ended_at.is_some())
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
            Process::Worker(host) => self.workers[host].on_message(network, books, line, message),
            Process::Client(index) => self.clients[index].on_message(network, line, message),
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
                client.tick(network);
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
        for (index, operator) in &mut self.operators {
            if network.is_running(Process::Operator(*index)) {
                operator.tick(network);
            }
        }
    }
}
