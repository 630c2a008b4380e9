//! The state of a worker's servers, which its slots and its control thread share.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use rustix::net::Shutdown;
use tracing::{info, warn};
use zhit_core::diagnosis::{Event, Facts, Level, Symptom, diagnose};
use zhit_core::fleet::{Action, Fleet, ServerId};
use zhit_core::protocol::message::ServerState;
use zhit_core::protocol::{Moment, Status, Timing, WorkerId};

use super::attempt::Attempt;
use super::crashes::{CrashReports, with_report};
use super::dial;
use super::entry::Entry;
use super::history::History;
use super::socket::Refusal;
use crate::layout::{Server, ServerAddress};
use crate::os::{Waker, clock, flood};
use crate::worker::Foreground;

/// How many ended processes to remember for the Hits that they have left, for each of `--processes`.
const ENDS_MAX: usize = 16;

/// All that the servers know about their worker. It never changes.
pub(super) struct Context {
    /// Directory of their sockets.
    pub(super) dir: PathBuf,
    pub(super) worker: WorkerId,
    pub(super) pool: String,
    pub(super) host: String,
    pub(super) slots: u32,
    /// Number of positions in the fleet.
    pub(super) processes: u32,
    pub(super) timing: Timing,
    /// Whether the worker waits for its servers without a limit, as if a debugger held them (`--no-deadlines`).
    pub(super) has_no_deadlines: bool,
    pub(super) foreground: Option<Arc<Foreground>>,
}

impl Context {
    /// How long one attempt to connect may delay a loop. A turn may take a quarter of an interval (rule A1), and has other work.
    pub(super) fn wait_max(&self) -> Duration {
        self.timing.interval / 5
    }
}

/// The servers, as the threads of the worker share them.
pub(super) struct Registry {
    pub(super) context: Context,
    /// Wakes the thread of the supervisor.
    pub(super) waker: Waker,
    pub(super) refusal: Refusal,
    pub(super) reports: Arc<CrashReports>,
    /// Whether the worker exits. Then it waits for no debugger.
    is_exiting: AtomicBool,
    state: Mutex<State>,
}

pub(super) struct State {
    /// The server for new Hits, according to the latest options; `None`: they need no server.
    pub(super) wanted: Option<Arc<Server>>,
    pub(super) fleet: Fleet,
    /// Actions for the supervisor.
    pub(super) actions: Vec<Action>,
    pub(super) entries: BTreeMap<ServerId, Entry>,
    /// Servers that have closed the connection of a Hit without a reply. They may not work any more.
    pub(super) doubted: BTreeSet<ServerId>,
    /// The last processes that have ended, the oldest one first.
    ends: VecDeque<End>,
    /// By the number of their position.
    pub(super) troubles: BTreeMap<u32, Trouble>,
    pub(super) attempt: Attempt,
    pub(super) history: History,
    /// Whether no new Hit comes.
    pub(super) is_draining: bool,
}

/// How a process has ended.
struct End {
    id: ServerId,
    /// Number of its last connection.
    connected: u64,
    status: Status,
    how: String,
}

impl State {
    fn new(processes: u32) -> Self {
        Self {
            wanted: None,
            fleet: Fleet::new(processes),
            actions: Vec::new(),
            entries: BTreeMap::new(),
            doubted: BTreeSet::new(),
            ends: VecDeque::new(),
            troubles: BTreeMap::new(),
            attempt: Attempt::default(),
            history: History::default(),
            is_draining: false,
        }
    }

    /// How many processes have not worked yet.
    pub(super) fn unstarted(&self) -> u32 {
        self.wanted.as_ref().map_or(0, |_| self.fleet.unstarted())
    }

    /// Frees the places of Hits that are over, if their processes have closed the connections.
    pub(super) fn free_places(&mut self) {
        for (id, entry) in &mut self.entries {
            let closed = entry
                .unended
                .extract_if(.., |(connection, _)| dial::is_closed(connection));
            closed.for_each(|_| self.fleet.free_place(*id));
        }
    }

    /// How the process has ended that served this connection; `None`: it has not, or the supervisor does not know yet.
    pub(super) fn end_of(&self, id: ServerId, connection: u64) -> Option<(Status, String)> {
        let mut ends = self.ends.iter();
        let end = ends.find(|end| end.id == id && connection <= end.connected)?;
        Some((end.status, end.how.clone()))
    }
}

/// Why the newest server of a position does not get all its new Hits.
pub(super) struct Trouble {
    /// A server of this position.
    pub(super) id: ServerId,
    pub(super) state: ServerState,
    pub(super) text: String,
}

