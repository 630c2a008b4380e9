//! The file of `--into`. A regular file is replaced only on success, while a device or pipe is written directly.

use std::fs::{self, File, Metadata};
use std::io;
use std::os::unix::fs::FileTypeExt as _;
use std::path::Path;
use std::sync::Arc;

use rustix::fs::{Access, Mode, OFlags, access, fcntl_setfl};
use rustix::io::Errno;
use zhit_core::Exit;

use super::replacement::Replacement;
use crate::client::output::{NamedFile, cannot_write};
use crate::os::clock;
use crate::os::signals::Stop;
use crate::term::exit::{ExitError, Failure};

/// These paths name open descriptors, whose files must stay in place.
const DESCRIPTORS: [&str; 4] = ["/dev/stdout", "/dev/stderr", "/dev/fd", "/proc"];

/// An open destination. Dropping it leaves a regular file as it was.
pub(super) struct Destination {
    file: Arc<NamedFile>,
    /// Set if `file` is a temporary file.
    replacement: Option<Replacement>,
}

impl Destination {
    pub(super) fn open(path: &Path, stop: &Stop) -> Result<Self, Failure> {
        while stop.stage() == 0 {
            if let Some(destination) = Self::try_open(path).map_err(|error| cannot_write(path, &error))? {
                return Ok(destination);
            }
            clock::pause();
        }
        Err(ExitError::with(Exit::of_signal(stop.signal()), ""))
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
        let (replacement, file) = Replacement::create(path, old)?;
        Ok(Self::new(path, file, Some(replacement)))
    }

    fn new(path: &Path, file: File, replacement: Option<Replacement>) -> Self {
        let path = path.to_owned();
        let file = Arc::new(NamedFile { path, file });
        Self { file, replacement }
    }

    pub(super) fn writer(&self) -> Arc<NamedFile> {
        Arc::clone(&self.file)
    }

    /// The temporary file, if the destination is replaced.
    pub(super) fn temporary(&self) -> Option<Arc<NamedFile>> {
        self.replacement.as_ref().map(|_| self.writer())
    }

    /// Puts the file in place. Everything must have been written.
    pub(super) fn keep(self) -> Result<(), Failure> {
        let Some(replacement) = self.replacement else {
            return Ok(());
        };
        replacement
            .commit(&self.file.file)
            .map_err(|error| cannot_write(&self.file.path, &error))
    }
}
