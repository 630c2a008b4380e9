//! Logs the steps of a Hit as its client or listener sees them (`-v`). Sessions repeat their messages, so this
//! remembers what it has already logged.

use tracing::debug;
use zhit_core::protocol::message::{Channel, Packet, Placement, RefusalReason};
use zhit_core::protocol::route::Route;
use zhit_core::protocol::stream::Piece;
use zhit_core::protocol::{HitId, Message};
use zhit_core::session::{Leave, Outcome, Session};

use super::referrals::UnreachableHost;
use crate::term::progress::bytes;

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum BrokerContact {
    #[default]
    None,
    Connected,
    Lost,
    /// The client has asked a broker to resume the open Hit.
    Resuming,
}

#[derive(Default)]
pub(super) struct HitSteps {
    hit: HitId,
    asked_host: String,
    contact: BrokerContact,
    last_placement: String,
    /// Set if the broker does not hold the Hit, so that the next OPEN starts over (rule E1).
    is_withdrawn: bool,
    slot: String,
    route: Option<Route>,
    /// The last request whose end was sent.
    last_request: u64,
    /// The numbers and sizes of requests that wait for a slot. The Hit's first credit limits how many there are.
    unlogged_requests: Vec<(u64, u64)>,
    reply_bytes: u64,
    has_ended: bool,
}

impl HitSteps {
    pub(super) fn new(hit: HitId) -> Self {
        Self { hit, ..Self::default() }
    }

    pub(super) fn on_sent(&mut self, session: &Session, route: Route, message: &Message) {
        if route == Route::Broker {
            self.on_broker(session);
            if matches!(message, Message::Open(_) | Message::Attach(_)) {
                self.on_asked(session);
            }
        }
        match message {
            Message::Open(open) => self.note_requests(&open.packet),
            Message::Data(data) => self.note_requests(&data.packet),
            _ => {}
        }
        self.log_progress(session);
    }

    fn on_asked(&mut self, session: &Session) {
        let host = host_of(session);
        if session.is_open() || session.is_holder() {
            if self.contact != BrokerContact::Resuming {
                debug!(hit = %self.hit, "asking {host} to resume the Hit");
            }
            self.contact = BrokerContact::Resuming;
        } else if self.asked_host != host || self.contact != BrokerContact::Connected || self.is_withdrawn {
            if session.is_opener() {
                debug!(hit = %self.hit, "asking {host} for a slot of pool {}", session.config.pool);
            } else {
                debug!(hit = %self.hit, "asking {host} for the open Hit");
            }
            host.clone_into(&mut self.asked_host);
            self.contact = BrokerContact::Connected;
            self.last_placement.clear();
            self.is_withdrawn = false;
        }
    }

    fn note_requests(&mut self, packet: &Packet) {
        let mut seq = packet.seq;
        let mut size = packet.offset;
        for segment in &packet.segments {
            size += u64::from(segment.length);
            if segment.end.is_some() {
                if seq > self.last_request {
                    self.last_request = seq;
                    self.unlogged_requests.push((seq, size));
                }
                seq += 1;
                size = 0;
            }
        }
    }

    /// Call this while the broker of the session's host is not connected.
    pub(super) fn on_no_broker(&mut self, session: &Session) {
        if self.asked_host != host_of(session) {
            // The session has moved on, and its new connection is not up yet.
            self.contact = BrokerContact::None;
        } else if matches!(self.contact, BrokerContact::Connected | BrokerContact::Resuming) {
            debug!(hit = %self.hit, "lost the connection to the broker of {}", self.asked_host);
            self.contact = BrokerContact::Lost;
        }
    }

    /// Call this while that broker is connected.
    pub(super) fn on_broker(&mut self, session: &Session) {
        if self.contact == BrokerContact::Lost && self.asked_host == host_of(session) {
            debug!(hit = %self.hit, "reconnected to the broker of {}", self.asked_host);
            self.contact = BrokerContact::Connected;
        }
    }

    pub(super) fn on_unreachable(&mut self, host: &UnreachableHost) {
        self.log_placement(host.summary());
    }

    /// Call this before the session handles the message, which may move it to another host.
    pub(super) fn on_broker_message(&mut self, session: &Session, message: &Message) {
        match message {
            Message::Placement(placement) if !session.is_open() => {
                self.is_withdrawn = placement.refusal == Some(RefusalReason::Withdrawn);
                if let Some(text) = describe(placement, host_of(session)) {
                    self.log_placement(text);
                }
            }
            Message::Occupied(_) => self.log_placement("waiting: another client is using the Hit".to_owned()),
            Message::Opened(_) if self.contact == BrokerContact::Resuming => {
                debug!(hit = %self.hit, "resumed the Hit on slot {}", self.slot);
                self.contact = BrokerContact::Connected;
            }
            _ => {}
        }
    }

    fn log_placement(&mut self, text: String) {
        if text != self.last_placement {
            debug!(hit = %self.hit, "{text}");
            self.last_placement = text;
        }
    }

