//! Decides when a worker's servers start and stop, and which of them receives new Hits. Pure.
//!
//! A server is a process that the worker starts, or an address that it connects to. The fleet has one *position* for
//! each of `--processes`. This file chooses among the positions.
//!
//! | module | decides |
//! |---|---|
//! | `position` | how one position replaces its server |
//! | `versions` | which version each position runs |
//! | `rollout` | how far the latest version has got |
//! | `interfaces` | whether a new version would break its callers |
//! | `trial` | how many Hits a new version gets |
//! | `proof` | when one of these Hits passes the trial |
//! | `suspects` | which methods must return before the trial passes |
//! | `verdict` | whether a version is refused, and what messages say about it |
//! | `templates` | when the templates of `--preload` load, fork and end |
//! | `programs` | when a kept program starts instead of the installed file |
//! | `demand` | when positions sleep and wake (`--min-processes`) |
//! | `idle_check` | when to look for positions that may sleep |

mod demand;
mod idle_check;
mod interfaces;
#[cfg(test)]
mod invariants;
mod position;
mod programs;
mod proof;
mod rollout;
mod suspects;
mod templates;
mod trial;
mod verdict;
mod versions;

use std::time::Duration;

use self::demand::DemandState;
pub use self::demand::Shrinking;
use self::idle_check::IdleCheck;
pub use self::interfaces::{Comparison, Difference, Interface};
pub use self::position::Position;
pub use self::programs::KeptVersion;
pub use self::proof::{HitEvent, Proof};
use self::proof::{PASS_AFTER, PASS_SOON_AFTER};
use self::rollout::{Rollout, Version};
pub use self::suspects::Retest;
use self::templates::Templates;
pub use self::templates::{Loss, Preload, TemplateAction, TemplateId};
use self::trial::{OldVersion, Trial};
pub use self::verdict::VersionStatus;
use crate::protocol::Moment;
use crate::protocol::message::ProcessState;
use crate::protocol::mutation::{Bug, is_planted};

/// Identifies one of a worker's servers. Within a position, newer servers have higher ids. A server that restarts after
/// a failure keeps its id.
pub type ServerId = u64;

/// An action for the caller.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// Start the server, and find out whether it works. With `--preload`, a [`TemplateAction`] provides its process
    /// later.
    Start(ServerId),
    /// End the Hits whose connections the server has not accepted. They have not begun.
    Refuse(ServerId),
    /// Ask the server to exit.
    Stop(ServerId),
    /// Terminate the server immediately, in a way that lets it dump its stacks.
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
    /// The server accepts connections.
    Works,
    /// The server has been starting for so long that it will probably never finish. It is allowed to keep trying.
    Stalled,
    /// The server began its first reply in a Hit.
    Replied,
    /// A Hit has [shown](Proof) that the server works.
    Succeeded,
    /// A Hit has succeeded, but the trial cannot pass yet. The fleet itself turns `Succeeded` into this event.
    Inconclusive,
    /// A Hit says nothing about the server: it ended while the server was waiting for its caller to send or read, or it
    /// [called no method](Proof::is_skipped). This event precedes `Released`.
    Skipped {
        /// Whether the Hit has caused a `Replied`.
        has_replied: bool,
    },
    /// The server closed a Hit's connection after starting a request.
    LostRequest,
    /// Like `LostRequest`, but zhit killed the server for using too much memory, which may be the visitor's fault.
    KilledRequest,
    /// The server has not ended a request that its caller cancelled, and is about to be replaced for that. The request
    /// may merely be long.
    IgnoredCancel,
    /// The connection of a Hit is closed.
    Released,
    /// A Hit is over but may still be running in the server. This event precedes `Released`.
    PlaceKept,
    /// The server finished a Hit that was over but still occupied a place.
    PlaceFreed,
    /// The server answered a broadcast, or no longer needs to.
    BroadcastEnded,
    /// The process has announced a fatal signal. It gets no further Hit, but `Failed` follows only once it has exited,
    /// so that its successor meets none of its locks. This is news the first time, unless the server is starting.
    Crashed,
    /// The process exited, or the address does not answer. This is news if the server failed so soon that the next
    /// start must wait.
    Failed,
    /// The server is running but unusable, and must be replaced.
    Hung,
    /// A deadline passed, and the server has not replied to any Hit for a whole grace period.
    Silent,
    /// The server left one Hit open but still serves others. It is replaced once its successor works.
    StuckHit,
    /// A debugger has paused the server. The server is replaced once its successor works, unless only one may run at a
    /// time.
    Held,
    /// The server was due to be stopped or killed, but a debugger is attached. It stops after the debugger detaches.
    Debugged,
    /// The server is dedicated to one Hit and did not finish that Hit in time. The server is aborted, and its successor
    /// starts immediately.
    Overdue,
    /// The server has reached its limit of Hits, or has grown too large.
    WornOut,
    /// The server asked to be replaced, and receives no further Hits.
    Retired,
    /// The server has lost a file through no fault of its own, and receives no further Hits.
    Outdated,
}

