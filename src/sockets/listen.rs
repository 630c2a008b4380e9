//! A listening TCP port or Unix socket. A Unix socket is never reachable, even briefly, by users whom its mode and
//! group exclude.

use std::ffi::OsString;
use std::fs::{File, TryLockError};
use std::net::SocketAddr;
use std::os::fd::{AsFd, AsRawFd as _, BorrowedFd, OwnedFd};
use std::os::unix::fs::{FileTypeExt as _, PermissionsExt as _};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};

use nix::unistd::{Group, User};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::fs::{Mode, OFlags, fchmod};
use rustix::io::{Errno, ioctl_fionbio};
use rustix::net::{
    AddressFamily, Shutdown, SocketAddrUnix, SocketFlags, SocketType, accept_with, getsockname, sockopt,
};
use rustix::process::geteuid;

use crate::net::{Address, is_own};
use crate::os::spawn::InheritedSocket;
use crate::runtime::{DeviceAndInode, MayLackSpace, PlacedFile, RuntimeError};
use crate::term::shell;

/// The maximum number of connections waiting to be accepted.
const BACKLOG: i32 = 4096;

/// The time limit for resolving a name.
const LOOKUP_MAX: Duration = Duration::from_secs(5);

/// When a process passes on a socket that it created itself, the socket's name is this prefix followed by the id of its
/// file.
const CREATED: &str = "zhit-created-";

/// The name that a process uses when it passes on a socket that came from the service manager.
const OF_SERVICE_MANAGER: &str = "zhit-inherited";

/// Why a process cannot listen on a socket.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs, reason = "each variant has its message")]
pub enum ListenError {
    #[error("another process listens on {}; stop it, or choose another path", .0.display())]
    Taken(PathBuf),
    #[error("{} exists and is not a socket; move it away, or choose another path", .0.display())]
    NotASocket(PathBuf),
    #[error("cannot create the socket {}: user {user} may not write to its directory; choose a directory of this user", path.display())]
    NotWritable { path: PathBuf, user: String },
    #[error("another program listens on {0}; stop it, or choose another port")]
    PortTaken(SocketAddr),
    #[error("cannot listen on {address}: {error}")]
    Port { address: SocketAddr, error: io::Error },
    #[error("there is no group {0} on this host (--group)")]
    NoGroup(String),
    #[error(
        "cannot give the socket to group {group}: user {user} is not a member; add the user (usermod -aG {} {}) and start \
         this process from a new login, or add SupplementaryGroups={group} to its systemd unit",
        shell::quote(.group), shell::quote(.user)
    )]
    NotAMember { group: String, user: String },
    #[error(transparent)]
    Io(#[from] RuntimeError),
}

impl MayLackSpace for ListenError {
    fn lacks_space(&self) -> bool {
        matches!(self, Self::Io(error) if error.lacks_space())
    }
}

/// Resolves `address` to the first address that belongs to this machine. IPv4 is preferred, since most clients try
/// every address.
///
/// # Errors
/// A message for the user if the name is unknown or belongs to another machine.
pub fn own_address(address: &Address) -> Result<SocketAddr, String> {
    let mut all = address
        .addresses_within(LOOKUP_MAX)
        .map_err(|why| format!("cannot listen on {address}: {why}"))?;
    all.sort_by_key(SocketAddr::is_ipv6);
    let is_here = |one: &&SocketAddr| one.ip().is_unspecified() || is_own(one.ip()).unwrap_or(true);
    let found = all.iter().find(is_here).copied();
    found.ok_or_else(|| {
        format!("cannot listen on {address}: this machine does not have that address; use one of its own, or 0.0.0.0")
    })
}

/// A listening socket. Dropping it removes its file, if the socket belongs to this process.
#[derive(Debug)]
pub struct Listening {
    socket: OwnedFd,
    /// `None` if the socket has no file, belongs to the service manager, or is still used by another process.
    file: Option<PlacedFile>,
    /// Whether the socket still belongs to the predecessor that passed it on.
    is_passed_on: bool,
}

