//! The client's state machine for a Hit. `zhit client`, `zhit ping --hops` and plain sockets use it.
//!
//! It opens the Hit, sends requests and receives replies. If the broker dies, it resumes the Hit. At the end, it knows
//! which requests were answered, which may have run, and which never ran.
//!
//! The machine is pure: the code that drives it sends the returned messages and reads the clock.
//!
//! Some files handle events. `inbound.rs` handles received messages, `outbound.rs` builds outgoing ones, `leaving.rs`
//! gives up on a host or slot, `evidence.rs` judges refusals, `direct.rs` chooses the route, and `closing.rs` waits
//! for the Hit's end. They report each event to the types that own the state, whose files list all that changes it:
//!
//! | file | owns |
//! |---|---|
//! | `phase.rs` | the phases |
//! | `numbers.rs` | the attach number and the attempt |
//! | `send_timer.rs` | when the next message is repeated |
//! | `silence.rs` | how long an answer has been owed |
//! | `wait.rs` | why there is no slot, and when to give up |
//! | `opens.rs` | what the current host may have received |
//! | `host_selector.rs` | which host to ask |
//! | `silent_lease.rs` | the suspended worker that has the Hit |
//! | `open_hit.rs`, `direct_route.rs` | what the slot has reported, and the connection to it |
//! | `exchange.rs` | the requests, replies and cancellations, except that the event files drive its two streams directly |

use std::collections::BTreeSet;
use std::time::Duration;

use crate::protocol::calls::Calls;
use crate::protocol::limits::{
    BROKER_REPLACED_WITHIN, FIRST_CREDIT_BYTES, INTERVAL, LIVENESS, PATIENCE, TTL, WAIT, WINDOW_BYTES,
};
use crate::protocol::message::{
    Close, CloseReason, Message, Opened, ProcessIdentity, ProgramExit, Stall, WorkState, Working,
};
use crate::protocol::mutation::{Bug, is_planted};
use crate::protocol::route::{Route, Routing};
use crate::protocol::time::milliseconds;
use crate::protocol::{HitKey, Moment, SlotId, Timing, TraceId};

mod closing;
pub mod describe;
mod direct;
mod direct_route;
mod evidence;
mod exchange;
mod host_selector;
mod inbound;
mod invariants;
mod leaving;
mod name;
mod numbers;
mod open_hit;
mod opens;
mod outbound;
mod outcome;
mod phase;
mod send_timer;
mod silence;
mod silent_lease;
mod start_over;
mod wait;

use exchange::Exchange;
use host_selector::HostSelector;
use numbers::Numbers;
use open_hit::OpenHit;
use opens::{SentOpens, Step};
use phase::{Asking, Phase};
use send_timer::{SendEvent, SendTimer};
use silence::Silence;
use silent_lease::{SilentLease, SilentWorker};

pub use host_selector::Hosts;
pub use name::HitName;
pub use outcome::{Ledger, Lost, NoSlot, Outcome};

/// Messages to send, each with its route.
pub type Outbox = Vec<(Route, Message)>;

/// A host, or `None` for the client's own, and messages for its broker.
pub type Farewell = (Option<String>, [Message; 2]);

