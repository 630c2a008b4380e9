//! Tracks a caller after the listener has passed its connection to a slot.
//!
//! The slot serves the caller. The listener counts the Hit until it ends, and keeps a copy of the connection for as
//! long as it may have to step in: until the first request begins, or to the end if the caller has a `--timeout`.
//!
//! | event | *offered*: the broker may not know the Hit | *leased* | *orphaned*: the broker has reported the worker's death |
//! |---|---|---|---|
//! | slot ended | end | end | end |
//! | handed back | move | move | move |
//! | broker closed | end; *orphaned* if the worker has died and the caller can move | the same | nothing |
//! | worker ended | end if the client has left; move if the caller can; else close the copy, *leased* | the same | the same, but stays *orphaned* |
//! | worker stopped | time out | time out | time out |
//! | tick, after an interval | *leased* and ask, if the slot's loop has run | ask | end |
//!
//! A caller *can move* to another slot if its first request has not begun, it is still connected, and the listener can
//! tell when the worker and all its servers are dead. The listener asks again on every tick, because a new broker does
//! not know who is waiting for the Hit to end.
//!
//! A query about an offered Hit can reach the broker before the slot's own report does, or before the broker has read a
//! dead worker's state file. If the broker does not know such a Hit, the caller is therefore *in doubt*, and the slot's
//! record decides on the next tick.

use std::time::Duration;

use crate::protocol::limits::SEQ_UNKNOWN;
use crate::protocol::message::{Closed, ClosedReason, Opened};
use crate::protocol::{Attach, HitKey, Moment, SlotId, SocketFraming, Timing, WorkerInstance};
use crate::session::describe;

/// An event that concerns a passed connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Event<'a> {
    /// The slot reports that the Hit ended normally.
    SlotEnded,
    /// The slot handed the connection back, because no server received any part of the Hit.
    HandedBack,
    /// The broker or the slot has sent CLOSED. See [`may_overtake`].
    BrokerClosed(&'a Closed),
    /// The worker has terminated.
    WorkerEnded {
        /// Whether all its servers are known to be dead, so that none can still read the connection.
        with_servers: bool,
    },
    /// The slot's loop has stalled for longer than a request may take, so it cannot enforce deadlines.
    WorkerStopped {
        /// Whether the slot started a request.
        has_started: bool,
    },
    /// An interval has passed.
    Tick {
        /// Whether the slot's loop has run since it received the connection. Until then, the broker does not know an
        /// offered Hit.
        has_turned: bool,
    },
}

/// What the listener must do. Every action except [`Ask`](Self::Ask) is final.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Ask the broker to report the end of the Hit.
    Ask,
    /// Forget the caller. If it lost the Hit, log the reason.
    End(Option<String>),
    /// Ask for another slot.
    Move,
    /// Discard the client's unread bytes and close its connection.
    TimeOut {
        /// Whether the slot started a request, in which case it may have written a partial frame.
        has_started: bool,
    },
}

/// What the listener sees through its copy of the connection. Each look costs system calls.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub struct ConnectionView {
    /// The connection is marked to show that the first request has begun.
    pub has_begun: bool,
    /// The client has disconnected, and no server needs its bytes.
    pub has_left: bool,
}

/// A slot, according to the state file of its worker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SlotRecord {
    /// The worker.
    pub worker: WorkerInstance,
    /// The number of the slot.
    pub number: u32,
    /// Whether the worker has terminated.
    pub has_ended: bool,
    /// When the slot's loop last ran.
    pub turned_at: Moment,
    /// The Hit that the slot is serving, and the last request it started.
    pub serves: Option<(HitKey, u64)>,
}

#[derive(Clone, Debug)]
enum State {
    Offered,
    Leased,
    /// The broker does not know this offered Hit. Either it has not heard of the Hit yet, or it has already forgotten
    /// it.
    InDoubt,
    /// The broker can notice a worker's death before the listener does, and before the worker's servers exit.
    Orphaned {
        since: Moment,
        closed: Closed,
    },
}

