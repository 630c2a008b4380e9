//! Finds or creates the runtime directory of a host, checks its owner and mode, and keeps it open.

use std::ffi::OsStr;
use std::fs::{DirBuilder, File, TryLockError, read_dir, read_to_string};
use std::os::fd::{AsFd, AsRawFd as _, BorrowedFd};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Arc, LazyLock};
use std::time::Duration;
use std::{env, io};

use rustix::fs::{Access, AtFlags, CWD, FileType, Mode, OFlags, fstat, fstatfs, mkdirat, openat, statat};
use rustix::io::Errno;
use rustix::process::geteuid;
use zhit_core::protocol::ids::{SlotId, is_name};
use zhit_core::protocol::limits::SOCKET_PATH_BYTES_MAX;

use super::RuntimeError;
use crate::os::clock::pause;
use crate::os::{check_access, clock, typed_path};

/// The longest name of a socket in the directory; see [`RuntimeDir::slot_socket`].
const SOCKET_NAME_LONGEST: &str = "members/w99999.99999";

/// The maximum length of the directory's path. It leaves room for a slash and the longest name.
pub(super) const DIR_BYTES_MAX: usize = SOCKET_PATH_BYTES_MAX - 1 - SOCKET_NAME_LONGEST.len();

/// Name of the broker's socket.
pub(super) const BROKER_SOCKET: &str = "broker.sock";

/// How many attempts to make while other processes are creating and removing the directory.
const TRIES: u32 = 8;

/// How long to wait for a program that cleans up old files in the directory.
const CLEANER_WAIT: Duration = Duration::from_secs(1);

const BOOT_ID: &str = "/proc/sys/kernel/random/boot_id";

/// Magic numbers of in-memory file systems (statfs(2)).
const TMPFS_MAGIC: u32 = 0x0102_1994;
const RAMFS_MAGIC: u32 = 0x8584_58f6;

/// Magic numbers of file systems that only one kernel uses: ext4, XFS, Btrfs, F2FS, ZFS and overlayfs.
const LOCAL_MAGICS: [u32; 6] = [0xef53, 0x5846_5342, 0x9123_683e, 0xf2f5_2010, 0x2fc1_2fc1, 0x794c_7630];

/// Id of this boot of the machine.
static BOOT: LazyLock<Option<u128>> = LazyLock::new(|| {
    let text = read_to_string(BOOT_ID).ok()?;
    u128::from_str_radix(&text.trim().replace('-', ""), 16).ok()
});

/// Path of a host's runtime directory: BASE/CLUSTER/HOST.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RuntimePath(PathBuf);

impl RuntimePath {
    /// The path below `base`, or below `/tmp/zhit-UID` without one.
    ///
    /// # Errors
    /// [`RuntimeError::Name`], [`RuntimeError::TooLong`], or [`RuntimeError::Io`] if `base` is relative and the working
    /// directory does not exist any more.
    pub fn new(base: Option<&Path>, cluster: &str, host: &str) -> Result<Self, RuntimeError> {
        for (what, name) in [("cluster", cluster), ("host", host)] {
            if !is_name(name) {
                return Err(RuntimeError::Name(what, name.to_owned()));
            }
        }
        let base = match base {
            // Remove any trailing slash, which would cause a symlink to be followed. The path must be absolute, because
            // other processes use it too.
            Some(base) => std::path::absolute(base.components().collect::<PathBuf>())
                .map_err(RuntimeError::io("find the absolute path of", base))?,
            None => PathBuf::from(format!("/tmp/zhit-{}", geteuid().as_raw())),
        };
        let path = base.join(cluster).join(host);
        if path.as_os_str().len() > DIR_BYTES_MAX {
            return Err(RuntimeError::TooLong(path));
        }
        Ok(Self(path))
    }

    /// The path below `$ZHIT_RUNTIME_DIR`, or below the default if that is unset or empty.
    pub fn from_env(cluster: &str, host: &str) -> Result<Self, RuntimeError> {
        Self::new(chosen_base().as_deref(), cluster, host)
    }

    /// The path for another name of the host.
    pub fn with_host(&self, host: &str) -> Result<Self, RuntimeError> {
        Self::new(Some(self.base()), self.cluster(), host)
    }

    /// The directory's path.
    pub fn path(&self) -> &Path {
        &self.0
    }

    /// Path of the broker's socket.
    pub fn broker_socket(&self) -> PathBuf {
        self.0.join(BROKER_SOCKET)
    }

