//! Inbound peers: processes that have connected to this broker from other hosts. These are other brokers, and commands
//! on hosts without a broker.

use std::collections::BTreeMap;

use crate::protocol::Moment;
use crate::protocol::ids::{Peer, RelayId};
use crate::protocol::limits::INBOUND_PEERS_MAX;

#[derive(Clone, Copy, Debug)]
pub(super) struct InboundPeer {
    pub(super) number: RelayId,
    last_message_at: Moment,
    /// Set once GREET has arrived. The broker sends NEWS on this connection until the given time.
    pub(super) news_until: Option<Moment>,
    /// Set for a listener, which receives NEWS whenever a pool appears or disappears.
    pub(super) watches: bool,
}

/// All processes connected from other hosts. Return paths identify each connection by its number.
#[derive(Clone, Debug, Default)]
pub(super) struct InboundPeers {
    all: BTreeMap<Peer, InboundPeer>,
    numbers: BTreeMap<RelayId, Peer>,
    last_number: u16,
}

impl InboundPeers {
    /// Records a message from this peer, and adds the peer if it is new.
    pub(super) fn record_message(&mut self, now: Moment, peer: Peer) -> &mut InboundPeer {
        if !self.all.contains_key(&peer) {
            if self.all.len() >= INBOUND_PEERS_MAX {
                self.forget_oldest();
            }
            // Keep counting instead of reusing free numbers immediately, because messages in flight may still contain
            // old numbers.
            let number = loop {
                self.last_number = self.last_number.wrapping_add(1);
                let number = RelayId(self.last_number);
                if !self.numbers.contains_key(&number) {
                    break number;
                }
            };
            self.numbers.insert(number, peer);
        }
        let number = RelayId(self.last_number);
        let inbound = self.all.entry(peer).or_insert(InboundPeer {
            number,
            last_message_at: now,
            news_until: None,
            watches: false,
        });
        inbound.last_message_at = now;
        inbound
    }

    pub(super) fn peer(&self, number: RelayId) -> Option<Peer> {
        self.numbers.get(&number).copied()
    }

    /// The connections that receive NEWS.
    pub(super) fn readers(&self, now: Moment) -> impl Iterator<Item = Peer> {
        let readers = self.all.iter();
        let readers = readers.filter(move |(_, inbound)| inbound.news_until.is_some_and(|until| until > now));
        readers.map(|(peer, _)| *peer)
    }

    /// The connections of the listeners that watch this host.
    pub(super) fn watchers(&self) -> impl Iterator<Item = Peer> {
        self.all
            .iter()
            .filter(|(_, inbound)| inbound.watches)
            .map(|(peer, _)| *peer)
    }

    /// Forgets the peers that have been silent since this moment.
    pub(super) fn forget_silent(&mut self, since: Moment) {
        let numbers = &mut self.numbers;
        self.all.retain(|_, inbound| {
            let stays = inbound.last_message_at >= since;
            if !stays {
                numbers.remove(&inbound.number);
            }
            stays
        });
    }

    fn forget_oldest(&mut self) {
        let oldest = self.all.iter().min_by_key(|(_, inbound)| inbound.last_message_at);
        if let Some((peer, number)) = oldest.map(|(peer, inbound)| (*peer, inbound.number)) {
            self.all.remove(&peer);
            self.numbers.remove(&number);
        }
    }

    #[cfg(test)]
    pub(super) fn peer_count(&self) -> usize {
        self.all.len()
    }

    #[cfg(test)]
    pub(super) fn number_count(&self) -> usize {
        self.numbers.len()
    }
}
