//! Records what really happened, as opposed to what clients were told.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use zhit_core::protocol::limits::{INTERVAL, TTL};
use zhit_core::protocol::{Attach, HitKey, Moment};

/// The content of a request, which the handler echoes. It identifies the request independently of its number in the
/// Hit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Request {
    pub(super) client: usize,
    /// The request's index among this client's requests.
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
    /// The request's number in the Hit.
    pub(super) seq: u64,
    /// The host, and the index of the slot.
    pub(super) slot: (usize, usize),
    pub(super) started_at: Moment,
}

#[derive(Default)]
pub(super) struct Books {
    /// The runs of each Hit, in order.
    pub(super) runs: BTreeMap<HitKey, Vec<Run>>,
    /// For each host and Hit, when a slot last ended that Hit.
    pub(super) ended_at: BTreeMap<(usize, HitKey), Moment>,
    /// The Hits whose handlers have crashed.
    pub(super) crashed: BTreeSet<HitKey>,
    /// When a slot asked the program of each Hit to exit, because the Hit was over.
    pub(super) retired_at: BTreeMap<HitKey, Moment>,
    /// When the program of each Hit exited after its last request, and whether it had saved its work.
    pub(super) exits: BTreeMap<HitKey, (Moment, bool)>,
    /// The clients whose processes have exited.
    pub(super) exited: BTreeSet<usize>,
    /// The Hits that a broker has ended for an operator.
    pub(super) closed: BTreeSet<HitKey>,
    /// For each host and Hit, the attach number and arrival time of the first OPEN after the faults ended.
    pub(super) asked: BTreeMap<(usize, HitKey), (Attach, Moment)>,
    /// The Hits for which a slot waited out the whole ttl, although the client had already returned to the slot's host.
    pub(super) stranded: BTreeSet<HitKey>,
}

impl Books {
    /// Records that a slot on this host gave up waiting for the client with this attach number.
    pub(super) fn on_expired(&mut self, now: Moment, host: usize, key: HitKey, attach: Attach) {
        let has_returned =
            |(later, at): &(Attach, Moment)| *later > attach && (INTERVAL..TTL).contains(&now.since(*at));
        if self.asked.get(&(host, key)).is_some_and(has_returned) {
            self.stranded.insert(key);
        }
    }
}
