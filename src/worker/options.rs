//! The options of a worker. `cli/resolve.rs` fills them from the flags and the layout.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::time::Duration;

use tracing::{info, warn};
use zhit_core::key::PublicKey;
use zhit_core::protocol::Timing;
use zhit_core::text::human::{count, size};

use crate::layout::{FixedSettings, Handler, PlaceInCluster, PoolSize, Spelling, WorkerStart};
use crate::net::Remote;
use crate::os::{descriptors_max, memory};
use crate::term::log::FOREGROUND;

/// Open files that a worker needs in addition to those of its slots.
const WORKER_FILES: usize = 40;

/// The maximum number of `--reuse` programs that a slot lets exit in the background. Any others exit as part of their
/// Hit, and so occupy the slot.
pub(super) const EXITING_PROGRAMS_MAX: usize = 3;

fn files_of_slot(handler: &Handler) -> usize {
    match handler {
        // Only the connection to the broker. If no more files are available, clients reach the slot through the broker.
        Handler::Builtin(_) => 3,
        // Plus the socket, pipe and accept test of a process and of its successor.
        Handler::Server(server) if server.server_settings().processes.is_some() => 20,
        // Plus sockets for clients and the server.
        Handler::Server(_) => 12,
        // Plus pipes, both ends of which are open while the process starts.
        Handler::Command(_) | Handler::Shell(_) => 20,
        Handler::Coprocess { warm, lifecycle, .. } => {
            let exiting = if lifecycle.reuse.is_some() {
                EXITING_PROGRAMS_MAX
            } else {
                0
            };
            20 + 5 * (*warm as usize + exiting)
        }
    }
}

/// How many slots can serve requests at the same time if the worker may open this many files; at least one.
pub fn slots_max(handler: &Handler, files: usize) -> u32 {
    let slots = files.saturating_sub(WORKER_FILES) / files_of_slot(handler);
    u32::try_from(slots).unwrap_or(u32::MAX).max(1)
}

/// The options of `zhit worker`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WorkerOptions {
    /// Keys that may connect to its slots from other hosts.
    pub guests: BTreeSet<PublicKey>,
    /// The options that only a restart changes.
    pub fixed: FixedOptions,
    /// The options that a reload replaces.
    pub reloadable: ReloadableOptions,
}

/// The options that a worker keeps until it restarts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FixedOptions {
    /// Its host and cluster.
    pub place: PlaceInCluster,
    /// Interval, liveness and patience.
    pub timing: Timing,
    /// Name of its pool.
    pub pool: String,
    /// Set if neither `--pool` nor a layout's handler chose that pool, so no other program may serve it.
    pub is_pool_implied: bool,
    /// The worker's flags, merged with its pool's keys from the layout.
    pub settings: FixedSettings,
    /// How many of the requested slots [fit](slots_max) within the open file limit.
    pub slots: u32,
    /// How long its clients wait for a sleeping server, as far as the worker knows; `None` means long enough. Only a
    /// warning uses it.
    pub client_wait: Option<Duration>,
    /// Whether it starts a broker if the host has none, and votes on a broker that hangs.
    pub elects: bool,
    /// This host's address, and the ports on which slots listen for clients on other hosts. With `None`, those clients
    /// reach the slots only through the broker.
    pub direct: Option<(Remote, RangeInclusive<u16>)>,
    /// How its messages name settings.
    pub spelling: Spelling,
    /// Whether requests contain the key that authorises pickle, which recordings must omit.
    pub has_pickle_keys: bool,
    /// The command that crash reports name before the path of a recording, in place of `zhit client --replay`.
    pub replay_command: Option<String>,
}

/// The options that a reload replaces. A running Hit keeps the ones that it began with.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReloadableOptions {
    /// The program, server or builtin that serves requests.
    pub handler: Handler,
    /// Set if neither a flag nor the layout names a handler, so the default builtin is used.
    pub lacks_handler: bool,
    /// How long running Hits may continue after the worker is asked to exit, and how long a handler may run after
    /// SIGTERM.
    pub grace: Duration,
    /// The maximum duration of a request, even if its client allows more or sets no deadline.
    pub timeout_max: Option<Duration>,
    /// The deadline of a request whose client sets none: the `--timeout` of a `zhit serve` with a private pool.
    pub timeout_default: Option<Duration>,
    /// A server or handler that allocates more than this many bytes is killed. A server's
    /// [`ServerSettings`](crate::layout::ServerSettings) contains the same value.
    pub kill_memory: Option<u64>,
    /// Whether a newline is added to a request that lacks one (`--add-newline`).
    pub adds_newline: bool,
    /// Whether a program that starts for each request fails it by writing to stderr.
    pub fails_on_stderr: bool,
    /// Warnings about the handler's settings.
    pub doubts: Vec<String>,
}

