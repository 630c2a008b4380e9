//! Simulates what surrounds a fleet: the files of a release, servers, templates, requests and a broker.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt::Debug;

use super::trace::Trace;
use super::*;

/// Milliseconds of a step, and of a slow load.
const STEP: u64 = 20;
const SLOW_LOAD: u64 = 6400;

/// A comparison outlasts the rest before a new server's first Hit.
const COMPARISON: u64 = 1200;

/// The number of requests in each Hit.
pub(super) const REQUESTS: u64 = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Release {
    Good,
    Slow,
    CannotStart,
    SetupFails,
    /// The request with this number crashes it in every Hit.
    Crashes(u64),
    /// Its first Hit crashes it, in the last request.
    Poisoned,
    /// In every Hit, the last method raises an error.
    Throws,
    /// It crashes in `words`. Only every fourth Hit calls that method, beginning with the first.
    CrashesInOne,
    /// Four of its first Hits crash it. In those between, the same method returns before another raises an error.
    MeetsBadUploads,
    /// It works, and has these methods, one letter each. Other releases have `a` and `b`.
    Lists(&'static str),
}

impl Release {
    pub(super) fn interface(self) -> Option<Interface> {
        let list = if let Self::Lists(list) = self { list } else { "ab" };
        (!list.is_empty()).then(|| list.as_bytes().into())
    }
}

pub(super) fn missing_methods(old: &[u8], new: &[u8]) -> Result<Vec<String>, String> {
    if [old, new].contains(&&b"?"[..]) {
        return Err("unreadable".to_owned());
    }
    let missing = old.iter().filter(|method| !new.contains(method));
    Ok(missing
        .map(|method| format!("{} is gone", char::from(*method)))
        .collect())
}

#[derive(Clone, PartialEq, Eq)]
enum Happening {
    Server(ServerId, Stage),
    TemplateExits(TemplateId),
    Order(u32),
    Compared(Comparison),
}

#[derive(Clone, PartialEq, Eq)]
enum Stage {
    Loads { is_template: bool },
    Forks(TemplateId),
    SetsUp,
    RunsHit(Proof, Retest),
    Exits,
}

#[derive(Debug, Default)]
pub(super) struct SimulatedProcess {
    /// The index of the release that it has loaded.
    pub(super) release: usize,
    parent: Option<TemplateId>,
    /// Whether it runs a kept program, and the library that it has loaded.
    is_kept: bool,
    library: u32,
    hits: u32,
    pub(super) begun: u32,
    is_stopped: bool,
}

/// Reports the evidence of a Hit, as its claim does in the worker.
struct SimulatedHit {
    id: ServerId,
    proof: Proof,
    retest: Retest,
}

impl SimulatedHit {
    fn judge(&mut self, world: &mut World, event: HitEvent) {
        if self.proof.on(at(world.now), event) {
            world.fleet.on_returned(self.id, &self.retest.take_returned());
            world.on(self.id, Event::Succeeded);
        }
    }

    fn end(&mut self, world: &mut World) {
        self.judge(world, HitEvent::End);
        if !self.proof.is_lost() {
            world.fleet.on_returned(self.id, &self.retest.take_returned());
        }
    }
}

/// What clients and operators have seen.
#[derive(Default)]
pub(super) struct Seen {
    /// The release of each answer.
    pub(super) answers: Vec<usize>,
    pub(super) lost: u32,
    /// The number of Hits that have ended with an error.
    pub(super) raised: u32,
    /// How many Hits each release has run.
    hits: BTreeMap<usize, u32>,
    /// How many servers had to list their methods.
    pub(super) lists: u32,
    /// The servers that have failed.
    pub(super) troubles: BTreeSet<ServerId>,
}

/// A seeded source of choices.
pub(super) struct Random(pub(super) u64);

impl Random {
    pub(super) const fn below(&mut self, limit: u64) -> u64 {
        self.0 = (self.0.wrapping_mul(6_364_136_223_846_793_005)).wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) % limit
    }

    pub(super) fn choose<T: Copy>(&mut self, items: &[T]) -> Option<T> {
        (!items.is_empty()).then(|| items[self.below(items.len() as u64) as usize])
    }

    pub(super) fn take<T>(&mut self, items: &mut Vec<T>) -> Option<T> {
        (!items.is_empty()).then(|| items.remove(self.below(items.len() as u64) as usize))
    }
}

