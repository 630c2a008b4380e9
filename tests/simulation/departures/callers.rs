//! A listener that proxies all its callers. Each caller sends its requests, and its user returns after a pause.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use zhit_core::host_watch::HostWatch;
use zhit_core::protocol::limits::INTERVAL;
use zhit_core::protocol::route::{Route, Routing};
use zhit_core::protocol::{HitKey, Message, Moment};
use zhit_core::session::{Config, Hosts, Outbox, Outcome, Session};

use super::world::{HOSTS, POOL, Party, START, World, number_of};
use crate::seeds::{Verdict, require};

pub(super) struct Listener {
    place: Place,
    config: Config,
    watch: HostWatch,
    /// Each caller's arrival time and session.
    callers: BTreeMap<HitKey, (Moment, Session)>,
    visits: Vec<Moment>,
    /// How long a user waits between visits, in milliseconds.
    pub(super) pause: Range<u64>,
    /// Whether its callers' requests crash every program.
    pub(super) is_poisonous: bool,
}

/// The number of a listener.
#[derive(Clone, Copy)]
struct Place(usize);

impl Place {
    /// Returns the broker of the named host. Without a name, returns the listener's own broker, if it has one.
    fn broker(self, host: Option<&str>) -> Option<usize> {
        host.map(number_of).or_else(|| self.0.checked_sub(1))
    }

    fn send(self, world: &mut World, session: &mut Session, mut out: Outbox) {
        let me = Party::Listener(self.0);
        if let Some((host, messages)) = session.take_farewell()
            && let Some(left) = self.broker(host.as_deref())
        {
            world.to_brokers.extend(messages.map(|message| (left, me, message)));
        }
        while !out.is_empty() {
            let (route, message) = out.remove(0);
            if let Some(broker) = self.broker(session.host()) {
                world.to_brokers.push((broker, me, message));
            } else {
                session.on_no_route(world.now, route, &message, &mut out);
                session.on_unreachable(world.now, &mut out);
            }
        }
    }
}

impl Listener {
    pub(super) fn new(number: usize, users: u64) -> Self {
        let here = ["web", HOSTS[0]][number].to_owned();
        let others: Vec<String> = HOSTS[number..].iter().map(ToString::to_string).collect();
        let (place, mut watch) = (Place(number), HostWatch::new(INTERVAL));
        if place.broker(None).is_none() {
            watch.set_hosts(others.clone());
        }
        let config = Config {
            pool: POOL.to_owned(),
            routing: Routing::Broker,
            hosts: Hosts {
                here,
                others,
                ..Hosts::default()
            },
            ..Config::default()
        };
        Self {
            place,
            config,
            watch,
            callers: BTreeMap::new(),
            visits: vec![START + INTERVAL * 3; users as usize],
            pause: 0..300,
            is_poisonous: false,
        }
    }

    /// The callers that are waiting for a slot, with their arrival times.
    pub(super) fn waiting(&self) -> impl Iterator<Item = (Moment, HitKey)> {
        let waiting = self.callers.iter().filter(|(_, (_, session))| !session.is_open());
        waiting.map(|(key, (came_at, _))| (*came_at, *key))
    }

    pub(super) fn on_message(&mut self, world: &mut World, host: usize, message: Message) {
        self.watch.on_message(HOSTS[host], &message);
        if let Some((_, session)) = self.callers.get_mut(&message.head().hit)
            && self.place.broker(session.host()) == Some(host)
        {
            let mut out = Vec::new();
            session.on_message(world.now, Route::Broker, message, &mut out);
            session.check_invariants();
            self.place.send(world, session, out);
        }
    }

    pub(super) fn turn(&mut self, world: &mut World) -> Verdict {
        let now = world.now;
        for (host, question) in self.watch.on_tick(now) {
            world
                .to_brokers
                .push((number_of(&host), Party::Listener(self.place.0), question));
        }
        for _ in self.visits.extract_if(.., |at| *at <= now) {
            let key =
                HitKey::from_bytes((u128::from(world.rng.next()) << 64 | u128::from(world.rng.next())).to_be_bytes());
            world.poisonous.extend(self.is_poisonous.then_some(key));
            self.callers
                .insert(key, (now, Session::open(now, key, self.config.clone())));
        }
        let is_changed = self.watch.take_change();
        for (came_at, session) in self.callers.values_mut() {
            if is_changed || *came_at == now {
                session.on_serving(now, self.watch.serving(POOL));
            }
            if session.is_open() && !session.is_complete() {
                for _ in 0..=world.later_requests {
                    session.write(now, Bytes::from_static(b"x"), true);
                }
                session.complete();
            }
            while let Some(piece) = session.next_reply() {
                session.consumed(piece.bytes.len() as u64, piece.end.is_some());
            }
            let mut out = Vec::new();
            session.on_tick(now, &mut out);
            session.check_invariants();
            self.place.send(world, session, out);
            if let Some(host) = session.asked_host() {
                self.watch.on_asked(now, host);
            }
        }
        let is_cut = |session: &Session| {
            session
                .slot()
                .is_some_and(|(host, _)| world.vanished.contains(&number_of(host)))
        };
        for (key, (_, session)) in self
            .callers
            .extract_if(.., |_, (_, session)| session.outcome().is_some() || is_cut(session))
        {
            self.visits.push(now + world.rng.millis(self.pause.clone()));
            let is_well = session.outcome().is_none_or(|outcome| *outcome == Outcome::Done);
            require(is_well, "only the pages on a host that vanishes are lost", || {
                format!("{key:?}: {:?}", session.outcome())
            })?;
        }
        Ok(())
    }
}
