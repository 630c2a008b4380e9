//! Applies the options from a new layout to a running worker, and reports the progress.

use std::path::Path;
use std::sync::Arc;

use tracing::{error, info, warn};
use zhit_core::health::{Event, Health, ReloadReport, Report};
use zhit_core::protocol::message::{LayoutState, Outcome};

use super::generation::Generation;
use super::handler::{cannot_start_handler, cannot_start_server};
use super::shared::WorkerShared;
use super::start_test::SharedStartTest;
use super::{FixedOptions, ProgramDir, WorkerOptions, pool_mates};
use crate::layout::{Handler, OnBroadcast, Tracker, read_file};
use crate::os::{clock, start_dir};

/// A reload that has been read but not applied yet.
struct Update {
    options: WorkerOptions,
    dir: ProgramDir,
}

/// The reloads of a worker.
pub(super) struct Reloads {
    worker: Arc<WorkerShared>,
    pub(super) layout: Tracker,
    /// New options whose program cannot start, and the reason. The worker applies them once the program is available.
    waiting: Option<(Update, String)>,
    /// Why the last reload kept the programs' old directory.
    dir_note: Option<String>,
    /// Whether the latest servers or programs are the first to use their settings. If so, even `--layout-only` waits
    /// for their trial or test; otherwise, repeating that command would spread refused settings to the next host.
    has_new_settings: bool,
    for_next_entry: FixedOptions,
}

