//! Finished handlers that left behind processes which cannot be killed. The slot serves no other Hit until those
//! processes exit.

use std::time::Duration;

use tracing::warn;
use zhit_core::protocol::{Moment, SlotId};
use zhit_core::slot::Hit;

use crate::worker::handler::RunningHandler;

/// Pause between two attempts to kill the processes.
const KILL_AGAIN_AFTER: Duration = Duration::from_millis(250);

#[derive(Default)]
pub(super) struct Remains {
    handlers: Vec<Box<dyn RunningHandler>>,
    /// When to try again to kill their processes.
    kill_at: Moment,
}

impl Remains {
    /// Keeps a finished handler if it left processes behind.
    pub(super) fn keep(&mut self, now: Moment, slot: SlotId, mut ended: Box<dyn RunningHandler>, hit: &mut Hit) {
        let Some(remains) = ended.remains() else { return };
        warn!(
            %slot,
            "cannot kill processes that a handler has started: {remains}; the slot stays busy until they exit. If they run as \
             another user, start the worker with control groups of its own (systemd: Delegate=yes)"
        );
        self.handlers.push(ended);
        self.kill_at = now + KILL_AGAIN_AFTER;
        hit.set_remains(true);
    }

    /// Tries again to kill the processes, if that is due. A worker that `is_exiting` does not wait for them.
    pub(super) fn turn(&mut self, now: Moment, is_exiting: bool, hit: &mut Hit) {
        if self.handlers.is_empty() || now < self.kill_at {
            return;
        }
        self.kill_at = now + KILL_AGAIN_AFTER;
        self.handlers
            .retain_mut(|ended| !is_exiting && ended.remains().is_some());
        hit.set_remains(!self.handlers.is_empty());
    }
}
