//! Runs a daemon's sweeps in the background, because removing files can take longer than a loop may block (rule A1).

use std::thread::JoinHandle;
use std::time::Duration;

use crate::os::signals;

/// The time between two sweeps. Three of them, the longest that a dead worker's state file stays, fit into the minute
/// that `docs/guarantees.md` promises.
pub const SWEEP_EVERY: Duration = Duration::from_secs(15);

/// Runs one sweep at a time. A daemon exits without waiting for it, so a sweep must be safe to interrupt.
#[derive(Debug, Default)]
pub struct Sweeper(Option<JoinHandle<()>>);

impl Sweeper {
    /// Starts a sweep, unless the last one is still running or no thread can start. The caller tries again at its next
    /// sweep anyway.
    pub fn start(&mut self, sweep: impl FnOnce() + Send + 'static) {
        if self.0.as_ref().is_none_or(JoinHandle::is_finished) {
            self.0 = signals::spawn("sweep", sweep).ok();
        }
    }
}
