//! The messages between the slot and the broker, or clients that have connected to the slot directly.

use std::time::Duration;

use tracing::warn;
use zhit_core::protocol::limits::MESSAGES_PER_TURN_MAX;
use zhit_core::protocol::message::{Close, DeclineReason, Disconnect, Open, Probe};
use zhit_core::protocol::{Message, Peer, SocketFraming};

use super::SlotThread;
use crate::net::{NetError, Sent};
use crate::os::{clock, program_name, user_name, user_of};
use crate::worker::slot::direct::DirectListener;
use crate::worker::slot::runner::Reserved;

/// A slot for which the broker has no room tries again after this time, and up to [`ROOM_TURNS`] intervals more.
const ROOM_PAUSE: Duration = Duration::from_secs(10);
const ROOM_TURNS: u32 = 32;

impl SlotThread {
    pub(super) fn receive(&mut self) -> Result<(), NetError> {
        for _ in 0..MESSAGES_PER_TURN_MAX {
            let Some(message) = self.broker.recv()? else {
                break;
            };
            match message {
                Message::Probe(probe) => self.on_probe(probe)?,
                Message::Disconnect(Disconnect::TooMany) => self.make_room()?,
                Message::Open(open) => self.on_open(open)?,
                Message::Close(close) if self.waiting_open.is_some() => self.on_early_close(close)?,
                message => {
                    self.recall_for(&message)?;
                    self.act(|slot, now, out| slot.on_message(now, message, out))?;
                }
            }
        }
        Ok(())
    }

    /// Disconnects from a broker that has no free file descriptor for this slot.
    fn make_room(&mut self) -> Result<(), NetError> {
        if self.reconnect_at.is_some() {
            return Ok(());
        }
        // Not all slots at once.
        let pause = ROOM_PAUSE + self.worker.options.timing.interval * (self.slot.id().number % ROOM_TURNS);
        self.reconnect_at = Some(clock::now() + pause);
        self.broker.disconnect(&self.worker.broker_socket)
    }

    /// If another process ends the Hit or takes it over, the server must first return the client's connection.
    fn recall_for(&mut self, message: &Message) -> Result<(), NetError> {
        if let Message::Close(_) | Message::Attach(_) = message
            && self.slot.open_hit(message.head().hit).is_some()
        {
            let why = match message {
                Message::Close(close) => &close.note,
                _ => "",
            };
            self.take_returned(Some(why))?;
        }
        Ok(())
    }

    /// Accepts a new Hit only if a server takes it. Otherwise the broker can still give the Hit to another slot.
    pub(super) fn on_open(&mut self, open: Open) -> Result<(), NetError> {
        // OPENED names the slot's own socket, so the slot must listen before it answers OPEN.
        match &mut self.direct {
            None => self.listen(),
            Some(listener) if listener.inbox.is_none() => {
                listener.renew_inbox();
                self.slot.set_endpoints(listener.endpoints());
            }
            Some(_) => {}
        }
        self.withdraw_offer()?;
        if self.slot.would_accept(&open) {
            // Only a listener's client never asks for its Hit again. After other clients, the next broker needs the lease.
            self.may_offer = false;
            let reserved = if self.leaving.is_full() {
                Reserved::No
            } else {
                self.runner.reserve()
            };
            match reserved {
                Reserved::Yes => {}
                Reserved::Later => {
                    self.waiting_open = Some(open);
                    return Ok(());
                }
                Reserved::No => {
                    self.has_declined = true;
                    return self.act(|slot, now, out| slot.decline(now, &open, DeclineReason::Draining, out));
                }
            }
        } else {
            self.runner.cancel_reservation();
        }
        let key = open.hit;
        self.act(|slot, now, out| slot.on_message(now, Message::Open(open), out))?;
        if let Some(hit) = self.slot.hit().filter(|_| self.runner.has_handler()) {
            hit.on_handler_ready();
        }
        // The slot may have declined this lease, because it still serves another Hit.
        if self.slot.open_hit(key).is_some() {
            self.record_client();
        }
        Ok(())
    }

    /// The client may have given up while the slot connects to the server.
    fn on_early_close(&mut self, close: Close) -> Result<(), NetError> {
        let now = clock::now();
        self.slot
            .close_waiting(now, &mut self.waiting_open, &close, &mut self.actions);
        if self.waiting_open.is_none() {
            self.runner.cancel_reservation();
        }
        self.act(|slot, now, out| slot.on_message(now, Message::Close(close), out))
    }

    fn listen(&mut self) {
        let slot = self.slot.id();
        match DirectListener::new(slot, &self.socket, &self.worker) {
            Ok(listener) => {
                self.slot.set_endpoints(listener.endpoints());
                self.direct = Some(listener);
            }
            Err(error) => warn!(%slot, %error, "cannot listen for clients; they reach this slot through the broker"),
        }
    }

    pub(super) fn receive_direct(&mut self) -> Result<(), NetError> {
        for _ in 0..MESSAGES_PER_TURN_MAX {
            let received = self.direct.as_mut().map(DirectListener::recv);
            let Some((peer, message)) = received.transpose()?.flatten() else {
                break;
            };
            self.recall_for(&message)?;
            self.act(|slot, now, out| slot.on_direct(now, peer, &message, out))?;
        }
        Ok(())
    }

    /// Answers a question about what the slot does.
    fn on_probe(&mut self, probe: Probe) -> Result<(), NetError> {
        if self
            .lent
            .as_ref()
            .is_some_and(|lent| lent.framing == SocketFraming::Raw)
        {
            // Only then does the state machine know the request.
            self.take_returned(Some(""))?;
        }
        if let Some(hit) = self.slot.hit() {
            self.runner.check_handler(hit, &mut self.actions);
        }
        let mut state = self.slot.state(clock::now(), probe);
        (state.pid, state.thread) = self.runner.process_and_thread();
        self.runner.describe(clock::now(), &mut state);
        if self.slot.serving().is_some() {
            (state.client_pid, state.client_uid) = self.client_process();
            state.client_uid = state.client_uid.or_else(|| user_of(state.client_pid));
            if let Some(uid) = state.client_uid {
                state.user = user_name(uid);
            }
            if state.client_pid > 0 {
                state.program = program_name(state.client_pid);
            }
        }
        self.send(&Message::State(state))
    }

    pub(super) fn send(&mut self, message: &Message) -> Result<(), NetError> {
        if self.broker.send(message)? == Sent::NoRoute {
            self.slot.on_no_route(clock::now());
        }
        Ok(())
    }

    pub(super) fn send_direct(&mut self, peer: Peer, message: Message) -> Result<(), NetError> {
        let now = clock::now();
        if peer == Peer::SAME_THREAD {
            if let Message::Closed(_) = message
                && self.client.is_some()
            {
                self.closed = Some(message.clone());
            }
            if let Some(client) = &mut self.client {
                client.on_message(now, message);
            }
            return Ok(());
        }
        let listener = self.direct.as_mut();
        let sent = listener.map(|listener| listener.router.send(peer, message.encode()));
        if sent.transpose()? != Some(Sent::Done)
            && let Some(hit) = self.slot.hit()
        {
            hit.on_direct_disconnected(peer);
            self.slot.flush(now, &mut self.actions);
        }
        Ok(())
    }
}
