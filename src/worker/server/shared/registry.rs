//! The state of a worker's servers, which its slots and its control thread share.

use std::collections::BTreeMap;
use std::os::fd::OwnedFd;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use rustix::net::Shutdown;
use tracing::{info, warn};
use zhit_core::diagnosis::{Facts, Level, Symptom, diagnose};
use zhit_core::dialogue::with_report;
use zhit_core::fleet::{Action, Event, Fleet, ServerId};
use zhit_core::protocol::message::{Demand, ServerState};
use zhit_core::protocol::{Moment, Timing, WorkerId};

use super::attempt::Attempt;
use super::dial;
use super::entry::Entry;
use super::history::History;
use super::socket::Refusal;
use crate::layout::{Server, ServerAddress};
use crate::os::{Waker, clock, flood};
use crate::sandbox::{Sandbox, explain};
use crate::worker::Foreground;
use crate::worker::crashes::CrashReports;
use crate::worker::server::hit::loan::Memory;

/// All that the servers know about their worker. It never changes.
pub(crate) struct Context {
    /// Directory of their sockets.
    pub(crate) dir: PathBuf,
    pub(crate) worker: WorkerId,
    pub(crate) pool: String,
    pub(crate) host: String,
    pub(crate) slots: u32,
    /// Number of positions in the fleet.
    pub(crate) processes: u32,
    pub(crate) timing: Timing,
    /// How long clients wait for a sleeping server; `None`: long enough.
    pub(crate) client_wait: Option<Duration>,
    /// Whether the worker waits for its servers without a limit, as if a debugger held them (`--no-deadlines`).
    pub(crate) has_no_deadlines: bool,
    pub(crate) foreground: Option<Arc<Foreground>>,
    pub(crate) sandbox: Option<Arc<Sandbox>>,
}

impl Context {
    /// Whether `zhit serve` exits.
    pub(crate) fn is_ending(&self) -> bool {
        self.foreground.as_ref().is_some_and(|one| one.ends_at().is_some())
    }

    /// How long one attempt to connect may delay a loop. A turn may take a quarter of an interval (rule A1), and has other work.
    pub(crate) fn wait_max(&self) -> Duration {
        self.timing.interval / 5
    }
}

/// The servers, as the threads of the worker share them.
pub(crate) struct Registry {
    pub(crate) context: Context,
    /// Wakes the thread of the supervisor.
    pub(crate) waker: Waker,
    pub(crate) refusal: Refusal,
    pub(crate) reports: Arc<CrashReports>,
    /// Whether the worker exits. Then it waits for no debugger.
    is_exiting: AtomicBool,
    state: Mutex<State>,
}

pub(crate) struct State {
    /// The server for new Hits, according to the latest options; `None`: they need no server.
    pub(crate) wanted: Option<Arc<Server>>,
    pub(crate) fleet: Fleet,
    /// Actions for the supervisor.
    pub(crate) actions: Vec<Action>,
    pub(crate) entries: BTreeMap<ServerId, Entry>,
    /// Connections of Hits that are over, which the server at an address has not closed. Each takes a place, whatever id the fleet has
    /// given to the address since.
    pub(crate) stuck: Vec<Arc<OwnedFd>>,
    /// Why `--max-memory` cannot be kept.
    pub(crate) oversize: Option<String>,
    /// At most one for each position, in the order of the positions.
    pub(crate) troubles: Vec<Trouble>,
    pub(crate) attempt: Attempt,
    pub(crate) history: History,
    /// Whether no new Hit comes.
    pub(crate) is_draining: bool,
}

impl State {
    fn new(processes: u32) -> Self {
        Self {
            wanted: None,
            fleet: Fleet::new(processes),
            actions: Vec::new(),
            entries: BTreeMap::new(),
            stuck: Vec::new(),
            oversize: None,
            troubles: Vec::new(),
            attempt: Attempt::default(),
            history: History::default(),
            is_draining: false,
        }
    }

    /// How many processes have not worked yet.
    pub(crate) fn unstarted(&self) -> u32 {
        self.wanted.as_ref().map_or(0, |_| self.fleet.unstarted())
    }

    /// `None`: no server sleeps, or each Hit must reach a slot to learn why no server starts.
    pub(crate) fn demand(&self) -> Option<Demand> {
        self.fleet
            .demand()
            .filter(|_| self.wanted.is_some() && self.attempt.failure.is_none())
    }

    /// The grace in milliseconds, if only a failing version is left.
    pub(crate) fn failing_grace_ms(&self) -> Option<u32> {
        let grace = self.fleet.is_failing().then(|| self.fleet.policy().grace)?;
        Some(u32::try_from(grace.as_millis()).unwrap_or(u32::MAX))
    }

