//! Starts a server: creates its socket, starts its process, and begins its probe.

use std::collections::BTreeSet;
use std::io;
use std::os::fd::OwnedFd;
use std::sync::Arc;

use tracing::info;
use zhit_core::diagnosis::Symptom;
use zhit_core::fleet::ServerId;
use zhit_core::protocol::{Moment, SocketFraming};

use super::Supervisor;
use crate::layout::{Handler, ServerSource, Upkeep};
use crate::os::{Words, clock};
use crate::worker::handler;
use crate::worker::server::hit::loan::Memory;
use crate::worker::server::shared::entry::Entry;
use crate::worker::server::shared::restart::SETTLED_AFTER;
use crate::worker::server::shared::silence::Silence;
use crate::worker::server::shared::socket::ServerSocket;
use crate::worker::server::supervisor::probe::Probe;
use crate::worker::server::supervisor::process::{Equipment, Process, StartError};
use crate::worker::server::supervisor::template::Awaited;

impl Supervisor {
    /// Starts a server, or connects to its address, and begins to probe it.
    pub(super) fn start(&mut self, id: ServerId) {
        let now = clock::now();
        let (server, has_hung, is_trusted) = {
            let state = &mut *self.servers.lock();
            let position = state.fleet.position(id);
            // Since this action, the fleet may have replaced the server.
            let Some(wanted) = state.wanted.clone().filter(|_| position.is_starting(id)) else {
                return;
            };
            // A copy has the settings of its template, which may be the old one.
            let template = state.fleet.template_of(id).and_then(|id| self.templates.get(&id));
            let wanted = template.map_or(wanted, |template| Arc::clone(&template.server));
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

    pub(super) fn on_start_error(&mut self, id: ServerId, error: StartError) {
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
    pub(super) fn equipment(&self, id: ServerId, has_frames: bool, upkeep: &Upkeep) -> Result<Equipment, String> {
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
    pub(super) fn group_record(&self, id: ServerId) -> Words {
        let number = self.servers.lock().fleet.number_of(id);
        // The places for servers do not suffice for many processes, and a slot of a server has no spare processes of its own.
        let ahead = (number > 1).then(|| self.file.slot(number).group_ahead());
        ahead.flatten().unwrap_or_else(|| self.file.server_group(id))
    }

    /// Begins to watch the new process of a server.
    pub(super) fn on_started(&mut self, now: Moment, id: ServerId, program: &Handler, mut process: Process) {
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
        if let Some(probe) = &mut watched.probe {
            probe.on_process_started(now);
        }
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
}

fn socket_error(error: &io::Error) -> String {
    format!("cannot create the socket of the server: {error}")
}
