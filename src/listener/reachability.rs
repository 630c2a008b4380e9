//! Checks whether callers can still connect: the socket's file must exist, and the certificate must be valid. Also
//! keeps the file young, so that programs which delete old files spare it.

use std::ffi::OsStr;
use std::io::ErrorKind;
use std::os::fd::{AsRawFd as _, OwnedFd};
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};

use rustix::fs::{AtFlags, CWD, Mode, OFlags, Timespec, Timestamps, UTIME_NOW, UTIME_OMIT, utimensat};
use tracing::{info, warn};
use zhit_core::protocol::message::SocketState;

use super::tcp::FileState;
use crate::layout::ServerAddress;
use crate::os::start_dir;
use crate::sockets::Listening;

/// How early to warn that a certificate expires. Automatic renewals happen earlier, and this outlasts most holidays.
const EXPIRY_NOTICE: Duration = Duration::from_secs(14 * 24 * 3600);

/// The age at which the socket's file is touched. systemd-tmpfiles spares only the sockets that the kernel lists under
/// their path, and this one was bound under a temporary name.
const TOUCH_AFTER: Duration = Duration::from_secs(3600);

pub(super) struct Reachability {
    /// The socket's file; `None` for TCP, or if this process could never see the file, as with some sockets from a
    /// service manager.
    file: Option<SocketFile>,
    named: Option<NamedPath>,
    state: SocketState,
}

impl Reachability {
    pub(super) fn new(address: &ServerAddress, socket: &Listening) -> Self {
        let (file, address) = match address {
            ServerAddress::Path(path) => {
                let absolute = std::path::absolute(path).unwrap_or_else(|_| path.clone());
                (SocketFile::open(path), absolute.display().to_string())
            }
            ServerAddress::Tcp(address) => {
                let real = socket.port().map(|real| real.to_string());
                (None, real.unwrap_or_else(|| address.to_string()))
            }
        };
        let state = SocketState {
            address,
            ..SocketState::default()
        };
        let named = file.as_ref().and_then(|file| NamedPath::new(&as_named(&file.path)));
        Self { file, named, state }
    }

    /// Checks the new socket from now on, after the listener has recreated it.
    pub(super) fn on_new_socket(&mut self) {
        self.file = self.file.take().and_then(|old| SocketFile::open(&old.path));
        self.named = self
            .file
            .as_ref()
            .and_then(|file| NamedPath::new(&as_named(&file.path)));
    }

    /// The result of the last check.
    pub(super) const fn state(&self) -> &SocketState {
        &self.state
    }

    /// Checks the socket, and logs a change. `now` is in seconds since 1970.
    pub(super) fn check(&mut self, now: u64, tls: FileState) {
        if let Some(file) = &self.file {
            file.touch_if_old(now);
        }
        let (trouble, is_unreachable) = if self.file.as_ref().is_some_and(SocketFile::is_gone) {
            let trouble = "its socket file is gone, so no caller can connect; restart the listener";
            (trouble.to_owned(), true)
        } else {
            tls.expires_at
                .and_then(|at| trouble_with_expiry(now, at))
                .unwrap_or_default()
        };
        self.state.has_old_clients = tls.clients_failure.is_some();
        let of_clients = tls.clients_failure.filter(|_| !is_unreachable);
        let trouble = of_clients.map_or(trouble, |why| explain_old_clients(&why));
        let address = &self.state.address;
        if trouble.is_empty() && self.state.is_unreachable {
            info!("callers can connect to {address} again");
        } else if !trouble.is_empty()
            && trouble != self.state.trouble
            && (is_unreachable || !self.state.has_old_clients)
        {
            warn!("the listener at {address}: {trouble}");
        }
        let note = self.named.as_ref().zip(self.file.as_ref());
        let note = note.and_then(|(named, file)| named.note(file)).unwrap_or_default();
        if !note.is_empty() && note != self.state.note {
            warn!("{note}");
        }
        self.state.note = note;
        self.state.trouble = trouble;
        self.state.is_unreachable = is_unreachable;
        self.state.certificate_expires_at = tls.expires_at;
    }
}

/// Adds the consequence to the reason why the listener cannot use its present `--tls-clients`.
pub(super) fn explain_old_clients(why: &str) -> String {
    format!("{why}; until then, a revoked certificate may still work")
}

/// The socket's path as the user wrote it.
struct NamedPath {
    path: PathBuf,
    /// The device and inode of the directory that the path led to at first.
    directory: (u64, u64),
}

impl NamedPath {
    fn new(path: &Path) -> Option<Self> {
        Some(Self {
            path: path.to_owned(),
            directory: identity(path.parent()?)?,
        })
    }

    /// Names both paths if this one has lost the socket, because a link was switched or a directory was moved. Renaming
    /// the socket itself is deliberate, and needs no note.
    fn note(&self, file: &SocketFile) -> Option<String> {
        let has_same_directory = identity(self.path.parent()?) == Some(self.directory);
        if has_same_directory || identity(&self.path) == identity(&file.link()) {
            return None;
        }
        Some(format!(
            "{} no longer leads to the socket, which is at {}; restart the listener, and give it a path outside the releases",
            self.path.display(),
            std::fs::read_link(file.link()).ok()?.display()
        ))
    }
}

/// Rewrites a path inside the working directory so that it begins with that directory as the user named it.
fn as_named(path: &Path) -> PathBuf {
    let inside = std::env::current_dir().ok().and_then(|dir| path.strip_prefix(dir).ok());
    std::path::absolute(start_dir().join(inside.unwrap_or(path))).unwrap_or_else(|_| path.to_owned())
}