/// The program files, as the worker of a native server sees them.
#[derive(Default)]
pub(super) struct Programs {
    /// The release of each version's kept program, and the library that it has worked with.
    kept: BTreeMap<u64, (usize, u32)>,
    /// The version that has last started the installed file, and that release.
    last_tried: (u64, usize),
    /// The library on the disk.
    pub(super) library: u32,
}

pub(super) struct World {
    random: Random,
    pub(super) now: u64,
    pub(super) fleet: Fleet,
    out: Vec<Action>,
    due: Vec<(u64, Happening)>,
    /// Only the last one is on the disk.
    releases: Vec<Release>,
    pub(super) processes: BTreeMap<ServerId, SimulatedProcess>,
    /// The release of each template.
    pub(super) templates: BTreeMap<TemplateId, usize>,
    /// `None` unless the servers are native.
    pub(super) programs: Option<Programs>,
    /// Whether Hits only list the methods.
    pub(super) only_lists: bool,
    /// When each waiting request arrived.
    pub(super) waiting: VecDeque<u64>,
    pub(super) seen: Seen,
    pub(super) ordered: u32,
    /// Whether some starts fail at random.
    pub(super) has_faults: bool,
    /// The maximum number of steps per stage.
    pub(super) slowness: u64,
    /// `None` unless a test wants the hash.
    pub(super) trace: Option<Trace>,
}

impl World {
    pub(super) fn new(seed: u64, positions: u32) -> Self {
        Self {
            random: Random(seed),
            now: 0,
            fleet: Fleet::new(positions),
            out: Vec::new(),
            due: Vec::new(),
            releases: Vec::new(),
            processes: BTreeMap::new(),
            templates: BTreeMap::new(),
            programs: None,
            only_lists: false,
            waiting: VecDeque::new(),
            seen: Seen::default(),
            ordered: 0,
            has_faults: false,
            slowness: 1,
            trace: None,
        }
    }

    pub(super) fn below(&mut self, limit: u64) -> u64 {
        self.random.below(limit)
    }

    /// Every event reaches the fleet through this function.
    fn change<T: Debug>(&mut self, act: impl FnOnce(&mut Fleet, Moment, &mut Vec<Action>) -> T) -> T {
        let earlier = self.out.len();
        let result = act(&mut self.fleet, at(self.now), &mut self.out);
        self.fleet.check_invariants();
        if let Some(trace) = &mut self.trace {
            trace.add_call(at(self.now), &result, &self.out[earlier..], &self.fleet);
        }
        result
    }

    pub(super) fn install(&mut self, release: Release) {
        self.releases.push(release);
    }

    pub(super) fn reload(&mut self, release: Release, policy: Policy) {
        self.install(release);
        self.change(|fleet, now, out| fleet.renew(now, policy, out));
    }

    pub(super) fn request(&mut self, count: usize) {
        self.waiting.extend(std::iter::repeat_n(self.now, count));
    }

    pub(super) fn crash_server(&mut self) {
        if let Some(id) = self.processes.keys().next().copied() {
            self.exit(id);
        }
    }

    pub(super) fn crash_newest_server(&mut self) {
        if let Some(id) = self.processes.keys().next_back().copied() {
            self.exit(id);
        }
    }

    /// The oldest template dies.
    pub(super) fn crash_template(&mut self) {
        if let Some(id) = self.templates.keys().next().copied() {
            self.exit_template(id);
        }
    }

    pub(super) fn run(&mut self, milliseconds: u64) {
        for _ in 0..milliseconds / STEP {
            self.now += STEP;
            self.step();
        }
        if let Some(trace) = &mut self.trace {
            trace.add_state(&self.fleet);
        }
    }

    fn later(&mut self, happening: Happening) {
        let at = self.now + 1 + self.below(self.slowness * STEP);
        self.due.push((at, happening));
    }

    fn on(&mut self, id: ServerId, event: Event) -> bool {
        self.change(|fleet, now, out| fleet.on(now, id, event, out))
    }

