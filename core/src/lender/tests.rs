//! Explores all interleavings of a client, the server's thread and the slot. The server can be killed or stopped at any
//! step.

use std::collections::{HashSet, VecDeque};

use super::*;

/// What the client sends: the first request in two parts, perhaps its cancellation, and the second request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Unit {
    Part(u64),
    End(u64),
    Cancel,
}

const UNITS: [&[Unit]; 2] = [&[Unit::Part(1), Unit::End(1)], &[Unit::End(2)]];

/// What the client gets.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Frame {
    Piece(u64),
    Reply(u64),
    Failed(u64),
    Lost { answered: u64, maybe: u64 },
}

/// What the thread sends over the line.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum OnLine {
    Frame(Frame),
    GivenBack(Phase, Vec<Unit>),
}

/// The next step of the thread.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Thread {
    Start,
    Take,
    Idle,
    /// Marks the connection, and then takes the first request out of it.
    Mark,
    Remove,
    Read,
    /// Sends the frame in the `Write` phase, then continues with the given phase and step.
    Begin(Frame, Phase),
    Send(Frame, Phase),
    Sent(Frame, Phase),
    Run,
    Reply,
    /// The socket has no room for a frame.
    Full,
    /// Returns the unused bytes, then continues over the line.
    Return(Phase, After),
    LineRead,
    LineRun,
    LineReply(bool),
    Leave,
    Gone,
}

