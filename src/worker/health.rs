//! Shares a worker's [`Health`] between its threads, checks its free space, and announces when it steps back.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tracing::{info, warn};
use zhit_core::health::{Health, IN_A_ROW, RequestResult};
use zhit_core::protocol::Moment;
use zhit_core::protocol::message::{Failures, Setback};

use crate::os::flood::may_log_line;
use crate::os::{Waker, clock};

pub(super) struct SharedHealth {
    health: Mutex<Health>,
    /// Lets a slot read the state in every turn without taking the lock.
    steps_back: AtomicBool,
    /// The directories in which zhit creates the files of Hits.
    directories: Vec<PathBuf>,
    /// Wakes the control thread, which tells the broker.
    waker: Waker,
}

impl SharedHealth {
    pub(super) fn new(grace: Duration, directories: Vec<PathBuf>, waker: Waker) -> Self {
        Self {
            health: Mutex::new(Health::new(grace)),
            steps_back: AtomicBool::new(false),
            directories,
            waker,
        }
    }

    fn lock(&self) -> MutexGuard<'_, Health> {
        self.health.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Applies a change, and announces its effect. `full` is the directory that lacks space, if the change is about one.
    fn update(&self, full: Option<&Path>, change: impl FnOnce(&mut Health)) {
        let mut health = self.lock();
        let (setback_before, pause_before) = (health.setback(), health.probe_pause());
        change(&mut health);
        let setback = health.setback();
        if (setback, health.probe_pause()) == (setback_before, pause_before) {
            return;
        }
        self.steps_back.store(setback.is_some(), Ordering::Release);
        drop(health);
        self.waker.wake();
        if setback == setback_before || !may_log_line(clock::now()) {
            return;
        }
        match (setback, full) {
            (None, _) => info!("this worker gets its share of the Hits again"),
            (Some(_), Some(directory)) => warn!(
                "{} has no free space; other workers take the Hits until there is some",
                directory.display()
            ),
            (Some(_), None) => warn!(
                "the program crashed or could not run in {IN_A_ROW} Hits in a row; other workers take the Hits until it works again"
            ),
        }
    }

    pub(super) fn on_requests(&self, now: Moment, count: u64, result: RequestResult) {
        self.update(None, |health| health.on_requests(now, count, result));
    }

    pub(super) fn on_reload(&self, grace: Duration) {
        self.update(None, |health| health.on_reload(clock::now(), grace));
    }

    /// Whether a directory is full right now.
    pub(super) fn lacks_space(&self) -> bool {
        self.directories.iter().any(|directory| is_full(directory))
    }

    /// Call this once a failed Hit's files are removed.
    pub(super) fn check_space(&self) {
        let full = self.directories.iter().find(|directory| is_full(directory));
        self.update(full.map(PathBuf::as_path), |health| {
            health.on_space(clock::now(), full.is_some());
        });
    }

    /// Checks whether a lack of space has ended.
    pub(super) fn recheck_space(&self) {
        if self.setback() == Some(Setback::NoSpace) {
            self.check_space();
        }
    }

    pub(super) fn steps_back(&self) -> bool {
        self.steps_back.load(Ordering::Acquire)
    }

    pub(super) fn setback(&self) -> Option<Setback> {
        self.lock().setback()
    }

    pub(super) fn probe_pause(&self) -> Option<Duration> {
        self.lock().probe_pause()
    }

    pub(super) fn failures(&self) -> Option<Failures> {
        self.lock().failures(clock::now())
    }
}

/// Whether this process cannot write another block there. A file system without a size, such as ramfs, reports no blocks at all.
fn is_full(directory: &Path) -> bool {
    let Ok(space) = rustix::fs::statvfs(directory) else {
        return false;
    };
    let may_use_reserve = rustix::process::geteuid().is_root();
    let free = if may_use_reserve { space.f_bfree } else { space.f_bavail };
    space.f_blocks > 0 && free == 0
}
