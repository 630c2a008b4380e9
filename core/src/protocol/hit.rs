//! Messages between a client and its slot while the Hit is open.

use bytes::Bytes;
use minicbor::{Decode, Encode};

use super::calls::Calls;
use super::codec::Payload;
use super::fields::{self, wire_enum};
use super::ids::{Attach, Attempt, DirId, HitKey, SlotId, Term, TraceId};
use super::limits::{CHUNK_BYTES_MAX, LABEL_BYTES_MAX, SEGMENTS_MAX};
use super::status::Status;

/// The direction of DATA.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Default)]
pub enum Direction {
    /// Replies, from slot to client.
    #[default]
    ToClient = 0,
    /// Requests, from client to slot.
    ToSlot = 1,
}

/// OPENED: the slot is serving the Hit. Sent in response to ATTACH and to every OPEN.
#[derive(Clone, Debug, PartialEq, Eq, Default, Encode, Decode)]
pub struct Opened {
    /// Key of the Hit.
    #[cbor(skip)]
    pub hit: HitKey,
    /// Attach number of the client.
    #[cbor(skip)]
    pub attach: Attach,
    /// The attempt that this message answers.
    #[cbor(skip)]
    pub attempt: Attempt,
    /// The random number from the client's ATTACH, or 0 for the client that opened the Hit. If two clients ask for the
    /// same attach number, this shows which of them got the Hit.
    #[n(0)]
    pub client: u64,
    /// Term of the broker that leased the slot.
    #[n(1)]
    pub term: Term,
    /// Runtime directory of that broker.
    #[n(2)]
    pub dir: DirId,
    /// The host of the slot.
    #[cbor(n(3), decode_with = "fields::name")]
    pub host: String,
    /// The slot.
    #[n(4)]
    pub slot: SlotId,
    /// Number of the client's first request: 1 for the client that opened the Hit.
    #[n(5)]
    pub first_seq: u64,
    /// Acknowledges the client's bytes, and gives credit for more.
    #[n(6)]
    pub ack: AckPoint,
    /// The Hit ends if its client is silent for this many milliseconds.
    #[n(7)]
    pub ttl_ms: u32,
    /// The requests of earlier clients.
    #[n(8)]
    pub left: Left,
    /// Sockets to which the client can connect directly.
    #[cbor(n(9), decode_with = "fields::endpoints", default)]
    pub endpoints: Vec<String>,
    /// Always true. Needed by: 0.18.0, which otherwise resends the bytes that are in flight on the other route.
    #[n(10)]
    pub takes_late: Option<bool>,
    /// Set if nobody asked for this Hit, and the slot is offering it to a listener for its next client (rule O7).
    #[cbor(n(12), default)]
    pub offer: Option<Offer>,
    /// Echoes the client's `fails_fast`. Needed by: 0.18.0, which otherwise awaits each reply before its next request.
    #[n(14)]
    pub fails_fast: Option<bool>,
    /// The Hit's program ends with it, and the slot will report a [`ProgramExit`] (rule H6).
    #[cbor(n(15), skip_if = "fields::is_default")]
    pub reports_exit: bool,
    /// The outcome of earlier clients' calls (rule H7). `None` if the slot serves no methods.
    #[cbor(n(16), default)]
    pub calls: Option<Calls>,
    /// The pool of the Hit, for a client that has attached and so knows only its key. A listener checks that its guest
    /// may use this pool.
    #[cbor(n(17), decode_with = "fields::optional_name", default)]
    pub pool: Option<String>,
    /// Tells a client that has attached that the Hit has a holder, so that it must not commit after a failed call (rule
    /// H7).
    #[cbor(n(18), skip_if = "fields::is_default")]
    pub has_holder: bool,
}

/// Describes which clients a slot's offer is for.
#[derive(Clone, Debug, PartialEq, Eq, Default, Encode, Decode)]
pub struct Offer {
    /// The pool of the slot.
    #[cbor(n(0), decode_with = "fields::name")]
    pub pool: String,
    /// The timeout for each request in milliseconds, measured from its start, or 0 for none.
    #[n(1)]
    pub timeout_ms: u32,
    /// The Hit of the listener's previous client, which ended cleanly. Reporting it here saves a separate RELEASED
    /// message.
    #[n(2)]
    pub ended: Option<HitKey>,
    // Numbers 3 and 4 are retired.
}

