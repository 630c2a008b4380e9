//! The worker of a host. Its handlers echo each request, or crash. A handler that serves a whole Hit saves its
//! work when it exits, or fails to.

use zhit_core::protocol::limits::{INTERVAL, LIVENESS};
use zhit_core::protocol::message::{Channel, ExitVerdict, LastHit, ProgramExit, Register};
use zhit_core::protocol::{Incarnation, Message, Moment, SlotId, Status, WorkerId, WorkerInstance};
use zhit_core::slot::{Action, End as HandlerEnd, NextHandler, Slot};
use zhit_core::state::{SlotState, Step, WorkerState};

use super::books::{Books, Request, Run};
use super::network::{End, Line, Network, Process, line_of};
use super::plan::{POOL, START, fails};

/// The chance in percent that a program fails to save its work.
const FAILED_SAVES: f64 = 30.0;

/// The index of the slot that listens at this endpoint.
pub(super) fn slot_of(endpoint: &str) -> usize {
    let (_, index) = endpoint.split_once("://").expect("an endpoint");
    index.parse().expect("the index of a slot")
}

struct Thread {
    /// Its host, and its index in the worker.
    place: (usize, usize),
    slot: Slot,
    /// Every connection that the slot has made to a broker. The last one is current.
    lines: Vec<Line>,
    /// Its record in the worker's state file.
    last: Option<LastHit>,
    /// The running request, and when its handler ends.
    work: Option<(Request, Moment)>,
    /// When the program of a Hit that is over exits.
    exits_at: Option<Moment>,
    /// The client whose process the slot is watching.
    watched: Option<usize>,
}

pub(super) struct Worker {
    member: WorkerInstance,
    threads: Vec<Thread>,
    /// The connection of the control thread.
    line: Line,
    heartbeat: Register,
    heartbeat_at: Moment,
}

impl Worker {
    pub(super) fn new(network: &mut Network, host: usize, number: u32) -> Self {
        let member = WorkerInstance {
            worker: WorkerId(number),
            incarnation: Incarnation(number.into()),
        };
        let slots = network.plan.slots[host];
        let registration = |number| Register {
            slot: SlotId::new(member.worker, number),
            incarnation: member.incarnation,
            pid: 2,
            pool: POOL.to_owned(),
            slots,
            ..Register::default()
        };
        let reports_exit = network.plan.exit_max.is_some();
        let mut connect = || network.connect(Process::Worker(host), host, true);
        let thread = |number| {
            let index = number as usize - 1;
            let mut slot = Slot::new(registration(number), INTERVAL, LIVENESS);
            slot.set_endpoints(vec![format!("ipc://{index}"), format!("tcp://{index}")]);
            slot.set_reports_exit(reports_exit);
            slot.set_serves_methods(true);
            Thread {
                place: (host, index),
                slot,
                lines: vec![connect()],
                last: None,
                work: None,
                exits_at: None,
                watched: None,
            }
        };
        Self {
            member,
            threads: (1..=slots).map(thread).collect(),
            line: connect(),
            heartbeat: registration(0),
            heartbeat_at: START,
        }
    }

    /// Kills the worker and starts its successor. Returns the dead worker's state file.
    pub(super) fn replace(&mut self, network: &mut Network, host: usize) -> WorkerState {
        network.note(Process::Worker(host), "worker dies");
        network.on_worker_died(host);
        let next = Self::new(network, host, self.member.worker.0 + 1);
        let dead = std::mem::replace(self, next);
        let slots = dead.threads.into_iter().map(|thread| SlotState {
            last: thread.last,
            group: None,
        });
        WorkerState {
            member: dead.member,
            pool: POOL.to_owned(),
            slots: slots.collect(),
            ..WorkerState::default()
        }
    }

    pub(super) fn is_idle(&self) -> bool {
        self.threads.iter().all(|thread| thread.slot.serving().is_none())
    }

    pub(super) fn on_message(&mut self, network: &mut Network, books: &mut Books, line: Line, message: Message) {
        let mut out = Vec::new();
        if let Some(index) = network.slot(line) {
            let thread = &mut self.threads[index];
            thread
                .slot
                .on_direct(network.now, network.peer(line), &message, &mut out);
            thread.perform(network, books, out);
        } else if let Some(thread) = self.threads.iter_mut().find(|thread| thread.lines.contains(&line)) {
            thread.slot.on_message(network.now, message, &mut out);
            thread.perform(network, books, out);
        }
    }

    pub(super) fn tick(&mut self, network: &mut Network, books: &mut Books) {
        if self.heartbeat_at <= network.now && !self.threads.is_empty() {
            self.heartbeat_at = network.now + INTERVAL;
            network.keep_up(&mut self.line);
            network.send(self.line, End::Callee, Message::Register(self.heartbeat.clone()));
        }
        for thread in &mut self.threads {
            thread.tick(network, books);
        }
    }
}

impl Thread {
    fn line(&self) -> Line {
        *self.lines.last().expect("a slot has a connection")
    }

