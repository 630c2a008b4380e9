//! The order in which a slot's thread does its work. That order decides whether a request can run twice, so the thread
//! and the simulators both follow this file.
//!
//! A [`SlotLoop`] holds a queue of stages. Events join the end of the queue, and a stage that has parts puts them at
//! the front, so the queue works like a call stack. Unlike a call stack, it lets the fault search kill or pause a slot
//! between any two steps.

use std::collections::VecDeque;
use std::time::Duration;

use super::admission::{Admission, LeaseDecision, Resources, WorkerCondition};
use super::connection::{CallerConnection, Io, TakeBack};
use super::{Action, End, NextHandler, Slot};
use crate::protocol::limits::{CHUNK_BYTES_MAX, MESSAGES_PER_TURN_MAX, WINDOW_BYTES};
use crate::protocol::mutation::{Bug, is_planted};
use crate::protocol::{HitKey, Message, Moment, Peer};

/// The maximum number of bytes that one turn takes from a handler before reading messages again (rule A1).
const TURN_BYTES_MAX: usize = WINDOW_BYTES as usize;

/// A turn does all the work that results from the events before it. Each stage comes before the stages that use its
/// result; otherwise the result could sit unused until the next event or timeout.
const TURN: [Stage; 17] = [
    Stage::Begin,
    Stage::RegisterIfRecovered,
    // Orders come first, so that a draining slot neither accepts the waiting lease nor offers itself.
    Stage::DrainIfOrdered,
    Stage::AbandonIfOrdered,
    Stage::FollowWorker,
    // A lease or a caller may be waiting for a server connection. If it is now established, the stages below serve the
    // Hit in this turn.
    Stage::RetryLease,
    Stage::Connect,
    // Handle the loan before the caller, because this thread may have to serve the caller if the loan ends.
    Stage::Loan,
    // A request travels from the caller through the state machine to the handler.
    Stage::Caller,
    Stage::Handler,
    // The handler's turn may have shown that no server works.
    Stage::MoveIfStranded,
    // The reply, or the end of the Hit, travels back to the caller in the same turn.
    Stage::Caller,
    // The offer below must know whether a reset has finished.
    Stage::Do(Task::TurnPrograms),
    // Check for silence only now that the stages above have recorded any activity of the handler, the caller and the
    // loan.
    Stage::Do(Task::CheckHang),
    Stage::Tick,
    Stage::ExpireOffer,
    // The stages above may have ended the Hit. Tell the listener before waiting, and offer it the free slot if
    // possible.
    Stage::Do(Task::TellListener),
];

/// The operations that a step performs itself, because it needs their results.
pub trait LoopIo: Io + Resources {
    /// The current time.
    fn now(&self) -> Moment;

    /// Whether the worker is shutting down.
    fn is_draining(&self) -> bool;

    /// Whether its grace period is over, too.
    fn is_grace_over(&self) -> bool;

    /// Whether the worker's slots may take callers without the broker.
    fn worker_condition(&self, now: Moment) -> WorkerCondition;

    /// Takes the next connection that a listener has passed.
    fn take_connection(&mut self) -> Option<Self::Connection>;

    /// Whether such a connection is waiting for a free file descriptor.
    fn is_inbox_stuck(&self) -> bool;

    /// Makes further handovers fail, so that their listeners ask for another slot. Connections that have arrived can
    /// still be taken.
    fn close_inbox(&mut self);

    /// Replaces the closed inbox, and [tells the slot](Slot::set_endpoints) its address.
    fn renew_inbox(&mut self, slot: &mut Slot);

    /// Moves bytes between a caller and its session. Returns the session's messages for the slot, and whether the Hit
    /// is over for the caller.
    fn turn_caller(&mut self, served: &mut Self::Served) -> (Vec<Message>, bool);

    /// Whether the caller's first request has begun.
    fn has_begun(served: &Self::Served) -> bool;

    /// Begins that request if only a part of it has arrived, so that the rest can be read. Returns whether it did.
    fn begin_with_part(served: &mut Self::Served) -> bool;

    /// Releases a caller whose Hit is over. The slot can serve others while this caller reads its last reply.
    fn release(&mut self, served: Self::Served);
}

/// What the slot's thread must do before the next step.
#[derive(Debug)]
#[expect(clippy::large_enum_variant, reason = "it is never stored, and a box would cost time")]
pub enum Work {
    /// An action of the state machines. [`Action::TurnAway`] never appears, because the loop handles it.
    Action(Action),
    /// The I/O of a stage.
    Task(Task),
}

