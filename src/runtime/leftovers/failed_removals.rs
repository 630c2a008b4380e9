//! Remembers the directories that a living worker could not remove, so that a sweep can try again.

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard};

use crate::os::remove_tree;
use crate::sync;

/// The maximum number of directories to remember. A handler whose files can never be removed adds one with each Hit.
/// Any others stay until the worker exits.
const REMEMBERED_MAX: usize = 4096;

/// Directories that nothing uses any more. Do not reuse a path while it is listed, because a sweep may be removing it.
#[derive(Debug, Default)]
pub struct FailedRemovals(Mutex<BTreeSet<PathBuf>>);

impl FailedRemovals {
    fn paths(&self) -> MutexGuard<'_, BTreeSet<PathBuf>> {
        sync::lock(&self.0)
    }

    /// Removes a directory with its contents, and remembers it if that fails.
    pub fn remove(&self, path: &Path) -> io::Result<()> {
        remove_tree(path).inspect_err(|_| self.add(path))
    }

    /// Leaves a directory to the next sweep.
    pub fn add(&self, path: &Path) {
        let mut paths = self.paths();
        if paths.len() < REMEMBERED_MAX {
            paths.insert(path.to_owned());
        }
    }

    /// Whether this directory is waiting for a sweep.
    pub fn contains(&self, path: &Path) -> bool {
        self.paths().contains(path)
    }

    /// Whether a sweep has nothing to do.
    pub fn is_empty(&self) -> bool {
        self.paths().is_empty()
    }

    /// Tries again to remove each directory.
    pub fn retry(&self) {
        // Slots need the list too, so do not hold it while removing files.
        let paths = self.paths().clone();
        for path in paths.iter().filter(|path| remove_tree(path).is_ok()) {
            self.paths().remove(path);
        }
    }
}