impl Listening {
    /// Listens on `path`. Uses an inherited socket for this path if there is one. Otherwise creates a socket with the
    /// given mode and group, replacing any socket left by a dead process.
    pub fn new(
        path: &Path,
        mode: u32,
        group: Option<&str>,
        inherited: Vec<InheritedSocket>,
    ) -> Result<Self, ListenError> {
        let inherited = inherited.into_iter().find_map(|socket| Self::inherit(path, socket));
        let listening = inherited.map_or_else(|| Self::create(path, mode, group), Ok)?;
        let set = ioctl_fionbio(&listening.socket, true);
        set.map_err(RuntimeError::io("listen on", path))?;
        Ok(listening)
    }

    /// Listens on a TCP port. Uses an inherited socket for this port if there is one.
    pub fn on_port(address: SocketAddr, inherited: Vec<InheritedSocket>) -> Result<Self, ListenError> {
        let cannot_listen = |error: io::Error| match error.kind() {
            io::ErrorKind::AddrInUse => ListenError::PortTaken(address),
            _ => ListenError::Port { address, error },
        };
        let inherited = inherited.into_iter().find(|socket| is_for_port(socket, address));
        let (socket, is_passed_on) = match inherited {
            Some(inherited) => (inherited.socket, inherited.name == OF_SERVICE_MANAGER),
            None => (listen_on(address).map_err(cannot_listen)?, false),
        };
        ioctl_fionbio(&socket, true).map_err(|errno| cannot_listen(errno.into()))?;
        Ok(Self {
            socket,
            file: None,
            is_passed_on,
        })
    }

    /// Whether the listening address has changed, so that the predecessor's socket is not at `path` or, if there is no
    /// path, not on `port`. Port 0 matches any port.
    pub fn has_moved(inherited: &[InheritedSocket], path: Option<&Path>, port: u16) -> bool {
        inherited.iter().any(|inherited @ InheritedSocket { name, socket }| {
            let address = getsockname(socket);
            let is_there = match path {
                Some(path) if name.starts_with(CREATED) => {
                    created_file(path, name).is_some_and(|file| file.is_in_place())
                }
                Some(path) => address.and_then(SocketAddrUnix::try_from) == SocketAddrUnix::new(path),
                None => address
                    .and_then(SocketAddr::try_from)
                    .is_ok_and(|at| port == 0 || port == at.port()),
            };
            is_from_predecessor(inherited) && !is_there
        })
    }

    /// The TCP address, or `None` for a Unix socket.
    pub fn port(&self) -> Option<SocketAddr> {
        getsockname(&self.socket).ok()?.try_into().ok()
    }

    /// Uses this socket if it listens on `path`.
    fn inherit(path: &Path, InheritedSocket { name, socket }: InheritedSocket) -> Option<Self> {
        let address = getsockname(&socket).and_then(SocketAddrUnix::try_from).ok()?;
        let file = created_file(path, &name);
        // The kernel reports only the path at which a socket was first bound, but `create` renames the file afterwards.
        let is_at_path = SocketAddrUnix::new(path) == Ok(address);
        let is_passed_on = file.is_some() || name == OF_SERVICE_MANAGER;
        let is_ours = is_passed_on || is_at_path;
        is_ours.then_some(Self {
            socket,
            file,
            is_passed_on,
        })
    }

