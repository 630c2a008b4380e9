//! Callers: processes that have connected to this broker from other hosts. These are other brokers, and commands on
//! hosts without a broker.

use std::collections::BTreeMap;

use crate::protocol::Moment;
use crate::protocol::ids::{Caller, Peer};
use crate::protocol::limits::CALLERS_MAX;

#[derive(Clone, Copy, Debug)]
pub(super) struct CallerState {
    pub(super) number: Caller,
    last_message_at: Moment,
    /// Set once GREET has arrived. The broker sends NEWS on this connection until the given time.
    pub(super) news_until: Option<Moment>,
    /// Set for a listener, which receives NEWS whenever a pool appears or disappears.
    pub(super) watches: bool,
}

/// All processes connected from other hosts. Return paths identify each connection by its number.
#[derive(Clone, Debug, Default)]
pub(super) struct Callers {
    all: BTreeMap<Peer, CallerState>,
    numbers: BTreeMap<Caller, Peer>,
    last_number: u16,
}

impl Callers {
    /// Records a message from this peer, and adds the peer if it is new.
    pub(super) fn record_message(&mut self, now: Moment, peer: Peer) -> &mut CallerState {
        if !self.all.contains_key(&peer) {
            if self.all.len() >= CALLERS_MAX {
                self.forget_oldest();
            }
            // Keep counting instead of reusing free numbers immediately, because messages in flight may still contain
            // old numbers.
            let number = loop {
                self.last_number = self.last_number.wrapping_add(1);
                let number = Caller(self.last_number);
                if !self.numbers.contains_key(&number) {
                    break number;
                }
            };
            self.numbers.insert(number, peer);
        }
        let number = Caller(self.last_number);
        let caller = self.all.entry(peer).or_insert(CallerState {
            number,
            last_message_at: now,
            news_until: None,
            watches: false,
        });
        caller.last_message_at = now;
        caller
    }

    pub(super) fn peer(&self, number: Caller) -> Option<Peer> {
        self.numbers.get(&number).copied()
    }

    /// The connections that receive NEWS.
    pub(super) fn readers(&self, now: Moment) -> impl Iterator<Item = Peer> {
        let readers = self.all.iter();
        let readers = readers.filter(move |(_, caller)| caller.news_until.is_some_and(|until| until > now));
        readers.map(|(peer, _)| *peer)
    }

    /// The connections of the listeners that watch this host.
    pub(super) fn watchers(&self) -> impl Iterator<Item = Peer> {
        self.all
            .iter()
            .filter(|(_, caller)| caller.watches)
            .map(|(peer, _)| *peer)
    }

    /// Forgets the peers that have been silent since this moment.
    pub(super) fn forget_silent(&mut self, since: Moment) {
        let numbers = &mut self.numbers;
        self.all.retain(|_, caller| {
            let stays = caller.last_message_at >= since;
            if !stays {
                numbers.remove(&caller.number);
            }
            stays
        });
    }

    fn forget_oldest(&mut self) {
        let oldest = self.all.iter().min_by_key(|(_, caller)| caller.last_message_at);
        if let Some((peer, number)) = oldest.map(|(peer, caller)| (*peer, caller.number)) {
            self.all.remove(&peer);
            self.numbers.remove(&number);
        }
    }

    #[cfg(test)]
    pub(super) fn caller_count(&self) -> usize {
        self.all.len()
    }

    #[cfg(test)]
    pub(super) fn number_count(&self) -> usize {
        self.numbers.len()
    }
}
