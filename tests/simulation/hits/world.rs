//! The simulated world of a seed: the clock, the queue of events, the processes, and the messages between them.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};
use std::time::Duration;

use support::rng::{Rng, mix};
use zhit_core::broker;
use zhit_core::broker::ThreadActivity;
use zhit_core::protocol::head::{Command, Encoded, Head};
use zhit_core::protocol::limits::{INTERVAL, LIVENESS, records_kept_for};
use zhit_core::protocol::message::ClosedReason;
use zhit_core::protocol::route::{Route, Routing};
use zhit_core::protocol::{DirId, HitKey, Message, Moment, Peer, Term};
use zhit_core::session::{Lost, NoSlot, Outcome};

use super::callers::Listener;
use super::credit::Credit;
use super::direct::DirectConnection;
use super::invariants::Books;
use super::network::{Link, Links};
use super::nodes::{Alarm, BrokerNode, ClientNode, SlotNode, WorkerNode};
use super::plan::{Freeze, Node, PATIENCE, Plan, Process};
use super::trace::{Trace, hit_index, message_hash, message_text};
use crate::seeds::{BrokenPromise, Summary, Tally, Verdict, require};

/// How soon everything must finish after the faults end.
const FINISH_WITHIN: Duration = Duration::from_secs(120);

/// An event of the simulation.
#[derive(Debug)]
pub(crate) enum Event {
    ToBroker {
        from: u32,
        generation: u32,
        frames: Encoded,
    },
    ToPeer {
        to: u32,
        frames: Encoded,
    },
    /// A state machine's next deadline has come.
    Tick(Node),
    /// A handler continues, a client writes or reads, or a control thread sends its heartbeat.
    Step(Node),
    Heal,
    BrokerDies,
    BrokerStarts,
    WorkerStarts(usize),
    WorkerDies(usize),
    /// The broker notices that the worker's process has ended.
    DeathSeen(usize),
    WorkerDrains(usize),
    /// The worker's server works again, and its slots register.
    ServerWorks(usize),
    GraceOver(usize),
    ClientStarts(usize),
    ClientCrashes(usize),
    ClientAbandons(usize),
    Reconnects(Node),
    /// A socket connects to the broker of this generation.
    ConnectsToBroker(Node, u32),
    /// A client connects to its slot directly, if it can.
    ConnectsDirectly(usize),
    /// A message arrives on a direct connection.
    DirectMessage {
        connection: u32,
        to_slot: bool,
        frames: Encoded,
    },
    /// A connection passed by the listener arrives at this slot.
    ClientPassed(usize),
    /// The slot's offer may have expired.
    OfferEnds(usize),
    /// A caller in the backlog may be due for its turn.
    ListenerWakes,
    /// A message between a slot and the client on its thread.
    InThread {
        client: usize,
        to_slot: bool,
        frames: Encoded,
    },
    DirectBreaks(usize),
    /// The client notices that its direct connection has closed.
    DirectLossNoticed(u32),
}

/// An entry in the event queue: time, sequence number and event. Simultaneous events run in the order of their sequence
/// numbers.
struct Entry(Moment, u64, Event);

impl PartialEq for Entry {
    fn eq(&self, other: &Self) -> bool {
        (self.0, self.1) == (other.0, other.1)
    }
}
impl Eq for Entry {}
impl PartialOrd for Entry {
    fn partial_cmp(&self, other: &Self) -> Option<std::cmp::Ordering> {
        Some(self.cmp(other))
    }
}
impl Ord for Entry {
    fn cmp(&self, other: &Self) -> std::cmp::Ordering {
        (self.0, self.1).cmp(&(other.0, other.1))
    }
}

pub(crate) struct World {
    pub(crate) now: Moment,
    pub(crate) plan: Plan,
    heap: BinaryHeap<Reverse<Entry>>,
    events_made: u64,
    /// The number of messages in flight, not counting heartbeats.
    in_flight: u32,
    pub(crate) rng: Rng,
    pub(crate) links: Links,
    /// For each address, starting at 1: the process that owns it, and the generation of its broker.
    addresses: Vec<(Node, u32)>,
    /// How many more times a broker may die just after a lease, and the workers that were stopped when that happened.
    pub(crate) lease_kills: u32,
    pub(crate) freezes_after_lease: Vec<Freeze>,
    pub(crate) broker: BrokerNode,
    pub(crate) workers: Vec<WorkerNode>,
    pub(crate) slots: Vec<SlotNode>,
    pub(crate) clients: Vec<ClientNode>,
    pub(crate) listener: Listener,
    pub(crate) books: Books,
    pub(crate) credit: Credit,
    pub(crate) trace: Trace,
    pub(crate) direct_connections: Vec<DirectConnection>,
    /// How many messages have arrived on direct connections.
    pub(crate) direct_messages: u64,
    /// How many messages have arrived, by command.
    delivered: BTreeMap<u8, (Command, usize)>,
}

