//! A slot's event loop. It waits for messages, callers and the handler, calls the state machines, and performs their
//! actions.

use std::os::fd::AsFd as _;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tracing::{Level, debug};
use zhit_core::protocol::limits::{CHUNK_BYTES_MAX, MESSAGES_PER_TURN_MAX, WINDOW_BYTES};
use zhit_core::protocol::message::{Close, Disconnect, Open, Probe, ProcessIdentity, Register};
use zhit_core::protocol::{Message, Moment, Peer};
use zhit_core::slot::admission::{Admission, LeaseDecision, WorkerCondition};
use zhit_core::slot::connection::{CallerConnection, TakeBack};
use zhit_core::slot::{Action, End, Hit, NextHandler, Slot};
use zhit_core::state::Step;

use super::broker_link::BrokerLink;
use super::caller_io::{CallerIo, client_of};
use super::direct::DirectSockets;
use super::leaving::LeavingClients;
use super::listener_link::ListenerLink;
use super::resources::SlotResources;
use super::runner::HandlerRunner;
use super::served::ServedCaller;
use super::steps;
use crate::net::{Interest, Key, NetError, Poll, Ready, Sent};
use crate::os::{Waker, WatchedProcess, clock, has_ended, is_here, program_name, user_name, user_of};
use crate::sockets::pump::{self, Pumping};
use crate::worker::journal::{HitClient, Journal};
use crate::worker::shared::{ShutdownOrder, WorkerShared};

/// The maximum number of bytes that one turn takes from a handler before reading messages again (rule A1).
const TURN_BYTES_MAX: usize = WINDOW_BYTES as usize;

/// Why a wait ended.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Woken {
    /// A caller arrived, and its connection was lent to the server. A turn would find nothing to do.
    OnlyToLend,
    ForTurn,
}

/// The sources of events in one wait.
struct Sources {
    broker: Key,
    /// The socket of the direct route.
    router: Option<Key>,
    /// The socket on which callers' connections arrive.
    inbox: Option<Key>,
    /// The connection of a served caller.
    caller: Option<Key>,
    waker: Key,
    opener: Option<Key>,
    /// A connection in the inbox is waiting for a free descriptor. No event signals when one becomes available.
    is_inbox_stuck: bool,
    /// A message is waiting for room in the listener's socket.
    waits_for_room: bool,
}

/// Whether a slot still counts toward its worker's slots.
enum Membership {
    /// The slot holds a ticket, and the worker counts the tickets to know how many slots it has.
    Counted { _ticket: Arc<()> },
    /// The slot has deregistered. At the given time, it disconnects callers that are still reading their last replies.
    LeftUntil(Moment),
}

/// Owns a slot's three state machines ([`Slot`], [`Admission`] and [`CallerConnection`]), and the sockets and the
/// handler on which it performs their actions.
pub(in crate::worker) struct SlotThread {
    worker: Arc<WorkerShared>,
    slot: Slot,
    admission: Admission,
    /// Actions that the state machines requested and that have not been performed yet.
    actions: Vec<Action>,
    connection: CallerConnection<CallerIo>,
    io: CallerIo,
    broker: BrokerLink,
    direct: DirectSockets,
    /// The process that opened the Hit, until the Hit ends or its caller's connection arrives.
    opener: Option<WatchedProcess>,
    waker: Waker,
    membership: Membership,
}

impl SlotThread {
    /// Creates a slot whose own socket will be at `socket`.
    pub(in crate::worker) fn new(
        me: Register,
        worker: Arc<WorkerShared>,
        socket: PathBuf,
        waker: Waker,
        ticket: Arc<()>,
    ) -> Result<Self, NetError> {
        let timing = worker.fixed.timing;
        Ok(Self {
            actions: Vec::new(),
            connection: CallerConnection::None,
            io: CallerIo {
                runner: HandlerRunner::new(Arc::clone(&worker), me.slot),
                listener: ListenerLink::beside(&socket),
                leaving: LeavingClients::default(),
                timing,
            },
            broker: BrokerLink::connect(&worker)?,
            direct: DirectSockets::new(me.slot, socket, worker.presence.member().incarnation.0 as u16),
            slot: Slot::new(me, timing.interval, timing.liveness),
            opener: None,
            admission: Admission::default(),
            waker,
            membership: Membership::Counted { _ticket: ticket },
            worker,
        })
    }

