//! Decides when a broadcast leaves its relay (rule B10). Pure.

use std::time::Duration;

use super::HEAD_START;
use crate::protocol::Moment;
use crate::protocol::limits::{BROKER_ABSENCE_MAX, CONNECT_TIMEOUT};
use crate::protocol::mutation::{Bug, is_planted};

/// How often a quiet relay is checked within the silence limit.
const CHECKS_PER_SILENCE: u32 = 6;

/// What the command can see of its relay, apart from messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Presence {
    /// The own host has a broker, or another host is connected or in the middle of its handshake. The broker may still
    /// be hung.
    Present,
    /// The own host has no broker.
    NoBroker,
    /// The other host is not connected.
    Unconnected,
    /// The other host is [down, while a third one is up](super::RelayChoice::should_skip), or it does not know
    /// the command's key.
    Down,
}

/// What to do about the relay.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RelayStep {
    /// Nothing.
    Stay,
    /// Send it PING.
    Check,
    /// Connect to the [next](super::RelayChoice::next) host.
    Leave,
}

/// Tells a relay that has nothing to say from one that has died or hangs.
#[derive(Clone, Debug)]
pub struct RelayWatch {
    silence_max: Duration,
    /// When the last message arrived, or the command switched to this relay.
    heard_at: Moment,
    /// When the first and the latest unanswered checks were sent.
    checked_at: Option<(Moment, Moment)>,
    has_heard_any: bool,
}

impl RelayWatch {
    /// Begins to watch the own host's broker.
    pub fn new(now: Moment, silence_max: Duration) -> Self {
        Self {
            silence_max: silence_max.max(BROKER_ABSENCE_MAX),
            heard_at: now,
            checked_at: None,
            has_heard_any: false,
        }
    }

    /// Records a message from the relay, including one that it forwarded.
    pub const fn on_message(&mut self, now: Moment) {
        self.heard_at = now;
        self.checked_at = None;
        self.has_heard_any = true;
    }

    /// Whether any relay has answered so far.
    pub const fn has_heard_any(&self) -> bool {
        self.has_heard_any
    }

    /// Decides the next step. `presence` is called only while the relay is quiet.
    pub fn turn<E>(&mut self, now: Moment, presence: impl FnOnce() -> Result<Presence, E>) -> Result<RelayStep, E> {
        let quiet_for = now.since(self.heard_at);
        if quiet_for < HEAD_START {
            return Ok(RelayStep::Stay);
        }
        let is_gone = match presence()? {
            Presence::Present => false,
            Presence::NoBroker => quiet_for >= BROKER_ABSENCE_MAX,
            Presence::Unconnected => quiet_for >= CONNECT_TIMEOUT,
            Presence::Down => true,
        };
        // Silence alone proves nothing, because this process may have been stopped itself (rule A3).
        let ignores_checks = self
            .checked_at
            .is_some_and(|(first, _)| now.since(first) >= self.silence_max / 2);
        if is_gone || (quiet_for >= self.silence_max && (ignores_checks || is_planted(Bug::UncheckedRelay))) {
            self.heard_at = now;
            self.checked_at = None;
            return Ok(RelayStep::Leave);
        }
        let (first, latest) = self.checked_at.unwrap_or((now, self.heard_at));
        if now.since(latest) < self.silence_max / CHECKS_PER_SILENCE || is_planted(Bug::UncheckedRelay) {
            return Ok(RelayStep::Stay);
        }
        self.checked_at = Some((first, now));
        Ok(RelayStep::Check)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SILENCE_MAX: Duration = Duration::from_secs(3);

    fn step(watch: &mut RelayWatch, millis: u64, presence: Presence) -> RelayStep {
        let step = watch.turn(Moment::from_micros(millis * 1000), || Ok::<_, ()>(presence));
        step.expect("the presence is known")
    }

    #[test]
    fn a_relay_is_left_when_it_is_gone_or_ignores_its_checks() {
        for (presence, left_at) in [
            (Presence::Down, 150),
            (Presence::NoBroker, 250),
            (Presence::Unconnected, 500),
            (Presence::Present, 3000),
        ] {
            let mut watch = RelayWatch::new(Moment::ZERO, SILENCE_MAX);
            let leaves = |millis: &u64| step(&mut watch, *millis, presence) == RelayStep::Leave;
            assert_eq!((0..10_000).find(leaves), Some(left_at), "{presence:?}");
        }
    }

    #[test]
    fn a_relay_that_answers_its_checks_stays_even_after_the_command_was_stopped() {
        let mut watch = RelayWatch::new(Moment::ZERO, SILENCE_MAX);
        for millis in [500, 1000, 60_000] {
            assert_eq!(step(&mut watch, millis, Presence::Present), RelayStep::Check);
            watch.on_message(Moment::from_micros(millis * 1000));
        }
    }
}