impl World {
    pub(crate) fn new(plan: Plan, is_traced: bool) -> Self {
        let seed = plan.seed;
        let links = Links::new(&plan);
        let key = |hit: usize| {
            let mut bytes = [0; 16];
            bytes[..8].copy_from_slice(&(mix(seed) | 1).to_be_bytes());
            bytes[14..].copy_from_slice(&(hit as u16).to_be_bytes());
            HitKey::from_bytes(bytes)
        };
        let clients = plan.clients.iter().enumerate();
        let clients: Vec<_> = clients
            .map(|(index, client)| ClientNode::new(client.clone(), index, key(client.hit)))
            .collect();
        let workers = plan.workers.iter().enumerate();
        let workers: Vec<_> = workers
            .map(|(index, worker)| WorkerNode::new(worker.clone(), index))
            .collect();
        let books = Books::new(
            plan.clients
                .iter()
                .map(|client| (client.requests.clone(), client.attaches)),
        );
        let mut world = Self {
            now: Moment::ZERO,
            heap: BinaryHeap::new(),
            events_made: 0,
            in_flight: 0,
            rng: Rng::of([seed, 3, 3]),
            links,
            addresses: Vec::new(),
            lease_kills: plan.lease_kills,
            freezes_after_lease: Vec::new(),
            broker: BrokerNode::default(),
            workers,
            slots: Vec::new(),
            clients,
            listener: Listener::default(),
            books,
            credit: Credit::default(),
            trace: Trace::new(is_traced),
            direct_connections: Vec::new(),
            direct_messages: 0,
            delivered: BTreeMap::new(),
            plan,
        };
        world.schedule_plan();
        world
    }

    fn schedule_plan(&mut self) {
        let plan = self.plan.clone();
        let heals_at = plan.heals_at;
        self.push(Moment::ZERO, Event::BrokerStarts);
        self.push(heals_at, Event::Heal);
        for (index, worker) in plan.workers.iter().enumerate() {
            self.push(worker.starts_at, Event::WorkerStarts(index));
            self.push_fault(worker.dies_at, Event::WorkerDies(index));
            self.push_fault(worker.drains_at, Event::WorkerDrains(index));
            if let Some((_, until)) = worker.server_fails {
                self.push(until, Event::ServerWorks(index));
            }
        }
        for (index, client) in plan.clients.iter().enumerate() {
            self.push(client.starts_at, Event::ClientStarts(index));
            self.push_fault(client.crashes_at, Event::ClientCrashes(index));
            self.push_fault(client.abandons_at, Event::ClientAbandons(index));
        }
        for (at, node) in plan.reconnects {
            self.push_fault(Some(at), Event::Reconnects(node));
        }
        for (at, index) in plan.direct_breaks {
            self.push_fault(Some(at), Event::DirectBreaks(index));
        }
        for (at, down) in plan.broker_deaths {
            if at < heals_at {
                self.push(at, Event::BrokerDies);
                self.push(at + down, Event::BrokerStarts);
            }
        }
    }

    fn push_fault(&mut self, at: Option<Moment>, event: Event) {
        if let Some(at) = at.filter(|at| *at < self.plan.heals_at) {
            self.push(at, event);
        }
    }

    /// Tells the broker that every worker's loops are turning, unless the worker is stopped.
    fn report_loop_turns(&mut self) {
        let now = self.now;
        let Some(machine) = &mut self.broker.machine else {
            return;
        };
        let is_stopped = |index: usize| {
            let mut freezes = self.plan.freezes.iter().chain(&self.freezes_after_lease);
            freezes.any(|freeze| freeze.process == Process::Worker(index) && freeze.from <= now && now < freeze.until)
        };
        for (index, worker) in self.workers.iter().enumerate() {
            if worker.is_alive && !is_stopped(index) {
                machine.on_loop_turns(
                    worker.member(),
                    vec![ThreadActivity::at(now); 1 + worker.plan.slots as usize],
                );
            }
        }
    }