/// How servers are replaced.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "independent settings")]
pub struct Policy {
    /// The maximum number of concurrent Hits per process.
    pub slots: u32,
    /// How many more Hits all processes could take than the worker has slots, because those do not divide evenly.
    pub surplus: u32,
    /// After this many Hits, a server is replaced.
    pub max_hits: Option<u32>,
    /// The old server ends before the new one starts (`--stop-first`).
    pub stops_first: bool,
    /// A trial is never shortened for the sake of waiting callers (`--full-trial`).
    pub wants_full_trial: bool,
    /// Set if each process has a single slot, so that zhit may kill the process because of that slot's Hit
    /// (`--processes` or `--max-hits 1`).
    pub belongs_to_hit: bool,
    /// The time between SIGTERM and SIGKILL. With `stops_first`, running Hits also have this long to finish before
    /// SIGTERM.
    pub grace: Duration,
    /// Set if the worker serves a Python `zhit.Pool` (`--kept`). Such users pass no flags and write no server, so
    /// messages give different advice.
    pub has_keeper: bool,
    /// If `None`, all positions stay awake.
    pub shrinking: Option<Shrinking>,
    /// If `None`, each server loads the code itself.
    pub preload: Option<Preload>,
}

/// A description of a server, for display.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Summary {
    /// Its id.
    pub id: ServerId,
    /// The number of its version. The first is 1, and each reload or edit adds one.
    pub version: u64,
    /// Its state.
    pub state: ProcessState,
    /// The number of Hits in progress.
    pub open: u32,
    /// Number of Hits since its start.
    pub begun: u32,
}

/// The servers of a worker. There are none before the first [`renew`](Self::renew).
#[derive(Debug)]
pub struct Fleet {
    positions: Vec<Position>,
    /// A stand-in for the first position, in which a new version is tried while all regular positions run the
    /// `fallback`.
    canary: Position,
    rollout: Rollout,
    templates: Templates,
    demand_state: DemandState,
    idle_check: IdleCheck,
    /// Set once any server has worked. Until then, the fleet is still starting and does not sleep.
    has_ever_worked: bool,
}

