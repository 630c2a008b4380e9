//! Watches the workers that hold connections passed by this listener.

use std::collections::BTreeSet;
use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};

use rustix::event::epoll::{self, EventData, EventFlags};
use rustix::io::Errno;
use zhit_core::passed_connection::SlotRecord;
use zhit_core::protocol::{WorkerId, WorkerInstance};

use super::table::cannot_watch;
use crate::os::{Life, WatchedProcess};
use crate::runtime::state::WorkerFile;
use crate::runtime::{HostLock, Role, RuntimeDir, Workers, life_of_worker};

/// A process that can read the connections passed to a worker: the worker itself or, after it exits, one of its
/// servers.
struct Watched {
    worker: WorkerInstance,
    /// The worker's state file, which stays readable after its removal.
    file: WorkerFile,
    process: WatchedProcess,
}

pub(super) struct WatchedWorkers<'a> {
    dir: &'a RuntimeDir,
    /// Readable when one of the processes exits.
    epoll: OwnedFd,
    /// One process per worker.
    watched: Vec<Watched>,
    /// Ids and pids of workers that cannot be watched, because they run in another container.
    unwatched: BTreeSet<(WorkerId, u32)>,
}

impl<'a> WatchedWorkers<'a> {
    pub(super) fn new(dir: &'a RuntimeDir) -> Result<Self, String> {
        Ok(Self {
            dir,
            epoll: epoll::create(epoll::CreateFlags::CLOEXEC).map_err(cannot_watch)?,
            watched: Vec::new(),
            unwatched: BTreeSet::new(),
        })
    }

    /// Whether this process will notice when the worker exits.
    pub(super) fn has(&self, worker: WorkerInstance) -> bool {
        self.watched.iter().any(|one| one.worker == worker)
    }

    /// Starts watching the worker that currently has this id, and returns it. Returns `None` if its death cannot be
    /// detected, as with workers in other containers.
    pub(super) fn watch(&mut self, id: WorkerId) -> Option<WorkerInstance> {
        // A dead worker's id can be reused before we notice its death. Compare the processes too, or we would also move
        // the new worker's clients.
        let lock = HostLock::find(self.dir).ok()??;
        let pid = lock.process_with(Role::worker(id)).ok()??;
        let is_it = |one: &&Watched| one.worker.worker == id && one.process.pid() == pid && one.file.is_current();
        if let Some(known) = self.watched.iter().find(is_it) {
            return Some(known.worker);
        }
        if self.unwatched.contains(&(id, pid)) {
            return None;
        }
        // Earlier workers with the same id may have left their state files behind.
        let is_it = |member: &WorkerInstance| member.worker == id && life_of_worker(self.dir, *member) == Life::Runs;
        let worker = Workers::with_file(self.dir).ok()?.into_iter().find(is_it)?;
        let file = WorkerFile::open(self.dir, worker).ok()??;
        if !file.is_in_this_container() {
            self.unwatched.insert((id, pid));
            return None;
        }
        // This fails if no descriptor is free, in which case we try again for the next client.
        let process = self.open(pid, file.state(worker)?.start_ticks).ok()?;
        self.watched.push(Watched { worker, file, process });
        Some(worker)
    }

    fn open(&self, pid: u32, start_ticks: u64) -> io::Result<WatchedProcess> {
        let process = WatchedProcess::open_started(pid, start_ticks)?;
        epoll::add(&self.epoll, &process, EventData::new_u64(0), EventFlags::IN)?;
        Ok(process)
    }

    /// Returns the workers that have exited since the last call, and whether their servers are known to be dead too. A
    /// worker is reported only once none of its servers can be found.
    pub(super) fn take_ended(&mut self) -> Vec<(WorkerInstance, bool)> {
        let dead: Vec<_> = self.watched.extract_if(.., |one| one.process.has_ended()).collect();
        let mut ended = Vec::new();
        for Watched { worker, file, .. } in dead {
            match self.server_of(worker, &file) {
                Ok(Some(process)) => self.watched.push(Watched { worker, file, process }),
                none => ended.push((worker, none.is_ok())),
            }
        }
        ended
    }

    /// Finds a server of this dead worker that is still running. The kernel will kill it soon.
    ///
    /// # Errors
    /// Fails if it cannot tell whether there is one.
    fn server_of(&self, worker: WorkerInstance, file: &WorkerFile) -> io::Result<Option<WatchedProcess>> {
        let state = file.state(worker).ok_or(io::ErrorKind::InvalidData)?;
        let serving = state.slots.iter().filter_map(|slot| slot.group);
        for (pid, started) in serving.chain(state.groups) {
            match self.open(pid, started) {
                Ok(process) if !process.has_ended() => return Ok(Some(process)),
                Err(error) if Errno::from_io_error(&error) != Some(Errno::SRCH) => return Err(error),
                _ => {}
            }
        }
        Ok(None)
    }

    /// Reads the state files of all workers of this host.
    pub(super) fn slot_records(&self) -> Vec<SlotRecord> {
        let mut records = Vec::new();
        for worker in Workers::with_file(self.dir).unwrap_or_default() {
            let Ok(Some(file)) = WorkerFile::open(self.dir, worker) else {
                continue;
            };
            let has_ended = life_of_worker(self.dir, worker) == Life::Ended;
            let slots = file.state(worker).map_or_default(|state| state.slots);
            for (number, (activity, slot)) in (1..).zip(file.slots().zip(slots)) {
                let hit = slot.last.filter(|hit| hit.over.is_none());
                records.push(SlotRecord {
                    worker,
                    number,
                    has_ended,
                    turned_at: activity.turned_at,
                    serves: hit.map(|hit| (hit.key, hit.started)),
                });
            }
        }
        records
    }
}

impl AsFd for WatchedWorkers<'_> {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.epoll.as_fd()
    }
}
