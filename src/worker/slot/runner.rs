//! Runs the handlers of a slot: starts them, moves bytes between them and the Hit, and keeps the Hit's journal.

use std::os::fd::OwnedFd;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use humantime::format_duration;
use tracing::warn;
use zhit_core::protocol::limits::LAST_GRACE;
use zhit_core::protocol::message::{Readiness, State, WorkState};
use zhit_core::protocol::time::earliest;
use zhit_core::protocol::{Moment, SlotId, SocketFraming, Status};
use zhit_core::slot::connection::Reserved;
use zhit_core::slot::{Action, End, Hit, NextHandler};
use zhit_core::state::Step;

use super::factory::{HandlerFactory, Provided};
use super::hang_check::HangCheck;
use super::hit_handler::{FinishedHandler, HitHandler, WaitingRequest};
use super::remains::Remains;
use crate::layout::{Handler, Recording};
use crate::net::{Interest, Poll};
use crate::os::fault::Point;
use crate::os::flood::may_log_line;
use crate::os::{clock, fault};
use crate::runtime::state::SlotFile;
use crate::sockets::Stream;
use crate::worker::generation::Generation;
use crate::worker::handler::{Remark, RequestContext, RunningHandler, TurnResult};
use crate::worker::journal::{HitClient, Journal};
use crate::worker::scratch::Scratch;
use crate::worker::server::loan::Terms;
use crate::worker::server::{Loan, ServerConnection};
use crate::worker::shared::{ShutdownOrder, WorkerShared};

/// While more requests are queued for a co-process, the slot collects replies for this long and sends them together.
/// One message per reply would wake three more threads, which costs more than a small query.
const BATCH_SPAN: Duration = Duration::from_millis(1);

/// The handler of a slot, with its environment.
pub(super) struct HandlerRunner {
    worker: Arc<WorkerShared>,
    slot: SlotId,
    /// This slot's part of the worker's state file.
    pub(super) file: SlotFile,
    /// The options for the current Hit, or the last one.
    options: Arc<Generation>,
    /// Whether `options` were just chosen for a lease. OPENED describes them, so a reload must not replace them.
    are_options_reserved: bool,
    handler: HitHandler,
    /// Handler results that have not been passed to the Hit yet.
    result: TurnResult,
    /// When to send the replies that are being collected.
    batch_until: Option<Moment>,
    factory: HandlerFactory,
    remains: Remains,
    hang_check: HangCheck,
    scratch: Option<Arc<Scratch>>,
    /// When the exiting worker's grace period expired.
    abandoned_at: Option<Moment>,
    /// The journal of the current Hit.
    pub(super) journal: Option<Journal>,
}

impl HandlerRunner {
    pub(super) fn new(worker: Arc<WorkerShared>, slot: SlotId) -> Self {
        Self {
            slot,
            file: worker.presence.file().slot(slot.number),
            options: worker.reloadable(),
            are_options_reserved: false,
            handler: HitHandler::None,
            result: TurnResult::default(),
            batch_until: None,
            factory: HandlerFactory::new(&worker, slot),
            remains: Remains::default(),
            hang_check: HangCheck::new(worker.fixed.timing),
            scratch: None,
            abandoned_at: None,
            journal: None,
            worker,
        }
    }

    /// Writes a step to the worker's state file before it is taken. Returns the Hit's journal if the Hit has ended.
    pub(super) fn record(&mut self, step: Step) -> Option<Journal> {
        if let Step::Ended(_) = step {
            self.file.record_end(clock::now());
        }
        self.file.write(step);
        match step {
            Step::Leased { key, .. } => {
                fault::at(Point::Leased);
                self.journal = Some(Journal::begin(&self.worker.journals, self.slot, key.id(), &self.file));
                if !std::mem::take(&mut self.are_options_reserved) && matches!(self.handler, HitHandler::None) {
                    self.options = self.worker.reloadable();
                }
            }
            Step::Started(_) => fault::at(Point::Started),
            Step::Answered(_) => fault::at(Point::Answered),
            Step::Attached(_) | Step::Lent | Step::NotLent => {}
            Step::Ended(_) => {
                // A Hit without requests never used the connection that was reserved for it.
                self.scratch = None;
                self.handler = HitHandler::None;
                let mut journal = self.journal.take()?;
                journal.on_last_handler_end();
                return Some(journal);
            }
        }
        None
    }

