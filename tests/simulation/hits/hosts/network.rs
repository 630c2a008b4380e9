//! The clock, the connections and their faults. As with TCP, each connection preserves the order of its messages, but a
//! later connection can overtake an earlier one, and the two ends notice a break separately.

use std::collections::BTreeMap;
use std::time::Duration;

use support::rng::Rng;
use zhit_core::protocol::{Message, Moment, Peer};

use super::plan::{Plan, READY, START, Trouble};
use crate::seeds::Tally;

const NEVER: Moment = Moment::from_micros(u64::MAX);

/// How long a connection to an unplugged host still looks alive. libzmq gives up after the silence limit.
const NOTICED_AFTER: Duration = Duration::from_secs(3);

/// The number of round trips in an encrypted handshake.
const HANDSHAKE_ROUND_TRIPS: u32 = 4;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Process {
    Broker(usize),
    Worker(usize),
    Client(usize),
    Operator(usize),
}

/// A connection's number, which its broker also uses as the peer's address.
pub(super) type Line = usize;

/// The two ends of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum End {
    Caller,
    /// A broker, or a slot with its own socket.
    Callee,
}

struct Connection {
    caller: Process,
    host: usize,
    /// On the direct route, the index of the slot in its worker.
    slot: Option<usize>,
    is_local: bool,
    up_at: Moment,
    /// For each end: when it closes the connection, and when the latest message to it will arrive.
    closed_at: [Moment; 2],
    busy_until: [Moment; 2],
}

pub(super) struct Delivery {
    pub(super) line: Line,
    pub(super) to: End,
    pub(super) message: Message,
}

pub(super) struct Network {
    pub(super) now: Moment,
    pub(super) rng: Rng,
    pub(super) plan: Plan,
    pub(super) tally: Tally,
    connections: Vec<Connection>,
    under_way: BTreeMap<(Moment, u64), Box<Delivery>>,
    sent: u64,
    stalled_until: BTreeMap<Process, Moment>,
    is_traced: bool,
}

pub(super) fn line_of(peer: Peer) -> Line {
    Line::from_be_bytes(peer.routing_id().try_into().expect("the address of a connection"))
}

impl Network {
    pub(super) fn new(plan: Plan, is_traced: bool) -> Self {
        Self {
            now: START,
            rng: Rng::of([plan.seed, 8, 11]),
            plan,
            tally: Tally::new(),
            connections: Vec::new(),
            under_way: BTreeMap::new(),
            sent: 0,
            stalled_until: BTreeMap::new(),
            is_traced,
        }
    }

    /// Counts an event, and adds it to the trace.
    pub(super) fn note(&mut self, process: Process, what: &str) {
        *self.tally.entry(what.to_owned()).or_default() += 1;
        if self.is_traced {
            println!("{:?} {process:?}: {what}", self.now);
        }
    }

    /// How long it takes to connect to another machine.
    pub(super) fn handshake(&self) -> Duration {
        self.plan.round_trip * HANDSHAKE_ROUND_TRIPS
    }

    /// Makes a new connection to the broker of a host.
    pub(super) fn connect(&mut self, caller: Process, host: usize, is_local: bool) -> Line {
        self.connect_to(caller, host, None, is_local)
    }

    /// Makes a new connection to a host's slot or, if `slot` is `None`, to its broker.
    pub(super) fn connect_to(&mut self, caller: Process, host: usize, slot: Option<usize>, is_local: bool) -> Line {
        self.connections.push(Connection {
            caller,
            host,
            slot,
            is_local,
            up_at: self.now + self.handshake() * u32::from(!is_local),
            closed_at: [NEVER; 2],
            busy_until: [self.now; 2],
        });
        self.connections.len() - 1
    }

