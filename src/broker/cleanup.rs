//! Removes what dead workers leave behind: their handlers' processes and their files. This runs in a separate thread,
//! because scanning all processes or files can take longer than the broker's loop is allowed to block (rule A1).

use std::collections::{BTreeMap, BTreeSet};
use std::os::fd::{AsFd, BorrowedFd};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender};
use std::thread::JoinHandle;
use std::time::Duration;

use tracing::{info, warn};
use zhit_core::protocol::limits::TTL;
use zhit_core::protocol::{Moment, WorkerInstance};
use zhit_core::state::WorkerState;
use zhit_core::text::human::count;

use super::groups::kill_groups;
use crate::os::{Life, Waker, clock, signals};
use crate::runtime::state::WorkerFile;
use crate::runtime::{
    RuntimeDir, RuntimeError, Workers, clean_up_after, dead_workers_without_file, life_of_worker, remove_state_file,
};
use crate::term::exit::Failure;

/// A dead worker whose processes are gone. Nothing remains of it, except possibly its state file.
pub(super) struct ClearedWorker {
    pub(super) member: WorkerInstance,
    /// The content of its state file; `None` if that is missing or damaged.
    pub(super) state: Option<WorkerState>,
    /// Set if the cleanup discovered the worker through its file, rather than being told by the broker's loop.
    pub(super) is_only_file: bool,
}

impl ClearedWorker {
    fn read(dir: &RuntimeDir, member: WorkerInstance, is_only_file: bool) -> Self {
        let state = WorkerFile::read(dir, member);
        Self {
            member,
            state,
            is_only_file,
        }
    }
}

/// The cleanup thread. Dropping this waits until the thread has cleaned up after all dead workers.
pub(super) struct Cleanup {
    ended: Option<Sender<WorkerInstance>>,
    cleared: Receiver<ClearedWorker>,
    waker: Waker,
    thread: Option<JoinHandle<()>>,
}

impl Cleanup {
    /// Starts the thread. After an interval, it also looks for workers that died before this broker started.
    pub(super) fn start(dir: &RuntimeDir, interval: Duration) -> Result<Self, Failure> {
        let dir = dir.clone();
        let waker = Waker::new()?;
        let (ended, received) = mpsc::channel();
        let (send, cleared) = mpsc::channel();
        let woken = waker.clone();
        let thread = signals::spawn("cleanup", move || run(&dir, interval, &received, &send, &woken))
            .map_err(|error| format!("cannot start a thread: {error}; raise the limit of processes (ulimit -u)"))?;
        Ok(Self {
            ended: Some(ended),
            cleared,
            waker,
            thread: Some(thread),
        })
    }

    /// Queues the cleanup of a dead worker. [`cleared`](Self::cleared) returns the worker once the cleanup has
    /// finished.
    pub(super) fn clean_up_after(&self, dead: WorkerInstance) {
        // The thread runs as long as `self.ended` exists, so this cannot fail.
        let _ = self.ended.as_ref().map(|ended| ended.send(dead));
    }

    /// Returns the workers that the thread has cleaned up after since the last call.
    pub(super) fn cleared(&self) -> Vec<ClearedWorker> {
        self.waker.drain();
        self.cleared.try_iter().collect()
    }
}

impl AsFd for Cleanup {
    /// Becomes readable when [`cleared`](Self::cleared) has something to return.
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.waker.as_fd()
    }
}

impl Drop for Cleanup {
    fn drop(&mut self) {
        self.ended = None;
        // If the thread panicked, it has already reported that.
        let _ = self.thread.take().map(JoinHandle::join);
    }
}

fn run(
    dir: &RuntimeDir,
    interval: Duration,
    ended: &Receiver<WorkerInstance>,
    cleared: &Sender<ClearedWorker>,
    waker: &Waker,
) {
    let mut old = OldFiles::default();
    let mut prune_at = clock::now() + interval;
    loop {
        let first = ended.recv_timeout(prune_at.since(clock::now()));
        let is_last = first == Err(RecvTimeoutError::Disconnected);
        // Workers often die together, so read the processes and the files once for all of them.
        let dead: BTreeSet<WorkerInstance> = first.into_iter().chain(ended.try_iter()).collect();
        let dead = dead.into_iter().map(|member| ClearedWorker::read(dir, member, false));
        let mut dead: Vec<ClearedWorker> = dead.collect();
        if is_last || clock::now() >= prune_at {
            prune_at = clock::now() + TTL;
            match old.prune(dir, clock::now()) {
                Ok(found) => dead.extend(found),
                Err(error) => warn!(%error, "cannot clean up after earlier workers"),
            }
        }
        clear(dir, &dead);
        for one in dead {
            // This fails after the loop has ended, when the result is no longer needed.
            let _ = cleared.send(one);
            waker.wake();
        }
        if is_last {
            return;
        }
    }
}

/// Kills the remaining processes of dead workers' handlers (rule O9), and removes the workers' files.
fn clear(dir: &RuntimeDir, dead: &[ClearedWorker]) {
    if dead.is_empty() {
        return;
    }
    let killed = kill_groups(dead.iter().filter_map(|one| one.state.as_ref()));
    if killed > 0 {
        let killed = count(killed as u64, "process");
        info!("killed {killed} that dead workers had started");
    }
    let members: Vec<WorkerInstance> = dead.iter().map(|one| one.member).collect();
    if let Err(error) = clean_up_after(dir, &members) {
        warn!(%error, "cannot remove the files of dead workers");
    }
}

/// The state files of dead workers, and when this thread first saw each one. They are kept for twice the ttl after
/// that, because they tell clients which requests ran (rule O4).
#[derive(Default)]
struct OldFiles(BTreeMap<WorkerInstance, Moment>);

impl OldFiles {
    /// Deletes old files. Returns dead workers that this thread has not seen before.
    fn prune(&mut self, dir: &RuntimeDir, now: Moment) -> Result<Vec<ClearedWorker>, RuntimeError> {
        let files = Workers::with_file(dir)?;
        self.0.retain(|member, _| files.contains(member));
        let mut new = Vec::new();
        for member in files {
            // A worker that cannot be checked may be alive, even if its file is unreadable.
            if life_of_worker(dir, member) != Life::Ended {
                continue;
            }
            let one = ClearedWorker::read(dir, member, true);
            let slots = one.state.iter().flat_map(|state| &state.slots);
            let ttls = slots.filter_map(|slot| Some(slot.last.as_ref()?.ttl_ms));
            let longest = Duration::from_millis(ttls.max().unwrap_or(0).into()).max(TTL);
            let is_new = !self.0.contains_key(&member);
            let found_at = *self.0.entry(member).or_insert(now);
            // A file that is damaged or from before a reboot is useless.
            if one.state.is_none() || now.since(found_at) > longest * 2 {
                // If this fails, the next call tries again.
                let _ = remove_state_file(dir, member);
            }
            new.extend(is_new.then_some(one));
        }
        // Workers without a state file: they died before they registered, or their files were removed.
        let without_file = dead_workers_without_file(dir)?.into_iter();
        new.extend(without_file.map(|member| ClearedWorker::read(dir, member, true)));
        Ok(new)
    }
}