    /// Records the Hit's client, for reports about the server and for the access log.
    pub(super) fn record_client(&mut self, hit: &Hit, client: &HitClient) {
        self.file.set_client(client.pid);
        self.file.set_names(&hit.lease().caller.label, hit.lease().caller.trace);
        let has_server = matches!(self.options.handler, Handler::Server(_));
        if let Some(journal) = &mut self.journal {
            journal.on_client(hit, client, || {
                let started_at = self.file.process_started_at();
                if has_server { started_at } else { None }
            });
        }
    }

    /// Records that another client took over the Hit. Its process is unknown, but a holder remains responsible for its
    /// clients.
    pub(super) fn record_next_client(&mut self, hit: &Hit) {
        if !hit.has_holder() {
            self.file.set_client(0);
        }
        self.file.set_names(&hit.lease().caller.label, hit.lease().caller.trace);
        if let Some(journal) = &mut self.journal {
            journal.on_next_client(hit);
        }
    }

    /// Connects to a server, if the Hit needs one and has none. Call this again if the answer is [`Reserved::Later`].
    /// A Hit that `needs_program` must go to another slot if the program cannot start (rule Q4).
    pub(super) fn reserve(&mut self, needs_program: bool) -> Reserved {
        let connecting = match std::mem::take(&mut self.handler) {
            HitHandler::Connecting(connecting) => Some(*connecting),
            HitHandler::None => {
                self.options = self.worker.reloadable();
                if !matches!(self.options.handler, Handler::Server(_)) {
                    let can_start = self.worker.check_program(&self.options);
                    if needs_program && !can_start {
                        return Reserved::NoProgram;
                    }
                    self.are_options_reserved = true;
                    return Reserved::NotNeeded;
                }
                self.worker.servers.connect(self.slot.number)
            }
            handler => {
                self.handler = handler;
                return match self.handler.server() {
                    Some(_) => Reserved::Server,
                    None => Reserved::NotNeeded,
                };
            }
        };
        let Some(connecting) = connecting else {
            return Reserved::No;
        };
        match connecting.is_established(clock::now()) {
            Some(true) => {
                let (pid, started_at) = connecting.process();
                // Rule O9: if this worker dies, the broker kills the server's remaining processes.
                self.file.set_group(pid, started_at);
                let recording = self.worker.fixed.settings.records().recording();
                let recorded = recording.as_ref().map_or(0, Recording::request_bytes);
                self.handler =
                    HitHandler::Server(Box::new(ServerConnection::of(connecting, self.options.grace, recorded)));
                Reserved::Server
            }
            Some(false) => {
                self.handler = HitHandler::Connecting(Box::new(connecting));
                Reserved::Later
            }
            None => Reserved::No,
        }
    }

    /// Whether the Hit's program ends with it, and gets time to do so (rule H6).
    pub(super) fn reports_exit(&self) -> bool {
        let Handler::Coprocess { lifecycle, .. } = &self.options.handler else {
            return false;
        };
        lifecycle.reuse.is_none() && !lifecycle.exit_wait.unwrap_or(self.options.grace).is_zero()
    }

    /// Whether the Hit's server may have methods (rule H7). During a trial, its framing can differ from the options.
    pub(super) fn serves_methods(&self) -> bool {
        self.handler
            .server()
            .is_some_and(|server| server.line.framing == SocketFraming::Zhit)
    }

    /// Stops connecting to a server, because the slot does not accept the Hit.
    pub(super) fn cancel_reservation(&mut self) {
        if let HitHandler::Connecting(_) = self.handler {
            self.handler = HitHandler::None;
        }
    }

