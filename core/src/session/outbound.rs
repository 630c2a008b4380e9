//! The messages that a client sends for its Hit.

use std::time::Duration;

use super::exchange::Exchange;
use super::opens::{FirstRequest, SentOpens, Step};
use super::phase::Phase;
use super::send_timer::SendEvent;
use super::{Leave, Lost, NoSlot, Outbox, Outcome, Session};
use crate::protocol::limits::SETTLE_WITHIN;
use crate::protocol::message::{
    CallerInfo, CloseReason, Direction, Grant, KeepAlive, Message, Open, Packet, Reattach, RefusalReason, Search,
    Source, Terms, TurnedAway, Withdraw,
};
use crate::protocol::mutation::{Bug, is_planted};
use crate::protocol::route::Route;
use crate::protocol::stream::next_data;
use crate::protocol::time::milliseconds;
use crate::protocol::{Attach, Moment};

/// See [`Search::spare_ms`].
fn spare_ms(wait: Option<Duration>, waited: Duration) -> u32 {
    wait.map_or(u32::MAX, |wait| {
        let needed = SETTLE_WITHIN.min(wait / 2);
        milliseconds(wait.saturating_sub(needed).saturating_sub(waited))
    })
}

impl Session {
    /// Sends whatever is due. Methods that take `out` flush by themselves. Call this after [`write`](Self::write) and
    /// [`consumed`](Self::consumed); one flush can cover several calls.
    pub fn flush(&mut self, now: Moment, out: &mut Outbox) {
        self.check_clock(now);
        self.end_as_reported(now);
        match &self.phase {
            Phase::Asking(asking) if asking.opens.step() == Step::Withdrawing => self.withdraw(now, out),
            Phase::Asking(_) => self.ask(now, out),
            Phase::Open(hit) if hit.is_resuming() && !self.may_finish_without_slot() => {
                self.ask(now, out);
                self.update_direct(now, out);
            }
            // CLOSE also acknowledges the last reply.
            Phase::Open(_) if self.is_finished() => self.finish(now, out),
            Phase::Open(_) => {
                self.send_packets(now, out);
                self.send_cancel(now, out);
                self.keep_alive(now, out);
                self.update_direct(now, out);
            }
            Phase::Holder => self.keep_alive(now, out),
            Phase::Closing { .. } => self.repeat_close(now, out),
            Phase::Ended { .. } => {}
        }
    }

    /// Whether the client has all its replies, and must not outlast its deadline at a silent worker (rule N6). The
    /// broker that reported the silence passes CLOSE on.
    fn may_finish_without_slot(&self) -> bool {
        self.is_finished()
            && self.silent_worker.lease().is_some()
            && self.config.timeout.is_some()
            && !is_planted(Bug::WaitsWhenDone)
    }

    /// Sends OPEN or ATTACH, and repeats it until the slot answers.
    fn ask(&mut self, now: Moment, out: &mut Outbox) {
        if !self.send_timer.is_due(now) {
            return;
        }
        let is_opener = self.is_opener();
        let event = if !is_opener {
            SendEvent::AttachSent
        } else if self.phase.step() == Some(Step::Opening) {
            SendEvent::OpenSent {
                answer_within: self.answer_within(),
            }
        } else {
            SendEvent::OpenRepeated
        };
        self.on_send_event(now, event);
        if let Some(sent) = self.sent()
            && sent.may_have_run()
            && now.since(sent.confirmed_at) >= self.config.remembered_for()
            && !is_planted(Bug::RepeatsOpenForever)
        {
            return self.lose(Lost::Unconfirmed);
        }
        if self.phase.step() != Some(Step::Waiting) {
            self.numbers.on_attempt();
        }
        let is_repeat = self.sent().is_some();
        let packet = if is_repeat { None } else { self.begin_asking(now) };
        let message = if is_opener {
            Message::Open(Open {
                is_repeat,
                ..self.open_message(now, packet)
            })
        } else {
            Message::Attach(Reattach {
                hit: self.key,
                attach: self.numbers.attach(),
                attempt: self.numbers.attempt(),
                client: self.numbers.client(),
                timeout_ms: self.config.timeout_ms(),
                // A caller without a label must not inherit the previous caller's label.
                label: (self.config.counts_from_one || !self.config.label.is_empty())
                    .then(|| self.config.label.clone()),
                trace: self.config.trace,
                is_listener: self.config.is_listener,
                fails_fast: self.config.fails_fast,
                makes_call: self.config.makes_call,
                ttl_ms: (self.config.changes_ttl || is_planted(Bug::AppliesDefaultTtl))
                    .then(|| milliseconds(self.config.ttl)),
            })
        };
        out.push((Route::Broker, message));
    }

