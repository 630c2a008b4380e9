//! The simulated host of a seed: its workers, its brokers, their files, and the faults.

use std::rc::{Rc, Weak};
use std::time::Duration;

use support::rng::Rng;
use zhit::leadership::watcher::{BrokerHang, Host, Watcher};
use zhit::os::MappedWords;
use zhit::runtime::RuntimeError;
use zhit::runtime::state::{BrokerFile, next_term};
use zhit_core::leadership::detector::{Action, Voter};
use zhit_core::protocol::{Moment, Term, Timing, WorkerId};

use crate::seeds::{BrokenPromise, Summary, Tally};

pub(crate) const INTERVAL: Duration = Duration::from_secs(1);
const LIVENESS: u32 = 3;
/// How long a broker's loop must have stopped before a worker may vote.
pub(crate) const DETECTION_TIME: Duration = Duration::from_secs(3);
pub(crate) const PATIENCE: Duration = Duration::from_secs(5);

/// A time that is never reached.
const NEVER: Moment = Moment::from_micros(u64::MAX);

/// The host's wall-clock time at the start, in Unix seconds.
const START_UNIX_SECONDS: u64 = 1_795_000_000;

/// How many bytes of the lock file are reserved for processes that start a broker, as in `src/runtime/lock.rs`.
const STARTERS_MAX: usize = 15;

/// How many 64-bit words of the broker's state file this simulation needs.
const FILE_WORDS: usize = 32;

/// How soon a broker must be serving after the faults end: the detection time, twice the patience, and a few starts.
const RECOVERY_MAX: Duration = Duration::from_secs(25);

#[derive(Clone, Copy, Debug)]
pub(crate) enum Fault {
    BrokerDies,
    /// The broker is stopped for this long or, with `None`, until a worker kills it.
    BrokerStops(Option<Duration>),
    /// The broker answers PINGs late, but its loop keeps running.
    BrokerIsSlow(Duration),
    /// The next broker hangs during startup: after taking its lock if true, and before that if false.
    NextHangs(bool),
    /// The next worker to start a broker is stopped for this long: before launching the broker if true, and afterwards
    /// if false.
    StarterStops(bool, Duration),
    WorkerDies(usize),
    WorkerStops(usize, Duration),
    WorkerStarts,
    HostSleeps(Duration),
    DirectoryWiped,
    ClockSetBack,
    /// The faults end, and stopped workers resume. A stopped broker stays stopped, so the workers must replace it.
    End,
}

/// A broker's process. Its pid is its index in `World::processes` plus one.
#[derive(Debug)]
pub(crate) struct Process {
    pub(crate) started_at: Moment,
    /// The worker that started it.
    starter: usize,
    alive: bool,
    stopped_until: Moment,
    next_turn_at: Moment,
    /// When the broker's loop last turned, or zero if the broker is not serving yet.
    turned_at: Moment,
    /// The index of the directory whose lock the broker holds.
    dir: usize,
    has_role: bool,
    slow_until: Moment,
    /// The workers whose PINGs have not been answered yet.
    pinging_workers: Vec<usize>,
}

struct Worker {
    id: WorkerId,
    dir: usize,
    alive: bool,
    stopped_until: Moment,
    next_turn_at: Moment,
    turned_at: Moment,
    /// When the worker resumed after its last long stop.
    awake_since: Moment,
    /// `None` while the worker is in the middle of a turn, or after it has died.
    watcher: Option<Watcher<World>>,
    vote: u64,
    highest_term: Term,
    has_answer: bool,
    /// The pid of the latest process to exit since the worker's previous turn.
    ended_pid: Option<u32>,
}

enum Event {
    Worker(usize),
    Process(usize),
    Fault,
}

/// The files of a runtime directory. If a fault removes the directory, the host gets a new one.
struct Directory {
    /// The process that has locked the broker's byte.
    broker: Option<u32>,
    starters: [Weak<()>; STARTERS_MAX],
    state: MappedWords,
}

