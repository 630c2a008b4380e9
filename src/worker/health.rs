//! Shares a worker's [`Health`] between its threads, checks its free space, and announces the changes.

use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use rustix::fs::{Mode, OFlags, open, statvfs};
use rustix::io::{Errno, write};
use rustix::process::geteuid;
use tracing::{info, warn};
use zhit_core::health::{Change, Event, Health, IN_A_ROW};
use zhit_core::protocol::Moment;

use crate::os::flood::may_log_line;
use crate::os::{Waker, clock};
use crate::sync;

/// A file system with less available space than this may be full.
const LOW_SPACE_BYTES: u64 = 1 << 20;

/// The usual size of a block, which is too large for a file system to store with the file's metadata.
const BLOCK_BYTES: usize = 4096;

/// The [`Health`] of this worker.
#[derive(Debug)]
pub struct SharedHealth {
    health: Mutex<Health>,
    /// The directories in which zhit creates the files of Hits.
    directories: Vec<PathBuf>,
    /// Wakes the control thread, which tells the broker.
    waker: Waker,
}

impl SharedHealth {
    pub(super) fn new(grace: Duration, directories: Vec<PathBuf>, waker: Waker) -> Self {
        Self {
            health: Mutex::new(Health::new(grace)),
            directories,
            waker,
        }
    }

    fn lock(&self) -> MutexGuard<'_, Health> {
        sync::lock(&self.health)
    }

    /// Asks a question. All threads share the lock, so `ask` must not block.
    pub(super) fn read<T>(&self, ask: impl FnOnce(&Health) -> T) -> T {
        ask(&self.lock())
    }

    /// Handles an event, and announces its effect.
    pub(super) fn on(&self, now: Moment, event: Event) {
        let Some(change) = self.lock().on(now, event) else {
            return;
        };
        log(now, &change);
        self.waker.wake();
    }

    /// The directory that is full right now, if any.
    pub(super) fn full_directory(&self) -> Option<&PathBuf> {
        self.directories.iter().find(|directory| is_full(directory))
    }

    /// Call this once a failed Hit's files are removed.
    pub(super) fn check_space(&self) {
        let full = self.full_directory().map(|directory| directory.display().to_string());
        self.on(clock::now(), Event::SpaceChecked(full));
    }

    /// Checks whether a lack of space has ended.
    pub(super) fn recheck_space(&self) {
        if self.read(Health::needs_space_check) {
            self.check_space();
        }
    }
}

fn log(now: Moment, change: &Change) {
    match change {
        Change::FileUnusable(cause) => {
            warn!("{cause}; until then, requests fail, unless another worker can serve them");
        }
        Change::FileUsable => info!("the program can be started again"),
        Change::ShortageBegan(cause) => warn!("{cause}; other workers take the Hits until this one recovers"),
        Change::ShortageEnded => info!("this worker can start requests again"),
        Change::Detail => {}
        // Callers can cause the remaining changes as often as they like.
        _ if !may_log_line(now) => {}
        Change::OutOfSpace(directory) => {
            warn!("{directory} has no free space; other workers take the Hits until there is some");
        }
        Change::KeepsCrashing => warn!(
            "the program crashed or could not run in {IN_A_ROW} Hits in a row; other workers take the Hits until it works again"
        ),
        Change::Recovered => info!("this worker gets its share of the Hits again"),
    }
}

/// Whether this process cannot write another block there. The counts of ext4 and XFS never reach zero, so if they are
/// low, only an attempt can tell.
fn is_full(directory: &Path) -> bool {
    let Ok(space) = statvfs(directory) else {
        return false;
    };
    // A file system without a size, such as ramfs, reports no blocks at all.
    if space.f_blocks == 0 || space.f_bavail.saturating_mul(space.f_frsize) >= LOW_SPACE_BYTES {
        return false;
    }
    match write_one_block(directory) {
        Err(Errno::NOSPC | Errno::DQUOT) => true,
        // This file system has no unnamed files, as with NFS, so its counts must do.
        Err(Errno::OPNOTSUPP) if geteuid().is_root() => space.f_bfree == 0,
        Err(Errno::OPNOTSUPP) => space.f_bavail == 0,
        _ => false,
    }
}

fn write_one_block(directory: &Path) -> Result<(), Errno> {
    let flags = OFlags::TMPFILE | OFlags::WRONLY | OFlags::CLOEXEC;
    let file = open(directory, flags, Mode::WUSR)?;
    write(&file, &[1; BLOCK_BYTES]).map(drop)
}