/// The I/O of a stage.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Task {
    /// Record that the loop is not hung (rule A1), and check whether the broker is new.
    BeginTurn,
    /// Create the slot's own sockets if they are missing.
    Listen,
    /// Record the client of the Hit that was just leased.
    RecordClient,
    /// The caller's connection is now lent or served, and shows whether the caller is alive. Record that client, and
    /// stop watching the opener, which is only its listener.
    AdoptCaller,
    /// Mark the served connection as begun, and then remove the first request from it, unless that has been done. Call
    /// [`SlotLoop::on_request_missed`] if the request has gone.
    BeginRequest,
    /// Move bytes between the Hit and its handler. Call [`SlotLoop::on_handler_moved`] if anything happened.
    TurnHandler,
    /// Tell the slot how ready its program is.
    ReportReadiness,
    /// Run a turn for the programs that have no Hit, and let the admission [follow](Admission::follow_program) them.
    TurnPrograms,
    /// Check whether the handler is hung, if a check is due.
    CheckHang,
    /// Stop the handler, because the worker's grace period is over.
    AbandonHandler,
    /// Report whether the slot is idle on a drained host.
    ReportQuiet(bool),
    /// Make an [offer](Admission::offer) if one is due, and report the Hits that have ended.
    TellListener,
}

/// A step of the loop. [`SlotLoop::step`] shows what each one does.
#[derive(Clone, Copy)]
enum Stage {
    Do(Task),
    Begin,
    RegisterIfRecovered,
    DrainIfOrdered,
    Drain,
    AbandonIfOrdered,
    Abandon,
    FollowWorker,
    ReportQuiet { is_drained: bool },
    Tick,
    Flush,
    PerformAll,
    PerformOne,
    Start { seq: u64, timeout: Option<Duration> },
    RetryLease,
    Receive,
    Admit,
    Admitted { key: HitKey, has_server: bool },
    Deliver,
    ExpireOffer,
    WithdrawOffer,
    ReplaceInbox,
    Take { at_most: usize },
    RenewInbox { withdraws_offer: bool },
    OpenerEnded,
    Connect,
    Loan,
    CallerIfBegun,
    Caller,
    AfterCaller { is_over: bool, is_silent: bool },
    MoveIfStranded,
    Handler,
    HandlerAgain,
}

const TAKE_ALL: Stage = Stage::Take {
    at_most: MESSAGES_PER_TURN_MAX,
};

/// Calls a [`Slot`], its [`Admission`] and its [`CallerConnection`] in the right order. Each slot has one beside it.
///
/// Report what has happened, and call [`step`](Self::step) until the loop [is idle](Self::is_idle). Call
/// [`queue_turn`](Self::queue_turn) and do the same before waiting again.
pub struct SlotLoop<I: Io> {
    /// Shared with the thread, which makes the offers.
    pub admission: Admission,
    /// Shared with the thread, which waits for the connection's events.
    pub connection: CallerConnection<I>,
    /// Actions that the state machines have requested. The thread adds those that result from the handler's events.
    pub actions: Vec<Action>,
    stages: VecDeque<Stage>,
    /// One action for each `PerformOne` among the stages, the next one last. They are kept apart because they are
    /// large, and each turn moves dozens of stages.
    batch: Vec<Action>,
    /// Likewise, one message for each `Receive`, `Admit` and `Deliver`, the next one first. A message from the broker
    /// has no peer.
    messages: VecDeque<(Option<Peer>, Message)>,
    began_at: Moment,
    /// The handler's output since its stage began.
    output_bytes: usize,
    /// The part of it that has not been flushed.
    unsent_bytes: usize,
    has_missed_request: bool,
}

impl<I: Io> Default for SlotLoop<I> {
    fn default() -> Self {
        Self {
            admission: Admission::default(),
            connection: CallerConnection::None,
            actions: Vec::new(),
            stages: VecDeque::new(),
            batch: Vec::new(),
            messages: VecDeque::new(),
            began_at: Moment::ZERO,
            output_bytes: 0,
            unsent_bytes: 0,
            has_missed_request: false,
        }
    }
}

impl<I: LoopIo> SlotLoop<I> {
    /// Queues a message from a connection to the slot's own socket, or from the broker if there is no peer.
    pub fn on_message(&mut self, from: Option<Peer>, message: Message) {
        self.messages.push_back((from, message));
        self.stages.push_back(Stage::Receive);
    }

    /// Queues taking one connection from the inbox.
    pub fn on_inbox_ready(&mut self) {
        self.stages.push_back(Stage::Take { at_most: 1 });
    }

    /// Queues a turn.
    pub fn queue_turn(&mut self) {
        self.stages.extend(TURN);
    }