    /// Checks that the broker reports a worker as hung only if it was really stopped, even if few of its messages
    /// arrive (rule A2).
    fn check_reported_hangs(&self) -> Verdict {
        let Some(machine) = &self.broker.machine else {
            return Ok(());
        };
        for hung in machine.hung_workers(self.now) {
            // A dead worker looks stopped until the broker notices its death, so skip it.
            let lives = |(_, worker): &(usize, &WorkerNode)| worker.is_alive && worker.incarnation == hung.incarnation;
            let Some((index, _)) = self.workers.iter().enumerate().find(lives) else {
                continue;
            };
            let mut freezes = self.plan.freezes.iter().chain(&self.freezes_after_lease);
            let stood_still = freezes.any(|freeze| freeze.process == Process::Worker(index));
            require(stood_still, "A2: only stopped workers are reported as hung", || {
                format!("{hung:?}")
            })?;
        }
        Ok(())
    }

    /// Whether a client's outcome counts as a lost Hit. Certain faults excuse certain outcomes.
    fn is_lost(&self, client: &ClientNode) -> bool {
        let plan = &self.plan;
        let brokers_die = !plan.broker_deaths.is_empty();
        match &client.outcome {
            // Rule E2: a client that slept for longer than the records last cannot learn that its request never ran.
            Some(Outcome::Lost(Lost::Closed(ClosedReason::Unknown, _))) if !client.was_served => {
                !plan.suspends_host || client.ended_at.since(client.plan.starts_at) < records_kept_for(client.plan.ttl)
            }
            // The ttl and the deadline did expire while the host was suspended, which the user sees too (rules A3, O5).
            Some(Outcome::Lost(Lost::Unconfirmed) | Outcome::Deadline) if plan.suspends_host => false,
            // When brokers die, a reply can legitimately miss the deadline that the user chose (rule A2).
            Some(Outcome::Deadline) if brokers_die => false,
            // The direct connection lost all messages, and the deadline passed before the client could notice.
            Some(Outcome::Deadline)
                if client
                    .plan
                    .timeout
                    .is_some_and(|timeout| timeout <= INTERVAL * LIVENESS)
                    && plan.has_direct_faults(client.index) =>
            {
                false
            }
            // This is excused if brokers died in such quick succession that the client found none within its ttl.
            Some(Outcome::Lost(Lost::Unconfirmed)) if brokers_die => {
                client.ended_at.since(client.plan.starts_at) < client.plan.ttl
            }
            // The client may use only its direct connection (`--route direct`), and that connection failed.
            Some(Outcome::Lost(Lost::NoDirect(_)) | Outcome::Deadline)
                if client.plan.routing == Routing::Direct && plan.has_direct_faults(client.index) =>
            {
                false
            }
            Some(Outcome::Lost(_) | Outcome::Deadline) => true,
            Some(Outcome::NoBroker) => !brokers_die,
            _ => false,
        }
    }

    pub(crate) fn push(&mut self, at: Moment, event: Event) {
        self.events_made += 1;
        self.heap.push(Reverse(Entry(at, self.events_made, event)));
    }

    /// Runs the seed until everything has finished.
    pub(crate) fn run(&mut self) -> Result<Summary, BrokenPromise> {
        let mut events = 0;
        while let Some(Reverse(Entry(at, _, event))) = self.heap.pop() {
            self.now = at;
            events += 1;
            let is_broker_tick = matches!(event, Event::Tick(Node::Broker));
            if is_broker_tick {
                self.report_loop_turns();
            }
            self.on_event(event)?;
            self.turn_listener()?;
            if is_broker_tick {
                self.check_reported_hangs()?;
            }
            if is_broker_tick && at > self.plan.heals_at {
                if self.is_quiet() {
                    break;
                }
                let late = at.since(self.plan.heals_at) > FINISH_WITHIN;
                require(!late, "everything finishes after the faults end", || {
                    self.describe_busy()
                })?;
            }
        }
        for client in &self.clients {
            client.check(&self.books)?;
            let lost = self.is_lost(client);
            require(
                !lost || !self.plan.must_keep_hit(client.index),
                "a Hit is lost only because of a fault",
                || format!("client {}: {:?}", client.index, client.outcome),
            )?;
            let has_begun = !self.books.hits[client.plan.hit].runs.is_empty();
            require(
                !lost || has_begun || !self.plan.is_undisturbed(client.index),
                "O3: a Hit that has not begun is not lost, because it gets another slot",
                || format!("client {}: {:?}", client.index, client.outcome),
            )?;
        }
        let mut tally = self.tally();
        tally.insert("events".to_owned(), events);
        let hash = self.trace.hash();
        Ok(Summary { tally, hash })
    }

