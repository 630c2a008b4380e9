//! A host's lock file. It shows which process is the broker, which one is starting a broker, and which workers are
//! running.
//!
//! Each role corresponds to a byte of the file, which its process locks. The kernel reports that process's pid to
//! others, and releases its locks when it exits. However, it also releases them when the process closes *any*
//! descriptor for the file (rule L1), so each process opens the file once, through this module, and never closes it.

use std::collections::BTreeSet;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard};

use nix::errno::Errno;
use nix::fcntl::{FcntlArg, fcntl};
use nix::libc;
use rustix::fs::OFlags;
use rustix::net::{self, AddressFamily, SocketAddrUnix, SocketFlags, SocketType};
use zhit_core::protocol::WorkerId;

use super::dir::{RuntimeDir, RuntimePath};
use super::files::{self, PlacedFile};
use super::{RuntimeError, services, with_space};
use crate::sync;

pub(super) const LOCK: &str = "host.lock";

/// Highest number of a worker. The longest socket path has room for five digits (`dir.rs`).
pub(super) const WORKERS_MAX: u32 = 65_535;

/// The maximum number of processes that may start a broker at the same time. There is more than one only if the others
/// were stopped (rule L4).
const STARTERS_MAX: u32 = 15;

/// Byte 16 would be worker 0. Workers are numbered from 1.
const WORKER_0: u32 = STARTERS_MAX + 1;

/// A role that a process can hold on its host, identified by its byte offset in the lock file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Role(u32);

impl Role {
    /// The host's broker.
    pub const BROKER: Self = Self(0);

    /// The worker with this number.
    pub const fn worker(id: WorkerId) -> Self {
        Self(WORKER_0 + id.0)
    }
}

/// The lock file, as this process has opened it.
#[derive(Debug)]
struct LockFile {
    file: File,
    place: PlacedFile,
    /// Bytes that this process has locked. The kernel reports only locks of other processes.
    own_bytes: Mutex<BTreeSet<u32>>,
}

/// All lock files that this process has opened. There is more than one only if the directory was removed and created
/// again.
static OPENED: Mutex<Vec<&'static LockFile>> = Mutex::new(Vec::new());