    /// Runs until the slot has deregistered and its callers have read their last replies.
    ///
    /// [`Self::wait`] receives the messages, and the following turn does all the work that results from them. Each step
    /// comes before the steps that use its result; otherwise the result could sit unused until the next event or
    /// timeout.
    pub(in crate::worker) fn run(mut self) -> Result<(), NetError> {
        loop {
            let now = clock::now();
            self.io.runner.file.record_turn(now);
            // Orders come first, so that a draining slot neither accepts the waiting lease nor offers itself.
            self.apply_orders(now)?;
            self.follow_host(now)?;
            // A lease or a caller may be waiting for a server connection. If it is now established, the steps below
            // serve the Hit in this turn.
            if let Some(open) = self.admission.take_postponed() {
                self.on_open(open)?;
            }
            self.connect_caller()?;
            // Handle the loan before the caller, because this thread may have to serve the caller if the loan ends.
            self.turn_loan(None)?;
            // A request travels from the caller through the state machine to the handler.
            self.turn_caller()?;
            self.turn_handler()?;
            // The handler's turn may have shown that no server works. The connection must return to its listener before
            // the Hit ends, because the listener forgets finished Hits. The handler's second turn then ends the Hit as
            // not begun (rule O3).
            if self.connection.move_if_stranded(&mut self.slot, &mut self.io) {
                self.turn_handler()?;
            }
            // The reply, or the end of the Hit, travels back to the caller in the same turn.
            self.turn_caller()?;
            // The offer below must know whether a reset has finished, and `is_finished` whether a reused program is
            // still exiting.
            self.io.runner.turn_unused_programs();
            self.follow_program(now);
            // Check for silence only now that the steps above have recorded any activity of the handler, the caller and
            // the loan.
            self.check_hang(false);
            self.act(Slot::on_tick)?;
            // The steps above may have ended the Hit. Tell the listener before waiting, and offer it the free slot if
            // possible.
            if self.admission.has_offer_expired(now, &self.slot) {
                self.withdraw_offer()?;
            }
            self.io
                .listener
                .turn(now, &mut self.slot, &mut self.admission, !self.io.leaving.is_full());
            // Send the last replies to callers of finished Hits. `is_finished` must see which of them remain.
            self.io.leaving.turn(now);
            if self.is_finished(now) {
                debug!(slot = %self.slot.id(), "left");
                return Ok(());
            }
            // Starting a process takes time, so it comes after the replies, and never during a request.
            self.io.runner.test_start(self.slot.serving().is_some());
            if !self.slot.is_running() {
                self.io.runner.keep_warm();
                self.report_readiness(now);
            }
            // Lending a connection needs no full turn, but the state file must still show that the loop is not hung
            // (rule A1).
            while self.wait()? == Woken::OnlyToLend {
                self.io.runner.file.record_turn(clock::now());
            }
        }
    }

    fn apply_orders(&mut self, now: Moment) -> Result<(), NetError> {
        if self.broker.turn(now, &self.worker)? {
            self.slot.register_again(now);
        }
        let resources = SlotResources::new(&self.worker, &self.connection, &mut self.io);
        self.admission.register_if_recovered(now, &mut self.slot, &resources);
        if self.worker.has_order(ShutdownOrder::Drain) {
            self.withdraw_offer()?;
            self.act(Slot::drain)?;
        }
        if self.worker.has_order(ShutdownOrder::Abandon) {
            self.connection
                .on_worker_exit(now, &mut self.slot, &mut self.io, &mut self.actions);
            self.perform()?;
            self.turn_caller()?;
            self.act(Slot::abandon)?;
            self.io.runner.abandon();
        }
        Ok(())
    }

    /// Withdraws the offer if the broker must choose the slots (rules Q4 to Q6), and reports a drain's progress.
    fn follow_host(&mut self, now: Moment) -> Result<(), NetError> {
        let is_drained = self.worker.host_drain.is_drained();
        let condition = if is_drained {
            WorkerCondition::Drained
        } else if self.worker.may_offer(now) {
            WorkerCondition::Healthy
        } else {
            WorkerCondition::Failing
        };
        self.admission.follow_worker(condition);
        if self.admission.forbids_offers() {
            self.withdraw_offer()?;
        }
        let is_idle = self.slot.serving().is_none() && !self.slot.has_offered();
        self.worker.host_drain.set_quiet(self.slot.id(), is_drained && is_idle);
        Ok(())
    }

