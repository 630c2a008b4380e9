//! The results of diagnosing a server.

use std::path::PathBuf;
use std::sync::Arc;

use zhit_core::diagnosis::Remedy;
use zhit_core::fleet::ServerId;
use zhit_core::protocol::message::ServerState;

use crate::worker::crashes::CrashReports;
use crate::worker::process::info::ProcessInfo;

/// Why the newest server of a position does not get all of that position's new Hits.
pub(super) struct Trouble {
    /// A server in that position.
    pub(super) id: ServerId,
    pub(super) state: ServerState,
    /// Describes the problem. Its consequences are left out, because they can change.
    pub(super) text: String,
    /// Set if the text already says what to do, so it needs no hint about the sandbox.
    pub(super) has_remedy: bool,
}

/// A verdict that has not been carried out yet.
pub(crate) struct Diagnosis {
    pub(super) id: ServerId,
    pub(super) verdict: Remedy,
    pub(super) process: Option<Arc<ProcessInfo>>,
    /// Set if the server rejects connections. It is replaced like a hung server, but no caller had to wait, so this is
    /// not counted as a hang.
    pub(super) is_rejection: bool,
    /// See [`Trouble::has_remedy`].
    pub(super) has_remedy: bool,
}

impl Diagnosis {
    /// Begins the report about the hung process, and returns its path. Call this without the lock.
    pub(crate) fn read_stacks(&self, reports: &CrashReports) -> Option<PathBuf> {
        reports.on_hang(self.process.as_ref()?)
    }
}