    fn is_quiet(&self) -> bool {
        let clients = self.clients.iter().all(ClientNode::is_finished);
        let slots = self.slots.iter().filter(|slot| slot.is_alive);
        let mut idle = slots.map(|slot| slot.machine.serving().is_none() && slot.handler.is_none());
        let broker = self.broker.machine.as_ref().map(broker::Machine::counts);
        let starting = self.workers.iter().any(|worker| worker.plan.starts_at > self.now);
        let at_rest = broker.is_some_and(|counts| counts.leased == 0 && counts.queued == 0);
        self.in_flight == 0 && clients && idle.all(|idle| idle) && at_rest && !starting
    }

    fn tally(&self) -> Tally {
        let mut tally = Tally::new();
        let mut count = |what: &str, times: usize| *tally.entry(what.to_owned()).or_default() += times as u64;
        for client in &self.clients {
            match &client.outcome {
                _ if client.has_crashed => count("crashed", 1),
                Some(Outcome::Lost(lost)) if client.plan.attaches => {
                    let text = format!("{lost:?}");
                    count(&format!("attacher lost: {}", &text[..text.len().min(14)]), 1);
                }
                Some(Outcome::Lost(Lost::Closed(reason, _))) => count(&format!("lost: closed: {reason:?}"), 1),
                Some(Outcome::Lost(Lost::Silence(_))) => count("lost: silence", 1),
                Some(Outcome::Lost(Lost::Violation(why))) => count(&format!("lost: {why}"), 1),
                Some(Outcome::NoSlot(NoSlot::Queued { .. })) => count("no slot: queued", 1),
                Some(outcome) => count(&format!("{outcome:?}"), 1),
                None => {}
            }
        }
        for book in &self.books.hits {
            count("takeovers", book.attached.len().saturating_sub(1));
            count("requests", book.runs.len());
        }
        if self.direct_messages > 0 {
            count("direct messages", self.direct_messages as usize);
        }
        for (command, times) in self.delivered.values() {
            count(&format!("{command:?}").to_uppercase(), *times);
        }
        tally
    }

    fn describe_busy(&self) -> String {
        let clients = self.clients.iter().filter(|client| !client.is_finished());
        let clients: Vec<_> = clients
            .map(|client| (client.index, client.plan.hit, &client.machine))
            .collect();
        let slots = self.slots.iter().enumerate().filter(|(_, slot)| slot.is_alive);
        let slots: Vec<_> = slots
            .filter(|(_, slot)| slot.machine.serving().is_some() || slot.handler.is_some())
            .map(|(index, slot)| (index, &slot.machine, &slot.handler))
            .collect();
        let (broker, in_flight) = (&self.broker.machine, self.in_flight);
        format!("clients {clients:?}\nslots {slots:?}\nbroker {broker:?}\nmessages in flight {in_flight}")
    }

    pub(crate) fn note(&mut self, text: impl FnOnce() -> String) {
        let events_made = self.events_made;
        self.trace.note(self.now, [events_made, 0], text);
    }

    /// Whether to run the slow checks, which happens on every 16th event.
    pub(crate) const fn is_sample(&self) -> bool {
        self.events_made.is_multiple_of(16)
    }

