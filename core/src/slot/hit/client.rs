//! The client of a Hit and its holder: how they attach and leave, and when their silence ends the Hit.

mod invariants;

use std::time::Duration;

use super::{Hit, Overdue, Phase, Resume};
use crate::protocol::calls::Calls;
use crate::protocol::limits::{
    CALLER_BYTES_MAX, PASSED_WITHIN, REPEATABLE_BYTES_MAX, SERVED_REPLY_BYTES_MAX, WINDOW_BYTES,
};
use crate::protocol::message::{
    CallerInfo, Close, CloseReason, ClosedReason, Data, KeepAlive, Left, Occupied, Open, Reattach,
};
use crate::protocol::mutation::{Bug, is_planted};
use crate::protocol::stream::{Receiver, Sender, Violation};
use crate::protocol::time::{earliest, milliseconds};
use crate::protocol::{Attach, Attempt, Message, Moment, Peer, Status};
use crate::slot::{Action, Registration};
use crate::state::Step;

/// An error means that the client has broken the protocol (rule S3).
type ProtocolCheck = Result<(), Violation>;

/// The client that is attached, or was attached last.
#[derive(Clone, Debug)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
pub(super) struct Client {
    /// Its connection to the slot's own socket, or `None` if it uses the broker.
    pub(super) route: Option<Peer>,
    last_message_at: Moment,
    /// The time from which the ttl is measured: the client's last message, plus any time that the slot has been paused
    /// since.
    ttl_from: Moment,
    /// After a pause of the slot, the deadline for the client's or holder's next heartbeat. Further pauses only
    /// postpone this deadline.
    heartbeat_due_at: Option<Moment>,
    has_left: bool,
    /// Whether the listener has passed the client's connection. The connection may still be waiting for the server.
    has_come: bool,
    /// Whether the client acts for a socket caller.
    pub(super) is_listener: bool,
    /// Set while that caller has to deal with a missed deadline (rule D1).
    pub(super) overdue: Option<Overdue>,
    /// Set once a request of this client has failed.
    has_failed: bool,
    /// Whether the client owes a report about its call (rule H7).
    makes_call: bool,
}

impl Client {
    pub(super) const fn new(now: Moment, is_listener: bool) -> Self {
        Self {
            route: None,
            last_message_at: now,
            ttl_from: now,
            heartbeat_due_at: None,
            has_left: false,
            has_come: false,
            is_listener,
            overdue: None,
            has_failed: false,
            makes_call: false,
        }
    }

    pub(super) fn on_reply_ended(&mut self, status: Status) {
        self.has_failed |= !status.is_ok();
        if status == Status::Deadline && self.is_listener {
            self.overdue = Some(Overdue::HandlerRuns);
        }
    }

    const fn on_heard(&mut self, now: Moment) {
        self.last_message_at = now;
        self.ttl_from = now;
        self.heartbeat_due_at = None;
    }
}

impl Hit {
    /// Whether the client with this attach number is attached now (rule O8).
    pub(in crate::slot) fn is_attached(&self, attach: Attach) -> bool {
        self.opened.attach == attach && !self.client.has_left
    }

    /// Whether none of the client's further requests may start (rule S6).
    pub(super) const fn is_stopped_by_failure(&self) -> bool {
        self.lease.terms.fails_fast && self.client.has_failed
    }

    /// Whether the client still has a copy of everything it sent, and would ask for another slot (rule O3).
    pub fn client_can_start_over(&self) -> bool {
        let is_at_start = self.answered == 0 && self.requests.received() <= REPEATABLE_BYTES_MAX;
        is_at_start && self.lease.terms.starts_over && self.opened.client == 0
    }

    /// Whether the process that opened the Hit holds it for other clients.
    pub const fn has_holder(&self) -> bool {
        self.lease.terms.hold
    }

