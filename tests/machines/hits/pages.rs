//! The clients of a listener. It opens a Hit for a client, or takes one that a slot has offered, and passes the client's
//! connection to the slot (rule O7). From then on, the client's state machine runs on the slot's thread.

use std::time::Duration;

use zhit_core::protocol::frame::Frames;
use zhit_core::protocol::limits::{INTERVAL, LIVENESS};
use zhit_core::protocol::message::Message;
use zhit_core::protocol::route::{Route, Routing};
use zhit_core::protocol::{HitKey, Peer};
use zhit_core::session::{Config, Session};

use super::invariants::HitBook;
use super::nodes::pool_name;
use super::plan::Node;
use super::trace::{hit_index, message_text};
use super::world::{Event, World, decode};
use crate::support::seeds::{BrokenPromise, Verdict};

/// How long a slot waits for the next client of the listener.
const OFFER_MAX: Duration = Duration::from_secs(1);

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
            let mut out = Vec::new();
            let node = &mut self.slots[slot];
            let hit = node.machine.on_client_came(now, key, &mut out);
            let Some(hit) = hit.filter(|_| node.is_alive) else {
                self.disconnect(client);
                continue;
            };
            hit.on_client_passed("");
            let opened = hit.as_opened().clone();
            (node.offered, node.may_offer) = (None, true);
            self.books.attached(hit_index(key), opened.attach, client, 1);
            let config = Config {
                interval: INTERVAL,
                liveness: LIVENESS,
                routing: Routing::Direct,
                ..Config::default()
            };
            self.clients[client].machine = Some(Session::in_slot_thread(now, &opened, config));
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
        let key = self.slots[slot].machine.serving()?.0;
        let is_it = |client: &usize| self.clients[*client].slot == Some(slot) && self.clients[*client].key == key;
        (0..self.clients.len()).find(is_it)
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
        if !node.may_offer || !node.is_alive {
            return;
        }
        let mut key = [7; 16];
        key[14..].copy_from_slice(&(hit as u16).to_be_bytes());
        let key = HitKey::from_bytes(key);
        if node.machine.offer(|| Some(key)).is_some() {
            (node.offered, node.may_offer) = (Some(key), false);
            self.books.hits.push(HitBook::default());
            let pool = self.workers[self.slots[slot].worker].plan.pool;
            self.offers.push((slot, key, pool));
            self.push(now + OFFER_MAX, Event::OfferEnds(slot, key));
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
