//! Lets `SQLite` find the private directory of each copy of a template.
//!
//! Many versions of `SQLite` read `SQLITE_TMPDIR` and `TMPDIR` only once, so a copy would put its temporary files in
//! the template's directory, where it may not write. The template therefore gets a descriptor for its private
//! directory, and `SQLITE_TMPDIR` names that descriptor in /proc. The worker replaces the descriptor in each copy.
//! Unlike `.`, this path stays valid when a process changes its working directory, and `SQLite` falls back to `TMPDIR`
//! in a process that has closed the descriptor.

use std::fs::File;
use std::io;
use std::os::fd::{AsRawFd as _, OwnedFd, RawFd};

use crate::layout::Allowed;
use crate::os::original_limit;

/// `SQLite` prefers this variable to `TMPDIR`.
pub(super) const VARIABLE: &str = "SQLITE_TMPDIR";

/// The lowest number for the descriptor. A child process is unlikely to reuse it for another directory.
const NUMBER_MIN: RawFd = 30;

/// Whether zhit can set [`VARIABLE`] without overriding a choice of the user or the program.
///
/// A program that may write elsewhere might direct SQLite there by setting `TMPDIR`, which the worker cannot see.
/// Python pools handle that case themselves, in `_serve/template.py`.
pub(super) fn may_redirect(allowed: &Allowed) -> bool {
    let is_passed_on = allowed.env.iter().any(|name| name == VARIABLE) && std::env::var_os(VARIABLE).is_some();
    !is_passed_on && allowed.write.is_empty()
}

/// Reserves the descriptor number in the worker, so that no other descriptor that a template inherits can use it.
#[derive(Debug)]
pub(super) struct ReservedNumber(OwnedFd);

impl ReservedNumber {
    /// Call this early, while low numbers are still free.
    pub(super) fn new() -> io::Result<Self> {
        let placeholder = File::open("/dev/null")?;
        let reserved = Self(rustix::io::fcntl_dupfd_cloexec(placeholder, NUMBER_MIN)?);
        // Templates get the original limit on open files, which may be lower than the worker's.
        let limit = original_limit().and_then(|limit| limit.current);
        if limit.is_some_and(|limit| u64::from(reserved.get().cast_unsigned()) >= limit) {
            return Err(rustix::io::Errno::MFILE.into());
        }
        Ok(reserved)
    }

    pub(super) fn get(&self) -> RawFd {
        self.0.as_raw_fd()
    }
}

/// The value of [`VARIABLE`] for a process whose private directory is open as file descriptor `number`.
pub(super) fn path_of(number: RawFd) -> String {
    format!("/proc/self/fd/{number}")
}
