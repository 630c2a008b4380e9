//! The callers that are waiting in a listener for one pool (rule O7).
//!
//! A caller either takes an offer or asks the broker. With a permit from the broker, the listener may instead *backlog*
//! new callers: they wait here, and the oldest takes the next offer. When the permit ends, they all ask the broker. The
//! permit ends if:
//!
//! - the broker sends RECALL, or has not renewed the permit for [`PERMIT_LIFETIME`];
//! - a caller asks the broker, because it cannot wait any longer or cannot take the available offer.

use std::collections::{BTreeMap, BTreeSet};

use crate::protocol::Moment;
use crate::protocol::limits::PERMIT_LIFETIME;

/// A caller's progress in its search for a slot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SearchProgress {
    /// Waiting in the listener, unknown to any broker.
    InBacklog,
    /// Asking brokers for a slot.
    Asking {
        /// Whether the caller has had to wait, here or in a broker's queue.
        was_queued: bool,
    },
    /// The caller has a slot or has left.
    Gone,
}

/// What a caller does when its turn comes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Turn {
    /// Take an offer, or ask the broker if none fits.
    Offer,
    /// Ask the broker.
    Ask,
}

/// One pool's waiting callers, and the permit to hold them back. `K` must sort callers in order of arrival.
#[derive(Clone, Debug)]
pub struct Backlog<K> {
    callers: BTreeSet<K>,
    /// The callers that are asking brokers, and whether each has had to wait.
    asking: BTreeMap<K, bool>,
    /// How many callers in `asking` have had to wait.
    queued: usize,
    /// When the permit ends.
    permit_until: Moment,
}

impl<K> Backlog<K> {
    /// An empty backlog without a permit.
    pub const fn new() -> Self {
        Self {
            callers: BTreeSet::new(),
            asking: BTreeMap::new(),
            queued: 0,
            permit_until: Moment::ZERO,
        }
    }
}

impl<K> Default for Backlog<K> {
    fn default() -> Self {
        Self::new()
    }
}

impl<K: Copy + Ord> Backlog<K> {
    /// Records that the broker has permitted the listener to keep a backlog.
    pub fn on_permit(&mut self, now: Moment) {
        self.permit_until = now + PERMIT_LIFETIME;
    }

    /// Ends the permit.
    pub const fn on_recall(&mut self) {
        self.permit_until = Moment::ZERO;
    }

    /// Decides what a new caller does. `None` means that it enters the backlog.
    pub fn arrival(&self, now: Moment, has_offer: bool) -> Option<Turn> {
        let has_permit = now < self.permit_until;
        // A permit is granted only when all slots are busy, so an offer proves that the broker's queue has emptied in
        // the meantime.
        let is_first = self.callers.is_empty() && (has_permit || self.queued == 0);
        if has_offer && is_first {
            Some(Turn::Offer)
        } else {
            (!has_permit && self.callers.is_empty()).then_some(Turn::Ask)
        }
    }

    /// The backlogged caller whose turn has come. [Set](Self::set) its new standing before the next call.
    pub fn next(&self, now: Moment, has_offer: bool) -> Option<(K, Turn)> {
        let first = *self.callers.first()?;
        if self.permit_until <= now {
            Some((first, Turn::Ask))
        } else {
            has_offer.then_some((first, Turn::Offer))
        }
    }

    /// Records a caller's new standing.
    pub fn set(&mut self, caller: K, progress: SearchProgress) {
        self.callers.remove(&caller);
        let before = self.asking.remove(&caller);
        self.queued -= usize::from(before == Some(true));
        match progress {
            SearchProgress::InBacklog => _ = self.callers.insert(caller),
            SearchProgress::Asking { was_queued } => {
                self.asking.insert(caller, was_queued);
                self.queued += usize::from(was_queued);
                if before.is_none() {
                    self.on_recall();
                }
            }
            SearchProgress::Gone => {}
        }
    }

    /// The backlogged callers, oldest first.
    pub fn callers(&self) -> impl ExactSizeIterator<Item = K> {
        self.callers.iter().copied()
    }

    /// Whether this backlog is equivalent to a new one.
    pub fn is_idle(&self, now: Moment) -> bool {
        self.callers.is_empty() && self.asking.is_empty() && self.permit_until <= now
    }

    /// When to call [`next`](Self::next) if no event occurs before then.
    pub fn next_deadline(&self) -> Option<Moment> {
        (!self.callers.is_empty()).then_some(self.permit_until)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Moment = Moment::from_micros(60_000_000);
    const QUEUED: SearchProgress = SearchProgress::Asking { was_queued: true };

    /// Caller 0 is in the broker's queue, and callers 1 to 5 are in the backlog.
    fn full() -> Backlog<u8> {
        let mut backlog = Backlog::new();
        backlog.set(0, QUEUED);
        backlog.on_permit(NOW);
        for caller in 1..=5 {
            assert_eq!(backlog.arrival(NOW, false), None);
            backlog.set(caller, SearchProgress::InBacklog);
        }
        backlog
    }

    /// The callers that ask the broker at this time.
    fn asking(backlog: &mut Backlog<u8>, now: Moment) -> Vec<u8> {
        let ask = || {
            let (caller, _) = backlog.next(now, false)?;
            backlog.set(caller, QUEUED);
            Some(caller)
        };
        std::iter::from_fn(ask).collect()
    }

    #[test]
    fn without_a_permit_no_caller_enters_the_backlog_and_none_overtakes_the_queue() {
        let mut backlog = Backlog::new();
        backlog.set(0, SearchProgress::Asking { was_queued: false });
        let turns = |backlog: &Backlog<u8>| [false, true].map(|has_offer| backlog.arrival(NOW, has_offer));
        assert_eq!(turns(&backlog), [Some(Turn::Ask), Some(Turn::Offer)]);
        backlog.set(0, QUEUED);
        assert_eq!(turns(&backlog), [Some(Turn::Ask); 2]);
        backlog.set(0, SearchProgress::Gone);
        assert!(backlog.is_idle(NOW));
    }

    #[test]
    fn backlogged_callers_take_offers_in_their_order_although_an_earlier_one_waits_for_its_slot() {
        let mut backlog = full();
        for caller in 1..=5 {
            assert_eq!((backlog.next(NOW, false), backlog.arrival(NOW, true)), (None, None));
            assert_eq!(backlog.next(NOW, true), Some((caller, Turn::Offer)));
            backlog.set(caller, SearchProgress::Gone);
        }
        assert_eq!(backlog.arrival(NOW, true), Some(Turn::Offer));
    }

    #[test]
    fn all_callers_ask_when_the_permit_ends() {
        let mut backlog = full();
        assert_eq!(
            (asking(&mut backlog, NOW), backlog.next_deadline()),
            (vec![], Some(NOW + PERMIT_LIFETIME))
        );
        assert_eq!(asking(&mut backlog, NOW + PERMIT_LIFETIME), [1, 2, 3, 4, 5]);
        let mut backlog = full();
        backlog.on_recall();
        assert_eq!(asking(&mut backlog, NOW), [1, 2, 3, 4, 5]);
    }

    #[test]
    fn a_caller_that_must_ask_takes_all_others_along() {
        let mut backlog = full();
        backlog.set(3, QUEUED);
        assert_eq!(asking(&mut backlog, NOW), [1, 2, 4, 5]);
    }
}
