//! The state machine of a slot. The slot's thread feeds it messages and handler events, and performs the [`Action`]s
//! that it returns, in the order that [`turn`] defines.
//!
//! A slot serves one [`Hit`] at a time. See "Hits" in core/src/slot/README.md.

use std::collections::VecDeque;
use std::time::Duration;

use crate::protocol::calls::Calls;
use crate::protocol::head::Head;
use crate::protocol::limits::TTL;
use crate::protocol::message::{
    Close, CloseReason, ClosedReason, DeclineReason, Declined, Grant, Offer, Open, Opened, Probe, ProcessIdentity,
    Readiness, Register, Released, Source, State, Terms,
};
use crate::protocol::mutation::{Bug, is_planted};
use crate::protocol::time::{earliest, milliseconds};
use crate::protocol::{Attach, HitKey, Message, Moment, Peer, SlotId};
use crate::state::Step;

pub mod admission;
pub mod connection;
mod hit;
mod invariants;
mod registration;
pub mod turn;

pub use hit::{End, Hit, Lease, NextHandler, Reply, RequestProgress, Resume, Running};
use registration::Registration;

/// The maximum time for which the broker may believe that a slot is idle after a client took the slot's offer. Most
/// such Hits end sooner.
const UNKNOWN_TO_BROKER_MAX: Duration = Duration::from_millis(5);

/// The same limit for a caller that had to wait. Its listener reports the busy slots in the meantime.
const UNKNOWN_IF_FULL_MAX: Duration = Duration::from_millis(100);

/// How many ended Hits a slot remembers, to decline a late OPEN. Far fewer OPENs can be in flight to one slot.
const ENDED_MAX: usize = 64;

/// The Hit that occupies a slot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CurrentHit {
    /// Key of the Hit.
    pub key: HitKey,
    /// Set if the Hit has ended, but the slot is not free yet.
    pub is_over: bool,
}

/// An action for the slot's thread.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Send this message to the broker.
    Send(Message),
    /// Send this message over the slot's own socket. If the connection has ended, call [`Hit::on_direct_disconnected`].
    SendDirect(Peer, Message),
    /// Send this message directly to a listener on this host (`ListenerInbox` in `src/sockets/handover.rs`).
    SendToProcess(ProcessIdentity, Message),
    /// Watch this process. If that is possible, call [`Hit::on_process_watched`], and [`Hit::on_process_ended`] when it
    /// ends.
    Watch(ProcessIdentity),
    /// Write this step into the worker's state file before the next action. After [`Step::Ended`], remove the Hit's
    /// scratch directory.
    Record(Step),
    /// The Hit ended before its listener passed the client's connection. Return the connection if it has arrived, and
    /// make later attempts by the listener fail. Both must happen before the next action, which reports the end.
    TurnAway,
    /// Start the handler for this request. [`Hit::next_input`] returns its input.
    ///
    /// The client may still be unknown. If OPEN carries the first request, this action precedes
    /// [`Watch`](Self::Watch), from which the slot's thread learns the client's process.
    Start {
        /// The request.
        seq: u64,
        /// The request's time limit, counted from now.
        timeout: Option<Duration>,
    },
    /// End the running request: send SIGTERM to the handler, and SIGKILL after the grace period. Then call
    /// [`Hit::on_end`].
    Stop,
    /// Move the deadline of the running request, which has been [stopped](Self::Stop), to now.
    Expire,
    /// The Hit is over: let the handler that served all of it exit, and kill it after the grace period. Then call
    /// [`Hit::on_end`].
    Retire,
}

impl Action {
    /// Sends a message over this connection to the slot's own socket, or to the broker if there is none.
    fn send_by(route: Option<Peer>, message: Message) -> Self {
        match route {
            Some(peer) => Self::SendDirect(peer, message),
            None => Self::Send(message),
        }
    }
}

