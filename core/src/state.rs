//! The contents of the state files, as the machines write and read them.

use std::time::Duration;

use crate::protocol::ids::BroadcastId;
use crate::protocol::message::{ClosedReason, LastHit};
use crate::protocol::{Attach, HitKey, Moment, WorkerInstance};

/// A lease. The broker records it before it sends the lease to the slot (rule L16).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeaseRecord {
    /// Key of the Hit.
    pub key: HitKey,
    /// The worker and its slot number. `None` if the lease was withdrawn because the slot never served it.
    pub slot: Option<(WorkerInstance, u32)>,
    /// Time of the lease.
    pub at: Moment,
    /// How long the client may be silent. The broker remembers the key for twice this long (rule O4).
    pub ttl: Duration,
}

/// A step of a Hit, which its slot records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// The slot has accepted a lease but has not answered the OPEN yet.
    Leased {
        /// Key of the Hit.
        key: HitKey,
        /// How long the client may be silent.
        ttl: Duration,
        /// Attach number of the client.
        attach: Attach,
    },
    /// Another client uses the Hit from now on (rule O8).
    Attached(Attach),
    /// The slot is about to start the handler of this request.
    Started(u64),
    /// The slot is about to lend the caller's connection. Until the loan ends, it does not know which requests start.
    Lent,
    /// The loan failed before the server received the connection, so no request has started.
    NotLent,
    /// The handler has completed the reply to this request.
    Answered(u64),
    /// Both the Hit and its handler have ended.
    Ended(ClosedReason),
}

/// The state of a slot, from its record.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SlotState {
    /// The slot's newest Hit.
    pub last: Option<LastHit>,
    /// Process group of that Hit's handler, and the start time of its leader.
    pub group: Option<(u32, u64)>,
}

impl SlotState {
    /// Whether the slot serves a Hit.
    pub fn serves(&self) -> bool {
        self.last.as_ref().is_some_and(|last| last.over.is_none())
    }
}

/// A broadcast as recorded in a worker's state file. If the worker has died, this is the only record (rule B2).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RanBroadcast {
    /// Id of the broadcast.
    pub id: BroadcastId,
    /// Whether it has finished.
    pub over: bool,
}

/// The content of a worker's state file.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct WorkerState {
    /// The worker.
    pub member: WorkerInstance,
    /// The worker's process id.
    pub pid: u32,
    /// Start time of that process, in clock ticks since boot.
    pub start_ticks: u64,
    /// Whether that process is running. If this cannot be determined, it counts as running.
    pub alive: bool,
    /// Whether the worker exited cleanly.
    pub left: bool,
    /// Whether the worker takes part in votes about a hung broker.
    pub votes: bool,
    /// Session of the worker and of its handlers.
    pub session: u32,
    /// Name of the pool.
    pub pool: String,
    /// The last broadcasts that the worker has started (rule B2), in order.
    pub broadcasts: Vec<RanBroadcast>,
    /// Process groups that serve no Hit (a broadcast's handler, servers and spare processes), with the start times of
    /// their leaders.
    pub groups: Vec<(u32, u64)>,
    /// The last incident with a broker that this worker has recorded.
    pub incident: String,
    /// Its slots, in order.
    pub slots: Vec<SlotState>,
}