    fn tick(&mut self, network: &mut Network, books: &mut Books) {
        let (now, mut line, mut out) = (network.now, self.line(), Vec::new());
        network.keep_up(&mut line);
        if line != self.line() {
            self.lines.push(line);
            self.slot.register_again(now);
        }
        if let Some((request, _)) = self.work.take_if(|(_, until)| *until <= now) {
            self.end_request(network, books, request);
        }
        if self.exits_at.take_if(|at| *at <= now).is_some() {
            self.exit_program(network, books);
        }
        if self.watched.take_if(|client| books.exited.contains(client)).is_some()
            && let Some(hit) = self.slot.hit()
        {
            hit.on_process_ended(&mut out);
        }
        self.slot.on_tick(now, &mut out);
        self.perform(network, books, out);
    }

    fn end_request(&mut self, network: &mut Network, books: &mut Books, request: Request) {
        let (hit, mut out) = (self.slot.hit().expect("a handler has a Hit"), Vec::new());
        let crashes = network.plan.crashes;
        let end = if crashes > 0.0 && network.rng.chance(crashes) {
            network.note(Process::Worker(self.place.0), "handler crashes");
            books.crashed.insert(hit.key());
            hit.on_program_exit(ProgramExit {
                verdict: ExitVerdict::Failed,
                note: "its program crashed".to_owned(),
            });
            HandlerEnd {
                reply: None,
                next: NextHandler::Nothing("its program crashed".to_owned()),
            }
        } else {
            hit.on_output(Channel::Body, request.to_bytes());
            let has_program = network.plan.exit_max.is_some();
            let status = if fails(hit.key(), request) {
                Status::Exit(1)
            } else {
                Status::Ok
            };
            HandlerEnd {
                reply: Some((status, String::new())),
                next: if has_program {
                    NextHandler::Same
                } else {
                    NextHandler::New
                },
            }
        };
        hit.on_end(network.now, end, &mut out);
        self.perform(network, books, out);
    }

    fn exit_program(&mut self, network: &mut Network, books: &mut Books) {
        let (hit, mut out) = (self.slot.hit().expect("a program has a Hit"), Vec::new());
        let has_saved = !network.rng.chance(FAILED_SAVES);
        books.exits.insert(hit.key(), (network.now, has_saved));
        if !has_saved {
            hit.on_program_exit(ProgramExit {
                verdict: ExitVerdict::Failed,
                note: "its program could not save".to_owned(),
            });
        }
        let next = NextHandler::Nothing("its program exited".to_owned());
        hit.on_end(network.now, HandlerEnd { reply: None, next }, &mut out);
        self.perform(network, books, out);
    }

    fn start_request(&mut self, network: &mut Network, books: &mut Books, seq: u64) {
        let hit = self.slot.hit().expect("a request has a Hit");
        let request = Request::from_bytes(&hit.next_input().expect("a request has input").bytes);
        let run = Run {
            request,
            seq,
            slot: self.place,
            started_at: network.now,
        };
        books.runs.entry(hit.key()).or_default().push(run);
        let work = network.rng.micros(0..network.plan.work_max.as_micros() as u64 + 1);
        self.work = Some((request, network.now + work));
    }

    fn record(&mut self, now: Moment, books: &mut Books, step: Step) {
        if let Step::Leased { key, ttl, attach } = step {
            self.last = Some(LastHit {
                key,
                attach,
                ttl_ms: ttl.as_millis() as u32,
                started: 0,
                answered: 0,
                over: None,
                owner: String::new(),
                listener: 0,
                cause: String::new(),
            });
        }
        let last = self.last.as_mut().expect("each step follows a lease");
        match step {
            Step::Attached(attach) => last.attach = attach,
            Step::Started(seq) => last.started = seq,
            Step::Answered(seq) => last.answered = seq,
            Step::Ended(reason) => {
                last.over = Some(reason);
                self.watched = None;
                books.ended_at.insert((self.place.0, last.key), now);
            }
            Step::Leased { .. } | Step::Lent | Step::NotLent => {}
        }
    }

    fn perform(&mut self, network: &mut Network, books: &mut Books, actions: Vec<Action>) {
        self.slot.check_invariants();
        let (host, _) = self.place;
        for action in actions {
            match action {
                Action::Send(message) => _ = network.send(self.line(), End::Callee, message),
                Action::SendDirect(peer, message) => {
                    if !network.send(line_of(peer), End::Caller, message)
                        && let Some(hit) = self.slot.hit()
                    {
                        hit.on_direct_disconnected(peer);
                    }
                }
                Action::Start { seq, .. } => self.start_request(network, books, seq),
                Action::Stop => self.work = self.work.map(|(request, _)| (request, network.now)),
                Action::Retire => {
                    let key = self.slot.serving().expect("a program has a Hit").key;
                    books.retired_at.insert(key, network.now);
                    let longest = network.plan.exit_max.expect("only a program outlasts its request");
                    self.exits_at = Some(network.now + network.rng.micros(0..longest.as_micros() as u64));
                }
                // Each machine has its own PID namespace, so a slot can watch only local clients.
                Action::Watch(process) if process.namespace as usize == host => {
                    if let Some(hit) = self.slot.hit() {
                        hit.on_process_watched();
                        self.watched = Some(process.pid as usize);
                    }
                }
                Action::Record(step) => self.record(network.now, books, step),
                _ => {}
            }
        }
    }
}