/// One thread's place in a pool: its registration with the broker, the Hit that it serves or offers, and the Hits that
/// it has ended. [`check_invariants`](Self::check_invariants) states the rules between them.
#[derive(Clone, Debug)]
pub struct Slot {
    registration: Registration,
    /// The current Hit. It stays here until its handler has ended.
    hit: Option<Box<Hit>>,
    /// The lease of the Hit that the slot offers to a listener, until the listener's next client arrives (rule O7).
    offer: Option<Box<Open>>,
    /// The most recent Hit that has ended.
    last_hit: Option<Box<Hit>>,
    /// When to report that Hit's end. The slot repeats the report every interval until the broker answers RELEASED.
    report_end_at: Option<Moment>,
    /// Recently ended Hits, each with the attach number of its last client. A client that starts over has a higher one
    /// (rule O3).
    ended_hits: VecDeque<(HitKey, Attach)>,
    /// Addresses of the slot's own socket, which OPENED names.
    endpoints: Vec<String>,
    /// Whether the program of the next leased Hit ends with it, which OPENED announces (rule H6).
    reports_exit: bool,
    /// Whether the next leased Hit has a server whose replies can be the results of calls (rule H7).
    serves_methods: bool,
}

impl Slot {
    /// Creates an unregistered slot. `me` holds the constant fields of its REGISTER.
    pub const fn new(me: Register, interval: Duration, liveness: u32) -> Self {
        Self {
            registration: Registration::new(me, interval, liveness),
            hit: None,
            offer: None,
            last_hit: None,
            report_end_at: None,
            ended_hits: VecDeque::new(),
            endpoints: Vec::new(),
            reports_exit: false,
            serves_methods: false,
        }
    }

    /// The numbers of its worker and of the slot.
    pub const fn id(&self) -> SlotId {
        self.registration.me.slot
    }

    /// The current Hit, even if it is over and only its handler is still running.
    pub fn hit(&mut self) -> Option<&mut Hit> {
        self.hit.as_deref_mut()
    }

    /// Whether the handler is running a request.
    pub fn is_running(&self) -> bool {
        self.hit.as_ref().is_some_and(|hit| hit.is_running())
    }

    /// The key of the current Hit, and whether the Hit is over.
    pub fn serving(&self) -> Option<CurrentHit> {
        self.hit.as_ref().map(|hit| CurrentHit {
            key: hit.key(),
            is_over: hit.is_over(),
        })
    }

    /// Offers a Hit to a listener, which passes its next client straight to this slot (rule O7). Returns OPENED for the
    /// listener, or `None` if the slot is not accepting Hits or the broker may have another client for it.
    ///
    /// Call this only after the Hit of one of the listener's clients. The next one usually expects the same deadline.
    pub fn offer(&mut self, key: impl FnOnce() -> Option<HitKey>) -> Option<Message> {
        // If the broker knows of the last Hit, it leases the slot to a waiting client before it sends RELEASED.
        let is_wanted = self.report_end_at.is_some() && !is_planted(Bug::Starving);
        let is_idle = self.hit.is_none() && self.offer.is_none() && !is_wanted;
        if !is_idle || self.registration.is_draining() || self.registration.broker.is_none() {
            return None;
        }
        let last = self.last_hit.as_ref().map(|hit| hit.lease());
        let open = Open {
            hit: key()?,
            attach: Attach::FIRST,
            terms: Terms {
                ttl_ms: milliseconds(TTL),
                timeout_ms: last.map_or(0, |lease| lease.terms.timeout_ms),
                server_speaks_first: last.is_some_and(|lease| lease.terms.server_speaks_first),
                is_socket_caller: true,
                ..Terms::default()
            },
            source: Source {
                listener: last.map_or(0, |lease| lease.source.listener),
                ..Source::default()
            },
            grant: Grant {
                // Only the broker can waive this (rule Q4).
                needs_program: true,
                ..Grant::default()
            },
            ..Open::default()
        };
        let offer = Offer {
            pool: self.registration.me.pool.clone(),
            timeout_ms: open.terms.timeout_ms,
            ended: None,
        };
        let opened = Opened {
            offer: Some(offer),
            ..self.opened(&open)?
        };
        self.offer = Some(Box::new(open));
        Some(Message::Opened(opened))
    }