#[derive(Default)]
pub(crate) struct World {
    pub(crate) now: Moment,
    rng: Rng,
    is_traced: bool,
    workers: Vec<Worker>,
    pub(crate) processes: Vec<Process>,
    dirs: Vec<Directory>,
    faults: Vec<(Moment, Fault)>,
    /// The index of the worker that is taking its turn.
    current_worker: usize,
    next_hangs: Option<bool>,
    starter_stops: Option<(bool, Duration)>,
    /// Whether workers may be stopped just before they kill a broker.
    may_stop_killers: bool,
    clock_set_back_seconds: u64,
    /// When the current broker began serving, or `None` if no broker is serving.
    pub(crate) serves_since: Option<Moment>,
    tally: Tally,
}

#[expect(
    clippy::unnecessary_wraps,
    reason = "the type of `Simulator::run`; here broken promises panic"
)]
pub(crate) fn run(seed: u64, is_traced: bool) -> Result<Summary, BrokenPromise> {
    let mut rng = Rng::of([seed, 1, 1]);
    let workers = rng.pick(&[(1, 1), (3, 2), (3, 3), (2, 5), (1, 8)]);
    let mut faults: Vec<_> = (0..rng.within(1..9))
        .map(|_| (Moment::ZERO + rng.millis(0..40_000), any_fault(&mut rng)))
        .collect();
    let healed_at = Moment::ZERO + Duration::from_secs(45);
    faults.push((healed_at, Fault::End));
    faults.sort_by_key(|(at, _)| *at);
    let mut world = World::new(seed, workers, is_traced);
    (world.faults, world.may_stop_killers) = (faults, true);
    let serves = |world: &World| world.serves_since.map(|since| world.now.since(since.max(healed_at)));
    while serves(&world).is_none_or(|span| span <= INTERVAL) {
        world.step();
        let late = world.now.since(healed_at) >= RECOVERY_MAX;
        assert!(
            !late,
            "no broker serves {RECOVERY_MAX:?} after the faults: {:?}",
            world.processes
        );
    }
    let highest_term = world
        .workers
        .iter()
        .filter(|worker| worker.alive)
        .map(|worker| worker.highest_term);
    let (highest_term, term) = (highest_term.max(), world.term());
    assert!(
        highest_term <= Some(term),
        "L10: the broker has term {term}, but a worker knows {highest_term:?}"
    );
    let hash = world.now.as_micros() ^ world.rng.next();
    Ok(Summary {
        tally: world.tally,
        hash,
    })
}

fn any_fault(rng: &mut Rng) -> Fault {
    let (least, most) = rng.pick(&[(2, (10, 900)), (3, (900, 9000)), (1, (9000, 30_000))]);
    let (span, which) = (rng.millis(least..most), rng.within(0..9) as usize);
    let faults = [
        (4, Fault::BrokerDies),
        (6, Fault::BrokerStops(Some(span))),
        (3, Fault::BrokerStops(None)),
        (2, Fault::BrokerIsSlow(span)),
        (2, Fault::NextHangs(which.is_multiple_of(2))),
        (2, Fault::StarterStops(which.is_multiple_of(2), span)),
        (2, Fault::WorkerDies(which)),
        (5, Fault::WorkerStops(which, span)),
        (2, Fault::WorkerStarts),
        (1, Fault::HostSleeps(span)),
        (1, Fault::DirectoryWiped),
        (1, Fault::ClockSetBack),
    ];
    rng.pick(&faults)
}

impl Directory {
    fn new() -> Self {
        Self {
            broker: None,
            starters: Default::default(),
            state: (0..FILE_WORDS).map(|_| 0).collect(),
        }
    }

    fn file(&self) -> BrokerFile {
        BrokerFile::of(self.state.clone())
    }
}

impl Worker {
    fn die(&mut self) {
        // Dropping the watcher unlocks its starter's byte.
        (self.alive, self.watcher) = (false, None);
    }
}

impl World {
    pub(crate) fn new(seed: u64, workers: usize, is_traced: bool) -> Self {
        let mut world = Self {
            rng: Rng::of([seed, 2, 2]),
            is_traced,
            dirs: vec![Directory::new()],
            ..Self::default()
        };
        (0..workers).for_each(|_| world.add_worker(Term(0)));
        world
    }

