//! Frees the space of abandoned hosts, such as the earlier names of a container. Their small files, drains, logs and
//! crash reports stay, so a host that returns has lost only its record of leases (rule O4).

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::time::Duration;

use rustix::process::geteuid;

use super::workers::{empty_directories_of_ended, remove_unfinished_files};
use crate::os::clock;
use crate::runtime::dir::shows_all_locks;
use crate::runtime::state::{BROKER_FILE, BrokerFile};
use crate::runtime::{HostLock, RuntimeDir, RuntimeError, RuntimePath, files};

/// An error that a full volume can cause.
pub trait MayLackSpace {
    /// Whether it did.
    fn lacks_space(&self) -> bool;
}

impl MayLackSpace for io::Error {
    fn lacks_space(&self) -> bool {
        matches!(self.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
    }
}

impl MayLackSpace for RuntimeError {
    fn lacks_space(&self) -> bool {
        matches!(self, Self::Io { source, .. } | Self::Refused(_, _, source) if source.lacks_space())
    }
}

/// Calls `create`. If the volume is full, frees what dead processes have left in and beside `place`, and calls it once
/// more. Normally a broker does that, but none can start without space.
pub fn with_space<T, E: MayLackSpace>(place: &RuntimePath, mut create: impl FnMut() -> Result<T, E>) -> Result<T, E> {
    match create() {
        Err(error) if error.lacks_space() => {
            if let Ok(Some(dir)) = RuntimeDir::open_existing(place) {
                empty_directories_of_ended(&dir);
                remove_unfinished_files(&dir);
            }
            let abandoned = siblings(place).filter_map(|other| AbandonedHost::at(other, Duration::ZERO));
            abandoned.for_each(AbandonedHost::sweep);
            create()
        }
        created => created,
    }
}

/// The directories of the cluster's other hosts.
fn siblings(place: &RuntimePath) -> impl Iterator<Item = RuntimePath> {
    let entries = place.path().parent().and_then(|cluster| fs::read_dir(cluster).ok());
    let entries = entries.into_iter().flatten().flatten();
    let hosts = entries.filter_map(|entry| place.with_host(entry.file_name().to_str()?).ok());
    hosts.filter(move |other| other != place)
}

/// Another host's directory, which no process used when it was found.
#[derive(Debug)]
pub struct AbandonedHost {
    place: RuntimePath,
    min_age: Duration,
}

impl AbandonedHost {
    /// The hosts beside `place` that still need a sweep, and have had no broker for `min_age`.
    pub fn beside(place: &RuntimePath, min_age: Duration) -> Vec<Self> {
        let unswept = siblings(place).filter(has_large_files);
        unswept.filter_map(|other| Self::at(other, min_age)).collect()
    }

    fn at(place: RuntimePath, min_age: Duration) -> Option<Self> {
        let host = Self { place, min_age };
        host.lock().is_some().then_some(host)
    }

    /// Empties the workers' directories, and removes the broker's state file.
    pub fn sweep(self) {
        // Give up the lock at once: a starting process waits only a second for it, and large files take longer.
        let Some((dir, _)) = self.lock() else { return };
        // The broker's file goes last, because it is what makes the next sweep look here.
        if empty_directories_of_ended(&dir)
            && let Some((dir, _held)) = self.lock()
        {
            remove_unfinished_files(&dir);
            let _ = fs::remove_file(dir.open_path().join(BROKER_FILE));
        }
    }

    /// Locks the directory as a cleaner does, if it is still abandoned. This takes no role, because other processes
    /// would mistake the caller for that host's broker.
    fn lock(&self) -> Option<(RuntimeDir, File)> {
        let dir = RuntimeDir::open_existing(&self.place).ok()??;
        let held = File::open(dir.open_path()).ok()?;
        // Root can open other users' directories, too.
        let is_ours = held.metadata().ok()?.uid() == geteuid().as_raw();
        if !(is_ours && shows_all_locks(&dir) && held.try_lock().is_ok() && HostLock::is_unused(&dir)) {
            return None;
        }
        let last_turn = BrokerFile::find(&dir).ok()?.map(|file| file.turned_at());
        let is_old = last_turn.is_none_or(|at| clock::now().since(at) >= self.min_age);
        is_old.then_some((dir, held))
    }
}

fn has_large_files(place: &RuntimePath) -> bool {
    let entries = fs::read_dir(place.path()).into_iter().flatten().flatten();
    let mut names = entries.filter_map(|entry| entry.file_name().into_string().ok());
    names.any(|name| name == BROKER_FILE || files::is_unfinished(&name))
}
