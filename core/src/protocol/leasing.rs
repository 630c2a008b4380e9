//! Messages with which a client obtains a slot.

use std::time::Duration;

use minicbor::{Decode, Encode};

use super::fields::{self, wire_enum};
use super::hit::Packet;
use super::ids::{Attach, Attempt, DirId, HitKey, SlotId, Term, TraceId};
use super::limits::{HINTS_MAX, LABEL_BYTES_MAX, NAME_BYTES_MAX, ORIGIN_BYTES_MAX, POOLS_COUNTED_MAX};
use super::ping::{PoolTotals, Usage};
use super::time::Moment;

/// OPEN: asks for a slot, and may carry the start of the first request. The broker forwards it, and any repeats, to the
/// slot.
#[derive(Clone, Debug, PartialEq, Eq, Default, Encode, Decode)]
#[expect(clippy::struct_excessive_bools, reason = "flags of the wire, each by itself")]
pub struct Open {
    /// Key of the Hit, chosen by the client.
    #[cbor(skip)]
    pub hit: HitKey,
    /// The client's attach number. The client that opens the Hit starts with 1, and increases it each time it starts
    /// over or leaves a host (rules O3 and N1).
    #[cbor(skip)]
    pub attach: Attach,
    /// Counts how often this client has sent OPEN.
    #[cbor(skip)]
    pub attempt: Attempt,
    /// Whether to wait in the queue if no slot is idle. Without this flag, the broker refuses the OPEN instead.
    #[n(0)]
    pub queue: bool,
    /// The broker may take the client out of the queue when another host has idle slots.
    #[n(1)]
    pub moves: bool,
    /// Resume the Hit instead of starting it, because a slot has served it before. A slot that is not serving the Hit
    /// declines. If `age_ms` is set but `dir` is not, no slot has answered yet, and the flag only forbids a broker that
    /// does not know the Hit to lease a slot (rule N6).
    #[n(3)]
    pub resume: bool,
    /// A client sends the term from its last OPENED. The broker replaces it with its own term (rule L17).
    #[n(4)]
    pub term: Term,
    /// Runtime directory in the client's first OPENED (rule O5).
    #[n(5)]
    pub dir: DirId,
    /// Milliseconds since the client's first OPEN for this Hit.
    #[n(6)]
    pub age_ms: u32,
    /// How long the client has waited for a slot, in milliseconds. This decides its place in the queue, even after a
    /// new broker has taken over.
    #[n(7)]
    pub waited_ms: u32,
    /// The Hit ends if its client is silent for this many milliseconds.
    #[n(8)]
    pub ttl_ms: u32,
    /// The timeout for each request in milliseconds, measured from its start, or 0 for none.
    #[n(9)]
    pub timeout_ms: u32,
    /// The client holds the Hit for other clients (`--hold`). The Hit ends when the holder's process ends.
    #[n(10)]
    pub hold: bool,
    /// The client is a listener, which asks for a caller on its socket. The slot then also sends OPENED directly to
    /// `process`, which passes the caller's connection to the slot.
    #[n(11)]
    pub is_socket_caller: bool,
    /// The Hit ends with this process, if it runs on the slot's host.
    #[cbor(n(12), decode_with = "fields::optional")]
    pub process: Option<ProcessIdentity>,
    /// The pool.
    #[cbor(n(13), decode_with = "fields::name")]
    pub pool: String,
    /// Bytes of the first request; may be empty.
    #[n(14)]
    pub packet: Packet,
    /// Set by the broker to the layout's name for the guest that opened the Hit from another host, or empty if there is
    /// none. The slot reports it to the next broker.
    #[cbor(n(15), decode_with = "fields::text::<NAME_BYTES_MAX, _>")]
    pub owner: String,
    /// To a slot's own socket: the client still accepts, in order, the bytes that are in flight through the brokers.
    #[cbor(n(16), skip_if = "fields::is_default")]
    pub takes_late: bool,
    /// The first request starts before its first byte, because its server speaks first.
    #[cbor(n(17), skip_if = "fields::is_default")]
    pub server_speaks_first: bool,
    /// The client does not know which hosts have idle slots. Instead of leasing a slot, the broker may refuse the OPEN
    /// and name other hosts.
    #[cbor(n(18), skip_if = "fields::is_default")]
    pub spreads: bool,
    /// Name of the client's host, if the broker is on another one. Clients of different hosts take turns in the queue.
    /// If the sender's key does not allow this name, the broker replaces it with the name of the key's owner.
    #[cbor(
        n(19),
        skip_if = "fields::is_default",
        decode_with = "fields::text::<NAME_BYTES_MAX, _>"
    )]
    pub host: String,
    /// The client's name for the Hit, which `zhit ping` shows. May be empty.
    #[cbor(
        n(20),
        skip_if = "fields::is_default",
        decode_with = "fields::text::<LABEL_BYTES_MAX, _>"
    )]
    pub label: String,
    /// The name of the host that the client wants to reach, in case another host has taken over its address. Empty
    /// means any host.
    #[cbor(
        n(21),
        skip_if = "fields::is_default",
        decode_with = "fields::text::<NAME_BYTES_MAX, _>"
    )]
    pub wanted_host: String,
    /// The client keeps the beginning of its requests. If no server takes them, it can start over in another slot (rule
    /// O3).
    #[cbor(n(22), skip_if = "fields::is_default")]
    pub starts_over: bool,
    /// From a listener: identifies its TCP client, such as `web1 at 10.0.0.5`. The client cannot choose this. Empty for
    /// other clients.
    #[cbor(
        n(23),
        skip_if = "fields::is_default",
        decode_with = "fields::text::<ORIGIN_BYTES_MAX, _>"
    )]
    pub origin: String,
    /// The listener's random number if the caller can accept an offer, and 0 otherwise. The slot then offers itself to
    /// this listener, and the broker may let the listener keep a backlog (rule O7).
    #[cbor(n(24), skip_if = "fields::is_default")]
    pub listener: u64,
    /// The client has been in the queue of a broker or a listener, so `waited_ms` counts as a wait.
    #[cbor(n(25), skip_if = "fields::is_default")]
    pub was_queued: bool,
    /// The caller's trace, for the access log and crash reports.
    #[cbor(n(26), skip_if = "fields::is_default")]
    pub trace: TraceId,
    /// From the broker: the slot must decline this lease if it cannot start its program (rule Q4). Otherwise the
    /// request fails.
    #[cbor(n(27), skip_if = "fields::is_default")]
    pub needs_program: bool,
    /// The user chose this host with `--on`, so the host serves the Hit even while it is drained (rule Q5). The broker
    /// clears this flag if the client is not an operator.
    #[cbor(n(28), skip_if = "fields::is_default")]
    pub is_pinned: bool,
    /// The cluster in the client's layout, if the broker is on another host, and otherwise empty.
    #[cbor(
        n(29),
        skip_if = "fields::is_default",
        decode_with = "fields::text::<NAME_BYTES_MAX, _>"
    )]
    pub cluster: String,
    /// How many more milliseconds the client can spare for a healthy slot: the rest of its `--wait`, less the time that
    /// it needs to get a failing one (rule Q6). `u32::MAX` if it has no limit. Every client sets it. Unlike a total,
    /// this stays true when the broker resets a guest's `waited_ms`.
    #[n(30)]
    pub spare_ms: Option<u32>,
    /// An earlier OPEN with this attach number may have been given a slot, so this one must not get another (rule E1).
    #[cbor(n(31), skip_if = "fields::is_default")]
    pub is_repeat: bool,
    /// Set by the broker: how many times it has asked the slot again, because this lease was unanswered (rule E5).
    #[cbor(n(32), skip_if = "fields::is_default")]
    pub reminders: u32,
    /// The slot must start none of this client's requests after one of them has failed (rule S6).
    #[cbor(n(33), skip_if = "fields::is_default")]
    pub fails_fast: bool,
    /// The client is a listener that lets its callers choose the pool, so a private pool must not serve it. Those
    /// callers may be users whom the private pool's own socket keeps out.
    #[cbor(n(34), skip_if = "fields::is_default")]
    pub needs_public_pool: bool,
}

