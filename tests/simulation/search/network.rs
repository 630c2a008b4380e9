//! The clock, the pending events, and the connections between processes.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use zhit_core::protocol::{Message, Moment, Peer, Term};

pub(super) const START: Moment = Moment::from_micros(1_000_000_000);

pub(super) const LATENCY: Duration = Duration::from_micros(100);

/// A process, or a thread with its own connections.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Node {
    Broker(usize),
    /// A worker's control thread.
    Control(usize),
    Slot(usize),
    /// A worker's server, in a scenario with a listener.
    Server(usize),
    Client(usize),
    /// Stands for the systems that start processes, and never pauses.
    Supervisor,
}

impl Node {
    pub(super) const fn role(self) -> &'static str {
        match self {
            Self::Broker(_) => "broker",
            Self::Control(_) => "worker",
            Self::Slot(_) => "slot",
            Self::Server(_) => "server",
            Self::Client(_) => "client",
            Self::Supervisor => "supervisor",
        }
    }
}

impl fmt::Display for Node {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Broker(index)
            | Self::Control(index)
            | Self::Slot(index)
            | Self::Server(index)
            | Self::Client(index) => {
                write!(f, "{} {index}", self.role())
            }
            Self::Supervisor => f.write_str(self.role()),
        }
    }
}

pub(super) struct Delivery {
    pub(super) connection: usize,
    pub(super) from: Node,
    pub(super) message: Message,
}

impl Delivery {
    /// The name under which the recipient knows the connection.
    pub(super) fn peer(&self) -> Peer {
        Peer::from_routing_id(&self.connection.to_be_bytes()).unwrap()
    }
}

pub(super) enum Event {
    Message(Box<Delivery>),
    Tick,
    /// A pause ends, and the process performs the actions that it had already decided on.
    Wake,
    Connected,
    Heartbeat,
    Sigterm,
    GraceOver,
    CallerArrives,
    CallerLeaves,
    StartBroker {
        host: usize,
    },
    StartWorker {
        host: usize,
    },
    /// The broker of this term has killed the handlers of a dead worker.
    WorkerCleared {
        term: Term,
        worker: usize,
    },
    /// The turn of that broker's cleanup thread.
    Prune {
        term: Term,
    },
    /// Records may have expired since the last such event.
    TtlPassed,
}

struct Connection {
    dialler: Node,
    acceptor: Node,
    is_open: bool,
    stalled_until: Moment,
}

/// When an event is due. The number keeps simultaneous events in order.
type EventKey = (Moment, i64);

#[derive(Default)]
pub(super) struct Network {
    pub(super) now: Moment,
    events: BTreeMap<EventKey, (Node, Event)>,
    event_count: i64,
    connections: Vec<Connection>,
    offline_until: BTreeMap<Node, Moment>,
    paused_until: BTreeMap<Node, Moment>,
}

impl Network {
    pub(super) fn new() -> Self {
        Self {
            now: START,
            ..Self::default()
        }
    }

    pub(super) fn schedule(&mut self, after: Duration, node: Node, event: Event) {
        self.event_count += 1;
        self.events.insert((self.now + after, self.event_count), (node, event));
    }

    /// Like [`schedule`](Self::schedule), but before all other events of that moment.
    pub(super) fn schedule_first(&mut self, after: Duration, node: Node, event: Event) {
        self.event_count += 1;
        self.events.insert((self.now + after, -self.event_count), (node, event));
    }

    /// When the next event is due. Those of paused processes are postponed.
    pub(super) fn next_event_at(&mut self) -> Moment {
        loop {
            let (&(due, number), &(node, _)) = self.events.first_key_value().expect("another ttl always passes");
            let runs_from = self.runs_from(node);
            if runs_from <= due {
                return due;
            }
            let event = self.pop();
            self.events.insert((runs_from, number), event);
        }
    }

    pub(super) fn peek(&self) -> &(Node, Event) {
        self.events.first_key_value().unwrap().1
    }

    pub(super) fn pop(&mut self) -> (Node, Event) {
        self.events.pop_first().unwrap().1
    }

    /// The messages that have been sent but not read, with their recipients.
    pub(super) fn in_flight(&self) -> impl Iterator<Item = (Node, &Message)> {
        self.events.values().filter_map(|(to, event)| match event {
            Event::Message(delivery) => Some((*to, &delivery.message)),
            _ => None,
        })
    }