    fn on_event(&mut self, event: Event) -> Verdict {
        if let Some(until) = self.frozen_until(&event) {
            self.postpone(until, event);
            return Ok(());
        }
        match event {
            Event::ConnectsToBroker(node, generation) => self.connect_to_broker(node, generation),
            Event::ConnectsDirectly(index) => self.connect_directly(index),
            Event::DirectLossNoticed(connection) => self.notice_direct_loss(connection),
            Event::DirectMessage {
                connection,
                to_slot,
                frames,
            } => {
                self.count_delivery(&frames);
                self.direct_message_arrives(connection, to_slot, &frames)
            }
            Event::ToBroker {
                from,
                generation,
                frames,
            } => {
                self.count_delivery(&frames);
                self.broker_receives(from, generation, &frames)
            }
            Event::ToPeer { to, frames } => {
                self.count_delivery(&frames);
                self.peer_receives(to, &frames)
            }
            Event::ClientPassed(slot) => self.take_client(slot),
            Event::OfferEnds(slot) => self.turn_slot(slot),
            Event::ListenerWakes => Ok(()),
            Event::InThread {
                client,
                to_slot,
                frames,
            } => {
                self.count_delivery(&frames);
                self.arrives_in_thread(client, to_slot, &frames)
            }
            Event::Tick(node) => self.on_tick(node),
            Event::Step(node) => self.on_step(node),
            fault => self.on_fault(fault),
        }
    }

    /// If the event is for a stopped process, returns when that process resumes.
    fn frozen_until(&self, event: &Event) -> Option<Moment> {
        let node = match event {
            Event::ToBroker { .. } => Node::Broker,
            Event::ToPeer { to, .. } => self.addresses[*to as usize - 1].0,
            Event::DirectMessage {
                connection, to_slot, ..
            } => self.receiver_of(*connection, *to_slot),
            Event::ConnectsDirectly(index) => Node::Client(*index),
            Event::DirectLossNoticed(connection) => self.receiver_of(*connection, false),
            Event::ClientPassed(slot) | Event::OfferEnds(slot) => Node::Slot(*slot),
            Event::InThread { client, .. } | Event::Tick(Node::Client(client)) | Event::Step(Node::Client(client)) => {
                self.thread_of(*client)
            }
            Event::Tick(node) | Event::Step(node) | Event::ConnectsToBroker(node, _) => *node,
            _ => return None,
        };
        let process = match node {
            Node::Broker => Process::Broker,
            Node::Control(index) => Process::Worker(index),
            Node::Slot(index) => Process::Worker(self.slots[index].worker),
            Node::Client(index) => Process::Client(index),
        };
        let now = self.now;
        let mut freezes = self.plan.freezes.iter().chain(&self.freezes_after_lease);
        let freeze = freezes.find(|freeze| freeze.process == process && freeze.from <= now && now < freeze.until)?;
        Some(freeze.until)
    }

    /// Reschedules an event for when the stopped process resumes. Messages are delivered before the clock ticks (rule
    /// A3).
    fn postpone(&mut self, until: Moment, event: Event) {
        let (now, later) = (self.now, until + Duration::from_micros(1));
        match event {
            Event::Tick(node) => {
                if let Some(alarm) = self.alarm(node).filter(|alarm| alarm.at == Some(now)) {
                    alarm.at = Some(later);
                    self.push(later, event);
                }
            }
            Event::Step(node) => {
                let step_at = match node {
                    Node::Slot(index) => &mut self.slots[index].step_at,
                    Node::Client(index) => &mut self.clients[index].step_at,
                    Node::Control(index) => &mut self.workers[index].heartbeat_at,
                    Node::Broker => return,
                };
                if *step_at == Some(now) {
                    *step_at = Some(later);
                    self.push(later, event);
                }
            }
            Event::ConnectsToBroker(..) => self.push(later, event),
            message => self.push(until, message),
        }
    }

    fn on_tick(&mut self, node: Node) -> Verdict {
        let now = self.now;
        let Some(alarm) = self.alarm(node).filter(|alarm| alarm.at == Some(now)) else {
            return Ok(());
        };
        alarm.at = None;
        let again = alarm.ticks.0 == now;
        alarm.ticks = (now, if again { alarm.ticks.1 + 1 } else { 0 });
        let spins = alarm.ticks.1 > 20;
        require(!spins, "a tick moves the next deadline", || {
            format!("{node:?} at {now:?}: {}", self.describe_busy())
        })?;
        match node {
            Node::Broker => self.with_broker(broker::Machine::on_tick),
            Node::Slot(index) => self.turn_slot(index),
            Node::Client(index) => self.with_client(index, zhit_core::session::Session::on_tick),
            Node::Control(_) => Ok(()),
        }
    }

