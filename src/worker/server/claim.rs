//! The share of a Hit in a server, and its connection.

use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use rustix::net::Shutdown;
use zhit_core::diagnosis::{self, Symptom};
use zhit_core::fleet::ServerId;
use zhit_core::protocol::limits::KILL_AFTER;
use zhit_core::protocol::{Moment, SlotId, SocketFraming};

use super::debugger::Debugger;
use super::lend::Memory;
use super::registry::Registry;
use super::silence::Asker;
use super::{dial, probe};
#[cfg(test)]
use crate::layout::Handler;
use crate::layout::{Server, ServerAddress};
use crate::os::{Debugged, Stat, clock};
use crate::sockets::Stream;

/// A connection of a Hit to its server, which may not stand yet.
pub struct Connecting {
    connection: OwnedFd,
    claim: Claim,
    give_up_at: Moment,
    /// Whether it is known that the connection stands.
    stands: bool,
}

impl Connecting {
    /// Begins to connect a Hit to a server; `None`: no server has a place. `left`: the server that the Hit leaves.
    pub(super) fn begin(servers: &Arc<Registry>, left: Option<ServerId>) -> Option<Self> {
        servers.check_retirements();
        let mut guard = servers.lock();
        let state = &mut *guard;
        let now = clock::now();
        state.free_places();
        let entry = state.entries.get_mut(&state.fleet.vacant(left)?)?;
        let due_at = state.fleet.next_deadline();
        let id = state.fleet.claim(now, left, &mut state.actions)?;
        if !state.actions.is_empty() || state.fleet.next_deadline() != due_at {
            servers.waker.wake();
        }
        let spare = entry.spare.take().map(|(connection, _)| connection);
        let to_process = entry.address().is_none().then(|| entry.connect());
        // Only TCP needs time to connect.
        let stands = !matches!(entry.address(), Some(ServerAddress::Tcp(_)));
        let kill_after = entry.server.upkeep().kill_after.unwrap_or(KILL_AFTER);
        let claim = Claim {
            servers: Some(Arc::clone(servers)),
            id,
            is_broadcast: false,
            connection: entry.connected,
            server: Arc::clone(&entry.server),
            kill_after: state.fleet.policy().belongs_to_hit.then_some(kill_after),
            silence: entry.silence.asker(),
            memory: entry.memory.clone(),
        };
        // Dropping the claim locks the state again.
        drop(guard);
        let to_address = || {
            let connect = |address| dial::connect(address, servers.context.wait_max());
            let begun = claim.server.address().map_or(Ok(None), connect)?;
            begun.ok_or_else(|| probe::timed_out(false))
        };
        let unused = spare.filter(|spare| dial::is_open(spare)).map(Ok);
        match to_process.unwrap_or_else(|| unused.unwrap_or_else(to_address)) {
            Ok(connection) => Some(Self {
                connection,
                claim,
                give_up_at: now + probe::CONNECT_MAX,
                stands,
            }),
            Err(error) => {
                claim.report_unreachable(&error);
                None
            }
        }
    }

    /// Whether the connection stands; `None`: it has failed.
    pub fn is_established(&self, now: Moment) -> Option<bool> {
        if self.stands {
            return Some(true);
        }
        let error = match dial::is_established(&self.connection) {
            Ok(false) if now >= self.give_up_at => probe::timed_out(true),
            Ok(is_established) => return Some(is_established),
            Err(error) => error,
        };
        self.claim.report_unreachable(&error);
        None
    }

    /// The established connection, and the claim that it needs.
    pub(super) fn into_parts(self) -> (Stream, Claim) {
        (Stream::new(self.connection), self.claim)
    }

    /// The server's process id, and its start in clock ticks; zeros if it is not a process of this worker.
    pub fn process(&self) -> (u32, u64) {
        self.claim.process()
    }

    /// When to call [`is_established`](Self::is_established) at the latest.
    pub const fn give_up_at(&self) -> Moment {
        self.give_up_at
    }
}

impl AsFd for Connecting {
    /// Writable once the connection stands, or has failed.
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.connection.as_fd()
    }
}

/// The share of a Hit or broadcast in a server. Drop it after the connection.
pub struct Claim {
    /// `None` in tests.
    servers: Option<Arc<Registry>>,
    pub(super) id: ServerId,
    /// Whether it belongs to a broadcast. This says nothing about how the server serves Hits.
    is_broadcast: bool,
    /// Number of the Hit's connection.
    pub(super) connection: u64,
    pub(super) server: Arc<Server>,
    /// If the process belongs to this Hit: how long a call may go on after its deadline.
    pub(super) kill_after: Option<Duration>,
    silence: Asker,
    /// The memory that it shares with the server, if it may borrow connections.
    memory: Option<Arc<Memory>>,
}