    fn create(path: &Path, mode: u32, group: Option<&str>) -> Result<Self, ListenError> {
        check_free(path)?;
        let group = match group {
            Some(name) => Some(SocketGroup {
                name,
                id: group_id(name)?,
            }),
            None => None,
        };
        // Create the socket under a temporary name, and rename it once its mode and group are set. That name may be
        // longer, and socket addresses are limited in length, so refer to the directory by its descriptor instead of
        // its path.
        SocketAddrUnix::new(path).map_err(RuntimeError::io("listen on", path))?;
        let directory = path.parent().filter(|parent| !parent.as_os_str().is_empty());
        let directory = File::open(directory.unwrap_or(Path::new(".")));
        let directory = directory.map_err(RuntimeError::io("create the socket", path))?;
        // Processes in two containers can have the same pid, so the name is random.
        let random = getrandom::u64().map_err(RuntimeError::io("get random bytes for", path))?;
        let name = format!(".zhit-{random:x}.new");
        let new = PathBuf::from(format!("/proc/self/fd/{}/{name}", directory.as_raw_fd()));
        let claimed = make(path, &new, mode, group).and_then(|socket| Ok((socket, claim(path, &new)?)));
        let (socket, file) = claimed.inspect_err(|_| {
            let _ = fs::remove_file(&new);
        })?;
        Ok(Self {
            socket,
            file: Some(file),
            is_passed_on: false,
        })
    }

    /// Accepts the next connection, or returns `None` if there is none right now.
    ///
    /// # Errors
    /// A system error. Connections may still be waiting.
    pub fn accept(&self) -> io::Result<Option<OwnedFd>> {
        loop {
            match accept_with(&self.socket, SocketFlags::CLOEXEC) {
                Ok(connection) => return Ok(Some(connection)),
                Err(Errno::AGAIN) => return Ok(None),
                Err(Errno::INTR | Errno::CONNABORTED) => {}
                // Without a free descriptor, accept(2) fails even if no client waits.
                Err(_) if !self.has_waiting() => return Ok(None),
                Err(errno) => return Err(errno.into()),
            }
        }
    }

    fn has_waiting(&self) -> bool {
        poll(
            &mut [PollFd::new(&self.socket, PollFlags::IN)],
            Some(&Timespec::default()),
        ) != Ok(0)
    }

    /// Refuses new connections. Those already queued can still be accepted. A socket from the service manager stays
    /// open, because the service's next process will use it.
    pub fn refuse_new(&mut self) {
        if !self.is_passed_on
            && let Some(file) = self.file.take()
        {
            file.remove();
            // This fails only for sockets that do not listen.
            let _ = rustix::net::shutdown(&self.socket, Shutdown::Read);
        }
    }

    /// Whether the socket still belongs to the predecessor that passed it on.
    pub const fn is_passed_on(&self) -> bool {
        self.is_passed_on
    }

    /// Whether clients still find the socket at its path. Another program may have deleted its file.
    pub fn is_in_place(&self) -> bool {
        self.file.as_ref().is_none_or(PlacedFile::is_in_place)
    }

    /// Takes ownership of the socket from the predecessor.
    pub const fn take_over(&mut self) {
        self.is_passed_on = false;
    }

    /// The name under which another process of this program inherits the socket.
    pub fn inherited_name(&self) -> String {
        match self.file.as_ref().map(PlacedFile::id) {
            Some(DeviceAndInode { device, inode }) => format!("{CREATED}{device}-{inode}"),
            None => OF_SERVICE_MANAGER.to_owned(),
        }
    }

    /// Closes this copy without removing the file, which is left to the other process that shares the socket.
    pub fn leave_to_other(mut self) {
        self.file = None;
    }
}

impl AsFd for Listening {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.socket.as_fd()
    }
}

impl Drop for Listening {
    fn drop(&mut self) {
        if !self.is_passed_on {
            self.file.iter().for_each(PlacedFile::remove);
        }
    }
}

/// Whether an earlier process of this listener passed the socket on, and still serves it.
pub(super) fn is_from_predecessor(inherited: &InheritedSocket) -> bool {
    inherited.name.starts_with(CREATED) || inherited.name == OF_SERVICE_MANAGER
}

