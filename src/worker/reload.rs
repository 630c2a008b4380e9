//! Applies the options from a new layout to a running worker, and reports the progress.

use std::sync::Arc;

use tracing::{error, info, warn};
use zhit_core::protocol::message::{LayoutState, Outcome};

use super::handler::cannot_start_handler;
use super::shared::Worker;
use super::{FixedOptions, WorkerOptions};
use crate::layout::Tracker;

/// The reloads of a worker.
pub(super) struct Reloads {
    worker: Arc<Worker>,
    pub(super) layout: Tracker,
    /// New options whose program cannot start, and the reason. The worker applies them once the program is available.
    waiting: Option<(WorkerOptions, String)>,
    /// Whether the latest servers are the first to use their settings. If so, even `--layout-only` waits for their trial; otherwise,
    /// repeating that command would spread refused settings to the next host.
    has_new_settings: bool,
    for_next_entry: FixedOptions,
}

impl Reloads {
    pub(super) fn new(worker: Arc<Worker>) -> Self {
        Self {
            layout: Tracker::new(&worker.fixed.place, worker.fixed.timing.interval),
            waiting: None,
            has_new_settings: false,
            for_next_entry: worker.fixed.clone(),
            worker,
        }
    }

    /// The fixed options of the layout that was applied last. They take effect only if the worker registers anew.
    pub(super) fn for_next_entry(&self) -> &FixedOptions {
        &self.for_next_entry
    }

    /// Rereads the options for future Hits. Running Hits keep their current options.
    pub(super) fn reload(&mut self, read: impl FnOnce() -> Result<WorkerOptions, String>) {
        let is_layout_only = self.layout.take_layout_only();
        let had_handler = !self.worker.reloadable().lacks_handler;
        let read = || match read()? {
            // A truncated file can be valid, and the default builtin would answer every request with "World".
            options if had_handler && options.reloadable.lacks_handler => Err(format!(
                "it has no pools, so pool {} would lose its handler; check that the file is complete",
                options.fixed.pool
            )),
            options => Ok(options),
        };
        let result = self.layout.read(read);
        // Apply the keys even if the other changes are rejected, so that a revoked guest cannot reach the slots.
        if let Ok(options) = &result {
            self.worker.context.admit_only(options.guests.clone());
        }
        match result {
            // Otherwise the new handler would run in the old sandbox, or in none.
            Ok(options) if options.fixed.settings.sandbox() != self.worker.fixed.settings.sandbox() => {
                error!(
                    "cannot reload the layout: the sandbox has changed; restart the worker; until then, only the new keys apply"
                );
                self.waiting = None;
                self.layout
                    .need_restart("the sandbox (until the restart, only changes to keys take effect)".to_owned());
            }
            Ok(options) => {
                let changes = self.worker.fixed.changes_after_restart(&options.fixed);
                self.offer(options, is_layout_only);
                if !changes.is_empty() {
                    warn!("restart the worker to apply: {changes}");
                }
                self.layout.need_restart(changes);
            }
            Err(cause) => error!("cannot reload the layout: {cause}; the worker keeps its options"),
        }
    }

    /// Checks the program again, and any resource that it lacked. Call this every interval.
    pub(super) fn check_program(&mut self) {
        if let Some((options, _)) = &self.waiting
            && self.obstacle(options).is_none()
            && let Some((options, _)) = self.waiting.take()
        {
            self.apply(options, false);
        }
        self.worker.check_program(&self.worker.reloadable());
        self.worker.probe_resources();
    }

    /// If the new handler cannot start but the old one can, returns the reason. The old handler then stays in use.
    fn obstacle(&self, options: &WorkerOptions) -> Option<String> {
        let cause = cannot_start_handler(&self.worker.fixed, &options.reloadable.handler)?;
        let can_start_old = cannot_start_handler(&self.worker.fixed, &self.worker.reloadable().handler).is_none();
        can_start_old.then_some(cause)
    }

    /// Applies these options, or holds them until their program can start.
    fn offer(&mut self, options: WorkerOptions, is_layout_only: bool) {
        self.waiting = None;
        match self.obstacle(&options) {
            Some(cause) => {
                let cause = format!("{cause}; the old handler stays in use");
                error!("cannot reload the layout: {cause}");
                self.waiting = Some((options, cause));
            }
            None => self.apply(options, is_layout_only),
        }
    }

    fn apply(&mut self, options: WorkerOptions, is_layout_only: bool) {
        let has_layout = options.fixed.place.layout.is_some();
        self.for_next_entry = options.fixed;
        let options = options.reloadable;
        let worker = &self.worker;
        let before = worker.reloadable();
        let pool = &worker.fixed.pool;
        let is_changed = before.handler != options.handler || before.grace != options.grace;
        self.has_new_settings = is_changed || (self.has_new_settings && worker.servers.renewal().0 != Outcome::Done);
        // The program may have changed even if its name is the same.
        if is_changed || !is_layout_only {
            worker.servers.set(&options.handler, options.grace);
        }
        options.warn_of_memory_limit();
        crate::term::log::mark_own_lines(options.handler.upkeep().has_plain_output);
        let is_same = *before == options;
        worker.set_reloadable(options);
        worker.program.forget_failure();
        // A shortage that has ended since the last probe must not make this reload fail.
        worker.probe_resources();
        // Log last, because a script that reads the log may send its next request immediately.
        if !has_layout {
            info!("reloading pool {pool}; there is no layout to read again");
        } else if is_same {
            info!("the layout was read again: nothing new for pool {pool}");
        } else {
            info!("the layout was read again: new Hits of pool {pool} get its handler");
        }
        worker.check_program(&worker.reloadable());
    }

    /// Why the worker is not running the program from its layout, if it is not.
    pub(super) fn trouble(&self) -> Option<String> {
        let waiting = self.waiting.as_ref().map(|(_, cause)| cause.clone());
        self.worker.program.trouble().or(waiting)
    }

    /// The layout state to report to the broker.
    pub(super) fn state(&self) -> LayoutState {
        let state = self.layout.state();
        let is_applied = self.waiting.is_none() && !self.has_new_settings;
        if state.outcome == Outcome::Refused || (state.reloads.is_empty() && is_applied) {
            return state;
        }
        let (outcome, cause) = match self.trouble() {
            Some(cause) => (Outcome::Refused, cause),
            None => self.worker.servers.renewal(),
        };
        LayoutState {
            outcome: outcome.min(state.outcome),
            cause,
            is_applied,
            is_settling: self.worker.servers.is_settling(),
            ..state
        }
    }
}
