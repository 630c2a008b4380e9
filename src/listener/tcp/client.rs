//! One TCP client, from the handshake until its connection closes.

use std::net::SocketAddr;
use std::os::fd::{AsFd, OwnedFd};
use std::time::Duration;

use bytes::Bytes;
use rustix::event::epoll::EventFlags;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::net::{AddressFamily, SocketFlags, SocketType, socketpair, sockopt};
use tracing::warn;
use zhit_core::frame::Over;
use zhit_core::protocol::limits::{CALLER_BYTES_MAX, CHUNK_BYTES_MAX};
use zhit_core::protocol::{Moment, SocketFraming};
use zhit_core::{Exit, frame};

use super::tls::{Encryption, explain};
use crate::listener::greeting::{PROXY_REFUSAL, is_proxy_header};
use crate::listener::guest::Guest;
use crate::listener::table::{Descriptor, Watched, events};
use crate::net::Interest;
use crate::os::flood;
use crate::sockets::{LeavingConnection, Stream};

/// How long a client may take for the handshake.
const HANDSHAKE_MAX: Duration = Duration::from_secs(10);

/// The first byte of a TLS handshake.
const TLS_HANDSHAKE: u8 = 22;

/// The maximum number of chunks to move in each direction per turn, so that other clients are not starved.
const CHUNKS_PER_TURN_MAX: usize = 8;

pub(super) enum Client {
    /// The TLS handshake is in progress, so the client is not identified yet.
    Greeting(Greeting),
    /// Bytes are relayed to the listener, or to the slot that received the connection.
    Bridged(Bridge),
    /// The Hit is over or was refused, but the client may still be reading its last bytes.
    Leaving(LeavingConnection),
    /// The connection is closed.
    Closed,
}

pub(super) struct Greeting {
    stream: Stream,
    tls: Box<Encryption>,
    from: SocketAddr,
    until: Moment,
    /// True until the first bytes arrive.
    is_first: bool,
}

pub(super) struct Bridge {
    stream: Stream,
    tls: Option<Box<Encryption>>,
    framing: SocketFraming,
    /// The bridge's end of the socket pair. The listener has the other end.
    inner: Stream,
}

/// A client that may use the listener: the listener's end of the pair, and who the client is.
pub(in crate::listener) type Admitted = (OwnedFd, Guest);

/// The next phase, and the connection for the listener if the client has just been admitted.
pub(super) type TurnOutcome = (Client, Option<Admitted>);

impl Client {
    /// A client that has just connected.
    pub(super) fn new(
        now: Moment,
        fd: OwnedFd,
        from: SocketAddr,
        tls: Option<Encryption>,
        framing: SocketFraming,
    ) -> TurnOutcome {
        let stream = Stream::new(fd);
        match tls {
            Some(tls) => {
                let tls = Box::new(tls);
                let until = now + HANDSHAKE_MAX;
                let greeting = Greeting {
                    stream,
                    tls,
                    from,
                    until,
                    is_first: true,
                };
                (Self::Greeting(greeting), None)
            }
            None => Bridge::begin(now, stream, None, framing, Guest::new("", from.ip(), None)),
        }
    }

    /// Makes as much progress as possible without blocking.
    pub(super) fn turn(self, now: Moment, framing: SocketFraming) -> TurnOutcome {
        match self {
            Self::Greeting(greeting) => greeting.turn(now, framing),
            Self::Bridged(bridge) => (bridge.turn(now), None),
            Self::Leaving(mut leaving) => {
                let is_over = leaving.turn(now);
                if !leaving.is_unread() {
                    reset_at_close(&leaving, false);
                }
                (if is_over { Self::Closed } else { Self::Leaving(leaving) }, None)
            }
            Self::Closed => (self, None),
        }
    }
}

impl Watched for Client {
    /// The client's connection, and the inner one.
    fn descriptors(&self) -> [Descriptor<'_>; 2] {
        // With no events of interest, leave the descriptor out of epoll, which would otherwise report a hang-up
        // repeatedly.
        let watch = |fd, events: EventFlags| Some((fd, Some(events).filter(|events| !events.is_empty())));
        let writes = |stream: &Stream| Interest::WRITE.when(stream.unwritten() > 0);
        match self {
            Self::Greeting(Greeting { stream, .. }) => {
                [watch(stream.as_fd(), events(Interest::READ | writes(stream))), None]
            }
            Self::Bridged(Bridge {
                stream, inner, framing, ..
            }) => {
                let reads = |from: &Stream, to: &Stream| {
                    Interest::READ.when(!from.has_ended() && to.unwritten() < CALLER_BYTES_MAX)
                };
                let mut outer = events(reads(stream, inner) | writes(stream));
                // Detect a disconnect even while we are not reading from the client.
                outer.set(EventFlags::RDHUP, *framing == SocketFraming::Zhit);
                let of_inner = events(reads(inner, stream) | writes(inner));
                [watch(stream.as_fd(), outer), watch(inner.as_fd(), of_inner)]
            }
            Self::Leaving(leaving) => [watch(leaving.as_fd(), events(leaving.interest())), None],
            Self::Closed => [None, None],
        }
    }

