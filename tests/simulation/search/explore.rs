//! Chooses the plans to run, and shrinks one that fails.

use std::collections::{BTreeMap, HashSet};

use support::rng::Rng;

use super::excuses::{Covers, Excuse};
use super::plan::{Fault, Plan, Strike};
use super::scenario::Scenario;
use super::world::{Detail, Transition, World};
use super::{COMPLETE_DEPTH, SAMPLED_RUNS};
use crate::seeds::BrokenPromise;

#[derive(Debug)]
pub(super) struct Failure {
    pub(super) plan: Plan,
    pub(super) broken: BrokenPromise,
}

/// What a search has covered.
#[derive(Debug, Default)]
pub(super) struct Coverage {
    /// The number of runs with no fault, one fault, and so on.
    pub(super) runs: Vec<usize>,
    /// Likewise, the plans that were left out of a sample.
    pub(super) left_out: Vec<usize>,
    /// In how many runs the condition of each excuse held.
    pub(super) excuses: BTreeMap<(Excuse, Covers), usize>,
}

/// A breadth-first search, which adds one fault at each level.
pub(super) struct Search {
    scenario: Scenario,
    /// The candidates for the first fault, the second one, and so on.
    levels: Vec<Vec<Fault>>,
    /// The only kind of transition at which each of the first faults may strike.
    aims: Vec<Transition>,
    /// Whether to skip a transition whose situation has been seen.
    prunes: bool,
    /// Levels with more faults than this are sampled.
    complete_depth: usize,
}

impl Search {
    /// Tries every fault in every new situation. The levels beyond [`COMPLETE_DEPTH`] are sampled.
    pub(super) fn of_all_faults(scenario: Scenario, depth: usize) -> Self {
        Self {
            scenario,
            levels: vec![Fault::all_for(&scenario); depth],
            aims: Vec::new(),
            prunes: depth > 1,
            complete_depth: COMPLETE_DEPTH,
        }
    }

    /// Tries these faults, in this order, at every combination of transitions.
    pub(super) fn of_sequence(scenario: Scenario, faults: &[Fault]) -> Self {
        Self {
            scenario,
            levels: faults.iter().map(|fault| vec![*fault]).collect(),
            aims: Vec::new(),
            prunes: false,
            complete_depth: faults.len(),
        }
    }

    /// Restricts the first faults to these transitions, which keeps a long sequence cheap.
    pub(super) fn aimed_at(mut self, aims: &[Transition]) -> Self {
        self.aims = aims.to_vec();
        self
    }

    /// Stops at the first plan that breaks a promise.
    pub(super) fn run(&self) -> Result<Coverage, Box<Failure>> {
        let mut coverage = Coverage::default();
        let mut seen = HashSet::new();
        let mut plans = vec![Plan::without_faults(self.scenario)];
        for depth in 0..=self.levels.len() {
            let planned = plans.len();
            if depth > self.complete_depth {
                sample(&mut plans, SAMPLED_RUNS);
            }
            coverage.left_out.push(planned - plans.len());
            coverage.runs.push(plans.len());
            let (detail, next_faults) = match self.levels.get(depth) {
                Some(faults) => (Detail::Situations, &faults[..]),
                None => (Detail::Verdict, &[][..]),
            };
            for plan in std::mem::take(&mut plans) {
                harness::note_progress();
                let run = match World::run(&plan, detail) {
                    Ok(run) => run,
                    Err(broken) => return Err(Box::new(Failure { plan, broken })),
                };
                for excuse in run.excuses.0 {
                    *coverage.excuses.entry(excuse).or_default() += 1;
                }
                for (after, situation) in run.situations.into_iter().enumerate() {
                    let is_aimed_at = self.aims.get(depth).is_none_or(|aim| *aim == situation.transition);
                    if is_aimed_at && (!self.prunes || seen.insert(situation)) {
                        plans.extend(next_faults.iter().map(|&fault| plan.with(Strike { fault, after })));
                    }
                }
            }
        }
        Ok(coverage)
    }
}

/// Keeps `count` of the plans, and the same ones each time.
fn sample(plans: &mut Vec<Plan>, count: usize) {
    let mut rng = Rng::new(1);
    while plans.len() > count {
        plans.swap_remove(rng.within(0..plans.len() as u64) as usize);
    }
}

impl Failure {
    /// Removes faults for as long as some placement of the others breaks the same promise.
    pub(super) fn shrink(self) -> Self {
        for index in 0..self.plan.strikes.len() {
            let mut faults = self.plan.faults();
            faults.remove(index);
            if let Err(smaller) = Search::of_sequence(self.plan.scenario, &faults).run()
                && smaller.broken.invariant == self.broken.invariant
            {
                return smaller.shrink();
            }
        }
        self
    }
}
