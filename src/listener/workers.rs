//! Watches the workers whose slots have connections of this listener's clients. If a worker dies, the clients that it has not
//! begun to serve get another slot.

use std::collections::BTreeSet;
use std::io;

use bytes::Bytes;
use rustix::io::Errno;
use zhit_core::protocol::{Member, WorkerId};

use super::greeting::has_left;
use super::hits::Token;
use super::listener::Listener;
use super::shared::Shared;
use crate::os::{HeldProcess, Life, clock};
use crate::runtime::state::WorkerFile;
use crate::runtime::{HostLock, Role, Workers, life_of_worker};
use crate::sockets::handover;
use crate::term::exit::Failure;

/// The number of the events of all workers. Connections have random numbers.
pub(super) const WORKERS: Token = 0;

/// A process that can read from the connections that a worker has got: the worker, and after its end one of its servers.
struct Reader {
    worker: Member,
    /// The worker's state file, which stays readable after its removal.
    file: WorkerFile,
    process: HeldProcess,
}

#[derive(Default)]
pub(super) struct WatchedWorkers {
    /// One process of each worker.
    readers: Vec<Reader>,
    /// Workers of other containers and older releases, with their processes. They cannot be watched.
    unwatched: BTreeSet<(WorkerId, u32)>,
}

impl WatchedWorkers {
    /// Whether this process will notice the end of this worker.
    pub(super) fn has(&self, worker: Member) -> bool {
        self.readers.iter().any(|one| one.worker == worker)
    }
}

impl Shared<'_> {
    /// The worker that has this number now, if this process can notice its death. That is impossible for workers in other
    /// containers.
    pub(super) fn watch_worker(&mut self, id: WorkerId) -> Option<Member> {
        // A dead worker loses its number before this process notices its death. Otherwise, clients of the next one would be moved, too.
        let lock = HostLock::find(self.brokers.dir).ok()??;
        let pid = lock.process_with(Role::worker(id)).ok()??;
        let is_it = |one: &&Reader| one.worker.worker == id && one.process.pid() == pid && one.file.is_current();
        if let Some(known) = self.workers.readers.iter().find(is_it) {
            return Some(known.worker);
        }
        if self.workers.unwatched.contains(&(id, pid)) {
            return None;
        }
        // Earlier workers with this number may have left their files.
        let is_it = |member: &Member| member.worker == id && life_of_worker(self.brokers.dir, *member) == Life::Runs;
        let worker = Workers::with_file(self.brokers.dir).ok()?.into_iter().find(is_it)?;
        let file = WorkerFile::open(self.brokers.dir, worker).ok()??;
        if !file.is_in_this_container() || !file.marks_connections() {
            self.workers.unwatched.insert((id, pid));
            return None;
        }
        // This fails if no descriptor is free. The next client tries again.
        let process = HeldProcess::open_started(pid, file.state(worker)?.start_ticks).ok()?;
        self.watch(&process, WORKERS).ok()?;
        self.workers.readers.push(Reader { worker, file, process });
        Some(worker)
    }

    /// A server of this dead worker that still runs. The kernel ends it soon.
    ///
    /// # Errors
    /// If it is unknown whether there is one.
    fn server_of(&self, worker: Member, file: &WorkerFile) -> Result<Option<HeldProcess>, Failure> {
        let state = file.state(worker).ok_or("the state file is damaged")?;
        let serving = state.slots.iter().filter_map(|slot| slot.group);
        for (pid, started) in serving.chain(state.groups) {
            match HeldProcess::open_started(pid, started) {
                Ok(process) if !process.has_ended() => {
                    self.watch(&process, WORKERS)?;
                    return Ok(Some(process));
                }
                Err(error) if !is_gone(&error) => return Err(error.to_string().into()),
                _ => {}
            }
        }
        Ok(None)
    }
}

fn is_gone(error: &io::Error) -> bool {
    error.raw_os_error() == Some(Errno::SRCH.raw_os_error())
}

impl Listener<'_> {
    /// Looks for workers that have ended together with their servers. Only this process still has their clients' connections. If a
    /// connection has no [mark](handover::has_begun), its first request has not begun, and the client gets another slot. The other
    /// clients notice that their connection ends.
    pub(super) fn end_workers(&mut self) -> Result<(), Failure> {
        let readers = std::mem::take(&mut self.shared.workers.readers);
        let (ended, others): (Vec<_>, _) = readers.into_iter().partition(|one| one.process.has_ended());
        self.shared.workers.readers = others;
        for Reader { worker, file, .. } in ended {
            let server = self.shared.server_of(worker, &file);
            if let Ok(Some(process)) = server {
                self.shared.workers.readers.push(Reader { worker, file, process });
                continue;
            }
            for token in self.shared.hits.on_worker_ended(worker) {
                let Some(connection) = self.shared.hits.take_connection(token) else {
                    continue;
                };
                if has_left(&connection, self.shared.options.framing) {
                    self.shared.hits.end(clock::now(), token, None);
                } else if server.is_ok() && !handover::has_begun(&connection) {
                    self.move_client(token, (connection, Bytes::new()))?;
                }
            }
        }
        Ok(())
    }
}
