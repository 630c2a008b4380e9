//! The file of `--into`. A regular file is replaced only on success, while a device or pipe is written directly.

use std::fs::{self, File, Metadata};
use std::io;
use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _, OpenOptionsExt as _, PermissionsExt as _, fchown};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustix::fs::{Access, Mode, OFlags, access, fcntl_setfl};
use rustix::io::Errno;
use zhit_core::Exit;

use crate::client::output::{NamedFile, cannot_write};
use crate::os::clock;
use crate::os::signals::Stop;
use crate::term::exit::{Ended, Failure};

/// The longest chain of symbolic links, as in Linux.
const LINKS_MAX: usize = 40;

/// These paths name open descriptors, whose files must stay in place.
const DESCRIPTORS: [&str; 4] = ["/dev/stdout", "/dev/stderr", "/dev/fd", "/proc"];

/// An open destination. Dropping it leaves a regular file as it was.
pub(super) struct Destination {
    file: Arc<NamedFile>,
    /// The temporary file, and the path that it will replace.
    rename: Option<(PathBuf, PathBuf)>,
}

impl Destination {
    pub(super) fn open(path: &Path, stop: &Stop) -> Result<Self, Failure> {
        while stop.stage() == 0 {
            if let Some(destination) = Self::try_open(path).map_err(|error| cannot_write(path, &error))? {
                return Ok(destination);
            }
            clock::pause();
        }
        Err(Ended::with(Exit::of_signal(stop.signal()), ""))
    }

    /// Returns `None` for a named pipe that has no reader yet. A blocking `open` would ignore Ctrl-C.
    fn try_open(path: &Path) -> io::Result<Option<Self>> {
        let found = match fs::metadata(path) {
            Err(error)
                if error.kind() == io::ErrorKind::NotFound && !path.as_os_str().as_encoded_bytes().ends_with(b"/") =>
            {
                return Self::replacing(path, None).map(Some);
            }
            found => found?,
        };
        if found.is_file() && !DESCRIPTORS.iter().any(|start| path.starts_with(start)) {
            access(path, Access::WRITE_OK)?;
            return Self::replacing(path, Some(&found)).map(Some);
        }
        let flags = OFlags::WRONLY | OFlags::NONBLOCK | OFlags::NOCTTY | OFlags::CLOEXEC;
        let file = match rustix::fs::open(path, flags, Mode::empty()) {
            Err(Errno::NXIO) if found.file_type().is_fifo() => return Ok(None),
            opened => File::from(opened?),
        };
        fcntl_setfl(
            &file,
            if found.is_file() {
                OFlags::APPEND
            } else {
                OFlags::empty()
            },
        )?;
        Ok(Some(Self::new(path, file, None)))
    }

    fn replacing(path: &Path, old: Option<&Metadata>) -> io::Result<Self> {
        let mut target = path.to_owned();
        for _ in 0..LINKS_MAX {
            let Ok(link) = fs::read_link(&target) else { break };
            target.pop();
            target.push(link);
        }
        let temporary = target.with_file_name(format!(".zhit-{:x}.part", getrandom::u64()?));
        let mode = old.map_or(0o666, |old| old.mode() & 0o700);
        let file = File::options()
            .write(true)
            .create_new(true)
            .mode(mode)
            .open(&temporary)?;
        if let Some(old) = old {
            // Only root may give a file away, and some file systems have neither owners nor modes.
            let _ = fchown(&file, Some(old.uid()), Some(old.gid())).or_else(|_| fchown(&file, None, Some(old.gid())));
            let _ = file.set_permissions(fs::Permissions::from_mode(old.mode() & 0o777));
        }
        Ok(Self::new(path, file, Some((temporary, target))))
    }

    fn new(path: &Path, file: File, rename: Option<(PathBuf, PathBuf)>) -> Self {
        let path = path.to_owned();
        let file = Arc::new(NamedFile { path, file });
        Self { file, rename }
    }

    pub(super) fn writer(&self) -> Arc<NamedFile> {
        Arc::clone(&self.file)
    }

    /// Puts the file in place. Everything must have been written.
    pub(super) fn keep(mut self) -> Result<(), Failure> {
        if let Some((temporary, target)) = &self.rename {
            fs::rename(temporary, target).map_err(|error| cannot_write(&self.file.path, &error))?;
        }
        self.rename = None;
        Ok(())
    }
}

impl Drop for Destination {
    fn drop(&mut self) {
        if let Some((temporary, _)) = &self.rename {
            let _ = fs::remove_file(temporary);
        }
    }
}
