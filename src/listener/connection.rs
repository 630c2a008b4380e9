//! One client of a listener, from its first byte to its last reply.
//!
//! If the slot is on this host, it gets the connection itself, and the Hit no longer needs the listener. The listener
//! relays the requests and replies of all other Hits.

use std::ops::ControlFlow;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::time::Duration;

use bytes::Bytes;
use rustix::event::epoll::{self, EventFlags};
use tracing::warn;
use zhit_core::Exit;
use zhit_core::frame::Over;
use zhit_core::protocol::limits::CALLER_BYTES_MAX;
use zhit_core::protocol::time::earliest;
use zhit_core::protocol::{HitKey, Moment, SocketFraming};
use zhit_core::session::{Config, HitName, Leave, Outcome, Session};

use super::greeting::{Greeted, Greeting, Options};
use super::guest::Guest;
use super::hits::Token;
use super::relayed::Relayed;
use super::shared::Shared;
use crate::driver::{Driver, WAIT_MIN};
use crate::listener::ListenOptions;
use crate::os::flood;
use crate::sockets::handover::{self, Handover};
use crate::sockets::{Leaving, ending};

/// If a client of `--framing raw` has sent nothing for this long, the log explains why nothing happens.
const SILENCE_EXPLAINED_AFTER: Duration = Duration::from_secs(5);

/// How long a TCP client may be connected before its first request.
const SILENCE_MAX: Duration = Duration::from_secs(60);

/// How long to look for the Hit that a client wants to continue, if it does not say so itself.
const FOUND_WITHIN: Duration = Duration::from_secs(1);

/// The reason for clients that have no slot when the listener exits.
const EXITING: &str = "the listener is exiting; nothing ran";

/// The phases of a client.
pub(super) enum Connection {
    /// It has not sent a request yet.
    Silent(Silent),
    /// Its Hit waits for a slot. Nothing is read meanwhile, because the slot may get the connection itself.
    Waiting(Waiting, Box<Driver>),
    /// The listener relays its requests and replies.
    Relayed(Box<Relayed>),
    /// Its Hit is over. It may still read its last reply.
    Leaving(Leaving),
}

pub(super) struct Waiting {
    fd: OwnedFd,
    /// Bytes that an earlier slot has read, before its server ended.
    read: Bytes,
}

pub(super) struct Silent {
    fd: OwnedFd,
    /// Who it is, if it has connected over TCP.
    guest: Guest,
    greeting: Greeting,
    /// Whether the listener gets the events of the connection. That begins after its first turn.
    is_watched: bool,
    /// Whether it has to wait, because of a limit or because another client uses the Hit that it wants.
    is_postponed: bool,
    /// The options of a client that wants to continue a Hit, and until when it waits for it.
    wanted: Option<(Options, Moment)>,
    /// When a TCP client must have sent its options and the start of a request.
    until: Option<Moment>,
    /// When the log explains why nothing happens.
    explain_at: Option<Moment>,
}

impl Connection {
    /// A client that has just connected.
    pub(super) fn new(now: Moment, fd: OwnedFd, guest: Guest, key: HitKey, options: &ListenOptions) -> Self {
        let waits_for_byte = options.framing == SocketFraming::Raw && !options.hit.server_speaks_first;
        Self::Silent(Silent {
            fd,
            until: guest.is_remote().then(|| now + SILENCE_MAX),
            guest,
            greeting: Greeting::new(key),
            is_watched: false,
            is_postponed: false,
            wanted: None,
            explain_at: waits_for_byte.then(|| now + SILENCE_EXPLAINED_AFTER),
        })
    }

    /// Does what is possible now. Returns the next phase; `None`: the connection was closed or passed to its slot.
    pub(super) fn turn(self, now: Moment, shared: &mut Shared<'_>) -> Option<Self> {
        match self {
            Self::Silent(silent) => silent.turn(now, shared),
            Self::Waiting(waiting, driver) => seek_slot(now, waiting, driver, shared),
            Self::Relayed(relayed) => relayed.turn(now, shared),
            Self::Leaving(leaving) => Self::finish(now, leaving),
        }
    }