    /// Handles a message about this Hit, which arrived on this route.
    pub(in crate::slot) fn on_message(
        &mut self,
        now: Moment,
        route: Option<Peer>,
        message: &Message,
        registration: &Registration,
        out: &mut Vec<Action>,
    ) {
        self.check_for_pause(now, registration);
        let attach = message.head().attach;
        let result = match message {
            Message::Open(_) | Message::Attach(_) | Message::KeepAlive(_) if self.is_over() => {
                // The handler has not ended yet. Without an answer, the client and the holder would consider the slot
                // silent.
                if self.is_attached(attach) || (attach == Attach::HOLDER && self.has_holder()) {
                    out.push(Action::send_by(route, self.working(attach)));
                }
                Ok(())
            }
            _ if self.is_over() => Ok(()),
            Message::Open(open) => self.on_open(now, route, open, out),
            Message::Attach(reattach) => self.on_attach(now, reattach, registration, out),
            // This also handles the broker's `Attach::ANY`, which has the same number.
            _ if attach == Attach::HOLDER => {
                self.on_holder(now, message, out);
                Ok(())
            }
            Message::Close(close) if close.is_revocation => {
                if attach == self.opened.attach {
                    self.end(ClosedReason::Done, close.note.clone(), out);
                }
                Ok(())
            }
            _ if self.is_attached(attach) || is_planted(Bug::AcceptsOldAttach) => {
                let result = self.on_client(now, route, message, out);
                result.map(|()| self.judge_caller(now, registration.interval, out))
            }
            _ => Ok(()),
        };
        self.end_on_violation(result, out);
        // The Hit may have been over before, because a stuck request often outlives its client.
        if matches!(message, Message::Close(close) if close.expires_request && attach == Attach::ANY)
            && self.is_over()
            && self.is_running()
        {
            out.push(Action::Expire);
        }
    }

    fn on_client(
        &mut self,
        now: Moment,
        route: Option<Peer>,
        message: &Message,
        out: &mut Vec<Action>,
    ) -> ProtocolCheck {
        let is_other_route = self.client.route != route;
        self.awaits_connection = false;
        match message {
            // Rule R1: out-of-order bytes on the other route do not indicate a loss.
            Message::Data(data) if is_other_route && !self.requests.continues_with(&data.packet) => return Ok(()),
            Message::Data(Data { packet, gap, .. }) => {
                self.replies.on_ack(now, packet.ack, *gap)?;
                self.requests.on_packet(now, packet)?;
            }
            Message::KeepAlive(KeepAlive { ack, .. }) => {
                self.replies.on_ack(now, *ack, false)?;
                // Send no answer on the other route. The silence makes the client notice that it must resume the Hit.
                if !is_other_route {
                    out.push(Action::send_by(route, self.working(self.opened.attach)));
                }
            }
            Message::Close(Close { ack, reason, calls, .. }) => {
                if *reason == CloseReason::Abandoned {
                    self.note_blocked_reply(now);
                }
                self.replies.on_ack(now, *ack, false)?;
                match reason {
                    CloseReason::Done | CloseReason::Abandoned => self.end_for_client(out),
                    CloseReason::Detached if is_planted(Bug::EndsOnDetach) => {
                        self.end(ClosedReason::Done, String::new(), out);
                    }
                    CloseReason::Detached => self.detach(*calls, out),
                    CloseReason::CancelRequest => {
                        if let Phase::Running(request) = &mut self.phase
                            && self.started == ack.seq
                        {
                            request.stop(out);
                        }
                    }
                    CloseReason::StopRequest => {
                        if let Phase::Running(request) = &mut self.phase
                            && self.started == ack.seq
                        {
                            request.kill(out);
                            out.push(Action::send_by(route, self.working(self.opened.attach)));
                        }
                    }
                }
            }
            _ => {}
        }
        self.client.on_heard(now);
        Ok(())
    }

    /// Handles a message from the holder, or from the broker ([`Attach::ANY`]) if the client may never come.
    fn on_holder(&mut self, now: Moment, message: &Message, out: &mut Vec<Action>) {
        match message {
            Message::KeepAlive(_) if self.has_holder() => {
                if self.holder_heard_at.is_some() {
                    self.holder_heard_at = Some(now);
                }
                self.client.heartbeat_due_at = None;
                out.push(Action::Send(self.working(Attach::HOLDER)));
            }
            Message::Close(close) if self.has_holder() || close.reason == CloseReason::Abandoned => {
                self.end(ClosedReason::Done, close.note.clone(), out);
            }
            _ => {}
        }
    }

