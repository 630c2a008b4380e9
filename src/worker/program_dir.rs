//! The working directory of a worker's programs.
//!
//! The worker's own directory never changes, because running Hits and the relative paths in its options depend on it.

use std::io;
use std::os::fd::{AsRawFd as _, OwnedFd};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustix::fs::{Mode, OFlags};

use crate::layout::Handler;
use crate::os::start_dir;

/// A directory that stays the same even if it is renamed, or a link to it is switched.
#[derive(Clone, Debug)]
pub struct ProgramDir {
    /// The path at which the user started the worker. `None` if the worker could not follow it even then, as after
    /// `sudo -u`.
    name: Option<PathBuf>,
    /// `None` for the worker's own working directory.
    opened: Option<Arc<OwnedFd>>,
}

impl ProgramDir {
    /// The worker's own working directory.
    pub fn inherited() -> Self {
        let name = std::path::absolute(start_dir()).ok();
        Self {
            name: name.filter(|name| identity(name).is_ok()),
            opened: None,
        }
    }

    /// Opens the directory that has this one's name now. One that was deleted without a successor stays in use.
    pub(super) fn reopen(&self) -> Result<Self, String> {
        let Some(name) = &self.name else {
            return Ok(self.clone());
        };
        match self.try_reopen(name) {
            Ok(dir) => Ok(dir),
            Err(error) if error.kind() == io::ErrorKind::NotFound && self.is_deleted(name) => Ok(self.clone()),
            Err(error) => Err(format!(
                "cannot enter {}: {error}; fix that path and reload again, or restart the worker in another directory",
                name.display()
            )),
        }
    }

    /// Whether the name still leads to this directory.
    pub(super) fn is_named(&self) -> bool {
        self.name.as_ref().is_some_and(|name| self.is_at(name).unwrap_or(false))
    }

    fn is_at(&self, name: &Path) -> io::Result<bool> {
        Ok(Some(identity(name)?) == identity(&self.path().unwrap_or_default()).ok())
    }

    /// A dangling link in the `name` stands for a release that is missing, whatever became of the old one.
    fn is_deleted(&self, name: &Path) -> bool {
        let has_dangling_link = name.ancestors().any(|path| path.is_symlink() && !path.exists());
        self.real_path().is_none() && !has_dangling_link
    }

    fn try_reopen(&self, name: &Path) -> io::Result<Self> {
        if self.is_at(name)? {
            return Ok(self.clone());
        }
        let flags = OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC;
        Ok(Self {
            name: self.name.clone(),
            opened: Some(Arc::new(rustix::fs::open(name, flags, Mode::empty())?)),
        })
    }

    /// Where this directory is now; `None` if it has been deleted.
    fn real_path(&self) -> Option<PathBuf> {
        self.path().unwrap_or_else(|| ".".into()).canonicalize().ok()
    }

    /// The directory in which a sandbox finds this handler's relative paths. A reused program changes its release only
    /// by a reload, which may be refused. Other programs follow the name at every start.
    pub(super) fn for_sandbox(&self, handler: &Handler) -> PathBuf {
        let kept = handler.reuse().and_then(|_| self.real_path());
        kept.unwrap_or_else(|| start_dir().to_owned())
    }

    /// A path that is valid in this process, and in a child until it executes its program. `None` for the worker's own
    /// directory.
    pub(super) fn path(&self) -> Option<PathBuf> {
        let number = self.opened.as_ref()?.as_raw_fd();
        Some(format!("/proc/self/fd/{number}").into())
    }
}

fn identity(dir: &Path) -> io::Result<(u64, u64)> {
    // Looking up `.` also checks the permission to enter the directory.
    dir.join(".").metadata().map(|found| (found.dev(), found.ino()))
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn only_a_deleted_directory_may_be_missing_at_a_reload() {
        for (change, is_error) in [
            ("true", false),
            ("mkdir 2 && ln -sfn 2 current", false),
            ("rm -r 1 current", false),
            ("rm current", true),
            ("mv 1 renamed", true),
            ("ln -sfn 2 current", true),
            ("rm -r 1 && ln -sfn 2 current", true),
            ("rm -r 1 && touch 1", true),
        ] {
            let top = tempfile::tempdir().unwrap();
            fs::create_dir(top.path().join("1")).unwrap();
            let name = top.path().join("current");
            symlink("1", &name).unwrap();
            let (name, opened) = (Some(name), None);
            let dir = ProgramDir { name, opened }.reopen().unwrap();
            let mut shell = std::process::Command::new("sh");
            assert!(shell.args(["-c", change]).current_dir(&top).status().unwrap().success());
            assert_eq!(dir.reopen().is_err(), is_error, "{change}");
        }
    }
}
