//! What `zhit serve` asks of its worker, beyond the options.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, OnceLock};
use std::time::Duration;

use tracing::info;
use zhit_core::protocol::Moment;

use super::WorkerOptions;
use crate::layout::Handler;
use crate::os::watched::WatchedFiles;
use crate::os::{clock, notify};
use crate::term::log::FOREGROUND;

/// A worker with this is ready only when all its processes work, and it fails if one of them cannot start before that. With a
/// keeper, it fails only until the first one works, and running Hits have no grace: the keeper limits their time.
#[derive(Debug)]
pub struct Foreground {
    /// Where pages connect, for people.
    address: String,
    pub(super) is_private: bool,
    /// After a change of these, the servers restart.
    pub(super) files: Option<Mutex<WatchedFiles>>,
    /// With a keeper: the message that tells it that a server works.
    for_keeper: Option<String>,
    is_serving: AtomicBool,
    is_ready: AtomicBool,
    ends_at: OnceLock<Moment>,
}

impl Foreground {
    /// A worker that is not ready yet. `is_private`: it serves only its own host.
    pub fn new(address: String, is_private: bool, files: Option<WatchedFiles>, for_keeper: Option<String>) -> Self {
        Self {
            address,
            is_private,
            files: files.map(Mutex::new),
            for_keeper,
            is_serving: AtomicBool::new(false),
            is_ready: AtomicBool::new(false),
            ends_at: OnceLock::new(),
        }
    }

    /// The command exits. Its listener and its worker share this grace.
    pub fn end_within(&self, grace: Duration) {
        self.ends_at.get_or_init(|| clock::now() + grace);
    }

    /// When this grace is over; `None`: the command goes on.
    pub(super) fn ends_at(&self) -> Option<Moment> {
        self.ends_at.get().copied()
    }

    pub(super) const fn is_kept(&self) -> bool {
        self.for_keeper.is_some()
    }

    /// Tells the keeper, once, that pages can come.
    pub(super) fn report_serving(&self) {
        if let Some(message) = &self.for_keeper
            && !self.is_serving.swap(true, Ordering::AcqRel)
        {
            notify::notify(message.as_bytes());
        }
    }

    /// Whether the worker has been ready.
    pub(super) fn is_ready(&self) -> bool {
        self.is_ready.load(Ordering::Acquire)
    }

    /// Tells the user and the service manager that pages can come.
    pub(super) fn report_ready(&self, options: &WorkerOptions) {
        self.is_ready.store(true, Ordering::Release);
        // A keeper passes the log on to an application, whose user has not chosen this address.
        if !self.is_kept() {
            info!(target: FOREGROUND, "ready on {} with {} (pool {})", self.address, handlers(options), options.pool);
        }
        notify::ready();
    }
}

/// What serves the callers, such as "4 processes". Programs start on demand, so their number is only a limit.
fn handlers(options: &WorkerOptions) -> String {
    let Handler::Server(server) = &options.handler else {
        return match options.slots {
            1 => "1 program".to_owned(),
            slots => format!("up to {slots} programs"),
        };
    };
    match (server.address(), options.processes()) {
        (Some(address), _) => format!("the server at {address}"),
        (None, 1) => "1 process".to_owned(),
        (None, processes) => format!("{processes} processes"),
    }
}