    fn alarm(&mut self, node: Node) -> Option<&mut Alarm> {
        match node {
            Node::Broker => Some(&mut self.broker.alarm),
            Node::Slot(index) => Some(&mut self.slots[index].alarm),
            Node::Client(index) => Some(&mut self.clients[index].alarm),
            Node::Control(_) => None,
        }
    }

    /// Schedules the next tick of a state machine.
    pub(crate) fn arm(&mut self, node: Node, deadline: Option<Moment>) {
        let now = self.now;
        let at = deadline
            .filter(|at| at.as_micros() < u64::MAX / 2)
            .map(|at| at.max(now));
        let Some(alarm) = self.alarm(node) else { return };
        if alarm.at == at {
            return;
        }
        alarm.at = at;
        if let Some(at) = at {
            self.push(at, Event::Tick(node));
        }
    }

    /// Gives a process a new connection to the broker, and returns its address.
    pub(crate) fn connect(&mut self, node: Node) -> u32 {
        self.addresses.push((node, self.broker.generation));
        self.addresses.len() as u32
    }

    /// Returns the process at the other end of a broker's connection.
    pub(crate) fn node_of(&self, peer: Peer) -> Node {
        self.addresses[address_of(peer) as usize - 1].0
    }

    fn address_of(&self, node: Node) -> u32 {
        match node {
            Node::Broker => 0,
            Node::Control(index) => self.workers[index].address,
            Node::Slot(index) => self.slots[index].address,
            Node::Client(index) => self.clients[index].address,
        }
    }

    pub(crate) fn is_cut(&self, node: Node) -> bool {
        self.links.is_cut(self.now, node)
    }

    fn count_delivery(&mut self, frames: &Encoded) {
        if let Ok(head) = Head::peek(&frames.header) {
            self.delivered
                .entry(head.command.number())
                .or_insert((head.command, 0))
                .1 += 1;
        }
        if is_waited_for(frames) {
            self.in_flight -= 1;
        }
    }

    /// Sends a message to the broker. Returns false if the process is not connected to one.
    pub(crate) fn send_to_broker(&mut self, node: Node, message: &Message) -> Result<bool, BrokenPromise> {
        self.credit.on_sent(message)?;
        self.books.sent(message)?;
        if self.broker.machine.is_none() {
            self.note(|| format!("{node:?} cannot send: no broker runs: {}", message_text(message)));
            return Ok(false);
        }
        let (from, generation) = (self.address_of(node), self.broker.generation);
        if self.addresses[from as usize - 1].1 != generation {
            self.note(|| {
                format!(
                    "{node:?} cannot send: not connected to the new broker: {}",
                    message_text(message)
                )
            });
            return Ok(false);
        }
        let frames = message.encode();
        let link = Link {
            address: from,
            is_inbound: true,
        };
        self.transmit(node, link, &frames, |frames| Event::ToBroker {
            from,
            generation,
            frames,
        });
        Ok(true)
    }

    /// Sends a message from the broker to this connection.
    pub(crate) fn send_to_peer(&mut self, peer: Peer, frames: &Encoded) {
        let to = address_of(peer);
        let Some(node) = self.addresses.get(to as usize - 1).map(|(node, _)| *node) else {
            return;
        };
        let link = Link {
            address: to,
            is_inbound: false,
        };
        self.transmit(node, link, frames, |frames| Event::ToPeer { to, frames });
    }

    pub(crate) fn count_in_flight(&mut self, frames: &Encoded) {
        self.in_flight += u32::from(is_waited_for(frames));
    }

    fn transmit(&mut self, node: Node, link: Link, frames: &Encoded, event: impl Fn(Encoded) -> Event) {
        let client = match node {
            Node::Client(index) => Some(index),
            _ => None,
        };
        let crossed = client.and_then(|_| self.links.cross_wire(self.now, link.is_inbound, frames));
        let arrival_times = crossed.map_or_else(
            || self.links.arrival_times(self.now, link, client),
            |at| [Some(at), None],
        );
        if self.is_cut(node) || arrival_times[0].is_none() {
            let direction = if link.is_inbound { "from" } else { "to" };
            return self.note(|| format!("lost {direction} {node:?}: {}", frames_text(frames)));
        }
        for at in arrival_times.into_iter().flatten() {
            self.count_in_flight(frames);
            self.push(at, event(frames.clone()));
        }
    }