    /// Records that the client is about to send its first OPEN or ATTACH to this host. Returns the bytes that go with
    /// it.
    fn begin_asking(&mut self, now: Moment) -> Option<Packet> {
        // After starting over, the client may have written more than the next slot accepts at once.
        let is_first = self.is_opener() && self.numbers.attach() == Attach::FIRST;
        let may_use_broker = !self.is_direct_only();
        // Rule E6: the proofs of rule E2 compare the client's clock with the broker's.
        let shares_clock = self.host().is_none() || is_planted(Bug::RequestInFirstOpen);
        let Phase::Asking(asking) = &mut self.phase else {
            return None;
        };
        asking.wait.on_asked();
        // A broker that has just reached a limit would probably drop the request.
        let is_ready = is_first && may_use_broker && !asking.wait.why().is_limit_reached();
        let Exchange { requests, replies, .. } = &mut self.exchange;
        let packet = if is_ready && shares_clock {
            requests.next_packet(now, replies.ack())
        } else {
            None
        };
        let request = if packet.is_some() {
            FirstRequest::InOpen
        } else if is_ready && !shares_clock && requests.has_unsent() && !is_planted(Bug::LeavesSlowHost) {
            FirstRequest::Withheld
        } else {
            FirstRequest::WithClient
        };
        let follows_no_worker = self.selector.has_no_worker();
        asking
            .opens
            .on_first_sent(now, self.numbers.attempt(), request, follows_no_worker);
        self.silence.on_new_question(now);
        packet
    }

    fn open_message(&mut self, now: Moment, packet: Option<Packet>) -> Open {
        let config = &self.config;
        let (began_at, sent_at) = match &self.phase {
            Phase::Asking(asking) => (
                asking.wait.began_at(),
                asking.opens.sent().map_or(now, |sent| sent.since),
            ),
            _ => (now, now),
        };
        let lease = self.opened.as_ref().map(|opened| (opened.term, opened.dir));
        let (term, dir) = lease.unwrap_or_default();
        // Rule N6: a new broker may have no record of such an old lease, and must not lease a second slot.
        let is_old = |sent: SentOpens| sent.may_have_run() && now.since(sent.since) >= config.remembered_for();
        Open {
            hit: self.key,
            attach: self.numbers.attach(),
            attempt: self.numbers.attempt(),
            resume: self.is_open() || (self.sent().is_some_and(is_old) && !is_planted(Bug::RepeatsOpenForever)),
            is_repeat: false,
            dir,
            age_ms: milliseconds(now.since(sent_at)),
            packet: packet.unwrap_or_else(|| Packet::of_ack(self.exchange.replies.ack())),
            takes_late: matches!(&self.phase, Phase::Open(hit) if !hit.is_resuming()),
            terms: self.terms(),
            caller: CallerInfo {
                label: config.label.clone(),
                trace: config.trace,
                origin: config.origin.clone(),
                waited_ms: milliseconds(now.since(began_at)),
            },
            source: Source {
                host: if self.host().is_some() {
                    config.hosts.here.clone()
                } else {
                    String::new()
                },
                process: config.process,
                listener: config.listener,
            },
            search: self.search(now.since(began_at)),
            grant: Grant {
                term,
                ..Grant::default()
            },
        }
    }

    fn terms(&self) -> Terms {
        let config = &self.config;
        Terms {
            pool: config.pool.clone(),
            ttl_ms: milliseconds(config.ttl),
            timeout_ms: config.timeout_ms(),
            hold: config.leave == Leave::Hold,
            // Otherwise the slot would start a server that speaks first before this client has read OPENED.
            is_socket_caller: config.is_listener
                || (config.server_speaks_first && !is_planted(Bug::EmptyRequestStartsEarly)),
            server_speaks_first: config.server_speaks_first,
            starts_over: self.exchange.requests.has_beginning(),
            fails_fast: config.fails_fast,
            needs_public_pool: config.needs_public_pool,
        }
    }

    fn search(&self, waited: Duration) -> Search {
        Search {
            queue: self.selector.joins_queue,
            // If the last move led nowhere, the client stays in the queue until it repeats OPEN.
            moves: self.selector.has_others() && !(self.selector.is_misled && self.phase.step() == Some(Step::Opening)),
            spreads: self.selector.spreads(),
            was_queued: self.was_queued(),
            spare_ms: Some(spare_ms(self.config.wait, waited)),
            is_pinned: self.config.hosts.only.is_some(),
            wanted_host: self.wanted_host(),
            // `net/cluster_check.rs` fills this in.
            cluster: String::new(),
        }
    }

    /// See [`Search::wanted_host`]. Addresses can only be reused by other hosts in a cluster where hosts come and go.
    fn wanted_host(&self) -> String {
        match self.host() {
            Some(host) if self.config.hosts.may_join => host.to_owned(),
            _ => String::new(),
        }
    }

    /// Resumes the Hit on the direct connection to the slot.
    pub(super) fn resume_at_slot(&mut self, now: Moment, out: &mut Outbox) {
        self.numbers.on_attempt();
        out.push((Route::Direct, Message::Open(self.open_message(now, None))));
    }

