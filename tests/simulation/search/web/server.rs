//! A worker's server, with one thread for each line. Imitates `zhit.h`, one system call or atomic swap at a time.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use zhit_core::frame::{Decoder, Frame};
use zhit_core::lender::{LoanStateWord, Phase, RequestTimes};
use zhit_core::protocol::Moment;

use super::caller::{Answer, Connection, EARLIER_REQUEST, Request, SUBJECTS_REQUEST};
use super::setup::Flaw;
use super::{LISTENER, judge, wake};
use crate::search::judge::on_run;
use crate::search::network::{Event, Node};
use crate::search::worker::SERVER_STARTS_IN;
use crate::search::world::{Transition, World, ms};

/// Until the worker notices a server's death, a slot can still get one of its lines.
const DEATH_NOTICED_IN: Duration = ms(2);

/// How long a server survives its worker.
const ORPHAN_LIVES_FOR: Duration = ms(1);

#[derive(Default)]
pub(super) struct Server {
    pub(super) threads: Vec<Rc<RefCell<Thread>>>,
    /// Whether the slot has done something that wakes a thread.
    pub(super) has_news: bool,
    /// Set when both the worker and the server are dead.
    pub(super) is_gone: bool,
    seems_alive_until: Moment,
    ready_at: Moment,
}

impl Server {
    pub(super) fn seems_ready(&self, now: Moment) -> bool {
        now < self.seems_alive_until || self.ready_at <= now
    }

    pub(super) const fn notice_death(&mut self) {
        self.seems_alive_until = Moment::ZERO;
    }

    pub(super) fn connect(&mut self, now: Moment) -> Option<Rc<RefCell<Thread>>> {
        if !self.seems_ready(now) {
            return None;
        }
        let thread = Rc::new(RefCell::new(Thread::new(now)));
        if now < self.ready_at {
            thread.borrow_mut().next = Step::Killed;
        } else {
            self.threads.push(Rc::clone(&thread));
        }
        Some(thread)
    }
}

/// What a thread does next.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Step {
    ReadLine,
    CheckSlot,
    SwapToRead,
    Mark,
    RemoveCopy,
    SwapToRun,
    Run,
    WorkUntil(Moment),
    WriteReply,
    SwapToIdle,
    AwaitCaller,
    ReportEnd,
    Ended,
    Killed,
}

/// A thread, with the line and the memory that it shares with its slot.
pub(super) struct Thread {
    pub(super) input: Vec<u8>,
    pub(super) has_input_ended: bool,
    pub(super) has_lost_slot: bool,
    pub(super) output: Option<Frame>,
    pub(super) word: LoanStateWord,
    pub(super) times: RequestTimes,
    lent: Option<Connection>,
    request: Option<Request>,
    next: Step,
}

impl Thread {
    const fn new(now: Moment) -> Self {
        Self {
            input: Vec::new(),
            has_input_ended: false,
            has_lost_slot: false,
            output: None,
            word: LoanStateWord::first(1),
            times: RequestTimes { began: now, ended: now },
            lent: None,
            request: None,
            next: Step::ReadLine,
        }
    }

    pub(super) const fn has_ended(&self) -> bool {
        matches!(self.next, Step::Ended | Step::Killed)
    }

    pub(super) fn was_killed(&self) -> bool {
        self.next == Step::Killed
    }

    /// Receives a connection, with a copy of its request. Without one, the thread waits for the slot.
    pub(super) fn on_lent(&mut self, connection: Connection) {
        self.request = connection.unread.get();
        if !self.has_ended() && self.request.is_some() {
            self.lent = Some(connection);
            self.next = Step::CheckSlot;
        }
    }

    fn leave_loan(&mut self, next: Step) {
        self.lent = None;
        self.next = next;
    }

    /// Changes the word unless the slot has ended the loan, like `zhit_step_`.
    fn swap(&mut self, phase: Phase, next: Step) -> bool {
        match self.word.phase {
            Phase::Back if phase == Phase::Write => self.leave_loan(Step::WriteReply),
            Phase::Back => self.leave_loan(Step::ReadLine),
            Phase::Over => self.leave_loan(Step::Ended),
            _ => {
                self.word.phase = phase;
                self.word.request = 1;
                self.next = next;
            }
        }
        self.lent.is_some()
    }

    fn read_line(&mut self) -> Option<Transition> {
        let mut input = Bytes::from(std::mem::take(&mut self.input));
        let mut decoder = Decoder::default();
        while !input.is_empty() {
            if let Some(Frame::Body { bytes, last: true }) = decoder.next(&mut input).unwrap() {
                self.request = Some([bytes[0], bytes[1]]);
                self.next = Step::Run;
                return Some(Transition::SERVER_READ);
            }
        }
        if self.has_input_ended {
            self.next = Step::Ended;
        }
        None
    }

    fn write_reply(&mut self, now: Moment) {
        self.times.ended = now;
        if let Some(connection) = &self.lent {
            connection.tell(Answer::Reply);
            self.next = Step::SwapToIdle;
        } else {
            let bytes = Bytes::from_static(b"ok");
            self.output = Some(Frame::Body { bytes, last: true });
            self.next = Step::ReadLine;
        }
    }

