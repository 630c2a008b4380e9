//! One TCP client: its handshake, its bytes, and its end.

use std::net::SocketAddr;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::time::Duration;

use bytes::Bytes;
use rustix::event::epoll::EventFlags;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::net::{AddressFamily, SocketFlags, SocketType, socketpair, sockopt};
use zhit_core::frame::Over;
use zhit_core::protocol::limits::{CALLER_BYTES_MAX, CHUNK_BYTES_MAX};
use zhit_core::protocol::{Moment, SocketFraming};
use zhit_core::{Exit, frame};

use super::Admitted;
use super::tls::Encryption;
use crate::listener::guest::Guest;
use crate::sockets::{Leaving, Stream};

/// How long a client may take for the handshake.
const HANDSHAKE_MAX: Duration = Duration::from_secs(10);

/// The first byte of a TLS handshake.
const TLS_HANDSHAKE: u8 = 22;

/// Most chunks in one direction that one turn moves, so that other clients get theirs.
const CHUNKS_PER_TURN_MAX: usize = 8;

/// The phases of a client.
pub(super) enum Client {
    /// The listener does not know yet who it is.
    Greeting(Greeting),
    /// Its bytes go to the listener, or to the slot that has got the connection.
    Relayed(Relay),
    /// Its Hit is over, or it was refused. It may still read its last bytes.
    Leaving(Leaving),
}

pub(super) struct Greeting {
    stream: Stream,
    tls: Box<Encryption>,
    from: SocketAddr,
    until: Moment,
    /// Whether nothing has arrived yet.
    is_first: bool,
}

pub(super) struct Relay {
    stream: Stream,
    tls: Option<Box<Encryption>>,
    framing: SocketFraming,
    /// One end of a pair. The listener has the other one.
    inner: Stream,
}

/// The next phase, and the connection for the listener, if it begins now.
pub(super) type Turned = (Option<Client>, Option<Admitted>);

impl Client {
    /// A client that has just connected.
    pub(super) fn new(
        now: Moment,
        fd: OwnedFd,
        from: SocketAddr,
        tls: Option<Encryption>,
        framing: SocketFraming,
    ) -> Turned {
        let stream = Stream::new(fd);
        match tls {
            Some(tls) => {
                let (tls, until) = (Box::new(tls), now + HANDSHAKE_MAX);
                let greeting = Greeting {
                    stream,
                    tls,
                    from,
                    until,
                    is_first: true,
                };
                (Some(Self::Greeting(greeting)), None)
            }
            None => Relay::begin(now, stream, None, framing, Guest::new(from.ip().to_string(), None)),
        }
    }

    /// Does what is possible now. `None`: the connection has ended.
    pub(super) fn turn(self, now: Moment, framing: SocketFraming) -> Turned {
        match self {
            Self::Greeting(greeting) => greeting.turn(now, framing),
            Self::Relayed(relay) => (relay.turn(now), None),
            Self::Leaving(mut leaving) => {
                let is_over = leaving.turn(now);
                if !leaving.is_unread() {
                    reset_at_close(&leaving, false);
                }
                ((!is_over).then_some(Self::Leaving(leaving)), None)
            }
        }
    }

    /// The events of the client's connection and of the inner one that need a turn.
    pub(super) fn interests(&self) -> [EventFlags; 2] {
        let flags = |(reads, writes)| {
            let mut flags = EventFlags::empty();
            flags.set(EventFlags::IN, reads);
            flags.set(EventFlags::OUT, writes);
            flags
        };
        let writes = |stream: &Stream| stream.unwritten() > 0;
        match self {
            Self::Greeting(greeting) => [flags((true, writes(&greeting.stream))), EventFlags::empty()],
            Self::Relayed(Relay {
                stream, inner, framing, ..
            }) => {
                let reads = |from: &Stream, to: &Stream| !from.has_ended() && to.unwritten() < CALLER_BYTES_MAX;
                let mut outer = flags((reads(stream, inner), writes(stream)));
                // Also notice a client that leaves while nothing is read from it.
                outer.set(EventFlags::RDHUP, *framing == SocketFraming::Zhit);
                [outer, flags((reads(inner, stream), writes(inner)))]
            }
            Self::Leaving(leaving) => [flags(leaving.interests()), EventFlags::empty()],
        }
    }

    /// When the next turn is due without an event.
    pub(super) fn next_deadline(&self) -> Option<Moment> {
        match self {
            Self::Greeting(greeting) => Some(greeting.until),
            Self::Relayed(_) => None,
            Self::Leaving(leaving) => leaving.next_deadline(),
        }
    }

    /// The client's connection.
    pub(super) fn outer(&self) -> BorrowedFd<'_> {
        match self {
            Self::Greeting(greeting) => greeting.stream.as_fd(),
            Self::Relayed(relay) => relay.stream.as_fd(),
            Self::Leaving(leaving) => leaving.as_fd(),
        }
    }

    /// The connection to the listener or the slot.
    pub(super) fn inner(&self) -> Option<BorrowedFd<'_>> {
        match self {
            Self::Relayed(relay) => Some(relay.inner.as_fd()),
            Self::Greeting(_) | Self::Leaving(_) => None,
        }
    }
}