    /// Sends WITHDRAW, and repeats it until a broker confirms it.
    fn withdraw(&mut self, now: Moment, out: &mut Outbox) {
        // A new broker answers only after the silence limit, when the slots have registered.
        let patience = match self.host() {
            // The host may be unplugged, and the user has waited long enough.
            Some(_) if !self.may_have_run() && !self.withholds_request() => self.answer_within(),
            _ => self.config.silence_max() * 2,
        };
        if self.silence.length(now) >= patience {
            if self.may_have_run() {
                return self.lose(Lost::Unconfirmed);
            }
            // If a slot was leased after all, it has no request to run. CLOSE frees it.
            self.give_up(out);
            self.end_without_slot();
        } else if self.send_timer.is_due(now) {
            self.on_send_event(now, SendEvent::EndSent);
            out.push(self.withdrawal());
        }
    }

    pub(super) fn withdrawal(&self) -> (Route, Message) {
        (
            Route::Broker,
            Message::Withdraw(Withdraw {
                hit: self.key,
                attempt: self.numbers.attempt(),
                needs_proof: self.sent().is_some_and(|sent| sent.may_have_run()),
                wanted_host: self.wanted_host(),
            }),
        )
    }

    /// Builds the message that makes a broker count this client as turned away, either because it got no slot or
    /// because it is giving up after a broker had none for it. Only the client can know this, because it may ask
    /// several hosts.
    pub fn turned_away(&self) -> Option<Message> {
        let why = match &self.phase {
            Phase::Asking(asking) if *asking.wait.why() != NoSlot::Unknown => asking.wait.why(),
            Phase::Ended {
                outcome: Outcome::NoSlot(why),
                ..
            } => why,
            _ => return None,
        };
        (self.is_opener() && *why != NoSlot::Refused(RefusalReason::Forbidden)).then(|| {
            Message::TurnedAway(TurnedAway {
                hit: self.key,
                attempt: self.numbers.attempt(),
                pool: self.config.pool.clone(),
            })
        })
    }

    /// Whether the route of an open Hit may carry DATA.
    pub(super) fn takes_packets(&self) -> bool {
        self.is_direct() || !self.is_direct_only()
    }

    fn send_packets(&mut self, now: Moment, out: &mut Outbox) {
        if !self.takes_packets() {
            return;
        }
        while let Some(data) = next_data(
            now,
            self.key,
            self.numbers.attach(),
            Direction::ToSlot,
            &mut self.exchange.requests,
            &mut self.exchange.replies,
        ) {
            out.push((self.route(), Message::Data(data)));
        }
    }

    /// Sends CLOSE for a cancelled request, and repeats it until the request is answered. A broker that dies can lose
    /// this message, and the slot ignores it while it runs a request of an earlier client.
    fn send_cancel(&mut self, now: Moment, out: &mut Outbox) {
        let (request, at) = self.exchange.cancelled;
        // Otherwise the server could run an incomplete request.
        let is_complete = self.seq() > request;
        let is_stopped = request == self.exchange.stopped;
        if request == self.answered() + 1 && (is_complete || (is_stopped && self.is_mid_request())) && at <= now {
            self.exchange.on_cancel_sent(now, self.config.interval);
            let reason = if is_stopped {
                CloseReason::StopRequest
            } else {
                CloseReason::CancelRequest
            };
            out.push(self.close(reason));
        }
    }

    /// Sends KEEPALIVE if it is due.
    fn keep_alive(&mut self, now: Moment, out: &mut Outbox) {
        if !self.send_timer.is_due(now) {
            return;
        }
        // The slot needs a report every interval to judge a caller that is behind (rule D1).
        let is_behind = self.is_mid_request() || self.exchange.replies.peek().is_some();
        let is_idle = !self.is_outstanding() && !self.is_holder() && !is_behind;
        self.on_send_event(now, SendEvent::KeepAliveSent { is_idle });
        let (hit, attach, ack) = (self.key, self.numbers.attach(), self.exchange.replies.ack());
        out.push((self.route(), Message::KeepAlive(KeepAlive { hit, attach, ack })));
    }

    /// Closes, leaves or starts holding the Hit once all replies have arrived. This lets the slot serve others while
    /// the user is still reading.
    fn finish(&mut self, now: Moment, out: &mut Outbox) {
        if self.awaits_exit() || (self.only_closes() && !is_planted(Bug::UnconfirmedClose)) {
            return self.begin_closing(now, out);
        }
        let reason = match self.config.leave {
            Leave::Close => CloseReason::Done,
            Leave::Detach | Leave::Keep | Leave::Hold => CloseReason::Detached,
        };
        out.push(self.close(reason));
        if self.config.leave == Leave::Hold {
            self.phase = Phase::Holder;
            self.numbers.on_holding();
            self.silence.on_new_question(now);
            // Send a heartbeat immediately, so that the broker knows the holder.
            self.on_send_event(now, SendEvent::PhaseBegan);
            self.keep_alive(now, out);
        } else {
            self.end(Outcome::Done);
        }
    }
}
