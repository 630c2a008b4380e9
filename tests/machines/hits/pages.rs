//! The clients of a listener. It opens a Hit for a client, or takes one that a slot has offered, and passes the client's
//! connection to the slot (rule O7). From then on, the client's state machine runs on the slot's thread.
//!
//! The real [`Page`](zhit_core::slot::page::Page) and [`Offering`] decide. The simulated handlers take no loans; `lending.rs` has those.

use std::convert::Infallible;
use std::ops::ControlFlow;

use zhit_core::protocol::frame::Frames;
use zhit_core::protocol::limits::{INTERVAL, LIVENESS, OFFER_MAX};
use zhit_core::protocol::message::{Message, Opened};
use zhit_core::protocol::route::{Route, Routing};
use zhit_core::protocol::{HitKey, Peer};
use zhit_core::session::{Config, Session};
use zhit_core::slot::page::{Io, LoanOutcome, Reserved};
use zhit_core::slot::{Hit, Offering, Resume};

use super::invariants::HitBook;
use super::nodes::pool_name;
use super::plan::Node;
use super::trace::{hit_index, message_text};
use super::world::{Event, World, decode};
use crate::support::seeds::{BrokenPromise, Verdict};

/// What has happened to the connections of a slot in one step. A connection is the index of its client, and the key of its Hit.
#[derive(Default)]
pub(crate) struct Connections {
    /// Whether the slot can connect to a server.
    has_server: bool,
    served: Option<Opened>,
    is_turned_away: bool,
}

impl Io for Connections {
    type Arrival = (usize, HitKey);
    type Served = (usize, HitKey);
    type Loan = Infallible;
    type EndedLoan = Infallible;

    fn describe((_, key): &Self::Arrival) -> (HitKey, &str, &str) {
        (*key, "", "")
    }

    fn reserve_server(&mut self) -> Reserved {
        if self.has_server {
            Reserved::NotNeeded
        } else {
            Reserved::No
        }
    }

    fn lend(&mut self, _: &Hit, arrival: Self::Arrival) -> Result<Infallible, Self::Arrival> {
        Err(arrival)
    }

    fn serve(&mut self, hit: &Hit, arrival: Self::Arrival) -> Self::Served {
        self.served = Some(hit.as_opened().clone());
        arrival
    }

    fn turn_loan(
        &mut self,
        _: &Hit,
        loan: Infallible,
        _: Option<&str>,
    ) -> ControlFlow<(LoanOutcome, Resume, Infallible), Infallible> {
        match loan {}
    }

    fn close(&mut self, ended: Infallible) {
        match ended {}
    }

    fn serve_after_loan(&mut self, _: &Hit, ended: Infallible) -> Self::Served {
        match ended {}
    }

    fn turn_away(&mut self, _: Self::Arrival) {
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
    /// A client connects to the listener. Returns whether a slot waits for it.
    pub(crate) fn pass_to_waiting_slot(&mut self, client: usize) -> bool {
        let pool = self.clients[client].plan.pool;
        while let Some(at) = self.offers.iter().rposition(|(_, _, of)| *of == pool) {
            let (slot, key, _) = self.offers.remove(at);
            let waits = self.slots[slot].is_alive && self.slots[slot].offered == Some(key);
            if waits {
                self.clients[client].key = key;
                self.clients[client].plan.hit = hit_index(key);
                self.pass(client, slot);
                return true;
            }
        }
        false
    }

    /// Passes a client to the slot that has answered its OPEN.
    pub(crate) fn pass_if_open(&mut self, client: usize) {
        let node = &self.clients[client];
        let waits = node.plan.is_page && node.slot.is_none();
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

    /// The connection of a client ends without a result, because its slot has died.
    fn disconnect(&mut self, client: usize) {
        self.clients[client].has_crashed |= !self.clients[client].is_finished();
    }

    /// A slot takes the connections that have arrived.
    pub(crate) fn take_clients(&mut self, slot: usize) -> Verdict {
        for client in std::mem::take(&mut self.slots[slot].inbox) {
            let (now, key) = (self.now, self.clients[client].key);
            let fails = self.workers[self.slots[slot].worker].plan.server_fails;
            let node = &mut self.slots[slot];
            if !node.is_alive {
                self.disconnect(client);
                continue;
            }
            // After OPEN, the slot has connected to its server already.
            let is_offered = node.offered.take_if(|offered| *offered == key).is_some();
            let has_server = !is_offered || fails.is_none_or(|(from, until)| !(from..until).contains(&now));
            let (mut io, mut out) = (
                Connections {
                    has_server,
                    ..Connections::default()
                },
                Vec::new(),
            );
            let serving = node.machine.serving().map(|(key, _)| key);
            node.page.release_if(|(_, key)| Some(*key) != serving);
            node.page
                .on_arrival(now, (client, key), &mut node.machine, &mut io, &mut out);
            if node.page.connect(now, &mut node.machine, &mut io, &mut out) {
                node.offering = Offering::Due;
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

    /// The client on the thread of this slot.
    pub(crate) fn client_in(&self, slot: usize) -> Option<usize> {
        let (client, key) = self.slots[slot].page.served()?;
        (self.slots[slot].machine.serving()?.0 == *key).then_some(*client)
    }

    pub(crate) fn arrives_in_thread(&mut self, client: usize, to_slot: bool, frames: &Frames) -> Verdict {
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

    /// After the Hit of a page, the slot waits for the next one, as soon as the broker takes it for idle.
    pub(crate) fn offer_if_idle(&mut self, slot: usize) {
        let (now, hit) = (self.now, self.books.hits.len());
        let node = &mut self.slots[slot];
        if !node.is_alive {
            return;
        }
        let mut key = [7; 16];
        key[14..].copy_from_slice(&(hit as u16).to_be_bytes());
        let key = HitKey::from_bytes(key);
        let mut is_made = false;
        node.offering.make(
            now,
            &mut node.machine,
            || Some(key),
            |_| {
                is_made = true;
                true
            },
        );
        if is_made {
            node.offered = Some(key);
            self.books.hits.push(HitBook::default());
            let pool = self.workers[self.slots[slot].worker].plan.pool;
            self.offers.push((slot, key, pool));
            self.push(now + OFFER_MAX, Event::OfferEnds(slot));
            self.note(|| format!("slot {slot} offers hit {hit} of {}", pool_name(pool)));
        }
    }

    /// Takes back the offer of a slot, unless a client has come.
    pub(crate) fn withdraw_offer(&mut self, slot: usize) -> Verdict {
        self.take_clients(slot)?;
        self.slots[slot].offered = None;
        self.slots[slot].machine.withdraw_offer();
        Ok(())
    }

    /// The clients of a slot that has died lose their connections.
    pub(crate) fn disconnect_clients_of(&mut self, slot: usize) {
        (0..self.clients.len())
            .filter(|client| self.clients[*client].slot == Some(slot))
            .collect::<Vec<_>>()
            .into_iter()
            .for_each(|client| self.disconnect(client));
    }

    /// The process whose thread runs the machine of a client.
    pub(crate) fn thread_of(&self, client: usize) -> Node {
        self.clients[client].slot.map_or(Node::Client(client), Node::Slot)
    }
}
