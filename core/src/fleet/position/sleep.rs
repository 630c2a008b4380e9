//! How a position falls asleep, and what `demand.rs` needs to know about its servers to decide when. Pure.

use std::time::Duration;

use super::{Position, State};
use crate::fleet::{Action, ServerId};
use crate::protocol::Moment;

impl Position {
    /// Whether the position is asleep. Its last server may still be exiting.
    pub const fn is_asleep(&self) -> bool {
        self.wakefulness.is_asleep()
    }

    /// How long the last start took.
    pub const fn start_time(&self) -> Duration {
        self.start_time
    }

    /// Whether the position has no servers left and no Hit needs one.
    pub(in crate::fleet) fn is_unused(&self) -> bool {
        !self.wakefulness.is_wanted() && self.servers.is_empty()
    }

    /// Shuts the position's servers down cleanly.
    pub(in crate::fleet) fn sleep(&mut self, now: Moment, out: &mut Vec<Action>) {
        self.wakefulness.on_fell_asleep();
        self.record.on_asleep(self.newest);
        self.replace_older(now, ServerId::MAX, out);
    }

    /// Whether the position is still waiting for its newest server to work.
    fn awaits_server(&self) -> bool {
        let newest = self.servers.get(&self.newest);
        newest.is_some_and(|server| matches!(server.state, State::Waiting { .. } | State::Starting))
    }

    /// Whether none of its servers has a Hit or a broadcast.
    pub(in crate::fleet) fn is_unclaimed(&self) -> bool {
        (self.servers.values()).all(|server| server.open == 0 && server.broadcasts == 0)
    }

    /// Whether a server is ready for Hits and nothing else is going on.
    pub(in crate::fleet) fn is_idle(&self) -> bool {
        let current = self.current().and_then(|id| self.servers.get(&id));
        current.is_some_and(|server| server.unended == 0) && self.is_unclaimed() && !self.awaits_server()
    }

    /// Whether there is no server for new Hits because the last one failed too soon.
    pub(in crate::fleet) fn is_failing(&self) -> bool {
        self.record.failures() > 0 && self.awaits_server() && self.current().is_none()
    }

    /// Whether a server takes Hits, or will do so after an ordinary replacement.
    pub(in crate::fleet) fn runs(&self) -> bool {
        let is_in_order =
            self.wakefulness.is_wanted() && !self.wakefulness.is_waking() && !self.is_failing() && !self.has_hung();
        is_in_order || self.current().is_some()
    }

    /// How many concurrent Hits the position can handle without a wake, including those that old servers are finishing.
    pub(in crate::fleet) fn hits_without_waking(&self) -> u32 {
        let current = self.current();
        let old = self.servers.iter().filter(|(id, _)| Some(**id) != current);
        let finishing: u32 = old.map(|(_, server)| server.open).sum();
        finishing + if self.runs() { self.policy.slots } else { 0 }
    }
}