    /// Replaces a connection that has broken, as libzmq does. Returns whether messages can be sent.
    pub(super) fn keep_up(&mut self, line: &mut Line) -> bool {
        let Connection {
            caller,
            host,
            slot,
            is_local,
            closed_at,
            ..
        } = self.connections[*line];
        if closed_at[End::Caller as usize] <= self.now {
            *line = self.connect_to(caller, host, slot, is_local);
        }
        self.connections[*line].up_at <= self.now && !self.is_unplugged(*line, NOTICED_AFTER)
    }

    /// Closes the connection from the caller's end. Messages that the caller has already sent still arrive.
    pub(super) fn hang_up(&mut self, line: Line) {
        let connection = &mut self.connections[line];
        let read_at = connection.busy_until[End::Callee as usize].max(self.now);
        connection.closed_at = [self.now, read_at.min(connection.closed_at[End::Callee as usize])];
    }

    /// Closes the connections of this host's broker, which has died.
    pub(super) fn on_broker_died(&mut self, host: usize) {
        let is_its = |connection: &Connection| connection.host == host && connection.slot.is_none();
        let connections = &mut self.connections;
        for connection in connections.iter_mut().filter(|connection| is_its(connection)) {
            connection.closed_at = [self.now; 2];
        }
        self.under_way
            .retain(|_, next| next.to == End::Caller || !is_its(&connections[next.line]));
    }

    /// Closes the connections of this host's worker, which has died. Its last messages still reach clients, but not the
    /// broker.
    pub(super) fn on_worker_died(&mut self, host: usize) {
        let is_its = |connection: &Connection| {
            connection.caller == Process::Worker(host) || (connection.host == host && connection.slot.is_some())
        };
        let connections = &mut self.connections;
        for connection in connections.iter_mut().filter(|connection| is_its(connection)) {
            let read_at = connection.busy_until[End::Caller as usize].max(self.now);
            connection.closed_at = [read_at.min(connection.closed_at[End::Caller as usize]), self.now];
        }
        self.under_way
            .retain(|_, next| next.to == End::Caller || !is_its(&connections[next.line]));
    }

    pub(super) fn peer(&self, line: Line) -> Peer {
        let peer = Peer::from_routing_id(&line.to_be_bytes()).expect("a short id");
        if self.connections[line].is_local {
            peer
        } else {
            peer.public()
        }
    }

    pub(super) fn host(&self, line: Line) -> usize {
        self.connections[line].host
    }

    /// The slot that a direct connection leads to.
    pub(super) fn slot(&self, line: Line) -> Option<usize> {
        self.connections[line].slot
    }

    /// Whether a firewall silently drops the messages of this connection.
    fn is_filtered(&self, line: Line) -> bool {
        let connection = &self.connections[line];
        let is_active = self.plan.firewall_at.is_some_and(|at| at <= self.now);
        is_active && connection.slot.is_some() && !connection.is_local
    }

    pub(super) fn process(&self, line: Line, end: End) -> Process {
        match end {
            End::Caller => self.connections[line].caller,
            End::Callee if self.slot(line).is_some() => Process::Worker(self.host(line)),
            End::Callee => Process::Broker(self.host(line)),
        }
    }

    /// Whether either end of this connection has been unplugged for at least `span`.
    fn is_unplugged(&self, line: Line, span: Duration) -> bool {
        let Trouble::Unplugged(host, at) = self.plan.trouble else {
            return false;
        };
        let connection = &self.connections[line];
        !connection.is_local
            && at + span <= self.now
            && (connection.host == host || connection.caller == Process::Broker(host))
    }

    /// Decides with this probability whether a fault begins now. If so, returns when the fault ends.
    pub(super) fn draw_fault(&mut self, percent: f64) -> Option<Moment> {
        if !(READY..self.plan.heals_at).contains(&self.now) || !self.rng.chance(percent) {
            return None;
        }
        let longest = self.rng.pick(&[(2, 300), (6, 3000), (2, 6000), (1, 30_000)]);
        Some((self.now + self.rng.millis(0..longest)).min(self.plan.heals_at))
    }

