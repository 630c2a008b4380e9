//! The thread of a slot: one loop that waits for messages, clients, and the handler's pipes, and runs the state machine
//! of `slot.rs`.
//!
//! All requests of a Hit run on this thread, and only this thread uses its sockets.

mod client;
mod messages;
mod offers;
mod opener;

use std::os::fd::OwnedFd;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tracing::debug;
use zhit_core::protocol::limits::{CHUNK_BYTES_MAX, WINDOW_BYTES};
use zhit_core::protocol::message::{Open, Register};
use zhit_core::protocol::{Message, Moment, Timing};
use zhit_core::slot::{Action, End, Next, Slot};
use zhit_core::state::Step;

use super::direct::DirectListener;
use super::leaving::LeavingClients;
use super::listeners::Listeners;
use super::passed::PassedClient;
use super::runner::Runner;
use crate::net::link::Link;
use crate::net::spin::Spin;
use crate::net::{Interest, NetError, Poll};
use crate::os::{HeldProcess, Waker, clock};
use crate::sockets::handover::{Handover, Inbox};
use crate::worker::shared::{Order, Worker};

/// Most bytes that one turn of the loop takes from a handler before it reads messages again (rule A1).
const TURN_BYTES_MAX: usize = WINDOW_BYTES as usize;

/// Why a wait has ended.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Woken {
    /// A client has come, and its server has the connection now. A turn would find nothing to do.
    OnlyToLend,
    ForTurn,
}

/// The state of the thread.
pub(in crate::worker) struct SlotThread {
    worker: Arc<Worker>,
    slot: Slot,
    actions: Vec<Action>,
    broker: Link,
    /// When to connect to the broker again, which had no room for this slot; `None`: the slot is connected.
    reconnect_at: Option<Moment>,
    /// Path of the slot's own socket, for the direct route.
    socket: PathBuf,
    /// `None` until the first lease.
    direct: Option<DirectListener>,
    listeners: Listeners,
    waker: Waker,
    spin: Spin,
    runner: Runner,
    /// The Hit's client, if a listener has passed its connection to this slot.
    client: Option<PassedClient>,
    /// Why the slot has ended the Hit of this client. The listener logs it if the client has lost the Hit.
    closed: Option<Message>,
    /// The description of the client's connection, while it is lent to the server, or to the handler for an exchange.
    lent: Option<Handover>,
    leaving: LeavingClients,
    /// The process that opened the Hit, until the Hit ends or the client's connection arrives here.
    opener: Option<HeldProcess>,
    /// The opener before. Its next Hit may come soon, and opening a pidfd takes longer than a small request.
    last_opener: Option<HeldProcess>,
    registrations_seen: u64,
    /// A lease that waits for the connection to the server.
    waiting_open: Option<Open>,
    /// The same for a client that has come after an offer.
    waiting_client: Option<(OwnedFd, Handover)>,
    /// Whether the slot may offer itself when its Hit has ended, because a listener has passed its client.
    may_offer: bool,
    /// When the slot has offered itself to the listener.
    offered_at: Moment,
    /// Whether the slot has declined a Hit, for lack of a server or of room for its client. It registers again when it has both.
    has_declined: bool,
    /// Counts this slot among the worker's slots, until it has deregistered.
    permit: Option<Arc<()>>,
    /// When a deregistered slot disconnects clients that still read their last replies.
    disconnect_at: Moment,
}

impl SlotThread {
    /// A slot whose own socket will be at `socket`.
    pub(in crate::worker) fn new(
        me: Register,
        worker: Arc<Worker>,
        socket: PathBuf,
        waker: Waker,
        permit: Arc<()>,
    ) -> Result<Self, NetError> {
        let Timing { interval, liveness, .. } = worker.options.timing;
        Ok(Self {
            broker: Link::to(&worker.context, &worker.broker_socket)?,
            reconnect_at: None,
            runner: Runner::new(Arc::clone(&worker), me.slot),
            slot: Slot::new(me, interval, liveness),
            worker,
            actions: Vec::new(),
            listeners: Listeners::beside(&socket),
            socket,
            direct: None,
            waker,
            spin: Spin::default(),
            client: None,
            closed: None,
            lent: None,
            leaving: LeavingClients::default(),
            opener: None,
            last_opener: None,
            registrations_seen: 0,
            waiting_open: None,
            waiting_client: None,
            may_offer: false,
            offered_at: Moment::ZERO,
            has_declined: false,
            permit: Some(permit),
            disconnect_at: Moment::ZERO,
        })
    }