    /// Handles the exit of the process that opened the Hit, before anything else.
    pub fn on_opener_ended(&mut self) {
        // A listener may have passed a connection before it exited.
        self.then([TAKE_ALL, Stage::OpenerEnded]);
    }

    /// Records that [`Task::BeginRequest`] did not find the request, which therefore must not start.
    pub const fn on_request_missed(&mut self) {
        self.has_missed_request = true;
    }

    /// Repeats [`Task::TurnHandler`], which has made progress and produced this many bytes of output.
    pub fn on_handler_moved(&mut self, output_bytes: usize) {
        self.output_bytes += output_bytes;
        self.unsent_bytes += output_bytes;
        if self.unsent_bytes >= CHUNK_BYTES_MAX {
            self.unsent_bytes = 0;
            self.then([Stage::Flush, Stage::HandlerAgain]);
        } else {
            self.then([Stage::PerformAll, Stage::HandlerAgain]);
        }
    }

    /// When the latest turn began.
    pub const fn turn_began_at(&self) -> Moment {
        self.began_at
    }

    /// Whether nothing is left to do until the next event.
    pub fn is_idle(&self) -> bool {
        self.stages.is_empty() && self.actions.is_empty()
    }

    /// Runs the next stage.
    pub fn step(&mut self, slot: &mut Slot, io: &mut I) -> Option<Work> {
        match self.stages.pop_front().unwrap_or(Stage::PerformAll) {
            Stage::Do(task) => return Some(Work::Task(task)),
            Stage::Begin => {
                self.began_at = io.now();
                return Some(Work::Task(Task::BeginTurn));
            }
            Stage::RegisterIfRecovered => self.admission.register_if_recovered(self.began_at, slot, io),
            Stage::DrainIfOrdered => self.then_if(io.is_draining(), [Stage::WithdrawOffer, Stage::Drain]),
            Stage::Drain => self.act(|out| slot.drain(io.now(), out)),
            Stage::AbandonIfOrdered => self.abandon_if_ordered(slot, io),
            Stage::Abandon => self.act(|out| slot.abandon(io.now(), out)),
            Stage::FollowWorker => self.follow_worker(io.worker_condition(self.began_at)),
            Stage::ReportQuiet { is_drained } => {
                let is_idle = slot.serving().is_none() && !slot.has_offered();
                return Some(Work::Task(Task::ReportQuiet(is_drained && is_idle)));
            }
            Stage::Tick => self.act(|out| slot.on_tick(io.now(), out)),
            Stage::Flush => self.act(|out| slot.flush(io.now(), out)),
            Stage::PerformAll => self.perform_all(),
            Stage::PerformOne => return self.perform_one(slot).map(Work::Action),
            Stage::Start { seq, timeout } => return self.start(seq, timeout, slot, io).map(Work::Action),
            Stage::RetryLease => {
                let open = self.admission.take_postponed()?;
                self.messages.push_front((None, Message::Open(open)));
                self.then([Stage::Receive]);
            }
            Stage::Receive => self.receive(slot, io),
            Stage::Admit => self.admit(slot, io),
            Stage::Admitted { key, has_server } => {
                if has_server && let Some(hit) = slot.hit() {
                    hit.on_handler_ready();
                }
                self.then_if(slot.open_hit(key).is_some(), [Stage::Do(Task::RecordClient)]);
            }
            Stage::Deliver => match self.messages.pop_front()? {
                (None, message) => self.act(|out| slot.on_message(io.now(), message, out)),
                (Some(peer), message) => self.act(|out| slot.on_direct(io.now(), peer, &message, out)),
            },
            Stage::ExpireOffer => {
                let has_expired = self.admission.has_offer_expired(self.began_at, slot);
                self.then_if(has_expired, [Stage::WithdrawOffer]);
            }
            Stage::WithdrawOffer => self.withdraw_offer(slot, io),
            Stage::ReplaceInbox => self.replace_inbox(false, io),
            Stage::Take { at_most } => self.take_connection(at_most, slot, io),
            Stage::RenewInbox { withdraws_offer } => Self::renew_inbox(withdraws_offer, slot, io),
            Stage::OpenerEnded => {
                if !io.is_inbox_stuck() {
                    self.connection.on_opener_ended(slot, &mut self.actions);
                }
            }
            Stage::Connect => self.connect(slot, io),
            Stage::Loan => self.turn_loan(None, slot, io),
            Stage::CallerIfBegun => self.then_if(self.connection.served().is_some_and(I::has_begun), [Stage::Caller]),
            Stage::Caller => self.turn_caller(io),
            Stage::AfterCaller { is_over, is_silent } => self.after_caller(is_over, is_silent, io),
            Stage::MoveIfStranded => {
                // The connection must return to its listener before the Hit ends, because the listener forgets finished
                // Hits. The handler's second turn then ends the Hit as not begun (rule O3).
                let has_moved = self.connection.move_if_stranded(slot, io);
                self.then_if(has_moved, [Stage::Handler]);
            }
            Stage::Handler => self.turn_handler(),
            Stage::HandlerAgain => self.then_if(self.output_bytes < TURN_BYTES_MAX, [Stage::Do(Task::TurnHandler)]),
        }
        None
    }

