//! A caller whose connection is read and written by the slot's thread. Its session and the slot's state machine
//! exchange messages on this thread.

use std::os::fd::OwnedFd;

use tracing::warn;
use zhit_core::Exit;
use zhit_core::frame::Over;
use zhit_core::lender::Cause;
use zhit_core::protocol::limits::{SEQ_UNKNOWN, SERVED_REPLY_BYTES_MAX};
use zhit_core::protocol::route::{Route, Routing};
use zhit_core::protocol::time::earliest;
use zhit_core::protocol::{Message, Moment, SocketFraming, Timing};
use zhit_core::session::{Config, Outbox, Session};
use zhit_core::slot::Hit;

use crate::net::Interest;
use crate::sockets::handover::{self, Handover};
use crate::sockets::{Caller, Stream, copy_first_bytes};
use crate::worker::journal::Journal;
use crate::worker::server::loan::Returned;

/// The pump takes over forwarding after this many consecutive waits that did not time out.
const PUMP_AFTER: u32 = 8;

/// A caller's connection and state machine.
pub(super) struct ServedCaller {
    pub(super) caller: Caller,
    pub(super) session: Session,
    messages: Outbox,
    /// How many bytes have been copied from the connection without consuming them; `None` once the first request
    /// begins.
    copied: Option<usize>,
    /// The number of consecutive waits that ended with an event.
    busy_waits: u32,
    /// Why the slot ended the Hit. The listener logs it if the caller lost the Hit.
    pub(super) closed: Option<Message>,
    /// The Hit's journal, held from the end of its handler until the caller has been told the reason.
    pub(super) journal: Option<Journal>,
}

impl ServedCaller {
    /// Starts serving this Hit's caller.
    pub(super) fn new(now: Moment, connection: OwnedFd, handover: &Handover, timing: Timing, hit: &Hit) -> Self {
        let first = copy_first_bytes(&connection);
        let copied = Some(first.len());
        // No deadline here: the slot enforces them.
        let config = Config {
            pool: hit.lease().terms.pool.clone(),
            interval: timing.interval,
            liveness: timing.liveness,
            routing: Routing::Direct,
            replies_max: SERVED_REPLY_BYTES_MAX,
            // If the caller speaks first, its first byte has already arrived and this has no effect.
            server_speaks_first: handover.framing == SocketFraming::Raw,
            ..Config::default()
        };
        let mut caller =
            Caller::new(now, connection, handover.framing, handover.idle_max).after_loan(first.into(), false);
        if let Some(limit) = handover.first_request_within()
            && hit.as_opened().first_seq == 1
        {
            caller.expect_request_within(limit);
        }
        Self {
            caller,
            session: Session::in_slot_thread(now, hit.as_opened(), config),
            messages: Outbox::new(),
            copied,
            busy_waits: 0,
            closed: None,
            journal: None,
        }
    }

    /// Starts serving the caller of a Hit that [resumed](Hit::resume) after a loan.
    pub(super) fn after_loan(now: Moment, returned: Returned, handover: &Handover, timing: Timing, hit: &Hit) -> Self {
        let mut served = Self::new(now, returned.connection, handover, timing, hit);
        if let Some(running) = returned.resume.running {
            served.session.resume_request(now, running.is_complete);
            served.caller.begin_upload(&served.session, returned.resume.since);
        }
        let reads = returned.end.goes_on();
        if returned.end.was_taken() || !reads {
            served.copied = None;
            handover::set_begun(&served.caller, true);
            served.caller = served.caller.after_loan(returned.unread, reads);
        }
        served.caller.set_active_at(returned.active_at);
        if let Some(why) = &returned.why_lost {
            let text = served.cut(now, why, returned.end.cause == Cause::Damage);
            warn!(slot = %hit.as_opened().slot, hit = %hit.key().id(), "{text}");
        }
        if returned.end.has_caller_left() {
            served.on_hangup(now);
        }
        served
    }

    /// Tells the caller immediately that its Hit is lost. The slot serves no one else until the handler has finished
    /// too.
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
            maybe: SEQ_UNKNOWN,
            ..Over::new(Exit::Lost, text.clone())
        });
        text
    }

    /// Moves bytes between the connection and the session. Returns messages for the slot's state machine.
    pub(super) fn turn(&mut self, now: Moment) -> Vec<Message> {
        self.caller.turn(now, &mut self.session, &mut self.messages);
        self.messages.drain(..).map(|(_, message)| message).collect()
    }

    /// Begins the first request. Until now, all bytes were left in the connection so that the listener could pass it to
    /// another slot if this worker died. Returns false if another process took this request.
    pub(super) fn begin(&mut self) -> bool {
        let Some(count) = self.copied.take() else { return true };
        handover::set_begun(&self.caller, true);
        self.caller.remove_copied(count)
    }

    /// If part of the first request has been copied, begins the request and returns true. If nothing was copied, the
    /// caller has not sent anything yet, and [`interest`](Self::interest) waits for its first byte.
    pub(super) fn begin_with_part(&mut self) -> bool {
        let has_part = self.copied.is_some_and(|count| count > 0);
        if has_part {
            self.begin();
        }
        has_part
    }

    /// Whether the first request has begun.
    pub(super) const fn has_begun(&self) -> bool {
        self.copied.is_none()
    }

    /// Handles a message from the slot's state machine.
    pub(super) fn on_message(&mut self, now: Moment, message: Message) {
        if let Message::Closed(_) = message {
            self.closed = Some(message.clone());
        }
        self.session.on_message(now, Route::Direct, message, &mut self.messages);
    }

    /// The connection, if the pump should forward its bytes.
    pub(super) fn busy_stream(&self) -> Option<&Stream> {
        let is_busy = self.busy_waits >= PUMP_AFTER;
        let stream = self.caller.quiet_stream(&self.session)?;
        is_busy.then_some(stream)
    }

    /// Records the end of a wait for events. `is_busy` means that it did not time out.
    pub(super) const fn on_waited(&mut self, is_busy: bool) {
        self.busy_waits = if is_busy { self.busy_waits.saturating_add(1) } else { 0 };
    }

    /// Whether the slot has received everything that was read from the connection.
    pub(super) fn is_all_taken(&self) -> bool {
        let under_way = self.session.buffered().unacknowledged_bytes;
        under_way == 0 && !self.caller.has_unsent()
    }

    /// Handles the caller closing the connection.
    pub(super) fn on_hangup(&mut self, now: Moment) {
        self.caller.on_hangup(now, &mut self.session, &mut self.messages);
    }

    /// The connection events that require a turn.
    pub(super) fn interest(&self) -> Interest {
        self.caller.interest(&self.session) | Interest::READ.when(!self.has_begun())
    }

    /// When the next turn is due if no event arrives.
    pub(super) fn next_deadline(&self) -> Option<Moment> {
        earliest(self.session.next_deadline(), self.caller.next_deadline(&self.session))
    }
}
