//! A slot's event loop. It waits for messages, callers and the handler, and does the I/O that its [`SlotLoop`] asks
//! for.

use std::os::fd::AsFd as _;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tracing::{Level, debug};
use zhit_core::protocol::limits::MESSAGES_PER_TURN_MAX;
use zhit_core::protocol::message::{Disconnect, Probe, ProcessIdentity, Register};
use zhit_core::protocol::{Message, Moment, Peer};
use zhit_core::slot::connection::CallerConnection;
use zhit_core::slot::turn::{SlotLoop, Task, Work};
use zhit_core::slot::{Action, Hit, Slot};
use zhit_core::state::Step;

use super::broker_link::BrokerLink;
use super::caller_io::{CallerIo, client_of};
use super::direct::DirectSockets;
use super::leaving::LeavingClients;
use super::listener_link::ListenerLink;
use super::runner::HandlerRunner;
use super::served::ServedCaller;
use super::steps;
use crate::net::{Interest, Key, NetError, Poll, Ready, Sent};
use crate::os::{Waker, WatchedProcess, clock, has_ended, is_here, program_name, user_name, user_of};
use crate::sockets::pump::{self, Pumping};
use crate::worker::journal::{HitClient, Journal};
use crate::worker::shared::{ShutdownOrder, WorkerShared};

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

