//! Decides when the servers of a worker start and end, and which of them gets new Hits. Pure.
//!
//! A server is a process that the worker starts, or an address that it connects to. The fleet has one *position* for each of
//! `--processes`. Each position replaces its own server (`position.rs`). This file chooses among the positions, and renews them one after
//! the other.

mod position;

use std::time::Duration;

use self::position::Position;
use crate::protocol::Moment;
use crate::protocol::message::ProcessState;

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
    /// Whether a request has succeeded on the latest version.
    is_proven: bool,
    attempts: Attempts,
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
            is_proven: false,
            attempts: Attempts::Unlimited,
        }
    }

    fn index_of(&self, id: ServerId) -> usize {
        (id % self.positions.len() as u64) as usize
    }

    /// The number of this server's position, from 1.
    pub fn number_of(&self, id: ServerId) -> u32 {
        self.index_of(id) as u32 + 1
    }

    fn position(&self, id: ServerId) -> &Position {
        &self.positions[self.index_of(id)]
    }

    fn position_mut(&mut self, id: ServerId) -> &mut Position {
        let index = self.index_of(id);
        &mut self.positions[index]
    }

    /// How servers are replaced.
    pub const fn policy(&self) -> Policy {
        self.policy
    }

    /// Replaces the servers, because their program or address may be new.
    pub fn renew(&mut self, now: Moment, policy: Policy, out: &mut Vec<Action>) {
        (self.policy, self.turn, self.is_proven) = (policy, None, false);
        self.attempts = Attempts::Unlimited;
        self.renewed = vec![None; self.positions.len()];
        self.go_on_renewing(now, out);
    }

    /// Replaces all servers without a trial. The old ones get no Hit from now on, and the new ones start at `start_at`. If one of
    /// them fails before it has worked, the fleet [gives up](Self::has_given_up).
    pub fn restart(&mut self, now: Moment, policy: Policy, start_at: Moment, out: &mut Vec<Action>) {
        (self.policy, self.turn, self.is_proven, self.attempts) = (policy, None, true, Attempts::One);
        let restart = |position: &mut Position| Some(position.restart(now, policy, start_at, out));
        self.renewed = self.positions.iter_mut().map(restart).collect();
    }

    /// If a server takes Hits, the fleet no longer gives up. Returns whether one does.
    pub fn keep_trying(&mut self) -> bool {
        let is_serving = self.current().is_some();
        if is_serving {
            self.attempts = Attempts::Unlimited;
        }
        is_serving
    }

    /// Whether the fleet gives up if this server fails now.
    pub fn is_only_attempt(&self, id: ServerId) -> bool {
        let first = self.renewed.get(self.index_of(id)).copied().flatten();
        let is_unproven = |first| id >= first && !self.position(id).has_served_since(first);
        self.attempts == Attempts::One && first.is_some_and(is_unproven)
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

    /// Reports a failure to the server's position. Returns its result, or true if the fleet gives up.
    fn on_fault(
        &mut self,
        now: Moment,
        id: ServerId,
        out: &mut Vec<Action>,
        report: fn(&mut Position, Moment, ServerId, &mut Vec<Action>) -> bool,
    ) -> bool {
        let gives_up = self.is_only_attempt(id);
        let is_news = report(self.position_mut(id), now, id, out);
        if gives_up {
            self.attempts = Attempts::GivenUp;
            self.leave(now, out);
        }
        is_news || gives_up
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
                let id = self.positions[index].renew(now, self.policy, self.is_proven, out);
                *first = Some(id);
                if !is_starting {
                    self.turn = Some((index, id));
                }
            }
        }
        let mut all = self.positions.iter().zip(&self.renewed);
        let has_old = all.any(|(position, first)| position.serves_before(first.unwrap_or(ServerId::MAX)));
        for position in &mut self.positions {
            position.follow_trial(now, self.is_proven, has_old);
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

    /// A server takes connections. Returns whether that is new.
    pub fn on_works(&mut self, now: Moment, id: ServerId, out: &mut Vec<Action>) -> bool {
        let is_new = self.position_mut(id).on_works(now, id, out);
        self.go_on_renewing(now, out);
        is_new
    }

    /// The process of a server has ended, or its address does not answer. Returns whether the next start must wait,
    /// because the server has failed too soon.
    pub fn on_failed(&mut self, now: Moment, id: ServerId, out: &mut Vec<Action>) -> bool {
        self.on_fault(now, id, out, Position::on_failed)
    }

    /// A process has closed the connection of a Hit in which it had begun a request.
    pub fn on_lost_request(&mut self, now: Moment, id: ServerId) {
        self.position_mut(id).on_lost_request(now, id);
    }

    /// A server has begun the first reply of a Hit.
    pub fn on_reply(&mut self, now: Moment, id: ServerId, out: &mut Vec<Action>) {
        self.position_mut(id).on_reply(now, id, out);
    }

    /// A request has succeeded, for the first time in its Hit.
    pub fn on_success(&mut self, now: Moment, id: ServerId, out: &mut Vec<Action>) {
        let first = self.renewed.get(self.index_of(id)).copied().flatten();
        self.position_mut(id).on_success(now, id, out);
        if !self.is_proven && first.is_some_and(|first| id >= first) {
            self.is_proven = true;
            self.go_on_renewing(now, out);
        }
    }

    /// A deadline has passed, and the server has replied to no Hit for the grace. Returns whether that is new.
    pub fn on_silent(&mut self, now: Moment, id: ServerId, out: &mut Vec<Action>) -> bool {
        self.position_mut(id).on_silent(now, id, out)
    }

    /// A server runs, but cannot be used: another one must take its place. Returns whether that is new.
    pub fn on_hung(&mut self, now: Moment, id: ServerId, out: &mut Vec<Action>) -> bool {
        self.on_fault(now, id, out, Position::on_hung)
    }

    /// A server has left a Hit open. Another one takes its place when it works. Returns whether that is new.
    pub fn on_stuck_hit(&mut self, now: Moment, id: ServerId, out: &mut Vec<Action>) -> bool {
        self.position_mut(id).on_stuck_hit(now, id, out)
    }

    /// A process that belongs to its Hit has not ended it in time. Returns whether that is new.
    pub fn on_overdue(&mut self, now: Moment, id: ServerId, out: &mut Vec<Action>) -> bool {
        self.position_mut(id).on_overdue(now, id, out)
    }

    /// A process has grown too large. Returns whether that is new.
    pub fn on_worn_out(&mut self, now: Moment, id: ServerId, out: &mut Vec<Action>) -> bool {
        self.position_mut(id).on_worn_out(now, id, out)
    }

    /// A process asks to be replaced. Returns whether that is new.
    pub fn on_retired(&mut self, now: Moment, id: ServerId, out: &mut Vec<Action>) -> bool {
        self.position_mut(id).on_retired(now, id, out)
    }

    /// A debugger holds a server. Returns whether that is new.
    pub fn on_held(&mut self, now: Moment, id: ServerId, out: &mut Vec<Action>) -> bool {
        self.position_mut(id).on_held(now, id, out)
    }

    /// A debugger is attached to a server that was to be stopped or killed. The server ends after the debugger.
    pub fn on_debugged(&mut self, now: Moment, id: ServerId) {
        self.position_mut(id).on_debugged(now, id);
    }

    /// The least busy server that has a place for a Hit. `left`: the server that this Hit leaves, if it has had one.
    pub fn vacant(&self, left: Option<ServerId>) -> Option<ServerId> {
        let all = self.positions.iter().filter_map(|position| position.vacant(left));
        all.min_by(|(a, _), (b, _)| a.cmp(b)).map(|(_, id)| id)
    }

    /// A Hit begins on the [vacant](Self::vacant) server, which this returns.
    pub fn claim(&mut self, now: Moment, left: Option<ServerId>, out: &mut Vec<Action>) -> Option<ServerId> {
        let id = self.vacant(left)?;
        self.position_mut(id).claim(now, id, out);
        Some(id)
    }

    /// The connection of a Hit is closed.
    pub fn release(&mut self, now: Moment, id: ServerId, out: &mut Vec<Action>) {
        self.position_mut(id).release(now, id, out);
    }

    /// A Hit is over, but may still run in the process. Call this before [`release`](Self::release).
    pub fn keep_place(&mut self, id: ServerId) {
        self.position_mut(id).keep_place(id);
    }

    /// The process has ended a Hit that has [kept](Self::keep_place) its place.
    pub fn free_place(&mut self, id: ServerId) {
        self.position_mut(id).free_place(id);
    }

    /// A broadcast begins. Returns the servers that must answer it: all that have started. If their last Hit ends, they
    /// stay until the [end](Self::end_broadcast) of the broadcast.
    pub fn begin_broadcast(&mut self) -> Vec<ServerId> {
        self.positions.iter_mut().flat_map(Position::begin_broadcast).collect()
    }

    /// A server has answered a broadcast, or need not do so any more.
    pub fn end_broadcast(&mut self, now: Moment, id: ServerId, out: &mut Vec<Action>) {
        self.position_mut(id).end_broadcast(now, id, out);
    }

    /// Whether a server has started and was not asked to exit.
    pub fn has_started(&self, id: ServerId) -> bool {
        self.position(id).has_started(id)
    }

    /// Whether a server has started, and is not known to work.
    pub fn is_starting(&self, id: ServerId) -> bool {
        self.position(id).is_starting(id)
    }

    /// Whether a server has started and was not replaced.
    pub fn is_in_use(&self, id: ServerId) -> bool {
        self.position(id).is_in_use(id)
    }

    /// Whether another server takes Hits in the position of this one.
    pub fn serves_without(&self, id: ServerId) -> bool {
        self.position(id).serves_without(id)
    }

    /// The server that gets the next Hit in the position of this one.
    pub fn current_beside(&self, id: ServerId) -> Option<ServerId> {
        self.position(id).current()
    }

    /// Whether the newest server in the position of this one gets all its new Hits.
    pub fn is_settled(&self, id: ServerId) -> bool {
        self.position(id).is_settled()
    }

    /// The newest server in the position of this one, if it takes connections and has had no Hit yet, which must show that it replies.
    pub fn untried(&self, id: ServerId) -> Option<ServerId> {
        self.position(id).untried()
    }

    /// Whether the last server in the position of this one has hung, and no newer one has replied.
    pub fn has_hung(&self, id: ServerId) -> bool {
        self.position(id).has_hung()
    }

    /// Whether this process belongs to its Hit, and its program has already worked in this position.
    pub fn is_trusted(&self, id: ServerId) -> bool {
        self.policy.belongs_to_hit && self.position(id).is_trusted()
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
        self.positions.iter().any(Position::may_serve)
    }

    /// Describes all servers, in the order of their positions.
    pub fn summaries(&self) -> impl Iterator<Item = Summary> {
        self.positions.iter().flat_map(Position::summaries)
    }

    /// Does what is due. An early or repeated call changes nothing.
    pub fn on_tick(&mut self, now: Moment, out: &mut Vec<Action>) {
        self.go_on_renewing(now, out);
        self.positions
            .iter_mut()
            .for_each(|position| position.on_tick(now, out));
    }

    /// When to call [`on_tick`](Self::on_tick) at the latest.
    pub fn next_deadline(&self) -> Option<Moment> {
        self.positions.iter().filter_map(Position::next_deadline).min()
    }

    /// Whether no server is left.
    pub fn is_empty(&self) -> bool {
        self.positions.iter().all(Position::is_empty)
    }
}

#[cfg(test)]
mod tests;
