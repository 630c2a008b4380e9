//! Why a client has no slot, and how long it has waited for one.

use std::time::Duration;

use super::{Config, NoSlot};
use crate::protocol::Moment;
use crate::protocol::limits::WAIT;
use crate::protocol::message::RefusalReason;
use crate::protocol::mutation::{Bug, is_planted};

/// A client's wait for a slot, across all the hosts that it asks.
///
/// `--wait` runs from the start, unless `start_wait` covers a pool that is waking up. Without it, the client gives up a
/// fixed time after its last *hope*, which is any sign that the pool has a slot somewhere. A queued client is told its
/// place every interval, so it can wait forever, whereas a mistyped pool gives no hope and fails soon. The user's error
/// message depends on `why` keeping the most useful answer. If the last answer always won, a client whose key had
/// reached its limit on the only host with the pool would be told by its own broker that no worker serves that pool.
#[derive(Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
pub(super) struct Wait {
    /// If the client starts over, its earlier waits count, too.
    began_at: Moment,
    last_hope_at: Moment,
    why: NoSlot,
    /// Whether the client has tried to reach a broker.
    has_asked: bool,
    /// Whether the client has been in the queue of a broker or a listener.
    was_queued: bool,
    /// Whether the pool has no running server and one is waking up.
    is_waking: bool,
    /// When the client learned that the pool was no longer waking up.
    woken_at: Moment,
    /// Set once the client has left a host that had its OPEN, until it joins the queue of a pool with slots (rule N8).
    has_lost_host: bool,
}

impl Wait {
    /// `waited` is the time already spent waiting for earlier slots.
    pub(super) fn new(now: Moment, waited: Duration) -> Self {
        Self {
            began_at: now.before(waited),
            last_hope_at: now,
            ..Self::default()
        }
    }

    pub(super) const fn began_at(&self) -> Moment {
        self.began_at
    }

    pub(super) const fn why(&self) -> &NoSlot {
        &self.why
    }

    /// Whether the client has neither asked for a slot nor heard from a broker during this wait.
    pub(super) fn is_untried(&self) -> bool {
        !self.has_asked && self.why == NoSlot::Unknown
    }

    pub(super) const fn was_queued(&self) -> bool {
        self.was_queued
    }

    /// When the wait ends. `has_prospect` is set if a host has the client's OPEN, and may have a slot for it.
    pub(super) fn ends_at(&self, has_prospect: bool, config: &Config) -> Moment {
        match (config.wait, config.start_wait) {
            (Some(_), Some(start_wait)) if self.is_waking => self.began_at + start_wait,
            (Some(longest), Some(_)) => self.began_at.max(self.woken_at) + longest,
            (Some(longest), None) => self.began_at + longest,
            (None, _) => self.last_hope_at + self.patience(has_prospect, config),
        }
    }

    /// How long a client without `--wait` continues after its last hope.
    pub(super) fn patience(&self, has_prospect: bool, config: &Config) -> Duration {
        // A broker that has the OPEN and stays silent may be hung, in which case the workers will replace it. A lost
        // host may come back, and the other brokers cannot tell an outage from a death either (rule N8).
        if has_prospect || (self.has_lost_host && !is_planted(Bug::GivesUpAfterLostHost)) {
            config.broker_replaced_within()
        } else {
            WAIT
        }
    }

    /// The client sends OPEN or ATTACH, which may not find a route.
    pub(super) const fn on_asked(&mut self) {
        self.has_asked = true;
    }

    /// A broker has queued or refused the client, or a slot has said that another client has the Hit. This gives hope
    /// unless the reason that the client keeps says that there are no slots. `has_hints` gives hope in any case. It
    /// is set if the answer named other hosts that serve the pool, unless the client's only host has lost its address.
    pub(super) fn on_answer(&mut self, now: Moment, why: NoSlot, has_hints: bool) {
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

    /// The first OPEN, which carried or withheld a request, is refused after the client has repeated it. The broker has
    /// only just begun to answer, so it gets time to answer the repeats, too.
    pub(super) const fn on_late_first_answer(&mut self, now: Moment) {
        self.last_hope_at = now;
    }

    /// The Hit has a slot whose worker is silent, and the client waits for that worker (rule N6). `--close` does not.
    pub(super) const fn on_worker_silent(&mut self, now: Moment) {
        self.last_hope_at = now;
    }

    /// This process was suspended, and has missed any news (rule A3).
    pub(super) const fn on_suspended(&mut self, now: Moment) {
        self.last_hope_at = now;
    }

    /// The Hit's slot ended before its OPENED arrived. The pool did have a slot, and an outage may have used up the
    /// time since the last hope (rule N8).
    pub(super) fn on_slot_ended(&mut self, now: Moment) {
        self.why = NoSlot::Refused(RefusalReason::Busy);
        if !is_planted(Bug::StartOverKeepsClock) {
            self.last_hope_at = now;
        }
    }

    /// The client leaves a host that had its Hit, or its OPEN and a prospect of a slot.
    pub(super) const fn on_host_lost(&mut self) {
        self.has_lost_host = true;
    }

    /// The connection to the broker broke while the client was withdrawing an OPEN without a request.
    pub(super) const fn on_broker_gone(&mut self) {
        self.why = NoSlot::Refused(RefusalReason::Leaving);
    }

    /// The client waits in its listener's backlog, which counts as a queue.
    pub(super) const fn on_backlog(&mut self) {
        self.was_queued = true;
    }

    /// A broker has reported whether the pool has no running server and one is waking up.
    pub(super) const fn on_waking(&mut self, now: Moment, is_waking: bool) {
        if self.is_waking && !is_waking {
            self.woken_at = now;
        }
        self.is_waking = is_waking;
    }
}
