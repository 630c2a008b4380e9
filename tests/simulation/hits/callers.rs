//! A simulated listener and its callers. For each caller, the listener opens a Hit or takes one that a slot has
//! offered, and passes the caller's connection to the slot (rule O7). From then on, the caller's state machine runs on
//! the slot's thread.
//!
//! The real [`Backlog`] and the slot's real loop make the decisions. The simulated handlers never borrow a connection;
//! `lending.rs` covers that.

use std::collections::BTreeMap;
use std::time::Duration;

use zhit_core::backlog::{Backlog, SearchProgress, Turn};
use zhit_core::protocol::head::Encoded;
use zhit_core::protocol::limits::{INTERVAL, LIVENESS, OFFER_MAX, PERMIT_LIFETIME};
use zhit_core::protocol::message::{CallerInfo, Message};
use zhit_core::protocol::route::{Route, Routing};
use zhit_core::protocol::{HitKey, Moment, Peer};
use zhit_core::session::{Config, NoSlot, Session};

use super::invariants::HitBook;
use super::nodes::pool_name;
use super::plan::Node;
use super::trace::{hit_index, message_text};
use super::world::{Event, World, decode};
use crate::seeds::{BrokenPromise, Verdict, require};
use crate::slot_thread::Passed;

/// A caller in the backlog asks the broker this long before its wait expires.
const ASKS_BEFORE: Duration = Duration::from_millis(250);

/// A caller's arrival time and index.
type Ticket = (Moment, usize);

/// The simulated listener, which is never subject to faults.
#[derive(Default)]
pub(crate) struct Listener {
    /// The slots' current offers: the slot, the Hit and the pool.
    offers: Vec<(usize, HitKey, usize)>,
    backlogs: BTreeMap<usize, Backlog<Ticket>>,
    /// The callers without a slot. Those in the backlog map to the time at which they will ask the broker.
    waiting: BTreeMap<Ticket, Option<Moment>>,
    /// For each pool, when the latest permit expires unless it is recalled.
    permits: BTreeMap<usize, Moment>,
    wakes_at: Option<Moment>,
}

impl World {
    /// Handles a caller that connects to the listener.
    pub(crate) fn caller_comes(&mut self, client: usize) -> Verdict {
        let (now, ticket, plan) = (self.now, (self.now, client), &self.clients[client].plan);
        let in_backlog_until = now + plan.wait.saturating_sub(ASKS_BEFORE);
        let has_offer = self.listener.offers.iter().any(|(.., pool)| *pool == plan.pool);
        let turn = self
            .listener
            .backlogs
            .entry(plan.pool)
            .or_default()
            .arrival(now, has_offer);
        if turn == Some(Turn::Offer) && self.pass_to_waiting_slot(ticket)? {
            return Ok(());
        }
        self.clients[client].address = self.connect(Node::Client(client));
        self.clients[client].start(now);
        if turn.is_none() {
            self.clients[client].machine.iter_mut().for_each(Session::on_backlog);
            self.listener.waiting.insert(ticket, Some(in_backlog_until));
            self.set_progress(ticket, SearchProgress::InBacklog);
            self.push(in_backlog_until, Event::ListenerWakes);
            return Ok(());
        }
        self.ask_broker(ticket)
    }

    fn ask_broker(&mut self, ticket: Ticket) -> Verdict {
        self.listener.waiting.insert(ticket, None);
        let was_queued = self.clients[ticket.1].machine.as_ref().is_some_and(Session::was_queued);
        self.set_progress(ticket, SearchProgress::Asking { was_queued });
        self.with_client(ticket.1, |_, _, _| {})
    }

    fn set_progress(&mut self, ticket: Ticket, progress: SearchProgress) {
        let backlog = self.listener.backlogs.entry(self.clients[ticket.1].plan.pool);
        backlog.or_default().set(ticket, progress);
        if progress == SearchProgress::Gone {
            self.listener.waiting.remove(&ticket);
        }
    }

