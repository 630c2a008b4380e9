//! When a client next sends the message that its phase repeats.

use std::time::Duration;

use super::Config;
use crate::protocol::Moment;

/// Pause before the next OPEN while no broker is connected.
const REOPEN_WITHOUT_ROUTE: Duration = Duration::from_millis(20);

/// The events that restart the timer.
#[derive(Clone, Copy, Debug)]
pub(super) enum SendEvent {
    /// There is a new connection to a broker.
    Connected,
    /// A queued client, or one with an open Hit, has lost its route or has heard nothing for too long.
    RouteLost,
    /// A message could not be sent, because no broker is connected.
    Unsent,
    /// The client begins to withdraw, to close another client's Hit, or to hold its own.
    PhaseBegan,
    /// The client asks the next host, or the same one anew.
    StartedAgain,
    /// Likewise, but it has tried all hosts, or has lost several slots in a row.
    StartedAgainAfterAll,
    /// The client has sent OPEN, and is in no queue. A broker should answer within this time.
    OpenSent { answer_within: Duration },
    /// It has repeated OPEN in a queue, or to resume its Hit.
    OpenRepeated,
    /// It has sent ATTACH. No message reports that the other client has left, so it asks often.
    AttachSent,
    /// It has sent WITHDRAW, or the CLOSE of `--close`.
    EndSent,
    /// It has sent KEEPALIVE. An idle client has no request or reply under way, and is not a holder.
    KeepAliveSent { is_idle: bool },
    /// A slot has answered OPEN or ATTACH.
    Opened,
    /// Another client has the Hit. With a new attach number, the next ATTACH may succeed.
    Occupied { has_new_number: bool },
    /// A refusal counts only once the broker confirms WITHDRAW (rule N4).
    RefusalDeferred,
}

/// The time of the next OPEN, ATTACH, WITHDRAW, KEEPALIVE, or repeated CLOSE.
///
/// Nothing acknowledges these messages, so each phase repeats its own until an answer moves the client on. Every send
/// therefore schedules the next one, early enough that the broker keeps the client's place and the slot keeps its Hit.
/// `pause_after` derives each time from the last event, and only a new request can bring it forward. If an event that
/// changes the phase did not reach this timer, the new phase would inherit the old pause: a client whose idle Hit lost
/// its broker would wait two intervals before it resumed.
#[derive(Debug)]
pub(super) struct SendTimer {
    due_at: Moment,
}

impl SendTimer {
    /// The first message is due immediately.
    pub(super) const fn new(now: Moment) -> Self {
        Self { due_at: now }
    }

    pub(super) const fn due_at(&self) -> Moment {
        self.due_at
    }

    pub(super) fn is_due(&self, now: Moment) -> bool {
        self.due_at <= now
    }

    pub(super) fn on_event(&mut self, now: Moment, event: SendEvent, config: &Config) {
        self.due_at = now + pause_after(event, config);
    }

    /// An open Hit is no longer idle, so the longer pause of an idle one is cut to an interval.
    pub(super) fn on_request_began(&mut self, now: Moment, config: &Config) {
        self.due_at = self.due_at.min(now + config.interval);
    }
}

fn pause_after(event: SendEvent, config: &Config) -> Duration {
    match event {
        SendEvent::Connected
        | SendEvent::RouteLost
        | SendEvent::PhaseBegan
        | SendEvent::StartedAgain
        | SendEvent::Occupied { has_new_number: true } => Duration::ZERO,
        SendEvent::Unsent => REOPEN_WITHOUT_ROUTE,
        SendEvent::StartedAgainAfterAll
        | SendEvent::AttachSent
        | SendEvent::EndSent
        | SendEvent::Occupied { has_new_number: false } => config.interval / 4,
        SendEvent::OpenSent { answer_within } => config.keep_alive_interval().min(answer_within),
        SendEvent::OpenRepeated
        | SendEvent::Opened
        | SendEvent::RefusalDeferred
        | SendEvent::KeepAliveSent { is_idle: false } => config.keep_alive_interval(),
        // After the silence limit, other clients may take over the Hit (rule O8).
        SendEvent::KeepAliveSent { is_idle: true } => (config.interval * (config.liveness - 1)).min(config.ttl / 3),
    }
}
