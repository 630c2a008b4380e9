//! Starts and watches the servers, as the fleet decides. Runs on the worker's control thread, because the kernel ends the
//! processes with this thread.

use std::collections::BTreeMap;
use std::io;
use std::os::fd::OwnedFd;
use std::sync::Arc;
use std::time::Duration;

use humantime::format_duration;
use rustix::process::Signal;
use tracing::{info, warn};
use zhit_core::fleet::{Action, Fleet, ServerId};
use zhit_core::protocol::message::ServerState;
use zhit_core::protocol::time::earliest;
use zhit_core::protocol::{Moment, SocketFraming, Status};

use super::claim::unreachable_text;
use super::debugger::LOOK_EVERY;
use super::probe::{Finding, Probe};
use super::process::{self, Process};
use super::socket::ServerSocket;
use super::{Entry, SPARE_MAX, dial};
use crate::layout::{Handler, ServerAddress, ServerSource};
use crate::net::{Interest, Poll};
use crate::os::{Debugged, clock, start_ticks};
use crate::term::log::SERVER_OUTPUT;
use crate::worker::handler;
use crate::worker::server::crashes::with_report;
use crate::worker::server::lend::Memory;
use crate::worker::shared::Worker;

/// A new server may need a minute until it takes connections: this many times the patience. Then clients without a
/// `--wait` no longer wait for it.
pub(super) const START_PATIENCES: u32 = 12;

/// If a debugger holds a server for this many intervals, waiting Hits get another one. Tools that only read the stacks, such
/// as `pstack`, need less.
const HELD_INTERVALS: u32 = 2;

/// Sockets have one of this many names, so that their paths stay short. No worker has as many servers at the same time.
const NAMES: u64 = 10_000;

pub(in crate::worker) struct Supervisor {
    worker: Arc<Worker>,
    processes: BTreeMap<ServerId, Process>,
    probes: BTreeMap<ServerId, Probe>,
    has_logged_old_header: bool,
}

impl Supervisor {
    pub(in crate::worker) fn new(worker: Arc<Worker>) -> Self {
        process::remember_dir();
        Self {
            worker,
            processes: BTreeMap::new(),
            probes: BTreeMap::new(),
            has_logged_old_header: false,
        }
    }

