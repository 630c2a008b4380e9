//! Removes what dead workers leave behind: their handlers' processes and their files. This runs in a separate thread,
//! because scanning all processes or files can take longer than the broker's loop is allowed to block (rule A1).
//! `runtime/leftovers.rs` decides what may be removed.

use std::collections::{BTreeMap, BTreeSet};
use std::os::fd::{AsFd, BorrowedFd};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender};
use std::thread::JoinHandle;
use std::time::Duration;

use tracing::warn;
use zhit_core::protocol::limits::TTL;
use zhit_core::protocol::{Moment, WorkerInstance};
use zhit_core::state::WorkerState;

use crate::os::{Life, Waker, clock, signals};
use crate::runtime::state::WorkerFile;
use crate::runtime::{
    AbandonedHost, RuntimeDir, RuntimeError, SWEEP_EVERY, Sweeper, Workers, clean_up_after, dead_workers_without_file,
    kill_handlers_of, life_of_worker, remove_state_file, remove_unfinished_files,
};
use crate::term::exit::Failure;

/// How long another host must have been without a broker before it is swept. If it is only restarting, its clients
/// still need its leases for this long (rule O4).
const ABANDONED_AFTER: Duration = TTL.saturating_mul(2);

/// A dead worker whose processes are gone. Only its state file and its empty directory may remain.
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
    let mut files = DeadWorkersFiles::default();
    let mut sweeper = Sweeper::default();
    let mut sweep_at = clock::now() + interval;
    loop {
        let first = ended.recv_timeout(sweep_at.since(clock::now()));
        let is_last = first == Err(RecvTimeoutError::Disconnected);
        // Workers often die together, so read the processes and the files once for all of them.
        let dead: BTreeSet<WorkerInstance> = first.into_iter().chain(ended.try_iter()).collect();
        let dead = dead.into_iter().map(|member| ClearedWorker::read(dir, member, false));
        let mut dead: Vec<ClearedWorker> = dead.collect();
        let mut to_remove: Vec<WorkerInstance> = dead.iter().map(|one| one.member).collect();
        let is_due = clock::now() >= sweep_at;
        if is_last || is_due {
            sweep_at = clock::now() + SWEEP_EVERY;
            match files.prune(dir, clock::now()) {
                Ok(found) => {
                    dead.extend(found.new);
                    to_remove.extend(found.all);
                }
                Err(error) => warn!(%error, "cannot clean up after earlier workers"),
            }
        }
        files.kill_handlers_once(&dead);
        files.remove(dir, &to_remove);
        for one in dead {
            // This fails after the loop has ended, when the result is no longer needed.
            let _ = cleared.send(one);
            waker.wake();
        }
        if is_last {
            return;
        }
        if is_due {
            remove_unfinished_files(dir);
            sweep_other_hosts(dir, &mut sweeper);
        }
    }
}

/// Uses another thread, so that another host's large files cannot delay the news of a dead worker.
fn sweep_other_hosts(dir: &RuntimeDir, sweeper: &mut Sweeper) {
    let hosts = AbandonedHost::beside(dir.place(), ABANDONED_AFTER);
    if !hosts.is_empty() {
        sweeper.start(move || hosts.into_iter().for_each(AbandonedHost::sweep));
    }
}

/// The dead workers that have left files.
struct Found {
    all: Vec<WorkerInstance>,
    /// Those that the broker's loop may not know about yet.
    new: Vec<ClearedWorker>,
}

#[derive(Default)]
struct DeadWorkersFiles {
    /// When this thread first saw each state file. The files are kept for twice the ttl after that, because they tell
    /// clients which requests ran (rule O4).
    found_at: BTreeMap<WorkerInstance, Moment>,
    /// The workers whose handlers this thread has killed, for as long as their state files exist.
    killed: BTreeSet<WorkerInstance>,
    /// The warnings of the last removal. A removal that keeps failing is logged only once.
    warnings: Vec<String>,
}

impl DeadWorkersFiles {
    /// Finds the dead workers, and deletes their old state files.
    fn prune(&mut self, dir: &RuntimeDir, now: Moment) -> Result<Found, RuntimeError> {
        let mut all = Workers::with_file(dir)?;
        self.found_at.retain(|member, _| all.contains(member));
        self.killed.retain(|member| all.contains(member));
        // A worker that cannot be checked may be alive, even if its file is unreadable.
        all.retain(|member| life_of_worker(dir, *member) == Life::Ended);
        // These died before they registered, or their state files were removed.
        let without_file = dead_workers_without_file(dir)?;
        let mut new = Vec::new();
        for &member in &all {
            let one = ClearedWorker::read(dir, member, true);
            let slots = one.state.iter().flat_map(|state| &state.slots);
            let ttls = slots.filter_map(|slot| Some(slot.last.as_ref()?.ttl_ms));
            let longest = Duration::from_millis(ttls.max().unwrap_or(0).into()).max(TTL);
            let is_new = !self.found_at.contains_key(&member);
            let found_at = *self.found_at.entry(member).or_insert(now);
            // A file that is damaged or from before a reboot is useless.
            if one.state.is_none() || now.since(found_at) > longest * 2 {
                // If this fails, the next call tries again.
                let _ = remove_state_file(dir, member);
            }
            new.extend(is_new.then_some(one));
        }
        new.extend(
            without_file
                .iter()
                .map(|member| ClearedWorker::read(dir, *member, true)),
        );
        all.extend(without_file);
        Ok(Found { all, new })
    }

    /// A second round would hit what kept daemons have started since the first. Only a worker that has left its entry
    /// gets one, because it may still have been running then (rule L22).
    fn kill_handlers_once(&mut self, dead: &[ClearedWorker]) {
        let states = dead.iter().filter_map(|one| Some((one.member, one.state.as_ref()?)));
        let due = states.filter(|(member, state)| state.left || self.killed.insert(*member));
        kill_handlers_of(due.map(|(_, state)| state));
    }

    /// Removes the other files of these workers. Each sweep repeats this, in case it has failed.
    fn remove(&mut self, dir: &RuntimeDir, dead: &[WorkerInstance]) {
        let warnings = clean_up_after(dir, dead)
            .unwrap_or_else(|error| vec![format!("cannot remove the files of dead workers: {error}")]);
        let new: BTreeSet<_> = warnings.iter().filter(|one| !self.warnings.contains(one)).collect();
        for warning in new {
            warn!(
                "{warning}; trying again every {}",
                humantime::format_duration(SWEEP_EVERY)
            );
        }
        self.warnings = warnings;
    }
}