impl Reloads {
    pub(super) fn new(worker: Arc<WorkerShared>) -> Self {
        Self {
            layout: Tracker::new(&worker.fixed.place, worker.fixed.timing.interval),
            waiting: None,
            dir_note: None,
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
                let outdated = options.fixed.place.layout_file().and_then(outdated_layout);
                let changes = outdated.unwrap_or_else(|| self.worker.fixed.changes_after_restart(&options.fixed));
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
        if let Some((update, _)) = &self.waiting
            && self.obstacle(update).is_none()
            && self.is_still_wanted(update)
            && let Some((update, _)) = self.waiting.take()
        {
            self.apply(update, false);
        }
        self.worker.check_program(&self.worker.reloadable());
        self.worker.check_resources();
        self.worker.health.recheck_space();
    }

    /// Whether a waiting update may still take effect, which it must not after the link to its directory was switched
    /// back.
    fn is_still_wanted(&self, update: &Update) -> bool {
        update.dir.is_named().unwrap_or(false) || update.dir.path() == self.worker.reloadable().dir.path()
    }

    /// If this worker cannot use the new handler, returns the reason. The old handler then stays in use.
    fn obstacle(&self, update: &Update) -> Option<String> {
        let fixed = &self.worker.fixed;
        if update.options.reloadable.handler.server_settings().max_hits == Some(1) && fixed.slots > fixed.processes() {
            return Some(
                "max_hits: 1 needs one slot in each process; restart the worker to change their number".to_owned(),
            );
        }
        let old = self.worker.reloadable();
        let cause = match (&old.handler, &update.options.reloadable.handler) {
            // The trial protects the old servers.
            (Handler::Server(_), Handler::Server(_)) => None,
            (_, new @ Handler::Server(_)) => cannot_start_server(new, &fixed.place.host),
            (_, new) => cannot_start_handler(fixed, new, &update.dir),
        }?;
        let can_start_old = cannot_start_handler(fixed, &old.handler, &old.dir).is_none();
        can_start_old.then_some(cause)
    }

    /// Applies these options, or holds them until their program can start.
    fn offer(&mut self, options: WorkerOptions, is_layout_only: bool) {
        self.waiting = None;
        let dir = self.next_dir(&options.reloadable.handler, is_layout_only);
        let update = Update { options, dir };
        match self.obstacle(&update) {
            Some(cause) => {
                let cause = format!("{cause}; the old handler stays in use");
                error!("cannot reload the layout: {cause}");
                self.waiting = Some((update, cause));
            }
            None => self.apply(update, is_layout_only),
        }
    }

    /// The directory in which programs start after this reload.
    fn next_dir(&mut self, handler: &Handler, is_layout_only: bool) -> ProgramDir {
        self.dir_note = None;
        let current = self.worker.reloadable();
        let settings = &self.worker.fixed.settings;
        let has_programs = !matches!(handler, Handler::Server(_) | Handler::Builtin(_))
            || matches!(settings.on_broadcast(), OnBroadcast::Command(_));
        // A sandboxed program runs in a private directory.
        if !has_programs || settings.sandbox().is_some() || (is_layout_only && current.handler == *handler) {
            return current.dir.clone();
        }
        current.dir.reopen().unwrap_or_else(|cause| {
            let note = format!("programs stay in the old directory: {cause}");
            warn!("{note}");
            self.dir_note = Some(note);
            current.dir.clone()
        })
    }

    /// Begins a test of this handler, if it needs one. A missing file is reported without a test.
    fn new_test(&self, handler: &Handler, dir: &ProgramDir) -> Option<Arc<SharedStartTest>> {
        if !SharedStartTest::applies_to(handler) || cannot_start_handler(&self.worker.fixed, handler, dir).is_some() {
            return None;
        }
        let test = SharedStartTest::new(clock::now());
        let health = &self.worker.health;
        if health.read(Health::needs_resource_check) || health.full_directory().is_some() {
            test.lock().on_shortage();
        }
        Some(test)
    }

    fn apply(&mut self, Update { options, dir }: Update, is_layout_only: bool) {
        let has_layout = options.fixed.place.layout.is_some();
        self.for_next_entry = options.fixed;
        let options = options.reloadable;
        let worker = &self.worker;
        let before = worker.reloadable();
        let pool = &worker.fixed.pool;
        let is_server = matches!(options.handler, Handler::Server(_));
        let is_changed = before.handler != options.handler || (is_server && before.grace != options.grace);
        self.has_new_settings = is_changed || (self.has_new_settings && !self.report().reload.has_passed);
        // The program may have changed even if its name is the same.
        if is_changed || !is_layout_only {
            worker.servers.set(&options.handler, options.grace);
        }
        pool_mates::publish(&worker.presence, &options.handler);
        options.warn_of_memory_limit();
        options.log_doubts(&before.doubts);
        crate::term::log::mark_own_lines(options.handler.server_settings().has_plain_output);
        let is_same = before.options == options;
        // A shortage that has ended since the last resource check must not prevent the test.
        worker.check_resources();
        // The new generation replaces a program that is being tested, so such a test must begin again.
        let is_testing = before
            .start_test
            .as_ref()
            .is_some_and(|test| test.lock().outcome().0 == Outcome::Pending);
        let start_test = if is_changed || !is_layout_only || is_testing {
            self.new_test(&options.handler, &dir)
        } else {
            before.start_test.clone()
        };
        worker.health.on(clock::now(), Event::Reloaded { grace: options.grace });
        worker.set_reloadable(Generation {
            options,
            dir,
            start_test,
        });
        worker.health.on(clock::now(), Event::FailureOutdated);
        // The new handler may need fewer resources.
        worker.check_resources();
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

    /// Whether the worker can serve, and whether its new handler works.
    pub(super) fn report(&self) -> Report {
        self.worker
            .report(self.waiting.as_ref().map(|(_, cause)| cause.clone()))
    }

    /// The layout state to report to the broker.
    pub(super) fn state(&self, handler: ReloadReport) -> LayoutState {
        let state = self.layout.state();
        let is_applied = self.waiting.is_none() && !self.has_new_settings;
        if state.outcome == Outcome::Refused || (state.reloads.is_empty() && is_applied) {
            return state;
        }
        let notes: Vec<String> = self.dir_note.iter().cloned().chain(handler.notes).collect();
        LayoutState {
            outcome: handler.outcome.min(state.outcome),
            cause: handler.cause,
            is_applied,
            is_settling: self.worker.servers.is_settling(),
            note: notes.join("; "),
            ..state
        }
    }
}

/// Explains that a relative `--layout` still names the old release's file, if the new release has a different one.
fn outdated_layout(file: &Path) -> Option<String> {
    let relative = file.strip_prefix(std::env::current_dir().ok()?).ok()?;
    let of_new_release = start_dir().join(relative);
    let differs = read_file(&of_new_release, "").ok()? != read_file(file, "").ok()?;
    differs.then(|| {
        format!(
            "the layout {} (now {}; pass the full path to --layout so that reloads follow it)",
            of_new_release.display(),
            file.display()
        )
    })
}
