//! Simulates callers that stall around a deadline (rule D1). A real slot and a real session talk over a link that has a
//! delay and may suffer an outage. The seed determines the kind of client, how its request ends, and how it stalls.

mod plan;
mod world;

use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::path::Path;

use zhit_core::Exit;
use zhit_core::protocol::Status;
use zhit_core::protocol::limits::INTERVAL;
use zhit_core::protocol::message::Stall;
use zhit_core::session::{Lost, Outcome, describe};

use self::plan::{Plan, Upload};
use self::world::World;
use crate::seeds::{BrokenPromise, Simulator, Summary, Verdict, require};

const SIMULATOR: Simulator = Simulator { run };

fn run(seed: u64, is_traced: bool) -> Result<Summary, BrokenPromise> {
    let plan = Plan::new(seed);
    if is_traced {
        println!("{plan:#?}");
    }
    let mut world = World::new(plan, is_traced);
    world.run();
    let kind = if plan.is_too_slow() {
        check_dismissed(&plan, &world)?;
        "too slow"
    } else {
        check_left_alone(&world)?;
        "left alone"
    };
    let mut hasher = DefaultHasher::new();
    (world.dismissed_at, world.caller.failure).hash(&mut hasher);
    Ok(Summary {
        tally: [(format!("{:?}: {kind}", plan.client), 1)].into(),
        hash: hasher.finish(),
    })
}

fn check_left_alone(world: &World) -> Verdict {
    require(
        world.session.outcome().is_none() && world.slot.serving().is_some_and(|hit| !hit.is_over),
        "D1: only a socket caller that stalls past a deadline and its grace loses anything",
        || format!("{:?}; {}", world.session.outcome(), world.slot.why_ended()),
    )
}

fn check_dismissed(plan: &Plan, world: &World) -> Verdict {
    let stall = if plan.upload == Upload::Whole {
        Stall::Reply
    } else {
        Stall::Request
    };
    let ending = describe::ending(&world.session, Path::new(""), &"", "zhit");
    let is_told = matches!(&ending, Some((Exit::Deadline, text)) if text.contains("the caller was too slow"));
    require(
        is_told && world.session.outcome() == Some(&Outcome::Lost(Lost::TooSlow(stall))),
        "D1: a caller that keeps stalling is told that it was too slow",
        || format!("{ending:?}"),
    )?;
    let took = world
        .dismissed_at
        .unwrap_or_default()
        .since(world.handler.stopped_at.unwrap_or_default());
    // The slot starts and checks its timer only when the listener reports, and pauses it during an outage.
    let longest = plan.allowance() + INTERVAL * 2 + plan.slack() + plan.outage_cost();
    require(
        (plan.allowance()..=longest).contains(&took),
        "D1: the caller has one grace, but at least two intervals",
        || format!("it had {took:?}"),
    )?;
    let is_kept = plan.client.keeps_hit() && stall == Stall::Reply;
    let has_ended = world.slot.serving().is_none() && world.slot.why_ended() == stall.describe();
    require(
        has_ended != is_kept && world.slot.serving().is_some() == is_kept,
        "D1: the slot is free and knows why, unless a session has only left its reply unread",
        || format!("{:?}; {}", world.slot.serving(), world.slot.why_ended()),
    )?;
    let ledger = world.session.ledger_for_user();
    let expected = match stall {
        Stall::Request => (Some(Status::Deadline), 1),
        Stall::Reply => (None, 0),
    };
    require(
        (world.caller.failure, ledger.answered) == expected && ledger.maybe == 1,
        "D1: an incomplete request gets its failure, and an unread reply does not count as answered",
        || format!("{:?}; {ledger:?}", world.caller.failure),
    )
}

#[test]
fn every_seed_frees_the_slot_of_a_stalled_caller_and_of_nobody_else() {
    SIMULATOR.run_seeds(500);
}

#[test]
fn a_seed_replays_identically() {
    SIMULATOR.check_determinism(20);
}

#[cfg(debug_assertions)]
mod mutations {
    use zhit_core::protocol::mutation::Bug;

    use super::SIMULATOR;

    #[test(wide("mutations"))]
    fn missing_d1_is_noticed() {
        SIMULATOR.check_that_seeds_notice(Bug::EndlessStall);
    }

    #[test(wide("mutations"))]
    fn judging_by_acknowledgements_is_noticed() {
        SIMULATOR.check_that_seeds_notice(Bug::AckedIsRead);
    }

    #[test(wide("mutations"))]
    fn blaming_a_caller_for_an_outage_is_noticed() {
        SIMULATOR.check_that_seeds_notice(Bug::SilenceCounts);
    }
}