/// The host's lock file.
#[derive(Clone, Copy, Debug)]
pub struct HostLock(&'static LockFile);

/// A role of this process. Dropping it releases the role.
#[derive(Debug)]
pub struct RoleLock {
    lock: HostLock,
    byte: u32,
}

impl HostLock {
    /// Opens the lock file, or creates it.
    pub fn open(dir: &RuntimeDir) -> Result<Self, RuntimeError> {
        let opened = with_space(dir.place(), || Self::open_with(dir, OFlags::RDWR | OFlags::CREATE))?;
        opened.ok_or_else(|| RuntimeError::io("create", dir.path().join(LOCK))(Errno::ENOENT))
    }

    /// Opens the lock file. `None`: it does not exist, so no process has a role.
    pub fn find(dir: &RuntimeDir) -> Result<Option<Self>, RuntimeError> {
        Self::open_with(dir, OFlags::RDWR)
    }

    fn open_with(dir: &RuntimeDir, flags: OFlags) -> Result<Option<Self>, RuntimeError> {
        let path = dir.path().join(LOCK);
        let mut opened = sync::lock(&OPENED);
        // Opening the file again, and closing that descriptor, would release all locks.
        let is_here = |file: &&&LockFile| file.place.path() == path && file.place.is_in_place();
        if let Some(known) = opened.iter().find(is_here) {
            return Ok(Some(Self(known)));
        }
        let Some(file) = files::open(dir, LOCK, flags).map_err(RuntimeError::io("open", &path))? else {
            return Ok(None);
        };
        let found = file
            .metadata()
            .map_err(RuntimeError::io("read the metadata of", &path))?;
        let file = Box::leak(Box::new(LockFile {
            file,
            place: PlacedFile::new(path, &found),
            own_bytes: Mutex::default(),
        }));
        opened.push(file);
        Ok(Some(Self(file)))
    }

    fn path_in(dir: &RuntimeDir) -> PathBuf {
        dir.open_path().join(LOCK)
    }

    /// Whether it is certain that no process has a role. Unlike [`find`](Self::find), this keeps no descriptor, so it
    /// suits any number of other hosts' directories.
    pub(super) fn is_unused(dir: &RuntimeDir) -> bool {
        let opened = sync::lock(&OPENED);
        // Rule L1. Compare files instead of paths, because a copy of this host's directory may contain a hard link.
        let id = Self::path_in(dir).symlink_metadata().ok().as_ref().map(files::id);
        if let Some(known) = opened.iter().find(|file| Some(file.place.id()) == id) {
            return matches!(Self(known).is_in_use(), Ok(false));
        }
        let mut lock = range(libc::F_WRLCK, 0, Role::worker(WorkerId(WORKERS_MAX)).0);
        let is_free =
            |file: File| fcntl(&file, FcntlArg::F_GETLK(&mut lock)).is_ok() && i32::from(lock.l_type) == libc::F_UNLCK;
        files::open(dir, LOCK, OFlags::RDWR).is_ok_and(|file| file.is_none_or(is_free))
    }

    fn own_bytes(self) -> MutexGuard<'static, BTreeSet<u32>> {
        sync::lock(&self.0.own_bytes)
    }

    /// Whether the path still leads to this file. If not, other processes do not see the roles of this process.
    pub fn is_in_place(self) -> bool {
        self.0.place.is_in_place()
    }

    /// Takes a role, unless a process already has it.
    pub fn try_take(self, role: Role) -> Result<Option<RoleLock>, RuntimeError> {
        let Role(byte) = role;
        let mut own_bytes = self.own_bytes();
        if own_bytes.contains(&byte) {
            return Ok(None);
        }
        match fcntl(&self.0.file, FcntlArg::F_SETLK(&range(libc::F_WRLCK, byte, byte))) {
            Ok(_) => {
                own_bytes.insert(byte);
                services::has_started();
                Ok(Some(RoleLock { lock: self, byte }))
            }
            Err(Errno::EAGAIN | Errno::EACCES) => Ok(None),
            Err(errno) => Err(RuntimeError::io("lock", self.0.place.path())(errno)),
        }
    }

    /// Locks a starter byte, which allows this process to start a broker (rule L3). If there has been no broker for a
    /// few seconds, the process that holds the first byte may have been stopped, so one more byte becomes available
    /// every second (rule L4).
    pub fn try_starter_byte(self, seconds_without: u64) -> Result<Option<RoleLock>, RuntimeError> {
        let available = u32::try_from(seconds_without).unwrap_or(u32::MAX).saturating_add(1);
        for byte in 1..=available.min(STARTERS_MAX) {
            if let Some(lock) = self.try_take(Role(byte))? {
                return Ok(Some(lock));
            }
        }
        Ok(None)
    }

    /// Whether another process is starting a broker, or is about to become the broker.
    pub fn has_starter(self) -> Result<bool, RuntimeError> {
        Ok(self.lock_in(1, STARTERS_MAX)?.is_some())
    }

    /// Whether any process holds a role. The roles occupy the first bytes of the file.
    fn is_in_use(self) -> Result<bool, RuntimeError> {
        Ok(!self.own_bytes().is_empty() || self.lock_in(0, Role::worker(WorkerId(WORKERS_MAX)).0)?.is_some())
    }

    /// The pid of the process that holds this role; 0 if it runs in another container, whose pids are not valid here.
    pub fn process_with(self, role: Role) -> Result<Option<u32>, RuntimeError> {
        if self.own_bytes().contains(&role.0) {
            return Ok(Some(std::process::id()));
        }
        Ok(self.lock_in(role.0, role.0)?.map(|(_, pid)| pid))
    }

    /// All running workers and their pids.
    pub fn workers(self) -> Result<Vec<(WorkerId, u32)>, RuntimeError> {
        let first = Role::worker(WorkerId(1)).0;
        let own_bytes = self.own_bytes();
        let mut found: Vec<_> = own_bytes
            .range(first..)
            .map(|byte| (*byte, std::process::id()))
            .collect();
        // The kernel reports only one lock per range, so query again on either side of each lock found.
        let mut ranges = vec![(first, Role::worker(WorkerId(WORKERS_MAX)).0)];
        while let Some((from, to)) = ranges.pop() {
            if from <= to
                && let Some((byte, pid)) = self.lock_in(from, to)?
            {
                found.push((byte, pid));
                ranges.extend([(from, byte - 1), (byte + 1, to)]);
            }
        }
        found.sort_unstable();
        let worker = |(byte, pid)| (WorkerId(byte - WORKER_0), pid);
        Ok(found.into_iter().map(worker).collect())
    }

    /// A byte in this range that another process has locked, and that process's pid.
    fn lock_in(self, first: u32, last: u32) -> Result<Option<(u32, u32)>, RuntimeError> {
        let mut lock = range(libc::F_WRLCK, first, last);
        fcntl(&self.0.file, FcntlArg::F_GETLK(&mut lock))
            .map_err(RuntimeError::io("read the locks of", self.0.place.path()))?;
        let is_free = i32::from(lock.l_type) == libc::F_UNLCK;
        // The kernel merges neighbouring locks of a process, so the reported one may begin before the range.
        let byte = u32::try_from(lock.l_start).unwrap_or(first).max(first);
        Ok((!is_free).then(|| (byte, u32::try_from(lock.l_pid).unwrap_or(0))))
    }
}

