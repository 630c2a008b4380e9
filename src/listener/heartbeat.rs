//! Tells this host's broker the state of the listener: every interval, and whenever it changes.

use std::time::Duration;

use zhit_core::protocol::message::Listens;
use zhit_core::protocol::{Message, Moment};

pub(super) struct Heartbeat {
    /// The state that the current broker was last sent.
    sent: Option<Listens>,
    interval: Duration,
    /// When the next message to the broker is due.
    send_at: Moment,
}

impl Heartbeat {
    pub(super) const fn new(interval: Duration) -> Self {
        Self {
            sent: None,
            interval,
            send_at: Moment::ZERO,
        }
    }

    /// Called when a new local broker has connected.
    pub(super) fn on_connected(&mut self) {
        *self = Self::new(self.interval);
    }

    /// Handles a message of this host's broker.
    pub(super) const fn on_message(&mut self, now: Moment, message: &Message) {
        // The broker finds the heartbeat overdue, perhaps because its interval is shorter than ours.
        if matches!(message, Message::Ping(_)) {
            self.send_at = now;
        }
    }

    /// Whether the listener's state is needed for the next message, apart from any change.
    pub(super) fn is_due(&self, now: Moment) -> bool {
        now >= self.send_at
    }

    /// The next message for the broker, if one is due or the state has changed.
    pub(super) fn next_message(&mut self, now: Moment, state: Listens) -> Option<Message> {
        if !self.is_due(now) && self.sent.as_ref() == Some(&state) {
            return None;
        }
        self.sent = Some(state.clone());
        self.send_at = now + self.interval;
        Some(Message::Listens(state))
    }
}

#[cfg(test)]
mod tests {
    use zhit_core::protocol::message::Ping;

    use super::*;

    #[test]
    fn a_broker_with_a_shorter_interval_gets_a_heartbeat_when_it_asks() {
        let now = Moment::ZERO;
        let mut heartbeat = Heartbeat::new(Duration::from_secs(60));
        assert!(heartbeat.next_message(now, Listens::default()).is_some());
        assert!(heartbeat.next_message(now, Listens::default()).is_none());
        heartbeat.on_message(now, &Message::Ping(Ping { nonce: 0 }));
        assert!(heartbeat.next_message(now, Listens::default()).is_some());
    }
}
