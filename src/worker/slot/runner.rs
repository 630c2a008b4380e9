//! Runs the handlers of a slot: starts them, moves bytes between them and the Hit, and checks whether they hang.

use std::os::fd::OwnedFd;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tracing::warn;
use zhit_core::protocol::message::{Channel, State, WorkState};
use zhit_core::protocol::{Moment, SlotId, SocketFraming, Status};
use zhit_core::slot::{Action, End, Hit, Next};
use zhit_core::state::Step;

use super::spares::{self, Spares};
use crate::layout::Handler;
use crate::net::{Interest, Poll};
use crate::os::fault::Point;
use crate::os::{clock, fault};
use crate::runtime::state::SlotFile;
use crate::sockets::Stream;
use crate::sockets::handover::Handover;
use crate::worker::handler::{RequestContext, RunningHandler, TurnResult};
use crate::worker::journal::records::Tape;
use crate::worker::journal::requests::Requests;
use crate::worker::scratch::Scratch;
use crate::worker::server::Connecting;
use crate::worker::server::lend::{Loan, Returned, Terms};
use crate::worker::shared::{Order, Worker};
use crate::worker::stall::Stall;
use crate::worker::{WorkerOptions, handler};

/// Time from SIGTERM to SIGKILL for a handler that is still running when the worker's grace is over.
const LAST_GRACE: Duration = Duration::from_millis(500);

/// Whether the next Hit has what it needs to begin.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::worker) enum Reserved {
    Yes,
    /// The connection to the server does not stand yet.
    Later,
    /// No server works.
    No,
}

/// Pause between two attempts to kill the remaining processes of a handler.
const KILL_AGAIN_AFTER: Duration = Duration::from_millis(250);

/// The handler of a slot, with its environment.
pub(in crate::worker) struct Runner {
    worker: Arc<Worker>,
    slot: SlotId,
    /// This slot's part of the worker's state file.
    pub(in crate::worker) file: SlotFile,
    /// The options for the current Hit, or the last one.
    options: Arc<WorkerOptions>,
    /// The handler of the current Hit. Between two requests there is one only if it serves the whole Hit.
    handler: Option<Box<dyn RunningHandler>>,
    /// A connection to the server for the next Hit.
    connecting: Option<Connecting>,
    /// Ended handlers of the current Hit that have left processes which cannot be killed.
    remains: Vec<Box<dyn RunningHandler>>,
    /// When to try again to kill these processes.
    kill_remains_at: Moment,
    /// Results of the handler that the Hit has not got yet.
    done: TurnResult,
    spares: Spares,
    scratch: Option<Arc<Scratch>>,
    /// When to check next whether the handler hangs.
    check_at: Moment,
    /// Notices when the handler reports no more progress.
    stall: Stall,
    /// The last request of a lent connection at the last check.
    lent_request: Option<u64>,
    /// When the grace of the exiting worker was over.
    abandoned_at: Option<Moment>,
    /// Counts and logs the requests.
    pub(in crate::worker) requests: Requests,
    /// Records the Hit (`--record`).
    tape: Option<Tape>,
}

impl Runner {
    pub(in crate::worker) fn new(worker: Arc<Worker>, slot: SlotId) -> Self {
        let patience = worker.options.timing.patience;
        Self {
            slot,
            file: worker.presence.file().slot(slot.number),
            options: worker.latest_options(),
            requests: Requests::new(Arc::clone(&worker), slot),
            tape: worker.recorder.clone().map(|recorder| Tape::new(recorder, slot)),
            worker,
            handler: None,
            connecting: None,
            remains: Vec::new(),
            kill_remains_at: Moment::ZERO,
            done: TurnResult::default(),
            spares: Spares::default(),
            scratch: None,
            check_at: Moment::ZERO,
            stall: Stall::new(Moment::ZERO, patience),
            lent_request: None,
            abandoned_at: None,
        }
    }

    /// Writes a step into the worker's state file before it is taken.
    pub(in crate::worker) fn record(&mut self, step: Step) {
        if let Step::Ended(_) = step {
            self.file.record_end(clock::now());
        }
        self.file.write(step);
        match step {
            Step::Leased { .. } => {
                fault::at(Point::Leased);
                if self.handler.is_none() {
                    self.options = self.worker.latest_options();
                }
            }
            Step::Started(_) => fault::at(Point::Started),
            Step::Answered(_) => fault::at(Point::Answered),
            Step::Attached(_) => {}
            // A Hit without a request has not used the connection that was reserved for it.
            Step::Ended(_) => {
                (self.scratch, self.handler) = (None, None);
                self.tape.iter_mut().for_each(Tape::close);
            }
        }
    }

