//! One position in a fleet: its current server, that server's successor, and old servers that are finishing their Hits.
//! Pure.
//!
//! Each [`Event`] leads to some *steps*. This table says what a step does to a server. *Actions* are for the caller.
//!
//! | state | `Due` | `Works` | `Begun` | `Replied` | `Silent` | `Failed` | `Replaced` | `Idle` |
//! |---|---|---|---|---|---|---|---|---|
//! | `Waiting` for its start | *start* → `Starting` | | | | | | removed | |
//! | `Starting`, not known to work | | `Resting`, `Trying` or `Serving` | | | | *refuse* → `Waiting` | *stop* → `Stopping` | |
//! | `Resting`, gets no Hit for a while | `Trying` | | | `Serving` | | *refuse* → `Waiting` | `Finishing` | |
//! | `Trying`, gets the next Hit | | | `Resting` | `Serving` | | *refuse* → `Waiting` | `Finishing` | |
//! | `Serving` all new Hits | | | | | `Resting` | *refuse* → `Waiting` | `Finishing` | |
//! | `Finishing` its last Hits | *stop* → `Stopping` | | | | | removed | | *stop* → `Stopping` |
//! | `Stopping`, was asked to exit | *kill* | | | | | removed | | |
//!
//! `Overdue` *aborts* any running server, which moves to `Stopping`. `WornOut` is like `Replaced`, but without a time
//! limit.
//!
//! Seven rules connect the servers:
//!
//! 1. SIGHUP, `--max-hits`, `--max-memory` and a hang each add a server, which replaces any that are not serving yet.
//! 2. Once the new server is serving, it replaces all older ones. Until then, the old server receives new Hits unless
//!    it hangs.
//! 3. After a hang, the new server must prove itself with one reply. Until then it receives one Hit per grace period,
//!    because only a reply shows that a server is not hung, and some replies take hours. A new version must pass its
//!    [`Trial`].
//! 4. With `--stop-first`, a new server replaces all older ones immediately, and starts once they have exited.
//! 5. A server has a place for each slot. If a Hit is over and the server has not ended it, the Hit keeps its place.
//! 6. A process that [belongs to its Hit](Policy::belongs_to_hit) receives no Hits once it is worn out, and a request
//!    that crashes it causes no pause. Its successor therefore starts early and rests as a *spare*, for at most the
//!    grace period. With `--stop-first`, the positions' first processes are staggered instead: each receives a
//!    different share of the usual number of Hits.
//! 7. A [restart](super::Fleet::restart) replaces all servers before the new one starts, so no Hit gets the old
//!    version.

#[cfg(test)]
mod invariants;
mod sleep;
mod track_record;
mod version;
mod wakefulness;

use std::collections::BTreeMap;
use std::time::Duration;

pub(super) use self::track_record::Obstacle;
use self::track_record::{Parting, TrackRecord};
pub(super) use self::version::ScopedTrial;
use self::wakefulness::Wakefulness;
use super::trial::Trial;
use super::{Action, Event, Policy, ServerId, Summary};
use crate::protocol::Moment;
use crate::protocol::message::ProcessState;

/// A server that exits after serving for this long, or after replying to this many Hits, restarts immediately. A server
/// that crashes on every other Hit does not meet these limits and has to wait. A new version must also survive this
/// long before it receives its first Hit.
const STEADY_AFTER: Duration = Duration::from_secs(1);
pub(super) const STEADY_REPLIES: u32 = 10;

/// How often to check whether a debugger has detached from a server that is due to be stopped.
const DEBUGGED_PAUSE: Duration = Duration::from_secs(1);

/// How long an aborted server has to print its stack and start writing its core file.
const ABORTED_FOR: Duration = Duration::from_millis(100);

