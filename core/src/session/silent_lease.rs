//! What a client remembers about a worker that has its Hit, but is suspended or hung (rule N6).

use crate::protocol::message::Placement;
use crate::protocol::{Moment, WorkerId};

/// A lease whose worker is silent, according to its broker.
#[derive(Debug)]
pub(super) struct SilentLease {
    pub(super) host: String,
    pub(super) worker: WorkerId,
    /// When the client first asked for it.
    pub(super) since: Moment,
}

/// The silent worker that the client is waiting for, if any.
///
/// The client's deadline and its error message depend on this, so it lasts until the slot answers or ends, or until a
/// broker offers something else. Refusals from other hosts do not clear it. Otherwise a client without a request, which
/// tries the other hosts every interval and then returns, would restart its `--timeout` each time and wait forever.
#[derive(Debug, Default)]
pub(super) struct SilentWorker {
    lease: Option<SilentLease>,
}

impl SilentWorker {
    pub(super) const fn lease(&self) -> Option<&SilentLease> {
        self.lease.as_ref()
    }

    /// The broker of `host` has answered. The client has been asking it since `asked_at`.
    pub(super) fn on_placement(&mut self, placement: &Placement, host: &str, asked_at: Moment) {
        let known = self.lease.take();
        self.lease = match placement.silent_slot {
            Some(slot) => Some(SilentLease {
                host: host.to_owned(),
                worker: slot.worker,
                since: known.map_or(asked_at, |known| known.since),
            }),
            None => known.filter(|known| known.host != host && placement.refusal.is_some()),
        };
    }

    /// The slot has sent OPENED, DATA or WORKING for this client, or has ended before the Hit began.
    pub(super) fn on_slot_news(&mut self) {
        self.lease = None;
    }
}