    // Pauses.

    pub(super) fn pause(&mut self, node: Node, span: Duration) {
        self.paused_until
            .insert(node, self.runs_from(node).max(self.now + span));
        self.schedule_first(span, node, Event::Wake);
    }

    pub(super) fn end_pause(&mut self, node: Node) {
        self.paused_until.remove(&node);
    }

    pub(super) fn runs_from(&self, node: Node) -> Moment {
        match self.paused_until.get(&node) {
            Some(until) => self.now.max(*until),
            None => self.now,
        }
    }

    pub(super) fn is_paused(&self, node: Node) -> bool {
        self.runs_from(node) > self.now
    }

    /// How much longer this node cannot connect.
    pub(super) fn offline_for(&self, node: Node) -> Duration {
        match self.offline_until.get(&node) {
            Some(until) => until.since(self.now),
            None => Duration::ZERO,
        }
    }

    // Connections.

    /// Finds or makes a connection to a living process.
    pub(super) fn connect(&mut self, dialler: Node, acceptor: Node) -> Option<usize> {
        let mut all = self.connections.iter();
        let known = all.rposition(|one| one.is_open && one.dialler == dialler && one.acceptor == acceptor);
        if known.is_some() || !self.offline_for(dialler).is_zero() {
            return known;
        }
        self.connections.push(Connection {
            dialler,
            acceptor,
            is_open: true,
            stalled_until: Moment::ZERO,
        });
        Some(self.connections.len() - 1)
    }

    pub(super) fn dialler(&self, connection: usize) -> Node {
        self.connections[connection].dialler
    }

    /// Returns false if the connection has closed.
    pub(super) fn send_on(&mut self, connection: usize, from: Node, message: Message) -> bool {
        let ends = &self.connections[connection];
        if !ends.is_open {
            return false;
        }
        let to = if from == ends.dialler {
            ends.acceptor
        } else {
            ends.dialler
        };
        let delay = ends.stalled_until.since(self.now).max(LATENCY);
        let delivery = Delivery {
            connection,
            from,
            message,
        };
        self.schedule(delay, to, Event::Message(Box::new(delivery)));
        true
    }

    /// Sends on the connection of an earlier [`Delivery`].
    pub(super) fn reply(&mut self, from: Node, to: Peer, message: Message) -> bool {
        let connection = usize::from_be_bytes(to.routing_id().try_into().unwrap());
        self.send_on(connection, from, message)
    }

    /// Closes a node's connections, and drops the messages for it. What it has sent still arrives.
    pub(super) fn disconnect(&mut self, node: Node) {
        for connection in &mut self.connections {
            if connection.dialler == node || connection.acceptor == node {
                connection.is_open = false;
            }
        }
        self.events
            .retain(|_, (to, event)| *to != node || !matches!(event, Event::Message(_)));
    }

    /// Drops the unread messages that this node has sent.
    pub(super) fn lose_messages_of(&mut self, node: Node) {
        self.events
            .retain(|_, (_, event)| !matches!(event, Event::Message(delivery) if delivery.from == node));
    }

    /// Keeps a node from making connections for a while.
    pub(super) fn reconnect_after(&mut self, node: Node, span: Duration) {
        let span = span.max(self.offline_for(node));
        self.offline_until.insert(node, self.now + span);
        self.schedule(span, node, Event::Connected);
    }

    /// Makes the chosen unread messages wait for at least this long.
    pub(super) fn delay(&mut self, is_chosen: impl Fn(&Delivery) -> bool, span: Duration) {
        let until = self.now + span;
        let chosen = self.events.extract_if(
            ..,
            |_, (_, event)| matches!(event, Event::Message(one) if is_chosen(one)),
        );
        for ((due, number), event) in chosen.collect::<Vec<_>>() {
            self.events.insert((due.max(until), number), event);
        }
    }

    /// Holds up a connection's messages in both directions, without changing their order.
    pub(super) fn stall(&mut self, connection: usize, span: Duration) {
        let until = &mut self.connections[connection].stalled_until;
        *until = (self.now + span).max(*until);
        self.delay(|delivery| delivery.connection == connection, span);
    }
}
