//! Decides when the servers of a worker start and end, and which of them gets new Hits. Pure.
//!
//! A server is a process that the worker starts, or an address that it connects to. The fleet has one *position* for each of
//! `--processes`. This file chooses among the positions.
//!
//! | module | decides |
//! |---|---|
//! | `position` | how one position replaces its server |
//! | `versions` | which version each position runs |
//! | `trial` | how many Hits a new version gets |
//! | `verdict` | whether a version is refused, and what messages say about it |
//! | `templates` | when the templates of `--preload` load, fork and end |
//! | `demand` | when positions sleep and wake (`--min-processes`) |

mod demand;
mod position;
mod templates;
mod trial;
mod verdict;
mod versions;

use std::time::Duration;

use self::demand::Orders;
pub use self::demand::Shrinking;
pub use self::position::Position;
use self::templates::Templates;
pub use self::templates::{Loss, Preload, TemplateAction, TemplateId};
use self::trial::Trial;
pub use self::verdict::Standing;
use self::versions::{Attempts, Version};
use crate::protocol::Moment;
use crate::protocol::message::ProcessState;

/// Identifies a server of a worker. In each position, a newer server has a higher id. If a server fails, its next process has the
/// same id.
pub type ServerId = u64;

/// An action for the caller.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// Start the server, and find out whether it works. With `--preload`, a [`TemplateAction`] provides its process later.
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
    /// Do something with a template.
    Template(TemplateAction),
}

/// What can happen to a server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Event {
    /// It takes connections.
    Works,
    /// It has been starting for so long that it probably never will. It may go on trying.
    Stalled,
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
    /// `None`: each server loads the code itself.
    pub preload: Option<Preload>,
}

/// A server, for people.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Summary {
    /// Its id.
    pub id: ServerId,
    /// The number of its version. The first is 1, and each reload or edit adds one.
    pub version: u64,
    /// Its state.
    pub state: ProcessState,
    /// Number of Hits that it has now.
    pub open: u32,
    /// Number of Hits since its start.
    pub begun: u32,
}

/// The servers of a worker. There are none before the first [`renew`](Self::renew).
#[derive(Debug)]
pub struct Fleet {
    positions: Vec<Position>,
    /// The twin of the first position, in which a new version is tried while all positions run the `fallback`.
    canary: Position,
    /// The twin's first server of the latest version.
    candidate: Option<ServerId>,
    latest: Version,
    /// The old version, while its template keeps serving during a trial.
    fallback: Option<Version>,
    /// For each position, its first server of the latest version; `None`: it is not renewed yet. Empty if no server is wanted.
    renewed: Vec<Option<ServerId>>,
    /// The position whose turn has come last, and its first server of that version.
    turn: Option<(usize, ServerId)>,
    /// `None`: a request has succeeded on the latest version, or it needs no trial.
    trial: Option<Trial>,
    attempts: Attempts,
    /// See [`is_failing`](Self::is_failing).
    is_failing: bool,
    templates: Templates,
    orders: Orders,
}