    fn trace(&self, text: impl FnOnce() -> String) {
        if self.is_traced {
            println!("{:?} {}", self.now, text());
        }
    }

    fn count(&mut self, what: &str) {
        *self.tally.entry(what.to_owned()).or_default() += 1;
        self.trace(|| format!("-- {what}"));
    }

    pub(crate) fn count_of(&self, what: &str) -> u64 {
        self.tally.get(what).copied().unwrap_or_default()
    }

    /// Returns the term of the newest broker.
    pub(crate) fn term(&self) -> Term {
        self.dirs.last().expect("the host has no directory").file().state().term
    }

    /// Starts a worker, which gets the lowest free number.
    fn add_worker(&mut self, highest_term: Term) {
        let (now, dir) = (self.now, self.dirs.len() - 1);
        let is_taken = |id: &u32| {
            self.workers
                .iter()
                .any(|worker| worker.alive && worker.dir == dir && worker.id.0 == *id)
        };
        let id = WorkerId((1..99).find(|id| !is_taken(id)).expect("there are too many workers"));
        let timing = Timing {
            interval: INTERVAL,
            liveness: LIVENESS,
            patience: PATIENCE,
        };
        self.workers.push(Worker {
            id,
            dir,
            alive: true,
            stopped_until: Moment::ZERO,
            next_turn_at: now + self.rng.micros(1..50_000),
            turned_at: now,
            awake_since: now,
            watcher: Some(Watcher::on_host(World { now, ..Self::default() }, id, timing)),
            vote: 0,
            highest_term,
            has_answer: false,
            ended_pid: None,
        });
    }

    pub(crate) fn run_until(&mut self, until: Moment) {
        while self.next_event().0 <= until {
            self.step();
        }
        self.now = self.now.max(until);
    }

    /// Returns the next event and its time.
    fn next_event(&self) -> (Moment, Event) {
        let when = |turns: bool, next_turn_at: Moment, stopped_until: Moment| {
            if turns { next_turn_at.max(stopped_until) } else { NEVER }
        };
        let workers = self.workers.iter().enumerate();
        let workers = workers.map(|(index, one)| {
            let turns = one.watcher.is_some();
            (when(turns, one.next_turn_at, one.stopped_until), Event::Worker(index))
        });
        let processes = self.processes.iter().enumerate();
        let processes = processes.map(|(index, one)| {
            (
                when(one.alive, one.next_turn_at, one.stopped_until),
                Event::Process(index),
            )
        });
        let fault = self.faults.first().map(|(at, _)| (*at, Event::Fault));
        let all = fault.into_iter().chain(workers).chain(processes);
        all.min_by_key(|(at, _)| *at).unwrap_or((NEVER, Event::Fault))
    }

    pub(crate) fn step(&mut self) {
        let (at, next) = self.next_event();
        self.now = self.now.max(at);
        match next {
            Event::Worker(index) => self.turn_worker(index),
            Event::Process(index) => self.turn_process(index),
            Event::Fault => {
                let (_, fault) = self.faults.remove(0);
                self.apply_fault(fault);
            }
        }
        let broker = self.dirs.last().and_then(|dir| dir.broker).map(|pid| self.process(pid));
        if broker.is_some_and(|broker| broker.turned_at > Moment::ZERO && broker.stopped_until <= self.now) {
            self.serves_since.get_or_insert(self.now);
        } else {
            self.serves_since = None;
        }
    }

