//! The pages of a listener that wait for one pool (rule O7).
//!
//! While the pool has room, a page takes an offer, or asks the broker. While it is full, new pages are *held*: they wait in the listener, and
//! the first one takes the next offer. Those that ask the broker are always the oldest, and no held page overtakes them. So the
//! times below run only while no page asks.
//!
//! | event | then |
//! |---|---|
//! | the broker puts a page into its queue, or gives it a slot that has offered itself anyway | the pool is full |
//! | no offer has come for [`OFFER_WAIT`], or no page has asked for [`ASK_EVERY`] | the first page asks, because another slot may be idle by now |
//! | a slot of the listener has gone to another client | the first page asks at once |
//! | a page gets a slot that nobody had offered | two more pages ask |
//! | a page gets a slot of another host | all pages ask, and none is held for [`SPILL_FOR`], because those slots make no offers |
//! | a page cannot wait any longer, or can take no offer | it asks, and so do all pages before it |
//! | the pool has no slots, or there is no broker | all pages ask, so that each one learns the reason |

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::protocol::Moment;
use crate::protocol::mutation::{Rule, is_off};
use crate::session::Session;

/// The longest time for which the first held page waits for an offer before it asks the broker.
pub const OFFER_WAIT: Duration = Duration::from_millis(50);

/// While offers keep coming, held pages miss an idle slot for at most this long.
pub const ASK_EVERY: Duration = Duration::from_millis(250);

/// Longer than the brokers need to tell each other about idle slots.
pub const SPILL_FOR: Duration = Duration::from_secs(3);

/// Where a page stands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Standing {
    /// No broker knows it.
    Held,
    /// It asks the broker of this host.
    Asking,
    /// It is in the queue of this broker.
    Queued,
    /// It has learnt that no slot will come.
    Hopeless,
    /// It has got a slot of another host.
    Spilled,
    /// It has got a slot from the broker of this host.
    Leased {
        /// Whether this slot has offered itself, too.
        was_offered: bool,
    },
    /// It has taken an offer, asks another host, or has left.
    Away,
}

impl Standing {
    /// The standing of a page that asks brokers, and has no slot yet.
    pub fn of(session: &Session) -> Self {
        match session.wait_reason() {
            Some(why) if why.has_no_slots() => Self::Hopeless,
            _ if session.host().is_some() => Self::Away,
            Some(why) if why.is_queued() => Self::Queued,
            _ => Self::Asking,
        }
    }
}

/// What the first held page does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Turn {
    /// It takes an offer. If none fits, it asks the broker.
    Offer,
    /// It asks the broker.
    Ask,
}

/// The state machine. The order of `K` is the order in which the pages have come.
#[derive(Clone, Debug)]
pub struct Backlog<K> {
    held: BTreeSet<K>,
    /// The pages at the broker of this host, and whether they have been in its queue.
    asking: BTreeMap<K, bool>,
    /// How many of them have.
    queued: usize,
    /// The pool counts as full until then.
    asks_at: Moment,
    /// Offers delay that until this time at most.
    asks_by: Moment,
    /// Other hosts count as having room until then.
    spills_until: Moment,
    /// So many held pages ask at once.
    urged: usize,
}

impl<K> Default for Backlog<K> {
    fn default() -> Self {
        Self {
            held: BTreeSet::new(),
            asking: BTreeMap::new(),
            queued: 0,
            asks_at: Moment::ZERO,
            asks_by: Moment::ZERO,
            spills_until: Moment::ZERO,
            urged: 0,
        }
    }
}

impl<K: Copy + Ord> Backlog<K> {
    /// Whether a new page that gets no offer is held.
    pub fn is_full(&self, now: Moment) -> bool {
        !self.held.is_empty() || (self.spills_until <= now && (self.queued > 0 || now < self.asks_at))
    }

    /// Whether a new page may take an offer, because no other page has been waiting for it.
    pub fn lets_pass(&self, now: Moment) -> bool {
        let is_first = self.held.is_empty() && self.asking.is_empty();
        is_first || (self.queued == 0 && !self.is_full(now)) || is_off(Rule::Overtaking)
    }

    /// Whether it knows nothing that a new backlog would not.
    pub fn is_idle(&self, now: Moment) -> bool {
        !self.is_full(now) && self.asking.is_empty() && self.spills_until <= now
    }

    /// The held pages, the first one first.
    pub fn held(&self) -> impl ExactSizeIterator<Item = K> {
        self.held.iter().copied()
    }

    /// Notes where a page stands now.
    pub fn set(&mut self, now: Moment, page: K, standing: Standing) {
        let was_held = self.held.remove(&page);
        let was_queued = self.asking.remove(&page).unwrap_or(false);
        self.queued -= usize::from(was_queued);
        match standing {
            Standing::Held => _ = self.held.insert(page),
            Standing::Asking | Standing::Queued => {
                let is_queued = was_queued || standing == Standing::Queued;
                self.asking.insert(page, is_queued);
                self.queued += usize::from(is_queued);
                self.urged = self.urged.max(self.held.range(..page).count());
                if was_held {
                    self.on_full(now);
                }
            }
            Standing::Spilled => {
                self.spills_until = now + SPILL_FOR;
                self.on_room(usize::MAX);
            }
            Standing::Hopeless => self.on_room(usize::MAX),
            Standing::Leased { was_offered } if was_offered || was_queued => self.on_full(now),
            Standing::Leased { .. } => self.on_room(2),
            Standing::Away => {}
        }
        self.urged = self.urged.min(self.held.len());
    }

