//! What has really happened, as opposed to what clients were told.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use zhit_core::protocol::limits::{INTERVAL, TTL};
use zhit_core::protocol::{Attach, HitKey, Moment};

/// The content of a request, which the handler echoes. It identifies the request whatever number the Hit gives it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Request {
    pub(super) client: usize,
    /// Counts the requests of this client, from 0.
    pub(super) index: usize,
}

impl Request {
    pub(super) fn to_bytes(self) -> Bytes {
        Bytes::from(vec![self.client as u8, self.index as u8])
    }

    pub(super) fn from_bytes(bytes: &[u8]) -> Self {
        let [client, index] = bytes.try_into().expect("a whole request");
        Self {
            client: client.into(),
            index: index.into(),
        }
    }
}

/// A request that a handler has started.
#[derive(Clone, Copy, Debug)]
pub(super) struct Run {
    pub(super) request: Request,
    /// Its number in the Hit.
    pub(super) seq: u64,
    /// The host, and the index of the slot.
    pub(super) slot: (usize, usize),
    pub(super) started_at: Moment,
}

#[derive(Default)]
pub(super) struct Books {
    /// The runs of each Hit, in their order.
    pub(super) runs: BTreeMap<HitKey, Vec<Run>>,
    /// When a slot of this host last ended the Hit.
    pub(super) ended_at: BTreeMap<(usize, HitKey), Moment>,
    /// The Hits whose handlers have crashed.
    pub(super) crashed: BTreeSet<HitKey>,
    /// The clients whose processes have exited.
    pub(super) exited: BTreeSet<usize>,
    /// The Hits that a broker has ended for an operator.
    pub(super) closed: BTreeSet<HitKey>,
    /// The attach number of the first OPEN of each Hit that a host has got since the faults ended, and when it arrived.
    pub(super) asked: BTreeMap<(usize, HitKey), (Attach, Moment)>,
    /// The Hits for which a slot has waited out the ttl, although their client had returned to its host.
    pub(super) stranded: BTreeSet<HitKey>,
}

impl Books {
    /// A slot of this host has given up waiting for the client with this attach number.
    pub(super) fn on_expired(&mut self, now: Moment, host: usize, key: HitKey, attach: Attach) {
        let has_returned =
            |(later, at): &(Attach, Moment)| *later > attach && (INTERVAL..TTL).contains(&now.since(*at));
        if self.asked.get(&(host, key)).is_some_and(has_returned) {
            self.stranded.insert(key);
        }
    }
}
