//! The same load with `--max-waiting` (rule Q7). Rules Q1 and Q2 must still hold for the callers that may wait.

use std::time::Duration;

use support::rng::Rng;
use zhit_core::protocol::Moment;
use zhit_core::wait_limit::ROOM_WITHIN;

use super::clients::Client;
use super::judge::ONLY_FULL;
use super::plan::{LOAD_FROM, Plan, START, User, WorkerPlan};
use super::world::World;
use crate::seeds::{BrokenPromise, Simulator, Summary, Verdict, require};

const ONLY_BEYOND: &str = "Q7: a caller is turned away only if N others wait";
const BOUNDED: &str = "Q7: at most N callers wait for a full pool";

const SIMULATOR: Simulator = Simulator { run };

fn run(seed: u64, is_traced: bool) -> Result<Summary, BrokenPromise> {
    let mut plan = Plan::new(seed);
    let mut rng = Rng::of([seed, 6, 10]);
    plan.max_waiting = Some(rng.pick(&[(3, 1), (2, 2), (1, 5)]));
    if let [only] = &mut plan.workers[..]
        && rng.chance(30.0)
    {
        only.starts_at = LOAD_FROM + rng.millis(300..1500);
    }
    if rng.chance(40.0) {
        plan.beat_us = plan.work_us.end * 2;
    }
    if seed % 8 == 1 {
        alternate_bursts(&mut plan, &mut rng);
    }
    super::run_plan(plan, is_traced)
}

/// The second host is full during its own bursts and idle during those of the first, so its NEWS is often stale.
fn alternate_bursts(plan: &mut Plan, rng: &mut Rng) {
    let worker = |(host, slots)| WorkerPlan {
        host,
        slots,
        starts_at: START,
        frozen: None,
    };
    plan.workers = [(0, 1), (1, 6)].map(worker).into();
    let users = [(0, 0), (1, 2)].map(|(host, listener)| {
        [User {
            host,
            listener: Some(listener),
        }; 6]
    });
    plan.users = users.concat();
    plan.work_us = 120_000..150_000;
    plan.pause_us = 0..500;
    plan.beat_us = rng.within(310_000..400_000);
}

impl World {
    /// Judges a listener's decision to refuse this caller, and carries it out.
    pub(super) fn turn_away(&mut self, caller: usize) -> Verdict {
        let (now, user, bound) = (self.now, self.clients[caller].user, self.judge.bound);
        let has_started = self.plan.workers.iter().any(|worker| worker.starts_at <= now);
        require(has_started, ONLY_FULL, || format!("no worker has started at {now:?}"))?;
        self.judge.on_turned_away(now, user.host, self.ticket(caller));
        let still_counts = |(at, other): &(usize, &Client)| {
            let has_no_answer = other
                .session
                .as_ref()
                .is_some_and(|session| session.wait_reason().is_some());
            let is_just_served = other.served_at.is_some_and(|at| now.since(at) <= bound);
            let is_known_to_judge = other.served_at.is_none() && !other.is_turned_away;
            *at != caller
                && other.user.listener == user.listener
                && !is_known_to_judge
                && (has_no_answer || is_just_served)
        };
        // A caller waits until its slot has answered, which a frozen one does not.
        let under_way = self.clients.iter().enumerate().filter(still_counts).count();
        let others = self.waiting_beside(caller).count() + under_way;
        require(Some(others as u32) >= self.plan.max_waiting, ONLY_BEYOND, || {
            format!("caller {caller} at {now:?}, beside {others} others")
        })?;
        self.note(caller, "pages turned away");
        let client = &mut self.clients[caller];
        client.is_turned_away = true;
        client.session.as_mut().expect("a queued caller").turn_away(now);
        self.turn_session(caller, None)
    }

    /// Checks how many callers this new one finds at its listener. A pool with a late or frozen worker may not be full.
    pub(super) fn check_number_waiting(&self, caller: usize) -> Verdict {
        let mut workers = self.plan.workers.iter();
        let is_steady = workers.all(|worker| worker.starts_at == START && worker.frozen.is_none());
        let Some(max) = self.plan.max_waiting.filter(|_| is_steady) else {
            return Ok(());
        };
        let room_within = if self.plan.has_one_queue() {
            Duration::ZERO
        } else {
            ROOM_WITHIN
        };
        let judged_before = self.now.before(self.judge.bound + room_within);
        let is_judged =
            |(came_at, other): &(Moment, &Client)| other.moved_at.max(*came_at) <= judged_before && !other.saw_room;
        let waiting = self.waiting_beside(caller).filter(is_judged).count();
        require(waiting <= max as usize, BOUNDED, || {
            format!("{waiting} callers wait at {:?}", self.now)
        })
    }

    /// The callers of this one's listener that have no slot, with their arrival times.
    fn waiting_beside(&self, caller: usize) -> impl Iterator<Item = (Moment, &Client)> {
        let user = self.clients[caller].user;
        let waiting = self
            .judge
            .waiting(user.host)
            .map(|(came_at, other)| (came_at, &self.clients[other]));
        waiting.filter(move |(_, other)| other.user.listener == user.listener)
    }
}

#[test]
fn every_seed_turns_away_exactly_the_callers_beyond_the_limit() {
    SIMULATOR.run_seeds(40);
}

#[cfg(debug_assertions)]
mod mutations {
    use zhit_core::protocol::mutation::Rule;

    use super::super::mutations::check_with;
    use super::{BOUNDED, ONLY_FULL, run};

    #[test]
    fn an_unlimited_backlog_is_noticed() {
        check_with(run, Rule::UnlimitedBacklog, BOUNDED);
    }

    #[test]
    fn a_refusal_beside_idle_slots_of_another_host_is_noticed() {
        check_with(run, Rule::RefusesBeforeRoom, ONLY_FULL);
    }

    #[test]
    fn a_refusal_by_a_starting_pool_is_noticed() {
        check_with(run, Rule::RefusesWithoutSlots, ONLY_FULL);
    }
}
