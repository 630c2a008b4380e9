//! The share of a Hit in a server, and its connection.

use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use humantime::format_duration;
use rustix::net::Shutdown;
use tracing::warn;
use zhit_core::fleet::ServerId;

use super::debugger::Debugger;
use super::{Servers, dial, probe};
#[cfg(test)]
use crate::layout::{Handler, ServerAddress};
use crate::os::{Debugged, Stat, clock, flood};
use zhit_core::protocol::message::ServerState;
use zhit_core::protocol::{Moment, SlotId, SocketFraming};

use crate::layout::{Server, ServerSource};
use crate::sockets::Stream;
use crate::worker::server::crashes::with_report;
use crate::worker::server::lend::Memory;

/// A connection of a Hit to its server, which may not stand yet.
pub struct Connecting {
    pub(super) connection: OwnedFd,
    pub(super) claim: Claim,
    pub(super) give_up_at: Moment,
    /// Whether it is known that the connection stands.
    pub(super) stands: bool,
}

impl Connecting {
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
    pub(super) servers: Option<Arc<Servers>>,
    pub(super) id: ServerId,
    /// Whether it belongs to a broadcast. This says nothing about how the server serves Hits.
    pub(super) is_broadcast: bool,
    /// Number of the Hit's connection.
    pub(super) connection: u64,
    pub(super) server: Arc<Server>,
    pub(super) silence: Arc<Silence>,
    /// The memory that it shares with the server, if it may borrow connections.
    pub(super) memory: Option<Arc<Memory>>,
}

/// How long a server process has been silent although it had requests. All its Hits share this.
#[derive(Debug, Default)]
pub(super) struct Silence {
    /// When it got the first request after its last output, in microseconds; 0: it has got none.
    since: AtomicU64,
    /// When it got its last request.
    last_request: AtomicU64,
}

impl Silence {
    /// The server gets a request. If the one before is older than `grace`, its client has given up, and its age proves nothing.
    fn on_request(&self, now: Moment, grace: Duration) {
        let last = Moment::from_micros(self.last_request.swap(now.as_micros(), Ordering::Relaxed));
        if now.since(last) > grace || self.since.load(Ordering::Relaxed) == 0 {
            self.since.store(now.as_micros(), Ordering::Relaxed);
        }
    }

    /// The server has sent something at this time.
    fn on_output(&self, at: Moment) {
        let (since, order) = (&self.since, Ordering::Relaxed);
        // This fails if the server has been silent since a later request.
        let _ = since.fetch_update(order, order, |since| (since <= at.as_micros()).then_some(0));
    }

    /// Whether the server has sent nothing to any Hit for this long, although it had requests, and no debugger held it.
    fn is_for(&self, now: Moment, span: Duration, held_at: Option<Moment>) -> bool {
        let since = self.since.load(Ordering::Relaxed);
        let begins_at = Moment::from_micros(since).max(held_at.unwrap_or_default());
        since > 0 && now.since(begins_at) >= span
    }
}

