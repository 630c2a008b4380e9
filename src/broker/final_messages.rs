//! Delays reporting a worker's death until the broker has read the worker's last messages. Messages from other
//! processes do not extend the delay. Pure.

use std::collections::{BTreeSet, HashMap};
use std::time::Duration;

use zhit_core::protocol::{Moment, Peer, WorkerInstance};

/// How long libzmq needs to drain a dead worker's connections.
const READ_TIME: Duration = Duration::from_millis(10);

/// libzmq reads its connections round-robin. So if another connection was read this many times and the worker's was not
/// read at all, the worker's is empty. Twice is not enough, because a closing connection can make libzmq skip others.
const OTHER_READS_MIN: u32 = 4;

/// Workers whose processes have ended, but whose last messages may be unread.
#[derive(Debug, Default)]
pub(super) struct FinalMessages {
    ended: Vec<Ended>,
    /// How often each other connection was read since an exited worker's last message, or since its read time expired.
    other_reads: HashMap<Peer, u32>,
}

#[derive(Debug)]
struct Ended {
    worker: WorkerInstance,
    peers: BTreeSet<Peer>,
    read_until: Moment,
    is_due: bool,
}

impl FinalMessages {
    /// Records that a worker's process exited. `peers` are its connections.
    pub(super) fn on_ended(&mut self, now: Moment, worker: WorkerInstance, peers: BTreeSet<Peer>) {
        self.ended.push(Ended {
            worker,
            peers,
            read_until: now + READ_TIME,
            is_due: false,
        });
    }

    /// Call this at the start of each turn of the loop.
    pub(super) fn on_turn(&mut self, now: Moment) {
        for ended in self
            .ended
            .iter_mut()
            .filter(|ended| !ended.is_due && ended.read_until <= now)
        {
            ended.is_due = true;
            self.other_reads.clear();
        }
    }

    /// Records that the loop read a message from this connection.
    pub(super) fn on_message(&mut self, from: Peer) {
        if self.ended.is_empty() {
            return;
        }
        if self.ended.iter().any(|ended| ended.peers.contains(&from)) {
            return self.other_reads.clear();
        }
        *self.other_reads.entry(from).or_default() += 1;
    }

    /// Returns the workers whose last messages have been read. Call this after reading a turn's messages, with
    /// `is_drained` set if none were left unread.
    pub(super) fn take_finished(&mut self, is_drained: bool) -> Vec<WorkerInstance> {
        if !is_drained && self.other_reads.values().all(|times| *times < OTHER_READS_MIN) {
            return Vec::new();
        }
        let over = self.ended.extract_if(.., |ended| ended.is_due);
        over.map(|ended| ended.worker).collect()
    }

    /// The latest time at which the next turn of the loop must start.
    pub(super) fn next_deadline(&self) -> Option<Moment> {
        self.ended.iter().map(|ended| ended.read_until).min()
    }
}

#[cfg(test)]
mod tests {
    use zhit_core::protocol::ids::{Incarnation, WorkerId};

    use super::*;

    const WORKER: WorkerInstance = WorkerInstance::new(WorkerId(1), Incarnation(7));

    fn peer(number: u8) -> Peer {
        Peer::from_routing_id(&[0, number]).unwrap()
    }

    /// A worker with one connection, whose read time is over.
    fn ended_worker() -> FinalMessages {
        let mut messages = FinalMessages::default();
        messages.on_ended(Moment::ZERO, WORKER, BTreeSet::from([peer(1)]));
        messages.on_turn(Moment::ZERO);
        assert_eq!(
            messages.take_finished(true),
            [],
            "its connections may not have been read yet"
        );
        messages.on_turn(messages.next_deadline().unwrap());
        messages
    }

    #[test]
    fn a_death_is_reported_after_all_messages_are_read() {
        let mut messages = ended_worker();
        assert_eq!(messages.take_finished(false), []);
        assert_eq!(messages.take_finished(true), [WORKER]);
        assert_eq!((messages.take_finished(true), messages.next_deadline()), (vec![], None));
    }

    #[test]
    fn a_death_is_reported_after_the_workers_last_message_while_others_go_on_sending() {
        let mut messages = ended_worker();
        for _ in 0..100 {
            (1..=3).for_each(|number| messages.on_message(peer(number)));
            assert_eq!(messages.take_finished(false), [], "there may be more");
        }
        // Each of the other two connections was read once since the worker's last message.
        let more = (0..100).take_while(|_| {
            (2..=3).for_each(|number| messages.on_message(peer(number)));
            messages.take_finished(false).is_empty()
        });
        assert_eq!(more.count() as u32, OTHER_READS_MIN - 2);
    }
}