/// Options of a client.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "independent settings")]
pub struct Config {
    /// The pool.
    pub pool: String,
    /// A name for the Hit in `zhit ping`. May be empty.
    pub label: String,
    /// The caller's trace id.
    pub trace: TraceId,
    /// Identifies a listener's TCP client, such as `web1 at 10.0.0.5`. Empty for other clients.
    pub origin: String,
    /// How long to wait for a slot. `None` waits indefinitely, or for [`WAIT`] if there
    /// is no broker or the pool has no worker.
    pub wait: Option<Duration>,
    /// How long to wait while the pool has no running server and one is waking up. `wait` restarts afterwards. If
    /// `None`, only `wait` applies.
    pub start_wait: Option<Duration>,
    /// How long the Hit survives if the client is silent.
    pub ttl: Duration,
    /// Whether a Hit that this client takes over gets `ttl`, because the user named it (rule H8).
    pub changes_ttl: bool,
    /// The deadline of each request, which the slot should enforce. If it does not, the client gives up one interval
    /// later.
    pub timeout: Option<Duration>,
    /// The time between heartbeats.
    pub interval: Duration,
    /// How many heartbeats may be missed.
    pub liveness: u32,
    /// How this client leaves the Hit when it has finished.
    pub leave: Leave,
    /// The Hit ends with this process.
    pub process: Option<ProcessIdentity>,
    /// Routes that the client may use.
    pub routing: Routing,
    /// Hosts that the client may ask for a slot.
    pub hosts: Hosts,
    /// The maximum number of reply bytes that this process buffers.
    pub replies_max: u64,
    /// Whether this process is a listener that can pass its client's connection to the slot. If so, the slot also sends
    /// it OPENED directly.
    pub is_listener: bool,
    /// See [`Terms::needs_public_pool`](crate::protocol::message::Terms::needs_public_pool).
    pub needs_public_pool: bool,
    /// The random number of this listener, if the caller can take an offer (rule O7); otherwise 0.
    pub listener: u64,
    /// Whether the first request starts before any of its bytes are sent, because the server speaks first.
    pub server_speaks_first: bool,
    /// Whether the user numbers its requests from 1, even in a Hit that earlier clients have used.
    pub counts_from_one: bool,
    /// See [`Session::on_request_skipped`].
    pub has_skipped_request: bool,
    /// Whether the user sends just one request, so that messages need not mention later ones.
    pub has_one_request: bool,
    /// Whether the client waits for a program that ends with the Hit (rule H6). A socket's caller
    /// [decides that](Session::complete_with_verdict) when it closes.
    pub awaits_exit: bool,
    /// Whether no request may run after one has failed (rule S6).
    pub fails_fast: bool,
    /// Whether the client calls a method in a shared Hit, and [reports](Session::report_call) the result (rule H7).
    pub makes_call: bool,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            pool: String::new(),
            label: String::new(),
            trace: TraceId::NONE,
            origin: String::new(),
            wait: None,
            start_wait: None,
            ttl: TTL,
            changes_ttl: false,
            timeout: None,
            interval: INTERVAL,
            liveness: LIVENESS,
            leave: Leave::Close,
            process: None,
            routing: Routing::Auto,
            hosts: Hosts::default(),
            replies_max: WINDOW_BYTES,
            is_listener: false,
            needs_public_pool: false,
            listener: 0,
            server_speaks_first: false,
            counts_from_one: false,
            has_skipped_request: false,
            has_one_request: false,
            awaits_exit: false,
            fails_fast: false,
            makes_call: false,
        }
    }
}

/// How a client leaves its Hit when it has finished.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Leave {
    /// The Hit ends.
    Close,
    /// The Hit waits for another client, up to its ttl.
    Detach,
    /// Like `Detach`, even if this client [abandons](Session::abandon) the Hit, because another client already knows
    /// its key.
    Keep,
    /// This client keeps the Hit for other clients, until it [abandons](Session::abandon) the Hit.
    Hold,
}

/// Durations derived from the options.
impl Config {
    /// The defaults for these heartbeats. The ttl is long enough for the workers to replace a broker that hangs.
    pub fn with_timing(timing: Timing) -> Self {
        let mut config = Self {
            interval: timing.interval,
            liveness: timing.liveness,
            ..Self::default()
        };
        config.ttl = config.broker_replaced_within();
        config
    }

    /// The deadline of each request as it appears in messages: in milliseconds, or 0 for none.
    pub fn timeout_ms(&self) -> u32 {
        self.timeout.map_or(0, |timeout| milliseconds(timeout).max(1))
    }

    /// After a silence of this length, an answer is overdue.
    fn silence_max(&self) -> Duration {
        self.interval * self.liveness
    }

    /// How long to keep trying to reach a slot that does not answer.
    fn silence_before_loss(&self) -> Duration {
        match self.leave {
            Leave::Close | Leave::Detach => self.ttl,
            // A lasting Hit can be silent for longer, but its client cannot wait that long.
            Leave::Keep => self.ttl.min(self.broker_replaced_within()),
            // While a slot has no broker, it does not end a Hit because of a silent holder (rule A4).
            Leave::Hold => self.ttl.max(self.broker_replaced_within()),
        }
    }

    /// The workers replace a hung broker within this time.
    fn broker_replaced_within(&self) -> Duration {
        TTL.max(self.silence_max() * BROKER_REPLACED_WITHIN)
    }

    /// After this time, a broker may have forgotten an OPEN (rule O5).
    fn remembered_for(&self) -> Duration {
        self.ttl.max(self.silence_max())
    }

    /// How often a waiting client sends a message.
    fn keep_alive_interval(&self) -> Duration {
        self.interval.min(self.ttl / 3)
    }
}

