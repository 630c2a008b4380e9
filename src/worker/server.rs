//! The servers of a worker (`--server`, `--connect`). Each Hit has its own connection to one of them.
//!
//! | module | task |
//! |---|---|
//! | `fleet` | decides when servers start and end, and which one gets new Hits |
//! | `supervisor` | starts and watches them, on the worker's control thread |
//! | `probe` | finds out whether a server takes connections |
//! | `process`, `socket` | a server process, and its socket |
//! | `debugger` | remembers what debuggers do with a server process |
//! | `claim`, `dial` | the share of a Hit in a server, and connections |
//! | `broadcast` | sends a broadcast to all server processes |
//!
//! This file has what the slots and the control thread share. A slot connects before it accepts a Hit. If that fails,
//! it declines, and the broker gives the Hit to another slot.

mod broadcast;
mod claim;
mod connection;
pub(super) mod crashes;
mod debugger;
mod dial;
pub mod lend;
mod lent;
mod probe;
mod process;
mod socket;
mod supervisor;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::os::fd::OwnedFd;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use rustix::net::Shutdown;
use tracing::warn;

pub(super) use self::broadcast::ServerBroadcast;
use self::claim::Silence;
pub use self::claim::{Claim, Connecting};
use zhit_core::fleet::{Action, Fleet, Policy, ServerId};

pub use self::connection::Connection;
pub use self::lent::Lent;
use self::debugger::Debugger;
use self::socket::{Refusal, ServerSocket};
pub(super) use self::supervisor::Supervisor;
use zhit_core::protocol::message::ServerState;
use zhit_core::protocol::{Moment, SocketFraming, Status, WorkerId};

use crate::layout::{Handler, Server, ServerAddress, ServerSource};
use crate::os::{Waker, clock};
use crate::worker::WorkerOptions;
use crate::worker::server::crashes::CrashReports;
use crate::worker::server::lend::Memory;

/// How long an unused connection to an address waits for a Hit. Some servers have few places.
const SPARE_MAX: Duration = Duration::from_secs(10);

/// How many ended processes to remember for the Hits that they have left.
const ENDS_MAX: usize = 16;

/// The servers, as the threads of the worker share them.
pub struct Servers {
    /// Directory of their sockets.
    dir: PathBuf,
    worker: WorkerId,
    slots: u32,
    /// Wakes the thread of the [`Supervisor`].
    waker: Waker,
    refusal: Refusal,
    /// How long one attempt to connect may delay a loop.
    wait_max: Duration,
    reports: Arc<CrashReports>,
    /// Whether the worker waits for its servers without a limit, as if a debugger held them (`--no-deadlines`).
    has_no_deadlines: bool,
    /// Whether the worker exits. Then it waits for no debugger.
    is_exiting: AtomicBool,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The server for new Hits, according to the latest options; `None`: they need no server.
    wanted: Option<Arc<Server>>,
    fleet: Fleet,
    /// Actions for the [`Supervisor`].
    actions: Vec<Action>,
    entries: BTreeMap<ServerId, Entry>,
    /// Servers that have closed the connection of a Hit without a reply. They may not work any more.
    doubted: BTreeSet<ServerId>,
    /// How the last process of each server has ended, after the number of its connections.
    ends: BTreeMap<ServerId, (u64, Status, String)>,
    trouble: Option<Trouble>,
}

impl State {
    /// Frees the places of Hits that are over, if their processes have closed the connections.
    fn free_places(&mut self) {
        for (id, entry) in &mut self.entries {
            let closed = entry
                .unended
                .extract_if(.., |(connection, _)| dial::is_closed(connection));
            closed.for_each(|_| self.fleet.free_place(*id));
        }
    }

    /// How the process has ended that served this connection; `None`: it has not, or the supervisor does not know yet.
    fn end_of(&self, id: ServerId, connection: u64) -> Option<(Status, String)> {
        let (connected, status, how) = self.ends.get(&id)?;
        (connection <= *connected).then(|| (*status, how.clone()))
    }
}

/// Why the newest server does not get all new Hits.
struct Trouble {
    state: ServerState,
    text: String,
}