fn identity(path: &Path) -> Option<(u64, u64)> {
    path.metadata().ok().map(|found| (found.dev(), found.ino()))
}

struct SocketFile {
    path: PathBuf,
    /// Refers to the file even after it is renamed or deleted.
    handle: OwnedFd,
}

impl SocketFile {
    fn open(path: &Path) -> Option<Self> {
        let handle = rustix::fs::open(path, OFlags::PATH | OFlags::CLOEXEC, Mode::empty()).ok()?;
        let path = path.to_owned();
        Some(Self { path, handle })
    }

    /// Whether the file was deleted, and no successor has its first or its last path. Callers may know a renamed file
    /// by its new name.
    fn is_gone(&self) -> bool {
        let is_deleted = rustix::fs::fstat(&self.handle).is_ok_and(|file| file.st_nlink == 0);
        is_deleted && !may_be_socket(&self.path) && !self.path_when_deleted().as_deref().is_some_and(may_be_socket)
    }

    /// Touches the file through its descriptor, so never another one that has taken its path. A missing file is not
    /// recreated, because people remove a socket in order to replace its server.
    ///
    /// The modification time stays, because scripts restart a server if its code is newer than its socket.
    fn touch_if_old(&self, now: u64) {
        let accessed_at = self.link().metadata().map(|file| file.atime());
        if accessed_at.is_ok_and(|at| now.cast_signed().abs_diff(at) > TOUCH_AFTER.as_secs()) {
            let special = |tv_nsec| Timespec { tv_sec: 0, tv_nsec };
            let times = Timestamps {
                last_access: special(UTIME_NOW),
                last_modification: special(UTIME_OMIT),
            };
            // If this fails, the next check tries again.
            let _ = utimensat(CWD, self.link(), &times, AtFlags::empty());
        }
    }

    /// A link to the file, wherever it is now.
    fn link(&self) -> PathBuf {
        format!("/proc/self/fd/{}", self.handle.as_raw_fd()).into()
    }

    fn path_when_deleted(&self) -> Option<PathBuf> {
        let link = std::fs::read_link(self.link()).ok()?;
        let path = link.as_os_str().as_bytes().strip_suffix(b" (deleted)")?;
        Some(OsStr::from_bytes(path).into())
    }
}

fn may_be_socket(path: &Path) -> bool {
    match path.metadata() {
        Ok(file) => file.file_type().is_socket(),
        Err(error) => !matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory),
    }
}

/// Describes a certificate that has expired or soon will, and says whether it has.
fn trouble_with_expiry(now: u64, expires_at: u64) -> Option<(String, bool)> {
    if expires_at > now.saturating_add(EXPIRY_NOTICE.as_secs()) {
        return None;
    }
    let date = humantime::format_rfc3339_seconds(UNIX_EPOCH + Duration::from_secs(expires_at));
    let has_expired = expires_at < now;
    let trouble = if has_expired {
        format!("its certificate expired at {date}, so callers refuse to connect; replace the file")
    } else {
        format!("its certificate expires at {date}; replace the file before then")
    };
    Some((trouble, has_expired))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_socket_is_gone_once_it_is_deleted_but_not_when_it_is_renamed_or_replaced() {
        let dir = tempfile::tempdir().unwrap();
        let [path, published] = ["new", "published"].map(|name| dir.path().join(name));
        let _socket = std::os::unix::net::UnixListener::bind(&path).unwrap();
        let file = SocketFile::open(&path).unwrap();
        std::fs::rename(&path, &published).unwrap();
        assert!(!file.is_gone());
        let _successor = std::os::unix::net::UnixListener::bind(&path).unwrap();
        std::fs::rename(&path, &published).unwrap();
        assert!(!file.is_gone());
        std::fs::remove_file(&published).unwrap();
        assert!(file.is_gone());
    }

    #[test]
    fn a_moved_directory_gets_a_note_and_a_renamed_socket_does_not() {
        let room = tempfile::tempdir().unwrap();
        let [dir, moved] = ["app", "moved"].map(|name| room.path().canonicalize().unwrap().join(name));
        std::fs::create_dir(&dir).unwrap();
        let path = dir.join("new");
        let _socket = std::os::unix::net::UnixListener::bind(&path).unwrap();
        let (file, named) = (SocketFile::open(&path).unwrap(), NamedPath::new(&path).unwrap());
        std::fs::rename(&dir, &moved).unwrap();
        let both = format!(
            "{} no longer leads to the socket, which is at {}/new;",
            path.display(),
            moved.display()
        );
        assert!(named.note(&file).unwrap().starts_with(&both));
        std::fs::rename(&moved, &dir).unwrap();
        std::fs::rename(&path, dir.join("published")).unwrap();
        assert_eq!(named.note(&file), None);
    }

    #[test]
    fn a_certificate_is_noted_two_weeks_before_it_locks_callers_out() {
        let expires_at = 1_800_000_000;
        let noted_at = expires_at - EXPIRY_NOTICE.as_secs();
        let has_expired = |now| trouble_with_expiry(now, expires_at).map(|(_, has_expired)| has_expired);
        assert_eq!(
            [noted_at - 1, noted_at, expires_at, expires_at + 1].map(has_expired),
            [None, Some(false), Some(false), Some(true)]
        );
    }
}