/// The listener's view of one passed caller, from which it decides whether to ask about the Hit, move it or end it.
#[derive(Clone, Debug)]
pub struct PassedConnection {
    key: HitKey,
    slot: SlotId,
    /// The slot's worker, if the listener can detect its death.
    watched: Option<WorkerInstance>,
    /// Whether the slot offered the Hit, in which case it may not have seen the caller yet.
    was_offered: bool,
    passed_at: Moment,
    framing: SocketFraming,
    interval: Duration,
    /// The worker counts as stopped if the slot's loop stalls for this long. `None` if the caller has no `--timeout`.
    silence_max: Option<Duration>,
    keeps_copy: bool,
    state: State,
}

/// Whether this CLOSED can arrive before the listener has noticed that the caller can move. If so, first deliver
/// [`Event::HandedBack`] and [`Event::WorkerEnded`], if they are due.
pub fn may_overtake(closed: &Closed) -> bool {
    // An answer to `Action::Ask` has no attach number, and may not know how many requests were started.
    closed.started == 0 || closed.reason == ClosedReason::WorkerDied || closed.attach == Attach::NONE
}

impl PassedConnection {
    /// Starts tracking a connection that was passed to the sender of `opened`. `watched` is that slot's worker, if the
    /// listener can detect its death.
    pub fn new(
        now: Moment,
        opened: &Opened,
        watched: Option<WorkerInstance>,
        framing: SocketFraming,
        timeout: Option<Duration>,
        timing: &Timing,
    ) -> Self {
        let was_offered = opened.offer.is_some();
        Self {
            key: opened.hit,
            slot: opened.slot,
            watched,
            was_offered,
            passed_at: now,
            framing,
            interval: timing.interval,
            silence_max: timeout.map(|timeout| (timeout + timing.interval).max(timing.patience)),
            keeps_copy: watched.is_some() || timeout.is_some(),
            state: if was_offered { State::Offered } else { State::Leased },
        }
    }

    /// The key of the Hit.
    pub const fn key(&self) -> HitKey {
        self.key
    }

    /// The slot that has the connection.
    pub const fn slot(&self) -> SlotId {
        self.slot
    }

    /// The worker, if the listener can detect its death.
    pub const fn watched(&self) -> Option<WorkerInstance> {
        self.watched
    }

    /// Whether the listener still needs its copy of the connection. While the copy is open, the client cannot notice
    /// that the worker has died.
    pub const fn keeps_copy(&self) -> bool {
        self.keeps_copy
    }

    /// Whether the caller would get another slot if its worker died now.
    pub fn can_move(&self, view: impl Fn() -> ConnectionView) -> bool {
        self.keeps_copy && self.watched.is_some() && view() == ConnectionView::default()
    }

    /// Whether [`event_of_tick`](Self::event_of_tick) needs the records of the slots now.
    pub fn needs_records(&self, now: Moment) -> bool {
        let is_unconfirmed = match self.state {
            State::Offered => now.since(self.passed_at) >= self.interval,
            State::InDoubt => true,
            State::Leased | State::Orphaned { .. } => false,
        };
        is_unconfirmed || (self.keeps_copy && (self.watched.is_none() || self.is_overdue(now, self.passed_at)))
    }

    fn is_overdue(&self, now: Moment, since: Moment) -> bool {
        self.silence_max.is_some_and(|most| now.since(since) >= most)
    }

