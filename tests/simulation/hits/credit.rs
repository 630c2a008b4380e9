//! Checks flow control using only the messages: no sender may exceed its credit. Each request and reply costs its size
//! plus 64 bytes (rules S2, S3).

use std::collections::BTreeMap;

use zhit_core::protocol::HitKey;
use zhit_core::protocol::limits::{FIRST_CREDIT_BYTES, MESSAGE_COST_BYTES};
use zhit_core::protocol::message::{AckPoint, Direction, KeepAlive, Message, Packet};

use super::trace::hit_index;
use crate::seeds::{Verdict, require};

/// One stream of requests or replies.
#[derive(Debug)]
struct Account {
    /// The position after the last byte sent, as `seq` and offset.
    furthest: (u64, u64),
    /// The credit used so far, and the credit that the receiver has granted.
    position: u64,
    limit: u64,
}

/// The streams, indexed by Hit, attach number, and whether they carry requests.
#[derive(Debug, Default)]
pub(crate) struct Credit(BTreeMap<(usize, u32, bool), Account>);

impl Credit {
    fn account(&mut self, hit: HitKey, attach: u32, requests: bool) -> &mut Account {
        let opener = requests && attach == 1;
        self.0.entry((hit_index(hit), attach, requests)).or_insert(Account {
            furthest: (0, 0),
            position: 0,
            limit: if opener { FIRST_CREDIT_BYTES } else { 0 },
        })
    }

    fn raise_limit(&mut self, hit: HitKey, attach: u32, requests: bool, ack: AckPoint) {
        let account = self.account(hit, attach, requests);
        account.limit = account.limit.max(ack.limit);
    }

    /// Records any credit that a received message grants to a client or a slot.
    pub(crate) fn on_received(&mut self, message: &Message) {
        match message {
            Message::Opened(m) => self.raise_limit(m.hit, m.attach.0, true, m.ack),
            Message::Data(m) => self.raise_limit(m.hit, m.attach.0, m.direction == Direction::ToClient, m.packet.ack),
            Message::Working(m) => self.raise_limit(m.hit, m.attach.0, true, m.ack),
            Message::Open(m) => self.raise_limit(m.hit, m.attach.0, false, m.packet.ack),
            Message::KeepAlive(KeepAlive { hit, attach, ack, .. }) => self.raise_limit(*hit, attach.0, false, *ack),
            Message::Close(m) => self.raise_limit(m.hit, m.attach.0, false, m.ack),
            _ => {}
        }
    }

    /// Charges a message from a client or a slot against the sender's credit.
    pub(crate) fn on_sent(&mut self, message: &Message) -> Verdict {
        match message {
            Message::Open(m) => self.spend(m.hit, m.attach.0, true, &m.packet),
            Message::Data(m) => self.spend(m.hit, m.attach.0, m.direction == Direction::ToSlot, &m.packet),
            _ => Ok(()),
        }
    }

    fn spend(&mut self, hit: HitKey, attach: u32, requests: bool, packet: &Packet) -> Verdict {
        if packet.segments.is_empty() {
            return Ok(());
        }
        let account = self.account(hit, attach, requests);
        let mut at = (packet.seq, packet.offset);
        if account.furthest.0 == 0 {
            account.furthest = at;
        }
        for segment in &packet.segments {
            let end = at.1 + u64::from(segment.length);
            let after = if segment.end.is_some() {
                (at.0 + 1, 0)
            } else {
                (at.0, end)
            };
            if after > account.furthest {
                let begins = account.furthest.1 == 0;
                let known = if account.furthest.0 == at.0 {
                    account.furthest.1
                } else {
                    0
                };
                account.position += end - known + if begins { MESSAGE_COST_BYTES } else { 0 };
                account.furthest = after;
            }
            at = after;
        }
        require(
            account.position <= account.limit,
            "S2, S3: no sender exceeds its credit",
            || {
                format!(
                    "hit {} attach {attach} {}: sent up to position {}, allowed {}",
                    hit_index(hit),
                    if requests { "requests" } else { "replies" },
                    account.position,
                    account.limit
                )
            },
        )
    }
}
