//! Logs a co-process that fails while no request is running, so that no client hears of it.

use super::printed::OutputTail;
use crate::worker::handler::exit_wait;

/// What the process has done since its last reply.
#[derive(Default)]
pub(super) struct LateFailure {
    stderr: OutputTail,
    /// Whether zhit closed its stdin while it was still running.
    has_input_ended: bool,
    /// An ended process can get further turns, but its exit is logged once.
    is_logged: bool,
}

impl LateFailure {
    /// A request was written, so earlier output no longer explains anything.
    pub(super) fn on_request(&mut self) {
        self.stderr = OutputTail::default();
    }

    pub(super) fn on_stderr(&mut self, bytes: &[u8]) {
        self.stderr.push(bytes);
    }

    pub(super) const fn on_end_of_input(&mut self) {
        self.has_input_ended = true;
    }

    /// Logs the failure. `how` is a phrase such as `sh ended (exit 1)`.
    pub(super) fn on_failure(&mut self, how: &str) {
        if std::mem::replace(&mut self.is_logged, true) {
            return;
        }
        let when = if self.has_input_ended {
            "at the end of its input"
        } else {
            "while no request was running"
        };
        exit_wait::warn_of_end(match self.stderr.quoted() {
            Some(stderr) => format!("{how} {when}; its stderr: {stderr}"),
            None => format!("{how} {when}"),
        });
    }
}