    fn broker_receives(&mut self, from: u32, generation: u32, frames: &Encoded) -> Verdict {
        let node = self.addresses[from as usize - 1].0;
        let number = message_hash(&frames.header);
        // Slots and workers use a Unix socket, so their old connection delivers nothing once they have reconnected.
        let stale = !matches!(node, Node::Client(_)) && self.address_of(node) != from;
        if stale || generation != self.broker.generation || self.broker.machine.is_none() {
            self.trace.note(self.now, [1, number], || {
                format!("lost with its connection: {}", frames_text(frames))
            });
            return Ok(());
        }
        self.trace.note(self.now, [2, number], || {
            format!("{node:?} -> broker: {}", frames_text(frames))
        });
        let (Some(peer), Ok(head)) = (peer_of(from), Head::peek(&frames.header)) else {
            return require(false, "sent messages decode", || frames_text(frames));
        };
        if !head.command.is_routed() {
            let message = decode(frames)?;
            return self.with_broker(|machine, now, out| machine.on_message(now, peer, message, out));
        }
        if head.command == Command::Closed
            && let Message::Closed(closed) = decode(frames)?
        {
            self.with_broker(|machine, _, _| machine.on_closed(peer, closed))?;
        }
        let mut to = None;
        self.with_broker(|machine, now, out| to = machine.route(now, peer, head, out))?;
        if let Some(to) = to {
            self.send_to_peer(to, frames);
        }
        Ok(())
    }

    fn peer_receives(&mut self, to: u32, frames: &Encoded) -> Verdict {
        let node = self.addresses[to as usize - 1].0;
        let number = message_hash(&frames.header);
        if self.address_of(node) != to {
            self.trace.note(self.now, [3, number], || {
                format!("{node:?} has closed that connection: {}", frames_text(frames))
            });
            return Ok(());
        }
        self.trace.note(self.now, [4, number], || {
            format!("broker -> {node:?}: {}", frames_text(frames))
        });
        let message = decode(frames)?;
        self.credit.on_received(&message);
        match (node, &message) {
            (Node::Slot(index), Message::Released(_)) => self.slots[index].has_declined = false,
            (Node::Client(index), _) => self.listener_receives(index, &message)?,
            _ => {}
        }
        match node {
            Node::Broker => Ok(()),
            Node::Control(index) => self.control_receives(index, &message),
            Node::Slot(index) => self.slot_receives(index, None, message),
            Node::Client(index) => {
                if let Message::Closed(closed) = &message {
                    self.books.check_closed(hit_index(closed.hit), closed)?;
                }
                self.with_client(index, |machine, now, out| {
                    machine.on_message(now, Route::Broker, message, out);
                })
            }
        }
    }

    /// Creates a broker, using its generation as its term.
    pub(crate) fn new_broker(&self) -> broker::Machine {
        let config = broker::Config {
            host: "sim".to_owned(),
            pid: 1,
            term: Term(u64::from(self.broker.generation)),
            dir: DirId([7; 16]),
            interval: INTERVAL,
            liveness: LIVENESS,
            patience: PATIENCE,
            started_by_worker: false,
        };
        broker::Machine::new(self.now, config)
    }
}

/// Whether the simulation must wait for this message before it ends. It does not wait for heartbeats, because they
/// never stop.
pub(crate) fn is_waited_for(frames: &Encoded) -> bool {
    let is_heartbeat = |head: Head| matches!(head.command, Command::Register | Command::Registered);
    Head::peek(&frames.header).is_ok_and(|head| !is_heartbeat(head))
}

pub(crate) fn decode(frames: &Encoded) -> Result<Message, BrokenPromise> {
    Message::decode(&frames.header, frames.body.clone()).map_err(|error| BrokenPromise {
        invariant: "sent messages decode",
        detail: error.to_string(),
    })
}

pub(crate) fn frames_text(frames: &Encoded) -> String {
    decode(frames).map_or_else(|broken| broken.detail, |message| message_text(&message))
}

pub(crate) fn peer_of(address: u32) -> Option<Peer> {
    let [a, b, c, d] = address.to_be_bytes();
    Peer::from_routing_id(&[0, a, b, c, d])
}

pub(crate) fn address_of(peer: Peer) -> u32 {
    let id = peer.routing_id();
    id.iter().fold(0, |all, byte| (all << 8) | u32::from(*byte))
}
