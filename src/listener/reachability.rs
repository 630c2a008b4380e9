//! Checks whether callers can still connect: the socket's file must exist, and the certificate must be valid.

use std::ffi::OsStr;
use std::io::ErrorKind;
use std::os::fd::{AsRawFd as _, OwnedFd};
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::FileTypeExt as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};

use rustix::fs::{Mode, OFlags};
use tracing::{info, warn};
use zhit_core::protocol::message::SocketState;

use crate::layout::ServerAddress;
use crate::sockets::Listening;

/// How early to warn that a certificate expires. Automatic renewals happen earlier, and this outlasts most holidays.
const EXPIRY_NOTICE: Duration = Duration::from_secs(14 * 24 * 3600);

pub(super) struct Reachability {
    /// The socket's file; `None` for TCP, or if this process could never see the file, as with some sockets from a service manager.
    file: Option<SocketFile>,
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
        Self { file, state }
    }

    /// The result of the last check.
    pub(super) const fn state(&self) -> &SocketState {
        &self.state
    }

    /// Checks the socket, and logs a change. Both times are in seconds since 1970.
    pub(super) fn check(&mut self, now: u64, certificate_expires_at: Option<u64>) {
        let (trouble, is_unreachable) = if self.file.as_ref().is_some_and(SocketFile::is_gone) {
            let trouble = "its socket file is gone, so no caller can connect; restart the listener";
            (trouble.to_owned(), true)
        } else {
            certificate_expires_at
                .and_then(|at| trouble_with_expiry(now, at))
                .unwrap_or_default()
        };
        let address = &self.state.address;
        if trouble.is_empty() && self.state.is_unreachable {
            info!("callers can connect to {address} again");
        } else if !trouble.is_empty() && trouble != self.state.trouble {
            warn!("the listener at {address}: {trouble}");
        }
        self.state.trouble = trouble;
        self.state.is_unreachable = is_unreachable;
        self.state.certificate_expires_at = certificate_expires_at;
    }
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

    /// Whether the file was deleted, and no successor has its first or its last path. Callers may know a renamed file by its new name.
    fn is_gone(&self) -> bool {
        let is_deleted = rustix::fs::fstat(&self.handle).is_ok_and(|file| file.st_nlink == 0);
        is_deleted && !may_be_socket(&self.path) && !self.path_when_deleted().as_deref().is_some_and(may_be_socket)
    }

    fn path_when_deleted(&self) -> Option<PathBuf> {
        let link = std::fs::read_link(format!("/proc/self/fd/{}", self.handle.as_raw_fd())).ok()?;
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
