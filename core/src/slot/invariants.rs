//! Lets tests check the rules that hold between the fields of a slot.

use super::{ENDED_MAX, Hit, Slot};
use crate::protocol::mutation::is_any_planted;

impl Slot {
    /// Asserts the rules between the fields of the slot, its registration and its Hit. They hold after every event,
    /// even before the next [`flush`](Self::flush). Only tests call this, but millions of times, so it must stay cheap.
    ///
    /// It does nothing while a bug is planted, because a mutation test must fail on a broken promise.
    ///
    /// # Panics
    ///
    /// If the fields contradict each other.
    pub fn check_invariants(&self) {
        if is_any_planted() {
            return;
        }
        let id = self.id();
        self.registration.check_invariants();
        if let Some(hit) = &self.hit {
            hit.check_invariants();
            assert!(
                self.registration.may_have_hit(),
                "Slot::hit is set, but {id:?} is not registered"
            );
        }
        if self.offer.is_some() {
            // Rule O7: the caller that takes the offer would replace the current Hit.
            assert!(self.hit.is_none(), "Slot::offer is set, but {id:?} is busy");
            assert!(
                self.registration.broker.is_some() && !self.registration.is_draining(),
                "Slot::offer is set, but {id:?} accepts no Hits"
            );
        }
        let last = self.last_hit.as_deref();
        assert!(
            last.is_none_or(Hit::is_gone),
            "Slot::last_hit of {id:?} has not ended with all its processes"
        );
        if self.report_end_at.is_some() {
            // Until the broker has heard of the end, it may repeat the lease, which the slot must then decline.
            let newest = self.ended_hits.back().map(|(key, _)| *key);
            assert!(
                last.is_some_and(|hit| Some(hit.key()) == newest),
                "Slot::report_end_at is set, but {id:?} does not remember that Hit"
            );
        }
        assert!(
            self.ended_hits.len() <= ENDED_MAX,
            "Slot::ended_hits of {id:?} exceeds its limit"
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::corruption::{Corruption, assert_noticed};
    use crate::protocol::message::Readiness;
    use crate::protocol::{Attach, HitKey, Moment};
    use crate::slot::tests::running_slot;
    use crate::slot::{End, NextHandler};

    /// The slot has ended its Hit, and waits for RELEASED.
    fn reporting_slot() -> Slot {
        let (mut slot, out) = (running_slot(), &mut Vec::new());
        let now = slot.next_deadline().unwrap();
        slot.abandon(now, out);
        let next = NextHandler::New;
        slot.hit().unwrap().on_end(now, End { reply: None, next }, out);
        slot.flush(now, out);
        slot
    }

    #[test]
    fn corruption_of_a_busy_slot_is_noticed() {
        let corruptions: &[Corruption<Slot>] = &[
            ("Registration::", |slot| {
                slot.registration.me.readiness = Readiness::Ready;
            }),
            ("Hit::", |slot| slot.hit().unwrap().awaits_connection = true),
            ("is not registered", |slot| {
                slot.register_again(Moment::ZERO);
                slot.registration.broker = None;
            }),
            ("is not registered", |slot| {
                slot.registration.drain(Moment::ZERO);
                slot.registration.deregister_if_draining(Moment::ZERO, &mut Vec::new());
            }),
            ("is busy", |slot| slot.offer = Some(Box::default())),
            ("Slot::last_hit", |slot| slot.last_hit = slot.hit.take()),
        ];
        assert_noticed(running_slot, Slot::check_invariants, corruptions);
    }

    #[test]
    fn corruption_of_an_idle_slot_is_noticed() {
        let corruptions: &[Corruption<Slot>] = &[
            ("accepts no Hits", |slot| {
                slot.offer = Some(Box::default());
                slot.registration.drain(Moment::ZERO);
            }),
            ("accepts no Hits", |slot| {
                slot.offer = Some(Box::default());
                slot.register_again(Moment::ZERO);
                slot.registration.broker = None;
            }),
            ("Slot::last_hit", |slot| {
                slot.last_hit.as_mut().unwrap().set_remains(true);
            }),
            ("Slot::report_end_at", |slot| slot.last_hit = None),
            ("Slot::report_end_at", |slot| slot.ended_hits.clear()),
            ("Slot::ended_hits", |slot| {
                for _ in 0..ENDED_MAX {
                    slot.ended_hits.push_front((HitKey::from_bytes([9; 16]), Attach::FIRST));
                }
            }),
        ];
        assert_noticed(reporting_slot, Slot::check_invariants, corruptions);
    }
}
