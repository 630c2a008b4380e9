//! The TCP clients of a listener.
//!
//! A separate thread moves their bytes between TCP, with or without TLS, and a pair of Unix sockets. The listener gets the
//! other end of the pair and treats it as a client of this host. So a slot of this host can get that connection, too, and
//! lend it to its server.

mod client;
mod tls;

use std::collections::HashMap;
use std::net::SocketAddr;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{Receiver, Sender, TryRecvError, channel};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use rustix::event::Timespec;
use rustix::event::epoll::{self, EventData, EventFlags};
use rustix::net::{getpeername, sockopt};
use tracing::warn;
use zhit_core::protocol::SocketFraming;
use zhit_core::protocol::time::{Moment, earliest};
use zhit_core::text::human::count;

use self::client::{Client, Turned};
use self::tls::{Certificates, Guests};
use super::guest::{Guest, Known};
use super::shared::cannot_watch;
use super::timetable::Timetable;
use crate::listener::ListenOptions;
use crate::os::{Waker, clock, flood};
use crate::term::exit::Failure;

/// Most TCP clients at a time. Further ones wait to be accepted. Each needs two file descriptors.
const CLIENTS_MAX: usize = 10_000;

/// If a client says nothing for this long, the kernel asks it whether it lives. After this many questions without an answer, it
/// counts as dead.
const ASK_AFTER: Duration = Duration::from_secs(15);
const QUESTIONS_MAX: u32 = 3;

/// How long the kernel may try to send bytes to a client.
const UNANSWERED_MAX: Duration = Duration::from_secs(60);

/// When the listener exits, its last replies have this long to reach the clients.
const LAST_BYTES_WITHIN: Duration = Duration::from_secs(1);

const EVENTS_PER_TURN_MAX: usize = 256;

/// A client that may use the listener.
pub(super) struct Admitted {
    /// The listener's end of the pair.
    pub(super) fd: OwnedFd,
    /// Its identity.
    pub(super) guest: Guest,
}

/// The thread with the TCP clients, as the listener sees it.
pub(super) struct TcpClients {
    /// `None`: the thread must exit.
    accepted: Option<Sender<(OwnedFd, SocketAddr)>>,
    admitted: Receiver<Admitted>,
    /// How many clients it has, and how many were admitted and not yet taken.
    count: Arc<AtomicUsize>,
    /// Wakes it.
    waker: Waker,
    /// Wakes the listener when a client was admitted or has left.
    news: Waker,
    thread: Option<JoinHandle<()>>,
}

impl TcpClients {
    /// Starts the thread.
    pub(super) fn start(options: &ListenOptions) -> Result<Self, Failure> {
        let guests = options.guests.as_ref().map(|guests| {
            let guests = guests.iter();
            guests
                .map(|guest| (guest.name.clone(), Arc::new(Known::new(guest.clone()))))
                .collect::<Guests>()
        });
        let files = options.tls.clone();
        let certificates = files.map(|files| Certificates::new(files, guests)).transpose()?;
        let (accepted, door) = channel();
        let (admitted, received) = channel();
        let (waker, news, clients) = (Waker::new()?, Waker::new()?, Arc::default());
        let epoll = epoll::create(epoll::CreateFlags::CLOEXEC).map_err(cannot_watch)?;
        epoll::add(&epoll, &waker, EventData::new_u64(WAKER), EventFlags::IN).map_err(cannot_watch)?;
        let relays = Relays {
            accepted: door,
            admitted,
            count: Arc::clone(&clients),
            waker: waker.clone(),
            news: news.clone(),
            framing: options.framing,
            certificates,
            epoll,
            clients: HashMap::new(),
            timetable: Timetable::default(),
            next: WAKER + 1,
        };
        let thread = thread::Builder::new()
            .name("tcp".to_owned())
            .spawn(move || relays.run());
        let thread = thread.map_err(|error| format!("cannot start a thread: {error}"))?;
        Ok(Self {
            accepted: Some(accepted),
            admitted: received,
            count: clients,
            waker,
            news,
            thread: Some(thread),
        })
    }

    /// Whether it can take another client.
    pub(super) fn has_room(&self) -> bool {
        self.len() < CLIENTS_MAX
    }

    /// How many clients it has.
    pub(super) fn len(&self) -> usize {
        self.count.load(Ordering::Acquire)
    }

    /// Takes a client that has connected.
    pub(super) fn accept(&self, fd: OwnedFd) {
        // This fails if the client has disconnected already.
        let from = getpeername(&fd).ok().flatten().and_then(|from| from.try_into().ok());
        let (Some(accepted), Some(from)) = (&self.accepted, from) else {
            return;
        };
        self.count.fetch_add(1, Ordering::AcqRel);
        if accepted.send((fd, from)).is_ok() {
            self.waker.wake();
        }
    }

    /// The next client that may use the listener.
    pub(super) fn take(&self) -> Option<Admitted> {
        self.news.drain();
        self.admitted.try_recv().ok()
    }
}

impl AsFd for TcpClients {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.news.as_fd()
    }
}

impl Drop for TcpClients {
    /// Waits until the clients have their last bytes, for a limited time.
    fn drop(&mut self) {
        self.accepted = None;
        self.waker.wake();
        // This fails only after a panic, which is reported already.
        let _ = self.thread.take().map(JoinHandle::join);
    }
}

/// The number of the waker among the events. Clients have higher ones.
const WAKER: u64 = 0;

/// The thread.
struct Relays {
    accepted: Receiver<(OwnedFd, SocketAddr)>,
    admitted: Sender<Admitted>,
    count: Arc<AtomicUsize>,
    waker: Waker,
    news: Waker,
    framing: SocketFraming,
    certificates: Option<Certificates>,
    epoll: OwnedFd,
    clients: HashMap<u64, Watched>,
    timetable: Timetable,
    next: u64,
}

