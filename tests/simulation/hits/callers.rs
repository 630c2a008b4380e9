//! A simulated listener and its callers. For each caller, the listener opens a Hit or takes one that a slot has
//! offered, and passes the caller's connection to the slot (rule O7). From then on, the caller's state machine runs on
//! the slot's thread.
//!
//! The real [`Backlog`], [`CallerConnection`](zhit_core::slot::connection::CallerConnection) and `Admission` make the
//! decisions. The simulated handlers never borrow a connection; `lending.rs` covers that.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::ops::ControlFlow;
use std::time::Duration;

use zhit_core::backlog::{Backlog, SearchProgress, Turn};
use zhit_core::lender::LoanEnd;
use zhit_core::protocol::head::Encoded;
use zhit_core::protocol::limits::{INTERVAL, LIVENESS, OFFER_MAX, PERMIT_LIFETIME};
use zhit_core::protocol::message::{Message, Opened};
use zhit_core::protocol::route::{Route, Routing};
use zhit_core::protocol::{HitKey, Moment, Peer};
use zhit_core::session::{Config, NoSlot, Session};
use zhit_core::slot::connection::{Io, Reserved, TakeBack};
use zhit_core::slot::{Hit, PassedClient, Resume};

use super::invariants::HitBook;
use super::nodes::pool_name;
use super::plan::Node;
use super::trace::{hit_index, message_text};
use super::world::{Event, World, decode};
use crate::resources::HandlerCondition;
use crate::seeds::{BrokenPromise, Verdict, require};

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

/// Records what happened to a slot's connections during one step. A connection is represented by its client's index and
/// its Hit's key.
#[derive(Default)]
pub(crate) struct Connections {
    /// Whether the slot can connect to a server.
    has_server: bool,
    served: Option<Opened>,
    is_turned_away: bool,
}

impl Io for Connections {
    type Connection = (usize, HitKey);
    type Served = (usize, HitKey);
    type Loan = Infallible;
    type Returned = Infallible;

    fn describe((_, key): &Self::Connection) -> (HitKey, PassedClient<'_>) {
        (*key, PassedClient::default())
    }

    fn reserve_server(&mut self, _: bool) -> Reserved {
        if self.has_server {
            Reserved::NotNeeded
        } else {
            Reserved::No
        }
    }

    fn lend(&mut self, _: &Hit, connection: Self::Connection) -> Result<Infallible, Self::Connection> {
        Err(connection)
    }

    fn serve(&mut self, hit: &Hit, connection: Self::Connection) -> Self::Served {
        self.served = Some(hit.as_opened().clone());
        connection
    }

    fn turn_loan(
        &mut self,
        _: &Hit,
        loan: Infallible,
        _: Option<TakeBack<'_>>,
    ) -> ControlFlow<(LoanEnd, Resume, Infallible), Infallible> {
        match loan {}
    }

    fn close(&mut self, ended: Infallible) {
        match ended {}
    }

    fn serve_after_loan(&mut self, _: &Hit, ended: Infallible) -> Self::Served {
        match ended {}
    }

    fn turn_away(&mut self, _: Self::Connection) {
        self.is_turned_away = true;
    }

    fn hand_back(&mut self, _: &Self::Served) -> bool {
        false
    }

    fn give_up_search(&mut self, _: Option<&Self::Served>) -> bool {
        false
    }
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
            if self.slots[slot].is_alive && self.slots[slot].offered == Some(key) {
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
        self.slots[slot].inbox.push(client);
        let at = self.now + self.rng.micros(5..500);
        self.push(at, Event::ClientsPassed(slot));
    }

    /// Closes a client's connection without a result, because its slot has died.
    fn disconnect(&mut self, client: usize) {
        self.clients[client].has_crashed |= !self.clients[client].is_finished();
    }

