//! What a client without a slot has sent to its current host, and so what that host may have done.

use super::{Config, evidence};
use crate::protocol::message::{Placement, Records, RefusalReason};
use crate::protocol::{Attempt, Moment};

/// What a client without a slot does.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Step {
    /// Repeats OPEN (or ATTACH, if another client opened the Hit) until a broker or a slot answers.
    #[default]
    Opening,
    /// Waits in a broker's queue, and repeats OPEN to keep its place.
    Waiting,
    /// Has waited long enough, and repeats WITHDRAW until a broker confirms that no slot is leased.
    Withdrawing,
}

/// What the first OPEN did with the client's first request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FirstRequest {
    /// The OPEN had none to carry, or the broker dropped it when it queued or refused that OPEN.
    WithClient,
    /// A slot may have received it, so the client must not ask another host (rule O6).
    InOpen,
    /// The OPEN left it out only because it went to another host (rule E6). The client is as patient with that host as
    /// if it had the request, because otherwise it would never get a slot over a slow link.
    Withheld,
}

/// Describes the OPENs that may have obtained a slot for the client. [`Opens`] hands out only copies.
#[derive(Clone, Copy, Debug)]
pub(super) struct SentOpens {
    /// The first attempt that a broker may know.
    pub(super) first_attempt: Attempt,
    /// The earliest time at which a broker may have leased a slot: the first OPEN, or the broker's last confirmation
    /// that the client is queued.
    pub(super) since: Moment,
    /// When the client sent the first OPEN, or the broker last reported a lease at a silent worker (rule N6).
    pub(super) confirmed_at: Moment,
    pub(super) request: FirstRequest,
    /// Whether the broker has queued or refused the first OPEN. Until then, that OPEN may still be on its way (rule
    /// E7).
    pub(super) is_first_answered: bool,
    /// Whether this host had refused an earlier OPEN because it has no worker for the pool.
    pub(super) follows_no_worker: bool,
    /// Whether the broker's last answer was that the Hit has a slot.
    pub(super) is_leased: bool,
}

impl SentOpens {
    pub(super) fn may_have_run(&self) -> bool {
        self.request == FirstRequest::InOpen
    }

    /// Whether this message answers one of these OPENs, rather than one to an earlier host.
    fn is_answered_by(&self, placement: &Placement) -> bool {
        self.first_attempt <= placement.attempt
    }
}

/// What a client does once a refusal is proven.
pub(super) enum AfterRefusal {
    /// It had stopped waiting, and now knows that it has no slot.
    GiveUp,
    /// It chooses another host. If the refusal only confirms WITHDRAW, it follows the deferred one instead.
    MoveOn { deferred: Option<Box<Placement>> },
}

/// The OPENs or ATTACHs that the client's current host may have.
///
/// `sent` is `None` only while that host cannot lease a slot that the client would use: nothing was sent, the host has
/// refused every OPEN, or the client has given up its attach number. A client that waits in a queue or withdraws has
/// always sent one. The report "nothing ran" and the move to another host both rest on this (rule O6). If the refusal
/// of a repeat were enough to clear `sent`, the first OPEN could arrive late with the request, find an idle slot, and
/// run beside the same request on the next host (rule N4).
#[derive(Debug, Default)]
pub(super) struct Opens {
    step: Step,
    sent: Option<SentOpens>,
    /// A refusal that counts only when the broker has confirmed WITHDRAW (rule N4).
    deferred_refusal: Option<Box<Placement>>,
    /// Set if the client withdraws only because the queue is too long, and so would still take a slot on another host.
    is_turned_away: bool,
}

impl Opens {
    pub(super) const fn step(&self) -> Step {
        self.step
    }

    pub(super) const fn sent(&self) -> Option<SentOpens> {
        self.sent
    }

    /// Whether the broker has withdrawn a repeat because it does not hold the Hit (rule E1). This need not be the
    /// newest repeat, because no later one can get a slot either. On a slow link, every answer arrives after the next
    /// repeat.
    pub(super) fn must_ask_anew(&self, placement: &Placement) -> bool {
        let awaits_withdrawal = self.step == Step::Withdrawing || self.deferred_refusal.is_some();
        let is_current = self.sent.is_some_and(|sent| sent.is_answered_by(placement));
        let is_unknown = matches!(placement.records, Some(Records::ReachBack(_)));
        placement.refusal == Some(RefusalReason::Withdrawn) && is_unknown && is_current && !awaits_withdrawal
    }

    /// The client sends its first OPEN or ATTACH to this host.
    pub(super) const fn on_first_sent(
        &mut self,
        now: Moment,
        attempt: Attempt,
        request: FirstRequest,
        follows_no_worker: bool,
    ) {
        self.sent = Some(SentOpens {
            first_attempt: attempt,
            since: now,
            confirmed_at: now,
            request,
            is_first_answered: false,
            follows_no_worker,
            is_leased: false,
        });
    }