    /// Frees the places of Hits that are over, if their servers have closed the connections.
    pub(crate) fn free_places(&mut self, now: Moment) {
        for (id, entry) in &mut self.entries {
            for (_, until, hit) in entry
                .unended
                .extract_if(.., |(connection, ..)| dial::is_closed(connection))
            {
                // After this time, the process is killed because of the Hit, so its report needs the Hit.
                if let Some(process) = entry.process.as_ref().filter(|_| now < until) {
                    process.left().retain(|(_, left)| Some(left.hit) != hit);
                }
                self.fleet.on(now, *id, Event::PlaceFreed, &mut self.actions);
            }
        }
        self.stuck.retain(|connection| !dial::is_closed(connection));
        self.fleet.set_stuck(self.stuck.len() as u32);
    }
}

/// Why the newest server of a position does not get all its new Hits.
pub(crate) struct Trouble {
    /// A server of this position.
    pub(crate) id: ServerId,
    pub(crate) state: ServerState,
    /// Without its consequences, which can change.
    text: String,
}

impl Registry {
    /// No servers yet. Fails if the kernel has no random bytes.
    pub(crate) fn new(context: Context, waker: Waker, reports: Arc<CrashReports>) -> Result<Self, String> {
        let mut refusal = Refusal::default();
        getrandom::fill(&mut refusal).map_err(|error| format!("cannot get random bytes: {error}"))?;
        Ok(Self {
            state: Mutex::new(State::new(context.processes)),
            context,
            waker,
            refusal,
            reports,
            is_exiting: AtomicBool::new(false),
        })
    }

    pub(crate) fn exit(&self) {
        self.is_exiting.store(true, Ordering::Relaxed);
    }

    pub(crate) fn is_exiting(&self) -> bool {
        self.is_exiting.load(Ordering::Relaxed)
    }

