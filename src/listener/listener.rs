//! The event loop of a listener. Each turn looks only at the clients for which something has happened.

use std::collections::{HashMap, VecDeque};
use std::os::fd::{AsFd, OwnedFd};
use std::time::Duration;

use rustix::event::Timespec;
use rustix::event::epoll::{self, EventFlags};
use rustix::io::Errno;
use tracing::{info, warn};
use zhit_core::protocol::Timing;
use zhit_core::protocol::time::{Moment, earliest};

use super::brokers::SharedBrokers;
use super::connection::Connection;
use super::guest::Guest;
use super::hits::{Hits, Token};
use super::offers::Offers;
use super::open_socket;
use super::readers::Readers;
use super::replacement::Predecessor;
use super::sessions::Sessions;
use super::shared::{Shared, cannot_watch};
use super::tcp::{Admitted, TcpClients};
use super::timetable::Timetable;
use super::workers::{WORKERS, WatchedWorkers};
use crate::layout::ServerAddress;
use crate::listener::ListenOptions;
use crate::net::spin::Spin;
use crate::net::{Context, Interest, NetError, Poll};
use crate::os::{Waker, clock, flood, notify, random_key, this_process};
use crate::runtime::RuntimeDir;
use crate::sockets::handover::Answers;
use crate::sockets::{Acceptor, Listening};
use crate::term::exit::Failure;

/// Most events that one turn handles.
const EVENTS_PER_TURN_MAX: usize = 256;

/// Most clients that one turn accepts.
const ACCEPTS_PER_TURN_MAX: usize = 64;

/// For so long after a client went to its slot, the answers of slots do not wake the listener, if no client needs them. The next client
/// usually does that before.
const ANSWERS_WAIT: Duration = Duration::from_millis(5);

/// Answers wait only while there are at most so many Hits. By default, ten fit into the socket (`net.unix.max_dgram_qlen`).
const ANSWERS_WAITING_MAX: usize = 4;

/// The events of the last wait. A turn asks the kernel only for these things.
#[derive(Default)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
pub(super) struct Found {
    /// Events of connections and workers.
    events: bool,
    /// Answers of slots.
    answers: bool,
    /// A new client.
    client: bool,
    /// Connections that slots have returned.
    pub(super) returned: bool,
    /// Messages of brokers.
    pub(super) messages: bool,
}

pub(super) struct Listener<'a> {
    pub(super) acceptor: Acceptor,
    /// The clients of a TCP port.
    tcp: Option<TcpClients>,
    pub(super) shared: Shared<'a>,
    /// By which slots of this host answer without the broker.
    pub(super) answers: Option<Answers>,
    pub(super) found: Found,
    /// When to look next for [workers that do not run](Self::end_stopped).
    pub(super) look_at: Moment,
    spin: Spin,
    pub(super) connections: HashMap<Token, Connection>,
    /// When each connection is due for a turn without an event.
    timetable: Timetable,
    /// When to ask this host's broker next about Hits whose connections were passed to slots, and until when. A new broker
    /// does not know that this process waits for their end.
    pub(super) inquiry_times: Option<(Moment, Moment)>,
    /// The previous process of this listener, while it still has Hits.
    predecessor: Option<Predecessor>,
    /// How many turns connections have had.
    #[cfg(test)]
    pub(super) turns: usize,
}

impl<'a> Listener<'a> {
    pub(super) fn new(
        options: &'a ListenOptions,
        dir: &'a RuntimeDir,
        context: &'a Context,
        socket: Listening,
        predecessor: Option<Predecessor>,
    ) -> Result<Self, Failure> {
        let answers = Answers::new(&dir.path().join("members"))
            .inspect_err(|error| warn!("cannot receive answers from slots directly: {error}; relaying all requests"))
            .ok();
        let tcp = matches!(options.address, ServerAddress::Tcp(_)).then(|| TcpClients::start(options));
        Ok(Self {
            tcp: tcp.transpose()?,
            acceptor: Acceptor::new(socket),
            shared: Shared {
                options,
                process: this_process(),
                brokers: SharedBrokers::new(options, dir, context)?,
                hears_slots: answers.is_some(),
                epoll: epoll::create(epoll::CreateFlags::CLOEXEC).map_err(cannot_watch)?,
                hits: Hits::default(),
                offers: Offers::default(),
                readers: Readers::default(),
                sessions: Sessions::default(),
                workers: WatchedWorkers::default(),
                earlier_hits: if predecessor.is_some() { usize::MAX } else { 0 },
                postponed: VecDeque::new(),
                expects_answer: false,
                passed_at: Moment::ZERO,
                first_byte_until: None,
            },
            answers,
            found: Found::default(),
            look_at: Moment::ZERO,
            spin: Spin::default(),
            connections: HashMap::new(),
            timetable: Timetable::default(),
            inquiry_times: None,
            predecessor,
            #[cfg(test)]
            turns: 0,
        })
    }

