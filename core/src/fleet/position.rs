//! One position of a fleet: the server that serves there, its successor, and old servers that finish their Hits. Pure.
//!
//! This table says what an event does to a server. *Actions* are for the caller.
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
//! `Overdue` *aborts* each server that runs, which is then `Stopping`. `WornOut` is like `Replaced`, without a time limit.
//!
//! Seven rules connect the servers:
//!
//! 1. SIGHUP, `--max-hits`, `--max-memory` and a hang add a server. It replaces servers that do not serve yet.
//! 2. When it serves, it replaces all older ones. Until then, the old server gets the new Hits, unless it hangs.
//! 3. After a hang, and if a new version is to replace a server that works, one reply must prove that the new server works.
//!    Until then it gets one Hit in each grace: only a reply shows that a server does not hang, and some replies take hours.
//!    While an older version serves, here or in another position, a reply that fails proves nothing.
//! 4. With `--stop-first`, a new server replaces all older ones at once, and starts when they have ended.
//! 5. A process has a place for each slot. If a Hit is over and the process has not ended it, the Hit keeps its place.
//! 6. A process that [belongs to its Hit](Policy::belongs_to_hit) gets no Hit after it is worn out, and a request that crashes it
//!    causes no pause.
//! 7. A [restart](super::Fleet::restart) replaces all servers before the new one starts, so no Hit gets the old version.

use std::collections::BTreeMap;
use std::time::Duration;

use super::{Action, Policy, ServerId, Summary};
use crate::protocol::Moment;
use crate::protocol::message::ProcessState;

/// A server that exits after it has served for this long, or has replied to this many Hits, is started again at once. So a
/// server that crashes on every second page is not. A new version must last for this time before it gets its first Hit.
const STEADY_AFTER: Duration = Duration::from_secs(1);
pub(super) const STEADY_REPLIES: u32 = 10;

/// The pause before the next start after a failure. It doubles with each failure, up to the longest.
const PAUSE_MIN: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(5);

/// How often to check whether a debugger has detached from a server that must end.
const DEBUGGED_PAUSE: Duration = Duration::from_secs(1);

/// Time in which an aborted server can print its stack, and begin its core file.
const ABORTED_FOR: Duration = Duration::from_millis(100);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Waiting { start_at: Moment },
    Starting,
    Resting { until: Moment },
    Trying,
    Serving { since: Moment },
    Finishing { stop_at: Option<Moment> },
    Stopping { kill_at: Option<Moment> },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Event {
    /// The time in its state has come.
    Due,
    /// The server takes connections.
    Works,
    /// A Hit has begun.
    Begun,
    /// The server has replied to a Hit.
    Replied,
    /// A deadline has passed, and the server has replied to no Hit for the grace.
    Silent,
    /// The process has ended, or the address does not answer.
    Failed,
    /// The server gets no new Hits any more.
    Replaced,
    /// The last Hit of the server has ended.
    Idle,
    /// The process belongs to a Hit, and has not ended it in time.
    Overdue,
    /// The process gets no other Hit. Its open ones may take their time, even with `--stop-first`.
    WornOut,
}

#[derive(Clone, Copy, Debug)]
struct Server {
    state: State,
    /// Number of Hits since the last start.
    begun: u32,
    /// Number of open Hits.
    open: u32,
    /// Number of Hits that are over, and that the process has not ended.
    unended: u32,
    /// Number of broadcasts that it must still answer.
    broadcasts: u32,
    /// Number of Hits to which it has replied since its last start.
    replied: u32,
    /// Whether it has begun a request since its last start.
    has_run: bool,
}

impl Server {
    /// Whether its next exit counts as the first one.
    fn is_steady(&self, now: Moment) -> bool {
        let has_lasted = matches!(self.state, State::Serving { since } if now.since(since) >= STEADY_AFTER);
        has_lasted || self.replied >= STEADY_REPLIES
    }

    /// Whether it gets the next Hit, unless a newer one does.
    const fn takes_hits(&self) -> bool {
        matches!(self.state, State::Serving { .. } | State::Trying)
    }
}

/// Why a reply must show that the next server works.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Doubt {
    /// Its program or address may have changed. This matters only if an older server works.
    NewVersion,
    /// The last server has hung.
    Hang,
}