    /// Tells a server that nothing more comes over the connection of its last broadcast.
    pub(crate) fn end_broadcast(&self, id: ServerId) {
        let mut state = self.lock();
        if let Some(last) = state.entries.get_mut(&id).and_then(|entry| entry.broadcast.as_mut()) {
            last.is_over = true;
            // This fails if the server has closed it.
            let _ = rustix::net::shutdown(&last.connection, Shutdown::Write);
        }
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Reports an event of a server to the fleet. Returns whether it is news.
    pub(crate) fn on(&self, id: ServerId, event: Event) -> bool {
        self.tell(self.lock(), |fleet, now, out| fleet.on(now, id, event, out))
    }

    /// Changes the fleet, and wakes the control thread if it must act or tell the broker.
    pub(crate) fn tell<T>(
        &self,
        mut state: MutexGuard<'_, State>,
        event: impl FnOnce(&mut Fleet, Moment, &mut Vec<Action>) -> T,
    ) -> T {
        let state = &mut *state;
        let outline = |state: &State| {
            (
                state.fleet.places(),
                state.fleet.next_deadline(),
                state.troubles.len(),
                state.demand(),
                state.fleet.is_failing(),
            )
        };
        let (before, trouble) = (outline(state), state.fleet.trouble());
        let result = event(&mut state.fleet, clock::now(), &mut state.actions);
        state.troubles.retain(|trouble| state.fleet.is_unresolved(trouble.id));
        let trouble = state.fleet.trouble().filter(|new| Some(new) != trouble.as_ref());
        if let Some(text) = &trouble {
            warn!("{text}");
        }
        if !state.actions.is_empty() || outline(state) != before || trouble.is_some() {
            self.waker.wake();
        }
        result
    }

    /// Does what [`diagnose`] decides about a symptom. `address`: the server is not a process of this worker. Returns the path of
    /// the report, if there is one. Look for debuggers before this call, because a look is too slow for the lock.
    pub(crate) fn treat(&self, id: ServerId, address: Option<&ServerAddress>, symptom: Symptom) -> Option<PathBuf> {
        let state = self.lock();
        let entry = state.entries.get(&id);
        let process = entry.and_then(|entry| entry.process.clone());
        let memory = process.as_ref().and_then(|process| process.memory.as_ref());
        let facts = Facts {
            id,
            address: address.map(ToString::to_string),
            pid: entry.map_or(0, Entry::pid),
            has_library: memory.is_some_and(Memory::is_known),
            timing: self.context.timing,
            has_no_deadlines: self.context.has_no_deadlines,
        };
        // These also need another server, but nothing has waited for this one.
        let is_refusal = matches!(symptom, Symptom::Unreachable(_) | Symptom::Closes);
        let verdict = diagnose(&state.fleet, &facts, symptom);
        if let Some(socket) = entry
            .and_then(|entry| entry.socket.as_ref())
            .filter(|_| verdict.moves_waiting)
        {
            if self.context.sandbox.is_some() {
                socket.refuse_waiting_apart(self.refusal);
            } else {
                socket.refuse_waiting(&self.refusal);
            }
        }
        drop(state);
        // This comes before the event, because a server is not ended while its stacks are being read.
        let report = process.as_ref().filter(|_| verdict.reads_stacks);
        let report = report.and_then(|process| self.reports.on_hang(process));
        let is_news = verdict.event.is_some_and(|event| self.on(id, event));
        let is_hang = matches!(
            verdict.event,
            Some(Event::Hung | Event::Silent | Event::StuckHit | Event::Overdue)
        );
        if is_news && is_hang && !is_refusal {
            self.lock()
                .history
                .on_hang(clock::now(), process.as_deref(), report.as_deref());
        }
        if let Some((level, text)) = if is_news { verdict.if_news } else { verdict.otherwise } {
            let text = with_report(text, report.as_deref());
            match level {
                Level::Trouble(found) => self.report(id, found, text),
                Level::Info => info!("{text}"),
                Level::Repeated if !flood::may_log_line(clock::now()) => {}
                Level::Warning | Level::Repeated => warn!("{text}"),
            }
        }
        report
    }

    /// Replaces the processes that have asked for it.
    pub(crate) fn check_retirements(&self) {
        let retires = |entry: &Entry| entry.process.iter().flat_map(|one| &one.memory).any(Memory::retires);
        let state = self.lock();
        let ids: Vec<_> = state
            .entries
            .iter()
            .filter(|(id, entry)| retires(entry) && state.fleet.position(**id).is_in_use(**id))
            .map(|(id, _)| *id)
            .collect();
        drop(state);
        for id in ids {
            self.treat(id, None, Symptom::Retires);
        }
    }

    /// Locks the state for a new Hit. If the process that would get the Hit has both limits of memory and belongs to its Hit, this first
    /// measures it. So no Hit begins above `--max-memory`, where the leaks of earlier ones could get it killed. `left`: the server that
    /// the Hit leaves.
    pub(crate) fn lock_for_hit(&self, left: Option<ServerId>) -> MutexGuard<'_, State> {
        let mut measured = None;
        loop {
            let state = self.lock();
            let limited = |id| {
                let entry = state.entries.get(&id)?;
                let guard = entry.process.as_ref()?.guard.clone()?;
                Some((id, entry.connected, guard, entry.server.upkeep().max_memory?))
            };
            let next = state.fleet.policy().belongs_to_hit.then(|| state.fleet.vacant(left));
            let Some((id, connected, guard, limit)) = next.flatten().and_then(limited) else {
                return state;
            };
            // Another slot may have taken the process during the measurement.
            if measured.replace((id, connected)) == Some((id, connected)) {
                return state;
            }
            drop(state);
            let bytes = guard.resident_bytes();
            if bytes > limit {
                self.treat(id, None, Symptom::Grown { bytes });
            }
        }
    }

    /// Stores and logs why a server cannot be used. A repeated problem is logged once.
    fn report(&self, id: ServerId, found: ServerState, mut text: String) {
        let mut state = self.lock();
        if state.fleet.has_given_up() {
            let foreground = self.context.foreground.as_ref();
            text = state
                .attempt
                .fail(&text, foreground.is_some_and(|foreground| foreground.is_ready()));
            text = explain(self.context.sandbox.as_ref(), text);
            state.attempt.failure = Some(text.clone());
            self.waker.wake();
        }
        let State { fleet, troubles, .. } = &mut *state;
        let trouble = Trouble { id, state: found, text };
        if !fleet.has_given_up() && troubles.iter().all(|known| known.text != trouble.text) {
            warn!("{}", self.describe(fleet, &trouble));
        }
        troubles.retain(|known| !fleet.position(id).owns(known.id));
        troubles.push(trouble);
        troubles.sort_by_key(|trouble| fleet.number_of(trouble.id));
    }

    /// A trouble and what follows from it now, for people.
    pub(crate) fn describe(&self, fleet: &Fleet, trouble: &Trouble) -> String {
        let sandbox = self
            .context
            .sandbox
            .as_ref()
            .filter(|_| trouble.state == ServerState::Failed);
        explain(sandbox, fleet.with_consequences(trouble.id, &trouble.text))
    }
}