    /// Takes the next step, unless the thread must wait. Returns a transition if others can see that step.
    fn step(&mut self, world: &mut World, index: usize) -> Option<Transition> {
        let now = world.net.now;
        let flaw = world.web.setup.flaw;
        let marks_late = flaw == Some(Flaw::MarksAfterReading);
        match self.next {
            Step::ReadLine => return self.read_line(),
            Step::CheckSlot if self.has_lost_slot => self.leave_loan(Step::Ended),
            Step::CheckSlot => {
                self.next = Step::SwapToRead;
                return Some(Transition::Did("the server has seen that its worker lives"));
            }
            Step::SwapToRead => {
                self.times.began = now;
                if self.swap(Phase::Read, if marks_late { Step::RemoveCopy } else { Step::Mark }) {
                    return Some(Transition::Did("the server has taken the loan"));
                }
            }
            Step::Mark => {
                self.lent.as_ref()?.is_marked.set(flaw != Some(Flaw::NeverMarks));
                self.next = if marks_late { Step::SwapToRun } else { Step::RemoveCopy };
                return Some(Transition::SERVER_MARKED);
            }
            Step::RemoveCopy => {
                if self.lent.as_ref()?.unread.take().is_some() {
                    self.next = if marks_late { Step::Mark } else { Step::SwapToRun };
                    return Some(Transition::SERVER_READ);
                }
                self.leave_loan(Step::Ended);
            }
            Step::SwapToRun => _ = self.swap(Phase::Run, Step::Run),
            Step::Run => {
                self.next = Step::WorkUntil(now + run(world, index, self.request?));
                return Some(Transition::Did("the server has begun its work"));
            }
            Step::WorkUntil(until) if now < until => {}
            Step::WorkUntil(_) if self.lent.is_none() => self.next = Step::WriteReply,
            Step::WorkUntil(_) => {
                self.swap(Phase::Write, Step::WriteReply);
                return Some(Transition::Did("the server has finished its work"));
            }
            Step::WriteReply => {
                self.write_reply(now);
                return Some(Transition::Did("the server has replied"));
            }
            Step::SwapToIdle => {
                self.swap(Phase::Idle, Step::AwaitCaller);
                return Some(Transition::Did("the server has become idle"));
            }
            Step::AwaitCaller => {
                let has_input_ended = self.lent.as_ref()?.has_left.get() || self.word.phase == Phase::Over;
                if has_input_ended && self.swap(Phase::Over, Step::ReportEnd) {
                    return Some(Transition::LOAN_OVER);
                }
            }
            Step::ReportEnd => {
                self.output = Some(Frame::GivenBack(Bytes::new()));
                self.leave_loan(Step::Ended);
            }
            Step::Ended | Step::Killed => {}
        }
        None
    }
}

/// Starts a request, and returns how long it takes.
fn run(world: &mut World, index: usize, request: Request) -> Duration {
    let client = usize::from(request[0]);
    let mut work = ms(1);
    if request != EARLIER_REQUEST {
        work = world.clients[client].work;
        on_run(world, client, request[1], index);
    }
    world.net.schedule(work, Node::Server(index), Event::Tick);
    work
}

pub(in crate::search) fn on_event(world: &mut World, index: usize, event: &Event) {
    if let Event::Sigterm = event {
        return kill(world, index);
    }
    if world.leased_worker == Some(index)
        && world.subject().is_under_way(world.net.now)
        && std::mem::take(&mut world.web.setup.has_crash)
    {
        kill(world, index);
        world.pass(Transition::Did("the server has crashed"));
        return;
    }
    let server = Rc::clone(&world.web.threads[index].io.server);
    let threads = server.borrow().threads.clone();
    for thread in threads {
        run_thread(world, index, &thread);
        if thread.borrow().has_ended() || thread.borrow().output.is_some() {
            wake(world, Node::Slot(index));
        }
    }
    server
        .borrow_mut()
        .threads
        .retain(|thread| !thread.borrow().has_ended());
}

fn run_thread(world: &mut World, index: usize, thread: &RefCell<Thread>) {
    while world.is_running(Node::Server(index)) {
        let step = thread.borrow().next;
        let transition = thread.borrow_mut().step(world, index);
        if thread.borrow().next == step {
            return;
        }
        let is_subjects = thread.borrow().request == Some(SUBJECTS_REQUEST);
        if is_subjects && let Some(transition) = transition {
            if step != Step::CheckSlot {
                judge::on_server_began(world, index);
            }
            world.pass(transition);
        }
    }
}

pub(in crate::search) fn kill(world: &mut World, index: usize) {
    world.note(format_args!("server {index} dies"));
    judge::on_server_lost(world, index);
    let server = Rc::clone(&world.web.threads[index].io.server);
    let mut server = server.borrow_mut();
    for thread in server.threads.drain(..) {
        thread.borrow_mut().leave_loan(Step::Killed);
    }
    server.seems_alive_until = world.net.now + DEATH_NOTICED_IN;
    server.ready_at = world.net.now + SERVER_STARTS_IN;
    server.is_gone = !world.workers[index].is_alive;
    world.net.end_pause(Node::Server(index));
    world.net.schedule(SERVER_STARTS_IN, Node::Slot(index), Event::Tick);
    wake(world, if server.is_gone { LISTENER } else { Node::Slot(index) });
}

/// The kernel kills a dead worker's server, but a running thread may first take a few more steps.
pub(super) fn on_worker_ended(world: &mut World, index: usize) {
    if world.net.is_paused(Node::Server(index)) {
        kill(world, index);
    } else {
        world
            .net
            .schedule(ORPHAN_LIVES_FOR, Node::Server(index), Event::Sigterm);
    }
}
