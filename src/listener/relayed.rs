//! A client whose requests and replies go through the listener.

use std::os::fd::OwnedFd;

use bytes::Bytes;
use zhit_core::protocol::Moment;
use zhit_core::protocol::time::earliest;
use zhit_core::session::Leave;

use super::connection::Connection;
use super::shared::Shared;
use crate::driver::Driver;
use crate::listener::ListenOptions;
use crate::sockets::Caller;
use crate::term::exit::Failure;

/// A Hit whose slot is on another host, or cannot take the connection.
pub(super) struct Relayed {
    pub(super) caller: Caller,
    pub(super) driver: Driver,
    /// The number of the direct connection whose events are reported; 0: none.
    watched_slot: u32,
    /// Whether the direct connection has something for the next turn.
    has_input: bool,
}

impl Relayed {
    /// Begins to relay for a client. `read`: what was read from its connection after the options.
    pub(super) fn new(now: Moment, fd: OwnedFd, read: Bytes, driver: Driver, options: &ListenOptions) -> Box<Self> {
        let mut caller = Caller::new(now, fd, options.framing, options.idle).after_loan(read, true);
        if driver.session.config.leave == Leave::Keep {
            let name = driver.session.name().map(|name| name.to_string());
            caller.tell_name(&name.unwrap_or_default());
        }
        Box::new(Self {
            caller: caller.with_far_handler(),
            driver,
            watched_slot: 0,
            has_input: false,
        })
    }

    /// Moves requests and replies between the client and its slot.
    pub(super) fn turn(mut self: Box<Self>, now: Moment, shared: &mut Shared<'_>) -> Option<Connection> {
        let Self { caller, driver, .. } = &mut *self;
        let mut has_seen_outcome = false;
        shared.brokers.turn(driver, |session, outbox| {
            caller.turn(now, session, outbox);
            has_seen_outcome = session.outcome().is_some();
        });
        if let Err(error) = self.watch_slot(shared) {
            shared.brokers.give_up(&mut self.driver, &*error);
        }
        let Self { caller, driver, .. } = &mut *self;
        if !has_seen_outcome && driver.session.outcome().is_some() {
            // The Hit has ended after the caller's turn, and perhaps nothing else causes another one.
            caller.turn(now, &mut driver.session, &mut driver.outbox);
        }
        if !caller.is_over() {
            return Some(Connection::Relayed(self));
        }
        let loss = caller.loss(&driver.session);
        shared.hits.end(now, driver.session.key().number(), loss.as_deref());
        Connection::finish(now, self.caller.leave(now))
    }

    /// When the next turn is due without an event.
    pub(super) fn next_deadline(&self) -> Option<Moment> {
        if self.has_input {
            return Some(Moment::ZERO);
        }
        let session = &self.driver.session;
        earliest(session.next_deadline(), self.caller.next_deadline(session))
    }

    /// Watches the direct connection to the slot, if there is one.
    fn watch_slot(&mut self, shared: &Shared<'_>) -> Result<(), Failure> {
        if let Some((number, slot)) = self.driver.slot()
            && number != self.watched_slot
        {
            shared.watch(slot.signal()?, self.driver.session.key().number())?;
            self.watched_slot = number;
        }
        self.has_input = self.driver.has_input()?;
        Ok(())
    }
}
