//! The connection of a slot to its broker, and the reasons to register there again.

use std::sync::atomic::Ordering;
use std::time::Duration;

use zhit_core::protocol::{Moment, SlotId};

use crate::net::NetError;
use crate::net::link::Link;
use crate::worker::shared::Worker;

/// A slot for which the broker has no room tries again after this time, and up to [`ROOM_TURNS`] intervals more.
const ROOM_PAUSE: Duration = Duration::from_secs(10);
const ROOM_TURNS: u32 = 32;

/// The connection.
pub(super) struct BrokerLink {
    pub(super) link: Link,
    /// When to connect again, because the broker had no room for this slot; `None`: the slot is connected.
    reconnect_at: Option<Moment>,
    /// How often a broker had registered the worker anew, at the last turn.
    registrations_seen: u64,
    /// Whether the slot has declined a Hit, for lack of a server or of room for its page.
    has_declined: bool,
}

impl BrokerLink {
    pub(super) fn connect(worker: &Worker) -> Result<Self, NetError> {
        Ok(Self {
            link: Link::to(&worker.context, &worker.broker_socket)?,
            reconnect_at: None,
            registrations_seen: 0,
            has_declined: false,
        })
    }

    /// Connects again if that is due. Returns whether the slot must register again: the broker is new, or the slot has declined a Hit and
    /// `can_serve` now.
    pub(super) fn turn(
        &mut self,
        now: Moment,
        worker: &Worker,
        can_serve: impl FnOnce() -> bool,
    ) -> Result<bool, NetError> {
        if self.reconnect_at.take_if(|at| *at <= now).is_some() {
            self.link.reconnect(&worker.broker_socket)?;
        }
        let registrations = worker.registrations.load(Ordering::Acquire);
        let is_new = std::mem::replace(&mut self.registrations_seen, registrations) != registrations;
        if is_new {
            // This may be another broker, with more room.
            self.reconnect_at = self.reconnect_at.map(|_| Moment::ZERO);
        }
        let has_recovered = self.has_declined && can_serve();
        self.has_declined &= !has_recovered;
        Ok(is_new || has_recovered)
    }

    /// The slot has declined a Hit, so the broker sends no more until the slot registers again.
    pub(super) const fn on_declined(&mut self) {
        self.has_declined = true;
    }

    /// Disconnects from a broker that has no free file descriptor for this slot.
    pub(super) fn make_room(&mut self, now: Moment, worker: &Worker, slot: SlotId) -> Result<(), NetError> {
        if self.reconnect_at.is_some() {
            return Ok(());
        }
        // Not all slots at once.
        let pause = ROOM_PAUSE + worker.options.timing.interval * (slot.number % ROOM_TURNS);
        self.reconnect_at = Some(now + pause);
        self.link.disconnect(&worker.broker_socket)
    }
}
