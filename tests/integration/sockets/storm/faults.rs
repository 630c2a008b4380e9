//! Kills, stops and replaces processes.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{Read as _, Seek as _, SeekFrom};
use std::ops::Range;
use std::time::Duration;

use rustix::process::Signal;
use support::host::{eventually, try_signal};
use support::rng::Rng;
use zhit::os::clock;
use zhit_core::protocol::Moment;

use super::processes::Processes;

/// Weighted upper limits for how long a process is stopped. Some stops outlast the deadlines and the grace period. Most
/// are short, because all clients soon block on a stopped process, and further faults would then hit no requests.
const STOPPED_MS_MAX: [(u64, u64); 2] = [(2, 300), (1, 2500)];
const PAUSE_MS: Range<u64> = 1..300;

/// The maximum length of a line in the servers' `notes` file.
const NOTE_BYTES_MAX: i64 = 80;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Victim {
    Server,
    /// Only exists with `--preload`.
    Template,
    Worker(usize),
    Listener(usize),
    /// The broker of the host with this index.
    Broker(usize),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Harm {
    Kill,
    Stop,
    /// SIGHUP, after which a worker replaces its server.
    Reload,
    /// SIGUSR2, after which a server exceeds `--kill-memory`.
    Bomb,
    /// SIGUSR1, after which a server exceeds only `--max-memory`.
    Leak,
}

type Fault = (Victim, Harm);

pub(super) struct Faults {
    /// The faults of one round, which are injected in random order.
    round: Vec<Fault>,
    rest_of_round: Vec<Fault>,
    pub(super) missing: BTreeSet<Fault>,
    pub(super) count: u64,
    /// The pids of stopped processes, each with the time at which to resume it.
    stopped: Vec<(Moment, u32)>,
    rng: Rng,
}

impl Default for Faults {
    fn default() -> Self {
        Self {
            round: Vec::new(),
            rest_of_round: Vec::new(),
            missing: BTreeSet::new(),
            count: 0,
            stopped: Vec::new(),
            rng: Rng::of([2, *super::SEED, 0]),
        }
    }
}

impl Faults {
    /// Plans the faults that apply to any pool, whatever its flags.
    pub(super) fn new(all: &Processes) -> Self {
        let workers = (0..all.workers.len()).map(Victim::Worker);
        let listeners = (0..all.listeners.len()).map(Victim::Listener);
        let victims = workers
            .clone()
            .chain(listeners)
            .chain([Victim::Server; 7])
            .chain((0..all.hosts.len()).flat_map(|host| [Victim::Broker(host); 2]));
        let mut round: Vec<_> = victims
            .flat_map(|victim| [(victim, Harm::Kill), (victim, Harm::Stop)])
            .collect();
        round.extend(workers.map(|worker| (worker, Harm::Reload)));
        round.extend([(Victim::Server, Harm::Bomb); 3]);
        let mut faults = Self::default();
        faults.add(&round);
        faults
    }

    /// Adds these faults to each round.
    pub(super) fn add(&mut self, faults: &[Fault]) {
        self.round.extend(faults);
        self.missing.extend(faults);
    }

    /// Injects the next fault if its victim exists, then waits until another is due.
    pub(super) fn cause_next(&mut self, all: &mut Processes) {
        if self.rest_of_round.is_empty() {
            self.rest_of_round.clone_from(&self.round);
        }
        let at = self.rng.within(0..self.rest_of_round.len() as u64);
        let fault = self.rest_of_round.swap_remove(at as usize);
        if let Some(pid) = self.cause(fault, all) {
            eprintln!("{fault:?}: process {pid}");
            self.missing.remove(&fault);
            self.count += 1;
        }
        let until = clock::now() + self.rng.millis(PAUSE_MS);
        eventually("the next fault", || {
            self.resume(clock::now());
            (clock::now() >= until).then_some(())
        });
    }

    fn cause(&mut self, (victim, harm): Fault, all: &mut Processes) -> Option<u32> {
        let pid = match victim {
            Victim::Server => last_server(all)?,
            Victim::Template => self.any_template(all)?,
            // Skip a worker that has just started. SIGHUP would kill it, because it has not installed its signal
            // handlers yet.
            Victim::Worker(at) if harm == Harm::Reload && !all.workers[at].process.has_logged() => return None,
            Victim::Worker(at) => all.workers[at].process.pid(),
            Victim::Listener(at) => all.listeners[at].process.pid(),
            Victim::Broker(at) => all.hosts[at].elected_broker()?,
        };
        match harm {
            Harm::Reload => try_signal(pid, Signal::HUP).then_some(pid),
            Harm::Bomb => try_signal(pid, Signal::USR2).then_some(pid),
            Harm::Leak => try_signal(pid, Signal::USR1).then_some(pid),
            Harm::Stop => {
                let most = self.rng.pick(&STOPPED_MS_MAX);
                self.stopped.push((clock::now() + self.rng.millis(1..most), pid));
                try_signal(pid, Signal::STOP).then_some(pid)
            }
            Harm::Kill => {
                self.stopped.retain(|(_, stopped)| *stopped != pid);
                let (members, at) = match victim {
                    Victim::Worker(at) => (&mut all.workers, at),
                    Victim::Listener(at) => (&mut all.listeners, at),
                    Victim::Server | Victim::Template | Victim::Broker(_) => {
                        return try_signal(pid, Signal::KILL).then_some(pid);
                    }
                };
                let next = members.remove(at).kill_and_start_again(&all.hosts);
                members.insert(at, next);
                Some(pid)
            }
        }
    }

    /// Picks a running template from the file `loaded`. Every process that runs a server's `main` writes its pid there,
    /// and with `--preload` only templates do.
    fn any_template(&mut self, all: &Processes) -> Option<u32> {
        let loaded = fs::read_to_string(all.room().join("loaded")).ok()?;
        let pids = loaded.lines().filter_map(|pid| pid.parse().ok());
        let living: Vec<u32> = pids.filter(|pid| runs_in_room(*pid, all)).collect();
        (!living.is_empty()).then(|| living[self.rng.within(0..living.len() as u64) as usize])
    }

    /// Resumes the stopped processes that are due.
    fn resume(&mut self, now: Moment) {
        self.stopped.retain(|(until, pid)| {
            let is_due = *until <= now;
            if is_due {
                try_signal(*pid, Signal::CONT);
            }
            !is_due
        });
    }
}

impl Drop for Faults {
    fn drop(&mut self) {
        self.resume(clock::now() + Duration::MAX);
    }
}

/// Returns the server that logged the most recent request, if it is still running.
fn last_server(all: &Processes) -> Option<u32> {
    let mut notes = File::open(all.room().join("notes")).ok()?;
    let mut tail = String::new();
    notes.seek(SeekFrom::End(-NOTE_BYTES_MAX)).ok()?;
    notes.read_to_string(&mut tail).ok()?;
    let pid = tail.lines().next_back()?.split(' ').next()?.parse().ok()?;
    runs_in_room(pid, all).then_some(pid)
}

/// Whether `pid` is still one of the storm's servers, rather than an unrelated process that has reused the pid.
fn runs_in_room(pid: u32, all: &Processes) -> bool {
    let cwd = fs::read_link(format!("/proc/{pid}/cwd"));
    cwd.is_ok_and(|cwd| all.room().canonicalize().is_ok_and(|room| room == cwd))
}
