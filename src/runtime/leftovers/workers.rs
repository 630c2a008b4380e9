//! Removes the files and sockets of dead workers.

use std::fs::{self, File};
use std::io;
use std::os::unix::net::UnixDatagram;
use std::path::{Path, PathBuf};

use tracing::warn;
use zhit_core::protocol::{WorkerId, WorkerInstance};

use super::life_of_worker;
use crate::os::{Life, empty_tree, remove_tree};
use crate::runtime::state::{worker_name, worker_of};
use crate::runtime::{HostLock, Role, RoleLock, RuntimeDir, RuntimeError, Workers, files};

pub(super) fn directory_of(dir: &RuntimeDir, member: WorkerInstance) -> PathBuf {
    dir.open_path().join("scratch").join(worker_name(member))
}

fn state_file_of(dir: &RuntimeDir, member: WorkerInstance) -> PathBuf {
    dir.open_path().join("members").join(worker_name(member))
}

fn with_directory(dir: &RuntimeDir) -> Result<Vec<WorkerInstance>, RuntimeError> {
    Ok(dir
        .names("scratch")?
        .iter()
        .filter_map(|name| worker_of(name))
        .collect())
}

/// Dead workers that have a directory in `scratch/`, but whose state file was removed.
pub fn dead_workers_without_file(dir: &RuntimeDir) -> Result<Vec<WorkerInstance>, RuntimeError> {
    let files = Workers::with_file(dir)?;
    let mut owners = with_directory(dir)?;
    owners.retain(|owner| !files.contains(owner) && life_of_worker(dir, *owner) == Life::Ended);
    Ok(owners)
}

/// Removes the state file of a dead worker. [`clean_up_after`] can then remove its directory.
///
/// # Errors
/// As unlink(2).
pub fn remove_state_file(dir: &RuntimeDir, member: WorkerInstance) -> io::Result<()> {
    fs::remove_file(state_file_of(dir, member))
}

/// Removes the files of the Hits of these workers, and all sockets that dead workers have left. A worker's empty
/// directory stays as long as its state file does: once another worker has the number, only this directory's free lock
/// shows that the worker has ended.
///
/// Returns a warning for each directory that could not be cleared.
///
/// # Errors
/// [`RuntimeError::Io`] if a directory cannot be read.
pub fn clean_up_after(dir: &RuntimeDir, dead: &[WorkerInstance]) -> Result<Vec<String>, RuntimeError> {
    remove_unused_sockets(dir)?;
    let clear = |member: &WorkerInstance| {
        let Some(_held) = empty_if_ended(dir, *member)? else {
            return Ok(());
        };
        match state_file_of(dir, *member).symlink_metadata() {
            Err(error) if error.kind() == io::ErrorKind::NotFound => remove_tree(&directory_of(dir, *member)),
            _ => Ok(()),
        }
    };
    let warning = |member: &WorkerInstance| {
        let error = clear(member)
            .err()
            .filter(|error| error.kind() != io::ErrorKind::NotFound)?;
        let shown = dir.path().join("scratch").join(worker_name(*member));
        Some(format!(
            "cannot remove {}, which a dead worker left behind: {error}",
            shown.display()
        ))
    };
    Ok(dead.iter().filter_map(warning).collect())
}

/// Empties the directories of all dead workers, and returns whether that succeeded. It is safe without any role.
pub(super) fn empty_directories_of_ended(dir: &RuntimeDir) -> bool {
    let Ok(owners) = with_directory(dir) else { return false };
    let failed = owners.into_iter().filter(|owner| empty_if_ended(dir, *owner).is_err());
    failed.count() == 0
}

/// Empties a worker's directory if the worker has ended, and returns a lock on it. A starting worker that has created
/// the directory but not yet locked it waits for that lock, so none of its files can be in there.
fn empty_if_ended(dir: &RuntimeDir, member: WorkerInstance) -> io::Result<Option<File>> {
    let path = directory_of(dir, member);
    let held = match File::open(&path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        opened => opened?,
    };
    if held.try_lock_shared().is_err() || life_of_worker(dir, member) != Life::Ended {
        return Ok(None);
    }
    if !path.is_symlink() {
        empty_tree(&path)?;
    }
    Ok(Some(held))
}

/// Cleans up after the earlier workers with the number that the caller has just taken. While the caller has it, the
/// broker cannot remove their sockets.
pub(in crate::runtime) fn clean_up_number(dir: &RuntimeDir, id: WorkerId, _role: &RoleLock) {
    let sockets = sockets(dir).unwrap_or_default().into_iter();
    for (_, socket) in sockets.filter(|(owner, _)| *owner == id) {
        remove_socket_if_unused(&socket);
    }
}

/// Removes the sockets whose numbers no worker has.
fn remove_unused_sockets(dir: &RuntimeDir) -> Result<(), RuntimeError> {
    // Without a lock file, the owners are unknown. The next worker with the same number removes the sockets.
    let Some(lock) = HostLock::find(dir)? else {
        return Ok(());
    };
    let living = lock.workers()?;
    for (id, socket) in sockets(dir)? {
        let is_taken = living.binary_search_by_key(&id, |(id, _)| *id).is_ok();
        // Hold the number until the socket is gone, so that no new worker binds that path in the meantime.
        if !is_taken && let Some(_role) = lock.try_take(Role::worker(id))? {
            remove_socket_if_unused(&socket);
        }
    }
    Ok(())
}

/// The sockets of slots and servers, each with the number of its worker.
fn sockets(dir: &RuntimeDir) -> Result<Vec<(WorkerId, PathBuf)>, RuntimeError> {
    let mut found = Vec::new();
    for room in ["scratch", "members"] {
        let with_owner = |name: String| Some((socket_owner(&name)?, dir.open_path().join(room).join(name)));
        found.extend(dir.names(room)?.into_iter().filter_map(with_owner));
    }
    Ok(found)
}

/// Slot sockets are named like `w3.2` or `w3.2.01ab`, and server sockets like `w3.s1`.
fn socket_owner(name: &str) -> Option<WorkerId> {
    let (id, slot) = name.strip_prefix('w')?.split_once('.')?;
    let slot = slot.split_once('.').map_or(slot, |(slot, _)| slot);
    let slot = slot.trim_prefix('s');
    let is_slot = (1..=5).contains(&slot.len()) && slot.bytes().all(|digit| digit.is_ascii_digit());
    is_slot.then_some(WorkerId(id.parse().ok()?))
}

/// If the lock file was replaced, a living worker's number looks free, so ask the socket too. A datagram socket can do
/// that without making a connection: a stream socket in use reports the wrong type, whereas an unused file refuses.
fn remove_socket_if_unused(path: &Path) {
    let connected = UnixDatagram::unbound().and_then(|probe| probe.connect(path));
    if connected.is_err_and(|error| error.kind() == io::ErrorKind::ConnectionRefused) {
        // If this fails, the next sweep tries again.
        let _ = fs::remove_file(path);
    }
}

/// Removes the files whose writers were killed before they could give them a name.
pub fn remove_unfinished_files(dir: &RuntimeDir) {
    match dir.names(".") {
        Ok(names) => names.iter().for_each(|name| files::remove_if_abandoned(dir, name)),
        Err(error) => warn!(%error, "cannot look for unfinished files"),
    }
}
