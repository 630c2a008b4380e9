//! Shell clients, and the sessions of callers. Each client sends one request.

use bytes::Bytes;
use support::rng::Rng;
use zhit_core::protocol::route::{Route, Routing};
use zhit_core::protocol::{HitKey, Message, Moment};
use zhit_core::session::{Config, Hosts, Outcome, Session};

use super::judge::Ticket;
use super::plan::{HOSTS, POOL, User};
use super::world::{Event, Node, World};
use crate::seeds::{Verdict, require};

/// One visit by a user.
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
pub(super) struct Client {
    pub(super) user: User,
    /// When the client arrived, or `None` if it has not yet.
    pub(super) came_at: Option<Moment>,
    /// `None` while the client does not need a broker.
    pub(super) session: Option<Box<Session>>,
    /// How long the client spent in its listener's backlog.
    pub(super) held_ms: Option<u32>,
    pub(super) served_at: Option<Moment>,
    /// Set once its listener has decided to refuse it.
    pub(super) is_turned_away: bool,
    /// Whether its visit has ended, with or without a reply.
    pub(super) has_left: bool,
    /// Whether a broker queued it while some slot was not leased.
    pub(super) saw_room: bool,
    /// Whether a broker queued it during the pool's first start.
    pub(super) saw_first_start: bool,
    /// When a broker last sent it elsewhere.
    pub(super) moved_at: Moment,
}

pub(super) fn new_key(rng: &mut Rng) -> HitKey {
    HitKey::from_bytes((u128::from(rng.next()) << 64 | u128::from(rng.next())).to_be_bytes())
}

impl World {
    pub(super) fn plan_visit(&mut self, user: User, at: Moment) {
        self.wake(Node::Client(self.clients.len()), at);
        self.clients.push(Client {
            user,
            came_at: None,
            session: None,
            held_ms: None,
            served_at: None,
            is_turned_away: false,
            has_left: false,
            saw_room: false,
            saw_first_start: false,
            moved_at: Moment::ZERO,
        });
    }

    pub(super) fn come_again(&mut self, client: usize) {
        self.clients[client].has_left = true;
        let is_retry = self.clients[client].is_turned_away;
        let pause = if is_retry {
            &self.plan.work_us
        } else {
            &self.plan.pause_us
        };
        let at = self.now + self.rng.micros(pause.clone());
        let late = self.clients[client].user.host as u64 * (self.plan.beat_us / 2);
        let at = Moment::from_micros((at.as_micros() - late).next_multiple_of(self.plan.beat_us) + late);
        self.plan_visit(self.clients[client].user, at);
    }

    pub(super) fn ticket(&self, client: usize) -> Ticket {
        (self.clients[client].came_at.expect("the client has come"), client)
    }

    pub(super) fn on_served(&mut self, client: usize, how: &'static str) {
        let (host, ticket) = (self.clients[client].user.host, self.ticket(client));
        self.clients[client].served_at = Some(self.now);
        if self.judge.on_served(self.now, host, ticket) {
            self.note(client, how);
        }
    }

    pub(super) fn turn_client(&mut self, client: usize, event: Event) -> Verdict {
        let User { host, listener } = self.clients[client].user;
        if self.clients[client].came_at.is_none() {
            self.clients[client].came_at = Some(self.now);
            self.judge.on_client_came(host, self.ticket(client));
            self.note(client, if listener.is_some() { "pages" } else { "shell clients" });
            match listener {
                Some(listener) => return self.on_caller_came(listener, client),
                None => self.open_session(client),
            }
        }
        let message = match event {
            Event::Message(from, message) => Some((from, *message)),
            _ => None,
        };
        self.turn_session(client, message)?;
        listener.map_or(Ok(()), |listener| self.serve_backlog(listener))
    }

    /// Opens the client's session, which measures the wait from the client's arrival.
    pub(super) fn open_session(&mut self, client: usize) {
        let User { host, listener } = self.clients[client].user;
        let others = HOSTS[..self.plan.hosts].iter().filter(|other| **other != HOSTS[host]);
        let config = Config {
            pool: POOL.to_owned(),
            routing: Routing::Broker,
            hosts: Hosts {
                here: HOSTS[host].to_owned(),
                others: others.map(|other| (*other).to_owned()).collect(),
                ..Hosts::default()
            },
            listener: listener.map_or(0, |listener| listener as u64 + 1),
            ..Config::default()
        };
        let key = new_key(&mut self.rng);
        self.hits.insert(key, client);
        let mut session = Session::open(self.ticket(client).0, key, config);
        if self.clients[client].held_ms.is_some() {
            session.on_backlog();
        }
        self.clients[client].session = Some(Box::new(session));
    }

    pub(super) fn turn_session(&mut self, client: usize, message: Option<(Node, Message)>) -> Verdict {
        let (now, mut out) = (self.now, Vec::new());
        if let Some((_, Message::Placement(placement))) = &message {
            let is_first_start = self.is_first_start(self.clients[client].user);
            let client = &mut self.clients[client];
            client.saw_first_start |= is_first_start && (placement.slots == 0 || placement.busy < placement.slots);
            client.saw_room |= placement.ahead.is_some() && placement.busy < placement.slots;
            if placement.refusal.is_some() {
                client.moved_at = now;
            }
        }
        if let Some((from, Message::Placement(placement))) = &message
            && *from != Node::Broker(self.clients[client].user.host)
        {
            if placement.refusal.is_some() {
                self.judge.on_slot_missed(now, self.ticket(client));
                self.note(client, "refusals of the other host");
            } else if placement.ahead.is_some() {
                self.judge.on_queued_elsewhere(now, self.ticket(client));
            }
        }
        let Client { user, session, .. } = &mut self.clients[client];
        let (user, Some(session)) = (*user, session) else {
            return Ok(());
        };
        let broker = |host: Option<&str>| Node::Broker(host.map_or(user.host, |_| 1 - user.host));
        // A client ignores messages from hosts that it has already left.
        if let Some((_, message)) = message.filter(|(from, _)| *from == broker(session.host())) {
            session.on_message(now, Route::Broker, message, &mut out);
            session.check_invariants();
        }
        let is_passed = user.listener.is_some() && session.is_open() && session.host().is_none();
        // A listener reads the request only after the caller has got a slot.
        if (user.listener.is_none() || session.is_open()) && !is_passed && !session.is_complete() {
            session.write(now, Bytes::from_static(b"x"), true);
            session.complete();
        }
        while let Some(piece) = session.next_reply() {
            session.consumed(piece.bytes.len() as u64, piece.end.is_some());
        }
        session.on_tick(now, &mut out);
        session.check_invariants();
        let (me, to) = (
            user.listener.map_or(Node::Client(client), Node::Listener),
            broker(session.host()),
        );
        let (farewell, outcome) = (session.take_farewell(), session.outcome().cloned());
        if let Some(at) = session.next_deadline() {
            self.wake(Node::Client(client), at);
        }
        if let Some((host, messages)) = farewell {
            let left = broker(host.as_deref());
            for message in messages {
                self.send(me, left, message);
            }
        }
        for (_, message) in out {
            self.send(me, to, message);
        }
        if outcome.is_some() {
            self.clients[client].session = None;
            self.come_again(client);
        }
        if let Some(listener) = user.listener {
            self.after_session(listener, client);
        }
        let is_well = match outcome {
            None | Some(Outcome::Done) => true,
            Some(Outcome::NoSlot(_)) => self.clients[client].is_turned_away,
            Some(_) => false,
        };
        require(is_well, "each client gets its reply", || {
            format!("client {client}: {outcome:?}")
        })
    }
}
