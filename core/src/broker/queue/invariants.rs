//! Recomputes the queue's lines and counters from its OPENs, for tests.

use std::collections::{BTreeMap, BTreeSet};

use super::{Lines, Queue};
use crate::broker::owners::HitsPerOwner;

impl Queue {
    pub(in crate::broker) fn check_invariants(&self) {
        let mut owners = HitsPerOwner::default();
        for (hit, pending) in &self.opens {
            assert_eq!(*hit, pending.open.hit, "Queue::opens");
            owners.add(&pending.open.grant.owner);
        }
        assert_eq!(self.owners, owners, "Queue::owners");
        let mut in_lines = 0;
        for (pool, lines) in &self.pools {
            self.check_lines(pool, lines);
            in_lines += self.len_of(pool) as usize;
        }
        assert_eq!(in_lines, self.opens.len(), "Queue::pools");
    }

    fn check_lines(&self, pool: &str, lines: &Lines) {
        assert!(!lines.all.is_empty(), "Queue::pools keeps {pool} without a line");
        let mut order = BTreeSet::new();
        let mut listeners = BTreeMap::new();
        for (origin, line) in &lines.all {
            let Some(sort_key) = line.sort_key(origin) else {
                panic!("Line::waiting of {origin:?} is empty");
            };
            order.insert(sort_key);
            let is_sorted = line.waiting.iter().is_sorted_by(|first, second| first < second);
            assert!(is_sorted, "Line::waiting of {origin:?} is out of order");
            for (ticket, hit) in &line.waiting {
                let Some(pending) = self.opens.get(hit) else {
                    panic!("Queue::opens lacks {}", hit.id());
                };
                assert_eq!(pending.open.terms.pool, pool, "an OPEN is in the wrong pool");
                assert_eq!(pending.origin(), origin, "an OPEN is in the wrong line");
                assert_eq!(pending.ticket, *ticket, "an OPEN has the wrong ticket");
                *listeners.entry(pending.open.source.listener).or_insert(0) += 1;
            }
        }
        assert_eq!(lines.order, order, "Lines::order of {pool}");
        assert_eq!(lines.listeners, listeners, "Lines::listeners of {pool}");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::broker::queue::{Line, PendingOpen};
    use crate::broker::testing::peer;
    use crate::corruption::{Corruption, assert_noticed};
    use crate::protocol::message::Open;
    use crate::protocol::{HitKey, Moment};

    fn two_clients() -> Queue {
        let mut queue = Queue::default();
        for number in 1..=2 {
            let open = Open {
                hit: HitKey::from_bytes([number; 16]),
                ..Open::default()
            };
            queue.enqueue(PendingOpen::new(Moment::ZERO, peer("client"), &open), false);
        }
        queue
    }

    fn lines(queue: &mut Queue) -> &mut Lines {
        queue.pools.get_mut("").unwrap()
    }

    fn line(queue: &mut Queue) -> &mut Line {
        lines(queue).all.get_mut("").unwrap()
    }

    #[test]
    fn corruption_is_noticed() {
        let corruptions: &[Corruption<Queue>] = &[
            ("Queue::owners", |queue| queue.owners.add("guest")),
            ("Queue::pools", |queue| queue.pools.clear()),
            ("Queue::opens", |queue| queue.opens.clear()),
            ("Lines::listeners", |queue| lines(queue).listeners.clear()),
            ("Lines::order", |queue| line(queue).round += 1),
            ("Line::waiting", |queue| line(queue).waiting.swap(0, 1)),
        ];
        assert_noticed(two_clients, Queue::check_invariants, corruptions);
    }
}