    pub(in crate::worker) fn start(&mut self, hit: &mut Hit, seq: u64, timeout: Option<Duration>) {
        let (worker, options, slot, key) = (&self.worker, &self.options, self.slot, hit.key());
        let new_scratch = || Arc::new(Scratch::new(worker.presence.scratch(), slot, "", &key));
        let context = RequestContext {
            hit: Some(key),
            seq,
            timeout: timeout.into_iter().chain(options.timeout_max).min(),
            group_record: Some(self.file.group()),
            ..worker.request_context(slot, self.scratch.get_or_insert_with(new_scratch), options.grace)
        };
        let new_handler = || self.spares.start(options, worker, &context);
        let handler = self.handler.take().map_or_else(new_handler, Ok);
        let mut handler = handler.unwrap_or_else(handler::not_started);
        let began_at = hit.running().map_or_else(clock::now, |(_, began_at, _)| began_at);
        handler.begin(&context, began_at);
        self.requests.on_start(hit);
        self.handler = Some(handler);
        // Give the handler its request at once, so that it works while this thread does the rest.
        self.feed(hit, 0);
    }

    /// Gets a connection to the server, if the next Hit needs one. Call this again if the answer is [`Reserved::Later`]. `client`: the
    /// framing of the client, if its connection is here.
    pub(in crate::worker) fn reserve(&mut self) -> Reserved {
        if self.connecting.is_none() {
            self.options = self.worker.latest_options();
            if !matches!(self.options.handler, Handler::Server(_)) {
                return Reserved::Yes;
            }
            self.connecting = self.worker.servers.connect();
        }
        let Some(connecting) = self.connecting.take() else {
            return Reserved::No;
        };
        match connecting.is_established(clock::now()) {
            Some(true) => {
                let grace = self.options.grace;
                self.handler = Some(spares::use_connection(connecting, &self.worker, self.slot, grace));
                Reserved::Yes
            }
            Some(false) => {
                self.connecting = Some(connecting);
                Reserved::Later
            }
            None => Reserved::No,
        }
    }

    /// Lends the client's connection to the server; with `raw`, to the handler, for an exchange. Returns the connection if the Hit's
    /// requests must pass the state machine.
    pub(in crate::worker) fn lend(&mut self, hit: &Hit, client: OwnedFd, handover: &Handover) -> Result<(), OwnedFd> {
        // Rule O2: from now on, bytes of the connection are read. Until its first request starts here, or a loan ends, the slot does not
        // know which requests run. With `raw`, there is only one.
        let framing = handover.framing;
        self.file
            .write(Step::Started(if framing == SocketFraming::Raw { 1 } else { u64::MAX }));
        // A recorder needs all bytes. If the server speaks first, the Hit itself starts the request.
        let starts_itself = framing == SocketFraming::Raw && hit.lease().server_speaks_first;
        let Some(handler) = self.handler.as_mut().filter(|_| self.tape.is_none() && !starts_itself) else {
            return Err(client);
        };
        let terms = Terms {
            slot: self.slot,
            framing,
            timeout: hit.timeout().into_iter().chain(self.options.timeout_max).min(),
            idle_max: handover.idle_max,
        };
        handler.lend(clock::now(), client, terms)
    }

    /// The client's connection, if the server has returned it. `at_once`: the server must return it now.
    pub(in crate::worker) fn take_returned(&mut self, hit: &Hit, at_once: bool) -> Option<Returned> {
        let returned = self.done.returned.take();
        let mut returned = returned.or_else(|| self.handler.as_mut().filter(|_| at_once)?.recall())?;
        self.requests
            .on_answered(clock::now(), hit, std::mem::take(&mut returned.answered));
        Some(returned)
    }

    /// If no server has got anything of the Hit, and none of this worker can serve it now, calls `pass` with all that the
    /// client has sent. Returns whether `pass` has found another place for the client. Then this Hit ends.
    pub(in crate::worker) fn give_back(&mut self, pass: &mut dyn FnMut(&[u8]) -> bool) -> bool {
        let handler = self.handler.as_mut().filter(|_| self.done.end.is_none());
        handler.is_some_and(|handler| handler.give_back(pass))
    }

    /// The client's connection, while it is lent.
    pub(in crate::worker) fn lent_client(&self) -> Option<&OwnedFd> {
        self.handler.as_ref()?.lent_client()
    }

    /// The connection to the server, if the relay may forward its bytes. A recorder needs all bytes.
    pub(in crate::worker) fn quiet_stream(&self) -> Option<&Stream> {
        self.handler.as_ref().filter(|_| self.tape.is_none())?.quiet_stream()
    }

    /// The relay has forwarded bytes until now. It could not send these to the server.
    pub(in crate::worker) fn on_relayed(&mut self, output_at: Option<Moment>, unsent: Bytes) {
        if let Some(handler) = &mut self.handler {
            handler.on_relayed(output_at, unsent);
        }
    }

