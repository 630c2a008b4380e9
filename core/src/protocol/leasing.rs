//! The answers to OPEN, and the other messages with which a client obtains a slot.

use minicbor::{Decode, Encode};

use super::fields::{self, wire_enum};
use super::ids::{Attempt, HitKey, SlotId};
use super::limits::{HINTS_MAX, POOLS_COUNTED_MAX};
use super::ping::{PoolTotals, Usage};

/// PLACEMENT: answers OPEN. If neither `refusal` nor `ahead` is set, the OPEN was given a slot, which sends OPENED
/// itself.
#[derive(Clone, Debug, PartialEq, Eq, Default, Encode, Decode)]
pub struct Placement {
    /// Key of the Hit.
    #[cbor(skip)]
    pub hit: HitKey,
    /// The attempt that this message answers.
    #[cbor(skip)]
    pub attempt: Attempt,
    /// Why the broker refused this attempt. It will not lease a slot for it later.
    #[n(0)]
    pub refusal: Option<RefusalReason>,
    /// How many clients are ahead in the queue.
    #[n(1)]
    pub ahead: Option<u32>,
    /// Slots of the pool on this host.
    #[n(2)]
    pub slots: u32,
    /// How many of these slots are leased.
    #[n(3)]
    pub busy: u32,
    /// Hosts with idle slots of the pool, the best one first.
    #[cbor(n(4), decode_with = "fields::list::<HINTS_MAX, _, _>")]
    pub hints: Vec<Hint>,
    /// A human-readable reason, if the host is drained or the servers of all the pool's workers have failed.
    #[cbor(n(5), with = "fields::note", skip_if = "fields::is_default")]
    pub trouble: String,
    /// To a listener: only its callers are waiting for this pool, and no slot has room. It may keep a backlog until
    /// RECALL, for at most [`PERMIT_LIFETIME`](super::limits::PERMIT_LIFETIME) (rule O7).
    #[cbor(n(6), skip_if = "fields::is_default")]
    pub has_permit: bool,
    /// Set if none of the pool's servers is running on this host and a sleeping one is waking up.
    #[cbor(n(7), skip_if = "fields::is_default")]
    pub is_waking: bool,
    /// The Hit's slot, if its worker has stopped sending heartbeats (rule N6). The broker also sends such a PLACEMENT
    /// in response to ATTACH and to a holder's KEEPALIVE.
    #[n(8)]
    pub silent_slot: Option<SlotId>,
    /// With a refusal: how far back the broker would know of a lease for this Hit (rule E2). `None` if the client
    /// needs no proof, or the broker has not looked up the Hit.
    #[n(9)]
    pub records: Option<Records>,
    /// To a queued client: whether servers are waking on this host, or will if the queue needs them (rule Q7). Unlike
    /// `is_waking`, this is also set beside a running server. `None` if the client is not queued.
    #[n(10)]
    pub wakes_servers: Option<bool>,
}

/// What a broker's refusal rests on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub enum Records {
    /// The broker has held the Hit from its first OPEN until now.
    #[n(0)]
    Whole,
    /// The broker has no record of a lease. It has lost none for this many milliseconds, except those that expired
    /// under rule O4.
    #[n(1)]
    ReachBack(#[n(0)] u32),
    /// The client has reached the wrong host, which knows nothing about the one that had its address before.
    #[n(2)]
    OfOtherHost,
}

wire_enum! {
    /// Why a broker refuses an OPEN.
    pub enum RefusalReason {
        /// All slots of the pool are leased.
        Busy = 1,
        /// No worker on this host serves the pool.
        NoWorker = 2,
        /// The broker is about to exit.
        Leaving = 3,
        /// The queue is full.
        QueueFull = 4,
        /// The client's key may not use this pool.
        Forbidden = 5,
        /// The client's key has reached its limit of Hits on this host.
        Limit = 6,
        /// The client has sent WITHDRAW, or has repeated an OPEN that the broker does not hold (rule E1).
        Withdrawn = 7,
    }
}