impl Claim {
    /// Begins a broadcast, with a claim on each process that it must reach.
    pub(super) fn for_broadcast(servers: &Arc<Registry>) -> Vec<Self> {
        let mut state = servers.lock();
        let ids = state.fleet.begin_broadcast().into_iter();
        let claim = |id| {
            let server = Arc::clone(&state.entries.get(&id)?.server);
            Some(Self {
                servers: Some(Arc::clone(servers)),
                id,
                is_broadcast: true,
                connection: 0,
                server,
                kill_after: None,
                silence: Asker::default(),
                memory: None,
            })
        };
        ids.filter_map(claim).collect()
    }

    /// A claim on a server that this worker does not know, for tests.
    #[cfg(test)]
    pub fn elsewhere(address: ServerAddress) -> Self {
        let Handler::Server(server) = Handler::connected(address) else {
            unreachable!("a connected handler is a server");
        };
        Self {
            servers: None,
            id: 0,
            is_broadcast: false,
            connection: 0,
            server: Arc::new(server),
            kill_after: None,
            silence: Asker::default(),
            memory: None,
        }
    }

    /// Whether the server is a process of this worker.
    pub fn is_of_process(&self) -> bool {
        self.server.address().is_none()
    }

    /// Name of the server, for people.
    pub fn name(&self) -> String {
        diagnosis::name(self.server.address(), self.process().0)
    }

    /// The server's process id, and its start in clock ticks; zeros if it is not a process of this worker.
    pub fn process(&self) -> (u32, u64) {
        let state = self.servers.as_ref().map(|servers| servers.lock());
        let entry = state.as_ref().and_then(|state| state.entries.get(&self.id));
        entry.map_or((0, 0), |entry| entry.process)
    }

    /// What debuggers do with the server; `None`: it is not a process of this worker.
    fn debugger(&self) -> Option<Arc<Debugger>> {
        self.servers.as_ref()?.lock().entries.get(&self.id)?.debugger.clone()
    }

    /// When a debugger last held the server; `None`: never, or the worker exits and waits for no debugger. This takes
    /// milliseconds, so call it only when a time is over.
    pub fn held_at(&self, now: Moment) -> Option<Moment> {
        let servers = self.servers.as_ref().filter(|servers| !servers.is_exiting())?;
        if servers.context.has_no_deadlines {
            return Some(now);
        }
        self.debugger()?.held_at(now)
    }

    /// Whether a debugger holds the server now. With `--no-deadlines`, zhit assumes this if a request `is_overdue`.
    pub fn is_held(&self, is_overdue: bool) -> bool {
        if self
            .servers
            .as_ref()
            .is_some_and(|servers| servers.context.has_no_deadlines)
        {
            return is_overdue;
        }
        let debugger = self.debugger();
        debugger.is_some_and(|debugger| debugger.look(clock::now()) == Debugged::Held)
    }

    /// The server's process and thread that serve this slot, if the server names its threads after slots, as `zhit.h` does.
    pub fn thread_of(&self, slot: SlotId) -> Option<(u32, u32)> {
        self.debugger()?.thread_named(&slot.to_string())
    }

    /// The memory for lending connections to the server; `None`: it is not a process of this worker.
    pub fn memory(&self) -> Option<&Memory> {
        self.memory.as_deref()
    }

    /// The Hit is over, but the server has not closed this connection, so it may still run the Hit. A process gets no other Hit in its
    /// place until it closes the connection. If it has not done so `until` this time, another process replaces it.
    pub fn keep_place(&self, connection: Arc<OwnedFd>, until: Moment) {
        let Some(servers) = self
            .servers
            .as_ref()
            .filter(|_| self.is_of_process() && !self.is_broadcast)
        else {
            return;
        };
        let mut state = servers.lock();
        if state.end_of(self.id, self.connection).is_some() {
            return;
        }
        // This fails if the server has closed the connection.
        let _ = rustix::net::shutdown(&connection, Shutdown::Write);
        state.fleet.keep_place(self.id);
        if let Some(entry) = state.entries.get_mut(&self.id) {
            entry.unended.push((connection, until));
        }
        servers.waker.wake();
    }

    /// Whether a signal has stopped the server. A debugger stops it in another way.
    pub fn is_stopped(&self) -> bool {
        Stat::of(self.process().0).is_some_and(|stat| stat.state == 'T')
    }

    /// Whether these first bytes of the connection are from this worker, because the server process has never taken the
    /// connection. Then none of the Hit's requests ran.
    pub fn is_refusal(&self, bytes: &[u8]) -> bool {
        self.servers.as_ref().is_some_and(|servers| servers.refusal == bytes)
    }

