//! The numbers that tell a client's messages from earlier ones of the same Hit.

use crate::protocol::message::Opened;
use crate::protocol::mutation::{Bug, is_planted};
use crate::protocol::{Attach, Attempt};

/// Identifies a client, and its current try.
///
/// A message can arrive long after the client has given up the slot that it concerns, so the client never asks for a
/// second slot under an attach number that a first one may have. Brokers and slots rely on this to tell the two apart,
/// and so does the client when it reads CLOSED. Without it, a client could leave a slow host, return, get a new slot,
/// and then lose that slot to its own late farewell (rule N1).
#[derive(Debug)]
pub(super) struct Numbers {
    /// This client's position among the Hit's successive clients and tries, starting at 1. A holder has the number 0.
    attach: Attach,
    /// Counts the OPENs or ATTACHs of this client.
    attempt: Attempt,
    /// The random id of a client that takes over the Hit, or 0 for the client that opened it.
    client: u64,
    /// How many slots were lost before the Hit began (rule O3).
    slots_ended: u32,
}

impl Numbers {
    pub(super) const OF_OPENER: Self = Self {
        attach: Attach::FIRST,
        attempt: Attempt(0),
        client: 0,
        slots_ended: 0,
    };

    /// The numbers of a client that takes over another one's Hit. OCCUPIED corrects its attach number.
    pub(super) const fn of_successor(client: u64) -> Self {
        Self {
            attach: Attach(2),
            client,
            ..Self::OF_OPENER
        }
    }

    /// The numbers with which a slot continues a Hit for its listener. The Hit may have started over (rule O3).
    pub(super) const fn of_opened(opened: &Opened) -> Self {
        Self {
            attach: opened.attach,
            attempt: opened.attempt,
            ..Self::OF_OPENER
        }
    }

    pub(super) const fn attach(&self) -> Attach {
        self.attach
    }

    pub(super) const fn attempt(&self) -> Attempt {
        self.attempt
    }

    pub(super) const fn client(&self) -> u64 {
        self.client
    }

    pub(super) const fn slots_ended(&self) -> u32 {
        self.slots_ended
    }

    /// The client sends OPEN or ATTACH, on either route. A repeat that only keeps its place in a queue does not count.
    pub(super) const fn on_attempt(&mut self) {
        self.attempt.0 = self.attempt.0.saturating_add(1);
    }

    /// The first OPEN or ATTACH for a host could not be sent, so no broker knows that attempt.
    pub(super) const fn on_attempt_unsent(&mut self) {
        self.attempt.0 -= 1;
    }

    /// The client leaves a host that may have its OPEN. It may return before its farewell arrives (rule N1).
    pub(super) fn on_host_left(&mut self) {
        if !is_planted(Bug::KeepsAttachOnLeaving) {
            self.give_up_attach();
        }
    }

    /// The broker has withdrawn a repeat because it does not hold the Hit. Messages about a lease that it has forgotten
    /// must not pass for messages about the next one (rule E1).
    pub(super) const fn on_hit_unknown(&mut self) {
        self.give_up_attach();
    }

    /// A repeat was refused while the first OPEN is unanswered. That OPEN may still get a slot, after the broker has
    /// forgotten the refusal, and this slot must not pass for the one that has run the requests meanwhile (rule E7).
    pub(super) fn on_repeat_refused(&mut self) {
        if !is_planted(Bug::KeepsAttachOnRefusal) {
            self.give_up_attach();
        }
    }

    /// The Hit's slot ended before the Hit began, and the client starts over (rule O3).
    pub(super) const fn on_slot_ended(&mut self) {
        self.slots_ended += 1;
        self.give_up_attach();
    }

    /// While this client asks for the Hit, OCCUPIED names the number of the client that has it. Returns whether this
    /// client needed a higher one (rule O8).
    pub(super) fn on_occupied(&mut self, current: Attach) -> bool {
        let is_taken = current >= self.attach;
        if is_taken {
            self.attach = Attach(current.0.saturating_add(1));
        }
        is_taken
    }

    /// The client has finished its own requests, and now keeps the Hit for others (`--hold`).
    pub(super) const fn on_holding(&mut self) {
        self.attach = Attach::HOLDER;
    }

    const fn give_up_attach(&mut self) {
        self.attach.0 = self.attach.0.saturating_add(1);
    }
}
