//! The phases of a client's Hit, and the data of each phase:
//!
//! | phase | data | ends when |
//! |---|---|---|
//! | `Asking` | the step (ask, wait in the queue, or withdraw), the OPENs that may have obtained a slot, why there is none yet, and when the client began to wait | a slot answers: `Open`; the client has waited too long: `Ended` |
//! | `Open` | how long the client has waited for slots; when the slot last sent a message, and its last report; when the oldest request began to wait for its reply; the direct connection and its failures; whether the client must resume the Hit; a CLOSED that has overtaken the last reply | all replies have arrived: `Holder` with `--hold`, `Closing` with `--close` or if the program ends with the Hit, otherwise `Ended`; the slot has left before anything ran: `Asking` (rules O3 and O6); the Hit is lost: `Ended` |
//! | `Holder` | none: the client has finished, and keeps the Hit for others (`--hold`) | the user or the slot ends it: `Ended`, or `Closing` if the program ends with the Hit |
//! | `Closing` | the routes on which the client repeats CLOSE (rules H2 and H6) | the slot or the broker confirms the end, or both stay silent: `Ended` |
//! | `Ended` | how the Hit ended, and which requests ran | |
//!
//! All phases share the numbers of the Hit, its requests and replies, the choice of a host, the slot's last OPENED, how
//! long the broker or the slot has owed an answer, and the time of the next message. These are in
//! [`Session`](super::Session).

use std::time::Duration;

use super::open_hit::OpenHit;
use super::opens::{Opens, Step};
use super::wait::Wait;
use super::{Config, Ledger, Outcome};
use crate::protocol::Moment;

/// The phase of a client's Hit.
///
/// Several files assign it, each for its own events, because a transition also sends messages and restarts timers.
#[derive(Debug)]
pub(super) enum Phase {
    /// The client has no slot, or has lost it before anything ran.
    Asking(Asking),
    /// A slot serves the Hit.
    Open(Box<OpenHit>),
    /// The client has finished, and keeps the Hit for others.
    Holder,
    /// The client has told the slot to end the Hit, and waits for the confirmation. `is_direct` is set if the direct
    /// route was up at that time.
    Closing { is_direct: bool },
    /// The client knows how the Hit ended. There may still be replies to read.
    Ended { outcome: Outcome, ledger: Ledger },
}

#[derive(Debug)]
pub(super) struct Asking {
    /// Lasts from one host to the next.
    pub(super) wait: Wait,
    /// Concerns only the current host.
    pub(super) opens: Opens,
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
        Some(self.asking()?.opens.step())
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
            Self::Asking(asking) => Some(now.since(asking.wait.began_at())),
            _ => self.open_hit()?.waited(),
        }
    }
}

impl Asking {
    /// Starts asking for a slot. `waited` is the time already spent waiting for earlier ones.
    pub(super) fn new(now: Moment, waited: Duration) -> Self {
        Self {
            wait: Wait::new(now, waited),
            opens: Opens::default(),
        }
    }

    /// When the client stops waiting for a slot, or `None` if it is not waiting.
    pub(super) fn waits_until(&self, config: &Config) -> Option<Moment> {
        let is_waiting = self.opens.step() != Step::Withdrawing;
        is_waiting.then(|| self.wait.ends_at(self.has_prospect(), config))
    }

    /// Whether a host has the client's OPEN, and has not said that it lacks slots. Until that host answers, the wait's
    /// reason is that of the previous one.
    pub(super) fn has_prospect(&self) -> bool {
        match self.opens.sent() {
            Some(sent) if sent.is_leased => true,
            Some(sent) if sent.is_first_answered => !self.wait.why().has_no_slots(),
            Some(sent) => !sent.follows_no_worker,
            None => false,
        }
    }
}
