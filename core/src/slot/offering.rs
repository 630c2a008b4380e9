//! Decides when a slot offers itself to the listener whose caller it served last (rule O7).

use super::Slot;
use crate::protocol::limits::OFFER_MAX;
use crate::protocol::{HitKey, Message, Moment};

/// The next offer of a slot.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Offering {
    /// No offer is due. A slot offers itself only after serving a listener's caller, which never asks for its Hit
    /// again. After any other client, the next broker needs the last lease.
    #[default]
    No,
    /// The slot has received a caller, and will offer itself as soon as it is idle.
    Due,
    /// The slot made its last offer at this time.
    MadeAt(Moment),
}

impl Offering {
    /// Makes the offer if it is due. If `send` returns false because the listener has no room for the message, this
    /// method also returns false, and the next call tries again.
    pub fn make(
        &mut self,
        now: Moment,
        slot: &mut Slot,
        key: impl FnOnce() -> Option<HitKey>,
        send: impl FnOnce(Message) -> bool,
    ) -> bool {
        let Some(opened) = (*self == Self::Due).then(|| slot.offer(key)).flatten() else {
            return true;
        };
        let is_sent = send(opened);
        if is_sent {
            *self = Self::MadeAt(now);
        } else {
            slot.withdraw_offer();
        }
        is_sent
    }

    /// Whether the slot has waited long enough for a caller and must withdraw its offer.
    pub fn is_over(self, now: Moment, slot: &Slot) -> bool {
        slot.has_offered() && matches!(self, Self::MadeAt(at) if now.since(at) >= OFFER_MAX)
    }
}
