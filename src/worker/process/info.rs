//! The facts about one server process that its supervisor, Hits and reports share. Each process gets a new record.

use std::collections::BTreeSet;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};

use zhit_core::protocol::{Moment, Status};

use super::crash::Crash;
use super::debugger::Debugger;
use super::hang::Hang;
use super::last_output::{OutputUser, SharedLastOutput};
use super::memory::LoanMemory;
use crate::os::{Snapshot, clock, start_ticks};
use crate::runtime::state::ServedHit;
use crate::sandbox::Granted;
use crate::sync;
use crate::worker::handler::MemoryGuard;

pub(crate) struct ProcessInfo {
    pub(crate) pid: u32,
    pub(crate) start_ticks: u64,
    /// Whether it runs in a sandbox. If so, zhit does not trust its account of what it ran.
    pub(crate) is_sandboxed: bool,
    /// The files that its sandbox allows.
    pub(crate) granted: Option<Arc<Granted>>,
    /// Whether it is held at a crash. Unset with `--no-live-stacks`, and in a sandbox.
    pub(crate) has_live_stacks: bool,
    pub(crate) debugger: Debugger,
    /// The shared memory for lent connections, which shows which requests are running.
    pub(crate) memory: Option<LoanMemory>,
    /// Enforces `--kill-memory`.
    pub(crate) guard: Option<Arc<MemoryGuard>>,
    /// Set with `--output-in-errors`.
    pub(crate) last_output: Option<SharedLastOutput>,
    /// The slots whose Hits it is serving.
    slots: Mutex<BTreeSet<u32>>,
    /// The Hits that the process has not ended although their slots have moved on, each with its slot number.
    left: Mutex<Vec<(u32, ServedHit)>>,
    /// Set once it has been counted as hung.
    pub(crate) has_hung: AtomicBool,
    hang: Mutex<Hang>,
    /// A possible cause of a hang, for the report.
    pub(crate) hang_hint: OnceLock<String>,
    /// Set if zhit killed it because a client stopped its request.
    pub(crate) is_killed_for_client: AtomicBool,
    /// Set once a Hit has reported its crash to the worker's health.
    pub(crate) is_crash_counted: AtomicBool,
    /// The deadline for the snapshot of its hang, or the time when the last one was finished.
    read_until: Mutex<Option<Moment>>,
    /// Set once the supervisor has found a Python server in its crash.
    pub(crate) python_crash: OnceLock<Crash>,
    /// The snapshot that was taken just before its end, or why that failed. Its report takes it away.
    snapshot: Mutex<Option<Result<Snapshot, String>>>,
    /// Its exit status, and a description for messages.
    pub(crate) end: OnceLock<(Status, String)>,
}

impl ProcessInfo {
    pub(crate) fn new(pid: u32, memory: Option<LoanMemory>) -> Self {
        Self {
            pid,
            start_ticks: start_ticks(pid).unwrap_or(0),
            is_sandboxed: false,
            granted: None,
            has_live_stacks: false,
            debugger: Debugger::new(pid),
            memory,
            guard: None,
            last_output: None,
            slots: Mutex::default(),
            left: Mutex::default(),
            has_hung: AtomicBool::new(false),
            hang: Mutex::default(),
            hang_hint: OnceLock::new(),
            is_killed_for_client: AtomicBool::new(false),
            is_crash_counted: AtomicBool::new(false),
            read_until: Mutex::default(),
            python_crash: OnceLock::new(),
            snapshot: Mutex::default(),
            end: OnceLock::new(),
        }
    }

    /// Whether the report about this process's hang is still missing its stacks. The worker reads no memory that
    /// a sandbox controls, so the stacks must come from the core file.
    pub(crate) fn owes_stacks(&self) -> bool {
        self.is_sandboxed && self.read_until().is_some()
    }

    /// With live stacks, lets `zhit.h` stop the process at a fatal signal, or forbids that.
    pub(crate) fn allow_stop(&self, is_allowed: bool) {
        if self.has_live_stacks
            && let Some(memory) = &self.memory
        {
            memory.allow_stop(is_allowed.then_some(self.pid));
        }
    }

    /// The fatal signal at which the process is held.
    pub(crate) fn crash(&self) -> Option<Crash> {
        if !self.has_live_stacks {
            return None;
        }
        let announced = self.memory.as_ref()?.crash();
        announced.or_else(|| self.python_crash.get().copied())
    }

    /// Whether zhit killed it for exceeding its memory limit. It may not have exited yet.
    pub(crate) fn is_too_large(&self) -> bool {
        self.guard.as_ref().is_some_and(|guard| guard.excess().is_some())
    }

    /// Call this when a Hit or a broadcast begins. Returns `None` if the pool's errors quote no output.
    pub(crate) fn add_output_user(&self) -> Option<OutputUser> {
        let output = self.last_output.as_ref()?;
        let has_unended_hits = !self.left().is_empty();
        Some(OutputUser::begin(output, has_unended_hits))
    }

    pub(crate) fn slots(&self) -> MutexGuard<'_, BTreeSet<u32>> {
        sync::lock(&self.slots)
    }

    pub(crate) fn left(&self) -> MutexGuard<'_, Vec<(u32, ServedHit)>> {
        sync::lock(&self.left)
    }

    pub(crate) fn hang(&self) -> MutexGuard<'_, Hang> {
        sync::lock(&self.hang)
    }

    pub(crate) fn snapshot(&self) -> MutexGuard<'_, Option<Result<Snapshot, String>>> {
        sync::lock(&self.snapshot)
    }

    pub(crate) fn read_until(&self) -> MutexGuard<'_, Option<Moment>> {
        sync::lock(&self.read_until)
    }

    /// Whether zhit is taking the snapshot of a hang. The process must not be terminated until that is done.
    pub(crate) fn is_being_read(&self) -> bool {
        self.read_until().is_some_and(|until| clock::now() < until)
    }
}
