//! Starts co-processes before their Hits, and keeps them ready (`--warm`).

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use tracing::warn;
use zhit_core::health::Event;
use zhit_core::protocol::{Moment, SlotId};

use crate::layout::Handler;
use crate::os::clock;
use crate::worker::generation::Generation;
use crate::worker::handler::{Coprocess, RequestContext};
use crate::worker::scratch::Scratch;
use crate::worker::shared::{ShutdownOrder, WorkerShared};

/// How often the warm co-processes are checked. One that exits immediately is replaced no more often than this.
const CHECK_EVERY: Duration = Duration::from_secs(1);

/// How long to wait before replacing a used co-process. Starting another one immediately would slow down the first
/// reply.
const REPLACE_AFTER: Duration = Duration::from_millis(5);

/// The programs of a slot that no Hit has used yet.
pub(super) struct WarmPrograms {
    worker: Arc<WorkerShared>,
    slot: SlotId,
    /// Ordered from oldest to newest.
    programs: VecDeque<Coprocess>,
    /// The options with which they were started.
    options: Option<Arc<Generation>>,
    started: u64,
    /// How many reused programs counted as warm at the last check.
    reused: usize,
    /// When to check them next; `None` means immediately.
    check_at: Option<Moment>,
}

impl WarmPrograms {
    pub(super) const fn new(worker: Arc<WorkerShared>, slot: SlotId) -> Self {
        Self {
            worker,
            slot,
            programs: VecDeque::new(),
            options: None,
            started: 0,
            reused: 0,
            check_at: None,
        }
    }

    /// The oldest usable program for a Hit with these options.
    pub(super) fn take(&mut self, now: Moment, options: &Arc<Generation>) -> Option<Coprocess> {
        self.check_at = Some(now + REPLACE_AFTER);
        self.drop_outdated(options);
        while let Some(mut program) = self.programs.pop_front() {
            if program.is_usable(now) && !program.has_lost_file() {
                return Some(program);
            }
        }
        None
    }

    /// Starts a program that belongs to no Hit. It has its own scratch directory, and its own entry in the state file.
    pub(super) fn start(&mut self, now: Moment, options: &Arc<Generation>) -> Result<Coprocess, String> {
        let worker = &self.worker;
        let slot = self.slot;
        let Some(group_record) = worker.presence.file().slot(slot.number).group_ahead() else {
            return Err("cannot start another program until earlier ones have exited; lower --warm".to_owned());
        };
        self.started += 1;
        let scratch = Arc::new(Scratch::new(worker.presence.scratch(), slot, "ahead-", &self.started));
        let context = RequestContext {
            kill_memory: options.kill_memory,
            // A program that a reload is testing says nothing about the one that serves.
            health: worker.is_current(options).then_some(&worker.health),
            group_record: Some(group_record),
            ..worker.request_context(slot, &scratch, options.grace)
        };
        Coprocess::start(&options.handler, &options.dir, &context, now)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.programs.is_empty()
    }

    /// Stops co-processes that were started with different options. After SIGHUP, even the same program may be a new
    /// version.
    fn drop_outdated(&mut self, options: &Arc<Generation>) {
        if !self.options.as_ref().is_some_and(|known| Arc::ptr_eq(known, options)) {
            self.programs.clear();
            self.options = Some(Arc::clone(options));
        }
    }

    /// Stops all warm co-processes.
    pub(super) fn clear(&mut self) {
        self.programs.clear();
        self.check_at = None;
    }

    /// Whether the next program has started, and will be kept after its Hit.
    pub(super) fn has_reusable_program(&self) -> bool {
        let reuses = self
            .options
            .as_ref()
            .is_some_and(|known| known.handler.reuse().is_some());
        reuses && self.programs.front().is_some_and(|program| !program.is_starting())
    }

    /// The programs that need turns, because they have yet to answer `--init`.
    pub(super) fn initializing(&self) -> impl Iterator<Item = &Coprocess> {
        self.programs.iter().filter(|program| program.is_initializing())
    }

    pub(super) fn turn(&mut self, now: Moment) {
        for program in self.programs.iter_mut().filter(|program| program.is_initializing()) {
            program.turn_unused(now);
        }
    }

    /// Drops co-processes that have exited or are outdated, and starts one if some are missing. `reused` programs count
    /// as warm ones.
    pub(super) fn replenish(&mut self, reused: usize) {
        let options = self.worker.reloadable();
        let warm = match options.handler {
            // A warm program could take the lock or licence that the tested one needs.
            _ if self.worker.candidate().is_some() => return self.check_at = None,
            Handler::Coprocess { warm: warm @ 1.., .. } if !self.worker.has_order(ShutdownOrder::Drain) => {
                warm as usize
            }
            _ => return self.clear(),
        };
        let now = clock::now();
        if reused < self.reused {
            self.check_at = Some(now + REPLACE_AFTER);
        }
        self.reused = reused;
        if self.check_at.is_some_and(|at| now < at) {
            return;
        }
        self.drop_outdated(&options);
        let has_lost_some = self.drop_unusable(now);
        self.check_at = Some(now + CHECK_EVERY);
        if has_lost_some || self.programs.len() + reused >= warm {
            return;
        }
        match self.start(now, &options) {
            Ok(program) => {
                self.programs.push_back(program);
                // More may be missing, so check again in the next turn.
                self.check_at = None;
            }
            Err(note) => warn!(slot = %self.slot, "{note}"),
        }
    }

    /// Drops unusable programs and logs the cause. Returns whether there were any.
    fn drop_unusable(&mut self, now: Moment) -> bool {
        let before = self.programs.len();
        let too_large = self.programs.iter().find_map(Coprocess::memory_note);
        let mut failed_init = None;
        self.programs.retain_mut(|program| {
            let is_usable = program.is_usable(now);
            if let Some(cause) = program.start_failure() {
                failed_init = Some(cause.to_owned());
            }
            is_usable
        });
        let has_lost_some = self.programs.len() < before;
        let slot = self.slot;
        if let Some(note) = too_large {
            warn!(%slot, "before its first request, {note}; raise the limit");
        } else if let Some(cause) = failed_init {
            self.worker.health.on(now, Event::StartFailed(cause));
        } else if has_lost_some {
            warn!(%slot, "a warm handler exited or wrote output before its first request");
        }
        has_lost_some
    }

    /// When to call [`replenish`](Self::replenish) next.
    pub(super) const fn check_at(&self) -> Option<Moment> {
        self.check_at
    }
}
