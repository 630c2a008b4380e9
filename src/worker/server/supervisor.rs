//! Starts and watches the servers, as the fleet decides. Runs on the worker's control thread, because the kernel ends the
//! processes with this thread.

mod preload;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::os::fd::OwnedFd;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use rustix::process::Signal;
use tracing::{info, warn};
use zhit_core::diagnosis::{self, Symptom};
use zhit_core::dialogue::with_report;
use zhit_core::fleet::{Action, Event, Fleet, ServerId};
use zhit_core::protocol::limits::LISTED_PROCESSES_MAX;
use zhit_core::protocol::message::{Processes, ServerProcess};
use zhit_core::protocol::{Moment, SocketFraming};
use zhit_core::text::human::{size, span};

use super::crashes::{Ending, cause_of_kill, signal_name};
use super::debugger::LOOK_EVERY;
use super::dial;
use super::entry::Entry;
use super::history;
use super::loan::Memory;
use super::probe::{Finding, Probe};
use super::process::{Equipment, Process, StartError};
use super::registry::Registry;
use super::restart::SETTLED_AFTER;
use super::servers::Servers;
use super::silence::Silence;
use super::socket::ServerSocket;
use super::template::{Awaited, Template};
use crate::layout::{Handler, ServerAddress, ServerSource, Upkeep};
use crate::net::{Interest, Poll};
use crate::os::{Debugged, Words, clock, is_dumping_core, start_dir};
use crate::runtime::state::WorkerFile;
use crate::sandbox::explain;
use crate::worker::{handler, kept};

/// How long an unused connection to an address waits for a Hit. Some servers have few places.
const SPARE_MAX: Duration = Duration::from_secs(10);

/// How often to measure the memory of the processes with `--max-memory`, and without it.
const LIMITED_MEMORY_EVERY: Duration = Duration::from_millis(100);
const MEMORY_EVERY: Duration = Duration::from_secs(1);

/// Shortest time between two looks at the watched files, unless a Hit comes or a server starts.
const FILES_EVERY: Duration = Duration::from_millis(200);