/// A server that has been started, or an address.
struct Entry {
    server: Arc<Server>,
    /// `None` for an address.
    socket: Option<ServerSocket>,
    /// Process id, and start in clock ticks; zeros for an address.
    process: (u32, u64),
    /// `None` for an address.
    debugger: Option<Arc<Debugger>>,
    /// Through which the process borrows connections.
    memory: Option<Arc<Memory>>,
    /// Number of connections to the socket so far.
    connected: u64,
    /// The newest connection that has got a reply.
    answered: u64,
    silence: Arc<Silence>,
    /// An unused connection to the address, and since when it is unused.
    spare: Option<(OwnedFd, Moment)>,
    /// Connections of Hits that are over, and until when the process must close them.
    unended: Vec<(Arc<OwnedFd>, Moment)>,
    /// Since when connections wait, and the newest of them then.
    waiting_since: (Moment, u64),
    broadcast: Option<LastBroadcast>,
}

/// The connection of a server's last broadcast.
struct LastBroadcast {
    connection: OwnedFd,
    number: u64,
    /// Whether the broadcast has ended, with or without the answer.
    is_over: bool,
}

impl Entry {
    fn new(now: Moment, server: Arc<Server>) -> Self {
        Self {
            server,
            socket: None,
            process: (0, 0),
            debugger: None,
            memory: None,
            connected: 0,
            answered: 0,
            silence: Arc::default(),
            spare: None,
            unended: Vec::new(),
            waiting_since: (now, 0),
            broadcast: None,
        }
    }

    /// The address, if the server is not a process of this worker.
    fn address(&self) -> Option<&ServerAddress> {
        match &self.server.source {
            ServerSource::Connected(address) => Some(address),
            ServerSource::Started { .. } => None,
        }
    }

    /// Connects to the process.
    fn connect(&mut self) -> io::Result<OwnedFd> {
        let socket = self.socket.as_ref().ok_or(io::ErrorKind::NotFound)?;
        let connection = socket.connect()?;
        self.connected += 1;
        Ok(connection)
    }

