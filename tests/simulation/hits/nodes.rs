//! The simulated processes and threads. Each wraps one of zhit's state machines with the state that its loop needs.

use std::time::Duration;

use bytes::Bytes;
use support::state_files;
use zhit::runtime::state::{SlotFile, WorkerFile};
use zhit_core::broker;
use zhit_core::protocol::ids::WorkerInstance;
use zhit_core::protocol::limits::{INTERVAL, LIVENESS};
use zhit_core::protocol::message::{Message, Register};
use zhit_core::protocol::{HitKey, Incarnation, Moment, SlotId, Term, WorkerId};
use zhit_core::session::{Config, Leave, Outcome, Session};
use zhit_core::slot::Slot;
use zhit_core::state::{LeaseRecord, WorkerState};

use super::handler::Handler;
use super::invariants::{Body, Books};
use super::plan::{ClientPlan, WorkerPlan};
use crate::seeds::{Verdict, require};
use crate::slot_thread::SlotThread;

/// When the state machine wants its next tick.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Alarm {
    pub(crate) at: Option<Moment>,
    /// The time of the last tick, and how many more ticks occurred at that same time. This exposes a state machine that
    /// spins instead of waiting.
    pub(crate) ticks: (Moment, u32),
}

/// The broker's process.
#[derive(Debug, Default)]
pub(crate) struct BrokerNode {
    /// `None` while no broker runs.
    pub(crate) machine: Option<broker::Machine>,
    /// Counts the brokers, so that a broker never receives messages meant for an earlier one.
    pub(crate) generation: u32,
    pub(crate) alarm: Alarm,
    /// Workers whose processes the broker watches.
    pub(crate) watched: Vec<WorkerInstance>,
    /// The leases in the broker's state file, which the next broker reads.
    pub(crate) leases: Vec<LeaseRecord>,
}

#[derive(Debug)]
pub(crate) struct WorkerNode {
    pub(crate) plan: WorkerPlan,
    pub(crate) incarnation: Incarnation,
    pub(crate) address: u32,
    pub(crate) is_alive: bool,
    pub(crate) term: Option<Term>,
    pub(crate) is_draining: bool,
    /// Indexes of the worker's slots in `World::slots`.
    pub(crate) slots: Vec<usize>,
    pub(crate) heartbeat_at: Option<Moment>,
    /// The state file. `None` before the worker has started.
    pub(crate) file: Option<WorkerFile>,
}

impl WorkerNode {
    pub(crate) fn new(plan: WorkerPlan, index: usize) -> Self {
        Self {
            plan,
            incarnation: Incarnation(index as u64 + 1),
            address: 0,
            is_alive: false,
            term: None,
            is_draining: false,
            slots: Vec::new(),
            heartbeat_at: None,
            file: None,
        }
    }

    pub(crate) fn create_state_file(&mut self) {
        self.file = Some(state_files::file(self.incarnation, self.plan.slots));
    }

    pub(crate) const fn member(&self) -> WorkerInstance {
        WorkerInstance::new(WorkerId(self.plan.id), self.incarnation)
    }

    /// Returns the contents of the state file, as the broker reads them.
    pub(crate) fn state(&self) -> Option<WorkerState> {
        let state = self.file.as_ref()?.state(self.member())?;
        Some(WorkerState {
            pid: self.pid(),
            alive: self.is_alive,
            ..state
        })
    }

    pub(crate) fn id(&self, number: u32) -> SlotId {
        let worker = WorkerId(self.plan.id);
        SlotId { worker, number }
    }

    pub(crate) const fn pid(&self) -> u32 {
        self.incarnation.0 as u32
    }

    /// Returns the heartbeat of the control thread.
    pub(crate) fn register(&self) -> Register {
        Register {
            slot: self.id(0),
            incarnation: self.incarnation,
            pid: self.pid(),
            pool: pool_name(self.plan.pool),
            slots: self.plan.slots,
            draining: self.is_draining,
            ..Register::default()
        }
    }

    pub(crate) fn goodbye(&self) -> Message {
        Message::Register(Register {
            leaves: true,
            ..self.register()
        })
    }
}

pub(crate) struct SlotNode {
    pub(crate) machine: Slot,
    pub(crate) worker: usize,
    pub(crate) address: u32,
    pub(crate) is_alive: bool,
    pub(crate) alarm: Alarm,
    pub(crate) handler: Option<Handler>,
    pub(crate) file: Option<SlotFile>,
    pub(crate) step_at: Option<Moment>,
    pub(crate) thread: SlotThread,
    /// Whether the slot declined a lease because it was busy, and the broker has not yet learnt that its Hit has ended.
    pub(crate) has_declined: bool,
}

impl SlotNode {
    pub(crate) fn new(worker: &WorkerNode, index: usize, number: u32) -> Self {
        let me = Register {
            slot: worker.id(number),
            incarnation: worker.incarnation,
            pid: worker.pid(),
            start_ticks: 0,
            pool: pool_name(worker.plan.pool),
            slots: worker.plan.slots,
            ..Register::default()
        };
        let file = worker.file.as_ref();
        Self {
            file: file.map(|file| file.slot(number)),
            machine: Slot::new(me, INTERVAL, LIVENESS),
            worker: index,
            address: 0,
            is_alive: true,
            alarm: Alarm::default(),
            handler: None,
            step_at: None,
            thread: SlotThread::default(),
            has_declined: false,
        }
    }
}

pub(crate) fn pool_name(pool: usize) -> String {
    format!("pool{pool}")
}

