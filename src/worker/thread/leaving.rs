//! Clients of ended Hits that still read their last replies.

use std::time::Duration;

use tracing::warn;

use crate::net::Poll;
use crate::protocol::{Moment, SlotId};
use crate::sockets::Leaving;
use crate::worker::passed;

/// How many there may be. Each holds up to some hundred kilobytes.
const LEAVING_MAX: usize = 16;

/// A client that has got everything does not wake the slot for this long. The next client usually does that before.
const QUIET_FOR: Duration = Duration::from_millis(5);

#[derive(Default)]
pub(super) struct LeavingClients(Vec<Leaving>);

impl LeavingClients {
    /// Keeps a connection until its client has read everything. If there are too many, this closes the connection with the longest
    /// silence.
    pub(super) fn keep(&mut self, slot: SlotId, leaving: Leaving) {
        self.0.push(leaving);
        let all = self.0.iter().enumerate();
        let slowest = all.min_by_key(|(_, leaving)| leaving.silent_since());
        if self.0.len() > LEAVING_MAX
            && let Some((at, _)) = slowest
        {
            warn!(%slot, "more than {LEAVING_MAX} clients still read their last replies; disconnecting the slowest");
            self.0.swap_remove(at);
        }
    }

    /// Writes and reads what is possible, and closes the connections that are finished.
    pub(super) fn turn(&mut self, now: Moment) {
        self.0.retain_mut(|leaving| !leaving.turn(now));
    }

    pub(super) const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn next_deadline(&self, now: Moment) -> Option<Moment> {
        let due = |leaving| quiet_until(leaving, now).or_else(|| leaving.next_deadline());
        self.0.iter().filter_map(due).min()
    }

    pub(super) fn wait_for<'a>(&'a self, now: Moment, poll: &mut Poll<'a>) {
        for leaving in self.0.iter().filter(|leaving| quiet_until(leaving, now).is_none()) {
            poll.fd(leaving, passed::interest(leaving.interests()));
        }
    }
}

/// Until when this client does not wake the slot; `None`: it does.
fn quiet_until(leaving: &Leaving, now: Moment) -> Option<Moment> {
    Some(leaving.silent_since() + QUIET_FOR).filter(|until| now < *until && !leaving.is_unread())
}
