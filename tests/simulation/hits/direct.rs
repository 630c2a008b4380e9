//! Direct connections between clients and slots, and their faults.

use std::time::Duration;

use zhit_core::protocol::Peer;
use zhit_core::protocol::head::Encoded;
use zhit_core::protocol::message::Message;

use super::network::Link;
use super::plan::{DirectOutage, Node};
use super::trace::{hit_index, message_hash, message_text};
use super::world::{Event, World, address_of, decode, frames_text, peer_of};
use crate::seeds::{BrokenPromise, Verdict};

/// How long a client waits before reconnecting if its slot did not accept the connection.
const RECONNECT_AFTER: Duration = Duration::from_millis(300);

/// The longest that a client takes to notice that an idle connection has closed, in microseconds.
const LOSS_NOTICED_WITHIN_US: u64 = 250_000;

#[derive(Debug)]
pub(crate) struct DirectConnection {
    client: usize,
    slot: usize,
    is_up: bool,
}

impl World {
    /// Returns the address of a slot's own socket, which OPENED contains.
    pub(crate) fn endpoint_of(slot: usize) -> String {
        format!("ipc:///sim/members/{slot}")
    }

    /// Tells the client's state machine that its direct connection is open, as the real loop does in each turn.
    pub(crate) fn report_direct_route(&mut self, index: usize) {
        let client = &mut self.clients[index];
        let up = client
            .direct_connection
            .is_some_and(|connection| self.direct_connections[connection as usize - 1].is_up);
        if let Some(machine) = client
            .machine
            .as_mut()
            .filter(|machine| machine.direct_endpoint().is_some() && up)
        {
            machine.on_direct_route(self.now);
        }
    }

    /// Starts a direct connection if the client wants one and has none.
    pub(crate) fn connect_if_wanted(&mut self, index: usize) {
        let client = &mut self.clients[index];
        let wanted = client
            .machine
            .as_ref()
            .filter(|_| client.slot.is_none())
            .is_some_and(|machine| machine.direct_endpoint().is_some());
        if wanted && client.direct_connection.is_none() && !client.is_connecting {
            client.is_connecting = true;
            let at = self.now + self.rng.micros(50..3000);
            self.push(at, Event::ConnectsDirectly(index));
        }
    }

    pub(crate) fn connect_directly(&mut self, index: usize) -> Verdict {
        let client = &mut self.clients[index];
        client.is_connecting = false;
        let endpoint = client.machine.as_ref().and_then(|machine| machine.direct_endpoint());
        let slot = endpoint.and_then(|endpoint| endpoint.rsplit('/').next()?.parse::<usize>().ok());
        let (Some(slot), false) = (slot, client.is_finished()) else {
            return Ok(());
        };
        if !self.slots[slot].is_alive || self.plan.cannot_connect.contains(&index) {
            self.clients[index].is_connecting = true;
            self.push(self.now + RECONNECT_AFTER, Event::ConnectsDirectly(index));
            return Ok(());
        }
        self.direct_connections.push(DirectConnection {
            client: index,
            slot,
            is_up: true,
        });
        self.clients[index].direct_connection = Some(self.direct_connections.len() as u32);
        self.note(|| format!("client {index} has a direct connection to slot {slot}"));
        self.with_client(index, |_, _, _| {})
    }

