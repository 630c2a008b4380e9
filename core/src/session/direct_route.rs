//! The state of a client's direct connection to its slot. `direct.rs` decides when to use it.

use std::time::Duration;

use super::Config;
use crate::protocol::Moment;
use crate::protocol::limits::{DIRECT_AFTER, DIRECT_FAILURES_MAX, LAST_BYTES_WITHIN};
use crate::protocol::message::Closed;

/// The direct connection to the slot.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub(super) enum Direct {
    /// The client needs no direct connection, or the slot has no socket that the client can reach.
    #[default]
    Unused,
    /// The client is waiting before it connects, because the Hit may end soon or the last attempt failed.
    Paused { until: Moment },
    /// The client is connecting, and will resume the Hit on the new connection. `resume_at` is when to send the next
    /// OPEN, or `None` while there is no connection yet.
    Connecting { until: Moment, resume_at: Option<Moment> },
    /// The slot has resumed the Hit on this connection.
    Up,
}

/// The direct route of an open Hit. It ends with the phase `Open`.
///
/// The route is up only while the slot's latest OPENED came over it, because the slot sends on the route where the Hit
/// was last resumed, and the client must use the same one (rule R1). If the client switched as soon as it was
/// connected, its next bytes would overtake those still passing through the broker, and the slot would report a gap.
#[derive(Debug, Default)]
pub(super) struct DirectRoute {
    direct: Direct,
    /// Failures since the route last worked. Each one lengthens the pause before the next attempt.
    failures: u32,
    /// The end of the Hit as reported by the broker, and the deadline for the slot's last bytes on this route.
    reported_end: Option<(Closed, Moment)>,
}

impl DirectRoute {
    /// The route of a Hit that continues in the thread of its slot.
    pub(super) const UP: Self = Self {
        direct: Direct::Up,
        failures: 0,
        reported_end: None,
    };

    pub(super) const fn state(&self) -> Direct {
        self.direct
    }

    pub(super) fn is_up(&self) -> bool {
        self.direct == Direct::Up
    }

    /// Until when the client waits for the slot's last bytes.
    pub(super) fn ends_at(&self) -> Option<Moment> {
        self.reported_end.as_ref().map(|(_, until)| *until)
    }

    /// OPENED has arrived on this route.
    pub(super) const fn on_opened_here(&mut self) {
        self.direct = Direct::Up;
        self.failures = 0;
    }

    /// OPENED has arrived through the broker. `may_connect` is set if it names a socket that the client may use.
    pub(super) fn on_opened_at_broker(&mut self, now: Moment, may_connect: bool, config: &Config) {
        if self.is_up() || (self.direct == Direct::Unused && may_connect) {
            // A listener passes the client's connection to the slot immediately, and connects itself only if that
            // fails.
            let pause = if config.is_listener {
                config.interval
            } else {
                DIRECT_AFTER
            };
            self.direct = Direct::Paused { until: now + pause };
        }
    }

    /// The pause is over, and a direct connection is worthwhile. The slot must answer on it by `until`.
    pub(super) const fn on_dialled(&mut self, until: Moment) {
        self.direct = Direct::Connecting { until, resume_at: None };
    }

    /// The connection exists, so the client can resume the Hit on it. Repeated calls have no effect.
    pub(super) fn on_connected(&mut self, now: Moment) {
        if let Direct::Connecting { resume_at, .. } = &mut self.direct {
            resume_at.get_or_insert(now);
        }
    }

    /// The client has sent OPEN on the new connection, and repeats it after an interval.
    pub(super) fn on_resume_sent(&mut self, now: Moment, config: &Config) {
        if let Direct::Connecting { resume_at, .. } = &mut self.direct {
            *resume_at = Some(now + config.interval);
        }
    }

    /// The client cannot connect to the slot's socket at all.
    pub(super) const fn on_impossible(&mut self) {
        self.direct = Direct::Unused;
    }

    /// The connection is broken, or the slot does not answer on it. Returns whether the slot may have switched to it.
    pub(super) fn on_failed(&mut self, now: Moment, silence_max: Duration) -> bool {
        let was_connected = !matches!(self.direct, Direct::Connecting { resume_at: None, .. });
        self.failures = (self.failures + 1).min(DIRECT_FAILURES_MAX);
        self.direct = Direct::Paused {
            until: now + silence_max * self.failures,
        };
        was_connected
    }

    /// The broker reports the Hit's end, but the slot's last bytes may still be on their way on this route.
    pub(super) fn on_end_reported(&mut self, now: Moment, closed: Closed) {
        self.reported_end.get_or_insert((closed, now + LAST_BYTES_WITHIN));
    }

    /// Returns the reported end once the wait for the last bytes is over, or the connection is lost.
    pub(super) fn take_due_end(&mut self, now: Moment) -> Option<Closed> {
        let is_up = self.is_up();
        let (closed, _) = self.reported_end.take_if(|(_, until)| *until <= now || !is_up)?;
        Some(closed)
    }
}