/// The state of earlier clients' requests when the last of them left the Hit (rule O8).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default, Encode, Decode)]
pub struct Left {
    /// The last request that the slot started, or 0 if none.
    #[n(0)]
    pub started: u64,
    /// The last request with a complete reply, even if no client has read it. If `started` is higher, that request
    /// keeps running without a reader. Requests between `started` and the new client's first one never run.
    #[n(1)]
    pub answered: u64,
    /// Whether the last started request was incomplete. The slot then stops its handler.
    #[n(2)]
    pub stopped: bool,
}

/// An acknowledgement: the next byte that the receiver needs, and how far the sender may send (rule S1).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default, Encode, Decode)]
pub struct AckPoint {
    /// The request or reply of that byte.
    #[n(0)]
    pub seq: u64,
    /// The offset of that byte.
    #[n(1)]
    pub offset: u64,
    /// The sender may send up to this position. Positions count from the client's first request, and each request or
    /// reply costs its length plus [`MESSAGE_COST_BYTES`](super::limits::MESSAGE_COST_BYTES) (rule S2).
    #[n(2)]
    pub limit: u64,
}

/// ATTACH: a client takes over the Hit.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Reattach {
    /// Key of the Hit.
    #[cbor(skip)]
    pub hit: HitKey,
    /// The attach number that the client asks for.
    #[cbor(skip)]
    pub attach: Attach,
    /// Counts this client's attempts, as in OPEN.
    #[cbor(skip)]
    pub attempt: Attempt,
    /// A random number. OPENED repeats it, so the client knows that it has the Hit.
    #[n(0)]
    pub client: u64,
    /// The timeout for each request in milliseconds, measured from its start, or 0 for none.
    #[n(1)]
    pub timeout_ms: u32,
    /// This client's label for the Hit, or `None` to keep the current one.
    #[cbor(n(2), decode_with = "fields::optional_text::<LABEL_BYTES_MAX, _>")]
    pub label: Option<String>,
    /// The trace that this client belongs to.
    #[cbor(n(3), skip_if = "fields::is_default")]
    pub trace: TraceId,
    /// Whether the client acts for a socket caller (rule D1), like `is_socket_caller` in OPEN.
    #[cbor(n(4), skip_if = "fields::is_default")]
    pub is_listener: bool,
    /// Like `fails_fast` in OPEN.
    #[cbor(n(5), skip_if = "fields::is_default")]
    pub fails_fast: bool,
    /// The client calls a method, and will report the result in CLOSE (rule H7).
    #[cbor(n(6), skip_if = "fields::is_default")]
    pub makes_call: bool,
    /// The Hit's ttl from now on in milliseconds, or `None` to keep the current one (rule H8).
    #[n(7)]
    pub ttl_ms: Option<u32>,
}

/// OCCUPIED: another client uses the Hit.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Occupied {
    /// Key of the Hit.
    #[cbor(skip)]
    pub hit: HitKey,
    /// The attach number that this client has asked for.
    #[cbor(skip)]
    pub attach: Attach,
    /// The random number of this client.
    #[n(0)]
    pub client: u64,
    /// The attach number of the client that uses the Hit.
    #[n(1)]
    pub current: Attach,
    /// The value of `calls` in OPENED if that client vanished now.
    #[cbor(n(2), default)]
    pub calls: Option<Calls>,
}

/// DATA: carries bytes, an acknowledgement, or both.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Data {
    /// Key of the Hit.
    #[cbor(skip)]
    pub hit: HitKey,
    /// Attach number of the client (rule O8).
    #[cbor(skip)]
    pub attach: Attach,
    /// The direction of the bytes.
    #[cbor(skip)]
    pub direction: Direction,
    /// The bytes and the acknowledgement.
    #[n(0)]
    pub packet: Packet,
    /// Whether bytes are missing, in which case the other side resends from the place that `packet` acknowledges.
    #[n(1)]
    pub gap: bool,
}

/// Bytes of consecutive requests or replies, and an acknowledgement for the other direction.
///
/// The first segment starts at (`seq`, `offset`). After a segment that ends its message, the next one starts at (`seq`
/// + 1, 0).
#[derive(Clone, Debug, PartialEq, Eq, Default, Encode, Decode)]
pub struct Packet {
    /// Acknowledges bytes of the other direction.
    #[n(0)]
    pub ack: AckPoint,
    /// The request or reply of the first byte.
    #[n(1)]
    pub seq: u64,
    /// The offset of the first byte, counted over all channels.
    #[n(2)]
    pub offset: u64,
    /// The lengths and kinds of the bytes, in order.
    #[cbor(n(3), decode_with = "fields::list::<SEGMENTS_MAX, _, _>")]
    pub segments: Vec<Segment>,
    /// The bytes of all segments.
    #[cbor(skip)]
    pub body: Bytes,
}