    fn next_deadline(&self) -> Option<Moment> {
        match self {
            Self::Greeting(greeting) => Some(greeting.until),
            Self::Leaving(leaving) => leaving.next_deadline(),
            Self::Bridged(_) | Self::Closed => None,
        }
    }

    fn is_closed(&self) -> bool {
        matches!(self, Self::Closed)
    }
}

impl Greeting {
    fn log_timeout(&self, now: Moment) {
        let cause = if self.is_first {
            "the caller sent nothing; check that it uses TLS"
        } else {
            "the caller stopped halfway; check whether it hangs, or the network drops large packets"
        };
        let seconds = HANDSHAKE_MAX.as_secs();
        let text = format!("{}: the TLS handshake timed out after {seconds}s: {cause}", self.from);
        log(now, &text);
    }

    fn turn(mut self, now: Moment, framing: SocketFraming) -> TurnOutcome {
        let mut early = Vec::new();
        while let Some(bytes) = self.stream.read(CHUNK_BYTES_MAX) {
            if self.is_first && bytes[0] != TLS_HANDSHAKE {
                let (logged, why) = if is_proxy_header(&bytes) {
                    (PROXY_REFUSAL, PROXY_REFUSAL)
                } else {
                    (
                        "it does not use TLS",
                        "this address needs TLS, but you sent something else",
                    )
                };
                log(now, &format!("refused {}: {logged}", self.from));
                let why = format!("{why}; nothing ran");
                return refuse(now, self.stream, None, framing, &Over::new(Exit::Refused, why));
            }
            self.is_first = false;
            let plain = self.tls.decrypt(&bytes);
            self.stream.write(self.tls.encrypt(&[]));
            match plain {
                Ok(plain) => early.extend_from_slice(&plain),
                Err(error) => {
                    log(
                        now,
                        &format!("{}: the TLS handshake failed: {}", self.from, explain(&error)),
                    );
                    return (leave(now, self.stream, None), None);
                }
            }
            if !self.tls.is_handshaking() {
                break;
            }
        }
        self.stream.flush();
        // Health checks connect and disconnect immediately, so this is not worth a log line.
        if self.stream.has_ended() || self.stream.is_broken() {
            return (Client::Closed, None);
        }
        if self.until <= now {
            self.log_timeout(now);
            return (Client::Closed, None);
        }
        if self.tls.is_handshaking() {
            return (Client::Greeting(self), None);
        }
        match self.tls.guest() {
            Ok((name, known)) => {
                let guest = Guest::new(&name, self.from.ip(), known);
                let (client, admitted) = Bridge::begin(now, self.stream, Some(self.tls), framing, guest);
                let Client::Bridged(mut bridge) = client else {
                    return (client, admitted);
                };
                bridge.inner.write(early.into());
                (bridge.turn(now), admitted)
            }
            Err(why) => {
                log(now, &format!("refused {}: {why}", self.from));
                let over = Over::new(Exit::Refused, format!("{why}; nothing ran"));
                refuse(now, self.stream, Some(self.tls), framing, &over)
            }
        }
    }
}

/// Sets whether the client sees a reset instead of EOF when this process closes the connection or exits. Without the
/// reset, a `raw` client would mistake a partial reply for a complete one.
fn reset_at_close(connection: impl AsFd, resets: bool) {
    // This cannot fail: the descriptor is a socket.
    let _ = sockopt::set_socket_linger(connection, resets.then_some(Duration::ZERO));
}

/// Tells a client why it is refused.
fn refuse(
    now: Moment,
    stream: Stream,
    tls: Option<Box<Encryption>>,
    framing: SocketFraming,
    over: &Over,
) -> TurnOutcome {
    let mut last = (framing == SocketFraming::Zhit).then(|| frame::over(over));
    if let Some(mut tls) = tls {
        last = Some([tls.encrypt(&last.unwrap_or_default()), tls.finish()].concat().into());
    }
    (leave(now, stream, last), None)
}

