//! The clock by which a client decides that its broker or slot is not answering.

use std::time::Duration;

use super::Config;
use crate::protocol::Moment;

/// For how long the broker and the slot have owed the client an answer.
///
/// The clock restarts when the client puts a new question, gets an answer that is worth waiting on, or was itself
/// suspended; resuming a Hit sets it to the slot's last message. Repeating a question never restarts it, and neither
/// does a refusal to resume the Hit. Each phase compares it with its own limit to leave a host, stop withdrawing, or
/// lose the Hit. If any message counted, a guest whose Hit had ended would be refused every second, and would wait
/// forever (rule N10).
#[derive(Debug)]
pub(super) struct Silence {
    began_at: Moment,
}

impl Silence {
    pub(super) const fn new(now: Moment) -> Self {
        Self { began_at: now }
    }

    pub(super) fn length(&self, now: Moment) -> Duration {
        now.since(self.began_at)
    }

    /// The client sends its first OPEN or ATTACH to a host, or begins to withdraw, to close or to hold its Hit.
    pub(super) const fn on_new_question(&mut self, now: Moment) {
        self.began_at = now;
    }

    /// The slot has sent OPENED, DATA or WORKING for this client.
    pub(super) const fn on_slot_answered(&mut self, now: Moment) {
        self.began_at = now;
    }

    /// One of these answers has come through the broker:
    ///
    /// - A client that has not begun to withdraw is queued, in answer to its newest attempt.
    /// - The first OPEN, which carried or withheld a request, is refused after the client has repeated it.
    /// - The opener of an open Hit gets a PLACEMENT without a refusal.
    /// - A client that has had a slot learns that its worker is silent (rule N6), or gets an OCCUPIED that does not
    ///   supersede it.
    pub(super) const fn on_broker_answered(&mut self, now: Moment) {
        self.began_at = now;
    }

    /// This process was suspended, and must not blame others for the time that it missed (rule A3).
    pub(super) const fn on_suspended(&mut self, now: Moment) {
        self.began_at = now;
    }

    /// The client begins to resume an open Hit, whose slot was last heard at `heard_at`. The silence counts from then,
    /// but the broker has not been asked until now, so it gets a full interval even if the ttl is short.
    pub(super) fn on_resuming(&mut self, now: Moment, heard_at: Moment, config: &Config) {
        let asks_at = (now + config.interval).before(config.ttl);
        self.began_at = heard_at.max(asks_at);
    }
}