impl RefusalReason {
    /// The reason, for the steps that `-v` shows.
    pub const fn describe(self) -> &'static str {
        match self {
            Self::Busy => "no slot is available",
            Self::NoWorker => "no worker serves the pool",
            Self::Leaving => "the broker is exiting",
            Self::QueueFull => "the queue is full",
            Self::Forbidden => "the key may not use the pool",
            Self::Limit => "the key has reached its limit of Hits",
            Self::Withdrawn => "the Hit is no longer in the queue",
        }
    }
}

/// A host with idle slots.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Hint {
    /// Name of the host.
    #[cbor(n(0), decode_with = "fields::name")]
    pub host: String,
    /// Number of idle slots.
    #[n(1)]
    pub idle: u32,
}

/// WITHDRAW: cancels an OPEN.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Withdraw {
    /// Key of the Hit.
    pub hit: HitKey,
    /// The newest attempt.
    pub attempt: Attempt,
    /// The first OPEN carried a request, so the confirmation must describe the broker's [`Records`].
    pub needs_proof: bool,
    /// Like [`Search::wanted_host`](super::open::Search::wanted_host).
    pub wanted_host: String,
}

/// The client got no slot and will not ask another host. It reports this once, and the broker only counts it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TurnedAway {
    /// Key of the Hit.
    pub hit: HitKey,
    /// The newest attempt.
    pub attempt: Attempt,
    /// The pool that had no slot.
    pub pool: String,
}

/// BACKLOG: the callers that are waiting in a listener (rule O7). The broker only counts them.
#[derive(Clone, Debug, PartialEq, Eq, Default, Encode, Decode)]
pub struct BacklogReport {
    /// The waiting callers, and the slots that are currently serving the listener.
    #[n(0)]
    pub usage: Usage,
    /// The waits that have ended since the last report.
    #[cbor(n(1), decode_with = "fields::list::<POOLS_COUNTED_MAX, _, _>")]
    pub waits: Vec<PoolTotals>,
    /// The pools whose callers are waiting for a slot, rather than because of a limit in the listener.
    #[cbor(n(2), decode_with = "fields::list::<POOLS_COUNTED_MAX, _, _>")]
    pub full: Vec<String>,
    /// The number of the listener, as in OPEN.
    #[cbor(n(3), skip_if = "fields::is_default")]
    pub listener: u64,
}

/// RECALL: the listener must send all of its callers for this pool to the broker, and then echo this message.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Recall {
    /// The pool.
    #[cbor(n(0), decode_with = "fields::name")]
    pub pool: String,
}

/// DECLINED: the slot refuses a lease.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Declined {
    /// Key of the Hit.
    #[cbor(skip)]
    pub hit: HitKey,
    /// The attempt that this message answers.
    #[cbor(skip)]
    pub attempt: Attempt,
    /// The reason.
    #[n(0)]
    pub reason: DeclineReason,
    /// The Hit that the slot is serving instead.
    #[n(1)]
    pub serving: Option<HitKey>,
    /// The [reminders](super::open::Grant::reminders) of the OPEN that this message answers. `None` if the slot will
    /// never accept a lease again.
    #[n(2)]
    pub reminders: Option<u32>,
}

wire_enum! {
    /// Why a slot refuses a lease.
    pub enum DeclineReason {
        /// It serves another Hit.
        Busy = 1,
        /// The slot is about to leave.
        Draining = 2,
        /// The slot has served the Hit, and the Hit has ended.
        Ended = 3,
        /// The client wants to resume a Hit that this slot does not know.
        Unknown = 4,
        /// The lease is from an earlier broker (rule L17).
        StaleTerm = 5,
        /// The slot cannot start its program, and the lease [needs one](super::open::Grant::needs_program).
        NoProgram = 6,
    }
}

impl DeclineReason {
    /// The reason, for the steps that `-v` shows.
    pub const fn describe(self) -> &'static str {
        match self {
            Self::Busy => "it serves another Hit",
            Self::Draining => "it accepts no Hits at the moment",
            Self::Ended => "the Hit has already ended",
            Self::Unknown => "it does not know the Hit",
            Self::StaleTerm => "an earlier broker granted it",
            Self::NoProgram => "it cannot start its program",
        }
    }
}

/// RELEASED: the broker has recorded the end of the Hit. The slot stops repeating CLOSED.
///
/// From a slot to a listener: the Hit ended cleanly.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Released {
    /// Key of the Hit.
    #[cbor(skip)]
    pub hit: HitKey,
}
