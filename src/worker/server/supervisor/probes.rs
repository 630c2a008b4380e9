//! Finds out whether new servers work, and whether running ones still take and close their connections.

use std::os::fd::OwnedFd;
use std::sync::Arc;
use std::time::Duration;

use tracing::{info, warn};
use zhit_core::diagnosis::{self, Symptom};
use zhit_core::fleet::{Event, ServerId};
use zhit_core::protocol::Moment;
use zhit_core::text::human::span;

use super::memory::note_oversize;
use super::{Supervisor, processes};
use crate::layout::ServerAddress;
use crate::os::Debugged;
use crate::worker::crashes::Ending;
use crate::worker::server::hit::loan::Memory;
use crate::worker::server::shared::debugger::LOOK_EVERY;
use crate::worker::server::shared::dial;
use crate::worker::server::shared::socket::ServerSocket;
use crate::worker::server::supervisor::probe::{Finding, Probe};
use crate::worker::server::supervisor::process::Process;

/// How long an unused connection to an address waits for a Hit. Some servers have few places.
const SPARE_MAX: Duration = Duration::from_secs(10);

impl Supervisor {
    /// Keeps the addresses of names up to date, ends connections that no Hit has used, drops late answers to broadcasts, and
    /// begins to probe servers that may not work any more.
    pub(super) fn check_addresses(&mut self, now: Moment) {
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
    pub(super) fn check_unended(&self, now: Moment) {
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

    pub(super) fn continue_probes(&mut self, now: Moment) {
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
            let limit = entry.server.upkeep().max_memory;
            note_oversize(&mut state.oversize, bytes, limit);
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
    pub(super) fn check_queues(&mut self, now: Moment) {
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
