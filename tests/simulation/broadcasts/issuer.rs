//! The issuer of the broadcast. It runs on the first host, and uses the broker there or on another host, like
//! `src/broadcast/run.rs`.

use std::time::Duration;

use zhit_core::broadcast::coordinator::{Action, Config, Coordinator, Phase};
use zhit_core::protocol::mesh::Relay;
use zhit_core::protocol::{Message, Moment};

use super::checker::Checker;
use super::network::{Arrived, ISSUER, Network};
use super::user::User;
use super::world::{Clock, INTERVAL, LIVENESS, NAMES, PATIENCE, index_of};

/// How long the issuer waits for the first broker before it tries another one.
const BROKER_ABSENCE_MAX: Duration = Duration::from_millis(250);

/// The number of the issuer's first connection. Workers have lower numbers.
const CONNECTIONS: u64 = 1000;

pub(crate) struct Issuer {
    seed: u64,
    pub(crate) user: User,
    pub(crate) coordinator: Coordinator,
    hosts: usize,
    /// The host whose broker the issuer uses. `None`: its own host.
    pub(crate) through: Option<usize>,
    last_message_at: Moment,
    no_route: bool,
    connection: u64,
    inbox: Vec<Message>,
    pub(crate) paused_until: Moment,
    paused_since: Option<Moment>,
    /// Whether the issuer has ended because no broker has answered.
    pub(crate) gave_up: bool,
}

/// The parts of the world that the issuer's loop needs.
pub(crate) struct IssuerContext<'a> {
    pub(crate) clock: Clock,
    pub(crate) net: &'a mut Network,
    pub(crate) checker: &'a mut Checker,
    /// Whether a broker runs on the issuer's own host.
    pub(crate) has_broker: bool,
}

impl Issuer {
    pub(crate) fn new(now: Moment, seed: u64, mut config: Config) -> Self {
        Self {
            seed,
            user: User::new(now, seed, &mut config),
            hosts: config.hosts.len(),
            coordinator: Coordinator::new(now, config),
            through: None,
            last_message_at: now,
            no_route: true,
            connection: CONNECTIONS,
            inbox: Vec::new(),
            paused_until: Moment::ZERO,
            paused_since: None,
            gave_up: false,
        }
    }

    pub(crate) fn is_paused(&self) -> bool {
        self.paused_since.is_some()
    }

    pub(crate) const fn is_over(&self) -> bool {
        self.gave_up || matches!(self.coordinator.phase(), Phase::Closed)
    }

    /// Takes a message if it is for the issuer, and otherwise returns it.
    pub(crate) fn receive(&mut self, arrived: Arrived) -> Option<Arrived> {
        match arrived {
            Arrived::Member(0, to, message) if to == self.connection && self.through.is_none() => {
                self.inbox.push(message);
            }
            // The issuer has closed this connection.
            Arrived::Member(0, CONNECTIONS.., _) => {}
            Arrived::Called(ISSUER, host, message) => {
                if self.through == Some(host) {
                    self.inbox.push(message);
                }
            }
            other => return Some(other),
        }
        None
    }

    pub(crate) fn turn(&mut self, context: &mut IssuerContext<'_>) {
        let now = context.clock.now;
        if now < self.paused_until {
            self.paused_since.get_or_insert(now);
            return;
        }
        if let Some(since) = self.paused_since.take() {
            context.checker.issuer_resumed(now, now.since(since));
        }
        let mut out = Vec::new();
        for message in std::mem::take(&mut self.inbox) {
            self.last_message_at = now;
            self.on_message(now, message, &mut out);
            self.perform(&mut out, context);
        }
        self.try_other_broker(context);
        if !self.coordinator.has_reached_broker() && now.since(self.coordinator.began_at()) >= PATIENCE {
            self.gave_up = true;
            context
                .clock
                .trace(|| "the issuer gives up: no broker has answered".to_owned());
            return context.checker.check_reason_to_give_up(now);
        }
        self.user.turn(now, &mut self.coordinator, &mut out);
        self.coordinator.on_tick(now, &mut out);
        self.perform(&mut out, context);
        if self.no_route && self.is_connected(context) {
            self.no_route = false;
            self.coordinator.on_route(now, &mut out);
            self.perform(&mut out, context);
        }
    }

    fn is_connected(&self, context: &IssuerContext<'_>) -> bool {
        match self.through {
            None => context.has_broker,
            Some(host) => context.net.is_connected(ISSUER, host),
        }
    }

    fn on_message(&mut self, now: Moment, message: Message, out: &mut Vec<Action>) {
        let Message::Relay(relayed) = message else {
            return self
                .coordinator
                .on_message(now, self.through.unwrap_or(0), message, out);
        };
        let Some(host) = index_of(&relayed.host) else {
            return;
        };
        let within = relayed.within;
        match within.map(|frames| Message::decode(&frames.header, frames.body)) {
            Some(Ok(message)) => self.coordinator.on_message(now, host, message, out),
            Some(Err(error)) => panic!("{error}"),
            None => self.coordinator.on_host_unreachable(now, host, relayed.note, out),
        }
    }

    fn try_other_broker(&mut self, context: &mut IssuerContext<'_>) {
        let now = context.clock.now;
        let silent = now.since(self.last_message_at);
        let is_absent = self.through.is_none() && !context.has_broker;
        if silent < BROKER_ABSENCE_MAX || (silent < INTERVAL * LIVENESS && !is_absent) {
            return;
        }
        self.last_message_at = now;
        if self.hosts == 1 {
            return;
        }
        let next = self.through.map_or(1, |at| at + 1);
        self.through = Some(next).filter(|next| *next < self.hosts);
        context.net.close(ISSUER);
        self.inbox.clear();
        self.connection += 1;
        if let Some(host) = self.through {
            context.net.open(self.seed, ISSUER, host);
        }
        let through = self.through.unwrap_or(0);
        context
            .clock
            .trace(|| format!("the issuer uses the broker of {}", NAMES[through]));
        self.no_route = true;
    }

    fn perform(&mut self, actions: &mut Vec<Action>, context: &mut IssuerContext<'_>) {
        context.checker.check_books(&self.coordinator);
        for action in std::mem::take(actions) {
            match action {
                Action::Send(host, message) => {
                    if !self.send(host, message, context) {
                        self.no_route = true;
                    }
                }
                Action::Lines(place, channel, lines) => self.user.read(place, channel, &lines),
                Action::Settled(place) => {
                    let member = &self.coordinator.members()[place];
                    context
                        .clock
                        .trace(|| format!("{}: {:?}", member.name(), member.verdict));
                    context.checker.settled(member);
                }
            }
        }
    }

    fn send(&self, host: usize, message: Message, context: &mut IssuerContext<'_>) -> bool {
        let message = if self.through.is_none() && host == 0 {
            message
        } else {
            Message::Relay(Relay::to(NAMES[host], &message))
        };
        match self.through {
            Some(through) => context.net.call(ISSUER, through, message),
            None if context.has_broker => {
                let from = self.connection;
                context.net.send_local(0, || Arrived::Local(0, from, message.clone()));
                true
            }
            None => false,
        }
    }
}
