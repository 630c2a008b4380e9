//! Connects the [`watcher`](super::watcher) of a worker to the real host: to processes, the lock file and state files.

use std::io;
use std::os::fd::{AsFd, BorrowedFd};
use std::sync::Arc;
use std::time::Duration;

use rustix::process::Signal;
use tracing::{debug, error, info, warn};
use zhit_core::leadership::detector;
use zhit_core::leadership::detector::Voter;
use zhit_core::protocol::{Moment, Term, Timing, WorkerId, WorkerInstance};
use zhit_core::text::human::span;

use super::incident::Incident;
use super::spawn::start_broker;
use super::watcher::{BrokerHang, Host, Watcher};
use crate::layout::PlaceInCluster;
use crate::os::fault::Point;
use crate::os::{KnownProcess, WatchedProcess, clock, fault};
use crate::runtime::state::{BrokerFile, WorkerFile};
use crate::runtime::{HostLock, Presence, Role, RoleLock, RuntimeDir, RuntimeError, Workers};

/// How long to wait for a killed process to exit. It only takes longer if the process is waiting for a disk.
const KILLED_WITHIN: Duration = Duration::from_millis(100);

/// The host of this worker.
#[derive(Debug)]
pub struct ThisHost {
    dir: RuntimeDir,
    lock: HostLock,
    place: PlaceInCluster,
    timing: Timing,
    me: Arc<Presence>,
    /// The broker's process, or why this worker can neither watch nor kill it. `None` if there is no broker.
    broker: Option<io::Result<KnownProcess>>,
    /// Brokers started by this worker that are still running.
    started: Vec<WatchedProcess>,
}

/// Watches this host's broker.
pub type BrokerWatcher = Watcher<ThisHost>;

impl BrokerWatcher {
    /// Starts watching this directory's broker. `started` comes from the previous watcher's
    /// [`into_started`](Self::into_started).
    pub fn new(
        dir: &RuntimeDir,
        place: PlaceInCluster,
        timing: Timing,
        me: Arc<Presence>,
        started: Vec<WatchedProcess>,
    ) -> Result<Self, RuntimeError> {
        let worker = me.member().worker;
        let host = ThisHost {
            dir: dir.clone(),
            lock: HostLock::open(dir)?,
            place,
            timing,
            me,
            broker: None,
            started,
        };
        Ok(Watcher::on_host(host, worker, timing))
    }

    /// The running brokers that this worker started. Pass them to the next watcher, which reaps them.
    pub fn into_started(self) -> Vec<WatchedProcess> {
        self.host.started
    }

    /// Descriptors that become readable when a process exits. When one does, call
    /// [`on_process_end`](Self::on_process_end). Without pidfds, they cover only the brokers that this worker started,
    /// and the next check of the lock notices any other exit.
    pub fn process_descriptors(&self) -> impl Iterator<Item = BorrowedFd<'_>> {
        let broker = self.host.broker.iter().flatten().filter_map(KnownProcess::end);
        broker.chain(self.host.started.iter().map(AsFd::as_fd))
    }

    /// Finds out which processes have ended.
    pub fn on_process_end(&mut self) {
        let host = &mut self.host;
        let mut has_failed = false;
        host.started.retain(|started| {
            let exited = started.exited();
            has_failed |= exited == Some(false);
            exited.is_none()
        });
        let none_left = host.started.is_empty();
        let ended = host
            .broker
            .take_if(|broker| broker.as_ref().is_ok_and(KnownProcess::has_ended))
            .and_then(|broker| Some(broker.ok()?.pid()));
        if let Some(pid) = ended {
            log_exit(&host.dir, pid);
        }
        if has_failed && self.is_starting() {
            let dir = self.host.dir.path().display();
            warn!("the new broker failed; see {dir}/broker.log for the reason");
        }
        self.on_end(ended, none_left);
    }
}

impl ThisHost {
    fn incident(&self, hang: BrokerHang, served: Term) -> Incident {
        Incident::new(
            clock::now(),
            &self.place.host,
            hang.last_turn.pid,
            served,
            hang.tally,
            hang.evidence,
        )
    }
}

impl Host for ThisHost {
    type Byte = RoleLock;

    fn now(&self) -> Moment {
        clock::now()
    }

    fn broker(&self) -> Result<Option<u32>, RuntimeError> {
        self.lock.process_with(Role::BROKER)
    }

    fn open_broker(&mut self, broker: Option<u32>) {
        // A check can notice the previous broker's exit before `on_process_end` does.
        if let Some(Ok(last)) = &self.broker {
            log_exit(&self.dir, last.pid());
        }
        self.broker = broker.map(KnownProcess::find);
    }

    fn broker_file(&self) -> Option<BrokerFile> {
        BrokerFile::find(&self.dir).unwrap_or_else(|error| {
            debug!(%error, "cannot read the broker's state file");
            None
        })
    }

    fn try_starter_byte(&mut self, seconds_without: u64) -> Result<Option<RoleLock>, RuntimeError> {
        if self.lock.is_in_place() {
            self.lock.try_starter_byte(seconds_without)
        } else {
            Ok(None)
        }
    }

    fn log_pause(&self, pause: Duration) {
        let pause = humantime::format_duration(Duration::from_millis(pause.as_millis() as u64));
        let dir = self.dir.path().display();
        warn!(
            "the last brokers exited soon after starting; starting the next one in {pause}; the reason may be in \
             {dir}/broker.log"
        );
    }