    fn exit(&mut self, id: ServerId) {
        let hits = self.processes.remove(&id).map_or(0, |process| process.hits);
        self.due
            .retain(|(_, happening)| !matches!(happening, Happening::Server(of, _) if *of == id));
        if self.on(id, Event::Failed) {
            self.seen.troubles.insert(id);
        }
        (0..hits).for_each(|_| _ = self.on(id, Event::Released));
    }

    fn exit_template(&mut self, id: TemplateId) {
        self.templates.remove(&id);
        self.drop_orders(id);
        let loss = self.change(|fleet, now, out| fleet.on_template_exited(now, id, out));
        for server in loss.unwrap_or_default().failed {
            self.exit(server);
        }
    }

    fn drop_orders(&mut self, id: TemplateId) {
        self.due
            .retain(|(_, happening)| !matches!(happening, Happening::Server(_, Stage::Forks(of)) if *of == id));
    }

    fn step(&mut self) {
        let (now, mut has_event) = (self.now, !self.out.is_empty() || self.has_faults);
        while let Some(index) = self.due.iter().position(|(at, _)| *at <= now) {
            has_event = true;
            match self.due.remove(index).1 {
                Happening::Server(id, stage) => self.reach(id, stage),
                Happening::TemplateExits(id) => self.exit_template(id),
                Happening::Compared(comparison) => {
                    let difference = comparison.run(missing_methods);
                    self.change(|fleet, now, out| fleet.on_compared(now, &comparison, &difference, out));
                }
                Happening::Order(wakes) => self.change(|fleet, now, out| fleet.on_wakes(now, wakes, out)),
            }
        }
        self.serve_queue();
        loop {
            // Without templates, a caller may sleep until the deadline.
            let has_templates = self.fleet.policy().preload.is_some() || !self.templates.is_empty();
            if (has_event && has_templates) || self.fleet.next_deadline().is_some_and(|due| due <= at(now)) {
                self.change(Fleet::on_tick);
            }
            if self.out.is_empty() {
                return;
            }
            has_event = true;
            for action in std::mem::take(&mut self.out) {
                self.perform(action);
            }
        }
    }

    fn reach(&mut self, id: ServerId, stage: Stage) {
        let (release, is_stopped) = self
            .processes
            .get(&id)
            .map_or((0, false), |one| (one.release, one.is_stopped));
        let is_unlucky = self.has_faults && self.below(8) == 0;
        match (stage, self.releases[release]) {
            (Stage::Loads { .. }, Release::CannotStart) | (Stage::SetsUp, Release::SetupFails) | (Stage::Exits, _) => {
                self.exit(id);
            }
            (Stage::Loads { is_template: true }, _) if is_stopped => {}
            (Stage::Loads { is_template: true }, _) if is_unlucky && self.is_bare(id) => {
                self.change(|fleet, _, _| fleet.on_declined(id));
                self.later(Happening::Server(id, Stage::SetsUp));
            }
            (Stage::Loads { is_template: true }, _) => {
                self.processes.remove(&id);
                let template = self.change(|fleet, now, out| fleet.on_loaded(now, id, true, out));
                self.templates.insert(template, release);
            }
            (Stage::Loads { .. }, _) => self.later(Happening::Server(id, Stage::SetsUp)),
            (Stage::Forks(template), _) => {
                let release = self.templates[&template];
                // A file that is installed without a reload shifts the numbers of the versions.
                let version = self.fleet.position(id).copy_of(id);
                assert!(
                    self.programs.is_some() || version == Some(release as u64 + 1),
                    "a copy of other files"
                );
                self.spawn(id, release, Some(template));
                self.change(|fleet, _, _| fleet.on_copied(id));
                self.later(Happening::Server(id, Stage::SetsUp));
            }
            (Stage::SetsUp, _) if is_unlucky => self.exit(id),
            (Stage::SetsUp, _) => {
                if self.may_serve(id) {
                    self.hand_over(id, self.releases[release]);
                    self.on(id, Event::Works);
                }
            }
            (Stage::RunsHit(proof, retest), _) => self.run_hit(id, release, proof, retest),
        }
    }