    /// Runs until the slot has deregistered and its clients have read their last replies.
    pub(in crate::worker) fn run(mut self) -> Result<(), NetError> {
        loop {
            let now = clock::now();
            self.runner.file.record_turn(now);
            self.apply_orders()?;
            if let Some(open) = self.waiting_open.take() {
                self.on_open(open)?;
            }
            if self.waiting_client.is_some() {
                self.take_connections()?;
            }
            self.turn_client()?;
            self.turn_handler()?;
            if self.take_returned(None)? {
                self.turn_handler()?;
            }
            if self.give_client_back() {
                self.turn_handler()?;
            }
            self.turn_client()?;
            if let Some(hit) = self.slot.hit() {
                self.runner.check_handler_if_due(hit, &mut self.actions);
            }
            self.act(Slot::on_tick)?;
            self.turn_offer(now)?;
            self.leaving.turn(now);
            if self.slot.has_left() {
                if self.permit.take().is_some() {
                    self.disconnect_at = now + self.worker.options.grace;
                }
                if self.leaving.is_empty() || now >= self.disconnect_at || self.worker.has_order(Order::Abandon) {
                    debug!(slot = %self.slot.id(), "left");
                    return Ok(());
                }
            }
            if !self.slot.is_running() {
                self.runner.keep_warm();
            }
            while self.wait()? == Woken::OnlyToLend {
                self.runner.file.record_turn(clock::now());
            }
        }
    }

    /// Calls the state machine, and performs the actions that it returns.
    fn act(&mut self, act: impl FnOnce(&mut Slot, Moment, &mut Vec<Action>)) -> Result<(), NetError> {
        act(&mut self.slot, clock::now(), &mut self.actions);
        self.perform()
    }

    fn apply_orders(&mut self) -> Result<(), NetError> {
        if self.reconnect_at.take_if(|at| *at <= clock::now()).is_some() {
            self.broker.reconnect(&self.worker.broker_socket)?;
        }
        let registrations = self.worker.registrations.load(Ordering::Acquire);
        if registrations != self.registrations_seen {
            self.registrations_seen = registrations;
            // This may be another broker, with more room.
            self.reconnect_at = self.reconnect_at.map(|_| Moment::ZERO);
            self.slot.register_again(clock::now());
        }
        if self.has_declined && self.worker.servers.can_serve() && !self.leaving.is_full() {
            self.has_declined = false;
            self.slot.register_again(clock::now());
        }
        if self.worker.has_order(Order::Drain) {
            self.withdraw_offer()?;
            self.act(Slot::drain)?;
        }
        if self.worker.has_order(Order::Abandon) {
            self.take_returned(Some(""))?;
            self.return_silent_client();
            self.act(Slot::abandon)?;
            self.runner.abandon();
        }
        Ok(())
    }

    /// Performs the state machine's actions. This may cause further actions.
    fn perform(&mut self) -> Result<(), NetError> {
        while !self.actions.is_empty() {
            for action in std::mem::take(&mut self.actions) {
                match action {
                    Action::Send(message) => self.send(&message)?,
                    Action::SendDirect(peer, message) => self.send_direct(peer, message)?,
                    Action::Record(step) => self.record(step),
                    Action::Start { seq, timeout } => {
                        let is_its = self.client.as_mut().is_none_or(PassedClient::begin);
                        match self.slot.hit() {
                            Some(hit) if is_its => self.runner.start(hit, seq, timeout),
                            Some(hit) => {
                                let next = Next::Nothing("another process has read the request".to_owned());
                                hit.on_end(clock::now(), End { reply: None, next }, &mut self.actions);
                            }
                            None => {}
                        }
                    }
                    Action::Stop => self.runner.stop(),
                    Action::Watch(process) => self.watch(process)?,
                    Action::SendToProcess(process, message) => _ = self.listeners.tell(process.pid, &message),
                    Action::Retire => self.runner.retire(),
                    Action::TurnAway => _ = self.renew_inbox()?,
                }
            }
        }
        Ok(())
    }

    fn record(&mut self, step: Step) {
        match step {
            Step::Attached(_) => self.forget_client(),
            Step::Ended(_) => {
                self.last_opener = self.opener.take().or(self.last_opener.take());
                self.lent = None;
                // A client on this thread gets the reason later.
                if self.client.is_none() {
                    self.runner.requests.on_hit_end(self.slot.why_ended());
                }
            }
            _ => {}
        }
        self.runner.record(step);
    }