/// What the thread does over the line after it has given the connection back.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum After {
    Reads,
    Runs,
    Replies,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Life {
    Runs,
    Killed,
    Stopped,
    Paused,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Slot {
    Lends,
    Forwards,
    /// Sends the reason, and then ends both connections.
    Ends {
        answered: u64,
        maybe: u64,
    },
    /// Waits for the end of the line.
    Waits,
    Free,
}

/// A fault that the test must find.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    None,
    /// The slot takes the connection while the thread reads.
    TakesIdle,
    /// The slot takes the connection while the thread writes.
    TakesWrite,
    /// The thread runs a request before the word says that it is complete.
    RunsEarly,
    /// The word counts a reply before the thread writes it.
    CountsEarly,
    /// The thread keeps the bytes that it has not used.
    KeepsBytes,
    /// The slot does not notice that the server is stopped.
    IgnoresStop,
    /// The thread reads the first request, and then marks the connection.
    MarksLate,
    /// The thread leaves the first request in the connection, although it has a copy.
    LeavesFirst,
    /// The thread runs its copy although the slot has taken the connection back.
    KeepsFirst,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
struct State {
    word: LoanStateWord,
    /// The word as the thread has left it.
    left: LoanStateWord,
    thread: Thread,
    life: Life,
    slot: Slot,
    /// Unused bytes of the thread.
    buffer: Vec<Unit>,
    /// Whether `buffer` has a copy of the first request, which the slot has sent together with the loan.
    has_copy: bool,
    /// Whether the thread has marked the client's connection.
    is_marked: bool,
    to_server: VecDeque<Unit>,
    to_client: VecDeque<Frame>,
    to_thread: VecDeque<Unit>,
    from_thread: VecDeque<OnLine>,
    /// Whether the slot has ended the client's connection, and the line.
    is_shut: bool,
    is_line_shut: bool,
    /// The request of the client, and how many of its units were sent.
    asks: (u64, usize),
    may_cancel: bool,
    has_closed: bool,
    told: Option<(u64, u64)>,
    ran: [u8; 2],
    /// Number of deadlines and other reasons to end the loan that may still come.
    deadlines: u8,
    needs: u8,
    /// In `Forwards`: requests that were started and answered, and late replies.
    started: u64,
    answered: u64,
    owed: u64,
    may_write_early: bool,
    may_fill: bool,
}

impl State {
    fn start() -> Self {
        let word = LoanStateWord::first(7);
        Self {
            word,
            left: word,
            thread: Thread::Start,
            life: Life::Runs,
            slot: Slot::Lends,
            buffer: Vec::new(),
            has_copy: false,
            is_marked: false,
            to_server: VecDeque::new(),
            to_client: VecDeque::new(),
            to_thread: VecDeque::new(),
            from_thread: VecDeque::new(),
            is_shut: false,
            is_line_shut: false,
            asks: (1, 0),
            may_cancel: true,
            has_closed: false,
            told: None,
            ran: [0; 2],
            deadlines: 1,
            needs: 1,
            started: 0,
            answered: 0,
            owed: 0,
            may_write_early: true,
            may_fill: true,
        }
    }

    /// The client has sent a short request. The thread gets a copy together with the loan.
    fn start_with_request() -> Self {
        Self {
            buffer: vec![Unit::End(1)],
            has_copy: true,
            to_server: VecDeque::from([Unit::End(1)]),
            asks: (1, 2),
            ..Self::start()
        }
    }

    /// The state after a change.
    fn with(&self, change: impl FnOnce(&mut Self)) -> Self {
        let mut next = self.clone();
        change(&mut next);
        next
    }

    /// The thread changes the word and continues with this step. If the slot was faster, the thread uses the line or
    /// leaves.
    fn step(&self, next: u64, phase: Phase, thread: Thread) -> Self {
        let wanted = LoanStateWord {
            request: self.left.request + next,
            phase,
            ..self.left
        };
        self.with(|state| {
            if state.word == state.left {
                (state.word, state.left, state.thread) = (wanted, wanted, thread);
            } else if state.word.phase == Phase::Back {
                let has_request = state.left.phase == Phase::Run;
                state.thread = if has_request {
                    Thread::LineReply(false)
                } else {
                    Thread::LineRead
                };
            } else {
                state.thread = Thread::Leave;
            }
        })
    }

    /// The thread has used the first unit of its buffer.
    fn without_first(&self) -> Self {
        self.with(|state| {
            state.buffer.remove(0);
        })
    }

    fn give_back(&self, phase: Phase, after: After) -> Self {
        self.step(0, Phase::Given, Thread::Return(phase, after))
    }

    #[expect(
        clippy::too_many_lines,
        clippy::match_same_arms,
        reason = "a list: the steps of each place in their order"
    )]
    fn thread_steps(&self, fault: Fault) -> Vec<Self> {
        let request = self.left.request;
        let to = |thread| self.with(|state| state.thread = thread);
        let received = || {
            self.with(|state| {
                state.buffer.extend(std::mem::take(&mut state.to_server));
            })
        };
        let has_ended = self.is_shut || self.has_closed;
        let read = |step: &dyn Fn() -> Vec<Self>| match (self.buffer.is_empty(), self.to_server.is_empty()) {
            (false, _) => step(),
            (true, false) => vec![received()],
            (true, true) if has_ended => vec![self.step(0, Phase::Over, Thread::Leave)],
            _ => Vec::new(),
        };
        match self.thread {
            Thread::Start if self.is_line_shut => vec![to(Thread::Leave)],
            Thread::Start => vec![to(Thread::Take)],
            Thread::Take if !self.buffer.is_empty() => vec![to(Thread::Idle)],
            Thread::Take => vec![self.step(0, Phase::Idle, Thread::Mark)],
            Thread::Mark if fault == Fault::MarksLate && !self.has_copy => vec![received()],
            Thread::Mark => vec![self.with(|state| {
                state.is_marked = true;
                state.thread = if state.has_copy { Thread::Remove } else { Thread::Idle };
            })],
            Thread::Remove => vec![
                self.with(|state| {
                    if fault != Fault::LeavesFirst {
                        state.to_server.pop_front();
                    }
                    state.has_copy = false;
                })
                .step(0, Phase::Run, Thread::Run),
            ],
            Thread::Idle => read(&|| match self.buffer[..] {
                [Unit::Part(_), ..] => vec![self.step(1, Phase::Read, Thread::Read)],
                [Unit::End(_)] if fault == Fault::RunsEarly => {
                    vec![self.run(request + 1).step(1, Phase::Run, Thread::Reply)]
                }
                [Unit::End(_)] if fault == Fault::KeepsFirst && self.word.phase == Phase::Back => {
                    vec![self.run(request + 1).with(|state| state.thread = Thread::LineRead)]
                }
                [Unit::End(_)] => {
                    let (phase, then) = if self.has_copy {
                        (Phase::Read, Thread::Mark)
                    } else {
                        (Phase::Run, Thread::Run)
                    };
                    vec![self.with(|state| state.buffer.clear()).step(1, phase, then)]
                }
                _ => vec![self.give_back(Phase::Idle, After::Reads)],
            }),
            Thread::Read => {
                let mut steps = read(&|| match self.buffer[..] {
                    [Unit::Part(_), ..] => vec![self.without_first()],
                    [Unit::End(_)] => {
                        vec![self.with(|state| state.buffer.clear()).step(0, Phase::Run, Thread::Run)]
                    }
                    _ => vec![self.without_first().give_back(Phase::Run, After::Runs)],
                });
                if self.may_write_early {
                    let early = self.with(|state| state.may_write_early = false);
                    steps.push(early.with(|state| state.thread = Thread::Begin(Frame::Piece(request), Phase::Read)));
                    steps.push(early.give_back(Phase::Read, After::Reads));
                }
                steps
            }
            Thread::Run => vec![self.run(request).with(|state| state.thread = Thread::Reply)],
            Thread::Reply => {
                let mut steps = vec![to(Thread::Begin(Frame::Piece(request), Phase::Run))];
                if !self.to_server.is_empty() {
                    steps.push(self.give_back(Phase::Run, After::Replies));
                }
                steps
            }
            Thread::Begin(frame, next) if fault == Fault::CountsEarly && next == Phase::Idle => {
                vec![self.step(0, Phase::Idle, Thread::Sent(frame, next))]
            }
            Thread::Begin(frame, next) => vec![self.step(0, Phase::Write, Thread::Send(frame, next))],
            Thread::Send(frame, next) => {
                let sent = self.with(|state| {
                    state.thread = Thread::Sent(frame, next);
                    state.send(frame);
                });
                let full = self.with(|state| state.may_fill = false);
                let before = if next == Phase::Read { Phase::Read } else { Phase::Run };
                let mut steps = vec![sent];
                if self.may_fill {
                    // There is no room for the frame. The slot may take the connection between these steps.
                    steps.push(full.step(0, before, Thread::Full));
                }
                steps
            }
            Thread::Full if self.left.phase == Phase::Read => vec![self.give_back(Phase::Read, After::Reads)],
            Thread::Full => vec![self.give_back(Phase::Run, After::Replies)],
            Thread::Sent(frame, next) => {
                let then = match (frame, next) {
                    (_, Phase::Idle) => Thread::Idle,
                    (_, Phase::Read) => Thread::Read,
                    _ => Thread::Begin(Frame::Reply(request), Phase::Idle),
                };
                if fault == Fault::CountsEarly && next == Phase::Idle {
                    return vec![self.with(|state| {
                        state.thread = Thread::Idle;
                        state.send(frame);
                    })];
                }
                vec![self.step(0, next, then)]
            }
            Thread::Return(phase, after) => vec![self.with(|state| {
                let rest = std::mem::take(&mut state.buffer);
                let rest = if fault == Fault::KeepsBytes { Vec::new() } else { rest };
                state.from_thread.push_back(OnLine::GivenBack(phase, rest));
                state.thread = match after {
                    After::Reads => Thread::LineRead,
                    After::Runs => Thread::LineRun,
                    After::Replies => Thread::LineReply(false),
                };
            })],
            Thread::LineRead => match self.to_thread.front() {
                Some(unit) => vec![self.with(|state| {
                    state.to_thread.pop_front();
                    state.thread = match unit {
                        Unit::End(request) => {
                            state.left.request = *request;
                            Thread::LineRun
                        }
                        Unit::Part(_) => Thread::LineRead,
                        Unit::Cancel => state.thread,
                    };
                })],
                None if self.is_line_shut => vec![to(Thread::Leave)],
                None => Vec::new(),
            },
            Thread::LineRun => vec![self.run(request).with(|state| state.thread = Thread::LineReply(false))],
            Thread::LineReply(_) if self.is_line_shut => vec![to(Thread::Leave)],
            Thread::LineReply(is_last) => vec![self.with(|state| {
                let frame = if is_last {
                    Frame::Reply(request)
                } else {
                    Frame::Piece(request)
                };
                state.from_thread.push_back(OnLine::Frame(frame));
                state.thread = if is_last {
                    Thread::LineRead
                } else {
                    Thread::LineReply(true)
                };
            })],
            Thread::Leave => vec![to(Thread::Gone)],
            Thread::Gone => Vec::new(),
        }
    }

    fn run(&self, request: u64) -> Self {
        self.with(|state| {
            state.ran[request as usize - 1] += 1;
            if state.thread == Thread::Idle {
                state.buffer.clear();
            }
        })
    }

    /// Whether everything that the client has sent is still in its connection.
    fn has_all_bytes(&self) -> bool {
        let cancelled = usize::from(!self.may_cancel);
        let sent = if self.has_copy { 1 } else { self.asks.1 };
        self.asks.0 == 1 && self.to_server.len() == sent + cancelled
    }

    fn send(&mut self, frame: Frame) {
        if !self.is_shut && !self.has_closed {
            self.to_client.push_back(frame);
        }
    }

    /// The slot ends the loan for this reason, as the product decides.
    fn take_back(&self, cause: Cause, fault: Fault) -> Self {
        let mut end = LoanEnd {
            cause,
            phase: self.word.phase,
        };
        let is_wrong = matches!(
            (fault, self.word.phase),
            (Fault::TakesIdle, Phase::Idle) | (Fault::TakesWrite, Phase::Write)
        );
        if is_wrong && cause == Cause::Late {
            end.phase = Phase::Run;
        }
        let is_late = cause == Cause::Late && matches!(self.word.phase, Phase::Read | Phase::Run);
        self.with(|state| {
            state.word = state.word.with(end.next_phase());
            state.go_on(end, self.word.requests(), is_late);
        })
    }

    fn go_on(&mut self, end: LoanEnd, requests: Requests, is_late: bool) {
        let maybe = requests.answered + u64::from(requests.begun.is_some());
        (self.answered, self.started) = (requests.answered, maybe);
        if is_late {
            self.send(Frame::Failed(maybe));
            (self.answered, self.owed) = (maybe, 1);
        }
        self.slot = if end.goes_on() {
            Slot::Forwards
        } else if end.has_caller_left() {
            (self.is_shut, self.is_line_shut) = (true, true);
            Slot::Waits
        } else {
            Slot::Ends {
                answered: self.answered,
                maybe,
            }
        };
    }

    fn slot_steps(&self, fault: Fault) -> Vec<Self> {
        let has_line_ended = self.life == Life::Killed || self.thread == Thread::Gone;
        let is_stopped = self.life == Life::Stopped && fault != Fault::IgnoresStop;
        let mut steps = Vec::new();
        match self.slot {
            Slot::Lends => {
                if let (Phase::Given, Some(OnLine::GivenBack(phase, rest))) =
                    (self.word.phase, self.from_thread.front())
                {
                    return vec![self.with(|state| {
                        state.from_thread.pop_front();
                        rest.iter().rev().for_each(|unit| state.to_server.push_front(*unit));
                        let end = LoanEnd {
                            cause: Cause::GivenBack,
                            phase: Phase::Given,
                        };
                        state.go_on(end, self.word.with(*phase).requests(), false);
                    })];
                }
                if self.has_closed || self.word.phase == Phase::Over {
                    return vec![self.take_back(Cause::ClientLeft, fault)];
                }
                if has_line_ended {
                    return vec![self.take_back(Cause::LineEnded, fault)];
                }
                let is_stuck = !self.to_server.is_empty() || is_stopped;
                if self.deadlines > 0 && (self.word.phase > Phase::Idle || (self.word.phase == Phase::Idle && is_stuck))
                {
                    let late = self.with(|state| state.deadlines -= 1);
                    steps.push(late.take_back(Cause::Late, fault));
                }
                let can_take_back = matches!(self.word.phase, Phase::Lent | Phase::Run);
                if can_take_back && (self.needs > 0 || self.life == Life::Stopped) {
                    let needed = self.with(|state| state.needs = state.needs.saturating_sub(1));
                    steps.push(needed.take_back(Cause::Needed, fault));
                }
            }
            Slot::Forwards => {
                match self.from_thread.front() {
                    Some(OnLine::Frame(frame)) => steps.push(self.with(|state| {
                        state.from_thread.pop_front();
                        let is_reply = matches!(frame, Frame::Reply(_));
                        if state.owed > 0 {
                            state.owed -= u64::from(is_reply);
                        } else {
                            state.answered += u64::from(is_reply);
                            state.send(*frame);
                        }
                    })),
                    Some(OnLine::GivenBack(..)) => unreachable!("the slot has taken the connection back"),
                    None if has_line_ended || self.life == Life::Stopped => steps.push(self.with(|state| {
                        state.slot = Slot::Ends {
                            answered: state.answered,
                            maybe: state.started,
                        };
                    })),
                    None => {}
                }
                if let Some(unit) = self.to_server.front() {
                    steps.push(self.with(|state| {
                        state.to_server.pop_front();
                        state.to_thread.push_back(*unit);
                        if let Unit::Part(request) | Unit::End(request) = unit {
                            state.started = state.started.max(*request);
                        }
                    }));
                }
                if self.has_closed {
                    steps.push(self.with(|state| (state.slot, state.is_line_shut) = (Slot::Waits, true)));
                }
            }
            Slot::Ends { answered, maybe } => steps.push(self.with(|state| {
                state.send(Frame::Lost { answered, maybe });
                (state.is_shut, state.is_line_shut, state.slot) = (true, true, Slot::Waits);
            })),
            Slot::Waits if has_line_ended || self.life == Life::Stopped => {
                steps.push(self.with(|state| state.slot = Slot::Free));
            }
            Slot::Waits | Slot::Free => {}
        }
        steps
    }

    fn client_steps(&self, broken: &mut Vec<&'static str>) -> Vec<Self> {
        let (request, sent) = self.asks;
        let mut steps = Vec::new();
        if self.has_closed || self.told.is_some() {
            return steps;
        }
        let units = UNITS.get(request as usize - 1).copied().unwrap_or_default();
        if let Some(unit) = units.get(sent)
            && !self.is_shut
        {
            steps.push(self.with(|state| {
                state.to_server.push_back(*unit);
                state.asks.1 += 1;
            }));
        }
        if request == 1 && sent == 2 && self.may_cancel && !self.is_shut {
            steps.push(self.with(|state| {
                state.to_server.push_back(Unit::Cancel);
                state.may_cancel = false;
            }));
        }
        match self.to_client.front() {
            Some(Frame::Lost { answered, maybe }) => {
                if *answered > request - 1 {
                    broken.push("a request counts as answered without its reply");
                }
                if answered + 1 < request - 1 {
                    broken.push("the numbers are more than one reply behind");
                }
                steps.push(self.with(|state| state.told = Some((*answered, *maybe))));
            }
            Some(Frame::Piece(of) | Frame::Reply(of) | Frame::Failed(of)) => {
                if *of != request || sent == 0 {
                    broken.push("a frame belongs to another request");
                }
                let is_last = !matches!(self.to_client[0], Frame::Piece(_));
                steps.push(self.with(|state| {
                    state.to_client.pop_front();
                    if is_last {
                        state.asks = (request + 1, 0);
                    }
                }));
            }
            None if self.is_shut => steps.push(self.with(|state| state.told = Some((0, u64::MAX)))),
            None => {}
        }
        steps
    }

    /// All next states, and whether one of them is progress.
    fn next(&self, fault: Fault, broken: &mut Vec<&'static str>) -> (Vec<Self>, bool) {
        let mut steps = Vec::new();
        if self.life == Life::Runs {
            steps.extend(self.thread_steps(fault));
        }
        if self.life == Life::Paused {
            steps.push(self.with(|state| state.life = Life::Runs));
        }
        steps.extend(self.slot_steps(fault));
        steps.extend(self.client_steps(broken));
        steps.retain(|next| next != self);
        let has_finished = self.asks.0 > 2;
        let close = (!self.has_closed && self.told.is_none()).then(|| self.with(|state| state.has_closed = true));
        let is_progress = !steps.is_empty() || (has_finished && close.is_some());
        steps.extend(close);
        if self.life == Life::Runs && self.thread != Thread::Gone {
            let lives = [Life::Killed, Life::Stopped, Life::Paused];
            steps.extend(lives.map(|life| self.with(|state| state.life = life)));
        }
        (steps, is_progress)
    }
}