    /// Gives up the connection for the next Hit, because the slot does not accept it.
    pub(in crate::worker) fn cancel_reservation(&mut self) {
        self.connecting = None;
    }

    /// Whether a handler waits for the Hit's first request.
    pub(in crate::worker) fn has_handler(&self) -> bool {
        self.handler.is_some()
    }

    /// Ends the running request.
    pub(in crate::worker) fn stop(&mut self) {
        if let Some(handler) = self.handler.as_mut().filter(|_| self.done.end.is_none()) {
            handler.stop(clock::now(), Status::Cancelled, self.options.grace);
        }
    }

    /// Lets the handler exit, because its Hit is over and no request runs.
    pub(in crate::worker) fn retire(&mut self) {
        if let Some(handler) = &mut self.handler {
            let now = clock::now();
            self.file.record_end(now);
            handler.retire(now);
        }
    }

    /// Ends the handler because the worker's grace is over. The handler does not get another grace.
    pub(in crate::worker) fn abandon(&mut self) {
        let now = clock::now();
        let kill_at = *self.abandoned_at.get_or_insert(now) + LAST_GRACE;
        let is_kill = self.worker.has_order(Order::Kill);
        let grace = if is_kill { Duration::ZERO } else { kill_at.since(now) };
        self.spares.clear();
        if let Some(handler) = &mut self.handler {
            handler.stop(now, Status::Cancelled, grace);
        }
    }

    /// Moves bytes between the Hit and its handler. Returns the size of the handler's output; `None` if nothing could
    /// be moved.
    pub(in crate::worker) fn turn(&mut self, hit: &mut Hit, out: &mut Vec<Action>) -> Option<usize> {
        self.kill_remains(hit);
        if !self.feed(hit, hit.output_room()) {
            return None;
        }
        let mut size = 0;
        for (channel, bytes) in self.done.output.drain(..) {
            size += bytes.len();
            if channel == Channel::Stderr {
                self.requests.on_stderr(&bytes);
            }
            if let Some(tape) = &mut self.tape {
                tape.on_reply(channel, &bytes);
            }
            hit.on_output(channel, bytes);
        }
        if let Some(end) = self.done.end.take() {
            self.end(hit, end, out);
        }
        Some(size)
    }

    /// Gives input to the handler and lets it work, with room for this many bytes of output. Returns whether anything
    /// has happened.
    fn feed(&mut self, hit: &mut Hit, room: usize) -> bool {
        let mut moved = false;
        if let Some(handler) = self.handler.as_mut().filter(|_| self.done.end.is_none()) {
            while handler.wants_input()
                && let Some(piece) = hit.next_input()
            {
                if let Some(tape) = &mut self.tape {
                    tape.on_request(&piece.bytes, piece.end.is_some());
                }
                handler.feed(piece.bytes, piece.end.is_some());
                moved = true;
            }
            handler.turn(clock::now(), room, &mut self.done);
            self.file.set_late(handler.late().map_or(0, |(count, _)| count));
            if self.done.answered.requests > 0 {
                let answered = std::mem::take(&mut self.done.answered);
                self.requests.on_answered(clock::now(), hit, answered);
            }
        }
        let taken = std::mem::take(&mut self.done.taken);
        hit.on_taken(taken);
        moved || taken > 0 || !self.done.output.is_empty() || self.done.end.is_some()
    }

    /// Reports to the Hit that its handler has ended the request, or itself.
    fn end(&mut self, hit: &mut Hit, end: End, out: &mut Vec<Action>) {
        let now = clock::now();
        self.stall = Stall::new(now, self.worker.options.timing.patience);
        self.file.set_hung(false);
        self.requests.on_end(now, hit, &end);
        if let Some(tape) = &mut self.tape {
            tape.on_end(hit, &end, self.file.served().as_ref());
        }
        if end.next != Next::Same
            && let Some(mut ended) = self.handler.take()
            && let Some(remains) = ended.remains()
        {
            warn!(
                slot = %self.slot,
                "cannot kill processes that a handler has started: {remains}; the slot stays busy until they have ended. If they run as \
                 another user, start the worker with control groups of its own (systemd: Delegate=yes)"
            );
            self.remains.push(ended);
            self.kill_remains_at = now + KILL_AGAIN_AFTER;
            hit.set_remains(true);
        }
        if let Next::Nothing(why) = &end.next
            && end.reply.is_none()
            && !hit.is_over()
        {
            warn!(slot = %self.slot, hit = %hit.key().id(), "the Hit has ended: {why}");
        }
        hit.on_end(now, end, out);
    }