impl Packet {
    /// A packet that only acknowledges.
    pub fn of_ack(ack: AckPoint) -> Self {
        Self {
            ack,
            seq: 1,
            ..Self::default()
        }
    }
}

impl Payload for Packet {
    fn split(&self) -> (&[u8], Option<&Bytes>) {
        self.body.split()
    }

    fn join(&mut self, behind: Bytes, second: Option<Bytes>) -> Result<(), &'static str> {
        self.body.join(behind, second)?;
        let (mut total, mut ends) = (0_u64, 0);
        for segment in &self.segments {
            total += u64::from(segment.length);
            ends += u64::from(segment.end.is_some());
        }
        if total != self.body.len() as u64 || total > CHUNK_BYTES_MAX as u64 {
            return Err("the segments do not match the body");
        }
        if self.seq.checked_add(ends).is_none() || self.offset.checked_add(total).is_none() {
            return Err("the position is too high");
        }
        Ok(())
    }
}

/// Consecutive bytes of one request or reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Segment {
    /// The kind of the bytes.
    pub channel: Channel,
    /// Number of bytes.
    pub length: u32,
    /// How the request or reply ends, if it ends with these bytes.
    pub end: Option<Status>,
}

wire_enum! {
    /// The kind of bytes in a segment.
    pub enum Channel {
        /// The body.
        Body = 0,
        /// Standard error of the handler (replies only).
        Stderr = 1,
        /// A human-readable UTF-8 explanation from the worker (replies only). Successful replies have no such text. If
        /// a reply's last segment is on this channel, the program printed nothing for a request with no final newline.
        Note = 2,
    }
}

/// KEEPALIVE: the client is alive and waiting.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct KeepAlive {
    /// Key of the Hit.
    #[cbor(skip)]
    pub hit: HitKey,
    /// Attach number of the client (rule O8).
    #[cbor(skip)]
    pub attach: Attach,
    /// Acknowledges bytes of replies.
    #[n(0)]
    pub ack: AckPoint,
}

/// WORKING: answers KEEPALIVE.
#[derive(Clone, Debug, PartialEq, Eq, Default, Encode, Decode)]
pub struct Working {
    /// Key of the Hit.
    #[cbor(skip)]
    pub hit: HitKey,
    /// Attach number of the client (rule O8).
    #[cbor(skip)]
    pub attach: Attach,
    /// Acknowledges bytes of requests.
    #[n(0)]
    pub ack: AckPoint,
    /// The slot's activity.
    #[n(1)]
    pub state: WorkState,
    /// The newest request that has started, or 0 if none has.
    #[n(2)]
    pub seq: u64,
    /// The progress reported by the handler.
    #[n(3)]
    pub progress: Option<Progress>,
    /// Set if the listener must disconnect its caller, which stalled after request `seq` missed its deadline (rule D1).
    #[n(4)]
    pub too_slow: Option<Stall>,
    /// Like [`Closed::exit`], while a process that cannot be killed delays CLOSED.
    #[n(5)]
    pub exit: Option<ProgramExit>,
}

wire_enum! {
    /// What a socket caller leaves undone after its request has failed at the deadline.
    pub enum Stall {
        /// It has not ended the request.
        Request = 1,
        /// It has not read the reply up to the failure.
        Reply = 2,
    } or Reply
}

impl Stall {
    /// The reason for the caller and the access log.
    pub const fn describe(self) -> &'static str {
        match self {
            Self::Request => {
                "the caller was too slow: it had not ended its request after the deadline and the grace period"
            }
            Self::Reply => "the caller was too slow: it left its reply unread after the deadline had passed",
        }
    }
}

wire_enum! {
    /// What a slot is doing for its Hit.
    #[derive(Default)]
    pub enum WorkState {
        /// Waiting for a request.
        #[default]
        Idle = 0,
        /// Running a request.
        Running = 1,
        /// A signal has stopped the handler (rule A2 b).
        Stopped = 2,
        /// The handler was asked to exit, and the slot is waiting out the grace period.
        Ending = 3,
        /// The handler has reported progress before, but not within the patience (rule A2 c).
        Stalled = 4,
        /// A debugger has stopped the handler, so all of the request's timers are suspended.
        Held = 5,
        /// Only in WORKING: the client has [stopped](CloseReason::StopRequest) the request.
        Killing = 6,
        /// The server has crashed, and is stopped while its stacks are read. The request's timers are suspended, so
        /// that no deadline hides the crash.
        Crashed = 7,
    } or Running
}

impl WorkState {
    /// Whether the request's timers are suspended in this state.
    pub const fn pauses_timers(self) -> bool {
        matches!(self, Self::Held | Self::Crashed)
    }
}

