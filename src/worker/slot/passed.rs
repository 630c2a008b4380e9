//! A client whose connection a listener (`zhit client --listen`) has passed to the slot. Its session and the slot's
//! state machine exchange messages on this thread.

use std::os::fd::{BorrowedFd, OwnedFd};

use bytes::Bytes;
use nix::sys::socket::{getsockopt, sockopt::PeerCredentials};
use tracing::warn;
use zhit_core::Exit;
use zhit_core::frame::Over;
use zhit_core::lender::{Cause, Next};
use zhit_core::protocol::limits::CALLER_BYTES_MAX;
use zhit_core::protocol::message::Opened;
use zhit_core::protocol::route::{Route, Routing};
use zhit_core::protocol::time::earliest;
use zhit_core::protocol::{Message, Moment, SocketFraming, Timing};
use zhit_core::session::{Config, Outbox, Session};

use crate::net::Interest;
use crate::sockets::handover::{self, Handover};
use crate::sockets::{Caller, Leaving, Stream, copy_first_bytes};
use crate::worker::WorkerOptions;
use crate::worker::server::lend::Returned;

/// After so many waits in a row that did not time out, the relay forwards the bytes.
const RELAY_AFTER: u32 = 8;

/// The connection, and the client's state machine.
#[derive(Debug)]
pub(in crate::worker) struct PassedClient {
    pub(in crate::worker) caller: Caller,
    pub(in crate::worker) session: Session,
    messages: Outbox,
    /// Until the first request begins: how many bytes the caller has copied from the connection.
    copied: Option<usize>,
    /// How many waits in a row have ended because something happened.
    busy_waits: u32,
}

impl PassedClient {
    /// The client of the Hit that the slot has answered with `opened`.
    pub(in crate::worker) fn new(
        now: Moment,
        connection: OwnedFd,
        handover: &Handover,
        options: &WorkerOptions,
        opened: &Opened,
    ) -> Self {
        let first = copy_first_bytes(&connection);
        let copied = Some(first.len());
        let Timing { interval, liveness, .. } = options.timing;
        // No deadline here: the slot enforces them.
        let config = Config {
            pool: options.pool.clone(),
            interval,
            liveness,
            routing: Routing::Direct,
            replies_max: CALLER_BYTES_MAX as u64,
            // If the client speaks first, its first byte is here already, and this has no effect.
            server_speaks_first: handover.framing == SocketFraming::Raw,
            ..Config::default()
        };
        Self {
            caller: Caller::new(now, connection, handover.framing, handover.idle_max).after_loan(first.into(), false),
            session: Session::in_slot_thread(now, opened, config),
            messages: Outbox::new(),
            copied,
            busy_waits: 0,
        }
    }

    /// The client of a Hit whose connection was lent to the server.
    pub(in crate::worker) fn after_loan(
        now: Moment,
        returned: Returned,
        handover: &Handover,
        options: &WorkerOptions,
        opened: &Opened,
    ) -> Self {
        let end = returned.end;
        let mut client = Self::new(now, returned.client, handover, options, opened);
        if let Some(is_complete) = end.begun {
            // The server has this request, or a part of it. The slot must know that it runs.
            let part: &[u8] = if is_complete { &[] } else { &[0] };
            client.session.write(now, Bytes::from_static(part), is_complete);
        }
        let reads = end.next == Next::GoesOn;
        if returned.is_taken || !reads {
            client.copied = None;
            handover::set_begun(&client.caller, true);
            client.caller = client.caller.after_loan(returned.unread, reads);
        }
        client.caller.set_active_at(returned.active_at);
        if let Some(why) = &returned.why_lost {
            let text = client.cut(now, why, returned.cause == Some(Cause::Damage));
            warn!(slot = %opened.slot, hit = %opened.hit.id(), "{text}");
        }
        // If a request runs, the slot must know it first. Then a poll reports that the client has gone.
        if end.next == Next::Done && end.begun.is_none() {
            client.on_hangup(now);
        }
        client
    }

