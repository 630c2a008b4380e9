//! Recomputes the coordinator's index and counters from its list of workers, for tests.

use super::Coordinator;
use crate::broadcast::member::VerdictCounts;
use crate::protocol::mutation::is_any_planted;

impl Coordinator {
    /// Recomputes the index and the counters. Only tests call this.
    ///
    /// It does nothing while a bug is planted, because a mutation test must fail on a broken promise.
    ///
    /// # Panics
    ///
    /// If a stored value differs from the recomputed one.
    pub fn check_invariants(&self) {
        if is_any_planted() {
            return;
        }
        let mut counts = VerdictCounts {
            expected: self.recipients.len(),
            outstanding: self.recipients.len(),
            ..VerdictCounts::default()
        };
        let mut under_way = 0;
        for (index, recipient) in self.recipients.iter().enumerate() {
            let indexed_at = self.indices.get(&(recipient.host_index, recipient.id));
            assert_eq!(indexed_at, Some(&index), "Coordinator::indices");
            if let Some(verdict) = &recipient.verdict {
                counts.settle(verdict);
            } else {
                let was_asked = recipient.first_asked_at.is_some();
                assert_eq!(index < self.next, was_asked, "Coordinator::next, at worker {index}");
                under_way += usize::from(was_asked);
            }
        }
        assert_eq!(self.indices.len(), self.recipients.len(), "Coordinator::indices");
        assert_eq!(self.under_way, under_way, "Coordinator::under_way");
        assert_eq!(self.counts, counts, "Coordinator::counts");
        let excused = self.recipients.iter().filter(|recipient| recipient.is_excused);
        assert_eq!(self.excused, excused.count(), "Coordinator::excused");
        assert!(counts.is_balanced(), "{counts:?}");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::broadcast::testing::{answer, at, config, roster};
    use crate::corruption::{Corruption, assert_noticed};
    use crate::protocol::Status;

    fn partly_answered() -> Coordinator {
        let mut coordinator = Coordinator::new(at(0), config(&["alpha"]));
        coordinator.on_message(at(1), 0, roster(3), &mut Vec::new());
        coordinator.on_message(at(2), 0, answer(1, Status::Ok, "", ""), &mut Vec::new());
        coordinator
    }

    #[test]
    fn corruption_is_noticed() {
        let corruptions: &[Corruption<Coordinator>] = &[
            ("Coordinator::under_way", |coordinator| coordinator.under_way -= 1),
            ("Coordinator::excused", |coordinator| coordinator.excused += 1),
            ("Coordinator::next", |coordinator| coordinator.next -= 1),
            ("Coordinator::indices", |coordinator| coordinator.recipients.swap(0, 1)),
            ("Coordinator::counts", |coordinator| {
                coordinator.counts.ok -= 1;
                coordinator.counts.failed += 1;
            }),
        ];
        assert_noticed(partly_answered, Coordinator::check_invariants, corruptions);
    }
}
