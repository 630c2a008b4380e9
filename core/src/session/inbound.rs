//! The messages that a client receives for its Hit.

use std::fmt::Display;
use std::time::Duration;

use super::direct_route::Direct;
use super::evidence::{self, Evidence};
use super::exchange::Exchange;
use super::host_selector::Next;
use super::open_hit::OpenHit;
use super::opens::{AfterRefusal, FirstRequest, Step};
use super::phase::{Asking, Phase};
use super::send_timer::SendEvent;
use super::start_over::{self, Decision, Situation};
use super::{Lost, NoSlot, Outbox, Outcome, Session, describe};
use crate::protocol::calls::Calls;
use crate::protocol::limits::SEQ_UNKNOWN;
use crate::protocol::message::{
    Closed, ClosedReason, Data, Direction, Message, Opened, Placement, Records, RefusalReason, Stall, Working,
};
use crate::protocol::mutation::{Bug, is_planted};
use crate::protocol::route::{Route, Routing};
use crate::protocol::{Attach, Moment};

impl Session {
    /// Processes a message that arrived on this route.
    pub fn on_message(&mut self, now: Moment, route: Route, message: Message, out: &mut Outbox) {
        let head = message.head();
        // On the direct connection, the slot of an earlier client or Hit may still answer.
        let has_slot = self.is_open() || self.is_closing();
        let is_foreign = route == Route::Direct && !(has_slot && self.is_mine(head.attach));
        if self.outcome().is_some() || head.hit != self.key || is_foreign {
            return;
        }
        self.check_clock(now);
        match message {
            // Rule R1: out-of-order bytes on the other route do not indicate a loss.
            Message::Data(data) if route != self.route() && !self.exchange.replies.continues_with(&data.packet) => {}
            Message::Data(data) if self.is_mine(data.attach) && data.direction == Direction::ToClient => {
                self.on_data(now, &data);
            }
            Message::Opened(opened) => self.on_opened(now, route, opened, out),
            Message::Working(working) => self.on_working(now, working, out),
            Message::Closed(closed) if self.ends_by(closed.attach) => {
                match self.phase.open_hit_mut().filter(|hit| hit.direct.is_up()) {
                    // The slot's last bytes may still be on their way on the direct route.
                    Some(hit) if route == Route::Broker && closed.reason != ClosedReason::WorkerDied => {
                        hit.direct.on_end_reported(now, closed);
                    }
                    _ => self.on_closed(now, closed),
                }
            }
            Message::Occupied(occupied)
                if !self.is_opener()
                    && (occupied.attach, occupied.client) == (self.numbers.attach(), self.numbers.client()) =>
            {
                self.on_occupied(now, occupied.current, occupied.calls);
            }
            Message::Placement(placement)
                if self.is_attaching() && placement.refusal == Some(RefusalReason::Forbidden) =>
            {
                self.trouble = placement.trouble;
                self.end(Outcome::NoSlot(NoSlot::Refused(RefusalReason::Forbidden)));
            }
            Message::Placement(placement) => {
                self.on_worker_state(now, &placement);
                if self.is_opener() {
                    self.on_placement(now, &placement, out);
                }
            }
            // The message belongs to an old attempt, or to another kind of process.
            _ => {}
        }
        self.flush(now, out);
    }

    /// Whether CLOSED with this attach number ends the Hit for this client. The client's earlier slots have lower
    /// numbers (rule O3), and so does the answer to WITHDRAW.
    fn ends_by(&self, attach: Attach) -> bool {
        let may_be_lower = !self.is_opener() || self.phase.step() == Some(Step::Withdrawing);
        attach == self.numbers.attach() || (attach < self.numbers.attach() && may_be_lower)
    }

    /// Whether a message of the Hit is for this client. While it waits for OPENED, another client may have the same
    /// attach number.
    fn is_mine(&self, attach: Attach) -> bool {
        attach == self.numbers.attach() && !self.is_attaching()
    }

    /// Whether the client is asking for a Hit that another client opened.
    const fn is_attaching(&self) -> bool {
        !self.is_opener() && matches!(self.phase, Phase::Asking(_))
    }

