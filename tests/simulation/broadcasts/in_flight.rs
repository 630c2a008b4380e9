//! Messages in flight: on the Unix sockets of all hosts, and in one direction of a TCP connection.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap, VecDeque};
use std::time::Duration;

use support::rng::Rng;
use zhit_core::protocol::{Message, Moment};

use super::network::{Arrived, HostStatus};

/// The percentage of messages on Unix sockets that arrive twice. Applies only to seeds that lose messages.
const REPEATED: f64 = 3.0;

/// One direction of a TCP connection.
#[derive(Default)]
pub(crate) struct Flow {
    pub(crate) queue: VecDeque<(Moment, Message)>,
    last_at: Moment,
}

struct Delivery {
    host: usize,
    /// The term of the broker that sends or receives the message. If that broker dies, the message is lost.
    term: u64,
    arrived: Arrived,
}

/// The Unix sockets of all hosts.
pub(crate) struct UnixSockets {
    rng: Rng,
    /// The percentage of messages that are lost. Unless it is zero, messages are also delayed and reordered.
    pub(crate) loss: f64,
    arrivals: BinaryHeap<Reverse<(Moment, u64)>>,
    deliveries: BTreeMap<u64, Delivery>,
    sent: u64,
}

impl Flow {
    pub(crate) fn push(&mut self, at: Moment, message: Message) {
        self.last_at = self.last_at.max(at);
        self.queue.push_back((self.last_at, message));
    }

    pub(crate) fn pop(&mut self, now: Moment) -> Option<Message> {
        self.queue
            .pop_front_if(|(at, _)| *at <= now)
            .map(|(_, message)| message)
    }
}

impl UnixSockets {
    pub(crate) fn new(mut rng: Rng) -> Self {
        Self {
            loss: if rng.chance(50.0) { 0.0 } else { 5.0 },
            rng,
            arrivals: BinaryHeap::new(),
            deliveries: BTreeMap::new(),
            sent: 0,
        }
    }

    /// Sends a message on a host's Unix socket. `term` identifies the broker that sends or receives it.
    pub(crate) fn send(&mut self, now: Moment, host: usize, term: u64, make: impl Fn() -> Arrived) {
        let lossy = self.loss > 0.0;
        let copies = if self.rng.chance(self.loss) {
            0
        } else {
            1 + u32::from(lossy && self.rng.chance(REPEATED))
        };
        for _ in 0..copies {
            let delay = if lossy {
                self.rng.millis(1..60)
            } else {
                Duration::from_millis(1)
            };
            self.sent += 1;
            self.arrivals.push(Reverse((now + delay, self.sent)));
            let arrived = make();
            self.deliveries.insert(self.sent, Delivery { host, term, arrived });
        }
    }

    pub(crate) fn deliver(&mut self, now: Moment, statuses: &[HostStatus], all: &mut Vec<Arrived>) {
        while let Some(Reverse((at, number))) = self.arrivals.peek().copied() {
            if at > now {
                return;
            }
            self.arrivals.pop();
            // A dead broker's connections are closed, so drop their messages.
            let delivery = self.deliveries.remove(&number);
            let delivery = delivery.filter(|delivery| statuses[delivery.host].term == Some(delivery.term));
            all.extend(delivery.map(|delivery| delivery.arrived));
        }
    }
}