    /// Ends the Hit if the client has broken the protocol (rule S3).
    pub(super) fn end_on_violation(&mut self, result: ProtocolCheck, out: &mut Vec<Action>) {
        if let Err(violation) = result {
            self.end(ClosedReason::Violation, violation.to_string(), out);
        }
    }

    /// Continues the Hit on this route, from the next byte that the client needs. Only the newest attempt counts (rule
    /// R1). Returns whether this attempt is the newest.
    fn change_route(&mut self, now: Moment, route: Option<Peer>, open: &Open) -> Result<bool, Violation> {
        self.client.on_heard(now);
        let is_passed = self.client.route == Some(Peer::SAME_THREAD) && route.is_none();
        if open.attempt <= self.opened.attempt || is_passed {
            return Ok(open.attempt == self.opened.attempt);
        }
        let old_route_works = open.takes_late && self.client.route != route;
        self.client.route = route;
        self.opened.attempt = open.attempt;
        self.replies.on_new_route(now, open.packet.ack, old_route_works)?;
        self.requests.on_packet(now, &open.packet)?;
        Ok(true)
    }

    /// Handles an OPEN with which the client resumes the Hit or the broker repeats its lease.
    fn on_open(&mut self, now: Moment, route: Option<Peer>, open: &Open, out: &mut Vec<Action>) -> ProtocolCheck {
        let mut attempt = open.attempt;
        if open.attach == self.opened.attach {
            let is_newest = self.change_route(now, route, open)?;
            if route.is_some() && !is_newest {
                // The client must not return to this route.
                return Ok(());
            }
        } else if open.attach != Attach::NONE || self.opened.client != 0 {
            // The client that sent this OPEN is not attached. Using attempt 0 makes the answer count only for the
            // broker.
            attempt = Attempt(0);
        }
        out.push(Action::send_by(route, self.opened(attempt)));
        Ok(())
    }

    /// Attaches a client again, or in place of a client that has left or was silent for too long. Answers
    /// OPENED, or OCCUPIED if another client is attached.
    fn on_attach(
        &mut self,
        now: Moment,
        reattach: &Reattach,
        registration: &Registration,
        out: &mut Vec<Action>,
    ) -> ProtocolCheck {
        let client = &self.client;
        if reattach.client == self.opened.client && self.is_attached(reattach.attach) {
            // The client's broker has died or was silent. The client reports what it has received after OPENED.
            let open = Open {
                attempt: reattach.attempt,
                ..Open::default()
            };
            self.change_route(now, None, &open)?;
        } else if reattach.attach > self.opened.attach
            && (client.has_left
                || now.since(client.last_message_at) >= registration.silence_limit()
                || is_planted(Bug::TakesOverBusyHit))
        {
            out.push(Action::Record(Step::Attached(reattach.attach)));
            self.detach(None, out);
            self.opened.attach = reattach.attach;
            self.opened.client = reattach.client;
            self.opened.attempt = reattach.attempt;
            self.opened.fails_fast = Some(reattach.fails_fast);
            self.opened.pool = Some(registration.me.pool.clone());
            self.opened.has_holder = self.has_holder();
            // Rule H8. A holder has timed its heartbeats for its own ttl.
            if let Some(ttl_ms) = reattach.ttl_ms.filter(|_| !self.has_holder()) {
                self.opened.ttl_ms = milliseconds(registration.accepted_ttl(ttl_ms));
            }
            self.lease.terms.timeout_ms = reattach.timeout_ms;
            self.lease.terms.fails_fast = reattach.fails_fast;
            self.lease.caller.trace = reattach.trace;
            if let Some(label) = &reattach.label {
                self.lease.caller.label.clone_from(label);
            }
            self.client = Client {
                makes_call: reattach.makes_call,
                ..Client::new(now, reattach.is_listener)
            };
        } else {
            out.push(Action::Send(Message::Occupied(Occupied {
                hit: reattach.hit,
                attach: reattach.attach,
                client: reattach.client,
                current: self.opened.attach,
                calls: self.calls_after(None),
            })));
            return Ok(());
        }
        out.push(Action::Send(self.opened(reattach.attempt)));
        Ok(())
    }

