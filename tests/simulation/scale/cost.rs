//! The costs of messages, and counters for them.

use std::collections::BTreeMap;
use std::time::Duration;

use zhit_core::protocol::{Message, Moment};

/// The latency between two processes on one host: a Unix socket and two wake-ups.
pub(crate) const LOCAL_HOP: Duration = Duration::from_micros(30);

/// The latency between two hosts on the same local network.
pub(crate) const NETWORK_HOP: Duration = Duration::from_micros(200);

/// The CPU time to receive a message, including system calls, decoding and the state machine.
pub(crate) const RECEIVE: Duration = Duration::from_micros(5);

/// The CPU time to send a message.
pub(crate) const SEND: Duration = Duration::from_micros(5);

/// How long a worker's handler runs.
pub(crate) const HANDLER: Duration = Duration::from_millis(1);

/// zhit's default timing.
pub(crate) const INTERVAL: Duration = zhit_core::protocol::limits::INTERVAL;
pub(crate) const PATIENCE: Duration = zhit_core::protocol::limits::PATIENCE;

/// A message in flight.
#[derive(Debug)]
pub(crate) struct Delivery {
    /// When it arrives.
    pub(crate) at: Moment,
    /// The number of hops so far, including those of the earlier messages that caused this one.
    pub(crate) hops: u32,
    pub(crate) message: Message,
}

/// Counts one process's messages and bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Tally {
    pub(crate) received: u64,
    pub(crate) sent: u64,
    pub(crate) bytes_received: u64,
    pub(crate) bytes_sent: u64,
}

impl Tally {
    pub(crate) const fn take(&mut self, bytes: u64) {
        self.received += 1;
        self.bytes_received += bytes;
    }

    pub(crate) const fn send(&mut self, bytes: u64) {
        self.sent += 1;
        self.bytes_sent += bytes;
    }

    pub(crate) const fn messages(&self) -> u64 {
        self.received + self.sent
    }

    pub(crate) const fn bytes(&self) -> u64 {
        self.bytes_received + self.bytes_sent
    }
}

/// Counts all messages, once per hop. A RELAY is listed under the kind of message that it carries.
#[derive(Debug, Default)]
pub(crate) struct Totals {
    pub(crate) messages: u64,
    pub(crate) bytes: u64,
    pub(crate) kinds: BTreeMap<&'static str, u64>,
}

impl Totals {
    /// Counts a message for one hop. Returns its size in bytes.
    pub(crate) fn count_hop(&mut self, message: &Message) -> u64 {
        let bytes = wire_bytes(message);
        self.messages += 1;
        self.bytes += bytes;
        *self.kinds.entry(kind(message)).or_default() += 1;
        bytes
    }
}

/// Returns the size of the encoded message in bytes, without the overhead of ZMTP, CURVE and TCP.
pub(crate) fn wire_bytes(message: &Message) -> u64 {
    let frames = message.encode();
    (frames.header.len() + frames.body.map_or(0, |body| body.len())) as u64
}

/// Whether brokers exchange this message even if no broadcast runs.
pub(crate) const fn is_of_mesh(message: &Message) -> bool {
    matches!(message, Message::Greet(_) | Message::News(_))
}

/// Returns the command of a message, or of the message inside a RELAY.
pub(crate) fn kind(message: &Message) -> &'static str {
    let carried = match message {
        Message::Relay(relay) => relay.message().and_then(Result::ok),
        _ => None,
    };
    match carried.as_ref().unwrap_or(message) {
        Message::Roll(_) => "ROLL",
        Message::Roster(_) => "ROSTER",
        Message::Confirm(_) => "thanks",
        Message::Ask(_) => "ASK",
        Message::Answer(_) => "ANSWER",
        Message::Check(_) => "CHECK",
        Message::Condition(_) => "CONDITION",
        _ => "other",
    }
}
