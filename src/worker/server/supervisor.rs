//! Starts and watches the servers, as the fleet decides. Runs on the worker's control thread, because the kernel ends the
//! processes with this thread.
//!
//! | module | task |
//! |---|---|
//! | `starting` | starts a server |
//! | `preload` | starts, forks and watches the templates |
//! | `probes` | finds out whether servers take and close their connections |
//! | `memory` | measures them for `--max-memory` |
//! | `exits` | ends them, and reports how they have ended |

mod channel;
mod exits;
mod memory;
mod output;
mod preload;
pub(super) mod probe;
mod probes;
mod process;
mod starting;
mod template;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use zhit_core::fleet::{Action, Event, Fleet, ServerId, TemplateId};
use zhit_core::protocol::Moment;
use zhit_core::protocol::limits::LISTED_PROCESSES_MAX;
use zhit_core::protocol::message::{Processes, ServerProcess};

use self::probe::Probe;
use self::process::Process;
use self::template::{Awaited, Template};
use crate::net::{Interest, Poll};
use crate::os::{clock, start_dir};
use crate::runtime::state::WorkerFile;
use crate::worker::handler;
use crate::worker::server::shared::history;
use crate::worker::server::shared::registry::Registry;
use crate::worker::server::shared::servers::Servers;

/// Shortest time between two looks at the watched files, unless a Hit comes or a server starts.
const FILES_EVERY: Duration = Duration::from_millis(200);

/// How often to check whether the group of a stopped wrapper has ended, if the kernel does not tell.
const GROUP_EVERY: Duration = Duration::from_millis(10);

/// The process of a server, unless it is an address or waits for its start, and the probe that finds out whether it works.
#[derive(Default)]
struct Watched {
    process: Option<Process>,
    probe: Option<Probe>,
    /// With `--preload`, why it has no process yet. The probe rests meanwhile.
    awaited: Option<Awaited>,
}

pub(in crate::worker) struct Supervisor {
    servers: Arc<Registry>,
    /// Has the process groups of the servers, for the broker.
    file: WorkerFile,
    watched: BTreeMap<ServerId, Watched>,
    /// When to measure the memory again.
    measure_at: Moment,
    /// When to look at the watched files again, if no Hit comes.
    look_at: Moment,
    /// When to read the paths of working processes again.
    paths_at: Moment,
    has_logged_old_header: bool,
    /// Whether the last new server has said that it works.
    expects_ready: bool,
    has_logged_slow_wake: bool,
    templates: BTreeMap<TemplateId, Template>,
    /// The warnings about templates that the log has already.
    warnings: BTreeSet<String>,
}

impl Supervisor {
    pub(in crate::worker) fn new(servers: &Servers, file: WorkerFile) -> Self {
        // A link may lead elsewhere later.
        start_dir();
        Self {
            servers: Arc::clone(&servers.0),
            file,
            watched: BTreeMap::new(),
            measure_at: Moment::ZERO,
            look_at: Moment::ZERO,
            paths_at: Moment::ZERO,
            has_logged_old_header: false,
            expects_ready: false,
            has_logged_slow_wake: false,
            templates: BTreeMap::new(),
            warnings: BTreeSet::new(),
        }
    }

    /// Does what is due.
    pub(in crate::worker) fn turn(&mut self) {
        let now = clock::now();
        let is_start_due = self.servers.lock().fleet.next_deadline().is_some_and(|at| at <= now);
        if is_start_due || now >= self.look_at {
            self.look_at = now + FILES_EVERY;
            self.servers.check_files();
        }
        self.remove_ended(now);
        self.check_addresses(now);
        self.check_unended(now);
        self.continue_probes(now);
        self.check_queues(now);
        self.check_memory(now);
        self.servers.check_retirements();
        loop {
            self.watch_templates(now);
            let servers = &self.servers;
            servers.tell(servers.lock(), Fleet::on_tick);
            let actions = std::mem::take(&mut servers.lock().actions);
            if actions.is_empty() {
                return;
            }
            for action in actions {
                self.perform(action);
            }
        }
    }

