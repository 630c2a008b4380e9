//! Runs a fleet with sleeping positions against simulated processes, pages and a broker. A seed chooses the policy, the load, the crashes,
//! the reloads, and how late orders arrive.

use std::collections::{BTreeMap, BTreeSet};

use super::*;

const SEEDS: u64 = 300;

/// Milliseconds of a step, of the time with load and faults, and of the quiet time after it.
const STEP: u64 = 20;
const STORM: u64 = 12_000;
const QUIET: u64 = 120_000;

enum Happening {
    Works(ServerId),
    HitEnds(ServerId),
    Exits(ServerId),
    Order(u32),
}

struct World {
    random: u64,
    now: u64,
    fleet: Fleet,
    out: Vec<Action>,
    due: Vec<(u64, Happening)>,
    /// The processes, and their Hits.
    processes: BTreeMap<ServerId, u32>,
    stopped: BTreeSet<ServerId>,
    waiting: u32,
    ordered: u32,
    has_faults: bool,
}

impl World {
    fn below(&mut self, limit: u64) -> u64 {
        self.random = (self.random.wrapping_mul(6_364_136_223_846_793_005)).wrapping_add(1_442_695_040_888_963_407);
        (self.random >> 33) % limit
    }

    fn later(&mut self, most: u64, happening: Happening) {
        let at = self.now + 1 + self.below(most);
        self.due.push((at, happening));
    }

    fn on(&mut self, id: ServerId, event: Event) {
        self.fleet.on(at(self.now), id, event, &mut self.out);
    }

    fn exit(&mut self, id: ServerId) {
        let Some(hits) = self.processes.remove(&id) else { return };
        let is_its = |happening: &Happening| matches!(happening, Happening::Works(of) | Happening::HitEnds(of) | Happening::Exits(of) if *of == id);
        self.due.retain(|(_, happening)| !is_its(happening));
        self.stopped.remove(&id);
        self.on(id, Event::Failed);
        (0..hits).for_each(|_| self.on(id, Event::Released));
    }

    fn step(&mut self) {
        let now = self.now;
        while let Some(index) = self.due.iter().position(|(at, _)| *at <= now) {
            match self.due.remove(index).1 {
                Happening::Works(id) if self.has_faults && self.below(8) == 0 => self.exit(id),
                Happening::Works(id) => self.on(id, Event::Works),
                Happening::HitEnds(id) => {
                    *self.processes.get_mut(&id).unwrap() -= 1;
                    for event in [Event::Replied, Event::Succeeded, Event::Released] {
                        self.on(id, event);
                    }
                }
                Happening::Exits(id) => self.exit(id),
                Happening::Order(wakes) => self.fleet.on_wakes(at(now), Some(wakes), &mut self.out),
            }
        }
        self.serve_queue();
        // As a caller may, this sleeps until the deadline.
        if self.fleet.next_deadline().is_some_and(|due| due <= at(now)) {
            self.fleet.on_tick(at(now), &mut self.out);
        }
        for action in std::mem::take(&mut self.out) {
            match action {
                Action::Start(id) => {
                    assert_eq!(self.processes.insert(id, 0), None, "server {id} runs twice");
                    self.later(400, Happening::Works(id));
                }
                Action::Stop(id) if self.processes.contains_key(&id) => {
                    assert_eq!(self.processes[&id], 0, "server {id} ends in a Hit");
                    self.stopped.insert(id);
                    self.later(100, Happening::Exits(id));
                }
                Action::Kill(id) | Action::Abort(id) => panic!("server {id} does not end in order"),
                Action::Stop(_) | Action::Refuse(_) | Action::Remove(_) => {}
            }
        }
    }

    /// Does what the broker and the slots do.
    fn serve_queue(&mut self) {
        let demand = self.fleet.demand().unwrap();
        let busy = |world: &Self| world.processes.values().sum::<u32>();
        while self.waiting > 0
            && busy(self) < demand.places
            && let Some(id) = self.fleet.claim(at(self.now), None, &mut self.out)
        {
            assert!(!self.stopped.contains(&id), "server {id} gets a Hit after its stop");
            *self.processes.get_mut(&id).expect("a running server") += 1;
            self.waiting -= 1;
            self.later(300, Happening::HitEnds(id));
        }
        let pending = self.ordered - demand.wakes;
        let coming = (demand.places + (demand.waking + pending) * demand.share).saturating_sub(busy(self));
        if self.waiting > coming && demand.wakeable > pending {
            self.ordered += 1;
            self.later(60, Happening::Order(self.ordered));
        }
    }

    fn run(&mut self, milliseconds: u64) {
        for _ in 0..milliseconds / STEP {
            self.now += STEP;
            self.step();
        }
    }
}

fn simulate(seed: u64) {
    let positions = 1 + seed % 5;
    let mut world = World {
        random: seed,
        now: 0,
        fleet: Fleet::new(positions as u32),
        out: Vec::new(),
        due: Vec::new(),
        processes: BTreeMap::new(),
        stopped: BTreeSet::new(),
        waiting: 0,
        ordered: 0,
        has_faults: true,
    };
    let (minimum, slots) = (world.below(positions) as u32, 1 + world.below(2) as u32);
    let after = Duration::from_millis([1, 50, 2000][world.below(3) as usize]);
    let policy = Policy {
        slots,
        max_hits: [None, Some(1), Some(5)][world.below(3) as usize],
        stops_first: world.below(3) == 0,
        belongs_to_hit: slots == 1,
        shrinking: Some(Shrinking { minimum, after }),
        ..POLICY
    };
    world.fleet.renew(at(0), policy, &mut world.out);
    while world.now < STORM {
        match world.below(16) {
            0 => world.fleet.renew(at(world.now), policy, &mut world.out),
            1 => world
                .processes
                .keys()
                .next()
                .copied()
                .into_iter()
                .for_each(|id| world.exit(id)),
            2 => world.run(1500),
            3 => world.waiting += 10,
            _ => world.waiting += 1,
        }
        world.run(100);
    }
    world.has_faults = false;
    world.run(QUIET);
    assert_eq!(world.waiting, 0, "pages still wait");
    let demand = world.fleet.demand().unwrap();
    assert_eq!((demand.running, demand.asleep), (minimum, positions as u32 - minimum));
    // Only a version that no page has tried has a second server.
    let most = minimum as usize + usize::from(world.fleet.renewal() == Outcome::OnTrial) * minimum as usize;
    assert!(
        (minimum as usize..=most).contains(&world.processes.len()),
        "{:?}",
        world.processes
    );
    let before = world.ordered;
    world.waiting = 1;
    world.run(2000);
    assert_eq!(
        (world.waiting, world.ordered - before),
        (0, u32::from(minimum == 0)),
        "one page wakes one server"
    );
}

#[test]
fn each_page_is_served_and_a_quiet_fleet_shrinks_to_its_minimum() {
    for seed in 0..SEEDS {
        assert!(std::panic::catch_unwind(|| simulate(seed)).is_ok(), "seed {seed} fails");
    }
}
