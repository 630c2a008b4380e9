//! Collects the facts from which a co-process's exit is judged.

use zhit_core::protocol::Status;
use zhit_core::slot::End;

use super::printed::OutputTail;

/// What the process has done in its requests and since the last one.
#[derive(Default)]
pub(super) struct Evidence {
    pub(super) stdout: OutputTail,
    stderr: OutputTail,
    has_served: bool,
    pub(super) has_failed_request: bool,
    /// Whether zhit closed its stdin while it was still running.
    pub(super) has_input_ended: bool,
}

impl Evidence {
    /// A request was written, so earlier output no longer explains anything.
    pub(super) fn on_request(&mut self) {
        self.stderr = OutputTail::default();
        self.has_served = true;
    }

    pub(super) fn on_stderr(&mut self, bytes: &[u8]) {
        self.stderr.push(bytes);
    }

    /// Takes output that the process wrote after it was asked to exit. Before any request, that is only its banner.
    pub(super) fn on_farewell(&mut self, bytes: &[u8]) {
        if self.has_served {
            self.stdout.push(bytes);
        }
    }

    pub(super) const fn on_end_of_input(&mut self) {
        self.has_input_ended = true;
    }

    /// Notes the end of a request, of the process, or of both.
    pub(super) fn on_end(&mut self, end: &End) {
        // The program never sees a refused request, so that explains no exit code.
        if !matches!(end.reply, None | Some((Status::Ok | Status::Refused, _))) {
            self.has_failed_request = true;
        }
    }

    /// Describes a failure. `how` is a phrase such as `sh ended (exit 1)`.
    pub(super) fn describe(&self, how: &str) -> String {
        let when = if self.has_input_ended {
            "at the end of its input"
        } else {
            "while no request was running"
        };
        match self.stderr.quoted() {
            Some(stderr) => format!("{how} {when}; its stderr: {stderr}"),
            None => format!("{how} {when}"),
        }
    }
}