    fn on_opened(&mut self, now: Moment, route: Route, opened: Opened, out: &mut Outbox) {
        let is_mine = (opened.attach, opened.client) == (self.numbers.attach(), self.numbers.client())
            && opened.attempt <= self.numbers.attempt();
        // The slot may have answered a newer attempt already.
        let is_old = self.opened.as_ref().is_some_and(|last| opened.attempt <= last.attempt);
        if is_mine && is_old && self.phase.open_hit().is_some_and(OpenHit::is_resuming) {
            // This does not resume the Hit, but it is news of the slot, from which the ttl counts (rule N6).
            self.silence.on_slot_answered(now);
        }
        if !is_mine || is_old || self.is_holder() || self.is_closing() {
            return;
        }
        if self.is_attaching() {
            if opened.first_seq == 0 {
                return self.end_by_violation(&"its first request has number 0");
            }
            self.config.ttl = Duration::from_millis(u64::from(opened.ttl_ms)).max(self.config.interval);
            self.exchange.on_attached(now, &opened, self.config.replies_max);
        }
        let is_direct = route == Route::Direct;
        let old_route_works =
            matches!(&self.phase, Phase::Open(hit) if !hit.is_resuming() && self.is_direct() != is_direct);
        if let Phase::Asking(asking) = &self.phase {
            // The slot's deadline starts when the request arrives, so allow for the round trip that OPEN has just
            // taken. A longer time would be due to an outage or a stopped worker.
            let round_trip = match asking.opens.sent() {
                Some(sent) if sent.request == FirstRequest::Withheld => now.since(sent.since),
                _ => Duration::ZERO,
            };
            let round_trip = round_trip.min(self.config.silence_max());
            let waited = now.since(asking.wait.began_at());
            self.phase = Phase::Open(Box::new(OpenHit::new(now, waited, round_trip)));
        }
        self.exchange.on_new_route(now);
        let requests = &mut self.exchange.requests;
        let taken = requests.on_new_route(now, opened.ack, old_route_works);
        self.opened = Some(opened);
        self.on_send_event(now, SendEvent::Opened);
        self.on_slot_message(now);
        let may_connect = self.config.routing != Routing::Broker && self.slot_socket().is_some();
        let Some(hit) = self.phase.open_hit_mut() else { return };
        hit.on_resumed();
        if is_direct {
            hit.direct.on_opened_here();
        } else {
            hit.direct.on_opened_at_broker(now, may_connect, &self.config);
        }
        let is_unused = hit.direct.state() == Direct::Unused;
        if let Err(violation) = taken {
            self.end_by_violation(&violation);
        } else if is_unused {
            self.on_direct_impossible(out);
        }
    }

    fn on_data(&mut self, now: Moment, data: &Data) {
        self.on_slot_message(now);
        let answered = self.answered();
        let Exchange { requests, replies, .. } = &mut self.exchange;
        let taken = replies.on_packet(now, &data.packet);
        let taken = taken.and_then(|()| requests.on_ack(now, data.packet.ack, data.gap));
        let last = replies.next().0 - 1;
        if !data.packet.segments.is_empty() {
            requests.keep_beginning(false);
        }
        if self.config.fails_fast {
            self.exchange.stop_at_failure(&data.packet);
        }
        if self.answered() > answered
            && let Some(hit) = self.phase.open_hit_mut()
        {
            hit.on_reply_complete(now);
        }
        if last > self.written() {
            self.end_by_violation(&format_args!("it answered request {last}, which was not sent"));
        } else if let Err(violation) = taken {
            self.end_by_violation(&violation);
        }
    }

    fn on_working(&mut self, now: Moment, working: Working, out: &mut Outbox) {
        if !self.is_mine(working.attach) {
            return;
        }
        self.on_slot_message(now);
        if self.is_holder() {
            // The requests belong to other clients.
        } else if self.is_closing() {
            self.on_working_while_closing(working);
        } else if let Some(stall) = working.too_slow {
            self.on_too_slow(stall, working.seq, out);
        } else if let Err(violation) = self.exchange.requests.on_ack(now, working.ack, false) {
            self.end_by_violation(&violation);
        } else if let Some(hit) = self.phase.open_hit_mut() {
            hit.on_working(now, working, self.exchange.first_seq);
        }
    }

