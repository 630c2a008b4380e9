//! After the Hit of a listener's client, the slot offers itself for the listener's next client (rule O7).

use zhit_core::protocol::Moment;
use zhit_core::protocol::limits::OFFER_MAX;

use super::SlotThread;
use crate::net::NetError;
use crate::os::{HeldProcess, random_key};
use crate::sockets::handover::Inbox;

impl SlotThread {
    /// Offers this slot to the listener whose client it has served last, for some time (rule O7).
    /// Reports the ends of Hits to listeners.
    pub(super) fn turn_offer(&mut self, now: Moment) -> Result<(), NetError> {
        if self.may_offer
            && !self.leaving.is_full()
            && let Some(opened) = self.slot.offer(|| random_key().ok())
        {
            let listener = self.last_opener.as_ref().map(HeldProcess::pid);
            if listener.is_none_or(|listener| self.listeners.offer(listener, opened)) {
                (self.may_offer, self.offered_at) = (false, now);
            } else {
                // The slot tries again when the listener has room.
                self.slot.withdraw_offer();
                return Ok(());
            }
        } else if self.slot.has_offered() && now.since(self.offered_at) >= OFFER_MAX {
            self.withdraw_offer()?;
        }
        self.listeners.tell_ends();
        Ok(())
    }

    /// Takes the offer back, unless a client has come. If one has come and waits for a free file descriptor, the slot declines
    /// other Hits.
    pub(super) fn withdraw_offer(&mut self) -> Result<(), NetError> {
        if self.slot.has_offered() && self.renew_inbox()? {
            self.slot.withdraw_offer();
        }
        Ok(())
    }

    /// Takes the connections that listeners have passed, and replaces the socket. A listener that uses the old one from now on
    /// gets an error, and asks for another slot. Returns false if a connection waits for a free file descriptor.
    pub(super) fn renew_inbox(&mut self) -> Result<bool, NetError> {
        let inbox = self.direct.as_ref().and_then(|listener| listener.inbox.as_ref());
        if let Some(inbox) = inbox {
            inbox.close();
        }
        self.take_connections()?;
        let inbox = self.direct.as_ref().and_then(|listener| listener.inbox.as_ref());
        if inbox.is_some_and(Inbox::is_stuck) {
            return Ok(false);
        }
        if let Some(listener) = &mut self.direct {
            listener.renew_inbox();
            self.slot.set_endpoints(listener.endpoints());
        }
        Ok(true)
    }
}
