//! The loop of a listener. Its [`Backlog`] decides whether a caller takes an offer, enters the backlog, or asks the
//! broker.

use std::time::Duration;

use zhit_core::backlog::{Backlog, SearchProgress, Turn};
use zhit_core::protocol::limits::OFFER_MAX;
use zhit_core::protocol::message::{Opened, Placement};
use zhit_core::protocol::time::{earliest, milliseconds};
use zhit_core::protocol::{Message, Moment};
use zhit_core::wait_limit::{Decision, Service, Standing, WaitLimit};

use super::judge::Ticket;
use super::plan::{DELAY_US, POOL, Plan};
use super::world::{Event, Node, World};
use crate::seeds::Verdict;

/// The longest time that a lease and an offer can take together.
const ROUND_TRIP_MAX: Duration = Duration::from_micros(DELAY_US.end * 2);

pub(super) struct Listener {
    backlog: Backlog<Ticket>,
    /// The slots' offers with their arrival times, newest last.
    offers: Vec<(Moment, Opened)>,
    /// When the latest permit arrived.
    permitted_at: Moment,
    wait_limit: WaitLimit<Ticket>,
}

impl Listener {
    pub(super) fn new(plan: &Plan) -> Self {
        Self {
            backlog: Backlog::default(),
            offers: Vec::new(),
            permitted_at: Moment::ZERO,
            wait_limit: WaitLimit::new(plan.max_waiting, 0),
        }
    }

    fn has_offer(&mut self, now: Moment) -> bool {
        self.offers.retain(|(at, _)| now.since(*at) < OFFER_MAX);
        !self.offers.is_empty()
    }
}

impl World {
    pub(super) fn on_caller_came(&mut self, listener: usize, caller: usize) -> Verdict {
        self.check_number_waiting(caller)?;
        let (ticket, node) = (self.ticket(caller), &mut self.listeners[listener]);
        let has_offer = node.has_offer(self.now);
        if let Some(turn) = node.backlog.arrival(self.now, has_offer) {
            self.take_turn(listener, caller, turn)?;
        } else {
            node.backlog.set(ticket, SearchProgress::InBacklog);
            node.wait_limit.set(self.now, ticket, POOL, Standing::InBacklog);
            self.note(caller, "pages held");
        }
        self.serve_backlog(listener)
    }

    pub(super) fn turn_listener(&mut self, listener: usize, event: Event) -> Verdict {
        let Event::Message(from, message) = event else {
            return self.serve_backlog(listener);
        };
        let node = &mut self.listeners[listener];
        match *message {
            Message::Opened(opened) if opened.offer.is_some() => {
                node.offers.retain(|(_, earlier)| earlier.slot != opened.slot);
                node.offers.push((self.now, opened));
            }
            Message::Recall(recall) => {
                node.backlog.on_recall();
                self.serve_backlog(listener)?;
                self.send(Node::Listener(listener), from, Message::Recall(recall));
            }
            message => {
                if let Some(&caller) = self.hits.get(&message.head().hit) {
                    let is_permit = matches!(&message, Message::Placement(placement) if placement.has_permit);
                    if is_permit && self.clients[caller].session.is_some() {
                        node.backlog.on_permit(self.now);
                        node.permitted_at = self.now;
                    }
                    if let Message::Placement(placement) = &message {
                        self.on_placement(listener, caller, from, placement);
                    }
                    self.turn_session(caller, Some((from, message)))?;
                }
            }
        }
        self.serve_backlog(listener)
    }

    /// Passes a broker's answer to the limit, unless the caller has left that host.
    fn on_placement(&mut self, listener: usize, caller: usize, from: Node, placement: &Placement) {
        let (ticket, client) = (self.ticket(caller), &self.clients[caller]);
        let Some(session) = &client.session else { return };
        if session.host().is_none() == (from == Node::Broker(client.user.host)) {
            let limit = &mut self.listeners[listener].wait_limit;
            limit.on_placement(self.now, ticket, session.host(), placement);
        }
    }

    pub(super) fn serve_backlog(&mut self, listener: usize) -> Verdict {
        loop {
            let node = &mut self.listeners[listener];
            let has_offer = node.has_offer(self.now);
            if let Some(((came_at, caller), turn)) = node.backlog.next(self.now, has_offer) {
                self.clients[caller].held_ms = Some(milliseconds(self.now.since(came_at)));
                self.take_turn(listener, caller, turn)?;
                continue;
            }
            match node.wait_limit.next(self.now) {
                Some(Decision::Recall(_)) => node.backlog.on_recall(),
                Some(Decision::Refuse((_, caller))) => self.turn_away(caller)?,
                None => break,
            }
        }
        let node = &self.listeners[listener];
        node.wait_limit.check_invariants();
        if let Some(at) = earliest(node.backlog.next_deadline(), node.wait_limit.next_deadline()) {
            self.wake(Node::Listener(listener), at);
        }
        Ok(())
    }

    fn take_turn(&mut self, listener: usize, caller: usize, turn: Turn) -> Verdict {
        while turn == Turn::Offer
            && let Some((offered_at, offer)) = self.listeners[listener].offers.pop()
        {
            if self.pass(listener, caller, offer.slot, offer.hit) {
                // A permit means that all slots are leased, so this offer has crossed its slot's lease.
                if offered_at <= self.listeners[listener].permitted_at + ROUND_TRIP_MAX {
                    self.judge.excuse(self.ticket(caller));
                }
                self.after_session(listener, caller);
                return Ok(());
            }
        }
        self.open_session(caller);
        self.turn_session(caller, None)
    }

    /// Passes a caller to its slot if the slot is on this host, and updates the caller's standing in the backlog.
    pub(super) fn after_session(&mut self, listener: usize, caller: usize) {
        let progress = match &self.clients[caller].session {
            Some(session) if !session.is_open() => SearchProgress::Asking {
                was_queued: session.was_queued(),
            },
            Some(session) if session.host().is_none() => {
                let (slot, key) = (*session.slot().expect("an open Hit has a slot").1, session.key());
                self.listeners[listener].offers.retain(|(_, offer)| offer.slot != slot);
                self.pass(listener, caller, slot, key);
                SearchProgress::Gone
            }
            _ => SearchProgress::Gone,
        };
        let ticket = self.ticket(caller);
        self.listeners[listener].backlog.set(ticket, progress);
        let session = self.clients[caller].session.as_deref();
        let limit = &mut self.listeners[listener].wait_limit;
        match session.and_then(Standing::of) {
            Some(standing) => limit.set(self.now, ticket, POOL, standing),
            None if self.clients[caller].served_at.is_some() && !self.clients[caller].has_left => {
                let service = session.map_or(Service::Passed, |session| Service::Proxied(session.host()));
                limit.on_served(ticket, POOL, service);
            }
            None => limit.remove(ticket),
        }
    }
}
