//! The operations that affect all servers: a new handler, changed files, demand from the broker, and shutdown.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use zhit_core::fleet::{Fleet, Policy, ServerId, Shrinking};
use zhit_core::protocol::limits::SHRINK_AFTER;

use super::program::KeptProgram;
use super::servers::Servers;
use super::state::{LogLine, State};
use super::task::Task;
use crate::layout::{Handler, Server, ServerSettings};
use crate::sync;
use crate::term::log;

/// Servers start once their files have been unchanged for this long, because editors and compilers write in several
/// steps.
pub(super) const SETTLED_AFTER: Duration = Duration::from_millis(100);

/// The corresponding delay while a named file is missing. A linker removes the old program before it begins to write
/// the new one.
const MISSING_SETTLED_AFTER: Duration = Duration::from_secs(2);

impl Servers {
    /// Sets the handler for new Hits. A server is replaced even if its settings are unchanged, because its program may
    /// be a new version. The old server keeps getting Hits until the new one works.
    pub fn set(&self, handler: &Handler, grace: Duration) {
        let Handler::Server(server) = handler else {
            self.update(|state| {
                state.want(None);
                state.change_fleet(Fleet::leave);
            });
            return;
        };
        log::mark_own_lines(server.server_settings().has_plain_output);
        let policy = self.policy(&server.server_settings(), grace);
        self.update(|state| {
            state.want(Some(server));
            if server.address().is_none() && self.context.has_one_attempt() {
                state.restart(policy, Duration::ZERO);
            } else {
                state.change_fleet(|fleet, now, actions| fleet.renew(now, policy, actions));
            }
        });
    }

    fn policy(&self, server_settings: &ServerSettings, grace: Duration) -> Policy {
        let slots = self.context.slots.div_ceil(self.context.processes);
        Policy {
            slots,
            surplus: slots * self.context.processes - self.context.slots,
            max_hits: server_settings.max_hits,
            stops_first: server_settings.stops_first,
            wants_full_trial: server_settings.wants_full_trial,
            belongs_to_hit: server_settings.dedicates_processes() && slots == 1,
            grace,
            has_keeper: self.context.has_keeper(),
            shrinking: server_settings.min_processes.map(|minimum| Shrinking {
                minimum,
                after: server_settings.shrink_after.unwrap_or(SHRINK_AFTER),
            }),
            preload: self.context.preload(server_settings),
        }
    }

    /// Restarts the servers if a watched file has changed. After this call, no Hit gets a server that is older than the
    /// files.
    pub(crate) fn check_files(&self) {
        let Some(files) = self.context.foreground.as_ref().and_then(|one| one.files.as_ref()) else {
            return;
        };
        if self.is_draining.load(Ordering::Acquire) {
            // Leave the change for the worker's next entry.
            return;
        }
        // Other slots must wait until the fleet knows about the change, because their own check will not find it again.
        let mut files = sync::lock(files);
        let Some(change) = files.take_change() else { return };
        let pause = if change.is_incomplete {
            MISSING_SETTLED_AFTER
        } else {
            SETTLED_AFTER
        };
        self.update(|state| {
            if state.wanted.is_none() {
                return;
            }
            if !std::mem::replace(&mut state.attempt.is_announced, true) {
                let text = format!("{} has changed; restarting the server", change.path.display());
                state.log(LogLine::Foreground(text));
            }
            state.attempt.is_awaited = self.context.was_ready();
            state.restart(state.fleet().policy(), pause);
        });
    }

    /// Records the total number of wake-ups that the broker has requested.
    pub fn on_wakes(&self, wakes: u32) {
        self.update(|state| state.change_fleet(|fleet, now, actions| fleet.on_wakes(now, wakes, actions)));
    }

    /// Allows the remaining servers to retry a failed start once any server works. Returns whether one does.
    pub fn keep_trying(&self) -> bool {
        self.update(|state| state.change_fleet(|fleet, _, _| fleet.keep_trying()))
    }

    /// The worker has stopped accepting Hits.
    pub fn drain(&self) {
        self.is_draining.store(true, Ordering::Release);
        self.update(|state| state.change_fleet(Fleet::drain));
    }

    /// Lets each server end after its last Hit, and starts no more.
    pub fn leave(&self) {
        self.update(|state| state.change_fleet(Fleet::leave));
    }

    /// From now on, each server has at most this long between SIGTERM and SIGKILL.
    pub fn hurry(&self, grace: Duration) {
        self.update(|state| state.change_fleet(|fleet, now, _| fleet.hurry(now, grace)));
    }
}

impl State {
    /// Records the server for new Hits, and forgets the problems of the previous one.
    fn want(&mut self, server: Option<&Server>) {
        self.troubles.clear();
        self.attempt.failure = None;
        self.oversize = None;
        let old_address = self.wanted.as_deref().and_then(Server::address);
        if server.is_none_or(|server| server.address() != old_address) {
            self.stuck.clear();
            self.count_stuck();
        }
        self.wanted = server.cloned().map(Arc::new);
    }

    /// Begins the trial of a file that was installed without a reload.
    pub(super) fn on_file_changed(&mut self, latest: u64) {
        if self.change_fleet(|fleet, now, actions| fleet.on_file_changed(now, latest, actions)) {
            self.troubles.clear();
            let text = "the server's program has changed; the old one serves until the new one has passed its trial";
            self.log(LogLine::Foreground(text.to_owned()));
        }
    }

    pub(super) fn on_program_opened(&mut self, id: ServerId, program: Option<Arc<KeptProgram>>) {
        let must_keep = self.change_fleet(|fleet, _, _| fleet.on_program_started(id, program.is_some()));
        if let Some(program) = program.filter(|_| must_keep) {
            let version = self.fleet().latest_version();
            self.programs.insert(version, program);
        }
    }

    pub(super) fn on_program_lost(&mut self, id: ServerId, why: &str) {
        if self.change_fleet(|fleet, now, actions| fleet.on_program_lost(now, id, actions)) {
            self.log(LogLine::Warning(format!(
                "cannot start the old program again: {why}; replacements now run the installed release"
            )));
        }
    }

    /// Replaces all servers with ones that start after this pause, and get a single attempt.
    pub(super) fn restart(&mut self, policy: Policy, pause: Duration) {
        self.troubles.clear();
        self.attempt.failure = None;
        self.tasks().push(Task::BeginAttempt);
        self.change_fleet(|fleet, now, actions| fleet.restart(now, policy, now + pause, actions));
    }
}
