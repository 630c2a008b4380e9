//! What the slots and the control thread may ask and order about the servers.
//!
//! A slot connects before it accepts a Hit. If that fails, it declines, and the broker gives the Hit to another slot.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use zhit_core::fleet::{Fleet, Policy, Preload, Shrinking, Standing};
use zhit_core::protocol::limits::SHRINK_AFTER;
use zhit_core::protocol::message::{Demand, Outcome, ServerState};
use zhit_core::protocol::{SocketFraming, WorkerId};
use zhit_core::text::human::count;

use super::registry::{Context, Registry, Trouble};
use crate::layout::{Handler, Server};
use crate::os::Waker;
use crate::sandbox::Sandbox;
use crate::worker::crashes::CrashReports;
use crate::worker::server::hit::claim::Connecting;
use crate::worker::{Foreground, WorkerOptions, kept};

/// Whether the servers can serve new Hits.
#[derive(Clone, Debug, Default)]
pub struct Readiness {
    /// Whether one of them works.
    pub state: ServerState,
    /// A problem, for people; empty: none. There can be a problem with one server while another one works.
    pub trouble: String,
    /// How many Hits they can have at a time.
    pub places: u32,
    /// How many processes have not worked yet.
    pub unstarted: u32,
    /// Whether `zhit serve` exits.
    pub is_exiting: bool,
    /// `None`: they never sleep.
    pub demand: Option<Demand>,
    /// If they may sleep: how many exist, including those that exit. Otherwise 0.
    pub existing: usize,
}

/// The servers of a worker.
pub struct Servers(pub(crate) Arc<Registry>);

impl Servers {
    /// No servers yet. `dir` is for their sockets, and `waker` wakes the thread of the supervisor.
    ///
    /// # Errors
    /// If the kernel has no random bytes.
    pub fn new(
        dir: PathBuf,
        worker: WorkerId,
        waker: Waker,
        options: &WorkerOptions,
        foreground: Option<Arc<Foreground>>,
        sandbox: Option<Arc<Sandbox>>,
        reports: Arc<CrashReports>,
    ) -> Result<Arc<Self>, String> {
        let context = Context {
            dir,
            worker,
            pool: options.pool.clone(),
            host: options.place.host.clone(),
            slots: options.slots,
            processes: options.processes(),
            timing: options.timing,
            client_wait: options.client_wait,
            has_no_deadlines: options.has_no_deadlines,
            foreground,
            sandbox,
        };
        Ok(Arc::new(Self(Arc::new(Registry::new(context, waker, reports)?))))
    }

    /// The reports about their crashes.
    pub fn reports(&self) -> &CrashReports {
        &self.0.reports
    }

    /// Sets the handler of new Hits. A server gets new Hits as soon as it works, even if it is the same as before,
    /// because its program may be a new version. Until then, the old server gets them.
    pub fn set(&self, handler: &Handler, grace: Duration) {
        let mut state = self.0.lock();
        state.troubles.clear();
        (state.attempt.failure, state.oversize) = (None, None);
        let address = |server: &Server| server.address().cloned();
        if !matches!(handler, Handler::Server(server) if address(server) == state.wanted.as_deref().and_then(address)) {
            state.stuck.clear();
        }
        let Handler::Server(server) = handler else {
            state.wanted = None;
            return self.0.tell(state, Fleet::leave);
        };
        state.wanted = Some(Arc::new(server.clone()));
        let upkeep = server.upkeep();
        crate::term::log::mark_own_lines(upkeep.has_plain_output);
        let slots = self.0.context.slots.div_ceil(self.0.context.processes);
        let policy = Policy {
            slots,
            max_hits: upkeep.max_hits,
            stops_first: upkeep.stops_first,
            belongs_to_hit: upkeep.processes.is_some() && slots == 1,
            grace,
            has_keeper: kept::is_kept(),
            shrinking: upkeep.min_processes.map(|minimum| Shrinking {
                minimum,
                after: upkeep.shrink_after.unwrap_or(SHRINK_AFTER),
            }),
            preload: upkeep.preloads.then_some(Preload {
                patience: self.0.context.timing.patience,
            }),
        };
        if server.address().is_none() && self.0.has_one_attempt() {
            return self.0.restart(state, policy, Duration::ZERO);
        }
        self.0.tell(state, |fleet, now, out| fleet.renew(now, policy, out));
    }

    /// Begins to connect the Hit of this slot to a server; `None`: no server works.
    pub fn connect(&self, slot: u32) -> Option<Connecting> {
        self.0.check_files();
        Connecting::begin(&self.0, slot, None)
    }

    /// The broker has ordered so many wakes; `None`: it has an older release.
    pub fn on_wakes(&self, wakes: Option<u32>) {
        self.0
            .tell(self.0.lock(), |fleet, now, out| fleet.on_wakes(now, wakes, out));
    }

    /// How many of them sleep; `None`: they never do.
    pub fn asleep(&self) -> Option<u32> {
        self.0.lock().demand().map(|demand| demand.asleep)
    }

    /// Why no server will start until its files change; `None`: one runs, or will start.
    pub fn failure(&self) -> Option<String> {
        self.0.lock().attempt.failure.clone()
    }

