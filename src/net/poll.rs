//! Waits for sockets and file descriptors at the same time.
//!
//! Create a [`Poll`] for each wait: it borrows the sockets, and costs three small allocations. Do not wait for a
//! libzmq socket's own file descriptor instead. It reports only changes, so a loop can miss messages.

use std::cell::Cell;
use std::ops::{BitOr, Deref};
use std::os::fd::{AsFd, BorrowedFd};
use std::time::Duration;

use rustix::event::{PollFd, PollFlags, Timespec};
use rustix::io::Errno;
use zmq::{PollEvents, Socket};

use super::{Dealer, NetError, Router};
use crate::os::clock;
use crate::os::notify::watchdog;

/// The events to wait for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Interest(PollEvents);

impl Interest {
    /// No events. The item keeps its position, but the poll ignores it, even if the other end closes.
    pub const NONE: Self = Self(PollEvents::empty());
    /// Data to read, or end of input.
    pub const READ: Self = Self(zmq::POLLIN);
    /// Room to write, or the other end has closed.
    pub const WRITE: Self = Self(zmq::POLLOUT);

    /// These events if `wanted`, otherwise none.
    #[must_use]
    pub const fn when(self, wanted: bool) -> Self {
        if wanted { self } else { Self::NONE }
    }

    /// Whether these events include all of `other`.
    pub const fn contains(self, other: Self) -> bool {
        self.0.contains(other.0)
    }
}

impl BitOr for Interest {
    type Output = Self;

    fn bitor(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }
}

/// Identifies an item of a [`Poll`] in its [`Ready`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Key(usize);

/// A `&Dealer` or a `&Router` for [`Poll::socket`].
pub struct AnySocket<'a>(pub(super) &'a Polled);

impl<'a> From<&'a Dealer> for AnySocket<'a> {
    fn from(dealer: &'a Dealer) -> Self {
        Self(&dealer.zmq)
    }
}

impl<'a> From<&'a Router> for AnySocket<'a> {
    fn from(router: &'a Router) -> Self {
        Self(&router.zmq)
    }
}

/// Something to wait for.
struct Item<'a> {
    interest: Interest,
    /// The libzmq socket, or `None` if this item is a plain file descriptor.
    socket: Option<&'a Polled>,
    /// The item's index in [`Poll::fds`]; `None` if the poll ignores it.
    place: Option<usize>,
}

/// The items of one wait.
#[derive(Default)]
pub struct Poll<'a> {
    items: Vec<Item<'a>>,
    fds: Vec<PollFd<'a>>,
    /// The events of each item at the last check.
    found: Vec<PollEvents>,
}

impl<'a> Poll<'a> {
    /// A poll without items.
    pub fn new() -> Self {
        Self {
            items: Vec::with_capacity(8),
            fds: Vec::with_capacity(8),
            found: Vec::with_capacity(8),
        }
    }

    /// Adds a [`Dealer`] or a [`Router`]. A DEALER is writable while it is connected.
    pub fn socket(&mut self, socket: impl Into<AnySocket<'a>>, interest: Interest) -> Key {
        let AnySocket(socket) = socket.into();
        // If this fails, querying the socket's events will fail too.
        let signal = socket.signal().ok();
        let signal = signal.map(|signal| PollFd::from_borrowed_fd(signal, PollFlags::IN));
        self.push(interest, Some(socket), signal)
    }

    /// Adds a file descriptor.
    pub fn fd<F: AsFd>(&mut self, fd: &'a F, interest: Interest) -> Key {
        // poll(2) reports a hang-up even without an interest.
        let fd = (interest != Interest::NONE).then(|| PollFd::new(fd, flags_of(interest)));
        self.push(interest, None, fd)
    }

    /// Adds a connected socket. [`failed`](Ready::failed) reports when its other end closes, even if `interest` is
    /// empty.
    pub fn connection<F: AsFd>(&mut self, fd: &'a F, interest: Interest) -> Key {
        self.push(interest, None, Some(PollFd::new(fd, flags_of(interest))))
    }

    fn push(&mut self, interest: Interest, socket: Option<&'a Polled>, fd: Option<PollFd<'a>>) -> Key {
        let place = fd.is_some().then_some(self.fds.len());
        self.fds.extend(fd);
        self.items.push(Item {
            interest,
            socket,
            place,
        });
        Key(self.items.len() - 1)
    }

    /// Waits until something is ready, or for `timeout`. A signal also ends the wait, so check the time afterwards.
    pub fn wait(mut self, timeout: Option<Duration>) -> Result<Ready, NetError> {
        let until = timeout.map(|timeout| clock::now() + timeout);
        let mut left = timeout;
        // A socket's state can change without producing an event that this poll is waiting for.
        while !watchdog::while_waiting(until, || self.check(left))? {
            left = until.map(|until| until.since(clock::now()));
            if self.found.is_empty() || left == Some(Duration::ZERO) {
                return Ok(Ready(Vec::new()));
            }
        }
        Ok(Ready(self.found))
    }

    /// Whether something is ready now.
    pub fn check_ready(&mut self) -> Result<bool, NetError> {
        self.check(Some(Duration::ZERO))
    }