/// Owns a slot's state machines, and the sockets and the handler on which it performs their actions.
pub(in crate::worker) struct SlotThread {
    slot: Slot,
    slot_loop: SlotLoop<CallerIo>,
    io: CallerIo,
    broker: BrokerLink,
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
        let runner = HandlerRunner::new(Arc::clone(&worker), me.slot);
        let listener = ListenerLink::beside(&socket);
        Ok(Self {
            broker: BrokerLink::connect(&worker)?,
            io: CallerIo {
                runner,
                listener,
                leaving: LeavingClients::new(worker.fixed.spelling),
                direct: DirectSockets::new(me.slot, socket, worker.presence.member().incarnation.0),
                worker,
            },
            slot: Slot::new(me, timing.interval, timing.liveness),
            slot_loop: SlotLoop::default(),
            opener: None,
            waker,
            membership: Membership::Counted { _ticket: ticket },
        })
    }

    /// Runs until the slot has deregistered and its callers have read their last replies.
    ///
    /// [`Self::wait`] receives the messages, and the following turn does all the work that results from them.
    pub(in crate::worker) fn run(mut self) -> Result<(), NetError> {
        loop {
            self.slot_loop.queue_turn();
            self.work()?;
            let now = self.slot_loop.turn_began_at();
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

    /// Runs the queued stages, and all that they cause.
    fn work(&mut self) -> Result<(), NetError> {
        while !self.slot_loop.is_idle() {
            match self.slot_loop.step(&mut self.slot, &mut self.io) {
                Some(Work::Action(action)) => self.perform(action)?,
                Some(Work::Task(task)) => self.do_task(task)?,
                None => {}
            }
        }
        Ok(())
    }

    fn do_task(&mut self, task: Task) -> Result<(), NetError> {
        let began_at = self.slot_loop.turn_began_at();
        match task {
            Task::BeginTurn => {
                self.io.runner.file.record_turn(began_at);
                if self.broker.turn(began_at, &self.io.worker)? {
                    self.slot.register_again(began_at);
                }
            }
            Task::Listen => {
                if self.io.direct.listen(&self.io.worker) {
                    self.slot.set_endpoints(self.io.direct.endpoints());
                }
            }
            Task::RecordClient => self.record_client(),
            Task::AdoptCaller => {
                self.io.listener.remember(self.opener.take());
                self.record_client();
            }
            Task::BeginRequest => {
                if !self.slot_loop.connection.served_mut().is_none_or(ServedCaller::begin) {
                    self.slot_loop.on_request_missed();
                }
            }
            Task::TurnHandler => {
                if let Some(hit) = self.slot.hit()
                    && let Some(output_bytes) = self.io.runner.turn(hit, &mut self.slot_loop.actions)
                {
                    self.slot_loop.on_handler_moved(output_bytes);
                }
            }
            Task::ReportReadiness => self.report_readiness(clock::now()),
            Task::TurnPrograms => {
                self.io.runner.turn_unused_programs();
                self.report_readiness(began_at);
                let reuses_programs = self.io.runner.reuses_programs();
                self.slot_loop
                    .admission
                    .follow_program(began_at, &mut self.slot, reuses_programs);
            }
            Task::CheckHang => self.check_hang(false),
            Task::AbandonHandler => self.io.runner.abandon(),
            Task::ReportQuiet(is_quiet) => self.io.worker.host_drain.set_quiet(self.slot.id(), is_quiet),
            Task::TellListener => {
                let has_room = !self.io.leaving.is_full();
                self.io
                    .listener
                    .turn(began_at, &mut self.slot, &mut self.slot_loop.admission, has_room);
            }
        }
        Ok(())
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
            Membership::Counted { .. } => now + self.io.worker.reloadable().grace,
            Membership::LeftUntil(until) => until,
        };
        self.membership = Membership::LeftUntil(until);
        self.io.leaving.is_empty() || now >= until || self.io.worker.has_order(ShutdownOrder::Abandon)
    }

    // Performing actions.

    fn perform(&mut self, action: Action) -> Result<(), NetError> {
        match action {
            Action::Send(message) => self.send(&message)?,
            Action::SendDirect(peer, message) => self.send_direct(peer, message)?,
            Action::SendToProcess(process, message) => _ = self.io.listener.tell(process.pid, &message),
            Action::Record(step) => self.record(step),
            Action::Start { seq, timeout } => {
                if let Some(hit) = self.slot.hit() {
                    self.io.runner.start(hit, seq, timeout);
                }
            }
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
                if let Some(loan) = self.slot_loop.connection.take_loan() {
                    self.io.drop_loan(loan);
                }
                self.io.runner.retire();
            }
            Action::Watch(process) => self.watch(process),
            Action::TurnAway => unreachable!("the loop turns a connection away itself"),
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
            if let Some(served) = self.slot_loop.connection.served_mut() {
                served.on_message(clock::now(), message);
            }
        } else if !self.io.direct.send(peer, &message)?
            && let Some(hit) = self.slot.hit()
        {
            hit.on_direct_disconnected(peer);
            self.slot.flush(clock::now(), &mut self.slot_loop.actions);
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
        match (self.io.runner.record(step), self.slot_loop.connection.served_mut()) {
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
            self.io
                .runner
                .file
                .set_names(&hit.lease().caller.label, hit.lease().caller.trace);
        }
    }

    /// Watches the process that opened the Hit, to notice immediately when it exits. This is impossible for processes
    /// on other hosts or in other containers, where only the client's silence ends the Hit.
    fn watch(&mut self, process: ProcessIdentity) {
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
            self.slot_loop.on_opener_ended();
        }
    }

    fn check_hang(&mut self, at_once: bool) {
        if let Some(hit) = self.slot.hit() {
            let loan = self.slot_loop.connection.loan().map(|(loan, _)| loan);
            self.io
                .runner
                .check_hang(at_once, hit, loan, &mut self.slot_loop.actions);
        }
    }

    /// The process of the Hit's client. For a TCP client it is unknown, because the slot sees only the listener.
    fn client(&mut self) -> HitClient {
        if self.slot.hit().is_some_and(|hit| !hit.lease().caller.origin.is_empty()) {
            return HitClient::default();
        }
        let is_socket_caller = self.slot.hit().is_some_and(|hit| hit.lease().terms.is_socket_caller);
        match &self.slot_loop.connection {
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
                    self.broker.make_room(clock::now(), &self.io.worker, self.slot.id())?;
                }
                message => {
                    self.slot_loop.on_message(None, message);
                    self.work()?;
                }
            }
        }
        Ok(())
    }

    fn receive_direct(&mut self) -> Result<(), NetError> {
        for _ in 0..MESSAGES_PER_TURN_MAX {
            let Some((peer, message)) = self.io.direct.recv()? else {
                break;
            };
            self.slot_loop.on_message(Some(peer), message);
            self.work()?;
        }
        Ok(())
    }

    /// Answers a query about what the slot is doing.
    fn on_probe(&mut self, probe: Probe) -> Result<(), NetError> {
        self.check_hang(true);
        let now = clock::now();
        let mut state = self.slot.state(now, probe);
        self.io
            .runner
            .describe(now, self.slot_loop.connection.loan().map(|(loan, _)| loan), &mut state);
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
            self.slot_loop.connection.served().and_then(ServedCaller::next_deadline),
            self.slot_loop
                .connection
                .loan()
                .and_then(|(loan, _)| loan.next_deadline()),
            self.io.leaving.next_deadline(now),
            self.io.listener.next_deadline(),
        ];
        let longest = self.io.worker.fixed.timing.interval / 4;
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
        let is_inbox_stuck = self.slot_loop.connection.is_none() && self.io.direct.is_inbox_stuck();
        let mut poll = Poll::new();
        if waits_for_room {
            self.io.listener.wait_for_room(&mut poll);
        }
        let broker = self.broker.link.watch(&mut poll, true);
        let router = self
            .io
            .direct
            .router()
            .map(|router| poll.socket(router, Interest::READ));
        let (mut inbox, mut caller) = (None, None);
        match &self.slot_loop.connection {
            CallerConnection::None => {
                let interest = Interest::READ.when(!is_inbox_stuck);
                inbox = self.io.direct.inbox().map(|inbox| poll.fd(inbox, interest));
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
        if let Some(served) = self.slot_loop.connection.served_mut() {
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
        if let (Some(served), Some(key)) = (self.slot_loop.connection.served_mut(), sources.caller) {
            if ready.readable(key) {
                served.begin();
            }
            if ready.failed(key) {
                served.on_hangup(clock::now());
            }
        }
        if is_ready(sources.opener) {
            self.opener = None;
            self.slot_loop.on_opener_ended();
            self.work()?;
        }
        if ready.readable(sources.broker) {
            self.receive()?;
        }
        if is_ready(sources.router) {
            self.receive_direct()?;
        }
        if sources.is_inbox_stuck || is_ready(sources.inbox) {
            self.slot_loop.on_inbox_ready();
            self.work()?;
            let is_only_event = ready.count() == 1 && !sources.is_inbox_stuck && !sources.waits_for_room;
            if is_only_event && self.slot_loop.connection.loan().is_some() {
                return Ok(Woken::OnlyToLend);
            }
        }
        Ok(Woken::ForTurn)
    }

    /// Lets the pump forward the bytes while this thread waits, if the caller and the server are busy.
    fn start_pump(&mut self) -> Option<Pumping> {
        let caller = self.slot_loop.connection.served()?.busy_stream()?;
        let server = self.io.runner.quiet_stream()?;
        if !self.slot.hit()?.is_quiet() {
            return None;
        }
        pump::start([caller, server], &self.waker)
    }

    /// Takes the connections back from the pump after the wait.
    fn end_pump(&mut self, pumping: Option<Pumping>, has_timed_out: bool) {
        let moved = pumping.map(Pumping::end);
        let Some(served) = self.slot_loop.connection.served_mut() else {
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
