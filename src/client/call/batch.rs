//! Chooses how many items of a generator to request at once. A batch has one deadline, however many items it contains.

use std::time::Duration;

use zhit_core::protocol::Moment;

/// Batches start with one item, so that it appears early, and grow to this count, which saves round trips.
const ITEMS_MAX: u64 = 1024;

/// The size doubles after a batch that took less than this, and halves otherwise, as in the client libraries.
const QUICK: Duration = Duration::from_millis(50);

/// Up to this much of the fastest round trip counts as the network's delay. Otherwise batches would never grow on a
/// distant host.
const DELAY_MAX: Duration = Duration::from_millis(900);

/// The batch that was requested last.
#[derive(Clone, Copy, Debug)]
pub(super) struct Batch {
    pub(super) items: u64,
    asked_at: Moment,
    delay: Duration,
}

impl Batch {
    pub(super) const fn first(now: Moment) -> Self {
        Self {
            items: 1,
            asked_at: now,
            delay: DELAY_MAX,
        }
    }

    /// The batch to request now that this one has arrived.
    pub(super) fn next(self, now: Moment) -> Self {
        let took = now.since(self.asked_at);
        let delay = self.delay.min(took);
        let items = if took < delay + QUICK {
            self.items * 2
        } else {
            self.items / 2
        };
        Self {
            items: items.clamp(1, ITEMS_MAX),
            asked_at: now,
            delay,
        }
    }
}