/// The file of a socket with this [name](Listening::inherited_name), if an earlier process has created it.
fn created_file(path: &Path, name: &str) -> Option<PlacedFile> {
    let (device, inode) = name.strip_prefix(CREATED)?.split_once('-')?;
    let id = DeviceAndInode {
        device: device.parse().ok()?,
        inode: inode.parse().ok()?,
    };
    Some(PlacedFile::with_id(path.to_owned(), id))
}

/// Renames the socket `new` to `path`, unless another process listens there or is about to. A short-lived lock file
/// makes the check and the renaming one step. The directory cannot be the lock: workers hold shared locks on theirs.
fn claim(path: &Path, new: &Path) -> Result<PlacedFile, ListenError> {
    let mut name = OsString::from(".zhit-lock-");
    name.push(path.file_name().unwrap_or_default());
    let lock_path = path.with_file_name(name);
    let flags = OFlags::RDONLY | OFlags::CREATE | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
    // Make the lock file readable by everyone, so that another user can open it if a killed listener leaves it behind.
    let lock = rustix::fs::open(&lock_path, flags, Mode::RUSR | Mode::RGRP | Mode::ROTH);
    let lock = File::from(lock.map_err(RuntimeError::io("create", &lock_path))?);
    let found = lock
        .metadata()
        .map_err(RuntimeError::io("read the metadata of", &lock_path))?;
    let lock_file = PlacedFile::new(lock_path, &found);
    // If the file is gone, another process has just finished its claim. On a file system without locks, the check alone
    // must suffice.
    if matches!(lock.try_lock(), Err(TryLockError::WouldBlock)) || !lock_file.is_in_place() {
        return Err(ListenError::Taken(path.to_owned()));
    }
    let placed = check_free(path).and_then(|()| {
        fs::rename(new, path).map_err(RuntimeError::io("put a socket at", path))?;
        let found = fs::symlink_metadata(path).map_err(RuntimeError::io("read the metadata of", path))?;
        Ok(PlacedFile::new(path.to_owned(), &found))
    });
    lock_file.remove();
    placed
}

/// Checks whether a socket can be created at this path. Connects to an existing socket to find out whether a process
/// still listens there.
fn check_free(path: &Path) -> Result<(), ListenError> {
    match fs::symlink_metadata(path) {
        Ok(found) if !found.file_type().is_socket() => Err(ListenError::NotASocket(path.to_owned())),
        Ok(_) => match UnixStream::connect(path) {
            Err(error) if error.kind() == io::ErrorKind::ConnectionRefused => Ok(()),
            _ => Err(ListenError::Taken(path.to_owned())),
        },
        // Creating the socket reports any other problem with the path.
        Err(_) => Ok(()),
    }
}

/// The Unix group that owns a socket file.
#[derive(Clone, Copy)]
struct SocketGroup<'a> {
    name: &'a str,
    id: u32,
}

/// Creates a listening socket under the temporary name `new`. Errors mention `path`, its final name.
fn make(path: &Path, new: &Path, mode: u32, group: Option<SocketGroup<'_>>) -> Result<OwnedFd, ListenError> {
    let cannot_make = |error: io::Error| ListenError::from(RuntimeError::io("create the socket", path)(error));
    let bind = || {
        let socket = rustix::net::socket_with(AddressFamily::UNIX, SocketType::STREAM, SocketFlags::CLOEXEC, None)?;
        // The file inherits the socket's mode, so clearing the mode first keeps other processes from connecting too
        // early.
        fchmod(&socket, Mode::empty())?;
        rustix::net::bind(&socket, &SocketAddrUnix::new(new)?)?;
        io::Result::Ok(socket)
    };
    let socket = bind().map_err(|error| match error.kind() {
        io::ErrorKind::PermissionDenied => ListenError::NotWritable {
            path: path.to_owned(),
            user: own_name(),
        },
        _ => cannot_make(error),
    })?;
    if let Some(SocketGroup { name, id }) = group {
        crate::os::give_to_group(new, id).map_err(|error| match error.kind() {
            io::ErrorKind::PermissionDenied => ListenError::NotAMember {
                group: name.to_owned(),
                user: own_name(),
            },
            _ => cannot_make(error),
        })?;
    }
    fs::set_permissions(new, fs::Permissions::from_mode(mode)).map_err(cannot_make)?;
    rustix::net::listen(&socket, BACKLOG).map_err(|errno| cannot_make(errno.into()))?;
    Ok(socket)
}