/// One client's side of one Hit.
///
/// # The order of calls
///
/// 1. Begin with [`open`](Self::open) for a new Hit, or with [`attach`](Self::attach) for the Hit of an earlier client.
/// 2. Repeat until there is an [`outcome`](Self::outcome):
///    1. Pass on what has happened: [`on_message`](Self::on_message) for each message, and [`on_tick`](Self::on_tick).
///    2. Take the replies with [`next_reply`](Self::next_reply), and report with [`consumed`](Self::consumed) what
///       their reader received.
///    3. [`write`](Self::write) requests while there is [`room`](Self::room). After the last one, call
///       [`complete`](Self::complete).
///    4. Call [`flush`](Self::flush), and send the messages in the outbox. Return to [`on_no_route`](Self::on_no_route)
///       what you cannot send.
///    5. Wait for a message or for input, at most until [`next_deadline`](Self::next_deadline).
/// 3. [`ledger`](Self::ledger) says which requests ran, and [`describe`] puts that into words. To stop earlier, call
///    [`abandon`](Self::abandon), and send the outbox.
///
/// Each of the three users needs a few more methods:
///
/// | user | when | methods |
/// |---|---|---|
/// | the driver, in `src/driver.rs` | around step 2.4 | for other hosts `wants_hosts`, `on_hosts`, `on_route`, `on_unreachable` and `take_farewell`; for the direct route `direct_endpoint` and `on_direct_*` |
/// | a listener | before step 2 | `on_serving`; `on_backlog` if the caller waits in the backlog; `add_earlier_wait` if it comes back from a slot |
/// | | with `--max-waiting` | `queued_behind` and `may_move`; `turn_away` |
/// | | when the Hit `is_open` | `handover`, to pass the connection and drop the session; or else `raise_reply_credit`, and `on_key_sent` if the Hit lasts |
/// | a slot that serves a caller | instead of step 1 | `in_slot_thread`; after a loan, `resume_request` |
/// | both of these | if the Hit `gives_verdict` | `complete_with_verdict` instead of `complete`; `verdict` in step 3 |
///
/// Methods that take `&self` are queries and may be called at any time.
#[derive(Debug)]
pub struct Session {
    /// The options. They can be reused for another Hit of the same client. A client that takes over a Hit adopts the
    /// ttl that the slot reports.
    pub config: Config,
    key: HitKey,
    numbers: Numbers,
    exchange: Exchange,
    selector: HostSelector,
    /// The final messages for a host that the client has left.
    farewell: Option<Farewell>,
    silent_worker: SilentWorker,
    /// When this machine last ran (rule A3).
    checked_at: Moment,
    phase: Phase,
    send_timer: SendTimer,
    silence: Silence,
    /// The latest OPENED from the slot that serves or served the Hit. Once this is set, requests may have run.
    opened: Option<Opened>,
    /// How the Hit's program ended, if the client waited for that or the program ended by itself.
    program_exit: Option<ProgramExit>,
    /// Why the pool has no slots, if the last broker reported a problem with a server.
    trouble: String,
    /// Whether the last broker reported that no server is running and one is waking up.
    is_waking: bool,
    /// The time limit that ended a wait without `--wait`, for the error message.
    patience: Duration,
}

impl Session {
    /// Opens a new Hit with this key.
    pub fn open(now: Moment, key: HitKey, mut config: Config) -> Self {
        // Slots accept no shorter ttl.
        config.ttl = config.ttl.max(config.interval);
        let mut exchange = Exchange::new(1, FIRST_CREDIT_BYTES, config.replies_max);
        // A Hit that outlives this client must stay on its host, because other clients may already know that host.
        exchange.requests.keep_beginning(config.leave == Leave::Close);
        Self {
            key,
            numbers: Numbers::OF_OPENER,
            exchange,
            selector: HostSelector::new(config.hosts.clone()),
            farewell: None,
            silent_worker: SilentWorker::default(),
            checked_at: now,
            phase: Phase::Asking(Asking::new(now, Duration::ZERO)),
            send_timer: SendTimer::new(now),
            silence: Silence::new(now),
            opened: None,
            program_exit: None,
            config,
            trouble: String::new(),
            is_waking: false,
            patience: WAIT,
        }
    }

    /// Takes over a Hit that another client opened. `client` is a random number.
    ///
    /// # Panics
    /// If `client` is zero, which is reserved for the client that opened the Hit.
    pub fn attach(now: Moment, key: HitKey, client: u64, config: Config) -> Self {
        assert!(client != 0, "zero means the client that has opened the Hit");
        Self {
            numbers: Numbers::of_successor(client),
            // The slot's answer contains the number of this client's first request. Nothing may be written before it
            // arrives.
            exchange: Exchange::new(1, 0, config.replies_max),
            ..Self::open(now, key, config)
        }
    }

