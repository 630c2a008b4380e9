//! Everything that the processes of a host share: the runtime directory, locks and state files. Also processes, signals
//! and the clock.
//!
//! ```text
//! BASE/.this-host-…       which host this machine is (`identity.rs`)
//! BASE/.starting          workers and brokers lock it while they start (`services.rs`)
//! BASE/CLUSTER/HOST/      mode 0700; BASE is $ZHIT_RUNTIME_DIR, or /tmp/zhit-UID, or /run/zhit (`services.rs`)
//!     host.lock           a process locks the byte of its role (`lock.rs`)
//!     broker.state        the broker's state file (`state/broker.rs`)
//!     broker.sock         the broker's socket for this host
//!     broker.log          the log of brokers that workers have started; broker.log.1 is the older part
//!     members/w3.…        the state file of worker w3 (`state/worker.rs`), also for a while after its death
//!     members/w3.2        the socket of its slot 2
//!     scratch/w3.…/       directories for its handlers ($ZHIT_DIR)
//!     crashes/w3-….txt    reports about servers that crashed or hung (`worker/crashes/`)
//! ```

mod archive;
mod cgroup;
pub mod clock;
mod debugger;
mod descriptors;
mod dir;
pub mod family;
pub mod fault;
mod files;
pub mod flood;
mod identity;
pub mod kernel;
mod lock;
mod log;
pub mod mapped;
mod names;
pub mod notify;
mod presence;
mod process;
mod running;
mod services;
pub mod signals;
pub mod state;
mod temporary;
mod waker;

pub use archive::{Archive, ArchiveLimits};
pub use debugger::{Debugged, thread_named};
pub use descriptors::{descriptors_max, raise_descriptor_limit};
use dir::DIR_BYTES_MAX;
pub use dir::{Place, RuntimeDir};
pub use files::PlacedFile;
pub use identity::Identity;
pub use lock::{HeldRole, HostLock, Role, broker_of, expects_broker, has_workers};
pub use log::HostLog;
pub use names::{program_name, user_name, user_of};
pub use presence::{Presence, Workers, clean_up_after, dead_workers_without_file, life_of_worker, remove_state_file};
pub use process::{
    Container, HeldProcess, Life, Signalled, Stat, has_ended, is_running, moment_of, signal_process, start_ticks,
    this_process, watch_child,
};
pub use running::{START_WORKER, advice_without_broker, other_brokers, rivals};
pub use services::announce_start;
pub use temporary::TemporaryBase;
pub use waker::Waker;

use std::cell::RefCell;
use std::ffi::OsString;
use std::io;
use std::path::{Path, PathBuf};

use zhit_core::protocol::HitKey;
use zhit_core::text;

use crate::term::shell;

/// Why the runtime directory, or a file in it, cannot be used.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs, reason = "the messages describe the variants")]
pub enum RuntimeError {
    #[error(
        "invalid name of a {0}: {1:?}; use 1 to 64 letters (a-z, A-Z), digits, '.', '_' or '-', and do not start with '.' or '-'"
    )]
    Name(&'static str, String),
    #[error(
        "the path of the runtime directory {} is too long: it has {} bytes, and may have {DIR_BYTES_MAX}; \
         set ZHIT_RUNTIME_DIR to a shorter path", .0.display(), .0.as_os_str().len()
    )]
    TooLong(PathBuf),
    /// Another user may have created the link to redirect this process.
    #[error("the runtime directory {} is a symbolic link; remove it, or set ZHIT_RUNTIME_DIR to a directory of yours", .0.display())]
    Link(PathBuf),
    #[error("the runtime directory {} is not a directory; move it away, or set ZHIT_RUNTIME_DIR to a directory of yours", .0.display())]
    NotADirectory(PathBuf),
    #[error(
        "the runtime directory {path} belongs to uid {1}, not to you (uid {us}); to use the workers of that user, connect to a socket \
         that the user creates: zhit client --listen PATH --mode 660 --group GROUP; for workers of your own, set ZHIT_RUNTIME_DIR to \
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
        "cannot use the runtime directory {}: /proc hides the id of this boot (ProcSubset=pid), so files from before a reboot \
         cannot be recognized; set ZHIT_RUNTIME_DIR to a directory in /run", .0.display()
    )]
    NoBootId(PathBuf),
    #[error("cannot create an eventfd: {0}; raise the limit of open files (ulimit -n)")]
    Eventfd(io::Error),
    #[error("cannot {doing} {}: {source}", path.display())]
    Io {
        doing: &'static str,
        path: PathBuf,
        source: io::Error,
    },
}

impl RuntimeError {
    /// Adds the operation and the path to an error of the system.
    pub(crate) fn io<E: Into<io::Error>>(doing: &'static str, path: impl Into<PathBuf>) -> impl FnOnce(E) -> Self {
        let path = path.into();
        move |source| Self::Io {
            doing,
            path,
            source: source.into(),
        }
    }
}

/// A new key for a Hit, which other users cannot guess.
pub fn random_key() -> Result<HitKey, String> {
    /// One system call gets this many keys.
    const KEYS: usize = 16;
    thread_local!(static UNUSED: RefCell<Vec<[u8; 16]>> = const { RefCell::new(Vec::new()) });
    UNUSED.with_borrow_mut(|unused| {
        if let Some(key) = unused.pop() {
            return Ok(HitKey::from_bytes(key));
        }
        let mut keys = [[0; 16]; KEYS];
        getrandom::fill(keys.as_flattened_mut()).map_err(|error| format!("cannot get random bytes: {error}"))?;
        let [key, others @ ..] = keys;
        unused.extend(others);
        Ok(HitKey::from_bytes(key))
    })
}

/// Places for a configuration file of this name: the user's directory (`$XDG_CONFIG_HOME` or `~/.config`), then the machine's
/// (`$ZHIT_ETC` or `/etc`).
pub fn config_places(name: &str) -> Vec<PathBuf> {
    let config = std::env::var_os("XDG_CONFIG_HOME").filter(|dir| Path::new(dir).is_absolute());
    let config = config.map(PathBuf::from).or_else(|| {
        let home = std::env::var_os("HOME").filter(|home| !home.is_empty())?;
        Some(Path::new(&home).join(".config"))
    });
    let own = config.map(|config| config.join(name));
    let etc = std::env::var_os("ZHIT_ETC").filter(|etc| !etc.is_empty());
    let etc = etc.map_or_else(|| PathBuf::from("/etc"), typed_path);
    own.into_iter().chain([etc.join(name)]).collect()
}

/// The path that the user means. Files with variables for services and containers are not read by a shell. So a path from
/// there can still have its quotes, a carriage return, or `~` for the home directory.
pub fn typed_path(typed: OsString) -> PathBuf {
    let path = PathBuf::from(typed);
    let Some(typed) = path.to_str().filter(|_| path.symlink_metadata().is_err()) else {
        return path;
    };
    let value = text::value(typed);
    match (value.strip_prefix("~/"), std::env::home_dir()) {
        (Some(rest), Some(home)) => home.join(rest),
        _ => value.into(),
    }
}

#[cfg(test)]
pub(crate) mod tests;