    /// Derives this interval's event. `was_stopped` means that the listener itself was not running, so it must not
    /// judge others (rule A3).
    pub fn event_of_tick(&self, now: Moment, records: &[SlotRecord], was_stopped: bool) -> Event<'static> {
        if matches!(self.state, State::InDoubt) && !records.iter().any(|record| self.is_served_by(record)) {
            return Event::SlotEnded;
        }
        let Some(record) = self.own_record(records) else {
            // Either the worker's file is gone, or the listener did not read the files.
            let has_turned = self.needs_records(now);
            return Event::Tick { has_turned };
        };
        // For a watched worker, `Event::WorkerEnded` follows once its servers are dead too. The listener must keep the
        // caller until then.
        let has_ended_unwatched = record.has_ended && self.watched.is_none();
        if self.keeps_copy && has_ended_unwatched {
            return Event::WorkerEnded { with_servers: false };
        }
        let is_silent = !record.has_ended && self.is_overdue(now, record.turned_at.max(self.passed_at));
        if is_silent
            && !was_stopped
            && let Some(started) = self.requests_started(record)
        {
            return Event::WorkerStopped {
                has_started: started > 0,
            };
        }
        Event::Tick {
            has_turned: has_ended_unwatched || record.turned_at > self.passed_at,
        }
    }

    /// Finds the record of the slot that received the connection.
    fn own_record<'a>(&self, records: &'a [SlotRecord]) -> Option<&'a SlotRecord> {
        let candidates = records.iter().filter(|record| {
            SlotId::new(record.worker.worker, record.number) == self.slot
                && self.watched.is_none_or(|worker| worker == record.worker)
        });
        // Earlier workers with this number may have left their files behind.
        candidates.max_by_key(|record| (self.is_served_by(record), !record.has_ended))
    }

    fn is_served_by(&self, record: &SlotRecord) -> bool {
        record.serves.is_some_and(|(key, _)| key == self.key)
    }

    /// How many of this Hit's requests the slot has started, or `None` if its record does not say.
    fn requests_started(&self, record: &SlotRecord) -> Option<u64> {
        match record.serves {
            Some((key, started)) if key == self.key && started != SEQ_UNKNOWN => Some(started),
            None if self.was_offered => Some(0),
            _ => None,
        }
    }

    /// Handles an event. Calls `view` only while it [keeps the copy](Self::keeps_copy), and never for a Hit that ends
    /// normally.
    pub fn on_event(&mut self, now: Moment, event: Event<'_>, view: impl Fn() -> ConnectionView) -> Option<Action> {
        match event {
            Event::SlotEnded => Some(Action::End(None)),
            Event::HandedBack => Some(Action::Move),
            Event::BrokerClosed(_) if matches!(self.state, State::Orphaned { .. }) => None,
            Event::BrokerClosed(closed) if closed.reason == ClosedReason::WorkerDied && self.can_move(&view) => {
                self.state = State::Orphaned {
                    since: now,
                    closed: closed.clone(),
                };
                None
            }
            Event::BrokerClosed(closed) if closed.reason == ClosedReason::Unknown && self.was_offered => {
                self.state = State::InDoubt;
                None
            }
            Event::BrokerClosed(closed) => Some(self.end(closed, view)),
            Event::WorkerEnded { with_servers } => self.on_worker_ended(with_servers, view),
            Event::WorkerStopped { has_started } => Some(Action::TimeOut { has_started }),
            Event::Tick { has_turned } => self.on_tick(now, has_turned, view),
        }
    }

    fn on_worker_ended(&mut self, with_servers: bool, view: impl Fn() -> ConnectionView) -> Option<Action> {
        if matches!(self.state, State::Offered) {
            // The slot will never run again, so the broker has nothing more to learn.
            self.state = State::Leased;
        }
        match std::mem::take(&mut self.keeps_copy).then(view)? {
            ConnectionView { has_left: true, .. } => Some(Action::End(None)),
            ConnectionView { has_begun: false, .. } if with_servers => Some(Action::Move),
            // Closing the copy lets the client notice the end. The broker will supply the reason for the log.
            _ => None,
        }
    }

    fn on_tick(&mut self, now: Moment, has_turned: bool, view: impl Fn() -> ConnectionView) -> Option<Action> {
        if self.keeps_copy && self.silence_max.is_none() && view().has_begun {
            self.keeps_copy = false;
        }
        match &self.state {
            State::Orphaned { since, closed } => (now.since(*since) >= self.interval).then(|| self.end(closed, view)),
            _ if now.since(self.passed_at) < self.interval => None,
            // Do not ask yet, because the broker would report a Hit that it does not know as ended.
            State::Offered if !has_turned => None,
            State::Offered | State::Leased | State::InDoubt => {
                self.state = State::Leased;
                Some(Action::Ask)
            }
        }
    }

    fn end(&self, closed: &Closed, view: impl Fn() -> ConnectionView) -> Action {
        let is_loss = match closed.reason {
            ClosedReason::Done | ClosedReason::Unknown | ClosedReason::Superseded | ClosedReason::HolderGone => false,
            // A client that left before its worker died has lost nothing. For any other reason, the slot already knows
            // whether the client had left, and a client that is gone now may have left only because it received the
            // error.
            ClosedReason::WorkerDied if self.keeps_copy && view().has_left => false,
            // With `raw`, a server ends its reply by closing the connection.
            _ => self.framing != SocketFraming::Raw || closed.answered == 0,
        };
        Action::End(is_loss.then(|| describe::loss(closed)))
    }
}

#[cfg(test)]
mod tests;