/// Whether a listener on this TCP address should use the inherited socket.
fn is_for_port(inherited: &InheritedSocket, address: SocketAddr) -> bool {
    if inherited.name == OF_SERVICE_MANAGER {
        return true;
    }
    let Ok(bound) = getsockname(&inherited.socket).and_then(SocketAddr::try_from) else {
        return false;
    };
    // A systemd socket unit that specifies only a port listens on all addresses.
    bound.port() == address.port() && (bound.ip() == address.ip() || bound.ip().is_unspecified())
}

/// A socket that listens on a TCP port.
fn listen_on(address: SocketAddr) -> io::Result<OwnedFd> {
    let family = if address.is_ipv4() {
        AddressFamily::INET
    } else {
        AddressFamily::INET6
    };
    let socket = rustix::net::socket_with(family, SocketType::STREAM, SocketFlags::CLOEXEC, None)?;
    // Without this option, the port could not be reused for a minute after its last connection.
    sockopt::set_socket_reuseaddr(&socket, true)?;
    rustix::net::bind(&socket, &address)?;
    rustix::net::listen(&socket, BACKLOG)?;
    Ok(socket)
}

/// Whether a listener on this host would accept `--group` with this name or number.
pub fn is_group(name: &str) -> bool {
    group_id(name).is_ok()
}

/// Resolves a group name or number to a group id.
fn group_id(name: &str) -> Result<u32, ListenError> {
    let known = Group::from_name(name).ok().flatten().map(|group| group.gid.as_raw());
    let number = || name.parse().ok();
    known
        .or_else(number)
        .ok_or_else(|| ListenError::NoGroup(name.to_owned()))
}

/// The name of this process's user, or its number.
fn own_name() -> String {
    let uid = geteuid().as_raw();
    let user = User::from_uid(uid.into()).ok().flatten();
    user.map_or_else(|| uid.to_string(), |user| user.name)
}

#[cfg(test)]
mod tests {
    use std::assert_matches;
    use std::os::unix::fs::MetadataExt as _;
    use std::os::unix::net::UnixListener;

    use zhit_core::protocol::limits::SOCKET_PATH_BYTES_MAX;

    use super::*;

    fn listen(path: &Path, group: Option<&str>) -> Result<Listening, ListenError> {
        Listening::new(path, 0o660, group, Vec::new())
    }

    fn mode_of(path: &Path) -> u32 {
        fs::symlink_metadata(path).unwrap().mode() & 0o777
    }

