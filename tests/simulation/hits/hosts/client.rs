//! A simulated client or caller, which manages its connections the way `src/driver.rs` does.

use std::collections::BTreeMap;

use zhit_core::protocol::calls::{Calls, Instance};
use zhit_core::protocol::limits::{BROKER_ABSENCE_MAX, TTL};
use zhit_core::protocol::message::{self, Left};
use zhit_core::protocol::route::{Route, Routing};
use zhit_core::protocol::{Message, Moment};
use zhit_core::session::{Config, Hosts, Leave, Outbox, Session};

use super::books::{Books, Request};
use super::network::{End, Line, Network, Process};
use super::plan::{ClientPlan, HOSTS, POOL, Plan, Signal, TTL_OF_OPEN, Usage, fails, host_number};
use super::worker::slot_of;

struct Link {
    line: Line,
    /// While sending keeps failing, the moment from which the host counts as unreachable.
    unreachable_at: Option<Moment>,
}

pub(super) struct Client {
    index: usize,
    pub(super) plan: ClientPlan,
    pub(super) session: Session,
    links: BTreeMap<usize, Link>,
    /// Its connection to the slot's own socket.
    direct: Option<Line>,
    was_direct: bool,
    /// How many requests it has written.
    written: usize,
    /// The requests whose replies it has read, and when.
    pub(super) replies: Vec<(Request, Moment)>,
    /// What the slot reported about earlier clients, and the number of this client's first request.
    pub(super) earlier: Option<(Left, u64)>,
    /// Set once the command of `--hold` has exited.
    pub(super) is_released: bool,
    /// The signal that ended the client, if any.
    pub(super) ended_by: Option<Signal>,
    pub(super) ended_at: Option<Moment>,
}

impl Client {
    pub(super) fn new(all: &Plan, index: usize, plan: ClientPlan) -> Self {
        let name = |host: usize| HOSTS[host].to_owned();
        let process = message::ProcessIdentity {
            pid: index as u32,
            namespace: plan.home.map_or(u32::MAX, |host| host as u32),
            start_ticks: 0,
        };
        let is_watched = plan.usage == Usage::Hold || (plan.usage == Usage::Own && plan.routing != Routing::Broker);
        let config = Config {
            pool: POOL.to_owned(),
            wait: plan.wait,
            timeout: plan.timeout,
            routing: plan.routing,
            ttl: if plan.usage == Usage::Open { TTL_OF_OPEN } else { TTL },
            leave: match plan.usage {
                Usage::Own | Usage::Close => Leave::Close,
                Usage::Open | Usage::Hit => Leave::Detach,
                Usage::Hold => Leave::Hold,
            },
            awaits_exit: !plan.is_caller,
            fails_fast: plan.fails_fast(),
            makes_call: plan.makes_call(),
            process: is_watched.then_some(process),
            hosts: Hosts {
                here: plan.home.map_or_else(|| "web".to_owned(), name),
                others: (0..all.slots.len())
                    .filter(|host| Some(*host) != plan.home)
                    .map(name)
                    .collect(),
                may_join: false,
                only: plan.only.map(name),
            },
            ..Config::default()
        };
        let session = match plan.usage {
            Usage::Own | Usage::Open | Usage::Hold => Session::open(plan.starts_at, plan.key, config),
            Usage::Hit | Usage::Close => Session::attach(plan.starts_at, plan.key, index as u64 + 1, config),
        };
        Self {
            index,
            session,
            direct: None,
            was_direct: false,
            written: 0,
            replies: Vec::new(),
            earlier: None,
            is_released: false,
            ended_by: None,
            plan,
            links: BTreeMap::new(),
            ended_at: None,
        }
    }

    const fn process(&self) -> Process {
        Process::Client(self.index)
    }

    /// Returns the host that the client is asking. `None` means its own machine, which has no broker.
    pub(super) fn host(&self) -> Option<usize> {
        self.session.host().map(host_number).or(self.plan.home)
    }

    pub(super) fn on_message(&mut self, network: &mut Network, books: &mut Books, line: Line, message: Message) {
        let route = if network.slot(line).is_some() {
            Route::Direct
        } else {
            Route::Broker
        };
        if self.ended_at.is_none() && (route == Route::Direct || self.host() == Some(network.host(line))) {
            let mut out = Outbox::new();
            self.session.on_message(network.now, route, message, &mut out);
            self.session.check_invariants();
            self.send(network, out);
            self.tick(network, books);
        }
    }

    pub(super) fn tick(&mut self, network: &mut Network, books: &mut Books) {
        let (now, mut out) = (network.now, Outbox::new());
        if now < self.plan.starts_at || self.ended_at.is_some() {
            return;
        }
        self.exchange(now);
        if let Some((signal, after)) = self.plan.signal
            && self.plan.starts_at + after <= now
            && self.session.outcome().is_none()
        {
            self.ended_by = Some(signal);
        }
        if self.ended_by.is_some() {
            self.session.abandon(&mut out);
        } else if self.is_released && self.session.is_holder() {
            self.session.release(now, &mut out);
        } else {
            self.session.on_tick(now, &mut out);
            self.session.check_invariants();
            self.tend_direct_connection(network);
            self.note_route(network);
        }
        if self.ended_by != Some(Signal::Kill) {
            self.send(network, out);
        }
        if self.session.outcome().is_some() {
            self.ended_at = Some(now);
            books.exited.insert(self.index);
            self.hang_up(network, None);
            if let Some(line) = self.direct {
                network.hang_up(line);
            }
        }
    }

