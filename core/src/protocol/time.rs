//! Points in time for pure modules. Their callers read the clock.

use std::fmt;
use std::ops::{Add, AddAssign};
use std::time::Duration;

use super::limits;

/// A point in time, in microseconds. Outside tests it counts from boot, including any time that the machine was
/// suspended (rule O5).
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Moment(u64);

impl Moment {
    /// The start of the count.
    pub const ZERO: Self = Self(0);

    /// The moment after this many microseconds.
    pub const fn from_micros(micros: u64) -> Self {
        Self(micros)
    }

    /// Microseconds since the start of the count.
    pub const fn as_micros(self) -> u64 {
        self.0
    }

    /// The moment `span` before this one, but not before [`ZERO`](Self::ZERO).
    #[must_use]
    pub fn before(self, span: Duration) -> Self {
        Self(self.0.saturating_sub(micros(span)))
    }

    /// The time from `earlier` to this moment; zero if `earlier` is later.
    pub const fn since(self, earlier: Self) -> Duration {
        Duration::from_micros(self.0.saturating_sub(earlier.0))
    }
}

/// Converts a duration to the milliseconds used in messages.
pub fn milliseconds(span: Duration) -> u32 {
    u32::try_from(span.as_millis()).unwrap_or(u32::MAX)
}

fn micros(span: Duration) -> u64 {
    u64::try_from(span.as_micros()).unwrap_or(u64::MAX)
}

impl Add<Duration> for Moment {
    type Output = Self;

    fn add(self, span: Duration) -> Self {
        Self(self.0.saturating_add(micros(span)))
    }
}

impl AddAssign<Duration> for Moment {
    fn add_assign(&mut self, span: Duration) {
        *self = *self + span;
    }
}

impl fmt::Debug for Moment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{:06}s", self.0 / 1_000_000, self.0 % 1_000_000)
    }
}

/// The earlier of two optional deadlines.
pub fn earliest(a: Option<Moment>, b: Option<Moment>) -> Option<Moment> {
    match (a, b) {
        (Some(a), Some(b)) => Some(a.min(b)),
        (one, None) | (None, one) => one,
    }
}

/// The settings that decide when silence indicates a problem. `patience` is at least `interval`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Timing {
    /// Period of heartbeats.
    pub interval: Duration,
    /// Heartbeats that may be missed; at least [`LIVENESS_MIN`](limits::LIVENESS_MIN).
    pub liveness: u32,
    /// How long silence is tolerated while work is outstanding.
    pub patience: Duration,
}

impl Timing {
    /// The time without a heartbeat after which a process counts as silent.
    pub fn silence_max(&self) -> Duration {
        self.interval * self.liveness
    }
}

impl Default for Timing {
    fn default() -> Self {
        Self {
            interval: limits::INTERVAL,
            liveness: limits::LIVENESS,
            patience: limits::PATIENCE,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spans_saturate_at_both_ends() {
        let early = Moment::from_micros(5);
        assert_eq!(early.since(Moment::from_micros(9)), Duration::ZERO);
        assert_eq!(
            Moment::from_micros(u64::MAX) + Duration::from_secs(1),
            Moment::from_micros(u64::MAX)
        );
        assert_eq!(earliest(Some(early), None), Some(early));
        assert_eq!(earliest(Some(early), Some(Moment::ZERO)), Some(Moment::ZERO));
    }
}