/// How many times the rate of Hits is measured during a process's lifetime.
const PACES: u32 = 8;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum State {
    Waiting {
        start_at: Moment,
    },
    #[default]
    Starting,
    Resting {
        until: Moment,
    },
    Trying,
    Serving {
        since: Moment,
    },
    Finishing {
        stop_at: Option<Moment>,
    },
    Stopping {
        kill_at: Option<Moment>,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    /// The current state's deadline has passed.
    Due,
    Works,
    /// A Hit has begun.
    Begun,
    Replied,
    Silent,
    Failed,
    /// The server no longer receives new Hits.
    Replaced,
    /// The last Hit of the server has ended.
    Idle,
    Overdue,
    /// The process receives no further Hits. Its open ones have no time limit, even with `--stop-first`.
    WornOut,
}

#[derive(Clone, Copy, Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
struct Server {
    state: State,
    /// The number of the version that it runs.
    version: u64,
    /// Whether the process is forked from that version's template.
    is_copy: bool,
    /// Number of Hits since the last start.
    begun: u32,
    /// Number of open Hits.
    open: u32,
    /// The number of Hits that are over but that the process is still running.
    unended: u32,
    /// Number of broadcasts that it must still answer.
    broadcasts: u32,
    /// Number of Hits to which it has replied since its last start.
    replied: u32,
    /// Whether it has begun a request since its last start.
    has_run: bool,
    /// Whether its process has announced a crash since its last start.
    has_crashed: bool,
    /// Whether this server is a spare, which waits until its predecessor is worn out.
    is_spare: bool,
    /// When the server started, or when the pace was last measured.
    since: Moment,
}

impl Server {
    /// Whether the server has worked for long enough that its exit resets the position's count of failures.
    fn is_steady(&self, now: Moment) -> bool {
        let has_lasted = matches!(self.state, State::Serving { since } if now.since(since) >= STEADY_AFTER);
        has_lasted || self.replied >= STEADY_REPLIES
    }

    /// Whether this server gets the next Hit, unless a newer server takes precedence.
    const fn takes_hits(&self) -> bool {
        matches!(self.state, State::Serving { .. } | State::Trying)
    }

    /// Leaves it to the trial alone when this server gets its next Hit.
    const fn end_rest(&mut self, now: Moment) {
        if let State::Resting { until } = &mut self.state {
            *until = now;
        }
    }

    /// An edit has just added this server, which must wait until the files have settled.
    const fn on_restart(&mut self, start_at: Moment) {
        self.state = State::Waiting { start_at };
    }

    /// The trial that applies to this server has changed or ended. A rest that is due at once makes the next tick
    /// decide again whether the server gets a Hit.
    fn on_trial_changed(&mut self, now: Moment, has_passed: bool) {
        if self.state == State::Trying || (has_passed && matches!(self.state, State::Resting { .. })) {
            self.state = State::Resting { until: now };
        }
    }
}

/// The servers of a position. There are none before the first renewal.
#[derive(Debug, Default)]
pub struct Position {
    servers: BTreeMap<ServerId, Server>,
    newest: ServerId,
    /// The difference between the ids of a server and its successor.
    stride: u64,
    /// A copy of the fleet's trial. Only `version.rs` changes it, where it also adjusts the servers to the change.
    scoped_trial: Option<ScopedTrial>,
    /// The version number and policy for the next server. Both change with each renewal, and when the position begins
    /// to run a fallback. [`hurry`](Self::hurry) also changes the grace.
    version: u64,
    policy: Policy,
    pub(super) record: TrackRecord,
    pub(super) wakefulness: Wakefulness,
    /// See [`Fleet::set_stuck`](super::Fleet::set_stuck).
    pub(super) stuck: u32,
    /// How long the last start took, and the interval between Hits.
    start_time: Duration,
    pace: Option<Duration>,
}

impl Position {
    /// The position with this index among `count`.
    pub(super) fn new(index: u64, count: u64) -> Self {
        Self {
            newest: index,
            stride: count,
            ..Self::default()
        }
    }

    /// Handles an event. Returns whether it is news.
    pub(super) fn on(&mut self, now: Moment, id: ServerId, event: Event, out: &mut Vec<Action>) -> bool {
        self.note_obstacle(now, id, event);
        let is_in_use = self.is_in_use(id);
        let has_started = self.has_started(id);
        let is_sure = self.is_sure();
        let policy = self.policy;
        let is_newest = self.wakefulness.is_wanted() && id == self.newest;
        let is_tried = self.trial_of(id).is_some();
        let is_merely_untested = !self.record.has_doubt() && self.trial_of(id).is_some_and(Trial::is_spotless);
        let Some(server) = self.servers.get_mut(&id) else {
            return false;
        };
        match event {
            Event::Works if server.state == State::Starting => {
                self.start_time = now.since(server.since);
                self.wakefulness.on_server_free(now, policy.shrinking);
                self.step(now, id, Step::Works, out);
            }
            Event::Replied => {
                server.replied = server.replied.saturating_add(1);
                server.has_run = true;
                if self.trial_of(id).is_none() {
                    self.on(now, id, Event::Succeeded, out);
                }
            }
            Event::Succeeded => {
                // With `--max-hits 1`, the server was replaced when this Hit began.
                self.record.on_proof(id);
                self.step(now, id, Step::Replied, out);
            }
            // The worker may or may not have noticed the process's exit yet.
            Event::LostRequest | Event::KilledRequest if policy.belongs_to_hit && is_sure => match &mut server.state {
                State::Waiting { start_at } => {
                    *start_at = now;
                    self.record.on_crash_excused();
                }
                State::Starting => self.record.on_crash_excused(),
                _ => server.has_run = true,
            },
            Event::LostRequest | Event::KilledRequest => {}
            Event::Skipped { .. } if is_merely_untested => server.end_rest(now),
            Event::Inconclusive if is_tried => server.end_rest(now),
            Event::Released => {
                server.open -= 1;
                self.wakefulness.on_server_free(now, policy.shrinking);
                self.stop_if_idle(now, id, out);
            }
            Event::BroadcastEnded => {
                server.broadcasts -= 1;
                self.stop_if_idle(now, id, out);
            }
            Event::PlaceKept => server.unended += 1,
            Event::PlaceFreed => server.unended = server.unended.saturating_sub(1),
            Event::Crashed if has_started && server.state != State::Starting => {
                return !std::mem::replace(&mut server.has_crashed, true);
            }
            Event::Failed => return self.on_failed(now, id, out),
            Event::Hung if is_in_use => {
                self.record.on_hung(server.replied > 0);
                if is_newest {
                    self.record.on_newest_hung(id);
                    self.add(now, out);
                }
                self.step(now, id, Step::Replaced, out);
            }
            Event::Silent if self.wakefulness.is_wanted() && is_in_use && is_sure => {
                self.record.on_silent(id);
                self.step(now, id, Step::Silent, out);
            }
            Event::StuckHit => return self.replace(now, id, Parting::Ordinary, out),
            Event::Held if !policy.stops_first => return self.replace(now, id, Parting::Ordinary, out),
            Event::Debugged => {
                let stop_at = Some(now + DEBUGGED_PAUSE);
                server.state = State::Finishing { stop_at };
            }
            Event::Overdue if has_started => {
                self.step(now, id, Step::Overdue, out);
                self.replace(now, id, Parting::Ordinary, out);
            }
            // If a process is too large before its first Hit, its successor would be too large as well.
            Event::WornOut if server.begun > 0 && self.wakefulness.is_wanted() && is_in_use => {
                if policy.belongs_to_hit {
                    self.step(now, id, Step::WornOut, out);
                }
                return self.replace(now, id, Parting::Ordinary, out) || policy.belongs_to_hit;
            }
            Event::Retired | Event::Outdated if is_in_use => {
                let parting = if server.begun > 0 || event == Event::Outdated {
                    Parting::Ordinary
                } else {
                    Parting::RetiredUnused
                };
                self.step(now, id, Step::WornOut, out);
                self.replace(now, id, parting, out);
            }
            _ => return false,
        }
        true
    }

    /// Returns whether the server failed so soon that the next start must wait.
    fn on_failed(&mut self, now: Moment, id: ServerId, out: &mut Vec<Action>) -> bool {
        self.step(now, id, Step::Failed, out);
        self.servers.get(&id).is_some_and(|server| {
            // The process may have begun a request without its slot having noticed yet.
            let may_be_excused = self.policy.belongs_to_hit && server.open > 0 && self.record.failures() == 1;
            matches!(server.state, State::Waiting { start_at } if start_at > now) && !may_be_excused
        })
    }

    /// Adds a successor, unless one exists already. Returns whether it added one.
    fn replace(&mut self, now: Moment, id: ServerId, parting: Parting, out: &mut Vec<Action>) -> bool {
        let is_new = self.wakefulness.is_wanted() && id == self.newest;
        if is_new {
            self.record.on_successor_needed(parting);
            self.add(now, out);
        }
        is_new
    }

    /// Whether the next server is trusted without first having to reply.
    const fn is_sure(&self) -> bool {
        self.scoped_trial.is_none() && !self.record.has_doubt()
    }

    fn trial_of(&self, id: ServerId) -> Option<Trial> {
        let ScopedTrial { first, trial } = self.scoped_trial?;
        (id >= first).then_some(trial)
    }

    /// Changes a server's state according to the table at the top of this file.
    #[expect(clippy::match_same_arms, reason = "the arms are in the order of the table")]
    fn step(&mut self, now: Moment, id: ServerId, step: Step, out: &mut Vec<Action>) {
        use State::{Finishing, Resting, Serving, Starting, Stopping, Trying, Waiting};
        use Step::{Begun, Due, Failed, Idle, Overdue, Replaced, Replied, Silent, Works, WornOut};
        let Some(mut server) = self.servers.get(&id).copied() else {
            return;
        };
        let Policy { grace, stops_first, .. } = self.policy;
        let stopping = Stopping {
            kill_at: Some(now + grace),
        };
        let stop_at = stops_first.then(|| now + grace);
        let (next, action) = match (server.state, step) {
            (Waiting { .. }, Due) => (Some(Starting), Some(Action::Start(id))),
            (Waiting { .. }, Replaced) => (None, None),
            (Starting, Works) if server.is_spare && self.current().is_some() => {
                (Some(Resting { until: now + grace }), None)
            }
            (Starting, Works) => (Some(self.after_start(now, id)), None),
            (Resting { .. }, Due) if !self.is_sure() => (Some(Trying), None),
            (Resting { .. }, Due) | (Resting { .. } | Trying, Replied) => (Some(Serving { since: now }), None),
            (Trying, Begun) | (Serving { .. }, Silent) => (Some(Resting { until: now + grace }), None),
            (Starting | Resting { .. } | Trying, Failed) => (Some(self.waiting(now, false)), Some(Action::Refuse(id))),
            (Starting, Replaced) => (Some(stopping), Some(Action::Stop(id))),
            (Serving { .. }, Failed) => {
                let is_fault_of_hit = self.policy.belongs_to_hit && server.has_run;
                let next = self.waiting(now, is_fault_of_hit || server.is_steady(now));
                (Some(next), Some(Action::Refuse(id)))
            }
            (Resting { .. } | Trying | Serving { .. }, Replaced) => (Some(Finishing { stop_at }), None),
            (Resting { .. } | Trying | Serving { .. }, WornOut) => (Some(Finishing { stop_at: None }), None),
            (Finishing { .. }, Due | Idle) => (Some(stopping), Some(Action::Stop(id))),
            (Stopping { .. }, Due) => (Some(Stopping { kill_at: None }), Some(Action::Kill(id))),
            (Finishing { .. } | Stopping { .. }, Failed) => (None, None),
            (Starting | Resting { .. } | Trying | Serving { .. } | Finishing { .. }, Overdue) => {
                let kill_at = Some(now + ABORTED_FOR);
                (Some(Stopping { kill_at }), Some(Action::Abort(id)))
            }
            _ => return,
        };
        out.extend(action);
        let Some(next) = next else {
            self.servers.remove(&id);
            return out.push(Action::Remove(id));
        };
        if next == Starting {
            server.begun = 0;
            server.replied = 0;
            server.unended = 0;
            server.has_run = false;
            server.has_crashed = false;
            server.since = now;
        }
        server.is_spare &=
            matches!(next, Waiting { .. } | Starting) || (step == Works && matches!(next, Resting { .. }));
        server.state = next;
        self.servers.insert(id, server);
        if server.takes_hits() {
            self.wakefulness.on_server_takes_hits(now);
        }
        match next {
            Serving { .. } => {
                self.record.on_proof(id);
                self.replace_older(now, id, out);
            }
            Waiting { .. } if !self.wakefulness.is_wanted() => self.step(now, id, Replaced, out),
            Finishing { .. } => self.stop_if_idle(now, id, out),
            _ => {}
        }
    }

    /// The state that a server enters once it accepts connections.
    fn after_start(&self, now: Moment, id: ServerId) -> State {
        let is_doubted = self.record.doubts(id);
        let has_fallback = self.trial_of(id).is_some_and(|trial| trial.old().is_fallback());
        match self.trial_of(id) {
            None if !is_doubted => State::Serving { since: now },
            _ if self.current().is_some() || (has_fallback && !self.wakefulness.is_waking()) => State::Resting {
                until: now + STEADY_AFTER,
            },
            None => State::Trying,
            Some(_) => State::Resting { until: now },
        }
    }

    /// Returns the state in which a failed server waits for its restart. `was_steady` means that it had worked for some
    /// time.
    fn waiting(&mut self, now: Moment, was_steady: bool) -> State {
        self.record.on_failed(was_steady);
        let start_at = now + self.record.pause();
        State::Waiting { start_at }
    }

    fn replace_older(&mut self, now: Moment, than: ServerId, out: &mut Vec<Action>) {
        for id in self.ids(|id, _| id < than) {
            self.step(now, id, Step::Replaced, out);
        }
    }

    fn ids(&self, is_wanted: impl Fn(ServerId, State) -> bool) -> Vec<ServerId> {
        let all = self.servers.iter().filter(|(id, server)| is_wanted(**id, server.state));
        all.map(|(id, _)| *id).collect()
    }

    /// Adds a server after the current pause.
    fn add(&mut self, now: Moment, out: &mut Vec<Action>) {
        let all = self.policy.stops_first;
        for id in self.ids(|_, state| all || !matches!(state, State::Serving { .. })) {
            self.step(now, id, Step::Replaced, out);
        }
        let server = Server {
            state: State::Waiting {
                start_at: now + self.record.pause(),
            },
            version: self.version,
            is_copy: self.policy.preload.is_some(),
            ..Server::default()
        };
        let id = self.issue_id();
        self.servers.insert(id, server);
    }

    /// Uses up the next id, for a new server or for a renewal while the position sleeps.
    const fn issue_id(&mut self) -> ServerId {
        self.newest += self.stride;
        self.newest
    }

    /// Stops providing servers for new Hits. Running Hits finish, and Hits that are waiting for a starting server still
    /// get it.
    pub(super) fn drain(&mut self, now: Moment, out: &mut Vec<Action>) {
        self.wakefulness.on_dismissed();
        for id in self.ids(|_, state| !matches!(state, State::Serving { .. })) {
            let has_hits = self.servers.get(&id).is_some_and(|server| server.open > 0);
            if !(has_hits && self.is_starting(id)) {
                self.step(now, id, Step::Replaced, out);
            }
        }
    }

    /// Stops each server after its last Hit.
    pub(super) fn leave(&mut self, now: Moment, out: &mut Vec<Action>) {
        self.wakefulness.on_dismissed();
        self.replace_older(now, ServerId::MAX, out);
    }

    pub(super) fn hurry(&mut self, now: Moment, grace: Duration) {
        self.policy.grace = grace;
        for server in self.servers.values_mut() {
            if let State::Stopping { kill_at: Some(at) } = &mut server.state {
                *at = (*at).min(now + grace);
            }
        }
    }

    /// Begins a Hit on this server. If `keeps_place` is set, `--max-hits` does not apply.
    pub(super) fn claim(&mut self, now: Moment, id: ServerId, keeps_place: bool, out: &mut Vec<Action>) {
        let policy = self.policy;
        let hits_max = self.hits_max(id);
        let Some(server) = self.servers.get_mut(&id) else {
            return;
        };
        server.begun = server.begun.saturating_add(1);
        server.open += 1;
        self.wakefulness.on_hit_begun(now);
        let left = hits_max.saturating_sub(server.begun);
        let measured = (hits_max / PACES).max(1);
        if (server.begun - 1) % measured == 0 {
            let span = now.since(std::mem::replace(&mut server.since, now));
            self.pace = (server.begun > 1).then(|| span / measured).or(self.pace);
        }
        let ends_soon = self
            .pace
            .is_some_and(|pace| pace.saturating_mul(left) <= self.start_time);
        let is_limited = policy.max_hits.is_some() && !keeps_place;
        if is_limited && left == 0 {
            self.on(now, id, Event::WornOut, out);
        } else if is_limited
            && ends_soon
            && policy.belongs_to_hit
            && !policy.stops_first
            && self.is_sure()
            && self.replace(now, id, Parting::Ordinary, out)
        {
            self.servers.entry(self.newest).or_default().is_spare = true;
        }
        self.step(now, id, Step::Begun, out);
    }

    /// The maximum number of Hits for this server.
    fn hits_max(&self, id: ServerId) -> u32 {
        let most = self.policy.max_hits.unwrap_or(u32::MAX);
        let is_first = self.policy.stops_first && id < 2 * self.stride;
        let share = if is_first { id % self.stride + 1 } else { self.stride };
        (u64::from(most) * share).div_ceil(self.stride) as u32
    }

    /// Begins a broadcast and returns the servers that must answer it.
    pub(super) fn begin_broadcast(&mut self) -> Vec<ServerId> {
        let mut ids = self.ids(|_, _| true);
        ids.retain(|id| self.has_started(*id));
        for id in &ids {
            self.servers.entry(*id).and_modify(|server| server.broadcasts += 1);
        }
        ids
    }

    /// Whether a server has started and was not asked to exit.
    pub fn has_started(&self, id: ServerId) -> bool {
        let state = self.servers.get(&id).map(|server| server.state);
        !matches!(state, None | Some(State::Waiting { .. } | State::Stopping { .. }))
    }

    fn stop_if_idle(&mut self, now: Moment, id: ServerId, out: &mut Vec<Action>) {
        let server = self.servers.get(&id);
        if server.is_some_and(|server| server.open == 0 && server.broadcasts == 0) {
            self.step(now, id, Step::Idle, out);
        }
    }

    /// Whether Hits that have lost their server may get another one.
    pub(super) fn may_serve(&self) -> bool {
        self.wakefulness.is_wanted() || self.servers.keys().any(|id| self.is_in_use(*id))
    }

    /// Whether the newest server gets all new Hits.
    pub fn is_settled(&self) -> bool {
        let newest = self.servers.get(&self.newest);
        newest.is_some_and(|server| matches!(server.state, State::Serving { .. }))
    }

    /// The newest server, if it accepts connections but is still waiting for the first Hit with which to prove itself.
    pub fn untried(&self) -> Option<ServerId> {
        let newest = self.servers.get(&self.newest);
        let is_untried = newest.is_some_and(|server| server.state == State::Trying && server.begun == 0);
        is_untried.then_some(self.newest)
    }

    /// Whether the last server hung and no newer one has replied since.
    pub const fn has_hung(&self) -> bool {
        self.record.has_doubt()
    }

    /// Whether a server was started but is not yet known to work.
    pub fn is_starting(&self, id: ServerId) -> bool {
        self.servers
            .get(&id)
            .is_some_and(|server| server.state == State::Starting)
    }

    /// Whether a server has started and was not replaced.
    pub fn is_in_use(&self, id: ServerId) -> bool {
        use State::{Resting, Serving, Starting, Trying};
        let state = self.servers.get(&id).map(|server| server.state);
        matches!(state, Some(Starting | Resting { .. } | Trying | Serving { .. }))
    }

    /// The server that gets the next Hit.
    pub fn current(&self) -> Option<ServerId> {
        let mut newest_first = self.servers.iter().rev();
        newest_first.find(|(_, server)| server.takes_hits()).map(|(id, _)| *id)
    }

    /// The current server, if it has room for the Hit, together with a rank (lower is better). If the Hit is moving,
    /// `left` is the server that it is moving away from. In the rank, `order` takes precedence over load.
    pub(super) fn vacant(&self, left: Option<ServerId>, order: usize) -> Option<(impl Ord + use<>, ServerId)> {
        let id = self.current()?;
        let server = self.servers.get(&id).filter(|server| !server.has_crashed)?;
        let taken = (server.open + server.unended + self.stuck).saturating_sub(u32::from(left == Some(id)));
        // A server on trial ranks first, because the other positions are waiting for the trial's result.
        (taken < self.policy.slots).then_some(((server.state != State::Trying, order, taken, self.open_hits()), id))
    }

    /// The number of open Hits on all of this position's servers.
    pub(super) fn open_hits(&self) -> u32 {
        self.servers.values().map(|server| server.open).sum()
    }

    /// How many concurrent Hits the current server can handle.
    pub(super) fn places(&self) -> u32 {
        let current = self.current().and_then(|id| self.servers.get(&id));
        current.filter(|server| !server.has_crashed).map_or(0, |server| {
            self.policy.slots.saturating_sub(server.unended + self.stuck)
        })
    }

    /// Whether the next process is dedicated to one Hit and runs a program that has already worked here and has neither
    /// failed nor changed since.
    pub const fn is_trusted(&self) -> bool {
        self.policy.belongs_to_hit && self.record.has_served() && self.is_sure() && self.record.failures() == 0
    }

    /// Describes its servers, the oldest one first.
    pub(super) fn summaries(&self) -> impl Iterator<Item = Summary> {
        self.servers.iter().map(|(id, server)| Summary {
            id: *id,
            version: server.version,
            state: match server.state {
                State::Waiting { .. } => ProcessState::Waiting,
                State::Starting => ProcessState::Starting,
                State::Resting { .. } if server.is_spare => ProcessState::Starting,
                State::Resting { .. } | State::Trying => ProcessState::OnTrial,
                State::Serving { .. } => ProcessState::Serving,
                State::Finishing { .. } => ProcessState::Finishing,
                State::Stopping { .. } => ProcessState::Stopping,
            },
            open: server.open + server.unended,
            begun: server.begun,
        })
    }

    /// Whether any other server takes Hits.
    pub fn serves_without(&self, id: ServerId) -> bool {
        self.servers
            .iter()
            .any(|(other, server)| *other != id && server.takes_hits())
    }

    /// Runs whatever is due. An early or repeated call changes nothing.
    pub(super) fn on_tick(&mut self, now: Moment, out: &mut Vec<Action>) {
        for id in self.servers.keys().copied().collect::<Vec<_>>() {
            if self.deadline(id).is_some_and(|at| at <= now) {
                self.step(now, id, Step::Due, out);
            }
        }
    }

    /// When to call [`on_tick`](Self::on_tick) at the latest.
    pub(super) fn next_deadline(&self) -> Option<Moment> {
        self.servers.keys().filter_map(|id| self.deadline(*id)).min()
    }

    fn deadline(&self, id: ServerId) -> Option<Moment> {
        let server = self.servers.get(&id)?;
        // A refused version is neither restarted nor given Hits.
        let next_hit_at = self.trial_of(id).map_or(Some(Moment::ZERO), Trial::next_hit_at);
        match server.state {
            State::Waiting { .. } if self.policy.stops_first && self.servers.len() > 1 => None,
            State::Waiting { start_at } => next_hit_at.and(Some(start_at)),
            State::Resting { .. } if server.is_spare && self.current().is_none() => Some(Moment::ZERO),
            State::Resting { until } => next_hit_at.map(|at| at.max(until)),
            State::Finishing { stop_at } => stop_at,
            State::Stopping { kill_at } => kill_at,
            State::Starting | State::Trying | State::Serving { .. } => None,
        }
    }

    /// Whether no server is left.
    pub(super) fn is_empty(&self) -> bool {
        self.servers.is_empty()
    }
}