    /// Makes these the next stages, ahead of those that were added by an earlier call.
    fn then<const N: usize>(&mut self, stages: [Stage; N]) {
        for stage in stages.into_iter().rev() {
            self.stages.push_front(stage);
        }
    }

    fn then_if<const N: usize>(&mut self, condition: bool, stages: [Stage; N]) {
        if condition {
            self.then(stages);
        }
    }

    // Following the worker.

    fn abandon_if_ordered(&mut self, slot: &mut Slot, io: &mut I) {
        if io.is_grace_over() {
            self.connection
                .on_worker_exit(self.began_at, slot, io, &mut self.actions);
            let stop_handler = Stage::Do(Task::AbandonHandler);
            self.then([Stage::PerformAll, Stage::Caller, Stage::Abandon, stop_handler]);
        }
    }

    /// Withdraws the offer if the broker must choose the slots (rules Q4 to Q6), and reports a drain's progress.
    fn follow_worker(&mut self, condition: WorkerCondition) {
        self.admission.follow_worker(condition);
        let is_drained = condition == WorkerCondition::Drained;
        let report = Stage::ReportQuiet { is_drained };
        if self.admission.forbids_offers() {
            self.then([Stage::WithdrawOffer, report]);
        } else {
            self.then([report]);
        }
    }

    // Performing actions.

    /// Calls a state machine, and makes its actions the next stages.
    fn act(&mut self, call: impl FnOnce(&mut Vec<Action>)) {
        call(&mut self.actions);
        self.perform_all();
    }

    /// Makes the requested actions the next stages, followed by any that they cause.
    fn perform_all(&mut self) {
        self.then_if(!self.actions.is_empty(), [Stage::PerformAll]);
        while let Some(action) = self.actions.pop() {
            self.batch.push(action);
            self.then([Stage::PerformOne]);
        }
    }

    fn perform_one(&mut self, slot: &Slot) -> Option<Action> {
        match self.batch.pop()? {
            Action::Start { .. } if slot.serving().is_none() => {}
            Action::Start { seq, timeout } => {
                // If this worker dies, the listener gives an unmarked connection to another slot. So the mark must be
                // there before the handler sees the request.
                let mut stages = [Stage::Do(Task::BeginRequest), Stage::Start { seq, timeout }];
                if is_planted(Bug::StartsBeforeMark) {
                    stages.reverse();
                }
                self.has_missed_request = false;
                self.then(stages);
            }
            Action::TurnAway => self.then([Stage::Connect, Stage::ReplaceInbox]),
            action => return Some(action),
        }
        None
    }

    fn start(&mut self, seq: u64, timeout: Option<Duration>, slot: &mut Slot, io: &I) -> Option<Action> {
        if !self.has_missed_request {
            return Some(Action::Start { seq, timeout });
        }
        let next = NextHandler::Nothing("another process has read the request".to_owned());
        let end = End { reply: None, next };
        slot.hit()?.on_end(io.now(), end, &mut self.actions);
        None
    }

    // Handling messages.

    /// Prepares for the next message. It stays in the queue until it is admitted or delivered.
    fn receive(&mut self, slot: &mut Slot, io: &mut I) {
        let Some((from, message)) = self.messages.pop_front() else {
            return;
        };
        match (from, message) {
            (None, Message::Open(open)) => {
                // OPENED announces the slot's own sockets, so the slot must listen before it answers OPEN.
                if Admission::displaces_offer(&open) {
                    self.then([Stage::Do(Task::Listen), Stage::WithdrawOffer, Stage::Admit]);
                } else {
                    self.then([Stage::Do(Task::Listen), Stage::Admit]);
                }
                self.messages.push_front((None, Message::Open(open)));
            }
            // A client may give up while the slot is connecting to the server.
            (None, Message::Close(close)) if self.admission.has_postponed() => {
                self.admission.on_close(io.now(), close, slot, io, &mut self.actions);
                self.perform_all();
            }
            (from, message) => {
                self.then([Stage::Deliver]);
                self.end_loan_for(&message, slot, io);
                self.messages.push_front((from, message));
            }
        }
    }