    fn start_broker(&mut self) -> bool {
        match start_broker(&self.dir, &self.place, self.timing) {
            Ok(started) => {
                info!("started a broker (pid {}), because this host had none", started.pid());
                self.started.push(started);
                true
            }
            Err(error) => {
                warn!(%error, "this host has no broker");
                false
            }
        }
    }

    fn kill_started(&mut self) {
        warn!("killing the broker that this worker started: it never began to serve");
        for started in &self.started {
            // If a process has exited meanwhile, `on_process_end` notices that.
            let _ = started.signal(Signal::KILL);
        }
    }

    fn voters(&self) -> Result<Vec<Voter>, RuntimeError> {
        voters(&self.dir, self.lock)
    }

    fn record_action(&mut self, action: detector::Action, served: Term) {
        let file = self.me.file();
        match action {
            detector::Action::Vote(last_turn, evidence) => {
                file.set_vote(last_turn.to_word());
                let pid = last_turn.pid;
                let stopped = span(evidence.loop_stopped());
                let unanswered = span(Duration::from_millis(evidence.unanswered_ms));
                warn!(
                    "the broker (pid {pid}) seems to hang: its loop has stopped for {stopped}, and a PING has gone unanswered \
                     for {unanswered}; voting to kill it"
                );
            }
            detector::Action::Withdraw(pid, reason) => {
                file.set_vote(0);
                info!("the broker (pid {pid}) {reason}");
            }
            detector::Action::NoMajority(last_turn, tally, evidence) => {
                let hang = BrokerHang {
                    last_turn,
                    tally,
                    evidence,
                };
                let incident = self.incident(hang, served);
                warn!("{incident}");
                file.keep_incident(&incident.to_json());
            }
            detector::Action::Ping | detector::Action::Kill(..) => {}
        }
    }

    fn kill_broker(&mut self, hang: BrokerHang, served: Term, hangs: impl FnOnce(&Self) -> bool) {
        let pid = hang.last_turn.pid;
        let file = self.me.file();
        let process = match &self.broker {
            Some(Ok(process)) => process,
            Some(Err(error)) => {
                return error!("cannot kill the hung broker (pid {pid}): {error}; kill it yourself");
            }
            None => return,
        };
        if process.has_ended() {
            return;
        }
        let incident = self.incident(hang, served).killing();
        file.keep_incident(&incident.to_json());
        fault::at(Point::Killing);
        // Check again right before the kill, because this worker may have been suspended since it counted the votes.
        if !hangs(self) {
            file.keep_incident("");
            return debug!("not killing the broker (pid {pid}): it has recovered");
        }
        match process.signal(Signal::KILL) {
            Ok(()) => {
                warn!("{incident}");
                process.ends_within(KILLED_WITHIN);
            }
            Err(source) => {
                let reason = format!("cannot kill pid {pid}: {source}; kill it yourself: kill -9 {pid}");
                let incident = incident.refused(reason);
                error!("{incident}");
                file.keep_incident(&incident.to_json());
            }
        }
    }
}

fn log_exit(dir: &RuntimeDir, pid: u32) {
    if has_left_cleanly(dir, pid) {
        info!("the broker has exited (pid {pid})");
    } else {
        warn!("the broker has exited (pid {pid})");
    }
}

/// Whether this broker stopped serving before it exited, or a manually started one has already taken its place.
fn has_left_cleanly(dir: &RuntimeDir, pid: u32) -> bool {
    let Ok(Some(file)) = BrokerFile::find(dir) else {
        return false;
    };
    let latest = file.state();
    if latest.pid == pid {
        !latest.serves
    } else {
        !latest.elected
    }
}

/// The votes of all living workers (rule L13).
pub fn voters(dir: &RuntimeDir, lock: HostLock) -> Result<Vec<Voter>, RuntimeError> {
    let members = Workers::with_file(dir)?;
    let mut workers = Vec::new();
    for (id, pid) in lock.workers()? {
        workers.push((id, pid, latest_file(dir, &members, id)));
    }
    let mut voters = Vec::new();
    for (id, pid, file) in &workers {
        if let Some(file) = file {
            if file.is_voter() {
                voters.push(Voter {
                    id: *id,
                    vote: file.vote(),
                    turned_at: Some(file.turned_at()),
                });
            }
            continue;
        }
        // A worker whose file was removed registers again and votes under its new number, so its old number has no
        // vote. Processes in other containers appear with pid 0.
        let has_new_number = *pid != 0 && workers.iter().any(|(_, other, file)| other == pid && file.is_some());
        if !has_new_number {
            voters.push(Voter {
                id: *id,
                vote: 0,
                turned_at: None,
            });
        }
    }
    Ok(voters)
}

/// Opens the state file of the worker with this number. A dead worker with the same number may have left its file
/// behind, but the living worker's file has the more recent turn.
fn latest_file(dir: &RuntimeDir, members: &[WorkerInstance], id: WorkerId) -> Option<WorkerFile> {
    members
        .iter()
        .filter(|member| member.worker == id)
        .filter_map(|member| WorkerFile::open(dir, *member).ok().flatten())
        .max_by_key(WorkerFile::turned_at)
}