    /// Lets a client read its last reply. Returns `None` when the connection can be closed.
    pub(super) fn finish(now: Moment, mut leaving: Leaving) -> Option<Self> {
        (!leaving.turn(now)).then_some(Self::Leaving(leaving))
    }

    /// The client has closed its connection. Returns the connection if it still has bytes for the server.
    pub(super) fn on_hangup(mut self, now: Moment, token: Token, shared: &mut Shared<'_>) -> Option<Self> {
        if let Self::Silent(Silent { fd, .. }) | Self::Waiting(Waiting { fd, .. }, _) = &self
            && shared.options.framing == SocketFraming::Raw
            && let Greeted::Begins(_) = Greeting::wait_for_byte(fd)
        {
            // Otherwise this event would be reported again and again.
            let _ = epoll::delete(&shared.epoll, fd);
            return self.turn(now, shared);
        }
        if let Self::Relayed(relayed) = &mut self {
            let Relayed { caller, driver, .. } = &mut **relayed;
            caller.on_hangup(now, &mut driver.session, &mut driver.outbox);
            if !caller.is_over() {
                let _ = epoll::delete(&shared.epoll, &*caller);
                return self.turn(now, shared);
            }
        }
        if let Some(driver) = self.driver() {
            shared.brokers.abandon(driver);
        }
        shared.hits.end(now, token, None);
        None
    }

    /// Ends the Hit, and tells the client, because the listener exits now.
    pub(super) fn cut(self, now: Moment, token: Token, shared: &mut Shared<'_>) {
        match self {
            Self::Silent(Silent { fd, .. }) => drop(shared.end(now, fd, Some(&Over::new(Exit::NoSlot, EXITING)))),
            Self::Waiting(Waiting { fd, .. }, mut driver) => {
                shared.brokers.abandon(&mut driver);
                shared.hits.end(now, token, Some(EXITING));
                drop(shared.end(now, fd, Some(&Over::new(Exit::NoSlot, EXITING))));
            }
            Self::Relayed(relayed) => {
                let Relayed {
                    mut caller, mut driver, ..
                } = *relayed;
                let why = caller.cut(&mut driver.session, &mut driver.outbox, "the listener has exited");
                shared.brokers.abandon(&mut driver);
                shared.hits.end(now, token, Some(&why));
                drop(Self::finish(now, caller.leave(now)));
            }
            Self::Leaving(leaving) => drop(Self::finish(now, leaving)),
        }
    }

    /// A limit has changed, so the client may try again.
    pub(super) const fn end_postponement(&mut self) {
        if let Self::Silent(silent) = self {
            silent.is_postponed = false;
        }
    }

    /// The number of its Hit, under which the connection is known. A client that continues a Hit had another number before.
    pub(super) fn token(&self) -> Option<Token> {
        match self {
            Self::Waiting(_, driver) => Some(driver.session.key().number()),
            Self::Relayed(relayed) => Some(relayed.driver.session.key().number()),
            Self::Silent(_) | Self::Leaving(_) => None,
        }
    }

    /// The client's session and its connections, if it has a Hit.
    pub(super) fn driver(&mut self) -> Option<&mut Driver> {
        match self {
            Self::Waiting(_, driver) => Some(driver),
            Self::Relayed(relayed) => Some(&mut relayed.driver),
            Self::Silent(_) | Self::Leaving(_) => None,
        }
    }

    /// The events that need a turn. The end of the connection is always reported.
    pub(super) fn events(&self) -> EventFlags {
        let (reads, writes) = match self {
            Self::Silent(silent) => (!silent.is_postponed, false),
            Self::Waiting(..) => (false, false),
            Self::Relayed(relayed) => relayed.caller.interests(&relayed.driver.session),
            Self::Leaving(leaving) => leaving.interests(),
        };
        let mut events = EventFlags::empty();
        events.set(EventFlags::IN, reads);
        events.set(EventFlags::OUT, writes);
        events
    }

