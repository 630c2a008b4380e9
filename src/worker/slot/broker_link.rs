//! A slot's connection to its broker, which also tracks when the slot must register again.

use std::sync::atomic::Ordering;
use std::time::Duration;

use zhit_core::protocol::{Moment, SlotId};

use crate::net::NetError;
use crate::net::link::Link;
use crate::worker::shared::WorkerShared;

/// If the broker has no room for a slot, the slot retries after this delay plus up to [`ROOM_TURNS`] intervals.
const ROOM_PAUSE: Duration = Duration::from_secs(10);
const ROOM_TURNS: u32 = 32;

pub(super) struct BrokerLink {
    pub(super) link: Link,
    /// When to reconnect after the broker had no room for this slot; `None` while connected.
    reconnect_at: Option<Moment>,
    /// The worker's registration count as of the last turn.
    registrations_seen: u64,
}

impl BrokerLink {
    pub(super) fn connect(worker: &WorkerShared) -> Result<Self, NetError> {
        Ok(Self {
            link: Link::to(&worker.context, &worker.broker_socket)?,
            reconnect_at: None,
            registrations_seen: 0,
        })
    }

    /// Reconnects if it is time to. Returns whether the slot must register again, because the broker is new.
    pub(super) fn turn(&mut self, now: Moment, worker: &WorkerShared) -> Result<bool, NetError> {
        if self.reconnect_at.take_if(|at| *at <= now).is_some() {
            self.link.reconnect(&worker.broker_socket)?;
        }
        let registrations = worker.registrations.load(Ordering::Acquire);
        let is_new = std::mem::replace(&mut self.registrations_seen, registrations) != registrations;
        if is_new && self.reconnect_at.is_some() {
            // This may be another broker, with more room.
            self.reconnect_at = Some(Moment::ZERO);
        }
        Ok(is_new)
    }

    /// Disconnects from a broker that has no free file descriptor for this slot.
    pub(super) fn make_room(&mut self, now: Moment, worker: &WorkerShared, slot: SlotId) -> Result<(), NetError> {
        if self.reconnect_at.is_some() {
            return Ok(());
        }
        // Stagger the slots so that they do not all reconnect together.
        let pause = ROOM_PAUSE + worker.fixed.timing.interval * (slot.number % ROOM_TURNS);
        self.reconnect_at = Some(now + pause);
        self.link.disconnect(&worker.broker_socket)
    }
}