impl Registry {
    /// No servers yet. Fails if the kernel has no random bytes.
    pub(super) fn new(context: Context, waker: Waker, reports: Arc<CrashReports>) -> Result<Self, String> {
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

    pub(super) fn exit(&self) {
        self.is_exiting.store(true, Ordering::Relaxed);
    }

    pub(super) fn is_exiting(&self) -> bool {
        self.is_exiting.load(Ordering::Relaxed)
    }

    /// Tells a server that nothing more comes over the connection of its last broadcast.
    pub(super) fn end_broadcast(&self, id: ServerId) {
        let mut state = self.lock();
        if let Some(last) = state.entries.get_mut(&id).and_then(|entry| entry.broadcast.as_mut()) {
            last.is_over = true;
            // This fails if the server has closed it.
            let _ = rustix::net::shutdown(&last.connection, Shutdown::Write);
        }
    }

    /// Tells the Hits of a process how it has ended.
    pub(super) fn report_end(&self, id: ServerId, status: Status, how: String) {
        let mut state = self.lock();
        let connected = state.entries.get(&id).map_or(0, |entry| entry.connected);
        state.ends.push_back(End {
            id,
            connected,
            status,
            how,
        });
        if state.ends.len() > ENDS_MAX * self.context.processes as usize {
            state.ends.pop_front();
        }
    }

    /// How the process has ended that served this connection; `None`: it has not, or the supervisor does not know yet.
    pub(super) fn end_of(&self, id: ServerId, connection: u64) -> Option<String> {
        self.lock().end_of(id, connection).map(|(_, how)| how)
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Reports an event to the fleet, and wakes the control thread if it must act or tell the broker.
    pub(super) fn tell<T>(
        &self,
        mut state: MutexGuard<'_, State>,
        event: impl FnOnce(&mut Fleet, Moment, &mut Vec<Action>) -> T,
    ) -> T {
        let state = &mut *state;
        let outline = |state: &State| (state.fleet.places(), state.fleet.next_deadline(), state.troubles.len());
        let before = outline(state);
        let result = event(&mut state.fleet, clock::now(), &mut state.actions);
        state.troubles.retain(|_, trouble| !state.fleet.is_settled(trouble.id));
        if !state.actions.is_empty() || outline(state) != before {
            self.waker.wake();
        }
        result
    }

    /// Does what [`diagnose`] decides about a symptom. `address`: the server is not a process of this worker. Returns the path of
    /// the report, if there is one. Look for debuggers before this call, because a look is too slow for the lock.
    pub(super) fn treat(&self, id: ServerId, address: Option<&ServerAddress>, symptom: Symptom) -> Option<PathBuf> {
        let state = self.lock();
        let entry = state.entries.get(&id);
        let (pid, start_ticks) = entry.map_or((0, 0), |entry| entry.process);
        let facts = Facts {
            id,
            address: address.map(ToString::to_string),
            pid,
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
            socket.refuse_waiting(&self.refusal);
        }
        drop(state);
        // This comes before the event, because a server is not ended while its stacks are being read.
        let report = verdict
            .reads_stacks
            .then(|| self.reports.on_hang(pid, start_ticks))
            .flatten();
        let is_news = verdict
            .event
            .is_some_and(|event| self.tell(self.lock(), |fleet, now, out| event.report(fleet, now, id, out)));
        let is_hang = matches!(
            verdict.event,
            Some(Event::Hung | Event::Silent | Event::StuckHit | Event::Overdue)
        );
        if is_news && is_hang && !is_refusal {
            self.lock().history.on_hang(clock::now(), pid, report.as_deref());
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
    pub(super) fn check_retirements(&self) {
        let retires = |entry: &Entry| entry.memory.as_ref().is_some_and(|memory| memory.retires());
        let state = self.lock();
        let ids: Vec<_> = state
            .entries
            .iter()
            .filter(|(id, entry)| retires(entry) && state.fleet.is_in_use(**id))
            .map(|(id, _)| *id)
            .collect();
        drop(state);
        for id in ids {
            self.treat(id, None, Symptom::Retires);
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
            self.waker.wake();
        } else {
            if state.fleet.current_beside(id).is_some() {
                text += "; the old server stays in use";
            }
            if state.troubles.values().all(|trouble| trouble.text != text) {
                warn!("{text}");
            }
        }
        let number = state.fleet.number_of(id);
        state.troubles.insert(number, Trouble { id, state: found, text });
    }
}