    /// Logs a new slot or route, and the requests that were sent there.
    pub(super) fn log_progress(&mut self, session: &Session) {
        let slot = session.slot_name();
        if slot != self.slot {
            if slot.is_empty() {
                debug!(hit = %self.hit, "left slot {} before anything ran", self.slot);
                self.last_request = 0;
            } else {
                debug!(hit = %self.hit, "got slot {slot}");
            }
            self.slot = slot;
            self.route = None;
        }
        if self.slot.is_empty() {
            return;
        }
        let route = if session.is_direct() {
            Route::Direct
        } else {
            Route::Broker
        };
        let has_changed = match self.route {
            // A Hit without requests, such as one whose connection is passed to the slot, needs no route.
            None => !self.unlogged_requests.is_empty(),
            Some(known) => known != route && session.is_open(),
        };
        if has_changed {
            self.route = Some(route);
            match route {
                Route::Broker => debug!(hit = %self.hit, "route: through the broker"),
                Route::Direct => debug!(hit = %self.hit, "route: directly to the slot"),
            }
        }
        for (seq, size) in self.unlogged_requests.drain(..) {
            debug!(hit = %self.hit, "sent request {seq}: {}", bytes(size));
        }
    }

    pub(super) fn on_reply(&mut self, session: &Session, piece: &Piece) {
        if piece.channel == Channel::Body {
            self.reply_bytes += piece.bytes.len() as u64;
        }
        let Some(status) = piece.end else { return };
        let size = bytes(std::mem::take(&mut self.reply_bytes));
        debug!(hit = %self.hit, "received reply {}: {size}, {status}", piece.seq);
        if session.is_complete() && piece.seq == session.written() {
            // The client is about to print this reply's error, which should be the last line.
            self.log_end(session, &Outcome::Done);
        }
    }

    /// Logs the end of the Hit, once its replies have been read.
    pub(super) fn on_turn(&mut self, session: &Session) {
        let unread = session.buffered().unread.pieces;
        if let Some(outcome) = session.outcome()
            && (unread == 0 || *outcome == Outcome::Abandoned)
        {
            self.log_end(session, outcome);
        }
    }

    fn log_end(&mut self, session: &Session, outcome: &Outcome) {
        if std::mem::replace(&mut self.has_ended, true) {
            return;
        }
        let text = match (outcome, session.config.leave) {
            (Outcome::Done, Leave::Detach | Leave::Keep) => "done; the Hit stays open",
            (Outcome::Done, _) | (Outcome::Abandoned, Leave::Hold) => "done; closing the Hit",
            (Outcome::ProgramFailed(_), _) => "done, but the program failed at the end of the Hit",
            (Outcome::Abandoned, _) => "abandoned the Hit",
            (Outcome::NoBroker, _) => "gave up: no broker answered",
            (Outcome::NoSlot(_), _) => "gave up without a slot",
            (Outcome::Deadline, _) => "gave up: the deadline passed",
            (Outcome::Lost(_), _) => "lost the Hit",
        };
        debug!(hit = %self.hit, "{text}");
    }
}

fn host_of(session: &Session) -> &str {
    match session.host() {
        Some(host) => host,
        None if session.config.hosts.here.is_empty() => "this host",
        None => &session.config.hosts.here,
    }
}

/// Describes the answer of the broker on `host`. A lease needs no line, because its slot answers next.
fn describe(placement: &Placement, host: &str) -> Option<String> {
    let Some(reason) = placement.refusal else {
        let number = u64::from(placement.ahead?) + 1;
        if placement.slots == 0 {
            return Some(format!("number {number} in the queue of {host}; no slots yet"));
        }
        return Some(format!(
            "number {number} in the queue of {host}; {} of {} slots busy",
            placement.busy, placement.slots
        ));
    };
    let idle = placement.hints.iter().filter(|hint| hint.idle > 0);
    let others: Vec<&str> = idle.map(|hint| hint.host.as_str()).collect();
    // A withdrawal may list other hosts too, but the client asks the same one again.
    if others.is_empty() || reason == RefusalReason::Withdrawn {
        Some(format!("{host}: {}", reason.describe()))
    } else {
        Some(format!("{host} redirects the Hit to {}", others.join(" or ")))
    }
}

#[cfg(test)]
mod tests {
    use zhit_core::protocol::message::Hint;

    use super::*;

    #[test]
    fn a_withdrawal_is_not_a_referral() {
        for (reason, expected) in [
            (RefusalReason::Busy, "alpha redirects the Hit to beta"),
            (RefusalReason::Withdrawn, "alpha: the Hit is no longer in the queue"),
        ] {
            let placement = Placement {
                refusal: Some(reason),
                hints: vec![Hint {
                    host: "beta".to_owned(),
                    idle: 1,
                }],
                ..Placement::default()
            };
            assert_eq!(describe(&placement, "alpha").as_deref(), Some(expected));
        }
    }
}