    /// Lends a caller's connection to the server. Returns the connection if the Hit's requests must pass through the
    /// slot.
    pub(super) fn lend(
        &mut self,
        hit: &Hit,
        connection: OwnedFd,
        idle_max: Option<Duration>,
        first_request_within: Option<Duration>,
    ) -> Result<Loan, OwnedFd> {
        let journal = self.journal.as_ref();
        let is_allowed = |server: &ServerConnection| journal.is_none_or(|it| it.allows_loan(server.is_native()));
        let server = match std::mem::take(&mut self.handler) {
            HitHandler::Server(server) if is_allowed(&server) && server.takes_loan() => server,
            handler => {
                self.handler = handler;
                return Err(connection);
            }
        };
        // Rule O2: until the loan ends, the slot does not know which requests run.
        self.file.write(Step::Lent);
        let timeout = self.limit(hit.timeout());
        let terms = Terms {
            slot: self.slot,
            label: &hit.lease().caller.label,
            timeout,
            idle_max,
            first_request_within,
        };
        Loan::begin(clock::now(), server, connection, terms).map_err(|(server, connection)| {
            self.file.write(Step::NotLent);
            self.handler = HitHandler::Server(server);
            connection
        })
    }

    /// Takes back the server connection after a loan, for the Hit's further requests.
    pub(super) fn after_loan(&mut self, connection: Box<ServerConnection>) {
        self.handler = HitHandler::Server(connection);
    }

    /// The connection to the server, unless it is lent out or has finished its request.
    pub(super) fn server(&mut self) -> Option<&mut ServerConnection> {
        match &mut self.handler {
            HitHandler::Server(connection) if self.result.end.is_none() => Some(connection),
            _ => None,
        }
    }

    /// The connection to the server, if the pump may forward its bytes. It may not while recording, because a recorder
    /// must see every byte.
    pub(super) fn quiet_stream(&self) -> Option<&Stream> {
        let is_recording = self.journal.as_ref().is_some_and(Journal::is_recording);
        if is_recording {
            return None;
        }
        self.handler.server()?.quiet_stream()
    }

    /// The effective time limit of a request whose client allows `timeout`.
    pub(super) fn limit(&self, timeout: Option<Duration>) -> Option<Duration> {
        let timeout = timeout.or(self.options.timeout_default);
        timeout.into_iter().chain(self.options.timeout_max).min()
    }

    /// Starts a request, and its handler if the Hit has none.
    pub(super) fn start(&mut self, hit: &mut Hit, seq: u64, timeout: Option<Duration>) {
        self.journal.iter_mut().for_each(Journal::on_request);
        self.begin(hit, seq, self.limit(timeout));
    }

    /// Gives a started request to the Hit's handler, unless it must wait for one.
    fn begin(&mut self, hit: &mut Hit, seq: u64, timeout: Option<Duration>) {
        if let Some(tested) = self.factory.tested_options(&self.options) {
            self.options = tested;
        }
        let worker = &self.worker;
        let options = &self.options;
        let slot = self.slot;
        let key = hit.key();
        let new_scratch = || Arc::new(Scratch::new(worker.presence.scratch(), slot, "", &key));
        let context = RequestContext {
            hit: Some(key),
            label: &hit.lease().caller.label,
            seq,
            timeout,
            kill_memory: options.kill_memory,
            adds_newline: options.adds_newline,
            group_record: Some(self.file.group()),
            health: Some(&worker.health),
            ..worker.request_context(slot, self.scratch.get_or_insert_with(new_scratch), options.grace)
        };
        let began_at = hit.running().map_or_else(clock::now, |request| request.started_at);
        if self.handler.get().is_none() {
            let timeout_at = timeout.map(|timeout| began_at + timeout);
            self.handler = match self.factory.provide(options, &context, timeout_at) {
                Provided::Single(handler) => HitHandler::Single(handler),
                Provided::Coprocess(program) => HitHandler::Coprocess(program),
                Provided::Later => HitHandler::AwaitingProgram(WaitingRequest {
                    seq,
                    timeout,
                    timeout_at,
                }),
            };
        }
        let Some(handler) = self.handler.get_mut() else { return };
        handler.begin(&context, began_at);
        // Feed the handler immediately, so that it can work while this thread does the rest.
        self.feed(hit, 0);
        let has_queue =
            matches!(self.options.handler, Handler::Coprocess { .. }) && hit.has_unread() && self.result.end.is_none();
        self.batch_until = has_queue.then(|| self.batch_until.unwrap_or(began_at + BATCH_SPAN));
    }

