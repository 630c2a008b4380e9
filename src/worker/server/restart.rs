//! Starts of servers that get one attempt: the first start of `zhit serve`, and the starts after a change of its watched files.

use std::sync::{MutexGuard, PoisonError};
use std::time::Duration;

use tracing::{error, info};
use zhit_core::fleet::{Policy, ServerId};
use zhit_core::protocol::message::ServerState;

use super::registry::{Registry, State, Trouble};
use crate::term::log::FOREGROUND;

/// Servers start when the files have not changed for this long, because editors and compilers write in several steps.
pub(super) const SETTLED_AFTER: Duration = Duration::from_millis(100);

/// The same if a named file is missing. A linker removes the old program before it begins to write the new one.
const MISSING_SETTLED_AFTER: Duration = Duration::from_secs(2);

/// How many lines of a start to remember.
const LINES_MAX: usize = 1000;

/// What is known about the latest of these starts.
#[derive(Default)]
pub(super) struct Restart {
    /// Whether the log has named the change, and the servers for it have not started yet.
    is_announced: bool,
    /// Whether the log must still say that the servers work.
    is_awaited: bool,
    /// The output so far. All processes usually write the same, and the user needs it once.
    lines: Vec<String>,
    /// Why it has failed.
    pub(super) failure: Option<String>,
}

impl Restart {
    /// A process has started.
    pub(super) const fn on_start(&mut self) {
        self.is_announced = false;
    }

    /// A starting process has written this line, after `index` others. Returns whether no other process has written the same.
    pub(super) fn is_new_line(&mut self, index: usize, line: &str) -> bool {
        if index == self.lines.len() && index < LINES_MAX {
            self.lines.push(line.to_owned());
            return true;
        }
        self.lines.get(index).is_none_or(|known| known != line)
    }
}

impl Registry {
    /// Whether new versions get one attempt, and no trial.
    pub(super) fn has_one_attempt(&self) -> bool {
        let foreground = self.context.foreground.as_ref();
        foreground.is_some_and(|foreground| foreground.files.is_some() || !foreground.is_ready())
    }

    /// Replaces all servers by ones that start after this pause.
    pub(super) fn restart(&self, mut state: MutexGuard<'_, State>, policy: Policy, pause: Duration) {
        state.troubles.clear();
        state.restart.lines.clear();
        state.restart.failure = None;
        self.tell(state, |fleet, now, out| fleet.restart(now, policy, now + pause, out));
    }

    /// Restarts the servers if a watched file has changed. After this call, no Hit gets a server that is older than the files.
    pub(super) fn check_files(&self) {
        let foreground = self.context.foreground.as_ref();
        let Some(files) = foreground.and_then(|foreground| foreground.files.as_ref()) else {
            return;
        };
        // Other slots must wait until the fleet knows the change, because their look will not find it again.
        let mut files = files.lock().unwrap_or_else(PoisonError::into_inner);
        let Some(change) = files.take_change() else { return };
        let mut state = self.lock();
        if state.wanted.is_none() || state.is_draining {
            return;
        }
        if !std::mem::replace(&mut state.restart.is_announced, true) {
            info!(target: FOREGROUND, "{} has changed; starting the server again", change.path.display());
        }
        state.restart.is_awaited = foreground.is_some_and(|foreground| foreground.is_ready());
        let pause = if change.is_incomplete {
            MISSING_SETTLED_AFTER
        } else {
            SETTLED_AFTER
        };
        let policy = state.fleet.policy();
        self.restart(state, policy, pause);
    }

    /// Tells the user if all servers work after a change.
    pub(super) fn report_restarted(&self) {
        let mut state = self.lock();
        if state.fleet.is_renewed() && std::mem::take(&mut state.restart.is_awaited) {
            info!(target: FOREGROUND, "the new code works");
        }
    }

    /// Stores why the fleet has given up. Before the worker has been ready, it exits with this error.
    pub(super) fn give_up(&self, state: &mut State, id: ServerId, why: &str) {
        if state.restart.failure.is_some() {
            return;
        }
        let foreground = self.context.foreground.as_ref();
        let last = state.restart.lines.iter().rfind(|line| !line.trim().is_empty());
        let text = if foreground.is_some_and(|foreground| foreground.is_ready()) {
            error!("{why}; waiting for the next change");
            // A page does not see the screen.
            last.map_or_else(|| why.to_owned(), |line| format!("{why}: {}", line.trim()))
        } else {
            last.map_or_else(|| why.to_owned(), |_| format!("{why}; its output is above"))
        };
        let trouble = Trouble {
            id,
            state: ServerState::Failed,
            text: text.clone(),
        };
        state.troubles.insert(state.fleet.number_of(id), trouble);
        state.restart.failure = Some(text);
        self.waker.wake();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_lines_that_differ_between_processes_are_shown_again() {
        let mut restart = Restart::default();
        let written = [(0, "a"), (0, "a"), (1, "a"), (1, "a"), (2, "pid 7"), (2, "pid 8")];
        let shown = written.map(|(index, line)| restart.is_new_line(index, line));
        assert_eq!(shown, [true, false, true, false, true, true]);
    }
}
