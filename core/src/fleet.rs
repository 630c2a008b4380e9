//! Decides when the servers of a worker start and end, and which of them gets new Hits. Pure.
//!
//! A server is a process that the worker starts, or an address that it connects to. The fleet has one *position* for each of
//! `--processes`. Each position replaces its own server (`position.rs`). This file chooses among the positions, and renews them one after
//! the other. The first one begins the trial of the new version (`trial.rs`). With `--min-processes`, positions sleep and wake
//! (`demand.rs`).

mod demand;
mod position;
mod trial;

use std::time::Duration;

use self::demand::Orders;
pub use self::demand::Shrinking;
pub use self::position::Position;
use self::trial::Trial;
use crate::protocol::Moment;
use crate::protocol::message::{Outcome, ProcessState};

/// Identifies a server of a worker. In each position, a newer server has a higher id. If a server fails, its next process has the
/// same id.
pub type ServerId = u64;

/// An action for the caller.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// Start the server, and find out whether it works.
    Start(ServerId),
    /// End the Hits whose connections the server has not taken. They have not begun.
    Refuse(ServerId),
    /// Ask the server to exit.
    Stop(ServerId),
    /// End the server at once, but so that it leaves its stacks.
    Abort(ServerId),
    /// Kill the server, because it has not exited in time.
    Kill(ServerId),
    /// The server has ended: forget it.
    Remove(ServerId),
}

/// What can happen to a server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Event {
    /// It takes connections.
    Works,
    /// It has begun the first reply of a Hit.
    Replied,
    /// A request has succeeded, for the first time in its Hit.
    Succeeded,
    /// It has closed the connection of a Hit in which it had begun a request.
    LostRequest,
    /// The same, because zhit has killed it for its memory. That may be the fault of the visitor.
    KilledRequest,
    /// The connection of a Hit is closed.
    Released,
    /// A Hit is over, but may still run in the server. This comes before `Released`.
    PlaceKept,
    /// It has ended such a Hit.
    PlaceFreed,
    /// It has answered a broadcast, or need not do so any more.
    BroadcastEnded,
    /// Its process has ended, or its address does not answer. This is news if the next start must wait, because it has failed too soon.
    Failed,
    /// It runs, but cannot be used: another one must take its place.
    Hung,
    /// A deadline has passed, and it has replied to no Hit for the grace.
    Silent,
    /// It has left a Hit open, and serves others. Another one takes its place when that works.
    StuckHit,
    /// A debugger holds it. Another one takes its place when that works, unless only one may run.
    Held,
    /// A debugger is attached although it was to be stopped or killed. It ends after the debugger.
    Debugged,
    /// It belongs to its Hit, and has not ended it in time. It is aborted, and the next one starts at once.
    Overdue,
    /// It has had its last Hit, or has grown too large.
    WornOut,
    /// It asks to be replaced, and gets no other Hit.
    Retired,
}

/// How servers are replaced.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Policy {
    /// Most Hits that are in a process at the same time.
    pub slots: u32,
    /// After this many Hits, a server is replaced.
    pub max_hits: Option<u32>,
    /// The old server ends before the new one starts (`--stop-first`).
    pub stops_first: bool,
    /// Each process has one slot, and zhit may end it because of its Hit (`--processes`).
    pub belongs_to_hit: bool,
    /// Time between SIGTERM and SIGKILL. With `stops_first`, running Hits have the same time before SIGTERM.
    pub grace: Duration,
    /// The worker serves a Python `zhit.Pool` (`--kept`). Its user has no flags and writes no server, so messages give other advice.
    pub has_keeper: bool,
    /// `None`: all positions stay awake.
    pub shrinking: Option<Shrinking>,
}

/// A server, for people.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Summary {
    /// Its id.
    pub id: ServerId,
    /// Its state.
    pub state: ProcessState,
    /// Number of Hits that it has now.
    pub open: u32,
    /// Number of Hits since its start.
    pub begun: u32,
}