    /// Whether the slot has made an offer and is waiting for a client.
    pub const fn has_offered(&self) -> bool {
        self.offer.is_some()
    }

    /// Withdraws the offer if no client has arrived. The offer leaves no trace.
    pub fn withdraw_offer(&mut self) {
        self.offer = None;
    }

    /// Handles the arrival of this Hit's client. If the Hit was only an offer so far, the slot now starts serving it.
    /// The handler may not be ready yet.
    pub fn on_client_came(
        &mut self,
        now: Moment,
        key: HitKey,
        has_waited: bool,
        out: &mut Vec<Action>,
    ) -> Option<&mut Hit> {
        if let Some(open) = self.offer.take_if(|open| open.hit == key) {
            let opened = self.opened(&open)?;
            let hit = self.hit.insert(Box::new(Hit::new(now, *open, opened, out)));
            let if_full = UNKNOWN_IF_FULL_MAX.min(self.registration.interval / 4);
            hit.unknown_to_broker_until = Some(now + if has_waited { if_full } else { UNKNOWN_TO_BROKER_MAX });
            // If the broker missed the end of the last Hit, it will ask about it.
            self.report_end_at = None;
        }
        let hit = self.open_hit(key)?;
        hit.on_connection_came();
        Some(hit)
    }

    /// A human-readable reason why the last Hit ended. Empty if its client closed it or exited.
    pub fn why_ended(&self) -> &str {
        let over = self.last_hit.as_ref().and_then(|hit| hit.why_ended());
        over.map_or("", |(_, note)| note)
    }

    /// The current Hit, if it has this key and is not over.
    pub fn open_hit(&mut self, key: HitKey) -> Option<&mut Hit> {
        self.hit().filter(|hit| hit.key() == key && !hit.is_over())
    }

    /// Answers a probe about what the slot is doing. The calling code adds the processes.
    pub fn state(&self, now: Moment, probe: Probe) -> State {
        State {
            nonce: probe.nonce,
            slot: probe.slot,
            path: probe.path,
            ..self.hit.as_ref().map_or_default(|hit| hit.describe(now))
        }
    }

    /// Whether the slot has deregistered, or has no broker to tell.
    pub fn has_left(&self) -> bool {
        self.registration.has_left()
    }

    /// Sets the addresses of the slot's own socket.
    pub fn set_endpoints(&mut self, endpoints: Vec<String>) {
        self.endpoints = endpoints;
    }

    /// Sets whether the next leased Hit will [report its program's exit](Hit::on_program_exit).
    pub const fn set_reports_exit(&mut self, reports_exit: bool) {
        self.reports_exit = reports_exit;
    }

    /// Sets whether the next leased Hit has a server that may have methods. Only then does it keep track of calls.
    pub const fn set_serves_methods(&mut self, serves_methods: bool) {
        self.serves_methods = serves_methods;
    }

    /// Handles a message from the broker.
    pub fn on_message(&mut self, now: Moment, message: Message, out: &mut Vec<Action>) {
        let key = message.head().hit;
        match message {
            Message::Registered(registered) => {
                let is_current_broker = self.registration.on_registered(now, registered);
                if is_current_broker && self.report_end_at.is_some() {
                    self.report_end_at = Some(now);
                }
            }
            Message::Disconnect(reason) => self.registration.on_disconnect(now, reason),
            Message::Released(Released { hit }) => {
                if let Some(last) = self.last_hit.as_ref().filter(|last| last.key() == hit) {
                    out.extend(last.closed_directly(true));
                    self.report_end_at = None;
                }
            }
            message => {
                if let Some(hit) = self.hit.as_mut().filter(|hit| hit.key() == key) {
                    hit.on_message(now, None, &message, &self.registration, out);
                } else if let Message::Open(open) = message {
                    self.on_open(now, open, out);
                }
            }
        }
        self.flush(now, out);
    }

