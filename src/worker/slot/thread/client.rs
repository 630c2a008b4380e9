//! The client whose connection a listener has passed to this slot. The slot serves it here, or lends the connection to the server.

use std::os::fd::{AsFd as _, OwnedFd};

use bytes::Bytes;
use zhit_core::lender::Cause;
use zhit_core::protocol::limits::MESSAGES_PER_TURN_MAX;
use zhit_core::protocol::message::Released;
use zhit_core::protocol::{HitKey, Message, Moment, Peer, SocketFraming};
use zhit_core::slot::{End, Next, Slot};

use super::SlotThread;
use crate::net::NetError;
use crate::os::{HeldProcess, clock};
use crate::sockets::Leaving;
use crate::sockets::handover::{Handover, Inbox};
use crate::sockets::relay::{self, Relayed};
use crate::worker::slot::passed;
use crate::worker::slot::passed::PassedClient;
use crate::worker::slot::runner::Reserved;

impl SlotThread {
    /// Takes all connections that listeners have passed to this slot.
    pub(super) fn take_connections(&mut self) -> Result<(), NetError> {
        for _ in 0..MESSAGES_PER_TURN_MAX {
            if !self.take_connection()? {
                break;
            }
        }
        Ok(())
    }

    /// Takes a connection that a listener has passed to this slot. If its Hit has ended, the client gets another slot. Returns whether
    /// the slot can take the next one.
    pub(super) fn take_connection(&mut self) -> Result<bool, NetError> {
        let inbox = self.direct.as_mut().and_then(|listener| listener.inbox.as_mut());
        let next = self.waiting_client.take().or_else(|| inbox.and_then(Inbox::take));
        let Some((connection, handover)) = next else {
            return Ok(false);
        };
        let now = clock::now();
        let is_first = self.client.is_none() && self.lent.is_none();
        if !is_first || self.slot.on_client_came(now, handover.hit, &mut self.actions).is_none() {
            self.return_client(now, connection, &handover);
            return Ok(true);
        }
        self.may_offer = true;
        self.perform()?;
        let Some(hit) = self.slot.hit() else { return Ok(true) };
        if !self.runner.has_handler() {
            // The slot has offered the Hit.
            match self.runner.reserve() {
                Reserved::Yes if self.runner.has_handler() => hit.on_handler_ready(),
                Reserved::Yes => {}
                Reserved::Later => {
                    self.waiting_client = Some((connection, handover));
                    return Ok(false);
                }
                Reserved::No => {
                    self.may_offer = false;
                    self.runner.requests.on_moved();
                    // Before the Hit ends: then its listener forgets it.
                    self.return_client(now, connection, &handover);
                    self.end_unbegun();
                    return Ok(true);
                }
            }
        }
        hit.on_client_passed(&handover.label);
        match self.runner.lend(hit, connection, &handover) {
            Ok(()) => self.lent = Some(handover),
            Err(connection) => {
                let client = PassedClient::new(now, connection, &handover, &self.worker.options, hit.as_opened());
                self.client = Some(client);
            }
        }
        // From now on, the connection shows whether the client lives. The opener is only the listener that accepted it.
        self.last_opener = self.opener.take().or(self.last_opener.take());
        self.record_client();
        Ok(true)
    }

    /// Ends the Hit whose client has got back to its listener, because no server works.
    fn end_unbegun(&mut self) {
        if let Some(hit) = self.slot.hit() {
            let next = Next::NotBegun("no server works".to_owned());
            hit.on_end(clock::now(), End { reply: None, next }, &mut self.actions);
        }
    }

    /// Returns a client to its listener, which asks for another slot.
    fn return_client(&mut self, now: Moment, connection: OwnedFd, handover: &Handover) {
        let listener = self.last_opener.as_ref().map_or(0, HeldProcess::pid);
        if !self
            .listeners
            .give_back(listener, connection.as_fd(), handover.hit, &[])
        {
            let refused = passed::refuse(now, connection, handover);
            self.leaving.keep(refused);
        }
    }

    /// Serves the client's connection on this thread, if the server has returned it. `recall`: the server must return it, for
    /// this reason, which is for the client. Returns whether there is a connection.
    pub(super) fn take_returned(&mut self, recall: Option<&str>) -> Result<bool, NetError> {
        let now = clock::now();
        let Some(hit) = self.slot.hit().filter(|_| self.lent.is_some()) else {
            return Ok(false);
        };
        // The connection itself shows whether the client lives.
        hit.restart_clocks(now);
        let Some(mut returned) = self.runner.take_returned(hit, recall.is_some()) else {
            return Ok(false);
        };
        if let (Some(lost), Some(why)) = (&mut returned.why_lost, recall.filter(|why| !why.is_empty())) {
            why.clone_into(lost);
        }
        let Some(handover) = self.lent.take() else {
            return Ok(false);
        };
        let (end, has_died) = (returned.end, returned.cause == Some(Cause::LineEnded));
        // One byte stands for the part of a request that the server has got, and counts later.
        let [bytes_in, bytes_out] = returned.moved;
        let moved = |is_complete: bool| [bytes_in.saturating_sub((!is_complete).into()), bytes_out];
        let begun = end.begun.map(|is_complete| (returned.since, moved(is_complete)));
        let next = begun.or_else(|| Some((returned.asked_at?, [0, 0])));
        let started = end.answered + u64::from(begun.is_some());
        hit.continue_after([started, end.answered], returned.since, next, &mut self.actions);
        if returned.is_finished {
            // Most Hits end like this.
            hit.finish();
            self.report_end(handover.hit);
            if handover.framing == SocketFraming::Raw {
                let leaving = Leaving::refused(now, returned.client, handover.framing, None);
                self.leaving.keep(leaving);
            }
            self.act(Slot::flush)?;
            return Ok(false);
        }
        let client = PassedClient::after_loan(now, returned, &handover, &self.worker.options, hit.as_opened());
        let has_begun = client.has_begun();
        self.client = Some(client);
        self.perform()?;
        if has_died {
            self.return_silent_client();
            if self.client.is_none() {
                self.end_unbegun();
            }
        }
        if has_begun {
            // The slot must know which request runs before anything else happens to the Hit.
            self.turn_client()?;
        }
        Ok(true)
    }