impl Fleet {
    /// Creates a fleet with the given number of positions, but at least one.
    pub fn new(positions: u32) -> Self {
        let count = u64::from(positions.max(1));
        Self {
            positions: (0..count).map(|index| Position::new(index, count)).collect(),
            canary: Position::canary(count),
            rollout: Rollout::default(),
            templates: Templates::default(),
            demand_state: DemandState::default(),
            idle_check: IdleCheck::default(),
            has_ever_worked: false,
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

    /// All positions and the canary, which follows the first one.
    fn all(&self) -> impl Iterator<Item = &Position> {
        let (first, others) = self.positions.split_at(1);
        first.iter().chain([&self.canary]).chain(others)
    }

    fn all_mut(&mut self) -> impl Iterator<Item = &mut Position> {
        self.positions.iter_mut().chain([&mut self.canary])
    }

    /// How servers are replaced.
    pub const fn policy(&self) -> Policy {
        self.rollout.latest().policy
    }

    /// Whether a server has ever worked.
    pub const fn has_worked(&self) -> bool {
        self.has_ever_worked
    }

    /// Handles an event for a server. Returns whether it is news.
    pub fn on(&mut self, now: Moment, id: ServerId, event: Event, out: &mut Vec<Action>) -> bool {
        let event = if event == Event::Succeeded && self.renewed_as(id).is_some() && !self.rollout.may_pass() {
            Event::Inconclusive
        } else {
            event
        };
        let gives_up = matches!(event, Event::Failed | Event::Hung) && self.is_only_attempt(id);
        if event == Event::Works {
            self.offer_to_sleeping_pool(id);
        }
        let is_news = self.position_mut(id).on(now, id, event, out);
        self.has_ever_worked |= is_news && event == Event::Works;
        if gives_up {
            self.rollout.on_gave_up();
            self.end_servers(now, out);
        }
        match event {
            Event::Works if is_news && self.renewed_as(id).is_some() => self.rollout.on_latest_works(),
            Event::Succeeded | Event::Inconclusive => self.rollout.on_hit_succeeded(),
            Event::Failed => self.templates.forget(id),
            _ => {}
        }
        let is_tried = self.rollout.trial().is_some() && self.renewed_as(id).is_some();
        if is_tried && event == Event::Succeeded {
            self.pass_trial(now, out);
        }
        if is_tried {
            self.rollout.on_latest_event(now, id, event, is_news);
        }
        if self.rollout.trial().is_some() || is_tried || matches!(event, Event::Works | Event::Failed) {
            self.go_on_renewing(now, out);
        }
        is_news || gives_up
    }

    /// Records the last error of a Hit on trial, such as `KeyError in price`, for [`trouble`](Self::trouble). Call
    /// this just before [`Released`](Event::Released).
    pub fn on_hit_error(&mut self, id: ServerId, error: String) {
        if self.renewed_as(id).is_some() {
            self.rollout.on_latest_error(error);
        }
    }

    /// Names the method in which a Hit's server has crashed or hung. Call this just before the event for that.
    pub fn on_fault_in(&mut self, id: ServerId, method: String) {
        if self.renewed_as(id).is_some() {
            self.rollout.on_latest_fault(id, method);
        }
    }

    /// Clears the methods that have [returned](Retest::take_returned) in a Hit. Call this before
    /// [`Succeeded`](Event::Succeeded), and before [`Released`](Event::Released) unless the Hit
    /// [was lost](Proof::is_lost).
    pub fn on_returned(&mut self, id: ServerId, methods: &[String]) {
        if self.renewed_as(id).is_some() {
            self.rollout.on_latest_returned(methods);
        }
    }

    /// The methods that must return before the trial can pass.
    pub fn suspects(&self) -> impl Iterator<Item = &str> {
        self.rollout.suspects().names()
    }

    /// Stops providing servers for new Hits. Running Hits finish, and Hits that are waiting for a starting server still
    /// get it.
    pub fn drain(&mut self, now: Moment, out: &mut Vec<Action>) {
        self.rollout.on_drain();
        self.templates.on_dismissed();
        self.all_mut().for_each(|position| position.drain(now, out));
    }

    /// Stops each server after its last Hit.
    pub fn leave(&mut self, now: Moment, out: &mut Vec<Action>) {
        self.rollout.on_leave();
        self.templates.on_dismissed();
        self.end_servers(now, out);
    }

    fn end_servers(&mut self, now: Moment, out: &mut Vec<Action>) {
        self.all_mut().for_each(|position| position.leave(now, out));
    }

    /// Sets the number of Hits that are over but still running in the server at an address. Each one still occupies a
    /// place.
    pub fn set_stuck(&mut self, hits: u32) {
        self.positions[0].stuck = hits;
    }

    /// Limits the time between SIGTERM and SIGKILL to `grace` for all servers from now on.
    pub fn hurry(&mut self, now: Moment, grace: Duration) {
        self.all_mut().for_each(|position| position.hurry(now, grace));
    }

    /// The least busy server with room for a Hit. If the Hit is moving, `left` is the server that it is moving away
    /// from.
    pub fn vacant(&self, left: Option<ServerId>) -> Option<ServerId> {
        // Beyond the minimum, fill the first positions completely so that the others can sleep.
        let shared = self.minimum().saturating_sub(1);
        let all = self.positions.iter().enumerate().chain([(0, &self.canary)]);
        let all = all.filter_map(|(index, position)| position.vacant(left, index.saturating_sub(shared)));
        all.min_by(|(a, _), (b, _)| a.cmp(b)).map(|(_, id)| id)
    }

    /// Begins a Hit on the [vacant](Self::vacant) server and returns that server.
    pub fn claim(&mut self, now: Moment, left: Option<ServerId>, out: &mut Vec<Action>) -> Option<ServerId> {
        let id = self.vacant(left)?;
        let keeps_place = self.renewed_as(id).is_none()
            && self
                .rollout
                .trial()
                .is_some_and(|trial| trial.suspends_max_hits(self.position(id).policy()));
        self.position_mut(id).claim(now, id, keeps_place, out);
        if self.rollout.trial().is_some() && self.renewed_as(id).is_some() {
            self.rollout.on_latest_claimed(now);
            self.go_on_renewing(now, out);
        }
        Some(id)
    }

    /// Begins a broadcast and returns the servers that must answer it, which are all those that have started. They keep
    /// running until the [end](Event::BroadcastEnded) of the broadcast, even if their last Hit ends earlier.
    pub fn begin_broadcast(&mut self) -> Vec<ServerId> {
        self.all_mut().flat_map(Position::begin_broadcast).collect()
    }

    /// A server that is accepting Hits, if there is one.
    pub fn current(&self) -> Option<ServerId> {
        self.all().find_map(Position::current)
    }

    /// How many concurrent Hits the servers can handle.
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
        let may_wake = |position: &Position| position.is_asleep() && self.rollout.wants_servers();
        self.positions
            .iter()
            .any(|position| position.may_serve() || may_wake(position))
    }

    /// Describes all servers, in the order of their positions.
    pub fn summaries(&self) -> impl Iterator<Item = Summary> {
        self.all().flat_map(Position::summaries)
    }

    /// Runs whatever is due; an early or repeated call changes nothing. With templates, call this after every event
    /// that starts or ends a process.
    pub fn on_tick(&mut self, now: Moment, out: &mut Vec<Action>) {
        self.follow_demand(now, out);
        self.release_sleeping_program();
        self.go_on_renewing(now, out);
        let earlier = out.len();
        self.all_mut().for_each(|position| position.on_tick(now, out));
        // A server may have just begun to serve, in which case the next position may upgrade.
        if self.rollout.renewed().contains(&None) {
            self.go_on_renewing(now, out);
        }
        self.queue_copies(&out[earlier..]);
        self.turn_templates(now, out);
    }

    /// When to call [`on_tick`](Self::on_tick) at the latest.
    pub fn next_deadline(&self) -> Option<Moment> {
        let deadlines = self.all().filter_map(Position::next_deadline);
        deadlines
            .chain(self.idle_check.due_at())
            .chain(self.templates.next_deadline())
            .min()
    }

    /// Whether all servers and templates are gone.
    pub fn is_empty(&self) -> bool {
        self.all().all(Position::is_empty) && self.templates.is_empty()
    }

    /// Whether free slots must wait for the trial: the old servers have retired or are busy, and no template can
    /// replace them. Once none is left, the new version gets all Hits anyway. With `--full-trial`, the user has
    /// accepted the wait, so it doesn't count.
    pub fn is_blocked_by_trial(&self) -> bool {
        if !self.may_shorten_trial() {
            return false;
        }
        let mut all = self.positions.iter().zip(self.rollout.renewed());
        let has_old_room = all.any(|(position, first)| position.has_room_before(first.unwrap_or(ServerId::MAX)));
        !has_old_room && self.has_free_slot()
    }

    /// Whether a trial is running that may pass early, because the old version has only its running servers.
    fn may_shorten_trial(&self) -> bool {
        let trial = self.rollout.trial();
        !self.policy().wants_full_trial && trial.is_some_and(|trial| trial.old() == OldVersion::Servers)
    }

    /// Whether a slot of the worker has no Hit.
    fn has_free_slot(&self) -> bool {
        let policy = self.policy();
        // A position exceeds its places while its old and new servers both have Hits.
        let free = |position: &Position| i64::from(policy.slots) - i64::from(position.open_hits());
        self.positions.iter().map(free).sum::<i64>() > i64::from(policy.surplus)
    }

    /// What a Hit that begins on this server must show.
    pub fn proof_for(&self, id: ServerId) -> Proof {
        let pass_after =
            if self.rollout.trial().is_none() || self.renewed_as(id).is_none() || is_planted(Bug::FirstSuccessPasses) {
                Duration::ZERO
            } else if self.may_shorten_trial() && self.policy().shrinking.is_some() {
                PASS_SOON_AFTER
            } else {
                PASS_AFTER
            };
        let awaits_retest = !pass_after.is_zero() && !self.rollout.suspects().is_empty();
        Proof::passing_after(pass_after, awaits_retest && !is_planted(Bug::StopsBeforeRetest))
    }

    /// The methods whose return a Hit that begins on this server must report.
    pub fn retest_for(&self, id: ServerId) -> Retest {
        self.renewed_as(id)
            .map_or_default(|_| Retest::of(self.rollout.suspects()))
    }
}

#[cfg(test)]
mod tests;