    /// Gives up a caller that has stalled after request `seq` missed its deadline (rule D1). The unread reply is
    /// invalid and may be megabytes long, so the caller gets only the reason. An incomplete request still gets its
    /// failure.
    pub(super) fn on_too_slow(&mut self, stall: Stall, seq: u64, out: &mut Outbox) {
        let is_cut = stall == Stall::Reply && self.exchange.replies.drop_from(seq);
        self.end_early(Outcome::Lost(Lost::TooSlow(stall)), out);
        if is_cut && let Phase::Ended { ledger, .. } = &mut self.phase {
            ledger.answered = ledger.answered.min(seq.saturating_sub(1));
        }
    }

    fn end_by_violation(&mut self, what: &dyn Display) {
        self.end(Outcome::Lost(Lost::Violation(what.to_string())));
    }

    pub(super) fn on_closed(&mut self, now: Moment, mut closed: Closed) {
        if self.awaits_exit()
            && let Some(exit) = closed.exit.take()
        {
            return self.on_program_exit(exit);
        }
        let mut ledger = self.ledger();
        let has_sent_request = ledger.maybe > 0 || self.config.server_speaks_first;
        if closed.started != SEQ_UNKNOWN {
            ledger.maybe = closed.started.min(ledger.maybe).max(ledger.answered);
            // The slot knows which requests it passed to this handler, but not which of them the handler has read.
            ledger.exact = describe::has_read_requests(closed.reason) || ledger.maybe == ledger.answered;
        }
        let client = Situation {
            has_slot: self.is_open(),
            has_sent_request,
            may_have_run: ledger.maybe,
            can_start_over: self.may_start_over(),
            slots_ended: self.numbers.slots_ended(),
        };
        if start_over::decide(&closed, client) == Decision::StartOver && self.exchange.requests.restart() {
            return self.start_over(now);
        }
        if closed.reason == ClosedReason::HandlerEnded {
            self.program_exit = closed.exit;
        }
        // A broker may remember only that the Hit has ended, and does not give the reason in answer to ATTACH.
        let is_reattaching = !self.is_opener() && self.phase.open_hit().is_some_and(OpenHit::is_resuming);
        let is_remembered = closed.reason == ClosedReason::Done
            && closed.note.is_empty()
            && (closed.started == SEQ_UNKNOWN || is_reattaching);
        let cut_off = "it ended while this client could not be reached; its worker's log may show the reason";
        self.lose(Lost::Closed(
            closed.reason,
            if is_remembered { cut_off.to_owned() } else { closed.note },
        ));
        if let Phase::Ended { ledger: at_end, .. } = &mut self.phase {
            *at_end = ledger;
        }
    }

    /// Handles OCCUPIED, which says that the client with this attach number is using the Hit.
    fn on_occupied(&mut self, now: Moment, current: Attach, calls: Option<Calls>) {
        match &mut self.phase {
            Phase::Asking(asking) => {
                asking.wait.on_answer(now, NoSlot::Occupied, false);
                self.exchange.on_occupied(calls);
                let has_new_number = self.numbers.on_occupied(current);
                self.on_send_event(now, SendEvent::Occupied { has_new_number });
            }
            // This client was silent for too long, and another one has taken over the Hit (rule O8).
            _ if current > self.numbers.attach() => {
                let note = "another client is using the Hit".to_owned();
                self.lose(Lost::Closed(ClosedReason::Superseded, note));
            }
            _ => self.silence.on_broker_answered(now),
        }
    }

    /// If the broker reports that the Hit's worker is silent, the client waits for that worker (rule N6).
    fn on_worker_state(&mut self, now: Moment, placement: &Placement) {
        // `--close` runs in cleanup traps, which must not hang.
        let only_closes = !self.is_opener() && self.is_finished();
        match &mut self.phase {
            Phase::Asking(asking) => {
                if !asking.opens.on_placement(now, placement, &self.config) {
                    return;
                }
                if placement.silent_slot.is_some() && !only_closes {
                    asking.wait.on_worker_silent(now);
                }
            }
            _ if placement.silent_slot.is_some() => self.silence.on_broker_answered(now),
            _ => {}
        }
        let asked_at = self.sent().map_or(now, |sent| sent.since);
        let host = self.selector.other_host().unwrap_or(&self.config.hosts.here);
        self.silent_worker.on_placement(placement, host, asked_at);
    }

