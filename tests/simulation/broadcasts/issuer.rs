//! The issuer of the broadcast. It runs on the first host, and chooses its relay with the same state machines as
//! `src/broadcast/run.rs`.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;

use zhit_core::broadcast::coordinator::{Action, Config, Coordinator, Phase};
use zhit_core::protocol::limits::CONNECT_TIMEOUT;
use zhit_core::protocol::mesh::Relay;
use zhit_core::protocol::message::Ping;
use zhit_core::protocol::{Message, Moment};
use zhit_core::relay::{Presence, RelayChoice, RelayStep, RelayWatch};

use super::batches::check_places;
use super::checker::Checker;
use super::network::{Arrived, ISSUER, Network};
use super::turns::Turns;
use super::user::User;
use super::world::{Clock, INTERVAL, LIVENESS, NAMES, PATIENCE, index_of};

/// The number of the issuer's first connection. Workers have lower numbers.
const CONNECTIONS: u64 = 1000;

pub(crate) struct Issuer {
    seed: u64,
    pub(crate) user: User,
    pub(crate) coordinator: Coordinator,
    /// The hosts that listed their workers before the list was fixed.
    pub(crate) listed: BTreeSet<usize>,
    turns: Turns,
    /// The other hosts, each with its index.
    others: BTreeMap<String, usize>,
    /// The host whose broker the issuer uses, or `None` for its own host.
    pub(crate) through: Option<usize>,
    choice: RelayChoice,
    watch: RelayWatch,
    dialled_at: Moment,
    /// The hosts that are being tried, and since when.
    attempts: Vec<(String, Moment)>,
    no_route: bool,
    connection: u64,
    inbox: Vec<Message>,
    pub(crate) paused_until: Moment,
    paused_since: Option<Moment>,
    /// Whether the issuer gave up because no broker answered.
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
            turns: Turns::new(now, config.hosts.len()),
            others: config.hosts.iter().cloned().zip(0..).skip(1).collect(),
            coordinator: Coordinator::new(now, config),
            listed: BTreeSet::new(),
            through: None,
            choice: RelayChoice::new(NAMES[0]),
            watch: RelayWatch::new(now, INTERVAL * LIVENESS),
            dialled_at: now,
            attempts: Vec::new(),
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
            // The issuer has already closed this connection, so drop the message.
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
        self.turns.on_turn(now, self.coordinator.config());
        let mut out = Vec::new();
        for message in std::mem::take(&mut self.inbox) {
            self.watch.on_message(now);
            self.attempts.clear();
            self.choice.cancel_attempts();
            self.on_message(now, message, &mut out);
            self.perform(&mut out, context);
        }
        self.watch_relay(context);
        if !self.watch.has_heard_any() && now.since(self.coordinator.began_at()) >= PATIENCE {
            self.gave_up = true;
            context
                .clock
                .trace(|| "the issuer gives up: no broker has answered".to_owned());
            return context.checker.check_reason_to_give_up(now);
        }
        self.user.turn(now, &mut self.coordinator, &mut out);
        self.coordinator.on_tick(now, &mut out);
        self.perform(&mut out, context);
        check_places(now, &self.coordinator, self.turns.must_wait(now, &self.coordinator));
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
            return self.on_message_of_host(now, self.through.unwrap_or(0), message, out);
        };
        let Some(host) = index_of(&relayed.host) else {
            return;
        };
        let within = relayed.within;
        match within.map(|frames| Message::decode(&frames.header, frames.body)) {
            Some(Ok(message)) => self.on_message_of_host(now, host, message, out),
            Some(Err(error)) => panic!("{error}"),
            None => {
                self.turns.on_report(now, host);
                self.coordinator.on_host_unreachable(now, host, relayed.note, out);
            }
        }
    }

    fn on_message_of_host(&mut self, now: Moment, host: usize, message: Message, out: &mut Vec<Action>) {
        if matches!(message, Message::Roster(_)) && self.coordinator.phase() == Phase::Listing {
            self.listed.insert(host);
        }
        if matches!(message, Message::Roster(_) | Message::Answer(_) | Message::Condition(_)) {
            self.turns.on_message(now, host);
        }
        self.coordinator.on_message(now, host, message, out);
    }

    /// Returns what the issuer can see of its relay. While the relay is not connected, also tries the other hosts.
    fn presence(&mut self, context: &IssuerContext<'_>) -> Presence {
        let now = context.clock.now;
        let Some(through) = self.through else {
            return if context.has_broker {
                Presence::Present
            } else {
                Presence::NoBroker
            };
        };
        if self.is_connected(context) {
            return Presence::Present;
        }
        let due = self
            .choice
            .begin_attempts(now, self.dialled_at, &self.others, usize::MAX);
        self.attempts.extend(due.into_iter().map(|host| (host, now)));
        for (host, began_at) in std::mem::take(&mut self.attempts) {
            let accepts = context.net.accepts(ISSUER, self.others[&host]);
            if accepts || now.since(began_at) >= CONNECT_TIMEOUT {
                self.choice.on_attempt(now, host, accepts);
            } else {
                self.attempts.push((host, began_at));
            }
        }
        if self.choice.should_skip(now, NAMES[through]) {
            Presence::Down
        } else {
            Presence::Unconnected
        }
    }

    fn watch_relay(&mut self, context: &mut IssuerContext<'_>) {
        let presence = self.presence(context);
        let Ok(step) = self.watch.turn(context.clock.now, || Ok::<_, Infallible>(presence));
        match step {
            RelayStep::Stay => {}
            RelayStep::Check => {
                let check = Message::Ping(Ping { nonce: 0 });
                self.no_route |= !self.send(self.through.unwrap_or(0), check, context);
            }
            RelayStep::Leave => self.leave_relay(context),
        }
    }

    fn leave_relay(&mut self, context: &mut IssuerContext<'_>) {
        let now = context.clock.now;
        let next = self
            .choice
            .next(now, self.through.map(|host| NAMES[host]), &self.others);
        let next = next.map(|host| self.others[host]);
        if next == self.through {
            return;
        }
        context.checker.check_reason_to_leave(now, self.through.unwrap_or(0));
        self.through = next;
        self.dialled_at = now;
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
        context.checker.check_counts(&self.coordinator);
        self.turns.check(context.clock.now, &self.coordinator);
        if !actions.is_empty() {
            self.coordinator.check_invariants();
        }
        for action in std::mem::take(actions) {
            match action {
                Action::Send(host, message) => {
                    if !self.send(host, message, context) {
                        self.no_route = true;
                    }
                }
                Action::Lines(index, channel, lines) => self.user.read(index, channel, &lines),
                Action::Settled(index) => {
                    let recipient = &self.coordinator.recipients()[index];
                    context
                        .clock
                        .trace(|| format!("{}: {:?}", recipient.name(), recipient.verdict));
                    context.checker.settled(recipient);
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
