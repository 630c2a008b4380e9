//! Callers: processes that have connected to this broker from other hosts. These are other brokers, and commands on
//! hosts without a broker.

use std::collections::BTreeMap;

use crate::protocol::Moment;
use crate::protocol::ids::{Caller, Peer};
use crate::protocol::limits::CALLERS_MAX;

/// State of a caller.
#[derive(Clone, Copy, Debug)]
pub(super) struct CallerState {
    pub(super) number: Caller,
    last_message_at: Moment,
    /// The caller has sent GREET, and gets NEWS until then.
    pub(super) news_until: Option<Moment>,
    /// The caller is a listener, and gets NEWS when a pool begins or ends.
    pub(super) watches: bool,
}

/// All callers. Return paths contain the number of a caller, which stands for its connection.
#[derive(Clone, Debug, Default)]
pub(super) struct Callers {
    all: BTreeMap<Peer, CallerState>,
    numbers: BTreeMap<Caller, Peer>,
    last_number: u16,
}

impl Callers {
    /// Stores that a message of this caller has arrived, and adds the caller if it is new.
    pub(super) fn record_message(&mut self, now: Moment, peer: Peer) -> &mut CallerState {
        if !self.all.contains_key(&peer) {
            if self.all.len() >= CALLERS_MAX {
                self.forget_oldest();
            }
            // Count on instead of reusing free numbers at once, because messages under way may contain the numbers of
            // earlier callers.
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

    /// The connections that get NEWS.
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

    /// Forgets callers that have sent nothing since then.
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
    pub(super) fn counts(&self) -> (usize, usize) {
        (self.all.len(), self.numbers.len())
    }
}
