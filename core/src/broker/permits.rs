//! Tracks which listener may keep a backlog for each pool (rule O7). The broker does not know the callers in a backlog,
//! so it recalls them before it gives a slot to anyone else.

use std::collections::BTreeMap;

use super::Shared;
use crate::protocol::limits::{PERMIT_LIFETIME, RECALLS_PER_INTERVAL};
use crate::protocol::message::{Message, Recall};
use crate::protocol::{Moment, Peer};

#[derive(Clone, Debug)]
struct Permit {
    /// The listener's number, as in OPEN.
    listener: u64,
    connection: Peer,
    /// Whether the broker is waiting for the answer to RECALL.
    is_recalled: bool,
    /// When the broker forgets the permit.
    until: Moment,
}

/// At most one permit for each pool of this host.
#[derive(Clone, Debug, Default)]
pub(super) struct Permits(BTreeMap<String, Permit>);

impl Permits {
    /// Grants or renews a listener's permit. Returns false if the callers recalled under an earlier permit are still on
    /// their way.
    pub(super) fn grant(&mut self, now: Moment, pool: &str, listener: u64, connection: Peer) -> bool {
        let is_granted = !self.is_recalled(pool);
        if is_granted {
            let permit = Permit {
                listener,
                connection,
                is_recalled: false,
                // Allow extra time, because the listener only starts its countdown when it reads the message.
                until: now + PERMIT_LIFETIME * 2,
            };
            self.0.insert(pool.to_owned(), permit);
        }
        is_granted
    }

    /// Sends RECALL to the listener that has the permit for this pool, unless that listener's number is `except`.
    pub(super) fn recall(&mut self, shared: &mut Shared, pool: &str, except: u64) {
        let permit = self.0.get_mut(pool);
        if let Some(permit) = permit.filter(|permit| !permit.is_recalled && permit.listener != except) {
            permit.is_recalled = true;
            permit.until = shared.now + shared.config.interval / RECALLS_PER_INTERVAL;
            shared.send(permit.connection, Message::Recall(Recall { pool: pool.to_owned() }));
        }
    }

    /// Whether this pool's backlogged callers are on their way to the broker. They may have waited longest, so no slot
    /// is leased meanwhile.
    pub(super) fn is_recalled(&self, pool: &str) -> bool {
        self.0.get(pool).is_some_and(|permit| permit.is_recalled)
    }

    /// Handles a listener's answer to RECALL.
    pub(super) fn on_answer(&mut self, pool: &str, from: Peer) {
        let permit = self.0.get(pool);
        if permit.is_some_and(|permit| permit.is_recalled && permit.connection == from) {
            self.0.remove(pool);
        }
    }

    /// Removes expired permits, and returns their pools.
    pub(super) fn expire(&mut self, now: Moment) -> Vec<String> {
        let over = self.0.extract_if(.., |_, permit| permit.until <= now);
        over.map(|(pool, _)| pool).collect()
    }

    pub(super) fn next_deadline(&self) -> Option<Moment> {
        self.0.values().map(|permit| permit.until).min()
    }
}
