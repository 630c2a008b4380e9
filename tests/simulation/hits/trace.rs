//! Prints the events of a seed, one per line, and computes a hash of them. Two runs of a seed must have the same hash.

use std::fmt::Write;

use support::rng::mix;
use zhit_core::protocol::message::{AckPoint, KeepAlive, Message, Occupied, Packet, Reattach};
use zhit_core::protocol::{HitKey, Moment};

#[derive(Debug, Default)]
pub(crate) struct Trace {
    hash: u64,
    /// Whether to print the events. Formatting them is slow, so this is set only when a seed is replayed.
    is_traced: bool,
}

impl Trace {
    pub(crate) const fn new(is_traced: bool) -> Self {
        Self { hash: 0, is_traced }
    }

    /// Records an event by adding the numbers to the hash and printing the text.
    pub(crate) fn note(&mut self, now: Moment, numbers: [u64; 2], text: impl FnOnce() -> String) {
        for number in [now.as_micros(), numbers[0], numbers[1]] {
            self.hash = mix(self.hash ^ number);
        }
        if self.is_traced {
            println!("{now:?} {}", text());
        }
    }

    pub(crate) const fn hash(&self) -> u64 {
        self.hash
    }
}

/// Returns a hash of a message's header.
pub(crate) fn message_hash(header: &[u8]) -> u64 {
    header.chunks(8).fold(header.len() as u64, |all, chunk| {
        let mut bytes = [0; 8];
        bytes[..chunk.len()].copy_from_slice(chunk);
        mix(all ^ u64::from_le_bytes(bytes))
    })
}

/// Returns the number of a Hit, which is in the last two bytes of its key.
pub(crate) fn hit_index(key: HitKey) -> usize {
    let bytes = key.as_bytes();
    usize::from(u16::from_be_bytes([bytes[14], bytes[15]]))
}

fn ack_text(ack: &AckPoint) -> String {
    format!("ack {}+{} limit {}", ack.seq, ack.offset, ack.limit)
}

fn packet_text(packet: &Packet) -> String {
    let ends = packet.segments.iter().filter(|segment| segment.end.is_some()).count();
    if packet.segments.is_empty() {
        return format!("no bytes, {}", ack_text(&packet.ack));
    }
    format!(
        "{}+{}: {} bytes {ends} ends, {}",
        packet.seq,
        packet.offset,
        packet.body.len(),
        ack_text(&packet.ack)
    )
}

/// Describes a message in a few words.
pub(crate) fn message_text(message: &Message) -> String {
    let head = message.head();
    let mut text = format!("{:?}", head.command).to_uppercase();
    if !head.hit.is_none() {
        let _ = write!(text, " hit {}", hit_index(head.hit));
    }
    if head.attach.0 > 0 {
        let _ = write!(text, " attach {}", head.attach.0);
    }
    if head.attempt.0 > 0 {
        let _ = write!(text, " attempt {}", head.attempt.0);
    }
    let more = match message {
        Message::Open(m) => format!(
            "{}term {} {}",
            if m.resume { "resume " } else { "" },
            m.grant.term,
            packet_text(&m.packet)
        ),
        Message::Data(m) => format!("{}{}", if m.gap { "gap " } else { "" }, packet_text(&m.packet)),
        Message::KeepAlive(KeepAlive { ack, .. }) => ack_text(ack),
        Message::Working(m) => format!("{:?} seq {} {}", m.state, m.seq, ack_text(&m.ack)),
        Message::Opened(m) => format!("client {} first {} {}", m.client, m.first_seq, ack_text(&m.ack)),
        Message::Attach(Reattach { client, .. }) => format!("client {client}"),
        Message::Occupied(Occupied { client, current, .. }) => format!("client {client} current {}", current.0),
        Message::Register(m) => format!(
            "{}{}{}",
            m.slot,
            if m.draining { " draining" } else { "" },
            if m.leaves { " leaves" } else { "" }
        ),
        Message::Registered(m) => format!("term {}", m.term),
        Message::Declined(m) => format!("{:?} serving {:?}", m.reason, m.serving.map(hit_index)),
        Message::Closed(m) => format!(
            "{:?} started {} answered {} {}",
            m.reason, m.started, m.answered, m.note
        ),
        Message::Close(m) => format!("{:?} {}", m.reason, ack_text(&m.ack)),
        Message::Disconnect(reason) => format!("{reason:?}"),
        Message::Placement(m) => format!("refusal {:?} ahead {:?}", m.refusal, m.ahead),
        _ => String::new(),
    };
    if !more.is_empty() {
        let _ = write!(text, " {more}");
    }
    text
}
