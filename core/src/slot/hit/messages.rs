//! The messages about a Hit that its slot sends to clients, the holder and the broker.

use super::Hit;
use crate::protocol::limits::SEQ_UNKNOWN;
use crate::protocol::limits::TTL_MAX;
use crate::protocol::message::{Closed, ClosedReason, LastHit, Opened, ProgramExit, State, WorkState, Working};
use crate::protocol::mutation::{Bug, is_planted};
use crate::protocol::stream::BufferedData;
use crate::protocol::time::milliseconds;
use crate::protocol::{Attach, Attempt, Message, Moment, Peer, status};
use crate::slot::Action;

impl Hit {
    /// OPENED, as the answer to this attempt.
    pub(in crate::slot) fn opened(&mut self, attempt: Attempt) -> Message {
        let ack = self.requests.ack();
        Message::Opened(Opened {
            attempt,
            ack,
            ..self.opened.clone()
        })
    }

    /// WORKING, for the client with this attach number, or for the holder (0).
    pub(super) fn working(&mut self, attach: Attach) -> Message {
        let State { state, progress, .. } = self.work();
        Message::Working(Working {
            hit: self.opened.hit,
            attach,
            ack: self.requests.ack(),
            state: if self.may_kill() { WorkState::Killing } else { state },
            seq: self.started,
            progress,
            too_slow: self.too_slow(),
            exit: self.exit_report(),
        })
    }

    /// The result that OPENED has announced, once the program has ended (rule H6).
    fn exit_report(&self) -> Option<ProgramExit> {
        let has_ended = self.why_ended().is_some() || is_planted(Bug::ReportsExitEarly);
        (self.opened.reports_exit && has_ended).then(|| self.program_exit.clone())
    }

    /// State, progress and sizes of the running request.
    fn work(&self) -> State {
        let request = self.phase.request();
        let report = request.map_or_default(|request| request.report.clone());
        let state = if self.is_over() {
            WorkState::Ending
        } else {
            report.state
        };
        State { state, ..report }
    }

    /// STATE, which `zhit ping HOST/WORKER` shows.
    pub(in crate::slot) fn describe(&self, now: Moment) -> State {
        let ms_since = |at: Moment| now.since(at).as_millis() as u64;
        let request = self.phase.request();
        State {
            hit: self.opened.hit.id(),
            held_ms: ms_since(self.began_at),
            seq: self.started,
            elapsed_ms: request.map_or(0, |request| ms_since(request.started_at)),
            label: self.lease.caller.label.clone(),
            user: self.origin().to_owned(),
            idle_ms: request.is_none().then(|| ms_since(self.idle_since)),
            ..self.work()
        }
    }

    /// The Hit and its requests so far, for the slot's next REGISTER. This is how the broker learns of the Hit.
    pub(in crate::slot) fn report(&mut self) -> LastHit {
        self.unknown_to_broker_until = None;
        LastHit {
            key: self.opened.hit,
            attach: self.opened.attach,
            // Rule H8: a later client may have shortened the ttl on which the opener's repeats rely.
            ttl_ms: self
                .opened
                .ttl_ms
                .max(self.lease.terms.ttl_ms.min(milliseconds(TTL_MAX))),
            started: self.started,
            answered: self.answered,
            over: self.why_ended().map(|(reason, _)| *reason),
            owner: self.lease.grant.owner.clone(),
            listener: self.lease.source.listener,
            cause: match self.why_ended() {
                Some((ClosedReason::HandlerEnded, note)) => status::note(note),
                _ => String::new(),
            },
        }
    }

    fn closed(&self, attach: Attach, reason: ClosedReason, note: &str) -> Message {
        // The slot no longer knows which requests of an earlier client were answered.
        let is_earlier = (Attach::FIRST..self.opened.attach).contains(&attach);
        let count = |seq: u64| if is_earlier { SEQ_UNKNOWN } else { seq };
        Message::Closed(Closed {
            hit: self.opened.hit,
            attach,
            reason,
            started: count(self.started),
            answered: count(self.answered),
            note: note.to_owned(),
            exit: self.exit_report(),
        })
    }

    /// CLOSED for a client that another one has replaced (rule O8).
    pub(in crate::slot) fn superseded(&self, attach: Attach) -> Option<Message> {
        (attach < self.opened.attach).then(|| self.closed(attach, ClosedReason::Superseded, ""))
    }

    /// CLOSED for the holder and for the client. The broker needs it, too, even if the client has a direct connection.
    pub(in crate::slot) fn closed_messages(&self) -> Vec<Action> {
        let Some((reason, note)) = self.why_ended() else {
            return Vec::new();
        };
        let closed = |attach| Action::Send(self.closed(attach, *reason, note));
        let holder = self.has_holder().then(|| closed(Attach::HOLDER));
        let through_broker = self
            .unknown_to_broker_until
            .is_none()
            .then(|| closed(self.opened.attach));
        holder
            .into_iter()
            .chain(self.closed_directly(false))
            .chain(through_broker)
            .collect()
    }

    /// Builds CLOSED for the client's direct connection, if it is due now. A client that may start over would ask the
    /// broker for another slot, so it is told only after the broker has confirmed the end (rule O3). Other clients are
    /// told without waiting for that confirmation.
    pub(in crate::slot) fn closed_directly(&self, is_confirmed: bool) -> Option<Action> {
        let (reason, note) = self.why_ended()?;
        let peer = self.client.route?;
        let is_slot_gone = matches!(reason, ClosedReason::HandlerEnded | ClosedReason::WorkerLeft);
        let may_start_over = is_slot_gone && self.started == 0 && peer != Peer::SAME_THREAD;
        (may_start_over == is_confirmed)
            .then(|| Action::SendDirect(peer, self.closed(self.opened.attach, *reason, note)))
    }

    /// Memory use, which the simulators check: waiting pieces of requests, their bytes, and bytes of replies.
    pub fn buffered(&self) -> BufferedData {
        BufferedData {
            unread: self.requests.unread(),
            unacknowledged_bytes: self.replies.kept_bytes(),
        }
    }
}
