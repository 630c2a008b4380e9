//! A client whose requests and replies go through the listener.

use std::os::fd::OwnedFd;

use bytes::Bytes;
use zhit_core::protocol::Moment;
use zhit_core::protocol::limits::FIRST_REQUEST_SILENCE_MAX;
use zhit_core::protocol::time::earliest;

use super::brokers::SharedBrokers;
use super::guest::HitCountGuard;
use super::options::ListenOptions;
use crate::driver::Driver;
use crate::sockets::{Caller, early_cancel};

/// A Hit whose slot is on another host, or cannot take the connection.
pub(super) struct ProxiedHit {
    pub(super) caller: Caller,
    pub(super) driver: Driver,
    _guest: HitCountGuard,
    /// Whether the direct connection has input waiting for the next turn.
    has_input: bool,
}

impl ProxiedHit {
    /// Starts proxying for a client. `read` holds any bytes that were read from the connection after the options.
    pub(super) fn new(
        now: Moment,
        connection: OwnedFd,
        mut read: Bytes,
        mut driver: Driver,
        guest: HitCountGuard,
        options: &ListenOptions,
    ) -> Box<Self> {
        let has_skipped = early_cancel::skip(&connection, &mut read, options.framing);
        let mut caller = Caller::new(now, connection, options.framing, options.settings.idle).after_loan(read, true);
        caller.limit_uploads(driver.session.config.timeout);
        if has_skipped {
            caller.answer_skipped_request(&mut driver.session);
        } else if !driver.session.config.origin.is_empty() {
            caller.expect_request_within(FIRST_REQUEST_SILENCE_MAX);
        }
        Box::new(Self {
            caller: caller.with_far_handler(),
            driver,
            _guest: guest,
            has_input: false,
        })
    }

    /// Moves requests and replies between the client and its slot.
    pub(super) fn turn(&mut self, now: Moment, brokers: &mut SharedBrokers<'_>) {
        let Self { caller, driver, .. } = self;
        let mut has_seen_outcome = false;
        brokers.turn(driver, |session, outbox| {
            caller.turn(now, session, outbox);
            has_seen_outcome = session.outcome().is_some();
        });
        match driver.has_input() {
            Ok(has_input) => self.has_input = has_input,
            Err(error) => brokers.give_up(driver, &error),
        }
        if !has_seen_outcome && driver.session.outcome().is_some() {
            // The Hit ended after the caller's turn, so give the caller another turn now, since no further event may
            // arrive.
            caller.turn(now, &mut driver.session, &mut driver.outbox);
        }
    }

    /// The time of the next turn, unless an event arrives first.
    pub(super) fn next_deadline(&self) -> Option<Moment> {
        if self.has_input {
            return Some(Moment::ZERO);
        }
        let session = &self.driver.session;
        earliest(session.next_deadline(), self.caller.next_deadline(session))
    }
}