    fn hand_over(&mut self, id: ServerId, release: Release) {
        if self.fleet.needs_interface(id) {
            self.seen.lists += 1;
            let comparison = self.change(|fleet, now, out| fleet.on_listed(now, id, release.interface(), out));
            self.due
                .extend(comparison.map(|comparison| (self.now + COMPARISON, Happening::Compared(comparison))));
        }
    }

    fn is_bare(&self, id: ServerId) -> bool {
        self.fleet.position(id).policy().preload == Some(BARE)
    }

    /// Keeps the program of a process that has finished its setup, or checks the libraries of a kept one.
    fn may_serve(&mut self, id: ServerId) -> bool {
        let (Some(programs), Some(process)) = (&self.programs, self.processes.get(&id)) else {
            return true;
        };
        let loaded = (process.release, process.library);
        if process.is_kept {
            let is_same = programs.kept.values().any(|kept| *kept == loaded);
            if !is_same {
                self.change(|fleet, now, out| fleet.on_program_lost(now, id, out));
            }
            return is_same;
        }
        if process.parent.is_none() && self.change(|fleet, _, _| fleet.on_program_started(id, true)) {
            let programs = self.programs.as_mut().unwrap();
            programs.kept.insert(self.fleet.latest_version(), loaded);
        }
        true
    }

    /// The release of the kept program that this server starts, if it does not start the installed one.
    fn choose_program(&mut self, id: ServerId) -> Option<usize> {
        let programs = self.programs.as_mut()?;
        let (latest, installed) = (self.fleet.latest_version(), self.releases.len() - 1);
        let kept = self.fleet.kept_version_of(id);
        let kept = kept.map(|version| (version.is_fallback, programs.kept[&version.number].0));
        let Some((is_fallback, release)) = kept.filter(|(is_fallback, release)| *is_fallback || *release != installed)
        else {
            programs.last_tried = (latest, installed);
            return None;
        };
        if !is_fallback || (programs.last_tried.0 == latest && programs.last_tried.1 != installed) {
            self.change(|fleet, now, out| fleet.on_file_changed(now, latest, out));
        }
        Some(release)
    }

    /// The method that the next Hit on this release calls, the request that crashes, and whether the last one raises.
    fn plan_hit(&mut self, release: usize) -> (&'static str, Option<u64>, bool) {
        let earlier = self.seen.hits.entry(release).or_default();
        let earlier = std::mem::replace(earlier, *earlier + 1);
        match self.releases[release] {
            Release::Crashes(request) => ("words", Some(request), false),
            Release::Poisoned if self.seen.lost == 0 => ("words", Some(REQUESTS), false),
            Release::Throws => ("words", None, !self.only_lists),
            Release::CrashesInOne if !earlier.is_multiple_of(4) => ("size", None, false),
            Release::MeetsBadUploads if earlier > 6 || earlier % 2 == 1 => ("words", None, earlier <= 6),
            Release::CrashesInOne | Release::MeetsBadUploads => ("words", Some(1), false),
            _ => ("words", None, false),
        }
    }

    fn run_hit(&mut self, id: ServerId, release: usize, proof: Proof, retest: Retest) {
        let (method, crashes_in, throws) = self.plan_hit(release);
        let is_on_trial = proof.is_on_trial();
        let mut hit = SimulatedHit { id, proof, retest };
        let requests = if self.only_lists { 0 } else { REQUESTS };
        let auxiliary = if is_on_trial {
            HitEvent::Auxiliary
        } else {
            HitEvent::Successes(1)
        };
        if self.only_lists {
            self.on(id, Event::Replied);
        }
        for request in 1..=requests {
            if crashes_in == Some(request) {
                self.seen.lost += 1;
                hit.judge(self, HitEvent::Fault);
                self.fleet.on_fault_in(id, method.to_owned());
                self.on(id, Event::LostRequest);
                hit.end(self);
                return self.exit(id);
            }
            if request == 1 {
                self.on(id, Event::Replied);
            }
            if throws && request == REQUESTS && is_on_trial {
                hit.judge(self, HitEvent::Raised);
                continue;
            }
            if hit.retest.on_returned(method) {
                hit.judge(self, HitEvent::Retested);
            }
            hit.judge(self, HitEvent::Successes(1));
        }
        hit.judge(self, auxiliary);
        self.processes.get_mut(&id).unwrap().hits -= 1;
        if throws {
            self.seen.raised += 1;
        } else {
            self.seen.answers.push(release);
        }
        hit.end(self);
        if hit.proof.is_skipped() {
            self.on(id, Event::Skipped { has_replied: true });
        }
        self.on(id, Event::Released);
    }

