//! The same load with `--max-waiting` (rule Q7). Rules Q1 and Q2 must still hold for the callers that may wait.

use std::time::Duration;

use support::rng::Rng;
use zhit_core::protocol::Moment;
use zhit_core::protocol::limits::INTERVAL;
use zhit_core::wait_limit::ROOM_WITHIN;

use super::clients::Client;
use super::judge::ONLY_FULL;
use super::plan::{LOAD_FROM, Outage, Plan, START, User, WorkerPlan};
use super::world::World;
use crate::seeds::{BrokenPromise, Simulator, Summary, Verdict, require};

const ONLY_BEYOND: &str = "Q7: a caller is turned away only if N others wait";
const BOUNDED: &str = "Q7: at most N callers wait for a full pool";
const HOLDS_AT_MOST: &str = "Q7: a listener holds at most the slots plus N callers, whatever has failed";
const NOT_WHILE_WAKING: &str = "Q7: nobody is turned away while servers wake";

const SIMULATOR: Simulator = Simulator { run };

fn run(seed: u64, is_traced: bool) -> Result<Summary, BrokenPromise> {
    super::run_plan(plan(seed), is_traced)
}

fn plan(seed: u64) -> Plan {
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
    plan
}

/// The last worker's server is out of order for a while, under a load that is well above the limit.
fn run_with_outage(seed: u64, is_traced: bool) -> Result<Summary, BrokenPromise> {
    let mut plan = plan(seed);
    let mut rng = Rng::of([seed, 6, 11]);
    let outage = [Outage::Crash, Outage::Trial, Outage::Broken, Outage::Wake][(seed / 2 % 4) as usize];
    let at = LOAD_FROM + rng.millis(300..1500);
    let last = plan.workers.last_mut().expect("a plan has a worker");
    *last = WorkerPlan {
        outage: Some((outage, at..at + rng.millis(1500..3000))),
        ..WorkerPlan::steady(last.host, last.slots)
    };
    plan.users.extend([plan.users[0]; 8]);
    super::run_plan(plan, is_traced)
}

/// The second host is full during its own bursts and idle during those of the first, so its NEWS is often stale.
fn alternate_bursts(plan: &mut Plan, rng: &mut Rng) {
    plan.workers = vec![WorkerPlan::steady(0, 1), WorkerPlan::steady(1, 6)];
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
        let is_waking = |at| {
            self.plan
                .workers
                .iter()
                .any(|one| one.outage_at(at) == Some(Outage::Wake))
        };
        // A listener learns of the wake from the answer to a caller, which a held caller may have received earlier.
        let knows_wake = self.plan.has_one_queue() && is_waking(now) && is_waking(self.ticket(caller).0.before(bound));
        require(!knows_wake, NOT_WHILE_WAKING, || format!("caller {caller} at {now:?}"))?;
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

    /// Whether no caller of this user's listener has had a slot yet.
    pub(super) fn is_first_start(&self, user: User) -> bool {
        let known_before = self.now.before(self.judge.bound);
        let mut callers = self.clients.iter().filter(|other| other.user.listener == user.listener);
        !callers.any(|other| other.served_at.is_some_and(|at| at <= known_before))
    }

    /// Checks how many callers this new one finds at its listener.
    pub(super) fn check_number_waiting(&self, caller: usize) -> Verdict {
        let Some(max) = self.plan.max_waiting else {
            return Ok(());
        };
        // Beside a slot that takes no leases, a caller may be held until the slots have corrected the broker's count.
        let has_fault = |one: &WorkerPlan| one.frozen.is_some() || one.outage.is_some();
        let room_within = if self.plan.has_one_queue() && !self.plan.workers.iter().any(has_fault) {
            Duration::ZERO
        } else {
            ROOM_WITHIN
        };
        let judged_before = self.now.before(self.judge.bound + room_within);
        let judged = || {
            let waiting = self.waiting_beside(caller);
            waiting.filter(|(came_at, other)| other.moved_at.max(*came_at) <= judged_before)
        };
        let ordinary = judged().filter(|(came_at, other)| !other.saw_first_start && !self.may_see_wake(*came_at));
        if let Some((came_at, last)) = ordinary.last() {
            self.check_number_held(last.user, came_at, max)?;
        }
        // If nothing fails, the slots are all leased whenever a caller has to wait for long.
        let mut workers = self.plan.workers.iter();
        let is_steady = workers.all(|one| one.starts_at == START && one.frozen.is_none() && one.outage.is_none());
        let waiting = judged().filter(|(_, other)| !other.saw_room).count();
        require(!is_steady || waiting <= max as usize, BOUNDED, || {
            format!("{waiting} callers wait at {:?}", self.now)
        })
    }

    /// A caller that arrived at `came_at` has been judged and still waits, so it was within the limit. The earlier
    /// callers that its listener still holds must confirm that, including those that had an excuse.
    fn check_number_held(&self, user: User, came_at: Moment, max: u32) -> Verdict {
        let is_held = |other: &&Client| {
            other.user.listener == user.listener
                && other.came_at.is_some_and(|at| at <= came_at)
                && !other.has_left
                && !other.is_turned_away
        };
        let held = self.clients.iter().filter(is_held).count();
        let slots: u32 = self.plan.workers.iter().map(|worker| worker.slots).sum();
        require(held <= (slots + max) as usize, HOLDS_AT_MOST, || {
            format!("{held} callers up to {came_at:?} are held at {:?}", self.now)
        })
    }

    /// Whether a caller that arrived at this time may have been judged during a wake. The listener learns of its end
    /// from that host's next answer, which takes up to an interval if new callers join another host's queue.
    fn may_see_wake(&self, came_at: Moment) -> bool {
        let stale = if self.plan.has_one_queue() {
            Duration::ZERO
        } else {
            INTERVAL
        };
        let mut outages = self.plan.workers.iter().filter_map(|worker| worker.outage.as_ref());
        outages.any(|(outage, during)| {
            let seen = during.start.before(ROOM_WITHIN + self.judge.bound)..during.end + stale + self.judge.bound;
            *outage == Outage::Wake && seen.contains(&came_at)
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

#[test]
fn every_seed_keeps_the_limit_while_a_server_is_out_of_order() {
    Simulator { run: run_with_outage }.run_seeds(40);
}

#[cfg(debug_assertions)]
mod mutations {
    use zhit_core::protocol::mutation::Bug;

    use super::super::mutations::check_with;
    use super::{BOUNDED, HOLDS_AT_MOST, NOT_WHILE_WAKING, ONLY_FULL, run, run_with_outage};

    #[test(wide("mutations"))]
    fn an_unlimited_backlog_is_noticed() {
        check_with(run, Bug::UnlimitedBacklog, BOUNDED);
    }

    #[test]
    fn too_many_callers_beside_an_outage_are_noticed() {
        check_with(run_with_outage, Bug::UnlimitedBacklog, HOLDS_AT_MOST);
    }

    #[test]
    fn a_refusal_during_a_wake_is_noticed() {
        check_with(run_with_outage, Bug::RefusesWithoutSlots, NOT_WHILE_WAKING);
    }

    #[test(wide("mutations"))]
    fn a_refusal_beside_idle_slots_of_another_host_is_noticed() {
        check_with(run, Bug::RefusesBeforeRoom, ONLY_FULL);
    }

    #[test(wide("mutations"))]
    fn a_refusal_by_a_starting_pool_is_noticed() {
        check_with(run, Bug::RefusesWithoutSlots, ONLY_FULL);
    }
}
