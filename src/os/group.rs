//! The group of a file.

use std::io;
use std::os::unix::fs::{MetadataExt as _, chown};
use std::path::Path;

/// Changes a file's group. Skips the call if the group is already right, because systemd's
/// `SystemCallFilter=~@privileged` kills a process that calls chown(2).
///
/// # Errors
/// If the file is missing, or this user is not in the group.
pub fn give_to_group(path: &Path, group: u32) -> io::Result<()> {
    if path.metadata()?.gid() == group {
        return Ok(());
    }
    chown(path, None, Some(group))
}
