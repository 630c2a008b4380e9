//! A worker's entry on its host: its number, its state file, and a directory for its handlers. Also reads the entries
//! of other workers.

use std::collections::BTreeSet;
use std::sync::Arc;

use zhit_core::protocol::{Incarnation, WorkerId, WorkerInstance};
use zhit_core::state::WorkerState;

use super::dir::RuntimeDir;
use super::files::TRIES;
use super::leftovers::{clean_up_number, life_of_worker, with_space};
use super::lock::{HostLock, Role, RoleLock, WORKERS_MAX};
use super::state::{WorkerFile, WorkerInfo, worker_name, worker_of};
use super::{RuntimeError, WorkerDir};
use crate::os::Life;
use crate::os::clock::pause;

/// The entry of this process as a worker. Dropping it removes the entry.
#[derive(Debug)]
pub struct Presence {
    member: WorkerInstance,
    lock: HostLock,
    file: WorkerFile,
    scratch: Arc<WorkerDir>,
    // Dropped last, so that another worker can take the number only after the files are gone.
    #[expect(dead_code, reason = "other processes see the lock")]
    role: RoleLock,
}

impl Presence {
    /// Registers this process as a worker, with the lowest free number.
    pub fn enter(dir: &RuntimeDir, info: &WorkerInfo) -> Result<Self, RuntimeError> {
        let lock = HostLock::open(dir)?;
        with_space(dir.place(), || Self::enter_with(lock, dir, info))
    }

    fn enter_with(lock: HostLock, dir: &RuntimeDir, info: &WorkerInfo) -> Result<Self, RuntimeError> {
        for number in 1..=WORKERS_MAX {
            let id = WorkerId(number);
            let Some(role) = lock.try_take(Role::worker(id))? else {
                continue;
            };
            clean_up_number(dir, id, &role);
            let random = getrandom::u64().map_err(RuntimeError::io("get random bytes for", dir.path()))?;
            // Zero means "no incarnation" elsewhere.
            let member = WorkerInstance::new(id, Incarnation(random.max(1)));
            let path = dir.path().join("scratch").join(worker_name(member));
            let scratch = WorkerDir::make(&path).map_err(RuntimeError::io("create", path))?;
            return Ok(Self {
                member,
                lock,
                file: WorkerFile::create(dir, member, info)?,
                scratch: Arc::new(scratch),
                role,
            });
        }
        Err(RuntimeError::Full(dir.path().to_owned()))
    }

    /// Identifies this worker among all workers that have ever run on this host.
    pub const fn member(&self) -> WorkerInstance {
        self.member
    }

    /// The worker's state file.
    pub const fn file(&self) -> &WorkerFile {
        &self.file
    }

    /// The directory for the worker's handlers.
    pub const fn scratch(&self) -> &Arc<WorkerDir> {
        &self.scratch
    }

    /// Finds a living worker of this pool that runs [something else](WorkerFile::set_program), and what that is.
    pub fn other_program_in_pool(&self, dir: &RuntimeDir) -> Option<(WorkerId, String)> {
        let own = self.file.program()?;
        self.find_in_pool(dir, |file| file.program().filter(|program| *program != own))
    }

    /// Finds a living worker of this pool with another command or directory, and its pid in this container.
    pub fn other_command_in_pool(&self, dir: &RuntimeDir) -> Option<(WorkerId, Option<u64>)> {
        let own = self.file.command()?;
        self.find_in_pool(dir, |file| (file.command()? != own).then(|| file.pid()))
    }

    fn find_in_pool<T>(&self, dir: &RuntimeDir, read: impl Fn(&WorkerFile) -> Option<T>) -> Option<(WorkerId, T)> {
        let pool = self.file.pool();
        Workers::with_file(dir).ok()?.into_iter().find_map(|member| {
            let file = WorkerFile::open(dir, member).ok()??;
            let found = read(&file).filter(|_| file.pool() == pool)?;
            (life_of_worker(dir, member) == Life::Runs).then_some((member.worker, found))
        })
    }

    /// Whether other processes can see this worker. If not, its files were removed or replaced, and it must register
    /// again (rule L22).
    pub fn is_in_place(&self) -> bool {
        self.lock.is_in_place() && self.file.is_in_place() && !self.scratch.is_replaced()
    }
}

impl Drop for Presence {
    fn drop(&mut self) {
        self.file.leave();
        self.scratch.remove();
    }
}

/// The state files of a host's workers.
#[derive(Debug, Default)]
pub struct Workers {
    /// The workers that were requested. A dead worker may have the same number as a living one.
    pub all: Vec<WorkerState>,
    /// Whether every living worker has a file.
    pub complete: bool,
}

impl Workers {
    /// Reads the files of all living workers, and of these `others`. Unreadable files are logged and left out.
    ///
    /// # Errors
    /// [`RuntimeError::Io`] if the directory cannot be read.
    pub fn read(dir: &RuntimeDir, others: &BTreeSet<WorkerInstance>) -> Result<Self, RuntimeError> {
        for _ in 1..TRIES {
            let workers = Self::read_once(dir, others)?;
            if workers.complete {
                return Ok(workers);
            }
            // A new worker has a number before it has a file, so wait briefly.
            pause();
        }
        Self::read_once(dir, others)
    }

    fn read_once(dir: &RuntimeDir, others: &BTreeSet<WorkerInstance>) -> Result<Self, RuntimeError> {
        let living = match HostLock::find(dir)? {
            Some(lock) => lock.workers()?,
            None => Vec::new(),
        };
        let mut all = Vec::new();
        for member in Self::with_file(dir)? {
            let holds_lock = living.iter().any(|(id, _)| *id == member.worker);
            // If the lock file was replaced, it does not show all living workers.
            let is_wanted = others.contains(&member) || holds_lock || life_of_worker(dir, member) == Life::Runs;
            if is_wanted && let Some(state) = WorkerFile::read(dir, member) {
                all.push(state);
            }
        }
        // A dead worker with the same number may have left its file.
        let has_file = |(id, _): &(WorkerId, u32)| all.iter().any(|state| state.member.worker == *id && state.alive);
        let complete = living.iter().all(has_file);
        Ok(Self { all, complete })
    }

    /// All workers that have a state file, dead ones included.
    pub fn with_file(dir: &RuntimeDir) -> Result<Vec<WorkerInstance>, RuntimeError> {
        let names = dir.names("members")?;
        Ok(names.iter().filter_map(|name| worker_of(name)).collect())
    }
}
