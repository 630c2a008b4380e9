//! How the coordinator cancels a broadcast: its own after Ctrl-C, or that of another issuer.

use super::{Action, Coordinator, Phase};
use crate::broadcast::member::BroadcastVerdict;
use crate::protocol::message::Cancel;
use crate::protocol::{Message, Moment, Status, ids};

const TOO_OLD: &str =
    "too old to cancel: the worker or its broker runs zhit 0.8.0 or older, so the command may still run";

impl Coordinator {
    /// Whether the broadcast is being cancelled.
    pub const fn is_cancelling(&self) -> bool {
        self.is_cancelling
    }

    /// Cancels this broadcast. It closes when the commands have ended and their output has arrived.
    pub fn cancel(&mut self, now: Moment, out: &mut Vec<Action>) {
        if self.phase != Phase::Asking {
            self.end();
        } else if !std::mem::replace(&mut self.is_cancelling, true) {
            self.skip_unasked(now, out);
            let places: Vec<usize> = (0..self.members.len()).collect();
            self.cancel_on(now, &places, out);
        }
    }

    /// Tells these workers to cancel, unless they already have a result.
    pub(super) fn cancel_on(&mut self, now: Moment, places: &[usize], out: &mut Vec<Action>) {
        let open = places
            .iter()
            .copied()
            .filter(|place| self.members[*place].verdict.is_none());
        let (able, old): (Vec<_>, Vec<_>) = open.partition(|place| self.members[*place].can_cancel);
        out.extend(
            self.by_host(&able)
                .into_iter()
                .map(|(host, members)| self.cancellation(host, members)),
        );
        for place in old {
            self.settle(
                now,
                place,
                BroadcastVerdict::Failed(Status::Refused, TOO_OLD.to_owned()),
                out,
            );
        }
    }

    pub(super) fn cancellation(&self, host: usize, members: Vec<ids::Member>) -> Action {
        let cancel = Cancel {
            id: self.config.id,
            members,
            path: ids::ReturnPath::default(),
        };
        Action::Send(host, Message::Cancel(cancel))
    }
}