    /// Handles a message from a connection to the slot's own socket. See "The direct route" in core/src/slot/README.md.
    ///
    /// Other processes can connect there, too. Rule R2: the slot accepts only messages that name the current Hit and
    /// its attach number, and no lease. It drops all others.
    pub fn on_direct(&mut self, now: Moment, from: Peer, message: &Message, out: &mut Vec<Action>) {
        let Head { hit: key, attach, .. } = message.head();
        let is_lease = matches!(message, Message::Open(open) if open.may_start_hit());
        let is_its = |hit: &&mut Box<Hit>| hit.key() == key && attach != Attach::NONE && !is_lease;
        let Some(hit) = self.hit.as_mut().filter(is_its) else {
            return;
        };
        if hit.is_attached(attach) {
            hit.on_message(now, Some(from), message, &self.registration, out);
            self.flush(now, out);
        } else if let Message::KeepAlive(_) = message {
            // Another client has taken over the Hit (rule O8). The broker would send the same answer.
            let superseded = hit.superseded(attach);
            out.extend(superseded.map(|closed| Action::SendDirect(from, closed)));
        }
    }

    /// Whether the slot would accept this lease, given the [resources](admission::Resources) for it.
    fn would_accept(&self, open: &Open) -> bool {
        let is_free = self.hit.is_none() && self.registration.broker.is_some();
        is_free && self.decline_reason(open).is_none() && !self.is_forbidden(open)
    }

    /// Whether the pool is private, and the client is on another host or needs a public pool. The broker refuses such
    /// clients too, but one may have joined its queue before this pool existed.
    fn is_forbidden(&self, open: &Open) -> bool {
        let is_local = open.source.host.is_empty() && open.grant.owner.is_empty();
        self.registration.me.is_private && (!is_local || open.terms.needs_public_pool)
    }

    fn decline_reason(&self, open: &Open) -> Option<DeclineReason> {
        let is_ended = |(key, attach): &(HitKey, Attach)| *key == open.hit && open.attach <= *attach;
        match &self.hit {
            // Rule L17: a newer broker may have leased the Hit to another slot.
            _ if open.grant.term < self.registration.term() && !is_planted(Bug::AcceptsStaleTerm) => {
                Some(DeclineReason::StaleTerm)
            }
            _ if self.ended_hits.iter().any(is_ended) => Some(DeclineReason::Ended),
            Some(_) if !is_planted(Bug::DoubleLease) && !is_planted(Bug::TakesHitAfterOffer) => {
                Some(DeclineReason::Busy)
            }
            _ if self.registration.is_draining() => Some(DeclineReason::Draining),
            _ if !open.may_start_hit() => Some(DeclineReason::Unknown),
            _ => None,
        }
    }

    /// Declines a lease, so that the broker gives the Hit to another slot. If this slot is not serving a Hit, it
    /// receives no further leases until it registers again.
    fn decline(&mut self, now: Moment, open: &Open, reason: DeclineReason, out: &mut Vec<Action>) {
        if self
            .hit
            .as_ref()
            .is_some_and(|hit| hit.unknown_to_broker_until.is_some())
        {
            // The broker is about to learn of the Hit, so it needs the details too.
            self.register_again(now);
        }
        // A draining slot accepts no reminder either, and may exit before it has answered them all (rule E5).
        let reminders = if self.registration.is_draining() {
            None
        } else {
            Some(open.grant.reminders)
        };
        out.push(Action::Send(Message::Declined(Declined {
            hit: open.hit,
            attempt: open.attempt,
            reason,
            serving: self.serving().map(|hit| hit.key),
            reminders,
        })));
    }

