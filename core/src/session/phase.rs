//! The phases of a client's Hit, and the data of each phase:
//!
//! | phase | data | ends when |
//! |---|---|---|
//! | `Asking` | the step (ask, wait in the queue, or withdraw), the OPENs that may have obtained a slot, why there is none yet, and when the client began to wait | a slot answers: `Open`; the client has waited too long: `Ended` |
//! | `Open` | how long the client has waited for slots; when the slot last sent a message, and its last report; when the oldest request began to wait for its reply; the direct connection and its failures; whether the client must resume the Hit; a CLOSED that has overtaken the last reply | all replies have arrived: `Holder` with `--hold`, `Closing` with `--close`, otherwise `Ended`; the slot has left before anything ran: `Asking` (rules O3 and O6); the Hit is lost: `Ended` |
//! | `Holder` | none: the client has finished, and keeps the Hit for others (`--hold`) | the user or the slot ends it: `Ended` |
//! | `Closing` | none: the client repeats CLOSE (rule H2) | the slot or the broker confirms the end, or both stay silent: `Ended` |
//! | `Ended` | how the Hit ended, and which requests ran | |
//!
//! All phases share the numbers of the Hit, its requests and replies, the choice of a host, the slot's last OPENED, how
//! long the broker or the slot has owed an answer, and the time of the next message. These are in
//! [`Session`](super::Session).

use std::time::Duration;

use super::direct::Direct;
use super::{Config, Ledger, NoSlot, Outcome};
use crate::protocol::limits::WAIT;
use crate::protocol::message::{Closed, Placement, Records, RefusalReason, Working};
use crate::protocol::mutation::{Rule, is_off};
use crate::protocol::{Attempt, Moment, WorkerId};

/// The phase of a client's Hit.
#[derive(Debug)]
pub(super) enum Phase {
    /// The client has no slot, or has lost it before anything ran.
    Asking(Asking),
    /// A slot serves the Hit.
    Open(Box<OpenHit>),
    /// The client has finished, and keeps the Hit for others.
    Holder,
    /// The client has told the slot to end the Hit, and waits for the confirmation.
    Closing,
    /// The client knows how the Hit ended. There may still be replies to read.
    Ended { outcome: Outcome, ledger: Ledger },
}

#[derive(Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
pub(super) struct Asking {
    pub(super) step: Step,
    /// When the client began to wait for a slot. If it starts over, its earlier waits count, too.
    pub(super) began_at: Moment,
    /// When a broker last reported that the pool has slots or, before any report, when the client began to ask. Without
    /// `--wait`, the client gives up a fixed time after this.
    pub(super) last_hope_at: Moment,
    /// The last reason why there is no slot.
    pub(super) why: NoSlot,
    /// Whether the client has been in the queue of a broker or a listener.
    pub(super) was_queued: bool,
    /// Set if the client withdraws only because the queue is too long, and so would still take a slot on another host.
    pub(super) is_turned_away: bool,
    /// `None` if no broker can have leased a slot, because nothing was sent or no broker has the Hit any more.
    pub(super) sent: Option<SentOpens>,
    /// A refusal that counts only when the broker has confirmed WITHDRAW (rule N4).
    pub(super) refusal: Option<Box<Placement>>,
    /// Whether the pool has no running server and one is waking up.
    pub(super) is_waking: bool,
    /// When the client learned that the pool was no longer waking up.
    pub(super) woken_at: Moment,
    /// Set once the client has left a host that had its OPEN, until it joins the queue of a pool with slots (rule N8).
    pub(super) has_lost_host: bool,
}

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

/// Describes the OPENs that may have obtained a slot for the client.
#[derive(Clone, Copy, Debug)]
pub(super) struct SentOpens {
    /// The first attempt that a broker may know.
    pub(super) attempt: Attempt,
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

impl SentOpens {
    pub(super) fn may_have_run(&self) -> bool {
        self.request == FirstRequest::InOpen
    }
}

/// A lease whose worker is silent, according to its broker (rule N6).
#[derive(Debug)]
pub(super) struct SilentLease {
    pub(super) host: String,
    pub(super) worker: WorkerId,
    /// When the client first asked for it. Leaving the host and returning does not reset this.
    pub(super) since: Moment,
}

/// A Hit that a slot serves.
#[derive(Debug, Default)]
pub(super) struct OpenHit {
    /// How long the client has waited for slots in total. `None` if it cannot ask for another slot, because another
    /// process opened the Hit.
    pub(super) waited: Option<Duration>,
    /// Set while the slot or the broker is not answering. The client repeats OPEN or ATTACH until the slot answers.
    pub(super) is_resuming: bool,
    /// Why the broker has refused to resume the Hit, if it has since the slot's last message.
    pub(super) refusal: Option<RefusalReason>,
    /// When the slot last sent a message.
    pub(super) last_message_at: Moment,
    /// The slot's latest report.
    pub(super) work: Option<Working>,
    /// When the oldest unanswered request began to wait. Meaningless if there is no such request.
    pub(super) oldest_request_at: Moment,
    pub(super) direct: Direct,
    /// Failures of the direct route since it last worked.
    pub(super) direct_failures: u32,
    /// The end of the Hit as reported by the broker, and the deadline for the slot's last bytes on the direct route.
    pub(super) reported_end: Option<(Closed, Moment)>,
}

impl Phase {
    pub(super) const fn asking(&self) -> Option<&Asking> {
        match self {
            Self::Asking(asking) => Some(asking),
            _ => None,
        }
    }

