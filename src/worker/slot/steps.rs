//! Logs what a slot does with its Hits (`-v`).

use tracing::debug;
use zhit_core::protocol::message::ClosedReason;
use zhit_core::protocol::{HitId, Message, SlotId};
use zhit_core::slot::Lease;
use zhit_core::state::Step;

/// Logs a step of the slot's `current` Hit, or the `lease` of the next one.
pub(super) fn log_step(slot: SlotId, current: Option<HitId>, lease: Option<&Lease>, step: Step) {
    let hit = match (step, current) {
        (Step::Leased { key, .. }, _) => key.id(),
        (_, Some(hit)) => hit,
        (_, None) => return,
    };
    match step {
        Step::Leased { .. } => {
            let (pool, label) = lease.map_or(("", ""), |lease| (&lease.terms.pool, &lease.caller.label));
            debug!(%slot, %hit, %pool, ?label, "accepted the Hit");
        }
        Step::Attached(_) => debug!(%slot, %hit, "another client continues the Hit"),
        Step::Started(seq) => debug!(%slot, %hit, "request {seq} started"),
        Step::Answered(seq) => debug!(%slot, %hit, "request {seq} finished"),
        Step::Lent => debug!(%slot, %hit, "lending the caller's connection to the server"),
        Step::NotLent => debug!(%slot, %hit, "the server did not take the connection"),
        Step::Ended(reason) => debug!(%slot, %hit, "the Hit ended{}", explain(reason)),
    }
}

/// Logs a decision that the slot sends to its broker.
pub(super) fn log_sent(slot: SlotId, message: &Message) {
    if let Message::Declined(declined) = message {
        debug!(%slot, hit = %declined.hit.id(), "the slot declined the lease: {}", declined.reason.describe());
    }
}

const fn explain(reason: ClosedReason) -> &'static str {
    match reason {
        ClosedReason::ClientSilent => ": its client is gone or silent",
        ClosedReason::HolderGone => ": its holder is gone",
        ClosedReason::WorkerLeft => ": the worker is exiting",
        ClosedReason::HandlerEnded => ": its handler ended it",
        ClosedReason::Violation => ": its client sent invalid data",
        // A slot that ends its own Hit gives none of the last three reasons.
        ClosedReason::Done | ClosedReason::WorkerDied | ClosedReason::Unknown | ClosedReason::Superseded => "",
    }
}
