//! Finds the recipient of each message for an open Hit, and updates the lease from the message's head.

use std::time::Duration;

use super::Leasing;
use crate::broker::Shared;
use crate::broker::ended_hits::{End, Outcome};
use crate::broker::registry::is_control;
use crate::protocol::head::{Command, Head};
use crate::protocol::limits::TTL;
use crate::protocol::message::{self, Closed, ClosedReason, Message};
use crate::protocol::{Attach, HitKey, Peer};

impl Leasing {
    /// Handles a slot's message for a client of its Hit. Returns the client's connection, or `None` to drop the
    /// message.
    pub(in crate::broker) fn route_to_client(&mut self, shared: &mut Shared, from: Peer, head: Head) -> Option<Peer> {
        let Some(slot) = shared.registry.key_of(from).filter(|slot| !is_control(*slot)) else {
            shared.send(from, Message::Disconnect(message::Disconnect::NotRegistered));
            return None;
        };
        let lease = self.leases.get_mut(head.hit).filter(|lease| lease.slot() == slot);
        if let Some(lease) = &lease {
            // Rules N2 and N7: these messages neither confirm the lease nor end it.
            match head.command {
                Command::Opened if lease.is_given_up(head.attach) => {
                    shared.abandon(slot, head.hit, head.attach, String::new());
                    return None;
                }
                Command::Opened if lease.is_earlier(head.attach) => return None,
                Command::Closed if lease.is_earlier(head.attach) => {
                    self.confirm_end(shared, slot.0, from, head.hit);
                    return None;
                }
                _ => {}
            }
        }
        let is_leased = lease.is_some();
        if head.command == Command::Opened
            && let Some(open) = lease.as_ref().and_then(|lease| lease.unanswered())
            && open.search.was_queued
        {
            // Record the wait now rather than at the lease, because other slots may have declined the Hit in between.
            shared
                .totals
                .add_wait(&open.terms.pool, Duration::from_millis(open.caller.waited_ms.into()));
        }
        let to = lease.and_then(|lease| lease.route_to_client(head));
        if head.command == Command::Opened && is_leased {
            shared.registry.occupy(slot, head.hit);
        } else if head.command == Command::Opened
            && matches!(self.ended_hits.get(head.hit), Some(Outcome::Withdrawn(_)))
        {
            // The slot declined an OPEN but then accepted a repeat of it, so no client will arrive.
            shared.abandon(slot, head.hit, head.attach, String::new());
        }
        // A slot sends CLOSED to the holder first (`Attach::HOLDER`), and then to the attached client. The second one
        // ends the lease.
        if head.command == Command::Closed && head.attach != Attach::HOLDER {
            if is_leased {
                self.end_lease(shared, head.hit, ClosedReason::Done, None);
            } else {
                if self.ended_hits.get(head.hit).is_none() && self.recovery.slot_of(head.hit).is_none() {
                    // An earlier broker leased this Hit. If its client repeats OPEN, it must not be given a slot.
                    let end = End::with_unknown_requests(ClosedReason::Done).of(head.attach);
                    self.ended_hits.insert_end(shared.now, TTL, head.hit, end);
                }
                self.free_slot_of(shared, slot, head.hit);
            }
            self.confirm_end(shared, slot.0, from, head.hit);
        }
        to
    }

    /// Reads the body of a CLOSED that is about to be routed.
    pub(in crate::broker) fn on_closed(&mut self, shared: &Shared, from: Peer, closed: Closed) {
        let Some(slot) = shared.registry.key_of(from) else {
            return;
        };
        // Only the leased slot knows what ran. Another slot may have accepted a late OPEN without ever receiving a
        // request.
        let lease = self.leases.get_mut(closed.hit).filter(|lease| lease.slot() == slot);
        let is_leased = lease.is_some();
        if let Some(lease) = lease {
            lease.on_closed(&closed);
            self.ended_hits.insert_exit(&closed);
        }
        if is_leased || (closed.reason == ClosedReason::HandlerEnded && closed.started > 0) {
            self.ended_hits.insert_cause(closed);
        }
    }

    /// Handles an OPENED that could not be delivered because the client's connection has closed. If the client died in
    /// the queue, the Hit ends immediately. If it has reconnected, it learns that nothing ran and asks again.
    pub(in crate::broker) fn on_opened_undelivered(&mut self, shared: &mut Shared, client: Peer, hit: HitKey) {
        if let Some(lease) = self.leases.get_mut(hit)
            && let Some(attach) = lease.abandon_if_unused(client)
        {
            shared.abandon(lease.slot(), hit, attach, String::new());
        }
    }

    /// Handles a client's message for its Hit's slot. Returns the slot's connection, or `None` to drop the message.
    pub(in crate::broker) fn route_to_slot(&mut self, shared: &mut Shared, from: Peer, head: Head) -> Option<Peer> {
        let end = match self.leases.get_mut(head.hit) {
            Some(lease) => {
                if lease.route_to_slot(from, head) {
                    // Rule N6. Other clients repeat OPEN, and learn about a silent worker from the answer.
                    if head.command == Command::Attach
                        || (head.command, head.attach) == (Command::KeepAlive, Attach::HOLDER)
                    {
                        let placement = shared.leased_placement(lease.slot(), head.hit, head.attempt);
                        if placement.silent_slot.is_some() {
                            shared.send(from, Message::Placement(placement));
                        }
                    }
                    return shared.registry.peer_of(lease.slot());
                }
                End::with_unknown_requests(ClosedReason::Superseded)
            }
            None => match self.ended_hits.get(head.hit) {
                Some(Outcome::Ended(end)) if head.command == Command::Attach => end.for_any_client(),
                Some(Outcome::Ended(end)) => end,
                _ if self.queue.get(head.hit).is_some() || self.recovery.may_be_served(shared.now, head.hit) => {
                    return None;
                }
                None if self.recovery.is_starting(shared.now) => return None,
                _ => End::with_unknown_requests(ClosedReason::Unknown),
            },
        };
        // The sender of ATTACH or KEEPALIVE waits for an answer. The senders of other messages do not.
        if matches!(head.command, Command::Attach | Command::KeepAlive) {
            shared.send(from, self.ended_hits.closed(end, head.hit, head.attach));
        }
        None
    }
}
