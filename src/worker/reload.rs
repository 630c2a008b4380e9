//! Applies the options from a new layout to a running worker, and reports the progress.

use std::path::Path;
use std::sync::Arc;

use tracing::{error, info, warn};
use zhit_core::health::{Event, Health, ReloadReport, Report, StartTest};
use zhit_core::protocol::message::{InterfaceCheck, LayoutState, Outcome};

use super::generation::Generation;
use super::handler::{cannot_start_handler, cannot_start_server};
use super::shared::WorkerShared;
use super::start_test::{Candidate, SharedStartTest};
use super::{FixedOptions, ProgramDir, WorkerOptions, pool_mates};
use crate::layout::{Handler, OnBroadcast, Tracker, read_file};
use crate::os::{Waker, clock, start_dir};

/// A reload that has been read but not applied yet.
struct Update {
    fixed: FixedOptions,
    generation: Arc<Generation>,
}

/// Why the last reload has not taken effect. Meanwhile, the old options stay in use.
enum Held {
    /// Its program cannot start, for this reason. The worker applies it once the program is available.
    Waiting(Update, String),
    /// A slot is testing its program.
    Testing(Update),
    /// Only another reload can bring this handler into use.
    Refused(Handler, String),
}

/// The reloads of a worker.
pub(super) struct Reloads {
    worker: Arc<WorkerShared>,
    pub(super) layout: Tracker,
    /// Wakes the control thread.
    waker: Waker,
    held: Option<Held>,
    /// The last reload's test, as far as this thread has acted on it.
    test: Option<StartTest>,
    /// Advises a reload, because a sandbox has lost access to a path.
    lost_path: Option<String>,
    /// Whether the latest servers or programs are the first to use their settings. If so, even `--layout-only` waits
    /// for their trial or test; otherwise, repeating that command would spread refused settings to the next host.
    has_new_settings: bool,
    /// Whether the last reload has `--allow-breaking`.
    allows_breaking: bool,
    for_next_entry: FixedOptions,
}