    /// Reports to the service manager that the listener serves. After a replacement, the previous process does this.
    pub(super) fn report_ready(&mut self) {
        match &mut self.predecessor {
            Some(predecessor) => {
                notify::continues();
                predecessor.report_ready();
            }
            None => notify::ready(),
        }
    }

    /// How many Hits of this process and the previous one have not ended.
    pub(super) fn hits(&self) -> usize {
        self.shared.hits.len().saturating_add(self.shared.earlier_hits)
    }

    /// How many clients need this process.
    pub(super) fn clients(&self) -> usize {
        let on_this_host = || self.connections.len() + self.shared.hits.movable(self.shared.options.framing);
        self.tcp.as_ref().map_or_else(on_this_host, TcpClients::len)
    }

    /// Whether every client was served, and no more will come.
    pub(super) fn is_done(&self) -> bool {
        self.acceptor.is_closed() && self.connections.is_empty() && self.clients() == 0
    }

    pub(super) fn turn(&mut self) -> Result<(), Failure> {
        // First the clients that leave: one of the new clients may continue their Hit.
        let has_events = std::mem::take(&mut self.found.events);
        if has_events {
            self.handle_events()?;
        }
        if std::mem::take(&mut self.found.answers) {
            self.receive_answers();
        }
        self.admit_tcp_clients()?;
        let (has_client, is_closing) = (std::mem::take(&mut self.found.client), self.acceptor.is_closing());
        if is_closing || (has_client && has_events) {
            // Turns with events can be long.
            self.accept_all()?;
        } else if has_client {
            // An accept(2) that finds no client takes longer than a turn.
            self.accept()?;
        }
        self.receive()?;
        self.hear_predecessor();
        let now = clock::now();
        self.disconnect_stalled(now);
        if self.shared.hits.take_ended() | self.shared.readers.take_freed() {
            self.drive_postponed();
        }
        self.ask_about_passed(now);
        self.end_stopped(now)?;
        for token in self.timetable.take_due(now) {
            self.drive(token);
        }
        flood::log_omitted(now);
        Ok(())
    }

    /// Gives their turn to the clients that wait because of a limit. Some may have to wait on.
    pub(super) fn drive_postponed(&mut self) {
        let mut waiting = std::mem::take(&mut self.shared.postponed);
        while !self.shared.is_full()
            && let Some(token) = waiting.pop_front()
        {
            if let Some(connection) = self.connections.get_mut(&token) {
                connection.end_postponement();
            }
            self.drive(token);
        }
        self.shared.postponed.append(&mut waiting);
    }

    /// Reads how many Hits the previous process still has. With its first message, that process leaves the socket to this
    /// one.
    fn hear_predecessor(&mut self) {
        let Some(predecessor) = &mut self.predecessor else {
            return;
        };
        predecessor.turn();
        if predecessor.hits().is_some() {
            self.acceptor.take_over();
        }
        let before = self.shared.earlier_hits;
        self.shared.earlier_hits = predecessor.hits().unwrap_or(usize::MAX);
        if predecessor.has_exited() {
            (self.predecessor, self.shared.earlier_hits) = (None, 0);
        }
        if self.shared.earlier_hits < before {
            self.drive_postponed();
        }
    }

    /// Accepts only the clients that wait already. Disconnects clients that have sent nothing until this time.
    pub(super) fn close(&mut self, first_byte_until: Moment) {
        self.hear_predecessor();
        let goes_on = |predecessor: &mut Predecessor| predecessor.hits().is_none();
        if self.predecessor.take_if(goes_on).is_some() {
            self.shared.earlier_hits = 0;
            self.acceptor.hand_over();
        }
        self.acceptor.close();
        self.shared.first_byte_until = Some(first_byte_until);
        self.drive_all();
    }

    /// The next process has taken over the socket. This one keeps its clients.
    pub(super) fn hand_over(&mut self, now: Moment) {
        self.acceptor.hand_over();
        // If the broker's message about the end of a Hit is lost, this process must still exit. So ask regularly.
        self.inquiry_times = Some((now + self.shared.options.timing.interval, now + Duration::MAX));
    }