    /// Runs one turn of a worker's control thread, like `src/worker/control.rs`.
    fn turn_worker(&mut self, index: usize) {
        let now = self.now;
        self.notice_pause(index);
        let worker = &mut self.workers[index];
        (worker.turned_at, worker.next_turn_at) = (now, NEVER);
        if worker.dir + 1 < self.dirs.len() {
            // The worker's files are gone, so it starts over in the new directory (rule L22).
            worker.die();
            let highest_term = worker.highest_term;
            return self.add_worker(highest_term);
        }
        let (ended, has_answer) = (worker.ended_pid.take(), std::mem::take(&mut worker.has_answer));
        let Some(mut watcher) = worker.watcher.take() else {
            return;
        };
        let before = std::mem::replace(&mut self.current_worker, index);
        let mut started = self.processes.iter().filter(|process| process.starter == index);
        let none_left = started.all(|process| !process.alive);
        // The watcher owns its host, so lend it this world for the duration of the turn.
        std::mem::swap(&mut watcher.host, self);
        if ended.is_some() {
            watcher.on_end(ended, none_left);
        }
        if has_answer {
            watcher.on_answer();
        }
        let due = watcher.turn();
        std::mem::swap(&mut watcher.host, self);
        self.current_worker = before;
        let (now, worker) = (self.now, &mut self.workers[index]);
        worker.highest_term = worker.highest_term.max(due.new_broker.unwrap_or_default());
        let next_turn_at = worker.next_turn_at.min(watcher.next_deadline());
        worker.next_turn_at = next_turn_at.max(now + Duration::from_micros(50));
        worker.watcher = worker.alive.then_some(watcher);
        if let Some(pid) = self.dirs[worker.dir].broker.filter(|_| due.ping) {
            let process = self.process_mut(pid);
            process.pinging_workers.push(index);
            process.next_turn_at = process.next_turn_at.min(now + Duration::from_micros(100));
        }
    }

    /// Records when a worker resumes after a long stop, because it must then watch the broker afresh before it votes
    /// (rule A3).
    fn notice_pause(&mut self, index: usize) {
        let worker = &mut self.workers[index];
        if self.now.since(worker.turned_at) > INTERVAL + INTERVAL / 4 {
            worker.awake_since = self.now;
        }
    }

    /// Stops the current worker in the middle of its turn, while the other processes keep running. These calls nest, so
    /// if more workers are stopped this way, this one resumes only after them.
    fn stop_current_worker(&mut self, span: Duration) {
        let index = self.current_worker;
        self.workers[index].stopped_until = self.now + span;
        while self.workers[index].alive && self.now < self.workers[index].stopped_until {
            let until = self.workers[index].stopped_until;
            if self.next_event().0 < until {
                self.step();
            } else {
                self.now = until;
            }
        }
        self.notice_pause(index);
    }

    fn current(&self) -> &Worker {
        &self.workers[self.current_worker]
    }

    /// Returns the directory of the current worker.
    fn dir(&self) -> &Directory {
        &self.dirs[self.current().dir]
    }

    fn process(&self, pid: u32) -> &Process {
        &self.processes[pid as usize - 1]
    }

    fn process_mut(&mut self, pid: u32) -> &mut Process {
        &mut self.processes[pid as usize - 1]
    }

    fn turn_process(&mut self, index: usize) {
        let (now, pid) = (self.now, index as u32 + 1);
        let newest = self.dirs.len() - 1;
        let process = &mut self.processes[index];
        process.next_turn_at = now + INTERVAL / 4;
        if !process.has_role {
            // The broker opens the newest directory, and keeps it from then on.
            process.dir = newest;
            let dir = &mut self.dirs[newest];
            if dir.broker.is_some() {
                return self.end_process(pid);
            }
            (process.has_role, dir.broker) = (true, Some(pid));
            process.next_turn_at = now + self.rng.micros(500..4000);
            if self.next_hangs.take().is_some() {
                process.stopped_until = NEVER;
            }
            let file = dir.file();
            file.leave();
            let unix = START_UNIX_SECONDS + now.as_micros() / 1_000_000 - self.clock_set_back_seconds;
            return file.raise_term(next_term(file.state().term, unix));
        }
        let (dir, file) = (process.dir, self.dirs[process.dir].file());
        let workers = self.workers.iter().filter(|worker| worker.alive && worker.dir == dir);
        let highest_term = workers.map(|worker| worker.highest_term).max().unwrap_or_default();
        if highest_term > file.state().term {
            // A broker that learns of a higher term exits (rule L10).
            file.raise_term(highest_term);
            return self.end_process(pid);
        }
        if dir < newest {
            // A broker whose files are gone exits (rule L22).
            return self.end_process(pid);
        }
        process.turned_at = now;
        file.record_turn(now);
        file.serve([0; 16]);
        if process.slow_until <= now {
            for worker in std::mem::take(&mut process.pinging_workers) {
                let worker = &mut self.workers[worker];
                worker.has_answer = true;
                worker.next_turn_at = worker.next_turn_at.min(now + Duration::from_micros(100));
            }
        }
    }