    /// A message with this attempt could not be sent. If it was the first OPEN or ATTACH, no broker knows the Hit, and
    /// the next one counts as the first. Returns whether it was.
    pub(super) fn on_unsent(&mut self, attempt: Attempt, is_repeat: bool) -> bool {
        let is_first = self.step == Step::Opening && !is_repeat;
        self.sent
            .take_if(|sent| is_first && sent.first_attempt == attempt)
            .is_some()
    }

    /// The connection is broken or silent. A queued client asks with a new attempt, because the broker may have leased
    /// a slot since its last message. Returns whether the client was queued.
    pub(super) fn on_route_lost(&mut self) -> bool {
        let was_queued = self.step == Step::Waiting;
        if was_queued {
            self.step = Step::Opening;
        }
        was_queued
    }

    /// Notes whether a PLACEMENT confirms a lease. Returns false if it answers none of these OPENs.
    pub(super) fn on_placement(&mut self, now: Moment, placement: &Placement, config: &Config) -> bool {
        let Some(sent) = self.sent.as_mut().filter(|sent| sent.is_answered_by(placement)) else {
            return false;
        };
        sent.is_leased = placement.refusal.is_none() && placement.ahead.is_none();
        // After a longer gap, this message may be older than the broker's memory.
        if placement.silent_slot.is_some() && now.since(sent.confirmed_at) < config.remembered_for() * 2 {
            sent.confirmed_at = now;
        }
        true
    }

    /// The broker has queued an OPEN, so it has leased nothing for that one, and has dropped the request. Returns
    /// whether the client now waits in the queue, which requires an answer to its `newest` attempt.
    pub(super) fn on_queued(&mut self, now: Moment, placement: &Placement, newest: Attempt) -> bool {
        let Some(sent) = self.sent.as_mut().filter(|sent| sent.is_answered_by(placement)) else {
            return false;
        };
        // Only the first OPEN carried the request, although a later attempt may have been given a slot by now.
        sent.request = FirstRequest::WithClient;
        sent.is_first_answered = true;
        let is_waiting = placement.attempt == newest && self.step != Step::Withdrawing;
        if is_waiting {
            sent.first_attempt = placement.attempt;
            sent.since = now;
            self.step = Step::Waiting;
        }
        is_waiting
    }

    /// Learns from any refusal whether the broker has had the first OPEN, and has dropped its request. Returns whether
    /// this is news about an OPEN that carried or withheld one.
    pub(super) fn on_refusal(&mut self, refusal: &Placement) -> bool {
        let Some(sent) = &mut self.sent else { return false };
        if sent.is_first_answered || !evidence::is_first_hand(sent, refusal) {
            return false;
        }
        sent.is_first_answered = true;
        let had_request = sent.request != FirstRequest::WithClient;
        if sent.may_have_run() {
            sent.request = FirstRequest::WithClient;
        }
        had_request
    }

    /// A repeat was refused, but the first OPEN may still arrive with the request (rule N4).
    pub(super) fn on_refusal_deferred(&mut self, refusal: &Placement) {
        self.deferred_refusal = Some(Box::new(refusal.clone()));
    }

    /// The broker has refused the newest attempt, and no request can have run there.
    pub(super) fn on_refusal_proven(&mut self, reason: RefusalReason) -> AfterRefusal {
        self.sent = None;
        let deferred = self.deferred_refusal.take();
        // If a move has crossed the WITHDRAW, another host keeps a slot idle for this client.
        let is_moved = std::mem::take(&mut self.is_turned_away) && reason == RefusalReason::Busy;
        if self.step == Step::Withdrawing && !is_moved {
            return AfterRefusal::GiveUp;
        }
        let confirms_withdrawal = reason == RefusalReason::Withdrawn;
        AfterRefusal::MoveOn {
            deferred: if confirms_withdrawal { deferred } else { None },
        }
    }

    /// The client asks another host, or this one anew: after a proven refusal, after the broker has withdrawn a repeat
    /// of a Hit that it does not hold, after leaving a host that is silent, unreachable or no longer serving the pool,
    /// or after its slot has ended.
    pub(super) fn on_started_again(&mut self) {
        self.step = Step::Opening;
        self.sent = None;
        self.deferred_refusal = None;
    }

    /// The listener ends the wait, because its queue is too long (rule Q7).
    pub(super) const fn on_turned_away(&mut self) {
        self.is_turned_away = true;
    }

    /// The wait is over, but a broker may have leased a slot, so the client must withdraw its OPEN (rule O6).
    pub(super) const fn on_wait_over(&mut self) {
        self.step = Step::Withdrawing;
    }

    pub(super) fn check_invariants(&self) {
        if self.sent.is_none() {
            let deferred = &self.deferred_refusal;
            assert_eq!(self.step, Step::Opening, "the step without an OPEN");
            assert!(deferred.is_none(), "a deferred refusal without an OPEN: {deferred:?}");
        }
    }
}