/// Lets a client read its last bytes.
fn leave(now: Moment, mut stream: Stream, last: Option<Bytes>) -> Client {
    stream.write(last.unwrap_or_default());
    stream.close_output();
    stream.flush();
    reset_at_close(&stream, stream.unwritten() > 0);
    Client::Leaving(LeavingConnection::new(now, stream))
}

impl Bridge {
    /// Creates a socket pair and passes one end to the listener.
    fn begin(
        now: Moment,
        stream: Stream,
        tls: Option<Box<Encryption>>,
        framing: SocketFraming,
        guest: Guest,
    ) -> TurnOutcome {
        let pair = socketpair(AddressFamily::UNIX, SocketType::STREAM, SocketFlags::CLOEXEC, None);
        let (inner, fd) = match pair {
            Ok(pair) => pair,
            Err(errno) => {
                let why = format!("cannot serve {}: {errno}", guest.origin);
                log(now, &format!("{why}; raise the limit of open files (ulimit -n)"));
                let over = Over::new(Exit::NoSlot, format!("the listener {why}; nothing ran"));
                return refuse(now, stream, tls, framing, &over);
            }
        };
        reset_at_close(&stream, framing == SocketFraming::Raw);
        let bridge = Self {
            stream,
            tls,
            framing,
            inner: Stream::new(inner),
        };
        (Client::Bridged(bridge), Some((fd, guest)))
    }

    fn turn(mut self, now: Moment) -> Client {
        let has_left = self.move_inwards();
        self.move_outwards();
        if self.stream.is_broken() || (has_left && self.tls.is_none()) {
            return Client::Closed;
        }
        if has_left || self.inner.has_ended() {
            // Send the client the remaining bytes, followed by EOF.
            let last = self.tls.as_mut().map(|tls| tls.finish());
            return leave(now, self.stream, last);
        }
        Client::Bridged(self)
    }

    /// Relays bytes from the client. Returns whether the client has disconnected.
    fn move_inwards(&mut self) -> bool {
        for _ in 0..CHUNKS_PER_TURN_MAX {
            if self.inner.unwritten() >= CALLER_BYTES_MAX {
                break;
            }
            let Some(bytes) = self.stream.read(CALLER_BYTES_MAX) else {
                break;
            };
            let plain = match &mut self.tls {
                Some(tls) => {
                    let plain = tls.decrypt(&bytes);
                    self.stream.write(tls.encrypt(&[]));
                    match plain {
                        Ok(plain) => plain,
                        Err(_) => return true,
                    }
                }
                None => bytes,
            };
            self.inner.write(plain);
            self.inner.flush();
        }
        self.inner.flush();
        let has_said_so = self.tls.as_ref().is_none_or(|tls| tls.has_ended());
        match self.framing {
            // TCP cannot tell us whether the client is still reading, so treat it as gone even if many of its bytes are
            // still queued.
            SocketFraming::Zhit => {
                self.stream.has_ended() || (self.tls.is_some() && has_said_so) || self.is_cut_while_full()
            }
            // EOF may simply mark the end of the request, unless the stream was truncated.
            SocketFraming::Raw => {
                if has_said_so && (self.stream.has_ended() || self.tls.is_some()) {
                    self.inner.close_output();
                    self.inner.flush();
                }
                self.stream.has_ended() && !has_said_so
            }
        }
    }

    /// Whether the client closed its connection while we were not reading from it.
    fn is_cut_while_full(&self) -> bool {
        let mut fds = [PollFd::new(&self.stream, PollFlags::RDHUP)];
        let at_once = Timespec { tv_sec: 0, tv_nsec: 0 };
        self.inner.unwritten() >= CALLER_BYTES_MAX && poll(&mut fds, Some(&at_once)).is_ok_and(|ready| ready > 0)
    }

    /// Moves bytes to the client.
    fn move_outwards(&mut self) {
        for _ in 0..CHUNKS_PER_TURN_MAX {
            if self.stream.unwritten() >= CALLER_BYTES_MAX {
                break;
            }
            let Some(bytes) = self.inner.read(CALLER_BYTES_MAX) else {
                break;
            };
            let bytes = match &mut self.tls {
                Some(tls) => tls.encrypt(&bytes),
                None => bytes,
            };
            self.stream.write(bytes);
            self.stream.flush();
        }
        self.stream.flush();
    }
}

/// Logs a rate-limited warning about something that a client caused.
pub(super) fn log(now: Moment, text: &str) {
    if flood::may_log_line(now) {
        warn!("{text}");
    }
}
