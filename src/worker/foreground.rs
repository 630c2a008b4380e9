//! The extra requirements that `zhit serve` places on its worker, beyond the options.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, OnceLock};

use tracing::info;
use zhit_core::protocol::Moment;
use zhit_core::protocol::message::Starter;

use super::FixedOptions;
use crate::layout::Handler;
use crate::os::watched::WatchedFiles;
use crate::os::{clock, notify};
use crate::sockets::failed_start;
use crate::term::log::FOREGROUND;

/// A foreground worker is ready only once all its processes work, and it fails if one of them cannot start before then.
/// With a keeper, a failed start is fatal only until the first process works. Running Hits then have no grace period
/// either, because the keeper enforces its own time limit.
#[derive(Debug)]
pub struct Foreground {
    /// The address that callers connect to, for display. `zhit client --local` has none.
    address: Option<String>,
    pub(super) is_private: bool,
    /// The servers restart when one of these files changes.
    pub(super) files: Option<Mutex<WatchedFiles>>,
    /// The message that tells the keeper, if there is one, that a server is working.
    for_keeper: Option<String>,
    is_serving: AtomicBool,
    is_ready: AtomicBool,
    shutdown_at: OnceLock<Moment>,
}

impl Foreground {
    /// Creates the state of a worker that is not ready yet. If `is_private`, the worker serves only its own host.
    pub fn new(
        address: Option<String>,
        is_private: bool,
        files: Option<WatchedFiles>,
        for_keeper: Option<String>,
    ) -> Self {
        Self {
            address,
            is_private,
            files: files.map(Mutex::new),
            for_keeper,
            is_serving: AtomicBool::new(false),
            is_ready: AtomicBool::new(false),
            shutdown_at: OnceLock::new(),
        }
    }

    /// Starts the command's shutdown. Its listener and its worker share one grace period, which begins now.
    pub fn begin_shutdown(&self) {
        self.shutdown_at.get_or_init(clock::now);
    }

    /// When the shutdown started, if it has.
    pub(super) fn shutdown_at(&self) -> Option<Moment> {
        self.shutdown_at.get().copied()
    }

    pub(super) const fn is_python_pool(&self) -> bool {
        self.for_keeper.is_some()
    }

    /// The address, if a user has typed `zhit serve`. A keeper forwards the log to an application, whose user chose
    /// neither the address nor the flags.
    pub(super) fn typed_address(&self) -> Option<&str> {
        self.address.as_deref().filter(|_| !self.is_python_pool())
    }

    /// Tells the broker whether `zhit reload --pool` may reach this private pool.
    pub(super) const fn starter(&self) -> Starter {
        match (self.is_private, self.is_python_pool()) {
            (false, _) => Starter::Unknown,
            (true, false) => Starter::Serve,
            (true, true) => Starter::Python,
        }
    }

    /// Tells the keeper, once, that callers can connect.
    pub(super) fn report_serving(&self) {
        if let Some(message) = &self.for_keeper
            && !self.is_serving.swap(true, Ordering::AcqRel)
        {
            notify::notify(message.as_bytes());
        }
    }

    /// Whether the worker has ever been ready.
    pub fn is_ready(&self) -> bool {
        self.is_ready.load(Ordering::Acquire)
    }

    /// Tells the user and the service manager that callers can connect.
    pub(super) fn report_ready(&self, options: &FixedOptions, handler: &Handler) {
        self.is_ready.store(true, Ordering::Release);
        if let Some(address) = self.typed_address() {
            info!(target: FOREGROUND, "ready on {address} with {} (pool {})", handlers(options, handler), options.pool);
        }
        failed_start::forget_failures();
        notify::ready();
    }
}

/// Describes the handlers, for example as "4 processes". Programs start on demand, so their number is only an upper
/// limit.
fn handlers(options: &FixedOptions, handler: &Handler) -> String {
    let Handler::Server(server) = handler else {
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