/// How an OPEN relates to the earlier ones of its Hit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OpenKind {
    /// The client has no other OPEN outstanding. It may have been refused before, or have started over.
    First,
    /// The client is still waiting for a slot, which an earlier OPEN may have been given.
    Repeat,
    /// A repeat after so long without a slot's answer that a new broker may have no record of the lease. Only a broker
    /// that knows the Hit may [let it start](Open::allow_start) (rule N6).
    UnansweredRepeat,
    /// A slot has served the Hit, so it may continue but must not start again.
    Resume,
}

impl Open {
    /// Why a private pool refuses a client that [needs a public one](Self::needs_public_pool).
    pub fn private_pool_refusal(&self) -> String {
        let pool = &self.pool;
        format!(
            "cannot use pool {pool}: it is private; connect to its own socket, or start this listener with --pool {pool}"
        )
    }

    /// How this OPEN relates to the earlier ones of its Hit. This is meaningful only before the broker rewrites the
    /// OPEN for a slot, for example with [`forbid_start`](Self::forbid_start).
    pub fn kind(&self) -> OpenKind {
        if self.resume {
            if self.age_ms > 0 && self.dir == DirId::default() {
                OpenKind::UnansweredRepeat
            } else {
                OpenKind::Resume
            }
        } else if self.is_repeat || self.age_ms > 0 {
            OpenKind::Repeat
        } else {
            OpenKind::First
        }
    }