/// What happens if the latest version does not start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Attempts {
    /// It is started again and again.
    Unlimited,
    /// The fleet gives up.
    One,
    /// This has happened.
    GivenUp,
}

/// The servers of a worker. There are none before the first [`renew`](Self::renew).
#[derive(Debug)]
pub struct Fleet {
    positions: Vec<Position>,
    policy: Policy,
    /// For each position, its first server of the latest version; `None`: it is not renewed yet. Empty if no server is wanted.
    renewed: Vec<Option<ServerId>>,
    /// The position whose turn has come last, and its first server of that version.
    turn: Option<(usize, ServerId)>,
    /// `None`: a request has succeeded on the latest version, or it needs no trial.
    trial: Option<Trial>,
    attempts: Attempts,
    orders: Orders,
}

impl Fleet {
    /// A fleet with this many positions; at least one.
    pub fn new(positions: u32) -> Self {
        let count = u64::from(positions.max(1));
        Self {
            positions: (0..count).map(|index| Position::new(index, count)).collect(),
            policy: Policy::default(),
            renewed: Vec::new(),
            turn: None,
            trial: None,
            attempts: Attempts::Unlimited,
            orders: Orders::default(),
        }
    }

    fn index_of(&self, id: ServerId) -> usize {
        (id % self.positions.len() as u64) as usize
    }

    /// The number of this server's position, from 1.
    pub fn number_of(&self, id: ServerId) -> u32 {
        self.index_of(id) as u32 + 1
    }

    /// The position of this server.
    pub fn position(&self, id: ServerId) -> &Position {
        &self.positions[self.index_of(id)]
    }

    fn position_mut(&mut self, id: ServerId) -> &mut Position {
        let index = self.index_of(id);
        &mut self.positions[index]
    }

    /// The first server of the latest version in the position of this one, if this one has that version.
    fn renewed_as(&self, id: ServerId) -> Option<ServerId> {
        (*self.renewed.get(self.index_of(id))?).filter(|first| id >= *first)
    }

    /// How servers are replaced.
    pub const fn policy(&self) -> Policy {
        self.policy
    }

    /// Replaces the servers, because their program or address may be new.
    pub fn renew(&mut self, now: Moment, policy: Policy, out: &mut Vec<Action>) {
        let has_predecessor = self.positions.iter().any(|position| position.has_served_since(0));
        self.trial = has_predecessor.then(|| Trial::after(self.trial));
        (self.policy, self.turn) = (policy, None);
        self.attempts = Attempts::Unlimited;
        self.renewed = vec![None; self.positions.len()];
        self.wake_for_version(now);
        self.go_on_renewing(now, out);
    }

    /// Replaces all servers without a trial. The old ones get no Hit from now on, and the new ones start at `start_at`. If one of
    /// them fails before it has worked, the fleet [gives up](Self::has_given_up).
    pub fn restart(&mut self, now: Moment, policy: Policy, start_at: Moment, out: &mut Vec<Action>) {
        (self.policy, self.turn, self.trial, self.attempts) = (policy, None, None, Attempts::One);
        self.wake_for_version(now);
        let restart = |position: &mut Position| Some(position.restart(now, policy, start_at, out));
        self.renewed = self.positions.iter_mut().map(restart).collect();
    }

    /// If a server takes Hits, or has done so and sleeps, the fleet no longer gives up. Returns whether that is so.
    pub fn keep_trying(&mut self) -> bool {
        let is_serving = self.current().is_some() || (self.policy.shrinking.is_some() && self.is_renewed());
        if is_serving {
            self.attempts = Attempts::Unlimited;
        }
        is_serving
    }

    /// Whether the fleet gives up if this server fails now.
    pub fn is_only_attempt(&self, id: ServerId) -> bool {
        let is_unproven = |first| !self.position(id).has_served_since(first);
        self.attempts == Attempts::One && self.renewed_as(id).is_some_and(is_unproven)
    }