    /// Ends a process. The kernel wakes all workers that watch it.
    fn end_process(&mut self, pid: u32) {
        let process = self.process_mut(pid);
        process.alive = false;
        let dir = process.dir;
        self.dirs[dir].broker.take_if(|broker| *broker == pid);
        for worker in &mut self.workers {
            worker.ended_pid = Some(pid);
            worker.next_turn_at = worker.next_turn_at.min(self.now + self.rng.micros(20..300));
        }
    }

    pub(crate) fn apply_fault(&mut self, fault: Fault) {
        self.trace(|| format!("!! {fault:?}"));
        let now = self.now;
        let broker = self.dirs.last().and_then(|dir| dir.broker);
        let living = self.workers.iter().enumerate().filter(|(_, worker)| worker.alive);
        let living: Vec<_> = living.map(|(index, _)| index).collect();
        let chosen_worker = |number: usize| living.get(number % living.len().max(1)).copied();
        match (fault, broker) {
            (Fault::BrokerDies, Some(broker)) => self.end_process(broker),
            (Fault::BrokerStops(span), Some(broker)) => {
                self.process_mut(broker).stopped_until = span.map_or(NEVER, |span| now + span);
            }
            (Fault::BrokerIsSlow(span), Some(broker)) => self.process_mut(broker).slow_until = now + span,
            (Fault::NextHangs(has_role), _) => self.next_hangs = Some(has_role),
            (Fault::StarterStops(before, span), _) => self.starter_stops = Some((before, span)),
            (Fault::WorkerDies(number), _) => {
                if let Some(index) = chosen_worker(number) {
                    self.workers[index].die();
                }
            }
            (Fault::WorkerStops(number, span), _) => {
                if let Some(index) = chosen_worker(number) {
                    self.workers[index].stopped_until = now + span;
                }
            }
            (Fault::WorkerStarts, _) => self.add_worker(Term(0)),
            (Fault::HostSleeps(span), _) => {
                for worker in &mut self.workers {
                    worker.stopped_until = worker.stopped_until.max(now + span + self.rng.micros(0..50_000));
                }
                for process in &mut self.processes {
                    process.stopped_until = process.stopped_until.max(now + span + self.rng.micros(0..800_000));
                }
            }
            (Fault::DirectoryWiped, _) => self.dirs.push(Directory::new()),
            (Fault::ClockSetBack, _) => self.clock_set_back_seconds += 3600,
            (Fault::End, _) => {
                (self.next_hangs, self.starter_stops, self.may_stop_killers) = (None, None, false);
                if living.is_empty() {
                    self.add_worker(Term(0));
                }
                for worker in &mut self.workers {
                    worker.stopped_until = worker.stopped_until.min(now);
                }
            }
            (_, None) => {}
        }
    }
}

impl Host for World {
    type Byte = Rc<()>;

    fn now(&self) -> Moment {
        self.now
    }

    fn broker(&self) -> Result<Option<u32>, RuntimeError> {
        Ok(self.dir().broker)
    }

    /// The simulation never reuses a pid, so it needs no handle to the process.
    fn open_broker(&mut self, _: Option<u32>) {}

    fn broker_file(&self) -> Option<BrokerFile> {
        Some(self.dir().file())
    }