    /// If another process ends the Hit or takes it over, the loan must end first.
    fn end_loan_for(&mut self, message: &Message, slot: &mut Slot, io: &mut I) {
        let why = match message {
            Message::Close(close) if !close.note.is_empty() => TakeBack::Because(&close.note),
            Message::Close(_) | Message::Attach(_) => TakeBack::WithoutNote,
            _ => return,
        };
        if slot.open_hit(message.head().hit).is_some() {
            self.turn_loan(Some(why), slot, io);
        }
    }

    fn admit(&mut self, slot: &mut Slot, io: &mut I) {
        let Some((_, Message::Open(open))) = self.messages.pop_front() else {
            unreachable!("only an OPEN is admitted")
        };
        let key = open.hit;
        let has_caller = !self.connection.is_none();
        let decision = self
            .admission
            .on_open(io.now(), open, has_caller, slot, io, &mut self.actions);
        let has_server = decision == LeaseDecision::AcceptedWithServer;
        self.then([Stage::PerformAll, Stage::Admitted { key, has_server }]);
    }

    // Taking connections.

    /// Withdraws the offer unless a caller has arrived.
    fn withdraw_offer(&mut self, slot: &Slot, io: &mut I) {
        if slot.has_offered() {
            self.replace_inbox(true, io);
        }
    }

    /// Closes the inbox before it takes the connections, so that none can arrive unnoticed afterwards.
    fn replace_inbox(&mut self, withdraws_offer: bool, io: &mut I) {
        io.close_inbox();
        self.then([TAKE_ALL, Stage::RenewInbox { withdraws_offer }]);
    }

    /// While a caller waits for a free file descriptor, the offer stays, and the slot declines other Hits.
    fn renew_inbox(withdraws_offer: bool, slot: &mut Slot, io: &mut I) {
        if io.is_inbox_stuck() {
            return;
        }
        io.renew_inbox(slot);
        if withdraws_offer {
            slot.withdraw_offer();
        }
    }

    fn take_connection(&mut self, at_most: usize, slot: &mut Slot, io: &mut I) {
        if at_most > 0
            && let Some(connection) = io.take_connection()
        {
            self.connection
                .on_connection(io.now(), connection, slot, io, &mut self.actions);
            self.then([Stage::PerformAll, Stage::Connect, Stage::Take { at_most: at_most - 1 }]);
        }
    }

    /// Hands a newly arrived connection to the server as soon as the slot has one.
    fn connect(&mut self, slot: &mut Slot, io: &mut I) {
        if self.connection.connect(io.now(), slot, io, &mut self.actions) {
            self.admission.on_caller_connected();
            self.then([Stage::Do(Task::AdoptCaller), Stage::PerformAll]);
        } else {
            self.perform_all();
        }
    }

    // Serving the Hit.

    /// Checks on the loan, if there is one.
    fn turn_loan(&mut self, take_back: Option<TakeBack<'_>>, slot: &mut Slot, io: &mut I) {
        let has_ended = self
            .connection
            .turn_loan(io.now(), take_back, slot, io, &mut self.actions);
        self.then_if(has_ended, [Stage::Flush, Stage::CallerIfBegun]);
    }

    /// Passes messages between a served caller and the slot until neither has any left.
    fn turn_caller(&mut self, io: &mut I) {
        let Some(served) = self.connection.served_mut() else {
            return;
        };
        let (messages, is_over) = io.turn_caller(served);
        let is_silent = messages.is_empty();
        self.then([Stage::AfterCaller { is_over, is_silent }]);
        for message in messages.into_iter().rev() {
            self.messages.push_front((Some(Peer::SAME_THREAD), message));
            self.then([Stage::Deliver]);
        }
    }

    fn after_caller(&mut self, is_over: bool, is_silent: bool, io: &mut I) {
        if let Some(served) = self.connection.release_if(|_| is_over) {
            io.release(served);
        } else if !is_silent || self.connection.served_mut().is_some_and(I::begin_with_part) {
            self.then([Stage::Caller]);
        }
    }

    /// Moves bytes between the stream and the handler until neither can take more.
    fn turn_handler(&mut self) {
        self.output_bytes = 0;
        self.unsent_bytes = 0;
        // The broker must learn the readiness before it hears that the Hit has ended.
        let report = Stage::Do(Task::ReportReadiness);
        self.then([Stage::Do(Task::TurnHandler), report, Stage::Flush]);
    }
}