/// A request's progress, as reported by its handler.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Progress {
    /// How much is done, in any unit.
    #[n(0)]
    pub done: u64,
    /// The total amount of work, or 0 if unknown.
    #[n(1)]
    pub total: u64,
    /// A human-readable explanation.
    #[cbor(n(2), with = "fields::note")]
    pub note: String,
}

/// CLOSE: the client ends the Hit, or leaves it.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Close {
    /// Key of the Hit.
    #[cbor(skip)]
    pub hit: HitKey,
    /// Attach number of the client (rule O8).
    #[cbor(skip)]
    pub attach: Attach,
    /// The reason.
    #[n(0)]
    pub reason: CloseReason,
    /// The client's last acknowledgement.
    #[n(1)]
    pub ack: AckPoint,
    /// Set by the broker to tell the client why its Hit is ending.
    #[cbor(n(2), with = "fields::note", skip_if = "fields::is_default")]
    pub note: String,
    /// From a client that leaves a shared Hit: what its call has done (rule H7).
    #[cbor(n(3), default)]
    pub calls: Option<Calls>,
    /// Set by the broker for `zhit client --close ID`: the running request's deadline is now.
    #[cbor(n(4), default, skip_if = "fields::is_default")]
    pub expires_request: bool,
    /// Set by a listener whose client has lost its access: the Hit ends even if that client has left (rule H9).
    #[cbor(n(5), default, skip_if = "fields::is_default")]
    pub is_revocation: bool,
}

wire_enum! {
    /// Why a client sends CLOSE.
    pub enum CloseReason {
        /// The client no longer needs the Hit.
        Done = 1,
        /// The client gives up, and the slot kills the handler.
        Abandoned = 2,
        /// The client detaches and leaves the Hit open for the next client.
        Detached = 3,
        /// The client cancels the request whose reply is identified by `ack`. The Hit continues.
        CancelRequest = 4,
        /// Like `CancelRequest`, but the slot also kills the server unless the request ends soon. The slot answers with
        /// WORKING.
        StopRequest = 5,
    }
}

/// CLOSED: the Hit has ended.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Closed {
    /// Key of the Hit.
    #[cbor(skip)]
    pub hit: HitKey,
    /// Attach number of the client that gets this message.
    #[cbor(skip)]
    pub attach: Attach,
    /// The reason.
    #[n(0)]
    pub reason: ClosedReason,
    /// The last request that the slot started. 0 means none, and `SEQ_UNKNOWN` means that it is not known.
    #[n(1)]
    pub started: u64,
    /// The last request with a complete reply. 0 means none, and `SEQ_UNKNOWN` means that it is not known.
    #[n(2)]
    pub answered: u64,
    /// A human-readable explanation.
    #[cbor(n(3), with = "fields::note")]
    pub note: String,
    /// How the program ended, if OPENED [announced this](Opened::reports_exit). A broker that answers in the slot's
    /// place may not know, so `None` never means success.
    #[n(4)]
    pub exit: Option<ProgramExit>,
}

/// How a program ended that served one whole Hit (rule H6).
#[derive(Clone, Debug, PartialEq, Eq, Default, Encode, Decode)]
pub struct ProgramExit {
    /// Whether it finished its work.
    #[n(0)]
    pub verdict: ExitVerdict,
    /// What went wrong, if anything did.
    #[cbor(n(1), with = "fields::note")]
    pub note: String,
}

wire_enum! {
    /// Whether a program finished its work.
    #[derive(Default)]
    pub enum ExitVerdict {
        /// It did, or the Hit never needed a program.
        #[default]
        Clean = 0,
        /// It failed or was stopped, and no reply says so.
        Failed = 1,
        /// It ended during a request, whose failed reply says so.
        FailedInRequest = 2,
    } or Failed
}

wire_enum! {
    /// Why a Hit ended.
    pub enum ClosedReason {
        /// The client closed the Hit.
        Done = 1,
        /// The client was silent for the ttl.
        ClientSilent = 2,
        /// The worker was asked to exit, and its grace period expired.
        WorkerLeft = 3,
        /// The worker has died. The broker reports this.
        WorkerDied = 4,
        /// The handler ended the Hit.
        HandlerEnded = 5,
        /// The client broke the protocol (rule S3).
        Violation = 6,
        /// The client wants to resume a Hit that the broker does not know. The broker reports this.
        Unknown = 7,
        /// Another client has taken over the Hit.
        Superseded = 8,
        /// The holder exited, or was silent for the ttl.
        HolderGone = 9,
    } or Unknown
}