    /// Returns the client's connection to its listener, which asks for another slot, if the first request has not begun. Call this before
    /// the Hit ends, because then its listener forgets it.
    pub(super) fn return_silent_client(&mut self) {
        let (Some(client), Some(listener)) = (&self.client, &self.last_opener) else {
            return;
        };
        let (connection, hit) = (client.caller.as_fd(), client.session.key());
        if !client.has_begun() && self.listeners.give_back(listener.pid(), connection, hit, &[]) {
            self.runner.requests.on_moved();
            self.client = None;
        }
    }

    /// Lets the client ask for another slot, if the server has ended before it got anything of the Hit. A passed connection returns to
    /// its listener. Returns whether this Hit ends therefore.
    pub(super) fn give_client_back(&mut self) -> bool {
        if self.client.is_none() && self.slot.hit().is_some_and(|hit| hit.client_can_start_over()) {
            return self.runner.give_back(&mut |_| true);
        }
        let (Some(client), Some(listener)) = (&self.client, &self.last_opener) else {
            return false;
        };
        // A client may have sent its next request already.
        let has_unread = self.slot.hit().is_none_or(|hit| hit.has_unread());
        if has_unread || !client.is_all_taken() {
            return false;
        }
        let (hit, listeners) = (client.session.key(), &self.listeners);
        let mut pass = |sent: &[u8]| listeners.give_back(listener.pid(), client.caller.as_fd(), hit, sent);
        let has_passed = self.runner.give_back(&mut pass);
        if has_passed {
            self.client = None;
        }
        has_passed
    }

    /// Carries messages between the passed client and the slot's state machine until neither has more.
    pub(super) fn turn_client(&mut self) -> Result<(), NetError> {
        while let Some(client) = &mut self.client {
            let messages = client.turn(clock::now());
            let (is_over, is_silent) = (client.caller.is_over(), messages.is_empty());
            for message in messages {
                self.act(|slot, now, out| slot.on_direct(now, Peer::SAME_THREAD, &message, out))?;
            }
            if is_over {
                self.release_client();
            } else if is_silent && !self.client.as_mut().is_some_and(PassedClient::begin_with_part) {
                break;
            }
        }
        Ok(())
    }

    /// The Hit of the passed client has ended. The slot can serve others while the client reads its last reply.
    fn release_client(&mut self) {
        let Some(mut client) = self.client.take() else { return };
        // Its client knows that the Hit is over, so no other slot may get the connection.
        client.begin();
        self.runner.requests.on_hit_end(client.caller.reason());
        self.report_end(client.session.key());
        self.leaving.keep(client.caller.leave(clock::now()));
    }

    /// Tells the listener in this turn that its client needs the slot no more.
    fn report_end(&mut self, hit: HitKey) {
        // One message is enough. Few fit into the socket of a busy listener.
        let closed = self.closed.take().filter(|closed| closed.head().hit == hit);
        let end = closed.unwrap_or(Message::Released(Released { hit }));
        if let Some(listener) = &self.last_opener {
            self.listeners.add_end(listener.pid(), end);
        }
    }

    /// Lets the relay forward the bytes while this thread waits, if client and server are busy.
    pub(super) fn relay(&mut self) -> Option<Relayed> {
        let client = self.client.as_ref()?.busy_stream()?;
        let server = self.runner.quiet_stream()?;
        self.slot.hit().filter(|hit| hit.is_quiet())?;
        relay::start([client, server], &self.waker)
    }

    /// The wait is over. Takes the connections back from the relay.
    pub(super) fn end_relay(&mut self, relayed: Option<Relayed>, has_timed_out: bool) {
        let moved = relayed.map(Relayed::end);
        let Some(client) = &mut self.client else { return };
        let Some(moved) = moved else {
            return client.on_waited(!has_timed_out);
        };
        client.on_waited(moved.at.is_some() && moved.unsent.iter().all(Bytes::is_empty));
        if let (Some(at), [to_server, to_client]) = (moved.at, moved.unsent) {
            client.caller.on_relayed(at, to_client);
            self.runner
                .on_relayed(Some(at).filter(|_| moved.bytes[1] > 0), to_server);
            self.slot.hit().into_iter().for_each(|hit| hit.on_relayed(moved.bytes));
        }
    }
}
