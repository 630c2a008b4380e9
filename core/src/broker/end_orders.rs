//! The answers to recent ENDHITs (rule N5). Without them, a command that missed its answer would ask again and find no
//! Hit.

use std::collections::VecDeque;

use crate::protocol::HitId;
use crate::protocol::limits::END_ORDERS_KEPT;
use crate::protocol::message::{EndHit, EndResult};
use crate::protocol::mutation::{Bug, is_planted};

/// The command id, the Hit and the answer of each order, oldest first.
#[derive(Clone, Debug, Default)]
pub(super) struct EndOrders(VecDeque<(u64, HitId, EndResult)>);

impl EndOrders {
    /// Returns the first final answer given to this command. If there is none yet, calls `follow` to carry out the
    /// order.
    pub(super) fn answer(&mut self, order: &EndHit, follow: impl FnOnce() -> EndResult) -> EndResult {
        if let Some((.., result)) = self.0.iter().find(|(id, hit, _)| (*id, *hit) == (order.id, order.hit)) {
            return *result;
        }
        let result = follow();
        if order.id != 0 && result != EndResult::Unregistered && !is_planted(Bug::RepeatsEndHit) {
            if self.0.len() == END_ORDERS_KEPT {
                self.0.pop_front();
            }
            self.0.push_back((order.id, order.hit, result));
        }
        result
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use EndResult::{Ending, Unknown, Unregistered};

    fn answer(orders: &mut EndOrders, id: u64, result: EndResult) -> EndResult {
        orders.answer(
            &EndHit {
                id,
                ..EndHit::default()
            },
            || result,
        )
    }

    #[test]
    fn only_final_answers_to_commands_with_an_id_are_repeated() {
        let mut orders = EndOrders::default();
        let results = [Unregistered, Ending, Unknown];
        assert_eq!(results.map(|now| answer(&mut orders, 0, now)), results);
        assert_eq!(
            results.map(|now| answer(&mut orders, 7, now)),
            [Unregistered, Ending, Ending]
        );
    }

    #[test]
    fn the_oldest_answer_is_forgotten_first() {
        let mut orders = EndOrders::default();
        for id in (1..).take(END_ORDERS_KEPT + 1) {
            answer(&mut orders, id, Ending);
        }
        assert_eq!([2, 1].map(|id| answer(&mut orders, id, Unknown)), [Ending, Unknown]);
    }
}