    /// Updates the callers' standings after an event, and lets those in the backlog proceed when it is their turn.
    pub(crate) fn turn_listener(&mut self) -> Verdict {
        for (ticket, in_backlog_until) in self.listener.waiting.clone() {
            let caller = &self.clients[ticket.1];
            let progress = match (&caller.machine, caller.slot, in_backlog_until) {
                _ if caller.is_finished() => SearchProgress::Gone,
                (_, Some(slot), _) => {
                    self.listener.offers.retain(|(of, ..)| *of != slot);
                    SearchProgress::Gone
                }
                (_, _, Some(until)) if until <= self.now => {
                    self.ask_broker(ticket)?;
                    continue;
                }
                (Some(session), _, None) => SearchProgress::Asking {
                    was_queued: session.was_queued(),
                },
                _ => SearchProgress::InBacklog,
            };
            self.set_progress(ticket, progress);
        }
        while let Some((ticket, turn)) = self.next_held_caller() {
            if turn == Turn::Offer && self.pass_to_waiting_slot(ticket)? {
                self.set_progress(ticket, SearchProgress::Gone);
            } else {
                self.ask_broker(ticket)?;
            }
        }
        let due = self.listener.backlogs.values().filter_map(Backlog::next_deadline).min();
        if let Some(at) = due.filter(|_| due != self.listener.wakes_at) {
            self.listener.wakes_at = due;
            self.push(at, Event::ListenerWakes);
        }
        Ok(())
    }

    /// Handles a permit or RECALL that the broker sent to this caller. In this simulation, each caller has its own
    /// connection to the broker.
    pub(crate) fn listener_receives(&mut self, client: usize, message: &Message) -> Verdict {
        let pool = self.clients[client].plan.pool;
        let backlog = self.listener.backlogs.entry(pool).or_default();
        match message {
            Message::Placement(placement) if placement.has_permit => {
                backlog.on_permit(self.now);
                self.listener.permits.insert(pool, self.now + PERMIT_LIFETIME);
            }
            Message::Recall(_) => {
                backlog.on_recall();
                self.turn_listener()?;
                self.send_to_broker(Node::Client(client), message)?;
            }
            _ => {}
        }
        Ok(())
    }

    fn next_held_caller(&self) -> Option<(Ticket, Turn)> {
        let Listener { backlogs, offers, .. } = &self.listener;
        let has_offer = |pool: usize| offers.iter().any(|(.., of)| *of == pool);
        let mut backlogs = backlogs.iter();
        backlogs.find_map(|(pool, backlog)| backlog.next(self.now, has_offer(*pool)))
    }