    /// Sends a message on a direct connection. Returns false if the connection is closed.
    pub(crate) fn send_direct(
        &mut self,
        connection: u32,
        to_slot: bool,
        message: &Message,
    ) -> Result<bool, BrokenPromise> {
        self.credit.on_sent(message)?;
        self.books.sent(message)?;
        let DirectConnection { client, slot, is_up } = self.direct_connections[connection as usize - 1];
        if !is_up {
            return Ok(false);
        }
        let frames = message.encode();
        let now = self.now;
        let loses = |outage: &DirectOutage| {
            let is_this_way = outage.to_slot.is_none_or(|way| way == to_slot);
            outage.client == client && is_this_way && outage.from <= now && outage.until.is_none_or(|until| now < until)
        };
        if self.plan.direct_outages.iter().any(loses)
            || self.is_cut(Node::Client(client))
            || self.is_cut(Node::Slot(slot))
        {
            self.note(|| format!("lost on direct connection {connection}: {}", message_text(message)));
            return Ok(true);
        }
        // Set the top bit to distinguish direct connections from connections to brokers.
        let number = connection | 0x8000_0000;
        let crossed = self.links.cross_wire(now, to_slot, &frames);
        let link = Link {
            address: number,
            is_inbound: to_slot,
        };
        let arrival_times = crossed.map_or_else(|| self.links.arrival_times(now, link, None), |at| [Some(at), None]);
        for at in arrival_times.into_iter().flatten() {
            self.count_in_flight(&frames);
            let frames = frames.clone();
            self.push(
                at,
                Event::DirectMessage {
                    connection,
                    to_slot,
                    frames,
                },
            );
        }
        Ok(true)
    }

    /// Sends a message from a slot to the client of a direct connection.
    pub(crate) fn send_direct_from_slot(&mut self, peer: Peer, message: &Message) -> Result<bool, BrokenPromise> {
        self.send_direct(address_of(peer), false, message)
    }

    /// Returns the client or slot that gets the messages of a direct connection.
    pub(crate) fn receiver_of(&self, connection: u32, to_slot: bool) -> Node {
        let connection = &self.direct_connections[connection as usize - 1];
        if to_slot {
            Node::Slot(connection.slot)
        } else {
            Node::Client(connection.client)
        }
    }

    pub(crate) fn direct_message_arrives(&mut self, connection: u32, to_slot: bool, frames: &Encoded) -> Verdict {
        let node = self.receiver_of(connection, to_slot);
        let DirectConnection { client, slot, is_up } = self.direct_connections[connection as usize - 1];
        let number = message_hash(&frames.header);
        self.trace.note(self.now, [5, number], || {
            let state = if is_up { "" } else { " (closed)" };
            format!(
                "direct connection {connection}{state} -> {node:?}: {}",
                frames_text(frames)
            )
        });
        if !is_up {
            return Ok(());
        }
        let message = decode(frames)?;
        self.direct_messages += 1;
        self.credit.on_received(&message);
        if to_slot {
            let Some(peer) = peer_of(connection) else { return Ok(()) };
            return self.slot_receives(slot, Some(peer), message);
        }
        if let Message::Closed(closed) = &message {
            self.books.check_closed(hit_index(closed.hit), closed)?;
        }
        self.with_client(client, |machine, now, out| {
            machine.on_message(now, zhit_core::protocol::route::Route::Direct, message, out);
        })
    }

    /// Closes a direct connection. The client notices this when it sends the next message, or a little later.
    pub(crate) fn close_direct(&mut self, connection: u32) {
        let ended = &mut self.direct_connections[connection as usize - 1];
        if std::mem::take(&mut ended.is_up) {
            let at = self.now + self.rng.micros(0..LOSS_NOTICED_WITHIN_US);
            self.push(at, Event::DirectLossNoticed(connection));
        }
    }

    pub(crate) fn notice_direct_loss(&mut self, connection: u32) -> Verdict {
        let client = self.direct_connections[connection as usize - 1].client;
        if self.clients[client].direct_connection == Some(connection) {
            self.clients[client].direct_connection = None;
            return self.with_client(client, |machine, now, _| machine.on_direct_lost(now));
        }
        Ok(())
    }

    /// Closes the direct connections of a slot whose thread has ended.
    pub(crate) fn close_direct_of_slot(&mut self, slot: usize) {
        let ended = |(_, connection): &(usize, &DirectConnection)| connection.slot == slot && connection.is_up;
        let ended: Vec<_> = self
            .direct_connections
            .iter()
            .enumerate()
            .filter(ended)
            .map(|(index, _)| index)
            .collect();
        for index in ended {
            self.close_direct(index as u32 + 1);
        }
    }

    /// Closes the direct connection of a client. The client may connect again.
    pub(crate) fn close_direct_of_client(&mut self, index: usize) {
        if let Some(connection) = self.clients[index].direct_connection {
            self.close_direct(connection);
        }
    }
}
