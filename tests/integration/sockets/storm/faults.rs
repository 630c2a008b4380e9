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

/// The longest stop, with its weight. Some stops exceed the deadlines and the grace. Most are short, because soon all clients wait for
/// the stopped process, and further faults then meet no request.
const STOPPED_MS_MAX: [(u64, u64); 2] = [(2, 300), (1, 2500)];
const PAUSE_MS: Range<u64> = 1..300;

/// The longest note of a server.
const NOTE_BYTES_MAX: i64 = 80;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Victim {
    Server,
    /// With `--preload`.
    Template,
    Worker(usize),
    Listener(usize),
    /// The broker of this host.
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
    /// Each round has all these faults, in a random order.
    round: Vec<Fault>,
    rest_of_round: Vec<Fault>,
    pub(super) missing: BTreeSet<Fault>,
    pub(super) count: u64,
    /// Stopped processes, and when they go on.
    stopped: Vec<(Moment, u32)>,
    rng: Rng,
}

impl Default for Faults {
    /// No faults.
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
    /// The faults that each pool can have.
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

    /// Causes one fault if its victim exists, and waits until the next one is due.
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
            // Like every program, a worker that has just started dies of SIGHUP, because it has no handlers for signals yet.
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

    /// Each process that runs the `main` of a server notes its pid. With `--preload`, only templates do this.
    fn any_template(&mut self, all: &Processes) -> Option<u32> {
        let loaded = fs::read_to_string(all.room().join("loaded")).ok()?;
        let pids = loaded.lines().filter_map(|pid| pid.parse().ok());
        let living: Vec<u32> = pids.filter(|pid| runs_in_room(*pid, all)).collect();
        (!living.is_empty()).then(|| living[self.rng.within(0..living.len() as u64) as usize])
    }

    /// Lets processes go on whose time has come.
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

/// The server that has noted the last request, if it still runs.
fn last_server(all: &Processes) -> Option<u32> {
    let mut notes = File::open(all.room().join("notes")).ok()?;
    let mut tail = String::new();
    notes.seek(SeekFrom::End(-NOTE_BYTES_MAX)).ok()?;
    notes.read_to_string(&mut tail).ok()?;
    let pid = tail.lines().next_back()?.split(' ').next()?.parse().ok()?;
    runs_in_room(pid, all).then_some(pid)
}

/// Whether this is a server of the storm, and not another process that has got its pid.
fn runs_in_room(pid: u32, all: &Processes) -> bool {
    let cwd = fs::read_link(format!("/proc/{pid}/cwd"));
    cwd.is_ok_and(|cwd| all.room().canonicalize().is_ok_and(|room| room == cwd))
}