/// A client, and what the kernel reports about its two connections.
struct Watched {
    client: Client,
    reported: [Option<EventFlags>; 2],
}

impl Relays {
    fn run(mut self) {
        let mut until = None;
        loop {
            let now = clock::now();
            if self.take_accepted(now) {
                until.get_or_insert(now + LAST_BYTES_WITHIN);
            }
            if until.is_some_and(|until| until <= now || self.clients.is_empty()) {
                let rest = self.clients.len();
                if rest > 0 {
                    warn!(
                        "disconnected {}, because the listener exits",
                        count(rest as u64, "TCP client")
                    );
                }
                return;
            }
            let due = earliest(self.timetable.next(), until);
            match self.wait(due.map(|due| due.since(now))) {
                Ok(tokens) => tokens.into_iter().for_each(|token| self.drive(token)),
                Err(errno) => warn!("cannot wait for TCP clients: {errno}"),
            }
            for token in self.timetable.take_due(clock::now()) {
                self.drive(token);
            }
        }
    }

    /// Takes new clients. Returns whether there will be no more.
    fn take_accepted(&mut self, now: Moment) -> bool {
        loop {
            let (fd, from) = match self.accepted.try_recv() {
                Ok(accepted) => accepted,
                Err(error) => return error == TryRecvError::Disconnected,
            };
            set_limits(&fd);
            let tls = self
                .certificates
                .as_mut()
                .map(|certificates| certificates.begin(now))
                .transpose();
            let turned = match tls {
                Ok(tls) => Client::new(now, fd, from, tls, self.framing),
                Err(error) => {
                    log(now, &format!("cannot begin TLS with {from}: {error}"));
                    (None, None)
                }
            };
            self.next += 1;
            self.keep(self.next, turned, [None; 2]);
            self.drive(self.next);
        }
    }

    /// Waits for events. Returns the numbers of their clients.
    fn wait(&self, timeout: Option<Duration>) -> rustix::io::Result<Vec<u64>> {
        let mut events: Vec<epoll::Event> = Vec::with_capacity(EVENTS_PER_TURN_MAX);
        let timeout = timeout.and_then(|timeout| Timespec::try_from(timeout).ok());
        rustix::io::retry_on_intr(|| {
            epoll::wait(
                &self.epoll,
                rustix::buffer::spare_capacity(&mut events),
                timeout.as_ref(),
            )
        })?;
        let mut tokens: Vec<u64> = events.iter().map(|event| event.data.u64()).collect();
        if tokens.contains(&WAKER) {
            self.waker.drain();
        }
        // Both connections of a client can have an event.
        tokens.sort_unstable();
        tokens.dedup();
        Ok(tokens)
    }

    fn drive(&mut self, token: u64) {
        if let Some(Watched { client, reported }) = self.clients.remove(&token) {
            let turned = client.turn(clock::now(), self.framing);
            self.keep(token, turned, reported);
        }
    }

    /// Stores a client after its turn, and tells the listener about it.
    fn keep(&mut self, token: u64, (client, admitted): Turned, mut reported: [Option<EventFlags>; 2]) {
        let is_news = admitted.is_some() || client.is_none();
        // This fails only if the listener exits.
        let _ = admitted.map(|admitted| self.admitted.send(admitted));
        let due = client.as_ref().and_then(Client::next_deadline);
        self.timetable.set(token, due);
        if let Some(client) = client {
            let connections = [Some(client.outer()), client.inner()];
            for ((connection, interest), reported) in connections.iter().zip(client.interests()).zip(&mut reported) {
                if let Some(connection) = connection {
                    watch(&self.epoll, *connection, token, interest, reported);
                }
            }
            self.clients.insert(token, Watched { client, reported });
        } else {
            self.count.fetch_sub(1, Ordering::AcqRel);
        }
        if is_news {
            self.news.wake();
        }
    }
}

/// Has these events of a connection reported. Without any, the connection is not watched: otherwise its end would be reported again and
/// again.
fn watch(
    epoll: &OwnedFd,
    connection: BorrowedFd<'_>,
    token: u64,
    events: EventFlags,
    reported: &mut Option<EventFlags>,
) {
    let wanted = Some(events).filter(|events| !events.is_empty());
    let data = EventData::new_u64(token);
    let result = match (*reported, wanted) {
        (before, wanted) if before == wanted => Ok(()),
        (None, Some(events)) => epoll::add(epoll, connection, data, events),
        (Some(_), Some(events)) => epoll::modify(epoll, connection, data, events),
        (_, None) => epoll::delete(epoll, connection),
    };
    match result {
        Ok(()) => *reported = wanted,
        Err(errno) => warn!("cannot watch a connection: {errno}"),
    }
}

/// Lets the kernel notice dead clients, and send small frames at once.
fn set_limits(fd: &OwnedFd) {
    let unanswered = u32::try_from(UNANSWERED_MAX.as_millis()).unwrap_or(u32::MAX);
    let results = [
        sockopt::set_tcp_nodelay(fd, true),
        sockopt::set_socket_keepalive(fd, true),
        sockopt::set_tcp_keepidle(fd, ASK_AFTER),
        sockopt::set_tcp_keepintvl(fd, ASK_AFTER),
        sockopt::set_tcp_keepcnt(fd, QUESTIONS_MAX),
        sockopt::set_tcp_user_timeout(fd, unanswered),
    ];
    for errno in results.into_iter().filter_map(Result::err) {
        warn!("cannot set an option of a TCP connection: {errno}");
    }
}

/// Logs something that a client has caused, at most some lines per second.
fn log(now: Moment, text: &str) {
    if flood::may_log_line(now) {
        warn!("{text}");
    }
}
