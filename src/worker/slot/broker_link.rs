//! A slot's connection to its broker, which also tracks when the slot must register again.

use std::sync::atomic::Ordering;
use std::time::Duration;

use zhit_core::protocol::{Moment, SlotId};

use crate::net::NetError;
use crate::net::link::Link;
use crate::worker::shared::Worker;

/// If the broker has no room for a slot, the slot retries after this delay plus up to [`ROOM_TURNS`] intervals.
const ROOM_PAUSE: Duration = Duration::from_secs(10);
const ROOM_TURNS: u32 = 32;

pub(super) struct BrokerLink {
    pub(super) link: Link,
    /// When to reconnect after the broker had no room for this slot; `None` while connected.
    reconnect_at: Option<Moment>,
    /// The worker's registration count as of the last turn.
    registrations_seen: u64,
    /// Whether the slot declined a Hit because it had no server, or no room for the caller.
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

    /// Reconnects if it is time to. Returns whether the slot must register again, either because the broker is new or
    /// because the slot declined a Hit and `can_serve` now.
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

    /// Records that the slot declined a Hit. The broker sends no more until the slot registers again.
    pub(super) const fn on_declined(&mut self) {
        self.has_declined = true;
    }

    /// Disconnects from a broker that has no free file descriptor for this slot.
    pub(super) fn make_room(&mut self, now: Moment, worker: &Worker, slot: SlotId) -> Result<(), NetError> {
        if self.reconnect_at.is_some() {
            return Ok(());
        }
        // Stagger the slots so that they do not all reconnect together.
        let pause = ROOM_PAUSE + worker.fixed.timing.interval * (slot.number % ROOM_TURNS);
        self.reconnect_at = Some(now + pause);
        self.link.disconnect(&worker.broker_socket)
    }
}