    /// Writes the next request if it is due, and reads the replies.
    fn exchange(&mut self, now: Moment) {
        let session = &mut self.session;
        let may_write = session.room().is_some() && (session.is_open() || !self.plan.is_caller);
        match self.plan.requests.get(self.written) {
            Some(after) if may_write && self.plan.starts_at + *after <= now => {
                let request = Request {
                    client: self.index,
                    index: self.written,
                };
                session.write(now, request.to_bytes(), true);
                self.written += 1;
            }
            None if !self.plan.makes_call() => session.complete(),
            None if self.replies.len() == self.written => {
                session.report_call(Calls {
                    instance: Instance::ContextManager,
                    has_failed: self.replies.iter().any(|(request, _)| fails(self.plan.key, *request)),
                });
                session.complete();
            }
            _ => {}
        }
        while let Some(piece) = session.next_reply() {
            session.consumed(piece.bytes.len() as u64, piece.end.is_some());
            if !piece.bytes.is_empty() {
                self.replies.push((Request::from_bytes(&piece.bytes), now));
            }
        }
        if let Some(earlier) = session.take_earlier_requests() {
            self.earlier = Some(earlier);
        }
    }

    /// Counts the changes of route, for the tally.
    fn note_route(&mut self, network: &mut Network) {
        let is_direct = self.session.is_direct();
        match (self.was_direct, is_direct) {
            (false, true) => network.note(self.process(), "client takes the direct route"),
            (true, false) if self.session.is_open() => network.note(self.process(), "client returns to the broker"),
            _ => {}
        }
        self.was_direct = is_direct;
    }

    /// Connects to the slot if the session asks for that, and tells the session the state of the connection.
    fn tend_direct_connection(&mut self, network: &mut Network) {
        let (Some(endpoint), Some(host)) = (self.session.direct_endpoint(), self.host()) else {
            return;
        };
        let (process, slot) = (self.process(), Some(slot_of(endpoint)));
        let is_stale = |line: &mut Line| (network.host(*line), network.slot(*line)) != (host, slot);
        if let Some(line) = self.direct.take_if(is_stale) {
            network.hang_up(line);
        }
        let is_local = self.plan.home == Some(host);
        let line = self
            .direct
            .get_or_insert_with(|| network.connect_to(process, host, slot, is_local));
        if network.keep_up(line) {
            self.session.on_direct_route(network.now);
        } else if self.session.is_direct() {
            self.session.on_direct_lost(network.now);
        }
    }

    /// Closes the connections to all hosts except `kept`. A listener leaves them open for its other callers.
    fn hang_up(&mut self, network: &mut Network, kept: Option<usize>) {
        for (_, link) in self
            .links
            .extract_if(.., |host, _| !self.plan.is_caller && Some(*host) != kept)
        {
            network.hang_up(link.line);
        }
    }

    fn send(&mut self, network: &mut Network, mut out: Outbox) {
        loop {
            if let Some((host, messages)) = self.session.take_farewell() {
                network.note(self.process(), "client leaves a host");
                for message in messages {
                    self.say(network, host.as_deref().map(host_number).or(self.plan.home), message);
                }
            }
            let (now, host, mut lacks_broker) = (network.now, self.host(), false);
            self.hang_up(network, host);
            if out.is_empty() {
                return;
            }
            for (route, message) in std::mem::take(&mut out) {
                let is_sent = match route {
                    Route::Broker => self.say(network, host, message.clone()),
                    Route::Direct => self
                        .direct
                        .is_some_and(|line| network.send(line, End::Callee, message.clone())),
                };
                if !is_sent {
                    self.session.on_no_route(now, route, &message, &mut out);
                    lacks_broker |= route == Route::Broker;
                }
            }
            if lacks_broker && host.is_none_or(|host| self.links[&host].unreachable_at.is_some_and(|at| at <= now)) {
                self.session.on_unreachable(now, &mut out);
            }
        }
    }

    /// Sends a message to a host's broker. Returns false if there is no connection.
    fn say(&mut self, network: &mut Network, host: Option<usize>, message: Message) -> bool {
        let Some(host) = host else { return false };
        let process = self.process();
        let absent_at = network.now + BROKER_ABSENCE_MAX;
        let link = self.links.entry(host).or_insert_with(|| Link {
            line: network.connect(process, host, self.plan.home == Some(host)),
            unreachable_at: Some(absent_at + network.handshake()),
        });
        let is_sent = network.keep_up(&mut link.line) && network.send(link.line, End::Callee, message);
        link.unreachable_at = (!is_sent).then(|| link.unreachable_at.unwrap_or(absent_at));
        is_sent
    }
}
