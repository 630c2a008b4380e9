//! Drives the operations of [`Servers`] in random order, with real sockets but without processes, threads or a real
//! clock.
//!
//! The test plays both sides: slots that claim and release servers, and a control thread that takes a turn only if it
//! was woken, a deadline has passed or it has observed something. Slots may act between any two steps of that turn.

use std::cell::Cell;
use std::collections::{BTreeMap, VecDeque};
use std::os::fd::{AsFd as _, OwnedFd};
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::time::Duration;

use support::rng::Rng;
use zhit_core::diagnosis::Symptom;
use zhit_core::fleet::{HitEvent, ServerId, TemplateId};
use zhit_core::protocol::message::{Outcome, ProcessState};
use zhit_core::protocol::{Incarnation, Moment, SocketFraming, Status, Timing, WorkerId};

use super::readiness::Readiness;
use super::state::State;
use super::{Context, Exited, Launch, Origin, ServerEvent, Servers, SupervisorView, Task};
use crate::layout::{Handler, PoolSize, ServerSettings, Spelling};
use crate::os::Waker;
use crate::runtime::state::{WorkerFile, WorkerInfo};
use crate::sockets::Stream;
use crate::worker::crashes::{self, CrashReports, Ending};
use crate::worker::process::calls::Call;
use crate::worker::process::info::ProcessInfo;
use crate::worker::server::Claim;

const SEEDS: u64 = 150;
const STEPS: u32 = 400;
const SLOTS: u32 = 4;
const GRACE: Duration = Duration::from_secs(2);

/// Linux never assigns ids this high, so the test cannot touch a real process.
const FIRST_PID: u32 = 5_000_000;

thread_local! {
    static NOW: Cell<Moment> = const { Cell::new(Moment::from_micros(1)) };
}

fn now() -> Moment {
    NOW.get()
}

/// What the control thread reads after a turn, and passes on to the slots and the broker.
#[derive(Debug, Default, PartialEq, Eq)]
struct View {
    readiness: Readiness,
    is_failing: bool,
    have_ended: bool,
    deadline: Option<Moment>,
}

struct FakeProcess {
    info: Arc<ProcessInfo>,
    /// What it reports once it is ready; `None` afterwards.
    becomes: Option<Origin>,
    ending: Ending,
}

#[derive(Default)]
struct ControlThread {
    processes: BTreeMap<ServerId, FakeProcess>,
    /// The templates that were told to end.
    ending_templates: Vec<TemplateId>,
    started: u32,
    events: Vec<ServerEvent>,
    /// The rest of the current turn; `None` while the thread sleeps.
    turn: Option<VecDeque<Task>>,
    view: SupervisorView,
    seen: View,
}

struct World {
    rng: Rng,
    servers: Arc<Servers>,
    waker: Waker,
    handler: Handler,
    control: ControlThread,
    hits: BTreeMap<u32, (Stream, Claim)>,
    broadcasts: Vec<Claim>,
    /// How many Hits have been given a server.
    served: u32,
    /// The number of the latest release.
    releases: u32,
    _dir: tempfile::TempDir,
}

impl World {
    fn new(seed: u64) -> Self {
        let mut rng = Rng::new(seed);
        let processes = rng.pick(&[(1, None), (1, Some(2)), (2, Some(SLOTS))]);
        let server_settings = ServerSettings {
            processes: processes.map(PoolSize::Fixed),
            max_hits: rng.pick(&[(2, None), (1, Some(1)), (1, Some(3))]),
            min_processes: processes.and(rng.pick(&[(3, None), (1, Some(0)), (1, Some(1))])),
            stops_first: rng.chance(20.0),
            preloads: rng.chance(30.0),
            ..ServerSettings::default()
        };
        Self::with_server_settings(rng, server_settings)
    }