    /// Begins a request that is waiting for the reused program once it may, or fails it at its deadline.
    fn await_program(&mut self, hit: &mut Hit) {
        let HitHandler::AwaitingProgram(request) = self.handler else {
            return;
        };
        if request.timeout_at.is_some_and(|at| at <= clock::now()) {
            let limit = format_duration(request.timeout.unwrap_or_default());
            let activity = if self.factory.is_replacing() {
                "being replaced"
            } else {
                "still running --reset"
            };
            let note = format!("the deadline of {limit} passed while the program was {activity}");
            self.fail_waiting_request(Status::Deadline, note);
        } else if !self.factory.makes_wait(request.timeout_at) {
            self.begin(hit, request.seq, request.timeout);
        }
    }

    /// No program saw the request, so the Hit's next request is given a handler as usual.
    fn fail_waiting_request(&mut self, status: Status, note: String) {
        self.handler = HitHandler::None;
        self.result.end = Some(End::replied((status, note)));
    }

    /// Stops the running request. If its client `stays`, the rest of the request will still arrive, and a server keeps
    /// the Hit.
    pub(super) fn stop(&mut self, stays: bool) {
        let now = clock::now();
        if let Some(connection) = self.server() {
            if stays {
                connection.cancel_after_end(now);
            } else {
                connection.cancel_now(now);
            }
        } else if let HitHandler::AwaitingProgram(_) = self.handler {
            self.fail_waiting_request(Status::Cancelled, String::new());
        } else if let Some(handler) = self.handler.get_mut()
            && self.result.end.is_none()
        {
            if stays {
                handler.cancel(now, self.options.grace);
            } else {
                handler.on_caller_left(now, self.options.grace);
            }
        }
    }

    /// Call this when the client has stopped the request. An ordinary program needs nothing more, because it was
    /// already signalled.
    pub(super) fn kill_unless_ended(&mut self) {
        if let Some(connection) = self.server() {
            connection.kill_unless_ended(clock::now());
        }
    }

    /// Moves the deadline of a stopped request to now. Only a server may run until its deadline; an ordinary program
    /// was already signalled.
    pub(super) fn expire(&mut self) {
        if let Some(connection) = self.server() {
            connection.expire(clock::now());
        }
    }

    /// Keeps the handler for another Hit or lets it exit. Call this when its Hit is over and no request is running.
    pub(super) fn retire(&mut self) {
        self.handler = match std::mem::take(&mut self.handler) {
            HitHandler::Coprocess(program) => match self.factory.keep(program, &self.options) {
                Ok(()) => {
                    // As far as the Hit is concerned, its handler has ended.
                    self.result.end = Some(End {
                        reply: None,
                        next: NextHandler::Done,
                    });
                    HitHandler::None
                }
                Err(program) => HitHandler::Coprocess(program),
            },
            handler => handler,
        };
        if let Some(handler) = self.handler.get_mut() {
            let now = clock::now();
            self.file.record_end(now);
            handler.retire(now);
        }
    }