    /// Ends all Hits that this process relays, and disconnects all clients.
    pub(super) fn cut(mut self) {
        let now = clock::now();
        for (token, connection) in std::mem::take(&mut self.connections) {
            connection.cut(now, token, &mut self.shared);
        }
    }

    /// Creates the socket again if its file was deleted.
    pub(super) fn restore_socket(&mut self) -> Result<(), Failure> {
        if self.acceptor.socket().is_none_or(Listening::is_in_place) {
            return Ok(());
        }
        let socket = open_socket(self.shared.options, Vec::new())?;
        while self.accept_all()? {}
        self.acceptor.change_socket(socket);
        info!("the file of the socket was deleted; created it again");
        Ok(())
    }

    /// Begins to serve the TCP clients that have proven who they are.
    fn admit_tcp_clients(&mut self) -> Result<(), Failure> {
        while let Some(Admitted { fd, guest }) = self.tcp.as_ref().and_then(TcpClients::take) {
            self.begin(clock::now(), fd, guest)?;
        }
        Ok(())
    }

    /// Accepts clients that wait. Returns whether there may be more.
    fn accept_all(&mut self) -> Result<bool, Failure> {
        for _ in 0..ACCEPTS_PER_TURN_MAX {
            if !self.accept()? {
                return Ok(false);
            }
            // Slots may offer themselves for the next client, and few messages fit into the socket (net.unix.max_dgram_qlen).
            self.receive_answers();
        }
        Ok(true)
    }

    /// Accepts a client. Returns whether there was one.
    fn accept(&mut self) -> Result<bool, Failure> {
        let (now, has_room) = (clock::now(), self.tcp.as_ref().is_none_or(TcpClients::has_room));
        let Some(fd) = has_room.then(|| self.acceptor.accept(now)).flatten() else {
            return Ok(false);
        };
        match &self.tcp {
            Some(tcp) => tcp.accept(fd),
            None => self.begin(now, fd, Guest::default())?,
        }
        Ok(true)
    }

    fn begin(&mut self, now: Moment, fd: OwnedFd, guest: Guest) -> Result<(), Failure> {
        let key = random_key()?;
        let token = key.number();
        let connection = Connection::new(now, fd, guest, key, self.shared.options);
        // Its first byte has often arrived already, and then a slot may get the connection at once.
        let next = connection.turn(now, &mut self.shared);
        if let Some(connection) = &next {
            self.shared.watch(connection, token)?;
        }
        self.place(token, next);
        Ok(())
    }

    fn handle_events(&mut self) -> Result<(), Failure> {
        let mut events: Vec<epoll::Event> = Vec::with_capacity(EVENTS_PER_TURN_MAX);
        let at_once = Timespec { tv_sec: 0, tv_nsec: 0 };
        let buffer = rustix::buffer::spare_capacity(&mut events);
        match epoll::wait(&self.shared.epoll, buffer, Some(&at_once)) {
            Ok(_) | Err(Errno::INTR) => {}
            Err(errno) => return Err(cannot_watch(errno).into()),
        }
        for event in events {
            let (token, flags) = (event.data.u64(), event.flags);
            if token == WORKERS {
                self.end_workers()?;
            } else if flags.intersects(EventFlags::HUP | EventFlags::ERR) {
                let connection = self.connections.remove(&token);
                let next =
                    connection.and_then(|connection| connection.on_hangup(clock::now(), token, &mut self.shared));
                self.keep(token, next);
            } else {
                self.drive(token);
            }
        }
        Ok(())
    }

    /// Gives a connection its turn.
    pub(super) fn drive(&mut self, token: Token) {
        #[cfg(test)]
        {
            self.turns += 1;
        }
        let connection = self.connections.remove(&token);
        let next = connection.and_then(|connection| connection.turn(clock::now(), &mut self.shared));
        self.place(token, next);
    }

    /// Stores a connection after its turn, by the number of its Hit. That may have changed, if the client continues another one.
    fn place(&mut self, token: Token, next: Option<Connection>) {
        let new = next.as_ref().and_then(Connection::token).unwrap_or(token);
        if new != token {
            self.timetable.set(token, None);
            // The last client of this Hit may still read its last reply.
            if let Some(last) = self.connections.remove(&new) {
                self.keep(token, Some(last));
            }
        }
        self.keep(new, next);
    }

    pub(super) fn drive_all(&mut self) {
        let all: Vec<Token> = self.connections.keys().copied().collect();
        for token in all {
            self.drive(token);
        }
    }