    fn with_server_settings(rng: Rng, server_settings: ServerSettings) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let context = Context {
            dir: dir.path().to_owned(),
            worker: WorkerId(1),
            pool: "pool".to_owned(),
            host: "host".to_owned(),
            own_pool: String::new(),
            slots: SLOTS,
            processes: server_settings.processes.map_or(1, PoolSize::here),
            timing: Timing::default(),
            client_wait: None,
            has_no_deadlines: false,
            spelling: Spelling::Flags,
            foreground: None,
            sandbox: None,
        };
        let info = WorkerInfo {
            slots: SLOTS,
            pool: String::new(),
            votes: true,
        };
        let file = WorkerFile::in_memory(Incarnation(1), &info);
        let waker = Waker::new().unwrap();
        let archive = crashes::archive(dir.path().join("crashes"));
        let reports = CrashReports::new(archive, WorkerId(1), file, None, Spelling::Flags, waker.clone());
        Self {
            rng,
            servers: Servers::with_clock(context, waker.clone(), reports, now).unwrap(),
            waker,
            handler: Handler::started(Handler::Shell("never started".into()), server_settings),
            control: ControlThread::default(),
            hits: BTreeMap::new(),
            broadcasts: Vec::new(),
            served: 0,
            releases: 0,
            _dir: dir,
        }
    }

    fn view(&self) -> View {
        View {
            readiness: self.servers.readiness(),
            is_failing: self.servers.is_failing(),
            have_ended: self.servers.have_ended(),
            deadline: self.servers.read(|state| state.fleet().next_deadline()),
        }
    }

    fn is_woken(&self) -> bool {
        let is_woken = rustix::io::read(&self.waker, &mut [0; 8]).is_ok();
        if is_woken {
            self.waker.wake();
        }
        is_woken
    }

    fn has_work(&self) -> bool {
        let is_due = self.control.view.deadline.is_some_and(|at| at <= now());
        self.control.turn.is_some() || !self.control.events.is_empty() || is_due || self.is_woken()
    }

    /// Takes one step of the control thread, if it has a reason to run.
    fn step_control(&mut self) {
        if !self.has_work() {
            return;
        }
        if self.control.turn.is_none() {
            self.waker.drain();
        }
        if let Some(task) = self.control.turn.as_mut().and_then(VecDeque::pop_front) {
            self.perform(task);
            return;
        }
        let (tasks, view) = self.servers.report(std::mem::take(&mut self.control.events));
        self.control.view = view;
        if tasks.is_empty() {
            self.control.turn = None;
            self.control.seen = self.view();
        } else {
            self.control.turn = Some(tasks.into());
        }
    }

    fn perform(&mut self, task: Task) {
        match task {
            Task::Start(launch) => {
                launch.endpoint.listen(now()).unwrap();
                if !launch.server.server_settings().preloads {
                    self.spawn(&launch, Origin::Program);
                }
            }
            Task::Load(launch) => self.spawn(&launch, Origin::Template),
            Task::Copy(_, launch) => self.spawn(&launch, Origin::Copy),
            Task::Stop(id) | Task::Abort(id) | Task::Kill(id) => match self.control.processes.get_mut(&id) {
                Some(process) => process.ending = Ending::Asked,
                None => self.control.events.push(ServerEvent::Gone(id)),
            },
            Task::Refuse(id, endpoint) | Task::Remove(id, endpoint) => {
                self.control.processes.remove(&id);
                if let Some(endpoint) = endpoint {
                    endpoint.close(self.servers.refusal());
                }
            }
            Task::AwaitClose { connection, .. } => {
                let event = self.rng.pick(&[
                    (3, ServerEvent::ConnectionClosed as fn(_) -> _),
                    (1, ServerEvent::ConnectionOverdue),
                ]);
                self.control.events.extend(connection.upgrade().map(event));
            }
            Task::ReadStacks(diagnosis) => self.control.events.push(ServerEvent::StacksRead(diagnosis, None)),
            Task::EndTemplate(template) | Task::KillTemplate(template) => self.control.ending_templates.push(template),
            _ => {}
        }
    }

    fn spawn(&mut self, launch: &Launch, origin: Origin) {
        if origin != Origin::Copy && self.rng.chance(5.0) {
            self.control.events.push(ServerEvent::NotStarted {
                id: launch.id,
                why: "no such program".to_owned(),
                is_being_written: false,
            });
            return;
        }
        self.control.started += 1;
        let info = Arc::new(ProcessInfo::new(FIRST_PID + self.control.started, None));
        let event = ServerEvent::Started(launch.id, Arc::clone(&info), origin);
        self.control.events.push(event);
        let process = FakeProcess {
            info,
            becomes: Some(origin),
            ending: Ending::No,
        };
        let earlier = self.control.processes.insert(launch.id, process);
        assert!(earlier.is_none(), "server {} got a second process", launch.id);
    }

    /// Lets the sleeping control thread observe what each process does next. With `has_faults`, some crash or hang.
    fn observe(&mut self, has_faults: bool) {
        if self.control.turn.is_some() {
            return;
        }
        let ControlThread { processes, events, .. } = &mut self.control;
        processes.retain(|&id, process| {
            if process.ending == Ending::Asked || (has_faults && self.rng.chance(4.0)) {
                let exited = Exited {
                    process: Arc::clone(&process.info),
                    status: Status::Signal(15),
                    ending: process.ending,
                    report: None,
                };
                events.push(ServerEvent::Exited(id, exited));
                return false;
            }
            match process.becomes.take() {
                Some(Origin::Template) => {
                    events.push(ServerEvent::TemplateLoaded { id, fitness: Ok(()) });
                    return false;
                }
                Some(_) => events.push(ServerEvent::Works {
                    id,
                    connection: None,
                    bytes: 0,
                }),
                None if has_faults && self.rng.chance(2.0) => {
                    let waited = Duration::from_secs(60);
                    events.push(ServerEvent::Symptom(id, Symptom::HitsWait { waited, held_ago: None }));
                }
                None => {}
            }
            true
        });
        for template in self.control.ending_templates.drain(..) {
            let how = "the template has ended".to_owned();
            let report = None;
            self.control
                .events
                .push(ServerEvent::TemplateExited { template, how, report });
        }
    }

    fn step_slot(&mut self) {
        let slot = self.rng.within(1..u64::from(SLOTS) + 1) as u32;
        let Some((stream, claim)) = self.hits.remove(&slot) else {
            if let Some(connecting) = self.servers.connect(slot) {
                self.hits.insert(slot, connecting.into_parts());
                self.served += 1;
            }
            return;
        };
        match self.rng.within(0..10) {
            0..3 => {
                claim.report_output(now(), true);
                claim.judge(HitEvent::Successes(1));
                self.hits.insert(slot, (stream, claim));
            }
            3 => {
                claim.report_lost_request(Call::default());
                claim.report_lost();
            }
            4 => {
                let moved = claim.connect_again(SocketFraming::Zhit);
                self.hits.extend(moved.map(|hit| (slot, hit)));
            }
            5 => {
                let connection = stream.as_fd().try_clone_to_owned().unwrap();
                claim.keep_place(Arc::new(connection), now() + GRACE);
            }
            _ => {}
        }
    }

    fn step(&mut self) {
        match self.rng.within(0..100) {
            0..35 => self.step_slot(),
            35..75 => self.step_control(),
            75..87 => self.observe(true),
            87..95 => NOW.set(now() + self.rng.millis(1..1500)),
            95 if self.rng.chance(50.0) => self.reload(),
            95..98 => self.servers.on_wakes(self.served + 1),
            _ if self.broadcasts.is_empty() => self.broadcasts = Claim::for_broadcast(&self.servers),
            _ => self.broadcasts.clear(),
        }
    }

    /// Lets time pass without Hits or faults.
    fn settle(&mut self) {
        for _ in 0..STEPS {
            NOW.set(now() + Duration::from_millis(100));
            self.step_control();
            self.observe(false);
        }
    }

    /// Reloads, and lets Hits succeed until the new version has passed its trial.
    fn reload_successfully(&mut self) {
        self.reload();
        for _ in 0..STEPS {
            NOW.set(now() + Duration::from_millis(100));
            self.step_control();
            self.observe(false);
            if let Some(connecting) = self.servers.connect(1) {
                let (_, claim) = connecting.into_parts();
                claim.judge(HitEvent::Successes(1));
            }
        }
        assert_eq!(self.servers.condition().renewal.0, Outcome::Done);
    }

    /// A control thread that sleeps without a pending wake-up must have nothing to do, and must know the current state.
    fn check_wake_ups(&self, seed: u64) {
        if self.control.turn.is_some() || self.is_woken() {
            return;
        }
        let waiting_tasks = self.servers.read(State::waiting_tasks);
        assert_eq!(waiting_tasks, 0, "seed {seed}: tasks are waiting for a sleeping thread");
        assert_eq!(self.view(), self.control.seen, "seed {seed}: a change woke nobody");
    }

    /// What the worker says about its old servers must agree with the processes that it lists. Returns whether it said
    /// anything.
    fn check_claims_about_old_servers(&self, seed: u64) -> bool {
        let said = self.servers.readiness().trouble + &self.servers.condition().renewal.1;
        let mut old = self.servers.describe(|_| None, |_| None).list;
        old.retain(|process| process.release < self.releases && process.state != ProcessState::Waiting);
        let is_none_left = said.contains("no old server is left");
        let is_none_serving = said.contains("no old server takes new Hits");
        if is_none_left {
            assert!(old.is_empty(), "seed {seed}: {said}: {old:?}");
        }
        if is_none_serving {
            let mut states = old.iter().map(|process| process.state);
            let all_end = states.all(|state| matches!(state, ProcessState::Finishing | ProcessState::Stopping));
            assert!(all_end, "seed {seed}: {said}: {old:?}");
        }
        is_none_left || is_none_serving
    }

    fn reload(&mut self) {
        self.releases += 1;
        self.servers.set(&self.handler, GRACE);
    }

    /// Releases all claims and shuts down. Time stands still, so a leaked claim would keep its server forever.
    fn check_shutdown(mut self, seed: u64) {
        self.servers.drain();
        self.hits.clear();
        self.broadcasts.clear();
        self.servers.leave();
        for _ in 0..STEPS {
            self.step_control();
            self.observe(false);
            self.check_wake_ups(seed);
        }
        let left = self.servers.describe(|_| None, |_| None).list;
        assert!(self.servers.have_ended(), "seed {seed}: servers are left: {left:?}");
        assert!(self.control.processes.is_empty(), "seed {seed}: a process is left");
        let is_empty = self
            .servers
            .read(|state| state.entries.is_empty() && state.templates.is_empty());
        assert!(is_empty, "seed {seed}: an entry outlived its server");
    }
}