/// A client's process. It writes the requests and reads the replies of its plan.
#[derive(Debug)]
pub(crate) struct ClientNode {
    pub(crate) plan: ClientPlan,
    pub(crate) index: usize,
    pub(crate) key: HitKey,
    pub(crate) address: u32,
    /// `None` before the process has started.
    pub(crate) machine: Option<Session>,
    pub(crate) outcome: Option<Outcome>,
    /// When the client ended, and whether a slot had confirmed the Hit by then.
    pub(crate) ended_at: Moment,
    pub(crate) was_served: bool,
    pub(crate) has_crashed: bool,
    pub(crate) alarm: Alarm,
    pub(crate) step_at: Option<Moment>,
    /// The slot to which the listener passed this client's connection, if any.
    pub(crate) slot: Option<usize>,
    /// The number of the direct connection to the slot, and whether the client is still connecting.
    pub(crate) direct_connection: Option<u32>,
    pub(crate) is_connecting: bool,
    next_request: usize,
    written: u64,
    write_at: Moment,
    /// The piece that is being read: its remaining bytes, and whether it ends a reply.
    current_piece: Option<(u64, bool)>,
    read_at: Moment,
}

impl ClientNode {
    pub(crate) const fn new(plan: ClientPlan, index: usize, key: HitKey) -> Self {
        Self {
            plan,
            index,
            key,
            address: 0,
            machine: None,
            outcome: None,
            ended_at: Moment::ZERO,
            was_served: false,
            has_crashed: false,
            alarm: Alarm {
                at: None,
                ticks: (Moment::ZERO, 0),
            },
            step_at: None,
            slot: None,
            direct_connection: None,
            is_connecting: false,
            next_request: 0,
            written: 0,
            write_at: Moment::ZERO,
            current_piece: None,
            read_at: Moment::ZERO,
        }
    }

    /// Returns the number that identifies this client in ATTACH.
    pub(crate) const fn number(&self) -> u64 {
        self.index as u64 + 1
    }

    pub(crate) fn start(&mut self, now: Moment) {
        let config = Config {
            pool: pool_name(self.plan.pool),
            wait: Some(self.plan.wait),
            ttl: self.plan.ttl,
            timeout: self.plan.timeout,
            interval: INTERVAL,
            liveness: LIVENESS,
            leave: if self.plan.detaches {
                Leave::Detach
            } else {
                Leave::Close
            },
            routing: self.plan.routing,
            listener: u64::from(self.plan.is_caller),
            ..Config::default()
        };
        self.machine = Some(if self.plan.attaches {
            Session::attach(now, self.key, self.number(), config)
        } else {
            Session::open(now, self.key, config)
        });
    }

    /// Writes requests and reads replies until the client has to wait.
    pub(crate) fn write_and_read(&mut self, now: Moment, books: &mut Books) -> Verdict {
        let Some(mut machine) = self.machine.take() else {
            return Ok(());
        };
        // A listener reads nothing from a caller until a slot has the connection.
        if !self.plan.is_caller || self.slot.is_some() {
            self.write(now, &mut machine, books);
        }
        let read = self.read(now, &mut machine, books);
        self.machine = Some(machine);
        let next = [self.write_at, self.read_at].into_iter().filter(|at| *at > now).min();
        self.step_at = next;
        read
    }

    fn write(&mut self, now: Moment, machine: &mut Session, books: &Books) {
        while self.write_at <= now {
            let Some(length) = books.requests[self.index].get(self.next_request) else {
                machine.complete();
                return;
            };
            let Some(room) = machine.room() else { return };
            let left = length - self.written;
            let chunk = left.min(room as u64).min(self.plan.chunk_max);
            if chunk == 0 && left > 0 {
                return;
            }
            // Every other request ends with a separate, empty write, as happens when a pipe is closed after its last
            // byte.
            let end = chunk == left && (left == 0 || self.next_request.is_multiple_of(2));
            let body = Body::request(self.index, machine.seq());
            let bytes: Bytes = body.piece(self.written, chunk);
            machine.write(now, bytes, end);
            self.written += chunk;
            if !self.plan.chunk_pause.is_zero() {
                self.write_at = now + self.plan.chunk_pause;
            }
            if end {
                (self.next_request, self.written) = (self.next_request + 1, 0);
                if !self.plan.request_pause.is_zero() {
                    self.write_at = now + self.plan.request_pause;
                }
            }
        }
    }

    fn read(&mut self, now: Moment, machine: &mut Session, books: &mut Books) -> Verdict {
        let (chunk_max, pause) = self.plan.slow_reads.unwrap_or((u64::MAX, Duration::ZERO));
        while self.read_at <= now {
            let Some((left, ended)) = self.current_piece.take() else {
                let Some(piece) = machine.next_reply() else {
                    return Ok(());
                };
                books.read(self.index, self.plan.hit, &piece)?;
                self.current_piece = Some((piece.bytes.len() as u64, piece.end.is_some()));
                continue;
            };
            let chunk = left.min(chunk_max);
            let all = chunk == left;
            machine.consumed(chunk, all && ended);
            if !all {
                self.current_piece = Some((left - chunk, ended));
            }
            if left > 0 && !pause.is_zero() {
                self.read_at = now + pause;
            }
        }
        Ok(())
    }

    /// Whether the client has ended or crashed.
    pub(crate) const fn is_finished(&self) -> bool {
        self.has_crashed || self.outcome.is_some()
    }

    /// Checks the client's result against what really happened.
    pub(crate) fn check(&self, books: &Books) -> Verdict {
        let (Some(outcome), Some(machine)) = (&self.outcome, &self.machine) else {
            return require(self.has_crashed, "everything finishes after the faults end", || {
                format!("client {}", self.index)
            });
        };
        books.check_outcome(self.index, self.plan.hit, outcome, machine.ledger())
    }
}
