//! A slot with its handler, a session with its caller, and the link between them.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use zhit_core::protocol::limits::{INTERVAL, LIVENESS};
use zhit_core::protocol::message::{AckPoint, Channel, Close, CloseReason, Grant, Open, Register, Registered, Terms};
use zhit_core::protocol::route::{Route, Routing};
use zhit_core::protocol::time::milliseconds;
use zhit_core::protocol::{Attach, Attempt, DirId, HitKey, Message, Moment, Status, Term};
use zhit_core::session::{Config, Leave, Outbox, Session};
use zhit_core::slot::{Action, End, Slot};

use super::plan::{Client, Plan, STEP, Upload};

const KEY: HitKey = HitKey::from_bytes([7; 16]);
const TERM: Term = Term(1);

/// Longer than any seed, so that only rule D1 can end a Hit.
const TTL: Duration = Duration::from_secs(600);

/// Messages in flight, each with its arrival time.
type Lane = VecDeque<(Moment, Message)>;

#[derive(Default)]
pub(super) struct Handler {
    started_at: Option<Moment>,
    written: usize,
    ended_at: Option<Moment>,
    pub(super) stopped_at: Option<Moment>,
}

#[derive(Default)]
pub(super) struct Caller {
    has_begun: bool,
    has_ended_request: bool,
    /// The failure status that the caller has read, if any.
    pub(super) failure: Option<Status>,
}

pub(super) struct World {
    plan: Plan,
    is_traced: bool,
    now: Moment,
    pub(super) slot: Slot,
    pub(super) handler: Handler,
    pub(super) session: Session,
    pub(super) caller: Caller,
    /// When the session ended.
    pub(super) dismissed_at: Option<Moment>,
    to_slot: Lane,
    to_client: Lane,
}

fn new_slot(now: Moment, client: Client) -> Slot {
    let mut slot = Slot::new(Register::default(), INTERVAL, LIVENESS);
    let out = &mut Vec::new();
    slot.flush(now, out);
    let registered = Registered {
        gave_up: Vec::new(),
        is_drained: false,
        wakes: None,
        term: TERM,
        dir: DirId([1; 16]),
        host: "alpha".to_owned(),
        interval_ms: milliseconds(INTERVAL),
        liveness: LIVENESS,
        heard: TERM,
    };
    slot.on_message(now, Message::Registered(registered), out);
    if client.attaches() {
        // Begin with a Hit that the other kind of client opened and left behind.
        let open = Open {
            hit: KEY,
            attach: Attach(1),
            attempt: Attempt(1),
            terms: Terms {
                ttl_ms: milliseconds(TTL),
                is_socket_caller: !client.is_listener(),
                ..Terms::default()
            },
            grant: Grant {
                term: TERM,
                ..Grant::default()
            },
            ..Open::default()
        };
        let close = Close {
            hit: KEY,
            attach: Attach(1),
            reason: CloseReason::Detached,
            ack: AckPoint::default(),
            note: String::new(),
            calls: None,
            expires_request: false,
            is_revocation: false,
        };
        slot.on_message(now, Message::Open(open), out);
        slot.on_message(now, Message::Close(close), out);
    }
    slot
}

fn new_session(now: Moment, plan: &Plan) -> Session {
    let config = Config {
        ttl: TTL,
        leave: if plan.client.keeps_hit() {
            Leave::Keep
        } else {
            Leave::Close
        },
        routing: Routing::Broker,
        replies_max: plan.window,
        is_listener: plan.client.is_listener(),
        ..Config::default()
    };
    if plan.client.attaches() {
        Session::attach(now, KEY, 77, config)
    } else {
        Session::open(now, KEY, config)
    }
}

impl World {
    pub(super) fn new(plan: Plan, is_traced: bool) -> Self {
        let now = Moment::ZERO + INTERVAL;
        Self {
            is_traced,
            now,
            slot: new_slot(now, plan.client),
            handler: Handler::default(),
            session: new_session(now, &plan),
            caller: Caller::default(),
            dismissed_at: None,
            to_slot: Lane::new(),
            to_client: Lane::new(),
            plan,
        }
    }