    /// Connects to the server that gets new Hits now; `None`: there is none with this framing.
    pub fn connect_again(&self, framing: SocketFraming) -> Option<(Stream, Self)> {
        let connecting = Connecting::begin(self.servers.as_ref()?, Some(self.id))?;
        (connecting.claim.server.framing == framing).then(|| connecting.into_parts())
    }

    /// Whether no other server will work, because the worker exits or has another handler.
    pub fn is_last(&self) -> bool {
        let may_serve = |servers: &Arc<Registry>| servers.lock().fleet.may_serve();
        !self.servers.as_ref().is_some_and(may_serve)
    }

    /// The server gets a request.
    pub fn report_request(&self, now: Moment, grace: Duration) {
        self.silence.on_request(now, grace);
    }

    /// The server has sent something at this time. `is_first`: for the first time in this Hit.
    pub fn report_output(&self, at: Moment, is_first: bool) {
        self.silence.on_output(at);
        let Some(servers) = self.servers.as_ref().filter(|_| is_first && !self.is_broadcast) else {
            return;
        };
        let mut state = servers.lock();
        if let Some(entry) = state.entries.get_mut(&self.id) {
            entry.answered = entry.answered.max(self.connection);
        }
        servers.tell(state, |fleet, now, out| fleet.on_reply(now, self.id, out));
    }

    /// A request has succeeded, for the first time in this Hit.
    pub fn report_success(&self) {
        if let Some(servers) = self.servers.as_ref().filter(|_| !self.is_broadcast) {
            servers.tell(servers.lock(), |fleet, now, out| fleet.on_success(now, self.id, out));
        }
    }

    /// The server has closed the connection after it had begun a request.
    pub fn report_lost_request(&self) {
        if let Some(servers) = self.servers.as_ref().filter(|_| self.kill_after.is_some()) {
            servers.tell(servers.lock(), |fleet, now, _| fleet.on_lost_request(now, self.id));
        }
    }

    /// Whether zhit's own debugger reads the stacks of the server, which counts as hung already.
    pub fn is_being_read(&self) -> bool {
        let is_reading = |servers: &Arc<Registry>| servers.reports.is_reading(self.process().0);
        self.servers.as_ref().is_some_and(is_reading)
    }

    /// Whether the process that served the connection has ended or is ending, and how it has ended if the worker knows it.
    fn end(&self) -> (bool, Option<String>) {
        let Some(servers) = self.servers.as_ref().filter(|_| self.is_of_process()) else {
            return (false, None);
        };
        // Read this first. If a new process runs by now, the end of the old one is known.
        let is_ending = Stat::of(self.process().0).is_none_or(|stat| stat.is_exiting);
        let how = servers.end_of(self.id, self.connection);
        (is_ending || how.is_some(), how)
    }

    /// Whether the process that served the connection has ended or is ending.
    pub fn has_ended(&self) -> bool {
        self.end().0
    }

    /// Describes to the client that the server has closed the connection. If the server has crashed, the text says where the
    /// report is. `None`: the server is just ending, so ask again.
    pub fn describe_loss(&self, when: &str) -> Option<String> {
        let (has_ended, how) = self.end();
        how.or_else(|| (!has_ended).then(|| format!("{} closed the connection{when}", self.name())))
    }

    /// The server has closed the Hit's connection without a reply.
    pub fn report_lost(&self) {
        if let Some(servers) = &self.servers {
            servers.lock().doubted.insert(self.id);
            servers.waker.wake();
        }
    }

    /// A request has passed its deadline.
    pub fn report_late(&self, now: Moment, grace: Duration) {
        let is_silent = self.silence.is_for(now, grace, self.held_at(now));
        self.report(Symptom::Late { grace, is_silent });
    }

    /// The server has not ended the Hit within the grace. Returns the path of the report about it.
    pub fn report_hung(&self, now: Moment, grace: Duration) -> Option<PathBuf> {
        let is_silent = self.silence.is_for(now, grace, self.held_at(now));
        self.report(Symptom::HitNotEnded { grace, is_silent })
    }

    fn report_unreachable(&self, error: &io::Error) {
        self.report(Symptom::Unreachable(error.to_string()));
    }

    fn report(&self, symptom: Symptom) -> Option<PathBuf> {
        self.servers.as_ref()?.treat(self.id, self.server.address(), symptom)
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        if let Some(servers) = &self.servers {
            servers.tell(servers.lock(), |fleet, now, out| {
                if self.is_broadcast {
                    fleet.end_broadcast(now, self.id, out);
                } else {
                    fleet.release(now, self.id, out);
                }
            });
        }
    }
}