impl WorkerOptions {
    /// How many files the worker needs.
    pub fn files(&self) -> usize {
        WORKER_FILES + self.fixed.slots as usize * files_of_slot(&self.reloadable.handler)
    }
}

impl FixedOptions {
    /// Number of server processes that serve at the same time.
    pub fn processes(&self) -> u32 {
        self.settings.processes().here().min(self.slots)
    }

    /// The changes in `wanted` that need a restart, as text: "slots 4 (now 2)".
    pub(super) fn changes_after_restart(&self, wanted: &Self) -> String {
        let differences = self.start().differences(&wanted.start());
        let texts = differences
            .iter()
            .map(|one| format!("{} {} (now {})", one.name, one.next, one.now));
        // A worker needs the key only for the sockets of its slots.
        let has_new_key = self.direct.is_some() && self.place.key != wanted.place.key;
        let texts = texts.chain(has_new_key.then(|| "the host's key".to_owned()));
        let text = texts.collect::<Vec<_>>().join(", ");
        if differences.iter().any(|one| matches!(one.name, "slots" | "processes")) {
            format!("{text}; or start a second worker, which gets the new size")
        } else {
            text
        }
    }

    /// Logs the number that `auto` stands for on this host, if the worker uses it.
    pub(super) fn log_automatic_size(&self) {
        let name = match (self.settings.processes(), self.settings.slots()) {
            (PoolSize::Auto, _) => "processes",
            (_, PoolSize::Auto) => "slots",
            _ => return,
        };
        let cores = PoolSize::Auto.here();
        info!(target: FOREGROUND, "{name} auto is {cores} here, one per available core");
    }

    fn start(&self) -> WorkerStart<'_> {
        WorkerStart {
            settings: &self.settings,
            cluster: &self.place.cluster,
            timing: self.timing,
            direct: self.direct.as_ref(),
        }
    }

    /// Explains to the user why the worker has fewer slots than requested, if it has.
    pub fn trouble(&self) -> Option<String> {
        let unused = self.settings.slots().here().saturating_sub(self.slots);
        (unused > 0).then(|| format!(
            "cannot use {}: the worker may open only {} files; raise the limit (LimitNOFILE= or ulimit -n), and restart the worker",
            count(unused.into(), "slot"),
            descriptors_max()
        ))
    }
}

impl ReloadableOptions {
    /// Logs a message if the builtin `hello` is the handler.
    pub(super) fn log_default_handler(&self) {
        if self.handler == Handler::default() {
            info!("no program given: the builtin hello answers every request with World; to use a program, add -- CMD");
        }
    }

    /// Logs the warnings about the handler's settings that are not among the `known` ones.
    pub(super) fn log_doubts(&self, known: &[String]) {
        for doubt in self.doubts.iter().filter(|doubt| !known.contains(doubt)) {
            warn!("{doubt}");
        }
    }

    /// Warns if another limit would be reached before `--kill-memory`, or if `--kill-memory` would be reached before
    /// `--max-memory`.
    pub(super) fn warn_of_memory_limit(&self) {
        let Some(limit) = self.kill_memory else { return };
        let name = format!("--kill-memory ({})", size(limit));
        if let Some(all) = memory::available_bytes().filter(|all| *all <= limit).map(size) {
            warn!(
                "{name} is not below the memory of this host or container ({all}), so the OOM killer may act first; lower it"
            );
        }
        let max_memory = self
            .handler
            .reuse()
            .map_or(self.handler.server_settings().max_memory, |reuse| reuse.max_memory);
        if let Some(max) = max_memory.filter(|max| *max >= limit).map(size) {
            warn!(
                "{name} is not above --max-memory ({max}), so a server that leaks may be killed before it is replaced; raise it"
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::layout::{AnyFraming, Framing};

    #[test]
    fn slots_need_files_for_their_handlers() {
        let command = Handler::Command(vec!["cat".into()]);
        assert_eq!(slots_max(&command, 1024), 49);
        assert_eq!(slots_max(&command, 0), 1);
        assert_eq!(slots_max(&Handler::default(), 1024), 328);
        let coprocess = command.framed(Some(AnyFraming::Pipes(Framing::Lines)), None, Some(4), None);
        assert_eq!(slots_max(&coprocess.unwrap(), 1024), 24);
    }
}