impl Claim {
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
            silence: Arc::default(),
            memory: None,
        }
    }

    /// Whether the server is a process of this worker.
    pub fn is_of_process(&self) -> bool {
        matches!(self.server.source, ServerSource::Started { .. })
    }

    /// Name of the server, for people.
    pub fn name(&self) -> String {
        match (&self.server.source, self.process().0) {
            (ServerSource::Connected(address), _) => format!("the server at {address}"),
            (ServerSource::Started { .. }, 0) => "the server".to_owned(),
            (ServerSource::Started { .. }, pid) => format!("the server (pid {pid})"),
        }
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
        if servers.has_no_deadlines {
            return Some(now);
        }
        self.debugger()?.held_at(now)
    }

    /// Whether a debugger holds the server now. With `--no-deadlines`, zhit assumes this if a request `is_overdue`.
    pub fn is_held(&self, is_overdue: bool) -> bool {
        if self.servers.as_ref().is_some_and(|servers| servers.has_no_deadlines) {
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
        let connecting = self.servers.as_ref()?.connect()?;
        (connecting.claim.server.framing == framing).then(|| connecting.into_parts())
    }

    /// Whether no other server will work, because the worker exits or has another handler.
    pub fn is_last(&self) -> bool {
        let may_serve = |servers: &Arc<Servers>| servers.lock().fleet.may_serve();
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

    /// Begins a report about a process that does not answer, and returns its path. Call this before the fleet learns of the
    /// hang: a server is not ended while its stacks are being read.
    fn examine(&self, servers: &Servers) -> Option<PathBuf> {
        let (pid, start_ticks) = self.process();
        let is_process = pid > 0;
        is_process.then(|| servers.reports.on_hang(pid, start_ticks)).flatten()
    }

    /// A request has passed its deadline. One slow page proves nothing if the server serves others.
    pub fn report_late(&self, now: Moment, grace: Duration) {
        let Some(servers) = self
            .servers
            .as_ref()
            .filter(|_| self.silence.is_for(now, grace, self.held_at(now)))
        else {
            return;
        };
        let report = self.examine(servers);
        if servers.tell(servers.lock(), |fleet, now, out| fleet.on_silent(now, self.id, out)) {
            let (name, span) = (self.name(), format_duration(grace));
            let text = format!("{name} counts as hung: it has answered no request for {span}; look into its log");
            servers.report(ServerState::Failed, with_report(text, report.as_deref()));
        }
    }

    /// The server has not ended the Hit within the grace. If it has sent nothing to other Hits either, it gets no new ones
    /// until it has proven that it works. Returns the path of the report about it.
    pub fn report_hung(&self, now: Moment, grace: Duration) -> Option<PathBuf> {
        let servers = self.servers.as_ref()?;
        let (name, span) = (self.name(), format_duration(grace));
        let report = self.examine(servers);
        if !self.silence.is_for(now, grace, self.held_at(now)) {
            let text = format!("{name} has not ended a Hit for {span}, but answers; look into its log");
            warn!("{}", with_report(text, report.as_deref()));
            if self.is_of_process() {
                servers.tell(servers.lock(), |fleet, now, out| fleet.on_stuck_hit(now, self.id, out));
            }
        } else if servers.tell(servers.lock(), |fleet, now, out| fleet.on_hung(now, self.id, out)) {
            let text = format!("{name} counts as hung: it has not ended a Hit for {span}; look into its log");
            servers.report(ServerState::Failed, with_report(text, report.as_deref()));
        } else if flood::may_log_line(now) {
            // The server gets no new Hits anyway.
            let text = format!("{name} has not ended a Hit for {span}; look into its log");
            warn!("{}", with_report(text, report.as_deref()));
        }
        report
    }

    /// The Hit cannot connect to the server.
    pub(super) fn report_unreachable(&self, error: &io::Error) {
        let Some(servers) = &self.servers else { return };
        servers.tell(servers.lock(), |fleet, now, out| {
            if self.is_of_process() {
                // The process runs, but its socket was removed.
                fleet.on_hung(now, self.id, out)
            } else {
                fleet.on_failed(now, self.id, out)
            }
        });
        servers.report(ServerState::Failed, unreachable_text(&self.name(), error));
    }
}

/// Describes a failed connection, for people.
pub(super) fn unreachable_text(name: &str, error: &io::Error) -> String {
    format!("cannot connect to {name}: {error}; start it, or correct its address")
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

#[cfg(test)]
mod tests {
    use super::*;

    /// A client that disconnects, or a crash, leaves a request without an answer.
    #[test]
    fn an_old_request_without_an_answer_proves_no_hang() {
        const GRACE: Duration = Duration::from_secs(10);
        let (silence, start) = (Silence::default(), Moment::from_micros(1));
        silence.on_request(start, GRACE);
        let after_pause = start + GRACE * 6;
        silence.on_request(after_pause, GRACE);
        assert!(!silence.is_for(after_pause + GRACE / 2, GRACE, None));
        // Pages go on, and none is answered.
        silence.on_request(after_pause + GRACE / 2, GRACE);
        assert!(silence.is_for(after_pause + GRACE, GRACE, None));
        silence.on_output(after_pause + GRACE);
        silence.on_request(after_pause + GRACE, GRACE);
        assert!(!silence.is_for(after_pause + GRACE, GRACE, None));
    }
    #[test]
    fn the_silence_of_a_server_begins_anew_after_a_debugger() {
        const GRACE: Duration = Duration::from_secs(10);
        let (silence, start) = (Silence::default(), Moment::from_micros(1));
        silence.on_request(start, GRACE);
        let held_at = start + GRACE * 12;
        assert!(!silence.is_for(held_at + GRACE / 2, GRACE, Some(held_at)));
        assert!(silence.is_for(held_at + GRACE, GRACE, Some(held_at)));
    }
}
