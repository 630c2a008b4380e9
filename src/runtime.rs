//! Everything that the processes of a host share: the runtime directory, its locks and its state files.
//!
//! ```text
//! BASE/.this-host-…       which host this machine is (`identity.rs`)
//! BASE/.starting          workers and brokers lock it while they start (`services.rs`)
//! BASE/CLUSTER/HOST/      mode 0700; BASE is $ZHIT_RUNTIME_DIR, or /tmp/zhit-UID, or /run/zhit (`services.rs`)
//!     host.lock           a process locks the byte of its role (`lock.rs`)
//!     broker.state        the broker's state file (`state/broker.rs`)
//!     broker.sock         the broker's socket for this host
//!     broker.log          the log of brokers that workers have started; broker.log.1 is the older part
//!     drained             exists while the host is drained (`drained.rs`)
//!     layout              a link to the broker's layout (`layout_link.rs`)
//!     members/w3.…        the state file of worker w3 (`state/worker.rs`), also for a while after its death
//!     members/w3.2        the socket of its slot 2
//!     scratch/w3.…/       directories for its handlers ($ZHIT_DIR); its lock shows that the worker lives
//!     failed-starts/      notes about Python pools that cannot start (`inspect/query/failed_starts.rs`)
//!     crashes/w3-….txt    reports about servers that crashed or hung (`worker/crashes/`)
//! ```
//!
//! `leftovers.rs` says who owns each of these, and who removes it when its owner is killed.

mod dir;
mod drained;
mod failed_starts;
mod files;
mod identity;
mod layout_link;
mod leftovers;
mod lock;
mod log;
mod presence;
mod running;
mod services;
pub mod state;
mod temporary;
mod worker_dir;

use dir::DIR_BYTES_MAX;
pub use dir::{RuntimeDir, RuntimePath};
pub use drained::{read_drain, store_drain};
pub use failed_starts::{forget_failed_starts, record_failed_start};
pub use files::{DeviceAndInode, PlacedFile};
pub use identity::Identity;
pub use layout_link::{layout_of_broker, link_layout};
pub use leftovers::{
    AbandonedHost, FailedRemovals, MayLackSpace, SWEEP_EVERY, Sweeper, clean_up_after, dead_workers_without_file,
    has_groups, kill_handlers_of, kill_handlers_of_ended_workers, life_of_worker, remove_state_file,
    remove_unfinished_files, with_space,
};
pub use lock::{HostLock, Role, RoleLock, broker_of, expects_broker, has_workers};
pub use log::HostLog;
pub use presence::{Presence, Workers};
pub use running::{START_WORKER, advice_for_broadcast, advice_without_broker, other_brokers, rivals, running_clusters};
pub use services::announce_start;
pub use temporary::TemporaryBase;
pub use worker_dir::WorkerDir;

use std::io;
use std::path::PathBuf;

use crate::term::shell;

/// Why the runtime directory, or a file in it, cannot be used.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs, reason = "the messages describe the variants")]
pub enum RuntimeError {
    #[error(
        "invalid name for a {0}: {1:?}; use 1 to 64 letters (a-z, A-Z), digits, '.', '_' or '-', and do not start with '.' or '-'"
    )]
    Name(&'static str, String),
    #[error(
        "the path of the runtime directory {} is too long: it is {} bytes long, and the limit is {DIR_BYTES_MAX}; \
         set ZHIT_RUNTIME_DIR to a shorter path", .0.display(), .0.as_os_str().len()
    )]
    TooLong(PathBuf),
    /// Another user may have created the link to redirect this process.
    #[error("the runtime directory {} is a symbolic link; remove it, or set ZHIT_RUNTIME_DIR to a directory of yours", .0.display())]
    Link(PathBuf),
    #[error("the runtime directory {} is not a directory; move it away, or set ZHIT_RUNTIME_DIR to a directory of yours", .0.display())]
    NotADirectory(PathBuf),
    #[error(
        "the runtime directory {path} belongs to uid {1}, not to you (uid {us}); to use that user's workers, connect to a socket \
         that they create with: zhit listen PATH --mode 660 --group GROUP; to run your own workers, set ZHIT_RUNTIME_DIR to \
         a directory of yours",
        path = .0.display(), us = rustix::process::geteuid().as_raw()
    )]
    NotOurs(PathBuf, u32),
    /// With this mode, other users could put their sockets into the directory.
    #[error("cannot use the runtime directory {path}: other users may write to it (mode {1:03o}); run: chmod go-w {word}", path = .0.display(), word = shell::quote(.0))]
    OthersMayWrite(PathBuf, u32),
    #[error("cannot {0} the runtime directory {path}: {2}; set ZHIT_RUNTIME_DIR to a directory of yours", path = .1.display())]
    Refused(&'static str, PathBuf, io::Error),
    #[error("cannot start another worker: all worker numbers in {} are taken; stop some workers", .0.display())]
    Full(PathBuf),
    #[error(
        "cannot use the runtime directory {}: /proc hides the boot ID (ProcSubset=pid), so files from before a reboot \
         cannot be recognized; set ZHIT_RUNTIME_DIR to a directory in /run", .0.display()
    )]
    NoBootId(PathBuf),
    #[error("cannot {doing} {}: {source}", path.display())]
    Io {
        doing: &'static str,
        path: PathBuf,
        source: io::Error,
    },
}

/// No listener's socket can broadcast, so a refused broadcast needs its own advice.
const BROADCAST_FROM_WEB_SERVERS: &str = "a web application should instead call a method that asks all servers";

impl RuntimeError {
    /// The message for `zhit broadcast`, if the usual one gives advice that would not help there.
    pub fn for_broadcast(&self) -> Option<String> {
        let Self::NotOurs(path, owner) = self else { return None };
        Some(format!(
            "the runtime directory {} belongs to uid {owner}, not to you (uid {}); broadcast as that user, for example with sudo; \
             {BROADCAST_FROM_WEB_SERVERS}",
            path.display(),
            rustix::process::geteuid().as_raw()
        ))
    }

    /// Adds the operation and the path to a system error.
    pub(crate) fn io<E: Into<io::Error>>(doing: &'static str, path: impl Into<PathBuf>) -> impl FnOnce(E) -> Self {
        let path = path.into();
        move |source| Self::Io {
            doing,
            path,
            source: source.into(),
        }
    }
}

#[cfg(test)]
pub(crate) mod tests;