    /// Handles a CLOSE that arrives while a lease is waiting for the slot to [be able to accept
    /// it](Self::would_accept). If the CLOSE ends that Hit, the slot takes the lease and reports the end. Otherwise it
    /// would later wait for a client that has already left.
    fn close_waiting(&mut self, now: Moment, waiting: &mut Option<Open>, close: &Close, out: &mut Vec<Action>) {
        let is_end = matches!(close.reason, CloseReason::Done | CloseReason::Abandoned);
        let is_ended =
            |open: &mut Open| is_end && open.hit == close.hit && [Attach::ANY, open.attach].contains(&close.attach);
        if let Some(open) = waiting.take_if(is_ended) {
            self.refuse(now, open, close.note.clone(), out);
        }
    }

    /// Ends a Hit that the slot [would accept](Self::would_accept), and tells its client why. Unlike after
    /// [`decline`](Self::decline), the client does not wait for another slot.
    fn refuse(&mut self, now: Moment, open: Open, why: String, out: &mut Vec<Action>) {
        if let Some(opened) = self.opened(&open) {
            // The Hit has not begun, so there is nothing to record.
            let mut hit = Box::new(Hit::new(now, open, opened, &mut Vec::new()));
            hit.end(ClosedReason::Done, why, &mut Vec::new());
            self.on_hit_ended(now, hit, out);
            self.flush(now, out);
        }
    }

    fn on_open(&mut self, now: Moment, open: Open, out: &mut Vec<Action>) {
        // Without REGISTERED, the slot does not know its broker yet. The client's next OPEN repeats this lease.
        let Some(opened) = self.opened(&open) else { return };
        if let Some(reason) = self.decline_reason(&open) {
            return self.decline(now, &open, reason, out);
        }
        if self.is_forbidden(&open) {
            let why = if open.terms.needs_public_pool {
                open.private_pool_refusal()
            } else {
                format!("pool {} serves only its own host", self.registration.me.pool)
            };
            return self.refuse(now, open, why, out);
        }
        self.offer = None;
        self.report_end_at = None;
        let attempt = open.attempt;
        let process = open.source.process;
        let is_socket_caller = open.terms.is_socket_caller;
        let opened = Opened {
            reports_exit: self.reports_exit,
            ..opened
        };
        let hit = self.hit.insert(Box::new(Hit::new(now, open, opened, out)));
        let opened = hit.opened(attempt);
        if is_socket_caller && let Some(listener) = process {
            out.push(Action::SendToProcess(listener, opened.clone()));
        }
        out.push(Action::Send(opened));
        hit.start_next(now, out);
        // Watch the process last, so that the handler can already work in the meantime.
        out.extend(process.map(Action::Watch));
    }

    /// The fields of OPENED for this lease, or `None` if the slot is not registered.
    fn opened(&self, open: &Open) -> Option<Opened> {
        let broker = self.registration.broker.as_ref()?;
        let ttl = self.registration.accepted_ttl(open.terms.ttl_ms);
        Some(Opened {
            hit: open.hit,
            attach: open.attach,
            attempt: open.attempt,
            term: broker.term.max(open.grant.term),
            dir: broker.dir,
            host: broker.host.clone(),
            slot: self.id(),
            first_seq: 1,
            ttl_ms: milliseconds(ttl),
            endpoints: self.endpoints.clone(),
            takes_late: Some(true),
            fails_fast: Some(open.terms.fails_fast),
            calls: (self.serves_methods && !open.terms.is_socket_caller).then(Calls::default),
            ..Opened::default()
        })
    }

    /// Whether the worker has other slots, among which the broker can choose the readiest.
    pub const fn has_siblings(&self) -> bool {
        self.registration.me.slots > 1
    }

    /// What the slot last said about its program.
    pub const fn readiness(&self) -> Readiness {
        self.registration.me.readiness
    }

    /// Tells the broker in the next flush if the slot's program has become more or less ready.
    pub fn set_readiness(&mut self, now: Moment, readiness: Readiness) {
        self.registration.set_readiness(now, readiness);
    }