/// Shortest time between two looks at the program and the directory of a working process, for its crash report.
const PATHS_EVERY: Duration = Duration::from_millis(10);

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
    templates: Vec<Template>,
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
            templates: Vec::new(),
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
            self.turn_templates(now);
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
        probes
            .chain([groups, memory, fleet, self.templates_deadline()].into_iter().flatten())
            .min()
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
            failing_grace_ms: None,
        }
    }

    fn perform(&mut self, action: Action) {
        let servers = Arc::clone(&self.servers);
        let (Action::Start(id)
        | Action::Refuse(id)
        | Action::Stop(id)
        | Action::Abort(id)
        | Action::Kill(id)
        | Action::Remove(id)) = action;
        let is_end = matches!(action, Action::Stop(_) | Action::Abort(_) | Action::Kill(_));
        if is_end && self.must_not_end(id) {
            servers.on(id, Event::Debugged);
            return;
        }
        match (action, self.process_mut(id)) {
            (Action::Start(_), _) => self.start(id),
            (Action::Refuse(_), _) => {
                if let Some(entry) = servers.lock().entries.get_mut(&id) {
                    entry.refuse_waiting(&servers.refusal);
                }
            }
            (Action::Stop(_), Some(process)) if process.info.owes_stacks() => {
                process.ending = Ending::Aborted;
                process.leader.abort();
            }
            (Action::Stop(_), Some(process)) => {
                process.ending = process.ending.then(Ending::Asked);
                process.leader.terminate();
            }
            // An address has no process to wait for.
            (Action::Stop(_), None) => {
                self.watched.remove(&id);
                servers.on(id, Event::Failed);
            }
            (Action::Abort(_), Some(process)) => {
                process.ending = Ending::Aborted;
                let slot = servers.reports.slot_of(&process.info);
                if !process.info.debugger.abort_below_tool(slot, clock::now()) {
                    process.leader.abort();
                }
            }
            (Action::Kill(_), Some(Process { leader, ending, .. })) => {
                if *ending != Ending::Aborted {
                    warn!("the server (pid {}) did not end within the grace: killed", leader.pid());
                }
                *ending = ending.then(Ending::Killed);
                leader.signal(Signal::KILL);
            }
            (Action::Abort(_) | Action::Kill(_), None) => {}
            (Action::Remove(_), _) => {
                self.watched.remove(&id);
                if let Some(mut entry) = servers.lock().entries.remove(&id) {
                    entry.refuse_waiting(&servers.refusal);
                }
            }
        }
    }

    /// Whether a debugger is attached. A tool that has itself started the server must end with it, unless it holds the server
    /// now, or reports its abort. An exiting worker waits for no debugger, except for its own one, which reads the stacks of a
    /// hung server.
    fn must_not_end(&self, id: ServerId) -> bool {
        let Some(Process { info, .. }) = self.process(id) else {
            return false;
        };
        let is_debugged = || match info.debugger.look(clock::now()) {
            _ if info.debugger.is_reporting(clock::now()) => true,
            Debugged::No => false,
            Debugged::Attached => !info.debugger.is_tool(),
            Debugged::Held => true,
        };
        info.is_being_read() || is_dumping_core(info.pid) || (!self.servers.is_exiting() && is_debugged())
    }

    /// Starts a server, or connects to its address, and begins to probe it.
    fn start(&mut self, id: ServerId) {
        let now = clock::now();
        let (server, has_hung, is_trusted) = {
            let state = &mut *self.servers.lock();
            let position = state.fleet.position(id);
            // Since this action, the fleet may have replaced the server.
            let Some(wanted) = state.wanted.clone().filter(|_| position.is_starting(id)) else {
                return;
            };
            // A server that has failed keeps its program, even if the layout has another one by now.
            let names: BTreeSet<usize> = state.entries.values().map(|entry| entry.name).collect();
            let name = (1..=names.len()).find(|name| !names.contains(name));
            let new = || Entry::new(now, wanted, name.unwrap_or(names.len() + 1));
            let entry = state.entries.entry(id).or_insert_with(new);
            (Arc::clone(&entry.server), position.has_hung(), position.is_trusted())
        };
        let must_close = server.framing == SocketFraming::Zhit;
        let started = match &server.source {
            ServerSource::Started { program, upkeep } => {
                self.start_process(now, id, program, must_close, upkeep).map(Some)
            }
            ServerSource::Connected(_) => Ok(None),
        };
        match started {
            Ok(connection) => {
                let mut probe = match connection {
                    // Some servers refuse hosts that connect and send nothing. So this connection should serve a Hit.
                    None => Probe::of_address(now, must_close && has_hung),
                    Some(connection) if is_trusted => Probe::of_process(now, connection, must_close).trusting(),
                    Some(connection) => Probe::of_process(now, connection, must_close),
                };
                if must_close && server.address().is_none() {
                    probe = probe.believing(is_trusted && self.expects_ready);
                }
                self.watched.entry(id).or_default().probe = Some(probe);
            }
            Err(error) => self.on_start_error(id, error),
        }
    }

    fn on_start_error(&mut self, id: ServerId, error: StartError) {
        self.watched.remove(&id);
        let state = self.servers.lock();
        if error.is_being_written && state.fleet.is_only_attempt(id) {
            // The last write is no change if it goes through a mapping, so try again without one.
            let policy = state.fleet.policy();
            self.servers.restart(state, policy, SETTLED_AFTER);
        } else {
            drop(state);
            self.servers.treat(id, None, Symptom::NotStarted(error.why));
        }
    }

    /// Starts the process of a server, or lets the server wait for a copy. Returns a connection to it.
    fn start_process(
        &mut self,
        now: Moment,
        id: ServerId,
        program: &Handler,
        has_frames: bool,
        upkeep: &Upkeep,
    ) -> Result<OwnedFd, StartError> {
        let connection = self.prepare_socket(id).map_err(|error| socket_error(&error))?;
        if upkeep.preloads {
            self.watched.entry(id).or_default().awaited = Some(Awaited::Template);
        } else {
            let equipment = self.equipment(id, has_frames, upkeep)?;
            let process = Process::start(&self.servers.context, program, equipment)?;
            self.on_started(now, id, program, process);
        }
        Ok(connection)
    }

    /// The settings for the next process of a server.
    fn equipment(&self, id: ServerId, has_frames: bool, upkeep: &Upkeep) -> Result<Equipment, String> {
        let state = self.servers.lock();
        let socket = state.entries.get(&id).and_then(|entry| entry.socket.as_ref());
        let socket = socket.ok_or_else(|| socket_error(&io::ErrorKind::NotFound.into()))?;
        let (listener, path) = (
            socket.inherit().map_err(|error| socket_error(&error))?,
            socket.path().to_owned(),
        );
        let (number, slots) = (state.fleet.number_of(id), state.fleet.policy().slots);
        drop(state);
        // Without the memory, the requests pass the worker.
        let memory = has_frames
            .then(|| Memory::new(self.servers.context.slots).ok())
            .flatten();
        Ok(Equipment {
            listener,
            path,
            memory,
            has_frames,
            group_record: self.group_record(id),
            number,
            slots,
            is_template: false,
            has_plain_output: upkeep.has_plain_output,
            max_memory: upkeep.max_memory,
            kill_memory: upkeep.kill_memory,
        })
    }

    /// The place for the group of the next process of a server.
    fn group_record(&self, id: ServerId) -> Words {
        let number = self.servers.lock().fleet.number_of(id);
        // The places for servers do not suffice for many processes, and a slot of a server has no spare processes of its own.
        let ahead = (number > 1).then(|| self.file.slot(number).group_ahead());
        ahead.flatten().unwrap_or_else(|| self.file.server_group(id))
    }

    /// Begins to watch the new process of a server.
    fn on_started(&mut self, now: Moment, id: ServerId, program: &Handler, mut process: Process) {
        let kind = if process.loading.is_some() {
            "template"
        } else {
            "server"
        };
        info!(
            "{kind} {} started (pid {})",
            handler::name_of(program),
            process.info.pid
        );
        let mut state = self.servers.lock();
        let earlier_lines = process.start_lines.unwrap_or(0);
        process.start_lines = state.fleet.is_only_attempt(id).then_some(earlier_lines);
        state.attempt.on_start();
        if process.loading.is_none() {
            state.history.on_start();
        }
        if let Some(entry) = state.entries.get_mut(&id) {
            entry.process = Some(Arc::clone(&process.info));
            entry.waiting_since = (now, entry.connected);
            entry.silence = Silence::default();
            entry.unended.clear();
        }
        let watched = self.watched.entry(id).or_default();
        (watched.process, watched.awaited) = (Some(process), None);
    }

    /// Creates the socket of a server if it has none. Returns a connection to it.
    fn prepare_socket(&self, id: ServerId) -> io::Result<OwnedFd> {
        let servers = &self.servers;
        let mut state = servers.lock();
        let entry = state.entries.get_mut(&id).ok_or(io::ErrorKind::NotFound)?;
        if entry.socket.is_none() {
            let path = servers
                .context
                .dir
                .join(format!("{}.s{}", servers.context.worker, entry.name));
            entry.socket = Some(ServerSocket::create(&path)?);
        }
        entry.connect()
    }

    /// Logs the output of the processes, and removes ended ones.
    fn remove_ended(&mut self, now: Moment) {
        let mut ended = Vec::new();
        let servers = &self.servers;
        let is_due = now >= self.paths_at;
        if is_due {
            self.paths_at = now + PATHS_EVERY;
        }
        for (&id, Watched { process, probe, .. }) in &mut self.watched {
            let Some(process) = process else { continue };
            let exit = process.exit();
            process.pass_on_output(exit.is_some(), servers);
            let Process {
                leader,
                output,
                program,
                start_lines,
                info,
                ..
            } = process;
            let pid = info.pid;
            if is_due || probe.is_some() {
                program.update(pid);
            }
            if let Some(exit) = exit {
                let is_for_client = info.is_killed_for_client.load(Ordering::Acquire);
                if is_for_client {
                    process.ending = process.ending.then(Ending::Killed);
                }
                let is_killed = signal_name(exit.status) == Some("SIGKILL") && process.ending == Ending::No;
                let cause = is_killed.then(|| cause_of_kill(process.memory_bytes));
                let report = servers
                    .reports
                    .on_end(info, exit, program, process.ending, cause.as_deref());
                let cause = cause.or_else(|| handler::cause_of_sigsys(exit.status, info.is_sandboxed));
                let cause = cause.map(|cause| format!(": {cause}")).unwrap_or_default();
                (servers.lock().history).on_end(clock::now(), info, exit.status, process.ending, report.as_deref());
                let how = match process.ending {
                    Ending::Aborted => {
                        format!("the server (pid {pid}) was killed, because it did not end its Hit in time")
                    }
                    Ending::TooLarge(excess) => format!("the server (pid {pid}) {excess}"),
                    _ if is_for_client => {
                        format!("the server (pid {pid}) was killed, because a client has stopped its request")
                    }
                    _ => format!("the server (pid {pid}) has ended ({}){cause}", exit.status),
                };
                let has_failed = process.ending == Ending::No && start_lines.is_none() && cause.is_empty();
                let how = explain(servers.context.sandbox.as_ref().filter(|_| has_failed), how);
                let how = with_report(how, report.as_deref());
                let is_unasked = matches!(process.ending, Ending::No | Ending::TooLarge(_));
                if report.is_some() || (is_unasked && start_lines.is_none()) {
                    warn!("{how}");
                } else {
                    info!("{how}");
                }
                info.end.get_or_init(|| (exit.status, how));
                let pipe = output.outlet.fd();
                leader.kill_group_and_reap(pipe.as_slice());
                let symptom = match process.ending {
                    Ending::TooLarge(excess) => Symptom::TooLarge { limit: excess.limit() },
                    _ => Symptom::Exited(exit.status),
                };
                ended.push((id, symptom));
            }
        }
        for (id, symptom) in ended {
            self.watched.remove(&id);
            self.servers.treat(id, None, symptom);
        }
    }

    /// Measures the memory of the processes, and notices those that have grown too large.
    fn check_memory(&mut self, now: Moment) {
        if now < self.measure_at {
            return;
        }
        let limit = (self.servers.lock().wanted.as_ref()).and_then(|server| server.upkeep().max_memory);
        self.measure_at = now + limit.map_or(MEMORY_EVERY, |_| LIMITED_MEMORY_EVERY);
        for (id, process) in processes(&mut self.watched) {
            let bytes = process.leader.resident_bytes();
            // A process that has just ended keeps its last size, for its report.
            if bytes > 0 {
                process.memory_bytes = bytes;
            }
            if limit.is_some_and(|limit| bytes > limit) {
                self.servers.treat(id, None, Symptom::Grown { bytes });
            }
        }
    }

    /// Keeps the addresses of names up to date, ends connections that no Hit has used, drops late answers to broadcasts, and
    /// begins to probe servers that may not work any more.
    fn check_addresses(&mut self, now: Moment) {
        let mut state = self.servers.lock();
        let state = &mut *state;
        for (id, entry) in &mut state.entries {
            if let Some(ServerAddress::Tcp(name)) = entry.address() {
                // This begins a lookup if the last one is old. The next connection reports an error.
                let _ = name.addresses();
            }
            entry.spare.take_if(|(_, since)| now.since(*since) >= SPARE_MAX);
            // Without a reader, a server would wait with its late answer, perhaps with a lock that pages need.
            if let Some(last) = entry.broadcast.as_ref().filter(|last| last.is_over) {
                dial::discard(&last.connection);
            }
            if std::mem::take(&mut entry.is_doubted) && state.fleet.position(*id).current() == Some(*id) {
                let probe = match entry.address() {
                    Some(_) => Some(Probe::of_address(now, false)),
                    None => entry.connect().ok().map(|one| Probe::of_process(now, one, false)),
                };
                let watched = self.watched.entry(*id).or_default();
                watched.probe = probe.or(watched.probe.take());
            }
        }
    }

    /// Drops the output of Hits that are over, and notices a process that does not end one. Such a Hit keeps its place for ever.
    fn check_unended(&self, now: Moment) {
        let mut state = self.servers.lock();
        state.stuck.iter().for_each(|connection| dial::discard(connection));
        state.free_places(now);
        let mut stuck = Vec::new();
        for (id, entry) in &mut state.entries {
            entry
                .unended
                .iter()
                .for_each(|(connection, ..)| dial::discard(connection));
            if entry.unended.extract_if(.., |(_, until, _)| *until <= now).count() > 0 {
                stuck.push(*id);
            }
        }
        drop(state);
        for id in stuck {
            self.servers.treat(id, None, Symptom::HitNotClosed);
        }
    }

    fn continue_probes(&mut self, now: Moment) {
        let probes = self
            .watched
            .iter_mut()
            .filter(|(_, one)| one.awaited.is_none())
            .filter_map(|(id, one)| Some((*id, one.probe.take()?)));
        for (id, probe) in probes.collect::<Vec<_>>() {
            let (server, has_waiting) = {
                let state = self.servers.lock();
                let Some(entry) = state.entries.get(&id) else { continue };
                let has_waiting = entry.socket.as_ref().is_some_and(ServerSocket::has_waiting);
                (Arc::clone(&entry.server), has_waiting)
            };
            let servers = Arc::clone(&self.servers);
            let context = &servers.context;
            let symptom = match probe.check(now, server.address(), has_waiting, context.wait_max()) {
                Ok(probe) => {
                    let (waited, must_close) = probe.waits_for(now);
                    self.watched.entry(id).or_default().probe = Some(probe);
                    // A look takes milliseconds, and most servers start within the patience.
                    let slow = self.process(id).filter(|_| waited >= context.timing.patience);
                    let is_held = slow.is_some_and(|process| process.info.debugger.look(now) == Debugged::Held);
                    Symptom::ProbeWaits {
                        waited,
                        must_close,
                        is_held,
                    }
                }
                // No Hit must get a server that is too large already. The next turn reports its end.
                Err(_)
                    if self
                        .process(id)
                        .and_then(|one| one.info.guard.as_ref())
                        .is_some_and(|guard| guard.look().is_none()) =>
                {
                    continue;
                }
                Err(Finding::Works { .. }) if self.process(id).is_some_and(|one| one.loading.is_some()) => {
                    self.refuse_program(id);
                    continue;
                }
                Err(Finding::Works {
                    connection,
                    has_said_so,
                }) => {
                    self.expects_ready = has_said_so;
                    self.on_works(now, id, connection);
                    continue;
                }
                // The next turn reports the end of the process.
                Err(_)
                    if self
                        .process_mut(id)
                        .is_some_and(|one| one.ending != Ending::No || one.leader.exit().is_some()) =>
                {
                    continue;
                }
                Err(Finding::Closes) => Symptom::Closes,
                Err(Finding::Unreachable(error)) => Symptom::Unreachable(error.to_string()),
            };
            self.servers.treat(id, server.address(), symptom);
        }
    }

    /// A probe has found that a server works, and has left this connection open.
    fn on_works(&mut self, now: Moment, id: ServerId, connection: Option<OwnedFd>) {
        let bytes = self.process_mut(id).map_or(0, |process| {
            process.info.debugger.on_works();
            (process.start_lines, process.memory_bytes) = (None, process.leader.resident_bytes());
            process.memory_bytes
        });
        let mut guard = self.servers.lock();
        let state = &mut *guard;
        let Some(entry) = state.entries.get_mut(&id) else {
            return;
        };
        if state.fleet.position(id).is_starting(id) {
            let limit = entry
                .server
                .upkeep()
                .max_memory
                .filter(|limit| bytes > *limit)
                .map(size);
            let text = limit.map(|limit| {
                let excess = kept::wording("already has more than --max-memory", "already has more than max_memory");
                format!("a new server {excess} ({limit}), so each one is replaced after its first Hit; raise the limit")
            });
            text.iter()
                .filter(|_| state.oversize != text)
                .for_each(|text| warn!("{text} above {}", size(bytes)));
            state.oversize = text;
        }
        let pid = if self.servers.context.processes > 1 {
            entry.pid()
        } else {
            0
        };
        let name = diagnosis::name(entry.address(), pid);
        // Some servers refuse hosts that connect and send nothing. So the next Hit uses this connection.
        let spare = connection.filter(|_| entry.address().is_some());
        entry.spare = spare.map(|connection| (connection, now));
        let has_old_header = entry
            .process
            .iter()
            .flat_map(|one| &one.memory)
            .any(Memory::has_old_header);
        drop(guard);
        if self.servers.on(id, Event::Works) {
            info!("{name} works");
            self.warn_of_slow_wake(id);
            self.servers.report_restarted();
        }
        if has_old_header && !std::mem::replace(&mut self.has_logged_old_header, true) {
            warn!(
                "{name} was compiled with the zhit.h of release 0.2.0, so its requests pass the worker; to make it faster, \
                 compile it again with the zhit.h of this release"
            );
        }
    }

    /// Warns once if the first page for a sleeping pool would give up before its server works.
    fn warn_of_slow_wake(&mut self, id: ServerId) {
        let state = self.servers.lock();
        let took = state.fleet.position(id).start_time();
        let may_lack_server = state.demand().is_some_and(|demand| demand.minimum == 0);
        if let Some(wait) = self
            .servers
            .context
            .client_wait
            .filter(|wait| may_lack_server && took > *wait)
            && !std::mem::replace(&mut self.has_logged_slow_wake, true)
        {
            warn!(
                "the server needs {} to start, and clients wait only {}, so the first page for a sleeping pool gets no slot; raise --wait, \
                 or use --min-processes 1",
                span(took),
                span(wait)
            );
        }
    }

    /// Notices processes that take no connections.
    fn check_queues(&mut self, now: Moment) {
        let servers = &self.servers;
        for (id, Process { info, held_since, .. }) in processes(&mut self.watched) {
            let debugger = &info.debugger;
            let waited = {
                let mut state = servers.lock();
                let is_starting = state.fleet.position(id).is_starting(id);
                let entry = state.entries.get_mut(&id);
                entry.map_or(Duration::ZERO, |entry| entry.waiting_for(now, is_starting))
            };
            let is_held = waited >= LOOK_EVERY && debugger.look(now) == Debugged::Held;
            *held_since = is_held.then(|| held_since.unwrap_or(now));
            let symptom = match *held_since {
                Some(since) => Symptom::Held {
                    held_for: now.since(since),
                    is_tool: debugger.is_tool(),
                },
                // This saves the look below, which takes milliseconds.
                None if waited < servers.context.timing.patience => continue,
                None => Symptom::HitsWait {
                    waited,
                    held_ago: debugger.held_at(now).map(|at| now.since(at)),
                },
            };
            servers.treat(id, None, symptom);
        }
    }
}

fn processes(watched: &mut BTreeMap<ServerId, Watched>) -> impl Iterator<Item = (ServerId, &mut Process)> {
    let all = watched.iter_mut();
    all.filter_map(|(id, one)| Some((*id, one.process.as_mut()?)))
}

fn socket_error(error: &io::Error) -> String {
    format!("cannot create the socket of the server: {error}")
}