    /// Lets a slot take the connections that have been passed to it.
    pub(crate) fn take_clients(&mut self, slot: usize) -> Verdict {
        for client in std::mem::take(&mut self.slots[slot].inbox) {
            let (now, key) = (self.now, self.clients[client].key);
            let handler = self.handler_condition(slot);
            let node = &mut self.slots[slot];
            if !node.is_alive {
                self.disconnect(client);
                continue;
            }
            // Only an offered Hit can lack a server. After OPEN, the slot is already connected to one.
            let is_offered = node.offered.take_if(|offered| *offered == key).is_some();
            let has_server = !is_offered || handler == HandlerCondition::Works;
            let (mut io, mut out) = (
                Connections {
                    has_server,
                    ..Connections::default()
                },
                Vec::new(),
            );
            let serving = node.machine.serving().map(|hit| hit.key);
            node.connection.release_if(|(_, key)| Some(*key) != serving);
            node.connection
                .on_connection(now, (client, key), &mut node.machine, &mut io, &mut out);
            if node.connection.connect(now, &mut node.machine, &mut io, &mut out) {
                node.admission.on_caller_connected();
            }
            if io.is_turned_away {
                self.disconnect(client);
            }
            if let Some(opened) = io.served {
                self.books.attached(hit_index(key), opened.attach, client, 1);
                let config = Config {
                    interval: INTERVAL,
                    liveness: LIVENESS,
                    routing: Routing::Direct,
                    ..Config::default()
                };
                self.clients[client].machine = Some(Session::in_slot_thread(now, &opened, config));
            }
            self.with_slot(slot, |_, _, actions| actions.append(&mut out))?;
            self.with_client(client, |_, _, _| {})?;
        }
        Ok(())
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
        let (client, key) = self.slots[slot].connection.served()?;
        (self.slots[slot].machine.serving()?.key == *key).then_some(*client)
    }

    pub(crate) fn arrives_in_thread(&mut self, client: usize, to_slot: bool, frames: &Encoded) -> Verdict {
        let message = decode(frames)?;
        self.note(|| format!("client {client}, to slot {to_slot}: {}", message_text(&message)));
        self.credit.on_received(&message);
        match self.clients[client].slot {
            Some(slot) if to_slot => self.with_slot(slot, |machine, now, out| {
                machine.on_direct(now, Peer::SAME_THREAD, &message, out);
            }),
            _ => self.with_client(client, |machine, now, out| {
                machine.on_message(now, Route::Direct, message, out);
            }),
        }
    }

    /// After a caller's Hit, lets the slot offer itself to the next caller, unless another client wants the slot.
    pub(crate) fn offer_if_idle(&mut self, slot: usize) -> Verdict {
        let (now, hit) = (self.now, self.books.hits.len());
        let node = &mut self.slots[slot];
        if !node.is_alive {
            return Ok(());
        }
        let mut key = [7; 16];
        key[14..].copy_from_slice(&(hit as u16).to_be_bytes());
        let key = HitKey::from_bytes(key);
        let mut is_made = false;
        node.admission.offer(
            now,
            &mut node.machine,
            true,
            || Some(key),
            |_| {
                is_made = true;
                true
            },
        );
        if is_made {
            let promise = "O7: a slot that has declined a client lets the broker choose the next one";
            require(!node.has_declined, promise, || format!("slot {slot}"))?;
            node.offered = Some(key);
            self.books.hits.push(HitBook::default());
            let pool = self.workers[self.slots[slot].worker].plan.pool;
            self.listener.offers.retain(|(of, ..)| *of != slot);
            self.listener.offers.push((slot, key, pool));
            self.push(now + OFFER_MAX, Event::OfferEnds(slot));
            self.note(|| format!("slot {slot} offers hit {hit} of {}", pool_name(pool)));
        }
        Ok(())
    }

    /// Withdraws a slot's offer, unless a caller has already arrived.
    pub(crate) fn withdraw_offer(&mut self, slot: usize) -> Verdict {
        self.take_clients(slot)?;
        self.slots[slot].offered = None;
        self.slots[slot].machine.withdraw_offer();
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