impl Drop for RoleLock {
    fn drop(&mut self) {
        let mut own_bytes = self.lock.own_bytes();
        // If this fails, the kernel releases the lock when the process ends.
        let _ = fcntl(
            &self.lock.0.file,
            FcntlArg::F_SETLK(&range(libc::F_UNLCK, self.byte, self.byte)),
        );
        own_bytes.remove(&self.byte);
    }
}

pub(super) fn range(kind: i32, first: u32, last: u32) -> libc::flock {
    libc::flock {
        l_type: kind as i16,
        l_whence: libc::SEEK_SET as i16,
        l_start: first.into(),
        l_len: i64::from(last - first) + 1,
        l_pid: 0,
    }
}

/// Whether this host has a broker, or a process that may start one. If not, there is no point in waiting for its
/// broker.
pub fn expects_broker(place: &RuntimePath) -> Result<bool, RuntimeError> {
    if place.socket_for_group_user().is_some() {
        // This process cannot see the locks, so assume that there may be a broker.
        return Ok(true);
    }
    let dir = RuntimeDir::open_existing(place)?;
    let lock = dir.map(|dir| HostLock::find(&dir)).transpose()?.flatten();
    lock.map_or(Ok(false), HostLock::is_in_use)
}

/// Whether workers use this directory.
pub fn has_workers(place: &RuntimePath) -> Result<bool, RuntimeError> {
    let dir = RuntimeDir::open_existing(place)?;
    let lock = dir.map(|dir| HostLock::find(&dir)).transpose()?.flatten();
    let workers = lock.map(HostLock::workers).transpose()?;
    Ok(workers.is_some_and(|workers| !workers.is_empty()))
}

/// Whether a process is listening on this socket. A killed process leaves the file behind.
fn is_served(socket: &Path) -> bool {
    // A blocking connect would hang if the process is not accepting connections.
    let flags = SocketFlags::CLOEXEC | SocketFlags::NONBLOCK;
    let tried = SocketAddrUnix::new(socket).and_then(|address| {
        let stream = net::socket_with(AddressFamily::UNIX, SocketType::STREAM, flags, None)?;
        net::connect(&stream, &address)
    });
    !matches!(tried, Err(rustix::io::Errno::CONNREFUSED | rustix::io::Errno::NOENT))
}

/// The pid of this host's broker, or `None` if there is none. The pid is 0 if the broker runs in another container or
/// is hidden from this process.
pub fn broker_of(place: &RuntimePath) -> Result<Option<u32>, RuntimeError> {
    if let Some(socket) = place.socket_for_group_user() {
        return Ok(is_served(&socket).then_some(0));
    }
    let dir = RuntimeDir::open_existing(place)?;
    match dir.map(|dir| HostLock::find(&dir)).transpose()?.flatten() {
        Some(lock) => lock.process_with(Role::BROKER),
        None => Ok(None),
    }
}
