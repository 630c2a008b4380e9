//! The events that have not happened yet.

use std::cmp::Ordering;
use std::collections::BinaryHeap;
use std::time::Duration;

use zhit_core::protocol::Moment;

use super::world::{Event, Node};

pub(super) struct Entry {
    pub(super) at: Moment,
    /// Orders simultaneous events.
    pub(super) number: u64,
    pub(super) node: Node,
    pub(super) event: Event,
}

/// The earliest entry is the greatest, so that the heap returns it first.
impl Ord for Entry {
    fn cmp(&self, other: &Self) -> Ordering {
        (other.at, other.number).cmp(&(self.at, self.number))
    }
}

impl PartialOrd for Entry {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Entry {
    fn eq(&self, other: &Self) -> bool {
        self.number == other.number
    }
}

impl Eq for Entry {}

struct InFlight {
    from: Node,
    to: Node,
    arrives_at: Moment,
}

#[derive(Default)]
pub(super) struct Agenda {
    entries: BinaryHeap<Entry>,
    count: u64,
    /// Indexed by the node's kind and number.
    alarms: [Vec<Option<Moment>>; Node::KINDS],
    in_flight: Vec<InFlight>,
}

impl Agenda {
    pub(super) fn push(&mut self, at: Moment, node: Node, event: Event) {
        self.count += 1;
        self.entries.push(Entry {
            at,
            number: self.count,
            node,
            event,
        });
    }

    pub(super) fn pop(&mut self) -> Option<Entry> {
        self.entries.pop()
    }

    /// The time of the node's next alarm.
    pub(super) fn alarm(&mut self, node: Node) -> &mut Option<Moment> {
        let (kind, number) = node.kind_and_number();
        let alarms = &mut self.alarms[usize::from(kind)];
        if alarms.len() <= number {
            alarms.resize(number + 1, None);
        }
        &mut alarms[number]
    }

    /// Returns when a message arrives: after its delay, but not before an earlier message between the same nodes.
    pub(super) fn arrival(&mut self, now: Moment, from: Node, to: Node, delay: Duration) -> Moment {
        self.in_flight.retain(|message| message.arrives_at > now);
        let mut arrives_at = now + delay;
        for earlier in &self.in_flight {
            if earlier.from == from && earlier.to == to {
                arrives_at = arrives_at.max(earlier.arrives_at);
            }
        }
        self.in_flight.push(InFlight { from, to, arrives_at });
        arrives_at
    }
}
