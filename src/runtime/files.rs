//! Opens and creates small files, and directories that belong to a process.

use std::fs::{self, DirBuilder, File, Metadata, TryLockError};
use std::io;
use std::os::fd::AsFd;
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};

use rustix::fs::{AtFlags, Mode, OFlags, linkat, openat, unlinkat};
use rustix::io::Errno;

/// Only the owner may read and write the files.
const OWNER_ONLY: Mode = Mode::RUSR.union(Mode::WUSR);

/// How many times to try an operation on files that another process is changing at the same time.
pub(super) const TRIES: u32 = 5;

/// The prefix of a file's name until the file is complete.
const UNFINISHED: &str = ".unfinished-";

/// Opens a file, or creates it if the flags say so; `None`: it does not exist. Anything but a regular file is an error,
/// because opening or reading a FIFO could block forever.
pub(super) fn open(dir: impl AsFd, name: &str, flags: OFlags) -> io::Result<Option<File>> {
    let not_a_file = || io::Error::other("it is not a regular file; remove it");
    let flags = flags | OFlags::NONBLOCK | OFlags::CLOEXEC | OFlags::NOFOLLOW;
    let file = match openat(dir, name, flags, OWNER_ONLY) {
        Ok(file) => File::from(file),
        Err(Errno::NOENT) => return Ok(None),
        // These errors mean a FIFO without a reader or a socket (NXIO), a symlink (LOOP), or a directory (ISDIR).
        Err(Errno::NXIO | Errno::LOOP | Errno::ISDIR) => return Err(not_a_file()),
        Err(errno) => return Err(errno.into()),
    };
    let is_file = file.metadata()?.is_file();
    is_file.then_some(Some(file)).ok_or_else(not_a_file)
}

/// Creates a file atomically: `fill` writes it before it is linked under its name. If the name already exists, that
/// file is kept.
pub(super) fn create<T>(dir: impl AsFd, name: &str, fill: impl FnOnce(&File) -> io::Result<T>) -> io::Result<T> {
    // A sweep may mistake the new file for a dead writer's and remove it. If so, try again.
    let created = (0..TRIES).find_map(|_| create_unfinished(&dir).transpose());
    let (hidden, created) = created.unwrap_or_else(|| Err(io::ErrorKind::NotFound.into()))?;
    let made = fill(&created).and_then(|made| match linkat(&dir, &hidden, &dir, name, AtFlags::empty()) {
        Ok(()) | Err(Errno::EXIST) => Ok(made),
        Err(errno) => Err(errno.into()),
    });
    // If this fails, a sweep removes the temporary name.
    let _ = unlinkat(&dir, &hidden, AtFlags::empty());
    // A mapping of the file would keep the lock.
    let _ = created.unlock();
    made
}

/// Creates a locked file under a random name; `None` if it was removed before it was locked.
fn create_unfinished(dir: impl AsFd) -> io::Result<Option<(String, File)>> {
    let name = format!("{UNFINISHED}{:016x}", getrandom::u64()?);
    let flags = OFlags::RDWR | OFlags::CREATE | OFlags::EXCL | OFlags::CLOEXEC;
    let file = File::from(openat(dir, &name, flags, OWNER_ONLY)?);
    // On a file system without locks, no sweep can lock the file either.
    let is_being_removed = matches!(file.try_lock(), Err(TryLockError::WouldBlock));
    Ok((!is_being_removed && file.metadata()?.nlink() > 0).then_some((name, file)))
}

/// Whether [`create`] uses this name while it writes a file.
pub(super) fn is_unfinished(name: &str) -> bool {
    name.starts_with(UNFINISHED)
}

/// Removes this file if it is unfinished and its writer has ended. If that fails, the next sweep tries again.
pub(super) fn remove_if_abandoned(dir: impl AsFd, name: &str) {
    if is_unfinished(name)
        && let Ok(Some(file)) = open(&dir, name, OFlags::RDWR)
        && file.try_lock().is_ok()
    {
        let _ = unlinkat(&dir, name, AtFlags::empty());
    }
}

/// Identifies a file regardless of its path.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DeviceAndInode {
    /// The device that contains the file.
    pub device: u64,
    /// The file's inode number on that device.
    pub inode: u64,
}

/// A particular file and its path. Another process may remove the file or replace it.
#[derive(Clone, Debug)]
pub struct PlacedFile {
    path: PathBuf,
    id: DeviceAndInode,
}

impl PlacedFile {
    /// The file with this metadata, which this process has created or found at `path`.
    pub fn new(path: PathBuf, found: &Metadata) -> Self {
        let id = id(found);
        Self { path, id }
    }

    /// The file with this [`id`](Self::id), which another process has created at `path`.
    pub const fn with_id(path: PathBuf, id: DeviceAndInode) -> Self {
        Self { path, id }
    }

    /// The device and inode numbers.
    pub const fn id(&self) -> DeviceAndInode {
        self.id
    }

    /// Its path.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Whether the path still leads to this file. Returns `true` if that cannot be determined.
    pub fn is_in_place(&self) -> bool {
        match self.path.symlink_metadata() {
            Ok(found) => id(&found) == self.id,
            Err(error) => !matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory),
        }
    }

    /// Removes the file, unless the path now refers to a different one. If the removal fails, the next process that
    /// needs the path replaces the file.
    pub fn remove(&self) {
        if self.is_in_place() {
            let _ = fs::remove_file(&self.path);
        }
    }
}

pub(super) fn id(found: &Metadata) -> DeviceAndInode {
    DeviceAndInode {
        device: found.dev(),
        inode: found.ino(),
    }
}

/// A directory owned by this process, whose lock shows others that it is in use. Dropping it removes the directory and
/// its files.
#[derive(Debug)]
pub(super) struct LockedDir {
    path: PathBuf,
    /// Dropping it releases the lock.
    dir: File,
}

impl LockedDir {
    /// Creates a directory. `lock` locks it and returns whether that succeeded. Returns `None` if the name is taken, or
    /// another process removed the directory before it was locked.
    pub(super) fn make(path: PathBuf, lock: fn(&File) -> bool) -> io::Result<Option<Self>> {
        match DirBuilder::new().mode(0o700).create(&path) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => return Ok(None),
            made => made?,
        }
        let dir = match File::open(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            opened => opened?,
        };
        let is_ours = lock(&dir) && PlacedFile::new(path.clone(), &dir.metadata()?).is_in_place();
        Ok(is_ours.then_some(Self { path, dir }))
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    /// Whether the path still leads to this directory.
    pub(super) fn is_in_place(&self) -> bool {
        let is_here = |found| PlacedFile::new(self.path.clone(), &found).is_in_place();
        self.dir.metadata().is_ok_and(is_here)
    }
}

impl Drop for LockedDir {
    fn drop(&mut self) {
        // After a cleaner has removed the directory, its path may belong to another user.
        if self.is_in_place() {
            // If this fails, the directory stays, until the next process cleans up.
            let _ = crate::os::remove_tree(&self.path);
        }
    }
}