    pub(super) fn run(&mut self) {
        let until = self.now + self.plan.length();
        while self.now < until {
            self.now += STEP;
            self.turn_client();
            self.turn_slot();
        }
    }

    /// Returns the arrival time of a message that is sent now.
    fn arrival(&self) -> Moment {
        let at = self.now + self.plan.delay;
        match (self.handler.ended_at, self.plan.outage) {
            (Some(ended_at), Some((after, span))) if at >= ended_at + after => at.max(ended_at + after + span),
            _ => at,
        }
    }

    fn trace(&self, receiver: &str, message: &Message) {
        if self.is_traced {
            let text: String = format!("{message:?}").chars().take(300).collect();
            println!("{:?}: {receiver} receives {text}", self.now);
        }
    }

    fn turn_client(&mut self) {
        let mut out = Outbox::new();
        while let Some((_, message)) = self.to_client.pop_front_if(|(at, _)| *at <= self.now) {
            self.trace("the client", &message);
            self.session.on_message(self.now, Route::Broker, message, &mut out);
            self.session.check_invariants();
        }
        let resumes_at = self.handler.stopped_at.zip(self.plan.resumes_after);
        let has_resumed = resumes_at.is_some_and(|(at, after)| at + after <= self.now);
        self.send_request(has_resumed);
        let is_over = self.session.outcome().is_some();
        while (self.plan.reads || has_resumed || is_over)
            && let Some(piece) = self.session.next_reply()
        {
            self.caller.failure = piece.end.filter(|status| !status.is_ok());
            self.session.consumed(piece.bytes.len() as u64, piece.end.is_some());
        }
        if is_over {
            self.dismissed_at.get_or_insert(self.now);
        }
        self.session.on_tick(self.now, &mut out);
        self.session.check_invariants();
        for (_, mut message) in out {
            if let Message::Open(open) = &mut message {
                // The broker would add its term.
                open.grant.term = TERM;
            }
            self.to_slot.push_back((self.arrival(), message));
        }
    }

    fn send_request(&mut self, has_resumed: bool) {
        let is_last = has_resumed || self.plan.upload == Upload::Whole;
        let has_byte = is_last || !self.caller.has_begun || self.plan.upload == Upload::Trickles;
        let has_room = self.session.is_open() && self.session.room().is_some_and(|room| room > 0);
        if has_byte && has_room && !self.caller.has_ended_request {
            self.session.write(self.now, Bytes::from_static(b"x"), is_last);
            self.caller.has_begun = true;
            self.caller.has_ended_request = is_last;
        }
    }

    fn turn_slot(&mut self) {
        let mut out = Vec::new();
        while let Some((_, message)) = self.to_slot.pop_front_if(|(at, _)| *at <= self.now) {
            self.trace("the slot", &message);
            self.slot.on_message(self.now, message, &mut out);
            self.slot.check_invariants();
        }
        self.turn_handler(&mut out);
        self.slot.check_invariants();
        self.slot.on_tick(self.now, &mut out);
        self.slot.check_invariants();
        for action in out {
            if let Action::Send(message) = action {
                self.to_client.push_back((self.arrival(), message));
            }
        }
    }

    fn turn_handler(&mut self, out: &mut Vec<Action>) {
        let (now, plan, handler) = (self.now, &self.plan, &mut self.handler);
        let Some(hit) = self.slot.hit() else { return };
        if hit.is_running() {
            while let Some(piece) = hit.next_input() {
                hit.on_taken(piece.bytes.len() as u64);
            }
            let bytes = hit.output_room().min(plan.reply_bytes - handler.written);
            hit.on_output(Channel::Body, vec![0; bytes].into());
            handler.written += bytes;
            if *handler.started_at.get_or_insert(now) + plan.ends_after <= now {
                handler.ended_at = Some(now);
                hit.on_end(now, End::replied((plan.status, String::new())), out);
            }
        }
        if handler.ended_at.is_some_and(|at| at + plan.stops_after <= now) {
            handler.stopped_at.get_or_insert(now);
            hit.on_handler_stopped(plan.grace);
        }
    }
}
