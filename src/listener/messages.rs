//! The messages between a listener and brokers or slots.

use std::collections::BTreeSet;
use std::os::fd::OwnedFd;

use bytes::Bytes;
use zhit_core::protocol::limits::MESSAGES_PER_TURN_MAX;
use zhit_core::protocol::message::{Closed, ClosedReason};
use zhit_core::protocol::route::Route;
use zhit_core::protocol::{HitKey, Message, Moment};

use super::connection::{Connection, begin_again};
use super::hits::Token;
use super::listener::Listener;
use super::sessions;
use crate::os::{clock, random_key};
use crate::sockets::handover::{self, Answers};
use crate::term::exit::Failure;

impl Listener<'_> {
    /// Receives answers that slots of this host send directly.
    pub(super) fn receive_answers(&mut self) {
        let mut changed = BTreeSet::new();
        for _ in 0..MESSAGES_PER_TURN_MAX {
            let Some(header) = self.answers.as_ref().and_then(Answers::take) else {
                break;
            };
            if let Ok(message @ (Message::Opened(_) | Message::Closed(_) | Message::Released(_))) =
                Message::decode(&header, None)
            {
                changed.extend(self.on_message(None, message));
            }
        }
        for token in changed {
            self.drive(token);
        }
        if self.shared.hits.take_ended() {
            self.drive_postponed();
        }
    }

    /// Receives messages of brokers, and connections that slots return.
    pub(super) fn receive(&mut self) -> Result<(), Failure> {
        let mut changed = BTreeSet::new();
        if std::mem::take(&mut self.found.returned) {
            self.take_returned()?;
        }
        if !std::mem::take(&mut self.found.messages) {
            return Ok(());
        }
        for at in 0..self.shared.brokers.clients.len() {
            for _ in 0..MESSAGES_PER_TURN_MAX {
                let broker = &mut self.shared.brokers.clients[at];
                let Some(message) = broker.recv()? else { break };
                let host = broker.other_host().map(str::to_owned);
                if let Message::Closed(Closed { started, reason, .. }) = &message
                    && (*started == 0 || *reason == ClosedReason::WorkerDied)
                {
                    // Before that, the slot may have returned the connection. Or its worker has died, and has not read it.
                    self.take_returned()?;
                    self.end_workers()?;
                }
                changed.extend(self.on_message(host.as_deref(), message));
            }
        }
        for token in changed {
            self.drive(token);
        }
        Ok(())
    }

    /// Asks for other slots for the clients whose connections were returned.
    fn take_returned(&mut self) -> Result<(), Failure> {
        while let Some((fd, (hit, read))) = self.answers.as_mut().and_then(Answers::take_returned) {
            self.move_client(hit.number(), (fd, read))?;
        }
        Ok(())
    }

    /// Asks for another slot for a client whose Hit no server has begun. `client`: its connection, and what was read from it.
    pub(super) fn move_client(&mut self, hit: Token, client: (OwnedFd, Bytes)) -> Result<(), Failure> {
        let (now, key) = (clock::now(), random_key()?);
        if let Some(before) = self.shared.hits.take_back(hit) {
            handover::set_begun(&client.0, false);
            self.shared.watch(&client.0, key.number())?;
            let next = begin_again(now, client, key, before, &mut self.shared);
            self.keep(key.number(), next);
        }
        Ok(())
    }

    /// Passes a message from the broker of this host to its session. Returns the number of the connection, if it is here.
    fn on_message(&mut self, host: Option<&str>, message: Message) -> Option<Token> {
        let token = message.head().hit.number();
        if let Message::Closed(closed) = &message
            && closed.reason != ClosedReason::Superseded
            && self.shared.sessions.end(closed.hit, host)
        {
            self.shared.hits.note_end();
        }
        if let Some(driver) = self.connections.get_mut(&token).and_then(Connection::driver) {
            // The session may have left this host in the meantime.
            if driver.session.host() == host {
                let (session, outbox) = (&mut driver.session, &mut driver.outbox);
                session.on_message(clock::now(), Route::Broker, message, outbox);
            }
            return Some(token);
        }
        // The slot has the connection.
        let (now, hits) = (clock::now(), &mut self.shared.hits);
        match message {
            Message::Opened(opened) => {
                if let Some(ended) = opened.offer.as_ref()?.ended {
                    hits.end(now, ended.number(), None);
                }
                self.shared.offers.add(now, opened);
            }
            Message::Closed(closed) => hits.on_closed(now, token, &closed, self.shared.options.framing),
            Message::Released(_) => hits.end(now, token, None),
            _ => {}
        }
        None
    }

    /// Asks a new broker about all Hits whose connections were passed to slots.
    pub(super) fn ask_about_passed(&mut self, now: Moment) {
        let Some((at, until)) = self.inquiry_times.filter(|(at, _)| *at <= now) else {
            return;
        };
        let next = at.max(now) + self.shared.options.timing.interval;
        self.inquiry_times = (next < until).then_some((next, until));
        let all = self.shared.hits.announced();
        let passed = all.filter(|key| !self.connections.contains_key(&key.number()));
        self.ask_about(passed.collect());
    }

    /// Asks the broker about Hits whose connections were passed to slots. It answers when they have ended.
    pub(super) fn ask_about(&mut self, hits: Vec<HitKey>) {
        for hit in hits {
            sessions::ask_about(hit, None, &mut self.shared.brokers);
        }
    }
}