    /// Stops the handler because the worker's grace period has expired. The handler does not get a full grace period of
    /// its own.
    pub(super) fn abandon(&mut self) {
        let now = clock::now();
        let kill_at = *self.abandoned_at.get_or_insert(now) + LAST_GRACE;
        let is_kill = self.worker.has_order(ShutdownOrder::Kill);
        let grace = if is_kill { Duration::ZERO } else { kill_at.since(now) };
        self.factory.abandon(now, grace);
        if is_kill && let HitHandler::Server(connection) = &mut self.handler {
            connection.cut_off(now);
        } else if let Some(handler) = self.handler.get_mut() {
            handler.stop(now, Status::Cancelled, grace);
        }
    }

    /// Moves bytes between the Hit and its handler. Returns the size of the handler's output; `None` if nothing could
    /// be moved, or if a batch of replies is due.
    pub(super) fn turn(&mut self, hit: &mut Hit, out: &mut Vec<Action>) -> Option<usize> {
        self.remains
            .turn(clock::now(), self.worker.has_order(ShutdownOrder::Abandon), hit);
        if !hit.is_running_for_client() && self.handler.server().is_some_and(ServerConnection::is_cancel_due) {
            // The rest of the cancelled request will never arrive.
            self.stop(false);
        }
        if self.handler.server().and_then(ServerConnection::late).is_none() {
            hit.on_handler_stopped(self.options.grace);
        }
        self.await_program(hit);
        if let (Some(until), Some(handler)) = (self.batch_until, self.handler.get_mut()) {
            let left = until.since(clock::now());
            if left.is_zero() {
                self.batch_until = None;
                return None;
            }
            handler.linger(left);
        }
        if !self.feed(hit, hit.output_room()) {
            self.batch_until = None;
            return None;
        }
        let remarks = std::mem::take(&mut self.result.remarks);
        let advice = std::mem::take(&mut self.result.advice);
        let mut size: usize = remarks.iter().chain(&advice).map(Remark::line_bytes).sum();
        if !advice.is_empty() {
            self.pass_on_advice(hit, &advice);
        }
        if !remarks.is_empty() {
            self.pass_on_remarks(hit, &remarks);
        }
        for (channel, bytes) in self.result.output.drain(..) {
            size += bytes.len();
            if let Some(journal) = &mut self.journal {
                journal.on_output(channel, &bytes);
            }
            hit.on_output(channel, bytes);
        }
        if let Some(end) = self.result.end.take() {
            self.end(hit, end, out);
        }
        Some(size)
    }

    /// Sends zhit's own hints and warnings to the client's stderr.
    fn pass_on_remarks(&mut self, hit: &mut Hit, remarks: &[Remark]) {
        // A caller that connects through a socket never sees the stderr of a successful request, so log the remarks.
        if hit.lease().terms.is_socket_caller {
            self.log_remarks(hit, remarks);
        }
        let remarks = Bytes::from(Remark::lines(remarks));
        if let Some(journal) = &mut self.journal {
            journal.on_remarks(&remarks);
        }
        hit.on_remark(remarks);
    }

    /// Shows advice to a person, and keeps it out of what programs read: the access log, and the reason that a socket
    /// caller gets for a failure.
    fn pass_on_advice(&self, hit: &mut Hit, advice: &[Remark]) {
        if hit.lease().terms.is_socket_caller {
            self.log_remarks(hit, advice);
        } else {
            hit.on_remark(Bytes::from(Remark::lines(advice)));
        }
    }

    fn log_remarks(&self, hit: &Hit, remarks: &[Remark]) {
        if !may_log_line(clock::now()) {
            return;
        }
        for text in remarks.iter().flat_map(|remark| remark.text().lines()) {
            warn!(slot = %self.slot, hit = %hit.key().id(), "{text}");
        }
    }