    /// A slot will make no offer, because another client has got it.
    pub const fn on_slot_taken(&mut self) {
        self.on_room(0);
    }

    fn on_full(&mut self, now: Moment) {
        (self.asks_at, self.asks_by) = (now + OFFER_WAIT, now + ASK_EVERY);
    }

    const fn on_room(&mut self, pages: usize) {
        (self.asks_at, self.asks_by) = (Moment::ZERO, Moment::ZERO);
        self.urged = self.urged.saturating_add(pages);
    }

    /// The held page whose turn has come. [Set](Self::set) its new standing before the next call.
    pub fn next(&mut self, now: Moment, has_offer: bool) -> Option<(K, Turn)> {
        let first = *self.held.first()?;
        let is_next = self.asking.is_empty();
        let turn = if is_next && has_offer {
            self.asks_at = self.asks_by.min(now + OFFER_WAIT);
            Turn::Offer
        } else if self.urged > 0 || (is_next && self.asks_at <= now) {
            Turn::Ask
        } else {
            return None;
        };
        self.urged = self.urged.saturating_sub(1);
        Some((first, turn))
    }

    /// When to call [`next`](Self::next) if nothing happens.
    pub fn next_deadline(&self) -> Option<Moment> {
        (self.asking.is_empty() && !self.held.is_empty()).then_some(self.asks_at)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Moment = Moment::from_micros(60_000_000);

    /// Page 0 is in the broker's queue, and pages 1 to 5 are held.
    fn full() -> Backlog<u8> {
        let mut backlog = Backlog::default();
        backlog.set(NOW, 0, Standing::Asking);
        assert!(!backlog.is_full(NOW) && backlog.lets_pass(NOW));
        backlog.set(NOW, 0, Standing::Queued);
        assert!(backlog.is_full(NOW) && !backlog.lets_pass(NOW));
        (1..=5).for_each(|page| backlog.set(NOW, page, Standing::Held));
        backlog
    }

    /// The pages that ask the broker at this time.
    fn asking(backlog: &mut Backlog<u8>, now: Moment) -> Vec<u8> {
        let ask = || {
            let (page, _) = backlog.next(now, false)?;
            backlog.set(now, page, Standing::Asking);
            Some(page)
        };
        std::iter::from_fn(ask).collect()
    }

    #[test]
    fn held_pages_take_offers_in_their_order_after_those_at_the_broker() {
        let mut backlog = full();
        assert_eq!((backlog.next(NOW, true), backlog.next_deadline()), (None, None));
        backlog.set(NOW, 0, Standing::Leased { was_offered: false });
        for page in 1..=5 {
            assert_eq!(backlog.next(NOW, false), None);
            assert_eq!(backlog.next(NOW, true), Some((page, Turn::Offer)));
            backlog.set(NOW, page, Standing::Away);
        }
        assert!(backlog.is_full(NOW) && backlog.lets_pass(NOW) && backlog.is_idle(NOW + OFFER_WAIT));
    }

    #[test]
    fn the_more_room_the_broker_finds_the_more_pages_ask() {
        let (mut backlog, later) = (full(), NOW + OFFER_WAIT);
        backlog.set(NOW, 0, Standing::Leased { was_offered: false });
        assert_eq!(backlog.next_deadline(), Some(later));
        assert_eq!(asking(&mut backlog, later), [1]);
        backlog.set(later, 1, Standing::Leased { was_offered: true });
        assert_eq!(asking(&mut backlog, later), []);
        backlog.on_slot_taken();
        assert_eq!(asking(&mut backlog, later), [2]);
        backlog.set(later, 2, Standing::Leased { was_offered: false });
        assert_eq!(asking(&mut backlog, later), [3, 4]);
    }

    #[test]
    fn offers_delay_the_next_question_to_the_broker_within_a_limit() {
        let mut backlog = full();
        backlog.set(NOW, 0, Standing::Leased { was_offered: true });
        for (page, after, asks_after) in [(1, 40, 90), (2, 80, 130), (3, 220, 250)] {
            let at = |ms| NOW + Duration::from_millis(ms);
            assert_eq!(backlog.next(at(after), true), Some((page, Turn::Offer)));
            backlog.set(at(after), page, Standing::Away);
            assert_eq!(backlog.next_deadline(), Some(at(asks_after)));
        }
    }

    #[test]
    fn no_page_is_held_while_other_hosts_have_room() {
        let mut backlog = full();
        backlog.set(NOW, 0, Standing::Spilled);
        assert_eq!(asking(&mut backlog, NOW), [1, 2, 3, 4, 5]);
        backlog.set(NOW, 1, Standing::Queued);
        assert!(!backlog.is_full(NOW) && !backlog.lets_pass(NOW) && backlog.is_full(NOW + SPILL_FOR));
    }

    #[test]
    fn a_page_that_must_ask_takes_those_before_it_along() {
        let mut backlog = full();
        backlog.set(NOW, 3, Standing::Asking);
        assert_eq!(asking(&mut backlog, NOW), [1, 2]);
        backlog.set(NOW, 0, Standing::Hopeless);
        assert_eq!(asking(&mut backlog, NOW), [4, 5]);
    }
}
