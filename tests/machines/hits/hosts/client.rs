//! A client or page. It treats its connections as `src/driver.rs` does.

use std::collections::BTreeMap;

use bytes::Bytes;
use zhit_core::protocol::limits::BROKER_ABSENCE_MAX;
use zhit_core::protocol::route::{Route, Routing};
use zhit_core::protocol::{Message, Moment};
use zhit_core::session::{Config, Hosts, Outbox, Session};

use super::network::{End, Line, Network, Process};
use super::plan::{ClientPlan, HOSTS, POOL, Plan, host_number};

struct Link {
    line: Line,
    /// If the last message could not be sent: when the host counts as unreachable.
    unreachable_at: Option<Moment>,
}

pub(super) struct Client {
    process: Process,
    pub(super) plan: ClientPlan,
    pub(super) session: Session,
    links: BTreeMap<usize, Link>,
    pub(super) ended_at: Option<Moment>,
}

impl Client {
    pub(super) fn new(all: &Plan, index: usize) -> Self {
        let plan = all.clients[index].clone();
        let name = |host: usize| HOSTS[host].to_owned();
        let config = Config {
            pool: POOL.to_owned(),
            wait: plan.wait,
            timeout: plan.timeout,
            routing: Routing::Broker,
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
        Self {
            process: Process::Client(index),
            session: Session::open(plan.starts_at, plan.key, config),
            plan,
            links: BTreeMap::new(),
            ended_at: None,
        }
    }

    /// The host that it asks now; `None`: its own, which has no broker.
    pub(super) fn host(&self) -> Option<usize> {
        self.session.host().map(host_number).or(self.plan.home)
    }

    pub(super) fn on_message(&mut self, network: &mut Network, line: Line, message: Message) {
        if self.ended_at.is_none() && self.host() == Some(network.host(line)) {
            let mut out = Outbox::new();
            self.session.on_message(network.now, Route::Broker, message, &mut out);
            self.send(network, out);
            self.tick(network);
        }
    }

    pub(super) fn tick(&mut self, network: &mut Network) {
        let (now, session, mut out) = (network.now, &mut self.session, Outbox::new());
        if now < self.plan.starts_at || self.ended_at.is_some() {
            return;
        }
        let may_write = session.room().is_some() && (session.is_open() || !self.plan.is_page);
        match self.plan.requests.get(session.written() as usize) {
            Some(after) if may_write && self.plan.starts_at + *after <= now => {
                session.write(now, Bytes::from_static(b"x"), true);
            }
            Some(_) => {}
            None => session.complete(),
        }
        while let Some(piece) = session.next_reply() {
            session.consumed(piece.bytes.len() as u64, piece.end.is_some());
        }
        session.on_tick(now, &mut out);
        self.send(network, out);
        if self.session.outcome().is_some() {
            self.ended_at = Some(now);
            self.hang_up(network, None);
        }
    }

    /// Closes the connections to all hosts but one. A listener keeps them for its other pages.
    fn hang_up(&mut self, network: &mut Network, kept: Option<usize>) {
        for (_, link) in self
            .links
            .extract_if(.., |host, _| !self.plan.is_page && Some(*host) != kept)
        {
            network.hang_up(link.line);
        }
    }

    fn send(&mut self, network: &mut Network, mut out: Outbox) {
        loop {
            if let Some((host, messages)) = self.session.take_farewell() {
                network.note(self.process, "client leaves a host");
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
                if !self.say(network, host, message.clone()) {
                    self.session.on_no_route(now, route, &message, &mut out);
                    lacks_broker = true;
                }
            }
            if lacks_broker && host.is_none_or(|host| self.links[&host].unreachable_at.is_some_and(|at| at <= now)) {
                self.session.on_unreachable(now, &mut out);
            }
        }
    }

    /// Returns whether there was a connection.
    fn say(&mut self, network: &mut Network, host: Option<usize>, message: Message) -> bool {
        let Some(host) = host else { return false };
        let absent_at = network.now + BROKER_ABSENCE_MAX;
        let link = self.links.entry(host).or_insert_with(|| Link {
            line: network.connect(self.process, host, self.plan.home == Some(host)),
            unreachable_at: Some(absent_at + network.handshake()),
        });
        let is_sent = network.keep_up(&mut link.line) && network.send(link.line, End::Broker, message);
        link.unreachable_at = (!is_sent).then(|| link.unreachable_at.unwrap_or(absent_at));
        is_sent
    }
}