    /// Feeds input to the handler and runs a turn, with room for this many bytes of output. Returns whether anything
    /// happened.
    fn feed(&mut self, hit: &mut Hit, room: usize) -> bool {
        let mut moved = false;
        if let Some(handler) = self.handler.get_mut()
            && self.result.end.is_none()
        {
            while handler.wants_input()
                && let Some(piece) = hit.next_input()
            {
                if let Some(journal) = &mut self.journal {
                    journal.on_input(&piece.bytes, piece.end.is_some());
                }
                handler.feed(piece.bytes, piece.end.is_some());
                moved = true;
            }
            handler.turn(clock::now(), room, &mut self.result);
            if let Some(connection) = self.handler.server() {
                connection.follow_caller(hit.output_room().saturating_sub(self.result.output_bytes()));
            }
            let late = self.handler.server().and_then(ServerConnection::late);
            self.file.set_late(late.map_or(0, |late| late.replies));
            if let HitHandler::Server(connection) = &mut self.handler
                && let Some((pid, started_at)) = connection.take_move()
            {
                self.file.set_group(pid, started_at);
            }
        }
        let taken = std::mem::take(&mut self.result.taken);
        hit.on_taken(taken);
        let has_output = self.result.output_bytes() > 0;
        moved || taken > 0 || has_output || self.result.end.is_some()
    }

    /// Tells the Hit that its handler finished the request or exited.
    fn end(&mut self, hit: &mut Hit, mut end: End, out: &mut Vec<Action>) {
        let now = clock::now();
        self.hang_check.on_request_end(now);
        self.file.set_hung(false);
        if let Some((status, _)) = &mut end.reply
            && hit.may_kill()
            && status.code() == Status::Cancelled.code()
        {
            // The server merely reacted to the stop, so the log and the recordings must not show a failure.
            *status = Status::Cancelled;
        }
        if let Some(journal) = &mut self.journal {
            journal.on_end(now, hit, &end, self.handler.account(hit));
        }
        let has_frames =
            matches!(&self.options.handler, Handler::Server(server) if server.framing == SocketFraming::Zhit);
        if has_frames && hit.lease().terms.is_socket_caller && matches!(end.next, NextHandler::Nothing(_)) {
            // Drop the failed reply, because it would make the caller think that the Hit is still running.
            end.reply.take_if(|(status, _)| *status == Status::Deadline);
        }
        self.handler.on_end(now, hit, &end, &self.worker, &self.options);
        if end.next != NextHandler::Same {
            match self.handler.take_finished() {
                Some(FinishedHandler::Spared(program)) => self.factory.keep_spared(*program, &self.options),
                Some(FinishedHandler::Ended(handler)) => self.remains.keep(now, self.slot, handler, hit),
                None => {}
            }
        }
        if let Some(why) = end.next.note_of_end()
            && end.reply.is_none()
            && !hit.is_over()
            // In `zhit serve`, the listener already reports its caller's lost Hit in the same log.
            && !(self.worker.foreground.is_some() && hit.lease().terms.is_socket_caller)
        {
            warn!(slot = %self.slot, hit = %hit.key().id(), "the Hit has ended: {why}");
        }
        hit.on_end(now, end, out);
    }

    /// Checks whether the handler is hung, twice per interval or immediately if `at_once`. The broker reads the result
    /// from the state file.
    pub(super) fn check_hang(&mut self, at_once: bool, hit: &mut Hit, loan: Option<&Loan>, out: &mut Vec<Action>) {
        let now = clock::now();
        if !at_once && !self.hang_check.is_due(now) {
            return;
        }
        if let Some(loan) = loan {
            self.file.set_hung(self.hang_check.check_loan(now, loan));
        } else if let Some(handler) = self.handler.get()
            && hit.is_running()
        {
            let is_hung = self.hang_check.check_handler(now, handler, hit, out);
            self.file.set_hung(is_hung);
            if is_hung && let Some(advice) = self.hang_check.advice(handler, hit.output_room()) {
                self.pass_on_advice(hit, &[advice]);
            }
        }
    }

    /// Starts a program if a reload needs this slot to test one.
    pub(super) fn test_start(&mut self, has_hit: bool) {
        self.factory.test_start(has_hit);
    }