    /// Whether a slot that is not serving the Hit may start it. True for [`OpenKind::First`] and [`OpenKind::Repeat`].
    pub const fn may_start_hit(&self) -> bool {
        !self.resume
    }

    /// Whether this counts as the original OPEN, which may carry the first request (rule N4). Unlike
    /// [`OpenKind::First`], this excludes a client that has started over, and it ignores the flags.
    pub fn is_original(&self) -> bool {
        self.age_ms == 0 && self.attach == Attach::FIRST
    }

    /// Whether the client has only just begun to ask for a slot. Unlike [`OpenKind::First`], this excludes a client
    /// that has been in a queue, and includes a repeat within the first millisecond.
    pub const fn is_new_arrival(&self) -> bool {
        self.may_start_hit() && self.age_ms == 0 && !self.was_queued
    }

    /// Whether a slot opened the Hit under a runtime directory other than `dir` (rule O5).
    pub fn is_from_other_dir(&self, dir: DirId) -> bool {
        self.dir != DirId::default() && self.dir != dir
    }

    /// When the client sent its first OPEN, assuming that this one was not delayed.
    pub fn first_sent_at(&self, now: Moment) -> Moment {
        now.before(Duration::from_millis(self.age_ms.into()))
    }

    /// Turns an [`OpenKind::UnansweredRepeat`] into an ordinary repeat, once the broker has found the Hit (rule N6).
    pub const fn allow_start(&mut self) {
        self.resume = false;
    }

    /// Keeps the slot from starting the Hit, because it may have served it already.
    pub const fn forbid_start(&mut self) {
        self.resume = true;
    }
}

/// Identifies a process even if its pid is reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub struct ProcessIdentity {
    /// Process id.
    #[n(0)]
    pub pid: u32,
    /// Inode of the PID namespace in which the process has this id.
    #[n(1)]
    pub namespace: u32,
    /// The process's start time, in clock ticks since boot.
    #[n(2)]
    pub start_ticks: u64,
}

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
    /// Like [`Open::wanted_host`].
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
    /// [`Open::reminders`] of the OPEN that this message answers. `None` if the slot will never accept a lease again.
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
        /// The slot cannot start its program, and the lease [needs one](Open::needs_program).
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

#[cfg(test)]
mod tests;
