//! The working directory of a worker's programs.
//!
//! The worker's own directory never changes, because running Hits and the relative paths in its options depend on it.

use std::io;
use std::os::fd::{AsRawFd as _, OwnedFd};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustix::fs::{Mode, OFlags};

use crate::os::start_dir;

/// A directory that stays the same even if it is renamed, or a link to it is switched.
#[derive(Clone, Debug)]
pub struct ProgramDir {
    /// The path at which the user started the worker.
    name: PathBuf,
    /// `None` for the worker's own working directory.
    opened: Option<Arc<OwnedFd>>,
}

impl ProgramDir {
    /// The worker's own working directory.
    pub fn inherited() -> Self {
        Self {
            name: std::path::absolute(start_dir()).unwrap_or_else(|_| start_dir().to_owned()),
            opened: None,
        }
    }

    /// Opens the directory that has this one's name now.
    pub(super) fn reopen(&self) -> Result<Self, String> {
        self.try_reopen()
            .map_err(|error| format!("cannot open {}: {error}", self.name.display()))
    }

    /// Whether the name still leads to this directory.
    pub(super) fn is_named(&self) -> io::Result<bool> {
        // Looking up `.` also checks the permission to enter the directory.
        let identity = |dir: &Path| dir.join(".").metadata().map(|found| (found.dev(), found.ino()));
        Ok(Some(identity(&self.name)?) == identity(&self.path().unwrap_or_default()).ok())
    }

    fn try_reopen(&self) -> io::Result<Self> {
        if self.is_named()? {
            return Ok(self.clone());
        }
        let flags = OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC;
        Ok(Self {
            name: self.name.clone(),
            opened: Some(Arc::new(rustix::fs::open(&self.name, flags, Mode::empty())?)),
        })
    }

    /// A path that is valid in this process, and in a child until it executes its program. `None` for the worker's own
    /// directory.
    pub(super) fn path(&self) -> Option<PathBuf> {
        let number = self.opened.as_ref()?.as_raw_fd();
        Some(format!("/proc/self/fd/{number}").into())
    }
}