    /// Starts a warm co-process if one is missing, at most one per turn.
    pub(super) fn keep_warm(&mut self) {
        let expects_return = matches!(&self.handler, HitHandler::Coprocess(program) if program.expects_another_hit());
        self.factory.keep_warm(expects_return);
    }

    /// What the next Hit would find, or `None` while the current Hit has the program.
    pub(super) fn readiness(&self) -> Option<Readiness> {
        matches!(self.handler, HitHandler::None).then(|| self.factory.readiness())
    }

    /// Whether the last Hit's pool reuses its programs.
    pub(super) fn reuses_programs(&self) -> bool {
        self.options.handler.reuse().is_some()
    }

    /// Runs a turn for the programs that have no Hit.
    pub(super) fn turn_unused_programs(&mut self) {
        self.factory.turn(clock::now());
    }

    /// Whether programs that have served Hits are still exiting. They would be killed with this thread.
    pub(super) fn has_exiting_programs(&self) -> bool {
        self.factory.has_exiting_programs()
    }

    /// The process that serves this slot, or will serve its next Hit.
    fn serving_pid(&self, server: Option<&ServerConnection>) -> Option<u32> {
        let current = if let Some(server) = server {
            server.pid()
        } else if let Some(handler) = self.handler.get() {
            handler.pid()
        } else {
            None
        };
        current.or_else(|| self.worker.servers.pid())
    }

    /// Adds the process and thread that serve this slot, or will serve its next Hit. Corrects the state if the server
    /// is still running a request whose deadline has passed, or has received requests over a lent connection.
    pub(super) fn describe(&self, now: Moment, loan: Option<&Loan>, state: &mut State) {
        let server = match loan {
            Some(loan) => Some(loan.server()),
            None => self.handler.server(),
        };
        if let Some(server) = server
            && let Some((pid, thread)) = server.thread_of(self.slot)
        {
            state.pid = pid;
            state.thread = thread;
        } else {
            state.pid = self.serving_pid(server).unwrap_or(0);
            state.thread = 0;
        }
        state.method = server.map_or_default(ServerConnection::method);
        if let Some(server) = server
            && let Some(late) = server.late()
            && let Some(served) = self.file.served()
        {
            state.seq = served.request;
            state.elapsed_ms = now.since(late.since).as_millis() as u64;
            if state.state == WorkState::Idle {
                state.state = WorkState::Running;
            }
            state.idle_ms = None;
        }
        if let Some(loan) = loan {
            loan.lent.describe(now, loan.state(), state);
        }
    }

    /// Adds the handler's events to `poll`. `room` is the number of output bytes that can be accepted.
    pub(super) fn wait_for<'a>(&'a self, room: usize, poll: &mut Poll<'a>) {
        self.factory.wait_for(poll);
        if let HitHandler::Connecting(connecting) = &self.handler {
            poll.fd(connecting.as_ref(), Interest::WRITE);
        } else if let Some(handler) = self.handler.get() {
            handler.wait_for(room, poll);
        }
    }

    /// When the next turn is due for the handler or for the programs without a Hit. `hit` is the current Hit.
    pub(super) fn next_deadline(&self, hit: Option<&Hit>) -> Option<Moment> {
        let handler = match &self.handler {
            HitHandler::Connecting(connecting) => Some(connecting.give_up_at()),
            HitHandler::AwaitingProgram(request) if self.factory.makes_wait(request.timeout_at) => request.timeout_at,
            HitHandler::AwaitingProgram(_) => Some(Moment::ZERO),
            HitHandler::None if hit.is_some() && self.result.end.is_some() => Some(Moment::ZERO),
            handler => match handler.get() {
                Some(handler) if hit.is_some_and(Hit::has_input) && handler.wants_input() => Some(Moment::ZERO),
                handler => handler.and_then(RunningHandler::next_deadline),
            },
        };
        earliest(handler, self.factory.next_deadline(hit.is_some_and(Hit::is_running)))
    }
}