    fn try_starter_byte(&mut self, seconds_without: u64) -> Result<Option<Rc<()>>, RuntimeError> {
        let Worker { dir, alive, .. } = *self.current();
        let is_in_place = alive && dir + 1 == self.dirs.len();
        let places = self.dirs[dir].starters.iter_mut().take(seconds_without as usize + 1);
        let free = places.filter(|_| is_in_place).find(|place| place.strong_count() == 0);
        Ok(free.map(|place| {
            let byte = Rc::new(());
            *place = Rc::downgrade(&byte);
            byte
        }))
    }

    fn start_broker(&mut self) -> bool {
        let stops = self.starter_stops.take();
        if let Some((true, span)) = stops {
            self.stop_current_worker(span);
        }
        if !self.current().alive {
            return false;
        }
        let hangs = self.next_hangs.take_if(|has_role| !*has_role).is_some();
        self.processes.push(Process {
            started_at: self.now,
            starter: self.current_worker,
            alive: true,
            stopped_until: if hangs { NEVER } else { Moment::ZERO },
            next_turn_at: self.now + self.rng.micros(2000..9000),
            turned_at: Moment::ZERO,
            dir: self.current().dir,
            has_role: false,
            slow_until: Moment::ZERO,
            pinging_workers: Vec::new(),
        });
        self.count("started");
        if let Some((false, span)) = stops {
            self.stop_current_worker(span);
        }
        true
    }

    fn kill_started(&mut self) {
        let started =
            |(pid, process): (u32, &Process)| (process.alive && process.starter == self.current_worker).then_some(pid);
        let started: Vec<_> = (1..).zip(&self.processes).filter_map(started).collect();
        for pid in started {
            self.end_process(pid);
        }
    }

    fn voters(&self) -> Result<Vec<Voter>, RuntimeError> {
        let dir = self.current().dir;
        let living = self.workers.iter().filter(|worker| worker.alive && worker.dir == dir);
        let voter = |worker: &Worker| Voter {
            id: worker.id,
            vote: worker.vote,
            turned_at: Some(worker.turned_at),
        };
        Ok(living.map(voter).collect())
    }

    fn record_action(&mut self, action: Action, _: Term) {
        let (now, worker) = (self.now, &mut self.workers[self.current_worker]);
        match action {
            Action::Vote(last_turn, _) => {
                worker.vote = last_turn.to_word();
                let awake = now.since(worker.awake_since);
                assert!(
                    awake >= DETECTION_TIME,
                    "A3: a worker has voted {awake:?} after it was stopped"
                );
                self.count("votes");
            }
            Action::Withdraw(_, sign) => {
                worker.vote = 0;
                let id = worker.id;
                self.trace(|| format!("{id}: the broker {sign}"));
            }
            Action::NoMajority(..) => self.count("no majority"),
            Action::Ping | Action::Kill(..) => {}
        }
    }

    fn kill_broker(&mut self, hang: BrokerHang, _: Term, hangs: impl FnOnce(&Self) -> bool) {
        let last_turn = hang.last_turn;
        let votes = hang.tally;
        let workers = self.voters().unwrap_or_default();
        let agrees = |voter: &&Voter| voter.vote == last_turn.to_word();
        let is_here = |voter: &&Voter| voter.turned_at.is_some_and(|at| self.now.since(at) < PATIENCE * 2);
        let agree = workers.iter().filter(agrees).count();
        let count = workers.iter().filter(|voter| is_here(voter) || agrees(voter)).count();
        assert!(
            agree * 2 > count,
            "L13: a worker kills the broker with {agree} of {count} votes; it has counted {votes:?}"
        );
        if self.may_stop_killers && self.rng.chance(20.0) {
            let span = self.rng.millis(1..9000);
            self.stop_current_worker(span);
        }
        let process = self.process(last_turn.pid);
        if !self.current().alive || !process.alive || !hangs(self) {
            return;
        }
        let still = self.now.since(process.turned_at.max(process.started_at));
        assert!(
            still >= DETECTION_TIME,
            "L14: a worker kills {last_turn:?}, whose loop has stopped only for {still:?}"
        );
        self.count("killed");
        self.end_process(last_turn.pid);
    }
}
