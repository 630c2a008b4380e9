//! A worker's entry on its host: its number, its state file, and a directory for its handlers. Also reads and cleans up
//! the entries of other workers.

use std::collections::BTreeSet;
use std::fs::{self, File, TryLockError};
use std::io;
use std::path::{Path, PathBuf};

use zhit_core::protocol::{Incarnation, WorkerId, WorkerInstance};
use zhit_core::state::WorkerState;

use super::RuntimeError;
use super::dir::RuntimeDir;
use super::files::LockedDir;
use super::lock::{HostLock, Role, RoleLock, WORKERS_MAX};
use super::state::{WorkerFile, WorkerInfo, worker_name, worker_of};
use crate::os::Life;
use crate::os::clock::pause;

/// How many times to try an operation on files that another process is changing at the same time.
const TRIES: u32 = 5;

/// The entry of this process as a worker. Dropping it removes the entry.
#[derive(Debug)]
pub struct Presence {
    member: WorkerInstance,
    lock: HostLock,
    file: WorkerFile,
    /// Its lock shows that this worker is alive, even if the state file is missing.
    scratch: LockedDir,
    // Dropped last, so that another worker can take the number only after the files are gone.
    #[expect(dead_code, reason = "other processes see the lock")]
    role: RoleLock,
}

impl Presence {
    /// Registers this process as a worker, with the lowest free number.
    pub fn enter(dir: &RuntimeDir, info: &WorkerInfo) -> Result<Self, RuntimeError> {
        let lock = HostLock::open(dir)?;
        for number in 1..=WORKERS_MAX {
            let id = WorkerId(number);
            let Some(role) = lock.try_take(Role::worker(id))? else {
                continue;
            };
            let random = getrandom::u64().map_err(RuntimeError::io("get random bytes for", dir.path()))?;
            // Zero means "no incarnation" elsewhere.
            let member = WorkerInstance::new(id, Incarnation(random.max(1)));
            let path = dir.path().join("scratch").join(worker_name(member));
            // A broker may mistake the new directory for a dead worker's and remove it. If so, try again.
            let make = |_| LockedDir::make(path.clone(), |dir| dir.lock().is_ok()).transpose();
            let scratch = (0..TRIES).find_map(make);
            let scratch = scratch.unwrap_or_else(|| Err(io::ErrorKind::NotFound.into()));
            return Ok(Self {
                member,
                lock,
                scratch: scratch.map_err(RuntimeError::io("create", path))?,
                file: WorkerFile::create(dir, member, info)?,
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

    /// The directory for the worker's handlers. No other worker uses the same name.
    pub fn scratch(&self) -> &Path {
        self.scratch.path()
    }

    /// Finds a living worker of this pool that runs [something else](WorkerFile::set_program), and what that is.
    pub fn other_program_in_pool(&self, dir: &RuntimeDir) -> Option<(WorkerId, String)> {
        let (pool, own) = (self.file.pool(), self.file.program()?);
        Workers::with_file(dir).ok()?.into_iter().find_map(|member| {
            let file = WorkerFile::open(dir, member).ok()??;
            let program = file
                .program()
                .filter(|program| *program != own && file.pool() == pool)?;
            (life_of_worker(dir, member) == Life::Runs).then_some((member.worker, program))
        })
    }

    /// Whether other processes can see this worker. If not, its files were removed and it must register again (rule
    /// L22).
    pub fn is_in_place(&self) -> bool {
        self.lock.is_in_place() && self.file.is_in_place()
    }
}

impl Drop for Presence {
    fn drop(&mut self) {
        self.file.leave();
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
        let names = names(dir, "members")?;
        Ok(names.iter().filter_map(|name| worker_of(name)).collect())
    }
}

/// Whether a worker is alive. Its locks show this even if it runs in another container.
///
/// A free byte in the lock file does not prove that the worker has exited: another program may have removed the file,
/// leaving the lock on the removed one. The lock on the worker's own directory therefore takes precedence. If that
/// directory was removed too, this checks the process itself.
pub fn life_of_worker(dir: &RuntimeDir, member: WorkerInstance) -> Life {
    let error = match File::open(scratch_of(dir, member)) {
        Ok(scratch) => {
            return match scratch.try_lock_shared() {
                Ok(()) => Life::Ended,
                Err(TryLockError::WouldBlock) => Life::Runs,
                Err(TryLockError::Error(error)) => Life::Unknown(error.to_string()),
            };
        }
        Err(error) => error,
    };
    let role = Role::worker(member.worker);
    let holder = HostLock::find(dir).and_then(|lock| lock.map(|lock| lock.process_with(role)).transpose());
    match holder {
        Ok(Some(None)) if WorkerFile::has_process(dir, member) => Life::Runs,
        Ok(Some(None)) if error.kind() == io::ErrorKind::NotFound => Life::Ended,
        // A worker removes its directory when it exits.
        _ if WorkerFile::has_left(dir, member) => Life::Ended,
        Err(error) => Life::Unknown(error.to_string()),
        // A worker with this number is alive, but it may be a later one.
        Ok(_) => Life::Unknown(format!("its scratch directory cannot be opened: {error}")),
    }
}

fn scratch_of(dir: &RuntimeDir, member: WorkerInstance) -> PathBuf {
    dir.open_path().join("scratch").join(worker_name(member))
}

/// Dead workers that have a directory in `scratch/`, but whose state file was removed.
pub fn dead_workers_without_file(dir: &RuntimeDir) -> Result<Vec<WorkerInstance>, RuntimeError> {
    let files = Workers::with_file(dir)?;
    let rooms = names(dir, "scratch")?;
    let owners = rooms.iter().filter_map(|name| worker_of(name));
    let is_dead = |owner: &WorkerInstance| !files.contains(owner) && life_of_worker(dir, *owner) == Life::Ended;
    Ok(owners.filter(is_dead).collect())
}

/// Removes the state file of a dead worker.
///
/// # Errors
/// As unlink(2).
pub fn remove_state_file(dir: &RuntimeDir, member: WorkerInstance) -> io::Result<()> {
    fs::remove_file(dir.open_path().join("members").join(worker_name(member)))
}

/// Removes everything that dead workers have left, except their state files. One call reads the directories once for
/// all of them.
///
/// # Errors
/// [`RuntimeError::Io`] if a directory cannot be read.
pub fn clean_up_after(dir: &RuntimeDir, dead: &[WorkerInstance]) -> Result<(), RuntimeError> {
    // If there is no lock file, the owners of the sockets are unknown. The next worker with the same number replaces
    // them.
    let lock = HostLock::find(dir)?;
    for room in ["scratch", "members"] {
        for name in names(dir, room)? {
            let path = dir.open_path().join(room).join(&name);
            // Another worker may have taken the number by now, in which case the sockets are in use. Otherwise, hold
            // the number until the socket is removed, so that no worker takes it in the meantime.
            let held_number = if let Some(lock) = lock
                && let Some(id) = socket_of(&name)
                && dead.iter().any(|member| member.worker == id)
            {
                lock.try_take(Role::worker(id))?
            } else {
                None
            };
            if held_number.is_some() || (room == "scratch" && has_dead_owner(dir, &name, dead)) {
                remove(&path, &dir.path().join(room).join(&name));
            }
        }
    }
    Ok(())
}

/// Whether the entry with this name belongs to one of the `dead` workers, and that worker has really exited.
fn has_dead_owner(dir: &RuntimeDir, name: &str, dead: &[WorkerInstance]) -> bool {
    let Some(owner) = worker_of(name) else { return false };
    dead.contains(&owner) && life_of_worker(dir, owner) == Life::Ended
}

/// Removes a file or directory. `shown` is its path in messages.
fn remove(path: &Path, shown: &Path) {
    let removed = fs::remove_file(path).or_else(|_| crate::os::remove_tree(path));
    if let Err(error) = removed
        && error.kind() != io::ErrorKind::NotFound
    {
        tracing::warn!(
            "cannot remove {}, which a dead worker left behind: {error}",
            shown.display()
        );
    }
}

/// The worker that owns the socket with this name. Slot sockets are named like `w3.2` or `w3.2.01ab`, and server
/// sockets like `w3.s1`.
fn socket_of(name: &str) -> Option<WorkerId> {
    let (id, slot) = name.strip_prefix('w')?.split_once('.')?;
    let slot = slot.split_once('.').map_or(slot, |(slot, _)| slot);
    let slot = slot.strip_prefix('s').unwrap_or(slot);
    let is_slot = (1..=5).contains(&slot.len()) && slot.bytes().all(|digit| digit.is_ascii_digit());
    is_slot.then_some(WorkerId(id.parse().ok()?))
}

/// The names in a subdirectory; none if it was removed.
fn names(dir: &RuntimeDir, room: &str) -> Result<Vec<String>, RuntimeError> {
    let entries = match fs::read_dir(dir.open_path().join(room)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries.map_err(RuntimeError::io("list", dir.path().join(room)))?,
    };
    let names = entries.filter_map(|entry| entry.ok()?.file_name().into_string().ok());
    Ok(names.collect())
}