    /// Whether a server of the last [`restart`](Self::restart) has never worked. Then none starts until the next one.
    pub fn has_given_up(&self) -> bool {
        self.attempts == Attempts::GivenUp
    }

    /// Whether all servers of the latest version have worked.
    pub fn is_renewed(&self) -> bool {
        let mut all = self.positions.iter().zip(&self.renewed);
        !self.renewed.is_empty()
            && all.all(|(position, first)| first.is_some_and(|first| position.has_served_since(first)))
    }

    /// Handles an event of a server. Returns whether it is news.
    pub fn on(&mut self, now: Moment, id: ServerId, event: Event, out: &mut Vec<Action>) -> bool {
        let gives_up = matches!(event, Event::Failed | Event::Hung) && self.is_only_attempt(id);
        let is_news = self.position_mut(id).on(now, id, event, out);
        self.orders.has_worked |= is_news && event == Event::Works;
        if gives_up {
            self.attempts = Attempts::GivenUp;
            self.leave(now, out);
        }
        let is_tried = self.trial.is_some() && self.renewed_as(id).is_some();
        if is_tried && event == Event::Succeeded {
            self.trial = None;
        }
        if let Some(trial) = self.trial.as_mut().filter(|_| is_tried) {
            trial.on(event, is_news);
        }
        if is_tried || matches!(event, Event::Works | Event::Failed) {
            self.go_on_renewing(now, out);
        }
        is_news || gives_up
    }

    /// How far the last [`renew`](Self::renew) has come. The caller knows if new servers fail to start.
    pub fn renewal(&self) -> Outcome {
        let is_on_trial = |summary: Summary| summary.state == ProcessState::OnTrial;
        match self.trial {
            _ if self.has_given_up() => Outcome::Refused,
            Some(trial) if trial.next_hit_at().is_none() => Outcome::Refused,
            Some(_) if self.is_renewed() || self.summaries().any(is_on_trial) => Outcome::OnTrial,
            None if self.is_renewed() => Outcome::Done,
            _ => Outcome::Pending,
        }
    }

    /// What is wrong with a new version.
    pub fn trouble(&self) -> Option<String> {
        self.trial?.trouble(self.policy)
    }

    /// Renews the next position if the last one serves. A position that starts a process anyway gets the new version at once.
    fn go_on_renewing(&mut self, now: Moment, out: &mut Vec<Action>) {
        if self.renewed.is_empty() {
            return;
        }
        for (index, first) in self.renewed.iter_mut().enumerate().filter(|(_, first)| first.is_none()) {
            let is_starting = !self.positions[index].is_settled();
            let has_turn = self
                .turn
                .is_none_or(|(last, id)| self.positions[last].has_served_since(id));
            if is_starting || has_turn {
                let id = self.positions[index].renew(now, self.policy, out);
                *first = Some(id);
                if !is_starting {
                    self.turn = Some((index, id));
                }
            }
        }
        let mut all = self.positions.iter().zip(&self.renewed);
        let has_old = all.any(|(position, first)| position.serves_before(first.unwrap_or(ServerId::MAX)));
        if let Some(trial) = &mut self.trial {
            trial.is_alone |= !has_old;
        }
        let trial = self.trial.filter(|trial| !trial.is_alone);
        for (position, first) in self.positions.iter_mut().zip(&self.renewed) {
            position.follow_trial(now, first.zip(trial), out);
        }
    }

    /// No new Hit needs a server. The running Hits finish. Hits that wait for a starting server still get it.
    pub fn drain(&mut self, now: Moment, out: &mut Vec<Action>) {
        self.renewed.clear();
        self.positions.iter_mut().for_each(|position| position.drain(now, out));
    }

    /// Each server ends after its last Hit.
    pub fn leave(&mut self, now: Moment, out: &mut Vec<Action>) {
        self.renewed.clear();
        self.positions.iter_mut().for_each(|position| position.leave(now, out));
    }

