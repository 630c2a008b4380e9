//! Lets `SQLite` find the private directory of each copy of a template.
//!
//! Many versions of `SQLite` read `SQLITE_TMPDIR` and `TMPDIR` only once, so a copy would put its temporary files in the template's
//! directory, where it may not write. The template therefore gets a descriptor for its private directory, and `SQLITE_TMPDIR` names that
//! descriptor in /proc. The worker replaces the descriptor in each copy. Unlike `.`, this path stays valid when a process changes its
//! working directory, and `SQLite` falls back to `TMPDIR` in a process that has closed the descriptor.

use std::fs::File;
use std::io;
use std::os::fd::{AsRawFd as _, OwnedFd, RawFd};

/// `SQLite` prefers this variable to `TMPDIR`.
pub(super) const VARIABLE: &str = "SQLITE_TMPDIR";

/// The lowest number for the descriptor. A child process is unlikely to reuse it for another directory, and it still fits within a
/// limit of 32 open files.
const NUMBER_MIN: RawFd = 30;

/// Reserves the descriptor's number in the worker, so that nothing else that a template inherits can have it.
#[derive(Debug)]
pub(super) struct ReservedNumber(OwnedFd);

impl ReservedNumber {
    /// Call this early, while low numbers are still free.
    pub(super) fn new() -> io::Result<Self> {
        let placeholder = File::open("/dev/null")?;
        Ok(Self(rustix::io::fcntl_dupfd_cloexec(placeholder, NUMBER_MIN)?))
    }

    pub(super) fn get(&self) -> RawFd {
        self.0.as_raw_fd()
    }
}

/// The value of [`VARIABLE`] for a process that has its private directory open under this number.
pub(super) fn path_of(number: RawFd) -> String {
    format!("/proc/self/fd/{number}")
}
