//! How a Hit ended, from the client's point of view.

use std::time::Duration;

use crate::protocol::message::{ClosedReason, RefusalReason, Stall};

/// How a Hit ended, from the client's point of view.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// All requests were answered.
    Done,
    /// All requests were answered, but the program then failed or was stopped, as this note explains (rule H6).
    ProgramFailed(String),
    /// The client reached no broker, so nothing ran.
    NoBroker,
    /// The client got no slot in time, and nothing ran. Either a broker has confirmed this, or no broker had the
    /// request.
    NoSlot(NoSlot),
    /// The Hit was lost. [`Session::ledger`](super::Session::ledger) says which requests ran.
    Lost(Lost),
    /// The client gave up.
    Abandoned,
    /// The slot did not end a request at its deadline.
    Deadline,
}

/// Why a client has no slot.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub enum NoSlot {
    /// It was in the queue.
    Queued {
        /// Clients ahead of it.
        ahead: u32,
        /// Slots of the pool.
        slots: u32,
        /// Leased slots of the pool.
        busy: u32,
    },
    /// Another client was using the Hit.
    Occupied,
    /// The broker refused the OPEN.
    Refused(RefusalReason),
    /// No broker has given a reason.
    #[default]
    Unknown,
}

impl NoSlot {
    /// Whether no worker serves the pool.
    pub const fn is_without_worker(&self) -> bool {
        matches!(
            self,
            Self::Queued { slots: 0, .. } | Self::Refused(RefusalReason::NoWorker)
        )
    }

    /// Whether the broker has reached a limit. The client then asks again soon.
    pub(super) const fn is_limit_reached(&self) -> bool {
        matches!(self, Self::Refused(RefusalReason::QueueFull | RefusalReason::Limit))
    }

    /// Whether waiting is useless, because no broker or worker can offer a slot.
    pub(crate) const fn has_no_slots(&self) -> bool {
        self.is_without_worker() || matches!(self, Self::Refused(RefusalReason::Leaving | RefusalReason::Forbidden))
    }
}

/// Why a Hit was lost.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Lost {
    /// The slot or the broker ended it.
    Closed(ClosedReason, String),
    /// The listener's caller stalled after a missed deadline (rule D1).
    TooSlow(Stall),
    /// Slot and broker were silent for this long.
    Silence(Duration),
    /// The slot was silent for the ttl, and its broker refused to resume the Hit.
    Refused(RefusalReason),
    /// No broker confirmed whether a slot was leased for an OPEN.
    Unconfirmed,
    /// `--close` sent CLOSE but received no confirmation that the Hit ended.
    CloseUnconfirmed,
    /// The client has all its replies, but never learned how the program ended (rule H6). The Hit ended for this
    /// reason, or its slot went silent.
    ExitUnknown(Option<ClosedReason>),
    /// The slot broke the protocol.
    Violation(String),
    /// The host belongs to another cluster, as this text explains.
    OtherCluster(String),
    /// The client may only use the direct route, and the slot's socket did not answer for this long. `None` means that
    /// the slot has no socket that this client can reach.
    NoDirect(Option<Duration>),
}

/// The results of the requests. Those after `maybe` never ran.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ledger {
    /// The first request of this client.
    pub first: u64,
    /// Requests from `first` to this one have complete replies.
    pub answered: u64,
    /// Requests after `answered` and up to this one may have run.
    pub maybe: u64,
    /// Whether the slot confirmed `maybe`, in which case those requests did run.
    pub exact: bool,
}
