//! Tells this host's broker the state of the listener: every interval, and whenever it changes.

use std::time::Duration;

use zhit_core::protocol::limits::UNUSED_BROKER_LIFETIME;
use zhit_core::protocol::message::{ListHosts, Listens};
use zhit_core::protocol::{Message, Moment};

/// How often to ask a broker from an older release, in case a newer broker has replaced it unnoticed. Each question
/// counts as activity, so the pause must be long enough for an unused broker to exit.
const ASK_OLD_BROKER_AFTER: Duration = UNUSED_BROKER_LIFETIME.saturating_mul(2);

/// What the listener knows about the broker of its host.
enum Broker {
    /// The broker may not understand LISTENS, so the listener sends PING first. Brokers up to 0.7.0 would log each one
    /// as an unknown message, and those up to 0.10.0 would make `zhit reload` wait for the listener of a private pool.
    /// Needed by: listeners beside a broker of an older release.
    Unknown,
    /// The broker understands LISTENS, and was last sent this one.
    Informed(Option<Box<Listens>>),
}

pub(super) struct Heartbeat {
    broker: Broker,
    interval: Duration,
    /// When the next message to the broker is due.
    send_at: Moment,
}

impl Heartbeat {
    pub(super) const fn new(interval: Duration) -> Self {
        Self {
            broker: Broker::Unknown,
            interval,
            send_at: Moment::ZERO,
        }
    }

    /// Called when a new local broker has connected.
    pub(super) fn on_connected(&mut self) {
        *self = Self::new(self.interval);
    }

    /// Handles a message of this host's broker.
    pub(super) fn on_message(&mut self, now: Moment, message: &Message, is_private: bool) {
        match message {
            // The broker finds the heartbeat overdue, perhaps because its interval is shorter than ours.
            Message::Ping(_) => self.send_at = now,
            Message::Pong(pong) => match &pong.state {
                Some(state) if state.knows_private_listeners || !is_private => self.broker = Broker::Informed(None),
                _ => self.send_at = now + ASK_OLD_BROKER_AFTER,
            },
            _ => {}
        }
    }

    /// Whether the listener's state is needed for the next message, apart from any change.
    pub(super) fn is_due(&self, now: Moment) -> bool {
        now >= self.send_at || matches!(self.broker, Broker::Informed(None))
    }

    /// The next message for the broker, if one is due or the state has changed.
    pub(super) fn next_message(&mut self, now: Moment, state: Listens) -> Option<Message> {
        let message = match &mut self.broker {
            Broker::Unknown if now < self.send_at => return None,
            Broker::Unknown => Message::ListHosts(ListHosts),
            Broker::Informed(Some(sent)) if now < self.send_at && **sent == state => return None,
            Broker::Informed(sent) => {
                *sent = Some(Box::new(state.clone()));
                Message::Listens(state)
            }
        };
        self.send_at = now + self.interval;
        Some(message)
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
        heartbeat.broker = Broker::Informed(None);
        assert!(heartbeat.next_message(now, Listens::default()).is_some());
        assert!(heartbeat.next_message(now, Listens::default()).is_none());
        heartbeat.on_message(now, &Message::Ping(Ping { nonce: 0 }), false);
        assert!(heartbeat.next_message(now, Listens::default()).is_some());
    }
}