    /// Continues a Hit in the thread of its slot, which has answered `opened`. The client's connection was passed to
    /// that thread, so there is no broker in between. The server may have answered earlier requests of this client
    /// itself.
    pub fn in_slot_thread(now: Moment, opened: &Opened, config: Config) -> Self {
        let ttl = Duration::from_millis(opened.ttl_ms.into());
        let mut session = Self {
            numbers: Numbers::of_opened(opened),
            opened: Some(opened.clone()),
            exchange: Exchange::continuing_at(opened.first_seq, FIRST_CREDIT_BYTES, config.replies_max),
            phase: Phase::Open(Box::new(OpenHit::in_slot_thread(now))),
            ..Self::open(now, opened.hit, Config { ttl, ..config })
        };
        session.on_send_event(now, SendEvent::Opened);
        session
    }

    /// Credits the time spent waiting for an earlier slot, so that the client keeps its place in the queue. Call this
    /// before the first message.
    pub fn add_earlier_wait(&mut self, now: Moment, waited: Duration) {
        self.phase = Phase::Asking(Asking::new(now, waited));
    }

    /// Records that the client is waiting in its listener's backlog, which counts as time in a queue.
    pub const fn on_backlog(&mut self) {
        self.selector.on_backlog();
        if let Phase::Asking(asking) = &mut self.phase {
            asking.wait.on_backlog();
        }
    }

    /// Whether the client has no slot yet, and has been in the queue of a broker or a listener.
    pub fn was_queued(&self) -> bool {
        self.phase.asking().is_some_and(|asking| asking.wait.was_queued())
    }

    /// Why the client is still waiting for a slot, or `None` if it is not waiting.
    pub fn wait_reason(&self) -> Option<&NoSlot> {
        match &self.phase {
            Phase::Asking(asking) if asking.opens.step() != Step::Withdrawing => Some(asking.wait.why()),
            _ => None,
        }
    }

    /// If the client is in the queue of its [`host`](Self::host): the pool's slots there, and how many are leased.
    pub fn queued_behind(&self) -> Option<(u32, u32)> {
        match self.wait_reason()? {
            NoSlot::Queued { slots, busy, .. } if self.phase.step() == Some(Step::Waiting) => Some((*slots, *busy)),
            _ => None,
        }
    }

    /// Whether a broker has named other hosts that serve the pool and that this client may use.
    pub fn may_move(&self) -> bool {
        self.selector.has_hints()
    }

    /// Whether the broker has confirmed a lease, and the slot has not answered yet.
    pub fn is_leased(&self) -> bool {
        self.sent().is_some_and(|sent| sent.is_leased)
    }

    /// The key of the Hit.
    pub const fn key(&self) -> HitKey {
        self.key
    }

    /// How the Hit ended, or `None` if it has not. Once there is an outcome, the machine neither sends nor accepts
    /// messages, but there may still be replies to read.
    pub const fn outcome(&self) -> Option<&Outcome> {
        match &self.phase {
            Phase::Ended { outcome, .. } => Some(outcome),
            _ => None,
        }
    }

    /// The host whose broker the client needs now, or `None` for its own host. Close any connection to another broker.
    pub fn host(&self) -> Option<&str> {
        self.selector.other_host()
    }

    /// The host and slot that serve or served the Hit.
    pub fn slot(&self) -> Option<(&String, &SlotId)> {
        self.opened.as_ref().map(|opened| (&opened.host, &opened.slot))
    }

    /// The latest OPENED from the slot that serves or served the Hit.
    pub const fn last_opened(&self) -> Option<&Opened> {
        self.opened.as_ref()
    }

    /// The name of the Hit, once it has a slot.
    pub fn name(&self) -> Option<HitName> {
        let host = self.slot()?.0.clone();
        Some(HitName { host, key: self.key })
    }

    /// The host and slot as text, such as `alpha/w3/2`; empty if there is no slot yet.
    pub fn slot_name(&self) -> String {
        self.slot()
            .map_or_else(String::new, |(host, slot)| format!("{host}/{slot}"))
    }

    /// The worker that has the Hit, such as `alpha/w3`, if its broker reports that it is silent.
    pub fn silent_worker(&self) -> Option<String> {
        let SilentLease { host, worker, .. } = self.silent_worker.lease()?;
        Some(format!("{host}/{worker}"))
    }

    /// The slot's latest report.
    pub fn work(&self) -> Option<&Working> {
        self.phase.open_hit()?.work()
    }

    /// Whether a slot serves the Hit, even if it is silent at the moment.
    pub fn is_open(&self) -> bool {
        self.phase.open_hit().is_some()
    }