    /// When the next turn is due without an event.
    pub(super) fn next_deadline(&self, shared: &Shared<'_>) -> Option<Moment> {
        match self {
            Self::Silent(silent) if silent.is_postponed => silent.wanted.as_ref().map(|(_, until)| *until),
            Self::Silent(silent) => {
                let until = earliest(silent.until, shared.first_byte_until);
                earliest(silent.explain_at, until)
            }
            Self::Waiting(_, driver) => driver.session.next_deadline(),
            Self::Relayed(relayed) => relayed.next_deadline(),
            Self::Leaving(leaving) => leaving.next_deadline(),
        }
    }
}

impl AsFd for Connection {
    fn as_fd(&self) -> BorrowedFd<'_> {
        match self {
            Self::Silent(Silent { fd, .. }) | Self::Waiting(Waiting { fd, .. }, _) => fd.as_fd(),
            Self::Relayed(relayed) => relayed.caller.as_fd(),
            Self::Leaving(leaving) => leaving.as_fd(),
        }
    }
}

impl Silent {
    /// Begins the Hit if the client has sent its first byte.
    fn turn(mut self, now: Moment, shared: &mut Shared<'_>) -> Option<Connection> {
        self.is_postponed = false;
        let options = shared.options;
        if let Some((requested, until)) = self.wanted.take() {
            return self.begin(now, requested, until, shared);
        }
        let greeted = match options.framing {
            SocketFraming::Raw if options.hit.server_speaks_first => Greeted::Begins(Options::default()),
            SocketFraming::Raw => Greeting::wait_for_byte(&self.fd),
            SocketFraming::Zhit => self.greeting.read(&self.fd),
        };
        match greeted {
            Greeted::Begins(requested) => {
                let wait = if requested.hit.is_some() {
                    Some(requested.wait.unwrap_or(FOUND_WITHIN))
                } else {
                    requested.wait.or(options.hit.wait)
                };
                let until = now + wait.map_or(Duration::MAX, |wait| wait.max(WAIT_MIN));
                self.begin(now, requested, until, shared)
            }
            Greeted::Wrong(why) => shared.refuse(now, self.fd, &self.guest.label, Exit::Usage, &why),
            Greeted::Gone => None,
            Greeted::NotYet if shared.first_byte_until.is_some_and(|until| until <= now) => {
                shared.end(now, self.fd, Some(&Over::new(Exit::NoSlot, EXITING)))
            }
            Greeted::NotYet if self.until.is_some_and(|until| until <= now) => {
                let silence = humantime::format_duration(SILENCE_MAX);
                let text = format!("you have sent no request for {silence} after you connected; nothing ran");
                shared.end(now, self.fd, Some(&Over::new(Exit::Deadline, text)))
            }
            Greeted::NotYet => {
                if self.explain_at.take_if(|at| *at <= now).is_some() && flood::may_log_line(now) {
                    let silence = SILENCE_EXPLAINED_AFTER.as_secs();
                    warn!(
                        "a client: connected {silence} s ago and has sent nothing, so it has no slot; if the server speaks first \
                         (MariaDB, SMTP), start this listener with --server-speaks-first"
                    );
                }
                self.is_watched = true;
                Some(Connection::Silent(self))
            }
        }
    }
}

impl Silent {
    /// Lets the client wait until a limit has changed.
    fn postpone(mut self, shared: &mut Shared<'_>) -> Connection {
        self.is_watched = true;
        if !std::mem::replace(&mut self.is_postponed, true) {
            shared.postponed.push_back(self.greeting.key.number());
        }
        Connection::Silent(self)
    }

