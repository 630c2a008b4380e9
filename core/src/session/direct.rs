//! The direct route of a client's Hit: when to connect to the slot, and when to return to the broker's route.
//! `core/src/slot/README.md` explains it under "The direct route".

use std::path::Path;
use std::time::Duration;

use super::direct_route::Direct;
use super::{Leave, Lost, Outbox, Session};
use crate::protocol::limits::{DIRECT_AFTER_BYTES, WAIT};
use crate::protocol::mutation::{Bug, is_planted};
use crate::protocol::route::{Route, Routing, handover_path};
use crate::protocol::time::{Moment, earliest};

impl Session {
    /// The socket to connect to, or `None` if no direct connection is needed now.
    pub fn direct_endpoint(&self) -> Option<&str> {
        let is_wanted = matches!(
            self.phase.open_hit()?.direct.state(),
            Direct::Connecting { .. } | Direct::Up
        );
        if is_wanted { self.slot_socket() } else { None }
    }

    /// The slot's own socket that this client can reach.
    pub(super) fn slot_socket(&self) -> Option<&str> {
        let kind = if self.host().is_none() { "ipc://" } else { "tcp://" };
        let mut endpoints = self.opened.as_ref()?.endpoints.iter();
        endpoints.find(|one| one.starts_with(kind)).map(String::as_str)
    }

    /// The socket to which a listener can pass its client's connection. Returns `None` if the slot has none or is on
    /// another host, or if the Hit can have other clients before or after this one.
    pub fn handover(&self) -> Option<&Path> {
        let is_own = self.is_open() && self.is_opener() && self.config.leave != Leave::Keep;
        if !is_own || self.host().is_some() {
            return None;
        }
        let opened = self.opened.as_ref()?;
        opened.endpoints.iter().find_map(|one| handover_path(one))
    }

    /// Whether requests go to the slot directly.
    pub fn is_direct(&self) -> bool {
        self.phase.open_hit().is_some_and(|hit| hit.direct.is_up())
    }

    /// The route of messages to and from the slot: the one on which the Hit was resumed last.
    pub(super) fn route(&self) -> Route {
        if self.is_direct() { Route::Direct } else { Route::Broker }
    }

    /// Whether requests must not go through the broker.
    pub(super) fn is_direct_only(&self) -> bool {
        self.config.routing == Routing::Direct
    }

    /// Handles a new connection to [`direct_endpoint`](Self::direct_endpoint), on which the client can resume the Hit.
    /// Repeated calls have no effect.
    pub fn on_direct_route(&mut self, now: Moment) {
        if let Some(hit) = self.phase.open_hit_mut() {
            hit.direct.on_connected(now);
        }
    }

    /// Handles the loss of the direct connection.
    pub fn on_direct_lost(&mut self, now: Moment) {
        let direct = self.phase.open_hit().map(|hit| hit.direct.state());
        // The slot may have resumed the Hit there already.
        if let Some(Direct::Up | Direct::Connecting { resume_at: Some(_), .. }) = direct {
            self.fall_back(now);
        }
    }

    /// Handles a failure to connect to the slot's socket.
    pub fn on_direct_impossible(&mut self, out: &mut Outbox) {
        if let Some(hit) = self.phase.open_hit_mut() {
            hit.direct.on_impossible();
            if self.is_direct_only() {
                self.end_without_direct(None, out);
            }
        }
    }

    /// Falls back to the broker's route because the slot does not answer on the direct connection. If the slot may
    /// already have switched to that connection, the client resumes the Hit through the broker, at the byte where the
    /// direct route stopped.
    pub(super) fn fall_back(&mut self, now: Moment) {
        let silence_max = self.config.silence_max();
        let Some(hit) = self.phase.open_hit_mut() else { return };
        if is_planted(Bug::StaysOnDeadRoute) {
            return;
        }
        let may_have_switched = hit.direct.on_failed(now, silence_max);
        if may_have_switched {
            self.on_route_lost(now);
        }
    }

    /// Ends the Hit as the broker reported, once the wait for the slot's last bytes is over or the direct connection is
    /// lost.
    pub(super) fn end_as_reported(&mut self, now: Moment) {
        let Some(hit) = self.phase.open_hit_mut() else { return };
        if let Some(closed) = hit.direct.take_due_end(now) {
            self.on_closed(now, closed);
        }
    }

    /// Does what is due for the direct route: connects, resumes the Hit, or gives up.
    pub(super) fn update_direct(&mut self, now: Moment, out: &mut Outbox) {
        if self.direct_due().is_none_or(|at| at > now) {
            return;
        }
        let patience = self.direct_patience();
        let is_direct_only = self.is_direct_only();
        let Some(hit) = self.phase.open_hit_mut() else { return };
        match hit.direct.state() {
            Direct::Connecting { until, .. } if until <= now => {
                if is_direct_only {
                    self.end_without_direct(Some(patience), out);
                } else {
                    self.fall_back(now);
                }
            }
            Direct::Connecting { .. } => {
                hit.direct.on_resume_sent(now, &self.config);
                self.resume_at_slot(now, out);
            }
            _ => hit.direct.on_dialled(now + patience),
        }
    }

    /// How long the slot may be silent on the direct route. An idle client sends KEEPALIVE less often. After the ttl,
    /// the slot would end the Hit, so the client must return to the broker's route before then.
    pub(super) fn direct_silence_max(&self) -> Duration {
        let limits = if self.is_outstanding() { 1 } else { 2 };
        (self.config.silence_max() * limits).min(self.config.ttl * 2 / 3)
    }

    /// How long the slot may take to answer on a new direct connection.
    fn direct_patience(&self) -> Duration {
        if self.is_direct_only() {
            self.config.wait.unwrap_or(WAIT)
        } else {
            self.config.silence_max()
        }
    }

    /// When the direct route next needs attention, if at all.
    fn direct_due(&self) -> Option<Moment> {
        let hit = self.phase.open_hit()?;
        match hit.direct.state() {
            Direct::Unused | Direct::Up => None,
            Direct::Paused { .. } if self.is_direct_only() => Some(Moment::ZERO),
            Direct::Paused { until } => {
                // A direct connection is worthwhile if there are more requests, a long reply, or a long wait.
                let is_long = self.exchange.replies.next().1 >= DIRECT_AFTER_BYTES;
                if !self.exchange.is_complete || self.exchange.requests.has_unsent() || is_long {
                    return Some(until);
                }
                let waits_long_at = hit.oldest_request_at() + self.config.interval;
                self.is_outstanding().then(|| until.max(waits_long_at))
            }
            Direct::Connecting { until, resume_at, .. } => Some(resume_at.map_or(until, |at| at.min(until))),
        }
    }

    /// When the direct route, or a reported end of the Hit, needs the next tick.
    pub(super) fn direct_deadline(&self) -> Option<Moment> {
        earliest(self.phase.open_hit()?.direct.ends_at(), self.direct_due())
    }

    fn end_without_direct(&mut self, waited: Option<Duration>, out: &mut Outbox) {
        self.give_up(out);
        self.lose(Lost::NoDirect(waited));
    }
}

#[cfg(test)]
mod tests;