    /// How long the slot has been silent, if its answer is overdue.
    pub fn silence(&self, now: Moment) -> Option<Duration> {
        let hit = self.phase.open_hit()?;
        if !self.is_outstanding() {
            return None;
        }
        let silent = now.since(hit.last_message_at());
        (silent >= self.config.silence_max()).then_some(silent)
    }

    /// Which requests were answered, may have run, or never ran.
    pub fn ledger(&self) -> Ledger {
        if let Phase::Ended { ledger, .. } = &self.phase {
            return *ledger;
        }
        let answered = self.answered();
        let last_sent = self.exchange.requests.last_sent().min(self.written());
        let maybe = if self.may_have_run() {
            // If the server speaks first, any message after OPENED starts the first request, without a byte of it.
            let starts_empty = self.config.server_speaks_first && !is_planted(Bug::EmptyRequestUnsent);
            let empty = u64::from(starts_empty && self.opened.is_some());
            last_sent.max(answered).max(self.exchange.resumed).max(empty)
        } else {
            answered
        };
        Ledger {
            first: self.exchange.first_seq,
            answered,
            maybe,
            exact: maybe == answered,
        }
    }

    /// What to subtract from the Hit's request numbers to get the user's.
    pub const fn number_offset(&self) -> u64 {
        if self.config.counts_from_one {
            self.exchange.first_seq.saturating_sub(1)
        } else {
            0
        }
    }

    /// The user's first request was answered without reaching the Hit, so the user's later numbers are one higher.
    pub const fn on_request_skipped(&mut self) {
        self.config.has_skipped_request = true;
    }

    /// The user's number for this request of the Hit.
    pub const fn number_for_user(&self, seq: u64) -> u64 {
        let number = seq.saturating_sub(self.number_offset());
        number.saturating_add(self.config.has_skipped_request as u64)
    }

    /// The Hit's number for this request of the user.
    pub const fn number_in_hit(&self, number: u64) -> u64 {
        let number = number.saturating_sub(self.config.has_skipped_request as u64);
        number.saturating_add(self.number_offset())
    }

    /// The [ledger](Self::ledger) with the user's numbers.
    pub fn ledger_for_user(&self) -> Ledger {
        let ledger = self.ledger();
        let first = ledger.first.saturating_sub(self.number_offset());
        let [answered, maybe] = [ledger.answered, ledger.maybe].map(|seq| self.number_for_user(seq));
        Ledger {
            first,
            answered,
            maybe,
            ..ledger
        }
    }

    /// Whether the pool has no slots because of a problem with a server.
    pub const fn has_trouble(&self) -> bool {
        !self.trouble.is_empty()
    }

    /// Whether a slot may have started a request of this client since its last reply.
    fn may_have_run(&self) -> bool {
        self.opened.is_some() || self.sent().is_some_and(|sent| sent.may_have_run())
    }

    /// The client's OPEN, if a broker may have it, and no slot has answered.
    fn sent(&self) -> Option<SentOpens> {
        self.phase.asking()?.opens.sent()
    }

    /// Whether this client opened the Hit, as opposed to taking over another client's Hit or trying to.
    pub const fn is_opener(&self) -> bool {
        self.numbers.client() == 0
    }

    /// Whether the user sees the Hit's own request numbers, which earlier clients may have advanced.
    const fn continues_numbering(&self) -> bool {
        !self.is_opener() && !self.config.counts_from_one
    }

    /// Records that the user has the Hit's key. The key names the host, so from now on the Hit can only move to another
    /// slot there (rule N9). Unlike `--on`, this gives no access to a drained host or a failing worker.
    pub fn on_key_sent(&mut self) {
        if !is_planted(Bug::MovesLastingHit) {
            self.selector.stay();
        }
    }

    /// Records that the user did not receive the Hit's key. If this client opened the Hit, no other client can continue
    /// it, so the Hit ends when this client does.
    pub const fn on_key_missed(&mut self) {
        if self.is_opener() {
            self.config.leave = Leave::Close;
        }
    }

    /// Whether this client may ask for another slot if the Hit ends before it has begun (rule O3). A server that speaks
    /// first may already have greeted the caller.
    fn may_start_over(&self) -> bool {
        let is_silent = self.exchange.replies.next() == (1, 0);
        is_silent
            && self.is_opener()
            && self.phase.waited(self.checked_at).is_some()
            && !is_planted(Bug::LosesUnstartedHit)
    }

    // Methods that handle timer, connection and user events.

