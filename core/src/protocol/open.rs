//! OPEN, with which a client asks for a slot, a broker leases one, and a client resumes its Hit.
//!
//! Its fields are grouped by their subject and by who may write them. `broker/vetting.rs` enforces that for each field,
//! and `wire.rs` assigns the numbers.

mod wire;

use std::time::Duration;

use minicbor::{Decode, Encode};

use super::hit::Packet;
use super::ids::{Attach, Attempt, DirId, HitKey, Term, TraceId};
use super::time::Moment;

/// OPEN: asks for a slot, and may carry the start of the first request. The broker forwards it, and any repeats, to the
/// slot.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct Open {
    /// Key of the Hit, chosen by the client.
    pub hit: HitKey,
    /// The client's attach number. The client that opens the Hit starts with 1, and increases it each time it starts
    /// over or leaves a host (rules O3 and N1).
    pub attach: Attach,
    /// Counts how often this client has sent OPEN.
    pub attempt: Attempt,
    /// Resume the Hit instead of starting it, because a slot has served it before. A slot that is not serving the Hit
    /// declines. If `age_ms` is set but `dir` is not, no slot has answered yet, and the flag only forbids a broker that
    /// does not know the Hit to lease a slot (rule N6).
    pub resume: bool,
    /// An earlier OPEN with this attach number may have been given a slot, so this one must not get another (rule E1).
    pub is_repeat: bool,
    /// Runtime directory in the client's first OPENED (rule O5).
    pub dir: DirId,
    /// Milliseconds since the client's first OPEN for this Hit.
    pub age_ms: u32,
    /// Bytes of the first request; may be empty.
    pub packet: Packet,
    /// To a slot's own socket: the client still accepts, in order, the bytes that are in flight through the brokers.
    pub takes_late: bool,
    /// How the slot is to serve the Hit.
    pub terms: Terms,
    /// Whom the Hit is for.
    pub caller: CallerInfo,
    /// Where the client runs.
    pub source: Source,
    /// How the client looks for a slot.
    pub search: Search,
    /// What the broker tells the slot.
    pub grant: Grant,
}

/// How the slot is to serve a Hit. Any client may choose these.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
#[expect(clippy::struct_excessive_bools, reason = "independent choices")]
pub struct Terms {
    /// The pool.
    pub pool: String,
    /// The Hit ends if its client is silent for this many milliseconds.
    pub ttl_ms: u32,
    /// The timeout for each request in milliseconds, measured from its start, or 0 for none.
    pub timeout_ms: u32,
    /// The client holds the Hit for other clients (`--hold`). The Hit ends when the holder's process ends.
    pub hold: bool,
    /// The client is a listener, which asks for a caller on its socket. The slot then also sends OPENED directly to
    /// [`Source::process`], which passes the caller's connection to the slot.
    pub is_socket_caller: bool,
    /// The first request starts before its first byte, because its server speaks first.
    pub server_speaks_first: bool,
    /// The client keeps the beginning of its requests. If no server takes them, it can start over in another slot (rule
    /// O3).
    pub starts_over: bool,
    /// The slot must start none of this client's requests after one of them has failed (rule S6).
    pub fails_fast: bool,
    /// The client is a listener that lets its callers choose the pool, so a private pool must not serve it. Those
    /// callers may be users whom the private pool's own socket keeps out.
    pub needs_public_pool: bool,
}

/// Describes a Hit's caller for logs and `zhit ping`. A listener also sends this with a connection that it passes.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct CallerInfo {
    /// The caller's name for the Hit. May be empty.
    pub label: String,
    /// The caller's trace, for the access log and crash reports.
    pub trace: TraceId,
    /// From a listener: identifies its TCP client, such as `web1 at 10.0.0.5`, who cannot choose this. Empty for other
    /// callers.
    pub origin: String,
    /// How long the caller has waited for a slot, in milliseconds. This also decides its place in the queue, even after
    /// a new broker has taken over, so the broker resets it for a guest.
    pub waited_ms: u32,
}

/// Where the client runs. The broker corrects what the sender may not claim, so the slot can rely on these.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct Source {
    /// Name of the client's host, if the broker is on another one. Clients of different hosts take turns in the queue.
    /// If the sender's key does not allow this name, the broker replaces it with the name of the key's owner.
    pub host: String,
    /// The Hit ends with this process, if it runs on the slot's host.
    pub process: Option<ProcessIdentity>,
    /// The listener's random number if the caller can accept an offer, and 0 otherwise. The slot then offers itself to
    /// this listener, and the broker may let the listener keep a backlog (rule O7).
    pub listener: u64,
}

/// How the client looks for a slot. Only brokers read this.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
#[expect(clippy::struct_excessive_bools, reason = "independent choices")]
pub struct Search {
    /// Whether to wait in the queue if no slot is idle. Without this flag, the broker refuses the OPEN instead.
    pub queue: bool,
    /// The broker may take the client out of the queue when another host has idle slots.
    pub moves: bool,
    /// The client does not know which hosts have idle slots. Instead of leasing a slot, the broker may refuse the OPEN
    /// and name other hosts.
    pub spreads: bool,
    /// The client has been in the queue of a broker or a listener, so [`CallerInfo::waited_ms`] counts as a wait.
    pub was_queued: bool,
    /// How many more milliseconds the client can spare for a healthy slot: the rest of its `--wait`, less the time that
    /// it needs to get a failing one (rule Q6). `u32::MAX` if it has no limit. Every client sets it. Unlike a total,
    /// this stays true when the broker resets a guest's `waited_ms`.
    pub spare_ms: Option<u32>,
    /// The user chose this host with `--on`, so the host serves the Hit even while it is drained (rule Q5). The broker
    /// clears this flag if the client is not an operator.
    pub is_pinned: bool,
    /// The name of the host that the client wants to reach, in case another host has taken over its address. Empty
    /// means any host.
    pub wanted_host: String,
    /// The cluster in the client's layout, if the broker is on another host, and otherwise empty.
    pub cluster: String,
}

/// What the broker tells the slot about a lease. The broker discards whatever a client sends here.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct Grant {
    /// The broker's term (rule L17).
    pub term: Term,
    /// The layout's name for the guest that opened the Hit from another host, or empty if there is none. The slot
    /// reports it to the next broker.
    pub owner: String,
    /// The slot must decline this lease if it cannot start its program (rule Q4). Otherwise the request fails.
    pub needs_program: bool,
    /// How many times the broker has asked the slot again, because this lease was unanswered (rule E5).
    pub reminders: u32,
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
    /// Why a private pool refuses a client that [needs a public one](Terms::needs_public_pool).
    pub fn private_pool_refusal(&self) -> String {
        let pool = &self.terms.pool;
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
        self.may_start_hit() && self.age_ms == 0 && !self.search.was_queued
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

    /// A variation of this OPEN.
    #[cfg(test)]
    pub(crate) fn with(mut self, change: impl FnOnce(&mut Self)) -> Self {
        change(&mut self);
        self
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

#[cfg(test)]
mod tests;