    fn spawn(&mut self, id: ServerId, release: usize, parent: Option<TemplateId>) {
        let process = SimulatedProcess {
            release,
            parent,
            library: self.programs.as_ref().map_or(0, |programs| programs.library),
            ..SimulatedProcess::default()
        };
        assert!(self.processes.insert(id, process).is_none(), "server {id} runs twice");
    }

    fn load(&mut self, id: ServerId, is_template: bool) {
        let kept = self.choose_program(id);
        let release = kept.unwrap_or(self.releases.len() - 1);
        let loads = Happening::Server(id, Stage::Loads { is_template });
        self.spawn(id, release, None);
        self.processes.entry(id).or_default().is_kept = kept.is_some();
        match self.releases[release] {
            Release::Slow => self.due.push((self.now + SLOW_LOAD, loads)),
            _ => self.later(loads),
        }
    }

    fn perform(&mut self, action: Action) {
        match action {
            Action::Start(id) if self.fleet.position(id).copy_of(id).is_none() => self.load(id, false),
            Action::Stop(id) => {
                let Some(process) = self.processes.get_mut(&id) else {
                    return self.exit(id);
                };
                assert_eq!(process.hits, 0, "server {id} ends in a Hit");
                process.is_stopped = true;
                self.later(Happening::Server(id, Stage::Exits));
            }
            Action::Template(TemplateAction::Load(id)) => {
                assert!(
                    self.templates.is_empty() || !self.fleet.policy().stops_first,
                    "two templates run"
                );
                self.load(id, true);
            }
            Action::Template(TemplateAction::Bypass(id)) => self.load(id, false),
            Action::Template(TemplateAction::Copy(template, id)) => {
                self.later(Happening::Server(id, Stage::Forks(template)));
            }
            Action::Template(TemplateAction::End(id)) => {
                assert!(
                    self.processes.values().all(|one| one.parent != Some(id)),
                    "a template ends before its copy"
                );
                self.later(Happening::TemplateExits(id));
            }
            Action::Template(TemplateAction::Kill(id)) if self.fleet.policy().stops_first => {
                self.drop_orders(id);
                self.later(Happening::TemplateExits(id));
            }
            Action::Kill(_) | Action::Abort(_) | Action::Template(_) => panic!("{action:?}, although nothing hangs"),
            Action::Start(_) | Action::Refuse(_) | Action::Remove(_) => {}
        }
    }

    /// Does what the broker and the slots do.
    fn serve_queue(&mut self) {
        if self.waiting.is_empty() {
            return;
        }
        let demand = self.fleet.demand();
        let busy = |world: &Self| world.processes.values().map(|process| process.hits).sum::<u32>();
        while !self.waiting.is_empty()
            && demand.is_none_or(|demand| busy(self) < demand.places)
            && let Some(id) = self.change(|fleet, now, out| fleet.claim(now, None, out))
        {
            let process = self.processes.get_mut(&id).expect("a running server");
            assert!(!process.is_stopped, "server {id} gets a Hit after its stop");
            (process.hits, process.begun) = (process.hits + 1, process.begun + 1);
            self.waiting.pop_front();
            let hit = Stage::RunsHit(self.fleet.proof_for(id), self.fleet.retest_for(id));
            self.later(Happening::Server(id, hit));
        }
        let Some(demand) = demand else { return };
        let pending = self.ordered - demand.wakes;
        let coming = (demand.places + (demand.waking + pending) * demand.share).saturating_sub(busy(self));
        if self.waiting.len() as u32 > coming && demand.wakeable > pending {
            self.ordered += 1;
            self.later(Happening::Order(self.ordered));
        }
    }
}
