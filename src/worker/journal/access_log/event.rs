//! What the access log says about a Hit.

use std::sync::Arc;
use std::time::Duration;

use zhit_core::protocol::{HitId, Moment, SlotId, Status, TraceId};

/// A Hit and its client.
#[derive(Clone, Debug, Default)]
pub(in crate::worker) struct Client {
    /// Number 0: it has got none.
    pub(in crate::worker) slot: SlotId,
    pub(in crate::worker) hit: HitId,
    /// How long it has waited for the slot.
    pub(in crate::worker) waited: Duration,
    /// When the server was started; `None`: another process serves the Hit.
    pub(in crate::worker) server_since: Option<Moment>,
    pub(in crate::worker) label: String,
    pub(in crate::worker) trace: TraceId,
    /// The guest or host from which it comes; empty: from this host.
    pub(in crate::worker) origin: String,
    /// Its process; 0: unknown.
    pub(in crate::worker) pid: u32,
    pub(in crate::worker) process: Process,
}

/// A client's process.
#[derive(Clone, Debug, Default)]
pub(in crate::worker) struct Process {
    /// Its name, as ps(1) shows it; empty: unknown.
    pub(in crate::worker) program: Arc<str>,
    pub(in crate::worker) uid: Option<u32>,
}

/// A request that has ended.
#[derive(Debug, Default)]
pub(in crate::worker) struct Request {
    pub(in crate::worker) seq: u64,
    /// Bytes of the request, and of its reply.
    pub(in crate::worker) bytes: [u64; 2],
    pub(in crate::worker) took: Duration,
    /// `None`: the reply is lost.
    pub(in crate::worker) status: Option<Status>,
    /// Why it has failed, and the end of its stderr.
    pub(in crate::worker) note: String,
    pub(in crate::worker) stderr: String,
    /// Its method, and the error that this has raised, if the server has named them.
    pub(in crate::worker) method: String,
    pub(in crate::worker) raised: String,
}

/// What has happened.
#[derive(Debug)]
pub(in crate::worker) enum Event {
    Request(Request),
    /// The server has answered so many requests of which it has told only their number.
    Missing(u64),
    /// The Hit has ended without a request.
    Unused,
    /// The Hit has ended for this reason, and its client has not ended it. The number of the request that ran; 0: none, or unknown.
    Lost(u64, String),
    /// The client has stopped waiting for a slot.
    NoSlot,
}

impl Event {
    /// How many lines are missing without this entry.
    pub(super) const fn lines(&self) -> u64 {
        match self {
            Self::Missing(count) => *count,
            Self::Request(_) | Self::Unused | Self::Lost(..) | Self::NoSlot => 1,
        }
    }
}