    /// Connects a broadcast to the process, and numbers the connection. Or says why the broadcast must wait. So a process that
    /// hangs does not collect broadcasts, each with a thread.
    fn connect_broadcast(&mut self) -> Result<(OwnedFd, u64), &'static str> {
        let takes_no_connection = "has taken no connection";
        if self.socket.as_ref().is_none_or(ServerSocket::has_waiting) {
            return Err(takes_no_connection);
        }
        if self
            .broadcast
            .as_ref()
            .is_some_and(|last| !dial::is_closed(&last.connection))
        {
            return Err("has not ended the last broadcast");
        }
        let connection = self.connect().map_err(|_| takes_no_connection)?;
        self.broadcast = Some(LastBroadcast {
            connection: connection.try_clone().map_err(|_| takes_no_connection)?,
            number: self.connected,
            is_over: false,
        });
        Ok((connection, self.connected))
    }

    /// How long connections of Hits have waited while no newer one has got a reply. A server that `is_starting` may need longer.
    fn waiting_for(&mut self, now: Moment, is_starting: bool) -> Duration {
        let has_waiting = self.socket.as_ref().is_some_and(ServerSocket::has_waiting);
        // No other connection waited before the broadcast. So if none came after it, no Hit waits.
        let last = self.broadcast.as_ref();
        let only_broadcast = last.is_some_and(|last| last.number == self.connected);
        if is_starting || !has_waiting || only_broadcast || self.answered > self.waiting_since.1 {
            self.waiting_since = (now, self.connected);
        }
        now.since(self.waiting_since.0)
    }

    /// Ends the Hits whose connections the process has not taken.
    fn refuse_waiting(&mut self, refusal: &Refusal) {
        if let Some(socket) = self.socket.take() {
            socket.close(refusal);
        }
    }
}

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
        reports: Arc<CrashReports>,
    ) -> Result<Arc<Self>, String> {
        let mut refusal = Refusal::default();
        getrandom::fill(&mut refusal).map_err(|error| format!("cannot get random bytes: {error}"))?;
        Ok(Arc::new(Self {
            dir,
            worker,
            slots: options.slots,
            waker,
            refusal,
            // A turn may take a quarter of an interval (rule A1). The rest is for its other work.
            wait_max: options.timing.interval / 5,
            has_no_deadlines: options.has_no_deadlines,
            is_exiting: AtomicBool::new(false),
            reports,
            state: Mutex::default(),
        }))
    }

    /// Sets the handler of new Hits. A server gets new Hits as soon as it works, even if it is the same as before,
    /// because its program may be a new version. Until then, the old server gets them.
    pub fn set(&self, handler: &Handler, grace: Duration) {
        let mut state = self.lock();
        state.trouble = None;
        let Handler::Server(server) = handler else {
            state.wanted = None;
            return self.tell(state, Fleet::leave);
        };
        state.wanted = Some(Arc::new(server.clone()));
        let (max_hits, stops_first) = match server.source {
            ServerSource::Started {
                max_hits, stops_first, ..
            } => (max_hits, stops_first),
            ServerSource::Connected(_) => (None, false),
        };
        let policy = Policy {
            slots: self.slots,
            max_hits,
            stops_first,
            grace,
        };
        self.tell(state, |fleet, now, out| fleet.renew(now, policy, out));
    }

    /// Begins to connect a Hit to a server; `None`: no server works.
    pub fn connect(self: &Arc<Self>) -> Option<Connecting> {
        let mut guard = self.lock();
        let state = &mut *guard;
        let now = clock::now();
        state.free_places();
        let entry = state.entries.get_mut(&state.fleet.vacant()?)?;
        let id = state.fleet.claim(now, &mut state.actions)?;
        if !state.actions.is_empty() {
            self.waker.wake();
        }
        let spare = entry.spare.take().map(|(connection, _)| connection);
        let to_process = entry.address().is_none().then(|| entry.connect());
        // Only TCP needs time to connect.
        let stands = !matches!(entry.address(), Some(ServerAddress::Tcp(_)));
        let claim = Claim {
            servers: Some(Arc::clone(self)),
            id,
            is_broadcast: false,
            connection: entry.connected,
            server: Arc::clone(&entry.server),
            silence: Arc::clone(&entry.silence),
            memory: entry.memory.clone(),
        };
        // Dropping the claim locks the state again.
        drop(guard);
        let to_address = || {
            let begun = match &claim.server.source {
                ServerSource::Connected(address) => dial::connect(address, self.wait_max)?,
                ServerSource::Started { .. } => None,
            };
            begun.ok_or_else(|| probe::timed_out(false))
        };
        let unused = spare.filter(|spare| dial::is_open(spare)).map(Ok);
        match to_process.unwrap_or_else(|| unused.unwrap_or_else(to_address)) {
            Ok(connection) => Some(Connecting {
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

    /// Process id of the server that gets new Hits, if the worker has started it.
    pub fn pid(&self) -> Option<u32> {
        let state = self.lock();
        let entry = state.entries.get(&state.fleet.current()?)?;
        Some(entry.process.0).filter(|pid| *pid > 0)
    }

    /// The worker exits, so a debugger delays nothing any more.
    pub fn exit(&self) {
        self.is_exiting.store(true, Ordering::Relaxed);
    }

    fn is_exiting(&self) -> bool {
        self.is_exiting.load(Ordering::Relaxed)
    }

    /// The processes that a broadcast must reach.
    fn begin_broadcast(self: &Arc<Self>) -> Vec<Claim> {
        let mut state = self.lock();
        let ids = state.fleet.begin_broadcast().into_iter();
        let claim = |id| {
            let server = Arc::clone(&state.entries.get(&id)?.server);
            Some(Claim {
                servers: Some(Arc::clone(self)),
                id,
                is_broadcast: true,
                connection: 0,
                server,
                silence: Arc::default(),
                memory: None,
            })
        };
        ids.filter_map(claim).collect()
    }

    /// Tells a server that nothing more comes over the connection of its last broadcast.
    fn end_broadcast(&self, id: ServerId) {
        let mut state = self.lock();
        if let Some(last) = state.entries.get_mut(&id).and_then(|entry| entry.broadcast.as_mut()) {
            last.is_over = true;
            // This fails if the server has closed it.
            let _ = rustix::net::shutdown(&last.connection, Shutdown::Write);
        }
    }

    /// No new Hit comes.
    pub fn drain(&self) {
        self.tell(self.lock(), Fleet::drain);
    }

    /// Lets each server end after its last Hit. No other one starts.
    pub fn leave(&self) {
        self.tell(self.lock(), Fleet::leave);
    }

    /// Whether no server is left.
    pub fn have_ended(&self) -> bool {
        self.lock().fleet.is_empty()
    }

    /// Whether new Hits can be served.
    pub fn can_serve(&self) -> bool {
        let state = self.lock();
        state.wanted.is_none() || state.fleet.vacant().is_some()
    }

    /// The state of the server for new Hits, and a problem with it as text, which is empty if there is none. There can be
    /// a problem with a new server while the old one works.
    pub fn state(&self) -> (ServerState, String) {
        let state = self.lock();
        let is_working = state.wanted.is_none() || state.fleet.current().is_some();
        // A quiet pool needs no alarm until the next Hit. But with `raw`, an address takes connections even if its server hangs.
        let untried = state.fleet.untried().and_then(|id| state.entries.get(&id));
        let is_ready =
            untried.is_some_and(|entry| entry.address().is_none() || entry.server.framing == SocketFraming::Zhit);
        let (found, text) = match state.trouble.as_ref().filter(|_| !is_ready) {
            Some(trouble) => (trouble.state, trouble.text.clone()),
            None => (ServerState::Starting, String::new()),
        };
        (if is_working { ServerState::Working } else { found }, text)
    }

    /// Tells the Hits of a process how it has ended.
    fn report_end(&self, id: ServerId, status: Status, how: String) {
        let mut state = self.lock();
        let connected = state.entries.get(&id).map_or(0, |entry| entry.connected);
        state.ends.insert(id, (connected, status, how));
        if state.ends.len() > ENDS_MAX {
            state.ends.pop_first();
        }
    }

    /// How the process has ended that served this connection; `None`: it has not, or the supervisor does not know yet.
    fn end_of(&self, id: ServerId, connection: u64) -> Option<String> {
        self.lock().end_of(id, connection).map(|(_, how)| how)
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Reports an event to the fleet, and wakes the control thread if it must act or tell the broker.
    fn tell<T>(
        &self,
        mut state: MutexGuard<'_, State>,
        event: impl FnOnce(&mut Fleet, Moment, &mut Vec<Action>) -> T,
    ) -> T {
        let state = &mut *state;
        let was_settled = state.fleet.is_settled();
        let result = event(&mut state.fleet, clock::now(), &mut state.actions);
        let is_settled = state.fleet.is_settled();
        if is_settled {
            state.trouble = None;
        }
        if !state.actions.is_empty() || is_settled != was_settled {
            self.waker.wake();
        }
        result
    }

    /// Stores and logs why a server cannot be used. A repeated problem is logged once.
    fn report(&self, found: ServerState, mut text: String) {
        let mut state = self.lock();
        if state.fleet.current().is_some() {
            text += "; the old server stays in use";
        }
        if state.trouble.as_ref().is_none_or(|trouble| trouble.text != text) {
            warn!("{text}");
        }
        state.trouble = Some(Trouble { state: found, text });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Otherwise a server that has just started would count as hung at once.
    #[test]
    fn the_time_of_the_start_does_not_count_as_waiting() {
        const START: Duration = Duration::from_secs(30);
        let (dir, began_at) = (tempfile::tempdir().unwrap(), Moment::from_micros(1));
        let Handler::Server(server) = Handler::connected(ServerAddress::Path("unused".into())) else {
            unreachable!("a connected handler is a server");
        };
        let mut entry = Entry::new(began_at, Arc::new(server));
        entry.socket = Some(ServerSocket::create(&dir.path().join("server")).unwrap());
        let works_at = began_at + START;
        assert_eq!(entry.waiting_for(works_at, true), Duration::ZERO);
        let _hit = entry.connect().unwrap();
        assert_eq!(entry.waiting_for(works_at, false), Duration::ZERO);
        assert_eq!(entry.waiting_for(works_at + START, false), START);
    }
}