    /// Moves bytes between the stream and the handler until neither can take more.
    fn turn_handler(&mut self) -> Result<(), NetError> {
        let (mut unsent, mut total) = (0, 0);
        while total < TURN_BYTES_MAX
            && let Some(hit) = self.slot.hit()
            && let Some(output) = self.runner.turn(hit, &mut self.actions)
        {
            (unsent, total) = (unsent + output, total + output);
            if unsent >= CHUNK_BYTES_MAX {
                unsent = 0;
                self.slot.flush(clock::now(), &mut self.actions);
            }
            self.perform()?;
        }
        self.act(Slot::flush)
    }

    /// How long to wait for an event. Rule A1: the loop turns at least every quarter of an interval.
    fn longest_wait(&mut self, now: Moment) -> Duration {
        let hit = self.slot.hit().map(|hit| &*hit);
        let deadlines = [
            self.runner.next_deadline(hit),
            self.slot.next_deadline(),
            self.client.as_ref().and_then(PassedClient::next_deadline),
            self.leaving.next_deadline(now),
        ];
        let longest = self.worker.options.timing.interval / 4;
        let next = deadlines.into_iter().flatten().min();
        next.map_or(longest, |at| at.since(now).min(longest))
    }

    /// Waits for the next event, and receives what has arrived.
    fn wait(&mut self) -> Result<Woken, NetError> {
        let (relayed, now) = (self.relay(), clock::now());
        let timeout = self.longest_wait(now);
        let room = self.slot.hit().map_or(0, |hit| hit.output_room());
        let is_serving = self.slot.serving().is_some();
        // The client may send its next request within microseconds.
        let expects_message = is_serving && (!self.slot.is_running() || self.client.is_some()) && self.lent.is_none();
        let waits_for_room = self.listeners.take_no_room();
        let mut poll = Poll::new();
        if waits_for_room {
            self.listeners.wait_for_room(&mut poll);
        }
        let broker = self.broker.watch(&mut poll, true);
        let listener = self.direct.as_ref();
        let router = listener.map(|listener| poll.socket(&listener.router, Interest::READ));
        let inbox = listener.and_then(|listener| listener.inbox.as_ref());
        let inbox = inbox.filter(|_| self.client.is_none() && self.lent.is_none());
        let is_stuck = inbox.is_some_and(Inbox::is_stuck);
        let inbox = inbox.map(|inbox| poll.fd(inbox, Interest::READ.when(!is_stuck)));
        let client = self.client.as_ref();
        let connected = client.filter(|client| relayed.is_none() && !client.caller.has_left());
        let client_key = connected.map(|client| poll.connection(&client.caller, client.interest()));
        self.leaving.wait_for(now, &mut poll);
        let waker = poll.fd(&self.waker, Interest::READ);
        let opener = self.opener.as_ref().map(|opener| poll.fd(opener, Interest::READ));
        if relayed.is_none() {
            self.runner.wait_for(room, &mut poll);
        }
        let ready = self.spin.wait(poll, timeout, expects_message && relayed.is_none())?;
        self.end_relay(relayed, ready.is_empty());
        if ready.readable(waker) {
            self.waker.drain();
        }
        if ready.is_empty() && is_serving && self.broker.check_disconnected() {
            // Rule A4: clients cannot reach the slot, so their silence does not count.
            self.slot.on_no_route(clock::now());
        }
        if self.broker.has_connected(&ready, broker) {
            self.slot.register_again(clock::now());
        }
        if let (Some(client), Some(key)) = (&mut self.client, client_key) {
            if ready.readable(key) {
                client.begin();
            }
            if ready.failed(key) {
                client.on_hangup(clock::now());
            }
        }
        let is_ready = |key: Option<_>| key.is_some_and(|key| ready.readable(key));
        if is_ready(opener) {
            self.opener = None;
            self.opener_ended()?;
            self.perform()?;
        }
        if ready.readable(broker) {
            self.receive()?;
        }
        if is_ready(router) {
            self.receive_direct()?;
        }
        if is_stuck || is_ready(inbox) {
            self.take_connection()?;
            if self.lent.is_some() && ready.count() == 1 && !is_stuck && !waits_for_room {
                return Ok(Woken::OnlyToLend);
            }
        }
        Ok(Woken::ForTurn)
    }
}
