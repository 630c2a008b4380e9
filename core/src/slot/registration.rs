//! The registration of a slot with its broker, from REGISTER to DISCONNECT. Part of the slot's state machine.

mod invariants;

use std::time::Duration;

use super::Action;
use crate::protocol::limits::{LIVENESS_MIN, TTL_MAX};
use crate::protocol::message::{Disconnect, LastHit, Readiness, Register, Registered};
use crate::protocol::time::earliest;
use crate::protocol::{Message, Moment, Term};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    Serving,
    /// Takes no new Hits.
    Draining,
    /// The slot told the broker at this time that it is leaving, and is waiting for DISCONNECT.
    Deregistering(Moment),
    Left,
}

#[derive(Clone, Debug)]
pub(super) struct Registration {
    /// The fields of REGISTER that do not depend on the broker or the Hit.
    pub(super) me: Register,
    /// The last REGISTERED of the broker with the highest term. The slot obeys only this broker.
    pub(super) broker: Option<Registered>,
    /// When to send the next REGISTER, or `None` once the broker has accepted the slot.
    register_at: Option<Moment>,
    /// The readiness in the last REGISTER.
    reported: Readiness,
    stage: Stage,
    pub(super) interval: Duration,
    liveness: u32,
}

impl Registration {
    pub(super) const fn new(me: Register, interval: Duration, liveness: u32) -> Self {
        Self {
            me,
            broker: None,
            register_at: Some(Moment::ZERO),
            reported: Readiness::Usual,
            stage: Stage::Serving,
            interval,
            liveness,
        }
    }

    /// How long a client may be silent before another one can take over its Hit.
    pub(super) fn silence_limit(&self) -> Duration {
        self.interval * self.liveness
    }

    /// The broker's term, or 0 if the slot has not registered yet.
    pub(super) fn term(&self) -> Term {
        self.broker.as_ref().map_or(Term(0), |broker| broker.term)
    }

    pub(super) fn is_draining(&self) -> bool {
        self.stage != Stage::Serving
    }

    pub(super) fn has_left(&self) -> bool {
        self.stage == Stage::Left
    }

    /// Handles REGISTERED. Returns false if the message comes from an earlier broker.
    pub(super) fn on_registered(&mut self, now: Moment, registered: Registered) -> bool {
        if registered.term < self.term() {
            return false;
        }
        self.interval = Duration::from_millis(u64::from(registered.interval_ms.max(1))).min(TTL_MAX);
        self.liveness = registered.liveness.max(LIVENESS_MIN);
        // Rule L18: the broker uses the slot only after a REGISTER that names this broker's term.
        let is_known = registered.heard == registered.term && self.reported == self.me.readiness;
        self.register_at = (!is_known).then_some(now);
        self.broker = Some(registered);
        true
    }

    pub(super) fn on_disconnect(&mut self, now: Moment, reason: Disconnect) {
        match reason {
            Disconnect::NotRegistered if matches!(self.stage, Stage::Deregistering(_)) => self.on_deregistered(),
            Disconnect::NotRegistered => self.register_within(now, Duration::ZERO),
            // The broker is exiting or full: wait before the next attempt.
            _ => self.register_within(now, self.interval / 4),
        }
    }

    /// Sends REGISTER after `span` at the latest.
    pub(super) fn register_within(&mut self, now: Moment, span: Duration) {
        self.register_at = earliest(self.register_at, Some(now + span));
    }

    pub(super) fn set_readiness(&mut self, now: Moment, readiness: Readiness) {
        if std::mem::replace(&mut self.me.readiness, readiness) != readiness {
            self.register_within(now, Duration::ZERO);
        }
    }

    pub(super) fn drain(&mut self, now: Moment) {
        if self.stage == Stage::Serving {
            self.stage = Stage::Draining;
            self.register_within(now, Duration::ZERO);
        }
    }

    /// Completes the deregistration, because the broker has confirmed it or there is no broker.
    pub(super) fn on_deregistered(&mut self) {
        if matches!(self.stage, Stage::Deregistering(_)) {
            self.stage = Stage::Left;
        }
    }

    /// REGISTER, if it is due. `last` returns the slot's newest Hit.
    pub(super) fn register(&mut self, now: Moment, last: impl FnOnce() -> Option<LastHit>) -> Option<Action> {
        let is_staying = matches!(self.stage, Stage::Serving | Stage::Draining);
        let is_due = is_staying && self.register_at.is_some_and(|at| at <= now);
        is_due.then(|| {
            self.register_at = Some(now + self.interval);
            self.reported = self.me.readiness;
            self.register_message(last(), false)
        })
    }

    fn register_message(&self, last: Option<LastHit>, leaves: bool) -> Action {
        Action::Send(Message::Register(Register {
            draining: self.is_draining(),
            term: self.term(),
            last,
            leaves,
            ..self.me.clone()
        }))
    }

    /// Lets an idle slot deregister if it is draining. If the broker does not confirm it within an interval, the slot
    /// ends anyway.
    pub(super) fn deregister_if_draining(&mut self, now: Moment, out: &mut Vec<Action>) {
        match self.stage {
            Stage::Draining if self.broker.is_some() => {
                self.stage = Stage::Deregistering(now);
                out.push(self.register_message(None, true));
            }
            Stage::Deregistering(at) if now.since(at) < self.interval => {}
            Stage::Draining | Stage::Deregistering(_) => self.stage = Stage::Left,
            Stage::Serving | Stage::Left => {}
        }
    }

    pub(super) fn next_deadline(&self) -> Option<Moment> {
        match self.stage {
            Stage::Serving | Stage::Draining => self.register_at,
            Stage::Deregistering(at) => Some(at + self.interval),
            Stage::Left => None,
        }
    }

    /// The ttl for a client that asks for this one.
    pub(super) fn accepted_ttl(&self, ttl_ms: u32) -> Duration {
        Duration::from_millis(ttl_ms.into()).clamp(self.interval, TTL_MAX)
    }
}
