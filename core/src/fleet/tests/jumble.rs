//! Gives a fleet every kind of event in a random order. Unlike in a `World`, servers hang, stall and retire, files are
//! edited, and the worker drains. Nothing here promises that callers are served.

use std::fmt::Debug;

use super::trace::Trace;
use super::world::{Random, Release, missing_methods};
use super::*;

const EVENTS: u32 = 150;

/// What a running process can do at any time.
const OF_PROCESS: [Event; 11] = [
    Event::Failed,
    Event::Failed,
    Event::Failed,
    Event::Stalled,
    Event::Hung,
    Event::Held,
    Event::WornOut,
    Event::Retired,
    Event::Outdated,
    Event::Crashed,
    Event::PlaceFreed,
];

/// What can happen in a Hit before it is released.
const OF_HIT: [&[Event]; 13] = [
    &[Event::Replied, Event::Succeeded],
    &[Event::Replied, Event::Succeeded],
    &[Event::Replied, Event::Succeeded],
    &[Event::Replied],
    &[Event::Skipped { has_replied: false }],
    &[Event::LostRequest],
    &[Event::LostRequest, Event::LostRequest, Event::LostRequest],
    &[Event::KilledRequest],
    &[Event::PlaceKept],
    &[Event::Silent],
    &[Event::StuckHit],
    &[Event::Overdue],
    &[Event::IgnoredCancel, Event::Overdue],
];

struct Jumble {
    random: Random,
    now: u64,
    fleet: Fleet,
    trace: Trace,
    wakes: u32,
    /// The servers that were started and have not failed since.
    running: Vec<ServerId>,
    /// The actions whose outcome the fleet has not heard yet.
    pending: Vec<Action>,
    templates: Vec<TemplateId>,
    comparisons: Vec<Comparison>,
    /// The server of each open Hit, and of each answer that a broadcast awaits.
    hits: Vec<ServerId>,
    broadcasts: Vec<ServerId>,
}

pub(super) fn simulate(seed: u64) -> Trace {
    let mut jumble = Jumble {
        random: Random(seed),
        now: 0,
        fleet: Fleet::new(1 + (seed % 3) as u32),
        trace: Trace::EMPTY,
        wakes: 0,
        running: Vec::new(),
        pending: Vec::new(),
        templates: Vec::new(),
        comparisons: Vec::new(),
        hits: Vec::new(),
        broadcasts: Vec::new(),
    };
    let usual = jumble.any_policy();
    jumble.change(|fleet, now, out| fleet.renew(now, usual, out));
    for _ in 0..EVENTS {
        jumble.step(usual);
        jumble.change(Fleet::on_tick);
        jumble.trace.add_state(&jumble.fleet);
    }
    jumble.trace
}

impl Jumble {
    fn any_policy(&mut self) -> Policy {
        let random = &mut self.random;
        let slots = 1 + random.below(2) as u32;
        let shrinking = Shrinking {
            minimum: random.below(2) as u32,
            after: Duration::from_millis([50, 2000][random.below(2) as usize]),
        };
        Policy {
            slots,
            max_hits: [None, Some(1), Some(3)][random.below(3) as usize],
            stops_first: random.below(4) == 0,
            belongs_to_hit: slots == 1,
            shrinking: (random.below(3) > 0).then_some(shrinking),
            preload: [None, Some(PRELOAD), Some(BARE)][random.below(3) as usize],
            ..POLICY
        }
    }

    fn change<T: Debug>(&mut self, act: impl FnOnce(&mut Fleet, Moment, &mut Vec<Action>) -> T) -> T {
        let mut out = Vec::new();
        let result = act(&mut self.fleet, at(self.now), &mut out);
        self.fleet.check_invariants();
        self.trace.add_call(at(self.now), &result, &out, &self.fleet);
        for action in out {
            match action {
                Action::Start(id) => self.running.push(id),
                Action::Template(TemplateAction::Kill(id)) => self.drop_orders(id),
                _ => {}
            }
            let awaits_copy = matches!(action, Action::Start(id) if self.fleet.position(id).copy_of(id).is_some());
            if !awaits_copy && !matches!(action, Action::Refuse(_) | Action::Remove(_)) {
                self.pending.push(action);
            }
        }
        result
    }

    fn on(&mut self, id: ServerId, event: Event) {
        if event == Event::Failed {
            self.running.retain(|other| *other != id);
            self.pending.retain(|action| server_of(*action) != Some(id));
        }
        self.change(|fleet, now, out| fleet.on(now, id, event, out));
    }

    fn drop_orders(&mut self, template: TemplateId) {
        self.pending
            .retain(|action| !matches!(action, Action::Template(TemplateAction::Copy(of, _)) if *of == template));
    }