    fn follow_program(&mut self, now: Moment) {
        self.report_readiness(now);
        self.admission
            .follow_program(now, &mut self.slot, self.io.runner.reuses_programs());
    }

    /// With only one slot, the broker has nothing to choose from, so reporting its readiness would only cost time.
    fn report_readiness(&mut self, now: Moment) {
        if self.slot.has_siblings()
            && let Some(readiness) = self.io.runner.readiness()
        {
            self.slot.set_readiness(now, readiness);
        }
    }

    /// Whether the thread should exit now.
    fn is_finished(&mut self, now: Moment) -> bool {
        if !self.slot.has_left() || self.io.runner.has_exiting_programs() {
            return false;
        }
        let until = match self.membership {
            Membership::Counted { .. } => now + self.worker.reloadable().grace,
            Membership::LeftUntil(until) => until,
        };
        self.membership = Membership::LeftUntil(until);
        self.io.leaving.is_empty() || now >= until || self.worker.has_order(ShutdownOrder::Abandon)
    }

    // Performing actions.

    /// Calls the state machine, and performs the actions that it returns.
    fn act(&mut self, act: impl FnOnce(&mut Slot, Moment, &mut Vec<Action>)) -> Result<(), NetError> {
        act(&mut self.slot, clock::now(), &mut self.actions);
        self.perform()
    }

    /// Performs the actions. This may cause further actions.
    fn perform(&mut self) -> Result<(), NetError> {
        while !self.actions.is_empty() {
            for action in std::mem::take(&mut self.actions) {
                match action {
                    Action::Send(message) => self.send(&message)?,
                    Action::SendDirect(peer, message) => self.send_direct(peer, message)?,
                    Action::SendToProcess(process, message) => _ = self.io.listener.tell(process.pid, &message),
                    Action::Record(step) => self.record(step),
                    Action::Start { seq, timeout } => self.start(seq, timeout),
                    Action::Stop => {
                        let hit = self.slot.hit();
                        self.io
                            .runner
                            .stop(hit.as_ref().is_some_and(|hit| hit.is_running_for_client()));
                        if hit.is_some_and(|hit| hit.may_kill()) {
                            self.io.runner.kill_unless_ended();
                        }
                    }
                    Action::Expire => self.io.runner.expire(),
                    Action::Retire => {
                        if let Some(loan) = self.connection.take_loan() {
                            self.io.drop_loan(loan);
                        }
                        self.io.runner.retire();
                    }
                    Action::Watch(process) => self.watch(process)?,
                    Action::TurnAway => {
                        self.connect_caller()?;
                        self.renew_inbox()?;
                    }
                }
            }
        }
        Ok(())
    }

    fn send(&mut self, message: &Message) -> Result<(), NetError> {
        steps::log_sent(self.slot.id(), message);
        if self.broker.link.send(message)? == Sent::NoRoute {
            self.slot.on_no_route(clock::now());
        }
        Ok(())
    }

    fn send_direct(&mut self, peer: Peer, message: Message) -> Result<(), NetError> {
        if peer == Peer::SAME_THREAD {
            if let Some(served) = self.connection.served_mut() {
                served.on_message(clock::now(), message);
            }
        } else if !self.direct.send(peer, &message)?
            && let Some(hit) = self.slot.hit()
        {
            hit.on_direct_disconnected(peer);
            self.slot.flush(clock::now(), &mut self.actions);
        }
        Ok(())
    }

    fn record(&mut self, step: Step) {
        if tracing::enabled!(Level::DEBUG) {
            let current = self.io.runner.journal.as_ref().map(Journal::hit);
            let id = self.slot.id();
            steps::log_step(id, current, self.slot.hit().map(|hit| hit.lease()), step);
        }
        match step {
            Step::Attached(_) => {
                if let Some(hit) = self.slot.hit() {
                    self.io.runner.record_next_client(hit);
                    if !hit.has_holder() {
                        self.opener = None;
                    }
                }
            }
            Step::Ended(_) => self.io.listener.remember(self.opener.take()),
            _ => {}
        }
        match (self.io.runner.record(step), self.connection.served_mut()) {
            // The caller is told the reason in its next turn.
            (Some(journal), Some(served)) if served.journal.is_none() => served.journal = Some(journal),
            (Some(journal), _) => journal.end(self.slot.why_ended()),
            (None, _) => {}
        }
        // The first request may arrive with the lease, and crash the server before the client is recorded. Its report
        // needs the label.
        if let Step::Leased { .. } = step
            && let Some(hit) = self.slot.hit()
        {
            self.io.runner.file.set_names(&hit.lease().label, hit.lease().trace);
        }
    }

