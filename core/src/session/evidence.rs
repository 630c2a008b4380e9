//! Decides whether a refusal proves that the request in a client's first OPEN never ran (rule E2).

use std::time::Duration;

use super::Config;
use super::opens::SentOpens;
use crate::protocol::Moment;
use crate::protocol::limits::records_kept_for;
use crate::protocol::message::{Placement, Records, RefusalReason};
use crate::protocol::mutation::{Bug, is_planted};

/// The worth of a broker's word that it has no record of a lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Evidence {
    /// The records cover the whole time since the first OPEN.
    Proof,
    /// They may not. A later answer may do better, because this one can be stale, come from the wrong host, or
    /// say nothing about the records.
    Inconclusive,
    /// The first OPEN is older than any broker's records.
    TooLate,
}

/// Whether this refusal comes from a broker that had the first OPEN itself, and dropped its request. That stays true
/// however late the client reads it.
pub(super) fn is_first_hand(sent: &SentOpens, refusal: &Placement) -> bool {
    if refusal.records == Some(Records::Whole) && !is_planted(Bug::HeldLeaseUnproven) {
        return refusal.attempt >= sent.first_attempt;
    }
    // WITHDRAW has the attempt of the last OPEN, so its confirmation does not show that this OPEN arrived.
    let answers_open = refusal.refusal != Some(RefusalReason::Withdrawn);
    answers_open && refusal.attempt == sent.first_attempt && !is_planted(Bug::FirstRefusalUnproven)
}

/// Judges any other refusal. `now` is when the client reads it, so every pause and delay on the way counts against it.
pub(super) fn weigh(now: Moment, sent: &SentOpens, records: Option<Records>, config: &Config) -> Evidence {
    let age = now.since(sent.since);
    let kept_for = records_kept_for(config.ttl);
    if age >= kept_for && !is_planted(Bug::BelievesLateRefusal) && !is_planted(Bug::RepeatsOpenForever) {
        return Evidence::TooLate;
    }
    match records {
        Some(Records::OfOtherHost) | None => Evidence::Inconclusive,
        Some(Records::ReachBack(ms))
            if Duration::from_millis(ms.into()) < age && !is_planted(Bug::LostRecordsCount) =>
        {
            Evidence::Inconclusive
        }
        Some(Records::ReachBack(_) | Records::Whole) => Evidence::Proof,
    }
}