    /// Tries again to kill the processes of ended handlers, if that is due. When they have ended, the Hit can end, too. An
    /// exiting worker does not wait for them.
    fn kill_remains(&mut self, hit: &mut Hit) {
        let now = clock::now();
        if self.remains.is_empty() || now < self.kill_remains_at {
            return;
        }
        self.kill_remains_at = now + KILL_AGAIN_AFTER;
        let is_exiting = self.worker.has_order(Order::Abandon);
        self.remains
            .retain_mut(|ended| !is_exiting && ended.remains().is_some());
        hit.set_remains(!self.remains.is_empty());
    }

    /// Checks twice an interval whether the handler hangs.
    pub(in crate::worker) fn check_handler_if_due(&mut self, hit: &mut Hit, out: &mut Vec<Action>) {
        if self.check_at <= clock::now() {
            self.check_handler(hit, out);
        }
    }

    /// Asks the kernel whether the handler is stopped, and checks its progress. The pipes do not show this.
    pub(in crate::worker) fn check_handler(&mut self, hit: &mut Hit, out: &mut Vec<Action>) {
        let runs = |handler: &dyn RunningHandler| hit.is_running() || handler.loan().is_some();
        let Some(running) = self.handler.as_deref().filter(|handler| runs(*handler)) else {
            return;
        };
        let now = clock::now();
        self.check_at = now + self.worker.options.timing.interval / 2;
        let progress = running.progress();
        // Rule A2: a handler that waits for the client does not hang. It may need more input, or room for its output.
        let is_waiting = hit.output_room() == 0 || (running.wants_input() && !hit.has_input());
        let state = running.state();
        let lent_request = running.loan().map(Loan::request);
        let is_new = std::mem::replace(&mut self.lent_request, lent_request) != lent_request;
        let is_waiting = is_waiting || is_new || state == WorkState::Held;
        let state = self.stall.update(now, state, progress, is_waiting);
        hit.on_handler_state(state, progress, out);
        // The broker reads this from the state file, and reports it.
        let is_hung = matches!(state, WorkState::Stopped | WorkState::Stalled);
        self.file.set_hung(is_hung);
    }

    /// Starts a missing warm co-process; at most one in each turn.
    pub(in crate::worker) fn keep_warm(&mut self) {
        self.spares.keep_warm(&self.worker, self.slot);
    }

    /// Process id of the handler.
    pub(in crate::worker) fn pid(&self) -> Option<u32> {
        self.handler.as_ref()?.pid()
    }

    /// Corrects the state of the slot if its server knows more: it still runs a request whose deadline has passed, or has got
    /// requests over a lent connection.
    pub(in crate::worker) fn describe(&self, now: Moment, state: &mut State) {
        let Some(handler) = &self.handler else { return };
        if let (Some((_, since)), Some(served)) = (handler.late(), self.file.served()) {
            state.seq = served.request;
            state.elapsed_ms = now.since(since).as_millis() as u64;
            if state.state == WorkState::Idle {
                state.state = WorkState::Running;
            }
            state.idle_ms = None;
        }
        if let Some(loan) = handler.loan() {
            loan.describe(now, handler.state(), state);
        }
    }

    /// The process that serves this slot or will serve its next Hit, and the thread there; 0: unknown.
    pub(in crate::worker) fn process_and_thread(&self) -> (u32, u32) {
        let thread = self.handler.as_ref().and_then(|handler| handler.thread_of(self.slot));
        let pid = || self.pid().or_else(|| self.worker.servers.pid()).unwrap_or(0);
        thread.unwrap_or_else(|| (pid(), 0))
    }

    /// Adds the handler's events to `poll`. `room`: for how many bytes of output there is room.
    pub(in crate::worker) fn wait_for<'a>(&'a self, room: usize, poll: &mut Poll<'a>) {
        if let Some(handler) = &self.handler {
            handler.wait_for(room, poll);
        }
        if let Some(connecting) = &self.connecting {
            poll.fd(connecting, Interest::WRITE);
        }
    }

    /// When the handler's next turn is due, or the next check of the warm co-processes, which waits while a request
    /// runs. `hit`: the current Hit.
    pub(in crate::worker) fn next_deadline(&self, hit: Option<&Hit>) -> Option<Moment> {
        let handler = self.handler.as_ref();
        let is_due = hit.is_some_and(Hit::has_input) && handler.is_some_and(|handler| handler.wants_input());
        let is_running = hit.is_some_and(Hit::is_running);
        let deadlines = [
            is_due.then_some(Moment::ZERO),
            handler.and_then(|handler| handler.next_deadline()),
            self.connecting.as_ref().map(Connecting::give_up_at),
            self.spares.next_deadline().filter(|_| !is_running),
        ];
        deadlines.into_iter().flatten().min()
    }
}