    fn start(&mut self, seq: u64, timeout: Option<Duration>) {
        let Some(hit) = self.slot.hit() else { return };
        if self.connection.served_mut().is_none_or(ServedCaller::begin) {
            self.io.runner.start(hit, seq, timeout);
        } else {
            let next = NextHandler::Nothing("another process has read the request".to_owned());
            hit.on_end(clock::now(), End { reply: None, next }, &mut self.actions);
        }
    }

    /// Watches the process that opened the Hit, to notice immediately when it exits. This is impossible for processes
    /// on other hosts or in other containers, where only the client's silence ends the Hit.
    fn watch(&mut self, process: ProcessIdentity) -> Result<(), NetError> {
        self.opener = self
            .io
            .listener
            .take_if_it_is(&process)
            .or_else(|| WatchedProcess::of(&process).ok());
        // Handing a connection back needs only the pid, so it also works on a kernel without pidfds.
        if self.opener.is_some() || is_here(&process) {
            self.io.listener.leased = self.slot.hit().map(|hit| (hit.key(), process.pid));
        }
        if self.opener.is_some() {
            self.slot.hit().map(Hit::on_process_watched);
        } else if has_ended(&process) {
            // The process exited while its Hit was waiting for this slot.
            self.on_opener_ended()?;
        }
        Ok(())
    }

    fn on_opener_ended(&mut self) -> Result<(), NetError> {
        // A listener may have passed a connection before it exited.
        self.take_connections()?;
        if !self.direct.is_inbox_stuck() {
            self.connection.on_opener_ended(&mut self.slot, &mut self.actions);
        }
        Ok(())
    }

    // Driving the handler.

    /// Moves bytes between the stream and the handler until neither can take more.
    fn turn_handler(&mut self) -> Result<(), NetError> {
        let mut unsent = 0;
        let mut total = 0;
        while total < TURN_BYTES_MAX
            && let Some(hit) = self.slot.hit()
            && let Some(output) = self.io.runner.turn(hit, &mut self.actions)
        {
            unsent += output;
            total += output;
            if unsent >= CHUNK_BYTES_MAX {
                unsent = 0;
                self.slot.flush(clock::now(), &mut self.actions);
            }
            self.perform()?;
        }
        // The broker must learn this before it hears that the Hit has ended.
        self.report_readiness(clock::now());
        self.act(Slot::flush)
    }

    fn check_hang(&mut self, at_once: bool) {
        if let Some(hit) = self.slot.hit() {
            let loan = self.connection.loan().map(|(loan, _)| loan);
            self.io.runner.check_hang(at_once, hit, loan, &mut self.actions);
        }
    }

    // Serving the caller.

    /// Takes all connections that listeners have passed to this slot.
    fn take_connections(&mut self) -> Result<(), NetError> {
        for _ in 0..MESSAGES_PER_TURN_MAX {
            if !self.take_connection()? {
                break;
            }
        }
        Ok(())
    }

    /// Takes one such connection. Returns whether there was one.
    fn take_connection(&mut self) -> Result<bool, NetError> {
        let Some(connection) = self.direct.take_connection() else {
            return Ok(false);
        };
        self.connection.on_connection(
            clock::now(),
            connection,
            &mut self.slot,
            &mut self.io,
            &mut self.actions,
        );
        self.perform()?;
        self.connect_caller()?;
        Ok(true)
    }

    /// Hands a newly arrived connection to the server as soon as the slot has one.
    fn connect_caller(&mut self) -> Result<(), NetError> {
        if self
            .connection
            .connect(clock::now(), &mut self.slot, &mut self.io, &mut self.actions)
        {
            // From now on, the connection shows whether the caller is alive. The opener is only the listener that
            // accepted it.
            self.io.listener.remember(self.opener.take());
            self.admission.on_caller_connected();
            self.record_client();
        }
        self.perform()
    }

    /// Checks on the loan, if there is one.
    fn turn_loan(&mut self, take_back: Option<TakeBack<'_>>) -> Result<(), NetError> {
        if self
            .connection
            .turn_loan(clock::now(), take_back, &mut self.slot, &mut self.io, &mut self.actions)
        {
            self.act(Slot::flush)?;
            if self.connection.served().is_some_and(ServedCaller::has_begun) {
                self.turn_caller()?;
            }
        }
        Ok(())
    }