/// Visits all states until a promise is broken. Returns their number, and the broken promises with the state.
fn explore(fault: Fault) -> (usize, Option<(Vec<&'static str>, State)>) {
    let mut queue = VecDeque::from([State::start(), State::start_with_request()]);
    let mut seen: HashSet<State> = queue.iter().cloned().collect();
    while let Some(state) = queue.pop_front() {
        let mut broken = Vec::new();
        if state.ran.iter().any(|count| *count > 1) {
            broken.push("a request ran twice");
        }
        let maybe = state.told.map_or(u64::MAX, |(_, maybe)| maybe);
        if state
            .ran
            .iter()
            .zip(1..)
            .any(|(count, request)| *count > 0 && request > maybe)
        {
            broken.push("a request ran that never ran");
        }
        if state.slot == Slot::Lends && !state.is_marked && !state.has_all_bytes() {
            broken.push("another server gets a Hit that has begun, or only a part of it");
        }
        let (steps, is_progress) = state.next(fault, &mut broken);
        if !is_progress {
            if state.told.is_none() && state.asks.0 <= 2 && !state.has_closed {
                broken.push("a client waits for ever");
            }
            if state.slot != Slot::Free {
                broken.push("a slot stays leased");
            }
        }
        if !broken.is_empty() {
            return (seen.len(), Some((broken, state)));
        }
        for next in steps {
            if seen.insert(next.clone()) {
                queue.push_back(next);
            }
        }
    }
    (seen.len(), None)
}

#[test]
fn no_order_of_steps_breaks_a_promise() {
    let (states, broken) = explore(Fault::None);
    assert!(broken.is_none(), "{broken:#?}");
    assert!(states > 10_000, "{states} states");
}

#[test]
fn every_fault_breaks_a_promise() {
    use Fault::{
        CountsEarly, IgnoresStop, KeepsBytes, KeepsFirst, LeavesFirst, MarksLate, RunsEarly, TakesIdle, TakesWrite,
    };
    let lending = [TakesIdle, TakesWrite, RunsEarly, CountsEarly, KeepsBytes, IgnoresStop];
    for fault in lending.into_iter().chain([MarksLate, LeavesFirst, KeepsFirst]) {
        let (states, broken) = explore(fault);
        assert!(broken.is_some(), "{fault:?} breaks nothing in {states} states");
    }
}

const REQUEST: LoanStateWord = LoanStateWord {
    loan: 7,
    request: 1,
    phase: Phase::Read,
};

/// What the slot sees if this many bytes were read and written for the first request, which has begun at 0.
fn view(phase: Phase, input: u64, output: u64) -> View {
    View {
        word: REQUEST.with(phase),
        times: RequestTimes {
            began: Moment::ZERO,
            ended: Moment::ZERO,
        },
        moved: Activity { input, output },
        has_line_ended: false,
        has_client_left: false,
        has_unread: false,
        needs_worker: false,
        is_incomplete: false,
    }
}

/// Looks every 100 ms, first at 0. Returns the time and reason of the end.
fn look_often(timeout: Option<u64>, idle_max: Option<u64>, views: impl Iterator<Item = View>) -> Option<(u64, Cause)> {
    let [timeout, idle_max] = [timeout, idle_max].map(|limit| limit.map(Duration::from_millis));
    let mut lender = Lender::new(Moment::ZERO, LoanStateWord::first(7), timeout, idle_max);
    (0..).step_by(100).zip(views).find_map(|(time, view)| {
        let now = Moment::ZERO + Duration::from_millis(time);
        Some((time, lender.look(now, &view)?))
    })
}

#[test]
fn a_client_is_idle_only_while_no_bytes_move() {
    let half = std::iter::repeat_n(view(Phase::Read, 5, 0), 20);
    assert_eq!(look_often(None, Some(300), half), Some((300, Cause::Idle)));
    let uploads = || (1..).map(|bytes| view(Phase::Read, bytes, 0)).take(20);
    assert_eq!(look_often(None, Some(300), uploads()), None);
    // The server has replied early, and reads the rest of the request.
    let rest = uploads().map(|view| View {
        word: REQUEST.with(Phase::Idle),
        ..view
    });
    assert_eq!(look_often(None, Some(300), rest), None);
}

/// Otherwise the log would report a finished Hit as lost, because the server died while freeing the Hit's state.
#[test]
fn a_client_that_has_left_loses_nothing_when_the_server_dies() {
    let idle = View {
        has_line_ended: true,
        ..view(Phase::Idle, 5, 5)
    };
    assert_eq!(look_often(None, None, [idle].into_iter()), Some((0, Cause::LineEnded)));
    let left = View {
        has_client_left: true,
        ..idle
    };
    assert_eq!(look_often(None, None, [left].into_iter()), Some((0, Cause::ClientLeft)));
}

#[test]
fn a_request_waits_in_its_connection_while_the_server_prepares_itself() {
    let waits = View {
        word: LoanStateWord::first(7),
        has_unread: true,
        ..view(Phase::Lent, 0, 0)
    };
    let long = || std::iter::repeat_n(waits, 1000);
    assert_eq!(look_often(None, Some(300), long()), None);
    // The worker must have the request at its deadline.
    assert_eq!(look_often(Some(5000), None, long()), Some((4800, Cause::Needed)));
    let part = |bytes| View {
        is_incomplete: true,
        moved: Activity {
            input: bytes,
            output: 0,
        },
        ..waits
    };
    let upload = (1..10).map(part).chain(std::iter::repeat_n(part(10), 20));
    assert_eq!(look_often(None, Some(300), upload), Some((1200, Cause::Idle)));
    let cancelled = View {
        needs_worker: true,
        ..waits
    };
    let views = [waits, cancelled].into_iter();
    assert_eq!(look_often(None, None, views), Some((100, Cause::Needed)));
}

#[test]
fn a_server_that_writes_at_a_deadline_keeps_its_hit() {
    let busy = || (1..).map(|bytes| view(Phase::Write, 5, bytes)).take(20);
    assert_eq!(look_often(Some(500), None, busy()), None);
    let then_runs = busy().chain([view(Phase::Run, 5, 20)]);
    assert_eq!(look_often(Some(500), None, then_runs), Some((2000, Cause::Late)));
    let stopped = std::iter::repeat_n(view(Phase::Write, 5, 1), 20);
    assert_eq!(look_often(Some(500), None, stopped), Some((600, Cause::Late)));
}

#[test]
fn a_stop_ends_the_loan_as_soon_as_the_hit_can_continue() {
    let at = |millis| Moment::ZERO + Duration::from_millis(millis);
    // Follows the slot's own schedule for a second. The thread changes its phase after 10 ms.
    let end_of = |before: View, after: View| {
        let mut lender = Lender::new(at(0), LoanStateWord::first(7), None, None);
        lender.on_stop(at(0));
        let mut now = at(0);
        while lender.look(now, if now < at(10) { &before } else { &after }).is_none() {
            now = Some(lender.next_look()).filter(|next| *next < at(1000))?;
        }
        Some(now)
    };
    let (runs, idle) = (view(Phase::Run, 5, 0), view(Phase::Idle, 5, 0));
    let unread = View {
        has_unread: true,
        ..idle
    };
    assert_eq!(end_of(runs, runs), Some(at(0)));
    assert_eq!(end_of(idle, runs), Some(at(10)));
    assert_eq!(end_of(unread, unread), Some(at(100)));
    assert_eq!(end_of(view(Phase::Write, 5, 0), idle), None, "the job has finished");
}

#[test]
fn only_a_long_request_lets_its_client_wake_the_slot() {
    let mut lender = Lender::new(Moment::ZERO, LoanStateWord::first(7), None, None);
    lender.look_early();
    lender.look(Moment::ZERO + Duration::from_millis(1), &view(Phase::Run, 5, 0));
    assert!(!lender.awaits_input());
    assert_eq!(lender.next_look(), Moment::ZERO + FIRST_LOOK);
    lender.look(lender.next_look(), &view(Phase::Run, 5, 0));
    assert!(lender.awaits_input());
    assert_eq!(lender.next_look(), Moment::ZERO + FIRST_LOOK + LOOK_EVERY);
    lender.look(lender.next_look(), &view(Phase::Idle, 5, 5));
    assert!(!lender.awaits_input());
}
