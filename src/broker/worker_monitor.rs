//! Monitors this host's workers, and tells the [`Machine`] when one hangs or dies.

use std::collections::{BTreeSet, HashMap};
use std::time::Duration;

use tracing::{debug, info, warn};
use zhit_core::broker::{Action, Machine, ThreadActivity};
use zhit_core::protocol::{Moment, Peer, WorkerInstance};

use super::cleanup::Cleanup;
use super::final_messages::FinalMessages;
use super::worker_exits::WorkerExits;
use crate::net::{Interest, Key, Poll, Ready};
use crate::os::{Life, clock};
use crate::runtime::state::WorkerFile;
use crate::runtime::{RuntimeDir, Workers, has_groups};
use crate::term::exit::Failure;

/// The monitor's entries in a [`Poll`].
#[derive(Clone, Copy)]
pub(super) struct MonitorKeys {
    ended: Key,
    cleared: Key,
}

pub(super) struct WorkerMonitor {
    exits: WorkerExits,
    final_messages: FinalMessages,
    cleanup: Cleanup,
    /// The state files of registered workers, which show when their loops last turned.
    files: HashMap<WorkerInstance, WorkerFile>,
    checked_at: Moment,
    dir: RuntimeDir,
}

impl WorkerMonitor {
    /// Starts the cleanup of dead workers.
    pub(super) fn start(dir: RuntimeDir, interval: Duration) -> Result<Self, Failure> {
        Ok(Self {
            exits: WorkerExits::new().map_err(|error| {
                format!("cannot watch processes: {error}; raise the limit of open files (ulimit -n)")
            })?,
            final_messages: FinalMessages::default(),
            cleanup: Cleanup::start(&dir, interval)?,
            files: HashMap::new(),
            checked_at: Moment::ZERO,
            dir,
        })
    }

    /// Reads the state files of the live workers, and of the dead ones in `served_by`.
    pub(super) fn read_earlier(&self, served_by: &BTreeSet<WorkerInstance>) -> Workers {
        let mut workers = Workers::read(&self.dir, served_by).unwrap_or_else(|error| {
            warn!(%error, "cannot read the state files of the workers; if a worker dies, its clients may not learn which requests ran");
            Workers::default()
        });
        // Rule L21: treat a dead worker as alive until all its handlers' processes are gone. The worker's own process
        // cannot be watched.
        for worker in &mut workers.all {
            if !worker.alive && has_groups(worker) {
                worker.alive = true;
                worker.pid = 0;
            }
        }
        workers
    }

    pub(super) fn watch(&mut self, worker: WorkerInstance, pid: u32, start_ticks: u64, machine: &mut Machine) {
        if self.exits.has(worker) {
            // The broker has been watching this process since startup, because a state file listed it.
            return;
        }
        match self.exits.add(&self.dir, worker, pid, start_ticks) {
            Life::Runs => return info!("worker {} is running (pid {pid})", worker.worker),
            Life::Unknown(why) => {
                return info!(
                    "worker {} is running (pid {pid}); the broker checks its locks, because it cannot watch the process: {why}",
                    worker.worker
                );
            }
            Life::Ended => {}
        }
        // A pid of 0 means that the worker was already known to be dead and only its handlers remain, so there is
        // nothing to log.
        if pid > 0 {
            warn!(
                "worker {} died before the broker could watch it (pid {pid})",
                worker.worker
            );
        }
        self.worker_ended(worker, machine);
    }

    pub(super) fn unwatch(&mut self, worker: WorkerInstance) {
        info!("worker {} is no longer registered", worker.worker);
        self.exits.remove(worker);
        self.files.remove(&worker);
    }

    /// Call this at the start of each turn of the loop.
    pub(super) fn on_turn(&mut self, now: Moment) {
        self.final_messages.on_turn(now);
    }

    /// Records that the loop read a message from this connection.
    pub(super) fn on_message(&mut self, from: Peer) {
        self.final_messages.on_message(from);
    }

    /// Cleans up after the dead workers whose last messages were read. `is_drained` means that no message was left
    /// unread.
    pub(super) fn on_messages_read(&mut self, is_drained: bool) {
        for dead in self.final_messages.take_finished(is_drained) {
            self.cleanup.clean_up_after(dead);
        }
    }

    /// Reads when each worker's loops last turned, and whether its handlers are hung. Does nothing and returns `false`
    /// if the last check was less than `pause` ago.
    pub(super) fn check(&mut self, now: Moment, pause: Duration, machine: &mut Machine) -> bool {
        if now < self.checked_at + pause {
            return false;
        }
        self.checked_at = now;
        for dead in self.exits.check_locks(&self.dir) {
            self.worker_ended(dead, machine);
        }
        for worker in machine.workers().collect::<Vec<_>>() {
            if !self.files.contains_key(&worker) {
                match WorkerFile::open(&self.dir, worker) {
                    Ok(view) => self.files.extend(view.map(|view| (worker, view))),
                    Err(error) => debug!(%error, "cannot read the state file of {}", worker.worker),
                }
            }
            if let Some(view) = self.files.get(&worker) {
                let control = ThreadActivity::at(view.turned_at());
                let loops = [control].into_iter().chain(view.slots());
                machine.on_loop_turns(worker, loops.collect());
            }
        }
        true
    }

    pub(super) fn next_deadline(&self) -> Option<Moment> {
        self.final_messages.next_deadline()
    }

    pub(super) fn poll<'a>(&'a self, poll: &mut Poll<'a>) -> MonitorKeys {
        let ended = poll.fd(&self.exits, Interest::READ);
        let cleared = poll.fd(&self.cleanup, Interest::READ);
        MonitorKeys { ended, cleared }
    }

    pub(super) fn on_polled(
        &mut self,
        ready: &Ready,
        keys: MonitorKeys,
        machine: &mut Machine,
        actions: &mut Vec<Action>,
    ) {
        if ready.readable(keys.ended) {
            for worker in self.exits.ended() {
                self.worker_ended(worker, machine);
            }
        }
        if ready.readable(keys.cleared) {
            self.end_cleared_workers(machine, actions);
        }
    }

    /// Handles a worker's exit. Its clients are told once the broker has read the worker's last messages and all its
    /// handlers' processes are gone (rule O9).
    fn worker_ended(&mut self, worker: WorkerInstance, machine: &mut Machine) {
        self.exits.remove(worker);
        let peers = machine.on_process_ended(worker);
        self.final_messages.on_ended(clock::now(), worker, peers);
    }

    fn end_cleared_workers(&self, machine: &mut Machine, actions: &mut Vec<Action>) {
        for dead in self.cleanup.cleared() {
            // If the cleanup found a registered worker only through its file, the worker has just died. Its last
            // messages must be read first, so leave it to `worker_ended`.
            if !dead.is_only_file || !machine.is_registered(dead.member) {
                let now = clock::now();
                let state = dead.state.as_ref();
                machine.on_worker_died(now, dead.member, state, actions);
            }
        }
    }
}