impl Fleet {
    /// A fleet with this many positions; at least one.
    pub fn new(positions: u32) -> Self {
        let count = u64::from(positions.max(1));
        Self {
            positions: (0..count).map(|index| Position::new(index, count)).collect(),
            canary: Position::canary(count),
            candidate: None,
            latest: Version::default(),
            fallback: None,
            renewed: Vec::new(),
            turn: None,
            trial: None,
            attempts: Attempts::Unlimited,
            is_failing: false,
            templates: Templates::default(),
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
        if self.canary.owns(id) {
            &self.canary
        } else {
            &self.positions[self.index_of(id)]
        }
    }

    fn position_mut(&mut self, id: ServerId) -> &mut Position {
        let index = self.index_of(id);
        if self.canary.owns(id) {
            &mut self.canary
        } else {
            &mut self.positions[index]
        }
    }

    /// All positions and the twin, which follows the first one.
    fn all(&self) -> impl Iterator<Item = &Position> {
        let (first, others) = self.positions.split_at(1);
        first.iter().chain([&self.canary]).chain(others)
    }

    fn all_mut(&mut self) -> impl Iterator<Item = &mut Position> {
        self.positions.iter_mut().chain([&mut self.canary])
    }

    /// How servers are replaced.
    pub const fn policy(&self) -> Policy {
        self.latest.policy
    }

    /// Handles an event of a server. Returns whether it is news.
    pub fn on(&mut self, now: Moment, id: ServerId, event: Event, out: &mut Vec<Action>) -> bool {
        let gives_up = matches!(event, Event::Failed | Event::Hung) && self.is_only_attempt(id);
        if event == Event::Works {
            self.offer_to_sleeping_pool(id);
        }
        let is_news = self.position_mut(id).on(now, id, event, out);
        self.orders.has_worked |= is_news && event == Event::Works;
        if gives_up {
            self.attempts = Attempts::GivenUp;
            self.end_servers(now, out);
        }
        match event {
            Event::Works => self.latest.has_worked |= is_news && self.renewed_as(id).is_some(),
            Event::Succeeded => self.is_failing = false,
            Event::Failed => self.templates.forget(id),
            _ => {}
        }
        let is_tried = self.trial.is_some() && self.renewed_as(id).is_some();
        if is_tried && event == Event::Succeeded {
            self.pass_trial(now, out);
        }
        if let Some(trial) = self.trial.as_mut().filter(|_| is_tried) {
            trial.on(event, is_news);
        }
        if self.trial.is_some() || is_tried || matches!(event, Event::Works | Event::Failed) {
            self.go_on_renewing(now, out);
        }
        is_news || gives_up
    }

    /// No new Hit needs a server. The running Hits finish. Hits that wait for a starting server still get it.
    pub fn drain(&mut self, now: Moment, out: &mut Vec<Action>) {
        self.renewed.clear();
        (self.fallback, self.templates.wanted) = (None, None);
        self.all_mut().for_each(|position| position.drain(now, out));
    }

    /// Each server ends after its last Hit.
    pub fn leave(&mut self, now: Moment, out: &mut Vec<Action>) {
        (self.fallback, self.templates.wanted, self.is_failing) = (None, None, false);
        self.end_servers(now, out);
    }

    fn end_servers(&mut self, now: Moment, out: &mut Vec<Action>) {
        self.renewed.clear();
        self.all_mut().for_each(|position| position.leave(now, out));
    }

    /// So many Hits are over, and still run in the server at an address. Each keeps its place.
    pub fn set_stuck(&mut self, hits: u32) {
        self.positions[0].stuck = hits;
    }

    /// From now on, each server has at most this time between SIGTERM and SIGKILL.
    pub fn hurry(&mut self, now: Moment, grace: Duration) {
        self.all_mut().for_each(|position| position.hurry(now, grace));
    }

    /// The least busy server that has a place for a Hit. `left`: the server that this Hit leaves, if it has had one.
    pub fn vacant(&self, left: Option<ServerId>) -> Option<ServerId> {
        // Above the minimum, the first positions get all Hits that they can take, so that the others can sleep.
        let shared = self.minimum().saturating_sub(1);
        let all = self.positions.iter().enumerate().chain([(0, &self.canary)]);
        let all = all.filter_map(|(index, position)| position.vacant(left, index.saturating_sub(shared)));
        all.min_by(|(a, _), (b, _)| a.cmp(b)).map(|(_, id)| id)
    }

    /// A Hit begins on the [vacant](Self::vacant) server, which this returns.
    pub fn claim(&mut self, now: Moment, left: Option<ServerId>, out: &mut Vec<Action>) -> Option<ServerId> {
        let id = self.vacant(left)?;
        let is_kept = self.renewed_as(id).is_none()
            && self
                .trial
                .is_some_and(|trial| trial.suspends_max_hits(self.position(id).policy()));
        self.position_mut(id).claim(now, id, is_kept, out);
        if let (Some(_), Some(trial)) = (self.renewed_as(id), &mut self.trial) {
            trial.on_hit(now + self.latest.policy.grace);
            self.go_on_renewing(now, out);
        }
        Some(id)
    }

    /// A broadcast begins. Returns the servers that must answer it: all that have started. If their last Hit ends, they
    /// stay until the [end](Event::BroadcastEnded) of the broadcast.
    pub fn begin_broadcast(&mut self) -> Vec<ServerId> {
        self.all_mut().flat_map(Position::begin_broadcast).collect()
    }

    /// A server that takes Hits.
    pub fn current(&self) -> Option<ServerId> {
        self.all().find_map(Position::current)
    }

    /// How many Hits the servers can have at a time.
    pub fn places(&self) -> u32 {
        self.all().map(Position::places).sum()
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
        self.all().flat_map(Position::summaries)
    }

    /// Does what is due. An early or repeated call changes nothing. With templates, call this after each event that starts or ends a
    /// process.
    pub fn on_tick(&mut self, now: Moment, out: &mut Vec<Action>) {
        self.follow_demand(now, out);
        self.go_on_renewing(now, out);
        let earlier = out.len();
        self.all_mut().for_each(|position| position.on_tick(now, out));
        // A server may just have begun to serve, which gives the next position its turn.
        if self.renewed.contains(&None) {
            self.go_on_renewing(now, out);
        }
        self.queue_copies(&out[earlier..]);
        self.turn_templates(now, out);
    }

    /// When to call [`on_tick`](Self::on_tick) at the latest.
    pub fn next_deadline(&self) -> Option<Moment> {
        let deadlines = self.all().filter_map(Position::next_deadline);
        deadlines
            .chain(self.orders.look_at)
            .chain(self.templates.next_deadline())
            .min()
    }

    /// Whether no server and no template is left.
    pub fn is_empty(&self) -> bool {
        self.all().all(Position::is_empty) && self.templates.is_empty()
    }
}

#[cfg(test)]
mod tests;
