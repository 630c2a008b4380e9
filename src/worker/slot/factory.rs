//! Starts the handlers of a slot: a new process, a builtin, or a co-process that was started in advance (`--warm`).

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use tracing::warn;
use zhit_core::protocol::{Moment, SlotId};

use crate::layout::Handler;
use crate::os::clock;
use crate::worker::handler::{self, Coprocess, RequestContext, RunningHandler};
use crate::worker::options::WorkerOptions;
use crate::worker::scratch::Scratch;
use crate::worker::shared::{Order, Worker};

/// How often the warm co-processes are checked. A co-process that exits at once is replaced only this often.
const CHECK_EVERY: Duration = Duration::from_secs(1);

/// How long to wait before a used co-process is replaced. Starting another one at once would slow down the first reply.
const REPLACE_AFTER: Duration = Duration::from_millis(5);

/// A handler, or the reason why it could not be started.
type StartResult = Result<Box<dyn RunningHandler>, String>;

/// Starts handlers, and keeps some warm.
#[derive(Default)]
pub(super) struct HandlerFactory {
    /// The warm co-processes, the oldest first.
    processes: VecDeque<Coprocess>,
    /// The options with which they were started.
    options: Option<Arc<WorkerOptions>>,
    started: u64,
    /// When to check them next; `None`: at once.
    check_at: Option<Moment>,
}

impl HandlerFactory {
    /// Starts the handler for a Hit that has none, or returns the reason why that fails.
    pub(super) fn start(
        &mut self,
        options: &Arc<WorkerOptions>,
        worker: &Worker,
        context: &RequestContext<'_>,
    ) -> StartResult {
        let now = clock::now();
        match &options.handler {
            // The slot has connected before it accepted the Hit, and the connection serves the whole Hit.
            Handler::Server(_) => Err("the connection to the server has ended".to_owned()),
            Handler::Coprocess { .. } => {
                self.check_at = Some(now + REPLACE_AFTER);
                self.drop_outdated(options);
                while let Some(mut spare) = self.processes.pop_front() {
                    if spare.is_usable(now) {
                        // Rule O2: record the handler before it gets any input.
                        let file = worker.presence.file().slot(context.slot.number);
                        file.set_group(spare.pid().unwrap_or(0), spare.started_at);
                        return Ok(Box::new(spare));
                    }
                }
                Ok(Box::new(Coprocess::start(&options.handler, context, now)?))
            }
            handler => Ok(handler::start(handler, context, now)),
        }
    }

    /// Ends co-processes that were started with other options. After SIGHUP, even the same program may be a new
    /// version.
    fn drop_outdated(&mut self, options: &Arc<WorkerOptions>) {
        if !self.options.as_ref().is_some_and(|known| Arc::ptr_eq(known, options)) {
            self.processes.clear();
            self.options = Some(Arc::clone(options));
        }
    }

    /// Ends all warm co-processes.
    pub(super) fn clear(&mut self) {
        self.processes.clear();
        self.check_at = None;
    }

    /// Drops co-processes that have exited or are outdated, and starts one if some are missing.
    pub(super) fn keep_warm(&mut self, worker: &Worker, slot: SlotId) {
        let options = worker.latest_options();
        let warm = match options.handler {
            Handler::Coprocess { warm: warm @ 1.., .. } if !worker.has_order(Order::Drain) => warm as usize,
            _ => return self.clear(),
        };
        let now = clock::now();
        if self.check_at.is_some_and(|at| now < at) {
            return;
        }
        self.drop_outdated(&options);
        let before = self.processes.len();
        let too_large = self.processes.iter().find_map(Coprocess::memory_note);
        self.processes.retain_mut(|spare| spare.is_usable(now));
        let has_lost_some = self.processes.len() < before;
        if let Some(note) = too_large {
            warn!(%slot, "before its first request, {note}; raise the limit");
        } else if has_lost_some {
            warn!(%slot, "a warm handler has exited, or has written something, before its first request");
        }
        self.check_at = Some(now + CHECK_EVERY);
        if has_lost_some || self.processes.len() >= warm {
            return;
        }
        self.started += 1;
        let scratch = Arc::new(Scratch::new(worker.presence.scratch(), slot, "ahead-", &self.started));
        let context = RequestContext {
            kill_memory: options.kill_memory,
            program: Some(&worker.program),
            group_record: worker.presence.file().slot(slot.number).group_ahead(),
            ..worker.request_context(slot, &scratch, options.grace)
        };
        match Coprocess::start(&options.handler, &context, now) {
            Ok(spare) => {
                self.processes.push_back(spare);
                // More may be missing, so check again in the next turn.
                self.check_at = None;
            }
            Err(note) => warn!(%slot, "{note}"),
        }
    }

    /// When to check the warm co-processes next.
    pub(super) const fn next_deadline(&self) -> Option<Moment> {
        self.check_at
    }
}