/// The servers of a position. There are none before the first [`renew`](Self::renew).
#[derive(Debug)]
pub(super) struct Position {
    servers: BTreeMap<ServerId, Server>,
    newest: ServerId,
    /// The difference between the ids of a server and its successor.
    stride: u64,
    /// The newest server that has got all new Hits, or has passed its trial.
    served: Option<ServerId>,
    /// Whether an older version serves in any position, and the new one is not proven.
    has_fallback: bool,
    policy: Policy,
    /// Whether new Hits need a server.
    is_wanted: bool,
    /// Number of failures since a server has worked.
    failures: u32,
    /// Holds until this server or a newer one has replied.
    doubt: Option<(Doubt, ServerId)>,
}

impl Position {
    /// The position with this index among `count`.
    pub(super) fn new(index: u64, count: u64) -> Self {
        Self {
            servers: BTreeMap::new(),
            newest: index,
            stride: count,
            served: None,
            has_fallback: false,
            policy: Policy::default(),
            is_wanted: false,
            failures: 0,
            doubt: None,
        }
    }

    /// Changes the state of a server as the table says.
    #[expect(clippy::match_same_arms, reason = "the arms are in the order of the table")]
    fn on(&mut self, now: Moment, id: ServerId, event: Event, out: &mut Vec<Action>) {
        use Event::{Begun, Due, Failed, Idle, Overdue, Replaced, Replied, Silent, Works, WornOut};
        use State::{Finishing, Resting, Serving, Starting, Stopping, Trying, Waiting};
        let Some(mut server) = self.servers.get(&id).copied() else {
            return;
        };
        let Policy { grace, stops_first, .. } = self.policy;
        let stopping = Stopping {
            kill_at: Some(now + grace),
        };
        let stop_at = stops_first.then(|| now + grace);
        let (next, action) = match (server.state, event) {
            (Waiting { .. }, Due) => (Some(Starting), Some(Action::Start(id))),
            (Waiting { .. }, Replaced) => (None, None),
            (Starting, Works) => (Some(self.after_start(now, id)), None),
            (Resting { .. }, Due) if self.doubt.is_some() => (Some(Trying), None),
            (Resting { .. }, Due) | (Resting { .. } | Trying, Replied) => (Some(Serving { since: now }), None),
            (Trying, Begun) | (Serving { .. }, Silent) => (Some(Resting { until: now + grace }), None),
            (Starting | Resting { .. } | Trying, Failed) => (Some(self.waiting(now, false)), Some(Action::Refuse(id))),
            (Starting, Replaced) => (Some(stopping), Some(Action::Stop(id))),
            (Serving { .. }, Failed) => {
                let is_fault_of_page = self.policy.belongs_to_hit && server.has_run;
                let next = self.waiting(now, is_fault_of_page || server.is_steady(now));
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
            (server.begun, server.replied, server.unended, server.has_run) = (0, 0, 0, false);
        }
        server.state = next;
        self.servers.insert(id, server);
        match next {
            Serving { .. } => {
                self.served = self.served.max(Some(id));
                self.doubt.take_if(|(_, first)| id >= *first);
                self.replace_older(now, id, out);
            }
            Waiting { .. } if !self.is_wanted => self.on(now, id, Replaced, out),
            Finishing { .. } => self.stop_if_idle(now, id, out),
            _ => {}
        }
    }

    /// The state of a server that has started and takes connections.
    fn after_start(&self, now: Moment, id: ServerId) -> State {
        let until = now + STEADY_AFTER;
        match self.doubt.filter(|(_, first)| id >= *first) {
            Some(_) if self.current().is_some() => State::Resting { until },
            Some((Doubt::Hang, _)) => State::Trying,
            Some((Doubt::NewVersion, _)) if self.has_fallback => State::Trying,
            _ => State::Serving { since: now },
        }
    }

    /// Waits for the next start after a failure. `was_steady`: the server had worked for some time.
    fn waiting(&mut self, now: Moment, was_steady: bool) -> State {
        self.failures = if was_steady { 0 } else { self.failures + 1 };
        let start_at = now + self.pause();
        State::Waiting { start_at }
    }

    /// The pause before the next start.
    fn pause(&self) -> Duration {
        match self.failures {
            0 => Duration::ZERO,
            failures => (PAUSE_MIN * 2_u32.pow((failures - 1).min(16))).min(PAUSE_MAX),
        }
    }

    fn replace_older(&mut self, now: Moment, than: ServerId, out: &mut Vec<Action>) {
        for id in self.ids(|id, _| id < than) {
            self.on(now, id, Event::Replaced, out);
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
            self.on(now, id, Event::Replaced, out);
        }
        self.newest += self.stride;
        let server = Server {
            state: State::Waiting {
                start_at: now + self.pause(),
            },
            begun: 0,
            open: 0,
            unended: 0,
            broadcasts: 0,
            replied: 0,
            has_run: false,
        };
        self.servers.insert(self.newest, server);
    }

    /// Adds a server for new Hits, because its program or address may be new. `is_proven`: it has passed its trial in another
    /// position. Returns its id.
    pub(super) fn renew(&mut self, now: Moment, policy: Policy, is_proven: bool, out: &mut Vec<Action>) -> ServerId {
        (self.policy, self.is_wanted, self.failures) = (policy, true, 0);
        self.doubt = (!is_proven).then_some((Doubt::NewVersion, self.newest + 1));
        self.add(now, out);
        self.newest
    }

    /// Replaces all servers now, by one that starts at `start_at` and needs no trial. Returns its id.
    pub(super) fn restart(&mut self, now: Moment, policy: Policy, start_at: Moment, out: &mut Vec<Action>) -> ServerId {
        self.replace_older(now, ServerId::MAX, out);
        let id = self.renew(now, policy, true, out);
        self.servers
            .entry(id)
            .and_modify(|server| server.state = State::Waiting { start_at });
        id
    }

    /// No new Hit needs a server. The running Hits finish. Hits that wait for a starting server still get it.
    pub(super) fn drain(&mut self, now: Moment, out: &mut Vec<Action>) {
        self.is_wanted = false;
        for id in self.ids(|_, state| !matches!(state, State::Serving { .. })) {
            let has_hits = self.servers.get(&id).is_some_and(|server| server.open > 0);
            if !(has_hits && self.is_starting(id)) {
                self.on(now, id, Event::Replaced, out);
            }
        }
    }

    /// Each server ends after its last Hit.
    pub(super) fn leave(&mut self, now: Moment, out: &mut Vec<Action>) {
        self.is_wanted = false;
        self.replace_older(now, ServerId::MAX, out);
    }

    /// A server takes connections. Returns whether that is new.
    pub(super) fn on_works(&mut self, now: Moment, id: ServerId, out: &mut Vec<Action>) -> bool {
        let is_new = self.is_starting(id);
        self.on(now, id, Event::Works, out);
        is_new
    }

    /// The process of a server has ended, or its address does not answer. Returns whether the next start must wait,
    /// because the server has failed too soon.
    pub(super) fn on_failed(&mut self, now: Moment, id: ServerId, out: &mut Vec<Action>) -> bool {
        self.on(now, id, Event::Failed, out);
        let Some(server) = self.servers.get(&id) else {
            return false;
        };
        // Its slot may not have noticed yet that the process has begun a request.
        let may_be_excused = self.policy.belongs_to_hit && server.open > 0 && self.failures == 1;
        matches!(server.state, State::Waiting { start_at } if start_at > now) && !may_be_excused
    }

    /// A process has closed the connection of a Hit in which it had begun a request. The worker may know its end already, or not yet.
    pub(super) fn on_lost_request(&mut self, now: Moment, id: ServerId) {
        let is_excused = self.policy.belongs_to_hit && self.doubt.is_none();
        let Some(server) = self.servers.get_mut(&id).filter(|_| is_excused) else {
            return;
        };
        match &mut server.state {
            State::Waiting { start_at } => (*start_at, self.failures) = (now, 0),
            State::Starting => self.failures = 0,
            _ => server.has_run = true,
        }
    }

    /// A server has begun the first reply of a Hit.
    pub(super) fn on_reply(&mut self, now: Moment, id: ServerId, out: &mut Vec<Action>) {
        if let Some(server) = self.servers.get_mut(&id) {
            (server.replied, server.has_run) = (server.replied.saturating_add(1), true);
        }
        if !(self.has_fallback && self.doubt.is_some_and(|(_, first)| id >= first)) {
            self.on_success(now, id, out);
        }
    }

    /// A request has succeeded.
    pub(super) fn on_success(&mut self, now: Moment, id: ServerId, out: &mut Vec<Action>) {
        // With `--max-hits 1`, the server was replaced when this Hit began.
        self.served = self.served.max(Some(id));
        self.doubt.take_if(|(_, first)| id >= *first);
        self.on(now, id, Event::Replied, out);
    }

    /// Whether an older server than this one gets all new Hits.
    pub(super) fn serves_before(&self, id: ServerId) -> bool {
        let mut older = self.servers.range(..id);
        older.any(|(_, server)| matches!(server.state, State::Serving { .. }))
    }

    /// A process that belongs to its Hit has not ended it in time. It is aborted, and the next one starts at once. Returns whether that
    /// is new.
    pub(super) fn on_overdue(&mut self, now: Moment, id: ServerId, out: &mut Vec<Action>) -> bool {
        if !self.has_started(id) {
            return false;
        }
        let is_newest = id == self.newest;
        self.on(now, id, Event::Overdue, out);
        if self.is_wanted && is_newest {
            self.failures = 0;
            self.add(now, out);
        }
        true
    }

    /// A server has had its last Hit, or has grown too large. Returns whether that is new.
    pub(super) fn on_worn_out(&mut self, now: Moment, id: ServerId, out: &mut Vec<Action>) -> bool {
        // If a process is too large before its first Hit, its successor would be, too.
        let is_used = self.servers.get(&id).is_some_and(|server| server.begun > 0);
        if !(is_used && self.is_wanted && self.is_in_use(id)) {
            return false;
        }
        if self.policy.belongs_to_hit {
            self.on(now, id, Event::WornOut, out);
        }
        self.on_stuck_hit(now, id, out) || self.policy.belongs_to_hit
    }

    /// A process asks to be replaced, and gets no other Hit. If it has had none, its successor may do the same, so it starts after a
    /// pause. Returns whether that is new.
    pub(super) fn on_retired(&mut self, now: Moment, id: ServerId, out: &mut Vec<Action>) -> bool {
        let Some(server) = self.servers.get(&id).filter(|_| self.is_in_use(id)) else {
            return false;
        };
        self.failures = if server.begun > 0 { 0 } else { self.failures + 1 };
        self.on(now, id, Event::WornOut, out);
        if self.is_wanted && id == self.newest {
            self.add(now, out);
        }
        true
    }

    /// A deadline has passed, and the server has replied to no Hit for the grace. Returns whether that is new.
    pub(super) fn on_silent(&mut self, now: Moment, id: ServerId, out: &mut Vec<Action>) -> bool {
        let is_new = self.is_wanted && self.is_in_use(id) && self.doubt.is_none();
        if is_new {
            self.doubt = Some((Doubt::Hang, id));
            self.on(now, id, Event::Silent, out);
        }
        is_new
    }

    /// A server runs, but cannot be used: another one must take its place. Returns whether that is new.
    pub(super) fn on_hung(&mut self, now: Moment, id: ServerId, out: &mut Vec<Action>) -> bool {
        let Some(server) = self.servers.get(&id).filter(|_| self.is_in_use(id)) else {
            return false;
        };
        self.failures = if server.replied > 0 { 0 } else { self.failures + 1 };
        if self.is_wanted && id == self.newest {
            self.doubt = Some((Doubt::Hang, id + 1));
            self.add(now, out);
        }
        self.on(now, id, Event::Replaced, out);
        true
    }

    /// A server has left a Hit open, and serves others. Another one takes its place when it works. Returns whether that is
    /// new.
    pub(super) fn on_stuck_hit(&mut self, now: Moment, id: ServerId, out: &mut Vec<Action>) -> bool {
        let is_new = self.is_wanted && id == self.newest;
        if is_new {
            self.failures = 0;
            self.add(now, out);
        }
        is_new
    }

    /// A debugger holds a server. Another one takes its place when it works, unless only one may run. Returns whether that
    /// is new.
    pub(super) fn on_held(&mut self, now: Moment, id: ServerId, out: &mut Vec<Action>) -> bool {
        !self.policy.stops_first && self.on_stuck_hit(now, id, out)
    }

    /// A debugger is attached to a server that was to be stopped or killed. The server ends after the debugger.
    pub(super) fn on_debugged(&mut self, now: Moment, id: ServerId) {
        if let Some(server) = self.servers.get_mut(&id) {
            let stop_at = Some(now + DEBUGGED_PAUSE);
            server.state = State::Finishing { stop_at };
        }
    }

    /// A Hit begins on this server.
    pub(super) fn claim(&mut self, now: Moment, id: ServerId, out: &mut Vec<Action>) {
        let Some(server) = self.servers.get_mut(&id) else {
            return;
        };
        (server.begun, server.open) = (server.begun.saturating_add(1), server.open + 1);
        if self.policy.max_hits.is_some_and(|max| server.begun >= max) {
            self.on_worn_out(now, id, out);
        }
        self.on(now, id, Event::Begun, out);
    }

    /// A broadcast begins. Returns the servers that must answer it: all that have started. If their last Hit ends, they
    /// stay until the [end](Self::end_broadcast) of the broadcast.
    pub(super) fn begin_broadcast(&mut self) -> Vec<ServerId> {
        let mut ids = self.ids(|_, _| true);
        ids.retain(|id| self.has_started(*id));
        for id in &ids {
            self.servers.entry(*id).and_modify(|server| server.broadcasts += 1);
        }
        ids
    }

    /// Whether a server has started and was not asked to exit.
    pub(super) fn has_started(&self, id: ServerId) -> bool {
        let state = self.servers.get(&id).map(|server| server.state);
        !matches!(state, None | Some(State::Waiting { .. } | State::Stopping { .. }))
    }

    /// A server has answered a broadcast, or need not do so any more.
    pub(super) fn end_broadcast(&mut self, now: Moment, id: ServerId, out: &mut Vec<Action>) {
        if let Some(server) = self.servers.get_mut(&id) {
            server.broadcasts -= 1;
            self.stop_if_idle(now, id, out);
        }
    }

    fn stop_if_idle(&mut self, now: Moment, id: ServerId, out: &mut Vec<Action>) {
        let server = self.servers.get(&id);
        if server.is_some_and(|server| server.open == 0 && server.broadcasts == 0) {
            self.on(now, id, Event::Idle, out);
        }
    }

    /// The connection of a Hit is closed.
    pub(super) fn release(&mut self, now: Moment, id: ServerId, out: &mut Vec<Action>) {
        let Some(server) = self.servers.get_mut(&id) else {
            return;
        };
        server.open -= 1;
        self.stop_if_idle(now, id, out);
    }

    /// A Hit is over, but may still run in the process. Call this before [`release`](Self::release).
    pub(super) fn keep_place(&mut self, id: ServerId) {
        self.servers.entry(id).and_modify(|server| server.unended += 1);
    }

    /// The process has ended a Hit that has [kept](Self::keep_place) its place.
    pub(super) fn free_place(&mut self, id: ServerId) {
        let free = |server: &mut Server| server.unended = server.unended.saturating_sub(1);
        self.servers.entry(id).and_modify(free);
    }

    /// Whether Hits that have lost their server may get another one.
    pub(super) fn may_serve(&self) -> bool {
        self.is_wanted || self.servers.keys().any(|id| self.is_in_use(*id))
    }

    /// Whether the newest server gets all new Hits.
    pub(super) fn is_settled(&self) -> bool {
        let newest = self.servers.get(&self.newest);
        newest.is_some_and(|server| matches!(server.state, State::Serving { .. }))
    }

    /// The newest server, if it takes connections and has had no Hit yet, which must show that it replies.
    pub(super) fn untried(&self) -> Option<ServerId> {
        let newest = self.servers.get(&self.newest);
        let is_untried = newest.is_some_and(|server| server.state == State::Trying && server.begun == 0);
        is_untried.then_some(self.newest)
    }

    /// Whether the last server has hung, and no newer one has replied.
    pub(super) const fn has_hung(&self) -> bool {
        matches!(self.doubt, Some((Doubt::Hang, _)))
    }

    /// Whether a server has started, and is not known to work.
    pub(super) fn is_starting(&self, id: ServerId) -> bool {
        self.servers
            .get(&id)
            .is_some_and(|server| server.state == State::Starting)
    }

    /// Whether a server has started and was not replaced.
    pub(super) fn is_in_use(&self, id: ServerId) -> bool {
        use State::{Resting, Serving, Starting, Trying};
        let state = self.servers.get(&id).map(|server| server.state);
        matches!(state, Some(Starting | Resting { .. } | Trying | Serving { .. }))
    }

    /// The server that gets the next Hit.
    pub(super) fn current(&self) -> Option<ServerId> {
        let mut newest_first = self.servers.iter().rev();
        newest_first.find(|(_, server)| server.takes_hits()).map(|(id, _)| *id)
    }

    /// The same, if it has a place for the Hit now, after a rank: the lowest is the best choice. `left`: a server that the Hit leaves.
    pub(super) fn vacant(&self, left: Option<ServerId>) -> Option<(impl Ord + use<>, ServerId)> {
        let id = self.current()?;
        let server = self.servers.get(&id)?;
        let taken = (server.open + server.unended).saturating_sub(u32::from(left == Some(id)));
        let all: u32 = self.servers.values().map(|server| server.open).sum();
        // A trial comes first, because other positions wait for it.
        (taken < self.policy.slots).then_some(((server.state != State::Trying, taken, all), id))
    }

    /// How many Hits the server for new Hits can have at a time.
    pub(super) fn places(&self) -> u32 {
        let current = self.current().and_then(|id| self.servers.get(&id));
        current.map_or(0, |server| self.policy.slots.saturating_sub(server.unended))
    }

    /// Whether this server or a newer one has got all new Hits, or has passed its trial.
    pub(super) fn has_served_since(&self, first: ServerId) -> bool {
        self.served >= Some(first)
    }

    /// Learns whether the new version `is_proven` in any position, and whether one of them still `has_old` servers.
    pub(super) fn follow_trial(&mut self, now: Moment, is_proven: bool, has_old: bool) {
        self.has_fallback = has_old && !is_proven;
        let is_over = |(doubt, _): &mut (Doubt, _)| *doubt == Doubt::NewVersion && !self.has_fallback;
        if self.doubt.take_if(is_over).is_none() {
            return;
        }
        for server in self.servers.values_mut() {
            if matches!(server.state, State::Resting { .. } | State::Trying) {
                server.state = State::Resting { until: now };
            }
        }
    }

    /// Whether the program of the next server has worked here, and has not failed or changed since.
    pub(super) const fn is_trusted(&self) -> bool {
        self.served.is_some() && self.doubt.is_none() && self.failures == 0
    }

    /// Describes its servers, the oldest one first.
    pub(super) fn summaries(&self) -> impl Iterator<Item = Summary> {
        self.servers.iter().map(|(id, server)| Summary {
            id: *id,
            state: match server.state {
                State::Waiting { .. } => ProcessState::Waiting,
                State::Starting => ProcessState::Starting,
                State::Resting { .. } | State::Trying => ProcessState::OnTrial,
                State::Serving { .. } => ProcessState::Serving,
                State::Finishing { .. } => ProcessState::Finishing,
                State::Stopping { .. } => ProcessState::Stopping,
            },
            open: server.open + server.unended,
            begun: server.begun,
        })
    }

    /// Whether another server than this one takes Hits.
    pub(super) fn serves_without(&self, id: ServerId) -> bool {
        self.servers
            .iter()
            .any(|(other, server)| *other != id && server.takes_hits())
    }

    /// Does what is due. An early or repeated call changes nothing.
    pub(super) fn on_tick(&mut self, now: Moment, out: &mut Vec<Action>) {
        for id in self.servers.keys().copied().collect::<Vec<_>>() {
            if self.deadline(id).is_some_and(|at| at <= now) {
                self.on(now, id, Event::Due, out);
            }
        }
    }

    /// When to call [`on_tick`](Self::on_tick) at the latest.
    pub(super) fn next_deadline(&self) -> Option<Moment> {
        self.servers.keys().filter_map(|id| self.deadline(*id)).min()
    }

    fn deadline(&self, id: ServerId) -> Option<Moment> {
        match self.servers.get(&id)?.state {
            State::Waiting { .. } if self.policy.stops_first && self.servers.len() > 1 => None,
            State::Waiting { start_at: at } | State::Resting { until: at } => Some(at),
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