    /// Handles a new connection to a broker, so that the next message is sent immediately.
    pub fn on_route(&mut self, now: Moment) {
        self.on_send_event(now, SendEvent::Connected);
    }

    /// Whether the client could use hosts that have joined since it started. This is not the case while a broker may
    /// have its OPEN (rule O6).
    pub fn wants_hosts(&self) -> bool {
        self.config.hosts.may_join && self.wait_reason().is_some() && self.sent().is_none()
    }

    /// Updates the list of hosts. Only new hosts are added, so the client does not return to one that forbids its key.
    pub fn on_hosts<'a>(&mut self, listed: impl IntoIterator<Item = &'a String>) {
        if !self.wants_hosts() {
            return;
        }
        for host in listed {
            if !self.config.hosts.others.contains(host) {
                self.config.hosts.others.push(host.clone());
                self.selector.add(host);
            }
        }
    }

    /// Sets the hosts that answer the client's listener and serve the pool. If the client is waiting at a host that has
    /// dropped out, it leaves, provided that rule O6 allows it.
    pub fn on_serving<'a>(&mut self, now: Moment, hosts: impl IntoIterator<Item = &'a String>) {
        let serving = if is_planted(Bug::UnwatchedHosts) {
            BTreeSet::new()
        } else {
            hosts.into_iter().cloned().collect()
        };
        if self.selector.set_serving(serving) && self.wait_reason().is_some() && !self.withholds_request() {
            self.leave_host(now);
        }
    }

    /// The other host that has not answered the client's OPEN yet.
    pub fn asked_host(&self) -> Option<&str> {
        let awaits_answer = self.phase.step() == Some(Step::Opening) && self.sent().is_some();
        if awaits_answer { self.host() } else { None }
    }

    /// Restarts the clocks if this process was suspended, so that it does not blame others for the silence (rule A3). A
    /// running client calls this at least once per interval, so a gap of two intervals indicates a suspension. The
    /// user's `--wait` and `--timeout` keep running.
    fn check_clock(&mut self, now: Moment) {
        if self.outcome().is_some() {
            return;
        }
        if now.since(self.checked_at) > self.config.interval * 2 && !is_planted(Bug::BlamesOthersForPause) {
            self.silence.on_suspended(now);
            match &mut self.phase {
                Phase::Asking(asking) => asking.wait.on_suspended(now),
                Phase::Open(hit) => hit.on_suspended(now),
                _ => {}
            }
        }
        self.checked_at = now;
    }

    /// Records that the slot sent a message.
    fn on_slot_message(&mut self, now: Moment) {
        self.silent_worker.on_slot_news();
        self.silence.on_slot_answered(now);
        if let Some(hit) = self.phase.open_hit_mut() {
            hit.on_slot_answered(now);
        }
    }

    fn on_send_event(&mut self, now: Moment, event: SendEvent) {
        self.send_timer.on_event(now, event, &self.config);
    }

    /// Handles a message that could not be sent because its route has no connection. If the broker of an open Hit has
    /// died, the machine resumes the Hit through the next broker.
    pub fn on_no_route(&mut self, now: Moment, route: Route, message: &Message, out: &mut Outbox) {
        self.check_clock(now);
        if route == Route::Direct {
            self.on_direct_lost(now);
            if let Message::Close(_) = message {
                // This is the client's last message, so it has to go through the broker.
                out.push((Route::Broker, message.clone()));
            }
            return;
        }
        if let Phase::Asking(Asking { wait, opens }) = &mut self.phase
            && let Some(sent) = opens.sent()
        {
            let is_repeat = matches!(message, Message::Open(open) if open.is_repeat);
            let was_first = opens.on_unsent(message.head().attempt, is_repeat);
            if was_first {
                self.numbers.on_attempt_unsent();
                self.exchange.requests.rewind();
            } else if opens.step() == Step::Withdrawing && !sent.may_have_run() {
                // The broker exited and its queue is gone, so no request can run.
                wait.on_broker_gone();
                return self.end_without_slot();
            }
        }
        if self.outcome().is_none() {
            self.on_route_lost(now);
            self.on_send_event(now, SendEvent::Unsent);
        }
    }

    /// Handles a broken connection, or a broker or slot that does not answer, by asking again.
    fn on_route_lost(&mut self, now: Moment) {
        let asks_again = match &mut self.phase {
            Phase::Asking(asking) => asking.opens.on_route_lost(),
            Phase::Open(hit) if !hit.is_resuming() => {
                hit.on_route_lost();
                self.silence.on_resuming(now, hit.last_message_at(), &self.config);
                true
            }
            _ => false,
        };
        if asks_again {
            self.on_send_event(now, SendEvent::RouteLost);
        }
    }

    /// Handles a prolonged failure to connect to the broker of [`host`](Self::host). The client asks another host,
    /// unless this one may be running its request (rule O6).
    pub fn on_unreachable(&mut self, now: Moment, out: &mut Outbox) {
        if self.phase.step() != Some(Step::Withdrawing) {
            self.leave_host(now);
            self.flush(now, out);
        }
    }

    /// Whether the client keeps the Hit for others.
    pub const fn is_holder(&self) -> bool {
        matches!(self.phase, Phase::Holder)
    }

    /// Ends the Hit immediately, because of a signal or a closed output.
    pub fn abandon(&mut self, out: &mut Outbox) {
        self.end_early(Outcome::Abandoned, out);
    }

    /// Ends the Hit, because its host turns out to belong to another cluster.
    pub fn on_other_cluster(&mut self, why: &str, out: &mut Outbox) {
        self.end_early(Outcome::Lost(Lost::OtherCluster(why.to_owned())), out);
    }

    fn end_early(&mut self, outcome: Outcome, out: &mut Outbox) {
        match &self.phase {
            Phase::Ended { .. } => return,
            Phase::Holder => out.push(self.close(CloseReason::Done)),
            _ if self.is_open() => self.give_up(out),
            _ if self.sent().is_some() && self.is_opener() => {
                out.push(self.withdrawal());
                self.give_up(out);
            }
            // There is nothing to end: no broker has the Hit, it is over, or another client uses it.
            _ => {}
        }
        self.end(outcome);
    }

    /// Sends CLOSE without waiting for the answers. If other clients use the Hit too, it continues (rule O8).
    fn give_up(&mut self, out: &mut Outbox) {
        let (route, close) = self.close(match self.config.leave {
            Leave::Keep if self.is_open() => CloseReason::Detached,
            Leave::Detach if !self.is_opener() => CloseReason::Detached,
            _ => CloseReason::Abandoned,
        });
        if route == Route::Direct {
            // On the direct connection, CLOSE may have to wait behind the data of a request.
            out.push((Route::Broker, close.clone()));
        }
        out.push((route, close));
    }

    fn close(&mut self, reason: CloseReason) -> (Route, Message) {
        let close = Close {
            hit: self.key,
            attach: self.numbers.attach(),
            reason,
            ack: self.exchange.replies.ack(),
            note: String::new(),
            // An interrupted listing of the methods is no failed call.
            calls: if self.is_finished() || !self.config.makes_call {
                self.exchange.call_report
            } else {
                self.exchange.call_report.map(Calls::interrupted)
            },
            expires_request: false,
            is_revocation: false,
        };
        (self.route(), Message::Close(close))
    }

    fn end(&mut self, outcome: Outcome) {
        let ledger = self.ledger();
        self.phase = Phase::Ended { outcome, ledger };
    }

    /// Ends the Hit of a client that never got a slot. Nothing has run.
    fn end_without_slot(&mut self) {
        if let Phase::Asking(asking) = &self.phase {
            self.end(Outcome::NoSlot(asking.wait.why().clone()));
        }
    }

    /// Ends the Hit with an error, unless the client has all its replies already.
    fn lose(&mut self, why: Lost) {
        if self.is_closing() || self.awaits_exit() {
            return self.end(self.outcome_of_close(&why));
        }
        let has_all = self.is_finished() && self.answered() >= self.exchange.first_seq;
        self.end(if has_all && !self.is_holder() {
            Outcome::Done
        } else {
            Outcome::Lost(why)
        });
    }

    /// Does whatever is due. An early call has no effect.
    pub fn on_tick(&mut self, now: Moment, out: &mut Outbox) {
        self.check_clock(now);
        let silence_max = self.config.silence_max();
        let silent = self.silence.length(now);
        match &self.phase {
            Phase::Asking(asking) if asking.waits_until(&self.config).is_some_and(|until| until <= now) => {
                self.on_end_of_wait(now);
            }
            Phase::Asking(asking) if asking.opens.sent().is_some() => match asking.opens.step() {
                Step::Waiting if silent >= silence_max => self.on_route_lost(now),
                // A broker answers OPEN immediately.
                Step::Opening if silent >= self.answer_within() && !self.withholds_request() => self.leave_host(now),
                _ => {}
            },
            Phase::Open(hit) if !hit.is_resuming() => {
                if self.is_direct() && now.since(hit.last_message_at()) >= self.direct_silence_max() {
                    self.fall_back(now);
                } else if self.silence(now).is_some() {
                    self.on_route_lost(now);
                }
            }
            Phase::Open(_) | Phase::Holder if silent >= self.config.silence_before_loss() => {
                let refusal = self.phase.open_hit().and_then(OpenHit::refusal);
                self.lose(refusal.map_or(Lost::Silence(self.config.silence_before_loss()), Lost::Refused));
            }
            _ => {}
        }
        if self.request_deadline().is_some_and(|at| at <= now) {
            if self.config.is_listener && self.exchange.replies.is_backed_up() {
                // The slot could not end the request in time, because its program is waiting for the caller to read.
                self.on_too_slow(Stall::Reply, self.answered() + 1, out);
            } else {
                self.end_early(Outcome::Deadline, out);
            }
        }
        self.flush(now, out);
    }

    /// How long a broker may take to answer OPEN. If there is a third host to try, the limit must leave enough of
    /// `--wait` to ask that host too.
    fn answer_within(&self) -> Duration {
        let interval = self.config.interval;
        match self.config.wait {
            Some(wait) if self.selector.has_alternative() => (wait / 2).clamp(interval / 4, interval),
            _ => interval,
        }
    }

    /// Ends the wait of a queued client early (rule Q7). It still takes a slot that its broker has already found.
    pub fn turn_away(&mut self, now: Moment) {
        if let Phase::Asking(asking) = &mut self.phase {
            asking.opens.on_turned_away();
        }
        self.stop_waiting(now);
    }

    /// A process that has fallen behind still gets one turn to ask. Otherwise it would blame a broker that it never
    /// tried. It gets no second one, because a client that is pausing sends nothing, and its wait would never end.
    fn on_end_of_wait(&mut self, now: Moment) {
        match &mut self.phase {
            Phase::Asking(asking) if asking.wait.is_untried() && self.numbers.slots_ended() == 0 => {
                asking.wait.on_asked();
            }
            _ => self.stop_waiting(now),
        }
    }

    /// Ends the wait for a slot. If a broker may have leased a slot, the client must first withdraw its OPEN (rule O6).
    fn stop_waiting(&mut self, now: Moment) {
        let is_opener = self.is_opener();
        let Phase::Asking(asking) = &mut self.phase else { return };
        self.patience = asking.wait.patience(asking.has_prospect(), &self.config);
        let has_sent = asking.opens.sent().is_some();
        if !has_sent && *asking.wait.why() == NoSlot::Unknown {
            self.end(Outcome::NoBroker);
        } else if has_sent && is_opener && !is_planted(Bug::UnconfirmedNoSlot) {
            asking.opens.on_wait_over();
            self.silence.on_new_question(now);
            self.on_send_event(now, SendEvent::PhaseBegan);
        } else {
            self.end_without_slot();
        }
    }

    /// When the client gives up on the oldest request: one interval after the slot should have ended it.
    fn request_deadline(&self) -> Option<Moment> {
        if let (Phase::Asking(_), Some(lease)) = (&self.phase, self.silent_worker.lease()) {
            // Rule N6: the slot has not answered, so the deadline counts from the lease.
            return Some(lease.since + (self.config.timeout? + self.config.interval).max(PATIENCE));
        }
        if !self.is_outstanding() || self.are_timers_paused() {
            return None;
        }
        let hit = self.phase.open_hit()?;
        Some(hit.oldest_request_at() + self.config.timeout? + self.config.interval)
    }

    /// When to call [`on_tick`](Self::on_tick) next, at the latest.
    pub fn next_deadline(&self) -> Option<Moment> {
        let due_at = match &self.phase {
            Phase::Asking(asking) => asking.waits_until(&self.config),
            Phase::Open(hit) if !hit.is_resuming() && self.takes_packets() => self.exchange.replies.next_deadline(),
            Phase::Open(_) | Phase::Holder | Phase::Closing { .. } => None,
            Phase::Ended { .. } => return None,
        };
        let always = self.send_timer.due_at().min(self.checked_at + self.config.interval);
        let others = [due_at, self.request_deadline(), self.direct_deadline()];
        others.into_iter().flatten().chain([always]).min()
    }

    /// Whether the request's timers are suspended, according to the slot's latest report.
    pub fn are_timers_paused(&self) -> bool {
        self.work().is_some_and(|work| work.state.pauses_timers())
    }

    /// Whether a debugger has stopped the handler, according to the slot's latest report.
    pub fn is_held_by_debugger(&self) -> bool {
        self.work().is_some_and(|work| work.state == WorkState::Held)
    }
}

#[cfg(test)]
mod tests;