    /// The path without cluster and host, in the form of `$ZHIT_RUNTIME_DIR`.
    pub(super) fn base(&self) -> &Path {
        self.0.ancestors().nth(2).unwrap_or(&self.0)
    }

    /// The cluster's name.
    pub fn cluster(&self) -> &str {
        name_of(self.0.parent())
    }

    /// The name of the directory.
    pub fn host(&self) -> &str {
        name_of(Some(&self.0))
    }
}

/// `$ZHIT_RUNTIME_DIR`; `None`: it is unset or empty.
pub(super) fn chosen_base() -> Option<PathBuf> {
    let base = env::var_os("ZHIT_RUNTIME_DIR").filter(|base| !base.is_empty());
    base.map(typed_path)
}

/// The name of a level, which [`RuntimePath::new`] has checked.
fn name_of(level: Option<&Path>) -> &str {
    let name = level.and_then(Path::file_name);
    name.and_then(OsStr::to_str).unwrap_or_default()
}

/// A host's runtime directory, checked and open.
#[derive(Clone, Debug)]
pub struct RuntimeDir {
    place: RuntimePath,
    dir: Arc<File>,
    /// The directories above and below the runtime directory. They are kept open to hold their locks; see
    /// [`open`](Self::open).
    locked: Vec<Arc<File>>,
}

impl RuntimeDir {
    /// Opens the directory, and creates missing parts of it. A shared lock on every level protects the files from
    /// programs that clean up old files and respect locks, such as systemd-tmpfiles. Dropping all clones releases the
    /// locks.
    ///
    /// # Errors
    /// Why the directory cannot be used or trusted.
    pub fn open(place: &RuntimePath) -> Result<Self, RuntimeError> {
        if let Some(parent) = place.base().parent() {
            // Directories above the base belong to the user, so their modes are not checked.
            let made = DirBuilder::new().recursive(true).mode(0o700).create(parent);
            made.map_err(|error| RuntimeError::Refused("create", parent.to_owned(), error))?;
        }
        // Retry if another process removes a directory while we are descending through the levels.
        let found = (0..TRIES).find_map(|_| Self::find(place, true).transpose());
        let refused = |doing, errno: Errno| RuntimeError::Refused(doing, place.path().to_owned(), errno.into());
        let mut dir = found.unwrap_or_else(|| Err(refused("create", Errno::NOENT)))?;
        check_access(dir.as_fd(), Path::new("."), Access::WRITE_OK | Access::EXEC_OK)
            .map_err(|errno| refused("write to", errno))?;
        for name in ["members", "scratch"] {
            dir.locked
                .extend(open_level(dir.as_fd(), name.as_ref(), &place.path().join(name), true)?);
        }
        dir.lock_for_cleaners();
        Ok(dir)
    }

    fn lock_for_cleaners(&self) {
        let give_up_at = clock::now() + CLEANER_WAIT;
        for level in self.locked.iter().chain([&self.dir]) {
            // A cleanup program holds its own lock on the directory while it works. Wait until it has finished.
            while let Err(TryLockError::WouldBlock) = level.try_lock_shared() {
                if clock::now() >= give_up_at {
                    return tracing::warn!(
                        "another process has locked {}, and may remove files from it",
                        self.path().display()
                    );
                }
                pause();
            }
        }
    }

    /// Opens the directory; `None`: it does not exist.
    ///
    /// # Errors
    /// Why the directory cannot be used or trusted.
    pub fn open_existing(place: &RuntimePath) -> Result<Option<Self>, RuntimeError> {
        Self::find(place, false)
    }

    fn find(place: &RuntimePath, create: bool) -> Result<Option<Self>, RuntimeError> {
        let path = place.path();
        let Some(mut dir) = open_level(CWD, place.base().as_os_str(), place.base(), create)? else {
            return Ok(None);
        };
        let mut locked = Vec::new();
        for path in [path.parent().unwrap_or(path), path] {
            let Some(next) = open_level(dir.as_fd(), path.file_name().unwrap_or_default(), path, create)? else {
                return Ok(None);
            };
            locked.push(std::mem::replace(&mut dir, next));
        }
        let place = place.clone();
        Ok(Some(Self { place, dir, locked }))
    }

    /// The place of the directory.
    pub const fn place(&self) -> &RuntimePath {
        &self.place
    }

    /// Path of the directory.
    pub fn path(&self) -> &Path {
        self.place.path()
    }

    /// The path without cluster and host, in the form of `$ZHIT_RUNTIME_DIR`.
    pub fn base(&self) -> &Path {
        self.place.base()
    }