    /// Passes messages between a served caller and the slot's state machine until neither has any left.
    fn turn_caller(&mut self) -> Result<(), NetError> {
        while let Some(served) = self.connection.served_mut() {
            let messages = served.turn(clock::now());
            let is_over = served.caller.is_over();
            let is_silent = messages.is_empty();
            for message in messages {
                self.act(|slot, now, out| slot.on_direct(now, Peer::SAME_THREAD, &message, out))?;
            }
            if let Some(served) = self.connection.release_if(|_| is_over) {
                self.io.release(served);
            } else if is_silent && !self.connection.served_mut().is_some_and(ServedCaller::begin_with_part) {
                break;
            }
        }
        Ok(())
    }

    /// Withdraws the offer unless a caller has arrived. While that caller waits for a free file descriptor, the slot
    /// declines other Hits.
    fn withdraw_offer(&mut self) -> Result<(), NetError> {
        if self.slot.has_offered() && self.renew_inbox()? {
            self.slot.withdraw_offer();
        }
        Ok(())
    }

    /// Takes the connections that listeners have passed, and replaces the socket. A listener that still uses the old
    /// one receives an error and asks for another slot. Returns false if a connection is waiting for a free file
    /// descriptor.
    fn renew_inbox(&mut self) -> Result<bool, NetError> {
        self.direct.close_inbox();
        self.take_connections()?;
        if self.direct.is_inbox_stuck() {
            return Ok(false);
        }
        self.direct.renew_inbox();
        self.slot.set_endpoints(self.direct.endpoints());
        Ok(true)
    }

    /// The process of the Hit's client. For a TCP client it is unknown, because the slot sees only the listener.
    fn client(&mut self) -> HitClient {
        if self.slot.hit().is_some_and(|hit| !hit.lease().origin.is_empty()) {
            return HitClient::default();
        }
        let is_socket_caller = self.slot.hit().is_some_and(|hit| hit.lease().is_socket_caller);
        match &self.connection {
            CallerConnection::Connecting((connection, _)) => client_of(connection.as_fd()),
            CallerConnection::Served(served) => client_of(served.caller.as_fd()),
            CallerConnection::Lent((loan, _)) => client_of(loan.lent.connection().as_fd()),
            // The opener is then the listener, not the caller.
            CallerConnection::None if is_socket_caller => HitClient::default(),
            CallerConnection::None => HitClient {
                pid: self.opener.as_ref().map_or(0, WatchedProcess::pid),
                ..HitClient::default()
            },
        }
    }

    fn record_client(&mut self) {
        let client = self.client();
        if let Some(hit) = self.slot.hit() {
            self.io.runner.record_client(hit, &client);
        }
    }

    // Handling messages.

    fn receive(&mut self) -> Result<(), NetError> {
        for _ in 0..MESSAGES_PER_TURN_MAX {
            let Some(message) = self.broker.link.recv()? else { break };
            match message {
                Message::Probe(probe) => self.on_probe(probe)?,
                Message::Disconnect(Disconnect::TooMany) => {
                    self.broker.make_room(clock::now(), &self.worker, self.slot.id())?;
                }
                Message::Open(open) => self.on_open(open)?,
                Message::Close(close) if self.admission.has_postponed() => self.on_early_close(close)?,
                message => {
                    self.end_loan_for(&message)?;
                    self.act(|slot, now, out| slot.on_message(now, message, out))?;
                }
            }
        }
        Ok(())
    }

    fn receive_direct(&mut self) -> Result<(), NetError> {
        for _ in 0..MESSAGES_PER_TURN_MAX {
            let Some((peer, message)) = self.direct.recv()? else {
                break;
            };
            self.end_loan_for(&message)?;
            self.act(|slot, now, out| slot.on_direct(now, peer, &message, out))?;
        }
        Ok(())
    }

    /// If another process ends the Hit or takes it over, the loan must end first.
    fn end_loan_for(&mut self, message: &Message) -> Result<(), NetError> {
        let why = match message {
            Message::Close(close) if !close.note.is_empty() => TakeBack::Because(&close.note),
            Message::Close(_) | Message::Attach(_) => TakeBack::WithoutNote,
            _ => return Ok(()),
        };
        if self.slot.open_hit(message.head().hit).is_some() {
            self.turn_loan(Some(why))?;
        }
        Ok(())
    }