    /// So many Hits are over, and still run in the server at an address. Each keeps its place.
    pub fn set_stuck(&mut self, hits: u32) {
        self.positions[0].stuck = hits;
    }

    /// From now on, each server has at most this time between SIGTERM and SIGKILL.
    pub fn hurry(&mut self, now: Moment, grace: Duration) {
        self.positions
            .iter_mut()
            .for_each(|position| position.hurry(now, grace));
    }

    /// The least busy server that has a place for a Hit. `left`: the server that this Hit leaves, if it has had one.
    pub fn vacant(&self, left: Option<ServerId>) -> Option<ServerId> {
        // Above the minimum, the first positions get all Hits that they can take, so that the others can sleep.
        let shared = self.minimum().saturating_sub(1);
        let all = self.positions.iter().enumerate();
        let all = all.filter_map(|(index, position)| position.vacant(left, index.saturating_sub(shared)));
        all.min_by(|(a, _), (b, _)| a.cmp(b)).map(|(_, id)| id)
    }

    /// A Hit begins on the [vacant](Self::vacant) server, which this returns.
    pub fn claim(&mut self, now: Moment, left: Option<ServerId>, out: &mut Vec<Action>) -> Option<ServerId> {
        let id = self.vacant(left)?;
        let is_kept =
            self.renewed_as(id).is_none() && self.trial.is_some_and(|trial| trial.suspends_max_hits(self.policy));
        self.position_mut(id).claim(now, id, is_kept, out);
        if let (Some(_), Some(trial)) = (self.renewed_as(id), &mut self.trial) {
            trial.on_hit(now + self.policy.grace);
            self.go_on_renewing(now, out);
        }
        Some(id)
    }

    /// A broadcast begins. Returns the servers that must answer it: all that have started. If their last Hit ends, they
    /// stay until the [end](Event::BroadcastEnded) of the broadcast.
    pub fn begin_broadcast(&mut self) -> Vec<ServerId> {
        self.positions.iter_mut().flat_map(Position::begin_broadcast).collect()
    }

    /// A server that takes Hits.
    pub fn current(&self) -> Option<ServerId> {
        self.positions.iter().find_map(Position::current)
    }

    /// How many Hits the servers can have at a time.
    pub fn places(&self) -> u32 {
        self.positions.iter().map(Position::places).sum()
    }

    /// Number of positions in which no server has worked yet.
    pub fn unstarted(&self) -> u32 {
        self.positions
            .iter()
            .filter(|position| !position.has_served_since(0))
            .count() as u32
    }

    /// Whether Hits that have lost their server may get another one.
    pub fn may_serve(&self) -> bool {
        let may_wake = |position: &Position| position.is_asleep && !self.renewed.is_empty();
        self.positions
            .iter()
            .any(|position| position.may_serve() || may_wake(position))
    }

    /// Describes all servers, in the order of their positions.
    pub fn summaries(&self) -> impl Iterator<Item = Summary> {
        self.positions.iter().flat_map(Position::summaries)
    }

    /// Does what is due. An early or repeated call changes nothing.
    pub fn on_tick(&mut self, now: Moment, out: &mut Vec<Action>) {
        self.follow_demand(now, out);
        self.go_on_renewing(now, out);
        self.positions
            .iter_mut()
            .for_each(|position| position.on_tick(now, out));
    }

    /// When to call [`on_tick`](Self::on_tick) at the latest.
    pub fn next_deadline(&self) -> Option<Moment> {
        let deadlines = self.positions.iter().filter_map(Position::next_deadline);
        deadlines.chain(self.orders.look_at).min()
    }

    /// Whether no server is left.
    pub fn is_empty(&self) -> bool {
        self.positions.iter().all(Position::is_empty)
    }
}

#[cfg(test)]
mod tests;