    /// Begins a Hit as soon as the limits allow it. If the client continues one, the last client must have left it. `until`: how
    /// long to wait for that, and for a slot.
    fn begin(
        mut self,
        now: Moment,
        mut requested: Options,
        until: Moment,
        shared: &mut Shared<'_>,
    ) -> Option<Connection> {
        let why = if requested.hit.as_ref().is_some_and(|hit| shared.hits.has(hit.key)) {
            "another client uses this Hit"
        } else if shared.is_full() {
            "this listener has as many clients as its --limit"
        } else if shared.readers.is_full() {
            "too many clients of this listener have not read their replies"
        } else if self.guest.is_full() && !continues_own_session(&requested, &self.guest, shared) {
            "your certificate has as many Hits here as the layout allows (hits)"
        } else {
            if until < now + Duration::MAX {
                requested.wait = Some(until.since(now));
            }
            return begin(now, self, requested, shared);
        };
        if until <= now {
            let why = format!("{why}; nothing ran");
            return shared.refuse(now, self.fd, &self.guest.label, Exit::NoSlot, &why);
        }
        self.wanted = Some((requested, until));
        Some(self.postpone(shared))
    }
}

/// Whether the Hit that a client wants counts for its guest already.
fn continues_own_session(requested: &Options, guest: &Guest, shared: &Shared<'_>) -> bool {
    let hit = requested.hit.as_ref();
    hit.is_some_and(|hit| shared.sessions.is_of(hit.key, guest))
}

/// Begins a Hit with the options that the client has requested.
fn begin(now: Moment, client: Silent, requested: Options, shared: &mut Shared<'_>) -> Option<Connection> {
    let (fd, guest, new) = (client.fd, client.guest, client.greeting.key);
    let is_counted = continues_own_session(&requested, &guest, shared);
    if let (Some(ours), Some(theirs)) = (&shared.options.pool, &requested.pool)
        && ours != theirs
    {
        let why = format!("this socket serves pool {ours}, not {theirs}");
        return shared.refuse(now, fd, &guest.label, Exit::Usage, &why);
    }
    let mut defaults = shared.options.hit.clone();
    shared.brokers.update(&mut defaults.hosts);
    let pool = requested.pool.unwrap_or(defaults.pool);
    if let Err(why) = guest.may_use(&pool) {
        return shared.refuse(now, fd, &guest.label, Exit::Refused, &why);
    }
    let guest = if is_counted { guest.uncounted() } else { guest };
    let labels = [requested.label, defaults.label, guest.label.clone()];
    let config = Config {
        label: labels.into_iter().find(|label| !label.is_empty()).unwrap_or_default(),
        pool,
        wait: requested.wait.or(defaults.wait).map(|wait| wait.max(WAIT_MIN)),
        timeout: requested.timeout.or(defaults.timeout),
        process: shared.process,
        replies_max: CALLER_BYTES_MAX as u64,
        tell: shared.hears_slots,
        counts_from_one: true,
        ..defaults
    };
    let ((fd, guest), mut config) = match (&requested.hit, requested.ttl) {
        (None, None) => match shared.pass_to_waiting_slot(now, (fd, guest), client.is_watched, config) {
            ControlFlow::Break(()) => return None,
            ControlFlow::Continue(unserved) => unserved,
        },
        _ => ((fd, guest), config),
    };
    if let Some(ttl) = requested.ttl {
        // The Hit outlives this process, too.
        (config.leave, config.ttl, config.process) = (Leave::Keep, ttl, None);
    }
    let waiting = Waiting { fd, read: Bytes::new() };
    let Some(HitName { host, key }) = requested.hit.map(|hit| *hit) else {
        return open(now, (waiting, guest), new, config, shared);
    };
    if host != shared.options.place.host && !shared.brokers.knows(&host) {
        let why = format!("this listener knows no host {host}; nothing ran");
        return shared.refuse(now, waiting.fd, &guest.label, Exit::Usage, &why);
    }
    config.wait = Some(requested.wait.unwrap_or(FOUND_WITHIN).max(WAIT_MIN));
    (config.hosts.only, config.process) = (Some(host), None);
    // Any number but zero, which is for the client that has opened the Hit.
    let client = new.number().max(1);
    begin_hit(
        now,
        (waiting, guest),
        config.label.clone(),
        Session::attach(now, key, client, config),
        shared,
    )
}