    fn on_open(&mut self, open: Open) -> Result<(), NetError> {
        // OPENED announces the slot's own sockets, so the slot must listen before it answers OPEN.
        if self.direct.listen(&self.worker) {
            self.slot.set_endpoints(self.direct.endpoints());
        }
        if Admission::displaces_offer(&open) {
            self.withdraw_offer()?;
        }
        let key = open.hit;
        let mut resources = SlotResources::new(&self.worker, &self.connection, &mut self.io);
        let decision = self
            .admission
            .on_open(clock::now(), open, &mut self.slot, &mut resources, &mut self.actions);
        self.perform()?;
        if decision == LeaseDecision::AcceptedWithServer
            && let Some(hit) = self.slot.hit()
        {
            hit.on_handler_ready();
        }
        if self.slot.open_hit(key).is_some() {
            self.record_client();
        }
        Ok(())
    }

    /// Handles a client that gives up while the slot is connecting to the server.
    fn on_early_close(&mut self, close: Close) -> Result<(), NetError> {
        let mut resources = SlotResources::new(&self.worker, &self.connection, &mut self.io);
        self.admission
            .on_close(clock::now(), close, &mut self.slot, &mut resources, &mut self.actions);
        self.perform()
    }

    /// Answers a query about what the slot is doing.
    fn on_probe(&mut self, probe: Probe) -> Result<(), NetError> {
        self.check_hang(true);
        let now = clock::now();
        let mut state = self.slot.state(now, probe);
        self.io
            .runner
            .describe(now, self.connection.loan().map(|(loan, _)| loan), &mut state);
        if self.slot.serving().is_some() {
            let client = self.client();
            state.client_pid = client.pid;
            state.client_uid = client.uid.or_else(|| user_of(client.pid));
            if let Some(uid) = state.client_uid {
                state.user = user_name(uid);
            }
            if client.pid > 0 {
                state.program = program_name(client.pid);
            }
        }
        self.send(&Message::State(state))
    }

    // Waiting for events.

    /// How long to wait for an event. Rule A1: the loop turns at least every quarter of an interval.
    fn longest_wait(&mut self, now: Moment) -> Duration {
        let deadlines = [
            self.io.runner.next_deadline(self.slot.hit().map(|hit| &*hit)),
            self.slot.next_deadline(),
            self.connection.served().and_then(ServedCaller::next_deadline),
            self.connection.loan().and_then(|(loan, _)| loan.next_deadline()),
            self.io.leaving.next_deadline(now),
            self.io.listener.next_deadline(),
        ];
        let longest = self.worker.fixed.timing.interval / 4;
        let next = deadlines.into_iter().flatten().min();
        next.map_or(longest, |at| at.since(now).min(longest))
    }

    /// Waits for the next event, and receives what has arrived.
    fn wait(&mut self) -> Result<Woken, NetError> {
        let pumping = self.start_pump();
        let now = clock::now();
        let timeout = self.longest_wait(now);
        let (poll, sources) = self.register(now, pumping.is_some());
        let ready = poll.wait(Some(timeout))?;
        self.note_input(&ready, sources.caller);
        self.end_pump(pumping, ready.is_empty());
        self.dispatch(&ready, &sources)
    }

    /// Registers every event that can end the wait. The caller's and server's connections are left out while the pump
    /// holds them.
    fn register(&mut self, now: Moment, is_pumped: bool) -> (Poll<'_>, Sources) {
        let room = self.slot.hit().map_or(0, |hit| hit.output_room());
        let waits_for_room = self.io.listener.take_no_room();
        let is_inbox_stuck = self.connection.is_none() && self.direct.is_inbox_stuck();
        let mut poll = Poll::new();
        if waits_for_room {
            self.io.listener.wait_for_room(&mut poll);
        }
        let broker = self.broker.link.watch(&mut poll, true);
        let router = self.direct.router().map(|router| poll.socket(router, Interest::READ));
        let (mut inbox, mut caller) = (None, None);
        match &self.connection {
            CallerConnection::None => {
                let interest = Interest::READ.when(!is_inbox_stuck);
                inbox = self.direct.inbox().map(|inbox| poll.fd(inbox, interest));
            }
            CallerConnection::Served(served) if !is_pumped && !served.caller.has_left() => {
                caller = Some(poll.connection(&served.caller, served.interest()));
            }
            CallerConnection::Lent((loan, _)) => loan.wait_for(&mut poll),
            CallerConnection::Connecting(_) | CallerConnection::Served(_) => {}
        }
        self.io.leaving.wait_for(now, &mut poll);
        let waker = poll.fd(&self.waker, Interest::READ);
        let opener = self.opener.as_ref().map(|opener| poll.fd(opener, Interest::READ));
        if !is_pumped {
            self.io.runner.wait_for(room, &mut poll);
        }
        let sources = Sources {
            broker,
            router,
            inbox,
            caller,
            waker,
            opener,
            is_inbox_stuck,
            waits_for_room,
        };
        (poll, sources)
    }