    /// A path that always refers to the directory that we opened. If that directory was removed, [`path`](Self::path)
    /// may refer to a new one that contains other processes' files.
    pub(super) fn open_path(&self) -> PathBuf {
        PathBuf::from(format!("/proc/self/fd/{}", self.dir.as_raw_fd()))
    }

    /// The names in a subdirectory; none if it was removed.
    pub(super) fn names(&self, room: &str) -> Result<Vec<String>, RuntimeError> {
        let entries = match read_dir(self.open_path().join(room)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
            entries => entries.map_err(RuntimeError::io("list", self.path().join(room)))?,
        };
        let names = entries.filter_map(|entry| entry.ok()?.file_name().into_string().ok());
        Ok(names.collect())
    }

    /// Path of the broker's socket.
    pub fn broker_socket(&self) -> PathBuf {
        self.place.broker_socket()
    }

    /// Path of a slot's own socket.
    pub fn slot_socket(&self, slot: SlotId) -> PathBuf {
        self.path().join(format!("members/{}.{}", slot.worker, slot.number))
    }

    /// Part of the machine's boot id. Some containers have their own ids. If `/proc` hides the id (`ProcSubset=pid`),
    /// this is 0, and the directory must be on an in-memory file system.
    pub fn boot(&self) -> Result<u64, RuntimeError> {
        let unknown = || RuntimeError::NoBootId(self.path().to_owned());
        let zero = || self.is_in_memory().then_some(0);
        BOOT.map(|id| id as u64).or_else(zero).ok_or_else(unknown)
    }

    /// Whether a reboot empties the directory, which means that all its files date from this boot.
    pub(super) fn is_in_memory(&self) -> bool {
        matches!(magic_of(self), Some(TMPFS_MAGIC | RAMFS_MAGIC))
    }
}

impl AsFd for RuntimeDir {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.dir.as_fd()
    }
}

/// Whether every process that uses this directory shares its locks. With NFS or FUSE, some may be invisible.
pub(super) fn shows_all_locks(dir: impl AsFd) -> bool {
    magic_of(dir).is_some_and(|magic| matches!(magic, TMPFS_MAGIC | RAMFS_MAGIC) || LOCAL_MAGICS.contains(&magic))
}

#[allow(clippy::cast_sign_loss, reason = "the field's type depends on the architecture")]
fn magic_of(dir: impl AsFd) -> Option<u32> {
    Some(fstatfs(dir).ok()?.f_type as u32)
}

/// Opens one level of the directory. It must be a real directory (not a symlink) that belongs to this user and is not
/// writable by others. Returns `None` if it does not exist and `create` is false. `path` is the full path, for
/// messages.
pub(super) fn open_level(
    parent: BorrowedFd<'_>,
    name: &OsStr,
    path: &Path,
    create: bool,
) -> Result<Option<Arc<File>>, RuntimeError> {
    let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    let mut opened = openat(parent, name, flags, Mode::empty());
    if create && matches!(opened, Err(Errno::NOENT)) {
        match mkdirat(parent, name, Mode::RWXU) {
            Ok(()) | Err(Errno::EXIST) => opened = openat(parent, name, flags, Mode::empty()),
            Err(errno) => return Err(RuntimeError::Refused("create", path.to_owned(), errno.into())),
        }
    }
    let found = match &opened {
        Ok(dir) => fstat(dir),
        Err(Errno::NOENT) => return Ok(None),
        // Find out what kind of file it is, which explains more than the system error does.
        Err(_) => statat(parent, name, AtFlags::SYMLINK_NOFOLLOW),
    };
    let found = found.map_err(RuntimeError::io("read the metadata of", path))?;
    match FileType::from_raw_mode(found.st_mode) {
        FileType::Directory => {}
        FileType::Symlink => return Err(RuntimeError::Link(path.to_owned())),
        _ => return Err(RuntimeError::NotADirectory(path.to_owned())),
    }
    let us = geteuid();
    // Root may read another user's directory, but must not create files there: the owner could not use them.
    if found.st_uid != us.as_raw() && (create || !us.is_root()) {
        return Err(RuntimeError::NotOurs(path.to_owned(), found.st_uid));
    }
    if found.st_mode & 0o022 != 0 {
        return Err(RuntimeError::OthersMayWrite(path.to_owned(), found.st_mode & 0o777));
    }
    let dir = opened.map_err(RuntimeError::io("open the directory", path))?;
    Ok(Some(Arc::new(File::from(dir))))
}