    /// Waits once, and returns whether something is ready. After a signal, `found` is empty.
    ///
    /// A libzmq socket's descriptor only signals that the state has changed since the socket was last queried. This
    /// therefore queries recently used sockets before the wait, and signalled sockets after it. `zmq_poll` queries
    /// every socket twice.
    fn check(&mut self, timeout: Option<Duration>) -> Result<bool, NetError> {
        self.found.clear();
        for item in &self.items {
            self.found.push(item.events_by(Polled::events)?);
        }
        let is_ready = self.found.iter().any(|found| !found.is_empty());
        let timeout = if is_ready { Some(Duration::ZERO) } else { timeout };
        // A timeout that is too large for the system call becomes no timeout.
        let timeout = timeout.and_then(|timeout| Timespec::try_from(timeout).ok());
        match rustix::event::poll(&mut self.fds, timeout.as_ref()) {
            Ok(0) => return Ok(is_ready),
            Ok(_) => {}
            Err(Errno::INTR) => {
                self.found.clear();
                return Ok(false);
            }
            Err(errno) => return Err(zmq::Error::from_raw(errno.raw_os_error()).into()),
        }
        for (item, found) in self.items.iter().zip(&mut self.found) {
            let flags = item.place.map_or(PollFlags::empty(), |place| self.fds[place].revents());
            if flags.is_empty() {
                continue;
            }
            *found = match item.socket {
                Some(_) => item.events_by(Polled::ask)?,
                None => events_of(flags, item.interest),
            };
        }
        Ok(self.found.iter().any(|found| !found.is_empty()))
    }
}

impl Item<'_> {
    /// Queries a libzmq socket with `ask`, and returns only the events that the poll is waiting for.
    fn events_by(&self, ask: fn(&Polled) -> zmq::Result<PollEvents>) -> Result<PollEvents, NetError> {
        match self.socket.map(ask) {
            None | Some(Err(zmq::Error::EINTR)) => Ok(PollEvents::empty()),
            Some(events) => Ok(events? & self.interest.0),
        }
    }
}

fn flags_of(Interest(events): Interest) -> PollFlags {
    let mut flags = PollFlags::empty();
    flags.set(PollFlags::IN, events.contains(zmq::POLLIN));
    flags.set(PollFlags::OUT, events.contains(zmq::POLLOUT));
    flags
}

fn events_of(flags: PollFlags, Interest(wanted): Interest) -> PollEvents {
    let mut events = PollEvents::empty();
    events.set(zmq::POLLIN, flags.contains(PollFlags::IN));
    events.set(zmq::POLLOUT, flags.contains(PollFlags::OUT));
    if flags.intersects(!(PollFlags::IN | PollFlags::OUT)) {
        // Reading or writing would return this error, so report both as ready.
        events |= zmq::POLLERR | wanted;
    }
    events
}

/// The result of a wait, in the order of the items. Empty if nothing is ready.
#[derive(Debug)]
pub struct Ready(Vec<PollEvents>);

impl Ready {
    /// Whether nothing is ready, because of the timeout or a signal.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// How many items are ready.
    pub fn count(&self) -> usize {
        self.0.iter().filter(|found| !found.is_empty()).count()
    }

    /// Whether a read would return something: bytes, a message, the end of input, or an error.
    pub fn readable(&self, key: Key) -> bool {
        self.has(key, zmq::POLLIN)
    }

    /// Whether a write would not block, because there is room or it would fail immediately.
    pub fn writable(&self, key: Key) -> bool {
        self.has(key, zmq::POLLOUT)
    }

    /// Whether the other end has closed, or the descriptor is broken. There may still be something to read.
    pub fn failed(&self, key: Key) -> bool {
        self.has(key, zmq::POLLERR)
    }

    fn has(&self, key: Key, wanted: PollEvents) -> bool {
        self.0.get(key.0).is_some_and(|found| found.contains(wanted))
    }
}

/// Caches a socket's events. Querying libzmq costs a system call, and most sockets are idle in most iterations of a
/// loop. The events change only when the socket is used or its [signal](Self::signal) becomes readable.
pub(super) struct Polled {
    socket: Socket,
    /// `None` if the events may have changed.
    events: Cell<Option<PollEvents>>,
}

impl Polled {
    pub(super) const fn new(socket: Socket) -> Self {
        let events = Cell::new(None);
        Self { socket, events }
    }

    /// The descriptor that becomes readable when the events may have changed. When it does, call [`ask`](Self::ask).
    pub(super) fn signal(&self) -> zmq::Result<BorrowedFd<'_>> {
        zmq_ext::signal_of(&self.socket)
    }

    /// The events, from the cache if possible. They may be stale if the signal is readable.
    pub(super) fn events(&self) -> zmq::Result<PollEvents> {
        self.events.get().map_or_else(|| self.ask(), Ok)
    }

    /// Asks libzmq for the events. This clears the signal.
    pub(super) fn ask(&self) -> zmq::Result<PollEvents> {
        let events = self.socket.get_events();
        self.events.set(events.ok());
        events
    }
}

impl Deref for Polled {
    type Target = Socket;

    /// Any use of the socket can change its events, and clear its signal.
    fn deref(&self) -> &Socket {
        self.events.set(None);
        &self.socket
    }
}