    /// Records which of the caller's and the server's sockets have input, so that the next turn can skip reading the
    /// other. After a timeout, or without a served caller, the turn reads both.
    fn note_input(&mut self, ready: &Ready, caller: Option<Key>) {
        let (mut from_caller, mut from_server) = (None, None);
        if let Some(caller) = caller
            && !ready.is_empty()
        {
            let has_caller_input = ready.readable(caller) || ready.failed(caller);
            let is_only_caller = has_caller_input && ready.count() == 1;
            from_caller = Some(has_caller_input);
            // Any other event may have come from the server. An unnecessary read is harmless.
            from_server = Some(!is_only_caller);
        }
        if let Some(served) = self.connection.served_mut() {
            served.caller.on_polled(from_caller);
        }
        if let Some(server) = self.io.runner.server() {
            server.on_polled(from_server);
        }
    }

    /// Handles the events that ended the wait. Handler and loan events only need the next turn.
    fn dispatch(&mut self, ready: &Ready, sources: &Sources) -> Result<Woken, NetError> {
        let is_ready = |key: Option<Key>| key.is_some_and(|key| ready.readable(key));
        if ready.readable(sources.waker) {
            self.waker.drain();
        }
        if ready.is_empty() && self.slot.serving().is_some() && self.broker.link.check_disconnected() {
            // Rule A4: clients cannot reach the slot, so their silence does not count.
            self.slot.on_no_route(clock::now());
        }
        if self.broker.link.has_connected(ready, sources.broker) {
            self.slot.register_again(clock::now());
        }
        if let (Some(served), Some(key)) = (self.connection.served_mut(), sources.caller) {
            if ready.readable(key) {
                served.begin();
            }
            if ready.failed(key) {
                served.on_hangup(clock::now());
            }
        }
        if is_ready(sources.opener) {
            self.opener = None;
            self.on_opener_ended()?;
            self.perform()?;
        }
        if ready.readable(sources.broker) {
            self.receive()?;
        }
        if is_ready(sources.router) {
            self.receive_direct()?;
        }
        if sources.is_inbox_stuck || is_ready(sources.inbox) {
            self.take_connection()?;
            let is_only_event = ready.count() == 1 && !sources.is_inbox_stuck && !sources.waits_for_room;
            if is_only_event && self.connection.loan().is_some() {
                return Ok(Woken::OnlyToLend);
            }
        }
        Ok(Woken::ForTurn)
    }

    /// Lets the pump forward the bytes while this thread waits, if the caller and the server are busy.
    fn start_pump(&mut self) -> Option<Pumping> {
        let caller = self.connection.served()?.busy_stream()?;
        let server = self.io.runner.quiet_stream()?;
        if !self.slot.hit()?.is_quiet() {
            return None;
        }
        pump::start([caller, server], &self.waker)
    }

    /// Takes the connections back from the pump after the wait.
    fn end_pump(&mut self, pumping: Option<Pumping>, has_timed_out: bool) {
        let moved = pumping.map(Pumping::end);
        let Some(served) = self.connection.served_mut() else {
            return;
        };
        let Some(moved) = moved else {
            return served.on_waited(!has_timed_out);
        };
        served.on_waited(moved.at.is_some() && moved.unsent.iter().all(Bytes::is_empty));
        if let (Some(at), [to_server, to_caller]) = (moved.at, moved.unsent) {
            served.caller.on_pumped(at, to_caller);
            if let Some(server) = self.io.runner.server() {
                server.on_pumped((moved.bytes[1] > 0).then_some(at), to_server);
            }
            if let Some(hit) = self.slot.hit() {
                let [bytes_in, bytes_out] = moved.bytes;
                hit.on_pumped(bytes_in, bytes_out);
            }
        }
    }
}