    /// The client's current step, if it has no slot yet.
    pub(super) fn step(&self) -> Option<Step> {
        Some(self.asking()?.step)
    }

    /// The Hit, if a slot serves it. The slot may be silent at the moment.
    pub(super) fn open_hit(&self) -> Option<&OpenHit> {
        match self {
            Self::Open(hit) => Some(hit),
            _ => None,
        }
    }

    pub(super) fn open_hit_mut(&mut self) -> Option<&mut OpenHit> {
        match self {
            Self::Open(hit) => Some(hit),
            _ => None,
        }
    }

    /// How long the client has waited for a slot, or `None` if it cannot ask for one.
    pub(super) fn waited(&self, now: Moment) -> Option<Duration> {
        match self {
            Self::Asking(asking) => Some(now.since(asking.began_at)),
            _ => self.open_hit()?.waited,
        }
    }
}

impl Asking {
    /// Starts asking for a slot. `waited` is the time already spent waiting for earlier ones.
    pub(super) fn new(now: Moment, waited: Duration) -> Self {
        Self {
            began_at: now.before(waited),
            last_hope_at: now,
            ..Self::default()
        }
    }

    /// Records a broker's or slot's reason why the client must wait. `has_hints` is set if the answer named other hosts
    /// that serve the pool.
    pub(super) fn note(&mut self, now: Moment, why: NoSlot, has_hints: bool) {
        let says_less = match (&self.why, &why) {
            // This only confirms that the client is no longer waiting.
            (_, NoSlot::Refused(RefusalReason::Withdrawn)) => true,
            // The key has reached its limit on one host, and the others have no slots.
            (NoSlot::Refused(RefusalReason::Limit), _) => {
                why.is_without_worker() || why == NoSlot::Refused(RefusalReason::Busy)
            }
            // Only another host serves the pool, and has answered.
            (before, NoSlot::Refused(RefusalReason::NoWorker)) => has_hints && *before != NoSlot::Unknown,
            _ => false,
        };
        self.was_queued |= matches!(why, NoSlot::Queued { .. });
        if matches!(why, NoSlot::Queued { slots: 1.., .. }) {
            self.has_lost_host = false;
        }
        if !says_less {
            self.why = why;
        }
        if has_hints || !self.why.has_no_slots() {
            self.last_hope_at = now;
        }
    }

    /// Whether the broker has withdrawn a repeat because it does not hold the Hit (rule E1). This need not be the
    /// newest repeat, because no later one can get a slot either. On a slow link, every answer arrives after the next
    /// repeat.
    pub(super) fn must_ask_anew(&self, placement: &Placement) -> bool {
        let awaits_withdrawal = self.step == Step::Withdrawing || self.refusal.is_some();
        let is_current = self.sent.is_some_and(|sent| sent.attempt <= placement.attempt);
        let is_unknown = matches!(placement.records, Some(Records::ReachBack(_)));
        placement.refusal == Some(RefusalReason::Withdrawn) && is_unknown && is_current && !awaits_withdrawal
    }

    /// Records a broker's report of whether the pool has no running server and one is waking up.
    pub(super) const fn on_waking(&mut self, now: Moment, is_waking: bool) {
        if self.is_waking && !is_waking {
            self.woken_at = now;
        }
        self.is_waking = is_waking;
    }

    /// When the client stops waiting for a slot, or `None` if it is not waiting.
    pub(super) fn waits_until(&self, config: &Config) -> Option<Moment> {
        Some(match config.wait {
            _ if self.step == Step::Withdrawing => return None,
            Some(longest) => match config.start_wait {
                Some(start_wait) if self.is_waking => self.began_at + start_wait,
                Some(_) => self.began_at.max(self.woken_at) + longest,
                None => self.began_at + longest,
            },
            None => self.last_hope_at + self.patience(config),
        })
    }

    /// Whether a host has the client's OPEN, and has not said that it lacks slots. Until that host answers, `why` is
    /// the reason of the previous one.
    pub(super) fn has_prospect(&self) -> bool {
        match self.sent {
            Some(sent) if sent.is_leased => true,
            Some(sent) if sent.is_first_answered => !self.why.has_no_slots(),
            Some(sent) => !sent.follows_no_worker,
            None => false,
        }
    }

    /// How long a client without `--wait` continues after the last news of a slot.
    pub(super) fn patience(&self, config: &Config) -> Duration {
        // A broker that has the OPEN and stays silent may be hung, in which case the workers will replace it.
        let may_be_replaced = self.has_prospect();
        // Rule N8: the network may come back, and the other brokers cannot tell an outage from a death either.
        let may_come_back = self.has_lost_host && !is_off(Rule::N8);
        if may_be_replaced || may_come_back {
            config.broker_replaced_within()
        } else {
            WAIT
        }
    }
}

impl OpenHit {
    /// A Hit that a slot has just started to serve.
    pub(super) fn new(now: Moment, waited: Option<Duration>) -> Self {
        Self {
            waited,
            last_message_at: now,
            oldest_request_at: now,
            ..Self::default()
        }
    }
}