    /// Registers soon, because the broker is new or has forgotten this slot.
    pub fn register_again(&mut self, now: Moment) {
        self.registration.register_within(now, Duration::ZERO);
    }

    /// Handles the lack of a connection to a broker. Clients cannot reach the slot, so their silence does not count
    /// (rule A4). The slot registers once a broker is available.
    pub fn on_no_route(&mut self, now: Moment) {
        if let Some(hit) = &mut self.hit {
            hit.restart_clocks(now);
        }
        self.registration.register_within(now, self.registration.interval);
        // No broker can confirm the slot's departure, so it leaves now, unless it still has to report the end of a Hit.
        if self.report_end_at.is_none() {
            self.registration.on_deregistered();
        }
    }

    /// Stops accepting new Hits. An idle slot deregisters.
    pub fn drain(&mut self, now: Moment, out: &mut Vec<Action>) {
        self.registration.drain(now);
        self.withdraw_offer();
        self.flush(now, out);
    }

    /// Ends the Hit, because the exiting worker's grace period is over.
    pub fn abandon(&mut self, now: Moment, out: &mut Vec<Action>) {
        if let Some(hit) = &mut self.hit {
            hit.end(
                ClosedReason::WorkerLeft,
                "the worker was stopped before the Hit could finish".to_owned(),
                out,
            );
        }
        self.flush(now, out);
    }

    /// Does what is due at this time. An early or repeated call changes nothing.
    pub fn on_tick(&mut self, now: Moment, out: &mut Vec<Action>) {
        if let Some(hit) = &mut self.hit {
            hit.check_for_pause(now, &self.registration);
            hit.on_tick(now, out);
            if hit.unknown_to_broker_until.is_some_and(|at| at <= now) {
                self.register_again(now);
            }
        }
        self.flush(now, out);
    }

    /// Sends whatever is due, and finishes a Hit whose handler has ended. Call this once after reporting handler
    /// events; the other methods flush by themselves.
    pub fn flush(&mut self, now: Moment, out: &mut Vec<Action>) {
        if let Some(hit) = &mut self.hit {
            hit.flush(now, out);
        }
        if let Some(hit) = self.hit.take_if(|hit| hit.is_gone()) {
            out.extend(hit.why_ended().map(|(reason, _)| Action::Record(Step::Ended(*reason))));
            out.extend(hit.awaits_connection.then_some(Action::TurnAway));
            self.on_hit_ended(now, hit, out);
        }
        let newest = self.hit.as_mut().or(self.last_hit.as_mut());
        out.extend(self.registration.register(now, || newest.map(|hit| hit.report())));
        if let Some(last) = &self.last_hit
            && self.report_end_at.is_some_and(|at| at <= now)
        {
            out.extend(last.closed_messages());
            self.report_end_at = Some(now + self.registration.interval);
        }
        if self.hit.is_none() {
            self.registration.deregister_if_draining(now, out);
        }
        #[cfg(test)]
        self.check_invariants();
    }

    /// Remembers an ended Hit. The next flush reports its end.
    fn on_hit_ended(&mut self, now: Moment, hit: Box<Hit>, out: &mut Vec<Action>) {
        if hit.unknown_to_broker_until.is_some() {
            // The broker confirms only the ends of Hits that it knows.
            out.extend(hit.closed_messages());
        } else {
            self.report_end_at = Some(now);
            self.ended_hits.push_back((hit.key(), hit.as_opened().attach));
            if self.ended_hits.len() > ENDED_MAX {
                self.ended_hits.pop_front();
            }
        }
        self.last_hit = Some(hit);
    }

    /// When to call [`on_tick`](Self::on_tick) at the latest.
    pub fn next_deadline(&self) -> Option<Moment> {
        let interval = self.registration.interval;
        let hit = self.hit.as_ref().and_then(|hit| hit.next_deadline(interval));
        earliest(earliest(hit, self.report_end_at), self.registration.next_deadline())
    }
}

#[cfg(test)]
mod tests;