    /// Tells the client at once that its Hit is lost. The slot serves others only when the handler has ended, too.
    fn cut(&mut self, now: Moment, why: &str, is_unknown: bool) -> String {
        let Self {
            caller,
            session,
            messages,
            ..
        } = self;
        session.flush(now, messages);
        if !is_unknown {
            return caller.cut(session, messages, why);
        }
        session.abandon(messages);
        let text = format!("the Hit was lost: {why}; any request may have run");
        caller.end(&Over {
            answered: session.answered(),
            maybe: u64::MAX,
            ..Over::new(Exit::Lost, text.clone())
        });
        text
    }

    /// Moves bytes between the connection and the session. Returns messages for the slot's state machine.
    pub(in crate::worker) fn turn(&mut self, now: Moment) -> Vec<Message> {
        self.caller.turn(now, &mut self.session, &mut self.messages);
        self.messages.drain(..).map(|(_, message)| message).collect()
    }

    /// The first request begins. Until then, the connection has all bytes, so that the listener can pass it to another slot if this worker
    /// dies. Returns false if another process has this request.
    pub(in crate::worker) fn begin(&mut self) -> bool {
        let Some(count) = self.copied.take() else { return true };
        handover::set_begun(&self.caller, true);
        self.caller.remove_copied(count)
    }

    /// Begins if the copied bytes are only a part of the first request. Returns whether they are. Without any, the client is silent, and
    /// [`interest`](Self::interest) waits for its first byte.
    pub(in crate::worker) fn begin_with_part(&mut self) -> bool {
        let has_part = self.copied.is_some_and(|count| count > 0);
        if has_part {
            self.begin();
        }
        has_part
    }

    /// Whether the first request has begun.
    pub(in crate::worker) const fn has_begun(&self) -> bool {
        self.copied.is_none()
    }

    /// Handles a message from the slot's state machine.
    pub(in crate::worker) fn on_message(&mut self, now: Moment, message: Message) {
        self.session.on_message(now, Route::Direct, message, &mut self.messages);
    }

    /// The connection, if the relay should forward its bytes.
    pub(in crate::worker) fn busy_stream(&self) -> Option<&Stream> {
        let is_busy = self.busy_waits >= RELAY_AFTER;
        self.caller.quiet_stream(&self.session).filter(|_| is_busy)
    }

    /// A wait for events is over. `is_busy`: it has not timed out.
    pub(in crate::worker) const fn on_waited(&mut self, is_busy: bool) {
        self.busy_waits = if is_busy { self.busy_waits.saturating_add(1) } else { 0 };
    }

    /// Whether the slot has all that was read from the connection.
    pub(in crate::worker) fn is_all_taken(&self) -> bool {
        let (.., under_way) = self.session.buffered();
        under_way == 0 && !self.caller.has_unsent()
    }

    /// The client has closed the connection.
    pub(in crate::worker) fn on_hangup(&mut self, now: Moment) {
        self.caller.on_hangup(now, &mut self.session, &mut self.messages);
    }

    /// The events of the connection that need a turn.
    pub(in crate::worker) fn interest(&self) -> Interest {
        let (reads, writes) = self.caller.interests(&self.session);
        interest((reads || !self.has_begun(), writes))
    }

    /// When the next turn is due without an event.
    pub(in crate::worker) fn next_deadline(&self) -> Option<Moment> {
        earliest(self.session.next_deadline(), self.caller.next_deadline(&self.session))
    }
}

/// The process and the user at the other end of a connection. The process is 0 if it runs in another container.
pub(in crate::worker) fn process_of(connection: BorrowedFd<'_>) -> (u32, Option<u32>) {
    let peer = getsockopt(&connection, PeerCredentials);
    peer.map_or((0, None), |peer| (peer.pid().cast_unsigned(), Some(peer.uid())))
}

/// The events to poll for, if a connection wants to read or write.
pub(in crate::worker) fn interest((reads, writes): (bool, bool)) -> Interest {
    Interest::READ.when(reads) | Interest::WRITE.when(writes)
}

/// Reports to a client that its Hit has ended before the connection arrived.
pub(in crate::worker) fn refuse(now: Moment, connection: OwnedFd, handover: &Handover) -> Leaving {
    handover::set_begun(&connection, true);
    let text = "the Hit was lost: it ended before the connection reached its slot; nothing ran";
    Leaving::refused(now, connection, handover.framing, Some(&Over::new(Exit::Lost, text)))
}