    /// Does what is due.
    pub(in crate::worker) fn turn(&mut self) {
        let now = clock::now();
        self.remove_ended();
        self.check_addresses(now);
        self.check_unended(now);
        self.continue_probes(now);
        self.check_queues(now);
        loop {
            let servers = &self.worker.servers;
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

    /// Adds events of the processes to `poll`.
    pub(in crate::worker) fn wait_for<'a>(&'a self, poll: &mut Poll<'a>) {
        for Process { leader, lines, .. } in self.processes.values() {
            poll.fd(leader, Interest::READ);
            lines.add_to(poll, true);
        }
    }

    /// When the next turn is due without an event.
    pub(in crate::worker) fn next_deadline(&self) -> Option<Moment> {
        let probes = self.probes.values().map(Probe::next_deadline).min();
        earliest(probes, self.worker.servers.lock().fleet.next_deadline())
    }

    fn perform(&mut self, action: Action) {
        let servers = &self.worker.servers;
        match action {
            Action::Stop(id) | Action::Kill(id) if self.must_not_end(id) => {
                servers.tell(servers.lock(), |fleet, now, _| fleet.on_debugged(now, id));
            }
            Action::Start(id) => self.start(id),
            Action::Refuse(id) => {
                if let Some(entry) = servers.lock().entries.get_mut(&id) {
                    entry.refuse_waiting(&servers.refusal);
                }
            }
            Action::Stop(id) => match self.processes.get_mut(&id) {
                Some(process) => {
                    process.is_stopping = true;
                    process.leader.terminate();
                }
                // An address has no process to wait for.
                None => {
                    self.fail(id);
                }
            },
            Action::Kill(id) => {
                if let Some(Process { leader, .. }) = self.processes.get(&id) {
                    warn!("the server (pid {}) did not end within the grace: killed", leader.pid());
                    leader.signal(Signal::KILL);
                }
            }
            Action::Remove(id) => {
                self.probes.remove(&id);
                if let Some(mut entry) = servers.lock().entries.remove(&id) {
                    entry.refuse_waiting(&servers.refusal);
                }
            }
        }
    }

    /// Whether a debugger is attached. A tool that has itself started the server must end with it, unless it holds the server
    /// now. An exiting worker waits for no debugger, except for its own one, which reads the stacks of a hung server.
    fn must_not_end(&self, id: ServerId) -> bool {
        let servers = &self.worker.servers;
        let Some(Process { leader, debugger, .. }) = self.processes.get(&id) else {
            return false;
        };
        let is_debugged = || match debugger.look(clock::now()) {
            Debugged::No => false,
            Debugged::Attached => !debugger.is_tool(),
            Debugged::Held => true,
        };
        servers.reports.is_reading(leader.pid()) || (!servers.is_exiting() && is_debugged())
    }

    /// Starts a server, or connects to its address, and begins to probe it.
    fn start(&mut self, id: ServerId) {
        let now = clock::now();
        let (program, must_close, has_hung) = {
            let mut state = self.worker.servers.lock();
            let state = &mut *state;
            let Some(wanted) = state.wanted.clone() else { return };
            // A server that has failed keeps its program, even if the layout has another one by now.
            let entry = state.entries.entry(id).or_insert_with(|| Entry::new(now, wanted));
            let program = match &entry.server.source {
                ServerSource::Started { program, .. } => Some(program.clone()),
                ServerSource::Connected(_) => None,
            };
            let must_close = entry.server.framing == SocketFraming::Zhit;
            (program, must_close, state.fleet.has_hung())
        };
        let started = program.map(|program| self.start_process(now, id, &program)).transpose();
        match started {
            Ok(connection) => {
                let probe = match connection {
                    // Some servers refuse hosts that connect and send nothing. So this connection should serve a Hit.
                    None => Probe::of_address(now, must_close && has_hung),
                    Some(connection) => Probe::of_process(now, connection, must_close),
                };
                self.probes.insert(id, probe);
            }
            Err(why) => {
                self.fail(id);
                self.worker.servers.report(ServerState::Failed, why);
            }
        }
    }

    /// Starts a process, and returns a connection to probe it.
    fn start_process(&mut self, now: Moment, id: ServerId, program: &Handler) -> Result<OwnedFd, String> {
        let sockets = self.prepare_socket(id);
        let (listener, connection) =
            sockets.map_err(|error| format!("cannot create the socket of the server: {error}"))?;
        let framing = self
            .worker
            .servers
            .lock()
            .entries
            .get(&id)
            .map(|entry| entry.server.framing);
        let lends = framing == Some(SocketFraming::Zhit);
        // Without the memory, the requests pass the worker.
        let memory = lends.then(|| Memory::new(self.worker.options.slots).ok());
        let (memory, file) = memory.flatten().unzip();
        let process = Process::start(&self.worker, id, program, listener, file.as_ref())?;
        let pid = process.leader.pid();
        info!("server {} started (pid {pid})", handler::name_of(program));
        if let Some(entry) = self.worker.servers.lock().entries.get_mut(&id) {
            entry.process = (pid, start_ticks(pid).unwrap_or(0));
            entry.debugger = Some(Arc::clone(&process.debugger));
            entry.memory = memory.map(Arc::new);
            let reports = &self.worker.servers.reports;
            entry
                .memory
                .iter()
                .for_each(|memory| reports.on_start(pid, Arc::clone(memory)));
            entry.waiting_since = (now, entry.connected);
            entry.silence = Arc::default();
            entry.unended.clear();
        }
        self.processes.insert(id, process);
        Ok(connection)
    }

    /// Returns the socket for a new process, and a connection to it.
    fn prepare_socket(&self, id: ServerId) -> io::Result<(OwnedFd, OwnedFd)> {
        let servers = &self.worker.servers;
        let mut state = servers.lock();
        let entry = state.entries.get_mut(&id).ok_or(io::ErrorKind::NotFound)?;
        if entry.socket.is_none() {
            let path = servers.dir.join(format!("{}.s{}", servers.worker, id % NAMES));
            entry.socket = Some(ServerSocket::create(&path)?);
        }
        let socket = entry.socket.as_ref().ok_or(io::ErrorKind::NotFound)?;
        Ok((socket.inherit()?, entry.connect()?))
    }

    /// Logs the output of the processes, and removes ended ones.
    fn remove_ended(&mut self) {
        let mut ended = Vec::new();
        let servers = &self.worker.servers;
        for (id, process) in &mut self.processes {
            let Process {
                leader, lines, program, ..
            } = process;
            let (pid, exit) = (leader.pid(), leader.exit());
            program.update(pid);
            // After the end of the process, this is all that it has written.
            lines.read(|line| {
                info!(target: SERVER_OUTPUT, "server {pid}: {line}");
                program.on_line(line);
            });
            if let Some(exit) = exit {
                let report = servers.reports.on_end(pid, exit, program, process.is_stopping);
                let how = format!("the server (pid {pid}) has ended ({})", exit.status);
                let how = with_report(how, report.as_deref());
                if report.is_some() {
                    warn!("{how}");
                } else {
                    info!("{how}");
                }
                servers.report_end(*id, exit.status, how);
                let pipe = lines.outlet().fd();
                leader.kill_group_and_reap(pipe.as_slice());
                ended.push((*id, exit.status));
            }
        }
        for (id, status) in ended {
            self.processes.remove(&id);
            if self.fail(id) {
                self.report_exit(status);
            }
        }
    }

    /// Reports to the fleet that a server has ended or does not answer. Returns whether it failed soon after its start.
    fn fail(&mut self, id: ServerId) -> bool {
        self.probes.remove(&id);
        let servers = &self.worker.servers;
        servers.tell(servers.lock(), |fleet, now, out| fleet.on_failed(now, id, out))
    }

    fn report_exit(&self, status: Status) {
        let servers = &self.worker.servers;
        let mut text = format!("the server exited soon after its start ({status}); its output is in the worker's log");
        if servers.lock().fleet.current().is_some() {
            text += "; if it cannot run twice at the same time (a lock, a port, a licence), use --stop-first";
        }
        servers.report(ServerState::Failed, text);
    }

    /// Keeps the addresses of names up to date, ends connections that no Hit has used, drops late answers to broadcasts, and
    /// begins to probe servers that may not work any more.
    fn check_addresses(&mut self, now: Moment) {
        let mut state = self.worker.servers.lock();
        let state = &mut *state;
        for entry in state.entries.values_mut() {
            if let Some(ServerAddress::Tcp(name)) = entry.address() {
                // This begins a lookup if the last one is old. The next connection reports an error.
                let _ = name.addresses();
            }
            entry.spare.take_if(|(_, since)| now.since(*since) >= SPARE_MAX);
            // Without a reader, a server would wait with its late answer, perhaps with a lock that pages need.
            if let Some(last) = entry.broadcast.as_ref().filter(|last| last.is_over) {
                dial::discard(&last.connection);
            }
        }
        for id in std::mem::take(&mut state.doubted) {
            if state.fleet.current() == Some(id)
                && let Some(entry) = state.entries.get_mut(&id)
            {
                let probe = match entry.address() {
                    Some(_) => Some(Probe::of_address(now, false)),
                    None => entry
                        .connect()
                        .ok()
                        .map(|connection| Probe::of_process(now, connection, false)),
                };
                self.probes.extend(probe.map(|probe| (id, probe)));
            }
        }
    }

    /// Drops the output of Hits that are over, and replaces a process that does not end one. Such a Hit keeps its place for ever.
    fn check_unended(&self, now: Moment) {
        let mut state = self.worker.servers.lock();
        let state = &mut *state;
        state.free_places();
        for (id, entry) in &mut state.entries {
            entry
                .unended
                .iter()
                .for_each(|(connection, _)| dial::discard(connection));
            let is_stuck = entry.unended.extract_if(.., |(_, until)| *until <= now).count() > 0;
            if is_stuck && state.fleet.on_stuck_hit(now, *id, &mut state.actions) {
                let pid = entry.process.0;
                warn!(
                    "the server (pid {pid}) has not closed the connection of a Hit that is over; starting another one"
                );
            }
        }
    }

    fn continue_probes(&mut self, now: Moment) {
        for (id, probe) in std::mem::take(&mut self.probes) {
            let (server, has_waiting) = {
                let state = self.worker.servers.lock();
                let Some(entry) = state.entries.get(&id) else { continue };
                let has_waiting = entry.socket.as_ref().is_some_and(ServerSocket::has_waiting);
                (Arc::clone(&entry.server), has_waiting)
            };
            let address = match &server.source {
                ServerSource::Connected(address) => Some(address),
                ServerSource::Started { .. } => None,
            };
            match probe.check(now, address, has_waiting, self.worker.servers.wait_max) {
                Ok(probe) => {
                    self.report_slow_start(now, id, &probe);
                    self.probes.insert(id, probe);
                }
                Err(finding) => self.on_finding(now, id, finding),
            }
        }
    }

    /// Reports why a server that has started gets no Hits yet.
    fn report_slow_start(&self, now: Moment, id: ServerId, probe: &Probe) {
        let (patience, servers) = (self.worker.options.timing.patience, &self.worker.servers);
        let (waited, what) = probe.waits_for(now);
        if waited < patience {
            return;
        }
        let (is_starting, has_hung) = {
            let state = servers.lock();
            (state.fleet.is_starting(id), state.fleet.has_hung())
        };
        if !is_starting {
            return;
        }
        let process = self.processes.get(&id);
        let pid = process.map_or(0, |process| process.leader.pid());
        let is_held = process.is_some_and(|process| process.debugger.look(now) == Debugged::Held);
        let is_patient = waited < patience * START_PATIENCES && !has_hung;
        let is_patient = is_patient || is_held || servers.has_no_deadlines;
        let span = format_duration(patience);
        let text = match pid {
            _ if is_held => format!("a debugger holds the server (pid {pid}), so it gets no Hits yet; let it continue"),
            1.. => format!(
                "the server has {what} for {span} (pid {pid}); unless it is still starting, it must accept connections on file \
                 descriptor 3, and close each one that ends, and a script must start it with exec"
            ),
            0 => format!("the server has {what} for {span}; look into its log, or start it again"),
        };
        let found = if is_patient {
            ServerState::Starting
        } else {
            ServerState::Failed
        };
        servers.report(found, text);
    }

    fn on_finding(&mut self, now: Moment, id: ServerId, finding: Finding) {
        let servers = Arc::clone(&self.worker.servers);
        if let (Finding::Works(_), Some(process)) = (&finding, self.processes.get(&id)) {
            process.debugger.on_works();
        }
        let name = {
            let mut state = servers.lock();
            let Some(entry) = state.entries.get_mut(&id) else {
                return;
            };
            let name = match entry.address() {
                Some(address) => format!("the server at {address}"),
                // Without its pid, so that the log has a repeated problem only once.
                None => "the server".to_owned(),
            };
            if let Finding::Works(connection) = finding {
                // Some servers refuse hosts that connect and send nothing. So the next Hit uses this connection.
                let spare = connection.filter(|_| entry.address().is_some());
                entry.spare = spare.map(|connection| (connection, now));
                let has_old_header = entry.memory.as_ref().is_some_and(|memory| memory.has_old_header());
                if servers.tell(state, |fleet, now, out| fleet.on_works(now, id, out)) {
                    info!("{name} works");
                }
                if has_old_header && !std::mem::replace(&mut self.has_logged_old_header, true) {
                    warn!(
                        "{name} was compiled with the zhit.h of release 0.2.0, so its requests pass the worker; to make it faster, \
                         compile it again with the zhit.h of this release"
                    );
                }
                return;
            }
            name
        };
        let text = match finding {
            Finding::Unreachable(error) => unreachable_text(&name, &error),
            _ => format!("{name} closes each connection at once; look into its output or log"),
        };
        if let Some(process) = self.processes.get_mut(&id) {
            if process.leader.exit().is_some() {
                // The next turn reports the end of the process.
                return;
            }
            servers.tell(servers.lock(), |fleet, now, out| fleet.on_hung(now, id, out));
        } else {
            self.fail(id);
        }
        servers.report(ServerState::Failed, text);
    }

    /// Notices processes that take no connections, and moves their waiting Hits to a server that works.
    fn check_queues(&mut self, now: Moment) {
        let (patience, interval) = (self.worker.options.timing.patience, self.worker.options.timing.interval);
        let servers = &self.worker.servers;
        for (id, process) in &mut self.processes {
            let waiting = {
                let mut state = servers.lock();
                let is_starting = state.fleet.is_starting(*id);
                let entry = state.entries.get_mut(id);
                entry.map_or(Duration::ZERO, |entry| entry.waiting_for(now, is_starting))
            };
            let (pid, debugger) = (process.leader.pid(), &process.debugger);
            let is_held = waiting >= LOOK_EVERY && debugger.look(now) == Debugged::Held;
            process.held_since = is_held.then(|| process.held_since.unwrap_or(now));
            let has_waited = |since: Moment| now.since(since) >= patience;
            let has_hung = !is_held && waiting >= patience && debugger.held_at(now).is_none_or(has_waited);
            // Another server would not have the debugger of this one.
            let is_patient = servers.has_no_deadlines || (is_held && debugger.is_tool());
            let mut state = servers.lock();
            match process.held_since {
                None if !has_hung => {}
                _ if !state.fleet.is_in_use(*id) => {
                    if state.fleet.current().is_some()
                        && let Some(socket) = state.entries.get_mut(id).and_then(|entry| entry.socket.as_ref())
                    {
                        // Another server serves these Hits.
                        socket.refuse_waiting(&servers.refusal);
                    }
                }
                _ if is_patient => {}
                Some(since) => {
                    if now.since(since) >= interval * HELD_INTERVALS
                        && servers.tell(state, |fleet, now, out| fleet.on_held(now, *id, out))
                    {
                        warn!(
                            "a debugger holds the server (pid {pid}); new Hits get another one as soon as that works"
                        );
                    }
                }
                None => {
                    drop(state);
                    let report = servers.reports.on_hang(pid, start_ticks(pid).unwrap_or(0));
                    servers.tell(servers.lock(), |fleet, now, out| fleet.on_hung(now, *id, out));
                    let span = format_duration(patience);
                    let text = format!("the server (pid {pid}) counts as hung: it has taken no connection for {span}");
                    servers.report(ServerState::Failed, with_report(text, report.as_deref()));
                }
            }
        }
    }
}
