//! Follows libzmq's handshakes with another host: whether they make progress, and why they fail.

use std::os::fd::RawFd;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use zhit_core::protocol::limits::CONNECT_TIMEOUT;
use zhit_core::unreachable::Refusal;
use zmq::{DONTWAIT, Socket, SocketEvent};

use super::{Context, NetError};
use crate::os::tcp;

/// The maximum number of monitors that a context starts in advance, before anyone needs their results. Each monitor
/// takes two sockets, and a broker may connect to thousands of hosts at the same time.
const EARLY_MONITORS_MAX: usize = 16;

/// A counter that gives each of this process's monitors a unique endpoint.
static MONITORS: AtomicU64 = AtomicU64::new(0);

/// Receives the handshake events of a socket. Call [`zmq_ext::stop_monitor`] before you drop it.
pub(super) struct Monitor {
    events: Socket,
    attempt: Attempt,
    /// The result of the last completed attempt.
    refusal: Option<Refusal>,
    _ticket: Weak<()>,
}

/// An attempt to reach a host, with one connection for each key that the host may have.
#[derive(Default)]
struct Attempt {
    /// How many connections the host has yet to accept. Any further ones are libzmq's retries after a failure.
    expected: usize,
    /// The connections that the host has accepted and not closed.
    open: Vec<RawFd>,
    failure: Option<Refusal>,
    /// Whether the previous attempt ended with an open connection whose handshake had stalled.
    follows_stall: bool,
    /// Whether the latest connection was not even accepted.
    is_rejected: bool,
}

impl Monitor {
    /// Whether this context can afford a monitor that may turn out to be unnecessary.
    pub(super) fn has_room(context: &Context) -> bool {
        Arc::weak_count(&context.monitors) < EARLY_MONITORS_MAX
    }

    pub(super) fn new(context: &Context, socket: &Socket) -> Result<Self, NetError> {
        let endpoint = format!("inproc://monitor-{}", MONITORS.fetch_add(1, Ordering::Relaxed));
        let events = context.socket(zmq::PAIR)?;
        events.set_linger(0)?;
        // Make the queue unbounded, because libzmq would stall all connections if it filled up. Each connection attempt
        // produces at most three events.
        events.set_rcvhwm(0)?;
        let wanted = [
            SocketEvent::CONNECTED,
            SocketEvent::CLOSED,
            SocketEvent::DISCONNECTED,
            SocketEvent::HANDSHAKE_SUCCEEDED,
            SocketEvent::HANDSHAKE_FAILED_AUTH,
            SocketEvent::HANDSHAKE_FAILED_NO_DETAIL,
            SocketEvent::HANDSHAKE_FAILED_PROTOCOL,
        ];
        socket.monitor(
            &endpoint,
            wanted.into_iter().fold(0, |all, event| all | i32::from(event as u16)),
        )?;
        events.connect(&endpoint)?;
        Ok(Self {
            events,
            attempt: Attempt::default(),
            refusal: None,
            _ticket: Arc::downgrade(&context.monitors),
        })
    }

    /// Starts a new attempt, in which the socket replaces its earlier connections with `expected` new ones.
    pub(super) fn begin_attempt(&mut self, expected: usize) {
        self.read_events();
        if self.attempt.failure.is_none() && self.attempt.open.is_empty() {
            // Nothing answered during the last attempt, so an earlier refusal is out of date.
            self.refusal = None;
        }
        self.attempt = Attempt {
            expected,
            follows_stall: !self.attempt.open.is_empty(),
            ..Attempt::default()
        };
    }

    /// Why the last attempt failed; `None` if it succeeded or the first attempt is still in progress.
    pub(super) fn refusal(&mut self) -> Option<Refusal> {
        self.read_events();
        self.refusal
    }

    /// Whether nothing accepted the latest connection.
    pub(super) fn finds_nobody(&mut self) -> bool {
        self.read_events();
        self.attempt.is_rejected
    }

    /// Whether the host has answered a step of the handshake within [`CONNECT_TIMEOUT`]. An open connection alone
    /// proves little, because the kernel accepts connections even for a stopped broker.
    pub(super) fn sees_progress(&mut self) -> bool {
        self.read_events();
        let mut silences = self.attempt.open.iter().copied().filter_map(tcp::silence_of);
        silences.any(|silence| silence < CONNECT_TIMEOUT)
    }

    /// Whether the host accepts connections, but does not answer the handshake.
    pub(super) fn is_stalled(&mut self) -> bool {
        let sees_progress = self.sees_progress();
        let attempt = &self.attempt;
        if attempt.open.is_empty() {
            return attempt.follows_stall && attempt.expected > 0;
        }
        attempt.follows_stall || !sees_progress
    }

    fn read_events(&mut self) {
        let attempt = &mut self.attempt;
        while let Ok(frames) = self.events.recv_multipart(DONTWAIT) {
            match parse(&frames) {
                Some((SocketEvent::CONNECTED, socket)) => {
                    attempt.is_rejected = false;
                    if attempt.expected > 0 {
                        attempt.expected -= 1;
                        attempt.open.push(socket);
                    }
                }
                // A broker that dies during a handshake aborts it just like one that expects another key. Only
                // libzmq's next try tells them apart: if nothing listens any more, the broker did not refuse anyone.
                Some((SocketEvent::CLOSED, _)) => {
                    attempt.is_rejected = true;
                    attempt.failure.take_if(|failure| *failure == Refusal::OtherKey);
                    self.refusal.take_if(|refusal| *refusal == Refusal::OtherKey);
                }
                Some((SocketEvent::DISCONNECTED, socket)) => attempt.open.retain(|open| *open != socket),
                Some((SocketEvent::HANDSHAKE_SUCCEEDED, _)) => {
                    attempt.failure = None;
                    self.refusal = None;
                }
                Some((SocketEvent::HANDSHAKE_FAILED_AUTH, _)) => attempt.failure = Some(Refusal::UnknownKey),
                // A host with another key cannot decrypt the greeting, and disconnects.
                Some((SocketEvent::HANDSHAKE_FAILED_NO_DETAIL | SocketEvent::HANDSHAKE_FAILED_PROTOCOL, _)) => {
                    attempt.failure.get_or_insert(Refusal::OtherKey);
                }
                _ => {}
            }
        }
        // When two keys are listed, the wrong one fails a round trip before the right one succeeds.
        if attempt.expected == 0 && attempt.open.is_empty() {
            self.refusal = attempt.failure;
        }
    }
}

/// An event and its value, which are in the first frame. The second frame names the endpoint.
fn parse(frames: &[Vec<u8>]) -> Option<(SocketEvent, i32)> {
    let (number, value) = frames.first()?.split_first_chunk()?;
    let event = SocketEvent::from_raw(u16::from_ne_bytes(*number));
    Some((event, i32::from_ne_bytes(*value.first_chunk()?)))
}
