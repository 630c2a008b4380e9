//! Asks the kernel what this process may do with a file.

use std::os::fd::BorrowedFd;
use std::path::Path;

use rustix::fs::{Access, AtFlags, accessat};
use rustix::io::Errno;

/// Checks `access` to a path below `dir`, with this process's effective user and capabilities.
pub fn check_access(dir: BorrowedFd<'_>, path: &Path, access: Access) -> Result<(), Errno> {
    match accessat(dir, path, access, AtFlags::EACCESS) {
        // The flag needs `faccessat2(2)`, which old seccomp profiles forbid. rustix falls back only after ENOSYS.
        Err(Errno::PERM) => accessat(dir, path, access, AtFlags::empty()),
        checked => checked,
    }
}