    #[test]
    fn a_socket_has_its_mode_from_the_first_moment() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("socket");
        let socket = rustix::net::socket(AddressFamily::UNIX, SocketType::STREAM, None).unwrap();
        fchmod(&socket, Mode::empty()).unwrap();
        rustix::net::bind(&socket, &SocketAddrUnix::new(&path).unwrap()).unwrap();
        assert_eq!(mode_of(&path), 0, "what `make` relies on");
        fs::remove_file(&path).unwrap();
        let listening = listen(&path, None).unwrap();
        assert_eq!(mode_of(&path), 0o660);
        drop(listening);
        assert!(!path.exists());
        assert!(fs::read_dir(dir.path()).unwrap().next().is_none(), "nothing is left");
    }

    #[test]
    fn a_path_can_be_as_long_as_the_kernel_allows() {
        let dir = tempfile::tempdir().unwrap();
        let name = |bytes: usize| dir.path().join("s".repeat(bytes - dir.path().as_os_str().len() - 1));
        let path = name(SOCKET_PATH_BYTES_MAX);
        let listening = listen(&path, None).unwrap();
        UnixStream::connect(&path).unwrap();
        drop(listening);
        // Linux also accepts one byte more, without the final zero.
        assert!(listen(&name(SOCKET_PATH_BYTES_MAX + 2), None).is_err());
        assert!(fs::read_dir(dir.path()).unwrap().next().is_none(), "nothing is left");
    }

    #[test]
    fn a_stale_socket_is_replaced_and_a_live_one_is_not() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("socket");
        drop(UnixListener::bind(&path).unwrap());
        let first = listen(&path, None).unwrap();
        assert_matches!(listen(&path, None), Err(ListenError::Taken(_)));
        UnixStream::connect(&path).unwrap();
        assert!(first.accept().unwrap().is_some());
        drop(first);
        fs::write(&path, "a file").unwrap();
        assert_matches!(listen(&path, None), Err(ListenError::NotASocket(_)));
        assert_eq!(fs::read_to_string(&path).unwrap(), "a file");
    }

    #[test]
    fn one_of_several_simultaneous_listeners_gets_the_socket() {
        let dir = tempfile::tempdir().unwrap();
        let (path, together) = (dir.path().join("socket"), std::sync::Barrier::new(4));
        let start = || {
            together.wait();
            listen(&path, None)
        };
        for round in 0..200 {
            if round % 2 == 1 {
                let stale = rustix::net::socket(AddressFamily::UNIX, SocketType::STREAM, None).unwrap();
                rustix::net::bind(stale, &SocketAddrUnix::new(&path).unwrap()).unwrap();
            }
            let all = std::thread::scope(|scope| [(); 4].map(|()| scope.spawn(start)).map(|one| one.join().unwrap()));
            let refused = all.iter().filter(|one| matches!(one, Err(ListenError::Taken(_))));
            assert_eq!(refused.count(), 3, "{all:?}");
            assert!(all.iter().flatten().any(Listening::is_in_place));
            assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1, "only the socket is left");
        }
    }

    #[test]
    fn an_unknown_group_is_named() {
        let dir = tempfile::tempdir().unwrap();
        let error = listen(&dir.path().join("socket"), Some("no-such-group")).unwrap_err();
        assert!(error.to_string().contains("no-such-group"), "{error}");
    }

    #[test]
    fn a_socket_that_refuses_new_connections_accepts_those_that_wait() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("socket");
        let mut listening = listen(&path, None).unwrap();
        let waiting = [(); 2].map(|()| UnixStream::connect(&path).unwrap());
        let other_name = dir.path().join("other name");
        fs::hard_link(&path, &other_name).unwrap();
        listening.refuse_new();
        assert!(!path.exists());
        let late = UnixStream::connect(&other_name).unwrap_err();
        assert_eq!(late.kind(), io::ErrorKind::ConnectionRefused);
        for _ in waiting {
            assert!(listening.accept().unwrap().is_some());
        }
        assert!(listening.accept().unwrap().is_none());
    }

    #[test]
    fn the_process_that_takes_over_a_socket_removes_its_file() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("socket");
        let first = listen(&path, None).unwrap();
        let inherit = || {
            let inherited = InheritedSocket {
                name: first.inherited_name(),
                socket: first.as_fd().try_clone_to_owned().unwrap(),
            };
            Listening::new(&path, 0o600, None, vec![inherited]).unwrap()
        };
        let mut failed = inherit();
        assert!(failed.is_passed_on());
        failed.refuse_new();
        drop(failed);
        UnixStream::connect(&path).unwrap();
        assert!(first.accept().unwrap().is_some(), "the first process goes on");
        let mut second = inherit();
        first.leave_to_other();
        second.take_over();
        assert_eq!(mode_of(&path), 0o660, "it is the same socket");
        UnixStream::connect(&path).unwrap();
        assert!(second.accept().unwrap().is_some());
        drop(second);
        assert!(!path.exists());
    }
}
