//! Chooses among the idle slots of a worker that reuses its programs.

use std::time::Duration;

use super::Worker;
use crate::protocol::Moment;
use crate::protocol::message::Readiness;

impl Worker {
    /// Moves the best slot for a new Hit to the front of the idle list.
    ///
    /// That is the ready slot that became idle last, so that a quiet pool lets its other programs expire. A slot without a program
    /// comes before one whose program is still starting, because that start may be stuck. A slot that is resetting comes last. Visiting
    /// every slot costs far less than a program's start.
    pub(super) fn put_readiest_first(&mut self, now: Moment, silence_max: Duration) {
        let has = |readiness: Readiness, number: u32| {
            let slot = self.threads.get(&number);
            slot.is_some_and(|slot| slot.readiness == readiness && self.may_serve(slot))
                && self.is_responsive(now, number, silence_max)
        };
        let ready = self.idle.iter().rposition(|number| has(Readiness::Ready, *number));
        let first = |readiness| self.idle.iter().position(|number| has(readiness, *number));
        let best = ready
            .or_else(|| first(Readiness::Usual))
            .or_else(|| first(Readiness::Starting));
        if let Some(number) = best.and_then(|position| self.idle.remove(position)) {
            self.idle.push_front(number);
        }
    }
}