    /// Rule H7: the sum of the Hit's calls, if the attached client leaves with this report.
    fn calls_after(&self, report: Option<Calls>) -> Option<Calls> {
        let earlier = self.opened.calls?;
        let makes_call = self.client.makes_call;
        let has_sent = self.requests.next() != (self.opened.first_seq, 0);
        let owes_report = (makes_call || has_sent) && !self.client.has_left && !is_planted(Bug::TrustsUnreportedCall);
        Some(match report {
            Some(report) => earlier.and(report),
            // The reply to a plain request may contain an exception, too.
            None if owes_report => earlier.and(Calls::unreported(makes_call && has_sent)),
            None => earlier,
        })
    }

    /// Handles the client's departure (rule O8): a running request that arrived completely continues, an incomplete one
    /// is stopped, and waiting ones are dropped. The next client starts with the next free request number.
    fn detach(&mut self, report: Option<Calls>, out: &mut Vec<Action>) {
        if self.client.has_left {
            return;
        }
        self.opened.calls = self.calls_after(report);
        self.client.has_left = true;
        self.client.overdue = None;
        self.client.route = None;
        let (seq, offset) = self.requests.next();
        self.opened.left = Left {
            started: self.started,
            answered: self.answered,
            stopped: self.started >= seq && matches!(self.phase, Phase::Running(_)),
        };
        if let Phase::Running(request) = &mut self.phase {
            if self.opened.left.stopped {
                request.stop(out);
            }
            request.left_input.get_or_insert(std::mem::take(&mut self.requests));
        }
        // A client that has seen its failure knows that the later requests never ran, so their numbers are free again.
        let knows_of_dropped = self.is_stopped_by_failure() && self.replies.is_all_acked();
        let first_unsent = if knows_of_dropped {
            0
        } else {
            seq + u64::from(offset > 0)
        };
        self.opened.first_seq = first_unsent.max(self.started + 1);
        self.requests = Receiver::new(self.opened.first_seq, WINDOW_BYTES, true);
        self.replies = Sender::new(self.opened.first_seq, 0);
    }

    /// Records that the client's connection has arrived at the slot.
    pub(in crate::slot) const fn on_connection_came(&mut self) {
        self.client.has_come = true;
    }

    /// A listener has passed the client's connection to this thread. From now on, the client uses only
    /// [`Peer::SAME_THREAD`]. After an offer, there was no OPEN from the client, so label and origin arrive only this
    /// way.
    pub fn on_client_passed(&mut self, passed: &CallerInfo) {
        let caller = &mut self.lease.caller;
        caller.waited_ms = caller.waited_ms.max(passed.waited_ms);
        caller.origin.clone_from(&passed.origin);
        caller.label.clone_from(&passed.label);
        if !passed.trace.is_none() {
            caller.trace = passed.trace;
        }
        self.awaits_connection = false;
        self.client.route = Some(Peer::SAME_THREAD);
        self.begin_streams_of_caller(self.opened.first_seq);
    }

    /// Sets up the request and reply streams for a client on this thread. Their bytes are buffered in its socket rather
    /// than here.
    fn begin_streams_of_caller(&mut self, first_seq: u64) {
        self.opened.first_seq = first_seq;
        self.requests = Receiver::new(first_seq, CALLER_BYTES_MAX as u64, true);
        self.replies = Sender::new(first_seq, SERVED_REPLY_BYTES_MAX);
    }

    /// The time limit for each of the client's requests.
    pub fn timeout(&self) -> Option<Duration> {
        let timeout = Duration::from_millis(self.lease.terms.timeout_ms.into());
        Some(timeout).filter(|timeout| !timeout.is_zero())
    }

    /// Takes over after the server has served the caller's connection directly. Later requests, and the rest of a
    /// running one, come from this thread.
    pub fn resume(&mut self, resume: Resume, out: &mut Vec<Action>) {
        let Resume {
            answered,
            running,
            since,
            asked_at,
        } = resume;
        self.asked_at = asked_at;
        self.idle_since = since;
        self.begin_streams_of_caller(answered + 1);
        self.started = answered;
        self.answered = answered;
        // Record this step first. Otherwise a crash report that reads the record between two steps would show an
        // answered request as running.
        out.push(Action::Record(Step::Answered(answered)));
        match running {
            Some(running) => {
                let [bytes_in, bytes_out] = running.bytes;
                self.start(answered + 1, since, bytes_in, bytes_out, out);
            }
            None => out.push(Action::Record(Step::Started(answered))),
        }
    }