/// A slot has returned the connection of a client, because its server has ended before it got anything of the Hit. So the
/// client gets another Hit.
pub(super) fn begin_again(
    now: Moment,
    (fd, read): (OwnedFd, Bytes),
    key: HitKey,
    (mut config, guest): (Config, Guest),
    shared: &mut Shared<'_>,
) -> Option<Connection> {
    config.wait = config.wait.map(|rest| rest.max(WAIT_MIN));
    open(now, (Waiting { fd, read }, guest), key, config, shared)
}

fn open(
    now: Moment,
    (waiting, guest): (Waiting, Guest),
    key: HitKey,
    config: Config,
    shared: &mut Shared<'_>,
) -> Option<Connection> {
    let label = config.label.clone();
    begin_hit(now, (waiting, guest), label, Session::open(now, key, config), shared)
}

fn begin_hit(
    now: Moment,
    (waiting, guest): (Waiting, Guest),
    label: String,
    session: Session,
    shared: &mut Shared<'_>,
) -> Option<Connection> {
    shared.hits.begin(now, session.key(), label, guest);
    shared.expects_answer = true;
    seek_slot(now, waiting, Box::new(Driver::new(session)), shared)
}

/// Asks for a slot. When a slot serves the Hit, passes the connection to it, or begins to relay.
fn seek_slot(now: Moment, waiting: Waiting, mut driver: Box<Driver>, shared: &mut Shared<'_>) -> Option<Connection> {
    if !driver.session.is_open() {
        shared.brokers.turn(&mut driver, |_, _| {});
    }
    let (options, session) = (shared.options, &mut driver.session);
    let token = session.key().number();
    if session.outcome().is_some() {
        let over = ending(session, &shared.brokers.home_socket());
        if session.outcome() == Some(&Outcome::NoBroker) {
            shared.brokers.log_others();
        }
        shared
            .hits
            .end(now, token, over.as_ref().map(|over| over.text.as_str()));
        return shared.end(now, waiting.fd, over.as_ref());
    }
    if !session.is_open() {
        return Some(Connection::Waiting(waiting, driver));
    }
    let Waiting { fd, read } = waiting;
    // The slot reads only from the connection, and must be able to return it.
    if let Some(path) = session.handover().filter(|_| read.is_empty() && shared.hears_slots) {
        let handover = Handover {
            hit: session.key(),
            framing: options.framing,
            idle_max: options.idle,
            label: shared.hits.label(token).to_owned(),
        };
        let worker = session.slot().map(|(_, slot)| slot.worker).unwrap_or_default();
        let to = (worker, shared.watch_worker(worker));
        match handover::pass(path, fd.as_fd(), &handover) {
            Ok(()) => {
                // The slot has a copy of the descriptor, so closing it here would not end the events.
                let _ = epoll::delete(&shared.epoll, &fd);
                shared.hits.pass(now, token, driver.session.config, fd, to);
                return None;
            }
            // The slot has ended the Hit, or has exited. The session will hear of it, and ask for another slot.
            Err(error) if handover::is_closed(&error) => {}
            Err(error) => warn!(
                "cannot pass a connection to slot {}: {error}; relaying it",
                path.display()
            ),
        }
    }
    if session.config.leave == Leave::Keep
        && session.is_opener()
        && let Some(guest) = shared.hits.take_count(token)
    {
        shared.sessions.add(now, session, guest);
    }
    session.raise_reply_credit(now);
    Relayed::new(now, fd, read, *driver, options).turn(now, shared)
}
