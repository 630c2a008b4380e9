//! Checks when the issuer asks each worker, and when it may stop: `--batch`, `--batch-wait`, `--stop-after` and
//! `--skip-unreachable`.

use std::collections::BTreeSet;

use zhit_core::broadcast::Batch;
use zhit_core::broadcast::coordinator::{Config, Coordinator, Phase};
use zhit_core::broadcast::member::{BroadcastVerdict, Recipient};
use zhit_core::protocol::{Moment, Status};

/// Whether this worker is under way, or its `--batch-wait` is.
pub(crate) fn holds_place(now: Moment, one: &Recipient, config: &Config) -> bool {
    one.was_asked() && one.settled_at.is_none_or(|at| now < at + config.batch_wait)
}

/// Checks after each tick that the batch is never too full, and that it is full while workers wait in line (rule B12),
/// unless the issuer `must_wait` for news of a host (rule B14).
pub(crate) fn check_places(now: Moment, coordinator: &Coordinator, must_wait: bool) {
    let config = coordinator.config();
    let (Some(Batch::Members(places)), Phase::Asking) = (config.batch, coordinator.phase()) else {
        return;
    };
    let all = coordinator.recipients();
    let taken = all.iter().filter(|one| holds_place(now, one, config)).count();
    assert!(taken <= places as usize, "B12: {taken} workers hold {places} places");
    assert!(all.iter().any(|one| one.verdict.is_none()), "B12: it waits for nobody");
    let is_in_line = |one: &Recipient| one.first_asked_at.is_none() && one.verdict.is_none();
    if all.iter().any(is_in_line) && !must_wait {
        assert_eq!(taken, places as usize, "B12: a place stays empty for too long");
    }
}

/// Checks that exactly the failures that the user cares about count, and that only they stop the broadcast (rule B11).
/// `listed` holds the hosts whose lists reached the issuer in time.
pub(crate) fn check_failures(coordinator: &Coordinator, listed: &BTreeSet<usize>, has_pressed_ctrl_c: bool) {
    let config = coordinator.config();
    let all = coordinator.recipients();
    let is_failure = |one: &&Recipient| match one.verdict {
        None | Some(BroadcastVerdict::Ok | BroadcastVerdict::Skipped) => false,
        Some(_) => !config.skips_unreachable || listed.contains(&one.host_index),
    };
    let failures = all.iter().filter(is_failure).count();
    let counted = coordinator.counts_without_excused().unsuccessful();
    assert_eq!(counted, failures, "B11: the wrong failures count");
    let is_cancelled = |one: &Recipient| matches!(one.verdict, Some(BroadcastVerdict::Failed(Status::Cancelled, _)));
    let may_skip = config.stop_after.is_some_and(|most| failures >= most as usize)
        || coordinator.too_few().is_some()
        || has_pressed_ctrl_c
        || all.iter().any(is_cancelled);
    assert!(
        may_skip || coordinator.counts().skipped == 0,
        "B11: workers were skipped without a reason"
    );
}
