//! Where the access log goes.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::{FileTypeExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};

use rustix::fs::{FallocateFlags, OFlags, fallocate};
use rustix::io::Errno;

use crate::runtime::PlacedFile;
use crate::term::Output;

/// These paths mean stdout. The second one cannot be opened in a service of systemd, whose stdout is a socket.
const STDOUT: [&str; 2] = ["-", "/dev/stdout"];

/// The file, pipe or terminal that gets the log.
pub(super) struct Target {
    path: PathBuf,
    /// `None`: it could not be opened, or is stdout.
    file: Option<(File, PlacedFile)>,
    /// Whether the last line has no end, because the disk was full.
    is_torn: bool,
}

impl Target {
    pub(super) fn new(path: &Path) -> Self {
        Self {
            path: path.to_owned(),
            file: None,
            is_torn: false,
        }
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    fn is_stdout(&self) -> bool {
        STDOUT.iter().any(|name| self.path == Path::new(name))
    }

    /// Whether it could not be opened because it is a pipe that has no reader yet.
    pub(super) fn waits_for_reader(&self, error: &io::Error) -> bool {
        let is_pipe = || fs::metadata(&self.path).is_ok_and(|found| found.file_type().is_fifo());
        error.raw_os_error() == Some(Errno::NXIO.raw_os_error()) && is_pipe()
    }

    /// Opens the file, unless the path still leads to the open one.
    pub(super) fn open(&mut self) -> io::Result<()> {
        if self.is_stdout() || self.file.as_ref().is_some_and(|(_, place)| place.is_in_place()) {
            return Ok(());
        }
        // Opening a pipe without a reader would wait for one.
        let flags = (OFlags::NONBLOCK | OFlags::NOCTTY).bits().cast_signed();
        let mut options = OpenOptions::new();
        let file = options
            .append(true)
            .create(true)
            .mode(0o600)
            .custom_flags(flags)
            .open(&self.path)?;
        // Only this thread waits for a slow reader.
        rustix::io::ioctl_fionbio(&file, false)?;
        let place = PlacedFile::new(self.path.clone(), &file.metadata()?);
        (self.file, self.is_torn) = (Some((file, place)), false);
        Ok(())
    }

    /// Writes whole lines. On failure, `rest` has what is missing.
    pub(super) fn write(&mut self, rest: &mut &[u8]) -> io::Result<()> {
        if rest.is_empty() {
            return Ok(());
        }
        if let Err(error) = self.open()
            && self.file.is_none()
        {
            return Err(error);
        }
        if let Some((file, _)) = &self.file {
            // Otherwise a full disk could take half a line. Not all file systems can reserve space, and pipes need none.
            let end = file.metadata()?.len();
            let reserved = fallocate(file, FallocateFlags::KEEP_SIZE, end, rest.len() as u64);
            if let Err(error @ (Errno::NOSPC | Errno::DQUOT)) = reserved {
                return Err(error.into());
            }
        }
        if self.is_torn {
            self.write_some(b"\n")?;
            self.is_torn = false;
        }
        while !rest.is_empty() {
            let count = self.write_some(rest)?;
            self.is_torn = rest[..count].last().is_some_and(|byte| *byte != b'\n');
            *rest = &rest[count..];
        }
        Ok(())
    }

    fn write_some(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let count = match &mut self.file {
            Some((file, _)) => file.write(bytes)?,
            None => Output::Stdout.write(bytes)?,
        };
        if count == 0 {
            Err(io::ErrorKind::WriteZero.into())
        } else {
            Ok(count)
        }
    }
}
