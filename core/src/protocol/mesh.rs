//! Messages between the brokers of a cluster, and RELAY, which carries other messages to another host.

use bytes::Bytes;
use minicbor::{Decode, Encode};

use super::codec::Payload;
use super::fields;
use super::head::{Command, Encoded, Head, MessageError};
use super::ids::{Incarnation, ReturnPath, Term};
use super::limits::{FRAME_BYTES_MAX, NAME_BYTES_MAX, POOLS_LISTED_MAX};
use super::message::{Message, ServerState};

/// Hash of a layout, to compare it with others.
pub type LayoutDigest = [u8; 16];

/// GREET: introduces a broker. The other broker answers with its own. A broker also sends it to a command that names
/// another cluster, before it answers that command.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Greeting {
    /// Name of the host.
    #[cbor(n(0), decode_with = "fields::name")]
    pub host: String,
    /// The broker's term.
    #[n(1)]
    pub term: Term,
    /// A random number that the broker chose at startup.
    #[n(2)]
    pub incarnation: Incarnation,
    /// Hash of the broker's layout.
    #[cbor(n(3), with = "minicbor::bytes")]
    pub layout: LayoutDigest,
    /// Period of heartbeats in milliseconds.
    #[n(4)]
    pub interval_ms: u32,
    /// How many heartbeats may be missed.
    #[n(5)]
    pub liveness: u32,
    /// Whether the sender is unable to connect to the receiver, which opened this connection.
    #[cbor(n(6), skip_if = "fields::is_default")]
    pub cannot_connect: bool,
    /// Name of the broker's cluster.
    #[cbor(
        n(7),
        skip_if = "fields::is_default",
        decode_with = "fields::text::<NAME_BYTES_MAX, _>"
    )]
    pub cluster: String,
}

/// NEWS: a broker's heartbeat for the brokers that have sent it GREET.
#[derive(Clone, Debug, PartialEq, Eq, Default, Encode, Decode)]
pub struct News {
    /// The broker's term.
    #[n(0)]
    pub term: Term,
    /// Number of workers on the host.
    #[n(1)]
    pub workers: u32,
    /// The pools of these workers.
    #[cbor(n(2), decode_with = "fields::list::<POOLS_LISTED_MAX, _, _>")]
    pub pools: Vec<PoolNews>,
    /// Whether the host is drained. It then lists no pools.
    #[cbor(n(4), skip_if = "fields::is_default")]
    pub is_drained: bool,
}

/// WANT: asks another broker for ROOM. The sender repeats it each interval while its clients wait.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Want {
    /// The pool.
    #[cbor(n(0), decode_with = "fields::name")]
    pub pool: String,
    /// Whether clients are waiting. A broker sends false in response to a ROOM that offered more slots than it had
    /// clients.
    #[n(1)]
    pub waits: bool,
    /// How long the first of these clients has waited, in milliseconds.
    #[n(2)]
    pub waited_ms: u32,
    /// Whether the sender is waking enough of its own servers for all these clients. If not, the receiver may offer its
    /// sleeping servers.
    #[cbor(n(3), skip_if = "fields::is_default")]
    pub wakes_enough: bool,
}

/// ROOM: the sender has idle slots for the receiver's clients, or a turn in its queue.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Room {
    /// The pool.
    #[cbor(n(0), decode_with = "fields::name")]
    pub pool: String,
    /// How many clients the receiver may send, in addition to those allowed by earlier messages.
    #[n(1)]
    pub slots: u32,
}

/// One pool in NEWS.
#[derive(Clone, Debug, PartialEq, Eq, Default, Encode, Decode)]
pub struct PoolNews {
    /// Name of the pool.
    #[cbor(n(0), decode_with = "fields::name")]
    pub pool: String,
    /// Number of slots.
    #[n(1)]
    pub slots: u32,
    /// Number of idle slots.
    #[n(2)]
    pub idle: u32,
    /// The state of the pool's best worker. A server that is starting counts as working.
    #[cbor(n(3), skip_if = "fields::is_default")]
    pub server: ServerState,
    /// Whether all its workers that can serve step back (rule Q6).
    #[cbor(n(4), skip_if = "fields::is_default")]
    pub is_failing: bool,
}

/// RELAY: carries a message to the broker of another host, or an answer back.
#[derive(Clone, Debug, PartialEq, Eq, Default, Encode, Decode)]
pub struct Relay {
    /// The other host.
    #[cbor(n(0), decode_with = "fields::name")]
    pub host: String,
    /// The return path to the sender of the question.
    #[n(1)]
    pub path: ReturnPath,
    /// In an answer, the term of the answering host's broker. Otherwise 0.
    #[n(2)]
    pub term: Term,
    /// Why the message was not delivered; empty if it was.
    #[cbor(n(3), with = "fields::note")]
    pub note: String,
    /// In a question: the cluster in the sender's layout.
    #[cbor(
        n(4),
        skip_if = "fields::is_default",
        decode_with = "fields::text::<NAME_BYTES_MAX, _>"
    )]
    pub cluster: String,
    /// The relayed message, or `None` if it was not delivered, in which case `note` gives the reason.
    #[cbor(skip)]
    pub within: Option<Encoded>,
}

impl Relay {
    /// Wraps a message for the broker of `host`.
    pub fn to(host: &str, message: &Message) -> Self {
        Self {
            host: host.to_owned(),
            within: Some(message.encode()),
            ..Self::default()
        }
    }

    /// Whether the message is at most 4 KiB long.
    pub fn is_short(&self) -> bool {
        let is_short = |frames: &Encoded| frames.body.is_none() && frames.header.len() <= 4096;
        self.within.as_ref().is_none_or(is_short)
    }

    /// The command of the message, if there is one.
    pub fn command(&self) -> Option<Result<Command, MessageError>> {
        let frames = self.within.as_ref()?;
        Some(Head::peek(&frames.header).and_then(|head| head.command.known()))
    }

    /// Decodes the message, if there is one.
    pub fn message(&self) -> Option<Result<Message, MessageError>> {
        let frames = self.within.clone()?;
        Some(Message::decode(&frames.header, frames.body))
    }
}

/// Room for the head, the names and the return path that a broker adds when it forwards a message.
const RELAY_BYTES: usize = 8192;

impl Payload for Option<Encoded> {
    fn split(&self) -> (&[u8], Option<&Bytes>) {
        let frames = self.as_ref();
        frames.map_or((&[], None), |frames| (&frames.header, frames.body.as_ref()))
    }

    fn join(&mut self, header: Bytes, body: Option<Bytes>) -> Result<(), &'static str> {
        if header.len() > FRAME_BYTES_MAX - RELAY_BYTES {
            return Err("the relayed message is too long");
        }
        *self = (!header.is_empty()).then_some(Encoded { header, body });
        Ok(())
    }
}