impl Greeting {
    fn turn(mut self, now: Moment, framing: SocketFraming) -> Turned {
        let mut early = Vec::new();
        while let Some(bytes) = self.stream.read(CHUNK_BYTES_MAX) {
            if self.is_first && bytes[0] != TLS_HANDSHAKE {
                let why = "this address needs TLS, and you have sent something else; nothing ran";
                super::log(now, &format!("refused {}: it does not use TLS", self.from));
                let over = (framing == SocketFraming::Zhit).then(|| frame::over(&Over::new(Exit::Refused, why)));
                return (Some(leave(now, self.stream, over)), None);
            }
            self.is_first = false;
            let plain = self.tls.decrypt(&bytes);
            self.stream.write(self.tls.encrypt(&[]));
            match plain {
                Ok(plain) => early.extend_from_slice(&plain),
                Err(error) => {
                    super::log(now, &format!("{}: the TLS handshake has failed: {error}", self.from));
                    return (Some(leave(now, self.stream, None)), None);
                }
            }
            if !self.tls.is_handshaking() {
                break;
            }
        }
        self.stream.flush();
        if self.stream.has_ended() || self.stream.is_broken() || self.until <= now {
            return (None, None);
        }
        if self.tls.is_handshaking() {
            return (Some(Client::Greeting(self)), None);
        }
        match self.tls.guest() {
            Ok((name, known)) => {
                let guest = Guest::new(format!("{name} at {}", self.from.ip()), known);
                let (client, admitted) = Relay::begin(now, self.stream, Some(self.tls), framing, guest);
                let Some(Client::Relayed(mut relay)) = client else {
                    return (client, admitted);
                };
                relay.inner.write(early.into());
                (relay.turn(now), admitted)
            }
            Err(why) => {
                super::log(now, &format!("refused {}: {why}", self.from));
                let over = Over::new(Exit::Refused, format!("{why}; nothing ran"));
                let over = (framing == SocketFraming::Zhit).then(|| frame::over(&over));
                let mut last = self.tls.encrypt(&over.unwrap_or_default()).to_vec();
                last.extend_from_slice(&self.tls.finish());
                (Some(leave(now, self.stream, Some(last.into()))), None)
            }
        }
    }
}

/// Whether the client gets an error, and not the end of the stream, if this process closes the connection or exits. Otherwise a `raw`
/// client would take a part of its reply for the whole.
fn reset_at_close(connection: impl AsFd, resets: bool) {
    // This cannot fail: the descriptor is a socket.
    let _ = sockopt::set_socket_linger(connection, resets.then_some(Duration::ZERO));
}

/// Lets a client read its last bytes.
fn leave(now: Moment, mut stream: Stream, last: Option<Bytes>) -> Client {
    stream.write(last.unwrap_or_default());
    stream.close_output();
    stream.flush();
    reset_at_close(&stream, stream.unwritten() > 0);
    Client::Leaving(Leaving::new(now, stream))
}

impl Relay {
    /// Passes one end of a new pair to the listener.
    fn begin(
        now: Moment,
        stream: Stream,
        tls: Option<Box<Encryption>>,
        framing: SocketFraming,
        guest: Guest,
    ) -> Turned {
        let pair = socketpair(AddressFamily::UNIX, SocketType::STREAM, SocketFlags::CLOEXEC, None);
        let (inner, fd) = match pair {
            Ok(pair) => pair,
            Err(errno) => {
                super::log(
                    now,
                    &format!(
                        "cannot serve {}: {errno}; raise the limit of open files (ulimit -n)",
                        guest.label
                    ),
                );
                return (None, None);
            }
        };
        reset_at_close(&stream, framing == SocketFraming::Raw);
        let relay = Self {
            stream,
            tls,
            framing,
            inner: Stream::new(inner),
        };
        let admitted = Admitted { fd, guest };
        (Some(Client::Relayed(relay)), Some(admitted))
    }

    fn turn(mut self, now: Moment) -> Option<Client> {
        let has_left = self.move_inwards();
        self.move_outwards();
        if self.stream.is_broken() || (has_left && self.tls.is_none()) {
            return None;
        }
        if has_left || self.inner.has_ended() {
            // The client gets the rest, and the end of the stream.
            let last = self.tls.as_mut().map(|tls| tls.finish());
            return Some(leave(now, self.stream, last));
        }
        Some(Client::Relayed(self))
    }

    /// Moves bytes from the client. Returns whether it has left.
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
            // TCP does not tell whether the client still reads. So it has left, also if many of its bytes still wait.
            SocketFraming::Zhit => {
                self.stream.has_ended() || (self.tls.is_some() && has_said_so) || self.is_cut_while_full()
            }
            // The end of its bytes may belong to the request, but not if the stream was cut.
            SocketFraming::Raw => {
                if has_said_so && (self.stream.has_ended() || self.tls.is_some()) {
                    self.inner.close_output();
                    self.inner.flush();
                }
                self.stream.has_ended() && !has_said_so
            }
        }
    }

    /// Whether the client has closed its connection while nothing is read from it.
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