    /// Process id of the server that gets new Hits, if the worker has started it.
    pub fn pid(&self) -> Option<u32> {
        let state = self.0.lock();
        let entry = state
            .entries
            .get(&state.fleet.vacant(None).or_else(|| state.fleet.current())?)?;
        Some(entry.pid()).filter(|pid| *pid > 0)
    }

    /// The worker exits, so a debugger delays nothing any more.
    pub fn exit(&self) {
        self.0.exit();
    }

    /// No new Hit comes.
    pub fn drain(&self) {
        let mut state = self.0.lock();
        state.is_draining = true;
        self.0.tell(state, Fleet::drain);
    }

    /// Lets each server end after its last Hit. No other one starts.
    pub fn leave(&self) {
        self.0.tell(self.0.lock(), Fleet::leave);
    }

    /// From now on, each server has at most this time between SIGTERM and SIGKILL.
    pub fn hurry(&self, grace: Duration) {
        self.0.tell(self.0.lock(), |fleet, now, _| fleet.hurry(now, grace));
    }

    /// If a server works, the others get more than one attempt to start. Returns whether one works.
    pub fn keep_trying(&self) -> bool {
        self.0.lock().fleet.keep_trying()
    }

    /// Whether each process of the latest version has worked, or the worker starts none.
    pub fn have_started(&self) -> bool {
        let state = self.0.lock();
        state.wanted.as_ref().is_none_or(|server| server.address().is_some()) || state.fleet.is_renewed()
    }

    /// How far the servers of the last [`set`](Self::set) have come, and their problem; empty: none.
    pub fn renewal(&self) -> (Outcome, String) {
        let state = self.0.lock();
        if state.wanted.is_none() {
            return (Outcome::Done, String::new());
        }
        let fleet = &state.fleet;
        let cause = match fleet.standing() {
            Standing::Starting => "its new servers are starting".to_owned(),
            Standing::CannotStart => {
                let failed = state
                    .troubles
                    .iter()
                    .filter(|trouble| trouble.state == ServerState::Failed);
                // Servers of the old template may have their own troubles.
                let failed = failed
                    .min_by_key(|trouble| !fleet.has_fallback(trouble.id))
                    .or(state.troubles.first());
                failed
                    .map(|trouble| self.0.describe(fleet, trouble))
                    .unwrap_or_default()
            }
            _ => fleet.trouble().unwrap_or_default(),
        };
        (fleet.renewal(), cause)
    }

    /// Whether only a failing version is left, so that other workers should get the Hits.
    pub fn is_failing(&self) -> bool {
        self.0.lock().fleet.is_failing()
    }

    /// Whether no server and no template is left.
    pub fn have_ended(&self) -> bool {
        self.0.lock().fleet.is_empty()
    }

    /// Whether new Hits can be served, or told the [failure](Self::failure).
    pub fn can_serve(&self) -> bool {
        let state = self.0.lock();
        state.wanted.is_none() || state.fleet.vacant(None).is_some() || state.attempt.failure.is_some()
    }

    /// Whether they can serve new Hits.
    pub fn readiness(&self) -> Readiness {
        let state = self.0.lock();
        // After a failure, Hits must still reach the slots: each one looks for a change, and else gets the reason at once.
        let is_working = state.wanted.is_none() || state.fleet.current().is_some() || state.attempt.failure.is_some();
        let demand = state.demand();
        let is_dormant = demand.is_some_and(|demand| demand.waking + demand.wakeable > 0) && state.fleet.has_worked();
        // A quiet pool needs no alarm until the next Hit. But with `raw`, an address takes connections even if its server hangs.
        let is_ready = |trouble: &Trouble| {
            let untried = state
                .fleet
                .position(trouble.id)
                .untried()
                .and_then(|id| state.entries.get(&id));
            untried.is_some_and(|entry| entry.address().is_none() || entry.server.framing == SocketFraming::Zhit)
        };
        let troubles = || state.troubles.iter().filter(|trouble| !is_ready(trouble));
        let trouble = troubles().next().map(|trouble| self.0.describe(&state.fleet, trouble));
        // Between two copies of the old template, clients must wait, whatever is wrong with the new version.
        let found = troubles().find(|trouble| !state.fleet.has_fallback(trouble.id));
        let found = found.map_or(ServerState::Starting, |trouble| trouble.state);
        let stuck = (!state.stuck.is_empty()).then(|| {
            let slots = count(state.stuck.len() as u64, "slot");
            format!("the server still runs calls that were given up, so {slots} cannot serve; if these calls hang, restart it")
        });
        let problems = [state.fleet.trouble(), stuck, trouble, state.oversize.clone()];
        let trouble = problems
            .into_iter()
            .flatten()
            .find(|text| !text.is_empty())
            .unwrap_or_default();
        Readiness {
            state: if is_working || is_dormant {
                ServerState::Working
            } else {
                found
            },
            trouble,
            places: state.fleet.places(),
            unstarted: state.unstarted(),
            is_exiting: self.0.context.is_ending(),
            demand,
            existing: demand.map_or(0, |_| state.entries.len()),
        }
    }
}
