//! A worker's directory in `scratch/`, which contains the directories of its Hits. Its lock shows that the worker is
//! alive, even if the state file is missing.

use std::fs::DirBuilder;
use std::io;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard};

use super::FailedRemovals;
use super::files::{LockedDir, TRIES};
use crate::sync;

/// The directory of this process.
#[derive(Debug)]
pub struct WorkerDir {
    path: PathBuf,
    locks: Mutex<Locks>,
    failed_removals: FailedRemovals,
}

/// Dropping this removes the directory.
#[derive(Debug, Default)]
struct Locks {
    /// The directory with which the worker registered.
    first: Option<LockedDir>,
    /// The latest directory that a Hit needed after another program had removed the first.
    restored: Option<LockedDir>,
}

impl WorkerDir {
    /// Creates and locks the directory.
    pub(super) fn make(path: &Path) -> io::Result<Self> {
        // A broker may mistake the new directory for a dead worker's and remove it. If so, try again.
        let made = (0..TRIES).find_map(|_| make_locked(path).transpose());
        let first = made.unwrap_or_else(|| Err(io::ErrorKind::NotFound.into()))?;
        let dir = Self::without_lock(path);
        dir.locks().first = Some(first);
        Ok(dir)
    }

    /// Uses a directory that the caller creates and removes.
    pub(crate) fn without_lock(path: &Path) -> Self {
        Self {
            path: path.to_owned(),
            locks: Mutex::default(),
            failed_removals: FailedRemovals::default(),
        }
    }

    fn locks(&self) -> MutexGuard<'_, Locks> {
        sync::lock(&self.locks)
    }

    /// Its path. No other worker uses the same name.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// The directories of ended Hits that are still there.
    pub const fn failed_removals(&self) -> &FailedRemovals {
        &self.failed_removals
    }

    /// Creates the directory again if another program has removed it. It gets a lock too, or a broker in another
    /// container would take this worker for dead.
    pub fn restore(&self) -> io::Result<()> {
        let mut locks = self.locks();
        if let Some(parent) = self.path.parent() {
            DirBuilder::new().recursive(true).mode(0o700).create(parent)?;
        }
        if let Some(restored) = make_locked(&self.path)? {
            locks.restored = Some(restored);
        }
        Ok(())
    }

    /// Whether the path leads to another directory than the one with which the worker registered.
    pub(super) fn is_replaced(&self) -> bool {
        self.locks().first.as_ref().is_some_and(|first| !first.is_in_place()) && self.path.is_dir()
    }

    /// Removes the directory and releases its lock, although other threads may still refer to it.
    pub(super) fn remove(&self) {
        *self.locks() = Locks::default();
    }
}

fn make_locked(path: &Path) -> io::Result<Option<LockedDir>> {
    LockedDir::make(path.to_owned(), |dir| dir.lock().is_ok())
}