    fn step(&mut self, usual: Policy) {
        match self.random.below(20) {
            0 | 1 => self.operate(usual),
            2..=4 => self.now += [10, 100, 1000, 1000, 10_000, 70_000][self.random.below(6) as usize],
            5 => {
                self.wakes += 1;
                let wakes = self.wakes;
                self.change(|fleet, now, out| fleet.on_wakes(now, wakes, out));
            }
            6 => {
                if let Some(id) = self.random.choose(&self.running) {
                    let event = OF_PROCESS[self.random.below(OF_PROCESS.len() as u64) as usize];
                    self.on(id, event);
                }
            }
            7..=9 => {
                let hit = self.change(|fleet, now, out| fleet.claim(now, None, out));
                self.hits.extend(hit);
            }
            10..=12 => {
                if let Some(id) = self.random.take(&mut self.hits) {
                    let events = OF_HIT[self.random.below(OF_HIT.len() as u64) as usize];
                    if matches!(events.last(), Some(Event::LostRequest | Event::Overdue)) {
                        self.fleet.on_fault_in(id, "words".to_owned());
                    } else if self.random.below(2) == 0 {
                        self.fleet.on_returned(id, &["words".to_owned()]);
                    }
                    for event in events.iter().chain(&[Event::Released]) {
                        self.on(id, *event);
                    }
                }
            }
            13 if let Some(comparison) = self.random.take(&mut self.comparisons) => {
                let difference = comparison.run(missing_methods);
                self.change(|fleet, now, out| fleet.on_compared(now, &comparison, &difference, out));
            }
            _ => match self.random.take(&mut self.pending) {
                Some(action) => self.complete(action),
                None => {
                    if let Some(id) = self.broadcasts.pop() {
                        self.on(id, Event::BroadcastEnded);
                    }
                }
            },
        }
    }

    /// Does something that concerns the whole fleet.
    fn operate(&mut self, usual: Policy) {
        let policy = if self.random.below(4) == 0 {
            self.any_policy()
        } else {
            usual
        };
        match self.random.below(16) {
            0 | 1 => self.change(|fleet, now, out| fleet.restart(now, policy, now + Duration::from_millis(100), out)),
            2 => self.change(Fleet::drain),
            3 => self.change(Fleet::leave),
            4 => self.change(|fleet, now, _| fleet.hurry(now, Duration::from_secs(1))),
            5 => _ = self.change(|fleet, _, _| fleet.keep_trying()),
            6 => self.change(Fleet::wake_if_all_sleep),
            7 => {
                let servers = self.change(|fleet, _, _| fleet.begin_broadcast());
                self.broadcasts.extend(servers);
            }
            8 | 9 => {
                if let Some(id) = self.random.choose(&self.templates) {
                    self.lose_template(id, Fleet::on_template_exited);
                }
            }
            _ => self.change(|fleet, now, out| fleet.renew(now, policy, out)),
        }
    }

    fn complete(&mut self, action: Action) {
        let is_unlucky = self.random.below(8) == 0;
        let is_bare = server_of(action).is_some_and(|id| self.fleet.position(id).policy().preload == Some(BARE));
        match action {
            Action::Start(id) if is_unlucky => self.on(id, Event::Failed),
            Action::Start(id) => self.finish_start(id),
            Action::Stop(id) if is_unlucky => self.on(id, Event::Debugged),
            Action::Stop(id) | Action::Abort(id) | Action::Kill(id) => self.on(id, Event::Failed),
            Action::Template(TemplateAction::Load(id)) if is_bare && self.random.below(8) == 0 => {
                self.change(|fleet, _, _| fleet.on_declined(id));
                self.pending.push(Action::Start(id));
            }
            Action::Template(TemplateAction::Load(id)) => {
                let has_failed = is_unlucky && !is_bare;
                let template = self.change(|fleet, now, out| fleet.on_loaded(now, id, !is_unlucky, out));
                self.templates.push(template);
                if has_failed {
                    self.on(id, Event::Failed);
                }
            }
            Action::Template(TemplateAction::Copy(_, id)) => {
                self.change(|fleet, _, _| fleet.on_copied(id));
                self.pending.push(Action::Start(id));
            }
            Action::Template(TemplateAction::Bypass(id)) => self.pending.push(Action::Start(id)),
            Action::Template(TemplateAction::Inspect(id)) => self.lose_template(id, Fleet::on_template_broken),
            Action::Template(TemplateAction::End(id) | TemplateAction::Kill(id)) => {
                self.templates.retain(|other| *other != id);
                self.lose_template(id, Fleet::on_template_exited);
            }
            Action::Refuse(_) | Action::Remove(_) => {}
        }
    }

    fn finish_start(&mut self, id: ServerId) {
        let (is_kept, luck) = (self.fleet.kept_version_of(id).is_some(), self.random.below(6));
        match luck {
            0 if is_kept => {
                self.change(|fleet, now, out| fleet.on_program_lost(now, id, out));
                return;
            }
            1 if is_kept => _ = self.change(|fleet, now, out| fleet.on_file_changed(now, fleet.latest_version(), out)),
            _ => _ = self.change(|fleet, _, _| fleet.on_program_started(id, luck > 2)),
        }
        let list = self.random.choose(&["ab", "ab", "ab", "abc", "ax", ""]).unwrap();
        let comparison = self.change(|fleet, now, out| fleet.on_listed(now, id, Release::Lists(list).interface(), out));
        self.comparisons.extend(comparison);
        self.on(id, Event::Works);
    }

    fn lose_template(
        &mut self,
        id: TemplateId,
        report: fn(&mut Fleet, Moment, TemplateId, &mut Vec<Action>) -> Option<Loss>,
    ) {
        self.templates.retain(|other| *other != id);
        self.drop_orders(id);
        let loss = self.change(|fleet, now, out| report(fleet, now, id, out));
        for server in loss.unwrap_or_default().failed {
            self.on(server, Event::Failed);
        }
    }
}

const fn server_of(action: Action) -> Option<ServerId> {
    match action {
        Action::Start(id)
        | Action::Refuse(id)
        | Action::Stop(id)
        | Action::Abort(id)
        | Action::Kill(id)
        | Action::Remove(id)
        | Action::Template(TemplateAction::Load(id) | TemplateAction::Copy(_, id) | TemplateAction::Bypass(id)) => {
            Some(id)
        }
        Action::Template(_) => None,
    }
}
