//! The deadlines of all connections. Changing a deadline, or finding the connections that are due, does not look at the
//! others. Pure.

use std::collections::{BTreeSet, HashMap};

use zhit_core::protocol::Moment;

/// Deadlines of connections, by the number of the connection.
#[derive(Debug, Default)]
pub(super) struct Timetable {
    due: HashMap<u64, Moment>,
    order: BTreeSet<(Moment, u64)>,
}

impl Timetable {
    /// Sets the deadline of a connection; `None`: it has none.
    pub(super) fn set(&mut self, number: u64, due: Option<Moment>) {
        let before = match due {
            Some(due) => self.due.insert(number, due),
            None => self.due.remove(&number),
        };
        if before == due {
            return;
        }
        if let Some(before) = before {
            self.order.remove(&(before, number));
        }
        self.order.extend(due.map(|due| (due, number)));
    }

    /// The earliest deadline.
    pub(super) fn next(&self) -> Option<Moment> {
        self.order.first().map(|(due, _)| *due)
    }

    /// Removes the connections that are due, and returns them in the order of their deadlines.
    pub(super) fn take_due(&mut self, now: Moment) -> Vec<u64> {
        let mut taken = Vec::new();
        while self.next().is_some_and(|due| due <= now)
            && let Some((_, number)) = self.order.pop_first()
        {
            self.due.remove(&number);
            taken.push(number);
        }
        taken
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(second: u64) -> Moment {
        Moment::from_micros(second * 1_000_000)
    }

    #[test]
    fn the_last_deadline_of_a_connection_counts() {
        let mut all = Timetable::default();
        for (number, due) in [(1, 5), (2, 3), (3, 4), (4, 3), (1, 2), (3, 9), (2, 3)] {
            all.set(number, Some(at(due)));
        }
        all.set(4, None);
        all.set(5, None);
        assert_eq!((all.next(), all.take_due(at(1))), (Some(at(2)), vec![]));
        assert_eq!(all.take_due(at(3)), [1, 2]);
        assert_eq!(all.next(), Some(at(9)));
        all.set(3, None);
        assert!(all.next().is_none() && all.due.is_empty());
    }
}