impl Reloads {
    pub(super) fn new(worker: Arc<WorkerShared>, waker: Waker) -> Self {
        Self {
            layout: Tracker::new(&worker.fixed.place, worker.fixed.timing.interval),
            waker,
            held: None,
            test: None,
            lost_path: None,
            has_new_settings: false,
            allows_breaking: false,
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
        self.allows_breaking = self.layout.take_allows_breaking();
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
                (self.held, self.test) = (None, None);
                self.worker.set_candidate(None);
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
        if let Some(Held::Waiting(update, _)) = &self.held
            && self.obstacle(&update.generation).is_none()
            && self.is_still_wanted(&update.generation)
            && let Some(Held::Waiting(update, _)) = self.held.take()
        {
            self.test_or_apply(update);
        }
        self.check_sandbox();
        self.worker.check_program(&self.worker.reloadable());
        self.worker.check_resources();
        self.worker.health.recheck_space();
    }

    fn check_sandbox(&mut self) {
        let lost_path = self.worker.sandbox.as_ref().and_then(|sandbox| sandbox.advise_reload());
        if let Some(advice) = lost_path.as_ref().filter(|_| lost_path != self.lost_path) {
            warn!("{advice}");
        }
        self.lost_path = lost_path;
    }

    /// Whether a waiting update may still take effect, which it must not after the link to its directory was switched
    /// back.
    fn is_still_wanted(&self, new: &Generation) -> bool {
        new.dir.is_named() || new.dir.path() == self.worker.reloadable().dir.path()
    }

    /// If this worker cannot use the new handler, returns the reason. The old handler then stays in use.
    fn obstacle(&self, new: &Generation) -> Option<String> {
        let fixed = &self.worker.fixed;
        if new.handler.server_settings().max_hits == Some(1) && fixed.slots > fixed.processes() {
            return Some(
                "max_hits: 1 needs one slot in each process; restart the worker to change their number".to_owned(),
            );
        }
        let old = self.worker.reloadable();
        let cause = match (&old.handler, &new.handler) {
            // The trial protects the old servers.
            (Handler::Server(_), Handler::Server(_)) => None,
            (_, server @ Handler::Server(_)) => cannot_start_server(server, &fixed.place.host),
            (_, program) => cannot_start_handler(fixed, program, &new.dir),
        }?;
        let can_start_old = cannot_start_handler(fixed, &old.handler, &old.dir).is_none();
        can_start_old.then_some(cause)
    }

    /// Applies these options, or holds them until their program has shown that it can start.
    fn offer(&mut self, new: WorkerOptions, is_layout_only: bool) {
        let (fixed, options) = (new.fixed, new.reloadable);
        let before = self.worker.reloadable();
        let is_server = matches!(options.handler, Handler::Server(_));
        let is_changed = before.handler != options.handler || (is_server && before.grace != options.grace);
        // The program may have changed even if its name is the same.
        let renews = is_changed || !is_layout_only;
        let mut tested_dir = None;
        match self.held.take() {
            // `--layout-only` neither cuts the test of a new release short, nor overrules its refusal.
            Some(Held::Testing(tested)) if !renews && tested.generation.handler == options.handler => {
                tested_dir = Some(tested.generation.dir.clone());
            }
            Some(Held::Refused(handler, cause)) if !renews && handler == options.handler => {
                self.held = Some(Held::Refused(handler, cause));
            }
            None if !renews => {}
            _ => self.test = None,
        }
        self.has_new_settings = is_changed || (self.has_new_settings && !self.report().reload.has_passed);
        let renews = renews || tested_dir.is_some();
        let dir = match tested_dir.map_or_else(|| self.next_dir(&options.handler, is_layout_only), Ok) {
            Ok(dir) => dir,
            Err(cause) => return self.refuse(options.handler, format!("{cause}; the old handler stays in use")),
        };
        let generation = Arc::new(Generation { options, dir });
        let update = Update { fixed, generation };
        match self.obstacle(&update.generation) {
            Some(cause) => {
                let cause = format!("{cause}; the old handler stays in use");
                error!("cannot reload the layout: {cause}");
                self.worker.set_candidate(None);
                self.held = Some(Held::Waiting(update, cause));
            }
            None if renews => self.test_or_apply(update),
            None => self.apply(update, false),
        }
    }

    fn refuse(&mut self, handler: Handler, cause: String) {
        error!("cannot reload pool {}: {cause}", self.worker.fixed.pool);
        self.worker.set_candidate(None);
        self.held = Some(Held::Refused(handler, cause));
    }

    /// The directory in which programs start after this reload.
    fn next_dir(&self, handler: &Handler, is_layout_only: bool) -> Result<ProgramDir, String> {
        let current = self.worker.reloadable();
        let has_programs = !matches!(handler, Handler::Server(_) | Handler::Builtin(_))
            || matches!(self.worker.fixed.settings.on_broadcast(), OnBroadcast::Command(_));
        if !has_programs || (is_layout_only && current.handler == *handler) {
            return Ok(current.dir.clone());
        }
        current.dir.reopen()
    }

    /// Begins a test of the new handler if it needs one, and otherwise applies it.
    fn test_or_apply(&mut self, update: Update) {
        let worker = &self.worker;
        if let Some(sandbox) = &worker.sandbox {
            sandbox.on_reload();
            self.lost_path = None;
        }
        let generation = Arc::clone(&update.generation);
        let (here, there) = (&worker.fixed.place, &update.fixed.place);
        // A missing file is reported without a test, and a worker that becomes another host has no slots left for one.
        if !SharedStartTest::applies_to(&generation.handler)
            || cannot_start_handler(&worker.fixed, &generation.handler, &generation.dir).is_some()
            || (&here.host, &here.dir) != (&there.host, &there.dir)
        {
            return self.apply(update, true);
        }
        // A shortage that has ended since the last resource check must not prevent the test.
        worker.check_resources();
        let test = SharedStartTest::new(clock::now(), self.waker.clone());
        if worker.health.read(Health::needs_resource_check) || worker.health.full_directory().is_some() {
            test.update(StartTest::on_shortage);
        }
        worker.set_candidate(Some(Candidate { generation, test }));
        (self.held, self.test) = (Some(Held::Testing(update)), None);
    }

    /// Applies or refuses the tested options once they have a verdict. Call this before each [report](Self::report).
    /// Returns whether the test has moved on, which the slots must see.
    pub(super) fn follow_test(&mut self, running_slots: usize) -> bool {
        let Some(candidate) = self.worker.candidate() else {
            return false;
        };
        let test = candidate.test.update(|test| {
            test.on_tick(clock::now(), running_slots);
            test.clone()
        });
        let (outcome, cause) = test.outcome();
        if outcome != Outcome::Pending
            && let Some(Held::Testing(update)) = self.held.take()
        {
            if outcome == Outcome::Done {
                self.apply(update, true);
            } else {
                self.refuse(update.generation.handler.clone(), cause);
            }
        }
        self.test.replace(test) != self.test
    }

    /// Gives new Hits these options. If it `renews` the handler, servers are replaced too.
    fn apply(&mut self, update: Update, renews: bool) {
        let has_layout = update.fixed.place.layout.is_some();
        self.for_next_entry = update.fixed;
        let options = &update.generation.options;
        let worker = &self.worker;
        let before = worker.reloadable();
        let pool = &worker.fixed.pool;
        if renews {
            worker.servers.set(&options.handler, options.grace);
            if self.allows_breaking {
                worker.servers.allow_breaking();
            }
        }
        pool_mates::publish(&worker.presence, &options.handler);
        options.warn_of_memory_limit();
        options.log_doubts(&before.doubts);
        crate::term::log::mark_own_lines(options.handler.server_settings().has_plain_output);
        let is_same = before.options == *options;
        worker.health.on(clock::now(), Event::Reloaded { grace: options.grace });
        worker.set_reloadable(update.generation);
        worker.set_candidate(None);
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
        let held_back = match &self.held {
            Some(Held::Waiting(_, cause) | Held::Refused(_, cause)) => Some(cause.clone()),
            Some(Held::Testing(_)) | None => None,
        };
        let mut report = self.worker.report(self.test.clone(), held_back);
        if report.trouble.is_empty() {
            report.trouble = self.lost_path.clone().unwrap_or_default();
        }
        report
    }

    /// The layout state to report to the broker.
    pub(super) fn state(&self, handler: ReloadReport) -> LayoutState {
        let state = LayoutState {
            interface: InterfaceCheck::Passed,
            ..self.layout.state()
        };
        let is_applied = !matches!(self.held, Some(Held::Waiting(..))) && !self.has_new_settings;
        if state.outcome == Outcome::Refused || (state.reloads.is_empty() && is_applied) {
            return state;
        }
        LayoutState {
            outcome: handler.outcome.min(state.outcome),
            cause: handler.cause,
            is_applied,
            interface: self.worker.servers.interface_check(),
            is_settling: self.worker.servers.is_settling(),
            note: handler.notes.join("; "),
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