    pub(super) fn stall(&mut self, process: Process, until: Moment) {
        self.note(process, "stalls");
        self.stalled_until.insert(process, until);
    }

    pub(super) fn is_running(&self, process: Process) -> bool {
        self.stalled_until.get(&process).is_none_or(|until| *until <= self.now)
    }

    /// Sends a message. Returns `false` if the sender knows that there is no connection.
    pub(super) fn send(&mut self, line: Line, to: End, message: Message) -> bool {
        let Connection {
            caller,
            is_local,
            up_at,
            closed_at,
            ..
        } = self.connections[line];
        if !(up_at..closed_at[1 - to as usize]).contains(&self.now) || self.is_unplugged(line, NOTICED_AFTER) {
            return false;
        }
        let may_fail = !is_local && matches!(caller, Process::Client(_) | Process::Operator(_));
        if closed_at[to as usize] <= self.now
            || self.is_unplugged(line, Duration::ZERO)
            || self.is_filtered(line)
            || (may_fail && self.disturb(line, to, &message))
        {
            return true;
        }
        let at = self.now + self.rng.micros(50..400) + self.plan.round_trip / 2 * u32::from(!is_local);
        let last_at = &mut self.connections[line].busy_until[to as usize];
        *last_at = at.max(*last_at);
        self.sent += 1;
        self.under_way
            .insert((*last_at, self.sent), Box::new(Delivery { line, to, message }));
        true
    }

    /// Randomly makes a connection fail at this message. Returns whether the message is lost.
    fn disturb(&mut self, line: Line, to: End, message: &Message) -> bool {
        // Fail more often on an OPEN that carries a request, because that is when the most can go wrong.
        let has_request = matches!(message, Message::Open(open) if !open.packet.segments.is_empty());
        let mut percent = self.plan.connection_faults * if has_request { 3.0 } else { 1.0 };
        if let Message::Close(_) = message {
            percent += self.plan.close_faults;
        }
        let Some(until) = self.draw_fault(percent) else {
            return false;
        };
        let now = self.now;
        let (what, held_until, closed_at, is_lost) = self.rng.pick(&[
            (3, ("connection holds messages back", until, [NEVER; 2], false)),
            (
                2,
                (
                    "connection delivers after its caller has left",
                    until,
                    [now, until],
                    false,
                ),
            ),
            (1, ("connection breaks before a message", now, [now; 2], true)),
            (2, ("connection breaks after a message", now, [now; 2], false)),
            (1, ("connection breaks unnoticed", now, [until, now], true)),
        ]);
        let connection = &mut self.connections[line];
        connection.busy_until[to as usize] = held_until.max(connection.busy_until[to as usize]);
        connection.closed_at = [0, 1].map(|end| closed_at[end].min(connection.closed_at[end]));
        self.note(self.process(line, End::Caller), what);
        is_lost
    }

    /// Advances the clock to the next message that a process reads, but not beyond `until`.
    pub(super) fn receive(&mut self, until: Moment) -> Option<Delivery> {
        while let Some(first) = self.under_way.first_entry().filter(|first| first.key().0 <= until) {
            let ((at, number), next) = first.remove_entry();
            self.now = at;
            let receiver = self.process(next.line, next.to);
            if self.is_running(receiver)
                && let Some(until) = self.draw_fault(self.plan.stalls)
            {
                self.stall(receiver, until);
            }
            // Only clients and operators lose unread messages when a connection closes. A stopped worker still finds a
            // dead broker's messages in its socket.
            let is_unread = matches!(receiver, Process::Client(_) | Process::Operator(_))
                && self.connections[next.line].closed_at[End::Caller as usize] <= at;
            if !self.is_running(receiver) {
                self.under_way.insert((self.stalled_until[&receiver], number), next);
            } else if !is_unread {
                if self.is_traced {
                    println!("{at:?} {receiver:?} on line {}: {:?}", next.line, next.message);
                }
                return Some(*next);
            }
        }
        self.now = until;
        None
    }
}
