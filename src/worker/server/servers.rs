//! What the slots and the control thread may ask and order about the servers.
//!
//! A slot connects before it accepts a Hit. If that fails, it declines, and the broker gives the Hit to another slot.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use zhit_core::fleet::{Fleet, Policy};
use zhit_core::protocol::message::ServerState;
use zhit_core::protocol::{SocketFraming, WorkerId};

use super::claim::Connecting;
use super::crashes::CrashReports;
use super::registry::{Context, Registry};
use crate::layout::{Handler, ServerSource};
use crate::os::Waker;
use crate::worker::WorkerOptions;

/// The servers of a worker.
pub struct Servers(pub(super) Arc<Registry>);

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
        let context = Context {
            dir,
            worker,
            pool: options.pool.clone(),
            host: options.place.host.clone(),
            slots: options.slots,
            timing: options.timing,
            has_no_deadlines: options.has_no_deadlines,
        };
        Ok(Arc::new(Self(Arc::new(Registry::new(context, waker, reports)?))))
    }

    /// Sets the handler of new Hits. A server gets new Hits as soon as it works, even if it is the same as before,
    /// because its program may be a new version. Until then, the old server gets them.
    pub fn set(&self, handler: &Handler, grace: Duration) {
        let mut state = self.0.lock();
        state.trouble = None;
        let Handler::Server(server) = handler else {
            state.wanted = None;
            return self.0.tell(state, Fleet::leave);
        };
        state.wanted = Some(Arc::new(server.clone()));
        let (max_hits, stops_first) = match server.source {
            ServerSource::Started {
                max_hits, stops_first, ..
            } => (max_hits, stops_first),
            ServerSource::Connected(_) => (None, false),
        };
        let policy = Policy {
            slots: self.0.context.slots,
            max_hits,
            stops_first,
            grace,
        };
        self.0.tell(state, |fleet, now, out| fleet.renew(now, policy, out));
    }

    /// Begins to connect a Hit to a server; `None`: no server works.
    pub fn connect(&self) -> Option<Connecting> {
        Connecting::begin(&self.0)
    }

    /// Process id of the server that gets new Hits, if the worker has started it.
    pub fn pid(&self) -> Option<u32> {
        let state = self.0.lock();
        let entry = state.entries.get(&state.fleet.current()?)?;
        Some(entry.process.0).filter(|pid| *pid > 0)
    }

    /// The worker exits, so a debugger delays nothing any more.
    pub fn exit(&self) {
        self.0.exit();
    }

    /// No new Hit comes.
    pub fn drain(&self) {
        self.0.tell(self.0.lock(), Fleet::drain);
    }

    /// Lets each server end after its last Hit. No other one starts.
    pub fn leave(&self) {
        self.0.tell(self.0.lock(), Fleet::leave);
    }

    /// Whether no server is left.
    pub fn have_ended(&self) -> bool {
        self.0.lock().fleet.is_empty()
    }

    /// Whether new Hits can be served.
    pub fn can_serve(&self) -> bool {
        let state = self.0.lock();
        state.wanted.is_none() || state.fleet.vacant().is_some()
    }

    /// The state of the server for new Hits, and a problem with it as text, which is empty if there is none. There can be
    /// a problem with a new server while the old one works.
    pub fn state(&self) -> (ServerState, String) {
        let state = self.0.lock();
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
}