    /// Handles the end of a connection to the slot's own socket. If it was the client's connection, replies go through
    /// the broker until the client resumes the Hit.
    pub fn on_direct_disconnected(&mut self, peer: Peer) {
        if self.client.route == Some(peer) {
            self.client.route = None;
            self.replies.rewind();
        }
    }

    /// Records that the slot can detect the exit of the process that opened the Hit.
    pub const fn on_process_watched(&mut self) {
        self.holder_heard_at = None;
    }

    /// Handles the exit of the process that opened the Hit, which may not have sent CLOSE. This ends the Hit, unless
    /// that process left the Hit to other clients.
    pub fn on_process_ended(&mut self, out: &mut Vec<Action>) {
        let is_its_client = self.opened.client == 0 && !self.client.has_left;
        if (self.has_holder() && !is_planted(Bug::OutlivesHolder)) || is_its_client {
            self.end(ClosedReason::HolderGone, String::new(), out);
        }
    }

    /// Restarts all silence timers, because the slot could not receive messages (rule A4).
    pub fn restart_clocks(&mut self, now: Moment) {
        self.client.on_heard(now);
        if self.holder_heard_at.is_some() {
            self.holder_heard_at = Some(now);
        }
    }

    /// Rule A3: if the slot's own thread was paused, extends the ttl by the length of the pause and leaves time for a
    /// heartbeat. Calls are normally at most one interval apart, so a gap of more than two intervals counts as a pause.
    pub(in crate::slot) fn check_for_pause(&mut self, now: Moment, registration: &Registration) {
        if self.is_over() {
            return;
        }
        let pause = now.since(self.checked_at);
        if pause > registration.interval * 2 && !is_planted(Bug::BlamesOthersForPause) {
            let postponed = self.client.heartbeat_due_at.map(|at| at + pause);
            let due_at = postponed.unwrap_or(now + registration.silence_limit());
            self.client.heartbeat_due_at = Some(due_at);
            let oldest = due_at.before(self.silence_max());
            let extend = |from: Moment| (from + pause).max(oldest).min(now);
            self.holder_heard_at = self.holder_heard_at.map(extend);
            self.client.ttl_from = extend(self.client.ttl_from);
            // No other client may take over before that heartbeat, either (rule O8).
            self.client.last_message_at = now;
        }
        self.checked_at = now;
    }

    /// When the Hit ends unless a message arrives from its holder, or from its client if there is no holder.
    fn expires_at(&self) -> Option<Moment> {
        let is_held = self.has_holder() && !is_planted(Bug::IdleHold);
        let silent_since = if is_held {
            self.holder_heard_at?
        } else {
            self.client.ttl_from
        };
        Some(silent_since + self.silence_max())
    }

    /// How long the client or holder may be silent. A listener passes its caller's connection immediately unless it is
    /// suspended, so it gets less time. A suspended listener has more callers in the queue, and each of them would
    /// otherwise occupy a slot for the whole ttl.
    fn silence_max(&self) -> Duration {
        if self.awaits_connection && !self.client.has_come && self.lease.source.listener != 0 {
            PASSED_WITHIN
        } else {
            self.ttl()
        }
    }

    /// Ends the Hit if its client or holder has been silent for the ttl.
    pub(in crate::slot) fn on_tick(&mut self, now: Moment, out: &mut Vec<Action>) {
        if self.expires_at().is_some_and(|at| at <= now) {
            let (who, reason) = if self.has_holder() {
                ("holder", ClosedReason::HolderGone)
            } else {
                ("client", ClosedReason::ClientSilent)
            };
            let note = match self.silence_max() {
                ttl if ttl == self.ttl() => format!("its {who} was silent for longer than its ttl of {ttl:?}"),
                within => format!("its listener did not pass the connection within {within:?}"),
            };
            self.end(reason, note, out);
        }
    }

    pub(in crate::slot) fn next_deadline(&self, interval: Duration) -> Option<Moment> {
        if self.is_over() {
            return self.unknown_to_broker_until;
        }
        let due = earliest(self.requests.next_deadline(), Some(self.checked_at + interval));
        earliest(due, self.unknown_to_broker_until)
    }
}
