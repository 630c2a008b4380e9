//! The broadcasts that are running or waiting on this host, for `zhit ping`. The broker learns about them from the
//! answers that it forwards. Workers repeat those every interval, so nothing needs to be stored for the next broker.

use std::collections::BTreeMap;
use std::time::Duration;

use super::Shared;
use crate::protocol::Moment;
use crate::protocol::ids::{BroadcastId, Peer, WorkerInstance};
use crate::protocol::limits::{ANSWER_KEPT_FOR, BROADCASTS_LISTED_MAX};
use crate::protocol::message::{Answer, Unfinished};
use crate::protocol::time::milliseconds;

#[derive(Clone, Debug, Default)]
pub(super) struct Broadcasts(BTreeMap<(WorkerInstance, BroadcastId), SeenBroadcast>);

#[derive(Clone, Debug)]
struct SeenBroadcast {
    received_at: Moment,
    reported_at: Moment,
    /// Whether it is queued behind another broadcast, or `None` if the worker's report did not say.
    waits: Option<bool>,
}

impl Broadcasts {
    pub(super) fn on_answer(&mut self, shared: &Shared, from: Peer, answer: &Answer) {
        let Some((member, _)) = shared.registry.key_of(from) else {
            return;
        };
        if answer.part.is_some() || answer.is_about_cancel {
            return;
        }
        let now = shared.now;
        let earlier = self.0.remove(&(member, answer.id));
        let standing = answer.standing.unwrap_or_default();
        if answer.status.is_none() && !standing.has_ended && self.0.len() < BROADCASTS_LISTED_MAX {
            let received_at = now.before(Duration::from_millis(standing.age_ms.into()));
            let seen = SeenBroadcast {
                received_at: earlier.map_or(received_at, |seen| seen.received_at),
                reported_at: now,
                waits: answer.standing.map(|standing| standing.behind.is_some()),
            };
            self.0.insert((member, answer.id), seen);
        }
    }

    fn of(&self, member: WorkerInstance) -> impl Iterator<Item = (&(WorkerInstance, BroadcastId), &SeenBroadcast)> {
        self.0
            .range((member, BroadcastId::default())..=(member, BroadcastId([u8::MAX; 16])))
    }

    pub(super) fn forget(&mut self, member: WorkerInstance) {
        self.0.retain(|(one, _), _| *one != member);
    }

    /// The broadcasts of the workers that `asker` may see.
    pub(super) fn list(&self, shared: &Shared, asker: Peer) -> impl Iterator<Item = Unfinished> {
        self.0.iter().filter_map(move |(&(member, id), seen)| {
            let worker = shared.registry.worker(member)?;
            // If a worker keeps sending heartbeats but no longer reports on the broadcast, its final answer was lost.
            let is_current = worker.last_message_at.since(seen.reported_at) < ANSWER_KEPT_FOR;
            let has_earlier = || self.of(member).any(|(_, other)| other.received_at < seen.received_at);
            (is_current && !shared.registry.hides(&worker.pool, asker)).then(|| Unfinished {
                id,
                worker: member.worker,
                age_ms: milliseconds(shared.now.since(seen.received_at)),
                waits: seen.waits.unwrap_or_else(has_earlier),
            })
        })
    }
}