    fn on_placement(&mut self, now: Moment, placement: &Placement, out: &mut Outbox) {
        // After a WITHDRAW, the earlier answer is more informative.
        if placement.refusal != Some(RefusalReason::Withdrawn) {
            self.trouble.clone_from(&placement.trouble);
            self.is_waking = placement.is_waking;
        }
        if let Some(hit) = self.phase.open_hit_mut() {
            hit.on_placement(placement.refusal);
            // A refusal does not show that the Hit still exists.
            if placement.refusal.is_none() {
                self.silence.on_broker_answered(now);
            }
        }
        let Phase::Asking(Asking { wait, opens }) = &mut self.phase else {
            return;
        };
        wait.on_waking(now, self.is_waking);
        let is_newest = placement.attempt == self.numbers.attempt();
        if let Some(reason) = placement.refusal {
            let answers_request = opens.on_refusal(placement);
            if answers_request && !is_newest {
                wait.on_late_first_answer(now);
                self.silence.on_broker_answered(now);
            }
            // Only a refusal of the newest attempt means that nothing is leased (rule O6).
            if is_newest || opens.must_ask_anew(placement) {
                self.on_refused(now, reason, placement, out);
            }
        } else if let Some(ahead) = placement.ahead {
            let (slots, busy) = (placement.slots, placement.busy);
            wait.on_answer(now, NoSlot::Queued { ahead, slots, busy }, false);
            let is_waiting = opens.on_queued(now, placement, self.numbers.attempt());
            if is_waiting {
                self.silence.on_broker_answered(now);
            }
        }
    }

    /// Handles a refusal after which the broker leases no slot for any OPEN that the client has sent.
    fn on_refused(&mut self, now: Moment, reason: RefusalReason, placement: &Placement, out: &mut Outbox) {
        use RefusalReason::{Leaving, Withdrawn};
        let Phase::Asking(Asking { wait, opens }) = &mut self.phase else {
            return;
        };
        let Some(sent) = opens.sent() else { return };
        // The hints name hosts that serve the pool. They are no reason to wait for the one host of `--on` if it is
        // gone.
        let is_only_host_gone = self.selector.has_only_one()
            && placement.records == Some(Records::OfOtherHost)
            && !is_planted(Bug::StrangerGivesHope);
        wait.on_answer(
            now,
            NoSlot::Refused(reason),
            !placement.hints.is_empty() && !is_only_host_gone,
        );
        if sent.may_have_run() && !matches!(reason, Leaving | Withdrawn) && !is_planted(Bug::MovesOnTooEarly) {
            // Rule N4: the first OPEN may still arrive with the request, and find a slot that has become idle. A broker
            // also refuses a guest without looking up whether that OPEN has had a slot.
            opens.on_refusal_deferred(placement);
            if opens.step() != Step::Withdrawing {
                self.on_send_event(now, SendEvent::RefusalDeferred);
            }
            return out.push(self.withdrawal());
        }
        if sent.may_have_run() {
            match evidence::weigh(now, &sent, placement.records, &self.config) {
                Evidence::Proof => {}
                Evidence::Inconclusive => return,
                Evidence::TooLate => return self.lose(Lost::Closed(ClosedReason::Unknown, String::new())),
            }
        }
        if opens.must_ask_anew(placement) {
            self.numbers.on_hit_unknown();
            return self.start_again(now, Next::Ask);
        }
        let AfterRefusal::MoveOn { deferred } = opens.on_refusal_proven(reason) else {
            return self.end_without_slot();
        };
        if !sent.is_first_answered {
            self.numbers.on_repeat_refused();
        }
        let Placement { refusal, hints, .. } = deferred.as_deref().unwrap_or(placement);
        match self.selector.on_refused(refusal.unwrap_or(reason), hints, self.key) {
            Some(next) => self.start_again(now, next),
            None => self.end_without_slot(),
        }
    }

    /// Starts again on a host whose broker does not have the Hit. The time that the client has already waited still
    /// counts.
    pub(super) fn start_again(&mut self, now: Moment, next: Next) {
        self.exchange.requests.rewind();
        let waited = self.phase.waited(now).unwrap_or_default();
        self.opened = None;
        let event = match next {
            Next::Ask => SendEvent::StartedAgain,
            Next::Pause => SendEvent::StartedAgainAfterAll,
        };
        self.on_send_event(now, event);
        if let Phase::Asking(asking) = &mut self.phase {
            asking.opens.on_started_again();
        } else {
            self.phase = Phase::Asking(Asking::new(now, waited));
        }
    }
}