    /// Passes the caller to a slot that has made an offer. Returns false if there is none.
    fn pass_to_waiting_slot(&mut self, ticket: Ticket) -> Result<bool, BrokenPromise> {
        let (client, pool) = (ticket.1, self.clients[ticket.1].plan.pool);
        while let Some(at) = self.listener.offers.iter().rposition(|(_, _, of)| *of == pool) {
            let (slot, key, _) = self.listener.offers.remove(at);
            if self.slots[slot].is_alive && self.slots[slot].thread.io.offered == Some(key) {
                self.check_order(ticket)?;
                self.clients[client].key = key;
                self.clients[client].plan.hit = hit_index(key);
                self.pass(client, slot);
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn check_order(&self, ticket: Ticket) -> Verdict {
        let pool = self.clients[ticket.1].plan.pool;
        // While a permit is valid, an offer implies that the broker has already leased slots to the callers in its
        // queue.
        let has_permit = self.listener.permits.get(&pool).is_some_and(|until| self.now < *until);
        let is_overtaken = |((_, earlier), in_backlog_until): &(&Ticket, &Option<Moment>)| {
            let caller = &self.clients[*earlier];
            let why = caller.machine.as_ref().and_then(Session::wait_reason);
            let is_queued = matches!(why, Some(NoSlot::Queued { slots: 1.., .. })) && !has_permit;
            caller.plan.pool == pool && (in_backlog_until.is_some() || is_queued)
        };
        let overtaken = self.listener.waiting.range(..ticket).find(is_overtaken);
        require(
            overtaken.is_none(),
            "O7: no page takes an offer while an earlier one waits",
            || format!("{ticket:?} overtakes {overtaken:?}"),
        )
    }

    /// Passes a client to the slot that has answered its OPEN.
    pub(crate) fn pass_if_open(&mut self, client: usize) {
        let node = &self.clients[client];
        let waits = node.plan.is_caller && node.slot.is_none();
        let served_by = node.machine.as_ref().filter(|machine| machine.is_open() && waits);
        let Some(id) = served_by.and_then(Session::slot).map(|(_, id)| *id) else {
            return;
        };
        let is_it = |slot: &usize| self.slots[*slot].is_alive && self.slots[*slot].machine.id() == id;
        match (0..self.slots.len()).rev().find(is_it) {
            Some(slot) => self.pass(client, slot),
            None => self.disconnect(client),
        }
    }

    fn pass(&mut self, client: usize, slot: usize) {
        self.note(|| format!("client {client} is passed to slot {slot}"));
        (self.clients[client].slot, self.clients[client].machine) = (Some(slot), None);
        self.slots[slot].thread.io.inbox.push_back(Passed {
            client,
            hit: self.clients[client].key,
            caller: CallerInfo::default(),
        });
        let at = self.now + self.rng.micros(5..500);
        self.push(at, Event::ClientPassed(slot));
    }

    /// Closes a client's connection without a result, because its slot has died.
    pub(crate) fn disconnect(&mut self, client: usize) {
        self.clients[client].has_crashed |= !self.clients[client].is_finished();
    }

    /// Lets a slot take a connection that has been passed to it.
    pub(crate) fn take_client(&mut self, slot: usize) -> Verdict {
        let node = &mut self.slots[slot];
        if node.is_alive {
            node.thread.slot_loop.on_inbox_ready();
        } else if let Some(passed) = node.thread.io.inbox.pop_front() {
            self.disconnect(passed.client);
        }
        self.turn_slot(slot)
    }

    /// Starts the session of the caller that a slot has begun to serve.
    pub(crate) fn serve_caller(&mut self, slot: usize) -> Verdict {
        let client = self.client_in(slot).expect("the slot serves a caller");
        let opened = self.slots[slot].machine.hit().expect("a caller has a Hit").as_opened();
        self.books.attached(hit_index(opened.hit), opened.attach, client, 1);
        let config = Config {
            interval: INTERVAL,
            liveness: LIVENESS,
            routing: Routing::Direct,
            ..Config::default()
        };
        self.clients[client].machine = Some(Session::in_slot_thread(self.now, opened, config));
        self.with_client(client, |_, _, _| {})
    }

    /// Carries a message between a slot and the client on its thread.
    pub(crate) fn send_in_thread(
        &mut self,
        client: usize,
        to_slot: bool,
        message: &Message,
    ) -> Result<bool, BrokenPromise> {
        self.credit.on_sent(message)?;
        self.books.sent(message)?;
        let frames = message.encode();
        self.count_in_flight(&frames);
        let event = Event::InThread {
            client,
            to_slot,
            frames,
        };
        self.push(self.now, event);
        Ok(true)
    }

    /// Returns the client that runs on this slot's thread.
    pub(crate) fn client_in(&self, slot: usize) -> Option<usize> {
        let passed = self.slots[slot].thread.slot_loop.connection.served()?;
        (self.slots[slot].machine.serving()?.key == passed.hit).then_some(passed.client)
    }

    pub(crate) fn arrives_in_thread(&mut self, client: usize, to_slot: bool, frames: &Encoded) -> Verdict {
        let message = decode(frames)?;
        self.note(|| format!("client {client}, to slot {to_slot}: {}", message_text(&message)));
        self.credit.on_received(&message);
        match self.clients[client].slot {
            Some(slot) if to_slot => self.slot_receives(slot, Some(Peer::SAME_THREAD), message),
            _ => self.with_client(client, |machine, now, out| {
                machine.on_message(now, Route::Direct, message, out);
            }),
        }
    }

    /// After a caller's Hit, lets the slot offer itself to the next caller, unless another client wants the slot.
    pub(crate) fn offer_if_idle(&mut self, slot: usize) -> Verdict {
        let (now, hit) = (self.now, self.books.hits.len());
        let node = &mut self.slots[slot];
        let mut key = [7; 16];
        key[14..].copy_from_slice(&(hit as u16).to_be_bytes());
        let key = HitKey::from_bytes(key);
        if node.thread.offer(&mut node.machine, true, || key).is_some() {
            let promise = "O7: a slot that has declined a client lets the broker choose the next one";
            require(!node.has_declined, promise, || format!("slot {slot}"))?;
            self.books.hits.push(HitBook::default());
            let pool = self.workers[self.slots[slot].worker].plan.pool;
            self.listener.offers.retain(|(of, ..)| *of != slot);
            self.listener.offers.push((slot, key, pool));
            self.push(now + OFFER_MAX, Event::OfferEnds(slot));
            self.note(|| format!("slot {slot} offers hit {hit} of {}", pool_name(pool)));
        }
        Ok(())
    }

    /// Disconnects the clients of a slot that has died.
    pub(crate) fn disconnect_clients_of(&mut self, slot: usize) {
        (0..self.clients.len())
            .filter(|client| self.clients[*client].slot == Some(slot))
            .collect::<Vec<_>>()
            .into_iter()
            .for_each(|client| self.disconnect(client));
    }

    /// Returns the node whose thread runs a client's state machine.
    pub(crate) fn thread_of(&self, client: usize) -> Node {
        self.clients[client].slot.map_or(Node::Client(client), Node::Slot)
    }
}