    /// Stores a connection after its turn; `None`: it has ended.
    pub(super) fn keep(&mut self, token: Token, next: Option<Connection>) {
        let unread = match &next {
            Some(Connection::Leaving(leaving)) => leaving.unread_bytes(),
            _ => 0,
        };
        self.shared.readers.set(token, unread);
        let due = next.as_ref().and_then(|next| next.next_deadline(&self.shared));
        self.timetable.set(token, due);
        if let Some(connection) = next {
            let data = epoll::EventData::new_u64(token);
            // This fails if the client has closed the connection, and the server still gets its last bytes.
            let _ = epoll::modify(&self.shared.epoll, &connection, data, connection.events());
            self.connections.insert(token, connection);
        }
    }

    /// Disconnects clients that do not read their last replies, if new Hits need the room.
    fn disconnect_stalled(&mut self, now: Moment) {
        while self.shared.readers.is_full() {
            let is_stalled = |token: &Token| matches!(self.connections.get(token), Some(Connection::Leaving(leaving)) if leaving.is_stalled(now));
            let Some(token) = self.shared.readers.tokens().find(is_stalled) else {
                return;
            };
            if let Some(Connection::Leaving(leaving)) = self.connections.remove(&token) {
                leaving.disconnect();
            }
            self.keep(token, None);
        }
    }

    /// Waits for the next event, at most until `until`. The waker and the `others` also end the wait.
    pub(super) fn wait(&mut self, waker: &Waker, others: &[&dyn AsFd], until: Option<Moment>) -> Result<(), NetError> {
        let now = clock::now();
        let longest = now + self.shared.options.timing.interval / 4;
        let due = earliest(self.timetable.next(), self.inquiry_times.map(|(at, _)| at));
        let is_needed = !self.connections.is_empty() || self.shared.hits.len() > ANSWERS_WAITING_MAX;
        let answers_at = Some(self.shared.passed_at + ANSWERS_WAIT).filter(|at| now < *at && !is_needed);
        let due = earliest(earliest(due, until), answers_at).map_or(longest, |due| due.min(longest));
        let has_room = self.tcp.as_ref().is_none_or(TcpClients::has_room);
        let socket = has_room.then(|| self.acceptor.watched(now)).flatten();
        let mut poll = Poll::new();
        let woken = poll.fd(waker, Interest::READ);
        let events = poll.fd(&self.shared.epoll, Interest::READ);
        for other in others {
            poll.fd(other, Interest::READ);
        }
        let answers = self.answers.as_ref();
        let returned = answers.map(|answers| poll.fd(answers.returned(), Interest::READ));
        let answers = answers
            .filter(|_| answers_at.is_none())
            .map(|answers| poll.fd(answers, Interest::READ));
        if let Some(predecessor) = &self.predecessor {
            poll.fd(predecessor, Interest::READ);
        }
        let client = socket.as_ref().map(|socket| poll.fd(socket, Interest::READ));
        if let Some(tcp) = &self.tcp {
            poll.fd(tcp, Interest::READ);
        }
        let brokers = self.shared.brokers.clients.iter();
        let brokers: Vec<_> = brokers.map(|broker| broker.watch(&mut poll)).collect();
        let expects = std::mem::take(&mut self.shared.expects_answer);
        let ready = self.spin.wait(poll, due.since(now), expects)?;
        if ready.readable(woken) {
            waker.drain();
        }
        let is_ready = |key: Option<_>| key.is_some_and(|key| ready.readable(key));
        self.found.events |= ready.readable(events);
        self.found.answers |= is_ready(answers) || answers_at.is_some();
        self.found.client |= is_ready(client);
        self.found.returned |= is_ready(returned);
        for (broker, key) in self.shared.brokers.clients.iter_mut().zip(brokers) {
            self.found.messages |= ready.readable(key);
            if !broker.has_connected(&ready, key) {
                continue;
            }
            if broker.other_host().is_none() {
                let Timing { interval, liveness, .. } = self.shared.options.timing;
                let until = now + interval * liveness * 2;
                let until = self.inquiry_times.map_or(until, |(_, before)| before.max(until));
                self.inquiry_times = Some((now, until));
            }
            for (token, connection) in &mut self.connections {
                if let Some(driver) = connection.driver()
                    && driver.session.host() == broker.other_host()
                {
                    driver.session.on_route(clock::now());
                    self.timetable.set(*token, Some(now));
                }
            }
        }
        Ok(())
    }
}
