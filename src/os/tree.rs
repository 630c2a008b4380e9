//! Removes a directory that a program has filled. It may be very deep, lack permissions, and contain links to anywhere.

use std::ffi::CString;
use std::fs::{self, Permissions};
use std::io;
use std::os::fd::{AsFd, AsRawFd as _, OwnedFd};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use rustix::fs::{AtFlags, CWD, Dir, Mode, OFlags, openat, renameat, unlinkat};
use rustix::io::Errno;
use rustix::path::Arg;

/// The recursion limit. Each level needs a descriptor and some stack space, so directories below this depth are moved
/// to the top level first.
const DEPTH_MAX: usize = 32;

/// Removes a directory and its contents, if it exists. Never follows symlinks: if `path` is one, only the link is
/// removed. Never enters a mount point either, because its files may belong to somebody else.
///
/// # Errors
/// The first system error.
pub fn remove_tree(path: &Path) -> io::Result<()> {
    let remove = || {
        if path.is_symlink() {
            return fs::remove_file(path);
        }
        if !remove_if_empty(&CWD, path)? {
            empty_tree(path)?;
            fs::remove_dir(path)?;
        }
        Ok(())
    };
    ignore_missing(remove()).map(drop)
}

/// Removes the contents of a directory, which must not be a symlink.
///
/// # Errors
/// The first system error.
pub fn empty_tree(path: &Path) -> io::Result<()> {
    let top = open(&CWD, path)?;
    while empty(&top, &top, 0)? {}
    Ok(())
}

/// Returns whether the directory is gone. Fails for a mount point, which the kernel reports even if it has files.
fn remove_if_empty(parent: &impl AsFd, name: impl Arg) -> io::Result<bool> {
    match unlinkat(parent, name, AtFlags::REMOVEDIR) {
        Err(Errno::BUSY) => Err(Errno::BUSY.into()),
        removed => Ok(removed.is_ok()),
    }
}

/// Removes as much as possible from `dir`, and returns whether any directory was moved to `top`.
fn empty(dir: &OwnedFd, top: &OwnedFd, depth: usize) -> io::Result<bool> {
    let mut has_moved = Ok(false);
    for entry in Dir::read_from(dir)? {
        let name = entry?.file_name().to_owned();
        if name.as_c_str() != c"." && name.as_c_str() != c".." {
            let removed = ignore_missing(remove_entry(dir, &name, top, depth));
            has_moved = has_moved.and_then(|before| Ok(removed? || before));
        }
    }
    has_moved
}

fn remove_entry(dir: &OwnedFd, name: &CString, top: &OwnedFd, depth: usize) -> io::Result<bool> {
    match unlinkat(dir, name, AtFlags::empty()) {
        Err(Errno::ISDIR) => {}
        removed => return Ok(removed.map(|()| false)?),
    }
    if remove_if_empty(dir, name)? {
        return Ok(false);
    }
    let below = open(dir, name)?;
    if depth == DEPTH_MAX {
        renameat(dir, name, top, format!("{:x}", getrandom::u64()?))?;
        return Ok(true);
    }
    let has_moved = empty(&below, top, depth + 1)?;
    unlinkat(dir, name, AtFlags::REMOVEDIR)?;
    Ok(has_moved)
}

/// Opens a directory, and gives its owner all permissions.
fn open(parent: &impl AsFd, name: impl Arg) -> io::Result<OwnedFd> {
    let flags = OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    let found = openat(parent, name, flags | OFlags::PATH, Mode::empty())?;
    if rustix::fs::fstat(&found)?.st_mode & 0o700 != 0o700 {
        let link = format!("/proc/self/fd/{}", found.as_raw_fd());
        // This fails for a directory of another user, which may still be removable.
        let _ = fs::set_permissions(link, Permissions::from_mode(0o700));
    }
    Ok(openat(&found, c".", flags, Mode::empty())?)
}

/// Treats a missing file as success, because another thread or process may be removing the same files.
fn ignore_missing<T: Default>(result: io::Result<T>) -> io::Result<T> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(T::default()),
        result => result,
    }
}

#[cfg(test)]
mod tests {
    use rustix::fs::mkdirat;

    use super::*;

    #[test]
    fn a_tree_that_is_deeper_than_any_path_or_stack_is_removed() {
        let parent = tempfile::tempdir().unwrap();
        let top = parent.path().join("top");
        fs::create_dir(&top).unwrap();
        let mut dir = open(&CWD, &top).unwrap();
        for _ in 0..5000 {
            mkdirat(&dir, "a", Mode::RWXU).unwrap();
            dir = open(&dir, "a").unwrap();
        }
        drop(dir);
        let small = std::thread::Builder::new().stack_size(128 * 1024);
        small.spawn(move || remove_tree(&top)).unwrap().join().unwrap().unwrap();
        assert_eq!(fs::read_dir(parent.path()).unwrap().count(), 0);
    }
}
