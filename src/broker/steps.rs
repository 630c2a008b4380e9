//! Logs the broker's decisions about Hits and broadcasts (`-v`).

use tracing::debug;
use zhit_core::protocol::{Message, SlotId};
use zhit_core::state::LeaseRecord;
use zhit_core::text::human::count;

pub(super) fn log_lease(lease: &LeaseRecord) {
    if let Some((member, number)) = lease.slot {
        debug!(hit = %lease.key.id(), "leased slot {}", SlotId::new(member.worker, number));
    } else {
        debug!(hit = %lease.key.id(), "revoked the lease");
    }
}

pub(super) fn log_received(message: &Message) {
    match message {
        Message::Open(open) if !open.resume => {
            debug!(hit = %open.hit.id(), pool = %open.terms.pool, label = ?open.caller.label, "a client asks for a slot");
        }
        Message::Declined(declined) => {
            debug!(hit = %declined.hit.id(), "the slot declined the lease: {}", declined.reason.describe());
        }
        Message::EndHit(end) => debug!(hit = %end.hit, "a command asks to end the Hit"),
        _ => {}
    }
}

pub(super) fn log_sent(message: &Message) {
    match message {
        Message::Placement(placement) => match (placement.refusal, placement.ahead) {
            (Some(reason), _) => debug!(hit = %placement.hit.id(), "leased no slot: {}", reason.describe()),
            (None, Some(ahead)) => {
                debug!(hit = %placement.hit.id(), "the client is number {} in the queue", u64::from(ahead) + 1);
            }
            (None, None) => {}
        },
        Message::Released(released) => debug!(hit = %released.hit.id(), "the lease ended"),
        Message::Roster(roster) if roster.total > 0 => {
            debug!("listed {} for a broadcast", count(roster.total.into(), "worker"));
        }
        _ => {}
    }
}
