//! Remembers when a fleet that can shrink must next look for idle positions. Pure.

use crate::protocol::Moment;

/// The deadline for putting idle positions to sleep.
///
/// While the fleet may shrink and any position is awake, a check is due at some time. The worker relies on that,
/// because without Hits only a deadline makes it call the fleet. The time is not derived from the positions, because
/// one that must stay awake past its time would keep it in the past. If a wake did not schedule a check, a server whose
/// caller has left before it started would run until some other Hit came along.
#[derive(Debug, Default)]
pub(super) struct IdleCheck {
    due_at: Option<Moment>,
}

impl IdleCheck {
    pub(super) const fn due_at(&self) -> Option<Moment> {
        self.due_at
    }

    /// A position has woken, a reload has started the canary, or a version that may shrink has begun to start in the
    /// regular positions.
    pub(super) const fn on_servers_starting(&mut self, now: Moment) {
        self.due_at = Some(now);
    }

    /// The check was due, and has run. `next` is when a position may next be ready to sleep, or `None` if all are
    /// asleep.
    pub(super) const fn on_checked(&mut self, next: Option<Moment>) {
        self.due_at = next;
    }

    /// The latest version keeps all positions awake, or no server is wanted any more.
    pub(super) const fn on_shrinking_ended(&mut self) {
        self.due_at = None;
    }
}