    fn process(&self, id: ServerId) -> Option<&Process> {
        self.watched.get(&id)?.process.as_ref()
    }

    fn process_mut(&mut self, id: ServerId) -> Option<&mut Process> {
        self.watched.get_mut(&id)?.process.as_mut()
    }

    fn processes(&self) -> impl Iterator<Item = &Process> {
        self.watched.values().flat_map(|one| &one.process)
    }

    /// Adds events of the processes to `poll`.
    pub(in crate::worker) fn wait_for<'a>(&'a self, poll: &mut Poll<'a>) {
        for process in self.processes() {
            poll.fd(&process.leader, Interest::READ.when(!process.lingers));
            if let Some(member) = &process.last_member {
                poll.fd(member, Interest::READ);
            }
            process.output.outlet.add_to(poll, true);
        }
        for connection in self.watched.values().filter_map(|one| one.probe.as_ref()?.awaited()) {
            poll.fd(connection, Interest::READ);
        }
        self.wait_for_templates(poll);
    }

    /// When the next turn is due without an event.
    pub(in crate::worker) fn next_deadline(&self) -> Option<Moment> {
        let probes = self
            .watched
            .values()
            .filter(|one| one.awaited.is_none())
            .flat_map(|one| &one.probe)
            .map(Probe::next_deadline);
        let groups = self
            .processes()
            .any(|one| one.lingers && one.last_member.is_none())
            .then(|| clock::now() + GROUP_EVERY);
        let memory = self.processes().next().map(|_| self.measure_at);
        let fleet = self.servers.lock().fleet.next_deadline();
        probes.chain([groups, memory, fleet].into_iter().flatten()).min()
    }

    /// The processes, for `zhit ping`.
    pub(in crate::worker) fn describe(&self) -> Processes {
        let state = self.servers.lock();
        let is_started = state.wanted.as_ref().is_some_and(|server| server.address().is_none());
        let all = state.fleet.summaries().filter_map(|summary| {
            let process = self.process(summary.id);
            (is_started || process.is_some()).then(|| ServerProcess {
                number: state.fleet.number_of(summary.id),
                pid: process.map_or(0, |process| process.leader.pid()),
                state: summary.state,
                busy: summary.open,
                hits: summary.begun,
                memory_bytes: process.map_or(0, |process| process.memory_bytes),
            })
        });
        let mut history = state.history.describe(clock::now());
        if let (None, (_, Some(at))) = (&state.wanted, handler::memory_kills()) {
            history.last = Some(history::memory_kill(clock::now().since(at)));
        }
        Processes {
            list: all.take(LISTED_PROCESSES_MAX).collect(),
            unstarted: state.unstarted(),
            stuck: state.stuck.len() as u32,
            is_exiting: self.servers.context.is_ending(),
            is_sandboxed: self.servers.context.sandbox.is_some(),
            history: Some(Box::new(history)),
            demand: state.demand().map(Box::new),
            failing_grace_ms: state.failing_grace_ms(),
        }
    }

    fn perform(&mut self, action: Action) {
        match action {
            Action::Start(id) => self.start(id),
            Action::Refuse(id) => {
                if let Some(entry) = self.servers.lock().entries.get_mut(&id) {
                    entry.refuse_waiting(&self.servers.refusal);
                }
            }
            Action::Stop(id) | Action::Abort(id) | Action::Kill(id) if self.must_not_end(id) => {
                self.servers.on(id, Event::Debugged);
            }
            Action::Stop(id) => self.stop(id),
            Action::Abort(id) => self.abort(id),
            Action::Kill(id) => self.kill(id),
            Action::Remove(id) => {
                self.watched.remove(&id);
                if let Some(mut entry) = self.servers.lock().entries.remove(&id) {
                    entry.refuse_waiting(&self.servers.refusal);
                }
            }
            Action::Template(action) => self.perform_for_template(action),
        }
    }
}

fn processes(watched: &mut BTreeMap<ServerId, Watched>) -> impl Iterator<Item = (ServerId, &mut Process)> {
    let all = watched.iter_mut();
    all.filter_map(|(id, one)| Some((*id, one.process.as_mut()?)))
}
