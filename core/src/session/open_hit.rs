//! What a client knows about the slot that serves its Hit.

use std::time::Duration;

use super::direct_route::DirectRoute;
use crate::protocol::Moment;
use crate::protocol::message::{RefusalReason, WorkState, Working};

/// A Hit that a slot serves.
///
/// The client times two things apart: how long the slot has been silent, which makes it resume the Hit, and how long
/// the oldest request has waited, which enforces `--timeout` if the slot cannot. Every message of the slot restarts the
/// first, whereas the second runs for as long as the slot could be working on that request. If it ran from the moment
/// of writing, the last of ten pipelined requests would miss its deadline although each took only half of its time.
#[derive(Debug, Default)]
pub(super) struct OpenHit {
    /// How long the client has waited for slots in total. `None` if it cannot ask for another slot, because another
    /// process opened the Hit.
    waited: Option<Duration>,
    /// Set while the slot or the broker is not answering. The client repeats OPEN or ATTACH until the slot answers.
    is_resuming: bool,
    /// Why the broker has refused to resume the Hit, if it has since the slot's last message.
    refusal: Option<RefusalReason>,
    /// When the slot last sent a message, or began to owe one.
    last_message_at: Moment,
    /// The slot's latest report.
    work: Option<Working>,
    /// When the oldest unanswered request began to wait. Meaningless if there is no such request.
    oldest_request_at: Moment,
    pub(super) direct: DirectRoute,
}

impl OpenHit {
    /// A Hit whose slot has just answered. A request that is already written begins to wait after `round_trip`, which
    /// is zero unless the client has withheld it (rule E6).
    pub(super) fn new(now: Moment, waited: Duration, round_trip: Duration) -> Self {
        Self {
            waited: Some(waited),
            last_message_at: now,
            oldest_request_at: now + round_trip,
            ..Self::default()
        }
    }

    /// A Hit that continues in the thread of its slot.
    pub(super) fn in_slot_thread(now: Moment) -> Self {
        Self {
            last_message_at: now,
            oldest_request_at: now,
            direct: DirectRoute::UP,
            ..Self::default()
        }
    }

    pub(super) const fn waited(&self) -> Option<Duration> {
        self.waited
    }

    pub(super) const fn is_resuming(&self) -> bool {
        self.is_resuming
    }

    pub(super) const fn refusal(&self) -> Option<RefusalReason> {
        self.refusal
    }

    pub(super) const fn last_message_at(&self) -> Moment {
        self.last_message_at
    }

    pub(super) const fn work(&self) -> Option<&Working> {
        self.work.as_ref()
    }

    pub(super) const fn oldest_request_at(&self) -> Moment {
        self.oldest_request_at
    }

    /// The slot has sent OPENED, DATA or WORKING for this client.
    pub(super) const fn on_slot_answered(&mut self, now: Moment) {
        self.last_message_at = now;
        self.refusal = None;
    }

    /// This process was suspended, and must not blame the slot for the silence (rule A3). `--timeout` keeps running.
    pub(super) const fn on_suspended(&mut self, now: Moment) {
        self.last_message_at = now;
    }

    /// The user writes a request while no other one is outstanding.
    pub(super) const fn on_request_began(&mut self, now: Moment) {
        self.oldest_request_at = now;
        self.last_message_at = now;
    }

    /// A reply is complete, so the next request is now the oldest.
    pub(super) const fn on_reply_complete(&mut self, now: Moment) {
        self.oldest_request_at = now;
    }

    /// The slot reports what it is doing. This client's requests begin with `first_seq`.
    pub(super) fn on_working(&mut self, now: Moment, working: Working, first_seq: u64) {
        let runs_earlier_request = working.state != WorkState::Idle && working.seq < first_seq;
        let last = self.work.as_ref().map(|work| work.state);
        let is_or_was_held = working.state.pauses_timers() || last.is_some_and(WorkState::pauses_timers);
        if runs_earlier_request || is_or_was_held {
            // The deadline starts when the earlier client's request ends, and restarts when a debugger resumes the
            // handler.
            self.oldest_request_at = now;
        }
        self.work = Some(working);
    }

    /// The route to the slot is broken, or the slot's answer is overdue.
    pub(super) const fn on_route_lost(&mut self) {
        self.is_resuming = true;
    }

    /// The slot has answered OPEN or ATTACH.
    pub(super) const fn on_resumed(&mut self) {
        self.is_resuming = false;
    }

    /// A broker has answered an OPEN. Unless the client is resuming, the answer is stale.
    pub(super) const fn on_placement(&mut self, refusal: Option<RefusalReason>) {
        if self.is_resuming {
            self.refusal = refusal;
        }
    }

    pub(super) fn check_invariants(&self) {
        let refusal = self.refusal;
        assert!(
            refusal.is_none() || self.is_resuming,
            "a refusal outlives the resumption: {refusal:?}"
        );
    }
}
