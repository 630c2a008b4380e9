//! Starts of servers that get one attempt: the first start of `zhit serve`, and the starts after a change of its watched files.

use std::sync::{MutexGuard, PoisonError};
use std::time::Duration;

use tracing::info;
use zhit_core::fleet::Policy;

use super::registry::{Registry, State};
use crate::term::log::FOREGROUND;

/// Servers start when the files have not changed for this long, because editors and compilers write in several steps.
pub(crate) const SETTLED_AFTER: Duration = Duration::from_millis(100);

/// The same if a named file is missing. A linker removes the old program before it begins to write the new one.
const MISSING_SETTLED_AFTER: Duration = Duration::from_secs(2);

impl Registry {
    /// Whether new versions get one attempt, and no trial.
    pub(crate) fn has_one_attempt(&self) -> bool {
        let foreground = self.context.foreground.as_ref();
        foreground.is_some_and(|foreground| foreground.files.is_some() || !foreground.is_ready())
    }

    /// Replaces all servers by ones that start after this pause.
    pub(crate) fn restart(&self, mut state: MutexGuard<'_, State>, policy: Policy, pause: Duration) {
        state.troubles.clear();
        state.attempt.begin();
        self.tell(state, |fleet, now, out| fleet.restart(now, policy, now + pause, out));
    }

    /// Restarts the servers if a watched file has changed. After this call, no Hit gets a server that is older than the files.
    pub(crate) fn check_files(&self) {
        let foreground = self.context.foreground.as_ref();
        let Some(files) = foreground.and_then(|foreground| foreground.files.as_ref()) else {
            return;
        };
        if self.lock().is_draining {
            // The change is for the worker's next entry.
            return;
        }
        // Other slots must wait until the fleet knows the change, because their look will not find it again.
        let mut files = files.lock().unwrap_or_else(PoisonError::into_inner);
        let Some(change) = files.take_change() else { return };
        let mut state = self.lock();
        if state.wanted.is_none() {
            return;
        }
        if !std::mem::replace(&mut state.attempt.is_announced, true) {
            info!(target: FOREGROUND, "{} has changed; starting the server again", change.path.display());
        }
        state.attempt.is_awaited = foreground.is_some_and(|foreground| foreground.is_ready());
        let pause = if change.is_incomplete {
            MISSING_SETTLED_AFTER
        } else {
            SETTLED_AFTER
        };
        let policy = state.fleet.policy();
        self.restart(state, policy, pause);
    }

    /// Tells the user if all servers work after a change.
    pub(crate) fn report_restarted(&self) {
        let mut state = self.lock();
        if state.fleet.is_renewed() && std::mem::take(&mut state.attempt.is_awaited) {
            info!(target: FOREGROUND, "the new code works");
        }
    }
}