#[test]
fn no_claim_leaks_and_no_wake_up_is_lost() {
    let mut served = 0;
    for seed in 0..SEEDS {
        let mut world = World::new(seed);
        world.reload();
        for _ in 0..STEPS {
            world.step();
            world.check_wake_ups(seed);
        }
        served += u64::from(world.served);
        world.check_shutdown(seed);
    }
    assert!(served > 10 * SEEDS, "only {served} Hits got a server");
}

#[test]
fn no_message_denies_an_old_server_that_still_runs() {
    let mut claims = 0;
    for seed in 0..SEEDS {
        let mut world = World::new(seed);
        world.reload();
        for _ in 0..STEPS {
            world.step();
            claims += u64::from(world.check_claims_about_old_servers(seed));
        }
    }
    assert!(claims > SEEDS, "only {claims} messages were checked");
}

/// The control thread can notice a crash before the slot notices the end of the Hit.
#[test]
fn a_hit_on_a_dead_server_passes_a_trial_only_if_the_server_finished_it() {
    for (is_finished, expected) in [(true, Outcome::Done), (false, Outcome::OnTrial)] {
        let mut world = World::with_server_settings(Rng::new(0), ServerSettings::default());
        world.reload_successfully();
        world.reload();
        world.settle();
        let (_, claim) = world.servers.connect(1).unwrap().into_parts();
        claim.judge(HitEvent::Successes(1));
        let process = claim.info.as_ref().unwrap();
        process.end.set((Status::Signal(6), String::new())).unwrap();
        if is_finished {
            claim.report_finished();
        }
        drop(claim);
        world.settle();
        assert_eq!(world.servers.condition().renewal.0, expected);
    }
}

/// A Hit on an address can outlive the reload to a preloaded server, whose later reloads swap the first position with
/// its twin.
#[test]
fn the_place_of_a_stuck_hit_is_freed_despite_reloads() {
    let server_settings = ServerSettings {
        preloads: true,
        ..ServerSettings::default()
    };
    let mut world = World::with_server_settings(Rng::new(0), server_settings);
    world.reload_successfully();
    let (connection, server_end) = UnixStream::pair().unwrap();
    world
        .servers
        .on_hit_stuck(Arc::new(OwnedFd::from(connection)), Moment::ZERO);
    // Discard the task, because this test's control thread would report the connection at once.
    world.servers.report(Vec::new());
    world.reload_successfully();
    assert_eq!(world.servers.readiness().places, SLOTS - 1);
    drop(server_end);
    world.reload_successfully();
    assert_eq!(world.servers.readiness().places, SLOTS);
}
